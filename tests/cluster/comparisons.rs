//! Tests of comparisons that the coordinator finishes without a client.

mod crashes;
mod stopping;
mod study;

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::monitoring::page;
use roundhouse_tests::postgres::own_address;
use roundhouse_tests::processes::terminate;
use roundhouse_tests::{assert_has, json, wait_until};

use self::study::{ALL_CALLS, BEFORE_STAGES, Study};
use super::text_of;

#[test]
fn one_fetch_brings_all_stages_and_the_conclusion() {
    let view = own_address().to_string();
    let study = Study::on(Fleet::start_with(&["--view", &view]));
    study.allow(0);
    let submitted = study.submit("--priority=-5", 0);
    assert_has(&submitted, "you can stop that with `coordinator cancel ");

    study.wait_for_call(1);
    let baseline = &study.fleet.runs()[1];
    assert_has(&submitted, &study.id(1));
    assert_eq!(
        (&baseline["state"], &baseline["experiment"]["held"]),
        (&"active".into(), &true.into())
    );
    assert!(baseline["pause"].is_null());

    assert_eq!(study.finish(), ALL_CALLS);
    assert!(study.fleet.runs().iter().all(|run| run["priority"] == -5));
    assert_has(&study.command("retry paper", 1), "`paper` is an experiment");
    let status = study.command("status paper", 0);
    assert_has(&status, "mine.py:solve, calls=7 against the baseline");
    assert_has(&status, "concluded: No significant difference");
    assert_has(&status, "stage 3 of the baseline");
    assert_eq!(status.matches("0.00%").count(), 2, "{status}");

    let conclusion = study.fetch();
    assert_eq!(conclusion, study.local_conclusion());
    assert_has(&page(&view, "/?lang=en").1, "No significant difference");

    // A stage leaves the latest score alone.
    study.command(&format!("fetch {} --output-dir one", study.id(0)), 0);
    study.command("fetch last --output-dir one", 0);
    assert_eq!(
        json(&study.path("baseline_results.json"))["summary"]["run_id"],
        study.id(0)
    );

    let compare = format!(
        "coordinator compare --lang en {} {}",
        study.fetched(1),
        study.fetched(0)
    );
    assert_has(&study.fleet.place.shell(&compare).stdout, &conclusion);
    fs::remove_dir_all(study.path(&study.fetched(3))).unwrap();
    assert_has(
        &study.fleet.place.shell(&compare).stdout,
        "Stage 3 of the baseline is missing",
    );
}

#[test]
fn watching_and_repeating_cause_no_call() {
    let study = Study::on(Fleet::start());
    study.submit_until(BEFORE_STAGES);
    assert_has(&study.submit("", 0), "already working on this comparison");

    let line = Study::submit_line("--wait");
    let words: Vec<&str> = line.split(' ').collect();
    let [mut interrupted, mut patient] = ["interrupted", "patient"].map(|name| {
        let child = study.fleet.spawn_client(name, &words);
        wait_until("the client shows the stage", || {
            text_of(&study.fleet, &format!("{name}.err")).contains("stage 2")
        });
        child
    });
    terminate(interrupted.id());
    assert_eq!(interrupted.wait().unwrap().code(), Some(130));
    assert_has(
        &text_of(&study.fleet, "interrupted.err"),
        "pays for further stages",
    );

    let saved = format!("{:.8}.conclusion.txt", study.id(0));
    study.allow(usize::MAX);
    assert!(patient.wait().unwrap().success());
    assert_has(&text_of(&study.fleet, &saved), "at that cost");
    let copy = json(&study.path("baseline_results.json"));
    assert_eq!(copy["summary"]["run_id"], study.id(0));

    let repeated = study.submit("", 0);
    assert_has(&repeated, "is already complete, and makes no call");
    assert!(!repeated.contains("the run makes"), "{repeated}");
    study.fleet.wait_for_rest();
    assert_eq!((study.calls(), study.checks()), (ALL_CALLS, 4));
}

#[test]
fn coordinator_exits_only_after_the_conclusion() {
    let mut study = Study::on(Fleet::start_with(&["--exit-when-done"]));
    study.submit("", 0);

    assert!(study.fleet.wait_for_coordinator().success());
    let saved = study
        .fleet
        .place
        .shell("cat baseline_outputs/paper/*/conclusion.txt");
    assert_has(&saved.stdout, "at that cost");
}

#[test]
fn broken_method_leaves_its_baseline_held() {
    let study = Study::on(Fleet::start());
    study.command(&Study::submit_line("").replace("calls=7", "calls=0"), 0);
    assert_eq!(study.finish(), 0);
    assert_has(&study.command("status", 0), "waiting: the baseline is left out");

    study.command("retry last", 0);
    assert_eq!(study.finish(), 3);
}

mod sweeps {
    use super::*;

    #[test]
    fn status_names_the_budget_that_a_comparison_waits_for() {
        let study = Study::on(Fleet::start());
        study.command(&Study::submit_line("").replace("calls=7", "calls=16"), 0);
        assert_eq!(study.finish(), 16 + 8);
        assert_has(
            &study.command("status", 0),
            "waiting: the method costs as much as",
        );

        // A call has a little over 5,000 tokens. Each new budget also holds for the stages that follow.
        study.command("resume last --budget-tokens 129000", 0);
        assert_eq!(study.finish(), 26);
        assert_has(
            &study.command("status", 0),
            "repeat the command with a higher `--budget-tokens`",
        );

        study.command(&format!("resume {} --budget-tokens 999999", study.id(0)), 0);
        assert_eq!(study.finish(), 16 + 18);
        assert_has(&study.fetch(), "at that cost");
    }

    #[test]
    fn held_baseline_gets_the_settings_of_the_command_that_releases_it() {
        let study = Study::on(Fleet::start());
        study.command(
            &Study::submit_line("--budget-tokens 10 --wait").replace("calls=7", "calls=0"),
            3,
        );

        study.submit("--priority=-3 --budget-tokens 100000000", 0);
        assert_eq!(study.finish(), ALL_CALLS);
        assert_eq!(study.fleet.runs()[1]["priority"], -3);
    }

    #[test]
    fn deleted_runs_are_no_part_of_a_later_conclusion() {
        let study = Study::on(Fleet::start());
        study.submit("--wait", 0);
        study.command("runs delete last", 0);
        assert_has(
            &study.command("fetch paper", 0),
            "stage 3 of its baseline was deleted",
        );

        for _ in 0..3 {
            study.command("runs delete last", 0);
        }
        let output = study.command(&Study::submit_line("--wait").replace("auto", "3"), 0);
        assert_has(&output, "even at k = 3");
        assert_has(&output, &study.fetch());
    }

    #[test]
    fn unanswered_check_is_repeated() {
        let study = Study::on(Fleet::start());
        study.set_checks_fail(true);
        assert_has(&study.submit("--wait", 3), "keeps asking the server");

        study.set_checks_fail(false);
        study.wait_for_call(ALL_CALLS);
        assert_eq!(study.finish(), ALL_CALLS);
    }

    #[test]
    fn viewer_shows_the_baseline_of_the_saved_conclusion() {
        let view = own_address().to_string();
        let study = Study::on(Fleet::start_with(&["--view", &view]));

        // The last command has the older baseline.
        for tries in ["2", "3", "2"] {
            study.command(&Study::submit_line("--wait").replace("auto", tries), 0);
            let baseline = study.fetched(if tries == "2" { 1 } else { 2 });
            let name = baseline.rsplit('/').next().unwrap();
            assert_has(&page(&view, "/?lang=en").1, &format!("{name}&amp;run="));
        }
    }
}
