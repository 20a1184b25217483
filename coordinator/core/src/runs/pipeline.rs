//! The in-memory state of a run: its clock, and each problem's progress from session to verdict.
//!
//! [`results`] derives the run's results. Only [`crate::Coordinator`] modifies a run, and the run never stores or sends
//! anything itself.

mod calls;
mod copies;
mod estimate;
mod interim;
mod lengths;
mod outages;
mod problem;
mod results;
mod rounds;
mod run_clock;
mod stall;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_proto::run::judging::limits_of;
use roundhouse_proto::{JobId, JobKind, LeaseId, ProblemSpec, Role, SessionEvent, WorkerFeature, WorkerId};

use self::calls::RunCallTotals;
use self::lengths::DurationEstimates;
use self::outages::OutageTracker;
use self::problem::ProblemState;
use self::run_clock::RunClock;
use self::stall::RunStall;
use crate::clock::EventTime;
use crate::job::{Job, JobState};
use crate::leases::table::PoisonSuspicion;
use crate::limits::pricing::{BudgetUnit, RunBudget, Spending};
use crate::record::{AnswerOrigin, JobOutcome, JobRecord, LostCalls, RunRecord, SessionRecord};
use crate::run::{ModelAt, RunSpec};
use crate::workers::fleet::FleetCapacity;
use crate::workers::needs::{JudgeNeeds, session_feature};

/// Whether a run starts new jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunMode {
    Running,
    /// No jobs are assigned, except for tests that running sessions are waiting for.
    Draining,
    /// Draining is complete: no job is leased.
    Drained,
}

/// Why an unfinished run is suspended. A suspended run has no leased jobs and starts none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum IdleReason {
    /// The model is unavailable because no API key works, no server responds, or every session fails. Holds the reason.
    NoModel(String),
    /// A user paused the run. See [`RunRecord::pause`].
    Paused,
    /// The run's budget is exhausted.
    Budget,
    /// Every session has ended, and judging is deferred. See [`RunRecord::defers_judging`].
    Unjudged,
    /// The run waits for its source, which a user, its budget or errors have stopped.
    Source,
}

/// A resource that a run is pinned to once its first job has used it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PinnedResource {
    /// The endpoint that serves the run's calls.
    Endpoint(String),
    /// The implementation and minor version of the interpreter that judges the run's programs.
    Interpreter(String),
}

#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) spec: Arc<RunSpec>,
    /// What all runs in this run's budget group have spent, or None if it is in no group.
    pub(crate) group_spent: Option<Spending>,
    /// The most recently introduced worker feature that the run's sessions need.
    pub(crate) session_feature: Option<WorkerFeature>,
    /// The features that the run's checkers require of evaluation workers.
    pub(crate) judge_needs: JudgeNeeds,
    pub(crate) record: RunRecord,
    /// The run's position in submission order. Older runs have lower values.
    pub(crate) order: u32,
    pub(crate) mode: RunMode,
    /// Whether the end of generation was reported.
    pub(crate) generation_end_reported: bool,
    /// Whether the run has reported that every problem has its final outcome. Programs from individual rounds may still
    /// be awaiting evaluation.
    pub(crate) verdicts_reported: bool,
    /// Whether the run's start has been reported. It is reported at the first assignment after each coordinator
    /// startup.
    pub(crate) start_reported: bool,
    /// Whether the estimate of the run's total tokens, cost and duration has been reported.
    estimate_reported: bool,
    /// Calls whose answers arrived too late to be used.
    pub(crate) lost: LostCalls,
    pub(crate) stall: RunStall,
    pub(crate) outages: OutageTracker,
    /// Whether a staged run has started judging early because none of its unfinished sessions can continue.
    pub(crate) judges_early: bool,
    /// Set while the run is suspended.
    pub(crate) idle: Option<IdleReason>,
    /// Whether the reports have been written since the run ended or was last suspended.
    pub(crate) reports_written: bool,
    calls: RunCallTotals,
    lengths: DurationEstimates,
    problems: Vec<ProblemState>,
    index_of: BTreeMap<u32, usize>,
    /// The number of unfinished sessions.
    pub(crate) generation_open: usize,
    problems_open: usize,
    /// The number of problems that ended with an infrastructure error.
    errors_n: u32,
    /// The number of samples whose examples ended with one. They have their scores, but the run is incomplete.
    examples_errors_n: u32,
    /// The number of round evaluations that have not finished.
    rounds_open: usize,
    clock: RunClock,
    /// The workers on which each unfinished job has recently failed.
    failed_at: BTreeMap<JobId, Vec<WorkerId>>,
    /// Whether any of the run's programs has been judged.
    pub(crate) has_verdicts: bool,
    /// How many sessions have been copied from the run's source since startup.
    pub(crate) copied_n: usize,
}

