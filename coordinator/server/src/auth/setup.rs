//! Security setup for `coordinator start`: decides whether to require credentials and TLS, and prepares the certificate
//! and the access files that workers and clients use to connect.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use jiff::Timestamp;
use roundhouse_runtime::CoordinatorAddress;
use roundhouse_runtime::access::{AccessFile, Credential, CredentialRole, SECRET_BYTES};
use roundhouse_runtime::log::Message;
use serde::{Deserialize, Serialize};
use strum::VariantArray;

use super::SecurityError;
use super::authenticator::Authenticator;
use super::certificates::{TlsFiles, authority, server_files};
use super::credentials::{CredentialEntry, CredentialList};
use super::host::{HostAddresses, unique};
use super::local_users::AdmittedUsers;
use super::security_dir::{SecurityDir, damaged, io, read_if_exists, write_private};
use super::shared::{CredentialSource, CredentialsLock};
use super::tls::ReloadableTlsAcceptor;

/// The file that stores the [`ConnectionInfo`].
const CONNECTION_INFO: &str = "reach.json";

/// Options for access control and encryption. Certificates and keys are PEM files.
#[derive(Clone, Debug, Default)]
pub struct SecurityOptions {
    /// Whether to require TLS and credentials even on a local address.
    pub secure: bool,
    /// Whether other hosts and users may connect without encryption or credentials.
    pub insecure: bool,
    /// The names and addresses by which other hosts reach this one.
    pub names: Vec<String>,
    /// The operator's certificate, which replaces a generated one.
    pub tls_cert: Option<PathBuf>,
    /// The private key of that certificate.
    pub tls_key: Option<PathBuf>,
    /// The CA certificates that verify it, for the access files.
    pub tls_ca: Option<PathBuf>,
    /// The CA certificates, one of which must have signed each client's certificate.
    pub client_ca: Option<PathBuf>,
    /// The file of accepted credentials, if it is not the default.
    pub credentials: Option<PathBuf>,
}

/// The details that workers and clients need to connect to a coordinator. They are included in the access files. They
/// are also stored, so that other commands and a restarted coordinator can use them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionInfo {
    /// The coordinator's addresses, in order of preference.
    pub addresses: Vec<String>,
    /// The CA certificate in PEM format, or `None` if the system already trusts the coordinator's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// Host names given with `--tls-name` or `coordinator cert new`.
    #[serde(default)]
    pub names: Vec<String>,
    /// The path of the credentials file, if it is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
}

impl ConnectionInfo {
    /// Reads the information that was stored when the coordinator last started, if any.
    ///
    /// # Errors
    /// Fails if the file is invalid or cannot be read.
    pub fn read(dir: &SecurityDir) -> Result<Option<Self>, SecurityError> {
        let path = dir.file(CONNECTION_INFO);
        let Some(text) = read_if_exists(&path)? else {
            return Ok(None);
        };
        let info = serde_json::from_str(&text).map_err(|error| damaged(&path, error))?;
        Ok(Some(info))
    }

    fn write(&self, dir: &SecurityDir) -> Result<(), SecurityError> {
        let text = serde_json::to_string_pretty(self).expect("texts are JSON");
        write_private(&dir.file(CONNECTION_INFO), &(text + "\n"))
    }

    fn addresses(&self) -> Vec<CoordinatorAddress> {
        self.addresses
            .iter()
            .filter_map(|address| address.parse().ok())
            .collect()
    }
}

