//! The messages that a worker and the coordinator exchange over their connection, which is called the link.
//!
//! The link consists of one ordered stream in each direction. A worker reports its state (its running jobs and its
//! outbox of unacknowledged messages), and the coordinator replies with instructions. A closed stream does not mean
//! that the worker has left: a worker that is leaving says so with [`WorkerMsg::Goodbye`].

mod calls;

use std::collections::{BTreeMap, BTreeSet};

use crate::api_format::ApiFormat;
use crate::causes::KeyRefusal;
use crate::check::{CheckAnswer, CheckQuestion};
use crate::digest::{Digest, Payload};
use crate::evaluation::{Audit, Isolation};
use crate::external_method::MethodId;
use crate::ids::{CoordinatorId, JobId, LeaseId, ProcessId, WorkerId};
use crate::language::Language;
use crate::session::SessionEvent;
use crate::work::{Failure, Priority, Role, Work};

pub use calls::{CallEnd, CallProgress, CallWanted, OutputVisibility, PROGRESS_INTERVAL, ProbeResult};

/// A worker's first message, which carries its identity and capabilities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The name of the release, for information only. The wire form adds the protocol number.
    pub build: String,
    /// The worker's id, which is stable across restarts.
    pub worker: WorkerId,
    /// Display name, such as the host name.
    pub name: String,
    /// The number of jobs that the worker can run in parallel, per role.
    pub slots: BTreeMap<Role, u32>,
    /// The languages that the worker can judge, each with its interpreter or compiler version.
    pub languages: Vec<(Language, String)>,
    /// The languages other than Python 3 in which the worker can generate programs.
    pub session_languages: Vec<Language>,
    /// The isolation level of the worker's sandbox, or `None` if the worker does not run programs.
    pub isolation: Option<Isolation>,
    /// The number of CPU cores that the worker may use.
    pub cores: u32,
    /// The boot id of the worker's host. Only workers with the same boot id can share cores.
    pub boot_id: String,
    /// Which of the host's cores the worker may use.
    pub cpu_limits: CpuLimits,
    /// Free-form labels, for information only. The scheduler ignores them.
    pub labels: BTreeMap<String, String>,
    /// The model endpoints that the worker can reach.
    pub endpoints: Vec<EndpointOffer>,
    /// The external methods that the worker's operator has installed.
    pub methods: Vec<MethodId>,
    /// Whether runs may pass arguments to those methods.
    pub allows_method_arguments: bool,
    /// The installed Python modules that programs can import, sorted, one on each line. `None` if the worker judges nothing,
    /// or belongs to a local run.
    pub libraries: Option<String>,
    /// Whether Python programs and their tests get a loopback device.
    pub allows_loopback: bool,
    /// The time until the worker exits, in milliseconds. The worker is not assigned jobs that would run past that time.
    pub time_limit_ms: Option<u64>,
    /// The test sets in the worker's cache, most recently used first. The scheduler prefers this worker for jobs that
    /// need one of these test sets.
    pub test_sets: Vec<Digest>,
    /// The id of the worker process.
    pub process: ProcessId,
}

/// The limits on a worker's use of its host's CPUs. Empty for workers that run no programs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CpuLimits {
    /// The numbers of the CPUs on which the worker may run.
    pub cpus: BTreeSet<u32>,
    /// The CPU quotas of the control groups that contain the worker, in cores. The key identifies a group on its host.
    pub quotas: BTreeMap<u64, u32>,
}

/// A model endpoint that a worker can reach. Contains neither the endpoint's address nor its API key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointOffer {
    /// The endpoint name, or `NAME/REPLICA` if several servers or API keys provide the same models. See
    /// [`endpoint_of`].
    pub name: String,
    /// Why the worker stopped using the endpoint, for example because its key was rejected. `None` while the endpoint
    /// is usable.
    pub unusable: Option<KeyRefusal>,
    /// A hash that is equal among the workers that call the same server. `None` in what clients see.
    pub server: Option<u64>,
    /// For a server of `--serve`, a hash of its command and checkpoint. For another server on the loopback, a hash of its
    /// address and its host's name.
    pub command: Option<u64>,
    /// For a server of `--serve`, a hash of the model's files, if the worker can read them.
    pub checkpoint: Option<u64>,
    /// Whether the worker sends a key, so that calls may cost money.
    pub has_key: bool,
}

impl EndpointOffer {
    /// Identifies the server from one run to the next. The address of `--serve` changes with every start, and a loopback
    /// interface with every reboot.
    pub fn lasting_id(&self) -> Option<u64> {
        self.command.or(self.server)
    }

    /// Returns the ids that stored answers of this server may have. Release 0.7 has stored `server` for the loopback.
    pub fn known_ids(&self) -> impl Iterator<Item = u64> + use<> {
        self.command.into_iter().chain(self.server)
    }
}

