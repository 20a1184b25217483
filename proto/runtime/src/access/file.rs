//! The access file: a JSON file that contains everything needed to connect to a coordinator. The coordinator writes it.
//!
//! The file contains a credential, so only the file's owner should be able to read it. Newer format versions are
//! rejected, and unknown keys are ignored.

use std::fmt::Display;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use serde::{Deserialize, Serialize};

use super::credential::{Credential, CredentialRole};
use super::is_encrypted;
use crate::address::{CoordinatorAddress, ParseAddressError};

/// The version that this release writes.
const VERSION: u32 = 1;
/// The maximum file size, in bytes. This is enough for several certificate chains.
const FILE_BYTES_MAX: u64 = 256 << 10;
/// The maximum number of addresses for one coordinator.
pub const ADDRESSES_MAX: usize = 16;
/// The permission bit that lets a file's group read it.
const READ_BY_GROUP: u32 = 0o040;
/// The permission bit that lets every user read a file.
const READ_BY_ALL: u32 = 0o004;

/// The contents of an access file. The [`std::fmt::Debug`] output omits secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessFile {
    /// The credential's role, for information only.
    pub role: CredentialRole,
    /// The credential's name, for information only.
    pub name: String,
    /// The coordinator's addresses, which are tried from first to last. There is at least one, and either all or none
    /// of them use encryption.
    pub addresses: Vec<CoordinatorAddress>,
    /// The CA certificates to trust, as PEM. `None` means the system's certificates.
    pub ca: Option<String>,
    /// The credential.
    pub credential: Credential,
    /// The client certificate, if the coordinator requires one.
    pub client: Option<ClientIdentity>,
}

/// A client certificate and its private key, both as PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientIdentity {
    /// The certificate, followed by its intermediate certificates.
    pub certificates: String,
    /// The private key.
    pub key: String,
}

impl std::fmt::Debug for ClientIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

/// The JSON representation of an access file.
#[derive(Serialize, Deserialize)]
struct AccessFileJson {
    roundhouse_access: u32,
    role: CredentialRole,
    #[serde(default)]
    name: String,
    addresses: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ca: Option<String>,
    credential: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    client_certificate: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    client_key: Option<String>,
}

/// The version field, which is parsed first because the rest of the file may differ between versions.
#[derive(Deserialize)]
struct AccessFileVersion {
    roundhouse_access: u32,
}

/// An error from parsing an access file. It never quotes the file's text, which contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseAccessFileError {
    /// The text is not an access file, or a required key is missing.
    #[error("it is no access file: {0}")]
    Text(String),
    /// The file was written by a newer release.
    #[error(
        "it has version {0}, and this release reads versions up to {VERSION}: use the release that wrote it"
    )]
    Newer(u32),
    /// The addresses are invalid.
    #[error("`addresses`: {0}")]
    Addresses(String),
    /// The credential is invalid.
    #[error("`credential`: expected one that `coordinator credential new` made")]
    Credential,
    /// The file has a client certificate without its key, or a key without its certificate.
    #[error("`client_certificate` and `client_key` go together")]
    Client,
}

/// An error from loading a file that contains a secret.
#[derive(Debug, thiserror::Error)]
#[error("read {what} `{}`: {why}", path.display())]
pub struct FileError {
    /// A description of what the file should contain.
    what: &'static str,
    path: PathBuf,
    why: String,
}

impl FileError {
    pub(super) fn new(what: &'static str, path: &Path, why: impl Display) -> Self {
        Self {
            what,
            path: path.to_owned(),
            why: why.to_string(),
        }
    }
}

impl AccessFile {
    /// Parses the text of an access file.
    ///
    /// # Errors
    /// Fails if the text is not an access file, was written by a newer release, or contains an invalid value.
    pub fn parse(text: &str) -> Result<Self, ParseAccessFileError> {
        // The parser's message may quote a secret value, so keep only the position.
        let broken = |error: serde_json::Error| {
            let line = error.line();
            let column = error.column();
            ParseAccessFileError::Text(format!("line {line}, column {column}: expected {EXPECTED}"))
        };

        let AccessFileVersion { roundhouse_access } = serde_json::from_str(text).map_err(broken)?;
        if roundhouse_access > VERSION {
            return Err(ParseAccessFileError::Newer(roundhouse_access));
        }

        let json: AccessFileJson = serde_json::from_str(text).map_err(broken)?;
        let addresses = parse_addresses(&json.addresses).map_err(ParseAccessFileError::Addresses)?;
        let client = match (json.client_certificate, json.client_key) {
            (Some(certificates), Some(key)) => Some(ClientIdentity { certificates, key }),
            (None, None) => None,
            (Some(_), None) | (None, Some(_)) => return Err(ParseAccessFileError::Client),
        };
        let credential = Credential::parse(&json.credential).map_err(|_| ParseAccessFileError::Credential)?;

        Ok(Self {
            role: json.role,
            name: json.name,
            addresses,
            ca: json.ca,
            credential,
            client,
        })
    }

