//! Loads a recording for replay and looks up each problem's responses.
//!
//! All lines are validated before the run starts, so that a malformed line cannot abort a session partway through.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use roundhouse_core::run::RunSpec;
use roundhouse_proto::run::benchmark::ComparatorOrigin;
use roundhouse_proto::text::decode_stream;
use roundhouse_proto::wire::{CALLS_MAX, TEXT_MAX_BYTES};
use roundhouse_proto::{Digest, ProblemSpec, RecordedCall, Recording, Speaker, StopReason};
use roundhouse_text::line::one_line;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::{FORMAT_VERSION, RecordedSettings, RecordingHeader, unanswered};
use crate::model::measurement::Measurement;
use crate::model::provenance::{ProgramOrigin, RECORDED_PREFIX};
use crate::model::settings::FlagForm;

/// The maximum size of a line. It is large enough for the longest reply and reasoning, even after escaping.
const LINE_BYTES_MAX: u64 = 128 << 20;
/// The maximum size of a recording.
const FILE_BYTES_MAX: u64 = 4 << 30;
/// The maximum length, in characters, of a value quoted in an error.
const FOUND_CHARS_MAX: usize = 40;
/// The field that appears only in the first line.
const VERSION_FIELD: &str = "roundhouse_recording";

/// A recording loaded for replay.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadedRecording {
    head: RecordingHeader,
    /// The sessions, keyed by source id and sample number.
    sessions: BTreeMap<(String, u32), PlaybackSession>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PlaybackSession {
    position: u32,
    recording: Recording,
}

/// Why a recording cannot be replayed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum PlaybackError {
    /// The file cannot be read.
    #[error("read the recording `{}`", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file is too large.
    #[error("read the recording `{}`: it has more than {FILE_BYTES_MAX} bytes", path.display())]
    TooLarge { path: PathBuf },
    /// The file is not a recording.
    #[error("`{}` is not a recording: its first line has no `{VERSION_FIELD}`", path.display())]
    Foreign { path: PathBuf },
    /// The file was written by a newer release.
    #[error(
        "the recording `{}` has version {found}, but this release supports versions up to {FORMAT_VERSION}",
        path.display()
    )]
    Newer { path: PathBuf, found: u64 },
    /// A line is malformed.
    #[error("read the recording `{}`, line {line}: {why}", path.display())]
    Line {
        path: PathBuf,
        /// The 1-based line number.
        line: usize,
        why: LineError,
    },
}

/// Why a line is malformed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum LineError {
    /// The line is too long.
    #[error("expected at most {LINE_BYTES_MAX} bytes")]
    TooLong,
    /// The line is not a JSON object.
    #[error("expected a JSON object: {why}")]
    NoObject { why: String },
    /// A field is missing or invalid.
    #[error("field `{field}`: expected {expected}, found {found}")]
    Field {
        field: &'static str,
        expected: &'static str,
        found: String,
    },
    /// The same call is recorded twice.
    #[error("{speaker}, round {round}, ask {ask} of `{source_id}` is already recorded in an earlier line")]
    Again {
        source_id: String,
        speaker: Speaker,
        round: u32,
        ask: u32,
    },
    /// A session has too many calls.
    #[error("`{source_id}` has more than {CALLS_MAX} calls")]
    ManyCalls { source_id: String },
}

impl PlaybackError {
    /// Suggests a next step to the user.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Foreign { .. } => {
                Some("create a recording with `coordinator run --record FILE`".to_owned())
            }
            Self::Newer { .. } => Some("use the release that wrote it, or a newer one".to_owned()),
            Self::Line { .. } => Some("record the run again, or remove the line".to_owned()),
            Self::Read { .. } | Self::TooLarge { .. } => None,
        }
    }
}

fn unreadable(path: &Path) -> impl Fn(io::Error) -> PlaybackError {
    |source| PlaybackError::Read {
        path: path.to_owned(),
        source,
    }
}

fn malformed(path: &Path, line: usize) -> impl Fn(LineError) -> PlaybackError {
    move |why| PlaybackError::Line {
        path: path.to_owned(),
        line,
        why,
    }
}

