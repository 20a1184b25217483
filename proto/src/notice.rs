//! What the coordinator tells those who follow a run. A notice gets its words where it is printed.

use std::fmt::{self, Display};

use crate::Remark;
use crate::amounts::{counted, rounded_tokens, usd};

/// How often a run repeats a sample that the server or the judge has lost.
pub const LOSS_REPEATS_MAX: u32 = 3;

/// A message about a run. [`Display`] gives its English words.
#[derive(Clone, Debug, PartialEq)]
pub enum Notice {
    /// A worker has made this remark for the first time in the run.
    Remark(Remark),
    /// The run's budget has held a call back for the first time.
    BudgetHoldsCalls,
    /// What the whole run will take, judging by its first `basis` samples.
    #[expect(missing_docs, reason = "the fields are what their names say")]
    Estimate {
        basis: u64,
        total: u64,
        bill: ExpectedBill,
        minutes_left: u64,
    },
    /// The run repeats its lost samples.
    LossesRepeated {
        /// The number of this repeat, from 1.
        count: u32,
    },
    /// A message that is neither translated nor compared by its figures.
    Other(String),
}

/// What a whole run is expected to cost.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ExpectedBill {
    /// Its tokens.
    pub tokens: f64,
    /// Their cost. `None` unless all prices are known.
    pub dollars: Option<f64>,
}

impl Notice {
    /// Returns the cost that the notice announces, in dollars.
    pub fn dollars(&self) -> Option<f64> {
        match self {
            Self::Estimate { bill, .. } => bill.dollars,
            Self::Remark(_) | Self::BudgetHoldsCalls | Self::LossesRepeated { .. } | Self::Other(_) => None,
        }
    }
}

impl<T: Into<String>> From<T> for Notice {
    fn from(text: T) -> Self {
        Self::Other(text.into())
    }
}

impl Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Remark(remark) => remark.fmt(f),
            Self::BudgetHoldsCalls => f.write_str(
                "the budget holds some slots back, because what is left of it is reserved for the calls in progress; a \
                 higher budget lets more calls run at once",
            ),
            Self::Estimate {
                basis,
                total,
                bill,
                minutes_left,
            } => write!(
                f,
                "estimate after {basis} of {total} samples: the run takes about {bill}, and {} of generation",
                counted(*minutes_left, "more minute")
            ),
            Self::LossesRepeated { count } => write!(
                f,
                "repeating the samples that the server or the judge has lost ({count} of at most {LOSS_REPEATS_MAX} times)"
            ),
            Self::Other(text) => f.write_str(text),
        }
    }
}

impl Display for ExpectedBill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tokens = rounded_tokens(self.tokens);
        match self.dollars {
            Some(dollars) => write!(f, "{tokens} and {}", usd(dollars)),
            None => f.write_str(&tokens),
        }
    }
}
