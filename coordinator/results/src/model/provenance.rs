//! The provenance section of summary.json. It records everything that affects a run's result: the data set, method,
//! model, rules and machines.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_core::run::observed::ObservedFacts;
use roundhouse_core::run::{DataSet, ModelAt, RunSource, RunSpec};
use roundhouse_proto::{
    CallRules, CaseRules, Completion, Digest, ExternalMethod, ExtractionRule, ExtractionVersion, Isolation,
    Limits, Remark, RepeatRules, RunId, Sampling, is_default,
};
use roundhouse_text::limits::{MemoryLimit, TimeLimit};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value, json};

/// The name of the offline model that answers with reference solutions.
pub const REFERENCE_MODEL: &str = "reference";
/// The prefix added to a recorded model's name when it is replayed.
pub const RECORDED_PREFIX: &str = "recorded:";

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Provenance {
    pub(crate) version: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) commit: Option<String>,
    pub(crate) output: String,
    /// The run whose failed problems this run retries.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) parent: Option<RunId>,
    /// The run that paid for this run's answers.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) source: Option<RunSource>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) further_sources: Vec<RunSource>,
    /// `None` in the summaries of releases up to 0.4, which did not record them.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) fingerprints: Option<RunFingerprints>,
    pub(crate) data_set: Option<DataSet>,
    pub(crate) method: String,
    /// The user's name for the method that wrote the given programs.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) given_method: Option<String>,
    /// The hash and the limits of an external method.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) external_method: Option<ExternalMethod>,
    /// The number of that method's version within its local experiment.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) method_version: Option<u32>,
    /// The hashes of the other files that it has read, by their paths from its directory.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) method_files: BTreeMap<String, Digest>,
    pub(crate) prompts: BTreeMap<String, Digest>,
    /// For a base model, a hash of the concatenated digests of all prompts, in problem order.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) base_prompts: Option<Digest>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) extraction: ExtractionRule,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) extraction_version: ExtractionVersion,
    pub(crate) model: String,
    /// The model overrides, keyed by speaker (analyst, coder or tester).
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) model_for: BTreeMap<String, String>,
    /// The endpoint's name. `None` for offline models, or if the coordinator has not chosen an endpoint yet.
    pub(crate) endpoint: Option<String>,
    /// A comma-separated list of the APIs used to call the model.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) api: String,
    /// The completion settings, present only for a base model.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) completion: Option<Completion>,
    /// Whether the problems have code after the answer.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_gaps: bool,
    /// Whether the responses came from stored blobs instead of a model. If so, the run does not measure a model.
    pub(crate) offline: bool,
    pub(crate) measured: bool,
    /// Deduplicated notes about unusual events during model calls, ordered by problem and then by position in the
    /// session.
    pub(crate) remarks: Vec<String>,
    /// The same remarks as facts, which are the only form that the code reads.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) typed_remarks: Vec<Remark>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) remarks_left_out: usize,
    pub(crate) sampling: Sampling,
    #[serde(flatten)]
    pub(crate) call_rules: CallRules,
    /// The keys of `sampling` that some call left out or lowered. `None` if the parameters of some call are unknown.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) sampling_changed: Option<BTreeSet<String>>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) repeat_rules: RepeatRules,
    /// The limit to which the run raises the calls of a model that reasons.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) reasoning_max_tokens: Option<u32>,
    /// The limit to which the run raises the calls of a model that writes long answers without reasoning.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) long_answer_max_tokens: Option<u32>,
    /// Extra fields added to each request.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) model_options: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) requests: Vec<RequestGroup>,
    /// The number of calls omitted from `requests` because of that list's length limit.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) calls_left_out: u64,
    pub(crate) max_rounds: u32,
    pub(crate) tester: String,
    pub(crate) final_program: String,
    pub(crate) language: String,
    pub(crate) patch: bool,
    pub(crate) round_tests: RoundTests,
    pub(crate) comparator: String,
    /// The checkers and interactors that override `comparator`, keyed by problem id.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) checkers: BTreeMap<String, String>,
    /// The rules for the outputs that `comparator` rejects, keyed by problem id.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) statement_rules: BTreeMap<String, String>,
    pub(crate) tests: Vec<String>,
    pub(crate) limits: Limits,
    /// The time limit, as written on the command line. If it is `problem`, each result lists its own limit. A limit
    /// for each call is followed by `per call`.
    pub(crate) time_limit: String,
    pub(crate) memory_limit: String,
    pub(crate) zygote: String,
    /// The percentage of tests that are audited.
    pub(crate) audit_rate: f64,
    pub(crate) cache: bool,
    #[serde(flatten, deserialize_with = "case_rules_with_defaults")]
    pub(crate) case_rules: CaseRules,
    pub(crate) mixed_versions: bool,
    pub(crate) staged: bool,
    pub(crate) workers: u32,
    pub(crate) eval_workers: u32,
    pub(crate) evaluate_rounds: bool,
    pub(crate) attempts_max: u32,
    pub(crate) cores: u32,
    pub(crate) isolation: Option<Isolation>,
    pub(crate) interpreters: BTreeSet<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) observed: ObservedFacts,
    /// The file that lists the problems that cannot be judged.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) quarantine: Option<QuarantineFile>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct QuarantineFile {
    sha256: Digest,
    /// The number of quarantined problems in this run.
    problems: usize,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RoundTests {
    comparator: String,
    limits: Limits,
}

