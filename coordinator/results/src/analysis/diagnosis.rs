//! Finds what a method believed about its programs, and sets that against their verdicts.
//!
//! "Beliefs" in `docs/reference/methods.md` has the rules.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::{
    FinishedRound, ProblemOutcome, ProblemSummary, RoundOutcome, RoundSummary, RunSummary,
};
use roundhouse_proto::{Digest, EvaluationReport, Payload, ProblemSpec, SessionEvent, StopReason};

use super::failures::SampleFailure;
use crate::files::blobs::{BlobReader, unless_lost};
use crate::files::error::ReportError;
use crate::files::judged::{read_report, report_of};
use crate::files::test_runs::{EndedRound, are_public, ended_rounds, has_second_round};
use crate::model::diagnosis::{
    Belief, Correctness, FinalPrograms, MethodDiagnosis, RepairCounts, Repairs, SampleDiagnosis, SampleGroup,
    UntestedReason,
};
use crate::model::failures::FailureCause;
use crate::model::summary::SampleOutcome;

/// The number of samples in each group that has any.
type GroupSizes = BTreeMap<SampleGroup, usize>;

impl MethodDiagnosis {
    /// Counts the samples of a run. A run that was given its programs has no counts, since their method is unknown.
    pub(super) fn compute(run: &RunSummary, blobs: &dyn BlobReader) -> Result<Self, ReportError> {
        if run.spec.problems.iter().all(|spec| spec.given.is_some()) {
            return Ok(Self::default());
        }

        let mut sizes = GroupSizes::new();
        for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
            let diagnosis = SampleDiagnosis::compute(&run.spec, spec, problem, blobs)?;
            for group in diagnosis.groups(SampleOutcome::from_problem(spec, problem)) {
                *sizes.entry(group).or_default() += 1;
            }
        }

        let untested_reasons = sizes.iter().filter_map(|(group, size)| match group {
            SampleGroup::UntestedWrong(reason) => Some((*reason, *size)),
            _ => None,
        });
        Ok(Self {
            final_programs: Some(FinalPrograms::from_sizes(&sizes)),
            untested_reasons: untested_reasons.collect(),
            method_tests: run.problems.iter().any(has_check),
            repairs: has_judged_repairs(run).then(|| Repairs::from_sizes(&sizes)),
        })
    }
}

fn has_check(problem: &ProblemSummary) -> bool {
    let mut rounds = FinishedRound::all_in(&problem.events);
    !problem.test_runs.is_empty() || rounds.any(|round| round.passed.is_some())
}

/// An external method that never reports a round may have repaired programs that are not stored.
fn has_judged_repairs(run: &RunSummary) -> bool {
    let session = &run.spec.session;
    let may_repair = session.method.has_rounds() && session.max_rounds > 1;
    let has_repair = |problem: &ProblemSummary| has_second_round(&problem.events);
    run.spec.evaluate_rounds && (may_repair || run.problems.iter().any(has_repair))
}

fn size_of_group(sizes: &GroupSizes, group: SampleGroup) -> usize {
    sizes.get(&group).copied().unwrap_or(0)
}

impl FinalPrograms {
    fn from_sizes(sizes: &GroupSizes) -> Self {
        let right = |belief| size_of_group(sizes, SampleGroup::Believed(Correctness::Right, belief));
        let wrong = |belief| size_of_group(sizes, SampleGroup::Believed(Correctness::Wrong, belief));
        Self {
            accepted_right: right(Belief::Accepted),
            accepted_wrong: wrong(Belief::Accepted),
            rejected_right: right(Belief::Rejected),
            rejected_wrong: wrong(Belief::Rejected),
            untested_right: right(Belief::Untested),
            untested_wrong: wrong(Belief::Untested),
            without_verdict: size_of_group(sizes, SampleGroup::WithoutVerdict),
        }
    }
}

impl Repairs {
    fn from_sizes(sizes: &GroupSizes) -> Self {
        let mut by_cause = BTreeMap::new();
        for (&group, &failed) in sizes {
            if let SampleGroup::FirstFailed(cause) = group {
                let mended = size_of_group(sizes, SampleGroup::Mended(cause));
                by_cause.insert(cause, RepairCounts { failed, mended });
            }
        }

        Self {
            by_cause,
            right_rejected: size_of_group(sizes, SampleGroup::RightRejected),
            rejected_then_broken: size_of_group(sizes, SampleGroup::RejectedThenBroken),
            otherwise_broken: size_of_group(sizes, SampleGroup::OtherwiseBroken),
        }
    }
}

