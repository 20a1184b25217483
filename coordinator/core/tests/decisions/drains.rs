//! Tests of draining workers. Such a worker gets no new jobs, even if it reconnects. The drain ends with its goodbye
//! message.

use roundhouse_core::record::StoreWrite;
use roundhouse_core::views::status::StallReason;
use roundhouse_core::{Event, LinkId};
use roundhouse_proto::Role;
use roundhouse_proto::link::{CoordMsg, WorkerMsg};

use crate::expected::*;
use crate::spec::*;

fn drain(n: u8) -> Event {
    let worker = worker(n);
    Event::DrainRequested {
        worker,
        deadline_ms: None,
    }
}

fn drain_within(deadline_ms: u64) -> Event {
    Event::DrainRequested {
        worker: worker(1),
        deadline_ms: Some(deadline_ms),
    }
}

fn undrain(n: u8) -> Event {
    let worker = worker(n);
    Event::UndrainRequested { worker }
}

fn drains(bench: &TestBench) -> Vec<bool> {
    let views = bench.coordinator.worker_views(at(bench.now_ms));
    views.iter().map(|view| view.is_draining).collect()
}

const LAST: CoordMsg = CoordMsg::Drain { last: true };

#[test]
fn drain_request_is_sent_once_and_stops_assignments() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 1, 0);
    bench.expect(drain(1), &[StoreWrite::Draining(worker(1))], &[send(1, LAST)]);
    bench.expect_nothing(drain(1));
    assert_eq!(drains(&bench), [true]);
    bench.expect_nothing(credit(1, Role::Gen, 1));
    let role = Role::Gen;
    assert_eq!(bench.view().stuck, [StallReason::Draining { role }]);
    bench.join(2, 2, 1, 0);
    assert_eq!(bench.view().leased_job_count, 2);
}

#[test]
fn unknown_worker_is_not_drained() {
    let mut bench = TestBench::new();
    bench.expect_nothing(drain(1));
    bench.expect_nothing(undrain(1));
}

#[test]
fn drain_request_persists_until_worker_says_goodbye() {
    let spec = spec(3, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.on(lost(1));
    bench.expect(drain(1), &[StoreWrite::Draining(worker(1))], &[]);
    let effects = bench.on(joined(2, hello(1, 1, 0)));
    assert_eq!(effects.commands.last(), Some(&send(2, LAST)));
    let mut bench = bench.restart(&spec, 7);
    let effects = bench.on(joined(3, hello(1, 1, 0)));
    assert_eq!(effects.commands.last(), Some(&send(3, LAST)));
    bench.on(inventory(3, &[]));
    bench.expect_nothing(credit(3, Role::Gen, 1));
    bench.expect(left(3), &[StoreWrite::DrainEnded(worker(1))], &[close(3)]);
    bench.join(4, 1, 1, 0);
    assert_eq!((drains(&bench), bench.view().leased_job_count), (vec![false], 1));
}

#[test]
fn drain_request_does_not_apply_to_new_process() {
    let process = |n: u8| {
        let mut hello = hello(1, 1, 0);
        hello.process = roundhouse_proto::ProcessId(worker(n).0);
        hello
    };
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(1, |_| {})));
    bench.on(joined(1, process(1)));
    bench.on(drain(1));
    bench.on(lost(1));
    let effects = bench.on(joined(2, process(1)));
    assert_eq!(effects.commands.last(), Some(&send(2, LAST)));
    // The worker's host reboots.
    bench.on(lost(2));
    let effects = bench.on(joined(3, process(2)));
    assert_eq!(effects.writes, [StoreWrite::DrainEnded(worker(1))]);
    bench.on(inventory(3, &[]));
    let effects = bench.on(credit(3, Role::Gen, 1));
    assert_eq!(granted(&effects, 3), [generate(1)]);
}

#[test]
fn undrained_worker_gets_jobs_again() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 1, 0);
    bench.on(drain(1));
    bench.expect(
        undrain(1),
        &[StoreWrite::DrainEnded(worker(1))],
        &[send(1, CoordMsg::Undrain)],
    );
    bench.expect_nothing(undrain(1));
    let effects = bench.on(credit(1, Role::Gen, 1));
    assert_eq!(granted(&effects, 1), [generate(2)]);
}

#[test]
fn draining_worker_accepts_only_round_tests() {
    let mut bench = TestBench::serving(&spec(2, |_| {}), 2, 1);
    bench.on(drain(1));
    bench.finish(2, lease(2), 1);
    let effects = bench.on(session(1, generate(1), lease(1), 1, test_request(1, 0)));
    assert_eq!(granted(&effects, 1), [tests(1, 0)]);
    bench.on(result(1, tests(1, 0), lease(3), evaluated(round_report(1, 0), 2)));
    bench.finish(1, lease(1), 2);
    assert_eq!(
        (bench.view().ready_job_count, bench.view().leased_job_count),
        (2, 0)
    );
}

#[test]
fn worker_can_drain_itself_without_store_writes() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 1, 0);
    bench.on(credit(1, Role::Gen, 0));
    let leaving = |link| Event::Received {
        link: LinkId(link),
        msg: WorkerMsg::Inventory {
            running: vec![running(generate(1), lease(1))],
            spooled: Vec::new(),
            is_leaving: true,
        },
    };
    bench.expect_nothing(leaving(1));
    bench.expect_nothing(credit(1, Role::Gen, 2));
    assert_eq!(drains(&bench), [true]);
    let role = Role::Gen;
    assert_eq!(bench.view().stuck, [StallReason::Draining { role }]);
    // The worker's next process accepts jobs again.
    bench.on(joined(2, hello(1, 1, 0)));
    bench.on(inventory(2, &[running(generate(1), lease(1))]));
    let effects = bench.on(credit(2, Role::Gen, 1));
    assert_eq!(granted(&effects, 2), [generate(2)]);
}

#[test]
fn endpoint_of_draining_worker_is_not_chosen() {
    let spec = spec(1, |spec| use_endpoint(spec, None));
    let mut bench = TestBench::new();
    bench.join_as(1, hello_offering(1, 1, &[("old", None)]));
    bench.join_as(2, hello_offering(2, 1, &[("new", None)]));
    bench.on(drain(1));
    let effects = bench.on(submitted(&spec));
    assert_eq!(granted(&effects, 2), [generate(1)]);
    assert_eq!(bench.view().endpoint.as_deref(), Some("new"));
}

#[test]
fn only_the_current_deadline_takes_jobs_away() {
    for (later_requests, kept_jobs) in [
        (vec![], 0),
        (vec![drain(1)], 0),
        (vec![drain_within(60_000)], 1),
        (vec![undrain(1)], 1),
        (vec![undrain(1), drain(1)], 1),
    ] {
        let mut bench = TestBench::serving(&spec(3, |_| {}), 1, 0);
        bench.on(drain_within(1_000));
        for request in &later_requests {
            bench.on(request.clone());
        }

        bench.pass(1_000);
        bench.on(Event::Ticked);
        assert_eq!(bench.view().leased_job_count, kept_jobs, "{later_requests:?}");
    }
}
