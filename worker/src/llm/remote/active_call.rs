//! Runs one call to a remote model, from its first try to its reply. Decides what each try sends and what to do when a
//! try fails.

use std::pin::pin;
use std::time::Duration;

use roundhouse_proto::amounts::plural;
use roundhouse_proto::link::CallEnd;
use roundhouse_proto::work::FailedTries;
use roundhouse_proto::{
    ApiFormat, ErrorCause, Failure, FailureClass, FinishReason, KeyRefusal, KeyRefusalCause, Remark, Usage,
};
use tokio::time::Instant;

use super::adaptation::OptionalParameter;
use super::answer::ServerAnswer;
use super::fault::RequestFailure;
use super::identity::ExpectedModel;
use super::quota::{self, AccountRoom};
use super::refusal::{RefusalKind, RoomBound, ServerRefusal, TokenRoom};
use super::request::ModelRequest;
use super::supervision::SupervisedTry;
use super::{CallOptions, RemoteModel, RequestOutcome, check, prompt_loss, visibility};
use crate::llm::progress::AnswerProgress;
use crate::llm::retry::{ErrorClass, RetryDecision, RetryState};
use crate::llm::{
    CallError, CallGate, CallPermit, CallWithheld, ModelCall, ModelReply, SessionInterruption,
    estimate_tokens,
};

/// The state of a call between its tries.
pub(super) struct ActiveCall<'a> {
    model: &'a RemoteModel,
    request: ModelRequest<'a>,
    /// The call's start time, moved forward by any time spent waiting for the gate's permission or receiving tokens.
    /// That time does not count towards the call's time limit.
    began: Instant,
    /// The time that the call had used before its session gave up its slot.
    earlier: Duration,
    tries: RetryState,
    /// The number of tries that may have been charged.
    unaccounted: u32,
    room: TokenRoom,
    account: AccountRoom<'a>,
    has_learnt_tokens: bool,
    /// Whether a try has failed after its answer had begun.
    is_redrawn: bool,
    outage_since: Option<Instant>,
    /// Why the latest try has failed, if it has.
    last_fault: Option<RequestFailure>,
}

impl<'a> ActiveCall<'a> {
    pub(super) fn new(model: &'a RemoteModel, call: &'a ModelCall) -> Self {
        let mut request = ModelRequest::new(&model.endpoint, call, model.options.delivery);
        request.adaptation = model.adaptation(&call.model);
        Self {
            model,
            request,
            began: Instant::now(),
            earlier: Duration::ZERO,
            tries: RetryState::default(),
            unaccounted: 0,
            room: TokenRoom::new(call.sampling.max_tokens),
            account: AccountRoom::new(model, call),
            has_learnt_tokens: false,
            is_redrawn: false,
            outage_since: None,
            last_fault: None,
        }
    }

