//! Checks that programs behave the same in every start mode (way of launching a program), by running the programs in
//! `corpus/` in each mode.
//!
//! There are two comparisons. The first runs the fork servers as ordinary processes, driven by a minimal stand-in for
//! the sandbox's init process in `server.rs`, and compares their results with those of the plain interpreter. The
//! second (`sandboxed.rs`) runs the fork servers in a sandbox, and compares their results with those of a fresh
//! interpreter in that sandbox. Both compare stdout, stderr, and the exit status or signal.
//!
//! Set `ROUNDHOUSE_TEST_PYTHON` to use an interpreter other than the `python3` on `PATH`.

mod corpus;
mod differential;
mod fixture;
mod newest;
mod sandboxed;
mod server;
mod servers;
