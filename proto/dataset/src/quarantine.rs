//! Quarantine files, which list the problems whose accepted solutions fail when Roundhouse judges them. `dataset
//! verify` writes such a file, and `run` and `submit` read it.
//!
//! The file is a JSON object:
//!
//! - `roundhouse_quarantine`: the version of the format, 1
//! - `made_by`: the version of the program that wrote the file
//! - `data_set`: the `name`, `sha256` and number of `rows` of the problems file
//! - `rule`, `limits`, `interpreter`: how the programs were judged
//! - `problems`: a [`QuarantineEntry`] for each problem
//!
//! Readers require `roundhouse_quarantine`, `data_set.sha256`, and each problem's `position`, `source_id` and `kind`.
//! All other fields are optional, so a user can write or edit the file by hand.
//!
//! A quarantine file applies only to the exact data set file that it was made for. The listed positions refer to that
//! file's rows, and another data set file with the same ids may have different tests.

pub mod reason;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};

use roundhouse_proto::text::decode;
use roundhouse_proto::{Digest, Limits, Quarantine, QuarantineReason, QuarantinedProblem, Verdict};
use serde::{Deserialize as _, Serialize};
use serde_json::Value;
use strum::VariantArray;

use crate::{DatasetInfo, ProblemHead};
use roundhouse_text::quote::{plain, quoted};

/// The format version that this program writes, and the newest that it can read.
const FORMAT_VERSION: u64 = 1;
const VERSION_FIELD: &str = "roundhouse_quarantine";
/// The maximum size of a quarantine file that can be read.
const FILE_BYTES_MAX: u64 = 256 << 20;
/// The maximum number of programs that an entry lists as evidence. Any others are counted but not listed.
pub const EVIDENCE_MAX: usize = 10;
/// The maximum length, in characters, of a value quoted in an error.
const FOUND_CHARS_MAX: usize = 80;

/// The contents of a quarantine file to be written.
#[derive(Debug, Serialize)]
pub struct QuarantineReport<'a> {
    #[serde(rename = "roundhouse_quarantine")]
    version: u64,
    made_by: &'static str,
    data_set: DataSet,
    rule: String,
    limits: Limits,
    interpreter: &'a str,
    problems: Vec<QuarantineEntry>,
}

#[derive(Debug, Serialize)]
struct DataSet {
    name: String,
    sha256: Digest,
    rows: u32,
}

/// A problem that cannot be judged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct QuarantineEntry {
    /// The problem's 1-based row number.
    pub position: u32,
    /// The problem's id in the data set.
    pub source_id: String,
    /// Why the problem cannot be judged.
    pub kind: QuarantineReason,
    /// A one-sentence explanation of `kind`.
    pub reason: String,
    /// The number of accepted programs that were judged.
    pub programs: usize,
    /// The number of judged programs that failed.
    pub failing: usize,
    /// The first failing programs, up to [`EVIDENCE_MAX`].
    pub evidence: Vec<QuarantineEvidence>,
}

/// A program that the data set lists as accepted, but that fails when Roundhouse judges it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct QuarantineEvidence {
    /// The program's 0-based index in the row's list of solutions.
    pub program: u32,
    /// The verdict that the program received.
    pub verdict: Verdict,
    /// The 0-based index of the first failed test case.
    pub case: u32,
}

impl<'a> QuarantineReport<'a> {
    /// Creates the report for a data set whose programs were judged under the given rules.
    pub fn new(
        info: &DatasetInfo,
        rule: String,
        limits: Limits,
        interpreter: &'a str,
        problems: Vec<QuarantineEntry>,
    ) -> Self {
        Self {
            version: FORMAT_VERSION,
            made_by: env!("CARGO_PKG_VERSION"),
            data_set: DataSet {
                name: info.layout.title.clone(),
                sha256: info.sha256,
                rows: info.rows,
            },
            rule,
            limits,
            interpreter,
            problems,
        }
    }

    /// Returns the number of problems of each kind, omitting kinds with no problems.
    pub fn counts(&self) -> BTreeMap<QuarantineReason, usize> {
        let mut counts = BTreeMap::new();
        for problem in &self.problems {
            *counts.entry(problem.kind).or_default() += 1;
        }
        counts
    }

    /// # Errors
    /// Fails on an I/O error.
    pub fn write(&self, mut file: impl Write) -> io::Result<()> {
        file.write_all(&serde_json::to_vec_pretty(self)?)?;
        file.write_all(b"\n")
    }
}

