//! The existing programs that `coordinator evaluate` judges.

use std::collections::BTreeMap;
use std::fs;

use roundhouse_answers::assembly::CodeAssembler;
use roundhouse_answers::patch::PatchedProgram;
use roundhouse_core::run::RunSpec;
use roundhouse_dataset::samples::{ProgramSample, SampleOptions, SampleSet};
use roundhouse_dataset::{LoadedDataset, RowLayout, UnpackedProblem};
use roundhouse_proto::{AssemblyRules, Comparator, Digest, ProblemSpec};
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::output::export::samples::{problem_hashes, rows_of_summary};
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use super::replies::StoredReplies;
use crate::messages::list::MessageList;
use crate::request::options::RunOptions;
use crate::request::{RunContent, SampleSource};

/// Existing programs to judge instead of a model's answers.
pub struct GivenSamples {
    /// The programs.
    pub samples: SampleSet,
    /// Whether to skip problems that have no sample, instead of reporting an error.
    pub is_partial: bool,
    /// Whether the samples are the finished programs of a run.
    are_assembled: bool,
    /// The replies whose programs replace those of a run.
    replies: Option<StoredReplies>,
    /// See [`SampleSource::former_comparator`].
    former_comparator: Option<Comparator>,
    /// The hash of each problem in the run that the samples come from, by its id.
    answered_problems: BTreeMap<String, Digest>,
}

impl GivenSamples {
    /// Reads the samples for the problems of `loaded`, and adds any warnings about them.
    pub(super) fn read(
        source: &SampleSource,
        options: &RunOptions,
        loaded: &LoadedDataset,
        messages: &mut MessageList,
    ) -> anyhow::Result<Self> {
        let sample_options = SampleOptions {
            language: options.language.or(loaded.info.language),
            limit: options.selection.limit,
            are_replies: options.extraction.is_some(),
        };

        messages.flush();
        let samples = SampleSet::read(&source.path, loaded, sample_options, |text| {
            Ok(rows_of_summary(text)?)
        })?;
        for text in samples.warnings() {
            messages.warning(text);
        }

        let replies = match source.run_content {
            Some(RunContent::Replies) => Some(StoredReplies::open(&source.path, &samples, messages)?),
            Some(RunContent::Programs) | None => None,
        };
        let is_of_run = samples.names_in_run().next().is_some();
        if source.run_content.is_none() && is_of_run {
            warn_of_unknown_run(source, options, messages);
        }

        // A run that keeps its sessions is compared with its source as a whole.
        let mut answered_problems = BTreeMap::new();
        if is_of_run && !source.keeps_sessions {
            let summary = fs::read(source.path.join(SUMMARY_FILE)).or_else(|_| fs::read(&source.path));
            answered_problems = problem_hashes(&summary.unwrap_or_default());
        }

        Ok(Self {
            samples,
            replies,
            are_assembled: source.run_content == Some(RunContent::Programs),
            is_partial: source.is_partial,
            former_comparator: source.former_comparator,
            answered_problems,
        })
    }

    /// Says so if the samples come from a run whose rows had another default than `comparator`.
    pub(super) fn note_changed_default(&self, comparator: Comparator, messages: &mut MessageList) {
        if let Some(former) = self.former_comparator
            && former != comparator
        {
            messages.notice(format!(
                "the default comparator for these rows is now `{comparator}`, so the score may differ from the run's; \
                 to judge like the run, add `--comparator {former}`"
            ));
        }
    }

    /// Warns if the samples come from a run that had other statements or tests than these `problems` of `spec`.
    pub(super) fn warn_of_changed_problems<'p>(
        &self,
        spec: &RunSpec,
        problems: impl ExactSizeIterator<Item = &'p ProblemSpec>,
        messages: &mut MessageList,
    ) {
        let total = problems.len();
        let mut changed = problems.filter(|problem| {
            let answered = self.answered_problems.get(&problem.source_id);
            answered.is_some_and(|hash| *hash != spec.content_of(problem))
        });
        if let Some(first) = changed.next() {
            messages.warning(format!(
                "the statement or the tests are not those of the run in {} of {total} problems, such as `{}`, so the \
                 score may differ from the run's",
                1 + changed.count(),
                one_line(&first.source_id, NAME_CHARS_MAX)
            ));
        }
    }

    /// Assembles a problem's samples in the same way as a model's answers. A sample without a program gives `None`.
    pub(super) fn programs(
        &self,
        unpacked: &UnpackedProblem,
        layout: &RowLayout,
        rules: AssemblyRules<'_>,
    ) -> anyhow::Result<Vec<Option<PatchedProgram>>> {
        let assembler = CodeAssembler::new(rules, &unpacked.problem.task, &unpacked.problem.statement);

        let mut programs = Vec::new();
        for sample in self.samples.for_problem(unpacked, layout)? {
            if let Some(stored) = &self.replies
                && let Some(name) = &sample.name_in_run
                && let Some(replies) = stored.for_sample(name)?
            {
                programs.push(replies.program(&assembler));
            } else {
                programs.push(self.assemble(sample, &assembler));
            }
        }
        Ok(programs)
    }

    fn assemble(&self, sample: ProgramSample, assembler: &CodeAssembler<'_>) -> Option<PatchedProgram> {
        if sample.lacks_program {
            None
        } else if sample.is_final || !sample.added.is_empty() {
            Some(PatchedProgram {
                program: assembler.without_prose(&sample.text).unwrap_or(sample.text),
                added: sample.added,
            })
        } else if sample.is_reply {
            assembler.assemble_reply(&sample.text)
        } else if self.are_assembled {
            Some(assembler.assemble_run_program(&sample.text))
        } else {
            Some(assembler.assemble_sample(&sample.text))
        }
    }
}

/// Says what is lost if a run's programs come without its rules.
fn warn_of_unknown_run(source: &SampleSource, options: &RunOptions, messages: &mut MessageList) {
    if source.path.is_dir() {
        messages.warning("the directory does not record the run's judging flags, so none of them is kept");
    } else {
        messages.note(
            "only the programs are read from this file; to keep the run's judging flags, name its directory",
        );
    }

    if options.extraction.is_some() {
        messages.warning(
            "`--extraction` finds no replies here; it needs a run's directory with the settings and the \
             transcripts",
        );
    }
}
