//! Monitors a running coordinator: prints worker changes and run progress, and decides when to exit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roundhouse_core::ProgressEvent;
use roundhouse_core::views::status::{PauseCause, RunState, RunView};
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::{Diagnostic, Hint};
use roundhouse_proto::wire::REASON_MAX_BYTES;
use roundhouse_results::sentences::Texts;
use roundhouse_runtime::access::CredentialRole;
use roundhouse_runtime::log::Message;
use roundhouse_server::comparisons::ComparisonStore;
use roundhouse_server::driver::DriverHandle;
use roundhouse_server::failure_watch::EarlyFailures;
use roundhouse_server::rpc::{RequestTracker, only_rounds_left, warning};
use roundhouse_server::{CoordinatorServer, CoordinatorUrl};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::SCREEN;
use super::fleet::KnownWorkers;
use super::overview::{ClusterOverview, introduction, progress_of};
use crate::console::messages::state_text;
use crate::console::warnings::{self, EarlyWarning};
use crate::observer::ServerObserver;
use roundhouse_results::analysis::figures::RunStatistics;
use roundhouse_results::writer::WriteErrors;
use roundhouse_storage::registry::RunRegistry;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};

/// The interval at which workers and runs are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum interval between a run's progress lines.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
/// How long clients must be idle before the coordinator exits, once all runs have finished. The delay lets clients
/// finish downloading results.
const QUIET: Duration = Duration::from_secs(2);
/// The maximum time to wait for clients to become idle.
const QUIET_WAIT_MAX: Duration = Duration::from_secs(60);
/// How often to remind the operator that an unwritable run directory is the only thing keeping the coordinator from
/// exiting.
const REMIND_EVERY: Duration = Duration::from_secs(60);

/// The reason why the coordinator exits.
pub(super) enum RunEnd {
    /// Every run is finished.
    Done {
        /// Whether every problem in every run has a verdict.
        is_complete: bool,
    },
    Stopped,
}

/// Watches a running coordinator.
pub(super) struct CoordinatorMonitor {
    url: CoordinatorUrl,
    registry: Arc<RunRegistry>,
    comparisons: Arc<ComparisonStore>,
    activity: RequestTracker,
    output_dir: PathBuf,
    exit_when_done: bool,
    /// The run described by the command-line flags.
    own_run: Option<RunId>,
    /// Whether that run has had its warning about early failures.
    early_warning: EarlyWarning,
    fleet: KnownWorkers,
    /// The output printed so far for each run.
    printed: BTreeMap<RunId, PrintedState>,
    /// Whether the first poll has happened. That poll announces the runs that existed before this process started.
    has_polled: bool,
    /// When all runs were first seen to be finished, or `None` while any run is unfinished.
    done_since: Option<Instant>,
    /// Run directories that cannot be written at the moment.
    unwritten: watch::Receiver<WriteErrors>,
    reminded: Option<Instant>,
}

#[derive(Default)]
struct PrintedState {
    is_introduced: bool,
    /// The last progress line, and when it was printed.
    progress: Option<(Instant, String)>,
    retried: Option<RetriedJobs>,
}

/// The jobs of a run that were retried since the last update.
#[derive(Default)]
struct RetriedJobs {
    count: u32,
    /// One of the jobs, with the reason for its retry.
    example: String,
}

impl ServerObserver for CoordinatorMonitor {
    type Polled = ClusterOverview;
    type RunEnd = RunEnd;

    fn poll_interval(&self) -> Duration {
        POLL_INTERVAL
    }

    fn poll(&mut self, events: DriverHandle) -> JoinHandle<Option<ClusterOverview>> {
        tokio::spawn(ClusterOverview::read(events, Arc::clone(&self.comparisons)))
    }

    fn on_poll(&mut self, overview: ClusterOverview) -> Option<RunEnd> {
        self.update(&overview, Instant::now())
    }

