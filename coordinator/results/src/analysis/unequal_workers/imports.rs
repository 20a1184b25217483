//! Finds the Python modules that only some of a run's judges have.

use std::collections::BTreeMap;

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::EvaluationReport;

use crate::analysis::failures::messages::missing_module;
use crate::files::blobs::{BlobReader, text};
use crate::model::unequal_workers::SamplesByWorker;

/// The samples that failed to import each module.
#[derive(Default)]
pub(in crate::analysis) struct FailedImports {
    by_module: BTreeMap<String, SamplesByWorker>,
}

impl FailedImports {
    pub(in crate::analysis) fn add(&mut self, sample: &ProblemSummary, report: &EvaluationReport) {
        if let Some(judge) = &sample.workers.evaluation
            && let Some(module) = report.deciding_failure().and_then(missing_module)
        {
            let judges = self.by_module.entry(module.to_owned()).or_default();
            *judges.entry(judge.clone()).or_default() += 1;
        }
    }

    /// Returns the failures whose module another judge has.
    pub(in crate::analysis) fn available_elsewhere(
        &self,
        run: &RunSummary,
        blobs: &dyn BlobReader,
    ) -> BTreeMap<String, SamplesByWorker> {
        if self.by_module.is_empty() {
            return BTreeMap::new();
        }

        let mut lists = Vec::new();
        for digest in &run.library_lists {
            lists.extend(blobs.read_blob(digest).ok().map(|bytes| text(&bytes)));
        }

        let mut available = self.by_module.clone();
        available.retain(|module, _| {
            let has_module = |list: &String| list.lines().any(|line| line == module);
            lists.iter().any(has_module) && !lists.iter().all(has_module)
        });
        available
    }
}
