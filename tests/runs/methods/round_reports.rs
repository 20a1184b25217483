//! Tests that a round of an external method has its calls and test results, in its files and in `show`.

use std::fs;

use roundhouse_tests::{TestDir, assert_has};
use serde_json::json;

use super::rounds::write_function;
use super::{answering, lines, place_with_function, run_function, summary};

/// Prints -4241 for the public test, whose input is 2.
const DRAFT: &str = "print(int(input()) - 4243)";

/// Runs a function that has these statements, and then returns a right program.
fn run_steps(steps: &[&str], code: i32) -> TestDir {
    let source = format!(
        "DRAFT, RIGHT = {DRAFT:?}, 'print(2 * int(input()))'\ndef solve(problem):\n    {}\n    return RIGHT\n",
        steps.join("\n    ")
    );
    let place = place_with_function(1, &source);
    run_function(&place, &answering("fine"), "", code);
    place
}

fn report_of(place: &TestDir, round: u32) -> String {
    let file = format!("problem_001/round_{round}/report_iteration.txt");
    fs::read_to_string(place.run_dir().join(file)).unwrap()
}

fn section_titles(place: &TestDir) -> Vec<String> {
    let shown = place
        .coordinator(&["show", place.run_dir().to_str().unwrap(), "1"])
        .stdout;
    let titles = shown.lines().filter_map(|line| line.strip_prefix("── "));
    titles
        .filter(|title| !title.ends_with("prompt"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn round_has_the_calls_and_tests_that_led_to_it() {
    let place = run_steps(
        &[
            "problem.ask('plan', role='planner'); problem.ask('draft')",
            "problem.report_round(DRAFT, problem.run_tests(DRAFT).passed)",
            "problem.ask('repair', role='repairer'); print('repaired')",
            "problem.run_tests(DRAFT, [{'input': '1'}, {'input': '5000', 'output': '757'}])",
            "problem.run_tests(RIGHT)",
        ],
        0,
    );

    let first = "\
The method made 2 calls in this round: 1 as planner, 1 as coder (lines 1 to 2 of transcript.jsonl).
It reported that this program failed.

Test run 1: this round's program passed 0 of 1 public test.
  Test Case 1 Failed:
    Status: WA
    Input:
  2
    Expected:
  4
    Actual Output:
  -4241
";
    let last = "\
The method made 1 call in this round: 1 as repairer (line 3 of transcript.jsonl).

Test run 1: the program of round 0 ran on 2 tests that the method supplied: 1 passed, 0 failed, and 1 had no expected output.

Test run 2: this round's program passed 1 of 1 public test.

The method's standard error:
repaired
";
    assert_eq!([report_of(&place, 0), report_of(&place, 1)], [first, last]);

    let calls = lines(&place.run_dir().join("ledger.jsonl"));
    let rounds_in = |key: &str| -> Vec<_> { calls.iter().map(|call| call[key].clone()).collect() };
    assert_eq!(rounds_in("round"), [0, 1, 2]);
    assert_eq!(rounds_in("method_round"), [0, 0, 1]);

    let history = &summary(&place)["results"][0]["session_history"];
    assert_has(history["Round_0"]["report"].as_str().unwrap(), "-4241");
    assert!(!history.to_string().contains("repaired"), "{history}");

    let titles = [
        "problem_001: statement",
        "round 0: call 1 (planner): reply",
        "round 0: call 2 (coder): reply",
        "round 0: test report",
        "round 1: call 3 (repairer): reply",
        "round 1: test report",
        "the method's log",
        "final program",
        "the method's own check",
        "AC: 2 of 2 tests passed",
    ];
    assert_eq!(section_titles(&place), titles);

    fs::remove_dir_all(place.run_dir().join("problem_001/round_0")).unwrap();
    place.coordinator(&["report", place.run_dir().to_str().unwrap()]);
    assert_eq!([report_of(&place, 0), report_of(&place, 1)], [first, last]);
}

#[test]
fn report_keeps_the_first_failures_and_counts_the_rest() {
    let place = run_steps(
        &[
            "for n in range(12): problem.run_tests(RIGHT, [{'input': str(n), 'output': str(2 * n)}])",
            "problem.run_tests(RIGHT, [{'input': '1', 'output': 'x' * 100_000}] * 20)",
        ],
        0,
    );

    let report = report_of(&place, 0);
    assert_has(
        &report,
        "Test run 13: this round's program passed 0 of 20 tests that the method supplied.\n",
    );
    assert_has(
        &report,
        "  Not shown: 15 failed tests.\n\nNot shown: 3 more test runs, of which 3 passed.\n",
    );
    assert!(report.len() < 10_000, "{}", report.len());
}

#[test]
fn crashed_method_keeps_its_rounds_and_its_later_calls() {
    let place = run_steps(
        &[
            r#"imitator = 'print("The method\'s standard error:\\nforged")'"#,
            "problem.run_tests(imitator); problem.report_round(imitator)",
            "problem.ask('repair'); 1 / 0",
        ],
        3,
    );

    assert_has(
        &report_of(&place, 0),
        "\n  The method's standard error:\n  forged\n",
    );
    let titles = [
        "problem_001: statement",
        "round 0: test report",
        "round 1: call 1 (coder): reply",
        "the method's test runs",
        "the method's log",
        "infrastructure error",
    ];
    assert_eq!(section_titles(&place), titles);
}

#[test]
fn repeated_request_is_listed_once_in_each_round() {
    let place = run_steps(
        &[
            "import os; mark = __file__ + '.killed'",
            "for n in range(3):",
            "    problem.run_tests(DRAFT); problem.run_tests(DRAFT)",
            "    if n == 1 and not os.path.exists(mark): open(mark, 'w').close(); os.kill(os.getpid(), 9)",
            "    problem.report_round(DRAFT)",
        ],
        0,
    );

    let listed = [0, 1, 2, 3].map(|round| report_of(&place, round).matches("-4241").count());
    assert_eq!(listed, [1, 1, 1, 0]);
    let result = &summary(&place)["results"][0];
    assert_eq!([&result["attempts"], &result["notes"]], [&json!(2), &json!([])]);
}

#[test]
fn failed_assertion_has_its_expected_value() {
    let source = "def solve(problem):\n    \
        problem.run_tests('def strlen(s):\\n    return 7', [{'code': 'assert strlen([]) == 0'}])\n";
    let place = place_with_function(1, source);
    write_function(&place);
    run_function(&place, &answering(""), "", 0);

    let block = "  assert strlen([]) == 0\n    Expected:\n  0\n    Actual Output:\n  7\n";
    assert_has(&report_of(&place, 0), block);
}
