//! A test harness around a coordinator, and builders for the effects that tests expect.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use roundhouse_core::record::{
    AnswerOrigin, EndedLease, EvaluationSubject, JobOutcome, JobRecord, LapsedLease, LeaseHistory,
    PendingFile, RunRecord, SessionRecord, StoreWrite, StoredRecords, StoredState,
};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunView;
use roundhouse_core::views::summary::RunSummary;
use roundhouse_core::{
    Command, Coordinator, CoordinatorTimeouts, Effects, Event, LinkId, ProgressEvent, RunFiles,
};
use roundhouse_proto::link::{CallWanted, CoordMsg, Hello, JobGrant, WorkerMsg};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    CaseRules, EvaluateWork, Failure, FailureClass, GenerateWork, GenerationOutcome, JobId, LeaseId, Payload,
    SessionEvent, Speaker, TaskType, Work,
};

use crate::disk::FakeDisk;
use crate::spec::*;

/// The monotonic time at which each test starts. The run's active time is 0 at that point.
pub(crate) const BEGIN_MS: u64 = 1_000;

/// A coordinator with a simulated clock.
pub(crate) struct TestBench {
    pub(crate) coordinator: Coordinator,
    pub(crate) timing: CoordinatorTimeouts,
    pub(crate) now_ms: u64,
    pub(crate) batches: Vec<Vec<StoreWrite>>,
}

impl TestBench {
    /// Creates a coordinator with an empty store.
    pub(crate) fn new() -> Self {
        Self::with(CoordinatorTimeouts::default())
    }

    pub(crate) fn with(timing: CoordinatorTimeouts) -> Self {
        let mut effects = Effects::default();
        let now = at(BEGIN_MS);
        let coordinator = Coordinator::start(
            timing,
            StoredRecords::default(),
            &BTreeMap::new(),
            now,
            &mut effects,
        );
        assert_effects(&effects, &[StoreWrite::Epoch(1)], &[]);
        Self {
            coordinator,
            timing,
            now_ms: BEGIN_MS,
            batches: vec![effects.writes],
        }
    }

