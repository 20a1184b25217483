//! The samples that have a verdict, and the curve of retrying that follows from them.

use std::collections::BTreeMap;

use super::retry::{RetryPoint, SampleCost};
use super::run_data::{RunData, SampleTableRow};
use crate::statistics::pass_at::PassAt;
use crate::statistics::retry::{RetrySample, best_of, curve};

/// The samples that have a verdict, by problem. So an infrastructure error is never a failed try.
#[derive(Debug, Default)]
pub(crate) struct JudgedSamples {
    pub(crate) by_problem: BTreeMap<String, Vec<JudgedSample>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct JudgedSample {
    pub(crate) stage: usize,
    pub(crate) passed_public: Option<bool>,
    pub(crate) public_score: Option<f64>,
    pub(crate) score: f64,
    pub(crate) cost: SampleCost,
}

impl JudgedSample {
    pub(crate) fn from_row(row: &SampleTableRow) -> Self {
        Self {
            stage: 0,
            passed_public: row.passed_public,
            public_score: row.public_score,
            score: row.score(),
            cost: row.cost.unwrap_or_default(),
        }
    }

    pub(crate) fn at_cost(&self, cost: f64) -> RetrySample {
        // A problem without public tests gets one try.
        let has_passed = self.passed_public != Some(false);
        RetrySample {
            stage: self.stage,
            public_score: self.public_score.unwrap_or(has_passed.into()),
            score: self.score,
            cost,
        }
    }
}

impl JudgedSamples {
    pub(crate) fn from_run(run: &RunData) -> Self {
        let mut samples = Self::default();
        for row in &run.rows {
            if row.is_scored() && !row.examples_unjudged {
                let problem = samples.by_problem.entry(row.problem().to_owned()).or_default();
                problem.push(JudgedSample::from_row(row));
            }
        }
        samples
    }

    /// Returns the samples with the given measure of their cost, unless one is unknown.
    pub(crate) fn costing(
        &self,
        measure: impl Fn(SampleCost) -> Option<f64>,
    ) -> Option<Vec<Vec<RetrySample>>> {
        let with_cost = |sample: &JudgedSample| Some(sample.at_cost(measure(sample.cost)?));

        self.by_problem
            .values()
            .map(|samples| samples.iter().map(with_cost).collect())
            .collect()
    }

    /// Returns the results for each k. The first has Pass@1 and the cost of one sample.
    pub(crate) fn curve(&self) -> Vec<RetryPoint> {
        let in_usd = self.costing(|cost| cost.cost_usd).as_deref().map(curve);
        let in_tokens = self.costing(|cost| cost.tokens).as_deref().map(curve);
        let in_samples = curve(&self.costing(|_| Some(1.0)).unwrap_or_default());

        in_samples
            .into_iter()
            .enumerate()
            .map(|(step, point)| RetryPoint {
                score: point.score,
                samples: point.cost,
                cost: SampleCost {
                    tokens: in_tokens.as_ref().map(|curve| curve[step].cost),
                    cost_usd: in_usd.as_ref().map(|curve| curve[step].cost),
                },
            })
            .collect()
    }

    /// Returns the curve of retrying, which is empty without several samples and public verdicts.
    pub(crate) fn points(&self) -> Vec<RetryPoint> {
        let has_several_samples = self.by_problem.values().all(|samples| samples.len() > 1);
        let has_public_verdicts = self
            .by_problem
            .values()
            .flatten()
            .any(|sample| sample.passed_public.is_some());

        if has_several_samples && has_public_verdicts {
            self.curve()
        } else {
            Vec::new()
        }
    }

    /// Returns what a choice by the hidden tests would score, for each k of the first stage.
    pub(crate) fn ceiling(&self) -> Vec<PassAt> {
        let mut problems = self.costing(|_| Some(0.0)).unwrap_or_default();
        for samples in &mut problems {
            samples.retain(|sample| sample.stage == 0);
        }
        best_of(&problems)
    }
}
