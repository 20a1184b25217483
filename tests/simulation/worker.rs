//! The state of one simulated worker. Its behaviour is implemented in [`crate::simulation::world`].
//!
//! The simulated worker follows the real worker's protocol. Each session event is sent and acknowledged before the next
//! step begins. While disconnected, however, the worker continues as soon as the event is in its outbox. A job keeps
//! its slot until its result is acknowledged. After reconnecting, the worker reports its leases, offers its free slots,
//! and resends unacknowledged messages.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use roundhouse_core::{Event, LinkId};
use roundhouse_proto::link::{CpuLimits, EndpointOffer, Hello, JobResult, RunningLease, WorkerMsg};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    Failure, Isolation, JobId, JobKind, KeyRefusal, KeyRefusalCause, Language, LeaseId, Payload, ProcessId,
    Role, SessionEvent,
};

use crate::simulation::plan::PlannedWorker;
use crate::simulation::runs::worker_id;

/// The sets of cores that workers use. The workers of a set have more slots than the set has cores, and sometimes the
/// workers themselves outnumber the cores.
const ALLOCATIONS: [Allocation; 4] = [
    Allocation {
        host: 0,
        cores: 4,
        cpus: 0..4,
        quota: None,
    },
    Allocation {
        host: 0,
        cores: 2,
        cpus: 4..6,
        quota: None,
    },
    Allocation {
        host: 0,
        cores: 2,
        cpus: 8..16,
        quota: Some((77, 2)),
    },
    // This worker does not know its CPUs.
    Allocation {
        host: 1,
        cores: 2,
        cpus: 0..0,
        quota: None,
    },
];
/// The index in [`ALLOCATIONS`] for each worker number. The list repeats.
const ALLOCATION_OF: [usize; 8] = [0, 1, 0, 3, 2, 3, 2, 1];
/// The minimum number of evaluations that a worker prefetches in addition to those it may run in parallel. Matches the
/// value in the coordinator's core.
const AHEAD_MIN: u32 = 2;

/// Cores of a host that some workers share, and that no other worker uses.
struct Allocation {
    host: u32,
    cores: u32,
    cpus: Range<u32>,
    /// A control group and its quota in cores.
    quota: Option<(u64, u32)>,
}

/// The state of a worker's link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkPhase {
    /// The worker is disconnected.
    Off,
    /// The worker has sent its hello and is waiting for the reply.
    Joining(LinkId),
    /// The coordinator accepted the worker.
    Up(LinkId),
}

/// The progress of a job on its worker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum JobStage {
    /// A session that is ready for its next step, or is waiting for a test report.
    Ready,
    /// A session with a call in flight.
    Calling(usize),
    /// A running evaluation.
    Judging,
    /// The job has finished, but its result has not been acknowledged yet.
    Reporting(JobResult),
}

/// A job that the worker holds.
#[derive(Clone, Debug)]
pub(crate) struct HeldJob {
    pub(crate) job: JobId,
    pub(crate) endpoint: Option<String>,
    /// Number of acknowledged session events.
    pub(crate) seq: u64,
    /// Session events that are not acknowledged yet. Each model response is paired with its call's serial number.
    pub(crate) spool: VecDeque<(SessionEvent, Option<usize>)>,
    pub(crate) stage: JobStage,
    /// Test reports that have arrived, by round.
    pub(crate) reports: BTreeMap<u32, Result<Payload, Failure>>,
    /// Whether the worker has restarted, in which case nothing remains of the job except its messages in the outbox.
    pub(crate) is_spooled: bool,
    /// The run's priority at the time the job was assigned.
    pub(crate) run_priority: i8,
}

impl HeldJob {
    /// Returns the calls that are in flight or whose responses have not been acknowledged.
    pub(crate) fn open_calls(&self) -> Vec<usize> {
        let in_flight = match &self.stage {
            JobStage::Calling(serial) => Some(*serial),
            JobStage::Ready | JobStage::Judging | JobStage::Reporting(_) => None,
        };
        let answered = self.spool.iter().filter_map(|(_, serial)| *serial);
        answered.chain(in_flight).collect()
    }

