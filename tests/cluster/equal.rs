//! Checks that results are unaffected by model server faults and by the use of multiple replicas.

use std::path::PathBuf;
use std::time::Duration;

use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse, Tokens};
use roundhouse_tests::run_outcome::run_outcome;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json, runs};
use serde_json::{Value, json};

use super::{KEY, assert_code, write_sums};

const PROBLEMS: usize = 30;

/// Runs the problems against a model server. Returns the run directory and the command's output.
fn run(place: &TestDir, server: &ModelServer, output: &str, flags: &[&str]) -> (PathBuf, ProcessOutput) {
    let at = ["--base-url", &server.url()];
    run_at(place, output, &[&at[..], flags].concat())
}

/// Like `run`, but the caller must select the endpoint through `flags`.
fn run_at(place: &TestDir, output: &str, flags: &[&str]) -> (PathBuf, ProcessOutput) {
    let mut command = place.command(&coordinator());
    command.env(KEY.0, KEY.1);
    command.args([
        "run",
        "--problems",
        "sums.jsonl",
        "--model",
        "m",
        "--workers",
        "4",
    ]);
    // These tests are about calls, so no programs run between the rounds.
    command.args(["--tester", "review"]);
    command.args(["--output-dir", output]).args(flags);
    let ran = ProcessOutput::of(command.output().unwrap());
    assert_code(&ran, 0);
    let outputs = place.path().join(output);
    let names = runs(&outputs);
    assert_eq!(names.len(), 1);
    (outputs.join(&names[0]), ran)
}

fn token_usage(run_dir: &std::path::Path) -> Value {
    json(&run_dir.join("summary.json"))["summary"]["token_usage"].clone()
}

#[test]
fn model_server_faults_do_not_change_results() {
    let place = TestDir::new();
    let sessions = Sessions::of_jsonl(&write_sums(&place, sample_or_whole(10, PROBLEMS)));
    let calm = sessions.clone();
    let server = ModelServer::start(move |request| calm.answer(request));
    let (undisturbed, _) = run(&place, &server, "calm", &[]);

    let stormy = ModelServer::start(move |request| {
        let ScriptedResponse::Reply(reply) = sessions.answer(request) else {
            panic!("these sessions have answers");
        };
        let busy = |code: u16| {
            ScriptedResponse::refusal(code, "overloaded", "try again").with_header("retry-after-ms", "5")
        };
        match request.number % 14 {
            1 => busy(429),
            3 => busy(503),
            5 => ScriptedResponse::BreakAfter { reply, bytes: 200 },
            7 => ScriptedResponse::NoDone(reply),
            9 => ScriptedResponse::ErrorInStream {
                reply,
                error: json!({"message": "overloaded", "type": "server_error", "code": 503}),
            },
            11 => ScriptedResponse::Slow {
                reply,
                comments: 3,
                pause: Duration::from_millis(5),
            },
            13 => ScriptedResponse::Raw {
                content_type: "text/event-stream".to_owned(),
                body: b"data: {\"choices\": [{\"index\"\n\n".to_vec(),
            },
            _ => ScriptedResponse::Reply(reply),
        }
    });
    let (disturbed, _) = run(&place, &stormy, "storm", &[]);
    assert!(
        stormy.calls_n() > server.calls_n() * 5 / 4,
        "{}",
        stormy.calls_n()
    );
    assert_eq!(run_outcome(&disturbed), run_outcome(&undisturbed));
    let total = |dir| token_usage(dir)["total"].clone();
    assert_eq!(total(&disturbed), total(&undisturbed));
}

#[test]
fn cached_responses_are_free_and_identical() {
    let place = TestDir::new();
    let sessions = Sessions::of_jsonl(&write_sums(&place, PROBLEMS));
    let server = ModelServer::start(move |request| sessions.answer(request));
    let flags = ["--answers", "answers", "--price", "1,1,1"];
    let (some, first) = run(
        &place,
        &server,
        "some",
        &[&flags[..], &["--limit", "25"]].concat(),
    );
    let projected = "note: estimate after 5 of 25 samples: the run takes about ";
    assert!(first.stderr.contains(projected), "{}", first.stderr);
    let Tokens {
        answers,
        input,
        output,
        ..
    } = server.served();
    assert_eq!(token_usage(&some)["total"], input + output);

    let (all, _) = run(&place, &server, "all", &flags);
    assert_eq!(run_outcome(&all)[..25], run_outcome(&some)[..]);
    let usage = token_usage(&all);
    assert_eq!(usage["reused"]["calls"], answers);
    assert_eq!(usage["reused"]["total"], input + output);
    let served = server.served();
    assert_eq!(usage["total"], served.input + served.output);
    let cost = &json(&all.join("summary.json"))["summary"]["cost"]["exact_usd"];
    let new = (served.input + served.output - input - output) as f64 / 1e6;
    assert!((cost.as_f64().unwrap() - new).abs() < 1e-9, "{cost} for {new}");
}

#[test]
fn replicas_share_load_and_fail_over() {
    let place = TestDir::new();
    let sessions = Sessions::of_jsonl(&write_sums(&place, PROBLEMS));
    let start = || {
        let sessions = sessions.clone();
        ModelServer::start(move |request| sessions.answer(request))
    };
    let (one, other) = (start(), start());
    let at = |replica: u32, url: &str| format!("--endpoint=far/{replica}={url}");
    let (both, _) = run_at(&place, "both", &[&at(1, &one.url()), &at(2, &other.url())]);
    let calls = [one.calls_n(), other.calls_n()];
    let all: usize = calls.iter().sum();
    assert!(calls.iter().all(|n| *n > all / 4), "{calls:?}");

    // No server listens on this port.
    let nowhere = at(3, "http://127.0.0.1:9/v1");
    let (left, _) = run_at(&place, "left", &[&nowhere, &at(2, &other.url())]);
    assert_eq!(run_outcome(&left), run_outcome(&both));
    assert_eq!(token_usage(&left)["total"], token_usage(&both)["total"]);
}
