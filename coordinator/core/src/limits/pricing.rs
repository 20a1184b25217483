//! Call prices and run budgets.
//!
//! Money is counted in integers, so that totals do not depend on the order of addition. Prices are in microdollars per
//! million tokens, and totals are in picodollars (10^-12 dollars).

use std::collections::BTreeMap;

use roundhouse_proto::Usage;
use roundhouse_proto::amounts::usd;
use serde::{Deserialize, Serialize};

/// Microdollars per dollar.
pub const MICROS: u64 = 1_000_000;

/// The price of a model, in microdollars per million tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModelPrice {
    /// The price of prompt tokens.
    pub input: u64,
    /// The price of prompt tokens that are read from the server's cache.
    pub cached_input: u64,
    /// The price of prompt tokens that the server writes to its cache. Defaults to `input`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache_write: Option<u64>,
    /// The price of response tokens, including reasoning.
    pub output: u64,
    /// Time windows with different prices. A call is priced by the first window that contains its end time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub windows: Vec<PriceWindow>,
}

/// A daily time window with its own price, in UTC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PriceWindow {
    /// Days of the week.
    #[serde(default)]
    pub days: PriceDays,
    /// The first minute of the window, counted from midnight.
    pub from_min: u16,
    /// The first minute after the window ends. If the window spans midnight, this is at most `from_min`.
    pub to_min: u16,
    /// The price during this window. This price has no windows of its own.
    pub price: ModelPrice,
}

/// Days of the week, in UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PriceDays {
    /// Every day.
    #[default]
    All,
    /// Monday to Friday.
    Weekdays,
    /// Saturday and Sunday.
    Weekends,
}

impl PriceWindow {
    /// Whether the window contains a time, given in seconds since the Unix epoch.
    fn contains(&self, unix_s: i64) -> bool {
        const DAY_S: i64 = 24 * 60 * 60;

        // 1970-01-01 was a Thursday, so adding 3 makes Monday day 0.
        let weekday = (unix_s.div_euclid(DAY_S) + 3).rem_euclid(7);
        let matches_day = match self.days {
            PriceDays::All => true,
            PriceDays::Weekdays => weekday < 5,
            PriceDays::Weekends => weekday >= 5,
        };

        let minute = unix_s.rem_euclid(DAY_S) / 60;
        let from = i64::from(self.from_min);
        let to = i64::from(self.to_min);
        let spans_midnight = to <= from;
        let matches_time = if spans_midnight {
            minute >= from || minute < to
        } else {
            (from..to).contains(&minute)
        };

        matches_day && matches_time
    }
}

/// An amount of money, in picodollars (10^-12 dollars).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Money(u128);

/// Serialized in dollars.
impl Serialize for Money {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(self.dollars())
    }
}

impl Money {
    /// Converts from microdollars.
    pub fn from_micros(micros: u64) -> Self {
        Self(u128::from(micros) * u128::from(MICROS))
    }

    /// Returns the amount in microdollars, rounded up.
    pub fn micros(self) -> u64 {
        u64::try_from(self.0.div_ceil(u128::from(MICROS))).unwrap_or(u64::MAX)
    }

    /// Returns the amount in dollars, for display.
    pub fn dollars(self) -> f64 {
        self.0 as f64 / 1e12
    }

