//! Decides what a run's jobs wait for, other than a worker.

use roundhouse_proto::{JobId, JobKind, SessionEvent};

use super::Run;
use crate::job::Job;

impl Run {
    /// Returns the test job that a session is waiting for, if the session's last event is a test request. For an
    /// external method, which makes calls while its tests run, returns the job of the latest test request.
    pub(crate) fn awaited_tests(&self, session: &JobId) -> Option<JobId> {
        let (_, problem) = self.problem(session.problem)?;
        let event = if self.spec.session.external.is_none() {
            problem.events.last()
        } else {
            problem
                .events
                .iter()
                .rfind(|event| matches!(event, SessionEvent::TestRequest { .. }))
        };
        let Some(SessionEvent::TestRequest { round, program, .. }) = event else {
            return None;
        };

        let kind = JobKind::RoundTests {
            round: *round,
            program: program.digest(),
        };
        Some(JobId { kind, ..*session })
    }

    /// Whether a session is waiting for tests that have not finished.
    pub(crate) fn waits_for_tests(&self, session: &JobId) -> bool {
        let awaited = self.awaited_tests(session).and_then(|tests| self.job(&tests));
        awaited.is_some_and(|tests| !tests.is_settled())
    }

    /// Whether a job's purpose is to run round tests for a session that has already ended.
    pub(crate) fn is_abandoned(&self, id: &JobId) -> bool {
        self.tested_session(id).is_some_and(Job::is_settled)
    }

    /// Returns the session for which a job runs round tests, or None for any other job.
    fn tested_session(&self, id: &JobId) -> Option<&Job> {
        let (_, problem) = self.problem(id.problem)?;
        matches!(id.kind, JobKind::RoundTests { .. }).then_some(&problem.generate)
    }

    /// Whether a sample's jobs wait until the run has copied the sessions of its sources.
    pub(crate) fn awaits_copy(&self, position: u32) -> bool {
        let is_probe = self
            .copy_stage
            .probes()
            .is_some_and(|probes| probes.contains(&position));
        self.record.awaits_source && !is_probe
    }

    /// Whether a job must be kept out of the queue. This applies if the job is blocked (see `is_blocked`), if its
    /// sample waits for a copy, or if its run is paused and no running session is waiting for the job.
    pub(crate) fn must_wait(&self, id: &JobId) -> bool {
        let is_awaited = || self.tested_session(id).and_then(Job::holder).is_some();
        (self.record.pause.is_some() && !is_awaited()) || self.is_blocked(id) || self.awaits_copy(id.problem)
    }

    /// Whether a job is blocked regardless of any pause. This applies if the run is cancelled or held, if the job runs tests
    /// for a session that has ended, if judging is deferred, or if
    /// a staged run is still generating. Crashes of an external method can block sessions.
    pub(crate) fn is_blocked(&self, id: &JobId) -> bool {
        if self.record.cancelled.is_some() || self.spec.is_held {
            return true;
        }

        match id.kind {
            JobKind::Generate => self.is_held_by_trial(id.problem),
            JobKind::RoundTests { .. } => self.is_abandoned(id),
            JobKind::Evaluate | JobKind::EvaluateRound { .. } => {
                self.record.defers_judging
                    || (self.spec.staged && !self.generation_is_over() && !self.judges_early)
            }
        }
    }
}
