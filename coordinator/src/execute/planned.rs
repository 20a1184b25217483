//! The planned runs of a command, in the form that both back ends share, and what they would cost.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use roundhouse_core::limits::pricing::PriceTable;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::GenerationMethod;

use super::driver::facts::{GrowthTerms, RunOutline};
use crate::messages::list::MessageList;
use crate::plan::older_releases::protocol;
use crate::plan::{Action, Reason, Step, reasons};
use crate::request::method::MethodChoice;
use crate::request::{RunPurpose, RunRequest};
use crate::spec::estimate::RunEstimate;

/// What follows the estimates for `--baseline-samples auto`.
const LATER_STAGES: &str = "\nThese estimates have only the baseline's first stage. With its later stages, the baseline costs \
    about as much as the method, plus three samples.\nIts last stage is drawn whole, which can add about half: \
    15 samples for a method that costs as much as ten samples.\nFor a dearer method, it goes beyond the cost of ten samples only with \
    `--budget` or `--budget-tokens`.\n";

/// The distinct runs of a command.
pub(crate) struct CommandPlan<Place, Setup> {
    /// There is at least one. The later stages of baselines are added as they are planned.
    pub(super) runs: Vec<PlannedRun<Place, Setup>>,
    /// The methods of each baseline, as indices into `runs`.
    pub(super) baselines: BTreeMap<usize, BTreeSet<usize>>,
}

/// A run with its step.
pub(crate) struct PlannedRun<Place, Setup> {
    pub(super) request: RunRequest<Place>,
    pub(super) step: Step,
    /// The names of the runs whose replies its external method may get.
    pub(super) reply_sources: Vec<String>,
    /// `None` for an offline model.
    pub(super) estimate: Option<RunEstimate>,
    /// What else its back end needs in order to start it.
    pub(super) setup: Setup,
}

impl<Place: Clone, Setup> CommandPlan<Place, Setup> {
    /// Describes the runs to the driver.
    pub(super) fn outlines(&self) -> Vec<RunOutline> {
        (0..self.runs.len()).map(|index| self.outline(index)).collect()
    }

    fn outline(&self, index: usize) -> RunOutline {
        let PlannedRun {
            request,
            step,
            estimate,
            reply_sources,
            ..
        } = &self.runs[index];
        let methods: Vec<usize> = self
            .baselines
            .get(&index)
            .into_iter()
            .flatten()
            .copied()
            .collect();

        let grows = !methods.is_empty() && request.has_auto_baseline() && estimate.is_some();
        let growth = grows.then(|| GrowthTerms {
            prices: self.given_prices(index),
            has_budget: request.options.calls.budget().is_some(),
        });

        // With `--sequential`, a budget ends at the same call wherever the runs take place.
        let follows_methods = !step.run.kept.parallel
            && methods
                .iter()
                .all(|&method| self.runs[method].step.run.method.is_some());
        let is_awaited = |&earlier: &usize| {
            let gives_replies = step.is_new() && reply_sources.contains(&self.runs[earlier].step.run.name);
            gives_replies || (follows_methods && methods.contains(&earlier))
        };

        RunOutline {
            after: (0..index).filter(is_awaited).collect(),
            is_external: step.run.method.is_some(),
            sources: self.sources_among(index, step),
            methods,
            growth,
        }
    }

    /// Returns those of the first `count` runs from which `step` takes samples.
    pub(super) fn sources_among(&self, count: usize, step: &Step) -> Vec<usize> {
        let index_of = |name: &str| {
            self.runs[..count]
                .iter()
                .position(|run| run.step.run.name == name)
        };
        step.sources()
            .iter()
            .filter_map(|source| index_of(&source.name))
            .collect()
    }

    /// Returns the prices that the command gives for a baseline and its methods.
    pub(super) fn given_prices(&self, baseline: usize) -> PriceTable {
        let compared = self.baselines[&baseline].iter().chain([&baseline]);
        compared
            .flat_map(|&index| self.runs[index].step.run.kept.calls.prices.clone())
            .collect()
    }

    /// Warns of the runs in `dir` that keep an earlier protocol.
    pub(super) fn warn_of_earlier_protocols(&self, dir: &Path, messages: &mut MessageList) {
        let mut kept = Vec::new();
        for PlannedRun { step, .. } in &self.runs {
            if let Reason::EarlierProtocol { changes, .. } = &step.reason {
                kept.push((step.run.name.as_str(), changes.as_str()));
            }
        }

        let again = format!("move a run's directory out of `{}`", dir.display());
        protocol::warn(&kept, &again, messages);
    }
}

