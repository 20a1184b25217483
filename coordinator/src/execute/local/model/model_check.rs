//! Checks that a run's models can be called. This happens before the run is created or incurs any cost.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::{ApiFormat, Completion, ReportedModel, Sampling, SessionSettings};
use roundhouse_results::sentences::fill;
use roundhouse_runtime::endpoint::{ANTHROPIC_ENDPOINT, ModelServer, unsent_headers};
use roundhouse_runtime::log::Message;
use roundhouse_worker::llm::endpoint::{Endpoint, EndpointError, with_keys};
use roundhouse_worker::llm::models::{self, ModelClients};
use roundhouse_worker::llm::remote::{CallOptions, DeliveryMode, ModelCheckError, TrialSettings};
use roundhouse_worker::llm::{CallKind, protocol};

use crate::console::exit_code::{self, WithHint as _};
use crate::console::messages::{self, BASE_MODEL_HINT, in_backticks, warning};
use crate::messages::note_language;
use crate::plan::CurrentModels;
use crate::plan::token_limit::ReasoningCheck;
use crate::request::machine::EndpointOptions;
use crate::request::options::RunOptions;
use crate::spec::model_servers::ModelServers;

/// The maximum number of models to list in a hint.
const MODELS_SHOWN: usize = 10;

/// Returns the settings of the trial calls for a run whose problems have not been read yet.
pub(crate) fn trial_for_options(options: &RunOptions, endpoints: &EndpointOptions) -> TrialSettings {
    TrialSettings {
        kind: call_kind(options.api),
        options: options.request_fields(),
        max_tokens: options.max_tokens.unwrap_or(Sampling::default().max_tokens),
        delivery: DeliveryMode::from_flag(endpoints.no_stream),
    }
}

/// Returns the settings of the trial calls for a run that has these settings.
pub(crate) fn trial_for_session(session: &SessionSettings, endpoints: &EndpointOptions) -> TrialSettings {
    TrialSettings {
        kind: call_kind(session.completion.is_some().then_some(ApiFormat::Completions)),
        options: session.options.clone(),
        max_tokens: session.sampling.max_tokens,
        delivery: DeliveryMode::from_flag(endpoints.no_stream),
    }
}

/// Warns if Anthropic would silently ignore the reasoning effort.
pub(crate) fn warn_of_ignored_effort(options: &RunOptions, servers: &ModelServers) {
    let is_ignored = servers
        .as_slice()
        .iter()
        .any(|server| server.api == ApiFormat::Chat && server.url.is_at(ANTHROPIC_ENDPOINT));
    if is_ignored && options.reasoning_effort.is_some() {
        warning!("Anthropic ignores `--reasoning-effort` in chat completions; add `--api messages`");
    }
}

