//! Tests that a run's problems leave a model server that fails or hangs, and that the user learns which one it is.

use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{TestDir, json};

use super::{assert_code, write_sums};

const ANSWER: &str = "```python\nprint(int(input()) + 1)\n```";

fn server(responses: impl IntoIterator<Item = ScriptedResponse>) -> ModelServer {
    let server = ModelServer::in_sequence(responses);
    server.set_models(&["m"]);
    server
}

/// Runs six problems to their end. Returns the messages, and the number of calls that may have been billed in vain.
fn run(flags: &str) -> (String, u64) {
    let place = TestDir::new();
    write_sums(&place, 6);
    let line = format!("run --problems sums.jsonl --model m --method direct --lang en --workers 6 {flags}");
    let ran = place.coordinator(&Vec::from_iter(line.split_whitespace()));
    assert_code(&ran, 0);
    let summary = json(&place.run_dir().join("summary.json"));
    (
        ran.stderr,
        summary["summary"]["token_usage"]["calls_unaccounted"]
            .as_u64()
            .unwrap(),
    )
}

fn run_beside(faulty: &ModelServer) -> (String, u64) {
    let healthy = server([ScriptedResponse::text(ANSWER)]);
    let ran = run(&format!(
        "--endpoint lab/1={} --endpoint lab/2={}",
        healthy.url(),
        faulty.url()
    ));
    assert_eq!(healthy.calls_n(), 6);
    ran
}

#[test]
fn failing_replica_is_named_with_its_error() {
    let (messages, _) = run_beside(&server([ScriptedResponse::refusal(
        500,
        "",
        "the engine has stopped",
    )]));
    let is_named = |line: &str| {
        line.contains("the model server `lab/2` failed") && line.contains("the engine has stopped")
    };
    assert!(messages.lines().any(is_named), "{messages}");
}

#[test]
fn flag_shortens_the_wait_for_the_first_token() {
    let server = server([ScriptedResponse::Hang, ScriptedResponse::text(ANSWER)]);
    let (_, unaccounted) = run(&format!("--base-url {} --first-token-timeout 2s", server.url()));
    assert!(unaccounted >= 1);
}

mod sweeps {
    use super::*;

    #[test]
    fn calls_leave_a_hung_replica_and_are_counted() {
        let hung = server([ScriptedResponse::Hang]);
        let (messages, unaccounted) = run_beside(&hung);
        assert!(
            messages.contains("the model server `lab/2` has sent no token"),
            "{messages}"
        );
        let limits = Vec::from_iter(
            hung.requests()
                .iter()
                .map(|request| request.body["max_tokens"].clone()),
        );
        assert_eq!(limits, [4096, 4096, 4096, 16]);
        assert_eq!(unaccounted, 4);
    }
}
