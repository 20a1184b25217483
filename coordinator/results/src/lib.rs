//! The run directory and its reports.
//!
//! This crate turns a run's summary, and the blobs that the summary references, into files and console text. The files
//! depend only on the stored records. Nothing here makes decisions about a run, and no decision depends on reading a
//! file back.
//!
//! Each layer imports only from those after it: [`writer`], [`output`], [`analysis`], [`caveats`], [`sentences`],
//! [`files`], [`model`], [`statistics`].

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod analysis;
pub mod caveats;
pub mod files;
pub mod model;
pub mod output;
pub mod sentences;
pub mod statistics;
pub mod writer;
