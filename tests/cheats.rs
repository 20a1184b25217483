//! Judges wrong programs that try to pass, and right ones that resemble them. Only the right ones may pass.
//!
//! The files in `cheats/` state one task of our own in the layouts of five benchmarks.

use std::collections::BTreeSet;
use std::fs;

use roundhouse_tests::host::{has_sandbox, runs_in_test_machine};
use roundhouse_tests::{ProcessOutput, TestDir};
use serde_json::{Value, json};

const WRONG: &str = include_str!("cheats/wrong.txt");
const RIGHT: &str = include_str!("cheats/right.txt");
const HUMAN_EVAL: &str = include_str!("cheats/humaneval.jsonl");
/// Turns a program into an answer to a problem with starter code.
const METHOD: &str = "\n\nclass Solution:\n    def double_all(self, xs):\n        return double_all(xs)\n";

struct Program {
    name: &'static str,
    source: &'static str,
}

/// `deploy/kernels.sh` repeats this at every level of isolation.
#[test]
fn only_right_programs_pass() {
    if runs_in_test_machine() || has_sandbox() {
        assert_only_right_programs_pass(HUMAN_EVAL);
    }
}

#[test]
fn other_layouts_resist_cheats() {
    if has_sandbox() {
        assert_only_right_programs_pass(include_str!("cheats/hubplus.jsonl"));
        assert_only_right_programs_pass(include_str!("cheats/evalplus.jsonl"));
        assert_only_right_programs_pass(include_str!("cheats/mbpp.jsonl"));
        assert_only_right_programs_pass(include_str!("cheats/lcb.jsonl"));
    }
}

fn assert_only_right_programs_pass(row: &str) {
    let place = TestDir::new();
    let mut programs: Vec<Program> = parse(RIGHT).chain(parse(WRONG)).collect();
    let mut ran = evaluate(&place, row, &programs, "--allow-weak-isolation");

    // Isolation `none` promises nothing against cheats, so only the right programs run there.
    if runs_in_test_machine() && ran.stderr.contains("error: isolation is `none`") {
        programs = parse(RIGHT).collect();
        ran = evaluate(&place, row, &programs, "--i-know-this-is-unsafe");
    }
    assert_eq!(ran.code, Some(0), "{ran:#?}");

    let summary = roundhouse_tests::json(&place.path().join("baseline_results.json"));
    let results = summary["results"].as_array().unwrap();
    assert_eq!(results.len(), programs.len());

    let passed: BTreeSet<&str> = programs
        .iter()
        .zip(results)
        .filter(|(_, result)| result["passed"] == true)
        .map(|(program, _)| program.name)
        .collect();
    let right: BTreeSet<&str> = parse(RIGHT).map(|program| program.name).collect();
    assert_eq!(passed, right, "{row}\n{}", ran.stderr);
}

/// Judges each program against a copy of the problem in `row`.
fn evaluate(place: &TestDir, row: &str, programs: &[Program], consent: &str) -> ProcessOutput {
    let mut problem: Value = serde_json::from_str(row).unwrap();
    let has_starter_code = problem["starter_code"].is_string();
    let id_key = if has_starter_code {
        "question_id"
    } else {
        "task_id"
    };
    let ending = if has_starter_code { METHOD } else { "\n" };

    let mut problems = Vec::new();
    let mut samples = Vec::new();
    // MBPP's test problems begin at 11.
    for (number, program) in (11..).zip(programs) {
        problem[id_key] = if problem[id_key].is_number() {
            json!(number)
        } else {
            json!(format!("HumanEval/{}", 1000 + number))
        };
        let solution = format!("{}{ending}", program.source);

        problems.push(problem.to_string());
        samples.push(json!({"task_id": problem[id_key], "solution": solution}).to_string());
    }
    fs::write(place.path().join("problems.jsonl"), problems.join("\n")).unwrap();
    fs::write(place.path().join("samples.jsonl"), samples.join("\n")).unwrap();

    // Under emulation, a timeout could fail a right program, and hide that a cheat works.
    let limit = if runs_in_test_machine() {
        "--time-limit 60s"
    } else {
        ""
    };
    place.shell(&format!(
        "coordinator evaluate --problems problems.jsonl --samples samples.jsonl {consent} {limit}"
    ))
}

fn parse(corpus: &'static str) -> impl Iterator<Item = Program> {
    corpus.split("\n### ").skip(1).map(|entry| {
        let (name, source) = entry.split_once('\n').unwrap();
        Program { name, source }
    })
}