/// Why a quarantine file cannot be used.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum QuarantineError {
    /// The file cannot be read or is not valid JSON.
    #[error("read the quarantine `{}`", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file is not a quarantine file.
    #[error("`{}` is not a quarantine file: it has no `{VERSION_FIELD}`", path.display())]
    Foreign { path: PathBuf },
    /// The file was written by a newer release.
    #[error(
        "the quarantine `{}` has version {found}, but this release supports versions up to {FORMAT_VERSION}",
        path.display()
    )]
    Newer { path: PathBuf, found: u64 },
    /// A field is missing or has an invalid value.
    #[error("read the quarantine `{}`: field `{field}`: expected {expected}, found {found}", path.display())]
    Field {
        path: PathBuf,
        field: String,
        expected: String,
        found: String,
    },
    /// The file was made for a different data set file.
    #[error(
        "the quarantine `{}` belongs to a problems file with the SHA-256 {of}, but this one has {here}",
        path.display()
    )]
    OtherProblems { path: PathBuf, of: Digest, here: Digest },
}

impl QuarantineError {
    /// Suggests how the user can fix the error.
    pub fn hint(&self) -> Option<String> {
        let create = "`coordinator dataset verify --problems FILE --write-quarantine NEW`";
        // serde_json uses these error kinds for malformed input.
        let malformed = [io::ErrorKind::InvalidData, io::ErrorKind::UnexpectedEof];
        match self {
            Self::Newer { .. } => None,
            Self::Read { source, .. } if !malformed.contains(&source.kind()) => None,
            Self::Read { .. } | Self::Foreign { .. } | Self::Field { .. } => {
                Some(format!("create one with {create}"))
            }
            Self::OtherProblems { .. } => Some(format!(
                "create one for these problems with {create}; positions and tests can differ between files"
            )),
        }
    }
}

/// A parsed quarantine file, which lists the problems that cannot be judged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantineFile {
    sha256: Digest,
    reasons: BTreeMap<u32, QuarantineReason>,
    /// The comparator used to judge the programs, if the file records it.
    pub rule: Option<String>,
}

impl QuarantineFile {
    /// Reads a quarantine file and checks that it matches `problems`.
    ///
    /// # Errors
    /// Fails if the file is unreadable, malformed, or made for different problems.
    pub fn read(path: &Path, info: &DatasetInfo, problems: &[ProblemHead]) -> Result<Self, QuarantineError> {
        let unreadable = |source| QuarantineError::Read {
            path: path.to_owned(),
            source,
        };
        let bytes = read_bytes(path).map_err(unreadable)?;
        let text = decode(&bytes).map_err(|error| unreadable(error.into()))?;
        let json: Value = serde_json::from_str(&text).map_err(|error| unreadable(error.into()))?;

        check_version(path, &json)?;
        check_data_set(path, &json, info)?;
        let reasons = read_reasons(path, &json, problems)?;

        Ok(Self {
            sha256: Digest::compute(&bytes),
            reasons,
            rule: json["rule"].as_str().map(str::to_owned),
        })
    }

    /// Returns the subset of the quarantine that applies to a run's problems.
    pub fn for_run(&self, problems: &[&ProblemHead]) -> Quarantine {
        let quarantined = problems.iter().filter_map(|problem| {
            let position = problem.position;
            let reason = *self.reasons.get(&position)?;
            Some(QuarantinedProblem { position, reason })
        });

        Quarantine {
            sha256: self.sha256,
            problems: quarantined.collect(),
        }
    }
}

fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;

    if bytes.len() as u64 > FILE_BYTES_MAX {
        let why = format!("it has more than {FILE_BYTES_MAX} bytes");
        return Err(io::Error::other(why));
    }
    Ok(bytes)
}

fn check_version(path: &Path, json: &Value) -> Result<(), QuarantineError> {
    let Some(version) = json.get(VERSION_FIELD) else {
        return Err(QuarantineError::Foreign {
            path: path.to_owned(),
        });
    };

    match version.as_u64() {
        Some(1..=FORMAT_VERSION) => Ok(()),
        Some(found @ 2..) => Err(QuarantineError::Newer {
            path: path.to_owned(),
            found,
        }),
        Some(0) | None => Err(invalid_field(path, VERSION_FIELD, "a version from 1", version)),
    }
}

