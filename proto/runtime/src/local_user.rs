//! Finds the user at the other end of a TCP connection within this host.
//!
//! Every user of a host can reach its loopback addresses, so an address says nothing about who is calling. The kernel
//! lists the owner of each socket in `/proc/net/tcp` and `/proc/net/tcp6`. The faster `sock_diag` is not used, because
//! the systemd units forbid netlink sockets.

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use parking_lot::Mutex;
use procfs::net::TcpNetEntry;
use roundhouse_proto::diagnostic::Diagnostic;
use tokio::net::TcpStream;

/// How often the table is read before a socket counts as absent. The kernel hands the table out in pieces, and can skip
/// an entry if another socket closes between two of them.
const READS_MAX: usize = 3;

/// Each reading walks through all buckets of the kernel's table, so that of IPv6 is read only if that of IPv4 has no user.
static TABLES: [SharedTable; 2] = [
    SharedTable::new(procfs::net::tcp),
    SharedTable::new(procfs::net::tcp6),
];

/// The numeric id of a user of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserId(u32);

impl UserId {
    /// The superuser.
    pub const ROOT: Self = Self(0);

    /// Returns the user as whom this process runs.
    pub fn own() -> Self {
        Self(rustix::process::geteuid().as_raw())
    }

    /// Returns the user who ran `sudo`, if that started this process.
    pub fn behind_sudo() -> Option<Self> {
        std::env::var("SUDO_UID").ok()?.parse().ok().map(Self)
    }
}

impl fmt::Display for UserId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "uid {}", self.0)
    }
}

/// The addresses of a TCP connection, as one of its two sockets sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ConnectionEnds {
    own: SocketAddr,
    peer: SocketAddr,
}

impl ConnectionEnds {
    /// Reads the addresses of a stream.
    ///
    /// # Errors
    /// Fails if the connection has been reset.
    pub fn from_stream(stream: &TcpStream) -> io::Result<Self> {
        Ok(Self::new(stream.local_addr()?, stream.peer_addr()?))
    }

    /// One socket of an IPv4 connection can be an IPv6 socket, so mapped addresses are converted.
    fn new(own: SocketAddr, peer: SocketAddr) -> Self {
        let canonical = |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
        Self {
            own: canonical(own),
            peer: canonical(peer),
        }
    }

    /// Whether the other end has a loopback address.
    pub fn leads_to_loopback(self) -> bool {
        self.peer.ip().is_loopback()
    }

    /// Returns the user who holds the other socket. Returns `None` if that socket is closed, has not been accepted yet,
    /// or is in another network namespace.
    pub async fn peer_user(self) -> Option<UserId> {
        let peer_socket = Self::new(self.peer, self.own);
        let asked_at = Instant::now();

        // The tables are locked on another thread, because a caller may stop polling this future without dropping it.
        let lookup = tokio::task::spawn_blocking(move || peer_socket.holder(asked_at));
        lookup.await.ok()?
    }

    /// Returns the user who holds this socket, from readings that began after `asked_at`.
    fn holder(self, mut asked_at: Instant) -> Option<UserId> {
        for _ in 0..READS_MAX {
            let mut is_listed = false;
            for table in &TABLES {
                let mut newest = table.newest.lock();
                newest.take_if(|reading| reading.begun <= asked_at);
                let reading = newest.get_or_insert_with(|| SocketTable::read(table.list));

                match reading.holders.get(&self) {
                    Some(Some(user)) => return Some(*user),
                    holder => is_listed |= holder.is_some(),
                }
            }
            if is_listed {
                break;
            }
            asked_at = Instant::now();
        }
        None
    }
}

/// Adds the ways on for a user who has reached another user's coordinator.
pub fn with_sharing_hints(refusal: Diagnostic) -> Diagnostic {
    refusal
        .hint(
            "to share a cluster, its owner runs `coordinator start --secure`, and gives you an access file \
             for `--access FILE`",
        )
        .hint(
            "to start your own, choose another port with `coordinator start --listen 127.0.0.1:PORT`, and \
             give `--coordinator http://127.0.0.1:PORT` to its workers and clients",
        )
}

