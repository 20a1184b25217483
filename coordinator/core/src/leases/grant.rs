//! Decides which waiting jobs may run, and which worker gets each of them.
//!
//! Jobs are assigned in the last step of [`Coordinator::handle`], after every event. An assignment is stored in the
//! same batch as the event that enabled it, and is sent once that batch is durable. [`crate::queue`] determines the
//! order of assignment. If no worker can perform a run's jobs, that run does not block others. Each assignment takes
//! logarithmic time in the number of waiting jobs and runs, plus a scan of the workers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roundhouse_proto::link::{CoordMsg, JobGrant};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{JobId, JobKind, Language, LeaseId, MethodSelector, Role, RunId, Work, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::event::LinkId;
use crate::job::JobState;
use crate::leases::table::{Lease, PoisonSuspicion};
use crate::limits::endpoint;
use crate::limits::limiter::CallBacklog;
use crate::queue::{LanePosition, VisitedTurns, role_of};
use crate::record::StoreWrite;
use crate::run::ModelAt;
use crate::runs::pipeline::{PinnedResource, Run, RunMode};
use crate::workers::fleet::{JobDemand, WorkerLoad, WorkerMatch};
use crate::workers::interpreter;
use crate::workers::needs::JobRequirements;

/// The maximum number of jobs to skip in a lane (one run's queue for one class) when looking for a job to assign.
const SKIPPED_MAX: usize = 64;

impl Coordinator {
    /// Applies [`Self::update_readiness_of`] to every problem of a run.
    pub(crate) fn update_readiness(&mut self, id: RunId) {
        let Some(run) = self.runs.get(&id) else { return };
        let spec = Arc::clone(&run.spec);
        for problem in &spec.problems {
            self.update_readiness_of(id, problem.position);
        }
    }

    /// Moves a problem's waiting jobs into or out of the queue. This is the only place where a job becomes runnable.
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

    /// Assigns queued jobs for as long as workers have capacity.
    pub(crate) fn dispatch(&mut self, now: EventTime, effects: &mut Effects) {
        self.count_leased();

        let mut grants = GrantsByLink::new();
        for class in Priority::ALL {
            self.assign(now, Role::Eval, class, &mut grants, effects);
        }
        self.assign(now, Role::Gen, Priority::NORMAL, &mut grants, effects);

        for (link, grants) in grants {
            let leases: Vec<LeaseId> = grants.iter().map(|grant| grant.lease).collect();
            effects.send(link, CoordMsg::Jobs(grants));
            for lease in leases {
                let Some(tests) = self.awaited_tests(lease) else {
                    continue;
                };
                self.reopen_tests_without_package(tests, effects);
                self.send_failed_test(tests, effects);
            }
        }
    }

    /// Updates the queue's count of leased jobs for each run.
    fn count_leased(&mut self) {
        for (id, role) in self.leases.take_changed() {
            if let Some(run) = self.runs.get(&id) {
                self.queue
                    .set_leased(run.order, role, self.leases.count_for_run(id, role));
            }
        }
    }

    /// Assigns the jobs of one role and priority class, taking one from each lane (a run's queue) in turn. A skipped
    /// lane need not be checked again, because an assignment never frees a slot. Runs later in the queue have equal or
    /// lower priority, so they cannot use any capacity that earlier runs could not.
    fn assign(
        &mut self,
        now: EventTime,
        role: Role,
        class: Priority,
        grants: &mut GrantsByLink,
        effects: &mut Effects,
    ) {
        // Usually every slot is busy, and no lane needs to be checked.
        let first = self.queue.next_turn(role, class, &VisitedTurns::default());
        if first.is_none_or(|turn| self.find_any(now, turn) == WorkerMatch::NoRoom) {
            return;
        }

        // A session that would only wait for its owner's rate limit, its budget or its model gets a slot that no other
        // run wants. So the first pass defers such sessions, and a second pass defers nothing.
        let backlogs = match role {
            Role::Gen => self.backlogs(now),
            Role::Eval => Vec::new(),
        };
        let passes: &[&[CallBacklog]] = if backlogs.is_empty() {
            &[&[]]
        } else {
            &[&backlogs, &[]]
        };

        // The requirements for which no worker has capacity, keyed by [`JobRequirements::key`].
        let mut full = BTreeSet::new();
        for deferred in passes {
            let mut visited = VisitedTurns::default();
            while let Some(turn) = self.queue.next_turn(role, class, &visited) {
                let after = match self.queue.first(turn) {
                    Some(job) if self.is_limited(deferred, &job) => AfterTurn::NextLane,
                    Some(_) | None => self.assign_next(now, turn, &mut full, grants, effects),
                };
                match after {
                    AfterTurn::SameLane => {}
                    AfterTurn::NextLane => visited.add(turn),
                    AfterTurn::Stop => return,
                }
            }
        }
    }

