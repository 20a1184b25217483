//! Computes the number of waiting jobs and free slots for a role from the coordinator's replies.

use roundhouse_core::views::status::RunState;
use roundhouse_proto::Role;

use super::plan::{AllocationId, RoleDemand, SlotOccupancy};
use crate::client::seen::{SeenRun, SeenWorker, SeenWorkerState};

/// The label that marks a worker as running in an allocation. Its value is the allocation's id.
pub(super) const LABEL: &str = "slurm_job";

/// Returns the demand for workers with `role`.
pub(super) fn demand(
    role: Role,
    runs: &[SeenRun],
    workers: &[SeenWorker],
    waiting_check_count: u64,
) -> RoleDemand {
    let mut demand = RoleDemand::default();
    if role == Role::Gen {
        demand.waiting = waiting_check_count;
    }

    // A paused run starts no jobs.
    for run in runs.iter().filter(|run| run.state == RunState::Active) {
        let evaluations = run.evaluation_jobs_ready_n;
        demand.waiting += match role {
            Role::Gen => run.jobs_ready_n.saturating_sub(evaluations),
            Role::Eval => evaluations,
        };
    }

    for worker in workers {
        for load in worker.roles.iter().filter(|load| load.role == role) {
            let slots = u64::from(load.slots);
            let busy = u64::from(load.busy);
            if worker.state == SeenWorkerState::Joined && !worker.draining {
                demand.slots += slots;
                demand.free += slots.saturating_sub(busy);
            }

            let allocation = worker.labels.get(LABEL).and_then(|id| id.parse().ok());
            if let Some(id) = allocation {
                demand
                    .joined
                    .insert(AllocationId(id), SlotOccupancy { slots, busy });
            }
        }
    }

    demand
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::wire::v1;

    use super::*;
    use crate::client::fake::{fleet_of_three, status};

    #[test]
    fn demand_counts_active_runs_and_available_workers() {
        let mut active = status(1);
        (active.jobs_ready_n, active.evaluation_jobs_ready_n) = (7, 2);
        let mut paused = active.clone();
        paused.state = v1::RunState::Paused.into();
        let runs = [active, paused].map(|status| SeenRun::try_from(status).unwrap());
        let mut workers = fleet_of_three();
        workers[1].labels.insert(LABEL.to_owned(), "12".to_owned());
        let evaluation = RoleDemand {
            waiting: 2,
            slots: 2,
            free: 1,
            joined: [(AllocationId(12), SlotOccupancy { slots: 2, busy: 1 })].into(),
        };
        assert_eq!(demand(Role::Eval, &runs, &workers, 1), evaluation);
        let generation = RoleDemand {
            waiting: 5 + 1,
            ..RoleDemand::default()
        };
        assert_eq!(demand(Role::Gen, &runs, &workers, 1), generation);
    }
}
