//! OpenAI's Chat Completions API.
//!
//! Nearly every server supports this API, but servers differ in where they put usage and reasoning.

use roundhouse_runtime::endpoint::DEEPSEEK_ENDPOINT;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{JsonFields, WireFormat, items, message_of, set, text};
use crate::llm::endpoint::Endpoint;
use crate::llm::remote::RequestFailure;
use crate::llm::remote::adaptation::OptionalParameter;
use crate::llm::remote::answer::{AnswerBuilder, AnswerParts, ending};
use crate::llm::remote::request::ModelRequest;
use crate::llm::remote::tool_calls::ToolCallBuilder;

pub(super) struct ChatFormat;

impl WireFormat for ChatFormat {
    fn path(&self) -> &'static str {
        "/chat/completions"
    }

    fn write_prompt(&self, request: &ModelRequest<'_>, fields: &mut JsonFields) {
        let mut messages = Vec::new();
        if let Some(content) = request.call.system() {
            messages.push(json!({"role": "system", "content": content}));
        }
        messages.extend(request.call.messages.iter().map(message_of));

        set(fields, "messages", messages);
    }

    fn write_parameters(&self, request: &ModelRequest<'_>, fields: &mut JsonFields) {
        write_limits(request, fields);
        write_usage_and_seed(request, fields);

        match request.effort() {
            // DeepSeek has no `none` effort level. Instead, it has a separate parameter that disables thinking.
            Some(effort) if effort == "none" && is_deepseek(request.endpoint) => {
                set(fields, "thinking", json!({"type": "disabled"}));
            }
            Some(effort) => set(fields, "reasoning_effort", effort.clone()),
            None => {}
        }
    }

    fn read(&self, piece: &Value, answer: &mut AnswerBuilder) -> Result<(), RequestFailure> {
        read_choices(piece, answer, |choice, answer| {
            read_tool_calls(choice, answer);
            read_content(choice, answer);
        })
    }

    fn read_token(&self, json: &str, answer: &mut AnswerBuilder) -> Option<()> {
        let [choice] = serde_json::from_str::<TokenEvent>(json).ok()?.choices;
        if choice.index != 0 {
            return None;
        }

        let delta = choice.delta?;
        let parts = AnswerParts {
            text: delta.content.unwrap_or_default(),
            reasoning: delta.reasoning_content.or(delta.reasoning).unwrap_or_default(),
            refusal: String::new(),
        };

        answer.has_body = true;
        answer.has_deltas |= !parts.is_empty();
        answer.parts.append(&parts);
        Some(())
    }
}

/// An event that only adds text. Every other field that has a meaning is listed with the type `()`, so that parsing
/// fails unless it is null or missing.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenEvent {
    choices: [TokenChoice; 1],
    usage: (),
    error: (),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenChoice {
    index: u64,
    delta: Option<TokenDelta>,
    finish_reason: (),
    native_finish_reason: (),
    provider_specific_fields: (),
    message: (),
    usage: (),
    error: (),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenDelta {
    content: Option<String>,
    reasoning_content: Option<String>,
    reasoning: Option<String>,
    refusal: (),
    tool_calls: (),
}

fn write_limits(request: &ModelRequest<'_>, fields: &mut JsonFields) {
    if !request.sends(OptionalParameter::MaxTokens) {
        set(fields, "max_completion_tokens", request.max_tokens);
        return;
    }

    let second_limit = request
        .second_limit
        .filter(|_| request.sends(OptionalParameter::SecondLimit));
    if second_limit.is_none() || request.sends(OptionalParameter::FirstLimit) {
        set(fields, "max_tokens", request.max_tokens);
    }
    if let Some(limit) = second_limit {
        set(fields, "max_completion_tokens", limit);
    }
}

fn is_deepseek(endpoint: &Endpoint) -> bool {
    endpoint.name.endpoint().as_str() == DEEPSEEK_ENDPOINT || endpoint.url.is_at(DEEPSEEK_ENDPOINT)
}

/// Writes the parameters that the chat API shares with the text completions API.
pub(super) fn write_usage_and_seed(request: &ModelRequest<'_>, fields: &mut JsonFields) {
    if request.is_stream() && request.sends(OptionalParameter::StreamOptions) {
        set(fields, "stream_options", json!({"include_usage": true}));
    }
    if request.sends(OptionalParameter::Seed)
        && let Some(seed) = request.seed()
    {
        set(fields, "seed", seed.clone());
    }
}

/// Reads the fields that the chat API shares with the text completions API: the usage and the first choice's finish
/// reason. The callback `read` adds that choice's content to the answer.
pub(super) fn read_choices(
    piece: &Value,
    answer: &mut AnswerBuilder,
    read: impl Fn(&Value, &mut AnswerBuilder),
) -> Result<(), RequestFailure> {
    if !matches!(piece["choices"], Value::Array(_) | Value::Null) {
        return Err(RequestFailure::unreadable("`choices` is not a list"));
    }

    answer.count(&piece["usage"]);
    let is_first = |choice: &&Value| choice["index"].as_u64().unwrap_or(0) == 0;
    for choice in items(piece, "choices").iter().filter(is_first) {
        answer.has_body = true;
        answer.count(&choice["usage"]);
        let reason = ending::native_reason(choice).unwrap_or(text(choice, "finish_reason"));
        answer.set_finish_reason(reason);
        read(choice, answer);
    }
    Ok(())
}

fn read_tool_calls(choice: &Value, answer: &mut AnswerBuilder) {
    let complete = items(&choice["message"], "tool_calls");
    let deltas = items(&choice["delta"], "tool_calls");

    // Complete tool calls replace any deltas, since some servers send both.
    if !complete.is_empty() && deltas.is_empty() {
        answer.tool_calls = ToolCallBuilder::default();
        for call in complete {
            answer.tool_calls.add(call);
        }
    }
    for delta in deltas {
        answer.tool_calls.add(delta);
    }
}

fn read_content(choice: &Value, answer: &mut AnswerBuilder) {
    let delta = parts_of(&choice["delta"]);
    answer.has_deltas |= !delta.is_empty();
    answer.parts.append(&delta);

    // `message` holds either the complete answer or a chunk that the server did not label as a delta. Some servers
    // repeat the answer after the deltas.
    let message = parts_of(&choice["message"]);
    if !answer.has_deltas {
        answer.parts.append(&message);
    } else if !message.is_empty() && (delta.is_empty() || answer.has_reason()) {
        answer.parts.reconcile(message);
    }
}

/// The content of a delta or a message.
fn parts_of(message: &Value) -> AnswerParts {
    let mut parts = AnswerParts::default();
    parts.text.push_str(text(message, "content"));

    // Mistral sends the content as a list of text and reasoning parts.
    for part in items(message, "content") {
        parts.text.push_str(text(part, "text"));
        for thought in items(part, "thinking") {
            parts.reasoning.push_str(text(thought, "text"));
        }
    }

    // If a server sends both fields, they contain the same text.
    let reasoning = message["reasoning_content"]
        .as_str()
        .unwrap_or_else(|| text(message, "reasoning"));
    parts.reasoning.push_str(reasoning);
    parts.refusal.push_str(text(message, "refusal"));
    parts
}
