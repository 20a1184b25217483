//! Tests of runs that a user pauses: which jobs still finish, when the reports are written, and how the run resumes.

use std::sync::Arc;

use roundhouse_core::record::{RunRecord, StoreWrite, UserPause};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::{Event, ProgressEvent};
use roundhouse_proto::{Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

fn pause() -> UserPause {
    UserPause {
        by: "anna".to_owned(),
        reason: "too dear".to_owned(),
    }
}

fn paused() -> Event {
    let (run, pause) = (run(), pause());
    Event::PauseRequested { run, pause }
}

fn resumed() -> Event {
    Event::ResumeRequested { run: run() }
}

fn with_pause(record: RunRecord) -> RunRecord {
    let pause = Some(pause());
    RunRecord { pause, ..record }
}

fn reported_pause() -> roundhouse_core::Command {
    let notice = "the run is paused by anna: too dear; running jobs finish first".to_owned();
    notify(ProgressEvent::Notice(notice.into()))
}

fn reported_resume() -> roundhouse_core::Command {
    notify(ProgressEvent::Notice("the run resumes".into()))
}

fn paused_state() -> RunState {
    let reason = "by anna: too dear".to_owned();
    RunState::Paused {
        cause: PauseCause::User,
        reason,
    }
}

/// Starts a run of three problems. Worker 1 holds the first session and also has evaluation slots.
fn serving() -> (Arc<RunSpec>, TestBench) {
    let spec = spec(3, |_| {});
    let bench = TestBench::serving(&spec, 1, 2);
    (spec, bench)
}

/// Returns the run from `serving` once it is paused and has no leased jobs left.
fn suspended_run() -> (Arc<RunSpec>, TestBench) {
    let (spec, mut bench) = serving();
    bench.on(paused());
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    assert_eq!(bench.view().state, paused_state());
    (spec, bench)
}

#[test]
fn paused_run_finishes_leased_jobs_before_writing_reports() {
    let (spec, mut bench) = serving();
    bench.expect(
        paused(),
        &[StoreWrite::Run(with_pause(served_record(&spec, 1, 2)))],
        &[reported_pause()],
    );
    bench.expect_nothing(paused());
    bench.expect_nothing(credit(1, Role::Gen, 1));
    let view = bench.view();
    assert_eq!((view.state, view.pause), (RunState::Active, Some(pause())));
    assert_eq!((view.ready_job_count, view.leased_job_count), (0, 1));

    let effects = bench.on(session(1, generate(1), lease(1), 1, test_request(1, 0)));
    assert_eq!(granted(&effects, 1), [tests(1, 0)], "its session waits for it");
    bench.on(result(1, tests(1, 0), lease(2), evaluated(round_report(1, 0), 2)));
    let effects = bench.on(session(
        1,
        generate(1),
        lease(1),
        2,
        SessionEvent::Finished(with_program(1)),
    ));
    assert_eq!(granted(&effects, 1), [], "the evaluation counts as new work");
    assert_eq!(
        effects.writes.last(),
        Some(&StoreWrite::Pending(pending_reports()))
    );
    assert_eq!(effects.commands.last(), Some(&report_files(&bench)));
    assert_eq!(bench.view().state, paused_state());

    let status = bench.summary().status;
    assert_eq!(status, paused_state());
    let notification = notify(ProgressEvent::Paused(Box::new(bench.summary())));
    bench.expect_reports_written(&[notification]);
    assert!(bench.view().reports_written && bench.view().stuck.is_empty());
    bench.pass(60_000);
    bench.on(ping(1));
    bench.expect_nothing(Event::Ticked);
}

#[test]
fn idle_run_is_suspended_immediately() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    bench.expect(
        paused(),
        &[
            StoreWrite::Run(with_pause(run_record(&spec))),
            StoreWrite::Pending(pending_reports()),
        ],
        &[reported_pause(), reports_at_rest(&spec)],
    );
    bench.join(1, 1, 1, 1);
    assert_eq!(bench.view().leased_job_count, 0);
}

/// Builds the command to write the reports of a paused run that never had a job assigned.
fn reports_at_rest(spec: &Arc<RunSpec>) -> roundhouse_core::Command {
    let mut bench = TestBench::new();
    bench.on(submitted(spec));
    bench.on(paused());
    report_files(&bench)
}

