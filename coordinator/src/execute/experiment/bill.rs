//! Says what a command has paid, and what its whole experiment has cost.

use std::collections::BTreeMap;
use std::fmt;

use roundhouse_core::limits::pricing::Money;
use roundhouse_proto::amounts::counted;
use roundhouse_results::output::retry::small_usd;
use roundhouse_text::number::thousands;

/// What the runs of an experiment have paid so far, by their names.
pub(crate) type ExperimentBill = BTreeMap<String, RunBill>;

/// What one run has paid. Copied samples and reused replies are free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RunBill {
    pub(crate) tokens: u64,
    /// `None` if a model has no price.
    pub(crate) cost: Option<Money>,
    /// The calls that may have been billed, but have no token count.
    pub(crate) uncounted_calls: u64,
}

/// What several runs have paid in some period.
#[derive(Default, PartialEq)]
struct Amount {
    tokens: u64,
    micros: u64,
    lacks_price: bool,
    uncounted_calls: u64,
}

/// Returns the message for a command that began with the bill `before`, unless the experiment has cost nothing.
pub(super) fn describe(before: &ExperimentBill, now: &ExperimentBill) -> Option<String> {
    let paid = Amount::between(before, now);
    let total = Amount::between(&ExperimentBill::new(), now);
    if total.is_nothing() {
        return None;
    }
    if paid == total {
        return Some(format!("this command has spent {paid}"));
    }

    Some(format!(
        "this command has spent {paid}; with all versions and stages, the experiment has cost {total}"
    ))
}

impl Amount {
    fn between(before: &ExperimentBill, now: &ExperimentBill) -> Self {
        let micros_of = |run: &RunBill| run.cost.unwrap_or_default().micros();

        let mut sum = Self::default();
        for (name, run) in now {
            let earlier = before.get(name).copied().unwrap_or_default();
            sum.tokens += run.tokens.saturating_sub(earlier.tokens);
            sum.micros += micros_of(run).saturating_sub(micros_of(&earlier));
            sum.uncounted_calls += run.uncounted_calls.saturating_sub(earlier.uncounted_calls);
            sum.lacks_price |= run.cost.is_none() && *run != earlier;
        }
        sum
    }

    fn is_nothing(&self) -> bool {
        self.tokens == 0 && self.uncounted_calls == 0
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_nothing() {
            return f.write_str("nothing");
        }

        write!(f, "{} tokens", thousands(self.tokens))?;
        if self.uncounted_calls > 0 {
            write!(
                f,
                " and {} without a token count",
                counted(self.uncounted_calls, "call")
            )?;
        }

        let dollars = small_usd(Money::from_micros(self.micros).dollars());
        if self.micros == 0 {
            Ok(())
        } else if self.lacks_price {
            f.write_str(" (some of them without a price)")
        } else if self.uncounted_calls > 0 {
            write!(f, " (about {dollars} in all)")
        } else {
            write!(f, " ({dollars})")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bill(runs: &[(Option<u64>, u64)]) -> ExperimentBill {
        let run = |&(micros, uncounted_calls): &(Option<u64>, u64)| RunBill {
            tokens: 1_000,
            cost: micros.map(Money::from_micros),
            uncounted_calls,
        };
        (0..)
            .map(|number: u32| number.to_string())
            .zip(runs.iter().map(run))
            .collect()
    }

    #[test]
    fn partly_known_amount_is_not_shown_as_paid() {
        let priced = (Some(2_000_000), 0);
        for (earlier, total) in [
            (priced, "2,000 tokens ($4.00)"),
            ((None, 0), "2,000 tokens (some of them without a price)"),
            (
                (Some(1_000_000), 1),
                "2,000 tokens and 1 call without a token count (about $3.00 in all)",
            ),
        ] {
            let text = describe(&bill(&[earlier]), &bill(&[earlier, priced])).unwrap_or_default();
            assert!(
                text.contains("spent 1,000 tokens ($2.00);") && text.ends_with(total),
                "{text}"
            );
        }
    }
}
