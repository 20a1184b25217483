//! Performs one run: starts it or resumes it, and follows it to its end.

mod foreground;
mod hosted;
mod local_workers;
mod new_run;
mod resumed;
mod trace_follower;

use std::process::ExitCode;

use roundhouse_worker::commands::{cores, io_runtime};
use tokio::runtime::{Builder, Runtime};

pub use self::new_run::hosting::{ParentProcess, host_benchmark};
pub(super) use self::new_run::{RunExit, check_samples};
use super::model::served;
use super::run::LocalRun;
use super::sharing::allocation::RunPhase;
use super::stored::observations;
use crate::client::block_on_with;
use crate::console::backlog;
use crate::console::exit_code::INCOMPLETE;
use crate::console::messages::{hint, note, warning};
use crate::request::AnswerSource;

/// Follows the run to its end. If it stops because its own model server has died, resumes it once that is back.
pub(super) fn perform(run: LocalRun<'_>) -> anyhow::Result<ExitCode> {
    let Some(server) = run.server else {
        return Ok(attempt(run)?.code);
    };
    warn_of_other_command(run);

    // This loop ends because a server is restarted only a few times.
    let mut request = run.request.clone();
    loop {
        let deaths = server.deaths().ok();
        let exit = attempt(LocalRun {
            request: &request,
            ..run
        })?;

        match exit.dir {
            Some(dir) if exit.code == INCOMPLETE.into() && Some(server.deaths()?) != deaths => {
                note!("the model server died during the run, so the run is resumed");
                if let Some(share) = run.share() {
                    share.set_phase(RunPhase::Preparing);
                }
                request.continue_in(dir);
                // The first attempt has printed the warnings about them.
                request.options.given_flags.clear();
            }
            Some(_) | None => return Ok(exit.code),
        }
    }
}

fn attempt(run: LocalRun<'_>) -> anyhow::Result<RunExit> {
    match &run.request.answers {
        AnswerSource::Model => block_on_with(runtime(), new_run::start(run)),
        AnswerSource::Samples(_) => judge_samples(run),
        AnswerSource::StoredRun(dir) => {
            let code = block_on_with(runtime(), resumed::resume(run, dir))?;
            Ok(RunExit {
                code,
                dir: Some(dir.clone()),
            })
        }
    }
}

/// Judges given programs as a new run.
pub(super) fn judge_samples(run: LocalRun<'_>) -> anyhow::Result<RunExit> {
    block_on_with(io_runtime(cores() as usize), new_run::start(run))
}

/// Creates a runtime whose tasks print in their run's turn.
fn runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .enable_all()
        .on_thread_start(backlog::inheritance())
        .build()
}

/// Warns if the run's stored answers came from another command.
fn warn_of_other_command(run: LocalRun<'_>) {
    let run_dir = run.request.stored_run().or(run.source());
    let stored = run_dir
        .and_then(observations::read_spec)
        .filter(served::was_served);
    let command = stored.and_then(|spec| spec.observed.server);

    if command.is_some() && command != served::command_digest(run.machine()) {
        warning!(
            "this run was made with another command for `--serve`, or with that command in another directory"
        );
        hint!("if that is a different model, give it a different name, so that it gets its own run");
    }
}
