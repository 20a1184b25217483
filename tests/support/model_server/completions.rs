//! OpenAI's text Completions API.

use serde_json::{Value, json};

use super::format::{EventStream, WireFormat, data, invalid, unknown_field};
use super::{Reply, Request, ScriptedResponse, chat};

const OBJECT: &str = "text_completion";
/// The fields of OpenAI, and some that vLLM and llama.cpp add.
const FIELDS: &str = "model prompt best_of echo frequency_penalty logit_bias logprobs max_tokens n presence_penalty seed \
                      stop stream stream_options suffix temperature top_p user repetition_penalty top_k min_p \
                      skip_special_tokens spaces_between_special_tokens preserved_tokens";
const STOPS_MAX: usize = 4;

pub(super) struct Completions;

impl WireFormat for Completions {
    fn reject(&self, request: &Request) -> Option<ScriptedResponse> {
        let (body, stops_n) = (&request.body, request.stop().len());
        if let Some(field) = unknown_field(body, FIELDS) {
            let message = format!("Unrecognized request argument supplied: {field}");
            Some(invalid(field, "unknown_parameter", &message))
        } else if stops_n > STOPS_MAX {
            let message = format!(
                "Invalid 'stop': array too long. Expected an array with maximum length {STOPS_MAX}, but got an array \
                 with length {stops_n} instead."
            );
            Some(invalid("stop", "array_above_max_length", &message))
        } else if !request.is_stream() && !body["stream_options"].is_null() {
            let message = "The 'stream_options' parameter is only allowed when 'stream' is enabled.";
            Some(invalid("stream_options", "invalid_value", message))
        } else {
            None
        }
    }

    fn whole(&self, request: &Request, reply: &Reply) -> Value {
        chat::whole(OBJECT, request, reply, choice(&reply.text, finish(reply)))
    }

    fn stream(&self, request: &Request, reply: &Reply) -> EventStream {
        let event = |piece: &String| data(&chat::object(OBJECT, request, reply, vec![choice(piece, None)]));
        EventStream {
            first: self.keep_alive(),
            content: reply.pieces(&reply.text).iter().map(event).collect(),
            finish: chat::finish(OBJECT, request, reply, choice("", finish(reply))),
            last: chat::DONE.to_owned(),
        }
    }
}

/// Returns the finish reason. This API has no refusals, so a refusal is reported as `content_filter`.
fn finish(reply: &Reply) -> Option<&str> {
    if reply.is_refusal {
        Some("content_filter")
    } else {
        reply.finish.as_deref()
    }
}

fn choice(text: &str, finish: Option<&str>) -> Value {
    json!({"index": 0, "text": text, "logprobs": null, "finish_reason": finish})
}
