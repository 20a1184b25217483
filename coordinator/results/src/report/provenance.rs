//! The provenance section of summary.json. It records everything that affects a run's result: the data set, method,
//! model, rules and machines.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::{DataSet, ModelAt};
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::{
    Completion, Digest, ExternalMethod, ExtractionRule, Isolation, Limits, RepeatRules, RunId, Sampling,
};
use serde::{Deserialize, Serialize};

use super::is_default;
use super::requests::{RequestGroup, RequestSummary};
use roundhouse_text::limits::{MemoryLimit, TimeLimit};

/// The maximum number of remarks (notes about model calls) to list. The rest are only counted, because an endpoint can
/// send a new remark with every response.
const REMARKS_MAX: usize = 100;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Provenance {
    pub(super) version: String,
    output: String,
    /// The run whose failed problems this run retries.
    #[serde(skip_serializing_if = "is_default")]
    parent: Option<RunId>,
    pub(crate) data_set: Option<DataSet>,
    pub(super) method: String,
    /// The hash and the limits of an external method.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) external_method: Option<ExternalMethod>,
    pub(super) prompts: BTreeMap<String, Digest>,
    /// For a base model, a hash of the concatenated digests of all prompts, in problem order.
    #[serde(skip_serializing_if = "is_default")]
    base_prompts: Option<Digest>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) extraction: ExtractionRule,
    pub(super) model: String,
    /// The model overrides, keyed by speaker (analyst, coder or tester).
    #[serde(skip_serializing_if = "is_default")]
    pub(super) model_for: BTreeMap<String, String>,
    /// The endpoint's name. `None` for offline models, or if the coordinator has not chosen an endpoint yet.
    endpoint: Option<String>,
    /// A comma-separated list of the APIs used to call the model.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) api: String,
    /// The completion settings, present only for a base model.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) completion: Option<Completion>,
    /// Whether the responses came from stored blobs instead of a model. If so, the run does not measure a model.
    pub(super) offline: bool,
    measured: bool,
    /// Deduplicated notes about unusual events during model calls, ordered by problem and then by position in the
    /// session.
    remarks: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    remarks_left_out: usize,
    pub(super) sampling: Sampling,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) repeat_rules: RepeatRules,
    /// Extra fields added to each request.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) model_options: String,
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    requests: Vec<RequestGroup>,
    /// The number of calls omitted from `requests` because of that list's length limit.
    #[serde(skip_serializing_if = "is_default")]
    calls_left_out: u64,
    pub(super) max_rounds: u32,
    pub(super) tester: String,
    pub(super) final_program: String,
    pub(super) language: String,
    pub(super) patch: bool,
    #[serde(skip_deserializing)]
    round_tests: RoundTests,
    pub(super) comparator: String,
    /// The checkers and interactors that override `comparator`, keyed by problem id.
    #[serde(skip_serializing_if = "is_default")]
    pub(super) checkers: BTreeMap<String, String>,
    pub(super) tests: Vec<String>,
    #[serde(skip_deserializing)]
    limits: Limits,
    /// The time limit, as written on the command line. If it is `problem`, each result lists its own limit.
    pub(super) time_limit: String,
    pub(super) memory_limit: String,
    zygote: String,
    /// The percentage of tests that are audited.
    audit_rate: f64,
    cache: bool,
    pub(super) ignore_exit_status: bool,
    pub(super) timeouts_max: u32,
    pub(super) stop_on_first_failure: bool,
    pub(super) mixed_versions: bool,
    staged: bool,
    workers: u32,
    eval_workers: u32,
    evaluate_rounds: bool,
    attempts_max: u32,
    cores: u32,
    #[serde(skip_deserializing)]
    isolation: Option<Isolation>,
    interpreters: BTreeSet<String>,
    /// The file that lists the problems that cannot be judged.
    #[serde(skip_serializing_if = "is_default")]
    quarantine: Option<QuarantineFile>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct QuarantineFile {
    sha256: Digest,
    /// The number of quarantined problems in this run.
    problems: usize,
}

#[derive(Default, Serialize)]
struct RoundTests {
    comparator: String,
    limits: Limits,
}