impl LoadedRecording {
    /// Reads a recording and validates every line.
    ///
    /// # Errors
    /// The error identifies the file, the line, the field and the expected value.
    pub fn read(path: &Path) -> Result<Self, PlaybackError> {
        let file = File::open(path).map_err(unreadable(path))?;
        if file.metadata().map_err(unreadable(path))?.len() > FILE_BYTES_MAX {
            return Err(PlaybackError::TooLarge {
                path: path.to_owned(),
            });
        }

        let text = decode_stream(file.take(FILE_BYTES_MAX)).map_err(unreadable(path))?;
        Self::parse(path, BufReader::new(text))
    }

    fn parse(path: &Path, mut text: impl BufRead) -> Result<Self, PlaybackError> {
        let head = match read_line(&mut text, path, 1) {
            Ok(Some(head)) => head,
            Ok(None) | Err(PlaybackError::Line { .. }) => Map::new(),
            Err(error) => return Err(error),
        };
        let mut playback = Self {
            head: read_head(path, head)?,
            sessions: BTreeMap::new(),
        };

        let mut line = 2;
        while let Some(object) = read_line(&mut text, path, line)? {
            if !object.is_empty() {
                playback.add(object).map_err(malformed(path, line))?;
            }
            line += 1;
        }

        Ok(playback)
    }

    fn add(&mut self, mut line: Map<String, Value>) -> Result<(), LineError> {
        let fields = &mut line;
        let source_id: String = take(fields, "source_id", "a text")?;
        let position = take(fields, "position", POSITIVE)?;
        let sample = take_optional(fields, "sample", "a whole number from 0")?.unwrap_or(0);

        let session = self.sessions.entry((source_id.clone(), sample)).or_default();
        session.position = position;
        let recording = &mut session.recording;

        if fields.contains_key("unanswered") {
            recording.unanswered = Some(take_unanswered(fields)?);
            return Ok(());
        }

        let call = take_call(fields)?;
        let turn = |call: &RecordedCall| (call.speaker, call.round, call.ask);
        if recording.calls.iter().any(|other| turn(other) == turn(&call)) {
            return Err(LineError::Again {
                source_id,
                speaker: call.speaker,
                round: call.round,
                ask: call.ask,
            });
        }
        if recording.calls.len() == CALLS_MAX {
            return Err(LineError::ManyCalls { source_id });
        }

        recording.calls.push(call);
        Ok(())
    }

    /// Returns the recorded model's name as shown in reports, with [`RECORDED_PREFIX`] prepended.
    pub fn model(&self) -> String {
        shown(&self.head.model)
    }

    /// Returns the model overrides for the analyst, coder and tester, each with the replay prefix.
    pub fn model_for(&self) -> BTreeMap<Speaker, String> {
        let models = self.head.model_for.iter();
        models.map(|(speaker, model)| (*speaker, shown(model))).collect()
    }

    /// Returns the published wording that the recorded prompts had.
    pub fn wording(&self) -> Option<&str> {
        self.head.wording.as_deref()
    }

    /// Whether the recorded run compared outputs by today's defaults, which include statement rules.
    pub fn had_default_rules(&self) -> bool {
        self.head.comparator_origin == ComparatorOrigin::Benchmark
    }

    /// The settings of the recorded sessions.
    pub fn settings(&self) -> &RecordedSettings {
        &self.head.settings
    }

    /// Returns the SHA-256 of the recorded data set.
    pub fn data_set(&self) -> Digest {
        self.head.data_set.sha256
    }

    /// Returns the number of samples per problem.
    pub fn samples(&self) -> u32 {
        let last = self.sessions.keys().map(|(_, sample)| *sample).max();
        last.map_or(1, |last| last.saturating_add(1))
    }

