//! Notices when an answer may not fit into Ollama's context.
//!
//! Ollama refuses no token limit. Once the context is full, it drops the older half, which has the prompt, and the answer
//! goes on to a normal end. Some architectures stop there instead. Only the route `/api/ps` has the size of the context, and
//! only while the model is loaded. [`crate::llm::outgrown`] decides what becomes of such an answer.

use std::time::Duration;

use roundhouse_proto::{FinishReason, Remark};

use super::check::TRIES_MAX;
use super::identity::ExpectedModel;
use super::trial::{self, SHORT_TOKENS, TrialError, TrialSettings};
use super::{RemoteModel, model_list};
use crate::llm::{CallKind, ModelCall, ModelReply, SessionInterruption};

/// The `system_fingerprint` of Ollama's answers.
const FINGERPRINT: &str = "fp_ollama";
/// The owner that Ollama lists for a model without a namespace, such as one from its own library.
pub(super) const DEFAULT_OWNER: &str = "library";
/// How long loading a model may take.
const LOAD_TIMEOUT: Duration = Duration::from_mins(10);
/// The usage of an answer that has stopped at the end of the context may be this much smaller than the context.
const UNCOUNTED_TOKENS_MAX: u64 = 4;

/// What `/api/ps` says about a model's context.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoadedContext {
    Tokens(u64),
    NotLoaded,
    /// The server lacks that route or the size, or does not answer.
    Unknown,
}

/// Whether Ollama has sent `reply`. The answers of its Responses and Messages APIs have no `system_fingerprint`, so its list
/// of models counts too.
pub(super) fn has_answered(expected: &ExpectedModel, reply: &ModelReply) -> bool {
    let reported = reply.answered_by.as_deref();
    let has_fingerprint = reported.is_some_and(|model| model.system_fingerprint == FINGERPRINT);

    has_fingerprint || expected.is_listed_by_ollama
}

impl RemoteModel {
    /// Adds a remark if Ollama's context was too small for `reply`. If its size is unknown, that cannot be noticed, so a
    /// raised limit gets a remark instead.
    pub(super) async fn note_small_context(&self, call: &ModelCall, reply: &mut ModelReply) {
        if let LoadedContext::Tokens(tokens) = self.loaded_context(&call.model).await {
            if has_outgrown(call, reply, tokens) {
                reply.remarks.push(Remark::OutgrownContext { tokens });
            }
            return;
        }

        let is_about_to_rise = reply.finish == FinishReason::Length && reply.shows_reasoning();
        if let Some(range) = call.limit_range
            && (is_about_to_rise || call.raised_range().is_some())
        {
            let limit = if is_about_to_rise {
                range.high
            } else {
                call.sampling.max_tokens
            };
            let tokens = limit.into();
            reply.remarks.push(Remark::SmallContext { tokens });
        }
    }

    /// Checks that the model of `call` has a larger context than the `outgrown` one. A server that does not list its loaded
    /// models passes, because it is down or is no longer Ollama.
    ///
    /// # Errors
    /// Fails if the context is no larger, or the model cannot be loaded.
    pub(crate) async fn require_larger_context(
        &self,
        call: &ModelCall,
        outgrown: u64,
    ) -> Result<(), SessionInterruption> {
        let mut context = self.loaded_context(&call.model).await;
        if context == LoadedContext::NotLoaded {
            let loaded = Box::pin(self.load_model(call)).await;
            loaded.map_err(|error| SessionInterruption::Outage {
                reason: error.to_string(),
                needed_api: None,
                unaccounted: 0,
            })?;
            context = self.loaded_context(&call.model).await;
        }

        match context {
            LoadedContext::Tokens(tokens) if tokens > outgrown => Ok(()),
            LoadedContext::Unknown => Ok(()),
            LoadedContext::Tokens(_) | LoadedContext::NotLoaded => Err(SessionInterruption::SmallContext {
                tokens: outgrown,
                unaccounted: 0,
            }),
        }
    }

    /// Makes Ollama load the model of `call`, with a trial call. Like a probe, it waits for no permit.
    async fn load_model(&self, call: &ModelCall) -> Result<ModelReply, TrialError> {
        let kind = match &call.kind {
            CallKind::Completion { .. } => call.kind.clone(),
            CallKind::Conversation { .. } | CallKind::Relayed(_) => CallKind::Conversation { system: None },
        };
        let settings = TrialSettings {
            kind,
            options: call.options.clone(),
            max_tokens: SHORT_TOKENS,
            delivery: self.options.delivery,
        };

        let options = settings.call_options(TRIES_MAX, LOAD_TIMEOUT);
        let server = Self::new(self.endpoint.clone(), self.http.clone(), options);
        trial::run(&server, &call.model, &settings, LOAD_TIMEOUT, &()).await
    }

    async fn loaded_context(&self, model: &str) -> LoadedContext {
        let loaded = model_list::server_details(&self.http, &self.endpoint, "api/ps").await;
        let Some(entries) = loaded["models"].as_array() else {
            return LoadedContext::Unknown;
        };

        // Ollama ignores the case of a name, and adds the default tag.
        let names = [model.to_owned(), format!("{model}:latest")];
        let is_asked = |name: &str| names.iter().any(|asked| asked.eq_ignore_ascii_case(name));
        let Some(entry) = entries
            .iter()
            .find(|entry| entry["name"].as_str().is_some_and(is_asked))
        else {
            return LoadedContext::NotLoaded;
        };

        let tokens = entry["context_length"].as_u64().filter(|tokens| *tokens > 0);
        tokens.map_or(LoadedContext::Unknown, LoadedContext::Tokens)
    }
}

/// Whether `reply` has gone beyond a `context` of that many tokens, or has been stopped at its end.
fn has_outgrown(call: &ModelCall, reply: &ModelReply, context: u64) -> bool {
    let Some(usage) = reply.usage else {
        return false;
    };

    let is_stopped_early =
        reply.finish == FinishReason::Length && usage.output < call.sampling.max_tokens.into();
    let is_full = usage.total() + UNCOUNTED_TOKENS_MAX >= context;
    usage.total() > context || (is_stopped_early && is_full)
}
