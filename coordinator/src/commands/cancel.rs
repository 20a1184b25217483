//! `coordinator cancel RUN...`: cancels runs or experiments; finished results are kept.

use std::cell::Cell;
use std::process::ExitCode;

use clap::Args;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::CancelCause;
use roundhouse_proto::amounts::plural;
use roundhouse_proto::shell::shell_word;
use roundhouse_runtime::access::CoordinatorArgs;
use roundhouse_text::run_id::brief;

use crate::client::CoordinatorConnection;
use crate::client::listing::RunScope;
use crate::client::own_experiment::{OwnExperiment, Target, print_changed};
use crate::client::run_status::note_other_comparisons;
use crate::client::seen::SeenRun;
use crate::console::exit_code::{NOTHING_TO_DO, nothing_to_do};
use crate::console::messages::{hint, note, notice};
use crate::console::table::print;
use crate::flags::run_at::RUN_OR_EXPERIMENT;

/// Arguments of `coordinator cancel`.
#[derive(Debug, Args)]
#[command(after_help = "Calls in progress are dropped. To keep them, use `pause` instead.")]
pub struct CancelArgs {
    /// The runs or experiments.
    #[arg(value_name = "RUN", required = true, help = RUN_OR_EXPERIMENT)]
    pub runs: Vec<String>,
    /// Reason to show in the run's reports
    #[arg(long, value_name = "TEXT", default_value = "on request")]
    pub reason: String,
    #[command(flatten)]
    at: CoordinatorArgs,
}

/// Cancels the runs that have not ended, and stops their comparisons.
pub async fn run(args: &CancelArgs) -> anyhow::Result<ExitCode> {
    let client = CoordinatorConnection::new(&args.at.options())?;
    let mut targets = Vec::new();
    for name in &args.runs {
        targets.push(Target::find(&client, name).await?);
    }

    // A queued run would otherwise start its calls in the slots that a cancelled one leaves.
    targets.sort_by_key(|target| matches!(target, Target::Run(run) if run.jobs_leased_n > 0));

    let mut code = ExitCode::from(NOTHING_TO_DO);
    let cancellation = Cancellation {
        client: &client,
        reason: &args.reason,
        has_dropped_jobs: Cell::new(false),
    };
    for target in &targets {
        let outcome = match target {
            Target::Run(run) => cancellation.cancel_run(run).await?,
            Target::Experiment(experiment) => cancellation.cancel_experiment(experiment).await?,
        };
        if outcome == ExitCode::SUCCESS {
            code = outcome;
        }
    }

    if cancellation.has_dropped_jobs.get() {
        notice!(
            "any calls in progress are dropped, and may still be billed; unlike `cancel`, `pause` keeps them"
        );
    }
    let compared = targets.iter().find_map(|target| match target {
        Target::Run(run) if run.is_in_open_comparison() => Some(run),
        Target::Run(_) | Target::Experiment(_) => None,
    });
    if let Some(run) = compared {
        name_remaining_runs(&client, run).await?;
    }
    Ok(code)
}

struct Cancellation<'a> {
    client: &'a CoordinatorConnection,
    reason: &'a str,
    has_dropped_jobs: Cell<bool>,
}

impl Cancellation<'_> {
    async fn send(&self, run: &SeenRun) -> anyhow::Result<SeenRun> {
        if run.jobs_leased_n > 0 {
            self.has_dropped_jobs.set(true);
        }

        Ok(self
            .client
            .cancel(run.run, self.reason, CancelCause::Other)
            .await?)
    }

    async fn cancel_experiment(&self, experiment: &OwnExperiment<'_>) -> anyhow::Result<ExitCode> {
        let cancelled = experiment
            .change(SeenRun::may_spend, async |run| self.send(run).await)
            .await?;
        if cancelled.is_empty() {
            return Ok(experiment.nothing_to("cancel"));
        }

        print_changed(false, &cancelled)?;
        note!("the experiment has stopped, and its results are kept");
        hint!(
            "to go on after all, repeat its `submit` command with `--wait`, which says whether a run needs `retry`"
        );
        Ok(ExitCode::SUCCESS)
    }

    async fn cancel_run(&self, before: &SeenRun) -> anyhow::Result<ExitCode> {
        let client = self.client;
        let after = self.send(before).await?;
        print(&format!("{} {}\n", after.run, <&str>::from(&after.state)))?;

        match after.state {
            RunState::Cancelled { .. } => {
                let settled = after.settled_count();
                let total = after.problems_n;
                note!(
                    "{settled} of {total} problems {} finished; the results are kept",
                    plural(settled, "is", "are")
                );
                client.hint_next_step(&after).await;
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

        Ok(ExitCode::SUCCESS)
    }
}

/// Says what goes on in the experiment of a `cancelled` run.
async fn name_remaining_runs(client: &CoordinatorConnection, cancelled: &SeenRun) -> anyhow::Result<()> {
    let list = client.runs(RunScope::Current).await?;
    let mut runs = list.runs;
    runs.retain(|run| run.subdirectory == cancelled.subdirectory && run.owner == cancelled.owner);

    notice!(
        "its comparison gets no further stages or repeats; any other run that has started still finishes"
    );
    if let Some(name) = &cancelled.subdirectory
        && cancelled.owner == list.caller
        && runs.iter().any(|run| run.state == RunState::Active)
    {
        hint!(
            "stop the whole experiment with `{}`",
            client.command(&format!("cancel {}", shell_word(name)))
        );
    }
    note_other_comparisons(client, &runs, &[]);
    Ok(())
}
