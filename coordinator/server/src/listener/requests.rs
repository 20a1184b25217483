//! Checks the sender, the protocol and the credential of each request, and passes it to its service, with a timeout.

use std::time::Duration;

use axum::response::IntoResponse;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use roundhouse_proto::protocol::CallerKind;
use roundhouse_runtime::protocol;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use tonic::codegen::http::{HeaderValue, Request, Response, StatusCode};
use tonic::service::Routes;
use tower::ServiceExt;

use crate::auth::Authenticator;
use crate::listener::connection_limit::ConnectionGuard;

const LOG_TARGET: &str = "roundhouse_coordinator::server::listener::requests";

/// The time allowed for a response to begin. It must cover the slowest request, which is deleting a large run.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
/// The method through which a worker joins. Its handler checks the protocol.
const LINK: &str = "/roundhouse.v1.Link/Link";
/// The health check, which reveals nothing about a run.
const HEALTH: &str = "/roundhouse.v1.ControlPlane/Health";
/// The streaming methods, whose handlers apply their own timeouts.
const STREAMS: [&str; 3] = [
    LINK,
    "/roundhouse.v1.Blobs/Write",
    "/roundhouse.v1.Blobs/WriteAll",
];

/// The kind of peer that a port serves, which determines how credentials are presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerKind {
    /// Workers and clients, which use gRPC.
    Programs,
    /// Browsers that view the pages.
    Browsers,
}

/// Handles the requests of a connection.
#[derive(Clone)]
pub(super) struct RequestHandler {
    pub(super) routes: Routes,
    pub(super) peers: PeerKind,
    /// Authenticates requests. `None` if no credential is required.
    pub(super) authenticator: Option<Authenticator>,
    /// The answer to every request except the health check, if the peer's user is not admitted.
    pub(super) user_refusal: Option<Status>,
}

impl RequestHandler {
    /// Responds to a request. The connection counts as in use until the response is complete.
    pub(super) async fn respond(
        self,
        connection: ConnectionGuard,
        mut request: Request<Incoming>,
    ) -> Result<Response<Body>, !> {
        if let Some(refusal) = self.user_refusal {
            if request.uri().path() == HEALTH {
                // The connection does not count as in use, so it is closed in time.
                return self.routes.oneshot(request).await;
            }
            return Ok(refusal.into_http());
        }

        // This comes before the credential, whose rights are unknown for the methods of another release.
        if self.peers == PeerKind::Programs && request.uri().path() != LINK {
            let release = protocol::release_in(request.headers());
            if let Err(status) = protocol::admit(&release, CallerKind::Client) {
                tracing::info!(target: LOG_TARGET, %release, "request of another release refused");
                return Ok(status.into_http());
            }
        }

        if let Some(authenticator) = self.authenticator {
            // Remove the header so that no service can log it.
            let authorization = request.headers_mut().remove(AUTHORIZATION);
            let authorization = authorization.as_ref().map(HeaderValue::as_bytes);
            if self.peers == PeerKind::Browsers {
                if !authorization.is_some_and(|header| authenticator.admits_browser(header)) {
                    return Ok(password_request());
                }
            } else {
                match authenticator.authenticate(request.uri().path(), authorization) {
                    Ok(caller) => {
                        request.extensions_mut().insert(caller);
                    }
                    Err(status) => {
                        tracing::info!(target: LOG_TARGET, path = request.uri().path(), code = ?status.code(), "request rejected");
                        return Ok(status.into_http());
                    }
                }
            }
        }

        let in_progress = connection.begin_request();
        let is_stream = STREAMS.contains(&request.uri().path());
        let response = self.routes.oneshot(request);
        let response = if is_stream {
            response.await?
        } else if let Ok(response) = tokio::time::timeout(RESPONSE_TIMEOUT, response).await {
            response?
        } else {
            let message = format!("the request was not answered within {RESPONSE_TIMEOUT:?}");
            Status::deadline_exceeded(message).into_http()
        };

        Ok(response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                // The closure owns the guard, so that it lives as long as the body.
                let _ = &in_progress;
                frame
            }))
        }))
    }
}

/// Returns a response that makes the browser prompt for a credential.
fn password_request() -> Response<Body> {
    let challenge = [(WWW_AUTHENTICATE, "Basic realm=\"Roundhouse\"")];
    let text = "Sign in with any user name. The password is the `credential` in the access file of a client or an admin.\n";
    (StatusCode::UNAUTHORIZED, challenge, text)
        .into_response()
        .map(Body::new)
}
