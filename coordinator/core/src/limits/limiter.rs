//! Limits the fleet's concurrent calls. Each pair of model and endpoint has one limit, shared by all workers.
//!
//! A worker requests permission for each call, including each retry. Two things can delay a call:
//!
//! - *The window* limits concurrency, and is initially unlimited. When an endpoint reports overload, the window shrinks
//!   to a fraction of the calls in flight, and no call starts until the endpoint's requested backoff is over. Each
//!   response widens the window slightly. A user may set an upper bound on the window.
//! - *Rate limits* are set by the user, in requests and tokens per minute. Calls are evenly spaced, so there are no
//!   bursts, and a worker that dies wastes at most [`HORIZON_MS`] worth of the rate limit.
//!
//! A user's limits apply either to all calls or to those of one owner. Calls start in order of arrival, except that
//! they pass those that wait for their own owner's limits or for their budget.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use roundhouse_proto::link::CallEnd;
use roundhouse_proto::{JobId, RunId, Speaker, WorkerId};

use crate::event::LinkId;
use crate::limits::pace::CallPace;
use crate::owner::Owner;
use crate::run::CallLimits;
use crate::views::details::RateLimit;
use crate::views::figures::CallFigures;
use crate::views::waits::{CallWait, CallWaitCause};

/// How far in advance a call may be approved. The worker then waits until the call's start time. This value is longer
/// than the interval between ticks.
const HORIZON_MS: u64 = 750;
/// After an overload, the concurrency limit drops to this fraction of the calls in flight.
const DECREASE: f64 = 0.8;
/// How much the concurrency limit grows per N responses, where N is the current limit.
const INCREASE: f64 = 2.0;
/// If a replica requests a longer backoff than this, its sessions move to other replicas.
const CLOSED_LONG_MS: u64 = 60_000;
/// The maximum backoff that an endpoint can impose, in milliseconds.
const CLOSED_MAX_MS: u64 = 30 * 60_000;
/// The number of responses in the moving average of token counts.
const AVERAGED: u32 = 20;

/// A model at an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ModelAddress {
    pub(crate) endpoint: String,
    pub(crate) model: String,
}

/// Identifies a call by its worker and the number that the worker gave it.
pub(crate) type CallId = (WorkerId, u64);

/// A call that a worker asks permission to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CallRequest {
    pub(crate) id: CallId,
    pub(crate) link: LinkId,
    /// `None` for the call of a check.
    pub(crate) session: Option<JobId>,
    pub(crate) speaker: Speaker,
    pub(crate) owner: Option<Owner>,
    /// The estimated number of tokens in the prompt.
    pub(crate) prompt_tokens: u64,
    /// The maximum number of tokens in the response.
    pub(crate) answer_tokens_max: u64,
    /// The size of the model's context, if the server reports it.
    pub(crate) context_tokens: Option<u64>,
}

/// The limits that apply to a call.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScopedLimits {
    /// The limits on all calls to its model.
    pub(crate) fleet: CallLimits,
    /// The limits on its owner's calls to that model.
    pub(crate) own: CallLimits,
}

/// Calls that wait for a limit which does not apply to all runs.
#[derive(Debug)]
pub(crate) struct CallBacklog {
    pub(super) cause: BacklogCause,
    /// The calls, oldest first. There is at least one, except for a failing model.
    pub(super) calls: Vec<CallRequest>,
}

/// What the calls of a backlog wait for.
#[derive(Debug)]
pub(super) enum BacklogCause {
    /// An owner's limits on the calls to one model.
    OwnLimit {
        address: ModelAddress,
        owner: Option<Owner>,
    },
    /// The budget of a run.
    Budget(RunId),
    /// The model of a run, which has only been failing of late.
    FailingModel(RunId),
}

/// A reduction of an overloaded endpoint's concurrency limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WindowReduction {
    /// The new limit on concurrent calls.
    pub(crate) window: u32,
    /// Whether to report the decrease. True for the first decrease, and whenever the window has halved since the last
    /// report.
    pub(crate) is_notable: bool,
}

