//! Runs methods that use the `openai` package: the examples, and one for each route with streams and tools.

use std::fs;

use roundhouse_proto::ApiFormat;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, host, workspace};
use serde_json::{Value, json};

use super::{RIGHT, WRONG, answering, command, lines, place_with, run, write_executable};

/// Creates a directory whose method is the file at `path`. Returns `None` if Python lacks the package.
pub(super) fn place_with_sdk(path: &str) -> Option<TestDir> {
    let python = std::env::var("ROUNDHOUSE_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let has_sdk = host::succeeds([
        &python,
        "-c",
        "import importlib.util as u; assert u.find_spec('openai')",
    ]);
    Need::PYTHON_PACKAGES
        .check(has_sdk, "Python lacks `openai`")
        .then(|| {
            let (place, source) = (
                place_with(""),
                fs::read_to_string(workspace().join(path)).unwrap(),
            );
            write_executable(&place, &format!("/usr/bin/env {python}"), &source);
            place
        })
}

/// Returns a stream in which the model calls the tool `run`.
fn tool_call(api: ApiFormat) -> ScriptedResponse {
    let usage = json!({"input_tokens": 10, "output_tokens": 2});
    let delta = |call| json!({"choices": [{"index": 0, "delta": {"tool_calls": [call]}}]});
    let input = |json| json!({"type": "content_block_delta", "index": 1, "delta": {"type": "input_json_delta", "partial_json": json}});
    let events = match api {
        ApiFormat::Chat | ApiFormat::Completions => vec![
            delta(json!({"index": 0, "id": "t1", "function": {"name": "run", "arguments": "{\"code\""}})),
            delta(json!({"index": 0, "function": {"arguments": ":\"x\"}"}})),
            json!({"choices": [{"index": 0, "delta": {}, "finish_reason": "tool_calls"}],
                   "usage": {"prompt_tokens": 10, "completion_tokens": 2}}),
        ],
        ApiFormat::Messages => vec![
            json!({"type": "content_block_start", "index": 0, "content_block": {"type": "thinking", "thinking": "H"}}),
            json!({"type": "content_block_delta", "index": 0, "delta": {"type": "thinking_delta", "thinking": "m"}}),
            json!({"type": "content_block_delta", "index": 0, "delta": {"type": "signature_delta", "signature": "s"}}),
            json!({"type": "content_block_start", "index": 1,
                   "content_block": {"type": "tool_use", "id": "t1", "name": "run", "input": {}}}),
            input("{\"code\""),
            input(":\"x\"}"),
            json!({"type": "message_delta", "delta": {"stop_reason": "tool_use"}, "usage": usage}),
            json!({"type": "message_stop"}),
        ],
        ApiFormat::Responses => vec![json!({"type": "response.completed", "response": {
            "status": "completed", "usage": usage,
            "output": [{"type": "function_call", "id": "fc_1", "call_id": "t1", "name": "run", "arguments": "{\"code\":\"x\"}"}],
        }})],
    };
    let body: String = events.iter().map(|event| format!("data: {event}\n\n")).collect();
    ScriptedResponse::Raw {
        content_type: "text/event-stream".to_owned(),
        body: (body + "data: [DONE]\n\n").into_bytes(),
    }
}

