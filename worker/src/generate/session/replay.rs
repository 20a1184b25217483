//! Resumes a session by replaying its stored events.
//!
//! Each stored event must match the one that this session produces. The first mismatch is an error, because the
//! remaining events would belong to a different session.
//!
//! The one exception is a stored retry that this session would not have made. A worker from a different release made
//! that call, and the call has been paid for, so the replay accepts it.

use std::sync::Arc;

use bytes::Bytes;
use roundhouse_proto::{
    Digest, EvaluationReport, ExtractionVersion, FinishReason, Payload, SessionEvent, Speaker, StopReason,
    old_sentences,
};
use strum::{Display, VariantArray};

use super::repeats::{CallAttempt, tokens_of_reasoning};
use super::{
    GenerationSession, GiveUpCause, PromptTemplates, SessionError, SessionPhase, SessionStep, SessionTask,
};
use crate::llm::ModelCall;

/// The way in which a stored event differs from the expected one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayFault {
    /// The event has a different type, or belongs to a different turn.
    #[error("{found} was stored where {expected} would follow")]
    OtherEvent {
        /// The stored event.
        found: String,
        /// The event that this session produces.
        expected: String,
    },
    /// The stored prompt for this turn differs from the expected one.
    #[error("the prompt stored with {0} is not the one that this worker's templates give")]
    OtherPrompt(String),
    /// The event belongs to the same turn but has different contents.
    #[error("{0} was stored with other contents than follow from the events before it")]
    OtherContents(String),
    /// The blob with the event's text is missing.
    #[error("the text of {0} is missing")]
    NoText(String),
    /// The event's text is not valid UTF-8.
    #[error("the text of {0} is not UTF-8")]
    NotText(String),
    /// The report on a round's tests is missing.
    #[error("the report on the tests of round {round} is missing")]
    NoReport {
        /// The zero-based round number.
        round: u32,
    },
}

/// Returns the digests of the blobs needed to replay `events`.
pub fn blobs_needed(events: &[SessionEvent]) -> Vec<Digest> {
    let mut digests = Vec::new();
    for event in events {
        let SessionEvent::Said { reply, .. } = event else {
            continue;
        };

        if let Payload::Blob(digest) = reply {
            digests.push(*digest);
        }
        if let Some(Payload::Blob(digest)) = uncounted_reasoning(event) {
            digests.push(*digest);
        }
    }
    digests
}

/// Returns the reasoning text of a truncated response if the server did not count its reasoning tokens. The length of
/// that text determines `max_tokens` for the next call.
fn uncounted_reasoning(event: &SessionEvent) -> Option<&Payload> {
    match event {
        SessionEvent::Said {
            finish: FinishReason::Length,
            usage,
            reasoning,
            ..
        } if usage.is_none_or(|usage| usage.reasoning == 0) => reasoning.as_ref(),
        _ => None,
    }
}

impl GenerationSession {
    /// Resumes a session from the `events` that an earlier attempt stored. The session continues exactly as that
    /// attempt would have. `blob` returns the texts listed by [`blobs_needed`]. `reports` holds the stored test
    /// reports, keyed by round and program.
    ///
    /// # Errors
    /// Fails if the settings are invalid, or an event does not belong to this session.
    pub fn resume(
        task: SessionTask,
        prompts: Arc<PromptTemplates>,
        events: &[SessionEvent],
        blob: impl Fn(Digest) -> Option<Bytes>,
        reports: &[(u32, Digest, EvaluationReport)],
    ) -> Result<Self, SessionError> {
        let begun = Self::begin(task, prompts)?;
        let replay_with = |version| begun.clone().replay_all(version, events, &blob, reports);

        let run_version = begun.task.settings.extraction_version;
        let version = run_version.min(ExtractionVersion::CURRENT);
        let error = match replay_with(version) {
            Ok(session) => return Ok(session),
            Err(error) => error,
        };

        // Up to release 0.9, a worker that lacked this version could begin the session with its own, which was not stored.
        for older in (ExtractionVersion::FIRST.0..version.0).rev() {
            if let Ok(session) = replay_with(ExtractionVersion(older)) {
                return Ok(session);
            }
        }
        Err(error)
    }

    /// Replays all events with one version of the extraction.
    fn replay_all(
        mut self,
        version: ExtractionVersion,
        events: &[SessionEvent],
        blob: &impl Fn(Digest) -> Option<Bytes>,
        reports: &[(u32, Digest, EvaluationReport)],
    ) -> Result<Self, SessionError> {
        Arc::make_mut(&mut self.task).settings.extraction_version = version;

        for index in 0..events.len() {
            self.replay(index, events, blob, reports)?;
        }
        if self.unstored.is_empty() {
            self.replay_report(reports)?;
        }
        Ok(self)
    }

