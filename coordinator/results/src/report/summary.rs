//! summary.json, the machine-readable statistics of a run and the result of each problem.
//!
//! The same types are used to write and read the file. `collect` fills them from a run's records, and every reader
//! parses the file here. Most keys have defaults, because files from older releases and from other programs lack them.
//! No reader needs the fields marked `skip_deserializing`, so they are skipped regardless of their content.
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use roundhouse_core::record::LostCalls;
use roundhouse_core::run::{DataSet, ReportLanguage};
use roundhouse_core::views::summary::RunTimes;
use roundhouse_proto::run::benchmark::{BenchmarkRules, ProtocolDeparture};
use roundhouse_proto::run::judging::LimitFrom;
use roundhouse_proto::{Audit, Failure, Speaker, StopReason, Tier, Usage, Verdict};
use roundhouse_text::number::percent;
use serde::de::{self, DeserializeOwned, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer as _, Serialize};
use serde_json::Value;
use strum::IntoStaticStr;

use super::failures::{FailureCause, FailureSummary};
use super::figures::{self, JudgeableCounts, RoundedTimes, RunStatistics, ScoreRange, TokenTotals};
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
/// The name of the outcome of an interactive problem that has no interactor.
pub const NOT_JUDGEABLE: &str = "not_judgeable";

/// The complete file. A reader that keeps less of each result converts it to its own `R`.
#[derive(Serialize, Deserialize)]
pub(crate) struct SummaryFile<R = ProblemResult, S = SummaryDocument> {
    pub(crate) summary: S,
    #[serde(default = "Vec::new")]
    pub(crate) results: Vec<R>,
}

/// Why summary.json cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SummaryError {
    /// The file does not have the expected structure.
    #[error("read summary.json")]
    Shape(#[from] serde_json::Error),
    /// The file was written by a newer release.
    #[error(
        "summary.json has schema version {found}, but this program knows versions up to {SCHEMA_VERSION}"
    )]
    Newer { found: u64 },
}

impl<R: DeserializeOwned> SummaryFile<R> {
    /// Parses the whole file.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, SummaryError> {
        match serde_json::from_slice(bytes) {
            Ok(SummaryFile { summary, results }) => Ok(Self {
                summary: SummaryDocument::of_json(summary)?,
                results,
            }),
            // A newer file may have a different structure, so its version is the better explanation.
            Err(error) => Err(SummaryDocument::read(bytes)
                .err()
                .unwrap_or(SummaryError::Shape(error))),
        }
    }
}

impl SummaryDocument {
    /// Reads a run's statistics from summary.json, without reading the results that follow them.
    ///
    /// # Errors
    /// Fails if the file is not a valid summary.json or was written by a newer release.
    pub fn read(file: impl Read) -> Result<Self, SummaryError> {
        let mut found = None;
        let read = serde_json::Deserializer::from_reader(file).deserialize_map(StatisticsVisitor(&mut found));
        let missing = || read.err().unwrap_or_else(|| de::Error::missing_field("summary"));
        Self::of_json(found.ok_or_else(missing)?)
    }

    fn of_json(summary: Value) -> Result<Self, SummaryError> {
        if let Some(found) = summary["schema_version"]
            .as_u64()
            .filter(|found| *found > SCHEMA_VERSION)
        {
            return Err(SummaryError::Newer { found });
        }
        // A default for these keys would be a made-up score.
        if let Some(key) = ["passed", "total"].into_iter().find(|key| summary[key].is_null()) {
            return Err(SummaryError::Shape(de::Error::missing_field(key)));
        }
        let mut summary: Self = serde_json::from_value(summary)?;
        if summary.pass_at_1.is_none() && !summary.unjudged {
            summary.pass_at_1 = Some(percent(summary.passed as f64, summary.total as f64));
        }
        Ok(summary)
    }

    /// Returns the range of the final score, or `None` if every sample has a verdict or the run is unjudged.
    pub fn score_range(&self) -> Option<ScoreRange> {
        ScoreRange::of(self.passed, self.errors.saturating_add(self.open), self.total)
            .filter(|_| !self.unjudged)
    }

