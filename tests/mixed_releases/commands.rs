//! Tests that the everyday commands give the right score and pay once, in every mix of releases.

use roundhouse_tests::assert_has;

use super::in_every_mix;
use super::lab::Lab;
use super::workloads::{
    COMPARISON, CONCLUSION, EXPERIMENT, PLAIN_RUN, STRONG_SCORE, assert_comparison_is_done,
    assert_experiment_is_done, assert_plain_run_is_done,
};

/// A budget that no test uses up.
const AMPLE_BUDGET: &str = "--budget-tokens 1000000";

#[test]
#[ignore = "slow tier"]
fn self_collaboration_gets_the_right_score() {
    in_every_mix(|lab| {
        let command = format!("{PLAIN_RUN} --wait");

        assert_has(&lab.client(&command).stdout, STRONG_SCORE);
        assert_plain_run_is_done(lab);
        assert_has(&lab.repeat_for_free(&command).stdout, STRONG_SCORE);
    });
}

#[test]
#[ignore = "slow tier"]
fn paused_experiment_reuses_a_smaller_one() {
    in_every_mix(|lab| {
        pause_experiment(lab);
        go_back_after_smaller_experiment(lab, &format!("{EXPERIMENT} --wait"));
    });
}

#[test]
#[ignore = "slow tier"]
fn experiment_out_of_budget_reuses_a_smaller_one() {
    in_every_mix(|lab| {
        use_up_budget(lab);
        go_back_after_smaller_experiment(lab, &format!("{EXPERIMENT} {AMPLE_BUDGET} --wait"));
    });
}

#[test]
#[ignore = "slow tier"]
fn resume_by_name_ends_a_pause() {
    in_every_mix(|lab| {
        pause_experiment(lab);

        lab.client("resume paper");
        lab.wait_for_rest();

        assert_experiment_is_done(lab);
        lab.repeat_for_free(&format!("{EXPERIMENT} --wait"));
    });
}

#[test]
#[ignore = "slow tier"]
fn resume_by_name_raises_a_budget() {
    in_every_mix(|lab| {
        use_up_budget(lab);

        lab.client(&format!("resume paper {AMPLE_BUDGET}"));
        lab.wait_for_rest();

        assert_experiment_is_done(lab);
    });
}

#[test]
#[ignore = "slow tier"]
fn watched_comparison_reaches_its_conclusion() {
    in_every_mix(|lab| {
        let command = format!("{COMPARISON} --wait");

        assert_has(&lab.client(&command).stdout, CONCLUSION);
        lab.wait_for_rest();

        assert_comparison_is_done(lab);
        assert_has(&lab.repeat_for_free(&command).stdout, CONCLUSION);
    });
}

#[test]
#[ignore = "slow tier"]
fn comparison_concludes_without_its_client() {
    in_every_mix(|lab| {
        lab.client(COMPARISON);
        lab.wait_for_rest();

        assert_comparison_is_done(lab);
        lab.repeat_for_free(COMPARISON);
    });
}

/// Submits the experiment, and pauses it during its fourth call.
fn pause_experiment(lab: &Lab) {
    lab.model.hold_after(3);
    lab.client(EXPERIMENT);
    lab.model.wait_for_held_call();

    lab.client("pause paper");
    lab.model.release();
    lab.wait_for_rest();

    assert_eq!(lab.states(), ["paused"; 2]);
    assert_eq!(lab.model.sample_calls(), 4);
}

/// Submits the experiment with a budget that its first call uses up.
fn use_up_budget(lab: &Lab) {
    lab.client_with_code(&format!("{EXPERIMENT} --budget-tokens 1 --wait"), 3);
    lab.wait_for_rest();

    assert_eq!(lab.states(), ["paused"; 2]);
    assert_eq!(lab.model.sample_calls(), 1);
}

/// Runs the stopped experiment's `command` on five problems, and then on all problems.
fn go_back_after_smaller_experiment(lab: &Lab, command: &str) {
    let smaller = lab.client(&format!("{command} --limit 5"));
    lab.wait_for_rest();
    assert_has(&smaller.stdout, "Pass@1: 60.00% (3/5)");
    assert_has(&smaller.stdout, "Pass@1: 20.00% (1/5)");
    assert_eq!(lab.model.sample_calls(), 2 * 5);

    let whole = lab.client(command);
    lab.wait_for_rest();
    assert_has(&whole.stdout, STRONG_SCORE);
    assert_experiment_is_done(lab);

    lab.repeat_for_free(command);
}
