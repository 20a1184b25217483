//! The models that answered a run's calls, according to their servers.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::ReportedModel;
use serde::{Deserialize, Serialize};

/// The ends of paths that identify no weights, because containers mount any model there.
const MOUNT_POINTS: [&str; 5] = ["data", "model", "models", "repository", "weights"];

/// One model that answered to one name, and its part of the run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AnsweringModel {
    /// The model that the run asked for.
    pub(crate) asked: String,
    #[serde(flatten)]
    pub(crate) reported: ReportedModel,
    pub(crate) replicas: BTreeSet<String>,
    /// The number of answers with each `system_fingerprint`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) system_fingerprints: BTreeMap<String, u64>,
    /// The samples with at least one answer from this model.
    pub(crate) samples: usize,
    /// How many of them passed. `None` if the run is unjudged.
    pub(crate) passed: Option<usize>,
}

impl AnsweringModel {
    /// Whether another of a run's models answered to the same name.
    pub(crate) fn is_one_of_several(&self, all: &[Self]) -> bool {
        all.iter().filter(|other| other.asked == self.asked).count() > 1
    }

    /// Whether the run's score may not be that of the model that it asked for.
    pub(crate) fn is_suspect(&self, all: &[Self]) -> bool {
        self.is_one_of_several(all) || self.reported.is_other_than(&self.asked)
    }

    /// Whether one model answered to the two different names.
    pub(crate) fn is_twin_of(&self, other: &Self) -> bool {
        let ours = &self.reported.weight_version;
        let theirs = &other.reported.weight_version;
        let may_have_same_version = ours.is_empty() || theirs.is_empty() || ours == theirs;

        self.asked != other.asked && may_have_same_version && self.weights() == other.weights()
    }

    /// Identifies the model's weights by their path, their base model and, if the path says nothing, the server's name for them.
    pub(crate) fn weights(&self) -> (&str, &str, Option<&str>) {
        let reported = &self.reported;
        let file = reported.root.rsplit('/').next().unwrap_or_default();
        let stem = file.trim_end_matches(".gguf");
        let is_specific_path = !stem.is_empty() && !MOUNT_POINTS.contains(&stem);

        let name = (!is_specific_path).then_some(reported.model.as_str());
        (&reported.root, &reported.parent, name)
    }
}
