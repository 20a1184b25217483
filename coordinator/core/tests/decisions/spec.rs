//! Test fixtures: small runs, their jobs and session events, and the workers that serve them.

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_core::run::{DataSet, ModelAt, RunSpec};
use roundhouse_core::{Event, EventTime, LinkId, WallTimestamp};
use roundhouse_proto::link::{EndpointOffer, Hello, JobResult, RunningLease, WorkerMsg};
use roundhouse_proto::{
    CancelCause, CaseRules, Comparator, Digest, EvaluationSettings, Failure, FailureClass, FinishReason,
    GenerationOutcome, Isolation, JobId, JobKind, KeyRefusal, KeyRefusalCause, Language, LeaseId, Limits,
    Payload, ProblemSpec, Remark, Role, RunId, SessionEvent, SessionSettings, Speaker, StopReason, TaskType,
    Tier, Usage, WorkerId,
};

/// The number of cases in every test set.
pub(crate) const CASES: u32 = 4;

/// The run that most tests use.
pub(crate) fn run() -> RunId {
    run_numbered(1)
}

pub(crate) fn run_numbered(n: u8) -> RunId {
    format!("00000000-0000-4000-8000-0000000000{n:02x}")
        .parse()
        .expect("the UUID is valid")
}

pub(crate) fn worker(n: u8) -> WorkerId {
    format!("00000000-0000-4000-9000-0000000000{n:02x}")
        .parse()
        .expect("the UUID is valid")
}

pub(crate) fn stamp(ms: u64) -> WallTimestamp {
    WallTimestamp {
        unix_us: 1_700_000_000_000_000 + i64::try_from(ms).expect("test durations fit") * 1_000,
        offset_s: 3_600,
    }
}

pub(crate) fn at(ms: u64) -> EventTime {
    EventTime {
        monotonic_ms: ms,
        wall: stamp(ms),
    }
}

fn problem(position: u32) -> ProblemSpec {
    ProblemSpec {
        sample: 0,
        position,
        name: format!("problem_{position:03}"),
        source_id: format!("source {position}"),
        statement: Digest::compute(format!("statement {position}").as_bytes()),
        tests: Some(final_cases(position)),
        tiers: vec![(Tier::Public, 1), (Tier::Private, CASES - 1)],
        public_cases: None,
        reference: None,
        time_limit_ms: Some(2_000),
        memory_limit_bytes: None,
        task: TaskType::Stdio,
        recording: None,
        given: None,
        comparator: None,
        statement_rule: None,
        lacks_interactor: false,
        parts: None,
        points_max: None,
        package: None,
        interaction: Default::default(),
        completion: None,
    }
}

pub(crate) fn final_cases(position: u32) -> Digest {
    Digest::compute(format!("final cases {position}").as_bytes())
}

pub(crate) fn round_cases(position: u32, round: u32) -> Digest {
    Digest::compute(format!("cases {position} of round {round}").as_bytes())
}

/// Builds a parallel run over problems 1 to `problems`, with three attempts per job. `change` customizes it.
pub(crate) fn spec(problems: u32, change: impl FnOnce(&mut RunSpec)) -> Arc<RunSpec> {
    let session = SessionSettings {
        max_rounds: 4,
        comparator: Comparator::Lines,
        limits: Limits {
            cpu_ms: 5_000,
            ..Limits::default()
        },
        ..SessionSettings::for_model("m")
    };
    let data_set = DataSet {
        benchmark: Default::default(),
        name: "small".to_owned(),
        path: "small.jsonl".to_owned(),
        paths: Vec::new(),
        sha256: Digest::compute(b"small.jsonl"),
        format: "jsonl".to_owned(),
        rows: problems,
    };
    let mut spec = RunSpec {
        prompt_set: Some(Digest::compute(b"prompts")),
        evaluation: EvaluationSettings {
            case_rules: CaseRules {
                stop_on_first_failure: true,
                ..EvaluationSettings::default().case_rules
            },
            ..EvaluationSettings::default()
        },
        workers: 2,
        eval_workers: 2,
        problems: (1..=problems).map(problem).collect(),
        ..RunSpec::new(run(), stamp(0), session, data_set)
    };
    change(&mut spec);
    Arc::new(spec)
}

pub(crate) fn spec_blob(spec: &RunSpec) -> Digest {
    Digest::compute(format!("spec of {}", spec.run).as_bytes())
}

pub(crate) fn submitted(spec: &Arc<RunSpec>) -> Event {
    Event::Submitted {
        spec: Arc::clone(spec),
        spec_blob: spec_blob(spec),
        owner: None,
    }
}

pub(crate) fn generate(problem: u32) -> JobId {
    let kind = JobKind::Generate;
    JobId {
        run: run(),
        problem,
        kind,
    }
}

pub(crate) fn evaluate(problem: u32) -> JobId {
    let kind = JobKind::Evaluate;
    JobId {
        kind,
        ..generate(problem)
    }
}

