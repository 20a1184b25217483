//! summary.json, the machine-readable statistics of a run and the result of each problem.
//!
//! The same types are used to write and read the file. `collect` fills them from a run's records. The file is read by
//! clients and by the code that builds REPORT.txt and recordings. Newer keys have defaults, because files from older
//! releases lack them. No reader needs the fields marked `skip_deserializing`, so they are skipped regardless of their
//! content.

use std::collections::BTreeMap;

use roundhouse_core::record::LostCalls;
use roundhouse_core::run::ReportLanguage;
use roundhouse_core::views::summary::RunTimes;
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::run::judging::LimitFrom;
use roundhouse_proto::{Audit, Failure, Speaker, Tier, Usage};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use super::figures::{self, JudgeableCounts, RoundedTimes, RunStatistics, TokenTotals};
use super::harness::HarnessIdioms;
use super::judged::TestEntry;
use super::ledger::SpeakerTotals;
use super::pass_at::PassAt;
use super::provenance::Provenance;
use super::repeats::RepeatedCalls;
use super::rounds::{RoundResult, RoundStatistics};
use super::session::SessionHistory;
use super::suites::SuiteScores;
use super::{SCHEMA_VERSION, is_default};

/// The file name of the summary.
pub const SUMMARY_FILE: &str = "summary.json";
/// The outcome recorded for an interactive problem that has no interactor.
pub const NOT_JUDGEABLE: &str = "not_judgeable";

/// The complete file. Readers that do not need the results use [`IgnoredAny`] for `R`.
#[derive(Serialize, Deserialize)]
pub(crate) struct SummaryFile<R = ProblemResult> {
    pub(crate) summary: SummaryDocument,
    pub(crate) results: Vec<R>,
}

/// Why summary.json cannot be read.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum SummaryError {
    /// The file does not have the expected structure.
    #[error("read summary.json")]
    Shape(#[source] serde_json::Error),
    /// The file was written by a newer release.
    #[error(
        "summary.json has schema version {found}, but this program knows versions up to {SCHEMA_VERSION}"
    )]
    Newer { found: u64 },
}

/// Parses summary.json as `T`. Checks the schema version first, since a newer file may have a different structure.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, SummaryError> {
    #[derive(Deserialize)]
    struct Versioned {
        summary: Version,
    }
    #[derive(Deserialize)]
    struct Version {
        #[serde(default)]
        schema_version: u64,
    }
    let versioned: Versioned = serde_json::from_slice(bytes).map_err(SummaryError::Shape)?;
    match versioned.summary.schema_version {
        found if found > SCHEMA_VERSION => Err(SummaryError::Newer { found }),
        _ => serde_json::from_slice(bytes).map_err(SummaryError::Shape),
    }
}

/// A number, or `"N/A"` if it is unknown.
#[derive(Serialize, Deserialize)]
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
#[derive(Serialize, Deserialize)]
pub(crate) struct SummaryDocument {
    /// The Pass@1 score as a percentage, like every rate in this file.
    pub(crate) pass_at_1: f64,
    pub(crate) passed: usize,
    pub(crate) total: usize,
    pub(crate) time_cost: TimeCost,
    pub(crate) token_usage: TokenUsage,
    pub(crate) config: ConcurrencyConfig,
    pub(crate) timestamp: String,
    // Files from the earliest releases have only the fields above.
    #[serde(default)]
    pub(crate) schema_version: u64,
    #[serde(default)]
    pub(crate) run_id: String,
    #[serde(default)]
    pub(crate) status: String,
    /// The name of the run's state, as in `status --json`. `None` in files of older releases.
    pub(crate) state: Option<String>,
    #[serde(default)]
    pub(crate) errors: usize,
    #[serde(default)]
    pub(crate) open: usize,
    /// The number of distinct problems. `None` in files that have one sample per problem.
    pub(crate) problems: Option<usize>,
    /// The number of problems whose tests run in the program's process.
    #[serde(default)]
    pub(crate) problems_joined: usize,
    #[serde(default)]
    pub(crate) pass_at_k: Vec<PassAt>,
    pub(crate) started: Option<String>,
    #[serde(default)]
    pub(crate) lang: ReportLanguage,
    #[serde(default)]
    pub(crate) model: String,
    /// The model used by each speaker (analyst, coder or tester) that responded. Present only if the models differ.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) models: BTreeMap<Speaker, String>,
    pub(crate) cost: Option<RunCost>,
    #[serde(skip_deserializing)]
    pub(crate) tiers: BTreeMap<Tier, TierFigures>,
    /// Present only for data sets that extend another data set's tests.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) suites: Option<SuiteScores>,
    /// Counts of the programs that might fail under the benchmark's own harness. Present only if the benchmark opts in.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) harness_idioms: Option<HarnessIdioms>,
    pub(crate) busy_s: Option<BusyTimes>,
    #[serde(flatten, skip_deserializing)]
    pub(crate) rounds: Option<RoundStatistics>,
    #[serde(default)]
    pub(crate) judge: JudgeSummary,
    /// Present only if the endpoint limited the number of concurrent calls.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) model_rooms: Vec<ModelWindow>,
    /// Present only if there is a quarantine file or some problems lack their interactor.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) judgeable: Option<JudgeableCounts>,
    /// The number of judged programs that were patched by adding an import or a call.
    #[serde(default)]
    pub(crate) programs_patched: usize,
    /// The number of responses that were truncated at the token limit, including those whose call was repeated.
    #[serde(default)]
    pub(crate) answers_cut_off: usize,
    #[serde(default)]
    pub(crate) calls_repeated: RepeatedCalls,
    /// How the run departs from the benchmark's protocol. Present only if the benchmark has a protocol.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) departures: Option<Vec<ProtocolDeparture>>,
    pub(crate) provenance: Option<Provenance>,
}

