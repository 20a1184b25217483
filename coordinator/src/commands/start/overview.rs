//! A snapshot of the worker and run state that `coordinator start` prints.

use std::sync::Arc;

use roundhouse_core::views::status::{RunState, RunView, WorkerView};
use roundhouse_core::{Coordinator, EventTime};
use roundhouse_proto::RunId;
use roundhouse_proto::amounts::counted;
use roundhouse_server::comparisons::ComparisonStore;
use roundhouse_server::driver::DriverHandle;

use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

/// A snapshot of the workers and runs.
#[derive(Debug)]
pub(super) struct ClusterOverview {
    pub(super) workers: Vec<WorkerView>,
    /// The runs that have not ended or whose reports are not written yet, oldest first.
    pub(super) runs: Vec<RunView>,
    /// Whether every problem in every run has a verdict.
    pub(super) is_complete: bool,
    /// All runs, newest first.
    pub(super) known: Vec<RunId>,
    /// Whether the driver of a comparison has something to do, such as drawing the next stage.
    pub(super) has_working_comparison: bool,
}

impl ClusterOverview {
    /// Takes a snapshot, or returns `None` if the coordinator has stopped.
    pub(super) async fn read(events: DriverHandle, comparisons: Arc<ComparisonStore>) -> Option<Self> {
        let reading = events.query(move |core, now| Self {
            has_working_comparison: comparisons
                .all()
                .iter()
                .any(|comparison| comparison.is_working(core)),
            ..Self::capture(core, now)
        });
        reading.await
    }

    /// Describes the runs and workers. Finished runs are omitted, so that snapshots do not get slower as runs accumulate.
    fn capture(core: &Coordinator, now: EventTime) -> Self {
        let known = core.runs();
        let open = known.iter().rev().filter(|run| !core.is_finished(**run));
        Self {
            workers: core.worker_views(now),
            runs: open.filter_map(|run| core.run_view(now, *run)).collect(),
            is_complete: core.figures().runs.complete == known.len() as u64,
            known,
            has_working_comparison: false,
        }
    }

    /// Returns the number of unfinished runs.
    pub(super) fn open_count(&self) -> usize {
        self.runs.iter().filter(|run| !run.state.is_over()).count()
    }

    /// Whether there is at least one run, every run is finished or paused, and all reports and conclusions are written.
    pub(super) fn is_done(&self) -> bool {
        let is_done = |run: &RunView| run.state != RunState::Active && run.reports_written;
        !self.known.is_empty() && self.runs.iter().all(is_done) && !self.has_working_comparison
    }
}

/// Returns the first line printed for a run, such as `submitted: 10 problems, model deepseek-chat`. A run found by the
/// first poll predates this process, so its progress is shown instead.
pub(super) fn introduction(run: &RunView, has_polled: bool) -> String {
    let owner = run.owner.as_ref().map(|owner| format!(", owner {owner}"));
    let owner = one_line(&owner.unwrap_or_default(), MESSAGE_CHARS_MAX);
    if !has_polled {
        return format!("resumed: {}{owner}", progress_of(run));
    }

    let problems = counted(run.problem_count, "problem");
    let model = one_line(&run.spec.session.model, MESSAGE_CHARS_MAX);
    format!("submitted: {problems}, model {model}{owner}")
}

/// Formats a run's progress, such as `generation 14/100, evaluation 10/100`.
pub(super) fn progress_of(run: &RunView) -> String {
    let total = run.problem_count;
    let generated = run.generated_count;
    let settled = run.passed_count + run.failed_count + run.error_count;
    format!("generation {generated}/{total}, evaluation {settled}/{total}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use roundhouse_core::record::{PendingFile, StoredRecords};
    use roundhouse_core::views::status::PauseCause;
    use roundhouse_core::{CoordinatorTimeouts, Effects, Event};
    use roundhouse_proto::Digest;

    use super::*;
    use roundhouse_tests::run_fixture::{Fixture, STARTED};

    const NOW: EventTime = EventTime {
        monotonic_ms: 0,
        wall: STARTED,
    };

    fn core() -> (Coordinator, Effects) {
        let mut effects = Effects::default();
        let stored = StoredRecords::default();
        let core = Coordinator::start(
            CoordinatorTimeouts::default(),
            stored,
            &BTreeMap::new(),
            NOW,
            &mut effects,
        );
        (core, effects)
    }

    #[test]
    fn retried_run_is_unfinished_again() {
        let (mut core, mut effects) = core();
        let spec = Arc::clone(&Fixture::sample().run.spec);
        let run = spec.run;
        let spec_blob = Digest::compute(b"spec");
        let reason = "why".to_owned();
        let mut after = |event| {
            core.handle(NOW, event, &mut effects);
            ClusterOverview::capture(&core, NOW)
        };
        after(Event::Submitted {
            spec,
            spec_blob,
            owner: None,
        });
        assert!(
            !after(Event::CancelRequested {
                run,
                reason,
                cause: roundhouse_proto::CancelCause::Other
            })
            .is_done()
        );
        let cancelled = after(Event::FileWritten(PendingFile::Reports { run }));
        assert!(cancelled.is_done() && !cancelled.is_complete && cancelled.runs.is_empty());
        let again = after(Event::RetryRequested { run });
        assert!(!again.is_done());
        assert_eq!(again.open_count(), 1);
    }

    #[test]
    fn overview_is_done_once_inactive_runs_have_reports() {
        let (mut core, mut effects) = core();
        let mut overview = ClusterOverview::capture(&core, NOW);
        assert!(!overview.is_done(), "no run has been submitted yet");
        let spec = Arc::clone(&Fixture::sample().run.spec);
        let spec_blob = Digest::compute(b"spec");
        core.handle(
            NOW,
            Event::Submitted {
                spec,
                spec_blob,
                owner: None,
            },
            &mut effects,
        );
        overview = ClusterOverview::capture(&core, NOW);
        let reason = String::new();
        for (state, reports_written, is_done) in [
            (RunState::Active, false, false),
            (
                RunState::Paused {
                    cause: PauseCause::User,
                    reason,
                },
                true,
                true,
            ),
            (RunState::Complete, false, false),
            (RunState::Complete, true, true),
        ] {
            (overview.runs[0].state, overview.runs[0].reports_written) = (state, reports_written);
            assert_eq!(overview.is_done(), is_done);
        }
        overview.runs.clear();
        assert!(overview.is_done(), "all runs are known to be finished");
    }

    #[test]
    fn introduction_distinguishes_new_and_resumed_runs() {
        let (mut core, mut effects) = core();
        let spec = Arc::clone(&Fixture::sample().run.spec);
        let (n, model, run) = (spec.problems.len(), spec.session.model.clone(), spec.run);
        let spec_blob = Digest::compute(b"spec");
        core.handle(
            NOW,
            Event::Submitted {
                spec,
                spec_blob,
                owner: None,
            },
            &mut effects,
        );
        let view = core.run_view(NOW, run);
        let introduced = |has_polled| view.as_ref().map(|view| introduction(view, has_polled));
        let resumed = format!("resumed: generation 0/{n}, evaluation 0/{n}");
        assert_eq!(introduced(false), Some(resumed));
        let submitted = format!("submitted: {n} problems, model {model}");
        assert_eq!(introduced(true), Some(submitted));
    }
}
