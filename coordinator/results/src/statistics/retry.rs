//! The score and the cost of retrying, and the test of a method against retrying at the same cost.
//!
//! Retrying with k tries draws samples until one has full marks on the public tests. It submits the one with the best
//! public score, and of several such the last. The expectations are exact, over all orders of a problem's samples
//! within each stage. A later stage exists only after failures, so moving its samples forward would bias the curve.

use serde::{Deserialize, Serialize};

use super::detectable::smallest_points;
use super::paired::{ROUNDING, mean, widened};
use super::pass_at::{PassAt, SeededRng};

/// The share of a gain that adds to the variance, because it comes from problems that retrying rarely solves. Without it,
/// simulated comparisons find the detectable difference in only about 70% of the trials.
const NOISY_GAIN: f64 = 0.5;

/// One sample of a problem.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetrySample {
    /// The stage in which it was drawn, from 0. A problem's samples are ordered by it.
    pub(crate) stage: usize,
    /// Its share of the public marks, from 0 to 1. It must not depend on a hidden test.
    pub(crate) public_score: f64,
    /// Its share of the points, or else 1 if it passed and 0 if not.
    pub(crate) score: f64,
    pub(crate) cost: f64,
}

impl RetrySample {
    /// Whether retrying ends with this sample.
    pub(crate) fn is_accepted(&self) -> bool {
        self.public_score >= 1.0
    }
}

/// The expected results of retrying with one k, for each problem.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetryStep {
    /// The expected score of the submitted sample.
    pub(crate) scores: Vec<f64>,
    pub(crate) costs: Vec<f64>,
}

/// The results of retrying with one k, as means over the problems.
pub(crate) struct CurvePoint {
    pub(crate) cost: f64,
    pub(crate) score: PassAt,
}

/// The size of a group of samples, and its mean score and cost. The means of an empty group are 0.
struct SampleMeans {
    count: f64,
    score: f64,
    cost: f64,
}

impl SampleMeans {
    fn from_samples<'s>(samples: impl Iterator<Item = &'s RetrySample>) -> Self {
        let mut count = 0.0_f64;
        let mut total_score = 0.0;
        let mut total_cost = 0.0;
        for sample in samples {
            count += 1.0;
            total_score += sample.score;
            total_cost += sample.cost;
        }

        Self {
            count,
            score: total_score / count.max(1.0),
            cost: total_cost / count.max(1.0),
        }
    }
}

/// Returns the results for each k, until a problem on which retrying would go on has no further sample.
pub(crate) fn steps(problems: &[Vec<RetrySample>]) -> Vec<RetryStep> {
    let most_samples = problems.iter().map(Vec::len).max().unwrap_or(0);
    let open_problems = problems.iter().filter(|samples| is_open(samples));
    let k_max = open_problems.map(Vec::len).min().unwrap_or(most_samples);

    let mut steps = vec![RetryStep::default(); k_max];
    for samples in problems {
        let results = retry_problem(samples);
        for (index, step) in steps.iter_mut().enumerate() {
            let result = results[index.min(results.len() - 1)];
            step.scores.push(result.score);
            step.costs.push(result.cost);
        }
    }
    steps
}

/// Whether retrying would go on after all of a problem's samples.
fn is_open(samples: &[RetrySample]) -> bool {
    !samples.iter().any(RetrySample::is_accepted)
}

/// The expected score and cost of retrying one problem.
#[derive(Clone, Copy, Default)]
struct Expectation {
    score: f64,
    cost: f64,
}

/// Returns one problem's result for each k, up to the end of the first stage that has an accepted sample.
fn retry_problem(samples: &[RetrySample]) -> Vec<Expectation> {
    let mut results: Vec<Expectation> = Vec::new();
    let mut best_public_score = 0.0;

    for stage in samples.chunk_by(|a, b| a.stage == b.stage) {
        // Retrying reaches a stage only after all earlier samples, whatever their order.
        let before = results.last().copied().unwrap_or_default();
        let scores = scores_in_stage(stage, best_public_score, before.score);
        for (score, stage_cost) in scores.into_iter().zip(costs_in_stage(stage)) {
            let cost = before.cost + stage_cost;
            results.push(Expectation { score, cost });
        }

        if !is_open(stage) {
            break;
        }
        let public_scores = stage.iter().map(|sample| sample.public_score);
        best_public_score = public_scores.fold(best_public_score, f64::max);
    }
    results
}