    /// Keeps trying until there is a reply, or until no further try is allowed.
    pub(super) async fn run(&mut self, gate: &impl CallGate) -> Result<ModelReply, CallError> {
        let model = self.model;
        let call = self.request.call;

        if let Some(failed) = gate.take_failed_tries() {
            self.continue_after(failed);
        }

        loop {
            let unaccounted = self.unaccounted;
            if let Some(refusal) = model.unusable() {
                return Err(SessionInterruption::KeyRefused { refusal, unaccounted }.into());
            }

            let mut unusable = model.unusable.subscribe();
            let entering = Instant::now();
            let mut permit = tokio::select! {
                entered = gate.enter(call) => {
                    entered.map_err(|CallWithheld| SessionInterruption::Withheld { unaccounted })?
                }
                // The check at the top of the loop returns the error.
                _ = unusable.wait_for(Option::is_some) => continue,
            };
            self.request.expected = model
                .list
                .expected(&model.http, &model.endpoint, &call.model)
                .await;
            self.began += entering.elapsed();

            let limit = self.account.next_limit().min(self.room.tokens());
            self.request.max_tokens = self.request.adaptation.tokens(limit);
            self.request.second_limit = permit.bounds_reasoning().then_some(limit);

            self.last_fault = None;
            let sent = Instant::now();
            let progress = permit.progress();
            let attempt = SupervisedTry {
                model,
                request: &self.request,
                permit: &mut permit,
                unaccounted: &mut self.unaccounted,
            };
            let max_tokens = self.request.max_tokens;
            let Some(exchanged) = self.account.watch(max_tokens, pin!(attempt.run(&progress))).await else {
                let unaccounted = self.unaccounted;
                return Err(SessionInterruption::Withheld { unaccounted }.into());
            };
            self.record_try(exchanged.as_ref().err(), sent, &progress);

            let fault = match exchanged {
                Ok(answer) => {
                    permit.ended(answered(call, &answer, &progress));
                    self.account.note_accepted(max_tokens);
                    return self.reply(answer);
                }
                Err(fault) => fault,
            };
            if fault.may_be_paid() {
                self.unaccounted += 1;
            }
            let message = fault.text(&|text| model.redact(call, text));
            let dismissal = permit.dismissal();
            permit.ended(CallEnd {
                failed_tries: self.failed_tries(&fault),
                ..unanswered(&fault, &message, &progress)
            });
            self.last_fault = Some(fault.clone());

            if fault.meaning() == Some(RefusalKind::Filtered) {
                return Ok(self.filtered_reply(&message));
            }
            if !self.adapt(&fault, &message)? {
                let message = quota::with_advice(&fault, max_tokens, message);
                let unaccounted = self.unaccounted;
                tokio::select! {
                    biased;
                    waited = self.back_off(&fault, message, sent) => waited?,
                    Ok(()) = dismissal => return Err(SessionInterruption::Withheld { unaccounted }.into()),
                    () = gate.closed() => return Err(SessionInterruption::Withheld { unaccounted }.into()),
                }
            }
        }
    }

    /// Returns what the server's list said before the latest try.
    pub(super) fn expected(&self) -> &ExpectedModel {
        &self.request.expected
    }

    pub(super) fn into_last_fault(self) -> Option<RequestFailure> {
        self.last_fault
    }

    fn continue_after(&mut self, failed: FailedTries) {
        self.tries.count = failed.count;
        self.tries.throttled = failed.throttled.min(failed.count);
        self.tries.waited = Duration::from_millis(failed.waited_ms);
        self.earlier = Duration::from_millis(failed.elapsed_ms);
    }

    /// Returns what the call has used up, including the try that has just failed. A call whose answer has broken off keeps
    /// its slot, because its reply has to say that it was drawn again.
    fn failed_tries(&self, fault: &RequestFailure) -> Option<FailedTries> {
        let class = fault.trouble();
        if self.is_redrawn || (class == ErrorClass::Lasting && fault.outage().is_none()) {
            return None;
        }

        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Some(FailedTries {
            count: self.tries.count + 1,
            throttled: self.tries.throttled + u32::from(class == ErrorClass::Throttled),
            waited_ms: milliseconds(self.tries.waited),
            elapsed_ms: milliseconds(self.earlier + self.began.elapsed()),
        })
    }

    /// Adds a try to the metrics, and exempts the time spent receiving its tokens from the call's time limit.
    fn record_try(&mut self, fault: Option<&RequestFailure>, sent: Instant, progress: &AnswerProgress) {
        let (_, arriving) = progress.durations().unwrap_or_default();
        self.began += arriving;
        let silence = sent.elapsed().saturating_sub(arriving);
        self.tries.longest_silence = self.tries.longest_silence.max(silence);

        // A gateway's timeout arrives as an error status, although the vendor behind it has done the work.
        let is_billed = !self.model.secrets().is_empty();
        if let Some(fault) = fault
            && is_billed
            && fault.trouble() == ErrorClass::Passing
            && fault.outage().is_none()
        {
            progress.assume_hidden_reasoning();
        }
        self.is_redrawn |= fault.is_some() && progress.answer_tokens().is_some();

        let outcome = fault.map_or(RequestOutcome::Answered, RequestFailure::outcome);
        self.model.calls.record_request(outcome, sent.elapsed());
    }

