//! A model behind an HTTP API. Each call consists of one or more tries, and each try is one HTTP request.
//!
//! The `active_call` module decides what to send and whether to retry (using [`retry`](crate::llm::retry)), in the same
//! way for every API. Only `format` knows how the APIs differ. `request` builds a request and applies the
//! model-specific adjustments from `adaptation`. `exchange` sends the request once and reads the response. `answer`
//! and `tool_calls` assemble the answer, and `refusal` interprets an error response. `fault` lists the ways in which a
//! try can fail, and `prompt_loss` detects a prompt that the server truncated. `ollama` detects an answer that has
//! displaced its prompt. `identity` finds out which weights answer, partly from the `model_list`. `check` tests a
//! server before a run, and `supervision` probes a silent one for the coordinator, both with a `trial` call.
//! `visibility` says what a server's silence means, and `token_wait` how long it may last.
//!
//! Invariants: only complete answers are returned, and error messages never contain a key, an address or a prompt.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use active_call::ActiveCall;
use adaptation::{OptionalParameter, RequestAdaptation};
use fault::{OutageCause, RequestFailure};
use parking_lot::Mutex;
use reqwest::Client;
use roundhouse_proto::link::{EndpointOffer, endpoint_of};
use roundhouse_proto::{ApiFormat, Digest, KeyRefusal, Remark, ReportedModel, Usage};
use roundhouse_runtime::endpoint::{BaseUrl, TokenTimeoutFlags};
use roundhouse_runtime::log::Message;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::llm::endpoint::Endpoint;
use crate::llm::retry::{RetryLimits, RetryState};
use crate::llm::{CallError, CallGate, LanguageModel, ModelCall, ModelReply};
use crate::log::print_message;

mod active_call;
mod adaptation;
mod answer;
mod calls;
mod check;
mod events;
mod exchange;
mod fault;
mod format;
mod identity;
mod ignored;
mod model_list;
mod ollama;
mod prompt_loss;
mod quota;
mod reasoning_check;
mod refusal;
mod request;
mod supervision;
#[cfg(test)]
mod tests;
mod token_wait;
mod tool_calls;
mod trial;
mod visibility;

pub use calls::{EndpointMetrics, RequestOutcome};
pub use check::{ModelCheckError, check, identify};
pub(crate) use quota::is_cut_off_by_account;
pub use reasoning_check::check_reasoning;
pub use request::DeliveryMode;
pub use token_wait::TryTimeouts;
pub use trial::{TrialError, TrialSettings};

/// The maximum number of models in an endpoint's cache of request adjustments. The cache is cleared when this number is
/// exceeded.
const LEARNT_MAX: usize = 1_024;
/// A warning is logged once a call has had this many failed tries.
const WARNED_AFTER_TRIES: u32 = 3;
/// The minimum interval between retry warnings for one endpoint.
const WARNED_EVERY: Duration = Duration::from_secs(60);
/// A server's message counts as quoting the prompt if it contains this many consecutive characters from the prompt.
const REPEATED_CHARS: usize = 48;

/// Settings for calls to endpoints.
#[derive(Clone, Copy, Debug)]
pub struct CallOptions {
    /// Whether responses are streamed.
    pub delivery: DeliveryMode,
    /// The timeouts for each try.
    pub patience: TryTimeouts,
    /// The retry limits.
    pub retries: RetryLimits,
    /// Returns random numbers in 0.0..1.0.
    pub roll: fn() -> f64,
}

impl CallOptions {
    /// Default timeouts and retries.
    pub fn new(delivery: DeliveryMode) -> Self {
        Self {
            delivery,
            patience: TryTimeouts::DEFAULT,
            retries: RetryLimits::DEFAULT,
            roll: roundhouse_runtime::backoff::random,
        }
    }

    /// Applies the user's waits.
    #[must_use]
    pub fn with_timeouts(mut self, flags: TokenTimeoutFlags) -> Self {
        let first = flags.first_token_timeout.or(self.patience.first);
        let between = flags.next_token_timeout.unwrap_or(self.patience.between);
        self.patience = TryTimeouts { first, between };
        self
    }
}

/// The client for all models at one endpoint. It is shared by all sessions.
#[derive(Debug)]
pub struct RemoteModel {
    endpoint: Endpoint,
    http: Client,
    options: CallOptions,
    /// The adjustments that each model's requests need, keyed by model name.
    learnt: Mutex<BTreeMap<String, RequestAdaptation>>,
    list: model_list::ModelList,
    /// The reason why this worker disabled the endpoint, or `None` while it is enabled.
    unusable: watch::Sender<Option<KeyRefusal>>,
    /// When the last warning about failing calls was logged.
    warned: Mutex<Option<Instant>>,
    /// Whether the user has been told that the key is sent unencrypted.
    has_key_warning: AtomicBool,
    /// The request metrics of this endpoint.
    pub calls: EndpointMetrics,
}