/// Returns the expected score after each number of draws from `stage`. Earlier stages have left a candidate with
/// `earlier_public_score`, whose expected score is `earlier_score`.
///
/// This is the distribution of a maximum: a group with one public score supplies the submitted sample if the draws
/// miss all better groups, but not this one too. By symmetry, each of its members is then equally likely.
fn scores_in_stage(stage: &[RetrySample], earlier_public_score: f64, earlier_score: f64) -> Vec<f64> {
    let mut contenders = stage.to_vec();
    contenders.retain(|sample| sample.public_score >= earlier_public_score);
    contenders.sort_by(|a, b| b.public_score.total_cmp(&a.public_score));

    let mut scores = vec![0.0; stage.len()];
    let mut misses_better = vec![1.0; stage.len()];
    let mut worse_count = stage.len() as f64;
    for group in contenders.chunk_by(|a, b| a.public_score <= b.public_score) {
        let group = SampleMeans::from_samples(group.iter());
        worse_count -= group.count;

        let misses_group_too = chances_of_only(worse_count, stage.len());
        for (drawn, score) in scores.iter_mut().enumerate() {
            *score += (misses_better[drawn] - misses_group_too[drawn]) * group.score;
        }
        misses_better = misses_group_too;
    }

    for (score, misses_all) in scores.iter_mut().zip(misses_better) {
        *score += misses_all * earlier_score;
    }
    scores
}

/// Returns the expected cost of `stage`, for each limit on the draws from it.
fn costs_in_stage(stage: &[RetrySample]) -> Vec<f64> {
    // At any position, all accepted samples are equally likely, and so are all rejected ones.
    let accepted = SampleMeans::from_samples(stage.iter().filter(|sample| sample.is_accepted()));
    let rejected = SampleMeans::from_samples(stage.iter().filter(|sample| !sample.is_accepted()));

    // By the tail-sum formula, these probabilities add up to the expected number of rejected draws.
    let mut expected_rejections = 0.0;
    let mut costs = Vec::new();
    for all_rejected in chances_of_only(rejected.count, stage.len()) {
        expected_rejections += all_rejected;
        costs.push((1.0 - all_rejected) * accepted.cost + expected_rejections * rejected.cost);
    }
    costs
}

/// Returns the hypergeometric probability that 1, 2, … draws from `total` samples all fall among `count` given ones.
fn chances_of_only(count: f64, total: usize) -> Vec<f64> {
    let mut chance = 1.0;
    let mut chances = Vec::with_capacity(total);
    for drawn in 0..total {
        chance *= (count - drawn as f64).max(0.0) / (total - drawn) as f64;
        chances.push(chance);
    }
    chances
}

/// Returns the mean score and cost of each problem's first stage, which are the results of one try.
pub(crate) fn one_try(problems: &[Vec<RetrySample>]) -> RetryStep {
    let mut step = RetryStep::default();
    for samples in problems {
        let first_stage = samples
            .iter()
            .take_while(|sample| sample.stage == samples[0].stage);
        let means = SampleMeans::from_samples(first_stage);
        step.scores.push(means.score);
        step.costs.push(means.cost);
    }
    step
}

/// Returns how much less than `method` all tries cost for one problem, if further tries would narrow that gap. No
/// hidden score enters this, so stopping by it is no optional stopping on the result.
pub(crate) fn cost_gap(baseline: &[Vec<RetrySample>], method: &[Vec<RetrySample>]) -> Option<f64> {
    let method_cost = mean(&one_try(method).costs);
    let retry_cost = mean(&steps(baseline).last()?.costs);

    let would_go_on = baseline.iter().any(|samples| is_open(samples));
    (would_go_on && retry_cost < method_cost * (1.0 - ROUNDING)).then_some(method_cost - retry_cost)
}

