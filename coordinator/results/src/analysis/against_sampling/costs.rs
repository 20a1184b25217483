//! Computes the costs of both sides from their stored tokens and one table of prices.
//!
//! All input has the uncached price, because a cache's discount depends on the order of the calls. The highest of the
//! price windows applies, so that the time of day does not matter either.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::Usage;

use super::Prices;
use super::sides::{Fate, Side, Try};
use crate::model::retry::{CostUnit, ModelCalls, SampleCost};
use crate::model::run_data::RunData;
use crate::model::summary::SummaryDocument;

/// The highest percentage of a side's calls whose tokens are estimated.
const ESTIMATED_PERCENT_MAX: u64 = 5;

/// A price is for this many tokens.
const PRICED_TOKENS: u64 = 1_000_000;

const FREE: SampleCost = SampleCost {
    tokens: Some(0.0),
    cost_usd: Some(0.0),
};

/// Returns one price for each model: the given one, or else that of the latest run that has one.
pub(crate) fn common_prices<'r>(runs: impl Iterator<Item = &'r RunData>, given: &Prices) -> Prices {
    let mut summaries: Vec<&SummaryDocument> = runs.filter_map(|run| run.summary.as_deref()).collect();
    summaries.sort_by_key(|summary| &summary.started);

    let mut prices = Prices::new();
    for cost in summaries.iter().filter_map(|summary| summary.cost.as_ref()) {
        prices.extend(cost.prices.clone());
    }
    prices.extend(given.clone());
    prices
}

/// Returns the prices of input and output that a comparison uses, as values of `--price`.
pub fn compared_prices(prices: &Prices) -> Vec<String> {
    let input = Usage {
        input: PRICED_TOKENS,
        ..Usage::NONE
    };
    let output = Usage {
        output: PRICED_TOKENS,
        ..Usage::NONE
    };

    let mut values = Vec::new();
    for (model, price) in prices {
        let [input, output] = [input, output].map(|usage| price.cost(usage, None).dollars());
        values.push(format!("{model}={input},{output}"));
    }
    values
}

/// Gives every sample its cost, and returns the best unit in which the sides can be compared.
pub(super) fn assign<'r>(
    baseline: &mut Side<'r>,
    method: &mut Side<'r>,
    prices: &Prices,
) -> Option<CostUnit> {
    baseline.price(prices);
    method.price(prices);

    let models: BTreeSet<&str> = baseline
        .models
        .keys()
        .chain(method.models.keys())
        .copied()
        .collect();
    let shares_no_model = models.len() == baseline.models.len() + method.models.len();
    for side in [&mut *baseline, &mut *method] {
        // Older releases stored dollars, but no prices. Without a shared model, no model can have had two prices.
        if shares_no_model && !side.has_costs_in(CostUnit::Usd) && !side.has_used_cache() {
            for one in side.problems.values_mut().flatten() {
                one.sample.cost.cost_usd = one.row.cost.and_then(|cost| cost.cost_usd);
            }
        }
        side.estimate_missing_samples();
    }

    CostUnit::ALL.into_iter().find(|&unit| {
        let is_comparable = unit == CostUnit::Usd || models.len() == 1;
        is_comparable && baseline.has_costs_in(unit) && method.has_costs_in(unit)
    })
}

/// One sample's calls to one model.
struct PricedCalls<'r> {
    model: &'r str,
    counted: u64,
    uncounted: u64,
    /// The cost of the counted calls.
    cost: SampleCost,
}

impl<'r> PricedCalls<'r> {
    fn from_ledger(calls: &'r ModelCalls, prices: &Prices) -> Self {
        let usage = Usage {
            input: calls.input,
            output: calls.output,
            ..Usage::NONE
        };
        let cost = SampleCost {
            tokens: Some(usage.total() as f64),
            cost_usd: prices
                .get(&calls.model)
                .map(|price| price.cost(usage, None).dollars()),
        };
        Self {
            model: &calls.model,
            counted: calls.counted,
            uncounted: calls.uncounted,
            cost,
        }
    }

