//! What an external method did that its score does not show.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The reasons to doubt the score of an external method.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MethodFaults {
    /// The number of requests that the method's endpoint refused.
    pub(crate) requests_refused: u64,
    /// The number of samples that made such a request.
    pub(crate) samples_refused: usize,
    /// Why the first of them was refused.
    pub(crate) first_refusal: Option<String>,
    /// The number of finished samples that made no call to a model.
    pub(crate) samples_without_call: usize,
    /// The number of samples whose output held several programs.
    pub(crate) samples_with_several_programs: usize,
    /// The method's files that changed during the run.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) changed_files: BTreeSet<String>,
    /// The files that one sample has read and another has written.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) shared_files: BTreeSet<String>,
    /// The files that the method writes, and in which it has found content from before the run.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) earlier_files: BTreeSet<String>,
}
