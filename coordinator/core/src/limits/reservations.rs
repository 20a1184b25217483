//! Holds back the calls that a budget may not cover.
//!
//! While some of a budget remains, one call may be open, and more if all their reservations fit into the rest. The other
//! calls wait in the limiter, in order. They are refused once the budget is used up. No call is ever cut short.
//!
//! Some servers leave reasoning out of the token limit, and only an answer shows that. So a call reserves much more than its
//! limit until the run has an answer of its model.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::link::CallEnd;
use roundhouse_proto::{JobId, JobKind, Notice, RunId, SessionEvent, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::limits::limiter::{CallId, CallRequest};
use crate::limits::open_calls::ExpectedCall;
use crate::limits::pricing::{RunBudget, Spending, cost_of};
use crate::runs::pipeline::Run;
use crate::runs::shared_budget::{BudgetKey, budget_key};
use crate::views::waits::{CallWait, CallWaitCause};

/// The least that a call reserves until its model has answered, unless the model's context is smaller.
const FIRST_CALL_TOKENS: u64 = 131_072;

impl Coordinator {
    /// Returns the mean output tokens of a run's answers at its current limit, once its first wave has ended.
    pub fn mean_answer_tokens(&self, run: RunId) -> Option<u64> {
        self.runs.get(&run)?.mean_answer_tokens()
    }

    /// Starts the calls that the limits and the budgets allow, and returns each with its delay in milliseconds.
    pub(super) fn begin_calls(&mut self, now: EventTime, effects: &mut Effects) -> Vec<(CallRequest, u64)> {
        let mut admission = Admission {
            runs: &self.runs,
            budgets: BTreeMap::new(),
            held_runs: BTreeSet::new(),
        };
        let begun = self
            .limiter
            .begin(now.monotonic_ms, |request| admission.admit(request));
        self.held_by_budget = admission.held_runs;

        for (request, _) in &begun {
            if let Some(session) = request.session
                && let Some(run) = self.runs.get_mut(&session.run)
            {
                run.open_calls.begin(now.monotonic_ms, session, request);
            }
        }

        for id in &self.held_by_budget {
            if let Some(run) = self.runs.get_mut(id)
                && !run.budget_hold_reported
            {
                run.budget_hold_reported = true;
                effects.notify(*id, ProgressEvent::Notice(Notice::BudgetHoldsCalls));
            }
        }

        begun
    }

    /// Notes the end of a call, which the limiter must still know.
    pub(super) fn end_open_call(
        &mut self,
        now: EventTime,
        call: CallId,
        end: &CallEnd,
        effects: &mut Effects,
    ) {
        let Some(session) = self.limiter.session_of(call) else {
            return;
        };
        let session_count = self.held_sessions(session.run);
        let Some(run) = self.runs.get_mut(&session.run) else {
            return;
        };

        let broken = run
            .open_calls
            .end(now.monotonic_ms, session, call, end, session_count);
        if let Some(usage) = broken {
            self.answer_broke(session, usage, end, effects);
        }
    }

    /// Frees a call's reservation if `event` is its answer, which the run's spending now includes.
    pub(crate) fn close_answered_call(
        &mut self,
        session: JobId,
        event: &SessionEvent,
        effects: &mut Effects,
    ) {
        if let SessionEvent::Said {
            reused: false,
            paid_by: None,
            ..
        } = event
            && let Some(run) = self.runs.get_mut(&session.run)
        {
            run.open_calls.store_answer(session);
            run.note_arriving(session, effects);
        }
    }

    /// Reserves a call for each session of a worker that has returned, until the worker has reported its calls.
    pub(crate) fn await_call_reports(&mut self, now: EventTime, worker: WorkerId) {
        for (_, lease) in self.leases.for_worker(worker) {
            if lease.job.kind == JobKind::Generate
                && let Some(run) = self.runs.get_mut(&lease.job.run)
                && run.pays_for_calls()
            {
                run.open_calls.await_report(lease.job, Some(now.monotonic_ms));
            }
        }
    }

    /// Frees the reservations that no message will free.
    pub(super) fn expire_reservations(&mut self) {
        let leased: BTreeSet<JobId> = self.leases.all().map(|(_, lease)| lease.job).collect();
        let is_leased = |session: &JobId| leased.contains(session);
        let is_in_flight = |call| self.limiter.session_of(call).is_some();

        for run in self.runs.values_mut() {
            run.open_calls.expire(self.ticked_ms, is_in_flight, is_leased);
        }
    }

    /// Returns why the oldest waiting call of the run's sessions that match `is_asked` has not started.
    pub(crate) fn call_wait(
        &self,
        now: EventTime,
        run: &Run,
        is_asked: impl Fn(&JobId) -> bool,
    ) -> Option<CallWait> {
        if !self.held_by_budget.contains(&run.spec.run) {
            return self.limiter.wait_of(now.monotonic_ms, is_asked);
        }

        let mut waiting = self.limiter.waiting_calls(run.spec.run);
        let call = waiting.find(|call| call.session.as_ref().is_some_and(&is_asked))?;
        Some(CallWait {
            model: run.spec.session.model_of(call.speaker).to_owned(),
            cause: CallWaitCause::Budget,
        })
    }
}

impl Run {
    /// Returns the mean output tokens of an answer at the current limit, or `None` until the first wave has ended.
    pub(crate) fn mean_answer_tokens(&self) -> Option<u64> {
        self.open_calls.mean_answer_tokens()
    }

    pub(crate) fn has_budget(&self) -> bool {
        self.budget() != RunBudget::default() && self.pays_for_calls()
    }

    /// Returns what is reserved for the run's open calls.
    pub(crate) fn reserved(&self) -> Spending {
        self.open_calls
            .expected_calls(self.spec.session.sampling.max_tokens.into())
            .map(|call| self.reservation_of(call))
            .fold(Spending::default(), Spending::plus)
    }

    /// Returns what a waiting call has to reserve.
    pub(crate) fn reservation_for(&self, request: &CallRequest) -> Spending {
        self.reservation_of(self.open_calls.expected_of(request))
    }

    fn reservation_of(&self, call: ExpectedCall) -> Spending {
        let model = self.spec.session.model_of(call.speaker);

        let mut usage = call.usage;
        if !self.has_answer_of(model) {
            let tokens_min = FIRST_CALL_TOKENS.min(call.context_tokens.unwrap_or(u64::MAX));
            usage.output = usage.output.max(tokens_min.saturating_sub(usage.input));
        }

        Spending {
            tokens: usage.total(),
            cost: cost_of(&self.spec.calls.prices, model, usage, None),
        }
    }
}

/// One pass over the waiting calls.
struct Admission<'a> {
    runs: &'a BTreeMap<RunId, Run>,
    budgets: BTreeMap<BudgetKey<'a>, BudgetUse>,
    held_runs: BTreeSet<RunId>,
}

