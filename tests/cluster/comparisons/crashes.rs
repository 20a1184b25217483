//! Tests of a comparison whose coordinator dies.

use roundhouse_tests::TestDir;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::postgres::PostgresServer;

use super::study::{ALL_CALLS, BEFORE_STAGES, Study};
use crate::cluster::assert_code;
use crate::cluster::standby::{ACTIVE, EXPIRE, STANDBY, spawn};

/// Starts the coordinator again, and lets it die just before `step`.
fn die_before(study: &mut Study, step: &str) {
    let (status, output) = study
        .fleet
        .run_coordinator_to_its_end(&[("ROUNDHOUSE_FAILPOINT", step)]);
    assert_eq!(status.code(), None, "{output}");
}

#[test]
fn no_crash_changes_the_conclusion_or_the_bill() {
    let mut study = Study::on(Fleet::start());
    study.submit_until(3);
    study.fleet.kill_coordinator();

    study.allow(BEFORE_STAGES + 1);
    die_before(&mut study, "comparison.release");
    assert_eq!(study.calls(), 7);
    die_before(&mut study, "comparison.drawn");

    study.fleet.restart_coordinator();
    study.wait_for_call(BEFORE_STAGES + 2);
    study.submit("", 0);
    study.fleet.kill_coordinator();

    study.allow(usize::MAX);
    die_before(&mut study, "comparison.stage");
    assert_eq!(study.calls(), BEFORE_STAGES + 2);
    die_before(&mut study, "comparison.conclude");

    // The worker keeps its jobs, so not even the calls in flight are repeated.
    study.fleet.restart_coordinator();
    assert_eq!(study.finish(), ALL_CALLS);
    let conclusion = study.fetch();
    assert_eq!(conclusion, study.local_conclusion());

    study.fleet.kill_coordinator();
    assert_code(&study.fleet.place.shell(
        "coordinator compact roundhouse_data && coordinator backup copy.tar.zst && rm -r roundhouse_data baseline_outputs fetched \
         && coordinator restore copy.tar.zst"), 0);
    study.fleet.restart_coordinator();
    assert_eq!(study.fetch(), conclusion);
}

#[test]
fn crash_adds_no_repeat() {
    let mut study = Study::on(Fleet::start());
    study.fail_the_baseline();
    study.submit_until(BEFORE_STAGES + 3);

    study.fleet.kill_coordinator();
    study.fleet.restart_coordinator();
    assert_eq!(study.finish(), BEFORE_STAGES + 3 * 3);
}

#[test]
fn standby_finishes_the_comparison_on_its_own_host() {
    let Some(postgres) = PostgresServer::start() else {
        return;
    };
    let url = postgres.url();
    let mut first = spawn(TestDir::new(), (&postgres, &url), &[]);
    first.wait_for_output(ACTIVE, 1);
    let second = spawn(TestDir::new(), (&postgres, &url), &[]);
    second.wait_for_output(STANDBY, 1);
    first.url = format!("{},{}", first.url, second.url);

    let mut study = Study::on(first);
    study.submit_until(BEFORE_STAGES);
    study.fleet.kill_coordinator();
    assert_code(
        &study.fleet.place.shell("rm -r roundhouse_data baseline_outputs"),
        0,
    );
    postgres.sql(EXPIRE);
    second.wait_for_output(ACTIVE, 1);

    assert_eq!((study.finish(), study.checks()), (ALL_CALLS, 4));
    assert_eq!(study.fetch(), study.local_conclusion());
}
