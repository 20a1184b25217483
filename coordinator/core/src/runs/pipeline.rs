//! The in-memory state of a run: its clock, and each problem's progress from session to verdict.
//!
//! [`results`] derives the run's results. Only [`crate::Coordinator`] modifies a run, and the run never stores or sends
//! anything itself.

mod breaks;
mod calls;
mod copies;
mod estimate;
mod failed_errors;
mod in_flight;
mod interim;
pub(crate) mod lengths;
mod long_answers;
mod method_trial;
mod outages;
mod problem;
mod readiness;
mod results;
mod rounds;
mod run_clock;
mod stall;
mod time_left;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_proto::run::judging::limits_of;
use roundhouse_proto::{
    CancelCause, JobId, JobKind, Language, ProblemSpec, Remark, Role, SessionEvent, WorkerId,
};

use self::calls::RunCallTotals;
use self::lengths::DurationEstimates;
use self::method_trial::MethodTrial;
use self::outages::OutageTracker;
pub(crate) use self::problem::ProblemState;
pub(crate) use self::results::JobCounts;
use self::run_clock::RunClock;
use self::stall::RunStall;
use crate::clock::EventTime;
use crate::job::{Job, JobState};
use crate::leases::table::PoisonSuspicion;
use crate::limits::backoffs::RunBackoffs;
use crate::limits::open_calls::OpenCalls;
use crate::limits::pricing::{BudgetUnit, RunBudget, Spending};
use crate::record::{
    AnswerOrigin, JobOutcome, JobRecord, LostCalls, RunRecord, SessionRecord, StoredCancelCause,
};
use crate::run::{ModelAt, RunSpec, stored};
use crate::runs::edits::MethodEdits;
use crate::runs::losses::RetryScope;
use crate::runs::missing_packages::PackageWait;
use crate::runs::sources::CopyStage;
use crate::views::status::StallReason;
use crate::workers::fleet::FleetCapacity;
use crate::workers::needs::checker_language;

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
    /// The model is unavailable because no API key works, no server responds, the context is too small, every session
    /// fails, or the method was edited.
    NoModel(StallReason),
    /// A user paused the run. See [`RunRecord::pause`].
    Paused,
    /// The run's budget is exhausted.
    Budget,
    /// The run's external method has crashed on its first samples.
    Crashes,
    /// Every session has ended, and judging is deferred. See [`RunRecord::defers_judging`].
    Unjudged,
    /// The run waits for a source that a user or its budget has stopped.
    Source,
    /// The run is held, and no driver is working towards its release.
    Held,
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
    /// See [`crate::Event::SessionsLimited`].
    pub(crate) sessions_max: usize,
    /// See [`crate::Event::ReservedElsewhere`].
    pub(crate) reserved_elsewhere: Spending,
    pub(crate) open_calls: OpenCalls,
    /// Whether the run has reported that its budget holds calls back.
    pub(crate) budget_hold_reported: bool,
    /// See [`checker_language`].
    pub(crate) checker_language: Option<Language>,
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
    /// The run's clock at its first assignment since the coordinator started or the run was reopened.
    pub(crate) paced_since_ms: Option<u64>,
    /// What the estimate of the run's total tokens, cost and duration rests on.
    estimate_basis: estimate::EstimateBasis,
    /// Calls whose answers arrived too late to be used.
    pub(crate) lost: LostCalls,
    /// An estimate for the calls whose answers broke off.
    pub(crate) broken: LostCalls,
    pub(crate) stall: RunStall,
    pub(crate) outages: OutageTracker,
    pub(crate) backoffs: RunBackoffs,
    pub(crate) edits: MethodEdits,
    pub(crate) package_wait: Option<PackageWait>,
    /// Whether the run has named a package that its judges lack.
    pub(crate) missing_package_reported: bool,
    /// Whether a staged run has started judging early because none of its unfinished sessions can continue.
    pub(crate) judges_early: bool,
    /// Set while the run is suspended.
    pub(crate) idle: Option<IdleReason>,
    /// Whether the reports have been written since the run ended or was last suspended.
    pub(crate) reports_written: bool,
    calls: RunCallTotals,
    pub(crate) lengths: DurationEstimates,
    trial: MethodTrial,
    problems: Vec<ProblemState>,
    index_of: BTreeMap<u32, usize>,
    /// The number of unfinished sessions.
    pub(crate) generation_open: usize,
    problems_open: usize,
    /// The number of problems that ended with an infrastructure error.
    error_count: u32,
    /// The number of samples whose examples ended with one. They have their scores, but the run is incomplete.
    examples_error_count: u32,
    /// The number of round evaluations that have not finished.
    rounds_open: usize,
    clock: RunClock,
    /// The workers on which each unfinished job has recently failed.
    failed_at: BTreeMap<JobId, Vec<WorkerId>>,
    /// Whether any of the run's programs has been judged.
    pub(crate) has_verdicts: bool,
    pub(crate) copy_stage: CopyStage,
    /// The hash of the model's files behind the run's own answers, if its workers serve the model themselves.
    pub(crate) checkpoint: Option<u64>,
    /// The same hash for the sessions that are leased. It stands in for `checkpoint` until the first answer.
    pub(crate) leased_checkpoint: Option<u64>,
}

