//! OpenAI's Chat Completions API, with the extensions that compatible servers add.

use serde_json::{Value, json};

use super::format::{EventStream, WireFormat, data};
use super::{ReasoningVisibility, Reply, Request, ScriptedResponse, Tokens, UsageDialect};

pub(super) struct Chat;

impl WireFormat for Chat {
    /// Accepts every request, because most servers for this API ignore unknown fields.
    fn reject(&self, _: &Request) -> Option<ScriptedResponse> {
        None
    }

    fn whole(&self, request: &Request, reply: &Reply) -> Value {
        let mut message = json!({"role": "assistant", "content": null});
        for (key, text) in texts(reply) {
            message[key] = json!(text);
        }
        let choice = json!({"index": 0, "message": message, "finish_reason": reply.finish});
        whole("chat.completion", request, reply, choice)
    }

    fn stream(&self, request: &Request, reply: &Reply) -> EventStream {
        const OBJECT: &str = "chat.completion.chunk";
        let event = |delta: Value| {
            let choice = json!({"index": 0, "delta": delta, "finish_reason": null});
            data(&object(OBJECT, request, reply, vec![choice]))
        };
        let mut content = String::new();
        for (key, text) in texts(reply) {
            content.extend(reply.pieces(text).iter().map(|piece| event(json!({key: piece}))));
        }
        let last = json!({"index": 0, "delta": {}, "finish_reason": reply.finish});
        EventStream {
            first: event(json!({"role": "assistant", "content": ""})),
            content,
            finish: finish(OBJECT, request, reply, last),
            last: DONE.to_owned(),
        }
    }
}

/// The last event of a stream.
pub(super) const DONE: &str = "data: [DONE]\n\n";

/// Returns the message's text fields in streaming order.
fn texts(reply: &Reply) -> impl Iterator<Item = (&'static str, &str)> {
    let reasoning = reply
        .reasoning
        .as_deref()
        .filter(|_| reply.shown == ReasoningVisibility::Raw);
    let key = if reply.is_refusal { "refusal" } else { "content" };
    let reasoning = reasoning.map(|text| ("reasoning_content", text));
    reasoning.into_iter().chain([(key, reply.text.as_str())])
}

/// Builds the JSON object for a response or a stream chunk of the given `kind`.
pub(super) fn object(kind: &str, request: &Request, reply: &Reply, choices: Vec<Value>) -> Value {
    let mut object = json!({"id": "c", "object": kind, "created": 1, "model": reply.model(request)});
    object["choices"] = Value::Array(choices);
    if let Some(fingerprint) = reply.fingerprint {
        object["system_fingerprint"] = json!(fingerprint);
    }
    object
}

/// Builds a non-streaming response, including its usage.
pub(super) fn whole(kind: &str, request: &Request, reply: &Reply, choice: Value) -> Value {
    let mut body = object(kind, request, reply, vec![choice]);
    if reply.dialect != UsageDialect::Silent {
        body["usage"] = usage(request, reply);
    }
    body
}

/// Builds the events that carry the final choice and the usage.
pub(super) fn finish(kind: &str, request: &Request, reply: &Reply, mut choice: Value) -> String {
    if reply.dialect == UsageDialect::OnChoice {
        choice["usage"] = usage(request, reply);
    }
    let mut events = data(&object(kind, request, reply, vec![choice]));
    let is_asked = request.body["stream_options"]["include_usage"] == true;
    if !matches!(reply.dialect, UsageDialect::OnChoice | UsageDialect::Silent) && is_asked {
        let mut event = object(kind, request, reply, Vec::new());
        event["usage"] = usage(request, reply);
        events.push_str(&data(&event));
    }
    events
}

fn usage(request: &Request, reply: &Reply) -> Value {
    let tokens = Tokens::of(request, reply);
    let mut usage = json!({
        "prompt_tokens": tokens.input,
        "completion_tokens": tokens.output,
        "total_tokens": tokens.input + tokens.output,
        "completion_tokens_details": {"reasoning_tokens": tokens.reasoning},
    });
    if reply.dialect == UsageDialect::ReasoningInTotal {
        usage["completion_tokens"] = json!(tokens.output - tokens.reasoning);
        usage["completion_tokens_details"] = Value::Null;
    }
    if reply.dialect == UsageDialect::DeepSeek {
        usage["prompt_cache_hit_tokens"] = json!(tokens.cached);
        usage["prompt_cache_miss_tokens"] = json!(tokens.input - tokens.cached);
    } else {
        usage["prompt_tokens_details"] =
            json!({"cached_tokens": tokens.cached, "cache_write_tokens": tokens.cache_write});
    }
    usage
}
