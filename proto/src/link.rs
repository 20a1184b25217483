//! The messages between worker and coordinator on the link.
//!
//! The link is one ordered stream in each direction. A worker reports its state (what it runs, what is in its outbox),
//! and the coordinator replies with what the worker should do. The end of a stream does not mean that the worker has
//! left: a worker that leaves sends [`WorkerMsg::Goodbye`].

use std::collections::BTreeMap;

use crate::completion::CompletionPrompt;
use crate::digest::{Digest, Payload};
use crate::evaluation::{Audit, Isolation};
use crate::feature::Feature;
use crate::ids::{CoordinatorId, JobId, LeaseId, ProcessId, WorkerId};
use crate::language::Language;
use crate::session::{SessionEvent, Speaker};
use crate::work::{Failure, Priority, Role, Work};

/// The protocol version of this build.
pub const PROTOCOL_VERSION: u32 = 5;
/// The oldest protocol version that this build understands.
pub const PROTOCOL_VERSION_MIN: u32 = 5;

/// The first message of a worker: its identity and capabilities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Oldest protocol version that the worker understands.
    pub protocol_min: u32,
    /// Newest protocol version that the worker understands.
    pub protocol_max: u32,
    /// Release version; informational.
    pub build: String,
    /// The worker's id; stable over restarts.
    pub worker: WorkerId,
    /// Display name, such as the host name.
    pub name: String,
    /// Number of parallel jobs by role.
    pub slots: BTreeMap<Role, u32>,
    /// Languages that it can judge, with the version of the interpreter or compiler.
    pub languages: Vec<(Language, String)>,
    /// Languages besides Python 3 in which its sessions can ask for programs; none from an older release.
    pub session_languages: Vec<Language>,
    /// Whether it can judge with an interactor, which older releases cannot.
    pub runs_interactors: bool,
    /// Whether it can run a checker after an interactor.
    pub runs_checked_interactors: bool,
    /// The features that it has and older releases lack.
    pub features: Vec<Feature>,
    /// Strength of its sandbox; None for a worker that runs no programs.
    pub isolation: Option<Isolation>,
    /// CPU cores of its host.
    pub cores: u32,
    /// Boot id of its host: workers with the same one share its cores.
    pub boot_id: String,
    /// Free-form labels; informational. The scheduler does not use them.
    pub labels: BTreeMap<String, String>,
    /// Endpoints whose models it can reach.
    pub endpoints: Vec<EndpointOffer>,
    /// Time until the worker ends, in milliseconds. It receives no job that would take longer.
    pub time_limit_ms: Option<u64>,
    /// Test sets in its cache, most recently used first. Jobs that need them preferably go to this worker.
    pub test_sets: Vec<Digest>,
    /// The process of the worker; None from an older release.
    pub process: Option<ProcessId>,
}

/// An endpoint that a worker can reach. Contains no address and no key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointOffer {
    /// Name of the endpoint, or `NAME/REPLICA` for one of several servers or keys with the same models; see
    /// [`endpoint_of`].
    pub name: String,
    /// Why the worker stopped using the endpoint, such as a refused key; None while it uses it.
    pub unusable: Option<String>,
}

/// Longest name of an endpoint, in bytes, replica included.
pub const ENDPOINT_NAME_BYTES_MAX: usize = 64;

/// Whether `text` is a valid name of an endpoint or a replica: `NAME` or `NAME/REPLICA`, each of `a-z`, `0-9`, `.`,
/// `_`, `-`.
pub fn is_endpoint_name(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'.' | b'_' | b'-');
    let is_plain = |part: &str| !part.is_empty() && part.bytes().all(is_allowed);
    text.len() <= ENDPOINT_NAME_BYTES_MAX && text.split('/').count() <= 2 && text.split('/').all(is_plain)
}

/// The endpoint that a replica belongs to. A name without a replica part is returned as it is.
pub fn endpoint_of(replica: &str) -> &str {
    replica.split_once('/').map_or(replica, |(endpoint, _)| endpoint)
}

/// A lease that a worker holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunningLease {
    /// The job.
    pub job: JobId,
    /// The lease.
    pub lease: LeaseId,
    /// Highest sequence number of its session events so far; 0 for none.
    pub last_seq: u64,
    /// Running time so far, in milliseconds.
    pub running_ms: u64,
}

