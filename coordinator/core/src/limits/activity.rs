//! Tells each worker which of its servers send tokens to other callers. None of this is stored.
//!
//! A full server pauses some answers until others end. A worker sees only its own calls, so it could not tell that from
//! a server that hangs.

use std::collections::BTreeMap;

use roundhouse_proto::link::EndpointOffer;
use roundhouse_proto::{JobId, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::limits::health::ReplicaId;

/// How long a server counts as active after a report of its tokens. Each worker pings at least twice in this time.
const ACTIVE_MS: u64 = 5_000;

/// When each caller last reported tokens, by the hash of the server.
#[derive(Debug, Default)]
pub(crate) struct ActivityTable(BTreeMap<u64, BTreeMap<ServerCaller, u64>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ServerCaller {
    /// One endpoint of a worker. Several endpoints can name the same server.
    Endpoint(WorkerId, ReplicaId),
    /// An overlapping local run.
    OtherCoordinator,
}

impl ActivityTable {
    /// Forgets the reports that no longer count.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|_, callers| {
            callers.retain(|_, heard_ms| now_ms < *heard_ms + ACTIVE_MS);
            !callers.is_empty()
        });
    }

    fn note(&mut self, now: EventTime, server: u64, caller: ServerCaller) {
        self.0.entry(server).or_default().insert(caller, now.monotonic_ms);
    }

    fn serves_other_than(&self, server: u64, caller: ServerCaller) -> bool {
        let callers = self.0.get(&server);
        callers.is_some_and(|callers| callers.keys().any(|other| *other != caller))
    }
}

impl Coordinator {
    /// Returns the hashes of the servers that have just sent tokens to this coordinator's own workers.
    pub fn active_servers(&self) -> Vec<u64> {
        let servers = self.activity.0.keys().copied();
        servers
            .filter(|server| {
                self.activity
                    .serves_other_than(*server, ServerCaller::OtherCoordinator)
            })
            .collect()
    }

    pub(crate) fn servers_heard(&mut self, now: EventTime, servers: &[u64]) {
        for offer in self.fleet.offers() {
            if let Some(server) = offer.server
                && servers.contains(&server)
            {
                self.activity.note(now, server, ServerCaller::OtherCoordinator);
                self.health
                    .heard_elsewhere(now.monotonic_ms, ReplicaId::from_offer(offer));
            }
        }
    }

    /// Records that a call of `session` has received tokens.
    pub(super) fn note_tokens(&mut self, now: EventTime, worker: WorkerId, session: &JobId) {
        if let Some(offer) = self.replica_of(session)
            && let Some(server) = offer.server
        {
            let caller = ServerCaller::Endpoint(worker, ReplicaId::from_offer(offer));
            self.activity.note(now, server, caller);
        }
    }

    /// Returns the names of a worker's endpoints whose servers have just sent tokens to other callers.
    pub(crate) fn endpoints_active_elsewhere(&self, worker: WorkerId) -> Vec<String> {
        let is_active = |offer: &&EndpointOffer| {
            let caller = ServerCaller::Endpoint(worker, ReplicaId::from_offer(offer));
            offer
                .server
                .is_some_and(|server| self.activity.serves_other_than(server, caller))
        };

        let offers = self.fleet.offers_of(worker).iter();
        offers.filter(is_active).map(|offer| offer.name.clone()).collect()
    }
}
