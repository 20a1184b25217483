//! Tracks draining workers. A worker can drain itself. The operator can also drain it, even while it is disconnected.

use roundhouse_proto::{Role, WorkerId};

use super::{ConnectedWorker, Fleet};

impl Fleet {
    /// Whether a worker is draining, either at the operator's request or by its own choice.
    pub(super) fn drains(&self, worker: &ConnectedWorker) -> bool {
        worker.is_leaving || self.draining.contains_key(&worker.hello.worker)
    }

    /// Whether the operator has asked to drain this worker.
    pub(crate) fn is_draining(&self, worker: WorkerId) -> bool {
        self.draining.contains_key(&worker)
    }

    /// Whether a new process has replaced the one that was being drained. If it is unknown which process was being
    /// drained, the one that just joined is assumed.
    pub(crate) fn has_replaced_drained_process(&mut self, worker: WorkerId) -> bool {
        let process = self.process_of(worker);
        let Some(drained) = self.draining.get_mut(&worker) else {
            return false;
        };

        *drained = drained.or(process);
        drained
            .zip(process)
            .is_some_and(|(drained, joined)| drained != joined)
    }

    /// Returns the number of workers that the operator is draining, whether connected or not.
    pub(crate) fn draining_count(&self) -> usize {
        self.draining.len()
    }

    /// Whether any connected worker with this role is draining.
    pub(crate) fn has_draining(&self, role: Role) -> bool {
        let mut draining = self.workers.values().filter(|worker| self.drains(worker));
        draining.any(|worker| worker.slots(role) > 0)
    }

    /// Marks a worker as draining. Returns `false` if it was already draining.
    pub(crate) fn start_draining(&mut self, worker: WorkerId) -> bool {
        if self.draining.contains_key(&worker) {
            return false;
        }

        let process = self.known(worker).map(|worker| worker.hello.process);
        self.draining.insert(worker, process);
        self.update_capacity();
        true
    }

    /// Clears a worker's draining mark. Returns `false` if the worker was not draining.
    pub(crate) fn stop_draining(&mut self, worker: WorkerId) -> bool {
        let was_draining = self.draining.remove(&worker).is_some();
        self.overdue.remove(&worker);
        if was_draining {
            self.update_capacity();
        }
        was_draining
    }

    /// Draining workers that are neither connected nor expected to return.
    pub(crate) fn draining_and_gone(&self) -> Vec<WorkerId> {
        let draining = self.draining.keys().copied();
        draining.filter(|id| self.name_of(*id).is_none()).collect()
    }
}
