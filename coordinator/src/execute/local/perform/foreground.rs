//! Drives a run in the foreground: starts a server and local workers, prints progress, and returns the exit code.

mod debugging;
mod ending;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use roundhouse_core::record::JobOutcome;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{RunState, RunView, StallReason, WorkerView, activity};
use roundhouse_core::views::summary::{ProblemOutcome, RunSummary};
use roundhouse_core::{Event, ProgressEvent};
use roundhouse_dataset::bundled::BUNDLED;
use roundhouse_judge::isolation::IsolationFlags;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::{Diagnostic, Hint};
use roundhouse_proto::method_files::{FileRecords, SourceSnapshot};
use roundhouse_proto::shell::{shell_path, shell_word};
use roundhouse_proto::wire::REASON_MAX_BYTES;
use roundhouse_proto::{JobKind, Language, RunId};
use roundhouse_results::analysis::figures::RunStatistics;
use roundhouse_results::files::results_copy::ResultsCopy;
use roundhouse_results::files::run_dir::RunDir;
use roundhouse_results::model::provenance::REFERENCE_MODEL;
use roundhouse_runtime::log::{Message, MessageKind};
use roundhouse_server::driver::DriverHandle;
use roundhouse_server::failure_watch::EarlyFailures;
use roundhouse_server::{CoordinatorServer, PersistentState, ServerPace};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_worker::commands::cores;
use roundhouse_worker::external::InstalledMethod;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::local_workers::LocalWorkers;
use super::trace_follower::TraceFollower;
use crate::console::messages::{kept, retry_hint, state_text, stuck_hint};
use crate::console::run_printer::{RunCapacity, RunPrinter};
use crate::console::signals::ShutdownSignals;
use crate::console::{self, ProgressCounts, RunConsole, messages};
use crate::execute::local::host::interpreter::RunPython;
use crate::execute::local::host::{deferred, observed};
use crate::execute::local::model::served;
use crate::execute::local::run::LocalRun;
use crate::execute::local::sharing::CoreLimiter;
use crate::execute::local::stored::{file_history, method_edits};
use crate::observer::{ServerObserver, follow};
use crate::request::Stages;
use crate::spec::model_servers::ModelServers;

/// How often the core is polled while the run waits for its evaluation worker, or for the last model responses.
const WAITING_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often the progress is updated.
const COUNT_EVERY: Duration = Duration::from_millis(500);
/// In a large run, that interval is this long for each sample, because an update examines all samples.
const COUNT_EVERY_PER_SAMPLE: Duration = Duration::from_micros(100);
/// How long an ending run waits until the logs of its method are written.
const LOGS_TIMEOUT: Duration = Duration::from_secs(10);
const WRITTEN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A run in the foreground.
pub(super) struct ForegroundRun<'a, W: Write> {
    run: LocalRun<'a>,
    setup: WorkerSetup,
    run_dir: RunDir,
    spec: Arc<RunSpec>,
    blobs: BlobStore,
    printer: RunPrinter<W>,
    /// The command that resumes the run.
    resume: String,
    /// The most recently reported reason why no model can be called.
    no_model: Option<StallReason>,
    /// Whether the latest warning says that the run is blocked.
    is_blocked: bool,
    /// Whether the line about the interpreter and the sandbox is still to be printed.
    owes_setup: bool,
    stopping: InterruptState,
    /// Whether the run has received a signal. The second one stops it at once.
    has_signal: bool,
    /// Set if the run has an external method.
    trace: Option<TraceFollower>,
    /// Whether that method prints to the terminal, and may start a debugger there.
    shares_terminal: bool,
}

/// What the checks before a run have settled about its workers.
pub(super) struct WorkerSetup {
    /// The stages that are left to this command.
    pub(super) stages: Stages,
    pub(super) python: RunPython,
    pub(super) method: Option<InstalledMethod>,
    pub(super) servers: ModelServers,
}

/// The progress of the graceful stop that the first Ctrl-C starts. Model calls in flight are allowed to finish. Other
/// jobs are repeated when the run is resumed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum InterruptState {
    No,
    Requested,
    /// The user has been told how many model responses the run is waiting for.
    Announced,
}

