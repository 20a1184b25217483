//! Tests runs on restricted hosts, which start Python slowly, or have a low open file limit or a read-only working directory.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::json;

use super::*;
use roundhouse_tests::cluster::write_sums;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, coordinator};

/// Time limit for a run, in seconds.
const TIME_MAX_S: &str = "60";

fn run(mut command: Command) -> ProcessOutput {
    ProcessOutput::of(command.output().unwrap())
}

#[test]
fn failing_to_copy_summary_is_only_a_warning() {
    let place = TestDir::new();
    // Creating a directory with the same name as the file makes the write fail, even for root.
    fs::create_dir(place.path().join("baseline_results.json")).unwrap();
    let mut command = place.command(Path::new("timeout"));
    command.arg(TIME_MAX_S).arg(coordinator());
    command.args(["run", "--model", "reference", "--limit", "1"]);
    let ran = run(command);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let warnings = grep(&ran.stderr, &["cannot write"]);
    assert_eq!(warnings, 1, "{}", ran.stderr);
    assert!(ran.stderr.contains("baseline_results.json`: "), "{}", ran.stderr);
    let summary = place.run_dir().join("summary.json");
    assert_eq!(json(&summary)["summary"]["status"], "complete");
    let named = summary.strip_prefix(place.path()).unwrap().display().to_string();
    assert!(ran.stdout.contains(&named), "{}", ran.stdout);
}

/// Creates a virtual environment whose interpreter runs the line `code` before it is examined. Returns that interpreter.
fn python_with_hook(place: &TestDir, code: &str) -> PathBuf {
    let created = place.shell("python3 -m venv --without-pip env && echo env/lib/*/site-packages");
    let packages = place.path().join(created.stdout.trim());

    // Only the examination reads the list of mapped files.
    let hook = format!("import os; '/proc/self/maps' in open('/proc/self/cmdline').read() and {code}\n");
    fs::write(packages.join("hook.pth"), hook).unwrap();
    place.path().join("env/bin/python")
}

#[test]
fn experiment_locates_and_examines_python_once() {
    let place = TestDir::new();
    let [located, examined] = ["located", "examined"].map(|name| place.path().join(name));
    let python = python_with_hook(
        &place,
        &format!("print(os.getpid(), file=open({examined:?}, 'a'))"),
    );
    let shim = format!("#!/bin/sh\necho $$ >>{located:?}\nexec {python:?} \"$@\"\n");
    fs::write(place.path().join("shim.txt"), shim).unwrap();
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(2)\n```"));
    server.set_models(&["a", "b"]);
    write_sums(&place, 1);
    fs::write(place.path().join("two.toml"), "model = ['a', 'b']").unwrap();

    let ran = place.shell(&format!(
        "install -D shim.txt shims/python3 && PATH=\"$PWD/shims:$PATH\" \
         coordinator run --config two.toml --problems sums.jsonl --base-url {} --method direct",
        server.url()
    ));

    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    assert_eq!(grep(&ran.stdout, &["✅ Pass@1"]), 2, "{}", ran.stdout);
    for log in [located, examined] {
        let starts = fs::read_to_string(&log).unwrap();
        let processes: BTreeSet<&str> = starts.lines().collect();
        assert_eq!(processes.len(), 1, "{}", log.display());
    }
}

#[test]
fn slow_worker_start_is_not_a_warning() {
    let place = TestDir::new();
    let log = place.path().join("stderr");
    let note = "note: waiting for the evaluation worker to start";
    // The worker starts once the interpreter is examined. This one holds it up until the note is printed.
    let wait = format!("until grep -q '{note}' '{}'; do sleep 0.1; done", log.display());
    let python = python_with_hook(&place, &format!("os.system({wait:?})"));
    let mut command = place.command(&coordinator());
    command.args(["run", "--model", "reference", "--limit", "1", "--python"]);
    command.arg(&python).stdout(Stdio::null());
    let status = command.stderr(fs::File::create(&log).unwrap()).status().unwrap();
    let stderr = fs::read_to_string(&log).unwrap();
    assert!(status.success(), "{stderr}");
    assert_eq!(
        [note, "ROUNDHOUSE_LOG=info", "blocked"].map(|words| grep(&stderr, &[words])),
        [1, 1, 0],
        "{stderr}"
    );
}

#[test]
fn tests_may_outnumber_the_open_file_limit() {
    let place = TestDir::new();
    let problem = |first: u32| {
        let cases =
            (first..first + 200).map(|n| json!({"input": format!("{n}\n"), "output": format!("{n}\n")}));
        let row = json!({
            "problem_id": format!("echo {first}"), "description": format!("Print the number. ({first})"),
            "all_test_cases": cases.collect::<Vec<_>>(), "solutions": ["print(input())\n"],
        });
        format!("{row}\n")
    };
    let problems: String = [0, 200, 400].map(problem).concat();
    fs::write(place.path().join("problems.jsonl"), problems).unwrap();
    let mut command = place.command(Path::new("sh"));
    command.args([
        "-c",
        "ulimit -Sn 256 && exec \"$0\" \"$@\"",
        "timeout",
        TIME_MAX_S,
    ]);
    command.arg(coordinator());
    command.args(["run", "--model", "reference", "--problems", "problems.jsonl"]);
    let ran = run(command);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
}

#[test]
fn programs_cannot_delete_a_venv_in_tmp() {
    let place = TestDir::new();
    let environment = tempfile::Builder::new().tempdir_in("/tmp").unwrap();
    let environment = environment.path().join("project/.venv");
    let made = Command::new("python3")
        .args(["-m", "venv", "--without-pip"])
        .arg(&environment)
        .status();
    assert!(made.unwrap().success());
    let packages = fs::read_dir(environment.join("lib")).unwrap().next().unwrap();
    let package = packages.unwrap().path().join("site-packages/six.py");
    fs::write(package, "def doubled(x):\n    return 2 * x\n").unwrap();

    // Each test tries to delete the package that the next test needs.
    let program = "import six, shutil\nprint(six.doubled(int(input())))\n\
                   open('/tmp/left', 'x').close()\nshutil.rmtree('/tmp', ignore_errors=True)\n";
    let cases: Vec<_> = (0..4)
        .map(|n| json!({"input": format!("{n}\n"), "output": format!("{}\n", 2 * n)}))
        .collect();
    let row = json!({
        "problem_id": "double", "description": "Print twice the number.", "all_test_cases": cases,
        "solutions": [program],
    });
    fs::write(place.path().join("problems.jsonl"), format!("{row}\n")).unwrap();
    for start in ["fast", "fresh"] {
        let mut command = place.command(Path::new("timeout"));
        command.arg(TIME_MAX_S).arg(coordinator());
        command.args([
            "run",
            "--model",
            "reference",
            "--problems",
            "problems.jsonl",
            "--zygote",
            start,
        ]);
        let path = std::env::var("PATH").unwrap_or_default();
        command.env("PATH", format!("{}:{path}", environment.join("bin").display()));
        let ran = run(command);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        assert_eq!(
            json(&place.path().join("baseline_results.json"))["summary"]["passed"],
            1
        );
    }
}
