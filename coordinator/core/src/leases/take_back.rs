//! Ends leases that produced no result, and decides whether each job is requeued or fails permanently.
//!
//! The lease id is the only fencing token. Messages that do not carry the job's current lease id are rejected.

use roundhouse_proto::amounts::counted;
use roundhouse_proto::link::CoordMsg;
use roundhouse_proto::{Failure, FailureClass, JobId, JobKind, LeaseId, Role, RunId, WorkerId};
use strum::VariantArray;

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::event::LinkId;
use crate::job::{Job, JobState};
use crate::leases::table::{Lease, LeaseProgress};
use crate::queue::role_of;
use crate::record::{JobOutcome, LapsedLease, StoreWrite};
use crate::views::figures::TakenBack;

/// The maximum number of times that a job is assigned. After that, any attempt that ends without a result fails the job
/// permanently. This stops a job from looping forever when workers keep handing it back.
const GRANTS_MAX: u32 = 100;
/// A session fails once time limits have cut this many of its calls in a row, since each of them is paid.
const CUTS_MAX: u32 = 20;

/// How an attempt ended without a result.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AttemptEnd<'a> {
    /// The worker stayed silent past the grace period. It may still return and continue.
    Lost,
    /// The worker restarted and lost the job.
    Restarted,
    /// The worker does not have the job, although it did not restart. Either the assignment was lost when the link
    /// failed, or the worker handed the job back while the link was down.
    Missing,
    /// Some of the session's events are missing from both the coordinator and the worker.
    Torn,
    /// The job was cancelled because it made no progress. Carries the reason.
    Stuck(&'a str),
    /// The job failed, and the worker has reported any calls that may have been billed without an answer.
    Failed(&'a Failure),
    /// The worker handed the job back, either before starting it or between two calls.
    Returned(&'a str),
    /// The worker sent its goodbye message while running the job.
    Left,
    /// The worker did so during a call, because it had reached its time limit.
    OutOfTime,
    /// The worker was disconnected because of another job. It may reconnect and continue this one.
    CutOff,
}

impl<'a> AttemptEnd<'a> {
    fn reason(self) -> &'a str {
        match self {
            Self::Lost => "its worker was lost",
            Self::Restarted => "its worker was restarted",
            Self::Missing => "its worker no longer has it",
            Self::Torn => "events of its generation are missing",
            Self::Left => "its worker exited",
            Self::OutOfTime => "its worker reached its time limit during a call",
            Self::CutOff => "its worker was disconnected",
            Self::Failed(failure) => &failure.message,
            Self::Stuck(reason) | Self::Returned(reason) => reason,
        }
    }

    fn count_in(self, taken_back: &mut TakenBack) {
        match self {
            Self::Lost => taken_back.lost += 1,
            Self::Restarted | Self::Torn => taken_back.restarted += 1,
            Self::Stuck(_) => taken_back.stuck += 1,
            Self::Failed(_) => taken_back.failed += 1,
            Self::Missing | Self::Returned(_) => taken_back.returned += 1,
            Self::Left | Self::OutOfTime | Self::CutOff => taken_back.left += 1,
        }
    }

    /// Whether this counts as a failed attempt, given the progress that the worker had reported. A worker's crash is
    /// blamed neither on a job that had not started nor on a session that had made progress.
    fn is_charged(self, progress: LeaseProgress) -> bool {
        match self {
            Self::Lost | Self::Restarted => progress == LeaseProgress::Started,
            Self::Stuck(_) | Self::Failed(_) => true,
            Self::Missing | Self::Torn | Self::Returned(_) | Self::Left | Self::OutOfTime | Self::CutOff => {
                false
            }
        }
    }

    /// Whether the session may have had a billable call in flight.
    fn may_have_called(self, progress: LeaseProgress) -> bool {
        match self {
            // The job may have started even if the worker's `Started` message never arrived.
            Self::Lost | Self::Restarted | Self::Stuck(_) | Self::Torn | Self::OutOfTime | Self::CutOff => {
                true
            }
            // If the job had started, the worker would have reported it.
            Self::Missing | Self::Left => progress >= LeaseProgress::Started,
            Self::Failed(_) | Self::Returned(_) => false,
        }
    }

    /// Whether the worker might still have the job, assuming that the coordinator waits for lost workers.
    fn may_continue(self) -> bool {
        matches!(self, Self::Lost | Self::CutOff)
    }
}

impl Coordinator {
    /// Returns a job to the waiting state without counting a failed attempt, and ends its lease, if any. If a session
    /// has a call in flight, the call is aborted but may still be billed.
    pub(crate) fn release_job(
        &mut self,
        now: EventTime,
        id: JobId,
        lease: Option<LeaseId>,
        effects: &mut Effects,
    ) {
        let Some(run) = self.runs.get_mut(&id.run) else {
            return;
        };

        if let Some(lease) = lease {
            self.leases.remove(lease);
            let calls_in_flight = run.count_calls_in_flight(&id, lease);
            self.tally.calls_unaccounted += u64::from(calls_in_flight);
        }

        let at_ms = run.clock_ms(now);
        if let Some(job) = run.job_mut(&id) {
            job.wait_again(now, at_ms);
            effects.write(StoreWrite::Job(job.record()));
        }
        self.recount_broken(&id);
    }

    /// Counts calls that the worker reports as unanswered but possibly billed. The count is stored when the job is next
    /// written, which happens during the same event.
    pub(crate) fn count_unaccounted(&mut self, id: &JobId, calls: u32) {
        if let Some(job) = self.job_mut(id) {
            job.calls_unaccounted = job.calls_unaccounted.saturating_add(calls);
            self.tally.calls_unaccounted += u64::from(calls);
        }
    }

    /// Ends a lease that produced no result. This is the only function that ends such leases. If the job has no
    /// attempts left, it fails permanently.
    pub(crate) fn take_back(
        &mut self,
        now: EventTime,
        lease: LeaseId,
        attempt: AttemptEnd<'_>,
        effects: &mut Effects,
    ) {
        let Some(taken) = self.leases.remove(lease) else {
            return;
        };
        attempt.count_in(&mut self.tally.taken_back);

        let Lease {
            job: id,
            worker,
            progress,
            ..
        } = taken;
        let Some(run) = self.runs.get_mut(&id.run) else {
            return;
        };
        let at_ms = run.clock_ms(now);
        let index = run.place(id.problem);
        let attempts_max = run.spec.attempts_max;
        let is_abandoned = run.is_abandoned(&id);
        let cut_count = run.lengths.cut_count(&id);

        if attempt.may_have_called(progress) {
            let calls_in_flight = run.count_calls_in_flight(&id, lease);
            self.tally.calls_unaccounted += u64::from(calls_in_flight);
        } else {
            run.break_off_unreported(id);
        }
        self.recount_broken(&id);

        let Some(run) = self.runs.get_mut(&id.run) else {
            return;
        };
        let Some(job) = run.job_mut(&id) else { return };
        if progress == LeaseProgress::Advanced {
            job.failed_attempts = 0;
            job.last_failure = None;
        }

        let reason = attempt.reason();
        let is_charged = attempt.is_charged(progress) && !job.awaits_holder();
        if is_charged {
            job.failed_attempts += 1;
            job.note_failure(reason);
        }

        let may_continue = attempt.may_continue() && self.timing.grace_ms(role_of(&id)) > 0;
        let history = job.history_mut();
        history.lapsed = may_continue.then_some(LapsedLease {
            lease,
            alias: history.alias,
            worker,
            is_charged,
        });
        job.wait_again(now, at_ms);

        if let Some(attempts) = exhausted_attempts(job, attempts_max, cut_count) {
            let failure = given_up(attempts, attempt);
            self.note_last_worker(&id, worker);
            self.settle(now, id, JobOutcome::Error(failure), effects);
            return;
        }

        effects.write(StoreWrite::Job(job.record()));
        if let AttemptEnd::Stuck(_) | AttemptEnd::Failed(_) = attempt {
            run.note_failed_at(id, worker);
        }

        let gave_way = matches!(attempt, AttemptEnd::Returned(_))
            && (self.is_limited(&self.backlogs(now), &id)
                || self
                    .workers_with_edits(&self.runs[&id.run])
                    .any(|edited| edited == worker));
        // Jobs of a paused or stopping run are not retried automatically.
        if !is_abandoned && !gave_way && self.may_start(&id) {
            let retried = ProgressEvent::Retried {
                index,
                job: id.to_string(),
                reason: reason.to_owned(),
            };
            effects.notify(id.run, retried);
        }

        self.update_readiness_of(id.run, id.problem);
        self.report_drained(id.run, effects);
    }

    /// Takes back a job that a restarted worker has found in its outbox, and counts the calls that the restart may have cut.
    pub(crate) fn job_abandoned(
        &mut self,
        now: EventTime,
        link: LinkId,
        lease: LeaseId,
        effects: &mut Effects,
    ) {
        let Some(id) = self.job_under(link, lease) else {
            effects.send(link, CoordMsg::Forget { lease });
            return;
        };

        // An answer that was new on this link has come from the outbox, so the previous process never got its
        // acknowledgement. Without that, a session starts only the calls that it has announced.
        let has_answer_from_outbox = self
            .leases
            .get(lease)
            .is_some_and(|held| held.answered_on == Some(link));
        if let Some(run) = self.runs.get(&id.run)
            && id.kind == JobKind::Generate
            && run.pays_for_calls()
        {
            let cut_calls = if has_answer_from_outbox {
                run.announced_calls(&id)
            } else {
                run.calls_in_flight_max(&id)
            };
            self.count_unaccounted(&id, cut_calls);
        }

        let attempt = AttemptEnd::Returned(AttemptEnd::Restarted.reason());
        self.take_back(now, lease, attempt, effects);
    }

    /// Sends `Forget` for an invalid lease. The worker must confirm that it has stopped all work for that lease.
    pub(crate) fn send_forget(
        &mut self,
        now: EventTime,
        link: LinkId,
        lease: LeaseId,
        job: JobId,
        effects: &mut Effects,
    ) {
        effects.send(link, CoordMsg::Forget { lease });
        if let Some(worker) = self.fleet.worker_on(link) {
            self.pending_cancels
                .add(worker, link, lease, job, now.monotonic_ms);
        }
    }

    /// Sends a cancellation to the job's worker, if it is connected. The worker must confirm the cancellation.
    pub(crate) fn send_cancel(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        lease: LeaseId,
        job: JobId,
        reason: &str,
        effects: &mut Effects,
    ) {
        if let Some(link) = self.fleet.link_of(worker) {
            let reason = reason.to_owned();
            effects.send(link, CoordMsg::Cancel { lease, reason });
            self.pending_cancels
                .add(worker, link, lease, job, now.monotonic_ms);
        }
    }

    /// Handles a worker's confirmation that it has stopped all work for a lease. If the job was given a replacement
    /// lease in the meantime, no worker is actually running the job, so that lease is ended.
    pub(crate) fn lease_dropped(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        link: LinkId,
        lease: LeaseId,
        effects: &mut Effects,
    ) {
        self.pending_cancels.confirm(worker, link, lease);
        if self.job_under(link, lease).is_some() {
            self.take_back(now, lease, AttemptEnd::Missing, effects);
        }
    }

    /// Returns the job of a lease, provided that the worker on this link holds the lease.
    pub(crate) fn job_under(&self, link: LinkId, lease: LeaseId) -> Option<JobId> {
        let worker = self.fleet.worker_on(link)?;
        let lease = self.leases.get(lease)?;
        (lease.worker == worker).then_some(lease.job)
    }

    /// Whether a lease was granted on this link, either for a new job or for a resumed one.
    pub(crate) fn is_of_link(&self, link: LinkId, lease: LeaseId) -> bool {
        let Some(job) = self.leases.get(lease).and_then(|lease| self.job(&lease.job)) else {
            return false;
        };

        matches!(job.state, JobState::Leased { link: Some(granted_on), .. } if granted_on == link)
    }

    /// Whether any job of a run is leased.
    pub(crate) fn is_leased(&self, run: RunId) -> bool {
        Role::VARIANTS
            .iter()
            .any(|role| self.leases.count_for_run(run, *role) > 0)
    }
}

/// Returns the count of attempts that has reached its limit, or None if the job may be attempted again.
fn exhausted_attempts(job: &Job, attempts_max: u32, cut_count: u32) -> Option<u32> {
    if job.failed_attempts >= attempts_max {
        Some(job.failed_attempts)
    } else if cut_count >= CUTS_MAX {
        Some(cut_count)
    } else if job.attempts >= GRANTS_MAX {
        Some(job.attempts)
    } else {
        None
    }
}

/// Builds the failure for a job that has exhausted its attempts. It has the cause of the last one.
fn given_up(attempts: u32, last: AttemptEnd<'_>) -> Failure {
    let message = format!(
        "given up after {}: {}",
        counted(attempts, "attempt"),
        last.reason()
    );
    let class = FailureClass::InfraFatal;

    match last {
        AttemptEnd::Failed(failure) => Failure {
            class,
            message,
            ..*failure
        },
        _ => Failure::new(class, message),
    }
}