    /// Serializes the file, including its secrets.
    pub fn to_text(&self) -> String {
        let client = self.client.as_ref();
        let json = AccessFileJson {
            roundhouse_access: VERSION,
            role: self.role,
            name: self.name.clone(),
            addresses: self.addresses.iter().map(ToString::to_string).collect(),
            ca: self.ca.clone(),
            credential: self.credential.secret().to_owned(),
            client_certificate: client.map(|client| client.certificates.clone()),
            client_key: client.map(|client| client.key.clone()),
        };

        let text = serde_json::to_string_pretty(&json).expect("texts and numbers are JSON");
        text + "\n"
    }

    /// Reads an access file. Also returns a warning if users other than the owner can read it.
    ///
    /// # Errors
    /// Fails if the file is unreadable or is not an access file.
    pub fn read(path: &Path) -> Result<(Self, Option<OpenToOthers>), FileError> {
        read_secret("the access file", path, Self::parse)
    }
}

const EXPECTED: &str = "a file that `coordinator start` or `coordinator credential new` wrote";

fn parse_addresses(texts: &[String]) -> Result<Vec<CoordinatorAddress>, String> {
    if texts.is_empty() || texts.len() > ADDRESSES_MAX {
        return Err(format!("expected 1 to {ADDRESSES_MAX}, got {}", texts.len()));
    }

    let addresses: Vec<CoordinatorAddress> = texts
        .iter()
        .map(|text| text.parse())
        .collect::<Result<_, ParseAddressError>>()
        .map_err(|error| error.to_string())?;

    if addresses.iter().any(is_encrypted) && !addresses.iter().all(is_encrypted) {
        return Err("expected all of them with `https:` or none".to_owned());
    }
    Ok(addresses)
}

/// A warning that a file with a secret is readable by users other than its owner.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub struct OpenToOthers {
    /// The file.
    pub path: PathBuf,
    /// The file's permission bits.
    pub mode: u32,
}

impl Diagnose for OpenToOthers {
    fn diagnostic(&self) -> Diagnostic {
        let Self { path, mode } = self;
        Diagnostic::new(format!(
            "`{}` holds a secret and others may read it (mode {mode:o})",
            path.display()
        ))
        .hint(format!("`chmod 600 {}`", path.display()))
    }
}

impl OpenToOthers {
    /// Returns the warning for a file with a secret, if its mode calls for one.
    pub fn check(path: &Path, metadata: &Metadata) -> Option<Self> {
        let mode = metadata.mode() & 0o777;
        is_open(mode, metadata.uid(), rustix::process::geteuid().as_raw()).then(|| Self {
            path: path.to_owned(),
            mode,
        })
    }
}

/// Whether a file is readable by more users than necessary. If root provides a secret to another `user`, as Kubernetes
/// and systemd do, the group's permission is what lets that user read it.
fn is_open(mode: u32, owner: u32, user: u32) -> bool {
    let is_provided = owner == 0 && user != 0;
    mode & READ_BY_ALL != 0 || (mode & READ_BY_GROUP != 0 && !is_provided)
}

/// Reads a file that contains only a credential.
///
/// # Errors
/// Fails if the file is unreadable or contains anything other than a credential.
pub(super) fn read_credential(path: &Path) -> Result<(Credential, Option<OpenToOthers>), FileError> {
    read_secret("the credential", path, Credential::parse)
}

