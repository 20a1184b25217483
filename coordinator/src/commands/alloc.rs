//! `coordinator alloc slurm`: submits Slurm allocations that run workers whenever jobs are waiting for a worker.
//!
//! `plan` makes the decisions, `slurm` runs Slurm's commands, and `demand` reads the coordinator's queue. Workers exit
//! on their own when idle, so a running allocation is never cancelled.

mod demand;
mod plan;
mod script;
mod slurm;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use roundhouse_proto::amounts::plural;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::shell::shell_word;
use roundhouse_proto::{Digest, Role, amounts};
use roundhouse_runtime::access::CoordinatorArgs;
use tokio::time::MissedTickBehavior;

use self::demand::demand;
use self::plan::{
    AllocationAction, AllocationLimits, AllocationPlanner, AllocationState, BatchAllocation, RoleDemand,
};
use self::slurm::{CommandFailed, SlurmClient};
use crate::client::listing::RunScope;
use crate::client::{ClientError, CoordinatorConnection};
use crate::console::messages::{line, note, warning};
use crate::console::signals::ShutdownSignals;
use crate::console::table::print;

/// Signals within this interval count as one stop request, because the `timeout` command sends two signals.
const SAME_SIGNAL: Duration = Duration::from_secs(1);
/// The number of hexadecimal digits in the id that is part of the Slurm job name.
const ID_CHARS: usize = 8;

/// Subcommands of `coordinator alloc`.
#[derive(Debug, Subcommand)]
pub enum AllocCommand {
    /// Submit Slurm jobs that start workers whenever work is waiting; runs until stopped
    Slurm(Box<SlurmArgs>),
}

/// Arguments of `coordinator alloc slurm`.
#[derive(Debug, Args)]
pub struct SlurmArgs {
    /// Kind of jobs that the workers run: `gen` calls models, `eval` judges programs
    #[arg(long, value_name = "gen|eval")]
    pub role: Role,
    /// Time limit of each allocation, such as `90m` or `12h`
    #[arg(long, value_name = "TIME", value_parser = amounts::duration)]
    pub time_limit: Duration,
    /// Number of jobs that each worker runs at once [default: 8 for gen, the allocation's cores for eval]
    ///
    /// For `eval`, this is also the number of cores to request.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub slots: Option<u32>,
    /// Maximum number of allocations, queued or running; each runs one worker
    #[arg(long, value_name = "N", default_value = "4", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub max_workers: u32,
    /// Release an allocation, queued or running, after it has had no work for this long
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = amounts::duration)]
    pub idle_timeout: Duration,
    /// How often to poll the coordinator and Slurm
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = amounts::duration)]
    pub interval: Duration,
    /// Path of the `worker` program on the nodes [default: next to this program, or on the PATH]
    ///
    /// This may also be a script that prepares the node and then passes its arguments to `worker`.
    #[arg(long, value_name = "PROGRAM")]
    pub worker: Option<PathBuf>,
    /// Extra flags for `worker join`, quoted as in a shell, such as `--endpoint mine=http://HOST/v1`
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true)]
    pub worker_flags: Option<String>,
    /// Access file for the workers; the nodes must be able to read it [default: `worker.access` next to the `--access`
    /// file]
    #[arg(long, value_name = "FILE")]
    pub worker_access: Option<PathBuf>,
    /// Print the batch script without submitting it
    #[arg(long)]
    pub dry_run: bool,
    /// The coordinator.
    #[command(flatten)]
    pub at: CoordinatorArgs,
    /// Flags for `sbatch`, such as `--partition=short --account=lab`
    #[arg(last = true, value_name = "SBATCH_FLAGS")]
    pub sbatch_flags: Vec<String>,
}

/// Runs a subcommand.
pub async fn run(command: &AllocCommand) -> anyhow::Result<()> {
    let AllocCommand::Slurm(args) = command;
    let script = args.script()?;
    let client = CoordinatorConnection::new(&args.at.options())?;
    let slurm = SlurmClient {
        job_name: job_name(args, &client.address().to_string()),
        script,
        flags: args.sbatch_flags.clone(),
    };

    if args.dry_run {
        print(&slurm.script)?;
        let words: Vec<String> = slurm.submission().iter().map(|word| shell_word(word)).collect();
        note!("it would be submitted with `sbatch {}`", words.join(" "));
        return Ok(());
    }

    let limits = AllocationLimits {
        workers_max: args.max_workers.into(),
        slots: args.slots().map(u64::from),
        unneeded_max: args.idle_timeout,
    };
    let allocator = AllocationExecutor {
        role: args.role,
        client,
        slurm,
        plan: AllocationPlanner::new(limits),
        last_error: None,
    };
    allocator.run(args.interval).await
}

/// Returns the Slurm job name for the allocations. It is stable across restarts with the same coordinator, role and
/// `sbatch` flags.
fn job_name(args: &SlurmArgs, address: &str) -> String {
    let id = Digest::compute(format!("{address}\n{}", args.sbatch_flags.join("\n")).as_bytes()).to_string();
    format!("roundhouse-{}-{}", args.role, &id[..ID_CHARS])
}

