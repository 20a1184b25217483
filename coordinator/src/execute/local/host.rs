//! Checks that this machine can judge a run before that run pays for a call, and observes what its results depend on.

pub(super) mod deferred;
pub(super) mod interpreter;
pub(super) mod observed;
pub(super) mod proof;
pub(super) mod references;
