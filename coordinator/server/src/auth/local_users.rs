//! Decides which users of this host may use a coordinator that requires no credentials.

use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_runtime::local_user::{ConnectionEnds, UserId, with_sharing_hints};
use tokio::net::TcpStream;
use tonic::Status;

const LOG_TARGET: &str = "roundhouse_coordinator::server::auth::local_users";

/// The users whose TCP connections are served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AdmittedUsers {
    /// The coordinator's own user, and root.
    #[default]
    Own,
    /// Everyone, because of `--insecure` or because each request needs a credential.
    All,
}

impl AdmittedUsers {
    /// Returns the answer to the requests of a peer who is not admitted.
    ///
    /// The peer's address does not matter: a program can reach loopback from any address of the host.
    pub(crate) async fn refusal(self, stream: &TcpStream) -> Option<Status> {
        if self == Self::All {
            return None;
        }

        let own = UserId::own();
        let refusal = match peer_user(stream).await {
            Some(user) if user == own || user == UserId::ROOT => return None,
            Some(_) => format!("this coordinator belongs to another user ({own})"),
            None => {
                format!("this coordinator serves only its own user ({own}), and cannot tell who is calling")
            }
        };
        tracing::info!(target: LOG_TARGET, refusal, "connection limited to the health check");
        Some(Status::permission_denied(with_sharing_hints(Diagnostic::new(
            refusal,
        ))))
    }
}

async fn peer_user(stream: &TcpStream) -> Option<UserId> {
    let user = ConnectionEnds::from_stream(stream).ok()?.peer_user().await;

    // After a reset, the addresses may belong to another user's new connection, while the old requests are still readable.
    stream.peer_addr().ok()?;
    user
}