impl<Place, Setup> PlannedRun<Place, Setup> {
    /// Says what the step would do, and what that would cost.
    pub(super) fn describe(&self) -> String {
        let step = &self.step;
        let name = &step.run.name;

        if matches!(step.action, Action::Finished) {
            format!("{name}: complete\n")
        } else if matches!(step.action, Action::Continue) && step.reused.are_being_drawn {
            format!("{name}: is running already, so its remaining calls are not estimated\n")
        } else if let Some(source) = step.judged_source() {
            format!(
                "{name}: judges the answers of {}, which costs nothing\n",
                source.name
            )
        } else if step.unpaid_count() == 0 {
            format!("{name}: judges stored answers, which costs nothing\n")
        } else if let Some(estimate) = &self.estimate {
            let stored = match step.reused.count {
                0 => String::new(),
                count => format!(" (has {count} of {} samples)", step.run.questions.count()),
            };
            format!("{name}{stored}: {}", estimate.text())
        } else {
            format!("{name}: an offline model costs nothing\n")
        }
    }
}

/// Plans each request and its baseline with `add`, and returns the distinct runs. Planning them all before the first one
/// starts shows a mistake in the last one before it has cost anything.
pub(super) fn plan_with_baselines<Place: Clone, Setup>(
    requests: &[RunRequest<Place>],
    messages: &mut MessageList,
    mut add: impl FnMut(
        RunRequest<Place>,
        RunPurpose,
        &mut MessageList,
    ) -> anyhow::Result<PlannedRun<Place, Setup>>,
) -> anyhow::Result<Vec<PlannedRun<Place, Setup>>> {
    let mut runs = Vec::new();
    for mut request in requests.iter().cloned() {
        let companion = companion_of(&request, requests);
        request.prepare_for_baseline();
        let measured = add(request, RunPurpose::Measured, messages)?;
        messages.flush();

        let Some(mut request) = measured.request.baseline_run() else {
            runs.push(measured);
            continue;
        };
        if let Some(companion) = companion {
            request.options.method.baseline_of = Some(Box::new(companion.options.method.clone()));
        }
        let baseline = add(request, RunPurpose::Baseline, messages)?;
        reasons::name_differences(&measured.step.run, &baseline.step.run, messages);
        runs.extend([measured, baseline]);
    }

    runs.retain(|planned| !matches!(planned.step.action, Action::Shared));
    Ok(runs)
}

/// Returns the row whose baseline a row of `direct` shares. A baseline's programs are patched like those of its method, so
/// `direct` would otherwise get a second one, only to be compared with itself.
fn companion_of<'r, Place>(
    row: &RunRequest<Place>,
    all: &'r [RunRequest<Place>],
) -> Option<&'r RunRequest<Place>> {
    let is_direct = |run: &RunRequest<Place>| {
        matches!(
            run.options.method.choice,
            Some(MethodChoice::BuiltIn(GenerationMethod::Direct))
        )
    };
    if !is_direct(row) {
        return None;
    }

    let own = &row.options;
    all.iter().find(|other| {
        let theirs = &other.options;
        let has_same_subject =
            theirs.model == own.model && theirs.benchmark == own.benchmark && theirs.problems == own.problems;
        has_same_subject && other.baseline.is_some() && !is_direct(other)
    })
}

/// Estimates the samples that `step` has to ask for, `width` at a time. `statements` has the length of each sample's
/// statement. Returns `None` for an offline model.
pub(super) fn estimate(spec: &RunSpec, step: &Step, statements: &[usize], width: u32) -> Option<RunEstimate> {
    if spec.model_at == ModelAt::Offline {
        return None;
    }

    // A fleet says how many samples a stopped run has, but not which.
    let unpaid: Vec<usize> = statements
        .iter()
        .zip(&step.reused.by_sample)
        .filter(|(_, is_reused)| !**is_reused)
        .map(|(length, _)| *length)
        .take(step.unpaid_count())
        .collect();
    Some(RunEstimate::compute(
        &spec.session,
        &step.run.kept.calls,
        &unpaid,
        width,
    ))
}

/// Describes each step of an experiment, and adds up their estimates.
pub(super) fn describe_steps<Place: Clone, Setup>(runs: &[PlannedRun<Place, Setup>]) -> String {
    let mut text: String = runs.iter().map(|run| run.describe() + "\n").collect();

    let total = runs
        .iter()
        .filter(|run| run.step.unpaid_count() > 0 && !matches!(run.step.action, Action::Finished))
        .filter_map(|run| run.estimate.clone())
        .reduce(|total, estimate| total.followed_by(&estimate));
    if let Some(total) = total {
        text += &format!("all of these runs: {}", total.text());
    }
    if runs
        .iter()
        .any(|run| run.request.has_auto_baseline() && run.estimate.is_some())
    {
        text += LATER_STAGES;
    }
    text
}
