//! The judge, which runs programs against their tests and produces reports.
//!
//! For each program, the [`SandboxPool`] either returns a cached report or queues the program. The program's `plan`
//! selects the next test case. `run` executes that test case in one of the `sandboxes`, in the way that the program's
//! [`language`] requires. `output` reads the program's output and derives the verdict, which the `plan` records. Each
//! module imports only from the modules after it in this list: `pool`, `run`, `plan`, `output`, `sandboxes`,
//! `language`.
//!
//! A judged program never sees an expected output. Expected outputs enter a sandbox only while a checker runs there. A
//! function task's tests run in their own sandbox, unless the task specifies that they run in the program's process.
//! This crate never talks to the coordinator, and it writes nothing but caches to disk.
//!
//! Every log event uses its file's `LOG_TARGET`, which starts with `roundhouse_worker::evaluate`. Operators filter by
//! these targets, so the targets are independent of the module paths.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod language;

mod output;
mod plan;
mod pool;
mod run;
mod sandboxes;
#[cfg(test)]
mod tests;
mod user_cache;

pub use pool::cancellation::CancellationHandle;
pub use pool::error::PoolError;
pub use pool::evaluation::LoadedEvaluation;
pub use pool::scratch::needs_namespaces;
pub use pool::{SandboxPool, cpu_limits, sandboxes_for, usable_cpus};
pub use roundhouse_sandbox::{CollectedFile, NetworkAccess, enter_if_sandbox, memory_limit_bytes};
pub use run::checker::record_checker_warnings;
pub use sandboxes::features::{LayerStatus, SandboxFeatures};
pub use sandboxes::files::ProgramFiles;
pub use sandboxes::isolation;
pub use user_cache::cache_directory;
