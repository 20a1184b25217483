//! The fleet: the connected workers with their links, slots and endpoints, and the lost workers that still have jobs
//! reserved for them.

mod drains;
mod endpoints;
mod figures;
mod shares;
mod test_sets;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::link::{EndpointOffer, Hello, endpoint_of};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{Digest, Language, ProcessId, Role, WorkerFeature, WorkerId};
use strum::VariantArray;

use self::shares::HostShares;
use self::test_sets::TestSets;
use crate::event::LinkId;
use crate::leases::table::PoisonSuspicion;
use crate::views::status::WorkerView;
use crate::workers::interpreter;
use crate::workers::needs::JobRequirements;

/// How many urgent jobs a worker may be sent beyond its offered slots. Each urgent job has a session waiting for it,
/// and runs between the test cases of the worker's other jobs.
const URGENT_OVERDRAW: i64 = 16;

/// The hard limit on how many evaluations a worker may hold beyond its offered slots. Evaluations that were displaced
/// by higher-priority ones count too. The limit exists because each evaluation keeps its test set in memory.
const OVERDRAW_MAX: i64 = 3 * URGENT_OVERDRAW;

/// The minimum number of evaluations that a worker prefetches.
const AHEAD_MIN: u32 = 2;

/// The maximum number of lost workers to remember. Workers that hold jobs are remembered regardless.
const LOST_IDLE_MAX: usize = 1_024;

/// Returns how many evaluations a worker prefetches to keep its sandboxes busy: half as many as it may run
/// concurrently. If it prefetched more, jobs would queue on this worker while sandboxes elsewhere were idle.
fn prefetch_count(share: u32) -> u32 {
    share.div_ceil(2).max(AHEAD_MIN)
}

