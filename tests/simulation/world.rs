//! A simulated coordinator with its store, file writer, connections and workers. Everything is in memory and determined
//! by one seed.
//!
//! Messages wait to be delivered, batches wait to become durable, and commands wait to be executed. Any of them can be
//! lost. [`promises`] and [`crate::simulation::store`] check invariants at every step, and [`books`] checks the final
//! state.

mod books;
mod calm;
mod carry;
mod chaos;
mod promises;
mod unloading;
mod work;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use roundhouse_core::record::PendingFile;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::RunSummary;
use roundhouse_core::{
    Command, Coordinator, Effects, Event, EventTime, LinkId, Owner, OwnerKind, ProgressEvent, RunFiles,
};
use roundhouse_proto::link::{CoordMsg, WorkerMsg};
use roundhouse_proto::{Notice, RunId, SessionEvent, WorkerId};

use crate::simulation::ledger::{BilledCall, CallFate, Ledger};
use crate::simulation::links::Links;
use crate::simulation::plan::{Plan, PlannedRun};
use crate::simulation::runs::{spec_blob, stamp};
use crate::simulation::store::{Committer, Disk};
use crate::simulation::trace::{self, Trace};
use crate::simulation::worker::Worker;
use roundhouse_tests::rng::SeededRng;

/// One in this many batches is applied twice.
const APPLIED_TWICE_ONE_IN: usize = 31;
/// The first process number for processes that start later in the simulation. Each of the initial processes uses its
/// worker's number.
const FIRST_PROCESS: usize = 1_000;

/// A simulated cluster.
pub(crate) struct World {
    plan: Plan,
    rng: SeededRng,
    trace: Trace,
    step: u32,
    /// Current simulated time, in milliseconds.
    now_ms: u64,
    /// When the coordinator started, in milliseconds, as (simulated time, the coordinator's monotonic clock).
    started_ms: (u64, u64),
    coordinator: Coordinator,
    committer: Committer,
    disk: Disk,
    links: Links,
    workers: Vec<Worker>,
    /// Number of workers created so far.
    workers_n: usize,
    /// Number of processes started after the original ones, including copies.
    processes_n: usize,
    ledger: Ledger,
    faults_left: u32,
    /// Runs submitted since the coordinator last started.
    submitted: BTreeSet<RunId>,
    stopped: BTreeSet<RunId>,
    /// Runs paused by users. `drained` holds the workers drained by the operator.
    paused: BTreeSet<RunId>,
    drained: BTreeSet<WorkerId>,
    /// Runs whose priority a user changed. Workers may still hold jobs that were assigned with the old priority.
    reordered: BTreeSet<RunId>,
    /// How often users retried each run.
    retries: BTreeMap<RunId, u32>,
    /// Runs whose model was unavailable at some point. When that happens, a staged run (which normally generates all
    /// programs first) judges the programs generated so far.
    halted: BTreeSet<RunId>,
    /// How often each problem's verdict was reported to the user.
    judged: BTreeMap<(RunId, u32), u32>,
    /// Files waiting to be written. `written` holds the files that have been written but not yet reported to the
    /// coordinator's core.
    to_write: VecDeque<RunFiles>,
    written: VecDeque<PendingFile>,
    files: BTreeMap<PendingFile, RunFiles>,
    /// The number of jobs that workers were asked to drop while they still held them.
    dropped_n: u32,
    /// Number of delivered messages.
    messages_n: usize,
    /// Calls whose responses the coordinator's core has acknowledged. They move to `durably_answered` once the
    /// acknowledgement is durable.
    answered: Vec<u64>,
    durably_answered: BTreeSet<u64>,
    /// Number of workers that were disconnected.
    cut_off_n: usize,
    /// Number of job retries reported to the user.
    retried_n: u32,
    /// The coordinator's view of the endpoints that each worker offers, keyed by link.
    offers: BTreeMap<LinkId, BTreeSet<String>>,
    /// The coordinator's view of the connected evaluation workers.
    seats: BTreeMap<LinkId, HostSeat>,
}

