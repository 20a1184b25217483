//! Recordings, which store all of a run's model responses in one file so that the run can be replayed offline.
//!
//! A recording is created from a run directory or a copy of one, and is read by [`playback`].
//!
//! The format is JSON Lines. The first line is a [`RecordingHeader`], with the format version, the run, the model, the data set
//! and the session settings.
//!
//! Each subsequent line is one model call. Calls are ordered by problem and then by their position in the session. The
//! fields are the problem's `source_id` and `position`, `sample` (0-based, omitted if 0), `speaker`, `round`, `ask`,
//! `model`, `prompt` (the SHA-256 of the new user message only), `reply`, `reasoning`, `finish`, `usage` and
//! `duration_ms`. An answer that only raised the token limit has no line, and its usage is added to that of its repeat.
//!
//! If a session ended because a call got no response, an extra line identifies the problem and gives the reason in
//! `unanswered`. Readers ignore unknown fields.

pub mod playback;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::run::benchmark::ComparatorOrigin;
use roundhouse_proto::{
    Completion, Digest, ExtractionRule, ExtractionVersion, FinalChoice, FinishReason, GenerationMethod,
    Remark, RepeatRules, Sampling, SessionSettings, Speaker, StopReason, TesterMode, Usage, is_default,
    old_sentences,
};
use roundhouse_storage::new_file::NewFile;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use super::run_dir::ProblemReader;
use super::run_dir::error::RunDirError;
use super::run_dir::name::check_sample;
use super::session::TRANSCRIPT_FILE;
use super::summary::{SUMMARY_FILE, SummaryError, SummaryFile};
use crate::model::provenance::RECORDED_PREFIX;
use crate::model::summary::SCHEMA_VERSION;

/// The format version that is written. Earlier versions have the same form, with fewer settings.
pub const FORMAT_VERSION: u64 = 3;

/// The first line of a recording.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordingHeader {
    /// The format version.
    #[serde(rename = "roundhouse_recording")]
    pub version: u64,
    /// The id of the recorded run.
    pub run_id: String,
    /// The model that produced the responses.
    pub model: String,
    /// The model overrides for individual speakers (analyst, coder or tester). Each takes precedence over `model`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub model_for: BTreeMap<Speaker, String>,
    /// The published wording of the prompts, if they had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wording: Option<String>,
    /// Who had chosen how outputs were compared.
    #[serde(default, skip_serializing_if = "is_default")]
    pub comparator_origin: ComparatorOrigin,
    /// The data set.
    pub data_set: RecordedDataSet,
    /// The session settings.
    pub settings: RecordedSettings,
}

/// The data set of a recorded run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedDataSet {
    /// The name shown in reports.
    pub name: String,
    /// The SHA-256 of the data set's file.
    pub sha256: Digest,
}

/// The settings that affect a session's calls and programs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordedSettings {
    /// The collaboration method.
    pub method: GenerationMethod,
    /// The maximum number of coder turns.
    pub max_rounds: u32,
    /// What the tester is asked to do.
    pub tester: TesterMode,
    /// The rule that chose the final program.
    pub final_program: FinalChoice,
    /// The sampling parameters of calls.
    pub sampling: Sampling,
    /// The rules for repeating a call after an unusable response.
    #[serde(default, skip_serializing_if = "is_default")]
    pub repeat_rules: RepeatRules,
    /// The limit to which the run raised the calls of a model that reasons.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reasoning_max_tokens: Option<u32>,
    /// Whether missing imports and a missing call to `main()` were added to programs.
    pub patch: bool,
    /// The output comparator for the tests that run between rounds.
    pub comparator: String,
    /// The stop sequences, if the model was a base model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion: Option<Completion>,
    /// The rule that selects which part of a response is judged.
    #[serde(default, skip_serializing_if = "ExtractionRule::is_usual")]
    pub extraction: ExtractionRule,
    /// The version of the code that finds that part.
    #[serde(default, skip_serializing_if = "is_default")]
    pub extraction_version: ExtractionVersion,
}

