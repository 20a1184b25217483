//! summary.json, the machine-readable statistics of a run and the result of each problem.
//!
//! The same types are used to write and read the file. Most keys have defaults, because files from older releases and
//! from other programs lack them. `files/summary/upgrade.rs` fills in those that follow from other keys.
//! No reader needs the fields marked `skip_deserializing`, so they are skipped regardless of their content.
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::limits::pricing::PriceTable;
use roundhouse_core::record::LostCalls;
use roundhouse_core::run::{DataSet, LaterStage, ReportLanguage};
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, SampleWorkers};
use roundhouse_proto::package::scoring::GroupPoints;
use roundhouse_proto::run::benchmark::{BenchmarkRules, ProtocolDeparture};
use roundhouse_proto::run::judging::LimitFrom;
use roundhouse_proto::{Audit, Failure, ProblemSpec, Speaker, StopReason, Tier, Usage, Verdict, is_default};
use serde::{Deserialize, Deserializer, Serialize};
use strum::IntoStaticStr;

use super::answer_days::AnswerDays;
use super::answered_by::AnsweringModel;
use super::caveat::Caveat;
use super::copies::{RunCopies, SampleCopy};
use super::diagnosis::{MethodDiagnosis, SampleDiagnosis};
use super::failures::{FailureCause, FailureSummary, Handicap, names_missing_library};
use super::history::SessionHistory;
use super::method_faults::MethodFaults;
use super::provenance::Provenance;
use super::retry::{RetryPoint, SampleCost};
use super::scores::{
    CategoryScore, HarnessIdioms, JudgeableCounts, MeanPoints, RoundResult, RoundStatistics, SuiteScore,
    SuiteScores,
};
use super::stages::FIRST_STAGE;
use super::test_caveats::TestCaveats;
use super::unequal_workers::UnequalWorkers;
use super::warnings::{CutOffLoss, SessionWarning};
use crate::statistics::pass_at::PassAt;
use crate::statistics::score_range::ScoreRange;

/// The name of the outcome of an interactive problem that has no interactor.
pub const NOT_JUDGEABLE: &str = "not_judgeable";
/// The schema version of a run directory's files. This program writes this version and rejects newer ones.
pub const SCHEMA_VERSION: u64 = 1;

impl SummaryDocument {
    /// Returns the official judge's score, if Pass@1 follows statement rules.
    pub(crate) fn official_score(&self) -> Option<&SuiteScore> {
        self.suites
            .as_ref()?
            .values()
            .find(|score| score.by_official_judge)
    }

    /// Whether the run has a score. An unjudged run has none, and neither has a later stage of a baseline.
    pub fn has_score(&self) -> bool {
        !self.unjudged && self.stage.is_none()
    }

    /// Whether the run will have a score, but none of its samples has ended yet.
    pub(crate) fn has_finished_nothing(&self) -> bool {
        self.has_score() && self.open > 0 && self.open == self.total
    }

    /// Returns the number of distinct problems.
    pub(crate) fn problem_count(&self) -> usize {
        self.problems.unwrap_or(self.total)
    }

    /// Returns Pass@1, unless the run has no score or has finished nothing.
    pub(crate) fn shown_pass_at_1(&self) -> Option<f64> {
        if self.has_finished_nothing() {
            return None;
        }
        self.pass_at_1
    }

    /// Whether the run has the size of a baseline's first stage.
    pub fn may_have_later_stages(&self) -> bool {
        self.has_score() && self.problems == Some(self.total / FIRST_STAGE as usize)
    }

    /// Returns the range of the final score, or `None` if every sample has a verdict or the run has no score.
    pub fn score_range(&self) -> Option<ScoreRange> {
        if !self.has_score() {
            return None;
        }

        let without_verdict = self.errors.saturating_add(self.open);
        ScoreRange::compute(self.passed, without_verdict, self.total)
    }

