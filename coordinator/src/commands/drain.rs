//! `coordinator drain WORKER`: makes a worker stop accepting jobs and exit once its current jobs finish.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use roundhouse_proto::amounts;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::access::CoordinatorArgs;

use crate::client::find::pick_worker;
use crate::client::seen::SeenWorker;
use crate::client::{ControlPlaneClient, CoordinatorConnection};
use crate::console::exit_code::nothing_to_do;
use crate::console::messages::{hint, note};
use crate::console::table::print_json_or;

/// Arguments of `coordinator drain`.
#[derive(Debug, Args)]
pub struct DrainArgs {
    /// The worker: a name, an id, or a prefix of either
    #[arg(value_name = "WORKER")]
    pub worker: String,
    /// Reassign any jobs that are still running after this time, such as `5m`
    #[arg(long, value_name = "TIME", value_parser = amounts::duration, conflicts_with = "undo")]
    pub deadline: Option<Duration>,
    /// Cancel the drain, so that the worker accepts jobs again
    #[arg(long)]
    pub undo: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Drains the worker, or cancels the drain.
pub async fn run(args: &DrainArgs) -> anyhow::Result<ExitCode> {
    let client = CoordinatorConnection::new(&args.at.options())?;
    let workers = client.workers().await?;
    let before = pick_worker(&args.worker, &workers)?;

    let request = v1::DrainRequest {
        worker: before.worker.into(),
        undo: args.undo,
        deadline_ms: args.deadline.map_or(0, |deadline| {
            u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX)
        }),
    };
    let after = SeenWorker::try_from(client.call(ControlPlaneClient::drain, request).await?)?;
    let text = format!("{} {} {}\n", after.worker, after.name, after.states().join(", "));
    print_json_or(args.json, &after, &text)?;

    let should_drain = !args.undo;
    if before.draining == should_drain && args.deadline.is_none() {
        let state = if args.undo { "not" } else { "already" };
        return Ok(nothing_to_do(format!("the worker is {state} draining")));
    }

    if should_drain {
        let busy: u64 = before.roles.iter().map(|load| u64::from(load.busy)).sum();
        let jobs = counted(busy, "job");
        let at_most = args
            .deadline
            .map(|deadline| format!(", or after {} s", deadline.as_secs()));
        note!(
            "the worker will exit after finishing {jobs}{}",
            at_most.unwrap_or_default()
        );
        let undo = client.command(&format!("drain {} --undo", after.worker));
        hint!("to cancel this, run `{undo}`");
    }
    Ok(ExitCode::SUCCESS)
}