impl RecordedSettings {
    /// Extracts the recorded settings from a session's settings.
    pub fn from_session(session: &SessionSettings) -> Self {
        Self {
            method: session.method,
            max_rounds: session.max_rounds,
            tester: session.tester,
            final_program: session.final_choice,
            sampling: session.sampling,
            repeat_rules: session.repeat_rules,
            reasoning_max_tokens: session.raised_limit(),
            patch: session.patch,
            comparator: session.comparator.to_string(),
            completion: session.completion.clone(),
            extraction: session.extraction,
            extraction_version: session.extraction_version,
        }
    }
}

/// A recording's header and sessions, before the calls are read from the transcripts.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordingPlan {
    head: RecordingHeader,
    sessions: Vec<SessionHeader>,
}

/// One session of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct SessionHeader {
    /// The problem's directory name.
    #[serde(skip)]
    name: String,
    source_id: String,
    position: u32,
    #[serde(skip_serializing_if = "is_default")]
    sample: u32,
    #[serde(skip)]
    unanswered: Option<StopReason>,
}

/// Counts of what a recording contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordingStats {
    /// The number of recorded calls.
    pub calls: usize,
    /// The number of finished sessions. Unfinished sessions are not recorded.
    pub sessions: usize,
    /// The number of unfinished sessions.
    pub open: usize,
}

/// Why a recording cannot be written.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum RecordingError {
    /// A transcript cannot be read.
    #[error(transparent)]
    Problem(#[from] RunDirError),
    /// The recording file cannot be written.
    #[error("write the recording `{}`", path.display())]
    Write { path: PathBuf, source: io::Error },
    /// One of the run's files cannot be read.
    #[error("read `{}`", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// summary.json is malformed.
    #[error("read `{}`", path.display())]
    Summary {
        path: PathBuf,
        source: serde_json::Error,
    },
    /// A newer release wrote summary.json.
    #[error(
        "`{}` has schema version {found}, but this release supports versions up to {SCHEMA_VERSION}",
        path.display()
    )]
    Newer { path: PathBuf, found: u64 },
    /// A problem name in summary.json points outside the run directory.
    #[error("`{}` contains the problem name `{name}`, which is not a valid directory name", path.display())]
    Name { path: PathBuf, name: String },
    /// A line of a transcript is malformed.
    #[error("read `{}`, line {line}", path.display())]
    Transcript {
        path: PathBuf,
        /// The 1-based line number.
        line: usize,
        source: serde_json::Error,
    },
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> RecordingError {
    |source| RecordingError::Read {
        path: path.to_owned(),
        source,
    }
}

fn unwritable(path: &Path) -> impl Fn(io::Error) -> RecordingError + Copy {
    |source| RecordingError::Write {
        path: path.to_owned(),
        source,
    }
}

/// Checks that a recording can be written to `file`. Call this before the run incurs any cost.
///
/// # Errors
/// Fails if `file` exists and is not a regular file, or if it cannot be created.
pub fn check(file: &Path) -> Result<(), RecordingError> {
    NewFile::create(file).map(drop).map_err(unwritable(file))
}

/// Writes a recording from a run directory or a copy of one.
///
/// # Errors
/// Fails if summary.json or a transcript cannot be read, or if `file` cannot be written. Any existing file is left
/// intact.
pub fn write(run_dir: &Path, file: &Path) -> Result<RecordingStats, RecordingError> {
    RecordingPlan::from_summary_file(run_dir)?.write(run_dir, file)
}