    /// Whether the run began while `other` was in progress. Both times are local ones, in ISO 8601.
    pub fn began_during(&self, other: &Self) -> bool {
        // Starts are recorded in whole seconds, so two runs often have the same one.
        self != other && other.started <= self.started && self.started < other.timestamp
    }

    pub(crate) fn data_set(&self) -> Option<&DataSet> {
        self.provenance.as_ref()?.data_set.as_ref()
    }

    /// Returns the rules of the run's benchmark, or the defaults if its data set is unknown.
    pub(crate) fn rules(&self) -> Cow<'_, BenchmarkRules> {
        self.data_set()
            .map(|data_set| Cow::Borrowed(&data_set.benchmark))
            .unwrap_or_default()
    }

    /// Whether the reports say why the method fails: it tests its programs, repairs them or has several roles.
    pub(crate) fn has_diagnosis(&self) -> bool {
        self.diagnosis.method_tests
            || self.diagnosis.repairs.is_some()
            || self.token_usage.by_speaker.len() > 1
    }

    pub(crate) fn exact_usd(&self) -> Option<f64> {
        self.cost.as_ref()?.exact_usd
    }

    /// Whether evaluation ran as a separate stage, as it always does in other programs.
    pub fn is_staged(&self) -> bool {
        self.provenance
            .as_ref()
            .is_none_or(|provenance| provenance.staged)
    }
}

/// A number, or `"N/A"` if it is unknown.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum MaybeKnown<T> {
    Known(T),
    Unknown(String),
}

impl<T> Default for MaybeKnown<T> {
    fn default() -> Self {
        None.into()
    }
}

impl<T> From<Option<T>> for MaybeKnown<T> {
    fn from(number: Option<T>) -> Self {
        number.map_or_else(|| Self::Unknown("N/A".to_owned()), Self::Known)
    }
}

impl<T: Copy> MaybeKnown<T> {
    pub(crate) fn known(&self) -> Option<T> {
        match self {
            Self::Known(number) => Some(*number),
            Self::Unknown(_) => None,
        }
    }
}