/// A coordinator's access control and encryption. By default, it serves its own user without encryption.
#[derive(Clone, Debug, Default)]
pub struct ServerSecurity {
    /// The users of this host who may connect.
    pub users: AdmittedUsers,
    /// Authenticates requests. `None` if no credential is required.
    pub authenticator: Option<Authenticator>,
    /// Encrypts connections.
    pub tls: Option<ReloadableTlsAcceptor>,
    /// The coordinator's address, and the directory that holds its access files. `None` if no credential is required.
    pub reached: Option<(CoordinatorAddress, PathBuf)>,
    /// Messages for the operator.
    pub messages: Vec<Message>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SecurityMode {
    /// Neither credentials nor TLS.
    Open,
    /// Credentials without TLS.
    Credentials,
    /// Credentials and TLS.
    Secure,
}

fn mode(options: &SecurityOptions, is_local: bool, has_credentials: bool) -> SecurityMode {
    let is_requested = options.secure
        || options.tls_cert.is_some()
        || options.client_ca.is_some()
        || !options.names.is_empty();
    let needs_security = !is_local || is_requested || has_credentials;

    if needs_security && !options.insecure {
        SecurityMode::Secure
    } else if options.credentials.is_some() {
        SecurityMode::Credentials
    } else {
        SecurityMode::Open
    }
}

impl ServerSecurity {
    /// Applies the options for a coordinator that listens on `bound`, creating any missing credentials, certificates
    /// and access files. Once a coordinator has required credentials, it keeps requiring them after a restart, unless
    /// `--insecure` is given. Must be called within a runtime.
    ///
    /// # Errors
    /// Fails if a file is invalid, or cannot be read or written.
    pub fn set_up(
        options: &SecurityOptions,
        data_dir: &Path,
        bound: SocketAddr,
    ) -> Result<Self, SecurityError> {
        let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
        let dir = SecurityDir::for_data_dir(&data_dir);
        let source = CredentialSource::for_data_dir(&data_dir)?;
        source.update()?;

        let is_local = bound.ip().to_canonical().is_loopback();
        let previous = ConnectionInfo::read(&dir)?;
        // Addresses are stored only by a coordinator that requires credentials.
        let had_credentials = previous.as_ref().is_some_and(|info| !info.addresses.is_empty());
        let mode = mode(options, is_local, had_credentials || dir.credentials().exists());
        if mode == SecurityMode::Open {
            let users = if options.insecure {
                AdmittedUsers::All
            } else {
                AdmittedUsers::Own
            };
            return Ok(Self {
                users,
                ..Self::default()
            });
        }

        let lock = source.lock()?;
        let host = HostAddresses::detect(bound);
        let previous_names = previous.iter().flat_map(|info| info.names.iter().cloned());
        let names = unique(options.names.iter().cloned().chain(previous_names));
        let Encryption { tls, ca } = if mode != SecurityMode::Secure {
            Encryption::default()
        } else if let Some(certificate) = &options.tls_cert
            && let Some(key) = &options.tls_key
        {
            Encryption::with_operator_certificate(options, certificate, key)?
        } else {
            Encryption::with_generated_certificate(options, &dir, &lock, &host, &names)?
        };

        let credentials = credentials_file(options.credentials.as_deref(), &dir)?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let info = ConnectionInfo {
            addresses: host.addresses(scheme, &names),
            ca,
            names,
            credentials: custom_credentials_path(&credentials, &dir),
        };
        let mut messages = Vec::new();
        if let Some(note) = store_connection_info(&dir, &info, previous)? {
            messages.push(note);
        }

        if CredentialList::read(&credentials)?.is_none() {
            create_credentials(&dir, &lock, &credentials, &info)?;
        }
        drop(lock);
        source.follow();

        if tls.is_none() {
            messages.push(Message::warning(
                "connections are not encrypted: anyone who can read the network traffic can steal a \
                 credential",
            ));
        }

        let address = info
            .addresses()
            .into_iter()
            .next()
            .expect("the coordinator has at least the address on which it listens");
        let authenticator = Authenticator::start(&credentials)?;
        Ok(Self {
            users: AdmittedUsers::All,
            authenticator: Some(authenticator),
            tls,
            reached: Some((address, dir.access_dir())),
            messages,
        })
    }
}

/// How connections are encrypted. By default, they are not.
#[derive(Default)]
struct Encryption {
    tls: Option<ReloadableTlsAcceptor>,
    /// The CA certificate for the access files, in PEM format.
    ca: Option<String>,
}

impl Encryption {
    fn with_operator_certificate(
        options: &SecurityOptions,
        certificate: &Path,
        key: &Path,
    ) -> Result<Self, SecurityError> {
        let files = TlsFiles {
            certificate: certificate.to_owned(),
            key: key.to_owned(),
            client_ca: options.client_ca.clone(),
        };
        let ca = options
            .tls_ca
            .as_ref()
            .map(|path| roundhouse_proto::text::read(path).map_err(io("read", path)));

        let tls = ReloadableTlsAcceptor::start(files, || Ok(()))?;
        Ok(Self {
            tls: Some(tls),
            ca: ca.transpose()?,
        })
    }

