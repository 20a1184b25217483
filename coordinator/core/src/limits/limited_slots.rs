//! Keeps sessions that wait for their owner's rate limit, their budget or a failing model from occupying slots that other
//! runs could use.

use std::collections::BTreeSet;

use roundhouse_proto::link::CoordMsg;
use roundhouse_proto::{JobId, JobKind, Role, SessionEvent, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::limits::backoffs::PATIENCE_MS;
use crate::limits::limiter::{BacklogCause, CallBacklog};
use crate::run::CallLimits;
use crate::runs::pipeline::Run;
use crate::runs::shared_budget::budget_key;
use crate::workers::needs::JobRequirements;

/// A session that was assigned this many times keeps its slot, so that giving way never uses up its assignments.
pub(crate) const ASSIGNMENTS_MAX: u32 = 20;
/// The same for a session that backs off. It is higher, because a throttled call has 60 tries.
const BACKOFF_ASSIGNMENTS_MAX: u32 = 80;

/// The queued sessions of a run that no limit delays.
struct SlotDemand<'a> {
    run: &'a Run,
    avoided: BTreeSet<WorkerId>,
    needs: JobRequirements<'a>,
    length_ms: u64,
    slots: usize,
}

impl Coordinator {
    /// Returns the calls that wait for their owner's limits, their budget or a failing model.
    pub(crate) fn backlogs(&self, now: EventTime) -> Vec<CallBacklog> {
        let mut backlogs = self.limiter.backlogs(now.monotonic_ms);
        for run in &self.held_by_budget {
            let calls: Vec<_> = self.limiter.waiting_calls(*run).cloned().collect();
            if !calls.is_empty() {
                let cause = BacklogCause::Budget(*run);
                backlogs.push(CallBacklog { cause, calls });
            }
        }

        let failing = self
            .runs
            .values()
            .filter(|run| run.backoffs.is_failing(now.monotonic_ms));
        backlogs.extend(failing.map(|run| CallBacklog {
            cause: BacklogCause::FailingModel(run.spec.run),
            calls: self.limiter.waiting_calls(run.spec.run).cloned().collect(),
        }));
        backlogs
    }

    /// Whether a job is a session whose next call would queue behind one of the `backlogs`.
    pub(crate) fn is_limited(&self, backlogs: &[CallBacklog], job: &JobId) -> bool {
        let delays = |backlog: &CallBacklog| {
            let run = self.runs.get(&job.run);
            run.is_some_and(|run| match &backlog.cause {
                BacklogCause::OwnLimit { address, owner } => run.record.owner == *owner && run.calls(address),
                BacklogCause::Budget(held) => self.runs.get(held).map(budget_key) == Some(budget_key(run)),
                BacklogCause::FailingModel(failing) => *failing == job.run,
            })
        };
        job.kind == JobKind::Generate && backlogs.iter().any(delays)
    }

    /// Refuses the calls of a backlog while other runs wait for a slot. Their workers hand the
    /// sessions back, which later continue from their stored answers.
    pub(crate) fn free_limited_slots(&mut self, now: EventTime, effects: &mut Effects) {
        let backlogs = self.backlogs(now);
        if backlogs.is_empty() {
            return;
        }

        let mut demands = self.slot_demands(now, &backlogs);
        let mut refused = BTreeSet::new();
        for backlog in &backlogs {
            for (session, worker) in self.yielding_sessions(now, backlog) {
                let fitting_demand = demands.iter_mut().find(|demand| {
                    demand.slots > 0
                        && !demand.avoided.contains(&worker)
                        && self
                            .fleet
                            .would_take(worker, demand.needs, now.monotonic_ms, demand.length_ms)
                        && !self.shares_failure(demand.run, backlog)
                });
                if let Some(demand) = fitting_demand
                    && self.may_give_way(&session, backlog)
                    && refused.insert(session)
                {
                    demand.slots -= 1;
                }
            }
        }

        self.refuse_waiting_calls(|session| refused.contains(session), effects);
        for session in &refused {
            if let Some(run) = self.runs.get_mut(&session.run)
                && let Some((worker, call)) = run.backoffs.dismiss(session)
                && let Some(link) = self.fleet.link_of(worker)
            {
                effects.send(link, CoordMsg::CallRefused { call });
            }
        }
    }

