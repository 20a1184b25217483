//! Tests of the real executables and of the coordinator's core logic. The tests share one binary, so that linking
//! happens once and all tests run in parallel.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod caveats;
mod chaos;
mod cheats;
mod cli;
mod cluster;
mod deploy;
mod differential;
mod experiments;
mod fitting;
mod hosts;
mod journey;
mod kernels;
mod python_package;
mod real_data;
mod real_model;
mod recovery;
mod runs;
mod simulation;
mod stored;
mod stories;
mod tidy;
