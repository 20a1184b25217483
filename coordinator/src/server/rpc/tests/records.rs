//! Every message of a worker fits into its record, and unusable reports are detected.

use roundhouse_core::record::{LAST_FAILURE_CHARS_MAX, Pause, RunRecord, Subject};
use roundhouse_proto::wire::{NAME_MAX_BYTES, NOTES_MAX, PARAMETERS_MAX_BYTES, REASON_MAX_BYTES};
use roundhouse_proto::{Audit, CaseResult, Clip, Isolation, Verdict};
use roundhouse_tests::fuzz::fuzz;
use roundhouse_tests::rng::SeededRng;

use super::*;

/// Characters that take more bytes in a record than on the wire.
const CHARACTERS: [char; 7] = ['x', '"', '\\', '\n', '\u{1}', 'é', '\u{1f980}'];

/// A text as long as the wire allows, at most.
fn text(rng: &mut SeededRng) -> String {
    let most = rng.pick(&[0, 20, 600, REASON_MAX_BYTES]).unwrap();
    let only = rng.one_in(2).then(|| rng.pick(&CHARACTERS).unwrap());
    let mut text = String::new();
    while text.len() + 4 <= most {
        text.push(only.unwrap_or_else(|| rng.pick(&CHARACTERS).unwrap()));
    }
    text
}

fn texts(rng: &mut SeededRng) -> Vec<String> {
    let n = rng.pick(&[0, 1, 40, NOTES_MAX]).unwrap();
    let text = text(rng);
    vec![text; n]
}

fn payload(rng: &mut SeededRng) -> Payload {
    // Few lengths, so that few values are written to the disk.
    let n = rng.pick(&[0, 300, 1_000, 1_024, 1_400, 40_000]).unwrap();
    let byte = rng.pick(b"x\"\xff").unwrap();
    Payload::Inline(vec![byte; n].into())
}

fn event(rng: &mut SeededRng) -> SessionEvent {
    let most = u64::from(u32::MAX);
    match rng.below(4) {
        0 => SessionEvent::Said {
            reused: false,
            parameters: {
                let n = rng.pick(&[0, 340, 690, PARAMETERS_MAX_BYTES]).unwrap();
                rng.pick(&["x", "\"", "\u{1}"]).unwrap().repeat(n)
            },
            system: rng.one_in(2).then(|| payload(rng)),
            speaker: Speaker::Analyst,
            round: u32::MAX,
            ask: u32::MAX,
            prompt: payload(rng),
            reply: payload(rng),
            reasoning: Some(payload(rng)),
            finish: FinishReason::ContentFilter,
            usage: Some(Usage {
                input: most,
                cached_input: most,
                cache_write: most,
                output: most,
                reasoning: most,
            }),
            duration_ms: u64::MAX,
            remarks: texts(rng),
            unaccounted: u32::MAX,
        },
        1 => SessionEvent::TestRequest {
            round: u32::MAX,
            program: payload(rng),
            cases: Digest::of(b"cases"),
            cases_n: u32::MAX,
        },
        2 => SessionEvent::RoundEnd {
            round: u32::MAX,
            code: payload(rng),
            report: payload(rng),
            tests_raw: payload(rng),
            tests_used: Some(payload(rng)),
            program: Some(payload(rng)),
            passed: Some(false),
        },
        _ => SessionEvent::Finished(GenerationOutcome {
            program: Some(payload(rng)),
            stop_reason: StopReason::ContextLimit,
            patched: texts(rng),
            notes: texts(rng),
            unaccounted: u32::MAX,
        }),
    }
}

/// The largest record of a job with this outcome.
fn settled(rng: &mut SeededRng, kind: JobKind, subject: Option<Subject>, outcome: JobOutcome) -> Write {
    let mut last_failure = text(rng);
    cut(&mut last_failure);
    let history = match subject {
        // Only sessions have a history of leases.
        None => fullest_history(),
        Some(_) => LeaseHistory::default(),
    };
    Write::Job(JobRecord {
        replica: None,
        job: JobId {
            kind,
            ..grant(1, Vec::new()).job
        },
        attempts: u32::MAX,
        failed_attempts: u32::MAX,
        subject,
        busy_ms: u64::MAX,
        at_ms: u64::MAX,
        calls_unaccounted: u32::MAX,
        last_failure: Some(last_failure.chars().take(LAST_FAILURE_CHARS_MAX).collect()),
        state: StoredState::Settled(outcome),
        history,
    })
}

#[tokio::test]
async fn call_with_long_parameters_has_its_texts_in_blobs() {
    let bench = bench();
    for (parameters_n, is_inline) in [(600, true), (PARAMETERS_MAX_BYTES, false)] {
        let text = Payload::text(&"x".repeat(1_400));
        let event = SessionEvent::Said {
            speaker: Speaker::Coder,
            round: 0,
            ask: 0,
            prompt: text.clone(),
            reply: text.clone(),
            reasoning: Some(text),
            finish: FinishReason::Stop,
            usage: None,
            duration_ms: 0,
            remarks: Vec::new(),
            unaccounted: 0,
            reused: false,
            parameters: "x".repeat(parameters_n),
            system: None,
        };
        let (job, lease) = (grant(1, Vec::new()).job, LeaseId { epoch: 1, seq: 1 });
        let msg = WorkerMsg::Session {
            job,
            lease,
            seq: 1,
            event,
        };
        let Ok(WorkerMsg::Session { mut event, .. }) = bench.kept(msg).await else {
            panic!("the message is an event of a session");
        };
        let inline = event
            .payloads_mut()
            .into_iter()
            .map(|text| matches!(text, Payload::Inline(_)));
        assert_eq!(Vec::from_iter(inline), [is_inline; 3]);
    }
}

