//! Interprets error responses from model servers.
//!
//! [`ServerRefusal`] parses errors in all known formats. The `rules` module classifies error codes and messages, and
//! the `tokens` module finds a `max_tokens` value that the server would accept. `limit_fields` chooses between two
//! limits.

use std::time::Duration;

use roundhouse_proto::ApiFormat;
use rules::{FLEX_UNAVAILABLE, GROQ_CUT_OFF, QUEUE_TIMEOUT, RULES, WEB_PAGE};
use serde_json::{Map, Value};

use super::adaptation::OptionalParameter;

mod limit_fields;
mod rules;
#[cfg(test)]
mod tests;
mod tokens;

#[cfg(test)]
pub(super) use tests::documented::DOCUMENTED;
pub(super) use tokens::{RoomBound, TokenRoom, power_of_two_below};

/// The maximum number of characters to display from a server's message.
const MESSAGE_CHARS_MAX: usize = 300;
/// OpenRouter's generic error message. The upstream provider's own message is elsewhere in the error.
const GENERIC_PROVIDER_MESSAGE: &str = "Provider returned error";

/// An error that a server returned instead of an answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServerRefusal {
    /// The HTTP status, or the status code within a mid-stream error.
    status: Option<u16>,
    /// The error's codes and types, in lowercase.
    codes: Vec<String>,
    /// The parameter that the error identifies as the cause.
    parameter: Option<String>,
    /// Parameters that the server's validation rejects.
    not_permitted: Vec<String>,
    message: String,
    /// The retry delay that the server requested.
    wait: Option<Duration>,
}

/// What an error means for the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RefusalKind {
    /// The key is invalid, or its account has no credit.
    KeyRefused,
    /// The endpoint does not have this model, or denies this key access to it.
    UnknownModel,
    /// The API is not at this address.
    WrongAddress,
    /// The model must be called through this API instead.
    OtherApi(ApiFormat),
    /// The prompt and `max_tokens` together exceed the model's context.
    ContextLimit,
    /// This request alone exceeds the account's tokens-per-minute limit, so waiting does not help.
    BeyondRateLimit,
    /// `max_tokens` exceeds the model's limit.
    TooManyTokens,
    /// The model caused the error. It is treated as an answer with this finish reason, not as an infrastructure error.
    Ended(&'static str),
    /// The provider's content filter blocked the prompt. This is treated as a response from the model, not as an
    /// infrastructure error.
    Filtered,
    /// The endpoint does not support this parameter.
    Unsupported(OptionalParameter),
    /// A rate limit or an overloaded server.
    Throttled,
    /// A transient server error.
    Passing,
    /// A permanent error.
    Lasting,
}

/// Error codes that indicate an unsupported parameter.
const PARAMETER_CODES: [&str; 4] = [
    "unsupported_parameter",
    "unsupported_value",
    "unknown_parameter",
    "extra_forbidden",
];
/// Lowercase message fragments that indicate an unsupported parameter.
const PARAMETER_TEXTS: [&str; 20] = [
    "unsupported",
    "not supported",
    "isn't supported",
    "does not support",
    "doesn't support",
    "don't support",
    "unrecognized",
    "unknown",
    "unexpected",
    "not permitted",
    "not allowed",
    "extra_forbidden",
    "deprecated",
    "cannot both be",
    // OpenAI sends this when an unverified organization requests streaming.
    "must be verified to",
    // Kimi sends this for every temperature except the single allowed value.
    "is allowed for this model",
    // Anthropic sends these for `temperature` and `top_p` when thinking is enabled.
    "may only be set to",
    "unset when thinking",
    // Mistral sends this for `top_p` combined with a temperature of 0.
    "must be 1 when using greedy sampling",
    // TGI sends this for a temperature of 0.
    "must be strictly positive",
];

impl ServerRefusal {
    /// Parses an error response. `wait` is the retry delay from the response headers.
    pub(super) fn read(status: u16, body: &[u8], wait: Option<Duration>) -> Self {
        let mut refusal = match serde_json::from_slice::<Value>(body) {
            Ok(value) => Self::from_json(&value),
            Err(_) => Self::from_text(&String::from_utf8_lossy(body)),
        };
        refusal.status = Some(status);
        refusal.wait = wait.or(refusal.wait);
        refusal
    }

    /// Parses a JSON error from a response body or a stream event.
    pub(super) fn from_json(value: &Value) -> Self {
        let mut refusal = Self::default();
        refusal.take(value, 0);
        refusal
    }

