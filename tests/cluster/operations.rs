//! What an operator relies on at night: priorities, a lost machine, a lost data directory, a dead worker.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::processes::terminate;
use roundhouse_tests::run_outcome::{run_outcome, undisturbed};
use roundhouse_tests::{Place, json, wait_until};
use serde_json::{Value, json};

use super::{assert_code, only_run, run_dir, text_of, write_sums};

const BOTH: [&str; 4] = ["--role", "gen,eval", "--slots", "2"];

fn status(fleet: &Fleet) -> Value {
    serde_json::from_str(&fleet.ask(&["status", "--json"]).stdout).unwrap()
}

/// Rows of `n` problems whose program takes half a second for each of four tests.
fn slow_problems(place: &Place, n: usize) -> String {
    let tests = json!({"input": ["1\n", "2\n", "3\n", "4\n"], "output": ["1\n", "2\n", "3\n", "4\n"]});
    let none = json!({"input": [], "output": []});
    let row = |i: usize| {
        // Equal programs are judged once.
        let program = format!("import time\ntime.sleep(0.5)\nprint(input())  # {i}\n");
        json!({
            "name": format!("slow-{i}"), "description": format!("Problem {i}."),
            "public_tests": tests, "private_tests": none, "generated_tests": none,
            "solutions": {"language": [3], "solution": [program]},
            "incorrect_solutions": {"language": [], "solution": []},
            "time_limit": {"seconds": 5, "nanos": 0}, "memory_limit_bytes": 0,
        })
    };
    let path = place.path().join("slow.jsonl");
    fs::write(
        &path,
        (1..=n).map(|i| format!("{}\n", row(i))).collect::<String>(),
    )
    .unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn important_run_has_its_verdicts_while_a_long_one_goes_on() {
    let mut fleet = Fleet::start();
    let (long, quick) = (slow_problems(&fleet.place, 60), write_sums(&fleet.place, 3));
    fleet.join(&["--role", "gen", "--slots", "8"], &[]);
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    assert_code(
        &fleet.ask(&["submit", "--model", "reference", "--problems", &long]),
        0,
    );
    wait_until("the long run has verdicts", || {
        status(&fleet)["runs"][0]["passed_n"].as_u64() > Some(0)
    });
    let quick = quick.to_str().unwrap();
    let submit = [
        "submit",
        "--model",
        "reference",
        "--priority",
        "9",
        "--wait",
        "--problems",
        quick,
    ];
    assert_code(&fleet.ask(&submit), 0);
    let runs = &status(&fleet)["runs"];
    assert_eq!(
        (&runs[0]["state"], &runs[0]["passed_n"]),
        (&json!("complete"), &json!(3))
    );
    assert_eq!(runs[1]["state"], "active");
}

#[test]
fn backup_of_a_running_coordinator_continues_on_another_machine() {
    let expected = undisturbed();

    let mut lost = Fleet::start();
    lost.join(&BOTH, &[]);
    assert_code(&lost.ask(&["submit", "--model", "reference"]), 0);
    wait_until("some problems are settled", || {
        status(&lost)["runs"][0]["passed_n"].as_u64() > Some(2)
    });
    let saved = lost.place.coordinator(&["backup", "backup.tar.zst"]);
    assert_code(&saved, 0);
    let new = Place::new();
    fs::copy(
        lost.place.path().join("backup.tar.zst"),
        new.path().join("backup.tar.zst"),
    )
    .unwrap();
    let old_dir = run_dir(&lost);
    drop(lost);
    assert!(!old_dir.exists(), "the machine is gone");

    assert_code(&new.coordinator(&["restore", "backup.tar.zst"]), 0);
    assert_eq!(
        new.coordinator(&["restore", "backup.tar.zst"]).code,
        Some(1),
        "it is there already"
    );
    // The workers of the lost machine do not come back.
    let flags = [
        "--output-dir",
        "elsewhere",
        "--grace-gen",
        "1",
        "--grace-eval",
        "1",
    ];
    let mut fleet = Fleet::start_in(new, &[], &flags);
    fleet.join(&BOTH, &[]);
    assert_code(&fleet.ask(&["submit", "--model", "reference", "--wait"]), 0);
    let outputs = fleet.place.path().join("elsewhere");
    assert_eq!(run_outcome(&only_run(&outputs)), expected);
    assert!(
        only_run(&outputs)
            .join("problem_001/round_0/code_iteration.py")
            .is_file()
    );
}

#[test]
fn lost_data_directory_is_reported_and_nothing_counts_until_it_is_back() {
    let mut fleet = Fleet::start();
    fleet.join(&BOTH, &[]);
    // They take so long that the run is still active when its data is gone.
    let slow = slow_problems(&fleet.place, 16);
    let submit = ["submit", "--model", "reference", "--problems", &slow, "--wait"];
    let mut watching = fleet.ask_on("submit", &submit);
    wait_until("some problems are settled", || {
        status(&fleet)["runs"][0]["passed_n"].as_u64() > Some(0)
    });
    let data = fleet.place.path().join("roundhouse_data");
    let away = fleet.place.path().join("unmounted");
    fs::rename(&data, &away).unwrap();
    let health = fleet.ask(&["health"]);
    assert_eq!(health.code, Some(1));
    let said = health.stdout + &health.stderr;
    assert!(said.contains("has disappeared"), "{said}");
    let problems = write_sums(&fleet.place, 2);
    let submit = [
        "submit",
        "--model",
        "reference",
        "--problems",
        problems.to_str().unwrap(),
    ];
    wait_until("the store fails", || {
        fleet.coordinator_said().contains("disappeared")
    });
    let refused = fleet.ask(&submit);
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("has disappeared"), "{}", refused.stderr);
    assert_eq!(status(&fleet)["runs"][0]["errors_n"], 0);
    fs::rename(&away, &data).unwrap();
    assert!(
        watching.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
    let summary = json(&run_dir(&fleet).join("summary.json"));
    assert_eq!(
        (&summary["summary"]["passed"], &summary["summary"]["errors"]),
        (&json!(16), &json!(0))
    );
}

#[test]
fn jobs_of_a_worker_that_is_declared_dead_continue_at_once() {
    let mut fleet = Fleet::start_with(&["--grace-gen", "86400", "--grace-eval", "86400"]);
    let dead = fleet.join(&["--role", "gen", "--slots", "2", "--name", "dead"], &[]);
    let mut watching = fleet.ask_on("submit", &["submit", "--model", "reference", "--wait"]);
    wait_until("it has jobs", || {
        status(&fleet)["runs"][0]["jobs_leased_n"].as_u64() > Some(0)
    });
    assert_eq!(
        fleet.ask(&["workers", "remove", "dead"]).code,
        Some(1),
        "it is connected"
    );
    fleet.kill_worker(dead);
    wait_until("the coordinator has noticed", || {
        status(&fleet)["workers"][0]["state"] == "lost"
    });
    let removed = fleet.ask(&["workers", "remove", "dead"]);
    assert_code(&removed, 0);
    assert!(
        removed
            .stdout
            .starts_with("removed dead; other workers continue "),
        "{}",
        removed.stdout
    );
    fleet.join(&BOTH, &[]);
    assert!(
        watching.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
}

#[test]
fn drained_worker_keeps_no_job_beyond_the_deadline() {
    let mut fleet = Fleet::start();
    // Without an evaluation worker its sessions would wait for ever.
    let slow = fleet.join(&["--role", "gen", "--slots", "2", "--name", "slow"], &[]);
    let mut watching = fleet.ask_on("submit", &["submit", "--model", "reference", "--wait"]);
    wait_until("it has jobs", || {
        status(&fleet)["runs"][0]["jobs_leased_n"].as_u64() > Some(0)
    });
    assert_code(&fleet.ask(&["drain", "slow", "--deadline", "1s"]), 0);
    assert!(fleet.worker_ended(slow).success(), "{}", fleet.worker_said(slow));
    let other = fleet.join(&BOTH, &[]);
    assert!(
        watching.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
    terminate(fleet.worker_pid(other));
    assert!(fleet.worker_ended(other).success());
}
