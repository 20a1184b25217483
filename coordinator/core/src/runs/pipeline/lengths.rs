//! Estimates how long the jobs and the calls of a run take. [`crate::workers::time_limits`] compares these estimates with
//! the time that a worker has left.
//!
//! If a worker reaches its time limit during a job, the job is handed back and continues on another worker. The estimates
//! can therefore ignore outliers. If they were simply the longest durations so far, a single outlier would keep
//! time-limited workers idle.

use std::collections::{BTreeMap, VecDeque};

use roundhouse_proto::work::Priority;
use roundhouse_proto::{JobId, JobKind, Role, SessionEvent};

use super::Run;
use crate::queue::role_and_class;

/// The minimum estimate, in milliseconds.
pub(crate) const LENGTH_MIN_MS: u64 = 10_000;
/// The estimated session duration to use until the run has enough data, in milliseconds.
const SESSION_UNKNOWN_MS: u64 = 60_000;
/// The most time outside calls that counts, in milliseconds. A session might have waited hours for an evaluation worker,
/// but that says nothing about how long the next session will take.
const OUTSIDE_CALLS_MAX_MS: u64 = 30 * 60_000;
/// The number of recent jobs of each kind, and of recent calls, that an estimate is based on.
const REMEMBERED_MAX: usize = 16;
/// One in this many durations of jobs (at least one) is ignored as an outlier, starting with the longest.
const JOB_OUTLIER_ONE_IN: usize = 4;
/// The same for calls. Fewer are ignored, because one call in each session may be much longer than the others.
const CALL_OUTLIER_ONE_IN: usize = 8;
/// A call's estimate gets this fraction as a margin, because Slurm stops a worker a few minutes before its limit.
const CALL_MARGIN_ONE_IN: u64 = 8;

/// What a run has learnt about its durations. A restart keeps only what follows from the stored jobs and answers.
#[derive(Debug, Default)]
pub(crate) struct DurationEstimates {
    by_kind: BTreeMap<(Role, Priority), RecentDurations>,
    calls: RecentDurations,
    /// The estimate for a call at the last tick, if the calls in progress had ended then.
    with_open_calls_ms: u64,
    /// The sessions that have had a call cut since their last answer, by position.
    cuts: BTreeMap<u32, CallCuts>,
    /// Since when the run has been standing still, because no worker has enough time left.
    pub(crate) lacks_time_since_ms: Option<u64>,
}

/// The calls of a session that time limits have cut in a row.
#[derive(Clone, Copy, Debug, Default)]
struct CallCuts {
    count: u32,
    longest_ms: u64,
}

/// The durations of recent jobs or calls, in milliseconds.
#[derive(Debug, Default)]
struct RecentDurations {
    last: VecDeque<u64>,
    /// The longest duration, excluding outliers.
    longest_ms: Option<u64>,
}

impl DurationEstimates {
    /// Records the duration of an answered call of the sample at `position`.
    pub(super) fn note_answer(&mut self, position: u32, ms: u64) {
        self.calls.note(ms, CALL_OUTLIER_ONE_IN);
        self.cuts.remove(&position);
    }

    /// Records that a time limit has cut a session's call after `ms`.
    pub(crate) fn note_cut(&mut self, session: &JobId, ms: u64) {
        // The call would have taken longer, so it must not lower the estimate.
        if Some(ms) > self.calls.longest_ms {
            self.calls.note(ms, CALL_OUTLIER_ONE_IN);
        }

        let cuts = self.cuts.entry(session.problem).or_default();
        cuts.count += 1;
        cuts.longest_ms = cuts.longest_ms.max(ms);
    }

    /// Lets the calls in progress raise the estimate. `ages_ms` says how long each has taken so far.
    pub(crate) fn note_open_calls(&mut self, ages_ms: impl Iterator<Item = u64>) {
        let known_ms = self.calls.longest_ms;
        let longer = ages_ms.filter(|&ms| Some(ms) > known_ms);
        let durations = longer.chain(self.calls.last.iter().copied()).collect();
        self.with_open_calls_ms = longest_without_outliers(durations, CALL_OUTLIER_ONE_IN).unwrap_or(0);
    }

    /// Returns the time that a long call needs, in milliseconds, or 0 if that is unknown.
    pub(crate) fn call_ms(&self) -> u64 {
        let ms = self.calls.longest_ms.unwrap_or(0).max(self.with_open_calls_ms);
        ms.saturating_add(ms / CALL_MARGIN_ONE_IN)
    }

