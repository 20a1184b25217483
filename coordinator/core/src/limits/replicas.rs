//! Chooses which replica of an endpoint a session calls. Replicas are servers or keys that offer the same models.
//!
//! A session stays on one replica for as long as that replica responds, because the replica might have cached the
//! session's prompts.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::link::{EndpointOffer, endpoint_of};
use roundhouse_proto::{ApiFormat, JobId, JobKind, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::limits::health::ReplicaId;
use crate::limits::limiter::ModelAddress;
use crate::runs::pipeline::Run;
use crate::views::status::StallReason;
use crate::views::waits::{ReplicaFault, ReplicaWait};
use crate::workers::fleet::Fleet;

/// A session that was assigned this many times tries no faulty replica, so that trials never use up its assignments.
const TRIAL_ASSIGNMENTS_MAX: u32 = 10;

/// How well a replica serves a run, best first. Sessions use only the replicas in the best condition that the fleet
/// has, except that one session at a time may try a faulty replica after a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ReplicaCondition {
    Healthy,
    /// The replica is silent, fails, or has asked for a long pause.
    Faulty,
    /// Sessions have given up on the replica.
    Unavailable,
}

impl Run {
    /// Whether the run calls this endpoint or one of its replicas.
    pub(crate) fn uses_endpoint(&self, endpoint: &str) -> bool {
        self.record.endpoint.as_deref() == Some(endpoint_of(endpoint))
    }

    /// Returns the endpoint or replica that a session calls, or None for an offline model.
    pub(crate) fn server_of(&self, session: &JobId) -> Option<String> {
        let replica = self.job(session)?.replica.as_deref().map(str::to_owned);
        replica.or_else(|| self.record.endpoint.clone())
    }

    /// Returns the replica that a leased session calls.
    pub(crate) fn replica_in<'a>(&self, fleet: &'a Fleet, session: &JobId) -> Option<&'a EndpointOffer> {
        if session.kind != JobKind::Generate {
            return None;
        }

        let job = self.job(session)?;
        let (_, worker) = job.holder()?;
        let name = job.replica.as_deref().or(self.record.endpoint.as_deref())?;
        fleet.offer_of(worker, name)
    }

    /// Returns the replica of a session that has just been leased, and ties the run's next sessions to its checkpoint.
    pub(crate) fn note_replica(&mut self, fleet: &Fleet, session: &JobId) -> Option<ReplicaId> {
        let offer = self.replica_in(fleet, session)?;
        self.leased_checkpoint = offer.checkpoint.or(self.leased_checkpoint);
        Some(ReplicaId::from_offer(offer))
    }
}

impl Coordinator {
    /// Records that a session called a server and found the model unavailable there. `api` is the API that the
    /// model needs, if the worker reported one.
    pub(crate) fn note_outage(&mut self, now: EventTime, id: &JobId, reason: &str, api: Option<ApiFormat>) {
        if let Some(run) = self.runs.get_mut(&id.run)
            && let Some(server) = run.replica_in(&self.fleet, id)
        {
            let stall = StallReason::NoAnswer {
                endpoint: endpoint_of(&server.name).to_owned(),
                reason: reason.to_owned(),
                needed_api: api,
            };
            run.outages
                .note(ReplicaId::from_offer(server), stall, now.monotonic_ms);
        }
    }

    /// Records that a session needs a larger context than the `tokens` that its server has.
    pub(crate) fn note_small_context(&mut self, now: EventTime, id: &JobId, tokens: u64) {
        if let Some(run) = self.runs.get_mut(&id.run)
            && let Some(server) = run.replica_in(&self.fleet, id)
        {
            let stall = StallReason::SmallContext { tokens };
            run.outages
                .note(ReplicaId::from_offer(server), stall, now.monotonic_ms);
        }
    }

