//! The options for a run's model calls: rate limits, a budget and prices.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::str::FromStr;

use roundhouse_core::limits::pricing::{BudgetUnit, MICROS, ModelPrice, RunBudget};
use roundhouse_core::run::CallLimits;

/// The largest dollar amount accepted in a flag or a file.
const DOLLARS_MAX: f64 = 1e9;

/// The rate limits, budget and prices for model calls.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "each field is described by its flag")]
pub struct CallOptions {
    pub budget: Option<DollarAmount>,
    pub budget_tokens: Option<u64>,
    pub price: Vec<PriceFlag>,
    pub prices: Option<PathBuf>,
    pub rpm: Option<NonZeroU32>,
    pub tpm: Option<NonZeroU32>,
    pub max_connections: Option<NonZeroU32>,
}

impl CallOptions {
    /// Returns the budget, if a flag sets one.
    pub fn budget(&self) -> Option<RunBudget> {
        let budget = RunBudget {
            micros: self.budget.map(|DollarAmount(micros)| micros),
            tokens: self.budget_tokens,
        };
        (budget != RunBudget::default()).then_some(budget)
    }

    /// Whether a flag sets a budget in this unit.
    pub fn has_budget_in(&self, unit: BudgetUnit) -> bool {
        match unit {
            BudgetUnit::Dollars => self.budget.is_some(),
            BudgetUnit::Tokens => self.budget_tokens.is_some(),
        }
    }

    /// Returns the call limits, if a flag sets any.
    pub fn limits(&self) -> Option<CallLimits> {
        let limits = CallLimits {
            requests_per_minute: self.rpm,
            tokens_per_minute: self.tpm,
            connections: self.max_connections,
        };
        (limits != CallLimits::default()).then_some(limits)
    }
}

/// An amount of money in millionths of a dollar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DollarAmount(pub u64);

/// Parses an amount of money.
///
/// # Errors
/// Fails if the text is not a valid dollar amount.
pub fn dollars(text: &str) -> Result<DollarAmount, String> {
    let number = text.trim_prefix('$').parse().ok();
    number
        .and_then(micros)
        .map(DollarAmount)
        .ok_or_else(|| "expected dollars, such as `5` or `0.50`".to_owned())
}

pub(crate) fn micros(dollars: f64) -> Option<u64> {
    (0.0..=DOLLARS_MAX)
        .contains(&dollars)
        .then(|| (dollars * MICROS as f64).round() as u64)
}

/// The price of one model, or the default price for all other models.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PriceFlag {
    pub(crate) model: Option<String>,
    pub(crate) price: ModelPrice,
}

impl FromStr for PriceFlag {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (model, numbers) = match text.rsplit_once('=') {
            Some((model, numbers)) => (Some(model.to_owned()), numbers),
            None => (None, text),
        };

        let numbers: Option<Vec<u64>> = numbers
            .split(',')
            .map(|number| micros(number.trim().parse().ok()?))
            .collect();
        let (input, cached_input, output) = match numbers.as_deref() {
            Some(&[input, output]) => (input, input, output),
            Some(&[input, cached_input, output]) => (input, cached_input, output),
            _ => {
                return Err(
                    "expected `IN,OUT` or `IN,CACHED,OUT` in dollars per million tokens, such as \
                     `0.28,0.028,0.42`, with `MODEL=` before it for one model",
                );
            }
        };

        let price = ModelPrice {
            input,
            cached_input,
            output,
            ..ModelPrice::default()
        };
        Ok(Self { model, price })
    }
}
