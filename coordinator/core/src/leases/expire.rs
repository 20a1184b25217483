//! Expires the leases of silent workers that do not return within their grace period.

use roundhouse_proto::LeaseId;

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::leases::table::Lease;
use crate::leases::take_back::AttemptEnd;
use crate::queue::role_of;
use crate::workers::join::RemovalReason;

impl Coordinator {
    /// Closes silent links and takes back overdue leases.
    pub(crate) fn ticked(&mut self, now: EventTime, effects: &mut Effects) {
        if self.tick_is_late(now) {
            self.leases.restart_timers(now.monotonic_ms);
            self.pending_cancels.restart_deadlines(now.monotonic_ms);
        } else {
            self.remove_silent_workers(now, effects);
            self.enforce_drain_deadlines(now, effects);
            self.take_back_from_lost(now, effects);
            self.cancel_stuck_jobs(now, effects);
            self.disconnect_unresponsive(now, effects);
            self.expire_checks(now);
        }

        self.check_invariants(now, effects);
        self.check_stalls(now, effects);
        self.free_limited_slots(now, effects);
    }

    /// Whether the coordinator itself has been suspended since the last tick. If so, messages from workers may still be
    /// unread, so the check for silent workers is deferred to the next tick.
    fn tick_is_late(&mut self, now: EventTime) -> bool {
        let elapsed_ms = now.monotonic_ms.saturating_sub(self.ticked_ms);
        self.ticked_ms = now.monotonic_ms;

        // The tick after a late one never counts as late, so that the checks are not deferred forever.
        let is_late = elapsed_ms >= self.timing.silence_ms / 2;
        self.is_late = is_late && !self.is_late;
        self.is_late
    }

    fn remove_silent_workers(&mut self, now: EventTime, effects: &mut Effects) {
        let silent_since_ms = now.monotonic_ms.saturating_sub(self.timing.silence_ms);
        for link in self.fleet.silent_since(silent_since_ms) {
            self.remove_worker(now, link, RemovalReason::Silent, effects);
        }
    }

    /// Takes back each lease of a lost worker once the grace period for the job's role has passed.
    fn take_back_from_lost(&mut self, now: EventTime, effects: &mut Effects) {
        let is_given_up = |lease: &Lease| {
            let lost_ms = self.fleet.lost_since(lease.worker);
            let grace_ms = self.timing.grace_ms(role_of(&lease.job));
            lost_ms.is_some_and(|since_ms| now.monotonic_ms.saturating_sub(since_ms) >= grace_ms)
        };
        let expired: Vec<LeaseId> = self
            .leases
            .all()
            .filter(|(_, lease)| is_given_up(lease))
            .map(|(id, _)| id)
            .collect();

        for lease in expired {
            self.take_back(now, lease, AttemptEnd::Lost, effects);
        }

        if let Some(since_ms) = now.monotonic_ms.checked_sub(self.timing.grace_max_ms()) {
            self.fleet.forget_lost(since_ms);
        }
        self.forget_calls();
    }
}
