//! The fleet: the connected workers with their links, slots and endpoints, and the lost workers that still have jobs
//! reserved for them.

mod drains;
mod endpoints;
mod figures;
mod matching;
mod shares;
mod test_sets;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::link::{EndpointOffer, Hello, endpoint_of};
use roundhouse_proto::{Digest, Language, MethodId, ProcessId, Role, WorkerId};
use strum::VariantArray;

pub(crate) use self::matching::{JobDemand, WorkerLoad, WorkerMatch};
use self::shares::HostShares;
use self::test_sets::TestSets;
use crate::event::LinkId;
use crate::views::status::WorkerView;
use crate::workers::interpreter;
use crate::workers::needs::JobRequirements;

/// The maximum number of lost workers to remember. Workers that hold jobs are remembered regardless.
const LOST_IDLE_MAX: usize = 1_024;

#[derive(Debug)]
struct ConnectedWorker {
    link: LinkId,
    hello: Hello,
    library_list: Option<Digest>,
    joined_ms: u64,
    last_seen_ms: u64,
    credits: BTreeMap<Role, i64>,
    /// The worker's share of its host's cores: the number of programs that it may run concurrently. 0 if it runs no
    /// programs.
    share: u32,
    /// The share that was last sent on this link, or 0 if none was sent.
    share_sent: u32,
    /// Whether the worker prefetches evaluations for all of its slots, instead of only `matching::prefetch_count`.
    fills_slots: bool,
    /// The endpoints that rejected the worker's API key, each with the fleet-wide sequence number of that rejection.
    unusable: BTreeMap<String, u64>,
    test_sets: TestSets,
    /// Whether the worker announced that it accepts no new jobs.
    is_leaving: bool,
}

impl ConnectedWorker {
    fn slots(&self, role: Role) -> u32 {
        self.hello.slots.get(&role).copied().unwrap_or(0)
    }

    fn can_do(&self, needs: JobRequirements<'_>) -> bool {
        match needs {
            JobRequirements::Nothing => true,
            JobRequirements::Session {
                endpoint,
                checkpoint,
                language,
                method,
                has_arguments,
            } => {
                let knows_language =
                    language == Language::Python3 || self.hello.session_languages.contains(&language);
                let has_checkpoint = |offer: &EndpointOffer| {
                    checkpoint
                        .zip(offer.checkpoint)
                        .is_none_or(|(needed, served)| needed == served)
                };

                knows_language
                    && method.is_none_or(|method| method.is_among(&self.hello.methods))
                    && (self.hello.allows_method_arguments || !has_arguments)
                    && endpoint.is_none_or(|name| self.replicas(name).any(has_checkpoint))
            }
            JobRequirements::Evaluation {
                language,
                minor,
                checkers,
                opens_sockets,
            } => {
                let has_version = |name| minor.is_none_or(|minor| interpreter::minor(name) == minor);

                self.interpreters(language).any(has_version)
                    && checkers.is_none_or(|language| self.judges(language))
                    && (self.hello.allows_loopback || !opens_sockets)
            }
        }
    }

    /// Returns the replicas of an endpoint that the worker can reach and that have not rejected its key.
    fn replicas(&self, endpoint: &str) -> impl Iterator<Item = &EndpointOffer> {
        let offers = self.hello.endpoints.iter();
        offers.filter(move |offer| offer.unusable.is_none() && endpoint_of(&offer.name) == endpoint)
    }

    fn judges(&self, language: Language) -> bool {
        self.interpreters(language).next().is_some()
    }

    /// Returns the worker's interpreters for a language.
    fn interpreters(&self, language: Language) -> impl Iterator<Item = &str> {
        self.hello
            .languages
            .iter()
            .filter(move |(offered, _)| *offered == language)
            .map(|(_, name)| name.as_str())
    }

    /// Whether the worker has no time limit, or at least `length_ms` remains until that limit.
    fn has_time(&self, now_ms: u64, length_ms: u64) -> bool {
        self.time(now_ms).left_ms >= length_ms
    }

