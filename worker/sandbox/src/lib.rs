//! The sandbox: runs one untrusted program at a time inside a long-lived container.
//!
//! Given a program's files, and the input and limits for each run, the sandbox returns the output and a [`RunEnd`]. It
//! never decides a verdict. All calls block, so the worker uses one dedicated thread per sandbox.
//!
//! A sandbox is created once ([`Sandbox::start`]) and reused for many tests ([`Sandbox::load`], then [`Sandbox::run`]
//! per test). Every run is a new process that handles one test, or several tests if a [`LapTracker`] is used. Checkers
//! and the test code of function tasks are treated like any other program.
//!
//! The process tree, with the pid namespace of each process:
//!
//! ```text
//! worker                    host namespace
//! └ supervisor              host namespace
//!   └ init                  sandbox namespace (pid 1)
//!     ├ server spawner      sandbox namespace
//!     ├ fork server         sandbox namespace
//!     │ └ program           program namespace
//!     ├ program init        program namespace (pid 1), nested in the sandbox namespace
//!     └ program             program namespace
//! ```
//!
//! - The *supervisor* is the worker's own binary, re-executed with an empty environment. It prepares the namespaces and
//!   then waits. When the worker or the init exits, the supervisor shuts down the sandbox and all of its programs.
//! - The *init* builds the file tree, drops its privileges and serves the worker's requests (`message`).
//! - The *program init* kills any processes that a run leaves behind.
//! - A *fork server* is a program that forks once per run (see [`ForkServer`], and `init::server` for the protocol).
//!   The *server spawner* starts each server in a namespace that programs cannot see.
//!
//! None of these sandbox processes ever holds an API key.
//!
//! The following layers isolate a program, from outermost to innermost: namespaces with a private file tree (if the
//! host allows them), the permanent removal of all capabilities, Landlock rules, a seccomp filter, resource limits, and
//! a cgroup for all of the program's processes (if the host has a writable cgroup; see `init::cgroup`).
//!
//! Without namespaces, the init also decides the calls that Landlock does not cover (`init::broker`).
//!
//! The sandbox tries to apply each layer. A [`Containment`] lists the layers that took effect and gives an overall
//! [`ContainmentGrade`].
//!
//! All `unsafe` code is in `sys`.

#![cfg_attr(not(test), warn(clippy::match_bool))]

mod channel;
mod containment;
mod error;
mod files;
mod filter;
mod host_scratch;
mod init;
mod laps;
mod memfd;
mod message;
mod overtime;
mod process_end;
mod run;
mod sandbox;
mod sys;

pub use containment::{Containment, ContainmentGrade, ContainmentLevel, SandboxLayer};
pub use error::SandboxError;
pub use host_scratch::{HostScratch, ScratchFlaw};
pub use init::{cpu_quotas, enter_if_sandbox, is_root_without_other_users, memory_limit_bytes};
pub use laps::LapTracker;
pub use memfd::{reopen, seal};
pub use overtime::OvertimePolicy;
pub use run::{
    CrossedLimit, OutputRedirects, PauseSwitch, ProcessStart, ProcessTermination, RunContinuation, RunEnd,
    RunLimits, RunParameters, StartedRun,
};
pub use sandbox::{
    CollectedFile, ForkServer, LeftFiles, NetworkAccess, Sandbox, SandboxConfig, ServerPreload,
};
