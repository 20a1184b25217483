//! Tests of unanswered calls that may have been billed, and of the notes that workers attach to calls.

use std::sync::Arc;

use roundhouse_core::record::{EndedLease, JobOutcome, JobRecord, LeaseHistory, StoreWrite};
use roundhouse_core::run::RunSpec;
use roundhouse_core::{CoordinatorTimeouts, Event, LinkId, ProgressEvent};
use roundhouse_proto::link::{JobResult, WorkerMsg};
use roundhouse_proto::{
    FailureClass, GenerationOutcome, LeaseId, Notice, Remark, Role, SessionEvent, StopReason, Usage,
};

use crate::expected::*;
use crate::spec::*;

/// Starts a coordinator without a grace period. Worker 1 holds the only session, on link 1 under lease 1.
fn serving(spec: &Arc<RunSpec>) -> TestBench {
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(spec));
    bench.join_as(1, local(1, 1));
    bench
}

fn with_ended(ended: &[EndedLease]) -> LeaseHistory {
    LeaseHistory {
        ended: ended.to_vec(),
        ..LeaseHistory::default()
    }
}

/// Returns two counts of the unaccounted calls: the summary's and the run view's.
fn unaccounted(bench: &TestBench) -> (u32, u32) {
    let of_sessions = bench.summary().problems.iter().map(|p| p.calls_unaccounted).sum();
    (of_sessions, bench.view().unaccounted_call_count)
}

fn remarked(problem: u32, round: u32, made: &[&str]) -> SessionEvent {
    let mut event = coder_reply(problem, round);
    if let SessionEvent::Said { remarks, .. } = &mut event {
        *remarks = made.iter().map(|remark| Remark::other(*remark)).collect();
    }
    event
}

fn usage(input: u64, output: u64) -> Usage {
    Usage {
        input,
        output,
        ..Usage::default()
    }
}

#[test]
fn losing_a_worker_records_an_unaccounted_call() {
    let mut bench = serving(&paid(1, |_| {}));
    bench.on(started_at(1, lease(1)));
    let back = JobRecord {
        calls_unaccounted: 1,
        history: with_ended(&[ended(lease(1), 0, true)]),
        ..requeued(session_job(1), 1, 1)
    };
    bench.expect(
        lost(1),
        &[StoreWrite::Job(back)],
        &[retried(1, generate(1), "its worker was lost")],
    );
    assert_eq!(unaccounted(&bench), (1, 1));
}

#[test]
fn call_becomes_unaccounted_after_grace_period() {
    let spec = paid(1, |_| {});
    let mut bench = TestBench::with(CoordinatorTimeouts {
        grace_gen_ms: 1_000,
        grace_eval_ms: 1_000,
        ..CoordinatorTimeouts::default()
    });
    bench.on(submitted(&spec));
    bench.join_as(1, local(1, 1));
    bench.on(lost(1));
    assert_eq!(unaccounted(&bench), (0, 0));
    bench.pass(1_000);
    bench.on(Event::Ticked);
    assert_eq!(unaccounted(&bench), (1, 1));
}

#[test]
fn restarting_a_worker_leaves_its_call_unaccounted() {
    let mut bench = serving(&paid(1, |_| {}));
    bench.on(lost(1));
    bench.on(joined(2, next_process(local(1, 1))));
    bench.on(inventory(2, &[]));
    assert_eq!(unaccounted(&bench), (1, 1));
}

/// Restarts the worker of a session whose outbox has the first answer, which `stored` may have too.
fn restarted_after(stored: &[SessionEvent]) -> TestBench {
    let mut bench = TestBench::asking(&paid(1, |_| {}), 1);
    bench.sessions(1, lease(1), 1, stored);
    bench.on(lost(1));

    bench.on(joined(2, next_process(local(1, 1))));
    bench.on(inventory(2, &[running(generate(1), lease(1))]));
    bench.on(session(
        2,
        generate(1),
        lease(1),
        1,
        answer(1, 0, Some(usage(1, 1)), 0),
    ));
    bench.on(abandoned(2, lease(1)));
    bench
}

#[test]
fn answer_from_the_outbox_is_not_also_unaccounted() {
    let bench = restarted_after(&[]);
    assert_eq!((unaccounted(&bench), bench.view().call_count), ((0, 0), 1));
}

#[test]
fn call_may_have_followed_an_answer_that_the_outbox_repeats() {
    let bench = restarted_after(&[answer(1, 0, Some(usage(1, 1)), 0)]);
    assert_eq!((unaccounted(&bench), bench.view().call_count), ((1, 1), 1));
}

#[test]
fn session_awaiting_report_has_no_unaccounted_call() {
    let tests_of_round_0 = [answer(1, 0, Some(usage(1, 1)), 0), test_request(1, 0)];
    let next_round = [&tests_of_round_0[..], &[round_end(1, 0)]].concat();
    for (events, expected) in [
        (&tests_of_round_0[..1], 1),
        (&tests_of_round_0, 0),
        (&next_round, 1),
    ] {
        let mut bench = serving(&paid(1, |_| {}));
        bench.sessions(1, lease(1), 1, events);
        bench.on(lost(1));
        assert_eq!(unaccounted(&bench), (expected, expected), "{events:?}");
    }
}

