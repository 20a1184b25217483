//! Access to a coordinator: its addresses, the trusted certificates, and the credential.
//!
//! Workers and client commands make all their connections to the coordinator through this module. Nothing in this crate
//! prints or logs a credential.

mod connector;
mod coordinator_user;
mod credential;
mod fault;
mod file;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_proto::shell::{shell_path, shell_word};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{self, Endpoint, Uri};
use tonic::{Request, Status};

use self::connector::FailoverConnector;
use self::coordinator_user::CoordinatorUser;
use crate::address::{AddressList, CoordinatorAddress, DEFAULT_ADDRESS};
use crate::protocol;

pub use self::credential::{
    Credential, CredentialRole, ParseCredentialError, ParseCredentialRoleError, SECRET_BYTES,
};
pub use self::fault::{ConnectFailure, refusal};
pub use self::file::{
    ADDRESSES_MAX, AccessFile, ClientIdentity, FileError, OpenToOthers, ParseAccessFileError,
};

/// The interval between HTTP/2 keepalive pings to a remote host, and the timeout for each reply.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// The timeout for a ping during an upload. In a slow tunnel, the ping waits behind the 1 MiB that HTTP/2 lets a client send
/// ahead, so this allows about 20 kB/s.
const UPLOAD_PING_TIMEOUT: Duration = Duration::from_mins(1);
/// The application protocol negotiated in TLS: HTTP/2.
pub const ALPN: &[u8] = b"h2";

/// The environment variables that configure access to a coordinator, excluding the variable for its address.
pub const VARIABLES: [&str; 3] = [
    "ROUNDHOUSE_ACCESS",
    "ROUNDHOUSE_CREDENTIAL_FILE",
    "ROUNDHOUSE_TLS_CA",
];

/// A channel to a coordinator that sends the credential with every request.
pub type AuthenticatedChannel = InterceptedService<transport::Channel, BearerInterceptor>;

/// The flags with which workers and client commands select a coordinator.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct CoordinatorArgs {
    /// Access file with the coordinator's address, certificate and a credential
    #[arg(
        long,
        value_name = "FILE",
        env = "ROUNDHOUSE_ACCESS",
        help_heading = "Connection"
    )]
    pub access: Option<PathBuf>,
    /// Address of the coordinator [default: http://127.0.0.1:7717]
    ///
    /// The forms are `http://HOST:PORT`, `https://HOST:PORT` and `unix:PATH`. Separate the addresses of a coordinator
    /// and its standbys with commas. This overrides the addresses in the access file.
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "ROUNDHOUSE_COORDINATOR",
        help_heading = "Connection"
    )]
    pub coordinator: Option<AddressList>,
    /// File that contains only a credential; overrides the access file
    #[arg(
        long,
        value_name = "FILE",
        env = "ROUNDHOUSE_CREDENTIAL_FILE",
        help_heading = "Connection"
    )]
    pub credential_file: Option<PathBuf>,
    /// CA certificates (PEM) to trust; overrides the access file [default: the system's certificates]
    #[arg(
        long,
        value_name = "FILE",
        env = "ROUNDHOUSE_TLS_CA",
        help_heading = "Connection"
    )]
    pub tls_ca: Option<PathBuf>,
}

impl CoordinatorArgs {
    /// Returns the values in the form that the layers below the commands take.
    pub fn options(&self) -> AccessOptions {
        AccessOptions {
            access: self.access.clone(),
            coordinator: self.coordinator.clone(),
            credential_file: self.credential_file.clone(),
            tls_ca: self.tls_ca.clone(),
        }
    }
}

/// Which coordinator to connect to, and how. The other fields override the access file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessOptions {
    /// The access file, with the coordinator's address, its certificate and a credential.
    pub access: Option<PathBuf>,
    /// The addresses of the coordinator and its standbys.
    pub coordinator: Option<AddressList>,
    /// A file that contains only a credential.
    pub credential_file: Option<PathBuf>,
    /// A file with the CA certificates to trust.
    pub tls_ca: Option<PathBuf>,
}

