//! Handles workers that join, report their leases, leave, or are lost.
//!
//! A worker loses its jobs if it stays silent for longer than [`crate::CoordinatorTimeouts::silence_ms`] plus
//! [`crate::CoordinatorTimeouts::grace_ms`], or if the jobs are missing from the leases that it reports.
//! [`crate::leases::stuck_jobs`] handles jobs that make no progress, and [`crate::leases::take_back`] decides what
//! happens to a job afterwards.

use std::collections::BTreeSet;

use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::link::{CoordMsg, Hello, RunningLease};
use roundhouse_proto::{CoordinatorId, LeaseId, Role, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::leases::table::LeaseProgress;
use crate::leases::take_back::AttemptEnd;
use crate::queue::role_of;

/// The retry delay for a worker whose id is in use by another connected process, in milliseconds.
const TURNED_AWAY_MS: u64 = 500;
/// How many extra leases a worker may report, beyond two per slot (one running, and one whose result is awaiting
/// delivery). The margin covers prefetched jobs, urgent tests, and cancelled jobs that are still stopping.
const INVENTORY_MARGIN: u64 = 1_024;

/// Why a connected worker is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RemovalReason {
    /// The worker sent its goodbye message.
    Left,
    /// The link closed without a goodbye message.
    Lost,
    /// The worker was silent for too long.
    Silent,
    /// The worker did not stop a cancelled job, or reported an impossible number of leases.
    CutOff,
}

impl Coordinator {
    /// Lets the workers that join from now on prefetch an evaluation for each slot. This suits a run with only one
    /// worker, since no other sandbox could have taken the jobs that queue there.
    pub fn fill_slots(&mut self) {
        self.fleet.fills_slots = true;
    }

    /// Accepts a worker and replaces its earlier link, if any. Rejects the worker if another process is connected with
    /// the same id, because the two would keep taking each other's jobs. A process that was killed and restarted is
    /// accepted once the old link has closed or timed out.
    pub(crate) fn joined(&mut self, now: EventTime, link: LinkId, hello: Hello, effects: &mut Effects) {
        let worker = hello.worker;
        if self.fleet.has_other_process(&hello) {
            let reason = Diagnostic::new(format!(
                "another worker is already connected with the id {worker}; if it has ended, this one is \
                 accepted within {} s",
                self.timing.silence_ms.div_ceil(1_000)
            ))
            .hint(
                "this happens if a data directory or a machine was copied; start this worker with a new \
                 `--data-dir`",
            );
            let restarting = CoordMsg::Restarting {
                retry_after_ms: TURNED_AWAY_MS,
                reason: Some(reason.into()),
            };
            effects.send(link, restarting);
            effects.close(link);
            return;
        }

        self.tally.links += 1;
        if let Some(previous_link) = self.fleet.join(link, hello, now.monotonic_ms) {
            self.tally.links_lost += 1;
            self.link_ended(previous_link);
            effects.close(previous_link);
        }

        let welcome = CoordMsg::Welcome {
            epoch: self.epoch,
            lease_ms: self.timing.silence_ms,
            ping_ms: self.timing.ping_ms,
            coordinator: CoordinatorId::PLACEHOLDER,
        };
        effects.send(link, welcome);

        // Forget the worker's calls. The worker will repeat its requests and report the calls that are in flight.
        self.limiter.keep_calls_of(|id| id != worker);
        self.await_call_reports(now, worker);

        if self.fleet.has_replaced_drained_process(worker) {
            self.end_drain(worker, effects);
        }
        self.send_drain(worker, effects);
    }

    /// Reconciles the coordinator's leases with those that a worker reports. Jobs that the worker lacks are requeued,
    /// unless they are still in transit. The worker continues its valid jobs, under new leases if necessary, and must
    /// forget the rest. If the worker's sessions are waiting for test reports, the reports are resent, because they
    /// might have been lost when the earlier link closed.
    pub(crate) fn inventory_taken(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        link: LinkId,
        mut held: Vec<RunningLease>,
        effects: &mut Effects,
    ) {
        let leases_max = 2 * self.fleet.slots_on(link) + INVENTORY_MARGIN;
        if held.len() as u64 > leases_max {
            self.remove_worker(now, link, RemovalReason::CutOff, effects);
            return;
        }

        for reported in &mut held {
            reported.lease = self.leases.resolve(link, reported.lease);
        }
        let leases: BTreeSet<LeaseId> = held.iter().map(|reported| reported.lease).collect();
        self.pending_cancels.keep(link, &leases);

        let kept = self.continue_reported_jobs(now, worker, link, &held, effects);
        self.take_back_missing_jobs(now, worker, link, &kept, effects);
    }

