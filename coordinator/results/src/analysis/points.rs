//! The points of samples, their mean over a run, and their difference between two runs.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::ProblemSummary;
use roundhouse_proto::package::scoring::Points;
use roundhouse_proto::{EvaluationReport, ProblemSpec};
use serde::Serialize;

use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::scores::MeanPoints;
use crate::statistics::paired::{bootstrap_interval, mean};
use crate::statistics::pass_at::PassAt;
use crate::statistics::score_range::PercentRange;

/// Two runs' mean shares of the points on their common problems, in percent.
#[derive(Debug, Serialize)]
pub(crate) struct PointsComparison {
    pub(crate) a: f64,
    pub(crate) b: f64,
    pub(crate) difference: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
}

/// Collects the shares of a run's samples, by problem.
#[derive(Default)]
pub(super) struct PointsTally {
    /// `None` stands for a sample without a verdict.
    shares: BTreeMap<u32, Vec<Option<f64>>>,
    has_points: bool,
}

/// Returns a sample's points, or `None` if its problem has none or the sample has no verdict.
pub(crate) fn points_of(
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    report: Option<&EvaluationReport>,
) -> Option<f64> {
    let points_max = spec.points_max?;
    if !problem.outcome.has_verdict() {
        return None;
    }
    if problem.outcome.is_pass() {
        return Some(points_max);
    }

    let points = report.and_then(|report| report.points);
    Some(points.map_or(0.0, Points::earned))
}

/// Returns a sample's share of its problem's points, from 0 to 1.
pub(super) fn share_of(
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    report: Option<&EvaluationReport>,
) -> f64 {
    let share = SampleTableRow::share_of(points_of(spec, problem, report), spec.points_max);
    share.unwrap_or_else(|| problem.outcome.is_pass().into())
}

impl PointsTally {
    pub(super) fn add(
        &mut self,
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        report: Option<&EvaluationReport>,
    ) {
        self.has_points |= spec.points_max.is_some();
        let share = problem.is_scored().then(|| share_of(spec, problem, report));
        self.shares
            .entry(run.data_set.row_of(spec))
            .or_default()
            .push(share);
    }

    /// Returns the mean, if some problem has points and all samples have verdicts.
    pub(super) fn mean(&self) -> Option<MeanPoints> {
        if !self.has_points || self.lacks_verdicts() {
            return None;
        }

        let sample_count: usize = self.shares.values().map(Vec::len).sum();
        let shares = self.problem_shares(0.0);
        let PassAt { rate, low, high, .. } = PassAt::from_chances(1, &shares, sample_count as f64);
        Some(MeanPoints { rate, low, high })
    }

    /// Returns the range of the mean, if some problem has points and some sample lacks a verdict.
    pub(super) fn range(&self) -> Option<PercentRange> {
        if !self.has_points || !self.lacks_verdicts() {
            return None;
        }

        Some(PercentRange {
            low: 100.0 * mean(&self.problem_shares(0.0)),
            high: 100.0 * mean(&self.problem_shares(1.0)),
        })
    }

    fn lacks_verdicts(&self) -> bool {
        self.shares.values().flatten().any(Option::is_none)
    }

    /// Returns the mean share of each problem. A sample without a verdict gets the share `assumed`.
    fn problem_shares(&self, assumed: f64) -> Vec<f64> {
        let problem_share = |samples: &Vec<Option<f64>>| {
            let shares: Vec<f64> = samples.iter().map(|share| share.unwrap_or(assumed)).collect();
            mean(&shares)
        };
        self.shares.values().map(problem_share).collect()
    }
}

impl PointsComparison {
    /// Returns `None` unless both runs have points, and a judged problem in common.
    pub(super) fn compute(run_a: &RunData, run_b: &RunData, id: fn(&SampleTableRow) -> &str) -> Option<Self> {
        if !run_a.has_points() || !run_b.has_points() {
            return None;
        }

        let scores_a = scores_by_problem(run_a, id);
        let scores_b = scores_by_problem(run_b, id);
        let (a, b): (Vec<f64>, Vec<f64>) = scores_a
            .iter()
            .filter_map(|(problem, scores)| Some((mean(scores), mean(scores_b.get(problem)?))))
            .unzip();
        if a.is_empty() {
            return None;
        }

        let differences: Vec<f64> = a.iter().zip(&b).map(|(a, b)| b - a).collect();
        let (low, high) = bootstrap_interval(&differences);
        Some(Self {
            a: mean(&a),
            b: mean(&b),
            difference: mean(&differences),
            low,
            high,
        })
    }
}

/// Returns the scores of each problem's judged samples, in percent.
fn scores_by_problem(run: &RunData, id: fn(&SampleTableRow) -> &str) -> BTreeMap<&str, Vec<f64>> {
    let mut scores = BTreeMap::<&str, Vec<f64>>::new();
    for row in run.rows.iter().filter(|row| row.is_scored()) {
        scores.entry(id(row)).or_default().push(100.0 * row.score());
    }
    scores
}
