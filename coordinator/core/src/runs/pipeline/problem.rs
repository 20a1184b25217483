//! One problem of a run: its session, round tests, evaluations, and overall outcome.

use std::collections::BTreeSet;

use roundhouse_proto::{
    Failure, GenerationOutcome, JobId, JobKind, MethodEnding, ProblemSpec, RunId, SessionEvent,
};

use crate::job::Job;
use crate::record::{AnswerOrigin, JobOutcome};
use crate::runs::losses::RetryScope;
use crate::views::summary::{ProblemOutcome, SampleWorkers, TestRunResult, TestRunSummary};

/// One problem of a run.
#[derive(Debug)]
pub(crate) struct ProblemState {
    pub(crate) generate: Job,
    pub(crate) events: Vec<SessionEvent>,
    /// The worker that delivered each model answer in `events`.
    pub(crate) callers: Vec<Option<AnswerOrigin>>,
    /// For each event that [depends on its host](SessionEvent::depends_on_host), the name of its worker, if known.
    pub(crate) senders: Vec<Option<String>>,
    /// The round tests, the final evaluation, and the evaluations of each round's program, sorted by [`JobKind`]. This
    /// is not a map, because a map would reserve space for eleven jobs and most problems have only one.
    pub(super) evaluations: Vec<Job>,
    /// Whether the run has counted this problem as settled.
    pub(super) counted: bool,
}

impl ProblemState {
    pub(super) fn new(run: RunId, position: u32) -> Self {
        let id = JobId {
            run,
            problem: position,
            kind: JobKind::Generate,
        };
        let generate = Job::new(id, None);
        Self {
            generate,
            events: Vec::new(),
            callers: Vec::new(),
            senders: Vec::new(),
            evaluations: Vec::new(),
            counted: false,
        }
    }

    pub(crate) fn jobs(&self) -> impl Iterator<Item = &Job> {
        std::iter::once(&self.generate).chain(&self.evaluations)
    }

    /// Returns the index of the evaluation of the given kind, or else the index at which to insert one.
    pub(super) fn find_evaluation(&self, kind: JobKind) -> Result<usize, usize> {
        self.evaluations.binary_search_by_key(&kind, |job| job.id.kind)
    }

    /// Adds an evaluation, or replaces the one of the same kind.
    pub(super) fn insert_evaluation(&mut self, job: Job) {
        match self.find_evaluation(job.id.kind) {
            Ok(index) => self.evaluations[index] = job,
            Err(index) => {
                self.evaluations.reserve_exact(1);
                self.evaluations.insert(index, job);
            }
        }
    }

    /// Reopens the jobs whose errors are in `scope`, and returns them. Round tests are reopened only if their
    /// session is unfinished, because nothing else uses their report.
    pub(super) fn reopen_errors(&mut self, scope: RetryScope) -> Vec<JobId> {
        // Round tests sort before the final evaluation, and round evaluations sort after it.
        let (Ok(index) | Err(index)) = self.find_evaluation(JobKind::Evaluate);
        let (round_tests, evaluations) = self.evaluations.split_at_mut(index);

        let mut reopened = Vec::new();
        let mut reopen = |job: &mut Job| {
            if job.reopen_error(scope) {
                reopened.push(job.id);
            }
        };

        for job in evaluations {
            reopen(job);
        }
        reopen(&mut self.generate);
        if !self.generate.is_settled() {
            for job in round_tests {
                reopen(job);
            }
        }

        reopened
    }

    /// Returns the evaluation of the final program, if it exists yet.
    pub(crate) fn final_evaluation(&self) -> Option<&Job> {
        let index = self.find_evaluation(JobKind::Evaluate).ok()?;
        self.evaluations.get(index)
    }

    /// Returns the session's test runs. Those after the last round of an unfinished or failed session are left out, because
    /// they can end after the reports are written.
    pub(super) fn test_runs(&self) -> Vec<TestRunSummary> {
        let mut runs = Vec::new();
        let mut requested = BTreeSet::new();
        for (round, event) in SessionEvent::with_rounds(&self.events) {
            let SessionEvent::TestRequest {
                round: number,
                program,
                cases,
                ..
            } = event
            else {
                continue;
            };

            let program = program.digest();
            let kind = JobKind::RoundTests {
                round: *number,
                program,
            };
            if requested.insert((round, kind)) {
                runs.push(TestRunSummary {
                    round,
                    program,
                    cases: *cases,
                    result: self.test_result(kind),
                });
            }
        }

        if !self.has_generated() {
            let round_count = self.rounds_ended().count();
            runs.retain(|run| (run.round as usize) < round_count);
        }
        runs
    }

