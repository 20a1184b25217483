//! Uses a mock server to send each error response that vendors document. Checks the call's result, and how each try is
//! reported to the gate that decides when tries may start.

use roundhouse_proto::link::CallEnd;
use roundhouse_proto::work::FailedTries;

use super::super::adaptation::OptionalParameter;
use super::super::refusal::{DOCUMENTED, RefusalKind};
use super::*;
use crate::llm::{CallPermit, CallWithheld};

/// A gate that records how each try of a call ended, and may know of earlier tries.
#[derive(Default)]
struct RecordingGate(Mutex<Vec<CallEnd>>, Option<FailedTries>);

struct RecordingPass<'a>(&'a RecordingGate);

impl<'a> CallGate for &'a RecordingGate {
    type CallPermit = RecordingPass<'a>;

    async fn enter(&self, _call: &ModelCall) -> Result<Self::CallPermit, CallWithheld> {
        Ok(RecordingPass(self))
    }

    fn take_failed_tries(&self) -> Option<FailedTries> {
        self.1
    }
}

impl CallPermit for RecordingPass<'_> {
    fn ended(self, end: CallEnd) {
        self.0.0.lock().push(end);
    }
}

/// Makes a call. Returns a label for the result, the number of tries, and whether the first try was reported as
/// throttled. Such a report slows down other workers.
async fn outcome(status: u16, body: &str, headers: &[(&str, &str)]) -> (&'static str, usize, bool) {
    let headers = headers
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let server = ModelServer::in_sequence([ScriptedResponse::Status {
        code: status,
        headers: headers.collect(),
        body: body.to_owned(),
    }]);
    let ends = RecordingGate::default();
    let model = model(&server.url(), call_options());
    let result = GatedModel {
        model: &model,
        gate: &ends,
    }
    .call(&ask())
    .await;
    let word = match result {
        Ok(reply) if reply.finish == FinishReason::ContentFilter => "filtered",
        Ok(reply) if reply.finish == FinishReason::Length => "cut off",
        Err(CallError::Interrupted(SessionInterruption::KeyRefused { .. })) => "key refused",
        Err(CallError::ContextLimit { .. }) => "context limit",
        Err(CallError::Interrupted(SessionInterruption::Failed { .. })) => "failed",
        Err(CallError::Interrupted(SessionInterruption::Outage { .. })) => "outage",
        Ok(_) => "answered",
        Err(
            CallError::BudgetReached
            | CallError::Interrupted(
                SessionInterruption::Withheld { .. }
                | SessionInterruption::SmallContext { .. }
                | SessionInterruption::Edited { .. },
            ),
        ) => "something else",
    };
    let slows_down = ends
        .0
        .lock()
        .first()
        .is_some_and(|end| end.throttled_ms.is_some());
    (word, server.calls_n(), slows_down)
}

#[tokio::test]
async fn documented_refusals_produce_expected_results() {
    for (vendor, status, body, meaning) in DOCUMENTED {
        let found = outcome(*status, body, &[]).await;
        let expected = match meaning {
            RefusalKind::KeyRefused => ("key refused", 1, false),
            RefusalKind::UnknownModel | RefusalKind::WrongAddress | RefusalKind::OtherApi(_) => {
                ("outage", 1, false)
            }
            RefusalKind::BeyondRateLimit | RefusalKind::Lasting => ("failed", 1, false),
            RefusalKind::Filtered => ("filtered", 1, false),
            RefusalKind::Ended("length" | "repetition") => ("cut off", 1, false),
            RefusalKind::Ended(_) => ("answered", 1, false),
            RefusalKind::Throttled => ("failed", 4, true),
            RefusalKind::Passing => ("failed", 3, false),
            // If the request included the parameter, the call is retried once without it.
            RefusalKind::Unsupported(parameter) => (
                "failed",
                1 + usize::from(*parameter <= OptionalParameter::Stream),
                false,
            ),
            // The call may be retried several times with fewer tokens.
            RefusalKind::ContextLimit => ("context limit", found.1, false),
            RefusalKind::TooManyTokens => ("failed", found.1, false),
        };
        assert_eq!(found, expected, "{vendor}, {status}: {body}");
    }
}

#[tokio::test]
async fn payment_error_with_delay_is_retried() {
    let body = r#"{"error": {"message": "in-flight budget exhausted", "code": 402}}"#;
    assert_eq!(
        outcome(402, body, &[("retry-after", "0")]).await,
        ("failed", 4, true)
    );
    assert_eq!(outcome(402, body, &[]).await, ("key refused", 1, false));
}

#[tokio::test]
async fn outage_names_needed_api() {
    let refusal = "This model is only supported in v1/responses and not in v1/chat/completions.";
    let server = ModelServer::in_sequence([ScriptedResponse::refusal(404, "", refusal)]);
    let result = model(&server.url(), call_options()).call(&ask()).await;
    let Err(CallError::Interrupted(SessionInterruption::Outage {
        reason, needed_api, ..
    })) = result
    else {
        panic!("the wrong API is an outage: {result:?}");
    };
    assert_eq!(needed_api, Some(ApiFormat::Responses));
    assert!(reason.starts_with("it needs `--api responses`: "), "{reason}");
}

#[tokio::test]
async fn token_limit_in_error_event_is_a_cut_off() {
    let body = "event: error\ndata: Could not finish the message because max_tokens was reached.\n\n";
    let server = ModelServer::in_sequence([ScriptedResponse::Raw {
        content_type: "text/event-stream".to_owned(),
        body: body.into(),
    }]);
    let model = model(&server.url(), call_options());
    let gate = &RecordingGate::default();
    let reply = GatedModel { model: &model, gate }.call(&ask()).await;
    assert_eq!(reply.unwrap().finish, FinishReason::Length);
}

#[tokio::test]
async fn shortage_in_a_stream_is_a_free_rate_limit() {
    let flex = json!({"code": "flex_unavailable", "message": "No capacity."});
    let queue_timeout = json!({"message": "We were unable to start processing your request within the 900-second timeout limit."});

    for error in [flex, queue_timeout] {
        let shortage = || ScriptedResponse::ErrorInStream {
            reply: Scripted::text(""),
            error: error.clone(),
        };

        // Three errors of another kind would end the call.
        let called = call([shortage(), shortage(), shortage(), ScriptedResponse::text("done")]).await;

        let reply = called.reply(4);
        assert_eq!((reply.text.as_str(), reply.unaccounted), ("done", 0), "{error}");
    }
}

#[tokio::test]
async fn tries_and_deadlines_go_on_counting_in_a_new_slot() {
    let none = FailedTries::default();
    let day_ms = 24 * 3_600_000;

    for (earlier, expected_counts) in [
        (none, vec![1, 2, 3]),
        (FailedTries { count: 1, ..none }, vec![2, 3]),
        (
            FailedTries {
                waited_ms: day_ms,
                ..none
            },
            vec![1],
        ),
        (
            FailedTries {
                elapsed_ms: day_ms,
                ..none
            },
            vec![1],
        ),
    ] {
        let server = ModelServer::in_sequence([ScriptedResponse::Status {
            code: 500,
            headers: Vec::new(),
            body: String::new(),
        }]);
        let gate = RecordingGate(Mutex::default(), Some(earlier));
        let gated = GatedModel {
            model: &model(&server.url(), call_options()),
            gate: &gate,
        };

        assert!(gated.call(&ask()).await.is_err());

        let counts: Vec<u32> = gate
            .0
            .lock()
            .iter()
            .filter_map(|end| Some(end.failed_tries?.count))
            .collect();
        assert_eq!(counts, expected_counts, "{earlier:?}");
    }
}