/// Why the run no longer needs its server.
pub(super) enum RunEnd {
    Done(Box<RunSummary>),
    Paused(Box<RunSummary>),
    Interrupted,
}

/// What one poll of the core returns.
pub(super) struct RunSnapshot {
    /// The run's status, once it is submitted.
    view: Option<RunView>,
    /// The number of outstanding model responses, while the run is stopping.
    awaited: Option<usize>,
    workers: Vec<WorkerView>,
    /// The files that an external method has used so far.
    files: Option<FileRecords>,
}

/// Returns the command that resumes a run, with the flags that the run does not keep, apart from `--python`.
pub(super) fn resume_command(
    run: LocalRun<'_>,
    stages: Stages,
    run_dir: &Path,
    servers: &ModelServers,
) -> String {
    if let Some(part) = run.part {
        return part.command.to_string();
    }
    if stages == Stages::Judge {
        return deferred::evaluate_command(run, run_dir);
    }

    let mut command = format!("coordinator run --resume {}", shell_path(run_dir));
    if stages == Stages::Generate {
        command += " --generate-only";
    }
    match &run.machine().serve {
        Some(serve) => command += &format!(" --serve {}", shell_word(&serve.command.to_string())),
        None => command += &servers.flags(),
    }
    command += &run.endpoints().unstored_flags();
    if run.machine().host.allow_loopback {
        command += " --allow-loopback";
    }
    command
}

impl<'a, W: Write> ForegroundRun<'a, W> {
    /// Prepares a run from `state` without starting it.
    pub(super) fn new(
        run: LocalRun<'a>,
        setup: WorkerSetup,
        run_dir: RunDir,
        spec: Arc<RunSpec>,
        state: &PersistentState,
        console: RunConsole<W>,
    ) -> Self {
        let before = counts_of(&spec, state);
        let has_one_sample = spec.problems.len() == 1 && run.part.is_none_or(|part| part.is_only_run);
        let shares_terminal =
            setup.method.is_some() && has_one_sample && console::terminal::is_in_foreground();
        let bars = if shares_terminal {
            console::ProgressDisplay::hidden()
        } else {
            console::ProgressDisplay::new(spec.problems.len(), before, console.texts())
        };
        let mut printer = RunPrinter::new(console, bars, Arc::clone(&spec), before);
        printer.capacity = RunCapacity {
            generation_slots: match run.machine().workers {
                Some(workers) if spec.parallel => workers,
                _ => spec.workers,
            },
            evaluation_slots: run.evaluation_slots(spec.eval_workers),
            cores: cores(),
        };
        if let Some(share) = run.share() {
            share.set_slots(printer.capacity.generation_slots as usize);
        }
        if setup.stages == Stages::Generate {
            printer.omit_evaluation();
        } else if setup.stages == Stages::Judge {
            printer.omit_generation();
        }

        let mut resume = resume_command(run, setup.stages, run_dir.path(), &setup.servers);
        if let Some(python) = &setup.python.path
            && run.part.is_none()
        {
            resume += &format!(" --python {}", shell_path(python));
        }

        let trace = setup
            .method
            .as_ref()
            .and_then(|method| TraceFollower::start(method, &spec, run_dir.path(), state, &setup.servers));

        Self {
            run,
            trace,
            shares_terminal,
            owes_setup: setup.stages != Stages::Generate,
            setup,
            resume,
            run_dir,
            spec,
            blobs: state.blobs.clone(),
            printer,
            no_model: None,
            is_blocked: false,
            stopping: InterruptState::No,
            has_signal: false,
        }
    }

