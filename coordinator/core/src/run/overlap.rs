//! Lets runs that were planned at the same moment pay only once for the samples that they have in common.
//!
//! A client plans its run among those that it has listed. Any run that is stored in the meantime becomes a further source.

use std::cmp::Reverse;
use std::sync::Arc;

use roundhouse_proto::RunId;

use super::questions::RunQuestions;
use super::{ModelAt, RunSource, RunSpec, SOURCES_MAX};

impl RunSpec {
    /// Returns the sources to add to this run, of the `unlisted` runs in its `subdirectory`. `name` names a run.
    pub fn sources_among(
        &self,
        unlisted: &[Arc<Self>],
        subdirectory: &str,
        name: impl Fn(RunId) -> String,
    ) -> Vec<RunSource> {
        // A run without a name takes only a whole run with the same questions.
        let combines_samples = !subdirectory.is_empty() || self.calls.budget_group.is_some();
        let sources_max = if combines_samples { SOURCES_MAX } else { 1 };
        let questions = RunQuestions::compute(self);

        let mut sources = Vec::new();
        for other in unlisted.iter().filter(|other| self.may_take_from(other)) {
            let others = RunQuestions::compute(other);
            let shared_count = questions.count_shared_with(&others);
            if shared_count > 0 && (combines_samples || others == questions) {
                sources.push(RunSource {
                    run: other.run,
                    name: name(other.run),
                    samples: (shared_count < questions.count()).then_some(shared_count),
                });
            }
        }

        sources.sort_by_key(|source| Reverse(source.samples.unwrap_or(usize::MAX)));
        sources.truncate(sources_max.saturating_sub(self.sources().count()));
        sources
    }

    /// Whether both runs pay for the answers of one model, and have the same files if their method is external.
    fn may_take_from(&self, other: &Self) -> bool {
        let is_paid = |spec: &Self| spec.model_at != ModelAt::Offline && !spec.only_judges();
        let method_files = |spec: &Self| {
            let version = spec.method_version.as_ref()?;
            Some((version.number, version.source_ticket))
        };

        is_paid(self)
            && is_paid(other)
            && self.session.model == other.session.model
            && method_files(self) == method_files(other)
            && self.sources().all(|source| source.run != other.run)
    }
}
