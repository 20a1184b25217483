//! Reduces a comparison to the figures that are saved with its conclusion.

use roundhouse_proto::Digest;

use crate::analysis::run_pair::RunPair;
use crate::caveats::is_exploratory;
use crate::model::comparison::ComparisonFigures;
use crate::model::run_data::RunData;
use crate::model::terms::SavedResult;

impl RunPair {
    /// Returns the figures of the comparison with retrying, if there is one.
    pub fn figures(&self) -> Option<ComparisonFigures> {
        let comparison = self.against_sampling.as_ref()?;
        let test = &comparison.test;
        let differing = comparison.differing.keys().filter(|name| *name != "prompts");

        Some(ComparisonFigures {
            outcome: comparison.outcome,
            exploratory: is_exploratory(comparison.outcome, &comparison.caveats),
            reasons: comparison.reasons.clone(),
            problems: comparison.problems,
            unit: comparison.unit,
            method_rate: test.method_rate,
            method_cost: test.method_cost,
            position: test.position,
            retry_rate: test.retry_rate,
            retry_cost: test.retry_cost,
            difference: test.difference,
            low: test.low,
            high: test.high,
            methods: comparison.methods,
            without_verdict: comparison.without_verdict,
            crashed: comparison.method.crashed,
            identical_samples: comparison.identical_samples,
            changed_files: comparison.changed_files.clone(),
            by_points: comparison.by_points,
            only_public_tests: comparison.only_public_tests,
            possible_caches: comparison.possible_caches.clone(),
            retried_model: comparison.retried_model.clone(),
            differing: differing.cloned().collect(),
            other_tries: comparison.other_tries,
            caveats: Some(comparison.caveats.clone()),
        })
    }

    /// Returns those figures as conclusion.json has them.
    pub fn saved_result(&self) -> Option<SavedResult> {
        let comparison = self.against_sampling.as_ref()?;
        Some(SavedResult {
            figures: self.figures()?,
            method_verdicts: comparison.method_verdicts,
            baseline_verdicts: comparison.baseline_verdicts,
        })
    }
}

impl RunData {
    /// Returns a hash that changes when the run is continued, or judged with another result.
    pub(crate) fn verdicts_hash(&self) -> Digest {
        let mut bytes = Vec::new();
        for row in &self.rows {
            let facts = [
                row.result.has_verdict(),
                row.error_cause.is_some(),
                row.passed_public == Some(true),
            ];
            bytes.extend(facts.map(u8::from));
            // The last digits of a share need not survive JSON.
            bytes.extend((row.score() as f32).to_le_bytes());
        }
        Digest::compute(&bytes)
    }
}