    /// Starts a server on `state`, sends it the event `first`, and follows the run to completion.
    ///
    /// # Errors
    /// Fails if the run cannot continue. Finished results remain stored.
    pub(super) async fn follow_to_the_end(
        mut self,
        state: PersistentState,
        first: Event,
    ) -> anyhow::Result<ExitCode> {
        self.printer.begin();
        let working_dir = std::env::current_dir().context("find the working directory")?;
        let copy = Arc::new(ResultsCopy::new(working_dir));
        let workers_dir = state.data_dir.join("workers");
        let blobs = state.blobs.dir().to_owned();
        let pace = if self.spec.only_judges() || self.setup.stages == Stages::Judge {
            ServerPace::Batched
        } else {
            ServerPace::Prompt
        };

        let (mut server, socket) = CoordinatorServer::start(state, &self.run_dir, pace).await?;
        server.events.send(first).await;
        self.choose_source(&server.events).await?;
        if self.setup.stages == Stages::Generate {
            let deferred = Event::JudgingDeferred { run: self.spec.run };
            server.events.send(deferred).await;
        }
        if let Some(part) = self.run.part {
            let overlong = Event::OverlongAnswerElsewhere {
                run: self.spec.run,
                tokens: part.overlong_tokens,
            };
            server.events.send(overlong).await;
        }
        let limiter = match self.run.share() {
            Some(share) => Some(CoreLimiter::start(share, server.events.clone(), self.spec.run).await),
            None => None,
        };

        let local = self.local_workers(socket, workers_dir, blobs);
        let (stop, stopped) = watch::channel(false);
        let mut workers = Some(tokio::spawn(async move {
            local.keep(stopped).await?;
            bail!("the workers exited unexpectedly")
        }));

        let mut interrupts = ShutdownSignals::listen().context("listen for Ctrl-C")?;
        let model_server = self.run.server;
        let following = follow(&mut server, &mut self, &mut interrupts, &mut workers);
        let following = served::while_usable(model_server, following);
        let end = match limiter {
            Some(limiter) => limiter.accompany(following).await,
            None => following.await,
        };
        self.printer.remove_bars();

        // A short run may end between two polls. The server answers only while it can report progress, hence the timeout.
        if (self.owes_setup || self.trace.is_some())
            && let Ok(Ok(Some(snapshot))) = timeout(COUNT_EVERY, self.poll(server.events.clone())).await
        {
            self.print_setup(&snapshot.workers);
            self.update_trace(snapshot.files);
        }
        self.finish_trace(end.as_ref().ok());

        let _ = stop.send(true);
        let wind_down = async {
            if let Some(workers) = workers {
                let _ = workers.await;
            }
            if self.setup.method.is_some() {
                // A stopping worker sends its methods' logs last.
                let _ = timeout(LOGS_TIMEOUT, until_written(&server.events, self.spec.run)).await;
            }
            server.stop().await
        };
        let is_stored = tokio::select! {
            is_stored = wind_down => is_stored,
            // Results that are not stored yet were never acknowledged, so they will be recomputed.
            () = interrupts.next() => false,
        };

        match end {
            Ok(RunEnd::Done(summary)) => {
                let code = self.done(&summary, self.copy_summary(&copy))?;
                self.record(Some(&summary))?;
                Ok(code)
            }
            Ok(RunEnd::Paused(summary)) => {
                let figures = self.print_end(&summary, self.copy_summary(&copy));
                let code = self.explain_pause(&summary, figures.errors);
                self.record(Some(&summary))?;
                Ok(code)
            }
            Ok(RunEnd::Interrupted) => Ok(self.interrupted(is_stored)),
            Err(error) => {
                let hint = Hint(format!("resume the run with `{}`", self.resume));
                messages::print(kept(hint.to_string()));
                Err(error)
            }
        }
    }

    fn update_trace(&mut self, files: Option<FileRecords>) {
        if let Some((trace, files)) = self.trace.as_mut().zip(files) {
            trace.update(files);
        }
    }

    fn finish_trace(&mut self, end: Option<&RunEnd>) {
        let Some(mut trace) = self.trace.take() else {
            return;
        };
        if let Some(RunEnd::Done(summary) | RunEnd::Paused(summary)) = end {
            let sessions = summary.problems.iter().map(|sample| sample.events.as_slice());
            trace.update(FileRecords::find(sessions));
        }
        trace.finish();
    }

