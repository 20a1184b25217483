//! Per-round results for summary.json: what each round scored, changed and cost, and how often the tester was right.
//!
//! Per-round results are available only for runs that evaluate the program of every round.

use std::collections::BTreeMap;

use roundhouse_core::limits::pricing::Money;
use roundhouse_core::views::summary::{ProblemSummary, RoundOutcome, RoundSummary, RunSummary};
use roundhouse_proto::{EvaluationReport, ProblemSpec, SessionEvent, Speaker};

use super::round_points;
use crate::files::blobs::BlobReader;
use crate::files::error::ReportError;
use crate::files::ledger;
use crate::files::test_runs::has_second_round;
use crate::model::scores::{RoundEffect, RoundPoints, RoundResult, RoundStatistics, TesterAccuracy};
use crate::statistics::paired::{SolveCounts, p_value};
use crate::statistics::score_range::PassRate;

impl RoundStatistics {
    /// Computes the statistics, or returns `None` if the run does not evaluate each round's program.
    pub(super) fn compute(run: &RunSummary) -> Option<Self> {
        if !run.spec.evaluate_rounds {
            return None;
        }

        let rounds = || run.problems.iter().flat_map(|problem| &problem.rounds);
        let round_count = rounds().map(|round| round.round + 1).max().unwrap_or(0);
        let by_round: Vec<RoundEffect> = (0..round_count)
            .map(|round| RoundEffect::compute(run, round, round_count - 1))
            .collect();
        let pass_by_round: Vec<Option<f64>> = by_round
            .iter()
            .map(|effect| PassRate::new(effect.passed, effect.unjudged, run.problems.len()).rate)
            .collect();

        let mut tester = TesterAccuracy::default();
        for round in rounds() {
            match (round.passed_its_tests, round.outcome.is_pass()) {
                (Some(accepted), Some(is_pass)) if accepted == is_pass => tester.agreed += 1,
                (Some(false), Some(_)) => tester.false_alarms += 1,
                (Some(true), Some(_)) => tester.missed += 1,
                (None, _) | (_, None) => {}
            }
        }

        let round_errors = rounds()
            .filter(|round| matches!(round.outcome, RoundOutcome::Error(_)))
            .count();
        let shows_no_revision = shows_no_revision(run);
        let has_reported = round_count > 1;
        Some(Self {
            pass_by_round,
            by_round,
            tester,
            round_errors,
            rounds_unreported: shows_no_revision && !has_reported,
            rounds_unrevised: shows_no_revision && has_reported,
        })
    }

    /// Gives each round its points, if all of its samples have verdicts.
    pub(super) fn set_points(&mut self, points: Vec<RoundPoints>) {
        for (effect, points) in self.by_round.iter_mut().zip(points) {
            effect.points = (effect.unjudged == 0).then_some(points);
        }
    }
}

impl RoundEffect {
    fn compute(run: &RunSummary, round: u32, last: u32) -> Self {
        let spending = spent_in(run, round, last);
        let mut effect = Self {
            round,
            tokens: spending.tokens,
            cost_usd: spending.usd,
            ..Self::default()
        };

        let mut problems = BTreeMap::<u32, (SolveCounts, SolveCounts)>::new();
        for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
            let Some(passes_now) = passes_after(problem, round) else {
                effect.unjudged += 1;
                continue;
            };
            if passes_now {
                effect.passed += 1;
            }

            if round > 0
                && let Some(passed_before) = passes_after(problem, round - 1)
            {
                if passes_now && !passed_before {
                    effect.fixed += 1;
                } else if passed_before && !passes_now {
                    effect.broken += 1;
                }

                let (before, now) = problems.entry(run.spec.data_set.row_of(spec)).or_default();
                before.judged += 1;
                before.passed += u32::from(passed_before);
                now.judged += 1;
                now.passed += u32::from(passes_now);
            }
        }

        if !problems.is_empty() {
            let (before, now): (Vec<_>, Vec<_>) = problems.into_values().unzip();
            effect.p_value = Some(p_value(&before, &now));
        }
        effect
    }
}

/// Whether an external method finished a sample with several calls, but no sample has a revised program. A call that
/// was only repeated with a higher token limit counts once.
fn shows_no_revision(run: &RunSummary) -> bool {
    let mut finished = run.problems.iter().filter(|problem| problem.generation.is_some());

    run.spec.session.external.is_some()
        && finished.any(|problem| SessionEvent::count_requests(&problem.events) > 1)
        && !run
            .problems
            .iter()
            .any(|problem| has_second_round(&problem.events))
}

/// Whether a sample's latest program as of `round` passes. Returns `None` if that is unknown.
fn passes_after(problem: &ProblemSummary, round: u32) -> Option<bool> {
    match problem.rounds.iter().rfind(|summary| summary.round <= round) {
        Some(latest) => latest
            .outcome
            .is_pass()
            .or(problem.counts_as_failed.then_some(false)),
        None => problem.is_scored().then_some(false),
    }
}

struct RoundSpending {
    tokens: Option<u64>,
    usd: Option<f64>,
}

