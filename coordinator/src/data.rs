//! Gets a data set ready for a command: downloads its files, and unpacks each problem once.
//!
//! The source of a data set enters, and its files and problems leave. This folder never sees a run's options or state.

pub mod hub;
pub mod problem_cache;