#[derive(Debug)]
struct InFlight {
    session: Option<JobId>,
    owner: Option<Owner>,
    began_ms: u64,
    prompt_tokens: u64,
    /// The tokens reserved for this call against the rate limit.
    reserved: u64,
}

/// Calls to one model at one endpoint.
#[derive(Debug, Default)]
struct ModelLimiter {
    fleet: CallPace,
    /// The pace of each owner who has limits.
    own: BTreeMap<Option<Owner>, CallPace>,
    /// Waiting calls, in order of arrival.
    waiting: VecDeque<CallRequest>,
    in_flight: BTreeMap<CallId, InFlight>,
    /// The number of concurrent calls that the endpoint accepts, or None if it has never reported overload.
    window: Option<f64>,
    /// The concurrency limit that was last reported to the user.
    reported: Option<f64>,
    /// When the concurrency limit last decreased.
    decreased_ms: u64,
    /// No call may start before this time.
    closed_until_ms: u64,
    /// The average number of tokens per response, taken over `answer_count` responses.
    answer_tokens: f64,
    answer_count: u32,
}

impl ModelLimiter {
    /// Returns the limits on an owner's calls.
    fn limits_of(&self, owner: &Option<Owner>) -> CallLimits {
        let own = self.own.get(owner).map(|pace| pace.limits);
        self.fleet.limits.and(own.unwrap_or_default())
    }

    /// Returns the maximum number of calls in flight under these limits.
    fn window(&self, limits: CallLimits) -> usize {
        let adapted = self.window.map_or(usize::MAX, |window| (window as usize).max(1));
        let configured = limits
            .connections
            .map_or(usize::MAX, |limit| limit.get() as usize);
        adapted.min(configured)
    }

    /// Returns why no call may start within [`HORIZON_MS`].
    fn fleet_wait(&self, now_ms: u64) -> Option<CallWaitCause> {
        let until_ms = now_ms + HORIZON_MS;
        if self.closed_until_ms > until_ms {
            return Some(CallWaitCause::Backoff);
        }
        if let Some(limit) = self.fleet.blocking(until_ms * 1_000, || self.in_flight.len()) {
            return Some(CallWaitCause::FleetLimit(limit));
        }

        let window = self.window(CallLimits::default());
        (self.in_flight.len() >= window).then_some(CallWaitCause::Overload { window })
    }

    /// Returns which of an owner's limits keeps their next call from starting within [`HORIZON_MS`].
    fn own_wait(&self, now_ms: u64, owner: &Option<Owner>) -> Option<CallWaitCause> {
        let pace = self.own.get(owner)?;
        let until_us = (now_ms + HORIZON_MS) * 1_000;
        let count_in_flight = || {
            self.in_flight
                .values()
                .filter(|call| call.owner == *owner)
                .count()
        };

        pace.blocking(until_us, count_in_flight)
            .map(CallWaitCause::OwnLimit)
    }

    /// Returns the owners whose own limits keep their next call from starting.
    fn limited_owners(&self, now_ms: u64) -> Vec<&Option<Owner>> {
        self.own
            .keys()
            .filter(|owner| self.own_wait(now_ms, owner).is_some())
            .collect()
    }

    /// Starts the oldest waiting call that may start within [`HORIZON_MS`]. Returns its delay in milliseconds.
    fn begin_next(
        &mut self,
        now_ms: u64,
        admit: &mut impl FnMut(&CallRequest) -> bool,
    ) -> Option<(CallRequest, u64)> {
        if self.fleet_wait(now_ms).is_some() {
            return None;
        }

        let limited = self.limited_owners(now_ms);
        let place = self
            .waiting
            .iter()
            .position(|call| !limited.contains(&&call.owner) && admit(call))?;
        let request = self.waiting.remove(place)?;

        let answer_tokens = match self.answer_count {
            1.. if request.session.is_some() => self.answer_tokens as u64,
            _ => request.answer_tokens_max,
        };
        let reserved = request.prompt_tokens.saturating_add(answer_tokens);

        let now_us = now_ms * 1_000;
        let mut at_us = now_us.max(self.closed_until_ms * 1_000).max(self.fleet.next_us());
        // The fleet's pace omits the delay that the owner's limits add, or that delay would slow everyone.
        self.fleet.begin(at_us, reserved);
        if let Some(owner_pace) = self.own.get_mut(&request.owner) {
            at_us = at_us.max(owner_pace.next_us());
            owner_pace.begin(at_us, reserved);
        }
        self.track(&request, at_us / 1_000, reserved);

        let delay_ms = (at_us - now_us).div_ceil(1_000);
        Some((request, delay_ms))
    }

