//! Estimates pass@k, the probability that at least one of k samples of a problem passes, with a confidence interval.
//!
//! The estimator is unbiased (Chen et al., arXiv 2107.03374). Samples of one problem are not independent, so the
//! interval is computed over problems. It is a Wilson interval for every k.

use serde::{Deserialize, Serialize};

use super::paired::{ROUNDING, SolveCounts, mean};
use super::score_range::PercentRange;

/// The z-score of a two-sided 95% interval.
const Z: f64 = 1.959_964;

/// A run's pass@k and its 95% confidence interval, in percent.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct PassAt {
    /// The k in pass@k: the number of samples drawn per problem.
    pub k: u32,
    /// The estimate.
    pub rate: f64,
    /// The lower bound.
    pub low: f64,
    /// The upper bound.
    pub high: f64,
}

impl PassAt {
    /// Averages the problems' chances of success with `k` tries, which were estimated from `samples` samples in all.
    ///
    /// The interval uses the effective sample size, which is the number of independent trials that would give the same
    /// variance across problems. A trial takes up to `k` samples.
    pub(crate) fn from_chances(k: u32, chances: &[f64], samples: f64) -> Self {
        let problem_count = chances.len() as f64;
        let rate = mean(chances).clamp(0.0, 1.0);
        let squared_deviations: f64 = chances.iter().map(|chance| (chance - rate).powi(2)).sum();

        let trials = if squared_deviations > ROUNDING {
            let effective = rate * (1.0 - rate) * problem_count * (problem_count - 1.0) / squared_deviations;
            effective.min(samples / f64::from(k)).max(problem_count)
        } else {
            problem_count
        };

        Self::from_rate(k, rate, trials)
    }

    /// Builds the estimate from a rate in 0.0..=1.0 that was observed in `trials` independent trials.
    fn from_rate(k: u32, rate: f64, trials: f64) -> Self {
        let (low, high) = wilson_interval(rate, trials);
        Self {
            k,
            rate: rate * 100.0,
            low: low * 100.0,
            high: high * 100.0,
        }
    }
}

/// The range of pass@k while some samples have no verdict.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct PassAtRange {
    pub(crate) k: u32,
    #[serde(flatten)]
    pub(crate) range: PercentRange,
}

/// Returns the pass@k values that reports print: k = 1, 2, 5, 10, 20 and so on, plus the largest k. Returns nothing if
/// each problem has only one sample.
pub fn shown(all: &[PassAt]) -> impl Iterator<Item = &PassAt> {
    let k_max = all.last().map_or(0, |last| last.k);
    all.iter().filter(move |estimate| is_shown(estimate.k, k_max))
}

/// Returns the ranges that reports print, by the rule of [`shown`].
pub(crate) fn shown_ranges(all: &[PassAtRange]) -> impl Iterator<Item = &PassAtRange> {
    let k_max = all.last().map_or(0, |last| last.k);
    all.iter().filter(move |range| is_shown(range.k, k_max))
}

fn is_shown(k: u32, k_max: u32) -> bool {
    k_max > 1 && (k == k_max || is_round(k))
}

/// Whether `k` is 1, 2 or 5 times a power of ten.
fn is_round(k: u32) -> bool {
    let magnitude = 10_u32.pow(k.ilog10());
    let leading_digit = k / magnitude;
    matches!(leading_digit, 1 | 2 | 5) && k == leading_digit * magnitude
}

/// Sample counts for one problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SampleCounts {
    pub(crate) judged: u32,
    pub(crate) passed: u32,
}

impl SampleCounts {
    /// Returns the probability that at least one of `k` samples, drawn without replacement, passes.
    ///
    /// This is `1 - C(failed, k) / C(judged, k)`, written as the numerically stable product of Chen et al.
    fn pass_at(self, k: u32) -> f64 {
        let failed = self.judged - self.passed;
        if failed < k {
            return 1.0;
        }

        let all_fail: f64 = (failed + 1..=self.judged)
            .map(|i| 1.0 - f64::from(k) / f64::from(i))
            .product();
        1.0 - all_fail
    }
}

