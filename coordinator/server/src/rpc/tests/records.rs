//! Tests that every worker message fits in its record, and that unusable evaluation reports are detected.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use roundhouse_core::record::{
    EvaluationSubject, LAST_FAILURE_CHARS_MAX, ROOMS_MAX, RunRecord, RunTotals, StoredCancelCause, UserPause,
    WORKER_NAME_BYTES_MAX, WindowDecrease,
};
use roundhouse_proto::wire::{NAME_MAX_BYTES, NOTES_MAX, PARAMETERS_MAX_BYTES, REASON_MAX_BYTES};
use roundhouse_proto::{
    Audit, CancelCause, CaseResult, Clip, Isolation, MethodCrash, MethodEnding, Remark, ReportedModel,
    Verdict,
};
use roundhouse_tests::fuzz::fuzz;

use super::*;

/// Characters that take more bytes in a record than on the wire.
const CHARACTERS: [char; 7] = ['x', '"', '\\', '\n', '\u{1}', 'é', '\u{1f980}'];

/// Returns random text, up to the maximum length allowed on the wire.
fn text() -> impl Strategy<Value = String> {
    let character = || select(&CHARACTERS);
    let patterns = prop_oneof![vec(character(), 1), vec(character(), 2..16)];
    (select(&[0, 20, 600, REASON_MAX_BYTES]), patterns).prop_map(|(most, pattern)| {
        let (mut text, mut characters) = (String::new(), pattern.into_iter().cycle());
        while text.len() + 4 <= most {
            text.extend(characters.next());
        }
        text
    })
}

fn texts() -> impl Strategy<Value = Vec<String>> {
    (select(&[0, 1, 40, NOTES_MAX]), text()).prop_map(|(n, text)| vec![text; n])
}

fn remarks() -> impl Strategy<Value = Vec<Remark>> {
    let remark_about = |(index, text): (usize, String)| match index % 2 {
        0 => Remark::other(text),
        _ => Remark::UnknownFinish { reason: text },
    };
    texts().prop_map(move |texts| texts.into_iter().enumerate().map(remark_about).collect())
}

fn payload() -> impl Strategy<Value = Payload> {
    // Use only a few distinct lengths, so that few blobs are written to disk.
    let lengths = select(&[0, 300, 1_000, 1_024, 1_400, 40_000]);
    (lengths, select(b"x\"\xff")).prop_map(|(n, byte)| Payload::Inline(vec![byte; n].into()))
}

fn payloads<const N: usize>() -> impl Strategy<Value = [Payload; N]> {
    proptest::array::uniform(payload())
}

fn event() -> impl Strategy<Value = SessionEvent> {
    let most = u64::from(u32::MAX);
    let parameters = (
        select(&[0, 340, 690, PARAMETERS_MAX_BYTES]),
        select(&["x", "\"", "\u{1}"]),
        option::of(select(&[1, 75, 160, NAME_MAX_BYTES])),
    );
    let answer = (parameters, option::of(payload()), payloads(), remarks());
    let answer = answer.prop_map(
        move |((n, character, name_n), system, [prompt, reply, reasoning], remarks)| SessionEvent::Said {
            reused: false,
            parameters: character.repeat(n),
            system,
            speaker: Speaker::Analyst,
            round: u32::MAX,
            ask: u32::MAX,
            prompt,
            reply,
            reasoning: Some(reasoning),
            finish: FinishReason::ContentFilter,
            usage: Some(Usage {
                input: most,
                cached_input: most,
                cache_write: most,
                output: most,
                reasoning: most,
            }),
            duration_ms: u64::MAX,
            remarks,
            unaccounted: u32::MAX,
            exchange: (n % 2 == 1).then(|| Digest::compute(b"exchange")),
            role: None,
            paid_by: None,
            estimated_tokens: None,
            answered_by: name_n.map(|n| {
                let [replica, model, root, parent, weight_version, system_fingerprint] =
                    [character; 6].map(|text| text.repeat(n));
                Box::new(ReportedModel {
                    replica,
                    model,
                    root,
                    parent,
                    weight_version,
                    system_fingerprint,
                })
            }),
        },
    );
    let test_request = payload().prop_map(|program| SessionEvent::TestRequest {
        round: u32::MAX,
        program,
        cases: Digest::compute(b"cases"),
        cases_n: u32::MAX,
        full_output: false,
    });
    let round_end =
        payloads().prop_map(
            |[code, report, tests_raw, tests_used, program]| SessionEvent::RoundEnd {
                round: u32::MAX,
                code,
                report,
                tests_raw,
                tests_used: Some(tests_used),
                program: Some(program),
                passed: Some(false),
                gave_up: Some(StopReason::ContextLimit),
            },
        );
    let finished = (payload(), texts(), remarks()).prop_map(|(program, patched, notes)| {
        SessionEvent::Finished(GenerationOutcome {
            program: Some(program),
            stop_reason: StopReason::ContextLimit,
            patched,
            notes,
            unaccounted: u32::MAX,
        })
    });
    let method_ended = (text(), payloads()).prop_map(|(refusal, [log, tests])| {
        SessionEvent::MethodEnded(MethodEnding {
            refused: u32::MAX,
            refusal,
            is_shut_out: false,
            crash: Some(MethodCrash { log, tests }),
            interrupted_log: None,
        })
    });
    prop_oneof![test_request, round_end, finished, answer, method_ended]
}

