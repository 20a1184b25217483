//! What a run's prompts are made of, besides the statements.

use std::io;

use roundhouse_dataset::benchmark::wording::AppliedWording;
use roundhouse_dataset::{ProblemHead, UnpackedProblem};
use roundhouse_proto::{ProblemParts, PromptSet};
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_worker::generate::prompts::PromptTemplates;

use super::RunDraft;

impl RunDraft<'_> {
    /// Returns the published wording, if the run's requests have it.
    pub(crate) fn wording(&self) -> Option<&'static AppliedWording> {
        let has_pieces = self.templates.templates.contains_key(PromptSet::PIECES);
        if self.choices.completion.is_none() && !has_pieces {
            return None;
        }
        self.source.protocol?.wording.as_ref()
    }

    /// Whether the run's sessions can read the parts of a problem. Other runs keep the ids that they had without them.
    pub(super) fn needs_parts(&self) -> anyhow::Result<bool> {
        if self.given.is_some() || self.choices.completion.is_some() {
            return Ok(false);
        }
        if self.choices.external.is_some() {
            return Ok(true);
        }

        let templates = &self.templates.templates;
        Ok(!templates.is_empty() && PromptTemplates::new(templates)?.reads_parts())
    }

    /// Writes the parts of a problem to blobs.
    pub(super) fn store_parts(
        &mut self,
        head: &ProblemHead,
        unpacked: &UnpackedProblem,
    ) -> io::Result<ProblemParts> {
        let difficulty = head.category.as_ref().map(|category| &category.difficulty);
        let difficulty = difficulty.filter(|text| !text.is_empty());

        Ok(ProblemParts {
            question: self.blobs.put(unpacked.question().as_bytes())?,
            starter_code: self.blobs.put(unpacked.starter_code().as_bytes())?,
            difficulty: difficulty.map(|text| one_line(text, NAME_CHARS_MAX)),
        })
    }
}
