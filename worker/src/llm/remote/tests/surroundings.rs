//! Tests of proxies and trusted certificates, which are configured through the environment. Each call runs in a child
//! process so that it has its own environment.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// The environment variable that holds the URL for the child process to call.
const URL: &str = "ROUNDHOUSE_TEST_ASK";
/// The prefix of the output line that holds the result.
const MARK: &str = "came of it: ";

/// The entry point of the child process. Makes one call to the server given in [`URL`].
#[tokio::test]
#[ignore = "`asked` runs it as a child process"]
async fn child_makes_one_call() {
    let url = std::env::var(URL).expect("the parent passes a server URL");
    let retries = RetryLimits {
        tries_max: 1,
        ..RETRIES
    };
    let text = match model(
        &url,
        CallOptions {
            retries,
            ..call_options()
        },
    )
    .call(&ask())
    .await
    {
        Ok(reply) => reply.text,
        Err(error) => error.to_string(),
    };
    let mut out = std::io::stdout();
    std::io::Write::write_all(&mut out, format!("\n{MARK}{text}\n").as_bytes()).unwrap();
}

/// Calls `url` from a child process that has only these proxy and certificate settings, and returns the result.
async fn asked(url: &str, environment: &[(&str, &str)]) -> String {
    let mut command = tokio::process::Command::new(std::env::current_exe().unwrap());
    for name in [
        "http_proxy",
        "https_proxy",
        "all_proxy",
        "no_proxy",
        "request_method",
    ] {
        command.env_remove(name).env_remove(name.to_ascii_uppercase());
    }
    let output = command
        .args([
            "llm::remote::tests::surroundings::child_makes_one_call",
            "--exact",
            "--nocapture",
            "--ignored",
        ])
        .env(URL, url)
        .envs(environment.iter().copied())
        .stdin(Stdio::null())
        .output()
        .await
        .unwrap();
    let out = String::from_utf8(output.stdout).unwrap();
    let line = out.lines().find_map(|line| line.strip_prefix(MARK));
    line.unwrap_or_else(|| panic!("it made no request: {out}"))
        .to_owned()
}

async fn listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Starts a proxy that forwards all traffic to one server, regardless of the host name. Returns the proxy's URL and two
/// counters: one for plain requests, then one for tunnels.
async fn proxy(server: SocketAddr) -> (String, Arc<[AtomicUsize; 2]>) {
    let (listener, address) = listener().await;
    let counts: Arc<[AtomicUsize; 2]> = Arc::default();
    tokio::spawn({
        let counts = Arc::clone(&counts);
        async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(pass_on(client, server, Arc::clone(&counts)));
            }
        }
    });
    (format!("http://{address}"), counts)
}

async fn pass_on(client: TcpStream, server: SocketAddr, counts: Arc<[AtomicUsize; 2]>) {
    let mut client = BufReader::new(client);
    let mut line = String::new();
    client.read_line(&mut line).await.unwrap();
    let mut server = TcpStream::connect(server).await.unwrap();
    if line.starts_with("CONNECT ") {
        counts[1].fetch_add(1, Ordering::SeqCst);
        while line.trim() != "" {
            line.clear();
            client.read_line(&mut line).await.unwrap();
        }
        client
            .get_mut()
            .write_all(b"HTTP/1.1 200 OK\r\n\r\n")
            .await
            .unwrap();
    } else {
        counts[0].fetch_add(1, Ordering::SeqCst);
        server.write_all(line.as_bytes()).await.unwrap();
    }
    // The proxy does not care how the connection ends.
    let _ = copy_bidirectional(&mut client, &mut server).await;
}

fn served(counts: &[AtomicUsize; 2]) -> [usize; 2] {
    [counts[0].load(Ordering::SeqCst), counts[1].load(Ordering::SeqCst)]
}

