//! Accepts HTTP/1 connections, and limits how many are open and how long they may be idle.

use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The delay after `accept` fails, for example because the process has run out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A response whose body is in memory.
pub type HttpReply = Response<Full<Bytes>>;

/// The limits of an [`HttpServer`], and how it reports errors.
#[derive(Clone, Copy, Debug)]
pub struct HttpSettings {
    /// The maximum number of open connections. Further ones wait in the listen backlog.
    pub connections_max: usize,
    /// Time limit for receiving the next request's headers.
    pub head_timeout: Duration,
    /// Size limit for a request's headers and for a connection's buffer. `None` selects the default of `hyper`.
    pub head_bytes_max: Option<usize>,
    /// If set, a connection carries only one request, and is closed after this time at the latest.
    pub connection_timeout: Option<Duration>,
    /// Called when `accept` fails. The server then pauses and tries again.
    pub on_accept_error: fn(io::Error),
}

/// A listener and its open connections. Dropping the server closes them all.
#[derive(Debug)]
pub struct HttpServer {
    listener: TcpListener,
    settings: HttpSettings,
    connections: JoinSet<()>,
    drain: watch::Sender<()>,
    has_interim_replies: bool,
}

impl HttpServer {
    /// Creates a server that does not accept connections yet.
    pub fn new(listener: TcpListener, settings: HttpSettings) -> Self {
        Self {
            listener,
            settings,
            connections: JoinSet::new(),
            drain: watch::Sender::new(()),
            has_interim_replies: false,
        }
    }

    /// Adds [`InterimReplies`] to the extensions of each request. That takes a second descriptor for each connection.
    #[must_use]
    pub fn with_interim_replies(mut self) -> Self {
        self.has_interim_replies = true;
        self
    }

    /// Accepts connections, and calls `answer` for each request. If `answer` fails, the connection is closed without a
    /// reply. If the client disconnects, the future of `answer` is dropped.
    ///
    /// # Cancel safety
    /// Dropping the future only stops accepting. The open connections are still served.
    pub async fn serve<S, F>(&mut self, state: S, answer: fn(S, Request<Incoming>) -> F) -> !
    where
        S: Clone + Send + 'static,
        F: Future<Output = io::Result<HttpReply>> + Send + 'static,
    {
        let settings = self.settings;
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(settings.head_timeout)
            .keep_alive(settings.connection_timeout.is_none());
        if let Some(bytes) = settings.head_bytes_max {
            http.max_buf_size(bytes);
        }

        loop {
            let accepted = tokio::select! {
                Some(_) = self.connections.join_next() => continue,
                accepted = self.listener.accept(), if self.connections.len() < settings.connections_max => accepted,
            };
            let stream = match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    (settings.on_accept_error)(error);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let _ = stream.set_nodelay(true);

            let state = state.clone();
            let mut drain = self.drain.subscribe();
            let interim = if self.has_interim_replies {
                InterimReplies::for_stream(&stream).ok()
            } else {
                None
            };
            let service = service_fn(move |mut request: Request<Incoming>| {
                if let Some(interim) = &interim {
                    request.extensions_mut().insert(interim.clone());
                }
                answer(state.clone(), request)
            });
            let connection = http.serve_connection(TokioIo::new(stream), service);
            let serving = async move {
                let mut connection = std::pin::pin!(connection);
                tokio::select! {
                    biased;
                    ended = &mut connection => return ended,
                    _ = drain.changed() => connection.as_mut().graceful_shutdown(),
                }
                connection.await
            };

            let timeout = settings.connection_timeout.unwrap_or(Duration::MAX);
            self.connections.spawn(async move {
                if let Ok(Err(error)) = tokio::time::timeout(timeout, serving).await {
                    // Log filters name this target, so it does not follow the module's path.
                    tracing::debug!(target: "roundhouse_proto::http_server", %error, "a connection ended");
                }
            });
        }
    }

    /// Closes the port and the idle connections, and waits until every request has received a response.
    pub async fn drain(mut self) {
        drop(self.listener);
        self.drain.send_replace(());
        while self.connections.join_next().await.is_some() {}
    }
}

/// Shows a client that its request is alive, without choosing the final status. It writes to the socket itself, because
/// `hyper` lets no handler send an interim response.
#[derive(Clone, Debug)]
pub struct InterimReplies(Arc<std::net::TcpStream>);

impl InterimReplies {
    fn for_stream(stream: &tokio::net::TcpStream) -> io::Result<Self> {
        let socket = stream.as_fd().try_clone_to_owned()?;
        Ok(Self(Arc::new(socket.into())))
    }

    /// Sends `100 Continue` without blocking. The handler must have read the request, and must not have returned yet.
    ///
    /// # Errors
    /// Fails if the client has left or does not read. The handler must then fail too, which closes the connection.
    pub fn send(&self) -> io::Result<()> {
        self.0.as_ref().write_all(b"HTTP/1.1 100 Continue\r\n\r\n")
    }
}

/// Builds a response.
pub fn http_reply(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> HttpReply {
    let mut reply = Response::new(Full::new(body.into()));
    *reply.status_mut() = status;
    let content_type = HeaderValue::from_static(content_type);
    reply.headers_mut().insert(CONTENT_TYPE, content_type);
    reply
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    /// Returns a server that has stopped accepting, a client with a pending request, and the sender of its reply.
    async fn with_pending_request(
        connection_timeout: Option<Duration>,
    ) -> (HttpServer, TcpStream, oneshot::Sender<HttpReply>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        let settings = HttpSettings {
            connections_max: 1,
            head_timeout: Duration::from_secs(600),
            head_bytes_max: None,
            connection_timeout,
            on_accept_error: drop,
        };
        let mut server = HttpServer::new(listener, settings);
        let (sender, mut requests) = mpsc::channel(1);
        let answer = |sender: mpsc::Sender<_>, _| async move {
            let (reply, replied) = oneshot::channel();
            sender.send(reply).await.unwrap();
            replied.await.map_err(io::Error::other)
        };
        let reply = tokio::select! {
            never = server.serve(sender, answer) => match never {},
            reply = requests.recv() => reply.unwrap(),
        };
        (server, client, reply)
    }

    async fn read_until_closed(mut client: TcpStream) -> String {
        let mut text = String::new();
        let read = tokio::time::timeout(Duration::from_secs(60), client.read_to_string(&mut text));
        read.await.unwrap().unwrap();
        text
    }

    #[tokio::test]
    async fn drain_answers_pending_request() {
        let (server, client, reply) = with_pending_request(None).await;
        let replying = async {
            reply
                .send(http_reply(StatusCode::OK, "text/plain", "done"))
                .unwrap();
            read_until_closed(client).await
        };
        let ((), text) = tokio::join!(server.drain(), replying);
        assert!(text.ends_with("\r\n\r\ndone"), "{text}");
    }

    #[tokio::test]
    async fn dropping_server_closes_connections() {
        let (server, client, _reply) = with_pending_request(None).await;
        drop(server);
        assert_eq!(read_until_closed(client).await, "");
    }

    #[tokio::test]
    async fn connection_timeout_ends_pending_request() {
        let (_server, client, _reply) = with_pending_request(Some(Duration::from_secs(2))).await;
        assert_eq!(read_until_closed(client).await, "");
    }
}
