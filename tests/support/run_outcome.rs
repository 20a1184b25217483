//! The outcome of a run, excluding anything that can differ between two runs with the same model replies.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::{TestDir, coordinator, entries, json};

/// The outcome of one problem.
#[derive(Clone, Debug, PartialEq)]
pub struct RunOutcome {
    /// Name of the problem's directory.
    pub problem: String,
    /// The program that was judged.
    pub program: String,
    /// The status of every test case.
    pub statuses: Vec<String>,
    /// The session history: plan, programs, reports and test cases.
    pub session: Value,
    /// Tokens used by the problem's calls.
    pub tokens: Value,
}

/// Reads the programs, verdicts, sessions and token counts from a completed run.
pub fn run_outcome(run_dir: &Path) -> Vec<RunOutcome> {
    let summary = json(&run_dir.join("summary.json"));
    assert_eq!(summary["summary"]["status"], "complete");
    let results = summary["results"].as_array().expect("a list of results");
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    results
        .iter()
        .map(|result| {
            let tests = result["test_results"].as_array().expect("a list of tests");
            RunOutcome {
                problem: text(&result["instance_id"]),
                program: text(&result["code"]),
                statuses: tests.iter().map(|test| text(&test["status"])).collect(),
                session: result["session_history"].clone(),
                tokens: result["tokens_used"].clone(),
            }
        })
        .collect()
}

/// Returns the outcome of a fault-free `run --model reference`. Many tests compare against this outcome, so it is
/// cached next to the test executable until the coordinator is rebuilt.
pub fn undisturbed() -> Vec<RunOutcome> {
    let dir = std::env::current_exe()
        .expect("the test executable's path is known")
        .with_extension("undisturbed");
    fs::create_dir_all(&dir).expect("the build directory is writable");
    let lock = File::open(&dir).expect("it was just created");
    lock.lock().expect("the build directory supports locks");
    let kept = dir.join("summary.json");
    let changed = |file: &Path| fs::metadata(file).and_then(|data| data.modified()).ok();
    if changed(&kept) < changed(&coordinator()) {
        let place = TestDir::new();
        let ran = place.coordinator(&["run", "--model", "reference"]);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        fs::copy(place.run_dir().join("summary.json"), kept).expect("the run has a summary");
    }
    run_outcome(&dir)
}

/// Lists a run's model calls. Each entry has the problem, the role (analyst, coder or tester), the round, the retry
/// number and the token limit. A cut-off call and its repetition differ only in that limit.
pub fn calls(run_dir: &Path) -> Vec<String> {
    let mut calls = Vec::new();
    for problem in crate::entries(run_dir) {
        let transcript = run_dir.join(&problem).join("transcript.jsonl");
        let Ok(transcript) = std::fs::read_to_string(transcript) else {
            continue;
        };
        for line in transcript.lines() {
            let call: Value = serde_json::from_str(line).expect("a line of JSON");
            calls.push(format!(
                "{problem} {} {} {} {}",
                call["speaker"], call["round"], call["ask"], call["parameters"]["max_tokens"]
            ));
        }
    }
    calls
}

/// Asserts that no call appears twice.
pub fn assert_calls_are_unique(run_dir: &Path) {
    let mut calls = calls(run_dir);
    let n = calls.len();
    calls.sort();
    calls.dedup();
    assert_eq!(calls.len(), n, "a call appears twice");
}

/// Returns the directories of the completed rounds.
pub fn rounds(run_dir: &Path) -> Vec<PathBuf> {
    let problems = entries(run_dir)
        .into_iter()
        .filter(|name| name.starts_with("problem_"));
    let rounds = problems.flat_map(|problem| {
        let problem = run_dir.join(problem);
        let names = entries(&problem)
            .into_iter()
            .filter(|name| name.starts_with("round_"));
        names.map(move |name| problem.join(name)).collect::<Vec<_>>()
    });
    rounds
        .filter(|round| round.join("tests_raw.txt").exists())
        .collect()
}
