//! Reads the driver's facts from a coordinator.

use roundhouse_core::limits::pricing::{BudgetUnit, RunBudget, Spending};
use roundhouse_proto::RunId;

use crate::client::CoordinatorConnection;
use crate::client::seen::SeenRun;
use crate::execute::driver::facts::{MethodHealth, RunStatus};
use crate::execute::experiment::bill::{ExperimentBill, RunBill};

/// Returns how far a run has come.
pub(crate) async fn status(client: &CoordinatorConnection, id: RunId) -> anyhow::Result<RunStatus> {
    let seen = client.existing_run(id).await?;
    let is_stopped_by_user = seen.is_stopped_by_user();

    let finished = seen.answer_count();
    let lacks_model = seen.state.resumes_by_itself();
    let has_stopped_untried = finished == 0 && (is_stopped_by_user || lacks_model || seen.is_held());

    let method = if has_stopped_untried || seen.state.has_broken_method(finished) {
        MethodHealth::Broken
    } else if seen.state.is_at_rest() || (finished > 0 && seen.calls_n > 0) {
        MethodHealth::Working
    } else {
        MethodHealth::Untried
    };
    Ok(RunStatus {
        method,
        has_open_sessions: seen.generated_n < seen.problems_n,
        is_stopped_by_user,
        lacks_budget: seen.state.lacks_budget(),
    })
}

/// Adds up what counts against the budget of the experiment in `subdirectory`.
pub(crate) async fn spent(client: &CoordinatorConnection, subdirectory: &str) -> anyhow::Result<Spending> {
    let mut total = Spending::default();
    let runs = client.own_runs_in(subdirectory).await?.runs;
    for run in &runs {
        total = total.plus(Spending {
            tokens: run.usage.total(),
            cost: run.cost_usd.unwrap_or_default(),
        });
    }

    // The budget also counts deleted runs, and the calls that had no price.
    if let Some(newest) = runs.first() {
        let resolved = client.resolve(newest.run).await?;
        total = total.plus(resolved.deleted);
        total.cost = total.cost.max(resolved.budget_spent);
    }
    Ok(total)
}

/// Returns what each run of the experiment in `subdirectory` has paid.
pub(crate) async fn bill(
    client: &CoordinatorConnection,
    subdirectory: &str,
) -> anyhow::Result<ExperimentBill> {
    let bill_of = |run: &SeenRun| RunBill {
        tokens: run.usage.total(),
        cost: run.cost_usd,
        uncounted_calls: run.calls_unaccounted_n,
    };

    let runs = client.own_runs_in(subdirectory).await?.runs;
    let mut bill: ExperimentBill = runs
        .iter()
        .map(|run| (run.run.to_string(), bill_of(run)))
        .collect();

    if let Some(newest) = runs.first() {
        let Spending { tokens, cost } = client.resolve(newest.run).await?.deleted;
        let cost = (cost.micros() > 0).then_some(cost);
        bill.insert(
            "deleted runs".to_owned(),
            RunBill {
                tokens,
                cost,
                uncounted_calls: 0,
            },
        );
    }
    Ok(bill)
}

/// Returns a budget that is used up, in the units in which a stored one has stopped any of the `planned` runs or of their
/// later stages.
pub(crate) async fn stopping_budget(
    client: &CoordinatorConnection,
    subdirectory: &str,
    planned: &[RunId],
) -> anyhow::Result<RunBudget> {
    let mut budget = RunBudget::default();
    for run in client.own_runs_in(subdirectory).await?.runs {
        let first_stage = run.first_stage();
        if let Some(unit) = run.state.needed_budget()
            && !run.state.lacks_budget()
            && planned.contains(&first_stage)
        {
            match unit {
                BudgetUnit::Dollars => budget.micros = Some(0),
                BudgetUnit::Tokens => budget.tokens = Some(0),
            }
        }
    }
    Ok(budget)
}
