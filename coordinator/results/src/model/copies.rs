//! The samples whose answers a run has copied from other runs, and what it has paid itself.

use serde::{Deserialize, Serialize};

/// The part of a sample that other runs have paid for.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SampleCopy {
    /// The ids of the runs that made the copied calls, in the order of those calls.
    pub(crate) paid_by: Vec<String>,
    /// The tokens of the copied calls.
    pub(crate) tokens: u64,
    /// The number of further answers that this run asked for.
    pub(crate) own_calls: u64,
    /// What this run paid for the sample, if that is known.
    pub(crate) paid_usd: Option<f64>,
}

/// The copies in a whole run.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunCopies {
    /// The number of samples that have a copied call.
    pub(crate) samples: usize,
    /// How many of them have calls of this run too.
    pub(crate) continued: usize,
    /// The tokens of the copied calls, or 0 if the summary names only their source.
    pub(crate) tokens: u64,
    /// What this run paid for all of its own calls, if that is known.
    pub(crate) paid_usd: Option<f64>,
}

impl SampleCopy {
    /// Returns the runs that paid, as the exports list them.
    pub(crate) fn payers(&self) -> String {
        self.paid_by.join(";")
    }
}