impl AccessOptions {
    /// Formats the flags that have an effect, for use in hints.
    fn to_flags(&self, addresses: &[CoordinatorAddress]) -> String {
        let mut flags = Vec::new();
        if let Some(path) = &self.access {
            flags.push(format!("--access {}", shell_path(path)));
        }
        if let Some(list) = &self.coordinator
            && list.to_string() != DEFAULT_ADDRESS
        {
            flags.push(format!("--coordinator {}", shell_word(&list.to_string())));
        }
        if let Some(path) = &self.credential_file {
            flags.push(format!("--credential-file {}", shell_path(path)));
        }
        if let Some(path) = &self.tls_ca
            && addresses.iter().any(is_encrypted)
        {
            flags.push(format!("--tls-ca {}", shell_path(path)));
        }

        flags.join(" ")
    }
}

/// Why access to a coordinator could not be set up.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum AccessError {
    /// A file could not be used.
    File(FileError),
    /// The address on the command line uses an unencrypted connection, but the access file requires encryption.
    NotEncrypted {
        /// The access file.
        file: PathBuf,
        /// The address on the command line.
        address: String,
    },
    /// A certificate or a private key is invalid.
    Certificates {
        /// The action that failed, including the file name.
        from: String,
        /// The reason for the failure.
        why: String,
    },
}

impl Diagnose for AccessError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::File(error) => Diagnostic::new(error).hint(
                "the coordinator writes access files to `security/access` in its data directory; create \
                 more with `coordinator credential new`",
            ),
            Self::NotEncrypted { file, address } => Diagnostic::new(format!(
                "`{}` is for an encrypted connection, and `{address}` is not one",
                file.display()
            ))
            .hint(
                "leave out `--coordinator` (and `ROUNDHOUSE_COORDINATOR`), or name the same coordinator \
                 by `https://HOST:PORT`",
            ),
            Self::Certificates { from, why } => Diagnostic::new(format!("{from}: {why}")),
        }
    }
}

/// The file error is deliberately not a `#[source]`, because the outer error's message already includes it, before the
/// hint.
impl From<FileError> for AccessError {
    fn from(error: FileError) -> Self {
        Self::File(error)
    }
}

/// Everything needed to connect to a coordinator. Clones share the credential.
#[derive(Clone)]
pub struct CoordinatorAccess {
    addresses: Vec<CoordinatorAddress>,
    shown: String,
    tls: Option<Arc<ClientConfig>>,
    bearer: BearerInterceptor,
    user: CoordinatorUser,
    /// The flags that select this coordinator, for use in hints. Empty for the default coordinator.
    flags: String,
}

impl fmt::Debug for CoordinatorAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Access({self})")
    }
}

/// Displays the addresses that the user gave, or else the first one of the access file.
impl fmt::Display for CoordinatorAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shown.fmt(f)
    }
}

impl CoordinatorAccess {
    /// Creates a `CoordinatorAccess` for `address` without a credential. Encrypted connections trust the system's certificates.
    pub fn to(address: CoordinatorAddress) -> Self {
        let options = AccessOptions {
            coordinator: Some(address.into()),
            ..AccessOptions::default()
        };
        let (access, _warnings) = Self::from_options(&options).expect("without files nothing can fail");
        access
    }

    /// Whether the coordinator is reached over a Unix socket.
    pub fn is_local(&self) -> bool {
        matches!(self.addresses[0], CoordinatorAddress::Unix(_))
    }

