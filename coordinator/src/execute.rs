//! Carries out a request, on this machine or on a fleet.
//!
//! A back end, `local` or `fleet`, describes the wanted and the stored runs to the [planner](crate::plan). For an
//! experiment, the `driver` then decides what happens next, and `experiment` has the back end do it. A back end never
//! decides what is reused, or what comes next.

mod driver;
mod experiment;
pub mod fleet;
#[cfg(feature = "local")]
pub mod local;
mod planned;
mod tally;
pub(crate) mod unused;
