//! Measures a method's own time, which is all that counts against `--method-timeout`.

use std::time::Duration;

use procfs::process::all_processes;

/// The most that one wait counts. If a wait takes longer, the worker was suspended or the host stood still.
const STEP: Duration = Duration::from_millis(250);
/// How many times its timeout a method may wait for a processor, before its sample is lost.
const DELAY_FACTOR_MAX: u32 = 9;

/// The time that a method has left.
pub(super) struct MethodClock {
    timeout: Duration,
    left: Duration,
    /// The time that was given back, because the method had waited for a processor.
    refunded: Duration,
    /// The method's process group.
    group: i32,
}

/// Why a method's time is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeEnd {
    /// The method has used it up.
    Used,
    /// The host is too busy to run the method.
    Starved,
}

/// What the kernel's scheduler has recorded about the living threads of a process group.
#[derive(Clone, Copy, Default)]
struct ProcessorUse {
    /// The time for which they have run, added up.
    running: Duration,
    /// The longest time for which one of them was ready to run, and had no processor.
    waiting: Duration,
}

impl MethodClock {
    pub(super) fn new(timeout: Duration, group: i32) -> Self {
        Self {
            timeout,
            left: timeout,
            refunded: Duration::ZERO,
            group,
        }
    }

    /// Returns how long the caller may wait before it calls [`Self::count`].
    pub(super) fn next_step(&self) -> Duration {
        self.left.min(STEP)
    }

    /// Counts time in which the method has waited for no call, no test and no user.
    pub(super) fn count(&mut self, elapsed: Duration) -> Result<(), TimeEnd> {
        self.left = self.left.saturating_sub(elapsed.min(STEP));
        if !self.left.is_zero() {
            return Ok(());
        }

        self.refund(ProcessorUse::of_group(self.group))
    }

    /// Gives back the time for which the method has waited for a processor. Its own threads may have kept it waiting, so
    /// it never gets more processor time than its timeout.
    fn refund(&mut self, used: ProcessorUse) -> Result<(), TimeEnd> {
        let new_wait = used.waiting.saturating_sub(self.refunded);
        let refund = new_wait.min(self.timeout.saturating_sub(used.running));
        if refund < STEP {
            return Err(TimeEnd::Used);
        }
        if self.refunded >= self.timeout.saturating_mul(DELAY_FACTOR_MAX) {
            return Err(TimeEnd::Starved);
        }

        self.refunded += refund;
        self.left = refund;
        Ok(())
    }
}

impl ProcessorUse {
    /// Reads `/proc`. A thread whose figures cannot be read is left out.
    fn of_group(group: i32) -> Self {
        let processes = all_processes().into_iter().flatten().flatten();
        let members = processes.filter(|process| process.stat().is_ok_and(|stat| stat.pgrp == group));
        let threads = members.flat_map(|process| process.tasks()).flatten().flatten();

        let mut total = Self::default();
        for times in threads.flat_map(|thread| thread.schedstat()) {
            total.running += Duration::from_nanos(times.sum_exec_runtime);
            total.waiting = total.waiting.max(Duration::from_nanos(times.run_delay));
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn used(running_s: u64, waiting_s: u64) -> ProcessorUse {
        ProcessorUse {
            running: Duration::from_secs(running_s),
            waiting: Duration::from_secs(waiting_s),
        }
    }

    #[test]
    fn standstill_counts_as_one_step() {
        let mut clock = MethodClock::new(TIMEOUT, 0);

        assert_eq!(clock.count(Duration::from_hours(1)), Ok(()));
        assert_eq!(clock.left + STEP, TIMEOUT);
    }

    #[test]
    fn wait_for_a_processor_is_refunded_once() {
        let mut clock = MethodClock::new(TIMEOUT, 0);

        assert_eq!(clock.refund(used(2, 6)), Ok(()));
        assert_eq!(clock.left, Duration::from_secs(6));
        assert_eq!(clock.refund(used(2, 6)), Err(TimeEnd::Used));
    }

    #[test]
    fn wait_for_own_threads_is_not_refunded() {
        let mut clock = MethodClock::new(TIMEOUT, 0);

        assert_eq!(clock.refund(used(20, 8)), Err(TimeEnd::Used));
    }

    #[test]
    fn endless_wait_is_blamed_on_the_host() {
        let mut clock = MethodClock::new(TIMEOUT, 0);

        let end = (1..20).find_map(|round| clock.refund(used(0, 10 * round)).err());
        assert_eq!(end, Some(TimeEnd::Starved));
    }
}
