//! Enforces a program's limit on processes and threads, also where the kernel cannot do that alone.
//!
//! `RLIMIT_NPROC` applies to all threads of a user. It is exact only if the sandbox has a user of its own, or, from
//! Linux 5.14 on, a user namespace. Elsewhere an editor or another sandbox could use up the program's share, and a
//! right program would fail. There the kernel's limit leaves some headroom, `watch` enforces the program's own limit,
//! and a run during which others used up the headroom does not count.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::sys;

/// How many threads the user may start elsewhere during a run. A program that forks without end can take them all before
/// `watch` ends it. With thousands, it would leave the init no CPU time to do so.
const HEADROOM: u64 = 192;
/// The precision with which a user's threads are counted.
const STEP: u64 = 32;
const USER_THREADS_MAX: u64 = 1 << 17;

/// Which other processes count against the kernel's limit for a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessCount {
    /// Only the fork servers, and this many of the sandbox's other processes.
    Own { helpers: u64 },
    /// All threads of the init's user. The numbers are those at the start of the run.
    Shared { user_threads: u64, host_threads: u16 },
}

impl ProcessCount {
    pub(super) const SHARED: Self = Self::Shared {
        user_threads: STEP,
        host_threads: 0,
    };

    /// Counts the other processes at the start of a run.
    pub(super) fn update(&mut self) {
        self.update_with(count_host_threads, user_has_fewer_threads_than);
    }

    fn update_with(&mut self, count_host: impl Fn() -> u16, user_has_fewer_than: impl Fn(u64) -> bool) {
        let Self::Shared {
            user_threads,
            host_threads,
        } = self
        else {
            return;
        };

        // Others may end while the user's threads are counted. The host's lowest total is kept, since a higher one
        // would hide as many new threads from `is_crowded`.
        *host_threads = count_host();
        let mut has_fewer_than = |count| {
            let has_fewer = user_has_fewer_than(count);
            let total = count_host();
            if growth(*host_threads, total) < 0 {
                *host_threads = total;
            }
            has_fewer
        };

        while *user_threads > STEP && has_fewer_than(*user_threads - STEP) {
            *user_threads -= STEP;
        }
        while *user_threads < USER_THREADS_MAX && !has_fewer_than(*user_threads) {
            *user_threads += STEP;
        }
    }

    /// Returns `RLIMIT_NPROC` for a program that may have `processes`, not counting the fork servers.
    pub(super) fn kernel_limit(self, processes: u32) -> u64 {
        let others = match self {
            Self::Own { helpers } => helpers,
            Self::Shared { user_threads, .. } => user_threads + HEADROOM,
        };
        u64::from(processes) + others
    }

    /// Returns the number of threads above which `watch` ends a program that may have `processes`.
    pub(super) fn watched_limit(self, processes: u32) -> u64 {
        match self {
            // gVisor ignores `RLIMIT_NPROC`.
            Self::Own { .. } => 2 * u64::from(processes),
            Self::Shared { .. } => processes.into(),
        }
    }

    /// Whether the user has started so many threads during the run that the kernel may have refused the program one.
    /// The program itself has `own_threads`.
    pub(super) fn is_crowded(self, own_threads: u64) -> bool {
        let Self::Shared {
            user_threads,
            host_threads,
        } = self
        else {
            return false;
        };

        // The host's total costs much less to read.
        let growth = growth(host_threads, count_host_threads());
        u64::try_from(growth).is_ok_and(|growth| growth > HEADROOM / 2)
            && !user_has_fewer_threads_than(user_threads + own_threads + HEADROOM - STEP)
    }
}

/// Who has started too many threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ThreadExcess {
    Program,
    Others,
}

impl ThreadExcess {
    /// Finds the excess, if there is one, given the number of `threads` that the program had a moment ago.
    pub(super) fn find(
        threads: u64,
        threads_max: u64,
        is_crowded: impl FnOnce() -> bool,
        count_again: impl FnOnce() -> u64,
    ) -> Option<Self> {
        if threads > threads_max {
            return Some(Self::Program);
        }
        if !is_crowded() {
            return None;
        }

        // The new threads may be the program's own, since a fork bomb can hold up the init for seconds.
        if count_again() > threads_max {
            Some(Self::Program)
        } else {
            Some(Self::Others)
        }
    }
}

/// Returns the lowest 16 bits of the host's number of threads.
fn count_host_threads() -> u16 {
    rustix::system::sysinfo().procs
}

fn growth(before: u16, after: u16) -> i16 {
    after.wrapping_sub(before).cast_signed()
}

/// Asks the kernel, by forking under that limit. `/proc` would be slow, and does not show the user's other containers.
fn user_has_fewer_threads_than(count: u64) -> bool {
    let before = getrlimit(Resource::Nproc);
    let current = Some(count.min(before.maximum.unwrap_or(u64::MAX)));
    let can_fork =
        setrlimit(Resource::Nproc, Rlimit { current, ..before }).is_ok() && sys::in_child(|| Ok(())).is_ok();

    // A soft limit can always be restored.
    let _ = setrlimit(Resource::Nproc, before);
    can_fork
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn program_that_forks_after_the_count_is_blamed_for_the_crowd() {
        for (later_threads, expected) in [(250, ThreadExcess::Program), (32, ThreadExcess::Others)] {
            let threads = Cell::new(4);
            let is_crowded = || {
                threads.set(later_threads);
                true
            };

            let excess = ThreadExcess::find(threads.get(), 32, is_crowded, || threads.get());
            assert_eq!(excess, Some(expected));
        }
    }

    #[test]
    fn threads_that_end_during_the_count_leave_both_totals() {
        for other_users in [100, u16::MAX - 100] {
            let own_user = Cell::new(300);
            let count_host = || other_users.wrapping_add(own_user.get());
            let user_has_fewer_than = |count| {
                own_user.set(10);
                10 < count
            };

            let mut count = ProcessCount::SHARED;
            count.update_with(count_host, user_has_fewer_than);

            let expected = ProcessCount::Shared {
                user_threads: STEP,
                host_threads: other_users + 10,
            };
            assert_eq!(count, expected);
        }
    }
}
