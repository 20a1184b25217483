//! `coordinator cancel RUN`: cancels a run; finished results are kept.

use std::process::ExitCode;

use clap::Args;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::amounts::plural;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::access::CoordinatorArgs;
use roundhouse_text::run_id::brief;

use crate::client::find::find;
use crate::client::listing::RunScope;
use crate::client::run_status::{hint_next_step, note_other_comparisons};
use crate::client::seen::SeenRun;
use crate::client::table::print;
use crate::client::{ControlClient, CoordinatorConnection};
use crate::console::exit_code::nothing_to_do;
use crate::console::messages::{note, notice};

/// Arguments of `coordinator cancel`.
#[derive(Debug, Args)]
pub struct CancelArgs {
    /// The run: an id, an id prefix, a run directory, or `last`
    #[arg(value_name = "RUN")]
    pub run: String,
    /// Reason to show in the run's reports
    #[arg(long, value_name = "TEXT", default_value = "on request")]
    pub reason: String,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Cancels the run, unless it has already ended, and stops its comparison.
pub async fn run(args: &CancelArgs) -> anyhow::Result<ExitCode> {
    let client = CoordinatorConnection::new(&args.at.options())?;
    let before = find(&client, &args.run).await?;

    let request = v1::CancelRequest {
        run: before.run.into(),
        reason: args.reason.clone(),
    };
    let after = SeenRun::try_from(client.call(ControlClient::cancel, request).await?)?;
    print(&format!("{} {}\n", after.run, <&str>::from(&after.state)))?;

    match after.state {
        RunState::Cancelled { .. } => {
            let settled = after.settled_count();
            let total = after.problems_n;
            note!(
                "{settled} of {total} problems {} finished; the results are kept",
                plural(settled, "is", "are")
            );
            hint_next_step(&client, &after);
        }
        RunState::Active | RunState::Paused { .. } => {
            let status = client.command(&format!("status {}", brief(after.run)));
            note!("the run is being cancelled; see its progress with `{status}`");
        }
        RunState::Complete | RunState::Incomplete { .. } if before.is_in_open_comparison() => {}
        RunState::Complete | RunState::Incomplete { .. } => {
            return Ok(nothing_to_do("the run has already finished"));
        }
    }

    if before.is_in_open_comparison() {
        notice!(
            "its comparison gets no further stages or repeats; any other run that has started still finishes"
        );
        let mut runs = client.runs(RunScope::Current).await?.runs;
        runs.retain(|run| run.subdirectory == after.subdirectory && run.owner == after.owner);
        note_other_comparisons(&client, &runs, &[]);
    }
    Ok(ExitCode::SUCCESS)
}