    /// Replays the event with this index.
    fn replay(
        &mut self,
        index: usize,
        events: &[SessionEvent],
        blob: &impl Fn(Digest) -> Option<Bytes>,
        reports: &[(u32, Digest, EvaluationReport)],
    ) -> Result<(), SessionError> {
        let event = &events[index];
        let differs = |fault| SessionError::Replay { index, fault };

        if self.unstored.is_empty()
            && let SessionPhase::Testing { tests, purpose: _ } = &self.state
        {
            let round = tests.round;
            if !self.replay_report(reports)? {
                return Err(differs(ReplayFault::NoReport { round }));
            }
        }

        if self.unstored.is_empty()
            && let SessionPhase::Calling(..) = &self.state
        {
            if let SessionEvent::Said { .. } = event {
                return self.replay_response(index, events, blob);
            }
            self.replay_giving_up(event)?;
        }

        let Some(expected) = self.unstored.front() else {
            return Err(differs(other_event(event, &self.awaited_event()?)));
        };
        let expected_key = EventKey::from_event(expected);
        let stored_key = EventKey::from_event(event);
        if stored_key != expected_key {
            return Err(differs(other_event(event, &expected_key.to_string())));
        }
        if !has_same_consequences(expected, event) {
            return Err(differs(ReplayFault::OtherContents(stored_key.to_string())));
        }

        self.unstored.pop_front();
        Ok(())
    }

    fn replay_response(
        &mut self,
        index: usize,
        events: &[SessionEvent],
        blob: &impl Fn(Digest) -> Option<Bytes>,
    ) -> Result<(), SessionError> {
        let event = &events[index];
        let differs = |fault| SessionError::Replay { index, fault };

        let SessionStep::Call(call) = self.step()? else {
            return Err(differs(other_event(event, &self.awaited_event()?)));
        };
        let expected_key = EventKey::from_call(&call);
        let wrong_event = || differs(other_event(event, &expected_key.to_string()));
        let SessionEvent::Said {
            prompt,
            reply,
            finish,
            usage,
            ..
        } = event
        else {
            return Err(wrong_event());
        };

        let key = EventKey::from_event(event);
        if key != expected_key {
            return Err(wrong_event());
        }
        if prompt.digest() != Digest::compute(call.prompt().as_bytes()) {
            return Err(differs(ReplayFault::OtherPrompt(key.to_string())));
        }

        self.repeats_reasoning = event.has_raised_limit_for_reasoning();
        if event.is_set_aside() {
            return Ok(());
        }

        let load = |payload: &Payload| load_text(payload, key, blob).map_err(differs);
        let text = load(reply)?;
        let reasoning = uncounted_reasoning(event).map(load).transpose()?;
        let reasoning_tokens = tokens_of_reasoning(*usage, reasoning.as_deref());

        let retry_prompt = match events.get(index + 1) {
            Some(SessionEvent::Said { ask: 1, prompt, .. }) if call.ask == 0 => prompt.digest(),
            _ => return self.take_reply(&text, *finish, reasoning_tokens),
        };

        // The stored retry is paid for, so the session follows it even if it would have done something else.
        let before_reply = self.clone();
        self.take_reply(&text, *finish, reasoning_tokens)?;
        if !self.retries_with(retry_prompt)? {
            *self = before_reply;
            let attempt = if retry_prompt == prompt.digest() {
                self.longer_attempt()
            } else {
                CallAttempt::Again { reply: text }
            };
            self.repeat_call(call.speaker, call.round, attempt, "unusable answer");
        }
        Ok(())
    }

    /// Whether the next step is a retry with this prompt.
    fn retries_with(&self, prompt: Digest) -> Result<bool, SessionError> {
        let SessionStep::Call(call) = self.step()? else {
            return Ok(false);
        };
        Ok(call.ask == 1 && Digest::compute(call.prompt().as_bytes()) == prompt)
    }

    /// Gives up on the current call if `event` shows that the earlier attempt gave up on it.
    fn replay_giving_up(&mut self, event: &SessionEvent) -> Result<(), SessionError> {
        for &cause in GiveUpCause::VARIANTS {
            let mut trial = self.clone();
            trial.give_up(cause, 0)?;

            if let Some(expected) = trial.unstored.front()
                && has_same_consequences(expected, event)
            {
                *self = trial;
                break;
            }
        }
        Ok(())
    }

