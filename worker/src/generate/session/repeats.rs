//! Decides whether to retry a call that returned an unusable response, and which token limit the retry gets.

use roundhouse_proto::{FinishReason, REASONING_MAX_TOKENS, RepeatRules, Speaker, Usage};

use super::{GenerationSession, SessionPhase};
use crate::generate::method;
use crate::llm::estimate_tokens;
use crate::llm::reasoning::LimitRange;

#[cfg(test)]
mod tests;

/// The minimum factor by which `max_tokens` grows after a response is truncated.
const TOKENS_GROWTH: u32 = 2;
/// The cap on the increased `max_tokens`, unless the run's own `max_tokens` is higher.
const LONGER_TOKENS_MAX: u32 = 262_144;

/// Whether a call is the first one in a turn or a retry.
#[derive(Clone, Debug)]
pub(super) enum CallAttempt {
    First,
    /// A retry with a higher `max_tokens`, because the response was truncated.
    Longer {
        max_tokens: u32,
    },
    /// A retry whose prompt explains what was wrong with the first reply.
    Again {
        reply: String,
    },
}

impl GenerationSession {
    /// Returns the retry to make after `attempt` produced the unusable `reply`, or `None` if the run's rules do not
    /// allow a retry.
    pub(super) fn second_attempt(
        &self,
        attempt: &CallAttempt,
        reply: &str,
        finish: FinishReason,
    ) -> Option<CallAttempt> {
        if !matches!(attempt, CallAttempt::First) {
            return None;
        }

        let settings = &self.task.settings;
        let is_cut_off = finish == FinishReason::Length;
        match settings.repeat_rules {
            RepeatRules::DefaultLimit if is_cut_off && self.had_raised_limit(reply) => None,
            RepeatRules::DefaultLimit if is_cut_off && self.was_mostly_reasoning(reply) => {
                Some(CallAttempt::Longer {
                    max_tokens: REASONING_MAX_TOKENS,
                })
            }
            RepeatRules::DefaultLimit | RepeatRules::FixedLimit
                if method::is_single_shot(settings.method) =>
            {
                None
            }
            RepeatRules::DefaultLimit | RepeatRules::Doubling if is_cut_off => Some(self.longer_attempt()),
            RepeatRules::DefaultLimit | RepeatRules::FixedLimit | RepeatRules::Doubling => {
                Some(CallAttempt::Again {
                    reply: reply.to_owned(),
                })
            }
        }
    }

    /// Returns the limits of the current call, which has `max_tokens` unless the model reasons.
    pub(super) fn limit_range(&self, max_tokens: u32) -> Option<LimitRange> {
        let mut range = LimitRange::for_default(&self.task.settings, max_tokens)?;
        if self.repeats_reasoning {
            range.former = REASONING_MAX_TOKENS;
        }
        Some(range)
    }

    /// Whether a cut-off `reply` already had the limit for reasoning. A recording has no limits, so this goes by the reply.
    fn had_raised_limit(&self, reply: &str) -> bool {
        let settings = &self.task.settings;
        let has_reasoned = self.reasoning_tokens > 0 || reply.trim().is_empty();
        let doubled_limit = u64::from(settings.sampling.max_tokens) * u64::from(TOKENS_GROWTH);
        settings.raised_limit().is_some() && (has_reasoned || estimate_tokens(reply.len()) > doubled_limit)
    }

    /// Whether reasoning made up at least half of the last response. An empty reply also qualifies, even without any
    /// sign of reasoning, because some servers neither send reasoning nor count its tokens.
    fn was_mostly_reasoning(&self, reply: &str) -> bool {
        let reply = reply.trim();
        reply.is_empty() || self.reasoning_tokens >= estimate_tokens(reply.len()).max(1)
    }

    /// Returns a retry whose token limit allows for the same amount of reasoning again, plus the answer.
    pub(super) fn longer_attempt(&self) -> CallAttempt {
        let limit = self.task.settings.sampling.max_tokens;
        let reasoning = u32::try_from(self.reasoning_tokens).unwrap_or(u32::MAX);

        let grown = limit.saturating_mul(TOKENS_GROWTH);
        let with_reasoning = limit.saturating_add(reasoning);
        let cap = LONGER_TOKENS_MAX.max(limit);
        CallAttempt::Longer {
            max_tokens: grown.max(with_reasoning).min(cap),
        }
    }

    /// Starts the second call of a turn. `fault` describes what was wrong with the first response.
    pub(super) fn repeat_call(&mut self, speaker: Speaker, round: u32, attempt: CallAttempt, fault: &str) {
        let note = match attempt {
            CallAttempt::Longer { max_tokens } => {
                format!("cut off, asked again with room for {max_tokens} tokens")
            }
            CallAttempt::First | CallAttempt::Again { .. } => format!("{fault}, asked again"),
        };
        self.note(speaker, round, &note);
        self.state = SessionPhase::Calling(speaker, round, attempt);
    }
}

/// Returns the number of reasoning tokens in a response. Uses the server's count, or else an estimate from the text.
pub(super) fn tokens_of_reasoning(usage: Option<Usage>, text: Option<&str>) -> u64 {
    let counted = usage.map_or(0, |usage| usage.reasoning);
    match (counted, text) {
        (0, Some(text)) => estimate_tokens(text.len()),
        (counted, _) => counted,
    }
}
