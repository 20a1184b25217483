//! What the cells of the table show: Pass@1, pass@k, a named score or the cost.

use std::fmt;
use std::str::FromStr;

use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};

/// The value that the cells show.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CellMeasure {
    /// Pass@1, the only measure that is ranked.
    #[default]
    PassAt1,
    /// pass@k for another k.
    PassAt(u32),
    /// One of a benchmark's named scores, or [`Self::POINTS`].
    Named(String),
    /// The exact cost of the run's calls, in dollars.
    Cost,
}

impl CellMeasure {
    /// The name of the mean share of the points.
    pub const POINTS: &str = "points";
}

/// A measure that no run of the table has.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub struct MissingMeasure {
    pub(super) wanted: String,
    pub(super) known: Vec<String>,
}

impl Diagnose for MissingMeasure {
    fn diagnostic(&self) -> Diagnostic {
        let Self { wanted, known } = self;
        Diagnostic::new(format!("no finished run has `{wanted}`"))
            .hint(format!("these runs have `{}`", known.join("`, `")))
    }
}

impl FromStr for CellMeasure {
    type Err = !;

    fn from_str(text: &str) -> Result<Self, !> {
        let lower = text.to_lowercase();
        Ok(match lower.strip_prefix("pass@").and_then(|k| k.parse().ok()) {
            Some(1) => Self::PassAt1,
            Some(k) => Self::PassAt(k),
            None if lower == "cost" => Self::Cost,
            None => Self::Named(text.to_owned()),
        })
    }
}

impl fmt::Display for CellMeasure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PassAt1 => out.write_str("pass@1"),
            Self::PassAt(k) => write!(out, "pass@{k}"),
            Self::Named(name) => out.write_str(&crate::analysis::score_table::names::line(name)),
            Self::Cost => out.write_str("cost"),
        }
    }
}
