//! Wire conversions of the settings and prompts of base models.

use super::bounds::{STOP_MAX_BYTES, STOPS_MAX};
use super::{Fields, WireError, v1};
use crate::completion::{Completion, CompletionPrompt};

impl From<Completion> for v1::Completion {
    fn from(completion: Completion) -> Self {
        Self {
            stop: completion.stop,
            trim_prompt: completion.trim_prompt,
        }
    }
}

impl TryFrom<v1::Completion> for Completion {
    type Error = WireError;
    fn try_from(completion: v1::Completion) -> Result<Self, WireError> {
        let stop = stop_sequences(Fields::of("Completion"), completion.stop)?;
        Ok(Self {
            stop,
            trim_prompt: completion.trim_prompt,
        })
    }
}

impl From<CompletionPrompt> for v1::CompletionPrompt {
    fn from(prompt: CompletionPrompt) -> Self {
        Self {
            prompt: prompt.prompt.into(),
            prefix: prompt.prefix.map(Into::into),
            stop: prompt.stop,
        }
    }
}

impl TryFrom<v1::CompletionPrompt> for CompletionPrompt {
    type Error = WireError;
    fn try_from(prompt: v1::CompletionPrompt) -> Result<Self, WireError> {
        let fields = Fields::of("CompletionPrompt");
        Ok(Self {
            prompt: fields.digest("prompt", &prompt.prompt)?,
            prefix: fields.optional_digest("prefix", prompt.prefix.as_ref())?,
            stop: stop_sequences(fields, prompt.stop)?,
        })
    }
}

/// Checks stop sequences. An empty one would end every completion at its start.
fn stop_sequences(fields: Fields, stop: Vec<String>) -> Result<Vec<String>, WireError> {
    if let Some(i) = stop.iter().position(String::is_empty) {
        return Err(fields.missing(&format!("stop[{i}]")));
    }
    fields.texts("stop", stop, STOPS_MAX, STOP_MAX_BYTES)
}
