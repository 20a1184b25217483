//! Checks whether a server has the models that a run needs, and which models answer to their names.
//!
//! If the server lists the model, that is usually enough, and the check costs nothing. But the list may be missing or
//! incomplete, and some servers list models that need a different API. In those cases, the check makes a trial call.
//! It ignores errors that may be transient or specific to that call.

use std::time::Duration;

use reqwest::Client;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::check::{CheckAnswer, ModelQuestion};
use roundhouse_proto::{ApiFormat, Remark, ReportedModel};
use roundhouse_runtime::endpoint::BaseUrl;

use super::fault::RequestFailure;
use super::identity::ListedModel;
use super::model_list::{self, ModelList};
use super::refusal::{RefusalKind, tidy};
use super::trial::{self, TrialError, TrialSettings};
use super::{RemoteModel, check_reasoning, format};
use crate::llm::endpoint::Endpoint;
use crate::llm::{CallGate, CallKind, ModelReply};

/// The timeout for a check's call. The run starts without its answer, since the server may be loading the model.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a call with a suffix. It lets a model load, since no later call can show that the suffix is lost.
const SUFFIX_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for a call that identifies a model. It lets the model load.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a call that has a suffix or examines a model is tried while the server is busy or fails.
pub(super) const TRIES_MAX: u32 = 4;
/// The `owned_by` values in the model lists of OpenAI, vLLM and SGLang. These servers list a model regardless of which
/// API it needs.
const OWNERS_OF_ANY_API: [&str; 5] = ["openai", "openai-internal", "system", "vllm", "sglang"];
/// The words with which servers refuse the parameter `suffix`. Ollama says that a model "does not support insert".
const SUFFIX_WORDS: [&str; 2] = ["suffix", "support insert"];

/// Why a server cannot be used for a run's model.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ModelCheckError {
    /// No connection could be established.
    #[error("the model server cannot be reached: {why}")]
    Unreachable {
        /// The operating system's error message.
        why: String,
    },
    /// The server rejects the key, or requires a key but none was sent.
    #[error("the model server refuses the key: {message}")]
    KeyRefused {
        /// The server's message.
        message: String,
    },
    /// The server does not have the model.
    #[error("the model server does not have the model `{model}`: {message}")]
    NoSuchModel {
        /// The model.
        model: String,
        /// The server's message.
        message: String,
        /// The models that the server lists.
        offered: Vec<String>,
    },
    /// The model requires a different API.
    #[error("the model `{model}` needs another API: {message}")]
    OtherApi {
        /// The model.
        model: String,
        /// The API that the model requires.
        api: ApiFormat,
        /// The server's message.
        message: String,
    },
    /// The server refuses or ignores the parameter `suffix`.
    #[error("the model server does not apply the parameter `suffix`: {message}")]
    NoSuffix {
        /// The server's message, or the evidence.
        message: String,
    },
    /// A server responds, but does not offer the API at this address.
    #[error("{} at this address: {message}", missing(*api))]
    WrongAddress {
        /// The API.
        api: ApiFormat,
        /// The server's message.
        message: String,
        /// Another address that appears to offer the API.
        better: Option<BaseUrl>,
    },
}

/// Returns the phrase that error messages use to say that `api` is missing.
pub(super) fn missing(api: ApiFormat) -> &'static str {
    match api {
        ApiFormat::Chat => "no chat completions",
        ApiFormat::Completions => "no text completions",
        ApiFormat::Responses => "no Responses API",
        ApiFormat::Messages => "no Messages API",
    }
}

/// Checks that the endpoint serves each of `models` for this kind of call. If the call has a suffix, the server must count
/// at least one prompt token for each word of it. Returns what the server reports about each model, or nothing if it is busy.
///
/// # Errors
/// Fails if a model is unavailable for a reason that would affect every session in a run.
pub async fn check(
    http: &Client,
    endpoint: &Endpoint,
    models: &[&str],
    settings: &TrialSettings,
) -> Result<Vec<ReportedModel>, ModelCheckError> {
    let suffix = suffix_of(&settings.kind);
    let mut offered = match model_list::list(http, endpoint).await {
        Ok(Some(offered)) => offered,
        Ok(None) if suffix.is_some() => Vec::new(),
        Ok(None) => return Ok(Vec::new()),
        Err(fault) => return Err(no_connection(&fault)),
    };
    model_list::add_weights(http, endpoint, &mut offered).await;

    let (tries_max, deadline) = if suffix.is_some() {
        (TRIES_MAX, SUFFIX_TIMEOUT)
    } else {
        (1, CHECK_TIMEOUT)
    };
    let options = settings.call_options(tries_max, deadline);
    let mut server = RemoteModel::new(endpoint.clone(), http.clone(), options);
    server.list = ModelList::from_models(offered.clone());

    let mut reported = Vec::new();
    for model in models {
        let mut answered_by = None;
        if suffix.is_some() || may_be_unusable(model, &offered) {
            match trial::run(&server, model, settings, deadline, &()).await {
                Ok(reply) => {
                    check_suffix_counted(suffix.unwrap_or_default(), &reply)?;
                    answered_by = reply.answered_by;
                }
                Err(error) => check_failure(&server, model, &settings.kind, &offered, error).await?,
            }
        }

        reported.push(match answered_by {
            Some(answered_by) => *answered_by,
            None => server.weights(model).await,
        });
    }
    Ok(reported)
}

