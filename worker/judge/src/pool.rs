//! A worker's pool of sandboxes, which takes a [`LoadedEvaluation`] and returns its report.
//!
//! The pool connects many asynchronous job slots to a few blocking sandboxes, with at most one sandbox per core. Each
//! sandbox has a thread that takes a run from the run queue, executes it, and records its outcome. Urgent programs are
//! scheduled between the runs of other programs, so a generation session waits for at most one run (one test case, or
//! one series of them). The pool knows nothing about leases. Identical programs share one report, if it is stable.

mod cache;
pub(crate) mod cancellation;
pub(crate) mod error;
pub(crate) mod evaluation;
mod example;
mod grader;
mod in_one_process;
mod run_queue;
pub(crate) mod scratch;
mod threads;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, RwLock};
use roundhouse_proto::link::CpuLimits;
use roundhouse_proto::package::PackageRules;
use roundhouse_proto::work::Priority;
use roundhouse_proto::{Digest, EvaluationReport, Failure, FailureClass, Isolation, Language, StartMode};
use roundhouse_sandbox::SandboxError;
use roundhouse_sandbox::{Containment, NetworkAccess, OvertimePolicy};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tracing::info;

use self::cache::{ReportCache, ReportKey};
use self::error::PoolError;
use self::evaluation::LoadedEvaluation;
use self::in_one_process::OneProcessRun;
use self::run_queue::RunQueue;
use crate::language;
use crate::language::{Interpreter, Toolchain};
use crate::plan::audit::AuditSample;
use crate::plan::{PlanRules, ProgramVerdicts, TestPlan};
use crate::run::SandboxResources;
use crate::run::linked::LinkedProgram;
use crate::run::references::ReferenceCache;
use crate::sandboxes::ToolchainSandboxes;
use crate::sandboxes::cores::{CoreLocks, FileLock};
use crate::sandboxes::features::SandboxFeatures;
use crate::sandboxes::gate::HostSharing;
use crate::sandboxes::isolation::host::{HostSettings, is_root_without_capabilities};
use crate::sandboxes::isolation::{self, IsolationDecision, IsolationFlags, isolation_of};
use crate::sandboxes::runner::{HostSandboxes, SandboxKind, SandboxSource};
use crate::user_cache::cache_directory;

const LOG_TARGET: &str = "roundhouse_worker::evaluate::pool";

/// The maximum number of queued or running programs. Urgent and normal programs are counted separately. Any further
/// programs wait outside the queue.
const QUEUE_MAX: usize = 256;

/// A set of sandboxes, each with its own thread. When the pool is dropped, each thread exits once its current run ends.
pub struct SandboxPool {
    shared: Arc<PoolState>,
    /// The isolation layers of the weakest sandbox, since a program may run in any sandbox.
    containment: Containment,
    features: Arc<SandboxFeatures>,
}

struct PoolState {
    resources: SandboxResources,
    sandboxes: usize,
    run_queue: Mutex<RunQueue<QueuedProgram>>,
    /// Wakes the sandbox threads that are waiting for a run.
    changed: Condvar,
    is_closed: AtomicBool,
    /// Limits the number of urgent programs. Normal programs have a separate limit, so that neither kind can block the
    /// other.
    urgent_permits: Arc<Semaphore>,
    normal_permits: Arc<Semaphore>,
    reports: ReportCache,
    /// Set if the pool takes turns on the cores with the pools of other processes.
    cores: OnceLock<CoreLocks>,
    /// Keeps those pools stopped from the first to the last of the repetitions that were collected.
    core_requests: Mutex<Option<Vec<FileLock>>>,
    /// Every step holds this lock. A step that met a shortage holds it exclusively for its second attempt.
    steps: RwLock<()>,
}

