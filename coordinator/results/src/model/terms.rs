//! conclusion.json: what a conclusion depends on besides its two runs, and its figures.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::limits::pricing::PriceTable;
use roundhouse_proto::Digest;
use serde::{Deserialize, Deserializer, Serialize};

use super::comparison::ComparisonFigures;

/// The file in a method's run directory. A waiting client saves it in the working directory, after the run's id and a dot.
pub const TERMS_FILE: &str = "conclusion.json";

/// The terms on which a command has compared its methods with their baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ComparisonTerms {
    /// The id of the baseline's run.
    pub baseline: String,
    /// The number of methods for which the test is corrected.
    pub methods: usize,
    /// The ids of those of their runs that had results.
    pub method_runs: BTreeSet<String>,
    /// The number of later stages that the baseline had. Releases up to 0.6 did not record it.
    #[serde(default)]
    pub later_stages: usize,
    /// The price of each model.
    pub prices: PriceTable,
    /// When the command compared them.
    pub concluded_unix_us: i64,
    /// How the command asked for its baseline. Releases up to 0.6 did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sampling: Option<BaselineSampling>,
    /// By the id of a method's run: the files with older content that it has read, and that any run had written by the time
    /// of the conclusion. The run's own summary knows only the runs before it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier_files: BTreeMap<String, BTreeSet<String>>,
    /// Who submitted the command, in a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// What one method has achieved on these terms. Releases up to 0.6 did not record it.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "if_readable"
    )]
    pub result: Option<SavedResult>,
}

/// The values of `--baseline-samples` and `--baseline-temperature`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct BaselineSampling {
    /// `None` stands for `auto`.
    pub samples: Option<usize>,
    /// `None` if it was left to the server.
    pub temperature: Option<f64>,
}

/// A method's figures. They are out of date once either run has other verdicts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedResult {
    #[serde(flatten)]
    pub(crate) figures: ComparisonFigures,
    pub(crate) method_verdicts: Digest,
    pub(crate) baseline_verdicts: Digest,
}

/// A newer release may have saved a reason that this one lacks. The figures are then computed again.
fn if_readable<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SavedResult>, D::Error> {
    let value = serde_json::Value::deserialize(deserializer)?;
    Ok(serde_json::from_value(value).ok())
}
