//! Tests of a crash at each durable step, of full disks, and of damaged stores. `basics/crashes.rs` kills a run's processes.

mod disk;
mod repairing;
mod steps;
