//! The randomized phase of a simulation, in which faults are injected.

use std::collections::BTreeSet;

use roundhouse_core::record::UserPause;
use roundhouse_core::{Event, LinkId};
use roundhouse_proto::{CancelCause, JobKind, RunId};
use strum::VariantArray;

use super::World;
use super::work::JobFault;
use crate::simulation::ledger::CallFate;
use crate::simulation::plan::{Fault, PACES, PlannedWorker};
use crate::simulation::runs::worker_id;
use crate::simulation::worker::{HeldJob, JobStage, LinkPhase, Worker};

/// The maximum time step in a simulation without faults, in milliseconds. It is short enough that no lease expires.
const GENTLE_MS: u32 = 20;
/// The maximum time step in a simulation with faults, in milliseconds.
const TICK_MS: u32 = 300;
/// The average number of steps between checks that the coordinator's in-memory state equals the state that a restart
/// would produce.
const CHECKED_ONE_IN: usize = 100;
/// The number of steps between attempts to release the samples of the runs.
const UNLOADED_EVERY: u32 = 50;
/// The maximum number of workers in a simulation, which limits how many can be replaced.
const WORKERS_MAX: usize = 9;

/// The kinds of steps that are not faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
enum StepKind {
    /// Store batches.
    Store,
    /// Execute the commands of the batches that have been stored.
    Release,
    /// Deliver a message to the coordinator.
    Up,
    /// Deliver a message to a worker.
    Down,
    /// Advance a job on a worker.
    Work,
    /// Write files.
    Write,
    /// Restart or resume a worker or a run.
    Resume,
    /// Make a worker send its list of leases without being asked.
    Inventory,
    /// Send a ping.
    Ping,
    /// Advance time.
    Time,
}

const _: () = assert!(StepKind::VARIANTS.len() == PACES.len());

impl World {
    /// Runs the randomized phase.
    pub(crate) fn run_random_phase(&mut self) {
        for step in 0..self.plan.steps {
            self.step = step;
            self.submit_due(step);
            if self.faults_left > 0 && self.rng.one_in(self.plan.fault_one_in) {
                self.faults_left -= 1;
                let faults = self.plan.faults.clone();
                if let Some(fault) = self.rng.pick(&faults) {
                    self.log(|| format!("✗ {fault:?}"));
                    self.inject_fault(fault);
                }
            } else {
                self.take_step();
            }
            if self.committer.is_durable() && self.rng.one_in(CHECKED_ONE_IN) {
                self.check_memory();
            }
            if step.is_multiple_of(UNLOADED_EVERY) {
                self.unload_and_reload();
            }
        }
    }

    /// Executes one of the possible steps, chosen at random using this simulation's weights.
    fn take_step(&mut self) {
        let mut can_happen = Vec::new();
        let mut weights = 0;
        for (pace, &kind) in self.plan.paces.iter().zip(StepKind::VARIANTS) {
            if self.can_happen(kind) {
                weights += pace;
                can_happen.push((weights, kind));
            }
        }
        let drawn = self.rng.between(1, weights);
        let kind = can_happen.iter().find(|(up_to, _)| drawn <= *up_to);
        let (_, kind) = *kind.expect("advancing time is always possible");
        self.execute_step(kind);
    }

    fn can_happen(&self, kind: StepKind) -> bool {
        match kind {
            StepKind::Store => !self.committer.is_durable(),
            StepKind::Release => self.committer.is_releasing(),
            StepKind::Up => self.links.with_up().is_some(),
            StepKind::Down => !self.readable_links().is_empty(),
            StepKind::Work => !self.workable().is_empty(),
            StepKind::Write => !self.to_write.is_empty() || !self.written.is_empty(),
            StepKind::Resume => {
                let is_to_undo = !self.paused.is_empty() || !self.drained.is_empty();
                is_to_undo || !self.stopped.is_empty() || !self.waiting().is_empty()
            }
            StepKind::Inventory | StepKind::Ping | StepKind::Time => true,
        }
    }

    fn readable_links(&self) -> Vec<LinkId> {
        let is_read = |link: &LinkId| {
            let worker = self.links.worker(*link);
            self.links.has_down(*link) && worker.is_some_and(|i| !self.workers[i].is_stalled)
        };
        self.links.ids().into_iter().filter(is_read).collect()
    }

