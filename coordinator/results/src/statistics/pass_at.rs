//! Estimates pass@k, the probability that at least one of k samples of a problem passes, with a confidence interval.
//!
//! The estimator is unbiased (Chen et al., arXiv 2107.03374). Samples of one problem are not independent, so the
//! interval is computed over problems. It is a Wilson interval for every k.

use serde::{Deserialize, Serialize};

use super::paired::{ROUNDING, mean};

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
    pub(crate) fn of_chances(k: u32, chances: &[f64], samples: f64) -> Self {
        let (n, rate) = (chances.len() as f64, mean(chances).clamp(0.0, 1.0));
        let apart: f64 = chances.iter().map(|chance| (chance - rate).powi(2)).sum();
        let trials = match apart > ROUNDING {
            true => (rate * (1.0 - rate) * n * (n - 1.0) / apart)
                .min(samples / f64::from(k))
                .max(n),
            false => n,
        };
        Self::of_shares(k, rate, wilson_of(rate, trials))
    }

    /// Converts a rate and its interval from fractions to percentages.
    fn of_shares(k: u32, rate: f64, (low, high): (f64, f64)) -> Self {
        let [rate, low, high] = [rate, low, high].map(|share| share * 100.0);
        Self { k, rate, low, high }
    }
}

/// Returns the pass@k values that reports print: k = 1, 2, 5, 10, 20 and so on, plus the largest k. Returns nothing if
/// each problem has only one sample.
pub fn shown(all: &[PassAt]) -> impl Iterator<Item = &PassAt> {
    let last = all.last().map_or(0, |last| last.k);
    let is_round = |k: u32| {
        let leading = k / 10_u32.pow(k.ilog10());
        matches!(leading, 1 | 2 | 5) && k == leading * 10_u32.pow(k.ilog10())
    };
    all.iter()
        .filter(move |of| last > 1 && (of.k == last || is_round(of.k)))
}

/// Sample counts for one problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SampleCounts {
    pub(crate) n: u32,
    pub(crate) passed: u32,
}

impl SampleCounts {
    /// Returns the probability that at least one of `k` samples, drawn without replacement, passes.
    fn pass_at(self, k: u32) -> f64 {
        let failed = self.n - self.passed;
        if failed < k {
            return 1.0;
        }
        let all_fail: f64 = (failed + 1..=self.n)
            .map(|i| 1.0 - f64::from(k) / f64::from(i))
            .product();
        1.0 - all_fail
    }
}

pub(crate) fn of_problems(problems: &[SampleCounts]) -> Vec<PassAt> {
    let k_max = problems.iter().map(|samples| samples.n).min().unwrap_or(0);
    up_to(problems, k_max)
}

fn up_to(problems: &[SampleCounts], k_max: u32) -> Vec<PassAt> {
    let all = problems.iter().map(|samples| f64::from(samples.n)).sum();
    let chances = |k| Vec::from_iter(problems.iter().map(|samples| samples.pass_at(k)));
    (1..=k_max)
        .map(|k| PassAt::of_chances(k, &chances(k), all))
        .collect()
}

/// Computes Pass@1 from `(problem, passed)` pairs. Returns `None` if there are no samples.
pub(crate) fn of_samples<'p>(samples: impl Iterator<Item = (&'p str, bool)>) -> Option<PassAt> {
    let mut samples: Vec<_> = samples.collect();
    samples.sort_unstable();
    let count = |of_problem: &[(&str, bool)]| SampleCounts {
        n: of_problem.len() as u32,
        passed: of_problem.iter().map(|(_, passed)| u32::from(*passed)).sum(),
    };
    let problems: Vec<SampleCounts> = samples.chunk_by(|a, b| a.0 == b.0).map(count).collect();
    up_to(&problems, u32::from(!problems.is_empty())).pop()
}

/// Computes Pass@1 for a run in progress, assuming one sample per problem. Returns `None` if there are no verdicts yet.
pub fn so_far(passed: u64, judged: u64) -> Option<PassAt> {
    if judged == 0 || passed > judged {
        return None;
    }
    let rate = passed as f64 / judged as f64;
    Some(PassAt::of_shares(1, rate, wilson_of(rate, judged as f64)))
}

