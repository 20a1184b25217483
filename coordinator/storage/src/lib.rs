//! The data directory of a coordinator.
//!
//! This crate stores the core's writes and the blobs that they refer to, and returns all stored state on startup. A
//! write is durable once the call that stores it returns. The crate never interprets a record or makes decisions.
//!

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod backup;
pub mod blobs;
pub mod data_dir;
pub mod disk;
pub mod failpoint;
pub mod identity;
pub mod new_file;
pub mod parallel;
pub mod private_file;
pub mod registry;
pub mod single_run;
pub mod store;
