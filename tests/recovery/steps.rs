//! Kills the coordinator just before each step that writes durable state. The coordinator must not lose an acknowledged
//! result, repeat a completed call or rewrite a completed round. The run must produce its usual result.
//!
//! A fault-free run first records the steps and how often each occurs. For each step, the coordinator is then killed at
//! the middle occurrence, or at each of twelve occurrences if `ROUNDHOUSE_THOROUGH` is set.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::ModelServer;
use roundhouse_tests::model_server::sessions::answering_sessions;
use roundhouse_tests::processes::{is_alive, tree};
use roundhouse_tests::run_outcome::{RunOutcome, assert_calls_are_unique, rounds, run_outcome};
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries, runs, wait_until};
use rustix::process::Signal;

const RUN: [&str; 6] = ["run", "--model", "reference", "--limit", "2", "--workers=2"];
const FAILPOINT: &str = "ROUNDHOUSE_FAILPOINT";
const SEEN: &str = "ROUNDHOUSE_FAILPOINTS_SEEN";

/// Counts how often each step appears in the file `seen`.
fn counts(seen: &Path) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for name in fs::read_to_string(seen).unwrap().lines() {
        *counts.entry(name.to_owned()).or_default() += 1;
    }
    counts
}

/// Chooses which of a step's `n` occurrences to test.
fn times(n: u64) -> Vec<u64> {
    let twelfths = sample_or_whole(6..7, 0..12);
    let mut times: Vec<u64> = twelfths.map(|k| 1 + k * n / 12).collect();
    times.dedup();
    times
}

fn undisturbed() -> (Vec<RunOutcome>, BTreeMap<String, u64>) {
    let place = TestDir::new();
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

/// Returns the programs of the completed rounds, with their modification times.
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
fn run_resumes_after_crash_at_any_step() {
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
            let place = TestDir::new();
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
            wait_until("all of the run's processes have exited", || {
                all.iter().all(|pid| !is_alive(*pid))
            });
            let outputs = place.path().join("baseline_outputs");
            let found = runs(&outputs);
            // Writes are batched differently in every run, so the step may not occur often enough to trigger the kill.
            let was_killed = !status.unwrap().success();
            if was_killed {
                let before = found.first().map(|dir| finished(&outputs.join(dir)));
                let ran = match found.first() {
                    Some(dir) => place.coordinator(&["run", "--resume", outputs.join(dir).to_str().unwrap()]),
                    // The run directory was never created, so start the run from scratch.
                    None => place.coordinator(&RUN),
                };
                // Exit code 4 is also valid, because the killed run may have done everything except print its final
                // message.
                assert!(matches!(ran.code, Some(0 | 4)), "{point}: {}", ran.stderr);
                for (file, code, modified) in before.into_iter().flatten() {
                    assert_eq!(fs::read(&file).unwrap(), code, "{point}");
                    let now = fs::metadata(&file).unwrap().modified().unwrap();
                    assert_eq!(now, modified, "{point}: {} was rewritten", file.display());
                }
            }
            assert_eq!(run_outcome(&place.run_dir()), expected, "{point}");
            assert_calls_are_unique(&place.run_dir());
        }
    }
}

const SUBMIT: [&str; 6] = ["submit", "--model", "reference", "--limit", "2", "--wait"];

fn assert_code(ran: &ProcessOutput, code: i32, point: &str) {
    assert_eq!(
        ran.code,
        Some(code),
        "{point}\nstdout:\n{}\nstderr:\n{}",
        ran.stdout,
        ran.stderr
    );
}

#[test]
fn submission_is_accepted_once_despite_crash() {
    let (expected, _) = undisturbed();
    for point in [
        "registry.write:1",
        "registry.rename:1",
        "registry.sync:1",
        "journal.append:2",
        "sled.sync:2",
        "submission.reply:1",
    ] {
        let mut fleet = Fleet::start();
        fleet.kill_coordinator();
        fleet.restart_coordinator_with(&[(FAILPOINT, point)]);
        fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
        let mut submit = fleet.spawn_client("submit", &SUBMIT);
        assert!(!fleet.wait_for_coordinator().success(), "{point}");
        fleet.restart_coordinator();
        let status = submit.wait().unwrap();
        let stderr = fs::read_to_string(fleet.place.path().join("submit.err")).unwrap();
        assert!(status.success(), "{point}: {stderr}");
        let run_dir = only_nonempty_run(&fleet.place.path().join("baseline_outputs"));
        assert_eq!(run_outcome(&run_dir), expected, "{point}");
        assert_calls_are_unique(&run_dir);
    }
}

/// Returns the only non-empty run directory. A directory that was created just before the kill stays empty.
fn only_nonempty_run(outputs: &Path) -> PathBuf {
    let mut filled: Vec<PathBuf> = runs(outputs).into_iter().map(|run| outputs.join(run)).collect();
    filled.retain(|dir| !entries(dir).is_empty());
    assert_eq!(filled.len(), 1, "{filled:?}");
    filled.remove(0)
}

