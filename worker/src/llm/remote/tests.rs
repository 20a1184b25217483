//! Tests of calls against a mock server, with one test for each distinct outcome.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod checks;
mod keys;
mod learnt;
mod ollama;
mod orders;
mod raised_limits;
mod refusals;
mod surroundings;
mod waits;

use std::sync::Arc;

use roundhouse_proto::{ApiFormat, ErrorCause, FailureClass, FinishReason, KeyRefusalCause, Usage};
use roundhouse_tests::model_server::{
    ModelServer, Reply as Scripted, ScriptedResponse, Tokens, UsageDialect,
};
use serde_json::json;

use super::*;
use crate::llm::endpoint::EndpointName;
use crate::llm::headers::CustomHeaders;
use crate::llm::key::ApiKey;
use crate::llm::models::ModelClients;
use crate::llm::{ConversationMessage, SessionInterruption};

/// Timeouts short enough for a test to wait for, but long enough not to fire spuriously on a loaded machine.
const PATIENCE: TryTimeouts = TryTimeouts {
    first: Some(Duration::from_secs(30)),
    between: Duration::from_secs(20),
};
/// Three tries, with almost no delay between them.
const RETRIES: RetryLimits = RetryLimits {
    tries_max: 3,
    throttled_max: 4,
    wait_first: Duration::from_millis(1),
    wait_max: Duration::from_millis(4),
    outage_max: Duration::ZERO,
    network_outage_max: Duration::ZERO,
    outage_wait: Duration::from_millis(4),
    ..RetryLimits::DEFAULT
};
const KEY: &str = "sk-very-secret";

fn call_options() -> CallOptions {
    CallOptions {
        delivery: DeliveryMode::Stream,
        patience: PATIENCE,
        retries: RETRIES,
        roll: || 0.5,
    }
}

fn endpoint(url: &str) -> Endpoint {
    Endpoint {
        name: "test".parse::<EndpointName>().unwrap(),
        url: url.parse().unwrap(),
        key: Some(ApiKey::parse(KEY).unwrap()),
        headers: CustomHeaders::default(),
        sending: Default::default(),
        api: ApiFormat::Chat,
    }
}

fn model(url: &str, call_options: CallOptions) -> Arc<RemoteModel> {
    let models = ModelClients::new(vec![endpoint(url)], call_options).unwrap();
    Arc::clone(models.get("test").unwrap())
}

