//! Counts the calls that were repeated after an unusable response, since each repeat gave the model a second chance.

use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::{FinishReason, RepeatRules, SessionEvent};

use crate::model::summary::RepeatedCalls;

impl RepeatedCalls {
    pub(super) fn count(run: &RunSummary) -> Self {
        let may_raise_limit = run.spec.session.repeat_rules != RepeatRules::FixedLimit;

        let mut repeated = Self::default();
        for pair in run.problems.iter().flat_map(|problem| problem.events.windows(2)) {
            // A spoiled answer was no chance, and the answer before it has counted any repeat.
            if pair[0].spoiling_context().is_some() {
                continue;
            }

            if pair[0].has_raised_limit() {
                repeated.total += 1;
                repeated.with_more_tokens += 1;
            } else if let [
                SessionEvent::Said { finish, .. },
                SessionEvent::Said { ask: 1.., .. },
            ] = pair
            {
                repeated.total += 1;
                if may_raise_limit && *finish == FinishReason::Length {
                    repeated.with_more_tokens += 1;
                }
            }
        }
        repeated
    }
}