    fn on_progress(&mut self, run: RunId, progress: ProgressEvent) -> Option<RunEnd> {
        let name = self.name(run);
        match progress {
            ProgressEvent::GenerationStarted { .. }
            | ProgressEvent::GenerationEnded { .. }
            | ProgressEvent::GenerationDone { .. }
            | ProgressEvent::Judged { .. }
            | ProgressEvent::Started { .. }
            | ProgressEvent::Drained => {}
            ProgressEvent::Retried { job, reason, .. } => {
                let printed = self.printed.entry(run).or_default();
                let retried = printed.retried.get_or_insert_default();
                retried.count += 1;
                retried.example = one_line(&format!("{job}: {reason}"), MESSAGE_CHARS_MAX);
            }
            ProgressEvent::Stuck(reasons) if reasons.is_empty() => {
                SCREEN.print_message(format!("run {name} is no longer blocked"));
            }
            ProgressEvent::Stuck(reasons) => {
                for reason in &reasons {
                    let why = warning(reason, &self.url);
                    SCREEN.print_message(Message::warning(format!("run {name} is blocked: {why}")));
                }
            }
            ProgressEvent::AllJudged(summary) => {
                let notice = only_rounds_left(&summary);
                SCREEN.print_message(format!("note: run {name}: {notice}"));
            }
            ProgressEvent::Warning(text) => {
                let text = one_line(&text.to_string(), REASON_MAX_BYTES);
                SCREEN.print_message(Message::warning(format!("run {name}: {text}")));
            }
            ProgressEvent::Notice(notice) => {
                let notice = one_line(&notice.to_string(), MESSAGE_CHARS_MAX);
                SCREEN.print_message(format!("note: run {name}: {notice}"));
            }
            ProgressEvent::Paused(summary) => {
                SCREEN.print_message(self.pause_message(run, &name, &summary.status));
            }
            ProgressEvent::Done(summary) => {
                if let Some(printed) = self.printed.get_mut(&run) {
                    printed.progress = None;
                    printed.retried = None;
                }
                self.done(run, &name, &summary);
            }
        }
        None
    }

    fn on_signal(&mut self) -> Option<RunEnd> {
        SCREEN.print_message("stopping");
        Some(RunEnd::Stopped)
    }

    fn on_failure_warning(&mut self, run: RunId, warning: &EarlyFailures) {
        if self.own_run == Some(run) {
            self.early_warning = EarlyWarning::Printed;
        }
        self.print(Message::warning(format!(
            "{}: {}",
            self.subject(run),
            warning.text
        )));
    }

    fn subject(&self, run: RunId) -> String {
        format!("run {}", self.name(run))
    }

    fn print(&self, line: impl Into<Message>) {
        SCREEN.print_message(line);
    }
}

impl CoordinatorMonitor {
    pub(super) fn new(
        server: &CoordinatorServer,
        url: CoordinatorUrl,
        output_dir: PathBuf,
        exit_when_done: bool,
        own_run: Option<RunId>,
    ) -> Self {
        Self {
            registry: Arc::clone(&server.registry),
            comparisons: Arc::clone(&server.comparisons),
            activity: server.activity.clone(),
            output_dir,
            url,
            exit_when_done,
            own_run,
            early_warning: EarlyWarning::Due,
            fleet: KnownWorkers::default(),
            printed: BTreeMap::new(),
            has_polled: false,
            done_since: None,
            unwritten: server.unwritten.clone(),
            reminded: None,
        }
    }

    /// Returns a run's name, which is the path of its directory relative to the output directory.
    fn name(&self, run: RunId) -> String {
        let Some(dir) = self.registry.dir_of(run) else {
            return run.to_string();
        };
        let name = dir.trim_prefix(&self.output_dir);
        one_line(&name.display().to_string(), NAME_CHARS_MAX)
    }

    fn pause_message(&self, run: RunId, name: &str, state: &RunState) -> Message {
        let why = one_line(state.reason(), MESSAGE_CHARS_MAX);
        let written = "the reports cover what has finished so far";

        match state {
            RunState::Paused {
                cause: PauseCause::User,
                ..
            } => Message::from(
                Diagnostic::new(format!("run {name} is paused {why}; {written}")).hint(format!(
                    "resume it with `coordinator resume {run} {}`",
                    self.url.flags(CredentialRole::Admin)
                )),
            ),
            _ => Message::warning(format!(
                "run {name} is paused: {why}; {written}, and it resumes automatically when \
                 this is fixed"
            )),
        }
    }

