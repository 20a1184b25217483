//! OpenAI's Responses.
//!
//! Each call sends the whole conversation, and the server stores nothing, so that any replica can continue a session. The
//! last event of a stream has the whole response.

use serde_json::{Value, json};

use super::{Fields, WireFormat, items, message_of, set, text};
use crate::llm::remote::Fault;
use crate::llm::remote::adaptation::Parameter;
use crate::llm::remote::answer::{Gathered, Parts};
use crate::llm::remote::refusal::Refusal;
use crate::llm::remote::request::Request;

pub(super) struct Responses;

impl WireFormat for Responses {
    fn path(&self) -> &'static str {
        "/responses"
    }

    fn write_prompt(&self, request: &Request<'_>, fields: &mut Fields) {
        if let Some(system) = request.call.system() {
            set(fields, "instructions", system);
        }
        let input = request.call.messages.iter().map(|message| {
            let mut item = message_of(message);
            // OpenAI does not need it, but llama.cpp does.
            item["type"] = "message".into();
            item
        });
        set(fields, "input", Vec::from_iter(input));
    }

    fn write_parameters(&self, request: &Request<'_>, fields: &mut Fields) {
        set(fields, "max_output_tokens", request.max_tokens);
        set(fields, "store", false);
        if let Some(effort) = request.effort() {
            let mut reasoning = json!({"effort": effort});
            if request.sends(Parameter::ReasoningSummary) && effort != "none" {
                reasoning["summary"] = "auto".into();
            }
            set(fields, "reasoning", reasoning);
        }
    }

    fn read(&self, piece: &Value, answer: &mut Gathered) -> Result<(), Fault> {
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
            "" => return Err(Fault::OtherForm),
            _ => {}
        }
        Ok(())
    }
}

/// Reads a response that has ended.
fn read_response(response: &Value, answer: &mut Gathered) -> Result<(), Fault> {
    match text(response, "status") {
        "failed" => return Err(Fault::InAnswer(Refusal::of(&response["error"]))),
        "incomplete" => match text(&response["incomplete_details"], "reason") {
            "content_filter" => answer.ends_with("content_filter"),
            "max_output_tokens" | "max_tokens" | "" => answer.ends_with("length"),
            other => answer.cut_off_by(other),
        },
        "completed" | "" => {
            answer.ends_with("stop");
            // llama.cpp reports this status for an answer that it cut off, too.
            answer.may_be_cut_off = true;
        }
        other => return Err(Fault::broken_off(other)),
    }
    answer.is_over = true;
    answer.count(&response["usage"]);
    let whole = parts_of(items(response, "output"));
    let parts = &mut answer.parts;
    // Some proxies do not repeat what the events contained.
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

/// The content of the items of a response. Commentary before a final answer counts as reasoning.
fn parts_of(output: &[Value]) -> Parts {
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
    Parts {
        text: texts.join("\n\n"),
        reasoning: thoughts.join("\n\n"),
        refusal,
    }
}