#[tokio::test]
async fn proxy_variable_applies_except_to_excluded_hosts() {
    let server = ModelServer::in_sequence([ScriptedResponse::text("yes")]);
    let (proxy, counts) = proxy(server.address()).await;
    // Only the proxy can reach this host name.
    let far = "http://models.invalid/v1";
    assert_eq!(asked(far, &[("HTTP_PROXY", &proxy)]).await, "yes");
    assert_eq!(served(&counts), [1, 0]);
    let near = server.url();
    let environment = [("HTTP_PROXY", proxy.as_str()), ("NO_PROXY", "127.0.0.1")];
    assert_eq!(asked(&near, &environment).await, "yes");
    assert_eq!(served(&counts), [1, 0]);
}

/// Starts a TLS server whose certificate authority is trusted only if `SSL_CERT_FILE` lists it. Returns the server's
/// address and the authority's certificate in PEM format.
async fn encrypted(server: SocketAddr) -> (SocketAddr, String) {
    let mut authority = rcgen::CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let authority_key = rcgen::KeyPair::generate().unwrap();
    let authority_certificate = authority.self_signed(&authority_key).unwrap();
    let issuer = rcgen::Issuer::new(authority, authority_key);
    let key = rcgen::KeyPair::generate().unwrap();
    let names = vec!["models.invalid".to_owned(), "localhost".to_owned()];
    let certificate = rcgen::CertificateParams::new(names).unwrap();
    let certificate = certificate.signed_by(&key, &issuer).unwrap();

    let address = serve_tls(server, &certificate, &key).await;
    (address, authority_certificate.pem())
}

/// Starts a TLS server in front of `server`, and returns its address.
async fn serve_tls(server: SocketAddr, certificate: &rcgen::Certificate, key: &rcgen::KeyPair) -> SocketAddr {
    let provider = Arc::new(roundhouse_runtime::crypto::tls_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        )
        .unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let (listener, address) = listener().await;
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            tokio::spawn(async move {
                let Ok(mut client) = acceptor.accept(client).await else {
                    return;
                };
                let mut server = TcpStream::connect(server).await.unwrap();
                let _ = copy_bidirectional(&mut client, &mut server).await;
            });
        }
    });
    address
}

#[tokio::test]
async fn ssl_cert_file_determines_the_trusted_certificates() {
    let server = ModelServer::in_sequence([ScriptedResponse::text("yes")]);
    let (address, pem) = encrypted(server.address()).await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("authority.pem");
    std::fs::write(&file, pem).unwrap();
    let file = file.to_str().unwrap();

    let near = format!("https://localhost:{}/v1", address.port());
    assert_eq!(asked(&near, &[("SSL_CERT_FILE", file)]).await, "yes");

    let (proxy, counts) = proxy(address).await;
    let environment = [("SSL_CERT_FILE", file), ("HTTPS_PROXY", proxy.as_str())];
    assert_eq!(asked("https://models.invalid/v1", &environment).await, "yes");
    assert_eq!(served(&counts), [0, 1]);

    // This authority did not sign the server's certificate.
    let (_, other) = encrypted(server.address()).await;
    let other_file = dir.path().join("other.pem");
    std::fs::write(&other_file, other).unwrap();
    let refused = asked(&near, &[("SSL_CERT_FILE", other_file.to_str().unwrap())]).await;
    let begin = "its certificate is not trusted: ";
    assert!(refused.starts_with(begin), "{refused}");
    assert!(refused.contains("`SSL_CERT_FILE`"), "{refused}");
    assert_eq!(server.calls_n(), 2);
}

/// Asks `server` through TLS, with a trusted, self-signed certificate that `change` has altered.
async fn ask_self_signed(server: &ModelServer, change: impl FnOnce(&mut rcgen::CertificateParams)) -> String {
    let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    parameters.is_ca = rcgen::IsCa::ExplicitNoCa;
    change(&mut parameters);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = parameters.self_signed(&key).unwrap();
    let address = serve_tls(server.address(), &certificate, &key).await;

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, certificate.pem()).unwrap();
    let url = format!("https://localhost:{}/v1", address.port());
    asked(&url, &[("SSL_CERT_FILE", file.path().to_str().unwrap())]).await
}

