//! The command line, the client and the planner of the program `coordinator`.
//!
//! Flags enter, and become runs on this machine or on a cluster. The queue and its decisions are in the crate
//! `roundhouse_core`, which `roundhouse_server` drives.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod cli;
pub mod client;
pub mod commands;
pub mod console;
pub mod data;
pub mod execute;
pub mod flags;
pub mod messages;
pub mod plan;
pub mod request;
pub mod saved;
pub mod spec;

#[cfg(feature = "local")]
mod host;
mod observer;
mod run_search;
