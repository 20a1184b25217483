//! `coordinator resume RUN`: resumes a run that was paused by a user or has reached its budget, or changes its limits.

use std::num::NonZeroU32;
use std::process::ExitCode;

use clap::Args;
use roundhouse_core::limits::pricing::RunBudget;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::wire::v1;

use crate::client::own_experiment::{OwnExperiment, Target, print_changed};
use crate::client::run_status::{already_over, hint_status, state};
use crate::client::seen::SeenRun;
use crate::client::{ControlPlaneClient, CoordinatorConnection};
use crate::console::exit_code::{NOTHING_TO_DO, WithHint as _, nothing_to_do, usage};
use crate::console::messages::{note, notice, suggestion};
use crate::execute::fleet::plan::overtaken::OvertakenRuns;
use crate::flags::run_at::{RUN_OR_EXPERIMENT, RunAt};
use crate::request::calls::{DollarAmount, dollars};

const LATER_RUNS: &str = "the new budget applies to the experiment's later runs";

/// Arguments of `coordinator resume`.
#[derive(Debug, Args)]
#[command(mut_arg("run", |run| run.help(RUN_OR_EXPERIMENT)))]
pub struct ResumeArgs {
    /// New total budget in dollars, including what the run or its experiment has already spent
    #[arg(long, value_name = "DOLLARS", value_parser = dollars)]
    pub budget: Option<DollarAmount>,
    /// New total budget in tokens, including what the run or its experiment has already used
    #[arg(long, value_name = "N")]
    pub budget_tokens: Option<u64>,
    /// New maximum of requests per minute to each model
    #[arg(long, value_name = "N")]
    pub rpm: Option<NonZeroU32>,
    /// New maximum of tokens per minute to each model
    #[arg(long, value_name = "N")]
    pub tpm: Option<NonZeroU32>,
    /// New maximum of concurrent calls to each model
    #[arg(long, value_name = "N")]
    pub max_connections: Option<NonZeroU32>,
    #[command(flatten)]
    of: RunAt,
}

impl ResumeArgs {
    fn has_new_limits(&self) -> bool {
        self.rpm.is_some() || self.tpm.is_some() || self.max_connections.is_some()
    }

    fn new_budget(&self) -> RunBudget {
        RunBudget {
            micros: self.budget.map(|DollarAmount(micros)| micros),
            tokens: self.budget_tokens,
        }
    }

    fn has_new_budget(&self) -> bool {
        self.new_budget() != RunBudget::default()
    }

    fn changes_settings(&self) -> bool {
        self.has_new_budget() || self.has_new_limits()
    }
}

/// Resumes the run if a user paused it, or if a new budget lets it continue.
pub async fn run(args: &ResumeArgs) -> anyhow::Result<ExitCode> {
    let client = CoordinatorConnection::new(&args.of.at.options())?;
    let before = match Target::find(&client, &args.of.run).await? {
        Target::Run(run) => run,
        Target::Experiment(experiment) => return resume_all(&client, &experiment, args).await,
    };

    let overtaken = OvertakenRuns::around(&client, &before).await;
    let ends_pause = before.is_paused_by_user() && overtaken.contains(&before);
    if ends_pause || (args.has_new_budget() && overtaken.withholds_budget_from(&before)) {
        client.warn_of_second_bill(&before);
    }

    let after = resume(&client, &before, args, args.new_budget()).await?;
    args.of.print(&after)?;

    let goes_on = after.state == RunState::Active || (after.state.is_over() && after.is_in_open_comparison());
    if before.pause.is_some() || before.pauses_comparison() || (args.changes_settings() && goes_on) {
        hint_status(&client, after.run);
        return Ok(ExitCode::SUCCESS);
    }

    if args.has_new_budget() && after.state.is_over() && after.experiment.is_some() {
        notice!("{LATER_RUNS}");
    }
    let code = match after.state {
        RunState::Active => nothing_to_do("the run is not paused"),
        // The run is waiting for a working API key.
        RunState::Paused { .. } => {
            note!("the run is {}; it was not paused by a user", state(&after));
            NOTHING_TO_DO.into()
        }
        RunState::Complete | RunState::Incomplete { .. } | RunState::Cancelled { .. } => already_over(&after),
    };
    client.hint_next_step(&after).await;
    Ok(code)
}

