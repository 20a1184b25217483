//! Tests of `--skip-unsupported` on rows that the run's language cannot solve.

use std::fs;

use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, assert_has};
use roundhouse_tests::{host, write_rows};
use serde_json::{Value, json};

/// Creates seven problems that ask for a function, and then two that read standard input.
fn place_with_mixed_rows() -> TestDir {
    let row = |id: u32| {
        let function = (id < 7).then_some("echo");
        let tests = json!({"inputs": ["1"], "outputs": ["1"], "fn_name": function});
        json!({"problem_id": id, "question": "Echo.", "input_output": tests})
    };
    let rows: Vec<Value> = (0..9).map(row).collect();

    let place = TestDir::new();
    write_rows(&place, "problems.jsonl", &rows);
    place
}

#[track_caller]
fn run_in_cpp(place: &TestDir, flags: &str, code: i32) -> ProcessOutput {
    let server = ModelServer::start(|_| {
        ScriptedResponse::text("```cpp\n#include <cstdio>\nint main() { puts(\"1\"); }\n```")
    });
    let ran = place.shell(&format!(
        "coordinator run --problems problems.jsonl --language cpp --method direct --lang en --model m --base-url {} {flags}",
        server.url()
    ));
    assert_eq!(ran.code, Some(code), "{}", ran.stderr);
    ran
}

#[test]
fn functions_are_left_out_and_counted() {
    if !host::has_program(Need::COMPILERS, "g++") {
        return;
    }
    let place = place_with_mixed_rows();
    assert_has(&run_in_cpp(&place, "", 2).stderr, "add `--skip-unsupported`");
    assert_has(
        &run_in_cpp(&place, "--skip-unsupported --ids 0", 2).stderr,
        "`--language python3`",
    );

    let ran = run_in_cpp(&place, "--skip-unsupported", 0);
    assert_has(&ran.stderr, "each of 2 more: it asks for a function");
    assert_has(&ran.stdout, "(2/2)");
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    assert_has(&report, "leaves out 7 unsupported problems: 0, 1, 2");

    let limited = run_in_cpp(&place, "--skip-unsupported --limit 1", 0);
    assert_has(&limited.stdout, "(1/1)");
}