/// A run's durations, in seconds.
#[derive(Serialize, Deserialize)]
pub(crate) struct TimeCost {
    pub(crate) total: f64,
    pub(crate) generation: f64,
    pub(crate) evaluation: f64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TokenUsage {
    pub(crate) total: MaybeKnown<u64>,
    pub(crate) average_per_problem: MaybeKnown<f64>,
    #[serde(skip_deserializing)]
    pub(crate) per_problem_details: Vec<ProblemTokens>,
    /// The breakdown by token type. `None` in files that have only the total.
    #[serde(flatten)]
    pub(crate) usage: Option<Usage>,
    #[serde(default)]
    pub(crate) calls: u64,
    #[serde(default)]
    pub(crate) calls_unaccounted: u64,
    #[serde(skip_deserializing)]
    pub(crate) by_speaker: BTreeMap<Speaker, SpeakerTotals>,
    /// Responses that were reused instead of being paid for again. They are included in the other counts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) reused: CallTokens,
    /// Responses that arrived too late to be used. They are excluded from all other counts.
    #[serde(default)]
    pub(crate) lost: CallTokens,
}

/// The token usage of a group of calls.
#[derive(Default, PartialEq, Serialize, Deserialize)]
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

#[derive(Serialize)]
pub(crate) struct ProblemTokens {
    pub(crate) instance_id: String,
    pub(crate) tokens_used: u64,
    pub(crate) calls: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ConcurrencyConfig {
    pub(crate) parallel: bool,
    pub(crate) workers: u32,
    pub(crate) eval_workers: u32,
}

/// A run's cost, in US dollars.
#[derive(Serialize, Deserialize)]
pub(crate) struct RunCost {
    /// The average price. Multiplying it by the total number of tokens, in millions, gives the estimated cost.
    #[serde(default)]
    pub(crate) usd_per_million_tokens: f64,
    /// The estimated cost, which equals the exact cost when that is known.
    #[serde(default)]
    pub(crate) estimate_usd: MaybeKnown<f64>,
    /// Present only if every model's price is known.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) exact_usd: Option<f64>,
    /// Present only if the run was restored from a backup.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) may_be_incomplete: bool,
}

/// The total time that slots were busy, in seconds.
#[derive(Serialize, Deserialize)]
pub(crate) struct BusyTimes {
    pub(crate) generation: f64,
    pub(crate) evaluation: f64,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct JudgeSummary {
    #[serde(flatten)]
    pub(crate) audit: Audit,
    /// The number of final programs that reused the evaluation report of an identical program.
    pub(crate) reused: usize,
}

/// The endpoint's limit on concurrent calls to a model, in effect from `at_s` onwards.
#[derive(PartialEq, Serialize)]
pub(crate) struct ModelWindow {
    /// When the limit took effect, in seconds of run time.
    pub(crate) at_s: f64,
    pub(crate) model: String,
    pub(crate) calls: u32,
}

#[derive(Default, Serialize)]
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
    #[serde(skip_deserializing)]
    pub(crate) code: String,
    /// The fraction of tests that passed, in 0.0..=1.0.
    pub(crate) accuracy: f64,
    pub(crate) passed: bool,
    #[serde(default)]
    pub(crate) tokens_used: u64,
    #[serde(default)]
    pub(crate) test_results: Vec<TestEntry>,
    #[serde(skip_deserializing)]
    pub(crate) session_history: SessionHistory,
    // Files from the earliest releases have only the fields above.
    #[serde(default)]
    pub(crate) source_id: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) entry_point: Option<String>,
    /// Whether the tests ran in the program's process. Present only for function tasks. See [`is_joined`].
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) joined: Option<bool>,
    #[serde(default)]
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) position: u32,
    #[serde(default)]
    pub(crate) sample: u32,
    /// `passed`, `failed`, `error`, `open` or [`NOT_JUDGEABLE`].
    #[serde(default)]
    pub(crate) outcome: String,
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
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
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
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) difficulty: String,
    /// Present only if the data set provides tags.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) tags: Vec<String>,
}

