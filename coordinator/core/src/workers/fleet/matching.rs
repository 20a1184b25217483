//! Finds the best worker for a job, by capacity, time left, earlier failures and cached test sets.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use roundhouse_proto::work::Priority;
use roundhouse_proto::{Digest, Role, WorkerId};

use super::{ConnectedWorker, Fleet};
use crate::leases::table::PoisonSuspicion;
use crate::workers::needs::JobRequirements;

/// How many urgent jobs a worker may be sent beyond its offered slots. Each urgent job has a session waiting for it,
/// and runs between the test cases of the worker's other jobs.
const URGENT_OVERDRAW: i64 = 16;

/// The hard limit on how many evaluations a worker may hold beyond its offered slots. Evaluations that were displaced
/// by higher-priority ones count too. The limit exists because each evaluation keeps its test set in memory.
const OVERDRAW_MAX: i64 = 3 * URGENT_OVERDRAW;

/// The minimum number of evaluations that a worker prefetches.
const AHEAD_MIN: u32 = 2;

/// A job that needs a worker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JobDemand<'a> {
    pub(crate) suspicion: PoisonSuspicion,
    pub(crate) role: Role,
    pub(crate) class: Priority,
    /// Whether workers might hold evaluations that this job can displace.
    pub(crate) yields: bool,
    pub(crate) needs: JobRequirements<'a>,
    /// The time that the worker must have left.
    pub(crate) length_ms: u64,
    pub(crate) test_set: Option<Digest>,
    /// The workers on which the job has failed.
    pub(crate) failed_at: &'a [WorkerId],
    /// The workers whose model servers are faulty.
    pub(crate) avoided: &'a BTreeSet<WorkerId>,
    pub(crate) now_ms: u64,
}

/// Counts of the jobs that a worker holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WorkerLoad {
    pub(crate) sessions: u32,
    pub(crate) evaluations: u32,
    /// The number of evaluations that the new job would displace.
    pub(crate) yielding: u32,
    /// How strongly the worker's most suspect job of this role is suspected of causing crashes. Only set if the new job
    /// is also a suspect.
    pub(crate) suspicion: PoisonSuspicion,
}

/// How well a worker suits a job. The fields are compared in order, and the highest bid wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Bid {
    is_idle_with_test_set: bool,
    /// See [`ConnectedWorker::room`].
    room: i64,
}

/// Result of the search for a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkerMatch {
    /// The best worker for the job.
    Worker(WorkerId),
    /// No suitable worker has capacity.
    NoRoom,
    /// Every suitable worker with capacity will exit before the job can finish.
    NoTime,
    /// Every suitable worker with capacity must be avoided. Either the worker holds another job that is suspected of
    /// causing crashes, or this job failed on the worker and can run elsewhere.
    Elsewhere,
}

impl Fleet {
    /// Finds the best worker for a job. `load_of` returns a worker's current load. A draining worker still accepts
    /// urgent tests while it holds sessions, because those sessions wait for tests and there might be no other worker
    /// to run them.
    pub(crate) fn find(
        &self,
        demand: &JobDemand<'_>,
        load_of: impl Fn(WorkerId) -> WorkerLoad,
    ) -> WorkerMatch {
        let can_run_elsewhere = self.can_run_elsewhere(demand);
        let mut any_lacks_time = false;
        let mut any_is_risky = false;
        let mut best = None;

        for (id, worker) in self.candidates(demand) {
            if !worker.can_do(demand.needs) || demand.avoided.contains(id) {
                continue;
            }

            let load = load_of(*id);
            let is_needed_by_sessions = load.sessions > 0 && demand.class == Priority::URGENT;
            if self.drains(worker) && !is_needed_by_sessions {
                continue;
            }

            let Some(bid) = worker.bid(demand, load) else {
                continue;
            };
            if !worker.has_time(demand.now_ms, demand.length_ms) {
                any_lacks_time = true;
                continue;
            }

            let holds_suspect = load.suspicion > PoisonSuspicion::None;
            let risks_last_attempt =
                holds_suspect && load.suspicion.max(demand.suspicion) == PoisonSuspicion::LastAttempt;
            let failed_here = demand.failed_at.contains(id);
            if risks_last_attempt || (failed_here && can_run_elsewhere) {
                any_is_risky = true;
                continue;
            }

            // A worker without a suspect job wins, then the highest bid, and then the lowest id.
            let rank = (!holds_suspect, bid, Reverse(*id));
            best = best.max(Some(rank));
        }

        match best {
            Some((.., Reverse(id))) => WorkerMatch::Worker(id),
            None if any_is_risky => WorkerMatch::Elsewhere,
            None if any_lacks_time => WorkerMatch::NoTime,
            None => WorkerMatch::NoRoom,
        }
    }

