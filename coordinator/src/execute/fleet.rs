//! Carries out a request on a coordinator's workers.
//!
//! The client reads the problems, uploads the blobs and the specification, and then submits each run. A repeated
//! command finds its runs by their fingerprints, even if a response was lost. The runs of an experiment take place at
//! the same time, and the coordinator keeps them within one budget.
//!
//! This file chooses the mode of `submit`. The work is done in [`plan`], [`submit`], `watch` and [`mod@drive`], each of which
//! uses only those before it. `model_check` serves all of them.

pub mod drive;
mod model_check;
pub mod plan;
pub mod submit;
mod watch;

use std::process::ExitCode;

use roundhouse_core::limits::pricing::RunBudget;
use roundhouse_proto::shell::shell_word;
use roundhouse_text::run_id::brief;

use self::drive::client::FleetBackEnd;
use self::drive::facts;
use self::plan::{FleetPlan, PlannedFleetRun, RunPreparer, method_copies};
use self::submit::{Submitter, handover, open_replaced_runs, upload};
use super::experiment::announcing;
use super::experiment::bill::ExperimentBill;
use super::experiment::drive;
use super::experiment::ending::{Ending, has_only_crashed};
use super::planned::describe_steps;
use super::tally::Tally;
use crate::client::CoordinatorConnection;
use crate::client::stored_runs::SubmitOutput;
use crate::console::language;
use crate::console::messages::{note, notice, print_repeats, suggestion};
use crate::console::table::{print, print_json_or};
use crate::console::verbosity;
use crate::console::{TitleMethod, print_header};
use crate::data::problem_cache::ProblemCache;
use crate::plan::Action;
use crate::request::{FleetOutput, FleetRequest, Reuse, RunPurpose};
use crate::saved::comparison::print_table;

/// Submits the runs of `request`, or finds them again, and follows them if it asks for that.
///
/// # Errors
/// Fails if a run is invalid, or if the coordinator rejects it or cannot be reached.
pub async fn execute(client: &CoordinatorConnection, request: &FleetRequest) -> anyhow::Result<ExitCode> {
    if request.output == FleetOutput::Follow {
        verbosity::follow_runs();
        language::apply(request.runs.first().and_then(|run| run.options.lang));
    }

    let cache = &ProblemCache::default();
    let mut preparer = RunPreparer::new(client, request, cache).await?;
    let plan = preparer.plan()?;
    let listed = preparer.into_listed_runs();
    if request.output == FleetOutput::Estimate {
        print_estimate(client, request, &plan.runs).await?;
        return Ok(ExitCode::SUCCESS);
    }

    let submitter = Submitter::new(client, request, &plan.runs, listed).await?;
    let is_handed_over = !plan.baselines.is_empty();
    let waits = request.output == FleetOutput::Follow;
    if !request.is_experiment && request.runs.len() > 1 {
        judge_sample_files(submitter, plan).await
    } else if !request.is_experiment {
        submit_single_run(submitter, plan).await
    } else if is_handed_over && waits {
        hand_over_and_watch(submitter, plan).await
    } else if is_handed_over {
        hand_over_and_leave(submitter, plan).await
    } else if waits {
        drive_from_client(submitter, plan).await
    } else {
        submit_all_and_leave(submitter, plan).await
    }
}

