//! Acts on what workers report about their calls in flight: probes a silent replica, and moves the calls of one that
//! hangs. [`crate::limits::health`] has the rules.

use std::collections::BTreeMap;

use roundhouse_proto::link::{CallProgress, CoordMsg, EndpointOffer, ProbeResult, endpoint_of};
use roundhouse_proto::{JobId, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::event::LinkId;
use crate::job::Job;
use crate::limits::health::{CallDestination, ReplicaId, RunModel};
use crate::limits::limiter::CallId;

/// The calls that a worker has in flight at one replica.
#[derive(Default)]
struct ReplicaCalls {
    reports: Vec<(CallId, RunModel, CallProgress)>,
    /// The worker's number for each call, with the call's session.
    sessions: Vec<(u64, JobId)>,
}

impl Coordinator {
    pub(crate) fn calls_progressed(
        &mut self,
        now: EventTime,
        worker: WorkerId,
        link: LinkId,
        calls: Vec<CallProgress>,
        effects: &mut Effects,
    ) {
        let mut by_replica: BTreeMap<ReplicaId, ReplicaCalls> = BTreeMap::new();
        for progress in calls {
            let call = (worker, progress.call);
            self.answer_grew(call, progress.answer_tokens, effects);

            let Some(CallDestination {
                session,
                replica,
                model,
            }) = self.destination(call)
            else {
                continue;
            };

            // The worker's timeouts bound a call, however long its answer takes.
            if let Some((lease, _)) = self.job(&session).and_then(Job::holder) {
                self.leases.note_advance(lease, now.monotonic_ms);
            }

            if progress.chunks_n > self.health.reported_chunks(replica, call) {
                self.note_tokens(now, worker, &session);
            }
            self.call_warnings.progressed(&model, progress, effects);

            let replica_calls = by_replica.entry(replica).or_default();
            replica_calls.reports.push((call, model, progress));
            replica_calls.sessions.push((progress.call, session));
        }

        for (replica, ReplicaCalls { reports, sessions }) in by_replica {
            self.health.progressed(now.monotonic_ms, replica, reports);

            if self.health.is_hung(now.monotonic_ms, replica) {
                for (call, session) in sessions {
                    if self.has_better_replica(now, &session) {
                        effects.send(link, CoordMsg::Abandon { call });
                        if self.health.reported_chunks(replica, (worker, call)) > 0 {
                            self.call_warnings.abandoned(session.run, effects);
                        }
                    }
                }
            } else if let Some((call, session)) = sessions.first() {
                self.probe_if_due(now, session, link, *call, effects);
            }
        }
    }

    /// Makes a call probe its session's replica if that is due.
    pub(super) fn probe_if_due(
        &mut self,
        now: EventTime,
        session: &JobId,
        link: LinkId,
        call: u64,
        effects: &mut Effects,
    ) {
        let Some(offer @ EndpointOffer { server: Some(_), .. }) = self.replica_of(session).cloned() else {
            return;
        };

        let replica = ReplicaId::from_offer(&offer);
        let peers = self
            .fleet
            .servers(endpoint_of(&offer.name))
            .map(|(_, peer)| ReplicaId::from_offer(peer));
        if let Some(wait_ms) = self.health.start_probe(now.monotonic_ms, replica, peers) {
            effects.send(link, CoordMsg::Probe { call, wait_ms });
        }
    }

    pub(crate) fn probed(
        &mut self,
        now: EventTime,
        call: CallId,
        result: ProbeResult,
        effects: &mut Effects,
    ) {
        let Some(CallDestination { session, replica, .. }) = self.destination(call) else {
            return;
        };

        self.health.probed(now.monotonic_ms, replica, result);
        if result == ProbeResult::Answered {
            return;
        }

        let mut leaving = self.limiter.waiting_sessions();
        leaving.retain(|id| {
            self.replica_of(id).map(ReplicaId::from_offer) == Some(replica)
                && self.has_better_replica(now, id)
        });
        self.refuse_waiting_calls(|session| leaving.contains(session), effects);

        // The sessions that leave a hung replica report it themselves.
        if !self.health.is_hung(now.monotonic_ms, replica)
            && let Some(wait) = self.replica_wait_of(now, &session)
        {
            let notice = format!(
                "{wait}; its calls keep waiting, because the model may be working without sending tokens"
            );
            effects.notify(session.run, ProgressEvent::Notice(notice.into()));
        }
    }

    /// Returns the session, replica and model of a call in flight, unless its worker has lost the session.
    pub(super) fn destination(&self, call: CallId) -> Option<CallDestination> {
        let (caller, _) = call;
        let session = self.limiter.session_of(call)?;
        let (lease_id, _) = self.job(&session)?.holder()?;
        let lease = self.leases.get(lease_id)?;
        if lease.worker != caller {
            return None;
        }

        let model = RunModel {
            run: session.run,
            name: self.limiter.model_of(call)?.to_owned(),
        };
        Some(CallDestination {
            session,
            replica: lease.replica?,
            model,
        })
    }
}
