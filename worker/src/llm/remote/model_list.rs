//! Requests a server's list of models, and caches it. No request here calls a model.

use std::time::Duration;

use reqwest::{Client, Response};
use roundhouse_runtime::endpoint::BaseUrl;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::exchange::{requested_wait, send_fault};
use super::fault::RequestFailure;
use super::format;
use super::identity::{ExpectedModel, ListedModel, sole_model, weight_version_in};
use crate::llm::endpoint::Endpoint;

/// The timeout for each request, and for reading its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum size of a model list, in bytes. The list from a service such as OpenRouter is about one megabyte.
const LIST_BYTES_MAX: usize = 8 << 20;
/// How long a list that describes weights is used. Loading other weights takes longer.
const WEIGHTS_LIFETIME: Duration = Duration::from_secs(1);
/// How long a list of mere names is used, such as a vendor's.
const NAMES_LIFETIME: Duration = Duration::from_mins(1);
/// A list is used at least this many times as long as its request took, so that a slow one hardly delays the calls.
const LIFETIME_PER_WAIT: u32 = 20;

/// A server's latest list of models, and when it expires. All sessions share one request for it.
#[derive(Debug, Default)]
pub(super) struct ModelList(Mutex<CachedList>);

#[derive(Debug, Default)]
struct CachedList {
    list: Vec<ListedModel>,
    /// `None` if the next call must read the list.
    expiry: Option<Instant>,
}

impl ModelList {
    /// Begins with a list that has just been read.
    pub(super) fn from_models(list: Vec<ListedModel>) -> Self {
        let expiry = Some(Instant::now() + NAMES_LIFETIME);
        Self(Mutex::new(CachedList { list, expiry }))
    }

    /// Looks up a name. If the server is too busy to send its list, the previous one stays in use.
    pub(super) async fn expected(&self, http: &Client, endpoint: &Endpoint, asked: &str) -> ExpectedModel {
        let CachedList { list, expiry } = &mut *self.0.lock().await;

        let began = Instant::now();
        if expiry.is_none_or(|expiry| expiry <= began) {
            let mut lifetime = WEIGHTS_LIFETIME;
            if let Some(current) = current_list(http, endpoint).await {
                *list = current;
                add_weights(http, endpoint, list).await;
                if sole_model(list).is_none() && list.iter().all(|listed| listed.root.is_empty()) {
                    lifetime = NAMES_LIFETIME;
                }
            }
            *expiry = Some(began + lifetime.max(began.elapsed() * LIFETIME_PER_WAIT));
        }

        ExpectedModel::from_list(list, asked)
    }

    /// Makes the next call read the list again, unless it is being read.
    pub(super) fn expire(&self) {
        if let Ok(mut state) = self.0.try_lock() {
            state.expiry = None;
        }
    }
}

/// Adds the path and the version of the weights to the list of a server that reports them at another route.
pub(super) async fn add_weights(http: &Client, endpoint: &Endpoint, list: &mut [ListedModel]) {
    let Some((at, route)) = sole_model(list) else {
        return;
    };

    let details = server_details(http, endpoint, route).await;
    let listed = &mut list[at];
    listed.weight_version = weight_version_in(&details);
    let slot_context = details["default_generation_settings"]["n_ctx"].as_u64();
    listed.context_tokens = listed.context_tokens.or(slot_context);
    // SGLang repeats the served name as `root`. The router of llama.cpp has the path `none`.
    match details["model_path"].as_str().filter(|path| *path != "none") {
        Some(path) => path.clone_into(&mut listed.root),
        None if listed.root == listed.name => listed.root.clear(),
        None => {}
    }
}

/// Reads one of a server's own routes, which lie beside `/v1`. Returns null if that fails.
pub(super) async fn server_details(http: &Client, endpoint: &Endpoint, route: &str) -> Value {
    let mut url = endpoint.url.join("/");
    url.set_path(&format!("{}{route}", url.path().trim_end_matches("v1/")));

    let request = endpoint.send(|secrets| secrets.authorize(http.get(url.clone())));
    match send(request).await {
        Ok(Some(response)) => read_json(response).await.unwrap_or_default(),
        Ok(None) | Err(_) => Value::Null,
    }
}

