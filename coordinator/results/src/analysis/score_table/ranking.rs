//! Finds the best score of a column, and the scores that the paired test cannot tell from it.

use super::cell::ScoreRank;
use super::scored_run::ScoredRun;
use crate::model::provenance::REFERENCE_MODEL;
use crate::statistics::paired::p_value;

/// The probability that any equally good run of a column is called worse.
const ERROR_RATE: f64 = 0.05;
/// Scores that differ by less, in percentage points, differ only by rounding.
const ROUNDING: f64 = 1e-9;

/// A run's rank, and its corrected p-value against the best run.
type RunRank = (Option<ScoreRank>, Option<f64>);

/// Ranks the runs of a column. Unfinished runs and the data set's own solutions have no rank, and neither has a run
/// without a competitor. Returns `None` if an unfinished run may still beat the best score.
pub(super) fn of(runs: &[&ScoredRun]) -> Option<Vec<RunRank>> {
    let mut ranks = vec![(None, None); runs.len()];
    let competing = || (0..runs.len()).filter(|at| runs[*at].subject.model != REFERENCE_MODEL);
    let scores: Vec<(usize, f64)> = competing()
        .filter_map(|at| Some((at, runs[at].cell.score?.rate)))
        .collect();
    let best = scores.iter().map(|(_, score)| *score).fold(0.0, f64::max);
    if scores.len() < 2 {
        return Some(ranks);
    }
    if competing().any(|at| {
        runs[at]
            .cell
            .unfinished
            .is_some_and(|range| range.high > best + ROUNDING)
    }) {
        return None;
    }
    let (leaders, others): (Vec<_>, Vec<_>) = scores.iter().partition(|(_, score)| best - score < ROUNDING);
    for (at, _) in &leaders {
        ranks[*at].0 = Some(ScoreRank::Best);
    }
    let against_best = |(at, _): (usize, f64)| {
        let each = leaders
            .iter()
            .map(|(leader, _)| p_value(&runs[*leader].solved, &runs[at].solved));
        (each.fold(1.0, f64::min), at)
    };
    let mut tests: Vec<(f64, usize)> = others.into_iter().map(against_best).collect();
    tests.sort_by(|a, b| a.0.total_cmp(&b.0));
    // Holm's correction. It counts every pair of runs, because the scores themselves chose the best run.
    let pairs = scores.len() * (scores.len() - 1) / 2;
    let mut corrected = 0.0_f64;
    for (n, (p, at)) in tests.into_iter().enumerate() {
        corrected = corrected.max(p * (pairs - n) as f64).min(1.0);
        let rank = match corrected <= ERROR_RATE {
            true => ScoreRank::Worse,
            false => ScoreRank::Tied,
        };
        ranks[at] = (Some(rank), Some(corrected));
    }
    Some(ranks)
}
