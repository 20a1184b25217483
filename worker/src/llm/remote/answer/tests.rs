//! Tests of how the chunks of the Chat Completions API become an answer.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use serde_json::json;

use super::*;

fn chat() -> &'static dyn WireFormat {
    super::super::format::for_api(roundhouse_proto::ApiFormat::Chat)
}

fn answer(pieces: &[Value]) -> Result<ServerAnswer, RequestFailure> {
    let mut builder = AnswerBuilder::default();
    for piece in pieces {
        builder.add_chunk(chat(), &piece.to_string())?;
    }
    builder.end(DeliveryMode::Stream)
}

fn delta(delta: &Value) -> Value {
    json!({"choices": [{"index": 0, "delta": delta, "finish_reason": null}], "usage": null})
}

fn end(reason: &str) -> Value {
    json!({"choices": [{"index": 0, "delta": {}, "finish_reason": reason}]})
}

fn plain(text: &str) -> ServerAnswer {
    ServerAnswer {
        model: NamedModel::default(),
        text: text.to_owned(),
        reasoning: None,
        usage: None,
        excess_tokens: 0,
        finish: FinishReason::Stop,
        may_be_cut_off: false,
        remarks: Vec::new(),
        tool_calls: Vec::new(),
    }
}

#[test]
fn text_reasoning_and_usage_are_assembled() {
    let pieces = [
        delta(&json!({"role": "assistant", "content": null, "reasoning_content": "why"})),
        delta(&json!({"reasoning_content": " so", "reasoning": " so"})),
        delta(&json!({"content": "ye"})),
        delta(&json!({"content": "s"})),
        json!({"choices": [{"index": 1, "delta": {"content": "another choice"}, "finish_reason": "length"}]}),
        end("stop"),
        json!({"choices": [], "usage": {"prompt_tokens": 7, "completion_tokens": 3, "total_tokens": 10}}),
    ];
    let expected = ServerAnswer {
        reasoning: Some("why so".to_owned()),
        usage: Some(Usage {
            input: 7,
            cached_input: 0,
            output: 3,
            ..Usage::NONE
        }),
        ..plain("yes")
    };
    assert_eq!(answer(&pieces), Ok(expected));
}

#[test]
fn repeated_full_answer_is_deduplicated() {
    let message = json!({"role": "assistant", "content": "yes"});
    let whole = json!({"index": 0, "message": message, "finish_reason": "stop"});
    let with_empty =
        json!({"index": 0, "delta": {"content": ""}, "message": message, "finish_reason": "stop"});
    for last in [whole, with_empty] {
        let pieces = [
            delta(&json!({"content": "ye"})),
            delta(&json!({"content": "s"})),
            json!({"choices": [last]}),
        ];
        assert_eq!(answer(&pieces), Ok(plain("yes")));
    }
    let pieces = [
        json!({"choices": [{"message": {"content": "ye"}}]}),
        json!({"choices": [{"message": {"content": "s"}, "finish_reason": "stop"}]}),
    ];
    assert_eq!(answer(&pieces), Ok(plain("yes")));
}

#[test]
fn chunks_without_content_are_skipped() {
    let pieces = [
        // Azure sends this chunk first.
        json!({"choices": [], "prompt_filter_results": [{"prompt_index": 0}]}),
        delta(&json!({"role": "assistant", "content": "yes", "tool_calls": null})),
        json!({"type": "ping"}),
        json!({"choices": [{"index": 0, "delta": null, "finish_reason": "stop"}],
               "usage": {"prompt_tokens": 7, "completion_tokens": null, "total_tokens": 10}}),
        // LiteLLM sends this chunk last.
        json!({"choices": [{"index": 0, "delta": {}}], "usage": {"prompt_tokens": 7, "completion_tokens": 3}}),
    ];
    let usage = Some(Usage {
        input: 7,
        output: 3,
        ..Usage::NONE
    });
    assert_eq!(
        answer(&pieces),
        Ok(ServerAnswer {
            usage,
            ..plain("yes")
        })
    );
    assert_eq!(
        answer(&pieces[..4]).unwrap().usage,
        usage,
        "unreported output tokens are the total minus the prompt"
    );
}

