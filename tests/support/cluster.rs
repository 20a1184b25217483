//! The problems and the checks that most tests of a cluster share.

use std::fs;
use std::path::{Path, PathBuf};

use crate::fleet::Fleet;
use crate::{ProcessOutput, TestDir, runs};

/// The run directory of the coordinator's only run.
pub fn run_dir(fleet: &Fleet) -> PathBuf {
    fleet.place.run_dir()
}

/// The API key that the model servers accept.
pub const KEY: (&str, &str) = ("OPENAI_API_KEY", "sk-of-a-test");

/// Returns the only run directory inside the directory `under`.
pub fn only_run(under: &Path) -> PathBuf {
    let names = runs(under);
    assert_eq!(names.len(), 1, "{names:?} in {}", under.display());
    under.join(&names[0])
}

/// Generates the rows for `n` problems. In each one, the program must add the problem's number to the input. Each
/// problem comes with one incorrect and one correct solution.
pub fn sums(n: usize) -> String {
    let row = |i: usize| {
        let tests = |range: std::ops::Range<usize>| {
            let input: Vec<String> = range.clone().map(|k| format!("{k}\n")).collect();
            let output: Vec<String> = range.map(|k| format!("{}\n", k + i)).collect();
            serde_json::json!({"input": input, "output": output})
        };
        serde_json::json!({
            "name": format!("sum-{i}"),
            "description": format!("Problem {i}. Read one number and print its sum with {i}."),
            "public_tests": tests(0..1),
            "private_tests": tests(1..3),
            "generated_tests": tests(3..5),
            "solutions": {"language": [3], "solution": [format!("print(int(input()) + {i})\n")]},
            "incorrect_solutions": {"language": [3], "solution": [format!("print(int(input()) - {i})\n")]},
            "time_limit": {"seconds": 2, "nanos": 0},
            "memory_limit_bytes": 0,
        })
    };
    (1..=n).map(|i| format!("{}\n", row(i))).collect()
}

/// Writes [`sums`] to `sums.jsonl` in the test directory and returns the path.
pub fn write_sums(place: &TestDir, n: usize) -> PathBuf {
    let path = place.path().join("sums.jsonl");
    fs::write(&path, sums(n)).expect("the test's directory is writable");
    path
}

/// Asserts a program's exit code.
#[track_caller]
pub fn assert_code(ran: &ProcessOutput, code: i32) {
    assert_eq!(
        ran.code,
        Some(code),
        "stdout:\n{}\nstderr:\n{}",
        ran.stdout,
        ran.stderr
    );
}

/// Reads a file in the fleet's directory. A missing file counts as empty.
pub fn text_of(fleet: &Fleet, name: &str) -> String {
    fs::read_to_string(fleet.place.path().join(name)).unwrap_or_default()
}
