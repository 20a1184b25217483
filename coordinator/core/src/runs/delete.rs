//! Deletes a finished or cancelled run, along with everything stored for it.
//!
//! The run's records are removed in one batch. Its files are removed once that batch is durable.

use roundhouse_proto::{LeaseId, RunId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Command, Effects};
use crate::leases::table::Lease;
use crate::record::StoreWrite;

impl Coordinator {
    /// Deletes a run, which must have finished or been cancelled. A run that was not loaded at startup because its
    /// specification was unreadable can also be deleted, since its records are still stored.
    pub(crate) fn delete_requested(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        if self.runs.get(&id).is_some_and(|run| !run.is_over()) {
            return;
        }

        // Tests of failed sessions may still be running.
        let leases: Vec<(LeaseId, Lease)> = self.leases.for_run(id).collect();
        for (lease, Lease { job, worker, .. }) in leases {
            self.leases.remove(lease);
            self.send_cancel(now, worker, lease, job, "its run was deleted", effects);
        }

        self.leave_budget(id, effects);
        if let Some(run) = self.runs.remove(&id) {
            for job in run.jobs() {
                self.queue.remove(run.order, job.id);
            }
            self.queue.remove_run(run.order);
            self.pending_files.forget(id);
            self.share_spending();
        }

        effects.write(StoreWrite::Deleted(id));
        effects.commands.push(Command::ForgetRun { run: id });
    }
}