/// Returns a URL whose port refuses connections. The port stays reserved until the socket is dropped.
fn closed_port() -> (tokio::net::TcpSocket, String) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind((std::net::Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let url = format!("http://{}/v1", socket.local_addr().unwrap());
    (socket, url)
}

fn ask() -> ModelCall {
    let text = "Write a program that adds two numbers, and mind that they may be as large as you can think.";
    ModelCall {
        model: "m-1".to_owned(),
        ..ModelCall::from_messages(vec![ConversationMessage::user(text.to_owned())])
    }
}

/// A mock server and the result of one call to it.
struct CallOutcome {
    server: ModelServer,
    result: Result<ModelReply, CallError>,
}

async fn call_in(
    call_options: CallOptions,
    answers: impl IntoIterator<Item = ScriptedResponse>,
) -> CallOutcome {
    let server = ModelServer::in_sequence(answers);
    let result = without_parameters(model(&server.url(), call_options).call(&ask()).await);
    CallOutcome { server, result }
}

async fn call(answers: impl IntoIterator<Item = ScriptedResponse>) -> CallOutcome {
    call_in(call_options(), answers).await
}

impl CallOutcome {
    /// Returns the usage that the client should report for one of the server's replies.
    fn usage(&self, reply: &Scripted) -> Option<Usage> {
        let tokens = Tokens::of(&self.server.requests()[0], reply);
        Some(Usage {
            input: tokens.input,
            cached_input: tokens.cached,
            output: tokens.output,
            reasoning: tokens.reasoning,
            ..Usage::NONE
        })
    }

    /// Returns a failed call's message and the number of tries that may have been charged.
    fn failure(&self) -> (&str, u32) {
        match &self.result {
            Err(CallError::Interrupted(SessionInterruption::Failed { failure, unaccounted })) => {
                assert_eq!(failure.class, FailureClass::Model);
                (&failure.message, *unaccounted)
            }
            other => panic!("expected a failure, not {other:?}"),
        }
    }

    /// Asserts that the server received `n` requests, and returns the reply.
    fn reply(&self, n: usize) -> &ModelReply {
        assert_eq!(self.server.calls_n(), n);
        self.result.as_ref().unwrap()
    }
}

fn reply(text: &str) -> ModelReply {
    ModelReply::from_text(text.to_owned())
}

/// Strips the recorded request parameters and model from a result, because other tests check those.
fn without_parameters(result: Result<ModelReply, CallError>) -> Result<ModelReply, CallError> {
    let parameters = String::new();
    result.map(|reply| ModelReply {
        parameters,
        answered_by: None,
        ..reply
    })
}

fn refused(reason: String, unaccounted: u32) -> Result<ModelReply, CallError> {
    Err(CallError::Interrupted(SessionInterruption::KeyRefused {
        refusal: KeyRefusal::new(KeyRefusalCause::Key, reason),
        unaccounted,
    }))
}

fn busy() -> ScriptedResponse {
    ScriptedResponse::refusal(429, "rate_limit_exceeded", "slow down")
}

#[tokio::test]
async fn reasoning_and_usage_are_streamed_in_every_format() {
    for dialect in [
        UsageDialect::OpenAi,
        UsageDialect::DeepSeek,
        UsageDialect::OnChoice,
    ] {
        let scripted = Scripted::text("a sum, in pieces: é 绿茶")
            .with_reasoning("think first")
            .with_dialect(dialect);
        let called = call([ScriptedResponse::Reply(scripted.clone())]).await;
        let expected = ModelReply {
            reasoning: Some("think first".to_owned()),
            usage: called.usage(&scripted),
            ..reply("a sum, in pieces: é 绿茶")
        };
        assert_eq!(called.reply(1), &expected);
        let served = called.server.served();
        let usage = expected.usage.unwrap();
        assert_eq!((served.input, served.output), (usage.input, usage.output));
        let request = &called.server.requests()[0];
        assert_eq!(request.path, "/v1/chat/completions");
        assert_eq!(request.key(), Some(KEY));
        assert_eq!(request.body["stream_options"], json!({"include_usage": true}));
    }
}

#[tokio::test]
async fn token_usage_may_be_missing() {
    let scripted = Scripted::text("yes").with_dialect(UsageDialect::Silent);
    assert_eq!(
        call([ScriptedResponse::Reply(scripted)]).await.reply(1),
        &reply("yes")
    );
}

#[tokio::test]
async fn streaming_can_be_turned_off() {
    let scripted = Scripted::text("yes").with_reasoning("hm");
    let call_options = CallOptions {
        delivery: DeliveryMode::Whole,
        ..call_options()
    };
    let called = call_in(call_options, [ScriptedResponse::Reply(scripted.clone())]).await;
    let expected = ModelReply {
        reasoning: Some("hm".to_owned()),
        usage: called.usage(&scripted),
        ..reply("yes")
    };
    assert_eq!(called.reply(1), &expected);
    assert_eq!(called.server.requests()[0].body["stream"], false);
}

#[tokio::test]
async fn streaming_request_accepts_a_non_streamed_response() {
    let body = json!({"choices": [{"message": {"content": "yes"}, "finish_reason": "stop"}]});
    let raw = ScriptedResponse::Raw {
        content_type: "application/json; charset=utf-8".to_owned(),
        body: body.to_string().into_bytes(),
    };
    assert_eq!(call([raw]).await.reply(1), &reply("yes"));
}

#[tokio::test]
async fn truncated_filtered_and_empty_answers_are_accepted() {
    for (finish, expected) in [
        ("length", FinishReason::Length),
        ("content_filter", FinishReason::ContentFilter),
    ] {
        let scripted = Scripted::text("part")
            .with_finish(finish)
            .with_dialect(UsageDialect::Silent);
        let expected = ModelReply {
            finish: expected,
            ..reply("part")
        };
        assert_eq!(
            call([ScriptedResponse::Reply(scripted)]).await.reply(1),
            &expected
        );
    }
    let empty = Scripted::text("").with_dialect(UsageDialect::Silent);
    assert_eq!(call([ScriptedResponse::Reply(empty)]).await.reply(1), &reply(""));
}

/// Every kind of broken response is retried, counts as possibly charged, and never becomes a reply.
#[tokio::test]
async fn broken_answers_are_retried_and_counted() {
    let scripted = || Scripted::text("half of a sentence that is never").with_dialect(UsageDialect::OnChoice);
    let raw = |text: &str| ScriptedResponse::Raw {
        content_type: "text/event-stream".to_owned(),
        body: text.as_bytes().to_vec(),
    };
    for (broken, expected_text) in [
        (
            ScriptedResponse::BreakAfter {
                reply: scripted(),
                bytes: 400,
            },
            "the connection was lost during the answer: ",
        ),
        (
            ScriptedResponse::NoDone(scripted()),
            "the stream ended before the answer did",
        ),
        (
            ScriptedResponse::ErrorInStream {
                reply: scripted(),
                error: json!({"message": "the engine died", "type": "server_error", "code": 500}),
            },
            "an error in the middle of the answer: 500 Internal Server Error: the engine died",
        ),
        (
            ScriptedResponse::Reply(scripted().with_finish("insufficient_system_resource")),
            "the server aborted the answer (`insufficient_system_resource`)",
        ),
        (
            raw("data: {\"choices\": [{\"delta\"\n\ndata: [DONE]\n\n"),
            "the answer cannot be read: no JSON of the expected kind",
        ),
        (
            raw("data: {\"choices\": \"no list\"}\n\ndata: [DONE]\n\n"),
            "the answer cannot be read: `choices` is not a list",
        ),
        (
            raw("event: error\ndata: gone\n\n"),
            "an error in the middle of the answer: gone",
        ),
        (
            raw(": only a comment\n\n"),
            "the stream ended before the answer did",
        ),
        (raw(""), "the stream ended before the answer did"),
        (
            ScriptedResponse::Raw {
                content_type: "text/html; charset=utf-8".to_owned(),
                body: b"<html><title>Welcome</title></html>".to_vec(),
            },
            "the answer cannot be read: it is a web page; check the endpoint's URL, and whether there is a \
             proxy in between",
        ),
        (
            ScriptedResponse::Raw {
                content_type: "application/json".to_owned(),
                body: br#"{"error": {"message": "the engine died", "code": 500}}"#.to_vec(),
            },
            "an error in the middle of the answer: 500 Internal Server Error: the engine died",
        ),
    ] {
        let good = Scripted::text("whole").with_dialect(UsageDialect::Silent);
        let called = call([broken.clone(), broken.clone(), ScriptedResponse::Reply(good)]).await;
        let mut expected = reply("whole");
        expected.unaccounted = 2;
        // The raw responses fail before any text has arrived.
        if !matches!(broken, ScriptedResponse::Raw { .. }) {
            expected.remarks.push(Remark::Redrawn);
        }
        assert_eq!(called.reply(3), &expected, "{broken:?}");

        let called = call([broken]).await;
        let (message, unaccounted) = called.failure();
        let begin = format!("endpoint `test`, model `m-1`: {expected_text}");
        assert!(message.starts_with(&begin), "{message}");
        assert!(message.ends_with(" (3 tries)"), "{message}");
        assert_eq!((called.server.calls_n(), unaccounted), (3, 3));
    }
}

#[tokio::test]
async fn stream_needs_no_trailing_blank_line() {
    let raw = ScriptedResponse::Raw {
        content_type: "text/event-stream".to_owned(),
        body: b"data: {\"choices\":[{\"delta\":{\"content\":\"yes\"},\"finish_reason\":\"stop\"}]}\n\ndata: [DONE]"
            .to_vec(),
    };
    assert_eq!(call([raw]).await.reply(1), &reply("yes"));
}

#[tokio::test]
async fn done_event_is_optional_after_finish_reason() {
    let piece = r#"{"choices":[{"delta":{"content":"yes"},"finish_reason":"stop"}]}"#;
    assert_eq!(
        call([stream(&format!("data: {piece}\n\n"))]).await.reply(1),
        &reply("yes")
    );
}

#[tokio::test]
async fn stream_without_finish_reason_must_report_usage() {
    let scripted = Scripted {
        finish: None,
        ..Scripted::text("yes")
    };
    let called = call([ScriptedResponse::Reply(scripted.clone())]).await;
    let expected = ModelReply {
        usage: called.usage(&scripted),
        remarks: vec![Remark::other("the server gave no `finish_reason`")],
        ..reply("yes")
    };
    assert_eq!(called.reply(1), &expected);

    // The answer used all of the requested tokens, so it was truncated.
    let usage = json!({"prompt_tokens": 5, "completion_tokens": 4096});
    let piece = json!({"choices": [{"delta": {"content": "x = ("}}], "usage": usage});
    let called = call([stream(&format!("data: {piece}\n\ndata: [DONE]\n\n"))]).await;
    assert_eq!(called.reply(1).finish, FinishReason::Length);

    // Without usage, the client falls back to a non-streamed request, whose end is unambiguous.
    let silent = scripted.with_dialect(UsageDialect::Silent);
    let called = call([ScriptedResponse::Reply(silent)]).await;
    let reply = called.reply(2);
    assert_eq!((reply.text.as_str(), reply.unaccounted), ("yes", 1));
    assert_eq!(called.server.requests()[1].body["stream"], false);
}

#[tokio::test]
async fn transient_refusals_are_retried_without_charge() {
    for code in [408, 425, 429, 500, 502, 503, 504, 529] {
        let good = Scripted::text("whole").with_dialect(UsageDialect::Silent);
        let called = call([
            ScriptedResponse::refusal(code, "busy", "not now"),
            ScriptedResponse::Reply(good),
        ])
        .await;
        assert_eq!(called.reply(2), &reply("whole"), "{code}");
    }
    let called = call([ScriptedResponse::refusal(503, "busy", "not now")]).await;
    assert_eq!(
        called.failure(),
        (
            "endpoint `test`, model `m-1`: 503 Service Unavailable: not now (3 tries)",
            0
        )
    );
    let called = call([busy()]).await;
    assert_eq!(
        called.failure(),
        (
            "endpoint `test`, model `m-1`: 429 Too Many Requests: slow down (4 tries)",
            0
        )
    );
}

#[tokio::test]
async fn retry_after_is_honored_unless_excessive() {
    let good = Scripted::text("whole").with_dialect(UsageDialect::Silent);
    let asked = busy().with_header("retry-after-ms", "300");
    let begun = std::time::Instant::now();
    let called = call([asked, ScriptedResponse::Reply(good)]).await;
    assert_eq!(called.reply(2), &reply("whole"));
    assert!(begun.elapsed() >= Duration::from_millis(300), "it did not wait");

    let called = call([busy().with_header("retry-after", "7200")]).await;
    assert_eq!(
        called.failure(),
        (
            "endpoint `test`, model `m-1`: 429 Too Many Requests: slow down (1 try; it asks to wait 7200 s, and at \
             most 1800 s are waited)",
            0
        )
    );
}

#[tokio::test]
async fn permanent_refusals_are_not_retried() {
    for (code, expected_text) in [
        (400, "400 Bad Request: no"),
        (409, "409 Conflict: no"),
        (422, "422 Unprocessable Entity: no"),
        (307, "307 Temporary Redirect: no"),
    ] {
        let elsewhere = ModelServer::in_sequence([ScriptedResponse::text("followed")]);
        let refusal = ScriptedResponse::refusal(code, "no", "no")
            .with_header("location", &format!("{}/chat/completions", elsewhere.url()));
        let called = call([refusal]).await;
        let expected = format!("endpoint `test`, model `m-1`: {expected_text}");
        assert_eq!(called.failure(), (expected.as_str(), 0));
        assert_eq!((called.server.calls_n(), elsewhere.calls_n()), (1, 0));
    }
}

#[tokio::test]
async fn only_a_rejected_content_is_a_refusal() {
    for (code, cause) in [
        (400, ErrorCause::Refusal),
        (451, ErrorCause::Refusal),
        (409, ErrorCause::Loss),
    ] {
        let called = call([ScriptedResponse::refusal(code, "no", "400 times no")]).await;

        let Err(CallError::Interrupted(SessionInterruption::Failed { failure, .. })) = called.result else {
            panic!("{code}: {:?}", called.result);
        };
        assert_eq!(failure.cause, cause, "{code}");
    }
}

#[tokio::test]
async fn oversized_prompt_fails_with_context_limit() {
    let refusal = ScriptedResponse::refusal(
        400,
        "context_length_exceeded",
        "maximum context length is 10 tokens",
    );
    let called = call([refusal]).await;
    let message = "400 Bad Request: maximum context length is 10 tokens".to_owned();
    let unaccounted = 0;
    assert_eq!(
        called.result,
        Err(CallError::ContextLimit { message, unaccounted })
    );
    // The message does not blame the prompt alone, so the limit is halved from 4,096 to 256.
    assert_eq!(called.server.calls_n(), 5);
}

#[tokio::test]
async fn every_error_reports_tries_that_may_be_charged() {
    let broken = || ScriptedResponse::NoDone(Scripted::text("cut off"));
    let refusal = ScriptedResponse::refusal(401, "invalid_api_key", "no");
    let called = call([broken(), refusal]).await;
    assert_eq!(called.result, refused("401 Unauthorized: no".to_owned(), 1));

    let refusal = ScriptedResponse::refusal(400, "context_length_exceeded", "too long");
    let called = call([broken(), broken(), refusal]).await;
    let (message, unaccounted) = ("400 Bad Request: too long".to_owned(), 2);
    assert_eq!(
        called.result,
        Err(CallError::ContextLimit { message, unaccounted })
    );
}

#[tokio::test]
async fn echoed_prompt_is_redacted() {
    let called = call([ScriptedResponse::refusal(
        400,
        "x",
        &format!("cannot read: {}", ask().messages[0].content),
    )])
    .await;
    assert_eq!(
        called.failure().0,
        "endpoint `test`, model `m-1`: 400 Bad Request: (what it said repeats the prompt)"
    );
}

#[tokio::test]
async fn blocked_prompt_yields_a_filtered_reply() {
    let called = call([ScriptedResponse::refusal(
        400,
        "content_filter",
        "not this prompt",
    )])
    .await;
    let expected = ModelReply {
        finish: FinishReason::ContentFilter,
        remarks: vec![Remark::other(
            "the prompt was filtered: 400 Bad Request: not this prompt",
        )],
        ..reply("")
    };
    assert_eq!(called.reply(1), &expected);
}

#[tokio::test]
async fn call_fails_if_omitted_parameter_is_still_refused() {
    let refusal = ScriptedResponse::refusal(400, "unsupported_parameter", "'temperature' is not supported");
    let called = call([refusal]).await;
    assert_eq!(
        called.failure(),
        (
            "endpoint `test`, model `m-1`: 400 Bad Request: 'temperature' is not supported",
            0
        )
    );
    assert_eq!(called.server.calls_n(), 2);
}

#[tokio::test]
async fn unreachable_server_is_an_outage_without_charge() {
    let (_reserved, url) = closed_port();
    let result = model(&url, call_options()).call(&ask()).await;
    let Err(CallError::Interrupted(SessionInterruption::Outage {
        reason, unaccounted, ..
    })) = result
    else {
        panic!("nothing should be listening there: {result:?}");
    };
    assert!(reason.starts_with("it cannot be reached: "), "{reason}");
    assert!(!reason.contains("127.0.0.1"), "{reason}");
    assert_eq!(unaccounted, 0);
}

#[tokio::test]
async fn calls_survive_restart_if_model_answered_before() {
    let gone = || ScriptedResponse::refusal(404, "model_not_found", "The model `m-1` does not exist");
    let server = ModelServer::in_sequence([
        gone(),
        ScriptedResponse::text("yes"),
        gone(),
        gone(),
        ScriptedResponse::text("again"),
    ]);
    let retries = RetryLimits {
        outage_max: Duration::from_secs(30),
        ..RETRIES
    };
    let model = model(
        &server.url(),
        CallOptions {
            retries,
            ..call_options()
        },
    );
    let first = model.call(&ask()).await;
    assert!(
        matches!(&first, Err(CallError::Interrupted(SessionInterruption::Outage { reason, .. })) if reason.contains("`m-1`")),
        "{first:?}"
    );
    assert_eq!(model.call(&ask()).await.unwrap().text, "yes");
    assert_eq!(model.call(&ask()).await.unwrap().text, "again");
    assert_eq!(server.calls_n(), 5);
}

#[tokio::test]
async fn oversized_line_fails_without_a_retry() {
    let raw = ScriptedResponse::Raw {
        content_type: "text/event-stream".to_owned(),
        body: vec![b'x'; 5 << 20],
    };
    let called = call([raw]).await;
    assert_eq!(
        called.failure(),
        (
            "endpoint `test`, model `m-1`: the answer, or one part of it, is too long; the maximum is \
             16777216 bytes",
            1
        )
    );
    assert_eq!(called.server.calls_n(), 1);
}

#[tokio::test]
async fn oversized_multiline_event_fails_the_call() {
    let called = call([stream(&format!("data: {}\r\n", "x".repeat(1_000)).repeat(6_000))]).await;
    let (message, unaccounted) = called.failure();
    assert!(
        message.contains("the answer, or one part of it, is too long"),
        "{message}"
    );
    assert_eq!((called.server.calls_n(), unaccounted), (1, 1));
}

fn stream(body: &str) -> ScriptedResponse {
    ScriptedResponse::Raw {
        content_type: "text/event-stream".to_owned(),
        body: body.as_bytes().to_vec(),
    }
}

#[tokio::test]
async fn stream_parser_accepts_framing_variants() {
    let piece = r#"{"choices":[{"delta":{"content":"yes"},"finish_reason":"stop"}]}"#;
    for body in [
        format!("\u{feff}data: {piece}\n\ndata: [DONE]\n\n"),
        format!("\u{feff}\u{feff}data: {piece}\n\ndata: [DONE]\n\n"),
        format!("data:{piece}\n\ndata:[DONE] \n\n"),
        format!("data: {piece}\r\n\r\ndata: [DONE]\r\n\r\n"),
        format!(
            ": waiting\n\ndata:\n\ndata: \n\nid: 7\nretry: 1\ndata: {piece}\n\n: waiting\n\ndata: [DONE]\t\n"
        ),
        format!("event: ping\n\nevent: message\ndata: {piece}\n\ndata: [DONE]\n\n"),
    ] {
        assert_eq!(call([stream(&body)]).await.reply(1), &reply("yes"), "{body}");
    }
}

#[tokio::test]
async fn non_streamed_answer_may_be_labelled_plain_text() {
    let body = json!({"choices": [{"message": {"content": "yes"}, "finish_reason": "stop"}]});
    let raw = ScriptedResponse::Raw {
        content_type: "text/plain".to_owned(),
        body: body.to_string().into_bytes(),
    };
    let call_options = CallOptions {
        delivery: DeliveryMode::Whole,
        ..call_options()
    };
    assert_eq!(call_in(call_options, [raw]).await.reply(1), &reply("yes"));
}