    /// Number of session events, acknowledged or not.
    pub(crate) fn at(&self) -> usize {
        usize::try_from(self.seq).expect("the sequence number fits") + self.spool.len()
    }

    /// Whether the job has unacknowledged messages.
    pub(crate) fn is_unacknowledged(&self) -> bool {
        !self.spool.is_empty() || matches!(self.stage, JobStage::Reporting(_))
    }

    /// Returns the messages to resend on a new link.
    pub(crate) fn unacknowledged(&self, link: LinkId, lease: LeaseId) -> Vec<Event> {
        let job = self.job;
        let events = (self.seq + 1..).zip(&self.spool).map(|(seq, (event, _))| {
            let event = event.clone();
            Event::Received {
                link,
                msg: WorkerMsg::Session {
                    job,
                    lease,
                    seq,
                    event,
                },
            }
        });
        let result = match &self.stage {
            JobStage::Reporting(result) => Some(Event::Received {
                link,
                msg: WorkerMsg::Result {
                    job,
                    lease,
                    result: result.clone(),
                },
            }),
            JobStage::Ready | JobStage::Calling(_) | JobStage::Judging => None,
        };
        events.chain(result).collect()
    }
}

/// A simulated worker.
#[derive(Debug)]
pub(crate) struct Worker {
    /// The worker's number. A replacement process may get a different number.
    pub(crate) n: usize,
    /// The worker's process number.
    pub(crate) process: usize,
    /// Whether this worker is a copy of another worker and has the same worker number.
    pub(crate) is_copy: bool,
    /// Earliest simulated time at which the worker retries joining after a rejection, in milliseconds.
    pub(crate) joins_at_ms: u64,
    pub(crate) member: PlannedWorker,
    pub(crate) phase: LinkPhase,
    pub(crate) tasks: BTreeMap<LeaseId, HeldJob>,
    /// Whether the worker ignores requests to drop jobs.
    pub(crate) is_wedged: bool,
    /// Jobs that the worker was asked to drop but still holds.
    pub(crate) undropped: BTreeMap<LeaseId, JobId>,
    /// For each role, how many more jobs than slots the worker had when it connected. That many jobs must end before
    /// the worker offers a slot again.
    pub(crate) owed: BTreeMap<Role, u32>,
    /// Whether the worker is suspended.
    pub(crate) is_stalled: bool,
    /// Whether the worker has left permanently.
    pub(crate) is_gone: bool,
    /// Endpoints that reject the worker's key, even if the worker has not found out yet.
    pub(crate) refused: BTreeSet<String>,
    /// Endpoints that the worker has stopped using.
    pub(crate) unusable: BTreeSet<String>,
    pub(crate) pings: u64,
    /// The number of programs that the worker may run in parallel, as last set by the coordinator on this connection.
    pub(crate) share: Option<u32>,
}

impl Worker {
    pub(crate) fn new(n: usize, member: PlannedWorker) -> Self {
        Self {
            n,
            process: n,
            is_copy: false,
            joins_at_ms: 0,
            member,
            phase: LinkPhase::Off,
            tasks: BTreeMap::new(),
            is_wedged: false,
            undropped: BTreeMap::new(),
            owed: BTreeMap::new(),
            is_stalled: false,
            is_gone: false,
            refused: BTreeSet::new(),
            unusable: BTreeSet::new(),
            pings: 0,
            share: None,
        }
    }

