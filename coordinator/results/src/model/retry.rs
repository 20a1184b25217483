//! The cost of a sample, and the results of retrying until a sample passes the public tests.

use roundhouse_proto::{Failure, FailureClass};
use serde::{Deserialize, Serialize};

use crate::statistics::pass_at::PassAt;

/// How a worker's message goes on after the name of a method that failed by itself.
const CRASHES: [&str; 5] = [
    "ended with ",
    "did not end within ",
    "printed more than ",
    "returned more than ",
    "exited before ",
];
/// The HTTP statuses with which a server rejects a request for its content.
const REFUSALS: [&str; 4] = ["400 ", "413 ", "422 ", "451 "];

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

/// Why a sample ended with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCause {
    /// The method itself crashed or ran out of time.
    Crash,
    /// The server rejected a request for its content.
    Refusal,
    /// The server, a worker or the judge lost the sample.
    Loss,
}

impl ErrorCause {
    /// Reads the cause from the start of the message, which is all that older workers and stored runs have. What a
    /// method or a server wrote comes later in it.
    pub fn from_failure(failure: &Failure) -> Self {
        let mut message = failure.message.as_str();
        if let Some((attempts, last)) = message.split_once(": ")
            && attempts.starts_with("given up after ")
        {
            message = last;
        }

        let has_form = |subject: &str, name_end: &str, faults: &[&str]| {
            let parts = message
                .strip_prefix(subject)
                .and_then(|rest| rest.split_once(name_end));
            parts.is_some_and(|(_, rest)| faults.iter().any(|fault| rest.starts_with(fault)))
        };

        if has_form("the method `", "` ", &CRASHES) {
            Self::Crash
        } else if failure.class == FailureClass::Model && has_form("endpoint `", "`: ", &REFUSALS) {
            Self::Refusal
        } else {
            Self::Loss
        }
    }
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
