//! The threads of a pool. Each takes a run from the run queue, executes it in its sandbox, and records the outcome.

use std::cell::Cell;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use roundhouse_proto::{Failure, FailureClass};
use roundhouse_sandbox::Containment;
use tracing::{debug, error, info};

use super::error::PoolError;
use super::run_queue::{RunQueue, ScheduledRun};
use super::{LOG_TARGET, PoolState, ProgramContext, QueuedProgram, cancelled, usable_cpus};
use crate::plan::step::{CaseRunOutcome, RunStep, StepResult};
use crate::run::{JudgeTask, StepInterruption};
use crate::sandboxes::ThreadSandboxes;
use crate::sandboxes::cores::{CoreLocks, CoreRequest, FileLock, HeldCore};
use crate::sandboxes::gate::EntryMode;
use crate::sandboxes::runner::{HostResource, ProgramText, SandboxFailure, SandboxSource};

impl PoolState {
    /// Starts a thread for each sandbox, waits until all are ready, and returns the weakest sandbox's isolation layers.
    pub(super) fn start_threads(
        self: &Arc<Self>,
        source: &Arc<dyn SandboxSource>,
    ) -> Result<Containment, PoolError> {
        let sandboxes = self.sandboxes;
        let cpus = usable_cpus();
        let (ready, readiness) = sync_channel(sandboxes);

        for sandbox in 0..sandboxes {
            // With fewer sandboxes than CPUs, another worker might use the same CPUs, so leave scheduling to the
            // kernel.
            let cpu = (cpus.len() == sandboxes).then(|| cpus[sandbox]);
            let shared = Arc::clone(self);
            let source = Arc::clone(source);
            let ready = ready.clone();

            let serve = move || {
                // If another sandbox has already failed, the receiver has been dropped, and the closed queue will stop
                // this thread too.
                match ThreadSandboxes::start(source, cpu) {
                    Ok(slot) => {
                        let _ = ready.send(Ok(slot.python.containment.clone()));
                        shared.serve_until_closed(slot, cpu);
                    }
                    Err(SandboxFailure(reason)) => {
                        let _ = ready.send(Err(PoolError::Sandbox {
                            sandbox,
                            sandboxes,
                            reason,
                        }));
                    }
                }
            };

            std::thread::Builder::new()
                .name(format!("sandbox-{sandbox}"))
                .spawn(serve)
                .map_err(|source| PoolError::Thread {
                    sandbox,
                    sandboxes,
                    source,
                })?;
        }
        drop(ready);

        let all: Vec<Containment> = readiness.iter().take(sandboxes).collect::<Result<_, _>>()?;
        let weakest = all.into_iter().min_by_key(Containment::grade);
        Ok(weakest.expect("each thread reports its sandbox"))
    }

    /// Takes runs from the queue, executes them and records their outcomes, until the pool is closed.
    fn serve_until_closed(&self, mut slot: ThreadSandboxes, cpu: Option<usize>) {
        let mut previous = None;
        let mut run_queue = self.run_queue.lock();

        while !self.is_closed() {
            self.release_repetitions(&mut run_queue, cpu);
            if !run_queue.has_more() {
                match run_queue.repetitions_due() {
                    Some(due) => _ = self.changed.wait_until(&mut run_queue, due),
                    None => self.changed.wait(&mut run_queue),
                }
                continue;
            }

            let core = self.lock_core(&mut run_queue, cpu);
            let Some((scheduled, job)) = run_queue.take(previous) else {
                continue;
            };
            let task = Arc::clone(&job.task);
            let span = job.task.span.clone();

            // Some idle thread has to watch the time at which the repetitions are due.
            if run_queue.has_more() || run_queue.repetitions_due().is_some() {
                self.changed.notify_one();
            }

            // If other workers use the same CPUs, programs are not pinned, because the kernel does a better job of
            // assigning CPUs.
            let shares_host = run_queue.share < self.sandboxes;
            let pinned_cpu = if shares_host { None } else { cpu };
            let (outcome, took) = MutexGuard::unlocked(&mut run_queue, || {
                let result = self.execute_timed(&mut slot, &task, scheduled, core, pinned_cpu);
                // Dropping the last reference frees the test set, which must not happen while the lock is held.
                drop(task);
                result
            });

            span.in_scope(|| Self::record(&mut run_queue, scheduled, outcome, took));
            previous = Some(scheduled.position);
        }
    }