/// Returns the tokens and the dollars of a round's calls, if all of them are known. A reused answer has its full price.
/// The built-in tester speaks after a round's program is written, so its calls count for the next round. The `last` round
/// includes any later calls, which gave no program.
fn spent_in(run: &RunSummary, round: u32, last: u32) -> RoundSpending {
    let spec = &run.spec;
    let mut tokens = Some(0_u64);
    let mut usd = (!spec.calls.prices.is_empty()).then(Money::default);

    for problem in &run.problems {
        let mut callers = problem.callers.iter();
        for (current_round, event) in SessionEvent::with_rounds(&problem.events) {
            let SessionEvent::Said { speaker, usage, .. } = event else {
                continue;
            };
            let caller = callers.next().copied().flatten();

            let is_built_in_tester = *speaker == Speaker::Tester && spec.session.external.is_none();
            let charged_round = if is_built_in_tester {
                current_round + 1
            } else {
                current_round
            };
            if last.min(charged_round) != round {
                continue;
            }

            let cost = ledger::cost(spec, spec.session.model_of(*speaker), *usage, caller);
            tokens = tokens
                .zip(*usage)
                .map(|(sum, usage)| sum.saturating_add(usage.total()));
            usd = usd.zip(cost).map(|(sum, cost)| sum.plus(cost));
        }
    }

    RoundSpending {
        tokens,
        usd: usd.map(Money::dollars),
    }
}

impl RoundResult {
    pub(super) fn read(
        spec: &ProblemSpec,
        round: &RoundSummary,
        blobs: &dyn BlobReader,
    ) -> Result<Self, ReportError> {
        let (passed_tests, error) = match &round.outcome {
            RoundOutcome::Unjudged => (None, None),
            RoundOutcome::Judged { passed, .. } => (Some(*passed), None),
            RoundOutcome::Error(failure) => (None, Some(failure.message.clone())),
        };
        let report = round_points::report_of_failure(spec, round, blobs)?;

        Ok(Self {
            round: round.round,
            passed: round.outcome.is_pass(),
            passed_tests,
            skipped_tests: report.as_ref().map_or(0, EvaluationReport::skipped),
            points: round_points::points_of(spec, round, report.as_ref()),
            tester: round.passed_its_tests,
            error,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use roundhouse_proto::{Failure, FailureClass, Payload, Usage};

    use super::*;
    use roundhouse_tests::run_fixture::{Fixture, reply_event};

    fn round(round: u32, tester: Option<bool>, outcome: RoundOutcome) -> RoundSummary {
        RoundSummary {
            round,
            passed_its_tests: tester,
            outcome,
            report: None,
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
        let failure = Failure::new(FailureClass::InfraFatal, "given up");
        let rounds = RoundStatistics::compute(&run(vec![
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
            pass_by_round: vec![None; 3],
            tester: TesterAccuracy {
                agreed: 2,
                false_alarms: 1,
                missed: 1,
            },
            round_errors: 1,
            rounds_unreported: false,
            rounds_unrevised: false,
            by_round: rounds.iter().flat_map(|it| it.by_round.clone()).collect(),
        };
        let counts: Vec<_> = expected
            .by_round
            .iter()
            .map(|round| (round.passed, round.unjudged))
            .collect();
        assert_eq!(counts, [(2, 1), (1, 1), (2, 1)]);
        let changes = expected
            .by_round
            .iter()
            .map(|it| (it.fixed, it.broken, it.p_value));
        assert_eq!(
            Vec::from_iter(changes),
            [(0, 0, None), (0, 1, Some(1.0)), (1, 0, Some(1.0))]
        );
        assert_eq!(rounds, Some(expected));
    }

    #[test]
    fn samples_of_one_problem_are_one_pair() {
        let mut run = run(vec![
            vec![round(0, None, judged(0)), round(1, None, judged(2))];
            4
        ]);
        let p_value = |run: &RunSummary| RoundEffect::compute(run, 1, 1).p_value.map(|p| format!("{p:.3}"));
        assert_eq!(p_value(&run).as_deref(), Some("0.125"));
        let spec = Arc::make_mut(&mut run.spec);
        for (sample, problem) in (0..).zip(&mut spec.problems) {
            (problem.sample, problem.position) = (sample, spec.data_set.position_of(1, sample));
        }
        assert_eq!(p_value(&run).as_deref(), Some("1.000"));
    }

    #[test]
    fn tester_counts_for_the_next_round() {
        let said = |speaker, output| {
            reply_event(
                speaker,
                "",
                Some(Usage {
                    output,
                    ..Usage::NONE
                }),
            )
        };
        let end = SessionEvent::RoundEnd {
            round: 0,
            code: Payload::text(""),
            report: Payload::text(""),
            tests_raw: Payload::text(""),
            tests_used: None,
            program: None,
            passed: None,
            gave_up: None,
        };
        let mut run = run(vec![Vec::new()]);
        let first = [
            said(Speaker::Analyst, 1),
            said(Speaker::Coder, 10),
            said(Speaker::Tester, 100),
            end,
        ];
        run.problems[0].events = [
            &first[..],
            &[said(Speaker::Coder, 1_000), said(Speaker::Tester, 10_000)],
        ]
        .concat();
        assert_eq!(
            [0, 1].map(|round| spent_in(&run, round, 1).tokens),
            [Some(11), Some(11_100)]
        );
    }

    #[test]
    fn run_without_rounds_has_no_round_statistics() {
        assert_eq!(RoundStatistics::compute(&Fixture::sample().run), None);
        let rounds = RoundStatistics::compute(&run(Vec::new()));
        let expected = RoundStatistics {
            pass_by_round: Vec::new(),
            tester: TesterAccuracy::default(),
            round_errors: 0,
            rounds_unreported: false,
            rounds_unrevised: false,
            by_round: Vec::new(),
        };
        assert_eq!(rounds, Some(expected));
    }
}
