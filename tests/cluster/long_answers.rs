//! Tests that a paused answer is paid for once, and that the user hears of a discarded one.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::{TestDir, wait_until};

use super::{assert_code, write_sums};

const ANSWER: &str = "```python\nprint(int(input()) + 1)\n```";
const DISCARDED: &str = "warning: an unfinished answer was discarded";
const TIMEOUT: &str = "--next-token-timeout=8s";

/// Runs some problems on this machine, and returns the messages.
fn run(server: &ModelServer, problem_count: usize, models: &[&str]) -> String {
    let place = TestDir::new();
    write_sums(&place, problem_count);
    std::fs::write(place.path().join("models.toml"), format!("model = {models:?}")).unwrap();

    let url = server.url();
    let line = format!(
        "run --config models.toml --problems sums.jsonl --method direct --workers 2 \
         --max-tokens 131072 --base-url {url} {TIMEOUT}"
    );
    let ran = place.coordinator(&Vec::from_iter(line.split_whitespace()));
    assert_code(&ran, 0);
    ran.stderr
}

/// Submits one problem for each worker, and returns the messages. The workers join once the client is watching.
fn submit(server: &ModelServer, worker_count: usize) -> String {
    let mut fleet = Fleet::start();
    write_sums(&fleet.place, worker_count);

    let line = "submit --problems sums.jsonl --method direct --max-tokens 131072 --model m --wait";
    let mut client = fleet.spawn_client("client", &Vec::from_iter(line.split_whitespace()));
    wait_until("the client follows the run", || {
        super::text_of(&fleet, "client.err").contains("generation worker")
    });

    let endpoint = format!("lab={}", server.url());
    fleet.join(&["--role", "eval"], &[]);
    for _ in 0..worker_count {
        fleet.join(
            &["--role", "gen", "--slots", "1", "--endpoint", &endpoint, TIMEOUT],
            &[],
        );
    }
    assert!(client.wait().unwrap().success());
    super::text_of(&fleet, "client.err")
}

/// Starts a server that pauses its second answer for longer than [`TIMEOUT`], while its first one grows.
fn full_server() -> ModelServer {
    let call_count = AtomicUsize::new(0);
    ModelServer::start(move |request| {
        let reply = Reply::text(ANSWER);
        if request.is_check() {
            return ScriptedResponse::Reply(reply);
        }

        ScriptedResponse::Reply(match call_count.fetch_add(1, Ordering::SeqCst) {
            0 => {
                wait_until("both calls have begun", || call_count.load(Ordering::SeqCst) > 1);
                reply
                    .with_reasoning_tokens(17_000)
                    .with_pause(Duration::from_secs(1))
            }
            1 => reply
                .with_reasoning_tokens(1_000)
                .with_pause(Duration::from_secs(9)),
            _ => reply,
        })
    })
}

fn assert_pause_is_survived(measure: impl FnOnce(&ModelServer) -> String) {
    let server = full_server();
    server.set_models(&["m", "n"]);
    let messages = measure(&server);

    assert!(!messages.contains(DISCARDED), "{messages}");
    let mut calls = server.requests();
    calls.retain(|request| !request.is_check());
    assert_eq!(calls.len(), 2, "{messages}");
}

/// The other call belongs to the same worker, to an overlapping run, or to another worker. All three mostly wait.
#[test]
fn paused_answer_is_paid_for_once() {
    std::thread::scope(|scope| {
        scope.spawn(|| assert_pause_is_survived(|server| run(server, 2, &["m"])));
        scope.spawn(|| assert_pause_is_survived(|server| run(server, 1, &["m", "n"])));
        scope.spawn(|| assert_pause_is_survived(|server| submit(server, 2)));
    });
}

#[test]
fn discarded_answer_is_reported_with_its_cause() {
    let breaking = || {
        let broken = ScriptedResponse::NoDone(Reply::text(ANSWER));
        let server = ModelServer::in_sequence([broken, ScriptedResponse::text(ANSWER)]);
        server.set_models(&["m"]);
        server
    };

    for messages in [run(&breaking(), 1, &["m"]), submit(&breaking(), 1)] {
        let is_warning = |line: &&str| {
            line.starts_with(DISCARDED)
                && line.contains("the stream ended")
                && line.ends_with("`--max-tokens`")
        };
        assert_eq!(messages.lines().filter(is_warning).count(), 1, "{messages}");
    }
}
