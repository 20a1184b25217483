//! Why a pool cannot start, and whether another start could succeed.

use crate::sandboxes::isolation::EXIT_REFUSED;

/// An error starting the pool.
#[derive(Debug, thiserror::Error)]
pub enum PoolError {
    /// Programs would have to run as root, which is not allowed.
    #[error(
        "programs are never run as root, and this user namespace has no other user\n\
         hint: start this as an ordinary user, or map more ids into the namespace (see `/etc/subuid`)"
    )]
    OnlyRoot,
    /// Programs would have to run as root, because root lacks the capabilities to change the user.
    #[error(
        "programs are never run as root, and this root lacks the capabilities to give them another user\n\
         hint: start this as an ordinary user, as with `docker run --user 1000:1000`, or grant them: \
         `--cap-add CHOWN --cap-add DAC_OVERRIDE --cap-add FOWNER --cap-add KILL --cap-add SETGID --cap-add SETUID`"
    )]
    CannotChangeUser,
    /// The host allows no sandbox at all. Contains the reason and hints.
    #[error("{0}")]
    Refused(String),
    /// A sandbox with its own loopback device could not be created. Contains the reason.
    #[error(
        "`--allow-loopback` needs a sandbox with a network namespace and a system-call filter: {0}\n\
         hint: leave out `--allow-loopback`, or use a host with full isolation"
    )]
    NoLoopback(String),
    /// A sandbox could not be created.
    #[error("sandbox {sandbox} of {sandboxes} could not be made: {reason}")]
    Sandbox {
        /// The sandbox's 0-based index.
        sandbox: usize,
        /// The number of sandboxes.
        sandboxes: usize,
        /// The cause.
        reason: String,
    },
    /// The host refused to start a thread.
    #[error("no thread for sandbox {sandbox} of {sandboxes}")]
    Thread {
        /// The sandbox's 0-based index.
        sandbox: usize,
        /// The number of sandboxes.
        sandboxes: usize,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
}

impl PoolError {
    /// Returns the exit code for a command that fails with this error.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::OnlyRoot | Self::CannotChangeUser | Self::Refused(_) | Self::NoLoopback(_) => EXIT_REFUSED,
            Self::Sandbox { .. } | Self::Thread { .. } => 1,
        }
    }
}
