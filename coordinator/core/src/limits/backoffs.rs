//! Tracks the sessions that wait between the tries of a call, so that they can give up their slots while their model fails.
//!
//! A session takes its count of tries to its next worker. Nothing here is stored.

use std::collections::BTreeMap;

use roundhouse_proto::JobId;
use roundhouse_proto::link::CallEnd;
use roundhouse_proto::work::FailedTries;

use crate::limits::limiter::CallId;

/// How long a model must have failed, and a session must have had its slot, before that session gives way.
pub(super) const PATIENCE_MS: u64 = 5_000;
/// After a failure, a run stands back for as long as its model has been failing, within these bounds.
const DEFERRAL_MS_MIN: u64 = 10_000;
const DEFERRAL_MS_MAX: u64 = 130_000;
/// It stands back for longer if the server asks for that, up to this bound.
const REQUESTED_MS_MAX: u64 = 30 * 60_000;

/// The failed calls of one run.
#[derive(Debug, Default)]
pub(crate) struct RunBackoffs {
    /// When the first call failed after the last answer.
    failing_since_ms: Option<u64>,
    deferred_until_ms: u64,
    sessions: BTreeMap<JobId, Backoff>,
}

#[derive(Debug)]
struct Backoff {
    last_try: CallId,
    tries: FailedTries,
    failed_ms: u64,
    is_dismissed: bool,
}

impl RunBackoffs {
    pub(super) fn call_ended(&mut self, now_ms: u64, session: JobId, call: CallId, end: &CallEnd) {
        if end.tokens.is_some() {
            self.failing_since_ms = None;
        }
        let Some(tries) = end.failed_tries else {
            return self.forget(&session);
        };

        let since_ms = *self.failing_since_ms.get_or_insert(now_ms);
        let deferral_ms = (now_ms - since_ms).clamp(DEFERRAL_MS_MIN, DEFERRAL_MS_MAX);
        let requested_ms = end.throttled_ms.unwrap_or(0).min(REQUESTED_MS_MAX);
        self.deferred_until_ms = self.deferred_until_ms.max(now_ms + deferral_ms.max(requested_ms));

        self.sessions.insert(
            session,
            Backoff {
                last_try: call,
                tries,
                failed_ms: now_ms,
                is_dismissed: false,
            },
        );
    }

    /// Whether the run should leave the slots to other models.
    pub(super) fn is_failing(&self, now_ms: u64) -> bool {
        let has_lasted = self
            .failing_since_ms
            .is_some_and(|since_ms| now_ms >= since_ms + PATIENCE_MS);
        has_lasted && now_ms < self.deferred_until_ms
    }

    /// Whether a session's latest try has failed, and the session has not been told to give way since.
    pub(super) fn has(&self, session: &JobId) -> bool {
        self.sessions
            .get(session)
            .is_some_and(|backoff| !backoff.is_dismissed)
    }

    /// Notes that a session gives way, and returns its latest try if that has failed.
    pub(super) fn dismiss(&mut self, session: &JobId) -> Option<CallId> {
        let backoff = self.sessions.get_mut(session)?;
        backoff.is_dismissed = true;
        Some(backoff.last_try)
    }

    /// Returns the tries of a session that is assigned again after it gave way. Its time in the queue counts as a delay.
    pub(crate) fn carry_over(&mut self, now_ms: u64, session: &JobId) -> Option<FailedTries> {
        let mut backoff = self
            .sessions
            .remove(session)
            .filter(|backoff| backoff.is_dismissed)?;
        let away_ms = now_ms - backoff.failed_ms;
        let tries = FailedTries {
            waited_ms: backoff.tries.waited_ms.saturating_add(away_ms),
            elapsed_ms: backoff.tries.elapsed_ms.saturating_add(away_ms),
            ..backoff.tries
        };

        // It may have to give way again before its next try.
        backoff.is_dismissed = false;
        self.sessions.insert(*session, backoff);
        Some(tries)
    }

    pub(crate) fn forget(&mut self, session: &JobId) {
        self.sessions.remove(session);
    }
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::{Digest, JobKind, RunId, WorkerId};

    use super::*;

    const TRIES: FailedTries = FailedTries {
        count: 4,
        throttled: 1,
        waited_ms: 7_000,
        elapsed_ms: 8_000,
    };

    /// Returns the backoffs after a session's call has failed at the time 0.
    fn after_failure() -> (RunBackoffs, JobId, CallId) {
        let run = RunId::from_digest(Digest::compute(b"run"));
        let session = JobId {
            run,
            problem: 1,
            kind: JobKind::Generate,
        };
        let call = (WorkerId(run.0), 1);

        let mut backoffs = RunBackoffs::default();
        backoffs.call_ended(
            0,
            session,
            call,
            &CallEnd {
                failed_tries: Some(TRIES),
                ..CallEnd::default()
            },
        );
        (backoffs, session, call)
    }

    #[test]
    fn only_a_session_that_gave_way_keeps_its_tries() {
        let (mut backoffs, session, call) = after_failure();

        assert_eq!(backoffs.dismiss(&session), Some(call));
        let expected = FailedTries {
            waited_ms: 67_000,
            elapsed_ms: 68_000,
            ..TRIES
        };
        assert_eq!(backoffs.carry_over(60_000, &session), Some(expected));
        assert_eq!(backoffs.carry_over(70_000, &session), None);
    }

    #[test]
    fn run_stands_back_for_a_while_or_until_an_answer() {
        let (mut backoffs, session, call) = after_failure();
        assert_eq!(
            [1, PATIENCE_MS, DEFERRAL_MS_MIN].map(|now_ms| backoffs.is_failing(now_ms)),
            [false, true, false]
        );

        backoffs.call_ended(
            1,
            session,
            call,
            &CallEnd {
                tokens: Some(9),
                ..CallEnd::default()
            },
        );
        assert!(!backoffs.is_failing(PATIENCE_MS));
    }
}
