//! The score and the cost of retrying, and the test of a method against retrying at the same cost.
//!
//! Retrying with k tries draws samples until one passes the public tests, and submits that one, or else the last. The
//! expectations are exact, over all orders of a problem's samples.

use serde::Serialize;

use super::detectable::smallest_points;
use super::paired::{ROUNDING, draws, mean, widened};
use super::pass_at::{PassAt, SeededRng};

/// The share of a gain that adds to the variance, because it comes from problems that retrying rarely solves. Without it,
/// simulated comparisons find the detectable difference in only about 70% of the trials.
const NOISY_GAIN: f64 = 0.5;

/// One sample of a problem.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetrySample {
    /// Whether retrying ends with this sample. It must not depend on a hidden test.
    pub(crate) is_accepted: bool,
    /// Its share of the points, or else 1 if it passed and 0 if not.
    pub(crate) score: f64,
    pub(crate) cost: f64,
}

/// The expected results of retrying with one k, for each problem.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetryStep {
    /// The expected score of the submitted sample.
    pub(crate) scores: Vec<f64>,
    pub(crate) costs: Vec<f64>,
}

/// Returns the results for each k from 1 to the smallest number of samples.
pub(crate) fn steps(problems: &[Vec<RetrySample>]) -> Vec<RetryStep> {
    let mut steps = vec![RetryStep::default(); problems.iter().map(Vec::len).min().unwrap_or(0)];
    for samples in problems {
        // At any position, all accepted samples are equally likely, and so are all rejected ones.
        let [(_, good_score, good_cost), (bad_n, bad_score, bad_cost)] = [true, false].map(|kind| {
            let alike = samples.iter().filter(|sample| sample.is_accepted == kind);
            let (n, passed, cost) = alike.fold((0.0_f64, 0.0, 0.0), |sum, it| {
                (sum.0 + 1.0, sum.1 + it.score, sum.2 + it.cost)
            });
            (n, passed / n.max(1.0), cost / n.max(1.0))
        });
        let (mut all_rejected, mut rejected_n) = (1.0, 0.0);
        for (drawn, step) in steps.iter_mut().enumerate() {
            all_rejected *= (bad_n - drawn as f64).max(0.0) / (samples.len() - drawn) as f64;
            rejected_n += all_rejected;
            step.scores
                .push((1.0 - all_rejected) * good_score + all_rejected * bad_score);
            step.costs
                .push((1.0 - all_rejected) * good_cost + rejected_n * bad_cost);
        }
    }
    steps
}

/// Returns the mean cost and the score for each k.
pub(crate) fn curve(problems: &[Vec<RetrySample>]) -> Vec<(f64, PassAt)> {
    let samples = problems.iter().map(Vec::len).sum::<usize>() as f64;
    let point =
        |(k, step): (u32, RetryStep)| (mean(&step.costs), PassAt::of_chances(k, &step.scores, samples));
    (1..).zip(steps(problems)).map(point).collect()
}

/// Returns the expected best score among k samples, for each k. Without points, that is pass@k.
pub(crate) fn best_of(problems: &[Vec<RetrySample>]) -> Vec<PassAt> {
    let mut by_k = vec![Vec::new(); problems.iter().map(Vec::len).min().unwrap_or(0)];
    for samples in problems {
        let mut scores = Vec::from_iter(samples.iter().map(|sample| sample.score));
        scores.sort_by(|a, b| b.total_cmp(a));
        for (k, best) in (1..).zip(&mut by_k) {
            // A sample is the best if it is drawn, and no better one is.
            let (mut none_better, mut expected) = (1.0, 0.0);
            for (score, left_n) in scores.iter().zip((k..=scores.len()).rev()) {
                let drawn = k as f64 / left_n as f64;
                expected += none_better * drawn * score;
                none_better *= 1.0 - drawn;
            }
            best.push(expected);
        }
    }
    let samples = problems.iter().map(Vec::len).sum::<usize>() as f64;
    (1..)
        .zip(by_k)
        .map(|(k, best)| PassAt::of_chances(k, &best, samples))
        .collect()
}

/// Where a method's cost lies on the curve of retrying.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CostPosition {
    /// The method is cheaper than one sample, and is compared with one try.
    Below,
    Within,
    /// The method costs more than all tries, and is compared with them.
    Beyond,
    /// All costs are given as 0, and the method is compared with all tries.
    Unknown,
}

