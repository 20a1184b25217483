//! The route `/v1/chat/completions`: turns a method's request into model calls, and their answers into a reply.

use hyper::StatusCode;
use roundhouse_proto::{
    Digest, ExternalMethod, FinishReason, REASONING_MAX_TOKENS, Remark, RepeatRules, Sampling,
    SessionSettings, Speaker, Usage,
};
use roundhouse_runtime::http_server::{HttpReply, http_reply};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::responses::ResponseFormat;
use super::server::{RequestRefusal, json_reply};
use crate::llm::reasoning::LimitRange;
use crate::llm::relayed::{RawFields, RelayedChat, content_of, raw, split_instructions};
use crate::llm::{CallKind, ConversationMessage, ModelCall, ModelReply, options_for_sample};

/// The distance between the seeds of identical calls. It exceeds every sample number, which is added to the seed too.
const SEED_STEP: u32 = 1_000_000;
/// The maximum length of a role's name, in characters.
const ROLE_CHARS_MAX: usize = 32;
/// The roles, in the order in which a requested model is looked up among their models.
pub(super) const SPEAKERS: [Speaker; 3] = [Speaker::Coder, Speaker::Analyst, Speaker::Tester];

/// A valid request for chat completions.
#[derive(Debug)]
pub(super) struct ChatRequest {
    /// The request without `n`, `stream` and `stream_options`, which do not affect an answer.
    pub(super) text: Box<RawValue>,
    /// The digest of `text`.
    pub(super) key: Digest,
    /// The number of choices. Each is a separate model call, since most APIs return only one.
    pub(super) choice_count: u32,
    /// Notes on how the calls differ from the request.
    pub(super) remarks: Vec<Remark>,
    /// The role that the method named, if it is no speaker's name.
    pub(super) role: Option<String>,
    pub(super) format: ReplyFormat,
    call: ModelCall,
}

/// The form in which the method expects its reply.
#[derive(Debug)]
pub(super) enum ReplyFormat {
    Whole,
    Stream,
    StreamWithUsage,
    /// The request was translated from the Responses API, and has one choice.
    Response(Box<ResponseFormat>),
}

impl ChatRequest {
    /// Parses a request. The run's settings supply the parameters that the request leaves out.
    pub(super) fn parse(
        body: &[u8],
        settings: &SessionSettings,
        sample: u32,
    ) -> Result<Self, RequestRefusal> {
        Self::from_fields(fields_of(body)?, settings, sample)
    }

    pub(super) fn from_fields(
        mut fields: RawFields,
        settings: &SessionSettings,
        sample: u32,
    ) -> Result<Self, RequestRefusal> {
        let choice_count = take(&mut fields, "n")?.unwrap_or(1);
        if !(1..=ExternalMethod::STEPS_MAX).contains(&choice_count) {
            let message = format!("`n` must be 1 to {}", ExternalMethod::STEPS_MAX);
            return Err(RequestRefusal::invalid(message));
        }
        let format = take_format(&mut fields)?;
        let text = raw(&fields);

        if take(&mut fields, "logprobs")? == Some(true) || fields.contains_key("functions") {
            let message = "`logprobs` and `functions` are not supported; use `tools` instead of `functions`";
            return Err(RequestRefusal::invalid(message));
        }

        let role = take_role(&mut fields)?;
        let named_speaker = role.as_deref().and_then(|role| role.parse().ok());
        let model: Option<String> = take(&mut fields, "model")?;
        let speaker = speaker_of(named_speaker, model.as_deref(), settings)?;
        let messages = take_messages(&mut fields)?;
        let own_limit = take_limit(&mut fields)?;
        let mut sampling = Sampling {
            temperature: take(&mut fields, "temperature")?.or(settings.sampling.temperature),
            top_p: take(&mut fields, "top_p")?.or(settings.sampling.top_p),
            max_tokens: own_limit.unwrap_or(settings.sampling.max_tokens),
        };
        let options = take_options(&mut fields, settings, sample)?;

        let mut remarks = Vec::new();
        let limit_max = highest_token_limit(settings);
        if sampling.max_tokens > limit_max {
            sampling.max_tokens = limit_max;
            remarks.push(Remark::LoweredForMethod {
                tokens: limit_max.into(),
            });
        }

        let (system, conversation) = split_instructions(&messages);
        let call = ModelCall {
            model: settings.model_of(speaker).to_owned(),
            speaker,
            round: 0,
            ask: 0,
            messages: conversation.into_iter().map(text_message).collect(),
            kind: CallKind::Relayed(RelayedChat {
                system,
                messages,
                fields: raw(&fields).to_string(),
            }),
            sampling,
            limit_range: limit_range(settings, own_limit),
            options: Value::Object(options).to_string(),
            shorten_below: None,
        };

        Ok(Self {
            key: Digest::compute(text.get().as_bytes()),
            text,
            choice_count,
            remarks,
            role: role.filter(|role| role != speaker.as_ref()),
            call,
            format,
        })
    }

