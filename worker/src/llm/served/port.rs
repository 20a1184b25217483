//! The port of a model server: chooses it, and finds out whether another program listens there.
//!
//! A server binds its port itself, often minutes after its start. Until then any program could take the port, and its
//! answers would be scored as the model's.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, UnixDatagram};
use std::time::Duration;
use std::{fs, io};

use procfs::net::TcpState;
use uuid::Uuid;

use super::sockets::HeldSockets;

/// The ports to choose from. Ray's workers use those below, and Kubernetes forwards those above.
const PORTS: Range<u16> = 20_000..30_000;
/// The file with the first and the last of the ports that the kernel gives to programs which ask for any port.
const EPHEMERAL_PORTS_FILE: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// How many ports are tried.
const TRIES_MAX: usize = 200;
/// How long a connection to a port may take before the port counts as unused.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);

/// A port that was free, and that no other Roundhouse process chooses while this value exists.
#[derive(Debug)]
pub(super) struct ReservedPort {
    pub(super) number: u16,
    /// A socket with an abstract name. Like a port, such a name belongs to the network namespace, and ends with its
    /// process.
    _reservation: UnixDatagram,
}

/// Another program listens on the server's port.
#[derive(Debug)]
pub(super) struct PortTaken;

/// Watches who listens on a server's port, through all starts of that server.
pub(super) struct PortWatch {
    port: u16,
    /// The inodes of the server's own listeners. One of them may outlast a crash by some seconds.
    own: BTreeSet<u64>,
}

impl ReservedPort {
    /// Chooses a free port at random, outside the kernel's ephemeral range unless that covers all of [`PORTS`].
    pub(super) fn choose() -> io::Result<Self> {
        let ephemeral = ephemeral_ports().unwrap_or_default();
        let mut ports: Vec<u16> = PORTS
            .filter(|port| !ephemeral.contains(&u32::from(*port)))
            .collect();
        if ports.is_empty() {
            ports = PORTS.collect();
        }

        let first = Uuid::new_v4().as_u128() as usize % ports.len();
        ports.rotate_left(first);

        let mut outcome = Err(io::ErrorKind::AddrInUse.into());
        for port in ports.into_iter().take(TRIES_MAX) {
            outcome = Self::reserve(port);
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    fn reserve(number: u16) -> io::Result<Self> {
        let name = net::SocketAddr::from_abstract_name(format!("roundhouse-serve-port-{number}"))?;
        let reservation = UnixDatagram::bind_addr(&name)?;

        // A firewall rule can forward a port on which nothing listens. A connection then never reaches our listener.
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, number));
        if TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok() {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        TcpListener::bind(address)?;

        Ok(Self {
            number,
            _reservation: reservation,
        })
    }
}

impl PortWatch {
    pub(super) fn new(port: u16) -> Self {
        Self {
            port,
            own: BTreeSet::new(),
        }
    }

    /// Checks that each listener on the port is the server's. `held` looks up the sockets that the server has now.
    ///
    /// A port without a listener passes, since a container engine may forward it with a firewall rule.
    pub(super) fn check(&mut self, held: impl Fn() -> HeldSockets) -> Result<(), PortTaken> {
        let mut unknown = &listeners(self.port) - &self.own;

        // A process may pass a socket to a new child and exit during one search, but hardly during two.
        for _ in 0..2 {
            if unknown.is_empty() {
                return Ok(());
            }

            let sockets = held();
            self.own
                .extend(unknown.extract_if(.., |inode| sockets.may_include(*inode)));
            // The server may have closed a socket with which it had only tried the port.
            unknown = &unknown & &listeners(self.port);
        }

        if unknown.is_empty() {
            Ok(())
        } else {
            Err(PortTaken)
        }
    }
}

/// Returns the inodes of the sockets that could accept a connection to `port` on 127.0.0.1. Several servers can share
/// one port if all of them set `SO_REUSEPORT`.
fn listeners(port: u16) -> BTreeSet<u64> {
    let is_reached = |address: IpAddr| address.is_unspecified() || address == Ipv4Addr::LOCALHOST;
    let tables = [procfs::net::tcp(), procfs::net::tcp6()];

    tables
        .into_iter()
        .flatten()
        .flatten()
        .filter(|socket| socket.state == TcpState::Listen && socket.local_address.port() == port)
        .filter(|socket| is_reached(socket.local_address.ip().to_canonical()))
        .map(|socket| socket.inode)
        .collect()
}

fn ephemeral_ports() -> Option<Range<u32>> {
    let text = fs::read_to_string(EPHEMERAL_PORTS_FILE).ok()?;
    let mut numbers = text.split_whitespace().map(str::parse::<u32>);
    let first = numbers.next()?.ok()?;
    let last = numbers.next()?.ok()?;
    Some(first..last + 1)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn chosen_port_is_not_chosen_again() {
        let port = ReservedPort::choose().unwrap();
        assert!(PORTS.contains(&port.number));

        let error = ReservedPort::reserve(port.number).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