    fn track(&mut self, request: &CallRequest, began_ms: u64, reserved: u64) {
        let call = InFlight {
            session: request.session,
            owner: request.owner.clone(),
            began_ms,
            prompt_tokens: request.prompt_tokens,
            reserved,
        };
        self.in_flight.insert(request.id, call);
    }

    /// Records the end of a call. Returns the new concurrency limit if that limit decreased.
    ///
    /// The limit follows additive increase and multiplicative decrease (AIMD), as TCP's congestion window does.
    fn ended(&mut self, now_ms: u64, id: CallId, end: &CallEnd) -> Option<WindowReduction> {
        let in_flight_count = self.in_flight.len();
        let call = self.in_flight.remove(&id)?;
        if let Some(tokens) = end.tokens {
            self.count_tokens(&call, tokens);
        } else {
            let arrived = end.answer_tokens.unwrap_or(0);
            self.fleet.release(call.reserved, arrived);
            if let Some(owner_pace) = self.own.get_mut(&call.owner) {
                owner_pace.release(call.reserved, arrived);
            }
        }

        let Some(backoff_ms) = end.throttled_ms else {
            if end.tokens.is_some()
                && let Some(window) = &mut self.window
            {
                *window += INCREASE / *window;
            }
            return None;
        };

        let until_ms = now_ms + backoff_ms.min(CLOSED_MAX_MS);
        self.closed_until_ms = self.closed_until_ms.max(until_ms);

        // Concurrent calls are rejected together, so count them as a single overload.
        if self.window.is_some() && call.began_ms <= self.decreased_ms {
            return None;
        }

        Some(self.decrease_window(now_ms, in_flight_count))
    }

    /// Corrects a call's reservation to the tokens that it used, and updates the moving average of tokens per response.
    fn count_tokens(&mut self, call: &InFlight, tokens: u64) {
        if call.reserved > 0 {
            self.fleet.correct(call.reserved, tokens);
            if let Some(owner_pace) = self.own.get_mut(&call.owner) {
                owner_pace.correct(call.reserved, tokens);
            }
        }

        // The short answer to a check says nothing about those of sessions.
        if call.session.is_none() {
            return;
        }
        self.answer_count = (self.answer_count + 1).min(AVERAGED);
        let answer_tokens = tokens.saturating_sub(call.prompt_tokens) as f64;
        self.answer_tokens += (answer_tokens - self.answer_tokens) / f64::from(self.answer_count);
    }

    /// Shrinks the concurrency limit after the endpoint was overloaded by `in_flight_count` calls.
    fn decrease_window(&mut self, now_ms: u64, in_flight_count: usize) -> WindowReduction {
        let previous_window = self.window(self.fleet.limits);
        let window = (in_flight_count.min(previous_window) as f64 * DECREASE).max(1.0);
        self.decreased_ms = now_ms;
        self.window = Some(window);

        let is_notable = self.reported.is_none_or(|reported| window <= reported / 2.0);
        if is_notable {
            self.reported = Some(window);
        }

        WindowReduction {
            window: window as u32,
            is_notable,
        }
    }

    fn limit(&mut self, now_ms: u64, owner: &Option<Owner>, limits: ScopedLimits) {
        self.fleet.limit(now_ms, limits.fleet);
        if limits.own == CallLimits::default() {
            self.own.remove(owner);
        } else {
            self.own
                .entry(owner.clone())
                .or_default()
                .limit(now_ms, limits.own);
        }
    }

    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_empty()
    }
}

/// The call limiter for all models.
#[derive(Debug, Default)]
pub(crate) struct CallLimiter {
    lanes: BTreeMap<ModelAddress, ModelLimiter>,
    /// The model of each call.
    address_of: BTreeMap<CallId, ModelAddress>,
}