    /// Returns the recorded responses for `sample`, keyed by problem position. `problems` lists the data set's
    /// positions and ids. Problems are matched by id. If a recorded id is not in the data set, its responses are
    /// matched by position instead.
    pub fn answers(&self, problems: &[(u32, &str)], sample: u32) -> BTreeMap<u32, &Recording> {
        let ids: BTreeSet<&str> = problems.iter().map(|(_, id)| *id).collect();
        let mut renamed = BTreeMap::new();
        for ((id, recorded_sample), session) in &self.sessions {
            if *recorded_sample == sample && !ids.contains(id.as_str()) {
                renamed.insert(session.position, &session.recording);
            }
        }

        let answer = |&(position, id): &(u32, &str)| match self.sessions.get(&(id.to_owned(), sample)) {
            Some(session) => Some((position, &session.recording)),
            None => Some((position, *renamed.get(&position)?)),
        };
        problems.iter().filter_map(answer).collect()
    }

    /// Returns the warnings for a run that replays this recording. They explain that the run does not measure a model,
    /// and say which results may differ from the recorded run.
    pub fn warnings(&self, spec: &RunSpec) -> Vec<String> {
        let model = one_line(&self.head.model, FOUND_CHARS_MAX);
        let mut warnings = vec![format!(
            "`{RECORDED_PREFIX}` is not a model: it replays the answers of `{model}` in run {}, so nothing \
             new is measured",
            one_line(&self.head.run_id, FOUND_CHARS_MAX)
        )];

        if spec.data_set.sha256 != self.head.data_set.sha256 {
            warnings.push(format!(
                "the problems differ from those of the recording, whose data set has the SHA-256 {}",
                self.head.data_set.sha256
            ));
        }

        let settings_of = |settings: &RecordedSettings| {
            Measurement::from_provenance(settings, ProgramOrigin::Model, Value::Null)
        };
        let here = settings_of(&RecordedSettings::from_session(&spec.session));
        let recorded = settings_of(&self.head.settings);
        for difference in recorded.differences(&here) {
            // The value of a switch such as `--no-patch` would read as its opposite.
            let flag = match difference.setting {
                Some(setting) if setting.reproduce != FlagForm::Switch => setting.flag(),
                Some(_) | None => difference.name,
            };
            let here = difference.now;
            let recorded = one_line(&difference.earlier, FOUND_CHARS_MAX);
            warnings.push(format!(
                "`{flag}` is `{here}`, but was `{recorded}` in the recording, so the result can differ"
            ));
        }

        let empty_recording = Digest::compute(&Recording::default().to_bytes());
        let is_unknown = |problem: &&ProblemSpec| problem.recording == Some(empty_recording);
        let mut unknown = spec.problems.iter().filter(is_unknown);
        if let Some(first) = unknown.next() {
            warnings.push(format!(
                "the recording has no answers for {} of {} problems, such as `{}`; these problems will end \
                 as errors",
                1 + unknown.count(),
                spec.problems.len(),
                one_line(&first.name, FOUND_CHARS_MAX)
            ));
        }

        warnings
    }
}

const POSITIVE: &str = "a whole number from 0";
const DIGEST: &str = "64 hexadecimal digits";

fn shown(model: &str) -> String {
    format!("{RECORDED_PREFIX}{model}")
}

/// Reads the next line, whose number is `line`. Returns `None` at EOF, and an empty object for a blank line.
fn read_line(
    text: impl BufRead,
    path: &Path,
    line: usize,
) -> Result<Option<Map<String, Value>>, PlaybackError> {
    let mut bytes = Vec::new();
    text.take(LINE_BYTES_MAX + 1)
        .read_until(b'\n', &mut bytes)
        .map_err(unreadable(path))?;

    if bytes.is_empty() {
        return Ok(None);
    }
    if bytes.trim_ascii().is_empty() {
        return Ok(Some(Map::new()));
    }
    object(&bytes).map(Some).map_err(malformed(path, line))
}

fn object(line: &[u8]) -> Result<Map<String, Value>, LineError> {
    if line.len() as u64 > LINE_BYTES_MAX {
        return Err(LineError::TooLong);
    }

    let line = line.trim_prefix("\u{feff}".as_bytes());
    serde_json::from_slice(line).map_err(|error| LineError::NoObject {
        why: error.to_string(),
    })
}