#[test]
fn content_may_be_a_list_of_parts() {
    let parts = json!([
        {"type": "thinking", "thinking": [{"type": "text", "text": "hm"}]},
        {"type": "text", "text": "yes"},
    ]);
    let expected = ServerAnswer {
        reasoning: Some("hm".to_owned()),
        ..plain("yes")
    };
    assert_eq!(
        answer(&[delta(&json!({"content": parts})), end("stop")]),
        Ok(expected)
    );
}

#[test]
fn usage_is_parsed_in_every_vendor_format() {
    let read = |usage: Value| {
        let choice = json!({"index": 0, "delta": {}, "finish_reason": "stop", "usage": usage});
        answer(&[json!({"choices": [choice]})]).unwrap().usage
    };
    let tokens = |input, cached_input, output, reasoning| {
        Some(Usage {
            input,
            cached_input,
            output,
            reasoning,
            ..Usage::NONE
        })
    };
    for (usage, expected) in [
        (
            json!({"prompt_tokens": 9, "completion_tokens": 5, "total_tokens": 14,
                "prompt_tokens_details": {"cached_tokens": 4},
                "completion_tokens_details": {"reasoning_tokens": 2}}),
            tokens(9, 4, 5, 2),
        ),
        (
            json!({"prompt_tokens": 9, "completion_tokens": 5, "prompt_cache_hit_tokens": 4,
                "prompt_cache_miss_tokens": 5}),
            tokens(9, 4, 5, 0),
        ),
        (
            json!({"input_tokens": 9, "output_tokens": 5, "cached_tokens": 4}),
            tokens(9, 4, 5, 0),
        ),
        // Reasoning tokens are counted separately from the answer.
        (
            json!({"prompt_tokens": 9, "completion_tokens": 5, "total_tokens": 21,
                "completion_tokens_details": {"reasoning_tokens": 7}}),
            tokens(9, 0, 12, 7),
        ),
        (
            json!({"prompt_tokens": 9, "completion_tokens": 5, "prompt_tokens_details": null,
                "completion_tokens_details": {"reasoning_tokens": null}}),
            tokens(9, 0, 5, 0),
        ),
        (
            json!({"prompt_tokens": 3, "completion_tokens": 2, "cached_tokens": 100}),
            tokens(3, 3, 2, 0),
        ),
        (json!({"prompt_tokens": null, "total_time": 0.5}), None),
        (json!(null), None),
    ] {
        assert_eq!(read(usage.clone()), expected, "{usage}");
    }
}

#[test]
fn prompt_tokens_include_tokens_written_to_cache() {
    let expected = Usage {
        input: 100,
        cached_input: 30,
        cache_write: 60,
        output: 5,
        reasoning: 0,
    };
    for counts in [
        // OpenRouter.
        json!({"prompt_tokens": 100, "completion_tokens": 5,
            "prompt_tokens_details": {"cached_tokens": 30, "cache_write_tokens": 60}}),
        // LiteLLM.
        json!({"prompt_tokens": 100, "completion_tokens": 5, "total_tokens": 105,
            "prompt_tokens_details": {"cached_tokens": 30, "cache_creation_tokens": 60},
            "cache_creation_input_tokens": 60, "cache_read_input_tokens": 30}),
        // Anthropic's format, passed through unchanged.
        json!({"input_tokens": 10, "output_tokens": 5, "cache_creation_input_tokens": 60,
            "cache_read_input_tokens": 30}),
    ] {
        assert_eq!(
            TokenCounts::from_json(&counts).unwrap().usage,
            expected,
            "{counts}"
        );
    }
}

