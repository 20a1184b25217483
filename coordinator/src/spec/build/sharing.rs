//! Gives a new local run the tests that other runs have stored, and unpacks again what is damaged there.

use anyhow::Context as _;
use roundhouse_dataset::{BlobPlace, ProblemHead};
use roundhouse_proto::Digest;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_text::quote::plain;

use super::{RunDraft, STORE};
use crate::data::problem_cache::WantedCases;
use crate::messages::list::MessageList;

impl<'a> RunDraft<'a> {
    /// Puts the tests that other runs have into `store`. Afterwards, the draft depends on no other run.
    ///
    /// # Errors
    /// Fails if the store cannot be written, or if the data set is needed and has changed.
    pub fn share_tests(&mut self, store: &BlobStore, messages: &mut MessageList) -> anyhow::Result<()> {
        let digests: Vec<Digest> = self.unpacked_blobs.keys().copied().collect();
        let report = self
            .cache
            .share(&digests, &mut self.blobs, store)
            .context(STORE)?;
        if let Some(file) = report.damaged.first() {
            let shown = plain(&file.to_string_lossy(), usize::MAX);
            messages.warning(format!("`{shown}` is damaged, so the new run does not share it"));
            messages.hint("check the run that it belongs to with `coordinator repair RUN_DIR`");
        }

        messages.flush();
        for problem in self
            .reader(WantedCases::Nothing)
            .unpack(self.incomplete_problems())
        {
            for (digest, place) in problem?.blobs {
                if self.is_in_other_run(&digest) {
                    self.blobs.refer_to(digest, place);
                }
            }
        }
        Ok(())
    }

    /// Returns the problems with a blob that another run has failed to provide, in order.
    fn incomplete_problems(&self) -> Vec<&'a ProblemHead> {
        let mut heads = Vec::new();
        for (digest, head) in &self.unpacked_blobs {
            if self.is_in_other_run(digest) {
                heads.push(*head);
            }
        }

        heads.sort_by_key(|head| head.position);
        heads.dedup();
        heads
    }

    fn is_in_other_run(&self, digest: &Digest) -> bool {
        self.blobs.place_of(digest).and_then(BlobPlace::file).is_some()
    }
}