impl Run {
    pub(crate) fn new(spec: Arc<RunSpec>, record: RunRecord, order: u32, now: EventTime) -> Self {
        let problems: Vec<_> = spec
            .problems
            .iter()
            .map(|p| ProblemState::new(spec.run, p.position))
            .collect();
        let index_of = spec
            .problems
            .iter()
            .enumerate()
            .map(|(i, p)| (p.position, i))
            .collect();
        let mut clock = RunClock::started(now.monotonic_ms);
        clock.advance_to(record.first_grant_ms.unwrap_or(0));
        clock.advance_to(record.totals.as_ref().map_or(0, |totals| totals.active_ms));
        let mut run = Self {
            group_spent: None,
            session_feature: session_feature(&spec),
            judge_needs: JudgeNeeds::of(&spec),
            spec,
            record,
            order,
            mode: RunMode::Running,
            generation_end_reported: false,
            verdicts_reported: false,
            start_reported: false,
            estimate_reported: false,
            lost: LostCalls::default(),
            stall: RunStall::default(),
            outages: OutageTracker::default(),
            judges_early: false,
            idle: None,
            reports_written: false,
            calls: RunCallTotals::default(),
            lengths: DurationEstimates::default(),
            generation_open: 0,
            problems_open: 0,
            errors_n: 0,
            examples_errors_n: 0,
            rounds_open: 0,
            problems,
            index_of,
            clock,
            failed_at: BTreeMap::new(),
            has_verdicts: false,
            copied_n: 0,
        };
        run.take_given_programs();
        run.count_open();
        if run.is_over() {
            run.clock.stop(now.monotonic_ms);
        }
        run
    }

    /// Settles the session of each problem whose program was supplied ready-made, and adds its evaluation. Both jobs
    /// follow from the specification, so neither needs a record yet, and judging starts at once in a run of any size.
    fn take_given_programs(&mut self) {
        for (index, problem) in Arc::clone(&self.spec).problems.iter().enumerate() {
            let Some(given) = &problem.given else { continue };
            let outcome = JobOutcome::Generated(given.outcome());
            self.problems[index].generate.state = JobState::Settled(Box::new(outcome));
            self.add_evaluations(problem.position);
        }
    }

    /// Restores a stored job, and advances the run's clock to the job's timestamp.
    pub(crate) fn restore_job(&mut self, record: JobRecord, now: EventTime) {
        self.clock.advance_to(record.at_ms);
        // If there were several attempts, the duration of the last one is unknown.
        if record.state.outcome().is_some() && record.attempts == 1 {
            self.lengths.note(&record.job, record.busy_ms);
        }
        self.has_verdicts |= matches!(record.state.outcome(), Some(JobOutcome::Evaluated { .. }));
        self.insert_job(Job::from_record(record, now.monotonic_ms));
    }

    /// Adds a job to its problem, replacing any job with the same id.
    pub(crate) fn insert_job(&mut self, job: Job) {
        let Some(problem) = self.problem_mut(job.id.problem) else {
            return;
        };
        if job.id.kind == JobKind::Generate {
            let lost = job.history().lost;
            problem.generate = job;
            self.lost = self.lost.plus(lost);
        } else {
            problem.insert_evaluation(job);
        }
    }

    pub(crate) fn restore_session(&mut self, record: SessionRecord) {
        self.clock.advance_to(record.at_ms);
        self.add_event(record.job.problem, record.caller, record.event);
    }

    /// Appends an event to a problem's session. Returns any notes that the worker attached to the call and that are new
    /// to this run.
    pub(crate) fn add_event(
        &mut self,
        position: u32,
        caller: Option<AnswerOrigin>,
        event: SessionEvent,
    ) -> Vec<String> {
        let Some(problem) = self.index(position).and_then(|i| self.problems.get_mut(i)) else {
            return Vec::new();
        };
        let new_remarks = self.calls.add(&self.spec, caller, &event);
        if matches!(event, SessionEvent::Said { .. }) {
            problem.callers.push(caller);
        }
        problem.events.push(event);
        new_remarks
    }