    /// Returns the saturating sum of `self` and `other`.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    /// Returns by how much `self` exceeds `other`.
    #[must_use]
    pub fn less(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

impl ModelPrice {
    /// Returns the cost of a call that ended at the given Unix time. If the time is unknown, the highest price applies,
    /// so that the budget is not exceeded.
    pub fn cost(&self, usage: Usage, ended_unix_s: Option<i64>) -> Money {
        let regular_cost = self.base_cost(usage);

        match ended_unix_s {
            Some(ended) => self
                .windows
                .iter()
                .find(|window| window.contains(ended))
                .map_or(regular_cost, |window| window.price.base_cost(usage)),
            None => self
                .windows
                .iter()
                .map(|window| window.price.base_cost(usage))
                .fold(regular_cost, Money::max),
        }
    }

    fn base_cost(&self, usage: Usage) -> Money {
        let part = |tokens: u64, price: u64| u128::from(tokens) * u128::from(price);
        let cached = usage.cached_input.min(usage.input);
        let written = usage.cache_write.min(usage.input - cached);
        let uncached = usage.input - cached - written;

        Money(
            part(uncached, self.input)
                + part(cached, self.cached_input)
                + part(written, self.cache_write.unwrap_or(self.input))
                + part(usage.output, self.output),
        )
    }
}

/// Budget for the calls of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RunBudget {
    /// The spending limit, in microdollars.
    pub micros: Option<u64>,
    /// The token limit, covering both prompts and responses.
    pub tokens: Option<u64>,
}

/// What counts against a budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spending {
    /// The tokens of prompts and responses.
    pub tokens: u64,
    /// The cost of the calls whose prices are known.
    pub cost: Money,
}

impl Spending {
    /// Returns the sum of `self` and `other`.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            tokens: self.tokens.saturating_add(other.tokens),
            cost: self.cost.plus(other.cost),
        }
    }

    /// Returns by how much `self` exceeds `other` in each unit.
    #[must_use]
    pub fn less(self, other: Self) -> Self {
        Self {
            tokens: self.tokens.saturating_sub(other.tokens),
            cost: Money::from_micros(self.cost.micros().saturating_sub(other.cost.micros())),
        }
    }

    /// Returns the larger amount in each unit.
    #[must_use]
    pub fn at_least(self, other: Self) -> Self {
        Self {
            tokens: self.tokens.max(other.tokens),
            cost: self.cost.max(other.cost),
        }
    }

    /// Multiplies by `factor`, and rounds up.
    #[must_use]
    pub fn times(self, factor: f64) -> Self {
        let scale = |amount: u64| (amount as f64 * factor).ceil() as u64;
        Self {
            tokens: scale(self.tokens),
            cost: Money::from_micros(scale(self.cost.micros())),
        }
    }
}

/// What a budget limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetUnit {
    /// The cost of the calls.
    Dollars,
    /// The tokens of the calls.
    Tokens,
}

impl BudgetUnit {
    /// The flag that sets a budget in this unit.
    pub fn flag(self) -> &'static str {
        match self {
            Self::Dollars => "--budget",
            Self::Tokens => "--budget-tokens",
        }
    }
}

impl RunBudget {
    /// Returns this budget with any unset limits taken from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            micros: self.micros.or(other.micros),
            tokens: self.tokens.or(other.tokens),
        }
    }

    /// Returns the lower limit in each unit.
    #[must_use]
    pub fn within(self, other: Self) -> Self {
        let lower = |own: Option<u64>, other: Option<u64>| own.into_iter().chain(other).min();
        Self {
            micros: lower(self.micros, other.micros),
            tokens: lower(self.tokens, other.tokens),
        }
    }

    /// Returns what is left of this budget after `spent`.
    #[must_use]
    pub fn less(self, spent: Spending) -> Self {
        Self {
            micros: self
                .micros
                .map(|micros| micros.saturating_sub(spent.cost.micros())),
            tokens: self.tokens.map(|tokens| tokens.saturating_sub(spent.tokens)),
        }
    }

    /// Returns how often this budget can pay `amount`, or `usize::MAX` if there is no limit to that.
    pub fn covered_count(self, amount: Spending) -> usize {
        let by_cost = self
            .micros
            .and_then(|micros| micros.checked_div(amount.cost.micros()));
        let by_tokens = self.tokens.and_then(|tokens| tokens.checked_div(amount.tokens));

        let least = by_cost.into_iter().chain(by_tokens).min();
        least.map_or(usize::MAX, |count| count as usize)
    }

    /// Returns a message if the budget is exhausted, or None if some of it remains.
    pub fn is_reached(self, Spending { tokens, cost }: Spending) -> Option<(BudgetUnit, String)> {
        if let Some(budget) = self.micros.map(Money::from_micros)
            && cost >= budget
        {
            let cost = usd(cost.dollars());
            let budget = usd(budget.dollars());
            let reason = format!("budget: {cost} of {budget} used");
            return Some((BudgetUnit::Dollars, reason));
        }

        if let Some(budget) = self.tokens
            && tokens >= budget
        {
            let reason = format!("budget: {tokens} of {budget} tokens used");
            return Some((BudgetUnit::Tokens, reason));
        }

        None
    }
}

