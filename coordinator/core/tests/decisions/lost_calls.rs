//! Tests of answers that arrive too late to be used. Each is recorded once as a lost call, and is removed from the
//! count of unaccounted calls.

use std::sync::Arc;

use roundhouse_core::record::{LostCalls, PendingFile, StoreWrite};
use roundhouse_core::run::RunSpec;
use roundhouse_core::{CoordinatorTimeouts, Event, ProgressEvent};
use roundhouse_proto::{CancelCause, LeaseId, Role, SessionEvent, Usage};

use crate::expected::*;
use crate::spec::*;

fn tokens(n: u64) -> Usage {
    Usage {
        input: n,
        cached_input: 1,
        output: 10 * n,
        reasoning: 2,
        ..Usage::NONE
    }
}

/// Sets up a session that was reassigned from worker 1 (lease 1) to worker 2. Worker 1 has since reconnected on link 3.
fn taken_from_worker_1(spec: &Arc<RunSpec>) -> TestBench {
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(spec));
    bench.join_as(1, local(1, 1));
    bench.on(lost(1));
    bench.join_as(2, local(2, 1));
    bench.on(joined(3, local(1, 1)));
    bench.on(inventory(3, &[running(generate(1), lease(1))]));
    assert_eq!(figures(&bench), (1, LostCalls::default()));
    bench
}

/// Returns the unaccounted and lost calls, and asserts that the view and the summary agree on the lost calls.
fn figures(bench: &TestBench) -> (u32, LostCalls) {
    let summary = &bench.summary().problems[0];
    let view = bench.view();
    assert_eq!(view.lost, summary.lost);
    (summary.calls_unaccounted, summary.lost)
}

fn late(bench: &mut TestBench, lease: LeaseId, seq: u64, event: SessionEvent) -> roundhouse_core::Effects {
    bench.on(session(3, generate(1), lease, seq, event))
}

#[test]
fn late_answer_replaces_unaccounted_call() {
    let mut bench = taken_from_worker_1(&paid(1, |_| {}));
    let effects = late(&mut bench, lease(1), 1, answer(1, 0, Some(tokens(7)), 0));
    let lost = LostCalls {
        calls: 1,
        usage: tokens(7),
    };
    let [StoreWrite::Job(record)] = &effects.writes[..] else {
        panic!("{:?}", effects.writes);
    };
    assert_eq!((record.calls_unaccounted, record.history.lost), (0, lost));
    assert_eq!(effects.commands, [forget(3, lease(1))]);
    assert_eq!(figures(&bench), (0, lost));
    assert_eq!(bench.view().usage, Usage::default());
}

#[test]
fn duplicate_late_answer_is_ignored_across_restarts() {
    let spec = paid(1, |_| {});
    let mut bench = taken_from_worker_1(&spec);
    let event = answer(1, 0, Some(tokens(7)), 0);
    late(&mut bench, lease(1), 1, event.clone());
    let before = figures(&bench);
    let effects = late(&mut bench, lease(1), 1, event.clone());
    assert_effects(&effects, &[], &[forget(3, lease(1))]);
    let mut bench = bench.restart(&spec, 9);
    bench.on(joined(3, local(1, 1)));
    let effects = late(&mut bench, lease(1), 1, event);
    assert_effects(&effects, &[], &[forget(3, lease(1))]);
    // The restart added worker 2's in-flight call to the count.
    assert_eq!(figures(&bench), (1 + before.0, before.1));
}

#[test]
fn already_stored_answer_is_not_lost() {
    let spec = paid(1, |_| {});
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(&spec));
    bench.join_as(1, local(1, 1));
    let event = answer(1, 0, Some(tokens(7)), 0);
    bench.sessions(1, lease(1), 1, std::slice::from_ref(&event));
    bench.on(lost(1));
    bench.join_as(2, local(2, 1));
    bench.on(joined(3, local(1, 1)));
    let effects = late(&mut bench, lease(1), 1, event);
    assert_effects(&effects, &[], &[forget(3, lease(1))]);
    assert_eq!(figures(&bench), (1, LostCalls::default()));
    late(&mut bench, lease(1), 2, answer(1, 0, Some(tokens(8)), 0));
    assert_eq!(figures(&bench).0, 0);
}

#[test]
fn late_answers_from_two_attempts_add_up() {
    let spec = paid(1, |_| {});
    let mut bench = taken_from_worker_1(&spec);
    bench.on(lost(2));
    assert_eq!(figures(&bench).0, 2);
    late(&mut bench, lease(2), 1, answer(1, 0, Some(tokens(3)), 0));
    late(&mut bench, lease(1), 1, answer(1, 0, Some(tokens(7)), 0));
    let lost = LostCalls {
        calls: 2,
        usage: tokens(3).plus(tokens(7)),
    };
    assert_eq!(figures(&bench), (0, lost));
}

