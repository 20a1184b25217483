//! `--serve`: gives a run the address of its own model server.

use std::sync::Arc;

use anyhow::Context;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::Digest;
use roundhouse_runtime::endpoint::{EndpointFlag, NamedUrl};
use roundhouse_text::quote::quoted;
use roundhouse_worker::llm::served::{ServeOptions, ServedModel};

use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages;
use crate::request::RunRequest;
use crate::request::machine::{EndpointOptions, Machine};
use crate::spec::model_source::is_offline;

/// The name of the server's endpoint. It is no vendor's name, so no vendor's key is sent to the server.
const ENDPOINT: &str = "serve-command";

/// The server that consecutive runs of one model share.
#[derive(Default)]
pub(crate) struct CurrentServer {
    previous: Option<RunRequest<Machine>>,
    server: Option<Arc<ServedModel>>,
}

impl CurrentServer {
    /// Returns the server for the next run, and stops any other. It starts only if the run needs it.
    pub(crate) fn switch_to(
        &mut self,
        request: &RunRequest<Machine>,
    ) -> anyhow::Result<Option<Arc<ServedModel>>> {
        if !self
            .previous
            .as_ref()
            .is_some_and(|previous| share_server(previous, request))
        {
            self.server = server_for(request)?.map(Arc::new);
            self.previous = Some(request.clone());
        }
        Ok(self.server.clone())
    }
}

/// Whether two runs have the same model and the same command.
pub(crate) fn share_server(one: &RunRequest<Machine>, other: &RunRequest<Machine>) -> bool {
    one.options.model == other.options.model && one.place.serve == other.place.serve
}

/// Returns the server that a run asks for, which has not started yet.
pub(crate) fn server_for(request: &RunRequest<Machine>) -> anyhow::Result<Option<ServedModel>> {
    let Some(options) = &request.place.serve else {
        return Ok(None);
    };

    if has_address(&request.place.endpoints) {
        return Err(
            usage("`--serve` starts the model's server, so the model has no other address").hint(
                "leave out `--base-url` and `--endpoint`; in an experiment, move `serve` into the entries \
                 that need it",
            ),
        );
    }
    if request.stored_run().is_none() {
        check_model(request.options.model.as_deref())?;
    }

    let server = ServedModel::new(options.clone(), messages::print).context("find a free port")?;
    Ok(Some(server))
}

/// Checks that no two models are served by the same command.
pub(crate) fn check_commands_differ(requests: &[RunRequest<Machine>]) -> anyhow::Result<()> {
    let fixed: Vec<&RunRequest<Machine>> = requests
        .iter()
        .filter(|request| request.place.serves_fixed_model())
        .collect();

    for [one, next] in fixed.array_windows() {
        if one.place.serve == next.place.serve && one.options.model != next.options.model {
            return Err(usage(
                "several models have the same `serve`, which would measure one model under all their names",
            )
            .hint("put `{model}` into the command"));
        }
    }
    Ok(())
}

/// Returns the run's endpoint options, with the address of `server`.
pub(crate) fn endpoints(request: &RunRequest<Machine>, server: &ServedModel) -> EndpointOptions {
    let mut endpoints = request.place.endpoints.clone();
    let url = server.url();

    // A stored run keeps the name of its endpoint.
    if request.stored_run().is_some() {
        endpoints.base_url = Some(url);
    } else {
        let name = ENDPOINT.parse().expect("this is a valid name");
        endpoints.endpoint = vec![EndpointFlag::At(NamedUrl { name, url })];
    }

    // The port changes with every start, so it cannot identify the cached answers.
    if endpoints.answers.is_some() && endpoints.answers_id.is_none() {
        endpoints.answers_id = request.place.serve.as_ref().map(ServeOptions::identity);
    }
    endpoints
}

/// Waits for `work`, unless `server` fails for good first. Its port may then be another program's.
pub(crate) async fn while_usable<T>(
    server: Option<&ServedModel>,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let Some(server) = server else { return work.await };
    tokio::select! {
        biased;
        error = server.failure() => Err(error.into()),
        outcome = work => outcome,
    }
}

/// Checks that a resumed run does not call the port that its own server once had, where another model may be now.
pub(crate) fn check_resumed(endpoints: &EndpointOptions, spec: &RunSpec) -> anyhow::Result<()> {
    if was_served(spec) && !has_address(endpoints) {
        return Err(
            usage("the run started its own model server, and a run never stores that command")
                .hint("add `--serve COMMAND` again, or give a server's address with `--base-url URL`"),
        );
    }
    Ok(())
}

/// Whether the run began with `--serve`.
pub(crate) fn was_served(spec: &RunSpec) -> bool {
    matches!(&spec.model_at, ModelAt::Endpoint { name: Some(name) } if name == ENDPOINT)
}

/// Returns a digest of the run's command, which may itself contain a secret.
pub(crate) fn command_digest(machine: &Machine) -> Option<Digest> {
    let identity = machine.serve.as_ref()?.identity();
    Some(Digest::compute(identity.as_bytes()))
}

fn check_model(model: Option<&str>) -> anyhow::Result<()> {
    match model {
        None => Err(usage("`--serve` needs the name of its model").hint("add `--model NAME`")),
        Some(model) if is_offline(model) => {
            Err(usage(format!("`{model}` needs no server")).hint("leave out `--serve`"))
        }
        Some(model) if model.starts_with('-') => Err(usage(format!(
            "the server would take the model's name {} for an option",
            quoted(model)
        ))),
        Some(_) => Ok(()),
    }
}

fn has_address(endpoints: &EndpointOptions) -> bool {
    endpoints.base_url.is_some() || !endpoints.endpoint.is_empty()
}
