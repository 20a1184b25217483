//! Finds the best score of a column, and the scores that the paired test cannot tell from it.

use super::cell::ScoreRank;
use super::scored_run::ScoredRun;
use crate::model::provenance::REFERENCE_MODEL;
use crate::statistics::paired::{SolveCounts, p_value};
use crate::statistics::pass_at::PassAt;
use crate::statistics::score_range::ScoreRange;

/// The probability that any equally good run of a column is called worse.
const ERROR_RATE: f64 = 0.05;
/// Scores that differ by less, in percentage points, differ only by rounding.
pub(super) const ROUNDING: f64 = 1e-9;

/// A run's results on the problems of one column.
pub(super) struct Competitor {
    /// Whether its programs are the data set's own solutions.
    pub(super) is_reference: bool,
    pub(super) score: Option<PassAt>,
    pub(super) unfinished: Option<ScoreRange>,
    /// The counts of each problem, in the same order for all competitors.
    pub(super) solved: Vec<SolveCounts>,
}

impl Competitor {
    /// Takes the results on all of the run's problems.
    pub(super) fn from_run(run: &ScoredRun) -> Self {
        Self {
            is_reference: run.subject.model == REFERENCE_MODEL,
            score: run.cell.score,
            unfinished: run.cell.unfinished,
            solved: run.solved.values().copied().collect(),
        }
    }
}

/// A run's rank, and its corrected p-value against the best run.
#[derive(Clone, Copy, Default)]
pub(super) struct RunRank {
    pub(super) rank: Option<ScoreRank>,
    pub(super) p_value: Option<f64>,
}

/// The paired test of one run against the best ones.
struct TestAgainstBest {
    /// An index into the runs of the column.
    run: usize,
    p_value: f64,
}

/// Ranks the runs of a column. Unfinished runs and the data set's own solutions have no rank, and neither has a run
/// without a competitor. Returns `None` if an unfinished run may still beat the best score.
pub(super) fn rank(runs: &[Competitor]) -> Option<Vec<RunRank>> {
    let mut ranks = vec![RunRank::default(); runs.len()];
    let competing = || (0..runs.len()).filter(|&run| !runs[run].is_reference);
    let scores: Vec<(usize, f64)> = competing()
        .filter_map(|run| Some((run, runs[run].score?.rate)))
        .collect();
    if scores.len() < 2 {
        return Some(ranks);
    }

    let best = scores.iter().map(|(_, score)| *score).fold(0.0, f64::max);
    let may_be_beaten = competing()
        .filter_map(|run| runs[run].unfinished)
        .any(|range| range.high > best + ROUNDING);
    if may_be_beaten {
        return None;
    }

    let (leaders, others): (Vec<_>, Vec<_>) = scores
        .iter()
        .copied()
        .partition(|(_, score)| best - score < ROUNDING);
    for &(leader, _) in &leaders {
        ranks[leader].rank = Some(ScoreRank::Best);
    }

    let mut tests = Vec::new();
    for (run, _) in others {
        let p_value = leaders
            .iter()
            .map(|&(leader, _)| p_value(&runs[leader].solved, &runs[run].solved))
            .fold(1.0, f64::min);
        tests.push(TestAgainstBest { run, p_value });
    }

    // The correction counts every pair of runs, because the scores themselves chose the best run.
    let pair_count = scores.len() * (scores.len() - 1) / 2;
    apply_holm_correction(&mut tests, pair_count);

    for test in tests {
        let rank = if test.p_value <= ERROR_RATE {
            ScoreRank::Worse
        } else {
            ScoreRank::Tied
        };
        ranks[test.run] = RunRank {
            rank: Some(rank),
            p_value: Some(test.p_value),
        };
    }
    Some(ranks)
}

/// Sorts the tests, and adjusts their p-values by Holm's step-down method (Scandinavian Journal of Statistics 6, 1979).
fn apply_holm_correction(tests: &mut [TestAgainstBest], hypothesis_count: usize) {
    tests.sort_by(|a, b| a.p_value.total_cmp(&b.p_value));

    let mut corrected = 0.0_f64;
    for (step, test) in tests.iter_mut().enumerate() {
        let remaining = (hypothesis_count - step) as f64;
        corrected = corrected.max(test.p_value * remaining).min(1.0);
        test.p_value = corrected;
    }
}
