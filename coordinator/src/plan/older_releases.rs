//! What exists only so that a repeated command finds the runs of older releases, and does not pay for them again.

pub mod defaults;
pub mod packages;
pub mod protocol;
pub mod questions;
pub mod wording;