    /// Returns the empty reply to a prompt that a content filter has blocked.
    fn filtered_reply(&self, message: &str) -> ModelReply {
        ModelReply {
            finish: FinishReason::ContentFilter,
            remarks: vec![Remark::other(format!("the prompt was filtered: {message}"))],
            parameters: self.request.record(),
            unaccounted: self.unaccounted,
            ..ModelReply::from_text(String::new())
        }
    }

    fn reply(&self, answer: ServerAnswer) -> Result<ModelReply, CallError> {
        let Self { model, request, .. } = self;
        let call = request.call;
        let exceeds_limit = answer.exceeds(request.output_tokens_max());
        model.calls.record_usage(answer.usage.unwrap_or_default());

        if let Some(usage) = answer.usage
            && prompt_loss::is_statement_cut(&call.messages, usage)
        {
            return Err(CallError::ContextLimit {
                message: format!("the server read only {} tokens of the prompt", usage.input),
                unaccounted: self.unaccounted + 1,
            });
        }

        let mut remarks = request.remarks();
        remarks.extend(self.room.remark());
        remarks.extend(self.account.remark(request.max_tokens));
        remarks.extend(answer.remarks);
        if self.is_redrawn {
            remarks.push(Remark::Redrawn);
        }
        if exceeds_limit {
            remarks.push(Remark::ExceededLimit);
        }
        remarks.extend(model.remark_on_cut_prompt(call, answer.usage));

        let reported = request.expected.reported(&model.endpoint, &answer.model);
        if reported.is_other_than(&call.model) {
            remarks.push(Remark::AnsweringModel {
                asked: call.model.clone(),
                reported: reported.to_string(),
            });
        }

        let is_full = answer
            .usage
            .is_some_and(|usage| usage.output >= request.max_tokens.into());
        let finish = if answer.may_be_cut_off && is_full && !exceeds_limit {
            FinishReason::Length
        } else {
            answer.finish
        };

        Ok(ModelReply {
            reasoning: answer.reasoning,
            tool_calls: answer.tool_calls,
            usage: answer.usage,
            finish,
            remarks,
            parameters: request.record(),
            answered_by: Some(Box::new(reported)),
            unaccounted: self.unaccounted,
            ..ModelReply::from_text(answer.text)
        })
    }

    /// Changes the request if doing so would avoid the fault. Returns true if the request changed, in which case the
    /// next try starts immediately.
    ///
    /// # Errors
    /// Fails if neither changing the request nor retrying later can help.
    fn adapt(&mut self, fault: &RequestFailure, message: &str) -> Result<bool, CallError> {
        let model = self.model;
        let call = self.request.call;
        let sent = self.request.max_tokens;

        if let Some(refusal) = fault.refusal()
            && self.account.lower(refusal, sent)
        {
            // The waits so far say nothing about the smaller request.
            self.tries = RetryState::default();
            return Ok(true);
        }

        if let Some(refusal) = fault.refusal()
            && let Some(limit) = refusal.refused_limit(&self.request)
            && self.request.leave_out(limit).is_some()
        {
            // A refusal of the second limit is not remembered, since it may depend on its value or on the run's options.
            if limit == OptionalParameter::FirstLimit {
                model.remember(&call.model, |learnt| _ = learnt.without.insert(limit));
            }
            return Ok(true);
        }

        match fault.meaning() {
            Some(RefusalKind::KeyRefused) => {
                let message = quota::with_advice(fault, sent, message.to_owned());
                let reason = match &model.endpoint.key {
                    Some(_) => message,
                    None => format!("{message} (this worker has no key for it)"),
                };
                let cause = fault
                    .refusal()
                    .map_or(KeyRefusalCause::Key, ServerRefusal::key_cause);
                let refusal = KeyRefusal::new(cause, reason);
                let unaccounted = self.unaccounted;
                return Err(SessionInterruption::KeyRefused { refusal, unaccounted }.into());
            }
            // Retry immediately. This happens at most once per parameter, because the parameter is not sent again.
            Some(RefusalKind::Unsupported(parameter))
                if let Some(parameter) = self.request.leave_out(parameter) =>
            {
                model.remember(&call.model, |learnt| _ = learnt.without.insert(parameter));
            }
            // Lower the token limit only once between two waits, in case the server reports a lower limit every time.
            Some(RefusalKind::TooManyTokens)
                if !self.has_learnt_tokens
                    && let Some(refusal) = fault.refusal()
                    && let Some(next) = refusal.tokens_below(sent, call.prompt_tokens()) =>
            {
                self.has_learnt_tokens = true;
                self.request.adaptation.lower(next);
                model.remember(&call.model, |learnt| learnt.lower(next));
            }
            // The prompt may fit with a lower `max_tokens`. Without this retry, every call would fail for a model whose
            // context is no larger than `max_tokens`.
            Some(_)
                if let Some(refusal) = fault.refusal()
                    && let Some(bound) = refusal.room_bound(sent) =>
            {
                if !self.room.lower(refusal, sent, call) {
                    return Err(self.out_of_room(bound, message));
                }
            }
            // The user has not chosen this limit, and the server may be rejecting just that.
            Some(RefusalKind::Lasting)
                if fault.cause() == ErrorCause::Refusal
                    && let Some(range) = call.raised_range()
                    && sent > range.low =>
            {
                self.room.step_down(sent, range.low);
            }
            // Retry without streaming, because the end of a non-streamed response is unambiguous even without a
            // `finish_reason`. Do so for this call only, because non-streamed responses are slow to start, and some
            // proxies close a connection after a minute of silence.
            None if *fault == RequestFailure::NoReason
                && self.request.leave_out(OptionalParameter::Stream).is_some() => {}
            Some(_) | None => return Ok(false),
        }

        Ok(true)
    }

