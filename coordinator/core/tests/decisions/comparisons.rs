//! Tests of when a submitted comparison works, and of what stops it.

use roundhouse_core::comparison::{
    ComparedRun, Comparison, ComparisonRest, RunChange, RunOutline, StopReason,
};
use roundhouse_core::limits::pricing::RunBudget;
use roundhouse_core::run::{CallLimits, KeptSettings};
use roundhouse_core::{Owner, OwnerKind};
use roundhouse_proto::RunId;

use crate::expected::*;
use crate::spec::*;

fn baseline() -> RunId {
    run_numbered(9)
}

fn comparing(methods: &[RunId]) -> Comparison {
    let compared = |run, methods| ComparedRun {
        run,
        is_started: true,
        outline: RunOutline {
            methods,
            ..RunOutline::default()
        },
        settings: KeptSettings::new(&spec(1, |_| {})),
    };

    let mut runs: Vec<_> = methods.iter().map(|&run| compared(run, Vec::new())).collect();
    runs.push(compared(baseline(), (0..methods.len()).collect()));
    Comparison {
        runs,
        ..Comparison::default()
    }
}

fn resumed() -> RunChange {
    RunChange::Resumed(RunBudget::default(), CallLimits::default())
}

fn at_rest(bench: &TestBench) -> Comparison {
    let marks = [(run(), bench.coordinator.run_mark(run()).expect("a run"))].into();
    Comparison {
        rest: Some(ComparisonRest {
            marks,
            ..ComparisonRest::default()
        }),
        ..comparing(&[run()])
    }
}

#[test]
fn run_that_ends_during_the_conclusion_wakes_the_driver() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 1);
    let comparison = at_rest(&bench);
    assert!(comparison.current_rest(&bench.coordinator).is_some());

    bench.fail(1, lease(1));
    assert_eq!(comparison.current_rest(&bench.coordinator), None);
}

#[test]
fn user_wakes_the_driver_but_a_restart_does_not() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 1);
    bench.fail(1, lease(1));
    let mut comparison = at_rest(&bench);

    let core = bench.restart(&spec(1, |_| {}), 0).coordinator;
    comparison.apply(run(), resumed());
    assert!(comparison.current_rest(&core).is_some());

    comparison.apply(run(), RunChange::Paused);
    comparison.apply(run(), resumed());
    assert_eq!(comparison.current_rest(&core), None);
}

#[test]
fn resuming_ends_only_the_pause_of_that_run() {
    let mut comparison = comparing(&[run()]);
    let cancelled = StopReason::Cancelled(run());

    for (run, change, expected) in [
        (run_numbered(7), RunChange::Paused, None),
        (run(), RunChange::Paused, Some(StopReason::Paused(run()))),
        (baseline(), resumed(), Some(StopReason::Paused(run()))),
        (run(), resumed(), None),
        (run(), RunChange::Stopped(cancelled), Some(cancelled)),
        (run(), resumed(), Some(cancelled)),
    ] {
        comparison.apply(run, change);
        assert_eq!(comparison.stop_reason(), expected, "{change:?}");
        assert_eq!(
            comparing(&[crate::spec::run()]).repeats(&comparison),
            expected.is_none()
        );
    }
}

#[test]
fn command_replaces_only_what_it_concludes_too() {
    let owned = |name, methods: &[RunId]| Comparison {
        owner: Some(Owner::new(name, OwnerKind::Personal)),
        ..comparing(methods)
    };
    let one = owned("anna", &[run()]);
    let both = owned("anna", &[run(), run_numbered(7)]);

    assert!(both.replaces(&one));
    assert!(!one.replaces(&both));
    assert!(!owned("ben", &[run()]).replaces(&one));
}
