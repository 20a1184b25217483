//! Stored records: the writes that make an event's effects durable, and the state that is restored from them after a
//! restart.
//!
//! Each event produces one batch of writes. Records are small, because their large parts are stored as blobs. Each
//! record holds the complete value for its key, so applying a batch is idempotent.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use roundhouse_proto::{
    Audit, CancelCause, Digest, Failure, GenerationOutcome, JobId, LeaseId, Payload, RunId, SessionEvent,
    Usage, WorkerId, is_default, old_sentences,
};
use serde::{Deserialize, Serialize};

use crate::clock::WallTimestamp;
pub use crate::leases::history::{
    ENDED_MAX, EndedLease, LapsedLease, LeaseHistory, LostCalls, PartialAnswers,
};
use crate::limits::pricing::RunBudget;
use crate::owner::Owner;
use crate::run::{CallLimits, RunSpec};
pub use crate::runs::losses::LossRepeats;
use crate::views::tally::MeanShare;

/// A pause that a user requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserPause {
    /// The name given by the user who paused the run.
    pub by: String,
    /// The reason for the pause, or an empty string if none was given.
    pub reason: String,
}

impl fmt::Display for UserPause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.reason.as_str() {
            "" => write!(f, "by {}", self.by),
            reason => write!(f, "by {}: {reason}", self.by),
        }
    }
}

/// The cause of a cancellation, as a record has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredCancelCause {
    /// Releases 0.8 and 0.9 stored this for every cause except an edit.
    #[serde(rename = "other")]
    NoEdit,
    /// The cause itself.
    #[serde(untagged)]
    Known(CancelCause),
}

/// The stored record of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunRecord {
    /// The run's id.
    pub run: RunId,
    /// The digest of the blob that holds the [`crate::run::RunSpec`] as JSON.
    pub spec: Digest,
    /// When the first session was assigned, in milliseconds of the run's active time.
    pub first_grant_ms: Option<u64>,
    /// The peak number of available generation slots.
    pub generation_slots: u32,
    /// The peak number of available evaluation slots.
    pub evaluation_slots: u32,
    /// The peak number of CPU cores that the workers could use.
    pub cores: u32,
    /// When the run's last job reached its final outcome.
    pub finished: Option<WallTimestamp>,
    /// Why a user cancelled the run. Cleared when the run is retried.
    pub cancelled: Option<String>,
    /// The cause of that cancellation. Releases up to 0.7 stored none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancel_cause: Option<StoredCancelCause>,
    /// The endpoint that serves the run's calls, once one is chosen.
    pub endpoint: Option<String>,
    /// The implementation and minor version of the interpreter that judges all the run's programs, such as `CPython
    /// 3.11`. None until one is chosen, or if the run accepts any interpreter.
    pub interpreter: Option<String>,
    /// The run's priority, in `-100..=100`. Runs with a higher priority are scheduled first.
    pub priority: i8,
    /// Set while the run is paused by a user.
    pub pause: Option<UserPause>,
    /// The budget, if a user changed it after submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub budget: Option<RunBudget>,
    /// The call limits, if a user changed them after submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<CallLimits>,
    /// The latest reported decreases in the endpoint's concurrency limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rooms: Vec<WindowDecrease>,
    /// Whether the run was unfinished when the store went back to an earlier state, through a restore or a failover of
    /// the database. Calls made after that state are in no record.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_restored: bool,
    /// Whether the run's final programs wait to be judged on another machine.
    #[serde(default, skip_serializing_if = "is_default")]
    pub defers_judging: bool,
    /// Whether the run has yet to copy the sessions of [`crate::run::RunSpec::sources`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub awaits_source: bool,
    /// Says why the run has asked again for samples that its sources have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_again: Option<String>,
    /// Whether the run has the token limits of release 0.7 in spite of its specification, because releases 0.8 and 0.9
    /// let workers of 0.7 begin it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_former_limits: bool,
    /// Whether the answers have proved so long that the run continues only with a budget.
    #[serde(default, skip_serializing_if = "is_default")]
    pub needs_budget: bool,
    /// How often the run has repeated its lost samples.
    #[serde(default, skip_serializing_if = "is_default")]
    pub loss_repeats: LossRepeats,
    /// When a repeated command last chose this run of an external method.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeated_unix_us: Option<i64>,
    /// The blob that lists, as JSON, each [`crate::comparison::Comparison`] that is stored with this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparisons: Option<Digest>,
    /// The blobs that list the Python modules of the run's judges. Judges with the same modules share one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub library_lists: Vec<Digest>,
    /// Who submitted the run. None for `coordinator run`, for a run of an older release, and for a client that has
    /// neither a credential nor a user name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// The budget group of the earlier run that this run adds to. It replaces the group of this run's owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continued_group: Option<BudgetGroup>,
    /// The budget of the run's group. Every run of the group has a copy, so that any of them can be deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_budget: Option<SharedBudget>,
    /// The blob of the [`roundhouse_proto::method_files::SourceSnapshot`] to which the run's method must keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Digest>,
    /// The totals of a run that has ended. They may be outdated while the run has pending files. Early releases stored none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub totals: Option<Box<RunTotals>>,
}

