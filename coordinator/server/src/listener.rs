//! Accepts connections and serves the requests on them.
//!
//! HTTP/2 is implemented by `hyper`. This module limits the number of connections ([`connection_limit`]) and controls
//! who may use them ([`requests`]). A connection is closed unless one of its requests is accepted within
//! [`HANDSHAKE_TIMEOUT`].

pub(crate) mod connection_limit;
mod requests;
pub(crate) mod unix_socket;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use roundhouse_runtime::open_files;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use crate::auth::ServerSecurity;
use crate::listener::connection_limit::{ConnectionGuard, ConnectionLimit};
use crate::listener::requests::{PeerKind, RequestHandler};

const LOG_TARGET: &str = "roundhouse_coordinator::server::listener";

/// The time that a peer has to complete the TLS and HTTP/2 handshakes and to get its first request accepted.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of concurrent connections, even if the system allows more. This is enough for 4,096 workers with
/// two connections each.
const CONNECTIONS_MAX: usize = 8_192;
/// The maximum number of concurrent browser connections.
const BROWSERS_MAX: usize = 64;
/// The maximum number of concurrent requests per connection.
const REQUESTS_MAX: u32 = 128;
/// The ping interval on an idle TCP connection.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// The timeout for each ping. In a slow tunnel, a ping waits behind up to 5 MiB of a download. This timeout only frees the
/// connections of dead peers: the core notices a silent worker much sooner.
const PING_TIMEOUT: Duration = Duration::from_mins(5);
/// The delay after a failed accept, for example when too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The socket on which a coordinator listens.
pub(super) enum ServerListener {
    Unix(UnixListener),
    Tcp(TcpListener),
}

trait ServerIo: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ServerIo for T {}

/// A connection that has just been accepted.
enum AcceptedStream {
    Unix(UnixStream),
    Tcp(TcpStream),
}

impl ServerListener {
    async fn accept(&self) -> io::Result<(AcceptedStream, Option<SocketAddr>)> {
        match self {
            Self::Unix(listener) => Ok((AcceptedStream::Unix(listener.accept().await?.0), None)),
            Self::Tcp(listener) => {
                let (stream, peer) = listener.accept().await?;
                // Disable Nagle's algorithm, which holds a small message for up to 40 ms while the previous one is
                // unacknowledged.
                let _ = stream.set_nodelay(true);
                Ok((AcceptedStream::Tcp(stream), Some(peer)))
            }
        }
    }
}

/// Raises the open file limit as far as the system allows, and returns the resulting connection limit.
fn connections_max() -> usize {
    let files = open_files::raise_limit().and_then(|files| usize::try_from(files).ok());
    // Reserve some file descriptors for the store, blobs and run directories.
    files.map_or(CONNECTIONS_MAX, |files| (files / 4 * 3).min(CONNECTIONS_MAX))
}

/// Serves requests until `stop` is cancelled and all responses have completed.
pub(super) async fn serve(
    listener: ServerListener,
    security: ServerSecurity,
    routes: Routes,
    stop: CancellationToken,
) {
    let max = match &listener {
        ServerListener::Unix(_) => usize::MAX,
        ServerListener::Tcp(_) => connections_max(),
    };
    serve_at_most(max, PeerKind::Programs, listener, security, routes, stop).await;
}

/// Serves the web pages with the coordinator's certificate and credentials, until the future is dropped.
pub async fn serve_pages(listener: TcpListener, security: ServerSecurity, pages: axum::Router) {
    let never_cancelled = CancellationToken::new();
    serve_at_most(
        BROWSERS_MAX,
        PeerKind::Browsers,
        ServerListener::Tcp(listener),
        security,
        pages.into(),
        never_cancelled,
    )
    .await;
}