/// The pool's data for a queued program.
struct QueuedProgram {
    task: Arc<ProgramContext>,
    /// The channel for returning the program's verdicts and the time that it spent in sandboxes.
    reply: oneshot::Sender<Result<(ProgramVerdicts, Duration), Failure>>,
    _permit: OwnedSemaphorePermit,
}

/// The data that all runs of a program share.
struct ProgramContext {
    evaluation: LoadedEvaluation,
    package: Option<Arc<PackageRules>>,
    linked: Option<LinkedProgram>,
    linked_validator: Option<LinkedProgram>,
    program: Digest,
    /// Set when no further runs are needed, because the program has finished or the caller is no longer waiting.
    is_over: AtomicBool,
    /// The latest [`TestPlan::cases_needed`]. Runs of later test cases stop.
    cases_needed: AtomicU32,
    /// The tracing span for the program's log events, whichever thread emits them.
    span: tracing::Span,
}

impl ProgramContext {
    fn is_stopped(&self) -> bool {
        self.evaluation.cancellation.is_cancelled() || self.is_over.load(Ordering::Relaxed)
    }
}

/// Returns the number of sandboxes to create: one per slot, capped at the number of cores that this process may use,
/// given its CPU set and its quota.
pub fn sandboxes_for(slots: NonZeroUsize) -> NonZeroUsize {
    slots.min(std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN))
}

/// Returns the CPU set and the quotas of this process.
pub fn cpu_limits() -> CpuLimits {
    let cpus = allowed_cpus().unwrap_or_default().into_iter();
    CpuLimits {
        cpus: cpus.filter_map(|cpu| u32::try_from(cpu).ok()).collect(),
        quotas: roundhouse_sandbox::cpu_quotas(),
    }
}

impl SandboxPool {
    /// Creates the sandboxes and waits until they are all ready, which takes a few milliseconds. `entry` is an
    /// executable whose `main` first calls [`roundhouse_sandbox::enter_if_sandbox`], normally the current executable.
    /// `toolchains` provides the languages other than Python.
    ///
    /// # Errors
    /// Returns an error if a sandbox or its thread cannot be created.
    pub fn start(
        entry: PathBuf,
        interpreter: Interpreter,
        toolchains: Vec<Toolchain>,
        sandboxes: NonZeroUsize,
    ) -> Result<Self, PoolError> {
        if roundhouse_sandbox::is_root_without_other_users() {
            return Err(PoolError::OnlyRoot);
        }

        let interpreter = Arc::new(interpreter);
        let start_mode: fn(&[u8], StartMode) -> StartMode = if interpreter.servers.is_empty() {
            |_, _| StartMode::Fresh
        } else {
            language::select_start_mode
        };
        let overtime = if sandboxes.get() > 1 {
            OvertimePolicy::Granted
        } else {
            OvertimePolicy::None
        };
        let resources = SandboxResources {
            toolchains: toolchain_sandboxes(&entry, toolchains),
            references: ReferenceCache::new(cache_directory().map(|cache| cache.join("references"))),
            overtime,
            ..SandboxResources::new(Arc::clone(&interpreter), start_mode)
        };

        let python = Arc::new(HostSandboxes {
            entry,
            kind: SandboxKind::Python(Arc::clone(&interpreter)),
        });
        let source: Arc<dyn SandboxSource> = python.clone();
        Self::start_with(&source, resources, sandboxes)
            .map_err(|error| diagnose_start_failure(error, &interpreter, &python))
    }

    pub(crate) fn start_with(
        source: &Arc<dyn SandboxSource>,
        resources: SandboxResources,
        sandboxes: NonZeroUsize,
    ) -> Result<Self, PoolError> {
        let sandboxes = sandboxes.get();
        let shared = Arc::new(PoolState {
            resources,
            sandboxes,
            run_queue: Mutex::new(RunQueue::new(sandboxes)),
            changed: Condvar::new(),
            is_closed: AtomicBool::new(false),
            urgent_permits: Arc::new(Semaphore::new(QUEUE_MAX)),
            normal_permits: Arc::new(Semaphore::new(QUEUE_MAX)),
            reports: ReportCache::default(),
            cores: OnceLock::new(),
            core_requests: Mutex::default(),
            steps: RwLock::new(()),
        });

        // If one sandbox fails to start, stop the threads of the other sandboxes.
        let containment = shared.start_threads(source).inspect_err(|_| shared.close())?;
        let features = Arc::new(SandboxFeatures::new(&containment));

        Ok(Self {
            shared,
            containment,
            features,
        })
    }

