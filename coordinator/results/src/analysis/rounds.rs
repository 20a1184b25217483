//! Per-round results for summary.json: Pass@1 after each round, and how often the tester was right.
//!
//! Per-round results are available only for runs that evaluate the program of every round.

use roundhouse_core::views::summary::{ProblemSummary, RoundOutcome, RoundSummary, RunSummary};
use roundhouse_text::number::percent;

use crate::model::scores::{RoundResult, RoundStatistics, TesterAccuracy};

impl RoundStatistics {
    /// Computes the statistics, or returns `None` if the run does not evaluate each round's program.
    pub(super) fn of(run: &RunSummary) -> Option<Self> {
        if !run.spec.evaluate_rounds {
            return None;
        }
        let rounds = || run.problems.iter().flat_map(|problem| &problem.rounds);
        let rounds_n = rounds().map(|round| round.round + 1).max().unwrap_or(0);
        let passes_after = |last: u32| {
            let passes = |problem: &&ProblemSummary| {
                let mut until = problem.rounds.iter().rev().filter(|round| round.round <= last);
                until.next().and_then(|round| round.outcome.is_pass()) == Some(true)
            };
            run.problems.iter().filter(passes).count()
        };
        let total = run.problems.len() as f64;
        let mut tester = TesterAccuracy::default();
        for round in rounds() {
            match (round.passed_its_tests, round.outcome.is_pass()) {
                (Some(accepted), Some(is_pass)) if accepted == is_pass => tester.agreed += 1,
                (Some(false), Some(_)) => tester.false_alarms += 1,
                (Some(true), Some(_)) => tester.missed += 1,
                (None, _) | (_, None) => {}
            }
        }
        let is_error = |round: &&RoundSummary| matches!(round.outcome, RoundOutcome::Error(_));
        Some(Self {
            pass_by_round: (0..rounds_n)
                .map(|last| percent(passes_after(last) as f64, total))
                .collect(),
            tester,
            round_errors: rounds().filter(is_error).count(),
        })
    }
}

impl RoundResult {
    pub(super) fn of(round: &RoundSummary) -> Self {
        let (passed_tests, error) = match &round.outcome {
            RoundOutcome::Unjudged => (None, None),
            RoundOutcome::Judged { passed, .. } => (Some(*passed), None),
            RoundOutcome::Error(failure) => (None, Some(failure.message.clone())),
        };
        Self {
            round: round.round,
            passed: round.outcome.is_pass(),
            passed_tests,
            tester: round.passed_its_tests,
            error,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use roundhouse_proto::{Failure, FailureClass};

    use super::*;
    use roundhouse_tests::run_fixture::Fixture;

    fn round(round: u32, tester: Option<bool>, outcome: RoundOutcome) -> RoundSummary {
        RoundSummary {
            round,
            passed_its_tests: tester,
            outcome,
        }
    }

    fn judged(passed: u32) -> RoundOutcome {
        RoundOutcome::Judged { passed, total: 2 }
    }

    /// Returns the `Fixture::sample` run with one problem per entry of `problems`. Each entry lists that problem's
    /// rounds.
    fn run(problems: Vec<Vec<RoundSummary>>) -> RunSummary {
        let mut run = Fixture::sample().run;
        let spec = Arc::make_mut(&mut run.spec);
        spec.evaluate_rounds = true;
        spec.problems.truncate(problems.len());
        run.problems.truncate(problems.len());
        for (problem, rounds) in run.problems.iter_mut().zip(problems) {
            problem.rounds = rounds;
        }
        run
    }

    #[test]
    fn per_round_pass_rate_uses_latest_program() {
        let failure = Failure {
            class: FailureClass::InfraFatal,
            message: "given up".to_owned(),
        };
        let rounds = RoundStatistics::of(&run(vec![
            // The first round's program is correct, which ends the session.
            vec![round(0, Some(true), judged(2))],
            // The tester's false alarm led to a worse program, which the next round fixed.
            vec![
                round(0, Some(false), judged(2)),
                round(1, Some(false), judged(1)),
                round(2, None, judged(2)),
            ],
            // The program is wrong, and the tester missed it.
            vec![round(0, Some(true), judged(0))],
            // No verdict.
            vec![
                round(0, Some(false), RoundOutcome::Error(failure)),
                round(1, Some(false), RoundOutcome::Unjudged),
            ],
            // No rounds at all.
            Vec::new(),
        ]));
        let expected = RoundStatistics {
            pass_by_round: vec![40.0, 20.0, 40.0],
            tester: TesterAccuracy {
                agreed: 2,
                false_alarms: 1,
                missed: 1,
            },
            round_errors: 1,
        };
        assert_eq!(rounds, Some(expected));
    }

    #[test]
    fn run_without_rounds_has_no_round_statistics() {
        assert_eq!(RoundStatistics::of(&Fixture::sample().run), None);
        let rounds = RoundStatistics::of(&run(Vec::new()));
        let expected = RoundStatistics {
            pass_by_round: Vec::new(),
            tester: TesterAccuracy::default(),
            round_errors: 0,
        };
        assert_eq!(rounds, Some(expected));
    }
}
