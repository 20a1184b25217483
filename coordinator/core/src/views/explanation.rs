//! The explanation of a job's state, as data and as text. Nothing here is stored.
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

use std::fmt;

use roundhouse_proto::amounts::{counted, plural};
use roundhouse_proto::{Failure, JobId, LeaseId, WorkerId};

use crate::queue::role_of;
use crate::record::UserPause;
use crate::runs::hold::HELD;
use crate::views::status::StallReason;
use crate::views::waits::{CallWait, ReplicaWait, SlotWait};

/// The state of a job and its earlier attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobDiagnosis {
    pub job: JobId,
    /// How many times the job was assigned.
    pub attempts: u32,
    /// The number of attempts that counted against the job.
    pub failed_attempts: u32,
    /// The reason for the most recent failed attempt.
    pub last_failure: Option<String>,
    /// The number of failed attempts after which the job fails permanently.
    pub attempts_max: u32,
    pub status: JobStatus,
}

/// The state of a job, and the reason why it is in that state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobStatus {
    /// The job's run was cancelled.
    Cancelled { reason: String },
    /// A user paused the job's run.
    Paused(UserPause),
    /// The job's run is stopping and starts no new jobs.
    Stopping,
    /// The job will be created once its problem's session has ended.
    AwaitsSession,
    /// The job will never be created, because the session produced no program or the problem has no test cases.
    NothingToJudge,
    /// The run starts evaluating only after every session has ended.
    AwaitsSessions { open_count: usize },
    /// The run will copy this session from its source.
    AwaitsSource,
    /// The run's comparison has not released it yet.
    Held,
    /// The run allows only one session at a time, and another session is in progress.
    OneAtATime,
    /// The budget is used up.
    OverBudget {
        /// How much of it is used.
        reason: String,
    },
    /// The session that requested these tests has ended.
    Abandoned,
    /// No connected worker can run the job.
    Stuck(StallReason),
    /// The job is waiting for a free slot.
    Queued {
        /// The number of jobs of the same role that are ahead in the queue.
        jobs_ahead: usize,
        wait: SlotWait,
    },
    /// A worker is running the job.
    Running(LeaseHolder),
    /// A worker holds the session, which waits for permission to call its model.
    AwaitsCall(LeaseHolder, CallWait),
    /// A worker holds the session, whose model server is silent or fails.
    AwaitsServer(LeaseHolder, ReplicaWait),
    /// A worker holds the session, which waits for the tests of its round.
    AwaitsTests(LeaseHolder),
    /// The job's worker is disconnected but may still return.
    Suspect {
        holder: LeaseHolder,
        /// Time until another worker gets the job, in milliseconds.
        grace_ms: u64,
    },
    /// The session has ended.
    Generated { has_program: bool },
    /// The program was judged.
    Judged { passed: u32, total: u32 },
    /// The job ended with an infrastructure error.
    Error(Failure),
}

/// The worker that holds a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseHolder {
    pub worker: WorkerId,
    pub name: String,
    pub lease: LeaseId,
    pub held_ms: u64,
}

impl JobStatus {
    /// Returns the machine-readable name of the status.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Cancelled { .. } => "run-cancelled",
            Self::Paused(_) | Self::OverBudget { .. } => "run-paused",
            Self::Stopping => "run-stopping",
            Self::AwaitsSession => "awaits-its-session",
            Self::NothingToJudge => "nothing-to-judge",
            Self::AwaitsSessions { .. } => "awaits-all-sessions",
            Self::AwaitsSource => "awaits-source",
            Self::Held => "run-held",
            Self::OneAtATime => "one-at-a-time",
            Self::Abandoned => "for-nobody",
            Self::Stuck(StallReason::NoTime { .. }) => "no-time",
            Self::Stuck(_) => "no-worker",
            Self::Queued { .. } => "queued",
            Self::Running(_) | Self::AwaitsCall(..) | Self::AwaitsServer(..) | Self::AwaitsTests(_) => {
                "at-work"
            }
            Self::Suspect { .. } => "suspect",
            Self::Generated { .. } | Self::Judged { .. } | Self::Error(_) => "settled",
        }
    }

    pub fn holder(&self) -> Option<&LeaseHolder> {
        match self {
            Self::Running(holder)
            | Self::AwaitsCall(holder, _)
            | Self::AwaitsServer(holder, _)
            | Self::AwaitsTests(holder)
            | Self::Suspect { holder, .. } => Some(holder),
            _ => None,
        }
    }

    /// Returns the number of jobs ahead in the queue, or 0 if the job is not queued.
    pub fn jobs_ahead(&self) -> usize {
        if let Self::Queued { jobs_ahead, .. } = self {
            *jobs_ahead
        } else {
            0
        }
    }

    fn is_settled(&self) -> bool {
        matches!(
            self,
            Self::Generated { .. } | Self::Judged { .. } | Self::Error(_)
        )
    }
}

