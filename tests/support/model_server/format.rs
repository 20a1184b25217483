//! What the APIs differ in. The defaults are OpenAI's.

use roundhouse_proto::endpoint::Api;
use serde_json::{Value, json};

use super::{Answer, Fault, Reply, Request, chat, completions, messages, responses};

/// The wire format of one API.
pub(super) trait Format {
    /// The vendor's error for a request that breaks its documentation.
    fn reject(&self, request: &Request) -> Option<Answer>;

    /// An answer in one piece.
    fn whole(&self, request: &Request, reply: &Reply) -> Value;

    /// An answer as a stream.
    fn stream(&self, request: &Request, reply: &Reply) -> Stream;

    /// What keeps a silent connection open.
    fn keep_alive(&self) -> String {
        ": keep-alive\n\n".to_owned()
    }

    /// The status and the error object of a fault.
    fn fault(&self, fault: Fault) -> (u16, Value) {
        let (status, kind, code, message) = match fault {
            Fault::RateLimit => (
                429,
                "requests",
                "rate_limit_exceeded",
                "Rate limit reached for requests",
            ),
            Fault::Overload => (
                503,
                "server_error",
                "server_error",
                "The engine is currently overloaded",
            ),
            Fault::Internal => (500, "server_error", "server_error", "The server had an error"),
        };
        (
            status,
            json!({"message": message, "type": kind, "param": null, "code": code}),
        )
    }

    /// The body around an error object.
    fn envelope(&self, error: Value) -> Value {
        json!({"error": error})
    }

    /// An error response.
    fn status(&self, code: u16, error: Value) -> Answer {
        Answer::Status {
            code,
            headers: Vec::new(),
            body: self.envelope(error).to_string(),
        }
    }

    /// The event that ends a stream with this error object.
    fn error_event(&self, _: &Stream, error: Value) -> String {
        data(&self.envelope(error))
    }

    /// The event that ends a stream with a fault.
    fn fault_event(&self, _: &Request, stream: &Stream, fault: Fault) -> String {
        self.error_event(stream, self.fault(fault).1)
    }
}

/// The format of a request's API.
pub(super) fn of(request: &Request) -> &'static dyn Format {
    match request.api() {
        Api::Chat => &chat::Chat,
        Api::Completions => &completions::Completions,
        Api::Responses => &responses::Responses,
        Api::Messages => &messages::Messages,
    }
}

/// The server-sent events of an answer, in four parts.
pub(super) struct Stream {
    /// What comes before there is any text.
    pub(super) first: String,
    /// Reasoning and text.
    pub(super) content: String,
    /// The finish reason and the usage, unless the last event has them.
    pub(super) finish: String,
    /// The last event.
    pub(super) last: String,
}

impl Stream {
    /// The events before the finish reason.
    pub(super) fn unfinished(&self) -> String {
        format!("{}{}", self.first, self.content)
    }
}

/// An event without a name.
pub(super) fn data(event: &Value) -> String {
    format!("data: {event}\n\n")
}

/// An event whose name is also the `type` of its data.
pub(super) fn named(name: &str, mut event: Value) -> String {
    event["type"] = json!(name);
    format!("event: {name}\n{}", data(&event))
}

/// OpenAI's answer to an invalid parameter.
pub(super) fn invalid(param: &str, code: &str, message: &str) -> Answer {
    let error = json!({"message": message, "type": "invalid_request_error", "param": param, "code": code});
    chat::Chat.status(400, error)
}

/// The first field of an object that is not among `known`, which are separated by spaces.
pub(super) fn unknown_field<'a>(object: &'a Value, known: &str) -> Option<&'a str> {
    let mut fields = object.as_object()?.keys().map(String::as_str);
    fields.find(|field| !known.split(' ').any(|name| name == *field))
}

/// Whether a value is absent or one of `known`, which are separated by spaces.
pub(super) fn is_among(value: &Value, known: &str) -> bool {
    value.is_null() || known.split(' ').any(|name| value == name)
}
