//! A run's scores besides Pass@1: on some of its tests, on some of its problems, and after each round.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::statistics::score_range::PassRate;

/// A benchmark's scores, keyed by name.
pub type SuiteScores = BTreeMap<String, SuiteScore>;

/// One named score.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct SuiteScore {
    #[serde(flatten)]
    pub(crate) share: PassRate,
    /// Whether this is the official judge's score, and not one that the benchmark defines by tiers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) by_official_judge: bool,
    /// Why that score is not comparable with published ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) departure: Option<OfficialDeparture>,
}

/// How a run has judged differently from the official judge, although it has that judge's comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum OfficialDeparture {
    /// `--tests` has left out a tier.
    Tests,
    /// The run has `--ignore-exit-status`.
    IgnoreExitStatus,
    /// Statement rules have judged the public tests between rounds, so the method has had other feedback.
    RoundCheckers,
}

/// Pass@1 of the problems in a split, of a difficulty, or both.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CategoryScore {
    pub(crate) split: Option<String>,
    pub(crate) difficulty: Option<String>,
    #[serde(flatten)]
    pub(crate) share: PassRate,
}

/// Counts of passing programs that use idioms which fail under the benchmark's harness.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HarnessIdioms {
    /// The number of programs that use at least one incompatible idiom.
    pub(crate) programs: usize,
    /// The number of programs that use each idiom. Unused idioms are omitted.
    pub(crate) by_idiom: BTreeMap<String, usize>,
    /// The number of passing programs that use no incompatible idiom.
    pub(crate) passed_without: usize,
    /// `passed_without` as a percentage of all samples, comparable to `pass_at_1`, and like that `None` if there is a
    /// range.
    pub(crate) rate_without: Option<f64>,
}

impl HarnessIdioms {
    /// Formats the counts by idiom, such as `global: 1, readlines: 2`.
    pub(crate) fn listed(&self) -> String {
        let counts = self
            .by_idiom
            .iter()
            .map(|(idiom, count)| format!("{idiom}: {count}"));
        counts.collect::<Vec<_>>().join(", ")
    }
}

/// A run's per-round statistics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoundStatistics {
    /// For each round, starting at 0, the percentage of problems whose latest program as of that round passes every
    /// test. `None` if some of those programs have no verdict.
    pub(crate) pass_by_round: Vec<Option<f64>>,
    pub(crate) tester: TesterAccuracy,
    /// The number of rounds without a verdict because of an infrastructure error. They are excluded from all other
    /// counts.
    pub(crate) round_errors: usize,
    #[serde(default)]
    pub(crate) by_round: Vec<RoundEffect>,
    /// Whether an external method made several calls for a sample, but no sample has a second round.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rounds_unreported: bool,
    /// Whether such a method has reported rounds, but never revised the program of one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rounds_unrevised: bool,
}

/// What one round scored, changed and cost, in all samples together. A session that has ended keeps its last program.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RoundEffect {
    pub(crate) round: u32,
    pub(crate) passed: usize,
    pub(crate) unjudged: usize,
    pub(crate) fixed: usize,
    pub(crate) broken: usize,
    /// The result of the paired test against the round before, which treats the samples of a problem as one unit.
    pub(crate) p_value: Option<f64>,
    pub(crate) tokens: Option<u64>,
    pub(crate) cost_usd: Option<f64>,
    /// Present only if a problem has points, and `unjudged` is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) points: Option<RoundPoints>,
}

/// The points after one round, compared with the round before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RoundPoints {
    /// The mean share of the points in percent, as in [`MeanPoints`].
    pub(crate) rate: f64,
    /// The number of samples that gained points.
    pub(crate) higher: usize,
    /// The number of samples that lost points.
    pub(crate) lower: usize,
    pub(crate) p_value: Option<f64>,
}

/// How the tester's tests or reviews compare with the actual verdicts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TesterAccuracy {
    /// The tester agreed with the verdict.
    pub(crate) agreed: usize,
    /// The tester rejected a program that passes.
    pub(crate) false_alarms: usize,
    /// The tester accepted a program that fails.
    pub(crate) missed: usize,
}

/// The result of one round.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RoundResult {
    pub(crate) round: u32,
    /// Whether the round's program passed. `None` if it has no verdict.
    pub(crate) passed: Option<bool>,
    pub(crate) passed_tests: Option<u32>,
    /// The number of tests that were skipped, and might have passed.
    #[serde(default, skip_serializing_if = "roundhouse_proto::is_default")]
    pub(crate) skipped_tests: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) points: Option<f64>,
    /// Whether the tester accepted the program. `None` if there was neither a test nor a review.
    pub(crate) tester: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// The mean of `points / points_max` over a run's problems, and its 95% confidence interval, in percent. A problem without
/// points counts as 100 if it passed, and as 0 otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct MeanPoints {
    pub(crate) rate: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
}
