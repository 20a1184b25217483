//! Tracks the servers that a run's sessions have found unusable, because they do not respond, their context is too
//! small, or every session fails on them.
//!
//! Outages are tracked per run, so that one run's unknown model name does not stop other runs. They are not stored, so
//! sessions rediscover them after a restart.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::health::ReplicaId;
use crate::views::status::StallReason;

/// The backoff after a server's first outage. It doubles with each further outage.
const PAUSE_MS: u64 = 60_000;
/// The maximum backoff after an outage.
const PAUSE_MS_MAX: u64 = 15 * 60_000;
/// How many consecutive session failures count as an outage if no session has succeeded on the server yet. In that
/// case, all failures probably have the same cause, such as a model without a chat template.
const FIRST_FAILURES_MAX: u32 = 5;
/// How many consecutive session failures count as an outage once a session has succeeded on the server. This is higher
/// than `FIRST_FAILURES_MAX` because a data set can contain several long problems in a row.
const LATER_FAILURES_MAX: u32 = 20;

/// The servers on which a run must not start sessions.
#[derive(Debug, Default)]
pub(crate) struct OutageTracker {
    by_server: BTreeMap<ReplicaId, ServerOutage>,
    streaks: BTreeMap<ReplicaId, FailureStreak>,
    /// The positions of the problems that the user is retrying. Their failures are not counted, because otherwise a run
    /// whose first problems always fail would never get past them.
    retried: BTreeSet<u32>,
}

#[derive(Debug)]
struct ServerOutage {
    /// The reason for the latest outage: `NoAnswer`, `SmallContext` or `RepeatedFailure`.
    reason: StallReason,
    /// The number of consecutive outages.
    count: u32,
    /// When the backoff ends, on the monotonic clock. None if the backoff is over.
    until_ms: Option<u64>,
}

/// The recent session outcomes on one server.
#[derive(Debug, Default)]
struct FailureStreak {
    /// The number of failed sessions since the last success.
    failed_count: u32,
    has_succeeded: bool,
}

impl OutageTracker {
    /// Records that a session gave up on a server.
    pub(crate) fn note(&mut self, server: ReplicaId, reason: StallReason, now_ms: u64) {
        let outage = self.by_server.entry(server).or_insert(ServerOutage {
            reason: reason.clone(),
            count: 0,
            until_ms: None,
        });

        // Concurrent sessions fail together, so count them as a single outage.
        if outage.until_ms.is_none() {
            let backoff_ms = PAUSE_MS.saturating_mul(1 << outage.count.min(10));
            outage.until_ms = Some(now_ms + backoff_ms.min(PAUSE_MS_MAX));
            outage.count += 1;
            outage.reason = reason;
        }
    }

    /// Records that a server responded to a call. This does not end an outage caused by repeated failures, because the
    /// sessions might be failing on a later call.
    pub(crate) fn answered(&mut self, server: ReplicaId) {
        self.end_if(server, |reason| matches!(reason, StallReason::NoAnswer { .. }));
    }

    /// Records that the session for the problem at `position` ended with an error that a retry would not fix.
    pub(crate) fn session_failed(&mut self, server: ReplicaId, position: u32, reason: &str, now_ms: u64) {
        if self.retried.remove(&position) {
            return;
        }

        let streak = self.streaks.entry(server).or_default();
        streak.failed_count = streak.failed_count.saturating_add(1);

        let failures_max = if streak.has_succeeded {
            LATER_FAILURES_MAX
        } else {
            FIRST_FAILURES_MAX
        };
        if streak.failed_count >= failures_max {
            let reason = reason.to_owned();
            self.note(server, StallReason::RepeatedFailure { reason }, now_ms);
        }
    }

    /// Records that a session completed successfully, which ends an outage caused by repeated failures.
    pub(crate) fn session_succeeded(&mut self, server: ReplicaId) {
        let streak = FailureStreak {
            failed_count: 0,
            has_succeeded: true,
        };
        self.streaks.insert(server, streak);
        self.end_if(server, |reason| {
            matches!(reason, StallReason::RepeatedFailure { .. })
        });
    }

    /// Ends a server's outage if its reason no longer holds.
    fn end_if(&mut self, server: ReplicaId, is_over: fn(&StallReason) -> bool) {
        let outage = self.by_server.get(&server);
        if outage.is_some_and(|outage| is_over(&outage.reason)) {
            self.by_server.remove(&server);
        }
    }

    /// Ends any backoffs that have expired, so that their servers may be called again.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        for outage in self.by_server.values_mut() {
            outage.until_ms = outage.until_ms.filter(|until_ms| *until_ms > now_ms);
        }
    }

    /// Clears all outages when the user retries the run. `retried` holds the positions of the retried sessions.
    pub(crate) fn forget(&mut self, retried: impl IntoIterator<Item = u32>) {
        self.by_server.clear();
        self.streaks.clear();
        self.retried.extend(retried);
    }

    /// Whether no outage is known.
    pub(crate) fn is_empty(&self) -> bool {
        self.by_server.is_empty()
    }

    /// Returns why a server must not be called at the moment, or None if it may be called.
    pub(crate) fn reason(&self, server: ReplicaId) -> Option<&StallReason> {
        let outage = self.by_server.get(&server)?;
        let is_backing_off = outage.until_ms.is_some();
        is_backing_off.then_some(&outage.reason)
    }
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::link::EndpointOffer;

    use super::*;

    fn no_answer(reason: &str) -> StallReason {
        StallReason::NoAnswer {
            endpoint: "a".to_owned(),
            reason: reason.to_owned(),
            needed_api: None,
        }
    }

    #[test]
    fn backoff_doubles_until_the_server_responds() {
        let mut outages = OutageTracker::default();
        let [a, b] = [Some(1), Some(2)].map(|server| {
            ReplicaId::from_offer(&EndpointOffer {
                name: "a".to_owned(),
                unusable: None,
                server,
                command: None,
                checkpoint: None,
                has_key: false,
            })
        });
        let mut now_ms = 0;
        for minutes in [1, 2, 4, 8, 15, 15] {
            outages.note(a, no_answer("refused"), now_ms);
            outages.note(a, no_answer("refused too"), now_ms + 5);
            now_ms += minutes * 60_000;
            outages.expire(now_ms - 1);
            assert_eq!(outages.reason(a), Some(&no_answer("refused")), "{minutes}");
            outages.expire(now_ms);
            assert_eq!(outages.reason(a), None);
        }
        outages.answered(a);
        outages.note(a, no_answer("refused"), now_ms);
        outages.expire(now_ms + 60_000);
        assert_eq!(outages.reason(a), None);
        outages.note(b, no_answer("gone"), now_ms);
        outages.forget([]);
        assert_eq!(outages.reason(b), None);
    }
}
