//! Follows each call of a run from its permit until its answer is stored, which is when the run's spending includes it.
//!
//! None of this is stored. A worker reports its calls again on each new link.

use std::collections::BTreeMap;

use roundhouse_proto::link::CallEnd;
use roundhouse_proto::token_limit::exceeds;
use roundhouse_proto::{JobId, Speaker, Usage};

use crate::limits::limiter::{CallId, CallRequest};
use crate::limits::waves::{self, WavePlace, Waves};
use crate::record::LostCalls;
use crate::views::status::CallsInProgress;

/// How long a reservation waits for a message that is due: the answer of a call that has ended, or the calls of a worker
/// that has returned. Neither is certain to come, since a worker may discard an answer, or have no call.
const MESSAGE_WAIT_MS: u64 = 30_000;
/// All later steps of a session count as this one.
const LAST_STEP: u32 = 16;

/// The calls of one run that its spending does not include yet.
#[derive(Debug, Default)]
pub(crate) struct OpenCalls {
    sessions: BTreeMap<JobId, Vec<OpenCall>>,
    /// The sessions whose workers have yet to report their calls, and since when each worker has been back.
    unreported: BTreeMap<JobId, Option<u64>>,
    /// Each step has its own waves, because a short plan says nothing about the length of a program.
    waves: BTreeMap<Step, Waves>,
    /// The answers of each session that their limit did not cut off. A cut-off call and its repeat are the same step.
    whole_answers: BTreeMap<(JobId, Speaker), u32>,
    /// The tokens of the longest answer that has exceeded its limit, or 0. Any call may be that long.
    overlong_tokens: u64,
}

/// A call's position in its session. Two calls belong to the same step if they have the same speaker, and that speaker
/// has had the same number of whole answers in their sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Step {
    speaker: Speaker,
    earlier_answers: u32,
}

#[derive(Debug)]
struct OpenCall {
    id: CallId,
    /// When the call was permitted, or reported on a new link.
    began_ms: u64,
    step: Step,
    limit: u64,
    context_tokens: Option<u64>,
    place: WavePlace,
    /// The estimated tokens of the prompt, and of the answer so far.
    usage: Usage,
    stage: CallStage,
}

/// What a call is expected to use, if its server keeps to the token limit as far as the run has seen.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedCall {
    pub(super) speaker: Speaker,
    pub(super) usage: Usage,
    /// The size of the model's context, if the server reports it.
    pub(super) context_tokens: Option<u64>,
}

impl OpenCall {
    fn has_ended(&self) -> bool {
        matches!(self.stage, CallStage::Ended { .. })
    }
}

/// A call's end and its answer are two messages, which come in either order. The second one closes the call.
///
/// ```text
/// InProgress ──▶ Ended or Stored ──▶ (closed)
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallStage {
    InProgress,
    Ended { at_ms: u64 },
    Stored,
}

impl OpenCalls {
    /// Notes that a session asks for a call, or reports one.
    pub(super) fn want(&mut self, session: JobId, request: &CallRequest) {
        self.unreported.remove(&session);
        let step = self.next_step(session, request.speaker);
        let waves = self.waves.entry(step).or_default();
        waves.want(request.answer_tokens_max);
    }

    pub(super) fn begin(&mut self, now_ms: u64, session: JobId, request: &CallRequest) {
        let step = self.next_step(session, request.speaker);
        let calls = self.sessions.entry(session).or_default();
        if calls.iter().any(|call| call.id == request.id) {
            return;
        }

        // The session may have reached another step while this call waited.
        let waves = self.waves.entry(step).or_default();
        waves.want(request.answer_tokens_max);
        calls.push(OpenCall {
            id: request.id,
            began_ms: now_ms,
            step,
            limit: request.answer_tokens_max,
            context_tokens: request.context_tokens,
            place: waves.begin(request.answer_tokens_max),
            usage: usage_of(request.prompt_tokens, 0),
            stage: CallStage::InProgress,
        });
    }

    /// Notes that the server has counted `tokens` in an answer whose limit was lower.
    pub(crate) fn note_overlong_answer(&mut self, tokens: u64) {
        self.overlong_tokens = self.overlong_tokens.max(tokens);
    }

    pub(crate) fn overlong_tokens(&self) -> u64 {
        self.overlong_tokens
    }

