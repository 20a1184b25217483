//! Reads the run directories that runs have left, and shows them: as comparisons on the console, and as pages.
//!
//! Paths of run directories enter, and their results leave. This folder never starts a run.

pub mod comparison;
pub(crate) mod page_server;
pub(crate) mod runs;
