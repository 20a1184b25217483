//! Repeats a run's lost samples before it ends.
//!
//! Sessions are repeated when the last one has ended, so that the model's server is still there and a passing fault has had
//! time to pass. Evaluations are repeated when the last verdict has arrived.

use roundhouse_proto::{ErrorCause, Failure, JobKind, LOSS_REPEATS_MAX, Notice, RunId};
use serde::{Deserialize, Serialize};

use crate::clock::EventTime;
use crate::comparison::{Comparison, stopped_runs};
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::runs::pipeline::{Run, RunMode};

/// How often a run has repeated its lost jobs since it was submitted, or since a user last retried it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossRepeats {
    /// The repeats of its sessions.
    pub sessions: u32,
    /// The repeats of its evaluations.
    pub evaluations: u32,
}

/// Which errors are reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryScope {
    /// Every error.
    All,
    /// The errors of sessions, except [`ErrorCause::Crash`]. Further tries would favour a method that crashes at random.
    LostSessions,
    /// The errors of evaluations.
    LostEvaluations,
}

impl RetryScope {
    pub(crate) fn includes(self, kind: JobKind, failure: &Failure) -> bool {
        let is_of_session = match kind {
            JobKind::Generate | JobKind::RoundTests { .. } => true,
            JobKind::Evaluate | JobKind::EvaluateRound { .. } => false,
        };

        match self {
            Self::All => true,
            Self::LostSessions => is_of_session && failure.cause != ErrorCause::Crash,
            Self::LostEvaluations => !is_of_session,
        }
    }
}

impl Coordinator {
    /// Lets runs repeat their lost samples. A coordinator that only reads a store has no need for that.
    pub fn enable_loss_repeats(&mut self, comparisons: &[Comparison]) {
        self.repeats_losses = true;
        self.stopped_comparison_runs = stopped_runs(comparisons.iter());
    }

    /// Reopens a run's lost jobs, if the job that has just been settled was the last of its stage.
    pub(crate) fn repeat_losses(&mut self, id: RunId, now: EventTime, effects: &mut Effects) {
        if !self.repeats_losses || self.stopped_comparison_runs.contains(&id) {
            return;
        }
        let Some(run) = self.runs.get_mut(&id) else { return };
        if run.is_over() || run.mode != RunMode::Running || run.record.pause.is_some() {
            return;
        }

        let (scope, count) = if run.is_due_to_repeat_sessions() {
            run.record.loss_repeats.sessions += 1;
            (RetryScope::LostSessions, run.record.loss_repeats.sessions)
        } else if run.is_due_to_repeat_evaluations() {
            run.record.loss_repeats.evaluations += 1;
            (RetryScope::LostEvaluations, run.record.loss_repeats.evaluations)
        } else {
            return;
        };

        effects.notify(id, ProgressEvent::Notice(Notice::LossesRepeated { count }));
        self.reopen_errors(now, id, scope, effects);
    }
}

impl Run {
    fn is_due_to_repeat_sessions(&self) -> bool {
        let has_just_ended = self.generation_is_over() && !self.generation_end_reported;
        let mut sessions = self.problems().iter().map(|problem| &problem.generate);

        has_just_ended
            && self.record.loss_repeats.sessions < LOSS_REPEATS_MAX
            && self.budget_reached().is_none()
            && !self.is_stopped_by_crashes()
            && sessions.any(|job| job.has_error_in(RetryScope::LostSessions))
    }

    fn is_due_to_repeat_evaluations(&self) -> bool {
        // The results are shown while the programs of rounds are still being judged.
        let are_results_due = self.is_settled() || (self.has_only_rounds_left() && !self.verdicts_reported);

        are_results_due
            && self.record.loss_repeats.evaluations < LOSS_REPEATS_MAX
            && self
                .jobs()
                .any(|job| job.has_error_in(RetryScope::LostEvaluations))
    }
}
