//! Tests of every error response that a vendor documents, and of some undocumented ones.

pub(super) mod documented;

use std::collections::BTreeSet;

use proptest::prelude::*;
use roundhouse_tests::fuzz::{corruptions, fuzz};
use serde_json::json;

use self::documented::DOCUMENTED;
use super::*;

fn meaning(status: u16, body: &str) -> RefusalKind {
    ServerRefusal::read(status, body.as_bytes(), None).meaning()
}

#[test]
fn documented_refusals_have_expected_meanings() {
    let wrong: Vec<_> = DOCUMENTED
        .iter()
        .map(|(vendor, status, body, expected)| (vendor, status, body, expected, meaning(*status, body)))
        .filter(|(.., expected, found)| *expected != found)
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn every_rule_has_a_documented_example() {
    let used: BTreeSet<usize> = DOCUMENTED
        .iter()
        .filter_map(|(_, status, body, _)| {
            let refusal = ServerRefusal::read(*status, body.as_bytes(), None);
            let message = refusal.message.to_ascii_lowercase();
            RULES
                .iter()
                .position(|rule| rule.matches(refusal.status, &refusal.codes, &message))
        })
        .collect();
    let unused: Vec<&rules::RefusalRule> = (0..RULES.len())
        .filter(|at| !used.contains(at))
        .map(|at| &RULES[at])
        .collect();
    assert!(unused.is_empty(), "{unused:#?}");
}

#[test]
fn status_alone_can_determine_the_meaning() {
    for (statuses, expected) in [
        (&[401, 402, 403][..], RefusalKind::KeyRefused),
        (&[404, 405], RefusalKind::WrongAddress),
        (&[429, 498, 529], RefusalKind::Throttled),
        (&[408, 425, 500, 502, 503, 504, 520, 524], RefusalKind::Passing),
        (&[301, 308, 400, 409, 410, 422, 501, 505], RefusalKind::Lasting),
    ] {
        for status in statuses {
            assert_eq!(meaning(*status, ""), expected, "{status}");
        }
    }
}

#[test]
fn payment_error_with_delay_counts_as_throttling() {
    let body = br#"{"error": {"message": "in-flight budget exhausted", "code": 402}}"#;
    let wait = Some(Duration::from_secs(20));
    let refusal = ServerRefusal::read(402, body, wait);
    assert_eq!(
        (refusal.meaning(), refusal.wait()),
        (RefusalKind::Throttled, wait)
    );
    assert_eq!(
        ServerRefusal::read(402, body, None).meaning(),
        RefusalKind::KeyRefused
    );
}

#[test]
fn retry_delay_is_read_from_body_as_fallback() {
    let info = json!({"@type": "type.googleapis.com/google.rpc.RetryInfo", "retryDelay": "34.5s"});
    let body =
        json!([{"error": {"code": 429, "message": "quota", "details": [{"@type": "x"}, info]}}]).to_string();
    let wait = |header| ServerRefusal::read(429, body.as_bytes(), header).wait();
    assert_eq!(wait(None), Some(Duration::from_millis(34_500)));
    assert_eq!(wait(Some(Duration::from_secs(7))), Some(Duration::from_secs(7)));
}

#[test]
fn gateway_error_shows_provider_and_reason() {
    let text = |metadata: Value| {
        let error = json!({"message": "Provider returned error", "code": 400, "metadata": metadata});
        let body = json!({"error": error, "user_id": "u"}).to_string();
        ServerRefusal::read(400, body.as_bytes(), None).text(&str::to_owned)
    };
    let raw = json!({"error": {"message": "at most 1 image", "type": "invalid_request_error"}}).to_string();
    assert_eq!(
        text(json!({"raw": raw, "provider_name": "P"})),
        "400 Bad Request: P: at most 1 image"
    );
    assert_eq!(text(json!({"raw": "no room"})), "400 Bad Request: no room");
    assert_eq!(
        text(json!({"raw": ""})),
        "400 Bad Request: Provider returned error"
    );
}

/// For arbitrary input, parsing does not panic, the text stays short, and any suggested `max_tokens` is lower than the
/// value sent.
#[test]
fn fuzz_refusals_parse_arbitrary_bytes() {
    let corruptions = corruptions(&[b"{", b"\"", b"999999999999999999999", b"limit", b"requested"]);
    let responses = (0..DOCUMENTED.len(), corruptions).prop_map(|(row, corruption)| {
        let (_, status, body, _) = DOCUMENTED[row];
        (status, corruption.apply(body.as_bytes()))
    });
    fuzz(4_000, &(responses, 0..=10_000_u32), |((status, bytes), sent)| {
        let refusal = ServerRefusal::read(status, &bytes, None);
        let text = refusal.text(&str::to_owned);
        assert!(text.chars().count() <= MESSAGE_CHARS_MAX + 60, "{text}");
        assert!(refusal.tokens_below(sent, 200).is_none_or(|next| next < sent));
    });
}

#[test]
fn rejection_of_non_optional_parameter_is_permanent() {
    for body in [
        r#"{"error": {"message": "Unsupported parameter: 'logprobs'", "param": "logprobs", "code": "unsupported_parameter"}}"#,
        r#"{"error": {"message": "max_completion_tokens is not supported"}}"#,
    ] {
        assert_eq!(meaning(400, body), RefusalKind::Lasting, "{body}");
    }
}

#[test]
fn token_limit_errors_yield_lower_max_tokens() {
    let below = |body: &str, sent| ServerRefusal::read(400, body.as_bytes(), None).tokens_below(sent, 200);
    for (body, sent, expected) in [
        // Errors from OpenAI, DeepSeek, Groq, Alibaba and Anthropic.
        (
            r#"{"error": {"message": "max_tokens is too large: 100000. This model supports at most 16384 completion tokens, whereas you provided 100000.", "param": "max_tokens", "code": "invalid_value"}}"#,
            100_000,
            Some(16_384),
        ),
        (
            r#"{"error": {"message": "Invalid max_tokens value, the valid range of max_tokens is [1, 8192]", "type": "invalid_request_error"}}"#,
            16_384,
            Some(8_192),
        ),
        (
            r#"{"error": {"message": "`max_tokens` must be less than or equal to `4096`, the maximum value for `max_tokens` is less than the `context_window` for this model"}}"#,
            8_192,
            Some(4_096),
        ),
        (
            r#"{"error": {"message": "Range of max_tokens should be [1, 2000]", "code": "invalid_parameter_error"}}"#,
            4_096,
            Some(2_000),
        ),
        (
            r#"{"error": {"message": "max_tokens: 8192 > 4096, which is the maximum allowed number of output tokens for m"}}"#,
            8_192,
            Some(4_096),
        ),
        // Errors about a context that is too small, from SGLang, DeepSeek and three versions of vLLM.
        (
            r#"{"object": "error", "message": "This model's maximum context length is 4096 tokens. However, you requested 4500 tokens (404 in the messages, 4096 in the completion). Please reduce the length of the messages or completion.", "code": 400}"#,
            4_096,
            Some(3_692),
        ),
        (
            r#"{"error": {"message": "'max_tokens' or 'max_completion_tokens' is too large: 4096. This model's maximum context length is 4096 tokens and your request has 500 input tokens (4096 > 4096 - 500).", "code": 400}}"#,
            4_096,
            Some(3_596),
        ),
        (
            r#"{"error": {"message": "This model's maximum context length is 4096 tokens. However, you requested 4096 output tokens and your prompt contains at least 1 input tokens, for a total of at least 4097 tokens.", "code": 400}}"#,
            4_096,
            Some(3_646),
        ),
        (
            r#"{"object": "error", "message": "Requested token count exceeds the model's maximum context length of 4096 tokens. You requested a total of 4500 tokens: 404 tokens from the input messages and 4096 tokens for the completion."}"#,
            4_096,
            Some(3_692),
        ),
        (
            r#"{"error": {"message": "This model's maximum context length is 65536 tokens. However, you requested 70000 tokens (65904 in the messages, 4096 in the completion)."}}"#,
            4_096,
            None,
        ),
        (
            r#"{"error": {"message": "input length and `max_tokens` exceed context limit: 198000 + 4096 > 200000, decrease input length or `max_tokens` and try again"}}"#,
            4_096,
            Some(2_000),
        ),
        (
            r#"{"error": "Input validation error: `inputs` tokens + `max_new_tokens` must be <= 4097. Given: 1000 `inputs` tokens and 4096 `max_new_tokens`"}"#,
            4_096,
            Some(3_097),
        ),
        // Kimi reports the combined token count of the prompt and the answer.
        (
            r#"{"error": {"message": "Invalid request: Your request exceeded model token limit: 8192 (requested: 9192)"}}"#,
            4_096,
            Some(3_096),
        ),
        // An older SGLang needs one spare token.
        (
            "This exceeds the maximum context length of 4096 tokens. You requested a total of 4096 tokens: 28 tokens from the input messages.",
            4_068,
            Some(4_067),
        ),
        // OpenRouter counts the tools apart from the text.
        (
            "The maximum context length is 32768 tokens. You requested about 33068 tokens (230 of text input, 70 of tool input, 32768 in the output).",
            32_768,
            Some(32_468),
        ),
        (
            "The maximum context length is 4,096, and you requested 4,596.",
            4_096,
            Some(3_596),
        ),
        // There are no numbers, or they do not explain the refusal, or they mean something else.
        ("context length exceeded", 6_000, Some(4_096)),
        ("context length exceeded", 256, None),
        (
            "The maximum context length is 32768 tokens, which leaves 0 input tokens.",
            32_768,
            Some(32_318),
        ),
        (
            "over the context window's limit (error 7): requested 33000",
            32_768,
            Some(4_096),
        ),
        // The prompt alone is too long.
        (
            r#"{"error": {"message": "This model's maximum context length is 8192 tokens. However, your messages resulted in 9000 tokens.", "code": "context_length_exceeded"}}"#,
            4_096,
            None,
        ),
        (
            r#"{"error": {"message": "the request exceeds the available context size", "type": "exceed_context_size_error", "n_ctx": 4096}}"#,
            4_096,
            None,
        ),
        (
            r#"{"error": {"message": "max_tokens is no number"}}"#,
            4_096,
            None,
        ),
    ] {
        assert_eq!(below(body, sent), expected, "{body}");
    }
}

#[test]
fn error_in_stream_is_classified_by_code() {
    let meaning = |value| ServerRefusal::from_json(&value).meaning();
    for (value, expected) in [
        (json!({"message": "busy", "code": 429}), RefusalKind::Throttled),
        (
            json!({"message": "busy", "code": "rate_limit_exceeded"}),
            RefusalKind::Throttled,
        ),
        (json!({"message": "who?", "code": "401"}), RefusalKind::KeyRefused),
        (
            json!({"message": "no", "type": "invalid_request_error"}),
            RefusalKind::Lasting,
        ),
        (
            json!({"message": "prompt is too long"}),
            RefusalKind::ContextLimit,
        ),
        (
            json!({"message": "the engine died", "type": "server_error"}),
            RefusalKind::Passing,
        ),
        (json!("the engine died"), RefusalKind::Passing),
        (json!({}), RefusalKind::Passing),
    ] {
        assert_eq!(meaning(value.clone()), expected, "{value}");
    }
}

#[test]
fn error_text_is_one_short_redacted_line() {
    let text = |status, body: &str| {
        ServerRefusal::read(status, body.as_bytes(), None).text(&|text| text.replace("sk-1", "***"))
    };
    assert_eq!(text(401, "bad key sk-1"), "401 Unauthorized: bad key ***");
    assert_eq!(text(503, ""), "503 Service Unavailable");
    assert_eq!(text(529, "over\n loaded\u{1b}[31m"), "529: over loaded [31m");
    assert_eq!(
        text(502, "<html><head><title>502 Bad Gateway</title></head></html>"),
        "502 Bad Gateway: 502 Bad Gateway"
    );
    assert_eq!(
        text(
            422,
            r#"{"detail": [{"loc": ["body", "messages"], "msg": "too short", "type": "x", "input": "secret"}]}"#
        ),
        "422 Unprocessable Entity: `body.messages`: too short"
    );
    assert_eq!(
        text(400, r#"{"error": "no such thing"}"#),
        "400 Bad Request: no such thing"
    );
    let long = text(500, &"é".repeat(1_000));
    assert_eq!(
        long.chars().count(),
        "500 Internal Server Error: ".len() + MESSAGE_CHARS_MAX + 1
    );
}

#[test]
fn per_minute_limit_lowers_max_tokens() {
    let below = |requested: u32| {
        let message = format!(
            "Request too large for m on tokens per min (TPM): Limit 6000, Requested {requested}. Visit /rate-limits."
        );
        ServerRefusal::read(429, message.as_bytes(), None).tokens_below(4_096, 200)
    };
    assert_eq!(below(8_500), Some(1_596));
    assert_eq!(below(12_000), None);
}

#[test]
fn per_minute_limit_may_count_only_max_tokens() {
    let message = b"Request too large for m on tokens per min (TPM): Limit 30000, Requested 32768.";
    let refusal = ServerRefusal::read(429, message, None);
    assert_eq!(refusal.tokens_below(32_768, 200), Some(30_000));
}