/// What the runs that share a budget have reserved.
struct BudgetUse {
    reserved: Spending,
    /// The amounts into which a call did not fit; each run of a group has its own. Later calls wait behind that call, or
    /// cheap ones would use up what it waits for.
    full: Vec<RunBudget>,
}

impl Admission<'_> {
    /// Makes a call's reservation, or returns `false` if the call has to wait.
    fn admit(&mut self, request: &CallRequest) -> bool {
        let runs = self.runs;
        let run = request.session.and_then(|session| runs.get(&session.run));
        let Some(run) = run.filter(|run| run.has_budget()) else {
            return true;
        };

        let key = budget_key(run);
        let used = self.budgets.entry(key).or_insert_with(|| {
            let sharing = runs.values().filter(|other| budget_key(other) == key);
            BudgetUse {
                reserved: sharing
                    .map(Run::reserved)
                    .fold(run.reserved_elsewhere, Spending::plus),
                full: Vec::new(),
            }
        });

        let budget = run.budget();
        if !used.full.contains(&budget) {
            let spent = run.group_spent.unwrap_or_else(|| run.spent());
            let free = budget.less(spent.plus(used.reserved));
            let wanted = run.reservation_for(request);

            let is_only_call = used.reserved == Spending::default();
            if is_only_call || free.covered_count(wanted) > 0 {
                used.reserved = used.reserved.plus(wanted);
                return true;
            }
            used.full.push(budget);
        }

        self.held_runs.insert(run.spec.run);
        false
    }
}
