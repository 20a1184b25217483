//! Tests of runs that wait until their comparison releases them.

use std::sync::Arc;

use roundhouse_core::Event;
use roundhouse_core::record::UserPause;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::{CancelCause, Digest};

use crate::expected::*;
use crate::spec::*;

fn held() -> Arc<RunSpec> {
    spec(1, |spec| spec.is_held = true)
}

fn release() -> Event {
    Event::HoldEnded {
        spec: spec(1, |_| {}),
        spec_blob: Digest::compute(b"released"),
    }
}

#[test]
fn hold_is_no_pause_and_survives_a_restart() {
    let mut bench = TestBench::serving(&held(), 1, 1).restart(&held(), 0);
    bench.join(2, 2, 1, 1);
    bench.on(Event::ResumeRequested { run: run() });
    let view = bench.view();
    assert_eq!(
        (view.state, view.pause, view.leased_job_count),
        (RunState::Active, None, 0)
    );

    bench.pass(5_000);
    assert_eq!(granted(&bench.on(release()), 2).len(), 1);
    assert_eq!(
        (bench.view().active_ms, bench.view().spec_blob),
        (0, Digest::compute(b"released"))
    );
    bench.expect_nothing(release());
}

#[test]
fn held_run_rests_only_without_a_driver() {
    let mut bench = TestBench::serving(&held(), 1, 1);
    bench.on(Event::HoldsReviewed {
        unattended: vec![run()],
    });
    assert!(bench.view().state.is_at_rest());

    bench.on(Event::HoldsReviewed {
        unattended: Vec::new(),
    });
    assert_eq!(
        (bench.view().state, bench.view().leased_job_count),
        (RunState::Active, 0)
    );
}

#[test]
fn late_release_does_not_overrule_a_user() {
    let pause = UserPause {
        by: "anna".to_owned(),
        reason: String::new(),
    };
    let reason = String::new();

    for (stop, go_on) in [
        (
            Event::PauseRequested { run: run(), pause },
            Event::ResumeRequested { run: run() },
        ),
        (
            Event::CancelRequested {
                run: run(),
                reason,
                cause: CancelCause::Other,
            },
            Event::RetryRequested { run: run() },
        ),
    ] {
        let mut bench = TestBench::serving(&held(), 1, 1);
        bench.on(stop);
        assert_eq!(granted(&bench.on(release()), 1), []);
        assert!(bench.view().state.is_at_rest());
        assert_eq!(granted(&bench.on(go_on), 1).len(), 1);
    }
}

#[test]
fn run_that_an_older_release_started_is_not_held() {
    let started = TestBench::serving(&spec(1, |_| {}), 1, 1);
    let bench = started.restart(&held(), 0);

    assert!(bench.coordinator.held_runs().is_empty());
}
