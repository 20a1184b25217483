//! Events: everything that can happen to the coordinator. Each is handled completely before the next.
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use roundhouse_proto::check::CheckQuestion;
use roundhouse_proto::link::{Hello, WorkerMsg};
use roundhouse_proto::{CancelCause, Digest, RunId, WorkerId};

use crate::limits::pricing::{RunBudget, Spending};
use crate::owner::Owner;
use crate::record::{PendingFile, StoredRecords, UserPause};
use crate::run::{CallLimits, RunSpec};
use crate::workers::checks::CheckId;

/// Identifies one connection from a worker. A worker that reconnects gets a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

impl fmt::Display for LinkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An input to the coordinator's state machine.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "most events are messages, and a box would cost each an allocation"
)]
pub enum Event {
    /// A client submitted a run. Submitting a known run again changes nothing.
    Submitted {
        spec: Arc<RunSpec>,
        spec_blob: Digest,
        owner: Option<Owner>,
    },
    /// A repeated command has chosen this run, at the given time of its client.
    Repeated { run: RunId, unix_us: i64 },
    /// This blob has a new snapshot of some method's source, to which a command may refer by its ticket.
    SourceHashed { blob: Digest },
    /// A command continues a run with this snapshot. Its planner has checked that no stored sample has read anything else.
    SourceChosen { run: RunId, ticket: Digest },
    /// A command sets the budget of a run's experiment. Ignored unless the caller may change all of that experiment's runs.
    SharedBudgetRequested {
        run: RunId,
        budget: RunBudget,
        caller: Option<Owner>,
    },
    /// A held run may start. `spec` is not held, and has whatever could only be known now. Ignored for any other run.
    HoldEnded { spec: Arc<RunSpec>, spec_blob: Digest },
    /// No driver is working towards the release of these held runs, but one is for each of the others.
    HoldsReviewed { unattended: Vec<RunId> },
    /// There is a new value for [`crate::record::RunRecord::comparisons`].
    ComparisonsChanged {
        run: RunId,
        blob: Option<Digest>,
        /// The new value of [`crate::comparison::stopped_runs`] for all comparisons.
        stopped_runs: BTreeSet<RunId>,
    },
    /// The user retries a run: problems that ended with an infrastructure error are attempted again. A run that was
    /// stopping continues, and a cancelled run is reopened.
    RetryRequested { run: RunId },
    /// The user cancels a run. Finished problems keep their results, and the others are not run. Ignored if the run is
    /// over.
    CancelRequested {
        run: RunId,
        reason: String,
        cause: CancelCause,
    },
    /// The user pauses a run. Leased jobs finish, as do the tests that running sessions wait for, but nothing else
    /// starts. Ignored if the run is over or already paused by a user.
    PauseRequested { run: RunId, pause: UserPause },
    /// The user resumes a run that a user paused.
    ResumeRequested { run: RunId },
    /// The user changes the priority of a run.
    PriorityRequested {
        run: RunId,
        /// Runs with a higher priority are scheduled first. Clamped to the range of
        /// [`crate::record::RunRecord::priority`].
        priority: i8,
    },
    /// The user changes the budget of a run.
    BudgetRequested {
        run: RunId,
        /// The new total budget, including the amount already spent.
        budget: RunBudget,
    },
    /// These servers have just sent tokens to the run of another coordinator. See [`crate::Coordinator::active_servers`].
    ServersHeard { servers: Vec<u64> },
    /// The user changes the rate limits of a run. A limit that is not given stays as it is.
    LimitsRequested { run: RunId, limits: CallLimits },
    /// The run shares its slots with the runs of other coordinators, and starts no session while it holds this many.
    /// The limit is not stored.
    SessionsLimited { run: RunId, sessions_max: usize },
    /// The run shares its budget with the runs of other coordinators, whose calls have reserved this much of it. The
    /// amount is not stored.
    ReservedElsewhere { run: RunId, reserved: Spending },
    /// One of those runs has an answer of this many tokens that has exceeded its limit. That is not stored either.
    OverlongAnswerElsewhere { run: RunId, tokens: u64 },
    /// The operator drains a worker, which then gets no new jobs and exits once it is idle. The request stays in the
    /// store until the worker sends its goodbye message. Ignored for an unknown worker.
    DrainRequested {
        worker: WorkerId,
        /// How long the worker may keep its jobs from now on. This replaces an earlier deadline, and is not stored.
        deadline_ms: Option<u64>,
    },
    /// The operator declares a worker dead. Its jobs are reassigned immediately.
    RemovalRequested { worker: WorkerId },
    /// The operator cancels the request to drain a worker.
    UndrainRequested { worker: WorkerId },
    /// The user deletes a run and everything stored for it. This also works for a run that could not be loaded at
    /// startup. Ignored for a run that is still in progress.
    DeleteRequested { run: RunId },
    /// The user wants a run only to generate. It is suspended once its sessions have ended. Ignored if it is over.
    JudgingDeferred { run: RunId },
    /// The user stops a run: leased jobs finish, nothing new starts.
    StopRequested { run: RunId },
    /// A client begins a check, or still waits for it. A known check keeps its question.
    CheckRequested {
        id: CheckId,
        question: CheckQuestion,
        limits: CallLimits,
    },
    /// A worker connected, and the protocol version has been negotiated.
    Joined { link: LinkId, hello: Box<Hello> },
    /// A worker that has joined sent a message.
    Received { link: LinkId, msg: WorkerMsg },
    /// A link closed without a goodbye message.
    LinkLost { link: LinkId },
    /// A run's directory was missing, so all its files are lost.
    FilesMissing { run: RunId },
    /// Files were written to the run directory.
    FileWritten(PendingFile),
    /// The whole specification, the jobs and the sessions of a finished run were read. Ignored if they are in memory.
    SamplesLoaded {
        spec: Arc<RunSpec>,
        stored: StoredRecords,
    },
    /// No request needs a run's samples, so they may leave memory. Ignored unless the run is still among
    /// [`crate::Coordinator::releasable_runs`].
    ReleaseRequested { run: RunId },
    /// The sessions that runs have copied from their sources so far are durable.
    CopiesStored,
    /// Time has passed.
    Ticked,
}