    /// Returns the isolation level of the least isolated sandbox.
    pub fn isolation(&self) -> Isolation {
        isolation_of(&self.containment)
    }

    /// Whether Python programs get a loopback device.
    pub fn allows_loopback(&self) -> bool {
        self.interpreter().network == NetworkAccess::OwnLoopback
    }

    /// Returns what the least isolated sandbox has and lacks.
    pub fn features(&self) -> &SandboxFeatures {
        &self.features
    }

    /// Decides whether programs may run in these sandboxes, given the weakest isolation that the user accepts.
    /// `private` lists the state directories and key files that programs must not read.
    pub fn admission(&self, flags: IsolationFlags, private: &[PathBuf]) -> IsolationDecision {
        let host = HostSettings::detect(&self.interpreter().executable, private);
        isolation::admit(&self.containment, flags.agreed(), &host)
    }

    /// The interpreter that runs Python programs.
    pub fn interpreter(&self) -> &Interpreter {
        &self.shared.resources.interpreter
    }

    /// Returns the supported languages, each with the name and version of its interpreter or compiler.
    pub fn languages(&self) -> Vec<(Language, String)> {
        let resources = &self.shared.resources;
        let named = |language: &Language| Some((*language, resources.name_of(*language)?.to_owned()));
        let can_start = |language: &&Language| self.check_scratch(**language).is_ok();
        Language::all()
            .iter()
            .filter(can_start)
            .filter_map(named)
            .collect()
    }

    /// Returns the number of sandboxes, including those that [`Self::set_sandboxes`] has taken out of use.
    pub fn sandboxes(&self) -> usize {
        self.shared.sandboxes
    }

    /// Sets this worker's share of the host's cores, which is the number of programs that may run concurrently. The
    /// value is clamped between 1 and [`Self::sandboxes`]. Runs in progress continue.
    ///
    /// A value below the maximum means that other workers use the same cores. Programs are then not pinned to a CPU, and
    /// any timeout might be caused by load.
    pub fn set_sandboxes(&self, share: usize) {
        let share = share.clamp(1, self.sandboxes());
        let mut run_queue = self.shared.run_queue.lock();
        if share == run_queue.share {
            return;
        }

        info!(
            target: LOG_TARGET,
            share,
            sandboxes = self.sandboxes(),
            "the share of the sandboxes has changed"
        );
        run_queue.share = share;

        let host = if share < self.sandboxes() {
            HostSharing::Shared
        } else {
            HostSharing::Own
        };
        self.shared.resources.gate.set_host(host);
        self.shared.changed.notify_all();
    }

    /// Makes this pool take turns with all pools that use the lock files in `directory`. Together they run at most one
    /// program per core, and a test that is repeated alone pauses them all. `cpus` is normally [`usable_cpus`]. Only the
    /// first call has an effect.
    ///
    /// # Errors
    /// Fails if the lock files cannot be created or locked.
    pub fn share_cores(&self, directory: &Path, cpus: &[usize]) -> std::io::Result<()> {
        let _ = self.shared.cores.set(CoreLocks::open(directory, cpus)?);
        self.shared.resources.gate.set_host(HostSharing::Shared);
        Ok(())
    }

