//! Checks that the vendors' official SDKs can parse the mock server's responses, so that the other tests can trust the
//! mock. `sdks.py` calls the SDKs.

use std::path::PathBuf;

use roundhouse_proto::ApiFormat;
use roundhouse_tests::model_server::{
    ModelServer, ReasoningVisibility, Reply, ScriptedResponse, ServerFault, Tokens,
};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, workspace};
use serde_json::{Value, json};
use strum::VariantArray;

const TEXT: &str = "An answer in several pieces, 不只是 ASCII.";
const THOUGHT: &str = "A thought that is also longer than one piece.";

/// Returns each scripted response, with the finish reason or error that the SDK should report for each API, in
/// [`ApiFormat`] order.
fn cases() -> Vec<(ScriptedResponse, [&'static str; 4])> {
    let reply = || Reply::text(TEXT).with_cache_write();
    let ended = ["stop", "stop", "completed", "end_turn"];
    let (limit, failure) = (
        "RateLimitError rate_limit_exceeded",
        "InternalServerError server_error",
    );
    let broken = "APIError server_error";
    let error = json!({"type": "api_error", "code": "server_error", "message": "It broke."});
    vec![
        (ScriptedResponse::Reply(reply().with_reasoning(THOUGHT)), ended),
        (ScriptedResponse::Reply(reply().with_summary(THOUGHT)), ended),
        (
            ScriptedResponse::Reply(reply().with_finish("length")),
            ["length", "length", "max_output_tokens", "max_tokens"],
        ),
        (
            ScriptedResponse::Reply(Reply::refused(TEXT)),
            ["refusal", "content_filter", "refusal", "refusal"],
        ),
        (
            ScriptedResponse::Fault(ServerFault::RateLimit),
            [limit, limit, limit, "RateLimitError rate_limit_error"],
        ),
        (
            ScriptedResponse::Fault(ServerFault::Overload),
            [failure, failure, failure, "OverloadedError overloaded_error"],
        ),
        (
            ScriptedResponse::FaultInStream {
                reply: reply(),
                fault: ServerFault::Overload,
            },
            [
                broken,
                broken,
                "failed server_error",
                "APIStatusError overloaded_error",
            ],
        ),
        (
            ScriptedResponse::ErrorInStream {
                reply: reply(),
                error,
            },
            [broken, broken, "error server_error", "APIStatusError api_error"],
        ),
    ]
}

mod sweeps {
    use super::*;

    #[test]
    fn vendor_sdks_parse_mock_responses() {
        let place = TestDir::new();
        let python = std::env::var_os("ROUNDHOUSE_TEST_PYTHON").map_or("python3".into(), PathBuf::from);
        let find =
            "from importlib.util import find_spec; assert find_spec('openai') and find_spec('anthropic')";
        let found = place.command(&python).args(["-c", find]).output();
        let has_sdks = found.is_ok_and(|found| found.status.success());
        if !Need::PYTHON_PACKAGES.check(has_sdks, "Python lacks `openai` or `anthropic`") {
            return;
        }
        // Each prompt is its case number, padded so that the server reports part of the prompt as cached.
        let prompts = (0..cases().len()).map(|n| format!("{n:0200}"));
        let server =
            ModelServer::start(
                |request| match cases().swap_remove(request.prompt().parse().unwrap()).0 {
                    ScriptedResponse::FaultInStream { .. } | ScriptedResponse::ErrorInStream { .. }
                        if !request.is_stream() =>
                    {
                        ScriptedResponse::text(TEXT)
                    }
                    answer => answer,
                },
            );
        let mut command = place.command(&python);
        command.arg(workspace().join("tests/runs/apis/sdks.py"));
        command.arg(server.address().to_string()).args(prompts);
        let ran = ProcessOutput::of(command.env("no_proxy", "127.0.0.1").output().unwrap());
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);

        let read: Value = serde_json::from_str(&ran.stdout).unwrap();
        let requests = server.requests();
        for (column, api) in ApiFormat::VARIANTS.iter().copied().enumerate() {
            let request = requests.iter().find(|request| request.api() == api).unwrap();
            for (n, (answer, ends)) in cases().into_iter().enumerate() {
                let (read, end) = (&read[api.as_ref()][n], ends[column]);
                let ScriptedResponse::Reply(reply) = &answer else {
                    assert_eq!(read[1], end, "{api:?} {answer:?}");
                    continue;
                };
                let Tokens {
                    input,
                    cached,
                    cache_write,
                    output,
                    reasoning,
                    ..
                } = Tokens::of(request, reply);
                let is_shown = match api {
                    ApiFormat::Chat => reply.reasoning.is_some() && reply.shown == ReasoningVisibility::Raw,
                    ApiFormat::Completions => false,
                    ApiFormat::Responses | ApiFormat::Messages => reply.reasoning.is_some(),
                };
                let expected = json!({"text": TEXT, "reasoning": if is_shown { THOUGHT } else { "" }, "end": end,
                                      "tokens": [input, cached, cache_write, output, reasoning]});
                assert_eq!(read, &json!([expected, expected]), "{api:?} {answer:?}");
            }
        }
    }
}
