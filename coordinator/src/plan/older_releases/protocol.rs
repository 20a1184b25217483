//! Finds the run that an earlier release began for the same command.
//!
//! A run's fingerprints change when its benchmark's protocol is corrected. Repeating a command must not pay for its run
//! again, so a command also looks for that run under [`BenchmarkProtocol::earlier`]. In release 0.8, an inherited protocol
//! overrode the user's table `judging`, so a command looks for a run with that protocol too.
//!
//! [`BenchmarkProtocol::earlier`]: roundhouse_dataset::benchmark::protocol::BenchmarkProtocol::earlier

use std::collections::BTreeMap;

use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::{Comparator, CompletionPrompt, ExtractionRule, Limits, LimitsRule};
use roundhouse_results::model::measurement::{Difference, Measurement};
use roundhouse_results::model::provenance::ProgramOrigin;

use crate::messages::list::MessageList;
use crate::spec::build::{RunDraft, judging_choices};

/// The settings of a run that were different under the earlier protocol. `None` stands for one that a flag has set.
pub struct EarlierSettings {
    extraction: Option<ExtractionRule>,
    comparator: Option<Comparator>,
    limits: Limits,
    trim_prompt: bool,
    neutral_sampling: bool,
    prompts: BTreeMap<u32, CompletionPrompt>,
    inherited: Option<InheritedRules>,
}

/// The rules that release 0.8 took from the protocol of an extended benchmark, in spite of the user's table `judging`.
struct InheritedRules {
    comparator: Option<Comparator>,
    limits: Limits,
    round_limits: Limits,
}

impl EarlierSettings {
    /// Returns `None` if the run has no protocol, costs nothing, or has the protocol of its first stage.
    pub fn for_draft(draft: &RunDraft<'_>) -> Option<Self> {
        let protocol = draft.source.protocol?;
        if draft.model_at == ModelAt::Offline || draft.options.stage.is_some() {
            return None;
        }

        let options = draft.options;
        let evaluation = judging_choices(options, draft.language()).settings(&draft.loaded.info.layout);
        Some(Self {
            extraction: options
                .extraction
                .is_none()
                .then(|| protocol.earlier().extraction),
            comparator: options
                .judging
                .comparator
                .is_none()
                .then_some(evaluation.comparator),
            limits: evaluation.limits,
            trim_prompt: options.trim_prompt,
            neutral_sampling: options.neutral_sampling,
            prompts: draft.earlier_prompts.clone(),
            inherited: InheritedRules::for_draft(draft),
        })
    }

    /// Returns the run that release 0.8 made of the same flags as `current`, if the benchmark extends another.
    pub fn run_with_inherited_rules(&self, current: &RunSpec) -> Option<RunSpec> {
        let rules = self.inherited.as_ref()?;

        let mut spec = current.clone();
        spec.evaluation.limits = rules.limits;
        spec.session.limits = rules.round_limits;
        if let Some(comparator) = rules.comparator {
            spec.session.comparator = comparator;
            spec.evaluation.comparator = comparator;
        }
        Some(spec)
    }

    /// Returns the run that an earlier release made of the same flags as `current`.
    pub fn run_for(&self, current: &RunSpec) -> RunSpec {
        let mut spec = with_default_round_limits(current);

        spec.session.call_rules.neutral_sampling = self.neutral_sampling;
        if let Some(extraction) = self.extraction {
            spec.session.extraction = extraction;
        }
        if let Some(completion) = &mut spec.session.completion {
            completion.trim_prompt = self.trim_prompt;
        }
        if let Some(comparator) = self.comparator {
            spec.session.comparator = comparator;
            spec.evaluation.comparator = comparator;
        }
        spec.evaluation.limits = self.limits;

        for problem in &mut spec.problems {
            if let Some(prompt) = self.prompts.get(&spec.data_set.row_of(problem)) {
                problem.completion = Some(prompt.clone());
            }
        }
        spec
    }
}

impl InheritedRules {
    fn for_draft(draft: &RunDraft<'_>) -> Option<Self> {
        let inherited = draft.source.named?.extended()?.protocol(None)?;
        let choices = judging_choices(draft.options, draft.language())
            .under(draft.source.protocol)
            .under(Some(inherited));
        let limits = choices.settings(&draft.loaded.info.layout).limits;

        let comparator = match draft.options.judging.comparator {
            Some(_) => None,
            None => choices.comparator,
        };
        Some(Self {
            comparator,
            limits,
            round_limits: draft.round_limits(limits),
        })
    }
}

/// Whether the build with this name may have let an inherited protocol override the user's table `judging`. If any other
/// build's run has the inherited rules, the user has edited that table since.
pub fn may_ignore_own_judging(build: &str) -> bool {
    build.starts_with("0.8.") && build != roundhouse_proto::release::name()
}

/// Returns the run of a release in which the tests between rounds always had the default limits.
pub fn with_default_round_limits(current: &RunSpec) -> RunSpec {
    let mut spec = current.clone();
    spec.session.limits = Limits::default();
    spec.round_limits_rule = LimitsRule::default();
    spec
}

/// Gives the tests of an `earlier` run the limit of `--time-limit`, since its release had no limit for each call. A run that
/// asks like `current` is left as it is, so that its stored answers are judged again.
pub fn without_call_limit(mut earlier: RunSpec, current: &RunSpec) -> RunSpec {
    let limits = earlier.evaluation.limits;
    if limits.call_cpu_ms.is_some()
        && !RunFingerprints::compute(&earlier).asks_like(&RunFingerprints::compute(current))
    {
        earlier.evaluation.limits = limits.for_one_call();
    }
    earlier
}

/// Lists the settings in which a run under the earlier protocol differs from the current one.
pub fn changes(earlier: &RunSpec, current: &RunSpec) -> String {
    let earlier_settings = Measurement::from_settings(earlier, ProgramOrigin::Model);
    let current_settings = Measurement::from_settings(current, ProgramOrigin::Model);
    let mut changes: Vec<String> = earlier_settings
        .differences(&current_settings)
        .into_iter()
        .filter(Difference::concerns_protocol)
        .map(|change| format!("{}={} (now {})", change.name, change.earlier, change.now))
        .collect();

    let round_limits_differ = earlier.session.limits != current.session.limits
        || earlier.round_limits_rule != current.round_limits_rule;
    let has_default_limits = earlier.session.limits == Limits::default();
    if round_limits_differ
        && has_default_limits
        && current.session.runs_tests()
        && current.session.external.is_none()
    {
        changes.push("round-limits=default (now those of the benchmark and the flags)".to_owned());
    }

    changes.join(", ")
}

/// Warns that the command keeps these runs, each given with its changes. `again` tells the user how to start new ones.
pub fn warn(runs: &[(&str, &str)], again: &str, messages: &mut MessageList) {
    if runs.is_empty() {
        return;
    }

    let runs: String = runs
        .iter()
        .map(|(name, changes)| format!("\n  - {name}: {changes}"))
        .collect();
    messages.warning(format!(
        "the protocol of a benchmark has changed, and these runs keep the one that they began with:{runs}"
    ));
    messages.hint(format!("to measure again under the current protocol, {again}"));
}