#[test]
fn call_may_be_in_flight_after_test_report() {
    let mut bench = serving(&paid(1, |_| {}));
    bench.join(2, 2, 0, 1);
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    bench.on(result(2, tests(1, 0), lease(2), evaluated(round_report(1, 0), 2)));
    bench.on(lost(1));
    assert_eq!(unaccounted(&bench), (1, 1));
}

#[test]
fn unaccounted_calls_of_returned_session_are_counted() {
    let mut bench = serving(&paid(1, |_| {}));
    bench.on(given_back(1, lease(1), "the key is refused"));
    assert_eq!(unaccounted(&bench), (0, 0));
    bench.on(credit(1, Role::Gen, 1));
    let again = JobRecord {
        calls_unaccounted: 3,
        ..requeued(session_job(1), 2, 0)
    };
    let given_back = Event::Received {
        link: LinkId(1),
        msg: WorkerMsg::Nack {
            lease: lease(2),
            reason: "the key is refused".to_owned(),
            unaccounted: 3,
            is_outage: false,
            edited_file: None,
            small_context: None,
            needed_api: None,
        },
    };
    let effects = bench.on(given_back.clone());
    assert_eq!(effects.writes, [StoreWrite::Job(again)]);
    // The duplicate message refers to an invalid lease, so it is not counted.
    bench.on(given_back);
    assert_eq!(unaccounted(&bench), (3, 3));
}

#[test]
fn unaccounted_calls_of_finished_session_are_counted() {
    let mut bench = serving(&paid(1, |_| {}));
    let outcome = GenerationOutcome {
        stop_reason: StopReason::ContextLimit,
        unaccounted: 2,
        ..without_program()
    };
    let finished = SessionEvent::Finished(outcome);
    bench.on(session(1, generate(1), lease(1), 1, finished.clone()));
    bench.on(session(1, generate(1), lease(1), 1, finished));
    assert_eq!(unaccounted(&bench), (2, 2));
}

#[test]
fn exiting_worker_leaves_unaccounted_call_without_penalty() {
    let mut bench = serving(&paid(1, |_| {}));
    bench.on(started_at(1, lease(1)));
    let back = JobRecord {
        calls_unaccounted: 1,
        history: with_ended(&[ended(lease(1), 0, true)]),
        ..requeued(session_job(1), 1, 0)
    };
    let effects = bench.on(left(1));
    assert_eq!(effects.writes, [StoreWrite::Job(back)]);
    assert_eq!(unaccounted(&bench), (1, 1));
}

#[test]
fn cancelled_call_is_unaccounted() {
    let mut bench = serving(&paid(1, |_| {}));
    bench.on(cancel_run("too dear"));
    assert_eq!(unaccounted(&bench), (1, 1));
}

#[test]
fn call_is_counted_once_across_restarts() {
    let spec = paid(1, |_| {});
    let bench = serving(&spec).restart(&spec, 7);
    let counted = JobRecord {
        calls_unaccounted: 1,
        history: with_ended(&[ended(lease(1), 0, true)]),
        ..requeued(session_job(1), 1, 0)
    };
    assert_eq!(
        bench.batches.last(),
        Some(&vec![StoreWrite::Epoch(2), StoreWrite::Job(counted)])
    );
    let bench = bench.restart(&spec, 7);
    assert_eq!(bench.batches.last(), Some(&vec![StoreWrite::Epoch(3)]));
    assert_eq!(unaccounted(&bench), (1, 1));

    let mut bench = bench;
    bench.join_as(1, local(1, 1));
    let bench = bench.restart(&spec, 7);
    assert_eq!(unaccounted(&bench), (2, 2));
}

#[test]
fn restart_during_tests_adds_no_unaccounted_call() {
    let spec = paid(1, |_| {});
    let mut bench = serving(&spec);
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    let mut bench = bench.restart(&spec, 7);
    // The stored lease is removed too. Otherwise, a restart after the tests have finished would count an unaccounted
    // call.
    let waiting = JobRecord {
        history: with_ended(&[ended(lease(1), 1, false)]),
        ..requeued(session_job(1), 1, 0)
    };
    assert_eq!(
        bench.batches.last(),
        Some(&vec![StoreWrite::Epoch(2), StoreWrite::Job(waiting)])
    );
    assert_eq!(unaccounted(&bench), (0, 0));
    bench.join(3, 3, 0, 1);
    let granted = LeaseId { epoch: 2, seq: 1 };
    bench.on(result(3, tests(1, 0), granted, evaluated(round_report(1, 0), 1)));
    let bench = bench.restart(&spec, 7);
    assert_eq!(unaccounted(&bench), (0, 0));
}