    /// Advances the clock by `ms` milliseconds.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
    }

    /// Handles an event and returns its effects.
    pub(crate) fn on(&mut self, event: Event) -> Effects {
        let mut effects = Effects::default();
        self.coordinator.handle(at(self.now_ms), event, &mut effects);
        self.batches.push(effects.writes.clone());
        effects
    }

    /// Handles an event and asserts that it has exactly these effects.
    #[track_caller]
    pub(crate) fn expect(&mut self, event: Event, writes: &[StoreWrite], commands: &[Command]) {
        assert_effects(&self.on(event), writes, commands);
    }

    /// Handles an event and asserts that it has no effects.
    #[track_caller]
    pub(crate) fn expect_nothing(&mut self, event: Event) {
        self.expect(event, &[], &[]);
    }

    /// Like [`TestBench::serving`], but the worker has only generation slots and offers the endpoint `local`.
    pub(crate) fn asking(spec: &Arc<RunSpec>, slots: u32) -> Self {
        let mut bench = Self::new();
        bench.on(submitted(spec));
        bench.join_as(1, local(1, slots));
        bench
    }

    /// Confirms that the reports were written, and asserts that exactly these commands follow.
    #[track_caller]
    pub(crate) fn expect_reports_written(&mut self, commands: &[Command]) {
        let file = pending_reports();
        self.expect(Event::FileWritten(file), &[StoreWrite::Written(file)], commands);
    }

    /// Makes a problem's session fail permanently on worker 1.
    pub(crate) fn fail(&mut self, problem: u32, lease: LeaseId) {
        let gone = failed(FailureClass::Model, "gone");
        self.on(result(1, generate(problem), lease, gone));
    }

    /// Submits a run and connects worker 1 on link 1. The worker offers the given numbers of slots.
    pub(crate) fn serving(spec: &Arc<RunSpec>, generation: u32, evaluation: u32) -> Self {
        let mut bench = Self::new();
        bench.on(submitted(spec));
        bench.join(1, 1, generation, evaluation);
        bench
    }

    /// Connects worker `n` on `link` with no leases, and offers all its slots.
    pub(crate) fn join(&mut self, link: u64, n: u8, generation: u32, evaluation: u32) {
        self.join_as(link, hello(n, generation, evaluation));
    }

    /// Connects a worker on `link` with no leases, and offers all its slots. Returns the effects of the last offer.
    pub(crate) fn join_as(&mut self, link: u64, hello: Box<Hello>) -> Effects {
        let slots = hello.slots.clone();
        let mut last = self.on(joined(link, hello));
        self.on(inventory(link, &[]));
        for (role, slots) in slots {
            last = self.on(credit(link, role, slots));
        }
        last
    }

    /// Simulates a crash and restart of the coordinator. The new monotonic time is unrelated to the old one.
    pub(crate) fn restart(self, spec: &Arc<RunSpec>, now_ms: u64) -> Self {
        let stored = FakeDisk::of(&self.batches).stored();
        let specs = BTreeMap::from([(spec.run, Arc::clone(spec))]);
        let mut effects = Effects::default();
        let coordinator = Coordinator::start(self.timing, stored, &specs, at(now_ms), &mut effects);
        let mut batches = self.batches;
        batches.push(effects.writes);
        Self {
            coordinator,
            timing: self.timing,
            now_ms,
            batches,
        }
    }

    pub(crate) fn summary(&self) -> RunSummary {
        self.coordinator.summary(run()).expect("the run was submitted")
    }

    pub(crate) fn view(&self) -> RunView {
        let view = self.coordinator.run_view(at(self.now_ms), run());
        view.expect("the run was submitted")
    }

    /// Sends a problem's session events from worker 1 under `lease`, with sequence numbers starting at `seq`.
    pub(crate) fn sessions(&mut self, problem: u32, lease: LeaseId, seq: u64, events: &[SessionEvent]) {
        for (seq, event) in (seq..).zip(events) {
            self.on(session(1, generate(problem), lease, seq, event.clone()));
        }
    }

    /// Sends event number `seq`, which finishes a problem's session with a program.
    pub(crate) fn finish(&mut self, problem: u32, lease: LeaseId, seq: u64) {
        let finished = SessionEvent::Finished(with_program(problem));
        self.sessions(problem, lease, seq, &[finished]);
    }

    /// Like [`TestBench::finish`], for a session on `link` that has sent no events yet.
    pub(crate) fn finish_on(&mut self, link: u64, problem: u32, lease: LeaseId) {
        let finished = SessionEvent::Finished(with_program(problem));
        self.on(session(link, generate(problem), lease, 1, finished));
    }

    /// Makes worker 1 report that a problem's final evaluation passed.
    pub(crate) fn judge(&mut self, problem: u32, lease: LeaseId) -> Effects {
        self.judge_on(1, problem, lease)
    }

    /// Like [`TestBench::judge`], for an evaluation on `link`.
    pub(crate) fn judge_on(&mut self, link: u64, problem: u32, lease: LeaseId) -> Effects {
        let passed = evaluated(final_report(problem), CASES);
        self.on(result(link, evaluate(problem), lease, passed))
    }

    pub(crate) fn outcomes(&self) -> Vec<roundhouse_core::views::summary::ProblemOutcome> {
        let problems = self.summary().problems.into_iter();
        problems.map(|problem| problem.outcome).collect()
    }
}

/// Returns the job assignments in `effects`, each with its link.
pub(crate) fn grants(effects: &Effects) -> Vec<(u64, &JobGrant)> {
    let mut all = Vec::new();
    for command in &effects.commands {
        if let Command::Send {
            link,
            msg: CoordMsg::Jobs(grants),
        } = command
        {
            all.extend(grants.iter().map(|grant| (link.0, grant)));
        }
    }
    all
}