    pub(crate) fn hello(&self) -> Box<Hello> {
        let is_evaluating = self.member.slots.contains_key(&Role::Eval);
        let endpoint = |name: &String| EndpointOffer {
            name: name.clone(),
            unusable: self
                .unusable
                .contains(name)
                .then(|| KeyRefusal::new(KeyRefusalCause::Key, "401: the key is refused")),
            server: None,
            command: None,
            checkpoint: None,
            has_key: false,
        };
        let allocation = &ALLOCATIONS[ALLOCATION_OF[self.n % ALLOCATION_OF.len()]];
        Box::new(Hello {
            build: "0.1.0".to_owned(),
            worker: worker_id(self.n),
            name: format!("worker {}", self.n),
            slots: self.member.slots.clone(),
            session_languages: Vec::new(),
            allows_method_arguments: false,
            libraries: None,
            allows_loopback: false,
            languages: if is_evaluating {
                let interpreters = self.member.interpreters.iter();
                let interpreters = interpreters.map(|name| (Language::Python3, (*name).to_owned()));
                interpreters.collect()
            } else {
                Vec::new()
            },
            isolation: is_evaluating.then_some(Isolation::Full),
            cores: allocation.cores,
            boot_id: format!("host {}", allocation.host),
            cpu_limits: CpuLimits {
                cpus: allocation.cpus.clone().collect(),
                quotas: allocation.quota.into_iter().collect(),
            },
            labels: BTreeMap::new(),
            endpoints: if self.member.slots.contains_key(&Role::Gen) {
                self.member.endpoints.iter().map(endpoint).collect()
            } else {
                Vec::new()
            },
            time_limit_ms: None,
            test_sets: Vec::new(),
            process: ProcessId(worker_id(self.process).0),
            methods: Vec::new(),
        })
    }

    /// Whether the worker should join at `now_ms`.
    pub(crate) fn should_join(&self, now_ms: u64) -> bool {
        self.phase == LinkPhase::Off && !self.is_gone && self.joins_at_ms <= now_ms
    }

    /// Returns the worker's link if it is established.
    pub(crate) fn link(&self) -> Option<LinkId> {
        match self.phase {
            LinkPhase::Up(link) => Some(link),
            LinkPhase::Off | LinkPhase::Joining(_) => None,
        }
    }

    pub(crate) fn is_on(&self, link: LinkId) -> bool {
        self.phase == LinkPhase::Up(link) || self.phase == LinkPhase::Joining(link)
    }

    pub(crate) fn held(&self, role: Role) -> u32 {
        let tasks = self.tasks.values().map(|task| &task.job);
        let held = tasks.chain(self.undropped.values());
        u32::try_from(held.filter(|job| role_of(job) == role).count()).expect("the value fits")
    }

    /// Returns the maximum number of non-urgent jobs that the worker may hold for `role`. Evaluations are limited by
    /// the worker's share of the host's cores.
    pub(crate) fn capacity(&self, role: Role) -> u32 {
        let offered = self.member.capacity(role);
        match role {
            Role::Gen => offered,
            Role::Eval => {
                let share = self.share.unwrap_or(0);
                offered.min(share + share.div_ceil(2).max(AHEAD_MIN))
            }
        }
    }

    /// Whether the worker has an interpreter.
    pub(crate) fn can_judge(&self) -> bool {
        !self.member.interpreters.is_empty()
    }

    /// Returns the number of jobs held for `role`, excluding jobs that test a round's program.
    pub(crate) fn held_normal(&self, role: Role) -> u32 {
        let is_normal = |job: &&JobId| Priority::for_job(job) >= Priority::NORMAL && role_of(job) == role;
        let tasks = self.tasks.values().map(|task| &task.job);
        let held = tasks.chain(self.undropped.values());
        u32::try_from(held.filter(is_normal).count()).expect("the value fits")
    }

    pub(crate) fn inventory(&self) -> Vec<RunningLease> {
        let running = |(lease, job, last_seq)| RunningLease {
            job,
            lease,
            last_seq,
            running_ms: 0,
        };
        let tasks = self
            .tasks
            .iter()
            .map(|(lease, task)| (*lease, task.job, task.seq));
        let undropped = self.undropped.iter().map(|(lease, job)| (*lease, *job, 0));
        tasks.chain(undropped).map(running).collect()
    }
}

pub(crate) fn role_of(job: &JobId) -> Role {
    match job.kind {
        JobKind::Generate => Role::Gen,
        JobKind::RoundTests { .. } | JobKind::Evaluate | JobKind::EvaluateRound { .. } => Role::Eval,
    }
}
