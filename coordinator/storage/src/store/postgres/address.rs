//! The address of a store in PostgreSQL, and the rules for its password and encryption.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roundhouse_proto::text;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::connection::PostgresServer;
use crate::disk::{cannot, if_found};
use crate::private_file;
use crate::store::{StoreError, format_error_chain};

/// The file in which a data directory names its store, so that other commands find it.
const ADDRESS_FILE: &str = "store.json";
/// The variable that holds the password if no file does.
const PASSWORD_VARIABLE: &str = "PGPASSWORD";

/// Where a store is. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreAddress {
    /// A connection URI, as libpq defines it.
    pub url: String,
    /// The file that holds the password.
    pub password_file: Option<PathBuf>,
}

impl StoreAddress {
    /// Returns the store that a data directory belongs to, or `None` if the directory holds its own state.
    ///
    /// # Errors
    /// Fails if the file with the address cannot be read.
    pub fn read(data_dir: &Path) -> Result<Option<Self>, StoreError> {
        if !data_dir.is_dir() {
            return Ok(None);
        }

        let path = data_dir.join(ADDRESS_FILE);
        let read = std::fs::read(&path).and_then(|text| Ok(serde_json::from_slice(&text)?));
        Ok(if_found(read).map_err(cannot("read", &path))?)
    }

    /// Fails if a data directory belongs to a store in PostgreSQL.
    pub(crate) fn refuse_shared(data_dir: &Path) -> Result<(), StoreError> {
        if data_dir.join(ADDRESS_FILE).exists() {
            return Err(StoreError::Shared {
                dir: data_dir.to_owned(),
            });
        }

        Ok(())
    }

    pub(super) fn write(&self, data_dir: &Path) -> Result<(), StoreError> {
        let path = data_dir.join(ADDRESS_FILE);
        let text = serde_json::to_string(self).map_err(StoreError::Encode)?;
        Ok(private_file::write(&path, &text).map_err(cannot("write", &path))?)
    }

    /// Checks the address. No error quotes it, because it may contain a password by mistake.
    pub(super) fn server(&self) -> Result<PostgresServer, StoreError> {
        if !self.url.starts_with("postgres://") && !self.url.starts_with("postgresql://") {
            return Err(invalid("expected `postgres://USER@HOST[:PORT]/DATABASE`"));
        }

        let (base_url, query) = self.url.split_once('?').unwrap_or((&self.url, ""));
        let parameters = UrlParameters::parse(query);
        let mut config: Config = format!("{base_url}?{}", parameters.others.join("&"))
            .parse()
            .map_err(|error| invalid(&format_error_chain(&error)))?;
        if config.get_password().is_some() {
            return Err(invalid(
                "it contains a password, which other users of this host could read; \
                 put the password into `PGPASSWORD`, or into the file that `--store-password-file` names",
            ));
        }
        if config.get_hosts().is_empty() {
            return Err(invalid("it names no host"));
        }

        let authorities = if parameters.needs_encryption(&config)? {
            config.ssl_mode(SslMode::Require);
            Some(parameters.authorities.as_deref().unwrap_or(SYSTEM))
        } else {
            config.ssl_mode(SslMode::Disable);
            None
        };
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        if config.get_application_name().is_none() {
            config.application_name("roundhouse");
        }

        // Each connection reads the password again. This only reports an unreadable file early.
        password(self.password_file.as_deref())?;

        Ok(PostgresServer {
            config,
            tls: tls(authorities)?,
            password_file: self.password_file.clone(),
            shown: base_url.to_owned(),
            has_admitted: false.into(),
        })
    }
}

/// The parameters of an address. Those for TLS are kept apart, because the client library knows neither `sslrootcert`
/// nor the modes that verify the server.
#[derive(Default)]
struct UrlParameters<'a> {
    ssl_mode: Option<String>,
    /// The value of `sslrootcert`.
    authorities: Option<String>,
    /// All other `key=value` pairs, still encoded.
    others: Vec<&'a str>,
}

impl<'a> UrlParameters<'a> {
    fn parse(query: &'a str) -> Self {
        let mut parameters = Self::default();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            // The parser would turn `+` into a space.
            let escaped = pair.replace('+', "%2B");
            match url::form_urlencoded::parse(escaped.as_bytes()).next() {
                Some((key, value)) if key == "sslmode" => parameters.ssl_mode = Some(value.into_owned()),
                Some((key, value)) if key == "sslrootcert" => {
                    parameters.authorities = Some(value.into_owned());
                }
                Some(_) | None => parameters.others.push(pair),
            }
        }

        parameters
    }

    fn needs_encryption(&self, config: &Config) -> Result<bool, StoreError> {
        match self.ssl_mode.as_deref() {
            Some("disable") if is_local(config) => Ok(false),
            Some("disable") => Err(invalid("`sslmode=disable` is allowed only on loopback")),
            None | Some("allow" | "prefer") => Ok(!is_local(config) || self.authorities.is_some()),
            Some("require" | "verify-ca" | "verify-full") => Ok(true),
            Some(_) => Err(invalid("unknown `sslmode`; expected `verify-full` or `disable`")),
        }
    }
}

