//! Text that the user reads.
//!
//! Names, messages, numbers, moments and limits enter; text leaves that is safe to print on one line of a terminal or
//! a report. Nothing here reads a file or a clock, and the data itself is never changed.

pub mod csv;
pub mod escapes;
pub mod limits;
pub mod line;
pub mod moment;
pub mod number;
pub mod or_none;
pub mod quote;
