//! Opens connections to a coordinator. No other module opens a socket to the coordinator.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio_rustls::TlsConnector;
use tonic::transport::Uri;

use super::KEEPALIVE;
use super::coordinator_user::CoordinatorUser;
use super::fault::ConnectFailure;
use crate::address::CoordinatorAddress;

/// The timeout for connecting to one address, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the coordinator's first bytes.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the only coordinator may take to accept a connection. An unanswered ping ends a connection in the same time.
const ACCEPT_TIMEOUT: Duration = KEEPALIVE.saturating_mul(2);
/// The size of the read buffer for the coordinator's first bytes. Larger reads bypass the buffer.
const FIRST_READ_BYTES: usize = 256;
/// The maximum number of resolved addresses to try per host name.
const LOOKUP_MAX: u32 = 4;

pub(super) type ConnectionIo = TokioIo<Box<dyn ClientIo>>;

pub(super) trait ClientIo: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ClientIo for T {}

/// Tries each address in turn until one connects, starting with the most recently successful one.
#[derive(Debug)]
pub(super) struct FailoverConnector {
    addresses: Vec<CoordinatorAddress>,
    tls: Option<Arc<ClientConfig>>,
    user: CoordinatorUser,
    last: AtomicUsize,
}

impl FailoverConnector {
    pub(super) fn new(
        addresses: Vec<CoordinatorAddress>,
        tls: Option<Arc<ClientConfig>>,
        user: CoordinatorUser,
    ) -> Arc<Self> {
        let last = AtomicUsize::new(0);
        Arc::new(Self {
            addresses,
            tls,
            user,
            last,
        })
    }

    pub(super) async fn connect(self: Arc<Self>) -> Result<ConnectionIo, ConnectFailure> {
        let first = self.last.load(Ordering::Relaxed);
        let mut failure = None;
        let mut silent_stream = None;

        for offset in 0..self.addresses.len() {
            let index = (first + offset) % self.addresses.len();
            let address = &self.addresses[index];
            let stream = match self.connect_to(address).await {
                Ok(stream) => stream,
                Err(error) => {
                    // If one address is unreachable and another fails permanently, report the unreachable one, because
                    // a retry can help as long as any address might recover.
                    failure = Some(prefer_retry(failure, error));
                    continue;
                }
            };

            match self.check_answer(address, stream).await {
                Ok(stream) => {
                    self.last.store(index, Ordering::Relaxed);
                    return Ok(TokioIo::new(stream));
                }
                Err(stream) => silent_stream = silent_stream.or(Some(stream)),
            }
        }

        match silent_stream {
            // Some proxies wait for the client to send first.
            Some(stream) => Ok(TokioIo::new(stream)),
            None => Err(failure.expect("there is at least one address")),
        }
    }

    /// Returns the stream as an error if the server stays silent while another address might answer. The kernel accepts
    /// connections even for a coordinator that is frozen. With TLS, the handshake has already ruled that out.
    async fn check_answer(
        &self,
        address: &CoordinatorAddress,
        stream: Box<dyn ClientIo>,
    ) -> Result<Box<dyn ClientIo>, Box<dyn ClientIo>> {
        if self.addresses.len() == 1 || !matches!(address, CoordinatorAddress::Http(_)) {
            return Ok(stream);
        }

        let mut stream = BufReader::with_capacity(FIRST_READ_BYTES, stream);
        match tokio::time::timeout(FIRST_READ_TIMEOUT, stream.fill_buf()).await {
            Ok(Ok([_, ..])) => Ok(Box::new(stream)),
            Ok(Ok([]) | Err(_)) | Err(_) => Err(Box::new(stream)),
        }
    }

    async fn connect_to(&self, address: &CoordinatorAddress) -> Result<Box<dyn ClientIo>, ConnectFailure> {
        let unreachable = |source| ConnectFailure::Unreachable {
            address: address.to_string(),
            source,
        };

        match address {
            CoordinatorAddress::Unix(path) => {
                let stream = in_time(UnixStream::connect(path)).await.map_err(unreachable)?;
                Ok(Box::new(stream))
            }
            CoordinatorAddress::Http(uri) => {
                let stream = in_time(tcp(uri)).await.map_err(unreachable)?;
                let patience = match self.addresses.len() {
                    1 => ACCEPT_TIMEOUT,
                    _ => FIRST_READ_TIMEOUT,
                };
                self.user.check(address, &stream, patience).await?;
                Ok(Box::new(stream))
            }
            CoordinatorAddress::Https(uri) => {
                let config = self.tls.as_ref().expect("made for addresses that are encrypted");
                let name = server_name(uri).map_err(unreachable)?;
                let connecting = async { tls_handshake(config, name, tcp(uri).await?).await };
                in_time(connecting)
                    .await
                    .map_err(|error| ConnectFailure::from_tls_error(&address.to_string(), error))
            }
        }
    }
}

async fn in_time<T>(connecting: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(CONNECT_TIMEOUT, connecting)
        .await
        .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "no answer in time"))?
}

/// Encrypts a connection, and gives the server time to reject the client's certificate.
async fn tls_handshake(
    config: &Arc<ClientConfig>,
    name: ServerName<'static>,
    stream: TcpStream,
) -> io::Result<Box<dyn ClientIo>> {
    let connector = TlsConnector::from(Arc::clone(config));
    let stream = connector.connect(name, stream).await?;

    // In TLS 1.3 the client finishes the handshake before the server has checked the client's certificate. Wait for the
    // server's first bytes, because a client that sends data right away may be disconnected before it can read the
    // server's rejection alert.
    let mut stream = BufReader::with_capacity(FIRST_READ_BYTES, stream);
    match tokio::time::timeout(FIRST_READ_TIMEOUT, stream.fill_buf()).await {
        Ok(Err(error)) => Err(error),
        // Some servers wait for the client to send first.
        Ok(Ok(_)) | Err(_) => Ok(Box::new(stream)),
    }
}

fn prefer_retry(before: Option<ConnectFailure>, new: ConnectFailure) -> ConnectFailure {
    match before {
        Some(before @ ConnectFailure::Unreachable { .. }) => before,
        Some(ConnectFailure::Lasting { .. }) | None => new,
    }
}

fn server_name(uri: &Uri) -> io::Result<ServerName<'static>> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).map_err(io::Error::other)
}

async fn tcp(uri: &Uri) -> io::Result<TcpStream> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(crate::address::DEFAULT_PORT);

    let mut error = io::Error::new(io::ErrorKind::NotFound, "the name stands for no address");
    for addr in lookup_host((host, port)).await?.take(LOOKUP_MAX as usize) {
        // One of a host's addresses may drop all packets while another works, so each address gets its own timeout.
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT / LOOKUP_MAX, TcpStream::connect(addr));
        match connecting.await {
            Ok(Ok(stream)) => {
                // Nagle's algorithm would delay small messages by 40 ms each.
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            Ok(Err(failed)) => error = failed,
            Err(_) => error = io::Error::new(io::ErrorKind::TimedOut, "no answer in time"),
        }
    }
    Err(error)
}
