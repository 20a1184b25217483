//! The parts of a benchmark's protocol that depend on the server's software: neutral sampling, a prefilled reply, and
//! the end tokens of infilling.
//!
//! A benchmark's harness loads the model itself, and applies no sampling rule that it does not name. A server may apply
//! further ones. vLLM and SGLang take them from the model's `generation_config.json`, and llama.cpp has its own. A
//! repetition penalty changes the answer even at temperature 0.

use roundhouse_proto::{Failure, FailureClass, FinishReason, Remark, SessionSettings};
use serde_json::{Map, Value, json};

use crate::llm::remote::RemoteModel;
use crate::llm::{CallError, ConversationMessage, LanguageModel, ModelCall, ModelReply, SessionInterruption};

/// The request field that marks a prefilled reply.
pub(super) const PREFILL_OPTION: &str = "continue_final_message";
/// The note on an answer from a server that could not be asked for its software.
const UNRECOGNISED: &str =
    "the server's list of models could not be read, so its default sampling rules stay in effect";

/// A model wrapper that adds these parts to each call.
pub struct ProtocolModel<'a, M> {
    /// The model. If it is cached, the cache key includes what this wrapper adds.
    pub model: M,
    /// The server that answers the calls.
    pub server: &'a RemoteModel,
    /// The settings of the session.
    pub settings: &'a SessionSettings,
}

impl<M: LanguageModel> LanguageModel for ProtocolModel<'_, M> {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        let mut reply = self.call_by_protocol(call).await?;
        self.server.note_ignored_parameters(&call.model, &mut reply);
        Ok(reply)
    }
}

impl<M: LanguageModel> ProtocolModel<'_, M> {
    async fn call_by_protocol(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        if !self.settings.call_rules.neutral_sampling
            && self.settings.call_rules.prefill.is_none()
            && !self.has_end_tokens(call)
        {
            return self.model.call(call).await;
        }

        let owner = self.server.owner(&call.model).await;
        let mut reply = self.call_as(call, owner.as_deref()).await?;
        if owner.is_some() || reply.reused {
            return Ok(reply);
        }

        // The server was still starting. Now that it has answered, it may turn out to have needed another request.
        match self.server.owner(&call.model).await {
            Some(owner) if neutral_values(&owner).is_some() || self.settings.call_rules.prefill.is_some() => {
                let unaccounted = reply.unaccounted + 1;
                reply = self.call_as(call, Some(&owner)).await?;
                reply.unaccounted += unaccounted;
            }
            Some(_) => {}
            None => reply.remarks.push(Remark::other(UNRECOGNISED)),
        }
        Ok(reply)
    }

    /// Whether the call fills a gap, and so must stop at special tokens.
    fn has_end_tokens(&self, call: &ModelCall) -> bool {
        self.settings.has_gaps && !call.stop().is_empty()
    }

    async fn call_as(&self, call: &ModelCall, owner: Option<&str>) -> Result<ModelReply, CallError> {
        let mut call = call.clone();
        if self.settings.call_rules.neutral_sampling
            && let Some(neutral) = owner.and_then(neutral_values)
        {
            add_options(&mut call, &neutral);
        }
        if self.has_end_tokens(&call)
            && let Some(options) = special_token_options(owner, call.stop())
        {
            add_options(&mut call, &options);
        }

        let Some(prefill) = &self.settings.call_rules.prefill else {
            return self.model.call(&call).await;
        };
        check_prefill(owner)
            .map_err(|why| SessionInterruption::from(Failure::new(FailureClass::Job, why)))?;

        call.messages
            .push(ConversationMessage::assistant(prefill.text.clone()));
        let options = json!({PREFILL_OPTION: true, "add_generation_prompt": false, "stop": prefill.stop});
        add_options(&mut call, &options);

        let mut reply = self.model.call(&call).await?;
        complete_reply(&prefill.text, &stop_option(&call), &mut reply);
        Ok(reply)
    }
}

/// Checks that a server continues a prefilled reply, given the owner in its list of models. Another server may take the
/// prefill for a finished turn, and the joined text would then hide the program.
///
/// # Errors
/// Fails if the owner is known, and is not such software.
pub fn check_prefill(owner: Option<&str>) -> Result<(), &'static str> {
    if owner.is_some_and(|owner| neutral_values(owner).is_none()) {
        return Err(
            "`--prefill` needs the chat API of vLLM, SGLang or llama.cpp, and the server's list of models names none of them",
        );
    }
    Ok(())
}

/// Returns the request fields that turn off a server's default sampling rules, or `None` for unknown software.
fn neutral_values(owner: &str) -> Option<Value> {
    match owner {
        // SGLang and older versions of vLLM refuse a `top_k` of 0.
        "vllm" | "sglang" => Some(json!({
            "repetition_penalty": 1.0, "presence_penalty": 0.0, "frequency_penalty": 0.0, "top_k": -1, "min_p": 0.0,
        })),
        "llamacpp" => Some(json!({"repeat_penalty": 1.0, "top_k": 0, "min_p": 0.0})),
        _ => None,
    }
}

/// Returns the request fields that keep special tokens in the output. These servers otherwise drop them before they
/// look for stop sequences.
fn special_token_options(owner: Option<&str>, stop: &[String]) -> Option<Value> {
    match owner? {
        "vllm" => Some(json!({"skip_special_tokens": false, "spaces_between_special_tokens": false})),
        "sglang" => Some(json!({"skip_special_tokens": false})),
        "llamacpp" => Some(json!({"preserved_tokens": stop})),
        _ => None,
    }
}

/// Adds the fields of an object to the call's options, unless the user has set them.
fn add_options(call: &mut ModelCall, fields: &Value) {
    let mut options = fields.as_object().cloned().unwrap_or_default();
    options.extend(serde_json::from_str::<Map<_, _>>(&call.options).unwrap_or_default());
    call.options = Value::Object(options).to_string();
}

/// Returns the stop sequences among a call's options, where the user's replace those of the benchmark.
fn stop_option(call: &ModelCall) -> Vec<String> {
    let mut options: Value = serde_json::from_str(&call.options).unwrap_or_default();
    serde_json::from_value(options["stop"].take()).unwrap_or_default()
}

/// Joins the prefill and its continuation up to the first stop sequence, and closes a code block that is left open.
fn complete_reply(prefill: &str, stop: &[String], reply: &mut ModelReply) {
    let text = &mut reply.text;

    // A reasoning parser that waits for a closing mark takes the whole continuation for reasoning.
    if text.trim().is_empty()
        && let Some(continuation) = reply.reasoning.take()
    {
        *text = continuation;
        if let Some(usage) = &mut reply.usage {
            usage.reasoning = 0;
        }
    }

    // llama.cpp repeats the prefill in its answer.
    if !text.starts_with(prefill.trim_end()) {
        text.insert_str(0, prefill);
    }

    let start = text.floor_char_boundary(prefill.len());
    if let Some(end) = stop.iter().filter_map(|stop| text[start..].find(stop)).min() {
        text.truncate(start + end);
        reply.finish = FinishReason::Stop;
    }

    let fences = text.lines().filter(|line| line.starts_with("```")).count();
    if reply.finish == FinishReason::Stop && fences % 2 == 1 {
        *text = format!("{}\n```\n", text.trim_end());
    }
}
