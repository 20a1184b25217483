//! Builds the rows of a run in progress from its coordinator's response.

use roundhouse_core::limits::pricing::Money;
use roundhouse_core::views::summary::SampleWorkers;
use roundhouse_proto::wire::v1;

use super::{RunData, SampleTableRow, SpeakerSpending};
use crate::model::summary::{NOT_JUDGEABLE, SampleOutcome};

impl RunData {
    /// Creates the data for a run's interim results.
    pub fn interim(details: v1::RunDetails) -> Self {
        Self {
            rows: details.problems.into_iter().map(row).collect(),
            spending: details.spending.into_iter().map(spending).collect(),
            is_interim: true,
            ..Self::default()
        }
    }
}

fn row(problem: v1::ProblemDetails) -> SampleTableRow {
    let calls = problem.calls.unwrap_or_default();
    let result = match problem.state() {
        v1::ProblemState::Passed => SampleOutcome::Passed,
        v1::ProblemState::Failed if problem.reason == NOT_JUDGEABLE => SampleOutcome::NotJudgeable,
        v1::ProblemState::Failed => SampleOutcome::Failed,
        v1::ProblemState::Error => SampleOutcome::Error,
        v1::ProblemState::Open | v1::ProblemState::Unspecified => SampleOutcome::Open,
    };

    SampleTableRow {
        result,
        id: problem.name,
        source_id: problem.source_id,
        verdict: problem.verdict,
        reason: problem.reason,
        passed_tests: count(problem.passed_tests_n),
        skipped_tests: count(problem.skipped_tests_n),
        tests: count(problem.tests_n),
        rounds: count(problem.rounds_n),
        tokens: calls.tokens,
        usd: calls.cost_micros.map(dollars),
        seconds: calls.duration_ms.saturating_add(problem.evaluation_ms) as f64 / 1_000.0,
        difficulty: problem.difficulty,
        tags: problem.tags,
        workers: SampleWorkers {
            generation: problem.generation_worker,
            evaluation: problem.evaluation_worker,
        },
        ..SampleTableRow::default()
    }
}

fn spending(spending: v1::Spending) -> SpeakerSpending {
    let calls = spending.calls.unwrap_or_default();
    SpeakerSpending {
        speaker: Some(spending.speaker),
        round: Some(count(spending.round)),
        calls: calls.calls_n,
        tokens: calls.tokens,
        usd: calls.cost_micros.map(dollars),
        seconds: calls.duration_ms as f64 / 1_000.0,
    }
}

fn count(n: u64) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

fn dollars(micros: u64) -> f64 {
    Money::from_micros(micros).dollars()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unjudgeable_problem_is_not_shown_as_failed() {
        for (reason, outcome) in [
            ("", SampleOutcome::Failed),
            (NOT_JUDGEABLE, SampleOutcome::NotJudgeable),
        ] {
            let problem = v1::ProblemDetails {
                state: v1::ProblemState::Failed.into(),
                reason: reason.to_owned(),
                ..v1::ProblemDetails::default()
            };
            assert_eq!(row(problem).result, outcome);
        }
    }
}
