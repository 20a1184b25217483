//! End-to-end session tests with scripted answers. They check the exact messages sent and the events stored.
//!
//! The expected messages are in `golden/`. Set `UPDATE_GOLDEN=1` to regenerate them, then review the diff.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod functions;
mod methods;
mod narrow;
pub(super) mod scripted;
mod tester_modes;
mod untested_rounds;

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use roundhouse_proto::{Failure, FailureClass, GenerationMethod, ReferenceMaterial, Verdict};
use strum::VariantArray;

use self::scripted::*;
use super::*;
use crate::generate::driver::{SessionPort, run_session};
use crate::generate::reference::ReferenceModel;
use crate::llm::{CallError, LanguageModel, MessageRole, SessionInterruption};

#[test]
fn messages_match_golden_files() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/generate/golden");
    for (name, script) in scripts() {
        let path = golden.join(format!("{name}.txt"));
        let written = written(&held(&script));
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&path, &written).unwrap();
        }
        let expected = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(
            written == expected,
            "messages of {name} differ from {}:\n{written}",
            path.display()
        );
    }
}

#[test]
fn resumed_session_matches_uninterrupted_session() {
    for (name, script) in scripts() {
        let whole = held(&script);
        let reports: Vec<(u32, Digest, EvaluationReport)> = whole
            .tests
            .iter()
            .map(|tests| {
                (
                    tests.round,
                    Digest::compute(tests.program.as_bytes()),
                    script.report(tests),
                )
            })
            .collect();
        for stored in 0..=whole.events.len() {
            let events = &whole.events[..stored];
            let is_response = |event: &&SessionEvent| matches!(event, SessionEvent::Said { .. });
            let response_count = events.iter().filter(is_response).count();
            // Giving up has no event of its own. Only its consequences are recorded as events.
            let gave_up = matches!(script.answers.get(response_count), Some(ScriptedAnswer::None(_)))
                && !matches!(events.last(), Some(SessionEvent::Said { .. }));
            let given = response_count + usize::from(gave_up);
            let is_round_end = |event: &&SessionEvent| matches!(event, SessionEvent::RoundEnd { .. });
            let reported_n = events.iter().filter(is_round_end).count().min(reports.len());
            // The last round's report may or may not have arrived before the worker was lost.
            for reports in [&reports[..reported_n], &reports[..]] {
                let blobs: BTreeMap<Digest, Bytes> = blobs_of(events);
                let stored_events: Vec<SessionEvent> = events.iter().map(as_blobs).collect();
                assert_eq!(blobs_needed(&stored_events).len(), response_count);
                let session = GenerationSession::resume(
                    script.task(),
                    prompts(),
                    &stored_events,
                    |digest| blobs.get(&digest).cloned(),
                    reports,
                )
                .unwrap_or_else(|error| panic!("{name} after {stored} events: {error:?}"));
                let rest = proceed(session, &script, given);
                assert_eq!(rest.calls, whole.calls[given..], "{name} after {stored} events");
                assert_eq!(
                    rest.events,
                    whole.events[stored..],
                    "{name} after {stored} events"
                );
            }
        }
    }
}

/// Returns the event with its prompt and reply replaced by blob references, as is done for long texts.
fn as_blobs(event: &SessionEvent) -> SessionEvent {
    let mut event = event.clone();
    if let SessionEvent::Said { prompt, reply, .. } = &mut event {
        *prompt = Payload::Blob(prompt.digest());
        *reply = Payload::Blob(reply.digest());
    }
    event
}

fn blobs_of(events: &[SessionEvent]) -> BTreeMap<Digest, Bytes> {
    let reply = |event: &SessionEvent| match event {
        SessionEvent::Said {
            reply: Payload::Inline(bytes),
            ..
        } => Some((Digest::compute(bytes), bytes.clone())),
        _ => None,
    };
    events.iter().filter_map(reply).collect()
}

