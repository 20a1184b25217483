//! Cancels a run before all of its problems have finished.
//!
//! Finished jobs keep their results. The others remain unfinished, and are not assigned unless the user retries the
//! run.

use roundhouse_proto::{CancelCause, LeaseId, RunId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::leases::table::Lease;
use crate::record::{PendingFile, StoreWrite};

impl Coordinator {
    /// Cancels a run, unless it is already over.
    pub(crate) fn cancel_requested(
        &mut self,
        now: EventTime,
        id: RunId,
        reason: &str,
        cause: CancelCause,
        effects: &mut Effects,
    ) {
        let Some(run) = self.runs.get_mut(&id).filter(|run| !run.is_over()) else {
            return;
        };

        run.cancel(reason, cause, now);
        effects.write(StoreWrite::Run(run.record.clone()));

        let leased: Vec<(LeaseId, Lease)> = self.leases.for_run(id).collect();
        for (lease, Lease { job, worker, .. }) in leased {
            self.release_job(now, job, Some(lease), effects);
            self.send_cancel(now, worker, lease, job, reason, effects);
        }

        self.update_readiness(id);
        self.write_files(PendingFile::Reports { run: id }, effects);
    }
}
