//! Checks that a run whose processes are killed with `kill -9` resumes with the same programs and verdicts, and never
//! repeats completed work.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use roundhouse_tests::processes::{children, command_line, is_alive, kill_9, tree};
use roundhouse_tests::run_outcome::{RunOutcome, assert_calls_are_unique, rounds, run_outcome, undisturbed};
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{TestDir, coordinator, runs, wait_until};

fn undisturbed_with(flags: &[&str]) -> Vec<RunOutcome> {
    let place = TestDir::new();
    let ran = place.coordinator(&[&["run", "--model", "reference"], flags].concat());
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    run_outcome(&place.run_dir())
}

fn start(place: &TestDir) -> Child {
    start_with(place, &[])
}

fn start_with(place: &TestDir, flags: &[&str]) -> Child {
    let mut command = place.command(&coordinator());
    command.args(["run", "--model", "reference", "--workers", "2"]);
    command.args(flags);
    command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// Waits for the only run directory to appear, and returns it.
fn run_dir(place: &TestDir) -> PathBuf {
    let outputs = place.path().join("baseline_outputs");
    wait_until("the run has a directory", || runs(&outputs).len() == 1);
    outputs.join(&runs(&outputs)[0])
}

fn worker_of(parent: u32, role: &str) -> Option<u32> {
    children(parent).into_iter().find(|pid| {
        let words = command_line(*pid);
        words.iter().any(|word| word == "join") && words.iter().any(|word| word == role)
    })
}

fn resume(place: &TestDir, run_dir: &Path) {
    let ran = place.coordinator(&["run", "--resume", run_dir.to_str().unwrap()]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
}

#[test]
fn killed_run_gives_same_result_when_resumed() {
    let expected = undisturbed();
    for rounds_before in [0, 1, 7, 20].into_iter().step_by(sample_or_whole(2, 1)) {
        let place = TestDir::new();
        let mut parent = start(&place);
        let run_dir = run_dir(&place);
        wait_until("the state and the workers exist", || {
            run_dir.join(".state/db").exists() && tree(parent.id()).len() > 2
        });
        wait_until("some rounds have ended", || {
            rounds(&run_dir).len() >= rounds_before
        });
        let all = tree(parent.id());
        kill_9(parent.id());
        parent.wait().unwrap();
        wait_until("all of the run's processes have exited", || {
            all.iter().all(|pid| !is_alive(*pid))
        });

        let finished: Vec<(PathBuf, Vec<u8>, std::time::SystemTime)> = rounds(&run_dir)
            .into_iter()
            .map(|round| {
                let code = round.join("code_iteration.py");
                let modified = fs::metadata(&code).unwrap().modified().unwrap();
                (round, fs::read(code).unwrap(), modified)
            })
            .collect();
        assert!(finished.len() >= rounds_before);
        resume(&place, &run_dir);
        assert_eq!(
            run_outcome(&run_dir),
            expected,
            "killed after {rounds_before} rounds"
        );
        assert_calls_are_unique(&run_dir);
        for (round, code, modified) in finished {
            let file = round.join("code_iteration.py");
            assert_eq!(fs::read(&file).unwrap(), code);
            assert_eq!(
                fs::metadata(&file).unwrap().modified().unwrap(),
                modified,
                "{} was rewritten",
                file.display()
            );
        }
    }
}

#[test]
fn session_options_survive_kill_and_resume() {
    let prompts = TestDir::new();
    fs::write(prompts.path().join("analyst.j2"), "Plan it in verse.\n").unwrap();
    let dir = prompts.path().to_str().unwrap();
    for tester in ["review", "public+cases"] {
        let flags = [
            "--limit",
            "8",
            "--preset",
            "paper",
            "--tester",
            tester,
            "--final",
            "public",
            "--prompts",
            dir,
        ];
        let expected = undisturbed_with(&flags);
        let place = TestDir::new();
        let mut parent = start_with(&place, &flags);
        let run_dir = run_dir(&place);
        wait_until("some rounds have ended", || rounds(&run_dir).len() >= 5);
        let all = tree(parent.id());
        kill_9(parent.id());
        parent.wait().unwrap();
        wait_until("all of the run's processes have exited", || {
            all.iter().all(|pid| !is_alive(*pid))
        });
        resume(&place, &run_dir);
        assert_eq!(run_outcome(&run_dir), expected, "{tester}");
        assert_calls_are_unique(&run_dir);
    }
}

#[test]
fn killed_worker_is_replaced() {
    let expected = undisturbed();
    for role in ["gen", "eval"] {
        let place = TestDir::new();
        let mut parent = start(&place);
        let run_dir = run_dir(&place);
        wait_until("a round has ended", || !rounds(&run_dir).is_empty());
        let worker = worker_of(parent.id(), role).expect("the run has a worker of each role");
        kill_9(worker);
        let status = parent.wait().unwrap();
        assert_eq!(status.code(), Some(0), "the {role} worker was killed");
        assert_eq!(run_outcome(&run_dir), expected, "the {role} worker was killed");
        assert_calls_are_unique(&run_dir);
    }
}

#[test]
fn killed_sandboxes_are_replaced() {
    let expected = undisturbed();
    let place = TestDir::new();
    let mut parent = start(&place);
    let run_dir = run_dir(&place);
    let mut seen = BTreeSet::new();
    for rounds_before in [1, 6, 12] {
        wait_until("some rounds have ended", || {
            seen.extend(tree(parent.id()));
            rounds(&run_dir).len() >= rounds_before
        });
        let worker = worker_of(parent.id(), "eval").expect("the run has an evaluation worker");
        for sandbox in children(worker) {
            seen.extend(tree(sandbox));
            kill_9(sandbox);
        }
    }
    assert_eq!(parent.wait().unwrap().code(), Some(0));
    assert_eq!(run_outcome(&run_dir), expected);
    wait_until("all of the run's processes have exited", || {
        seen.iter().all(|pid| !is_alive(*pid))
    });
}

#[test]
fn interrupted_run_stops_and_prints_resume_hint() {
    let expected = undisturbed();
    let place = TestDir::new();
    let mut command = place.command(&coordinator());
    command.args(["run", "--model", "reference", "--workers", "2"]);
    let parent = command
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let run_dir = run_dir(&place);
    wait_until("a round has ended", || !rounds(&run_dir).is_empty());
    let pid = rustix::process::Pid::from_raw(i32::try_from(parent.id()).unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    let output = parent.wait_with_output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(130), "{stderr}");
    let relative = run_dir.strip_prefix(place.path()).unwrap().display().to_string();
    assert!(
        stderr.contains(&format!(
            "resume the run with `coordinator run --resume {relative}`"
        )),
        "{stderr}"
    );
    assert!(!run_dir.join("REPORT.txt").exists());
    resume(&place, &run_dir);
    assert_eq!(run_outcome(&run_dir), expected);
}

#[test]
fn second_coordinator_cannot_share_state() {
    let place = TestDir::new();
    let mut parent = start(&place);
    let run_dir = run_dir(&place);
    wait_until("a round has ended", || !rounds(&run_dir).is_empty());
    // Suspend the first coordinator, so that it cannot finish before the second one starts.
    let pid = rustix::process::Pid::from_raw(i32::try_from(parent.id()).unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::STOP).unwrap();
    // Simulate a temporary file that the first coordinator is still writing.
    let half_written = run_dir.join(".roundhouse-1-0.tmp");
    fs::write(&half_written, "half").unwrap();
    let named = run_dir.to_str().unwrap();
    for args in [&["run", "--resume", named][..], &["report", named]] {
        let ran = place.coordinator(args);
        assert_eq!(ran.code, Some(1), "{}", ran.stdout);
        let expected_holder = format!(": process {}", parent.id());
        assert!(
            ran.stderr.contains("is in use by another coordinator"),
            "{}",
            ran.stderr
        );
        assert!(ran.stderr.contains(&expected_holder), "{}", ran.stderr);
        assert!(
            half_written.exists(),
            "{args:?} deleted a file that the first coordinator is writing"
        );
    }
    rustix::process::kill_process(pid, rustix::process::Signal::CONT).unwrap();
    assert_eq!(
        parent.wait().unwrap().code(),
        Some(0),
        "the first coordinator was unaffected"
    );
}