#[test]
fn records_of_any_worker_message_can_be_stored() {
    let bench = bench();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let keep = |msg| runtime.block_on(bench.kept(msg)).unwrap();
    let job = grant(1, Vec::new()).job;
    let lease = LeaseId { epoch: 1, seq: 1 };
    fuzz("records of a worker's words", 500, |rng| {
        let msg = WorkerMsg::Session {
            job,
            lease,
            seq: 1,
            event: event(rng),
        };
        let WorkerMsg::Session { event, .. } = keep(msg) else {
            panic!("the message is an event of a session");
        };
        let mut writes = vec![Write::Session(SessionRecord {
            job,
            seq: u64::MAX,
            at_ms: u64::MAX,
            caller: None,
            event: event.clone(),
        })];
        match event {
            SessionEvent::Finished(outcome) => {
                let outcome = JobOutcome::Generated(outcome);
                writes.push(settled(rng, JobKind::Generate, None, outcome));
            }
            SessionEvent::TestRequest {
                program,
                cases,
                cases_n,
                ..
            } => {
                let kind = JobKind::RoundTests {
                    round: u32::MAX,
                    program: Digest::of(b"program"),
                };
                let subject = Some(Subject {
                    program,
                    cases,
                    cases_n,
                });
                let failure = Failure {
                    class: FailureClass::InfraFatal,
                    message: text(rng),
                };
                let result = JobResult::Failed {
                    failure,
                    unaccounted: 0,
                };
                let WorkerMsg::Result {
                    result: JobResult::Failed { failure, .. },
                    ..
                } = keep(WorkerMsg::Result { job, lease, result })
                else {
                    panic!("the result is a failure");
                };
                writes.push(settled(rng, kind, subject, JobOutcome::Error(failure)));
            }
            SessionEvent::Said { .. } | SessionEvent::RoundEnd { .. } => {}
        }
        MemoryStore::new().commit(&writes).unwrap();
    });
}

#[test]
fn run_with_the_longest_names_and_reasons_fits_its_record() {
    let name = "\u{1}".repeat(NAME_MAX_BYTES);
    let reason = "\u{1f980}".repeat(REASON_CHARS_MAX);
    let pause = Pause {
        by: name.clone(),
        reason: reason.clone(),
    };
    // A cancelled run is not paused.
    for (cancelled, pause) in [(Some(reason), None), (None, Some(pause))] {
        let record = RunRecord {
            limits: None,
            rooms: Vec::new(),
            run: RunId(Uuid::from_u128(1)),
            spec: Digest::of(b"spec"),
            first_grant_ms: Some(u64::MAX),
            generation_slots: u32::MAX,
            evaluation_slots: u32::MAX,
            cores: u32::MAX,
            finished: None,
            cancelled,
            endpoint: Some(name.clone()),
            interpreter: Some(name.clone()),
            priority: i8::MIN,
            pause,
            budget: Some(roundhouse_core::limits::pricing::Budget {
                micros: Some(u64::MAX),
                tokens: Some(u64::MAX),
            }),
        };
        MemoryStore::new().commit(&[Write::Run(record)]).unwrap();
    }
}

fn report(verdicts: &[Verdict]) -> EvaluationReport {
    let case = |(case, verdict): (u32, &Verdict)| CaseResult {
        case,
        verdict: *verdict,
        not_run: false,
        cpu_ms: 1,
        wall_ms: 1,
        memory_bytes: 1,
        exit_code: Some(0),
        signal: None,
        stdout: Clip::default(),
        stderr_tail: String::new(),
        assessment: None,
        call: None,
    };
    EvaluationReport {
        cases: (0..).zip(verdicts).map(case).collect(),
        isolation: Isolation::Full,
        interpreter: "CPython 3.11.7".to_owned(),
        busy_ms: 1,
        audit: Audit::default(),
        reused: false,
    }
}

#[tokio::test]
async fn unusable_report_is_an_infrastructure_error() {
    let bench = bench();
    let good = report(&[Verdict::Accepted, Verdict::WrongAnswer]).to_bytes();
    let stored = Payload::Blob(bench.service.blobs.put(&good).unwrap());
    let missing = Payload::Blob(Digest::of(b"missing"));
    let unreadable = Payload::Inline(Bytes::from_static(b"\xff\xff"));
    let disagrees =
        "the worker's report says that 1 of 2 cases passed, but its result says that 2 of 2 cases passed";
    for (report, passed, expected) in [
        (Payload::Inline(good.clone()), 1, None),
        (stored, 1, None),
        (missing, 1, Some("cannot fetch the worker's report: blob ")),
        (unreadable, 1, Some("cannot read the worker's report: ")),
        (Payload::Inline(good), 2, Some(disagrees)),
    ] {
        let msg = WorkerMsg::Result {
            job: grant(1, Vec::new()).job,
            lease: LeaseId { epoch: 1, seq: 1 },
            result: JobResult::Evaluated {
                report,
                passed,
                total: 2,
                busy_ms: 1,
                internal_error: None,
                audit: Audit::default(),
            },
        };
        let Ok(WorkerMsg::Result {
            result: JobResult::Evaluated { internal_error, .. },
            ..
        }) = bench.kept(msg).await
        else {
            panic!("the result is an evaluation");
        };
        match (&internal_error, expected) {
            (None, None) => {}
            (Some(found), Some(expected)) if found.starts_with(expected) => {}
            _ => panic!("{internal_error:?}, expected {expected:?}"),
        }
    }
}
