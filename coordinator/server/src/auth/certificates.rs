//! Loads the operator's certificates, or creates certificates with the coordinator's own certificate authority (CA).
//!
//! The CA is created when the coordinator first starts. The CA certificate is included in the access files, so that
//! workers and clients trust the CA. The coordinator's certificate is renewed before it expires, or when it lacks a
//! required host name. Keys are ECDSA P-256.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use roundhouse_proto::{Digest, text};
use roundhouse_runtime::access::{ALPN, ClientIdentity};
use rustls::RootCertStore;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};

use super::SecurityError;
use super::credentials::credential_name;
use super::security_dir::{SecurityDir, damaged, io, read_if_exists, write_private};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// The validity period of the CA certificate, in days.
const AUTHORITY_DAYS: u32 = 3_650;
/// The validity period of certificates signed by the CA, in days.
const SIGNED_DAYS: u32 = 365;
/// How many days before expiry the coordinator's certificate is renewed.
const RENEW_DAYS: u32 = 60;
/// How far certificates are backdated, to allow for hosts whose clocks are behind.
const CLOCK_SKEW: Duration = DAY;

const AUTHORITY: &str = "ca.pem";
const AUTHORITY_KEY: &str = "ca.key";
/// The file that holds both the certificate and its key, so that they are replaced together.
const SERVER: &str = "server.pem";

/// Returns the path of the file with the coordinator's certificate and key. Creates a new certificate if the current
/// one is missing, expires soon, or lacks one of `names`. Also creates the CA if necessary. The caller must hold the
/// directory's lock.
///
/// # Errors
/// Fails on a disk error, an invalid name, or a missing CA key.
pub(super) fn server_files(
    dir: &SecurityDir,
    names: &[String],
    now: SystemTime,
) -> Result<PathBuf, SecurityError> {
    let path = dir.file(SERVER);
    let authority = dir.file(AUTHORITY);
    let stored_text = read_if_exists(&path)?;
    let stored_ca = read_if_exists(&authority)?;
    if let Some(text) = stored_text
        && let Some(ca) = stored_ca
        && is_valid(&text, &ca, names, now + DAY * RENEW_DAYS)
    {
        return Ok(path);
    }

    let subject = "the coordinator";
    let issuer = issuer(dir, now)?;
    let mut params = CertificateParams::new(names).map_err(certificate_error(subject))?;
    params.distinguished_name = common_name("Roundhouse coordinator");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let signed = sign(params, &issuer, subject, now)?;
    let text = signed.certificates + &signed.key;

    let ca = read_if_exists(&authority)?.unwrap_or_default();
    if !is_valid(&text, &ca, names, now) {
        let detail = format!("it does not belong to the key in `{AUTHORITY_KEY}`");
        return Err(damaged(&authority, detail));
    }

    write_private(&path, &text)?;
    Ok(path)
}

/// Returns the CA certificate in PEM format, or `None` if no CA exists yet.
///
/// # Errors
/// Fails if the certificate cannot be read.
pub(super) fn authority(dir: &SecurityDir) -> Result<Option<String>, SecurityError> {
    read_if_exists(&dir.file(AUTHORITY))
}

/// Creates a TLS client certificate for a worker or a client. The caller must hold the directory's lock.
///
/// # Errors
/// Fails on an invalid name, a disk error, or a missing CA key.
pub fn client_identity(
    dir: &SecurityDir,
    name: &str,
    now: SystemTime,
) -> Result<ClientIdentity, SecurityError> {
    credential_name(name)?;

    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(name);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    sign(params, &issuer(dir, now)?, name, now)
}

/// Generates a key and signs a certificate for it.
fn sign(
    mut params: CertificateParams,
    issuer: &Issuer<'_, KeyPair>,
    subject: &str,
    now: SystemTime,
) -> Result<ClientIdentity, SecurityError> {
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    valid_for(&mut params, now, SIGNED_DAYS);

    let key = KeyPair::generate().map_err(certificate_error(subject))?;
    let certificate = params
        .signed_by(&key, issuer)
        .map_err(certificate_error(subject))?;
    Ok(ClientIdentity {
        certificates: certificate.pem(),
        key: key.serialize_pem(),
    })
}