    /// Returns the duration of the shortest recent call, in milliseconds, or 0 if there is none.
    pub(crate) fn shortest_call_ms(&self) -> u64 {
        self.calls.last.iter().copied().min().unwrap_or(0)
    }

    /// Returns the expected duration of a whole job, in milliseconds.
    pub(crate) fn expected_ms(&self, job: &JobId) -> u64 {
        let recent = self.by_kind.get(&role_and_class(job));
        let longest_ms = recent.and_then(|recent| recent.longest_ms);
        let default_ms = if job.kind == JobKind::Generate {
            SESSION_UNKNOWN_MS
        } else {
            0
        };

        longest_ms.unwrap_or(default_ms).max(LENGTH_MIN_MS)
    }

    /// Returns the time that makes it worth starting a session that another worker may have to finish, in milliseconds.
    pub(crate) fn part_ms(&self, session: &JobId) -> u64 {
        // The full length of a cut call is unknown, so the session asks for twice as much.
        let cut_ms = self.cuts.get(&session.problem).map_or(0, |cuts| cuts.longest_ms);
        let call_ms = self.call_ms().max(cut_ms.saturating_mul(2));

        self.expected_ms(session).min(OUTSIDE_CALLS_MAX_MS).max(call_ms)
    }

    /// Returns how many calls of a job have been cut since its last answer.
    pub(crate) fn cut_count(&self, job: &JobId) -> u32 {
        match self.cuts.get(&job.problem) {
            Some(cuts) if job.kind == JobKind::Generate => cuts.count,
            Some(_) | None => 0,
        }
    }

    /// Returns the duration of the longest cut call that still lacks its answer, in milliseconds.
    pub(super) fn longest_cut_ms(&self) -> Option<u64> {
        self.cuts.values().map(|cuts| cuts.longest_ms).max()
    }
}

impl Run {
    /// Records the duration of a finished job, whose last attempt took `held_ms`.
    pub(super) fn note_length(&mut self, id: &JobId, held_ms: u64) {
        let mut in_calls_ms = 0;
        if id.kind == JobKind::Generate
            && let Some((_, problem)) = self.problem(id.problem)
        {
            let total_ms = problem
                .events
                .iter()
                .filter_map(call_duration_ms)
                .fold(0, u64::saturating_add);
            // Parallel calls overlap.
            in_calls_ms = total_ms.min(problem.generate.busy_ms);
            self.lengths.cuts.remove(&id.problem);
        }

        let ms = held_ms.clamp(in_calls_ms, in_calls_ms.saturating_add(OUTSIDE_CALLS_MAX_MS));
        let recent = self.lengths.by_kind.entry(role_and_class(id)).or_default();
        recent.note(ms, JOB_OUTLIER_ONE_IN);
    }

    /// Records the durations of the finished jobs, once they and their events are restored.
    pub(crate) fn restore_lengths(&mut self) {
        // If there were several attempts, the duration of the last one is unknown.
        let finished = self.jobs().filter(|job| job.is_settled() && job.attempts == 1);
        let lengths: Vec<(JobId, u64)> = finished.map(|job| (job.id, job.busy_ms)).collect();

        for (id, busy_ms) in lengths {
            self.note_length(&id, busy_ms);
        }
    }
}

impl RecentDurations {
    fn note(&mut self, ms: u64, outlier_one_in: usize) {
        if self.last.len() == REMEMBERED_MAX {
            self.last.pop_front();
        }
        self.last.push_back(ms);
        self.longest_ms = longest_without_outliers(self.last.iter().copied().collect(), outlier_one_in);
    }
}

/// Returns how long the call of an answer took, unless the answer came from a cache or from another run.
pub(super) fn call_duration_ms(event: &SessionEvent) -> Option<u64> {
    match event {
        SessionEvent::Said {
            duration_ms,
            reused: false,
            paid_by: None,
            ..
        } => Some(*duration_ms),
        _ => None,
    }
}

fn longest_without_outliers(mut durations: Vec<u64>, outlier_one_in: usize) -> Option<u64> {
    durations.sort_unstable();
    let outlier_count = durations.len().div_ceil(outlier_one_in);
    durations.truncate(durations.len() - outlier_count);
    durations.pop()
}
