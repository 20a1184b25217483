//! HTTP requests to the hub, with redirects, timeouts and retries.
//!
//! Python's `huggingface_hub` sends the same requests, so any mirror can be expected to support them:
//!
//! ```text
//! GET  /api/datasets/REPOSITORY/revision/REVISION    the commit (`sha`) and its files (`siblings`)
//! HEAD /datasets/REPOSITORY/resolve/COMMIT/PATH      the checksum and the size of a file
//! GET  /datasets/REPOSITORY/resolve/COMMIT/PATH      its content, usually through a redirect to another host
//! ```

use std::sync::OnceLock;
use std::time::Duration;

use reqwest::header::{ACCEPT_ENCODING, AUTHORIZATION, HeaderValue, RANGE};
use reqwest::{Method, Response, StatusCode, Url, redirect};
use roundhouse_runtime::backoff::Backoff;
use roundhouse_runtime::secret_gate::SecretGate;
use roundhouse_text::line::one_line;
use roundhouse_text::quote::quoted;
use serde::Deserialize;

use super::Hub;
use super::cache::{Checksum, is_commit};
use super::error::{DownloadError, RequestTarget};
use crate::console::messages::{note, warning};

/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum time to wait without receiving any data.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of redirects per request.
const REDIRECTS_MAX: usize = 10;
/// The maximum size of a listing, in bytes. The CodeContests listing is a few KB.
const LISTING_BYTES_MAX: usize = 16 << 20;
/// The maximum length of a server's error message, in characters.
const MESSAGE_CHARS_MAX: usize = 300;

/// The retry policy for requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetryPolicy {
    /// The maximum number of consecutive attempts that receive no new data.
    pub(super) fruitless_max: u32,
    /// The maximum total number of attempts, in case a server sends only a little data each time.
    pub(super) tries_max: u32,
    /// The backoff between attempts.
    pub(super) backoff: Backoff,
    /// The longest wait when the server requests a retry delay. The hub's rate limit uses five-minute windows.
    pub(super) requested_max: Duration,
    /// The maximum time to wait for another process whose download has stalled.
    pub(super) stalled_max: Duration,
}

impl RetryPolicy {
    pub(super) const DEFAULT: Self = Self {
        fruitless_max: 5,
        tries_max: 100,
        backoff: Backoff {
            first: Duration::from_millis(500),
            longest: Duration::from_secs(60),
        },
        requested_max: Duration::from_secs(300),
        stalled_max: Duration::from_secs(600),
    };
}

/// The files of a commit.
pub(super) struct CommitListing {
    pub(super) commit: String,
    pub(super) files: Vec<String>,
}

/// The HTTP client. It sends the token only to the hub's own scheme, host and port, and only through its gate.
pub(super) struct HubClient {
    /// The underlying client. It is created on first use, so that a host without CA certificates can still use its
    /// cache.
    http: OnceLock<reqwest::Client>,
    endpoint: Url,
    authorization: Option<HeaderValue>,
    gate: SecretGate,
    pub(super) is_offline: bool,
    pub(super) retries: RetryPolicy,
}

impl HubClient {
    pub(super) fn new(endpoint: Url, authorization: Option<HeaderValue>, hub: &Hub) -> Self {
        Self {
            http: OnceLock::new(),
            gate: SecretGate::for_server(&endpoint),
            endpoint,
            authorization,
            is_offline: hub.is_offline,
            retries: hub.retries,
        }
    }

    /// Returns the URL of a file.
    pub(super) fn file(&self, repository: &str, commit: &str, name: &str) -> Url {
        self.join(format!("datasets/{repository}/resolve/{commit}/{name}").split('/'))
    }

    /// Fetches the list of files in a revision. Does not retry.
    pub(super) async fn listing(
        &self,
        repository: &str,
        revision: &str,
    ) -> Result<CommitListing, DownloadError> {
        #[derive(Deserialize)]
        struct Info {
            sha: String,
            siblings: Vec<Sibling>,
        }
        #[derive(Deserialize)]
        struct Sibling {
            rfilename: String,
        }

        let path = format!("api/datasets/{repository}/revision");
        let url = self.join(path.split('/').chain([revision]));
        let mut response = self.send(Method::GET, &url, 0).await?;
        let target = RequestTarget::new(&url, response.url());

        let mut text = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(transport(&target))? {
            text.extend_from_slice(&chunk);
            if text.len() > LISTING_BYTES_MAX {
                return Err(unusable(
                    &url,
                    format!("the answer has more than {LISTING_BYTES_MAX} bytes"),
                ));
            }
        }

        let info = serde_json::from_slice::<Info>(&text)
            .ok()
            .filter(|info| is_commit(&info.sha))
            .ok_or_else(|| unusable(&url, "expected JSON with a commit and its files".to_owned()))?;
        require_commit(&url, revision, &info.sha)?;

        let files = info.siblings.into_iter().map(|file| file.rfilename).collect();
        Ok(CommitListing {
            commit: info.sha,
            files,
        })
    }

