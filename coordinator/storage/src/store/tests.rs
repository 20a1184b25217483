//! End-to-end tests of the stores: behavior common to all stores, crash recovery and repair.

pub(super) mod conformance;
mod crash;
mod repairing;
mod shared;