/// A method against retrying at its cost. Rates are in percent, and differences in points.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct EqualCostTest {
    pub(crate) position: CostPosition,
    /// The limit on tries. A fraction stands for a random choice between its two neighbours.
    pub(crate) k: f64,
    pub(crate) method_rate: f64,
    pub(crate) retry_rate: f64,
    pub(crate) method_cost: Option<f64>,
    pub(crate) retry_cost: Option<f64>,
    pub(crate) difference: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
    pub(crate) significant: bool,
    pub(crate) detectable: Option<f64>,
}

impl EqualCostTest {
    /// Tests at `level`. Both lists have the same problems in the same order, at least one, and each has a sample.
    pub(crate) fn of(baseline: &[Vec<RetrySample>], method: &[Vec<RetrySample>], level: f64) -> Self {
        Self::with_draws(baseline, method, level, draws(method.len()))
    }

    fn with_draws(
        baseline: &[Vec<RetrySample>],
        method: &[Vec<RetrySample>],
        level: f64,
        draws: usize,
    ) -> Self {
        let (curve, of_method) = (steps(baseline), steps(method));
        let (own, last) = (&of_method[0], curve.len() - 1);
        let (cost, costs) = (
            mean(&own.costs),
            Vec::from_iter(curve.iter().map(|step| mean(&step.costs))),
        );
        let (position, from, to) = match costs.iter().position(|it| *it >= cost * (1.0 - ROUNDING)) {
            _ if costs[last] == 0.0 => (CostPosition::Unknown, last, last),
            None => (CostPosition::Beyond, last, last),
            Some(0) if cost < costs[0] * (1.0 - ROUNDING) => (CostPosition::Below, 0, 0),
            Some(to) => (CostPosition::Within, to.saturating_sub(1), to),
        };
        let per_cost = |gain: f64| {
            if from == to {
                0.0
            } else {
                gain / (costs[to] - costs[from])
            }
        };
        let (weight, lower, upper) = (per_cost(cost - costs[from]), &curve[from], &curve[to]);
        let slope = per_cost(mean(&upper.scores) - mean(&lower.scores));
        let between = |lower: f64, upper: f64| lower + weight * (upper - lower);
        // The point of comparison depends on the costs, which are random too. So each problem is charged for its extra
        // cost at the slope of the curve. These charges add up to 0.
        let shares = Vec::from_iter((0..method.len()).map(|n| {
            let net = |step: &RetryStep| step.scores[n] - slope * step.costs[n];
            net(own) - between(net(lower), net(upper))
        }));
        let points = Vec::from_iter(shares.iter().map(|share| 100.0 * share));
        let (low, high) = sign_flip_interval(&points, level, draws);
        let is_bounded = high < f64::MAX;
        // The method's score moves in whole samples, so half a sample corrects for continuity.
        let half = 50.0 / (method.len() * of_method.len()) as f64;
        let (low, high) = widened((low - half, high + half), &points, level);
        let known = |cost| (position != CostPosition::Unknown).then_some(cost);
        Self {
            position,
            k: from as f64 + 1.0 + weight,
            method_rate: 100.0 * mean(&own.scores),
            retry_rate: 100.0 * between(mean(&lower.scores), mean(&upper.scores)),
            method_cost: known(cost),
            retry_cost: known(between(costs[from], costs[to])),
            difference: Some(mean(&points))
                .filter(|it| it.abs() > ROUNDING)
                .unwrap_or(0.0),
            low,
            high,
            significant: low > 0.0 || high < 0.0,
            detectable: smallest_points(&shares, of_method.len() as u32, level, NOISY_GAIN)
                .filter(|_| is_bounded),
        }
    }
}

/// Returns the means that a sign-flip test at `level` does not reject. Flipping a subset raises the sum of the deviations
/// from a value exactly if the subset's mean is below that value, so the bounds are quantiles of such means.
fn sign_flip_interval(values: &[f64], level: f64, draws: usize) -> (f64, f64) {
    let mut rng = SeededRng(0);
    let mut means = Vec::from_iter((0..draws).filter_map(|_| {
        let flipped = values.iter().filter(|_| rng.below(2) == 0);
        let (n, sum) = flipped.fold((0.0, 0.0), |(n, sum), value| (n + 1.0, sum + value));
        (n > 0.0).then_some(sum / n)
    }));
    means.sort_by(f64::total_cmp);
    // The data themselves, and every empty subset, count in both tails.
    match (((draws + 1) as f64 * level / 2.0) as usize).checked_sub(draws + 1 - means.len()) {
        Some(left_out) => (means[left_out], means[means.len() - 1 - left_out]),
        None => (f64::MIN, f64::MAX),
    }
}

#[cfg(test)]
mod tests;