    fn time(&self, now_ms: u64) -> WorkerTime {
        let used_ms = now_ms.saturating_sub(self.joined_ms);
        let limit_ms = self.hello.time_limit_ms;

        WorkerTime {
            limit_ms: limit_ms.unwrap_or(u64::MAX),
            left_ms: limit_ms.map_or(u64::MAX, |limit_ms| limit_ms.saturating_sub(used_ms)),
        }
    }

    fn view(&self, now_ms: u64, is_lost: bool, is_draining: bool, busy: impl Fn(Role) -> u32) -> WorkerView {
        let roles = self
            .hello
            .slots
            .iter()
            .map(|(role, slots)| (*role, *slots, busy(*role)))
            .collect();

        // A private address could be guessed from its hash.
        let mut endpoints = self.hello.endpoints.clone();
        for offer in &mut endpoints {
            offer.server = None;
            offer.command = None;
            offer.checkpoint = None;
        }

        WorkerView {
            worker: self.hello.worker,
            name: self.hello.name.clone(),
            build: self.hello.build.clone(),
            roles,
            languages: self.hello.languages.clone(),
            isolation: self.hello.isolation,
            cores: self.hello.cores,
            endpoints,
            silent_ms: now_ms.saturating_sub(self.last_seen_ms),
            joined_ms: now_ms.saturating_sub(self.joined_ms),
            is_lost,
            is_draining,
            labels: self.hello.labels.clone(),
            methods: self.hello.methods.clone(),
        }
    }
}

/// A worker's time until its limit. Both values are `u64::MAX` if it has no limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkerTime {
    /// The time that it had when it connected.
    pub(crate) limit_ms: u64,
    pub(crate) left_ms: u64,
}

/// A disconnected worker that might return and continue its jobs.
#[derive(Debug)]
struct LostWorker {
    /// The worker's last known state, or None if it has not joined since the coordinator started.
    worker: Option<ConnectedWorker>,
    since_ms: u64,
}

/// The combined capacity of the connected workers that accept new jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FleetCapacity {
    pub(crate) generation_slots: u32,
    pub(crate) evaluation_slots: u32,
    /// The CPU cores that the workers may use. A core that several workers share counts once.
    pub(crate) cores: u32,
    /// The endpoints that at least one generation worker can reach with a valid key.
    pub(crate) open_endpoints: BTreeSet<String>,
    /// The evaluation workers' interpreters, each identified by implementation and minor version.
    pub(crate) interpreters: BTreeSet<(Language, String)>,
    /// Whether any generation worker has a time limit.
    pub(crate) has_time_limits: bool,
}

