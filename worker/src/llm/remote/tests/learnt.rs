//! Tests of how the client adapts to an endpoint's unsupported parameters and token limits.

use super::*;
use crate::llm::CallKind;
use crate::llm::relayed::RelayedChat;
use roundhouse_proto::TokenBound;

/// Rejects the commonly unsupported parameters, one per request.
fn reject_parameters(request: &roundhouse_tests::model_server::Request) -> ScriptedResponse {
    for parameter in ["max_tokens", "temperature", "top_p", "stream_options"] {
        if request.body.get(parameter).is_some() {
            let message = format!("Unsupported parameter: '{parameter}' is not supported with this model.");
            let error = json!({"message": message, "param": parameter, "code": "unsupported_parameter"});
            return ScriptedResponse::Status {
                code: 400,
                headers: Vec::new(),
                body: json!({"error": error}).to_string(),
            };
        }
    }
    ScriptedResponse::text("yes")
}

#[tokio::test]
async fn unsupported_parameters_are_remembered_per_model() {
    let server = ModelServer::start(reject_parameters);
    let model = model(&server.url(), call_options());
    let left_out = |name: &str| Remark::UnsupportedParameter {
        name: name.to_owned(),
    };
    let expected = ModelReply {
        remarks: vec![
            OptionalParameter::MaxTokens.remark(),
            left_out("temperature"),
            left_out("top_p"),
            left_out("stream_options"),
        ],
        ..reply("yes")
    };
    assert_eq!(without_parameters(model.call(&ask()).await), Ok(expected.clone()));
    assert_eq!(server.calls_n(), 5);
    assert_eq!(without_parameters(model.call(&ask()).await), Ok(expected));
    assert_eq!(server.calls_n(), 6);
    assert_eq!(server.requests()[5].body["max_completion_tokens"], 4096);
    // The adjustments learned for one model do not carry over to other models on the same endpoint.
    let other = ModelCall {
        model: "m-2".to_owned(),
        ..ask()
    };
    assert!(model.call(&other).await.is_ok());
    assert_eq!(server.calls_n(), 11);
}

#[tokio::test]
async fn refusal_to_stream_is_remembered() {
    let server = ModelServer::start(|request| {
        if !request.is_stream() {
            return ScriptedResponse::Reply(Scripted::text("yes").with_dialect(UsageDialect::Silent));
        }
        let message = "Your organization must be verified to stream this model.";
        let error = json!({"message": message, "param": "stream", "code": "unsupported_value"});
        ScriptedResponse::Status {
            code: 400,
            headers: Vec::new(),
            body: json!({"error": error}).to_string(),
        }
    });
    let model = model(&server.url(), call_options());
    let remark = "the answer came in one piece: the endpoint cannot stream it";
    let expected = ModelReply {
        remarks: vec![Remark::other(remark)],
        ..reply("yes")
    };
    assert_eq!(without_parameters(model.call(&ask()).await), Ok(expected.clone()));
    assert_eq!(without_parameters(model.call(&ask()).await), Ok(expected));
    assert_eq!(server.calls_n(), 3);
}

#[tokio::test]
async fn low_per_minute_limit_lowers_max_tokens() {
    let refusal = |requested: u32| {
        let message =
            format!("Request too large for m on tokens per minute (TPM): Limit 6000, Requested {requested}");
        ScriptedResponse::refusal(413, "rate_limit_exceeded", &message)
    };
    let good = Scripted::text("yes").with_dialect(UsageDialect::Silent);
    let called = call([refusal(8_096), ScriptedResponse::Reply(good)]).await;
    let remark = Remark::LoweredToFit {
        bound: TokenBound::RateLimit,
    };
    assert_eq!(called.reply(2).remarks, [remark]);
    assert_eq!(tokens_asked_for(&called.server), [4096, 2000]);

    // The prompt alone exceeds the limit. Waiting does not help, and the model is not at fault.
    let called = call([refusal(20_000)]).await;
    assert!(called.failure().0.contains("Requested 20000"));
    assert_eq!(called.server.calls_n(), 1);
}

