//! The lease table: the job and holder of each lease, and the number of jobs per worker and per run.
//!
//! This table is the only place where leased jobs are counted, so that no slot is assigned twice.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::{JobId, JobKind, LeaseId, ProcessId, Role, RunId, WorkerId};

use crate::event::LinkId;
use crate::limits::health::ReplicaId;
use crate::queue::role_of;

/// A job's progress, as reported by its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LeaseProgress {
    /// The worker has reported nothing, so it might not have received the job.
    Granted,
    /// The worker has received the job, which might still be queued.
    Received,
    /// The job has started.
    Started,
    /// At least one of the session's events has been stored since the job was assigned.
    Advanced,
}

/// Whether a job may have crashed its workers.
///
/// Two suspect jobs of the same role are assigned to different workers if possible, so that the next crash shows which
/// job is to blame. A job on its last attempt never shares a worker with another suspect. It waits instead, and so do
/// the later jobs of its run. As a result, a job can only fail permanently through another job's fault if that other
/// job had never failed before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PoisonSuspicion {
    /// No attempt has failed since the job last made progress.
    None,
    /// At least one attempt failed.
    Failed,
    /// One more failed attempt makes the job fail permanently.
    LastAttempt,
}

/// A job assigned to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) job: JobId,
    pub(crate) worker: WorkerId,
    /// The worker's process, if known.
    pub(crate) process: Option<ProcessId>,
    /// The replica that a session calls. It is unknown until the worker has joined this coordinator.
    pub(crate) replica: Option<ReplicaId>,
    /// When the job last made progress.
    pub(crate) advanced_ms: u64,
    pub(crate) progress: LeaseProgress,
    /// The link that has delivered the latest new answer.
    pub(crate) answered_on: Option<LinkId>,
    /// How strongly the job was suspected of crashing workers when the lease was granted.
    suspicion: PoisonSuspicion,
}

impl Lease {
    pub(crate) fn new(
        job: JobId,
        suspicion: PoisonSuspicion,
        worker: WorkerId,
        process: Option<ProcessId>,
        now_ms: u64,
    ) -> Self {
        Self {
            job,
            worker,
            process,
            replica: None,
            advanced_ms: now_ms,
            progress: LeaseProgress::Granted,
            answered_on: None,
            suspicion,
        }
    }

    /// Returns the lease's key in [`LeaseTable::suspects`], or None if the job is not suspect.
    fn suspect_key(&self) -> Option<(WorkerId, Role, PoisonSuspicion)> {
        let is_suspect = self.suspicion > PoisonSuspicion::None && self.progress < LeaseProgress::Advanced;
        is_suspect.then(|| (self.worker, role_of(&self.job), self.suspicion))
    }
}

/// All current leases.
#[derive(Debug, Default)]
pub(crate) struct LeaseTable {
    leases: BTreeMap<LeaseId, Lease>,
    /// The number of jobs held by each worker. This map and those below omit zero counts.
    per_worker: BTreeMap<(WorkerId, Role), u32>,
    /// The number of sessions that call each replica.
    per_replica: BTreeMap<ReplicaId, u32>,
    /// The number of leased jobs in each run.
    per_run: BTreeMap<(RunId, Role), u32>,
    /// The number of evaluations that each worker holds, counted per run, with round tests counted separately.
    programs: BTreeMap<WorkerId, BTreeMap<(RunId, bool), u32>>,
    /// The total number of leased jobs that run a round's tests.
    test_count: u32,
    /// The number of suspect jobs held by each worker.
    suspects: BTreeMap<(WorkerId, Role, PoisonSuspicion), u32>,
    /// The keys of `per_run` whose counts have changed since the last call to [`LeaseTable::take_changed`].
    changed: BTreeSet<(RunId, Role)>,
    /// The new leases of resumed jobs, keyed by link and old lease. This mapping keeps a message valid if the worker
    /// sent it before receiving the new lease.
    adopted: BTreeMap<(LinkId, LeaseId), LeaseId>,
}

