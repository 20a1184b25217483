//! The flags of `--against-sampling`, which give a method a second run of plain samples as its baseline.

use clap::Args;
use roundhouse_dataset::samples::SAMPLES_MAX;
use roundhouse_text::or_none::OrNone;

use super::values::{in_range, or_none};
use crate::request::baseline::{BaselineOptions, BaselineSize};

/// The baseline of a method.
#[derive(Clone, Debug, Default, Args)]
pub struct BaselineArgs {
    /// Also draw plain samples, and compare the method with retrying at the same cost
    ///
    /// The method runs once for each problem, unless `--samples` is given. Both runs share the budget, and repeating
    /// the command continues them. See docs/guides/comparing-methods.md.
    #[arg(long)]
    pub against_sampling: bool,
    /// Plain samples per problem for `--against-sampling` [default: 10]
    ///
    /// `auto` begins with 3, and draws more where retrying would go on, until retrying costs as much as the method
    /// or every problem has a sample that passes its public tests.
    /// The last stage is drawn whole, which can add about half: 15 samples for a method that costs as much as ten samples.
    /// For a dearer method, going beyond ten needs `--budget` or `--budget-tokens`.
    #[arg(long, value_name = "N|auto", requires = "several_runs", value_parser = baseline_size)]
    baseline_samples: Option<BaselineSize>,
    /// Temperature of the plain samples, and by default of the method [default: 0.8]
    #[arg(long, value_name = "T|none", requires = "several_runs", value_parser = or_none(in_range(0.0, 2.0)))]
    baseline_temperature: Option<OrNone>,
}

impl BaselineArgs {
    /// Returns the options of the baseline, if one is wanted.
    pub fn options(&self) -> Option<BaselineOptions> {
        let usual = BaselineOptions::default();
        self.against_sampling.then(|| BaselineOptions {
            samples: self.baseline_samples.unwrap_or(usual.samples),
            temperature: self.baseline_temperature.unwrap_or(usual.temperature),
        })
    }
}

fn baseline_size(text: &str) -> Result<BaselineSize, String> {
    match text.parse::<u32>() {
        Ok(count) if (2..=SAMPLES_MAX).contains(&(count as usize)) => Ok(BaselineSize::Fixed(count)),
        Err(_) if text == "auto" => Ok(BaselineSize::Auto),
        Ok(_) | Err(_) => Err(format!("expected `auto`, or a number from 2 to {SAMPLES_MAX}")),
    }
}
