//! The run data that the pages display: statistics from summary.json, a brief row for each problem, and call totals
//! from ledger.jsonl. Programs and outputs are not loaded.

mod changes;
mod interim;

use std::collections::{BTreeMap, HashMap};
use std::io::Read;

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::Usage;
use serde::de::{self, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

pub use self::changes::ProgramChange;
use self::changes::{ProgramHistoryChange, RoundResult};
use crate::report::SCHEMA_VERSION;
use crate::report::summary::{SummaryError, is_joined};

/// The data that the pages show for one run.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunData {
    /// The `summary` object from summary.json, without the per-problem token list. Null if the file does not exist.
    pub summary: Value,
    /// One row per sample, in problem order.
    pub rows: Vec<SampleTableRow>,
    /// Call totals by speaker (analyst, coder or tester) and round.
    pub spending: Vec<SpeakerSpending>,
    /// Whether the rows are interim results from the run's coordinator.
    #[serde(skip)]
    pub is_interim: bool,
    /// Whether the problems have no pages, because their files are on another host or are not written yet.
    #[serde(skip)]
    pub lacks_files: bool,
}

/// One sample (attempt at solving a problem).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SampleTableRow {
    /// The sample's directory name.
    pub id: String,
    /// The problem's id in the data set.
    pub source_id: String,
    /// The sample's outcome.
    pub result: SampleOutcome,
    /// The verdict of the first failed test, such as `WA`. It is `AC` if all tests passed, and empty if there is no
    /// verdict.
    pub verdict: String,
    /// The reason why there is no program, or the infrastructure error message.
    pub reason: String,
    /// The number of passed tests.
    pub passed_tests: u32,
    /// The total number of tests.
    pub tests: u32,
    /// The number of rounds in the session.
    pub rounds: u32,
    /// The tokens used by the sample's calls.
    pub tokens: u64,
    /// The cost of the sample's calls in dollars, if known.
    pub usd: Option<f64>,
    /// The total time of the sample's calls and tests, in seconds.
    pub seconds: f64,
    /// The problem's difficulty in the data set, or empty if unknown.
    pub difficulty: String,
    /// The problem's tags in the data set.
    pub tags: Vec<String>,
    /// Whether the tests ran in the program's process.
    pub is_joined: bool,
    /// How the program changed between rounds.
    pub changes: Vec<ProgramChange>,
}

impl SampleTableRow {
    /// Returns the problem name, which all samples of a problem share.
    pub(super) fn problem(&self) -> &str {
        self.id.split('/').next().unwrap_or_default()
    }

    /// Returns the problem's id in the data set, or its name if the run has no such ids.
    pub(crate) fn problem_id(&self) -> &str {
        match self.source_id.as_str() {
            "" => self.problem(),
            id => id,
        }
    }
}

/// The result of a sample.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize
)]
#[serde(rename_all = "snake_case")]
pub enum SampleOutcome {
    /// All tests passed.
    Passed,
    /// A test failed, or there is no program.
    Failed,
    /// The problem is interactive and has no interactor.
    NotJudgeable,
    /// An infrastructure error.
    Error,
    /// Not finished.
    #[default]
    #[serde(other)]
    Open,
}

/// Call totals for one speaker (analyst, coder or tester) in one round.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SpeakerSpending {
    /// `analyst`, `coder` or `tester`. `None` for responses that arrived too late to be used.
    pub speaker: Option<String>,
    /// The 0-based round number.
    pub round: Option<u32>,
    /// Number of calls.
    pub calls: u64,
    /// Total tokens used.
    pub tokens: u64,
    /// Total known cost in dollars.
    pub usd: Option<f64>,
    /// Total duration in seconds.
    pub seconds: f64,
}

/// Reads a run's statistics from summary.json, without reading the rest of the file.
///
/// # Errors
/// Fails if the file is not a valid summary.json or was written by a newer release.
pub fn figures(summary: impl Read) -> Result<Value, SummaryError> {
    let mut found = None;
    let mut file = serde_json::Deserializer::from_reader(summary);
    let read = file.deserialize_map(FiguresVisitor(&mut found));
    match (found, read) {
        (Some(figures), _) => checked(figures),
        (None, Err(error)) => Err(SummaryError::Shape(error)),
        (None, Ok(())) => Err(SummaryError::Shape(de::Error::missing_field("summary"))),
    }
}

/// Captures the value of the `summary` key, then aborts parsing by returning an error.
struct FiguresVisitor<'f>(&'f mut Option<Value>);