/// Returns the mean cost and the score for each k.
pub(crate) fn curve(problems: &[Vec<RetrySample>]) -> Vec<CurvePoint> {
    let sample_count = total_samples(problems) as f64;
    (1..)
        .zip(steps(problems))
        .map(|(k, step)| CurvePoint {
            cost: mean(&step.costs),
            score: PassAt::from_chances(k, &step.scores, sample_count),
        })
        .collect()
}

/// Returns the expected best score among k samples, for each k. Without points, that is pass@k.
pub(crate) fn best_of(problems: &[Vec<RetrySample>]) -> Vec<PassAt> {
    let mut by_k = vec![Vec::new(); fewest_samples(problems)];
    for samples in problems {
        let mut scores: Vec<f64> = samples.iter().map(|sample| sample.score).collect();
        scores.sort_by(|a, b| b.total_cmp(a));

        for (k, best_scores) in (1..).zip(&mut by_k) {
            best_scores.push(expected_maximum(&scores, k));
        }
    }

    let sample_count = total_samples(problems) as f64;
    (1..)
        .zip(by_k)
        .map(|(k, best_scores)| PassAt::from_chances(k, &best_scores, sample_count))
        .collect()
}

/// Returns the expected maximum of `k` draws without replacement from `scores`, which are in descending order.
fn expected_maximum(scores: &[f64], k: usize) -> f64 {
    let mut expected = 0.0;
    let mut none_better = 1.0;

    // A sample is the best if it is drawn, and no better one is.
    for (score, remaining) in scores.iter().zip((k..=scores.len()).rev()) {
        let draw_chance = k as f64 / remaining as f64;
        expected += none_better * draw_chance * score;
        none_better *= 1.0 - draw_chance;
    }

    expected
}

fn fewest_samples(problems: &[Vec<RetrySample>]) -> usize {
    problems.iter().map(Vec::len).min().unwrap_or(0)
}

fn total_samples(problems: &[Vec<RetrySample>]) -> usize {
    problems.iter().map(Vec::len).sum()
}

/// Where a method's cost lies on the curve of retrying.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Whether the method is better or worse. An interval without 0 is not enough for that.
    pub(crate) significant: bool,
    pub(crate) detectable: Option<f64>,
    /// Whether no detectable gain fits between the score of retrying and 100%.
    pub(crate) too_few_problems: bool,
    /// Present only if unequal costs could explain a difference.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bound: Option<CostBound>,
}

/// A method against one point of the curve, or of its extension to the method's cost.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct CostBound {
    pub(crate) retry_rate: f64,
    pub(crate) difference: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
}

/// How a method compares with retrying at the same cost.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    strum::IntoStaticStr
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Outcome {
    Better,
    Worse,
    NoDifferenceFound,
    CannotTell,
}

impl Outcome {
    pub(crate) fn is_significant(self) -> bool {
        matches!(self, Self::Better | Self::Worse)
    }
}

/// The settings of a sign-flip test.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SignFlips {
    pub(crate) level: f64,
    pub(crate) draws: usize,
}

