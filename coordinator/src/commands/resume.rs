//! `coordinator resume RUN`: resumes a run that was paused by a user or has reached its budget, or changes its limits.

use std::num::NonZeroU32;
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::v1;

use crate::client::ControlClient;
use crate::client::run_status::{already_over, hint_next_step, hint_status, state};
use crate::client::seen::SeenRun;
use crate::console::exit_code::{NOTHING_TO_DO, nothing_to_do};
use crate::console::messages::note;
use crate::flags::run_at::RunAt;
use crate::request::calls::{DollarAmount, dollars};

/// Arguments of `coordinator resume`.
#[derive(Debug, Args)]
pub struct ResumeArgs {
    /// New total budget in dollars, including what the run has already spent
    #[arg(long, value_name = "DOLLARS", value_parser = dollars)]
    pub budget: Option<DollarAmount>,
    /// New total budget in tokens, including what the run has already used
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

/// Resumes the run if a user paused it, or if a new budget lets it continue.
pub async fn run(args: &ResumeArgs) -> anyhow::Result<ExitCode> {
    let (client, before) = args.of.find().await?;

    let or_zero = |limit: Option<NonZeroU32>| limit.map_or(0, |limit| limit.get().into());
    let request = v1::ResumeRequest {
        run: before.run.into(),
        budget_micros: args.budget.map(|DollarAmount(micros)| micros),
        budget_tokens: args.budget_tokens,
        requests_per_minute: or_zero(args.rpm),
        tokens_per_minute: or_zero(args.tpm),
        connections: or_zero(args.max_connections),
    };
    let status = client.call(ControlClient::resume, request).await?;

    let has_new_limits = args.rpm.is_some() || args.tpm.is_some() || args.max_connections.is_some();
    if has_new_limits && !status.limits_changed {
        bail!(
            Diagnostic::new(
                "the run keeps its rate limits, because the coordinator is too old to change them"
            )
            .hint("use the same release for client and coordinator")
        );
    }
    let after = SeenRun::try_from(status)?;
    args.of.print(&after)?;

    let is_changed = args.budget.is_some() || args.budget_tokens.is_some() || has_new_limits;
    let goes_on = after.state == RunState::Active || (after.state.is_over() && after.is_in_open_comparison());
    if before.pause.is_some() || before.pauses_comparison() || (is_changed && goes_on) {
        hint_status(&client, after.run);
        return Ok(ExitCode::SUCCESS);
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
    hint_next_step(&client, &after);
    Ok(code)
}
