//! Checks that a fleet produces the same results as a single machine, regardless of when workers join and leave.

use std::fs;
use std::path::Path;

use roundhouse_tests::cluster::{KEY, assert_code, only_run, run_dir, text_of, write_sums};
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::ModelServer;
use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::processes::terminate;
use roundhouse_tests::run_outcome::{assert_calls_are_unique, run_outcome};
use roundhouse_tests::skip::Need;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{TestDir, entries, json, wait_until};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

const GEN: [&str; 4] = ["--role", "gen", "--slots", "8"];
const EVAL: [&str; 4] = ["--role", "eval", "--slots", "2"];

#[test]
fn fleet_gives_same_results_as_single_machine() {
    let alone = TestDir::new();
    let ran = alone.coordinator(&["run", "--model", "reference"]);
    assert_code(&ran, 0);

    let mut fleet = Fleet::start();
    fleet.join(&GEN, &[]);
    fleet.join(&EVAL, &[]);
    let watched = fleet.client(&["submit", "--model", "reference", "--wait"]);
    assert_code(&watched, 0);
    assert_eq!(run_outcome(&run_dir(&fleet)), run_outcome(&alone.run_dir()));
    assert_eq!(
        fs::read(fleet.place.path().join("baseline_results.json")).unwrap(),
        fs::read(run_dir(&fleet).join("summary.json")).unwrap()
    );
    for line in [
        "✅ 加载完成，共 14 个问题",
        "  - 工作进程数: 8",
        "🔍 使用 2 个进程并行评估...",
        "✅ Pass@1: 92.86% (13/14)",
        "🎉 所有任务完成！",
    ] {
        assert!(
            watched.stdout.lines().any(|printed| printed == line),
            "{line:?} is not in\n{}",
            watched.stdout
        );
    }
    let count = |output: &str, what: &str| output.lines().filter(|line| line.contains(what)).count();
    for what in ["开始处理", "生成成功", "生成失败"] {
        assert_eq!(count(&watched.stdout, what), count(&ran.stdout, what), "{what}");
    }
}