#[derive(Debug)]
struct ConnectedWorker {
    link: LinkId,
    hello: Hello,
    joined_ms: u64,
    last_seen_ms: u64,
    credits: BTreeMap<Role, i64>,
    /// The worker's share of its host's cores: the number of programs that it may run concurrently. 0 if it runs no
    /// programs.
    share: u32,
    /// The share that was last sent on this link, or 0 if none was sent.
    share_sent: u32,
    /// Whether the worker prefetches evaluations for all of its slots, instead of only [`prefetch_count`].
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
                language,
                feature,
                method,
            } => {
                let knows = language == Language::Python3 || self.hello.session_languages.contains(&language);
                let is_installed = |hash: &Digest| self.hello.methods.iter().any(|id| id.sha256 == *hash);
                knows
                    && self.has(feature)
                    && method.is_none_or(is_installed)
                    && endpoint.is_none_or(|name| self.replicas(name).next().is_some())
            }
            JobRequirements::Evaluation {
                language,
                minor,
                judge,
            } => {
                let suits = |name| minor.is_none_or(|minor| interpreter::minor(name) == minor);
                self.interpreters(language).any(suits)
                    && judge.language.is_none_or(|language| self.judges(language))
                    && (self.hello.runs_interactors || !judge.is_interactive)
                    && (self.hello.runs_checked_interactors || !judge.has_checked_interactor)
                    && self.has(judge.functions)
            }
        }
    }

    /// Whether the worker announced support for `feature`. Always true if `feature` is None.
    fn has(&self, feature: Option<WorkerFeature>) -> bool {
        feature.is_none_or(|feature| self.hello.features.contains(&feature))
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
        let languages = self.hello.languages.iter();
        let of_language = languages.filter(move |(of, _)| *of == language);
        of_language.map(|(_, name)| name.as_str())
    }

    /// Whether the worker has no time limit, or at least `length_ms` remains until that limit.
    fn has_time(&self, now_ms: u64, length_ms: u64) -> bool {
        let ends_ms = |limit_ms| self.joined_ms.saturating_add(limit_ms);
        let left_ms = |limit_ms| ends_ms(limit_ms).saturating_sub(now_ms);
        self.hello
            .time_limit_ms
            .is_none_or(|limit_ms| left_ms(limit_ms) >= length_ms)
    }

    /// Rates how well suited the worker is to a job, or returns None if the worker has no capacity. Among workers with
    /// an idle sandbox, one that already has the test set gets the highest rating.
    fn bid(&self, demand: &JobDemand<'_>, load: WorkerLoad) -> Option<(bool, i64)> {
        let room = self.room(demand.role, demand.class, load)?;
        let has_set = |set: &Digest| self.test_sets.has(set);
        let has_set = room > 0 && demand.test_set.as_ref().is_some_and(has_set);
        Some((has_set, room))
    }

    /// Returns the worker's spare capacity for a role, or None if it cannot accept another job. Sessions go to the
    /// worker with the most free slots. Programs go to the worker with the most idle sandboxes, and those sandboxes
    /// split the test cases among themselves.
    fn room(&self, role: Role, class: Priority, load: WorkerLoad) -> Option<i64> {
        let credits = *self.credits.get(&role)?;
        if role == Role::Gen {
            return (credits > 0).then_some(credits);
        }
        let (held, yielding) = (i64::from(load.evaluations), i64::from(load.yielding));
        // Ignore the evaluations that the new job would displace.
        let (slots, idle) = (credits + yielding, i64::from(self.share) - (held - yielding));
        let has_room = match class {
            Priority::URGENT => slots > -URGENT_OVERDRAW,
            // Background jobs only go to idle sandboxes, which keeps capacity free for later jobs.
            Priority::LOWEST => slots > 0 && idle > 0,
            _ => slots > 0 && (self.fills_slots || idle + i64::from(prefetch_count(self.share)) > 0),
        };
        (has_room && credits > -OVERDRAW_MAX).then(|| i64::from(self.share) - held)
    }

    fn view(&self, now_ms: u64, is_lost: bool, is_draining: bool, busy: impl Fn(Role) -> u32) -> WorkerView {
        let slots = self.hello.slots.iter();
        // A private address could be guessed from its hash.
        let mut endpoints = self.hello.endpoints.clone();
        endpoints.iter_mut().for_each(|offer| offer.server = None);
        WorkerView {
            worker: self.hello.worker,
            name: self.hello.name.clone(),
            build: self.hello.build.clone(),
            roles: slots.map(|(role, slots)| (*role, *slots, busy(*role))).collect(),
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

/// A disconnected worker that might return and continue its jobs.
#[derive(Debug)]
struct LostWorker {
    /// The worker's last known state, or None if it has not joined since the coordinator started.
    worker: Option<ConnectedWorker>,
    since_ms: u64,
}

/// A job that needs a worker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JobDemand<'a> {
    pub(crate) suspicion: PoisonSuspicion,
    pub(crate) role: Role,
    pub(crate) class: Priority,
    /// Whether workers might hold evaluations that this job can displace.
    pub(crate) yields: bool,
    pub(crate) needs: JobRequirements<'a>,
    /// Expected duration.
    pub(crate) length_ms: u64,
    pub(crate) test_set: Option<Digest>,
    /// The workers on which the job has failed.
    pub(crate) failed_at: &'a [WorkerId],
    /// The workers whose model servers are faulty.
    pub(crate) avoided: &'a BTreeSet<WorkerId>,
    pub(crate) now_ms: u64,
}

/// Counts of the jobs that a worker holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WorkerLoad {
    pub(crate) sessions: u32,
    pub(crate) evaluations: u32,
    /// The number of evaluations that the new job would displace.
    pub(crate) yielding: u32,
    /// How strongly the worker's most suspect job of this role is suspected of causing crashes. Only set if the new job
    /// is also a suspect.
    pub(crate) suspicion: PoisonSuspicion,
}

