//! Drafts and checks a run like any new one, but then serves it to the parent process, which calls the model itself.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use roundhouse_dataset::benchmark::environment::PythonEnvironment;
use roundhouse_judge::SandboxPool;
use roundhouse_judge::isolation::IsolationDecision;
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_proto::method_files::FileHistory;
use roundhouse_server::earlier_replies::ReplySources;
use roundhouse_worker::commands::judge::listen::{parent_ended, serve_benchmark};
use roundhouse_worker::commands::{cores, io_runtime};
use rustix::process::{Signal, getpid, kill_process};

use super::{NewRun, draft};
use crate::console::messages::{self, in_backticks, note, printing};
use crate::execute::local::host::{interpreter, proof, references};
use crate::execute::local::perform::hosted::HostedRun;
use crate::execute::local::run::LocalRun;
use crate::host::sandboxes;
use crate::request::machine::Machine;
use crate::request::{Approval, RunRequest};
use crate::spec::build::RunDraft;
use crate::spec::environment;
use crate::spec::inputs::RunInputs;
use crate::spec::model_servers::ModelServers;

/// The Python process that a benchmark is served to.
#[derive(Debug)]
pub struct ParentProcess {
    /// Its process id.
    pub id: u32,
    /// Its interpreter, which runs the programs unless the user or the benchmark has another.
    pub python: PathBuf,
    /// The directory through which its judges share the cores.
    pub core_locks: PathBuf,
}

/// Serves the run of `request` until a signal arrives or the parent ends.
///
/// # Errors
/// Fails if the run is invalid, or if this host cannot judge it.
pub fn host_benchmark(request: &RunRequest<Machine>, parent: &ParentProcess) -> anyhow::Result<()> {
    let runtime = io_runtime(cores() as usize).context("start the runtime")?;

    // A signal also ends a download, which blocks this thread.
    let parent_id = parent.id;
    runtime.spawn(async move {
        parent_ended(Some(parent_id)).await;
        kill_process(getpid(), Signal::TERM)
    });

    runtime.block_on(async {
        let run = LocalRun::new(request, Approval::Given, None);
        let (hosted, pool) = prepare(run, parent).await?;
        serve_benchmark(Arc::new(hosted), pool, &parent.core_locks).await
    })
}

async fn prepare(run: LocalRun<'_>, parent: &ParentProcess) -> anyhow::Result<(HostedRun, SandboxPool)> {
    let options = &run.request.options;
    let host = &run.machine().host;
    let new = NewRun {
        run,
        // Like a fleet's model, this one needs no endpoint here.
        inputs: printing(|messages| RunInputs::for_fleet(options, None, messages))?,
        servers: ModelServers::default(),
        sources: None,
        replies: ReplySources::default(),
        history: FileHistory::default(),
    };

    if printing(|messages| new.inputs.check_before_download(options, messages))? {
        let python = interpreter::find(Some(host.python.as_ref().unwrap_or(&parent.python)))?;
        proof::prove(run, &python, options.language.as_slice(), &new.servers, None).await?;
    }
    let problems = printing(|messages| new.inputs.load(options, messages))?;

    let layout = Arc::clone(&problems.loaded.info.layout);
    let environment_id = layout.environment.as_ref().map(PythonEnvironment::id);
    let chosen_python = environment::python(host.python.as_deref(), environment_id.as_deref());
    let python = interpreter::find(Some(chosen_python.as_ref().unwrap_or(&parent.python)))?;
    new.check_environment(Some(&python), &problems)?;

    let draft = draft(run, &new.inputs, &problems)?;
    new.check_host(&python, &draft, layout.usual_packages(draft.language()))
        .await?;

    if layout.checks_references
        && !host.skip_references
        && let Some(failing) = references::failing(&draft, &python, run).await?
        && !failing.is_empty()
    {
        note!(
            "no REPORT.txt is written here; those problems are {}",
            in_backticks(failing)
        );
    }

    let pool = start_sandboxes(run, &python, &draft)?;
    let hosted = HostedRun::new(draft)?;
    printing(|messages| hosted.announce(messages));
    Ok((hosted, pool))
}

fn start_sandboxes(
    run: LocalRun<'_>,
    python: &PythonInstallation,
    draft: &RunDraft<'_>,
) -> anyhow::Result<SandboxPool> {
    let toolchains = Toolchain::find_all(&super::needed_languages(draft));
    let slots = NonZeroUsize::new(draft.eval_workers as usize).unwrap_or(NonZeroUsize::MIN);
    let (pool, admission) = sandboxes::start(python, toolchains, slots, run.isolation())?;

    match admission {
        IsolationDecision::Granted(None) => {}
        IsolationDecision::Granted(Some(warning)) => messages::print(messages::kept(warning.to_string())),
        IsolationDecision::Refused(refusal) => bail!(refusal),
    }
    Ok(pool)
}
