//! Tests that a budget counts the tokens of an answer that broke off, and counts them once.

use std::sync::Arc;

use roundhouse_core::limits::pricing::{Money, RunBudget};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::CallsInProgress;
use roundhouse_core::{CoordinatorTimeouts, Event};
use roundhouse_proto::link::{CallEnd, CallProgress, OutputVisibility, WorkerMsg};

use crate::budgets::{output, refused, tokens, with_budget};
use crate::expected::*;
use crate::reservations::{answered, received, stored, wants};
use crate::spec::*;

fn grouped() -> Arc<RunSpec> {
    let mut spec = RunSpec::clone(&with_budget(1, tokens(30_000)));
    spec.calls.budget_group = Some("paper".to_owned());
    Arc::new(spec)
}

/// Starts call 1, of whose answer 20,000 tokens then arrive.
fn streaming(timing: CoordinatorTimeouts) -> TestBench {
    let mut bench = TestBench::with(timing);
    bench.on(submitted(&grouped()));
    bench.join_as(1, local(1, 1));
    bench.on(wants(1, 1));
    bench.on(grown_to(20_000));
    bench
}

pub(crate) fn grown_to(answer_tokens: u64) -> Event {
    let calls = vec![CallProgress {
        call: 1,
        silent_ms: 0,
        chunks_n: answer_tokens,
        answer_tokens,
        visibility: OutputVisibility::Shown,
    }];
    received(1, WorkerMsg::CallsProgressed { calls })
}

fn broken_at(tokens: u64) -> Event {
    let end = CallEnd {
        answer_tokens: Some(tokens),
        is_broken: true,
        ..CallEnd::default()
    };
    received(1, WorkerMsg::CallEnded { call: 1, end })
}

fn spent(bench: &TestBench) -> u64 {
    bench
        .coordinator
        .group_spent(run())
        .expect("the run has a group")
        .tokens
}

/// Loses the worker of [`streaming`] for longer than its grace period.
fn with_lost_worker() -> TestBench {
    let mut bench = streaming(CoordinatorTimeouts::default());
    bench.on(lost(1));
    bench.pass(200_000);
    bench.on(Event::Ticked);
    bench.on(Event::Ticked);
    assert_eq!(spent(&bench), 20_000);
    bench
}

#[test]
fn broken_answer_uses_up_the_budget_but_is_no_usage() {
    let dollars = RunBudget {
        micros: Some(30_000),
        tokens: None,
    };
    for budget in [tokens(30_000), dollars] {
        let spec = with_budget(1, budget);
        let mut bench = TestBench::asking(&spec, 1);
        bench.on(wants(1, 1));
        bench.on(broken_at(40_000));
        bench.expect(wants(1, 2), &[], &[refused(1, 2)]);

        let bench = bench.restart(&spec, 9);
        assert_eq!(bench.coordinator.exhausted_budget(run()), Some(budget));
        let view = bench.view();
        assert_eq!(view.broken.usage, output(40_000));
        assert_eq!((view.usage.total(), view.cost), (0, Some(Money::default())));
    }
}

#[test]
fn crash_keeps_the_last_checkpoint() {
    let mut bench = streaming(CoordinatorTimeouts::without_grace());
    bench.expect_nothing(grown_to(20_100));
    assert_eq!(spent(&bench), 0);

    for _ in 0..2 {
        bench = bench.restart(&grouped(), 9);
        assert_eq!(spent(&bench), 20_000);
    }
}

#[test]
fn stored_answer_leaves_no_estimate() {
    for events in [
        vec![answered(1, 25_000), stored(1, 1, 25_000)],
        vec![stored(1, 1, 25_000)],
    ] {
        let mut bench = streaming(CoordinatorTimeouts::without_grace());
        for event in events {
            bench.on(event);
        }
        assert_eq!(spent(&bench.restart(&grouped(), 9)), 25_000);
    }
}

#[test]
fn end_after_the_lease_counts_once() {
    for lease_end in [given_back(1, lease(1), "abandoned"), cancel_run("too dear")] {
        let mut bench = streaming(CoordinatorTimeouts::default());
        bench.on(lease_end);
        bench.on(broken_at(20_000));
        assert_eq!(spent(&bench), 20_000);
    }
}

#[test]
fn restarted_worker_has_broken_its_answer() {
    let mut bench = streaming(CoordinatorTimeouts::default());
    bench.on(lost(1));
    bench.on(joined(2, local(1, 1)));
    bench.on(given_back(2, lease(1), "the worker was restarted"));
    assert_eq!(spent(&bench), 20_000);
}

#[test]
fn returning_worker_continues_its_answer() {
    let mut bench = with_lost_worker();
    bench.on(joined(2, local(1, 1)));
    bench.on(inventory(2, &[running(generate(1), lease(1))]));
    assert_eq!(spent(&bench), 0);
}

#[test]
fn late_answer_replaces_its_estimate() {
    let mut bench = with_lost_worker();
    bench.on(joined(2, local(1, 1)));
    bench.on(session(
        2,
        generate(1),
        lease(1),
        1,
        answer(1, 0, Some(output(25_000)), 0),
    ));
    assert_eq!(spent(&bench), 25_000);
}

#[test]
fn status_shows_an_answer_until_it_ends() {
    let mut bench = streaming(CoordinatorTimeouts::default());
    assert_eq!(
        bench.view().in_progress,
        CallsInProgress {
            calls: 1,
            tokens: 20_000
        }
    );

    bench.on(broken_at(21_000));
    assert_eq!(bench.view().in_progress, CallsInProgress::default());
}
