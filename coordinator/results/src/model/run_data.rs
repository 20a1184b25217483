//! A run as pages, tables and exports see it: its statistics, a brief row for each sample, and the totals of its calls.
//! It holds no programs or outputs.

mod changes;
mod interim;

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_core::run::ReportLanguage;
use roundhouse_core::views::summary::SampleWorkers;
use roundhouse_proto::{Digest, KnownFault, Verdict};
use serde::{Deserialize, Serialize};

use super::copies::SampleCopy;
use super::diagnosis::SampleDiagnosis;
use super::failures::{FailureCause, Handicap};
use super::provenance::Provenance;
use super::retry::{ErrorCause, ModelCalls, SampleCost};
use super::subject::RunSubject;
use super::summary::{ProblemResult, SampleOutcome, SummaryDocument};
use super::terms::ComparisonTerms;
use crate::statistics::paired::SolveCounts;

/// The prefix of the directory name for every sample after the first. The sample number follows the prefix.
pub const SAMPLE_PREFIX: &str = "sample_";

pub use self::changes::ProgramChange;

/// The data that the pages show for one run.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunData {
    /// The statistics from summary.json, or `None` if the file does not exist.
    pub summary: Option<Arc<SummaryDocument>>,
    /// One row per sample, in problem order.
    pub rows: Vec<SampleTableRow>,
    /// Call totals by role and round.
    pub spending: Vec<SpeakerSpending>,
    /// Whether the rows are interim results from the run's coordinator.
    #[serde(skip)]
    pub is_interim: bool,
    /// Whether the problems have no pages, because their files are on another host or are not written yet.
    #[serde(skip)]
    pub lacks_files: bool,
    /// The runs that hold a baseline's further samples, in order.
    #[serde(skip)]
    pub later_stages: Vec<RunData>,
    /// The terms of a method's latest conclusion.
    #[serde(skip)]
    pub terms: Option<ComparisonTerms>,
    /// The name that the user has given the run with `--label`.
    #[serde(skip)]
    pub label: Option<String>,
}

/// One sample (attempt at solving a problem).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SampleTableRow {
    /// The sample's directory name.
    pub id: String,
    /// The problem's id in the data set.
    pub source_id: String,
    /// A hash of the problem's statement and tests, if the summary has it.
    pub problem_sha256: Option<Digest>,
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
    /// What the method believed about its program, and what its repairs began with.
    #[serde(default, skip_serializing_if = "roundhouse_proto::is_default")]
    pub diagnosis: SampleDiagnosis,
    /// The number of passed tests.
    pub passed_tests: u32,
    /// The number of tests that were skipped, and might have passed.
    #[serde(default, skip_serializing_if = "roundhouse_proto::is_default")]
    pub skipped_tests: u32,
    /// The total number of tests.
    pub tests: u32,
    /// The number of rounds in the session.
    pub rounds: u32,
    /// The outcomes of the judged rounds, such as `failed;passed`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub round_outcomes: String,
    /// The points of the judged rounds, if the problem has points.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub round_points: Vec<Option<f64>>,
    /// The tokens used by the sample's calls.
    pub tokens: u64,
    /// The cost of the sample's calls in dollars, if known.
    pub usd: Option<f64>,
    /// What it would cost to draw the sample again, if that is recorded.
    pub cost: Option<SampleCost>,
    /// The part of the sample that other runs have paid for, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied: Option<SampleCopy>,
    /// A hash of who made the sample's first call and when, if the ledger has that. Every copy of the call has the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_call: Option<u64>,
    /// The sample's share of its problem's points, from 0 to 1, if it has points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<f64>,
    /// The points for full marks, if the problem has points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points_max: Option<f64>,
    /// Whether the sample passed all public tests, if it was judged on any.
    pub passed_public: Option<bool>,
    /// The sample's share of the public marks, from 0 to 1, if it has points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_score: Option<f64>,
    /// Why the sample ended with an error, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_cause: Option<ErrorCause>,
    /// Whether scores count that error as a failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_as_failed: bool,
    /// The sample's calls, if the run was read with its ledger.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<ModelCalls>,
    /// Whether the program has its verdict, but its examples have none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub examples_unjudged: bool,
    /// A hash of the program, if one was judged.
    pub program: Option<Digest>,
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
    /// Why the sample failed, if the model may not be to blame.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handicap: Option<Handicap>,
    /// The sample's workers.
    #[serde(default, skip_serializing_if = "roundhouse_proto::is_default")]
    pub workers: SampleWorkers,
}

