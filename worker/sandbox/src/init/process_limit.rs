//! Decides who enforces a program's limit on processes and threads: the kernel or `watch`.
//!
//! `RLIMIT_NPROC` applies to all threads of a user. It is exact only if the sandbox has a user of its own, or, from
//! Linux 5.14 on, a user namespace. Elsewhere a tight limit would let an editor or another sandbox use up the program's
//! share, and a right program would fail.

/// How many threads a user may start during a run, where the kernel counts all of them together. `watch` stops a
/// program that forks without end long before that.
const SHARED_HEADROOM: u64 = 4096;
/// The first version of Linux that counts processes separately in each user namespace.
const COUNTS_PER_NAMESPACE_SINCE: [u32; 2] = [5, 14];

/// Which other processes count against the kernel's limit for a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessCount {
    /// Only the fork servers, and this many of the sandbox's other processes.
    Own { helpers: u64 },
    /// All processes of a user of the host.
    Shared,
}

impl ProcessCount {
    /// Returns `RLIMIT_NPROC` for a program that may have `processes`, not counting the fork servers.
    pub(super) fn kernel_limit(self, processes: u32) -> u64 {
        let others = match self {
            Self::Own { helpers } => helpers,
            // Counting the user's threads would mean reading all of `/proc`. The host's total is an upper bound.
            Self::Shared => u64::from(rustix::system::sysinfo().procs) + SHARED_HEADROOM,
        };
        u64::from(processes) + others
    }

    /// Returns the number of threads above which `watch` ends a program that may have `processes`.
    pub(super) fn watched_limit(self, processes: u32) -> u64 {
        match self {
            // gVisor ignores `RLIMIT_NPROC`.
            Self::Own { .. } => 2 * u64::from(processes),
            Self::Shared => processes.into(),
        }
    }
}

/// Whether this kernel counts processes separately in each user namespace.
pub(super) fn counts_per_namespace() -> bool {
    let host = rustix::system::uname();
    let release = host.release().to_string_lossy();
    let numbers = release
        .split(['.', '-'])
        .map_while(|number| number.parse::<u32>().ok());
    numbers.ge(COUNTS_PER_NAMESPACE_SINCE)
}
