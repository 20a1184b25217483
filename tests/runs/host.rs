//! Tests runs on restricted hosts, which are slow, or have a low open file limit or a read-only working directory.

use std::process::{Command, Stdio};

use serde_json::json;

use super::*;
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

#[test]
fn slow_worker_start_is_not_a_warning() {
    let place = TestDir::new();
    let (log, python) = (place.path().join("stderr"), place.path().join("python"));
    let note = "note: waiting for the evaluation worker to start";
    // The worker examines the interpreter before it joins. This one holds the worker up until the note is printed.
    let script = format!(
        "#!/bin/sh\nwhile grep -qa with-parent /proc/$PPID/cmdline && ! grep -q '{note}' '{}'; do sleep 0.1; done\n\
         exec python3 \"$@\"\n",
        log.display()
    );
    fs::write(&python, script).unwrap();
    fs::set_permissions(&python, fs::Permissions::from_mode(0o755)).unwrap();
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