    /// Returns the error for a call whose `max_tokens` cannot be lowered any further.
    fn out_of_room(&self, bound: RoomBound, message: &str) -> CallError {
        // Only the context is the model's own limit. At any other, the call fails unless its prompt can be shortened.
        if bound != RoomBound::Context && self.request.call.shorten_below.is_none() {
            return self.failed(message);
        }
        CallError::ContextLimit {
            message: message.to_owned(),
            unaccounted: self.unaccounted,
        }
    }

    /// Waits before the same request is sent again. The failed try began at `sent`.
    ///
    /// # Errors
    /// Fails if the fault is permanent or a retry limit has been reached.
    async fn back_off(
        &mut self,
        fault: &RequestFailure,
        message: String,
        sent: Instant,
    ) -> Result<(), CallError> {
        let model = self.model;
        let CallOptions { retries, roll, .. } = &model.options;

        if let Some(outage) = fault.outage() {
            // The server may come back with other weights.
            model.list.expire();
            let outage_since = self.outage_since.get_or_insert(sent);
            if self.earlier + outage_since.elapsed() >= model.outage_max(outage) {
                let (reason, needed_api) = explain_outage(&self.request, fault.meaning(), message);
                return Err(CallError::Interrupted(SessionInterruption::Outage {
                    reason,
                    needed_api,
                    unaccounted: self.unaccounted,
                }));
            }

            self.tries.count += 1;
            let wait = retries.outage_wait.mul_f64(0.5 + roll() / 2.0);
            self.wait(wait, &message).await;
            return Ok(());
        }

        self.outage_since = None;
        let elapsed = self.earlier + self.began.elapsed();
        let decision = self
            .tries
            .next(retries, fault.trouble(), fault.requested_wait(), elapsed, roll());

        let tries = format!(
            "{} {}",
            self.tries.count,
            plural(self.tries.count, "try", "tries")
        );
        let reason = match decision {
            RetryDecision::TryAfter(wait) => {
                self.wait(wait, &message).await;
                // In the meantime, another session may have found that this model's requests need further adjustments.
                self.request.adaptation = model.adaptation(&self.request.call.model);
                self.has_learnt_tokens = false;
                return Ok(());
            }
            // The gate decides whether the call moves to another replica.
            RetryDecision::AsksTooLong(_) if model.is_replica() => return Ok(()),
            RetryDecision::AsksTooLong(asked) => format!(
                "{message} ({tries}; it asks to wait {} s, and at most {} s are waited)",
                asked.as_secs(),
                retries.requested_wait_max.as_secs(),
            ),
            RetryDecision::Hopeless => with_advice(&self.request, message),
            RetryDecision::Enough => format!("{message} ({tries})"),
        };
        Err(self.failed(&reason))
    }

