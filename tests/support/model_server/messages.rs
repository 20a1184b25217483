//! Anthropic's Messages API.
//!
//! Requests for `claude-haiku-4-5` must follow that model's rules: thinking needs a token budget, and the effort
//! parameter is not supported. Requests for any other `claude-…` model must follow the rules for Opus 4.7: thinking
//! must be adaptive, and sampling parameters are not allowed. For any other model, all of these parameters are
//! accepted.

use serde_json::{Value, json};

use super::format::{EventStream, WireFormat, is_among, named, unknown_field};
use super::{ReasoningVisibility, Reply, Request, ScriptedResponse, ServerFault, Tokens};

const FIELDS: &str = "model messages max_tokens cache_control container inference_geo metadata output_config \
                      service_tier speed stop_sequences stream system temperature thinking tool_choice tools top_k top_p";
const EFFORTS: &str = "low medium high xhigh max";
const BUDGET_TOKENS_MIN: u64 = 1024;
const SIGNATURE: &str = "c2lnbmF0dXJl";

pub(super) struct Messages;

impl WireFormat for Messages {
    fn reject(&self, request: &Request) -> Option<ScriptedResponse> {
        if request.key().is_none() {
            return Some(self.status(401, error("authentication_error", "x-api-key header is required")));
        }
        let message = api_violation(request).or_else(|| model_violation(request).map(str::to_owned))?;
        Some(self.status(400, error("invalid_request_error", &message)))
    }

    fn whole(&self, request: &Request, reply: &Reply) -> Value {
        let stop_reason = match reply.finish.as_deref() {
            _ if reply.is_refusal => Some("refusal"),
            Some("stop") => Some("end_turn"),
            Some("length") => Some("max_tokens"),
            Some("content_filter") => Some("refusal"),
            other => other,
        };
        let tokens = Tokens::of(request, reply);
        let usage = json!({
            "input_tokens": tokens.input - tokens.cached - tokens.cache_write,
            "cache_read_input_tokens": tokens.cached,
            "cache_creation_input_tokens": tokens.cache_write,
            "output_tokens": tokens.output,
            "output_tokens_details": {"thinking_tokens": tokens.reasoning},
        });
        json!({"id": "msg_1", "type": "message", "role": "assistant", "model": reply.model(request),
               "content": blocks(request, reply), "stop_reason": stop_reason, "stop_sequence": null, "usage": usage})
    }

    fn stream(&self, request: &Request, reply: &Reply) -> EventStream {
        let mut message = self.whole(request, reply);
        // The counts in `message_delta` are cumulative, so they include the counts in `message_start`.
        let delta = json!({"stop_reason": message["stop_reason"].take(), "stop_sequence": null});
        let finish = named(
            "message_delta",
            json!({"delta": delta, "usage": message["usage"]}),
        );
        message["content"] = json!([]);
        message["usage"]["output_tokens"] = json!(1);
        message["usage"]["output_tokens_details"] = Value::Null;
        let mut content = String::new();
        for (index, mut block) in blocks(request, reply).into_iter().enumerate() {
            let mut deltas = Vec::new();
            for key in ["text", "thinking", "signature"] {
                let Some(text) = block[key].as_str() else { continue };
                let pieces = if key == "signature" {
                    vec![text.to_owned()]
                } else {
                    reply.pieces(text)
                };
                deltas.extend(
                    pieces
                        .iter()
                        .map(|piece| json!({"type": format!("{key}_delta"), key: piece})),
                );
                block[key] = json!("");
            }
            content += &named(
                "content_block_start",
                json!({"index": index, "content_block": block}),
            );
            content += &self.keep_alive();
            for delta in deltas {
                content += &named("content_block_delta", json!({"index": index, "delta": delta}));
            }
            content += &named("content_block_stop", json!({"index": index}));
        }
        let first = named("message_start", json!({"message": message}));
        EventStream {
            first,
            content,
            finish,
            last: named("message_stop", json!({})),
        }
    }

    fn keep_alive(&self) -> String {
        named("ping", json!({}))
    }

    fn fault(&self, fault: ServerFault) -> (u16, Value) {
        match fault {
            ServerFault::RateLimit => (
                429,
                error("rate_limit_error", "This request would exceed the rate limit"),
            ),
            ServerFault::Overload => (529, error("overloaded_error", "Overloaded")),
            ServerFault::Internal => (500, error("api_error", "Internal server error")),
        }
    }

    fn envelope(&self, error: Value) -> Value {
        json!({"type": "error", "error": error, "request_id": "req_1"})
    }