    /// Returns the run's active time so far, in milliseconds.
    pub(crate) fn clock_ms(&self, now: EventTime) -> u64 {
        self.clock.at_ms(now.monotonic_ms)
    }

    /// Whether the run has finished or was cancelled. No further jobs are assigned unless the user retries it.
    pub(crate) fn is_over(&self) -> bool {
        self.record.finished.is_some() || self.record.cancelled.is_some()
    }

    /// Whether the run's reports have been written or are due to be written.
    pub(crate) fn has_reports(&self) -> bool {
        self.is_over() || self.idle.is_some()
    }

    pub(crate) fn finish(&mut self, now: EventTime) {
        self.record.finished = Some(now.wall);
        self.end(now);
    }

    pub(crate) fn cancel(&mut self, reason: &str, now: EventTime) {
        self.record.cancelled = Some(reason.to_owned());
        self.end(now);
    }

    fn end(&mut self, now: EventTime) {
        (self.idle, self.reports_written) = (None, false);
        // Clear the pause, so that a retry starts the run immediately.
        self.record.pause = None;
        self.clock.stop(now.monotonic_ms);
    }

    /// Suspends the run. A suspended run has no leased jobs and starts none.
    pub(crate) fn suspend(&mut self, why: IdleReason, now: EventTime) {
        (self.idle, self.reports_written) = (Some(why), false);
        self.clock.stop(now.monotonic_ms);
    }

    /// Resumes the run if it is suspended.
    pub(crate) fn resume(&mut self, now: EventTime) {
        if self.idle.take().is_some() {
            self.reports_written = false;
            self.clock.start(now.monotonic_ms);
        }
    }

    /// The current budget.
    pub(crate) fn budget(&self) -> RunBudget {
        self.record.budget.unwrap_or_default().or(self.spec.calls.budget)
    }

    /// Returns a message if the budget is exhausted, or None if some of it remains. Late answers count too, because
    /// they are billed.
    pub(crate) fn budget_reached(&self) -> Option<(BudgetUnit, String)> {
        let budget = self.budget();
        if budget == RunBudget::default() || !self.pays_for_calls() {
            return None;
        }
        budget.is_reached(self.group_spent.unwrap_or_else(|| self.spent()))
    }

    /// Whether the run's calls are billed, which is the case when it uses an endpoint.
    pub(crate) fn pays_for_calls(&self) -> bool {
        self.spec.model_at != ModelAt::Offline
    }

    /// Records the end of a session's lease, because an answer might still arrive under that lease. If calls are
    /// billed, also counts the calls that might have been in flight, and returns their number.
    pub(crate) fn count_calls_in_flight(&mut self, session: &JobId, lease: LeaseId) -> u32 {
        if session.kind != JobKind::Generate || !self.pays_for_calls() {
            return 0;
        }
        let Some((_, problem)) = self.problem(session.problem) else {
            return 0;
        };
        let (stored_n, calls_n) = (problem.events.len() as u64, self.calls_in_flight_max(session));
        if let Some(job) = self.job_mut(session) {
            job.calls_unaccounted = job.calls_unaccounted.saturating_add(calls_n);
            job.history_mut().end(lease, stored_n, calls_n);
        }
        calls_n
    }

    /// Returns how many calls a session may have in flight, judging by its stored events.
    ///
    /// A built-in method has none while it waits for its test report. However, if the report has already been sent,
    /// the session might have started its next call. An external method can call the model at any time, but announces
    /// parallel calls.
    pub(crate) fn calls_in_flight_max(&self, session: &JobId) -> u32 {
        let events = self
            .problem(session.problem)
            .map_or(&[][..], |(_, problem)| &problem.events);
        let announced_n = events.iter().fold(0, |in_flight_n: u32, event| match event {
            SessionEvent::CallsInFlight { n } => *n,
            SessionEvent::Said { .. } => in_flight_n.saturating_sub(1),
            SessionEvent::TestRequest { .. } | SessionEvent::RoundEnd { .. } | SessionEvent::Finished(_) => {
                in_flight_n
            }
        });
        match events.last() {
            Some(SessionEvent::Finished(_)) => 0,
            _ if self.spec.session.external.is_none() && self.waits_for_tests(session) => 0,
            _ => announced_n.max(1),
        }
    }