    /// Fetches the checksum and size of the file at `url`, which belongs to `commit`.
    pub(super) async fn describe(&self, url: &Url, commit: &str) -> Result<(Checksum, u64), DownloadError> {
        let response = self
            .with_retries(async || self.send(Method::HEAD, url, 0).await)
            .await?;
        require_commit(url, commit, header(&response, "x-repo-commit").unwrap_or(commit))?;

        let either = |linked, plain| header(&response, linked).or_else(|| header(&response, plain));
        let lacks = |what| unusable(url, format!("the answer lacks the {what} of the file"));
        let etag = either("x-linked-etag", "etag").ok_or_else(|| lacks("checksum"))?;

        let mut bytes = either("x-linked-size", "content-length").and_then(|bytes| bytes.parse().ok());
        if bytes.is_none() {
            // Only the headers of this response are read.
            let download = self
                .with_retries(async || self.send(Method::GET, url, 0).await)
                .await?;
            bytes = download.content_length();
        }
        let bytes = bytes.ok_or_else(|| lacks("size"))?;

        let checksum = Checksum::parse(etag.trim_start_matches("W/").trim_matches('"'));
        Ok((checksum.unwrap_or(Checksum::Size(bytes)), bytes))
    }

    /// Requests the content starting at byte offset `from`, following redirects. A failure status is returned as an
    /// error.
    pub(super) async fn send(&self, method: Method, url: &Url, from: u64) -> Result<Response, DownloadError> {
        self.require_network(url)?;

        let mut next = url.clone();
        let mut linked_etag = None;
        for _ in 0..=REDIRECTS_MAX {
            let target = RequestTarget::new(url, &next);
            let http = self.http().map_err(transport(&target))?;
            let is_of_hub = next.origin() == self.endpoint.origin();
            let mut request = http
                .request(method.clone(), next.clone())
                .header(ACCEPT_ENCODING, "identity");
            let is_withheld = is_of_hub && self.authorization.is_some() && !self.gate.is_open();
            if let Some(authorization) = &self.authorization
                && is_of_hub
                && !is_withheld
            {
                request = request.header(AUTHORIZATION, authorization.clone());
            }
            if from > 0 {
                request = request.header(RANGE, format!("bytes={from}-"));
            }
            let mut response = request.send().await.map_err(transport(&target))?;
            if is_withheld && self.gate.open_if_refused(response.status()) {
                warning!(
                    "your token for the hub is sent unencrypted, because `HF_ENDPOINT` starts with `http://`"
                );
                continue;
            }

            // For a large file, the hub puts the metadata in its redirect response. The storage host returns a
            // different `ETag`.
            if let Some(etag) = linked_etag {
                response.headers_mut().insert("x-linked-etag", etag);
            }
            linked_etag = response.headers().get("x-linked-etag").cloned();

            let status = response.status();
            let is_described = method == Method::HEAD && header(&response, "x-linked-size").is_some();
            if status.is_success() || (status.is_redirection() && is_described) {
                return Ok(response);
            }
            next = redirect_target(&response, &next).ok_or_else(|| DownloadError::Status {
                target,
                status,
                message: error_message(&response),
                wait_seconds: wait_seconds(&response),
                is_of_hub,
            })?;
        }

        Err(unusable(url, format!("more than {REDIRECTS_MAX} redirects")))
    }

    pub(super) fn require_network(&self, url: &Url) -> Result<(), DownloadError> {
        if self.is_offline {
            return Err(DownloadError::Offline { url: url.clone() });
        }
        Ok(())
    }

    pub(super) async fn with_retries<T>(
        &self,
        request: impl AsyncFn() -> Result<T, DownloadError>,
    ) -> Result<T, DownloadError> {
        let mut tries = RetryState::default();
        loop {
            match request().await {
                Err(error) => tries.after(self.retries, error, 0).await?,
                answer => return answer,
            }
        }
    }

    fn http(&self) -> reqwest::Result<&reqwest::Client> {
        if let Some(http) = self.http.get() {
            return Ok(http);
        }

        // This fails harmlessly if another crypto provider is already installed.
        let _ = roundhouse_runtime::crypto::tls_provider().install_default();
        let http = reqwest::Client::builder()
            .user_agent(concat!("roundhouse/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT)
            .build()?;
        Ok(self.http.get_or_init(|| http))
    }

    fn join<'s>(&self, segments: impl Iterator<Item = &'s str>) -> Url {
        let mut url = self.endpoint.clone();
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend(segments);
        }
        url
    }
}