/// Checks that the file was made for this data set.
fn check_data_set(path: &Path, json: &Value, info: &DatasetInfo) -> Result<(), QuarantineError> {
    let value = &json["data_set"]["sha256"];
    let sha256 = Digest::deserialize(value)
        .map_err(|_| invalid_field(path, "data_set.sha256", "64 hexadecimal digits", value))?;

    if sha256 != info.sha256 {
        return Err(QuarantineError::OtherProblems {
            path: path.to_owned(),
            of: sha256,
            here: info.sha256,
        });
    }
    Ok(())
}

/// Returns the reason of each listed problem, by position.
fn read_reasons(
    path: &Path,
    json: &Value,
    problems: &[ProblemHead],
) -> Result<BTreeMap<u32, QuarantineReason>, QuarantineError> {
    let list = &json["problems"];
    let Some(entries) = list.as_array() else {
        return Err(invalid_field(path, "problems", "a list", list));
    };
    let by_position: BTreeMap<u32, &ProblemHead> = problems
        .iter()
        .map(|problem| (problem.position, problem))
        .collect();

    let mut reasons = BTreeMap::new();
    for (index, entry) in entries.iter().enumerate() {
        let invalid = |field: &str, expected: &str| {
            let field_path = format!("problems[{index}].{field}");
            invalid_field(path, &field_path, expected, &entry[field])
        };

        let problem = u32::deserialize(&entry["position"])
            .ok()
            .and_then(|position| by_position.get(&position))
            .ok_or_else(|| invalid("position", "the position of a problem"))?;
        if entry["source_id"] != problem.source_id {
            let expected = format!("{}, the id at this position", quoted(&problem.source_id));
            return Err(invalid("source_id", &expected));
        }

        let Ok(kind) = QuarantineReason::deserialize(&entry["kind"]) else {
            let kinds: Vec<String> = QuarantineReason::VARIANTS
                .iter()
                .map(ToString::to_string)
                .collect();
            return Err(invalid("kind", &format!("one of `{}`", kinds.join("`, `"))));
        };
        if reasons.insert(problem.position, kind).is_some() {
            return Err(invalid("position", "each position once"));
        }
    }
    Ok(reasons)
}

fn invalid_field(path: &Path, field: &str, expected: &str, found: &Value) -> QuarantineError {
    QuarantineError::Field {
        path: path.to_owned(),
        field: field.to_owned(),
        expected: expected.to_owned(),
        found: describe_value(found),
    }
}