impl Provenance {
    /// Returns the comparator or checker that judged the outputs of the problem with this id, and its statement rule.
    pub(crate) fn comparator_for(&self, id: &str) -> (&String, Option<&String>) {
        let comparator = self.checkers.get(id).unwrap_or(&self.comparator);
        (comparator, self.statement_rules.get(id))
    }

    /// Builds the part of the provenance that is known before the run begins.
    pub(crate) fn from_spec(spec: &RunSpec) -> Self {
        let session = &spec.session;
        let evaluation = &spec.evaluation;
        let is_offline = spec.model_at == ModelAt::Offline;
        let (version, commit) = roundhouse_proto::release::split(&spec.version);

        let mut data_set = spec.data_set.clone();
        // The summary already lists these protocol departures, along with those detected in the model calls.
        data_set.benchmark.departures = None;

        let model_for = session
            .model_for
            .iter()
            .map(|(speaker, model)| (speaker.to_string(), model.clone()))
            .collect();
        let checkers = spec
            .problems
            .iter()
            .filter_map(|problem| Some((problem.source_id.clone(), problem.comparator?.to_string())))
            .collect();
        let statement_rules = spec
            .problems
            .iter()
            .filter_map(|problem| Some((problem.source_id.clone(), problem.statement_rule?.to_string())))
            .collect();

        Self {
            version: version.to_owned(),
            commit: commit.map(str::to_owned),
            parent: spec.parent,
            source: spec.source.clone(),
            further_sources: spec.further_sources.clone(),
            data_set: Some(data_set),
            method: session.method_name().to_owned(),
            given_method: spec.given_method.clone(),
            external_method: session.external.clone(),
            method_version: spec.method_version.as_ref().map(|version| version.number),
            prompts: spec.prompts.clone(),
            base_prompts: base_prompts_digest(spec),
            extraction: session.extraction,
            extraction_version: session.extraction_version,
            model: session.model.clone(),
            model_for,
            completion: session.completion.clone(),
            has_gaps: session.has_gaps,
            offline: is_offline,
            measured: !is_offline,
            model_options: session.options.clone(),
            sampling: session.sampling,
            call_rules: session.call_rules.clone(),
            repeat_rules: session.repeat_rules,
            reasoning_max_tokens: session.raised_limit(),
            long_answer_max_tokens: session.long_answer_limit(),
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
            checkers,
            statement_rules,
            tests: evaluation.tiers.iter().map(ToString::to_string).collect(),
            limits: evaluation.limits,
            time_limit: match TimeLimit::of_calls(&evaluation.limits) {
                Some(limit) => format!("{limit} per call"),
                None => TimeLimit::from_settings(evaluation).to_string(),
            },
            memory_limit: MemoryLimit::from_settings(evaluation).to_string(),
            zygote: evaluation.execution.start.to_string(),
            audit_rate: f64::from(evaluation.execution.audit_per_mille) / 10.0,
            cache: evaluation.execution.reuse,
            case_rules: evaluation.case_rules,
            mixed_versions: evaluation.mixed_versions,
            staged: spec.staged,
            workers: spec.workers,
            eval_workers: spec.eval_workers,
            evaluate_rounds: spec.evaluate_rounds,
            attempts_max: spec.attempts_max,
            observed: spec.observed.clone(),
            quarantine: spec.quarantine.as_ref().map(|quarantine| QuarantineFile {
                sha256: quarantine.sha256,
                problems: quarantine.problems.len(),
            }),
            ..Self::default()
        }
    }