impl FleetCapacity {
    pub(crate) fn slots(&self, role: Role) -> u32 {
        match role {
            Role::Gen => self.generation_slots,
            Role::Eval => self.evaluation_slots,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Fleet {
    /// See [`crate::Coordinator::fill_slots`].
    pub(crate) fills_slots: bool,
    /// Connected workers.
    workers: BTreeMap<WorkerId, ConnectedWorker>,
    by_link: BTreeMap<LinkId, WorkerId>,
    /// Connected workers with free slots, by role. There are usually few, and the search for a worker considers only
    /// these.
    offering: BTreeMap<Role, BTreeSet<WorkerId>>,
    lost: BTreeMap<WorkerId, LostWorker>,
    /// The fleet's capacity, cached because every assignment reads it. It is recomputed when a worker joins, leaves or
    /// has its key rejected.
    capacity: FleetCapacity,
    /// The cores that the connected workers may use on each host, by boot id.
    host_cores: BTreeMap<String, u32>,
    /// How many times an API key has been rejected so far.
    refusal_count: u64,
    /// Whether any worker's share of its host's cores might have changed since the share was last sent.
    shares_changed: bool,
    /// The draining workers, whether connected or not. Each maps to the process that must exit, if known.
    draining: BTreeMap<WorkerId, Option<ProcessId>>,
    /// Draining workers whose deadline has passed.
    overdue: BTreeSet<WorkerId>,
}

impl Fleet {
    /// Adds a worker. Returns its previous link, if any, for the caller to close.
    pub(crate) fn join(&mut self, link: LinkId, hello: Hello, now_ms: u64) -> Option<LinkId> {
        let id = hello.worker;
        self.lost.remove(&id);

        let mut unusable = BTreeMap::new();
        for offer in hello.endpoints.iter().filter(|offer| offer.unusable.is_some()) {
            self.refusal_count += 1;
            unusable.insert(offer.name.clone(), self.refusal_count);
        }

        let test_sets = TestSets::announced(&hello.test_sets);
        let host = hello.boot_id.clone();
        let worker = ConnectedWorker {
            link,
            library_list: hello
                .libraries
                .as_ref()
                .map(|list| Digest::compute(list.as_bytes())),
            hello,
            joined_ms: now_ms,
            last_seen_ms: now_ms,
            credits: BTreeMap::new(),
            share: 0,
            share_sent: 0,
            fills_slots: self.fills_slots,
            unusable,
            test_sets,
            is_leaving: false,
        };

        let replaced = self.workers.insert(id, worker);
        self.update_offering(id);
        if let Some(replaced) = &replaced {
            self.by_link.remove(&replaced.link);
            self.share_cores(&replaced.hello.boot_id);
        }
        self.by_link.insert(link, id);
        self.share_cores(&host);
        self.update_capacity();

        replaced.map(|worker| worker.link)
    }

    /// Whether another process with the same worker id is connected.
    pub(crate) fn has_other_process(&self, hello: &Hello) -> bool {
        self.process_of(hello.worker)
            .is_some_and(|connected| connected != hello.process)
    }

    /// The process of a worker, if it is connected.
    pub(crate) fn process_of(&self, worker: WorkerId) -> Option<ProcessId> {
        Some(self.workers.get(&worker)?.hello.process)
    }

    /// Total slots that the worker on this link announced.
    pub(crate) fn slots_on(&self, link: LinkId) -> u64 {
        let Some(worker) = self.by_link.get(&link).and_then(|id| self.workers.get(id)) else {
            return 0;
        };

        worker.hello.slots.values().map(|slots| u64::from(*slots)).sum()
    }

    /// Records that the worker on this link accepts no new jobs.
    pub(crate) fn leaves(&mut self, link: LinkId) {
        if let Some(worker) = self.worker_on_mut(link)
            && !worker.is_leaving
        {
            worker.is_leaving = true;
            self.update_capacity();
        }
    }

    /// Replaces the external methods of the worker on this link.
    pub(crate) fn offer_methods(&mut self, link: LinkId, methods: Vec<MethodId>) {
        if let Some(worker) = self.worker_on_mut(link) {
            worker.hello.methods = methods;
        }
    }

    /// Returns the link and the description of each generation worker that accepts new jobs.
    pub(crate) fn generators(&self) -> impl Iterator<Item = (LinkId, &Hello)> {
        self.workers_with(Role::Gen)
            .map(|worker| (worker.link, &worker.hello))
    }

    /// Removes the worker on this link.
    pub(crate) fn remove(&mut self, link: LinkId) -> Option<WorkerId> {
        self.take_out(link).map(|(id, _)| id)
    }

    /// Marks the worker on this link as lost. Its state is kept until it returns or is forgotten.
    pub(crate) fn lose(&mut self, link: LinkId, now_ms: u64) -> Option<WorkerId> {
        let (id, worker) = self.take_out(link)?;
        let lost = LostWorker {
            worker: Some(worker),
            since_ms: now_ms,
        };
        self.lost.insert(id, lost);
        Some(id)
    }

    /// Forgets the given lost worker, which must hold no jobs, if there are too many lost workers. Without this limit,
    /// workers that keep joining under new ids would exhaust memory.
    pub(crate) fn limit_idle_lost(&mut self, worker: WorkerId) {
        if self.lost.len() > LOST_IDLE_MAX {
            self.lost.remove(&worker);
        }
    }

    /// Marks a worker as lost from this moment. Called at coordinator startup for each worker that held jobs.
    pub(crate) fn expect_return(&mut self, worker: WorkerId, now_ms: u64) {
        self.lost.entry(worker).or_insert(LostWorker {
            worker: None,
            since_ms: now_ms,
        });
    }

    /// Returns when a worker was lost, in milliseconds on the monotonic clock, or None if it is not lost.
    pub(crate) fn lost_since(&self, worker: WorkerId) -> Option<u64> {
        self.lost.get(&worker).map(|lost| lost.since_ms)
    }

    /// Stops waiting for a worker. If the worker is draining, it may not continue its jobs even if it returns.
    pub(crate) fn give_up(&mut self, worker: WorkerId) {
        self.lost.remove(&worker);
        if self.draining.contains_key(&worker) {
            self.overdue.insert(worker);
        }
    }

    /// Whether a worker was still draining when its deadline passed.
    pub(crate) fn is_overdue(&self, worker: WorkerId) -> bool {
        self.overdue.contains(&worker)
    }

    /// Forgets the workers that were lost at `since_ms` or before.
    pub(crate) fn forget_lost(&mut self, since_ms: u64) {
        self.lost.retain(|_, lost| lost.since_ms > since_ms);
    }

    /// Removes a connected worker from the fleet. Every removal goes through this function.
    fn take_out(&mut self, link: LinkId) -> Option<(WorkerId, ConnectedWorker)> {
        let id = self.by_link.remove(&link)?;
        let worker = self.workers.remove(&id)?;

        self.update_offering(id);
        self.share_cores(&worker.hello.boot_id);
        self.update_capacity();
        Some((id, worker))
    }

    pub(crate) fn worker_on(&self, link: LinkId) -> Option<WorkerId> {
        self.by_link.get(&link).copied()
    }

    pub(crate) fn link_of(&self, worker: WorkerId) -> Option<LinkId> {
        self.workers.get(&worker).map(|worker| worker.link)
    }

    fn worker_on_mut(&mut self, link: LinkId) -> Option<&mut ConnectedWorker> {
        self.by_link.get(&link).and_then(|id| self.workers.get_mut(id))
    }

    pub(crate) fn note_activity(&mut self, link: LinkId, now_ms: u64) {
        if let Some(worker) = self.worker_on_mut(link) {
            worker.last_seen_ms = now_ms;
        }
    }

    pub(crate) fn offer(&mut self, link: LinkId, role: Role, credits: u32) {
        if let Some(worker) = self.worker_on_mut(link)
            && worker.slots(role) > 0
        {
            *worker.credits.entry(role).or_default() += i64::from(credits);
            let id = worker.hello.worker;
            self.update_offering(id);
        }
    }

    /// Updates `offering`. Must be called whenever a worker joins or leaves, or its free slots change.
    fn update_offering(&mut self, id: WorkerId) {
        let worker = self.workers.get(&id);
        for &role in Role::VARIANTS {
            let credits = worker.and_then(|worker| worker.credits.get(&role));
            let offering = self.offering.entry(role).or_default();
            if credits.is_some_and(|credits| *credits > 0) {
                offering.insert(id);
            } else {
                offering.remove(&id);
            }
        }
    }

    /// Whether any suitable worker has enough time left, regardless of current capacity.
    pub(crate) fn has_time(
        &self,
        role: Role,
        needs: JobRequirements<'_>,
        now_ms: u64,
        length_ms: u64,
    ) -> bool {
        self.workers_with(role)
            .any(|worker| worker.can_do(needs) && worker.has_time(now_ms, length_ms))
    }

    /// Returns the time of each suitable generation worker, regardless of current capacity.
    pub(crate) fn times(
        &self,
        needs: JobRequirements<'_>,
        now_ms: u64,
    ) -> impl Iterator<Item = (WorkerId, WorkerTime)> {
        let suitable = self
            .workers_with(Role::Gen)
            .filter(move |worker| worker.can_do(needs));
        suitable.map(move |worker| (worker.hello.worker, worker.time(now_ms)))
    }

    /// Returns the time until a connected worker's limit, or `u64::MAX` if no limit is known.
    pub(crate) fn time_left_ms(&self, worker: WorkerId, now_ms: u64) -> u64 {
        self.workers
            .get(&worker)
            .map_or(u64::MAX, |worker| worker.time(now_ms).left_ms)
    }

    /// Whether a worker would take a job of this length if it had a free slot.
    pub(crate) fn would_take(
        &self,
        worker: WorkerId,
        needs: JobRequirements<'_>,
        now_ms: u64,
        length_ms: u64,
    ) -> bool {
        self.workers.get(&worker).is_some_and(|worker| {
            worker.can_do(needs) && worker.has_time(now_ms, length_ms) && !self.drains(worker)
        })
    }

    /// Records that a worker was sent a job with this test set.
    pub(crate) fn note_test_set(&mut self, worker: WorkerId, set: Digest) {
        if let Some(worker) = self.workers.get_mut(&worker) {
            worker.test_sets.note_use(set);
        }
    }

    /// Whether a connected worker meets the requirements.
    pub(crate) fn can_do(&self, worker: WorkerId, needs: JobRequirements<'_>) -> bool {
        self.workers
            .get(&worker)
            .is_some_and(|worker| worker.can_do(needs))
    }

    /// Whether any worker that accepts new jobs meets the requirements, regardless of current capacity.
    pub(crate) fn serves(&self, role: Role, needs: JobRequirements<'_>) -> bool {
        self.workers_with(role).any(|worker| worker.can_do(needs))
    }

    /// Returns the evaluation workers that accept new jobs and meet the requirements.
    pub(crate) fn judges_for(&self, needs: JobRequirements<'_>) -> impl Iterator<Item = WorkerId> {
        self.workers_with(Role::Eval)
            .filter(move |worker| worker.can_do(needs))
            .map(|worker| worker.hello.worker)
    }

    /// Returns the worker's first interpreter for a language.
    pub(crate) fn interpreter_of(&self, worker: WorkerId, language: Language) -> Option<&str> {
        self.workers.get(&worker)?.interpreters(language).next()
    }

    /// Consumes one of a worker's slots for a role.
    pub(crate) fn take(&mut self, worker: WorkerId, role: Role) {
        if let Some(connected) = self.workers.get_mut(&worker)
            && let Some(credits) = connected.credits.get_mut(&role)
        {
            *credits -= 1;
            self.update_offering(worker);
        }
    }

    pub(crate) fn capacity(&self) -> &FleetCapacity {
        &self.capacity
    }

    fn update_capacity(&mut self) {
        let slots = |role| self.accepting_workers().map(|worker| worker.slots(role)).sum();
        let open_endpoints = self
            .workers_with(Role::Gen)
            .flat_map(|worker| &worker.hello.endpoints)
            .filter(|offer| offer.unusable.is_none())
            .map(|offer| endpoint_of(&offer.name).to_owned())
            .collect();
        let interpreters = self
            .workers_with(Role::Eval)
            .flat_map(|worker| &worker.hello.languages)
            .map(|(language, name)| (*language, interpreter::minor(name).to_owned()))
            .collect();
        let has_time_limits = self
            .workers_with(Role::Gen)
            .any(|worker| worker.hello.time_limit_ms.is_some());

        self.capacity = FleetCapacity {
            generation_slots: slots(Role::Gen),
            evaluation_slots: slots(Role::Eval),
            cores: self.host_cores.values().sum(),
            open_endpoints,
            interpreters,
            has_time_limits,
        };
    }

    /// Divides the cores of a host again. Must be called whenever one of its workers joins or leaves.
    fn share_cores(&mut self, boot_id: &str) {
        let hellos: Vec<&Hello> = self
            .workers
            .values()
            .map(|worker| &worker.hello)
            .filter(|hello| hello.boot_id == boot_id)
            .collect();
        let HostShares { cores, shares } = HostShares::compute(&hellos);

        if cores == 0 {
            self.host_cores.remove(boot_id);
        } else {
            self.host_cores.insert(boot_id.to_owned(), cores);
        }

        for (id, share) in shares {
            self.workers.entry(id).and_modify(|worker| worker.share = share);
        }
        self.shares_changed = true;
    }

    /// Returns the link and new share of each worker whose share of its host's cores has changed. Shares that decreased
    /// come first. Marks these shares as sent.
    pub(crate) fn take_changed_shares(&mut self) -> Vec<(LinkId, u32)> {
        if !self.shares_changed {
            return Vec::new();
        }
        self.shares_changed = false;

        let mut changed: Vec<_> = self
            .workers
            .values_mut()
            .filter(|worker| worker.share != worker.share_sent)
            .collect();
        changed.sort_by_key(|worker| worker.share > worker.share_sent);

        let mut shares = Vec::new();
        for worker in changed {
            worker.share_sent = worker.share;
            shares.push((worker.link, worker.share));
        }

        shares
    }

    /// Returns the connected workers that accept new jobs.
    fn accepting_workers(&self) -> impl Iterator<Item = &ConnectedWorker> {
        self.workers.values().filter(|worker| !self.drains(worker))
    }

    /// Returns the connected workers that accept new jobs of a role.
    fn workers_with(&self, role: Role) -> impl Iterator<Item = &ConnectedWorker> {
        self.accepting_workers()
            .filter(move |worker| worker.slots(role) > 0)
    }

    /// Returns all workers sorted by name, including lost ones. `busy` returns how many jobs of a role a worker holds.
    pub(crate) fn views(&self, now_ms: u64, busy: impl Fn(WorkerId, Role) -> u32) -> Vec<WorkerView> {
        let view = |worker: &ConnectedWorker, is_lost: bool| {
            let id = worker.hello.worker;
            let is_draining = self.drains(worker);
            worker.view(now_ms, is_lost, is_draining, |role| busy(id, role))
        };
        let connected = self.workers.values().map(|worker| view(worker, false));
        let lost = self
            .lost
            .values()
            .filter_map(|lost| lost.worker.as_ref())
            .map(|worker| view(worker, true));

        let mut views: Vec<WorkerView> = connected.chain(lost).collect();
        views.sort_by(|a, b| (&a.name, a.worker).cmp(&(&b.name, b.worker)));
        views
    }

    /// Looks up a connected or lost worker.
    fn known(&self, worker: WorkerId) -> Option<&ConnectedWorker> {
        let lost = || self.lost.get(&worker).and_then(|lost| lost.worker.as_ref());
        self.workers.get(&worker).or_else(lost)
    }

    /// Returns the digest of a connected judge's list of libraries, if it has sent one.
    pub(crate) fn library_list_of(&self, worker: WorkerId) -> Option<Digest> {
        self.workers.get(&worker)?.library_list
    }

    /// Name of a worker that is connected or lost.
    pub(crate) fn name_of(&self, worker: WorkerId) -> Option<&str> {
        Some(&self.known(worker)?.hello.name)
    }

    /// Returns the links of workers that have been silent since `since_ms`.
    pub(crate) fn silent_since(&self, since_ms: u64) -> Vec<LinkId> {
        self.workers
            .values()
            .filter(|worker| worker.last_seen_ms < since_ms)
            .map(|worker| worker.link)
            .collect()
    }
}
