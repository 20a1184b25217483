//! `--baseline-samples auto`: derives the next stage of a baseline from the results so far.
//!
//! The first stage is an ordinary run. Each later stage is a run of its own with only its new samples, so no score can
//! include them. Every driver derives the stages from the first one on, and the planner finds those that exist. So
//! nothing else has to be stored for a crash.

use std::sync::Arc;

use anyhow::Context as _;
use roundhouse_core::run::{LaterStage, RunSpec};
use roundhouse_proto::RunId;
use roundhouse_proto::amounts::counted;
use roundhouse_results::analysis::against_sampling::NextStage;

use super::facts::{RunOutline, StoredFacts};
use crate::plan::Step;
use crate::request::baseline::StageOptions;

/// The stage that a baseline needs next.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WantedStage {
    /// The run that has the first stage.
    pub(crate) baseline: usize,
    pub(crate) stage: LaterStage,
    pub(crate) plan: NextStage,
    /// Whether it goes beyond the cost that needs no budget, although the command has none.
    pub(super) lacks_budget: bool,
    /// Whether the command gives any price.
    pub(super) has_prices: bool,
}

impl WantedStage {
    /// Returns the stage after `later_stages`, if all stages have ended, and a method that has ended needs another.
    pub(super) fn derive(
        baseline: usize,
        outline: &RunOutline,
        later_stages: &[usize],
        facts: &impl StoredFacts,
    ) -> anyhow::Result<Option<Self>> {
        let Some(terms) = &outline.growth else {
            return Ok(None);
        };
        let Some(mut results) = facts.results(baseline)? else {
            return Ok(None);
        };
        for &stage in later_stages {
            let Some(stage) = facts.results(stage)? else {
                return Ok(None);
            };
            results.later_stages.push(stage);
        }

        let mut plans = Vec::new();
        for &method in &outline.methods {
            if let Some(method) = facts.results(method)? {
                plans.extend(NextStage::plan(&results, &method, &terms.prices));
            }
        }
        let needs_budget = plans.iter().all(|plan| plan.needs_budget);

        // The estimate is that for the dearest method.
        let dearest = plans
            .into_iter()
            .max_by(|one, other| one.method_samples.total_cmp(&other.method_samples));
        // A plan names a stage again only if that has not drawn what it should, and repeating it would not help.
        let Some(plan) = dearest.filter(|plan| plan.number > later_stages.len()) else {
            return Ok(None);
        };

        let summary = results.summary.context("the baseline has no summary")?;
        let stage = LaterStage {
            baseline: RunId(summary.run_id.parse().context("read the id of the baseline")?),
            number: plan.number + 1,
        };
        Ok(Some(Self {
            baseline,
            stage,
            plan,
            lacks_budget: needs_budget && !terms.has_budget,
            has_prices: !terms.prices.is_empty(),
        }))
    }

    /// Describes its samples. `first` is the stored specification of the first stage.
    pub(crate) fn options(&self, first: RunSpec) -> StageOptions {
        StageOptions {
            stage: self.stage,
            first: Arc::new(first),
            samples: self.plan.samples.clone(),
            problems: self.plan.problems.iter().cloned().collect(),
        }
    }

    /// Says what the stage's `step` will do.
    pub(crate) fn describe(&self, step: &Step) -> String {
        format!(
            "stage {} of the baseline has tries {} to {} for {}; it reuses {}, and asks for {}",
            self.stage.number,
            self.plan.samples.start + 1,
            self.plan.samples.end,
            counted(self.plan.problems.len(), "problem"),
            counted(step.reused.count, "sample"),
            step.unpaid_count()
        )
    }
}
