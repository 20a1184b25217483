//! One job in memory: its state and the transitions between states.

use std::sync::LazyLock;

use roundhouse_proto::link::EndpointOffer;
use roundhouse_proto::{JobId, JobKind, LeaseId, WorkerId, is_default};

use crate::clock::EventTime;
use crate::event::LinkId;
use crate::leases::history::LeaseHistory;
use crate::record::{
    AnswerOrigin, EvaluationSubject, JobOutcome, JobRecord, LAST_FAILURE_CHARS_MAX, StoredState,
};
use crate::runs::losses::RetryScope;

/// State of a job.
///
/// ```text
/// Held ◄─► Ready ──► Leased ──► Settled
///  ▲ ▲                 │           │
///  │ └─────────────────┘           │ lease ended: worker lost, job released or cancelled, or infrastructure error
///  └───────────────────────────────┘ retried
/// ```
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum JobState {
    /// Waiting for something other than a worker, such as the end of all sessions. A round's tests stay in this state
    /// once their session has ended. So do the jobs of a cancelled run, unless the user retries the run.
    Held,
    /// Waiting for a worker.
    Ready,
    /// Assigned to a worker.
    Leased {
        lease: LeaseId,
        worker: WorkerId,
        /// The link on which the job was assigned or resumed. None if the lease predates the coordinator's last restart
        /// and the worker has not reconnected.
        link: Option<LinkId>,
        since_ms: u64,
    },
    /// Finished with a final outcome.
    Settled(Box<JobOutcome>),
}

/// A job. [`JobRecord`] documents the fields.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Job {
    pub(crate) id: JobId,
    pub(crate) attempts: u32,
    pub(crate) failed_attempts: u32,
    /// The program and test cases. Like the other fields that most waiting jobs lack, this one is boxed to save memory,
    /// because a large run creates one job per problem at submission.
    pub(crate) subject: Option<Box<EvaluationSubject>>,
    pub(crate) busy_ms: u64,
    pub(crate) at_ms: u64,
    pub(crate) calls_unaccounted: u32,
    pub(crate) last_failure: Option<String>,
    pub(crate) replica: Option<Box<str>>,
    pub(crate) worker_name: Option<Box<str>>,
    pub(crate) state: JobState,
    history: Option<Box<LeaseHistory>>,
}

impl Job {
    pub(crate) fn new(id: JobId, subject: Option<EvaluationSubject>) -> Self {
        Self {
            id,
            attempts: 0,
            failed_attempts: 0,
            subject: subject.map(Box::new),
            busy_ms: 0,
            at_ms: 0,
            calls_unaccounted: 0,
            last_failure: None,
            replica: None,
            worker_name: None,
            state: JobState::Held,
            history: None,
        }
    }

    /// Restores a stored job at `now_ms`. If the job is leased, its worker is expected to reconnect.
    pub(crate) fn from_record(record: JobRecord, now_ms: u64) -> Self {
        let state = match record.state {
            StoredState::Queued => JobState::Held,
            StoredState::Leased { lease, worker } => JobState::Leased {
                lease,
                worker,
                link: None,
                since_ms: now_ms,
            },
            StoredState::Settled(outcome) => JobState::Settled(Box::new(outcome)),
        };
        let history = if is_default(&record.history) {
            None
        } else {
            Some(Box::new(record.history))
        };

        Self {
            id: record.job,
            attempts: record.attempts,
            failed_attempts: record.failed_attempts,
            subject: record.subject.map(Box::new),
            busy_ms: record.busy_ms,
            at_ms: record.at_ms,
            calls_unaccounted: record.calls_unaccounted,
            last_failure: record.last_failure,
            replica: record.replica.map(String::into_boxed_str),
            worker_name: record.worker_name.map(String::into_boxed_str),
            state,
            history,
        }
    }

    pub(crate) fn record(&self) -> JobRecord {
        let state = match &self.state {
            JobState::Held | JobState::Ready => StoredState::Queued,
            JobState::Leased { lease, worker, .. } => StoredState::Leased {
                lease: *lease,
                worker: *worker,
            },
            JobState::Settled(outcome) => StoredState::Settled(JobOutcome::clone(outcome)),
        };

        JobRecord {
            job: self.id,
            attempts: self.attempts,
            failed_attempts: self.failed_attempts,
            subject: self.subject.as_deref().cloned(),
            busy_ms: self.busy_ms,
            at_ms: self.at_ms,
            calls_unaccounted: self.calls_unaccounted,
            last_failure: self.last_failure.clone(),
            replica: self.replica.as_deref().map(str::to_owned),
            worker_name: self.worker_name.as_deref().map(str::to_owned),
            state,
            history: self.history().clone(),
        }
    }

    /// Returns the history of the job's past leases.
    pub(crate) fn history(&self) -> &LeaseHistory {
        static NONE: LazyLock<LeaseHistory> = LazyLock::new(LeaseHistory::default);
        self.history.as_deref().unwrap_or(&NONE)
    }

