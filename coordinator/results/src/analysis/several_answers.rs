//! Finds the command that judges a run's answers again, if they may have failed only because several answers are right.

use roundhouse_core::run::{DataSet, ReportLanguage};
use roundhouse_proto::shell::shell_word;

use super::figures::RunStatistics;
use crate::model::failures::SeveralAnswers;
use crate::model::summary::SummaryDocument;

/// Keeps the new score out of a search through the reports in `baseline_outputs`, where it would pass for an official one.
const OUTPUT_DIR: &str = "checked_outputs";

impl SeveralAnswers {
    /// Returns `None` if checkers could not change the score of the run in `run_dir`.
    pub fn find(
        data_set: &DataSet,
        figures: &RunStatistics,
        run_dir: &str,
        lang: ReportLanguage,
    ) -> Option<Self> {
        let rules = &data_set.benchmark;
        let variant = &rules.variant_with_checkers.as_ref()?.name;
        let samples = figures.failures.several_answers;
        if samples == 0 || figures.is_later_stage {
            return None;
        }

        let mut words = vec![
            "coordinator",
            "evaluate",
            "--samples",
            run_dir,
            "--benchmark",
            variant,
        ];
        if !rules.has_own_files {
            words.push("--problems");
            match &data_set.paths[..] {
                [] => words.push(&data_set.path),
                paths => words.extend(paths.iter().map(String::as_str)),
            }
        }
        if !rules.left_out.is_empty() {
            words.push("--skip-unsupported");
        }
        words.extend(["--output-dir", OUTPUT_DIR]);

        let lacks_problems = figures.problems + rules.left_out.len() < data_set.rows as usize;
        if lacks_problems || figures.errors + figures.open > 0 {
            words.push("--partial");
        }
        if lang == ReportLanguage::En {
            words.extend(["--lang", "en"]);
        }

        let quoted: Vec<String> = words.into_iter().map(shell_word).collect();
        Some(Self {
            samples,
            command: quoted.join(" "),
        })
    }

    /// Like [`Self::find`], for the run that `summary` describes.
    pub(crate) fn from_summary(summary: &SummaryDocument, lang: ReportLanguage) -> Option<Self> {
        let run_dir = &summary.provenance.as_ref()?.output;
        Self::find(summary.data_set()?, &summary.figures().figures, run_dir, lang)
    }
}
