//! The offline model `recorded`, which replays a model's responses from an earlier session on the same problem. Its
//! results are not a new measurement of any model.
//!
//! Responses are looked up by role (analyst, coder or tester), round and attempt, never by prompt. If the prompt has
//! changed, the recorded response is still returned, with a note about the change.

use roundhouse_proto::{Digest, Failure, FailureClass, RecordedCall, Recording, Remark, StopReason};

use crate::llm::{CallError, LanguageModel, ModelCall, ModelReply, SessionInterruption};

/// The note that is attached to a response when the call's prompt differs from the recorded one.
pub const OTHER_PROMPT: &str = "the prompt is not the recorded one";

impl LanguageModel for Recording {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        // The combination of role, round and attempt is unique within a session, even a resumed one.
        let turn = (call.speaker, call.round, call.ask);
        let is_turn = |recorded: &&RecordedCall| (recorded.speaker, recorded.round, recorded.ask) == turn;
        let Some(recorded) = self.calls.iter().find(is_turn) else {
            return Err(match self.unanswered {
                Some(StopReason::ContextLimit) => CallError::ContextLimit {
                    message: "so it is recorded".to_owned(),
                    unaccounted: 0,
                },
                Some(StopReason::Budget) => CallError::BudgetReached,
                Some(_) | None => SessionInterruption::from(nothing_recorded(call)).into(),
            });
        };

        let mut remarks = Vec::new();
        if Digest::compute(call.prompt().as_bytes()) != recorded.prompt {
            remarks.push(Remark::other(OTHER_PROMPT));
        }

        Ok(ModelReply {
            reasoning: recorded.reasoning.clone(),
            usage: recorded.usage,
            finish: recorded.finish,
            remarks,
            ..ModelReply::from_text(recorded.reply.clone())
        })
    }
}

fn nothing_recorded(call: &ModelCall) -> Failure {
    let again = if call.ask > 0 { ", asked again" } else { "" };
    let ModelCall { speaker, round, .. } = call;
    let message = format!("nothing is recorded for {speaker}, round {round}{again}");
    Failure::new(FailureClass::Job, message)
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::{FinishReason, Speaker, Usage};

    use super::*;
    use crate::llm::ConversationMessage;

    const USAGE: Usage = Usage {
        input: 7,
        cached_input: 2,
        output: 5,
        reasoning: 1,
        cache_write: 0,
    };

    fn ask(speaker: Speaker, round: u32, ask: u32) -> ModelCall {
        ModelCall {
            model: "recorded:m".to_owned(),
            speaker,
            round,
            ask,
            ..ModelCall::from_messages(vec![ConversationMessage::user("the prompt".to_owned())])
        }
    }

    fn call(speaker: Speaker, round: u32, ask: u32, prompt: &str) -> RecordedCall {
        RecordedCall {
            speaker,
            round,
            ask,
            prompt: Digest::compute(prompt.as_bytes()),
            reply: format!("{speaker} {round} {ask}"),
            reasoning: Some("thought".to_owned()),
            finish: FinishReason::Length,
            usage: Some(USAGE),
        }
    }

    fn reply(text: &str, remarks: &[&str]) -> ModelReply {
        ModelReply {
            reused: false,
            earlier: None,
            answered_by: None,
            text: text.to_owned(),
            reasoning: Some("thought".to_owned()),
            usage: Some(USAGE),
            finish: FinishReason::Length,
            remarks: remarks.iter().map(|remark| Remark::other(*remark)).collect(),
            parameters: String::new(),
            unaccounted: 0,
            tool_calls: Vec::new(),
        }
    }

    fn recorded(unanswered: Option<StopReason>) -> Recording {
        Recording {
            calls: vec![
                call(Speaker::Coder, 0, 0, "the prompt"),
                call(Speaker::Coder, 0, 1, "the prompt"),
                call(Speaker::Coder, 1, 0, "another prompt"),
            ],
            unanswered,
        }
    }

    #[tokio::test]
    async fn replay_flags_turns_whose_prompt_has_changed() {
        let model = recorded(None);
        let answers = [
            model.call(&ask(Speaker::Coder, 1, 0)).await,
            model.call(&ask(Speaker::Coder, 0, 1)).await,
            model.call(&ask(Speaker::Coder, 0, 0)).await,
            model.call(&ask(Speaker::Coder, 0, 0)).await,
        ];
        assert_eq!(
            answers,
            [
                Ok(reply("coder 1 0", &["the prompt is not the recorded one"])),
                Ok(reply("coder 0 1", &[])),
                Ok(reply("coder 0 0", &[])),
                Ok(reply("coder 0 0", &[])),
            ]
        );
    }

    #[tokio::test]
    async fn turn_missing_from_recording_fails_the_job() {
        for (speaker, round, again, message) in [
            (Speaker::Tester, 0, 0, "nothing is recorded for tester, round 0"),
            (
                Speaker::Coder,
                1,
                1,
                "nothing is recorded for coder, round 1, asked again",
            ),
        ] {
            let failure = Failure::new(FailureClass::Job, message.to_owned());
            assert_eq!(
                recorded(None).call(&ask(speaker, round, again)).await,
                Err(CallError::Interrupted(SessionInterruption::Failed {
                    failure,
                    unaccounted: 0
                }))
            );
        }
    }

    #[tokio::test]
    async fn unanswered_call_fails_with_recorded_stop_reason() {
        let asked = ask(Speaker::Tester, 1, 0);
        let context = recorded(Some(StopReason::ContextLimit)).call(&asked).await;
        assert!(
            matches!(context, Err(CallError::ContextLimit { .. })),
            "{context:?}"
        );
        let budget = recorded(Some(StopReason::Budget)).call(&asked).await;
        assert_eq!(budget, Err(CallError::BudgetReached));
    }
}
