//! A cell of the table of scores, which holds one run's results.

use roundhouse_proto::run::benchmark::{OFFICIAL_SCORE, ProtocolDeparture};
use serde::Serialize;

use super::problem_set::DifficultyScore;
use super::settings::RunSetting;
use super::twins::Twin;
use crate::model::answered_by::AnsweringModel;
use crate::model::caveat::Caveat;
use crate::model::method_faults::MethodFaults;
use crate::model::retry::SampleCost;
use crate::model::scores::{MeanPoints, OfficialDeparture, SuiteScores};
use crate::model::test_caveats::TestCaveats;
use crate::model::unequal_workers::UnequalWorkers;
use crate::statistics::pass_at::PassAt;
use crate::statistics::score_range::ScoreRange;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ScoreCell {
    /// An index into the rows.
    pub(crate) row: usize,
    /// An index into the columns.
    pub(crate) column: usize,
    /// The run directory, as the user would type it.
    pub(crate) run: String,
    /// The number of samples of all problems.
    pub(crate) samples: usize,
    /// Pass@1. `None` for an unfinished run.
    pub(crate) score: Option<PassAt>,
    pub(crate) unfinished: Option<ScoreRange>,
    /// Whether no sample has ended, as in a run that its experiment's budget has not reached.
    #[serde(skip)]
    pub(crate) is_waiting: bool,
    pub(crate) rank: Option<ScoreRank>,
    /// The p-value of the paired test against the best score, corrected for the number of comparisons.
    pub(crate) p_value: Option<f64>,
    /// `None` if the benchmark has no protocol.
    pub(crate) departures: Option<Vec<ProtocolDeparture>>,
    /// Whether the run called no model.
    pub(crate) offline: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) answered_by: Vec<AnsweringModel>,
    #[serde(skip)]
    pub(crate) twins: Vec<Twin>,
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub(crate) method_faults: MethodFaults,
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub(crate) test_caveats: TestCaveats,
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub(crate) unequal_workers: UnequalWorkers,
    /// The other runs of the table that have some of the same samples.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) shares_samples: Vec<SharedSamples>,
    /// As in summary.json. `None` for an unfinished run.
    pub(crate) pass_at_k: Option<Vec<PassAt>>,
    pub(super) suites: Option<SuiteScores>,
    /// Whether only the benchmark's official comparison has judged the run, so that Pass@1 is its official score too.
    #[serde(skip)]
    pub(super) is_official: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) points: Option<MeanPoints>,
    /// `None` for an unfinished run, and if a model has no price.
    pub(crate) cost_usd: Option<f64>,
    pub(crate) sample_cost: SampleCost,
    /// Those of the run, and of its difference from a better run of its column.
    pub(crate) caveats: Vec<Caveat>,
    /// The method's name in the run's own reports, which decides its colour.
    #[serde(rename = "method_label")]
    pub(crate) method: String,
    /// Whether the run has carried out that method, and was not given its programs.
    #[serde(skip)]
    pub(super) has_own_method: bool,
    /// Empty for an unfinished run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) by_difficulty: Vec<DifficultyScore>,
    /// Pass@1 by month, with the months counted from the year 0.
    #[serde(skip)]
    pub(crate) by_month: Vec<(f64, PassAt)>,
    /// The settings that the runs on one line of a plot must share.
    #[serde(skip)]
    pub(crate) settings: Vec<RunSetting>,
}

/// The samples that a cell's run shares with another run.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SharedSamples {
    pub(crate) run: String,
    pub(crate) samples: usize,
    #[serde(skip)]
    pub(super) column: usize,
}

impl ScoreCell {
    /// Whether the run shares samples with another one of its column, and so could be mistaken for a repetition.
    pub(crate) fn is_dependent(&self) -> bool {
        self.shares_samples
            .iter()
            .any(|other| other.column == self.column)
    }

    /// Returns why the run's official score is not comparable with published ones.
    pub(crate) fn official_departure(&self) -> Option<OfficialDeparture> {
        self.suites.as_ref()?.get(OFFICIAL_SCORE)?.departure
    }

    /// Returns the departures that get a mark. Our own wording of a prompt is the same for every model, so it gets none.
    pub(crate) fn marked_departures(&self) -> impl Iterator<Item = &ProtocolDeparture> {
        let all = self.departures.iter().flatten();
        all.filter(|departure| !departure.is_own_wording())
    }
}

/// What a cell shows for the table's measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CellValue {
    pub(crate) value: f64,
    /// The 95% confidence interval, if the value has one.
    pub(crate) interval: Option<(f64, f64)>,
}

impl CellValue {
    pub(super) fn without_interval(value: f64) -> Self {
        Self {
            value,
            interval: None,
        }
    }
}

impl From<PassAt> for CellValue {
    fn from(estimate: PassAt) -> Self {
        Self {
            value: estimate.rate,
            interval: Some((estimate.low, estimate.high)),
        }
    }
}

/// How a score compares with the best one of its column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ScoreRank {
    Best,
    /// The paired test cannot tell the score from the best one.
    Tied,
    Worse,
}

impl ScoreRank {
    /// Whether the best score among these ranks of a column is significantly above all others.
    pub(crate) fn has_clear_lead(ranks: impl Iterator<Item = Option<Self>>) -> bool {
        let ranks: Vec<Self> = ranks.flatten().collect();
        let worse_count = ranks.iter().filter(|rank| **rank == Self::Worse).count();
        worse_count > 0 && worse_count + 1 == ranks.len()
    }
}