impl Provenance {
    /// Builds the provenance of the run in `run_dir`. `isolation` is the weakest isolation level that any program had.
    pub(super) fn of(
        run: &RunSummary,
        run_dir: &str,
        isolation: Option<Isolation>,
        interpreters: BTreeSet<String>,
    ) -> Self {
        let spec = &*run.spec;
        let (session, evaluation) = (&spec.session, &spec.evaluation);
        let is_offline = spec.model_at == ModelAt::Offline;
        let (remarks, remarks_left_out) = remarks(run);
        let requests = RequestSummary::of(run);
        let model_for = session.model_for.iter();
        let mut data_set = spec.data_set.clone();
        if let Some(benchmark) = &mut data_set.benchmark {
            // The summary already lists these protocol departures, along with those detected in the model calls.
            benchmark.departures = None;
        }
        let firsts = spec.problems.iter().filter(|problem| problem.sample == 0);
        let base_prompts = firsts.filter_map(|problem| Some(problem.completion.as_ref()?.prompt.0));
        let base_prompts = Vec::from_iter(base_prompts.flatten());
        Self {
            version: spec.version.clone(),
            output: run_dir.to_owned(),
            parent: spec.parent,
            data_set: Some(data_set),
            method: session.method_name().to_owned(),
            external_method: session.external.clone(),
            prompts: spec.prompts.clone(),
            base_prompts: (!base_prompts.is_empty()).then(|| Digest::of(&base_prompts)),
            extraction: session.extraction,
            model: session.model.clone(),
            model_for: model_for
                .map(|(speaker, model)| (speaker.to_string(), model.clone()))
                .collect(),
            endpoint: run.endpoint.clone(),
            api: requests.api,
            completion: session.completion.clone(),
            requests: requests.listed,
            calls_left_out: requests.calls_left_out,
            offline: is_offline,
            measured: !is_offline,
            remarks,
            remarks_left_out,
            model_options: session.options.clone(),
            sampling: session.sampling,
            repeat_rules: session.repeat_rules,
            max_rounds: session.max_rounds,
            tester: session.tester.to_string(),
            final_program: session.final_choice.to_string(),
            language: session.language.as_str().to_owned(),
            patch: session.patch,
            round_tests: RoundTests {
                comparator: session.comparator.to_string(),
                limits: session.limits,
            },
            comparator: evaluation.comparator.to_string(),
            checkers: (run.spec.problems.iter())
                .filter_map(|problem| Some((problem.source_id.clone(), problem.comparator?.to_string())))
                .collect(),
            tests: evaluation.tiers.iter().map(ToString::to_string).collect(),
            limits: evaluation.limits,
            time_limit: TimeLimit::of(evaluation).to_string(),
            memory_limit: MemoryLimit::of(evaluation).to_string(),
            zygote: evaluation.execution.start.to_string(),
            audit_rate: f64::from(evaluation.execution.audit_per_mille) / 10.0,
            cache: evaluation.execution.reuse,
            ignore_exit_status: evaluation.ignore_exit_status,
            timeouts_max: evaluation.timeouts_max,
            stop_on_first_failure: evaluation.stop_on_first_failure,
            mixed_versions: evaluation.mixed_versions,
            staged: spec.staged,
            workers: spec.workers,
            eval_workers: spec.eval_workers,
            evaluate_rounds: spec.evaluate_rounds,
            attempts_max: spec.attempts_max,
            cores: run.cores,
            isolation,
            interpreters,
            quarantine: spec.quarantine.as_ref().map(|quarantine| QuarantineFile {
                sha256: quarantine.sha256,
                problems: quarantine.problems.len(),
            }),
        }
    }
}

/// Returns up to `REMARKS_MAX` distinct notes about a run's model calls, and the number of notes omitted.
fn remarks(run: &RunSummary) -> (Vec<String>, usize) {
    let mut known = BTreeSet::new();
    let mut listed = Vec::new();
    for event in run.problems.iter().flat_map(|problem| &problem.events) {
        let remarks = run.spec.session.remarks_of(event).iter();
        listed.extend(remarks.filter(|remark| known.insert(remark.as_str())).cloned());
        listed.truncate(REMARKS_MAX);
    }
    let left_out = known.len() - listed.len();
    (listed, left_out)
}
