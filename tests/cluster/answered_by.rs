//! Tests that a run reports which model answered, on one machine and on a fleet.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, json, wait_until};
use serde_json::{Value, json};

use super::{assert_code, only_run, write_sums};

const RIGHT: &str = "```python\nprint(int(input()) + 1)\n```";
const WRONG: &str = "```python\nprint(0)\n```";
const FLAGS: &str = "--problems sums.jsonl --method direct --lang en";

fn place() -> TestDir {
    let place = TestDir::new();
    write_sums(&place, 1);
    place
}

fn succeed(place: &TestDir, line: &str) -> ProcessOutput {
    let ran = place.coordinator(&Vec::from_iter(line.split_whitespace()));
    assert_code(&ran, 0);
    ran
}

fn run(place: &TestDir, server: &ModelServer, flags: &str) -> ProcessOutput {
    succeed(place, &format!("run {FLAGS} --base-url {} {flags}", server.url()))
}

fn vllm(name: &str, root: &str) -> Value {
    json!({"id": name, "owned_by": "vllm", "root": root, "parent": null})
}

fn server_with(entries: &[Value]) -> ModelServer {
    let server = ModelServer::in_sequence([ScriptedResponse::text(RIGHT)]);
    server.set_model_entries(entries);
    server
}

fn whole_answer(metadata: &Value) -> ScriptedResponse {
    let choice = json!({"message": {"content": RIGHT}, "finish_reason": "stop"});
    ScriptedResponse::Status {
        code: 200,
        headers: Vec::new(),
        body: json!({"model": "m", "choices": [choice], "metadata": metadata}).to_string(),
    }
}

/// Returns one key of each model that answered in the latest run.
fn answering(place: &TestDir, key: &str) -> Vec<Value> {
    let results = json(&place.path().join("baseline_results.json"));
    let models = results["summary"]["answered_by"].as_array().unwrap();
    models.iter().map(|model| model[key].clone()).collect()
}

#[test]
fn other_model_is_named_before_the_run_and_beside_the_score() {
    let choice = json!({"message": {"content": RIGHT}, "finish_reason": "stop"});
    let server = ModelServer::in_sequence([ScriptedResponse::Raw {
        content_type: "application/json".to_owned(),
        body: json!({"model": "tiny-1b", "choices": [choice]})
            .to_string()
            .into(),
    }]);
    server.set_models(&["tiny-1b"]);
    let place = place();
    let ran = run(&place, &server, "--model m --no-stream");
    assert_has(
        &ran.stderr,
        "warning: the run asks for `m`, but the server reports `tiny-1b`",
    );
    let dir = place.run_dir();
    for text in [ran.stdout, fs::read_to_string(dir.join("REPORT.txt")).unwrap()] {
        assert_has(&text, "but the server reports `tiny-1b`");
    }
    assert_eq!(json(&dir.join("ledger.jsonl"))["answered_by"]["model"], "tiny-1b");
    assert_eq!(
        json(&dir.join("summary.json"))["results"][0]["answered_by"],
        "tiny-1b"
    );
}

#[test]
fn fleet_sees_through_an_echo_of_the_requested_name() {
    let server = server_with(&[json!({"id": "tiny", "owned_by": "llamacpp", "model_path": "a.gguf"})]);
    let mut fleet = Fleet::start();
    write_sums(&fleet.place, 1);
    fleet.join(
        &["--role", "gen", "--endpoint", &format!("lab={}", server.url())],
        &[],
    );
    fleet.join(&["--role", "eval"], &[]);
    let line = format!("submit --wait {FLAGS} --model m --endpoint lab");
    let ran = fleet.client(&Vec::from_iter(line.split(' ')));
    assert_code(&ran, 0);
    assert_has(&ran.stderr, "the server answers `m` with `tiny (a.gguf)`");
    assert_has(&ran.stdout, "but the server reports `tiny (a.gguf)`");
}

#[test]
fn cached_answers_belong_to_their_weights() {
    let (place, server) = (place(), server_with(&[]));
    for (root, flags, is_reused) in [
        ("step-100", "", false),
        ("step-200", "", false),
        ("step-100", "", true),
        ("step-200", "", true),
        ("step-300", &format!("--answers-id {}", server.url()), true),
    ] {
        server.set_model_entries(&[vllm("m", root)]);
        let ran = run(&place, &server, &format!("--model m --answers kept {flags}"));
        assert_eq!(
            ran.stdout.contains("Reused answers"),
            is_reused,
            "{root}: {}",
            ran.stdout
        );
    }
}

