//! Tests of workers that join, leave, go silent and return.

use std::sync::Arc;

use roundhouse_core::record::{JobOutcome, JobRecord, LapsedLease, LeaseHistory, StoreWrite};
use roundhouse_core::run::RunSpec;
use roundhouse_core::{CoordinatorTimeouts, Event, LinkId, ProgressEvent};
use roundhouse_proto::link::{CoordMsg, WorkerMsg};
use roundhouse_proto::{Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

/// Builds the write that requeues a session after `attempts` attempts, because its worker was lost or restarted.
fn failed_attempt(attempts: u32) -> StoreWrite {
    StoreWrite::Job(requeued(session_job(1), attempts, attempts))
}

fn serving(grace_ms: u64, spec: &Arc<RunSpec>) -> TestBench {
    let mut bench = TestBench::with(CoordinatorTimeouts {
        grace_gen_ms: grace_ms,
        grace_eval_ms: grace_ms,
        ..CoordinatorTimeouts::default()
    });
    bench.on(submitted(spec));
    bench.join(1, 1, 1, 0);
    bench.on(started_at(1, lease(1)));
    bench
}

#[test]
fn ping_is_answered() {
    let mut bench = TestBench::serving(&spec(0, |_| {}), 1, 0);
    let link = LinkId(1);
    bench.expect(
        Event::Received {
            link,
            msg: WorkerMsg::Ping { seq: 7 },
        },
        &[],
        &[send(
            1,
            CoordMsg::Pong {
                seq: 7,
                active_endpoints: Vec::new(),
            },
        )],
    );
}

#[test]
fn jobs_of_lost_worker_are_requeued_after_grace() {
    let mut bench = serving(1_000, &spec(1, |_| {}));
    bench.expect_nothing(lost(1));
    bench.pass(999);
    bench.expect_nothing(Event::Ticked);
    bench.pass(1);
    let back = JobRecord {
        busy_ms: 1_000,
        at_ms: 1_000,
        history: lapsed(lease(1), 1),
        ..requeued(session_job(1), 1, 1)
    };
    bench.expect(
        Event::Ticked,
        &[StoreWrite::Job(back)],
        &[retried(1, generate(1), "its worker was lost")],
    );
}

#[test]
fn jobs_are_requeued_immediately_without_grace_period() {
    let mut bench = serving(0, &spec(1, |_| {}));
    bench.expect(
        lost(1),
        &[failed_attempt(1)],
        &[retried(1, generate(1), "its worker was lost")],
    );
}

#[test]
fn job_fails_after_repeatedly_losing_its_worker() {
    let spec = spec(1, |spec| spec.attempts_max = 2);
    let mut bench = serving(0, &spec);
    bench.on(lost(1));
    bench.join(2, 2, 1, 0);
    bench.on(started_at(2, lease(2)));
    let effects = bench.on(lost(2));
    let why = given_up(2, "its worker was lost");
    let error = JobRecord {
        worker_name: None,
        failed_attempts: 2,
        ..with_last_failure(
            WORKER_LOST,
            settled(session_job(1), 2, JobOutcome::Error(why.clone())),
        )
    };
    let finished = over(served_record(&spec, 1, 0));
    assert_effects(
        &effects,
        &[
            StoreWrite::Job(error),
            StoreWrite::Pending(pending_session(1)),
            StoreWrite::Run(finished),
            StoreWrite::Pending(pending_reports()),
        ],
        &[
            session_ended(1, Err(why.clone())),
            session_files(&spec, 1, &[], Err(why)),
            notify(ProgressEvent::Judged { index: 1 }),
            notify(ProgressEvent::GenerationDone { generation_ms: 0 }),
            report_files(&bench),
        ],
    );
}

#[test]
fn returning_worker_keeps_only_jobs_it_reports() {
    let mut bench = TestBench::serving(&spec(2, |_| {}), 2, 0);
    bench.on(started_at(1, lease(2)));
    bench.on(lost(1));
    bench.pass(29_999);
    bench.on(Event::Ticked);
    bench.on(joined(2, next_process(hello(1, 2, 0))));
    let back = JobRecord {
        job: generate(2),
        busy_ms: 29_999,
        at_ms: 29_999,
        ..with_last_failure("its worker was restarted", requeued(session_job(2), 1, 1))
    };
    bench.expect(
        inventory(2, &[running(generate(1), lease(1))]),
        &[StoreWrite::Job(back)],
        &[
            forget(2, lease(2)),
            retried(2, generate(2), "its worker was restarted"),
        ],
    );
    bench.pass(1);
    bench.expect_nothing(Event::Ticked);
    bench.pass(5_000);
    let kept = session(2, generate(1), lease(1), 1, coder_reply(1, 0));
    let effects = bench.on(kept);
    assert_eq!(effects.commands, [ack(2, lease(1), 1)]);
}

#[test]
fn rejoining_closes_the_old_link() {
    let spec = spec(3, |_| {});
    let mut bench = TestBench::serving(&spec, 2, 0);
    bench.on(credit(1, Role::Gen, 0));
    bench.expect(joined(2, hello(1, 2, 0)), &[], &[close(1), welcome(2)]);
    bench.expect_nothing(lost(1));
    let held = [running(generate(1), lease(1)), running(generate(2), lease(2))];
    bench.expect_nothing(inventory(2, &held));
    bench.expect_nothing(credit(1, Role::Gen, 2));
    bench.expect(
        credit(2, Role::Gen, 1),
        &[StoreWrite::Job(leased(session_job(3), 1, lease(3), 1))],
        &[
            notify(ProgressEvent::GenerationStarted { index: 3 }),
            jobs(2, vec![session_grant(&spec, 3, lease(3), 1)]),
        ],
    );
}

#[test]
fn offered_slots_expire_when_link_closes() {
    let mut bench = TestBench::new();
    bench.join(1, 1, 2, 2);
    bench.on(joined(2, hello(1, 2, 2)));
    bench.on(inventory(2, &[]));
    let effects = bench.on(submitted(&spec(2, |_| {})));
    assert_eq!(effects.commands, [statements(&spec(2, |_| {}))]);
}

#[test]
fn job_in_transit_is_not_requeued() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    // An assignment can be delayed for as long as the coordinator's disk is full.
    bench.pass(3_600_000);
    bench.expect_nothing(inventory(1, &[]));
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    bench.expect_nothing(inventory(1, &[running(generate(1), lease(1))]));
}