/// Submits the one run of a request that is no experiment, and follows it or says where to find it.
async fn submit_single_run(mut submitter: Submitter<'_>, mut plan: FleetPlan) -> anyhow::Result<ExitCode> {
    let Submitter { client, request, .. } = submitter;
    let output = submitter.submit(&mut plan.runs[0]).await?;

    let known = if output.repeated {
        client.run(output.run).await?
    } else {
        None
    };
    if let Some(known) = &known {
        upload::explain_repeated(client, &request.runs[0], known).await;
    }
    if request.output == FleetOutput::Follow {
        let spec = &plan.runs[0].setup.built.spec;
        let followed = watch::run::follow(client, request, spec, RunPurpose::Measured).await?;
        if followed.end.is_some() {
            review_files(client, &plan.runs).await;
        }
        return Ok(followed.code);
    }

    let text = format!("{}\n{}\n", output.run, output.dir);
    print_json_or(request.output == FleetOutput::Json, &output, &text)?;

    let id = brief(output.run);
    let fetch = client.command(&format!("fetch {id}"));
    if known.is_some_and(|known| known.state.is_at_rest()) {
        suggestion!("download its files with `{fetch}`");
    } else {
        suggestion!(
            "see its progress with `{}`, or follow it by repeating this command with `--wait`; download its \
             files with `{fetch}`",
            client.command(&format!("status {id}"))
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Submits a run for each samples file, follows them in order, and ends with their table.
async fn judge_sample_files(mut submitter: Submitter<'_>, mut plan: FleetPlan) -> anyhow::Result<ExitCode> {
    let Submitter { client, request, .. } = submitter;
    for run in &mut plan.runs {
        submitter.submit(run).await?;
    }

    let follower = watch::ExperimentFollower::new(client, request, &plan.runs)?;
    let mut tally = Tally::default();
    let mut results = Vec::new();
    for (index, run) in plan.runs.iter().enumerate() {
        let spec = &run.setup.built.spec;
        verbosity::turn_to_run(Some((index + 1, plan.runs.len())));
        print_header(spec.lang, spec.data_set.title(), TitleMethod::from_spec(spec));

        tally.add(index, follower.follow_and_download(spec).await?.code);
        if tally.is_interrupted() {
            notice!("the later runs continue in the background too");
            return Ok(tally.exit_code());
        }
        results.push(follower.results_dir(spec.run));
    }

    verbosity::turn_to_run(None);
    print_repeats();
    print_table(&results, request.runs[0].options.lang.unwrap_or_default())?;
    Ok(tally.exit_code())
}

/// Leaves a comparison to the coordinator, and shows it until its conclusion.
async fn hand_over_and_watch(mut submitter: Submitter<'_>, mut plan: FleetPlan) -> anyhow::Result<ExitCode> {
    let earlier_bill = announce(&submitter, &plan).await?;
    let handover = handover::submit(&mut submitter, &mut plan).await?;

    let back_end = FleetBackEnd::new(submitter, &plan.runs)?;
    let has_only_crashed = || has_only_crashed(&back_end, &plan);
    let tally = watch::comparison::watch(&back_end.follower, &plan, &handover, &has_only_crashed).await?;
    print_ending(&back_end, plan, &tally, earlier_bill).await
}

/// Leaves a comparison to the coordinator, and says where to find it.
async fn hand_over_and_leave(mut submitter: Submitter<'_>, mut plan: FleetPlan) -> anyhow::Result<ExitCode> {
    let handover = handover::submit(&mut submitter, &mut plan).await?;
    handover.explain();
    print_experiment(&submitter, &plan.runs).await
}

/// Submits each run of an experiment when its turn comes, and follows it.
async fn drive_from_client(submitter: Submitter<'_>, mut plan: FleetPlan) -> anyhow::Result<ExitCode> {
    let earlier_bill = announce(&submitter, &plan).await?;
    let command = &submitter.request.command;

    let mut back_end = FleetBackEnd::new(submitter, &plan.runs)?;
    let tally = drive(&mut back_end, &mut plan, command)?;
    print_ending(&back_end, plan, &tally, earlier_bill).await
}

/// Submits all runs of an experiment at once, since no driver is going to start them in order.
async fn submit_all_and_leave(mut submitter: Submitter<'_>, mut plan: FleetPlan) -> anyhow::Result<ExitCode> {
    for run in &mut plan.runs {
        submitter.submit(run).await?;
    }

    submitter.note_joined_budget().await?;
    print_experiment(&submitter, &plan.runs).await
}

/// Prints the plan of an experiment, and returns what its runs have paid so far.
async fn announce(submitter: &Submitter<'_>, plan: &FleetPlan) -> anyhow::Result<ExperimentBill> {
    let name = &submitter.request.subdirectory;
    announcing::plan(name, &plan.runs);
    facts::bill(submitter.client, name).await
}

/// Prints the table, the bill and the conclusion of a followed experiment, and returns the exit code.
async fn print_ending(
    back_end: &FleetBackEnd<'_>,
    plan: FleetPlan,
    tally: &Tally,
    earlier_bill: ExperimentBill,
) -> anyhow::Result<ExitCode> {
    let FleetBackEnd { client, request, .. } = *back_end;
    if !tally.is_interrupted() {
        review_files(client, &plan.runs).await;

        if verbosity::is_on_screen() && !has_only_crashed(back_end, &plan) {
            let fetch = client.command(&format!("fetch {}", shell_word(&request.subdirectory)));
            note!("`{fetch}` downloads the runs");
        }
    }

    let stopping_budget = if tally.is_interrupted() || tally.unfinished().is_empty() {
        RunBudget::default()
    } else {
        let planned: Vec<_> = plan.runs.iter().map(|run| run.setup.built.spec.run).collect();
        facts::stopping_budget(client, &request.subdirectory, &planned).await?
    };
    let ending = Ending {
        command: &request.command,
        dir: None,
        answers: None,
        stopping_budget,
        earlier_bill: Some(earlier_bill),
    };
    ending.print(back_end, &plan, tally)
}

/// Prints the warnings that show only once the runs have read their files, and that are no caveats.
async fn review_files(client: &CoordinatorConnection, runs: &[PlannedFleetRun]) {
    for run in runs {
        // This fails for a run that has not started, which knows no file.
        let own = run.request.options.method.file();
        let _ = method_copies::review_afterwards(client, &run.setup.built.spec, &run.step, own).await;
    }
}

/// Prints what the command would do without `--dry-run`.
async fn print_estimate(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    runs: &[PlannedFleetRun],
) -> anyhow::Result<()> {
    if !request.is_experiment {
        return print(&runs[0].describe());
    }

    if request.reuse == Reuse::Nothing {
        let first = &runs[0].setup.built.spec;
        for run in open_replaced_runs(client, &request.subdirectory, first).await? {
            notice!("`--new` would cancel run {}", brief(run));
        }
    }
    print(&describe_steps(runs))
}

/// Prints the ids and directories of an experiment's runs, and names those that the command has not set to work.
async fn print_experiment(submitter: &Submitter<'_>, runs: &[PlannedFleetRun]) -> anyhow::Result<ExitCode> {
    let Submitter { client, request, .. } = submitter;
    for run in runs {
        let name = &run.step.run.name;
        let stored = client.existing_run(run.setup.built.spec.run).await?;

        if matches!(run.step.action, Action::Finished) {
            note!("run {name} is already complete, and makes no call");
        } else if stored.is_stopped_by_user() && !stored.pauses_comparison() {
            notice!("run {name} stays {}", stored.as_str());
            client.hint_next_step(&stored).await;
        }
    }

    let outputs: Vec<&SubmitOutput> = runs.iter().flat_map(|run| &run.setup.submitted).collect();
    let text: String = outputs
        .iter()
        .map(|output| format!("{} {}\n", output.run, output.dir))
        .collect();

    print_json_or(request.output == FleetOutput::Json, &outputs, &text)?;
    let without_new = match request.reuse {
        Reuse::StoredRuns => "",
        Reuse::Nothing => " and without `--new`",
    };
    suggestion!("repeat this command with `--wait`{without_new} to follow the runs and print their table");
    Ok(ExitCode::SUCCESS)
}
