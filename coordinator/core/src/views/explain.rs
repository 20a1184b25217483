//! Read-only explanations of why a job is not running, which worker is running it, or how it ended.
//!
//! This module checks the same conditions as [`crate::leases::grant`] and [`crate::runs::stalls`], in the same order,
//! so that the explanation gives the actual reason.

use roundhouse_proto::{JobId, JobKind, Role, RunId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::job::{Job, JobState};
use crate::limits::limiter::CallBacklog;
use crate::queue::role_of;
use crate::record::JobOutcome;
use crate::runs::hold::HELD;
use crate::runs::pipeline::{Run, RunMode};
use crate::views::explanation::{JobDiagnosis, JobStatus, LeaseHolder};
use crate::views::waits::SlotWait;

/// The maximum number of faulty model servers that a run's status names.
const NAMED_SERVERS_MAX: usize = 8;

impl Coordinator {
    /// Explains a problem's jobs in order of creation. The final evaluation is included even if its job does not exist
    /// yet. Returns None for an unknown problem.
    pub fn explain(&self, now: EventTime, run: RunId, problem: u32) -> Option<Vec<JobDiagnosis>> {
        let run = self.runs.get(&run)?;
        let (_, state) = run.problem(problem)?;
        let mut explained: Vec<JobDiagnosis> =
            state.jobs().map(|job| self.explain_job(now, run, job)).collect();

        if state.final_evaluation().is_none() {
            let id = JobId {
                kind: JobKind::Evaluate,
                ..state.generate.id
            };
            let status = if state.generate.is_settled() {
                JobStatus::NothingToJudge
            } else {
                JobStatus::AwaitsSession
            };
            explained.push(explanation(run, &Job::new(id, None), status));
        }

        Some(explained)
    }

    pub(super) fn explain_job(&self, now: EventTime, run: &Run, job: &Job) -> JobDiagnosis {
        let status = match &job.state {
            JobState::Settled(outcome) => settled_status(outcome),
            JobState::Leased { lease, worker, .. } => {
                let holder = LeaseHolder {
                    worker: *worker,
                    name: self.fleet.name_of(*worker).unwrap_or("a worker").to_owned(),
                    lease: *lease,
                    held_ms: job.held_ms(now.monotonic_ms).unwrap_or(0),
                };
                self.leased_status(now, run, &job.id, holder)
            }
            JobState::Held => held_status(run, &job.id),
            JobState::Ready => self.queued_status(now, run, &job.id),
        };

        explanation(run, job, status)
    }

    /// Returns what a leased job is waiting for, or else that it is running.
    fn leased_status(&self, now: EventTime, run: &Run, id: &JobId, holder: LeaseHolder) -> JobStatus {
        if let Some(since_ms) = self.fleet.lost_since(holder.worker) {
            let deadline_ms = since_ms.saturating_add(self.timing.grace_ms(role_of(id)));
            let grace_ms = deadline_ms.saturating_sub(now.monotonic_ms);
            return JobStatus::Suspect { holder, grace_ms };
        }

        if let Some(wait) = self.call_wait(now, run, |session| session == id) {
            JobStatus::AwaitsCall(holder, wait)
        } else if id.kind == JobKind::Generate && run.waits_for_tests(id) {
            JobStatus::AwaitsTests(holder)
        } else if let Some(wait) = self.replica_wait_of(now, id) {
            JobStatus::AwaitsServer(holder, wait)
        } else {
            JobStatus::Running(holder)
        }
    }

    /// Returns why a queued job has not been assigned yet.
    fn queued_status(&self, now: EventTime, run: &Run, id: &JobId) -> JobStatus {
        if id.kind == JobKind::Generate
            && let Some(stuck) = self.outage(run).cloned()
        {
            return JobStatus::Stuck(stuck);
        }

        if !self.may_start(id) {
            return match run.mode {
                RunMode::Running => match run.budget_reached() {
                    Some((_, reason)) => JobStatus::OverBudget { reason },
                    None => JobStatus::OneAtATime,
                },
                RunMode::Draining | RunMode::Drained => JobStatus::Stopping,
            };
        }

        let role = role_of(id);
        if let Some(stuck) = self.worker_missing(now, run, role) {
            return JobStatus::Stuck(stuck);
        }
        if let Some(stuck) = self.time_missing(now, run, id) {
            return JobStatus::Stuck(stuck);
        }

        let backlogs = self.limiter.backlogs(now.monotonic_ms);
        let is_limited = |job: &JobId| self.is_limited(&backlogs, job);
        let competes = |first: &JobId| self.may_start(first) && (is_limited(id) || !is_limited(first));
        JobStatus::Queued {
            jobs_ahead: self.queue.before(run.order, id, competes),
            wait: self.slot_wait(&backlogs, run, id),
        }
    }

    fn slot_wait(&self, backlogs: &[CallBacklog], run: &Run, id: &JobId) -> SlotWait {
        let competes = |first: &JobId| self.may_start(first) && !self.is_limited(backlogs, first);
        let wait = self.queue.rivals(run.order, id, competes);

        if wait != SlotWait::Alone && self.is_limited(backlogs, id) {
            SlotWait::Limited
        } else {
            wait
        }
    }

    /// Says why a run's calls and queued jobs wait. It omits the reasons why a run is stalled.
    pub(super) fn waits(&self, now: EventTime, run: &Run) -> Vec<String> {
        if run.is_over() {
            return Vec::new();
        }

        let mut waits = Vec::new();
        if run.spec.is_held && run.idle.is_none() {
            waits.push(HELD.to_owned());
        }

        let is_in_run = |session: &JobId| session.run == run.spec.run;
        if let Some(call_wait) = self.call_wait(now, run, is_in_run) {
            waits.push(call_wait.to_string());
        }

        for replica_wait in self.replica_waits(now, run).iter().take(NAMED_SERVERS_MAX) {
            waits.push(replica_wait.to_string());
        }

        let backlogs = self.limiter.backlogs(now.monotonic_ms);
        for role in [Role::Gen, Role::Eval] {
            let first_job = self
                .queue
                .firsts_of(role, run.order)
                .find(|id| self.may_start(id));
            let Some(first_job) = first_job else { continue };

            match self.worker_missing(now, run, role) {
                None => waits.push(self.slot_wait(&backlogs, run, &first_job).describe(role, None)),
                Some(reason) if self.is_mere_wait(run, &reason) => waits.push(reason.to_string()),
                Some(_) => {}
            }
        }

        waits
    }
}

/// Why a job is held back.
fn held_status(run: &Run, id: &JobId) -> JobStatus {
    if let Some(reason) = &run.record.cancelled {
        return JobStatus::Cancelled {
            reason: reason.clone(),
        };
    }
    if run.is_abandoned(id) {
        return JobStatus::Abandoned;
    }

    match &run.record.pause {
        Some(pause) => JobStatus::Paused(pause.clone()),
        None if run.spec.is_held => JobStatus::Held,
        None if run.awaits_copy(id.problem) => JobStatus::AwaitsSource,
        None => JobStatus::AwaitsSessions {
            open_count: run.generation_open,
        },
    }
}

fn settled_status(outcome: &JobOutcome) -> JobStatus {
    match outcome {
        JobOutcome::Generated(outcome) => JobStatus::Generated {
            has_program: outcome.program.is_some(),
        },
        JobOutcome::Evaluated { passed, total, .. } => JobStatus::Judged {
            passed: *passed,
            total: *total,
        },
        JobOutcome::Error(failure) => JobStatus::Error(failure.clone()),
    }
}

fn explanation(run: &Run, job: &Job, status: JobStatus) -> JobDiagnosis {
    JobDiagnosis {
        job: job.id,
        attempts: job.attempts,
        failed_attempts: job.failed_attempts,
        last_failure: job.last_failure.clone(),
        attempts_max: run.spec.attempts_max,
        status,
    }
}