    /// Like [`Self::share_cores`], but pools of this size together run only as many programs as one of them can. That
    /// matters if a quota or the user allows fewer sandboxes than there are cores.
    ///
    /// # Errors
    /// Fails if the lock files cannot be created or locked.
    pub fn share_capacity(&self, directory: &Path) -> std::io::Result<()> {
        let mut cpus = usable_cpus();
        cpus.truncate(self.sandboxes());
        self.share_cores(directory, &cpus)
    }

    /// Keeps the number of usable sandboxes equal to the value in `share`, until the sender is dropped. `None` means
    /// all sandboxes.
    pub async fn follow_share(&self, mut share: watch::Receiver<Option<u32>>) {
        loop {
            let sandboxes = share
                .borrow_and_update()
                .and_then(|count| usize::try_from(count).ok());
            self.set_sandboxes(sandboxes.unwrap_or(self.sandboxes()));
            if share.changed().await.is_err() {
                return;
            }
        }
    }

    /// Judges a program as soon as a sandbox is free, or reuses an identical program's report.
    ///
    /// # Errors
    /// Fails if the evaluation is cancelled, the pool is dropped, or the harness is missing or too long. If a sandbox
    /// or the harness fails, the report contains internal errors instead.
    ///
    /// # Cancel safety
    /// Dropping the future cancels the evaluation.
    pub fn evaluate(
        &self,
        evaluation: LoadedEvaluation,
    ) -> impl Future<Output = Result<EvaluationReport, Failure>> + Send + use<> {
        self.evaluate_in_turn(evaluation, (), std::future::ready(()))
    }

    /// Like [`Self::evaluate`], for a caller that limits how many programs it submits at once. A program that waits for
    /// an identical one drops its `turn`. If it has to run after all, it first waits for `next_turn`.
    pub fn evaluate_in_turn<T: Send, N: Future<Output = T> + Send>(
        &self,
        mut evaluation: LoadedEvaluation,
        turn: T,
        next_turn: N,
    ) -> impl Future<Output = Result<EvaluationReport, Failure>> + Send + use<T, N> {
        let shared = Arc::clone(&self.shared);
        let isolation = self.isolation();
        let features = Arc::clone(&self.features);

        async move {
            evaluation.check_harness()?;
            evaluation.fit_comparator();
            let package = evaluation.load_package()?;

            let program = Digest::compute(&evaluation.program);
            let interpreter = shared
                .resources
                .name_of(evaluation.work.language)
                .unwrap_or_default();
            let key = ReportKey::new(&evaluation.work, program, interpreter, isolation);
            let is_key_complete = evaluation.run_variables.is_empty() && evaluation.files.is_none();
            let reuse = evaluation.work.execution.reuse && is_key_complete;
            let needed = evaluation.needed_stability();

            let claim_key = (key, evaluation.run_priority, evaluation.priority);
            let mut claim = reuse.then(|| shared.reports.claim(claim_key));
            let mut turn = Some(turn);
            if let Some(Err(identical_program)) = &mut claim {
                turn = None;
                tokio::select! {
                    _ = identical_program.changed() => {}
                    () = evaluation.cancellation.cancelled() => return Err(cancelled()),
                }
            }
            if reuse && let Some(report) = shared.reports.find(key, needed) {
                return Ok(report);
            }

            // A program waits only once, so the others run side by side if the first one leaves no report.
            let _turn = match turn {
                Some(turn) => turn,
                None => next_turn.await,
            };
            let (mut verdicts, busy) = shared
                .judge_and_cross_check(evaluation.clone(), package.clone(), program)
                .await?;

            let points = match &package {
                Some(rules) => shared.award_points(&evaluation, rules, &mut verdicts).await?,
                None => None,
            };
            let report = EvaluationReport {
                points,
                cases: verdicts.cases,
                isolation,
                missing_layers: features.missing_layers(),
                unsupported: features.unsupported.clone(),
                interpreter: interpreter.to_owned(),
                busy_ms: u64::try_from(busy.as_millis()).unwrap_or(u64::MAX),
                audit: verdicts.audit,
                reused: false,
            };
            if reuse && verdicts.stability >= needed {
                shared.reports.keep(key, &report, verdicts.stability);
            }

            Ok(report)
        }
    }
}

