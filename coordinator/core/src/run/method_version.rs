//! The place of a run among the versions of its external method.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::{Digest, RunId};
use serde::{Deserialize, Serialize};

use super::RunSpec;

/// One version of an external method. The workers of a run that has this record the files that the method reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MethodVersion {
    /// Its number within the experiment, from 1.
    pub number: u32,
    /// Whether the user chose the method by its name. Only the workers that offer it under that name then run it, since
    /// another method may have the same main file beside other prompts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_named: bool,
    /// When `--new` asked for this run, if it did. The runs from before then give no replies any more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewed_unix_us: Option<i64>,
    /// The runs from which a fleet's coordinator fills `earlier_replies`, the preferred one first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reply_sources: Vec<RunId>,
    /// The blob with the replies of earlier versions, by the position of each sample that has any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier_replies: BTreeMap<u32, Digest>,
    /// For each run that gives replies, the positions of this run's samples for which a long answer broke off there.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier_breaks: BTreeMap<RunId, BTreeSet<u32>>,
    /// The files that the other runs of the output directory had written when this run began.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub earlier_outputs: BTreeSet<String>,
    /// Stands for the source that a fleet's workers had when the run was submitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_ticket: Option<Digest>,
}

impl RunSpec {
    /// Returns the files that other runs had written when this run of an external method began.
    pub fn earlier_outputs(&self) -> impl Iterator<Item = &String> {
        self.method_version
            .iter()
            .flat_map(|version| &version.earlier_outputs)
    }
}

impl Default for MethodVersion {
    fn default() -> Self {
        Self {
            number: 1,
            is_named: false,
            renewed_unix_us: None,
            reply_sources: Vec::new(),
            earlier_replies: BTreeMap::new(),
            earlier_breaks: BTreeMap::new(),
            earlier_outputs: BTreeSet::new(),
            source_ticket: None,
        }
    }
}