    fn local_workers(&mut self, socket: PathBuf, data_dir: PathBuf, blobs: PathBuf) -> LocalWorkers {
        let capacity = self.printer.capacity;
        let generates = self.setup.stages != Stages::Judge;
        let judges = deferred::needs_sandbox(self.setup.stages, &self.spec.session);

        // True when running the bundled problems with their reference solutions. Programs from another machine are
        // never trusted.
        let programs_are_ours = generates
            && self.spec.data_set.path == BUNDLED
            && self.spec.session.model == REFERENCE_MODEL
            && self.spec.session.external.is_none();

        LocalWorkers {
            socket,
            data_dir,
            blobs,
            generation_slots: if generates { capacity.generation_slots } else { 0 },
            evaluation_slots: if judges { capacity.evaluation_slots } else { 0 },
            core_locks: self.run.core_locks().map(Path::to_owned),
            languages: languages_of(&self.spec),
            python: self.setup.python.installation.clone(),
            isolation: IsolationFlags {
                programs_are_ours,
                ..self.run.isolation()
            },
            servers: self.setup.servers.clone(),
            endpoints: self.run.endpoints(),
            checkpoint: observed::checkpoint_for_cache(self.run, &self.spec),
            method: self.setup.method.clone(),
            shares_terminal: self.shares_terminal,
            stderr: self.printer.pipe_for_children(),
        }
    }

    /// Keeps an external method to the source that it had when the command began.
    async fn choose_source(&self, events: &DriverHandle) -> anyhow::Result<()> {
        let Some(method) = &self.setup.method else {
            return Ok(());
        };

        // With `--resume`, the method was not known yet.
        let known = self.run.machine().method_source.as_deref().cloned();
        let mut snapshot = known.unwrap_or_else(|| method_edits::snapshot(method));
        snapshot.outputs = file_history::around_run(self.run_dir.path()).outputs_for(&method.id.name);
        let blob = self
            .blobs
            .put(&snapshot.to_bytes())
            .context("store the hashes of the method's files")?;

        let ticket = SourceSnapshot::ticket(blob);
        events.send(Event::SourceHashed { blob }).await;
        events
            .send(Event::SourceChosen {
                run: self.spec.run,
                ticket,
            })
            .await;
        Ok(())
    }

    /// Prints the line about the interpreter and the sandbox, once the evaluation worker has joined.
    fn print_setup(&mut self, workers: &[WorkerView]) {
        let texts = self.printer.texts();
        if let Some(setup) = workers
            .iter()
            .find_map(|worker| messages::setup_of(worker, texts))
            && std::mem::take(&mut self.owes_setup)
        {
            messages::print_once(
                setup.clone(),
                Message::from(setup).with_kind(MessageKind::Routine),
            );
        }
    }

    fn blocked(&mut self, reason: StallReason) {
        // Sanitize the reason, which contains text from endpoints and workers.
        let why = one_line(&reason.to_string(), MESSAGE_CHARS_MAX);
        if reason.is_pause() {
            // If no programs are left to judge, the run is about to end, and the reason will be printed then.
            let counts = self.printer.counts();
            if counts.generated > counts.settled && self.setup.stages != Stages::Generate {
                self.is_blocked = true;
                self.printer.print_line(Message::warning(format!(
                    "{why}; finished programs are still judged"
                )));
            }
            self.no_model = Some(reason);
            return;
        }

        // The run starts its own workers, and warns separately if one exits.
        let hint = stuck_hint(&reason, self.setup.servers.as_slice(), &self.resume);
        if let StallReason::NoWorker { role } = reason {
            let activity = activity(role);
            let note = Diagnostic::new(format!(
                "note: waiting for the {activity} worker to start, which takes longer on a busy host"
            ));
            self.printer.print_line(kept(note.hint(hint).to_string()));
        } else {
            self.is_blocked = true;
            self.printer.print_line(
                Message::warning(format!("the run is blocked: {why}"))
                    .hint(hint)
                    .with_kind(MessageKind::State),
            );
        }
    }
}

