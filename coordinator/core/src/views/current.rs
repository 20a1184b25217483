//! Read-only queries of the current state.

use roundhouse_proto::{Role, RunId};
use strum::VariantArray;

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::runs::pipeline::{JobCounts, Run};
use crate::views::figures::{CoordinatorMetrics, RoleFigures, RunFigures};
use crate::views::status::{ProblemView, RunState, RunView, WorkerView};

impl Coordinator {
    /// All runs, newest first.
    pub fn runs(&self) -> Vec<RunId> {
        self.numbered_runs().into_iter().map(|(_, run)| run).collect()
    }

    /// All runs, newest first, with their positions in the order of submission. A restart changes the positions.
    pub fn numbered_runs(&self) -> Vec<(u32, RunId)> {
        let mut runs: Vec<_> = self.runs.values().map(|run| (run.order, run.spec.run)).collect();
        runs.sort_unstable_by(|a, b| b.cmp(a));
        runs
    }

    /// Returns a run's status and counts.
    pub fn run_view(&self, now: EventTime, run: RunId) -> Option<RunView> {
        let run = self.runs.get(&run)?;

        let ready = |role| u32::try_from(self.queue.len_of(run.order, role)).unwrap_or(u32::MAX);
        let leased = Role::VARIANTS
            .iter()
            .map(|role| self.leases.count_for_run(run.spec.run, *role))
            .fold(0, u32::saturating_add);
        let jobs = JobCounts {
            generations_ready: ready(Role::Gen),
            evaluations_ready: ready(Role::Eval),
            leased,
        };

        let waits = self.waits(now, run);
        let stuck = self.stuck(now, run);
        Some(RunView {
            waits,
            ..run.view(now, jobs, stuck)
        })
    }

    /// Whether a run is over and its reports are written; also true for an unknown run.
    pub fn is_finished(&self, run: RunId) -> bool {
        self.runs
            .get(&run)
            .is_none_or(|run| run.is_over() && run.reports_written)
    }

    /// Whether a run is over or suspended, and its reports show that; also true for an unknown run.
    pub fn has_current_reports(&self, run: RunId) -> bool {
        self.runs
            .get(&run)
            .is_none_or(|run| run.has_reports() && run.reports_written)
    }

    /// The state of each of a run's problems, in data set order. Empty for an unknown run.
    pub fn problem_views(&self, run: RunId) -> Vec<ProblemView> {
        self.runs.get(&run).map(Run::problem_views).unwrap_or_default()
    }

    /// Returns the coordinator's metrics. The cost depends on the number of runs and workers, not on the number of
    /// jobs.
    pub fn figures(&self) -> CoordinatorMetrics {
        CoordinatorMetrics {
            generation: self.role_figures(Role::Gen),
            evaluation: self.role_figures(Role::Eval),
            workers: self.fleet.figures(),
            runs: self.run_figures(),
            calls: self.limiter.figures(),
            files_waiting: self.pending_files.len() as u64,
            repairs: self.repairs,
            tally: self.tally,
        }
    }

    fn role_figures(&self, role: Role) -> RoleFigures {
        let fleet_figures = self
            .fleet
            .role_figures(role, |worker| self.leases.held_by(worker, role));

        RoleFigures {
            waiting: self.queue.len_of_role(role) as u64,
            leased: self.leases.count_for_role(role),
            ..fleet_figures
        }
    }

    fn run_figures(&self) -> RunFigures {
        let mut figures = RunFigures::default();
        for run in self.runs.values() {
            match run.state_as_counted() {
                RunState::Active => figures.active += 1,
                RunState::Paused { .. } => figures.paused += 1,
                RunState::Complete => figures.complete += 1,
                RunState::Incomplete { .. } => figures.incomplete += 1,
                RunState::Cancelled { .. } => figures.cancelled += 1,
            }
        }

        figures
    }

    /// Returns the workers sorted by name, including lost workers that still have jobs reserved for them.
    pub fn worker_views(&self, now: EventTime) -> Vec<WorkerView> {
        let busy = |worker, role| self.leases.held_by(worker, role);
        self.fleet.views(now.monotonic_ms, busy)
    }
}
