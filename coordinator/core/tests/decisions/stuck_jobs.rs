//! Tests of jobs that make no progress, and of workers that do not stop cancelled jobs.

use roundhouse_core::record::StoreWrite;
use roundhouse_core::{Command, Effects, Event, LinkId, ProgressEvent};
use roundhouse_proto::link::{CoordMsg, WorkerMsg};
use roundhouse_proto::{LeaseId, Role};

use crate::expected::*;
use crate::spec::*;

/// Half of the evaluation timeout, in milliseconds.
const HALF_MS: u64 = 30 * 60_000;
/// Half of the maximum time allowed between a session's events, in milliseconds.
const HALF_SESSION_MS: u64 = 2 * 60 * 60_000;

/// Advances time while workers 1 and 2 send only pings. Returns the combined effects of all ticks.
fn pass(bench: &mut TestBench, ms: u64) -> Effects {
    let mut all = Effects::default();
    for _ in 0..ms / 2_000 {
        bench.pass(2_000);
        for link in [1, 2] {
            bench.on(ping(link));
        }
        let effects = bench.on(Event::Ticked);
        all.writes.extend(effects.writes);
        all.commands.extend(effects.commands);
    }
    all
}

fn cancel(link: u64, lease: LeaseId, reason: &str) -> Command {
    let reason = reason.to_owned();
    send(link, CoordMsg::Cancel { lease, reason })
}

fn dropped(link: u64, lease: LeaseId) -> Event {
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::Dropped { lease },
    }
}

#[test]
fn stuck_session_is_cancelled_and_penalized() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    assert_eq!(pass(&mut bench, HALF_SESSION_MS), Effects::default());
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    assert_eq!(pass(&mut bench, 2 * HALF_SESSION_MS - 2_000), Effects::default());
    let effects = pass(&mut bench, 2_000);
    let why = "generation made no progress in 240 minutes";
    assert_eq!(
        effects.commands,
        [cancel(1, lease(1), why), retried(1, generate(1), why)]
    );
    let [StoreWrite::Job(record)] = &effects.writes[..] else {
        panic!("{:?}", effects.writes);
    };
    assert_eq!((record.failed_attempts, &record.history.lapsed), (1, &None));
}

#[test]
fn call_of_stuck_session_is_unaccounted() {
    let spec = spec(1, |spec| use_endpoint(spec, Some("local")));
    let mut bench = TestBench::asking(&spec, 1);
    pass(&mut bench, 2 * HALF_SESSION_MS);
    assert_eq!(bench.view().unaccounted_call_count, 1);
}

#[test]
fn waiting_for_tests_suspends_session_timeout() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), test_request(1, 0)]);
    pass(&mut bench, 4 * HALF_SESSION_MS);
    assert_eq!(bench.view().leased_job_count, 1);
    bench.join(2, 2, 0, 1);
    let judged = evaluated(round_report(1, 0), 2);
    bench.on(Event::Ticked);
    bench.on(result(2, tests(1, 0), lease(2), judged));
    assert_eq!(pass(&mut bench, 2 * HALF_SESSION_MS - 2_000), Effects::default());
    assert_eq!(pass(&mut bench, 2_000).commands.len(), 2);
}

#[test]
fn evaluation_timeout_restarts_when_job_starts() {
    let why = "evaluation did not finish in 60 minutes";
    for has_begun in [false, true] {
        let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 1);
        bench.finish(1, lease(1), 1);
        assert_eq!(pass(&mut bench, HALF_MS), Effects::default());
        if has_begun {
            bench.expect_nothing(started_at(1, lease(2)));
            assert_eq!(pass(&mut bench, HALF_MS), Effects::default());
        }
        let effects = pass(&mut bench, HALF_MS);
        assert_eq!(
            effects.commands,
            [cancel(1, lease(2), why), retried(1, evaluate(1), why)]
        );
    }
}

#[test]
fn timeout_allows_for_queueing_and_slow_cases() {
    let mut bench = TestBench::serving(
        &spec(2, |spec| {
            spec.evaluation.limits.wall_ms = HALF_MS;
        }),
        2,
        2,
    );
    bench.finish(1, lease(1), 1);
    bench.finish(2, lease(2), 1);
    bench.expect_nothing(started_at(1, lease(3)));
    let longest_ms = 2 * u64::from(CASES) * HALF_MS;
    assert_eq!(pass(&mut bench, longest_ms - 2_000), Effects::default());
    let stuck = pass(&mut bench, 2_000);
    let of_first = |command: &Command| matches!(command, Command::Send { msg: CoordMsg::Cancel { lease: of, .. }, .. } if *of == lease(3));
    assert!(of_first(&stuck.commands[0]), "{stuck:?}");
    assert_eq!(stuck.commands.len(), 2, "the other job starts next");
}

