//! Tests for sessions with a model that has a small context.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use super::scripted::*;

use super::*;
use crate::generate::driver::run_session;
use crate::llm::{CallError, LanguageModel};

/// A model that accepts at most `messages_max` messages. It writes a different program in every round, and rejects each
/// program when it acts as the reviewer.
struct SmallContextModel {
    messages_max: usize,
}

impl LanguageModel for SmallContextModel {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        if call.messages.len() > self.messages_max {
            return Err(CallError::ContextLimit {
                message: "the maximum context length is 4096 tokens".to_owned(),
                unaccounted: 1,
            });
        }
        let text = match call.speaker {
            Speaker::Analyst => PLAN.to_owned(),
            Speaker::Coder => format!("```python\nprint({})\n```", call.round),
            Speaker::Tester => "It prints a number that nobody asked for.\n\nVERDICT: FAIL".to_owned(),
        };
        Ok(ModelReply {
            parameters: String::new(),
            reused: false,
            earlier: None,
            answered_by: None,
            text,
            reasoning: None,
            usage: None,
            finish: FinishReason::Stop,
            remarks: Vec::new(),
            unaccounted: 0,
            tool_calls: Vec::new(),
        })
    }
}

async fn run_with_message_limit(messages_max: usize) -> (Vec<SessionEvent>, GenerationOutcome) {
    let script = Script::new(5, &[], &[]).with_tester(TesterMode::Review);
    let session = GenerationSession::begin(script.task(), prompts()).unwrap();
    let mut port = FakePort::default();
    run_session(session, &SmallContextModel { messages_max }, &mut port)
        .await
        .unwrap();
    match port.events.pop() {
        Some(SessionEvent::Finished(outcome)) => (port.events, outcome),
        other => panic!("the session ended with {other:?}"),
    }
}

#[tokio::test]
async fn oldest_rounds_are_omitted_from_oversized_prompts() {
    let (events, outcome) = run_with_message_limit(5).await;
    assert_eq!(outcome.stop_reason, StopReason::RoundLimit);
    let coder_remarks: Vec<_> = events
        .iter()
        .filter_map(|event| match event {
            SessionEvent::Said {
                speaker: Speaker::Coder,
                remarks,
                unaccounted,
                ..
            } => Some((Remark::texts(remarks).join("; "), *unaccounted)),
            _ => None,
        })
        .collect();
    let none = (String::new(), 0);
    let one = "the first round is left out of prompts: the context has no room for it";
    let two = "the first 2 rounds are left out of prompts: the context has no room for them";
    assert_eq!(
        coder_remarks,
        [
            none.clone(),
            none.clone(),
            none,
            (one.to_owned(), 1),
            (two.to_owned(), 2)
        ]
    );
}

#[tokio::test]
async fn context_overflow_ends_session_with_server_message() {
    let (_, outcome) = run_with_message_limit(1).await;
    assert_eq!(outcome.stop_reason, StopReason::ContextLimit);
    assert_eq!(outcome.unaccounted, 1);
    assert_eq!(
        Remark::texts(&outcome.notes),
        [
            "coder, round 1: the server said: the maximum context length is 4096 tokens",
            "coder, round 1: the prompt did not fit the context"
        ]
    );
}
