//! Sets up what a generation worker needs: its endpoints and its external methods.

use anyhow::Context;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::link::{ENDPOINT_NAME_BYTES_MAX, EndpointOffer};
use roundhouse_proto::names::alternatives;
use roundhouse_proto::{Digest, Role};
use roundhouse_runtime::endpoint::{NamedUrl, gather, usable_key_variables};
use roundhouse_runtime::log::Message;

use super::{JoinArgs, boot_id, host_name};
use crate::external::{MethodHost, OfferedMethods};
use crate::link::notices::StderrSharing;
use crate::llm::answers::AnswerCache;
use crate::llm::checkpoint::CheckpointPaths;
use crate::llm::endpoint::with_keys;
use crate::llm::models::ModelClients;
use crate::llm::remote::{CallOptions, DeliveryMode};
use crate::llm::served::ServedModel;
use crate::log::print_message;
use crate::outbox::data_dir::DataDir;

/// Returns the external methods, and warns of those that cannot be started.
pub(super) fn methods(args: &JoinArgs, data_dir: &DataDir) -> OfferedMethods {
    if args.with_parent {
        OfferedMethods::for_local_run(&args.methods)
    } else {
        OfferedMethods::for_fleet(&args.methods, &data_dir.path)
    }
}

pub(super) fn method_host(args: &JoinArgs, models: &ModelClients) -> MethodHost {
    let slots_flag = if args.with_parent { "--workers" } else { "--slots" };
    let mut host = MethodHost::new(models.keys(), slots_flag);
    host.lock_dir.clone_from(&args.core_locks);

    if args.with_terminal
        && let Err(error) = host.attach_terminal()
    {
        print_message(Message::warning(format!(
            "the method cannot use the terminal: {error}"
        )));
    }
    host
}

/// Sets up the models for generation jobs. The result is empty if this is not a generation worker.
pub(super) fn models(
    args: &JoinArgs,
    served: Option<&ServedModel>,
    console: StderrSharing,
) -> anyhow::Result<ModelClients> {
    if !args.roles.contains(&Role::Gen) {
        let method = (!args.methods.is_empty()).then_some("--method");
        return match args.endpoints.given().or(method).or(served.map(|_| "--serve")) {
            None => Ok(ModelClients::default()),
            Some(flag) => anyhow::bail!(
                Diagnostic::new(format!("`{flag}` is only for generation workers"))
                    .hint("add `--role gen`, or leave out the flag; evaluation workers need no API key")
            ),
        };
    }

    let flags = &args.endpoints;
    let mut addresses = Vec::new();
    let mut served_name = None;
    if let Some(served) = served {
        let address = endpoint_of(served, args.model.as_deref())?;
        served_name = Some(address.name.to_string());
        addresses.push(address);
    }
    addresses.extend_from_slice(&flags.endpoints);

    let variable = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
    let servers = gather(&addresses, &flags.key_files, &flags.apis, variable)?;
    let (endpoints, warnings) = with_keys(&servers, variable)?;
    for warning in warnings {
        print_message(Message::warning(warning));
    }
    if endpoints.is_empty() && console == StderrSharing::Own {
        let variables = usable_key_variables(variable, |environment| {
            gather(&addresses, &flags.key_files, &flags.apis, environment).ok()
        });
        let note = Message::from("note: no endpoint and no API key; this worker can only run offline models");
        print_message(note.hint(format!(
            "set {}, or `OPENAI_BASE_URL` for your own server, or use `--endpoint NAME=URL` and \
             `--api-key-file FILE`",
            alternatives(&variables)
        )));
    }

    let delivery = DeliveryMode::from_flag(args.endpoints.no_stream);
    let answers = match &args.endpoints.answers {
        Some(dir) => {
            let opened = AnswerCache::open(dir);
            Some(opened.with_context(|| format!("open the answer cache `{}`", dir.display()))?)
        }
        None => None,
    };

    let options = CallOptions::new(delivery).with_timeouts(args.endpoints.timeouts);
    let mut models = ModelClients::new(endpoints, options).context(
        "prepare the connections to endpoints; if this system has no CA certificates, install the package \
         `ca-certificates` or set `SSL_CERT_FILE`",
    )?;
    models.answers = answers;
    models.served = served_name.zip(args.model.clone());
    models.checkpoint = match &args.model {
        Some(model) => CheckpointPaths::new(&[model], args.serve.options(None).as_ref()).stamp(),
        None => args.checkpoint,
    };
    models.answers_ids = flags.answers_ids(&servers)?;
    Ok(models)
}

pub(super) fn endpoint_offers(args: &JoinArgs, models: &ModelClients) -> Vec<EndpointOffer> {
    let mut offers = models.offers(&loopback_id(), &host_name());

    if let Some(options) = args.serve.options(None)
        && let Some((name, _)) = &models.served
        && let Some(offer) = offers.iter_mut().find(|offer| offer.name == *name)
    {
        let checkpoint = models
            .checkpoint
            .map(|stamp| stamp.digest.to_string())
            .unwrap_or_default();
        let digest = Digest::compute(format!("{} {checkpoint}", options.identity()).as_bytes());
        offer.command = Some(digest.truncated());
        offer.checkpoint = models.checkpoint.map(|stamp| stamp.digest.truncated());
    }
    offers
}

/// Names the endpoint of `--serve` after its model, so that workers with different models offer different endpoints.
fn endpoint_of(served: &ServedModel, model: Option<&str>) -> anyhow::Result<NamedUrl> {
    let model = model
        .ok_or_else(|| Diagnostic::new("`--serve` needs the name of its model").hint("add `--model NAME`"))?;

    let is_forbidden = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
    let sanitized = model.to_ascii_lowercase().replace(is_forbidden, "-");
    let start = sanitized.len().saturating_sub(ENDPOINT_NAME_BYTES_MAX);
    let name = sanitized[start..]
        .trim_start_matches('-')
        .parse()
        .context("name the endpoint of `--serve` after its model")?;

    print_message(format!(
        "note: runs choose this worker's server with `--endpoint {name}`"
    ));
    Ok(NamedUrl {
        name,
        url: served.url(),
    })
}

/// Identifies the loopback interface. Each container on a host can have its own.
fn loopback_id() -> String {
    let namespace = std::fs::read_link("/proc/self/ns/net").unwrap_or_default();
    format!("{} {}", boot_id(), namespace.display())
}
