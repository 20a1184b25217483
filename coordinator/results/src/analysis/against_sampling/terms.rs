//! Chooses the prices and the number of methods for a comparison. The first of the runs is always the baseline.

use super::Prices;
use super::costs::common_prices;
use crate::model::run_data::{KeyedRun, RunData, SampleTableRow};
use crate::model::terms::{BaselineSampling, ComparisonTerms};

impl ComparisonTerms {
    /// Returns new terms, in which the `given` prices replace those of the runs.
    pub fn new(runs: &[KeyedRun<'_>], given: &Prices) -> Self {
        let mut ids = runs.iter().map(|(_, run)| run_id(run));
        Self {
            baseline: ids.next().flatten().unwrap_or_default(),
            methods: ids.len(),
            method_runs: ids.flatten().collect(),
            later_stages: runs
                .first()
                .map_or(0, |(_, baseline)| baseline.later_stages.len()),
            prices: common_prices(runs.iter().map(|(_, run)| *run), given),
            ..Self::default()
        }
    }

    /// Combines the terms that the methods have saved for this baseline. All their methods count, and the latest prices.
    pub fn from_saved(runs: &[KeyedRun<'_>]) -> Self {
        let mut terms = Self::new(runs, &Prices::new());
        let mut saved: Vec<&Self> = runs.iter().filter_map(|(_, run)| run.terms.as_ref()).collect();
        // These hold against any baseline.
        for (run, files) in saved.iter().flat_map(|saved| &saved.earlier_files) {
            terms
                .earlier_files
                .entry(run.clone())
                .or_default()
                .extend(files.iter().cloned());
        }

        saved.retain(|saved| saved.baseline == terms.baseline);
        saved.sort_by_key(|saved| saved.concluded_unix_us);

        for saved in saved {
            terms.later_stages = terms.later_stages.max(saved.later_stages);
            terms.prices.extend(saved.prices.clone());
            terms.method_runs.extend(saved.method_runs.iter().cloned());
            terms.methods = terms.methods.max(saved.methods).max(terms.method_runs.len());
        }
        terms
    }
}

impl BaselineSampling {
    /// Reads the settings of a baseline's first stage, as if it had been asked for no further one.
    pub fn from_run(baseline: &RunData) -> Option<Self> {
        let problems = baseline.solved(SampleTableRow::problem_id).len();
        Some(Self {
            samples: Some(baseline.rows.len().checked_div(problems)?),
            temperature: baseline.provenance()?.sampling.temperature,
        })
    }
}

fn run_id(run: &RunData) -> Option<String> {
    Some(run.summary.as_ref()?.run_id.clone())
}
