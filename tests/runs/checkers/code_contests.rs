//! Tests of the checkers of `code_contests:checked`.
//!
//! Each file in `code_contests/` has tests for one problem, with right and wrong outputs that are named by their reasons. A
//! model wrote them from the statement alone, without sight of the checker.

use std::collections::BTreeSet;
use std::fs;

use roundhouse_tests::rng::SeededRng;
use roundhouse_tests::sweep::only_seed;
use roundhouse_tests::{TestDir, entries, json, workspace};
use serde_json::{Value, json};

use super::{coordinator, write};

const BENCHMARK: &str = "proto/dataset/benchmarks/code_contests";
const OUTPUTS: &str = "tests/runs/checkers/code_contests";

/// Prints the bytes whose hexadecimal digits are its input.
const PRINT_INPUT: &str = "import sys\nsys.stdout.buffer.write(bytes.fromhex(sys.stdin.read()))";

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

fn problem_files() -> Vec<Value> {
    let names = entries(&workspace().join(OUTPUTS));
    names
        .iter()
        .map(|name| read_toml(&format!("{OUTPUTS}/{name}")))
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

fn row_for(problem: &Value) -> Value {
    let tests = problem["tests"].as_array().unwrap().iter();
    let tests: Vec<Value> = tests
        .map(|test| json!({"input": test["input"], "output": test["expected"]}))
        .collect();
    json!({"name": problem["name"], "description": "See the original.", "private_tests": tests})
}

/// Judges `s.json` on `p.json`, and returns the results of summary.json.
fn evaluate(place: &TestDir, flags: &str) -> Vec<Value> {
    let ran = coordinator(
        place,
        &format!("evaluate --problems p.json --samples s.json --files summary {flags}"),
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
fn every_problem_with_several_answers_has_a_checker_and_a_right_output() {
    let faulty = read_toml(&format!("{BENCHMARK}/faulty.toml"));
    let listed = faulty["problems"].as_object().unwrap().iter();
    let listed: BTreeSet<&str> = listed
        .filter(|(_, fault)| fault["kind"] == "several-right-answers")
        .map(|(name, _)| name.as_str())
        .collect();

    let checkers = read_toml(&format!("{BENCHMARK}/checkers.toml"));
    let checked = checkers["problems"].as_object().unwrap();
    assert_eq!(
        checked.keys().map(String::as_str).collect::<BTreeSet<_>>(),
        listed
    );

    let problems = problem_files();
    let with_right_output = problems.iter().filter(|problem| {
        labelled_outputs(problem)
            .iter()
            .any(|output| output.verdict == "AC")
    });
    let tested: BTreeSet<&str> = with_right_output
        .map(|problem| problem["name"].as_str().unwrap())
        .collect();
    assert_eq!(tested, listed);
}

#[test]
#[ignore = "slow tier"]
fn checkers_accept_right_outputs_and_reject_wrong_ones() {
    let problems = problem_files();
    let mut samples = Vec::new();
    for problem in &problems {
        for output in labelled_outputs(problem) {
            samples.push(json!({"task_id": problem["name"], "solution": program_for(problem, &output)}));
        }
    }

    let place = TestDir::new();
    let rows: Vec<Value> = problems.iter().map(row_for).collect();
    write(&place, "p.json", &json!(rows).to_string());
    write(&place, "s.json", &json!(samples).to_string());
    let results = evaluate(&place, "--benchmark code_contests:checked");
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
    let row = row_for(&json!({"name": name, "tests": [test]}));
    let samples = ["2, 0", "8, 42"]
        .map(|portion| json!({"task_id": name, "solution": format!("print(2, 0, 1, {portion})")}));

    let place = TestDir::new();
    write(&place, "p.json", &json!([row]).to_string());
    write(&place, "s.json", &json!(samples).to_string());
    let results = evaluate(&place, "--benchmark code_contests:checked");

    assert_eq!(statuses(&results[0]), ["AC"]);
    assert_eq!(statuses(&results[1]), ["WA"]);
}

/// Tokens that the official comparison may take for one another.
const SIMILAR_TOKENS: [&[&str]; 8] = [
    &[
        "1", "+1", "01", "1.0", "1.000009", "1.00002", "1e0", "1E+0", "1.", "10e-1", "1_0", "\x0c1", "１",
    ],
    &[
        "0", "-0", "+0", "00", "0.0", "-.0", ".000009", "1e-6", "1e-400", ".", "-", "0x0", "e",
    ],
    &[
        "10", "1_0", "1e1", "10.0", "10\x0c", "1\x0c0", "10\x1c", "10\u{a0}",
    ],
    &[
        "9007199254740993",
        "9007199254740992",
        "9007199254740993.0",
        "9.007199254740993e15",
    ],
    &["inf", "INF", "+inf", "infinity", "1e999", "-inf"],
    &["nan", "NaN", "+nan", "-nan"],
    &["yes", "YES", "Yes", "yes\x0c", "no"],
    &["é", "É", "\u{212a}", "k"],
];
const SEPARATORS: [&str; 8] = [" ", "\n", "\r\n", "\t", "\x0b", "  ", " \x0c ", "\x0c"];

/// Returns an output and an expected output that nearly match.
fn similar_outputs(random: &mut SeededRng) -> [String; 2] {
    let mut outputs = [String::new(), String::new()];
    for _ in 0..random.between(1, 2) {
        let tokens = random.pick(&SIMILAR_TOKENS).unwrap();
        for output in &mut outputs {
            output.push_str(random.pick(tokens).unwrap());
            output.push_str(random.pick(&SEPARATORS).unwrap());
        }
    }
    outputs
}

#[test]
#[ignore = "slow tier"]
fn prelude_compares_like_the_official_comparator() {
    let seed = only_seed().unwrap_or(1);
    let mut random = SeededRng::new(seed);
    let pairs: Vec<[String; 2]> = (0..1_000).map(|_| similar_outputs(&mut random)).collect();

    let place = TestDir::new();
    let tests: Vec<Value> = pairs
        .iter()
        .map(|[output, expected]| json!({"input": hex::encode(output), "output": expected}))
        .collect();
    let row = json!({"name": "echo", "description": "Print the bytes.", "private_tests": tests});
    write(&place, "p.json", &json!([row]).to_string());
    write(
        &place,
        "s.json",
        &json!([{"task_id": "echo", "solution": PRINT_INPUT}]).to_string(),
    );

    let prelude = fs::read_to_string(workspace().join(BENCHMARK).join("checkers/prelude.py")).unwrap();
    let compare =
        "sys.exit(not matches_officially(open(sys.argv[2], 'rb').read(), open(sys.argv[3], 'rb').read()))";
    write(&place, "official.py", &format!("{prelude}\n{compare}\n"));

    let by_comparator = evaluate(&place, "--comparator code-contests");
    let by_prelude = evaluate(&place, "--comparator checker:official.py");
    let wanted = statuses(&by_comparator[0]);
    let found = statuses(&by_prelude[0]);

    let accepted = wanted.iter().filter(|status| **status == "AC").count();
    assert!(
        (100..900).contains(&accepted),
        "seed {seed}: {accepted} pairs match"
    );
    for (index, pair) in pairs.iter().enumerate() {
        assert_eq!(found[index], wanted[index], "seed {seed}: {pair:?}");
    }
}