/// Returns the Wilson interval for a rate.
fn wilson_of(rate: f64, trials: f64) -> (f64, f64) {
    let z2 = Z * Z / trials;
    let middle = (rate + z2 / 2.0) / (1.0 + z2);
    let half = Z / (1.0 + z2) * (rate * (1.0 - rate) / trials + z2 / (4.0 * trials)).sqrt();
    ((middle - half).max(0.0), (middle + half).min(1.0))
}

/// A pseudorandom number generator with a fixed seed (SplitMix64).
pub(super) struct SeededRng(pub(super) u64);

impl SeededRng {
    #[inline]
    pub(super) fn below(&mut self, n: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^= z >> 31;
        ((u128::from(z) * n as u128) >> 64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(passed: &[u32], n: u32) -> Vec<SampleCounts> {
        passed
            .iter()
            .map(|passed| SampleCounts { n, passed: *passed })
            .collect()
    }

    fn rounded(found: &PassAt) -> (u32, String) {
        let PassAt { k, rate, low, high } = found;
        (*k, format!("{rate:.2} {low:.1} {high:.1}"))
    }

    #[test]
    fn estimate_matches_fraction_of_passing_subsets() {
        let samples = SampleCounts { n: 5, passed: 2 };
        // Of the 10 possible pairs from 5 samples, 3 contain neither of the 2 passing samples.
        let found = [1, 2, 3, 4, 5].map(|k| format!("{:.4}", samples.pass_at(k)));
        assert_eq!(found, ["0.4000", "0.7000", "0.9000", "1.0000", "1.0000"]);
        assert_eq!(SampleCounts { n: 5, passed: 0 }.pass_at(5), 0.0);
    }

    #[test]
    fn single_sample_uses_wilson_interval() {
        let mut passed = vec![1; 45];
        passed.resize(100, 0);
        let found = of_problems(&problems(&passed, 1));
        let found: Vec<_> = found.iter().map(rounded).collect();
        assert_eq!(found, [(1, "45.00 35.6 54.8".to_owned())]);
        let none = of_problems(&problems(&[0; 10], 1));
        assert_eq!(rounded(&none[0]), (1, "0.00 0.0 27.8".to_owned()));
        assert_eq!(of_problems(&[]), []);
    }

    #[test]
    fn identical_samples_do_not_narrow_interval() {
        let once = of_problems(&problems(&[1, 0, 1, 0, 1, 0, 0, 0], 1));
        let often = of_problems(&problems(&[50, 0, 50, 0, 50, 0, 0, 0], 50));
        assert_eq!(rounded(&once[0]), rounded(&often[0]));
        // If every problem is solved half of the time, all samples count as independent trials.
        let mixed = of_problems(&problems(&[24, 26, 25, 25, 24, 26, 25, 25], 50));
        assert!(mixed[0].high - mixed[0].low < 10.0, "{:?}", mixed[0]);
    }

    #[test]
    fn bounds_contain_rate_and_are_deterministic() {
        let passed: Vec<u32> = (0..60).map(|i| i % 11).collect();
        let found = of_problems(&problems(&passed, 10));
        assert_eq!(found.len(), 10);
        for pass_at in &found {
            assert!(
                pass_at.low < pass_at.rate && pass_at.rate < pass_at.high,
                "{pass_at:?}"
            );
        }
        assert!(found.windows(2).all(|pair| pair[0].rate < pair[1].rate));
        assert_eq!(found, of_problems(&problems(&passed, 10)));

        let solved = of_problems(&problems(&[2; 10], 2));
        assert_eq!(rounded(&solved[1]), (2, "100.00 72.2 100.0".to_owned()));
    }

    #[test]
    fn equal_data_give_equal_intervals() {
        let found = of_problems(&problems(&[&[2; 13][..], &[0]].concat(), 2));
        assert_eq!([0, 1].map(|n| rounded(&found[n]).1), ["92.86 68.5 98.7"; 2]);
    }

    #[test]
    fn reports_show_selected_k_values_including_the_largest() {
        let k = |n: u32| {
            let all = of_problems(&problems(&[0, n], n));
            shown(&all).map(|of| of.k).collect::<Vec<_>>()
        };
        assert_eq!(k(24), [1, 2, 5, 10, 20, 24]);
        assert_eq!(k(2), [1, 2]);
        assert_eq!(k(1), [0_u32; 0]);
    }

    #[test]
    fn k_is_limited_by_smallest_sample_count() {
        let mut all = problems(&[1, 2], 3);
        all.push(SampleCounts { n: 2, passed: 1 });
        assert_eq!(of_problems(&all).len(), 2);
    }
}