/// The result of [`Run::reopen`].
pub(crate) struct Reopened {
    pub(crate) jobs: Vec<JobId>,
    /// Whether anything changed. A cancelled run changes even if no job is reopened.
    pub(crate) is_changed: bool,
}

impl Run {
    pub(crate) fn new(mut spec: Arc<RunSpec>, record: RunRecord, order: u32, now: EventTime) -> Self {
        stored::apply_record(&mut spec, &record);

        let problems: Vec<_> = spec
            .problems
            .iter()
            .map(|problem| ProblemState::new(spec.run, problem.position))
            .collect();
        let index_of = spec
            .problems
            .iter()
            .enumerate()
            .map(|(index, problem)| (problem.position, index))
            .collect();

        let mut clock = RunClock::started(now.monotonic_ms);
        clock.advance_to(record.first_grant_ms.unwrap_or(0));
        clock.advance_to(record.totals.as_ref().map_or(0, |totals| totals.active_ms));

        let mut run = Self {
            group_spent: None,
            sessions_max: usize::MAX,
            reserved_elsewhere: Spending::default(),
            open_calls: OpenCalls::default(),
            budget_hold_reported: false,
            checker_language: checker_language(&spec),
            spec,
            record,
            order,
            mode: RunMode::Running,
            generation_end_reported: false,
            verdicts_reported: false,
            start_reported: false,
            paced_since_ms: None,
            estimate_basis: estimate::EstimateBasis::default(),
            lost: LostCalls::default(),
            broken: LostCalls::default(),
            stall: RunStall::default(),
            outages: OutageTracker::default(),
            backoffs: RunBackoffs::default(),
            edits: MethodEdits::default(),
            package_wait: None,
            missing_package_reported: false,
            judges_early: false,
            idle: None,
            reports_written: false,
            calls: RunCallTotals::default(),
            lengths: DurationEstimates::default(),
            trial: MethodTrial::default(),
            checkpoint: None,
            leased_checkpoint: None,
            generation_open: 0,
            problems_open: 0,
            error_count: 0,
            examples_error_count: 0,
            rounds_open: 0,
            problems,
            index_of,
            clock,
            failed_at: BTreeMap::new(),
            has_verdicts: false,
            copy_stage: CopyStage::default(),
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
            let broken = job.history().partial.broken;
            problem.generate = job;
            self.lost = self.lost.plus(lost);
            self.broken = self.broken.plus(broken);
        } else {
            problem.insert_evaluation(job);
        }
    }

    pub(crate) fn restore_session(&mut self, record: SessionRecord) {
        self.clock.advance_to(record.at_ms);
        self.add_event(record.job.problem, record.caller, record.sender, record.event);
    }

