//! Tests of the timeouts for slow servers.

use futures_util::{StreamExt as _, stream};
use roundhouse_proto::link::OutputVisibility;
use serde_json::Value;

use super::*;
use crate::llm::progress::{AnswerProgress, ServerActivity};

/// Returns options with these timeouts and no retries, so that a timeout fires only once.
fn impatient(patience: TryTimeouts) -> CallOptions {
    let retries = RetryLimits {
        tries_max: 1,
        ..RETRIES
    };
    CallOptions {
        patience,
        retries,
        ..call_options()
    }
}

const SHORT: Duration = Duration::from_millis(500);

#[tokio::test]
async fn timed_out_try_counts_as_possibly_charged() {
    let patience = TryTimeouts {
        first: Some(SHORT),
        ..PATIENCE
    };
    let called = call_in(impatient(patience), [ScriptedResponse::Hang]).await;
    let expected = "endpoint `test`, model `m-1`: no token arrived for 0.5 s, the limit of `--first-token-timeout` (1 try)";
    assert_eq!(called.failure(), (expected, 1));
}

/// The first text of an answer can take a long time to arrive. A server that handles one request at a time sends
/// nothing to queued clients. A model may also reason silently after sending a chunk that contains only the message's
/// role.
#[tokio::test]
async fn first_chunk_has_a_longer_timeout() {
    let patience = TryTimeouts {
        between: SHORT,
        ..PATIENCE
    };
    let called = call_in(impatient(patience), [slow(2, 3 * SHORT)]).await;
    assert_eq!(called.reply(1), &reply("late"));
}

fn slow(comments: usize, pause: Duration) -> ScriptedResponse {
    ScriptedResponse::Slow {
        reply: Scripted::text("late").with_dialect(UsageDialect::Silent),
        comments,
        pause,
    }
}

#[tokio::test]
async fn keepalive_comments_do_not_extend_timeout() {
    let pause = Duration::from_millis(50);
    let patience = TryTimeouts {
        first: Some(SHORT),
        ..PATIENCE
    };
    let called = call_in(impatient(patience), [slow(1_000, pause)]).await;
    let expected = "endpoint `test`, model `m-1`: no token arrived for 0.5 s, the limit of `--first-token-timeout` (1 try)";
    assert_eq!(called.failure(), (expected, 1));
}

/// Reads a stream with the default timeouts. Each event arrives after its number of seconds.
async fn read(events: Vec<(u64, Value)>) -> Result<(String, OutputVisibility), RequestFailure> {
    read_from(&ServerActivity::default(), TryTimeouts::DEFAULT, 4_096, events).await
}

async fn read_from(
    server: &ServerActivity,
    timeouts: TryTimeouts,
    max_tokens: u32,
    events: Vec<(u64, Value)>,
) -> Result<(String, OutputVisibility), RequestFailure> {
    let body = stream::iter(events).then(|(seconds, event)| async move {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        std::io::Result::Ok(format!("data: {event}\n\n"))
    });
    let response = async { Ok(hyper::Response::new(reqwest::Body::wrap_stream(body)).into()) };
    let (endpoint, call, progress) = (endpoint("http://127.0.0.1/v1"), ask(), AnswerProgress::default());
    let mut request = request::ModelRequest::new(&endpoint, &call, DeliveryMode::Stream);
    request.max_tokens = max_tokens;
    let answer = exchange::receive(response, &request, &timeouts, &progress, server).await?;
    let visibility = visibility::classify_answer(&answer, &progress);
    Ok((answer.text, visibility))
}

fn token(text: &str) -> Value {
    json!({"choices": [{"delta": {"content": text}}]})
}

fn end(output: u64, reasoning: u64) -> (u64, Value) {
    let usage = json!({"prompt_tokens": 30, "completion_tokens": output, "completion_tokens_details": {"reasoning_tokens": reasoning}});
    (
        0,
        json!({"choices": [{"delta": {}, "finish_reason": "stop"}], "usage": usage}),
    )
}

#[tokio::test(start_paused = true)]
async fn three_hour_stream_arrives_whole() {
    let events = [vec![(60, token("x")); 180], vec![end(180, 0)]].concat();
    assert_eq!(read(events).await, Ok(("x".repeat(180), OutputVisibility::Shown)));
}

#[tokio::test(start_paused = true)]
async fn empty_deltas_are_no_progress() {
    let events = [vec![(1, token("x"))], vec![(7, token("")); 100], vec![end(1, 0)]].concat();
    let (after, flag) = (TryTimeouts::DEFAULT.between, "--next-token-timeout");
    assert_eq!(read(events).await, Err(RequestFailure::Silent { after, flag }));
}