impl LeaseTable {
    pub(crate) fn insert(&mut self, id: LeaseId, lease: Lease) {
        self.leases.insert(id, lease);
        if let Some(replica) = lease.replica {
            *self.per_replica.entry(replica).or_default() += 1;
        }
        if let Some(key) = lease.suspect_key() {
            *self.suspects.entry(key).or_default() += 1;
        }

        let role = role_of(&lease.job);
        *self.per_worker.entry((lease.worker, role)).or_default() += 1;
        *self.per_run.entry((lease.job.run, role)).or_default() += 1;
        if role == Role::Eval {
            let programs = self.programs.entry(lease.worker).or_default();
            *programs.entry((lease.job.run, is_test(&lease.job))).or_default() += 1;
            if is_test(&lease.job) {
                self.test_count += 1;
            }
        }

        self.changed.insert((lease.job.run, role));
    }

    pub(crate) fn remove(&mut self, id: LeaseId) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        if let Some(replica) = &lease.replica {
            decrement_count(&mut self.per_replica, replica);
        }

        let role = role_of(&lease.job);
        decrement_count(&mut self.per_worker, &(lease.worker, role));
        decrement_count(&mut self.per_run, &(lease.job.run, role));
        if role == Role::Eval {
            if is_test(&lease.job) {
                self.test_count -= 1;
            }
            if let Some(programs) = self.programs.get_mut(&lease.worker) {
                decrement_count(programs, &(lease.job.run, is_test(&lease.job)));
                if programs.is_empty() {
                    self.programs.remove(&lease.worker);
                }
            }
        }

        if let Some(key) = lease.suspect_key() {
            decrement_count(&mut self.suspects, &key);
        }

