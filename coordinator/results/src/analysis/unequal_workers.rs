//! Finds the signs that a run's score depends on which worker took which sample.
//!
//! The samples enter with the names of their workers, and the differences leave. No worker is ever asked, and a sample
//! without a name casts doubt on none.

mod files;
mod imports;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary};
use roundhouse_proto::SessionEvent;

pub(super) use self::files::FileDifferences;
pub(super) use self::imports::FailedImports;
use crate::model::retry::ErrorCause;
use crate::model::unequal_workers::{SamplesByWorker, UnequalWorkers};

/// The number of crashed samples from which workers are named.
const CRASHES_MIN: usize = 3;

impl UnequalWorkers {
    /// Finds the workers on which the run's method always crashes. The other differences need the run's blobs.
    pub(super) fn from_crashes(run: &RunSummary) -> Self {
        let finished = run.problems.iter().filter(|sample| sample.generation.is_some());
        let working: BTreeSet<&str> = finished
            .filter_map(|sample| sample.workers.generation.as_deref())
            .collect();

        let mut crashes = SamplesByWorker::new();
        for sample in &run.problems {
            if let Some(worker) = &sample.workers.generation
                && let ProblemOutcome::Error(failure) = &sample.outcome
                && !has_crashed_on(sample, &working)
                && failure.cause == ErrorCause::Crash
            {
                *crashes.entry(worker.clone()).or_default() += 1;
            }
        }

        let crash_count: usize = crashes.values().sum();
        let has_finished = run.problems.iter().any(|sample| sample.generation.is_some());

        let mut found = Self::default();
        if !working.is_empty() {
            crashes.retain(|worker, samples| *samples >= CRASHES_MIN && !working.contains(worker.as_str()));
            found.crashing = crashes;
        } else if !has_finished && crash_count >= CRASHES_MIN {
            // A crash is quicker than a call, so one worker can stop a run before any other gets a sample.
            found.all_crashing = crashes;
        }
        found
    }
}

/// Whether any attempt at a sample has crashed on one of these workers. A retry gives a new worker only the samples that
/// have crashed before, so a bug in the method would otherwise be blamed on that worker.
fn has_crashed_on(sample: &ProblemSummary, workers: &BTreeSet<&str>) -> bool {
    sample.host_events().any(|(event, worker)| {
        let is_crash = matches!(event, SessionEvent::MethodEnded(ending) if ending.crash.is_some());
        is_crash && worker.is_some_and(|worker| workers.contains(worker))
    })
}