/// Returns the field that holds the conversation, and its value in the second request.
fn conversation(api: ApiFormat) -> (&'static str, Value) {
    let arguments = "{\"code\":\"x\"}";
    match api {
        ApiFormat::Chat | ApiFormat::Completions => (
            "messages",
            json!([
                {"role": "system", "content": "Be brief."},
                {"role": "user", "content": "Double it."},
                {"role": "assistant",
                 "tool_calls": [{"id": "t1", "type": "function", "function": {"name": "run", "arguments": arguments}}]},
                {"role": "tool", "tool_call_id": "t1", "content": "42"},
            ]),
        ),
        ApiFormat::Messages => (
            "messages",
            json!([
                {"role": "user", "content": [{"type": "text", "text": "Double it."}]},
                {"role": "assistant", "content": [
                    {"type": "thinking", "thinking": "Hm", "signature": "s"},
                    {"type": "tool_use", "id": "t1", "name": "run", "input": {"code": "x"}},
                ]},
                {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "t1", "content": "42"}]},
            ]),
        ),
        ApiFormat::Responses => (
            "input",
            json!([
                {"type": "message", "role": "system", "content": "Be brief."},
                {"type": "message", "role": "user", "content": "Double it."},
                {"type": "function_call", "call_id": "t1", "name": "run", "arguments": arguments},
                {"type": "function_call_output", "call_id": "t1", "output": "42"},
            ]),
        ),
    }
}

#[test]
fn tools_work_with_every_api() {
    check_tools_with_every_api("tests/runs/methods/tools.py");
}

fn check_tools_with_every_api(method: &str) {
    for api in [ApiFormat::Chat, ApiFormat::Messages, ApiFormat::Responses] {
        let Some(place) = place_with_sdk(method) else {
            return;
        };
        let server = ModelServer::in_sequence([tool_call(api), ScriptedResponse::text(RIGHT)]);
        run(
            &place,
            &server,
            &["--api", api.as_ref(), "--fail-under", "100"],
            0,
        );
        assert_eq!(server.calls_n(), 2, "{api}");
        let (field, expected) = conversation(api);
        assert_eq!(server.requests()[1].body[field], expected, "{api}");
        let transcript = lines(&place.run_dir().join("problem_001/transcript.jsonl"));
        assert_eq!(transcript[0]["tool_calls"][0]["function"]["name"], "run");
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn examples_find_the_right_program() {
        for (example, calls_n) in [("best_of_n", 4), ("repair", 3)] {
            let path = format!("deploy/methods/{example}.py");
            assert!(
                fs::read_to_string(workspace().join(&path))
                    .unwrap()
                    .lines()
                    .count()
                    < 40
            );
            let Some(place) = place_with_sdk(&path) else {
                return;
            };
            let server =
                ModelServer::in_sequence([WRONG, "I cannot.", RIGHT, WRONG].map(ScriptedResponse::text));
            run(&place, &server, &["--fail-under", "100"], 0);
            assert_eq!(server.calls_n(), calls_n, "{example}");
        }
    }

    #[test]
    fn agreement_chooses_the_majority() {
        let Some(place) = place_with_sdk("deploy/methods/agreement.py") else {
            return;
        };
        crate::runs::methods::rounds::write_function(&place);
        let answers =
            ["1", "len(s)", "len(s) + 0", "len(s)", "1"].map(|it| format!("def strlen(s):\n    return {it}"));
        let replies = answers
            .into_iter()
            .chain(["```python\nstrlen('ab')\n```".to_owned()]);
        let server = ModelServer::in_sequence(replies.map(ScriptedResponse::text));
        run(&place, &server, &["--fail-under", "100"], 0);
    }

    #[test]
    fn socks_proxy_is_kept_and_crashes_no_client() {
        for scheme in ["socks5", "socks4"] {
            let Some(place) = place_with_sdk("tests/runs/methods/socks.py") else {
                return;
            };
            let server = answering(RIGHT);
            let mut command = command(&place, &server, &["--fail-under", "100"]);
            for name in ["all_proxy", "http_proxy", "no_proxy"] {
                command.env_remove(name).env_remove(name.to_ascii_uppercase());
            }
            command.env("ALL_PROXY", format!("{scheme}://127.0.0.1:1"));

            let ran = ProcessOutput::of(command.output().unwrap());

            assert_eq!(ran.code, Some(0), "{}", ran.stderr);
            assert_eq!(server.calls_n(), 2, "{scheme}");
        }
    }

    #[test]
    fn responses_work_and_replay_with_every_api() {
        check_tools_with_every_api("tests/runs/methods/responses.py");
    }
}