    /// Uses a certificate from the coordinator's own CA, and keeps renewing it.
    fn with_generated_certificate(
        options: &SecurityOptions,
        dir: &SecurityDir,
        lock: &CredentialsLock<'_>,
        host: &HostAddresses,
        names: &[String],
    ) -> Result<Self, SecurityError> {
        // The first check keeps a standby from creating a CA of its own. The second one stores a new CA.
        lock.check_authority()?;
        let certificate = server_files(dir, &host.names(names), SystemTime::now())?;
        lock.check_authority()?;

        let files = TlsFiles {
            key: certificate.clone(),
            certificate,
            client_ca: options.client_ca.clone(),
        };
        let renew = {
            let dir = dir.clone();
            let host = host.clone();
            move || renew_certificate(&dir, &host)
        };

        let tls = ReloadableTlsAcceptor::start(files, renew)?;
        let ca = authority(dir)?;
        Ok(Self { tls: Some(tls), ca })
    }
}

fn renew_certificate(dir: &SecurityDir, host: &HostAddresses) -> Result<(), SecurityError> {
    let _lock = dir.lock()?;
    let names = ConnectionInfo::read(dir)?.unwrap_or_default().names;
    server_files(dir, &host.names(&names), SystemTime::now())?;
    Ok(())
}

/// Returns the absolute path of a credentials file, or `None` if it is the default file.
fn custom_credentials_path(path: &Path, dir: &SecurityDir) -> Option<String> {
    if path == dir.credentials() {
        return None;
    }

    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute.to_str().map(str::to_owned)
}

/// Stores `info` if it has changed, and updates the access files to match. Returns a note for the operator if access
/// files that were copied to other hosts may have stopped working.
fn store_connection_info(
    dir: &SecurityDir,
    info: &ConnectionInfo,
    previous: Option<ConnectionInfo>,
) -> Result<Option<Message>, SecurityError> {
    if previous.as_ref() == Some(info) {
        return Ok(None);
    }
    info.write(dir)?;

    let Some(previous) = previous else {
        return Ok(None);
    };
    if previous.addresses == info.addresses && previous.ca == info.ca && previous.names == info.names {
        return Ok(None);
    }
    update_access_files(dir, info)?;

    // The operator's names come first. They stay valid in a new container, and on a standby's host.
    let keeps_names = !info.names.is_empty()
        && previous.addresses.first() == info.addresses.first()
        && previous.ca == info.ca;
    if keeps_names {
        return Ok(None);
    }

    let note = "note: the address of this coordinator has changed; access files that were copied to \
                other hosts may not work any more, those in its data directory are up to date";
    Ok(Some(note.into()))
}

/// Adds host names to the coordinator's certificate, stores them so that they survive a restart, and returns the
/// certificate's path. The caller must hold the directory's lock.
///
/// # Errors
/// Fails on a disk error, or if the certificate cannot be created.
pub fn add_names(dir: &SecurityDir, names: &[String]) -> Result<PathBuf, SecurityError> {
    let mut info = ConnectionInfo::read(dir)?.unwrap_or_default();
    info.names = unique(names.iter().cloned().chain(info.names));
    info.write(dir)?;

    let addresses = info.addresses();
    let hosts = addresses
        .iter()
        .filter_map(CoordinatorAddress::host)
        .map(str::to_owned);
    let anywhere = SocketAddr::from(([0, 0, 0, 0], 0));
    let mut all_names = HostAddresses::detect(anywhere).names(&info.names);
    all_names.extend(hosts);

    server_files(dir, &unique(all_names), SystemTime::now())
}

/// Resolves the path of the credentials file. If `path` is a directory, the result is the `credentials.json` inside
/// it. Defaults to the file that the coordinator used when it last started.
///
/// # Errors
/// Fails if the stored [`ConnectionInfo`] cannot be read.
pub fn credentials_file(path: Option<&Path>, dir: &SecurityDir) -> Result<PathBuf, SecurityError> {
    match path {
        Some(path) if path.is_dir() => Ok(path.join("credentials.json")),
        Some(path) => Ok(path.to_owned()),
        None => {
            let last_used = ConnectionInfo::read(dir)?.and_then(|info| info.credentials);
            Ok(last_used.map_or_else(|| dir.credentials(), PathBuf::from))
        }
    }
}

/// Creates a credential and an access file for each role. The access files are written before the credentials file, so
/// that if this is interrupted, the next startup recreates everything.
fn create_credentials(
    dir: &SecurityDir,
    lock: &CredentialsLock<'_>,
    path: &Path,
    info: &ConnectionInfo,
) -> Result<(), SecurityError> {
    let mut credentials = CredentialList::default();
    let access_file = |role: &CredentialRole| dir.access_dir().join(format!("{role}.access"));
    for role in CredentialRole::VARIANTS {
        let file = new_credential(
            &mut credentials,
            *role,
            role.as_ref(),
            CredentialTerms::default(),
            info,
        )?;
        write_private(&access_file(role), &file.to_text())?;
    }

    match lock.save(&credentials, path) {
        // A coordinator that started at the same time was first, so these access files are worthless.
        Err(SecurityError::Changed) => {
            for file in CredentialRole::VARIANTS.iter().map(access_file) {
                std::fs::remove_file(&file).map_err(io("remove", &file))?;
            }
            Ok(())
        }
        saved => saved,
    }
}

/// The optional properties of a new credential.
#[derive(Clone, Copy, Debug, Default)]
pub struct CredentialTerms {
    /// The expiry time, if any.
    pub expires: Option<Timestamp>,
    /// Whether its holder controls their own runs.
    pub personal: bool,
}

/// Creates a credential and returns its access file. The caller must write the access file before it saves
/// `credentials`.
///
/// # Errors
/// Fails if the name is taken or invalid.
pub fn new_credential(
    credentials: &mut CredentialList,
    role: CredentialRole,
    name: &str,
    CredentialTerms { expires, personal }: CredentialTerms,
    info: &ConnectionInfo,
) -> Result<AccessFile, SecurityError> {
    let secret = ring::rand::generate::<[u8; SECRET_BYTES]>(&ring::rand::SystemRandom::new())
        .expect("the system provides random numbers");
    let credential = Credential::from_secret(&secret.expose());

    credentials.add(CredentialEntry {
        name: name.to_owned(),
        role,
        personal,
        digest: credential.digest(),
        created: Timestamp::now(),
        expires,
    })?;

    Ok(AccessFile {
        role,
        name: name.to_owned(),
        addresses: info.addresses(),
        ca: info.ca.clone(),
        credential,
        client: None,
    })
}

/// Updates the addresses in the access files stored in the coordinator's own directory.
fn update_access_files(dir: &SecurityDir, info: &ConnectionInfo) -> Result<(), SecurityError> {
    let dir = dir.access_dir();
    for entry in std::fs::read_dir(&dir).map_err(io("read", &dir))? {
        let path = entry.map_err(io("read", &dir))?.path();
        if path.extension().is_some_and(|extension| extension == "access")
            && let Ok((file, _)) = AccessFile::read(&path)
        {
            let file = AccessFile {
                addresses: info.addresses(),
                ca: info.ca.clone(),
                ..file
            };
            write_private(&path, &file.to_text())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn bind_address_and_settings_determine_security_mode() {
        let none = SecurityOptions::default();
        let with = |set: fn(&mut SecurityOptions)| {
            let mut options = SecurityOptions::default();
            set(&mut options);
            options
        };
        let secure = with(|options| options.secure = true);
        let insecure = with(|options| options.insecure = true);
        let credentials = with(|options| options.credentials = Some("f".into()));
        let behind_a_proxy = with(|options| {
            options.insecure = true;
            options.credentials = Some("f".into());
        });
        for (options, is_local, has_credentials, expected) in [
            (&none, true, false, SecurityMode::Open),
            (&none, true, true, SecurityMode::Secure),
            (&none, false, false, SecurityMode::Secure),
            (&none, false, true, SecurityMode::Secure),
            (&secure, true, false, SecurityMode::Secure),
            (&insecure, false, false, SecurityMode::Open),
            (&insecure, false, true, SecurityMode::Open),
            (&credentials, true, false, SecurityMode::Credentials),
            (&credentials, false, false, SecurityMode::Secure),
            (&behind_a_proxy, false, false, SecurityMode::Credentials),
        ] {
            assert_eq!(
                mode(options, is_local, has_credentials),
                expected,
                "{options:?} {is_local} {has_credentials}"
            );
        }
    }

    #[tokio::test]
    async fn restart_keeps_credentials_and_updates_port() {
        let dir = tempfile::tempdir().unwrap();
        let options = SecurityOptions {
            secure: true,
            ..SecurityOptions::default()
        };
        let start = |port: u16| {
            ServerSecurity::set_up(&options, dir.path(), SocketAddr::from(([127, 0, 0, 1], port)))
        };
        let security = SecurityDir::for_data_dir(dir.path());
        let access = |role: CredentialRole| {
            let path = security.access_dir().join(format!("{role}.access"));
            AccessFile::read(&path).unwrap()
        };
        assert!(start(1).unwrap().messages.is_empty());
        let before = Vec::from_iter(CredentialRole::VARIANTS.iter().copied().map(access));
        for (file, open) in &before {
            assert_eq!(open, &None);
            assert_eq!(file.addresses[0].to_string(), "https://127.0.0.1:1");
        }
        assert_ne!(before[0].0.credential, before[1].0.credential);
        let credentials = CredentialList::read(&security.credentials()).unwrap().unwrap();
        assert_eq!(start(2).unwrap().messages.len(), 1);
        for ((before, _), &role) in before.into_iter().zip(CredentialRole::VARIANTS) {
            let addresses = vec!["https://127.0.0.1:2".parse().unwrap()];
            assert_eq!(access(role).0, AccessFile { addresses, ..before });
        }
        assert_eq!(
            CredentialList::read(&security.credentials()).unwrap(),
            Some(credentials)
        );
        for path in [dir.path().join("security"), security.access_dir()] {
            assert_eq!(
                std::fs::metadata(path).unwrap().permissions().mode() & 0o777,
                0o700
            );
        }
    }

    #[tokio::test]
    async fn restart_remembers_credentials_file() {
        let dir = tempfile::tempdir().unwrap();
        let elsewhere = dir.path().join("elsewhere.json");
        let data_dir = dir.path().join("data");
        let start = |options: &SecurityOptions| {
            ServerSecurity::set_up(options, &data_dir, SocketAddr::from(([127, 0, 0, 1], 1))).unwrap()
        };
        let first = SecurityOptions {
            secure: true,
            credentials: Some(elsewhere.clone()),
            ..SecurityOptions::default()
        };
        assert!(start(&first).authenticator.is_some());
        let again = start(&SecurityOptions::default());
        assert!(again.authenticator.is_some() && again.tls.is_some());
        let security = SecurityDir::for_data_dir(&data_dir);
        assert_eq!(credentials_file(None, &security).unwrap(), elsewhere);
        assert!(!security.credentials().exists(), "no other file is created");
    }

    #[tokio::test]
    async fn added_certificate_name_survives_restart() {
        let dir = tempfile::tempdir().unwrap();
        let options = SecurityOptions {
            secure: true,
            ..SecurityOptions::default()
        };
        let start =
            || ServerSecurity::set_up(&options, dir.path(), SocketAddr::from(([127, 0, 0, 2], 1))).unwrap();
        start();
        let security = SecurityDir::for_data_dir(dir.path());
        let certificate = || std::fs::read_to_string(security.file("server.pem")).unwrap();
        let first = certificate();
        add_names(&security, &["tower.example".to_owned()]).unwrap();
        let second = certificate();
        assert_ne!(first, second);
        start();
        assert_eq!(certificate(), second, "the certificate covers all names");
        let info = ConnectionInfo::read(&security).unwrap().unwrap();
        assert_eq!(info.addresses, ["https://tower.example:1", "https://127.0.0.2:1"]);
    }
}
