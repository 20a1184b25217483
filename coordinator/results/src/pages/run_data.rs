//! The run data that the pages display: statistics from summary.json, a brief row for each problem, and call totals
//! from ledger.jsonl. Programs and outputs are not loaded.

mod changes;
mod interim;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::{Digest, KnownFault, Usage, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::changes::ProgramChange;
use crate::report::failures::FailureCause;
use crate::report::paired::SolveCounts;
use crate::report::provenance::Provenance;
use crate::report::subject::RunSubject;
pub use crate::report::summary::SampleOutcome;
use crate::report::summary::{ProblemResult, SummaryDocument, SummaryError, SummaryFile};
use crate::run_dir::name::SAMPLE_PREFIX;
use crate::settings::{ProgramOrigin, RunSettings};

/// The data that the pages show for one run.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunData {
    /// The statistics from summary.json, or `None` if the file does not exist.
    pub summary: Option<Arc<SummaryDocument>>,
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
    /// Why the sample failed. Only a summary has this, not the overview that is made from it.
    #[serde(skip)]
    pub cause: Option<FailureCause>,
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
    /// The day of the problem's contest, such as `2024-08-01`, or empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub date: String,
    /// Whether the tests ran in the program's process.
    pub is_joined: bool,
    /// How the program changed between rounds.
    pub changes: Vec<ProgramChange>,
}

impl SampleTableRow {
    /// Returns the problem name, which all samples of a problem share.
    pub(crate) fn problem(&self) -> &str {
        let sample = self
            .id
            .rsplit_once('/')
            .filter(|(_, name)| name.starts_with(SAMPLE_PREFIX));
        sample.map_or(&self.id, |(problem, _)| problem)
    }

    /// Returns the problem's id in the data set, or its name if the run has no such ids.
    pub(crate) fn problem_id(&self) -> &str {
        match self.source_id.as_str() {
            "" => self.problem(),
            id => id,
        }
    }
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

impl RunData {
    /// Returns the fault that the benchmark lists for a sample's problem.
    pub fn fault_of(&self, row: &SampleTableRow) -> Option<KnownFault> {
        self.summary.as_ref()?.rules().faulty.get(&row.source_id).cloned()
    }

    /// Parses a run from the contents of summary.json and ledger.jsonl.
    ///
    /// # Errors
    /// Fails if `summary` is not a valid summary.json or was written by a newer release.
    pub fn parse(summary: &[u8], ledger: &[u8]) -> Result<Self, SummaryError> {
        /// Converts each result as it is parsed, so that the programs never are in memory together.
        #[derive(Deserialize)]
        #[serde(from = "ProblemResult")]
        struct BriefResult(SampleTableRow);
        impl From<ProblemResult> for BriefResult {
            fn from(result: ProblemResult) -> Self {
                Self(result.into())
            }
        }
        let SummaryFile { summary, results } = SummaryFile::parse(summary)?;
        let mut data = RunDataBuilder::new(Arc::new(summary), ledger);
        for BriefResult(row) in results {
            data.add(row);
        }
        Ok(data.finish())
    }

    /// Whether the rows contain results rather than just problem names.
    pub(super) fn has_results(&self) -> bool {
        self.is_interim || self.summary.is_some()
    }

    /// Whether the run has no score, because it only generated its programs.
    pub fn is_unjudged(&self) -> bool {
        self.summary.as_ref().is_some_and(|summary| summary.unjudged)
    }

    /// Whether a problem has several samples.
    pub(super) fn has_samples(&self) -> bool {
        self.rows.iter().any(|row| row.problem() != row.id)
    }

    /// Returns the language of the run's reports.
    pub fn lang(&self) -> ReportLanguage {
        self.summary
            .as_ref()
            .map(|summary| summary.lang)
            .unwrap_or_default()
    }

    /// Returns what the run measured.
    pub(crate) fn subject(&self) -> RunSubject {
        RunSubject::of(self.summary.as_deref())
    }

    /// Counts the judged and the passed samples of each problem. `id` returns the name of a sample's problem.
    pub(crate) fn solved(&self, id: fn(&SampleTableRow) -> &str) -> BTreeMap<String, SolveCounts> {
        let mut solved = BTreeMap::<String, SolveCounts>::new();
        for row in &self.rows {
            let counts = solved.entry(id(row).to_owned()).or_default();
            counts.judged += u32::from(row.result.has_verdict());
            counts.passed += u32::from(row.result == SampleOutcome::Passed);
        }
        solved
    }

    /// Returns the run's value for each setting that affects a score.
    pub(crate) fn settings(&self) -> RunSettings {
        let provenance = self
            .summary
            .as_ref()
            .and_then(|summary| summary.provenance.as_ref());
        let ids = BTreeSet::from_iter(self.rows.iter().map(SampleTableRow::problem_id));
        let joined = self.rows.iter().filter(|row| row.is_joined);
        let joined = BTreeSet::from_iter(joined.map(SampleTableRow::problem_id));
        let digest = |ids| json!(Digest::of(json!(ids).to_string().as_bytes()));
        let results = json!({
            "ids": digest(&ids),
            "problems": ids.len(),
            "samples": self.rows.len() as f64 / ids.len() as f64,
            "joined": if joined.is_empty() || joined == ids { json!(joined == ids) } else { digest(&joined) },
        });
        RunSettings::of(
            &provenance,
            provenance.map_or(ProgramOrigin::Model, Provenance::origin),
            results,
        )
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
    /// Begins with the statistics and the contents of ledger.jsonl.
    pub(crate) fn new(summary: Arc<SummaryDocument>, ledger: &[u8]) -> Self {
        let mut calls = CallSpending::default();
        for line in ledger.split(|byte| *byte == b'\n') {
            // A crash can leave a partial line.
            if let Ok(line) = serde_json::from_slice::<LedgerLine>(line) {
                calls.add(&line);
            }
        }
        let data = RunData {
            summary: Some(summary),
            spending: calls.spending(),
            ..RunData::default()
        };
        Self { data, calls }
    }

    /// Adds a sample, with the cost and the time of its calls.
    pub(crate) fn add(&mut self, mut row: SampleTableRow) {
        if let Some(calls) = self.calls.by_problem.get(&row.id) {
            row.usd = calls.usd;
            row.seconds += calls.seconds;
        }
        self.data.rows.push(row);
    }

    pub(crate) fn finish(self) -> RunData {
        self.data
    }
}

impl From<ProblemResult> for SampleTableRow {
    fn from(result: ProblemResult) -> Self {
        let verdict = match (result.outcome(), result.first_failed()) {
            (SampleOutcome::Passed, _) => Verdict::Accepted.to_string(),
            (SampleOutcome::Failed, Some((_, test))) => test.status.clone(),
            _ => String::new(),
        };
        Self {
            result: result.outcome(),
            is_joined: result.is_joined(),
            changes: changes::of(&result),
            seconds: result
                .test_results
                .iter()
                .fold(0.0, |sum, test| sum + test.time_cost),
            reason: match result.error {
                Some(failure) => failure.message,
                None if verdict.is_empty() => result.stop_reason.unwrap_or_default(),
                None => String::new(),
            },
            cause: result.failure_cause,
            id: result.instance_id,
            difficulty: result.difficulty,
            tags: result.tags,
            date: result.date,
            source_id: result.source_id,
            verdict,
            passed_tests: result.passed_tests,
            tests: result.test_count,
            rounds: u32::try_from(result.rounds).unwrap_or(u32::MAX),
            tokens: result.tokens_used,
            usd: None,
        }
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
