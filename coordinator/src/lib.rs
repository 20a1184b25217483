//! The coordinator: manages the problem queue, assigns jobs to workers, and writes run directories and reports.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod cli;
pub mod client;
pub mod commands;
pub mod comparison;
pub mod console;
pub mod execute;
pub mod flags;
pub mod hub;
pub mod message_list;
pub mod plan;
pub mod problem_cache;
pub mod request;
pub mod spec;

#[cfg(feature = "local")]
mod host_check;
mod note_language;
mod observer;
mod page_server;
mod run_search;
#[cfg(feature = "local")]
mod sandboxes;
mod saved_runs;
