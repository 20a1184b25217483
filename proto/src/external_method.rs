//! External methods: executables that a user writes, and that generation workers run in place of a built-in method.

use serde::{Deserialize, Serialize};

use crate::digest::Digest;

/// The identity of an external method. It contains no path, because only a worker's operator decides what that worker
/// executes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MethodId {
    /// The name in reports and messages.
    pub name: String,
    /// The SHA-256 of the executable. A run goes only to workers that have a method with this hash, under any name.
    pub sha256: Digest,
}

/// The external method of a run, with its limits for each sample.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalMethod {
    /// Which method to run.
    pub id: MethodId,
    /// How long the method may run, not counting the time in which it has a model call or a test in progress.
    pub timeout_ms: u64,
    /// The maximum number of model calls.
    pub calls_max: u32,
}

impl ExternalMethod {
    /// The highest value of `calls_max`, and the maximum number of test runs for one sample. The events of a session
    /// then stay below [`crate::wire::EVENTS_MAX`].
    pub const STEPS_MAX: u32 = 1_000;
}