    /// Assigns the lane's first job that some worker can accept. A job is skipped only if it must avoid the workers
    /// that have capacity, for example because it failed on them, or if it needs more time than others since a call was cut.
    fn assign_next(
        &mut self,
        now: EventTime,
        turn: LanePosition,
        full: &mut BTreeSet<String>,
        grants: &mut GrantsByLink,
        effects: &mut Effects,
    ) -> AfterTurn {
        let mut next = self.queue.first(turn);
        let mut skipped = 0;
        let (id, needs, worker, test_set) = loop {
            let Some(id) = next.filter(|id| self.may_start(id)) else {
                return AfterTurn::NextLane;
            };
            let Some(run) = self.runs.get(&id.run) else {
                return AfterTurn::NextLane;
            };
            let Some(needs) = self.needs(run, turn.role) else {
                return AfterTurn::NextLane;
            };
            if full.contains(&*needs.key()) {
                return AfterTurn::NextLane;
            }

            let subject = run.job(&id).and_then(|job| job.subject.as_deref());
            let test_set = subject.map(|subject| subject.cases);
            let avoided = self.avoided_workers(now, run, &id);
            let demand = JobDemand {
                suspicion: run.suspicion(&id),
                role: turn.role,
                class: turn.class,
                yields: self.has_yielding(turn),
                needs,
                length_ms: self.needed_ms(now, run, &id),
                test_set,
                failed_at: run.failed_at(&id),
                avoided: &avoided,
                now_ms: now.monotonic_ms,
            };

            match self.find(&demand, turn.run_priority()) {
                WorkerMatch::Worker(worker) => break (id, needs, worker, test_set),
                WorkerMatch::Elsewhere if skipped < SKIPPED_MAX => {}
                WorkerMatch::NoTime if skipped < SKIPPED_MAX && run.lengths.cut_count(&id) > 0 => {}
                // Jobs of another run might be shorter, or allowed to use these workers.
                WorkerMatch::NoTime | WorkerMatch::Elsewhere => return AfterTurn::NextLane,
                WorkerMatch::NoRoom if !avoided.is_empty() => return AfterTurn::NextLane,
                WorkerMatch::NoRoom if needs == JobRequirements::Nothing => return AfterTurn::Stop,
                WorkerMatch::NoRoom => {
                    full.insert(needs.key().into_owned());
                    return AfterTurn::NextLane;
                }
            }

            skipped += 1;
            next = self.queue.next_in_lane(turn, &id);
        };

        let Some(link) = self.fleet.link_of(worker) else {
            return AfterTurn::NextLane;
        };
        let choice = self.choice(&id, needs, worker);
        if let Some(PinnedResource::Endpoint(endpoint)) = &choice {
            self.choose_replica(now, &id, endpoint, worker);
        }

        self.fleet.take(worker, turn.role);
        if let Some(set) = test_set {
            self.fleet.note_test_set(worker, set);
        }

        let Some(grant) = self.grant(now, id, choice, worker, link, effects) else {
            return AfterTurn::SameLane;
        };
        grants.entry(link).or_default().push(grant);
        self.count_leased();
        AfterTurn::NextLane
    }

    /// Whether any worker might hold evaluations that a job at this queue position can displace. The evaluation of a
    /// final program displaces round tests, as well as all evaluations of lower-priority runs.
    fn has_yielding(&self, turn: LanePosition) -> bool {
        let has_tests = turn.class == Priority::NORMAL && self.leases.test_count() > 0;
        let is_lower = |run| self.is_below(run, turn.run_priority());

        turn.role == Role::Eval
            && turn.class != Priority::LOWEST
            && (has_tests || self.leases.judged_runs().any(is_lower))
    }

    fn is_below(&self, run: RunId, priority: i8) -> bool {
        self.runs
            .get(&run)
            .is_some_and(|run| run.record.priority < priority)
    }

