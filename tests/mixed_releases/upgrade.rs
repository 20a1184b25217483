//! Tests that our coordinator finishes the work of the previous release, with its data directory and its workers.

use roundhouse_tests::processes::terminate;
use roundhouse_tests::{assert_has, coordinator};

use super::lab::Lab;
use super::workloads::{
    COMPARISON, CONCLUSION, PLAIN_RUN, STRONG_SCORE, assert_comparison_is_done, assert_plain_run_is_done,
};
use super::{Mix, Release, Releases};

#[test]
#[ignore = "slow tier"]
fn upgraded_coordinator_finishes_a_run() {
    let Some(mut lab) = lab_of_previous_release() else {
        return;
    };

    // A session has four calls, so the upgrade interrupts one.
    upgrade_during(&mut lab, PLAIN_RUN, 6);

    assert_plain_run_is_done(&lab);
    assert_both_clients_repeat_for_free(&mut lab, PLAIN_RUN, STRONG_SCORE);
}

#[test]
#[ignore = "slow tier"]
fn upgraded_coordinator_concludes_a_comparison() {
    let Some(mut lab) = lab_of_previous_release() else {
        return;
    };

    // The upgrade comes before the baseline's second stage.
    upgrade_during(&mut lab, COMPARISON, 10);

    assert_comparison_is_done(&lab);
    assert_both_clients_repeat_for_free(&mut lab, COMPARISON, CONCLUSION);
}

fn lab_of_previous_release() -> Option<Lab> {
    let programs = Releases::build()?.programs(Mix {
        client: Release::Previous,
        coordinator: Release::Previous,
        workers: Release::Previous,
    });
    Some(Lab::start(programs))
}

/// Submits `command`, replaces the coordinator while the call after the `answered` ones is in flight, and lets the fleet
/// finish.
fn upgrade_during(lab: &mut Lab, command: &str, answered: usize) {
    lab.model.hold_after(answered);
    lab.client(command);
    lab.model.wait_for_held_call();

    terminate(lab.fleet.coordinator_pid().unwrap());
    let (status, log) = lab.fleet.wait_for_coordinator_with_output();
    assert_eq!(status.code(), Some(130), "{log}");

    lab.fleet.programs.coordinator = coordinator();
    lab.fleet.restart_coordinator();
    lab.model.release();
    lab.wait_for_rest();
}

/// Repeats `command` with the previous release's client and then with ours. Both must print `result`.
fn assert_both_clients_repeat_for_free(lab: &mut Lab, command: &str, result: &str) {
    let command = format!("{command} --wait");
    assert_has(&lab.repeat_for_free(&command).stdout, result);

    lab.fleet.programs.client = coordinator();
    assert_has(&lab.repeat_for_free(&command).stdout, result);
}
