//! A TCP proxy that simulates the network between two processes. A test can disconnect the network, make it stall or
//! crawl, and restore it.
//!
//! The proxy uses only the standard library, with two threads per connection on a free port of 127.0.0.1.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

/// Polling interval for waiting threads.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Size of the copy buffer, in bytes.
const PIECE_BYTES: usize = 64 << 10;
/// The speed of a slow network in each direction, in bytes per second.
const SLOW_BYTES_PER_SECOND: f64 = 80_000.0;

/// The state of the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Network {
    /// Data is forwarded.
    Open,
    /// Open connections are closed, and new ones are refused.
    Cut,
    /// Connections stay open and new ones are accepted, but no data is forwarded.
    Silent,
    /// Data is forwarded slowly. The rest waits in the sockets' buffers, as it does in a tunnel.
    Slow,
    /// The proxy has shut down.
    Over,
}

impl Network {
    fn of(number: u8) -> Self {
        match number {
            0 => Self::Open,
            1 => Self::Cut,
            2 => Self::Silent,
            3 => Self::Slow,
            _ => Self::Over,
        }
    }
}

struct Shared {
    server: SocketAddr,
    network: AtomicU8,
    connections: Mutex<Vec<TcpStream>>,
}

/// A running proxy. Dropping it closes its connections.
pub struct Proxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    accepting: Option<JoinHandle<()>>,
}

impl Proxy {
    /// Starts a proxy in front of `server`, which need not be listening yet.
    pub fn in_front_of(server: SocketAddr) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port on 127.0.0.1");
        let address = listener.local_addr().expect("a bound socket has an address");
        let shared = Arc::new(Shared {
            server,
            network: AtomicU8::new(Network::Open as u8),
            connections: Mutex::default(),
        });
        let accepting = std::thread::spawn({
            let shared = Arc::clone(&shared);
            move || shared.accept(&listener)
        });
        Self {
            address,
            shared,
            accepting: Some(accepting),
        }
    }

    /// The address that the proxy listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Changes the state of the network.
    pub fn set(&self, network: Network) {
        self.shared.network.store(network as u8, Ordering::SeqCst);
        if matches!(network, Network::Cut | Network::Over) {
            self.shared.end_all();
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.set(Network::Over);
        // Wake the accept thread.
        let _ = TcpStream::connect(self.address);
        if let Some(accepting) = self.accepting.take() {
            let _ = accepting.join();
        }
        self.shared.end_all();
    }
}

impl Shared {
    fn network(&self) -> Network {
        Network::of(self.network.load(Ordering::SeqCst))
    }

    fn end_all(&self) {
        for connection in self.connections.lock().drain(..) {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }

    fn accept(self: Arc<Self>, listener: &TcpListener) {
        for client in listener.incoming() {
            let Ok(client) = client else { continue };
            match self.network() {
                Network::Over => return,
                Network::Cut => drop(client),
                Network::Open | Network::Silent | Network::Slow => {
                    let shared = Arc::clone(&self);
                    std::thread::spawn(move || shared.connect(client));
                }
            }
        }
    }

    fn connect(self: Arc<Self>, client: TcpStream) {
        // Hold the data back while the network is stalled.
        if !self.wait_while_silent() {
            return;
        }
        let Ok(server) = TcpStream::connect(self.server) else {
            return;
        };
        let ends = [&client, &server].map(|end| {
            let _ = end.set_nodelay(true);
            let _ = end.set_read_timeout(Some(POLL_INTERVAL));
            end.try_clone()
        });
        let [Ok(client_too), Ok(server_too)] = ends else {
            return;
        };
        if let (Ok(client), Ok(server)) = (client.try_clone(), server.try_clone()) {
            self.connections.lock().extend([client, server]);
        }
        let back = Arc::clone(&self);
        let carrying = std::thread::spawn(move || back.forward(server_too, client_too));
        self.forward(client, server);
        let _ = carrying.join();
    }

    /// Blocks while the network is stalled. Returns `false` if the network was cut in the meantime.
    fn wait_while_silent(&self) -> bool {
        while self.network() == Network::Silent {
            std::thread::park_timeout(POLL_INTERVAL);
        }
        matches!(self.network(), Network::Open | Network::Slow)
    }

    fn forward(&self, mut from: TcpStream, mut to: TcpStream) {
        let mut piece = vec![0; PIECE_BYTES];
        while self.wait_while_silent() {
            match from.read(&mut piece) {
                Ok(0) => break,
                Ok(n) => {
                    if !self.wait_while_silent() || to.write_all(&piece[..n]).is_err() {
                        break;
                    }
                    if self.network() == Network::Slow {
                        std::thread::park_timeout(Duration::from_secs_f64(n as f64 / SLOW_BYTES_PER_SECOND));
                    }
                }
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                Err(_) => break,
            }
        }
        let _ = from.shutdown(Shutdown::Both);
        let _ = to.shutdown(Shutdown::Both);
    }
}