    /// Returns the model call for one occurrence of this request. Occurrences differ in their seed, if they have one,
    /// and in their key in the answer cache, so that they are independent samples.
    pub(super) fn call(&self, occurrence: u32) -> ModelCall {
        ModelCall {
            ask: occurrence,
            options: options_for_sample(&self.call.options, occurrence.saturating_mul(SEED_STEP)),
            ..self.call.clone()
        }
    }

    /// Formats the reply, given the number of its first occurrence. It has no real timestamp, because it must be the same
    /// after a restart.
    pub(super) fn reply(&self, first: u32, answers: &[&ModelReply]) -> HttpReply {
        let id = format!("{:.16}-{first}", self.key.to_string());
        if let ReplyFormat::Response(format) = &self.format
            && let [answer] = answers
        {
            return format.reply(&id, &self.call.model, answer);
        }

        let id = format!("chatcmpl-{id}");
        if matches!(self.format, ReplyFormat::Whole) {
            self.whole_reply(&id, answers)
        } else {
            self.streamed_reply(&id, answers)
        }
    }

    fn whole_reply(&self, id: &str, answers: &[&ModelReply]) -> HttpReply {
        let mut choices = Vec::new();
        for (index, answer) in answers.iter().enumerate() {
            let message = message_of(answer);
            choices.push(json!({"index": index, "message": message, "finish_reason": finish_of(answer)}));
        }

        let mut completion = self.envelope(id, "chat.completion", &choices);
        completion["usage"] = total_usage(answers).map(usage_of).into();
        json_reply(&completion)
    }

    /// Formats each answer as two server-sent events: its whole message, and its finish reason.
    fn streamed_reply(&self, id: &str, answers: &[&ModelReply]) -> HttpReply {
        let chunk = |choices: &[Value]| self.envelope(id, "chat.completion.chunk", choices);

        let mut chunks = Vec::new();
        for (index, answer) in answers.iter().enumerate() {
            let content = json!({"index": index, "delta": delta_of(answer), "finish_reason": null});
            let ending = json!({"index": index, "delta": {}, "finish_reason": finish_of(answer)});
            chunks.push(chunk(&[content]));
            chunks.push(chunk(&[ending]));
        }

        if matches!(self.format, ReplyFormat::StreamWithUsage)
            && let Some(usage) = total_usage(answers)
        {
            let mut last = chunk(&[]);
            last["usage"] = usage_of(usage);
            chunks.push(last);
        }

        let events: String = chunks.iter().map(|chunk| format!("data: {chunk}\n\n")).collect();
        http_reply(StatusCode::OK, "text/event-stream", events + "data: [DONE]\n\n")
    }

    /// Wraps choices in the fields that a completion and a chunk have in common.
    fn envelope(&self, id: &str, object: &str, choices: &[Value]) -> Value {
        json!({"id": id, "object": object, "created": 0, "model": self.call.model, "choices": choices})
    }
}