#[tokio::test]
async fn truncated_prompt_is_reported_with_hint() {
    let counted = async |prompt_tokens: u64| {
        let long = ModelCall {
            messages: vec![ConversationMessage::user("many different words ".repeat(1_000))],
            ..ask()
        };
        let usage = json!({"prompt_tokens": prompt_tokens, "completion_tokens": 3});
        let piece =
            json!({"choices": [{"delta": {"content": "yes"}, "finish_reason": "stop"}], "usage": usage});
        let server = ModelServer::in_sequence([stream(&format!("data: {piece}\n\ndata: [DONE]\n\n"))]);
        model(&server.url(), call_options()).call(&long).await
    };
    // Ollama reports these token counts after truncating a prompt, so the model has not seen the entire problem.
    for tokens in [2_048, 2_050] {
        let message = format!("the server read only {tokens} tokens of the prompt");
        let unaccounted = 1;
        assert_eq!(
            counted(tokens).await,
            Err(CallError::ContextLimit { message, unaccounted })
        );
    }
    let reply = counted(1_500).await.unwrap();
    let remark = "the server read only 1500 tokens of the prompt: its context is too small (for Ollama, set \
                  `OLLAMA_CONTEXT_LENGTH`, or `num_ctx` in a Modelfile)";
    assert_eq!(Remark::texts(&reply.remarks), [remark]);
}

fn bad_request(message: &str) -> ScriptedResponse {
    ScriptedResponse::Status {
        code: 400,
        headers: Vec::new(),
        body: json!({"error": {"message": message, "type": "invalid_request_error"}}).to_string(),
    }
}

fn tokens_asked_for(server: &ModelServer) -> Vec<u64> {
    let requests = server.requests();
    let tokens = |request: &roundhouse_tests::model_server::Request| request.body["max_tokens"].as_u64();
    requests.iter().filter_map(tokens).collect()
}

#[tokio::test]
async fn lower_token_limit_is_remembered() {
    let refusal = bad_request("Invalid max_tokens value, the valid range of max_tokens is [1, 2000]");
    let good = || ScriptedResponse::Reply(Scripted::text("yes").with_dialect(UsageDialect::Silent));
    let server = ModelServer::in_sequence([refusal, good(), good()]);
    let model = model(&server.url(), call_options());
    let remark = Remark::LoweredForModel {
        wanted: 4096,
        allowed: 2000,
    };
    let expected = ModelReply {
        remarks: vec![remark],
        ..reply("yes")
    };
    assert_eq!(without_parameters(model.call(&ask()).await), Ok(expected.clone()));
    assert_eq!(without_parameters(model.call(&ask()).await), Ok(expected));
    assert_eq!(tokens_asked_for(&server), [4096, 2000, 2000]);

    // A minute later, the server may have been restarted with a larger context.
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(1)).await;
    tokio::time::resume();
    assert_eq!(without_parameters(model.call(&ask()).await), Ok(reply("yes")));
    assert_eq!(tokens_asked_for(&server), [4096, 2000, 2000, 4096]);

    // The client lowers `max_tokens` only once, even if the server reports a lower limit every time.
    let less = |n: u32| bad_request(&format!("max_tokens is too large: this model takes at most {n}"));
    let called = call([less(4000), less(3999), less(3998)]).await;
    let expected = "endpoint `test`, model `m-1`: 400 Bad Request: max_tokens is too large: this model takes at most 3999";
    assert_eq!(called.failure(), (expected, 0));
    assert_eq!(tokens_asked_for(&called.server), [4096, 4000]);
}

#[tokio::test]
async fn small_context_lowers_max_tokens() {
    let refusal = bad_request(
        "This model's maximum context length is 4096 tokens. However, you requested 4500 tokens (404 in the messages, \
         4096 in the completion).",
    );
    let good = Scripted::text("yes").with_dialect(UsageDialect::Silent);
    let called = call([refusal, ScriptedResponse::Reply(good)]).await;
    let expected = ModelReply {
        remarks: vec![Remark::LoweredToFit {
            bound: TokenBound::Context,
        }],
        ..reply("yes")
    };
    assert_eq!(called.reply(2), &expected);
    assert_eq!(tokens_asked_for(&called.server), [4096, 3692]);

    // The prompt does not fit, and the server does not say how much of the context is left.
    let refusal = bad_request("maximum context length is 4096 tokens: too many for prompt and completion");
    let called = call([refusal]).await;
    assert!(
        matches!(called.result, Err(CallError::ContextLimit { unaccounted: 0, .. })),
        "{:?}",
        called.result
    );
    let prompt = ask().prompt_tokens() + 100;
    assert_eq!(
        tokens_asked_for(&called.server),
        [
            4096,
            4096 - prompt * 3 / 2,
            4096 - prompt * 4,
            2048,
            1024,
            512,
            256
        ]
    );
}

