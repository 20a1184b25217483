//! The first tier, which `cargo test` runs: the basic uses of the real executables, the simulator, and the rules for the source
//! tree. The tests share one binary, so that linking happens once and all tests run in parallel.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod basics;
mod cli;
mod simulation;
mod tidy;