/// Returns a finished answer with these counts, to a prompt that the worker estimates at 1,000 tokens.
fn counted(usage: &Value) -> ServerAnswer {
    let mut answer = answer(&[end("stop"), json!({"choices": [], "usage": usage})]).unwrap();
    answer.find_reasoning_in_total(1_000);
    answer
}

#[test]
fn only_a_large_unexplained_excess_is_reasoning() {
    for (prompt, completion, excess, reasoning) in [
        (1_200, 164, 3_932, 3_932),
        (1_500, 3, 60, 60),
        // Special tokens, and a trifle beside a long answer.
        (1_500, 3, 20, 0),
        (1_500, 4_096, 500, 0),
        // The count of the prompt lacks its cached part.
        (176, 20, 1_024, 0),
    ] {
        let total = prompt + completion + excess;
        let counts = json!({"prompt_tokens": prompt, "completion_tokens": completion, "total_tokens": total});

        let usage = counted(&counts).usage.unwrap();
        assert_eq!(
            (usage.output, usage.reasoning),
            (completion + excess, reasoning),
            "{counts}"
        );
    }
}

#[test]
fn cache_that_only_the_total_includes_is_input() {
    for (prompt, cached, thought) in [(368, 10_536, 0), (1_200, 1_024, 0), (368, 10_536, 900)] {
        let counts = json!({
            "prompt_tokens": prompt, "completion_tokens": 50, "cache_read_input_tokens": cached,
            "total_tokens": prompt + cached + 50 + thought,
        });
        let expected = Usage {
            input: prompt + cached,
            cached_input: cached,
            cache_write: 0,
            output: 50 + thought,
            reasoning: thought,
        };
        assert_eq!(counted(&counts).usage, Some(expected), "{counts}");
    }
}

#[test]
fn only_the_count_of_the_answer_can_exceed_a_limit() {
    let exceeds = |counts: Value| counted(&counts).exceeds(512);

    assert!(exceeds(json!({"prompt_tokens": 1_200, "completion_tokens": 700})));
    assert!(exceeds(
        json!({"prompt_tokens": 1_200, "completion_tokens": 90, "total_tokens": 9_000})
    ));
    assert!(!exceeds(
        json!({"prompt_tokens": 1_200, "completion_tokens": 600})
    ));
    assert!(!exceeds(
        json!({"prompt_tokens": 176, "completion_tokens": 512, "total_tokens": 1_712})
    ));
}

#[test]
fn later_usage_replaces_earlier_usage() {
    let counted = |n: u64| json!({"choices": [], "usage": {"prompt_tokens": 1, "completion_tokens": n}});
    let usage = answer(&[counted(1), counted(2), end("stop"), counted(3)])
        .unwrap()
        .usage;
    assert_eq!(usage.unwrap().output, 3);
}

#[test]
fn finish_reasons_are_mapped_or_reported_as_unknown() {
    let finish = |reason: &str| {
        let answer = answer(&[delta(&json!({"content": "x"})), end(reason)]).unwrap();
        (answer.finish, answer.remarks)
    };
    assert_eq!(finish("stop"), (FinishReason::Stop, vec![]));
    assert_eq!(finish("length"), (FinishReason::Length, vec![]));
    assert_eq!(finish("content_filter"), (FinishReason::ContentFilter, vec![]));
    assert_eq!(
        finish("new"),
        (
            FinishReason::Stop,
            vec![Remark::UnknownFinish {
                reason: "new".to_owned()
            }]
        )
    );
}

#[test]
fn aborted_answer_is_a_failure() {
    let some = delta(&json!({"content": "x"}));
    let reason = "insufficient_system_resource".to_owned();
    assert_eq!(
        answer(&[some, end(&reason)]),
        Err(RequestFailure::BrokenOff { reason })
    );
}