/// The maximum length of an endpoint name, including the replica part, in bytes.
pub const ENDPOINT_NAME_BYTES_MAX: usize = 64;

/// Whether `text` is a valid endpoint or replica name. The form is `NAME` or `NAME/REPLICA`, where each part consists
/// of `a-z`, `0-9`, `.`, `_` and `-`.
pub fn is_endpoint_name(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'.' | b'_' | b'-');
    let is_plain = |part: &str| !part.is_empty() && part.bytes().all(is_allowed);
    text.len() <= ENDPOINT_NAME_BYTES_MAX && text.split('/').count() <= 2 && text.split('/').all(is_plain)
}

/// Returns the endpoint that a replica belongs to. A name without a replica part is returned unchanged.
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
    /// The sequence number of the job's latest session event, or 0 if there are no events yet.
    pub last_seq: u64,
    /// Running time so far, in milliseconds.
    pub running_ms: u64,
}

/// A job that the coordinator assigns to a worker.
#[derive(Clone, Debug, PartialEq)]
pub struct JobGrant {
    /// The job.
    pub job: JobId,
    /// The lease that the job's results must carry.
    pub lease: LeaseId,
    /// The attempt number, counting from 1.
    pub attempt: u32,
    /// The job's priority in the worker's queue. It breaks ties between jobs whose runs have equal priority.
    pub priority: Priority,
    /// The run's priority, from -100 to 100. Higher values run first.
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
        /// The number of cases that passed.
        passed: u32,
        /// Total number of cases.
        total: u32,
        /// How long the evaluation occupied a slot, in milliseconds.
        busy_ms: u64,
        /// The infrastructure error that prevented a case from being judged, if any.
        internal_error: Option<String>,
        /// The results of rerunning cases in fresh interpreters to verify the fast start mode.
        audit: Audit,
    },
    /// The job failed without producing a verdict.
    Failed {
        /// The error.
        failure: Failure,
        /// The number of model calls that may have been billed but returned no response.
        unaccounted: u32,
    },
}

