//! Lets local runs share one machine, although each has its own coordinator: reports a run's load, and limits its sessions.

use roundhouse_proto::{Role, RunId};

use crate::coordinator::Coordinator;
use crate::limits::pricing::Spending;
use crate::run::CallLimits;

/// What a run uses, and what it has left to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunLoad {
    /// The sessions that have yet to end.
    pub open_sessions: usize,
    /// Those of them that have a slot.
    pub held_sessions: usize,
    /// Whether a program waits for a judge, or a call waits for a rate limit or an overloaded server.
    pub is_congested: bool,
    /// Whether the user has limited its calls, in this command or an earlier one.
    pub has_rate_limits: bool,
    /// Whether its external method has reached the model, and has finished a sample.
    pub has_working_method: bool,
    /// What counts against its budget.
    pub spent: Spending,
    /// What its open calls have reserved, if it has a budget.
    pub reserved: Spending,
    /// What its waiting calls would add to that.
    pub wanted: Spending,
    /// See [`Coordinator::overlong_tokens`].
    pub overlong_tokens: u64,
}

impl Coordinator {
    /// Returns the load of this coordinator's only run, or `None` for an unknown run. It examines no sample, so it may
    /// follow every event.
    pub fn run_load(&self, id: RunId) -> Option<RunLoad> {
        let run = self.runs.get(&id)?;

        let mut reserved = Spending::default();
        let mut wanted = Spending::default();
        if run.has_budget() && !run.generation_is_over() {
            reserved = run.reserved();
            for call in self.limiter.waiting_calls(id) {
                wanted = wanted.plus(run.reservation_for(call));
            }
        }

        Some(RunLoad {
            open_sessions: run.generation_open,
            held_sessions: self.held_sessions(id),
            is_congested: self.queue.len_of(run.order, Role::Eval) > 0 || self.limiter.has_waiting(),
            has_rate_limits: run.call_limits() != CallLimits::default(),
            has_working_method: run.has_working_method(),
            spent: run.spent(),
            reserved,
            wanted,
            overlong_tokens: run.open_calls.overlong_tokens(),
        })
    }

    pub(crate) fn reserved_elsewhere(&mut self, id: RunId, reserved: Spending) {
        if let Some(run) = self.runs.get_mut(&id) {
            run.reserved_elsewhere = reserved;
        }
    }

    pub(crate) fn sessions_limited(&mut self, id: RunId, sessions_max: usize) {
        if let Some(run) = self.runs.get_mut(&id) {
            run.sessions_max = sessions_max;
        }
    }
}
