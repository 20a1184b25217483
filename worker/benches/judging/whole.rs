//! End-to-end benchmarks that cover the coordinator, its store, the worker connection, the worker, sandboxes and
//! reports.

use std::fmt::Write as _;
use std::process::Command;

use roundhouse_proto::Limits;
use roundhouse_tests::{ProcessOutput, TestDir, json};
use serde_json::Value;

use crate::judged::interpreter;
use crate::parts::{line, ratio};
use crate::table::{OWN_TIME, best_schedule_ms, row};

const PROBLEMS: usize = 200;
const CASES: usize = 50;
/// The log filter that shows overtime and repetitions.
const TIMEOUT_LOG: &str =
    "warn,roundhouse_worker::evaluate::pool=debug,roundhouse_worker::evaluate::judge=debug";

/// Runs many tiny test cases with `coordinator run`.
pub(crate) fn run() {
    let place = TestDir::new();
    let mut problems = String::new();
    for problem in 0..PROBLEMS {
        let list = |text: &dyn Fn(usize) -> String| {
            serde_json::Value::from((0..CASES).map(text).collect::<Vec<_>>())
        };
        let row = serde_json::json!({
            "name": format!("{problem}_A. Sum"),
            "description": "Read n and n numbers; print their sum.",
            "public_tests": {"input": ["1\n1\n"], "output": ["1\n"]},
            "private_tests": {"input": [], "output": []},
            "generated_tests": {
                "input": list(&|case| format!("2\n{problem} {case}\n")),
                "output": list(&|case| format!("{}\n", problem + case)),
            },
            "solutions": {"language": [3], "solution": [format!(
                "n = int(input())\nprint(sum(map(int, input().split())))\n# {problem}\n"
            )]},
            "incorrect_solutions": {"language": [], "solution": []},
        });
        writeln!(problems, "{row}").unwrap();
    }
    std::fs::write(place.path().join("problems.jsonl"), problems).unwrap();
    let (ms, ran) = coordinator(
        &place,
        &[
            "run",
            "--problems",
            "problems.jsonl",
            "--model",
            "reference",
            "--tests",
            "generated",
            "--workers",
            "4",
        ],
    );
    let took = ms / 1e3;
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let summary = json(&place.run_dir().join("summary.json"));
    assert_eq!(summary["summary"]["passed"], PROBLEMS);
    println!("a whole run of {PROBLEMS} problems with {CASES} tiny tests each");
    println!(
        "  {took:.2} s from start to end: {:.0} tests/s (goal >= 500)",
        (PROBLEMS * CASES) as f64 / took
    );
}

/// Compares the duration of `dataset verify` with the programs' own CPU time. Uses real programs, some of which time
/// out.
pub(crate) fn timeouts() {
    let Some(shared) = roundhouse_tests::shared() else {
        return;
    };
    let read = |file: &str| std::fs::read_to_string(shared.join("data/code_contests").join(file)).unwrap();
    let (of_models, of_people) = (read("test.jsonl"), read("train_human.jsonl"));
    let files = [
        (of_models.clone(), "models"),
        (of_models + &of_people, "models and people"),
    ];
    for (problems, authors) in files {
        let place = TestDir::new();
        std::fs::write(place.path().join("problems.jsonl"), problems).unwrap();
        let (ms, verified) = verify(&place, "problems.jsonl");
        let programs = verified["programs"].as_array().unwrap();
        let late = programs.iter().filter(|program| program["verdict"] == "TLE");
        // Treat only the tests that time out as indivisible tasks, because the others are too short to matter.
        let timeouts = Vec::from_iter(late.map(|_| Limits::default().cpu_ms as f64));
        let late = timeouts.len();
        let own = best_schedule_ms(verified["cpu_ms"].as_f64().unwrap(), timeouts);
        let work = format!(
            "CodeContests, {} programs of {authors}, {late} with TLE, `dataset verify`",
            programs.len()
        );
        println!("{work}");
        line(OWN_TIME, own);
        line("judged", ms);
        ratio("judged against their own time", ms / own, "<= 1.15");
        row(&work, ms, OWN_TIME, own);
    }
}

/// Runs `dataset verify` on the Python programs in a file. Returns the elapsed milliseconds and the JSON output.
pub(crate) fn verify(place: &TestDir, problems: &str) -> (f64, Value) {
    let (ms, ran) = coordinator(
        place,
        &[
            "dataset",
            "verify",
            "--json",
            "--languages",
            "python3",
            "--problems",
            problems,
        ],
    );
    (ms, serde_json::from_str(&ran.stdout).unwrap())
}

/// Runs a coordinator command to completion, with the interpreter chosen for benchmarking. Returns the elapsed
/// milliseconds and the output.
pub(crate) fn coordinator(place: &TestDir, arguments: &[&str]) -> (f64, ProcessOutput) {
    let mut command = coordinator_command(place, arguments);
    command.env("ROUNDHOUSE_LOG", TIMEOUT_LOG);
    let begun = std::time::Instant::now();
    let ran = ProcessOutput::of(command.output().unwrap());
    assert!(matches!(ran.code, Some(0 | 3)), "{}", ran.stderr);
    (begun.elapsed().as_secs_f64() * 1e3, ran)
}

/// Prepares a coordinator command. This builds the coordinator, so call it before a measurement starts.
pub(crate) fn coordinator_command(place: &TestDir, arguments: &[&str]) -> Command {
    let mut command = place.command(&roundhouse_tests::coordinator());
    command.env("XDG_CACHE_HOME", place.path()).args(arguments);
    command.arg("--python").arg(&interpreter().executable);
    command
}
