//! Tests of a run's score: how many calls the model receives, and how an unfinished run is reported.

use std::fs;

use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, json};
use serde_json::{Value, json};

const RIGHT: &str = "```python\nprint(2 * int(input()))\n```";
const FINISHED: &str = "All tasks finished";

/// Runs `n` problems sequentially, with the method `direct` and the given flags.
fn run(place: &TestDir, server: &ModelServer, n: usize, flags: &[&str]) -> ProcessOutput {
    let row = |n| {
        let tests = json!({"inputs": ["2\n"], "outputs": ["4\n"]});
        let row =
            json!({"problem_id": format!("p{n}"), "description": "Double it.", "all_test_cases": tests});
        format!("{row}\n")
    };
    fs::write(place.path().join("p.jsonl"), (0..n).map(row).collect::<String>()).unwrap();
    server.set_models(&["m"]);
    let usual = "run --lang en --problems p.jsonl --model m --method direct --sequential --base-url";
    let usual: Vec<&str> = usual.split(' ').collect();
    place.coordinator(&[&usual[..], &[&server.url()], flags].concat())
}

fn summary(place: &TestDir) -> Value {
    json(&place.run_dir().join("summary.json"))["summary"].take()
}

fn report(place: &TestDir) -> String {
    fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap()
}

/// A model that needs more than 4,096 tokens for its reasoning.
fn reasoning_model() -> ModelServer {
    ModelServer::start(|request| match request.body["max_tokens"].as_u64() {
        Some(..=4_096) => {
            ScriptedResponse::Reply(Reply::text("").with_reasoning("Hmm.").with_finish("length"))
        }
        _ => ScriptedResponse::text(RIGHT),
    })
}

fn limits_sent(server: &ModelServer) -> Vec<Value> {
    let requests = server.requests().into_iter();
    requests
        .map(|request| request.body["max_tokens"].clone())
        .collect()
}

#[test]
fn retry_after_long_reasoning_is_reported_and_replayed() {
    let (place, server) = (TestDir::new(), reasoning_model());
    let ran = run(&place, &server, 2, &["--record", "calls.jsonl"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    assert_eq!(limits_sent(&server), [4_096, 131_072, 131_072]);
    let summary = summary(&place);
    assert_eq!(summary["passed"], 2);
    assert_eq!(
        summary["calls_repeated"],
        json!({"total": 1, "with_more_tokens": 1})
    );
    assert!(report(&place).contains("unusable answer: 1 (1 with a higher token limit)"));

    let reproduced = place.coordinator(&["reproduce", place.run_dir().to_str().unwrap()]);
    let command = reproduced.stdout;
    assert!(
        command.contains("--top-p") && !command.contains("--max-tokens"),
        "{command}"
    );
    let replayed = place.coordinator(&["run", "--problems", "p.jsonl", "--model", "recorded:calls.jsonl"]);
    assert!(replayed.stdout.contains("(2/2)"), "{}", replayed.stdout);
}

#[test]
fn explicit_token_limit_is_never_raised() {
    let (place, server) = (TestDir::new(), reasoning_model());
    let ran = run(&place, &server, 2, &["--max-tokens", "4096"]);
    assert_eq!(limits_sent(&server), [4_096, 4_096]);
    assert_eq!((ran.code, &summary(&place)["passed"]), (Some(0), &json!(0)));
    assert!(
        ran.stderr.contains("their answers were cut off"),
        "{}",
        ran.stderr
    );
}

#[test]
fn context_overflow_leaves_run_resumable() {
    let too_small = || {
        ScriptedResponse::refusal(
            400,
            "exceed_context_size_error",
            "exceeds the available context size",
        )
    };
    let server = ModelServer::in_sequence([
        ScriptedResponse::text(RIGHT),
        too_small(),
        too_small(),
        too_small(),
        too_small(),
        ScriptedResponse::text(RIGHT),
    ]);
    let place = TestDir::new();
    let ran = run(&place, &server, 2, &[]);
    assert_eq!(ran.code, Some(3), "{}", ran.stderr);
    assert!(ran.stdout.contains("--max-model-len"), "{}", ran.stdout);
    let range = "Pass@1: 50.00% – 100.00% (1/2), 1 without a verdict\n";
    assert!(ran.stdout.contains(range), "{}", ran.stdout);
    assert!(report(&place).contains(range));
    assert!(!ran.stdout.contains(FINISHED), "{}", ran.stdout);

    let run_dir = place.run_dir();
    let run_dir = run_dir.to_str().unwrap();
    place.coordinator(&["report", run_dir, "--html"]);
    let page = fs::read_to_string(place.run_dir().join("REPORT.html")).unwrap();
    assert!(page.contains("The final score will lie between 50.0% and 100.0%."));
    let compared = place.coordinator(&["compare", run_dir, run_dir]);
    assert!(compared.stderr.contains("is unfinished"), "{}", compared.stderr);
    let table = || place.coordinator(&["compare", "--table", "."]).stdout;
    assert!(table().contains("50.0–100.0 u\n"), "{}", table());

    let resumed = place.coordinator(&["run", "--resume", run_dir]);
    assert!(resumed.stdout.contains("(2/2)") && resumed.stdout.contains(FINISHED));
    assert!(!report(&place).contains("without a verdict"));
    assert!(table().contains("100.0 [34.2, 100.0]\n"), "{}", table());
}

#[test]
fn run_pauses_when_every_call_is_rejected() {
    let server = ModelServer::in_sequence([ScriptedResponse::refusal(400, "", "`top_k` must be positive")]);
    let place = TestDir::new();
    let ran = run(&place, &server, 30, &[]);
    assert_eq!((ran.code, server.calls_n()), (Some(3), 5), "{}", ran.stderr);
    let pause = ran.stderr.lines().find(|line| line.contains("the run is paused"));
    assert!(
        pause.is_some_and(|line| line.contains("must be positive")),
        "{}",
        ran.stderr
    );
    assert!(ran.stdout.contains("No score: no sample has a verdict"));
}

#[test]
fn staged_run_judges_programs_after_exhausting_budget() {
    let (place, server) = (
        TestDir::new(),
        ModelServer::in_sequence([ScriptedResponse::text(RIGHT)]),
    );
    let ran = run(&place, &server, 4, &["--staged", "--budget-tokens", "1"]);
    assert_eq!((ran.code, server.calls_n()), (Some(3), 1), "{}", ran.stderr);
    assert_eq!(summary(&place)["passed"], 1);
    assert!(
        ran.stdout
            .contains("Pass@1: 25.00% – 100.00% (1/4), 3 without a verdict")
    );
    assert!(!ran.stdout.contains(FINISHED), "{}", ran.stdout);
}
