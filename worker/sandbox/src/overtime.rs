//! Overtime: how far a program must exceed its CPU limit until the load of the host cannot be the cause.
//!
//! In: the pace of the processor and the load of the host during a run. Out: a factor for the limit. CPU time does not
//! include waiting for a processor, but the same work takes more of it beside other work: on the other thread of the
//! core, at a lower clock rate, with less cache. The init shares the program's processor, so it measures the first two
//! with a short loop of its own. Margins stand for what that loop does not feel. A program that had the host to itself
//! gets almost none, since a second run would find the same conditions.

use std::hint::black_box;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// The longest run with overtime, in CPU limits.
pub(crate) const FACTOR_MAX: u32 = 3;
/// The margin for a fork with at most [`TINY_BYTES_MAX`] and [`TINY_FAULTS_MAX`]: its data fit into its core's caches.
const MARGIN_TINY: f64 = 1.05;
/// The margin for another program of at most [`SMALL_BYTES_MAX`].
const MARGIN_SMALL: f64 = 1.15;
/// The margin for a larger one, which depends on the caches and the memory that all cores share.
const MARGIN_LARGE: f64 = 1.5;
/// Little more than an interpreter needs for itself.
const SMALL_BYTES_MAX: u64 = 24 << 20;
/// Slightly more page faults than a forked interpreter has by itself. Each brings one page that the program uses.
const TINY_FAULTS_MAX: u64 = 384;
/// Leaves no room for more than one huge page beside an interpreter; each of those takes only one fault.
const TINY_BYTES_MAX: u64 = 12 << 20;
/// CPU time after which the load of the host is watched. Reading it takes long on a host with many processors.
pub(crate) const WATCH_LOAD_AFTER_US: u64 = 50_000;
/// The slowdown where it is not measured: that of two busy threads on one core, at worst.
const SLOWDOWN_ASSUMED: f64 = 2.0;
/// Fewest samples for a measured slowdown.
const SAMPLES_MIN: u32 = 10;
/// Length of one loop.
const LOOP: Duration = Duration::from_micros(10);
/// Loops of one sample. The best counts: the first finds cold caches, and any may be interrupted.
const SAMPLE_LOOPS: u32 = 3;
/// Loops that measure the pace without programs.
const IDLE_LOOPS: u32 = 200;

/// What happens when a program reaches its CPU limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Overtime {
    /// It is killed.
    None,
    /// It continues until [`crate::Crossed::Overtime`], for at most three times its limit in total.
    Granted,
}

/// The pace of one processor during one run. A pace is in rounds of the loop a second.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    sum: u64,
    samples: u32,
}

impl Pace {
    /// Measures the processor of the caller, and returns its pace.
    pub(crate) fn sample(&mut self) -> u64 {
        let pace = best_of(SAMPLE_LOOPS);
        self.sum += pace;
        self.samples += 1;
        pace
    }

    /// After how many CPU limits a program would have exceeded its limit at the pace `best` too.
    pub(crate) fn factor(&self, best: u64, footprint: Footprint) -> f64 {
        let slowdown = match self.samples {
            ..SAMPLES_MIN => SLOWDOWN_ASSUMED,
            samples => best as f64 * f64::from(samples) / self.sum as f64,
        };
        let margin = match (footprint.memory_bytes, footprint.faults) {
            (..=TINY_BYTES_MAX, Some(..=TINY_FAULTS_MAX)) => MARGIN_TINY,
            (..=SMALL_BYTES_MAX, _) => MARGIN_SMALL,
            _ => MARGIN_LARGE,
        };
        slowdown.max(1.0) * margin
    }
}

/// How much memory a program uses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Footprint {
    /// Its largest resident size.
    pub(crate) memory_bytes: u64,
    /// Its page faults, if it was forked from an interpreter and they are known.
    pub(crate) faults: Option<u64>,
}

/// CPU time up to one moment, in microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// Of all processors of the host.
    pub(crate) host_us: u64,
    /// Of the program.
    pub(crate) program_us: u64,
}

impl Load {
    /// After how many CPU limits a program, which has reached its limit now, would have exceeded it on an idle host too.
    /// Assumes the worst: that all other work ran beside it and slowed it by [`FACTOR_MAX`], as did the time before
    /// `first` and as will its overtime. None if that sets no bound.
    pub(crate) fn factor_since(self, first: Self) -> Option<f64> {
        let own = self.program_us.checked_sub(first.program_us)?;
        let all = self.host_us.checked_sub(first.host_us)?;
        // The host counts in ticks; some kernels for containers count nothing.
        if all < own - own / 10 {
            return None;
        }
        let share = (first.program_us + all.saturating_sub(own)) as f64 / self.program_us as f64;
        (share < 1.0).then(|| 1.0 + share * f64::from(FACTOR_MAX - 1))
    }
}

/// The pace of this host before the first sandbox of this process started.
pub(crate) fn idle_pace() -> u64 {
    static PACE: OnceLock<u64> = OnceLock::new();
    *PACE.get_or_init(|| best_of(IDLE_LOOPS))
}

fn best_of(loops: u32) -> u64 {
    (0..loops).map(|_| pace()).max().unwrap_or(0)
}

/// Its steps do not wait for each other, so it needs the whole core and feels a second thread on it.
#[inline(never)]
fn pace() -> u64 {
    let (begun, mut rounds) = (Instant::now(), 0_u32);
    loop {
        for step in 0..256_u64 {
            black_box(black_box(step) ^ black_box(step << 1));
        }
        rounds += 1;
        let took = begun.elapsed();
        if took >= LOOP {
            return (f64::from(rounds) / took.as_secs_f64()) as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overtime_grows_with_the_slowdown_and_the_memory() {
        let factor = |pace: u64, samples: u32, memory_bytes, faults| {
            let sum = pace * u64::from(samples);
            Pace { sum, samples }.factor(100, Footprint { memory_bytes, faults })
        };
        assert_eq!(factor(100, 50, 1, Some(200)), MARGIN_TINY);
        assert_eq!(factor(200, 50, 1, Some(200)), MARGIN_TINY);
        assert_eq!(factor(100, 50, 1, None), MARGIN_SMALL);
        assert_eq!(factor(100, 50, 16 << 20, Some(200)), MARGIN_SMALL);
        assert_eq!(factor(80, 50, 1, Some(2_000)), 1.25 * MARGIN_SMALL);
        assert_eq!(factor(100, 50, 1 << 30, Some(200)), MARGIN_LARGE);
        assert_eq!(factor(100, 2, 1 << 30, Some(200)), 3.0);
        assert_eq!(factor(0, 50, 1, Some(200)), f64::INFINITY);
    }

    #[test]
    fn overtime_shrinks_with_the_other_work_of_the_host() {
        let factor = |first_us, host_us: u64| {
            let load = |host_us, program_us| Load { host_us, program_us };
            load(7_000 + host_us, 1_000).factor_since(load(7_000, first_us))
        };
        assert_eq!(factor(0, 1_000), Some(1.0));
        assert_eq!(factor(0, 1_250), Some(1.5));
        assert_eq!(factor(250, 750), Some(1.5));
        // Another processor was busy all the time.
        assert_eq!(factor(0, 2_000), None);
        // The host has not even counted the program.
        assert_eq!(factor(0, 0), None);
    }
}
