//! The result of comparing a method with retrying, as it is saved and as tables show it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::caveat::Caveat;
use super::retry::CostUnit;
use crate::statistics::retry::{CostPosition, Outcome};

/// The figures of one conclusion. Rates are in percent, differences in points, and costs are means for one problem.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparisonFigures {
    pub(crate) outcome: Outcome,
    /// Whether the method has won, but a caveat has a reservation.
    pub(crate) exploratory: bool,
    pub(crate) reasons: Vec<Reason>,
    pub(crate) problems: usize,
    /// `None` if the costs cannot be compared.
    pub(crate) unit: Option<CostUnit>,
    pub(crate) method_rate: f64,
    pub(crate) method_cost: Option<f64>,
    pub(crate) position: CostPosition,
    pub(crate) retry_rate: f64,
    pub(crate) retry_cost: Option<f64>,
    pub(crate) difference: f64,
    pub(crate) low: f64,
    pub(crate) high: f64,
    /// The number of methods for which the interval is corrected.
    pub(crate) methods: usize,
    /// The number of samples that the figures leave out.
    pub(crate) without_verdict: usize,
    /// The number of the method's samples that crashed, and count as failed.
    pub(crate) crashed: usize,
    /// The percentage of the baseline's further samples that repeat an earlier program.
    pub(crate) identical_samples: f64,
    /// The method's files that changed during its run.
    pub(crate) changed_files: BTreeSet<String>,
    /// Whether the scores are mean shares of the points.
    pub(crate) by_points: bool,
    pub(crate) only_public_tests: bool,
    /// The files from which the method may have got replies that its cost leaves out.
    pub(crate) possible_caches: BTreeSet<String>,
    /// The baseline's model, if the method has called another one.
    pub(crate) retried_model: Option<String>,
    /// The settings in which the sides differ, apart from their prompts.
    pub(crate) differing: Vec<String>,
    /// The number of other methods, versions or arguments that were tried. Releases up to 0.7 did not record it.
    #[serde(default)]
    pub(crate) other_tries: usize,
    /// `None` in a conclusion of those releases.
    pub(crate) caveats: Option<Vec<Caveat>>,
}

impl ComparisonFigures {
    pub(crate) fn caveats(&self) -> &[Caveat] {
        self.caveats.as_deref().unwrap_or_default()
    }
}

/// Why a comparison cannot tell.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub(crate) enum Reason {
    /// The method always crashes on these workers, and works on another. The names are untrusted text.
    CrashingWorkers { workers: Vec<String> },
    /// Different models answered under one name. The values are untrusted text.
    DifferentModels { method: String, baseline: String },
    /// Nearly all problems got identical samples at a high temperature.
    TemperatureIgnored,
    /// Most of a side's answers came without a counted call.
    UncountedAnswers,
    /// Too many of a side's calls have no token count.
    MissingTokenCounts,
    /// Several models were called, and the tokens of these could not be priced.
    MissingPrices { models: Vec<String> },
    /// These samples are still open, and neither `better` nor `worse` holds however they end.
    Unfinished { samples: usize },
    /// The outcome depends on how the missing samples would have ended.
    MissingSamples { samples: usize },
    /// The method leads, but answers of the baseline were cut off at a lower limit than both sides were meant to have.
    LowerTokenLimit,
    /// The method leads, but the baseline's reasoning was cut off at the limit for a model that does not reason.
    UnexpectedReasoning,
    /// The method leads, but an older release did not record the public scores by which retrying chooses.
    UnrecordedPublicScores,
    /// The method leads at a higher cost, and further tries could remove its lead.
    TooFewTries,
    /// The same after the most tries that a baseline makes, which cost this percentage of the method's cost.
    TriesExhausted { tries: u32, cost_percent: f64 },
}
