//! OpenAI's Responses API.
//!
//! Each call sends the entire conversation and the server stores nothing, so any replica can continue a session. The
//! last event in a stream contains the complete response.

use serde_json::{Value, json};

use super::{JsonFields, WireFormat, items, message_of, relay, set, text};
use crate::llm::relayed::RawFields;
use crate::llm::remote::RequestFailure;
use crate::llm::remote::adaptation::OptionalParameter;
use crate::llm::remote::answer::{AnswerBuilder, AnswerParts};
use crate::llm::remote::refusal::ServerRefusal;
use crate::llm::remote::request::ModelRequest;

pub(super) struct ResponsesFormat;

impl WireFormat for ResponsesFormat {
    fn path(&self) -> &'static str {
        "/responses"
    }

    fn write_prompt(&self, request: &ModelRequest<'_>, fields: &mut JsonFields) {
        if let Some(system) = request.call.system() {
            set(fields, "instructions", system);
        }
        let input = request.call.messages.iter().map(|message| {
            let mut item = message_of(message);
            // OpenAI does not require this field, but llama.cpp does.
            item["type"] = "message".into();
            item
        });
        set(fields, "input", Vec::from_iter(input));
    }

    fn relay(&self, messages: &[Value], fields: &mut RawFields) {
        relay::to_responses(messages, fields);
    }

    fn write_parameters(&self, request: &ModelRequest<'_>, fields: &mut JsonFields) {
        set(fields, "max_output_tokens", request.max_tokens);
        set(fields, "store", false);
        if let Some(effort) = request.effort() {
            let mut reasoning = json!({"effort": effort});
            if request.sends(OptionalParameter::ReasoningSummary) && effort != "none" {
                reasoning["summary"] = "auto".into();
            }
            set(fields, "reasoning", reasoning);
        }
    }

    fn read(&self, piece: &Value, answer: &mut AnswerBuilder) -> Result<(), RequestFailure> {
        answer.is_reasoning_marked = true;
        let (parts, delta) = (&mut answer.parts, text(piece, "delta"));
        match text(piece, "type") {
            "response.output_text.delta" => parts.text.push_str(delta),
            "response.refusal.delta" => parts.refusal.push_str(delta),
            "response.reasoning_text.delta" | "response.reasoning_summary_text.delta" => {
                parts.reasoning.push_str(delta);
            }
            "response.completed" | "response.incomplete" | "response.failed" => {
                return read_response(&piece["response"], answer);
            }
            "" if piece["output"].is_array() => return read_response(piece, answer),
            "" => return Err(RequestFailure::OtherForm),
            _ => {}
        }
        Ok(())
    }
}

/// Reads a finished response.
fn read_response(response: &Value, answer: &mut AnswerBuilder) -> Result<(), RequestFailure> {
    match text(response, "status") {
        "failed" => return Err(RequestFailure::InAnswer(ServerRefusal::of(&response["error"]))),
        "incomplete" => match text(&response["incomplete_details"], "reason") {
            "content_filter" => answer.set_finish_reason("content_filter"),
            "max_output_tokens" | "max_tokens" | "" => answer.set_finish_reason("length"),
            other => answer.cut_off_by(other),
        },
        "completed" | "" => {
            answer.set_finish_reason("stop");
            // llama.cpp reports this status even for an answer that it truncated.
            answer.may_be_cut_off = true;
        }
        other => return Err(RequestFailure::broken_off(other)),
    }
    answer.is_over = true;
    answer.count(&response["usage"]);
    let output = items(response, "output").iter();
    for call in output.filter(|item| item["type"] == "function_call") {
        let function = json!({"name": call["name"], "arguments": call["arguments"]});
        answer
            .tool_calls
            .add(&json!({"id": call["call_id"], "function": function}));
    }
    let whole = parts_of(items(response, "output"));
    let parts = &mut answer.parts;
    // Some proxies do not repeat the streamed content in the final event.
    for (part, repeated) in [
        (&mut parts.text, whole.text),
        (&mut parts.reasoning, whole.reasoning),
        (&mut parts.refusal, whole.refusal),
    ] {
        if !repeated.is_empty() {
            *part = repeated;
        }
    }
    Ok(())
}

/// Collects the content of a response's output items. Commentary messages that precede a final answer count as
/// reasoning.
fn parts_of(output: &[Value]) -> AnswerParts {
    let has_final = output.iter().any(|item| item["phase"] == "final_answer");
    let (mut texts, mut thoughts, mut refusal) = (Vec::new(), Vec::new(), String::new());
    for item in output {
        let content = items(item, "content").iter();
        let of_content: String = content.clone().map(|part| text(part, "text")).collect();
        refusal.extend(content.map(|part| text(part, "refusal")));
        match text(item, "type") {
            "message" if has_final && item["phase"] == "commentary" => thoughts.push(of_content),
            "message" => texts.push(of_content),
            "reasoning" if of_content.is_empty() => {
                thoughts.extend(
                    items(item, "summary")
                        .iter()
                        .map(|part| text(part, "text").to_owned()),
                );
            }
            "reasoning" => thoughts.push(of_content),
            _ => {}
        }
    }
    AnswerParts {
        text: texts.join("\n\n"),
        reasoning: thoughts.join("\n\n"),
        refusal,
    }
}