/// A job that the coordinator assigns to a worker.
#[derive(Clone, Debug, PartialEq)]
pub struct JobGrant {
    /// The job.
    pub job: JobId,
    /// The lease under which results count.
    pub lease: LeaseId,
    /// Number of this attempt, from 1.
    pub attempt: u32,
    /// Decides the order in the worker's queue, among jobs of runs with the same priority.
    pub priority: Priority,
    /// Priority of its run, -100 to 100; the highest goes first.
    pub run_priority: i8,
    /// The work itself.
    pub work: Work,
}

/// The result of an evaluation, or the error that ended a job.
#[derive(Clone, Debug, PartialEq)]
pub enum JobResult {
    /// An encoded [`crate::EvaluationReport`].
    Evaluated {
        /// The report.
        report: Payload,
        /// Cases that passed.
        passed: u32,
        /// Total number of cases.
        total: u32,
        /// How long the evaluation occupied a slot, in milliseconds.
        busy_ms: u64,
        /// The infrastructure error because of which a case could not be judged, if there was one.
        internal_error: Option<String>,
        /// Comparison of the fast start with fresh interpreters.
        audit: Audit,
    },
    /// No verdict was possible.
    Failed {
        /// The error.
        failure: Failure,
        /// Model calls that may have been billed but returned no answer.
        unaccounted: u32,
    },
}

/// A model call for which a session requests a permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallWanted {
    /// Number of the call, unique for the worker.
    pub call: u64,
    /// The speaker that makes the call.
    pub speaker: Speaker,
    /// Estimated number of prompt tokens.
    pub prompt_tokens: u32,
    /// Whether the call was permitted on an earlier link and has already begun.
    pub has_begun: bool,
}

/// How a model call ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallEnd {
    /// Tokens used, if the server reported them.
    pub tokens: Option<u64>,
    /// The endpoint was at its rate limit: how long it asked the client to wait, in milliseconds; 0 if it gave no time.
    pub throttled_ms: Option<u64>,
    /// The endpoint did not respond, or not completely. A retry may help.
    pub is_broken: bool,
}

/// A message from a worker.
#[derive(Clone, Debug, PartialEq)]
pub enum WorkerMsg {
    /// The first message on every link.
    Hello(Hello),
    /// The second message on every link, repeated from time to time: the leases that the worker holds and what is not
    /// acknowledged.
    Inventory {
        /// Leases of running jobs.
        running: Vec<RunningLease>,
        /// Leases with results in the outbox.
        spooled: Vec<RunningLease>,
        /// The worker accepts no new jobs and ends when it holds none.
        is_leaving: bool,
    },
    /// The worker has free slots for more jobs.
    Credit {
        /// The role.
        role: Role,
        /// The number of additional jobs.
        n: u32,
    },
    /// A sign of life.
    Ping {
        /// Increases with every ping.
        seq: u64,
    },
    /// A job left the worker's queue and is running.
    Started {
        /// The lease.
        lease: LeaseId,
    },
    /// A session event, numbered from 1 within its job (not within the attempt).
    Session {
        /// The job.
        job: JobId,
        /// The lease.
        lease: LeaseId,
        /// Number of the event.
        seq: u64,
        /// The event.
        event: SessionEvent,
    },
    /// The result of a job.
    Result {
        /// The job.
        job: JobId,
        /// The lease.
        lease: LeaseId,
        /// The result.
        result: JobResult,
    },
    /// The worker stopped using an endpoint because it refuses the key. Sent before the worker gives back the jobs that
    /// need the endpoint.
    EndpointUnusable {
        /// Name of the endpoint.
        endpoint: String,
        /// The endpoint's message.
        reason: String,
    },
    /// A session requests a permit for a model call. The coordinator replies with [`CoordMsg::CallAllowed`] or
    /// [`CoordMsg::CallRefused`], unless the call has already begun.
    CallWanted {
        /// Lease of the session.
        lease: LeaseId,
        /// The call.
        wanted: CallWanted,
    },
    /// A model call ended, or is no longer needed.
    CallEnded {
        /// Number of the call.
        call: u64,
        /// How it ended.
        end: CallEnd,
    },
    /// The worker gives a job back: it has not started it, or stops after its last stored event.
    Nack {
        /// The lease.
        lease: LeaseId,
        /// The reason.
        reason: String,
        /// Model calls that may have been billed but returned no answer.
        unaccounted: u32,
        /// The session's endpoint is unavailable, so another session there would fail too.
        is_outage: bool,
    },
    /// The worker no longer runs or stores anything of this lease. Replies to [`CoordMsg::Cancel`] and
    /// [`CoordMsg::Forget`], also for an unknown lease.
    Dropped {
        /// The lease.
        lease: LeaseId,
    },
    /// The worker leaves and holds no jobs.
    Goodbye {
        /// The reason.
        reason: String,
    },
}

