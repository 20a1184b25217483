//! Tests of the worker with real programs in real sandboxes. The tests share one binary, so that linking happens only
//! once and all kinds of tests run in parallel.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod checking;
mod functions;
mod joining;
mod judging;
mod leaks;
mod playing;
mod poorer_host;
mod python;
mod serving;

/// A Python expression for the paths that programs have left in the sandbox's `/tmp`. It needs the module `os`.
///
/// If Python's environment is in the host's `/tmp`, the sandbox mounts it there too. No program can make a mount point.
const LEFT_IN_TMP: &str = "[entry.path for entry in os.scandir('/tmp') if not os.path.ismount(entry)]";