#[tokio::test]
async fn misread_numbers_do_not_use_up_the_tries() {
    let called = call([bad_request(
        "The maximum context length is 4k, and you requested 5k.",
    )])
    .await;
    assert_eq!(
        tokens_asked_for(&called.server),
        [4096, 4095, 4094, 2048, 1024, 512, 256]
    );
}

#[tokio::test]
async fn unknown_refusal_lowers_max_tokens_no_further_than_the_default() {
    for (message, accepted, expected) in [
        (
            "`maxOutputTokens` is out of range",
            8_192,
            &[32_768, 16_384, 8_192][..],
        ),
        (
            "`maxOutputTokens` is out of range",
            0,
            &[32_768, 16_384, 8_192, 4_096],
        ),
        ("the roles must alternate", 0, &[32_768]),
    ] {
        let server = ModelServer::start(move |request| {
            if request.body["max_tokens"].as_u64() > Some(accepted) {
                return bad_request(message);
            }
            ScriptedResponse::text("yes")
        });
        let mut call = ask();
        call.sampling.max_tokens = 32_768;

        let result = model(&server.url(), call_options()).call(&call).await;
        assert_eq!(tokens_asked_for(&server), expected);
        if accepted > 0 {
            assert_eq!(
                result.unwrap().remarks,
                [Remark::LoweredToFit {
                    bound: TokenBound::Unknown
                }]
            );
        } else {
            assert!(matches!(result, Err(CallError::Interrupted(_))), "{result:?}");
        }
    }
}

#[tokio::test]
async fn only_calls_with_tools_move_to_the_responses_api() {
    use ApiFormat::{Chat, Responses};
    let server =
        ModelServer::start(
            |request| match request.api() == Chat && request.body["tools"].is_array() {
                true => ScriptedResponse::refusal(400, "", "To use function tools, use /v1/responses."),
                false => ScriptedResponse::text("yes"),
            },
        );
    let model = model(&server.url(), call_options());
    let tools = r#"{"tools": [{"type": "function", "function": {"name": "f"}}]}"#;
    for fields in [tools, tools, "{}"] {
        let kind = CallKind::Relayed(RelayedChat {
            messages: vec![json!({"role": "user", "content": "Hi"})],
            system: None,
            fields: fields.to_owned(),
        });
        let reply = model.call(&ModelCall { kind, ..ask() }).await.unwrap();
        assert_eq!(
            (reply.text.as_str(), reply.remarks.len()),
            ("yes", usize::from(fields == tools))
        );
    }
    let requests = server.requests();
    assert_eq!(requests[1].body["tools"][0]["name"], "f");
    let apis = Vec::from_iter(requests.into_iter().map(|request| request.api()));
    assert_eq!(apis, [Chat, Responses, Responses, Chat]);
}

#[tokio::test]
async fn ignored_temperature_is_noted_only_where_the_vendor_says_so() {
    let (own, deepseek) = ("http://127.0.0.1/v1", "https://api.deepseek.com/v1");
    for (url, name, reasoning, is_ignored) in [
        (own, "gemini-3.6-flash", None, true),
        (own, "google/gemini-3.5-flash-lite", None, true),
        (own, "models/gemini-4-neon", None, true),
        (own, "gemini-3.5-flash", None, false),
        (own, "gemini-3-flash-preview", None, false),
        (own, "qwen3-gemini-4-distill", None, false),
        (own, "deepseek-chat", Some("hm"), false),
        (deepseek, "deepseek-chat", Some("hm"), true),
        (deepseek, "deepseek-chat", None, false),
    ] {
        let mut reply = ModelReply {
            reasoning: reasoning.map(str::to_owned),
            parameters: r#"{"temperature": 0.0}"#.to_owned(),
            ..reply("yes")
        };
        // This sends no request.
        model(url, call_options()).note_ignored_parameters(name, &mut reply);
        assert_eq!(reply.remarks.len(), usize::from(is_ignored), "{name} at {url}");
    }
}