/// A message from the coordinator.
#[derive(Clone, Debug, PartialEq)]
pub enum CoordMsg {
    /// The coordinator accepts the worker.
    Welcome {
        /// Start of the coordinator.
        epoch: u32,
        /// Leases of a silent worker expire after this time, in milliseconds.
        lease_ms: u64,
        /// Ping interval, in milliseconds.
        ping_ms: u64,
        /// The coordinator's id. None from an older release; the core also leaves it out, and the server adds it.
        coordinator: Option<CoordinatorId>,
    },
    /// The coordinator rejects the worker.
    Reject {
        /// The reason, with a hint.
        reason: String,
        /// Oldest protocol version that the coordinator accepts.
        protocol_min: u32,
        /// Newest protocol version that the coordinator accepts.
        protocol_max: u32,
    },
    /// Jobs for the worker.
    Jobs(Vec<JobGrant>),
    /// The session's events up to `seq` are durable, or, with `seq` 0, the result under this lease.
    Ack {
        /// The lease under which they arrived.
        lease: LeaseId,
        /// Last durable event; 0 for a result.
        seq: u64,
    },
    /// The test report of a round.
    TestReport {
        /// Lease of the session.
        lease: LeaseId,
        /// Round of the session.
        round: u32,
        /// An encoded [`crate::EvaluationReport`], or why there is none.
        report: Result<Payload, Failure>,
    },
    /// Stop this job, and reply with [`WorkerMsg::Dropped`] when nothing of it runs any more.
    Cancel {
        /// The lease.
        lease: LeaseId,
        /// The reason.
        reason: String,
    },
    /// Continue this job under a new lease.
    Adopt {
        /// The old lease.
        old: LeaseId,
        /// The new lease.
        new: LeaseId,
    },
    /// Discard this job and everything of it in the outbox. The reply is the same as for [`CoordMsg::Cancel`].
    Forget {
        /// The lease.
        lease: LeaseId,
    },
    /// Permits a model call.
    CallAllowed {
        /// Number of the call.
        call: u64,
        /// Delay before the call may begin, in milliseconds.
        after_ms: u64,
    },
    /// Refuses a model call: the run's budget is spent, or the endpoint does not respond while another replica does.
    /// The worker gives the session back.
    CallRefused {
        /// Number of the call.
        call: u64,
    },
    /// Accept no new jobs; with `last`, end after the current ones.
    Drain {
        /// Whether the worker should end.
        last: bool,
    },
    /// Accept jobs again: cancels [`CoordMsg::Drain`]. A [`CoordMsg::Welcome`] cancels the drain of an earlier link.
    Undrain,
    /// The coordinator restarts, or cannot accept this worker yet.
    Restarting {
        /// When to reconnect, in milliseconds.
        retry_after_ms: u64,
        /// Why the worker is not accepted yet, with a hint; None if the coordinator restarts.
        reason: Option<String>,
    },
    /// Reply to a ping.
    Pong {
        /// Number of the ping.
        seq: u64,
    },
    /// How many programs the worker may run in parallel: its share of the cores of a host that it may share with other
    /// workers.
    Sandboxes {
        /// The number, from 1.
        n: u32,
    },
}

/// The blobs that must be fetched before the work can start.
pub fn blobs_of(work: &Work) -> Vec<Digest> {
    let payload = |payload: &Payload| match payload {
        Payload::Inline(_) => None,
        Payload::Blob(digest) => Some(*digest),
    };
    match work {
        Work::Generate(work) => {
            let fixed = [
                Some(work.statement),
                work.public_cases,
                work.reference,
                work.recording,
            ];
            let completion = work.completion.iter().flat_map(CompletionPrompt::blobs);
            fixed.into_iter().flatten().chain(completion).collect()
        }
        Work::Evaluate(work) => {
            let checker = work.comparator.checker();
            payload(&work.program)
                .into_iter()
                .chain([work.tests])
                .chain(checker)
                .chain(work.task.harness().copied())
                .collect()
        }
    }
}