    /// Creates a `CoordinatorAccess` from the flags, and returns it with any warnings for the user.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid, or if the address does not match the access file.
    pub fn from_options(options: &AccessOptions) -> Result<(Self, Vec<String>), AccessError> {
        let mut warnings = Vec::new();
        let mut warn_of = |open: Option<OpenToOthers>| warnings.extend(open.map(|open| open.to_string()));

        let file = match &options.access {
            None => None,
            Some(path) => {
                let (content, open) = AccessFile::read(path)?;
                warn_of(open);
                Some(LoadedAccessFile { path, content })
            }
        };
        let addresses = choose_addresses(options, file.as_ref())?;

        let (credential, source) = match (&options.credential_file, &file) {
            (Some(path), _) => {
                let (credential, open) = file::read_credential(path)?;
                warn_of(open);
                (Some(credential), Some(CredentialSource::Bare(path.clone())))
            }
            (None, Some(file)) => (
                Some(file.content.credential.clone()),
                Some(CredentialSource::InAccessFile(file.path.to_owned())),
            ),
            (None, None) => (None, None),
        };

        let tls = if addresses.iter().any(is_encrypted) {
            Some(Arc::new(tls_config(options, file.as_ref())?))
        } else {
            None
        };

        let is_exposed =
            |address: &&CoordinatorAddress| !is_encrypted(address) && !address.stays_on_this_host();
        if credential.is_some()
            && let Some(address) = addresses.iter().find(is_exposed)
        {
            warnings.push(format!(
                "the credential is sent to {address} without encryption: anyone who can read the network \
                 traffic can steal it"
            ));
        }

        let shown = match &options.coordinator {
            Some(list) => list.to_string(),
            None => addresses[0].to_string(),
        };
        let flags = options.to_flags(&addresses);
        let value = Arc::new(RwLock::new(credential.as_ref().map(Credential::bearer)));
        let user = match credential {
            Some(_) => CoordinatorUser::Any,
            None => CoordinatorUser::Trusted,
        };
        let access = Self {
            user,
            shown,
            addresses,
            tls,
            bearer: BearerInterceptor { value, source },
            flags,
        };
        Ok((access, warnings))
    }

    /// Accepts any user's coordinator. This is only for a health check, which sends nothing and obeys nothing.
    #[must_use]
    pub fn for_health_check(self) -> Self {
        let user = CoordinatorUser::Any;
        Self { user, ..self }
    }

    /// Creates a channel that connects on first use and reconnects if the connection drops. Long transfers, such as
    /// those of blobs, should use a separate channel.
    pub fn channel(&self) -> AuthenticatedChannel {
        self.channel_with(KEEPALIVE)
    }

    /// Like [`Self::channel`], for uploads that may fill a slow connection. It takes longer to notice a frozen coordinator.
    pub fn upload_channel(&self) -> AuthenticatedChannel {
        self.channel_with(UPLOAD_PING_TIMEOUT)
    }

    fn channel_with(&self, ping_timeout: Duration) -> AuthenticatedChannel {
        let connector = FailoverConnector::new(self.addresses.clone(), self.tls.clone(), self.user);
        // This host name is a placeholder and is never resolved. The connector holds the real addresses.
        let mut endpoint = Endpoint::from_static("http://coordinator.invalid");
        match &self.addresses[0] {
            // Unix sockets need no keepalive. The kernel reports when the peer exits, and a peer that is only suspended
            // (Ctrl-Z) or starved of CPU may resume later.
            CoordinatorAddress::Unix(_) => {}
            CoordinatorAddress::Http(uri) | CoordinatorAddress::Https(uri) => {
                endpoint = endpoint
                    .origin(uri.clone())
                    .http2_keep_alive_interval(KEEPALIVE)
                    .keep_alive_timeout(ping_timeout)
                    .keep_alive_while_idle(true);
            }
        }

        let connector = tower::service_fn(move |_: Uri| Arc::clone(&connector).connect());
        let channel = endpoint.connect_with_connector_lazy(connector);
        InterceptedService::new(channel, self.bearer.clone())
    }

    /// Returns the flags that a command needs to reach this coordinator. Empty for the default coordinator.
    pub fn flags(&self) -> &str {
        &self.flags
    }

    /// Reloads the credential from its file and returns whether it changed. Call this after the coordinator rejects the
    /// credential, since the operator may have replaced it. All existing channels then send the new credential.
    pub fn reload_credential(&self) -> bool {
        let read = match &self.bearer.source {
            None => return false,
            Some(CredentialSource::Bare(path)) => {
                file::read_credential(path).map(|(credential, _)| credential)
            }
            Some(CredentialSource::InAccessFile(path)) => {
                AccessFile::read(path).map(|(file, _)| file.credential)
            }
        };

        // Keep the current credential if the file is unreadable, for example because it is being replaced.
        let Ok(credential) = read else {
            return false;
        };

        let new = Some(credential.bearer());
        let mut value = self.bearer.value.write();
        let has_changed = *value != new;
        *value = new;
        has_changed
    }
}

