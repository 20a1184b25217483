//! The cost of a sample, and the results of retrying until a sample passes the public tests.

pub use roundhouse_proto::ErrorCause;
use serde::{Deserialize, Serialize};

use crate::statistics::pass_at::PassAt;

/// What it costs to draw a sample, for all roles. Reused answers count in full, and late ones do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SampleCost {
    /// `None` if an answer has no token count.
    pub(crate) tokens: Option<f64>,
    /// Also `None` if a model has no price.
    pub(crate) cost_usd: Option<f64>,
}

/// How costs are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CostUnit {
    Usd,
    Tokens,
}

impl CostUnit {
    /// The units, with the preferred one first.
    pub(crate) const ALL: [Self; 2] = [Self::Usd, Self::Tokens];

    /// Returns the amount of `cost` in this unit, if it is known.
    pub(crate) fn measure(self, cost: SampleCost) -> Option<f64> {
        match self {
            Self::Usd => cost.cost_usd,
            Self::Tokens => cost.tokens,
        }
    }
}

/// One sample's calls to one model, without late answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelCalls {
    pub(crate) model: String,
    /// The number of calls that have a token count.
    pub(crate) counted: u64,
    pub(crate) uncounted: u64,
    /// The tokens of the prompts, whether or not they were cached.
    pub(crate) input: u64,
    pub(crate) output: u64,
}

/// The expected results of retrying with up to k tries, as means for one problem.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RetryPoint {
    #[serde(flatten)]
    pub(crate) score: PassAt,
    pub(crate) samples: f64,
    #[serde(flatten)]
    pub(crate) cost: SampleCost,
}