#[tokio::test]
async fn self_signed_certificate_must_not_be_an_authority() {
    let server = ModelServer::in_sequence([ScriptedResponse::text("yes")]);

    let authority = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let refused = ask_self_signed(&server, |certificate| certificate.is_ca = authority).await;
    assert!(refused.contains("CA:FALSE"), "{refused}");
    assert_eq!(server.calls_n(), 0);

    assert_eq!(ask_self_signed(&server, |_| {}).await, "yes");
}

#[tokio::test]
async fn expired_or_misnamed_certificate_gets_its_own_remedy() {
    let server = ModelServer::in_sequence([ScriptedResponse::text("yes")]);

    let past = rcgen::date_time_ymd(2001, 1, 1);
    let expired = ask_self_signed(&server, |certificate| certificate.not_after = past).await;
    assert!(expired.contains("renew the server's certificate"), "{expired}");

    let nameless = ask_self_signed(&server, |certificate| certificate.subject_alt_names.clear()).await;
    assert!(nameless.contains("subjectAltName=DNS:HOST"), "{nameless}");
    assert_eq!(server.calls_n(), 0);
}

/// Accepts one client as a SOCKS 5 proxy (RFC 1928), connects it to `server`, and returns the host name that it asked for.
async fn serve_socks(listener: TcpListener, server: SocketAddr) -> String {
    let (mut client, _) = listener.accept().await.unwrap();
    let mut greeting = [0; 3];
    client.read_exact(&mut greeting).await.unwrap();
    assert_eq!(greeting, [5, 1, 0], "version 5, without authentication");
    client.write_all(&[5, 0]).await.unwrap();

    let mut request = [0; 4];
    client.read_exact(&mut request).await.unwrap();
    assert_eq!(request, [5, 1, 0, 3], "a connection to a host name");
    let mut host = vec![0; client.read_u8().await.unwrap().into()];
    client.read_exact(&mut host).await.unwrap();
    let _port = client.read_u16().await.unwrap();
    client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await.unwrap();

    let mut server = TcpStream::connect(server).await.unwrap();
    let _ = copy_bidirectional(&mut client, &mut server).await;
    String::from_utf8(host).unwrap()
}

#[tokio::test]
async fn calls_pass_through_a_socks_proxy() {
    let server = ModelServer::in_sequence([ScriptedResponse::text("yes")]);
    let (listener, address) = listener().await;
    let proxy = tokio::spawn(serve_socks(listener, server.address()));

    let url = format!("socks5h://{address}");
    assert_eq!(
        asked("http://models.invalid/v1", &[("ALL_PROXY", &url)]).await,
        "yes"
    );
    assert_eq!(proxy.await.unwrap(), "models.invalid");
}

#[tokio::test]
async fn early_disconnect_counts_as_possibly_charged() {
    let (listener, address) = listener().await;
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            // Read part of the request, then close without responding.
            let _ = client.read(&mut [0; 1]).await;
        }
    });
    let result = model(&format!("http://{address}"), call_options())
        .call(&ask())
        .await;
    let Err(CallError::Interrupted(SessionInterruption::Failed { failure, unaccounted })) = result else {
        panic!("there should be no response: {result:?}");
    };
    let begin = "endpoint `test`, model `m-1`: the connection was lost before the answer began: ";
    assert!(failure.message.starts_with(begin), "{}", failure.message);
    assert_eq!(unaccounted, 3);
}

#[tokio::test]
async fn loopback_server_outlasts_a_reboot() {
    let model = model("http://127.0.0.1:9/v1", call_options());
    let before = model.offer("first boot", "lab");

    assert_eq!(
        model.offer("second boot", "lab").lasting_id(),
        before.lasting_id()
    );
    assert_ne!(
        model.offer("second boot", "office").lasting_id(),
        before.lasting_id()
    );
    assert!(
        before.known_ids().any(|id| Some(id) == before.server),
        "release 0.7 has stored that id"
    );
}