    pub(crate) fn history_mut(&mut self) -> &mut LeaseHistory {
        self.history.get_or_insert_default()
    }

    /// Changes the lease history, if there is one.
    pub(crate) fn update_history(&mut self, change: impl FnOnce(&mut LeaseHistory)) {
        if let Some(history) = &mut self.history {
            change(history);
        }
    }

    pub(crate) fn outcome(&self) -> Option<&JobOutcome> {
        match &self.state {
            JobState::Settled(outcome) => Some(outcome),
            JobState::Held | JobState::Ready | JobState::Leased { .. } => None,
        }
    }

    pub(crate) fn holder(&self) -> Option<(LeaseId, WorkerId)> {
        match self.state {
            JobState::Leased { lease, worker, .. } => Some((lease, worker)),
            JobState::Held | JobState::Ready | JobState::Settled(_) => None,
        }
    }

    /// Returns the worker and attempt number to store with the session's next answer, or None if the job is not leased.
    pub(crate) fn caller(&self, now: EventTime, server: Option<&EndpointOffer>) -> Option<AnswerOrigin> {
        self.holder().map(|(_, worker)| AnswerOrigin {
            worker,
            attempt: self.attempts,
            answered_unix_s: Some(now.wall.unix_us.div_euclid(1_000_000)),
            is_copied: false,
            paid_by: None,
            server: server.and_then(EndpointOffer::lasting_id),
            checkpoint: server.and_then(|server| server.checkpoint),
        })
    }

    /// Returns the number of milliseconds since the job was leased, or None if it is not leased.
    pub(crate) fn held_ms(&self, now_ms: u64) -> Option<u64> {
        match self.state {
            JobState::Leased { since_ms, .. } => Some(now_ms.saturating_sub(since_ms)),
            JobState::Held | JobState::Ready | JobState::Settled(_) => None,
        }
    }

    /// Records why an attempt failed.
    pub(crate) fn note_failure(&mut self, reason: &str) {
        self.last_failure = Some(reason.chars().take(LAST_FAILURE_CHARS_MAX).collect());
    }

    /// Whether the job was leased before the coordinator's last restart and its worker has not reconnected.
    pub(crate) fn awaits_holder(&self) -> bool {
        matches!(self.state, JobState::Leased { link: None, .. })
    }

    pub(crate) fn is_settled(&self) -> bool {
        matches!(self.state, JobState::Settled(_))
    }

    pub(crate) fn has_error_in(&self, scope: RetryScope) -> bool {
        matches!(self.outcome(), Some(JobOutcome::Error(failure)) if scope.includes(self.id.kind, failure))
    }

    /// Reopens the job if it ended with an error in `scope`. Returns whether it was reopened.
    pub(crate) fn reopen_error(&mut self, scope: RetryScope) -> bool {
        if !self.has_error_in(scope) {
            return false;
        }

        self.state = JobState::Held;
        self.attempts = 0;
        self.failed_attempts = 0;
        self.worker_name = None;
        true
    }

    /// Ends the current lease, without counting its time.
    pub(crate) fn clear_lease(&mut self) {
        self.state = JobState::Held;
        self.update_history(|history| history.alias = None);
    }

    /// Ends the current lease and makes the job wait again. `at_ms` is the run's active time so far.
    pub(crate) fn wait_again(&mut self, now: EventTime, at_ms: u64) {
        // If the worker has not reconnected, there is no way to know whether it was busy.
        if self.id.kind == JobKind::Generate && !self.awaits_holder() {
            self.busy_ms += self.held_ms(now.monotonic_ms).unwrap_or(0);
        }

        self.at_ms = at_ms;
        self.clear_lease();
    }

    /// Lets the job's worker continue under the lease `new`, which replaces the ended lease `old`. Any failed attempt
    /// or unaccounted call that was counted when `old` ended is removed from the count.
    pub(crate) fn adopt(
        &mut self,
        old: LeaseId,
        new: LeaseId,
        worker: WorkerId,
        link: LinkId,
        now: EventTime,
    ) {
        let since_ms = match self.state {
            JobState::Leased { since_ms, .. } => since_ms,
            JobState::Held | JobState::Ready | JobState::Settled(_) => now.monotonic_ms,
        };

        let history = self.history_mut();
        history.alias = Some(old);
        if let Some(lapsed) = history.lapsed.take() {
            let counted_calls = history.reopen(lapsed.lease);
            self.calls_unaccounted = self.calls_unaccounted.saturating_sub(counted_calls);
            if lapsed.is_charged {
                self.failed_attempts = self.failed_attempts.saturating_sub(1);
                self.last_failure = None;
            }
        }

        self.state = JobState::Leased {
            lease: new,
            worker,
            link: Some(link),
            since_ms,
        };
    }
}
