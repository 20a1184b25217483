//! Tests of the requests that each format builds, and of the response parsing that the mock server tests do not cover.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use roundhouse_proto::{FinishReason, Remark, Usage};
use serde_json::json;
use strum::VariantArray;

use super::*;
use crate::llm::endpoint::Endpoint;
use crate::llm::headers::CustomHeaders;
use crate::llm::key::ApiKey;
use crate::llm::remote::adaptation::OptionalParameter;
use crate::llm::remote::answer::ServerAnswer;
use crate::llm::remote::request::DeliveryMode;
use crate::llm::{CallKind, ModelCall};

fn endpoint(api: ApiFormat, url: &str) -> Endpoint {
    Endpoint {
        name: "test".parse().unwrap(),
        url: url.parse().unwrap(),
        key: Some(ApiKey::parse("k").unwrap()),
        headers: CustomHeaders::default(),
        sending: Default::default(),
        api,
    }
}

fn conversation(options: &Value) -> ModelCall {
    let (user, assistant) = (
        ConversationMessage::user("a".to_owned()),
        ConversationMessage::assistant("b".to_owned()),
    );
    ModelCall {
        kind: CallKind::Conversation {
            system: Some("s".to_owned()),
        },
        options: options.to_string(),
        ..ModelCall::from_messages(vec![user.clone(), assistant, user])
    }
}

fn completion(stop: &[&str]) -> ModelCall {
    ModelCall {
        kind: CallKind::Completion {
            suffix: None,
            stop: stop.iter().map(|stop| (*stop).to_owned()).collect(),
        },
        ..ModelCall::from_messages(vec![ConversationMessage::user("def f():\n".to_owned())])
    }
}

/// Returns the body of a request and its notes for the user, after the server has rejected these parameters.
fn sent(api: ApiFormat, call: &ModelCall, refused: &[OptionalParameter]) -> (Value, Vec<String>) {
    let endpoint = endpoint(api, "http://h/v1");
    let mut request = ModelRequest::new(&endpoint, call, DeliveryMode::Stream);
    for parameter in refused {
        assert!(request.leave_out(*parameter).is_some(), "{parameter:?}");
    }
    (request.body().into(), Remark::texts(&request.remarks()))
}

#[test]
fn each_api_encodes_conversations_differently() {
    let call = conversation(&json!({"reasoning_effort": "low", "seed": 7}));
    let message = |role, content| json!({"role": role, "content": content});
    let item = |role, content| json!({"type": "message", "role": role, "content": content});
    let chat = json!({
        "model": "m", "stream": true, "temperature": 0.0, "top_p": 0.95, "max_tokens": 4096,
        "messages": [message("system", "s"), message("user", "a"), message("assistant", "b"), message("user", "a")],
        "stream_options": {"include_usage": true}, "reasoning_effort": "low", "seed": 7,
    });
    let responses = json!({
        "model": "m", "stream": true, "temperature": 0.0, "top_p": 0.95, "max_output_tokens": 4096,
        "instructions": "s", "input": [item("user", "a"), item("assistant", "b"), item("user", "a")],
        "store": false, "reasoning": {"effort": "low", "summary": "auto"},
    });
    let messages = json!({
        "model": "m", "stream": true, "temperature": 0.0, "top_p": 0.95, "max_tokens": 4096,
        "system": "s", "messages": [message("user", "a"), message("assistant", "b"), message("user", "a")],
        "output_config": {"effort": "low"}, "thinking": {"type": "adaptive", "display": "summarized"},
    });
    assert_eq!(sent(ApiFormat::Chat, &call, &[]), (chat, Vec::new()));
    for (api, body) in [(ApiFormat::Responses, responses), (ApiFormat::Messages, messages)] {
        let remark = format!("`seed` is left out: the API `{api}` has none");
        assert_eq!(sent(api, &call, &[]), (body, vec![remark]));
    }
}

#[test]
fn stop_sequences_are_reduced_then_dropped() {
    let call = completion(&["1", "2", "3", "4", "5"]);
    let body = json!({
        "model": "m", "prompt": "def f():\n", "stream": true, "stream_options": {"include_usage": true},
        "temperature": 0.0, "top_p": 0.95, "max_tokens": 4096, "stop": ["1", "2", "3", "4", "5"],
    });
    // The endpoint's configured API applies only to conversations.
    assert_eq!(sent(ApiFormat::Responses, &call, &[]), (body, Vec::new()));
    let (body, remarks) = sent(ApiFormat::Chat, &call, &[OptionalParameter::Stop]);
    assert_eq!(body["stop"], json!(["1", "2", "3", "4"]));
    assert_eq!(remarks, [OptionalParameter::ManyStops.remark().to_string()]);
    let (body, remarks) = sent(ApiFormat::Chat, &call, &[OptionalParameter::Stop; 2]);
    assert_eq!(
        (body.get("stop"), remarks),
        (None, vec![OptionalParameter::Stop.remark().to_string()])
    );
}