impl<'de> Visitor<'de> for FiguresVisitor<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut keys: A) -> Result<(), A::Error> {
        while let Some(key) = keys.next_key::<String>()? {
            if key == "summary" {
                *self.0 = Some(keys.next_value()?);
                return Err(de::Error::custom("the rest is not read"));
            }
            keys.next_value::<IgnoredAny>()?;
        }
        Ok(())
    }
}

/// Rejects statistics written by a newer release, and removes the per-problem token list.
fn checked(mut figures: Value) -> Result<Value, SummaryError> {
    let found = figures["schema_version"].as_u64().unwrap_or(0);
    if found > SCHEMA_VERSION {
        return Err(SummaryError::Newer { found });
    }
    if let Some(tokens) = figures.get_mut("token_usage").and_then(Value::as_object_mut) {
        tokens.remove("per_problem_details");
    }
    Ok(figures)
}

impl RunData {
    /// Parses a run from the contents of summary.json and ledger.jsonl.
    ///
    /// # Errors
    /// Fails if `summary` is not a valid summary.json or was written by a newer release.
    pub fn parse(summary: &[u8], ledger: &[u8]) -> Result<Self, SummaryError> {
        #[derive(Deserialize)]
        struct File {
            summary: Value,
            results: Vec<ResultEntry>,
        }
        // A newer file may have a different structure, so check its version before reporting a parse error.
        let file: File = match serde_json::from_slice(summary) {
            Ok(file) => file,
            Err(error) => return Err(figures(summary).err().unwrap_or(SummaryError::Shape(error))),
        };
        let mut data = RunDataBuilder::new(file.summary, ledger)?;
        for entry in file.results {
            data.add(entry);
        }
        Ok(data.finish())
    }

    /// Whether the rows contain results rather than just problem names.
    pub(super) fn has_results(&self) -> bool {
        self.is_interim || !self.summary.is_null()
    }

    /// Whether a problem has several samples.
    pub(super) fn has_samples(&self) -> bool {
        self.rows.iter().any(|row| row.problem() != row.id)
    }

    /// Returns the language of the run's reports.
    pub fn lang(&self) -> ReportLanguage {
        // Older files have no `lang` field.
        ReportLanguage::deserialize(&self.summary["lang"]).unwrap_or_default()
    }

    /// Creates the data for a run that has no summary.json, from the names of its problem directories.
    pub fn unfinished(problems: Vec<String>) -> Self {
        let row = |id| SampleTableRow {
            id,
            ..SampleTableRow::default()
        };
        Self {
            rows: problems.into_iter().map(row).collect(),
            ..Self::default()
        }
    }
}

/// Builds [`RunData`] from the parts of summary.json.
pub(crate) struct RunDataBuilder {
    data: RunData,
    calls: CallSpending,
}

impl RunDataBuilder {
    /// Begins with the `summary` object and the contents of ledger.jsonl.
    pub(crate) fn new(summary: Value, ledger: &[u8]) -> Result<Self, SummaryError> {
        let mut calls = CallSpending::default();
        for line in ledger.split(|byte| *byte == b'\n') {
            // A crash can leave a partial line.
            if let Ok(line) = serde_json::from_slice::<LedgerLine>(line) {
                calls.add(&line);
            }
        }
        let data = RunData {
            summary: checked(summary)?,
            spending: calls.spending(),
            ..RunData::default()
        };
        Ok(Self { data, calls })
    }

    pub(crate) fn add(&mut self, entry: ResultEntry) {
        self.data.rows.push(entry.row(&self.calls));
    }

    pub(crate) fn finish(self) -> RunData {
        self.data
    }
}

/// A result in summary.json.
#[derive(Deserialize)]
pub(crate) struct ResultEntry {
    instance_id: String,
    #[serde(default)]
    source_id: Option<String>,
    passed: bool,
    outcome: Option<SampleOutcome>,
    #[serde(default)]
    tokens_used: u64,
    #[serde(default)]
    test_results: TestResultSummary,
    #[serde(default)]
    test_count: u32,
    #[serde(default)]
    passed_tests: u32,
    stop_reason: Option<String>,
    #[serde(default)]
    rounds: u32,
    error: Option<FailureMessage>,
    entry_point: Option<String>,
    joined: Option<bool>,
    #[serde(default)]
    difficulty: String,
    #[serde(default)]
    tags: Vec<String>,
    #[serde(default)]
    session_history: ProgramHistoryChange,
    #[serde(default)]
    round_results: Vec<RoundResult>,
}