impl SampleTableRow {
    pub(crate) fn share_of(points: Option<f64>, max: Option<f64>) -> Option<f64> {
        let max = max.filter(|max| *max > 0.0)?;
        Some(points? / max)
    }

    /// Whether scores count the sample as passed or failed.
    pub(crate) fn is_scored(&self) -> bool {
        self.result.has_verdict() || self.counts_as_failed
    }

    /// Returns the share of the points, or else 1 if the sample passed and 0 if not.
    pub(crate) fn score(&self) -> f64 {
        self.share
            .unwrap_or_else(|| (self.result == SampleOutcome::Passed).into())
    }

    /// Returns what the sample's own run paid for it in dollars, if that is known.
    pub(crate) fn paid_usd(&self) -> Option<f64> {
        self.copied.as_ref().map_or(self.usd, |copy| copy.paid_usd)
    }

    /// Returns the problem name, which all samples of a problem share.
    pub(crate) fn problem(&self) -> &str {
        match self.id.rsplit_once('/') {
            Some((problem, name)) if name.starts_with(SAMPLE_PREFIX) => problem,
            _ => &self.id,
        }
    }

    /// Returns the problem's id in the data set, or its name if the run has no such ids.
    pub(crate) fn problem_id(&self) -> &str {
        match self.source_id.as_str() {
            "" => self.problem(),
            id => id,
        }
    }
}

/// Call totals for one role in one round.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SpeakerSpending {
    /// The role, such as `coder`. `None` for responses that arrived too late to be used.
    pub speaker: Option<String>,
    /// The 0-based round number, if it is known.
    pub round: Option<u32>,
    /// Number of calls.
    pub calls: u64,
    /// Total tokens used.
    pub tokens: u64,
    /// Total cost in dollars, if all of these tokens have a price.
    pub usd: Option<f64>,
    /// Total duration in seconds.
    pub seconds: f64,
}

impl SpeakerSpending {
    /// Adds the calls of `other`. The cost stays unknown once any tokens have had no price.
    pub(crate) fn add(&mut self, other: &Self) {
        let has_unpriced_tokens = self.usd.is_none() && self.tokens > 0;
        match other.usd {
            Some(usd) if !has_unpriced_tokens => *self.usd.get_or_insert(0.0) += usd,
            None if other.tokens > 0 => self.usd = None,
            Some(_) | None => {}
        }

        self.calls += other.calls;
        self.tokens += other.tokens;
        self.seconds += other.seconds;
    }
}

impl RunData {
    /// Returns the fault that the benchmark lists for a sample's problem.
    pub fn fault_of(&self, row: &SampleTableRow) -> Option<KnownFault> {
        self.summary.as_ref()?.rules().faulty.get(&row.source_id).cloned()
    }

    /// Whether the rows contain results rather than just problem names.
    pub(crate) fn has_results(&self) -> bool {
        self.is_interim || self.summary.is_some()
    }

    /// Whether the run has no score, because it only generated its programs.
    pub fn is_unjudged(&self) -> bool {
        self.summary.as_ref().is_some_and(|summary| summary.unjudged)
    }

    /// Whether the run has no score, because it is a later stage of a baseline.
    pub fn is_later_stage(&self) -> bool {
        self.summary
            .as_ref()
            .is_some_and(|summary| summary.stage.is_some())
    }

    /// Whether the run will have a score, but none of its samples has ended yet.
    pub(crate) fn has_finished_nothing(&self) -> bool {
        self.summary
            .as_ref()
            .is_some_and(|summary| summary.has_finished_nothing())
    }

    /// Whether every sample has either a verdict or an error.
    pub fn has_ended(&self) -> bool {
        self.summary.as_ref().is_some_and(|summary| summary.open == 0)
    }

    /// Whether the method has crashed or timed out in some sample, and no sample has a verdict.
    pub fn has_only_crashed(&self) -> bool {
        let has_crash = self
            .rows
            .iter()
            .any(|row| row.error_cause == Some(ErrorCause::Crash));
        has_crash && !self.rows.iter().any(|row| row.result.has_verdict())
    }

