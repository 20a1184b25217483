//! Errors from sandbox operations. They are always infrastructure errors, never a program's fault.

use std::io;
use std::path::PathBuf;

/// An infrastructure error in a sandbox. In the messages, the text after `while` describes the operation in progress.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// The sandbox executable could not be started.
    #[error("start the sandbox process `{}`", .0.display())]
    Spawn(PathBuf, #[source] io::Error),
    /// A path that programs need at run time cannot be made visible in the sandbox.
    #[error("invalid runtime path `{}`; expected an absolute path outside `/w`, `/z`, `/dev` and `/proc`, and not behind a link in `/tmp`", .0.display())]
    Runtime(PathBuf),
    /// A fork server's file has a duplicate name, or a name that is not a plain file name.
    #[error("invalid name of a server file `{0}`; expected a unique file name of at most 128 bytes")]
    ServerFile(String),
    /// The host refused every method of creating a sandbox. Contains the refused steps and the reasons.
    #[error("the host refused a sandbox: {0}")]
    Refused(String),
    /// Like [`Self::Refused`], if the host blocks `capset`, with which every program drops its capabilities.
    #[error("the host refused a sandbox: {0}")]
    NoCapset(String),
    /// The sandbox exited unexpectedly.
    #[error("the sandbox ended unexpectedly while {0}")]
    Died(&'static str),
    /// The sandbox did not reply in time. The second field is the timeout in milliseconds.
    #[error("the sandbox did not reply within {1} ms while {0}")]
    TimedOut(&'static str, u128),
    /// The sandbox sent an unexpected reply.
    #[error("the sandbox sent an unexpected reply while {0}: {1}")]
    UnexpectedReply(&'static str, String),
    /// The sandbox reported an internal error and exited.
    #[error("the sandbox failed: {0}")]
    Failed(String),
    /// A file could not be written to the working directory.
    #[error("put the file `{name}` into the sandbox: {reason}")]
    Load {
        /// The file's name.
        name: String,
        /// The reason for the failure.
        reason: String,
    },
    /// The program could not be executed.
    #[error("run `{program}`: could not {step}")]
    NotStarted {
        /// The program's name, which is the first element of its command line.
        program: String,
        /// The step that failed.
        step: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The fork server cannot run this program, but executing the program directly might work.
    #[error("the fork server cannot run this program: {reason}")]
    NotServed {
        /// The reason why the server cannot run the program.
        reason: String,
    },
    /// A file that the program left behind could not be read.
    #[error("read `{name}` after the run: {reason}")]
    NotCollected {
        /// The file's name.
        name: String,
        /// The reason for the failure.
        reason: String,
    },
    /// A request is too long to be sent.
    #[error("invalid request while {0}")]
    Request(&'static str, #[source] io::Error),
    /// A system call in the worker failed.
    #[error("a system call failed while {0}")]
    System(&'static str, #[source] io::Error),
}

impl SandboxError {
    /// Whether the sandbox can still be used after this error. If not, every subsequent call on it fails.
    pub fn leaves_the_sandbox_usable(&self) -> bool {
        matches!(
            self,
            Self::Load { .. }
                | Self::NotCollected { .. }
                | Self::NotStarted { .. }
                | Self::NotServed { .. }
                | Self::Request(..)
        )
    }
}