/// Prices by model.
pub type PriceTable = BTreeMap<String, ModelPrice>;

/// Returns the cost of a call to a model, or zero if the model's price is unknown. See [`ModelPrice::cost`].
pub fn cost_of(prices: &PriceTable, model: &str, usage: Usage, ended_unix_s: Option<i64>) -> Money {
    prices
        .get(model)
        .map_or(Money::default(), |price| price.cost(usage, ended_unix_s))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_token_kind_has_its_own_price() {
        let price = ModelPrice {
            input: 280_000,
            cached_input: 28_000,
            output: 420_000,
            ..ModelPrice::default()
        };
        let usage = Usage {
            input: 1_500_000,
            cached_input: 500_000,
            cache_write: 600_000,
            output: 2_000_000,
            reasoning: 1_000_000,
        };
        let cost = |price: &ModelPrice| format!("{:.6}", price.cost(usage, None).dollars());
        assert_eq!(cost(&price), "1.134000");
        assert_eq!(price.cost(Usage::NONE, None), Money::default());
        let with_writes = ModelPrice {
            cache_write: Some(350_000),
            ..price
        };
        assert_eq!(cost(&with_writes), "1.176000");
    }

    #[test]
    fn price_depends_on_when_call_ends() {
        let flat = |price: u64| ModelPrice {
            output: price,
            ..ModelPrice::default()
        };
        let window = |days, from_min, to_min, price| PriceWindow {
            days,
            from_min,
            to_min,
            price: flat(price),
        };
        let price = ModelPrice {
            windows: vec![
                window(PriceDays::Weekdays, 60, 240, 4),
                window(PriceDays::Weekends, 0, 1_440, 1),
                window(PriceDays::All, 23 * 60, 30, 3),
            ],
            ..flat(2)
        };
        let token = Usage {
            output: 1,
            ..Usage::NONE
        };
        let at = |day: i64, hour: i64, minute: i64| {
            // 2026-02-09, a Monday.
            let monday = 1_770_595_200;
            let cost = price.cost(token, Some(monday + ((day * 24 + hour) * 60 + minute) * 60));
            cost.0
        };
        let monday = [
            (0, 29),
            (0, 30),
            (0, 59),
            (1, 0),
            (3, 59),
            (4, 0),
            (22, 59),
            (23, 0),
        ];
        assert_eq!(
            monday.map(|(hour, minute)| at(0, hour, minute)),
            [3, 2, 2, 4, 4, 2, 2, 3]
        );
        assert_eq!(
            [at(4, 1, 0), at(5, 1, 0), at(6, 23, 59), at(7, 0, 0)],
            [4, 1, 1, 3]
        );
        assert_eq!(
            price.cost(token, None).0,
            4,
            "the highest price applies when the time is unknown"
        );
    }

    #[test]
    fn budget_can_limit_money_or_tokens() {
        let budget = RunBudget {
            micros: Some(5 * MICROS),
            tokens: Some(1_000),
        };
        let reached = |tokens, micros| {
            budget.is_reached(Spending {
                tokens,
                cost: Money::from_micros(micros),
            })
        };
        assert_eq!(reached(999, 5 * MICROS - 1), None);
        let money = "budget: $5.00 of $5.00 used";
        assert_eq!(
            reached(0, 5 * MICROS),
            Some((BudgetUnit::Dollars, money.to_owned()))
        );
        let tokens = "budget: 1000 of 1000 tokens used";
        assert_eq!(reached(1_000, 0), Some((BudgetUnit::Tokens, tokens.to_owned())));
        let most = Spending {
            tokens: u64::MAX,
            cost: Money(u128::MAX),
        };
        assert_eq!(RunBudget::default().is_reached(most), None);
    }
}
