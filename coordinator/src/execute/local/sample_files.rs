//! Judges several samples files, each as a run of its own, and ends with their table.

use std::process::ExitCode;

use anyhow::Context as _;

use super::perform::{check_samples, judge_samples};
use super::run::LocalRun;
use crate::console::messages::{self, in_backticks, notice};
use crate::console::{language, verbosity};
use crate::data::problem_cache::ProblemCache;
use crate::execute::tally::Tally;
use crate::host::check::refusal_in;
use crate::request::machine::Machine;
use crate::request::{Approval, RunRequest};
use crate::saved::comparison::{print_table, shown};

/// Checks the samples of all `requests`, and then judges them in order.
///
/// # Errors
/// Fails if any samples are unusable, or if this host cannot judge.
pub fn judge_each(mut requests: Vec<RunRequest<Machine>>) -> anyhow::Result<ExitCode> {
    let lang = requests[0].options.lang;
    verbosity::follow_runs();
    language::apply(lang);

    let problem_cache = ProblemCache::for_output_dir(&requests[0].place.output_dir);
    for request in &mut requests {
        request.place.problem_cache = problem_cache.clone();
    }
    let runs: Vec<LocalRun<'_>> = requests
        .iter()
        .map(|request| LocalRun::new(request, Approval::Given, None))
        .collect();
    let path_of = |run: &LocalRun<'_>| run.request.samples_path().map(shown).unwrap_or_default();

    for run in &runs {
        check_samples(*run).with_context(|| format!("check `{}`", path_of(run)))?;
    }

    let mut tally = Tally::default();
    let mut run_dirs = Vec::new();
    for (index, run) in runs.iter().enumerate() {
        if tally.is_interrupted() {
            notice!("not judged: {}", in_backticks(runs[index..].iter().map(path_of)));
            break;
        }

        verbosity::turn_to_run(Some((index + 1, runs.len())));
        match judge_samples(*run) {
            Ok(exit) => {
                tally.add(index, exit.code);
                run_dirs.extend(exit.dir);
            }
            Err(error) if refusal_in(&error).is_some() => return Err(error),
            Err(error) => {
                messages::error(&error);
                tally.add_failure(index);
            }
        }
    }

    verbosity::turn_to_run(None);
    messages::print_repeats();
    if !tally.is_interrupted() && !run_dirs.is_empty() {
        print_table(&run_dirs, lang.unwrap_or_default())?;
    }
    Ok(tally.exit_code())
}
