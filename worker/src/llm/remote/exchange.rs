//! Performs one try of a call: sends the request and reads the response, subject to time and size limits.

use std::error::Error as _;
use std::time::{Duration, SystemTime};

use reqwest::header::{CONTENT_TYPE, HeaderMap};
use reqwest::{Client, Response};
use roundhouse_proto::ApiFormat;
use roundhouse_proto::link::OutputVisibility;
use roundhouse_runtime::certificate::certificate_remedy;
use serde_json::Value;
use tokio::time::timeout;

use super::RequestFailure;
use super::answer::{ANSWER_BYTES_MAX, AnswerBuilder, AnswerParts, ServerAnswer};
use super::events::EventReader;
use super::format::WireFormat;
use super::refusal::{RefusalKind, ServerRefusal};
use super::request::{DeliveryMode, ModelRequest};
use super::token_wait::{TokenWait, TryTimeouts};
use super::visibility::HiddenOutput;
use crate::llm::progress::{AnswerProgress, ServerActivity};
use crate::llm::retry::parse_retry_after;

/// The maximum body size of a non-streamed answer in bytes, including framing and escapes.
const WHOLE_BYTES_MAX: usize = 2 * ANSWER_BYTES_MAX;
/// The maximum number of bytes to read from an error response.
const REFUSAL_BYTES_MAX: usize = 64 << 10;
/// Timeout for the body of an error response.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the end of a stream after its last event, so that its connection can be reused.
const END_TIMEOUT: Duration = Duration::from_millis(100);
/// The final event in a completion stream.
const DONE: &str = "[DONE]";

/// Sends a request once and waits for the complete answer.
pub(super) async fn exchange(
    http: &Client,
    request: &ModelRequest<'_>,
    timeouts: &TryTimeouts,
    progress: &AnswerProgress,
    server: &ServerActivity,
) -> Result<ServerAnswer, RequestFailure> {
    let response = request.endpoint.send(|secrets| request.to_http(http, secrets));
    receive(response, request, timeouts, progress, server).await
}

/// Waits for the response to a request, and reads the answer from it.
pub(super) async fn receive(
    response: impl Future<Output = reqwest::Result<Response>>,
    request: &ModelRequest<'_>,
    timeouts: &TryTimeouts,
    progress: &AnswerProgress,
    server: &ServerActivity,
) -> Result<ServerAnswer, RequestFailure> {
    let visibility = HiddenOutput::for_request(request).after(&AnswerParts::default());
    let wait = TokenWait::begin(*timeouts, request.max_tokens, visibility, progress, server);
    let response = wait.over(response).await?.map_err(send_fault)?;

    let status = response.status();
    if !status.is_success() {
        let asked = requested_wait(response.headers());
        let body = refusal_body(response).await;
        let refusal = ServerRefusal::read(status.as_u16(), &body, asked);
        if !matches!(refusal.meaning(), RefusalKind::Ended(_)) {
            return Err(RequestFailure::Refused(refusal));
        }
        let mut gathered = AnswerBuilder::default();
        gathered.add_error(refusal)?;
        return gathered.end(DeliveryMode::Whole);
    }

    if content_type(response.headers()).starts_with("text/html") {
        let why = "it is a web page; check the endpoint's URL, and whether there is a proxy in between";
        return Err(RequestFailure::unreadable(why));
    }

    // Rely on the response's content type rather than the requested delivery mode, because some servers never
    // stream.
    let headers = response.headers().clone();
    let mut answer = if is_non_streamed(&headers, request) {
        whole(response, request.format(), wait).await?
    } else {
        streamed(response, request, wait, progress).await?
    };

    // A base model may well stop at once.
    if answer.is_blank_without_prompt() && request.api() != ApiFormat::Completions {
        return Err(RequestFailure::Blank);
    }

    answer.model.read_headers(&headers, &request.call.model);
    answer.find_reasoning_in_total(request.call.prompt_tokens());
    Ok(answer)
}

/// Classifies the error of a request that received no response.
pub(super) fn send_fault(error: reqwest::Error) -> RequestFailure {
    let is_connect = error.is_connect();
    let why = chain(error);

    if let Some(remedy) = certificate_remedy(&why) {
        RequestFailure::Untrusted { why, remedy }
    } else if is_connect {
        // Report only the innermost cause.
        let why = why.rsplit(": ").next().unwrap_or(&why).to_owned();
        RequestFailure::Unreachable { why }
    } else {
        RequestFailure::Lost { why }
    }
}