/// What a run's status and budget need from its samples. No report is ever made from these numbers.
#[expect(missing_docs, reason = "`RunView` and `Spending` describe the fields")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunTotals {
    pub problems_n: usize,
    pub passed_n: u32,
    pub failed_n: u32,
    pub errors_n: u32,
    /// Releases up to 0.9 did not store this.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_errors_n: u32,
    /// Present only if the problems have different numbers of samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uneven_mean: Option<MeanShare>,
    /// The number of samples whose examples ended with an infrastructure error.
    #[serde(default)]
    pub examples_errors_n: u32,
    /// Whether the run's external method never reached the model, because the endpoint refused its requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shut_out: bool,
    pub generated_n: u32,
    pub usage: Usage,
    pub calls_n: u32,
    pub calls_unaccounted_n: u32,
    pub lost: LostCalls,
    #[serde(default, skip_serializing_if = "is_default")]
    pub broken: LostCalls,
    pub spent_tokens: u64,
    pub spent_micros: u64,
    /// The usage of each model that `spent_micros` leaves out. Older releases did not store it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unpriced: BTreeMap<String, Usage>,
    /// The tokens of the longest answer that has exceeded its limit, or 0. The other runs of the group reserve as many.
    #[serde(default, skip_serializing_if = "is_default")]
    pub overlong_tokens: u64,
    pub active_ms: u64,
    pub generation_ms: Option<u64>,
}

/// What the runs of a group store about their budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedBudget {
    /// The limit for all of the group's runs.
    pub limit: RunBudget,
    /// The tokens that its deleted runs have spent.
    pub deleted_tokens: u64,
    /// Their cost, in microdollars.
    pub deleted_micros: u64,
}

/// Identifies the runs that share a budget.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetGroup {
    /// The owner who began the experiment.
    pub owner: Option<Owner>,
    /// The experiment's name.
    pub name: String,
}

impl RunRecord {
    /// Whether the run is neither finished nor cancelled.
    pub fn is_open(&self) -> bool {
        self.finished.is_none() && self.cancelled.is_none()
    }

    /// Returns the cause and the reason of the run's cancellation, if it is cancelled.
    pub fn cancellation(&self) -> Option<(CancelCause, &str)> {
        let reason = self.cancelled.as_deref()?;
        let cause = match self.cancel_cause {
            Some(StoredCancelCause::Known(cause)) => cause,
            Some(StoredCancelCause::NoEdit) => old_sentences::cancel_cause_without_edit(reason),
            None => old_sentences::cancel_cause(reason),
        };
        Some((cause, reason))
    }

    /// Adds an entry to [`Self::rooms`], and drops the oldest ones that no longer fit.
    pub fn add_decrease(&mut self, decrease: WindowDecrease) {
        self.rooms.push(decrease);

        let name_bytes = |rooms: &[WindowDecrease]| rooms.iter().map(|room| room.model.len()).sum::<usize>();
        while self.rooms.len() > ROOMS_MAX || name_bytes(&self.rooms) > ROOM_NAMES_BYTES_MAX {
            self.rooms.remove(0);
        }
    }
}

/// The maximum number of entries in [`RunRecord::rooms`].
pub const ROOMS_MAX: usize = 32;
/// The most bytes that their models' names may have together. This bounds the size of a record.
const ROOM_NAMES_BYTES_MAX: usize = 2_048;

/// A reduction in the number of concurrent calls to an overloaded endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowDecrease {
    /// When the decrease happened, in milliseconds of the run's active time.
    pub at_ms: u64,
    /// The model that was called.
    pub model: String,
    /// The new fleet-wide limit on concurrent calls. It grows again with every response.
    pub calls: u32,
}