impl Drop for SandboxPool {
    fn drop(&mut self) {
        self.shared.close();
    }
}

/// A guard that stops a program's runs when the caller drops the evaluation.
struct StopOnDrop(Arc<ProgramContext>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl PoolState {
    fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        // Take the lock, so that a thread that has just read `is_closed` cannot miss the notification.
        self.run_queue.lock().clear();
        *self.core_requests.lock() = None;
        self.changed.notify_all();
        self.urgent_permits.close();
        self.normal_permits.close();
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Judges a program, and corrects its verdicts with a [`OneProcessRun`] if necessary.
    async fn judge_and_cross_check(
        &self,
        evaluation: LoadedEvaluation,
        package: Option<Arc<PackageRules>>,
        program: Digest,
    ) -> Result<(ProgramVerdicts, Duration), Failure> {
        let language = evaluation.work.language;
        let included = package.as_ref().and_then(|rules| rules.included.get(&language));
        let linked = included.map(|code| LinkedProgram::for_answer(&evaluation.program, language, code));

        let (mut verdicts, busy) = self.judge(evaluation.clone(), package, linked, program).await?;
        let Some((second_run, second_evaluation)) = OneProcessRun::plan(evaluation, &verdicts.cases) else {
            return Ok((verdicts, busy));
        };

        let (second_verdicts, second_busy) = self.judge(second_evaluation, None, None, program).await?;
        second_run.correct(&mut verdicts.cases, &second_verdicts.cases[0]);
        verdicts.stability = verdicts.stability.min(second_verdicts.stability);

        Ok((verdicts, busy + second_busy))
    }

    /// Queues a program and waits for its verdicts.
    async fn judge(
        &self,
        mut evaluation: LoadedEvaluation,
        package: Option<Arc<PackageRules>>,
        linked: Option<LinkedProgram>,
        program: Digest,
    ) -> Result<(ProgramVerdicts, Duration), Failure> {
        let permits = if evaluation.priority < Priority::NORMAL {
            &self.urgent_permits
        } else {
            &self.normal_permits
        };
        let permit = Arc::clone(permits).acquire_owned().await.map_err(|_| closed())?;

        if linked.is_some() {
            // Any of the files might notice a fork.
            evaluation.work.execution.start = StartMode::Fresh;
        }
        let test_plan = self.test_plan(&evaluation, program).for_package(package.as_ref());
        if test_plan.is_over() {
            return Ok((test_plan.into_verdicts(), Duration::ZERO));
        }

        let validator = package.as_ref().and_then(|rules| rules.validator.program());
        let validator_sources = validator.and_then(|validator| validator.sources.as_ref());
        let linked_validator = validator_sources.map(LinkedProgram::from_sources);

        let task = Arc::new(ProgramContext {
            evaluation,
            package,
            linked,
            linked_validator,
            program,
            is_over: AtomicBool::new(false),
            cases_needed: AtomicU32::new(u32::MAX),
            span: tracing::Span::current(),
        });
        let _stop_on_drop = StopOnDrop(Arc::clone(&task));

        let (reply, judged) = oneshot::channel();
        let job = QueuedProgram {
            task,
            reply,
            _permit: permit,
        };
        self.add(test_plan, job);

        judged.await.unwrap_or_else(|_| Err(closed()))
    }

    fn test_plan(&self, evaluation: &LoadedEvaluation, program: Digest) -> TestPlan {
        let LoadedEvaluation { work, tests, .. } = evaluation;
        let rules = PlanRules {
            timeouts_max: work.case_rules.timeouts_max,
            stop_on_first_failure: work.case_rules.stop_on_first_failure,
            output_bytes_max: work.output_bytes_max(),
            sample: AuditSample {
                program,
                tests: work.tests,
                per_mille: work.execution.audit_per_mille,
            },
        };

        let cases = u32::try_from(tests.cases.len()).expect("a test set has fewer than 2^32 cases");
        let start = match evaluation.files {
            // An imported file might notice a fork. And without a run to compare, the last run is the one that counts.
            Some(_) => StartMode::Fresh,
            None => self.resources.start_mode(work, &evaluation.program),
        };

        let test_plan = TestPlan::new(rules, cases, start);
        if work.task.is_separate() {
            test_plan.in_series()
        } else {
            test_plan
        }
    }

    fn add(&self, test_plan: TestPlan, job: QueuedProgram) {
        let evaluation = &job.task.evaluation;
        let mut run_queue = self.run_queue.lock();
        if self.is_closed() {
            return;
        }

        let limit = Duration::from_millis(evaluation.work.limits.cpu_ms);
        run_queue.add(
            evaluation.run_priority,
            evaluation.priority,
            test_plan,
            limit,
            job,
        );
        self.changed.notify_one();
    }
}

/// Returns the sandbox factories for each toolchain, and for its variant for joined tests if it has one.
fn toolchain_sandboxes(entry: &Path, toolchains: Vec<Toolchain>) -> Vec<ToolchainSandboxes> {
    let source = |kind| -> Arc<dyn SandboxSource> {
        let entry = entry.to_owned();
        Arc::new(HostSandboxes { entry, kind })
    };
    let joined: Vec<Toolchain> = toolchains
        .iter()
        .filter_map(Toolchain::for_joined_tests)
        .collect();

    toolchains
        .into_iter()
        .chain(joined)
        .map(Arc::new)
        .map(|toolchain| ToolchainSandboxes {
            compilers: source(SandboxKind::Compiler(Arc::clone(&toolchain))),
            programs: source(SandboxKind::Built(Arc::clone(&toolchain))),
            is_proven: false.into(),
            toolchain,
        })
        .collect()
}

/// Replaces the error of a sandbox that did not start with one that names the cause, if that can be found.
fn diagnose_start_failure(error: PoolError, interpreter: &Interpreter, python: &HostSandboxes) -> PoolError {
    let lasting = match error {
        PoolError::Sandbox { .. } => python.lasting_error(),
        _ => return error,
    };

    match error {
        PoolError::Sandbox { reason, .. } if matches!(lasting, Some(SandboxError::NoCapset(_))) => {
            PoolError::NoCapset(reason)
        }
        PoolError::Sandbox { .. } if is_root_without_capabilities() => PoolError::CannotChangeUser,
        PoolError::Sandbox { reason, .. } if interpreter.network == NetworkAccess::OwnLoopback => {
            PoolError::NoLoopback(reason)
        }
        PoolError::Sandbox { reason, .. } if lasting.is_some() => {
            let hints = HostSettings::detect(&interpreter.executable, &[]).namespace_hints();
            PoolError::Refused(isolation::refusal(reason).with_hints(hints))
        }
        error => error,
    }
}

fn closed() -> Failure {
    Failure::new(FailureClass::Cancelled, "the evaluation pool is closed")
}

fn cancelled() -> Failure {
    Failure::new(FailureClass::Cancelled, "the evaluation was cancelled")
}

/// The CPUs that this process may use, in ascending order, or just the first CPU if they are unknown.
pub fn usable_cpus() -> Vec<usize> {
    allowed_cpus().unwrap_or_else(|| vec![0])
}

fn allowed_cpus() -> Option<Vec<usize>> {
    let set = rustix::thread::sched_getaffinity(None).ok()?;
    let cpus = 0..rustix::thread::CpuSet::MAX_CPU;
    Some(cpus.filter(|cpu| set.is_set(*cpu)).collect())
}

#[cfg(test)]
mod tests;
