//! Tests that a key from the environment reaches another host over plain HTTP only once that host asks for one.

use std::fs;

use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, json};

use super::{KEY, assert_code, write_sums};

const ANSWER: &str = "```python\nprint(int(input()) + 1)\n```";
const WARNING: &str = "is sent unencrypted";

/// Runs one problem, and asserts that it passes with a single paid call. The address 0.0.0.0 counts as another host, but
/// leads to loopback.
fn run_against(server: &ModelServer, flags: &str) -> ProcessOutput {
    let place = TestDir::new();
    write_sums(&place, 1);
    fs::write(place.path().join("key"), "sk-of-a-file").unwrap();

    let url = server.url().replace("127.0.0.1", "0.0.0.0");
    let ran = place.shell(&format!(
        "NO_PROXY='*' {}={} OPENAI_CUSTOM_HEADERS='X-Gateway-Key: of-a-gateway' coordinator run \
         --problems sums.jsonl --method direct --model m --lang en --base-url {url} {flags}",
        KEY.0, KEY.1
    ));
    assert_code(&ran, 0);

    let summary = &json(&place.path().join("baseline_results.json"))["summary"];
    assert_eq!(summary["passed"], 1);
    assert_eq!(summary["token_usage"]["calls_unaccounted"], 0);
    ran
}

fn has_both_secrets(request: &Request) -> bool {
    request.key() == Some(KEY.1) && request.headers.contains_key("x-gateway-key")
}

#[test]
fn server_without_keys_gets_no_secret() {
    for api in ["chat", "responses"] {
        let server = ModelServer::start(|_| ScriptedResponse::text(ANSWER));
        server.set_models(&["m"]);
        let ran = run_against(&server, &format!("--api {api}"));

        assert!(!ran.stderr.contains(WARNING), "{}", ran.stderr);
        assert_has(
            &ran.stderr,
            "your headers are sent to endpoint `openai` only once it refuses",
        );
        for request in server.requests() {
            let headers = format!("{:?}", request.headers);
            assert!(
                !headers.contains(KEY.1) && !headers.contains("of-a-gateway"),
                "{headers}"
            );
        }
    }
}

#[test]
fn refused_request_is_repeated_with_the_secrets() {
    for status in [302, 400, 401, 404, 429] {
        let server = ModelServer::start(move |request| {
            if has_both_secrets(request) {
                return ScriptedResponse::text(ANSWER);
            }
            ScriptedResponse::refusal(status, "refused", "Sign in.")
        });
        server.set_models(&["m"]);
        let ran = run_against(&server, "");

        assert_has(&ran.stderr, WARNING);
        let secrets_sent: Vec<bool> = server.requests().iter().map(has_both_secrets).collect();
        assert_eq!(secrets_sent, [false, true], "{status}");
    }
}

#[test]
fn second_header_for_the_key_is_withheld_too() {
    // In this API, the mock refuses a request without a key.
    let server = ModelServer::start(|_| ScriptedResponse::text(ANSWER));
    server.set_models(&["m"]);
    run_against(&server, "--api messages");

    let requests = server.requests();
    let keys: Vec<Option<&str>> = requests.iter().map(Request::key).collect();
    assert_eq!(keys, [None, Some(KEY.1)]);
}

#[test]
fn key_file_is_sent_at_once() {
    let server = ModelServer::start(|_| ScriptedResponse::text(ANSWER));
    server.set_models(&["m"]);
    let ran = run_against(&server, "--api-key-file key");

    assert_has(&ran.stderr, WARNING);
    assert_eq!(server.requests()[0].key(), Some("sk-of-a-file"));
}
