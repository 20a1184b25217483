//! Tests of the stop for long answers, in runs whose first wave does not end.

use roundhouse_proto::link::{CallEnd, WorkerMsg};

use crate::budgets::refused;
use crate::expected::*;
use crate::reservations::{LIMIT, answered, received, stored, wants};
use crate::spec::*;

/// Starts two sessions that may raise their limit, on a server with a key.
fn without_budget() -> TestBench {
    let mut hello = local(1, 2);
    hello.endpoints[0].has_key = true;

    let mut bench = TestBench::new();
    bench.on(submitted(&paid(2, |spec| {
        spec.session.reasoning_max_tokens = Some(LIMIT);
    })));
    bench.join_as(1, hello);
    bench
}

fn is_refused(bench: &mut TestBench, call: u64) -> bool {
    bench.on(wants(1, call)).commands.contains(&refused(1, call))
}

#[test]
fn paused_call_does_not_prevent_the_stop() {
    let mut bench = without_budget();
    bench.on(wants(2, 99));

    for call in 1..=16 {
        assert!(!is_refused(&mut bench, call));
        bench.on(answered(call, 70_000));
        bench.on(stored(1, call, 70_000));
    }
    assert!(is_refused(&mut bench, 17));
}

#[test]
fn only_long_broken_answers_cause_the_stop() {
    for (tokens, stops) in [(30_000, false), (60_000, true)] {
        let mut bench = without_budget();
        for call in 1..=2 {
            assert!(!is_refused(&mut bench, call));
            let end = CallEnd {
                answer_tokens: Some(tokens),
                is_broken: true,
                ..CallEnd::default()
            };
            bench.on(received(1, WorkerMsg::CallEnded { call, end }));
        }
        assert_eq!(is_refused(&mut bench, 3), stops);
    }
}