    /// Without its ledger, a run tells only the total of a sample's tokens, which cannot be priced.
    fn from_total(model: &'r str, tokens: Option<f64>) -> Self {
        Self {
            model,
            counted: (tokens > Some(0.0)).into(),
            uncounted: tokens.is_none().into(),
            cost: SampleCost {
                tokens: tokens.or(Some(0.0)),
                cost_usd: None,
            },
        }
    }
}

fn can_estimate(uncounted: u64, calls: u64) -> bool {
    100 * uncounted <= ESTIMATED_PERCENT_MAX * calls
}

/// Returns the calls of a sample of `run`.
fn calls_of<'r>(one: &Try<'r>, run: &'r RunData, prices: &Prices) -> Vec<PricedCalls<'r>> {
    let mut all: Vec<PricedCalls<'_>> = if run.spending.is_empty() {
        let model = run.summary.as_ref().map_or("", |summary| &summary.model);
        vec![PricedCalls::from_total(
            model,
            one.row.cost.and_then(|cost| cost.tokens),
        )]
    } else {
        one.row
            .calls
            .iter()
            .map(|calls| PricedCalls::from_ledger(calls, prices))
            .collect()
    };

    // A prompt that is always refused has no tokens to count.
    all.retain(|calls| calls.counted > 0 || (calls.uncounted > 0 && one.fate != Fate::Refused));
    all
}

/// Returns the mean cost of a counted call, for each model that has one.
fn mean_calls<'c, 'r: 'c>(all: impl Iterator<Item = &'c PricedCalls<'r>>) -> BTreeMap<&'r str, SampleCost> {
    let mut totals = BTreeMap::new();
    for calls in all.filter(|calls| calls.counted > 0) {
        let (count, cost) = totals.entry(calls.model).or_insert((0, FREE));
        *count += calls.counted;
        *cost = cost.plus(calls.cost);
    }

    totals
        .into_iter()
        .map(|(model, (count, cost))| (model, cost.times(1.0 / count as f64)))
        .collect()
}

/// Returns the mean cost of the samples that are not missing, if there are any.
pub(super) fn mean_sample<'t, 'r: 't>(tries: impl Iterator<Item = &'t Try<'r>>) -> Option<SampleCost> {
    let mut count = 0.0;
    let mut total = FREE;
    for one in tries.filter(|one| one.fate != Fate::Missing) {
        count += 1.0;
        total = total.plus(one.sample.cost);
    }
    (count > 0.0).then(|| total.times(1.0 / count))
}

impl<'r> Side<'r> {
    /// Whether all costs are known in `unit`. A price of 0 is no measure.
    pub(super) fn has_costs_in(&self, unit: CostUnit) -> bool {
        mean_sample(self.tries()).and_then(|cost| unit.measure(cost)) > Some(0.0)
    }

    /// A call without a token count gets the mean of its model's calls on the same problem, or else on all problems
    /// (mean imputation).
    fn price(&mut self, prices: &Prices) {
        let mut by_sample: Vec<Vec<PricedCalls<'r>>> = self
            .tries()
            .map(|one| calls_of(one, self.runs[one.sample.stage], prices))
            .collect();
        self.drop_frequent_refusals(&mut by_sample);
        self.count_calls(&by_sample);
        self.list_models(&by_sample, prices);

        let may_estimate = self.facts.estimated_calls > 0;
        let side_means = mean_calls(by_sample.iter().flatten());
        let mut remaining = by_sample.as_slice();
        for tries in self.problems.values_mut() {
            let (of_problem, rest) = remaining.split_at(tries.len());
            remaining = rest;

            let problem_means = may_estimate.then(|| mean_calls(of_problem.iter().flatten()));
            let estimate = |model| {
                problem_means
                    .as_ref()?
                    .get(model)
                    .or(side_means.get(model))
                    .copied()
            };
            for (one, of_sample) in tries.iter_mut().zip(of_problem) {
                let mut cost = FREE;
                for calls in of_sample {
                    cost = cost.plus(calls.cost);
                    if calls.uncounted > 0 {
                        let one_call = estimate(calls.model).unwrap_or_default();
                        cost = cost.plus(one_call.times(calls.uncounted as f64));
                    }
                }
                one.sample.cost = cost;
            }
        }
    }

