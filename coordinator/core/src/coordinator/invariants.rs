//! Invariants: the leases, the queue and the counters agree with the state of each job.
//!
//! A violation is a bug in the coordinator, and would leave a job waiting or leased forever. Each violation is
//! therefore repaired, counted and reported.

use roundhouse_proto::{JobId, RunId};

use super::Coordinator;
use crate::clock::EventTime;
use crate::effects::{Effects, ProgressEvent};
use crate::job::{Job, JobState};
use crate::runs::pipeline::Run;

const CHECK_EVERY_MS: u64 = 10_000;

impl Coordinator {
    /// Checks the invariants and repairs violations, unless the last check was recent.
    pub(crate) fn check_invariants(&mut self, now: EventTime, effects: &mut Effects) {
        if now.monotonic_ms.saturating_sub(self.checked_ms) < CHECK_EVERY_MS {
            return;
        }
        self.checked_ms = now.monotonic_ms;

        self.repair_leases(effects);
        self.repair_queue(effects);
        self.repair_runs(now, effects);
    }

    /// Removes the leases that their jobs do not refer to, and recounts the others.
    fn repair_leases(&mut self, effects: &mut Effects) {
        let holder = |id: &JobId| self.job(id).and_then(Job::holder);
        let stray: Vec<_> = self
            .leases
            .all()
            .filter(|(id, lease)| holder(&lease.job) != Some((*id, lease.worker)))
            .collect();

        for (id, lease) in stray {
            self.leases.remove(id);
            let violation = format!("{} had a stray lease", lease.job);
            self.report_repair(lease.job.run, &violation, effects);
        }

        let was_miscounted = self.leases.recount();
        if was_miscounted {
            self.repairs += 1;
        }
    }

    /// Removes the jobs that are not ready from the queue.
    fn repair_queue(&mut self, effects: &mut Effects) {
        let is_ready = |order: u32, id: &JobId| {
            self.runs
                .get(&id.run)
                .filter(|run| run.order == order)
                .and_then(|run| run.job(id))
                .is_some_and(|job| job.state == JobState::Ready)
        };
        let stray: Vec<_> = self
            .queue
            .all()
            .filter(|(order, id)| !is_ready(*order, id))
            .collect();

        for (order, id) in stray {
            self.queue.remove(order, id);
            self.report_repair(id.run, &format!("{id} was queued but not ready"), effects);
        }
    }

    /// Requeues the misplaced jobs of each active run, and recounts its open jobs.
    fn repair_runs(&mut self, now: EventTime, effects: &mut Effects) {
        let active: Vec<RunId> = self
            .runs
            .iter()
            .filter(|(id, run)| !run.is_over() || self.is_leased(**id))
            .map(|(id, _)| *id)
            .collect();

        for run in active {
            for job in self.misplaced_jobs(run) {
                self.requeue(now, job, effects);
                self.report_repair(run, &format!("{job} was in the wrong state"), effects);
            }

            let was_miscounted = self.runs.get_mut(&run).is_some_and(Run::recount_open);
            if was_miscounted {
                self.report_repair(run, "its open jobs were miscounted", effects);
                self.after_settling(run, now, effects);
            }
        }
    }

    fn report_repair(&mut self, run: RunId, what: &str, effects: &mut Effects) {
        self.repairs += 1;
        let notice = format!("{what}; this was repaired, and is a bug in the coordinator: please report it");
        effects.notify(run, ProgressEvent::Notice(notice.into()));
    }

    /// Returns the jobs that are marked as leased but have no lease or worker, and the jobs that are in the wrong
    /// waiting state or missing from the queue.
    fn misplaced_jobs(&self, run: RunId) -> Vec<JobId> {
        let Some(run) = self.runs.get(&run) else {
            return Vec::new();
        };

        let is_misplaced = |job: &&Job| match job.state {
            JobState::Held => !run.must_wait(&job.id),
            JobState::Ready => run.must_wait(&job.id) || !self.queue.contains(run.order, job.id),
            JobState::Leased { lease, worker, .. } => {
                let is_known =
                    self.fleet.name_of(worker).is_some() || self.fleet.lost_since(worker).is_some();
                self.leases.get(lease).is_none() || !is_known
            }
            JobState::Settled(_) => false,
        };

        run.jobs().filter(is_misplaced).map(|job| job.id).collect()
    }

    fn requeue(&mut self, now: EventTime, id: JobId, effects: &mut Effects) {
        let Some(run) = self.runs.get(&id.run) else { return };
        self.queue.remove(run.order, id);

        let lease = run.job(&id).and_then(Job::holder).map(|(lease, _)| lease);
        self.release_job(now, id, lease, effects);
        self.update_readiness_of(id.run, id.problem);
    }
}

#[cfg(test)]
mod tests;
