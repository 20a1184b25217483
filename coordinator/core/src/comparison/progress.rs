//! What the driver of a comparison has done. A waiting client shows this, and decides nothing.

use roundhouse_proto::RunId;
use serde::{Deserialize, Serialize};

use super::StopReason;

/// The progress of a comparison, as a client gets it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparisonProgress {
    /// The comparison's number. It changes when a later command takes the place of this one.
    pub number: i64,
    /// What the driver has done, in order.
    pub events: Vec<ComparisonEvent>,
    /// What the driver is waiting for, unless that is a run.
    pub wait: Option<String>,
    /// What the driver has left out, or `None` while it is working.
    pub omissions: Option<Vec<Omission>>,
}

/// One thing that the driver has done.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the fields are what their names say")]
pub enum ComparisonEvent {
    /// A planned run has started or continued.
    Started { run: RunId },
    /// A later stage has started or continued.
    StageDrawn {
        run: RunId,
        number: usize,
        description: String,
    },
    /// The lost samples of a run were requested again. Only the drivers of releases up to 0.9 did that.
    LossesRepeated { run: RunId, count: u32 },
    /// A step had a message for the user. The text includes its label.
    Reported { text: String },
}

/// Work that a driver has left out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Omission {
    /// What is left out, and why.
    pub reason: String,
    /// What the user can do about it.
    pub remedy: OmissionRemedy,
    /// What the work would cost, if `reason` names that in dollars.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dollars: Option<f64>,
}

impl Omission {
    /// Creates an omission that names no cost.
    pub fn new(reason: String, remedy: OmissionRemedy) -> Self {
        Self {
            reason,
            remedy,
            dollars: None,
        }
    }
}

/// How the user gets work that was left out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OmissionRemedy {
    /// Another run has to go on first, and its own status says how.
    OtherRun,
    /// The command needs a budget of this many tokens.
    Budget(u64),
    /// This hint says how.
    Hint(String),
}

impl From<StopReason> for Omission {
    fn from(reason: StopReason) -> Self {
        let hint = match reason {
            StopReason::Paused(_) => "`coordinator status` with that run's id says how to continue it",
            StopReason::Cancelled(_) => {
                "to continue it, repeat the command with `--wait`, which says whether that run needs `retry`"
            }
            StopReason::Deleted(_) | StopReason::Revoked => "to continue it, repeat the command",
            StopReason::OtherVersion => "to continue it, undo the edit and repeat the command",
            StopReason::Renewed => "to follow the new comparison, repeat the command without `--new`",
        };
        Self::new(
            format!("the comparison gets no further stages or repeats, because {reason}"),
            OmissionRemedy::Hint(hint.to_owned()),
        )
    }
}
