//! The flags of `coordinator start` for access control and encryption.

use std::path::PathBuf;

use clap::Args;
use roundhouse_server::auth::{SecurityOptions, host_name};

const HEADING: &str = "Security";

/// Options for access control and encryption.
#[derive(Clone, Debug, Default, Args)]
pub struct SecurityArgs {
    /// Require TLS and credentials even on a local address, so that other users of this host can be given access
    #[arg(long, conflicts_with = "insecure", help_heading = HEADING)]
    pub secure: bool,
    /// Accept connections from other hosts and users without encryption or credentials
    #[arg(long, help_heading = HEADING)]
    pub insecure: bool,
    /// Name or address that other hosts use to reach this one; repeatable [default: the host name, and its address if
    /// known]
    ///
    /// It is written into the certificate and the access files.
    #[arg(long = "tls-name", value_name = "HOST", value_delimiter = ',', value_parser = host_name, conflicts_with = "insecure", help_heading = HEADING)]
    pub names: Vec<String>,
    /// Use this certificate (PEM) instead of generating one; it is reloaded within a minute of being renewed
    #[arg(long, value_name = "FILE", requires = "tls_key", conflicts_with = "insecure", help_heading = HEADING)]
    pub tls_cert: Option<PathBuf>,
    /// Private key (PEM) for `--tls-cert`
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = HEADING)]
    pub tls_key: Option<PathBuf>,
    /// CA certificates (PEM) that verify `--tls-cert`, to include in the access files [default: those that clients
    /// already trust]
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = HEADING)]
    pub tls_ca: Option<PathBuf>,
    /// Require a client certificate signed by one of these CA certificates (PEM), in addition to a credential
    #[arg(long, value_name = "FILE", conflicts_with = "insecure", help_heading = HEADING)]
    pub client_ca: Option<PathBuf>,
    /// File of accepted credentials [default: `security/credentials.json` in the data directory]
    #[arg(long, value_name = "FILE", env = "ROUNDHOUSE_CREDENTIALS", help_heading = HEADING)]
    pub credentials: Option<PathBuf>,
}

impl SecurityArgs {
    pub(super) fn options(&self) -> SecurityOptions {
        SecurityOptions {
            secure: self.secure,
            insecure: self.insecure,
            names: self.names.clone(),
            tls_cert: self.tls_cert.clone(),
            tls_key: self.tls_key.clone(),
            tls_ca: self.tls_ca.clone(),
            client_ca: self.client_ca.clone(),
            credentials: self.credentials.clone(),
        }
    }
}