/// A message from a worker.
#[derive(Clone, Debug, PartialEq)]
pub enum WorkerMsg {
    /// The first message on every connection.
    Hello(Hello),
    /// Lists the worker's leases and unacknowledged results. Sent as the second message on every connection, and
    /// periodically after that.
    Inventory {
        /// Leases of running jobs.
        running: Vec<RunningLease>,
        /// Leases whose results are waiting in the worker's outbox.
        spooled: Vec<RunningLease>,
        /// Whether the worker has stopped accepting jobs and will exit once it has no jobs left.
        is_leaving: bool,
    },
    /// The worker has free slots for more jobs.
    Credit {
        /// The role.
        role: Role,
        /// The number of additional jobs that the worker can accept.
        n: u32,
    },
    /// A heartbeat.
    Ping {
        /// Increases with every ping.
        seq: u64,
    },
    /// A job left the worker's queue and is running.
    Started {
        /// The lease.
        lease: LeaseId,
    },
    /// A session event. Event numbers start at 1 for each job and continue across attempts.
    Session {
        /// The job.
        job: JobId,
        /// The lease.
        lease: LeaseId,
        /// The event's sequence number.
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
    /// The worker stopped using an endpoint because its API key was rejected. Sent before the worker hands back the
    /// jobs that need that endpoint.
    EndpointUnusable {
        /// Name of the endpoint.
        endpoint: String,
        /// Why the endpoint refuses the worker's key.
        refusal: KeyRefusal,
    },
    /// A session requests a permit for a model call. The coordinator replies with [`CoordMsg::CallAllowed`] or
    /// [`CoordMsg::CallRefused`], unless the call has already begun.
    CallWanted {
        /// The session's lease.
        lease: LeaseId,
        /// The call.
        wanted: CallWanted,
    },
    /// The state of the calls in flight, sent every [`PROGRESS_INTERVAL`].
    CallsProgressed {
        /// The calls.
        calls: Vec<CallProgress>,
    },
    /// The reply to [`CoordMsg::Probe`]. There is none if the call ends first.
    Probed {
        /// The call's id.
        call: u64,
        /// The result.
        result: ProbeResult,
    },
    /// The answer to [`CoordMsg::Check`]. It is not repeated on a later link, since the coordinator asks again.
    Checked {
        /// The check's lease.
        lease: LeaseId,
        /// The answer.
        answer: CheckAnswer,
    },
    /// Replaces [`Hello::methods`]. A worker sends it only after a check.
    MethodsOffered {
        /// The methods that the worker can start.
        methods: Vec<MethodId>,
    },
    /// A model call ended, or is no longer needed.
    CallEnded {
        /// The call's id.
        call: u64,
        /// How the call ended.
        end: CallEnd,
    },
    /// The worker hands a job back. The job either never started, or was stopped at its last stored event.
    Nack {
        /// The lease.
        lease: LeaseId,
        /// The reason.
        reason: String,
        /// The number of model calls that may have been billed but returned no response.
        unaccounted: u32,
        /// Whether the session's endpoint is unavailable, in which case other sessions on that endpoint would fail too.
        is_outage: bool,
        /// For an outage, the API that the model needs instead of the one that was called.
        needed_api: Option<ApiFormat>,
        /// The file in which the worker's copy of the method differs from the one that was submitted.
        edited_file: Option<String>,
        /// The size of the server's context, if the session needs a larger one.
        small_context: Option<u64>,
    },
    /// The worker hands back a job that its previous process has left unfinished, after delivering what that process had
    /// in its outbox. The worker does not know which calls were in flight.
    Abandoned {
        /// The lease.
        lease: LeaseId,
    },
    /// The worker has stopped the job that it held under this lease, and has discarded all of the job's data. Sent in
    /// reply to [`CoordMsg::Cancel`] and [`CoordMsg::Forget`], even if the lease is unknown.
    Dropped {
        /// The lease.
        lease: LeaseId,
    },
    /// The worker is leaving and holds no jobs.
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
        /// The coordinator's epoch, which increases each time the coordinator starts.
        epoch: u32,
        /// The time after which an unresponsive worker's leases expire, in milliseconds.
        lease_ms: u64,
        /// Ping interval, in milliseconds.
        ping_ms: u64,
        /// The coordinator's id. The core does not know it, so the server replaces [`CoordinatorId::PLACEHOLDER`].
        coordinator: CoordinatorId,
    },
    /// A coordinator up to release 0.9 refuses the worker for its protocol.
    Reject {
        /// The reason, which names both releases.
        reason: String,
    },
    /// Jobs for the worker.
    Jobs(Vec<JobGrant>),
    /// Acknowledges that the session's events up to `seq` are durably stored. If `seq` is 0, acknowledges the job's
    /// result instead.
    Ack {
        /// The lease under which the events or the result arrived.
        lease: LeaseId,
        /// The sequence number of the last durable event, or 0 for a result.
        seq: u64,
    },
    /// The test report of a round.
    TestReport {
        /// The session's lease.
        lease: LeaseId,
        /// The round number.
        round: u32,
        /// An encoded [`crate::EvaluationReport`], or the failure that prevented the tests from producing one.
        report: Result<Payload, Failure>,
    },
    /// Stop this job, and reply with [`WorkerMsg::Dropped`] once it has fully stopped.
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
    /// Discard this job and all of its messages in the outbox. The worker replies as it does to [`CoordMsg::Cancel`].
    Forget {
        /// The lease.
        lease: LeaseId,
    },
    /// Permits a model call.
    CallAllowed {
        /// The call's id.
        call: u64,
        /// Delay before the call may begin, in milliseconds.
        after_ms: u64,
        /// Whether the request should have `max_completion_tokens` beside `max_tokens`.
        bounds_reasoning: bool,
    },
    /// Denies a model call, either because the run's budget is exhausted or because the endpoint is unresponsive and
    /// another replica is available. The worker then hands the session's job back to the coordinator.
    CallRefused {
        /// The call's id.
        call: u64,
    },
    /// Request one token from the server of a call. If the call has not begun and the probe goes unanswered, the worker
    /// hands the session back.
    Probe {
        /// The call's id.
        call: u64,
        /// How long to wait for the token.
        wait_ms: u64,
    },
    /// Close a call in flight because its server hangs, and hand the session back.
    Abandon {
        /// The call's id.
        call: u64,
    },
    /// Answer a client's question.
    Check {
        /// A lease without a job. The worker requests the permits for the check's calls under it.
        lease: LeaseId,
        /// The question.
        question: CheckQuestion,
    },
    /// Stop accepting new jobs. If `last` is set, exit after finishing the current ones.
    Drain {
        /// Whether the worker should exit.
        last: bool,
    },
    /// Resume accepting jobs. This cancels [`CoordMsg::Drain`]. A [`CoordMsg::Welcome`] also cancels a drain that was
    /// requested on an earlier connection.
    Undrain,
    /// The coordinator is restarting, or cannot accept this worker yet.
    Restarting {
        /// How long to wait before reconnecting, in milliseconds.
        retry_after_ms: u64,
        /// Why the worker cannot be accepted yet, with a hint. `None` if the coordinator is restarting.
        reason: Option<String>,
    },
    /// Reply to a ping.
    Pong {
        /// The ping's sequence number.
        seq: u64,
        /// The worker's endpoints whose servers have just sent tokens to other callers.
        active_endpoints: Vec<String>,
    },
    /// Sets how many programs the worker may run in parallel. Several workers may use the same cores, so this is the
    /// worker's share of them.
    Sandboxes {
        /// The number of sandboxes, at least 1.
        n: u32,
    },
}
