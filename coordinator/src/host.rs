//! Judges programs on this host, without a worker.
//!
//! The settings of a sandbox enter. Running sandboxes leave, or the proof that they work. This folder never calls a model.

pub(crate) mod check;
pub(crate) mod sandboxes;