/// Formats a value for an error message.
fn describe_value(value: &Value) -> String {
    match value {
        Value::Null => "nothing".to_owned(),
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "an object".to_owned(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            format!("`{}`", plain(&value.to_string(), FOUND_CHARS_MAX))
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_tests::encodings::with_byte_order_marks;
    use serde_json::json;

    use super::*;
    use crate::LoadedDataset;

    fn loaded() -> LoadedDataset {
        let row = |name: &str| {
            json!({
                "name": name, "description": "d",
                "public_tests": {"input": ["1"], "output": ["1"]},
            })
            .to_string()
        };
        let rows = ["one", "two", "three"].map(row).join("\n");
        crate::load_bytes("p.jsonl", io::Cursor::new(rows)).unwrap()
    }

    fn entry(position: u32, source_id: &str) -> QuarantineEntry {
        QuarantineEntry {
            position,
            source_id: source_id.to_owned(),
            kind: QuarantineReason::Limit,
            reason: "It is slow.".to_owned(),
            programs: 1,
            failing: 1,
            evidence: vec![QuarantineEvidence {
                program: 0,
                verdict: Verdict::TimeLimit,
                case: 4,
            }],
        }
    }

    fn read(loaded: &LoadedDataset, text: &str) -> Result<QuarantineFile, QuarantineError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("q.json");
        std::fs::write(&path, text).unwrap();
        QuarantineFile::read(&path, &loaded.info, &loaded.problems)
    }

    #[test]
    fn quarantine_may_have_a_byte_order_mark() {
        let loaded = loaded();
        let quarantine = json!({
            "roundhouse_quarantine": 1,
            "data_set": {"sha256": loaded.info.sha256},
            "problems": [{"position": 1, "source_id": "one", "kind": "limit"}],
        });

        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in with_byte_order_marks(&quarantine.to_string()) {
            std::fs::write(file.path(), bytes).unwrap();
            let read = QuarantineFile::read(file.path(), &loaded.info, &loaded.problems).unwrap();
            assert_eq!(read.reasons, BTreeMap::from([(1, QuarantineReason::Limit)]));
        }
    }

    #[test]
    fn saved_quarantine_is_restored_for_selected_problems() {
        let loaded = loaded();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("q.json");
        std::fs::write(&path, "what was there").unwrap();
        let entries = vec![entry(1, "one"), entry(3, "three")];
        let report = QuarantineReport::new(
            &loaded.info,
            "tokens".to_owned(),
            Limits::default(),
            "CPython",
            entries,
        );
        assert_eq!(report.counts(), BTreeMap::from([(QuarantineReason::Limit, 2)]));
        report.write(std::fs::File::create(&path).unwrap()).unwrap();

        let read = QuarantineFile::read(&path, &loaded.info, &loaded.problems).unwrap();
        assert_eq!(read.rule.as_deref(), Some("tokens"));
        let of_run = read.for_run(&[&loaded.problems[1], &loaded.problems[2]]);
        let third = QuarantinedProblem {
            position: 3,
            reason: QuarantineReason::Limit,
        };
        let wanted = Quarantine {
            sha256: Digest::compute(&std::fs::read(&path).unwrap()),
            problems: vec![third],
        };
        assert_eq!(of_run, wanted);
        let text: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        assert_eq!(
            text["problems"][0],
            json!({
                "position": 1, "source_id": "one", "kind": "limit", "reason": "It is slow.", "programs": 1,
                "failing": 1, "evidence": [{"program": 0, "verdict": "TLE", "case": 4}],
            })
        );
    }

    #[test]
    fn mismatched_checksum_is_rejected_with_hint() {
        let loaded = loaded();
        let of = Digest::compute(b"another file");
        let text = json!({"roundhouse_quarantine": 1, "data_set": {"sha256": of}, "problems": []});
        let error = read(&loaded, &text.to_string()).unwrap_err();
        let here = loaded.info.sha256;
        assert!(
            error
                .to_string()
                .ends_with(&format!("{of}, but this one has {here}")),
            "{error}"
        );
        assert!(error.hint().unwrap().contains("--write-quarantine NEW"));
    }

    #[test]
    fn malformed_file_is_reported_with_field_name() {
        let loaded = loaded();
        let good = json!({
            "roundhouse_quarantine": 1,
            "data_set": {"sha256": loaded.info.sha256},
            "problems": [
                {"position": 1, "source_id": "one", "kind": "unknown", "more": true},
                {"position": 2, "source_id": "two", "kind": "wrong-data"},
            ],
        });
        assert_eq!(read(&loaded, &good.to_string()).unwrap().reasons.len(), 2);
        for (at, to, expected) in [
            (
                "/roundhouse_quarantine",
                json!("1"),
                "field `roundhouse_quarantine`: expected a version from 1",
            ),
            (
                "/roundhouse_quarantine",
                json!(2),
                "has version 2, but this release supports versions up to 1",
            ),
            (
                "/data_set/sha256",
                json!(7),
                "field `data_set.sha256`: expected 64 hexadecimal digits, found `7`",
            ),
            (
                "/problems",
                json!({}),
                "field `problems`: expected a list, found an object",
            ),
            (
                "/problems/1",
                json!(null),
                "field `problems[1].position`: expected the position of a problem, found nothing",
            ),
            (
                "/problems/1/position",
                json!(4),
                "field `problems[1].position`: expected the position of a problem, found `4`",
            ),
            ("/problems/1/position", json!(-1), "field `problems[1].position`"),
            (
                "/problems/1/source_id",
                json!("on\u{1b}"),
                "field `problems[1].source_id`: expected `two`, the id at this position, found `\"on\\u001b\"`",
            ),
            (
                "/problems/1/kind",
                json!("slow"),
                "field `problems[1].kind`: expected one of `several-right-answers`, `interactive`",
            ),
            (
                "/problems/0",
                good["problems"][1].clone(),
                "field `problems[1].position`: expected each position once, found `2`",
            ),
        ] {
            let mut bad = good.clone();
            *bad.pointer_mut(at).unwrap() = to;
            let error = read(&loaded, &bad.to_string()).unwrap_err();
            assert!(error.to_string().contains(expected), "{at}: {error}");
        }
        let cut = read(&loaded, "{").unwrap_err();
        assert!(matches!(cut, QuarantineError::Read { .. }) && cut.hint().is_some());
        assert!(matches!(
            read(&loaded, "[]"),
            Err(QuarantineError::Foreign { .. })
        ));
        let path = Path::new("/nowhere/q.json");
        let missing = QuarantineFile::read(path, &loaded.info, &loaded.problems).unwrap_err();
        assert!(matches!(missing, QuarantineError::Read { .. }) && missing.hint().is_none());
    }
}
