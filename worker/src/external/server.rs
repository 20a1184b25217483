//! The HTTP endpoint of one external method. Checks the token, and passes each request to the session.

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::AUTHORIZATION;
use hyper::{Request, StatusCode};
use roundhouse_proto::Digest;
use roundhouse_proto::wire::TEXT_MAX_BYTES;
use roundhouse_runtime::http_server::{HttpReply, HttpServer, HttpSettings, http_reply};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use uuid::Uuid;

use super::keep_alive;

const SETTINGS: HttpSettings = HttpSettings {
    connections_max: 256,
    // This exceeds the time for which common clients keep idle connections.
    head_timeout: Duration::from_secs(30),
    head_bytes_max: None,
    connection_timeout: None,
    on_accept_error: drop,
};
/// How long the rest of a refused request is read, so that the client gets the error instead of a broken pipe.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// The endpoint. Dropping it closes the port and all connections.
pub(super) struct MethodServer {
    /// The base URL, as OpenAI's clients expect it.
    pub(super) url: String,
    /// The secret that every request must carry, since all users of the host can reach loopback.
    pub(super) token: String,
    pub(super) requests: mpsc::Receiver<MethodRequest>,
    pub(super) counts: watch::Receiver<RequestCounts>,
    _task: JoinSet<!>,
}

/// How the endpoint has answered a method's requests.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestCounts {
    pub(super) refused: u32,
    pub(super) first_refusal: Option<RequestRefusal>,
    has_served: bool,
    has_served_call: bool,
    has_refused_call: bool,
}

impl RequestCounts {
    /// Whether the endpoint has refused every request, or every request for the model.
    pub(super) fn is_shut_out(&self) -> bool {
        (self.refused > 0 && !self.has_served) || (self.has_refused_call && !self.has_served_call)
    }

    /// Counts a reply. A request without a known route, such as one for `/completions`, was probably for the model.
    fn add(&mut self, route: Option<MethodRoute>, reply: &HttpReply) {
        let is_call = matches!(route, None | Some(MethodRoute::Chat | MethodRoute::Responses));
        if let Some(refusal) = reply.extensions().get::<RequestRefusal>() {
            self.refused = self.refused.saturating_add(1);
            self.first_refusal.get_or_insert_with(|| refusal.clone());
            self.has_refused_call |= is_call;
        } else {
            self.has_served = true;
            self.has_served_call |= is_call;
        }
    }
}

/// A request from the method.
pub(super) struct MethodRequest {
    pub(super) route: MethodRoute,
    pub(super) body: Bytes,
    /// This channel closes when the client disconnects.
    pub(super) client: oneshot::Sender<HttpReply>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MethodRoute {
    Chat,
    Responses,
    Tests,
    Rounds,
    Models,
    /// The runner of a function asks for the next command of its debugger.
    Debugger,
}

/// Why a request is refused. OpenAI's clients do not resend a request after any of these statuses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RequestRefusal {
    status: StatusCode,
    pub(super) code: &'static str,
    pub(super) message: String,
}

impl RequestRefusal {
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self {
            status,
            code,
            message,
        }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid_request", message)
    }

    /// Formats the refusal as an error of OpenAI's API. The reply carries the refusal, so that the server can count it.
    pub(super) fn reply(&self) -> HttpReply {
        let error = json!({"message": self.message, "type": "invalid_request_error", "param": null, "code": self.code});
        let mut reply = json_reply(&json!({"error": error}));
        *reply.status_mut() = self.status;
        reply.extensions_mut().insert(self.clone());
        reply
    }
}

pub(super) fn json_reply(body: &Value) -> HttpReply {
    http_reply(StatusCode::OK, "application/json", body.to_string())
}

impl MethodServer {
    /// Listens on a free loopback port, with a new random token.
    pub(super) async fn start() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = format!("http://{}/v1", listener.local_addr()?);
        let token = Uuid::new_v4().simple().to_string();

        let (session, requests) = mpsc::channel(1);
        let (counter, counts) = watch::channel(RequestCounts::default());
        let handler = RequestHandler {
            authorization: Digest::compute(format!("Bearer {token}").as_bytes()),
            session,
            counter,
        };

        let mut task = JoinSet::new();
        let mut server = HttpServer::new(listener, SETTINGS).with_interim_replies();
        task.spawn(async move { server.serve(handler, RequestHandler::answer).await });

        Ok(Self {
            url,
            token,
            requests,
            counts,
            _task: task,
        })
    }
}

#[derive(Clone)]
struct RequestHandler {
    /// The digest of the expected header. Comparing digests takes a time that reveals nothing about the token.
    authorization: Digest,
    session: mpsc::Sender<MethodRequest>,
    counter: watch::Sender<RequestCounts>,
}

impl RequestHandler {
    /// Handles a request. If the session has ended, the connection is closed without a reply.
    async fn answer(self, request: Request<Incoming>) -> io::Result<HttpReply> {
        let (head, mut body) = request.into_parts();
        let (route, bytes) = match self.read(&head, &mut body).await {
            Ok(request) => request,
            Err(refusal) => {
                let discard = async { while let Some(Ok(_)) = body.frame().await {} };
                let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard).await;
                return Ok(self.counted(None, refusal.reply()));
            }
        };

        let (client, reply) = oneshot::channel();
        let request = MethodRequest {
            route,
            body: bytes,
            client,
        };

        // If this fails, it drops `client`, so waiting for the reply fails too.
        let _ = self.session.send(request).await;
        let reply = keep_alive::until(&head, reply).await?.map_err(io::Error::other)?;
        Ok(self.counted(Some(route), reply))
    }

    fn counted(&self, route: Option<MethodRoute>, reply: HttpReply) -> HttpReply {
        self.counter.send_modify(|counts| counts.add(route, &reply));
        reply
    }

    async fn read(
        &self,
        head: &hyper::http::request::Parts,
        body: &mut Incoming,
    ) -> Result<(MethodRoute, Bytes), RequestRefusal> {
        let presented = head.headers.get(AUTHORIZATION);
        if presented.map(|value| Digest::compute(value.as_bytes())) != Some(self.authorization) {
            let message = "expected the header `Authorization: Bearer KEY`, with the key in OPENAI_API_KEY";
            return Err(RequestRefusal::new(
                StatusCode::UNAUTHORIZED,
                "invalid_api_key",
                message,
            ));
        }

        let route = match (head.method.as_str(), head.uri.path()) {
            ("POST", "/v1/chat/completions") => MethodRoute::Chat,
            ("POST", "/v1/responses") => MethodRoute::Responses,
            ("POST", "/v1/run_tests") => MethodRoute::Tests,
            ("POST", "/v1/rounds") => MethodRoute::Rounds,
            ("POST", "/v1/debugger") => MethodRoute::Debugger,
            ("GET", "/v1/models") => MethodRoute::Models,
            _ => {
                let message = "expected POST /v1/chat/completions, POST /v1/responses, POST /v1/run_tests, POST /v1/rounds or GET /v1/models";
                return Err(RequestRefusal::new(StatusCode::NOT_FOUND, "unknown_url", message));
            }
        };

        let collected = Limited::new(body, TEXT_MAX_BYTES).collect().await.map_err(|_| {
            let message = format!(
                "expected a complete request of at most {} MiB",
                TEXT_MAX_BYTES >> 20
            );
            RequestRefusal::new(StatusCode::PAYLOAD_TOO_LARGE, "request_too_large", message)
        })?;
        Ok((route, collected.to_bytes()))
    }
}
