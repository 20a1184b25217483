//! Server-side TLS with certificates that are reloaded when their files change.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::SecurityError;
use super::certificates::TlsFiles;

const LOG_TARGET: &str = "roundhouse_coordinator::server::auth::tls";

/// How often the certificate is reloaded.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of bytes to read from a peer after a failed handshake.
const LINGER_BYTES: u64 = 64 << 10;
/// The timeout for reading from a peer after a failed handshake.
const LINGER_TIMEOUT: Duration = Duration::from_millis(500);

/// Accepts TLS connections. Clones share the same certificate.
#[derive(Clone)]
pub struct ReloadableTlsAcceptor(Arc<TlsState>);

struct TlsState {
    current: RwLock<Arc<ServerConfig>>,
    load: Box<dyn Fn() -> Result<Arc<ServerConfig>, SecurityError> + Send + Sync>,
}

impl std::fmt::Debug for ReloadableTlsAcceptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tls")
    }
}

impl TlsState {
    /// Reloads the files. New connections use the updated configuration.
    fn reload(&self) {
        match (self.load)() {
            Ok(config) => *self.current.write() = config,
            Err(error) => {
                let error = roundhouse_storage::store::format_error_chain(&error);
                tracing::error!(target: LOG_TARGET, error, "cannot reload the certificate; keeping the previous one");
            }
        }
    }
}

impl ReloadableTlsAcceptor {
    /// Loads the files and reloads them periodically. `renew` runs before each reload and may replace the files. Must
    /// be called within a runtime.
    pub(super) fn start(
        files: TlsFiles,
        renew: impl Fn() -> Result<(), SecurityError> + Send + Sync + 'static,
    ) -> Result<Self, SecurityError> {
        let shared = Arc::new(TlsState {
            current: RwLock::new(files.load()?),
            load: Box::new(move || renew().and_then(|()| files.load())),
        });

        let weak = Arc::downgrade(&shared);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(RELOAD_INTERVAL).await;
                let Some(shared) = weak.upgrade() else {
                    return;
                };
                let _ = tokio::task::spawn_blocking(move || shared.reload()).await;
            }
        });

        Ok(Self(shared))
    }

    /// Performs the handshake for a new connection.
    ///
    /// # Errors
    /// Fails if the peer does not speak TLS or lacks a required client certificate. The peer is sent an alert first.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> io::Result<TlsStream<S>> {
        let config = Arc::clone(&self.0.current.read());
        match TlsAcceptor::from(config).accept(stream).into_fallible().await {
            Ok(stream) => Ok(stream),
            Err((error, mut stream)) => {
                // Drain the peer's data, because closing with unread bytes would reset the connection before the peer
                // gets the alert.
                let _ = stream.shutdown().await;
                let mut rest = stream.take(LINGER_BYTES);
                let mut sink = tokio::io::sink();
                let _ = tokio::time::timeout(LINGER_TIMEOUT, tokio::io::copy(&mut rest, &mut sink)).await;
                Err(error)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::time::SystemTime;

    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, ServerName};
    use tokio::net::{TcpListener, TcpStream};
    use tokio_rustls::TlsConnector;

    use super::super::certificates::{authority, server_files};
    use super::super::security_dir::SecurityDir;
    use super::*;

    /// Whether a client that trusts the CA can connect using the host name `name`.
    async fn can_connect(tls: &ReloadableTlsAcceptor, dir: &SecurityDir, name: &'static str) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let tls = tls.clone();
        tokio::spawn(async move { tls.accept(listener.accept().await.unwrap().0).await });
        let ca = authority(dir).unwrap().unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap())
            .unwrap();
        let provider = Arc::new(roundhouse_runtime::crypto::tls_provider());
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let stream = TcpStream::connect(at).await.unwrap();
        let connector = TlsConnector::from(Arc::new(config));
        connector
            .connect(ServerName::try_from(name).unwrap(), stream)
            .await
            .is_ok()
    }

    #[tokio::test]
    async fn reload_applies_only_valid_certificates() {
        let temp = tempfile::tempdir().unwrap();
        let dir = SecurityDir::for_data_dir(temp.path());
        let _lock = dir.lock().unwrap();
        let make = |name: &str| server_files(&dir, &[name.to_owned()], SystemTime::now()).unwrap();
        let certificate = make("first");
        let files = TlsFiles {
            key: certificate.clone(),
            certificate: certificate.clone(),
            client_ca: None,
        };
        let tls = ReloadableTlsAcceptor::start(files, || Ok(())).unwrap();
        assert!(can_connect(&tls, &dir, "first").await);
        assert!(!can_connect(&tls, &dir, "second").await);
        make("second");
        tls.0.reload();
        assert!(can_connect(&tls, &dir, "second").await);
        assert!(!can_connect(&tls, &dir, "first").await);
        std::fs::write(&certificate, "nonsense").unwrap();
        tls.0.reload();
        assert!(can_connect(&tls, &dir, "second").await);
    }
}
