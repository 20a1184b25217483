//! Estimates the tokens, cost and duration of an entire run from its first sessions.

use roundhouse_proto::amounts::{counted, usd};
use roundhouse_proto::{SessionEvent, Usage};

use super::Run;
use crate::limits::pricing::{Money, cost_of};

/// The minimum number of sessions that a run needs to get an estimate.
const SESSIONS_MIN: usize = 20;
/// The minimum number of finished sessions for an estimate. At least `FIRST_PERCENT` percent of all sessions must also
/// have finished.
const FIRST_MIN: usize = 5;
const FIRST_PERCENT: usize = 5;

/// Totals over the sessions that have ended.
struct EndedSessions {
    usage: Usage,
    cost: Money,
    busy_ms: u64,
}

impl Run {
    /// Returns the estimate as text, once per run, as soon as enough sessions have ended. Returns None if calls are not
    /// billed.
    pub(crate) fn estimate(&mut self) -> Option<String> {
        let total = self.problems.len();
        let ended = total - self.generation_open;
        if self.estimate_reported || !self.pays_for_calls() || total < SESSIONS_MIN || ended == total {
            return None;
        }

        // When sessions start together, the shortest ones finish first, so estimating too early would be biased.
        let concurrent = total.min(self.record.generation_slots.max(1) as usize);
        let first_wave = concurrent.min(total / 2);
        let ended_min = FIRST_MIN.max(total * FIRST_PERCENT / 100).max(first_wave);
        if ended < ended_min {
            return None;
        }
        self.estimate_reported = true;

        let so_far = self.ended_sessions();
        let extrapolate = |part: f64| part * total as f64 / ended as f64;
        let tokens = extrapolate(so_far.usage.total() as f64);
        let bill = self.describe_bill(tokens, extrapolate(so_far.cost.dollars()));

        let busy_ms = so_far.busy_ms as f64;
        let remaining_ms = (extrapolate(busy_ms) - busy_ms) / concurrent as f64;
        let minutes = counted((remaining_ms / 60_000.0).ceil() as u64, "more minute");

        Some(format!(
            "estimate after {ended} of {total} samples: the run takes about {bill}, and {minutes} of generation"
        ))
    }

    /// Rounds an estimate, and leaves out its cost unless all prices are known.
    pub(super) fn describe_bill(&self, tokens: f64, dollars: f64) -> String {
        let tokens = describe_tokens(tokens);
        if self.has_all_prices() {
            format!("{tokens} and {}", usd(dollars))
        } else {
            tokens
        }
    }

    fn ended_sessions(&self) -> EndedSessions {
        let mut totals = EndedSessions {
            usage: Usage::NONE,
            cost: Money::default(),
            busy_ms: 0,
        };

        for problem in &self.problems {
            if !problem.generate.is_settled() {
                continue;
            }
            totals.busy_ms += problem.generate.busy_ms;

            let answers = problem
                .events
                .iter()
                .filter(|event| matches!(event, SessionEvent::Said { .. }));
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
        }

        totals
    }
}

pub(super) fn describe_tokens(tokens: f64) -> String {
    match tokens {
        0.0..1e3 => format!("{tokens:.0} tokens"),
        1e3..1e6 => format!("{:.0} thousand tokens", tokens / 1e3),
        _ => format!("{:.1} million tokens", tokens / 1e6),
    }
}
