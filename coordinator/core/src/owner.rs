//! The owner of a run: who submitted it, and what that lets them do.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

/// Who submitted a run. Two owners are the same only if both their names and their kinds match.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// The name of a credential or of a user. It is one line without control characters.
    pub name: Arc<str>,
    /// What the name stands for.
    pub kind: OwnerKind,
}

/// What the name of an owner stands for.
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
#[derive(IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum OwnerKind {
    /// The user name that a client sent to a coordinator without credentials.
    Unverified,
    /// A client's credential that is not personal.
    Shared,
    /// A client's credential whose holder controls their own runs.
    Personal,
    /// An admin's credential, or `coordinator start` itself.
    Admin,
}

/// A change to a run that depends on who asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunAction {
    /// Retrying its errors.
    Retry,
    /// Pausing, resuming, cancelling or deleting it, or changing its budget or its rate limits.
    Control,
}

impl Owner {
    /// Creates an owner.
    pub fn new(name: &str, kind: OwnerKind) -> Self {
        let name = name.into();
        Self { name, kind }
    }

    /// Returns the owner of the run that `coordinator start` submits itself. Its operator has the rights of an admin.
    pub fn for_start_command() -> Self {
        Self::new("start", OwnerKind::Admin)
    }

    /// Whether this caller may take `action` on a run of `owner`. An unverified name grants nothing; a coordinator
    /// without credentials allows everything and does not ask.
    pub fn may(&self, action: RunAction, owner: Option<&Self>) -> bool {
        let is_retry = action == RunAction::Retry;
        match self.kind {
            OwnerKind::Admin => true,
            OwnerKind::Personal => owner.map_or(is_retry, |owner| owner == self),
            OwnerKind::Shared => is_retry && owner.is_none_or(|owner| owner.kind != OwnerKind::Personal),
            OwnerKind::Unverified => false,
        }
    }

    /// Whether this caller, by submitting the same run as `owner`, refers to that run instead of paying for another.
    /// This grants no rights.
    pub fn continues(&self, owner: Option<&Self>) -> bool {
        use OwnerKind::{Admin, Personal, Shared, Unverified};
        owner.is_none_or(|owner| match (self.kind, owner.kind) {
            (Personal, _) | (_, Personal) | (Shared, Shared) | (Unverified, Unverified) => self == owner,
            // These may be one person, who switches to an admin's credential or whose fleet begins to require one.
            (Admin, _) | (_, Admin) | (Shared, Unverified) | (Unverified, Shared) => true,
        })
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            OwnerKind::Unverified => "unverified user name",
            OwnerKind::Shared => "shared credential",
            OwnerKind::Personal => "personal credential",
            OwnerKind::Admin => "admin",
        };
        write!(f, "{} ({kind})", self.name)
    }
}