    /// Records that a session ended with an error that a retry would not fix.
    pub(crate) fn note_failed_session(&mut self, now: EventTime, id: &JobId, reason: &str) {
        if let Some(run) = self.runs.get_mut(&id.run)
            && let Some(server) = run.replica_in(&self.fleet, id)
        {
            run.outages.session_failed(
                ReplicaId::from_offer(server),
                id.problem,
                reason,
                now.monotonic_ms,
            );
        }
    }

    /// Returns why a run must not start a session: its judges lack something, or it cannot use any of the reachable
    /// servers. Returns None if no server is reachable.
    pub(crate) fn outage<'a>(&'a self, run: &'a Run) -> Option<&'a StallReason> {
        if run.record.first_grant_ms.is_none() && self.lacks_loopback(run) {
            return Some(&StallReason::NoLoopback);
        }
        if let Some(reason) = self.awaited_package(run) {
            return Some(reason);
        }
        if run.outages.is_empty() {
            return None;
        }

        let endpoint = run.record.endpoint.as_deref()?;
        let mut reasons = self
            .fleet
            .servers(endpoint)
            .map(|(_, server)| run.outages.reason(ReplicaId::from_offer(server)));
        let first_reason = reasons.next()?;

        if reasons.all(|reason| reason.is_some()) {
            first_reason
        } else {
            None
        }
    }

    /// Returns the workers that must not get a session, because their copy of its method is edited, or because another
    /// worker has a replica in a better condition.
    pub(crate) fn avoided_workers(&self, now: EventTime, run: &Run, id: &JobId) -> BTreeSet<WorkerId> {
        if id.kind != JobKind::Generate {
            return BTreeSet::new();
        }

        let has_faults = self.health.has_faults()
            || !run.outages.is_empty()
            || self.limiter.long_backoffs(now.monotonic_ms).next().is_some();
        let mut avoided: BTreeSet<WorkerId> = self.workers_with_edits(run).collect();
        if !has_faults {
            return avoided;
        }

        let replicas = || self.replicas_for(now, run, id);
        let best = replicas().map(|(_, offer)| self.condition(now, run, offer)).min();

        avoided.extend(replicas().map(|(worker, _)| worker));
        for (worker, offer) in replicas() {
            if Some(self.condition_for_new(now, run, id, offer)) <= best {
                avoided.remove(&worker);
            }
        }

        avoided
    }

    /// Chooses a session's replica among those that the worker can reach. The criteria, most important first, are that
    /// the replica is in a good condition, has not just failed for this session, is not full, and has the fewest sessions.
    pub(crate) fn choose_replica(&mut self, now: EventTime, id: &JobId, endpoint: &str, worker: WorkerId) {
        let Some(run) = self.runs.get(&id.run) else { return };
        let Some(job) = run.job(id) else { return };

        let chosen = self.fleet.replicas(worker, endpoint).min_by_key(|offer| {
            let condition = self.condition_for_new(now, run, id, offer);
            let has_just_failed = job.failed_attempts > 0 && job.replica.as_deref() == Some(&offer.name);
            let session_count = self.leases.sessions_at(ReplicaId::from_offer(offer)) as usize;
            let is_full = Self::addresses(run, &offer.name)
                .any(|address| session_count >= self.limiter.window(&address, &run.record.owner));

            (condition, has_just_failed, is_full, session_count)
        });

        let replica = chosen
            .filter(|offer| offer.name != endpoint)
            .map(|offer| offer.name.as_str().into());
        if let Some(job) = self.job_mut(id) {
            job.replica = replica;
        }
    }

    /// Whether some worker has a replica in a better condition than a leased session's. This must use the same rule as
    /// [`Self::avoided_workers`], or the session would be handed back again and again.
    pub(crate) fn has_better_replica(&self, now: EventTime, id: &JobId) -> bool {
        let Some(run) = self.runs.get(&id.run) else {
            return false;
        };
        let Some(current_replica) = self.replica_of(id) else {
            return false;
        };

        let current_condition = self.condition(now, run, current_replica);
        if current_condition == ReplicaCondition::Healthy {
            return false;
        }

        self.replicas_for(now, run, id)
            .any(|(_, offer)| self.condition(now, run, offer) < current_condition)
    }

