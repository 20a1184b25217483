//! Tracks which endpoints the workers can reach, and which endpoints have rejected a worker's API key.

use std::collections::BTreeSet;

use roundhouse_proto::link::{EndpointOffer, endpoint_of};
use roundhouse_proto::{KeyRefusal, Role, WorkerId};

use super::Fleet;
use crate::event::LinkId;
use crate::limits::health::ReplicaId;
use crate::views::status::StallReason;

impl Fleet {
    /// Marks an endpoint as unusable for the worker on this link.
    pub(crate) fn mark_endpoint_unusable(&mut self, link: LinkId, endpoint: &str, refusal: KeyRefusal) {
        let refusal_number = self.refusal_count + 1;
        let Some(worker) = self.worker_on_mut(link) else {
            return;
        };
        let mut offers = worker.hello.endpoints.iter_mut();
        let Some(offer) = offers.find(|offer| offer.name == endpoint) else {
            return;
        };

        offer.unusable = Some(refusal);
        worker.unusable.insert(endpoint.to_owned(), refusal_number);
        self.refusal_count = refusal_number;
        self.update_capacity();
    }

    /// Returns each generation worker with each replica of an endpoint that it can call.
    pub(crate) fn servers(&self, endpoint: &str) -> impl Iterator<Item = (WorkerId, &EndpointOffer)> {
        self.workers_with(Role::Gen).flat_map(move |worker| {
            worker
                .replicas(endpoint)
                .map(|offer| (worker.hello.worker, offer))
        })
    }

    /// Returns the replicas of all connected workers.
    pub(crate) fn offered_replicas(&self) -> BTreeSet<ReplicaId> {
        self.offers().map(ReplicaId::from_offer).collect()
    }

    /// Returns the endpoints of all connected workers.
    pub(crate) fn offers(&self) -> impl Iterator<Item = &EndpointOffer> {
        self.workers.values().flat_map(|worker| &worker.hello.endpoints)
    }

    /// Returns the endpoints of a connected or lost worker.
    pub(crate) fn offers_of(&self, worker: WorkerId) -> &[EndpointOffer] {
        self.known(worker).map_or(&[], |worker| &worker.hello.endpoints)
    }

    /// Looks up a replica of a connected or lost worker.
    pub(crate) fn offer_of(&self, worker: WorkerId, name: &str) -> Option<&EndpointOffer> {
        let offers = &self.known(worker)?.hello.endpoints;
        offers.iter().find(|offer| offer.name == name)
    }

    /// Replicas of an endpoint that a worker can call.
    pub(crate) fn replicas(&self, worker: WorkerId, endpoint: &str) -> impl Iterator<Item = &EndpointOffer> {
        let worker = self.workers.get(&worker).into_iter();
        worker.flat_map(move |worker| worker.replicas(endpoint))
    }

    /// Returns the most recent API key rejection that a connected generation worker reported. If `endpoint` is set,
    /// only that endpoint is considered.
    pub(crate) fn last_refusal(&self, endpoint: Option<&str>) -> Option<StallReason> {
        let refusals = self.workers_with(Role::Gen).flat_map(|worker| {
            let offers = worker.hello.endpoints.iter();
            offers.filter_map(|offer| Some((worker.unusable.get(&offer.name)?, offer)))
        });
        let (_, offer) = refusals
            .filter(|(_, offer)| endpoint.is_none_or(|name| name == endpoint_of(&offer.name)))
            .filter(|(_, offer)| offer.unusable.is_some())
            .max_by_key(|(refusal_number, _)| **refusal_number)?;

        Some(StallReason::NoKey {
            endpoint: endpoint_of(&offer.name).to_owned(),
            refusal: offer.unusable.clone()?,
        })
    }
}
