//! Tests of lost samples: how often a run repeats them, and which errors count as failed.

use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunState;
use roundhouse_core::{Effects, Event, ProgressEvent};
use roundhouse_proto::link::JobResult;
use roundhouse_proto::{ErrorCause, FailureClass, Notice, Role};

use crate::expected::*;
use crate::spec::*;

fn repeating(spec: &Arc<RunSpec>, sessions: u32, evaluations: u32) -> TestBench {
    let mut bench = TestBench::serving(spec, sessions, evaluations);
    bench.coordinator.enable_loss_repeats(&[]);
    bench
}

fn loss() -> JobResult {
    failed(FailureClass::Model, "the model is gone")
}

fn crash() -> JobResult {
    failed_with(failure(FailureClass::Job, "the method `mine` ended with exit code 1").into_crash(None))
}

fn refusal() -> JobResult {
    failed_with(failure(FailureClass::Model, "the prompt was flagged").with_cause(ErrorCause::Refusal))
}

fn announces_repeat(effects: &Effects, count: u32) -> bool {
    let notice = ProgressEvent::Notice(Notice::LossesRepeated { count });
    effects.commands.contains(&notify(notice))
}

fn counted_as_failed(bench: &TestBench) -> Vec<bool> {
    let samples = bench.summary().problems;
    samples.iter().map(|sample| sample.counts_as_failed).collect()
}

#[test]
fn only_the_users_retry_reopens_crashes() {
    let mut bench = repeating(&spec(2, |_| {}), 2, 0);
    bench.on(result(1, generate(1), lease(1), crash()));
    bench.on(result(1, generate(2), lease(2), loss()));

    let effects = bench.on(credit(1, Role::Gen, 2));
    assert_eq!(granted(&effects, 1), [generate(2)]);

    let effects = bench.on(Event::RetryRequested { run: run() });
    assert_eq!(granted(&effects, 1), [generate(1)]);
}

#[test]
fn lost_session_is_repeated_three_times_before_generation_ends() {
    let mut bench = repeating(&spec(1, |_| {}), 1, 0);
    let generation_end = notify(ProgressEvent::GenerationDone { generation_ms: 0 });

    for count in 1..=3 {
        let effects = bench.on(result(1, generate(1), lease(count.into()), loss()));
        assert!(announces_repeat(&effects, count));
        assert!(!effects.commands.contains(&generation_end));
        bench.on(credit(1, Role::Gen, 1));
    }

    let effects = bench.on(result(1, generate(1), lease(4), loss()));
    assert!(effects.commands.contains(&generation_end));
    assert_eq!(bench.summary().status, RunState::incomplete("1 error"));
    assert_eq!(counted_as_failed(&bench), [false]);
}

#[test]
fn lost_evaluation_is_repeated_without_its_session() {
    let mut bench = repeating(&spec(1, |_| {}), 1, 1);
    bench.finish(1, lease(1), 1);

    let unfit = failed(FailureClass::Job, "the tests cannot be read");
    let effects = bench.on(result(1, evaluate(1), lease(2), unfit));
    assert!(announces_repeat(&effects, 1));

    let effects = bench.on(credit(1, Role::Eval, 1));
    assert_eq!(granted(&effects, 1), [evaluate(1)]);
    bench.judge(1, lease(3));
    assert_eq!(bench.summary().status, RunState::Complete);
}

#[test]
fn stopping_run_repeats_nothing() {
    let mut bench = repeating(&spec(1, |_| {}), 1, 0);
    bench.on(Event::StopRequested { run: run() });

    bench.on(result(1, generate(1), lease(1), loss()));
    assert_eq!(bench.summary().status, RunState::incomplete("1 error"));
}

#[test]
fn crash_counts_as_failed_but_a_single_rejection_does_not() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 3, 0);
    for (problem, ending) in (1..).zip([crash(), refusal(), loss()]) {
        bench.on(result(1, generate(problem), lease(problem.into()), ending));
    }

    assert_eq!(counted_as_failed(&bench), [true, false, false]);
}

#[test]
fn rejections_of_every_prompt_are_losses() {
    let mut bench = repeating(&spec(1, |_| {}), 1, 0);
    for attempt in 1..=4 {
        bench.on(result(1, generate(1), lease(attempt), refusal()));
        bench.on(credit(1, Role::Gen, 1));
    }

    assert_eq!(bench.summary().status, RunState::incomplete("1 error"));
    assert_eq!(counted_as_failed(&bench), [false]);
}
