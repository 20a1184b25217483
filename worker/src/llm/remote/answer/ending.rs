//! The table of finish reasons. They come from DeepSeek's API reference, and from the sources of vLLM, SGLang and
//! LiteLLM, which lists those of the vendors.

use serde_json::Value;

use crate::llm::remote::refusal::{RefusalKind, ServerRefusal};

/// What a finish reason says about an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AnswerEnding {
    Complete,
    /// Complete, if the answer has a tool call.
    ToolCall,
    /// The model wrote something that the server rejected. That is its answer, so the call is not retried.
    Malformed,
    /// Cut off at `max_tokens`.
    TokenLimit,
    /// Cut off earlier. That includes a loop, which would have reached the limit if the server had not detected it.
    CutOff,
    Filtered,
    ProviderFailure,
}

/// Reasons that say nothing, such as Gemini's `OTHER`, are left out, so that a run warns of them.
#[rustfmt::skip]
const REASONS: &[(AnswerEnding, &[&str])] = &[
    (AnswerEnding::Complete, &["stop", "stop_sequence", "end_turn", "eos", "eos_token", "complete"]),
    (AnswerEnding::ToolCall, &["tool_calls", "tool_call", "tool_use", "function_call"]),
    (AnswerEnding::Malformed, &["malformed_function_call", "malformed_response", "function_call_filter"]),
    (AnswerEnding::Malformed, &["malformed_tool_use", "malformed_model_output", "unexpected_tool_call", "too_many_tool_calls"]),
    (AnswerEnding::TokenLimit, &["length", "max_tokens", "max_output_tokens", "model_length"]),
    (AnswerEnding::CutOff, &["repetition", "model_context_window_exceeded", "pause_turn", "compaction", "continuation"]),
    (AnswerEnding::Filtered, &["content_filter", "content_filtered", "refusal", "sensitive", "guardrail_intervened", "error_toxic"]),
    (AnswerEnding::Filtered, &["safety", "recitation", "prohibited_content", "blocklist", "spii", "language", "escalation"]),
    (AnswerEnding::ProviderFailure, &["error", "abort", "aborted", "network_error", "insufficient_system_resource", "timeout"]),
];

impl AnswerEnding {
    /// Returns `None` for an unknown reason.
    pub(super) fn from_reason(reason: &str) -> Option<Self> {
        // Gemini adds a detail, as in `content_filter: RECITATION`.
        let name = reason.split(':').next()?.to_ascii_lowercase();
        let row = REASONS.iter().find(|(_, names)| names.contains(&name.as_str()));
        row.map(|(ending, _)| *ending)
    }
}

/// Returns the provider's own reason for an abnormal end of a choice. OpenRouter turns a malformed tool call into
/// `error`, and LiteLLM turns a provider's failure into `stop`.
pub(in crate::llm::remote) fn native_reason(choice: &Value) -> Option<&str> {
    let places = [choice, &choice["provider_specific_fields"]];
    let named = places
        .iter()
        .find_map(|place| place["native_finish_reason"].as_str());
    if named.is_some_and(is_abnormal) {
        return named;
    }

    let error = choice.get("error")?;
    match ServerRefusal::from_json(error).meaning() {
        RefusalKind::Ended(reason) => Some(reason),
        RefusalKind::Filtered => Some("content_filter"),
        _ => None,
    }
}

/// Whether a reason is known, and says that the answer is not complete.
pub(in crate::llm::remote) fn is_abnormal(reason: &str) -> bool {
    AnswerEnding::from_reason(reason)
        .is_some_and(|ending| !matches!(ending, AnswerEnding::Complete | AnswerEnding::ToolCall))
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::ApiFormat::{self, Chat, Messages, Responses};
    use roundhouse_proto::FinishReason::{self, ContentFilter, Length, Stop};
    use serde_json::{Value, json};

    use super::AnswerEnding;
    use crate::llm::remote::answer::AnswerBuilder;
    use crate::llm::remote::{DeliveryMode, format};

    /// Ends a stream that had a program in its reasoning. Returns the finish reason and whether that program is
    /// judged, or `None` if the try failed.
    fn outcome(api: ApiFormat, last: &Value) -> Option<(FinishReason, bool)> {
        let mut builder = AnswerBuilder::default();
        builder.parts.reasoning.push_str("```python\nprint(1)\n```");
        builder.add_chunk(format::for_api(api), &last.to_string()).ok()?;
        let answer = builder.end(DeliveryMode::Stream).ok()?;
        Some((answer.finish, !answer.text.is_empty()))
    }

    #[test]
    fn reason_means_the_same_in_every_api_and_behind_proxies() {
        for (reason, expected) in [
            ("network_error", None),
            ("aborted", None),
            ("repetition", Some(Length)),
            ("model_context_window_exceeded", Some(Length)),
            ("sensitive", Some(ContentFilter)),
            ("RECITATION", Some(ContentFilter)),
            ("content_filter: OTHER", Some(ContentFilter)),
            ("MALFORMED_FUNCTION_CALL", Some(Stop)),
            ("function_call_filter: MALFORMED_FUNCTION_CALL", Some(Stop)),
        ] {
            let open_router = json!({"finish_reason": "error", "native_finish_reason": reason});
            let lite_llm = json!({"finish_reason": "stop", "provider_specific_fields": {"native_finish_reason": reason}});
            for (api, last) in [
                (Chat, json!({"choices": [{"finish_reason": reason}]})),
                (Chat, json!({"choices": [open_router]})),
                (Chat, json!({"choices": [open_router], "error": {"code": 502}})),
                (Chat, json!({"choices": [lite_llm]})),
                (
                    Messages,
                    json!({"type": "message_delta", "delta": {"stop_reason": reason}}),
                ),
                (
                    Responses,
                    json!({"status": "incomplete", "incomplete_details": {"reason": reason}, "output": []}),
                ),
            ] {
                assert_eq!(
                    outcome(api, &last),
                    expected.map(|finish| (finish, false)),
                    "{last}"
                );
            }
        }
    }

    #[test]
    fn every_reason_of_deepseek_is_known() {
        for (reason, ending) in [
            ("stop", AnswerEnding::Complete),
            ("length", AnswerEnding::TokenLimit),
            ("content_filter", AnswerEnding::Filtered),
            ("tool_calls", AnswerEnding::ToolCall),
            ("insufficient_system_resource", AnswerEnding::ProviderFailure),
            ("aborted", AnswerEnding::ProviderFailure),
        ] {
            assert_eq!(AnswerEnding::from_reason(reason), Some(ending), "{reason}");
        }
    }

    #[test]
    fn details_of_a_choice_count_only_if_they_explain_its_end() {
        let blocked = json!({"code": 400, "message": "Gemini blocked the request: SAFETY"});
        for (choice, expected) in [
            (
                json!({"finish_reason": "error", "native_finish_reason": "STOP"}),
                None,
            ),
            (
                json!({"finish_reason": "error", "native_finish_reason": "new"}),
                None,
            ),
            (json!({"finish_reason": "error", "error": {"code": 502}}), None),
            (
                json!({"finish_reason": "error", "error": blocked}),
                Some((ContentFilter, false)),
            ),
            (json!({"finish_reason": "tool_calls"}), Some((Stop, false))),
            (json!({"finish_reason": "new"}), Some((Stop, true))),
        ] {
            assert_eq!(outcome(Chat, &json!({"choices": [choice]})), expected, "{choice}");
        }
    }
}
