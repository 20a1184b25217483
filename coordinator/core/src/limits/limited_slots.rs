//! Keeps sessions that wait for their owner's rate limit or their budget from occupying slots that other runs could use.

use std::collections::BTreeSet;

use roundhouse_proto::{JobId, JobKind, Role, SessionEvent};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::limits::limiter::{BacklogCause, CallBacklog};
use crate::run::CallLimits;
use crate::runs::shared_budget::budget_key;
use crate::workers::needs::JobRequirements;

/// A session that was assigned this many times keeps its slot, so that giving way never uses up its assignments.
const ASSIGNMENTS_MAX: u32 = 20;

/// The queued sessions of a run that no limit delays.
struct SlotDemand<'a> {
    needs: JobRequirements<'a>,
    length_ms: u64,
    slots: usize,
}

impl Coordinator {
    /// Returns the calls that wait for their owner's limits or for their budget.
    pub(crate) fn backlogs(&self, now: EventTime) -> Vec<CallBacklog> {
        let mut backlogs = self.limiter.backlogs(now.monotonic_ms);
        for run in &self.held_by_budget {
            let calls: Vec<_> = self.limiter.waiting_calls(*run).cloned().collect();
            if !calls.is_empty() {
                let cause = BacklogCause::Budget(*run);
                backlogs.push(CallBacklog { cause, calls });
            }
        }

        backlogs
    }

    /// Whether a job is a session whose next call would queue behind one of the `backlogs`.
    pub(crate) fn is_limited(&self, backlogs: &[CallBacklog], job: &JobId) -> bool {
        let delays = |backlog: &CallBacklog| {
            let run = self.runs.get(&job.run);
            run.is_some_and(|run| match &backlog.cause {
                BacklogCause::OwnLimit { address, owner } => run.record.owner == *owner && run.calls(address),
                BacklogCause::Budget(held) => self.runs.get(held).map(budget_key) == Some(budget_key(run)),
            })
        };
        job.kind == JobKind::Generate && backlogs.iter().any(delays)
    }

    /// Refuses the calls of a backlog while other runs wait for a slot. Their workers hand the
    /// sessions back, which later continue from their stored answers. The oldest call stays, to use the limit in full.
    pub(crate) fn free_limited_slots(&mut self, now: EventTime, effects: &mut Effects) {
        let backlogs = self.backlogs(now);
        if backlogs.is_empty() {
            return;
        }

        let mut demands = self.slot_demands(now, &backlogs);
        let mut refused = BTreeSet::new();
        for CallBacklog { calls, .. } in &backlogs {
            // A backlog is never empty.
            let oldest_session = calls[0].session;
            for call in calls.iter().rev().filter(|call| call.session != oldest_session) {
                let (worker, _) = call.id;
                let fitting_demand = demands.iter_mut().find(|demand| {
                    demand.slots > 0
                        && self
                            .fleet
                            .would_take(worker, demand.needs, now.monotonic_ms, demand.length_ms)
                });

                if let Some(demand) = fitting_demand
                    && let Some(session) = call.session
                    && self.may_give_way(&session)
                    && refused.insert(session)
                {
                    demand.slots -= 1;
                }
            }
        }

        self.refuse_waiting_calls(|session| refused.contains(session), effects);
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
                    needs,
                    length_ms: run.expected_ms(&first),
                    slots,
                });
            }
        }

        demands
    }

    /// Whether a session can be interrupted at no cost. An external method starts over and may then make other calls,
    /// so it gives way only before it has paid for any.
    fn may_give_way(&self, session: &JobId) -> bool {
        let Some(run) = self.runs.get(&session.run) else {
            return false;
        };
        if run.job(session).is_none_or(|job| job.attempts >= ASSIGNMENTS_MAX) {
            return false;
        }
        if run.spec.session.external.is_none() {
            return true;
        }

        let has_stored_answer = run.problem(session.problem).is_some_and(|(_, problem)| {
            problem
                .events
                .iter()
                .any(|event| matches!(event, SessionEvent::Said { .. }))
        });
        !has_stored_answer && !self.sessions_awaiting_answers(session.run).contains(session)
    }
}
