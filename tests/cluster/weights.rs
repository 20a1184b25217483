//! Tests that a repeated command measures other weights again, and keeps the runs of a server that has only moved.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{TestDir, assert_has, json, wait_until};
use serde_json::{Value, json};

use super::{assert_code, write_sums};

const FLAGS: &str = "--problems sums.jsonl --method direct --model m --name nightly --lang en";

/// One command of a story: the weights at a new address, and what the command must do.
struct Move {
    weights: &'static str,
    paid_count: usize,
    passed_count: u32,
}

const MOVES: [Move; 3] = [
    Move {
        weights: "/good",
        paid_count: 1,
        passed_count: 1,
    },
    Move {
        weights: "/good",
        paid_count: 0,
        passed_count: 1,
    },
    Move {
        weights: "/poor",
        paid_count: 1,
        passed_count: 0,
    },
];

fn server_with(weights: &str) -> ModelServer {
    let addend = u32::from(weights == "/good");
    let answer = format!("```python\nprint(int(input()) + {addend})\n```");
    let server = ModelServer::start(move |_| ScriptedResponse::text(&answer));
    server.set_model_entries(&[json!({"id": "m", "owned_by": "vllm", "root": weights})]);
    server
}

fn paid_count(server: &ModelServer) -> usize {
    let requests = server.requests();
    requests.iter().filter(|request| !request.is_check()).count()
}

fn passed_count(place: &TestDir) -> Value {
    json(&place.path().join("baseline_results.json"))["summary"]["passed"].clone()
}

#[test]
fn run_measures_other_weights_at_a_new_address() {
    let place = TestDir::new();
    write_sums(&place, 1);

    let servers = MOVES.map(|step| server_with(step.weights));
    for (step, server) in MOVES.iter().zip(&servers) {
        let line = format!("run {FLAGS} --base-url {}", server.url());
        let ran = place.coordinator(&Vec::from_iter(line.split(' ')));

        assert_code(&ran, 0);
        assert_eq!(paid_count(server), step.paid_count, "{}", ran.stderr);
        assert_eq!(passed_count(&place), step.passed_count);
        assert!(!ran.stderr.contains("a different model"), "{}", ran.stderr);
    }

    let table = place.coordinator(&["compare", "--table", "baseline_outputs/nightly", "--lang=en"]);
    assert_has(&(table.stdout + &table.stderr), "a new run has replaced it");
}

#[test]
fn submit_measures_other_weights_at_a_new_address() {
    let mut fleet = Fleet::start();
    write_sums(&fleet.place, 1);
    fleet.join(&["--role=eval"], &[]);
    let line = format!("submit --wait {FLAGS}");
    let submit = Vec::from_iter(line.split(' '));

    let servers = MOVES.map(|step| server_with(step.weights));
    for (step, server) in MOVES.iter().zip(&servers) {
        let worker = fleet.join(&["--role=gen", &format!("--endpoint=lab={}", server.url())], &[]);
        wait_until("the worker has joined", || {
            fleet.worker_output(worker).contains("joined")
        });

        for _ in 0..2 {
            let ran = fleet.client(&submit);
            assert_code(&ran, 0);
            assert_eq!(paid_count(server), step.paid_count, "{}", ran.stderr);
            assert_eq!(passed_count(&fleet.place), step.passed_count);
        }
        fleet.kill_worker(worker);
    }
}

#[test]
fn run_measures_an_overwritten_checkpoint() {
    let place = TestDir::new();
    write_sums(&place, 1);
    let server = server_with("/good");
    let flags = FLAGS.replace("--model m", "--model m.gguf");
    let line = format!("run {flags} --base-url {}", server.url());
    server.set_models(&["m.gguf"]);

    for (content, paid_so_far) in [("old", 1), ("old", 1), ("new", 2), ("new", 2)] {
        fs::write(place.path().join("m.gguf"), content).unwrap();
        let ran = place.coordinator(&Vec::from_iter(line.split(' ')));

        assert_code(&ran, 0);
        assert_eq!(paid_count(&server), paid_so_far, "{}", ran.stderr);
    }
}

#[test]
fn resume_refuses_other_weights_at_a_new_address() {
    let place = TestDir::new();
    write_sums(&place, 2);
    let first = server_with("/good");
    let flags =
        "--problems sums.jsonl --method direct --model m --sequential --max-tokens 100 --budget-tokens 1";
    let stopped = place.shell(&format!("coordinator run {flags} --base-url {}", first.url()));
    assert_code(&stopped, 3);

    let resume_at = |server: &ModelServer, budget: &str| {
        let flags = format!("--budget-tokens {budget} --base-url {}", server.url());
        place.shell(&format!(
            "coordinator run --resume {} {flags}",
            place.run_dir().display()
        ))
    };
    assert_eq!(paid_count(&first), 1, "{}", stopped.stderr);

    let other = server_with("/poor");
    let refused = resume_at(&other, "100000");
    assert_code(&refused, 2);
    assert_has(&refused.stderr, "would come from two models");
    assert_eq!(paid_count(&other), 0);

    let moved = server_with("/good");
    assert_code(&resume_at(&moved, "100000"), 0);
    assert_eq!(paid_count(&moved), 1);
}
