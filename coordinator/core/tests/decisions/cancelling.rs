//! Tests of cancelled runs: what happens to their jobs, which records are written, and how a retry reopens them.

use std::sync::Arc;

use roundhouse_core::record::{JobRecord, RunRecord, StoreWrite, StoredCancelCause};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunState;
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_core::{Command, Event, ProgressEvent};
use roundhouse_proto::link::CoordMsg;
use roundhouse_proto::{CancelCause, LeaseId, Role, SessionEvent, StopReason};

use crate::expected::*;
use crate::spec::*;

fn stop(link: u64, lease: LeaseId) -> Command {
    let reason = "too dear".to_owned();
    send(link, CoordMsg::Cancel { lease, reason })
}

fn cancelled(record: RunRecord) -> RunRecord {
    RunRecord {
        cancelled: Some("too dear".to_owned()),
        cancel_cause: Some(StoredCancelCause::Known(CancelCause::Other)),
        ..record
    }
}

/// Starts a run with four problems: one finished, one being evaluated, one being generated, and one queued.
fn under_way() -> (Arc<RunSpec>, TestBench) {
    let spec = spec(4, |_| {});
    let mut bench = TestBench::serving(&spec, 3, 1);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    bench.finish(2, lease(2), 1);
    bench.pass(100);
    (spec, bench)
}

#[test]
fn cancellation_stops_jobs_and_writes_reports() {
    let (spec, mut bench) = under_way();
    let effects = bench.on(cancel_run("too dear"));
    let judged = JobRecord {
        at_ms: 100,
        ..requeued(final_job(2), 1, 0)
    };
    let generated = JobRecord {
        busy_ms: 100,
        at_ms: 100,
        ..requeued(session_job(3), 1, 0)
    };
    assert_effects(
        &effects,
        &[
            StoreWrite::Run(cancelled(judging_record(&spec, 3, 1))),
            StoreWrite::Job(generated),
            StoreWrite::Job(judged),
            StoreWrite::Pending(pending_reports()),
        ],
        &[stop(1, lease(3)), stop(1, lease(4)), report_files(&bench)],
    );
    let summary = bench.summary();
    let reason = "too dear".to_owned();
    assert_eq!(
        summary.status,
        RunState::Cancelled {
            cause: CancelCause::Other,
            reason
        }
    );
    assert_eq!(
        bench.outcomes(),
        [
            ProblemOutcome::NoProgram(StopReason::NoCode),
            ProblemOutcome::Open,
            ProblemOutcome::Open,
            ProblemOutcome::Open,
        ]
    );
    bench.expect_reports_written(&[notify(ProgressEvent::Done(Box::new(summary)))]);
}

#[test]
fn cancelled_run_ignores_free_slots_and_late_results() {
    let (_, mut bench) = under_way();
    bench.on(cancel_run("too dear"));
    bench.expect_nothing(credit(1, Role::Gen, 3));
    bench.expect_nothing(credit(1, Role::Eval, 3));
    let (session_lease, judge_lease) = (lease(3), lease(4));
    let finished = SessionEvent::Finished(with_program(3));
    bench.expect(
        session(1, generate(3), session_lease, 1, finished),
        &[],
        &[forget(1, session_lease)],
    );
    let passed = evaluated(final_report(2), CASES);
    bench.expect(
        result(1, evaluate(2), judge_lease, passed),
        &[],
        &[forget(1, judge_lease)],
    );
    bench.expect(
        given_back(1, session_lease, "cancelled"),
        &[],
        &[forget(1, session_lease)],
    );
    bench.expect_nothing(Event::Ticked);
    bench.pass(60_000);
    bench.on(left(1));
    bench.expect_nothing(Event::Ticked);
    let view = bench.view();
    assert_eq!(
        (view.ready_job_count, view.leased_job_count, view.stuck),
        (0, 0, vec![])
    );
}

#[test]
fn cancelling_twice_changes_nothing() {
    let (_, mut bench) = under_way();
    bench.on(cancel_run("too dear"));
    bench.expect_nothing(cancel_run("too dear"));
    bench.expect_nothing(cancel_run("another reason"));
    let reason = "too dear".to_owned();
    assert_eq!(
        bench.view().state,
        RunState::Cancelled {
            cause: CancelCause::Other,
            reason
        }
    );
}

#[test]
fn cancellation_ignores_finished_and_unknown_runs() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    bench.expect_nothing(cancel_run("too dear"));
    let (run, reason) = (run_numbered(9), "too dear".to_owned());
    bench.expect_nothing(Event::CancelRequested {
        run,
        reason,
        cause: CancelCause::Other,
    });
    assert_eq!(bench.summary().status, RunState::Complete);
}

#[test]
fn cancellation_does_not_affect_other_runs() {
    let (_, mut bench) = under_way();
    let other = spec(1, |spec| spec.run = run_numbered(2));
    bench.on(submitted(&other));
    bench.join(2, 2, 0, 0);
    bench.on(cancel_run("too dear"));
    let effects = bench.on(credit(1, Role::Gen, 1));
    assert_eq!(grants(&effects).len(), 1);
}

#[test]
fn returning_worker_forgets_cancelled_jobs() {
    let (_, mut bench) = under_way();
    bench.on(lost(1));
    let effects = bench.on(cancel_run("too dear"));
    assert_eq!(effects.commands, [report_files(&bench)]);
    bench.on(joined(2, hello(1, 3, 1)));
    let held = [running(generate(3), lease(3))];
    bench.expect(inventory(2, &held), &[], &[forget(2, lease(3))]);
}