    fn execute_step(&mut self, kind: StepKind) {
        let i = self.rng.below(self.workers.len());
        match kind {
            StepKind::Store => (0..self.rng.between(1, 3)).for_each(|_| self.store_next()),
            StepKind::Release => (0..self.rng.between(1, 4)).for_each(|_| self.release_next()),
            StepKind::Up => {
                let mut links = self.links.ids();
                links.retain(|link| self.links.has_up(*link));
                let link = self.rng.pick(&links);
                let copies = if self.rng.one_in(12) && !self.plan.is_fault_free() {
                    2
                } else {
                    1
                };
                link.into_iter().for_each(|link| self.deliver_up(link, copies));
            }
            StepKind::Down => {
                let links = self.readable_links();
                let link = self.rng.pick(&links);
                link.into_iter().for_each(|link| self.deliver_down(link));
            }
            StepKind::Work => {
                let workable = self.workable();
                if let Some((i, lease)) = self.rng.pick(&workable) {
                    self.advance_job(i, lease, JobFault::Nothing);
                }
            }
            StepKind::Write if self.rng.one_in(2) => self.write_file(),
            StepKind::Write => self.report_file_written(),
            StepKind::Resume => self.resume(),
            StepKind::Inventory => {
                if !self.workers[i].is_stalled {
                    self.take_inventory(i);
                }
            }
            StepKind::Ping => {
                if !self.workers[i].is_stalled {
                    self.ping(i);
                }
            }
            StepKind::Time => self.pass_time(if self.plan.is_fault_free() {
                GENTLE_MS
            } else {
                TICK_MS
            }),
        }
    }

    /// Returns the workers that are waiting to join or to be resumed.
    fn waiting(&self) -> Vec<usize> {
        let is_in_need = |i: &usize| {
            let worker = &self.workers[*i];
            let is_to_join = worker.should_join(self.now_ms) && worker.member.joins_after <= self.step;
            worker.is_stalled || is_to_join
        };
        (0..self.workers.len()).filter(is_in_need).collect()
    }

    /// Lets a waiting worker join or resume. Occasionally also resumes a stopped run, or undoes a pause or a drain.
    fn resume(&mut self) {
        let waiting = self.waiting();
        match self.rng.pick(&waiting) {
            Some(i) if self.workers[i].is_stalled => self.workers[i].is_stalled = self.rng.one_in(2),
            Some(i) => self.join(i),
            None => {}
        }
        if self.rng.one_in(8)
            && let Some(run) = self.stopped.first().copied()
        {
            self.retry(run);
        }
        if self.rng.one_in(8) {
            self.undo_one();
        }
    }

    /// Undoes the first pause or, if no run is paused, the first drain. Returns `false` if there is nothing to undo.
    pub(super) fn undo_one(&mut self) -> bool {
        if let Some(run) = self.paused.pop_first() {
            self.handle(Event::ResumeRequested { run });
        } else if let Some(worker) = self.drained.pop_first() {
            self.handle(Event::UndrainRequested { worker });
        } else {
            return false;
        }
        true
    }

    fn pass_time(&mut self, ms_max: u32) {
        self.now_ms += u64::from(self.rng.between(0, ms_max));
        self.handle(Event::Ticked);
    }

    fn inject_fault(&mut self, fault: Fault) {
        let i = self.rng.below(self.workers.len());
        match fault {
            Fault::LinkBreaks => {
                let links = self.links.ids();
                if let Some(link) = self.rng.pick(&links) {
                    self.links.cut(link, &mut self.rng);
                }
            }
            Fault::WorkerDies => {
                self.kill(i);
                if self.rng.one_in(2) {
                    // Simulate the operator giving the worker a new API key.
                    self.workers[i].refused.clear();
                    self.workers[i].unusable.clear();
                }
            }
            Fault::WorkerRestarts => {
                self.end_links_of(i);
                self.keep_spool_only(i);
            }
            Fault::DropsNothing => {
                self.workers[i].is_wedged = true;
                if self.rng.one_in(3) {
                    self.unwedge(i);
                }
            }
            Fault::WorkerIsReplaced => self.replace(i),
            Fault::WorkerIsCopied => self.copy(i),
            Fault::WorkerStalls => self.workers[i].is_stalled = true,
            Fault::LongSilence => self.silence_links(),
            Fault::WorkerLeaves => {
                if let Some(link) = self.workers[i].link() {
                    self.links.send_goodbye(link);
                    self.forget_all(i, CallFate::Lost);
                    self.workers[i].is_gone = self.rng.one_in(2);
                }
            }
            Fault::CoordinatorDies => {
                let waiting_n = self.committer.waiting_n();
                let durable_n = self.rng.below(waiting_n + 1);
                self.crash(durable_n);
            }
            Fault::CoordinatorSleeps => {
                self.now_ms += 9_000;
                self.handle(Event::Ticked);
            }
            Fault::GivenBack => self.give_one_back(),
            Fault::CallBreaks => self.fail_one(&[JobFault::CallBreaks]),
            Fault::EvaluationBreaks => self.fail_one(&[JobFault::EvaluationBreaks, JobFault::CaseBreaks]),
            Fault::Retried => {
                if let Some(run) = self.pick_run() {
                    self.retry(run);
                }
            }
            Fault::SubmittedAgain => {
                let run = self.rng.below(self.plan.runs.len());
                let spec = self.plan.runs[run].spec.clone();
                self.submit(spec);
            }
            Fault::Stopped => {
                if let Some(run) = self.pick_run() {
                    self.stopped.insert(run);
                    self.handle(Event::StopRequested { run });
                }
            }
            Fault::Cancelled => {
                if let Some(run) = self.pick_run() {
                    let reason = "not wanted any more".to_owned();
                    self.handle(Event::CancelRequested {
                        run,
                        reason,
                        cause: CancelCause::Other,
                    });
                }
            }
            Fault::Paused => {
                if let Some(run) = self.pick_run() {
                    self.paused.insert(run);
                    let pause = UserPause {
                        by: "somebody".to_owned(),
                        reason: String::new(),
                    };
                    self.handle(Event::PauseRequested { run, pause });
                }
            }
            Fault::Reordered => {
                if let Some(run) = self.pick_run() {
                    let priority = self.rng.pick(&[-1, 0, 1]).expect("the list is not empty");
                    self.reordered.insert(run);
                    self.handle(Event::PriorityRequested { run, priority });
                }
            }
            Fault::Drained => {
                let worker = worker_id(self.workers[i].n);
                self.drained.insert(worker);
                let deadline_ms = self.rng.one_in(4).then_some(u64::from(TICK_MS));
                self.handle(Event::DrainRequested { worker, deadline_ms });
                if self.rng.one_in(8) {
                    self.handle(Event::RemovalRequested { worker });
                }
            }
            Fault::KeyRefused => {
                let endpoints = self.workers[i].member.endpoints.clone();
                self.workers[i].refused.extend(self.rng.pick(&endpoints));
            }
        }
    }

