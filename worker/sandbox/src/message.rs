//! The message types exchanged between the worker and a sandbox's init.
//!
//! The worker sends [`InitRequest`]s, and the init answers each with an [`InitReply`]. `channel` carries them as JSON with file
//! descriptors attached. The worker sends one request at a time and waits for the reply. The exceptions are
//! [`InitRequest::Kill`] and [`InitRequest::Pause`], which may be sent during a run and have no reply. Unknown fields are
//! errors, so a sandbox never silently ignores a setting.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::containment::SandboxLayer;
use crate::run::RunEnd;
use crate::run::RunLimits;
use crate::sandbox::{ForkServer, NetworkAccess};

/// A message from the worker to the init.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum InitRequest {
    /// The first message. If the fork servers have files, their contents are concatenated and attached as a single
    /// file.
    Setup(SandboxSetup),
    /// Empty the scratch space and copy the attached file into the work directory.
    Load { name: String },
    /// Copy the attached file next to the loaded program.
    Add { name: String },
    /// Copy the attached file to this path in the work directory, for the next run only.
    Place { path: String },
    /// Run a program. Its stdin, stdout and stderr are attached.
    Run {
        seq: u64,
        limits: RunLimits,
        origin: ProcessOrigin,
        /// The number of the last lap, if the run times several tests separately. In that case, the progress file is
        /// also attached.
        last_lap: Option<u32>,
        /// Paths in the work directory. After the run ends, the init sends one further reply for each.
        collect: Vec<String>,
    },
    /// Stop this run if it is still in progress.
    Kill { seq: u64 },
    /// Pause or continue this run if it is still in progress.
    Pause { seq: u64, is_paused: bool },
}

/// How the process for a run is created.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ProcessOrigin {
    /// The init executes this program with these arguments.
    Execute(Vec<String>),
    /// The fork server with this index forks the process.
    Fork(usize),
}

/// The configuration for creating a sandbox.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SandboxSetup {
    pub(crate) attempt: SetupStrategy,
    pub(crate) cpu: Option<usize>,
    /// The host's CPU speed while no programs are running, in benchmark loop iterations per second.
    pub(crate) pace: u64,
    pub(crate) scratch_bytes: u64,
    pub(crate) scratch_inodes: u64,
    /// The directory in which a sandbox without namespaces creates its scratch space.
    pub(crate) host_scratch: PathBuf,
    pub(crate) runtime: Vec<PathBuf>,
    pub(crate) module_dirs: Vec<PathBuf>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) network: NetworkAccess,
    pub(crate) has_readable_proc: bool,
    pub(crate) servers: Vec<ForkServer>,
    /// The name and length of each file that the fork servers need.
    pub(crate) server_files: Vec<(String, u64)>,
}

/// A strategy for creating a sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SetupStrategy {
    /// Use the host's root privileges, and drop them during setup.
    Privileged,
    /// Use a new user namespace.
    Unprivileged,
    /// Use the host's root privileges, without a user namespace.
    WithoutUsers,
    /// Use no namespaces.
    Limits,
}

/// A message from the init to the worker.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum InitReply {
    /// The sandbox is set up.
    Ready {
        layers: BTreeSet<SandboxLayer>,
        refusals: Vec<String>,
    },
    /// The host refused this strategy for creating a sandbox.
    Refused { reason: String },
    /// The host blocks `capset`.
    NoCapset { reason: String },
    /// The file was loaded.
    Loaded,
    /// The file could not be loaded.
    LoadFailed { reason: String },
    /// The run ended. The init does not see the run's output, so the worker fills in the output-related parts of `end`.
    Ended { seq: u64, end: RunEnd },
    /// The requested file is attached, if the run created it.
    Collected,
    /// The requested file could not be read.
    NotCollected { reason: String },
    /// The program could not be executed.
    NotStarted { seq: u64, step: String, errno: i32 },
    /// The fork server cannot run the program.
    NotServed { seq: u64, reason: String },
    /// The sandbox has failed and is exiting.
    Failed { reason: String },
}
