//! The token limit of a chat model, in a run for which the user has chosen none.
//!
//! A plain run starts low. Once a model's reasoning is cut off, the worker repeats that call with
//! [`SessionSettings::reasoning_max_tokens`], and the model's further calls start there. It does the same with
//! [`SessionSettings::long_answer_limit`] for a long answer without reasoning, unless that answer repeats itself.
//!
//! A comparison never asks twice, so it checks the model first, and gives both sides one fixed limit.

use serde_json::{Map, Value};

use crate::{GenerationMethod, REASONING_MAX_TOKENS, Remark, RepeatRules, SessionEvent, SessionSettings};

/// The limit that a new run gives to a model that reasons. Runs store it, so it can change.
pub const LONG_REASONING_MAX_TOKENS: u32 = 131_072;

/// The limit that a new run gives to a model that writes long answers without reasoning. Runs store it, so it can change.
pub const LONG_ANSWER_MAX_TOKENS: u32 = 32_768;

/// The names that the APIs have for the limit.
const PARAMETER_NAMES: [&str; 3] = ["max_tokens", "max_completion_tokens", "max_output_tokens"];

impl SessionSettings {
    /// Returns the limit to which a plain run raises the calls of a model that reasons.
    pub fn raised_limit(&self) -> Option<u32> {
        match self.repeat_rules {
            RepeatRules::DefaultLimit => self.reasoning_max_tokens,
            RepeatRules::FixedLimit | RepeatRules::Doubling => None,
        }
    }

    /// Returns the limit to which a plain run raises the calls of a model that writes long answers without reasoning.
    ///
    /// That concerns the methods with one call, and external methods. The other built-in methods repeat a cut-off call
    /// by their own rule.
    pub fn long_answer_limit(&self) -> Option<u32> {
        let never_repeats = matches!(
            self.method,
            GenerationMethod::Direct | GenerationMethod::ChainOfThought
        );
        if never_repeats && self.repeat_rules == RepeatRules::DefaultLimit {
            self.long_answer_max_tokens
        } else {
            None
        }
    }

    /// Returns the run's own limit for reasoning, if it exceeds what releases up to 0.7 allowed without being asked.
    pub fn long_reasoning_limit(&self) -> Option<u32> {
        self.reasoning_max_tokens
            .filter(|limit| *limit > REASONING_MAX_TOKENS)
    }
}

impl SessionEvent {
    /// Whether this is a cut-off answer that made the run raise its limit.
    pub fn has_raised_limit(&self) -> bool {
        matches!(self, Self::Said { remarks, .. } if remarks.iter().any(Remark::is_raised_limit))
    }

    /// Whether this is an answer that is billed, but that no method ever sees, because its call is made again.
    pub fn is_set_aside(&self) -> bool {
        matches!(self, Self::Said { remarks, .. } if remarks.iter().any(Remark::sets_aside))
    }

    /// Returns the size of the context, if this answer is set aside because it did not fit in.
    pub fn spoiling_context(&self) -> Option<u64> {
        let Self::Said { remarks, .. } = self else {
            return None;
        };

        remarks.iter().find_map(|remark| match remark {
            Remark::SpoiledByContext { tokens } => Some(*tokens),
            _ => None,
        })
    }

    /// Whether this answer has raised the limit to [`SessionSettings::reasoning_max_tokens`].
    pub fn has_raised_limit_for_reasoning(&self) -> bool {
        matches!(self, Self::Said { remarks, .. } if remarks.iter().any(Remark::is_raised_for_reasoning))
    }

    /// Returns the output tokens of this answer, if it has exceeded its limit.
    pub fn overlong_answer_tokens(&self) -> Option<u64> {
        match self {
            Self::Said { remarks, usage, .. } if remarks.contains(&Remark::ExceededLimit) => {
                usage.map(|usage| usage.output)
            }
            _ => None,
        }
    }
}

/// Whether an answer of `tokens` shows that the server does not keep to `limit`. A server may add special tokens, and a
/// gateway may count with another tokenizer than the model's.
pub fn exceeds(tokens: u64, limit: u64) -> bool {
    const MARGIN_MIN: u64 = 32;
    tokens > limit.saturating_add(MARGIN_MIN.max(limit / 4))
}

/// Returns the token limit among a request's parameters.
pub fn limit_in(parameters: &Map<String, Value>) -> Option<u64> {
    PARAMETER_NAMES
        .iter()
        .filter_map(|name| parameters.get(*name)?.as_u64())
        .max()
}

/// Like [`limit_in`], for the JSON text that is stored with an answer.
pub fn sent_limit(parameters: &str) -> Option<u64> {
    limit_in(&serde_json::from_str(parameters).ok()?)
}
