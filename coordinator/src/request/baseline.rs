//! The run of plain samples with which `--against-sampling` compares a method.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use roundhouse_core::run::{LaterStage, RunSpec};
use roundhouse_proto::GenerationMethod;
use roundhouse_results::model::stages::FIRST_STAGE;
use roundhouse_text::or_none::OrNone;

use super::method::{MethodChoice, MethodOptions};
use super::options::RunOptions;

/// How the plain samples are drawn.
#[derive(Clone, Copy, Debug)]
pub struct BaselineOptions {
    /// The number of samples for each problem.
    pub samples: BaselineSize,
    /// Their temperature.
    pub temperature: OrNone,
}

/// The value of `--baseline-samples`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BaselineSize {
    /// Every problem gets this many samples.
    Fixed(u32),
    /// Samples are drawn in stages, until retrying costs as much as the method.
    Auto,
}

/// The samples of a later stage.
#[derive(Clone, Debug)]
pub struct StageOptions {
    /// The stage.
    pub stage: LaterStage,
    /// The stored specification of the first stage.
    pub first: Arc<RunSpec>,
    /// The numbers of its samples.
    pub samples: Range<u32>,
    /// The ids of its problems.
    pub problems: BTreeSet<String>,
}

impl Default for BaselineOptions {
    fn default() -> Self {
        Self {
            samples: BaselineSize::Fixed(10),
            temperature: OrNone(Some(0.8)),
        }
    }
}

impl BaselineOptions {
    /// Returns the options of the baseline for the run `measured`. They leave out the settings of its method, so that
    /// several methods have the same baseline.
    pub fn for_run(self, measured: &RunOptions) -> RunOptions {
        let samples = match self.samples {
            BaselineSize::Fixed(count) => count,
            BaselineSize::Auto => FIRST_STAGE,
        };

        RunOptions {
            method: MethodOptions {
                choice: Some(MethodChoice::BuiltIn(GenerationMethod::Direct)),
                baseline_of: Some(Box::new(measured.method.clone())),
                ..MethodOptions::default()
            },
            samples: Some(samples),
            temperature: Some(self.temperature),
            model_for: Vec::new(),
            max_rounds: None,
            tester: None,
            final_choice: None,
            prompts: None,
            evaluate_rounds: false,
            ..measured.clone()
        }
    }
}
