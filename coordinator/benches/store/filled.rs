//! Builds stores that contain one large run, as a coordinator would have written it.

use std::path::Path;

use roundhouse_core::WallTimestamp;
use roundhouse_core::record::{
    EvaluationSubject, JobOutcome, JobRecord, LeaseHistory, RunRecord, SessionRecord, StoreWrite, StoredState,
};
use roundhouse_core::run::{DataSet, RunSpec};
use roundhouse_proto::{
    Digest, FinishReason, GenerationOutcome, JobId, JobKind, Payload, ProblemSpec, RunId, SessionEvent,
    SessionSettings, Speaker, StopReason, TaskType, Tier,
};

use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::store::{RecordStore, SledStore};
use uuid::Uuid;

/// The number of session events per finished problem. With its two jobs, each problem has ten records in all.
const EVENTS: u64 = 8;
/// The number of writes per commit.
const COMMIT_WRITES: usize = 1_000;

/// The contents of a generated store.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoreContents {
    /// The given number of records, from problems whose sessions have ended and whose programs have been judged.
    Records(u32),
    /// This many queued sessions.
    Sessions(u32),
    /// This many queued evaluations.
    Evaluations(u32),
}

const RUN: RunId = RunId(Uuid::from_u128(7));

/// Fills a data directory and returns the size of the run specification in bytes.
pub(crate) fn fill(data_dir: &Path, fill: StoreContents) -> usize {
    let problems = match fill {
        StoreContents::Records(n) => n / (u32::try_from(EVENTS).unwrap() + 2),
        StoreContents::Sessions(n) | StoreContents::Evaluations(n) => n,
    };
    let mut store = SledStore::open(data_dir).unwrap();
    let spec = serde_json::to_vec(&spec(problems)).unwrap();
    let spec_blob = BlobStore::open(data_dir).unwrap().put(&spec).unwrap();
    let mut writes = vec![StoreWrite::Epoch(1), StoreWrite::Run(run_record(spec_blob))];
    for problem in 1..=problems {
        match fill {
            StoreContents::Records(_) => {
                writes.extend((1..=EVENTS).map(|seq| StoreWrite::Session(event(problem, seq))));
                writes.push(StoreWrite::Job(generated(problem)));
                writes.push(StoreWrite::Job(evaluation(problem, judged())));
            }
            StoreContents::Sessions(_) => {}
            StoreContents::Evaluations(_) => {
                writes.push(StoreWrite::Job(generated(problem)));
                writes.push(StoreWrite::Job(evaluation(problem, StoredState::Queued)));
            }
        }
        if writes.len() >= COMMIT_WRITES {
            store.commit(&std::mem::take(&mut writes)).unwrap();
        }
    }
    store.commit(&writes).unwrap();
    spec.len()
}

fn job(problem: u32, kind: JobKind) -> JobId {
    JobId {
        run: RUN,
        problem,
        kind,
    }
}

fn record(job: JobId, subject: Option<EvaluationSubject>, state: StoredState) -> JobRecord {
    JobRecord {
        replica: None,
        worker_name: None,
        job,
        attempts: 1,
        failed_attempts: 0,
        subject,
        busy_ms: 12_345,
        at_ms: 123_456,
        calls_unaccounted: 0,
        last_failure: None,
        state,
        history: LeaseHistory::default(),
    }
}

pub(crate) fn program(problem: u32) -> Payload {
    Payload::text(&format!(
        "n = int(input())\nfor i in range(n):\n    print(i * {problem})\n"
    ))
}

fn generated(problem: u32) -> JobRecord {
    let outcome = GenerationOutcome {
        program: Some(program(problem)),
        stop_reason: StopReason::Passed,
        patched: Vec::new(),
        notes: Vec::new(),
        unaccounted: 0,
    };
    let state = StoredState::Settled(JobOutcome::Generated(outcome));
    record(job(problem, JobKind::Generate), None, state)
}

fn evaluation(problem: u32, state: StoredState) -> JobRecord {
    let subject = EvaluationSubject {
        program: program(problem),
        cases: Digest::compute(&problem.to_be_bytes()),
        cases_n: 20,
    };
    record(job(problem, JobKind::Evaluate), Some(subject), state)
}

fn judged() -> StoredState {
    StoredState::Settled(JobOutcome::Evaluated {
        report: Payload::Blob(Digest::compute(b"report")),
        passed: 20,
        total: 20,
        audit: roundhouse_proto::Audit::default(),
    })
}

fn event(problem: u32, seq: u64) -> SessionRecord {
    let event = SessionEvent::Said {
        reused: false,
        parameters: String::new(),
        system: None,
        speaker: Speaker::Coder,
        round: 0,
        ask: 0,
        prompt: Payload::Blob(Digest::compute(b"prompt")),
        reply: program(problem),
        reasoning: None,
        finish: FinishReason::Stop,
        usage: None,
        duration_ms: 1_234,
        remarks: Vec::new(),
        unaccounted: 0,
        exchange: None,
        role: None,
        paid_by: None,
        estimated_tokens: None,
        answered_by: None,
    };
    SessionRecord {
        job: job(problem, JobKind::Generate),
        seq,
        at_ms: 123_456,
        sender: None,
        caller: None,
        event,
    }
}

fn run_record(spec: Digest) -> RunRecord {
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
        run: RUN,
        spec,
        first_grant_ms: Some(1),
        generation_slots: 8,
        evaluation_slots: 8,
        cores: 8,
        finished: None,
        cancelled: None,
        cancel_cause: None,
        endpoint: None,
        interpreter: None,
        priority: 0,
        pause: None,
        budget: None,
    }
}

fn problem(position: u32) -> ProblemSpec {
    let digest = |what: &str| Digest::compute(format!("{what} {position}").as_bytes());
    ProblemSpec {
        sample: 0,
        position,
        name: format!("problem_{position:06}_a_name_of_usual_length"),
        source_id: format!("{position}_A. A Name Of Usual Length"),
        statement: digest("statement"),
        tests: Some(digest("tests")),
        tiers: vec![(Tier::Public, 2), (Tier::Private, 8), (Tier::Generated, 10)],
        public_cases: Some(digest("public")),
        reference: None,
        time_limit_ms: Some(2_000),
        memory_limit_bytes: Some(256 << 20),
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

pub(crate) fn spec(problems: u32) -> RunSpec {
    let data_set = DataSet {
        benchmark: Default::default(),
        name: "large".to_owned(),
        path: "large.jsonl".to_owned(),
        paths: Vec::new(),
        sha256: Digest::compute(b"large.jsonl"),
        format: "jsonl".to_owned(),
        rows: problems,
    };
    let started = WallTimestamp {
        unix_us: 1_770_651_045_000_000,
        offset_s: 0,
    };
    RunSpec {
        workers: 8,
        eval_workers: 8,
        problems: (1..=problems).map(problem).collect(),
        ..RunSpec::new(RUN, started, SessionSettings::for_model("m"), data_set)
    }
}
