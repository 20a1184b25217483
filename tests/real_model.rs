//! Tests each API of a third-party server that is backed by a real model. The tests are skipped unless
//! `ROUNDHOUSE_REAL_MODEL` holds the server's base URL. docs/contributing/long-tests.md explains how to run such a server locally.

use std::env::var;
use std::fs;

use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json};
use serde_json::{Value, json};

/// The functions that the model is asked to write, each with the parameter `x`. An entry holds the name, the
/// description, the body and an assertion.
const FUNCTIONS: [[&str; 4]; 2] = [
    [
        "length",
        "Return the length of the string x.",
        "len(x)",
        "candidate('abc') == 3",
    ],
    [
        "double",
        "Return twice the number x.",
        "2 * x",
        "candidate(4) == 8",
    ],
];

#[test]
fn every_api_works_with_real_model() {
    let Some(url) = Need::OPT_IN.variable("ROUNDHOUSE_REAL_MODEL", "model server") else {
        return;
    };
    let apis = var("ROUNDHOUSE_REAL_MODEL_APIS");
    for api in apis
        .as_deref()
        .unwrap_or("chat,completions,responses,messages")
        .split(',')
    {
        measure(url.to_str().unwrap(), api);
    }
}

fn measure(url: &str, api: &str) {
    let place = TestDir::new();
    let rows = FUNCTIONS.map(|[name, description, body, assertion]| {
        let row = json!({
            "task_id": format!("HumanEval/{name}"),
            "prompt": format!("def {name}(x):\n    \"\"\"{description}\"\"\"\n"),
            "canonical_solution": format!("    return {body}\n"),
            "entry_point": name,
            "test": format!("def check(candidate):\n    assert {assertion}\n"),
        });
        format!("{row}\n")
    });
    fs::write(place.path().join("easy.jsonl"), rows.concat()).unwrap();
    let model = var("ROUNDHOUSE_REAL_MODEL_NAME").unwrap_or_else(|_| "any".to_owned());
    let mut command = place.command(&coordinator());
    command
        .args("run --problems easy.jsonl --max-tokens 128 --workers 1".split(' '))
        .args(["--base-url", url, "--api", api, "--model", &model]);
    if let Ok(key) = var("ROUNDHOUSE_REAL_MODEL_KEY") {
        fs::write(place.path().join("key"), key).unwrap();
        command.args(["--api-key-file", "key"]);
    }
    let ran = ProcessOutput::of(command.output().unwrap());
    // The model does not have to solve the problems for this test to pass.
    assert_eq!(ran.code, Some(0), "{api}: {}", ran.stderr);

    let run_dir = place.run_dir();
    let mut calls: Vec<Value> = Vec::new();
    for n in 1..=FUNCTIONS.len() {
        let transcript =
            fs::read_to_string(run_dir.join(format!("problem_{n:03}/transcript.jsonl"))).unwrap();
        assert!(transcript.contains(r#""speaker":"coder""#), "{api}: {transcript}");
        calls.extend(transcript.lines().map(|line| serde_json::from_str(line).unwrap()));
    }
    let summary = &json(&run_dir.join("summary.json"))["summary"];
    assert_eq!(summary["errors"], 0, "{api}");
    assert_eq!(summary["token_usage"]["calls"], calls.len(), "{api}");
    for key in ["input", "output"] {
        let tokens = calls.iter().map(|call| call["usage"][key].as_u64().unwrap());
        assert!(tokens.clone().all(|n| n > 0), "{api}: {calls:?}");
        assert_eq!(summary["token_usage"][key], tokens.sum::<u64>(), "{api}");
    }
}