    /// Lets the queue decide whether the repetitions start, and stops the other pools for as long as they run alone.
    fn release_repetitions(&self, run_queue: &mut RunQueue<QueuedProgram>, cpu: Option<usize>) {
        let cores = self.cores.get();
        run_queue.release_repetitions(Instant::now(), || {
            cores.is_some_and(|cores| cores.is_pausing(cpu))
        });

        let mut requests = self.core_requests.lock();
        if let Some(cores) = cores
            && run_queue.needs_host()
        {
            requests.get_or_insert_with(|| cores.request(&[CoreRequest::Drain, CoreRequest::Pause]));
        } else {
            *requests = None;
        }
    }

    /// Locks a core if the cores are shared and the next run needs just one. The run stays in the queue during the wait,
    /// so that it goes to the sandbox whose core is free first.
    fn lock_core(
        &self,
        run_queue: &mut MutexGuard<'_, RunQueue<QueuedProgram>>,
        cpu: Option<usize>,
    ) -> Option<HeldCore<'_>> {
        let cores = self.cores.get()?;
        if run_queue.needs_host() {
            return None;
        }
        if let Some(core) = cores.try_one(cpu) {
            return Some(core);
        }

        self.changed.notify_one();
        Some(MutexGuard::unlocked(run_queue, || cores.wait_for_one(cpu)))
    }

    fn record(
        run_queue: &mut RunQueue<QueuedProgram>,
        scheduled: ScheduledRun,
        outcome: Result<Option<StepResult>, Failure>,
        took: Duration,
    ) {
        if scheduled.entry == EntryMode::Alone {
            debug!(target: LOG_TARGET, case = scheduled.step.case, alone_ms = took.as_millis(), "a case has run alone");
        }

        // The program may already have left the queue, if this run was started speculatively and is no longer needed.
        let ended = match outcome {
            Ok(result) => run_queue
                .end(scheduled, result, took, Instant::now())
                .map(|finished| (finished.data, Ok((finished.verdicts, finished.busy)))),
            Err(failure) => run_queue.give_up(scheduled, took).map(|job| (job, Err(failure))),
        };

        if let Some((job, result)) = ended {
            job.task.is_over.store(true, Ordering::Relaxed);
            // The receiver is gone if the evaluation was cancelled.
            let _ = job.reply.send(result);
        } else if let Some((job, cases)) = run_queue.cases_needed(scheduled.position) {
            job.task.cases_needed.store(cases, Ordering::Relaxed);
        }
    }

    /// Executes a run, and returns its outcome and duration. A run that must be alone first trades `core` for all cores.
    fn execute_timed(
        &self,
        slot: &mut ThreadSandboxes,
        task: &ProgramContext,
        scheduled: ScheduledRun,
        mut core: Option<HeldCore<'_>>,
        pinned_cpu: Option<usize>,
    ) -> (Result<Option<StepResult>, Failure>, Duration) {
        let mut all_cores = None;
        if scheduled.entry == EntryMode::Alone && !task.is_stopped() {
            core = None;
            all_cores = self.cores.get().map(CoreLocks::wait_for_all);
        }
        slot.pin(pinned_cpu);

        let step = RunStep {
            entry: scheduled.entry,
            ..scheduled.step
        };
        let began = Instant::now();
        let outcome = self.execute_within_resources(slot, task, step, core, all_cores);
        (outcome, began.elapsed())
    }

    /// Executes a step. If a resource of the host runs out, repeats the step while no other step is running.
    fn execute_within_resources(
        &self,
        slot: &mut ThreadSandboxes,
        task: &ProgramContext,
        step: RunStep,
        core: Option<HeldCore<'_>>,
        all_cores: Option<Vec<FileLock>>,
    ) -> Result<Option<StepResult>, Failure> {
        let _within = task.span.enter();
        let shared = self.steps.read();
        let resource = match self.execute(slot, task, step, core.as_ref())? {
            Ok(result) => return Ok(result),
            Err(resource) => resource,
        };

        drop((shared, core, all_cores));
        info!(target: LOG_TARGET, case = step.case, ?resource, "a resource is short, so a case is repeated alone");
        if step.entry == EntryMode::Alone {
            // The series that have paused for this run hold memory, so they must finish first.
            *self.core_requests.lock() = Some(Vec::new());
        }

        let _cores = self.cores.get().map(CoreLocks::wait_for_empty_host);
        let _exclusive = self.steps.write();
        match self.execute(slot, task, step, None)? {
            Ok(result) => Ok(result),
            Err(resource) => {
                let outcome = CaseRunOutcome::Failed(shortage(resource, task));
                Ok(Some(outcome.into()))
            }
        }
    }

    /// Executes a step once. The inner error is what the worker or its host ran out of. There is no result if the
    /// test case was cancelled because an earlier one has failed.
    fn execute(
        &self,
        slot: &mut ThreadSandboxes,
        task: &ProgramContext,
        step: RunStep,
        core: Option<&HeldCore<'_>>,
    ) -> Result<Result<Option<StepResult>, HostResource>, Failure> {
        // The test case may be needed again a moment later, but a run that was told to stop must never count.
        let is_needless = Cell::new(false);
        let is_stopped = || {
            is_needless.update(|was| was || step.case >= task.cases_needed.load(Ordering::Relaxed));
            is_needless.get() || task.is_stopped() || self.is_closed()
        };

        let evaluation = &task.evaluation;
        let judge = JudgeTask {
            work: &evaluation.work,
            run_variables: evaluation.run_variables,
            files: evaluation.files.as_deref(),
            program: ProgramText {
                digest: task.program,
                bytes: &evaluation.program,
            },
            tests: &evaluation.tests,
            checker: evaluation.checker.as_deref(),
            package: task.package.as_deref(),
            linked: task.linked.as_ref(),
            linked_validator: task.linked_validator.as_ref(),
            harness: evaluation.harness.as_ref(),
            resources: &self.resources,
            core,
            is_stopped: &is_stopped,
        };

        let Some(_permit) = evaluation.cancellation.begin_run() else {
            return Err(cancelled());
        };

        match std::panic::catch_unwind(AssertUnwindSafe(|| judge.run(slot, step))) {
            Ok(_) if is_needless.get() => Ok(Ok(None)),
            Ok(Ok(outcome)) => Ok(Ok(Some(outcome))),
            Ok(Err(StepInterruption::Shortage(resource))) => Ok(Err(resource)),
            Ok(Err(StepInterruption::Cancelled)) => Err(cancelled()),
            Err(_) => {
                // The panic has already been logged. Reset the sandbox, because it may hold state from the interrupted
                // run.
                error!(target: LOG_TARGET, "judging a program panicked");
                slot.clear();
                Err(Failure::new(
                    FailureClass::InfraRetry,
                    "judging the program panicked",
                ))
            }
        }
    }
}

/// Describes the infrastructure error for a program that lacks a resource even when it runs alone.
fn shortage(resource: HostResource, task: &ProgramContext) -> SandboxFailure {
    let reason = match resource {
        HostResource::Memory => return memory_shortage(task),
        HostResource::Processes => "other processes of the worker's user left the program too few threads",
        HostResource::Pipes => {
            "the program filled its pipe to the interactor, which this host did not enlarge to 1 MiB; run \
             fewer workers as this user, or raise `fs.pipe-user-pages-soft` and `fs.pipe-max-size`"
        }
    };
    SandboxFailure(reason.to_owned())
}

fn memory_shortage(task: &ProgramContext) -> SandboxFailure {
    let limit = task.evaluation.work.limits.memory_bytes >> 20;
    let worker_limit =
        roundhouse_sandbox::memory_limit_bytes().map(|bytes| format!(", which may use {} MiB,", bytes >> 20));
    SandboxFailure(format!(
        "the worker{} ran out of memory before the program reached its limit of {limit} MiB; give the worker \
         three times that limit, and at least 4 GiB",
        worker_limit.unwrap_or_default()
    ))
}