    /// Identifies the verdicts that the harness gives. An edit to a built-in harness keeps them, unless it raises the
    /// revision.
    pub(crate) fn harness_rules(&self) -> Option<String> {
        let rules = &self.data_set.as_ref()?.benchmark;
        if rules.has_custom_harness() {
            self.fingerprints.as_ref()?.part("harness").cloned()
        } else {
            Some(rules.harness_revision.to_string())
        }
    }

    /// Returns the runs from which this run takes answers.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &RunSource> {
        self.source.iter().chain(&self.further_sources)
    }

    /// Returns where the programs came from.
    pub(crate) fn origin(&self) -> ProgramOrigin {
        if self.given_method.is_some() {
            ProgramOrigin::Given
        } else if self.offline {
            ProgramOrigin::of_offline_model(&self.model)
        } else {
            ProgramOrigin::Model
        }
    }

    /// Returns the sampling parameters that reached the model unchanged. Omits any that the run left unset or that the
    /// server rejected or lowered. The result is empty if no model was called, or if an external method chose them.
    pub(crate) fn sent_sampling(&self) -> Map<String, Value> {
        if self.offline || self.external_method.is_some() {
            return Map::new();
        }

        let is_changed = |name: &String| match &self.sampling_changed {
            Some(changed) => changed.contains(name),
            None => self.remarks_mention_change(name),
        };

        let mut sampling = json!(self.sampling).as_object().cloned().unwrap_or_default();
        sampling.retain(|name, value| !value.is_null() && !is_changed(name));
        sampling
    }

    /// Whether a parameter was left out or lowered. Calls that were stored without their parameters say so only in a
    /// remark, also in a summary that this release writes for them.
    fn remarks_mention_change(&self, name: &str) -> bool {
        let mut remarks = self.typed_remarks.iter();
        remarks.any(|remark| remark.changed_parameter() == Some(name))
    }
}

/// Reads the rules from a summary, which may omit any key. A run's specification may not, so the type requires them.
fn case_rules_with_defaults<'de, D: Deserializer<'de>>(deserializer: D) -> Result<CaseRules, D::Error> {
    let mut rules = json!(CaseRules::default());
    for (key, value) in Map::deserialize(deserializer)? {
        rules[key] = value;
    }

    serde_json::from_value(rules).map_err(D::Error::custom)
}

/// Hashes the digests of a base model's prompts, in problem order. Returns `None` if there are no such prompts.
fn base_prompts_digest(spec: &RunSpec) -> Option<Digest> {
    let digests: Vec<u8> = spec
        .problems
        .iter()
        .filter(|problem| problem.sample == 0)
        .filter_map(|problem| problem.completion.as_ref())
        .flat_map(|completion| completion.prompt.0)
        .collect();

    (!digests.is_empty()).then(|| Digest::compute(&digests))
}

/// Where a run's programs come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgramOrigin {
    /// They exist already, and the run only judges them.
    Given,
    /// The `reference` model or a recording supplies the answers.
    Offline,
    /// A real model writes them.
    Model,
}

/// A group of calls that were sent with the same parameters, apart from the seed.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RequestGroup {
    /// The parameters that the calls share. The seed is the lowest one in the group.
    pub(crate) parameters: Map<String, Value>,
    /// The highest seed in the group, if the calls used more than one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_seed: Option<u64>,
    /// Present if the token limit was lowered to fit beside the prompt: that limit plus the tokens of the longest prompt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lowered_to_fit: Option<u64>,
    pub(crate) calls: u64,
}

impl ProgramOrigin {
    /// Returns the origin for a run that calls no model, and has this name in place of one.
    pub(super) fn of_offline_model(model: &str) -> Self {
        if model == REFERENCE_MODEL || model.starts_with(RECORDED_PREFIX) {
            Self::Offline
        } else {
            Self::Given
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_may_omit_case_rules() {
        let stored = r#"{"timeouts_max": 2, "unknown": [1]}"#;
        let expected = Provenance {
            case_rules: CaseRules {
                timeouts_max: 2,
                ..CaseRules::default()
            },
            ..Provenance::default()
        };

        assert_eq!(serde_json::from_str(stored).ok(), Some(expected));
    }
}
