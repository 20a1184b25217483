//! Laps: one process serves several tests, and the time limits of its run begin again with each.
//!
//! In: a file in which a process outside the sandbox states its [`Progress`]. Out: the limits that apply now, and what
//! the program has used of them. The init reads that file whenever it measures the program, so a test costs no message.
//! A lap counts from the first measurement that finds it, which is at most 10 ms late.

use std::os::fd::BorrowedFd;
use std::time::Duration;

/// The laps of a run.
#[derive(Clone, Copy, Debug)]
pub struct Laps<'a> {
    /// It begins with four numbers of 32 bits, little-endian: the lap, from 0; a number for the current step of that
    /// lap; and the CPU limit and the wall limit of that step in milliseconds, or 0 if it has none of its own.
    pub progress: BorrowedFd<'a>,
    /// The number of the last lap. The run then ends within a bound, whatever the file says.
    pub last: u32,
}

/// What the file of [`Laps`] says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) lap: u32,
    step: u32,
    step_cpu_ms: u32,
    step_wall_ms: u32,
}

/// CPU time, and the time that counts towards a wall limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Times {
    pub(crate) cpu: Duration,
    pub(crate) wall: Duration,
}

/// When the current lap and its current step began. A run without laps stays in its first one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LapClock {
    pub(crate) progress: Progress,
    lap_began: Times,
    step_began: Times,
}

impl Laps<'_> {
    /// None if the file cannot be read.
    pub(crate) fn read(&self) -> Option<Progress> {
        let mut bytes = [0; 16];
        (rustix::io::pread(self.progress, &mut bytes, 0) == Ok(bytes.len())).then_some(())?;
        let number = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| bytes[4 * at + byte]));
        Some(Progress {
            lap: number(0).min(self.last),
            step: number(1),
            step_cpu_ms: number(2),
            step_wall_ms: number(3),
        })
    }
}

impl LapClock {
    /// Takes the progress at these times of the run. Returns whether a lap has begun. Laps never go back.
    pub(crate) fn advance(&mut self, progress: Progress, now: Times) -> bool {
        let is_new_lap = progress.lap > self.progress.lap;
        if is_new_lap {
            self.lap_began = now;
        }
        if progress != self.progress && progress.lap >= self.progress.lap {
            (self.progress, self.step_began) = (progress, now);
        }
        is_new_lap
    }

    /// Whether the current step has a CPU limit of its own.
    pub(crate) fn limits_step(&self) -> bool {
        self.progress.step_cpu_ms > 0
    }

    /// The CPU time of the current lap.
    pub(crate) fn lap_cpu(&self, now: Times) -> Duration {
        now.cpu.saturating_sub(self.lap_began.cpu)
    }

    /// The largest share of a CPU limit that is used, and the same of a wall limit. `limits` are those of a lap.
    pub(crate) fn shares(&self, limits: Times, now: Times) -> (f64, f64) {
        let share = |time: fn(Times) -> Duration, step_ms: u32| {
            let since = |began| time(now).saturating_sub(time(began));
            let of_lap = since(self.lap_began).div_duration_f64(time(limits).max(Duration::from_nanos(1)));
            match step_ms {
                0 => of_lap,
                ms => of_lap.max(since(self.step_began).div_duration_f64(Duration::from_millis(ms.into()))),
            }
        };
        (
            share(|times| times.cpu, self.progress.step_cpu_ms),
            share(|times| times.wall, self.progress.step_wall_ms),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(cpu: u64, wall: u64) -> Times {
        Times {
            cpu: Duration::from_secs(cpu),
            wall: Duration::from_secs(wall),
        }
    }

    fn progress(lap: u32, step: u32, step_ms: u32) -> Progress {
        Progress {
            lap,
            step,
            step_cpu_ms: step_ms,
            step_wall_ms: 4 * step_ms,
        }
    }

    #[test]
    fn limits_begin_again_only_with_a_later_lap() {
        let (mut clock, limits) = (LapClock::default(), seconds(10, 40));
        assert_eq!(clock.shares(limits, seconds(5, 10)), (0.5, 0.25));
        assert!(clock.advance(progress(2, 0, 0), seconds(5, 10)));
        for lap in [2, 1, 2] {
            assert!(!clock.advance(progress(lap, 7, 0), seconds(9, 20)));
        }
        assert_eq!(clock.shares(limits, seconds(15, 30)), (1.0, 0.5));
    }

    #[test]
    fn limits_of_a_step_only_tighten_those_of_its_lap() {
        let (mut clock, limits) = (LapClock::default(), seconds(10, 40));
        clock.advance(progress(1, 1, 2_000), seconds(0, 0));
        assert_eq!(clock.shares(limits, seconds(1, 2)), (0.5, 0.25));
        clock.advance(progress(1, 2, 99_000), seconds(8, 8));
        assert_eq!(clock.shares(limits, seconds(10, 10)), (1.0, 0.25));
    }
}
