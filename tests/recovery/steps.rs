//! The coordinator is killed right before each durable step. No acknowledged result is lost, no completed call is
//! repeated, no completed round is written again, and the run gives its usual result.
//!
//! An undisturbed run records the steps and how often each occurs. Each step is tested at its middle occurrence; with
//! `ROUNDHOUSE_THOROUGH`, at twelve.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::ModelServer;
use roundhouse_tests::model_server::sessions::answering_sessions;
use roundhouse_tests::processes::{is_alive, tree};
use roundhouse_tests::run_outcome::{RunOutcome, assert_calls_are_unique, run_outcome};
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{Place, Ran, coordinator, entries, runs, wait_until};

use super::rounds;

const RUN: [&str; 6] = ["run", "--model", "reference", "--limit", "2", "--workers=2"];
const FAILPOINT: &str = "ROUNDHOUSE_FAILPOINT";
const SEEN: &str = "ROUNDHOUSE_FAILPOINTS_SEEN";

/// How often each step in the file occurred.
fn counts(seen: &Path) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for name in fs::read_to_string(seen).unwrap().lines() {
        *counts.entry(name.to_owned()).or_default() += 1;
    }
    counts
}

/// The occurrences of a step to test, out of `n`.
fn times(n: u64) -> Vec<u64> {
    let twelfths = sample_or_whole(6..7, 0..12);
    let mut times: Vec<u64> = twelfths.map(|k| 1 + k * n / 12).collect();
    times.dedup();
    times
}

fn undisturbed() -> (Vec<RunOutcome>, BTreeMap<String, u64>) {
    let place = Place::new();
    let seen = place.path().join("seen");
    let output = place
        .command(&coordinator())
        .args(RUN)
        .env(SEEN, &seen)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    (run_outcome(&place.run_dir()), counts(&seen))
}

/// Programs of completed rounds, with their modification times.
fn finished(run_dir: &Path) -> Vec<(PathBuf, Vec<u8>, std::time::SystemTime)> {
    let codes = rounds(run_dir)
        .into_iter()
        .map(|round| round.join("code_iteration.py"));
    codes
        .map(|code| {
            let modified = fs::metadata(&code).unwrap().modified().unwrap();
            (code.clone(), fs::read(&code).unwrap(), modified)
        })
        .collect()
}

#[test]
fn run_killed_before_any_durable_step_resumes_to_the_same_result() {
    let (expected, counts) = undisturbed();
    let names: Vec<&str> = counts.keys().map(String::as_str).collect();
    assert_eq!(
        names,
        [
            "blob.name_sync",
            "blob.rename",
            "blob.sync",
            "blob.write",
            "file.rename",
            "file.sync",
            "file.write",
            "journal.append",
            "journal.sync",
            "release",
            "sled.batch",
            "sled.flush",
            "sled.sync",
        ]
    );
    for (name, n) in &counts {
        for n in times(*n) {
            let point = format!("{name}:{n}");
            let place = Place::new();
            let mut command = place.command(&coordinator());
            command.args(RUN).env(FAILPOINT, &point);
            let mut run = command
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .unwrap();
            let mut all = Vec::new();
            let mut status = None;
            wait_until("the run has ended", || {
                all.extend(tree(run.id()));
                status = run.try_wait().unwrap();
                status.is_some()
            });
            wait_until("every process of the run is gone", || {
                all.iter().all(|pid| !is_alive(*pid))
            });
            let outputs = place.path().join("baseline_outputs");
            let found = runs(&outputs);
            // Writes are grouped differently in every run, so the last occurrences may not be reached.
            let was_killed = !status.unwrap().success();
            if was_killed {
                let before = found.first().map(|dir| finished(&outputs.join(dir)));
                let ran = match found.first() {
                    Some(dir) => place.coordinator(&["run", "--resume", outputs.join(dir).to_str().unwrap()]),
                    // Without a run directory there is nothing to lose yet.
                    None => place.coordinator(&RUN),
                };
                // Everything may be done except the final message.
                assert!(matches!(ran.code, Some(0 | 4)), "{point}: {}", ran.stderr);
                for (file, code, modified) in before.into_iter().flatten() {
                    assert_eq!(fs::read(&file).unwrap(), code, "{point}");
                    let now = fs::metadata(&file).unwrap().modified().unwrap();
                    assert_eq!(now, modified, "{point}: {} was written again", file.display());
                }
            }
            assert_eq!(run_outcome(&place.run_dir()), expected, "{point}");
            assert_calls_are_unique(&place.run_dir());
        }
    }
}

const SUBMIT: [&str; 6] = ["submit", "--model", "reference", "--limit", "2", "--wait"];

fn assert_code(ran: &Ran, code: i32, point: &str) {
    assert_eq!(
        ran.code,
        Some(code),
        "{point}\nstdout:\n{}\nstderr:\n{}",
        ran.stdout,
        ran.stderr
    );
}

#[test]
fn submission_is_accepted_once_if_the_coordinator_is_killed() {
    let (expected, _) = undisturbed();
    for point in [
        "registry.write:1",
        "registry.rename:1",
        "registry.sync:1",
        "journal.append:2",
        "sled.sync:2",
        "release:2",
    ] {
        let mut fleet = Fleet::start();
        fleet.kill_coordinator();
        fleet.restart_coordinator_with(&[(FAILPOINT, point)]);
        fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
        let mut submit = fleet.ask_on("submit", &SUBMIT);
        assert!(!fleet.coordinator_ended().success(), "{point}");
        fleet.restart_coordinator();
        let status = submit.wait().unwrap();
        let said = fs::read_to_string(fleet.place.path().join("submit.err")).unwrap();
        assert!(status.success(), "{point}: {said}");
        let run_dir = only_filled(&fleet.place.path().join("baseline_outputs"));
        assert_eq!(run_outcome(&run_dir), expected, "{point}");
        assert_calls_are_unique(&run_dir);
    }
}