    fn error_event(&self, _: &EventStream, error: Value) -> String {
        named("error", self.envelope(error))
    }
}

fn error(kind: &str, message: &str) -> Value {
    json!({"type": kind, "message": message})
}

fn blocks(request: &Request, reply: &Reply) -> Vec<Value> {
    let mut blocks = Vec::new();
    if let Some(text) = reply.reasoning.as_deref() {
        let is_shown =
            reply.shown == ReasoningVisibility::Raw || request.body["thinking"]["display"] == "summarized";
        let text = if is_shown { text } else { "" };
        blocks.push(json!({"type": "thinking", "thinking": text, "signature": SIGNATURE}));
        if reply.shown == ReasoningVisibility::Summary {
            blocks.push(json!({"type": "redacted_thinking", "data": "cmVkYWN0ZWQ="}));
        }
    }
    if !reply.text.is_empty() {
        blocks.push(json!({"type": "text", "text": reply.text}));
    }
    blocks
}

/// Returns an error message if the request is invalid regardless of the model.
fn api_violation(request: &Request) -> Option<String> {
    let (body, thinking) = (&request.body, &request.body["thinking"]);
    let thinking_fields = match thinking["type"].as_str() {
        Some("enabled") => "type display budget_tokens",
        Some("adaptive") => "type display",
        _ => "type",
    };
    for (prefix, object, known) in [
        ("", body, FIELDS),
        ("thinking.", thinking, thinking_fields),
        ("output_config.", &body["output_config"], "effort format"),
    ] {
        if let Some(field) = unknown_field(object, known) {
            return Some(format!("{prefix}{field}: Extra inputs are not permitted"));
        }
    }
    let budget = thinking["budget_tokens"].as_u64();
    let is_empty = |(role, text): &(&str, &str)| *role != "system" && text.trim().is_empty();
    let rules = [
        (
            !request.headers.contains_key("anthropic-version"),
            "anthropic-version: header is required",
        ),
        (!body["max_tokens"].is_u64(), "max_tokens: Field required"),
        (
            body["messages"][0].is_null(),
            "messages: at least one message is required",
        ),
        (
            body["messages"][0]["role"] == "system",
            "messages.0: use the top-level 'system' parameter for the initial system prompt",
        ),
        (
            request.messages().iter().any(is_empty),
            "messages: all messages must have non-empty content",
        ),
        (
            !is_among(&body["output_config"]["effort"], EFFORTS),
            "output_config.effort: Input should be 'low', 'medium', 'high', 'xhigh' or 'max'",
        ),
        (
            thinking["type"] == "enabled" && budget < Some(BUDGET_TOKENS_MIN),
            "thinking.enabled.budget_tokens: Input should be greater than or equal to 1024",
        ),
        (
            budget >= body["max_tokens"].as_u64(),
            "`max_tokens` must be greater than `thinking.budget_tokens`.",
        ),
    ];
    first_broken(&rules).map(str::to_owned)
}

/// Returns the error message if the requested model does not support the request's parameters.
fn model_violation(request: &Request) -> Option<&'static str> {
    let (body, thinking) = (&request.body, &request.body["thinking"]["type"]);
    let (temperature, top_p) = (body["temperature"].as_f64(), body["top_p"].as_f64());
    let is_tempered = temperature.is_some_and(|temperature| temperature < 1.0);
    match request.model() {
        "claude-haiku-4-5" => first_broken(&[
            (
                thinking == "adaptive",
                "adaptive thinking is not supported on this model",
            ),
            (
                !body["output_config"]["effort"].is_null(),
                "This model does not support the effort parameter.",
            ),
            (
                thinking == "enabled" && is_tempered,
                "`temperature` may only be set to 1 when thinking is enabled.",
            ),
            (
                temperature.is_some() && top_p.is_some(),
                "`temperature` and `top_p` cannot both be specified for this model. Please use only one.",
            ),
        ]),
        model if model.starts_with("claude-") => first_broken(&[
            (
                thinking == "enabled",
                "\"thinking.type.enabled\" is not supported for this model. Use \"thinking.type.adaptive\" and \
                 \"output_config.effort\" to control thinking behavior.",
            ),
            (is_tempered, "`temperature` is deprecated for this model."),
            (top_p.is_some(), "`top_p` is deprecated for this model."),
        ]),
        _ => None,
    }
}

fn first_broken(rules: &[(bool, &'static str)]) -> Option<&'static str> {
    rules
        .iter()
        .find_map(|(is_broken, message)| is_broken.then_some(*message))
}
