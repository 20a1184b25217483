//! Trial calls: the short calls that check a model, identify it, or probe a silent server.
//!
//! A trial is an ordinary call with a deadline and few retries, so it adapts to a server as every other call does.

use std::time::Duration;

use futures_util::future::BoxFuture;
use roundhouse_proto::{FinishReason, Sampling};
use tokio::sync::watch;
use tokio::time::timeout;

use super::active_call::ActiveCall;
use super::fault::RequestFailure;
use super::refusal::RefusalKind;
use super::{CallOptions, DeliveryMode, RemoteModel};
use crate::llm::retry::RetryLimits;
use crate::llm::{CallGate, CallKind, CallWithheld, ConversationMessage, ModelCall, ModelReply};

/// The token limit of a short trial. OpenAI's Responses API accepts no less, and a slow server has time for no more.
pub(super) const SHORT_TOKENS: u32 = 16;
/// The prompt of a short trial.
pub(super) const GREETING: &str = "Hi";

/// What a trial asks, and its first token limit.
#[derive(Clone, Copy)]
pub(super) struct TrialPrompt {
    pub(super) text: &'static str,
    pub(super) max_tokens: u32,
}

/// What a trial call has in common with the calls of its run.
#[derive(Clone, Debug)]
pub struct TrialSettings {
    /// Whether the call is a conversation or a completion.
    pub kind: CallKind,
    /// The run's extra request fields. A server may require them, or choose the model by them.
    pub options: String,
    /// The run's token limit, which no trial exceeds.
    pub max_tokens: u32,
    /// Whether the answer is streamed. Some models support only one of the two ways.
    pub delivery: DeliveryMode,
}

impl TrialSettings {
    /// Returns the options of a client that sends each form of a request at most `tries_max` times.
    pub(super) fn call_options(&self, tries_max: u32, deadline: Duration) -> CallOptions {
        let retries = RetryLimits {
            tries_max,
            throttled_max: tries_max,
            waited_max: deadline,
            outage_max: Duration::ZERO,
            network_outage_max: Duration::ZERO,
            ..RetryLimits::DEFAULT
        };
        CallOptions {
            retries,
            ..CallOptions::new(self.delivery)
        }
    }
}

/// Why a trial call has failed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct TrialError {
    /// `None` unless the last try has failed before the deadline.
    pub(super) fault: Option<Box<RequestFailure>>,
    /// The server's error without the key, or else what went wrong.
    pub(super) message: String,
}

impl TrialError {
    pub(super) fn from_message(message: String) -> Self {
        Self { fault: None, message }
    }

    pub(super) fn meaning(&self) -> Option<RefusalKind> {
        self.fault.as_ref()?.meaning()
    }
}

/// Makes a short call. If its low limit may have kept the model from answering, repeats it with the run's limit, which
/// leaves room for reasoning. Each call may take until `deadline`, not counting its wait at the `gate`.
pub(super) async fn run(
    server: &RemoteModel,
    model: &str,
    settings: &TrialSettings,
    deadline: Duration,
    gate: &impl CallGate,
) -> Result<ModelReply, TrialError> {
    let prompt = TrialPrompt {
        text: GREETING,
        max_tokens: SHORT_TOKENS,
    };
    run_with_prompt(server, model, settings, prompt, deadline, gate).await
}

/// Like [`run`], but with any prompt.
pub(super) async fn run_with_prompt(
    server: &RemoteModel,
    model: &str,
    settings: &TrialSettings,
    prompt: TrialPrompt,
    deadline: Duration,
    gate: &impl CallGate,
) -> Result<ModelReply, TrialError> {
    let mut call = ModelCall {
        model: model.to_owned(),
        kind: settings.kind.clone(),
        options: settings.options.clone(),
        sampling: Sampling {
            temperature: None,
            top_p: None,
            max_tokens: prompt.max_tokens.min(settings.max_tokens),
        },
        ..ModelCall::from_messages(vec![ConversationMessage::user(prompt.text.to_owned())])
    };
    let mut result = call_within(server, &call, deadline, gate).await;

    let may_need_room = is_refused(&result) || result.as_ref().is_ok_and(hides_model);
    if may_need_room && call.sampling.max_tokens < settings.max_tokens {
        call.sampling.max_tokens = settings.max_tokens;
        result = call_within(server, &call, deadline, gate).await;
    }

    // An option may suit only the run's own prompts. OpenAI's JSON mode, for one, needs a prompt that asks for JSON.
    if is_refused(&result) && !call.options.is_empty() {
        call.options.clear();
        result = call_within(server, &call, deadline, gate).await;
    }
    result
}

/// Whether the server has refused something in the request that the call could not adapt.
fn is_refused(result: &Result<ModelReply, TrialError>) -> bool {
    let meaning = result.as_ref().err().and_then(TrialError::meaning);
    matches!(
        meaning,
        Some(RefusalKind::Lasting | RefusalKind::Unsupported(_) | RefusalKind::TooManyTokens)
    )
}

/// If reasoning uses up the limit, OpenAI sends an error that names no model, and a gateway then falls back.
fn hides_model(reply: &ModelReply) -> bool {
    let was_error = reply.finish == FinishReason::Length && reply.text.is_empty();
    let reported = reply.answered_by.as_deref();
    reported.is_some_and(|reported| reported.is_fallback() || (was_error && reported.model.is_empty()))
}

/// The future is boxed because a call can contain a probe, which is a call.
fn call_within<'a>(
    server: &'a RemoteModel,
    call: &'a ModelCall,
    deadline: Duration,
    gate: &'a impl CallGate,
) -> BoxFuture<'a, Result<ModelReply, TrialError>> {
    Box::pin(async move {
        let mut active = ActiveCall::new(server, call);
        let gate = TimedGate {
            gate,
            is_waiting: watch::Sender::new(false),
        };
        let error = tokio::select! {
            biased;
            result = active.run(&gate) => match result {
                Ok(reply) => return Ok(reply),
                Err(error) => error.to_string(),
            },
            () = gate.overrun(deadline) => format!("no answer came within {} s", deadline.as_secs()),
        };

        let Some(fault) = active.into_last_fault() else {
            return Err(TrialError::from_message(error));
        };
        Err(TrialError {
            message: fault.text(&|text| server.redact(call, text)),
            fault: Some(Box::new(fault)),
        })
    })
}

/// Keeps a fleet's rate limits from using up the deadline of a trial.
struct TimedGate<'a, G> {
    gate: &'a G,
    is_waiting: watch::Sender<bool>,
}

impl<G> TimedGate<'_, G> {
    /// Returns once the call has gone on for `deadline` without waiting at the gate.
    async fn overrun(&self, deadline: Duration) {
        let mut is_waiting = self.is_waiting.subscribe();
        while timeout(deadline, is_waiting.wait_for(|is_waiting| *is_waiting))
            .await
            .is_ok()
        {
            // This cannot fail, because `self` owns the sender.
            let _ = is_waiting.wait_for(|is_waiting| !is_waiting).await;
        }
    }
}

impl<G: CallGate> CallGate for TimedGate<'_, G> {
    type CallPermit = G::CallPermit;

    async fn enter(&self, call: &ModelCall) -> Result<G::CallPermit, CallWithheld> {
        self.is_waiting.send_replace(true);
        let permit = self.gate.enter(call).await;
        self.is_waiting.send_replace(false);
        permit
    }
}
