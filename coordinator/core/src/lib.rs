//! The coordinator's decision logic. It uses no clock, disk, network or randomness.
//!
//! [`Coordinator::handle`] receives one event and the current time, and updates the state. It fills an [`Effects`] with
//! the writes to store, and with the commands to execute once those writes are durable. This lets tests simulate any
//! sequence of crashes, late messages and duplicates.

#![cfg_attr(not(test), warn(clippy::match_bool))]

/// Unit tests include helpers from the integration tests, which refer to the crate by this name.
#[cfg(test)]
extern crate self as roundhouse_core;

pub mod clock;
pub mod comparison;
mod coordinator;
mod effects;
mod event;
mod job;
mod leases;
pub mod limits;
mod owner;
mod queue;
pub mod record;
pub mod run;
pub mod runs;
pub mod views;
pub mod workers;

pub use clock::{EventTime, WallTimestamp};
pub use coordinator::{Coordinator, CoordinatorTimeouts};
pub use effects::{Command, Effects, ProgressEvent, RunFiles, link_blocked_by};
pub use event::{Event, LinkId};
pub use owner::{Owner, OwnerKind, RunAction};
