//! Tests of `--files summary`: a run has no directory for each sample, and every command gives the usual output.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use roundhouse_tests::{TestDir, entries, json, write_rows};
use serde_json::json;

use super::evaluating::contest_task;

const ARCHIVE: &str = "problem_files.tar.zst";

/// Runs a command in which `RUN` stands for the run directory, and returns its output.
fn stdout_of(place: &TestDir, command: &str) -> String {
    let run_dir = place.run_dir().display().to_string();
    let ran = place.coordinator(&Vec::from_iter(command.replace("RUN", &run_dir).split(' ')));
    assert_eq!(ran.code, Some(0), "{command}: {}", ran.stderr);
    ran.stdout.replace(&run_dir, "RUN")
}

/// Returns the contents of all files in the problems' directories, by path.
fn problem_files(run_dir: &Path) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut paths = Vec::from_iter(
        entries(run_dir)
            .into_iter()
            .filter(|name| name.starts_with("problem_0")),
    );
    while let Some(path) = paths.pop() {
        match run_dir.join(&path) {
            dir if dir.is_dir() => paths.extend(entries(&dir).iter().map(|name| format!("{path}/{name}"))),
            file => drop(found.insert(path, fs::read_to_string(file).unwrap())),
        }
    }
    found
}

#[test]
fn archive_holds_the_usual_files() {
    let run = |files: &str| {
        let place = TestDir::new();
        let command =
            format!("run --model reference --ids 1,2 --samples 2 --record calls.jsonl --files {files}");
        let ran = place.coordinator(&Vec::from_iter(command.split(' ')));
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        assert_eq!(ran.stdout.contains(ARCHIVE), files == "summary", "{}", ran.stdout);
        place
    };
    let (all, summary) = (run("all"), run("summary"));
    let of_run = [
        ".state",
        "REPORT.txt",
        "console.log",
        "eval_checkpoint.json",
        "ledger.jsonl",
        ARCHIVE,
        "summary.json",
    ];
    assert_eq!(entries(&summary.run_dir()), of_run);
    let calls = |place: &TestDir| {
        fs::read_to_string(place.path().join("calls.jsonl"))
            .unwrap()
            .lines()
            .count()
    };
    assert_eq!(calls(&summary), calls(&all));

    let export = |place: &TestDir| {
        stdout_of(place, "export RUN --to inspect --output log.json");
        let log = json(&place.path().join("log.json"));
        json!(["input", "messages"].map(|key| &log["samples"][3][key]))
    };
    assert_eq!(export(&summary), export(&all));
    assert_ne!(export(&all)[0], "");
    let shown = stdout_of(&summary, "show RUN problem_002/sample_1");
    assert!(shown.contains("round 0: test report"), "{shown}");
    stdout_of(&summary, "report RUN");
    assert_eq!(entries(&summary.run_dir()), of_run);

    // Unpacking needs no state, so it also works on a copy of a fleet's run.
    fs::remove_dir_all(summary.run_dir().join(".state")).unwrap();
    stdout_of(&summary, "report RUN --files all");
    let (mut unpacked, mut expected) = (problem_files(&summary.run_dir()), problem_files(&all.run_dir()));
    assert!(unpacked.keys().eq(expected.keys()), "{unpacked:?}");
    for files in [&mut unpacked, &mut expected] {
        // These files contain durations.
        files.retain(|path, _| !path.ends_with("evaluation.json") && !path.ends_with("transcript.jsonl"));
    }
    assert_eq!(unpacked, expected);
    fs::remove_file(summary.run_dir().join(ARCHIVE)).unwrap();
    assert_eq!(stdout_of(&summary, "show RUN problem_002/sample_1"), shown);
}

#[test]
fn evaluated_samples_share_two_files() {
    let place = TestDir::new();
    // The padding spreads the samples over several frames of the archive.
    let sample = |n| json!({"task_id": "a", "solution": format!("print({n})\n#{}\n", "-".repeat(100_000))});
    write_rows(&place, "problems.jsonl", &[contest_task("a", "", "7")]);
    write_rows(&place, "samples.jsonl", &Vec::from_iter((0..20).map(sample)));
    let command = "evaluate --problems problems.jsonl --samples samples.jsonl --files summary";
    let ran = place.coordinator(&Vec::from_iter(command.split(' ')));
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    assert!(ran.stdout.contains("Pass@1: 5.00% (1/20)"), "{}", ran.stdout);
    let blobs = place.run_dir().join(".state/blobs");
    let blobs_n: usize = entries(&blobs)
        .iter()
        .map(|shard| entries(&blobs.join(shard)).len())
        .sum();
    assert!(blobs_n < 10, "{blobs_n} blobs have a file of their own");

    for n in [19, 1, 12] {
        let shown = stdout_of(&place, &format!("show RUN problem_001/sample_{n}"));
        let rerun = format!(
            "coordinator report RUN --files all >/dev/null && worker judge --cases RUN/problem_001/sample_{n}/"
        );
        assert!(
            shown.contains(&format!("print({n})")) && shown.contains(&rerun),
            "{shown}"
        );
    }
    let run_dir = place.run_dir().display().to_string();
    assert_eq!(place.coordinator(&["repair", &run_dir]).code, Some(4));

    let archive = fs::read(place.run_dir().join(ARCHIVE)).unwrap();
    fs::write(place.run_dir().join(ARCHIVE), &archive[..archive.len() / 2]).unwrap();
    let refused = place.coordinator(&["show", &run_dir, "1"]);
    assert!(
        refused.stderr.contains("the archive is damaged"),
        "{}",
        refused.stderr
    );
    stdout_of(&place, "report RUN");
    assert_eq!(fs::read(place.run_dir().join(ARCHIVE)).unwrap(), archive);
}