#[test]
fn messages_share_a_prefix_and_alternate_roles() {
    for (name, script) in scripts() {
        let held = held(&script);
        let first = &held.calls[0].messages[0].content;
        let shared = first.find("Your part:").unwrap_or_else(|| {
            let is_alone = held.calls.iter().all(|call| call.speaker == Speaker::Coder);
            assert!(is_alone, "{name}: only a coder working alone has no role section");
            first.len()
        });
        for call in &held.calls {
            assert!(call.messages[0].content.starts_with(&first[..shared]), "{name}");
            let statements: usize = call
                .messages
                .iter()
                .map(|message| message.content.matches(script.statement()).count())
                .sum();
            assert_eq!(statements, 1, "{name}");
            for (place, message) in call.messages.iter().enumerate() {
                let expected = if place % 2 == 0 {
                    MessageRole::User
                } else {
                    MessageRole::Assistant
                };
                assert_eq!(message.role, expected, "{name}");
                assert!(!message.content.trim().is_empty(), "{name}");
            }
            assert_eq!(call.messages.len() % 2, 1, "{name}");
        }
    }
}

#[test]
fn sessions_end_with_expected_reason_and_program() {
    let right = Some("def main():\n    print(int(input()) + 1)\nmain()\n".to_owned());
    let right_too = Some("def main():\n    print(1 + int(input()))\nmain()\n".to_owned());
    let wrong = Some("def main():\n    print(int(input()))\nmain()\n".to_owned());
    let expected = [
        ("pass_at_once", StopReason::Passed, &right),
        ("repair", StopReason::Passed, &right),
        ("tester_wrong_then_unchanged", StopReason::Unchanged, &right),
        ("no_code_then_asked_again", StopReason::RoundLimit, &right),
        ("no_cases", StopReason::NoCases, &right),
        ("truncated", StopReason::Truncated, &right),
        ("context_limit", StopReason::ContextLimit, &right),
        ("public_and_cases", StopReason::Disputed, &right_too),
        ("public_without_cases", StopReason::Passed, &right),
        ("review", StopReason::Passed, &right),
        ("review_without_verdict", StopReason::RoundLimit, &right_too),
        ("final_public", StopReason::RoundLimit, &right),
        ("final_public_of_a_review", StopReason::Budget, &right),
    ];
    for (name, reason, program) in expected {
        let held = held(&script(name));
        assert_eq!(
            (held.outcome().stop_reason, &held.program()),
            (reason, program),
            "{name}"
        );
        assert_eq!(held.outcome().patched, ["main()"], "{name}");
    }
    let mut session = script("no_code_then_asked_again");
    session.answers.truncate(5);
    session.answers.extend([Reply("", STOP), Reply("nothing", STOP)]);
    let held = held(&session);
    assert_eq!(
        (held.outcome().stop_reason, held.program()),
        (StopReason::NoCode, wrong)
    );
}

#[test]
fn each_round_ends_with_its_test_report() {
    let report_prefix = "The compilation output of the preceding code is: ";
    let repair = held(&script("repair"));
    assert_eq!(
        repair.rounds(),
        [
            (
                0,
                format!(
                    "{report_prefix}Test Case 1 Failed:\n  Status: WA\n  Input:\n5\n  Expected:\n6\n  Actual Output:\n5\n\n\
                     Test Case 2 Failed:\n  Status: WA\n  Input:\n0\n  Expected:\n1\n  Actual Output:\n0"
                ),
                TWO_CASES.trim_end().to_owned() + "\n"
            ),
            (
                1,
                format!("{report_prefix}Code Test Passed."),
                NEXT_CASE.to_owned()
            ),
        ]
    );
    assert_eq!(repair.tests[1].cases.cases.len(), 3, "earlier cases run again");
    let message = &repair.calls[3].messages[2].content;
    assert!(
        message.contains(&repair.rounds()[0].1),
        "the coder sees the report as stored"
    );
    assert_eq!(
        held(&script("no_code_then_asked_again")).rounds()[1].1,
        "No test ran: the round limit was reached."
    );
    assert_eq!(
        held(&script("tester_wrong_then_unchanged")).rounds()[1].1,
        "No test ran: the program is the one of the round before."
    );
}

#[test]
fn unusable_answers_are_recorded_in_notes() {
    assert_eq!(
        Remark::texts(&held(&script("no_code_then_asked_again")).outcome().notes),
        [
            "analyst, round 0: empty plan, asked again",
            "coder, round 0: no program, asked again",
            "coder, round 1: no program, asked again",
        ]
    );
    assert_eq!(
        Remark::texts(&held(&script("no_cases")).outcome().notes),
        [
            "tester, round 0: no usable case, asked again",
            "tester, round 0: no usable case again",
        ]
    );
}

