//! Tests of runs with an external method, which only some workers have, and which makes calls in parallel.

use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{PauseCause, RunState, StallReason};
use roundhouse_core::{CoordinatorTimeouts, Event};
use roundhouse_proto::link::Hello;
use roundhouse_proto::{
    Digest, ExternalMethod, FailureClass, JobId, MethodCrash, MethodEnding, MethodId, Payload, Role,
    SessionEvent, Usage,
};

use crate::expected::*;
use crate::spec::*;

fn method(name: &str, content: &str) -> MethodId {
    MethodId {
        name: name.to_owned(),
        sha256: Digest::compute(content.as_bytes()),
        function: None,
    }
}

fn external_run() -> Arc<RunSpec> {
    run_with(1)
}

fn run_with(problems: u32) -> Arc<RunSpec> {
    paid(problems, |spec| {
        spec.session.external = Some(ExternalMethod {
            id: method("mine", "first version"),
            timeout_ms: 1_000,
            calls_max: 10,
            arguments: [].into(),
        });
    })
}

fn with_method(n: u8, method: MethodId) -> Box<Hello> {
    let mut hello = local(n, 1);
    hello.methods = vec![method];
    hello
}

/// Starts the run's session on worker 1, and stores `events`.
fn started_with(timing: CoordinatorTimeouts, events: &[SessionEvent]) -> TestBench {
    let mut bench = TestBench::with(timing);
    bench.on(submitted(&external_run()));
    bench.join_as(1, with_method(1, method("mine", "first version")));
    bench.sessions(1, lease(1), 1, events);
    bench
}

fn reply() -> SessionEvent {
    answer(1, 0, Some(Usage::NONE), 0)
}

fn unaccounted(bench: &TestBench) -> u32 {
    bench.summary().problems[0].calls_unaccounted
}

#[test]
fn only_the_hash_selects_workers() {
    let mut bench = TestBench::new();
    bench.on(submitted(&external_run()));
    assert_eq!(granted(&bench.join_as(1, local(1, 1)), 1), []);
    let other_version = with_method(2, method("mine", "second version"));
    assert_eq!(granted(&bench.join_as(2, other_version), 2), []);
    let missing = StallReason::NoMethod {
        method: method("mine", "first version"),
    };
    assert_eq!(bench.view().stuck, [missing]);
    let renamed = with_method(3, method("theirs", "first version"));
    assert_eq!(granted(&bench.join_as(3, renamed), 3), [generate(1)]);
}

#[test]
fn crash_counts_every_parallel_call() {
    let events = [SessionEvent::CallsInFlight { n: 4 }, reply(), test_request(1, 0)];
    let mut bench = started_with(CoordinatorTimeouts::without_grace(), &events);
    bench.on(lost(1));
    assert_eq!(unaccounted(&bench), 3);

    bench.join_as(2, with_method(2, method("mine", "first version")));
    bench.on(joined(3, local(1, 1)));
    for (seq, left_n) in [(4, 2), (5, 1), (6, 0), (7, 0)] {
        bench.on(session(3, generate(1), lease(1), seq, reply()));
        assert_eq!(unaccounted(&bench), left_n);
    }
    assert_eq!(bench.summary().problems[0].lost.calls, 4);
}

#[test]
fn restarted_worker_counts_every_parallel_call() {
    let events = [SessionEvent::CallsInFlight { n: 4 }, reply()];
    let mut bench = started_with(CoordinatorTimeouts::without_grace(), &events);
    bench.on(abandoned(1, lease(1)));
    assert_eq!(unaccounted(&bench), 3);
}

#[test]
fn report_is_resent_despite_later_answers() {
    let mut bench = started_with(CoordinatorTimeouts::default(), &[test_request(1, 0), reply()]);
    bench.on(lost(1));
    bench.join(2, 2, 0, 1);
    bench.on(result(2, tests(1, 0), lease(2), evaluated(round_report(1, 0), 2)));
    bench.on(joined(3, with_method(1, method("mine", "first version"))));
    let effects = bench.on(inventory(3, &[running(generate(1), lease(1))]));
    assert_eq!(effects.commands, [report(3, lease(1), 0, Ok(round_report(1, 0)))]);
}

/// Starts a run on one worker with `slots` slots.
fn trying(spec: &Arc<RunSpec>, slots: u32) -> TestBench {
    let mut hello = local(1, slots);
    hello.methods = vec![method("mine", "first version")];

    let mut bench = TestBench::new();
    bench.on(submitted(spec));
    bench.join_as(1, hello);
    bench
}

fn crash_event() -> SessionEvent {
    let crash = MethodCrash {
        log: Payload::text("log"),
        tests: Payload::text(""),
    };
    SessionEvent::MethodEnded(MethodEnding {
        crash: Some(crash),
        ..MethodEnding::default()
    })
}

/// Lets a sample crash in its first lease, and returns the jobs that the free slot gets.
fn crash(bench: &mut TestBench, problem: u32) -> Vec<JobId> {
    let lease = lease(problem.into());
    bench.sessions(problem, lease, 1, &[crash_event()]);
    bench.on(result(
        1,
        generate(problem),
        lease,
        failed(FailureClass::Job, "crashed"),
    ));
    granted(&bench.on(credit(1, Role::Gen, 1)), 1)
}

fn is_stopped(bench: &mut TestBench) -> bool {
    bench.on(Event::Ticked);
    matches!(
        bench.view().state,
        RunState::Paused {
            cause: PauseCause::Crashes,
            ..
        }
    )
}

#[test]
fn five_first_crashes_stop_the_run() {
    let spec = run_with(12);
    let mut bench = trying(&spec, 1);

    // Each retry begins with the untried problems.
    for (first, last) in [(1, 5), (6, 10)] {
        if first > 1 {
            assert_eq!(
                granted(&bench.on(Event::RetryRequested { run: run() }), 1),
                [generate(first)]
            );
        }
        for problem in first..last {
            assert_eq!(crash(&mut bench, problem), [generate(problem + 1)]);
        }
        assert_eq!(crash(&mut bench, last), []);
        assert!(is_stopped(&mut bench));
    }

    assert!(is_stopped(&mut bench.restart(&spec, 0)));
}

#[test]
fn slow_success_outweighs_quick_crashes() {
    let mut bench = trying(&run_with(7), 2);
    for problem in 2..6 {
        crash(&mut bench, problem);
    }
    assert_eq!(crash(&mut bench, 6), []);
    assert!(!is_stopped(&mut bench));

    let finished = SessionEvent::Finished(without_program());
    let effects = bench.on(session(1, generate(1), lease(1), 1, finished));
    assert_eq!(granted(&effects, 1), [generate(7)]);
}

#[test]
fn killed_method_uses_up_its_attempts() {
    let spec = external_run();
    let mut bench = trying(&spec, 1);

    for attempt in 1..=u64::from(spec.attempts_max) {
        bench.sessions(1, lease(attempt), attempt, &[crash_event()]);
        bench.on(result(
            1,
            generate(1),
            lease(attempt),
            failed(FailureClass::InfraRetry, "killed"),
        ));
        bench.on(credit(1, Role::Gen, 1));
    }
    assert_eq!(bench.view().error_count, 1);
}

#[test]
fn another_function_is_another_method() {
    let mut bench = TestBench::new();
    bench.on(submitted(&external_run()));

    let function = MethodId {
        function: Some("solve".to_owned()),
        ..method("mine", "first version")
    };
    assert_eq!(granted(&bench.join_as(1, with_method(1, function)), 1), []);
}