    pub(super) fn progress(&mut self, session: JobId, id: CallId, answer_tokens: u64) {
        let mut calls = self.sessions.get_mut(&session).into_iter().flatten();
        if let Some(call) = calls.find(|call| call.id == id) {
            call.usage.output = answer_tokens.min(call.limit.max(self.overlong_tokens));
        }
    }

    /// Notes a call's end, and returns its estimated usage if its answer broke off. `session_count` is the number of the
    /// run's sessions that have a slot.
    pub(super) fn end(
        &mut self,
        now_ms: u64,
        session: JobId,
        id: CallId,
        end: &CallEnd,
        session_count: usize,
    ) -> Option<Usage> {
        let calls = self.sessions.get_mut(&session)?;
        let index = calls.iter().position(|call| call.id == id)?;
        let mut call = calls.remove(index);
        let waves = self.waves.entry(call.step).or_default();

        let Some(tokens) = end.tokens else {
            waves.withdraw(call.place);
            let output = end.answer_tokens?.min(call.limit.max(self.overlong_tokens));
            return Some(usage_of(call.usage.input, output));
        };

        let beyond_prompt = tokens.saturating_sub(call.usage.input);
        let output = end.answer_tokens.unwrap_or(beyond_prompt);
        waves.answer(call.place, output, session_count);
        if output < call.limit || exceeds(output, call.limit) {
            *self
                .whole_answers
                .entry((session, call.step.speaker))
                .or_default() += 1;
        }

        if call.stage == CallStage::Stored {
            return None;
        }

        // An answer does not name its call, so it may have been attributed to a parallel one.
        if let Some(other) = calls.iter_mut().find(|other| other.stage == CallStage::Stored) {
            other.stage = CallStage::InProgress;
        } else {
            call.usage = usage_of(tokens.saturating_sub(output), output);
            call.stage = CallStage::Ended { at_ms: now_ms };
            calls.push(call);
        }
        None
    }

    /// Notes that the answer to one of a session's calls is stored.
    pub(super) fn store_answer(&mut self, session: JobId) {
        let Some(calls) = self.sessions.get_mut(&session) else {
            return;
        };

        if let Some(index) = calls.iter().position(OpenCall::has_ended) {
            calls.remove(index);
        } else if let Some(call) = calls.iter_mut().find(|call| call.stage == CallStage::InProgress) {
            call.stage = CallStage::Stored;
        }
    }

    /// Replaces a session's calls with one assumed call, until its worker reports them. `returned_ms` is `None` while
    /// that worker is away.
    pub(crate) fn await_report(&mut self, session: JobId, returned_ms: Option<u64>) {
        self.forget(session);
        self.unreported.insert(session, returned_ms);
    }

    pub(crate) fn forget(&mut self, session: JobId) {
        self.unreported.remove(&session);
        for call in self.sessions.remove(&session).unwrap_or_default() {
            self.waves.entry(call.step).or_default().withdraw(call.place);
        }
    }

    /// Forgets the calls about which no further message is expected.
    pub(super) fn expire(
        &mut self,
        now_ms: u64,
        is_in_flight: impl Fn(CallId) -> bool,
        is_leased: impl Fn(&JobId) -> bool,
    ) {
        let is_recent = |since_ms: u64| now_ms.saturating_sub(since_ms) < MESSAGE_WAIT_MS;
        self.unreported
            .retain(|session, returned_ms| is_leased(session) && returned_ms.is_none_or(is_recent));

        for (session, calls) in &mut self.sessions {
            let is_open = |call: &OpenCall| match call.stage {
                CallStage::InProgress | CallStage::Stored => is_in_flight(call.id),
                CallStage::Ended { at_ms } => is_leased(session) && is_recent(at_ms),
            };
            for call in calls.extract_if(.., |call| !is_open(call)) {
                self.waves.entry(call.step).or_default().withdraw(call.place);
            }
        }
        self.sessions.retain(|_, calls| !calls.is_empty());
    }

    /// Returns the sessions in which a call has ended, but its answer is still on its way.
    pub(super) fn sessions_with_unstored_answers(&self) -> impl Iterator<Item = JobId> {
        let sessions = self.sessions.iter();
        sessions
            .filter(|(_, calls)| calls.iter().any(OpenCall::has_ended))
            .map(|(session, _)| *session)
    }