    /// Finds a worker for `demand`, given the priority of the job's run.
    fn find(&self, demand: &JobDemand<'_>, run_priority: i8) -> WorkerMatch {
        let is_displaced = |run, is_test: bool| {
            self.is_below(run, run_priority) || (is_test && demand.class != Priority::URGENT)
        };

        self.fleet.find(demand, |worker| {
            let yielding = if demand.yields {
                self.leases.evaluations_at(worker, is_displaced)
            } else {
                0
            };
            let suspicion = match demand.suspicion {
                PoisonSuspicion::None => PoisonSuspicion::None,
                PoisonSuspicion::Failed | PoisonSuspicion::LastAttempt => {
                    self.leases.suspicion_at(worker, demand.role)
                }
            };

            WorkerLoad {
                sessions: self.leases.held_by(worker, Role::Gen),
                evaluations: self.leases.held_by(worker, Role::Eval),
                yielding,
                suspicion,
            }
        })
    }

    /// Finds a worker for a job at this queue position, ignoring the job's requirements.
    fn find_any(&self, now: EventTime, turn: LanePosition) -> WorkerMatch {
        let demand = JobDemand {
            suspicion: PoisonSuspicion::None,
            role: turn.role,
            class: turn.class,
            yields: self.has_yielding(turn),
            needs: JobRequirements::Nothing,
            length_ms: 0,
            test_set: None,
            failed_at: &[],
            avoided: &BTreeSet::new(),
            now_ms: now.monotonic_ms,
        };
        self.find(&demand, turn.run_priority())
    }

    pub(crate) fn may_start(&self, job: &JobId) -> bool {
        let Some(run) = self.runs.get(&job.run) else {
            return false;
        };

        match (job.kind, run.mode) {
            (JobKind::RoundTests { .. }, RunMode::Running | RunMode::Draining)
            | (JobKind::Evaluate | JobKind::EvaluateRound { .. }, RunMode::Running) => true,
            (JobKind::Generate, RunMode::Running) => {
                (run.spec.parallel || !self.holds_session(job.run))
                    && self.held_sessions(job.run) < run.sessions_max
                    && run.budget_reached().is_none()
                    && self.outage(run).is_none()
            }
            (JobKind::Generate | JobKind::Evaluate | JobKind::EvaluateRound { .. }, RunMode::Draining)
            | (_, RunMode::Drained) => false,
        }
    }

    /// Whether any of the run's sessions is leased.
    pub(crate) fn holds_session(&self, run: RunId) -> bool {
        self.held_sessions(run) > 0
    }

    /// Returns how many of the run's sessions are leased.
    pub(crate) fn held_sessions(&self, run: RunId) -> usize {
        self.leases.count_for_run(run, Role::Gen) as usize
    }

    /// Returns the worker requirements of a run's jobs of one role, or None if they are not known yet.
    pub(crate) fn needs<'a>(&'a self, run: &'a Run, role: Role) -> Option<JobRequirements<'a>> {
        match role {
            Role::Gen => self.needs_of_sessions(run),
            Role::Eval => Some(self.needs_of_programs(run)),
        }
    }

    /// Returns the endpoint or interpreter to which the run would be pinned if this job were assigned.
    fn choice(&self, job: &JobId, needs: JobRequirements<'_>, worker: WorkerId) -> Option<PinnedResource> {
        match needs {
            JobRequirements::Nothing | JobRequirements::Session { endpoint: None, .. } => None,
            JobRequirements::Session {
                endpoint: Some(name), ..
            } => Some(PinnedResource::Endpoint(name.to_owned())),
            JobRequirements::Evaluation {
                language,
                minor: None,
                ..
            } => {
                let run = self.runs.get(&job.run)?;
                if run.spec.evaluation.mixed_versions {
                    return None;
                }

                let name = self.fleet.interpreter_of(worker, language)?;
                Some(PinnedResource::Interpreter(interpreter::minor(name).to_owned()))
            }
            JobRequirements::Evaluation {
                minor: Some(minor), ..
            } => Some(PinnedResource::Interpreter(minor.to_owned())),
        }
    }

