//! Compares two runs on the same problems: which problems only one of them solved, and whether the difference is
//! significant.
//!
//! The p-value comes from McNemar's exact test. The confidence interval for the difference is a percentile bootstrap
//! over problems, which is widened if the problems hardly vary.

use std::collections::BTreeMap;

use serde::Serialize;

use super::pass_at::SeededRng;

/// The probability that a comparison calls two equally good runs different.
pub(crate) const LEVEL: f64 = 0.05;
/// Shares that differ by less differ only by rounding.
pub(crate) const ROUNDING: f64 = 1e-9;
/// The number of bootstrap resamples.
const DRAWS: usize = 10_000;
/// The maximum total number of problems drawn across all resamples. Larger data sets get fewer resamples.
const PICKS_MAX: usize = 20_000_000;

/// Sample counts for one problem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SolveCounts {
    /// Samples that passed every test.
    pub passed: u32,
    /// Samples with a verdict.
    pub judged: u32,
}

impl SolveCounts {
    pub(crate) fn rate(self) -> f64 {
        f64::from(self.passed) / f64::from(self.judged)
    }
}

/// A problem-by-problem comparison of two runs, `a` and `b`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PairedComparison {
    /// Problems with a verdict in both runs.
    pub problems: usize,
    /// Problems that lack a verdict in at least one of the runs. They are excluded from all other fields.
    pub left_out: usize,
    /// Problems that both runs solved. A problem with several samples is solved if any sample passed.
    pub both: usize,
    /// Problems that only `a` solved.
    pub only_a: Vec<String>,
    /// Problems that only `b` solved.
    pub only_b: Vec<String>,
    /// Problems that neither run solved.
    pub neither: usize,
    /// Pass@1 of `b` minus Pass@1 of `a` on the compared problems, in percentage points.
    pub difference: f64,
    /// The lower bound of the 95% confidence interval for `difference`.
    pub low: f64,
    /// The upper bound of the 95% confidence interval for `difference`.
    pub high: f64,
    /// The two-sided p-value from McNemar's exact test. `None` if problems have several samples.
    pub p_value: Option<f64>,
}

impl PairedComparison {
    /// Compares two runs, pairing their problems by id.
    pub fn compute(a: &BTreeMap<String, SolveCounts>, b: &BTreeMap<String, SolveCounts>) -> Option<Self> {
        let pairs = pairs(a, b);
        if pairs.is_empty() {
            return None;
        }

        let mut both = 0;
        let mut neither = 0;
        let mut only_a = Vec::new();
        let mut only_b = Vec::new();
        for pair in &pairs {
            match (pair.a.passed > 0, pair.b.passed > 0) {
                (true, true) => both += 1,
                (true, false) => only_a.push(pair.id.to_owned()),
                (false, true) => only_b.push(pair.id.to_owned()),
                (false, false) => neither += 1,
            }
        }

        let differences: Vec<f64> = pairs.iter().map(|pair| 100.0 * pair.difference()).collect();
        let (low, high) = bootstrap_interval(&differences);

        let has_single_samples = pairs.iter().all(|pair| pair.a.judged == 1 && pair.b.judged == 1);
        let p_value = has_single_samples.then(|| mcnemar(only_a.len(), only_b.len()));

        let missing_from_a = b.keys().filter(|id| !a.contains_key(*id)).count();
        Some(Self {
            problems: pairs.len(),
            left_out: a.len() + missing_from_a - pairs.len(),
            p_value,
            both,
            only_a,
            only_b,
            neither,
            difference: mean(&differences),
            low,
            high,
        })
    }

    /// Whether the difference is significant at the level of 5%.
    pub(crate) fn is_significant(&self) -> bool {
        match self.p_value {
            Some(p_value) => p_value <= LEVEL,
            None => self.low > 0.0 || self.high < 0.0,
        }
    }
}

/// The results of two runs on one problem.
pub(super) struct ProblemPair<'a> {
    id: &'a str,
    pub(super) a: SolveCounts,
    pub(super) b: SolveCounts,
}

impl ProblemPair<'_> {
    /// Returns the pass rate of `b` minus that of `a`, in -1.0..=1.0.
    pub(super) fn difference(&self) -> f64 {
        self.b.rate() - self.a.rate()
    }
}

/// Returns the problems that have a verdict in both runs.
pub(super) fn pairs<'a>(
    a: &'a BTreeMap<String, SolveCounts>,
    b: &BTreeMap<String, SolveCounts>,
) -> Vec<ProblemPair<'a>> {
    a.iter()
        .filter_map(|(id, &a)| b.get(id).map(|&b| ProblemPair { id, a, b }))
        .filter(|pair| pair.a.judged > 0 && pair.b.judged > 0)
        .collect()
}

