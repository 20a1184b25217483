//! The causes of failures, refusals and cancellations. Each travels beside a message, which is only for people to read.

use serde::{Deserialize, Serialize};

/// Why a sample ended with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCause {
    /// The method itself crashed or ran out of time.
    Crash,
    /// The server rejected a request for its content.
    Refusal,
    /// The server, a worker or the judge lost the sample.
    Loss,
}

/// A crash of a method that needs advice of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CrashKind {
    /// The user has quit the debugger.
    DebuggerQuit,
    /// The method has reached a breakpoint without a terminal.
    NoDebugger,
    /// It has read a part of the problem that a run of an older release lacks.
    MissingPart,
}

impl CrashKind {
    /// Recognises the exception in the last line of a Python traceback. The methods' runner raises the first two, and
    /// stored messages have them, so their names never change.
    pub fn from_exception(line: &str) -> Option<Self> {
        let lacks = |part: &&str| line.contains(&format!("'Problem' object has no attribute '{part}'"));

        if line.contains("DebuggerQuit: ") {
            Some(Self::DebuggerQuit)
        } else if line.contains("NoDebugger: ") {
            Some(Self::NoDebugger)
        } else if ["question", "starter_code", "difficulty"].iter().any(lacks) {
            Some(Self::MissingPart)
        } else {
            None
        }
    }
}

/// An endpoint's refusal of a worker's key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{reason}")]
pub struct KeyRefusal {
    /// What is wrong with the key.
    pub cause: KeyRefusalCause,
    /// The endpoint's message.
    pub reason: String,
}

impl KeyRefusal {
    /// Creates a refusal from its cause and the endpoint's message.
    pub fn new(cause: KeyRefusalCause, reason: impl Into<String>) -> Self {
        Self {
            cause,
            reason: reason.into(),
        }
    }
}

/// Why an endpoint refuses a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyRefusalCause {
    /// The key is missing or wrong, or lacks a permission.
    Key,
    /// The account has no credit.
    Credit,
    /// The account's credit does not cover a call's token limit, so a lower limit may help.
    LimitBeyondCredit,
}

/// What has led to the cancellation of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CancelCause {
    /// The run's method was edited, and the run may reopen once that edit is undone.
    Edit,
    /// `--new` has replaced the run.
    Replaced,
    /// Any other cause. The run reopens only when a user retries it.
    // It is not stored as `other`, because releases 0.8 and 0.9 used that name for `Replaced` too.
    #[serde(rename = "request")]
    Other,
}
