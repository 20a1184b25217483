//! Tests the choice of problems by difficulty, and the score for each difficulty.

use std::fs;

use roundhouse_tests::{ProcessOutput, TestDir, assert_has, json, write_rows};
use serde_json::{Value, json};

use super::evaluating::contest_task;

const EVALUATE: &str = "evaluate --problems problems.jsonl --samples samples.jsonl --lang en";

/// Each problem's difficulty, and what its two samples print. The right output is 3.
const PROBLEMS: [(&str, [u32; 2]); 5] = [
    ("hard", [0, 0]),
    ("easy", [3, 3]),
    ("medium", [0, 3]),
    ("easy", [3, 0]),
    ("hard", [0, 0]),
];

fn prepared() -> TestDir {
    let mut problems = Vec::new();
    let mut samples = Vec::new();
    for (number, (difficulty, outputs)) in PROBLEMS.into_iter().enumerate() {
        let id = format!("p{number}");
        let mut problem = contest_task(&id, "", "3");
        problem["difficulty"] = json!(difficulty);
        problems.push(problem);
        samples.extend(outputs.map(|output| json!({"task_id": id, "solution": format!("print({output})")})));
    }

    let place = TestDir::new();
    write_rows(&place, "problems.jsonl", &problems);
    write_rows(&place, "samples.jsonl", &samples);
    place
}

fn output_of(place: &TestDir, words: &str, code: i32) -> ProcessOutput {
    let ran = place.coordinator(&words.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, Some(code), "{}", ran.stderr);
    ran
}

fn scores(place: &TestDir) -> Value {
    let summary = json(&place.run_dir().join("summary.json"));
    let categories = summary["summary"]["by_category"].as_array().unwrap().iter();
    categories
        .map(|score| json!([score["difficulty"], score["rate"]]))
        .collect()
}

#[test]
fn reports_have_a_score_for_each_difficulty() {
    let place = prepared();

    output_of(&place, EVALUATE, 0);

    assert_eq!(
        scores(&place),
        json!([["easy", 75.0], ["medium", 50.0], ["hard", 0.0]])
    );
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    assert_has(&report, "Solved at difficulty easy: 75.00%");
}

#[test]
fn difficulty_chooses_problems() {
    let place = prepared();

    output_of(&place, &format!("{EVALUATE} --difficulty Easy,medium"), 0);

    assert_eq!(scores(&place), json!([["easy", 75.0], ["medium", 50.0]]));
}

#[test]
fn values_are_listed_and_a_mistyped_one_is_refused() {
    let place = prepared();

    let shown = output_of(&place, "dataset show --problems problems.jsonl", 0);
    assert_has(&shown.stdout, "easy (2), medium (1), hard (2)");

    let refused = output_of(&place, &format!("{EVALUATE} --difficulty easy,hrad"), 2);
    assert_has(&refused.stderr, "the difficulties are `easy`, `medium`, `hard`");
    assert!(roundhouse_tests::runs(&place.path().join("baseline_outputs")).is_empty());
}