type SocketLister = fn() -> procfs::ProcResult<Vec<TcpNetEntry>>;

/// The table of one address family. Connections that arrive together share its next reading.
struct SharedTable {
    list: SocketLister,
    newest: Mutex<Option<SocketTable>>,
}

impl SharedTable {
    const fn new(list: SocketLister) -> Self {
        Self {
            list,
            newest: Mutex::new(None),
        }
    }
}

/// The TCP sockets of one address family in this network namespace.
struct SocketTable {
    /// When the reading began. Only connections that are older can be looked up, since ports are reused.
    begun: Instant,
    holders: HashMap<ConnectionEnds, Option<UserId>>,
}

impl SocketTable {
    fn read(list: SocketLister) -> Self {
        let begun = Instant::now();
        // A kernel without IPv6 lacks that table.
        let entries = list().unwrap_or_default();
        let unmapped = unmapped_user();

        let mut holders = HashMap::new();
        for entry in entries {
            let ends = ConnectionEnds::new(entry.local_address, entry.remote_address);
            let holder = holder_of(&entry).filter(|user| Some(*user) != unmapped);
            let known: &mut Option<UserId> = holders.entry(ends).or_default();
            // The remains of an earlier connection with the same addresses can be listed too.
            *known = known.or(holder);
        }
        Self { begun, holders }
    }
}

/// A socket that no process holds has the inode 0, and the kernel then lists root as its user.
fn holder_of(entry: &TcpNetEntry) -> Option<UserId> {
    (entry.inode != 0).then_some(UserId(entry.uid))
}

/// Returns the id under which the kernel lists all users outside this process's user namespace, if there are any.
fn unmapped_user() -> Option<UserId> {
    let map = std::fs::read_to_string("/proc/self/uid_map").ok()?;
    if map.split_whitespace().eq(["0", "0", "4294967295"]) {
        return None;
    }

    let id = std::fs::read_to_string("/proc/sys/kernel/overflowuid").ok()?;
    id.trim().parse().ok().map(UserId)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::task::{Context, Waker};
    use std::time::Duration;

    use tokio::net::TcpListener;

    use super::*;

    async fn peer_user(stream: &TcpStream) -> Option<UserId> {
        ConnectionEnds::from_stream(stream).unwrap().peer_user().await
    }

    #[tokio::test]
    async fn only_a_held_socket_has_a_user() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        assert_eq!(peer_user(&client).await, None, "it is not accepted yet");

        let (server, _) = listener.accept().await.unwrap();
        assert_eq!(peer_user(&client).await, Some(UserId::own()));
        assert_eq!(peer_user(&server).await, Some(UserId::own()));

        // A child process of another test may share the socket for a moment.
        drop(client);
        let closing = async { while peer_user(&server).await.is_some() {} };
        let closed = tokio::time::timeout(Duration::from_secs(60), closing).await;
        assert!(closed.is_ok(), "a closed socket still has a user");
    }

    /// A channel stops polling its connection attempt once the request that began it has been cancelled.
    #[tokio::test]
    async fn abandoned_lookup_blocks_no_other() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();

        let mut abandoned = std::pin::pin!(peer_user(&server));
        let _ = abandoned.as_mut().poll(&mut Context::from_waker(Waker::noop()));

        let next = tokio::time::timeout(Duration::from_secs(60), peer_user(&server)).await;
        assert_eq!(next, Ok(Some(UserId::own())));
    }

    #[test]
    fn mapped_address_equals_its_ipv4_address() {
        let ends = |own: &str, peer: &str| ConnectionEnds::new(own.parse().unwrap(), peer.parse().unwrap());
        let mapped = ends("[::ffff:127.0.0.1]:1", "[::ffff:127.0.0.2]:2");
        assert_eq!(mapped, ends("127.0.0.1:1", "127.0.0.2:2"));
        assert!(mapped.leads_to_loopback());
    }
}
