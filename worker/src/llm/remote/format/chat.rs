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
        let system = request.call.system();
        let system = system.map(|content| json!({"role": "system", "content": content}));
        let messages = request.call.messages.iter().map(message_of);
        set(
            fields,
            "messages",
            Vec::from_iter(system.into_iter().chain(messages)),
        );
    }

    fn write_parameters(&self, request: &ModelRequest<'_>, fields: &mut JsonFields) {
        let limit = match request.sends(OptionalParameter::MaxTokens) {
            true => "max_tokens",
            false => "max_completion_tokens",
        };
        set(fields, limit, request.max_tokens);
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
            // Complete tool calls replace any deltas, since some servers send both.
            let complete = items(&choice["message"], "tool_calls");
            if !complete.is_empty() && items(&choice["delta"], "tool_calls").is_empty() {
                answer.tool_calls = ToolCallBuilder::default();
                complete.iter().for_each(|call| answer.tool_calls.add(call));
            }
            for piece in items(&choice["delta"], "tool_calls") {
                answer.tool_calls.add(piece);
            }
            let (delta, message) = (parts_of(&choice["delta"]), parts_of(&choice["message"]));
            answer.has_deltas |= !delta.is_empty();
            answer.parts.append(&delta);
            // `message` holds either the complete answer or a chunk that the server did not label as a delta. Some
            // servers repeat the answer after the deltas.
            if !answer.has_deltas {
                answer.parts.append(&message);
            } else if !message.is_empty() && (delta.is_empty() || answer.has_reason()) {
                answer.parts.reconcile(message);
            }
        })
    }

    fn read_token(&self, json: &str, answer: &mut AnswerBuilder) -> Option<()> {
        let [choice] = serde_json::from_str::<TokenEvent>(json).ok()?.choices;
        let delta = choice.delta.filter(|_| choice.index == 0)?;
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

fn is_deepseek(endpoint: &Endpoint) -> bool {
    endpoint.name.endpoint().as_str() == DEEPSEEK_ENDPOINT || endpoint.url.is_at(DEEPSEEK_ENDPOINT)
}

/// Writes the parameters that the chat API shares with the text completions API.
pub(super) fn write_usage_and_seed(request: &ModelRequest<'_>, fields: &mut JsonFields) {
    if request.is_stream() && request.sends(OptionalParameter::StreamOptions) {
        set(fields, "stream_options", json!({"include_usage": true}));
    }
    if let Some(seed) = request.seed().filter(|_| request.sends(OptionalParameter::Seed)) {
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
        answer.set_finish_reason(ending::native_reason(choice).unwrap_or(text(choice, "finish_reason")));
        read(choice, answer);
    }
    Ok(())
}

/// The content of a delta or a message.
fn parts_of(message: &Value) -> AnswerParts {
    let mut parts = AnswerParts::default();
    parts.text.push_str(text(message, "content"));
    // Mistral sends the content as a list of text and reasoning parts.
    for part in items(message, "content") {
        parts.text.push_str(text(part, "text"));
        let thoughts = items(part, "thinking").iter();
        parts
            .reasoning
            .extend(thoughts.map(|thought| text(thought, "text")));
    }
    // If a server sends both fields, they contain the same text.
    let reasoning = message["reasoning_content"].as_str();
    parts
        .reasoning
        .push_str(reasoning.unwrap_or_else(|| text(message, "reasoning")));
    parts.refusal.push_str(text(message, "refusal"));
    parts
}
