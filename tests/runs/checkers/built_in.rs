//! Tests of the statement rules of the built-in benchmarks.
//!
//! Each file in `code_contests/` and `livecodebench/` has tests for one problem, with right and wrong outputs that are named
//! by their reasons. A model wrote them from the statement alone, without sight of the rule. The table `illegal` has inputs
//! that break the statement, each named by what the checker should say.

use std::collections::BTreeSet;
use std::fs;

use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{TestDir, assert_has, entries, json, workspace};
use serde_json::{Value, json};

use super::{coordinator, write};

const CODE_CONTESTS: &str = "code_contests";
const LIVECODEBENCH: &str = "livecodebench";

/// An output for one test of a problem.
struct LabelledOutput {
    test: usize,
    reason: String,
    bytes: Vec<u8>,
    verdict: &'static str,
}

fn read_toml(path: &str) -> Value {
    toml::from_str(&fs::read_to_string(workspace().join(path)).unwrap()).unwrap()
}

fn problem_files(benchmark: &str) -> Vec<Value> {
    let dir = format!("tests/runs/checkers/{benchmark}");
    let names = entries(&workspace().join(&dir));
    names
        .iter()
        .map(|name| read_toml(&format!("{dir}/{name}")))
        .collect()
}

/// Returns the outputs in a problem's file, and malformed ones for its first test.
fn labelled_outputs(problem: &Value) -> Vec<LabelledOutput> {
    let mut outputs = Vec::new();
    for (index, test) in problem["tests"].as_array().unwrap().iter().enumerate() {
        for (table, verdict) in [("right", "AC"), ("wrong", "WA")] {
            for (reason, output) in test[table].as_object().into_iter().flatten() {
                outputs.push(LabelledOutput {
                    test: index,
                    reason: reason.clone(),
                    bytes: output.as_str().unwrap().into(),
                    verdict,
                });
            }
        }
    }

    let expected = problem["tests"][0]["expected"].as_str().unwrap();
    let (without_last_token, _) = expected.trim_end().rsplit_once([' ', '\n']).unwrap_or_default();
    let malformed = [
        ("it is empty", Vec::new()),
        ("it is not text", b"\xff\x00 \xc3( nan".to_vec()),
        ("it has a surplus token", format!("{expected} 1").into()),
        ("it lacks the last token", without_last_token.into()),
        (
            "its numbers are huge",
            format!("{} ", "9".repeat(30)).repeat(50).into(),
        ),
    ];
    outputs.extend(malformed.map(|(reason, bytes)| LabelledOutput {
        test: 0,
        reason: reason.to_owned(),
        bytes,
        verdict: "WA",
    }));
    outputs
}

/// Returns a program that prints `output` for its test, and the expected output for the problem's other tests.
fn program_for(problem: &Value, output: &LabelledOutput) -> String {
    let mut by_input = json!({});
    for (index, test) in problem["tests"].as_array().unwrap().iter().enumerate() {
        let expected = test["expected"].as_str().unwrap().as_bytes();
        let printed = if index == output.test {
            &output.bytes
        } else {
            expected
        };
        by_input[test["input"].as_str().unwrap()] = hex::encode(printed).into();
    }
    format!("import sys\nsys.stdout.buffer.write(bytes.fromhex({by_input}[sys.stdin.read()]))")
}

fn row_for(benchmark: &str, problem: &Value) -> Value {
    let tests = problem["tests"].as_array().unwrap().iter();
    let tests: Vec<Value> = tests
        .map(|test| json!({"input": test["input"], "output": test["expected"], "testtype": "stdin"}))
        .collect();

    let statement = "See the original.";
    match benchmark {
        CODE_CONTESTS => json!({"name": problem["name"], "description": statement, "private_tests": tests}),
        _ => json!({
            "question_id": problem["name"], "question_content": statement, "public_test_cases": json!(tests).to_string(),
        }),
    }
}

/// Judges `s.json` on `p.json`, and returns the results of summary.json.
fn evaluate(place: &TestDir, files: &str) -> Vec<Value> {
    let ran = coordinator(
        place,
        &format!("evaluate --problems p.json --samples s.json --files {files}"),
    );
    assert_eq!(ran.code, Some(0), "{ran:?}");

    let saved = json(&place.path().join("baseline_results.json"));
    saved["results"].as_array().unwrap().clone()
}

fn statuses(result: &Value) -> Vec<&str> {
    let tests = result["test_results"].as_array().unwrap();
    tests
        .iter()
        .map(|test| test["status"].as_str().unwrap())
        .collect()
}

