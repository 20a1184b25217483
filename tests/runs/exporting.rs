//! Tests of exporting runs to other tools' formats, and of `coordinator reproduce`.

use std::path::PathBuf;

use roundhouse_tests::{TestDir, json, runs};
use serde_json::{Value, json};

use super::evaluating::{self, contest_task, function_task};

/// Runs three bundled problems. Returns the test directory and the run directory.
fn run() -> (TestDir, PathBuf) {
    let place = TestDir::new();
    let ran = place.coordinator(&["run", "--model", "reference", "--ids", "1,2,14"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let run_dir = place.run_dir();
    (place, run_dir)
}

#[test]
fn reproduced_run_has_same_score() {
    let (place, run_dir) = run();
    let run_dir = run_dir.to_str().unwrap();
    let printed = place.coordinator(&["reproduce", run_dir]);
    assert!(
        printed
            .stdout
            .starts_with("coordinator run --model reference --ids 1,2,14 "),
        "{}",
        printed.stdout
    );
    let ran = place.coordinator(&["reproduce", run_dir, "--run"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let outputs = place.path().join("baseline_outputs");
    let scores = runs(&outputs).into_iter().map(|name| {
        let summary = json(&outputs.join(name).join("summary.json"));
        (
            summary["summary"]["passed"].as_u64(),
            summary["summary"]["total"].as_u64(),
        )
    });
    assert_eq!(scores.collect::<Vec<_>>(), [(Some(2), Some(3)); 2]);
}

#[test]
fn exported_samples_get_same_verdicts() {
    let (place, run_dir) = run();
    let exported = place.coordinator(&["export", run_dir.to_str().unwrap(), "--to", "samples"]);
    std::fs::write(place.path().join("samples.jsonl"), exported.stdout).unwrap();
    let problems = roundhouse_tests::workspace().join("proto/dataset/bundled/problems.jsonl");
    let judged = place.coordinator(&[
        "evaluate",
        "--problems",
        problems.to_str().unwrap(),
        "--samples",
        "samples.jsonl",
        "--partial",
        "--output-dir",
        "judged",
    ]);
    assert_eq!(judged.code, Some(0), "{}", judged.stderr);
    let results = json(&place.path().join("baseline_results.json"));
    assert_eq!(results["summary"]["passed"], 2);
}

#[test]
fn reimported_programs_are_not_patched_again() {
    let tests = json!({"inputs": [""], "outputs": ["1"]});
    for (problem, id, program) in [
        (
            function_task(1),
            "HumanEval/1",
            "# Adds.\ndef f(x):\n    return x + 1\n",
        ),
        (contest_task("a", "", "1\n"), "a", "# Prints.\nprint(isqrt(1))\n"),
        (
            json!({"problem_id": 5, "question": "q", "input_output": tests}),
            "5",
            "def main():\n    print(math.isqrt(1))\n",
        ),
    ] {
        let place = TestDir::new();
        let results = || {
            let summary = json(&place.path().join("baseline_results.json"));
            let results = summary["results"].as_array().unwrap().iter();
            let kept = |result: &Value| ["passed", "code", "patched"].map(|key| result[key].clone());
            results.map(kept).collect::<Vec<_>>()
        };
        let samples = [program, ""].map(|program| json!({"task_id": id, "solution": program}));
        evaluating::run(&place, &[problem], &samples);
        let first = results();
        assert_eq!([&first[0][0], &first[1][0]], [true, false], "{id}");
        let run_dir = place.run_dir();
        let run_dir = run_dir.to_str().unwrap();
        place.coordinator(&["export", run_dir, "--to", "samples", "--output", "out.jsonl"]);
        for samples in [run_dir, "out.jsonl"] {
            let ran = place.coordinator(&["evaluate", "--problems", "problems.jsonl", "--samples", samples]);
            assert_eq!(ran.code, Some(0), "{}", ran.stderr);
            assert_eq!(results(), first, "{samples}");
        }
    }
}

#[test]
fn inspect_export_rejects_the_eval_extension() {
    let place = TestDir::new();
    let ran = place.coordinator(&["export", "run", "--to", "inspect", "--output", "log.eval"]);
    assert!(
        ran.stderr.contains("a name that ends in `.json`"),
        "{}",
        ran.stderr
    );
    assert_eq!((ran.code, place.entries()), (Some(2), Vec::new()));
}
