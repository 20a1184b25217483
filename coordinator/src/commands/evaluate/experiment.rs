//! `evaluate --run` with the directory of an experiment.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use roundhouse_core::run::ReportLanguage;
use roundhouse_results::analysis::saved_figures::RunFigures;
use roundhouse_storage::data_dir::STATE_DIR;

use crate::console::exit_code::{self, INCOMPLETE, INTERRUPTED, NOTHING_TO_DO};
use crate::console::messages::{hint, notice, warning};
use crate::execute::local::is_incomplete;
use crate::request::RunRequest;
use crate::request::machine::Machine;
use crate::saved;
use crate::saved::comparison::print_table;
use crate::saved::runs::superseded::is_superseded;

/// Lists the current runs below `dir`, sorted by name. There are none if `dir` is itself a run.
pub(super) fn run_dirs(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if dir.join(STATE_DIR).exists() {
        return Ok(Vec::new());
    }

    let mut run_dirs = Vec::new();
    for run in saved::runs::find(&[dir.to_owned()]).into_iter().rev() {
        if run.path != dir && !is_superseded(&run.path)? {
            run_dirs.push(run.path);
        }
    }
    Ok(run_dirs)
}

/// Returns `request` for each of `run_dirs`, or by itself if there are none.
pub(super) fn requests(mut request: RunRequest<Machine>, run_dirs: &[PathBuf]) -> Vec<RunRequest<Machine>> {
    if run_dirs.is_empty() {
        return vec![request];
    }

    // `conclude` checks the scores, including those of runs that have ended earlier.
    request.fail_under = None;
    request.options.given_flags.remove("fail-under");

    let mut requests = vec![request; run_dirs.len()];
    for (request, dir) in requests.iter_mut().zip(run_dirs) {
        request.continue_in(dir.clone());
    }
    requests
}

/// Prints the table of the runs, which have ended with `code`. Returns the command's exit code.
pub(super) fn conclude(
    run_dirs: &[PathBuf],
    mut code: ExitCode,
    lang: ReportLanguage,
    fail_under: Option<f64>,
) -> anyhow::Result<ExitCode> {
    if code == INTERRUPTED.into() {
        hint!("to continue all runs, repeat the command");
        return Ok(code);
    }

    let printed = print_table(run_dirs, lang);
    if code == ExitCode::SUCCESS || code == NOTHING_TO_DO.into() {
        code = check_errors(run_dirs)?;
    }
    if code == ExitCode::SUCCESS {
        printed?;
        return check_scores(run_dirs, fail_under);
    }

    // The runs' own failure decides the exit code.
    if let Err(error) = printed {
        warning!("{error:#}");
    }
    Ok(code)
}

/// Looks for runs that have ended with errors earlier, and so had nothing to do.
fn check_errors(run_dirs: &[PathBuf]) -> anyhow::Result<ExitCode> {
    let mut code = ExitCode::SUCCESS;
    for dir in run_dirs {
        if is_incomplete(dir)? {
            notice!("`{}` is incomplete", dir.display());
            code = INCOMPLETE.into();
        }
    }
    Ok(code)
}

/// Applies `--fail-under` to the lowest score.
fn check_scores(run_dirs: &[PathBuf], fail_under: Option<f64>) -> anyhow::Result<ExitCode> {
    if fail_under.is_none() {
        return Ok(ExitCode::SUCCESS);
    }

    let mut scores = Vec::new();
    for dir in run_dirs {
        let results = RunFigures::from_summary(&saved::runs::read_summary(dir)?)?;
        scores.extend(results.figures.pass_at_1().rate);
    }

    let lowest = scores.into_iter().reduce(f64::min);
    Ok(exit_code::for_run(None, lowest, fail_under))
}
