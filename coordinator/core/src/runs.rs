//! The life cycle of a run, from submission to the last written file. `pipeline` holds a run in memory, and the other
//! modules modify it.

pub(crate) mod cancel;
pub(crate) mod delete;
pub(crate) mod edits;
pub(crate) mod hold;
mod identity;
pub mod load;
pub(crate) mod losses;
pub(crate) mod missing_packages;
pub(crate) mod pause;
pub mod pending_files;
pub(crate) mod pipeline;
pub(crate) mod sessions;
pub(crate) mod settle;
pub(crate) mod shared_budget;
pub mod sources;
pub(crate) mod stalls;
pub(crate) mod submit;
mod totals;
