//! Serves Prometheus metrics and a health check over HTTP, if the operator configures an address.
//!
//! The coordinator and the worker implement [`MonitoredProcess`]. The endpoint is unauthenticated, so it is read-only and
//! never exposes secrets, paths or problem text. The number, size and duration of requests are limited.

mod figures;
mod health_check;
mod process;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, HeaderValue};
use hyper::{Method, Request, StatusCode};
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use tokio::net::TcpListener;

pub use self::figures::{MetricLabels, MetricsSnapshot};
pub use self::health_check::{HealthCheckError, condition_at};
use crate::http_server::{HttpReply, HttpServer, HttpSettings, http_reply};

const SETTINGS: HttpSettings = HttpSettings {
    connections_max: 16,
    head_timeout: Duration::from_secs(5),
    head_bytes_max: Some(16 << 10),
    connection_timeout: Some(Duration::from_secs(15)),
    on_accept_error: drop,
};

/// The command-line flag that enables the metrics and the health check.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct MonitoringArgs {
    /// Serve Prometheus metrics and a health check at this address
    ///
    /// The paths are `/metrics` and `/health`, and they need no authentication. An example address is `127.0.0.1:9717`.
    /// Port 0 picks a free port and prints it.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "ROUNDHOUSE_METRICS",
        help_heading = "Monitoring"
    )]
    pub metrics: Option<String>,
}

impl MonitoringArgs {
    /// Returns the configured address, if any. An empty environment variable counts as unset.
    fn address(&self) -> Option<&str> {
        self.metrics.as_deref().filter(|address| !address.is_empty())
    }

    /// Listens on the configured address, if any.
    ///
    /// # Errors
    /// Fails if the address is invalid or unavailable.
    pub async fn open(&self) -> Result<Option<MetricsServer>, MetricsServerError> {
        match self.address() {
            Some(address) => MetricsServer::open(address).await.map(Some),
            None => Ok(None),
        }
    }
}

/// The error returned when the server cannot listen on the metrics address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub struct MetricsServerError {
    /// The address.
    pub address: String,
    /// The operating system's error message.
    pub why: String,
}

impl Diagnose for MetricsServerError {
    fn diagnostic(&self) -> Diagnostic {
        let Self { address, why } = self;
        Diagnostic::new(format!("failed to listen on `{address}` for `--metrics`: {why}"))
            .hint("expected HOST:PORT, such as `127.0.0.1:9717`; port 0 takes a free one")
    }
}

/// A process with metrics and a health check.
pub trait MonitoredProcess: Send + Sync + 'static {
    /// Returns the current metrics. Must not block indefinitely, even if the rest of the process hangs.
    fn figures(&self) -> impl Future<Output = MetricsSnapshot> + Send;

    /// The current health.
    fn condition(&self) -> impl Future<Output = HealthStatus> + Send;
}

/// The health of a process.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct HealthStatus {
    /// Whether the process can do its work.
    pub well: bool,
    /// A user-facing explanation of why the process is unhealthy, or `None` if it is healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl HealthStatus {
    /// Healthy.
    pub const WELL: Self = Self {
        well: true,
        reason: None,
    };

    /// Unhealthy, with the reason.
    pub fn unwell(reason: impl Into<String>) -> Self {
        Self {
            well: false,
            reason: Some(reason.into()),
        }
    }
}

/// A server for metrics and health checks that is bound to its address but not yet serving.
#[derive(Debug)]
pub struct MetricsServer {
    server: HttpServer,
    address: SocketAddr,
}

/// Displays the metrics and health URLs for the operator.
impl fmt::Display for MetricsServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.address;
        write!(
            f,
            "metrics: http://{address}/metrics, health: http://{address}/health"
        )
    }
}

impl MetricsServer {
    /// Listens on an address.
    ///
    /// # Errors
    /// Fails if the address is invalid or unavailable.
    pub async fn open(address: &str) -> Result<Self, MetricsServerError> {
        let open = async {
            let listener = TcpListener::bind(address).await?;
            let address = listener.local_addr()?;
            let server = HttpServer::new(listener, SETTINGS);
            Ok(Self { server, address })
        };
        open.await.map_err(|error: io::Error| MetricsServerError {
            address: address.to_owned(),
            why: error.to_string(),
        })
    }

    /// Returns the address that the server is listening on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Accepts connections until the future is dropped.
    pub async fn serve(&mut self, monitoring: Arc<impl MonitoredProcess>) -> ! {
        self.server.serve(monitoring, respond).await
    }
}

async fn respond(
    monitoring: Arc<impl MonitoredProcess>,
    request: Request<Incoming>,
) -> io::Result<HttpReply> {
    Ok(match request.uri().path() {
        "/metrics" | "/health" if !matches!(*request.method(), Method::GET | Method::HEAD) => {
            let mut refusal = page(StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET is answered\n");
            let allowed = HeaderValue::from_static("GET, HEAD");
            refusal.headers_mut().insert(ALLOW, allowed);
            refusal
        }
        "/metrics" => {
            let text = monitoring.figures().await.text();
            page(StatusCode::OK, figures::CONTENT_TYPE, text)
        }
        "/health" => {
            let condition = monitoring.condition().await;
            let status = if condition.well {
                StatusCode::OK
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            };
            let text = serde_json::to_string(&condition).unwrap_or_default() + "\n";
            page(status, "application/json", text)
        }
        _ => page(
            StatusCode::NOT_FOUND,
            TEXT,
            "there are `/metrics` and `/health`\n",
        ),
    })
}

const TEXT: &str = "text/plain; charset=utf-8";

fn page(status: StatusCode, kind: &'static str, text: impl Into<Bytes>) -> HttpReply {
    let mut page = http_reply(status, kind, text);
    let no_store = HeaderValue::from_static("no-store");
    page.headers_mut().insert(CACHE_CONTROL, no_store);
    page
}

#[cfg(test)]
mod tests;
