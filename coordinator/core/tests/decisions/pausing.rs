//! Tests of runs without a working API key: when they are suspended, what is written, and how they resume.

use std::sync::Arc;

use roundhouse_core::record::{JobRecord, StoreWrite};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{PauseCause, RunState, StallReason};
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_core::{Command, CoordinatorTimeouts, Event, ProgressEvent};
use roundhouse_proto::{JobId, KeyRefusal, KeyRefusalCause, Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

const REASON: &str = "the endpoint `local` refuses every worker's key: 401 Unauthorized";

fn no_key() -> StallReason {
    StallReason::NoKey {
        endpoint: "local".to_owned(),
        refusal: KeyRefusal::new(KeyRefusalCause::Key, "401 Unauthorized"),
    }
}

fn reported_no_key() -> Command {
    notify(ProgressEvent::Stuck(vec![no_key()]))
}

fn paused(bench: &TestBench) -> Command {
    notify(ProgressEvent::Paused(Box::new(bench.summary())))
}

fn paused_state() -> RunState {
    let reason = REASON.to_owned();
    RunState::Paused {
        cause: PauseCause::NoModel,
        reason,
    }
}

/// Starts a run of two problems. The only generation worker is on link 1 and holds both sessions. The evaluation worker
/// is on link 2.
fn serving() -> (Arc<RunSpec>, TestBench) {
    let spec = spec(2, |spec| use_endpoint(spec, Some("local")));
    let mut bench = TestBench::with(CoordinatorTimeouts {
        waiting_ms: 500,
        ..CoordinatorTimeouts::default()
    });
    bench.on(submitted(&spec));
    bench.join(2, 2, 0, 1);
    bench.join_as(1, local(1, 2));
    bench.on(Event::Ticked);
    (spec, bench)
}

/// Makes the endpoint reject the generation worker's key, so that the worker returns the session for problem 2.
fn refuse(bench: &mut TestBench) {
    bench.on(unusable(1, "local", "401 Unauthorized"));
    bench.on(given_back(1, lease(2), "the key is refused"));
}

/// Returns the run from `serving` once its first problem has finished, the run is suspended, and its reports are
/// written.
fn paused_run() -> (Arc<RunSpec>, TestBench) {
    let (spec, mut bench) = serving();
    refuse(&mut bench);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    bench.on(Event::Ticked);
    bench.pass(500);
    bench.on(Event::Ticked);
    bench.on(Event::FileWritten(pending_reports()));
    assert_eq!(bench.view().state, paused_state());
    (spec, bench)
}

#[test]
fn run_without_key_is_suspended_once_idle() {
    let (_, mut bench) = serving();
    refuse(&mut bench);
    bench.expect_nothing(Event::Ticked);
    bench.pass(500);
    bench.expect(Event::Ticked, &[], &[reported_no_key()]);
    assert_eq!(bench.view().state, RunState::Active);
    bench.finish(1, lease(1), 1);
    bench.expect_nothing(Event::Ticked);
    let passed = evaluated(final_report(1), CASES);
    bench.on(result(2, evaluate(1), lease(3), passed));

    let effects = bench.on(Event::Ticked);
    assert_effects(
        &effects,
        &[StoreWrite::Pending(pending_reports())],
        &[report_files(&bench)],
    );
    let summary = bench.summary();
    assert_eq!(summary.status, paused_state());
    assert_eq!(summary.problems[1].outcome, ProblemOutcome::Open);
    assert_eq!((summary.passed(), summary.finished), (1, None));
    assert_eq!(
        (bench.view().state, bench.view().reports_written),
        (paused_state(), false)
    );
    bench.expect_nothing(Event::Ticked);
    let notification = paused(&bench);
    bench.expect_reports_written(&[notification]);
    assert_eq!(
        (bench.view().stuck, bench.view().reports_written),
        (vec![no_key()], true)
    );
    bench.pass(60_000);
    bench.expect_nothing(Event::Ticked);
}

#[test]
fn worker_with_valid_key_prevents_pause() {
    let (_, mut bench) = serving();
    bench.join_as(3, hello_offering(3, 0, &[]));
    bench.on(joined(4, local(4, 1)));
    refuse(&mut bench);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    bench.expect_nothing(Event::Ticked);
    bench.pass(60_000);
    bench.on(ping(1));
    bench.on(ping(2));
    bench.on(ping(4));
    bench.expect_nothing(Event::Ticked);
    assert_eq!(bench.view().state, RunState::Active);
}

#[test]
fn valid_key_arriving_in_time_prevents_suspension() {
    let spec = spec(1, |spec| use_endpoint(spec, Some("local")));
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    bench.join_as(1, hello_offering(1, 1, &[("local", Some("401 Unauthorized"))]));
    bench.expect_nothing(Event::Ticked);
    bench.pass(4_999);
    bench.expect_nothing(Event::Ticked);
    bench.join_as(2, local(2, 1));
    bench.pass(1);
    bench.expect_nothing(Event::Ticked);
    assert_eq!(bench.view().leased_job_count, 1);
}

#[test]
fn unjudged_program_prevents_suspension() {
    let (_, mut bench) = serving();
    refuse(&mut bench);
    bench.on(left(2));
    bench.finish(1, lease(1), 1);
    bench.on(Event::Ticked);
    bench.pass(500);
    let reasons = vec![no_key(), StallReason::NoWorker { role: Role::Eval }];
    bench.expect(Event::Ticked, &[], &[notify(ProgressEvent::Stuck(reasons))]);
}

#[test]
fn queued_evaluation_delays_pause() {
    let (_, mut bench) = serving();
    let other = spec(1, |spec| spec.run = run_numbered(2));
    bench.on(submitted(&other));
    bench.join(3, 3, 1, 0);
    let of_other = |job: JobId| JobId {
        run: other.run,
        ..job
    };
    bench.on(session(
        3,
        of_other(generate(1)),
        lease(3),
        1,
        SessionEvent::Finished(with_program(1)),
    ));
    refuse(&mut bench);
    bench.finish(1, lease(1), 1);
    bench.on(Event::Ticked);
    bench.pass(500);
    bench.expect(Event::Ticked, &[], &[reported_no_key()]);
    bench.on(result(
        2,
        of_other(evaluate(1)),
        lease(4),
        evaluated(final_report(1), CASES),
    ));
    bench.on(credit(2, Role::Eval, 1));
    bench.on(result(
        2,
        evaluate(1),
        lease(5),
        evaluated(final_report(1), CASES),
    ));
    let effects = bench.on(Event::Ticked);
    assert_eq!(effects.commands, [report_files(&bench)]);
}

#[test]
fn worker_with_key_resumes_suspended_run() {
    let (spec, mut bench) = paused_run();
    bench.on(joined(3, local(3, 1)));
    bench.on(inventory(3, &[]));
    bench.expect(
        credit(3, Role::Gen, 1),
        &[
            StoreWrite::Job(JobRecord {
                at_ms: 500,
                ..leased(session_job(2), 2, lease(3), 3)
            }),
            StoreWrite::Run(asking("local", served_record(&spec, 3, 1))),
        ],
        &[jobs(3, vec![session_grant_at("local", &spec, 2, lease(3), 2)])],
    );
    assert_eq!(
        (bench.view().state, bench.view().reports_written),
        (RunState::Active, false)
    );
    bench.expect(Event::Ticked, &[], &[notify(ProgressEvent::Stuck(Vec::new()))]);
    bench.on(session(
        3,
        generate(2),
        lease(3),
        1,
        SessionEvent::Finished(without_program()),
    ));
    assert_eq!(bench.summary().status, RunState::Complete);
    let done = notify(ProgressEvent::Done(Box::new(bench.summary())));
    bench.expect_reports_written(&[done]);
}

#[test]
fn each_suspension_is_reported_once() {
    let (_, mut bench) = paused_run();
    bench.join_as(3, local(3, 1));
    bench.on(Event::Ticked);
    bench.on(unusable(3, "local", "402 Payment Required"));
    bench.on(given_back(3, lease(3), "the key is refused"));
    bench.on(Event::Ticked);
    bench.pass(500);
    bench.on(Event::Ticked);
    assert_eq!(
        bench.view().state,
        RunState::Paused {
            cause: PauseCause::NoModel,
            reason: "the endpoint `local` refuses every worker's key: 402 Payment Required".to_owned()
        }
    );
    let notification = paused(&bench);
    let effects = bench.on(Event::FileWritten(pending_reports()));
    assert_eq!(effects.commands, [notification]);
}

#[test]
fn run_stays_suspended_when_keyless_worker_leaves() {
    let (_, mut bench) = paused_run();
    bench.on(left(1));
    let no_worker = StallReason::NoWorker { role: Role::Gen };
    bench.expect(
        Event::Ticked,
        &[],
        &[notify(ProgressEvent::Stuck(vec![no_worker]))],
    );
    assert_eq!(bench.view().state, paused_state());
    bench.pass(3_000);
    bench.join_as(3, hello_offering(1, 1, &[("local", Some("401 Unauthorized"))]));
    bench.expect(Event::Ticked, &[], &[reported_no_key()]);
    bench.pass(3_000);
    bench.expect_nothing(Event::Ticked);
}

#[test]
fn suspension_is_not_announced_after_it_ends() {
    let (_, mut bench) = serving();
    refuse(&mut bench);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    bench.on(Event::Ticked);
    bench.pass(500);
    bench.on(Event::Ticked);
    bench.join_as(3, local(3, 1));
    bench.expect_reports_written(&[]);
    assert!(!bench.view().reports_written);
}

#[test]
fn outdated_reports_do_not_replace_final_ones() {
    let (_, mut bench) = serving();
    refuse(&mut bench);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    bench.on(Event::Ticked);
    bench.pass(500);
    bench.on(Event::Ticked);
    bench.join_as(3, local(3, 1));
    bench.on(session(
        3,
        generate(2),
        lease(3),
        1,
        SessionEvent::Finished(without_program()),
    ));
    let last_ones = report_files(&bench);
    bench.expect(Event::FileWritten(pending_reports()), &[], &[last_ones]);
    let done = notify(ProgressEvent::Done(Box::new(bench.summary())));
    bench.expect_reports_written(&[done]);
}

#[test]
fn pause_stops_run_clock() {
    let (_, mut bench) = paused_run();
    let before_ms = bench.view().active_ms;
    bench.pass(86_400_000);
    assert_eq!(bench.view().active_ms, before_ms);
    bench.join_as(3, local(3, 1));
    bench.pass(30);
    bench.on(session(
        3,
        generate(2),
        lease(3),
        1,
        SessionEvent::Finished(without_program()),
    ));
    assert_eq!(bench.summary().times.total_ms, before_ms + 30);
}

#[test]
fn pending_reports_use_current_state_after_restart() {
    let (spec, mut bench) = serving();
    refuse(&mut bench);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    bench.on(Event::Ticked);
    bench.pass(500);
    bench.on(Event::Ticked);
    let mut bench = bench.restart(&spec, 7);
    assert_eq!(bench.summary().status, RunState::Active);
    bench.expect_reports_written(&[]);
}

#[test]
fn run_without_key_is_suspended_again_after_retry() {
    let (_, mut bench) = serving();
    bench.fail(1, lease(1));
    refuse(&mut bench);
    bench.on(Event::Ticked);
    bench.pass(500);
    bench.on(Event::Ticked);
    bench.on(Event::FileWritten(pending_reports()));
    assert_eq!(bench.view().state, paused_state());
    bench.on(Event::RetryRequested { run: run() });
    assert_eq!(bench.view().state, RunState::Active);
    bench.on(Event::Ticked);
    bench.pass(500);
    let effects = bench.on(Event::Ticked);
    assert_effects(
        &effects,
        &[StoreWrite::Pending(pending_reports())],
        &[reported_no_key(), report_files(&bench)],
    );
}