/// Returns the jobs that `effects` assigns on a link, in the order of assignment.
pub(crate) fn granted(effects: &Effects, link: u64) -> Vec<JobId> {
    let grants = grants(effects).into_iter().filter(|(on, _)| *on == link);
    grants.map(|(_, grant)| grant.job).collect()
}

/// Asserts that the effects are exactly the expected writes and commands, in the same order.
#[track_caller]
pub(crate) fn assert_effects(effects: &Effects, writes: &[StoreWrite], commands: &[Command]) {
    assert_same("write", &effects.writes, writes);
    assert_same("command", &effects.commands, commands);
}

#[track_caller]
fn assert_same<T: PartialEq + Debug>(what: &str, got: &[T], expected: &[T]) {
    for (i, expected) in expected.iter().enumerate() {
        match got.get(i) {
            Some(got) => assert_eq!(got, expected, "{what} {i} differs"),
            None => panic!("{what} {i} is missing: {expected:#?}"),
        }
    }
    if let Some(more) = got.get(expected.len()) {
        panic!("{what} {} was not expected: {more:#?}", expected.len());
    }
}

/// Builds the record of a newly submitted run.
pub(crate) fn run_record(spec: &RunSpec) -> RunRecord {
    RunRecord {
        limits: None,
        rooms: Vec::new(),
        is_restored: false,
        defers_judging: false,
        awaits_source: false,
        asked_again: None,
        has_former_limits: false,
        source: None,
        shared_budget: None,
        needs_budget: false,
        loss_repeats: Default::default(),
        repeated_unix_us: None,
        comparisons: None,
        library_lists: Vec::new(),
        continued_group: None,
        totals: None,
        owner: None,
        run: spec.run,
        spec: spec_blob(spec),
        first_grant_ms: None,
        generation_slots: 0,
        evaluation_slots: 0,
        cores: 0,
        finished: None,
        cancelled: None,
        cancel_cause: None,
        endpoint: None,
        interpreter: None,
        priority: spec.priority,
        pause: None,
        budget: None,
    }
}

/// Builds the record of a run whose first session was assigned at time 0, when the fleet had the given numbers of
/// slots.
pub(crate) fn served_record(spec: &RunSpec, generation: u32, evaluation: u32) -> RunRecord {
    RunRecord {
        first_grant_ms: Some(0),
        generation_slots: generation,
        evaluation_slots: evaluation,
        cores: 8,
        ..run_record(spec)
    }
}

/// Like `served_record`, but after the run's first evaluation was assigned. All workers in these tests have the same
/// interpreter.
pub(crate) fn judging_record(spec: &RunSpec, generation: u32, evaluation: u32) -> RunRecord {
    RunRecord {
        interpreter: Some("CPython 3.11".to_owned()),
        ..served_record(spec, generation, evaluation)
    }
}

/// Marks a run record as finished, using the submission time as the finish time.
pub(crate) fn over(record: RunRecord) -> RunRecord {
    let finished = Some(stamp(BEGIN_MS));
    RunRecord { finished, ..record }
}

/// Sets the chosen endpoint of a run record.
pub(crate) fn asking(endpoint: &str, record: RunRecord) -> RunRecord {
    let endpoint = Some(endpoint.to_owned());
    RunRecord { endpoint, ..record }
}

/// Builds the record of a job that was never assigned.
pub(crate) fn queued(job: JobId, subject: Option<EvaluationSubject>) -> JobRecord {
    JobRecord {
        replica: None,
        worker_name: None,
        job,
        attempts: 0,
        failed_attempts: 0,
        subject,
        busy_ms: 0,
        at_ms: 0,
        state: StoredState::Queued,
        calls_unaccounted: 0,
        last_failure: None,
        history: LeaseHistory::default(),
    }
}

