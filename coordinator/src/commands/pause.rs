//! `coordinator pause RUN`: lets running jobs finish and starts no new ones.

use std::process::ExitCode;

use clap::Args;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::wire::v1;
use roundhouse_text::run_id::brief;

use crate::client::own_experiment::{OwnExperiment, Target, print_changed};
use crate::client::owner::user_name;
use crate::client::run_status::{already_over, state};
use crate::client::seen::SeenRun;
use crate::client::{ControlPlaneClient, CoordinatorConnection};
use crate::console::exit_code::nothing_to_do;
use crate::console::messages::{hint, note, notice};
use crate::flags::run_at::{RUN_OR_EXPERIMENT, RunAt};

/// Arguments of `coordinator pause`.
#[derive(Debug, Args)]
#[command(mut_arg("run", |run| run.help(RUN_OR_EXPERIMENT)))]
pub struct PauseArgs {
    /// Reason to show in `status` and in the run's reports
    #[arg(long, value_name = "TEXT", default_value = "")]
    pub reason: String,
    #[command(flatten)]
    of: RunAt,
}

/// Pauses the run, unless it is already paused or has ended.
pub async fn run(args: &PauseArgs) -> anyhow::Result<ExitCode> {
    let client = CoordinatorConnection::new(&args.of.at.options())?;
    let before = match Target::find(&client, &args.of.run).await? {
        Target::Run(run) => run,
        Target::Experiment(experiment) => return pause_all(&client, &experiment, args).await,
    };

    let after = pause(&client, &before, args).await?;
    args.of.print(&after)?;
    if after.pauses_comparison() {
        notice!(
            "its comparison gets no further stages or repeats for now; any other run that has started still finishes"
        );
    } else if after.state.is_over() {
        return Ok(already_over(&after));
    }

    client.hint_next_step(&after).await;
    if before.pause.is_some() {
        return Ok(nothing_to_do(format!("the run is already {}", state(&before))));
    }

    if after.state == RunState::Active {
        let jobs = counted(after.jobs_leased_n, "running job");
        let status = client.command(&format!("status {}", brief(after.run)));
        note!("waiting for {jobs} to finish; see the progress with `{status}`");
    }
    Ok(ExitCode::SUCCESS)
}

async fn pause(client: &CoordinatorConnection, run: &SeenRun, args: &PauseArgs) -> anyhow::Result<SeenRun> {
    let request = v1::PauseRequest {
        run: run.run.into(),
        pause: Some(v1::Pause {
            by: user_name().unwrap_or_else(|| "an unknown user".to_owned()),
            reason: args.reason.clone(),
        }),
    };
    Ok(SeenRun::try_from(
        client.call(ControlPlaneClient::pause, request).await?,
    )?)
}

async fn pause_all(
    client: &CoordinatorConnection,
    experiment: &OwnExperiment<'_>,
    args: &PauseArgs,
) -> anyhow::Result<ExitCode> {
    let goes_on = |run: &SeenRun| run.may_spend() && run.pause.is_none() && !run.pauses_comparison();
    let paused = experiment
        .change(goes_on, async |run| pause(client, run, args).await)
        .await?;
    print_changed(args.of.json, &paused)?;
    if paused.is_empty() {
        return Ok(experiment.nothing_to("pause"));
    }

    note!("running jobs finish, and nothing else starts");
    hint!("resume the experiment with `{}`", experiment.command("resume"));
    Ok(ExitCode::SUCCESS)
}
