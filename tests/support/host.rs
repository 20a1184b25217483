//! Detects this machine's capabilities for tests. Detection uses the system's own tools, never the code under test.
//!
//! Each `has_` or `is_` function reports the current test as [skipped](crate::skip) before it returns `false`.

use std::ffi::OsStr;
use std::process::{Command, Stdio};

use crate::skip::Need;

/// An unprivileged user that owns no files, for tests that run as root.
pub const OTHER_USER: &str = "1234";
/// A command prefix that lets root run a program as [`OTHER_USER`].
pub const AS_OTHER_USER: [&str; 6] = [
    "setpriv",
    "--reuid",
    OTHER_USER,
    "--regid",
    OTHER_USER,
    "--clear-groups",
];
/// The system Python, which every user may run.
pub const SYSTEM_PYTHON: &str = "/usr/bin/python3";

/// A command that creates the namespaces that a sandbox needs, and mounts a file system inside them.
const MAKE_NAMESPACES: &str =
    "unshare --user --map-root-user --mount --pid --fork --net --ipc --uts mount -t tmpfs none /tmp";

/// Whether `name` is a program on the `PATH`, or the absolute path of an existing file.
pub fn has_program(need: Need, name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed = std::env::split_paths(&path).any(|dir| dir.join(name).is_file());
    need.check(is_installed, &format!("`{name}` is not installed"))
}

/// Whether the tests run as root.
pub fn is_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    Need::ROOT.check(is_root, "the tests do not run as root")
}

/// Whether the kernel lets this user create the namespaces and the seccomp filter that a sandbox needs.
pub fn has_sandbox() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").expect("`/proc` is mounted");
    has_program(Need::SYSTEM_TOOLS, "unshare")
        && Need::SANDBOX.check(status.contains("\nSeccomp:"), "the kernel has no seccomp")
        && Need::SANDBOX.check(
            succeeds(MAKE_NAMESPACES.split(' ')),
            "the host does not allow namespaces",
        )
}

/// Whether an unprivileged user can create a sandbox. When the tests run as root, that user is [`OTHER_USER`].
pub fn has_sandbox_for_ordinary_user() -> bool {
    has_sandbox()
        && ordinary_user_can(
            MAKE_NAMESPACES.split(' '),
            "the host allows namespaces to root only",
        )
}

/// Whether an unprivileged user can create a sandbox and execute `program`. A program in root's home directory might be
/// inaccessible to that user.
pub fn is_usable_by_ordinary_user(program: &str) -> bool {
    let reason = format!("other users may not execute `{program}`");
    has_sandbox_for_ordinary_user() && ordinary_user_can(["test", "-x", program], &reason)
}

fn ordinary_user_can<'a>(command: impl IntoIterator<Item = &'a str>, reason: &str) -> bool {
    !rustix::process::geteuid().is_root()
        || (has_program(Need::SYSTEM_TOOLS, AS_OTHER_USER[0])
            && Need::HOST.check(succeeds(AS_OTHER_USER.into_iter().chain(command)), reason))
}

/// Whether the tests run in the emulated machine of `tests/deploy/kernels.sh`, which they may harm.
pub fn runs_in_test_machine() -> bool {
    std::env::var_os("ROUNDHOUSE_DISPOSABLE_HOST").is_some()
}

/// Returns the factor by which this machine needs longer time limits.
pub fn slowdown() -> u64 {
    if runs_in_test_machine() { 10 } else { 1 }
}

/// Whether a command can be started and exits with status 0. The first element of `words` is the program.
pub fn succeeds(words: impl IntoIterator<Item = impl AsRef<OsStr>>) -> bool {
    let mut words = words.into_iter();
    Command::new(words.next().expect("a command has a program"))
        .args(words)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}
