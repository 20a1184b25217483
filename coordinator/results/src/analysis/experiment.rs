//! Compares methods with their baseline as parts of an experiment, which gives each its label and its other tries.
//!
//! The conclusion, `compare`, the figures and the viewer all come here, so that they agree with the table.

use std::sync::Arc;

use roundhouse_core::run::ReportLanguage;

use super::run_pair::RunPair;
use super::score_table::ScoreTable;
use super::tried_methods::{TriedMethod, other_tries};
use crate::model::run_data::KeyedRun;
use crate::model::terms::ComparisonTerms;

/// What an experiment knows beyond the runs of one comparison.
pub struct Experiment<'a> {
    /// The runs that count, with their versions and labels.
    pub table: &'a ScoreTable,
    /// Reads all methods that were tried, including replaced ones. Only a comparison with retrying needs them.
    pub tried: &'a dyn Fn() -> Vec<Arc<TriedMethod>>,
}

impl Experiment<'_> {
    /// Compares each run with the first one.
    pub fn compare(&self, runs: &[KeyedRun<'_>], terms: &ComparisonTerms) -> Vec<RunPair> {
        let mut pairs = RunPair::on_terms(runs, terms);
        if !pairs.iter().any(RunPair::has_outcome) {
            return pairs;
        }

        let tried = (self.tried)();
        for pair in &mut pairs {
            let [baseline_label, method_label] = &mut pair.labels;
            if baseline_label.is_none() {
                *baseline_label = self.table.given_label(&pair.a);
            }
            if method_label.is_none() && pair.measured[1].method.is_some() {
                *method_label = self.table.method_of(&pair.b, ReportLanguage::En);
            }

            if let Some(comparison) = &mut pair.against_sampling {
                comparison.count_tries(other_tries(&comparison.run_id, &terms.method_runs, &tried));
            }
        }
        pairs
    }
}
