//! The points of samples, their mean over a run, and their difference between two runs.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::ProblemSummary;
use roundhouse_proto::package::scoring::Points;
use roundhouse_proto::{EvaluationReport, ProblemSpec};
use serde::Serialize;

use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::scores::MeanPoints;
use crate::statistics::paired::{interval, mean};
use crate::statistics::pass_at::PassAt;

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
    shares: BTreeMap<u32, Vec<f64>>,
    has_points: bool,
}

/// Returns a sample's points, or `None` if its problem has none or the sample has no verdict.
pub(crate) fn points_of(
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    report: Option<&EvaluationReport>,
) -> Option<f64> {
    let earned = report.and_then(|it| it.points).map_or(0.0, Points::earned);
    spec.points_max
        .filter(|_| problem.outcome.has_verdict())
        .map(|max| if problem.outcome.is_pass() { max } else { earned })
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
    /// Adds a sample. One without a verdict counts as 0, as it does for Pass@1.
    pub(super) fn add(
        &mut self,
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        report: Option<&EvaluationReport>,
    ) {
        self.has_points |= spec.points_max.is_some();
        self.shares
            .entry(run.data_set.row_of(spec))
            .or_default()
            .push(share_of(spec, problem, report));
    }

    pub(super) fn mean(&self) -> Option<MeanPoints> {
        let shares = Vec::from_iter(self.shares.values().map(|samples| mean(samples)));
        let samples_n: usize = self.shares.values().map(Vec::len).sum();
        let PassAt { rate, low, high, .. } = self
            .has_points
            .then(|| PassAt::of_chances(1, &shares, samples_n as f64))?;
        Some(MeanPoints { rate, low, high })
    }
}

impl PointsComparison {
    /// Returns `None` unless both runs have points, and a judged problem in common.
    pub(super) fn of(runs: [&RunData; 2], id: fn(&SampleTableRow) -> &str) -> Option<Self> {
        let [a, b] = runs.map(|run| {
            let mut shares = BTreeMap::<_, Vec<f64>>::new();
            for row in run
                .rows
                .iter()
                .filter(|row| row.result.has_verdict() && run.has_points())
            {
                shares.entry(id(row)).or_default().push(100.0 * row.score());
            }
            shares
        });
        let (a, b): (Vec<_>, Vec<_>) = a
            .iter()
            .filter_map(|(id, own)| Some((mean(own), mean(b.get(id)?))))
            .unzip();
        let differences = Vec::from_iter(a.iter().zip(&b).map(|(a, b)| b - a));
        let (low, high) = (!differences.is_empty()).then(|| interval(&differences))?;
        Some(Self {
            a: mean(&a),
            b: mean(&b),
            difference: mean(&differences),
            low,
            high,
        })
    }
}