/// Checks that at least one of the run's servers offers the run's models. The check sends a suffix if `infill` asks for
/// that. If only some servers fail the check, sessions use the remaining ones. `key_hint` returns the hint for a
/// server that refuses the key.
///
/// # Errors
/// Fails if no server is usable. The message includes the reason and a hint.
pub(crate) async fn check(
    servers: &ModelServers,
    models: &BTreeSet<&str>,
    mut trial: TrialSettings,
    infill: Option<&str>,
    key_hint: impl Fn(&ModelServer) -> String,
    variable: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<()> {
    // The run's worker warns about the variables that it gets, but it never sees these.
    for warning in unsent_headers(servers.as_slice(), &variable) {
        warning!("{warning}");
    }

    let endpoints = with_keys(servers.as_slice(), variable);
    let (endpoints, _) = endpoints.map_err(|error| match error {
        EndpointError::KeyFile(error) => error.into(),
        error => exit_code::usage(error),
    })?;

    if let CallKind::Completion { suffix, .. } = &mut trial.kind
        && infill == Some(Completion::SUFFIX_PARAMETER)
    {
        *suffix = Some(trial_suffix());
        // This check needs the token counts, which some servers leave out of a stream.
        trial.delivery = DeliveryMode::Whole;
    }

    let models: Vec<&str> = models.iter().copied().collect();
    let checks = endpoints
        .iter()
        .map(|endpoint| models::check(endpoint, &models, &trial));
    let checked = futures_util::future::join_all(checks).await;

    let mut unfit: Vec<(&ModelServer, ModelCheckError)> = Vec::new();
    let mut reports = Vec::new();
    for (server, checked) in servers.as_slice().iter().zip(checked) {
        match checked? {
            Ok(reported) => reports.push(reported),
            Err(why) => unfit.push((server, why)),
        }
    }

    for (index, asked) in models.iter().enumerate() {
        let replicas: Vec<&ReportedModel> = reports.iter().filter_map(|report| report.get(index)).collect();
        warn_of_other_models(asked, &replicas);
    }

    if unfit.len() < endpoints.len() {
        for (server, why) in &unfit {
            let mut warning = Message::warning(format!("`{}`: {why}; using the other servers", server.url));
            if matches!(why, ModelCheckError::KeyRefused { .. }) {
                warning = warning.hint(key_hint(server));
            }
            messages::print(warning);
        }
        return Ok(());
    }
    let Some((server, why)) = unfit.first() else {
        return Ok(());
    };

    // No worker will start, which would give this warning.
    for warning in endpoints.iter().filter_map(Endpoint::eavesdropping_warning) {
        warning!("{warning}");
    }

    let hint = hint(why, || key_hint(server));
    Err(exit_code::usage(format!("`{}`: {why}", server.url)).hint(hint))
}

/// Asks each server which models answer to the session's names. That takes a short call.
pub(crate) async fn current_models(
    servers: &ModelServers,
    session: &SessionSettings,
    options: &EndpointOptions,
    variable: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<CurrentModels> {
    let (endpoints, _) = with_keys(servers.as_slice(), variable)?;
    let trial = trial_for_session(session, options);

    let mut current = CurrentModels::default();
    for model in BTreeSet::from(session.models()) {
        let questions = endpoints
            .iter()
            .map(|endpoint| models::identify(endpoint, model, &trial));
        for identified in futures_util::future::join_all(questions).await {
            match identified? {
                Ok(reported) => current.answerers.add_model(model, &reported),
                Err(error) => {
                    current.errors.insert(model.to_owned(), error.to_string());
                }
            }
        }
    }
    Ok(current)
}

/// Asks the servers whether one of the session's models reasons. That takes up to two short calls for each model.
pub(crate) async fn check_reasoning(
    servers: &ModelServers,
    session: &SessionSettings,
    options: &EndpointOptions,
    variable: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<ReasoningCheck> {
    let (endpoints, _) = with_keys(servers.as_slice(), variable)?;
    let trial = &trial_for_session(session, options);

    let mut answers = BTreeMap::new();
    for model in BTreeSet::from(session.models()) {
        // The first answer counts, so that a replica that hangs delays nothing.
        let questions = endpoints.iter().map(|endpoint| {
            Box::pin(async move { anyhow::Ok(models::check_reasoning(endpoint, model, trial).await??) })
        });
        let answer = match futures_util::future::select_ok(questions).await {
            Ok((reasons, _)) => Ok(reasons),
            Err(error) => Err(error.to_string()),
        };
        answers.insert(model, answer);
    }
    Ok(ReasoningCheck::from_answers(&answers))
}

fn call_kind(api: Option<ApiFormat>) -> CallKind {
    match api {
        Some(ApiFormat::Completions) => CallKind::Completion {
            stop: Vec::new(),
            suffix: None,
        },
        Some(_) | None => CallKind::Conversation { system: None },
    }
}

/// Warns if the replicas report different models, or another one than `asked`.
fn warn_of_other_models(asked: &str, replicas: &[&ReportedModel]) {
    if replicas.iter().any(|a| replicas.iter().any(|b| a.contradicts(b))) {
        let reports: Vec<String> = replicas
            .iter()
            .map(|model| format!("{} has `{model}`", model.replica))
            .collect();
        warning!(
            "the replicas report different models for `{asked}`: {}",
            reports.join(", ")
        );
    } else if let Some(other) = replicas.iter().find(|model| model.is_other_than(asked)) {
        let words = &note_language::texts().notes;
        let warning =
            Message::warning(fill(words.other_model, &[&asked, other])).hint(words.other_model_hint);
        messages::print(warning);
    }
}

/// Returns a suffix of 64 words. They are random, since some servers leave cached tokens out of their count.
fn trial_suffix() -> String {
    let bytes = std::iter::repeat_with(|| uuid::Uuid::new_v4().into_bytes()).take(4);
    bytes.flatten().map(|byte| format!(" {byte}")).collect()
}

/// Checks that the servers can continue a prefilled reply.
///
/// # Errors
/// Fails if one of them is known not to.
pub(crate) async fn check_prefill(
    servers: &ModelServers,
    model: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<()> {
    let (endpoints, _) = with_keys(servers.as_slice(), variable)?;
    let clients = ModelClients::new(endpoints, CallOptions::new(DeliveryMode::Whole))?;

    for server in clients.endpoints().filter_map(|name| clients.get(name)) {
        protocol::check_prefill(server.owner(model).await.as_deref())
            .map_err(|why| exit_code::usage(why).hint("leave out `--prefill`"))?;
    }
    Ok(())
}

/// Suggests how the user can fix the problem.
fn hint(why: &ModelCheckError, key_hint: impl FnOnce() -> String) -> String {
    match why {
        ModelCheckError::Unreachable { .. } => {
            "start the server, or give another address with `--base-url URL`".to_owned()
        }
        ModelCheckError::KeyRefused { .. } => key_hint(),
        ModelCheckError::NoSuffix { .. } => {
            "give `--infill` the model's family instead, such as `--infill qwen`".to_owned()
        }
        ModelCheckError::OtherApi {
            api: ApiFormat::Completions,
            ..
        } => BASE_MODEL_HINT.to_owned(),
        ModelCheckError::OtherApi { api, .. } => format!("use `--api {api}`"),
        ModelCheckError::NoSuchModel { model, offered, .. }
            if model.starts_with("claude-") && offered.iter().any(|name| name.starts_with("gpt-")) =>
        {
            "to call Claude at Anthropic, set `ANTHROPIC_API_KEY` and add `--endpoint anthropic`".to_owned()
        }
        ModelCheckError::NoSuchModel { offered, .. } if offered.is_empty() => {
            "give the name that the server uses for the model with `--model NAME`".to_owned()
        }
        ModelCheckError::NoSuchModel { model, offered, .. } => {
            format!(
                "choose a model with `--model NAME`; the server offers {}",
                listed(model, offered)
            )
        }
        ModelCheckError::WrongAddress {
            better: Some(url), ..
        } => format!("use `--base-url {url}`"),
        ModelCheckError::WrongAddress {
            api: ApiFormat::Chat, ..
        } => "give `--base-url` without `/chat/completions`; it usually ends in `/v1`".to_owned(),
        ModelCheckError::WrongAddress { .. } => {
            "check `--base-url`, which usually ends in `/v1`; if it is right, try `--api chat`".to_owned()
        }
    }
}

/// Lists some of a server's models, starting with those that share the longest prefix with `model`.
fn listed(model: &str, offered: &[String]) -> String {
    let shared_prefix = |name: &str| {
        name.bytes()
            .zip(model.bytes())
            .take_while(|(a, b)| a == b)
            .count()
    };
    let mut names: Vec<&str> = offered.iter().map(String::as_str).collect();
    names.sort_by_key(|name| (std::cmp::Reverse(shared_prefix(name)), *name));

    let more = match names.len().saturating_sub(MODELS_SHOWN) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    in_backticks(names.iter().take(MODELS_SHOWN)) + &more
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_model_names_come_first() {
        let offered: Vec<String> = ["whisper", "gpt-6-sol", "gpt-6-luna"].map(str::to_owned).to_vec();
        assert_eq!(
            listed("gpt-6-lina", &offered),
            "`gpt-6-luna`, `gpt-6-sol`, `whisper`"
        );
        let many: Vec<String> = (10..25).map(|n| format!("m{n}")).collect();
        assert!(
            listed("m", &many).ends_with("`m19` and 5 more"),
            "{}",
            listed("m", &many)
        );
    }
}
