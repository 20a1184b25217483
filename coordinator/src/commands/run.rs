//! `coordinator run`: runs a benchmark or an experiment on this machine, from the problems to the report.

use std::path::Path;
use std::process::ExitCode;

use crate::console::messages::{hint, warning};
use crate::console::verbosity;
use crate::execute::local;
use crate::flags::config::FlagValues;
use crate::flags::experiment::Experiment;
use crate::flags::run::RunArgs;
use crate::host::check::{GENERATE_ONLY_HINT, refusal_in};
use crate::request::{Approval, LocalExperiment, LocalRequest, Reuse};
use crate::run_search::one_run;

/// Starts or continues the runs, and follows them to their end. `typed` has the flags on the command line.
pub fn run(args: &RunArgs, typed: &FlagValues) -> anyhow::Result<ExitCode> {
    let request = request(args, typed)?;

    local::execute(&request).map_err(|error| match refusal_in(&error) {
        Some(refusal) if !args.generate_only => refusal.clone().hint(GENERATE_ONLY_HINT).into(),
        Some(_) | None => error,
    })
}

fn request(args: &RunArgs, typed: &FlagValues) -> anyhow::Result<LocalRequest> {
    let approval = if args.dry_run {
        Approval::DryRun
    } else if args.confirm_cost {
        Approval::Ask
    } else {
        Approval::Given
    };
    if !args.is_experiment() {
        if args.new {
            warning!("`--new` has no effect, because a run outside an experiment is always new");
        }

        let args = RunArgs {
            resume: args.resume.as_deref().map(one_run).transpose()?,
            ..args.clone()
        };
        return Ok(LocalRequest {
            runs: vec![args.into_request(None).with_flags(typed)],
            experiment: None,
            approval,
        });
    }

    verbosity::begin_experiment();
    let Experiment { name, runs, flags } = Experiment::for_command(args, &args.spec, &args.config, typed)?;
    let experiment = LocalExperiment {
        dir: runs[0].output_dir.join(args.name.as_ref().unwrap_or(&name)),
        reuse: if args.new {
            Reuse::Nothing
        } else {
            Reuse::StoredRuns
        },
        command: args.config.continuing_command("run", typed),
    };

    let serve_dir = serve_directory(args, typed);
    let runs: Vec<_> = runs
        .into_iter()
        .zip(&flags)
        .map(|(run, flags)| run.into_request(serve_dir).with_flags(flags))
        .collect();
    if args.new && runs.iter().any(|run| run.place.endpoints.answers.is_some()) {
        warning!("`--new` repeats the answers in the cache of `--answers`, instead of asking the model");
        hint!("for new answers, leave out `--answers`, or choose another `--answers-id`");
    }
    if typed.contains_key("model")
        && !typed.contains_key("serve")
        && runs.iter().any(|run| run.place.serves_fixed_model())
    {
        warning!(
            "the file's `serve` has no `{{model}}`, so `--model` does not choose the model that it starts"
        );
    }

    Ok(LocalRequest {
        runs,
        experiment: Some(experiment),
        approval,
    })
}

/// Returns the experiment file's directory, if the command of `--serve` is that file's. Its paths start there.
fn serve_directory<'a>(args: &'a RunArgs, typed: &FlagValues) -> Option<&'a Path> {
    if typed.contains_key("serve") {
        return None;
    }

    let directory = args.config.config.as_deref()?.parent()?;
    (!directory.as_os_str().is_empty()).then_some(directory)
}
