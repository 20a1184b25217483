//! Keeps the version of the extraction with which an experiment began. Samples are reused only within one version, and
//! the runs of an experiment must be comparable.
//!
//! If older releases have left several versions in an experiment, a run gets the version under which it can reuse the most
//! samples, or else the latest of them.

use std::collections::BTreeSet;

use roundhouse_core::run::questions::RunQuestions;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::ExtractionVersion;

use super::OlderRuns;
use super::packages::InheritanceScope;
use crate::messages::list::MessageList;
use crate::request::Reuse;

impl OlderRuns<'_> {
    /// Gives `spec` the version of the stored runs. `again` tells the user how to start anew.
    pub(super) fn keep_extraction(&self, spec: &mut RunSpec, again: &str, messages: &mut MessageList) {
        // A retry has the version of the run that it retries, and a replay that of its recording.
        if spec.parent.is_some() || spec.model_at == ModelAt::Offline {
            return;
        }

        let versions: BTreeSet<ExtractionVersion> = self
            .all()
            .filter_map(|run| run.extraction_version)
            .filter(|version| *version <= ExtractionVersion::CURRENT)
            .collect();
        if versions
            .iter()
            .all(|version| *version == ExtractionVersion::CURRENT)
        {
            return;
        }

        // Older releases have mixed versions in one experiment. The version with the most samples for this run decides.
        let candidates = versions
            .into_iter()
            .map(|version| (self.shared_samples(spec, version), version));
        let Some((shared, version)) = candidates.max() else {
            return;
        };
        let has_new_samples = shared < spec.problems.len();
        let is_kept = match self.scope {
            InheritanceScope::Experiment => true,
            InheritanceScope::Name => shared > 0,
            InheritanceScope::SameRun => !has_new_samples,
        };
        if !is_kept {
            return;
        }

        spec.session.extraction_version = version;
        if (has_new_samples || self.reuse == Reuse::Nothing) && version < ExtractionVersion::CURRENT {
            messages.notice(format!(
                "this experiment keeps version {} of the rules that extract programs from answers; to measure \
                 again with version {}, {again}",
                version.0,
                ExtractionVersion::CURRENT.0
            ));
        }
    }

    /// Returns the most samples that one stored run would share with `spec` under `version`.
    fn shared_samples(&self, spec: &RunSpec, version: ExtractionVersion) -> usize {
        let mut spec = spec.clone();
        spec.session.extraction_version = version;
        let questions = RunQuestions::compute(&spec);

        self.stored
            .iter()
            .map(|stored| questions.count_shared_with(&stored.run.questions))
            .max()
            .unwrap_or(0)
    }
}
