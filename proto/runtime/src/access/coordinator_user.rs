//! Checks whose coordinator is at a loopback address, before anything is sent to it.
//!
//! Any user can take a free port. Without this check, that user's coordinator would get a client's problems, and could
//! spend a worker's key.

use std::io;
use std::time::Duration;

use roundhouse_proto::diagnostic::Diagnostic;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::fault::ConnectFailure;
use crate::address::CoordinatorAddress;
use crate::local_user::{ConnectionEnds, UserId, with_sharing_hints};

/// How long to wait for the server's first bytes between two looks at its socket.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Whose coordinator a worker or client talks to on loopback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CoordinatorUser {
    /// That of its own user, of root, or of the user who ran `sudo`.
    Trusted,
    /// Anyone's.
    Any,
}

impl CoordinatorUser {
    /// Checks the user behind an unencrypted connection. The server has the time `patience` to accept it.
    pub(super) async fn check(
        self,
        address: &CoordinatorAddress,
        stream: &TcpStream,
        patience: Duration,
    ) -> Result<(), ConnectFailure> {
        let unreachable = |source| ConnectFailure::Unreachable {
            address: address.to_string(),
            source,
        };
        let ends = ConnectionEnds::from_stream(stream).map_err(unreachable)?;
        if self == Self::Any || !ends.leads_to_loopback() {
            return Ok(());
        }

        let refusal = match server_user(stream, ends, patience).await.map_err(unreachable)? {
            Some(user) if is_trusted(user) => return Ok(()),
            Some(user) => format!("the coordinator at {address} belongs to another user ({user})"),
            None => format!("cannot tell which user runs the coordinator at {address}"),
        };
        let diagnostic = with_sharing_hints(Diagnostic::new(refusal));
        Err(ConnectFailure::Lasting { diagnostic })
    }
}

fn is_trusted(user: UserId) -> bool {
    user == UserId::own() || user == UserId::ROOT || Some(user) == UserId::behind_sudo()
}

/// Waits until the server has accepted the connection, since its socket has no user before that. Returns `None` if the
/// server has answered from a socket that this host does not list.
async fn server_user(
    stream: &TcpStream,
    ends: ConnectionEnds,
    patience: Duration,
) -> io::Result<Option<UserId>> {
    let deadline = Instant::now() + patience;

    while Instant::now() < deadline {
        // A coordinator speaks first, but some proxies wait for the client.
        let has_answered = match timeout(LOOK_INTERVAL, stream.peek(&mut [0])).await {
            Ok(Ok(0)) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(Ok(_)) => true,
            Ok(Err(error)) => return Err(error),
            Err(_) => false,
        };

        let user = ends.peer_user().await;
        if user.is_some() {
            return Ok(user);
        }
        if has_answered {
            // A coordinator that has died after its first bytes may well come back.
            if is_closed(stream) {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            return Ok(None);
        }
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, "no answer in time"))
}

/// Whether the peer has closed the connection, even if its last bytes are still unread.
fn is_closed(stream: &TcpStream) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    let mut sockets = [PollFd::new(stream, PollFlags::RDHUP)];
    poll(&mut sockets, Some(&Timespec::default())).is_ok_and(|ready_count| ready_count > 0)
}