    /// Counts and logs a retry, then waits until it is due. The wait ends early if the endpoint becomes unusable.
    async fn wait(&self, wait: Duration, reason: &str) {
        self.model.calls.waits(wait);
        self.model.log_retry(self.request.call, &self.tries, reason);
        let mut unusable = self.model.unusable.subscribe();
        let _ = tokio::time::timeout(wait, unusable.wait_for(Option::is_some)).await;
    }

    fn failed(&self, reason: &str) -> CallError {
        let endpoint = self.model.name();
        let model = &self.request.call.model;
        let message = format!("endpoint `{endpoint}`, model `{model}`: {reason}");
        let cause = self
            .last_fault
            .as_ref()
            .map_or(ErrorCause::Loss, RequestFailure::cause);

        CallError::Interrupted(SessionInterruption::Failed {
            failure: Failure::new(FailureClass::Model, message).with_cause(cause),
            unaccounted: self.unaccounted,
        })
    }
}

/// Summarizes a successful try for the gate.
fn answered(call: &ModelCall, answer: &ServerAnswer, progress: &AnswerProgress) -> CallEnd {
    // Use an estimate if the server sends no token count.
    let bytes = answer.text.len() + answer.reasoning.as_ref().map_or(0, String::len);
    let estimate = call.prompt_tokens() + estimate_tokens(bytes);
    CallEnd {
        tokens: Some(answer.usage.map_or(estimate, Usage::total)),
        answer_tokens: answer.usage.map(|usage| usage.output),
        visibility: Some(visibility::classify_answer(answer, progress)),
        ..CallEnd::default()
    }
}

/// Summarizes a failed try for the gate.
fn unanswered(fault: &RequestFailure, message: &str, progress: &AnswerProgress) -> CallEnd {
    let class = fault.trouble();
    let wait = fault.requested_wait().unwrap_or_default();
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);

    CallEnd {
        throttled_ms: (class == ErrorClass::Throttled).then_some(wait_ms),
        is_broken: class == ErrorClass::Passing,
        error: Some(message.to_owned()),
        has_remedy: fault.has_remedy(),
        visibility: progress.visibility(),
        ..CallEnd::default()
    }
}

/// Explains why a model is unavailable, based on the server's message. Also returns the API that the model needs, if
/// that is the cause.
fn explain_outage(
    request: &ModelRequest<'_>,
    meaning: Option<RefusalKind>,
    message: String,
) -> (String, Option<ApiFormat>) {
    let api = request.api();
    let model = &request.call.model;
    let missing = check::missing(api);
    let needs = |other, why| (format!("it needs `--api {other}`: {why}"), Some(other));

    match meaning {
        Some(RefusalKind::UnknownModel) => (format!("it does not have `{model}`: {message}"), None),
        Some(RefusalKind::OtherApi(other)) if other != api => needs(other, message),
        // A server that lacks the requested API usually supports chat completions.
        Some(RefusalKind::WrongAddress) if api != ApiFormat::Chat => {
            needs(ApiFormat::Chat, format!("it has {missing}: {message}"))
        }
        Some(RefusalKind::WrongAddress) => (format!("there are {missing} at its address: {message}"), None),
        Some(_) | None => (message, None),
    }
}

/// If a permanent error concerns the reasoning effort, appends a hint about which flags to change.
fn with_advice(request: &ModelRequest<'_>, message: String) -> String {
    let is_about_reasoning = ["effort", "thinking", "reasoning"]
        .iter()
        .any(|word| message.contains(word));

    if request.effort().is_some() && is_about_reasoning {
        format!("{message} (start a new run with another `--reasoning-effort` or `--max-tokens`)")
    } else {
        message
    }
}
