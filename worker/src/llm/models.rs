//! The model endpoints that this worker can call, and their HTTP clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Client;
use reqwest::redirect::Policy;
use roundhouse_proto::ReportedModel;
use roundhouse_proto::link::{EndpointOffer, endpoint_of};

use crate::llm::answers::AnswerCache;
use crate::llm::checkpoint::CheckpointStamp;
use crate::llm::endpoint::Endpoint;
use crate::llm::remote::{
    self, CallOptions, EndpointMetrics, ModelCheckError, RemoteModel, TrialError, TrialSettings,
};
use crate::llm::served::ServeOptions;

/// Timeout for connecting to an endpoint.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The idle time before the first TCP keepalive probe.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// The interval between keepalive probes. A dead host is detected within 90 seconds, even during a long wait for a
/// response.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The number of unanswered probes after which the connection counts as broken.
const KEEPALIVE_TRIES: u32 = 4;
/// How long an idle connection stays in the pool. This is shorter than servers' idle timeouts, so that a server never
/// closes the connection first.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// Whether calls to this endpoint bypass the proxies set in the environment. Calls to a loopback address do, because a
/// proxy would take that address to mean the proxy's own host.
fn is_direct(endpoint: &Endpoint) -> bool {
    endpoint.url.is_loopback()
}

/// The clients for all of this worker's model endpoints.
#[derive(Debug, Default)]
pub struct ModelClients {
    by_endpoint: BTreeMap<String, Arc<RemoteModel>>,
    /// The answer cache, if there is one.
    pub answers: Option<AnswerCache>,
    /// The ids that replace endpoint addresses in cache keys.
    pub answers_ids: BTreeMap<String, String>,
    /// The endpoint of `--serve` and its only model. Some servers would answer under any model's name.
    pub served: Option<(String, String)>,
    /// The files of the model of `--serve`, or else of a local run's model.
    pub checkpoint: Option<CheckpointStamp>,
}

impl ModelClients {
    /// Creates a client for each of these endpoints. Proxies and trusted certificates are taken from this process's
    /// environment (`HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY`, `NO_PROXY`, `SSL_CERT_FILE`, `SSL_CERT_DIR`) and from the
    /// system. Endpoints at loopback addresses are called directly.
    ///
    /// # Errors
    /// Fails if an endpoint uses TLS and this host has no trusted certificates, or if the environment specifies an
    /// invalid proxy.
    pub fn new(endpoints: Vec<Endpoint>, options: CallOptions) -> Result<Self, reqwest::Error> {
        let (direct, others): (Vec<_>, Vec<_>) = endpoints.into_iter().partition(is_direct);

        let mut by_endpoint = BTreeMap::new();
        for endpoints in [direct, others].into_iter().filter(|group| !group.is_empty()) {
            let http = http_client(&endpoints)?;
            for endpoint in endpoints {
                let name = endpoint.name.to_string();
                let model = RemoteModel::new(endpoint, http.clone(), options);
                by_endpoint.insert(name, Arc::new(model));
            }
        }

        Ok(Self {
            by_endpoint,
            ..Self::default()
        })
    }

    /// Returns the keys of all endpoints, so that logs can be searched for them.
    pub(crate) fn keys(&self) -> impl Iterator<Item = String> {
        let secrets = self.by_endpoint.values().flat_map(|model| model.secrets());
        secrets.map(str::to_owned)
    }

    /// Returns the string that identifies an endpoint in the answer cache. The string is based on the endpoint's
    /// `--answers-id` if one is set, and otherwise on the addresses of all its replicas.
    pub fn origin(&self, model: &RemoteModel) -> String {
        let endpoint = endpoint_of(model.name());
        let id = self.answers_ids.get(endpoint).map(String::as_str);

        let mut origins: Vec<String> = self
            .by_endpoint
            .values()
            .filter(|replica| endpoint_of(replica.name()) == endpoint)
            .flat_map(|replica| replica.origins(id))
            .collect();
        origins.sort_unstable();
        origins.dedup();
        origins.join(" ")
    }