/// Estimates pass@k for each k from 1 to the smallest number of samples.
pub(crate) fn estimate_each_k(problems: &[SampleCounts]) -> Vec<PassAt> {
    let k_max = problems.iter().map(|counts| counts.judged).min().unwrap_or(0);
    (1..=k_max).map(|k| estimate(problems, k)).collect()
}

fn estimate(problems: &[SampleCounts], k: u32) -> PassAt {
    let samples: f64 = problems.iter().map(|counts| f64::from(counts.judged)).sum();
    let chances: Vec<f64> = problems.iter().map(|counts| counts.pass_at(k)).collect();
    PassAt::from_chances(k, &chances, samples)
}

/// Computes Pass@1 from `(problem, passed)` pairs. Returns `None` if there are no samples.
pub(crate) fn estimate_pass_at_1<'p>(samples: impl Iterator<Item = (&'p str, bool)>) -> Option<PassAt> {
    let mut samples: Vec<(&str, bool)> = samples.collect();
    if samples.is_empty() {
        return None;
    }

    samples.sort_unstable();
    let problems: Vec<SampleCounts> = samples
        .chunk_by(|(problem, _), (next_problem, _)| problem == next_problem)
        .map(|group| SampleCounts {
            judged: group.len() as u32,
            passed: group.iter().filter(|(_, passed)| *passed).count() as u32,
        })
        .collect();

    Some(estimate(&problems, 1))
}

/// Pass@1 of a run in progress, in percent.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct ScoreSoFar {
    /// The estimate.
    pub rate: f64,
    /// Its 95% confidence interval. A status lacks the counts for that of a mean over problems.
    pub interval: Option<(f64, f64)>,
}

impl ScoreSoFar {
    /// `uneven_score` is the mean over problems, if they have different numbers of samples. Returns `None` if there are no
    /// verdicts yet.
    pub fn new(passed: u64, judged: u64, uneven_score: Option<f64>) -> Option<Self> {
        let PassAt { rate, low, high, .. } = so_far(passed, judged)?;
        Some(Self {
            rate: uneven_score.unwrap_or(rate),
            interval: uneven_score.is_none().then_some((low, high)),
        })
    }
}

/// Estimates pass@k from the counts of each problem. Returns `None` unless there are problems, and each has k verdicts.
pub(crate) fn from_solved(solved: &[SolveCounts], k: u32) -> Option<PassAt> {
    let problems: Vec<SampleCounts> = solved
        .iter()
        .map(|&SolveCounts { passed, judged }| SampleCounts { judged, passed })
        .collect();

    let k_max = problems.iter().map(|counts| counts.judged).min()?;
    (1..=k_max).contains(&k).then(|| estimate(&problems, k))
}

/// Computes Pass@1 for a run in progress, assuming one sample per problem. Returns `None` if there are no verdicts yet.
pub fn so_far(passed: u64, judged: u64) -> Option<PassAt> {
    if judged == 0 || passed > judged {
        return None;
    }

    let rate = passed as f64 / judged as f64;
    Some(PassAt::from_rate(1, rate, judged as f64))
}

/// Returns the 95% Wilson score interval for a rate (Wilson, JASA 22, 1927).
fn wilson_interval(rate: f64, trials: f64) -> (f64, f64) {
    let z2_per_trial = Z * Z / trials;
    let denominator = 1.0 + z2_per_trial;
    let adjusted_variance = rate * (1.0 - rate) / trials + z2_per_trial / (4.0 * trials);

    let centre = (rate + z2_per_trial / 2.0) / denominator;
    let margin = Z / denominator * adjusted_variance.sqrt();
    ((centre - margin).max(0.0), (centre + margin).min(1.0))
}

/// A pseudorandom number generator with a fixed seed (SplitMix64).
pub(crate) struct SeededRng(pub(crate) u64);

