//! The sampling parameters that a vendor accepts but ignores, according to its documentation.

use roundhouse_proto::Remark;
use roundhouse_runtime::endpoint::DEEPSEEK_ENDPOINT;
use serde_json::Value;

use super::RemoteModel;
use crate::llm::ModelReply;

impl RemoteModel {
    /// Adds a remark for each parameter that was sent to `model` in vain.
    pub(crate) fn note_ignored_parameters(&self, model: &str, reply: &mut ModelReply) {
        let reported = reply.answered_by.as_ref().map_or("", |reported| &reported.model);
        let ignores_sampling = is_gemini_without_sampling(model) || is_gemini_without_sampling(reported);
        let ignored: &[&str] = if ignores_sampling {
            &["temperature", "top_p"]
        } else if reply.reasoning.is_some() && self.endpoint.url.is_at(DEEPSEEK_ENDPOINT) {
            // Other hosts of DeepSeek's models apply the temperature.
            &["temperature"]
        } else {
            return;
        };

        let sent: Value = serde_json::from_str(&reply.parameters).unwrap_or_default();
        for name in ignored.iter().filter(|name| sent[name].is_number()) {
            let name = (*name).to_owned();
            reply.remarks.push(Remark::IgnoredParameter { name });
        }
    }
}

/// Whether the model is Gemini 3.5 Flash-Lite, 3.6 or later: <https://ai.google.dev/gemini-api/docs/whats-new-gemini-3.6>.
fn is_gemini_without_sampling(model: &str) -> bool {
    let without_vendor = model.rsplit('/').next().unwrap_or(model);
    let Some(name) = without_vendor.strip_prefix("gemini-") else {
        return false;
    };

    let version = name.split(['.', '-']).map_while(|part| part.parse::<u8>().ok());
    version.ge([3, 6]) || name.starts_with("3.5-flash-lite")
}