#[test]
fn claude_falls_back_to_a_thinking_budget() {
    let sent = |effort: &str, refused: &[OptionalParameter]| {
        let call = conversation(&json!({"reasoning_effort": effort}));
        let (body, _) = sent(ApiFormat::Messages, &call, refused);
        (body["thinking"].clone(), body["output_config"]["effort"].clone())
    };
    let budget = |tokens: u32| json!({"type": "enabled", "budget_tokens": tokens, "display": "summarized"});
    let both = [OptionalParameter::AdaptiveThinking, OptionalParameter::Effort];
    assert_eq!(sent("medium", &both[..1]), (budget(2048), json!("medium")));
    assert_eq!(sent("medium", &both[1..]), (budget(2048), Value::Null));
    assert_eq!(sent("low", &both), (budget(1024), Value::Null));
    assert_eq!(sent("none", &[]), (json!({"type": "disabled"}), Value::Null));
}

#[test]
fn request_is_not_retried_if_nothing_would_change() {
    let mut call = conversation(&json!({"reasoning_effort": "hihg"}));
    call.sampling.temperature = None;
    for (api, parameter) in [
        (ApiFormat::Chat, OptionalParameter::Temperature),
        (ApiFormat::Chat, OptionalParameter::Effort),
        (ApiFormat::Responses, OptionalParameter::MaxTokens),
        (ApiFormat::Messages, OptionalParameter::Effort),
        (ApiFormat::Messages, OptionalParameter::AdaptiveThinking),
    ] {
        let endpoint = endpoint(api, "http://h/v1");
        let mut request = ModelRequest::new(&endpoint, &call, DeliveryMode::Stream);
        assert_eq!(request.leave_out(parameter), None, "{api}, {parameter:?}");
    }
}

#[test]
fn options_are_merged_unless_they_set_a_type() {
    let thinking = json!({"type": "enabled", "budget_tokens": 2000});
    let call =
        conversation(&json!({"reasoning_effort": "low", "reasoning": {"mode": "pro"}, "thinking": thinking}));
    let reasoning = json!({"effort": "low", "summary": "auto", "mode": "pro"});
    assert_eq!(sent(ApiFormat::Responses, &call, &[]).0["reasoning"], reasoning);
    assert_eq!(sent(ApiFormat::Messages, &call, &[]).0["thinking"], thinking);
}

#[test]
fn effort_none_disables_thinking_on_deepseek() {
    let call = conversation(&json!({"reasoning_effort": "none"}));
    let endpoint = endpoint(ApiFormat::Chat, "https://api.deepseek.com");
    let body = ModelRequest::new(&endpoint, &call, DeliveryMode::Whole).body();
    assert_eq!(
        (&body["thinking"]["type"], body.get("reasoning_effort")),
        (&json!("disabled"), None)
    );
    assert_eq!(sent(ApiFormat::Chat, &call, &[]).0["reasoning_effort"], "none");
}

#[test]
fn recorded_parameters_omit_prompt_and_long_fields() {
    let call = conversation(&json!({"grammar": "x".repeat(3_000), "top_k": 5, "messages": "replaced"}));
    let endpoint = endpoint(ApiFormat::Chat, "http://h/v1");
    let mut request = ModelRequest::new(&endpoint, &call, DeliveryMode::Whole);
    request.leave_out(OptionalParameter::TopP).unwrap();
    request.leave_out(OptionalParameter::MaxTokens).unwrap();
    assert_eq!(
        request.record(),
        r#"{"api":"chat","max_completion_tokens":4096,"stream":false,"temperature":0.0,"top_k":5}"#
    );
}

fn answer(api: ApiFormat, pieces: &[Value]) -> Result<ServerAnswer, RequestFailure> {
    let mut builder = AnswerBuilder::default();
    for piece in pieces {
        builder.add_chunk(for_api(api), &piece.to_string())?;
    }
    builder.end(DeliveryMode::Stream)
}

#[test]
fn labelled_reasoning_never_becomes_the_answer() {
    let draft = "```python\nprint(1)\n```";
    let responses = json!({"status": "completed", "output": [
        {"type": "reasoning", "summary": [{"type": "summary_text", "text": draft}]},
    ]});
    let messages = json!({"type": "message", "stop_reason": "end_turn", "content": [
        {"type": "thinking", "thinking": draft, "signature": "s"},
        {"type": "redacted_thinking", "data": "d"},
    ]});
    for (api, whole) in [(ApiFormat::Responses, responses), (ApiFormat::Messages, messages)] {
        let answer = answer(api, &[whole]).unwrap();
        assert_eq!(
            (answer.text.as_str(), answer.reasoning.as_deref()),
            ("", Some(draft))
        );
    }
}