/// The only run directory that is not empty. One that was created right before the kill stays empty.
fn only_filled(outputs: &Path) -> PathBuf {
    let mut filled: Vec<PathBuf> = runs(outputs).into_iter().map(|run| outputs.join(run)).collect();
    filled.retain(|dir| !entries(dir).is_empty());
    assert_eq!(filled.len(), 1, "{filled:?}");
    filled.remove(0)
}

#[test]
fn deletion_is_atomic_if_the_coordinator_is_killed() {
    let mut fleet = Fleet::start();
    for (point, is_begun) in [
        ("registry.write:1", false),
        ("registry.rename:1", false),
        ("registry.sync:1", true),
        ("sled.batch:2", true),
        ("sled.sync:2", true),
        ("journal.remove:1", true),
        ("results.remove:1", true),
        ("registry.remove:1", true),
    ] {
        let worker = fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
        assert_code(&fleet.ask(&SUBMIT), 0, point);
        fleet.kill_worker(worker);
        let run_dir = fleet.place.run_dir();
        fleet.kill_coordinator();
        // The first commit belongs to the start.
        fleet.restart_coordinator_with(&[(FAILPOINT, point)]);
        let mut delete = fleet.ask_on("delete", &["runs", "delete", "last", "--with-results"]);
        assert!(!fleet.coordinator_ended().success(), "{point}");
        // The client is killed; the next start of the coordinator completes the deletion.
        roundhouse_tests::processes::kill_9(delete.id());
        delete.wait().unwrap();
        fleet.restart_coordinator();
        let state = fleet.place.path().join("roundhouse_data");
        let journals = || fs::read_dir(state.join("runs")).unwrap().count();
        if is_begun {
            wait_until("nothing is left of the run", || {
                journals() == 0 && !run_dir.exists()
            });
        } else {
            assert!(run_dir.join("REPORT.txt").exists(), "{point}");
            assert_code(
                &fleet.ask(&["runs", "delete", "last", "--with-results"]),
                0,
                point,
            );
            assert_eq!((journals(), run_dir.exists()), (0, false), "{point}");
        }
        let listed = fleet.ask(&["runs", "list"]);
        assert_eq!(listed.stdout, "", "{point}");
        fleet.kill_coordinator();
        fleet.restart_coordinator();
        assert_eq!(fleet.ask(&["runs", "list"]).stdout, "", "{point}");
    }
}

/// A fleet with a model server, and the run over all problems.
fn serving(server: &ModelServer) -> (Fleet, [usize; 2]) {
    let mut fleet = Fleet::start();
    let endpoint = format!("openai={}", server.url());
    let generation = ["--role", "gen", "--slots", "2", "--endpoint", &endpoint];
    let generation = fleet.join(&generation, &[("OPENAI_API_KEY", "sk-of-a-test")]);
    let evaluation = fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    (fleet, [generation, evaluation])
}

fn submit_bundled(fleet: &Fleet) -> std::process::Child {
    let problems = roundhouse_tests::workspace().join("coordinator/dataset/bundled/problems.jsonl");
    let problems = problems.to_str().unwrap();
    let words = ["submit", "--model", "m", "--wait", "--problems", problems];
    fleet.ask_on("submit", &words)
}

#[test]
fn coordinator_killed_before_any_durable_step_pays_no_call_twice_and_keeps_its_workers() {
    let server = ModelServer::start(answering_sessions());
    let (fleet, _) = serving(&server);
    assert!(submit_bundled(&fleet).wait().unwrap().success());
    let expected = run_outcome(&fleet.place.run_dir());
    let calls_n = server.calls_n();
    drop(fleet);

    let (_, steps) = undisturbed();
    let server = ModelServer::start(answering_sessions());
    let (mut fleet, workers) = serving(&server);
    let pids = workers.map(|n| fleet.worker_pid(n));
    let mut submit = submit_bundled(&fleet);
    // The directory exists earlier: if the coordinator is killed in between, the run gets another one.
    wait_until("the run is taken in", || {
        fleet.ask(&["status", "last"]).code == Some(0)
    });
    let run_dir = fleet.place.run_dir();
    let mut finished_before = BTreeMap::new();
    for name in steps.keys() {
        if fleet.coordinator_pid().is_some() {
            fleet.kill_coordinator();
        }
        // The first occurrences belong to the start.
        fleet.restart_coordinator_with(&[(FAILPOINT, &format!("{name}:3"))]);
        assert!(!fleet.coordinator_ended().success(), "{name}");
        for (file, code, modified) in finished(&run_dir) {
            finished_before.entry(file).or_insert((code, modified));
        }
    }
    fleet.restart_coordinator();
    let status = submit.wait().unwrap();
    let said = fs::read_to_string(fleet.place.path().join("submit.err")).unwrap();
    assert!(status.success(), "{said}");
    assert_eq!(run_outcome(&run_dir), expected);
    assert_calls_are_unique(&run_dir);
    assert_eq!(server.calls_n(), calls_n, "a call was paid twice");
    for (file, code, modified) in finished(&run_dir) {
        if let Some(before) = finished_before.remove(&file) {
            assert_eq!((code, modified), before, "{} was written again", file.display());
        }
    }
    assert!(
        finished_before.is_empty(),
        "{:?} are gone",
        finished_before.keys()
    );
    assert!(pids.iter().all(|pid| is_alive(*pid)), "a worker is gone");
}
