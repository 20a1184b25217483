//! The effects of an event: writes and commands. The writes are stored in one batch, and the commands are executed in
//! order once the writes are durable. Only commands that are safe to repeat may be executed earlier
//! ([`Effects::take_without_durability`]).
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

use std::collections::BTreeSet;
use std::sync::Arc;

use roundhouse_proto::link::CoordMsg;
use roundhouse_proto::{Failure, GenerationOutcome, Notice, Payload, Role, RunId, SessionEvent};

use crate::event::LinkId;
use crate::record::{PendingFile, StoreWrite};
use crate::run::RunSpec;
use crate::views::status::StallReason;
use crate::views::summary::{RunSummary, TestRunSummary};

/// The effects of one event.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    /// The writes to store in one batch.
    pub writes: Vec<StoreWrite>,
    /// The commands to execute in order once the writes are durable.
    pub commands: Vec<Command>,
}

impl Effects {
    /// Removes and returns the messages that may be sent before the writes are durable: evaluation jobs and responses
    /// to call requests. If the writes are lost, evaluations run again, which costs only time. Sessions are only sent
    /// once the writes are durable, because their calls cost money. `is_blocked` returns whether an earlier command
    /// must be sent on a link first (see [`link_blocked_by`]).
    pub fn take_without_durability(
        &mut self,
        is_blocked: impl Fn(LinkId) -> bool,
    ) -> Vec<(LinkId, CoordMsg)> {
        let mut early = Vec::new();
        let mut rest = Vec::new();
        let mut blocked = BTreeSet::new();

        for command in std::mem::take(&mut self.commands) {
            match command {
                Command::Send { link, msg }
                    if !blocked.contains(&link) && is_repeatable(&msg) && !is_blocked(link) =>
                {
                    early.push((link, msg));
                }
                command => {
                    blocked.extend(link_blocked_by(&command));
                    rest.push(command);
                }
            }
        }

        self.commands = rest;
        early
    }

    pub(crate) fn write(&mut self, write: StoreWrite) {
        self.writes.push(write);
    }

    pub(crate) fn send(&mut self, link: LinkId, msg: CoordMsg) {
        self.commands.push(Command::Send { link, msg });
    }

    pub(crate) fn close(&mut self, link: LinkId) {
        self.commands.push(Command::Close { link });
    }

    pub(crate) fn notify(&mut self, run: RunId, progress: ProgressEvent) {
        self.commands.push(Command::Notify { run, progress });
    }
}

fn is_repeatable(msg: &CoordMsg) -> bool {
    match msg {
        CoordMsg::Jobs(grants) => grants.iter().all(|grant| grant.work.role() == Role::Eval),
        CoordMsg::CallAllowed { .. }
        | CoordMsg::CallRefused { .. }
        | CoordMsg::Probe { .. }
        | CoordMsg::Abandon { .. } => true,
        _ => false,
    }
}

/// Returns the link, if any, on which no further evaluation job may be sent until this command has been sent. This
/// applies to commands that change which jobs a worker holds or how many it may run.
pub fn link_blocked_by(command: &Command) -> Option<LinkId> {
    match command {
        Command::Send {
            msg:
                CoordMsg::Ack { .. }
                | CoordMsg::Pong { .. }
                | CoordMsg::TestReport { .. }
                | CoordMsg::Jobs(_)
                | CoordMsg::CallAllowed { .. }
                | CoordMsg::CallRefused { .. }
                | CoordMsg::Probe { .. }
                | CoordMsg::Abandon { .. },
            ..
        }
        | Command::WriteFiles(_)
        | Command::ForgetRun { .. }
        | Command::Notify { .. } => None,
        Command::Send { link, .. } | Command::Close { link } => Some(*link),
    }
}

/// An action outside the core.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Send a message to a worker.
    Send { link: LinkId, msg: CoordMsg },
    /// Close a link.
    Close { link: LinkId },
    /// Write files to the run directory, then report [`crate::Event::FileWritten`].
    WriteFiles(Box<RunFiles>),
    /// Remove the files of a deleted run.
    ForgetRun { run: RunId },
    /// Report the progress of a run.
    Notify { run: RunId, progress: ProgressEvent },
}

