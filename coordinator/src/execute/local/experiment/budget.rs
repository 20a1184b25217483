//! Shares one budget among the runs of a local experiment.

use std::collections::BTreeMap;
use std::path::Path;

use roundhouse_core::limits::pricing::{PriceTable, RunBudget, Spending};
use roundhouse_text::quote::quoted;

use super::overlap;
use super::planning::PlannedLocalRun;
use crate::console::messages::{hint, warning};
use crate::console::verbosity;
use crate::execute::local::sharing::allocation::Allocation;
use crate::execute::local::stored::directory::{names_in, read_status};

/// The budget of all runs in a directory.
pub(super) struct ExperimentBudget<'a> {
    dir: &'a Path,
    /// The budget that the command gives.
    given: Option<RunBudget>,
    /// The stored limits at which runs have stopped.
    pub(super) stopping: RunBudget,
    prices: PriceTable,
}

/// What the runs in the directory have spent.
#[derive(Default)]
struct StoredSpending {
    by_run: BTreeMap<String, Spending>,
    /// The tokens of their longest answer that has exceeded its limit, or 0.
    overlong_tokens: u64,
}

impl<'a> ExperimentBudget<'a> {
    pub(super) fn new(dir: &'a Path, runs: &[PlannedLocalRun]) -> anyhow::Result<Self> {
        Ok(Self {
            dir,
            given: runs[0].request.options.calls.budget(),
            stopping: RunBudget::default(),
            prices: command_prices(runs)?,
        })
    }

    /// Notes the limit that has stopped the run in `run_dir`, if one has.
    pub(super) fn record_stop(&mut self, run_dir: &Path) -> anyhow::Result<()> {
        if let Some(budget) = read_status(run_dir)?.and_then(|status| status.exhausted_budget) {
            self.stopping = budget.or(self.stopping);
        }
        Ok(())
    }

    /// Divides the budget and the memory among the runs. No run may be open yet.
    pub(super) fn allocate(&self) -> anyhow::Result<Allocation> {
        let stored = match self.given {
            Some(_) => self.read_spending()?,
            None => StoredSpending::default(),
        };

        let budget = self.given.unwrap_or_default();
        let mut allocation = Allocation::new(budget, stored.by_run, overlap::shared_memory_bytes());
        allocation.overlong_tokens = stored.overlong_tokens;
        Ok(allocation)
    }

    /// Adds up what the runs have spent.
    pub(super) fn spent(&self) -> anyhow::Result<Spending> {
        let by_run = self.read_spending()?.by_run;
        Ok(by_run.into_values().fold(Spending::default(), Spending::plus))
    }

    /// Calls that had no price get the command's.
    fn read_spending(&self) -> anyhow::Result<StoredSpending> {
        let mut stored = StoredSpending::default();
        for name in names_in(self.dir)? {
            let Some(status) = read_status(&self.dir.join(&name))? else {
                continue;
            };

            let mut spent = status.spent;
            for (model, usage) in status.unpriced {
                match self.prices.get(&model) {
                    Some(price) => spent.cost = spent.cost.plus(price.cost(usage, None)),
                    None => self.warn_of_missing_price(&model),
                }
            }
            stored.by_run.insert(name, spent);
            stored.overlong_tokens = stored.overlong_tokens.max(status.overlong_tokens);
        }
        Ok(stored)
    }

    fn warn_of_missing_price(&self, model: &str) {
        let has_dollar_budget = self.given.is_some_and(|budget| budget.micros.is_some());
        let text = format!(
            "`--budget` does not count the earlier calls to {}, which had no price",
            quoted(model)
        );

        if has_dollar_budget && verbosity::is_new(&text) {
            warning!("{text}");
            hint!("to count them, add `--price MODEL=IN,OUT`, or use `--budget-tokens`");
        }
    }
}

/// Returns all prices of a command. One without a model's name covers only the models that the command calls.
fn command_prices(runs: &[PlannedLocalRun]) -> anyhow::Result<PriceTable> {
    let mut prices = PriceTable::new();
    for planned in runs {
        prices.extend(planned.request.options.calls.named_prices()?);
    }
    for planned in runs {
        prices.extend(planned.step.run.kept.calls.prices.clone());
    }
    Ok(prices)
}
