//! Typed ids of runs, jobs, workers and leases.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::digest::Digest;

/// Defines an id type that wraps a UUID and is represented as that UUID in text and in JSON.
macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub Uuid);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
        impl FromStr for $name {
            type Err = uuid::Error;
            fn from_str(s: &str) -> Result<Self, Self::Err> {
                Uuid::from_str(s).map(Self)
            }
        }
    };
}

uuid_id! {
    /// Identifies a run, which is one pass over a data set. The client generates the id, which makes submission
    /// idempotent.
    RunId
}

impl RunId {
    /// Derives an id from the digest of whatever identifies the run.
    pub fn from_digest(digest: Digest) -> Self {
        let mut id = [0; 16];
        id.copy_from_slice(&digest.0[..16]);
        Self(uuid::Builder::from_custom_bytes(id).into_uuid())
    }

    /// Whether the id was derived from a digest, and is not a random one.
    pub fn is_from_digest(self) -> bool {
        self.0.get_version() == Some(uuid::Version::Custom)
    }
}

uuid_id! {
    /// Identifies a worker. The id is stable across reconnects and process restarts.
    WorkerId
}

uuid_id! {
    /// Identifies a coordinator. The id belongs to the data directory and is preserved when the directory moves.
    CoordinatorId
}

impl CoordinatorId {
    /// What the core puts into a message, since only the server knows the id.
    pub const PLACEHOLDER: Self = Self(Uuid::nil());
}

/// Identifies a worker process. The id changes on every restart, and differs between workers that use copies of the
/// same data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessId(pub Uuid);

/// The kind of work that a job performs on its problem.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
#[serde(rename_all = "snake_case")]
pub enum JobKind {
    /// A problem's entire generation session.
    Generate,
    /// The execution of one round's tests. The round number and the program together identify the job.
    RoundTests {
        /// The zero-based round number.
        round: u32,
        /// The program that was tested.
        program: Digest,
    },
    /// The final evaluation.
    Evaluate,
    /// The evaluation of one round's program, using the same rules as the final evaluation. If several rounds produce
    /// the same program, only the earliest of those rounds is evaluated.
    EvaluateRound {
        /// The zero-based round number.
        round: u32,
        /// The program.
        program: Digest,
    },
}

impl JobKind {
    /// The round number of the job that runs the examples.
    const EXAMPLES_ROUND: u32 = u32::MAX;

    /// Returns the job that runs a final program on the examples that do not count for its score.
    pub fn examples(program: Digest) -> Self {
        let round = Self::EXAMPLES_ROUND;
        Self::EvaluateRound { round, program }
    }

    /// Whether this is a job of [`Self::examples`].
    pub fn is_examples(self) -> bool {
        matches!(self, Self::EvaluateRound { round, .. } if round == Self::EXAMPLES_ROUND)
    }
}

/// Identifies a job, the unit of work that is queued, leased and completed. A job covers one problem and one worker
/// role.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
pub struct JobId {
    /// The run.
    pub run: RunId,
    /// The problem's 1-based position in the unfiltered data set.
    pub problem: u32,
    /// What the job does.
    pub kind: JobKind,
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            JobKind::Generate => write!(f, "generate:{:03}", self.problem),
            JobKind::RoundTests { round, .. } => write!(f, "tests:{:03}:{round}", self.problem),
            JobKind::Evaluate => write!(f, "evaluate:{:03}", self.problem),
            kind if kind.is_examples() => write!(f, "examples:{:03}", self.problem),
            JobKind::EvaluateRound { round, .. } => write!(f, "evaluate:{:03}:{round}", self.problem),
        }
    }
}

/// Identifies a lease. The lease id is the only fencing token: a result counts only if it carries the job's current
/// lease id.
///
/// `epoch` increases each time the coordinator starts, and `seq` increases with each lease within an epoch.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
pub struct LeaseId {
    /// Counts the coordinator's starts from 1. Restoring a backup skips ahead.
    pub epoch: u32,
    /// The lease's sequence number within the epoch, counting from 1.
    pub seq: u64,
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.seq)
    }
}