/// Files to write to the run directory, with all the data needed to build them.
#[derive(Clone, Debug, PartialEq)]
pub enum RunFiles {
    /// The statements of all problems, and the programs that were supplied ready-made.
    Statements { spec: Arc<RunSpec> },
    /// The directory of one round of a built-in method.
    Round {
        spec: Arc<RunSpec>,
        problem: u32,
        /// The zero-based round number.
        round: u32,
        /// The program as the coder wrote it.
        code: Payload,
        /// The test report, in the form that the coder receives.
        report: Payload,
        /// The tester's answer.
        tests_raw: Payload,
    },
    /// The directory of one round of an external method, whose report is derived from the session so far.
    MethodRound {
        spec: Arc<RunSpec>,
        problem: u32,
        /// The zero-based round number.
        round: u32,
        events: Vec<SessionEvent>,
        test_runs: Vec<TestRunSummary>,
    },
    /// The files of a problem's session.
    Session {
        spec: Arc<RunSpec>,
        problem: u32,
        events: Vec<SessionEvent>,
        /// Empty for a built-in method, whose events have its test reports.
        test_runs: Vec<TestRunSummary>,
        /// `None` if the session is open, and its external method was interrupted.
        outcome: Option<Result<GenerationOutcome, Failure>>,
    },
    /// The reports of the whole run.
    Reports { summary: RunSummary },
}

impl RunFiles {
    /// Returns the record that marks these files as pending.
    pub fn pending(&self) -> PendingFile {
        match self {
            Self::Statements { spec } => PendingFile::Statements { run: spec.run },
            Self::Round {
                spec, problem, round, ..
            }
            | Self::MethodRound {
                spec, problem, round, ..
            } => PendingFile::Round {
                run: spec.run,
                problem: *problem,
                round: *round,
            },
            Self::Session { spec, problem, .. } => PendingFile::Session {
                run: spec.run,
                problem: *problem,
            },
            Self::Reports { summary } => PendingFile::Reports {
                run: summary.spec.run,
            },
        }
    }
}

/// Progress of a run, for display. `index` is the problem's 1-based index in the run.
#[derive(Clone, Debug, PartialEq)]
pub enum ProgressEvent {
    /// A session was assigned for the first time since its creation or the last retry by the user.
    GenerationStarted { index: u32 },
    /// A session ended.
    GenerationEnded {
        index: u32,
        /// Whether the session produced a program, or why it failed.
        program: Result<bool, Failure>,
    },
    /// Every session has ended.
    GenerationDone {
        /// When generation ended, in milliseconds of the run's active time.
        generation_ms: u64,
    },
    /// A problem has reached its final outcome.
    Judged { index: u32 },
    /// Every problem has its final outcome. Programs from individual rounds may still be awaiting evaluation, but they
    /// do not affect these results. Reported again after every coordinator restart.
    AllJudged(Box<RunSummary>),
    /// A job lost its worker or failed with an infrastructure error, and is waiting for another attempt.
    Retried { index: u32, job: String, reason: String },
    /// The run's first job was assigned. The fields describe the size of the worker fleet. Reported again after every
    /// coordinator restart.
    Started {
        generation_slots: u32,
        evaluation_slots: u32,
        cores: u32,
    },
    /// The reasons why the run cannot make progress. An empty list means that the run has recovered. Reported once the
    /// stall has lasted for [`crate::CoordinatorTimeouts::waiting_ms`], and whenever the reasons change.
    Stuck(Vec<StallReason>),
    /// A message to show once.
    Notice(Notice),
    /// A warning to show once.
    Warning(Notice),
    /// The run is suspended, and reports on its partial results have been written.
    Paused(Box<RunSummary>),
    /// A stopping run has no leased jobs left.
    Drained,
    /// The run has finished or was cancelled, and its reports have been written.
    Done(Box<RunSummary>),
}
