//! The number of the protocol, which all programs of a cluster must share, and the refusal if they do not.
//!
//! Programs never negotiate. Two releases may differ in how they ask, extract or judge, and a score must not mix them.

use std::fmt;

use crate::diagnostic::Diagnostic;
use crate::release;

/// The protocol number of this build.
///
/// Raise it for every release, and in between whenever the schema, a run's specification or the current version of the
/// extraction changes. The name of a release cannot take its place, because one name covers many commits.
pub const PROTOCOL: u64 = 7;

/// The upgrade step for a coordinator that is older than a worker or client.
pub const COORDINATOR_UPGRADE: &str = "upgrade the coordinator: with the old programs, drain the generation workers and make \
    a backup; then replace the coordinator, and start all workers on their old data directories";

/// The most characters of another program's release that a message shows.
const RELEASE_CHARS_MAX: usize = 64;

/// What a program knows of its own release, or of that of its peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerRelease {
    /// The program has said what it is.
    Named {
        /// The [name of its build](release::name).
        name: String,
        /// Its protocol number.
        protocol: u64,
    },
    /// The program names no protocol, so it is older than the first one that does.
    Unnamed,
}

/// A program that connects to a coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub enum CallerKind {
    /// A worker.
    Worker,
    /// A command such as `submit`.
    Client,
}

impl PeerRelease {
    /// Returns the release of this build.
    pub fn own() -> Self {
        Self::new(release::name(), PROTOCOL)
    }

    /// Takes what a peer has sent. Its `name` is made safe to print.
    pub fn new(name: &str, protocol: u64) -> Self {
        let printable = name.chars().filter(|character| !character.is_control());
        Self::Named {
            name: printable.take(RELEASE_CHARS_MAX).collect(),
            protocol,
        }
    }

    /// Returns the protocol number, if the program has named one.
    pub fn protocol(&self) -> Option<u64> {
        match self {
            Self::Named { protocol, .. } => Some(*protocol),
            Self::Unnamed => None,
        }
    }
}

impl fmt::Display for PeerRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named { name, protocol } => write!(f, "release {name} with protocol {protocol}"),
            Self::Unnamed => f.write_str("release 0.9 or older"),
        }
    }
}

/// Explains why a coordinator and a caller with different protocols cannot work together. It names both releases, and
/// says how to upgrade the older one.
pub fn refusal(coordinator: &PeerRelease, caller: &PeerRelease, kind: CallerKind) -> Diagnostic {
    let hint = match kind {
        _ if caller.protocol() > coordinator.protocol() => COORDINATOR_UPGRADE,
        CallerKind::Client => "install the coordinator's release on this host",
        CallerKind::Worker => {
            "install the coordinator's release, and start the worker on its old data directory; it then delivers the \
             answers that it has stored"
        }
    };

    let mismatch = format!(
        "all programs of a cluster need the same release, but the coordinator has {coordinator}, and this {kind} has \
         {caller}"
    );
    Diagnostic::new(mismatch).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_names_both_releases_and_the_upgrade_of_the_older_one() {
        let older = PeerRelease::new("0.10.0 (1a2b)\n", 6);
        let newer = PeerRelease::new("0.11.0", 7);

        let of_client = refusal(&newer, &older, CallerKind::Client);
        assert_eq!(
            of_client.to_string(),
            "all programs of a cluster need the same release, but the coordinator has release 0.11.0 with protocol 7, and \
             this client has release 0.10.0 (1a2b) with protocol 6\n\
             hint: install the coordinator's release on this host"
        );
        for coordinator in [older, PeerRelease::Unnamed] {
            let of_coordinator = refusal(&coordinator, &newer, CallerKind::Worker);
            assert!(of_coordinator.to_string().ends_with(COORDINATOR_UPGRADE));
        }
    }
}