/// Returns the two-sided p-value for the hypothesis that two runs are equally good. Both list the same problems in the
/// same order, and every problem has a verdict.
///
/// This is a permutation test, which swaps the two results of each problem at random. If all differences have the same
/// size, as they do with one sample per problem, McNemar's test gives its exact result.
pub(crate) fn p_value(a: &[SolveCounts], b: &[SolveCounts]) -> f64 {
    let differences = a.iter().zip(b).map(|(a, b)| b.rate() - a.rate());
    p_value_of_differences(differences.collect())
}

/// Does the test of [`p_value`] on the difference that each problem has in any score.
pub(crate) fn p_value_of_differences(mut differences: Vec<f64>) -> f64 {
    differences.retain(|difference| difference.abs() > ROUNDING);

    let have_same_size = differences
        .iter()
        .all(|difference| (difference.abs() - differences[0].abs()).abs() < ROUNDING);
    if have_same_size {
        let only_a = differences.iter().filter(|difference| **difference < 0.0).count();
        return mcnemar(only_a, differences.len() - only_a);
    }

    // The draws cannot show a value below 1 / draws, which a correction for many comparisons needs. Hoeffding's bound can.
    let observed = differences.iter().sum::<f64>().abs();
    hoeffding_bound(&differences, observed).min(monte_carlo_p_value(&differences, observed))
}

/// Estimates the probability that `differences`, with random signs, have a sum at least `observed` away from 0. The
/// data count as one more draw, so the result is never 0 (Phipson and Smyth, 2010).
fn monte_carlo_p_value(differences: &[f64], observed: f64) -> f64 {
    let draws = draws(differences.len());
    let mut rng = SeededRng(0);

    let mut extreme_draws: usize = 0;
    for _ in 0..draws {
        let with_random_sign = |&difference: &f64| [difference, -difference][rng.below(2)];
        let sum: f64 = differences.iter().map(with_random_sign).sum();
        if sum.abs() > observed - ROUNDING {
            extreme_draws += 1;
        }
    }

    (extreme_draws + 1) as f64 / (draws + 1) as f64
}

/// Returns an upper bound on the probability that [`monte_carlo_p_value`] estimates, by Hoeffding's inequality.
fn hoeffding_bound(differences: &[f64], observed: f64) -> f64 {
    let squares: f64 = differences.iter().map(|difference| difference * difference).sum();
    2.0 * (-observed * observed / (2.0 * squares)).exp()
}

/// Returns the number of resamples for a data set of this size.
pub(crate) fn draws(problem_count: usize) -> usize {
    DRAWS.min(PICKS_MAX / problem_count).max(100)
}

pub(crate) fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Returns a 95% interval for the mean of `differences`, by Efron's percentile bootstrap. It is then [`widened`].
pub(crate) fn bootstrap_interval(differences: &[f64]) -> (f64, f64) {
    let count = differences.len();
    let mut rng = SeededRng(0);
    let mut resampled_mean = || {
        let sum: f64 = (0..count).map(|_| differences[rng.below(count)]).sum();
        sum / count as f64
    };

    let means: Vec<f64> = (0..draws(count)).map(|_| resampled_mean()).collect();
    let (low, high) = central_range(means);
    widened(low, high, differences, LEVEL)
}

/// Returns the bounds of the central 95% of `values`.
fn central_range(mut values: Vec<f64>) -> (f64, f64) {
    values.sort_by(f64::total_cmp);
    let left_out = values.len() / 40;
    (values[left_out], values[values.len() - 1 - left_out])
}

/// Returns the share of a benchmark, in points, that `problem_count` random problems miss entirely with the probability
/// `level`. Two runs may differ on such a share without any sign of it, so no interval has a smaller margin.
///
/// This is the one-sided Clopper-Pearson bound for zero events, which the "rule of three" approximates.
pub(super) fn unseen_points(problem_count: usize, level: f64) -> f64 {
    100.0 * (1.0 - level.powf(1.0 / problem_count as f64))
}

/// Gives an interval for the mean of `differences` at least the margin [`unseen_points`].
pub(super) fn widened(low: f64, high: f64, differences: &[f64], level: f64) -> (f64, f64) {
    let estimate = mean(differences);
    let margin = unseen_points(differences.len(), level);

    let low = low.min(estimate - margin).max(-100.0);
    let high = high.max(estimate + margin).min(100.0);
    (low, high)
}

