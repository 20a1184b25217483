//! Estimates the tokens, cost and duration of an entire run from its first sessions.

use roundhouse_proto::{ExpectedBill, Notice, SessionEvent, Usage};

use super::{ProblemState, Run};
use crate::limits::pricing::{Money, cost_of};

/// The minimum number of sessions that a run needs to get an estimate.
const SESSIONS_MIN: usize = 20;
/// The minimum number of finished sessions for an estimate. At least `FIRST_PERCENT` percent of all sessions must also
/// have finished.
const FIRST_MIN: usize = 5;
const FIRST_PERCENT: usize = 5;

/// The sessions on which the estimate rests. They are the first in the run's order, and not the first to end, because those
/// are the shortest.
#[derive(Debug, Default)]
pub(super) struct EstimateBasis {
    /// The number of sessions at the beginning that have cost nothing, such as those that a smaller run has paid for.
    free_count: usize,
    /// The number of sessions after those. All of them have ended.
    count: usize,
    totals: SessionTotals,
    is_reported: bool,
}

/// What sessions have been billed, and how long they took.
#[derive(Debug, Default)]
struct SessionTotals {
    usage: Usage,
    cost: Money,
    busy_ms: u64,
}

impl Run {
    /// Returns the estimate, once per run, as soon as its first sessions have ended. Returns None if calls are not
    /// billed.
    pub(crate) fn estimate(&mut self) -> Option<Notice> {
        let total = self.problems.len();
        let open_count = self.generation_open;
        if self.estimate_basis.is_reported
            || !self.pays_for_calls()
            || total < SESSIONS_MIN
            || open_count == 0
        {
            return None;
        }

        let concurrent = total.min(self.record.generation_slots.max(1) as usize);
        let first_wave = concurrent.min(total / 2);
        let count_min = FIRST_MIN.max(total * FIRST_PERCENT / 100).max(first_wave);
        if !self.extend_estimate_basis(count_min) {
            return None;
        }
        self.estimate_basis.is_reported = true;

        let EstimateBasis {
            free_count,
            count,
            ref totals,
            ..
        } = self.estimate_basis;
        let growth = (total - free_count) as f64 / count as f64;
        let bill = self.expected_bill(
            totals.usage.total() as f64 * growth,
            totals.cost.dollars() * growth,
        );

        let mean_ms = totals.busy_ms as f64 / count as f64;
        let remaining_ms = mean_ms * open_count as f64 / concurrent as f64;

        Some(Notice::Estimate {
            basis: count as u64,
            total: total as u64,
            bill,
            minutes_left: (remaining_ms / 60_000.0).ceil() as u64,
        })
    }

    /// Leaves out the cost of an estimate, unless all prices are known.
    pub(super) fn expected_bill(&self, tokens: f64, dollars: f64) -> ExpectedBill {
        ExpectedBill {
            tokens,
            dollars: self.has_all_prices().then_some(dollars),
        }
    }

    /// Adds the next sessions to the basis, up to the first one that is open. Returns whether it has `count` of them.
    fn extend_estimate_basis(&mut self, count: usize) -> bool {
        while self.estimate_basis.count < count {
            let index = self.estimate_basis.free_count + self.estimate_basis.count;
            let Some(problem) = self
                .problems
                .get(index)
                .filter(|problem| problem.generate.is_settled())
            else {
                return false;
            };

            let session = self.totals_of(problem);
            let basis = &mut self.estimate_basis;
            if basis.count == 0 && session.usage.total() == 0 {
                basis.free_count += 1;
            } else {
                basis.count += 1;
                basis.totals.add(&session);
            }
        }
        true
    }

    fn totals_of(&self, problem: &ProblemState) -> SessionTotals {
        let mut totals = SessionTotals {
            busy_ms: problem.generate.busy_ms,
            ..SessionTotals::default()
        };

        let answers = SessionEvent::answers_in(&problem.events);
        for (answer, caller) in answers.zip(&problem.callers) {
            if let SessionEvent::Said {
                speaker,
                usage: Some(usage),
                reused: false,
                paid_by: None,
                ..
            } = answer
            {
                let model = self.spec.session.model_of(*speaker);
                let answered_unix_s = caller.and_then(|caller| caller.answered_unix_s);
                let cost = cost_of(&self.spec.calls.prices, model, *usage, answered_unix_s);
                totals.usage = totals.usage.plus(*usage);
                totals.cost = totals.cost.plus(cost);
            }
        }

        totals
    }
}

impl SessionTotals {
    fn add(&mut self, other: &Self) {
        self.usage = self.usage.plus(other.usage);
        self.cost = self.cost.plus(other.cost);
        self.busy_ms += other.busy_ms;
    }
}