/// State of a stored job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoredState {
    /// Waiting for a worker.
    Queued,
    /// Assigned to a worker.
    Leased {
        /// The lease.
        lease: LeaseId,
        /// The worker that holds the lease.
        worker: WorkerId,
    },
    /// Finished with a final outcome.
    Settled(JobOutcome),
}

impl StoredState {
    /// Returns the outcome, if the job has finished.
    pub fn outcome(&self) -> Option<&JobOutcome> {
        match self {
            Self::Settled(outcome) => Some(outcome),
            Self::Queued | Self::Leased { .. } => None,
        }
    }
}

/// The final outcome of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobOutcome {
    /// A session ended.
    Generated(GenerationOutcome),
    /// A program was judged.
    Evaluated {
        /// The encoded [`roundhouse_proto::EvaluationReport`].
        report: Payload,
        /// The number of test cases that passed.
        passed: u32,
        /// The total number of test cases.
        total: u32,
        /// The result of the audit, which reruns some cases in a fresh interpreter.
        audit: Audit,
    },
    /// An infrastructure error: no verdict was possible.
    Error(Failure),
}

/// The maximum length of [`JobRecord::last_failure`] in characters. This bounds the size of a record.
pub const LAST_FAILURE_CHARS_MAX: usize = 200;

/// The most entries of [`RunRecord::library_lists`].
pub const LIBRARY_LISTS_MAX: usize = 8;

/// The maximum length of a worker's name in a record, in bytes. A host's name and a process id fit.
pub const WORKER_NAME_BYTES_MAX: usize = 100;

/// The stored record of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JobRecord {
    /// The job's id.
    pub job: JobId,
    /// How many times the job was assigned since its creation or the last retry by the user.
    pub attempts: u32,
    /// The number of attempts that count against the job, because they either failed or lost their worker after
    /// starting. The count is reset when a session makes progress.
    pub failed_attempts: u32,
    /// The program and test cases of an evaluation, or None for a session.
    pub subject: Option<EvaluationSubject>,
    /// How long the job has occupied worker slots, in milliseconds.
    pub busy_ms: u64,
    /// When the job finished or last changed, in milliseconds of the run's active time.
    pub at_ms: u64,
    /// The number of calls that may have been billed although no answer arrived. This includes the failed calls that
    /// the worker reports, plus one for each lease that ended while a call may have been in flight. A call is removed
    /// from the count if its worker resumes the session, or if its answer arrives late. Nothing is added when a worker
    /// hands a session back, since no call is in flight at that point. Calls to offline models are never billed, so
    /// they are not counted.
    pub calls_unaccounted: u32,
    /// The reason for the most recent failed attempt, truncated to [`LAST_FAILURE_CHARS_MAX`] characters.
    pub last_failure: Option<String>,
    /// The replica that the session uses or last used, if the run's endpoint has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
    /// The name of the worker on which a settled job ended. Local runs and releases up to 0.6 record none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_name: Option<String>,
    /// The job's state.
    pub state: StoredState,
    /// The history of the job's past leases.
    #[serde(default, skip_serializing_if = "is_default")]
    pub history: LeaseHistory,
}

/// The program and the test cases of an evaluation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EvaluationSubject {
    /// The program.
    pub program: Payload,
    /// The digest of the encoded test set.
    pub cases: Digest,
    /// The number of test cases.
    pub cases_n: u32,
}

/// The worker and attempt that delivered a model's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerOrigin {
    /// The worker that held the session.
    pub worker: WorkerId,
    /// The session's attempt number, starting at 1.
    pub attempt: u32,
    /// When the coordinator received the answer, in seconds since the Unix epoch. This is stored because prices can
    /// depend on the time of day. Absent in records from release 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered_unix_s: Option<i64>,
    /// Whether the answer was copied from the run's source, which has paid for it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_copied: bool,
    /// The run that made the call of a copied answer, even if it was copied several times. Older releases left this out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paid_by: Option<RunId>,
    /// The hash of the server's address or command, if the worker has announced one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<u64>,
    /// The hash of the model's files, if the worker has started the server and could read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<u64>,
}

impl AnswerOrigin {
    /// Attributes a copy in the run `spec` to that run's source, if no payer is stored. Older releases stored none, but
    /// had only one source.
    #[must_use]
    pub fn with_payer(mut self, spec: &RunSpec) -> Self {
        if self.is_copied && self.paid_by.is_none() {
            self.paid_by = spec.source.as_ref().map(|source| source.run);
        }
        self
    }
}