/// The maximum number of idle models to remember.
const IDLE_MAX: usize = 1_024;

impl CallLimiter {
    /// Registers a requested call, or a call that began on an earlier link or before a coordinator restart.
    pub(crate) fn request(
        &mut self,
        now_ms: u64,
        address: ModelAddress,
        limits: ScopedLimits,
        request: CallRequest,
        has_begun: bool,
    ) {
        if self.address_of.contains_key(&request.id) {
            return;
        }
        if self.lanes.len() >= IDLE_MAX {
            self.lanes.retain(|_, lane| !lane.is_idle());
        }

        let lane = self.lanes.entry(address.clone()).or_default();
        lane.limit(now_ms, &request.owner, limits);
        self.address_of.insert(request.id, address);

        if has_begun {
            // The rate limits were already applied when the call began.
            lane.track(&request, now_ms, 0);
        } else {
            lane.waiting.push_back(request);
        }
    }

    /// Applies the limits that `limits_for` returns for each model to an owner's calls.
    pub(crate) fn limit(
        &mut self,
        now_ms: u64,
        owner: &Option<Owner>,
        limits_for: impl Fn(&ModelAddress) -> ScopedLimits,
    ) {
        for (address, lane) in &mut self.lanes {
            lane.limit(now_ms, owner, limits_for(address));
        }
    }

    /// Records that a call ended or was withdrawn. Returns the new concurrency limit if that limit decreased.
    pub(crate) fn ended(
        &mut self,
        now_ms: u64,
        id: CallId,
        end: &CallEnd,
    ) -> Option<(ModelAddress, WindowReduction)> {
        let address = self.address_of.remove(&id)?;
        let lane = self.lanes.get_mut(&address)?;
        lane.waiting.retain(|waiting| waiting.id != id);
        let decrease = lane.ended(now_ms, id, end)?;
        Some((address, decrease))
    }

    /// Returns the models whose endpoints have requested a long backoff.
    pub(crate) fn long_backoffs(&self, now_ms: u64) -> impl Iterator<Item = &ModelAddress> {
        self.lanes
            .iter()
            .filter(move |(_, lane)| lane.closed_until_ms > now_ms + CLOSED_LONG_MS)
            .map(|(address, _)| address)
    }

    pub(crate) fn model_of(&self, id: CallId) -> Option<&str> {
        Some(&self.address_of.get(&id)?.model)
    }

    /// Returns the sessions that are waiting for permission to make a call.
    pub(crate) fn waiting_sessions(&self) -> BTreeSet<JobId> {
        let waiting = self.lanes.values().flat_map(|lane| &lane.waiting);
        waiting.filter_map(|request| request.session).collect()
    }

    /// Returns a run's waiting calls. Those to one model are in order of arrival.
    pub(crate) fn waiting_calls(&self, run: RunId) -> impl Iterator<Item = &CallRequest> {
        let waiting = self.lanes.values().flat_map(|lane| &lane.waiting);
        waiting.filter(move |call| call.session.is_some_and(|session| session.run == run))
    }

    /// Returns why the oldest waiting call of the sessions that match `is_asked` has not started.
    pub(crate) fn wait_of(&self, now_ms: u64, is_asked: impl Fn(&JobId) -> bool) -> Option<CallWait> {
        self.lanes.iter().find_map(|(address, lane)| {
            let call = lane
                .waiting
                .iter()
                .find(|call| call.session.as_ref().is_some_and(&is_asked))?;
            let cause = lane
                .own_wait(now_ms, &call.owner)
                .or_else(|| lane.fleet_wait(now_ms))?;

            Some(CallWait {
                model: address.model.clone(),
                cause,
            })
        })
    }