impl RecordingPlan {
    /// Plans a recording of a run that this process executed. `summary` is `None` if the run was interrupted.
    pub fn for_run(spec: &RunSpec, summary: Option<&RunSummary>) -> Self {
        let session = &spec.session;
        let settings = RecordedSettings::from_session(session);
        let head = RecordingHeader {
            version: FORMAT_VERSION,
            run_id: spec.run.to_string(),
            model: own_name(&session.model),
            model_for: own_names(&session.model_for),
            wording: spec.data_set.benchmark.wording.clone(),
            comparator_origin: spec.data_set.benchmark.comparator_origin,
            data_set: RecordedDataSet {
                name: spec.data_set.name.clone(),
                sha256: spec.data_set.sha256,
            },
            settings,
        };

        let sessions = spec.problems.iter().enumerate().map(|(index, problem)| {
            let generation = summary
                .and_then(|summary| summary.problems.get(index))
                .and_then(|problem| problem.generation.as_ref());
            SessionHeader {
                name: problem.name.clone(),
                source_id: problem.source_id.clone(),
                position: spec.data_set.row_of(problem),
                sample: problem.sample,
                unanswered: generation.and_then(|generation| unanswered(generation.stop_reason)),
            }
        });

        Self {
            head,
            sessions: sessions.collect(),
        }
    }

    fn from_summary_file(run_dir: &Path) -> Result<Self, RecordingError> {
        let path = run_dir.join(SUMMARY_FILE);
        let text = fs::read(&path).map_err(unreadable(&path))?;
        Self::from_summary(&path, &text)
    }

    fn from_summary(path: &Path, text: &[u8]) -> Result<Self, RecordingError> {
        let path = || path.to_owned();
        let shape = |source| RecordingError::Summary { path: path(), source };

        let file: SummaryFile = SummaryFile::parse(text).map_err(|error| match error {
            SummaryError::Shape(source) => shape(source),
            SummaryError::Newer { found } => RecordingError::Newer { path: path(), found },
        })?;
        let comparator_origin = file.summary.rules().comparator_origin;
        let provenance = serde_json::to_value(&file.summary.provenance).map_err(shape)?;
        let wording = provenance
            .pointer("/data_set/benchmark/wording")
            .and_then(Value::as_str);
        let wording = wording.map(str::to_owned);
        let provenance: RecordedProvenance = serde_json::from_value(provenance).map_err(shape)?;

        let mut sessions = Vec::new();
        for result in file.results {
            if check_sample(&result.name, result.sample).is_err() {
                return Err(RecordingError::Name {
                    path: path(),
                    name: result.name.escape_debug().to_string(),
                });
            }

            let stop_reason: Option<StopReason> = match result.stop_reason {
                Some(name) => Some(serde_json::from_value(Value::String(name)).map_err(shape)?),
                None => None,
            };
            sessions.push(SessionHeader {
                name: result.name,
                source_id: result.source_id,
                position: result.position,
                sample: result.sample,
                unanswered: stop_reason.and_then(unanswered),
            });
        }

        Ok(Self {
            head: RecordingHeader {
                version: FORMAT_VERSION,
                run_id: file.summary.run_id,
                model: own_name(&provenance.model),
                model_for: own_names(&provenance.model_for),
                wording,
                comparator_origin,
                data_set: provenance.data_set,
                settings: provenance.settings,
            },
            sessions,
        })
    }

