//! The results of a run in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roundhouse_proto::{ProblemSpec, SessionEvent, Usage};

use super::Run;
use super::problem::ProblemState;
use crate::views::details::{CallTotals, FirstSamples, InterimProblem, InterimResults};
use crate::views::summary::ProblemOutcome;

impl Run {
    pub(crate) fn interim_results(&self) -> InterimResults {
        let mut spending = BTreeMap::new();
        let mut problems = Vec::with_capacity(self.problems.len());
        for (spec, problem) in self.spec.problems.iter().zip(&self.problems) {
            let calls = self.add_calls(problem, &mut spending);
            problems.push(InterimProblem {
                outcome: self.interim_outcome(spec, problem),
                round_count: problem.rounds_ended().count(),
                calls,
                evaluation_ms: problem.final_evaluation().map_or(0, |job| job.busy_ms),
                workers: problem.workers(),
            });
        }

        InterimResults {
            spec: Arc::clone(&self.spec),
            problems,
            spending,
        }
    }

    /// Returns the outcome that counts toward the score so far. While judging is deferred, no sample can pass, so those
    /// without a program would make a score of 0 %.
    pub(super) fn interim_outcome(&self, spec: &ProblemSpec, problem: &ProblemState) -> ProblemOutcome {
        if self.record.defers_judging && !self.is_over() {
            ProblemOutcome::Open
        } else {
            problem.outcome(spec)
        }
    }

    pub(crate) fn first_samples(&self, known: &BTreeSet<usize>, settled_max: usize) -> FirstSamples {
        let broken = self.positions_of_long_breaks();
        let mut samples = FirstSamples {
            spec: Arc::clone(&self.spec),
            generated_count: 0,
            settled: Vec::new(),
        };

        for (index, (spec, problem)) in self.spec.problems.iter().zip(&self.problems).enumerate() {
            if spec.sample != 0 || spec.given.is_some() || !problem.has_generated() {
                continue;
            }
            samples.generated_count += 1;

            let is_wanted = samples.settled.len() < settled_max && !known.contains(&index);
            if is_wanted && problem.is_settled(spec) && !problem.is_error(spec) {
                samples
                    .settled
                    .push((index, self.problem_summary(spec, problem, &broken)));
            }
        }

        samples
    }

    /// Adds the calls of a session to `spending`, and returns their totals.
    fn add_calls(
        &self,
        problem: &ProblemState,
        spending: &mut BTreeMap<(u32, String), CallTotals>,
    ) -> CallTotals {
        let mut session_totals = CallTotals::default();
        let mut callers = problem.callers.iter();

        for (round, event) in SessionEvent::with_rounds(&problem.events) {
            let SessionEvent::Said {
                speaker,
                role,
                usage,
                duration_ms,
                reused,
                paid_by,
                ..
            } = event
            else {
                continue;
            };

            let answered = callers.next().and_then(|caller| caller.as_ref()?.answered_unix_s);
            let price = self.spec.calls.prices.get(self.spec.session.model_of(*speaker));
            let paid = if *reused || paid_by.is_some() {
                Some(Usage::NONE)
            } else {
                *usage
            };
            let cost = price.zip(paid).map(|(price, paid)| price.cost(paid, answered));

            let role = role.clone().unwrap_or_else(|| speaker.to_string());
            let round_totals = spending.entry((round, role)).or_default();
            for totals in [&mut session_totals, round_totals] {
                totals.call_count += 1;
                totals.tokens = totals.tokens.saturating_add(usage.map_or(0, Usage::total));
                totals.duration_ms = totals.duration_ms.saturating_add(*duration_ms);
                if let Some(cost) = cost {
                    totals.cost = Some(totals.cost.unwrap_or_default().plus(cost));
                }
            }
        }

        session_totals
    }
}
