//! Exports a run directory to the formats of other tools.
//!
//! An export reads summary.json, the ledger and each problem's statement and transcript, and never writes to the run
//! directory. A sample without a verdict is never presented as a wrong answer, and every format indicates when the run
//! is unfinished.

mod every_eval_ever;
mod inspect;
pub mod samples;
mod table;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::Usage;
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::files::ledger::LEDGER_FILE;
use crate::files::run_dir::ProblemReader;
use crate::files::run_dir::error::RunDirError;
use crate::files::session::{STATEMENT_FILE, TRANSCRIPT_FILE};
use crate::files::stage;
use crate::files::summary::{SUMMARY_FILE, SummaryError, SummaryFile};
use crate::model::caveat::Caveat;
use crate::model::provenance::Provenance;
use crate::model::run_data::RunData;
use crate::model::subject::RunSubject;
use crate::model::summary::{ProblemResult, SummaryDocument};

/// An export format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum ExportFormat {
    /// The `samples.jsonl` format used by human-eval and EvalPlus.
    Samples,
    /// A table for spreadsheets.
    Csv,
    /// The same table as `Csv`, in a format for data frames.
    Parquet,
    /// Inspect's evaluation log, version 2.
    Inspect,
    /// The Every Eval Ever schema, version 0.3.0.
    EveryEvalEver,
}

/// Why a run cannot be exported.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
#[error("{}", self.diagnostic())]
pub enum ExportError {
    /// A file cannot be read.
    Read { path: PathBuf, source: io::Error },
    /// A problem's file cannot be read.
    #[error(transparent)]
    Problem(#[from] RunDirError),
    /// summary.json cannot be read.
    #[error(transparent)]
    Summary(#[from] SummaryError),
    /// A file does not have the expected structure.
    Shape {
        path: PathBuf,
        source: serde_json::Error,
    },
    /// The format needs verdicts, and the run has none.
    Unjudged,
    /// The format has a score, or gets one from its readers, and the run is a later stage of a baseline.
    LaterStage,
    /// The table cannot be written.
    Parquet(#[from] parquet::errors::ParquetError),
}

impl Diagnose for ExportError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Read { path, .. } | Self::Shape { path, .. } => {
                Diagnostic::new(format!("read `{}`", path.display()))
            }
            Self::Problem(error) => Diagnostic::new(error),
            Self::Summary(error) => Diagnostic::new(error),
            Self::Unjudged => {
                Diagnostic::new("the run is not judged yet, so only `--to samples` can export it")
                    .hint("judge it with `coordinator evaluate --run RUN_DIR`")
            }
            Self::LaterStage => {
                stage::refusal().hint("export these samples with `--to csv` or `--to parquet`")
            }
            Self::Parquet(_) => Diagnostic::new("write the table"),
        }
    }
}

/// A run that is being exported.
struct ExportedRun {
    summary: SummaryDocument,
    results: Vec<ProblemResult>,
    files: ProblemReader,
}

/// A call in a transcript.
#[derive(Deserialize)]
struct ExportedCall {
    system: Option<String>,
    prompt: String,
    reply: String,
    reasoning: Option<String>,
    finish: Option<String>,
    speaker: Option<String>,
    /// Present only if the speakers have different models.
    model: Option<String>,
    #[serde(default)]
    duration_ms: u64,
    usage: Option<Usage>,
}

/// The output of an export: a main file, and optionally a second file that the main one refers to.
#[derive(Debug)]
pub struct ExportOutput {
    /// The content of the main file.
    pub main: Bytes,
    /// The relative path at which the receiving tool looks for the main file.
    pub path: PathBuf,
    /// The name suffix and content of the second file.
    pub second: Option<(&'static str, Bytes)>,
    /// Warnings that the user should see before sharing the files.
    pub warnings: Vec<String>,
}

/// The options for an export.
#[derive(Clone, Copy, Debug)]
pub struct ExportRequest<'a> {
    /// The format to write.
    pub format: ExportFormat,
    /// The current Unix time.
    pub now_s: u64,
    /// The organisation that made the model, if the user specified it.
    pub developer: Option<&'a str>,
}

