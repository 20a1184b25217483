//! Tests of the estimate of a run's remaining time.

use roundhouse_core::Event;
use roundhouse_core::record::UserPause;
use roundhouse_core::views::status::TimeLeft;
use roundhouse_proto::Role;

use crate::expected::*;
use crate::spec::*;

/// Returns a run of ten problems, of which one slot has finished `finished` in a second each.
fn after(finished: u32) -> TestBench {
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(10, |_| {})));
    // The wait for a worker says nothing about the pace.
    bench.pass(3_600_000);
    bench.join(1, 1, 1, 1);

    for problem in 1..=finished {
        let session = u64::from(2 * problem - 1);
        bench.pass(1_000);
        bench.finish(problem, lease(session), 1);
        bench.judge(problem, lease(session + 1));
        bench.on(credit(1, Role::Eval, 1));
        bench.on(credit(1, Role::Gen, 1));
    }
    bench
}

#[test]
fn estimate_follows_the_pace_until_the_end() {
    let estimates = [0, 1, 4, 10].map(|finished| after(finished).view().time_left);

    let about = |left_ms| Some(TimeLeft::About { left_ms });
    assert_eq!(estimates, [None, about(9_000), about(6_000), None]);
}

#[test]
fn fastest_samples_give_no_estimate() {
    let mut bench = TestBench::serving(&spec(10, |_| {}), 4, 1);
    bench.pass(1_000);
    bench.finish(1, lease(1), 1);
    bench.judge(1, lease(5));

    assert_eq!(bench.view().time_left, None);
}

#[test]
fn stall_replaces_the_estimate() {
    let mut bench = after(5);

    bench.pass(5_000);
    assert_eq!(bench.view().time_left, Some(TimeLeft::About { left_ms: 10_000 }));

    bench.pass(15_000);
    assert_eq!(
        bench.view().time_left,
        Some(TimeLeft::Stalled { idle_ms: 20_000 })
    );
}

#[test]
fn paused_run_has_no_estimate() {
    let mut bench = after(5);
    let pause = UserPause {
        by: "admin".to_owned(),
        reason: String::new(),
    };

    bench.on(Event::PauseRequested { run: run(), pause });

    assert_eq!(bench.view().time_left, None);
}