    /// Lets a worker continue the jobs to which it has a valid claim. Returns their current leases.
    fn continue_reported_jobs(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        link: LinkId,
        held: &[RunningLease],
        effects: &mut Effects,
    ) -> BTreeSet<LeaseId> {
        let mut kept = BTreeSet::new();
        for reported in held {
            let Some(lease) = self.continue_lease(now, worker, link, reported, effects) else {
                self.revoke_claim(worker, reported, effects);
                self.send_forget(now, link, reported.lease, reported.job, effects);
                continue;
            };

            // Workers never queue sessions, so a reported session has started.
            let progress = match role_of(&reported.job) {
                Role::Gen => LeaseProgress::Started,
                Role::Eval => LeaseProgress::Received,
            };
            self.leases.note_progress(lease, progress);

            if kept.insert(lease)
                && let Some(tests) = self.awaited_tests(lease)
            {
                self.send_test_report(tests, effects);
            }
        }

        kept
    }

    /// Takes back a worker's leases that are neither among the `kept` ones nor still in transit.
    fn take_back_missing_jobs(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        link: LinkId,
        kept: &BTreeSet<LeaseId>,
        effects: &mut Effects,
    ) {
        let process = self.fleet.process_of(worker);
        for (id, lease) in self.leases.for_worker(worker) {
            let is_of_link = self.is_of_link(link, id);
            // A message on a live link always arrives eventually, even if a full disk delays it for hours.
            let is_on_its_way = is_of_link && lease.progress == LeaseProgress::Granted;
            if kept.contains(&id) || is_on_its_way {
                continue;
            }

            let is_same_process = is_of_link || lease.process == process;
            let attempt = if is_same_process {
                AttemptEnd::Missing
            } else {
                AttemptEnd::Restarted
            };
            effects.send(link, CoordMsg::Forget { lease: id });
            self.take_back(now, id, attempt, effects);
        }
    }

    /// Removes a connected worker. Every departure goes through this function. The worker keeps its jobs for the grace
    /// period, unless it sent its goodbye message or the coordinator disconnected it for misbehaving.
    pub(crate) fn remove_worker(
        &mut self,
        now: EventTime,
        link: LinkId,
        reason: RemovalReason,
        effects: &mut Effects,
    ) {
        let is_awaited = !self.timing.is_for_local_workers()
            && matches!(reason, RemovalReason::Lost | RemovalReason::Silent);
        let worker = if is_awaited {
            self.fleet.lose(link, now.monotonic_ms)
        } else {
            self.fleet.remove(link)
        };
        let Some(worker) = worker else { return };

        // The worker repeats its call requests when it returns.
        self.limiter.remove_waiting(|call| call.id.0 == worker);

        if reason != RemovalReason::Left {
            self.tally.links_lost += 1;
        }
        self.link_ended(link);
        if reason != RemovalReason::Lost {
            effects.close(link);
        }

        let held = self.leases.for_worker(worker);
        if held.is_empty() {
            self.fleet.limit_idle_lost(worker);
        }

        let attempt = match reason {
            RemovalReason::Left => AttemptEnd::Left,
            RemovalReason::CutOff => AttemptEnd::CutOff,
            RemovalReason::Lost | RemovalReason::Silent => AttemptEnd::Lost,
        };
        for (id, lease) in held {
            if !is_awaited || self.timing.grace_ms(role_of(&lease.job)) == 0 {
                self.take_back(now, id, attempt, effects);
            }
        }
    }

    /// Stops waiting for a worker and requeues its jobs immediately. Disconnects the worker if it is connected.
    pub(crate) fn give_up_worker(&mut self, now: EventTime, worker: WorkerId, effects: &mut Effects) {
        if let Some(link) = self.fleet.link_of(worker) {
            self.remove_worker(now, link, RemovalReason::CutOff, effects);
        }
        for (lease, _) in self.leases.for_worker(worker) {
            self.take_back(now, lease, AttemptEnd::Lost, effects);
        }
        self.fleet.give_up(worker);
    }

    fn link_ended(&mut self, link: LinkId) {
        self.leases.link_ended(link);
        self.pending_cancels.keep(link, &BTreeSet::new());
    }
}
