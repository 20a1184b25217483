//! The run directory and its reports.
//!
//! This crate turns a run's summary, and the blobs that the summary references, into files and console text. The files
//! depend only on the stored records. Nothing here makes decisions about a run, and no decision depends on reading a
//! file back. [`pages`] renders HTML from the files.

pub mod export;
pub mod moment;
pub mod pages;
pub mod recording;
pub mod report;
pub mod run_dir;
pub mod run_pair;
pub mod score_table;
pub mod sentences;
pub mod settings;
pub mod writer;