    /// Whether a leased session may call its faulty replica, to find out whether it has recovered. An external method
    /// also stays while a probe is under way, because it would have to start over.
    pub(crate) fn may_call_faulty(&self, now: EventTime, id: &JobId) -> bool {
        let Some(run) = self.runs.get(&id.run) else {
            return false;
        };
        let Some(offer) = self.replica_of(id) else {
            return false;
        };

        let fault = self.fault(now, run, offer);
        let is_probed = matches!(fault, Some((ReplicaFault::Silent { .. }, _)));
        let is_external = run.spec.session.external.is_some();

        self.is_due_for_trial(now, run, offer) || (is_probed && is_external)
    }

    pub(crate) fn replica_of(&self, session: &JobId) -> Option<&EndpointOffer> {
        self.runs.get(&session.run)?.replica_in(&self.fleet, session)
    }

    /// Says what is wrong with the replica of a leased session, if anything.
    pub(crate) fn replica_wait_of(&self, now: EventTime, session: &JobId) -> Option<ReplicaWait> {
        let (_, worker) = self.job(session)?.holder()?;
        let run = self.runs.get(&session.run)?;
        let offer = self.replica_of(session)?;

        self.replica_wait(now, run, worker, offer)
    }

    /// Says what is wrong with each of a run's replicas, unless the run has stalled because all are unavailable.
    pub(crate) fn replica_waits(&self, now: EventTime, run: &Run) -> Vec<ReplicaWait> {
        let Some(endpoint) = run.record.endpoint.as_deref() else {
            return Vec::new();
        };
        if run.generation_is_over() || self.outage(run).is_some() {
            return Vec::new();
        }

        let mut distinct_servers = BTreeMap::new();
        for (worker, offer) in self.fleet.servers(endpoint) {
            distinct_servers.insert((&offer.name, offer.server), (worker, offer));
        }

        let faults = distinct_servers
            .into_values()
            .filter_map(|(worker, offer)| self.replica_wait(now, run, worker, offer));
        self.lone_overload(now, endpoint)
            .into_iter()
            .chain(faults)
            .collect()
    }

    /// Returns the only overloaded one among several servers that workers call by the same `name`. Limits apply to a
    /// name, so that server slows the calls to the others.
    pub(crate) fn lone_overload(&self, now: EventTime, name: &str) -> Option<ReplicaWait> {
        let servers: BTreeMap<ReplicaId, WorkerId> = self
            .fleet
            .servers(endpoint_of(name))
            .filter(|(_, offer)| offer.name == name && offer.server.is_some())
            .map(|(worker, offer)| (ReplicaId::from_offer(offer), worker))
            .collect();

        let mut overloaded = servers
            .iter()
            .filter(|(server, _)| self.health.is_overloaded(now.monotonic_ms, **server));
        let (_, worker) = overloaded.next()?;
        if servers.len() == 1 || overloaded.next().is_some() {
            return None;
        }

        Some(ReplicaWait {
            replica: name.to_owned(),
            worker: self.fleet.name_of(*worker).map(str::to_owned),
            fault: ReplicaFault::SlowsNamesakes {
                endpoint: endpoint_of(name).to_owned(),
            },
        })
    }

    fn replica_wait(
        &self,
        now: EventTime,
        run: &Run,
        worker: WorkerId,
        offer: &EndpointOffer,
    ) -> Option<ReplicaWait> {
        let fault = match self.fault(now, run, offer) {
            Some((fault, _)) => fault,
            None => self.health.silence(ReplicaId::from_offer(offer))?,
        };

        let is_ambiguous = self
            .fleet
            .servers(endpoint_of(&offer.name))
            .any(|(_, other)| other.name == offer.name && other.server != offer.server);
        let worker_name = if is_ambiguous {
            self.fleet.name_of(worker)
        } else {
            None
        };

        Some(ReplicaWait {
            replica: offer.name.clone(),
            worker: worker_name.map(str::to_owned),
            fault,
        })
    }