    /// Whether the job has failed before and could run on a worker where it has not failed. Ignores current capacity.
    fn can_run_elsewhere(&self, demand: &JobDemand<'_>) -> bool {
        if demand.failed_at.is_empty() {
            return false;
        }

        self.workers_with(demand.role).any(|worker| {
            !demand.failed_at.contains(&worker.hello.worker)
                && !demand.avoided.contains(&worker.hello.worker)
                && worker.can_do(demand.needs)
                && worker.has_time(demand.now_ms, demand.length_ms)
        })
    }

    /// Returns the connected workers that might accept a job. Urgent jobs, and jobs that can displace others, do not
    /// need a free slot.
    fn candidates(&self, demand: &JobDemand<'_>) -> impl Iterator<Item = (&WorkerId, &ConnectedWorker)> {
        let needs_no_slot = demand.class == Priority::URGENT || demand.yields;

        // Only one of the two sources is used. Chaining them gives both cases the same type without an allocation.
        let (all_workers, offering_ids) = if needs_no_slot {
            (Some(&self.workers), None)
        } else {
            (None, self.offering.get(&demand.role))
        };
        let offering_workers = offering_ids
            .into_iter()
            .flatten()
            .filter_map(|id| self.workers.get_key_value(id));

        all_workers.into_iter().flatten().chain(offering_workers)
    }
}

impl ConnectedWorker {
    /// Rates how well suited the worker is to a job, or returns None if the worker has no capacity. Among workers with
    /// an idle sandbox, one that already has the test set gets the highest rating.
    fn bid(&self, demand: &JobDemand<'_>, load: WorkerLoad) -> Option<Bid> {
        let room = self.room(demand.role, demand.class, load)?;
        let is_idle_with_test_set = room > 0 && demand.test_set.is_some_and(|set| self.test_sets.has(&set));

        Some(Bid {
            is_idle_with_test_set,
            room,
        })
    }

    /// Returns the worker's spare capacity for a role, or None if it cannot accept another job. Sessions go to the
    /// worker with the most free slots. Programs go to the worker with the most idle sandboxes, and those sandboxes
    /// split the test cases among themselves.
    fn room(&self, role: Role, class: Priority, load: WorkerLoad) -> Option<i64> {
        let credits = *self.credits.get(&role)?;
        if role == Role::Gen {
            return (credits > 0).then_some(credits);
        }

        let spare_sandboxes = i64::from(self.share) - i64::from(load.evaluations);

        // Ignore the evaluations that the new job would displace.
        let displaced = i64::from(load.yielding);
        let free_slots = credits + displaced;
        let idle_sandboxes = spare_sandboxes + displaced;

        let has_room = match class {
            Priority::URGENT => free_slots > -URGENT_OVERDRAW,
            // Background jobs only go to idle sandboxes, which keeps capacity free for later jobs.
            Priority::LOWEST => free_slots > 0 && idle_sandboxes > 0,
            _ => {
                let prefetched_max = i64::from(prefetch_count(self.share));
                free_slots > 0 && (self.fills_slots || idle_sandboxes + prefetched_max > 0)
            }
        };

        (has_room && credits > -OVERDRAW_MAX).then_some(spare_sandboxes)
    }
}

/// Returns how many evaluations a worker prefetches to keep its sandboxes busy: half as many as it may run
/// concurrently. If it prefetched more, jobs would queue on this worker while sandboxes elsewhere were idle.
fn prefetch_count(share: u32) -> u32 {
    share.div_ceil(2).max(AHEAD_MIN)
}
