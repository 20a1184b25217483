//! Decides which model calls may start, and when.
//!
//! Generation workers request permission before each call, including each retry. [`crate::limits::limiter`] limits the
//! calls to an endpoint, and the budget limits a run's spending. None of this state is stored. After a restart, workers
//! repeat their requests and report the calls that are in flight.

use std::collections::BTreeSet;

use roundhouse_proto::link::{CallEnd, CallWanted, CoordMsg};
use roundhouse_proto::{JobId, LeaseId, RunId, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::event::LinkId;
use crate::limits::limiter::{CallRequest, ModelAddress, ScopedLimits};
use crate::owner::{Owner, OwnerKind};
use crate::record::{StoreWrite, WindowDecrease};
use crate::run::CallLimits;
use crate::runs::pipeline::{Run, RunMode};
use crate::views::status::StallReason;

/// The tokens that are reserved for the answer to a check, which is a greeting.
const CHECK_ANSWER_TOKENS: u64 = 16;

impl Run {
    pub(crate) fn call_limits(&self) -> CallLimits {
        self.record.limits.unwrap_or(self.spec.calls.limits)
    }

    /// Whether the run may still call this model.
    pub(super) fn calls(&self, address: &ModelAddress) -> bool {
        let settings = &self.spec.session;
        let mut models = settings.model_for.values().chain([&settings.model]);
        !self.is_over()
            && !self.generation_is_over()
            && models.any(|model| *model == address.model)
            && self.uses_endpoint(&address.endpoint)
    }
}

impl Coordinator {
    /// Limits the calls of all runs to each model.
    pub fn limit_calls(&mut self, limits: CallLimits) {
        self.fleet_limits = limits;
    }

    /// Changes a run's limits, also for the calls that are already waiting.
    pub(crate) fn limits_requested(
        &mut self,
        now: EventTime,
        id: RunId,
        new: CallLimits,
        effects: &mut Effects,
    ) {
        let Some(run) = self.runs.get_mut(&id) else { return };

        run.record.limits = Some(new.or(run.call_limits()));
        effects.write(StoreWrite::Run(run.record.clone()));

        // The limiter is moved out for the update, because `limits_of` borrows the whole coordinator.
        let owner = run.record.owner.clone();
        let mut limiter = std::mem::take(&mut self.limiter);
        limiter.limit(now.monotonic_ms, &owner, |address| {
            self.limits_of(address, owner.as_ref())
        });
        self.limiter = limiter;
    }

    /// Handles a worker's request to make a call, or its report of a call that began on an earlier link.
    pub(crate) fn call_wanted(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        link: LinkId,
        lease: LeaseId,
        wanted: CallWanted,
        effects: &mut Effects,
    ) {
        let CallWanted {
            call,
            speaker,
            prompt_tokens,
            max_tokens,
            context_tokens,
            has_begun,
        } = wanted;

        let Some(job) = self.job_under(link, lease) else {
            return self.check_call_wanted(now, worker, link, lease, wanted);
        };
        self.stop_if_unexpectedly_dear(&job, effects);
        self.note_overlong_answer(job.run, self.overlong_tokens(job.run));
        let Some(run) = self.runs.get(&job.run) else {
            return;
        };

        let has_better_replica = !has_begun && self.has_better_replica(now, &job);
        let must_stop = !has_begun && self.makes_no_call(run);
        let must_move = has_better_replica && !self.may_call_faulty(now, &job);
        let lacks_time = !has_begun && self.lacks_time_for_call(now, run, &job);
        if must_stop || must_move || lacks_time {
            effects.send(link, CoordMsg::CallRefused { call });
            return;
        }

        let address = ModelAddress {
            // The default is never used, because a session without an endpoint never requests a call.
            endpoint: run.server_of(&job).unwrap_or_default(),
            model: run.spec.session.model_of(speaker).to_owned(),
        };
        let request = CallRequest {
            id: (worker, call),
            link,
            session: Some(job),
            speaker,
            owner: run.record.owner.clone(),
            prompt_tokens: prompt_tokens.into(),
            answer_tokens_max: max_tokens.into(),
            context_tokens,
        };
        if let Some(run) = self.runs.get_mut(&job.run) {
            run.open_calls.want(job, &request);
            if has_begun {
                run.open_calls.begin(now.monotonic_ms, job, &request);
            }
        }

        let limits = self.limits_of(&address, request.owner.as_ref());
        self.limiter
            .request(now.monotonic_ms, address, limits, request, has_begun);

        if has_better_replica {
            self.probe_if_due(now, &job, link, call, effects);
        }
    }

    /// Makes a session's run wait for a budget if its answers are long, unless the session's server takes no key.
    fn stop_if_unexpectedly_dear(&mut self, session: &JobId, effects: &mut Effects) {
        if let Some(run) = self.runs.get_mut(&session.run)
            && run.has_unexpected_cost()
            && run
                .replica_in(&self.fleet, session)
                .is_some_and(|offer| offer.has_key)
        {
            run.record.needs_budget = true;
            effects.write(StoreWrite::Run(run.record.clone()));
            let notice = "the answers are very long, so the run starts no further call without a budget";
            effects.notify(session.run, ProgressEvent::Notice(notice.into()));
        }
    }

    /// Queues the call of a check like that of a session, although no run pays for it.
    fn check_call_wanted(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        link: LinkId,
        lease: LeaseId,
        wanted: CallWanted,
    ) {
        // A session's worker is notified separately that its lease is invalid.
        let Some(check) = self.check_call(link, lease) else {
            return;
        };

        let address = ModelAddress {
            endpoint: check.replica,
            model: check.model,
        };
        let mut limits = self.limits_of(&address, check.owner.as_ref());
        limits.restrict(check.limits, check.owner.as_ref(), check.owner.as_ref());

        let request = CallRequest {
            id: (worker, wanted.call),
            link,
            session: None,
            speaker: wanted.speaker,
            owner: check.owner,
            prompt_tokens: wanted.prompt_tokens.into(),
            answer_tokens_max: CHECK_ANSWER_TOKENS,
            context_tokens: None,
        };
        self.limiter
            .request(now.monotonic_ms, address, limits, request, wanted.has_begun);
    }

    /// Returns the strictest call limits among the runs that use a model and are not suspended.
    fn limits_of(&self, address: &ModelAddress, owner: Option<&Owner>) -> ScopedLimits {
        let mut scoped = ScopedLimits {
            fleet: self.fleet_limits,
            own: CallLimits::default(),
        };

        let calling_runs = self
            .runs
            .values()
            .filter(|run| run.idle.is_none() && run.calls(address));
        for run in calling_runs {
            scoped.restrict(run.call_limits(), run.record.owner.as_ref(), owner);
        }

        scoped
    }

    pub(crate) fn call_ended(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        call: u64,
        end: &CallEnd,
        effects: &mut Effects,
    ) {
        let call_id = (worker, call);
        if let Some(destination) = self.destination(call_id) {
            self.call_warnings.ended(destination.session.run, end, effects);
            if end.tokens.is_some() {
                self.note_tokens(now, worker, &destination.session);
            }
            self.health.ended(now.monotonic_ms, call_id, destination, end);
        }

        if let Some(session) = self.limiter.session_of(call_id)
            && let Some(run) = self.runs.get_mut(&session.run)
        {
            run.backoffs.call_ended(now.monotonic_ms, session, call_id, end);
        }
        self.end_open_call(now, call_id, end, effects);
        // The waiting calls have been requested before this answer was known.
        if let Some(session) = self.limiter.session_of(call_id)
            && self.limiter.waiting_calls(session.run).next().is_some()
        {
            self.stop_if_unexpectedly_dear(&session, effects);
        }
        if let Some((address, reduction)) = self.limiter.ended(now.monotonic_ms, call_id, end) {
            self.tally.window_decreases += 1;
            if reduction.is_notable {
                self.report_window_decrease(now, &address, reduction.window, effects);
            }
        }
    }

    /// Records a model's lower concurrency limit in each open run that uses its endpoint, and notifies those runs.
    fn report_window_decrease(
        &mut self,
        now: EventTime,
        address: &ModelAddress,
        window: u32,
        effects: &mut Effects,
    ) {
        let ModelAddress { endpoint, model } = address;
        let notice = format!(
            "endpoint `{endpoint}` is rate limited or overloaded; concurrent calls to `{model}` are limited \
             to {window}"
        );
        let lone_overload = self.lone_overload(now, endpoint);

        for run in self.runs.values_mut() {
            if run.is_over() || !run.uses_endpoint(endpoint) {
                continue;
            }

            let decrease = WindowDecrease {
                at_ms: run.clock_ms(now),
                model: model.clone(),
                calls: window,
            };
            run.record.add_decrease(decrease);

            effects.write(StoreWrite::Run(run.record.clone()));
            effects.notify(run.spec.run, ProgressEvent::Notice(notice.clone().into()));
            if let Some(overload) = &lone_overload {
                effects.notify(run.spec.run, ProgressEvent::Notice(overload.to_string().into()));
            }
        }
    }

    /// Whether a run must not make further calls. This is the case if the run is stopping, its budget is exhausted, or
    /// its model is unavailable or needs a larger context.
    fn makes_no_call(&self, run: &Run) -> bool {
        run.budget_reached().is_some()
            || run.mode != RunMode::Running
            || matches!(
                self.outage(run),
                Some(StallReason::NoAnswer { .. } | StallReason::SmallContext { .. })
            )
    }

    /// Returns the number of billed answers that a run is waiting for. This includes calls in flight and answers that
    /// are not stored yet.
    pub fn answers_awaited(&self, run: RunId) -> usize {
        self.sessions_awaiting_answers(run).len()
    }

    pub(super) fn sessions_awaiting_answers(&self, run: RunId) -> BTreeSet<JobId> {
        let open_run = self.runs.get(&run).into_iter();
        let unstored = open_run.flat_map(|run| run.open_calls.sessions_with_unstored_answers());
        let in_flight = self.limiter.sessions_in_flight(run);

        unstored.chain(in_flight).collect()
    }

    /// Approves waiting calls as far as the limits and the budgets allow, and refuses calls from runs that must not
    /// make any more.
    pub(crate) fn answer_calls(&mut self, now: EventTime, effects: &mut Effects) {
        if !self.limiter.has_waiting() {
            self.held_by_budget.clear();
            return;
        }

        let halted_runs: Vec<RunId> = self
            .runs
            .values()
            .filter(|run| !run.is_over() && self.makes_no_call(run))
            .map(|run| run.spec.run)
            .collect();
        self.refuse_waiting_calls(|session| halted_runs.contains(&session.run), effects);

        for (request, after_ms) in self.begin_calls(now, effects) {
            let (_, call) = request.id;
            let run = request.session.and_then(|session| self.runs.get(&session.run));
            let permit = CoordMsg::CallAllowed {
                call,
                after_ms,
                bounds_reasoning: run.is_some_and(|run| run.bounds_reasoning(request.speaker)),
            };
            effects.send(request.link, permit);
        }
    }

    /// Removes the waiting calls of the sessions that match `is_refused`, and tells their workers.
    pub(super) fn refuse_waiting_calls(
        &mut self,
        is_refused: impl Fn(&JobId) -> bool,
        effects: &mut Effects,
    ) {
        let is_removed = |request: &CallRequest| request.session.as_ref().is_some_and(&is_refused);
        for request in self.limiter.remove_waiting(is_removed) {
            let (_, call) = request.id;
            effects.send(request.link, CoordMsg::CallRefused { call });
        }
    }

    /// Forgets the calls and replicas of workers that are gone.
    pub(crate) fn forget_calls(&mut self) {
        let fleet = &self.fleet;
        self.limiter
            .keep_calls_of(|worker| fleet.name_of(worker).is_some());

        let is_in_flight = |call| self.limiter.session_of(call).is_some();
        self.health
            .retain(self.ticked_ms, &fleet.offered_replicas(), is_in_flight);
        self.expire_reservations();
        self.activity.expire(self.ticked_ms);

        let is_open = |id| self.runs.get(&id).is_some_and(|run| !run.is_over());
        self.health.retain_runs(is_open);
        self.call_warnings.retain_runs(is_open);
    }
}

impl ScopedLimits {
    /// Adds the `limits` that `author` has set, if they apply to a call of `caller`. An admin's apply to everyone.
    fn restrict(&mut self, limits: CallLimits, author: Option<&Owner>, caller: Option<&Owner>) {
        if author.is_some_and(|author| author.kind == OwnerKind::Admin) {
            self.fleet = self.fleet.and(limits);
        } else if author == caller {
            self.own = self.own.and(limits);
        }
    }
}