    /// Processes the stored report for the current tests. Returns whether such a report exists and contains at least
    /// one judged case.
    fn replay_report(&mut self, reports: &[(u32, Digest, EvaluationReport)]) -> Result<bool, SessionError> {
        let SessionPhase::Testing { tests, purpose: _ } = &self.state else {
            return Ok(false);
        };

        let program = Digest::compute(tests.program.as_bytes());
        let stored = reports
            .iter()
            .find(|(round, digest, _)| *round == tests.round && *digest == program);
        let Some((_, _, report)) = stored else {
            return Ok(false);
        };

        match self.tested(report) {
            Ok(()) => Ok(true),
            Err(SessionError::NothingJudged { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn awaited_event(&self) -> Result<String, SessionError> {
        Ok(match self.step()? {
            SessionStep::Call(call) => EventKey::from_call(&call).to_string(),
            SessionStep::RunTests(tests) => EventKey::RoundEnd { round: tests.round }.to_string(),
            SessionStep::Finished => "nothing".to_owned(),
        })
    }
}

/// Returns a text of the event with this key, whether it is stored inline or as a blob.
fn load_text(
    payload: &Payload,
    key: EventKey,
    blob: &impl Fn(Digest) -> Option<Bytes>,
) -> Result<String, ReplayFault> {
    let bytes = match payload {
        Payload::Inline(bytes) => bytes.clone(),
        Payload::Blob(digest) => blob(*digest).ok_or_else(|| ReplayFault::NoText(key.to_string()))?,
    };
    String::from_utf8(bytes.into()).map_err(|_| ReplayFault::NotText(key.to_string()))
}

fn other_event(event: &SessionEvent, expected: &str) -> ReplayFault {
    ReplayFault::OtherEvent {
        found: EventKey::from_event(event).to_string(),
        expected: expected.to_owned(),
    }
}

/// Identifies an event within its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[derive(Display)]
enum EventKey {
    #[strum(to_string = "the {speaker}'s reply in round {round}, call {ask}")]
    Reply { speaker: Speaker, round: u32, ask: u32 },
    #[strum(to_string = "the test request of round {round}")]
    TestRequest { round: u32 },
    #[strum(to_string = "the end of round {round}")]
    RoundEnd { round: u32 },
    #[strum(to_string = "the end of the session")]
    Finished,
    #[strum(to_string = "an event of an external method")]
    OfExternalMethod,
}

impl EventKey {
    fn from_call(call: &ModelCall) -> Self {
        Self::Reply {
            speaker: call.speaker,
            round: call.round,
            ask: call.ask,
        }
    }

    fn from_event(event: &SessionEvent) -> Self {
        match *event {
            SessionEvent::Said {
                speaker, round, ask, ..
            } => Self::Reply { speaker, round, ask },
            SessionEvent::TestRequest { round, .. } => Self::TestRequest { round },
            SessionEvent::RoundEnd { round, .. } => Self::RoundEnd { round },
            SessionEvent::CallsInFlight { .. }
            | SessionEvent::FilesRead { .. }
            | SessionEvent::MethodEnded(_) => Self::OfExternalMethod,
            SessionEvent::Finished(_) => Self::Finished,
        }
    }
}

/// Whether two events have the same effect on the session. Ignores text that is meant only for the user, and ignores
/// whether a text is stored inline or as a blob.
fn has_same_consequences(expected: &SessionEvent, stored: &SessionEvent) -> bool {
    let consequences = Consequences::from_event(expected);
    consequences.is_some()
        && consequences == Consequences::from_event(stored)
        && has_same_feedback(expected, stored)
}

/// Whether a stored round gives the coder the expected report. Without tests or a review, only the user reads the report.
fn has_same_feedback(expected: &SessionEvent, stored: &SessionEvent) -> bool {
    match (expected, stored) {
        (
            SessionEvent::RoundEnd {
                report,
                passed: Some(_),
                ..
            },
            SessionEvent::RoundEnd {
                report: stored_report,
                ..
            },
        ) => report.digest() == stored_report.digest(),
        _ => true,
    }
}

/// The parts of an event that determine how the session goes on.
#[derive(PartialEq, Eq)]
enum Consequences {
    TestRequest {
        round: u32,
        program: Digest,
        cases: Digest,
    },
    RoundEnd {
        round: u32,
        code: Digest,
        gave_up: Option<StopReason>,
    },
    Finished {
        stop_reason: StopReason,
        program: Option<Digest>,
    },
}

impl Consequences {
    /// Returns `None` for the events of calls, which do not follow from the events before them.
    fn from_event(event: &SessionEvent) -> Option<Self> {
        match event {
            SessionEvent::Said { .. }
            | SessionEvent::CallsInFlight { .. }
            | SessionEvent::FilesRead { .. }
            | SessionEvent::MethodEnded(_) => None,
            SessionEvent::TestRequest {
                round,
                program,
                cases,
                ..
            } => Some(Self::TestRequest {
                round: *round,
                program: program.digest(),
                cases: *cases,
            }),
            SessionEvent::RoundEnd {
                round,
                code,
                report,
                gave_up,
                ..
            } => Some(Self::RoundEnd {
                round: *round,
                code: code.digest(),
                gave_up: gave_up.or_else(|| old_sentences::gave_up(report)),
            }),
            SessionEvent::Finished(outcome) => Some(Self::Finished {
                stop_reason: outcome.stop_reason,
                program: outcome.program.as_ref().map(Payload::digest),
            }),
        }
    }
}
