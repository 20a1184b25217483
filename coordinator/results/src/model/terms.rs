//! What a conclusion depends on besides its two runs.

use std::collections::BTreeSet;

use roundhouse_core::limits::pricing::PriceTable;
use serde::{Deserialize, Serialize};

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
}