    /// Returns the worker requirements of a run's sessions, or None if no endpoint can be chosen yet. Once chosen, the
    /// endpoint is kept, because a run must not mix responses from two endpoints.
    pub(crate) fn needs_of_sessions<'a>(&'a self, run: &'a Run) -> Option<JobRequirements<'a>> {
        let language = run.spec.session.newest_language();
        let external = run.spec.session.external.as_ref();
        let is_named = run
            .spec
            .method_version
            .as_ref()
            .is_some_and(|version| version.is_named);
        let method = external.map(|method| MethodSelector {
            id: &method.id,
            is_named,
        });

        let checkpoint = match run.checkpoint {
            None if self.holds_session(run.spec.run) => run.leased_checkpoint,
            answered => answered,
        };
        let needs = |endpoint| match (language, endpoint, method) {
            (Language::Python3, None, None) => JobRequirements::Nothing,
            (language, endpoint, method) => JobRequirements::Session {
                endpoint,
                checkpoint,
                language,
                method,
                has_arguments: external.is_some_and(|method| !method.arguments.is_empty()),
            },
        };

        let ModelAt::Endpoint { name } = &run.spec.model_at else {
            return Some(needs(None));
        };

        let endpoint = match run.record.endpoint.as_deref().or(name.as_deref()) {
            Some(endpoint) => endpoint,
            None => endpoint::choose(&run.spec.session.model, &self.fleet.capacity().open_endpoints)?,
        };
        Some(needs(Some(endpoint)))
    }

    /// Returns the worker requirements of a run's evaluations. Once an evaluation has started, all others need the same
    /// interpreter version, so that verdicts do not depend on the worker.
    pub(crate) fn needs_of_programs<'a>(&self, run: &'a Run) -> JobRequirements<'a> {
        let has_started_judging = run.has_verdicts || self.leases.count_for_run(run.spec.run, Role::Eval) > 0;
        let minor = if has_started_judging && !run.spec.evaluation.mixed_versions {
            run.record.interpreter.as_deref()
        } else {
            None
        };

        JobRequirements::Evaluation {
            language: run.spec.session.language,
            minor,
            checkers: run.checker_language,
            opens_sockets: run.spec.data_set.benchmark.expects_loopback,
        }
    }

    /// Leases a queued job to a worker, and returns the assignment to send.
    fn grant(
        &mut self,
        now: EventTime,
        id: JobId,
        choice: Option<PinnedResource>,
        worker: WorkerId,
        link: LinkId,
        effects: &mut Effects,
    ) -> Option<JobGrant> {
        let lease = self.next_lease();
        let run = self.runs.get_mut(&id.run)?;
        self.queue.remove(run.order, id);
        run.resume(now);

        let capacity = self.fleet.capacity();
        let at_ms = run.clock_ms(now);
        let is_record_changed = run.note_grant(role_of(&id), at_ms, choice, capacity);
        let mut work = run.work(&id)?;
        if let Work::Generate(work) = &mut work {
            work.failed_tries = run.backoffs.carry_over(now.monotonic_ms, &id);
        }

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
        effects.write(StoreWrite::Job(job.record()));

        let process = self.fleet.process_of(worker);
        let mut held = Lease::new(id, run.suspicion(&id), worker, process, now.monotonic_ms);
        held.replica = run.note_replica(&self.fleet, &id);
        self.leases.insert(lease, held);

        if is_record_changed {
            effects.write(StoreWrite::Run(run.record.clone()));
        }

        run.paced_since_ms.get_or_insert(at_ms);
        if !run.start_reported {
            run.start_reported = true;
            let started = ProgressEvent::Started {
                generation_slots: capacity.generation_slots,
                evaluation_slots: capacity.evaluation_slots,
                cores: capacity.cores,
            };
            effects.notify(id.run, started);
        }
        if id.kind == JobKind::Generate && attempt == 1 {
            let index = run.place(id.problem);
            effects.notify(id.run, ProgressEvent::GenerationStarted { index });
        }

        Some(JobGrant {
            job: id,
            lease,
            attempt,
            priority: Priority::for_job(&id),
            run_priority: run.record.priority,
            work,
        })
    }
}

/// The job assignments made after one event, grouped by link.
type GrantsByLink = BTreeMap<LinkId, Vec<JobGrant>>;

/// The scheduler's next step after a lane's turn.
enum AfterTurn {
    /// Move on to the next lane.
    NextLane,
    /// Try the same lane again, because its first job could not be assigned and was removed from the queue.
    SameLane,
    /// Stop, because no job in any later lane can be assigned.
    Stop,
}
