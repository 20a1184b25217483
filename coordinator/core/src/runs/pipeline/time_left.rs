//! Estimates when an active run will end, from the pace at which its samples have been finishing.

use super::{Run, RunMode};
use crate::clock::EventTime;
use crate::job::Job;
use crate::views::status::TimeLeft;

/// A run has stalled if no sample finishes for this time, and for this many times the mean interval between samples.
const STALL_MS_MIN: u64 = 20_000;
const STALL_INTERVALS: u64 = 10;

/// How many samples have passed one stage of the run.
#[derive(Default)]
struct StagePace {
    /// Those that workers have finished since the pace began to be measured.
    finished: u64,
    open: u64,
}

impl StagePace {
    /// Returns `None` until `finished_min` samples have finished, because the fastest ones finish first.
    fn left_ms(&self, elapsed_ms: u64, finished_min: u64) -> Option<u64> {
        let is_known = self.open == 0 || self.finished >= finished_min;
        is_known.then(|| self.open.saturating_mul(elapsed_ms) / self.finished.max(1))
    }
}

impl Run {
    /// Returns `None` for a run that is not working, or that has finished too little.
    pub(super) fn time_left(&self, now: EventTime) -> Option<TimeLeft> {
        let is_working = self.mode == RunMode::Running && self.idle.is_none() && self.record.pause.is_none();
        if !is_working || self.is_over() {
            return None;
        }
        let since_ms = self.paced_since_ms?;

        // A copied or given result has had no attempt, and says nothing about the pace.
        let is_recent = |job: &&Job| job.is_settled() && job.attempts > 0 && job.at_ms >= since_ms;
        let mut sessions = StagePace::default();
        let mut verdicts = StagePace::default();
        let mut last_step_ms = since_ms;
        for (spec, problem) in self.spec.problems.iter().zip(&self.problems) {
            let session = Some(&problem.generate).filter(is_recent);
            let last_job = problem.final_evaluation().filter(is_recent).or(session);
            last_step_ms = last_step_ms.max(last_job.map_or(0, |job| job.at_ms));

            sessions.finished += u64::from(session.is_some());
            sessions.open += u64::from(!problem.generate.is_settled());
            if problem.is_settled(spec) {
                verdicts.finished += u64::from(last_job.is_some());
            } else {
                verdicts.open += 1;
            }
        }

        let has_sessions = sessions.finished + sessions.open > 0;
        let first_wave = if has_sessions {
            self.record.generation_slots.max(1)
        } else {
            1
        };
        let last_stage = if self.record.defers_judging {
            &sessions
        } else {
            &verdicts
        };

        let now_ms = self.clock_ms(now);
        let elapsed_ms = now_ms.saturating_sub(since_ms);
        let generation_ms = sessions.left_ms(elapsed_ms, first_wave.into())?;
        let left_ms = generation_ms.max(last_stage.left_ms(elapsed_ms, first_wave.into())?);
        if last_stage.open == 0 {
            return None;
        }

        let idle_ms = now_ms.saturating_sub(last_step_ms);
        let interval_ms = (last_step_ms - since_ms) / last_stage.finished.max(1);
        if idle_ms >= STALL_MS_MIN && idle_ms > left_ms.min(STALL_INTERVALS * interval_ms) {
            Some(TimeLeft::Stalled { idle_ms })
        } else {
            Some(TimeLeft::About { left_ms })
        }
    }
}
