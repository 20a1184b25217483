//! Tests of releasing a finished run's samples. Each lets another event arrive between the choice of the run and its
//! release, or between the release and the next load.

use std::sync::Arc;

use roundhouse_core::record::{PendingFile, StoreWrite};
use roundhouse_core::run::{RunSource, RunSpec};
use roundhouse_core::{CoordinatorTimeouts, Effects, Event};
use roundhouse_proto::{CancelCause, Remark, SessionEvent, Usage};

use crate::disk::FakeDisk;
use crate::expected::*;
use crate::spec::*;

const TOKENS: Usage = Usage {
    output: 7,
    ..Usage::NONE
};

fn first_run() -> Arc<RunSpec> {
    paid(2, |_| {})
}

/// The run was cancelled with one session finished, and the call of another in flight.
fn releasable() -> TestBench {
    releasable_after(answer(1, 0, Some(TOKENS), 0))
}

/// Like [`releasable`], with the given answer in the first session.
fn releasable_after(answer: SessionEvent) -> TestBench {
    let mut bench = TestBench::asking(&first_run(), 2);
    bench
        .coordinator
        .serve_many(at(bench.now_ms), &mut Effects::default());
    bench.sessions(1, lease(1), 1, &[answer]);
    bench.finish(1, lease(1), 2);
    bench.on(cancel_run(""));

    for file in [
        PendingFile::Statements { run: run() },
        pending_session(1),
        pending_reports(),
    ] {
        assert!(!release(&mut bench));
        bench.on(Event::FileWritten(file));
    }
    assert_eq!(bench.coordinator.releasable_runs(), [run()]);
    bench
}

/// Requests the release, and returns whether the run is unloaded.
fn release(bench: &mut TestBench) -> bool {
    bench.on(Event::ReleaseRequested { run: run() });
    bench.coordinator.unloaded_spec(run()).is_some()
}

fn read_samples(bench: &TestBench) -> Event {
    Event::SamplesLoaded {
        spec: first_run(),
        stored: FakeDisk::of(&bench.batches).stored(),
    }
}

#[test]
fn answer_beyond_its_limit_outlasts_a_release() {
    let mut overlong = answer(1, 0, Some(TOKENS), 0);
    if let SessionEvent::Said { remarks, .. } = &mut overlong {
        remarks.push(Remark::ExceededLimit);
    }
    let mut bench = releasable_after(overlong);

    assert!(release(&mut bench));
    assert_eq!(bench.coordinator.overlong_tokens(run()), TOKENS.output);
}

#[test]
fn retry_overtakes_a_release() {
    let mut bench = releasable();
    bench.on(Event::RetryRequested { run: run() });

    assert!(!release(&mut bench));
    assert_eq!(bench.view().ready_job_count, 2);
}

#[test]
fn late_answer_overtakes_a_release() {
    let mut bench = releasable();
    bench.sessions(2, lease(2), 1, &[answer(2, 0, Some(TOKENS), 0)]);
    assert!(!release(&mut bench));

    bench.on(Event::FileWritten(pending_reports()));
    assert!(release(&mut bench));
    assert_eq!(bench.coordinator.spent(run()).map(|spent| spent.tokens), Some(14));
}

#[test]
fn late_answer_counts_once_across_releases() {
    let mut bench = releasable();
    for _ in 0..2 {
        assert!(release(&mut bench));
        bench.on(read_samples(&bench));
        bench.sessions(2, lease(2), 1, &[answer(2, 0, Some(TOKENS), 0)]);
        bench.on(Event::FileWritten(pending_reports()));

        assert_eq!(bench.view().lost.calls, 1);
    }
}

#[test]
fn source_stays_until_it_is_copied() {
    let mut bench = releasable();
    assert!(release(&mut bench));

    // The third problem must show who answers now, before anything is copied.
    let larger = paid(3, |spec| {
        spec.run = run_numbered(9);
        spec.source = Some(RunSource {
            run: run(),
            name: "first".to_owned(),
            samples: Some(2),
        });
    });
    bench.on(submitted(&larger));
    bench.on(read_samples(&bench));
    assert!(!release(&mut bench));

    bench.on(Event::CancelRequested {
        run: larger.run,
        reason: String::new(),
        cause: CancelCause::Other,
    });
    assert!(release(&mut bench));
}

#[test]
fn samples_of_a_deleted_run_miss_its_successor() {
    let mut bench = releasable();
    assert!(release(&mut bench));
    let outdated = read_samples(&bench);

    bench.on(Event::DeleteRequested { run: run() });
    bench.on(submitted(&first_run()));
    bench.on(outdated);
    assert_eq!(bench.view().generated_count, 0);
}

#[test]
fn loading_revives_no_lease_of_an_older_store() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.finish(1, lease(1), 1);

    // Release 0.6 ends the evaluation's lease only in memory.
    bench.timing = CoordinatorTimeouts::without_grace();
    let mut bench = bench.restart(&spec, 9);
    bench.batches.pop();
    bench.batches.push(vec![StoreWrite::Epoch(2)]);

    bench
        .coordinator
        .serve_many(at(bench.now_ms), &mut Effects::default());
    bench.on(cancel_run(""));
    for file in [
        PendingFile::Statements { run: run() },
        pending_session(1),
        pending_reports(),
    ] {
        bench.on(Event::FileWritten(file));
    }
    assert!(release(&mut bench));

    let stored = FakeDisk::of(&bench.batches).stored();
    bench.on(Event::SamplesLoaded { spec, stored });
    bench.on(joined(2, hello(1, 1, 1)));
    let held = [running(evaluate(1), lease(2))];
    bench.expect(inventory(2, &held), &[], &[forget(2, lease(2))]);
}
