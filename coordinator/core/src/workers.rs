//! Tracks which workers are connected and what they offer, and handles joining, checks and draining.

pub mod checks;
pub(crate) mod drain;
pub(crate) mod fleet;
pub mod interpreter;
pub(crate) mod join;
pub(crate) mod needs;
pub(crate) mod time_limits;