fn read_head(path: &Path, mut head: Map<String, Value>) -> Result<RecordingHeader, PlaybackError> {
    let Some(version) = head.get(VERSION_FIELD).and_then(Value::as_u64) else {
        return Err(PlaybackError::Foreign {
            path: path.to_owned(),
        });
    };
    if version > FORMAT_VERSION {
        return Err(PlaybackError::Newer {
            path: path.to_owned(),
            found: version,
        });
    }

    take_header(&mut head, version).map_err(malformed(path, 1))
}

fn take_header(fields: &mut Map<String, Value>, version: u64) -> Result<RecordingHeader, LineError> {
    Ok(RecordingHeader {
        version,
        run_id: take(fields, "run_id", "a text")?,
        model: take(fields, "model", "a text")?,
        model_for: take_optional(fields, "model_for", "models by `analyst`, `coder` or `tester`")?
            .unwrap_or_default(),
        wording: take_optional(fields, "wording", "a text")?,
        comparator_origin: take_optional(fields, "comparator_origin", "`benchmark` or `flag`")?
            .unwrap_or_default(),
        data_set: take(fields, "data_set", "`name` and `sha256`")?,
        settings: take(
            fields,
            "settings",
            "`method`, `max_rounds`, `tester`, `final_program`, `sampling`, `patch` and `comparator`",
        )?,
    })
}

fn take_unanswered(fields: &mut Map<String, Value>) -> Result<StopReason, LineError> {
    const EXPECTED: &str = "`context_limit` or `budget`";

    let value = fields.get("unanswered").cloned().unwrap_or_default();
    let reason: StopReason = take(fields, "unanswered", EXPECTED)?;
    unanswered(reason).ok_or_else(|| field("unanswered", EXPECTED, &value))
}

fn take_call(fields: &mut Map<String, Value>) -> Result<RecordedCall, LineError> {
    let prompt: String = take(fields, "prompt", DIGEST)?;

    Ok(RecordedCall {
        speaker: take(fields, "speaker", "`analyst`, `coder` or `tester`")?,
        round: take(fields, "round", POSITIVE)?,
        ask: take(fields, "ask", POSITIVE)?,
        prompt: prompt
            .parse()
            .map_err(|_| field("prompt", DIGEST, &Value::String(prompt)))?,
        reply: text(fields, "reply")?,
        reasoning: match fields.get("reasoning") {
            None | Some(Value::Null) => None,
            Some(_) => Some(text(fields, "reasoning")?),
        },
        finish: take(fields, "finish", "`stop`, `length` or `content_filter`")?,
        usage: take_optional(
            fields,
            "usage",
            "`input`, `cached_input`, `output` and `reasoning` as whole numbers",
        )?,
    })
}

fn field(field: &'static str, expected: &'static str, found: &Value) -> LineError {
    LineError::Field {
        field,
        expected,
        found: format!("`{}`", one_line(&found.to_string(), FOUND_CHARS_MAX)),
    }
}

fn take<T: DeserializeOwned>(
    fields: &mut Map<String, Value>,
    name: &'static str,
    expected: &'static str,
) -> Result<T, LineError> {
    let Some(value) = fields.remove(name) else {
        return Err(LineError::Field {
            field: name,
            expected,
            found: "nothing".to_owned(),
        });
    };
    T::deserialize(&value).map_err(|_| field(name, expected, &value))
}

fn take_optional<T: DeserializeOwned>(
    fields: &mut Map<String, Value>,
    name: &'static str,
    expected: &'static str,
) -> Result<Option<T>, LineError> {
    match fields.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(_) => take(fields, name, expected).map(Some),
    }
}

/// Extracts a string field that must be short enough to send to a worker.
fn text(fields: &mut Map<String, Value>, name: &'static str) -> Result<String, LineError> {
    const EXPECTED: &str = "a text of at most 8 MiB";
    const { assert!(TEXT_MAX_BYTES == 8 << 20, "what the error says") };

    let text: String = take(fields, name, EXPECTED)?;
    if text.len() > TEXT_MAX_BYTES {
        return Err(field(name, EXPECTED, &Value::String(text)));
    }
    Ok(text)
}

#[cfg(test)]
mod tests;