    fn index(&self, position: u32) -> Option<usize> {
        self.index_of.get(&position).copied()
    }

    /// Returns a problem's 1-based index in the run, for use in messages.
    pub(crate) fn place(&self, position: u32) -> u32 {
        self.index(position)
            .and_then(|i| u32::try_from(i + 1).ok())
            .unwrap_or(0)
    }

    fn problem_mut(&mut self, position: u32) -> Option<&mut ProblemState> {
        let index = self.index(position)?;
        self.problems.get_mut(index)
    }

    pub(crate) fn problem(&self, position: u32) -> Option<(&ProblemSpec, &ProblemState)> {
        let index = self.index(position)?;
        Some((self.spec.problems.get(index)?, self.problems.get(index)?))
    }

    pub(crate) fn job(&self, id: &JobId) -> Option<&Job> {
        let (_, problem) = self.problem(id.problem)?;
        match id.kind {
            JobKind::Generate => Some(&problem.generate),
            kind => problem.evaluations.get(problem.find_evaluation(kind).ok()?),
        }
    }

    pub(crate) fn job_mut(&mut self, id: &JobId) -> Option<&mut Job> {
        let problem = self.problem_mut(id.problem)?;
        match id.kind {
            JobKind::Generate => Some(&mut problem.generate),
            kind => {
                let index = problem.find_evaluation(kind).ok()?;
                problem.evaluations.get_mut(index)
            }
        }
    }

    /// Returns how strongly a job is suspected of crashing its workers.
    pub(crate) fn suspicion(&self, id: &JobId) -> PoisonSuspicion {
        match self.job(id).map_or(0, |job| job.failed_attempts) {
            0 => PoisonSuspicion::None,
            failed if failed.saturating_add(1) < self.spec.attempts_max => PoisonSuspicion::Failed,
            _ => PoisonSuspicion::LastAttempt,
        }
    }

    pub(crate) fn generation_is_over(&self) -> bool {
        self.generation_open == 0
    }

    /// Whether nothing is left but the judging that the user has deferred.
    pub(crate) fn awaits_judging(&self) -> bool {
        self.record.defers_judging && self.generation_is_over()
    }

    /// Whether all of the run's jobs are settled.
    pub(crate) fn is_settled(&self) -> bool {
        self.problems_open == 0 && self.rounds_open == 0
    }

    /// Whether every problem is settled and only round evaluations remain. Results need the verdicts of examples too.
    pub(crate) fn has_only_rounds_left(&self) -> bool {
        self.problems_open == 0 && self.rounds_open > 0 && !self.spec.judges_examples
    }

    /// Recounts the unfinished jobs and problems. Called after records are restored or jobs are reopened.
    pub(crate) fn count_open(&mut self) {
        (self.generation_open, self.problems_open) = (0, 0);
        (self.errors_n, self.rounds_open) = (self.unloaded().map_or(0, |totals| totals.errors_n), 0);
        self.examples_errors_n = self.unloaded().map_or(0, |totals| totals.examples_errors_n);
        for (spec, problem) in self.spec.problems.iter().zip(&mut self.problems) {
            problem.counted = problem.is_settled(spec);
            self.generation_open += usize::from(!problem.generate.is_settled());
            self.problems_open += usize::from(!problem.counted);
            self.errors_n += u32::from(problem.is_error(spec));
            self.examples_errors_n += u32::from(problem.has_examples_error());
            self.rounds_open += problem.rounds().filter(|job| !job.is_settled()).count();
        }
    }

    /// Recounts the unfinished jobs and problems. Returns whether any count was wrong.
    pub(crate) fn recount_open(&mut self) -> bool {
        let counts = |run: &Self| (run.generation_open, run.problems_open, run.rounds_open);
        let before = counts(self);
        self.count_open();
        before != counts(self)
    }