impl RemoteModel {
    /// Creates the client for an endpoint.
    pub fn new(endpoint: Endpoint, http: Client, options: CallOptions) -> Self {
        Self {
            has_key_warning: endpoint.eavesdropping_warning().is_some().into(),
            endpoint,
            http,
            options,
            learnt: Mutex::default(),
            list: model_list::ModelList::default(),
            unusable: watch::Sender::new(None),
            warned: Mutex::default(),
            calls: EndpointMetrics::default(),
        }
    }

    /// Returns the endpoint's key and the secrets in its headers, without placeholders.
    pub(super) fn secrets(&self) -> Vec<&str> {
        self.endpoint.secrets()
    }

    /// Whether the endpoint has a key, even if it is withheld so far.
    pub(crate) fn has_key(&self) -> bool {
        self.endpoint.has_key()
    }

    /// The endpoint's name.
    pub fn name(&self) -> &str {
        self.endpoint.name.as_str()
    }

    /// Describes the endpoint for the coordinator. A loopback address names another replica for each `loopback_id`, but
    /// its stored answers stay valid for as long as the `host` keeps its name.
    pub fn offer(&self, loopback_id: &str, host: &str) -> EndpointOffer {
        let url = &self.endpoint.url;
        let scope = if url.is_loopback() { loopback_id } else { "" };
        let id_within = |scope: &str| Digest::compute(format!("{url} {scope}").as_bytes()).truncated();

        EndpointOffer {
            name: self.name().to_owned(),
            unusable: None,
            server: Some(id_within(scope)),
            command: url.is_loopback().then(|| id_within(host)),
            checkpoint: None,
            has_key: self.has_key(),
        }
    }

    /// Returns the URLs that identify this endpoint in the answer cache. By default, this is the URL that calls are
    /// sent to, with a digest of the custom headers by which a gateway may route them. If `id` is given, there is one
    /// entry for each word in `id`, with that word in place of the base URL and the headers.
    pub fn origins(&self, id: Option<&str>) -> Vec<String> {
        let path = format::for_api(self.endpoint.api).path();
        let Some(id) = id else {
            let url = self.endpoint.url.join(path);
            return match self.endpoint.headers.routing_digest() {
                Some(headers) => vec![format!("{url}#{headers}")],
                None => vec![url.into()],
            };
        };

        let origin = |word: &str| match word.parse::<BaseUrl>() {
            Ok(url) => url.join(path).into(),
            Err(_) => format!("{word}{path}"),
        };
        id.split_whitespace().map(origin).collect()
    }

    /// Whether this endpoint is a replica, in which case other replicas may serve the same models.
    fn is_replica(&self) -> bool {
        endpoint_of(self.name()) != self.name()
    }

    /// Returns the reason why this worker disabled the endpoint, or `None` while it is enabled.
    pub fn unusable(&self) -> Option<KeyRefusal> {
        self.unusable.borrow().clone()
    }

    /// Stops all calls to the endpoint until this worker restarts, including calls that are waiting to retry. Only the
    /// first reason is kept. Returns true if the endpoint was not already disabled.
    pub fn disable(&self, refusal: &KeyRefusal) -> bool {
        self.unusable.send_if_modified(|unusable| {
            let is_first = unusable.is_none();
            unusable.get_or_insert_with(|| refusal.clone());
            is_first
        })
    }

    /// Returns the owner that the server lists for `model`, or `None` if the server does not answer at the moment. It is
    /// empty for the APIs that take no parameters of a server's own.
    pub async fn owner(&self, model: &str) -> Option<String> {
        if matches!(self.endpoint.api, ApiFormat::Responses | ApiFormat::Messages) {
            return Some(String::new());
        }
        if let Some(owner) = self.adaptation(model).owner {
            return Some(owner);
        }

        let owner = model_list::owner(&self.http, &self.endpoint, model).await?;
        self.remember(model, |learnt| learnt.owner = Some(owner.clone()));
        Some(owner)
    }

    /// Returns what the server's list says about the weights that answer to `model` at the moment.
    pub async fn weights(&self, model: &str) -> ReportedModel {
        let expected = self.list.expected(&self.http, &self.endpoint, model).await;
        expected.reported(&self.endpoint, &identity::NamedModel::default())
    }

    /// Returns the size of the model's context, if the server reports it.
    pub async fn context_tokens(&self, model: &str) -> Option<u64> {
        let expected = self.list.expected(&self.http, &self.endpoint, model).await;
        expected.context_tokens
    }