/// Reads a file that contains a secret, and checks whether other users can read it.
fn read_secret<T, E: Display>(
    what: &'static str,
    path: &Path,
    parse: fn(&str) -> Result<T, E>,
) -> Result<(T, Option<OpenToOthers>), FileError> {
    let failed = |why: std::io::Error| FileError::new(what, path, why);
    let metadata = std::fs::metadata(path).map_err(failed)?;
    if metadata.len() > FILE_BYTES_MAX {
        let why = format!("it is longer than {FILE_BYTES_MAX} bytes");
        return Err(FileError::new(what, path, why));
    }

    let text = roundhouse_proto::text::read(path).map_err(failed)?;
    let open = OpenToOthers::check(path, &metadata);
    let secret = parse(&text).map_err(|why| FileError::new(what, path, why))?;
    Ok((secret, open))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::os::unix::fs::PermissionsExt;

    use roundhouse_tests::encodings::with_byte_order_marks;

    use super::*;

    fn file() -> AccessFile {
        AccessFile {
            role: CredentialRole::Worker,
            name: "worker".to_owned(),
            addresses: vec![
                "https://tower:7717".parse().unwrap(),
                "https://10.0.0.5:7717".parse().unwrap(),
            ],
            ca: Some("-----BEGIN CERTIFICATE-----\n".to_owned()),
            credential: Credential::from_secret(&[7; 32]),
            client: None,
        }
    }

    #[test]
    fn access_file_round_trips_and_ignores_unknown_keys() {
        let client = ClientIdentity {
            certificates: "c".to_owned(),
            key: "k".to_owned(),
        };
        for file in [
            file(),
            AccessFile {
                ca: None,
                client: Some(client),
                ..file()
            },
        ] {
            let text = file.to_text();
            assert_eq!(AccessFile::parse(&text), Ok(file.clone()));
            let later = text.replacen('{', "{\"of a later release\": [1],", 1);
            assert_eq!(AccessFile::parse(&later), Ok(file));
        }
    }

    #[test]
    fn parse_errors_never_leak_secret() {
        let secret = file().credential.secret().to_owned();
        let text = |from: &str, to: &str| file().to_text().replacen(from, to, 1);
        let broken = [
            text("{", "["),
            text("\"role\": \"worker\"", "\"role\": \"root\""),
            text(&format!("\"{secret}\""), &format!("[\"{secret}\"]")),
            text("\"credential\"", "\"cred\""),
        ];
        for text in broken {
            let error = AccessFile::parse(&text).unwrap_err();
            assert!(matches!(error, ParseAccessFileError::Text(_)), "{error}");
            assert!(!error.to_string().contains(&secret[8..]), "{error}");
        }
        for (text, error) in [
            (text("access\": 1", "access\": 2"), ParseAccessFileError::Newer(2)),
            (text(&secret, "rh_short"), ParseAccessFileError::Credential),
            (
                text("https://tower:7717", "http://tower:7717"),
                ParseAccessFileError::Addresses("expected all of them with `https:` or none".to_owned()),
            ),
            (
                text("\"credential\"", "\"client_key\": \"k\",\n\"credential\""),
                ParseAccessFileError::Client,
            ),
        ] {
            assert_eq!(AccessFile::parse(&text), Err(error));
        }
        let none = AccessFile {
            addresses: Vec::new(),
            ..file()
        }
        .to_text();
        assert!(matches!(
            AccessFile::parse(&none),
            Err(ParseAccessFileError::Addresses(_))
        ));
    }

    #[test]
    fn loose_permissions_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("worker.access");
        std::fs::write(&path, file().to_text()).unwrap();
        for (mode, is_open) in [(0o600, false), (0o640, true), (0o604, true)] {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            let open = is_open.then(|| OpenToOthers {
                path: path.clone(),
                mode,
            });
            assert_eq!(AccessFile::read(&path).unwrap(), (file(), open));
        }
        let error = AccessFile::read(&dir.path().join("none"))
            .unwrap_err()
            .to_string();
        assert!(error.starts_with("read the access file `"), "{error}");
    }

    #[test]
    fn root_may_provide_a_secret_through_its_group() {
        let of_root = [0o440, 0o444].map(|mode| is_open(mode, 0, 1000));
        assert_eq!(of_root, [false, true]);
        assert!(is_open(0o440, 1000, 1000) && is_open(0o440, 0, 0) && is_open(0o440, 1001, 1000));
    }

    #[test]
    fn secrets_may_have_a_byte_order_mark() {
        let saved = tempfile::NamedTempFile::new().unwrap();
        for bytes in with_byte_order_marks(&file().to_text()) {
            std::fs::write(saved.path(), bytes).unwrap();
            assert_eq!(AccessFile::read(saved.path()).unwrap(), (file(), None));
        }

        let credential = file().credential;
        for bytes in with_byte_order_marks(&format!("{}\r\n", credential.secret())) {
            std::fs::write(saved.path(), bytes).unwrap();
            assert_eq!(read_credential(saved.path()).unwrap(), (credential.clone(), None));
        }
    }
}