/// Returns the reply to `/v1/models`.
pub(super) fn model_list(settings: &SessionSettings) -> HttpReply {
    let models: Vec<Value> = model_names(settings)
        .into_iter()
        .map(|id| json!({"id": id, "object": "model", "created": 0, "owned_by": "roundhouse"}))
        .collect();
    json_reply(&json!({"object": "list", "data": models}))
}

fn model_names(settings: &SessionSettings) -> Vec<&str> {
    let mut names = settings.models().to_vec();
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns a role that has the requested model. The coordinator finds a call's price and rate limits by its role.
fn speaker_of(
    role: Option<Speaker>,
    model: Option<&str>,
    settings: &SessionSettings,
) -> Result<Speaker, RequestRefusal> {
    let has_model = |speaker: &Speaker| model.is_none_or(|model| settings.model_of(*speaker) == model);
    if let Some(role) = role
        && !has_model(&role)
    {
        let message = format!("the role `{role}` has the model `{}`", settings.model_of(role));
        return Err(RequestRefusal::invalid(message));
    }

    role.into_iter().chain(SPEAKERS).find(has_model).ok_or_else(|| {
        let model = model.unwrap_or_default();
        let known = model_names(settings).join("`, `");
        let message = format!("the model `{model}` is not among the models of this run: `{known}`");
        RequestRefusal::new(StatusCode::NOT_FOUND, "model_not_found", message)
    })
}

fn take_role(fields: &mut RawFields) -> Result<Option<String>, RequestRefusal> {
    let Some(role) = take::<String>(fields, "role")? else {
        return Ok(None);
    };

    let is_valid = role.chars().count() <= ROLE_CHARS_MAX
        && role.starts_with(char::is_alphanumeric)
        && role.chars().all(|c| c.is_alphanumeric() || "_-. ".contains(c));
    if !is_valid {
        return Err(RequestRefusal::invalid(format!(
            "`role` must be a name of 1 to {ROLE_CHARS_MAX} letters and digits, which `_`, `-`, `.` or spaces may join"
        )));
    }
    Ok(Some(role))
}

fn take_format(fields: &mut RawFields) -> Result<ReplyFormat, RequestRefusal> {
    let stream_options: Value = take(fields, "stream_options")?.unwrap_or_default();
    Ok(match take(fields, "stream")? {
        Some(true) if stream_options["include_usage"] == true => ReplyFormat::StreamWithUsage,
        Some(true) => ReplyFormat::Stream,
        Some(false) | None => ReplyFormat::Whole,
    })
}

fn take_messages(fields: &mut RawFields) -> Result<Vec<Value>, RequestRefusal> {
    let messages: Vec<Value> = take(fields, "messages")?.unwrap_or_default();
    if messages.is_empty() || !messages.iter().all(is_valid_message) {
        return Err(RequestRefusal::invalid(
            "`messages` must be a list of one or more objects, each with a `role` and only text as its `content`",
        ));
    }
    Ok(messages)
}

fn is_valid_message(message: &Value) -> bool {
    let is_text = match &message["content"] {
        Value::Array(parts) => parts.iter().all(|part| part["text"].is_string()),
        content => content.is_string() || content.is_null(),
    };
    is_text && message["role"].is_string()
}

fn take_limit(fields: &mut RawFields) -> Result<Option<u32>, RequestRefusal> {
    let limit: Option<u64> = take(fields, "max_completion_tokens")?;
    let legacy_limit: Option<u64> = take(fields, "max_tokens")?;
    Ok(limit
        .or(legacy_limit)
        .map(|tokens| u32::try_from(tokens).unwrap_or(u32::MAX)))
}

/// Returns the range of a request that has no limit, or one that only the room for long reasoning allows.
fn limit_range(settings: &SessionSettings, own_limit: Option<u32>) -> Option<LimitRange> {
    let Some(own_limit) = own_limit else {
        return LimitRange::for_default(settings, settings.sampling.max_tokens);
    };

    let high = settings.long_reasoning_limit()?.min(own_limit);
    (high > REASONING_MAX_TOKENS).then(|| LimitRange::new(REASONING_MAX_TOKENS, high))
}

/// Returns the highest `max_tokens` that the run allows a method to ask for.
fn highest_token_limit(settings: &SessionSettings) -> u32 {
    let run_limit = settings.sampling.max_tokens;
    match settings.repeat_rules {
        RepeatRules::DefaultLimit => run_limit.max(settings.raised_limit().unwrap_or(REASONING_MAX_TOKENS)),
        RepeatRules::FixedLimit | RepeatRules::Doubling => run_limit,
    }
}

/// Returns the run's options with the request's `seed` and `reasoning_effort`. Each API has its own form of these two,
/// which the model client derives from the options.
fn take_options(
    fields: &mut RawFields,
    settings: &SessionSettings,
    sample: u32,
) -> Result<Map<String, Value>, RequestRefusal> {
    let mut options: Map<String, Value> = serde_json::from_str(&settings.options).unwrap_or_default();

    if let Some(seed) = take::<i64>(fields, "seed")? {
        // The run's own seed already includes the sample number. Without it, all samples would be the same.
        let seed = seed.saturating_add(sample.into());
        options.insert("seed".to_owned(), seed.into());
    }
    if let Some(effort) = take(fields, "reasoning_effort")? {
        options.insert("reasoning_effort".to_owned(), effort);
    }

    Ok(options)
}

/// Parses a JSON object, and leaves out the fields that are null.
pub(super) fn fields_of(json: &[u8]) -> Result<RawFields, RequestRefusal> {
    let mut fields: RawFields = serde_json::from_slice(json)
        .map_err(|error| RequestRefusal::invalid(format!("expected a JSON object: {error}")))?;
    fields.retain(|_, value| value.get() != "null");
    Ok(fields)
}

/// Removes and parses a field.
pub(super) fn take<T: DeserializeOwned>(
    fields: &mut RawFields,
    name: &str,
) -> Result<Option<T>, RequestRefusal> {
    let value = fields.remove(name).map(|value| serde_json::from_str(value.get()));
    let invalid = |error| RequestRefusal::invalid(format!("invalid `{name}`: {error}"));
    value.transpose().map_err(invalid)
}

fn text_message(message: &Value) -> ConversationMessage {
    if message["role"] == "assistant" {
        ConversationMessage::assistant(content_of(message))
    } else {
        ConversationMessage::user(content_of(message))
    }
}

fn message_of(answer: &ModelReply) -> Value {
    let mut message = json!({"role": "assistant", "content": answer.text});
    if let Some(reasoning) = &answer.reasoning {
        message["reasoning_content"] = reasoning.as_str().into();
    }
    if !answer.tool_calls.is_empty() {
        message["tool_calls"] = answer.tool_calls.clone().into();
    }
    message
}

/// Returns an answer's message as a stream sends it, with an index in each tool call.
fn delta_of(answer: &ModelReply) -> Value {
    let mut delta = message_of(answer);
    if let Some(Value::Array(calls)) = delta.get_mut("tool_calls") {
        for (index, call) in calls.iter_mut().enumerate() {
            call["index"] = index.into();
        }
    }
    delta
}

fn finish_of(answer: &ModelReply) -> Value {
    match answer.finish {
        FinishReason::Stop if !answer.tool_calls.is_empty() => "tool_calls".into(),
        finish => json!(finish),
    }
}

/// Adds up the usage of the answers. Returns `None` if it is unknown for any of them.
fn total_usage(answers: &[&ModelReply]) -> Option<Usage> {
    let mut total = Usage::NONE;
    for answer in answers {
        total = total.plus(answer.usage?);
    }
    Some(total)
}

fn usage_of(usage: Usage) -> Value {
    json!({
        "prompt_tokens": usage.input,
        "completion_tokens": usage.output,
        "total_tokens": usage.total(),
        "prompt_tokens_details": {"cached_tokens": usage.cached_input},
        "completion_tokens_details": {"reasoning_tokens": usage.reasoning},
    })
}