/// Marks a job as leased to worker `n` on attempt number `attempts`.
pub(crate) fn leased(job: JobRecord, attempts: u32, lease: LeaseId, n: u8) -> JobRecord {
    let worker = worker(n);
    let state = StoredState::Leased { lease, worker };
    JobRecord {
        attempts,
        state,
        ..job
    }
}

/// Marks a job as settled by worker 1 on attempt number `attempts`.
pub(crate) fn settled(job: JobRecord, attempts: u32, outcome: JobOutcome) -> JobRecord {
    let state = StoredState::Settled(outcome);
    JobRecord {
        attempts,
        state,
        ..ended_on(1, job)
    }
}

/// Names worker `n` as the one on which a job ended.
pub(crate) fn ended_on(n: u8, job: JobRecord) -> JobRecord {
    let worker_name = Some(format!("host {n}"));
    JobRecord { worker_name, ..job }
}

/// Marks a job as judged on its first attempt.
pub(crate) fn judged_job(job: JobRecord, report: Payload, passed: u32) -> JobRecord {
    JobRecord {
        busy_ms: 11,
        ..settled(job, 1, judged(report, passed))
    }
}

/// The failure reason for an attempt whose worker was lost.
pub(crate) const WORKER_LOST: &str = "its worker was lost";

/// Marks a job as requeued, with the given counts of attempts and failed attempts. If any attempt failed, the recorded
/// reason is that the worker was lost.
pub(crate) fn requeued(job: JobRecord, attempts: u32, failed_attempts: u32) -> JobRecord {
    JobRecord {
        attempts,
        failed_attempts,
        last_failure: (failed_attempts > 0).then(|| WORKER_LOST.to_owned()),
        state: StoredState::Queued,
        ..job
    }
}

/// Sets the reason for a job's last failure.
pub(crate) fn with_last_failure(reason: &str, job: JobRecord) -> JobRecord {
    let last_failure = Some(reason.to_owned());
    JobRecord { last_failure, ..job }
}

/// The record of a lease that ended without a message from its worker, after `seq` stored events.
pub(crate) fn ended(lease: LeaseId, seq: u64, is_call_counted: bool) -> EndedLease {
    EndedLease {
        lease,
        alias: None,
        seq,
        is_call_counted,
        parallel_n: 0,
    }
}

/// Builds a history in which worker `n` may still resume the job, and the lost lease was counted as a failed attempt.
pub(crate) fn lapsed(lease: LeaseId, n: u8) -> LeaseHistory {
    LeaseHistory {
        lapsed: Some(LapsedLease {
            lease,
            alias: None,
            worker: worker(n),
            is_charged: true,
        }),
        ..LeaseHistory::default()
    }
}

pub(crate) fn final_subject(problem: u32) -> EvaluationSubject {
    EvaluationSubject {
        program: program(problem, 9),
        cases: final_cases(problem),
        cases_n: CASES,
    }
}

pub(crate) fn round_subject(problem: u32, round: u32) -> EvaluationSubject {
    EvaluationSubject {
        program: program(problem, round),
        cases: round_cases(problem, round),
        cases_n: CASES,
    }
}

/// Builds the record of a problem's unassigned generation job.
pub(crate) fn session_job(problem: u32) -> JobRecord {
    queued(generate(problem), None)
}

/// Builds the record of a problem's unassigned final evaluation.
pub(crate) fn final_job(problem: u32) -> JobRecord {
    queued(evaluate(problem), Some(final_subject(problem)))
}

/// Builds the record of a round's unassigned test job.
pub(crate) fn tests_job(problem: u32, round: u32) -> JobRecord {
    queued(tests(problem, round), Some(round_subject(problem, round)))
}

pub(crate) fn judged(report: Payload, passed: u32) -> JobOutcome {
    let total = CASES;
    JobOutcome::Evaluated {
        audit: roundhouse_proto::Audit::default(),
        report,
        passed,
        total,
    }
}