pub(crate) fn tests(problem: u32, round: u32) -> JobId {
    let kind = JobKind::RoundTests {
        round,
        program: program(problem, round).digest(),
    };
    JobId {
        kind,
        ..generate(problem)
    }
}

/// Returns the id of lease number `seq` in the first epoch.
pub(crate) fn lease(seq: u64) -> LeaseId {
    LeaseId { epoch: 1, seq }
}

pub(crate) fn program(problem: u32, round: u32) -> Payload {
    Payload::text(&format!("program of problem {problem} in round {round}"))
}

pub(crate) fn coder_reply(problem: u32, round: u32) -> SessionEvent {
    SessionEvent::Said {
        reused: false,
        parameters: String::new(),
        system: None,
        speaker: Speaker::Coder,
        round,
        ask: 0,
        prompt: Payload::text("go on"),
        reply: program(problem, round),
        reasoning: None,
        finish: FinishReason::Stop,
        usage: None,
        duration_ms: 7,
        remarks: Vec::new(),
        unaccounted: 0,
        exchange: None,
        role: None,
        paid_by: None,
        estimated_tokens: None,
        answered_by: None,
    }
}

/// Builds a model answer with the given token usage, preceded by `broken` failed tries.
pub(crate) fn answer(problem: u32, round: u32, tokens: Option<Usage>, broken: u32) -> SessionEvent {
    let mut event = coder_reply(problem, round);
    if let SessionEvent::Said {
        usage, unaccounted, ..
    } = &mut event
    {
        (*usage, *unaccounted) = (tokens, broken);
    }
    event
}

pub(crate) fn test_request(problem: u32, round: u32) -> SessionEvent {
    SessionEvent::TestRequest {
        round,
        program: program(problem, round),
        cases: round_cases(problem, round),
        cases_n: CASES,
        full_output: false,
    }
}

pub(crate) fn round_end(problem: u32, round: u32) -> SessionEvent {
    SessionEvent::RoundEnd {
        round,
        code: program(problem, round),
        report: Payload::text("2 of 4 passed"),
        tests_raw: Payload::text("cases"),
        tests_used: None,
        program: None,
        passed: Some(false),
        gave_up: None,
    }
}

pub(crate) fn with_program(problem: u32) -> GenerationOutcome {
    GenerationOutcome {
        program: Some(program(problem, 9)),
        stop_reason: StopReason::Passed,
        patched: vec!["import sys".to_owned()],
        notes: Vec::new(),
        unaccounted: 0,
    }
}

pub(crate) fn without_program() -> GenerationOutcome {
    GenerationOutcome {
        program: None,
        stop_reason: StopReason::NoCode,
        patched: Vec::new(),
        notes: vec![Remark::other("no program: asked again")],
        unaccounted: 0,
    }
}

pub(crate) fn round_report(problem: u32, round: u32) -> Payload {
    Payload::text(&format!("report on problem {problem} in round {round}"))
}

pub(crate) fn final_report(problem: u32) -> Payload {
    Payload::text(&format!("final report on problem {problem}"))
}

/// The result of an evaluation in which `passed` of the cases passed.
pub(crate) fn evaluated(report: Payload, passed: u32) -> JobResult {
    JobResult::Evaluated {
        audit: roundhouse_proto::Audit::default(),
        report,
        passed,
        total: CASES,
        busy_ms: 11,
        internal_error: None,
    }
}

pub(crate) fn failed(class: FailureClass, message: &str) -> JobResult {
    failed_with(failure(class, message))
}

pub(crate) fn failed_with(failure: Failure) -> JobResult {
    JobResult::Failed {
        failure,
        unaccounted: 0,
    }
}

pub(crate) fn failure(class: FailureClass, message: &str) -> Failure {
    Failure::new(class, message.to_owned())
}

/// Builds the failure of a job that has exhausted its attempts.
pub(crate) fn given_up(attempts: u32, last: &str) -> Failure {
    let message = format!(
        "given up after {}: {last}",
        roundhouse_proto::amounts::counted(attempts, "attempt")
    );
    failure(FailureClass::InfraFatal, &message)
}

/// Builds the `Hello` of worker `n` with the given numbers of generation and evaluation slots.
pub(crate) fn hello(n: u8, generation: u32, evaluation: u32) -> Box<Hello> {
    Box::new(Hello {
        build: "0.1.0".to_owned(),
        worker: worker(n),
        name: format!("host {n}"),
        slots: [(Role::Gen, generation), (Role::Eval, evaluation)]
            .into_iter()
            .filter(|(_, slots)| *slots > 0)
            .collect(),
        languages: vec![(Language::Python3, "CPython 3.11.7".to_owned())],
        isolation: Some(Isolation::Full),
        cores: 8,
        boot_id: "one host".to_owned(),
        cpu_limits: Default::default(),
        labels: BTreeMap::new(),
        endpoints: Vec::new(),
        time_limit_ms: None,
        test_sets: Vec::new(),
        process: roundhouse_proto::ProcessId(worker(n).0),
        session_languages: Vec::new(),
        allows_method_arguments: false,
        libraries: None,
        allows_loopback: false,
        methods: Vec::new(),
    })
}

