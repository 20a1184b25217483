//! Performs overlapping runs, each on its own thread, and gives them the console in the order in which they started.

use std::collections::VecDeque;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::ExitCode;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Context as _;
use roundhouse_core::runs::load::RunLoad;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::method_writes::MethodWrites;
use super::overlap::{UsedResources, demand_of};
use super::planning::PlannedLocalRun;
use super::task::RunTask;
use crate::console::backlog::Backlog;
use crate::console::exit_code::{INCOMPLETE, INTERRUPTED};
use crate::console::messages::notice;
use crate::console::signals::{ShutdownSignals, was_signalled};
use crate::console::verbosity;
use crate::execute::local::sharing::allocation::{Allocation, RunPhase};
use crate::execute::local::sharing::server_news::ServerNews;
use crate::execute::local::sharing::{RunShare, SharedMachine};

/// How often a wait for a run checks whether the user has interrupted.
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A run's thread gets the usual stack of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// The runs that have started, and whose end the driver has yet to learn.
pub(super) struct OpenRuns {
    pub(super) machine: SharedMachine,
    /// In the order of their turns.
    runs: VecDeque<OpenRun>,
    changes: watch::Receiver<Allocation>,
    /// Keeps a signal from ending the process while output is held.
    _signals: ShutdownSignals,
    runtime: Runtime,
    _core_locks: TempDir,
}

struct OpenRun {
    resources: UsedResources,
    share: RunShare,
    /// Set until its turn comes.
    backlog: Option<Backlog>,
    /// An error if the run could not be started.
    thread: anyhow::Result<JoinHandle<anyhow::Result<ExitCode>>>,
}

/// When a run gets the console.
#[derive(Clone, Copy)]
pub(super) enum Turn {
    Now,
    AfterOpenRuns,
}

impl OpenRuns {
    /// Fails if the judges could not share the cores.
    pub(super) fn new(allocation: Allocation) -> anyhow::Result<Self> {
        let core_locks = TempDir::with_prefix("roundhouse-cores.")?;
        // This only finds out whether the file system has locks.
        File::open(core_locks.path())?.try_lock()?;

        let runtime = Builder::new_current_thread().enable_all().build()?;
        let signals = runtime.block_on(async { ShutdownSignals::listen() })?;

        let (allocation, changes) = watch::channel(allocation);
        Ok(Self {
            machine: SharedMachine {
                allocation,
                core_locks: core_locks.path().to_owned(),
                stop: CancellationToken::new(),
                server_news: ServerNews::new(),
            },
            runs: VecDeque::new(),
            changes,
            _signals: signals,
            runtime,
            _core_locks: core_locks,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns the share of a run, if it is one of these.
    pub(super) fn share_of(&self, run: &PlannedLocalRun) -> Option<&RunShare> {
        let found = self
            .runs
            .iter()
            .find(|open| open.resources.name == run.step.run.name);
        found.map(|open| &open.share)
    }

    pub(super) fn has_room_for(&self, next: &PlannedLocalRun, writes: &MethodWrites) -> bool {
        let has_room = self.machine.allocation.borrow().has_room_for(&demand_of(next));
        let holds_up = |open: &OpenRun| open.resources.holds_up(next, open.share.load(), writes);

        has_room && !self.machine.is_stopping() && !self.runs.iter().any(holds_up)
    }

    /// Starts the task that `prepare` makes. An error is returned when the run is followed.
    pub(super) fn start(
        &mut self,
        run: &PlannedLocalRun,
        turn: Turn,
        prepare: impl FnOnce(RunShare) -> anyhow::Result<RunTask>,
    ) {
        let held_count = self.runs.iter().filter(|open| open.backlog.is_some()).count();
        let (position, backlog) = match turn {
            Turn::Now => (0, None),
            Turn::AfterOpenRuns => (
                self.runs.len(),
                Some(Backlog::new(verbosity::later_place(held_count + 1))),
            ),
        };

        let share = self.machine.open(demand_of(run));
        let thread = prepare(share.clone()).and_then(|task| spawn(task, share.clone(), backlog.clone()));
        if thread.is_err() {
            share.set_phase(RunPhase::Failed);
        }

        let open = OpenRun {
            resources: UsedResources::new(run),
            share,
            backlog,
            thread,
        };
        self.runs.insert(position, open);
    }

    /// Forgets the first run if it has failed before its turn, so that it is started again. The cause may have been an
    /// earlier run, which kept the server or the host busy.
    pub(super) fn forget_early_failure(&mut self) {
        if !self.machine.is_stopping() {
            self.runs
                .pop_front_if(|first| first.backlog.is_some() && first.share.phase() == RunPhase::Failed);
        }
    }

    /// Gives the first run the console. Returns its exit code if it has stopped, and otherwise waits for a change in any run.
    pub(super) fn follow_first(&mut self) -> anyhow::Result<Option<ExitCode>> {
        loop {
            let phase = self.runs[0].share.phase();
            let has_begun = self.runs[0].share.load() != RunLoad::default();

            // Checks may take minutes, so their thread is left to end with the process. They fail if the terminal's Ctrl-C
            // has also ended a program that they had started.
            let is_cut_short = match phase {
                RunPhase::Preparing => self.machine.is_stopping(),
                RunPhase::Failed => was_signalled() && !has_begun,
                RunPhase::Active | RunPhase::Unfinished | RunPhase::Closed => false,
            };
            if is_cut_short {
                notice!("interrupted while `{}` was starting", self.runs[0].resources.name);
                self.runs.pop_front();
                return Ok(Some(INTERRUPTED.into()));
            }

            if let Some(backlog) = self.runs[0].backlog.take() {
                backlog.release();
            }
            if !matches!(phase, RunPhase::Preparing | RunPhase::Active) {
                return self.close_first().map(Some);
            }

            let change = async { timeout(SIGNAL_POLL_INTERVAL, self.changes.changed()).await };
            if self.runtime.block_on(change).is_ok() {
                return Ok(None);
            }
        }
    }

    fn close_first(&mut self) -> anyhow::Result<ExitCode> {
        let first = self.runs.pop_front().expect("a run is being followed");
        first.share.set_phase(RunPhase::Closed);
        first.thread?.join().unwrap_or_else(|panic| resume_unwind(panic))
    }
}

fn spawn(
    task: RunTask,
    share: RunShare,
    backlog: Option<Backlog>,
) -> anyhow::Result<JoinHandle<anyhow::Result<ExitCode>>> {
    let perform = move || {
        if let Some(backlog) = backlog {
            backlog.attach();
        }

        // The command would wait for ever for a run that kept its phase after a panic.
        let outcome = catch_unwind(AssertUnwindSafe(|| task.perform()));
        share.set_phase(match outcome {
            Ok(Ok(code)) if code == INCOMPLETE.into() => RunPhase::Unfinished,
            Ok(Ok(_)) => RunPhase::Closed,
            Ok(Err(_)) | Err(_) => RunPhase::Failed,
        });
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    };

    thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(perform)
        .context("start a thread for the run")
}