    pub(crate) fn in_progress(&self) -> CallsInProgress {
        let calls = self.sessions.values().flatten();
        let mut total = CallsInProgress::default();
        for call in calls.filter(|call| call.stage == CallStage::InProgress) {
            total.calls += 1;
            total.tokens += call.usage.output;
        }
        total
    }

    /// Returns how long a session's oldest call in progress has taken, in milliseconds.
    pub(crate) fn age_ms(&self, session: JobId, now_ms: u64) -> Option<u64> {
        let calls = self.sessions.get(&session)?.iter();
        let in_progress = calls.filter(|call| call.stage == CallStage::InProgress);
        in_progress.map(|call| now_ms.saturating_sub(call.began_ms)).max()
    }

    /// Returns [`Self::age_ms`] for each session that has a call in progress.
    pub(crate) fn ages_ms(&self, now_ms: u64) -> impl Iterator<Item = u64> {
        self.sessions
            .keys()
            .filter_map(move |session| self.age_ms(*session, now_ms))
    }

    /// Returns the estimated usage of a session's calls whose answers have begun, but are not stored.
    pub(super) fn arriving(&self, session: JobId) -> LostCalls {
        let calls = self.sessions.get(&session).into_iter().flatten();
        calls
            .filter(|call| call.stage != CallStage::Stored && call.usage.output > 0)
            .map(|call| LostCalls {
                calls: 1,
                usage: call.usage,
            })
            .fold(LostCalls::default(), LostCalls::plus)
    }

    /// Returns what is expected of a call that has not begun.
    pub(super) fn expected_of(&self, request: &CallRequest) -> ExpectedCall {
        let limit = request.answer_tokens_max;
        let step = request
            .session
            .map(|session| self.next_step(session, request.speaker));
        let output = step.map_or(limit, |step| self.expected_tokens(step, limit));
        ExpectedCall {
            speaker: request.speaker,
            usage: usage_of(request.prompt_tokens, output),
            context_tokens: request.context_tokens,
        }
    }

    /// Returns what is expected of each call that needs a reservation. `run_limit` is the token limit in the run's settings.
    pub(super) fn expected_calls(&self, run_limit: u64) -> impl Iterator<Item = ExpectedCall> {
        let known = self.sessions.values().flatten().filter_map(|call| {
            let usage = match call.stage {
                CallStage::InProgress => {
                    let expected = self.expected_tokens(call.step, call.limit);
                    // An answer that is already long is no nearer to its end, so the mean is added to what has arrived.
                    let longest = call.limit.max(self.overlong_tokens);
                    let whole = call.usage.output.saturating_add(expected).min(longest);
                    usage_of(call.usage.input, whole.max(expected))
                }
                CallStage::Ended { .. } => call.usage,
                CallStage::Stored => return None,
            };
            Some(ExpectedCall {
                speaker: call.step.speaker,
                usage,
                context_tokens: call.context_tokens,
            })
        });

        let limit = self.highest_limit().max(run_limit);
        let assumed = self.unreported.keys().map(move |session| {
            let step = self.next_step(*session, Speaker::Coder);
            ExpectedCall {
                speaker: step.speaker,
                usage: usage_of(0, self.expected_tokens(step, limit)),
                context_tokens: None,
            }
        });
        known.chain(assumed)
    }

    /// Returns the mean tokens of an answer at the highest limit.
    pub(super) fn mean_answer_tokens(&self) -> Option<u64> {
        let limit = self.highest_limit();
        waves::mean_tokens(self.waves.values().filter(|waves| waves.limit() == limit))
    }

    fn highest_limit(&self) -> u64 {
        self.waves.values().map(Waves::limit).max().unwrap_or(0)
    }

    fn next_step(&self, session: JobId, speaker: Speaker) -> Step {
        let answers = self.whole_answers.get(&(session, speaker)).copied().unwrap_or(0);
        Step {
            speaker,
            earlier_answers: answers.min(LAST_STEP),
        }
    }

    fn expected_tokens(&self, step: Step, limit: u64) -> u64 {
        let longest = limit.max(self.overlong_tokens);
        let waves = self.waves.get(&step);
        waves.map_or(longest, |waves| waves.expected_tokens(limit, longest))
    }
}

fn usage_of(input: u64, output: u64) -> Usage {
    Usage {
        input,
        output,
        ..Usage::NONE
    }
}
