//! Tests of how the workers on one host share its cores, and where evaluations are assigned.

use std::collections::BTreeMap;
use std::ops::Range;

use roundhouse_core::{Command, CoordinatorTimeouts, Effects, Event};
use roundhouse_proto::link::{CoordMsg, CpuLimits, Hello};
use roundhouse_proto::{JobKind, Role};

use crate::expected::*;
use crate::spec::*;

/// Builds the `Hello` of a worker with `slots` evaluation slots on a host with `cores` cores.
fn on_host(host: &str, cores: u32, n: u8, slots: u32) -> Box<Hello> {
    let mut hello = hello(n, 0, slots);
    hello.boot_id = host.to_owned();
    hello.cores = cores;
    hello
}

/// A worker's CPUs, and its quotas as pairs of a group and its cores.
type Allocation<'a> = (Range<u32>, &'a [(u64, u32)]);

/// Joins one worker for each allocation on one host, and returns their shares.
fn shares_of(workers: &[Allocation<'_>]) -> Vec<u32> {
    let mut bench = TestBench::new();
    let mut shares = BTreeMap::new();
    for (n, (cpus, quotas)) in (1..).zip(workers) {
        let limits = quotas.iter().map(|(_, cores)| *cores);
        let mut hello = on_host("a", limits.fold(cpus.end - cpus.start, u32::min), n, 100);
        hello.cpu_limits = CpuLimits {
            cpus: cpus.clone().collect(),
            quotas: quotas.iter().copied().collect(),
        };
        shares.extend(shares_sent(&bench.on(joined(n.into(), hello))));
    }
    shares.into_values().collect()
}

/// Returns the core shares that `effects` sends to workers, by link.
fn shares_sent(effects: &Effects) -> Vec<(u64, u32)> {
    let share = |command: &Command| match command {
        Command::Send {
            link,
            msg: CoordMsg::Sandboxes { n },
        } => Some((link.0, *n)),
        _ => None,
    };
    effects.commands.iter().filter_map(share).collect()
}

#[test]
fn share_is_limited_by_slots_and_cores() {
    let mut bench = TestBench::new();
    bench.expect(
        joined(1, on_host("a", 8, 1, 3)),
        &[],
        &[welcome(1), send(1, CoordMsg::Sandboxes { n: 3 })],
    );
    let effects = bench.on(joined(2, on_host("b", 8, 2, 100)));
    assert_eq!(shares_sent(&effects), [(2, 8)]);
}

#[test]
fn generation_only_worker_gets_no_share() {
    let mut bench = TestBench::new();
    assert_eq!(shares_sent(&bench.on(joined(1, hello(1, 8, 0)))), []);
    assert_eq!(shares_sent(&bench.on(joined(2, hello(2, 0, 8)))), [(2, 8)]);
}

#[test]
fn shares_change_when_workers_join_or_leave() {
    let mut bench = TestBench::new();
    bench.on(joined(1, on_host("a", 8, 1, 8)));
    let effects = bench.on(joined(2, on_host("a", 8, 2, 8)));
    assert_eq!(
        shares_sent(&effects),
        [(1, 4), (2, 4)],
        "the worker whose share shrinks is notified first"
    );
    let effects = bench.on(joined(3, on_host("a", 8, 3, 1)));
    assert_eq!(
        shares_sent(&effects),
        [(2, 3), (3, 1)],
        "the remainder goes to the first worker"
    );
    assert_eq!(shares_sent(&bench.on(left(1))), [(2, 7)]);
    assert_eq!(
        shares_sent(&bench.on(lost(2))),
        [],
        "the last worker already has all it can use"
    );
}

#[test]
fn different_hosts_have_independent_shares() {
    let mut bench = TestBench::new();
    assert_eq!(shares_sent(&bench.on(joined(1, on_host("a", 8, 1, 8)))), [(1, 8)]);
    assert_eq!(shares_sent(&bench.on(joined(2, on_host("b", 2, 2, 8)))), [(2, 2)]);
    assert_eq!(shares_sent(&bench.on(left(1))), []);
}

#[test]
fn workers_share_only_common_cpus() {
    let allocations = Vec::from_iter((0..8).map(|n| (8 * n..8 * n + 8, &[][..])));
    assert_eq!(shares_of(&allocations), [8; 8]);
    assert_eq!(shares_of(&[(0..4, &[]), (0..4, &[]), (4..8, &[])]), [2, 2, 4]);
    assert_eq!(shares_of(&[(0..4, &[]), (2..6, &[])]), [3, 3]);
    assert_eq!(shares_of(&[(0..8, &[]), (0..2, &[]), (0..2, &[])]), [6, 1, 1]);
}

#[test]
fn workers_share_only_common_quotas() {
    assert_eq!(shares_of(&[(0..64, &[(1, 4)]), (0..64, &[(2, 4)])]), [4, 4]);
    assert_eq!(shares_of(&[(0..64, &[(1, 4)]), (0..64, &[(1, 4)])]), [2, 2]);
    assert_eq!(shares_of(&[(0..6, &[(1, 4)]), (0..6, &[(2, 4)])]), [3, 3]);
    assert_eq!(
        shares_of(&[(0..64, &[(1, 2), (9, 6)]), (0..64, &[(2, 8), (9, 6)])]),
        [2, 4]
    );
}

#[test]
fn worker_with_unknown_cpus_shares_with_its_whole_host() {
    let mut bench = TestBench::new();
    let mut pinned = on_host("a", 4, 1, 8);
    pinned.cpu_limits.cpus = (4..8).collect();
    bench.on(joined(1, pinned));
    let effects = bench.on(joined(2, on_host("a", 6, 2, 8)));
    assert_eq!(shares_sent(&effects), [(1, 3), (2, 3)]);
}

#[test]
fn workers_outnumbering_cores_get_one_sandbox_each() {
    let mut bench = TestBench::new();
    for n in 1..=5 {
        let effects = bench.on(joined(n.into(), on_host("a", 2, n, 4)));
        assert_eq!(
            shares_sent(&effects).last(),
            Some(&(n.into(), if n == 1 { 2 } else { 1 }))
        );
    }
}

#[test]
fn share_is_resent_only_on_new_link() {
    let mut bench = TestBench::new();
    bench.on(joined(1, on_host("a", 8, 1, 8)));
    bench.on(joined(2, on_host("a", 8, 2, 8)));
    assert_eq!(shares_sent(&bench.on(joined(3, on_host("a", 8, 1, 8)))), [(3, 4)]);
    assert_eq!(
        shares_sent(&bench.on(lost(1))),
        [],
        "that link was already closed"
    );
    assert_eq!(shares_sent(&bench.on(Event::Ticked)), []);
}

#[test]
fn lost_worker_has_no_share() {
    let mut bench = TestBench::with(CoordinatorTimeouts {
        grace_gen_ms: 60_000,
        grace_eval_ms: 60_000,
        ..CoordinatorTimeouts::default()
    });
    bench.on(joined(1, on_host("a", 8, 1, 8)));
    bench.on(joined(2, on_host("a", 8, 2, 8)));
    assert_eq!(shares_sent(&bench.on(lost(1))), [(2, 8)]);
    bench.pass(60_000);
    assert_eq!(
        shares_sent(&bench.on(Event::Ticked)),
        [],
        "its jobs expire, but its share was already released"
    );
    assert_eq!(
        shares_sent(&bench.on(joined(3, on_host("a", 8, 1, 8)))),
        [(2, 4), (3, 4)]
    );
}

#[test]
fn share_of_silent_worker_is_redistributed() {
    let mut bench = TestBench::new();
    bench.on(joined(1, on_host("a", 8, 1, 8)));
    bench.on(joined(2, on_host("a", 8, 2, 8)));
    for _ in 0..6 {
        bench.pass(2_000);
        bench.on(ping(2));
        let effects = bench.on(Event::Ticked);
        if !shares_sent(&effects).is_empty() {
            assert_eq!(shares_sent(&effects), [(2, 8)]);
            return;
        }
    }
    panic!("the silent worker was never detected");
}

/// Builds a coordinator with `n` queued evaluations, whose sessions ran on worker 1.
fn with_evaluations(n: u32) -> TestBench {
    let mut bench = TestBench::serving(&spec(n, |_| {}), n, 0);
    for problem in 1..=n {
        bench.finish(problem, lease(problem.into()), 1);
    }
    bench
}

#[test]
fn worker_prefetches_half_its_share() {
    for (cores, expected) in [(1, 3), (2, 4), (4, 6), (8, 12), (100, 20)] {
        let mut bench = with_evaluations(20);
        bench.on(joined(2, on_host("a", cores, 2, 100)));
        bench.on(inventory(2, &[]));
        let effects = bench.on(credit(2, Role::Eval, 101));
        assert_eq!(granted(&effects, 2).len(), expected, "{cores} cores");
    }
}

#[test]
fn only_worker_of_a_run_may_fill_its_slots() {
    let mut bench = with_evaluations(20);
    bench.coordinator.fill_slots();
    bench.on(joined(2, on_host("a", 2, 2, 12)));
    bench.on(inventory(2, &[]));
    assert_eq!(granted(&bench.on(credit(2, Role::Eval, 14)), 2).len(), 14);
}

#[test]
fn assignments_follow_share_changes() {
    let mut bench = with_evaluations(20);
    bench.on(joined(2, on_host("a", 4, 2, 8)));
    bench.on(joined(3, on_host("a", 4, 3, 8)));
    let effects = bench.on(credit(2, Role::Eval, 9));
    assert_eq!(
        granted(&effects, 2).len(),
        4,
        "two sandboxes and two prefetched jobs"
    );
    let effects = bench.on(left(3));
    assert_eq!(
        (shares_sent(&effects), granted(&effects, 2).len()),
        (vec![(2, 4)], 2)
    );

    bench.on(joined(4, on_host("a", 4, 4, 8)));
    let judged = |n: u32| evaluated(final_report(n), CASES);
    // The sessions used the first 20 leases.
    for n in 1..=2 {
        let effects = bench.on(result(2, evaluate(n), lease(20 + u64::from(n)), judged(n)));
        assert_eq!(
            granted(&effects, 2).len(),
            0,
            "the worker is at or above its capacity"
        );
    }
    let effects = bench.on(result(2, evaluate(3), lease(23), judged(3)));
    assert_eq!(granted(&effects, 2).len(), 1);
}

#[test]
fn worker_with_most_idle_sandboxes_is_chosen() {
    let mut bench = with_evaluations(0);
    bench.on(submitted(&spec(3, |spec| spec.run = run_numbered(2))));
    bench.on(joined(2, on_host("a", 2, 2, 100)));
    bench.on(credit(2, Role::Eval, 101));
    bench.on(joined(3, on_host("b", 4, 3, 4)));
    bench.on(credit(3, Role::Eval, 5));
    bench.on(joined(4, hello(4, 3, 0)));
    bench.on(credit(4, Role::Gen, 3));
    for (problem, link) in [(1, 3), (2, 3), (3, 2)] {
        let job = roundhouse_proto::JobId {
            run: run_numbered(2),
            problem,
            kind: JobKind::Generate,
        };
        let finished = roundhouse_proto::SessionEvent::Finished(with_program(problem));
        // The first lease ids belong to the sessions, and the following ones to the evaluations.
        let effects = bench.on(session(4, job, lease(problem.into()), 1, finished));
        assert_eq!(granted(&effects, link).len(), 1, "problem {problem}");
    }
}

/// A coordinator whose only evaluation worker (link 2) has two sandboxes and slots for two programs.
fn with_two_sandboxes(runs: &[std::sync::Arc<roundhouse_core::run::RunSpec>]) -> TestBench {
    let mut bench = TestBench::new();
    bench.on(joined(1, hello(1, 99, 0)));
    for spec in runs {
        bench.on(submitted(spec));
    }
    bench.on(credit(1, Role::Gen, 99));
    bench.on(joined(2, on_host("a", 2, 2, 2)));
    bench.on(inventory(2, &[]));
    bench
}

#[test]
fn round_tests_never_starve_final_evaluations() {
    let mut bench = with_two_sandboxes(&[spec(40, |_| {})]);
    bench.on(credit(2, Role::Eval, 4));
    for problem in 2..=40 {
        let request = test_request(1, 0);
        bench.on(session(1, generate(problem), lease(problem.into()), 1, request));
    }
    let finished = roundhouse_proto::SessionEvent::Finished(with_program(1));
    let effects = bench.on(session(1, generate(1), lease(1), 1, finished));
    assert_eq!(granted(&effects, 2), [evaluate(1)]);
}

#[test]
fn higher_priority_run_can_use_occupied_slots() {
    let of_run = |n: u8, priority| {
        spec(9, |spec| {
            spec.run = run_numbered(n);
            spec.priority = priority;
        })
    };
    let mut bench = with_two_sandboxes(&[of_run(1, 0), of_run(2, 9)]);
    bench.on(credit(2, Role::Eval, 4));
    let finish = |bench: &mut TestBench, run: u8, problem: u32, n: u64| {
        let job = roundhouse_proto::JobId {
            run: run_numbered(run),
            ..generate(problem)
        };
        let finished = roundhouse_proto::SessionEvent::Finished(with_program(problem));
        let effects = bench.on(session(1, job, lease(n), 1, finished));
        granted(&effects, 2).len()
    };
    // The sessions of the second run were assigned first.
    let all = (1..=9).map(|problem| finish(&mut bench, 1, problem, 9 + u64::from(problem)));
    assert_eq!(all.collect::<Vec<_>>(), [1, 1, 1, 1, 0, 0, 0, 0, 0]);
    let important = (1..=9).map(|problem| finish(&mut bench, 2, problem, problem.into()));
    assert_eq!(important.collect::<Vec<_>>(), [1, 1, 1, 1, 0, 0, 0, 0, 0]);
}