    /// Appends an event to a problem's session. Returns any notes that the worker attached to the call and that are new
    /// to this run.
    pub(crate) fn add_event(
        &mut self,
        position: u32,
        caller: Option<AnswerOrigin>,
        sender: Option<String>,
        event: SessionEvent,
    ) -> Vec<Remark> {
        let Some(problem) = self.index(position).and_then(|i| self.problems.get_mut(i)) else {
            return Vec::new();
        };

        let new_remarks = self.calls.add(&self.spec, caller, &event);
        if let Some(tokens) = event.overlong_answer_tokens() {
            self.open_calls.note_overlong_answer(tokens);
        }
        if event.is_answer() {
            problem.callers.push(caller);
            let own_caller = caller.filter(|caller| !caller.is_copied);
            self.checkpoint = self
                .checkpoint
                .or(own_caller.and_then(|caller| caller.checkpoint));
        } else if event.depends_on_host() {
            problem.senders.push(sender);
        }
        if let Some(ms) = lengths::call_duration_ms(&event) {
            self.lengths.note_answer(position, ms);
        }
        if let SessionEvent::FilesRead { files } = event {
            self.edits.add_record(files);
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

    pub(crate) fn cancel(&mut self, reason: &str, cause: CancelCause, now: EventTime) {
        self.record.cancelled = Some(reason.to_owned());
        self.record.cancel_cause = Some(StoredCancelCause::Known(cause));
        self.end(now);
    }

    fn end(&mut self, now: EventTime) {
        self.idle = None;
        self.reports_written = false;
        // Clear the pause, so that a retry starts the run immediately.
        self.record.pause = None;
        self.clock.stop(now.monotonic_ms);
    }

    /// Suspends the run. A suspended run has no leased jobs and starts none.
    pub(crate) fn suspend(&mut self, reason: IdleReason, now: EventTime) {
        self.idle = Some(reason);
        self.reports_written = false;
        self.clock.stop(now.monotonic_ms);
    }

    /// Resumes the run if it is suspended.
    pub(crate) fn resume(&mut self, now: EventTime) {
        if self.idle.take().is_some() {
            self.reports_written = false;
            self.clock.start(now.monotonic_ms);
        }
    }

    /// Returns a message if the budget is exhausted, or None if some of it remains. Late and broken answers count too,
    /// because they are billed.
    pub(crate) fn budget_reached(&self) -> Option<(BudgetUnit, String)> {
        if self.awaits_budget() {
            return Some((BudgetUnit::Tokens, self.describe_long_answers()));
        }

        let budget = self.budget();
        if budget == RunBudget::default() || !self.pays_for_calls() {
            return None;
        }

        budget.is_reached(self.spent_of_budget())
    }

    /// Returns what counts against the run's budget, which other runs may share.
    fn spent_of_budget(&self) -> Spending {
        self.group_spent.unwrap_or_else(|| self.spent())
    }

    /// Whether the run's calls are billed, which is the case when it uses an endpoint.
    pub(crate) fn pays_for_calls(&self) -> bool {
        self.spec.model_at != ModelAt::Offline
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

    pub(crate) fn problems(&self) -> &[ProblemState] {
        &self.problems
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
        self.recount_trial();
        self.generation_open = 0;
        self.problems_open = 0;
        self.rounds_open = 0;
        self.error_count = self.unloaded().map_or(0, |totals| totals.errors_n);
        self.examples_error_count = self.unloaded().map_or(0, |totals| totals.examples_errors_n);

        for (spec, problem) in self.spec.problems.iter().zip(&mut self.problems) {
            problem.counted = problem.is_settled(spec);
            if !problem.generate.is_settled() {
                self.generation_open += 1;
            }
            if !problem.counted {
                self.problems_open += 1;
            }

            if problem.is_error(spec) {
                self.error_count += 1;
            }
            if problem.has_examples_error() {
                self.examples_error_count += 1;
            }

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
        if problem.counted || !problem.is_settled(spec) {
            return false;
        }

        let is_error = problem.is_error(spec);
        let Some(problem) = self.problem_mut(position) else {
            return false;
        };
        problem.counted = true;
        self.problems_open -= 1;
        if is_error {
            self.error_count += 1;
        }

        true
    }

    /// Reopens a cancelled run and the jobs whose errors are in `scope`.
    pub(crate) fn reopen(&mut self, now: EventTime, scope: RetryScope, holds_session: bool) -> Reopened {
        let jobs: Vec<JobId> = self
            .problems
            .iter_mut()
            .flat_map(|problem| problem.reopen_errors(scope))
            .collect();
        let was_cancelled = self.record.cancelled.take().is_some();
        self.record.cancel_cause = None;
        if !was_cancelled && jobs.is_empty() {
            return Reopened {
                jobs,
                is_changed: false,
            };
        }

        self.count_open();
        self.postpone_crashed();
        self.record.finished = None;
        self.record.totals = None;

        let may_have_answered = |problem: &ProblemState| {
            !problem.events.is_empty() || problem.generate.history().lapsed.is_some()
        };
        if !holds_session && !self.problems.iter().any(may_have_answered) {
            // The chosen endpoint never responded, so a different one may be chosen.
            self.record.endpoint = None;
        }

        self.idle = None;
        self.reports_written = false;
        self.stall = RunStall::default();
        self.paced_since_ms = None;
        self.clock.start(now.monotonic_ms);

        Reopened {
            jobs,
            is_changed: true,
        }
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
        let Some((spec, _)) = self.problem(id.problem) else {
            return 0;
        };
        let Some(subject) = self.job(id).and_then(|job| job.subject.as_deref()) else {
            return 0;
        };

        let limits = if rounds::has_round_rules(id.kind) {
            self.spec.round_limits(spec, subject.cases)
        } else {
            limits_of(&self.spec.evaluation, spec)
        };
        limits.wall_ms.saturating_mul(subject.cases_n.into())
    }

    /// Records the details of an assignment: its time on the run's clock, the endpoint or interpreter to which it pins
    /// the run, and the size of the fleet. Returns whether the run's record changed.
    pub(crate) fn note_grant(
        &mut self,
        role: Role,
        at_ms: u64,
        choice: Option<PinnedResource>,
        capacity: &FleetCapacity,
    ) -> bool {
        let record = &mut self.record;
        let mut is_changed = false;

        for (peak, current) in [
            (&mut record.generation_slots, capacity.generation_slots),
            (&mut record.evaluation_slots, capacity.evaluation_slots),
            (&mut record.cores, capacity.cores),
        ] {
            if current > *peak {
                *peak = current;
                is_changed = true;
            }
        }

        if role == Role::Gen && record.first_grant_ms.is_none() {
            record.first_grant_ms = Some(at_ms);
            is_changed = true;
        }

        if let Some(choice) = choice {
            let (pinned, name) = match choice {
                PinnedResource::Endpoint(name) => (&mut record.endpoint, name),
                PinnedResource::Interpreter(minor) => (&mut record.interpreter, minor),
            };
            is_changed |= pinned.as_ref() != Some(&name);
            *pinned = Some(name);
        }

        is_changed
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
        job.update_history(|history| {
            history.alias = None;
            history.lapsed = None;
        });

        self.failed_at.remove(id);
        self.note_length(id, held_ms);
        if is_verdict {
            self.has_verdicts = true;
        } else if id.kind.is_examples() {
            self.examples_error_count += 1;
        }

        match id.kind {
            JobKind::Generate => {
                self.generation_open -= 1;
                self.backoffs.forget(id);
            }
            JobKind::EvaluateRound { .. } => self.rounds_open -= 1,
            JobKind::RoundTests { .. } | JobKind::Evaluate => {}
        }

        true
    }
}