#[test]
fn single_round_runs_no_tests() {
    let held = held(&Script::new(1, &[Reply(PLAN, STOP), Reply(RIGHT, STOP)], &[]));
    assert_eq!(held.tests, []);
    assert_eq!(held.outcome().stop_reason, StopReason::RoundLimit);
    assert_eq!(held.rounds().len(), 1);
}

#[test]
fn refusal_ends_session_with_partial_results() {
    let filter = FinishReason::ContentFilter;
    let first = held(&Script::new(
        2,
        &[Reply("", filter), Reply("I will not.", filter)],
        &[],
    ));
    assert_eq!(
        (first.outcome().stop_reason, first.program()),
        (StopReason::Refused, None)
    );
    assert_eq!(first.rounds(), []);
    let tester = held(&Script::new(
        2,
        &[Reply(PLAN, STOP), Reply(RIGHT, STOP), Reply("", filter)],
        &[],
    ));
    assert_eq!(tester.outcome().stop_reason, StopReason::Refused);
    assert_eq!(tester.rounds().len(), 1);
}

#[test]
fn reasoning_is_stored_but_never_resent() {
    let cases = "<think>\nlet me see\n</think>\nInput: 5\nOutput: 6\n";
    let script = Script::new(
        3,
        &[
            Reply(PLAN, STOP),
            Reply(WRONG, STOP),
            Reply(cases, STOP),
            Reply(RIGHT, STOP),
            Reply(NEXT_CASE, STOP),
        ],
        &[&[Some("5")], &[None, None]],
    );
    let held = held(&script);
    assert!(!written(&held).contains("let me see"));
    let reasoning = held.events.iter().find_map(|event| match event {
        SessionEvent::Said { reasoning, .. } => reasoning.as_ref().map(text),
        _ => None,
    });
    assert_eq!(reasoning, Some("let me see".to_owned()));
}

#[test]
fn mismatched_events_are_reported_by_index() {
    let script = script("repair");
    let whole = held(&script);
    let resume = |events: &[SessionEvent], script: &Script| {
        let error = GenerationSession::resume(script.task(), prompts(), events, |_| None, &[]).unwrap_err();
        Failure::from(error).message
    };
    let mut swapped = whole.events[..2].to_vec();
    swapped.swap(0, 1);
    assert_eq!(
        resume(&swapped, &script),
        "replay event 0 of the session: the coder's reply in round 0, call 0 was stored where \
         the analyst's reply in round 0, call 0 would follow"
    );
    let mut other_prompt = whole.events[..2].to_vec();
    if let SessionEvent::Said { prompt, .. } = &mut other_prompt[1] {
        *prompt = Payload::text("other");
    }
    assert_eq!(
        resume(&other_prompt, &script),
        "replay event 1 of the session: the prompt stored with the coder's reply in round 0, call 0 \
         is not the one that this worker's templates give"
    );
    assert_eq!(
        resume(&[as_blobs(&whole.events[0])], &script),
        "replay event 0 of the session: the text of the analyst's reply in round 0, call 0 is missing"
    );
    assert_eq!(
        resume(&whole.events[..5], &script),
        "replay event 4 of the session: the report on the tests of round 0 is missing"
    );
    let mut other_program = whole.events[..4].to_vec();
    if let SessionEvent::TestRequest { program, .. } = &mut other_program[3] {
        *program = Payload::text("other");
    }
    assert_eq!(
        resume(&other_program, &script),
        "replay event 3 of the session: the test request of round 0 was stored with other contents \
         than follow from the events before it"
    );
    let mut too_long = held(&Script::new(1, &[Reply(PLAN, STOP), Reply(RIGHT, STOP)], &[])).events;
    too_long.push(whole.events[0].clone());
    assert_eq!(
        resume(&too_long, &Script::new(1, &[], &[])),
        "replay event 4 of the session: the analyst's reply in round 0, call 0 was stored where nothing would follow"
    );
}

#[test]
fn zero_max_rounds_is_rejected() {
    let mut task = script("repair").task();
    task.settings.max_rounds = 0;
    assert!(matches!(
        GenerationSession::begin(task, prompts()),
        Err(SessionError::NoRounds)
    ));
}

/// A fake coordinator that hard-codes the results of the known programs.
#[derive(Default)]
pub(super) struct FakePort {
    pub(super) events: Vec<SessionEvent>,
    blobs: Vec<Digest>,
    judged: Vec<(u32, Verdict)>,
    broken: bool,
}

