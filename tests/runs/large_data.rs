//! Tests of data sets that span several files, are read from a pipe, or exceed the memory that a command may use.

use std::fs;
use std::io::Write as _;
use std::process::Stdio;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json, write_rows};
use serde_json::{Value, json};

use super::evaluating::contest_task;

/// A Python script that runs a command and then prints the command's peak memory in KiB.
const MEASURE: &str = "import resource, subprocess, sys
ran = subprocess.run(sys.argv[1:])
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
sys.exit(ran.returncode)";

fn summary(place: &TestDir, ran: &ProcessOutput) -> Value {
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    json(&place.path().join("baseline_results.json"))["summary"].take()
}

#[test]
fn multi_file_data_set_is_reproducible() {
    let place = TestDir::new();
    fs::create_dir(place.path().join("release")).unwrap();
    for (name, id) in [("release/test.jsonl", "a"), ("release/test2.jsonl", "b")] {
        write_rows(&place, name, &[contest_task(id, "", id)]);
    }
    let samples = ["a", "b"].map(|id| json!({"question_id": id, "code_list": ["print('b')"]}));
    write_rows(&place, "samples.jsonl", &samples);
    let words =
        "evaluate --lang en --problems release/test2.jsonl release/test.jsonl --samples samples.jsonl";
    let ran = place.coordinator(&Vec::from_iter(words.split(' ')));
    let summary = summary(&place, &ran);
    assert_eq!((&summary["passed"], &summary["total"]), (&json!(1), &json!(2)));
    let note = "reading 2 files as one data set, from `release/test.jsonl` to `release/test2.jsonl`";
    assert!(ran.stderr.contains(note), "{}", ran.stderr);

    let run_dir = place.run_dir();
    let reproduce =
        |flags: &[&str]| place.coordinator(&[&["reproduce", run_dir.to_str().unwrap()], flags].concat());
    let command = reproduce(&[]).stdout;
    let named = " --problems release/test2.jsonl --problems release/test.jsonl --tests";
    assert!(command.contains(named), "{command}");
    let command = reproduce(&["--problems", "release"]).stdout;
    assert!(command.contains(" --problems release --tests"), "{command}");
    write_rows(&place, "release/test3.jsonl", &[contest_task("c", "", "c")]);
    let grown = reproduce(&["--problems", "release"]).stderr;
    assert!(grown.contains("`release` has changed since the run"), "{grown}");
}

#[test]
fn piped_data_set_matches_file() {
    let place = TestDir::new();
    let long = "7 ".repeat(1 << 20);
    write_rows(
        &place,
        "p.jsonl",
        &["a", "b"].map(|id| contest_task(id, &long, id)),
    );
    let mut command = place.command(&coordinator());
    command.args(["dataset", "show", "/dev/stdin"]);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let rows = fs::read(place.path().join("p.jsonl")).unwrap();
    child.stdin.take().unwrap().write_all(&rows).unwrap();
    let piped = ProcessOutput::of(child.wait_with_output().unwrap()).stdout;
    let of_file = place.coordinator(&["dataset", "show", "p.jsonl"]).stdout;
    assert_eq!(piped.replace("/dev/stdin", "p.jsonl"), of_file);
    assert!(of_file.contains("problem_002"), "{of_file}");
}

/// A command that kept the file or its tests in memory would need at least 64 MiB more for the larger data set.
#[test]
fn memory_does_not_grow_with_data_set() {
    let fleet = Fleet::start();
    let place = &fleet.place;
    for (name, rows) in [("small.jsonl", 1), ("large.jsonl", 65)] {
        let input = "7".repeat(1 << 20);
        let row = |id| {
            let tests = format!(r#"{{"inputs": ["{input}"], "outputs": ["{id}"]}}"#);
            format!("{{\"problem_id\": {id}, \"description\": \"d\", \"all_test_cases\": {tests}}}\n")
        };
        fs::write(place.path().join(name), String::from_iter((0..rows).map(row))).unwrap();
    }
    let submit = format!(
        "submit --model reference --coordinator http://{} --problems",
        fleet.address()
    );
    for words in ["dataset show", "dataset verify --problems", &submit] {
        let peak_mib = |file: &str| {
            let mut command = place.command("python3".as_ref());
            command
                .args(["-c", MEASURE])
                .arg(coordinator())
                .args(words.split(' '));
            let ran = ProcessOutput::of(command.arg(file).output().unwrap());
            // The rows have no solutions to verify.
            let code = if words.contains("verify") { 4 } else { 0 };
            assert_eq!(ran.code, Some(code), "{words}: {}", ran.stderr);
            let shows_progress = ran.stderr.contains("note: unpacking ");
            assert_eq!(shows_progress, file == "large.jsonl", "{words}: {}", ran.stderr);
            ran.stdout.lines().last().unwrap().parse::<u64>().unwrap() / 1024
        };
        let (small, large) = (peak_mib("small.jsonl"), peak_mib("large.jsonl"));
        assert!(large < small + 48, "{words}: {small} MiB and {large} MiB");
    }
}
