//! Describes a run's place in its experiment, and how far its comparison has come.

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_core::comparison::{Comparison, Omission, OmissionRemedy};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{RunState, RunView};
use roundhouse_core::{Coordinator, EventTime, OwnerKind};
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::v1;
use roundhouse_text::run_id::brief;
use tonic::Status;

use super::ControlService;
use super::status::cut;
use crate::comparisons::ComparisonStore;

/// Returns what a run's specification says, or `None` if the run is not part of an experiment.
pub(super) fn from_spec(spec: &RunSpec) -> Option<v1::ExperimentPart> {
    // A retry of failed problems shares only the budget.
    let is_part = spec.stage.is_some() || (spec.calls.budget_group.is_some() && spec.parent.is_none());
    is_part.then(|| v1::ExperimentPart {
        stage: spec.stage.map_or(0, |stage| stage.number as u64),
        baseline: spec.stage.map(|stage| stage.baseline.into()).unwrap_or_default(),
        held: spec.is_held,
        ..Default::default()
    })
}

impl ControlService {
    /// Returns the statuses of runs, with those of their comparisons.
    pub(super) async fn with_comparisons(&self, views: Vec<RunView>) -> Result<Vec<v1::RunStatus>, Status> {
        let mut statuses: Vec<v1::RunStatus> = views.iter().map(|view| self.status_of(view)).collect();
        let all = self.comparisons.all();

        // The comparisons are searched here, since the core must not be kept busy.
        let mut methods = Vec::new();
        for (index, view) in views.iter().enumerate() {
            if let Some(part) = &mut statuses[index].experiment
                && let Some(comparison) = add_comparisons(part, view.run(), &all)
            {
                methods.push((index, view.run(), comparison));
            }
        }
        if methods.is_empty() {
            return Ok(statuses);
        }

        let store = Arc::clone(&self.comparisons);
        let reading = self.read(move |core, now| {
            let mut views_by_number = BTreeMap::new();
            for (index, method, comparison) in methods {
                let views = views_by_number
                    .entry(comparison.number)
                    .or_insert_with(|| run_views(&comparison, core, now));
                let part = statuses[index].experiment.get_or_insert_default();
                part.comparison = Some(status_of(&comparison, method, views, &store, core));
            }
            statuses
        });
        reading.await
    }
}

/// Adds what the comparisons say of `run`, and returns the newest one in which it is a method.
fn add_comparisons(
    part: &mut v1::ExperimentPart,
    run: RunId,
    all: &[Arc<Comparison>],
) -> Option<Arc<Comparison>> {
    let mut newest = None;
    for comparison in all.iter().filter(|comparison| comparison.has_run(run)) {
        if comparison.is_open() {
            part.in_open_comparison = true;
            part.pauses_comparison |= comparison.paused.contains(&run);
        }

        let is_run = |&index: &usize| comparison.runs[index].run == run;
        if let Some(baseline) = comparison
            .runs
            .iter()
            .find(|other| other.outline.methods.iter().any(is_run))
        {
            part.baseline = baseline.run.into();
            newest = Some(comparison);
        }
    }
    newest.cloned()
}

/// Returns the runs on which a comparison's status depends. Once it is final, there are none.
fn run_views(comparison: &Comparison, core: &Coordinator, now: EventTime) -> Vec<RunView> {
    if comparison.is_final() {
        return Vec::new();
    }
    comparison
        .all_runs()
        .filter_map(|run| core.run_view(now, run))
        .collect()
}

fn status_of(
    comparison: &Comparison,
    method: RunId,
    views: &[RunView],
    store: &ComparisonStore,
    core: &Coordinator,
) -> v1::ComparisonStatus {
    let mut status = v1::ComparisonStatus {
        number: comparison.number,
        ..Default::default()
    };
    let stop = comparison.stop_reason().map(|reason| describe(&reason.into()));

    // A run that was just resumed wakes the driver only with its next answer.
    let has_active_run = views
        .iter()
        .any(|view| view.state == RunState::Active && !view.spec.is_held);
    let rest = if has_active_run {
        None
    } else {
        comparison.current_rest(core)
    };

    let Some(rest) = rest else {
        "working".clone_into(&mut status.state);
        status.reasons.extend(stop.or(store.wait_of(comparison.number)));
        for view in views {
            let blocked = |reason| cut(format!("run {} is blocked: {reason}", brief(view.run())));
            status.reasons.extend(view.stuck.iter().map(blocked));
        }
        return status;
    };

    if let Some(outcome) = rest.outcomes.get(&method) {
        status.outcome.clone_from(&outcome.outcome);
        status.sentence = Some(cut(outcome.sentence.clone()));
    }

    status
        .reasons
        .extend(views.iter().filter_map(|view| unfinished_run(view, comparison)));
    status.reasons.extend(rest.omissions.iter().map(describe));
    let state = match stop {
        _ if status.reasons.is_empty() => "concluded",
        Some(stop) => {
            status.reasons = vec![stop];
            "stopped"
        }
        None => "waiting",
    };
    state.clone_into(&mut status.state);
    status
}

/// Says why a run has stopped before its end. A held run is described by an omission instead.
fn unfinished_run(view: &RunView, comparison: &Comparison) -> Option<String> {
    let run = brief(view.run());
    let is_shared = comparison
        .owner
        .as_ref()
        .is_some_and(|owner| owner.kind == OwnerKind::Shared);
    let hint = match view.state {
        _ if view.spec.is_held && !view.state.is_over() && view.pause.is_none() => return None,
        RunState::Active | RunState::Complete | RunState::Incomplete { .. } => return None,
        _ if is_shared && let Some(unit) = view.state.needed_budget() => format!(
            "a shared credential cannot raise it, so ask an admin for `coordinator resume {run} {} MORE`",
            unit.flag()
        ),
        _ if let Some(unit) = view.state.needed_budget() => {
            format!("repeat the command with a higher `{}`", unit.flag())
        }
        RunState::Paused { .. } | RunState::Cancelled { .. } => {
            format!("`coordinator status {run}` says how to continue it")
        }
    };

    let reason = format!(
        "run {run} is {}: {}",
        <&str>::from(&view.state),
        view.state.reason()
    );
    Some(cut(Diagnostic::new(reason).hint(hint).to_string()))
}

fn describe(omission: &Omission) -> String {
    let reason = Diagnostic::new(&omission.reason);
    let whole = match &omission.remedy {
        OmissionRemedy::OtherRun => reason,
        OmissionRemedy::Budget(tokens) => {
            reason.hint(format!("repeat the command with `--budget-tokens {tokens}`"))
        }
        OmissionRemedy::Hint(hint) => reason.hint(hint),
    };
    cut(whole.to_string())
}