/// Loads the directory's CA, creating it if necessary.
fn issuer(dir: &SecurityDir, now: SystemTime) -> Result<Issuer<'static, KeyPair>, SecurityError> {
    let subject = "the authority";
    let path = dir.file(AUTHORITY);
    let key_path = dir.file(AUTHORITY_KEY);
    let has_certificate = path.try_exists().map_err(io("look for", &path))?;

    let key = match read_if_exists(&key_path)? {
        Some(pem) => KeyPair::from_pem(&pem).map_err(|error| damaged(&key_path, error))?,
        None if has_certificate => return Err(SecurityError::NoAuthority { path: key_path }),
        None => {
            let key = KeyPair::generate().map_err(certificate_error(subject))?;
            write_private(&key_path, &key.serialize_pem())?;
            key
        }
    };

    let mut params = CertificateParams::default();
    // Derive the CA's name from its key, so that the issuer can be reconstructed from the key alone.
    let fingerprint = Digest::compute(key.public_key_raw()).to_string();
    params.distinguished_name = common_name(&format!("Roundhouse authority {}", &fingerprint[..8]));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    valid_for(&mut params, now, AUTHORITY_DAYS);

    if !has_certificate {
        let certificate = params.self_signed(&key).map_err(certificate_error(subject))?;
        write_private(&path, &certificate.pem())?;
    }
    Ok(Issuer::new(params, key))
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn valid_for(params: &mut CertificateParams, now: SystemTime, days: u32) {
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + DAY * days).into();
}

fn certificate_error(subject: &str) -> impl FnOnce(rcgen::Error) -> SecurityError {
    let subject = subject.to_owned();
    move |error| SecurityError::Certificate {
        of: subject,
        detail: error.to_string(),
    }
}

/// Whether the certificate in `text` matches its key, is signed by `ca`, and is valid for all `names` at `time`.
fn is_valid(text: &str, ca: &str, names: &[String], time: SystemTime) -> bool {
    verify(text, ca, names, time).is_some()
}

/// Performs the checks of [`is_valid`], and returns `None` at the first one that fails.
fn verify(text: &str, ca: &str, names: &[String], time: SystemTime) -> Option<()> {
    let (chain, key) = identity(text.as_bytes(), text.as_bytes()).ok()?;
    let provider = roundhouse_runtime::crypto::tls_provider();
    rustls::sign::CertifiedKey::from_der(chain.clone(), key, &provider).ok()?;

    let roots = roots(ca.as_bytes()).ok()?;
    let (leaf, intermediates) = chain.split_first()?;
    let leaf = ParsedCertificate::try_from(leaf).ok()?;
    let time = UnixTime::since_unix_epoch(time.duration_since(SystemTime::UNIX_EPOCH).ok()?);
    let algorithms = provider.signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, time, algorithms).ok()?;

    names.iter().all(|name| is_for(&leaf, name)).then_some(())
}

fn is_for(certificate: &ParsedCertificate<'_>, name: &str) -> bool {
    let name = ServerName::try_from(name);
    name.is_ok_and(|name| verify_server_name(certificate, &name).is_ok())
}

type TlsIdentity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn identity(certificates: &[u8], key: &[u8]) -> Result<TlsIdentity, String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificates).collect();
    let chain = chain.map_err(|error| error.to_string())?;
    if chain.is_empty() {
        return Err("it contains no certificate".to_owned());
    }

    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| format!("read the key: {error}"))?;
    Ok((chain, key))
}

fn roots(pem: &[u8]) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(|error| error.to_string())?;
        roots.add(certificate).map_err(|error| error.to_string())?;
    }

    if roots.is_empty() {
        return Err("it contains no certificate".to_owned());
    }
    Ok(roots)
}

/// The files of a coordinator's TLS configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TlsFiles {
    /// The certificate chain, starting with the coordinator's own certificate.
    pub(super) certificate: PathBuf,
    /// The private key, which may be in the same file as the certificate.
    pub(super) key: PathBuf,
    /// The CAs that verify client certificates, or `None` if client certificates are not required.
    pub(super) client_ca: Option<PathBuf>,
}