#[test]
fn every_problem_with_several_answers_has_a_rule_and_a_right_output() {
    for benchmark in [CODE_CONTESTS, LIVECODEBENCH] {
        let faulty = read_toml(&format!("proto/dataset/benchmarks/{benchmark}/faulty.toml"));
        let mut with_rule = BTreeSet::new();
        for (name, fault) in faulty["problems"].as_object().unwrap() {
            // LeetCode's problems have numbers, and are functions.
            let is_function = name.parse::<u32>().is_ok();
            let needs_rule = fault["kind"] == "several-right-answers" && !is_function;
            assert_eq!(fault["rule"].is_string(), needs_rule, "{name}");
            if needs_rule {
                with_rule.insert(name.as_str());
            }
        }

        let problems = problem_files(benchmark);
        let with_right_output = problems.iter().filter(|problem| {
            labelled_outputs(problem)
                .iter()
                .any(|output| output.verdict == "AC")
        });
        let tested: BTreeSet<&str> = with_right_output
            .map(|problem| problem["name"].as_str().unwrap())
            .collect();
        assert_eq!(tested, with_rule);
    }
}

#[test]
fn code_contests_accepts_right_outputs_and_rejects_wrong_ones() {
    assert_labelled_verdicts(CODE_CONTESTS);
}

#[test]
fn livecodebench_accepts_right_outputs_and_rejects_wrong_ones() {
    assert_labelled_verdicts(LIVECODEBENCH);
}

fn assert_labelled_verdicts(benchmark: &str) {
    let problems = problem_files(benchmark).into_iter();
    let problems: Vec<Value> = problems.step_by(sample_or_whole(4, 1)).collect();
    let mut samples = Vec::new();
    for problem in &problems {
        for output in labelled_outputs(problem) {
            samples.push(json!({"task_id": problem["name"], "solution": program_for(problem, &output)}));
        }
    }

    let place = TestDir::new();
    let rows: Vec<Value> = problems
        .iter()
        .map(|problem| row_for(benchmark, problem))
        .collect();
    write(&place, "p.json", &json!(rows).to_string());
    write(&place, "s.json", &json!(samples).to_string());
    let results = evaluate(&place, "summary");
    assert_eq!(results.len(), samples.len());

    let mut mistakes = Vec::new();
    for result in &results {
        let name = &result["source_id"];
        let problem = problems.iter().find(|problem| problem["name"] == *name).unwrap();
        let sample = usize::try_from(result["sample"].as_u64().unwrap()).unwrap();
        let output = &labelled_outputs(problem)[sample];

        let found = statuses(result);
        let mut wanted = vec!["AC"; found.len()];
        wanted[output.test] = output.verdict;
        if found != wanted {
            mistakes.push(format!(
                "{name}, {}: {found:?} instead of {wanted:?}",
                output.reason
            ));
        }
    }
    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
}

#[test]
fn illegal_test_waives_only_the_rule_that_its_expected_output_breaks() {
    let name = "1607_H. Banquet Preparations 2";
    // The second dish has -1 grams of meat, so no portion is in range. A portion can still weigh 2 grams.
    let test = json!({"input": "1\n2\n1 4 1\n5 -1 2\n", "expected": "2\n0 1\n3 -1\n"});
    let row = row_for(CODE_CONTESTS, &json!({"name": name, "tests": [test]}));
    let samples = ["2, 0", "8, 42"]
        .map(|portion| json!({"task_id": name, "solution": format!("print(2, 0, 1, {portion})")}));

    let place = TestDir::new();
    write(&place, "p.json", &json!([row]).to_string());
    write(&place, "s.json", &json!(samples).to_string());
    let results = evaluate(&place, "summary");

    assert_eq!(statuses(&results[0]), ["AC"]);
    assert_eq!(statuses(&results[1]), ["WA"]);
}

#[test]
fn failure_on_an_illegal_test_names_the_broken_constraint() {
    let problems = problem_files(CODE_CONTESTS);
    let mut rows = Vec::new();
    let mut samples = Vec::new();
    for problem in &problems {
        let inputs = problem["illegal"].as_object().unwrap().values();
        let tests: Vec<Value> = inputs
            .map(|input| json!({"input": input, "expected": "0\n"}))
            .collect();
        rows.push(row_for(
            CODE_CONTESTS,
            &json!({"name": problem["name"], "tests": tests}),
        ));
        samples.push(json!({"task_id": problem["name"], "solution": "print('x')"}));
    }

    let place = TestDir::new();
    write(&place, "p.json", &json!(rows).to_string());
    write(&place, "s.json", &json!(samples).to_string());
    let results = evaluate(&place, "all");
    assert_eq!(results.len(), problems.len());

    for (problem, result) in problems.iter().zip(&results) {
        let dir = place.path().join(result["problem_dir"].as_str().unwrap());
        let evaluation = fs::read_to_string(dir.join("evaluation.json")).unwrap();

        assert_has(&evaluation, "the test breaks the statement");
        for constraint in problem["illegal"].as_object().unwrap().keys() {
            assert_has(&evaluation, constraint);
        }
    }
}
