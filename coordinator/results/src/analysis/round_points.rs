//! The points after each round, for runs that evaluate the program of every round.

use std::collections::BTreeMap;

use roundhouse_core::views::summary::{ProblemSummary, RoundSummary, RunSummary};
use roundhouse_proto::package::scoring::Points;
use roundhouse_proto::{EvaluationReport, ProblemSpec};

use crate::files::blobs::BlobReader;
use crate::files::error::ReportError;
use crate::files::judged::read_report;
use crate::model::run_data::SampleTableRow;
use crate::model::scores::RoundPoints;
use crate::statistics::paired::{mean, p_value_of_differences};

/// The share of the points that a sample has after each round, where that is known.
type SampleShares = Vec<Option<f64>>;

/// Returns the points after each of `round_count` rounds, or nothing if no problem has points.
pub(super) fn by_round(
    run: &RunSummary,
    round_count: usize,
    blobs: &dyn BlobReader,
) -> Result<Vec<RoundPoints>, ReportError> {
    if run.spec.problems.iter().all(|spec| spec.points_max.is_none()) {
        return Ok(Vec::new());
    }

    let mut by_problem = BTreeMap::<u32, Vec<SampleShares>>::new();
    for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
        let shares = shares_of(spec, problem, round_count, blobs)?;
        by_problem
            .entry(run.spec.data_set.row_of(spec))
            .or_default()
            .push(shares);
    }

    let problems: Vec<Vec<SampleShares>> = by_problem.into_values().collect();
    Ok((0..round_count)
        .map(|round| after_round(&problems, round))
        .collect())
}

/// Reads a round's report, if its program has failed.
pub(super) fn report_of_failure(
    spec: &ProblemSpec,
    round: &RoundSummary,
    blobs: &dyn BlobReader,
) -> Result<Option<EvaluationReport>, ReportError> {
    match &round.report {
        Some(report) if round.outcome.is_pass() == Some(false) => read_report(spec, report, blobs).map(Some),
        Some(_) | None => Ok(None),
    }
}

/// Returns the points of a round's program, or `None` if its problem has none or the program has no verdict. `failure` comes
/// from [`report_of_failure`].
pub(super) fn points_of(
    spec: &ProblemSpec,
    round: &RoundSummary,
    failure: Option<&EvaluationReport>,
) -> Option<f64> {
    let points_max = spec.points_max?;
    if round.outcome.is_pass() == Some(true) {
        return Some(points_max);
    }

    Some(failure?.points.map_or(0.0, Points::earned))
}

/// A session that has ended keeps the share of its last program.
fn shares_of(
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    round_count: usize,
    blobs: &dyn BlobReader,
) -> Result<SampleShares, ReportError> {
    let without_program = problem.is_scored().then_some(0.0);
    let mut shares = vec![without_program; round_count];

    for round in &problem.rounds {
        let failure = match spec.points_max {
            Some(_) => report_of_failure(spec, round, blobs)?,
            None => None,
        };
        let of_points = SampleTableRow::share_of(points_of(spec, round, failure.as_ref()), spec.points_max);
        let of_verdict = round.outcome.is_pass().map(f64::from);
        shares[round.round as usize..].fill(of_points.or(of_verdict));
    }
    Ok(shares)
}

/// A program without a verdict counts as 0 in the mean, as it does for Pass@1, and is not compared.
fn after_round(problems: &[Vec<SampleShares>], round: usize) -> RoundPoints {
    let change = |shares: &SampleShares| Some(shares[round]? - shares[round.checked_sub(1)?]?);

    let mut points = RoundPoints::default();
    let mut means = Vec::new();
    let mut mean_changes = Vec::new();
    for samples in problems {
        let shares: Vec<f64> = samples
            .iter()
            .map(|shares| shares[round].unwrap_or(0.0))
            .collect();
        means.push(mean(&shares));

        let changes: Vec<f64> = samples.iter().filter_map(change).collect();
        points.higher += changes.iter().filter(|change| **change > 0.0).count();
        points.lower += changes.iter().filter(|change| **change < 0.0).count();
        if !changes.is_empty() {
            mean_changes.push(mean(&changes));
        }
    }

    points.rate = 100.0 * mean(&means);
    if !mean_changes.is_empty() {
        points.p_value = Some(p_value_of_differences(mean_changes));
    }
    points
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unjudged_program_counts_as_zero_and_is_not_compared() {
        let problems = [
            vec![vec![Some(0.0), Some(1.0)], vec![Some(0.75), Some(0.5)]],
            vec![vec![Some(1.0), None]],
        ];

        let expected = RoundPoints {
            rate: 37.5,
            higher: 1,
            lower: 1,
            p_value: Some(1.0),
        };
        assert_eq!(after_round(&problems, 1), expected);
        assert_eq!(after_round(&problems, 0).p_value, None);
    }
}