#[test]
fn run_waits_and_says_which_workers_are_missing() {
    let mut fleet = Fleet::start();
    let mut submit = fleet.spawn_client("submit", &["submit", "--model=reference", "--limit=2", "--wait"]);
    wait_until(
        "the console reports that no generation worker is connected",
        || {
            let output = text_of(&fleet, "submit.err");
            output.contains("no generation worker is connected") && output.contains("worker join --role gen")
        },
    );
    let status = fleet.client(&["status", "last"]);
    assert!(
        status.stdout.contains("no generation worker is connected"),
        "{}",
        status.stdout
    );
    wait_until("the coordinator reports it too", || {
        fleet
            .coordinator_output()
            .contains("no generation worker is connected")
    });

    fleet.join(&GEN, &[]);
    wait_until(
        "the console reports that no evaluation worker is connected",
        || {
            let output = text_of(&fleet, "submit.err");
            output.contains("no evaluation worker is connected") && output.contains("worker join --role eval")
        },
    );
    fleet.join(&EVAL, &[]);
    assert!(
        submit.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
    assert_calls_are_unique(&run_dir(&fleet));
}

#[test]
fn terminated_worker_causes_no_failed_attempts() {
    let mut fleet = Fleet::start();
    let first = fleet.join(&GEN, &[]);
    fleet.join(&EVAL, &[]);
    let mut submit = fleet.spawn_client("submit", &["submit", "--model", "reference", "--wait"]);
    wait_until("sessions have started", || {
        text_of(&fleet, "submit.out").contains("开始处理")
    });
    terminate(fleet.worker_pid(first));
    assert!(
        fleet.wait_for_worker(first).success(),
        "{}",
        fleet.worker_output(first)
    );
    fleet.join(&GEN, &[]);
    assert!(
        submit.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
    let summary = json(&run_dir(&fleet).join("summary.json"));
    for result in summary["results"].as_array().unwrap() {
        // A worker hands back any job that it receives while shutting down. That uses up a lease but not an attempt.
        assert_eq!(result["error"], serde_json::Value::Null);
    }
    assert_eq!(summary["summary"]["token_usage"]["calls_unaccounted"], 0);
}

#[test]
fn only_identical_submissions_share_a_run() {
    let mut fleet = Fleet::start();
    let submit = |fleet: &Fleet, name: &str| {
        let ran = fleet.client(&["submit", "--model", "reference", "--limit", "3", "--name", name]);
        assert_code(&ran, 0);
        ran.stdout
    };
    let (a, b) = (submit(&fleet, "a"), submit(&fleet, "b"));
    assert_ne!(a, b);
    assert_eq!(submit(&fleet, "a"), a, "resubmitting gives the same run");
    fleet.join(&GEN, &[]);
    fleet.join(&EVAL, &[]);
    for name in ["a", "b"] {
        let watched = fleet.client(&[
            "submit",
            "--model",
            "reference",
            "--limit",
            "3",
            "--name",
            name,
            "--wait",
        ]);
        assert_code(&watched, 0);
    }
    let outputs = fleet.place.path().join("baseline_outputs");
    assert_eq!(entries(&outputs), ["a", "b"]);
    for name in ["a", "b"] {
        let found = run_outcome(&only_run(&outputs.join(name)));
        assert_eq!(found.len(), 3);
    }
    let status = fleet.client(&["status"]);
    assert_eq!(status.stdout.matches("complete").count(), 2, "{}", status.stdout);
}

/// Reads all non-hidden files under a directory, recursively.
fn files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let mut found = Vec::new();
    for name in entries(dir).into_iter().filter(|name| !name.starts_with('.')) {
        let path = dir.join(&name);
        if path.is_dir() {
            let below = files(&path);
            found.extend(
                below
                    .into_iter()
                    .map(|(file, bytes)| (format!("{name}/{file}"), bytes)),
            );
        } else {
            found.push((name, fs::read(&path).unwrap()));
        }
    }
    found
}

#[test]
fn fetched_directory_matches_original() {
    let mut fleet = Fleet::start();
    fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    assert_code(
        &fleet.client(&["submit", "--model", "reference", "--limit", "4", "--wait"]),
        0,
    );
    let elsewhere = TestDir::new();
    let fetched = fleet.client_in(elsewhere.path(), &["fetch", "last"]);
    assert_code(&fetched, 0);
    assert_eq!(files(&elsewhere.run_dir()), files(&run_dir(&fleet)));
    assert_eq!(
        fs::read(elsewhere.path().join("baseline_results.json")).unwrap(),
        fs::read(run_dir(&fleet).join("summary.json")).unwrap()
    );

    let again = fleet.client_in(elsewhere.path(), &["fetch", "last"]);
    assert!(
        again.stderr.contains("the earlier copy is up to date"),
        "{again:?}"
    );
    let program = elsewhere.run_dir().join("problem_002/final_solution.py");
    let original = fs::read(&program).unwrap();
    fs::write(&program, original.to_ascii_uppercase()).unwrap();
    fs::remove_dir_all(elsewhere.run_dir().join("problem_003/round_0")).unwrap();
    // `cp -r RUN/*` loses this file.
    fs::remove_file(elsewhere.run_dir().join(".fetched")).unwrap();
    assert_code(&fleet.client_in(elsewhere.path(), &["fetch", "last"]), 0);
    assert_eq!(files(&elsewhere.run_dir()), files(&run_dir(&fleet)));
    assert_eq!(fs::read(&program).unwrap(), original);

    let report = fs::read(elsewhere.run_dir().join("REPORT.txt")).unwrap();
    let rebuilt = elsewhere.coordinator(&["report", elsewhere.run_dir().to_str().unwrap()]);
    assert_code(&rebuilt, 0);
    assert_eq!(fs::read(elsewhere.run_dir().join("REPORT.txt")).unwrap(), report);
}

#[test]
fn replay_runs_each_problem_exactly_once() {
    let recorded = TestDir::new();
    let problems = write_sums(&recorded, sample_or_whole(25, 100));
    let problems = problems.to_str().unwrap();
    let sessions = Sessions::of_jsonl(Path::new(problems));
    let server = ModelServer::start(move |request| sessions.answer(request));
    let mut command = recorded.command(&roundhouse_tests::coordinator());
    command
        .args(["run", "--problems", problems, "--model", "m", "--workers", "8"])
        .args(["--base-url", &server.url(), "--record", "calls.jsonl"])
        .env(KEY.0, KEY.1);
    assert!(command.output().unwrap().status.success());
    let served = server.served();
    drop(server);

    let mut fleet = Fleet::start();
    for _ in 0..4 {
        fleet.join(&["--role", "gen", "--slots", "4"], &[]);
    }
    fleet.join(&EVAL, &[]);
    let model = format!("recorded:{}", recorded.path().join("calls.jsonl").display());
    let watched = fleet.client(&["submit", "--problems", problems, "--model", &model, "--wait"]);
    assert_code(&watched, 0);
    assert_eq!(run_outcome(&run_dir(&fleet)), run_outcome(&recorded.run_dir()));
    assert_calls_are_unique(&run_dir(&fleet));
    let usage = &json(&run_dir(&fleet).join("summary.json"))["summary"]["token_usage"];
    assert_eq!(usage["calls"], served.answers);
    assert_eq!(usage["total"], served.input + served.output);
}

#[test]
fn coordinator_exits_when_done_if_requested() {
    let mut fleet = Fleet::start_with(&["--exit-when-done", "--model", "reference", "--limit", "2"]);
    fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    assert!(fleet.wait_for_coordinator().success());
    assert_eq!(run_outcome(&run_dir(&fleet)).len(), 2);
}

#[test]
fn only_common_cores_count_once() {
    let all = sched_getaffinity(None).unwrap();
    let cpus = Vec::from_iter((0..CpuSet::MAX_CPU).filter(|cpu| all.is_set(*cpu)));
    if !Need::HOST.check(cpus.len() > 1, "there is only one CPU") {
        return;
    }
    let mut fleet = Fleet::start();
    for (cpu, roles) in [(cpus[0], "gen,eval"), (cpus[0], "eval"), (cpus[1], "eval")] {
        // A worker inherits the CPU set of the thread that starts it.
        let mut only = CpuSet::new();
        only.set(cpu);
        sched_setaffinity(None, &only).unwrap();
        fleet.join(&["--role", roles], &[]);
    }
    sched_setaffinity(None, &all).unwrap();
    wait_until("all workers have joined", || {
        fleet
            .client(&["workers", "--json"])
            .stdout
            .matches("\"cores\"")
            .count()
            == 3
    });
    assert_code(
        &fleet.client(&["submit", "--model", "reference", "--limit", "1", "--wait"]),
        0,
    );
    let summary = json(&run_dir(&fleet).join("summary.json"));
    assert_eq!(summary["summary"]["provenance"]["cores"], 2);
}
