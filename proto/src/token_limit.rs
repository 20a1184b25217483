//! The token limit of a model that reasons, in a run for which the user has chosen none.
//!
//! A plain run starts low. Once a model's reasoning is cut off, the worker repeats that call with
//! [`SessionSettings::reasoning_max_tokens`], and the model's further calls start there. A comparison never asks twice, so it
//! checks the model first, and gives both sides one fixed limit.

use serde_json::{Map, Value};

use crate::{REASONING_MAX_TOKENS, RemarkForm, RepeatRules, SessionEvent, SessionSettings};

/// The limit that a new run gives to a model that reasons. Runs store it, so it can change.
pub const LONG_REASONING_MAX_TOKENS: u32 = 131_072;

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

    /// Returns the run's own limit for reasoning, if it exceeds what releases up to 0.7 allowed without being asked.
    pub fn long_reasoning_limit(&self) -> Option<u32> {
        self.reasoning_max_tokens
            .filter(|limit| *limit > REASONING_MAX_TOKENS)
    }
}

impl SessionEvent {
    /// Whether this is a cut-off answer that made the run raise its limit. It is billed, but no method ever sees it.
    pub fn has_raised_limit(&self) -> bool {
        matches!(self, Self::Said { remarks, .. } if RemarkForm::RAISED_LIMIT.is_among(remarks))
    }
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
