//! Counts samples by their problems, so that every problem weighs the same in a score.
//!
//! A file of given programs may have more samples of some problems than of others. The share of all samples would then
//! depend on which problems those are.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The whole, in the unit of a [`MeanShare`].
const BILLION: f64 = 1e9;

/// What a sample adds to a score.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleScore {
    /// It has passed.
    Passed,
    /// It has failed, or counts as failed.
    Failed,
    /// It is unfinished or lost.
    Unknown,
}

/// Numbers of samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScoreCounts {
    /// Those that have passed.
    pub passed: usize,
    /// Those that are unfinished or lost.
    pub without_verdict: usize,
    /// All of them.
    pub total: usize,
}

/// The samples of each problem, by the problem's row in its data set.
#[derive(Clone, Debug, Default)]
pub struct SampleTally(BTreeMap<u32, ScoreCounts>);

/// The mean of the problems' shares of passed samples, in billionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeanShare {
    /// The mean if all samples without a verdict fail.
    pub low_billionths: u32,
    /// The mean if all of them pass.
    pub high_billionths: u32,
    /// The mean if they are left out, together with the problems that have no other sample.
    pub judged_billionths: u32,
}

impl SampleTally {
    /// Counts a sample of the problem in `row`.
    pub fn add(&mut self, row: u32, score: SampleScore) {
        let counts = self.0.entry(row).or_default();
        counts.passed += usize::from(score == SampleScore::Passed);
        counts.without_verdict += usize::from(score == SampleScore::Unknown);
        counts.total += 1;
    }

    /// Adds up the samples of all problems.
    pub fn sum(&self) -> ScoreCounts {
        let mut sum = ScoreCounts::default();
        for counts in self.0.values() {
            sum.passed += counts.passed;
            sum.without_verdict += counts.without_verdict;
            sum.total += counts.total;
        }
        sum
    }

    /// Returns the mean over the problems. Returns `None` if they all have the same number of samples, since that mean is
    /// then the share of all samples.
    pub fn uneven_mean(&self) -> Option<MeanShare> {
        let first = self.0.values().next()?;
        if self.0.values().all(|counts| counts.total == first.total) {
            return None;
        }

        let mean = |passing: fn(&ScoreCounts) -> usize| {
            let shares = self
                .0
                .values()
                .map(|counts| passing(counts) as f64 / counts.total as f64);
            (shares.sum::<f64>() / self.0.len() as f64 * BILLION).round() as u32
        };
        let judged_shares: Vec<f64> = self
            .0
            .values()
            .filter(|counts| counts.without_verdict < counts.total)
            .map(|counts| counts.passed as f64 / (counts.total - counts.without_verdict) as f64)
            .collect();
        let judged_mean = judged_shares.iter().sum::<f64>() / judged_shares.len().max(1) as f64;

        Some(MeanShare {
            judged_billionths: (judged_mean * BILLION).round() as u32,
            low_billionths: mean(|counts| counts.passed),
            high_billionths: mean(|counts| counts.passed + counts.without_verdict),
        })
    }
}

impl MeanShare {
    /// Returns the mean of the samples that have a verdict as a percentage.
    pub fn judged_percent(self) -> f64 {
        f64::from(self.judged_billionths) * 100.0 / BILLION
    }

    /// Returns the lower end as a percentage.
    pub fn low_percent(self) -> f64 {
        f64::from(self.low_billionths) * 100.0 / BILLION
    }

    /// Returns the upper end as a percentage.
    pub fn high_percent(self) -> f64 {
        f64::from(self.high_billionths) * 100.0 / BILLION
    }
}