    /// Counts refused prompts as free if they are too many to be estimated. Otherwise no cost could be compared.
    fn drop_frequent_refusals(&self, by_sample: &mut [Vec<PricedCalls<'_>>]) {
        let all_calls = by_sample.iter().flatten();
        let counted: u64 = all_calls.clone().map(|calls| calls.counted).sum();
        let uncounted: u64 = all_calls.map(|calls| calls.uncounted).sum();
        if can_estimate(uncounted, counted + uncounted) {
            return;
        }

        for (one, of_sample) in self.tries().zip(by_sample) {
            of_sample.retain(|calls| calls.counted > 0 || !one.is_refusal());
        }
    }

    fn count_calls(&mut self, by_sample: &[Vec<PricedCalls<'_>>]) {
        let mut facts = self.facts;
        let mut uncounted = 0;
        let mut billed = Some(0.0);
        for (one, of_sample) in self.tries().zip(by_sample) {
            if one.fate == Fate::Missing {
                continue;
            }

            let has_asked = !of_sample.is_empty() || one.is_refusal();
            facts.without_call += usize::from(one.fate == Fate::Judged && !has_asked);
            for calls in of_sample {
                facts.calls += calls.counted + calls.uncounted;
                uncounted += calls.uncounted;
            }
            if !of_sample.is_empty() {
                billed = billed.zip(one.row.usd).map(|(sum, usd)| sum + usd);
            }
        }

        if can_estimate(uncounted, facts.calls) {
            facts.estimated_calls = uncounted;
        }

        let sample_count = (facts.samples - facts.missing) as f64;
        let knows_calls = facts.calls == 0 || !self.runs[0].spending.is_empty();
        facts.calls_per_sample = knows_calls.then(|| facts.calls as f64 / sample_count);
        if facts.calls > 0 && uncounted == 0 {
            facts.billed_usd = billed.map(|usd| usd / sample_count);
        }
        self.facts = facts;
    }

    fn list_models(&mut self, by_sample: &[Vec<PricedCalls<'r>>], prices: &Prices) {
        let mut models: BTreeSet<&str> = by_sample.iter().flatten().map(|calls| calls.model).collect();
        let run = self.runs[0];
        if run.spending.is_empty()
            && let Some(provenance) = run.provenance()
        {
            models.extend(provenance.model_for.values().map(String::as_str));
        }

        for model in models {
            let has_price = prices
                .get(model)
                .is_some_and(|price| price.input > 0 || price.output > 0);
            self.models.insert(model, has_price);
        }
    }

    fn has_used_cache(&self) -> bool {
        let mut usages = self.summaries().filter_map(|summary| summary.token_usage.usage);
        usages.any(|usage| usage.cached_input > 0 || usage.cache_write > 0)
    }

    /// A missing sample would have cost as much as the others, unless it has already cost more.
    fn estimate_missing_samples(&mut self) {
        let side_mean = mean_sample(self.tries()).unwrap_or_default();
        for tries in self.problems.values_mut() {
            let usual = mean_sample(tries.iter()).unwrap_or(side_mean);
            for one in tries {
                if one.fate == Fate::Missing && one.sample.cost.tokens < usual.tokens {
                    one.sample.cost = usual;
                }
            }
        }
    }
}

impl SampleCost {
    fn plus(self, other: Self) -> Self {
        Self {
            tokens: self.tokens.zip(other.tokens).map(|(a, b)| a + b),
            cost_usd: self.cost_usd.zip(other.cost_usd).map(|(a, b)| a + b),
        }
    }

    pub(super) fn times(self, factor: f64) -> Self {
        Self {
            tokens: self.tokens.map(|tokens| tokens * factor),
            cost_usd: self.cost_usd.map(|usd| usd * factor),
        }
    }
}