impl SeededRng {
    /// Returns a number in `0..bound`, by Lemire's multiply-and-shift reduction.
    #[inline]
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);

        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^= z >> 31;

        ((u128::from(z) * bound as u128) >> 64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(passed: &[u32], n: u32) -> Vec<SampleCounts> {
        passed
            .iter()
            .map(|passed| SampleCounts {
                judged: n,
                passed: *passed,
            })
            .collect()
    }

    fn rounded(found: &PassAt) -> (u32, String) {
        let PassAt { k, rate, low, high } = found;
        (*k, format!("{rate:.2} {low:.1} {high:.1}"))
    }

    #[test]
    fn estimate_matches_fraction_of_passing_subsets() {
        let samples = SampleCounts { judged: 5, passed: 2 };
        // Of the 10 possible pairs from 5 samples, 3 contain neither of the 2 passing samples.
        let found = [1, 2, 3, 4, 5].map(|k| format!("{:.4}", samples.pass_at(k)));
        assert_eq!(found, ["0.4000", "0.7000", "0.9000", "1.0000", "1.0000"]);
        assert_eq!(SampleCounts { judged: 5, passed: 0 }.pass_at(5), 0.0);
    }

    #[test]
    fn single_sample_uses_wilson_interval() {
        let mut passed = vec![1; 45];
        passed.resize(100, 0);
        let found = estimate_each_k(&problems(&passed, 1));
        let found: Vec<_> = found.iter().map(rounded).collect();
        assert_eq!(found, [(1, "45.00 35.6 54.8".to_owned())]);
        let none = estimate_each_k(&problems(&[0; 10], 1));
        assert_eq!(rounded(&none[0]), (1, "0.00 0.0 27.8".to_owned()));
        assert_eq!(estimate_each_k(&[]), []);
    }

    #[test]
    fn identical_samples_do_not_narrow_interval() {
        let once = estimate_each_k(&problems(&[1, 0, 1, 0, 1, 0, 0, 0], 1));
        let often = estimate_each_k(&problems(&[50, 0, 50, 0, 50, 0, 0, 0], 50));
        assert_eq!(rounded(&once[0]), rounded(&often[0]));
        // If every problem is solved half of the time, all samples count as independent trials.
        let mixed = estimate_each_k(&problems(&[24, 26, 25, 25, 24, 26, 25, 25], 50));
        assert!(mixed[0].high - mixed[0].low < 10.0, "{:?}", mixed[0]);
    }

    #[test]
    fn bounds_contain_rate_and_are_deterministic() {
        let passed: Vec<u32> = (0..60).map(|i| i % 11).collect();
        let found = estimate_each_k(&problems(&passed, 10));
        assert_eq!(found.len(), 10);
        for pass_at in &found {
            assert!(
                pass_at.low < pass_at.rate && pass_at.rate < pass_at.high,
                "{pass_at:?}"
            );
        }
        assert!(found.windows(2).all(|pair| pair[0].rate < pair[1].rate));
        assert_eq!(found, estimate_each_k(&problems(&passed, 10)));

        let solved = estimate_each_k(&problems(&[2; 10], 2));
        assert_eq!(rounded(&solved[1]), (2, "100.00 72.2 100.0".to_owned()));
    }

    #[test]
    fn equal_data_give_equal_intervals() {
        let found = estimate_each_k(&problems(&[&[2; 13][..], &[0]].concat(), 2));
        assert_eq!([0, 1].map(|n| rounded(&found[n]).1), ["92.86 68.5 98.7"; 2]);
    }

    #[test]
    fn reports_show_selected_k_values_including_the_largest() {
        let k = |n: u32| {
            let all = estimate_each_k(&problems(&[0, n], n));
            shown(&all).map(|of| of.k).collect::<Vec<_>>()
        };
        assert_eq!(k(24), [1, 2, 5, 10, 20, 24]);
        assert_eq!(k(2), [1, 2]);
        assert_eq!(k(1), [0_u32; 0]);
    }

    #[test]
    fn k_is_limited_by_smallest_sample_count() {
        let mut all = problems(&[1, 2], 3);
        all.push(SampleCounts { judged: 2, passed: 1 });
        assert_eq!(estimate_each_k(&all).len(), 2);
    }
}
