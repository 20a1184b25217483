//! Behaviour that differs between versions of Linux, and that no call reveals.
//!
//! The sandbox is right on any kernel if it assumes the older behaviour, so a backport does no harm.

/// Whether `RLIMIT_NPROC` counts processes separately in each user namespace.
pub(super) fn counts_processes_per_namespace() -> bool {
    is_at_least([5, 14])
}

/// Whether the right to move a process into a control group is that of the process that opened `cgroup.procs`.
pub(super) fn checks_cgroup_rights_at_open() -> bool {
    is_at_least([5, 16])
}

pub(super) fn is_at_least(version: [u32; 2]) -> bool {
    let host = rustix::system::uname();
    let release = host.release().to_string_lossy();
    let numbers = release
        .split(['.', '-'])
        .map_while(|number| number.parse::<u32>().ok());
    numbers.ge(version)
}