    fn test_result(&self, kind: JobKind) -> Option<TestRunResult> {
        let index = self.find_evaluation(kind).ok()?;
        match self.evaluations[index].outcome()? {
            JobOutcome::Evaluated {
                passed,
                total,
                report,
                ..
            } => Some(TestRunResult {
                passed: *passed,
                total: *total,
                report: report.clone(),
            }),
            JobOutcome::Generated(_) | JobOutcome::Error(_) => None,
        }
    }

    pub(super) fn workers(&self) -> SampleWorkers {
        let name = |job: &Job| job.worker_name.as_deref().map(str::to_owned);
        SampleWorkers {
            generation: name(&self.generate),
            evaluation: self.final_evaluation().and_then(name),
        }
    }

    /// Returns the session's outcome, or why it failed. None until the session has ended.
    pub(super) fn generation(&self) -> Option<Result<&GenerationOutcome, Failure>> {
        match self.generate.outcome()? {
            JobOutcome::Generated(outcome) => Some(Ok(outcome)),
            JobOutcome::Error(failure) => Some(Err(failure.clone())),
            JobOutcome::Evaluated { .. } => None,
        }
    }

    /// Whether the session has ended without an infrastructure error.
    pub(crate) fn has_generated(&self) -> bool {
        matches!(self.generation(), Some(Ok(_)))
    }

    /// Whether its external method has left a log at its latest interruption.
    pub(super) fn was_interrupted(&self) -> bool {
        MethodEnding::last_in(&self.events).is_some_and(|ending| ending.interrupted_log.is_some())
    }

    /// Whether the session has anything that is worth copying.
    pub(crate) fn has_answers(&self) -> bool {
        self.has_generated() || !self.callers.is_empty()
    }

    /// Whether the session has answers, and none of them is a copy.
    pub(crate) fn has_own_answers(&self) -> bool {
        !self.callers.is_empty() && self.callers.iter().flatten().all(|caller| !caller.is_copied)
    }

    /// Whether a gateway has let another model answer one of the session's calls.
    pub(crate) fn has_fallback(&self) -> bool {
        self.events.iter().any(|event| {
            matches!(event, SessionEvent::Said { answered_by: Some(model), .. } if model.is_fallback())
        })
    }

    /// Whether the session produced a program, or why it failed. None until the session has ended.
    pub(crate) fn has_program(&self) -> Option<Result<bool, Failure>> {
        Some(self.generation()?.map(|outcome| outcome.program.is_some()))
    }

    pub(super) fn is_settled(&self, spec: &ProblemSpec) -> bool {
        self.outcome(spec) != ProblemOutcome::Open
    }

    /// Whether the problem ended with an infrastructure error.
    pub(super) fn is_error(&self, spec: &ProblemSpec) -> bool {
        matches!(self.outcome(spec), ProblemOutcome::Error(_))
    }

    pub(super) fn outcome(&self, spec: &ProblemSpec) -> ProblemOutcome {
        let outcome = match self.generation() {
            None => return ProblemOutcome::Open,
            Some(Err(failure)) => return ProblemOutcome::Error(failure),
            Some(Ok(outcome)) => outcome,
        };

        if outcome.program.is_none() {
            return ProblemOutcome::NoProgram(outcome.stop_reason);
        }
        if spec.tests.is_none() {
            return ProblemOutcome::Judged {
                passed: 0,
                total: 0,
                report: None,
            };
        }

        match self.final_evaluation().and_then(Job::outcome) {
            None | Some(JobOutcome::Generated(_)) => ProblemOutcome::Open,
            Some(JobOutcome::Error(failure)) => ProblemOutcome::Error(failure.clone()),
            Some(JobOutcome::Evaluated {
                report,
                passed,
                total,
                ..
            }) => ProblemOutcome::Judged {
                passed: *passed,
                total: *total,
                report: Some(report.clone()),
            },
        }
    }
}