/// Exports the run in `run_dir`.
///
/// # Errors
/// Fails if one of the run's files cannot be read.
pub fn export(run_dir: &Path, request: ExportRequest<'_>) -> Result<ExportOutput, ExportError> {
    let path = run_dir.join(SUMMARY_FILE);
    let bytes = fs::read(&path).map_err(|source| ExportError::Read { path, source })?;
    let SummaryFile { summary, results } = SummaryFile::parse(&bytes)?;

    let files = ProblemReader::open(run_dir)?;
    let run = ExportedRun {
        summary,
        results,
        files,
    };

    if run.summary.unjudged && request.format != ExportFormat::Samples {
        return Err(ExportError::Unjudged);
    }
    if run.summary.stage.is_some() && !matches!(request.format, ExportFormat::Csv | ExportFormat::Parquet) {
        return Err(ExportError::LaterStage);
    }

    // Runs from older releases have no ledger.
    let ledger = || fs::read(run_dir.join(LEDGER_FILE)).unwrap_or_default();
    let rows = || RunData::parse(&bytes, &ledger()).map(|data| data.rows);
    let mut exported = match request.format {
        ExportFormat::Samples => samples::export(&run),
        ExportFormat::Csv => ExportOutput::file("results.csv", table::csv(&run, &rows()?)),
        ExportFormat::Parquet => ExportOutput::file("results.parquet", table::parquet(&run, &rows()?)?),
        ExportFormat::Inspect => inspect::export(&run)?,
        ExportFormat::EveryEvalEver => every_eval_ever::export(&run, request)?,
    };

    if let Some(warning) = run.unfinished() {
        exported.warnings.insert(0, warning);
    }
    exported.warnings.extend(run.summary.rules().warning.clone());
    let caveats = run.summary.caveats();
    exported.warnings.extend(
        caveats
            .iter()
            .map(|caveat| caveat.diagnostic(ReportLanguage::En).to_string()),
    );
    Ok(exported)
}

impl ExportOutput {
    fn file(path: impl Into<PathBuf>, main: Bytes) -> Self {
        Self {
            main,
            path: path.into(),
            second: None,
            warnings: Vec::new(),
        }
    }
}

impl ExportedRun {
    fn without_verdict(&self) -> usize {
        self.results.iter().filter(|sample| !sample.is_scored()).count()
    }

    fn copied_samples(&self) -> usize {
        self.results
            .iter()
            .filter(|sample| sample.copied.is_some())
            .count()
    }

    /// Returns a message saying that the run is unfinished, or `None` if every sample has a verdict.
    fn unfinished(&self) -> Option<String> {
        let count = self.without_verdict();
        if count == 0 {
            return None;
        }

        let total = self.results.len();
        Some(format!(
            "the run is unfinished: {count} of {total} samples {} no verdict",
            plural(count, "has", "have")
        ))
    }

    fn data_set(&self) -> &str {
        self.summary
            .data_set()
            .map_or("roundhouse", |data_set| &data_set.name)
    }

    /// Returns the task name, which consists of the data set, its variant and its date range. Scores are comparable if
    /// they have the same task name.
    fn task(&self) -> String {
        let rules = self.summary.rules();
        let mut task = self.data_set().to_owned();

        if let Some(name) = &rules.name
            && let Some((_, variant)) = name.rsplit_once(':')
        {
            task += &format!(" {variant}");
        }
        if let Some(window) = &rules.window {
            let problems = counted(window.problems, "problem");
            task += &format!(" ({} to {}, {problems})", window.since, window.until);
        }

        task
    }

    /// Returns the method that generated the programs, or `None` if the run only judged them.
    fn method(&self) -> Option<&str> {
        let provenance = self.summary.provenance.as_ref()?;
        if ProblemResult::are_given(provenance.origin(), &self.results) {
            return None;
        }

        Some(&provenance.method)
    }

