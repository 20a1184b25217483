//! Proves that this host can judge a run, before that run pays for a call, downloads data or loads a model.
//!
//! `evaluate --run` needs the proof too, because it settles paid programs in place. Any other run leaves the check to
//! its evaluation worker.

use std::path::{Path, PathBuf};

use roundhouse_judge::language::PythonInstallation;
use roundhouse_proto::Language;
use roundhouse_runtime::endpoint::KeySource;

use super::{deferred, interpreter};
use crate::execute::local::run::LocalRun;
use crate::host;
use crate::spec::inputs::RunInputs;
use crate::spec::model_servers::ModelServers;

/// Proves that programs in `languages` can be judged. `state` is the run's data directory, unless the run will create
/// a private one.
pub(crate) async fn prove(
    run: LocalRun<'_>,
    interpreter: &PythonInstallation,
    languages: &[Language],
    servers: &ModelServers,
    state: Option<&Path>,
) -> anyhow::Result<()> {
    let keys = servers.as_slice().iter().filter_map(|server| match &server.key {
        Some(KeySource::File(path)) => Some(path.as_path()),
        Some(_) | None => None,
    });
    let private: Vec<PathBuf> = keys.chain(state).map(Path::to_owned).collect();

    let pool = host::check::start(interpreter, languages, run.isolation())?;
    // The evaluation worker prints any warning.
    host::check::prove(&pool, languages, run.isolation(), &private).await?;
    Ok(())
}

/// Whether the evaluation worker might start without one of these installed languages. The run would then wait for ever.
pub(crate) fn worker_may_lack(languages: &[Language]) -> bool {
    languages.iter().copied().any(roundhouse_judge::needs_namespaces)
}

/// Proves as much as is known without the problems, which may still need another language or environment.
pub(crate) async fn before_download(
    run: LocalRun<'_>,
    inputs: &RunInputs,
    servers: &ModelServers,
) -> anyhow::Result<()> {
    let session = inputs.choices_before_download(&run.request.options);
    if !deferred::needs_sandbox(run.request.stages, &session) {
        return Ok(());
    }

    let interpreter = interpreter::find(run.machine().host.python.as_deref())?;
    let language = run.request.options.language.unwrap_or(Language::Python3);
    let state = run.machine().data_dir.as_deref();

    prove(run, &interpreter, &[language], servers, state)
        .await
        .inspect_err(|_| deferred::explain_sandbox(run.request.stages, &session))
}