    /// Returns the calls that wait for their owner's limits.
    pub(crate) fn backlogs(&self, now_ms: u64) -> Vec<CallBacklog> {
        let mut backlogs = Vec::new();
        for (address, lane) in self.lanes.iter().filter(|(_, lane)| !lane.waiting.is_empty()) {
            for owner in lane.limited_owners(now_ms) {
                let calls: Vec<CallRequest> = lane
                    .waiting
                    .iter()
                    .filter(|call| call.owner == *owner)
                    .cloned()
                    .collect();
                if !calls.is_empty() {
                    let cause = BacklogCause::OwnLimit {
                        address: address.clone(),
                        owner: owner.clone(),
                    };
                    backlogs.push(CallBacklog { cause, calls });
                }
            }
        }

        backlogs
    }

    /// Returns the session of a call, if the call is in flight.
    pub(crate) fn session_of(&self, id: CallId) -> Option<JobId> {
        let lane = self.lanes.get(self.address_of.get(&id)?)?;
        lane.in_flight.get(&id)?.session
    }

    /// Returns the run's sessions that have a call in flight.
    pub(crate) fn sessions_in_flight(&self, run: RunId) -> impl Iterator<Item = JobId> {
        let calls = self.lanes.values().flat_map(|lane| lane.in_flight.values());
        calls
            .filter_map(|call| call.session)
            .filter(move |session| session.run == run)
    }

    /// How many concurrent calls a model accepts from an owner.
    pub(crate) fn window(&self, address: &ModelAddress, owner: &Option<Owner>) -> usize {
        let lane = self.lanes.get(address);
        lane.map_or(usize::MAX, |lane| lane.window(lane.limits_of(owner)))
    }

    /// Whether any call is waiting.
    pub(crate) fn has_waiting(&self) -> bool {
        self.lanes.values().any(|lane| !lane.waiting.is_empty())
    }

    /// Starts the calls that the limits allow, and returns each with its delay in milliseconds.
    /// `admit` is asked last, so a call for which it returns `true` does start.
    pub(crate) fn begin(
        &mut self,
        now_ms: u64,
        mut admit: impl FnMut(&CallRequest) -> bool,
    ) -> Vec<(CallRequest, u64)> {
        let mut begun = Vec::new();
        for lane in self.lanes.values_mut().filter(|lane| !lane.waiting.is_empty()) {
            while let Some(call) = lane.begin_next(now_ms, &mut admit) {
                begun.push(call);
            }
        }

        begun
    }

    /// Removes and returns the waiting calls that match `is_removed`.
    pub(crate) fn remove_waiting(&mut self, is_removed: impl Fn(&CallRequest) -> bool) -> Vec<CallRequest> {
        let mut removed = Vec::new();
        for lane in self.lanes.values_mut() {
            removed.extend(lane.waiting.iter().filter(|call| is_removed(call)).cloned());
            lane.waiting.retain(|call| !is_removed(call));
        }

        for call in &removed {
            self.address_of.remove(&call.id);
        }

        removed
    }

    /// Forgets all calls except those whose worker matches `is_known`.
    pub(crate) fn keep_calls_of(&mut self, is_known: impl Fn(WorkerId) -> bool) {
        for lane in self.lanes.values_mut() {
            lane.in_flight.retain(|(worker, _), _| is_known(*worker));
            lane.waiting.retain(|waiting| is_known(waiting.id.0));
        }
        self.address_of.retain(|(worker, _), _| is_known(*worker));
    }

    /// The state of each model, with the limits on an owner's calls.
    pub(crate) fn views(&self, now_ms: u64, owner: &Option<Owner>) -> impl Iterator<Item = RateLimit> {
        self.lanes.iter().map(move |(address, lane)| {
            let limits = lane.limits_of(owner);
            let window = lane.window(limits);
            let is_limited = window != usize::MAX;

            RateLimit {
                endpoint: address.endpoint.clone(),
                model: address.model.clone(),
                in_flight_count: lane.in_flight.len(),
                waiting_count: lane.waiting.len(),
                window: is_limited.then_some(window),
                limits,
                backoff_ms: lane.closed_until_ms.saturating_sub(now_ms),
            }
        })
    }

    pub(crate) fn figures(&self) -> CallFigures {
        CallFigures {
            in_flight: self.lanes.values().map(|lane| lane.in_flight.len() as u64).sum(),
            waiting: self.lanes.values().map(|lane| lane.waiting.len() as u64).sum(),
        }
    }
}

#[cfg(test)]
mod tests;
