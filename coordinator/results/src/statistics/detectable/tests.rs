//! Checks the detectable difference by simulation: runs that truly differ by that much differ significantly in about 80% of
//! the trials.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use super::*;
use crate::sentences::EN;
use crate::statistics::paired::p_value;
use crate::statistics::pass_at::SeededRng;

const TRIALS: u32 = 300;

/// Two models on a population of problems.
#[derive(Clone, Copy, Debug)]
struct Population {
    problems: u32,
    samples: u32,
    /// The share of the problems that one model always solves and the other never.
    disagreeing: f64,
    /// The share of the problems that each model solves in half of its samples.
    uncertain: f64,
}

impl Population {
    /// Draws two runs whose expected scores differ by `difference`, from 0 to 1.
    fn runs(self, difference: f64, rng: &mut SeededRng) -> [BTreeMap<String, SolveCounts>; 2] {
        let mut roll = || rng.below(1 << 20) as f64 / f64::from(1 << 20);
        let disagreeing = self.disagreeing.max(difference);
        let mut runs = [BTreeMap::new(), BTreeMap::new()];
        for problem in 0..self.problems {
            let chances = match roll() {
                kind if kind < (disagreeing - difference) / 2.0 => [1.0, 0.0],
                kind if kind < disagreeing => [0.0, 1.0],
                kind if kind < disagreeing + self.uncertain => [0.5, 0.5],
                _ => [1.0, 1.0],
            };
            for (run, chance) in runs.iter_mut().zip(chances) {
                let passed = (0..self.samples).map(|_| u32::from(roll() < chance)).sum();
                let judged = self.samples;
                run.insert(problem.to_string(), SolveCounts { passed, judged });
            }
        }
        runs
    }

    /// Returns the mean of the figures that comparisons of two equally good models report.
    fn reported(self, figure: fn(DetectableDifference) -> Option<f64>) -> f64 {
        let mut rng = SeededRng(1);
        let mut one = || {
            let [a, b] = self.runs(0.0, &mut rng);
            figure(DetectableDifference::compute(
                sampled(&a, true),
                sampled(&b, true),
            ))
            .unwrap()
        };
        mean(&Vec::from_iter((0..30).map(|_| one())))
    }

    /// Returns the share of trials in which a true difference of `points` is significant.
    fn power(self, points: f64) -> f64 {
        let mut rng = SeededRng(2);
        let mut is_found = || {
            let [a, b] = self.runs(points / 100.0, &mut rng);
            let [a, b] = [a, b].map(|run| Vec::from_iter(run.into_values()));
            match self.samples {
                1 => p_value(&a, &b) <= 0.05,
                // The bootstrap interval is too slow for many trials, and this is the interval that it approaches.
                _ => {
                    let all = Vec::from_iter(a.iter().zip(&b).map(|(a, b)| b.rate() - a.rate()));
                    let found = mean(&all);
                    let variance = mean(&Vec::from_iter(all.iter().map(|one| (one - found).powi(2))));
                    found.abs() > 1.96 * (variance / f64::from(self.problems)).sqrt()
                }
            }
        };
        mean(&Vec::from_iter(
            (0..TRIALS).map(|_| f64::from(u8::from(is_found()))),
        ))
    }
}

fn population(problems: u32, samples: u32, disagreeing: f64, uncertain: f64) -> Population {
    Population {
        problems,
        samples,
        disagreeing,
        uncertain,
    }
}

#[test]
fn reported_difference_is_found_in_four_of_five_trials() {
    for population in [
        population(10, 1, 0.2, 0.0),
        population(30, 1, 0.0, 0.0),
        population(50, 1, 0.3, 0.0),
        population(164, 1, 0.12, 0.0),
        population(500, 1, 0.25, 0.0),
        population(164, 10, 0.15, 0.3),
        population(400, 4, 0.1, 0.6),
    ] {
        let points = population.reported(|found| found.points);
        let power = population.power(points);
        assert!(
            (0.72..=0.95).contains(&power),
            "{population:?}: {points} points have the power {power}"
        );
    }
}

#[test]
fn limit_for_more_samples_is_reached_with_many() {
    let few = population(400, 3, 0.1, 0.8);
    let limit = few.reported(|found| found.points_with_more_samples);
    assert!(limit < 0.7 * few.reported(|found| found.points));
    let power = Population { samples: 100, ..few }.power(limit);
    assert!(
        (0.72..=0.88).contains(&power),
        "{limit} points have the power {power}"
    );
}

#[test]
fn advice_depends_on_the_source_of_the_variance() {
    let text = |population: Population, is_greedy| {
        let [a, b] = population.runs(0.0, &mut SeededRng(3));
        DetectableDifference::compute(sampled(&a, is_greedy), sampled(&b, is_greedy)).text(&EN.pair)
    };
    for (population, is_greedy, advice) in [
        (population(5, 1, 0.2, 0.0), true, "too few problems"),
        (
            population(100, 1, 0.2, 0.0),
            true,
            "only more problems would show",
        ),
        (
            population(100, 1, 0.2, 0.0),
            false,
            "With one sample per problem, these runs cannot show",
        ),
        (
            population(100, 5, 0.3, 0.1),
            false,
            "only more problems would show",
        ),
        (
            population(100, 2, 0.0, 0.9),
            false,
            "More samples per problem could lower",
        ),
    ] {
        let text = text(population, is_greedy);
        assert!(text.contains(advice), "{population:?}: {text}");
    }
}

#[test]
fn quantiles_match_the_normal_distribution() {
    for (level, z) in [(0.05, 1.960), (0.01, 2.576), (0.001, 3.291)] {
        assert!((two_sided_quantile(level) - z).abs() < 0.003, "{level}");
    }
}

#[test]
fn more_samples_never_promise_zero() {
    let counts = SolveCounts { passed: 1, judged: 2 };
    let run = BTreeMap::from_iter((0..13).map(|n| (n.to_string(), counts)));
    let found = DetectableDifference::compute(sampled(&run, false), sampled(&run, false));
    assert_eq!(found.points_with_more_samples.map(f64::round), Some(21.0));
}

fn sampled(solved: &BTreeMap<String, SolveCounts>, is_greedy: bool) -> SampledRun<'_> {
    SampledRun { solved, is_greedy }
}