#[test]
fn resuming_restarts_the_run_and_its_clock() {
    let (spec, mut bench) = suspended_run();
    let before_ms = bench.view().active_ms;
    bench.pass(86_400_000);
    assert_eq!(bench.view().active_ms, before_ms);
    let effects = bench.on(resumed());
    assert_eq!(
        effects.writes.first(),
        Some(&StoreWrite::Run(served_record(&spec, 1, 2)))
    );
    assert_eq!(effects.commands.first(), Some(&reported_resume()));
    bench.expect_nothing(resumed());
    let effects = bench.on(credit(1, Role::Gen, 2));
    assert_eq!(granted(&effects, 1), [generate(2), generate(3)]);
    bench.pass(30);
    let view = bench.view();
    assert_eq!((view.state, view.pause), (RunState::Active, None));
    assert_eq!(view.active_ms, before_ms + 30);
}

#[test]
fn resuming_before_suspension_writes_no_reports() {
    let (_, mut bench) = serving();
    bench.on(paused());
    bench.on(resumed());
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    assert_eq!(bench.view().state, RunState::Active);
    assert_eq!(bench.view().ready_job_count, 2);
}

#[test]
fn pause_still_takes_effect_after_a_restart() {
    let (spec, mut bench) = serving();
    bench.on(paused());
    let mut bench = bench.restart(&spec, 7);
    // The run is still active, because its worker might return with the session.
    assert_eq!(bench.view().state, RunState::Active);
    bench.join(1, 1, 1, 1);
    assert_eq!(bench.view().state, paused_state());
    let reports = StoreWrite::Pending(pending_reports());
    assert!(bench.batches.iter().flatten().any(|write| *write == reports));
    assert_eq!(bench.view().leased_job_count, 0);
    let effects = bench.on(resumed());
    assert_eq!(granted(&effects, 1), [generate(1)]);
    let bench = bench.restart(&spec, 7);
    assert_eq!((bench.view().state, bench.view().pause), (RunState::Active, None));
}

#[test]
fn pause_delays_the_tests_of_a_returned_session() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    bench.on(paused());
    bench.on(given_back(1, lease(1), "the host ends"));
    assert_eq!(bench.view().state, paused_state());
    bench.on(joined(2, hello(2, 0, 1)));
    bench.on(inventory(2, &[]));
    bench.expect_nothing(credit(2, Role::Eval, 1));
    let effects = bench.on(resumed());
    assert_eq!(granted(&effects, 2), [tests(1, 0)]);
}

#[test]
fn pause_is_cleared_when_run_ends() {
    let (_, mut bench) = suspended_run();
    bench.on(cancel_run("enough"));
    assert_eq!(bench.view().pause, None);
    bench.on(Event::RetryRequested { run: run() });
    assert_eq!(bench.view().state, RunState::Active);

    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.on(paused());
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    assert_eq!(
        (bench.view().state, bench.view().pause),
        (RunState::Complete, None)
    );
    bench.expect_nothing(paused());
}

#[test]
fn retried_jobs_wait_until_run_is_resumed() {
    let (_, mut bench) = serving();
    bench.on(paused());
    bench.fail(1, lease(1));
    bench.on(credit(1, Role::Gen, 1));
    bench.on(Event::RetryRequested { run: run() });
    assert_eq!(
        (bench.view().state, bench.view().error_count),
        (paused_state(), 0)
    );
    let effects = bench.on(resumed());
    assert_eq!(granted(&effects, 1), [generate(1)]);
}

#[test]
fn new_key_does_not_override_user_pause() {
    let spec = spec(1, |spec| use_endpoint(spec, Some("local")));
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    bench.join_as(1, hello_offering(1, 1, &[("local", Some("401 Unauthorized"))]));
    bench.on(Event::Ticked);
    bench.pass(5_000);
    bench.on(Event::Ticked);
    assert!(matches!(bench.view().state, RunState::Paused { .. }));
    bench.on(paused());
    assert_eq!(bench.view().state, paused_state());
    bench.join_as(2, local(2, 1));
    bench.on(Event::Ticked);
    assert_eq!(
        (bench.view().state, bench.view().leased_job_count),
        (paused_state(), 0)
    );
    let effects = bench.on(resumed());
    assert_eq!(granted(&effects, 2), [generate(1)]);
}
