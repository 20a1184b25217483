//! Observes a local run's model and machine.
//!
//! Every value is normalised, so two facts differ only if the things do. Nothing here calls a server.

use std::collections::BTreeMap;
use std::path::PathBuf;

use roundhouse_core::run::observed::ObservedFacts;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_judge::language::PythonInstallation;
use roundhouse_proto::Language;
use roundhouse_worker::llm::checkpoint::{CheckpointPaths, CheckpointStamp};

use super::interpreter;
use crate::execute::local::model::served;
use crate::execute::local::run::LocalRun;
use crate::execute::local::stored::observations::{address_digest, depends_on_python, usual_path};
use crate::request::Stages;
use crate::spec::environment;
use crate::spec::model_servers::ModelServers;

/// The libraries that have been listed, by the interpreter's path. The runs of one plan share them.
pub(crate) type ListedLibraries = BTreeMap<PathBuf, BTreeMap<String, String>>;

/// Returns what the run would observe now. The facts about judging are unknown if this command gives no verdicts, or if
/// the machine lacks the toolchain.
///
/// # Errors
/// Fails if `--python` names no usable interpreter, except in a dry run.
pub(crate) fn current(
    run: LocalRun<'_>,
    stages: Stages,
    spec: &RunSpec,
    servers: &ModelServers,
    listed: &mut ListedLibraries,
) -> anyhow::Result<ObservedFacts> {
    let mut facts = ObservedFacts::default();
    if stages != Stages::Judge {
        facts.server = served::command_digest(run.machine()).or_else(|| address_digest(servers));
        facts.checkpoint = checkpoint(run, spec).map(|stamp| stamp.digest);
    }
    if stages == Stages::Generate {
        return Ok(facts);
    }

    if let Some(python) = deciding_python(run, spec)? {
        facts.python = Some(usual_path(&python.executable));
        let libraries = listed.entry(python.executable.clone());
        facts.libraries = Some(libraries.or_insert_with(|| python.libraries()).clone());
        facts.toolchain = Some(python.name);
    }
    if spec.session.language != Language::Python3 {
        let toolchain = interpreter::toolchain(spec.session.language).ok().flatten();
        facts.toolchain = toolchain.map(|toolchain| toolchain.name().to_owned());
    }
    Ok(facts)
}

/// Returns the checkpoint that the run's cached answers must come from.
pub(crate) fn checkpoint_for_cache(run: LocalRun<'_>, spec: &RunSpec) -> Option<CheckpointStamp> {
    run.machine().endpoints.answers.as_ref()?;

    // A run that is resumed from another directory may not find the files.
    let recorded = spec.observed.checkpoint.map(|digest| CheckpointStamp {
        digest,
        written_unix_s: 0,
    });
    checkpoint(run, spec).or(recorded)
}

fn checkpoint(run: LocalRun<'_>, spec: &RunSpec) -> Option<CheckpointStamp> {
    if spec.model_at == ModelAt::Offline {
        return None;
    }
    CheckpointPaths::new(&spec.session.models(), run.machine().serve.as_ref()).stamp()
}

/// Finds the interpreter on which the run's verdicts would depend.
fn deciding_python(run: LocalRun<'_>, spec: &RunSpec) -> anyhow::Result<Option<PythonInstallation>> {
    if !depends_on_python(spec) {
        return Ok(None);
    }

    let named = run.machine().host.python.as_deref();
    let local = spec.data_set.benchmark.environment.clone().unwrap_or_default();
    let path = environment::python(named, local.id.as_deref());

    match interpreter::find(path.as_deref()) {
        // The benchmark's environment is not installed, and the interpreter on the PATH cannot replace it.
        Ok(python) if local.id.is_some() && path.is_none() && python.environment_file().is_none() => Ok(None),
        Ok(python) => Ok(Some(python)),
        Err(error) if named.is_some() && !run.is_dry() => Err(error),
        Err(_) => Ok(None),
    }
}
