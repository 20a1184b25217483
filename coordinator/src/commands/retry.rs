//! `coordinator retry RUN`: retries problems that were cancelled or ended with an infrastructure error. With
//! `--failed`, it retries the failed problems in a new run instead.

mod failed;

use std::process::ExitCode;

use clap::Args;
use roundhouse_core::views::status::PauseCause;
use roundhouse_proto::RunId;
use roundhouse_proto::amounts::counted;
use roundhouse_text::run_id::brief;
use serde::Serialize;

use crate::client::find::LastRun;
use crate::client::run_status::hint_status;
use crate::console::exit_code::nothing_to_do;
use crate::console::messages::{hint, note};
use crate::console::table::print_json_or;
use crate::execute::fleet::plan::overtaken::OvertakenRuns;
use crate::flags::run_at::RunAt;

/// Arguments of `coordinator retry`.
#[derive(Debug, Args)]
pub struct RetryArgs {
    /// Retry the problems that have no verdict, within the same run (the default)
    #[arg(long, conflicts_with = "failed")]
    pub errors: bool,
    /// Retry the problems that failed, in a new run linked to this one
    #[arg(long)]
    pub failed: bool,
    #[command(flatten)]
    of: RunAt,
}

/// The output of `--json`.
#[derive(Debug, Serialize)]
struct RetryOutput {
    run: RunId,
    problems_n: u64,
}

/// Retries the problems. Existing verdicts are kept.
pub async fn run(args: &RetryArgs) -> anyhow::Result<ExitCode> {
    let (client, run) = args.of.find(LastRun::Own).await?;
    if args.failed {
        return failed::retry(&client, args, &run).await;
    }

    if OvertakenRuns::around(&client, &run).await.contains(&run) {
        client.warn_of_second_bill(&run);
    }

    let id = run.run;
    let retried = client.retry(id).await?;
    let output = RetryOutput {
        run: id,
        problems_n: retried,
    };
    print_json_or(args.of.json, &output, &format!("{id} {retried}\n"))?;

    let name = brief(id);
    if retried == 0 && run.state.pause_cause() == Some(PauseCause::SmallContext) {
        note!("run {name} continues if Ollama's context is now larger");
        hint_status(&client, id);
        return Ok(ExitCode::SUCCESS);
    }
    if retried == 0 {
        return Ok(nothing_to_do(format!("run {name} has no errors to retry")));
    }

    note!("retrying {}", counted(retried, "problem"));
    if run.is_paused_by_user() {
        let resume = client.command(&format!("resume {name}"));
        hint!("the run is paused; resume it with `{resume}`");
    } else {
        hint_status(&client, id);
    }
    Ok(ExitCode::SUCCESS)
}
