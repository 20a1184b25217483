//! Read-only views of the state.

pub(crate) mod current;
pub mod details;
pub(crate) mod explain;
pub mod explanation;
pub mod figures;
pub mod outage;
pub mod status;
pub mod summary;
pub mod tally;
pub mod waits;