/// Reads the password. Every new connection does that, so the file can be replaced while a coordinator runs.
pub(super) fn password(file: Option<&Path>) -> Result<Option<String>, StoreError> {
    let Some(path) = file else {
        let password = std::env::var(PASSWORD_VARIABLE).ok();
        return Ok(password.filter(|password| !password.is_empty()));
    };

    let saved = text::read(path).map_err(|error| unreadable("the password", path, &error))?;
    let password = saved.trim_end_matches(['\r', '\n']);
    Ok(Some(password.to_owned()))
}

fn invalid(why: &str) -> StoreError {
    StoreError::Address(why.to_owned())
}

fn unreadable(what: &str, path: &Path, error: &dyn std::fmt::Display) -> StoreError {
    StoreError::Address(format!("cannot read {what} in `{}`: {error}", path.display()))
}

/// Whether all traffic stays on this host.
fn is_local(config: &Config) -> bool {
    let is_loopback = |ip: &IpAddr| ip.to_canonical().is_loopback();
    let is_local = |host: &Host| match host {
        Host::Unix(_) => true,
        Host::Tcp(name) => name == "localhost" || name.parse().is_ok_and(|ip| is_loopback(&ip)),
    };

    config.get_hosts().iter().all(is_local) && config.get_hostaddrs().iter().all(is_loopback)
}

/// The value of `sslrootcert` that stands for the system's certificates.
const SYSTEM: &str = "system";

/// Returns a connector that verifies the server's certificate and name against `authorities`.
fn tls(authorities: Option<&str>) -> Result<MakeRustlsConnect, StoreError> {
    let mut roots = rustls::RootCertStore::empty();
    match authorities {
        None => {}
        Some(SYSTEM) => {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        Some(path) => {
            let failed =
                |error: &dyn std::fmt::Display| unreadable("the certificates", Path::new(path), error);
            let pem = text::read(Path::new(path)).map_err(|error| failed(&error))?;
            let certificates: Vec<CertificateDer<'_>> = CertificateDer::pem_slice_iter(pem.as_bytes())
                .collect::<Result<_, _>>()
                .map_err(|error| failed(&error))?;

            let (added, _ignored) = roots.add_parsable_certificates(certificates);
            if added == 0 {
                return Err(failed(&"there are none in PEM format"));
            }
        }
    }

    let provider = Arc::new(roundhouse_runtime::crypto::tls_provider());
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    // PostgreSQL 17 requires this protocol name with `sslnegotiation=direct`, and older releases ignore it.
    config.alpn_protocols = vec![b"postgresql".to_vec()];

    Ok(MakeRustlsConnect::new(config))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_tests::encodings::with_byte_order_marks;

    use super::*;

    fn ssl_mode(url: &str) -> Result<SslMode, String> {
        let address = StoreAddress {
            url: url.to_owned(),
            password_file: None,
        };
        let server = address.server().map_err(|error| error.to_string())?;
        Ok(server.config.get_ssl_mode())
    }

    #[test]
    fn only_loopback_may_be_unencrypted() {
        for (url, expected) in [
            ("postgres://u@127.0.0.1/d", SslMode::Disable),
            (
                "postgresql://u@localhost:5,[::1]:6/d?sslmode=prefer",
                SslMode::Disable,
            ),
            ("postgres://u@/d?host=/run/postgresql", SslMode::Disable),
            ("postgres://u@localhost/d?sslmode=verify-full", SslMode::Require),
            ("postgres://u@db.example/d", SslMode::Require),
            (
                "postgres://u@db.example/d?sslmode=prefer&connect_timeout=3",
                SslMode::Require,
            ),
            ("postgres://u@localhost,db.example/d", SslMode::Require),
            ("postgres://u@localhost/d?hostaddr=192.0.2.1", SslMode::Require),
        ] {
            assert_eq!(ssl_mode(url), Ok(expected), "{url}");
        }
    }

    #[test]
    fn errors_never_quote_a_password() {
        for (url, expected) in [
            ("postgres://u:secret@h/d", "it contains a password"),
            ("postgres://u:secret?x@h/d", "it contains a password"),
            ("postgres://u@h/d?password=secret", "it contains a password"),
            ("mysql://u:secret@h/d", "expected `postgres://"),
            ("postgres://u@h:secret/d", "`port`"),
            ("postgres://u@h/d?sslmode=disable", "only on loopback"),
            ("postgres://u@h/d?sslmode=secret", "unknown `sslmode`"),
            ("postgres://u@h/d?sslrootcert=/no%20such+file", "`/no such+file`"),
            ("postgres:///d", "no host"),
        ] {
            let error = ssl_mode(url).unwrap_err();
            assert!(
                error.contains(expected) && !error.contains("secret"),
                "{url}: {error}"
            );
        }
    }

    #[test]
    fn password_file_may_come_from_any_editor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for saved in [
            &b"a b "[..],
            b"a b \n",
            b"\xef\xbb\xbfa b \r\n",
            b"\xff\xfea\0 \0b\0 \0\r\0\n\0",
        ] {
            std::fs::write(file.path(), saved).unwrap();
            assert_eq!(password(Some(file.path())).unwrap().unwrap(), "a b ");
        }
    }

    #[test]
    fn root_certificate_may_have_a_byte_order_mark() {
        let authority = rcgen::generate_simple_self_signed(["db.example".to_owned()]).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in with_byte_order_marks(&authority.cert.pem()) {
            std::fs::write(file.path(), bytes).unwrap();
            tls(file.path().to_str()).unwrap();
        }
    }
}