#[test]
fn commentary_before_final_answer_counts_as_reasoning() {
    let message = |phase, text| json!({"type": "message", "phase": phase, "content": [{"type": "output_text", "text": text}]});
    let read = |output: &[Value]| {
        let answer = answer(
            ApiFormat::Responses,
            &[json!({"status": "completed", "output": output})],
        )
        .unwrap();
        (answer.text, answer.reasoning)
    };
    let both = [message("commentary", "draft"), message("final_answer", "done")];
    assert_eq!(read(&both), ("done".to_owned(), Some("draft".to_owned())));
    assert_eq!(read(&both[..1]), ("draft".to_owned(), None));
}

#[test]
fn streamed_text_is_kept_if_final_event_is_empty() {
    let pieces = [
        json!({"type": "response.output_text.delta", "delta": "yes"}),
        json!({"type": "response.completed", "response": {"status": "completed", "output": []}}),
    ];
    let answer = answer(ApiFormat::Responses, &pieces).unwrap();
    assert_eq!((answer.text.as_str(), answer.may_be_cut_off), ("yes", true));
}

fn message_item(text: &str) -> Value {
    json!({"type": "message", "content": [{"type": "output_text", "text": text}]})
}

fn text_delta(text: &str) -> Value {
    json!({"type": "response.output_text.delta", "delta": text})
}

fn completed(output: &[Value]) -> Value {
    json!({"type": "response.completed", "response": {"status": "completed", "output": output}})
}

#[test]
fn whole_text_wins_over_its_parts() {
    const WHOLE: &str = "```\nprint(1 + 2)\n```";
    for (streamed, repeated) in [
        (WHOLE, "```"),
        (WHOLE, "```\nprint(1 + 2)"),
        (WHOLE, "\n"),
        (WHOLE, ""),
        ("```\nprint(1)\n```", WHOLE),
        ("", WHOLE),
        ("```\nprint(1 + 2 + 2)\n```", WHOLE),
        (&WHOLE.repeat(2), WHOLE),
        (&[&WHOLE[..7], &WHOLE[..14], WHOLE].concat(), WHOLE),
    ] {
        let responses = [
            json!({"type": "response.reasoning_text.delta", "delta": streamed}),
            text_delta(streamed),
            completed(&[
                json!({"type": "reasoning", "content": [{"text": repeated}]}),
                message_item(repeated),
            ]),
        ];
        let parts = |text| json!({"content": text, "reasoning_content": text});
        let (delta, message) = (parts(streamed), parts(repeated));
        let chat = [
            json!({"choices": [{"delta": delta}]}),
            json!({"choices": [{"message": message, "finish_reason": "stop"}]}),
        ];
        let together = [json!({"choices": [{"delta": delta, "message": message, "finish_reason": "stop"}]})];
        for (api, pieces) in [
            (ApiFormat::Responses, &responses[..]),
            (ApiFormat::Chat, &chat),
            (ApiFormat::Chat, &together),
        ] {
            let answer = answer(api, pieces).unwrap();
            let found = (answer.text.as_str(), answer.reasoning.as_deref());
            assert_eq!(found, (WHOLE, Some(WHOLE)), "{api}: {streamed:?}, {repeated:?}");
        }
    }
}

#[test]
fn last_event_separates_reasoning_from_streamed_text() {
    let phase = |phase, text| json!({"type": "message", "phase": phase, "content": [{"text": text}]});
    let reasoning = json!({"type": "reasoning", "content": [{"text": "draft"}]});
    for output in [
        [phase("commentary", "draft"), phase("final_answer", "done")],
        [reasoning, message_item("done")],
    ] {
        let pieces = [text_delta("draft"), text_delta("done"), completed(&output)];
        let answer = answer(ApiFormat::Responses, &pieces).unwrap();
        assert_eq!(
            (&*answer.text, answer.reasoning.as_deref()),
            ("done", Some("draft"))
        );
    }
}

#[test]
fn finished_items_make_up_for_empty_last_event() {
    let call = json!({"type": "function_call", "call_id": "c", "name": "f", "arguments": "{}"});
    let done = |item: &Value| json!({"type": "response.output_item.done", "item": item});
    let output = [message_item("yes"), call];
    for last in [&output[..], &[]] {
        let pieces = [
            text_delta("y"),
            done(&output[0]),
            done(&output[1]),
            completed(last),
        ];
        let answer = answer(ApiFormat::Responses, &pieces).unwrap();
        assert_eq!((&*answer.text, answer.tool_calls.len()), ("yes", 1));
    }
}