#[test]
fn job_not_reported_by_its_worker_is_requeued() {
    let spec = spec(1, |_| {});
    let mut bench = serving(1_000, &spec);
    bench.pass(10_000);
    let back = JobRecord {
        busy_ms: 10_000,
        at_ms: 10_000,
        ..requeued(session_job(1), 1, 0)
    };
    bench.expect(
        inventory(1, &[]),
        &[StoreWrite::Job(back)],
        &[
            forget(1, lease(1)),
            retried(1, generate(1), "its worker no longer has it"),
        ],
    );
}

#[test]
fn worker_reporting_too_many_leases_is_disconnected() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    let listed = |n: u64| -> Vec<_> { (1..=n).map(|seq| running(generate(1), lease(seq))).collect() };
    // The limit is two leases for the one slot, plus a margin of 1,024.
    let effects = bench.on(inventory(1, &listed(1_026)));
    assert!(!effects.commands.contains(&close(1)));
    bench.expect(
        inventory(1, &listed(1_027)),
        &[StoreWrite::Job(JobRecord {
            history: LeaseHistory {
                lapsed: lapsed(lease(1), 1).lapsed.map(|lapsed| LapsedLease {
                    is_charged: false,
                    ..lapsed
                }),
                ..LeaseHistory::default()
            },
            ..requeued(session_job(1), 1, 0)
        })],
        &[close(1), retried(1, generate(1), "its worker was disconnected")],
    );
}

#[test]
fn test_report_is_delivered_after_reconnect() {
    let spec = spec(1, |_| {});
    let mut bench = serving(30_000, &spec);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), test_request(1, 0)]);
    bench.join(2, 2, 0, 1);
    bench.on(lost(1));
    let done = ended_on(2, judged_job(tests_job(1, 0), round_report(1, 0), 2));
    bench.expect(
        result(2, tests(1, 0), lease(2), evaluated(round_report(1, 0), 2)),
        &[StoreWrite::Job(done)],
        &[ack(2, lease(2), 0)],
    );
    bench.on(joined(3, hello(1, 1, 0)));
    let held = [running(generate(1), lease(1))];
    bench.expect(
        inventory(3, &held),
        &[],
        &[report(3, lease(1), 0, Ok(round_report(1, 0)))],
    );
    bench.on(session(3, generate(1), lease(1), 3, round_end(1, 0)));
    bench.expect_nothing(inventory(3, &held));
}

/// Advances time by `n` ticks of half a second each.
fn ticks(bench: &mut TestBench, n: u32) {
    for _ in 0..n {
        bench.pass(500);
        bench.expect_nothing(Event::Ticked);
    }
}

#[test]
fn silent_worker_counts_as_lost() {
    let mut bench = serving(0, &spec(1, |_| {}));
    ticks(&mut bench, 8);
    bench.on(ping(1));
    ticks(&mut bench, 20);
    bench.pass(500);
    let back = JobRecord {
        busy_ms: 14_500,
        at_ms: 14_500,
        ..requeued(session_job(1), 1, 1)
    };
    bench.expect(
        Event::Ticked,
        &[StoreWrite::Job(back)],
        &[close(1), retried(1, generate(1), "its worker was lost")],
    );
}

#[test]
fn workers_are_not_lost_while_coordinator_is_suspended() {
    let mut bench = serving(0, &spec(1, |_| {}));
    ticks(&mut bench, 4);
    bench.pass(60_000);
    bench.expect_nothing(Event::Ticked);
    bench.on(ping(1));
    ticks(&mut bench, 20);
}

#[test]
fn infrequent_ticks_still_expire_silent_workers() {
    let mut bench = serving(0, &spec(1, |_| {}));
    bench.pass(60_000);
    bench.expect_nothing(Event::Ticked);
    bench.pass(60_000);
    let effects = bench.on(Event::Ticked);
    assert_eq!(
        effects.commands,
        [close(1), retried(1, generate(1), "its worker was lost")]
    );
}

#[test]
fn goodbye_requeues_jobs_immediately_without_penalty() {
    let mut bench = serving(30_000, &spec(1, |_| {}));
    bench.expect(
        left(1),
        &[StoreWrite::Job(requeued(session_job(1), 1, 0))],
        &[close(1), retried(1, generate(1), "its worker exited")],
    );
    bench.pass(60_000);
    bench.on(Event::Ticked);
    bench.pass(1);
    bench.expect_nothing(Event::Ticked);
}

#[test]
fn tests_of_ended_session_are_not_reassigned() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.join(2, 2, 0, 1);
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    bench.sessions(1, lease(1), 2, &[SessionEvent::Finished(without_program())]);
    bench.expect(
        left(2),
        &[StoreWrite::Job(requeued(tests_job(1, 0), 1, 0))],
        &[close(2)],
    );
    bench.on(joined(3, hello(3, 0, 1)));
    bench.on(inventory(3, &[]));
    bench.expect_nothing(credit(3, Role::Eval, 1));
}
