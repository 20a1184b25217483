//! Shows submitted runs to a waiting client.
//!
//! This module takes the status and the events of runs. It gives the screen and the exit code. It never plans a run.

pub(super) mod comparison;
pub(super) mod run;
