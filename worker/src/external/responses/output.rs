//! Formats a model's answer as a response of the Responses API, whole or as a stream of events.

use hyper::StatusCode;
use roundhouse_proto::{FinishReason, Usage};
use roundhouse_runtime::http_server::{HttpReply, http_reply};
use serde_json::{Value, json};

use super::input::VendorFields;
use crate::external::chat::take;
use crate::external::server::{RequestRefusal, json_reply};
use crate::llm::ModelReply;
use crate::llm::relayed::{RawFields, raw};

/// What a reply needs from its request.
#[derive(Debug)]
pub(in crate::external) struct ResponseFormat {
    is_stream: bool,
    /// The settings that every response repeats.
    settings: Value,
}

impl ResponseFormat {
    /// Reads the format from a request, and removes `stream`.
    pub(super) fn take_from(fields: &mut RawFields) -> Result<Self, RequestRefusal> {
        let mut settings = json!({"tools": [], "tool_choice": "auto", "parallel_tool_calls": true});
        for (name, value) in settings.as_object_mut().into_iter().flatten() {
            if let Some(given) = fields.get(name).and_then(|given| given.get().parse().ok()) {
                *value = given;
            }
        }
        let is_stream = take(fields, "stream")? == Some(true);
        Ok(Self { is_stream, settings })
    }

    /// Formats the reply. All of its ids derive from `id`, so that it is the same after a restart.
    pub(in crate::external) fn reply(&self, id: &str, model: &str, answer: &ModelReply) -> HttpReply {
        let created = json!({"id": format!("resp_{id}"), "object": "response", "created_at": 0, "model": model,
            "status": "in_progress", "output": [], "store": false, "error": null});
        let created = with(&self.settings, created);
        let (status, details) = match answer.finish {
            FinishReason::Stop => ("completed", Value::Null),
            FinishReason::Length => ("incomplete", json!({"reason": "max_output_tokens"})),
            FinishReason::ContentFilter => ("incomplete", json!({"reason": "content_filter"})),
        };
        let (output, usage) = (items_of(id, status, answer), answer.usage.map(usage_of));
        let ending =
            json!({"status": status, "incomplete_details": details, "output": output, "usage": usage});
        let response = with(&created, ending);
        if !self.is_stream {
            return json_reply(&response);
        }
        let mut events = vec![("created", json!({"response": created}))];
        events.extend(output.iter().enumerate().flat_map(events_of));
        events.push((status, json!({"response": response})));
        let events = events.iter().enumerate().map(|(n, (kind, event))| {
            let event = with(
                event,
                json!({"type": format!("response.{kind}"), "sequence_number": n}),
            );
            format!("event: response.{kind}\ndata: {event}\n\n")
        });
        http_reply(StatusCode::OK, "text/event-stream", String::from_iter(events))
    }
}

/// Returns the output items: the reasoning, the message and the function calls.
fn items_of(id: &str, status: &str, answer: &ModelReply) -> Vec<Value> {
    let (mut items, mut calls, mut vendor_fields) = (Vec::new(), Vec::new(), VendorFields::new());
    for (n, call) in answer.tool_calls.iter().enumerate() {
        calls.push(json!({"type": "function_call", "id": format!("fc_{id}_{n}"), "status": status,
            "call_id": call["id"], "name": call["function"]["name"], "arguments": call["function"]["arguments"]}));
        let mut others = call.as_object().cloned().unwrap_or_default();
        others.retain(|name, _| !matches!(name.as_str(), "id" | "type" | "function"));
        if !others.is_empty() {
            vendor_fields.insert(call["id"].as_str().unwrap_or_default().to_owned(), others);
        }
    }
    if answer.reasoning.is_some() || !vendor_fields.is_empty() {
        let summary = answer.reasoning.iter();
        let summary = Vec::from_iter(summary.map(|text| json!({"type": "summary_text", "text": text})));
        items.push(
            json!({"type": "reasoning", "id": format!("rs_{id}"), "summary": summary,
            "encrypted_content": raw(&vendor_fields).get()}),
        );
    }
    if calls.is_empty() || !answer.text.is_empty() {
        let part = json!({"type": "output_text", "text": answer.text, "annotations": []});
        items.push(
            json!({"type": "message", "id": format!("msg_{id}"), "status": status, "role": "assistant",
            "content": [part]}),
        );
    }
    [items, calls].concat()
}

/// Returns the events of one output item, each with its type. The item begins empty, and one delta fills it.
fn events_of((index, item): (usize, &Value)) -> Vec<(&'static str, Value)> {
    let part_events = |part: &Value, place: Value, kinds: [&'static str; 4]| {
        let empty = json!({"part": with(part, json!({"text": ""}))});
        let (delta, text) = (json!({"delta": part["text"]}), json!({"text": part["text"]}));
        let events = [empty, delta, text, json!({"part": part})].map(|event| with(&place, event));
        Vec::from_iter(kinds.into_iter().zip(events))
    };
    let (empty, filling) = match item["type"].as_str() {
        Some("message") => {
            let place = json!({"content_index": 0, "logprobs": []});
            let kinds = [
                "content_part.added",
                "output_text.delta",
                "output_text.done",
                "content_part.done",
            ];
            let empty = json!({"content": [], "status": "in_progress"});
            (empty, part_events(&item["content"][0], place, kinds))
        }
        Some("reasoning") => {
            let kinds = [
                "reasoning_summary_part.added",
                "reasoning_summary_text.delta",
                "reasoning_summary_text.done",
                "reasoning_summary_part.done",
            ];
            let part = item["summary"].get(0);
            let events = part.map(|part| part_events(part, json!({"summary_index": 0}), kinds));
            let empty = json!({"summary": [], "encrypted_content": null});
            (empty, events.unwrap_or_default())
        }
        _ => {
            let (name, arguments) = (&item["name"], &item["arguments"]);
            let events = vec![
                ("function_call_arguments.delta", json!({"delta": arguments})),
                (
                    "function_call_arguments.done",
                    json!({"name": name, "arguments": arguments}),
                ),
            ];
            (json!({"arguments": "", "status": "in_progress"}), events)
        }
    };
    let added = ("output_item.added", json!({"item": with(item, empty)}));
    let events = [
        vec![added],
        filling,
        vec![("output_item.done", json!({"item": item}))],
    ];
    let place = json!({"output_index": index, "item_id": item["id"]});
    let events = events.into_iter().flatten();
    events.map(|(kind, event)| (kind, with(&place, event))).collect()
}

fn usage_of(usage: Usage) -> Value {
    json!({
        "input_tokens": usage.input,
        "output_tokens": usage.output,
        "total_tokens": usage.total(),
        "input_tokens_details": {"cached_tokens": usage.cached_input, "cache_write_tokens": usage.cache_write},
        "output_tokens_details": {"reasoning_tokens": usage.reasoning},
    })
}

/// Returns a copy of an object with the fields of `changes`.
fn with(object: &Value, mut changes: Value) -> Value {
    for (name, value) in object.as_object().into_iter().flatten() {
        if changes.get(name).is_none() {
            changes[name] = value.clone();
        }
    }
    changes
}
