//! Decides how much time a worker must have left to start a job or a call, and notices the calls that time limits cut.
//!
//! A session can move to another worker between two calls, whereas a call that is cut is paid again. So a worker needs
//! time for one long call, and hands its session back once it has less. If no worker has that much time, the coordinator
//! asks for less, so that an estimate never stops a run.

use roundhouse_proto::{JobId, JobKind, Role, RunId, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::leases::take_back::AttemptEnd;
use crate::runs::pipeline::Run;
use crate::runs::pipeline::lengths::LENGTH_MIN_MS;
use crate::workers::fleet::WorkerTime;

/// How long a run stands still before it tries a worker that is short of time. An idle Slurm allocation ends sooner,
/// and makes room for a new one.
const PATIENCE_MS: u64 = 10 * 60_000;
/// A worker that exits with less time left has reached its limit. Slurm's signal comes up to six minutes early.
const ENDING_MS: u64 = 7 * 60_000;
/// A worker counts as new until it has used this fraction of its time.
const NEW_ONE_IN: u64 = 10;

impl Coordinator {
    /// Returns the time that a worker must have left to get a job, in milliseconds.
    pub(crate) fn needed_ms(&self, now: EventTime, run: &Run, id: &JobId) -> u64 {
        if id.kind != JobKind::Generate {
            return run.lengths.expected_ms(id);
        }
        let Some(best) = self.most_time(now, run) else {
            return run.lengths.part_ms(id);
        };

        let wanted_ms = wanted_ms(run, id, best);
        let since_ms = run.lengths.lacks_time_since_ms.unwrap_or(now.monotonic_ms);
        let is_out_of_patience = now.monotonic_ms.saturating_sub(since_ms) >= PATIENCE_MS;
        if best.left_ms < wanted_ms && is_out_of_patience {
            run.lengths.shortest_call_ms().clamp(LENGTH_MIN_MS, wanted_ms)
        } else {
            wanted_ms
        }
    }

    /// Whether a worker must hand a session back instead of starting another call. Every attempt may make one call, and
    /// the worker does not get the session again, so a session never moves without progress.
    pub(crate) fn lacks_time_for_call(&self, now: EventTime, run: &Run, session: &JobId) -> bool {
        let Some((_, problem)) = run.problem(session.problem) else {
            return false;
        };
        let Some((_, worker)) = problem.generate.holder() else {
            return false;
        };

        let last_caller = problem.callers.last().copied().flatten();
        let has_answered = last_caller.is_some_and(|caller| caller.attempt == problem.generate.attempts);
        let left_ms = self.fleet.time_left_ms(worker, now.monotonic_ms);

        has_answered && left_ms < run.lengths.call_ms() && left_ms < self.needed_ms(now, run, session)
    }

    /// Updates a run's estimate with its calls in progress, and notes whether it stands still for lack of time.
    pub(crate) fn review_time(&mut self, now: EventTime, id: RunId) {
        let Some(run) = self.runs.get(&id) else { return };

        let mut since_ms = run.lengths.lacks_time_since_ms;
        if let Some(first) = self.queue.firsts_of(Role::Gen, run.order).next() {
            let best = self.most_time(now, run);
            if best.is_none_or(|best| best.left_ms >= wanted_ms(run, &first, best)) {
                since_ms = None;
            } else if !self.holds_session(id) {
                since_ms = since_ms.or(Some(now.monotonic_ms));
            }
        }

        let Some(run) = self.runs.get_mut(&id) else { return };
        run.lengths.lacks_time_since_ms = since_ms;
        run.lengths
            .note_open_calls(run.open_calls.ages_ms(now.monotonic_ms));
    }

    /// Takes back the sessions whose calls an exiting worker cuts, if it has reached its time limit.
    pub(crate) fn take_back_cut_sessions(&mut self, now: EventTime, worker: WorkerId, effects: &mut Effects) {
        if self.fleet.time_left_ms(worker, now.monotonic_ms) > ENDING_MS {
            return;
        }

        for (id, lease) in self.leases.for_worker(worker) {
            if let Some(run) = self.runs.get_mut(&lease.job.run)
                && let Some(age_ms) = run.open_calls.age_ms(lease.job, now.monotonic_ms)
            {
                run.lengths.note_cut(&lease.job, age_ms);
                self.take_back(now, id, AttemptEnd::OutOfTime, effects);
            }
        }
    }

    /// Finds the worker with the most time left among those that would take a run's sessions, even if it is busy. One whose
    /// model servers are faulty counts only if all are. Returns `None` if there is none, or if no worker has a limit.
    fn most_time(&self, now: EventTime, run: &Run) -> Option<WorkerTime> {
        if !self.fleet.capacity().has_time_limits {
            return None;
        }

        let needs = self.needs_of_sessions(run)?;
        let (_, time) = self
            .fleet
            .times(needs, now.monotonic_ms)
            .filter(|(worker, _)| !self.workers_with_edits(run).any(|edited| edited == *worker))
            .max_by_key(|(worker, time)| (self.has_healthy_replica(now, run, *worker), time.left_ms))?;
        Some(time)
    }
}

/// Returns the time that a session asks for while its run can wait. `best` belongs to the worker with the most time left.
fn wanted_ms(run: &Run, session: &JobId, best: WorkerTime) -> u64 {
    let part_ms = run.lengths.part_ms(session);
    let whole_ms = run.lengths.expected_ms(session).max(part_ms);

    // An external method starts over on another worker, and may then make other calls.
    if run.spec.session.external.is_some() && best.left_ms >= whole_ms {
        return whole_ms;
    }
    if best.left_ms >= part_ms {
        return part_ms;
    }

    // The next allocation will be no longer than this one, so a new worker is as good as any.
    let new_worker_ms = best.limit_ms - best.limit_ms / NEW_ONE_IN;
    new_worker_ms.clamp(LENGTH_MIN_MS, part_ms)
}