#[test]
fn deletion_is_atomic_despite_crash() {
    let (mut fleet, mut deleted_n) = (Fleet::start(), 0);
    for (point, is_begun) in [
        ("registry.write:1", false),
        // The first file has the run's usage, and the second one marks the run as deleted.
        ("registry.rename:2", false),
        ("registry.sync:2", true),
        ("sled.batch:2", true),
        ("sled.sync:2", true),
        ("journal.remove:1", true),
        ("results.remove:1", true),
        ("registry.remove:1", true),
    ] {
        let worker = fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
        assert_code(&fleet.client(&SUBMIT), 0, point);
        fleet.kill_worker(worker);
        let run_dir = fleet.place.run_dir();
        fleet.kill_coordinator();
        // The first commit happens during startup, so the sled fail points target the second commit.
        fleet.restart_coordinator_with(&[(FAILPOINT, point)]);
        let mut delete = fleet.spawn_client("delete", &["runs", "delete", "last", "--with-results"]);
        assert!(!fleet.wait_for_coordinator().success(), "{point}");
        // Kill the client too, so that the coordinator has to complete the deletion by itself on its next startup.
        roundhouse_tests::processes::kill_9(delete.id());
        delete.wait().unwrap();
        fleet.restart_coordinator();
        let state = fleet.place.path().join("roundhouse_data");
        let journals = || {
            entries(&state.join("runs"))
                .iter()
                .filter(|name| !name.ends_with(".usage"))
                .count()
        };
        deleted_n += 1;
        let usage = fleet.client(&["runs", "usage", "--json"]).stdout;
        let usage: serde_json::Value = serde_json::from_str(&usage).unwrap();
        assert_eq!(usage[0]["runs_n"], deleted_n, "{point}");
        if is_begun {
            wait_until("nothing is left of the run", || {
                journals() == 0 && !run_dir.exists()
            });
        } else {
            assert!(run_dir.join("REPORT.txt").exists(), "{point}");
            assert_code(
                &fleet.client(&["runs", "delete", "last", "--with-results"]),
                0,
                point,
            );
            assert_eq!((journals(), run_dir.exists()), (0, false), "{point}");
        }
        let listed = fleet.client(&["runs", "list"]);
        assert_eq!(listed.stdout, "", "{point}");
        fleet.kill_coordinator();
        fleet.restart_coordinator();
        assert_eq!(fleet.client(&["runs", "list"]).stdout, "", "{point}");
    }
}

/// Starts a fleet with a generation worker that uses `server`, and an evaluation worker. Returns the fleet and the
/// workers' indexes.
fn serving(server: &ModelServer) -> (Fleet, [usize; 2]) {
    let mut fleet = Fleet::start();
    let endpoint = format!("openai={}", server.url());
    let generation = ["--role", "gen", "--slots", "2", "--endpoint", &endpoint];
    let generation = fleet.join(&generation, &[("OPENAI_API_KEY", "sk-of-a-test")]);
    let evaluation = fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    (fleet, [generation, evaluation])
}

fn submit_bundled(fleet: &Fleet) -> std::process::Child {
    let problems = roundhouse_tests::workspace().join("proto/dataset/bundled/problems.jsonl");
    let problems = problems.to_str().unwrap();
    let words = ["submit", "--model", "m", "--wait", "--problems", problems];
    fleet.spawn_client("submit", &words)
}

#[test]
fn crashes_never_repeat_calls_or_lose_workers() {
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
    // Wait until the run is accepted. Its directory is created before that, and killing the coordinator in between
    // would give the run a different directory.
    wait_until("the run is accepted", || {
        fleet.client(&["status", "last"]).code == Some(0)
    });
    let run_dir = fleet.place.run_dir();
    let mut finished_before = BTreeMap::new();
    for name in steps.keys() {
        if fleet.coordinator_pid().is_some() {
            fleet.kill_coordinator();
        }
        // Skip the first occurrences of the step, which happen during every startup.
        let (status, output) = fleet.run_coordinator_to_its_end(&[(FAILPOINT, &format!("{name}:3"))]);
        assert_eq!(status.signal(), Some(Signal::ABORT.as_raw()), "{name}: {output}");
        for (file, code, modified) in finished(&run_dir) {
            finished_before.entry(file).or_insert((code, modified));
        }
    }
    fleet.restart_coordinator();
    let status = submit.wait().unwrap();
    let stderr = fs::read_to_string(fleet.place.path().join("submit.err")).unwrap();
    assert!(status.success(), "{stderr}");
    assert_eq!(run_outcome(&run_dir), expected);
    assert_calls_are_unique(&run_dir);
    assert_eq!(server.calls_n(), calls_n, "a call was paid for twice");
    for (file, code, modified) in finished(&run_dir) {
        if let Some(before) = finished_before.remove(&file) {
            assert_eq!((code, modified), before, "{} was rewritten", file.display());
        }
    }
    assert!(
        finished_before.is_empty(),
        "{:?} are missing",
        finished_before.keys()
    );
    assert!(pids.iter().all(|pid| is_alive(*pid)), "a worker has exited");
}