/// The stored record of a session event, numbered within its job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SessionRecord {
    /// The generation job.
    pub job: JobId,
    /// The event's sequence number, starting at 1.
    pub seq: u64,
    /// When the event happened, in milliseconds of the run's active time.
    pub at_ms: u64,
    /// The worker and attempt that delivered the event, if the event is a model's answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<AnswerOrigin>,
    /// The name of the worker, if the event [depends on its host](SessionEvent::depends_on_host). The session may end elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender: Option<String>,
    /// The event.
    pub event: SessionEvent,
}

/// Files that have not been written to the run directory yet. Their content is derived from the other records, so they
/// can be rewritten after a crash.
#[expect(missing_docs, reason = "the fields are what their names say")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PendingFile {
    /// The statements of all problems, and the programs that were supplied ready-made.
    Statements { run: RunId },
    /// The directory of one round.
    Round {
        run: RunId,
        problem: u32,
        /// The zero-based round number.
        round: u32,
    },
    /// The files of one session: its history, transcript and final program.
    Session { run: RunId, problem: u32 },
    /// The reports of the whole run.
    Reports { run: RunId },
}

impl PendingFile {
    /// Returns the run that these files belong to.
    pub fn run(&self) -> RunId {
        match *self {
            Self::Statements { run }
            | Self::Round { run, .. }
            | Self::Session { run, .. }
            | Self::Reports { run } => run,
        }
    }
}

/// One change to the store.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreWrite {
    /// Records how many times the coordinator has started.
    Epoch(u32),
    /// Records the store's version, so that older releases refuse to open it. The store itself makes this write.
    Schema(u32),
    /// Inserts or replaces a run.
    Run(RunRecord),
    /// Inserts or replaces a job.
    Job(JobRecord),
    /// Appends a session event.
    Session(SessionRecord),
    /// Marks files as pending.
    Pending(PendingFile),
    /// Marks files as written.
    Written(PendingFile),
    /// Marks a worker as draining. The mark persists when the worker reconnects.
    Draining(WorkerId),
    /// Clears a worker's draining mark, because the worker left or the operator cancelled the request.
    DrainEnded(WorkerId),
    /// Removes a run with its jobs, session events and pending files.
    Deleted(RunId),
}

impl StoreWrite {
    /// Returns the run that this write belongs to, or None for coordinator-level writes, which include deletions.
    pub fn run(&self) -> Option<RunId> {
        match self {
            Self::Epoch(_) | Self::Schema(_) | Self::Draining(_) | Self::DrainEnded(_) | Self::Deleted(_) => {
                None
            }
            Self::Run(record) => Some(record.run),
            Self::Job(record) => Some(record.job.run),
            Self::Session(record) => Some(record.job.run),
            Self::Pending(file) | Self::Written(file) => Some(file.run()),
        }
    }
}

/// The contents of a store at startup, in key order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoredRecords {
    /// The last epoch; 0 for a new store.
    pub epoch: u32,
    /// The runs.
    pub runs: Vec<RunRecord>,
    /// The jobs.
    pub jobs: Vec<JobRecord>,
    /// The session events, ordered by job and sequence number.
    pub sessions: Vec<SessionRecord>,
    /// Files still to be written.
    pub pending: Vec<PendingFile>,
    /// Workers that are draining.
    pub draining: Vec<WorkerId>,
}

impl StoredRecords {
    /// Returns the runs that are neither finished nor cancelled.
    pub fn open_runs(&self) -> BTreeSet<RunId> {
        let open = self.runs.iter().filter(|record| record.is_open());
        open.map(|record| record.run).collect()
    }

    /// Returns the writes that mark `runs` as restored from an earlier state, followed by a new epoch. Those that have
    /// ended in the meantime get new reports.
    ///
    /// Workers may still hold leases from starts that the earlier state does not know, and those ids must not be used
    /// again. Starts are rarer than seconds, so `now_s`, the seconds since 1970, is greater than all of their epochs.
    pub fn writes_after_restore(&self, runs: &BTreeSet<RunId>, now_s: u32) -> Vec<StoreWrite> {
        let mut writes = Vec::new();
        for record in self.runs.iter().filter(|record| runs.contains(&record.run)) {
            writes.push(StoreWrite::Run(RunRecord {
                is_restored: true,
                ..record.clone()
            }));
            if !record.is_open() {
                writes.push(StoreWrite::Pending(PendingFile::Reports { run: record.run }));
            }
        }

        writes.push(StoreWrite::Epoch(self.epoch.max(now_s)));
        writes
    }
}
