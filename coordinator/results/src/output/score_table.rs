//! Presents the table of scores.
//!
//! A finished table enters. Text, Markdown, CSV, LaTeX and the series of plots leave. This module never places or ranks
//! a run.

pub(crate) mod comparisons;
pub mod formats;
mod latex;
mod layout;
mod notes;
pub(crate) mod rankings;
mod screen;
pub(crate) mod series;
#[cfg(test)]
mod tests;
mod wording;