#[test]
fn cancellation_and_pending_reports_survive_restart() {
    let (spec, mut bench) = under_way();
    bench.on(cancel_run("too dear"));
    let before = bench.summary();
    let mut bench = bench.restart(&spec, 7);
    assert_eq!(bench.summary(), before);
    assert!(!bench.view().reports_written);
    let effects = bench.join_as(1, hello(1, 3, 1));
    assert_effects(&effects, &[], &[]);
    bench.expect_reports_written(&[notify(ProgressEvent::Done(Box::new(before)))]);
    let bench = bench.restart(&spec, 7);
    assert!(bench.view().reports_written);
}

#[test]
fn missing_directory_makes_clients_wait_for_its_reports() {
    let (spec, mut bench) = under_way();
    bench.on(cancel_run("too dear"));
    let done = [notify(ProgressEvent::Done(Box::new(bench.summary())))];
    bench.expect_reports_written(&done);
    let mut bench = bench.restart(&spec, 7);
    bench.on(Event::FilesMissing { run: spec.run });
    assert!(!bench.view().reports_written);
    bench.expect_reports_written(&done);
    assert!(bench.view().reports_written);
}

#[test]
fn cancellation_stops_the_run_clock() {
    let (spec, mut bench) = under_way();
    bench.on(cancel_run("too dear"));
    bench.pass(60_000);
    assert_eq!(bench.view().active_ms, 100);
    let mut bench = bench.restart(&spec, 7);
    bench.pass(60_000);
    assert_eq!(bench.view().active_ms, 100);
}

#[test]
fn retry_resumes_cancelled_run() {
    let (spec, mut bench) = under_way();
    bench.on(cancel_run("too dear"));
    bench.on(Event::FileWritten(pending_reports()));
    bench.on(credit(1, Role::Eval, 1));
    bench.expect(
        Event::RetryRequested { run: run() },
        &[
            StoreWrite::Run(judging_record(&spec, 3, 1)),
            StoreWrite::Job(JobRecord {
                at_ms: 100,
                ..leased(final_job(2), 2, lease(5), 1)
            }),
        ],
        &[jobs(1, vec![final_grant(&spec, 2, lease(5), 2)])],
    );
    assert_eq!(bench.view().state, RunState::Active);
    bench.on(credit(1, Role::Gen, 3));
    bench.judge(2, lease(5));
    for (problem, seq) in [(3, 6), (4, 7)] {
        bench.sessions(
            problem,
            lease(seq),
            1,
            &[SessionEvent::Finished(without_program())],
        );
    }
    let summary = bench.summary();
    assert_eq!((&summary.status, summary.passed()), (&RunState::Complete, 1));
    bench.expect_reports_written(&[notify(ProgressEvent::Done(Box::new(summary)))]);
}

#[test]
fn retrying_cancelled_run_reopens_failed_jobs() {
    let spec = spec(2, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.fail(1, lease(1));
    bench.on(cancel_run("too dear"));
    let effects = bench.on(Event::RetryRequested { run: run() });
    assert_effects(
        &effects,
        &[
            StoreWrite::Job(session_job(1)),
            StoreWrite::Run(served_record(&spec, 1, 0)),
        ],
        &[],
    );
    assert_eq!(bench.view().ready_job_count, 2);
}

#[test]
fn cancelling_a_stopping_run_reports_it_as_done() {
    let (_, mut bench) = under_way();
    bench.on(Event::StopRequested { run: run() });
    bench.on(cancel_run("too dear"));
    bench.expect_nothing(Event::StopRequested { run: run() });
    let done = notify(ProgressEvent::Done(Box::new(bench.summary())));
    let effects = bench.on(Event::FileWritten(pending_reports()));
    assert_eq!(effects.commands, [done]);
}

#[test]
fn cancelled_round_tests_wait_for_retry() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    bench.on(cancel_run("too dear"));
    bench.join(2, 2, 0, 1);
    assert_eq!(bench.view().leased_job_count, 0);
    bench.on(Event::RetryRequested { run: run() });
    assert_eq!(
        (bench.view().ready_job_count, bench.view().leased_job_count),
        (1, 1)
    );
}

#[test]
fn reason_counts_only_without_a_stored_cause() {
    const EDITED: &str = "its method was edited";
    const REPLACED: &str = "replaced by --new";
    let cause_of = |reason: &str, stored_cause: Option<&str>| {
        let record = RunRecord {
            cancelled: Some(reason.to_owned()),
            cancel_cause: serde_json::from_value(stored_cause.into())
                .expect("a release has stored this cause"),
            ..run_record(&spec(1, |_| {}))
        };
        record.cancellation().expect("the run is cancelled").0
    };

    assert_eq!(cause_of("in other words", Some("edit")), CancelCause::Edit);
    assert_eq!(
        cause_of("in other words", Some("replaced")),
        CancelCause::Replaced
    );
    assert_eq!(cause_of(REPLACED, Some("request")), CancelCause::Other);

    // Releases 0.8 and 0.9.
    assert_eq!(cause_of(EDITED, Some("other")), CancelCause::Other);
    assert_eq!(cause_of(REPLACED, Some("other")), CancelCause::Replaced);

    // Release 0.7.
    assert_eq!(cause_of(EDITED, None), CancelCause::Edit);
    assert_eq!(cause_of(REPLACED, None), CancelCause::Replaced);
    assert_eq!(cause_of("on request", None), CancelCause::Other);
}