    fn pick_run(&mut self) -> Option<RunId> {
        let asked: Vec<RunId> = self.submitted.iter().copied().collect();
        self.rng.pick(&asked)
    }

    /// Kills a worker, discarding its state.
    pub(super) fn kill(&mut self, i: usize) {
        self.end_links_of(i);
        self.forget_all(i, CallFate::Lost);
    }

    fn end_links_of(&mut self, i: usize) {
        match self.workers[i].phase {
            LinkPhase::Joining(link) | LinkPhase::Up(link) => self.links.drop_worker_end(link, &mut self.rng),
            LinkPhase::Off => {}
        }
    }

    /// Kills a worker and adds a replacement.
    fn replace(&mut self, i: usize) {
        self.kill(i);
        self.workers[i].is_gone = true;
        if self.workers.len() < WORKERS_MAX {
            let member = self.workers[i].member.clone();
            self.add_worker(member);
        }
    }

    /// Starts a second process with worker `i`'s id.
    fn copy(&mut self, i: usize) {
        let n = self.workers[i].n;
        if self.workers.len() < WORKERS_MAX {
            let mut copy = Worker::new(n, self.workers[i].member.clone());
            (copy.is_copy, copy.process) = (true, self.next_process());
            self.workers.push(copy);
        }
    }

    pub(super) fn add_worker(&mut self, member: PlannedWorker) {
        self.workers_n += 1;
        self.workers.push(Worker::new(self.workers_n, member));
    }

    /// Blocks some workers' messages, and advances time until their leases and grace periods have expired.
    fn silence_links(&mut self) {
        let silent: BTreeSet<usize> = (0..self.workers.len()).filter(|_| self.rng.one_in(2)).collect();
        let until_ms = self.now_ms + self.plan.timing.silence_ms + self.plan.max_grace_ms() + 2_000;
        while self.now_ms < until_ms {
            for i in 0..self.workers.len() {
                if !silent.contains(&i) && !self.workers[i].is_stalled {
                    self.ping(i);
                }
            }
            for link in self.links.ids() {
                let is_silent = |worker: usize| silent.contains(&worker);
                if self.links.worker(link).is_none_or(is_silent) {
                    continue;
                }
                while self.links.worker(link).is_some() && self.links.has_up(link) {
                    self.deliver_up(link, 1);
                }
            }
            self.now_ms += 1_000;
            self.handle(Event::Ticked);
        }
    }

    /// Makes a worker return a job that it has not started, or a session that has not advanced past its last stored
    /// event.
    fn give_one_back(&mut self) {
        let mut held = Vec::new();
        for (i, worker) in self.workers.iter().enumerate() {
            let is_begun = |task: &HeldJob| {
                task.is_unacknowledged() || !matches!(task.stage, JobStage::Ready | JobStage::Judging)
            };
            if worker.link().is_some() && !worker.is_stalled {
                let tasks = worker.tasks.iter().filter(|(_, task)| !is_begun(task));
                held.extend(tasks.map(|(lease, _)| (i, *lease)));
            }
        }
        if let Some((i, lease)) = self.rng.pick(&held) {
            self.give_back(i, lease, "no room".to_owned());
        }
    }

    /// Makes a running job fail.
    fn fail_one(&mut self, mishaps: &[JobFault]) {
        let mishap = self.rng.pick(mishaps).unwrap_or(JobFault::Nothing);
        let mut workable = self.workable();
        workable.retain(|(i, lease)| {
            let task = &self.workers[*i].tasks[lease];
            match mishap {
                JobFault::CallBreaks => matches!(task.stage, JobStage::Calling(_)),
                JobFault::EvaluationBreaks | JobFault::CaseBreaks => task.job.kind != JobKind::Generate,
                JobFault::Nothing => false,
            }
        });
        if let Some((i, lease)) = self.rng.pick(&workable) {
            self.advance_job(i, lease, mishap);
        }
    }
}