impl EqualCostTest {
    /// Both lists have the same problems in the same order, at least one, and each has a sample.
    pub(crate) fn compute(
        baseline: &[Vec<RetrySample>],
        method: &[Vec<RetrySample>],
        flips: SignFlips,
    ) -> Self {
        let baseline_steps = steps(baseline);
        let method_result = one_try(method);
        let method_samples = fewest_samples(method);
        let method_cost = mean(&method_result.costs);

        let test_against = |retry: &EqualCostRetry<'_>| retry.test(&method_result, method_samples, flips);
        let retry = EqualCostRetry::locate(&baseline_steps, method_cost);
        let (found, is_bounded) = test_against(&retry);

        let bound = match retry.position {
            CostPosition::Beyond if found.low > 0.0 => {
                let extension = [retry.upper.clone(), with_perfect_try(retry.upper, baseline)];
                // The slope of a bound says nothing about what a cost really buys.
                let best_case = EqualCostRetry {
                    slope: 0.0,
                    ..EqualCostRetry::locate(&extension, method_cost)
                };
                Some(test_against(&best_case).0)
            }
            // One try on a random share of the problems lies on the line from no try to one try.
            CostPosition::Below if found.high < 0.0 => {
                let no_try = RetryStep {
                    scores: vec![0.0; baseline.len()],
                    costs: vec![0.0; baseline.len()],
                };
                let extension = [no_try, retry.lower.clone()];
                Some(test_against(&EqualCostRetry::locate(&extension, method_cost)).0)
            }
            _ => None,
        };

        let detectable = if is_bounded {
            let gains = retry.net_gains(&method_result);
            smallest_points(&gains, method_samples as u32, flips.level, NOISY_GAIN)
        } else {
            None
        };

        let has_costs = retry.position != CostPosition::Unknown;
        let mut test = Self {
            position: retry.position,
            k: retry.k,
            method_rate: 100.0 * mean(&method_result.scores),
            retry_rate: found.retry_rate,
            method_cost: has_costs.then_some(method_cost),
            retry_cost: has_costs.then(|| retry.interpolate(|step| mean(&step.costs))),
            difference: found.difference,
            low: found.low,
            high: found.high,
            significant: false,
            detectable,
            too_few_problems: detectable.is_none_or(|points| found.retry_rate + points > 100.0),
            bound,
        };
        test.significant = test.outcome().is_significant();
        test
    }

    /// Returns what these scores and costs show. A difference has to hold against the bound too.
    pub(crate) fn outcome(&self) -> Outcome {
        if self.position == CostPosition::Unknown {
            Outcome::CannotTell
        } else if self.low > 0.0 {
            let holds = self.bound.is_none_or(|bound| bound.low > 0.0);
            if holds {
                Outcome::Better
            } else {
                Outcome::CannotTell
            }
        } else if self.high < 0.0 && self.bound.is_none_or(|bound| bound.high < 0.0) {
            Outcome::Worse
        } else {
            Outcome::NoDifferenceFound
        }
    }
}

/// Returns the step after `last`, if that try solved every problem on which retrying goes on. No number of real tries
/// scores more, so this bounds the rest of the curve.
fn with_perfect_try(last: &RetryStep, problems: &[Vec<RetrySample>]) -> RetryStep {
    let mut step = last.clone();
    for (index, samples) in problems.iter().enumerate() {
        if is_open(samples) {
            step.scores[index] = 1.0;
            step.costs[index] += SampleMeans::from_samples(samples.iter()).cost;
        } else if let Some(end) = retry_problem(samples).last() {
            // Another problem may have ended the curve before this one's accepted sample.
            step.scores[index] = step.scores[index].max(end.score);
        }
    }
    step
}

/// Retrying at a method's cost, as a linear interpolation between two neighbouring steps. Outside the curve, both are
/// the step at its nearer end.
struct EqualCostRetry<'s> {
    position: CostPosition,
    /// The interpolated limit on tries.
    k: f64,
    lower: &'s RetryStep,
    upper: &'s RetryStep,
    /// The weight of `upper`, from 0 to 1.
    weight: f64,
    /// The score that one more unit of cost buys between the two steps.
    slope: f64,
}