async fn resume(
    client: &CoordinatorConnection,
    run: &SeenRun,
    args: &ResumeArgs,
    budget: RunBudget,
) -> anyhow::Result<SeenRun> {
    let or_zero = |limit: Option<NonZeroU32>| limit.map_or(0, |limit| limit.get().into());
    let request = v1::ResumeRequest {
        run: run.run.into(),
        budget_micros: budget.micros,
        budget_tokens: budget.tokens,
        requests_per_minute: or_zero(args.rpm),
        tokens_per_minute: or_zero(args.tpm),
        connections: or_zero(args.max_connections),
        skips_comparison: false,
    };
    let status = client.call(ControlPlaneClient::resume, request).await?;
    Ok(SeenRun::try_from(status)?)
}

async fn resume_all(
    client: &CoordinatorConnection,
    experiment: &OwnExperiment<'_>,
    args: &ResumeArgs,
) -> anyhow::Result<ExitCode> {
    let runs = experiment.runs().await?;
    let open: Vec<&SeenRun> = runs.iter().filter(|run| run.may_spend()).collect();
    if args.has_new_budget() && open.len() > 1 && open.iter().any(|run| run.experiment.is_none()) {
        return Err(
            usage("some runs with this name have budgets of their own").hint(format!(
                "resume each by its id, which `{}` shows",
                experiment.command("status")
            )),
        );
    }

    let overtaken = OvertakenRuns::find(client, &runs).await?;
    let budget_for = |run: &SeenRun| {
        if overtaken.withholds_budget_from(run) {
            RunBudget::default()
        } else {
            args.new_budget()
        }
    };
    let is_affected = |run: &SeenRun| {
        if run.pause.is_some() || run.pauses_comparison() {
            return !overtaken.contains(run);
        }
        let has_news = args.has_new_limits() || budget_for(run) != RunBudget::default();
        has_news && run.may_spend()
    };

    // The oldest comes first, because a run stops waiting for a source that is still paused, and asks for itself.
    let mut resumed = Vec::new();
    for run in runs.iter().rev().filter(|run| is_affected(run)) {
        resumed.insert(0, resume(client, run, args, budget_for(run)).await?);
    }
    print_changed(args.of.json, &resumed)?;

    // The experiment gets its budget even if it has no run to continue.
    let carries_budget = |run: &SeenRun| run.experiment.is_some() && !overtaken.withholds_budget_from(run);
    let mut code = ExitCode::SUCCESS;
    if args.has_new_budget()
        && !resumed.iter().any(carries_budget)
        && open.iter().all(|run| run.experiment.is_some())
        && let Some(newest) = runs.iter().find(|run| carries_budget(run))
    {
        resume(client, newest, args, args.new_budget()).await?;
        notice!("{LATER_RUNS}");
    } else if resumed.is_empty() {
        code = experiment.nothing_to("resume");
    }

    explain_remaining_stops(experiment, &overtaken).await?;
    Ok(code)
}

async fn explain_remaining_stops(
    experiment: &OwnExperiment<'_>,
    overtaken: &OvertakenRuns,
) -> anyhow::Result<()> {
    let runs = experiment.runs().await?;
    overtaken.explain_pauses(&runs);

    let mut needed = runs
        .iter()
        .rev()
        .filter(|run| !overtaken.withholds_budget_from(run));
    match needed.find_map(|run| run.state.needed_budget()) {
        Some(unit) => suggestion!(
            "to continue the runs that have reached their budget, run `{} {} MORE`",
            experiment.command("resume"),
            unit.flag()
        ),
        None => suggestion!(
            "see the state of its runs with `{}`",
            experiment.command("status")
        ),
    }
    Ok(())
}
