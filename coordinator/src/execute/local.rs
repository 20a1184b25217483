//! Carries out a request on this machine, with a server in this process and workers as child processes.
//!
//! Each run has its own state, model servers and Python environment. In an experiment, the next run takes the slots that
//! the earlier ones no longer need.
//!
//! `experiment` is the driver's back end, `sample_files` judges several files, and `perform` carries out one run. They use the other parts: `model`, `host`,
//! `stored`, `answers` and `sharing`.

mod answers;
mod experiment;
mod host;
mod model;
mod perform;
mod preview;
mod run;
mod sample_files;
mod sharing;
mod stored;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use roundhouse_core::views::status::RunState;

use self::model::{checkpoints, served};
use self::perform::perform;
pub use self::perform::{ParentProcess, host_benchmark};
use self::run::LocalRun;
pub use self::sample_files::judge_each;
use self::stored::{directory, new_rules};
use super::tally::Tally;
use crate::console::exit_code::nothing_to_do;
use crate::console::signals::exit_on_unawaited_signal;
use crate::console::{language, messages, verbosity};
use crate::data::problem_cache::ProblemCache;
use crate::host::check::refusal_in;
use crate::request::machine::Machine;
use crate::request::{Approval, LocalRequest, RunRequest};

/// Starts or continues the runs of `request`, and follows them to their end.
///
/// # Errors
/// Fails if a run is invalid, if this host cannot judge, or if the only run cannot continue.
pub fn execute(request: &LocalRequest) -> anyhow::Result<ExitCode> {
    if request.approval == Approval::Given {
        verbosity::follow_runs();
    }
    if request.approval != Approval::DryRun {
        language::apply(request.runs.first().and_then(|run| run.options.lang));
    }

    let mut runs = checkpoints::expanded(request)?;
    if runs.is_empty() {
        return Ok(nothing_to_do("no checkpoint is finished"));
    }

    let problem_cache = ProblemCache::for_output_dir(&runs[0].place.output_dir);
    let mut sources = BTreeMap::new();
    for run in &mut runs {
        run.place.problem_cache = problem_cache.clone();
        if let Some(method) = run.options.method.file() {
            let source = sources
                .entry(method.path.clone())
                .or_insert_with(|| Arc::new(stored::method_edits::snapshot(method)));
            run.place.method_source = Some(Arc::clone(source));
        }
    }

    match (&request.experiment, &runs[..]) {
        (Some(experiment), _) => experiment::execute(experiment, runs, request.approval),
        (None, [run]) => perform_alone(run, request.approval),
        (None, _) => perform_each(&runs, request.approval),
    }
}

/// Whether the run in `run_dir` has ended with errors.
pub(crate) fn is_incomplete(run_dir: &Path) -> anyhow::Result<bool> {
    let status = directory::read_status(run_dir)?;
    Ok(status.is_some_and(|status| matches!(status.state, RunState::Incomplete { .. })))
}

/// Performs a run that has no stored runs to be compared with. It needs no plan, so its problems are read only once.
fn perform_alone(request: &RunRequest<Machine>, approval: Approval) -> anyhow::Result<ExitCode> {
    let server = served::server_for(request)?;
    if server.is_some() {
        exit_on_unawaited_signal().context("listen for Ctrl-C")?;
    }
    perform(LocalRun::new(request, approval, server.as_ref()))
}

/// Continues the stored runs that the user has named, one after another.
fn perform_each(runs: &[RunRequest<Machine>], approval: Approval) -> anyhow::Result<ExitCode> {
    new_rules::check_all(runs)?;

    let mut tally = Tally::default();
    for (index, run) in runs.iter().enumerate() {
        verbosity::turn_to_run(Some((index + 1, runs.len())));
        match perform_alone(run, approval) {
            Ok(code) => tally.add(index, code),
            Err(error) if refusal_in(&error).is_some() => return Err(error),
            Err(error) => {
                messages::error(&error);
                tally.add_failure(index);
            }
        }
        if tally.is_interrupted() {
            break;
        }
    }

    verbosity::turn_to_run(None);
    Ok(tally.exit_code())
}
