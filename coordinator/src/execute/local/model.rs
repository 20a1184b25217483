//! Finds a local run's model: its checkpoints, its own server, and whether it answers.

pub(super) mod checkpoints;
pub(super) mod keyless;
pub(super) mod model_check;
pub(super) mod served;