#[test]
fn fallback_of_a_gateway_is_another_model_and_is_not_cached() {
    // Both calls of the check and the first sample fall back.
    let gateway = ModelServer::start(|request| {
        let (group, fallbacks) = if request.number < 3 {
            ("spare", "1")
        } else {
            ("m", "0")
        };
        whole_answer(&Value::Null)
            .with_header("x-litellm-model-group", group)
            .with_header("x-litellm-attempted-fallbacks", fallbacks)
    });
    gateway.set_models_owned_by("openai", &["m"]);
    let place = place();
    let flags = "--model m --samples 2 --answers kept";

    let mixed = run(&place, &gateway, flags);
    assert_has(&mixed.stderr, "but the server reports `spare (fallback)`");
    assert_has(&mixed.stdout, "spare (fallback)");
    assert_eq!(answering(&place, "model"), ["m", "spare (fallback)"]);

    run(&place, &gateway, flags);
    assert_eq!(answering(&place, "model"), ["m"]);
}

#[test]
fn versions_in_answers_are_scored_apart() {
    let server = ModelServer::start(|request| whole_answer(&json!({"weight_version": request.number % 2})));
    server.set_models(&["m"]);
    let place = place();

    let ran = run(&place, &server, "--model m --samples 2 --no-stream");
    assert_has(&ran.stdout, "m, version 1");
    assert_eq!(answering(&place, "weight_version"), ["0", "1"]);
}

#[test]
fn replicas_with_other_weights_are_scored_apart() {
    let old = ModelServer::in_sequence([ScriptedResponse::text(WRONG)]);
    old.set_model_entries(&[vllm("m", "step-100")]);
    let old_url = old.url();
    // The first request to each server is the check. Waiting makes sure that the other replica gets a sample.
    let new = ModelServer::start(move |request| {
        wait_until("the other replica is called", || {
            old.calls_n() > request.number.min(1)
        });
        ScriptedResponse::text(RIGHT)
    });
    new.set_model_entries(&[vllm("m", "step-900")]);
    let replicas = format!("--endpoint lab/1={} --endpoint lab/2={old_url}", new.url());
    let place = place();
    let ran = succeed(
        &place,
        &format!("run {FLAGS} --model m --samples 2 --temperature 1 --workers 2 {replicas}"),
    );
    assert_has(&ran.stderr, "lab/1 has `m (step-900)`, lab/2 has `m (step-100)`");
    assert_has(
        &ran.stdout,
        "`m (step-100)` at lab/2 in 1 sample, of which 0 passed",
    );
    assert_has(
        &ran.stdout,
        "`m (step-900)` at lab/1 in 1 sample, of which 1 passed",
    );
    let table = succeed(&place, "compare --table baseline_outputs --lang en").stdout;
    assert_has(&table, "\nm: the server reports");
}

#[test]
fn table_marks_two_rows_of_one_model() {
    let server = server_with(&[
        vllm("a", "out/final"),
        vllm("b", "out/final"),
        vllm("c", "step-200"),
    ]);
    let place = place();
    for name in ["a", "b", "c"] {
        let ran = run(&place, &server, &format!("--model {name}"));
        assert!(!ran.stderr.contains("the server"), "{}", ran.stderr);
    }
    let table = succeed(&place, "compare --table baseline_outputs --lang en").stdout;
    assert_has(&table, "its model, `a (out/final)`, also answered as `b`");
    assert!(!table.contains("step-200"), "{table}");
}

mod sweeps {
    use super::*;

    #[test]
    fn cached_answers_belong_to_their_version() {
        let place = place();
        let server = server_with(&[]);

        for (version, is_reused) in [("", false), ("default", true), ("2", false), ("2", true)] {
            let entry =
                json!({"id": "m", "owned_by": "sglang", "model_path": "out", "weight_version": version});
            server.set_model_entries(&[entry]);

            let ran = run(&place, &server, "--model m --answers kept");
            assert_eq!(
                ran.stdout.contains("Reused answers"),
                is_reused,
                "{version}: {ran:?}"
            );
        }
        assert_eq!(answering(&place, "weight_version"), ["2"]);
    }

    #[test]
    fn adapter_at_sglang_is_measured() {
        let server = ModelServer::start(|request| {
            ScriptedResponse::text(if request.model() == "base:m" { RIGHT } else { WRONG })
        });
        server.set_model_entries(&[
            json!({"id": "base", "owned_by": "sglang", "root": "base"}),
            json!({"id": "m", "owned_by": "sglang", "root": "step-500", "parent": "base"}),
        ]);
        let place = place();
        for (n, name) in ["m", "base:m"].into_iter().enumerate() {
            let ran = run(&place, &server, &format!("--model {name} --output-dir {n}"));
            assert_has(&ran.stdout, "Answered by: base:m (base + step-500)");
            let summary = json(&only_run(&place.path().join(n.to_string())).join("summary.json"));
            assert_eq!(summary["summary"]["passed"], 1);
        }
    }
}