/// Returns the largest possible job record with this outcome.
fn settled(
    mut last_failure: String,
    kind: JobKind,
    subject: Option<EvaluationSubject>,
    outcome: JobOutcome,
) -> StoreWrite {
    cut(&mut last_failure);
    let history = match subject {
        // Only sessions have a lease history.
        None => fullest_history(),
        Some(_) => LeaseHistory::default(),
    };
    StoreWrite::Job(JobRecord {
        replica: None,
        worker_name: Some("\"".repeat(WORKER_NAME_BYTES_MAX)),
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
async fn long_parameters_force_other_values_into_blobs() {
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
            exchange: None,
            role: None,
            paid_by: None,
            estimated_tokens: None,
            answered_by: None,
        };
        let (job, lease) = (grant(1, Vec::new()).job, LeaseId { epoch: 1, seq: 1 });
        let msg = WorkerMsg::Session {
            job,
            lease,
            seq: 1,
            event,
        };
        let Ok(WorkerMsg::Session { mut event, .. }) = bench.kept(msg).await else {
            panic!("expected a session event");
        };
        let inline = event
            .payloads_mut()
            .into_iter()
            .map(|text| matches!(text, Payload::Inline(_)));
        assert_eq!(Vec::from_iter(inline), [is_inline; 3]);
    }
}

#[test]
fn any_worker_message_can_be_stored() {
    let bench = bench();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let keep = |msg| runtime.block_on(bench.kept(msg)).unwrap();
    let job = grant(1, Vec::new()).job;
    let lease = LeaseId { epoch: 1, seq: 1 };
    fuzz(
        625,
        &(event(), text(), text()),
        |(event, message, last_failure)| {
            let msg = WorkerMsg::Session {
                job,
                lease,
                seq: 1,
                event,
            };
            let WorkerMsg::Session { event, .. } = keep(msg) else {
                panic!("expected a session event");
            };
            let mut writes = vec![StoreWrite::Session(SessionRecord {
                job,
                seq: u64::MAX,
                at_ms: u64::MAX,
                sender: event
                    .depends_on_host()
                    .then(|| "\"".repeat(WORKER_NAME_BYTES_MAX)),
                caller: None,
                event: event.clone(),
            })];
            match event {
                SessionEvent::Finished(outcome) => {
                    let outcome = JobOutcome::Generated(outcome);
                    writes.push(settled(last_failure, JobKind::Generate, None, outcome));
                }
                SessionEvent::TestRequest {
                    program,
                    cases,
                    cases_n,
                    ..
                } => {
                    let kind = JobKind::RoundTests {
                        round: u32::MAX,
                        program: Digest::compute(b"program"),
                    };
                    let subject = Some(EvaluationSubject {
                        program,
                        cases,
                        cases_n,
                    });
                    let failure = Failure::new(FailureClass::InfraFatal, message);
                    let result = JobResult::Failed {
                        failure,
                        unaccounted: 0,
                    };
                    let WorkerMsg::Result {
                        result: JobResult::Failed { failure, .. },
                        ..
                    } = keep(WorkerMsg::Result { job, lease, result })
                    else {
                        panic!("expected a failure");
                    };
                    writes.push(settled(last_failure, kind, subject, JobOutcome::Error(failure)));
                }
                SessionEvent::Said { .. }
                | SessionEvent::CallsInFlight { .. }
                | SessionEvent::FilesRead { .. }
                | SessionEvent::MethodEnded(_)
                | SessionEvent::RoundEnd { .. } => {}
            }
            MemoryStore::new().commit(&writes).unwrap();
        },
    );
}

#[test]
fn largest_run_record_fits() {
    let name = "\u{1}".repeat(NAME_MAX_BYTES);
    let reason = "\u{1f980}".repeat(REASON_CHARS_MAX);
    let pause = UserPause {
        by: name.clone(),
        reason: reason.clone(),
    };
    // A cancelled run is not paused.
    for (cancelled, pause) in [(Some(reason), None), (None, Some(pause))] {
        let record = run_record(&name, cancelled, pause);
        MemoryStore::new().commit(&[StoreWrite::Run(record)]).unwrap();
    }
}

#[test]
fn run_record_with_long_model_names_fits() {
    let most = u64::MAX;
    let usage = Usage {
        input: most,
        cached_input: most,
        cache_write: most,
        output: most,
        reasoning: most,
    };

    for name_bytes in [64, NAME_MAX_BYTES] {
        // Each speaker may have a model of its own.
        let models = ["a", "c", "t"].map(|letter| letter.repeat(name_bytes));
        let mut record = run_record(
            &"x".repeat(NAME_MAX_BYTES),
            Some("x".repeat(REASON_CHARS_MAX)),
            None,
        );
        record.totals = Some(Box::new(RunTotals {
            usage,
            unpriced: models.clone().map(|model| (model, usage)).into(),
            ..RunTotals::default()
        }));
        for _ in 0..ROOMS_MAX {
            record.add_decrease(WindowDecrease {
                at_ms: u32::MAX.into(),
                model: models[0].clone(),
                calls: u32::MAX,
            });
        }

        MemoryStore::new().commit(&[StoreWrite::Run(record)]).unwrap();
    }
}

/// Returns a large record whose endpoint and interpreter have this `name`.
fn run_record(name: &str, cancelled: Option<String>, pause: Option<UserPause>) -> RunRecord {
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
        repeated_unix_us: Some(i64::MAX),
        comparisons: Some(Digest::compute(b"comparisons")),
        library_lists: vec![Digest::compute(b"numpy"); roundhouse_core::record::LIBRARY_LISTS_MAX],
        continued_group: None,
        totals: cancelled.is_some().then(Box::default),
        owner: None,
        run: RunId(Uuid::from_u128(1)),
        spec: Digest::compute(b"spec"),
        first_grant_ms: Some(u64::MAX),
        generation_slots: u32::MAX,
        evaluation_slots: u32::MAX,
        cores: u32::MAX,
        finished: None,
        cancelled,
        cancel_cause: Some(StoredCancelCause::Known(CancelCause::Replaced)),
        endpoint: Some(name.to_owned()),
        interpreter: Some(name.to_owned()),
        priority: i8::MIN,
        pause,
        budget: Some(roundhouse_core::limits::pricing::RunBudget {
            micros: Some(u64::MAX),
            tokens: Some(u64::MAX),
        }),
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
        uncopied: None,
        is_unofficial: false,
    };
    EvaluationReport {
        cases: (0..).zip(verdicts).map(case).collect(),
        missing_layers: Vec::new(),
        unsupported: Vec::new(),
        points: None,
        isolation: Isolation::Full,
        interpreter: "CPython 3.11.7".to_owned(),
        busy_ms: 1,
        audit: Audit::default(),
        reused: false,
    }
}

#[tokio::test]
async fn unusable_report_is_infrastructure_error() {
    let bench = bench();
    let good = report(&[Verdict::Accepted, Verdict::WrongAnswer]).to_bytes();
    let stored = Payload::Blob(bench.service.blobs.put(&good).unwrap());
    let missing = Payload::Blob(Digest::compute(b"missing"));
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
            panic!("expected an evaluation");
        };
        match (&internal_error, expected) {
            (None, None) => {}
            (Some(found), Some(expected)) if found.starts_with(expected) => {}
            _ => panic!("{internal_error:?}, expected {expected:?}"),
        }
    }
}

#[test]
fn long_list_of_remarks_loses_only_free_text() {
    let wordy = Remark::other("x".repeat(500));
    let mut remarks = vec![wordy.clone(); 10];
    remarks.push(Remark::ExceededLimit);

    cut_remarks(&mut remarks, 1_920);

    assert_eq!(
        remarks,
        [wordy.clone(), wordy.clone(), wordy, Remark::ExceededLimit]
    );
}
