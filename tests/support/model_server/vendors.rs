//! The rules of the vendors that the mock server imitates, each with its source.
//!
//! Vendors rarely document the wording of an error. Where no source is named for one, it is as their users quote it. The
//! fingerprints, the dates and the length of the reasoning are made up.

use super::imitation::Condition::*;
use super::imitation::{Imitation, REASONING_TOKENS, Rule};
use super::{ReasoningVisibility, UsageDialect};

/// A server that refuses nothing.
pub const PLAIN: Imitation = Imitation {
    model: "m",
    snapshot: None,
    list: r#"[{"id": "m", "object": "model"}]"#,
    reasoning: None,
    fingerprints: &[],
    dialect: UsageDialect::OpenAi,
    sends_comments: false,
    rules: &[],
};

/// A reasoning model in OpenAI's Chat Completions API.
///
/// The source of the parameters is `types/chat/completion_create_params.py` in OpenAI's Python SDK.
#[rustfmt::skip]
pub const OPENAI_CHAT: Imitation = Imitation {
    model: "gpt-6-luna",
    snapshot: Some("gpt-6-luna-2026-09-22"),
    list: r#"[{"id": "gpt-6-luna", "object": "model", "created": 1, "owned_by": "system"}]"#,
    reasoning: Some(ReasoningVisibility::Summary),
    // According to `types/chat/chat_completion.py`, a fingerprint names a configuration of the back end, and not a model.
    fingerprints: &["fp_0a1b2c3d4e", "fp_5f6a7b8c9d"],
    rules: &[
        OPENAI_UNKNOWN_MODEL,
        (FieldNotIn(OPENAI_CHAT_FIELDS), 400, r#"{"error": {"message": "Unknown parameter: '$field'.", "type": "invalid_request_error", "param": "$field", "code": "unknown_parameter"}}"#),
        (OptionsWithoutStream, 400, r#"{"error": {"message": "The 'stream_options' parameter is only allowed when 'stream' is enabled.", "type": "invalid_request_error", "param": "stream_options", "code": null}}"#),
        (Has("max_tokens"), 400, r#"{"error": {"message": "Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead.", "type": "invalid_request_error", "param": "max_tokens", "code": "unsupported_parameter"}}"#),
        (Has("stop"), 400, r#"{"error": {"message": "Unsupported parameter: 'stop' is not supported with this model.", "type": "invalid_request_error", "param": "stop", "code": "unsupported_parameter"}}"#),
        // https://github.com/repowise-dev/repowise/issues/987 quotes this refusal, and that of a high limit.
        (NotOne("temperature"), 400, r#"{"error": {"message": "Unsupported value: 'temperature' does not support $temperature with this model. Only the default (1) value is supported.", "type": "invalid_request_error", "param": "temperature", "code": "unsupported_value"}}"#),
        OPENAI_TOP_P,
        // The ceiling is from https://vercel.com/ai-gateway/models/openai/gpt-6-luna.
        (LimitAbove(128_000), 400, r#"{"error": {"message": "max_tokens is too large: $limit. This model supports at most 128000 completion tokens, whereas you provided $limit.", "type": "invalid_request_error", "param": "max_tokens", "code": "invalid_value"}}"#),
        // A limit that leaves no visible token can be an error: https://github.com/BerriAI/litellm/pull/36859. Here it always is.
        (LimitAtMost(REASONING_TOKENS), 400, r#"{"error": {"message": "Could not finish the message because max_tokens or model output limit was reached. Please try again with higher max_tokens.", "type": "invalid_request_error", "param": null, "code": null}}"#),
    ],
    ..PLAIN
};

/// The same model in the Responses API. The server itself refuses unknown fields, and a limit below 16 tokens.
#[rustfmt::skip]
pub const OPENAI_RESPONSES: Imitation = Imitation {
    fingerprints: &[],
    rules: &[
        OPENAI_UNKNOWN_MODEL,
        (NotOne("temperature"), 400, r#"{"error": {"message": "Unsupported parameter: 'temperature' is not supported with this model.", "type": "invalid_request_error", "param": "temperature", "code": null}}"#),
        OPENAI_TOP_P,
    ],
    ..OPENAI_CHAT
};

/// Claude in Anthropic's Messages API. The server itself refuses unknown fields, sampling parameters and a missing key.
///
/// The source of the list is `types/model_info.py` in Anthropic's Python SDK. The limits are those of Opus 4.1, whose
/// ceiling is just below what a comparison asks for: <https://github.com/BerriAI/litellm/issues/14785>.
#[rustfmt::skip]
pub const ANTHROPIC: Imitation = Imitation {
    model: "claude-haiku-5-5",
    list: r#"[{"id": "claude-haiku-5-5", "type": "model", "display_name": "Claude Haiku 5.5", "created_at": "2026-10-01T00:00:00Z", "max_input_tokens": 200000, "max_tokens": 32000}]"#,
    reasoning: Some(ReasoningVisibility::Summary),
    rules: &[
        (UnlistedModel, 404, r#"{"type": "error", "error": {"type": "not_found_error", "message": "model: $model"}}"#),
        // https://github.com/anthropics/claude-code/issues/24451
        (LimitAbove(32_000), 400, r#"{"type": "error", "error": {"type": "invalid_request_error", "message": "max_tokens: $limit > 32000, which is the maximum allowed number of output tokens for $model"}}"#),
        (PromptAbove(200_000), 400, r#"{"type": "error", "error": {"type": "invalid_request_error", "message": "prompt is too long: $prompt tokens > 200000 maximum"}}"#),
    ],
    ..PLAIN
};

/// DeepSeek, whose answers repeat the requested name: <https://api-docs.deepseek.com/zh-cn/api/create-chat-completion>.
///
/// It thinks by default, and then accepts a temperature without applying it:
/// <https://api-docs.deepseek.com/guides/thinking_mode>.
#[rustfmt::skip]
pub const DEEPSEEK: Imitation = Imitation {
    model: "deepseek-flash",
    list: r#"[{"id": "deepseek-flash", "object": "model", "owned_by": "deepseek"}, {"id": "deepseek-v4-pro", "object": "model", "owned_by": "deepseek"}]"#,
    reasoning: Some(ReasoningVisibility::Raw),
    fingerprints: &["0123456789abcdef0123456789abcdef"],
    dialect: UsageDialect::DeepSeek,
    rules: &[
        (UnlistedModel, 400, r#"{"error": {"message": "The supported API model names are deepseek-flash, deepseek-v4-pro, but you passed $model.", "type": "invalid_request_error", "param": null, "code": "invalid_request_error"}}"#),
        (OptionsWithoutStream, 400, r#"{"error": {"message": "stream_options should be set along with stream = true", "type": "invalid_request_error", "param": null, "code": "invalid_request_error"}}"#),
        (LimitAbove(393_216), 400, r#"{"error": {"message": "Invalid max_tokens value, the valid range of max_tokens is [1, 393216]", "type": "invalid_request_error", "param": null, "code": "invalid_request_error"}}"#),
        // https://github.com/musistudio/claude-code-router/issues/895 quotes this for an earlier model.
        (TotalAbove(1_048_576), 400, r#"{"error": {"message": "This model's maximum context length is 1048576 tokens. However, you requested $total tokens ($prompt in the messages, $limit in the completion). Please reduce the length of the messages or completion.", "type": "invalid_request_error", "param": null, "code": "invalid_request_error"}}"#),
    ],
    ..PLAIN
};

/// A model with a context of 32,768 tokens at OpenRouter.
#[rustfmt::skip]
pub const OPENROUTER: Imitation = Imitation {
    model: "qwen/qwen-2.5-coder-32b-instruct",
    list: r#"[{"id": "qwen/qwen-2.5-coder-32b-instruct", "context_length": 32768}]"#,
    // https://openrouter.ai/docs/api/reference/streaming
    sends_comments: true,
    rules: &[
        (UnlistedModel, 400, r#"{"error": {"message": "$model is not a valid model ID", "code": 400}}"#),
        // The limit must be below the context: https://openrouter.ai/docs/requests. The wording is from
        // https://github.com/Aider-AI/aider/issues/3721.
        (TotalAbove(32_768), 400, r#"{"error": {"message": "This endpoint's maximum context length is 32768 tokens. However, you requested about $total tokens ($prompt of text input, $limit in the output). Please reduce the length of either one, or use the \"middle-out\" transform to compress your prompt automatically.", "code": 400, "metadata": {"provider_name": null}}}"#),
    ],
    ..PLAIN
};

/// SGLang with `--context-length 4096`. It answers to any name. The sources are in its folder `python/sglang/srt`.
#[rustfmt::skip]
pub const SGLANG: Imitation = Imitation {
    model: "qwen3",
    // `ModelCard` in `entrypoints/openai/protocol.py`. The last two keys are for `/model_info`.
    list: r#"[{"id": "qwen3", "object": "model", "created": 1, "owned_by": "sglang", "root": "qwen3", "parent": null, "max_model_len": 4096, "model_path": "Qwen/Qwen3-8B", "weight_version": "default"}]"#,
    reasoning: Some(ReasoningVisibility::Raw),
    rules: &[
        // `_validate_request` in `entrypoints/openai/serving_chat.py`
        (LimitAbove(4_096), 400, r#"{"object": "error", "message": "max_completion_tokens is too large: $limit.This model supports at most 4096 completion tokens.", "type": "BadRequestError", "param": null, "code": 400}"#),
        // `_validate_one_request` in `managers/tokenizer_manager.py`. Only older versions refuse a total of exactly 4,096.
        (PromptAbove(4_095), 400, r#"{"object": "error", "message": "The input ($prompt tokens) is longer than the model's context length (4096 tokens).", "type": "BadRequestError", "param": null, "code": 400}"#),
        (TotalAbove(4_095), 400, r#"{"object": "error", "message": "Requested token count exceeds the model's maximum context length of 4096 tokens. You requested a total of $total tokens: $prompt tokens from the input messages and $limit tokens for the completion. Please reduce the number of tokens in the input messages or the completion to fit within the limit.", "type": "BadRequestError", "param": null, "code": 400}"#),
    ],
    ..PLAIN
};

const OPENAI_CHAT_FIELDS: &str = "messages model audio frequency_penalty function_call functions logit_bias logprobs \
    max_completion_tokens max_tokens metadata modalities moderation n parallel_tool_calls prediction presence_penalty \
    prompt_cache_key prompt_cache_options prompt_cache_retention reasoning_effort response_format safety_identifier seed \
    service_tier stop store stream stream_options temperature tool_choice tools top_logprobs top_p user verbosity \
    web_search_options";

#[rustfmt::skip]
const OPENAI_UNKNOWN_MODEL: Rule = (UnlistedModel, 404, r#"{"error": {"message": "The model `$model` does not exist or you do not have access to it.", "type": "invalid_request_error", "param": null, "code": "model_not_found"}}"#);

#[rustfmt::skip]
const OPENAI_TOP_P: Rule = (NotOne("top_p"), 400, r#"{"error": {"message": "Unsupported parameter: 'top_p' is not supported with this model.", "type": "invalid_request_error", "param": "top_p", "code": "unsupported_parameter"}}"#);
