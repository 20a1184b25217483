//! Performs one try of a call while following the coordinator's orders to probe the server or to give up.

use std::time::Duration;

use futures_util::FutureExt as _;
use roundhouse_proto::link::ProbeResult;
use tokio::time::{Instant, sleep_until};

use super::answer::ServerAnswer;
use super::exchange::exchange;
use super::request::ModelRequest;
use super::trial::{self, SHORT_TOKENS, TrialSettings};
use super::{RemoteModel, RequestFailure, RequestOutcome};
use crate::llm::progress::AnswerProgress;
use crate::llm::retry::ErrorClass;
use crate::llm::{CallKind, CallOrder, CallPermit};

/// One try of a call.
pub(super) struct SupervisedTry<'a, P> {
    pub(super) model: &'a RemoteModel,
    pub(super) request: &'a ModelRequest<'a>,
    pub(super) permit: &'a mut P,
    /// Counts the probes and an abandoned request, which may have been charged.
    pub(super) unaccounted: &'a mut u32,
}

impl<P: CallPermit> SupervisedTry<'_, P> {
    /// Returns `None` if the call must move to another replica. Its request is then closed, or was never sent.
    pub(super) async fn run(
        mut self,
        progress: &AnswerProgress,
    ) -> Option<Result<ServerAnswer, RequestFailure>> {
        if let Some(CallOrder::Probe(wait)) = self.permit.next_order().now_or_never()
            && self.probe(wait).await == ProbeResult::Unanswered
        {
            return None;
        }

        let Self { model, request, .. } = self;
        let server = self.permit.activity(model.name());
        let abandoned = async {
            while let CallOrder::Probe(wait) = self.permit.next_order().await {
                self.probe(wait).await;
            }
            *self.unaccounted += 1;
            model.calls.count(RequestOutcome::Abandoned);
        };

        tokio::select! {
            biased;
            exchanged = exchange(&model.http, request, &model.options.patience, progress, &server) => Some(exchanged),
            () = abandoned => None,
        }
    }

    /// Makes a short call. A list of models would prove nothing, since a server sends it even if its engine hangs. An
    /// answer whose reasoning uses up the limit proves as much as a whole one.
    async fn probe(&mut self, wait: Duration) -> ProbeResult {
        let kind = match self.request.call.kind {
            CallKind::Completion { .. } => CallKind::Completion {
                stop: Vec::new(),
                suffix: None,
            },
            CallKind::Conversation { .. } | CallKind::Relayed(_) => CallKind::Conversation { system: None },
        };
        let settings = TrialSettings {
            kind,
            options: String::new(),
            max_tokens: SHORT_TOKENS,
            delivery: self.model.options.delivery,
        };

        // With a client of its own, the probe has no retries, and is counted only here.
        let model = &self.request.call.model;
        let RemoteModel { endpoint, http, .. } = self.model;
        let server = RemoteModel::new(endpoint.clone(), http.clone(), settings.call_options(1, wait));
        server.remember(model, |learnt| learnt.clone_from(&self.request.adaptation));
        *self.unaccounted += 1;
        self.model.calls.count(RequestOutcome::Probe);

        let deadline = Instant::now() + wait;
        let mut result = ProbeResult::Answered;
        // Probes are rare, so their state is kept out of every call's future.
        if let Err(error) = Box::pin(trial::run(&server, model, &settings, wait, &())).await {
            tracing::warn!(endpoint = server.name(), model, %error, "a probe failed");
            result = match error.fault.map(|fault| fault.trouble()) {
                Some(ErrorClass::Lasting) => ProbeResult::Answered,
                Some(ErrorClass::Passing) | None => ProbeResult::Unanswered,
                // A full queue shows no more than a wait in that queue would.
                Some(ErrorClass::Throttled) => {
                    sleep_until(deadline).await;
                    ProbeResult::Unanswered
                }
            };
        }

        self.permit.probed(result);
        result
    }
}