        self.changed.insert((lease.job.run, role));
        Some(lease)
    }

    /// Records that `new` replaces `old`, so that messages sent on this link under `old` count as sent under `new`.
    pub(crate) fn record_adoption(&mut self, link: LinkId, old: LeaseId, new: LeaseId) {
        self.adopted.insert((link, old), new);
    }

    /// Maps the lease in a worker's message to the current lease.
    pub(crate) fn resolve(&self, link: LinkId, lease: LeaseId) -> LeaseId {
        self.adopted.get(&(link, lease)).copied().unwrap_or(lease)
    }

    /// Forgets the lease replacements that were recorded for a closed link.
    pub(crate) fn link_ended(&mut self, link: LinkId) {
        self.adopted.retain(|(adopted_on, _), _| *adopted_on != link);
    }

    /// Records that the job made progress.
    pub(crate) fn note_advance(&mut self, id: LeaseId, now_ms: u64) {
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.advanced_ms = now_ms;
        }
    }

    /// Records that `link` has delivered an answer that was not stored yet.
    pub(crate) fn note_answer(&mut self, id: LeaseId, link: LinkId) {
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.answered_on = Some(link);
        }
    }

    /// Records the job's progress as reported by its worker.
    pub(crate) fn note_progress(&mut self, id: LeaseId, progress: LeaseProgress) {
        let Some(lease) = self.leases.get_mut(&id) else {
            return;
        };

        let previous_key = lease.suspect_key();
        lease.progress = lease.progress.max(progress);

        if let Some(key) = previous_key
            && lease.suspect_key().is_none()
        {
            decrement_count(&mut self.suspects, &key);
        }
    }

    /// Restarts all progress timers, so that the elapsed time does not count against any job.
    pub(crate) fn restart_timers(&mut self, now_ms: u64) {
        for lease in self.leases.values_mut() {
            lease.advanced_ms = now_ms;
        }
    }

    /// Recomputes the counts per worker and per run. Returns whether any count was wrong.
    pub(crate) fn recount(&mut self) -> bool {
        let mut counted = Self::default();
        for (id, lease) in self.all() {
            counted.insert(id, lease);
        }

        let was_wrong = counted.per_worker != self.per_worker
            || counted.per_run != self.per_run
            || counted.per_replica != self.per_replica
            || counted.programs != self.programs
            || counted.test_count != self.test_count
            || counted.suspects != self.suspects;
        if was_wrong {
            counted.changed.extend(self.per_run.keys());
            counted.changed.append(&mut self.changed);
            counted.adopted = std::mem::take(&mut self.adopted);
            *self = counted;
        }

        was_wrong
    }

    pub(crate) fn get(&self, id: LeaseId) -> Option<Lease> {
        self.leases.get(&id).copied()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (LeaseId, Lease)> {
        self.leases.iter().map(|(id, lease)| (*id, *lease))
    }

    pub(crate) fn for_run(&self, run: RunId) -> impl Iterator<Item = (LeaseId, Lease)> {
        self.all().filter(move |(_, lease)| lease.job.run == run)
    }

    pub(crate) fn for_worker(&self, worker: WorkerId) -> Vec<(LeaseId, Lease)> {
        self.all().filter(|(_, lease)| lease.worker == worker).collect()
    }

    /// How many sessions call a replica.
    pub(crate) fn sessions_at(&self, replica: ReplicaId) -> u32 {
        self.per_replica.get(&replica).copied().unwrap_or(0)
    }

    /// How many jobs of a role a worker holds.
    pub(crate) fn held_by(&self, worker: WorkerId, role: Role) -> u32 {
        self.per_worker.get(&(worker, role)).copied().unwrap_or(0)
    }

    /// Returns the total number of leased jobs that run a round's tests.
    pub(crate) fn test_count(&self) -> u32 {
        self.test_count
    }

    /// Runs with leased evaluations.
    pub(crate) fn judged_runs(&self) -> impl Iterator<Item = RunId> {
        self.per_run
            .keys()
            .filter(|(_, role)| *role == Role::Eval)
            .map(|(run, _)| *run)
    }

    /// Counts a worker's evaluations that match `is_counted`, which receives the run and whether the job is a round
    /// test.
    pub(crate) fn evaluations_at(&self, worker: WorkerId, is_counted: impl Fn(RunId, bool) -> bool) -> u32 {
        let Some(programs) = self.programs.get(&worker) else {
            return 0;
        };

        programs
            .iter()
            .filter(|((run, is_test), _)| is_counted(*run, *is_test))
            .map(|(_, count)| count)
            .sum()
    }

    /// Returns the highest suspicion level among a worker's jobs of the given role.
    pub(crate) fn suspicion_at(&self, worker: WorkerId, role: Role) -> PoisonSuspicion {
        let keys = (worker, role, PoisonSuspicion::None)..=(worker, role, PoisonSuspicion::LastAttempt);
        let last = self.suspects.range(keys).next_back();
        last.map_or(PoisonSuspicion::None, |((_, _, suspicion), _)| *suspicion)
    }

    /// Returns the number of leased jobs with the given run and role.
    pub(crate) fn count_for_run(&self, run: RunId, role: Role) -> u32 {
        self.per_run.get(&(run, role)).copied().unwrap_or(0)
    }

    /// Returns the number of leased jobs with the given role. Takes linear time in the number of runs.
    pub(crate) fn count_for_role(&self, role: Role) -> u64 {
        self.per_run
            .iter()
            .filter(|((_, job_role), _)| *job_role == role)
            .map(|(_, count)| u64::from(*count))
            .sum()
    }

    /// Runs and roles whose number of leased jobs may have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<(RunId, Role)> {
        std::mem::take(&mut self.changed)
    }
}

fn is_test(job: &JobId) -> bool {
    matches!(job.kind, JobKind::RoundTests { .. })
}

fn decrement_count<K: Ord>(counts: &mut BTreeMap<K, u32>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}