impl<'s> EqualCostRetry<'s> {
    /// Finds the point with the mean cost `cost`. There must be at least one step.
    fn locate(steps: &'s [RetryStep], cost: f64) -> Self {
        let costs: Vec<f64> = steps.iter().map(|step| mean(&step.costs)).collect();
        let last = steps.len() - 1;
        let at_step = |position, index: usize| Self {
            position,
            k: index as f64 + 1.0,
            lower: &steps[index],
            upper: &steps[index],
            weight: 0.0,
            slope: 0.0,
        };

        if costs[last] == 0.0 {
            return at_step(CostPosition::Unknown, last);
        }

        let first_as_costly = costs
            .iter()
            .position(|&step_cost| step_cost >= cost * (1.0 - ROUNDING));
        match first_as_costly {
            None => at_step(CostPosition::Beyond, last),
            Some(0) if cost < costs[0] * (1.0 - ROUNDING) => at_step(CostPosition::Below, 0),
            Some(0) => at_step(CostPosition::Within, 0),
            Some(upper) => {
                let lower = upper - 1;
                let extra_cost = costs[upper] - costs[lower];
                let extra_score = mean(&steps[upper].scores) - mean(&steps[lower].scores);
                let weight = (cost - costs[lower]) / extra_cost;

                Self {
                    position: CostPosition::Within,
                    k: lower as f64 + 1.0 + weight,
                    lower: &steps[lower],
                    upper: &steps[upper],
                    weight,
                    slope: extra_score / extra_cost,
                }
            }
        }
    }

    /// Tests a method that has `samples` samples of each problem. Also returns whether there are enough problems for
    /// the test to reject anything.
    fn test(&self, method: &RetryStep, samples: usize, flips: SignFlips) -> (CostBound, bool) {
        let gain_points: Vec<f64> = self.net_gains(method).iter().map(|gain| 100.0 * gain).collect();
        let mean_gain = mean(&gain_points);
        let difference = if mean_gain.abs() > ROUNDING {
            mean_gain
        } else {
            0.0
        };

        let (low, high) = sign_flip_interval(&gain_points, flips.level, flips.draws);
        let is_bounded = high < f64::MAX;

        // The method's score moves in whole samples, so half a sample corrects for continuity.
        let half_sample = 50.0 / (gain_points.len() * samples) as f64;
        let (low, high) = widened(low - half_sample, high + half_sample, &gain_points, flips.level);

        let found = CostBound {
            retry_rate: 100.0 * self.interpolate(|step| mean(&step.scores)),
            difference,
            low,
            high,
        };
        (found, is_bounded)
    }

    fn interpolate(&self, value: impl Fn(&RetryStep) -> f64) -> f64 {
        let lower = value(self.lower);
        let upper = value(self.upper);
        lower + self.weight * (upper - lower)
    }

    /// Returns how much more the method scores than retrying, on each problem.
    ///
    /// The point of comparison depends on the costs, which are random too. So each problem is charged for its extra
    /// cost at the slope of the curve (the delta method). These charges add up to 0.
    fn net_gains(&self, method: &RetryStep) -> Vec<f64> {
        (0..method.scores.len())
            .map(|problem| {
                let net_score = |step: &RetryStep| step.scores[problem] - self.slope * step.costs[problem];
                net_score(method) - self.interpolate(net_score)
            })
            .collect()
    }
}

/// Returns the means that a sign-flip test at `level` does not reject.
///
/// Flipping a subset raises the sum of the deviations from a value exactly if the subset's mean is below that value, so
/// the bounds are quantiles of such means (Hartigan's typical values, JASA 64, 1969).
fn sign_flip_interval(values: &[f64], level: f64, draws: usize) -> (f64, f64) {
    let mut rng = SeededRng(0);
    let mut means: Vec<f64> = (0..draws)
        .filter_map(|_| random_subset_mean(values, &mut rng))
        .collect();
    means.sort_by(f64::total_cmp);

    // The data themselves, and every empty subset, count in both tails.
    let in_both_tails = draws + 1 - means.len();
    let tail_size = ((draws + 1) as f64 * level / 2.0) as usize;
    match tail_size.checked_sub(in_both_tails) {
        Some(left_out) => (means[left_out], means[means.len() - 1 - left_out]),
        None => (f64::MIN, f64::MAX),
    }
}

/// Picks each value with probability 0.5, and returns the mean of those picked, if there are any.
fn random_subset_mean(values: &[f64], rng: &mut SeededRng) -> Option<f64> {
    let mut count = 0.0;
    let mut sum = 0.0;
    for value in values {
        if rng.below(2) == 0 {
            count += 1.0;
            sum += value;
        }
    }

    (count > 0.0).then_some(sum / count)
}

#[cfg(test)]
mod tests;
