//! Tests that a worker with a time limit gets no job that would run past that limit.

use roundhouse_core::Event;
use roundhouse_core::views::status::StallReason;
use roundhouse_proto::link::Hello;
use roundhouse_proto::{Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

fn limited(n: u8, generation: u32, evaluation: u32, time_limit_ms: u64) -> Box<Hello> {
    let mut hello = hello(n, generation, evaluation);
    hello.time_limit_ms = Some(time_limit_ms);
    hello
}

fn no_time(role: Role, needed_ms: u64) -> Vec<StallReason> {
    vec![StallReason::NoTime { role, needed_ms }]
}

#[test]
fn default_session_estimate_is_one_minute() {
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(2, |_| {})));
    let effects = bench.join_as(1, limited(1, 1, 0, 100_000));
    assert_eq!(granted(&effects, 1), [generate(1)]);

    bench.pass(40_001);
    let effects = bench.on(credit(1, Role::Gen, 1));
    assert_eq!(granted(&effects, 1), [], "less than the required minute remains");

    let effects = bench.join_as(2, limited(2, 1, 0, 60_000));
    assert_eq!(granted(&effects, 2), [generate(2)]);
}

/// Finishes the sessions of problems 1, 2 and so on, with the given durations in seconds.
fn sessions_took(bench: &mut TestBench, seconds: &[u64]) {
    let before_ms = bench.now_ms;
    for (n, seconds) in (1..).zip(seconds) {
        bench.now_ms = before_ms + 1_000 * seconds;
        let end = SessionEvent::Finished(without_program());
        bench.sessions(n, lease(n.into()), 1, &[end]);
    }
}

#[test]
fn session_estimate_has_a_minimum_and_ignores_outliers() {
    for (seconds, expected_ms) in [
        (&[2, 3][..], 10_000),
        (&[20, 30], 20_000),
        (&[20, 30, 40, 50], 40_000),
        // A single hour-long session does not rule out time-limited workers, whether that session is the first or one
        // of many.
        (&[3_600], 60_000),
        (&[20, 3_600], 20_000),
        (&[20, 30, 40, 3_600], 40_000),
    ] {
        let n = u32::try_from(seconds.len()).expect("the count fits");
        let mut bench = TestBench::serving(&spec(n + 1, |_| {}), n, 0);
        sessions_took(&mut bench, seconds);
        let effects = bench.join_as(2, limited(2, 1, 0, expected_ms - 1));
        assert_eq!(granted(&effects, 2), [], "{seconds:?}");
        let effects = bench.join_as(3, limited(3, 1, 0, expected_ms));
        assert_eq!(granted(&effects, 3), [generate(n + 1)], "{seconds:?}");
    }
}

#[test]
fn time_outside_calls_is_capped() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 2, 0);
    sessions_took(&mut bench, &[10_800, 10_800]);
    let effects = bench.join_as(2, limited(2, 1, 0, 30 * 60_000));
    assert_eq!(granted(&effects, 2), [generate(3)]);
}

#[test]
fn restored_estimate_ignores_retried_sessions() {
    let spec = spec(3, |_| {});
    let mut bench = TestBench::serving(&spec, 2, 0);
    bench.pass(500_000);
    bench.on(given_back(1, lease(1), "no room"));
    bench.on(given_back(1, lease(2), "no room"));
    bench.on(credit(1, Role::Gen, 2));
    for n in 1..=2 {
        let end = SessionEvent::Finished(without_program());
        bench.sessions(n, lease(2 + u64::from(n)), 1, &[end]);
    }
    let mut bench = bench.restart(&spec, 9);
    let effects = bench.join_as(2, limited(2, 1, 0, 60_000));
    assert_eq!(granted(&effects, 2), [generate(3)]);
}

#[test]
fn long_job_does_not_block_other_runs() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 2, 0);
    sessions_took(&mut bench, &[100, 100]);
    let other = spec(1, |spec| spec.run = run_numbered(2));
    bench.on(submitted(&other));
    let effects = bench.join_as(2, limited(2, 2, 0, 80_000));
    let runs: Vec<_> = granted(&effects, 2).iter().map(|job| job.run).collect();
    assert_eq!(runs, [other.run]);
}

#[test]
fn evaluation_estimate_survives_restart() {
    let spec = spec(3, |_| {});
    let mut bench = TestBench::serving(&spec, 3, 0);
    bench.join(2, 2, 0, 2);
    bench.finish(1, lease(1), 1);
    bench.finish(2, lease(2), 1);
    bench.pass(30_000);
    for (problem, lease) in [(1, lease(4)), (2, lease(5))] {
        let mut judged = evaluated(final_report(problem), CASES);
        if let roundhouse_proto::link::JobResult::Evaluated { busy_ms, .. } = &mut judged {
            *busy_ms = 30_000;
        }
        bench.on(result(2, evaluate(problem), lease, judged));
    }
    bench.finish(3, lease(3), 1);
    let mut bench = bench.restart(&spec, 7);
    let effects = bench.join_as(3, limited(3, 0, 1, 29_000));
    assert_eq!(granted(&effects, 3), []);
    assert_eq!(bench.view().stuck, no_time(Role::Eval, 30_000));
    let effects = bench.join_as(4, limited(4, 0, 1, 30_000));
    assert_eq!(granted(&effects, 4), [evaluate(3)]);
}

#[test]
fn insufficient_worker_time_is_reported() {
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(1, |_| {})));
    bench.join_as(1, limited(1, 1, 0, 1_000));
    bench.on(Event::Ticked);
    bench.pass(5_000);
    let notification = notify(roundhouse_core::ProgressEvent::Stuck(no_time(Role::Gen, 60_000)));
    bench.on(ping(1));
    bench.expect(Event::Ticked, &[], &[notification]);
}