    pub(crate) fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.problems.iter().flat_map(ProblemState::jobs)
    }

    /// Counts a problem as settled if it has its final outcome. Returns `true` only the first time that the problem is
    /// counted.
    pub(crate) fn count_settled(&mut self, position: u32) -> bool {
        let Some((spec, problem)) = self.problem(position) else {
            return false;
        };
        if !problem.is_settled(spec) {
            return false;
        }
        let is_error = problem.is_error(spec);
        let Some(problem) = self.problem_mut(position) else {
            return false;
        };
        let is_first = !std::mem::replace(&mut problem.counted, true);
        self.problems_open -= usize::from(is_first);
        self.errors_n += u32::from(is_first && is_error);
        is_first
    }

    /// Reopens a cancelled run and the jobs that ended with infrastructure errors. Returns the reopened jobs, and
    /// whether anything changed. Round tests are reopened only if their session is unfinished, because nothing else
    /// uses their report.
    pub(crate) fn reopen(&mut self, now: EventTime, holds_session: bool) -> (Vec<JobId>, bool) {
        let mut reopened = Vec::new();
        for problem in &mut self.problems {
            // Round tests sort before the final evaluation, and round evaluations sort after it.
            let (Ok(index) | Err(index)) = problem.find_evaluation(JobKind::Evaluate);
            let (tests, evaluations) = problem.evaluations.split_at_mut(index);
            let reopen = |job: &mut Job| job.reopen_error().then_some(job.id);
            reopened.extend(evaluations.iter_mut().filter_map(reopen));
            if problem.generate.reopen_error() {
                reopened.push(problem.generate.id);
            }
            if !problem.generate.is_settled() {
                reopened.extend(tests.iter_mut().filter_map(reopen));
            }
        }
        let was_cancelled = self.record.cancelled.take().is_some();
        let is_changed = was_cancelled || !reopened.is_empty();
        if is_changed {
            self.count_open();
            (self.record.finished, self.record.totals) = (None, None);
            let may_have_answered = |problem: &ProblemState| {
                !problem.events.is_empty() || problem.generate.history().lapsed.is_some()
            };
            if !holds_session && !self.problems.iter().any(may_have_answered) {
                // The chosen endpoint never responded, so a different one may be chosen.
                self.record.endpoint = None;
            }
            (self.idle, self.reports_written) = (None, false);
            self.stall = RunStall::default();
            self.clock.start(now.monotonic_ms);
        }
        (reopened, is_changed)
    }

    /// Records that an attempt failed on this worker.
    pub(crate) fn note_failed_at(&mut self, id: JobId, worker: WorkerId) {
        let failed_at = self.failed_at.entry(id).or_default();
        if !failed_at.contains(&worker) {
            failed_at.push(worker);
        }
    }

    /// Returns the workers on which a job has failed since it was created or reopened.
    pub(crate) fn failed_at(&self, id: &JobId) -> &[WorkerId] {
        self.failed_at.get(id).map_or(&[], Vec::as_slice)
    }

    /// Returns the longest time that an evaluation can take under the limits of its test cases, in milliseconds.
    pub(crate) fn judging_ms_max(&self, id: &JobId) -> u64 {
        let subject = self.job(id).and_then(|job| job.subject.as_deref());
        let (Some((spec, _)), Some(subject)) = (self.problem(id.problem), subject) else {
            return 0;
        };
        let limits = match rounds::has_round_rules(id.kind) {
            true => self.spec.round_limits(spec, subject.cases),
            false => limits_of(&self.spec.evaluation, spec),
        };
        limits.wall_ms.saturating_mul(subject.cases_n.into())
    }

    /// Returns the test job that a session is waiting for, if the session's last event is a test request. For an
    /// external method, which makes calls while its tests run, returns the job of the latest test request.
    pub(crate) fn awaited_tests(&self, session: &JobId) -> Option<JobId> {
        let (_, problem) = self.problem(session.problem)?;
        let is_built_in = self.spec.session.external.is_none();
        let is_relevant =
            |event: &&SessionEvent| is_built_in || matches!(event, SessionEvent::TestRequest { .. });
        let Some(SessionEvent::TestRequest { round, program, .. }) = problem.events.iter().rfind(is_relevant)
        else {
            return None;
        };
        let kind = JobKind::RoundTests {
            round: *round,
            program: program.digest(),
        };
        Some(JobId { kind, ..*session })
    }

    /// Whether a session is waiting for tests that have not finished.
    pub(crate) fn waits_for_tests(&self, session: &JobId) -> bool {
        let awaited = self.awaited_tests(session).and_then(|tests| self.job(&tests));
        awaited.is_some_and(|tests| !tests.is_settled())
    }

    /// Whether a job's purpose is to run round tests for a session that has already ended.
    pub(crate) fn is_abandoned(&self, id: &JobId) -> bool {
        self.tested_session(id).is_some_and(Job::is_settled)
    }

    /// Returns the session for which a job runs round tests, or None for any other job.
    fn tested_session(&self, id: &JobId) -> Option<&Job> {
        let (_, problem) = self.problem(id.problem)?;
        matches!(id.kind, JobKind::RoundTests { .. }).then_some(&problem.generate)
    }

    /// Whether a job must be kept out of the queue. This applies if the job is blocked (see `is_blocked`), or if its
    /// run is paused and no running session is waiting for the job.
    pub(crate) fn must_wait(&self, id: &JobId) -> bool {
        let is_awaited = || self.tested_session(id).and_then(Job::holder).is_some();
        (self.record.pause.is_some() && !is_awaited()) || self.is_blocked(id)
    }

    /// Whether a job is blocked regardless of any pause. This applies if the run is cancelled, if the job runs tests
    /// for a session that has ended, if the run waits for its source, if judging is deferred, or if
    /// a staged run is still generating.
    pub(crate) fn is_blocked(&self, id: &JobId) -> bool {
        if self.record.cancelled.is_some() || self.record.awaits_source {
            return true;
        }
        match id.kind {
            JobKind::Generate => false,
            JobKind::RoundTests { .. } => self.is_abandoned(id),
            JobKind::Evaluate | JobKind::EvaluateRound { .. } => {
                self.record.defers_judging
                    || (self.spec.staged && !self.generation_is_over() && !self.judges_early)
            }
        }
    }

    /// Records the details of an assignment: its time on the run's clock, the endpoint or interpreter to which it pins
    /// the run, and the size of the fleet. Returns whether the run's record changed.
    pub(crate) fn note_grant(
        &mut self,
        role: Role,
        at_ms: u64,
        choice: Option<PinnedResource>,
        by: &FleetCapacity,
    ) -> bool {
        let record = &mut self.record;
        let mut is_changed = false;
        for (most, now) in [
            (&mut record.generation_slots, by.generation_slots),
            (&mut record.evaluation_slots, by.evaluation_slots),
            (&mut record.cores, by.cores),
        ] {
            is_changed |= now > *most;
            *most = now.max(*most);
        }
        if role == Role::Gen && record.first_grant_ms.is_none() {
            record.first_grant_ms = Some(at_ms);
            is_changed = true;
        }
        let (chosen, choice) = match choice {
            None => return is_changed,
            Some(PinnedResource::Endpoint(name)) => (&mut record.endpoint, name),
            Some(PinnedResource::Interpreter(minor)) => (&mut record.interpreter, minor),
        };
        is_changed |= chosen.as_ref() != Some(&choice);
        *chosen = Some(choice);
        is_changed
    }

    /// Expected duration of a job, in milliseconds.
    pub(crate) fn expected_ms(&self, id: &JobId) -> u64 {
        self.lengths.expected_ms(id)
    }

    /// Records a job's final outcome. Returns `false` if the job already had one.
    pub(crate) fn settle(&mut self, id: &JobId, outcome: JobOutcome, now: EventTime) -> bool {
        let at_ms = self.clock_ms(now);
        let Some(job) = self.job_mut(id) else { return false };
        if job.is_settled() {
            return false;
        }
        let held_ms = job.held_ms(now.monotonic_ms).unwrap_or(0);
        if id.kind == JobKind::Generate {
            job.busy_ms += held_ms;
        }
        let is_verdict = matches!(outcome, JobOutcome::Evaluated { .. });
        job.state = JobState::Settled(Box::new(outcome));
        job.at_ms = at_ms;
        job.update_history(|history| (history.alias, history.lapsed) = (None, None));
        self.failed_at.remove(id);
        self.has_verdicts |= is_verdict;
        self.examples_errors_n += u32::from(id.kind.is_examples() && !is_verdict);
        self.lengths.note(id, held_ms);
        self.generation_open -= usize::from(id.kind == JobKind::Generate);
        self.rounds_open -= usize::from(matches!(id.kind, JobKind::EvaluateRound { .. }));
        true
    }
}
