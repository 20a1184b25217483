//! Anthropic's Messages API.
//!
//! Base URLs for this API usually omit `/v1`, because Anthropic's own clients append it.

use reqwest::RequestBuilder;
use roundhouse_runtime::endpoint::ANTHROPIC_ENDPOINT;
use serde_json::{Value, json};

use super::{JsonFields, WireFormat, items, message_of, relay, set, text};
use crate::llm::endpoint::RequestSecrets;
use crate::llm::relayed::RawFields;
use crate::llm::remote::RequestFailure;
use crate::llm::remote::adaptation::OptionalParameter;
use crate::llm::remote::answer::AnswerBuilder;
use crate::llm::remote::request::ModelRequest;

/// The version of the API.
const VERSION: &str = "2023-06-01";
/// The smallest thinking budget that the API accepts, in tokens.
const BUDGET_MIN: u64 = 1_024;
/// The thinking budget for each effort level, as a percentage of `max_tokens`. Used for models without adaptive
/// thinking.
const BUDGETS: [(&str, u64); 5] = [
    ("low", 20),
    ("medium", 50),
    ("high", 80),
    ("xhigh", 90),
    ("max", 95),
];

pub(super) struct MessagesFormat;

impl WireFormat for MessagesFormat {
    fn path(&self) -> &'static str {
        "/v1/messages"
    }

    fn models_path(&self) -> &'static str {
        "/v1/models"
    }

    fn headers(&self, request: RequestBuilder, secrets: RequestSecrets<'_>) -> RequestBuilder {
        let request = request.header("anthropic-version", VERSION);

        // Older Anthropic clients send the key in this header, and some third-party servers look only there.
        let request = match secrets.key {
            Some(key) if !secrets.url.is_at(ANTHROPIC_ENDPOINT) => request.header("x-api-key", key.plain()),
            Some(_) | None => request,
        };
        secrets.authorize(request)
    }

    fn write_prompt(&self, request: &ModelRequest<'_>, fields: &mut JsonFields) {
        if let Some(system) = request.call.system() {
            set(fields, "system", system);
        }
        let messages: Vec<Value> = request.call.messages.iter().map(message_of).collect();
        set(fields, "messages", messages);
    }

    fn relay(&self, messages: &[Value], fields: &mut RawFields) {
        relay::to_messages(messages, fields);
    }

    fn write_parameters(&self, request: &ModelRequest<'_>, fields: &mut JsonFields) {
        set(fields, "max_tokens", request.max_tokens);

        let Some(effort) = request.effort() else {
            return;
        };
        if effort == "none" {
            set(fields, "thinking", json!({"type": "disabled"}));
            return;
        }

        // If an effort level has no matching thinking budget, always send the level itself, so that the server can
        // reject it.
        let percent = BUDGETS.iter().find(|(level, _)| effort == level);
        if request.sends(OptionalParameter::Effort) || percent.is_none() {
            set(fields, "output_config", json!({"effort": effort}));
        }

        let is_adaptive =
            request.sends(OptionalParameter::AdaptiveThinking) && request.sends(OptionalParameter::Effort);
        let mut thinking = match percent {
            Some((_, percent)) if !is_adaptive => {
                // A limit that the run has raised makes room for the answer, and is no order to think for longer.
                let former_limit = request.call.limit_range.map_or(u32::MAX, |range| range.former);
                let budget = u64::from(request.max_tokens.min(former_limit)) * percent / 100;
                json!({"type": "enabled", "budget_tokens": budget.max(BUDGET_MIN)})
            }
            Some(_) | None => json!({"type": "adaptive"}),
        };
        if request.sends(OptionalParameter::ReasoningSummary) {
            thinking["display"] = "summarized".into();
        }
        set(fields, "thinking", thinking);
    }

    fn read(&self, piece: &Value, answer: &mut AnswerBuilder) -> Result<(), RequestFailure> {
        answer.is_reasoning_marked = true;

        match text(piece, "type") {
            "message_start" => answer.first_counts = piece["message"]["usage"].clone(),
            "content_block_start" => read_block(&piece["content_block"], &piece["index"], answer),
            "content_block_delta" => read_block(&piece["delta"], &piece["index"], answer),
            "message_delta" => {
                answer.set_finish_reason(text(&piece["delta"], "stop_reason"));
                // The token counts in this event are cumulative, but the counts for the prompt may be missing.
                let counts = merge_counts(&answer.first_counts, &piece["usage"]);
                answer.count(&counts);
            }
            "message_stop" => answer.is_over = true,
            "message" | "" if piece["content"].is_array() => {
                answer.has_body = true;
                for block in items(piece, "content") {
                    read_block(block, &Value::Null, answer);
                }
                answer.set_finish_reason(text(piece, "stop_reason"));
                answer.count(&piece["usage"]);
            }
            "" => return Err(RequestFailure::OtherForm),
            _ => {}
        }
        Ok(())
    }
}

/// Merges two objects of token counts. A later count replaces an earlier one, unless it is null.
fn merge_counts(earlier: &Value, later: &Value) -> Value {
    [earlier, later]
        .into_iter()
        .filter_map(Value::as_object)
        .flatten()
        .filter(|(_, count)| !count.is_null())
        .map(|(name, count)| (name.clone(), count.clone()))
        .collect()
}

/// Adds a content block or a block delta to the answer. `index` is the block's number in a stream. Signature and
/// redacted-thinking blocks contain no text.
fn read_block(block: &Value, index: &Value, answer: &mut AnswerBuilder) {
    let parts = &mut answer.parts;
    match text(block, "type") {
        "text" | "text_delta" => parts.text.push_str(text(block, "text")),
        "tool_use" | "input_json_delta" => {
            // In a stream, a block starts with an empty input, and its deltas supply the real one.
            let input = block.get("input").filter(|input| **input != json!({}));
            let function = json!({"name": block["name"], "arguments": input.or(block.get("partial_json"))});
            let piece = json!({"index": index, "id": block["id"], "function": function});
            answer.tool_calls.add(&piece);
        }
        "thinking" | "thinking_delta" | "signature_delta" | "redacted_thinking" => {
            parts.reasoning.push_str(text(block, "thinking"));
            answer.tool_calls.add_thinking(block);
        }
        _ => {}
    }
}