/// Builds the write that stores a session event from the first attempt on worker 1.
pub(crate) fn stored_event(problem: u32, seq: u64, event: SessionEvent) -> StoreWrite {
    let is_answer = matches!(event, SessionEvent::Said { .. });
    StoreWrite::Session(SessionRecord {
        job: generate(problem),
        seq,
        at_ms: 0,
        sender: None,
        caller: is_answer.then(|| AnswerOrigin {
            worker: worker(1),
            attempt: 1,
            answered_unix_s: Some(at(BEGIN_MS).wall.unix_us / 1_000_000),
            is_copied: false,
            paid_by: None,
            server: None,
            checkpoint: None,
        }),
        event,
    })
}

pub(crate) fn grant(job: JobId, lease: LeaseId, attempt: u32, work: Work) -> JobGrant {
    JobGrant {
        job,
        lease,
        attempt,
        priority: Priority::for_job(&job),
        run_priority: 0,
        work,
    }
}

/// The work item of a new session.
pub(crate) fn session_work(spec: &RunSpec, problem: u32) -> GenerateWork {
    let asked = spec
        .problems
        .iter()
        .find(|asked| asked.position == problem)
        .expect("the run has this problem");
    GenerateWork {
        skip_cached_answers: false,
        records_files: false,
        source: None,
        file_records: Vec::new(),
        failed_tries: None,
        raised_models: Vec::new(),
        pauses_for_context: false,
        outgrown_contexts: BTreeMap::new(),
        long_answer_models: Vec::new(),
        has_driver: false,
        has_statement_rule: false,
        parts: None,
        earlier_replies: None,
        completion: None,
        statement: asked.statement,
        public_cases: None,
        reference: None,
        time_limit_ms: Some(2_000),
        memory_limit_bytes: None,
        settings: spec.session.clone(),
        resume: Vec::new(),
        reports: Vec::new(),
        prompts: spec.prompt_set,
        endpoint: None,
        task: TaskType::Stdio,
        sample: asked.sample,
        recording: None,
    }
}

/// Builds the assignment of a new session.
pub(crate) fn session_grant(spec: &RunSpec, problem: u32, lease: LeaseId, attempt: u32) -> JobGrant {
    let work = Work::Generate(session_work(spec, problem));
    grant(generate(problem), lease, attempt, work)
}

/// Builds the assignment of a new session that uses an endpoint.
pub(crate) fn session_grant_at(
    endpoint: &str,
    spec: &RunSpec,
    problem: u32,
    lease: LeaseId,
    attempt: u32,
) -> JobGrant {
    let work = GenerateWork {
        endpoint: Some(endpoint.to_owned()),
        ..session_work(spec, problem)
    };
    grant(generate(problem), lease, attempt, Work::Generate(work))
}

pub(crate) fn final_grant(spec: &RunSpec, problem: u32, lease: LeaseId, attempt: u32) -> JobGrant {
    let work = EvaluateWork {
        execution: roundhouse_proto::Execution::default(),
        program: program(problem, 9),
        language: spec.session.language,
        tests: final_cases(problem),
        limits: spec.evaluation.limits,
        comparator: spec.evaluation.comparator,
        case_rules: CaseRules {
            timeouts_max: 3,
            stop_on_first_failure: true,
            ..CaseRules::default()
        },
        statement_rule: None,
        output_chars: 1_000,
        full_output: false,
        task: TaskType::Stdio,
        usual_packages: Vec::new(),
    };
    grant(evaluate(problem), lease, attempt, Work::Evaluate(work))
}

pub(crate) fn tests_grant(
    spec: &RunSpec,
    problem: u32,
    round: u32,
    lease: LeaseId,
    attempt: u32,
) -> JobGrant {
    let work = EvaluateWork {
        execution: roundhouse_proto::Execution::default(),
        program: program(problem, round),
        language: spec.session.language,
        tests: round_cases(problem, round),
        limits: spec.session.limits,
        comparator: spec.session.comparator,
        case_rules: CaseRules {
            timeouts_max: 3,
            ..CaseRules::default()
        },
        statement_rule: None,
        output_chars: 1_000,
        full_output: false,
        task: TaskType::Stdio,
        usual_packages: Vec::new(),
    };
    grant(tests(problem, round), lease, attempt, Work::Evaluate(work))
}