#[test]
fn refusal_by_model_is_treated_as_filtered() {
    let expected = ServerAnswer {
        finish: FinishReason::ContentFilter,
        ..plain("I can not")
    };
    assert_eq!(
        answer(&[
            delta(&json!({"content": null, "refusal": "I can not"})),
            end("stop")
        ]),
        Ok(expected)
    );
}

#[test]
fn empty_and_reasoning_only_answers_are_accepted() {
    assert_eq!(
        answer(&[delta(&json!({"content": null})), end("stop")]),
        Ok(plain(""))
    );
    let expected = ServerAnswer {
        reasoning: Some("only thoughts".to_owned()),
        remarks: vec![Remark::other("all of the answer came as reasoning")],
        ..plain("")
    };
    assert_eq!(
        answer(&[delta(&json!({"reasoning": "only thoughts"})), end("stop")]),
        Ok(expected)
    );

    let cut_off = answer(&[delta(&json!({"reasoning": "only thoughts"})), end("length")]);
    assert_eq!(cut_off.map(|answer| answer.remarks), Ok(Vec::new()));
}

#[test]
fn program_in_reasoning_replaces_an_empty_answer() {
    let reasoning = "I add them.\n\n```python\nprint(1)\n```";
    let expected = ServerAnswer {
        remarks: vec![Remark::other(
            "the answer came as reasoning, and is taken from there",
        )],
        ..plain(reasoning)
    };
    let pieces = [
        delta(&json!({"content": "", "reasoning_content": reasoning})),
        end("stop"),
    ];
    assert_eq!(answer(&pieces), Ok(expected));
    // A truncated answer stays classified as reasoning, because the model was still thinking.
    let cut = answer(&[pieces[0].clone(), end("length")]).unwrap();
    assert_eq!(
        (cut.text.as_str(), cut.reasoning.as_deref()),
        ("", Some(reasoning))
    );
}

#[test]
fn stream_without_finish_reason_must_report_usage() {
    let some = delta(&json!({"content": "x"}));
    let usage = json!({"choices": [], "usage": {"prompt_tokens": 7, "completion_tokens": 3}});
    let whole = answer(&[some.clone(), usage]).unwrap();
    assert_eq!((whole.finish, whole.may_be_cut_off), (FinishReason::Stop, true));
    assert_eq!(
        Remark::texts(&whole.remarks),
        ["the server gave no `finish_reason`"]
    );
    assert_eq!(answer(&[some]), Err(RequestFailure::NoReason));
}

#[test]
fn error_or_malformed_chunk_is_a_failure() {
    let fault = |text: &str| AnswerBuilder::default().add_chunk(chat(), text).unwrap_err();
    let refusal = ServerRefusal::from_json(&json!({"message": "died"}));
    assert_eq!(
        fault(r#"{"error": {"message": "died"}}"#),
        RequestFailure::InAnswer(refusal.clone())
    );
    let nameless = fault(r#"{"object": "error", "message": "died"}"#);
    assert_eq!(nameless, RequestFailure::InAnswer(refusal));
    assert!(matches!(
        fault(r#"{"choices": [{"#),
        RequestFailure::Unreadable { .. }
    ));
}

#[test]
fn oversized_answer_is_a_failure() {
    let mut builder = AnswerBuilder::default();
    let half = delta(&json!({"content": "x".repeat(ANSWER_BYTES_MAX / 2)})).to_string();
    assert_eq!(builder.add_chunk(chat(), &half), Ok(()));
    assert_eq!(builder.add_chunk(chat(), &half), Ok(()));
    assert_eq!(
        builder.add_chunk(chat(), &delta(&json!({"content": "x"})).to_string()),
        Err(RequestFailure::TooLong)
    );
}

#[test]
fn non_streamed_answer_is_parsed_as_one_chunk() {
    let whole = json!({
        "object": "chat.completion",
        "choices": [{"index": 0, "message": {"role": "assistant", "content": "yes"}, "finish_reason": "stop"}],
    });
    assert_eq!(answer(&[whole]), Ok(plain("yes")));
}
