//! The reasons for refusing a request, and their HTTP responses.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{ALLOW, CONNECTION, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use roundhouse_runtime::http_server::{HttpReply, http_reply};

/// The cause under which an infrastructure error is counted, whether it affects a request or an item of a batch.
pub(super) const NOT_JUDGED: &str = "not_judged";

/// Why a request gets no result. None of these reasons is a verdict on a program. `/status` reports counts under the
/// variants' names.
#[derive(Debug, PartialEq, Eq, thiserror::Error, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(super) enum ServiceRefusal {
    #[error("expected this service's credential, as `Authorization: Bearer` or as the password in the URL")]
    Credential,
    #[error(
        "expected `localhost` or a loopback address in the Host header; other names need `--credential-file`"
    )]
    Host,
    #[error("requests of web pages are refused: expected no Origin header")]
    Origin,
    #[error(
        "this path is not supported; expected `/judge`, `/rows`, `/run_code`, `/submit`, `/v1/ping` or `/status`"
    )]
    Path,
    #[error("expected the method {0}")]
    Method(&'static str),
    #[error("expected `Content-Type: application/json`, without a Content-Encoding")]
    ContentType,
    #[error("expected a body of at most {0} bytes; send less at once, or raise `--body-limit`")]
    #[strum(serialize = "body_limit")]
    TooLong(usize),
    #[error("expected rows that unpack to at most {0} bytes together; send fewer at once")]
    #[strum(serialize = "unpacked_limit")]
    Unpacked(usize),
    #[error("the body of the request did not arrive whole and in time")]
    Incomplete,
    #[error("{0}")]
    Invalid(String),
    /// Like [`Self::Invalid`], if one field is wrong or unknown.
    #[error("{message}")]
    #[strum(serialize = "invalid")]
    Field { path: String, message: String },
    #[error("the service does not have this `row_id`; send the row to `/rows` again")]
    RowGone,
    #[error("the queue is full; send the request again later")]
    #[strum(serialize = "queue_full")]
    Full,
    #[error("no sandbox was free within `--queue-timeout`; send the request again later")]
    #[strum(serialize = "queue_timeout")]
    Waited,
    #[error("the service is stopping; send the request again later")]
    Stopping,
    #[error("{0}")]
    NotJudged(String),
}

impl ServiceRefusal {
    /// Builds the HTTP response, with the message in `detail`.
    pub(super) fn response(&self) -> HttpReply {
        let (status, header) = match self {
            Self::Credential => (StatusCode::UNAUTHORIZED, Some((WWW_AUTHENTICATE, "Bearer"))),
            Self::Host => (StatusCode::MISDIRECTED_REQUEST, None),
            Self::Origin => (StatusCode::FORBIDDEN, None),
            Self::Path => (StatusCode::NOT_FOUND, None),
            Self::Method(method) => (StatusCode::METHOD_NOT_ALLOWED, Some((ALLOW, *method))),
            Self::ContentType => (StatusCode::UNSUPPORTED_MEDIA_TYPE, None),
            Self::TooLong(_) | Self::Unpacked(_) => (StatusCode::PAYLOAD_TOO_LARGE, None),
            Self::Incomplete => (StatusCode::REQUEST_TIMEOUT, None),
            Self::Invalid(_) | Self::Field { .. } => (StatusCode::UNPROCESSABLE_ENTITY, None),
            Self::RowGone => (StatusCode::GONE, None),
            // 503 would be the conventional status, but the verl training framework retries only after a 504.
            Self::Full | Self::Waited | Self::Stopping => {
                (StatusCode::GATEWAY_TIMEOUT, Some((RETRY_AFTER, "1")))
            }
            Self::NotJudged(_) => (StatusCode::INTERNAL_SERVER_ERROR, None),
        };

        let mut json = serde_json::json!({"detail": self.to_string()});
        if let Self::Field { path, .. } = self {
            json["field"] = path.as_str().into();
        }
        let mut response = json_response(status, json.to_string().into());

        let headers = response.headers_mut();
        if let Some((name, value)) = header {
            headers.insert(name, HeaderValue::from_static(value));
        }
        // Close the connection, so that a refused client does not tie up a connection that others could use.
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
        response
    }
}

/// Builds a response with a JSON body.
pub(super) fn json_response(status: StatusCode, json: Bytes) -> HttpReply {
    let mut response = http_reply(status, "application/json", json);
    let nosniff = HeaderValue::from_static("nosniff");
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, nosniff);
    response
}
