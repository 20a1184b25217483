//! Handles conversations that do not fit in the model's context.
//!
//! If the context overflows before the coder has had a fair chance to write a program, the server is misconfigured and
//! the problem gets no verdict. If the context overflows later, the session either shortens its prompts or ends with
//! the results it has so far.

use roundhouse_proto::{FinishReason, Speaker};

use super::{CallAttempt, GenerationSession, GiveUpCause, SessionError, SessionPhase};
use crate::llm::{ANSWER_TOKENS_MIN, ModelReply};

/// The token limit divided by this number always counts as enough room for an answer.
const SCANT: u32 = 4;

impl GenerationSession {
    /// Retries the current call without the oldest round of the conversation, because the prompt exceeds the model's
    /// context. `message` is the server's error message. The first message and the previous round are always kept. If
    /// nothing else can be omitted, the session ends with its results so far.
    ///
    /// # Errors
    /// Fails if the current step is not a call, or the coder has not seen the problem yet.
    pub fn prompt_too_long(&mut self, message: &str, unaccounted: u32) -> Result<(), SessionError> {
        let SessionPhase::Calling(speaker, round, _) = self.state else {
            return Err(self.out_of_turn("no answer"));
        };
        if speaker == Speaker::Analyst || self.awaits_first_program() {
            let message = message.to_owned();
            return Err(SessionError::ContextTooSmall { message });
        }

        self.unaccounted += unaccounted;
        if self.can_shorten(round) {
            self.left_out += 1;
            return Ok(());
        }

        self.note(speaker, round, &format!("the server said: {message}"));
        self.give_up(GiveUpCause::ContextLimit, 0)
    }

    /// Whether the conversation in `round` still has an earlier round that can be left out.
    pub(super) fn can_shorten(&self, round: u32) -> bool {
        self.left_out + 1 < round
    }

    /// Estimates the room that the next answer needs: a program, and as much reasoning as the last answer had. A high
    /// `max_tokens` is only a ceiling, and no reason to leave out a round.
    pub(super) fn tokens_needed(&self, max_tokens: u32) -> u32 {
        let reasoning = u32::try_from(self.reasoning_tokens).unwrap_or(u32::MAX);
        ANSWER_TOKENS_MIN
            .saturating_add(reasoning)
            .min(max_tokens / SCANT)
    }

    /// Checks that the model's context had enough space for a reply. The check runs before the reply is stored, so that
    /// the call can be made again once the user has increased the context size.
    ///
    /// # Errors
    /// Fails if the first prompt left too little space in the context for the coder to write a program.
    pub fn check_context_space(&self, reply: &ModelReply) -> Result<(), SessionError> {
        if let Some(usage) = reply.usage
            && !reply.is_set_aside()
            && self.awaits_first_program()
            && reply.was_cut_by_context(self.task.settings.sampling.max_tokens)
            && !self.has_program(reply)
        {
            let room = usage.output;
            let context = usage.total();
            let message = format!("the prompt left only {room} of {context} tokens for the answer");
            return Err(SessionError::ContextTooSmall { message });
        }

        Ok(())
    }

    fn has_program(&self, reply: &ModelReply) -> bool {
        if let Some(completion) = &self.task.completion {
            let (_, finish) = completion.cut(&reply.text, reply.finish);
            return finish == FinishReason::Stop;
        }

        let answer = self.without_thinking(&reply.text);
        self.program_in(&answer.text, reply.finish).is_some()
    }

    fn awaits_first_program(&self) -> bool {
        matches!(
            self.state,
            SessionPhase::Calling(Speaker::Coder, 0, CallAttempt::First)
        )
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::{GenerationMethod, Usage};

    use super::super::tests::scripted::*;
    use super::*;

    const PROSE: &str = "Let me think about this problem. First, we";

    fn session(method: GenerationMethod, answers: &[&str]) -> GenerationSession {
        let task = Script::new(1, &[], &[]).with_method(method).task();
        let mut session = GenerationSession::begin(task, prompts()).unwrap();
        for text in answers {
            session
                .answer(ModelReply::from_text((*text).to_owned()), 1)
                .unwrap();
        }
        session
    }

    #[test]
    fn oversized_prompt_is_an_error_until_coder_answers() {
        for (method, answers) in [
            (GenerationMethod::Direct, &[][..]),
            (GenerationMethod::AnalystCoder, &[]),
            (GenerationMethod::AnalystCoder, &[PLAN]),
        ] {
            let ended = session(method, answers).prompt_too_long("375 > 256", 0);
            assert!(
                matches!(ended, Err(SessionError::ContextTooSmall { .. })),
                "{ended:?}"
            );
        }
        // The coder has seen the problem, and its own answer made the prompt too long.
        let mut asked_again = session(GenerationMethod::AnalystCoder, &[PLAN, PROSE]);
        asked_again.prompt_too_long("375 > 256", 0).unwrap();
        assert!(matches!(asked_again.state, SessionPhase::Finished));
    }

    #[test]
    fn only_reasoning_makes_a_high_limit_need_more_room() {
        let mut session = session(GenerationMethod::Direct, &[]);
        let limits = [1_400, 4_096, 32_768];
        assert_eq!(
            limits.map(|limit| session.tokens_needed(limit)),
            [350, 1_024, 1_024]
        );

        session.reasoning_tokens = 5_000;
        assert_eq!(
            limits.map(|limit| session.tokens_needed(limit)),
            [350, 1_024, 6_024]
        );
    }

    #[test]
    fn answer_truncated_by_context_is_an_error() {
        for (text, input, output, is_error) in [
            (PROSE, 375, 137, true),
            (PROSE, 3_500, 595, true),
            // The program is complete.
            (RIGHT, 375, 137, false),
            // The model had plenty of context left.
            (PROSE, 375, 3_721, false),
            // The total token count is not a plausible context size.
            (PROSE, 10, 20, false),
        ] {
            let reply = ModelReply {
                finish: LENGTH,
                usage: Some(Usage {
                    input,
                    output,
                    ..Usage::NONE
                }),
                ..ModelReply::from_text(text.to_owned())
            };
            let checked = session(GenerationMethod::Direct, &[]).check_context_space(&reply);
            assert_eq!(checked.is_err(), is_error, "{input} + {output}");
        }
    }
}