/// Whether a result's tests ran in the program's process. Older releases did not write `joined`, and always ran a
/// function task's tests in that process.
pub fn is_joined(joined: Option<bool>, entry_point: Option<&str>) -> bool {
    joined.unwrap_or(entry_point.is_some())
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

/// A run's statistics, as read from summary.json.
#[derive(Clone, Debug, PartialEq)]
pub struct RunFigures {
    /// The run's counts and scores.
    pub figures: RunStatistics,
    /// The run's durations.
    pub times: RunTimes,
}

impl RunFigures {
    /// Reads the statistics from the contents of summary.json.
    ///
    /// # Errors
    /// Fails if the input is not a valid summary.json or was written by a newer release.
    pub fn from_summary(bytes: &[u8]) -> Result<Self, SummaryError> {
        let file: SummaryFile<IgnoredAny> = parse(bytes)?;
        Ok(file.summary.figures())
    }
}

impl SummaryDocument {
    fn figures(self) -> RunFigures {
        let busy = |seconds: fn(&BusyTimes) -> f64| {
            self.busy_s.as_ref().map_or(0, |busy| milliseconds(seconds(busy)))
        };
        let times = RunTimes {
            total_ms: milliseconds(self.time_cost.total),
            generation_ms: milliseconds(self.time_cost.generation),
            generation_busy_ms: busy(|busy| busy.generation),
            evaluation_busy_ms: busy(|busy| busy.evaluation),
        };
        let tokens = self.token_usage.tokens();
        let cost_may_be_incomplete = self.cost.as_ref().is_some_and(|cost| cost.may_be_incomplete);
        // Prefer the exact cost, because release 0.1.0 wrote a flat-rate estimate even when the exact cost was known.
        let cost = self.cost.and_then(|cost| {
            Some(figures::CallCost {
                usd: cost.exact_usd.or(cost.estimate_usd.known())?,
                is_exact: cost.exact_usd.is_some(),
            })
        });
        let lost = self.token_usage.lost;
        let figures = RunStatistics {
            total: self.total,
            passed: self.passed,
            problems: self.problems.unwrap_or(self.total),
            problems_joined: self.problems_joined,
            pass_at: self.pass_at_k,
            errors: self.errors,
            open: self.open,
            judgeable: self.judgeable,
            suites: self.suites,
            harness_idioms: self.harness_idioms,
            audit: self.judge.audit,
            times: RoundedTimes::of(&times),
            tokens,
            repeated: self.calls_repeated,
            cost: cost.or_else(|| tokens.total().map(figures::CallCost::without_prices)),
            cost_may_be_incomplete,
            calls_unaccounted: self.token_usage.calls_unaccounted,
            lost: LostCalls {
                calls: lost.calls,
                usage: lost.usage,
            },
            workers: self.config.workers,
            eval_workers: self.config.eval_workers,
        };
        RunFigures { figures, times }
    }
}

impl TokenUsage {
    fn tokens(&self) -> TokenTotals {
        let Some(total) = self.total.known() else {
            return TokenTotals {
                calls: self.calls,
                ..TokenTotals::default()
            };
        };
        let usage = self.usage.filter(|usage| usage.total() == total);
        TokenTotals {
            calls: self.calls.max(1),
            calls_counted: self.calls.saturating_sub(self.calls_unaccounted).max(1),
            usage: usage.unwrap_or(Usage {
                input: total,
                ..Usage::NONE
            }),
            ..TokenTotals::default()
        }
    }
}

/// Converts seconds to milliseconds. Negative values become 0.
fn milliseconds(seconds: f64) -> u64 {
    (seconds * 1_000.0).round() as u64
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::report::collect::collect;
    use roundhouse_tests::run_fixture::Fixture;
    use roundhouse_text::number;

    #[test]
    fn figures_round_trip_through_summary() {
        for fixture in [Fixture::sample(), Fixture::empty()] {
            let file = collect(&fixture.run, "d", &fixture.reader()).unwrap();
            let found = RunFigures::from_summary(&file.summary).unwrap();
            assert_eq!(found.figures, RunStatistics::of(&fixture.run));
            let busy_ms = fixture.run.times.evaluation_busy_ms;
            assert_eq!(found.times.evaluation_busy_ms, busy_ms);
        }
    }

    #[test]
    fn figures_are_read_from_legacy_summary() {
        let old = br#"{"summary": {"pass_at_1": 50.0, "passed": 1, "total": 2,
            "time_cost": {"total": 10.5, "generation": 10.0, "evaluation": 0.5},
            "token_usage": {"total": 1000, "average_per_problem": 500.0, "per_problem_details": []},
            "config": {"parallel": true, "workers": 4, "eval_workers": 16}, "timestamp": "x"}, "results": []}"#;
        let found = RunFigures::from_summary(old).unwrap();
        assert_eq!(found.figures.tokens.total(), Some(1000));
        assert_eq!(number::seconds(found.figures.times.evaluation_cs()), "0.50");
    }

    #[test]
    fn newer_summary_is_rejected_before_parsing() {
        let newer = br#"{"summary": {"schema_version": 99}}"#;
        let refused = RunFigures::from_summary(newer);
        assert!(matches!(refused, Err(SummaryError::Newer { found: 99 })));
    }
}