    /// Returns when the run began. The earliest files have only the time of its end.
    pub(crate) fn started(&self) -> &str {
        self.started.as_ref().unwrap_or(&self.timestamp)
    }

    pub(crate) fn data_set(&self) -> Option<&DataSet> {
        self.provenance.as_ref()?.data_set.as_ref()
    }

    /// Returns the rules of the run's benchmark, or the defaults if its data set is unknown.
    pub(crate) fn rules(&self) -> Cow<'_, BenchmarkRules> {
        self.data_set().map(DataSet::rules).unwrap_or_default()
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

/// Captures the value of the `summary` key, then aborts parsing by returning an error.
struct StatisticsVisitor<'f>(&'f mut Option<Value>);

impl<'de> Visitor<'de> for StatisticsVisitor<'_> {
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
    /// The Pass@1 score as a percentage, like every rate in this file. `None` if the run is `unjudged`.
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
    /// The name of the run's state, as in `status --json`. `None` in files of older releases.
    pub(crate) state: Option<String>,
    /// Present only if the run has no score, because it only generated its programs.
    #[serde(skip_serializing_if = "is_default")]
    pub unjudged: bool,
    pub(crate) errors: usize,
    pub(crate) open: usize,
    /// The number of distinct problems. `None` in files that have one sample per problem.
    pub(crate) problems: Option<usize>,
    /// The number of problems whose tests run in the program's process.
    pub(crate) problems_joined: usize,
    /// The number of samples that have a test with `uncopied`. Present only if there are any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) samples_uncopied: usize,
    /// Empty in files of older releases.
    pub(crate) failures: FailureSummary,
    pub(crate) pass_at_k: Vec<PassAt>,
    pub(crate) started: Option<String>,
    pub lang: ReportLanguage,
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
    #[serde(skip_deserializing)]
    pub(crate) by_speaker: BTreeMap<Speaker, SpeakerTotals>,
    /// Responses that were reused instead of being paid for again. They are included in the other counts.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) reused: CallTokens,
    /// Responses that arrived too late to be used. They are excluded from all other counts.
    pub(crate) lost: CallTokens,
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

#[derive(Debug, Default, PartialEq, Serialize)]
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
    pub(crate) outcome: Option<SampleOutcome>,
    /// Present only if the sample failed.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) failure_cause: Option<FailureCause>,
    /// The line that explains the failure, if there is one.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub(crate) failure_message: String,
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
    pub(crate) fn has_verdict(self) -> bool {
        !matches!(self, Self::Error | Self::Open)
    }
}

impl ProblemResult {
    /// Returns the outcome. The earliest files say only whether the sample passed.
    pub(crate) fn outcome(&self) -> SampleOutcome {
        self.outcome.unwrap_or(match self.passed {
            true => SampleOutcome::Passed,
            false => SampleOutcome::Failed,
        })
    }

    /// Returns the first test that failed, with its zero-based number.
    pub(crate) fn first_failed(&self) -> Option<(usize, &TestEntry)> {
        let mut tests = self.test_results.iter().enumerate();
        tests.find(|(_, test)| test.status != <&str>::from(Verdict::Accepted))
    }

    /// Whether the tests ran in the program's process. Older releases did not write `joined`, and always ran a function
    /// task's tests in that process.
    pub(crate) fn is_joined(&self) -> bool {
        self.joined.unwrap_or(self.entry_point.is_some())
    }

    /// Returns the program, or `None` if generation has not ended. If generation failed, the program is just a comment,
    /// which fails every test.
    pub(crate) fn program(&self) -> Option<&str> {
        self.code
            .as_deref()
            .filter(|_| self.outcome().has_verdict() || self.stop_reason.is_some())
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
        SummaryDocument::read(bytes).map(SummaryDocument::figures)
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
            is_unjudged: self.unjudged,
            total: self.total,
            passed: self.passed,
            problems: self.problems.unwrap_or(self.total),
            problems_joined: self.problems_joined,
            samples_uncopied: self.samples_uncopied,
            unsupported: self.judge.unsupported,
            failures: self.failures,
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
            let expected = RunStatistics {
                failures: FailureSummary::of(&fixture.run, &fixture.reader()),
                ..RunStatistics::of(&fixture.run)
            };
            assert_eq!(found.figures, expected);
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
