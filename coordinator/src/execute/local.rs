//! Carries out a request on this machine, with a server in this process and workers as child processes.
//!
//! The runs take turns, each with all cores and with what is left of the budget. Each has its own state, model servers
//! and Python environment.

mod answers;
mod baselines;
mod experiment;
mod host;
mod model;
mod perform;
mod planning;
mod preview;
mod run;
mod spending;
mod stages;
mod stored;

use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use roundhouse_core::views::status::RunState;

use self::experiment::OpenExperiment;
use self::model::checkpoints;
use self::model::served::CurrentServer;
use self::perform::perform;
pub use self::perform::{ParentProcess, host_benchmark};
use self::planning::PlannedRun;
use self::run::LocalRun;
use self::stored::{directory, new_rules};
use crate::console::exit_code::{INCOMPLETE, INTERRUPTED, NOTHING_TO_DO, nothing_to_do};
use crate::console::messages::{self, note};
use crate::console::signals::exit_on_unawaited_signal;
use crate::console::verbosity;
use crate::host_check::refusal_in;
use crate::problem_cache::ProblemCache;
use crate::request::machine::Machine;
use crate::request::{Approval, LocalRequest, RunRequest};

/// Starts or continues the runs of `request`, and follows them to their end.
///
/// # Errors
/// Fails if a run is invalid, if this host cannot judge, or if the only run cannot continue.
pub fn execute(request: &LocalRequest) -> anyhow::Result<ExitCode> {
    let mut runs = checkpoints::expanded(request)?;
    if runs.is_empty() {
        return Ok(nothing_to_do("no checkpoint is finished"));
    }

    let problem_cache = ProblemCache::for_output_dir(&runs[0].place.output_dir);
    for run in &mut runs {
        run.place.problem_cache = problem_cache.clone();
    }

    let Some(experiment) = &request.experiment else {
        if runs.len() > 1 {
            new_rules::check_all(&runs)?;
        }

        // There are no stored runs to compare with, so the problems are read only when their run begins.
        let turns: Vec<Turn<'_>> = runs
            .iter()
            .map(|run| Turn::Alone(run, request.approval))
            .collect();
        return Ok(take_turns(&turns, &mut CurrentServer::default())?.exit_code());
    };

    // Plan every run first, so that a mistake in the last one shows before the first one has cost anything.
    let mut experiment = OpenExperiment::plan(experiment, runs, request.approval)?;
    if !experiment.is_approved(request.approval)? {
        return Ok(ExitCode::SUCCESS);
    }
    experiment.begin()?;

    let turns: Vec<Turn<'_>> = experiment
        .in_order()
        .into_iter()
        .map(|run| Turn::Planned(run, &experiment))
        .collect();
    let mut server = CurrentServer::default();
    let mut tally = take_turns(&turns, &mut server)?;
    experiment.draw_later_stages(&mut server, &mut tally);
    drop(server);
    if tally.is_interrupted() {
        return Ok(tally.last_code);
    }

    experiment.conclude(tally.unfinished + tally.failed, tally.turns)?;
    Ok(tally.combined_code())
}

/// Whether the run in `run_dir` has ended with errors.
pub(crate) fn is_incomplete(run_dir: &Path) -> anyhow::Result<bool> {
    let status = directory::read_status(run_dir)?;
    Ok(status.is_some_and(|status| matches!(status.state, RunState::Incomplete { .. })))
}

/// One run of the command.
enum Turn<'a> {
    Alone(&'a RunRequest<Machine>, Approval),
    Planned(&'a PlannedRun, &'a OpenExperiment<'a>),
}

/// How the turns have ended.
#[derive(Default)]
struct Tally {
    turns: usize,
    /// The runs that have stopped without all their verdicts.
    unfinished: usize,
    /// The runs that could not start or continue.
    failed: usize,
    last_code: ExitCode,
}

/// Performs the runs one after another, until the user interrupts.
fn take_turns<'a>(turns: &[Turn<'a>], server: &mut CurrentServer<'a>) -> anyhow::Result<Tally> {
    let mut tally = Tally::default();

    for (number, turn) in (1..).zip(turns) {
        verbosity::turn_to_run(Some((number, turns.len())));
        let ended = match turn {
            Turn::Alone(request, approval) => {
                let server = server.switch_to(request)?;
                if server.is_some() {
                    exit_on_unawaited_signal().context("listen for Ctrl-C")?;
                }
                perform(LocalRun::new(request, *approval, server))
            }
            Turn::Planned(planned, experiment) if experiment.is_useless_baseline(planned)? => {
                messages::notice!("{}", messages::BASELINE_SKIPPED);
                Ok(INCOMPLETE.into())
            }
            Turn::Planned(planned, experiment) => {
                let server = server.switch_to(&planned.request)?;
                if verbosity::prints_whole_runs() {
                    note!("run {number} of {}: `{}`", turns.len(), planned.step.run.name);
                }
                experiment.perform(planned, server)
            }
        };

        match ended {
            Ok(code) => tally.add(code),
            // One unreachable model must not keep the others from running.
            Err(error) if turns.len() > 1 && refusal_in(&error).is_none() => {
                messages::error(&error);
                tally.add_failure();
            }
            Err(error) => return Err(error),
        }
        if tally.is_interrupted() {
            break;
        }
    }

    verbosity::turn_to_run(None);
    Ok(tally)
}

impl Tally {
    fn add(&mut self, code: ExitCode) {
        self.turns += 1;
        self.last_code = code;
        if code != ExitCode::SUCCESS && code != NOTHING_TO_DO.into() {
            self.unfinished += 1;
        }
    }

    fn add_failure(&mut self) {
        self.turns += 1;
        self.failed += 1;
    }

    fn is_interrupted(&self) -> bool {
        self.last_code == INTERRUPTED.into()
    }

    /// Returns the run's own exit code if there was only one, or if it was interrupted.
    fn exit_code(&self) -> ExitCode {
        if self.turns == 1 || self.is_interrupted() {
            self.last_code
        } else {
            self.combined_code()
        }
    }

    fn combined_code(&self) -> ExitCode {
        if self.failed > 0 {
            ExitCode::FAILURE
        } else if self.unfinished > 0 {
            INCOMPLETE.into()
        } else {
            ExitCode::SUCCESS
        }
    }
}
