//! Evaluates the program from each round of a session, if this is enabled for the run.
//!
//! These evaluations start after the session has ended, because only then is the final program known. That program
//! needs no round evaluation, since it is judged anyway. The results appear only in the summary. No session sees them,
//! and no problem waits for them.
//!
//! One more job of this kind runs the final program on the examples that do not count, so they cannot change a score.

use std::collections::BTreeSet;

use roundhouse_proto::{Digest, JobId, JobKind, Payload, ProblemSpec};

use super::Run;
use super::problem::ProblemState;
use crate::job::Job;
use crate::record::{EvaluationSubject, JobOutcome, JobRecord};
use crate::views::summary::{FinishedRound, RoundOutcome, RoundSummary};

/// The number of examples that is assumed when a job's longest duration is estimated.
const EXAMPLES_ASSUMED: u32 = 16;

/// Whether a job runs its tests as a method does, and not as the final evaluation does.
pub(super) fn has_round_rules(kind: JobKind) -> bool {
    matches!(kind, JobKind::RoundTests { .. }) || kind.is_examples()
}

impl ProblemState {
    /// The finished rounds, earliest first.
    pub(super) fn rounds_ended(&self) -> impl Iterator<Item = FinishedRound<'_>> {
        FinishedRound::all_in(&self.events)
    }

    /// The evaluations of each round's program, excluding the final program.
    pub(super) fn rounds(&self) -> impl Iterator<Item = &Job> {
        self.jobs()
            .filter(|job| matches!(job.id.kind, JobKind::EvaluateRound { .. }))
    }

    /// The encoded report on the examples, once they have verdicts.
    pub(super) fn examples(&self) -> Option<Payload> {
        match self.outcome_of_examples()? {
            JobOutcome::Evaluated { report, .. } => Some(report.clone()),
            JobOutcome::Generated(_) | JobOutcome::Error(_) => None,
        }
    }

    /// Whether an infrastructure error has left the examples without verdicts.
    pub(super) fn has_examples_error(&self) -> bool {
        matches!(self.outcome_of_examples(), Some(JobOutcome::Error(_)))
    }

    fn outcome_of_examples(&self) -> Option<&JobOutcome> {
        self.rounds().find(|job| job.id.kind.is_examples())?.outcome()
    }

    /// The session's final program.
    fn final_program(&self) -> Option<&Payload> {
        self.generation()?.ok()?.program.as_ref()
    }

    /// Returns the outcome of a program's evaluation, if there is one.
    fn judged(&self, digest: Digest) -> Option<&JobOutcome> {
        if self.final_program().map(Payload::digest) == Some(digest) {
            return self.final_evaluation()?.outcome();
        }

        let judges =
            |job: &&Job| matches!(job.id.kind, JobKind::EvaluateRound { program, .. } if program == digest);
        self.jobs().find(judges)?.outcome()
    }
}

impl Run {
    /// Adds the evaluations for a finished session: one for the final program and, if the run evaluates rounds, one for
    /// each other program. Returns the new jobs for the caller to store.
    pub(crate) fn add_evaluations(&mut self, position: u32) -> Vec<JobRecord> {
        let jobs = self.evaluations_of(position).unwrap_or_default();
        let records = jobs.iter().map(Job::record).collect();

        for job in jobs {
            if job.id.kind != JobKind::Evaluate {
                self.rounds_open += 1;
            }
            self.insert_job(job);
        }

        records
    }

    /// Builds the evaluation jobs for a finished session. Returns None if there is no program or no test case.
    fn evaluations_of(&self, position: u32) -> Option<Vec<Job>> {
        let (spec, problem) = self.problem(position)?;
        let final_program = problem.generation()?.ok()?.program.as_ref();
        // Only an external method can end without a program although its earlier rounds had some.
        if final_program.is_none() && self.spec.session.external.is_none() {
            return None;
        }

        let tests = spec.tests?;
        let test_count = spec.case_count();
        let session = problem.generate.id;
        let evaluation = |kind, program: &Payload, cases, case_count| {
            let subject = EvaluationSubject {
                program: program.clone(),
                cases,
                cases_n: case_count,
            };
            Job::new(JobId { kind, ..session }, Some(subject))
        };

        let mut jobs = Vec::new();
        if let Some(program) = final_program {
            jobs.push(evaluation(JobKind::Evaluate, program, tests, test_count));
            if let Some(examples) = self.spec.examples_of(spec) {
                let kind = JobKind::examples(program.digest());
                jobs.push(evaluation(kind, program, examples, EXAMPLES_ASSUMED));
            }
        }

        if self.spec.evaluate_rounds {
            let mut seen_programs: BTreeSet<Digest> =
                final_program.map(Payload::digest).into_iter().collect();
            for ended in problem.rounds_ended() {
                let digest = ended.program.digest();
                if seen_programs.insert(digest) {
                    let kind = JobKind::EvaluateRound {
                        round: ended.round,
                        program: digest,
                    };
                    jobs.push(evaluation(kind, ended.program, tests, test_count));
                }
            }
        }

        Some(jobs)
    }

    /// Returns the results of a problem's rounds. Empty unless the run evaluates rounds.
    pub(super) fn round_summaries(&self, spec: &ProblemSpec, problem: &ProblemState) -> Vec<RoundSummary> {
        if !self.spec.evaluate_rounds || spec.tests.is_none() {
            return Vec::new();
        }

        let mut summaries = Vec::new();
        for ended in problem.rounds_ended() {
            let judged = problem.judged(ended.program.digest());
            let report = match judged {
                Some(JobOutcome::Evaluated { report, .. }) => Some(report.clone()),
                Some(_) | None => None,
            };
            let outcome = match judged {
                None | Some(JobOutcome::Generated(_)) => RoundOutcome::Unjudged,
                Some(JobOutcome::Error(failure)) => RoundOutcome::Error(failure.clone()),
                Some(JobOutcome::Evaluated { passed, total, .. }) => RoundOutcome::Judged {
                    passed: *passed,
                    total: *total,
                },
            };
            summaries.push(RoundSummary {
                round: ended.round,
                passed_its_tests: ended.passed,
                outcome,
                report,
            });
        }

        summaries
    }
}
