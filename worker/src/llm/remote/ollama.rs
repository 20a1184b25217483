//! Notices when an answer may not fit into Ollama's context.
//!
//! Ollama refuses no token limit. Once the context is full, it drops the older half, which has the prompt, and the answer
//! goes on to a normal end. Only the route `/api/ps` has the size of the context, and only while the model is loaded.

use roundhouse_proto::{FinishReason, Remark};

use super::identity::ExpectedModel;
use super::{RemoteModel, model_list};
use crate::llm::{ModelCall, ModelReply};

/// The `system_fingerprint` of Ollama's answers.
const FINGERPRINT: &str = "fp_ollama";
/// The owner that Ollama lists for a model without a namespace, such as one from its own library.
pub(super) const DEFAULT_OWNER: &str = "library";

/// Whether Ollama has sent `reply`. The answers of its Responses and Messages APIs have no `system_fingerprint`, so its list
/// of models counts too.
pub(super) fn has_answered(expected: &ExpectedModel, reply: &ModelReply) -> bool {
    let reported = reply.answered_by.as_deref();
    let has_fingerprint = reported.is_some_and(|model| model.system_fingerprint == FINGERPRINT);

    has_fingerprint || expected.is_listed_by_ollama
}

impl RemoteModel {
    /// Adds a remark if Ollama's context was too small for `reply`, or may be too small for a raised limit.
    pub(super) async fn note_small_context(&self, call: &ModelCall, reply: &mut ModelReply) {
        let context = self.loaded_context(&call.model).await;

        let is_about_to_rise = reply.finish == FinishReason::Length && reply.shows_reasoning();
        if let Some(range) = call.limit_range
            && (is_about_to_rise || call.raised_range().is_some())
            && context.is_none_or(|context| context < range.high.into())
        {
            let tokens = range.high.into();
            reply.remarks.push(Remark::SmallContext { tokens });
        }

        if let Some((usage, context)) = reply.usage.zip(context)
            && usage.total() > context
        {
            reply.remarks.push(Remark::OutgrownContext { tokens: context });
        }
    }

    async fn loaded_context(&self, model: &str) -> Option<u64> {
        let loaded = model_list::server_details(&self.http, &self.endpoint, "api/ps").await;

        // Ollama ignores the case of a name, and adds the default tag.
        let names = [model.to_owned(), format!("{model}:latest")];
        let is_asked = |name: &str| names.iter().any(|asked| asked.eq_ignore_ascii_case(name));
        let mut entries = loaded["models"].as_array()?.iter();
        let entry = entries.find(|entry| entry["name"].as_str().is_some_and(is_asked))?;
        entry["context_length"].as_u64().filter(|tokens| *tokens > 0)
    }
}