/// A connected evaluation worker and its share of the host's cores.
#[derive(Clone, Debug)]
struct HostSeat {
    /// Names the cores that the worker uses. Workers with different names share no core.
    allocation: String,
    /// Number of CPU cores in the allocation.
    cores: u32,
    /// Number of programs that the worker could run in parallel if it were alone in the allocation.
    most: u32,
    /// The number of programs that the worker may run in parallel, as last sent by the coordinator.
    share: Option<u32>,
}

impl World {
    /// Creates a world from a plan.
    pub(crate) fn new(plan: Plan, rng: SeededRng, trace: Trace) -> Self {
        let mut effects = Effects::default();
        let disk = Disk::default();
        let now = EventTime {
            monotonic_ms: 1_000,
            wall: stamp(0),
        };
        let specs = BTreeMap::new();
        let mut coordinator = Coordinator::start(plan.timing, disk.stored(), &specs, now, &mut effects);
        coordinator.enable_loss_repeats(&[]);
        let members = plan.members.iter().cloned();
        let workers: Vec<_> = (1..)
            .zip(members)
            .map(|(n, member)| Worker::new(n, member))
            .collect();
        let mut committer = Committer::default();
        committer.take(effects, Vec::new());
        trace.log(|| format!("{plan:#?}"));
        Self {
            rng,
            trace,
            step: 0,
            now_ms: 0,
            started_ms: (0, 1_000),
            coordinator,
            committer,
            disk,
            links: Links::default(),
            workers_n: workers.len(),
            processes_n: 0,
            workers,
            ledger: Ledger::default(),
            faults_left: if plan.faults.is_empty() { 0 } else { plan.faults_n },
            submitted: BTreeSet::new(),
            stopped: BTreeSet::new(),
            paused: BTreeSet::new(),
            drained: BTreeSet::new(),
            reordered: BTreeSet::new(),
            retries: BTreeMap::new(),
            halted: BTreeSet::new(),
            judged: BTreeMap::new(),
            to_write: VecDeque::new(),
            written: VecDeque::new(),
            files: BTreeMap::new(),
            dropped_n: 0,
            cut_off_n: 0,
            messages_n: 0,
            answered: Vec::new(),
            durably_answered: BTreeSet::new(),
            retried_n: 0,
            offers: BTreeMap::new(),
            seats: BTreeMap::new(),
            plan,
        }
    }

    /// Number of durable batches so far.
    pub(crate) fn batches_n(&self) -> usize {
        self.disk.batches_n()
    }

    /// Number of delivered messages so far.
    pub(crate) fn messages_n(&self) -> usize {
        self.messages_n
    }

    /// Asserts that every billed call is counted.
    pub(crate) fn assert_no_call_lost(&self) {
        let is_kept = |call: &BilledCall| call.fate == CallFate::Acknowledged;
        let kept = self.ledger.calls().iter().filter(|call| is_kept(call)).count();
        assert_eq!(kept, self.calls_n(), "paid calls were wasted");
        let unaccounted = |run: &PlannedRun| {
            let problems = self.summary(run.spec.run).problems;
            problems
                .iter()
                .map(|problem| problem.calls_unaccounted)
                .sum::<u32>()
        };
        assert_eq!(self.plan.runs.iter().map(unaccounted).sum::<u32>(), 0);
    }

    /// Returns the counts of rare events that only faults cause: jobs continued after a coordinator restart, jobs
    /// continued after the worker's grace period, late responses, and disconnected workers.
    pub(crate) fn rare_event_counts(&self) -> [usize; 4] {
        let (restarted, returned) = self.disk.adopted();
        [restarted, returned, self.disk.lost().len(), self.cut_off_n]
    }

    /// Number of billed calls so far.
    pub(crate) fn calls_n(&self) -> usize {
        self.ledger.calls().len()
    }

    fn log(&self, line: impl FnOnce() -> String) {
        let (step, now_ms) = (self.step, self.now_ms);
        self.trace.log(|| format!("{step:4} {now_ms:7} ms  {}", line()));
    }

    fn now(&self) -> EventTime {
        let (started_ms, monotonic_ms) = self.started_ms;
        EventTime {
            monotonic_ms: monotonic_ms + self.now_ms - started_ms,
            wall: stamp(self.now_ms),
        }
    }

    fn specs(&self) -> BTreeMap<RunId, Arc<RunSpec>> {
        let runs = self.plan.runs.iter().map(|run| &run.spec);
        runs.filter(|spec| self.disk.run(spec.run).is_some())
            .map(|spec| (spec.run, Arc::clone(spec)))
            .collect()
    }