/// Builds the result of a failed session with the given number of unaccounted calls.
fn failed_after(class: FailureClass, unaccounted: u32) -> JobResult {
    JobResult::Failed {
        failure: failure(class, "the model is gone"),
        unaccounted,
    }
}

#[test]
fn failed_session_stores_unaccounted_calls() {
    let mut bench = serving(&paid(1, |_| {}));
    let again = JobRecord {
        calls_unaccounted: 2,
        ..with_last_failure("the model is gone", requeued(session_job(1), 1, 1))
    };
    let transient = failed_after(FailureClass::InfraRetry, 2);
    let effects = bench.on(result(1, generate(1), lease(1), transient));
    assert_eq!(effects.writes, [StoreWrite::Job(again)]);
    bench.on(credit(1, Role::Gen, 1));
    let effects = bench.on(result(
        1,
        generate(1),
        lease(2),
        failed_after(FailureClass::Model, 3),
    ));
    let why = failure(FailureClass::Model, "the model is gone");
    let settled = JobRecord {
        worker_name: None,
        calls_unaccounted: 5,
        failed_attempts: 1,
        ..with_last_failure(
            "the model is gone",
            settled(session_job(1), 2, JobOutcome::Error(why)),
        )
    };
    assert_eq!(effects.writes.first(), Some(&StoreWrite::Job(settled)));
    assert_eq!(unaccounted(&bench), (5, 5));
}

#[test]
fn late_failure_is_not_counted_twice() {
    let mut bench = serving(&paid(1, |_| {}));
    bench.on(lost(1));
    bench.join_as(2, local(1, 1));
    let late = failed_after(FailureClass::Model, 4);
    bench.expect(
        result(2, generate(1), lease(1), late),
        &[],
        &[forget(2, lease(1))],
    );
    assert_eq!(unaccounted(&bench), (1, 1));
}

#[test]
fn offline_calls_are_never_unaccounted() {
    let spec = spec(1, |_| {});
    let mut bench = serving(&spec);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    bench.on(lost(1));
    bench.join(2, 2, 1, 0);
    let bench = bench.restart(&spec, 7);
    assert_eq!(
        bench.batches.last(),
        Some(&vec![
            StoreWrite::Epoch(2),
            StoreWrite::Job(requeued(session_job(1), 2, 0))
        ])
    );
    assert_eq!((unaccounted(&bench), bench.view().call_count), ((0, 0), 1));
}

#[test]
fn call_totals_survive_restart() {
    let spec = paid(1, |_| {});
    let mut bench = serving(&spec);
    let events = [
        answer(1, 0, Some(usage(100, 20)), 0),
        answer(1, 0, Some(usage(7, 3)), 2),
        answer(1, 1, None, 0),
    ];
    bench.sessions(1, lease(1), 1, &events);
    bench.sessions(1, lease(1), 1, &events);
    let figures = |bench: &TestBench| {
        let view = bench.view();
        (view.usage, view.call_count, view.unaccounted_call_count)
    };
    assert_eq!(figures(&bench), (usage(107, 23), 3, 3));
    let bench = bench.restart(&spec, 7);
    assert_eq!(figures(&bench), (usage(107, 23), 3, 4));
}

fn notice(remark: &str) -> roundhouse_core::Command {
    notify(ProgressEvent::Notice(Notice::Remark(Remark::other(remark))))
}

#[test]
fn note_on_call_is_reported_once_per_run() {
    let spec = spec(2, |_| {});
    let mut bench = TestBench::serving(&spec, 2, 0);
    let event = remarked(1, 0, &["no temperature", "no top_p", "no top_p"]);
    bench.expect(
        session(1, generate(1), lease(1), 1, event.clone()),
        &[stored_event(1, 1, event.clone())],
        &[ack(1, lease(1), 1), notice("no temperature"), notice("no top_p")],
    );
    bench.expect(
        session(1, generate(1), lease(1), 1, event),
        &[],
        &[ack(1, lease(1), 1)],
    );
    let event = remarked(2, 0, &["no temperature", "no stream_options"]);
    let effects = bench.on(session(1, generate(2), lease(2), 1, event));
    assert_eq!(
        effects.commands,
        [ack(1, lease(2), 1), notice("no stream_options")]
    );
    let mut bench = bench.restart(&spec, 7);
    bench.join(1, 1, 1, 0);
    let second = LeaseId { epoch: 2, seq: 1 };
    let event = remarked(1, 1, &["no stream_options", "no temperature"]);
    let effects = bench.on(session(1, generate(1), second, 2, event));
    assert_eq!(effects.commands, [ack(1, second, 2)]);
}

#[test]
fn number_of_reported_notes_is_limited() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    let mut permits_n = 0;
    for seq in 1..=200 {
        let event = remarked(1, 0, &[&format!("remark {seq}")]);
        let effects = bench.on(session(1, generate(1), lease(1), seq, event));
        permits_n += effects.commands.len() - 1;
    }
    assert_eq!(permits_n, 100);
}
