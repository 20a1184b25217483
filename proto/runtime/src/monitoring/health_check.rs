//! The health check client, for use by container runtimes and service managers.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::HealthStatus;

/// The timeout for the entire check. Most service managers allow five seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
/// Size limit of the response, in bytes.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// The error returned when no process responds to a health check at the given address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no health check at `{address}`: {why}")]
pub struct HealthCheckError {
    /// The address.
    pub address: String,
    /// The reason.
    pub why: String,
}

/// Fetches the health of the process at `address`.
///
/// # Errors
/// Fails if no process is listening, or if the process does not respond in time.
pub async fn condition_at(address: &str) -> Result<HealthStatus, HealthCheckError> {
    let failed = |why: String| HealthCheckError {
        address: address.to_owned(),
        why,
    };

    let response = timeout(ANSWER_TIMEOUT, request_health(address))
        .await
        .map_err(|_| failed(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())))?
        .map_err(|error| failed(error.to_string()))?;

    let (_headers, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    serde_json::from_str(body).map_err(|_| failed("it is not a health check".to_owned()))
}

async fn request_health(address: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /health HTTP/1.0\r\n\r\n").await?;

    let mut answer = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await?;
    Ok(String::from_utf8_lossy_owned(answer))
}
