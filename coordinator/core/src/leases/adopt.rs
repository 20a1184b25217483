//! Adoption: a worker that reconnects continues its jobs under new leases.
//!
//! The last worker to hold a job may continue it until another worker gets the job, even if the lease has ended or
//! predates a coordinator restart. A worker that received `Forget` for a lease loses its claim to the job, so an answer
//! that was counted as lost is never used.

use roundhouse_proto::link::{CoordMsg, RunningLease};
use roundhouse_proto::{JobId, JobKind, LeaseId, Role, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::job::JobState;
use crate::leases::table::Lease;
use crate::queue::role_of;
use crate::record::StoreWrite;
use crate::runs::pipeline::Run;
use crate::workers::needs::JobRequirements;

impl Coordinator {
    /// Restores the leases at startup. Leased jobs stay reserved for their workers if workers can outlive the
    /// coordinator, and are requeued otherwise.
    pub(crate) fn restore_leases(
        &mut self,
        leases: Vec<(LeaseId, Lease)>,
        now: EventTime,
        effects: &mut Effects,
    ) {
        for (lease_id, lease) in leases {
            let id = lease.job;
            let Some(run) = self.runs.get_mut(&id.run) else {
                continue;
            };

            if self.timing.grace_ms(role_of(&id)) > 0 {
                if id.kind == JobKind::Generate && run.pays_for_calls() {
                    run.open_calls.await_report(id, None);
                }
                self.leases.insert(lease_id, lease);
                self.fleet.expect_return(lease.worker, now.monotonic_ms);
                continue;
            }

            let calls_in_flight = run.count_calls_in_flight(&id, lease_id);
            self.tally.calls_unaccounted += u64::from(calls_in_flight);

            let Some(job) = run.job_mut(&id) else { continue };
            job.clear_lease();
            // Otherwise, the next startup would find the old lease in the store. With a grace period, it would revive
            // that lease. Without one, it might count a call that was never made.
            effects.write(StoreWrite::Job(job.record()));
            self.recount_broken(&id);
        }
    }

    /// Returns the lease under which a worker may continue a job that it claims to hold, or None if the claim is
    /// invalid.
    pub(crate) fn continue_lease(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        link: LinkId,
        reported: &RunningLease,
        effects: &mut Effects,
    ) -> Option<LeaseId> {
        let lease = reported.lease;
        let id = match self.leases.get(lease) {
            Some(held) if held.worker != worker => return None,
            Some(_) if lease.epoch == self.epoch => return Some(lease),
            Some(held) => held.job,
            None => reported.job,
        };

        let run = self.runs.get(&id.run)?;
        let job = run.job(&id)?;
        match job.state {
            JobState::Leased {
                lease: new,
                worker: holder,
                ..
            } => {
                let is_current = new == lease || job.history().alias == Some(lease);
                if holder != worker || !is_current {
                    return None;
                }
                if new.epoch == self.epoch {
                    // The job got a new lease on an earlier link, but the worker never received that message.
                    self.send_adopt(link, lease, new, effects);
                    return Some(new);
                }
            }
            JobState::Held | JobState::Ready => {
                let lapsed = job.history().lapsed.as_ref();
                let was_last_holder = lapsed.is_some_and(|lapsed| lapsed.matches(worker, lease));
                if !was_last_holder || !self.may_continue(run, &id, worker) {
                    return None;
                }
            }
            JobState::Settled(_) => return None,
        }

        self.adopt(now, id, lease, worker, link, effects)
    }

    /// Whether the worker that last held a waiting job may continue it. Paused and stopping runs allow this, because
    /// the work is already paid for. For an evaluation, the worker must also have the run's interpreter version, which
    /// may have been chosen after the lease was granted.
    fn may_continue(&self, run: &Run, id: &JobId, worker: WorkerId) -> bool {
        let is_within_session_limit =
            run.spec.parallel || id.kind != JobKind::Generate || !self.holds_session(id.run);
        let has_interpreter = match &run.record.interpreter {
            Some(minor) if role_of(id) == Role::Eval && !run.spec.evaluation.mixed_versions => {
                let needs = JobRequirements::Evaluation {
                    language: run.spec.session.language,
                    minor: Some(minor),
                    checkers: run.checker_language,
                    opens_sockets: run.spec.data_set.benchmark.expects_loopback,
                };
                self.fleet.can_do(worker, needs)
            }
            Some(_) | None => true,
        };

        is_within_session_limit && has_interpreter && !run.is_blocked(id) && !self.fleet.is_overdue(worker)
    }

    fn adopt(
        &mut self,
        now: EventTime,
        id: JobId,
        old: LeaseId,
        worker: WorkerId,
        link: LinkId,
        effects: &mut Effects,
    ) -> Option<LeaseId> {
        let new = self.next_lease();
        let run = self.runs.get_mut(&id.run)?;
        run.resume(now);

        let job = run.job_mut(&id)?;
        if let Some((previous_lease, _)) = job.holder() {
            self.leases.remove(previous_lease);
        }
        job.adopt(old, new, worker, link, now);
        effects.write(StoreWrite::Job(job.record()));
        self.queue.remove(run.order, id);
        self.tally.adopted += 1;

        let process = self.fleet.process_of(worker);
        let mut lease = Lease::new(id, run.suspicion(&id), worker, process, now.monotonic_ms);
        lease.replica = run.note_replica(&self.fleet, &id);
        self.leases.insert(new, lease);
        self.recount_broken(&id);

        // The tests that this session is waiting for may now run, even if the run is paused.
        self.update_readiness_of(id.run, id.problem);
        self.send_adopt(link, old, new, effects);
        Some(new)
    }

    fn send_adopt(&mut self, link: LinkId, old: LeaseId, new: LeaseId, effects: &mut Effects) {
        self.leases.record_adoption(link, old, new);
        effects.send(link, CoordMsg::Adopt { old, new });
    }

    /// Revokes a worker's right to resume a job that the worker reports as still held.
    pub(crate) fn revoke_claim(&mut self, worker: WorkerId, reported: &RunningLease, effects: &mut Effects) {
        if let Some(job) = self.job_mut(&reported.job)
            && let Some(lapsed) = job.history().lapsed
            && lapsed.matches(worker, reported.lease)
        {
            job.update_history(|history| history.lapsed = None);
            effects.write(StoreWrite::Job(job.record()));
        }
    }
}