    fn done(&self, run: RunId, name: &str, summary: &RunSummary) {
        let figures = RunStatistics::compute(summary);
        let dir = self.registry.dir_of(run).unwrap_or_default();
        let score = match summary.spec.stage {
            Some(stage) => format!("stage {} of a baseline", stage.number),
            None => format!("Pass@1 {}", figures.pass_at_1().text(2)),
        };
        let outcome = format!(
            "{score}, in {}",
            one_line(&dir.display().to_string(), NAME_CHARS_MAX)
        );

        match why(&summary.status) {
            None => SCREEN.print_message(format!("run {name} is done: {outcome}")),
            Some(why) => {
                SCREEN.print_message(format!("run {name} is incomplete: {why}: {outcome}"));
                let hint = format!(
                    "retry the problems without a verdict with `coordinator retry {run} {}`",
                    self.url.flags(CredentialRole::Client)
                );
                SCREEN.print_message(Hint(hint).to_string());
            }
        }

        // Every other run has a client that prints its warnings.
        if self.own_run == Some(run) {
            let texts = Texts::for_language(summary.spec.lang);
            for message in warnings::saved(&summary.spec, &dir, self.early_warning, texts) {
                SCREEN.print_message(message);
            }
        }
    }

    /// Prints the changes since the previous poll. Returns the exit reason if nothing is left to do.
    fn update(&mut self, overview: &ClusterOverview, now: Instant) -> Option<RunEnd> {
        for line in self.fleet.changes(&overview.workers) {
            SCREEN.print_message(line);
        }
        for view in &overview.runs {
            self.print_run(view, now);
        }
        self.has_polled = true;

        // Do not print the introductory line for a finished run that is later retried.
        for run in &overview.known {
            self.printed.entry(*run).or_default().is_introduced = true;
        }
        // A deleted run may be submitted again.
        let known: BTreeSet<RunId> = overview.known.iter().copied().collect();
        self.printed.retain(|run, _| known.contains(run));

        // Do not exit before the run described by the flags is submitted, even if all other runs have finished.
        let has_own = self.own_run.is_none_or(|run| known.contains(&run));
        if !self.exit_when_done || !has_own || !overview.is_done() {
            self.done_since = None;
            self.remind(overview, now);
            return None;
        }

        let waited = now.duration_since(*self.done_since.get_or_insert(now));
        let is_quiet = self.activity.idle_for().is_some_and(|idle| idle >= QUIET);
        if !is_quiet && waited < QUIET_WAIT_MAX {
            return None;
        }

        let is_complete = overview.is_complete && self.unwritten.borrow().is_empty();
        Some(RunEnd::Done { is_complete })
    }

    /// Prints what is new about one run: its introduction, its progress and its retried jobs.
    fn print_run(&mut self, view: &RunView, now: Instant) {
        let name = self.name(view.run());
        let progress = progress_of(view);
        let printed = self.printed.entry(view.run()).or_default();

        if !printed.is_introduced {
            printed.is_introduced = true;
            if !view.state.is_over() {
                SCREEN.print_message(format!("run {name} {}", introduction(view, self.has_polled)));
            }
            printed.progress = Some((now, progress.clone()));
        }

        let is_due = printed.progress.as_ref().is_none_or(|(printed_at, last)| {
            now.duration_since(*printed_at) >= PROGRESS_EVERY && *last != progress
        });
        if is_due {
            SCREEN.print_message(format!("run {name}: {progress}"));
            printed.progress = Some((now, progress));
        }

        if let Some(RetriedJobs { count, example }) = printed.retried.take() {
            let line = match count {
                1 => format!("note: run {name}: retrying a job: {example}"),
                _ => format!("note: run {name}: retrying {count} jobs, such as {example}"),
            };
            SCREEN.print_message(line);
        }
    }

    /// Periodically lists the unwritable run directories that keep the coordinator from exiting.
    fn remind(&mut self, overview: &ClusterOverview, now: Instant) {
        let is_due = self
            .reminded
            .is_none_or(|last| now.duration_since(last) >= REMIND_EVERY);
        if !self.exit_when_done || overview.open_count() > 0 || !is_due {
            return;
        }

        for (run, reason) in self.unwritten.borrow().iter() {
            self.reminded = Some(now);
            let name = self.name(*run);
            let why = one_line(reason, MESSAGE_CHARS_MAX);
            SCREEN.print_message(Message::warning(format!(
                "all runs are finished, but files of run {name} cannot be written: {why}; the \
                 coordinator exits once they are written"
            )));
        }
    }
}

/// Returns the reason why a run is incomplete or cancelled, or `None` otherwise.
fn why(state: &RunState) -> Option<String> {
    match state {
        RunState::Active | RunState::Complete => None,
        RunState::Incomplete { reason, .. } => Some(one_line(reason, MESSAGE_CHARS_MAX)),
        RunState::Paused { .. } | RunState::Cancelled { .. } => {
            Some(one_line(&state_text(state), MESSAGE_CHARS_MAX))
        }
    }
}