/// Builds the `Hello` of the same worker's next process.
pub(crate) fn next_process(mut hello: Box<Hello>) -> Box<Hello> {
    hello.process = roundhouse_proto::ProcessId(worker(u8::MAX).0);
    hello
}

/// Builds the `Hello` of a generation worker that offers endpoints. If an entry in `endpoints` includes a reason, that
/// endpoint has rejected the worker's key.
pub(crate) fn hello_offering(n: u8, slots: u32, endpoints: &[(&str, Option<&str>)]) -> Box<Hello> {
    let offer = |(name, unusable): &(&str, Option<&str>)| EndpointOffer {
        name: (*name).to_owned(),
        unusable: unusable.map(|reason| KeyRefusal::new(KeyRefusalCause::Key, reason)),
        server: None,
        command: None,
        checkpoint: None,
        has_key: false,
    };
    let mut hello = hello(n, slots, 0);
    hello.endpoints = endpoints.iter().map(offer).collect();
    hello
}

/// Makes a run call the given endpoint, or whichever endpoint the fleet offers.
pub(crate) fn use_endpoint(spec: &mut RunSpec, endpoint: Option<&str>) {
    let name = endpoint.map(str::to_owned);
    spec.model_at = ModelAt::Endpoint { name };
}

pub(crate) fn unusable(link: u64, endpoint: &str, reason: &str) -> Event {
    let (endpoint, reason) = (endpoint.to_owned(), reason.to_owned());
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::EndpointUnusable {
            endpoint,
            refusal: KeyRefusal::new(KeyRefusalCause::Key, reason),
        },
    }
}

pub(crate) fn given_back(link: u64, lease: LeaseId, reason: &str) -> Event {
    let (link, reason) = (LinkId(link), reason.to_owned());
    let unaccounted = 0;
    Event::Received {
        link,
        msg: WorkerMsg::Nack {
            lease,
            reason,
            unaccounted,
            is_outage: false,
            edited_file: None,
            small_context: None,
            needed_api: None,
        },
    }
}

pub(crate) fn abandoned(link: u64, lease: LeaseId) -> Event {
    Event::Received {
        link: LinkId(link),
        msg: WorkerMsg::Abandoned { lease },
    }
}

/// A generation worker that offers the endpoint `local`.
pub(crate) fn local(n: u8, slots: u32) -> Box<Hello> {
    hello_offering(n, slots, &[("local", None)])
}

/// A run that calls the endpoint `local`, so that its calls are billed.
pub(crate) fn paid(problems: u32, change: impl FnOnce(&mut RunSpec)) -> Arc<RunSpec> {
    spec(problems, |spec| {
        use_endpoint(spec, Some("local"));
        change(spec);
    })
}

pub(crate) fn lost(link: u64) -> Event {
    let link = LinkId(link);
    Event::LinkLost { link }
}

pub(crate) fn left(link: u64) -> Event {
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::Goodbye {
            reason: String::new(),
        },
    }
}

pub(crate) fn ping(link: u64) -> Event {
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::Ping { seq: 1 },
    }
}

pub(crate) fn cancel_run(reason: &str) -> Event {
    let reason = reason.to_owned();
    Event::CancelRequested {
        run: run(),
        reason,
        cause: CancelCause::Other,
    }
}

/// Builds the entry for one lease in a worker's report of the leases that it holds.
pub(crate) fn running(job: JobId, lease: LeaseId) -> RunningLease {
    RunningLease {
        job,
        lease,
        last_seq: 0,
        running_ms: 0,
    }
}

pub(crate) fn inventory(link: u64, held: &[RunningLease]) -> Event {
    Event::Received {
        link: LinkId(link),
        msg: WorkerMsg::Inventory {
            running: held.to_vec(),
            spooled: Vec::new(),
            is_leaving: false,
        },
    }
}

pub(crate) fn joined(link: u64, hello: Box<Hello>) -> Event {
    let link = LinkId(link);
    Event::Joined { link, hello }
}

pub(crate) fn credit(link: u64, role: Role, n: u32) -> Event {
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::Credit { role, n },
    }
}

/// Builds the event in which the worker on `link` starts a job.
pub(crate) fn started_at(link: u64, lease: LeaseId) -> Event {
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::Started { lease },
    }
}

pub(crate) fn session(link: u64, job: JobId, lease: LeaseId, seq: u64, event: SessionEvent) -> Event {
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::Session {
            job,
            lease,
            seq,
            event,
        },
    }
}

pub(crate) fn result(link: u64, job: JobId, lease: LeaseId, result: JobResult) -> Event {
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::Result { job, lease, result },
    }
}
