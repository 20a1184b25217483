//! Copies stored answers into a new run. The planner has chosen the runs that they come from.

pub(super) mod earlier_replies;
pub(super) mod source_run;
pub(super) mod sources;