    /// Returns the weights that a cached answer of `model` must come from. With `--answers-id`, any will do.
    pub async fn required_weights(&self, server: &RemoteModel, model: &str) -> ReportedModel {
        if self.has_chosen_id(server) {
            ReportedModel::default()
        } else {
            server.weights(model).await
        }
    }

    /// Returns the context that a cached answer of `model` must have had. With `--answers-id`, any will do.
    pub async fn required_context(&self, server: &RemoteModel, model: &str) -> Option<u64> {
        if self.has_chosen_id(server) {
            None
        } else {
            server.context_tokens(model).await
        }
    }

    /// Returns the files that a cached answer of `server` must come from, if they are on this machine.
    pub fn required_checkpoint(&self, server: &RemoteModel) -> Option<CheckpointStamp> {
        if self
            .served
            .as_ref()
            .is_some_and(|(endpoint, _)| endpoint != server.name())
        {
            return None;
        }

        let mut stamp = self.checkpoint?;
        // With `--answers-id`, the files may be a recent copy from another host.
        if self.has_chosen_id(server) {
            stamp.written_unix_s = 0;
        }
        Some(stamp)
    }

    fn has_chosen_id(&self, server: &RemoteModel) -> bool {
        let id = self.answers_ids.get(endpoint_of(server.name()));
        id.is_some_and(|id| !ServeOptions::is_identity(id))
    }

    /// Returns the client for the endpoint named `endpoint`.
    pub fn get(&self, endpoint: &str) -> Option<&Arc<RemoteModel>> {
        self.by_endpoint.get(endpoint)
    }

    /// Returns the name and metrics of each endpoint.
    pub fn calls(&self) -> impl Iterator<Item = (&str, &EndpointMetrics)> {
        let models = self.by_endpoint.iter();
        models.map(|(name, model)| (name.as_str(), &model.calls))
    }

    /// The names of the endpoints, sorted.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.by_endpoint.keys().map(String::as_str)
    }

    /// Describes the endpoints for the coordinator, sorted by name. `loopback_id` identifies this worker's loopback interface.
    pub fn offers(&self, loopback_id: &str, host: &str) -> Vec<EndpointOffer> {
        self.by_endpoint
            .values()
            .map(|model| model.offer(loopback_id, host))
            .collect()
    }
}

/// Checks, before a run starts, that an endpoint serves each of `models` for this kind of call.
///
/// # Errors
/// Fails if the HTTP client cannot be built, as in [`ModelClients::new`]. The inner error explains why a model is
/// unavailable.
pub async fn check(
    endpoint: &Endpoint,
    models: &[&str],
    settings: &TrialSettings,
) -> Result<Result<Vec<ReportedModel>, ModelCheckError>, reqwest::Error> {
    let http = http_client(std::slice::from_ref(endpoint))?;
    Ok(remote::check(&http, endpoint, models, settings).await)
}

/// Asks an endpoint which model answers to the name `model`.
///
/// # Errors
/// Fails if no HTTP client can be built. The inner error explains why the model is unknown.
pub async fn identify(
    endpoint: &Endpoint,
    model: &str,
    settings: &TrialSettings,
) -> Result<Result<ReportedModel, TrialError>, reqwest::Error> {
    let http = http_client(std::slice::from_ref(endpoint))?;
    Ok(remote::identify(&http, endpoint, model, settings, &()).await)
}

/// Asks an endpoint whether `model` reasons.
///
/// # Errors
/// Fails if no HTTP client can be built. The inner error explains why the model has not answered.
pub async fn check_reasoning(
    endpoint: &Endpoint,
    model: &str,
    settings: &TrialSettings,
) -> Result<Result<bool, TrialError>, reqwest::Error> {
    let http = http_client(std::slice::from_ref(endpoint))?;
    Ok(remote::check_reasoning(&http, endpoint, model, settings, &()).await)
}

