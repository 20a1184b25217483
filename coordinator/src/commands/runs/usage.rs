//! Adds up the tokens and the cost of runs by owner.

use std::collections::BTreeMap;

use roundhouse_core::Owner;
use roundhouse_core::limits::pricing::Money;
use roundhouse_proto::amounts::{counted, usd};
use roundhouse_text::number::thousands;
use serde::Serialize;

use crate::client::seen::RunList;
use crate::console::table::table;

/// What the runs of one owner have used. The field names are the keys in `--json` output.
#[derive(Debug, Default, Serialize)]
pub(super) struct OwnerUsage<'a> {
    owner: Option<&'a Owner>,
    runs_n: u64,
    calls_n: u64,
    tokens: u64,
    /// The cost of the runs whose prices are known.
    cost_usd: Money,
    /// The runs that have used tokens without a known price.
    runs_without_price_n: u64,
    /// Whether calls may have been billed that the tokens and the cost omit.
    cost_may_be_incomplete: bool,
}

/// Returns the usage of each owner, sorted by name. The runs without an owner come first.
pub(super) fn by_owner(list: &RunList) -> Vec<OwnerUsage<'_>> {
    let mut owners = BTreeMap::<_, OwnerUsage<'_>>::new();
    for run in list.runs.iter().chain(&list.deleted) {
        let sum = owners.entry(&run.owner).or_default();
        sum.owner = run.owner.as_ref();
        sum.runs_n += 1;
        sum.calls_n = sum.calls_n.saturating_add(run.calls_n);
        sum.tokens = sum.tokens.saturating_add(run.usage.total());
        sum.cost_usd = sum.cost_usd.plus(run.cost_usd.unwrap_or_default());
        if run.cost_usd.is_none() && run.usage.total() > 0 {
            sum.runs_without_price_n += 1;
        }
        sum.cost_may_be_incomplete |= run.cost_may_be_incomplete || run.calls_unaccounted_n > 0;
    }
    owners.into_values().collect()
}

/// Formats a table with one row for each owner.
pub(super) fn usage_table(owners: &[OwnerUsage<'_>]) -> String {
    let row = |sum: &OwnerUsage<'_>| {
        [
            sum.owner.map_or("-", |owner| &owner.name).to_owned(),
            sum.owner.map_or("-", |owner| owner.kind.into()).to_owned(),
            thousands(sum.runs_n),
            thousands(sum.calls_n),
            thousands(sum.tokens),
            cost_text(sum),
        ]
    };

    let headings = ["OWNER", "KIND", "RUNS", "CALLS", "TOKENS", "COST"];
    let rows: Vec<_> = owners.iter().map(row).collect();
    table(headings, &rows)
}

fn cost_text(sum: &OwnerUsage<'_>) -> String {
    let known = usd(sum.cost_usd.dollars());
    let unpriced = sum.runs_without_price_n;
    let mut cost = if unpriced == 0 {
        known
    } else if sum.cost_usd == Money::default() {
        "no price".to_owned()
    } else {
        format!("{known}, and {} without a price", counted(unpriced, "run"))
    };

    if sum.cost_may_be_incomplete {
        cost += " (may be incomplete)";
    }
    cost
}
