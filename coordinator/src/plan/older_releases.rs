//! What exists only so that a repeated command finds the runs of older releases, and does not pay for them again.

pub mod defaults;
mod extraction;
mod former_limits;
mod judging;
pub mod packages;
pub mod protocol;
pub mod questions;
pub mod wording;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::Digest;

use self::packages::{InheritanceScope, keep_earlier_questions, keep_earlier_wording};
use super::known::{KnownRun, StoredRun};
use crate::messages::list::MessageList;
use crate::request::{Reuse, RunPurpose};

/// Reads a blob of a stored run, if that is at hand.
pub type BlobReader<'a> = &'a dyn Fn(&KnownRun, Digest) -> Option<Vec<u8>>;

/// The stored runs, any of which an older release may have made, and how the wanted run uses them.
pub struct OlderRuns<'a> {
    /// The runs.
    pub stored: &'a [StoredRun],
    /// The runs that `--new` has replaced.
    pub replaced: &'a [KnownRun],
    /// Reads the blobs of the stored runs.
    pub read_blob: BlobReader<'a>,
    /// Which of them pass their wording, their extraction and their judging on.
    pub scope: InheritanceScope,
    /// Whether the command has `--new`.
    pub reuse: Reuse,
    /// What the wanted run is for.
    pub purpose: RunPurpose,
}

impl OlderRuns<'_> {
    /// Makes `spec` ask, extract and judge as the stored runs have. `again` tells the user how to start anew.
    pub fn fit(&self, spec: &mut RunSpec, again: &str, messages: &mut MessageList) {
        // A later stage asks what its first stage has asked.
        if spec.stage.is_some() {
            return;
        }

        self.keep_judging(spec, again, messages);

        // A retry has the wording of the run that it retries.
        if spec.parent.is_none() && keep_earlier_wording(spec, self.stored, self.scope) {
            wording::warn(again, messages);
        }
        wording::warn_of_earlier_verdicts(spec, messages);

        if self.reuse == Reuse::StoredRuns || self.purpose == RunPurpose::Baseline {
            keep_earlier_questions(spec, self.stored, self.read_blob);
        }
        self.keep_former_limits(spec, again, messages);
        self.keep_extraction(spec, again, messages);
    }

    /// Returns the stored runs, and then the replaced ones.
    pub(super) fn all(&self) -> impl Iterator<Item = &KnownRun> {
        self.stored.iter().map(|stored| &stored.run).chain(self.replaced)
    }
}