    /// Returns the run's statistics, unless it has no samples or no score.
    pub(crate) fn scored_summary(&self) -> Option<&SummaryDocument> {
        if self.rows.is_empty() {
            return None;
        }
        self.summary.as_deref().filter(|summary| summary.has_score())
    }

    /// Whether the run's method is a user's function or executable.
    pub fn has_external_method(&self) -> bool {
        self.provenance().is_some_and(|run| run.external_method.is_some())
    }

    pub(crate) fn provenance(&self) -> Option<&Provenance> {
        self.summary.as_ref()?.provenance.as_ref()
    }

    /// Whether a problem has several samples.
    pub(crate) fn has_samples(&self) -> bool {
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
    pub fn subject(&self) -> RunSubject {
        RunSubject::from_summary(self.summary.as_deref())
    }

    /// Returns the method that the run has carried out, or `None` if it was given its programs.
    pub(crate) fn own_method(&self) -> Option<String> {
        if self.provenance().is_some_and(|run| run.given_method.is_some()) {
            return None;
        }
        self.subject().method
    }

    /// Counts the judged and the passed samples of each problem. `id` returns the name of a sample's problem.
    pub(crate) fn solved(&self, id: fn(&SampleTableRow) -> &str) -> BTreeMap<String, SolveCounts> {
        let mut solved = BTreeMap::<String, SolveCounts>::new();
        for row in &self.rows {
            let counts = solved.entry(id(row).to_owned()).or_default();
            counts.judged += u32::from(row.is_scored());
            counts.passed += u32::from(row.result == SampleOutcome::Passed);
        }
        solved
    }

    /// Whether some of the run's problems have points.
    pub(crate) fn has_points(&self) -> bool {
        self.summary.as_ref().is_some_and(|summary| summary.has_points())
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

impl From<ProblemResult> for SampleTableRow {
    fn from(result: ProblemResult) -> Self {
        let verdict = match (result.outcome(), result.first_failed()) {
            (SampleOutcome::Passed, _) => Verdict::Accepted.to_string(),
            (SampleOutcome::Failed, Some((_, test))) => test.status.clone(),
            _ => String::new(),
        };
        let program = if verdict.is_empty() {
            None
        } else {
            result.program().map(|code| Digest::compute(code.as_bytes()))
        };
        let seconds = result
            .test_results
            .iter()
            .fold(0.0, |sum, test| sum + test.time_cost);
        let round_points = match result.points_max {
            Some(_) => result.round_results.iter().map(|round| round.points).collect(),
            None => Vec::new(),
        };

        Self {
            result: result.outcome(),
            round_outcomes: result.round_outcomes(),
            round_points,
            is_joined: result.is_joined(),
            handicap: result.handicap(),
            program,
            cost: result.sample_cost,
            share: Self::share_of(result.points, result.points_max),
            points_max: result.points_max,
            passed_public: result.passed_public,
            public_score: result.public_score,
            error_cause: result.error.as_ref().map(|failure| failure.cause),
            counts_as_failed: result.counts_as_failed,
            calls: Vec::new(),
            examples_unjudged: result.examples_unjudged,
            changes: changes::classify(&result),
            seconds,
            reason: match result.error {
                Some(failure) => failure.message,
                None if verdict.is_empty() => result.stop_reason.unwrap_or_default(),
                None => String::new(),
            },
            cause: result.failure_cause,
            diagnosis: result.diagnosis,
            copied: result.copied,
            first_call: None,
            id: result.instance_id,
            difficulty: result.difficulty,
            tags: result.tags,
            date: result.date,
            workers: result.workers,
            source_id: result.source_id,
            problem_sha256: result.problem_sha256,
            verdict,
            passed_tests: result.passed_tests,
            skipped_tests: result.skipped_tests,
            tests: result.test_count,
            rounds: u32::try_from(result.rounds).unwrap_or(u32::MAX),
            tokens: result.tokens_used,
            usd: None,
        }
    }
}

/// A run and the key that identifies it in URLs.
pub type KeyedRun<'r> = (&'r str, &'r RunData);
