//! An entry of `results` in summary.json: the result of one sample.

use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, SampleWorkers};
use roundhouse_proto::package::scoring::GroupPoints;
use roundhouse_proto::run::judging::LimitFrom;
use roundhouse_proto::{Digest, Failure, ProblemSpec, StopReason, Verdict, is_default};
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use crate::model::copies::SampleCopy;
use crate::model::diagnosis::SampleDiagnosis;
use crate::model::failures::{FailureCause, Handicap, names_missing_library};
use crate::model::history::SessionHistory;
use crate::model::provenance::ProgramOrigin;
use crate::model::retry::SampleCost;
use crate::model::scores::RoundResult;

/// The result of one sample of a problem.
#[derive(Serialize, Deserialize)]
pub(crate) struct ProblemResult {
    pub(crate) instance_id: String,
    #[serde(skip_deserializing)]
    pub(crate) problem_dir: String,
    pub(crate) code: Option<String>,
    /// The fraction of tests that passed, in 0.0..=1.0. With `skipped_tests`, it is a lower bound.
    #[serde(default)]
    pub(crate) accuracy: f64,
    pub(crate) passed: bool,
    #[serde(default)]
    pub(crate) tokens_used: u64,
    #[serde(default)]
    pub(crate) test_results: Vec<TestEntry>,
    #[serde(default)]
    pub(crate) session_history: SessionHistory,
    // Files from the earliest releases have only the fields above.
    #[serde(default)]
    pub(crate) source_id: String,
    /// A hash of the problem's statement and tests. `None` if the file does not record it.
    pub(crate) problem_sha256: Option<Digest>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) entry_point: Option<String>,
    /// Whether the tests ran in the program's process. Present only for function tasks.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) joined: Option<bool>,
    #[serde(default)]
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) position: u32,
    #[serde(default)]
    pub(crate) sample: u32,
    /// `None` only until a parsed result is upgraded.
    pub(crate) outcome: Option<SampleOutcome>,
    /// Present only if the problem has points, and the sample has a verdict.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) points: Option<f64>,
    /// Present only if the problem has points.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) points_max: Option<f64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) groups: Vec<GroupPoints>,
    /// Whether the official judge passes it too. Present only if the run has that score.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) passed_official: Option<bool>,
    /// `None` if the sample has no verdict, or was judged on no public test.
    pub(crate) passed_public: Option<bool>,
    /// The share of the public marks, from 0 to 1. Present only if the program has points and public tests.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) public_score: Option<f64>,
    /// Whether the program has its verdict, but its examples have none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) examples_unjudged: bool,
    /// `None` if the file does not record it. The sample's row may still get one from the ledger.
    pub(crate) sample_cost: Option<SampleCost>,
    /// Present only if another run made some of the sample's calls.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) copied: Option<SampleCopy>,
    /// Present only if the sample failed.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) failure_cause: Option<FailureCause>,
    /// The line that explains the failure, if there is one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) failure_message: String,
    #[serde(flatten)]
    pub(crate) diagnosis: SampleDiagnosis,
    /// Whether the sample did not pass, and has a cut-off answer whose call was not repeated with a higher limit. An
    /// answer that has outgrown the server's context counts too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) had_cut_off_answer: bool,
    /// Whether a test failed on an import. The sample need not have crashed, since the import may be in a thread.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) had_failed_import: bool,
    /// Whether one of its answers ended for an unknown reason.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) had_unknown_finish: bool,
    /// Whether one of its answers broke off, and was drawn again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) had_redrawn_answer: bool,
    /// The number of tests in the problem, whether or not they ran.
    #[serde(default)]
    pub(crate) test_count: u32,
    #[serde(default)]
    pub(crate) passed_tests: u32,
    /// The number of tests that were skipped, and might have passed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) skipped_tests: u32,
    pub(crate) stop_reason: Option<String>,
    #[serde(default)]
    pub(crate) patched: Vec<String>,
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    #[serde(default)]
    pub(crate) rounds: usize,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) round_results: Vec<RoundResult>,
    #[serde(default)]
    pub(crate) attempts: u32,
    pub(crate) error: Option<Failure>,
    /// Whether scores count that error as a failure.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) counts_as_failed: bool,
    /// Present only if the run uses per-problem limits.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) limits: Option<TestLimits>,
    /// Why the problem cannot be judged.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) quarantined: Option<String>,
    /// Present only if the data set provides a difficulty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) difficulty: String,
    /// Present only if the data set provides tags.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) tags: Vec<String>,
    /// Present only if the data set provides the day of the contest.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) date: String,
    /// The models that answered. Present only if a server reported more than the requested name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) answered_by: String,
    /// Present only on a fleet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) workers: SampleWorkers,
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
#[derive(IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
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