/// Runs McNemar's exact test: a two-sided binomial test, with probability 0.5, on the problems that only one run solved.
fn mcnemar(only_a: usize, only_b: usize) -> f64 {
    let discordant = only_a + only_b;
    let fewer = only_a.min(only_b);

    // The tail is the sum of C(n, k) / 2^n, where n is `discordant`. Use logarithms, because 2^n can overflow a float.
    let mut log_term = -(discordant as f64) * std::f64::consts::LN_2;
    let mut tail = log_term.exp();
    for k in 1..=fewer {
        log_term += ((discordant + 1 - k) as f64).ln() - (k as f64).ln();
        tail += log_term.exp();
    }

    (2.0 * tail).min(1.0)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    fn run(passed: &[(&str, u32, u32)]) -> BTreeMap<String, SolveCounts> {
        let solved = |(id, passed, judged): &(&str, u32, u32)| {
            let (passed, judged) = (*passed, *judged);
            ((*id).to_owned(), SolveCounts { passed, judged })
        };
        passed.iter().map(solved).collect()
    }

    #[test]
    fn p_values_match_exact_binomial_test() {
        // The expected values come from `scipy.stats.binomtest(min(b, c), b + c).pvalue`.
        for (only_a, only_b, p) in [
            (5, 1, 0.21875),
            (1, 5, 0.21875),
            (0, 0, 1.0),
            (3, 3, 1.0),
            (0, 10, 0.001_953_125),
            (12, 25, 0.047_031_027_439_516_04),
            (400, 500, 0.000_956_444_136_918_9),
        ] {
            let found = mcnemar(only_a, only_b);
            assert!(
                (found - p).abs() < 1e-9 * p.max(1e-3),
                "{only_a}, {only_b}: {found} and not {p}"
            );
        }
    }

    #[test]
    fn permutation_test_matches_enumeration() {
        let of_four =
            |passed: &[u32]| Vec::from_iter(passed.iter().map(|&passed| SolveCounts { passed, judged: 4 }));
        // Of the 32 ways to sign the differences 4, 3, 2, 2 and -1, four have a sum of at least 10 in either direction.
        let found = p_value(&of_four(&[0, 0, 1, 2, 1, 3]), &of_four(&[4, 3, 3, 4, 0, 3]));
        assert!((found - 4.0 / 32.0).abs() < 0.01, "{found}");
        assert_eq!(p_value(&of_four(&[1, 2]), &of_four(&[1, 2])), 1.0);
        assert!(p_value(&of_four(&[0; 60]), &of_four(&[3, 4].repeat(30))) < 1e-9);
    }

    #[test]
    fn unjudged_problems_are_left_out_of_pairing() {
        let a = run(&[
            ("a", 1, 1),
            ("b", 1, 1),
            ("c", 0, 1),
            ("d", 0, 1),
            ("e", 0, 0),
            ("f", 1, 1),
        ]);
        let b = run(&[
            ("a", 1, 1),
            ("b", 0, 1),
            ("c", 1, 1),
            ("d", 0, 1),
            ("e", 1, 1),
            ("g", 1, 1),
        ]);
        let paired = PairedComparison::compute(&a, &b).unwrap();
        assert_eq!((paired.problems, paired.left_out), (4, 3));
        assert_eq!((paired.both, paired.neither), (1, 1));
        assert_eq!(
            (paired.only_a, paired.only_b),
            (vec!["b".to_owned()], vec!["c".to_owned()])
        );
        assert_eq!((paired.difference, paired.p_value), (0.0, Some(1.0)));
        assert!(paired.low < 0.0 && paired.high > 0.0);
        assert_eq!(PairedComparison::compute(&a, &run(&[("x", 1, 1)])), None);
    }

    #[test]
    fn equal_runs_have_a_wide_interval() {
        let none = run(&["a", "b", "c", "d", "e", "f"].map(|id| (id, 0, 1)));
        let paired = PairedComparison::compute(&none, &none).unwrap();
        assert_eq!((paired.low.round(), paired.high.round()), (-39.0, 39.0));
    }

    #[test]
    fn multi_sample_comparison_has_no_p_value() {
        let paired = PairedComparison::compute(&run(&[("a", 1, 4)]), &run(&[("a", 3, 4)])).unwrap();
        assert_eq!((paired.difference, paired.low, paired.high), (50.0, -45.0, 100.0));
        assert_eq!(paired.p_value, None);
    }
}
