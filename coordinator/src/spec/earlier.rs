//! Finds the run that an earlier release began for the same command.
//!
//! A run's fingerprints change when its benchmark's protocol is corrected. Repeating a command must not pay for its run
//! again, so a command also looks for that run under [`BenchmarkProtocol::earlier`].
//!
//! [`BenchmarkProtocol::earlier`]: roundhouse_dataset::benchmark::protocol::BenchmarkProtocol::earlier

use std::collections::BTreeMap;

use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::{Comparator, CompletionPrompt, ExtractionRule, Limits, LimitsRule};
use roundhouse_results::model::provenance::ProgramOrigin;
use roundhouse_results::model::settings::RunSettings;

use super::build::{RunPlan, choices_of};
use crate::console::messages::{hint, warning};

/// The settings of a run that were different under the earlier protocol. `None` stands for one that a flag has set.
pub struct EarlierSettings {
    extraction: Option<ExtractionRule>,
    comparator: Option<Comparator>,
    limits: Limits,
    trim_prompt: bool,
    prompts: BTreeMap<u32, CompletionPrompt>,
}

impl EarlierSettings {
    /// Returns `None` if the run has no protocol, or costs nothing.
    pub fn of(plan: &RunPlan<'_>) -> Option<Self> {
        let (args, layout) = (plan.args, &plan.loaded.info.layout);
        let protocol = plan
            .source
            .protocol
            .filter(|_| plan.model_at != ModelAt::Offline)?;
        let evaluation = choices_of(args, plan.language()).settings(layout);
        Some(Self {
            extraction: args.extraction.is_none().then(|| protocol.earlier().extraction),
            comparator: args.judging.comparator.is_none().then_some(evaluation.comparator),
            limits: evaluation.limits,
            trim_prompt: args.trim_prompt,
            prompts: plan.earlier_prompts.clone(),
        })
    }

    /// Returns the run that an earlier release made of the same flags as `current`.
    pub fn run_for(&self, current: &RunSpec) -> RunSpec {
        let mut spec = with_default_round_limits(current);
        let (session, evaluation) = (&mut spec.session, &mut spec.evaluation);
        session.neutral_sampling = false;
        session.extraction = self.extraction.unwrap_or(session.extraction);
        if let Some(completion) = &mut session.completion {
            completion.trim_prompt = self.trim_prompt;
        }
        if let Some(comparator) = self.comparator {
            (session.comparator, evaluation.comparator) = (comparator, comparator);
        }
        evaluation.limits = self.limits;
        for problem in &mut spec.problems {
            let earlier = self.prompts.get(&spec.data_set.row_of(problem));
            problem.completion = earlier.or(problem.completion.as_ref()).cloned();
        }
        spec
    }
}

/// Returns the run of a release in which the tests between rounds always had the default limits.
pub(super) fn with_default_round_limits(current: &RunSpec) -> RunSpec {
    let mut spec = current.clone();
    (spec.session.limits, spec.round_limits_rule) = (Limits::default(), LimitsRule::default());
    spec
}

/// Lists the settings in which a run under the earlier protocol differs from the current one.
pub fn changes(earlier: &RunSpec, current: &RunSpec) -> String {
    let [was, now] = [earlier, current].map(|spec| (spec.session.limits, spec.round_limits_rule));
    let limits = (was != now && current.session.runs_tests() && current.session.external.is_none())
        .then(|| "round-limits=default (now those of the benchmark and the flags)".to_owned());
    let [earlier, current] = [earlier, current].map(|spec| RunSettings::of_spec(spec, ProgramOrigin::Model));
    let changed = earlier
        .differences(&current)
        .filter(|(setting, ..)| setting.protocol);
    let changed = changed.map(|(setting, was, now)| format!("{}={was} (now {now})", setting.name));
    Vec::from_iter(changed.chain(limits)).join(", ")
}

/// Warns that the command keeps these runs, each given with its changes. `again` tells the user how to start new ones.
pub fn warn(runs: &[(&str, &str)], again: &str) {
    if runs.is_empty() {
        return;
    }
    let runs = String::from_iter(
        runs.iter()
            .map(|(name, changes)| format!("\n  - {name}: {changes}")),
    );
    warning!(
        "the protocol of a benchmark has changed, and these runs keep the one that they began with:{runs}"
    );
    hint!("to measure again under the current protocol, {again}");
}