    /// Returns the sessions of a backlog that need not keep their slots, with their workers.
    fn yielding_sessions(&self, now: EventTime, backlog: &CallBacklog) -> Vec<(JobId, WorkerId)> {
        let calls = &backlog.calls;
        let BacklogCause::FailingModel(id) = backlog.cause else {
            // The oldest call stays, to use the limit in full.
            let newer = calls.iter().rev().filter(|call| call.session != calls[0].session);
            return newer
                .filter_map(|call| Some((call.session?, call.id.0)))
                .collect();
        };

        let run = &self.runs[&id];
        let calling = self.sessions_awaiting_answers(id);
        let is_yielding = |session: &JobId| {
            let is_waiting =
                run.backoffs.has(session) || calls.iter().any(|call| call.session == Some(*session));
            let held_ms = run.job(session).and_then(|job| job.held_ms(now.monotonic_ms));
            is_waiting && !calling.contains(session) && held_ms >= Some(PATIENCE_MS)
        };
        let leased = self
            .leases
            .for_run(id)
            .map(|(_, lease)| (lease.job, lease.worker));
        leased.filter(|(session, _)| is_yielding(session)).collect()
    }

    /// Whether `run` would only call the model for which a backlog waits.
    fn shares_failure(&self, run: &Run, backlog: &CallBacklog) -> bool {
        let BacklogCause::FailingModel(id) = backlog.cause else {
            return false;
        };
        let failing = &self.runs[&id].spec;
        failing.session.models() == run.spec.session.models() && failing.model_at == run.spec.model_at
    }

    /// Returns what the runs could use right now. An owner who has limits asks for one slot at a time, because their own
    /// calls may be the next to wait. Otherwise two such owners would keep taking all slots from each other.
    fn slot_demands(&self, now: EventTime, backlogs: &[CallBacklog]) -> Vec<SlotDemand<'_>> {
        let open_runs = || self.runs.values().filter(|run| !run.is_over());
        let limited_owners: BTreeSet<_> = open_runs()
            .filter(|run| run.call_limits() != CallLimits::default())
            .map(|run| &run.record.owner)
            .collect();

        let mut asking_owners = BTreeSet::new();
        let mut demands = Vec::new();
        for run in open_runs() {
            let Some(first) = self.queue.firsts_of(Role::Gen, run.order).next() else {
                continue;
            };
            if !self.may_start(&first)
                || self.is_limited(backlogs, &first)
                || self.worker_missing(now, run, Role::Gen).is_some()
            {
                continue;
            }

            let slots = if limited_owners.contains(&run.record.owner) {
                let is_owners_first_run = asking_owners.insert(&run.record.owner);
                if is_owners_first_run { 1 } else { 0 }
            } else if run.spec.parallel {
                self.queue.len_of(run.order, Role::Gen)
            } else {
                1
            };

            if let Some(needs) = self.needs_of_sessions(run) {
                demands.push(SlotDemand {
                    run,
                    avoided: self.avoided_workers(now, run, &first),
                    needs,
                    length_ms: self.needed_ms(now, run, &first),
                    slots,
                });
            }
        }

        demands
    }

    /// Whether a session can be interrupted at no cost. An external method starts over and may then make other calls,
    /// so it gives way only before it has paid for any.
    fn may_give_way(&self, session: &JobId, backlog: &CallBacklog) -> bool {
        let assignments_max = match backlog.cause {
            BacklogCause::FailingModel(_) => BACKOFF_ASSIGNMENTS_MAX,
            BacklogCause::OwnLimit { .. } | BacklogCause::Budget(_) => ASSIGNMENTS_MAX,
        };
        let Some(run) = self.runs.get(&session.run) else {
            return false;
        };
        if run.job(session).is_none_or(|job| job.attempts >= assignments_max) {
            return false;
        }
        if run.spec.session.external.is_none() {
            return true;
        }

        let has_stored_answer = run
            .problem(session.problem)
            .is_some_and(|(_, problem)| problem.events.iter().any(SessionEvent::is_answer));
        !has_stored_answer && !self.sessions_awaiting_answers(session.run).contains(session)
    }
}
