//! Text reports, pages, plots, tables and exports.
//!
//! Runs and their analyses enter, and text or bytes leave. Only [`export`] reads a run directory. This layer never writes
//! a file, and it leaves estimates and significance tests to the layers below.

pub mod export;
pub mod pages;
pub mod readable;
pub mod retry;
pub mod run_pair;
pub mod score_table;
pub mod speedup;
