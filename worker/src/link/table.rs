//! Tracks the jobs that a worker holds (keyed by lease) and the slots that it has offered. The functions in this module
//! are synchronous, and run under the lock in [`super::Link`].

use std::collections::BTreeMap;
use std::time::Instant;

use roundhouse_proto::link::{JobGrant, RunningLease, WorkerMsg};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{JobId, KeyRefusal, LeaseId, MethodId, Role, Work};
use tokio::sync::{mpsc, watch};

use super::{LeaseUpdates, PREFETCH};

/// A job that this worker holds.
#[derive(Debug)]
pub(super) struct HeldJob {
    pub(super) job: JobId,
    role: Role,
    priority: Priority,
    since: Instant,
    pub(super) updates: watch::Sender<LeaseUpdates>,
    /// The leases of this job that the coordinator has cancelled.
    pub(super) voided_as: Vec<LeaseId>,
}

#[derive(Debug, Default)]
pub(super) struct JobTable {
    pub(super) held: BTreeMap<LeaseId, HeldJob>,
    /// Maps each of a job's earlier leases to the job's current lease.
    aliases: BTreeMap<LeaseId, LeaseId>,
    /// The channel on which jobs send messages while the connection is open.
    pub(super) outgoing: Option<mpsc::Sender<WorkerMsg>>,
    /// For each role, how many more jobs than slots the worker had when the connection opened. That many jobs must end
    /// before a slot becomes free.
    excess: BTreeMap<Role, u32>,
    /// Free slots that are not offered because the worker is draining or its outbox is full.
    withheld: BTreeMap<Role, u32>,
    /// Whether the worker has stopped accepting new jobs.
    pub(super) is_draining: bool,
    /// Whether the worker was told to finish its jobs and exit, in which case it hands back any new jobs.
    pub(super) is_leaving: bool,
    /// Whether the coordinator has ordered the worker to finish its jobs and exit. The order can be revoked.
    pub(super) is_drained: bool,
    /// The disabled endpoints, each with the reason.
    pub(super) unusable: BTreeMap<String, KeyRefusal>,
    /// The external methods as of the last check, if there has been one.
    pub(super) methods: Option<Vec<MethodId>>,
}

impl JobTable {
    pub(super) fn held_count(&self, role: Role) -> usize {
        self.held.values().filter(|held| held.role == role).count()
    }

    /// Whether the worker has stopped accepting new jobs.
    fn drains(&self) -> bool {
        self.is_draining || self.is_drained
    }

    /// Whether the worker hands back new jobs.
    pub(super) fn leaves(&self) -> bool {
        self.is_leaving || self.is_drained
    }

    /// Resolves a possibly outdated lease to the job's current lease.
    pub(super) fn current(&self, lease: LeaseId) -> LeaseId {
        self.aliases.get(&lease).copied().unwrap_or(lease)
    }

    /// Whether a job must run even though the worker is shutting down. One of this worker's sessions may be waiting for
    /// the job's tests, and there may be no other worker to run them.
    pub(super) fn is_needed_to_finish(&self, role: Role, priority: Priority) -> bool {
        role == Role::Eval && priority == Priority::URGENT && self.held_count(Role::Gen) > 0
    }

    pub(super) fn accept(&mut self, grant: &JobGrant) {
        let stored_events = match &grant.work {
            Work::Generate(work) => work.resume.len() as u64,
            Work::Evaluate(_) => 0,
        };

        let held = HeldJob {
            job: grant.job,
            role: grant.work.role(),
            priority: grant.priority,
            since: Instant::now(),
            updates: watch::Sender::new(LeaseUpdates {
                acked_seq: stored_events,
                ..LeaseUpdates::default()
            }),
            voided_as: Vec::new(),
        };
        self.held.insert(grant.lease, held);
    }

    /// Moves a job to a new lease. Returns whether the worker holds the job.
    pub(super) fn adopt(&mut self, old: LeaseId, new: LeaseId) -> bool {
        for current in self.aliases.values_mut().filter(|current| **current == old) {
            *current = new;
        }
        self.aliases.insert(old, new);

        let Some(held) = self.held.remove(&old) else {
            return false;
        };
        self.held.insert(new, held);
        true
    }

    /// Forgets the earlier leases of a job.
    pub(super) fn forget_aliases(&mut self, lease: LeaseId) {
        self.aliases.retain(|_, current| *current != lease);
    }

    /// Lists the held jobs. `last_seq` returns the sequence number of a lease's last unacknowledged event.
    pub(super) fn running(&self, last_seq: impl Fn(LeaseId) -> u64) -> Vec<RunningLease> {
        let running = self.held.iter().map(|(lease, held)| RunningLease {
            job: held.job,
            lease: *lease,
            last_seq: held.updates.borrow().acked_seq.max(last_seq(*lease)),
            running_ms: u64::try_from(held.since.elapsed().as_millis()).unwrap_or(u64::MAX),
        });
        running.collect()
    }

    /// Offers all free slots on a new connection.
    pub(super) fn offer_all(&mut self, slots: &BTreeMap<Role, u32>, is_full: bool) -> Vec<WorkerMsg> {
        // Forget any order to shut down. The coordinator repeats the order if it still applies.
        self.is_drained = false;
        self.withheld.clear();

        let mut offers = Vec::new();
        for (&role, &slots) in slots {
            let held = u32::try_from(self.held_count(role)).unwrap_or(u32::MAX);
            let capacity = match role {
                Role::Gen => slots,
                Role::Eval => slots + PREFETCH,
            };
            let free = capacity.saturating_sub(held);
            self.excess.insert(role, held.saturating_sub(capacity));

            if self.drains() {
                // Offer at most one slot, which is enough for the coordinator to send any number of urgent jobs.
                let is_needed = self.leaves() && self.is_needed_to_finish(role, Priority::URGENT);
                if is_needed && free > 0 {
                    offers.push(WorkerMsg::Credit { role, n: 1 });
                }
            } else if is_full {
                self.withheld.insert(role, free);
            } else if free > 0 {
                offers.push(WorkerMsg::Credit { role, n: free });
            }
        }
        offers
    }

    /// Offers the slot of a job that was just released.
    pub(super) fn offer_again(&mut self, held: &HeldJob, is_full: bool) -> Option<WorkerMsg> {
        let role = held.role;
        let excess = self.excess.entry(role).or_default();
        if *excess > 0 {
            *excess -= 1;
            return None;
        }

        let is_needed = self.leaves() && self.is_needed_to_finish(role, held.priority);
        if (self.drains() || is_full) && !is_needed {
            *self.withheld.entry(role).or_default() += 1;
            return None;
        }
        Some(WorkerMsg::Credit { role, n: 1 })
    }

    /// Offers the free slots that were held back, unless the worker is still draining or its outbox is still full.
    pub(super) fn offer_withheld(&mut self, is_full: bool) -> Vec<WorkerMsg> {
        if self.drains() || is_full {
            return Vec::new();
        }

        let withheld = std::mem::take(&mut self.withheld);
        let offers = withheld.into_iter().filter(|(_, n)| *n > 0);
        offers.map(|(role, n)| WorkerMsg::Credit { role, n }).collect()
    }
}
