//! Drives an experiment on a fleet, in a waiting client or in the coordinator.
//!
//! This module takes the outline of an experiment, and what its runs have stored. It gives released runs, later stages,
//! repeats of lost samples, and the conclusion. It never uploads a data set. `execute::driver` makes the decisions.

pub(super) mod client;
pub(super) mod facts;
pub mod supervisor;
