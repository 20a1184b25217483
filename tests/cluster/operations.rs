//! Tests operational scenarios: run priorities, a lost machine, a lost data directory and a dead worker.

use std::fs;
use std::path::Path;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::processes::terminate;
use roundhouse_tests::run_outcome::{run_outcome, undisturbed};
use roundhouse_tests::{TestDir, json, wait_until};
use serde_json::{Value, json};

use super::{KEY, assert_code, only_run, run_dir, text_of, write_sums};

const BOTH: [&str; 4] = ["--role", "gen,eval", "--slots", "2"];

fn status(fleet: &Fleet) -> Value {
    serde_json::from_str(&fleet.client(&["status", "--json"]).stdout).unwrap()
}

/// Writes `n` problems, each with four tests and a solution that takes half a second per test. Returns the file's path.
fn slow_problems(place: &TestDir, n: usize) -> String {
    let tests = json!({"input": ["1\n", "2\n", "3\n", "4\n"], "output": ["1\n", "2\n", "3\n", "4\n"]});
    let none = json!({"input": [], "output": []});
    let row = |i: usize| {
        // Make each program unique, because identical programs are judged only once.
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
fn high_priority_run_overtakes_long_run() {
    let mut fleet = Fleet::start();
    let (long, quick) = (slow_problems(&fleet.place, 60), write_sums(&fleet.place, 3));
    fleet.join(&["--role", "gen", "--slots", "8"], &[]);
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    assert_code(
        &fleet.client(&["submit", "--model", "reference", "--problems", &long]),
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
    assert_code(&fleet.client(&submit), 0);
    let runs = &status(&fleet)["runs"];
    assert_eq!(
        (&runs[0]["state"], &runs[0]["passed_n"]),
        (&json!("complete"), &json!(3))
    );
    assert_eq!(runs[1]["state"], "active");
}

#[test]
fn backup_of_active_run_resumes_on_another_machine() {
    let expected = undisturbed();

    let mut lost = Fleet::start();
    lost.join(&BOTH, &[]);
    assert_code(&lost.client(&["submit", "--model", "reference"]), 0);
    wait_until("some problems are settled", || {
        status(&lost)["runs"][0]["passed_n"].as_u64() > Some(2)
    });
    let saved = lost.place.coordinator(&["backup", "backup.tar.zst"]);
    assert_code(&saved, 0);
    let new = TestDir::new();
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
        "the data already exists"
    );
    // Use short grace periods, because the lost machine's workers never reconnect.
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
    assert_code(&fleet.client(&["submit", "--model", "reference", "--wait"]), 0);
    let outputs = fleet.place.path().join("elsewhere");
    assert_eq!(run_outcome(&only_run(&outputs)), expected);
    assert!(
        only_run(&outputs)
            .join("problem_001/round_0/code_iteration.py")
            .is_file()
    );
}

#[test]
fn restore_reports_what_the_backup_lacks() {
    let lost = Fleet::start_with(&["--secure"]);
    let problems = write_sums(&lost.place, 2);
    let server = {
        let sessions = Sessions::of_jsonl(&problems);
        ModelServer::start(move |request| sessions.answer(request))
    };
    let problems = problems.to_str().unwrap();
    let submit = [
        "submit",
        "--problems",
        problems,
        "--model",
        "m",
        "--method",
        "direct",
        "--lang",
        "en",
    ];
    assert_code(&lost.client(&submit), 0);
    let new = TestDir::new();
    let backup = new.path().join("backup.tar.zst");
    assert_code(&lost.place.coordinator(&["credential", "revoke", "client"]), 0);
    assert_code(&lost.place.coordinator(&["backup", backup.to_str().unwrap()]), 0);
    assert_code(&lost.place.coordinator(&["credential", "revoke", "worker"]), 0);

    let restored = new.coordinator(&["restore", "backup.tar.zst"]);
    assert_code(&restored, 0);
    let lines = Vec::from_iter(restored.stdout.lines());
    assert!(
        lines[1].starts_with("the backup is from 2") && lines[1].ends_with(" old"),
        "{lines:?}"
    );
    assert!(
        lines[2].starts_with("1 unfinished run will continue"),
        "{lines:?}"
    );
    let valid = Vec::from_iter(lines[4..].iter().filter_map(|line| line.split(' ').next()));
    assert_eq!(valid, ["worker", "admin"]);
    assert!(
        restored.stderr.contains("revoke them again"),
        "{}",
        restored.stderr
    );

    let mut fleet = Fleet::start_in(new, &[], &["--output-dir", "elsewhere"]);
    assert_eq!(status(&fleet)["runs"][0]["cost_may_be_incomplete"], true);
    let endpoint = format!("openai={}", server.url());
    fleet.join(&[&BOTH[..], &["--endpoint", &endpoint]].concat(), &[KEY]);
    let finished = fleet.client(&[&submit[..], &["--wait"]].concat());
    assert_code(&finished, 0);
    let dir = only_run(&fleet.place.path().join("elsewhere"));
    assert_eq!(
        json(&dir.join("summary.json"))["summary"]["cost"]["may_be_incomplete"],
        true
    );
    for text in [
        finished.stdout,
        fs::read_to_string(dir.join("REPORT.txt")).unwrap(),
    ] {
        assert!(text.contains("The cost may be incomplete"), "{text}");
    }
}

#[test]
fn programs_of_a_lost_coordinator_can_be_judged() {
    let mut lost = Fleet::start();
    let problems = write_sums(&lost.place, 3);
    let sessions = Sessions::of_jsonl(&problems);
    let server = ModelServer::start(move |request| match request.prompt().contains("Problem 2.") {
        true => ScriptedResponse::Hang,
        false => sessions.answer(request),
    });
    let endpoint = format!("openai={}", server.url());
    lost.join(
        &["--role", "gen", "--slots", "6", "--endpoint", &endpoint],
        &[KEY],
    );
    let problems = problems.to_str().unwrap();
    let submit = [
        "submit",
        "--problems",
        problems,
        "--model",
        "m",
        "--method",
        "direct",
        "--samples",
        "2",
    ];
    assert_code(&lost.client(&submit), 0);
    let dir = run_dir(&lost);
    let finished = [
        "problem_001",
        "problem_001/sample_1",
        "problem_003",
        "problem_003/sample_1",
    ];
    let program = |dir: &Path, name: &str| fs::read_to_string(dir.join(name).join("final_solution.py")).ok();
    wait_until("four programs are written", || {
        finished.iter().all(|name| program(&dir, name).is_some())
    });
    lost.kill_coordinator();
    fs::remove_dir_all(lost.place.path().join("roundhouse_data")).unwrap();

    let place = TestDir::new();
    let evaluate = [
        "evaluate",
        "--problems",
        problems,
        "--samples",
        dir.to_str().unwrap(),
    ];
    let refused = place.coordinator(&evaluate);
    assert_code(&refused, 1);
    assert!(
        refused.stderr.contains("2 of them have no program"),
        "{}",
        refused.stderr
    );
    assert_code(&place.coordinator(&[&evaluate[..], &["--partial"]].concat()), 0);
    let judged = place.run_dir();
    assert_eq!(json(&judged.join("summary.json"))["summary"]["total"], 4);
    assert_eq!(
        finished.map(|name| program(&judged, name)),
        finished.map(|name| program(&dir, name))
    );
}

#[test]
fn jobs_are_requeued_when_dead_worker_is_removed() {
    let mut fleet = Fleet::start_with(&["--grace-gen", "86400", "--grace-eval", "86400"]);
    let dead = fleet.join(&["--role", "gen", "--slots", "2", "--name", "dead"], &[]);
    let mut watching = fleet.spawn_client("submit", &["submit", "--model", "reference", "--wait"]);
    wait_until("the worker has jobs", || {
        status(&fleet)["runs"][0]["jobs_leased_n"].as_u64() > Some(0)
    });
    assert_eq!(
        fleet.client(&["workers", "remove", "dead"]).code,
        Some(1),
        "the worker is still connected"
    );
    fleet.kill_worker(dead);
    wait_until("the coordinator has noticed", || {
        status(&fleet)["workers"][0]["state"] == "lost"
    });
    let removed = fleet.client(&["workers", "remove", "dead"]);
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

mod sweeps {
    use super::*;

    #[test]
    fn draining_worker_releases_jobs_at_deadline() {
        let mut fleet = Fleet::start();
        // There is no evaluation worker yet, so this worker's sessions cannot finish.
        let slow = fleet.join(&["--role", "gen", "--slots", "2", "--name", "slow"], &[]);
        let mut watching = fleet.spawn_client("submit", &["submit", "--model", "reference", "--wait"]);
        wait_until("the worker has jobs", || {
            status(&fleet)["runs"][0]["jobs_leased_n"].as_u64() > Some(0)
        });
        assert_code(&fleet.client(&["drain", "slow", "--deadline", "1s"]), 0);
        assert!(
            fleet.wait_for_worker(slow).success(),
            "{}",
            fleet.worker_output(slow)
        );
        let other = fleet.join(&BOTH, &[]);
        assert!(
            watching.wait().unwrap().success(),
            "{}",
            text_of(&fleet, "submit.err")
        );
        terminate(fleet.worker_pid(other));
        assert!(fleet.wait_for_worker(other).success());
    }

    #[test]
    fn run_waits_for_missing_data_directory() {
        let mut fleet = Fleet::start();
        fleet.join(&BOTH, &[]);
        // Use slow problems, so that the run is still active when its data directory disappears.
        let slow = slow_problems(&fleet.place, 16);
        let submit = ["submit", "--model", "reference", "--problems", &slow, "--wait"];
        let mut watching = fleet.spawn_client("submit", &submit);
        wait_until("some problems are settled", || {
            status(&fleet)["runs"][0]["passed_n"].as_u64() > Some(0)
        });
        let data = fleet.place.path().join("roundhouse_data");
        let away = fleet.place.path().join("unmounted");
        fs::rename(&data, &away).unwrap();
        let health = fleet.client(&["health"]);
        assert_eq!(health.code, Some(1));
        let output = health.stdout + &health.stderr;
        assert!(output.contains("has disappeared"), "{output}");
        let problems = write_sums(&fleet.place, 2);
        let submit = [
            "submit",
            "--model",
            "reference",
            "--problems",
            problems.to_str().unwrap(),
        ];
        wait_until("the store fails", || {
            fleet.coordinator_output().contains("disappeared")
        });
        let refused = fleet.client(&submit);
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
}
