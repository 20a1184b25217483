//! Finds out with a trial call whether a model reasons.

use std::time::Duration;

use reqwest::Client;
use serde_json::Value;

use super::RemoteModel;
use super::check::TRIES_MAX;
use super::request::EFFORT;
use super::trial::{self, TrialError, TrialSettings};
use crate::llm::endpoint::Endpoint;
use crate::llm::{CallGate, CallKind, ModelCall};

/// The call's limit. The model must be able to finish its thoughts on a greeting, since only their end may have a mark.
const CHECK_TOKENS: u32 = 1_024;
/// The call's timeout, which lets a slow server write that many tokens.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Whether `model` reasons before it answers.
///
/// # Errors
/// Fails if the model does not answer.
pub async fn check_reasoning(
    http: &Client,
    endpoint: &Endpoint,
    model: &str,
    settings: &TrialSettings,
    gate: &impl CallGate,
) -> Result<bool, TrialError> {
    // A model that decides for itself how much to think may spend nothing on a greeting.
    let fields: Value = serde_json::from_str(&settings.options).unwrap_or_default();
    if fields[EFFORT].as_str().is_some_and(|effort| effort != "none") {
        return Ok(true);
    }

    let options = settings.call_options(TRIES_MAX, CHECK_TIMEOUT);
    let server = RemoteModel::new(endpoint.clone(), http.clone(), options);
    let reply = trial::run_with_limit(&server, model, settings, CHECK_TOKENS, CHECK_TIMEOUT, gate).await?;
    Ok(reply.shows_reasoning())
}

impl RemoteModel {
    /// Checks whether the model of `call` reasons under its options. Like a probe, the check waits for no permit.
    pub(crate) async fn reasons_in(&self, call: &ModelCall) -> Result<bool, TrialError> {
        let settings = TrialSettings {
            kind: CallKind::Conversation {
                system: call.system().map(str::to_owned),
            },
            options: call.options.clone(),
            max_tokens: CHECK_TOKENS,
            delivery: self.options.delivery,
        };
        check_reasoning(&self.http, &self.endpoint, &call.model, &settings, &()).await
    }
}
