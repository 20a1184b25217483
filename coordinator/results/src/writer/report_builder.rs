//! Builds summary.json and the reports that are derived from it, one problem at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_proto::{EvaluationReport, ProblemSpec, QuarantineReason};
use serde::de::DeserializeOwned;

use crate::analysis::failures::{SampleFailure, has_failed_import};
use crate::analysis::points::points_of;
use crate::analysis::retry::{passed_public, public_score};
use crate::analysis::summary::{document, result};
use crate::files::blobs::BlobReader;
use crate::files::error::ReportError;
use crate::files::evaluation::evaluation_files;
use crate::files::json::{JsonList, json};
use crate::files::judged::{JudgedProblem, examples_of, report_of};
use crate::files::run_data::RunDataBuilder;
use crate::files::session::NamedFile;
use crate::files::summary::{SUMMARY_FILE, SummaryError, SummaryFile};
use crate::files::{checkpoint, ledger};
use crate::model::run_data::RunData;
use crate::model::summary::{ProblemResult, SummaryDocument};
use crate::output::readable::ReadableReport;

/// Builds the reports of a run, one problem at a time.
pub(crate) struct ReportBuilder<'a> {
    run: &'a RunSummary,
    run_dir: &'a str,
    blobs: &'a dyn BlobReader,
    has_official_score: bool,
    quarantine: BTreeMap<u32, QuarantineReason>,
    /// summary.json. The caller may take its text at any time, since it can be larger than the memory.
    pub(crate) summary: JsonList,
    /// eval_checkpoint.json, whose text may be taken too.
    pub(crate) checkpoint: JsonList,
    readable: ReadableReport,
    overview: RunDataBuilder,
    ledger: Bytes,
}

/// The contents of the reports, apart from any text that was taken earlier.
pub(crate) struct BuiltReports {
    pub(crate) summary: Vec<u8>,
    pub(crate) checkpoint: Vec<u8>,
    pub(crate) readable: String,
    pub(crate) overview: RunData,
    pub(crate) ledger: Bytes,
}

impl<'a> ReportBuilder<'a> {
    /// Begins the reports with the run's statistics. `run_dir` is the run directory's path as the user typed it.
    ///
    /// # Errors
    /// Fails if a blob is missing or malformed, or if the summary does not match the run's spec.
    pub(crate) fn begin(
        run: &'a RunSummary,
        run_dir: &'a str,
        blobs: &'a dyn BlobReader,
    ) -> Result<Self, ReportError> {
        let wanted = run.spec.problems.len();
        let found = run.problems.len();
        if wanted != found {
            return Err(ReportError::Problems { wanted, found });
        }

        let run_dir = run_dir.trim_end_matches('/');
        let mut file = SummaryFile::<()> {
            summary: document(run, run_dir, blobs)?,
            results: Vec::new(),
        };
        let summary = JsonList::begin(SUMMARY_FILE, &file, "results")?;

        file.summary.token_usage.per_problem_details = Vec::new();
        let figures_json = json(SUMMARY_FILE, &file.summary)?;
        let mut figures: SummaryDocument = read_back(&figures_json)?;
        figures.upgrade();
        let figures = Arc::new(figures);
        let ledger = ledger::ledger(run)?;

        Ok(Self {
            run,
            run_dir,
            blobs,
            has_official_score: run.spec.named_scores().has_official,
            quarantine: run.spec.not_judgeable(),
            summary,
            checkpoint: checkpoint::begin(&file.summary)?,
            readable: ReadableReport::new(Arc::clone(&figures)),
            overview: RunDataBuilder::new(figures, &ledger),
            ledger,
        })
    }

    /// Adds the run's next problem, and returns the files of its evaluation.
    ///
    /// # Errors
    /// Fails if a blob is missing or malformed.
    pub(crate) fn add(
        &mut self,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
    ) -> Result<Vec<NamedFile>, ReportError> {
        let run = &self.run.spec;
        let report = report_of(spec, problem, self.blobs)?;
        let failure = SampleFailure::classify(run, spec, problem, report.as_ref());
        let had_failed_import = failure.is_some() && report.as_ref().is_some_and(has_failed_import);
        let points = points_of(spec, problem, report.as_ref());
        let passes_officially = report.as_ref().is_some_and(EvaluationReport::passes_officially);
        let skipped_tests = report.as_ref().map_or(0, EvaluationReport::skipped);

        let examples = examples_of(spec, problem, self.blobs)?;
        let public_report = examples.as_ref().or(report.as_ref());
        let passed_public = passed_public(run, spec, problem, public_report);
        let public_score = public_score(run, spec, public_report, self.blobs);

        let mut judged = report
            .map(|report| JudgedProblem::read(run, spec, &report, self.blobs))
            .transpose()?;
        let entries = match &mut judged {
            Some(judged) => std::mem::take(&mut judged.entries),
            None => Vec::new(),
        };
        let groups = judged.as_ref().map(|judged| judged.evaluation.groups.clone());

        let result = ProblemResult {
            quarantined: self.quarantine.get(&spec.position).map(ToString::to_string),
            points,
            groups: groups.unwrap_or_default(),
            passed_official: self.has_official_score.then_some(passes_officially),
            passed_public,
            public_score,
            had_failed_import,
            skipped_tests,
            failure_cause: failure.as_ref().map(|failure| failure.cause),
            failure_message: failure.map(|failure| failure.message).unwrap_or_default(),
            ..result(self.run, self.run_dir, spec, problem, entries, self.blobs)?
        };

        let text = json(SUMMARY_FILE, &result)?;
        self.summary.push(&text);
        self.checkpoint.push(&checkpoint::entry(&result)?);

        let written = read_back(&text)?;
        self.readable.add(&written);
        self.overview.add(written.into());

        let Some(judged) = &mut judged else {
            return Ok(Vec::new());
        };
        if let Some(examples) = examples {
            judged.add_examples(run, spec, &examples);
        }
        let program = result.code.unwrap_or_default();
        evaluation_files(run, spec, program.as_bytes(), judged, self.blobs)
    }

    /// Ends the reports.
    pub(crate) fn finish(self) -> BuiltReports {
        BuiltReports {
            summary: self.summary.finish(),
            checkpoint: self.checkpoint.finish(),
            readable: self.readable.finish(),
            overview: self.overview.finish(),
            ledger: self.ledger,
        }
    }
}

/// Parses a part of summary.json. REPORT.txt and the overview are built from that text, so that they equal the ones
/// that are later rebuilt from the file.
fn read_back<T: DeserializeOwned>(text: &[u8]) -> Result<T, SummaryError> {
    serde_json::from_slice(text).map_err(SummaryError::Shape)
}

/// Builds the whole reports in memory, discarding the evaluation files.
#[cfg(test)]
pub(crate) fn collect(
    run: &RunSummary,
    run_dir: &str,
    blobs: &dyn BlobReader,
) -> Result<BuiltReports, ReportError> {
    let mut reports = ReportBuilder::begin(run, run_dir, blobs)?;
    for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
        reports.add(spec, problem)?;
    }
    Ok(reports.finish())
}
