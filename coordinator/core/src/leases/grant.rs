//! Granting: which ready jobs may run, and which worker gets them.
//!
//! The last step of [`Coordinator::handle`] after every event. A grant is stored in the batch of the event that made
//! it possible, and sent once that is durable. [`crate::queue`] sets the order; a run whose jobs no worker can do
//! blocks no other. A grant costs the logarithm of the waiting jobs and runs, and a scan of the workers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roundhouse_proto::link::{CoordMsg, JobGrant};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{Digest, JobId, JobKind, Language, LeaseId, Role, RunId, WorkerId};

use crate::clock::Now;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, Progress};
use crate::event::LinkId;
use crate::job::JobState;
use crate::leases::table::{Lease, PoisonSuspicion};
use crate::limits::endpoint;
use crate::queue::{Turn, role_of};
use crate::record::Write;
use crate::run::ModelAt;
use crate::runs::pipeline::{Choice, Mode, Run};
use crate::workers::fleet::{Demand, Found, Load};
use crate::workers::interpreter;
use crate::workers::needs::{Needs, session_feature};

/// Most jobs of a lane that are skipped to reach one that can be assigned.
const SKIPPED_MAX: usize = 64;

impl Coordinator {
    /// Applies [`Self::update_readiness_of`] to every problem of a run.
    pub(crate) fn sort_jobs(&mut self, id: RunId) {
        let Some(run) = self.runs.get(&id) else { return };
        let spec = Arc::clone(&run.spec);
        for problem in &spec.problems {
            self.update_readiness_of(id, problem.position);
        }
    }

