//! A worker: generates programs with a model, or judges programs against tests.
//!
//! Each module imports only from the modules after it in this list: `cli`, `commands`, `service`, `prepare`, `metrics`,
//! `slots`, `external`, `link`, `outbox`, `generate`, `llm`, `log`.
//!
//! Without the `judge` feature, a worker only generates programs.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod cli;
pub mod commands;
pub mod external;
pub mod generate;
pub mod link;
pub mod llm;
pub mod log;
mod metrics;
pub mod outbox;
#[cfg(feature = "judge")]
pub mod prepare;
#[cfg(feature = "judge")]
pub mod service;
mod slots;