#[derive(Deserialize)]
struct FailureMessage {
    message: String,
}

impl ResultEntry {
    fn row(self, calls: &CallSpending) -> SampleTableRow {
        let result = match self.outcome {
            Some(outcome) => outcome,
            None if self.passed => SampleOutcome::Passed,
            None => SampleOutcome::Failed,
        };
        let verdict = match (result, self.test_results.first_failed) {
            (SampleOutcome::Passed, _) => "AC".to_owned(),
            (SampleOutcome::Failed, Some(verdict)) => verdict,
            (
                SampleOutcome::Failed
                | SampleOutcome::NotJudgeable
                | SampleOutcome::Error
                | SampleOutcome::Open,
                _,
            ) => String::new(),
        };
        let of_calls = calls.by_problem.get(&self.instance_id);
        SampleTableRow {
            reason: match self.error {
                Some(failure) => failure.message,
                None if verdict.is_empty() => self.stop_reason.unwrap_or_default(),
                None => String::new(),
            },
            id: self.instance_id,
            difficulty: self.difficulty,
            tags: self.tags,
            is_joined: is_joined(self.joined, self.entry_point.as_deref()),
            changes: changes::of(&self.session_history, &self.round_results, result),
            source_id: self.source_id.unwrap_or_default(),
            result,
            verdict,
            passed_tests: self.passed_tests,
            tests: self.test_count,
            rounds: self.rounds,
            tokens: self.tokens_used,
            usd: of_calls.and_then(|sum| sum.usd),
            seconds: self.test_results.seconds + of_calls.map_or(0.0, |sum| sum.seconds),
        }
    }
}

/// The parts of a program's test results that the pages need.
#[derive(Default)]
struct TestResultSummary {
    first_failed: Option<String>,
    seconds: f64,
}

impl<'de> Deserialize<'de> for TestResultSummary {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(TestsVisitor)
    }
}

struct TestsVisitor;

impl<'de> Visitor<'de> for TestsVisitor {
    type Value = TestResultSummary;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a list of tests")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut tests: A) -> Result<TestResultSummary, A::Error> {
        #[derive(Deserialize)]
        struct Test {
            status: String,
            #[serde(default)]
            time_cost: f64,
        }
        let mut all = TestResultSummary::default();
        while let Some(test) = tests.next_element::<Test>()? {
            all.seconds += test.time_cost;
            if test.status != "AC" && all.first_failed.is_none() {
                all.first_failed = Some(test.status);
            }
        }
        Ok(all)
    }
}

#[derive(Deserialize)]
struct LedgerLine {
    problem: String,
    speaker: Option<String>,
    round: Option<u32>,
    #[serde(default)]
    calls: u64,
    #[serde(default)]
    lost: bool,
    usage: Option<Usage>,
    usd: Option<f64>,
    duration_ms: Option<u64>,
}

impl SpeakerSpending {
    fn add(&mut self, line: &LedgerLine) {
        self.calls += line.calls;
        self.tokens += line.usage.map_or(0, Usage::total);
        self.seconds += line.duration_ms.unwrap_or(0) as f64 / 1_000.0;
        if let Some(usd) = line.usd {
            *self.usd.get_or_insert(0.0) += usd;
        }
    }
}

#[derive(Default)]
struct CallSpending {
    by_problem: HashMap<String, SpeakerSpending>,
    by_speaker: BTreeMap<(Option<u32>, Option<String>), SpeakerSpending>,
}

impl CallSpending {
    fn add(&mut self, line: &LedgerLine) {
        let who = match line.lost {
            true => (None, None),
            false => (line.round, line.speaker.clone()),
        };
        self.by_speaker.entry(who).or_default().add(line);
        self.by_problem.entry(line.problem.clone()).or_default().add(line);
    }

    /// Returns the totals ordered by round, with late responses last.
    fn spending(&self) -> Vec<SpeakerSpending> {
        let row =
            |((round, speaker), sum): (&(Option<u32>, Option<String>), &SpeakerSpending)| SpeakerSpending {
                speaker: speaker.clone(),
                round: *round,
                ..*sum
            };
        let mut rows: Vec<SpeakerSpending> = self.by_speaker.iter().map(row).collect();
        let late = rows.iter().take_while(|row| row.round.is_none()).count();
        rows.rotate_left(late);
        rows
    }
}