#[test]
fn late_answer_without_usage_stays_unaccounted() {
    let mut bench = taken_from_worker_1(&paid(1, |_| {}));
    late(&mut bench, lease(1), 1, answer(1, 0, None, 2));
    assert_eq!(figures(&bench), (3, LostCalls::default()));
    late(&mut bench, lease(1), 1, answer(1, 0, None, 2));
    assert_eq!(figures(&bench), (3, LostCalls::default()));
    late(&mut bench, lease(1), 2, answer(1, 0, Some(tokens(5)), 1));
    let usage = tokens(5);
    assert_eq!(figures(&bench), (4, LostCalls { calls: 1, usage }));
}

#[test]
fn late_answer_with_unknown_lease_is_ignored() {
    let mut bench = taken_from_worker_1(&paid(1, |_| {}));
    for unknown in [lease(77), LeaseId { epoch: 9, seq: 1 }] {
        let effects = late(&mut bench, unknown, 1, answer(1, 0, Some(tokens(7)), 0));
        assert_effects(&effects, &[], &[forget(3, unknown)]);
    }
    assert_eq!(figures(&bench), (1, LostCalls::default()));
}

#[test]
fn lease_history_is_bounded() {
    let spec = spec(1, |spec| {
        use_endpoint(spec, Some("local"));
        spec.attempts_max = u32::MAX;
    });
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(&spec));
    for link in 1..=20 {
        bench.join_as(link, local(1, 1));
        bench.on(lost(link));
    }
    let Some(StoreWrite::Job(record)) = bench.batches.iter().flatten().last() else {
        panic!("the last lease was stored");
    };
    let remembered: Vec<_> = record.history.ended.iter().map(|ended| ended.lease).collect();
    assert_eq!(remembered, (13..=20).map(lease).collect::<Vec<_>>());
    assert_eq!(figures(&bench).0, 20);
}

#[test]
fn late_answer_rewrites_reports_without_notifying_again() {
    let spec = paid(1, |_| {});
    let mut bench = taken_from_worker_1(&spec);
    let end = SessionEvent::Finished(without_program());
    bench.on(session(2, generate(1), lease(2), 1, end));
    let done = notify(ProgressEvent::Done(Box::new(bench.summary())));
    let effects = bench.on(Event::FileWritten(pending_reports()));
    assert_eq!(effects.commands, [done]);
    let effects = late(&mut bench, lease(1), 1, answer(1, 0, Some(tokens(7)), 0));
    let reports = PendingFile::Reports { run: run() };
    assert_eq!(effects.writes.last(), Some(&StoreWrite::Pending(reports)));
    assert_eq!(effects.commands, [report_files(&bench), forget(3, lease(1))]);
    bench.expect(Event::FileWritten(reports), &[StoreWrite::Written(reports)], &[]);
}

#[test]
fn answer_to_aborted_call_counts_as_lost() {
    let spec = paid(1, |_| {});
    let mut bench = TestBench::asking(&spec, 1);
    bench.on(cancel_run("too dear"));
    assert_eq!(figures(&bench).0, 1);
    bench.on(session(
        1,
        generate(1),
        lease(1),
        1,
        answer(1, 0, Some(tokens(7)), 0),
    ));
    let usage = tokens(7);
    assert_eq!(figures(&bench), (0, LostCalls { calls: 1, usage }));
}

#[test]
fn late_answer_from_offline_model_is_ignored() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(&spec));
    bench.join(1, 1, 1, 0);
    bench.on(lost(1));
    bench.on(joined(3, hello(1, 1, 0)));
    bench.on(credit(3, Role::Eval, 1));
    let effects = late(&mut bench, lease(1), 1, answer(1, 0, Some(tokens(7)), 0));
    assert_effects(&effects, &[], &[forget(3, lease(1))]);
    assert_eq!(figures(&bench), (0, LostCalls::default()));
}

#[test]
fn late_answer_reaches_the_totals_of_an_ended_run() {
    let mut bench = taken_from_worker_1(&paid(1, |_| {}));
    bench
        .coordinator
        .serve_many(at(bench.now_ms), &mut roundhouse_core::Effects::default());
    bench.on(Event::FileWritten(PendingFile::Statements { run: run() }));
    bench.on(Event::CancelRequested {
        run: run(),
        reason: String::new(),
        cause: CancelCause::Other,
    });
    bench.on(Event::FileWritten(pending_reports()));
    late(&mut bench, lease(1), 1, answer(1, 0, Some(tokens(7)), 0));
    bench.on(Event::FileWritten(pending_reports()));
    let unloaded = bench.restart(&paid(1, |spec| spec.problems.clear()), 9);
    assert_eq!(unloaded.view().lost.calls, 1);
    assert_eq!(
        unloaded.coordinator.spent(run()).map(|it| it.tokens),
        Some(tokens(7).total())
    );
}
