//! Tests of run deletion: what remains of the run, and how other runs are affected.

use roundhouse_core::record::StoreWrite;
use roundhouse_core::{Command, Event};
use roundhouse_proto::{CancelCause, Role, RunId};

use crate::disk::FakeDisk;
use crate::expected::*;
use crate::spec::*;

fn delete(run: RunId) -> Event {
    Event::DeleteRequested { run }
}

#[track_caller]
fn expect_deleted(bench: &mut TestBench, run: RunId) {
    bench.expect(
        delete(run),
        &[StoreWrite::Deleted(run)],
        &[Command::ForgetRun { run }],
    );
}

#[test]
fn unfinished_run_is_not_deleted() {
    let mut bench = TestBench::serving(&spec(2, |_| {}), 1, 1);
    let before = bench.view();
    bench.expect_nothing(delete(run()));
    assert_eq!(bench.view(), before);
}

#[test]
fn deletion_removes_all_records() {
    let mut bench = TestBench::serving(&spec(4, |_| {}), 3, 1);
    bench.finish(2, lease(2), 1);
    bench.on(cancel_run("too dear"));
    expect_deleted(&mut bench, run());
    assert_eq!(bench.coordinator.runs(), []);
    assert!(bench.coordinator.summary(run()).is_none());
    let stored = FakeDisk::of(&bench.batches).stored();
    assert_eq!(
        (stored.runs, stored.jobs, stored.sessions, stored.pending),
        (vec![], vec![], vec![], vec![])
    );
}

#[test]
fn events_after_deletion_write_nothing() {
    let mut bench = TestBench::serving(&spec(2, |_| {}), 2, 1);
    bench.finish(2, lease(2), 1);
    bench.on(cancel_run("too dear"));
    bench.on(delete(run()));
    bench.expect_nothing(Event::FileWritten(pending_reports()));
    let late = result(1, evaluate(2), lease(3), evaluated(final_report(2), CASES));
    bench.expect(late, &[], &[forget(1, lease(3))]);
    for role in [Role::Gen, Role::Eval] {
        bench.expect_nothing(credit(1, role, 3));
    }
    bench.expect_nothing(Event::Ticked);
}

#[test]
fn run_can_be_deleted_twice() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 1);
    bench.on(cancel_run("too dear"));
    for _ in 0..2 {
        expect_deleted(&mut bench, run());
    }
}

#[test]
fn run_that_failed_to_load_can_be_deleted() {
    let mut bench = TestBench::new();
    expect_deleted(&mut bench, run_numbered(7));
}

#[test]
fn deleted_run_starts_afresh_when_resubmitted() {
    let spec = spec(2, |_| {});
    let mut bench = TestBench::serving(&spec, 2, 1);
    bench.finish(1, lease(1), 1);
    bench.on(cancel_run("too dear"));
    bench.on(delete(run()));
    bench.on(submitted(&spec));
    let view = bench.view();
    assert_eq!(
        (view.generated_count, view.passed_count + view.failed_count),
        (0, 0)
    );
    let stored = FakeDisk::of(&bench.batches).stored();
    assert_eq!(stored.runs.len(), 1);
    assert!(stored.sessions.is_empty());
}

/// A new run must not get the same queue position as an existing run, or their jobs would be mixed in the queue.
#[test]
fn run_order_stays_unique_after_deletion() {
    let numbered = |n: u8| spec(1, |spec| spec.run = run_numbered(n));
    let mut bench = TestBench::new();
    for n in 1..=3 {
        bench.on(submitted(&numbered(n)));
    }
    let reason = String::new();
    let run = run_numbered(1);
    bench.on(Event::CancelRequested {
        run,
        reason,
        cause: CancelCause::Other,
    });
    expect_deleted(&mut bench, run);
    bench.on(submitted(&numbered(4)));
    assert_eq!(bench.coordinator.runs(), [4, 3, 2].map(run_numbered));
    for n in 2..=4 {
        let view = bench.coordinator.run_view(at(bench.now_ms), run_numbered(n));
        assert_eq!(view.map(|view| view.ready_job_count), Some(1), "run {n}");
    }
}

#[test]
fn deletion_cancels_orphaned_round_tests() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 1);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), test_request(1, 0)]);
    bench.fail(1, lease(1));
    assert_eq!(bench.view().leased_job_count, 1);
    let reason = "its run was deleted".to_owned();
    let cancel = roundhouse_proto::link::CoordMsg::Cancel {
        lease: lease(2),
        reason,
    };
    bench.expect(
        delete(run()),
        &[StoreWrite::Deleted(run())],
        &[send(1, cancel), Command::ForgetRun { run: run() }],
    );
}
