//! Counts what an external method did that its score does not show.

use std::collections::BTreeMap;

use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::method_files::MethodFiles;
use roundhouse_proto::{MethodEnding, Remark, SessionEvent};

use crate::files::blobs::BlobReader;
use crate::model::method_faults::MethodFaults;

impl MethodFaults {
    pub(crate) fn count(run: &RunSummary) -> Self {
        let mut faults = Self::default();
        if run.spec.session.external.is_some() {
            for sample in &run.problems {
                faults.add(sample);
            }
        }
        faults
    }

    /// Names the files through which a sample may have got replies without a call. `all` has the files of all samples.
    pub(super) fn add_own_files(&mut self, run: &RunSummary, all: &MethodFiles, blobs: &dyn BlobReader) {
        let files_of = |sample: &ProblemSummary| {
            MethodFiles::from_sessions([sample.events.as_slice()], |blob| blobs.read_blob(blob).ok())
        };

        self.earlier_files = all.earlier_files();
        self.shared_files = all.shared_files(run.problems.iter().map(files_of));

        // A reused sample may have created a file long before the others read it.
        if run.spec.source.is_some() && !self.shared_files.is_empty() {
            let mut by_payer: BTreeMap<_, MethodFiles> = BTreeMap::new();
            for sample in &run.problems {
                let last_call = sample.callers.iter().flatten().next_back();
                let payer = last_call.and_then(|call| call.paid_by);
                by_payer.entry(payer).or_default().merge(files_of(sample));
            }

            for mut files in by_payer.into_values() {
                files.add_writes_of(all);
                self.earlier_files.extend(files.earlier_files());
            }
        }
    }

    fn add(&mut self, sample: &ProblemSummary) {
        if let Some(ending) = MethodEnding::last_in(&sample.events)
            && ending.refused > 0
        {
            self.requests_refused += u64::from(ending.refused);
            self.samples_refused += 1;
            self.first_refusal.get_or_insert_with(|| ending.refusal.clone());
        }

        let Some(outcome) = &sample.generation else { return };
        if !sample.events.iter().any(SessionEvent::is_answer) {
            self.samples_without_call += 1;
        }
        if outcome.notes.contains(&Remark::SeveralPrograms) {
            self.samples_with_several_programs += 1;
        }
    }
}
