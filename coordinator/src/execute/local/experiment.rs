//! An experiment in a directory of this machine: locks it, plans its runs, and hands them to the driver.

mod back_end;
mod budget;
mod method_writes;
mod open_runs;
mod overlap;
mod planning;
mod task;

use std::fs::{self, File};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};

use self::back_end::LocalBackEnd;
use self::budget::ExperimentBudget;
use self::method_writes::MethodWrites;
use self::planning::DirectoryPlanner;
use super::preview;
use crate::console::messages::printing;
use crate::execute::experiment::back_end::BackEnd as _;
use crate::execute::experiment::ending::Ending;
use crate::execute::experiment::{announcing, drive};
use crate::execute::planned::describe_steps;
use crate::request::machine::Machine;
use crate::request::{Approval, LocalExperiment, RunRequest};
use crate::saved::runs::superseded;

/// Carries out the experiment. It must have at least one run.
pub(super) fn execute(
    experiment: &LocalExperiment,
    runs: Vec<RunRequest<Machine>>,
    approval: Approval,
) -> anyhow::Result<ExitCode> {
    let LocalExperiment { dir, command, reuse } = experiment;
    // The stored runs must not change between planning and performing the steps.
    let early_lock = if dir.exists() && approval != Approval::DryRun {
        Some(lock(dir)?)
    } else {
        None
    };

    let mut planner = DirectoryPlanner::read(dir, approval, *reuse)?;
    let mut plan = planner.plan(runs)?;
    let budget = ExperimentBudget::new(dir, &plan.runs)?;

    if !preview::is_approved(approval, || describe_steps(&plan.runs))? {
        if approval == Approval::DryRun {
            printing(|messages| plan.warn_of_earlier_protocols(dir, messages));
        }
        return Ok(ExitCode::SUCCESS);
    }

    let _lock = match early_lock {
        Some(file) => file,
        None => lock(dir)?,
    };
    let server = std::mem::take(&mut planner.server);
    superseded::save(dir, &planner.into_superseded())?;

    let mut back_end = LocalBackEnd {
        experiment,
        approval,
        budget,
        server,
        has_several_runs: plan.runs.len() > 1,
        open: None,
        writes: MethodWrites::from_stored(dir, &plan.runs)?,
        previous: None,
    };
    // A store that cannot be opened fails when its turn comes.
    let earlier_bill = back_end.bill().ok();
    announcing::plan(&dir.file_name().unwrap_or_default().to_string_lossy(), &plan.runs);
    let tally = drive(&mut back_end, &mut plan, command)?;
    back_end.stop_server();

    let ending = Ending {
        command,
        dir: Some(dir),
        answers: plan.runs[0].request.place.endpoints.answers.as_deref(),
        stopping_budget: back_end.budget.stopping,
        earlier_bill,
    };
    ending.print(&back_end, &plan, &tally)
}

/// Creates the experiment's directory, and keeps other processes from running the same experiment.
fn lock(dir: &Path) -> anyhow::Result<File> {
    let file = fs::create_dir_all(dir)
        .and_then(|()| File::open(dir))
        .with_context(|| format!("create the directory `{}`", dir.display()))?;

    // On a file system without locks, the lock on each run's state still keeps two processes apart.
    if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
        bail!("another process is running the experiment in `{}`", dir.display());
    }
    Ok(file)
}
