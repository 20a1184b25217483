//! The wire formats, which capture the differences between model server APIs.
//!
//! A format writes requests and parses response chunks. It never waits, retries or counts tries, because that logic is
//! shared by all formats. Errors are similar enough across the APIs that one module, [`super::refusal`], interprets all
//! of them.

mod chat;
mod completions;
mod messages;
mod relay;
mod responses;
#[cfg(test)]
mod tests;

use reqwest::RequestBuilder;
use roundhouse_proto::ApiFormat;
use serde_json::{Map, Value};

use super::RequestFailure;
use super::answer::AnswerBuilder;
use super::request::ModelRequest;
use crate::llm::ConversationMessage;
use crate::llm::endpoint::RequestSecrets;
use crate::llm::relayed::{RawFields, raw};

/// Fields of a JSON object.
pub(super) type JsonFields = Map<String, Value>;

/// The request and response format of one API.
pub(super) trait WireFormat: Sync {
    /// The path for calls, relative to the base URL.
    fn path(&self) -> &'static str;

    /// The path of the model list.
    fn models_path(&self) -> &'static str {
        "/models"
    }

    /// Adds the endpoint's key, and the other headers that the API requires.
    fn headers(&self, request: RequestBuilder, secrets: RequestSecrets<'_>) -> RequestBuilder {
        secrets.authorize(request)
    }

    /// Writes the fields that contain the prompt.
    fn write_prompt(&self, request: &ModelRequest<'_>, fields: &mut JsonFields);

    /// Adds the messages of an external method to `fields`, and converts the method's other fields to this API.
    fn relay(&self, messages: &[Value], fields: &mut RawFields) {
        fields.insert("messages".to_owned(), raw(&messages));
    }

    /// Writes the API-specific parameters, or adjusts the common ones in `fields`.
    fn write_parameters(&self, request: &ModelRequest<'_>, fields: &mut JsonFields);

    /// Adds a stream event or a non-streamed response to the answer.
    ///
    /// # Errors
    /// Fails if `piece` reports an error or does not match this API's format.
    fn read(&self, piece: &Value, answer: &mut AnswerBuilder) -> Result<(), RequestFailure>;

    /// A faster [`Self::read`] for an event that only adds text. Returns `None`, without effect, for any other event.
    fn read_token(&self, _json: &str, _answer: &mut AnswerBuilder) -> Option<()> {
        None
    }
}

/// Returns the wire format of `api`.
pub(super) fn for_api(api: ApiFormat) -> &'static dyn WireFormat {
    match api {
        ApiFormat::Chat => &chat::ChatFormat,
        ApiFormat::Completions => &completions::CompletionsFormat,
        ApiFormat::Responses => &responses::ResponsesFormat,
        ApiFormat::Messages => &messages::MessagesFormat,
    }
}

fn set(fields: &mut JsonFields, name: &str, value: impl Into<Value>) {
    fields.insert(name.to_owned(), value.into());
}

fn message_of(message: &ConversationMessage) -> Value {
    serde_json::json!({"role": message.role.as_ref(), "content": message.content})
}

/// Returns a string field, or an empty string if the field is missing or has another type.
fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}

/// Returns an array field, or an empty slice if the field is missing or has another type.
fn items<'a>(object: &'a Value, field: &str) -> &'a [Value] {
    object[field].as_array().map_or(&[], Vec::as_slice)
}
