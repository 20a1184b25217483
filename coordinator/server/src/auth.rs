//! Access control: credentials, TLS certificates, and per-role permissions.
//!
//! `coordinator start` configures access control through [`ServerSecurity`]. The listener encrypts connections ([`ReloadableTlsAcceptor`]) and
//! authenticates every request ([`Authenticator`]). Without credentials, it checks the peer's user instead
//! ([`AdmittedUsers`]). `coordinator run` needs none of this, because only the user who started it can open its socket.

mod authenticator;
mod certificates;
mod credentials;
mod host;
mod local_users;
mod methods;
mod security_dir;
mod setup;
mod shared;
mod tls;

use std::path::PathBuf;

use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};

pub use self::authenticator::{AuthenticatedCaller, Authenticator};
pub use self::certificates::client_identity;
pub use self::credentials::{CredentialEntry, CredentialList, credential_lines, credential_name};
pub use self::host::host_name;
pub use self::local_users::AdmittedUsers;
pub use self::security_dir::{SecurityDir, write_private};
pub use self::setup::{
    ConnectionInfo, CredentialTerms, SecurityOptions, ServerSecurity, add_names, credentials_file,
    new_credential,
};
pub use self::shared::CredentialSource;
pub use self::tls::ReloadableTlsAcceptor;

/// An error while reading or writing credentials or certificates.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum SecurityError {
    /// A file operation failed.
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// A file is invalid.
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        detail: String,
    },
    /// A certificate cannot be created.
    Certificate {
        /// The certificate's subject.
        of: String,
        /// The cause.
        detail: String,
    },
    /// The certificate authority's key is missing.
    NoAuthority {
        /// The path of the key file.
        path: PathBuf,
    },
    /// The shared store failed.
    Store(#[from] roundhouse_storage::store::StoreError),
    /// Another host has changed the shared credentials.
    Changed,
    /// The shared store belongs to coordinators with another certificate authority.
    OtherAuthority {
        /// The security directory.
        dir: PathBuf,
    },
    /// A credential with this name already exists.
    Taken(String),
    /// No credential has this name.
    Unknown(String),
    /// The name of a credential is invalid.
    Name(String),
}

impl Diagnose for SecurityError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Io { action, path, .. } => Diagnostic::new(format!("{action} `{}`", path.display())),
            Self::Damaged { path, detail } => {
                Diagnostic::new(format!("`{}` cannot be used: {detail}", path.display()))
            }
            Self::Certificate { of, detail } => {
                Diagnostic::new(format!("make a certificate for {of}: {detail}"))
            }
            Self::NoAuthority { path } => Diagnostic::new(format!(
                "`{}` is missing, and no certificate can be signed without it",
                path.display()
            ))
            .hint(format!(
                "restore it from a backup, or move the whole directory `{}` away: the next start then \
                 creates new certificates and credentials, and every access file must be distributed again",
                path.parent().unwrap_or(path).display()
            )),
            Self::Store(_) => Diagnostic::new("cannot share the credentials"),
            Self::Changed => {
                Diagnostic::new("another host has just changed the credentials").hint("run the command again")
            }
            Self::OtherAuthority { dir } => Diagnostic::new(
                "this coordinator lacks the certificate authority that the workers of this store trust",
            )
            .hint(format!(
                "copy the contents of `security` from the data directory of another coordinator into `{}`",
                dir.display()
            )),
            Self::Taken(name) => {
                Diagnostic::new(format!("a credential named `{name}` already exists")).hint(format!(
                    "choose another name with `--name`, or revoke that one with \
                     `coordinator credential revoke {name}`"
                ))
            }
            Self::Unknown(name) => Diagnostic::new(format!("no credential named `{name}`"))
                .hint("list the credentials with `coordinator credential list`"),
            Self::Name(name) => Diagnostic::new(format!(
                "invalid credential name `{name}`; expected up to 64 ASCII letters, digits, `-`, `_` and \
                 `.`, starting with a letter or digit"
            )),
        }
    }
}