    /// The specification of a planned run.
    fn spec(&self, run: RunId) -> &RunSpec {
        let mut runs = self.plan.runs.iter().map(|run| &run.spec);
        runs.find(|spec| spec.run == run).expect("the run is in the plan")
    }

    fn summary(&self, run: RunId) -> RunSummary {
        self.coordinator.summary(run).expect("the run was submitted")
    }

    /// Passes an event to the coordinator's core, and queues the resulting batch of writes until it is durable.
    fn handle(&mut self, event: Event) {
        self.log(|| format!("◄ {}", trace::event(&event)));
        let mut effects = Effects::default();
        let answer = match &event {
            Event::Received {
                msg:
                    WorkerMsg::Session {
                        event: SessionEvent::Said { usage, .. },
                        ..
                    },
                ..
            } => usage.map(|usage| usage.input),
            _ => None,
        };
        self.coordinator.handle(self.now(), event, &mut effects);
        self.count_loss_repeats(&effects);
        self.check_offers(&effects);
        self.check_shares(&effects);
        let is_answer = |command: &Command| {
            matches!(
                command,
                Command::Send {
                    msg: CoordMsg::Ack { .. } | CoordMsg::Forget { .. },
                    ..
                }
            )
        };
        if effects.commands.iter().any(is_answer) {
            self.answered.extend(answer);
        }
        let mut granted = Vec::new();
        for (link, msg) in effects.take_without_durability(|link| self.committer.has_blocking_message(link)) {
            self.log(|| format!("    ► at once to link {link}: {}", trace::message(&msg)));
            if let CoordMsg::Jobs(grants) = &msg {
                granted.extend(grants.iter().map(|grant| (grant.lease, grant.job)));
            }
            self.links.send_down(link, msg);
        }
        self.committer.take(effects, granted);
    }

    /// Counts a delivered message, and cuts its link if the plan schedules a cut at this message.
    fn message_delivered(&mut self, link: LinkId) {
        self.messages_n += 1;
        if self.plan.cut_after == Some(self.messages_n) {
            self.log(|| format!("✗ link {link} is cut"));
            self.links.cut(link, &mut self.rng);
        }
    }

    /// Allocates a number for a new process.
    fn next_process(&mut self) -> usize {
        self.processes_n += 1;
        FIRST_PROCESS + self.processes_n
    }

    // --- the store

    /// Makes the oldest batch durable, which allows its commands to be executed.
    fn store_next(&mut self) {
        let Some((effects, granted)) = self.committer.next() else {
            return;
        };
        for (lease, job) in granted {
            self.ledger.was_granted(lease, job);
        }
        for write in &effects.writes {
            self.log(|| format!("  ▼ {}", trace::write(write)));
        }
        for run in self.disk.reopened_by(&effects.writes) {
            assert!(
                self.retries.contains_key(&run),
                "a cancelled run resumed without a retry request"
            );
        }
        self.disk.apply(&effects.writes, &self.ledger);
        if self.disk.batches_n().is_multiple_of(APPLIED_TWICE_ONE_IN) {
            self.disk.assert_applied(&effects.writes);
        }
        self.check_batch(&effects);
        self.committer.release_later(effects.commands);
        if self.committer.is_durable() {
            self.durably_answered.extend(self.answered.drain(..));
        }
        if !effects.writes.is_empty() && self.plan.dies_after == Some(self.disk.batches_n()) {
            self.crash(0);
        }
    }

    /// Executes the oldest command of a durable batch.
    fn release_next(&mut self) {
        let Some(command) = self.committer.release() else {
            return;
        };
        self.log(|| format!("    ► {}", trace::command(&command)));
        match command {
            Command::Send { link, msg } => self.links.send_down(link, msg),
            Command::Close { link } => self.links.close_down(link),
            Command::WriteFiles(files) => self.to_write.push_back(*files),
            Command::ForgetRun { run } => panic!("unexpected deletion of run {run}"),
            Command::Notify { run, progress } => self.record_progress(run, &progress),
        }
    }

