//! The token limits in a run's requests, and whether two runs had the same room for their answers.
//!
//! A small context lowers each call's limit by the length of its prompt. Two methods then send different limits under
//! the same rule.

use std::collections::BTreeSet;

use roundhouse_proto::Remark;
use roundhouse_proto::token_limit::limit_in;

use crate::model::provenance::Provenance;

/// Two contexts differ if one is this many times as large. Their sizes are only estimates, since a server need not
/// say what would fit, and a larger context is usually at least twice as large.
const CONTEXT_RATIO: f64 = 1.75;
/// The same for a single call, whose estimate is rougher. A run can have copied it from before the context was raised.
const CALL_RATIO: f64 = 3.0;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TokenLimits {
    /// The limits that were not lowered to fit beside a prompt.
    chosen: BTreeSet<u64>,
    /// The limits that were.
    lowered: BTreeSet<u64>,
    /// The tokens that each of those had together with its prompt.
    contexts: BTreeSet<u64>,
    /// The limits, as a message shows them.
    pub(super) text: String,
}

impl TokenLimits {
    pub(super) fn from_run(run: &Provenance) -> Self {
        // The settings `repeat-rules`, `reasoning-limit` and `long-answer-limit` stand for the limits that a run raises itself.
        let has_raised_limit = run.typed_remarks.iter().any(Remark::is_raised_limit);
        let ceiling = if run.external_method.is_none() || has_raised_limit {
            run.sampling.max_tokens.into()
        } else {
            u64::MAX
        };

        let mut limits = Self::default();
        for group in &run.requests {
            let Some(limit) = limit_in(&group.parameters) else {
                continue;
            };
            if group.lowered_to_fit.is_some() && limit < ceiling {
                limits.lowered.insert(limit);
                limits.contexts.extend(group.lowered_to_fit);
            } else {
                limits.chosen.insert(limit.min(ceiling));
            }
        }

        let mut values: Vec<String> = limits.chosen.iter().map(u64::to_string).collect();
        match limits.lowered.first().zip(limits.lowered.last()) {
            Some((lowest, highest)) if lowest < highest => values.push(format!("{lowest}–{highest}")),
            Some((only, _)) => values.push(only.to_string()),
            None => {}
        }
        limits.text = values.join("/");
        limits
    }

    pub(super) fn differs_from(&self, other: &Self) -> bool {
        let Some(highest) = self.highest().max(other.highest()) else {
            return false;
        };
        self.before_lowering(highest) != other.before_lowering(highest)
    }

    fn highest(&self) -> Option<u64> {
        self.chosen.last().max(self.lowered.last()).copied()
    }

    /// Returns the limits with `highest` in place of the lowered ones, unless a context is clearly too small for it.
    fn before_lowering(&self, highest: u64) -> BTreeSet<u64> {
        let reaches = |context: &u64, ratio: f64| *context as f64 * ratio > highest as f64;
        let has_sent_it = self.highest() == Some(highest);
        let has_room = self
            .contexts
            .iter()
            .any(|context| reaches(context, CONTEXT_RATIO));
        let is_one_context = self.contexts.iter().all(|context| reaches(context, CALL_RATIO));

        let mut limits = self.chosen.clone();
        if (has_sent_it || has_room) && is_one_context {
            limits.insert(highest);
        } else {
            limits.extend(&self.lowered);
        }
        limits
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use serde_json::json;

    use super::*;

    /// Each word is a request's limit. `+N` means that it was lowered beside a prompt of N tokens.
    fn limits(requests: &str) -> TokenLimits {
        let mut run = Provenance::default();
        run.sampling.max_tokens = 32_768;
        for word in requests.split(' ') {
            let numbers: Vec<u64> = word.split('+').map(|number| number.parse().unwrap()).collect();
            let total = numbers.get(1).map(|prompt| numbers[0] + prompt);
            let group =
                json!({"parameters": {"max_tokens": numbers[0]}, "lowered_to_fit": total, "calls": 1});
            run.requests.push(serde_json::from_value(group).unwrap());
        }
        TokenLimits::from_run(&run)
    }

    #[test]
    fn one_context_is_no_difference() {
        for (a, b) in [
            ("3896+200 3796+300", "1096+3000"),
            ("2048+200", "2048+300 512+3200"),
            ("32768", "32768 30960+10000"),
            ("32768", "32768 16384+9000"),
            ("32768 16384+900", "32768 16384+950 8192+18000"),
            ("32768", "32768 16384+900"),
            ("8192", "8192 6384+10000"),
        ] {
            assert!(!limits(a).differs_from(&limits(b)), "{a} against {b}");
        }
    }

    #[test]
    fn other_context_or_chosen_limit_is_a_difference() {
        for (a, b) in [
            ("3896+200", "7992+200"),
            ("2048+200", "4096+200"),
            ("3896+200", "32768"),
            ("2048+200 8192", "8192"),
            ("3896+200 32568+200", "32468+300"),
            ("3896+200", "512"),
            ("3896+200", "512 3796+300"),
        ] {
            assert!(limits(a).differs_from(&limits(b)), "{a} against {b}");
        }
    }
}