#[tokio::test(start_paused = true)]
async fn growing_tool_call_is_progress() {
    let call = json!({"index": 0, "id": "a", "function": {"name": "run", "arguments": " "}});
    let events = [
        vec![(60, json!({"choices": [{"delta": {"tool_calls": [call]}}]})); 60],
        vec![end(60, 0)],
    ]
    .concat();
    assert_eq!(read(events).await, Ok((String::new(), OutputVisibility::Unknown)));
}

#[tokio::test(start_paused = true)]
async fn tokens_that_arrive_late_or_never_are_noticed() {
    let text = token(&"word ".repeat(100));
    for (name, events) in [
        ("counted reasoning", vec![(1, text.clone()), end(110, 10)]),
        ("uncounted reasoning", vec![(1, text.clone()), end(2_000, 0)]),
        ("buffering proxy", vec![(20, text), end(100, 0)]),
    ] {
        assert_eq!(read(events).await.unwrap().1, OutputVisibility::Hidden, "{name}");
    }
}

/// Reads a stream while another call receives a token in each of the first `busy_minutes`.
async fn read_beside(
    busy_minutes: usize,
    timeouts: TryTimeouts,
    events: Vec<(u64, Value)>,
) -> Result<String, RequestFailure> {
    let server = ServerActivity::default();
    let other_events = vec![(60, token("x")); busy_minutes];
    let other = read_from(&server, TryTimeouts::DEFAULT, 4_096, other_events);

    let (answer, _) = tokio::join!(read_from(&server, timeouts, 131_072, events), other);
    answer.map(|(text, _)| text)
}

fn paused_for(minutes: u64) -> Vec<(u64, Value)> {
    vec![(1, token("a")), (minutes * 60, token("b")), end(2, 0)]
}

#[tokio::test(start_paused = true)]
async fn paused_answer_waits_while_others_grow() {
    let answer = read_beside(235, TryTimeouts::DEFAULT, paused_for(239)).await;
    assert_eq!(answer, Ok("ab".to_owned()));

    let answer = read_beside(60, TryTimeouts::DEFAULT, paused_for(66)).await;
    let (after, flag) = (TryTimeouts::DEFAULT.between, "--next-token-timeout");
    assert_eq!(answer, Err(RequestFailure::Silent { after, flag }));
}

#[tokio::test(start_paused = true)]
async fn pause_beyond_four_hours_needs_the_flag() {
    let answer = read_beside(300, TryTimeouts::DEFAULT, paused_for(241)).await;
    assert_eq!(answer, Err(RequestFailure::Paused));

    let timeouts = TryTimeouts {
        between: Duration::from_hours(5),
        ..TryTimeouts::DEFAULT
    };
    assert_eq!(
        read_beside(300, timeouts, paused_for(241)).await,
        Ok("ab".to_owned())
    );
}

/// The coordinator cancels a session whose call is no longer reported.
#[tokio::test(start_paused = true)]
async fn paused_call_is_still_reported() {
    let (progress, server) = (AnswerProgress::default(), ServerActivity::default());
    let shown = OutputVisibility::Shown;
    let mut wait = token_wait::TokenWait::begin(TryTimeouts::DEFAULT, 4_096, shown, &progress, &server);
    wait.restart(shown);

    let pause = async {
        for _ in 0..60 {
            tokio::time::sleep(Duration::from_secs(61)).await;
            server.note_tokens();
            assert!(progress.report(1).is_some());
        }
    };
    assert_eq!(wait.over(pause).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn first_wait_grows_with_the_token_limit() {
    for (max_tokens, minutes) in [(4_096, 30), (32_768, 60), (131_072, 240), (u32::MAX, 240)] {
        let server = ServerActivity::default();
        let begins_after = |seconds| {
            let events = vec![(seconds, token("a")), end(1, 0)];
            read_from(&server, TryTimeouts::DEFAULT, max_tokens, events)
        };

        let (after, flag) = (Duration::from_mins(minutes), "--first-token-timeout");
        assert!(begins_after(after.as_secs() - 1).await.is_ok());
        assert_eq!(
            begins_after(after.as_secs() + 1).await,
            Err(RequestFailure::Silent { after, flag })
        );
    }
}

#[tokio::test(start_paused = true)]
async fn given_first_wait_is_exact() {
    let (after, flag) = (Duration::from_secs(600), "--first-token-timeout");
    let timeouts = TryTimeouts {
        first: Some(after),
        ..TryTimeouts::DEFAULT
    };

    let answer = read_beside(60, timeouts, vec![(601, token("a")), end(1, 0)]).await;
    assert_eq!(answer, Err(RequestFailure::Silent { after, flag }));
}