    /// Moves the waiting jobs of a problem into the queue or out of it. The only way in which a job becomes ready.
    pub(crate) fn update_readiness_of(&mut self, id: RunId, position: u32) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        let order = run.order;
        let Some((_, problem)) = run.problem(position) else {
            return;
        };
        let jobs: Vec<JobId> = problem.jobs().map(|job| job.id).collect();
        for id in jobs {
            let is_held_back = run.must_wait(&id);
            let Some(job) = run.job_mut(&id) else { continue };
            match (&job.state, is_held_back) {
                (JobState::Held, false) => {
                    job.state = JobState::Ready;
                    self.queue.push(order, id);
                }
                (JobState::Ready, true) => {
                    job.state = JobState::Held;
                    self.queue.remove(order, id);
                }
                (JobState::Held, true)
                | (JobState::Ready, false)
                | (JobState::Leased { .. } | JobState::Settled(_), _) => {}
            }
        }
    }

    /// Assigns ready jobs while there is room.
    pub(crate) fn dispatch(&mut self, now: Now, effects: &mut Effects) {
        self.count_leased();
        let mut grants = Grants::new();
        for class in Priority::ALL {
            self.assign(now, (Role::Eval, class), &mut grants, effects);
        }
        self.assign(now, (Role::Gen, Priority::NORMAL), &mut grants, effects);
        for (link, grants) in grants {
            let leases: Vec<LeaseId> = grants.iter().map(|grant| grant.lease).collect();
            effects.send(link, CoordMsg::Jobs(grants));
            for tests in leases.into_iter().filter_map(|lease| self.awaited_tests(lease)) {
                self.send_failed_test(tests, effects);
            }
        }
    }

    /// Passes the number of leased jobs of each run to the queue.
    fn count_leased(&mut self) {
        for (id, role) in self.leases.take_changed() {
            if let Some(run) = self.runs.get(&id) {
                self.queue.set_leased(run.order, role, self.leases.n_of(id, role));
            }
        }
    }

    /// Assigns jobs of a role and class, one per lane in turn. A skipped lane need not be checked again, since an
    /// assignment frees no slot, and a run of a lower priority has no more room.
    fn assign(
        &mut self,
        now: Now,
        (role, class): (Role, Priority),
        grants: &mut Grants,
        effects: &mut Effects,
    ) {
        // The needs for which every worker is full, by [`Needs::key`].
        let mut full = BTreeSet::new();
        let mut next = self.queue.first_turn(role, class);
        // Usually every slot is busy, and no lane needs to be checked.
        if next.is_none_or(|turn| self.find_any(now, role, turn) == Found::NoRoom) {
            return;
        }
        while let Some(turn) = next {
            next = match self.assign_next(now, role, turn, &mut full, grants, effects) {
                AfterTurn::SameLane => Some(turn),
                AfterTurn::NextLane => self.queue.turn_after(role, turn),
                AfterTurn::Stop => None,
            };
        }
    }

    /// Assigns the first job of a lane that a worker can take. It skips only jobs that must avoid the workers with
    /// room, for example because they failed there.
    fn assign_next(
        &mut self,
        now: Now,
        role: Role,
        turn: Turn,
        full: &mut BTreeSet<String>,
        grants: &mut Grants,
        effects: &mut Effects,
    ) -> AfterTurn {
        let mut next = self.queue.first(role, turn);
        let mut skipped_n = 0;
        let (id, needs, worker, test_set) = loop {
            let Some(id) = next.filter(|id| self.may_start(id)) else {
                return AfterTurn::NextLane;
            };
            let Some(needs) = self.needs(&id) else {
                return AfterTurn::NextLane;
            };
            if full.contains(&*needs.key()) {
                return AfterTurn::NextLane;
            }
            let (length_ms, test_set) = self.measures(&id);
            let demand = Demand {
                suspicion: self
                    .runs
                    .get(&id.run)
                    .map_or(PoisonSuspicion::None, |run| run.suspicion(&id)),
                role,
                class: turn.class,
                yields: self.has_yielding(role, turn),
                needs,
                length_ms,
                test_set,
                failed_at: self.runs.get(&id.run).map_or(&[], |run| run.failed_at(&id)),
                now_ms: now.monotonic_ms,
            };
            match self.find(&demand, turn.run_priority()) {
                Found::Worker(worker) => break (id, needs, worker, test_set),
                Found::Elsewhere if skipped_n < SKIPPED_MAX => {
                    skipped_n += 1;
                    next = self.queue.next_in_lane(role, turn, &id);
                }
                // Jobs of another run may be shorter, or free to use these workers.
                Found::NoTime | Found::Elsewhere => return AfterTurn::NextLane,
                Found::NoRoom if needs == Needs::Nothing => return AfterTurn::Stop,
                Found::NoRoom => {
                    full.insert(needs.key().into_owned());
                    return AfterTurn::NextLane;
                }
            }
        };
        let Some(link) = self.fleet.link_of(worker) else {
            return AfterTurn::NextLane;
        };
        let choice = self.choice(&id, needs, worker);
        if let Some(Choice::Endpoint(endpoint)) = &choice {
            self.choose_replica(now, &id, endpoint, worker);
        }
        self.fleet.take(worker, role);
        if let Some(set) = test_set {
            self.fleet.note_test_set(worker, set);
        }
        let Some(grant) = self.grant(now, id, choice, (worker, link), effects) else {
            return AfterTurn::SameLane;
        };
        grants.entry(link).or_default().push(grant);
        self.count_leased();
        AfterTurn::NextLane
    }

    /// Expected duration of a job in milliseconds, and its test set.
    fn measures(&self, id: &JobId) -> (u64, Option<Digest>) {
        let Some(run) = self.runs.get(&id.run) else {
            return (0, None);
        };
        let subject = run.job(id).and_then(|job| job.subject.as_deref());
        (run.expected_ms(id), subject.map(|subject| subject.cases))
    }

    /// Whether workers may hold evaluations that leave their room to a job with this turn: tests of rounds to a program
    /// that is judged, and everything of a run with a lower priority.
    fn has_yielding(&self, role: Role, turn: Turn) -> bool {
        let has_tests = turn.class == Priority::NORMAL && self.leases.tests_n() > 0;
        let is_lower = |run| self.is_below(run, turn.run_priority());
        role == Role::Eval
            && turn.class != Priority::LOWEST
            && (has_tests || self.leases.judged_runs().any(is_lower))
    }

    fn is_below(&self, run: RunId, priority: i8) -> bool {
        self.runs
            .get(&run)
            .is_some_and(|run| run.record.priority < priority)
    }

    /// The worker for such a job of a run with this priority.
    fn find(&self, demand: &Demand<'_>, run_priority: i8) -> Found {
        let yielding = |worker| {
            if !demand.yields {
                return 0;
            }
            let is_lower = |run| self.is_below(run, run_priority);
            let (lower, tests) = self.leases.programs_at(worker, is_lower);
            match demand.class {
                Priority::URGENT => lower,
                _ => lower + tests,
            }
        };
        self.fleet.find(demand, |worker| Load {
            sessions: self.leases.held_by(worker, Role::Gen),
            evaluations: self.leases.held_by(worker, Role::Eval),
            yielding: yielding(worker),
            suspicion: match demand.suspicion {
                PoisonSuspicion::None => PoisonSuspicion::None,
                PoisonSuspicion::Failed | PoisonSuspicion::LastAttempt => {
                    self.leases.suspicion_at(worker, demand.role)
                }
            },
        })
    }

    /// The worker for a job with this turn, whatever it needs.
    fn find_any(&self, now: Now, role: Role, turn: Turn) -> Found {
        let demand = Demand {
            suspicion: PoisonSuspicion::None,
            role,
            class: turn.class,
            yields: self.has_yielding(role, turn),
            needs: Needs::Nothing,
            length_ms: 0,
            test_set: None,
            failed_at: &[],
            now_ms: now.monotonic_ms,
        };
        self.find(&demand, turn.run_priority())
    }

    pub(crate) fn may_start(&self, job: &JobId) -> bool {
        let Some(run) = self.runs.get(&job.run) else {
            return false;
        };
        match (job.kind, run.mode) {
            (JobKind::RoundTests { .. }, Mode::Running | Mode::Draining)
            | (JobKind::Evaluate | JobKind::EvaluateRound { .. }, Mode::Running) => true,
            (JobKind::Generate, Mode::Running) => {
                (run.spec.parallel || !self.holds_session(job.run))
                    && run.budget_reached().is_none()
                    && self.outage(run).is_none()
            }
            (JobKind::Generate | JobKind::Evaluate | JobKind::EvaluateRound { .. }, Mode::Draining)
            | (_, Mode::Drained) => false,
        }
    }

    /// Whether a worker holds a session of the run.
    pub(crate) fn holds_session(&self, run: RunId) -> bool {
        self.leases.n_of(run, Role::Gen) > 0
    }

    /// What a job requires of a worker; None while that is unknown.
    pub(crate) fn needs(&self, job: &JobId) -> Option<Needs<'_>> {
        match job.kind {
            JobKind::Generate => self.needs_of_sessions(self.runs.get(&job.run)?),
            JobKind::RoundTests { .. } | JobKind::Evaluate | JobKind::EvaluateRound { .. } => {
                Some(self.needs_of_programs(self.runs.get(&job.run)?))
            }
        }
    }

    /// What the run keeps using after a job with these needs was assigned.
    fn choice(&self, job: &JobId, needs: Needs<'_>, worker: WorkerId) -> Option<Choice> {
        match needs {
            Needs::Nothing | Needs::Session { endpoint: None, .. } => None,
            Needs::Session {
                endpoint: Some(name), ..
            } => Some(Choice::Endpoint(name.to_owned())),
            Needs::Evaluation {
                language,
                minor: None,
                ..
            } => {
                let run = self.runs.get(&job.run)?;
                let is_bound = !run.spec.evaluation.mixed_versions;
                let name = self.fleet.interpreter_of(worker, language)?;
                is_bound.then(|| Choice::Interpreter(interpreter::minor(name).to_owned()))
            }
            Needs::Evaluation {
                minor: Some(minor), ..
            } => Some(Choice::Interpreter(minor.to_owned())),
        }
    }

    /// What a run's sessions require of a worker; None while no endpoint can be chosen. A chosen endpoint is kept,
    /// since one run must not mix the answers of two.
    pub(crate) fn needs_of_sessions<'a>(&'a self, run: &'a Run) -> Option<Needs<'a>> {
        let language = run.spec.session.newest_language();
        let needs = |endpoint| match (language, endpoint, session_feature(&run.spec)) {
            (Language::Python3, None, None) => Needs::Nothing,
            (language, endpoint, feature) => Needs::Session {
                endpoint,
                language,
                feature,
            },
        };
        let ModelAt::Endpoint { name } = &run.spec.model_at else {
            return Some(needs(None));
        };
        let named = run.record.endpoint.as_ref().or(name.as_ref());
        let open = &self.fleet.capacity().open_endpoints;
        let chosen = || endpoint::choose(&run.spec.session.model, open);
        let name = named.map(String::as_str).or_else(chosen)?;
        Some(needs(Some(name)))
    }

    /// What a run's evaluations require of a worker: once one has started, the same interpreter version, so that
    /// verdicts do not depend on the worker.
    pub(crate) fn needs_of_programs<'a>(&self, run: &'a Run) -> Needs<'a> {
        let is_bound = || run.has_verdicts || self.leases.n_of(run.spec.run, Role::Eval) > 0;
        let minor = run.record.interpreter.as_deref();
        Needs::Evaluation {
            language: run.spec.session.language,
            minor: minor.filter(|_| !run.spec.evaluation.mixed_versions && is_bound()),
            judge: run.judge_needs,
        }
    }

    fn grant(
        &mut self,
        now: Now,
        id: JobId,
        choice: Option<Choice>,
        (worker, link): (WorkerId, LinkId),
        effects: &mut Effects,
    ) -> Option<JobGrant> {
        let lease = self.next_lease();
        let run = self.runs.get_mut(&id.run)?;
        self.queue.remove(run.order, id);
        run.resume(now);
        let capacity = self.fleet.capacity();
        let at_ms = run.clock_ms(now);
        let is_record_changed = run.note_grant(role_of(&id), at_ms, choice, capacity);
        let (work, run_priority) = (run.work(&id)?, run.record.priority);
        let job = run.job_mut(&id)?;
        job.attempts += 1;
        job.update_history(|history| history.lapsed = None);
        job.at_ms = at_ms;
        job.state = JobState::Leased {
            lease,
            worker,
            link: Some(link),
            since_ms: now.monotonic_ms,
        };
        let attempt = job.attempts;
        self.tally.granted(role_of(&id));
        effects.write(Write::Job(job.record()));
        let holder = (worker, self.fleet.process_of(worker));
        let held = Lease::new(id, run.suspicion(&id), holder, now.monotonic_ms);
        self.leases.insert(lease, held);
        if is_record_changed {
            effects.write(Write::Run(run.record.clone()));
        }
        if !std::mem::replace(&mut run.start_reported, true) {
            let started = Progress::Started {
                generation_slots: capacity.generation_slots,
                evaluation_slots: capacity.evaluation_slots,
                cores: capacity.cores,
            };
            effects.notify(id.run, started);
        }
        if id.kind == JobKind::Generate && attempt == 1 {
            let index = run.place(id.problem);
            effects.notify(id.run, Progress::GenerationStarted { index });
        }
        Some(JobGrant {
            job: id,
            lease,
            attempt,
            priority: Priority::of(&id),
            run_priority,
            work,
        })
    }
}

/// Grants after one event, by link.
type Grants = BTreeMap<LinkId, Vec<JobGrant>>;

/// What follows a lane's turn.
enum AfterTurn {
    /// The turn of the next lane.
    NextLane,
    /// Another turn: its first job could not be assigned and left the queue.
    SameLane,
    /// Nothing: no later lane can be served.
    Stop,
}
