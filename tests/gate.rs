//! The further tests of the real executables, which `cargo test` builds only with `--test gate`. The gate runs them all, except
//! those in a module named `sweeps`.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod caveats;
mod chaos;
mod cheats;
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
mod stored;
mod stories;
