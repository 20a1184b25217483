//! Selects the model and the problems of a run, using the command line or the defaults.
//!
//! The selection happens before anything is created. If a required choice is missing, the error includes a hint for
//! each way to supply it.

use std::path::{Path, PathBuf};

use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::names::alternatives;
use roundhouse_results::model::provenance::RECORDED_PREFIX;
use roundhouse_results::model::provenance::REFERENCE_MODEL;

use crate::console::exit_code::{self, WithHint as _};
use crate::console::messages::in_backticks;
use crate::request::options::RunOptions;
use crate::spec::endpoints::{ConfiguredEndpoints, EndpointChoiceError, conversation_api};

/// The default problem files, in search order: the path that Roundhouse's predecessors used, then the smaller splits
/// that `dataset fetch code_contests` downloads.
const USUAL_PROBLEMS: [&str; 3] = [
    "./Datasets/code_contests.jsonl",
    "./Datasets/code_contests-test.parquet",
    "./Datasets/code_contests-valid.parquet",
];

const HINT_REFERENCE: &str = "to try it without a key, a network or problems of your own, use \
                              `--model reference`";
const HINT_PROBLEMS: &str = "name a benchmark of `coordinator dataset list` with `--benchmark NAME`, or \
                             your own files with `--problems PATH`";
const HINT_OWN_SERVER: &str = "use your own server with `--base-url URL --model NAME`, with or without a key";

/// The source of the model's responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModelSource {
    /// The data set's reference solutions.
    Reference,
    /// The recording in this file.
    Recorded(PathBuf),
    /// A model served by an endpoint that is configured on this machine or on a coordinator's workers.
    Model {
        /// The endpoint name. `None` selects the only endpoint that the workers offer.
        endpoint: Option<String>,
        /// The model name.
        model: String,
    },
}

/// The problems of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProblemSource {
    /// The bundled problems.
    Bundled,
    /// The problems in the files and directories that the user specified, or the benchmark's problems if the list is
    /// empty.
    Named(Vec<PathBuf>),
    /// The problems in this file, which was found at one of the default paths.
    Usual(PathBuf),
    /// The default problems for the recording. See [`problems_of_recording`].
    OfRecording,
}

/// Selects the model and the problems of a run on this machine.
///
/// # Errors
/// Returns a usage error if a required choice is missing, with a hint for each way to supply it.
pub fn decide(
    options: &RunOptions,
    endpoints: &ConfiguredEndpoints,
    exists: impl Fn(&Path) -> bool,
) -> anyhow::Result<(ModelSource, ProblemSource)> {
    check_speakers(options)?;
    let model = options.model.as_deref();
    if let Some(model) = model
        && is_offline(model)
        && endpoints.is_flagged()
    {
        return Err(unused_endpoint_error(model, "`--base-url` and `--endpoint`"));
    }

    let offline_source = match model {
        Some(model) => offline(model)?,
        None => None,
    };
    let source = match offline_source {
        Some(offline) => Ok(offline),
        None => endpoints.choose(model).map(|(name, model)| ModelSource::Model {
            endpoint: Some(name),
            model,
        }),
    };
    let problems = problems_for(options, source.as_ref().ok(), exists);

    match (source, problems) {
        (Ok(source), Some(problems)) => Ok((source, problems)),
        (Ok(_), None) => Err(no_problems()),
        (Err(missing), Some(_)) => {
            let (error, mut hints) = explain(&missing, endpoints);
            if endpoints.names().is_empty() {
                hints.push(HINT_REFERENCE.to_owned());
            }
            Err(Diagnostic::usage(error).with_hints(hints).into())
        }
        (Err(missing), None) => {
            let (error, hints) = explain(&missing, endpoints);
            let text = format!("{error}; no problems given either, and none found in `./Datasets`");
            let diagnostic = Diagnostic::usage(text)
                .hint(HINT_PROBLEMS)
                .with_hints(hints)
                .hint(HINT_REFERENCE);
            Err(diagnostic.into())
        }
    }
}

/// Selects the model and the problems for a run that a coordinator's workers will execute. Only the workers know their
/// endpoints.
///
/// # Errors
/// Returns a usage error if a required choice is missing, with a hint for each way to supply it.
pub fn decide_for_fleet(
    options: &RunOptions,
    endpoint: Option<&str>,
    exists: impl Fn(&Path) -> bool,
) -> anyhow::Result<(ModelSource, ProblemSource)> {
    check_speakers(options)?;
    if let Some(api) = conversation_api(options.api).map(|flag| flag.value) {
        return Err(exit_code::usage(format!(
            "`--api {api}` belongs to an endpoint, and the generation workers have the endpoints"
        ))
        .hint(format!(
            "leave it out here, and start them with `worker join --role gen --api {api}`"
        )));
    }

    let Some(model) = options.model.as_deref() else {
        return Err(exit_code::usage("no model given").hint(format!(
            "choose a model of the generation workers' endpoints with `--model MODEL`; to try it without \
             a model, use `--model {REFERENCE_MODEL}`"
        )));
    };
    if endpoint.is_some() && is_offline(model) {
        return Err(unused_endpoint_error(model, "`--endpoint`"));
    }

    let source = offline(model)?.unwrap_or_else(|| ModelSource::Model {
        endpoint: endpoint.map(str::to_owned),
        model: model.to_owned(),
    });
    let problems = problems_for(options, Some(&source), exists).ok_or_else(no_problems)?;
    Ok((source, problems))
}

