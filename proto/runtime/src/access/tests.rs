//! Tests certificate validation against a local TLS server. Also tests combinations of access files and flags.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::time::SystemTime;

use rcgen::{CertificateParams, Issuer, KeyPair};
use roundhouse_proto::wire::v1::ListWorkersRequest;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::rpc::control_plane_client::ControlPlaneClient;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Creates a certificate authority. Returns its PEM-encoded certificate and its signing key.
fn authority() -> (String, Issuer<'static, KeyPair>) {
    let mut params = CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    (params.self_signed(&key).unwrap().pem(), Issuer::new(params, key))
}

/// Starts a server with a certificate for `name`, and returns its port. `from` and `until` give the validity period in
/// days relative to today.
async fn server(issuer: &Issuer<'static, KeyPair>, name: &str, from: i32, until: i32) -> u16 {
    let moment = |days: i32| match days {
        days if days < 0 => SystemTime::now() - DAY * days.unsigned_abs(),
        days => SystemTime::now() + DAY * days.unsigned_abs(),
    };
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.not_before = moment(from).into();
    params.not_after = moment(until).into();
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, issuer).unwrap();
    let provider = Arc::new(crate::crypto::tls_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap(),
        );
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            if let Ok(mut stream) = acceptor.accept(stream).await {
                // This is not valid HTTP/2, so the client fails immediately.
                let _ = stream.write_all(b"no such thing").await;
            }
        }
    });
    port
}

fn file(addresses: &[String], ca: Option<&str>) -> AccessFile {
    AccessFile {
        role: CredentialRole::Client,
        name: "client".to_owned(),
        addresses: addresses.iter().map(|address| address.parse().unwrap()).collect(),
        ca: ca.map(str::to_owned),
        credential: Credential::from_secret(&[1; SECRET_BYTES]),
        client: None,
    }
}

fn written(file: &AccessFile) -> tempfile::NamedTempFile {
    let place = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(place.path(), file.to_text()).unwrap();
    place
}

fn of_file(file: &tempfile::NamedTempFile) -> AccessOptions {
    AccessOptions {
        access: Some(file.path().to_owned()),
        ..AccessOptions::default()
    }
}

/// Makes a request with an access file and returns the error status.
async fn request_status(file: &AccessFile) -> Status {
    let (access, _) = CoordinatorAccess::from_options(&of_file(&written(file))).unwrap();
    let asked = ControlPlaneClient::new(access.channel())
        .list_workers(ListWorkersRequest {})
        .await;
    asked.unwrap_err()
}

#[tokio::test]
async fn invalid_certificate_is_rejected_with_reason() {
    let (ca, issuer) = authority();
    let (other_ca, _) = authority();
    let good = server(&issuer, "127.0.0.1", -1, 1).await;
    let at = |port: u16| [format!("https://127.0.0.1:{port}")];
    // The client accepts the certificate. The invalid response that follows does not count as a rejection by the
    // server.
    assert_eq!(refusal(&request_status(&file(&at(good), Some(&ca))).await), None);
    let plain = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let plain_port = plain.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = plain.accept().await.unwrap();
            let _ = stream.write_all(b"\0\0\0\x04\0\0\0\0\0").await;
        }
    });
    for (port, ca, sentence) in [
        (good, &other_ca, "is not trusted: "),
        (
            server(&issuer, "127.0.0.1", -2, -1).await,
            &ca,
            "has expired, or the clock of this host is wrong",
        ),
        (server(&issuer, "127.0.0.1", 1, 2).await, &ca, "is not valid yet"),
        (
            server(&issuer, "tower.example", -1, 1).await,
            &ca,
            "is not valid for that name, but for tower.example\nhint: ",
        ),
        (plain_port, &ca, "does not use encryption"),
    ] {
        let why = refusal(&request_status(&file(&at(port), Some(ca))).await).unwrap_or_default();
        assert!(
            why.contains(sentence) && why.contains("\nhint: "),
            "expected {sentence:?}, got {why:?}"
        );
    }
}

