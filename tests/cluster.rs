//! Tests that run a coordinator and separate workers as real processes on this host. They cover workers that join,
//! leave, crash or lack an API key.

mod alloc;
mod answered_by;
mod arriving_tokens;
mod browsing;
mod comparisons;
mod equal;
mod faulty_servers;
mod fleet;
mod hostile;
mod keys;
mod limits;
mod live_screens;
mod llmock;
mod long_answers;
mod losses;
mod methods;
mod operations;
mod other_users;
mod owners;
mod paying_once;
mod readme;
mod secure;
mod standby;
mod stopping;
mod tunnels;
mod unequal_workers;
mod user_commands;
mod viewing;
mod warnings;
mod watching;
mod weights;
mod withheld_keys;

use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::{ProcessOutput, TestDir, runs};

/// The run directory of the coordinator's only run.
fn run_dir(fleet: &Fleet) -> PathBuf {
    fleet.place.run_dir()
}

/// The API key that the model servers accept.
const KEY: (&str, &str) = ("OPENAI_API_KEY", "sk-of-a-test");

/// Returns the only run directory inside the directory `under`.
fn only_run(under: &Path) -> PathBuf {
    let names = runs(under);
    assert_eq!(names.len(), 1, "{names:?} in {}", under.display());
    under.join(&names[0])
}

/// Generates the rows for `n` problems. In each one, the program must add the problem's number to the input. Each
/// problem comes with one incorrect and one correct solution.
fn sums(n: usize) -> String {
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
pub(crate) fn write_sums(place: &TestDir, n: usize) -> PathBuf {
    let path = place.path().join("sums.jsonl");
    fs::write(&path, sums(n)).unwrap();
    path
}

fn assert_code(ran: &ProcessOutput, code: i32) {
    assert_eq!(
        ran.code,
        Some(code),
        "stdout:\n{}\nstderr:\n{}",
        ran.stdout,
        ran.stderr
    );
}

fn text_of(fleet: &Fleet, name: &str) -> String {
    fs::read_to_string(fleet.place.path().join(name)).unwrap_or_default()
}