/// Returns the problems specified on the command line, or the default for `source`.
fn problems_for(
    options: &RunOptions,
    source: Option<&ModelSource>,
    exists: impl Fn(&Path) -> bool,
) -> Option<ProblemSource> {
    if !options.problems.is_empty() || options.benchmark.is_some() {
        return Some(ProblemSource::Named(options.problems.clone()));
    }

    match source {
        Some(ModelSource::Reference) => Some(ProblemSource::Bundled),
        Some(ModelSource::Recorded(_)) => Some(ProblemSource::OfRecording),
        Some(ModelSource::Model { .. }) | None => usual(exists),
    }
}

/// Returns the default problems for a recording. These are the bundled problems if the recording was made with them.
///
/// # Errors
/// Returns a usage error if there are no default problems, with a hint for each way to specify them.
pub fn problems_of_recording(
    is_of_bundled: bool,
    exists: impl Fn(&Path) -> bool,
) -> anyhow::Result<ProblemSource> {
    if is_of_bundled {
        return Ok(ProblemSource::Bundled);
    }
    usual(exists).ok_or_else(no_problems)
}

fn usual(exists: impl Fn(&Path) -> bool) -> Option<ProblemSource> {
    let file = USUAL_PROBLEMS.iter().map(Path::new).find(|file| exists(file))?;
    Some(ProblemSource::Usual(file.to_owned()))
}

fn no_problems() -> anyhow::Error {
    exit_code::usage("no problems given, and none found in `./Datasets`")
        .hint(HINT_PROBLEMS)
        .hint(HINT_REFERENCE)
}

/// Returns the offline model with this name, or `None` for any other model.
fn offline(model: &str) -> anyhow::Result<Option<ModelSource>> {
    if model == REFERENCE_MODEL {
        return Ok(Some(ModelSource::Reference));
    }
    if model == RECORDED_PREFIX || format!("{model}:") == RECORDED_PREFIX {
        return Err(exit_code::usage("no recording given").hint(format!(
            "replay the answers that `--record FILE` saved with `--model {RECORDED_PREFIX}FILE`"
        )));
    }

    let file = model.strip_prefix(RECORDED_PREFIX);
    Ok(file.map(|file| ModelSource::Recorded(file.into())))
}

/// Whether this model needs no server.
pub fn is_offline(model: &str) -> bool {
    model == REFERENCE_MODEL || model.starts_with(RECORDED_PREFIX)
}

fn unused_endpoint_error(model: &str, flags: &str) -> anyhow::Error {
    exit_code::usage(format!("`{model}` does not use an endpoint")).hint(format!("leave out {flags}"))
}

fn check_speakers(options: &RunOptions) -> anyhow::Result<()> {
    let models_for = options.models_for();
    if let Some(model) = models_for.values().find(|model| is_offline(model)) {
        return Err(
            exit_code::usage(format!("`{model}` can only be used for all roles together"))
                .hint("choose it with `--model`, without `--model-for`"),
        );
    }

    if let Some(model) = &options.model
        && is_offline(model)
        && !models_for.is_empty()
    {
        return Err(
            exit_code::usage(format!("`{model}` is used for all roles")).hint("leave out `--model-for`")
        );
    }
    Ok(())
}

/// Returns the error message and the hints for a missing model or endpoint, apart from [`HINT_REFERENCE`].
fn explain(missing: &EndpointChoiceError, endpoints: &ConfiguredEndpoints) -> (String, Vec<String>) {
    let key_or = |other_way: &str| match endpoints.usable_key_variables() {
        [] => other_way.to_owned(),
        variables => format!("set a key in {}, or {other_way}", alternatives(variables)),
    };

    match missing {
        EndpointChoiceError::NoModel => (
            "no model given, and no API key in the environment".to_owned(),
            vec![key_or(HINT_OWN_SERVER)],
        ),
        EndpointChoiceError::NoEndpoint { model } => (
            format!("cannot use the model `{model}`: neither an API key nor a base URL is set"),
            vec![key_or(HINT_OWN_SERVER)],
        ),
        EndpointChoiceError::UnknownEndpoint { name, known } => {
            let error = if known.is_empty() {
                format!("unknown endpoint `{name}`")
            } else {
                format!(
                    "unknown endpoint `{name}`; known are only {}",
                    in_backticks(known)
                )
            };
            let hint = key_or(&format!("give its address with `--endpoint {name}=URL`"));
            (error, vec![hint])
        }
        EndpointChoiceError::ManyEndpoints { names } => {
            let all = listed("", names, " and ");
            let flags = listed("--endpoint ", names, " or ");
            let error = format!("a run uses only one endpoint, but there are {all}");
            (error, vec![format!("choose one of them: {flags}")])
        }
        EndpointChoiceError::NoModelAt { endpoint } => (
            format!("no model given for the endpoint `{endpoint}`"),
            vec!["give the name that the server uses for the model with `--model NAME`".to_owned()],
        ),
    }
}

fn listed(before: &str, names: &[String], between: &str) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{before}{name}`")).collect();
    quoted.join(between)
}

#[cfg(test)]
mod tests;