impl TlsFiles {
    /// Builds the configuration from the current files.
    pub(super) fn load(&self) -> Result<Arc<rustls::ServerConfig>, SecurityError> {
        let read = |path: &Path| text::read(path).map_err(io("read", path));
        let certificate = read(&self.certificate)?;
        let key = read(&self.key)?;
        let (chain, key) = identity(certificate.as_bytes(), key.as_bytes())
            .map_err(|why| damaged(&self.certificate, why))?;

        let provider = Arc::new(roundhouse_runtime::crypto::tls_provider());
        let builder = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions");
        let builder = match &self.client_ca {
            None => builder.with_no_client_auth(),
            Some(path) => {
                let roots = roots(read(path)?.as_bytes()).map_err(|why| damaged(path, why))?;
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                    .build()
                    .map_err(|error| damaged(path, error))?;
                builder.with_client_cert_verifier(verifier)
            }
        };

        let mut config = builder
            .with_single_cert(chain, key)
            .map_err(|error| damaged(&self.certificate, error))?;
        config.alpn_protocols = vec![ALPN.to_vec()];
        Ok(Arc::new(config))
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::os::unix::fs::PermissionsExt;

    use roundhouse_tests::encodings::with_byte_order_marks;

    use super::*;

    fn security_dir() -> (tempfile::TempDir, SecurityDir) {
        let temp = tempfile::tempdir().unwrap();
        let dir = SecurityDir::for_data_dir(temp.path());
        dir.create().unwrap();
        (temp, dir)
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn read(dir: &SecurityDir, name: &str) -> String {
        std::fs::read_to_string(dir.file(name)).unwrap()
    }

    #[test]
    fn certificate_is_renewed_near_expiry_or_for_new_name() {
        let (_temp, dir) = security_dir();
        let now = SystemTime::now();
        let both = names(&["tower", "127.0.0.1"]);
        server_files(&dir, &both, now).unwrap();
        let (first, ca) = (read(&dir, SERVER), read(&dir, AUTHORITY));
        assert!(is_valid(&first, &ca, &names(&["tower", "127.0.0.1"]), now));
        assert!(!is_valid(&first, &ca, &names(&["other"]), now));
        assert!(!is_valid(&first, &ca, &[], now + DAY * (SIGNED_DAYS + 1)));

        let later = now + DAY * (SIGNED_DAYS - RENEW_DAYS - 1);
        server_files(&dir, &names(&["tower"]), later).unwrap();
        assert_eq!(read(&dir, SERVER), first, "it is valid for these names");
        server_files(&dir, &both, later + DAY * 2).unwrap();
        let second = read(&dir, SERVER);
        assert_ne!(second, first, "the certificate was about to expire");
        server_files(&dir, &names(&["tower", "::1"]), now).unwrap();
        assert_ne!(read(&dir, SERVER), second, "the certificate was missing a name");
        assert_eq!(read(&dir, AUTHORITY), ca);
        for file in [SERVER, AUTHORITY_KEY] {
            let mode = std::fs::metadata(dir.file(file)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{file}");
        }
    }

    #[test]
    fn missing_ca_key_only_prevents_signing() {
        let (_temp, dir) = security_dir();
        let now = SystemTime::now();
        server_files(&dir, &names(&["tower"]), now).unwrap();
        std::fs::remove_file(dir.file(AUTHORITY_KEY)).unwrap();
        assert!(server_files(&dir, &names(&["tower"]), now).is_ok());
        let refused = server_files(&dir, &names(&["other"]), now);
        assert!(
            matches!(refused, Err(SecurityError::NoAuthority { .. })),
            "{refused:?}"
        );
        let refused = client_identity(&dir, "w", now);
        assert!(matches!(refused, Err(SecurityError::NoAuthority { .. })));
    }

    #[test]
    fn mismatched_ca_key_leaves_certificate_unchanged() {
        let (_temp, dir) = security_dir();
        let now = SystemTime::now();
        server_files(&dir, &names(&["tower"]), now).unwrap();
        let first = read(&dir, SERVER);
        std::fs::write(
            dir.file(AUTHORITY_KEY),
            KeyPair::generate().unwrap().serialize_pem(),
        )
        .unwrap();
        let refused = server_files(&dir, &names(&["other"]), now);
        assert!(
            matches!(refused, Err(SecurityError::Damaged { .. })),
            "{refused:?}"
        );
        assert_eq!(read(&dir, SERVER), first);
    }

    #[test]
    fn error_identifies_offending_file() {
        let (temp, dir) = security_dir();
        let now = SystemTime::now();
        let server = server_files(&dir, &names(&["tower"]), now).unwrap();
        let client = client_identity(&dir, "w", now).unwrap();
        let key = temp.path().join("other.key");
        std::fs::write(&key, client.key).unwrap();
        let good = TlsFiles {
            certificate: server.clone(),
            key: server,
            client_ca: Some(dir.file(AUTHORITY)),
        };
        assert!(good.load().is_ok());
        for (files, named) in [
            (
                TlsFiles {
                    key: key.clone(),
                    ..good.clone()
                },
                SERVER,
            ),
            (
                TlsFiles {
                    certificate: key,
                    ..good.clone()
                },
                "other.key",
            ),
            (
                TlsFiles {
                    client_ca: Some(dir.file(AUTHORITY_KEY)),
                    ..good.clone()
                },
                AUTHORITY_KEY,
            ),
            (
                TlsFiles {
                    certificate: temp.path().join("none"),
                    ..good
                },
                "none",
            ),
        ] {
            let error = files.load().unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }

    #[test]
    fn pem_files_may_have_a_byte_order_mark() {
        let (_temp, dir) = security_dir();
        let server = server_files(&dir, &names(&["tower"]), SystemTime::now()).unwrap();
        let files = TlsFiles {
            certificate: server.clone(),
            key: server,
            client_ca: Some(dir.file(AUTHORITY)),
        };
        let ca = read(&dir, AUTHORITY);

        let saved_servers = with_byte_order_marks(&read(&dir, SERVER));
        for (saved_server, saved_ca) in saved_servers.into_iter().zip(with_byte_order_marks(&ca)) {
            std::fs::write(dir.file(SERVER), saved_server).unwrap();
            std::fs::write(dir.file(AUTHORITY), saved_ca).unwrap();
            files.load().unwrap();
            assert_eq!(read_if_exists(&dir.file(AUTHORITY)).unwrap().as_ref(), Some(&ca));
        }
    }
}