/// Result of the search for a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkerMatch {
    /// The best worker for the job.
    Worker(WorkerId),
    /// No suitable worker has capacity.
    NoRoom,
    /// Every suitable worker with capacity will exit before the job can finish.
    NoTime,
    /// Every suitable worker with capacity must be avoided. Either the worker holds another job that is suspected of
    /// causing crashes, or this job failed on the worker and can run elsewhere.
    Elsewhere,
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
        let before = self.workers.insert(id, worker);
        self.update_offering(id);
        if let Some(before) = &before {
            self.by_link.remove(&before.link);
            self.share_cores(&before.hello.boot_id);
        }
        self.by_link.insert(link, id);
        self.share_cores(&host);
        self.count();
        before.map(|worker| worker.link)
    }

    /// Whether another process with the same worker id is connected.
    pub(crate) fn has_other_process(&self, hello: &Hello) -> bool {
        let joined = self.workers.get(&hello.worker);
        let processes = joined.and_then(|worker| worker.hello.process.zip(hello.process));
        processes.is_some_and(|(joined, new)| joined != new)
    }

    /// The process of a connected worker, if known.
    pub(crate) fn process_of(&self, worker: WorkerId) -> Option<ProcessId> {
        self.workers.get(&worker)?.hello.process
    }

    /// Total slots that the worker on this link announced.
    pub(crate) fn slots_on(&self, link: LinkId) -> u64 {
        let worker = self.by_link.get(&link).and_then(|id| self.workers.get(id));
        let slots = worker.into_iter().flat_map(|worker| worker.hello.slots.values());
        slots.map(|slots| u64::from(*slots)).sum()
    }

    /// Records that the worker on this link accepts no new jobs.
    pub(crate) fn leaves(&mut self, link: LinkId) {
        if let Some(worker) = self.worker_on_mut(link)
            && !std::mem::replace(&mut worker.is_leaving, true)
        {
            self.count();
        }
    }

    /// Removes the worker on this link.
    pub(crate) fn remove(&mut self, link: LinkId) -> Option<WorkerId> {
        self.take_out(link).map(|(id, _)| id)
    }

    /// Marks the worker on this link as lost. Its state is kept until it returns or is forgotten.
    pub(crate) fn lose(&mut self, link: LinkId, now_ms: u64) -> Option<WorkerId> {
        let (id, worker) = self.take_out(link)?;
        let (worker, since_ms) = (Some(worker), now_ms);
        self.lost.insert(id, LostWorker { worker, since_ms });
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
        self.count();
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

    pub(crate) fn offer(&mut self, link: LinkId, role: Role, n: u32) {
        if let Some(worker) = self.worker_on_mut(link)
            && worker.slots(role) > 0
        {
            *worker.credits.entry(role).or_default() += i64::from(n);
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

    /// Returns the connected workers that might accept a job. Urgent jobs, and jobs that can displace others, do not
    /// need a free slot.
    fn candidates(&self, demand: &JobDemand<'_>) -> impl Iterator<Item = (&WorkerId, &ConnectedWorker)> {
        let needs_no_slot = demand.class == Priority::URGENT || demand.yields;
        let everybody = needs_no_slot.then_some(&self.workers).into_iter().flatten();
        let offering = self.offering.get(&demand.role).filter(|_| !needs_no_slot);
        let offering = offering.into_iter().flatten();
        everybody.chain(offering.filter_map(|id| self.workers.get_key_value(id)))
    }

    /// Finds the best worker for a job. `load_of` returns a worker's current load. A draining worker still accepts
    /// urgent tests while it holds sessions, because those sessions wait for tests and there might be no other worker
    /// to run them.
    pub(crate) fn find(
        &self,
        demand: &JobDemand<'_>,
        load_of: impl Fn(WorkerId) -> WorkerLoad,
    ) -> WorkerMatch {
        let (mut is_short, mut is_apart) = (false, false);
        let has_other = self.has_other(demand);
        let able = self
            .candidates(demand)
            .filter(|(id, worker)| worker.can_do(demand.needs) && !demand.avoided.contains(id));
        let bids = able.filter_map(|(id, worker)| {
            let load = load_of(*id);
            let suspicion = load.suspicion;
            let is_needed = load.sessions > 0 && demand.class == Priority::URGENT;
            if self.drains(worker) && !is_needed {
                return None;
            }
            let bid = worker.bid(demand, load)?;
            if !worker.has_time(demand.now_ms, demand.length_ms) {
                is_short = true;
                return None;
            }
            let is_shared = suspicion > PoisonSuspicion::None;
            let failed_there = demand.failed_at.contains(id);
            if is_shared && suspicion.max(demand.suspicion) == PoisonSuspicion::LastAttempt
                || failed_there && has_other
            {
                is_apart = true;
                return None;
            }
            Some((!is_shared, bid, std::cmp::Reverse(*id)))
        });
        match bids.max() {
            Some((.., std::cmp::Reverse(id))) => WorkerMatch::Worker(id),
            None if is_apart => WorkerMatch::Elsewhere,
            None if is_short => WorkerMatch::NoTime,
            None => WorkerMatch::NoRoom,
        }
    }

    /// Whether the job has failed before and could run on a worker where it has not failed. Ignores current capacity.
    fn has_other(&self, demand: &JobDemand<'_>) -> bool {
        let is_other = |worker: &ConnectedWorker| {
            !demand.failed_at.contains(&worker.hello.worker)
                && !demand.avoided.contains(&worker.hello.worker)
                && worker.can_do(demand.needs)
                && worker.has_time(demand.now_ms, demand.length_ms)
        };
        !demand.failed_at.is_empty() && self.workers_with(demand.role).any(is_other)
    }

    /// Whether any suitable worker has enough time left, regardless of current capacity.
    pub(crate) fn has_time(
        &self,
        role: Role,
        needs: JobRequirements<'_>,
        now_ms: u64,
        length_ms: u64,
    ) -> bool {
        let mut able = self.workers_with(role).filter(|worker| worker.can_do(needs));
        able.any(|worker| worker.has_time(now_ms, length_ms))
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

    /// Returns the worker's first interpreter for a language.
    pub(crate) fn interpreter_of(&self, worker: WorkerId, language: Language) -> Option<&str> {
        self.workers.get(&worker)?.interpreters(language).next()
    }

    /// Consumes one of a worker's slots for a role.
    pub(crate) fn take(&mut self, worker: WorkerId, role: Role) {
        let credits = self.workers.get_mut(&worker);
        if let Some(credits) = credits.and_then(|worker| worker.credits.get_mut(&role)) {
            *credits -= 1;
            self.update_offering(worker);
        }
    }

    pub(crate) fn capacity(&self) -> &FleetCapacity {
        &self.capacity
    }

    fn count(&mut self) {
        let slots = |role| self.accepting_workers().map(|worker| worker.slots(role)).sum();
        let generating = self.workers_with(Role::Gen);
        let offers = generating.flat_map(|worker| &worker.hello.endpoints);
        let open = offers.filter(|offer| offer.unusable.is_none());
        let judging = self.workers_with(Role::Eval);
        let interpreters = judging.flat_map(|worker| &worker.hello.languages);
        let interpreters =
            interpreters.map(|(language, name)| (*language, interpreter::minor(name).to_owned()));
        self.capacity = FleetCapacity {
            generation_slots: slots(Role::Gen),
            evaluation_slots: slots(Role::Eval),
            cores: self.host_cores.values().sum(),
            open_endpoints: open.map(|offer| endpoint_of(&offer.name).to_owned()).collect(),
            interpreters: interpreters.collect(),
        };
    }

    /// Divides the cores of a host again. Must be called whenever one of its workers joins or leaves.
    fn share_cores(&mut self, boot_id: &str) {
        let hellos = self.workers.values().map(|worker| &worker.hello);
        let hellos = Vec::from_iter(hellos.filter(|hello| hello.boot_id == boot_id));
        let HostShares { cores, shares } = HostShares::of(&hellos);
        match cores {
            0 => self.host_cores.remove(boot_id),
            _ => self.host_cores.insert(boot_id.to_owned(), cores),
        };
        for (id, share) in shares {
            self.workers.entry(id).and_modify(|worker| worker.share = share);
        }
        self.shares_changed = true;
    }

    /// Returns the link and new share of each worker whose share of its host's cores has changed. Shares that decreased
    /// come first. Marks these shares as sent.
    pub(crate) fn take_changed_shares(&mut self) -> Vec<(LinkId, u32)> {
        if !std::mem::take(&mut self.shares_changed) {
            return Vec::new();
        }
        let changed = self.workers.values_mut();
        let mut changed: Vec<_> = changed
            .filter(|worker| worker.share != worker.share_sent)
            .collect();
        changed.sort_by_key(|worker| worker.share > worker.share_sent);
        let send = |worker: &mut ConnectedWorker| {
            worker.share_sent = worker.share;
            (worker.link, worker.share)
        };
        changed.into_iter().map(send).collect()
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
        let joined = self.workers.values().map(|worker| (worker, false));
        let lost = self.lost.values().filter_map(|lost| lost.worker.as_ref());
        let lost = lost.map(|worker| (worker, true));
        let view = |(worker, is_lost): (&ConnectedWorker, bool)| {
            let id = worker.hello.worker;
            let is_draining = self.drains(worker);
            worker.view(now_ms, is_lost, is_draining, |role| busy(id, role))
        };
        let mut views: Vec<_> = joined.chain(lost).map(view).collect();
        views.sort_by(|a, b| (&a.name, a.worker).cmp(&(&b.name, b.worker)));
        views
    }

    /// Looks up a connected or lost worker.
    fn known(&self, worker: WorkerId) -> Option<&ConnectedWorker> {
        let lost = || self.lost.get(&worker).and_then(|lost| lost.worker.as_ref());
        self.workers.get(&worker).or_else(lost)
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