impl SampleOutcome {
    pub(crate) fn from_problem(spec: &ProblemSpec, problem: &ProblemSummary) -> Self {
        match &problem.outcome {
            ProblemOutcome::Open => Self::Open,
            ProblemOutcome::Judged { .. } if problem.outcome.is_pass() => Self::Passed,
            ProblemOutcome::Judged { .. } if spec.lacks_interactor => Self::NotJudgeable,
            ProblemOutcome::Judged { .. } | ProblemOutcome::NoProgram(_) => Self::Failed,
            ProblemOutcome::Error(_) => Self::Error,
        }
    }

    pub(crate) fn has_verdict(self) -> bool {
        !matches!(self, Self::Error | Self::Open)
    }
}

impl ProblemResult {
    /// Whether the official judge passes the sample.
    pub(crate) fn passes_officially(&self) -> bool {
        self.passed_official.unwrap_or(self.passed)
    }

    pub(crate) fn outcome(&self) -> SampleOutcome {
        self.outcome.unwrap_or_default()
    }

    /// Whether scores count the sample as passed or failed.
    pub(crate) fn is_scored(&self) -> bool {
        self.outcome().has_verdict() || self.counts_as_failed
    }

    pub(crate) fn handicap(&self) -> Option<Handicap> {
        if self.passed {
            return self.had_redrawn_answer.then_some(Handicap::Redrawn);
        }

        let verdict = self.first_failed().map(|(_, test)| test.status.as_str());
        let is_truncated = self.stop_reason.as_deref() == Some(StopReason::Truncated.as_ref());

        if self.had_failed_import || names_missing_library(&self.failure_message) {
            Some(Handicap::MissingLibrary)
        } else if self.had_cut_off_answer || is_truncated || self.failure_cause == Some(FailureCause::CutOff)
        {
            Some(Handicap::CutOff)
        } else if self.failure_cause == Some(FailureCause::NoProgram) {
            Some(Handicap::NoProgram)
        } else if verdict == Some(Verdict::TimeLimit.into()) {
            Some(Handicap::Timeout)
        } else if self.had_unknown_finish {
            Some(Handicap::UnknownFinish)
        } else {
            None
        }
    }

    /// Returns the outcomes of the judged rounds, such as `failed;passed`.
    pub(crate) fn round_outcomes(&self) -> String {
        let outcomes: Vec<&str> = self
            .round_results
            .iter()
            .map(|round| match round.passed {
                Some(true) => "passed",
                Some(false) => "failed",
                None => "unjudged",
            })
            .collect();
        outcomes.join(";")
    }

    /// Returns the first test that failed, with its zero-based number.
    pub(crate) fn first_failed(&self) -> Option<(usize, &TestEntry)> {
        let mut tests = self.test_results.iter().enumerate();
        tests.find(|(_, test)| test.status != <&str>::from(Verdict::Accepted))
    }

    /// Whether the tests ran in the program's process.
    pub(crate) fn is_joined(&self) -> bool {
        self.joined == Some(true)
    }

    /// Returns the program, or `None` if generation has not ended. If generation failed, the program is just a comment,
    /// which fails every test.
    pub(crate) fn program(&self) -> Option<&str> {
        let has_generation_ended = self.outcome().has_verdict() || self.stop_reason.is_some();
        if has_generation_ended {
            self.code.as_deref()
        } else {
            None
        }
    }

    /// Whether a run's programs were given to it instead of being generated. In older runs, only the samples tell.
    pub(crate) fn are_given(origin: ProgramOrigin, samples: &[Self]) -> bool {
        let is_given = |sample: &Self| sample.stop_reason.as_deref() == Some(StopReason::Given.as_ref());
        origin == ProgramOrigin::Given || samples.iter().any(is_given)
    }
}

/// A problem's per-test limits and their source. The source is normally `problem`. It is `run` if the problem has no
/// limit, and `floor` if the problem's limit is below the minimum.
#[derive(PartialEq, Serialize)]
pub(crate) struct TestLimits {
    pub(crate) cpu_ms: u64,
    pub(crate) wall_ms: u64,
    pub(crate) memory_bytes: u64,
    pub(crate) time_from: LimitFrom,
    pub(crate) memory_from: LimitFrom,
}

/// One test result. Its strings are truncated.
#[derive(Serialize, Deserialize)]
pub(crate) struct TestEntry {
    pub(crate) status: String,
    /// Wall-clock time in seconds.
    #[serde(default)]
    pub(crate) time_cost: f64,
    #[serde(skip_deserializing)]
    pub(crate) stdin: String,
    #[serde(skip_deserializing)]
    pub(crate) stdout: String,
    #[serde(skip_deserializing)]
    pub(crate) expected: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) not_run: bool,
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) uncopied: Option<String>,
}