impl SessionPort for FakePort {
    type Error = SessionInterruption;

    async fn store(&mut self, event: SessionEvent, blobs: Vec<Bytes>) -> Result<(), SessionInterruption> {
        self.blobs.extend(blobs.iter().map(|blob| Digest::compute(blob)));
        if let SessionEvent::TestRequest { cases, .. } = &event {
            assert_eq!(self.blobs.last(), Some(cases), "the cases are stored first");
        }
        self.events.push(event);
        Ok(())
    }

    async fn tests(&mut self, tests: &RoundTests) -> Result<EvaluationReport, SessionInterruption> {
        let (round, program, cases) = (
            tests.round,
            Digest::compute(tests.program.as_bytes()),
            &tests.cases,
        );
        let requested = self.events.last();
        assert!(
            matches!(requested, Some(SessionEvent::TestRequest { program: stored, .. })
            if stored.digest() == program)
        );
        let is_wrong = program == Digest::compute(b"print(\"deliberately wrong\")\n");
        let wrong = vec![is_wrong.then_some("deliberately wrong\n"); cases.cases.len()];
        let mut report = report(&wrong);
        if self.broken {
            report
                .cases
                .iter_mut()
                .for_each(|case| case.verdict = Verdict::InternalError);
        }
        self.judged.push((round, report.cases[0].verdict));
        Ok(report)
    }
}

fn reference() -> ReferenceModel {
    reference_tester(TesterMode::Cases)
}

fn reference_tester(tester: TesterMode) -> ReferenceModel {
    let material = ReferenceMaterial {
        program: Some("print(int(input()) + 1)\n".to_owned()),
        cases: vec![case("1\n", "2\n"), case("Input:\n```\n", "### Test 1\n")],
    };
    ReferenceModel::new(material, &settings(3, tester), true)
}

fn reference_session(max_rounds: u32) -> GenerationSession {
    GenerationSession::begin(Script::new(max_rounds, &[], &[]).task(), prompts()).unwrap()
}

fn outcome(port: &FakePort) -> (StopReason, Option<String>) {
    match port.events.last() {
        Some(SessionEvent::Finished(outcome)) => (outcome.stop_reason, outcome.program.as_ref().map(text)),
        other => panic!("the session ended with {other:?}"),
    }
}

#[tokio::test]
async fn reference_model_passes_in_the_second_round() {
    let mut port = FakePort::default();
    run_session(reference_session(3), &reference(), &mut port)
        .await
        .unwrap();
    assert_eq!(port.judged, [(0, Verdict::WrongAnswer), (1, Verdict::Accepted)]);
    let right = Some("print(int(input()) + 1)\n".to_owned());
    assert_eq!(outcome(&port), (StopReason::Passed, right.clone()));
    let mut port = FakePort::default();
    run_session(reference_session(2), &reference(), &mut port)
        .await
        .unwrap();
    assert_eq!(outcome(&port), (StopReason::RoundLimit, right));
    assert!(
        port.events
            .iter()
            .all(|event| !matches!(event, SessionEvent::Said { usage: Some(_), .. }))
    );
}

#[tokio::test]
async fn reference_model_always_yields_reference_program() {
    let right = Some("print(int(input()) + 1)\n".to_owned());
    for &method in GenerationMethod::VARIANTS {
        for &tester in TesterMode::VARIANTS {
            for (max_rounds, has_public) in [(1, true), (2, true), (3, true), (3, false)] {
                let mut task = Script::new(max_rounds, &[], &[])
                    .with_method(method)
                    .with_tester(tester)
                    .task();
                if !has_public {
                    task.public_cases = TestSet::default();
                }
                let material = ReferenceMaterial {
                    program: right.clone(),
                    cases: vec![case("1\n", "2\n")],
                };
                let model = ReferenceModel::new(material, &task.settings, has_public);
                let mut port = FakePort::default();
                let session = GenerationSession::begin(task, prompts()).unwrap();
                run_session(session, &model, &mut port).await.unwrap();
                let name = (method.as_ref(), tester.as_ref(), max_rounds, has_public);
                assert_eq!(outcome(&port).1, right, "{name:?}");
            }
        }
    }
}

