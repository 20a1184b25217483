//! Why the jobs of a healthy run wait: for a slot, for permission to call a model, or for a model server.

use std::fmt;
use std::num::NonZeroU32;

use roundhouse_proto::Role;
use roundhouse_proto::amounts::counted;

use crate::views::status::activity;

/// What decides when a queued job gets a slot, besides the earlier jobs of its run. A later variant weighs more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SlotWait {
    /// No other run waits.
    #[default]
    Alone,
    /// Only runs with a lower priority wait.
    Ahead,
    /// Other runs of the same owner wait at the same priority.
    SharedWithRuns,
    /// Other owners wait at the same priority.
    SharedWithOwners,
    /// Runs with a higher priority wait.
    Outranked,
    /// Other runs wait, and the owner's limits delay the calls of this one.
    Limited,
}

impl SlotWait {
    /// Describes the wait of a job of this role. `jobs_ahead` is the number of jobs ahead of it, if that is known.
    pub(crate) fn describe(self, role: Role, jobs_ahead: Option<usize>) -> String {
        let jobs_ahead = if self == Self::Limited { None } else { jobs_ahead };
        let before = match jobs_ahead {
            None => String::new(),
            Some(0) => ", and no jobs are before it in the queue".to_owned(),
            Some(1) => ", and 1 job is before it in the queue".to_owned(),
            Some(n) => format!(", and {n} jobs are before it in the queue"),
        };

        let rule = match self {
            Self::Alone | Self::Ahead => "",
            Self::SharedWithRuns => "; they are shared equally with other runs",
            Self::SharedWithOwners => "; they are shared equally with other owners",
            Self::Outranked => "; runs with a higher priority go first",
            Self::Limited => "; other runs go first while the owner's rate limit delays its calls",
        };

        format!("all suitable {} slots are busy{before}{rule}", activity(role))
    }
}

/// Why a call to a model has not started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallWait {
    pub(crate) model: String,
    pub(crate) cause: CallWaitCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallWaitCause {
    /// A limit that one of the owner's runs sets.
    OwnLimit(CallLimit),
    /// A limit on the calls of all owners.
    FleetLimit(CallLimit),
    /// The rest of the budget is reserved for other calls.
    Budget,
    /// The endpoint has asked for a pause.
    Backoff,
    /// The endpoint was overloaded, and now gets at most `window` concurrent calls.
    Overload { window: usize },
}

/// One of the limits that a user can set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub(crate) enum CallLimit {
    #[strum(to_string = "--rpm {0}")]
    Requests(NonZeroU32),
    #[strum(to_string = "--tpm {0}")]
    Tokens(NonZeroU32),
    #[strum(to_string = "--max-connections {0}")]
    Connections(NonZeroU32),
}

impl fmt::Display for CallWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "calls to `{}` are delayed by ", self.model)?;
        match self.cause {
            CallWaitCause::OwnLimit(limit) => {
                write!(f, "`{limit}`, which this run or another of its owner's sets")
            }
            CallWaitCause::FleetLimit(limit) => {
                write!(
                    f,
                    "`{limit}`, which an admin's run or `coordinator start` sets for everyone"
                )
            }
            CallWaitCause::Budget => f.write_str("the budget, which is reserved for the calls in progress"),
            CallWaitCause::Backoff => f.write_str("the endpoint, which has asked for a pause"),
            CallWaitCause::Overload { window } => {
                write!(
                    f,
                    "the endpoint, which is overloaded and gets {} at a time",
                    counted(window, "call")
                )
            }
        }
    }
}

/// A model server that delays a run's calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaWait {
    pub(crate) replica: String,
    /// The worker that calls it, if other workers give the same name to other servers.
    pub(crate) worker: Option<String>,
    pub(crate) fault: ReplicaFault,
}

/// What is wrong with a model server.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReplicaFault {
    #[error("has sent no token for {} s", silent_ms / 1_000)]
    Silent { silent_ms: u64 },
    #[error("has sent no token for {} s, and did not answer a probe", silent_ms / 1_000)]
    Unresponsive { silent_ms: u64 },
    #[error("failed {call_count} calls in a row: {}", error.as_deref().unwrap_or("see the worker's log"))]
    Failing { call_count: u32, error: Option<String> },
    #[error("has asked for a long pause")]
    LongBackoff,
    #[error(
        "is overloaded, which slows all servers of that name; to limit each one separately, start their workers with \
         `--endpoint {endpoint}/1=URL`, `--endpoint {endpoint}/2=URL`, and so on"
    )]
    SlowsNamesakes { endpoint: String },
    #[error("is not available: {reason}")]
    Unavailable { reason: String },
}

impl fmt::Display for ReplicaWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the model server `{}` ", self.replica)?;
        if let Some(worker) = &self.worker {
            write!(f, "of worker `{worker}` ")?;
        }
        self.fault.fmt(f)
    }
}