/// Formats an error with its causes, omitting the server's address.
fn chain(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut text = error.to_string();

    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

/// Returns the delay that a response asks for.
pub(super) fn requested_wait(headers: &HeaderMap) -> Option<Duration> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    parse_retry_after(text("retry-after-ms"), text("retry-after"), SystemTime::now())
}

/// Returns a response's content type in lowercase, or an empty string if it has none.
fn content_type(headers: &HeaderMap) -> String {
    let header = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    header.unwrap_or_default().trim_start().to_ascii_lowercase()
}

/// Whether a response is non-streamed. Uses the content type, and falls back to the requested delivery mode.
fn is_non_streamed(headers: &HeaderMap, request: &ModelRequest<'_>) -> bool {
    let content_type = content_type(headers);
    if content_type.starts_with("application/json") {
        return true;
    }
    !content_type.starts_with("text/event-stream") && !request.is_stream()
}

/// Reads as much of an error response's body as arrives before the timeout.
async fn refusal_body(mut response: Response) -> Vec<u8> {
    let mut body = Vec::new();
    let reading = async {
        while let Ok(Some(chunk)) = response.chunk().await {
            let remaining = REFUSAL_BYTES_MAX - body.len();
            body.extend_from_slice(&chunk[..chunk.len().min(remaining)]);
            if body.len() == REFUSAL_BYTES_MAX {
                break;
            }
        }
    };

    let _ = timeout(REFUSAL_TIMEOUT, reading).await;
    body
}

/// Reads a non-streamed answer.
async fn whole(
    mut response: Response,
    format: &dyn WireFormat,
    mut wait: TokenWait<'_>,
) -> Result<ServerAnswer, RequestFailure> {
    let mut body = Vec::new();
    while let Some(chunk) = wait.over(response.chunk()).await?.map_err(broken)? {
        body.extend_from_slice(&chunk);
        if body.len() > WHOLE_BYTES_MAX {
            return Err(RequestFailure::TooLong);
        }
        // Some servers send blank lines to keep the connection open.
        if !chunk.trim_ascii().is_empty() {
            wait.restart(OutputVisibility::Unknown);
        }
    }

    let text = String::from_utf8(body).map_err(|_| RequestFailure::unreadable("it is not UTF-8"))?;
    let mut gathered = AnswerBuilder::default();
    gathered.add_chunk(format, &text)?;
    gathered.end(DeliveryMode::Whole)
}

pub(super) fn broken(error: reqwest::Error) -> RequestFailure {
    RequestFailure::Broken { why: chain(error) }
}

/// Reads a streamed answer.
async fn streamed(
    response: Response,
    request: &ModelRequest<'_>,
    mut wait: TokenWait<'_>,
    progress: &AnswerProgress,
) -> Result<ServerAnswer, RequestFailure> {
    let format = request.format();
    let hidden = HiddenOutput::for_request(request);
    let mut events = EventReader::new(response);
    let mut gathered = AnswerBuilder::default();
    let mut seen_bytes = 0;

    loop {
        let event = match wait.over(events.next()).await?? {
            // The answer is complete, and only the final event is missing.
            None if gathered.has_reason() => return gathered.end(DeliveryMode::Stream),
            None => return Err(RequestFailure::Truncated),
            Some(event) => event,
        };
        match event.data.trim() {
            error if event.is_error => {
                let error = serde_json::from_str(error).unwrap_or_else(|_| Value::from(error));
                gathered.add_error(ServerRefusal::from_json(&error))?;
            }
            DONE => gathered.is_over = true,
            piece => gathered.add_chunk(format, piece)?,
        }
        progress.set_answer_tokens(gathered.estimated_tokens());

        if gathered.is_over {
            // The answer is complete regardless of how the stream ends.
            let _ = timeout(END_TIMEOUT, events.next()).await;
            return gathered.end(DeliveryMode::Stream);
        }

        // An event without content, such as a ping or an empty delta, only keeps the connection alive.
        if gathered.bytes() != seen_bytes {
            seen_bytes = gathered.bytes();
            let visibility = hidden.after(&gathered.parts);
            let deadline = wait.restart(visibility);
            progress.advance(deadline, visibility);
        }
    }
}
