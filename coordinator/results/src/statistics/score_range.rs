//! Scores of samples that may lack verdicts. A score is either a single number or a range, and never both.

use roundhouse_core::views::tally::{MeanShare, SampleTally};
use roundhouse_text::number::percent;
use serde::{Deserialize, Serialize};

/// A smaller difference between two percentages comes from rounding.
const PERCENT_ROUNDING: f64 = 1e-6;

/// The share of some samples that have passed. Every problem has the same weight in it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct PassRate {
    /// The number of samples that have passed.
    pub passed: usize,
    /// The number of all samples.
    pub total: usize,
    /// The share as a percentage. `None` if there is a range.
    pub rate: Option<f64>,
    /// Present only if some samples have no verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<ScoreRange>,
}

impl PassRate {
    /// Computes the share, or its range if `without_verdict` is not 0.
    pub fn new(passed: usize, without_verdict: usize, total: usize) -> Self {
        let range = ScoreRange::compute(passed, without_verdict, total);
        let rate = range.is_none().then(|| percent(passed as f64, total as f64));
        Self {
            passed,
            total,
            rate,
            range,
        }
    }

    /// Computes the score of the samples in `tally`.
    pub(crate) fn from_tally(tally: &SampleTally) -> Self {
        let sum = tally.sum();
        Self::new(sum.passed, sum.without_verdict, sum.total).with_mean(tally.uneven_mean())
    }

    /// Replaces the share of all samples with the mean over the problems, if there is one.
    #[must_use]
    pub fn with_mean(self, mean: Option<MeanShare>) -> Self {
        let Some(mean) = mean else {
            return self;
        };

        let low = mean.low_percent();
        let high = mean.high_percent();
        Self {
            rate: self.rate.and(Some(low)),
            range: self.range.map(|range| ScoreRange { low, high, ..range }),
            ..self
        }
    }

    /// Formats it as `40.00% (4/10)`, or as `40.00% – 100.00% (4/10)`.
    pub fn text(&self, decimals: usize) -> String {
        let Self { passed, total, .. } = *self;
        let share = match self.range {
            Some(ScoreRange { low, high, .. }) => PercentRange { low, high }.text(decimals),
            None => format!("{:.decimals$}%", self.lowest()),
        };
        format!("{share} ({passed}/{total})")
    }

    /// Whether it differs from the quotient of its counts, as a mean over problems can.
    pub(crate) fn differs_from_counts(&self) -> bool {
        (self.lowest() - percent(self.passed as f64, self.total as f64)).abs() > PERCENT_ROUNDING
    }

    /// Returns the percentage, or the lower end of its range.
    pub(crate) fn lowest(&self) -> f64 {
        let stored = self.rate.or(self.range.map(|range| range.low));
        stored.unwrap_or_else(|| percent(self.passed as f64, self.total as f64))
    }
}

/// The lowest and highest share of passed samples that an unfinished run can still reach.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScoreRange {
    /// Samples that are unfinished or lost.
    pub without_verdict: usize,
    /// The total number of samples.
    pub total: usize,
    /// The percentage if all samples without a verdict fail.
    pub low: f64,
    /// The percentage if all samples without a verdict pass.
    pub high: f64,
}

impl ScoreRange {
    /// Computes the range, or returns `None` if every sample has a verdict.
    pub fn compute(passed: usize, without_verdict: usize, total: usize) -> Option<Self> {
        if without_verdict == 0 {
            return None;
        }

        let passed_at_best = passed.saturating_add(without_verdict);
        Some(Self {
            without_verdict,
            total,
            low: percent(passed as f64, total as f64),
            high: percent(passed_at_best as f64, total as f64),
        })
    }
}

/// The range of a score that is a mean over problems.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct PercentRange {
    /// The percentage if all samples without a verdict fail.
    pub low: f64,
    /// The percentage if all of them pass.
    pub high: f64,
}

impl PercentRange {
    /// Formats it as `40.0% – 100.0%`.
    pub(crate) fn text(self, decimals: usize) -> String {
        format!("{:.decimals$}% – {:.decimals$}%", self.low, self.high)
    }
}