    /// Returns a text from the provenance, or an empty one if the run has no provenance.
    fn recorded(&self, text: fn(&Provenance) -> &str) -> &str {
        self.summary.provenance.as_ref().map_or("", text)
    }

    fn sampling(&self) -> Map<String, Value> {
        self.summary
            .provenance
            .as_ref()
            .map(Provenance::sent_sampling)
            .unwrap_or_default()
    }

    /// Returns the caveats in English, each after its kind, or `None` if the run has none.
    fn caveat_text(&self) -> Option<String> {
        let line = |caveat: &Caveat| {
            format!(
                "{}: {}",
                <&str>::from(caveat.kind),
                caveat.text.line(ReportLanguage::En)
            )
        };
        let lines: Vec<String> = self.summary.caveats().iter().map(line).collect();
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    fn subject(&self) -> RunSubject {
        RunSubject::from_summary(Some(&self.summary))
    }
}

impl ProblemResult {
    /// Returns the problem's id in the data set. Falls back to the problem's name for files written by the earliest
    /// versions.
    fn task(&self) -> &str {
        match self.source_id.as_str() {
            "" => &self.instance_id,
            id => id,
        }
    }

    /// Adds the keys that mark a copy to `object`. They have the names of the table's columns.
    fn with_copy_marks(&self, mut object: Value) -> Value {
        if let Some(copy) = &self.copied {
            object["copied_from"] = copy.payers().into();
            object["copied_tokens"] = copy.tokens.into();
            object["paid_usd"] = copy.paid_usd.into();
        }
        object
    }

    /// Adds the method's belief about the program to `object`, if it is known.
    fn with_belief(&self, mut object: Value) -> Value {
        if let Some(belief) = self.diagnosis.belief {
            object["belief"] = <&str>::from(belief).into();
        }
        object
    }

    fn has_verdict(&self) -> bool {
        self.outcome().has_verdict()
    }

    /// Returns why the sample has no verdict, or `None` if it has one.
    fn failure(&self) -> Option<&str> {
        if self.has_verdict() {
            return None;
        }

        match &self.error {
            Some(error) => Some(&error.message),
            None => Some("the run has not judged this sample"),
        }
    }

    /// Returns the verdict of the first failed test, `AC` if all tests passed, or an empty string if there are no
    /// tests.
    fn verdict(&self) -> &str {
        let failed = self.first_failed().map(|(_, test)| test);
        failed
            .or(self.test_results.first())
            .map_or("", |test| &test.status)
    }

    fn statement(&self, run: &ExportedRun) -> Result<String, ExportError> {
        let statement = run.files.text(&self.instance_id, STATEMENT_FILE)?;
        Ok(statement.unwrap_or_default())
    }

    fn calls(&self, run: &ExportedRun) -> Result<Vec<ExportedCall>, ExportError> {
        let path = run.files.run_dir().join(&self.instance_id).join(TRANSCRIPT_FILE);
        let text = run
            .files
            .text(&self.instance_id, TRANSCRIPT_FILE)?
            .unwrap_or_default();

        let calls: Result<Vec<ExportedCall>, _> = text.lines().map(serde_json::from_str).collect();
        calls.map_err(|source| ExportError::Shape { path, source })
    }
}

fn document(value: &impl Serialize) -> Bytes {
    let text = serde_json::to_string_pretty(value).expect("JSON values can be written as JSON");
    format!("{text}\n").into()
}

/// Formats `values` as JSON Lines. Also escapes three characters that JSON allows unescaped but that Python's
/// `splitlines` treats as line breaks.
fn json_lines(values: impl Iterator<Item = Value>) -> Bytes {
    let mut lines: String = values.map(|value| format!("{value}\n")).collect();
    for end in ['\u{85}', '\u{2028}', '\u{2029}'] {
        lines = lines.replace(end, &format!("\\u{:04x}", u32::from(end)));
    }
    lines.into()
}

#[cfg(test)]
mod tests;