impl<W: Write> ServerObserver for ForegroundRun<'_, W> {
    type Polled = RunSnapshot;
    type RunEnd = RunEnd;

    fn poll_interval(&self) -> Duration {
        match self.stopping {
            InterruptState::No if !self.owes_setup => {
                COUNT_EVERY.max(COUNT_EVERY_PER_SAMPLE.mul_f64(self.spec.problems.len() as f64))
            }
            InterruptState::No | InterruptState::Requested | InterruptState::Announced => {
                WAITING_POLL_INTERVAL
            }
        }
    }

    fn poll(&mut self, events: DriverHandle) -> JoinHandle<Option<Self::Polled>> {
        let must_stop = self.run.share().is_some_and(|share| share.machine.is_stopping());
        if must_stop && self.stopping == InterruptState::No {
            self.stopping = InterruptState::Requested;
        }

        let run = self.spec.run;
        let stopping = self.stopping;
        let is_traced = self.trace.is_some();

        tokio::spawn(async move {
            if stopping == InterruptState::Requested {
                events.send(Event::StopRequested { run }).await;
            }

            let polled = events.query(move |core, now| {
                let awaited = (stopping != InterruptState::No).then(|| core.answers_awaited(run));
                RunSnapshot {
                    view: core.run_view(now, run),
                    awaited,
                    workers: core.worker_views(now),
                    files: if is_traced { core.file_records(run) } else { None },
                }
            });
            polled.await
        })
    }

    fn on_poll(&mut self, snapshot: RunSnapshot) -> Option<RunEnd> {
        self.print_setup(&snapshot.workers);
        self.update_trace(snapshot.files);
        if let Some(view) = snapshot.view {
            self.printer.reported = ProgressCounts::from(&view);
            self.printer.update_bars();
        }

        let awaited = snapshot.awaited?;
        if awaited == 0 {
            return Some(RunEnd::Interrupted);
        }

        let before = std::mem::replace(&mut self.stopping, InterruptState::Announced);
        if before == InterruptState::Requested {
            let answers = counted(awaited, "answer");
            let text = format!(
                "stopping: waiting for {answers} from the model; press Ctrl-C again to stop now \
                 and pay again later"
            );
            self.printer
                .print_at_once(kept(text).with_kind(MessageKind::State));
        }
        None
    }

    fn on_progress(&mut self, run: RunId, progress: ProgressEvent) -> Option<RunEnd> {
        if run != self.spec.run {
            return None;
        }

        let printer = &mut self.printer;
        match progress {
            ProgressEvent::GenerationStarted { .. }
            | ProgressEvent::GenerationEnded { .. }
            | ProgressEvent::GenerationDone { .. }
            | ProgressEvent::Judged { .. } => printer.print(&progress),
            ProgressEvent::AllJudged(summary) => {
                printer.results(
                    &summary.times,
                    &RunStatistics::with_reports(&summary, &self.blobs),
                );
                printer.print_line("note: still judging the programs of individual rounds");
            }
            ProgressEvent::Retried { index, job, reason } => {
                let name = printer.name(index).unwrap_or_default();
                let reason = one_line(&reason, MESSAGE_CHARS_MAX);
                let note = Message::from(format!("note: retrying {job} of {name}: {reason}"));
                printer.print_line(note.with_kind(MessageKind::Topic(format!("retry: {reason}"))));
            }
            ProgressEvent::Stuck(reasons) if reasons.is_empty() => {
                if std::mem::take(&mut self.is_blocked) {
                    printer.print_line(
                        Message::from("note: the run is no longer blocked").with_kind(MessageKind::State),
                    );
                }
            }
            ProgressEvent::Stuck(reasons) => reasons.into_iter().for_each(|reason| self.blocked(reason)),
            ProgressEvent::Warning(warning) => {
                printer.print_line(printer.warning(&warning, REASON_MAX_BYTES));
            }
            ProgressEvent::Notice(notice) => printer.print_line(printer.note(&notice, MESSAGE_CHARS_MAX)),
            ProgressEvent::Started { .. } => {}
            ProgressEvent::Paused(summary) => return Some(RunEnd::Paused(summary)),
            ProgressEvent::Drained => return Some(RunEnd::Interrupted),
            ProgressEvent::Done(summary) => return Some(RunEnd::Done(summary)),
        }

        self.printer.update_bars();
        None
    }

    fn on_signal(&mut self) -> Option<RunEnd> {
        self.stopping = InterruptState::Requested;
        std::mem::replace(&mut self.has_signal, true).then_some(RunEnd::Interrupted)
    }

    fn on_failure_warning(&mut self, _: RunId, warning: &EarlyFailures) {
        if let Some(warning) = self.printer.unless_warned(&warning.text, &warning.topic) {
            self.printer.print_line(warning);
        }
    }

    fn subject(&self, _: RunId) -> String {
        "the run".to_owned()
    }

    fn print(&self, line: impl Into<Message>) {
        self.printer.print_line(line);
    }
}