/// Formats the explanation as plain sentences on a single line.
impl fmt::Display for JobDiagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.status {
            JobStatus::Cancelled { .. } | JobStatus::NothingToJudge | JobStatus::Abandoned => "will not run",
            JobStatus::Paused(_)
            | JobStatus::Stopping
            | JobStatus::AwaitsSession
            | JobStatus::AwaitsSessions { .. }
            | JobStatus::AwaitsSource
            | JobStatus::Held
            | JobStatus::OneAtATime
            | JobStatus::OverBudget { .. }
            | JobStatus::Stuck(_)
            | JobStatus::Queued { .. }
            | JobStatus::AwaitsCall(..)
            | JobStatus::AwaitsServer(..)
            | JobStatus::AwaitsTests(_) => "is waiting",
            JobStatus::Running(_) => "is running",
            JobStatus::Suspect { .. } => "is waiting for its worker, which is disconnected",
            JobStatus::Generated { .. } | JobStatus::Judged { .. } => "is finished",
            JobStatus::Error(_) => "ended with an infrastructure error, without a verdict",
        };

        write!(f, "{} {state}: {}", self.job, self.details())
    }
}

impl JobDiagnosis {
    /// Returns the explanation without the name and the state of the job.
    pub fn details(&self) -> String {
        let attempt = self.attempts;
        let why = match &self.status {
            JobStatus::Cancelled { reason } => format!("the run was cancelled: {reason}"),
            JobStatus::Paused(pause) => format!("the run is paused {pause}"),
            JobStatus::Stopping => "the run is stopping and starts no new jobs".to_owned(),
            JobStatus::AwaitsSession => "generation for this problem has not finished".to_owned(),
            JobStatus::NothingToJudge => "there is no program, or no test to judge it with".to_owned(),
            JobStatus::AwaitsSessions { open_count } => format!(
                "evaluation starts after all generation has finished, and {open_count} {} not",
                plural(open_count, "has", "have")
            ),
            JobStatus::Held => HELD.to_owned(),
            JobStatus::AwaitsSource => {
                "the answer comes from another run, which is still generating".to_owned()
            }
            JobStatus::OneAtATime => {
                "the run generates one sample at a time, and another one is in progress".to_owned()
            }
            JobStatus::OverBudget { reason } => format!("the run has reached its {reason}"),
            JobStatus::Abandoned => "generation for this problem is over".to_owned(),
            JobStatus::Stuck(stuck) => stuck.to_string(),
            JobStatus::Queued { jobs_ahead, wait } => wait.describe(role_of(&self.job), Some(*jobs_ahead)),
            JobStatus::AwaitsCall(holder, wait) => format!("{holder}, as attempt {attempt}; {wait}"),
            JobStatus::AwaitsServer(holder, wait) => format!("{holder}, as attempt {attempt}; {wait}"),
            JobStatus::AwaitsTests(holder) => {
                format!("{holder}, as attempt {attempt}; the tests of its round have not finished")
            }
            JobStatus::Running(holder) => format!("{holder}, as attempt {attempt}"),
            JobStatus::Suspect { holder, grace_ms } => format!(
                "{holder}, as attempt {attempt}; if it does not come back within {} s, another worker gets the job",
                grace_ms.div_ceil(1_000)
            ),
            JobStatus::Generated { has_program: true } => "generation ended with a program".to_owned(),
            JobStatus::Generated { has_program: false } => "generation ended without a program".to_owned(),
            JobStatus::Judged { passed, total } => format!("{passed} of {total} tests passed"),
            JobStatus::Error(failure) => failure.to_string(),
        };

        format!("{why}.{}", fmt::from_fn(|f| self.history(f)))
    }

    /// Writes a description of the job's earlier attempts.
    fn history(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.attempts > 0 && self.status.holder().is_none() {
            match self.attempts {
                1 => f.write_str(" It was assigned once.")?,
                n => write!(f, " It was assigned {n} times.")?,
            }
        }

        if self.failed_attempts == 0 {
            return Ok(());
        }

        write!(f, " {} failed", counted(self.failed_attempts, "attempt"))?;
        if let Some(last) = &self.last_failure {
            write!(f, ", the last one because {last}")?;
        }
        if !self.status.is_settled() {
            let most = counted(self.attempts_max, "failed attempt");
            write!(f, "; after {most} it is reported as an error")?;
        }
        f.write_str(".")
    }
}

impl fmt::Display for LeaseHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let held_s = self.held_ms / 1_000;
        write!(f, "on {} for {held_s} s", self.name)
    }
}