async fn serve_at_most(
    max: usize,
    peers: PeerKind,
    listener: ServerListener,
    security: ServerSecurity,
    routes: Routes,
    stop: CancellationToken,
) {
    let limit = ConnectionLimit::new(max);
    let requests = RequestHandler {
        routes: routes.prepare(),
        peers,
        authenticator: security.authenticator,
        user_refusal: None,
    };

    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, %error, "cannot accept a connection");
                limit.make_room();
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };

        let peer = peer.map(tracing::field::display);
        let Some(connection) = limit.register() else {
            tracing::warn!(target: LOG_TARGET, peer, most = max, "connection rejected: too many open connections");
            continue;
        };

        let tls = security.tls.clone();
        let users = security.users;
        let mut requests = requests.clone();
        let stop = stop.clone();
        connections.spawn(async move {
            let serving = async {
                let stream: Box<dyn ServerIo> = match stream {
                    AcceptedStream::Unix(stream) => Box::new(stream),
                    AcceptedStream::Tcp(stream) => {
                        requests.user_refusal = users.refusal(&stream).await;
                        Box::new(stream)
                    }
                };
                let stream = match tls {
                    None => stream,
                    Some(tls) => Box::new(tls.accept(stream).await?),
                };
                serve_connection(stream, peer.is_some(), &connection, requests, &stop).await
            };
            tokio::select! {
                served = serving => match served {
                    Err(error) if !connection.is_authenticated() => {
                        tracing::info!(target: LOG_TARGET, peer, %error, "connection closed: invalid handshake");
                    }
                    Err(error) => tracing::debug!(target: LOG_TARGET, peer, %error, "connection closed"),
                    Ok(()) => {}
                },
                () = connection.closed() => tracing::info!(target: LOG_TARGET, peer, "connection closed by the coordinator"),
                () = unauthenticated(&connection, &stop) => {
                    tracing::info!(target: LOG_TARGET, peer, "connection closed: handshake timed out");
                }
            }
        });
    }

    drop(listener);
    while connections.join_next().await.is_some() {}
}

type ServeError = Box<dyn std::error::Error + Send + Sync>;

async fn serve_connection(
    stream: Box<dyn ServerIo>,
    is_tcp: bool,
    connection: &ConnectionGuard,
    requests: RequestHandler,
    stop: &CancellationToken,
) -> Result<(), ServeError> {
    let mut http = http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new()).max_concurrent_streams(REQUESTS_MAX);
    if is_tcp {
        // Unix sockets need no keepalive: the kernel reports when a worker dies, and a worker that is merely slow must
        // not lose its jobs.
        http.keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(PING_TIMEOUT);
    }

    let service = service_fn(|mut request| {
        if is_tcp {
            request.extensions_mut().insert(connection.clone());
        }
        requests.clone().respond(connection.clone(), request)
    });

    let mut serving = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        served = serving.as_mut() => served?,
        () = stop.cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await?;
        }
    }
    Ok(())
}

/// Resolves when an unauthenticated connection must be closed. Never resolves once one of its requests is accepted.
async fn unauthenticated(connection: &ConnectionGuard, stop: &CancellationToken) {
    let _ = tokio::time::timeout(HANDSHAKE_TIMEOUT, stop.cancelled()).await;
    if connection.is_authenticated() {
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::wire::v1;
    use roundhouse_runtime::CoordinatorAddress;
    use roundhouse_runtime::rpc::blobs_client::BlobsClient;
    use roundhouse_runtime::rpc::blobs_server::BlobsServer;
    use roundhouse_storage::blobs::BlobStore;
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::rpc::BlobService;

    #[tokio::test]
    async fn new_client_evicts_silent_connection() {
        let dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let blobs = BlobService::new(BlobStore::open(dir.path()).unwrap());
        let routes = Routes::new(BlobsServer::new(blobs));
        let stop = CancellationToken::new();
        let serving = serve_at_most(
            1,
            PeerKind::Programs,
            ServerListener::Tcp(listener),
            ServerSecurity::default(),
            routes,
            stop.clone(),
        );
        let serving = tokio::spawn(serving);

        let mut silent = TcpStream::connect(address).await.unwrap();
        let address: CoordinatorAddress = format!("http://{address}").parse().unwrap();
        let mut client = BlobsClient::new(address.channel());
        let digests = Vec::new();
        let reply = client.stat(v1::StatRequest { digests }).await.unwrap();
        assert_eq!(reply.into_inner(), v1::StatReply::default());
        // Read until EOF. The server sends only its HTTP/2 settings, or nothing if it closes the connection first.
        silent.read_to_end(&mut Vec::new()).await.unwrap();

        stop.cancel();
        serving.await.unwrap();
        let digests = Vec::new();
        assert!(client.stat(v1::StatRequest { digests }).await.is_err());
    }
}