fn is_encrypted(address: &CoordinatorAddress) -> bool {
    matches!(address, CoordinatorAddress::Https(_))
}

/// An access file, with its path for error messages.
struct LoadedAccessFile<'a> {
    path: &'a Path,
    content: AccessFile,
}

/// Returns the addresses on the command line, or else those in the access file, or else the default one.
fn choose_addresses(
    options: &AccessOptions,
    file: Option<&LoadedAccessFile<'_>>,
) -> Result<Vec<CoordinatorAddress>, AccessError> {
    let Some(AddressList(addresses)) = &options.coordinator else {
        return Ok(match file {
            Some(file) => file.content.addresses.clone(),
            None => vec![DEFAULT_ADDRESS.parse().expect("an address")],
        });
    };

    if let Some(file) = file
        && file.content.addresses.iter().any(is_encrypted)
        && let Some(address) = addresses.iter().find(|address| !is_encrypted(address))
    {
        return Err(AccessError::NotEncrypted {
            file: file.path.to_owned(),
            address: address.to_string(),
        });
    }
    Ok(addresses.clone())
}

/// Builds the TLS configuration from the trusted certificates and the optional client certificate.
fn tls_config(
    options: &AccessOptions,
    file: Option<&LoadedAccessFile<'_>>,
) -> Result<ClientConfig, AccessError> {
    let roots = trusted_roots(options, file)?;
    let provider = Arc::new(crate::crypto::tls_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has what the usual versions need")
        .with_root_certificates(roots);

    let mut config = if let Some(file) = file
        && let Some(client) = &file.content.client
    {
        let invalid = |why: String| AccessError::Certificates {
            from: format!("read the certificate to show from `{}`", file.path.display()),
            why,
        };
        let chain: Vec<CertificateDer<'_>> = CertificateDer::pem_slice_iter(client.certificates.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(|error| invalid(error.to_string()))?;
        let key = PrivateKeyDer::from_pem_slice(client.key.as_bytes())
            .map_err(|error| invalid(error.to_string()))?;
        builder
            .with_client_auth_cert(chain, key)
            .map_err(|error| invalid(error.to_string()))?
    } else {
        builder.with_no_client_auth()
    };

    config.alpn_protocols = vec![ALPN.to_vec()];
    Ok(config)
}

/// Returns the certificates of `--tls-ca`, or else those in the access file, or else the system's.
fn trusted_roots(
    options: &AccessOptions,
    file: Option<&LoadedAccessFile<'_>>,
) -> Result<RootCertStore, AccessError> {
    if let Some(path) = &options.tls_ca {
        let pem = roundhouse_proto::text::read(path)
            .map_err(|why| FileError::new("the certificates", path, why))?;
        return parse_roots(&pem, path);
    }
    if let Some(file) = file
        && let Some(pem) = &file.content.ca
    {
        return parse_roots(pem, file.path);
    }

    // Skip unreadable certificates. If none are left, the handshake fails with an error.
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Ok(roots)
}

/// Parses the certificates in `pem`, which comes from the file at `path`.
fn parse_roots(pem: &str, path: &Path) -> Result<RootCertStore, AccessError> {
    let invalid = |why: String| AccessError::Certificates {
        from: format!("read the certificates to trust from `{}`", path.display()),
        why,
    };

    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| invalid(error.to_string()))?;
        roots
            .add(certificate)
            .map_err(|error| invalid(error.to_string()))?;
    }

    if roots.is_empty() {
        return Err(invalid("there is none".to_owned()));
    }
    Ok(roots)
}

/// The file that a credential was read from.
#[derive(Clone)]
enum CredentialSource {
    Bare(PathBuf),
    InAccessFile(PathBuf),
}

/// An interceptor that adds the protocol number and the credential, if any, to every request. Clones share the credential.
#[derive(Clone, Default)]
pub struct BearerInterceptor {
    value: Arc<RwLock<Option<MetadataValue<Ascii>>>>,
    source: Option<CredentialSource>,
}

impl Interceptor for BearerInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        protocol::add_headers(request.metadata_mut());

        let value = self.value.read();
        if let Some(value) = &*value {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests;