    /// Whether `model` is known to take its reasoning effort as a share of the token limit, as older models of Claude do.
    pub(crate) fn has_thinking_budget(&self, model: &str) -> bool {
        let without = self.adaptation(model).without;
        without.contains(&OptionalParameter::AdaptiveThinking) || without.contains(&OptionalParameter::Effort)
    }

    fn adaptation(&self, model: &str) -> RequestAdaptation {
        let mut learnt = self.learnt.lock();
        let Some(adaptation) = learnt.get_mut(model) else {
            return RequestAdaptation::default();
        };

        adaptation.expire();
        adaptation.clone()
    }

    /// Updates the adjustments that requests to `model` need. They apply to all calls to that model.
    fn remember(&self, model: &str, learn: impl FnOnce(&mut RequestAdaptation)) {
        let mut learnt = self.learnt.lock();
        if learnt.len() >= LEARNT_MAX && !learnt.contains_key(model) {
            learnt.clear();
        }
        learn(learnt.entry(model.to_owned()).or_default());
    }

    /// Removes the key and the headers from a server's message. Replaces the entire message if it quotes the prompt.
    fn redact(&self, call: &ModelCall, text: &str) -> String {
        if call.texts().any(|prompt| quotes(text, prompt)) {
            "(what it said repeats the prompt)".to_owned()
        } else {
            self.endpoint.without_credentials(text)
        }
    }

    /// Logs a retry: always at debug level, and as a warning at most once a minute.
    fn log_retry(&self, call: &ModelCall, tries: &RetryState, reason: &str) {
        let endpoint = self.name();
        let model = &call.model;
        let tries = tries.count;
        tracing::debug!(endpoint, model, tries, reason, "a call is retried");
        if tries < WARNED_AFTER_TRIES {
            return;
        }

        let mut warned = self.warned.lock();
        if warned.is_none_or(|warned| warned.elapsed() >= WARNED_EVERY) {
            *warned = Some(Instant::now());
            tracing::info!(endpoint, model, tries, reason, "calls fail and are retried");
            print_message(Message::warning(format!(
                "calls to `{model}` at the endpoint `{endpoint}` fail and are retried: {reason}"
            )));
        }
    }

    /// Warns once if the server has asked for a key that was withheld at first.
    fn warn_of_released_key(&self) {
        if let Some(warning) = self.endpoint.eavesdropping_warning()
            && !self.has_key_warning.swap(true, Ordering::Relaxed)
        {
            print_message(Message::warning(warning));
        }
    }

    /// Returns a note for the user if the server truncated the prompt, or `None` if it read the entire prompt.
    fn remark_on_cut_prompt(&self, call: &ModelCall, usage: Option<Usage>) -> Option<Remark> {
        let usage = usage.filter(|usage| prompt_loss::is_cut(&call.messages, *usage))?;

        let mut is_new = false;
        self.remember(&call.model, |learnt| is_new = learnt.note_cut_prompt());
        if is_new {
            tracing::warn!(
                endpoint = self.name(),
                model = call.model,
                prompt_tokens = usage.input,
                prompt_tokens_estimate = call.prompt_tokens(),
                "the server dropped a part of a prompt; give the model a larger context"
            );
        }

        Some(Remark::CutPrompt { tokens: usage.input })
    }

    /// Returns how long to keep retrying a call during an outage. If the server rejects the requested model, the call
    /// is retried only if that server has responded successfully before, in which case it may just be restarting.
    fn outage_max(&self, outage: OutageCause) -> Duration {
        let retries = &self.options.retries;
        match outage {
            OutageCause::Network => retries.network_outage_max,
            OutageCause::Refusal if self.is_replica() || !self.calls.has_answered() => Duration::ZERO,
            OutageCause::Server | OutageCause::Refusal => retries.outage_max,
        }
    }
}

impl LanguageModel for RemoteModel {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        ActiveCall::new(self, call).run(&()).await
    }
}

/// A model wrapper that waits for a gate's permission before each try.
pub struct GatedModel<'a, G> {
    /// The model.
    pub model: &'a RemoteModel,
    /// The gate.
    pub gate: G,
}

impl<G: CallGate> LanguageModel for GatedModel<'_, G> {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        let mut active = ActiveCall::new(self.model, call);
        let reply = active.run(&self.gate).await;
        self.model.warn_of_released_key();
        let mut reply = reply?;

        if ollama::has_answered(active.expected(), &reply) {
            self.model.note_small_context(call, &mut reply).await;
        }
        Ok(reply)
    }
}

/// Whether `text` contains a passage from `source`.
fn quotes(text: &str, source: &str) -> bool {
    let chars: Vec<char> = text.chars().collect();
    chars
        .windows(REPEATED_CHARS)
        .step_by(REPEATED_CHARS / 4)
        .any(|window| source.contains(&window.iter().collect::<String>()))
}