/// Returns the owner that a server's list gives for `model`, or else for its first model. The result is empty if the
/// server has no list, and `None` if the server does not answer at the moment.
pub(super) async fn owner(http: &Client, endpoint: &Endpoint, model: &str) -> Option<String> {
    let offered = current_list(http, endpoint).await?;
    let listed = offered
        .iter()
        .find(|listed| listed.name == model)
        .or(offered.first());
    Some(listed.map(|listed| listed.owner.clone()).unwrap_or_default())
}

/// Returns a server's list, which is empty if it has none, or `None` if the server does not answer at the moment.
async fn current_list(http: &Client, endpoint: &Endpoint) -> Option<Vec<ListedModel>> {
    let request = request_for_list(http, endpoint, &endpoint.url);
    let Ok(Some(response)) = send(request).await else {
        return None;
    };
    if matches!(response.status().as_u16(), 408 | 429 | 500 | 502..=504) {
        return None;
    }

    Some(read_list(response).await.unwrap_or_default())
}

async fn request_for_list(http: &Client, endpoint: &Endpoint, url: &BaseUrl) -> reqwest::Result<Response> {
    let format = format::for_api(endpoint.api);
    let url = url.join(format.models_path());
    endpoint
        .send(|secrets| format.headers(http.get(url.clone()), secrets))
        .await
}

/// Returns the models that a server lists. The result is empty if the server has no model list or the API key is not
/// allowed to read it. Returns `None` if the server is busy or slow, or if the response is not a list, because those
/// cases say nothing about which models exist.
pub(super) async fn list(
    http: &Client,
    endpoint: &Endpoint,
) -> Result<Option<Vec<ListedModel>>, RequestFailure> {
    let Some(response) = send(request_for_list(http, endpoint, &endpoint.url)).await? else {
        return Ok(None);
    };
    match response.status().as_u16() {
        200 => Ok(read_list(response).await),
        401 | 403 | 404 => Ok(Some(Vec::new())),
        _ => Ok(None),
    }
}

/// Whether a model list exists at `url`, even if the endpoint's API key is not allowed to read it.
pub(super) async fn has_api(http: &Client, endpoint: &Endpoint, url: &BaseUrl) -> bool {
    let response = send(request_for_list(http, endpoint, url)).await;
    matches!(response, Ok(Some(response)) if [200, 401, 403].contains(&response.status().as_u16()))
}

/// Parses a model list, either in OpenAI's format or as the bare array that Together AI sends.
async fn read_list(response: Response) -> Option<Vec<ListedModel>> {
    let value = read_json(response).await?;
    let rows = value.get("data").unwrap_or(&value).as_array()?;
    Some(rows.iter().filter_map(ListedModel::from_row).collect())
}

async fn read_json(mut response: Response) -> Option<Value> {
    let reading = async {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.ok()? {
            body.extend_from_slice(&chunk);
            if body.len() > LIST_BYTES_MAX {
                return None;
            }
        }
        serde_json::from_slice(&body).ok()
    };

    timeout(REQUEST_TIMEOUT, reading).await.ok()?
}

/// Sends a request. Returns `None` on a timeout or a broken connection, and fails if there is no connection at all.
async fn send(
    request: impl Future<Output = reqwest::Result<Response>>,
) -> Result<Option<Response>, RequestFailure> {
    let Ok(sent) = timeout(REQUEST_TIMEOUT, request).await else {
        return Ok(None);
    };
    let response = match sent.map_err(send_fault) {
        Ok(response) => response,
        Err(fault) if fault.outage().is_some() => return Err(fault),
        Err(_) => return Ok(None),
    };

    // The next request follows at once, perhaps from another process, so a short `Retry-After` is waited out here.
    if let Some(wait) = requested_wait(response.headers())
        && wait <= REQUEST_TIMEOUT
    {
        tokio::time::sleep(wait).await;
    }
    Ok(Some(response))
}
