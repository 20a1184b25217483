//! Tests of which attempts count against a job. An attempt counts if the worker died after the job had started, but
//! before the job made progress.

use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_core::{CoordinatorTimeouts, Effects};
use roundhouse_proto::link::Hello;
use roundhouse_proto::{JobId, LeaseId, ProcessId, Role, SessionEvent, StopReason};

use crate::expected::*;
use crate::spec::*;

/// Builds the `Hello` of worker 1 with a fixed process id and the endpoint `local`.
fn same_process(slots: u32) -> Box<Hello> {
    let mut hello = local(1, slots);
    hello.process = ProcessId(worker(7).0);
    hello
}

/// Returns the numbers of failed attempts for a problem's session and for its evaluation.
fn failed_attempts(bench: &TestBench, problem: u32) -> [u32; 2] {
    let explained = bench.coordinator.explain(at(bench.now_ms), run(), problem);
    let explained = explained.expect("the run has this problem");
    [0, 1].map(|job: usize| explained[job].failed_attempts)
}

/// Asserts that the session of problem 1 is queued, and returns its failed attempts and unaccounted calls.
fn charged(bench: &TestBench) -> (u32, u32) {
    assert_eq!(bench.view().ready_job_count, 1);
    (failed_attempts(bench, 1)[0], bench.view().unaccounted_call_count)
}

#[test]
fn undelivered_job_is_not_penalized() {
    let mut bench = TestBench::new();
    bench.on(submitted(&paid(1, |_| {})));
    bench.join_as(1, same_process(1));
    bench.on(lost(1));
    bench.on(joined(2, same_process(1)));
    bench.on(inventory(2, &[]));
    assert_eq!(charged(&bench), (0, 0));
}

#[test]
fn job_returned_while_disconnected_is_not_penalized() {
    let mut bench = TestBench::new();
    bench.on(submitted(&paid(1, |_| {})));
    bench.join_as(1, same_process(1));
    bench.on(started_at(1, lease(1)));
    bench.on(lost(1));
    bench.on(joined(2, same_process(1)));
    bench.on(inventory(2, &[]));
    assert_eq!(charged(&bench).0, 0);
}

#[test]
fn worker_death_counts_only_against_started_evaluation() {
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(&spec(3, |_| {})));
    bench.join(1, 1, 3, 0);
    for n in 1..=3 {
        bench.finish(n, lease(n.into()), 1);
    }
    bench.join(2, 2, 0, 3);
    let waiting = [1, 2, 3].map(|problem| running(evaluate(problem), lease(3 + u64::from(problem))));
    bench.on(inventory(2, &waiting));
    bench.on(started_at(2, lease(5)));
    bench.on(lost(2));
    assert_eq!(
        [1, 2, 3].map(|problem| failed_attempts(&bench, problem)[1]),
        [0, 1, 0]
    );
}

#[test]
fn session_progress_resets_failed_attempts() {
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(&spec(1, |_| {})));
    let mut failed = Vec::new();
    for n in 1..=12 {
        bench.join(n, 1, 1, 0);
        bench.on(started_at(n, lease(n)));
        if n % 3 == 0 {
            bench.on(session(n, generate(1), lease(n), n / 3, coder_reply(1, 0)));
        }
        bench.on(lost(n));
        failed.push(failed_attempts(&bench, 1)[0]);
    }
    assert_eq!(failed, [1, 2, 0, 1, 2, 0, 1, 2, 0, 1, 2, 0]);
}

fn leases(effects: &Effects) -> Vec<(JobId, LeaseId)> {
    let grants = grants(effects).into_iter();
    grants.map(|(_, grant)| (grant.job, grant.lease)).collect()
}

#[test]
fn poison_job_does_not_fail_other_jobs() {
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(&spec(4, |_| {})));
    for link in 1..=6 {
        let mut begun = leases(&bench.join_as(link, hello(1, 4, 0)));
        while !begun.is_empty() {
            for (_, lease) in &begun {
                bench.on(started_at(link, *lease));
            }
            if begun.iter().any(|(job, _)| *job == generate(3)) {
                break;
            }
            let finished = || SessionEvent::Finished(without_program());
            let ended = begun.into_iter();
            let next = ended.map(|(job, lease)| leases(&bench.on(session(link, job, lease, 1, finished()))));
            begun = next.flatten().collect();
        }
        bench.on(lost(link));
    }
    let why = given_up(3, WORKER_LOST);
    let ended = || ProblemOutcome::NoProgram(StopReason::NoCode);
    assert_eq!(
        bench.outcomes(),
        [ended(), ended(), ProblemOutcome::Error(why), ended()]
    );
}

#[test]
fn suspect_jobs_prefer_different_workers() {
    let mut bench = TestBench::with(CoordinatorTimeouts::without_grace());
    bench.on(submitted(&spec(2, |_| {})));
    bench.join(1, 1, 2, 0);
    for n in 1..=2 {
        bench.on(started_at(1, lease(n)));
    }
    bench.on(joined(2, hello(2, 9, 0)));
    bench.on(joined(3, hello(3, 2, 0)));
    bench.on(credit(2, Role::Gen, 9));
    bench.on(credit(3, Role::Gen, 2));
    let effects = bench.on(lost(1));
    assert_eq!(
        (granted(&effects, 2), granted(&effects, 3)),
        (vec![generate(1)], vec![generate(2)])
    );
}
