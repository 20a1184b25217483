//! A hand-written HTTP/2 and gRPC client that misbehaves in ways that no library would allow. The client sends
//! incomplete or slow requests, or stays connected without reading.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use prost::Message;
use roundhouse_proto::protocol::PROTOCOL;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::fleet::Fleet;
use crate::json;

/// The HTTP/2 connection preface.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Read timeout for each call to `listen`.
const READ_TIMEOUT: Duration = Duration::from_millis(20);
/// Timeout for writing to a peer that does not read.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const FRAME_BYTES_MAX: usize = 16 << 10;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;

/// A plaintext or TLS connection.
pub trait Wire: Read + Write + Send {}
impl<T: Read + Write + Send> Wire for T {}

/// Opens a TCP connection to the coordinator and sends nothing, not even a TLS handshake.
pub fn connect_tcp(fleet: &Fleet) -> TcpStream {
    let stream = TcpStream::connect(fleet.address()).expect("the port accepts connections");
    stream
        .set_read_timeout(Some(READ_TIMEOUT))
        .expect("the timeout is nonzero");
    stream
        .set_write_timeout(Some(WRITE_TIMEOUT))
        .expect("the timeout is nonzero");
    stream
}

/// Connects to the coordinator, with a TLS handshake if it uses TLS, and sends nothing more.
pub fn wire(fleet: &Fleet) -> Box<dyn Wire> {
    let mut stream = connect_tcp(fleet);
    if !fleet.url.starts_with("https://") {
        return Box::new(stream);
    }
    let ca = fleet.place.path().join("roundhouse_data/security/ca.pem");
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(ca).expect("the coordinator's CA certificate");
    roots.add(ca).expect("a certificate");
    #[expect(deprecated, reason = "the programs use this provider too")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider supports these TLS versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let name = ServerName::try_from("127.0.0.1").expect("an address");
    let mut connection =
        ClientConnection::new(Arc::new(config), name).expect("the TLS settings are consistent");
    // Use a longer read timeout until the handshake is complete.
    stream
        .set_read_timeout(Some(WRITE_TIMEOUT))
        .expect("the timeout is nonzero");
    connection
        .complete_io(&mut stream)
        .expect("the coordinator speaks TLS");
    stream
        .set_read_timeout(Some(READ_TIMEOUT))
        .expect("the timeout is nonzero");
    Box::new(StreamOwned::new(connection, stream))
}

/// A client with an open HTTP/2 connection.
pub struct Peer {
    wire: Box<dyn Wire>,
    authorization: Option<String>,
    streams_n: u32,
    /// Bytes that have been received but not yet parsed into frames.
    frames: Vec<u8>,
}

impl Peer {
    /// Connects as `role`, using that role's credential if the coordinator requires one. `window_bytes` is the flow
    /// control window for each response.
    pub fn begin(fleet: &Fleet, role: &str, window_bytes: u32) -> Self {
        let credential = || {
            json(&fleet.access_file(role))["credential"]
                .as_str()
                .map(str::to_owned)
        };
        let is_asked = fleet.url.starts_with("https://");
        let authorization = is_asked.then(credential).flatten();
        let mut peer = Self {
            wire: wire(fleet),
            authorization: authorization.map(|secret| format!("Bearer {secret}")),
            streams_n: 0,
            frames: Vec::new(),
        };
        peer.write(PREFACE);
        // SETTINGS_INITIAL_WINDOW_SIZE
        let window = [&[0, 4][..], &window_bytes.to_be_bytes()].concat();
        peer.frame(SETTINGS, 0, 0, &window);
        peer
    }

    /// Uses this credential for subsequent requests.
    pub fn set_credential(&mut self, credential: &str) {
        self.authorization = Some(format!("Bearer {credential}"));
    }

    /// Writes `bytes` and ignores errors, because writes fail once the coordinator has closed the connection.
    fn write(&mut self, bytes: &[u8]) {
        let _ = self.wire.write_all(bytes).and_then(|()| self.wire.flush());
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = u32::try_from(payload.len())
            .expect("the frame length fits")
            .to_be_bytes();
        let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()].concat();
        self.write(&[&head[..], payload].concat());
    }

    /// Starts a request to `method`, which is given without the prefix `/roundhouse.v1.`. Returns the stream id.
    pub fn call(&mut self, method: &str) -> u32 {
        let path = format!("/roundhouse.v1.{method}");
        let protocol = PROTOCOL.to_string();
        let mut headers = vec![
            (":method", "POST"),
            (":scheme", "http"),
            (":path", &path),
            (":authority", "localhost"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
            ("roundhouse-protocol", &protocol),
        ];
        headers.extend(self.authorization.as_deref().map(|text| ("authorization", text)));
        let mut block = Vec::new();
        for (name, value) in headers {
            // HPACK: a literal header that is not indexed.
            block.push(0);
            for text in [name, value] {
                block.push(u8::try_from(text.len()).expect("the text length fits"));
                block.extend_from_slice(text.as_bytes());
            }
        }
        let stream = self.streams_n * 2 + 1;
        self.streams_n += 1;
        self.frame(HEADERS, 4, stream, &block);
        stream
    }

    /// Sends a message on a request stream.
    pub fn send_message(&mut self, stream: u32, message: &impl Message) {
        let text = message.encode_to_vec();
        self.send_bytes(stream, text.len(), &text);
    }

    /// Sends a gRPC message header that declares `length` as the message size, and then sends `bytes`.
    pub fn send_bytes(&mut self, stream: u32, length: usize, bytes: &[u8]) {
        let length = u32::try_from(length)
            .expect("the length fits in the header")
            .to_be_bytes();
        let text = [&[0][..], &length, bytes].concat();
        for piece in text.chunks(FRAME_BYTES_MAX) {
            self.frame(DATA, 0, stream, piece);
        }
    }

    /// Reads the available data and acknowledges pings and settings. Returns `false` once the connection has closed.
    pub fn listen(&mut self) -> bool {
        let mut bytes = [0; FRAME_BYTES_MAX];
        match self.wire.read(&mut bytes) {
            Ok(0) => return false,
            Ok(n) => self.frames.extend_from_slice(&bytes[..n]),
            Err(error) if is_timeout(&error) => return true,
            Err(_) => return false,
        }
        while let Some(head) = self.frames.first_chunk::<9>().copied() {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            let end = 9 + usize::try_from(length).expect("the frame length fits");
            if self.frames.len() < end {
                break;
            }
            let payload = self.frames[9..end].to_vec();
            self.frames.drain(..end);
            match (head[3], head[4]) {
                (SETTINGS, 0) => self.frame(SETTINGS, 1, 0, &[]),
                (PING, 0) => self.frame(PING, 1, 0, &payload),
                _ => {}
            }
        }
        true
    }

    /// Keeps the connection open on a background thread and calls `act` periodically, until the returned handle is
    /// dropped.
    pub fn keep_open(mut self, mut act: impl FnMut(&mut Self) + Send + 'static) -> BackgroundPeer {
        let is_over = Arc::new(AtomicBool::new(false));
        let should_stop = Arc::clone(&is_over);
        let thread = std::thread::spawn(move || {
            while !should_stop.load(Ordering::Relaxed) && self.listen() {
                act(&mut self);
            }
        });
        BackgroundPeer {
            is_over,
            thread: Some(thread),
        }
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// A handle that keeps a client connected until it is dropped.
pub struct BackgroundPeer {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl BackgroundPeer {
    /// Whether the coordinator has closed the connection.
    pub fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Drop for BackgroundPeer {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
