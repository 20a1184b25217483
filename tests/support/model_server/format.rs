//! The behaviour that differs between the model APIs. The default implementations follow OpenAI.

use roundhouse_proto::ApiFormat;
use serde_json::{Value, json};

use super::{Reply, Request, ScriptedResponse, ServerFault, chat, completions, messages, responses};

/// The wire format of one API.
pub(super) trait WireFormat {
    /// Returns the vendor's error if the request does not conform to the vendor's API documentation.
    fn reject(&self, request: &Request) -> Option<ScriptedResponse>;

    /// Renders a reply as a non-streaming response.
    fn whole(&self, request: &Request, reply: &Reply) -> Value;

    /// Renders a reply as a stream.
    fn stream(&self, request: &Request, reply: &Reply) -> EventStream;

    /// Returns the event that keeps an idle connection open.
    fn keep_alive(&self) -> String {
        ": keep-alive\n\n".to_owned()
    }

    /// Returns the status code and the error object for a fault.
    fn fault(&self, fault: ServerFault) -> (u16, Value) {
        let (status, kind, code, message) = match fault {
            ServerFault::RateLimit => (
                429,
                "requests",
                "rate_limit_exceeded",
                "Rate limit reached for requests",
            ),
            ServerFault::Overload => (
                503,
                "server_error",
                "server_error",
                "The engine is currently overloaded",
            ),
            ServerFault::Internal => (500, "server_error", "server_error", "The server had an error"),
        };
        (
            status,
            json!({"message": message, "type": kind, "param": null, "code": code}),
        )
    }

    /// Wraps an error object in a response body.
    fn envelope(&self, error: Value) -> Value {
        json!({"error": error})
    }

    /// An error response.
    fn status(&self, code: u16, error: Value) -> ScriptedResponse {
        ScriptedResponse::Status {
            code,
            headers: Vec::new(),
            body: self.envelope(error).to_string(),
        }
    }

    /// Returns the event that ends a stream with the given error object.
    fn error_event(&self, _: &EventStream, error: Value) -> String {
        data(&self.envelope(error))
    }

    /// Returns the event that ends a stream by reporting `fault`.
    fn fault_event(&self, _: &Request, stream: &EventStream, fault: ServerFault) -> String {
        self.error_event(stream, self.fault(fault).1)
    }
}

/// Returns the wire format of the API that `request` uses.
pub(super) fn of(request: &Request) -> &'static dyn WireFormat {
    match request.api() {
        ApiFormat::Chat => &chat::Chat,
        ApiFormat::Completions => &completions::Completions,
        ApiFormat::Responses => &responses::Responses,
        ApiFormat::Messages => &messages::Messages,
    }
}

/// A response's server-sent events, in four parts.
pub(super) struct EventStream {
    /// The events that precede any text.
    pub(super) first: String,
    /// The events that carry the reasoning and the text.
    pub(super) content: String,
    /// The events that carry the finish reason and the usage. Empty if the last event carries them.
    pub(super) finish: String,
    /// The last event.
    pub(super) last: String,
}

impl EventStream {
    /// Returns the events that precede the finish reason.
    pub(super) fn unfinished(&self) -> String {
        format!("{}{}", self.first, self.content)
    }

    /// Returns each event of the reasoning and the text.
    pub(super) fn content_events(&self) -> impl Iterator<Item = &str> {
        self.content.split_inclusive("\n\n")
    }
}

/// Formats an unnamed event.
pub(super) fn data(event: &Value) -> String {
    format!("data: {event}\n\n")
}

/// Formats a named event, and sets the `type` field of its data to the same name.
pub(super) fn named(name: &str, mut event: Value) -> String {
    event["type"] = json!(name);
    format!("event: {name}\n{}", data(&event))
}

/// Builds OpenAI's error response for an invalid parameter.
pub(super) fn invalid(param: &str, code: &str, message: &str) -> ScriptedResponse {
    let error = json!({"message": message, "type": "invalid_request_error", "param": param, "code": code});
    chat::Chat.status(400, error)
}

/// Returns the first field of `object` that is not in the space-separated list `known`.
pub(super) fn unknown_field<'a>(object: &'a Value, known: &str) -> Option<&'a str> {
    let mut fields = object.as_object()?.keys().map(String::as_str);
    fields.find(|field| !known.split(' ').any(|name| name == *field))
}

/// Whether `value` is absent or appears in the space-separated list `known`.
pub(super) fn is_among(value: &Value, known: &str) -> bool {
    value.is_null() || known.split(' ').any(|name| value == name)
}
