//! The differences between a run's workers that may have changed its score. All names are untrusted text.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::is_default;
use serde::{Deserialize, Serialize};

/// A number of samples for each worker's name.
pub(crate) type SamplesByWorker = BTreeMap<String, usize>;

/// The names of workers, with one group for each content that they found in a file.
pub(crate) type WorkerGroups = BTreeSet<BTreeSet<String>>;

/// The reasons to think that a score depends on which worker took which sample.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnequalWorkers {
    /// The workers on which the method has only crashed, although another worker has finished samples.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) crashing: SamplesByWorker,
    /// The workers on which the method has crashed, if it has finished no sample anywhere.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) all_crashing: SamplesByWorker,
    /// For each module that one judge has, the judges on which programs failed to import it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) missing_modules: BTreeMap<String, SamplesByWorker>,
    /// The method's files of which the workers have different copies.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) differing_files: BTreeMap<String, WorkerGroups>,
}

impl UnequalWorkers {
    /// Unites the differences in several runs that a comparison only warns about.
    pub(crate) fn for_comparison<'a>(runs: impl Iterator<Item = &'a Self>) -> Self {
        let mut all = Self::default();
        for run in runs {
            all.differing_files.extend(run.differing_files.clone());

            for (module, workers) in &run.missing_modules {
                let totals = all.missing_modules.entry(module.clone()).or_default();
                for (worker, samples) in workers {
                    let total = totals.entry(worker.clone()).or_default();
                    *total = total.saturating_add(*samples);
                }
            }
        }
        all
    }
}