impl SampleDiagnosis {
    pub(super) fn compute(
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        blobs: &dyn BlobReader,
    ) -> Result<Self, ReportError> {
        let Some(generation) = &problem.generation else {
            return Ok(Self::default());
        };
        if spec.given.is_some() {
            return Ok(Self::default());
        }

        let session = EndedSession {
            run,
            spec,
            problem,
            rounds: ended_rounds(&problem.events),
            blobs,
        };

        let program = generation.program.as_ref().map(Payload::digest);
        let belief = match program {
            Some(program) => session.belief_about(program)?,
            None => Belief::Untested,
        };
        let mut diagnosis = Self {
            belief: Some(belief),
            round_beliefs: session.round_beliefs()?,
            ..Self::default()
        };
        if belief == Belief::Untested {
            diagnosis.untested_reason = session.untested_reason(program, generation.stop_reason);
        }

        if run.evaluate_rounds {
            diagnosis.first_failure_cause = session.first_failure_cause()?;
        }
        for (ended, judged) in session.rounds.iter().zip(&problem.rounds) {
            if judged.outcome.is_pass() == Some(true) {
                diagnosis.had_right_round = true;
                diagnosis.rejected_right_round |= session.has_rejected(ended)?;
            }
        }
        Ok(diagnosis)
    }
}

/// A sample whose session has ended.
struct EndedSession<'a> {
    run: &'a RunSpec,
    spec: &'a ProblemSpec,
    problem: &'a ProblemSummary,
    rounds: Vec<EndedRound>,
    blobs: &'a dyn BlobReader,
}

impl EndedSession<'_> {
    fn belief_about(&self, program: Digest) -> Result<Belief, ReportError> {
        let its_rounds = self.rounds.iter().filter(|round| round.program == program);
        if let Some(has_passed) = its_rounds.filter_map(|round| round.passed).next_back() {
            return Ok(Belief::from_check(has_passed));
        }

        let its_runs = self.problem.test_runs.iter().filter(|run| run.program == program);
        for run in its_runs.rev() {
            if let Some(result) = &run.result
                && are_public(self.spec, run.cases, self.blobs)?
            {
                return Ok(Belief::from_check(result.is_pass()));
            }
        }
        Ok(Belief::Untested)
    }

    /// A round keeps the result that it was reported with, even if a later one has the same program.
    fn round_beliefs(&self) -> Result<Vec<Belief>, ReportError> {
        let mut beliefs = Vec::new();
        for round in &self.rounds {
            beliefs.push(match round.passed {
                Some(has_passed) => Belief::from_check(has_passed),
                None => self.belief_about(round.program)?,
            });
        }

        if beliefs.iter().all(|belief| *belief == Belief::Untested) {
            beliefs.clear();
        }
        Ok(beliefs)
    }

    fn untested_reason(&self, program: Option<Digest>, stop_reason: StopReason) -> UntestedReason {
        let Some(program) = program else {
            return UntestedReason::NoProgram;
        };
        let has_run = self
            .problem
            .test_runs
            .iter()
            .any(|run| run.program == program && run.result.is_some());

        match stop_reason {
            StopReason::RoundLimit if self.run.session.method.has_rounds() => UntestedReason::LastRound,
            StopReason::NoCases => UntestedReason::NoCases,
            StopReason::Answered if has_run => UntestedReason::OwnTests,
            _ => UntestedReason::Unknown,
        }
    }

    /// Whether the method rejected a round's program, even if it accepted the same text later.
    fn has_rejected(&self, round: &EndedRound) -> Result<bool, ReportError> {
        Ok(round.passed == Some(false) || self.belief_about(round.program)? == Belief::Rejected)
    }

    /// Classifies the first round's program as if it were the final one. Returns `None` unless it has failed.
    fn first_failure_cause(&self) -> Result<Option<FailureCause>, ReportError> {
        if self.rounds.len() < 2 {
            if self.problem.outcome.is_pass() {
                return Ok(None);
            }

            let report = report_of(self.spec, self.problem, self.blobs)?;
            return Ok(self.cause_of(self.problem, report.as_ref()));
        }

        let Some(RoundSummary {
            outcome: RoundOutcome::Judged { passed, total },
            report: Some(report),
            ..
        }) = self.problem.rounds.first()
        else {
            return Ok(None);
        };
        if passed == total {
            return Ok(None);
        }
        if !self.rounds[0].has_program() {
            return Ok(Some(FailureCause::NoProgram));
        }

        let Some(report) = unless_lost(read_report(self.spec, report, self.blobs))? else {
            return Ok(None);
        };
        let events = SessionEvent::with_rounds(&self.problem.events).take_while(|(round, _)| *round == 0);
        let first_round = ProblemSummary {
            outcome: ProblemOutcome::Judged {
                passed: *passed,
                total: *total,
                report: None,
            },
            events: events.map(|(_, event)| event.clone()).collect(),
            ..ProblemSummary::default()
        };
        Ok(self.cause_of(&first_round, Some(&report)))
    }

    fn cause_of(&self, problem: &ProblemSummary, report: Option<&EvaluationReport>) -> Option<FailureCause> {
        let failure = SampleFailure::classify(self.run, self.spec, problem, report)?;
        Some(failure.cause)
    }
}