/// The retry state of one request.
#[derive(Default)]
pub(super) struct RetryState {
    attempts: u32,
    /// The number of consecutive attempts that received no new data.
    fruitless: u32,
}

impl RetryState {
    /// Waits before the next attempt, or returns the error if the request should not be retried.
    pub(super) async fn after(
        &mut self,
        retries: RetryPolicy,
        error: DownloadError,
        gained_bytes: u64,
    ) -> Result<(), DownloadError> {
        self.attempts += 1;
        self.fruitless = if gained_bytes > 0 { 0 } else { self.fruitless + 1 };
        let is_exhausted = self.attempts >= retries.tries_max || self.fruitless >= retries.fruitless_max;
        if is_exhausted || !error.is_transient() {
            return Err(error);
        }

        let mut wait = retries.backoff.after(self.fruitless);
        if let DownloadError::Status {
            wait_seconds: Some(seconds),
            ..
        } = error
        {
            wait = Duration::from_secs(seconds.into()).clamp(retries.backoff.first, retries.requested_max);
            note!(
                "{error}; it asks for a pause of {seconds} s, trying again in {} s",
                wait.as_secs()
            );
        } else if self.attempts == 1 {
            note!("{:#}; trying again", anyhow::Error::from(error));
        }

        tokio::time::sleep(wait).await;
        Ok(())
    }
}

/// Returns the address to which a response from `url` redirects, if it does.
fn redirect_target(response: &Response, url: &Url) -> Option<Url> {
    if !response.status().is_redirection() {
        return None;
    }
    url.join(header(response, "location")?).ok()
}

/// Formats the server's explanation of a failure for [`DownloadError::Status`].
fn error_message(response: &Response) -> Box<str> {
    match header(response, "x-error-message") {
        Some(text) => format!(": `{}`", one_line(text, MESSAGE_CHARS_MAX)).into(),
        None => Box::default(),
    }
}

/// Returns the retry delay that the server asks for. The hub sends it as `t` in `RateLimit: "api";r=0;t=120`. That
/// header is used only if the status is 429, because it also appears on responses that were not rate-limited.
fn wait_seconds(response: &Response) -> Option<u32> {
    let parse_reset = |part: &str| part.trim().strip_prefix("t=")?.parse().ok();
    if response.status() == StatusCode::TOO_MANY_REQUESTS
        && let Some(limit) = header(response, "ratelimit")
        && let Some(seconds) = limit.split([';', ',']).find_map(parse_reset)
    {
        return Some(seconds);
    }

    header(response, "retry-after")?.parse().ok()
}

/// The place of a response's body in its file, as far as the response tells.
pub(super) struct ContentRange {
    /// The offset of the body's first byte.
    pub(super) start: Option<u64>,
    /// The size of the whole file.
    pub(super) total_bytes: Option<u64>,
}

pub(super) fn content_range(response: &Response) -> ContentRange {
    if response.status() != StatusCode::PARTIAL_CONTENT {
        return ContentRange {
            start: Some(0),
            total_bytes: response.content_length(),
        };
    }

    // The header has the form `bytes START-END/TOTAL`.
    let text = header(response, "content-range").unwrap_or_default();
    let mut numbers = text
        .trim_start_matches("bytes ")
        .split(['-', '/'])
        .map(|number| number.parse().ok());
    let start = numbers.next().flatten();
    let total_bytes = numbers.nth(1).flatten();
    ContentRange { start, total_bytes }
}

/// Returns a function that wraps the error of a request to `target`.
pub(super) fn transport(target: &RequestTarget) -> impl Fn(reqwest::Error) -> DownloadError {
    move |error| DownloadError::Transport {
        target: target.clone(),
        source: error.without_url(),
    }
}

/// Rejects a response from a commit other than the requested one, because that commit may contain different problems.
fn require_commit(url: &Url, revision: &str, found: &str) -> Result<(), DownloadError> {
    if is_commit(revision) && found != revision {
        return Err(unusable(
            url,
            format!("the answer is about another commit, {}", quoted(found)),
        ));
    }
    Ok(())
}

fn unusable(url: &Url, why: String) -> DownloadError {
    DownloadError::Unusable {
        url: url.clone(),
        why,
    }
}

fn header<'r>(response: &'r Response, name: &str) -> Option<&'r str> {
    Some(response.headers().get(name)?.to_str().ok()?.trim())
}
