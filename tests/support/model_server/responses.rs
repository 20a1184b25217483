//! OpenAI's Responses API.

use serde_json::{Value, json};

use super::format::{EventStream, WireFormat, invalid, is_among, named, unknown_field};
use super::{ReasoningVisibility, Reply, Request, ScriptedResponse, ServerFault, Tokens};

const FIELDS: &str = "model input instructions background conversation include max_output_tokens max_tool_calls metadata \
                      parallel_tool_calls previous_response_id prompt prompt_cache_key prompt_cache_options \
                      prompt_cache_retention reasoning safety_identifier service_tier store stream stream_options \
                      temperature text tool_choice tools top_logprobs top_p truncation user";
const EFFORTS: &str = "none minimal low medium high xhigh max";
const OUTPUT_TOKENS_MIN: u64 = 16;

pub(super) struct Responses;

impl WireFormat for Responses {
    fn reject(&self, request: &Request) -> Option<ScriptedResponse> {
        let body = &request.body;
        let unknown = [
            ("", body, FIELDS),
            ("reasoning.", &body["reasoning"], "effort summary context mode"),
            ("stream_options.", &body["stream_options"], "include_obfuscation"),
        ];
        for (prefix, object, known) in unknown {
            if let Some(field) = unknown_field(object, known) {
                let param = format!("{prefix}{field}");
                return Some(invalid(
                    &param,
                    "unknown_parameter",
                    &format!("Unknown parameter: '{param}'."),
                ));
            }
        }
        if !is_among(&body["reasoning"]["effort"], EFFORTS) {
            let message = format!(
                "Invalid value: {}. Supported values are: {EFFORTS}.",
                body["reasoning"]["effort"]
            );
            return Some(invalid("reasoning.effort", "invalid_value", &message));
        }
        let too_few = body["max_output_tokens"]
            .as_u64()
            .filter(|n| *n < OUTPUT_TOKENS_MIN)?;
        let message = format!(
            "Invalid 'max_output_tokens': integer below minimum value. Expected a value >= {OUTPUT_TOKENS_MIN}, but got \
             {too_few} instead."
        );
        Some(invalid("max_output_tokens", "integer_below_min_value", &message))
    }

    fn whole(&self, request: &Request, reply: &Reply) -> Value {
        let tokens = Tokens::of(request, reply);
        let mut response = response(reply.model(request), status(reply));
        response["incomplete_details"] = json!(incomplete(reply).map(|reason| json!({"reason": reason})));
        response["output"] = items(request, reply).iter().map(OutputItem::finished).collect();
        response["usage"] = json!({
            "input_tokens": tokens.input,
            "input_tokens_details": {"cached_tokens": tokens.cached, "cache_write_tokens": tokens.cache_write},
            "output_tokens": tokens.output,
            "output_tokens_details": {"reasoning_tokens": tokens.reasoning},
            "total_tokens": tokens.input + tokens.output,
        });
        response
    }

    fn stream(&self, request: &Request, reply: &Reply) -> EventStream {
        let mut events_n = 0;
        let mut event = |name: &str, mut event: Value| {
            event["sequence_number"] = json!(events_n);
            events_n += 1;
            named(&format!("response.{name}"), event)
        };
        let begun = json!({"response": response(reply.model(request), "in_progress")});
        let first = event("created", begun.clone()) + &event("in_progress", begun);
        let mut content = String::new();
        for (index, item) in items(request, reply).iter().enumerate() {
            content += &event(
                "output_item.added",
                json!({"output_index": index, "item": item.empty}),
            );
            if let Some((part, text)) = item.part {
                let mut add = |name: String, key: &str, value: Value| {
                    let mut fields = json!({"item_id": item.empty["id"], "output_index": index});
                    fields[format!("{}_index", part.list)] = json!(0);
                    fields[key] = value;
                    if name.starts_with("output_text") {
                        fields["logprobs"] = json!([]);
                    }
                    content += &event(&name, fields);
                };
                add(format!("{}.added", part.part_event), "part", part.with(""));
                for piece in reply.pieces(text) {
                    add(format!("{}.delta", part.text_event), "delta", json!(piece));
                }
                add(format!("{}.done", part.text_event), part.key, json!(text));
                add(format!("{}.done", part.part_event), "part", part.with(text));
            }
            content += &event(
                "output_item.done",
                json!({"output_index": index, "item": item.finished()}),
            );
        }
        let last = event(status(reply), json!({"response": self.whole(request, reply)}));
        EventStream {
            first,
            content,
            finish: String::new(),
            last,
        }
    }