    /// Writes the recording, with the calls from the transcripts in `run_dir`.
    ///
    /// # Errors
    /// Fails if a transcript cannot be read or `file` cannot be written. Any existing file is left intact.
    pub fn write(&self, run_dir: &Path, file: &Path) -> Result<RecordingStats, RecordingError> {
        let failed = unwritable(file);
        let mut out = BufWriter::new(NewFile::create(file).map_err(failed)?);
        write_line(&mut out, &self.head).map_err(failed)?;

        let files = ProblemReader::open(run_dir)?;
        let mut written = RecordingStats::default();
        for session in &self.sessions {
            let path = run_dir.join(&session.name).join(TRANSCRIPT_FILE);
            let Some(transcript) = files.text(&session.name, TRANSCRIPT_FILE)? else {
                written.open += 1;
                continue;
            };
            written.sessions += 1;

            let mut set_aside_usage = None;
            for (line, text) in (1..).zip(transcript.lines()) {
                let mut call: TranscriptCall =
                    serde_json::from_str(text).map_err(|source| RecordingError::Transcript {
                        path: path.clone(),
                        line,
                        source,
                    })?;
                call.usage = call
                    .usage
                    .into_iter()
                    .chain(set_aside_usage.take())
                    .reduce(Usage::plus);
                if call.is_set_aside() {
                    set_aside_usage = call.usage;
                    continue;
                }

                let speaker_model = self.head.model_for.get(&call.speaker);
                call.model = speaker_model.unwrap_or(&self.head.model).clone();

                write_line(&mut out, &RecordingLine { session, rest: call }).map_err(failed)?;
                written.calls += 1;
            }

            if let Some(reason) = session.unanswered {
                let rest = json!({"unanswered": reason});
                write_line(&mut out, &RecordingLine { session, rest }).map_err(failed)?;
            }
        }

        let file = out.into_inner().map_err(|error| failed(error.into_error()))?;
        file.finish().map_err(failed)?;
        Ok(written)
    }
}

/// The fields of a transcript line that go into a recording.
#[derive(Serialize, Deserialize)]
struct TranscriptCall {
    speaker: Speaker,
    round: u32,
    ask: u32,
    #[serde(skip_deserializing)]
    model: String,
    #[serde(serialize_with = "as_digest")]
    prompt: String,
    reply: String,
    reasoning: Option<String>,
    finish: FinishReason,
    usage: Option<Usage>,
    duration_ms: u64,
    #[serde(default, skip_serializing)]
    remarks: Vec<String>,
    #[serde(default, skip_serializing)]
    typed_remarks: Option<Vec<Remark>>,
}

impl TranscriptCall {
    /// Whether the answer was set aside, and its call was made again.
    fn is_set_aside(&self) -> bool {
        match &self.typed_remarks {
            Some(remarks) => remarks.iter().any(Remark::sets_aside),
            None => self
                .remarks
                .iter()
                .any(|sentence| old_sentences::remark(sentence).sets_aside()),
        }
    }
}

fn as_digest<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    Digest::compute(text.as_bytes()).serialize(serializer)
}

/// A recording line other than the header. The fields that identify the session come first, then the line's own.
#[derive(Serialize)]
struct RecordingLine<'a, T> {
    #[serde(flatten)]
    session: &'a SessionHeader,
    #[serde(flatten)]
    rest: T,
}

/// The provenance fields that are copied from summary.json into a recording. They keep the same keys.
#[derive(Deserialize)]
struct RecordedProvenance {
    model: String,
    #[serde(default)]
    model_for: BTreeMap<Speaker, String>,
    data_set: RecordedDataSet,
    #[serde(flatten)]
    settings: RecordedSettings,
}

/// Returns `reason` if it means that the session ended because a call got no response, and `None` otherwise.
fn unanswered(reason: StopReason) -> Option<StopReason> {
    match reason {
        StopReason::ContextLimit | StopReason::Budget => Some(reason),
        StopReason::Passed
        | StopReason::RoundLimit
        | StopReason::Unchanged
        | StopReason::NoCode
        | StopReason::NoCases
        | StopReason::Refused
        | StopReason::Truncated
        | StopReason::Disputed
        | StopReason::Given
        | StopReason::Answered => None,
    }
}

/// Strips the replay prefix from a model name.
fn own_name(model: &str) -> String {
    model.trim_prefix(RECORDED_PREFIX).to_owned()
}

fn own_names(models: &BTreeMap<Speaker, String>) -> BTreeMap<Speaker, String> {
    models
        .iter()
        .map(|(speaker, model)| (*speaker, own_name(model)))
        .collect()
}

fn write_line(out: &mut impl Write, line: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, line)?;
    out.write_all(b"\n")
}

#[cfg(test)]
mod tests;