#[tokio::test]
async fn reference_model_passes_review_in_second_round() {
    let mut port = FakePort::default();
    let task = Script::new(3, &[], &[]).with_tester(TesterMode::Review).task();
    let session = GenerationSession::begin(task, prompts()).unwrap();
    run_session(session, &reference_tester(TesterMode::Review), &mut port)
        .await
        .unwrap();
    assert_eq!(port.judged, []);
    let right = Some("print(int(input()) + 1)\n".to_owned());
    assert_eq!(outcome(&port), (StopReason::Passed, right));
}

#[tokio::test]
async fn wrong_program_is_final_without_reference_solution() {
    let mut port = FakePort::default();
    let material = ReferenceMaterial {
        program: None,
        cases: vec![case("1\n", "2\n")],
    };
    let model = ReferenceModel::new(material, &settings(3, TesterMode::Cases), true);
    run_session(reference_session(3), &model, &mut port)
        .await
        .unwrap();
    let wrong = Some("print(\"deliberately wrong\")\n".to_owned());
    assert_eq!(outcome(&port), (StopReason::NoCode, wrong));
}

#[tokio::test]
async fn report_without_verdicts_is_an_infrastructure_error() {
    let mut port = FakePort {
        broken: true,
        ..FakePort::default()
    };
    let failure = run_session(reference_session(3), &reference(), &mut port)
        .await
        .unwrap_err();
    assert_eq!(
        failure,
        Failure::new(FailureClass::InfraRetry, "no case of round 0 could be judged").into()
    );
}

#[test]
fn session_future_implements_send() {
    fn moves<T: Send>(_: T) {}
    let (model, mut port) = (reference(), FakePort::default());
    moves(run_session(reference_session(2), &model, &mut port));
}

#[test]
fn unjudged_cases_produce_a_note_not_a_failure() {
    let mut session = GenerationSession::begin(script("repair").task(), prompts()).unwrap();
    for text in [PLAN, RIGHT, TWO_CASES] {
        let reply = ModelReply {
            parameters: String::new(),
            reused: false,
            earlier: None,
            answered_by: None,
            text: text.to_owned(),
            reasoning: None,
            usage: None,
            finish: STOP,
            remarks: Vec::new(),
            unaccounted: 0,
            tool_calls: Vec::new(),
        };
        session.answer(reply, 1).unwrap();
    }
    let mut report = report(&[None, Some("7")]);
    report.cases[1].verdict = Verdict::InternalError;
    session.tested(&report).unwrap();
    let last = std::iter::from_fn(|| session.take_unstored()).last();
    let Some(SessionEvent::Finished(outcome)) = last else {
        panic!("the session ended with {last:?}");
    };
    assert_eq!(outcome.stop_reason, StopReason::Passed);
    assert_eq!(
        Remark::texts(&outcome.notes),
        ["tests, round 0: cases that could not be judged: 1"]
    );
}

/// A model that fails every call with the given error.
struct FailingModel(CallError);

impl LanguageModel for FailingModel {
    async fn call(&self, _: &ModelCall) -> Result<ModelReply, CallError> {
        Err(self.0.clone())
    }
}

#[tokio::test]
async fn spent_budget_ends_session_but_errors_interrupt_it() {
    let mut port = FakePort::default();
    run_session(
        reference_session(2),
        &FailingModel(CallError::BudgetReached),
        &mut port,
    )
    .await
    .unwrap();
    assert_eq!(outcome(&port), (StopReason::Budget, None));

    let mut port = FakePort::default();
    let model = FailingModel(CallError::ContextLimit {
        message: "too long".to_owned(),
        unaccounted: 3,
    });
    let ended = run_session(reference_session(2), &model, &mut port).await;
    assert!(
        matches!(ended, Err(SessionInterruption::Failed { unaccounted: 3, .. })),
        "{ended:?}"
    );
    assert_eq!(port.events, []);

    let failure = Failure::new(FailureClass::Model, "connection refused");
    let mut port = FakePort::default();
    let model = FailingModel(CallError::Interrupted(SessionInterruption::Failed {
        failure: failure.clone(),
        unaccounted: 2,
    }));
    let broken_off = SessionInterruption::Failed {
        failure,
        unaccounted: 2,
    };
    assert_eq!(
        run_session(reference_session(2), &model, &mut port).await,
        Err(broken_off)
    );
    assert_eq!(port.events, []);
}
