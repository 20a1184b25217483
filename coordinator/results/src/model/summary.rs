//! summary.json, the machine-readable statistics of a run and the result of each problem.
//!
//! The same types are used to write and read the file. Most keys have defaults, because files from older releases and
//! from other programs lack them. `files/summary/upgrade.rs` fills in those that follow from other keys.
//! No reader needs the fields marked `skip_deserializing`, so they are skipped regardless of their content.
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

mod sample;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::limits::pricing::PriceTable;
use roundhouse_core::record::LostCalls;
use roundhouse_core::run::{DataSet, LaterStage, ReportLanguage};
use roundhouse_proto::run::benchmark::{BenchmarkRules, ProtocolDeparture};
use roundhouse_proto::{Audit, Speaker, Tier, Usage, is_default};
use serde::{Deserialize, Deserializer, Serialize};

pub use self::sample::SampleOutcome;
pub(crate) use self::sample::{ProblemResult, TestEntry, TestLimits};
use super::answer_days::AnswerDays;
use super::answered_by::AnsweringModel;
use super::caveat::Caveat;
use super::copies::RunCopies;
use super::diagnosis::MethodDiagnosis;
use super::failures::FailureSummary;
use super::method_faults::MethodFaults;
use super::provenance::Provenance;
use super::retry::RetryPoint;
use super::scores::{CategoryScore, HarnessIdioms, MeanPoints, RoundStatistics, SuiteScore, SuiteScores};
use super::stages::FIRST_STAGE;
use super::test_caveats::TestCaveats;
use super::unequal_workers::UnequalWorkers;
use super::warnings::{CutOffLoss, SessionWarning};
use crate::statistics::pass_at::{PassAt, PassAtRange};
use crate::statistics::score_range::{PassRate, PercentRange, ScoreRange};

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

    /// Returns Pass@1 or its range, unless the run has no score or has finished nothing.
    pub(crate) fn shown_pass_at_1(&self) -> Option<PassRate> {
        (self.has_score() && !self.has_finished_nothing()).then(|| self.pass_rate())
    }

    /// Returns Pass@1 or its range.
    pub(crate) fn pass_rate(&self) -> PassRate {
        let of_all_samples = PassRate::new(self.passed, self.without_verdict(), self.total);
        if self.problem_count() == self.total {
            return of_all_samples;
        }

        // Only the stored figures tell whether the problems have different numbers of samples.
        PassRate {
            rate: of_all_samples.rate.map(|share| self.pass_at_1.unwrap_or(share)),
            range: of_all_samples
                .range
                .map(|range| self.pass_at_1_range.unwrap_or(range)),
            ..of_all_samples
        }
    }

    /// Returns the number of samples that are unfinished or lost.
    pub(crate) fn without_verdict(&self) -> usize {
        let lost = self.errors.saturating_sub(self.errors_counted_as_failed);
        lost.saturating_add(self.open)
    }

    /// Whether some of the run's problems have points.
    pub(crate) fn has_points(&self) -> bool {
        self.points.is_some() || self.points_range.is_some()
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
        self.pass_rate().range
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
    /// The Pass@1 score as a percentage, like every rate in this file. `None` if the run has no score, or only a range.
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
    /// Present only if the run has stopped, because its budget is used up.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) budget_used_up: bool,
    /// Present only if the run has no score, because it only generated its programs.
    #[serde(skip_serializing_if = "is_default")]
    pub unjudged: bool,
    /// Present only if the run has no score, because it is a later stage of a baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stage: Option<LaterStage>,
    /// Present only if some samples are unfinished or lost.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) pass_at_1_range: Option<ScoreRange>,
    pub(crate) errors: usize,
    /// The number of `errors` that count as failed. Present only if there are any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) errors_counted_as_failed: usize,
    pub(crate) open: usize,
    /// The number of distinct problems. `None` in files that have one sample per problem.
    pub(crate) problems: Option<usize>,
    /// The number of problems whose tests run in the program's process.
    pub(crate) problems_joined: usize,
    /// The number of samples that have a test with `uncopied`. Present only if there are any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) samples_uncopied: usize,
    /// The number of samples that `--partial` has left out, because their run had not finished them. Present only if there
    /// are any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) samples_not_generated: usize,
    /// Empty if the file does not record the causes.
    pub(crate) failures: FailureSummary,
    #[serde(flatten)]
    pub(crate) diagnosis: MethodDiagnosis,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) warnings: Vec<SessionWarning>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cut_off_loss: Option<CutOffLoss>,
    /// Empty if there is a range instead.
    pub(crate) pass_at_k: Vec<PassAt>,
    /// Present only beside `pass_at_1_range`.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) pass_at_k_range: Vec<PassAtRange>,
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
    /// Takes the place of `points` beside `pass_at_1_range`.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) points_range: Option<PercentRange>,
    /// In a run with points and a curve of retrying, the expected best share of the points among k samples.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) best_of_k: Vec<PassAt>,
    /// Present only for data sets that extend another data set's tests.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) suites: Option<SuiteScores>,
    /// Present only if problems have difficulties, or contest packages have splits.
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
    pub(crate) judgeable: Option<PassRate>,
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
    /// If there are any, `cases_passed` and `problems_passed` are lower bounds.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) cases_skipped: u64,
    pub(crate) problems: u64,
    pub(crate) problems_passed: u64,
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
