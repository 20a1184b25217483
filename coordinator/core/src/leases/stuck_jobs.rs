//! Detects jobs that make no progress on a connected worker, and workers that do not stop cancelled jobs.
//!
//! These checks run on every tick, because a worker can hang while its pings continue. A stuck job is reassigned. If
//! the worker does not stop the job, the worker is disconnected so that it starts afresh.

use std::collections::BTreeSet;

use roundhouse_proto::amounts::counted;
use roundhouse_proto::{JobKind, LeaseId, Role, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::event::LinkId;
use crate::leases::table::{Lease, LeaseProgress};
use crate::leases::take_back::AttemptEnd;
use crate::queue::role_of;
use crate::workers::join::RemovalReason;

impl Coordinator {
    pub(crate) fn job_started(&mut self, now: EventTime, link: LinkId, lease: LeaseId) {
        if self.job_under(link, lease).is_some() {
            self.leases.note_advance(lease, now.monotonic_ms);
            self.leases.note_progress(lease, LeaseProgress::Started);
        }
    }

    /// Cancels jobs that make no progress. Jobs on a disconnected worker are handled by the silence timeout instead.
    pub(crate) fn cancel_stuck_jobs(&mut self, now: EventTime, effects: &mut Effects) {
        let leases: Vec<(LeaseId, Lease)> = self.leases.all().collect();
        let judging_workers: BTreeSet<WorkerId> = leases
            .iter()
            .filter(|(_, lease)| is_judged(lease))
            .map(|(_, lease)| lease.worker)
            .collect();
        let waiting_sessions = self.limiter.waiting_sessions();

        for (id, lease) in leases {
            let Lease { job, worker, .. } = lease;
            let run = self.runs.get(&job.run);

            let waits_for_tests =
                job.kind == JobKind::Generate && run.is_some_and(|run| run.waits_for_tests(&job));
            let waits_its_turn =
                role_of(&job) == Role::Eval && !is_judged(&lease) && judging_workers.contains(&worker);
            let waits = waits_for_tests || waits_its_turn || waiting_sessions.contains(&job);
            if waits || self.fleet.link_of(worker).is_none() {
                self.leases.note_advance(id, now.monotonic_ms);
                continue;
            }

            let (reason, timeout_ms) = match role_of(&job) {
                Role::Gen => ("generation made no progress", self.timing.progress_gen_ms),
                Role::Eval => {
                    let longest_ms = run.map_or(0, |run| run.judging_ms_max(&job));
                    let timeout_ms = self.timing.progress_eval_ms.max(2 * longest_ms);
                    ("evaluation did not finish", timeout_ms)
                }
            };
            if now.monotonic_ms.saturating_sub(lease.advanced_ms) < timeout_ms {
                continue;
            }

            let reason = format!("{reason} in {}", counted(timeout_ms / 60_000, "minute"));
            self.send_cancel(now, worker, id, job, &reason, effects);
            self.take_back(now, id, AttemptEnd::Stuck(&reason), effects);
        }
    }

    /// Disconnects workers that have not confirmed a cancellation in time. Such a worker reconnects, reports the leases
    /// that it holds, and continues any other jobs that have not been reassigned.
    pub(crate) fn disconnect_unresponsive(&mut self, now: EventTime, effects: &mut Effects) {
        let Some(since_ms) = now.monotonic_ms.checked_sub(self.timing.dropping_ms) else {
            return;
        };

        for (link, job) in self.pending_cancels.overdue(since_ms) {
            let Some(worker) = self.fleet.worker_on(link) else {
                continue;
            };
            self.pending_cancels.disconnect(worker, link);

            if self.runs.contains_key(&job.run) {
                let seconds = self.timing.dropping_ms / 1_000;
                let name = self.fleet.name_of(worker).unwrap_or_default();
                let notice = format!(
                    "worker `{name}` did not stop {job} within {seconds} s and was disconnected; restart it \
                     if it stays busy"
                );
                effects.notify(job.run, ProgressEvent::Notice(notice.into()));
            }

            self.remove_worker(now, link, RemovalReason::CutOff, effects);
        }
    }
}

/// Whether the lease is for an evaluation that has started.
fn is_judged(lease: &Lease) -> bool {
    role_of(&lease.job) == Role::Eval && lease.progress >= LeaseProgress::Started
}