/// The run's statistics.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SummaryDocument {
    /// The Pass@1 score as a percentage, like every rate in this file. `None` if the run has no score.
    pub(crate) pass_at_1: Option<f64>,
    pub passed: usize,
    pub total: usize,
    pub time_cost: TimeCost,
    pub(crate) token_usage: TokenUsage,
    pub(crate) config: ConcurrencyConfig,
    pub(crate) timestamp: String,
    // Files from the earliest releases have only the fields above.
    pub(crate) schema_version: u64,
    pub run_id: String,
    pub(crate) status: String,
    /// The name of the run's state, as in `status --json`.
    #[serde(deserialize_with = "empty_if_null")]
    pub(crate) state: String,
    /// Present only if the run has no score, because it only generated its programs.
    #[serde(skip_serializing_if = "is_default")]
    pub unjudged: bool,
    /// Present only if the run has no score, because it is a later stage of a baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stage: Option<LaterStage>,
    pub(crate) errors: usize,
    pub(crate) open: usize,
    /// The number of distinct problems. `None` in files that have one sample per problem.
    pub(crate) problems: Option<usize>,
    /// The number of problems whose tests run in the program's process.
    pub(crate) problems_joined: usize,
    /// The number of samples that have a test with `uncopied`. Present only if there are any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) samples_uncopied: usize,
    /// Empty if the file does not record the causes.
    pub(crate) failures: FailureSummary,
    #[serde(flatten)]
    pub(crate) diagnosis: MethodDiagnosis,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) warnings: Vec<SessionWarning>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cut_off_loss: Option<CutOffLoss>,
    pub(crate) pass_at_k: Vec<PassAt>,
    /// Empty without several samples and public verdicts. `None` if the file records no public verdicts, and the
    /// evaluations have not supplied them.
    pub(crate) retry: Option<Vec<RetryPoint>>,
    #[serde(deserialize_with = "empty_if_null")]
    pub started: String,
    pub lang: ReportLanguage,
    pub(crate) model: String,
    /// The model used by each speaker (analyst, coder or tester) that responded. Present only if the models differ.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) models: BTreeMap<Speaker, String>,
    /// Present only if a server named its model.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) answered_by: Vec<AnsweringModel>,
    /// `None` if the time of no answer is known.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) answer_days: Option<AnswerDays>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) unknown_finish_reasons: BTreeMap<String, u64>,
    /// Present only if an external method gave a reason to doubt the score.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) method_faults: MethodFaults,
    /// Present only if the score may rest on fewer tests than expected.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) test_caveats: TestCaveats,
    /// Present only if the score may depend on which worker took which sample.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) unequal_workers: UnequalWorkers,
    /// Present only if nearly all problems got identical answers at a high temperature.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) temperature_ignored: bool,
    pub(crate) cost: Option<RunCost>,
    /// Present only if the run takes answers from other runs. `token_usage` and `cost` include them.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) copies: Option<RunCopies>,
    pub(crate) tiers: BTreeMap<Tier, TierFigures>,
    /// Present only if some problem has points. `retry` is then about points too.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) points: Option<MeanPoints>,
    /// In a run with points and a curve of retrying, the expected best share of the points among k samples.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) best_of_k: Vec<PassAt>,
    /// Present only for data sets that extend another data set's tests.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) suites: Option<SuiteScores>,
    /// Present only for contest packages that have splits or difficulties.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) by_category: Vec<CategoryScore>,
    /// Counts of the programs that might fail under the benchmark's own harness. Present only if the benchmark opts in.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) harness_idioms: Option<HarnessIdioms>,
    pub busy_s: Option<BusyTimes>,
    #[serde(flatten)]
    pub(crate) rounds: Option<RoundStatistics>,
    pub(crate) judge: JudgeSummary,
    /// Present only if the endpoint limited the number of concurrent calls.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) model_rooms: Vec<ModelWindow>,
    /// Present only if there is a quarantine file or some problems lack their interactor.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) judgeable: Option<JudgeableCounts>,
    /// The number of judged programs that were patched by adding an import or a call.
    pub(crate) programs_patched: usize,
    /// The number of responses that were truncated at the token limit, including those whose call was repeated.
    pub(crate) answers_cut_off: usize,
    pub(crate) calls_repeated: RepeatedCalls,
    /// How the run departs from the benchmark's protocol. Present only if the benchmark has a protocol.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) departures: Option<Vec<ProtocolDeparture>>,
    pub(crate) provenance: Option<Provenance>,
    /// The number of samples that passed after an answer had broken off. Present only if there are any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) samples_redrawn: usize,
    /// The method with its version and its arguments, for other programs.
    pub(crate) method_label: String,
    /// The caveats, for other programs. [`Self::caveats`] derives them again.
    #[serde(rename = "caveats")]
    pub(crate) saved_caveats: Vec<Caveat>,
}

/// Stored overviews have `null` for a text that their summary lacked.
fn empty_if_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// A run's durations, in seconds.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimeCost {
    pub total: f64,
    pub generation: f64,
    pub evaluation: f64,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TokenUsage {
    pub(crate) total: MaybeKnown<u64>,
    pub(crate) average_per_problem: MaybeKnown<f64>,
    #[serde(skip_deserializing)]
    pub(crate) per_problem_details: Vec<ProblemTokens>,
    /// The breakdown by token type. `None` in files that have only the total.
    #[serde(flatten)]
    pub(crate) usage: Option<Usage>,
    pub(crate) calls: u64,
    pub(crate) calls_unaccounted: u64,
    pub(crate) by_speaker: BTreeMap<String, SpeakerTotals>,
    /// Responses that were reused instead of being paid for again. They are included in the other counts.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) reused: CallTokens,
    /// Responses that arrived too late to be used. They are excluded from all other counts.
    pub(crate) lost: CallTokens,
    /// An estimate for the calls whose responses broke off. No other token count includes it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) broken_estimate: CallTokens,
}

