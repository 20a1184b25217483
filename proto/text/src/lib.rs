//! User-facing text formatting.
//!
//! This crate formats names, messages, numbers and limits as text that is safe to print on one line of a
//! terminal or report. It never reads files or clocks, and never modifies the underlying data.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod csv;
pub mod escapes;
pub mod limits;
pub mod line;
pub mod number;
pub mod or_none;
pub mod quote;
pub mod run_id;
pub mod secrets;
pub mod template;