/// Executes the planner's decisions.
struct AllocationExecutor {
    role: Role,
    client: CoordinatorConnection,
    slurm: SlurmClient,
    plan: AllocationPlanner,
    /// The error from the last poll. It has already been printed.
    last_error: Option<String>,
}

impl AllocationExecutor {
    async fn run(mut self, interval: Duration) -> anyhow::Result<()> {
        let mut signals = ShutdownSignals::listen().context("listen for signals")?;

        // Run these checks first, to fail fast on problems that the user must fix.
        self.slurm.list().await?;
        self.demand().await?;
        if let Err(error) = self.slurm.test().await {
            warning!("Slurm would not start an allocation now: {error}");
        }

        line(format_args!(
            "watching for jobs that wait for a worker with the role {}; allocations are named {}",
            self.role, self.slurm.job_name
        ));

        let mut tick = tokio::time::interval(interval);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let work = async {
            loop {
                tick.tick().await;
                self.poll().await?;
            }
        };
        let ended = tokio::select! {
            ended = work => ended,
            () = signals.next() => Ok(()),
        };

        let second_signal = async {
            while tokio::time::timeout(SAME_SIGNAL, signals.next()).await.is_ok() {}
            signals.next().await;
        };
        tokio::select! {
            () = self.cancel_queued() => {}
            () = second_signal => {}
        }
        ended
    }

    async fn demand(&self) -> anyhow::Result<RoleDemand> {
        let runs = self.client.runs(RunScope::Current).await?;
        let (workers, check_count) = self.client.workers_and_checks().await?;
        Ok(demand(self.role, &runs.runs, &workers, check_count))
    }

    /// Polls the coordinator's and Slurm's queues, and executes the resulting steps.
    async fn poll(&mut self) -> anyhow::Result<()> {
        let demand = match self.demand().await {
            Ok(demand) => demand,
            Err(error) if error.downcast_ref().is_some_and(ClientError::is_transient) => {
                return self.report(&error);
            }
            Err(error) => return Err(error),
        };

        // Avoid putting load on Slurm's controller while there is nothing to do.
        if !self.plan.is_due(&demand) {
            return Ok(());
        }

        let allocations = match self.slurm.list().await {
            Ok(allocations) => allocations,
            Err(error) => return self.report(&error),
        };
        if self.last_error.take().is_some() {
            note!("the coordinator and Slurm answer again");
        }

        for step in self.plan.update(Instant::now(), &demand, &allocations) {
            match step {
                AllocationAction::Say(text) => line(format_args!("{text}")),
                AllocationAction::Cancel(id) => match self.slurm.cancel_queued(id).await {
                    Ok(()) => line(format_args!("cancelled allocation {id}: no job needs it")),
                    Err(error) => warning!("allocation {id} is still queued: {error}"),
                },
                AllocationAction::Submit(count) => self.submit(count, demand.waiting).await?,
                AllocationAction::GiveUp { last } => bail!(
                    Diagnostic::new(format!(
                        "allocations keep ending without running a job, although {} {} waiting",
                        demand.waiting,
                        plural(demand.waiting, "job is", "jobs are")
                    ))
                    .hint(format!(
                        "see the output of the last one, `slurm-{last}.out` unless you named another \
                         file, and `{}`",
                        self.client.command("status last")
                    ))
                ),
            }
        }
        Ok(())
    }

    async fn submit(&mut self, count: u64, waiting: u64) -> anyhow::Result<()> {
        for _ in 0..count {
            match self.slurm.submit().await {
                Ok(id) => {
                    self.plan.accepted(id);
                    line(format_args!(
                        "submitted allocation {id}: {waiting} {} waiting",
                        plural(waiting, "job is", "jobs are")
                    ));
                }
                Err(error) => {
                    match self.plan.rejected(Instant::now()) {
                        Some(pause) => warning!("{error}; trying again in {} s", pause.as_secs()),
                        None if error.is::<CommandFailed>() => bail!(Diagnostic::new(error).hint(
                            "give `sbatch` the flags that your cluster requires after `--`, such as \
                             `-- --partition=NAME --account=NAME`"
                        )),
                        None => return Err(error),
                    }
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Prints a poll error, unless it repeats the previous one. The error is not fatal, because the next poll may
    /// succeed.
    fn report(&mut self, error: &anyhow::Error) -> anyhow::Result<()> {
        let text = format!("{error:#}");
        if self.last_error.as_ref() != Some(&text) {
            warning!("{text}");
            self.last_error = Some(text);
        }
        Ok(())
    }

    /// Cancels the queued allocations. Running allocations end on their own.
    async fn cancel_queued(&self) {
        let allocations = match self.slurm.list().await {
            Ok(allocations) => allocations,
            Err(error) => return warning!("queued allocations were not cancelled: {error}"),
        };

        for BatchAllocation { id, state } in allocations {
            match state {
                AllocationState::Queued { .. } => match self.slurm.cancel_queued(id).await {
                    Ok(()) => line(format_args!("cancelled allocation {id}")),
                    Err(error) => warning!("allocation {id} is still queued: {error}"),
                },
                AllocationState::Running => {
                    line(format_args!("allocation {id} ends when its worker is idle"));
                }
                AllocationState::Ending | AllocationState::Ended { .. } => {}
            }
        }
    }
}
