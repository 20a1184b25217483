//! The model of a session, behind the coordinator's call permits and the answer cache.

use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_proto::work::FailedTries;
use roundhouse_proto::{LeaseId, Recording, SessionSettings};
use tokio::sync::watch;

use super::JobResources;
use crate::generate::reference::ReferenceModel;
use crate::link::call_permits::{FleetGate, FleetPass};
use crate::llm::answers::CachingModel;
use crate::llm::outgrown::OutgrownContexts;
use crate::llm::protocol::ProtocolModel;
use crate::llm::remote::{GatedModel, RemoteModel};
use crate::llm::{CallError, CallGate, CallWithheld, LanguageModel, ModelCall, ModelReply};

/// The model that a session calls.
pub(super) enum SessionModel {
    /// The offline model that responds with the data set's reference programs.
    Reference(ReferenceModel),
    /// The offline model that replays recorded responses.
    Recorded(Recording),
    /// A model that is called through an HTTP endpoint.
    Remote(Arc<RemoteModel>),
}

impl SessionModel {
    /// Returns the model's server, unless the model is offline.
    pub(super) fn server(&self) -> Option<&RemoteModel> {
        match self {
            Self::Reference(_) | Self::Recorded(_) => None,
            Self::Remote(server) => Some(server),
        }
    }
}

/// A session's model, with everything that its calls need.
pub(super) struct ConnectedModel<'a> {
    pub(super) model: &'a SessionModel,
    pub(super) slots: &'a JobResources,
    pub(super) settings: &'a SessionSettings,
    pub(super) lease: LeaseId,
    pub(super) sample: u32,
    pub(super) skip_cached_answers: bool,
    /// Whether the session needs no further answers.
    pub(super) has_ended: watch::Receiver<bool>,
    /// See [`CallGate::take_failed_tries`].
    pub(super) failed_tries: Mutex<Option<FailedTries>>,
    pub(super) outgrown: OutgrownContexts,
}

impl<'a> ConnectedModel<'a> {
    /// Returns the cached answer to `call`, or else a new one.
    async fn ask(&self, server: &'a RemoteModel, call: &ModelCall) -> Result<ModelReply, CallError> {
        let gate = SessionGate {
            fleet: FleetGate {
                context_tokens: server.context_tokens(&call.model).await,
                ..self.slots.link.gate(self.lease)
            },
            failed_tries: &self.failed_tries,
            has_ended: self.has_ended.clone(),
            is_finishing: self.slots.link.is_finishing(),
        };
        let gated = GatedModel { model: server, gate };

        let models = &self.slots.models;
        let Some(answers) = &models.answers else {
            return self.with_protocol(gated, server).call(call).await;
        };

        let caching = CachingModel {
            model: gated,
            answers,
            origin: &models.origin(server),
            weights: models.required_weights(server, &call.model).await,
            checkpoint: models.required_checkpoint(server),
            context_tokens: models.required_context(server, &call.model).await,
            outgrown_context: self.outgrown.largest(&call.model),
            sample: self.sample,
            skip_cached_answers: self.skip_cached_answers,
        };
        self.with_protocol(caching, server).call(call).await
    }

    fn with_protocol<M>(&self, model: M, server: &'a RemoteModel) -> ProtocolModel<'a, M> {
        ProtocolModel {
            model,
            server,
            settings: self.settings,
        }
    }
}

impl LanguageModel for ConnectedModel<'_> {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        let server = match self.model {
            SessionModel::Reference(model) => return model.call(call).await,
            SessionModel::Recorded(model) => return model.call(call).await,
            SessionModel::Remote(model) => model,
        };

        if let Some(outgrown) = self.outgrown.largest(&call.model) {
            server.require_larger_context(call, outgrown).await?;
        }

        let mut reply = self.ask(server, call).await?;
        self.outgrown.review(&call.model, &mut reply);
        Ok(reply)
    }
}

/// Waits for the coordinator's permit, unless the session ends or the worker begins to stop first.
struct SessionGate<'a> {
    fleet: FleetGate,
    failed_tries: &'a Mutex<Option<FailedTries>>,
    has_ended: watch::Receiver<bool>,
    is_finishing: watch::Receiver<bool>,
}

impl CallGate for SessionGate<'_> {
    type CallPermit = FleetPass;

    fn take_failed_tries(&self) -> Option<FailedTries> {
        self.failed_tries.lock().take()
    }

    async fn enter(&self, call: &ModelCall) -> Result<FleetPass, CallWithheld> {
        tokio::select! {
            biased;
            () = self.closed() => Err(CallWithheld),
            pass = self.fleet.enter(call) => pass,
        }
    }

    async fn closed(&self) {
        let mut has_ended = self.has_ended.clone();
        let mut is_finishing = self.is_finishing.clone();
        tokio::select! {
            _ = has_ended.wait_for(|has_ended| *has_ended) => {}
            _ = is_finishing.wait_for(|is_finishing| *is_finishing) => {}
        }
    }
}