#[test]
fn token_limit_error_keeps_the_streamed_text() {
    let error = json!({"message": "Could not finish the message because max_tokens was reached."});
    let failed = json!({"type": "response.failed", "response": {"status": "failed", "error": error}});
    let block = json!({"type": "content_block_delta", "delta": {"type": "text_delta", "text": "yes"}});
    let nested = json!({"error": error});
    for (api, delta, last) in [
        (
            ApiFormat::Chat,
            json!({"choices": [{"delta": {"content": "yes"}}]}),
            &nested,
        ),
        (
            ApiFormat::Completions,
            json!({"choices": [{"text": "yes"}]}),
            &nested,
        ),
        (ApiFormat::Messages, block, &nested),
        (ApiFormat::Responses, text_delta("yes"), &error),
        (ApiFormat::Responses, text_delta("yes"), &failed),
    ] {
        let answer = answer(api, &[delta, last.clone()]).unwrap();
        assert_eq!(
            (&*answer.text, answer.finish),
            ("yes", FinishReason::Length),
            "{api}"
        );
    }
}

#[test]
fn usage_is_final_after_message_delta_event() {
    let usage = json!({"input_tokens": 5, "cache_read_input_tokens": 20, "cache_creation_input_tokens": 7, "output_tokens": 1});
    let pieces = [
        json!({"type": "message_start", "message": {"usage": usage}}),
        json!({"type": "content_block_delta", "delta": {"type": "text_delta", "text": "yes"}}),
        json!({"type": "message_delta", "delta": {"stop_reason": "model_context_window_exceeded"},
            "usage": {"input_tokens": null, "output_tokens": 9, "output_tokens_details": {"thinking_tokens": 4}}}),
    ];
    let usage = Usage {
        input: 32,
        cached_input: 20,
        cache_write: 7,
        output: 9,
        reasoning: 4,
    };
    let whole = answer(ApiFormat::Messages, &pieces).unwrap();
    assert_eq!((whole.usage, whole.finish), (Some(usage), FinishReason::Length));
    assert_eq!(
        answer(ApiFormat::Messages, &pieces[..2]),
        Err(RequestFailure::NoReason)
    );
}

#[test]
fn unfinished_or_wrongly_formatted_response_fails() {
    let queued = json!({"status": "queued", "output": []});
    assert_eq!(
        answer(ApiFormat::Responses, &[queued]),
        Err(RequestFailure::broken_off("queued"))
    );
    for &api in ApiFormat::VARIANTS {
        let mut builder = AnswerBuilder::default();
        let read = builder.add_chunk(for_api(api), r#"{"status": "ok"}"#);
        assert_eq!(
            read.and_then(|()| builder.end(DeliveryMode::Whole)),
            Err(RequestFailure::OtherForm),
            "{api}"
        );
    }
    let chat = [json!({"choices": [{"message": {"content": "yes"}, "finish_reason": "stop"}]})];
    for api in [ApiFormat::Completions, ApiFormat::Responses, ApiFormat::Messages] {
        assert_eq!(answer(api, &chat), Err(RequestFailure::OtherForm), "{api}");
    }
}

#[test]
fn only_plain_tokens_take_the_fast_path() {
    let read = |event: &Value| {
        let [mut fast, mut full] = [(); 2].map(|()| AnswerBuilder::default());
        let is_fast = for_api(ApiFormat::Chat)
            .read_token(&event.to_string(), &mut fast)
            .is_some();
        if is_fast {
            for_api(ApiFormat::Chat).read(event, &mut full).unwrap();
        }
        assert_eq!(format!("{fast:?}"), format!("{full:?}"), "{event}");
        is_fast
    };
    for delta in [
        json!({}),
        json!({"role": "assistant", "content": "é\n", "reasoning": "a"}),
        json!({"content": null, "reasoning_content": "a", "reasoning": "b", "tool_calls": null}),
    ] {
        assert!(read(
            &json!({"id": "a", "choices": [{"delta": delta}], "usage": null})
        ));
    }
    for (place, fields) in [
        ("", "choices usage error"),
        ("/choices/0", "index delta message usage error"),
        (
            "/choices/0",
            "finish_reason native_finish_reason provider_specific_fields",
        ),
        ("/choices/0/delta", "content refusal tool_calls"),
    ] {
        for field in fields.split(' ') {
            let mut event = json!({"choices": [{"delta": {"content": "a"}}]});
            event.pointer_mut(place).unwrap()[field] = 1.into();
            assert!(!read(&event), "{event}");
        }
    }
    assert!(!read(&json!({"detail": "failed"})));
}
