//! Tests of what keeps a coordinator from spending more on a comparison.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::wait_until;

use super::assert_has;
use super::study::{ALL_CALLS, BEFORE_STAGES, Study};
use crate::cluster::assert_code;

#[test]
fn stages_have_the_submitters_rights_until_those_are_revoked() {
    let study = Study::on(Fleet::start_with(&["--secure"]));
    let shell = |words: &str| study.fleet.place.shell(&format!("coordinator {words}"));
    let access = format!("--access {}", study.fleet.access_file("anna").display());
    let is_valid = || shell(&format!("status {access}")).code == Some(0);

    assert_code(&shell("credential new --role client --personal --name anna"), 0);
    wait_until("the credential is valid", is_valid);
    study.allow(BEFORE_STAGES);
    let submitted = shell(&Study::submit_line(&format!("{access} --rpm 6000")));
    assert_has(&submitted.stderr, "you can stop that with `coordinator cancel ");
    study.wait_for_call(BEFORE_STAGES + 1);

    assert_code(&shell("credential revoke anna"), 0);
    wait_until("the credential is refused", || !is_valid());
    assert_eq!(study.finish(), BEFORE_STAGES + 2);
    assert_has(&study.command("status", 0), "is no longer valid");

    let stage = &study.fleet.runs()[2];
    assert_eq!(stage["owner"]["name"], "anna");
    let digest: roundhouse_proto::Digest = stage["spec"].as_str().unwrap().parse().unwrap();
    let spec = roundhouse_tests::json(&digest.path_in(&study.path("roundhouse_data/blobs")));
    assert_eq!(spec["calls"]["limits"]["requests_per_minute"], 6_000);
}

#[test]
fn edit_or_new_draw_stops_the_earlier_comparison() {
    for (wording, flags, reason) in [
        ("Mine! ", "", "another version"),
        ("Mine: ", "--new", "a new run has replaced"),
    ] {
        let study = Study::on(Fleet::start());
        study.submit_until(BEFORE_STAGES);

        // The later command needs no stage itself.
        fs::write(study.path("wording.py"), format!("HOW = '{wording}'")).unwrap();
        study.command(&Study::submit_line(flags).replace("auto", "3"), 0);

        assert_eq!(study.finish(), BEFORE_STAGES + 2 + 7);
        assert_has(&study.command("status", 0), reason);
    }
}

#[test]
fn cancelling_stops_the_repeats() {
    let study = Study::on(Fleet::start());
    study.fail_the_baseline();
    study.submit_until(BEFORE_STAGES - 1);

    study.command(&format!("cancel {}", study.id(0)), 0);
    assert_eq!(study.finish(), BEFORE_STAGES);
}

#[test]
fn lower_budget_of_a_later_command_limits_the_earlier_comparison() {
    let study = Study::on(Fleet::start());
    study.submit_until(BEFORE_STAGES - 1);

    let later =
        "submit --problems sums.jsonl --model other --against-sampling --name paper --budget-tokens 1";
    assert_has(&study.command(later, 0), "still goes on");
    assert_eq!(study.finish(), BEFORE_STAGES);
}

mod sweeps {
    use super::*;

    #[test]
    fn pausing_or_cancelling_a_finished_run_stops_the_stages() {
        let mut study = Study::on(Fleet::start());
        study.submit_until(BEFORE_STAGES - 1);
        let method = study.id(0);
        wait_until("the method is complete", || {
            study.fleet.runs()[0]["state"] == "complete"
        });

        study.command(&format!("pause {method}"), 0);
        assert_has(&study.submit("", 0), "is paused");
        assert_eq!((study.finish(), study.checks()), (BEFORE_STAGES, 2));

        study.allow(BEFORE_STAGES);
        study.command(&format!("resume {method}"), 0);
        study.wait_for_call(BEFORE_STAGES + 1);
        assert_has(
            &study.command(&format!("cancel {method}"), 0),
            "no further stages",
        );

        study.fleet.kill_coordinator();
        study.fleet.restart_coordinator();
        assert_eq!(study.finish(), BEFORE_STAGES + 2);
        assert_has(
            &study.command("status", 0),
            &format!(
                "stopped: the comparison gets no further stages or repeats, because run {method:.8} was cancelled"
            ),
        );

        study.submit("", 0);
        assert_eq!(study.finish(), ALL_CALLS);
    }

    #[test]
    fn deleted_run_is_not_drawn_again() {
        for (deleted, calls) in [(0, BEFORE_STAGES + 2), (2, BEFORE_STAGES + 1)] {
            let study = Study::on(Fleet::start());
            study.submit_until(BEFORE_STAGES);

            study.command(&format!("runs delete --force {}", study.id(deleted)), 0);
            assert_eq!((study.finish(), study.fleet.runs().len()), (calls, 2));
        }
    }
}
