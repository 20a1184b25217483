//! Tests CRUXEval, whose answers are values rather than programs.

use std::fs;
use std::process::Command;

use roundhouse_tests::{TestDir, json, write_rows};
use serde_json::{Value, json};

/// Creates a test directory with one problem in `problems.jsonl`.
fn place() -> TestDir {
    let place = TestDir::new();
    let code = "STEP = 2\ndef f(xs, g):\n    return [g(x) + STEP for x in xs]";
    let row = json!({"id": "sample_0", "code": code, "input": "[1], abs", "output": "[3]"});
    write_rows(&place, "problems.jsonl", &[row]);
    place
}

/// Runs a command on a benchmark variant. Returns each sample's problem id and whether the sample passed.
fn verdicts(place: &TestDir, variant: &str, args: &[&str]) -> Vec<(String, bool)> {
    let ran = place.coordinator(&[args, &["--benchmark", &format!("cruxeval:{variant}")]].concat());
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let summary = json(&place.path().join("baseline_results.json"));
    let mut results = Vec::from_iter(summary["results"].as_array().unwrap());
    results.sort_by_key(|result| (result["source_id"].as_str(), result["sample"].as_u64()));
    let verdict = |result: &Value| {
        (
            result["source_id"].as_str().unwrap().to_owned(),
            result["passed"] == true,
        )
    };
    results.into_iter().map(verdict).collect()
}

fn assert_verdicts(variant: &str, answers: &[(&str, bool)]) {
    let place = place();
    let rows = answers
        .iter()
        .map(|(answer, _)| json!({"task_id": "sample_0", "completion": answer}));
    write_rows(&place, "samples.jsonl", &Vec::from_iter(rows));
    let args = [
        "evaluate",
        "--problems",
        "problems.jsonl",
        "--samples",
        "samples.jsonl",
    ];
    let found = answers.iter().zip(verdicts(&place, variant, &args));
    assert_eq!(
        Vec::from_iter(found.map(|((answer, _), (_, passed))| (*answer, passed))),
        answers
    );
}

#[test]
fn predicted_output_must_be_a_plain_value() {
    assert_verdicts(
        "output",
        &[
            ("[3]", true),
            ("[1 + 2]  # A remark.", true),
            ("[ANSWER]\nassert f([1], abs) == [3]\n[/ANSWER]", true),
            ("[4]", false),
            ("", false),
            ("f([1], abs)", false),
            ("f( [1], abs )", false),
            ("[4] or True", false),
            ("__import__('unittest.mock').mock.ANY", false),
            ("exit(0)", false),
        ],
    );
}

#[test]
fn predicted_input_must_be_a_matching_call() {
    assert_verdicts(
        "input",
        &[
            ("f([-1], abs)", true),
            ("f([STEP], lambda x: x == 2)", true),
            ("assert f([1], int) == [3]", true),
            ("f([2], abs)", false),
            ("[3]", false),
            ("[3]  # f(", false),
            ("f([], abs) + [3]", false),
        ],
    );
}

#[test]
fn reference_answer_passes_but_is_not_shown() {
    for (variant, api, shown) in [
        ("input-cot", "chat", "assert f(??) == [3]"),
        ("output", "completions", "assert f([1], abs) == ??"),
    ] {
        let place = place();
        let args = [
            "run",
            "--problems",
            "problems.jsonl",
            "--model",
            "reference",
            "--api",
            api,
        ];
        assert_eq!(verdicts(&place, variant, &args), [("sample_0".to_owned(), true)]);
        let statement =
            fs::read_to_string(place.run_dir().join("problem_001/problem_statement.txt")).unwrap();
        assert!(
            statement.trim_end().ends_with(&format!("in xs]\n{shown}")),
            "{statement}"
        );
    }
    let place = place();
    let ran = place.coordinator(&["run", "--problems", "problems.jsonl", "--model", "reference"]);
    assert!(ran.stderr.contains("choose `cruxeval:input`"), "{}", ran.stderr);
}

#[test]
fn answers_match_published_verdicts() {
    const PROBLEMS: usize = 12;
    let Some(shared) = roundhouse_tests::shared() else {
        return;
    };
    let path = |name: &str| shared.join("data/cruxeval").join(name).display().to_string();
    for variant in ["input", "output"] {
        let (problems, samples) = (
            path("cruxeval.jsonl"),
            path(&format!("codellama-7b_{variant}.json.gz")),
        );
        let text = Command::new("gzip")
            .args(["-dc", &samples])
            .output()
            .unwrap()
            .stdout;
        let published: Value = serde_json::from_slice(&text).unwrap();
        let mut expected = Vec::new();
        for id in (0..PROBLEMS).map(|number| format!("sample_{number}")) {
            let scores = published["raw_scored_generations"][&id].as_array().unwrap();
            expected.extend(scores.iter().map(|passed| (id.clone(), *passed == true)));
        }
        expected.sort_by_key(|(id, _)| id.clone());
        let limit = PROBLEMS.to_string();
        let args = [
            "evaluate",
            "--problems",
            &problems,
            "--samples",
            &samples,
            "--limit",
            &limit,
        ];
        assert_eq!(verdicts(&TestDir::new(), variant, &args), expected, "{variant}");
    }
}
