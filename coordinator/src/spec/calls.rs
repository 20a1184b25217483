//! Finds the prices of a run's models, and builds the settings of its calls.

mod price_file;

use std::collections::BTreeSet;

use roundhouse_core::limits::pricing::{ModelPrice, PriceTable};
use roundhouse_core::run::CallSettings;
use roundhouse_results::analysis::figures::USD_PER_MILLION_TOKENS;
use roundhouse_results::sentences::fill;

use crate::console::exit_code::{self, WithHint as _};
use crate::messages::list::MessageList;
use crate::messages::note_language;
use crate::request::calls::CallOptions;

impl CallOptions {
    /// Builds the call settings for these models.
    ///
    /// # Errors
    /// Fails if the price file cannot be read, or if a dollar budget is set and a model has no price.
    pub fn settings<'a>(
        &self,
        models: impl IntoIterator<Item = &'a str>,
        messages: &mut MessageList,
    ) -> anyhow::Result<CallSettings> {
        let file_prices = self.file_prices()?;
        let models: BTreeSet<&str> = models.into_iter().collect();

        let mut prices = PriceTable::new();
        for model in models {
            if let Some(price) = self.price_from_flags(model).or_else(|| file_prices.get(model)) {
                prices.insert(model.to_owned(), price.clone());
            } else if self.budget.is_some() {
                return Err(
                    exit_code::usage(format!("`--budget` needs the price of `{model}`")).hint(
                        "add `--price IN,CACHED,OUT` with the provider's prices in dollars per million \
                         tokens, or use `--budget-tokens`",
                    ),
                );
            } else if !self.price.is_empty() || self.prices.is_some() {
                let price = format!("${USD_PER_MILLION_TOKENS}");
                messages.note(fill(note_language::texts().notes.no_price, &[&model, &price]));
            }
        }

        Ok(CallSettings {
            limits: self.limits().unwrap_or_default(),
            budget: self.budget().unwrap_or_default(),
            prices,
            budget_group: None,
        })
    }

    /// Returns the prices that are given with a model's name, whether or not the command calls that model.
    ///
    /// # Errors
    /// Fails if the price file cannot be read.
    pub fn named_prices(&self) -> anyhow::Result<PriceTable> {
        let mut prices = self.file_prices()?;
        for flag in &self.price {
            if let Some(model) = &flag.model {
                prices.insert(model.clone(), flag.price.clone());
            }
        }
        Ok(prices)
    }

    fn file_prices(&self) -> anyhow::Result<PriceTable> {
        match &self.prices {
            Some(path) => price_file::read(path),
            None => Ok(PriceTable::new()),
        }
    }

    /// Returns the last `--price` that names the model, or else the last one that names no model.
    fn price_from_flags(&self, model: &str) -> Option<&ModelPrice> {
        let specific = self
            .price
            .iter()
            .rfind(|flag| flag.model.as_deref() == Some(model));
        let general = self.price.iter().rfind(|flag| flag.model.is_none());
        specific.or(general).map(|flag| &flag.price)
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_core::limits::pricing::MICROS;

    use super::*;
    use crate::request::calls::{DollarAmount, PriceFlag};

    fn price(input: u64, cached_input: u64, output: u64) -> ModelPrice {
        ModelPrice {
            input,
            cached_input,
            output,
            ..ModelPrice::default()
        }
    }

    #[test]
    fn price_may_omit_model_and_cached_rate() {
        let read = |text: &str| text.parse::<PriceFlag>().map(|flag| (flag.model, flag.price));
        assert_eq!(
            read("0.28,0.028,0.42"),
            Ok((None, price(280_000, 28_000, 420_000)))
        );
        assert_eq!(
            read("a=b=1,2"),
            Ok((Some("a=b".to_owned()), price(1_000_000, 1_000_000, 2_000_000)))
        );
        for wrong in ["", "1", "1,2,3,4", "-1,2", "a,b", "1,nan", "1e12,1"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn per_model_price_overrides_all_other_prices() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("prices.json");
        std::fs::write(
            &file,
            r#"{"a": {"input": 1, "output": 2}, "b": {"input": 3, "cached_input": 0.5, "output": 4}}"#,
        )
        .unwrap();
        let args = |price: &[&str]| CallOptions {
            price: price.iter().map(|text| text.parse().unwrap()).collect(),
            prices: Some(file.clone()),
            ..CallOptions::default()
        };
        let prices = |flags: &[&str]| {
            args(flags)
                .settings(["a", "b", "c"], &mut MessageList::default())
                .unwrap()
                .prices
        };
        let million = |n: u64| n * MICROS;
        let of_a = ("a".to_owned(), price(million(1), million(1), million(2)));
        let of_b = ("b".to_owned(), price(million(3), 500_000, million(4)));
        assert_eq!(prices(&[]), PriceTable::from([of_a, of_b]));
        let all = price(million(9), million(9), million(9));
        let of_b = price(million(8), million(8), million(8));
        let expected = PriceTable::from([
            ("a".to_owned(), all.clone()),
            ("b".to_owned(), of_b),
            ("c".to_owned(), all),
        ]);
        assert_eq!(prices(&["9,9", "b=8,8"]), expected);
    }

    #[test]
    fn dollar_budget_requires_model_prices() {
        let args = CallOptions {
            budget: Some(DollarAmount(5 * MICROS)),
            ..CallOptions::default()
        };
        let error = args
            .settings(["gpt"], &mut MessageList::default())
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("`--budget` needs the price of `gpt`"),
            "{error}"
        );
        let tokens = CallOptions {
            budget_tokens: Some(7),
            ..CallOptions::default()
        };
        assert_eq!(
            tokens
                .settings(["gpt"], &mut MessageList::default())
                .unwrap()
                .budget
                .tokens,
            Some(7)
        );
    }
}