/// The token usage of a group of calls.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CallTokens {
    #[serde(flatten)]
    pub(crate) usage: Usage,
    pub(crate) total: u64,
    pub(crate) calls: u32,
}

impl From<LostCalls> for CallTokens {
    fn from(LostCalls { calls, usage }: LostCalls) -> Self {
        let total = usage.total();
        Self { usage, total, calls }
    }
}

#[derive(Debug, PartialEq, Serialize)]
pub(crate) struct ProblemTokens {
    pub(crate) instance_id: String,
    pub(crate) tokens_used: u64,
    pub(crate) calls: u64,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ConcurrencyConfig {
    pub(crate) parallel: bool,
    pub(crate) workers: u32,
    pub(crate) eval_workers: u32,
}

/// A run's cost, in US dollars.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunCost {
    /// The average price. Multiplying it by the total number of tokens, in millions, gives the estimated cost.
    pub(crate) usd_per_million_tokens: f64,
    /// The estimated cost, which equals the exact cost when that is known.
    pub(crate) estimate_usd: MaybeKnown<f64>,
    /// Present only if every model's price is known.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) exact_usd: Option<f64>,
    /// Present only if a restored backup or a failover of the database may have lost calls.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) may_be_incomplete: bool,
    /// The prices of the run's models. Empty if the file records only the amounts.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) prices: PriceTable,
}

/// The total time that slots were busy, in seconds.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BusyTimes {
    pub generation: f64,
    pub evaluation: f64,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct JudgeSummary {
    #[serde(flatten)]
    pub(crate) audit: Audit,
    /// The number of final programs that reused the evaluation report of an identical program.
    pub(crate) reused: usize,
    /// The percentage of the judging time that tests after a first failure took. Present only if it is a large share of
    /// a long run.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) percent_after_failures: Option<f64>,
    /// The number of samples to which a checker gave a score that counts as a wrong answer. Present only if there are any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) unused_scores: usize,
    /// The sandbox layers that any final program ran without. Present only if there are any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) missing_layers: BTreeSet<String>,
    /// What a correct program could not use in those sandboxes. Present only if there is anything.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) unsupported: BTreeSet<String>,
}

/// The endpoint's limit on concurrent calls to a model, in effect from `at_s` onwards.
#[derive(Debug, PartialEq, Serialize)]
pub(crate) struct ModelWindow {
    /// When the limit took effect, in seconds of run time.
    pub(crate) at_s: f64,
    pub(crate) model: String,
    pub(crate) calls: u32,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TierFigures {
    pub(crate) cases: u64,
    pub(crate) cases_passed: u64,
    pub(crate) problems: u64,
    pub(crate) problems_passed: u64,
}

/// The result of one sample of a problem.
#[derive(Serialize, Deserialize)]
pub(crate) struct ProblemResult {
    pub(crate) instance_id: String,
    #[serde(skip_deserializing)]
    pub(crate) problem_dir: String,
    pub(crate) code: Option<String>,
    /// The fraction of tests that passed, in 0.0..=1.0.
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

    /// Whether the program was given to the run instead of being generated.
    pub(crate) fn is_given(&self) -> bool {
        self.stop_reason.as_deref() == Some(StopReason::Given.as_ref())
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

/// The repeated calls of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepeatedCalls {
    /// The total number of repeated calls.
    pub total: u64,
    /// The number of calls repeated with a higher token limit because the first response was truncated.
    pub with_more_tokens: u64,
}

/// The call totals of one role.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SpeakerTotals {
    pub(crate) calls: u64,
    #[serde(flatten)]
    pub(crate) usage: Usage,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) usd: Option<f64>,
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