#[tokio::test]
async fn connector_skips_unreachable_addresses() {
    let (ca, issuer) = authority();
    let good = server(&issuer, "127.0.0.1", -1, 1).await;
    let nobody = TcpListener::bind("127.0.0.1:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    let addresses = [nobody, good].map(|port| format!("https://127.0.0.1:{port}"));
    let status = request_status(&file(&addresses, Some(&ca))).await;
    assert!(!format!("{status:?}").contains("Unreachable"), "{status:?}");
    // An unreachable server does not count as a rejection, because a retry may help.
    let status = request_status(&file(&addresses[..1], Some(&ca))).await;
    assert!(format!("{status:?}").contains("Unreachable"), "{status:?}");
    assert_eq!(refusal(&status), None);
}

#[test]
fn rejection_message_has_no_control_characters() {
    let refused = Status::unauthenticated("no\x1b[2J\nhint: ask");
    assert_eq!(refusal(&refused).as_deref(), Some("no [2J\nhint: ask"));
    assert_eq!(refusal(&Status::permission_denied("no")).as_deref(), Some("no"));
    assert_eq!(refusal(&Status::unavailable("no")), None);
}

#[tokio::test]
async fn flags_override_access_file() {
    let (ca, _) = authority();
    let access_file = written(&file(&["https://tower:1".to_owned()], Some(&ca)));
    let path = access_file.path().display();
    let (access, warnings) = CoordinatorAccess::from_options(&of_file(&access_file)).unwrap();
    assert_eq!(
        (access.to_string().as_str(), access.flags()),
        ("https://tower:1", &*format!("--access {path}"))
    );
    assert_eq!(warnings, Vec::<String>::new());

    let with = |address: &str| {
        let coordinator = Some(address.parse().unwrap());
        CoordinatorAccess::from_options(&AccessOptions {
            coordinator,
            ..of_file(&access_file)
        })
    };
    let (access, _) = with("https://10.0.0.1:2").unwrap();
    let flags = format!("--access {path} --coordinator https://10.0.0.1:2");
    assert_eq!(
        (access.to_string(), access.flags()),
        ("https://10.0.0.1:2".to_owned(), &*flags)
    );
    for plain in ["http://10.0.0.1:2", "unix:/s"] {
        let refused = with(plain).err().unwrap();
        assert!(matches!(refused, AccessError::NotEncrypted { .. }), "{refused}");
    }

    let (access, _) = CoordinatorAccess::from_options(&AccessOptions::default()).unwrap();
    assert_eq!(
        (access.to_string(), access.flags()),
        (DEFAULT_ADDRESS.to_owned(), "")
    );
    let no_ca = written(&file(&["https://tower:1".to_owned()], Some("nothing")));
    assert!(matches!(
        CoordinatorAccess::from_options(&of_file(&no_ca)),
        Err(AccessError::Certificates { .. })
    ));
}

#[tokio::test]
async fn unencrypted_remote_address_causes_a_warning() {
    for (address, warnings_n) in [
        ("http://10.0.0.1:1", 1),
        ("http://127.0.0.1:1", 0),
        ("unix:/s", 0),
    ] {
        let file = written(&file(&[address.to_owned()], None));
        let (_, warnings) = CoordinatorAccess::from_options(&of_file(&file)).unwrap();
        assert_eq!(warnings.len(), warnings_n, "{address}: {warnings:?}");
    }
}

#[tokio::test]
async fn reload_updates_credential_on_existing_channels() {
    let first = file(&["unix:/s".to_owned()], None);
    let place = written(&first);
    let (access, _) = CoordinatorAccess::from_options(&of_file(&place)).unwrap();
    let shown = |mut bearer: BearerInterceptor| {
        let request = bearer.call(Request::new(())).unwrap();
        request
            .metadata()
            .get("authorization")
            .unwrap()
            .to_str()
            .unwrap()
            .to_owned()
    };
    let earlier = access.bearer.clone();
    assert!(!access.reload_credential(), "the credential is unchanged");
    let second = AccessFile {
        credential: Credential::from_secret(&[2; SECRET_BYTES]),
        ..first
    };
    std::fs::write(place.path(), "half a file").unwrap();
    assert!(!access.reload_credential(), "the credential cannot be read");
    std::fs::write(place.path(), second.to_text()).unwrap();
    assert!(access.reload_credential());
    assert_eq!(shown(earlier), format!("Bearer {}", second.credential.secret()));
}
