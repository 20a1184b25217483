//! Tests of owners: their rights, which run a repeated command refers to, and which runs share a budget.

use roundhouse_core::OwnerKind::{Admin, Personal, Shared, Unverified};
use roundhouse_core::{Event, Owner, RunAction};
use roundhouse_proto::{CancelCause, RunId};

use crate::expected::*;
use crate::spec::*;

/// Submits a run of the experiment `paper`.
fn submit(bench: &mut TestBench, run: RunId, owner: Option<&Owner>, continues: Option<RunId>) {
    let spec = spec(1, |spec| {
        (spec.run, spec.continues) = (run, continues);
        spec.calls.budget_group = Some("paper".to_owned());
    });
    bench.on(Event::Submitted {
        spec_blob: spec_blob(&spec),
        spec,
        owner: owner.cloned(),
    });
}

#[test]
fn rights_depend_on_name_and_kind() {
    let owners = [Personal, Shared, Unverified, Admin].map(|kind| Owner::new("anna", kind));
    let ben = Owner::new("ben", Personal);
    let runs = Vec::from_iter(owners.iter().chain([&ben]).map(Some).chain([None]));
    // The columns are the runs of the four annas, that of ben, and one without an owner.
    let rights = owners.each_ref().map(|caller| {
        let mark = |owner: &Option<&Owner>| match [RunAction::Control, RunAction::Retry]
            .map(|it| caller.may(it, *owner))
        {
            [true, true] => 'A',
            [false, true] => 'r',
            [false, false] => '-',
            [true, false] => '?',
        };
        String::from_iter(runs.iter().map(mark))
    });
    assert_eq!(rights, ["A----r", "-rrr-r", "------", "AAAAAA"]);
}

#[test]
fn each_owner_finds_their_own_run() {
    let mut bench = TestBench::new();
    let owners =
        [("lab", Shared), ("other", Shared), ("anna", Personal)].map(|(name, kind)| Owner::new(name, kind));
    let ids = owners.each_ref().map(|owner| {
        let id = bench.coordinator.resolve_run(run(), Some(owner));
        submit(&mut bench, id, Some(owner), None);
        id
    });
    assert_eq!(bench.coordinator.runs().len(), 3);
    assert_eq!(
        owners
            .each_ref()
            .map(|owner| bench.coordinator.resolve_run(run(), Some(owner))),
        ids
    );
    // If these ids change, users pay for their runs again.
    assert_eq!(
        (ids[0], ids[2].to_string().as_str()),
        (run(), "f28d1cc1-229b-813a-95e8-f5ca11eb6326")
    );

    // An admin continues the run of a shared credential under either id, but never a personal run.
    let admin = Owner::new("admin", Admin);
    for (found, next) in [(ids[0], ids[1]), (ids[1], run())] {
        assert_eq!(bench.coordinator.resolve_run(run(), Some(&admin)), found);
        let reason = String::new();
        bench.on(Event::CancelRequested {
            run: found,
            reason,
            cause: CancelCause::Other,
        });
        bench.on(Event::DeleteRequested { run: found });
        assert_eq!(bench.coordinator.resolve_run(run(), Some(&admin)), next);
    }
}

#[test]
fn experiment_without_owner_keeps_its_runs_and_budget() {
    let mut bench = TestBench::new();
    let [anna, ben] = ["anna", "ben"].map(|name| Owner::new(name, Personal));
    let [old, added, added_later, of_ben] = [1, 2, 3, 4].map(run_numbered);
    submit(&mut bench, old, None, None);
    assert_eq!(bench.coordinator.resolve_run(old, Some(&anna)), old);
    submit(&mut bench, added, Some(&anna), Some(old));
    submit(&mut bench, added_later, Some(&anna), Some(added));
    // Naming the run of another owner does not open its budget.
    submit(&mut bench, of_ben, Some(&ben), Some(added));
    let sizes = [old, added, added_later, of_ben].map(|run| bench.coordinator.budget_run_count(run));
    assert_eq!(sizes, [3, 3, 3, 1]);
    // Nor does naming the run without an owner, once another owner has continued it.
    submit(&mut bench, run_numbered(5), Some(&ben), Some(old));
    assert_eq!(bench.coordinator.budget_run_count(old), 3);
}