    fn write_file(&mut self) {
        if let Some(files) = self.to_write.pop_front() {
            let pending = files.pending();
            self.files.insert(pending, files);
            self.written.push_back(pending);
        }
    }

    fn report_file_written(&mut self) {
        if let Some(pending) = self.written.pop_front() {
            self.handle(Event::FileWritten(pending));
        }
    }

    fn record_progress(&mut self, run: RunId, progress: &ProgressEvent) {
        match progress {
            ProgressEvent::Judged { index } => *self.judged.entry((run, *index)).or_default() += 1,
            ProgressEvent::Retried { .. } => self.retried_n += 1,
            ProgressEvent::Notice(notice) => {
                self.cut_off_n += usize::from(notice.to_string().contains("was disconnected"));
            }
            ProgressEvent::GenerationStarted { .. }
            | ProgressEvent::GenerationEnded { .. }
            | ProgressEvent::GenerationDone { .. }
            | ProgressEvent::AllJudged(_)
            | ProgressEvent::Started { .. }
            | ProgressEvent::Stuck(_)
            | ProgressEvent::Paused(_)
            | ProgressEvent::Drained
            | ProgressEvent::Warning(_)
            | ProgressEvent::Done(_) => {}
        }
    }

    // --- coordinator restarts

    /// Lets `durable_n` more batches become durable, then kills the coordinator and restarts it from the stored state.
    /// All later batches and all pending commands are lost.
    fn crash(&mut self, durable_n: usize) {
        for _ in 0..durable_n {
            self.store_next();
        }
        self.log(|| "✝ the coordinator is killed".to_owned());
        if self.committer.is_durable() {
            self.check_memory();
        }
        self.committer = Committer::default();
        // If a command to resume a run or cancel a drain was not stored, the user will issue it again.
        self.paused.extend(self.disk.paused());
        self.drained.extend(self.disk.draining());
        self.answered.clear();
        self.links.drop_coordinator_ends(&mut self.rng);
        self.offers.clear();
        self.seats.clear();
        self.to_write.clear();
        self.written.clear();
        self.submitted.clear();
        self.now_ms += u64::from(self.rng.between(0, 20_000));
        self.started_ms = (self.now_ms, u64::from(self.rng.between(0, 100_000)));
        let mut effects = Effects::default();
        self.coordinator = self.started(&mut effects);
        self.check_start(&effects);
        self.committer.take(effects, Vec::new());
    }

    /// Starts a coordinator from the stored state.
    fn started(&self, effects: &mut Effects) -> Coordinator {
        let mut coordinator = Coordinator::start(
            self.plan.timing,
            self.disk.stored(),
            &self.specs(),
            self.now(),
            effects,
        );
        coordinator.enable_loss_repeats(&[]);
        coordinator
    }

    // --- user commands

    /// Submits the runs that are due and that the coordinator does not know yet.
    fn submit_due(&mut self, step: u32) {
        let is_due = |run: RunId, after: u32| {
            after <= step && !self.submitted.contains(&run) && self.disk.run(run).is_none()
        };
        let due = self.plan.runs.iter();
        let due: Vec<_> = due
            .filter(|run| is_due(run.spec.run, run.after))
            .map(|run| Arc::clone(&run.spec))
            .collect();
        for spec in due {
            self.submit(spec);
        }
    }

    fn submit(&mut self, spec: Arc<RunSpec>) {
        self.submitted.insert(spec.run);
        let spec_blob = spec_blob(&spec);
        // The first and the third run have the same owner.
        let owner = (spec.run.0.as_u128() % 2 == 1).then(|| Owner::new("odd", OwnerKind::Personal));
        self.handle(Event::Submitted {
            spec,
            spec_blob,
            owner,
        });
    }

    /// A run that repeats its losses reopens jobs, as a user's retry does.
    fn count_loss_repeats(&mut self, effects: &Effects) {
        for command in &effects.commands {
            if let Command::Notify {
                run,
                progress: ProgressEvent::Notice(Notice::LossesRepeated { .. }),
            } = command
            {
                *self.retries.entry(*run).or_default() += 1;
            }
        }
    }

    fn retry(&mut self, run: RunId) {
        *self.retries.entry(run).or_default() += 1;
        self.stopped.remove(&run);
        self.handle(Event::RetryRequested { run });
    }
}