    /// Parses an error that is not JSON. For an HTML page, only the title is used.
    fn from_text(text: &str) -> Self {
        let mut refusal = Self::default();
        if text.trim_start().starts_with('<') {
            refusal.codes.push(WEB_PAGE.to_owned());
            let title = text
                .split_once("<title>")
                .and_then(|(_, rest)| Some(rest.split_once("</title>")?.0));
            refusal.append_message(title.unwrap_or("a page instead of an answer"));
        } else {
            refusal.append_message(text);
        }
        refusal
    }

    /// Adds the fields of an error value, recursing into nested errors.
    fn take(&mut self, value: &Value, depth: usize) {
        const DEPTH_MAX: usize = 6;
        const ITEMS_MAX: usize = 8;

        if depth > DEPTH_MAX {
            return;
        }

        match value {
            Value::String(text) => self.append_message(text),
            Value::Array(items) => {
                for item in items.iter().take(ITEMS_MAX) {
                    self.take(item, depth + 1);
                }
            }
            Value::Object(object) => self.take_object(object, depth),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn take_object(&mut self, object: &Map<String, Value>, depth: usize) {
        for key in ["code", "type", "status", "error_type"] {
            match object.get(key) {
                Some(Value::String(text)) => {
                    self.take_status(text.parse().ok());
                    self.codes.push(text.to_ascii_lowercase());
                }
                Some(Value::Number(number)) => self.take_status(number.as_u64()),
                _ => {}
            }
        }

        if let Some(Value::String(parameter)) = object.get("param") {
            self.parameter.get_or_insert_with(|| parameter.clone());
        }

        // Google includes a `RetryInfo` object in the details.
        if let Some(Value::String(delay)) = object.get("retryDelay") {
            let seconds = delay.strip_suffix('s').and_then(|seconds| seconds.parse().ok());
            self.wait = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        }

        // This is an item in a list of validation errors. Skip its `input` field, which quotes the request.
        if let Some(Value::Array(place)) = object.get("loc")
            && let Some(Value::String(text)) = object.get("msg")
        {
            let place: Vec<&str> = place.iter().filter_map(Value::as_str).collect();
            let last = place.last().copied().unwrap_or_default();
            if object.get("type").and_then(Value::as_str) == Some("extra_forbidden") {
                self.not_permitted.push(last.to_owned());
            }
            self.append_message(&format!("`{}`: {text}", place.join(".")));
        }

        // Otherwise this field holds the model's output, which must not be classified.
        if object
            .get("failed_generation")
            .is_some_and(|text| text == GROQ_CUT_OFF)
        {
            self.append_message(GROQ_CUT_OFF);
        }

        if let Some(Value::Object(metadata)) = object.get("metadata") {
            self.take_metadata(metadata, depth + 1);
        }
        for inner in ["error", "message", "detail", "errors", "details"] {
            if let Some(inner) = object.get(inner) {
                self.take(inner, depth + 1);
            }
        }
    }

    /// Adds the provider's error from OpenRouter's metadata. That error is a string, which often contains JSON.
    fn take_metadata(&mut self, metadata: &Map<String, Value>, depth: usize) {
        self.take_object(metadata, depth);
        if let Some(Value::String(reason)) = metadata.get("reason") {
            self.codes.push(reason.to_ascii_lowercase());
        }
        let Some(Value::String(raw)) = metadata.get("raw") else {
            return;
        };

        let mut inner = match serde_json::from_str::<Value>(raw) {
            Ok(value @ (Value::Object(_) | Value::Array(_))) => {
                let mut inner = Self::default();
                inner.take(&value, depth + 1);
                inner
            }
            _ => Self::from_text(raw),
        };

        match metadata.get("provider_name") {
            Some(Value::String(provider)) if !inner.message.is_empty() => {
                self.append_message(&format!("{provider}: {}", inner.message));
            }
            _ => self.append_message(&inner.message),
        }
        self.codes.append(&mut inner.codes);
        self.not_permitted.append(&mut inner.not_permitted);
        self.parameter = self.parameter.take().or(inner.parameter);
        self.wait = self.wait.or(inner.wait);
    }

    /// Sets the status if the number is an HTTP error status. Some vendors put other codes in this field.
    fn take_status(&mut self, number: Option<u64>) {
        let status = number.and_then(|number| u16::try_from(number).ok());
        if let Some(status) = status.filter(|status| (400..600).contains(status)) {
            self.status = Some(status);
        }
    }

    fn append_message(&mut self, text: &str) {
        let is_redundant =
            self.message.contains(text) || (text == GENERIC_PROVIDER_MESSAGE && !self.message.is_empty());
        if text.trim().is_empty() || is_redundant {
            return;
        }

        if !self.message.is_empty() {
            self.message.push_str("; ");
        }
        self.message.push_str(text);
    }

    /// Returns what this error means for the call.
    pub(super) fn meaning(&self) -> RefusalKind {
        // OpenRouter sends a 402 with a retry delay while it is still processing a charge to the account.
        if self.status == Some(402) && self.wait.is_some() {
            return RefusalKind::Throttled;
        }

        let message = self.message.to_ascii_lowercase();
        let rule = RULES
            .iter()
            .find(|rule| rule.matches(self.status, &self.codes, &message));
        if let Some(rule) = rule {
            return rule.meaning;
        }

        match self.status {
            Some(400 | 422) => self
                .unsupported(&message)
                // Servers have too many ways of saying "too many stop sequences" to list them all, so match any mention
                // of `stop`.
                .or_else(|| find_word(&message, "stop").map(|_| OptionalParameter::Stop))
                .map_or(RefusalKind::Lasting, RefusalKind::Unsupported),
            Some(_) => RefusalKind::Lasting,
            None if self.codes.iter().any(|code| code.starts_with("invalid_")) => RefusalKind::Lasting,
            // A mid-stream error without a status means that the server's backend failed.
            None => RefusalKind::Passing,
        }
    }

    /// Whether the vendor does not charge for a request with this error, even if its stream has begun.
    pub(super) fn is_free(&self) -> bool {
        let lacks_capacity = self.codes.iter().any(|code| code == FLEX_UNAVAILABLE);
        lacks_capacity || self.message.to_ascii_lowercase().contains(QUEUE_TIMEOUT)
    }

    /// Returns the retry delay that the server requested.
    pub(super) fn wait(&self) -> Option<Duration> {
        self.wait
    }

    /// Returns the unsupported parameter that the error is about, if any. `message` is in lowercase.
    fn unsupported(&self, message: &str) -> Option<OptionalParameter> {
        let named = |name: &str| {
            let mut words = OptionalParameter::WORDS.into_iter();
            words.find_map(|(word, parameter)| (word == name).then_some(parameter))
        };
        if let Some(parameter) = self.not_permitted.iter().find_map(|name| named(name)) {
            return Some(parameter);
        }

        let has_code = self
            .codes
            .iter()
            .any(|code| PARAMETER_CODES.contains(&code.as_str()));
        let has_text = PARAMETER_TEXTS.iter().any(|text| message.contains(text));
        if !has_code && !has_text {
            return None;
        }

        // The two parameters are mutually exclusive, so omit the less important one.
        if message.contains("cannot both be") && find_word(message, "top_p").is_some() {
            return Some(OptionalParameter::TopP);
        }
        if let Some(parameter) = self.parameter.as_deref() {
            return named(parameter);
        }

        let first_mention = OptionalParameter::WORDS
            .into_iter()
            .filter_map(|(word, parameter)| Some((find_word(message, word)?, parameter)))
            .min();
        first_mention.map(|(_, parameter)| parameter)
    }

    /// Whether the server rejects the request for its content, so that the same request would fail again.
    pub(super) fn is_for_content(&self) -> bool {
        matches!(self.status, Some(400 | 413 | 422 | 451))
    }

    /// Formats the status and the server's message as one short line. `conceal` removes secrets from the message.
    pub(super) fn text(&self, conceal: &dyn Fn(&str) -> String) -> String {
        let message = tidy(&conceal(&self.message));
        let status = self.status.and_then(describe_status);

        match (status, message.is_empty()) {
            (Some(status), true) => status,
            (Some(status), false) => format!("{status}: {message}"),
            (None, true) => "the server said nothing about it".to_owned(),
            (None, false) => message,
        }
    }
}

/// Formats an HTTP status with its standard reason, as in `404 Not Found`.
fn describe_status(code: u16) -> Option<String> {
    let status = reqwest::StatusCode::from_u16(code).ok()?;
    Some(match status.canonical_reason() {
        Some(reason) => format!("{code} {reason}"),
        None => code.to_string(),
    })
}

/// Returns the position at which `word` occurs in `text` as a whole word.
fn find_word(text: &str, word: &str) -> Option<usize> {
    let is_inside = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.match_indices(word)
        .map(|(at, _)| at)
        .find(|at| !text[..*at].ends_with(is_inside) && !text[at + word.len()..].starts_with(is_inside))
}

/// Collapses the text to one line, removes control characters, and truncates it to [`MESSAGE_CHARS_MAX`] characters.
pub(super) fn tidy(text: &str) -> String {
    let words: Vec<&str> = text
        .split(|c: char| c.is_whitespace() || c.is_control())
        .filter(|word| !word.is_empty())
        .collect();
    let line = words.join(" ");
    match line.char_indices().nth(MESSAGE_CHARS_MAX) {
        Some((at, _)) => format!("{}…", &line[..at]),
        None => line,
    }
}