/// Waits until the run directory has all files that the core has asked for.
async fn until_written(events: &DriverHandle, run: RunId) {
    while events.query(move |core, _| core.has_written_files(run)).await == Some(false) {
        tokio::time::sleep(WRITTEN_POLL_INTERVAL).await;
    }
}

/// Returns the name of the first problem whose program failed a test.
fn first_failed(summary: &RunSummary) -> Option<&str> {
    let mut problems = summary.spec.problems.iter().zip(&summary.problems);
    problems.find_map(|(spec, problem)| match &problem.outcome {
        ProblemOutcome::Judged { total, .. }
            if *total > 0 && !spec.lacks_interactor && !problem.outcome.is_pass() =>
        {
            Some(&*spec.name)
        }
        _ => None,
    })
}

/// Describes the state of an unfinished run, with the reason and a hint on how to continue it.
fn unfinished(state: &RunState, resume: &str) -> Option<(String, Option<String>)> {
    if *state == RunState::Complete {
        return None;
    }

    let text = one_line(&state_text(state), MESSAGE_CHARS_MAX);
    Some((text, retry_hint(state, resume)))
}

impl From<&RunView> for ProgressCounts {
    fn from(view: &RunView) -> Self {
        let passed = u64::from(view.passed_count);
        let failed = u64::from(view.failed_count);
        let errors = u64::from(view.error_count);

        Self {
            generated: view.generated_count.into(),
            settled: passed + failed + errors,
            passed,
            failed,
            errors,
            tokens: view.usage.total(),
            cost: view.cost,
            in_progress: view.in_progress,
            uneven_mean: view.uneven_mean,
            time_left: view.time_left,
        }
    }
}

/// Counts the work that a resumed run has already finished.
fn counts_of(spec: &RunSpec, state: &PersistentState) -> ProgressCounts {
    let done = |kind: JobKind| {
        let jobs = state.stored.jobs.iter().filter(|job| job.job.kind == kind);
        let outcomes = jobs.filter_map(|job| job.state.outcome());
        let settled = outcomes.filter(|outcome| !matches!(outcome, JobOutcome::Error(_)));
        settled.count() as u64
    };
    let generated = if spec.only_judges() {
        spec.problems.len() as u64
    } else {
        done(JobKind::Generate)
    };

    ProgressCounts {
        generated,
        settled: done(JobKind::Evaluate),
        ..ProgressCounts::default()
    }
}

/// Returns the languages of a run's programs and of its checker.
pub(super) fn languages_of(spec: &RunSpec) -> Vec<Language> {
    let checker = spec
        .comparators()
        .find_map(roundhouse_proto::Comparator::language);
    [spec.session.language].into_iter().chain(checker).collect()
}

/// Reports that loading has finished, and starts copying the console output to a log in the run directory.
pub(super) fn print_loaded(
    console: &mut RunConsole<impl Write>,
    spec: &RunSpec,
    run_dir: &RunDir,
) -> anyhow::Result<()> {
    console.loaded(spec.problem_count(), &run_dir.shown());
    let copied = console.copy_to(run_dir.path());
    copied.with_context(|| format!("write `{}`", console::LOG_FILE))
}

#[cfg(test)]
mod tests;