/// Builds a client that never follows redirects, so that a key is sent only to its own endpoint.
fn http_client(endpoints: &[Endpoint]) -> Result<Client, reqwest::Error> {
    let needs_roots = endpoints.iter().any(|endpoint| endpoint.url.is_encrypted());
    // This fails only if a TLS crypto provider is already installed, and any provider will do.
    let _ = roundhouse_runtime::crypto::tls_provider().install_default();

    let builder = || {
        let mut builder = Client::builder();
        if endpoints.iter().all(is_direct) {
            builder = builder.no_proxy();
        }
        builder
            .user_agent(concat!("roundhouse/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_keepalive(KEEPALIVE)
            .tcp_keepalive_interval(KEEPALIVE_INTERVAL)
            .tcp_keepalive_retries(KEEPALIVE_TRIES)
            .tcp_nodelay(true)
            .pool_idle_timeout(POOL_IDLE_TIMEOUT)
            .redirect(Policy::none())
    };

    let client = builder().build();
    if client.is_err() && !needs_roots {
        // Even without trusted certificates, the client can still call servers that do not use TLS.
        return builder().tls_certs_only([]).build();
    }
    client
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::ApiFormat;

    use super::*;
    use crate::llm::headers::CustomHeaders;
    use crate::llm::remote::DeliveryMode;

    #[test]
    fn cache_id_replaces_endpoint_addresses() {
        let origin = |urls: &[&str], api, id: Option<&str>| {
            let endpoints = urls.iter().enumerate().map(|(n, url)| Endpoint {
                name: format!("a/{n}").parse().unwrap(),
                url: url.parse().unwrap(),
                key: None,
                headers: CustomHeaders::default(),
                sending: Default::default(),
                api,
            });
            let mut models =
                ModelClients::new(endpoints.collect(), CallOptions::new(DeliveryMode::Stream)).unwrap();
            models
                .answers_ids
                .extend(id.map(|id| ("a".to_owned(), id.to_owned())));
            models.origin(models.get("a/0").unwrap())
        };
        let (two, other) = (["http://h:2/v1", "http://h:1/v1"], ["http://h:3/v1"]);
        // Existing caches depend on this format.
        let released = "http://h:1/v1/chat/completions http://h:2/v1/chat/completions";
        assert_eq!(origin(&two, ApiFormat::Chat, None), released);
        assert_eq!(
            origin(&other, ApiFormat::Chat, Some("http://h:2/v1/ http://h:1/v1")),
            released
        );
        assert_eq!(origin(&two, ApiFormat::Chat, Some("x")), "x/chat/completions");
        assert_eq!(origin(&other, ApiFormat::Chat, Some("x")), "x/chat/completions");
        assert_eq!(origin(&other, ApiFormat::Responses, Some("x")), "x/responses");
    }

    #[test]
    fn only_loopback_addresses_bypass_proxy() {
        let is_called_directly = |url: &str| {
            is_direct(&Endpoint {
                name: "test".parse().unwrap(),
                url: url.parse().unwrap(),
                key: None,
                headers: CustomHeaders::default(),
                sending: Default::default(),
                api: ApiFormat::Chat,
            })
        };
        for local in [
            "http://localhost:11434/v1",
            "http://LOCALHOST/v1",
            "http://127.0.0.1:8000",
            "http://127.8.9.10",
            "http://[::1]:8080/v1",
            "http://[::ffff:127.0.0.1]/v1",
        ] {
            assert!(is_called_directly(local), "{local}");
        }
        for other in [
            "http://localhost.example/v1",
            "http://192.168.0.7/v1",
            "http://10.0.0.1",
            "http://[fd00::1]/v1",
            "https://api.example/v1",
        ] {
            assert!(!is_called_directly(other), "{other}");
        }
    }
}