    /// Returns the replicas of the workers that would take a session if they had a free slot.
    fn replicas_for<'a>(
        &'a self,
        now: EventTime,
        run: &'a Run,
        id: &JobId,
    ) -> impl Iterator<Item = (WorkerId, &'a EndpointOffer)> {
        let needs = self.needs_of_sessions(run);
        let length_ms = self.needed_ms(now, run, id);

        let servers = run
            .record
            .endpoint
            .iter()
            .flat_map(|endpoint| self.fleet.servers(endpoint));
        servers.filter(move |(worker, _)| {
            needs.is_some_and(|needs| self.fleet.would_take(*worker, needs, now.monotonic_ms, length_ms))
                && !self.workers_with_edits(run).any(|edited| edited == *worker)
        })
    }

    /// Returns why a run should not call a replica, and when it may try the replica again despite that.
    fn fault(&self, now: EventTime, run: &Run, offer: &EndpointOffer) -> Option<(ReplicaFault, u64)> {
        let id = ReplicaId::from_offer(offer);
        if let Some(outage) = run.outages.reason(id) {
            let reason = match outage {
                StallReason::NoAnswer { reason, .. } | StallReason::RepeatedFailure { reason } => {
                    reason.clone()
                }
                other => other.to_string(),
            };
            return Some((ReplicaFault::Unavailable { reason }, u64::MAX));
        }

        let models = run.spec.session.models();
        let has_long_backoff = self
            .limiter
            .long_backoffs(now.monotonic_ms)
            .any(|address| address.endpoint == offer.name && models.contains(&address.model.as_str()));
        if has_long_backoff {
            return Some((ReplicaFault::LongBackoff, u64::MAX));
        }

        self.health.fault(now.monotonic_ms, id, &models)
    }

    fn condition(&self, now: EventTime, run: &Run, offer: &EndpointOffer) -> ReplicaCondition {
        match self.fault(now, run, offer) {
            None => ReplicaCondition::Healthy,
            Some((ReplicaFault::Unavailable { .. }, _)) => ReplicaCondition::Unavailable,
            Some(_) => ReplicaCondition::Faulty,
        }
    }

    /// Whether a worker has a healthy replica of the run's endpoint. It is `false` until the run has an endpoint.
    pub(crate) fn has_healthy_replica(&self, now: EventTime, run: &Run, worker: WorkerId) -> bool {
        let endpoint = run.record.endpoint.iter();
        let mut offers = endpoint.flat_map(|endpoint| self.fleet.replicas(worker, endpoint));
        offers.any(|offer| self.condition(now, run, offer) == ReplicaCondition::Healthy)
    }

    /// Returns a replica's condition for a queued session. A replica that the session may try counts as healthy.
    fn condition_for_new(
        &self,
        now: EventTime,
        run: &Run,
        id: &JobId,
        offer: &EndpointOffer,
    ) -> ReplicaCondition {
        let may_try = self.leases.sessions_at(ReplicaId::from_offer(offer)) == 0
            && self.is_due_for_trial(now, run, offer)
            && run
                .job(id)
                .is_some_and(|job| job.attempts < TRIAL_ASSIGNMENTS_MAX);

        if may_try {
            ReplicaCondition::Healthy
        } else {
            self.condition(now, run, offer)
        }
    }

    fn is_due_for_trial(&self, now: EventTime, run: &Run, offer: &EndpointOffer) -> bool {
        self.fault(now, run, offer)
            .is_some_and(|(_, retry_at_ms)| now.monotonic_ms >= retry_at_ms)
    }

    /// Returns the addresses of a run's models at a replica.
    fn addresses(run: &Run, replica: &str) -> impl Iterator<Item = ModelAddress> {
        run.spec.session.models().into_iter().map(|model| ModelAddress {
            endpoint: replica.to_owned(),
            model: model.to_owned(),
        })
    }
}