#[test]
fn start_message_from_wrong_worker_is_ignored() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 1);
    bench.finish(1, lease(1), 1);
    bench.join(2, 2, 1, 0);
    pass(&mut bench, HALF_MS);
    bench.expect_nothing(started_at(2, lease(2)));
    assert_eq!(pass(&mut bench, HALF_MS).commands.len(), 2);
}

#[test]
fn job_timeouts_restart_after_coordinator_was_suspended() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    pass(&mut bench, HALF_SESSION_MS);
    bench.pass(4 * HALF_SESSION_MS);
    bench.expect_nothing(Event::Ticked);
    assert_eq!(pass(&mut bench, HALF_SESSION_MS), Effects::default());
}

#[test]
fn unconfirmed_cancellation_disconnects_worker_once() {
    let spec = spec(2, |_| {});
    let other = crate::spec::spec(1, |spec| spec.run = run_numbered(2));
    let mut bench = TestBench::serving(&spec, 2, 0);
    bench.on(submitted(&other));
    bench.on(credit(1, Role::Gen, 1));
    bench.on(cancel_run("too dear"));
    bench.on(dropped(1, lease(2)));
    assert_eq!(pass(&mut bench, 58_000), Effects::default());
    let effects = pass(&mut bench, 2_000);
    let notice = "worker `host 1` did not stop generate:001 within 60 s and was disconnected; restart it if \
                  it stays busy";
    let session = roundhouse_proto::JobId {
        run: other.run,
        ..generate(1)
    };
    assert_eq!(
        effects.commands,
        [
            notify(ProgressEvent::Notice(notice.into())),
            close(1),
            Command::Notify {
                run: other.run,
                progress: ProgressEvent::Retried {
                    index: 1,
                    job: session.to_string(),
                    reason: "its worker was disconnected".to_owned(),
                },
            },
        ]
    );
    let [StoreWrite::Job(record)] = &effects.writes[..] else {
        panic!("{:?}", effects.writes);
    };
    assert_eq!((record.job, record.failed_attempts), (session, 0));

    bench.on(joined(2, hello(1, 3, 0)));
    let held = [running(generate(1), lease(1)), running(session, lease(3))];
    let effects = bench.on(inventory(2, &held));
    let (old, new) = (lease(3), lease(4));
    assert_eq!(
        effects.commands,
        [forget(2, lease(1)), send(2, CoordMsg::Adopt { old, new })]
    );
    assert_eq!(
        pass(&mut bench, 200_000),
        Effects::default(),
        "it is not repeated for the same job"
    );
}

#[test]
fn confirmed_cancellation_keeps_worker_connected() {
    for confirmation in [dropped(1, lease(1)), inventory(1, &[])] {
        let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
        bench.on(cancel_run("too dear"));
        pass(&mut bench, 50_000);
        bench.expect_nothing(confirmation);
        assert_eq!(pass(&mut bench, 200_000), Effects::default());
    }
}

#[test]
fn worker_is_disconnected_for_ignoring_forget_message() {
    let session_of =
        |bench: &mut TestBench| bench.on(session(1, generate(1), lease(1), 1, coder_reply(1, 0)));
    let listed = |bench: &mut TestBench| bench.on(inventory(1, &[running(generate(1), lease(1))]));
    let stale_report: [&dyn Fn(&mut TestBench) -> Effects; 2] = [&session_of, &listed];
    for stale_report in stale_report {
        let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
        bench.on(given_back(1, lease(1), "no room"));
        assert_eq!(stale_report(&mut bench).commands, [forget(1, lease(1))]);
        assert_eq!(pass(&mut bench, 58_000), Effects::default());
        // A repeated message does not extend the deadline.
        stale_report(&mut bench);
        assert_eq!(pass(&mut bench, 2_000).commands.last(), Some(&close(1)));
    }
}

#[test]
fn closing_a_link_drops_pending_cancellations() {
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(1, |_| {})));
    bench.join(1, 1, 1, 0);
    bench.on(cancel_run("too dear"));
    bench.on(joined(2, hello(1, 1, 0)));
    bench.on(inventory(2, &[]));
    assert_eq!(pass(&mut bench, 200_000), Effects::default());
}