/// Finds out which model answers to the name `model`. Only an answer shows a vendor's snapshot, so this always calls it.
///
/// # Errors
/// Fails if neither an answer nor the server's list names the model.
pub async fn identify(
    http: &Client,
    endpoint: &Endpoint,
    model: &str,
    settings: &TrialSettings,
    gate: &impl CallGate,
) -> Result<ReportedModel, TrialError> {
    let options = settings.call_options(TRIES_MAX, IDENTIFY_TIMEOUT);
    let server = RemoteModel::new(endpoint.clone(), http.clone(), options);

    let error = match trial::run(&server, model, settings, IDENTIFY_TIMEOUT, gate).await {
        Ok(reply) => match reply.answered_by {
            Some(reported) if !reported.model.is_empty() => return Ok(*reported),
            Some(_) | None => {
                let mut clauses = vec!["its answer names no model".to_owned()];
                clauses.extend(Remark::texts(&reply.remarks));
                TrialError::from_message(clauses.join("; "))
            }
        },
        Err(error) => error,
    };

    let listed = server.weights(model).await;
    if listed.model.is_empty() {
        return Err(error);
    }
    Ok(listed)
}

impl RemoteModel {
    /// Answers a coordinator's question about this server, with [`identify`] or [`check_reasoning`].
    pub(crate) async fn answer_question(
        &self,
        question: &ModelQuestion,
        gate: &impl CallGate,
    ) -> Result<CheckAnswer, TrialError> {
        let kind = if question.is_completion {
            CallKind::Completion {
                stop: Vec::new(),
                suffix: None,
            }
        } else {
            CallKind::Conversation { system: None }
        };
        let settings = TrialSettings {
            kind,
            options: question.options.clone(),
            max_tokens: question.max_tokens,
            delivery: self.options.delivery,
        };

        let Self { http, endpoint, .. } = self;
        let model = &question.model;
        let mut answer = CheckAnswer::default();
        if question.is_about_reasoning {
            answer.model_reasons = Some(check_reasoning(http, endpoint, model, &settings, gate).await?);
        } else {
            answer.model = Some(identify(http, endpoint, model, &settings, gate).await?);
        }
        Ok(answer)
    }
}

/// Whether the server's list leaves it open if `model` can be called.
fn may_be_unusable(model: &str, offered: &[ListedModel]) -> bool {
    // Ollama appends the `:latest` tag to the names in its list.
    let is_same = |a: &str, b: &str| a.trim_end_matches(":latest") == b.trim_end_matches(":latest");

    let listed = offered.iter().find(|listed| is_same(&listed.name, model));
    listed.is_none_or(|listed| OWNERS_OF_ANY_API.contains(&listed.owner.as_str()))
}

fn suffix_of(kind: &CallKind) -> Option<&str> {
    match kind {
        CallKind::Completion { suffix, .. } => suffix.as_deref(),
        CallKind::Conversation { .. } | CallKind::Relayed(_) => None,
    }
}

/// Fails if the error of a trial call would affect every session.
async fn check_failure(
    server: &RemoteModel,
    model: &str,
    kind: &CallKind,
    offered: &[ListedModel],
    error: TrialError,
) -> Result<(), ModelCheckError> {
    let TrialError {
        fault: Some(fault),
        message,
    } = error
    else {
        return Ok(());
    };
    let model = model.to_owned();
    let called_api = server.endpoint.api_of(kind);

    match fault.meaning() {
        Some(RefusalKind::KeyRefused) => Err(ModelCheckError::KeyRefused { message }),
        Some(RefusalKind::UnknownModel) => Err(ModelCheckError::NoSuchModel {
            model,
            message,
            offered: offered.iter().map(|listed| listed.name.clone()).collect(),
        }),
        Some(RefusalKind::OtherApi(api)) if api != called_api => {
            Err(ModelCheckError::OtherApi { model, api, message })
        }
        Some(RefusalKind::WrongAddress) => Err(ModelCheckError::WrongAddress {
            api: called_api,
            message,
            better: better_address(server, called_api).await,
        }),
        Some(_) if suffix_of(kind).is_some() && mentions_suffix(&message) => {
            Err(ModelCheckError::NoSuffix { message })
        }
        None if fault.outage().is_some() => Err(no_connection(&fault)),
        // The error may be transient or specific to this request.
        Some(_) | None => Ok(()),
    }
}

fn no_connection(fault: &RequestFailure) -> ModelCheckError {
    let why = match fault {
        RequestFailure::Unreachable { why } => tidy(why),
        other => other.text(&str::to_owned),
    };
    ModelCheckError::Unreachable { why }
}

/// Checks that the server counted at least one prompt token for each word of the suffix, if it counts at all.
fn check_suffix_counted(suffix: &str, reply: &ModelReply) -> Result<(), ModelCheckError> {
    let words = suffix.split_whitespace().count() as u64;
    let tokens = reply.usage.map_or(0, |usage| usage.input);
    if tokens == 0 || tokens >= words {
        return Ok(());
    }

    let message = format!(
        "it counted {} in a request whose suffix has {words} words",
        counted(tokens, "token")
    );
    Err(ModelCheckError::NoSuffix { message })
}

fn mentions_suffix(message: &str) -> bool {
    let message = message.to_lowercase();
    SUFFIX_WORDS.iter().any(|word| message.contains(word))
}

/// Returns the endpoint's URL with a version added, if the API appears to be there instead.
async fn better_address(server: &RemoteModel, api: ApiFormat) -> Option<BaseUrl> {
    let endpoint = &server.endpoint;
    let path = format::for_api(api).path();
    let url = endpoint.url.with_version()?;
    if url.join(path) == endpoint.url.join(path) {
        return None;
    }

    model_list::has_api(&server.http, endpoint, &url)
        .await
        .then_some(url)
}
