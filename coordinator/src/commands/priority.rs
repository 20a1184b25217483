//! `coordinator priority RUN N`: sets the priority of a run relative to other runs.

use std::process::ExitCode;

use clap::Args;
use roundhouse_proto::wire::v1;

use crate::client::ControlPlaneClient;
use crate::client::find::LastRun;
use crate::client::run_status::already_over;
use crate::client::seen::SeenRun;
use crate::console::table::print_json_or;
use crate::flags::priority::priority;
use crate::flags::run_at::RunAt;

/// Arguments of `coordinator priority`.
#[derive(Debug, Args)]
pub struct PriorityArgs {
    #[command(flatten)]
    of: RunAt,
    /// The new priority, from -100 to 100
    ///
    /// Runs with a higher priority are scheduled first, and runs with equal priority share the slots.
    #[arg(value_name = "N", value_parser = priority(), allow_negative_numbers = true)]
    pub priority: i8,
}

/// Sets the priority. Running jobs are not affected.
pub async fn run(args: &PriorityArgs) -> anyhow::Result<ExitCode> {
    let (client, before) = args.of.find(LastRun::Own).await?;
    let request = v1::SetPriorityRequest {
        run: before.run.into(),
        priority: args.priority.into(),
    };
    let after = SeenRun::try_from(client.call(ControlPlaneClient::set_priority, request).await?)?;

    let text = format!("{} {}\n", after.run, after.priority);
    print_json_or(args.of.json, &after, &text)?;
    if after.state.is_over() && !after.is_in_open_comparison() {
        return Ok(already_over(&after));
    }
    Ok(ExitCode::SUCCESS)
}