    fn error_event(&self, stream: &EventStream, error: Value) -> String {
        let event = json!({"code": error["code"], "message": error["message"], "param": error["param"],
                           "sequence_number": next_number(stream)});
        named("error", event)
    }

    fn fault_event(&self, request: &Request, stream: &EventStream, fault: ServerFault) -> String {
        let (_, error) = self.fault(fault);
        let mut response = response(request.model(), "failed");
        response["error"] = json!({"code": error["code"], "message": error["message"]});
        named(
            "response.failed",
            json!({"response": response, "sequence_number": next_number(stream)}),
        )
    }
}

/// One kind of text in an output item, with the field and event names that it uses.
#[derive(Clone, Copy)]
struct ContentPart {
    kind: &'static str,
    /// The name of the array in the output item that contains this part.
    list: &'static str,
    /// Name of the part's field that contains the text.
    key: &'static str,
    part_event: &'static str,
    text_event: &'static str,
}

impl ContentPart {
    const TEXT: Self = Self::content("output_text", "text");
    const REFUSAL: Self = Self::content("refusal", "refusal");
    const REASONING: Self = Self::content("reasoning_text", "text");
    const SUMMARY: Self = Self {
        kind: "summary_text",
        list: "summary",
        key: "text",
        part_event: "reasoning_summary_part",
        text_event: "reasoning_summary_text",
    };

    const fn content(kind: &'static str, key: &'static str) -> Self {
        Self {
            kind,
            list: "content",
            key,
            part_event: "content_part",
            text_event: kind,
        }
    }

    fn with(self, text: &str) -> Value {
        let mut part = json!({"type": self.kind, self.key: text});
        if self.kind == Self::TEXT.kind {
            part["annotations"] = json!([]);
        }
        part
    }
}

/// An output item with at most one content part.
struct OutputItem<'a> {
    /// The item as it first appears in the stream, before it has any content.
    empty: Value,
    status: &'static str,
    part: Option<(ContentPart, &'a str)>,
}

impl OutputItem<'_> {
    fn finished(&self) -> Value {
        let mut item = self.empty.clone();
        item["status"] = json!(self.status);
        if let Some((part, text)) = self.part {
            item[part.list] = json!([part.with(text)]);
        }
        item
    }
}

fn items<'a>(request: &Request, reply: &'a Reply) -> Vec<OutputItem<'a>> {
    let mut items = Vec::new();
    if let Some(text) = reply.reasoning.as_deref() {
        let part = match reply.shown {
            ReasoningVisibility::Raw => Some(ContentPart::REASONING),
            ReasoningVisibility::Summary => request.body["reasoning"]["summary"]
                .is_string()
                .then_some(ContentPart::SUMMARY),
        };
        items.push(OutputItem {
            empty: json!({"id": "rs_1", "type": "reasoning", "summary": [], "content": []}),
            status: "completed",
            part: part.map(|part| (part, text)),
        });
    }
    // A response that is truncated during its reasoning has no message item.
    if !reply.text.is_empty() || incomplete(reply).is_none() {
        let part = if reply.is_refusal {
            ContentPart::REFUSAL
        } else {
            ContentPart::TEXT
        };
        items.push(OutputItem {
            empty: json!({"id": "msg_1", "type": "message", "role": "assistant", "status": "in_progress", "content": []}),
            status: status(reply),
            part: Some((part, reply.text.as_str())),
        });
    }
    items
}

fn incomplete(reply: &Reply) -> Option<&str> {
    match reply.finish.as_deref()? {
        "stop" => None,
        "length" => Some("max_output_tokens"),
        other => Some(other),
    }
}

fn status(reply: &Reply) -> &'static str {
    incomplete(reply).map_or("completed", |_| "incomplete")
}

/// A response without output.
fn response(model: &str, status: &str) -> Value {
    json!({"id": "resp_1", "object": "response", "created_at": 1, "model": model, "status": status,
           "error": null, "incomplete_details": null, "output": [], "usage": null,
           "parallel_tool_calls": true, "tool_choice": "auto", "tools": []})
}

/// Returns the sequence number for the first event after the content.
fn next_number(stream: &EventStream) -> usize {
    stream.unfinished().matches("\n\n").count()
}
