//! Assembles the tool calls of an answer from their pieces, in the format of the Chat Completions API.

use serde_json::{Map, Value, json};

/// The field of the first tool call that carries Claude's signed thinking blocks. The Messages API needs them back with
/// the tool results, and a client that returns the message as it got it keeps the field.
pub(super) const THINKING_FIELD: &str = "thinking_blocks";

/// The tool calls received so far.
#[derive(Debug, Default)]
pub(super) struct ToolCallBuilder {
    calls: Vec<PartialCall>,
    thinking: Vec<Value>,
    /// The total size of the pieces, in bytes.
    pub(super) bytes: usize,
}

#[derive(Debug, Default)]
struct PartialCall {
    /// The number by which a stream refers to the call.
    index: Option<u64>,
    id: String,
    name: String,
    arguments: String,
    /// Fields that a vendor adds and expects back, such as Gemini's `extra_content`.
    others: Map<String, Value>,
}

impl ToolCallBuilder {
    /// Adds a complete tool call, or a delta of one.
    pub(super) fn add(&mut self, piece: &Value) {
        self.bytes += piece.to_string().len();
        let text = |path| piece.pointer(path).and_then(Value::as_str).unwrap_or_default();
        let (id, name, index) = (text("/id"), text("/function/name"), piece["index"].as_u64());
        // Some servers give every call the same index or none, so a new id or a new name also begins a call.
        let is_continued = |call: &PartialCall| {
            let is_same = |new: &str, old: &str| new.is_empty() || old.is_empty() || new == old;
            is_same(id, &call.id) && is_same(name, &call.name) && (index.is_some() || name.is_empty())
        };
        let last = self.calls.iter().rposition(|call| call.index == index);
        let at = last
            .filter(|at| is_continued(&self.calls[*at]))
            .unwrap_or_else(|| {
                self.calls.push(PartialCall::default());
                self.calls.len() - 1
            });
        let call = &mut self.calls[at];
        call.index = index;
        for (field, new) in [(&mut call.id, id), (&mut call.name, name)] {
            if field.is_empty() {
                field.push_str(new);
            }
        }
        match &piece["function"]["arguments"] {
            Value::Null => {}
            Value::String(arguments) => call.arguments.push_str(arguments),
            parsed => call.arguments = parsed.to_string(),
        }
        let others = piece.as_object().into_iter().flatten();
        let others =
            others.filter(|(name, _)| !matches!(name.as_str(), "index" | "id" | "type" | "function"));
        call.others
            .extend(others.map(|(name, value)| (name.clone(), value.clone())));
    }

    /// Adds a thinking block of the Messages API, or a delta of the last one.
    pub(super) fn add_thinking(&mut self, piece: &Value) {
        let field = match piece["type"].as_str() {
            Some("thinking_delta") => "thinking",
            Some("signature_delta") => "signature",
            _ => {
                self.bytes += piece.to_string().len() - piece["thinking"].as_str().map_or(0, str::len);
                return self.thinking.push(piece.clone());
            }
        };
        let added = piece[field].as_str().unwrap_or_default();
        // The thinking itself already counts as the answer's reasoning.
        self.bytes += if field == "signature" { added.len() } else { 0 };
        match self.thinking.last_mut().map(|block| &mut block[field]) {
            Some(Value::String(text)) => text.push_str(added),
            Some(missing) => *missing = added.into(),
            None => {}
        }
    }

    /// Returns the complete calls.
    pub(super) fn finish(mut self) -> Vec<Value> {
        if let Some(first) = self.calls.first_mut().filter(|_| !self.thinking.is_empty()) {
            first
                .others
                .insert(THINKING_FIELD.to_owned(), self.thinking.into());
        }
        let calls = self.calls.into_iter().filter(|call| !call.name.is_empty());
        let complete = |(n, call): (usize, PartialCall)| {
            let mut fields = Value::Object(call.others);
            fields["id"] = match call.id.is_empty() {
                true => format!("call_{n}").into(),
                false => call.id.into(),
            };
            let arguments = Some(&*call.arguments).filter(|text| !text.is_empty());
            fields["type"] = "function".into();
            fields["function"] = json!({"name": call.name, "arguments": arguments.unwrap_or("{}")});
            fields
        };
        calls.enumerate().map(complete).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assembled(pieces: &Value) -> Vec<Value> {
        let mut calls = ToolCallBuilder::default();
        for piece in pieces.as_array().into_iter().flatten() {
            calls.add(piece);
        }
        calls.finish()
    }

    fn call(id: &str, name: &str, arguments: &str) -> Value {
        json!({"id": id, "type": "function", "function": {"name": name, "arguments": arguments}})
    }

    #[test]
    fn interleaved_deltas_follow_their_index() {
        let pieces = json!([
            {"index": 0, "id": "a", "type": "function", "function": {"name": "f", "arguments": ""}},
            {"index": 1, "id": "b", "function": {"name": "g"}},
            {"index": 0, "function": {"arguments": "{\"x\":"}},
            {"index": 0, "id": "a", "function": {"name": null, "arguments": "1}"}},
        ]);
        assert_eq!(
            assembled(&pieces),
            [call("a", "f", r#"{"x":1}"#), call("b", "g", "{}")]
        );
    }

    #[test]
    fn calls_without_distinct_indexes_stay_apart() {
        let same_index = json!([
            {"index": 0, "id": "a", "function": {"name": "f", "arguments": "1"}},
            {"index": 0, "id": "b", "function": {"name": "f", "arguments": "2"}},
        ]);
        assert_eq!(assembled(&same_index), [call("a", "f", "1"), call("b", "f", "2")]);
        let no_index = json!([
            {"function": {"name": "f", "arguments": {"x": 1}}},
            {"function": {"name": "f", "arguments": "2"}, "extra_content": "signature"},
        ]);
        let mut second = call("call_1", "f", "2");
        second["extra_content"] = "signature".into();
        assert_eq!(assembled(&no_index), [call("call_0", "f", r#"{"x":1}"#), second]);
    }
}
