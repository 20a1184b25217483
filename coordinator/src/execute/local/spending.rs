//! Adds up what counts against a local experiment's budget.

use roundhouse_core::limits::pricing::{PriceTable, Spending};
use roundhouse_text::quote::quoted;

use super::experiment::OpenExperiment;
use super::planning::PlannedRun;
use super::stored::directory::{names_in, read_status};
use crate::console::messages::{hint, warning};
use crate::console::verbosity;

impl OpenExperiment<'_> {
    /// Adds up what the runs have spent, apart from the run named `except`. Calls that had no price get the command's.
    pub(super) fn spent(&self, except: Option<&str>) -> anyhow::Result<Spending> {
        let mut names = names_in(self.dir)?;
        names.retain(|name| Some(name.as_str()) != except);

        let mut total = Spending::default();
        for name in names {
            let Some(status) = read_status(&self.dir.join(name))? else {
                continue;
            };

            total = total.plus(status.spent);
            for (model, usage) in status.unpriced {
                match self.prices.get(&model) {
                    Some(price) => total.cost = total.cost.plus(price.cost(usage, None)),
                    None => self.warn_of_missing_price(&model),
                }
            }
        }
        Ok(total)
    }

    fn warn_of_missing_price(&self, model: &str) {
        let has_dollar_budget = self.budget.is_some_and(|budget| budget.micros.is_some());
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
pub(super) fn command_prices(runs: &[PlannedRun]) -> anyhow::Result<PriceTable> {
    let mut prices = PriceTable::new();
    for planned in runs {
        prices.extend(planned.request.options.calls.named_prices()?);
    }
    for planned in runs {
        prices.extend(planned.step.run.kept.calls.prices.clone());
    }
    Ok(prices)
}
