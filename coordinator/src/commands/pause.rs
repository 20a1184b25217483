//! `coordinator pause RUN`: lets running jobs finish and starts no new ones.

use std::process::ExitCode;

use clap::Args;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::wire::v1;
use roundhouse_text::run_id::brief;

use crate::client::ControlClient;
use crate::client::owner::user_name;
use crate::client::run_status::{already_over, hint_next_step, state};
use crate::client::seen::SeenRun;
use crate::console::exit_code::nothing_to_do;
use crate::console::messages::{note, notice};
use crate::flags::run_at::RunAt;

/// Arguments of `coordinator pause`.
#[derive(Debug, Args)]
pub struct PauseArgs {
    /// Reason to show in `status` and in the run's reports
    #[arg(long, value_name = "TEXT", default_value = "")]
    pub reason: String,
    #[command(flatten)]
    of: RunAt,
}

/// Pauses the run, unless it is already paused or has ended.
pub async fn run(args: &PauseArgs) -> anyhow::Result<ExitCode> {
    let (client, before) = args.of.find().await?;
    let request = v1::PauseRequest {
        run: before.run.into(),
        pause: Some(v1::Pause {
            by: user_name().unwrap_or_else(|| "an unknown user".to_owned()),
            reason: args.reason.clone(),
        }),
    };
    let after = SeenRun::try_from(client.call(ControlClient::pause, request).await?)?;

    args.of.print(&after)?;
    if after.pauses_comparison() {
        notice!(
            "its comparison gets no further stages or repeats for now; any other run that has started still finishes"
        );
    } else if after.state.is_over() {
        return Ok(already_over(&after));
    }

    hint_next_step(&client, &after);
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