pub(crate) fn send(link: u64, msg: CoordMsg) -> Command {
    let link = LinkId(link);
    Command::Send { link, msg }
}

pub(crate) fn welcome(link: u64) -> Command {
    let welcome = CoordMsg::Welcome {
        epoch: 1,
        lease_ms: 10_000,
        ping_ms: 2_000,
        coordinator: roundhouse_proto::CoordinatorId::PLACEHOLDER,
    };
    send(link, welcome)
}

pub(crate) fn jobs(link: u64, grants: Vec<JobGrant>) -> Command {
    send(link, CoordMsg::Jobs(grants))
}

pub(crate) fn ack(link: u64, lease: LeaseId, seq: u64) -> Command {
    send(link, CoordMsg::Ack { lease, seq })
}

pub(crate) fn forget(link: u64, lease: LeaseId) -> Command {
    send(link, CoordMsg::Forget { lease })
}

pub(crate) fn report(link: u64, lease: LeaseId, round: u32, report: Result<Payload, Failure>) -> Command {
    send(link, CoordMsg::TestReport { lease, round, report })
}

pub(crate) fn close(link: u64) -> Command {
    let link = LinkId(link);
    Command::Close { link }
}

pub(crate) fn notify(progress: ProgressEvent) -> Command {
    let run = run();
    Command::Notify { run, progress }
}

/// Builds the notification that a run has started on a single host with the given numbers of slots.
pub(crate) fn started(generation_slots: u32, evaluation_slots: u32) -> Command {
    let cores = 8;
    notify(ProgressEvent::Started {
        generation_slots,
        evaluation_slots,
        cores,
    })
}

pub(crate) fn retried(index: u32, job: JobId, reason: &str) -> Command {
    notify(ProgressEvent::Retried {
        index,
        job: job.to_string(),
        reason: reason.to_owned(),
    })
}

pub(crate) fn session_ended(index: u32, program: Result<bool, Failure>) -> Command {
    notify(ProgressEvent::GenerationEnded { index, program })
}

pub(crate) fn statements(spec: &Arc<RunSpec>) -> Command {
    let spec = Arc::clone(spec);
    Command::WriteFiles(Box::new(RunFiles::Statements { spec }))
}

/// Builds the command to write a session's files.
pub(crate) fn session_files(
    spec: &Arc<RunSpec>,
    problem: u32,
    events: &[SessionEvent],
    outcome: Result<GenerationOutcome, Failure>,
) -> Command {
    Command::WriteFiles(Box::new(RunFiles::Session {
        spec: Arc::clone(spec),
        problem,
        events: events.to_vec(),
        test_runs: Vec::new(),
        outcome: Some(outcome),
    }))
}

/// Builds the command to write the reports with the run's current results.
pub(crate) fn report_files(bench: &TestBench) -> Command {
    let summary = bench.summary();
    Command::WriteFiles(Box::new(RunFiles::Reports { summary }))
}

pub(crate) fn pending_session(problem: u32) -> PendingFile {
    PendingFile::Session { run: run(), problem }
}

pub(crate) fn pending_reports() -> PendingFile {
    PendingFile::Reports { run: run() }
}

/// Builds the event in which a session requests a model call for its coder.
pub(crate) fn call_request(link: u64, of: LeaseId, call: u64) -> Event {
    Event::Received {
        link: LinkId(link),
        msg: WorkerMsg::CallWanted {
            lease: of,
            wanted: CallWanted {
                call,
                speaker: Speaker::Coder,
                prompt_tokens: 10,
                max_tokens: roundhouse_proto::Sampling::default().max_tokens,
                context_tokens: None,
                has_begun: false,
            },
        },
    }
}
