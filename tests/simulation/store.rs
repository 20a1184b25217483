//! The simulated store, and a queue that holds back commands until their batch of writes is durable. The store panics
//! on writes that violate an invariant.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use roundhouse_core::record::{
    JobOutcome, JobRecord, LostCalls, PendingFile, RunRecord, SessionRecord, StoreWrite, StoredRecords,
    StoredState,
};
use roundhouse_core::{Command, Effects, LinkId, link_blocked_by};
use roundhouse_proto::link::JobResult;
use roundhouse_proto::{JobId, JobKind, LeaseId, RunId, SessionEvent, WorkerId};

use crate::simulation::ledger::Ledger;
use crate::simulation::script::usage;

/// Holds each batch of writes until it is durable, and the batch's commands until they are executed.
#[derive(Debug, Default)]
pub(crate) struct Committer {
    /// Batches that are not durable yet. Each is paired with the job assignments that were sent without waiting for
    /// that batch to become durable.
    waiting: VecDeque<(Effects, Vec<(LeaseId, JobId)>)>,
    durable: VecDeque<Command>,
}

impl Committer {
    pub(crate) fn take(&mut self, effects: Effects, granted: Vec<(LeaseId, JobId)>) {
        if effects != Effects::default() {
            self.waiting.push_back((effects, granted));
        }
    }

    /// Removes the next batch to store. The caller must pass the batch's commands to [`Self::release_later`].
    pub(crate) fn next(&mut self) -> Option<(Effects, Vec<(LeaseId, JobId)>)> {
        self.waiting.pop_front()
    }

    pub(crate) fn release_later(&mut self, commands: Vec<Command>) {
        self.durable.extend(commands);
    }

    pub(crate) fn release(&mut self) -> Option<Command> {
        self.durable.pop_front()
    }

    /// Whether a durable batch has a command to write this file that has not been executed yet.
    pub(crate) fn has_pending_write(&self, pending: PendingFile) -> bool {
        let is_it =
            |command: &Command| matches!(command, Command::WriteFiles(files) if files.pending() == pending);
        self.durable.iter().any(is_it)
    }

    /// Whether `link` has a pending message that job assignments must not overtake.
    pub(crate) fn has_blocking_message(&self, link: LinkId) -> bool {
        let waiting = self.waiting.iter().flat_map(|(effects, _)| &effects.commands);
        waiting
            .chain(&self.durable)
            .any(|command| link_blocked_by(command) == Some(link))
    }

    /// Whether every batch is durable.
    pub(crate) fn is_durable(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether any durable batch still has commands to execute.
    pub(crate) fn is_releasing(&self) -> bool {
        !self.durable.is_empty()
    }

    pub(crate) fn waiting_n(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.durable.is_empty()
    }
}

/// The durable state.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Disk {
    epoch: u32,
    runs: BTreeMap<RunId, RunRecord>,
    jobs: BTreeMap<JobId, JobRecord>,
    sessions: BTreeMap<JobId, Vec<SessionRecord>>,
    pending: BTreeSet<PendingFile>,
    draining: BTreeSet<WorkerId>,
    /// The serial numbers of the calls whose responses are counted as lost.
    lost: BTreeSet<u64>,
    /// Runs whose cancellation became durable in an earlier batch. A client may already have seen these cancellations.
    cancelled: BTreeSet<RunId>,
    /// Number of applied batches.
    batches_n: usize,
    /// Two counts of jobs that workers were allowed to continue: after a coordinator restart, and after the worker's
    /// grace period expired.
    adopted: (usize, usize),
}

impl Disk {
    /// Applies a batch, and asserts that each write is a valid transition from the stored state.
    pub(crate) fn apply(&mut self, batch: &[StoreWrite], ledger: &Ledger) {
        if batch.is_empty() {
            return;
        }
        let reopened: Vec<RunId> = self.reopened_by(batch).collect();
        self.cancelled.retain(|run| !reopened.contains(run));
        for write in batch {
            match write {
                StoreWrite::Epoch(epoch) => {
                    assert!(*epoch > self.epoch, "epoch {epoch} came after {}", self.epoch);
                }
                StoreWrite::Job(record) => {
                    self.check_lost(record, ledger);
                    self.check_job(record, ledger);
                    self.count_adoption(record);
                }
                StoreWrite::Session(record) => self.check_session(record, ledger),
                StoreWrite::Run(record) => self.check_run(record),
                StoreWrite::Schema(_)
                | StoreWrite::Pending(_)
                | StoreWrite::Written(_)
                | StoreWrite::Draining(_)
                | StoreWrite::DrainEnded(_) => {}
                StoreWrite::Deleted(run) => panic!("unexpected deletion of run {run}"),
            }
            self.put(write);
        }
        self.batches_n += 1;
        let cancelled = self.runs.values().filter(|run| run.cancelled.is_some());
        self.cancelled.extend(cancelled.map(|run| run.run));
    }

    /// Returns the cancelled runs that `batch` reopens.
    pub(crate) fn reopened_by(&self, batch: &[StoreWrite]) -> impl Iterator<Item = RunId> {
        batch.iter().filter_map(|write| match write {
            StoreWrite::Run(record) if record.cancelled.is_none() && self.is_cancelled(record.run) => {
                Some(record.run)
            }
            StoreWrite::Epoch(_)
            | StoreWrite::Schema(_)
            | StoreWrite::Run(_)
            | StoreWrite::Job(_)
            | StoreWrite::Session(_)
            | StoreWrite::Pending(_)
            | StoreWrite::Written(_)
            | StoreWrite::Deleted(_)
            | StoreWrite::Draining(_)
            | StoreWrite::DrainEnded(_) => None,
        })
    }

    /// Asserts that applying a batch a second time changes nothing. The coordinator reapplies a batch after it reopens
    /// a failed store.
    pub(crate) fn assert_applied(&self, batch: &[StoreWrite]) {
        let mut again = self.clone();
        for write in batch {
            again.put(write);
        }
        assert_eq!(again, *self, "applying a batch twice changes the state");
    }

    fn put(&mut self, write: &StoreWrite) {
        match write.clone() {
            StoreWrite::Epoch(epoch) => self.epoch = epoch,
            StoreWrite::Schema(_) => {}
            StoreWrite::Run(record) => drop(self.runs.insert(record.run, record)),
            StoreWrite::Job(record) => drop(self.jobs.insert(record.job, record)),
            StoreWrite::Session(record) => {
                let events = self.sessions.entry(record.job).or_default();
                events.retain(|event| event.seq != record.seq);
                events.push(record);
                events.sort_by_key(|event| event.seq);
            }
            StoreWrite::Pending(file) => drop(self.pending.insert(file)),
            StoreWrite::Written(file) => drop(self.pending.remove(&file)),
            StoreWrite::Draining(worker) => drop(self.draining.insert(worker)),
            StoreWrite::DrainEnded(worker) => drop(self.draining.remove(&worker)),
            StoreWrite::Deleted(run) => {
                self.runs.remove(&run);
                self.jobs.retain(|job, _| job.run != run);
                self.sessions.retain(|job, _| job.run != run);
                self.pending.retain(|file| file.run() != run);
            }
        }
    }

    /// Asserts that a run's endpoint and interpreter do not change once they have produced results.
    fn check_run(&self, record: &RunRecord) {
        let Some(before) = self.runs.get(&record.run) else {
            return;
        };
        let of_run = |job: &JobId| job.run == record.run;
        let has_answers = self.sessions.keys().any(of_run);
        // Allow one judged job, because the job that causes a new interpreter to be chosen is stored before the run
        // record is.
        let judged = self.jobs.values().filter(|job| {
            let is_judged = match &job.state {
                // Ignore leases from before the last restart, because their workers might never reconnect.
                StoredState::Queued | StoredState::Leased { .. } => self.lease_of(&job.job).is_some(),
                StoredState::Settled(outcome) => matches!(outcome, JobOutcome::Evaluated { .. }),
            };
            of_run(&job.job) && job.job.kind != JobKind::Generate && is_judged
        });
        let has_verdicts = judged.count() > 1;
        for (before, after, is_kept) in [
            (&before.endpoint, &record.endpoint, has_answers),
            (&before.interpreter, &record.interpreter, has_verdicts),
        ] {
            assert!(
                before.is_none() || before == after || !is_kept,
                "{before:?} was chosen, then {after:?}"
            );
        }
    }

    /// Asserts that a job's state transition is valid. A job moves between queued and leased until it has a final
    /// result. After that, its state changes only if it is retried after an infrastructure error. The final result must
    /// arrive under the job's current lease.
    fn check_job(&self, record: &JobRecord, ledger: &Ledger) {
        let JobRecord { job, state, .. } = record;
        assert!(
            self.runs.contains_key(&job.run),
            "{job} does not belong to a stored run"
        );
        let before = self.jobs.get(job);
        if before.is_some_and(|before| differs_only_in_leftovers(before, record)) {
            return;
        }
        // A manual retry resets the attempt count.
        let is_reopened =
            *state == StoredState::Queued && before.is_some_and(|before| before.state.outcome().is_some());
        let attempts = before
            .filter(|_| !is_reopened)
            .map_or(0, |before| before.attempts);
        let is_adopted = match state {
            StoredState::Leased { worker, .. } => {
                before.is_some_and(|before| is_adopted(before, *worker, record))
            }
            StoredState::Queued | StoredState::Settled(_) => false,
        };
        let is_new_attempt = matches!(state, StoredState::Leased { .. }) && !is_adopted;
        assert_eq!(
            record.attempts,
            attempts + u32::from(is_new_attempt),
            "{before:?} became {record:?}: grants are miscounted"
        );
        match (before.map(|before| &before.state), state) {
            (Some(StoredState::Settled(JobOutcome::Error(_))), StoredState::Queued) => {
                assert!(
                    !self.is_cancelled(job.run),
                    "{job} of a cancelled run was retried"
                );
            }
            (Some(StoredState::Settled(_)), _) => {
                panic!("{job} was settled, then changed: {before:?} became {record:?}");
            }
            (_, StoredState::Queued) => {}
            (before, StoredState::Leased { lease, .. }) => {
                assert!(
                    !self.is_cancelled(job.run),
                    "{job} of a cancelled run was assigned"
                );
                assert_eq!(lease.epoch, self.epoch, "{job} has a lease from another epoch");
                if let Some(StoredState::Leased { lease: old, .. }) = before {
                    assert!(old.epoch < lease.epoch, "{job} has two leases: {old} and {lease}");
                }
                assert_eq!(
                    record.history.lapsed, None,
                    "{job} is leased but still marked as lapsed"
                );
            }
            (_, StoredState::Settled(outcome)) => {
                assert!(
                    !self.is_cancelled(job.run),
                    "{job} was settled after its run was cancelled: {outcome:?}"
                );
                self.check_outcome(job, outcome, ledger);
            }
        }
    }

    fn count_adoption(&mut self, after: &JobRecord) {
        let Some(before) = self.jobs.get(&after.job) else {
            return;
        };
        let is_adopted =
            matches!(after.state, StoredState::Leased { .. }) && after.attempts == before.attempts;
        let (restarted, returned) = &mut self.adopted;
        match before.state {
            StoredState::Leased { .. } if is_adopted && before.state != after.state => *restarted += 1,
            StoredState::Queued if is_adopted => *returned += 1,
            StoredState::Leased { .. } | StoredState::Queued | StoredState::Settled(_) => {}
        }
    }

    /// Asserts that a response is counted as lost at most once, and never as both lost and accepted.
    fn check_lost(&mut self, record: &JobRecord, ledger: &Ledger) {
        let before = self.jobs.get(&record.job).map(|before| before.history.lost);
        let (before, after) = (before.unwrap_or_default(), record.history.lost);
        if before == after {
            return;
        }
        // The number of input tokens identifies the call.
        let serial = after.usage.input - before.usage.input;
        let call = ledger.call(serial).expect("a lost answer was paid for");
        let calls = 1;
        let usage = usage(usize::try_from(serial).expect("the value fits"));
        assert_eq!(
            (call.key.session, after),
            (record.job, before.plus(LostCalls { calls, usage })),
            "call {serial} should be recorded as lost"
        );
        let is_that = |record: &SessionRecord| matches!(&record.event, SessionEvent::Said { usage: Some(said), .. } if said.input == serial);
        assert!(
            self.lost.insert(serial) && !self.events(&record.job).iter().any(is_that),
            "call {serial} of {} is lost but was already counted",
            record.job
        );
    }

    fn check_outcome(&self, job: &JobId, outcome: &JobOutcome, ledger: &Ledger) {
        match outcome {
            JobOutcome::Error(_) => {}
            JobOutcome::Generated(generated) => {
                assert_eq!(job.kind, JobKind::Generate);
                let lease = self.lease_of(job);
                let last = self.events(job).last();
                let finished = SessionEvent::Finished(generated.clone());
                assert!(
                    lease.is_some() && last.is_some_and(|last| last.event == finished),
                    "{job} was settled without a final event: it has lease {lease:?} and ended with {last:?}"
                );
            }
            JobOutcome::Evaluated {
                report,
                passed,
                total,
                audit,
            } => {
                let lease = self.lease_of(job);
                let came = lease.and_then(|lease| ledger.result(lease));
                let is_that = matches!(came, Some(JobResult::Evaluated { report: r, passed: p, total: t, internal_error: None, audit: a, .. })
                    if (r, p, t, a) == (report, passed, total, audit));
                assert!(
                    is_that,
                    "{job} under {lease:?} was settled by {report:?}; its holder sent {came:?}"
                );
            }
        }
    }

    fn check_session(&self, record: &SessionRecord, ledger: &Ledger) {
        let SessionRecord { job, seq, event, .. } = record;
        let events = self.events(job);
        let next = events.last().map_or(1, |last| last.seq + 1);
        assert_eq!(
            *seq, next,
            "the events of {job} are not numbered in order: {event:?}"
        );
        assert!(
            !self.is_cancelled(job.run),
            "{job} of a cancelled run is still running: {event:?}"
        );
        let lease = self.lease_of(job).expect("a running session has a lease");
        assert_eq!(
            ledger.sent_event(lease, *seq),
            Some(event),
            "event {seq} of {job} was not sent under its lease {lease}"
        );
    }

    /// Returns a job's lease, if that lease was issued since the coordinator last started.
    pub(crate) fn lease_of(&self, job: &JobId) -> Option<LeaseId> {
        match self.jobs.get(job)?.state {
            StoredState::Leased { lease, .. } => Some(lease).filter(|lease| lease.epoch == self.epoch),
            StoredState::Queued | StoredState::Settled(_) => None,
        }
    }

    /// Returns a job's lease, even if the lease predates the last restart and the worker has not reconnected yet.
    pub(crate) fn held_under(&self, job: &JobId) -> Option<LeaseId> {
        match self.jobs.get(job)?.state {
            StoredState::Leased { lease, .. } => Some(lease),
            StoredState::Queued | StoredState::Settled(_) => None,
        }
    }

    /// Returns the serial numbers of the calls whose responses are counted as lost.
    pub(crate) fn lost(&self) -> &BTreeSet<u64> {
        &self.lost
    }

    pub(crate) fn stored(&self) -> StoredRecords {
        StoredRecords {
            epoch: self.epoch,
            runs: self.runs.values().cloned().collect(),
            jobs: self.jobs.values().cloned().collect(),
            sessions: self.sessions.values().flatten().cloned().collect(),
            pending: self.pending.iter().copied().collect(),
            draining: self.draining.iter().copied().collect(),
        }
    }

    /// Returns two counts of jobs that workers were allowed to continue: after a coordinator restart, and after the
    /// worker's grace period expired.
    pub(crate) fn adopted(&self) -> (usize, usize) {
        self.adopted
    }

    pub(crate) fn batches_n(&self) -> usize {
        self.batches_n
    }

    pub(crate) fn job(&self, job: &JobId) -> Option<&JobRecord> {
        self.jobs.get(job)
    }

    pub(crate) fn jobs(&self) -> impl Iterator<Item = &JobRecord> {
        self.jobs.values()
    }

    pub(crate) fn outcome(&self, job: &JobId) -> Option<&JobOutcome> {
        self.jobs.get(job)?.state.outcome()
    }

    pub(crate) fn run(&self, run: RunId) -> Option<&RunRecord> {
        self.runs.get(&run)
    }

    pub(crate) fn events(&self, job: &JobId) -> &[SessionRecord] {
        self.sessions.get(job).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn is_cancelled(&self, run: RunId) -> bool {
        self.cancelled.contains(&run)
    }

    /// Whether a run has finished or been cancelled.
    pub(crate) fn is_ended(&self, run: RunId) -> bool {
        let is_ended = |run: &RunRecord| run.finished.is_some() || run.cancelled.is_some();
        self.runs.get(&run).is_some_and(is_ended)
    }

    /// Runs that a user paused.
    pub(crate) fn paused(&self) -> impl Iterator<Item = RunId> {
        let paused = self.runs.values().filter(|run| run.pause.is_some());
        paused.map(|run| run.run)
    }

    /// Returns the workers that the operator is draining.
    pub(crate) fn draining(&self) -> &BTreeSet<WorkerId> {
        &self.draining
    }

    pub(crate) fn pending(&self) -> &BTreeSet<PendingFile> {
        &self.pending
    }
}

/// Whether two job records differ only in the bookkeeping for expired leases.
fn differs_only_in_leftovers(before: &JobRecord, after: &JobRecord) -> bool {
    let mut after = after.clone();
    after.calls_unaccounted = before.calls_unaccounted;
    if after.history.alias == before.history.alias {
        after.history = before.history.clone();
    }
    *before == after
}

/// Whether `worker` is using a new lease to continue the job that it last held. This does not count as a new attempt,
/// and any of the job's counters that were incremented when the old lease expired are restored.
fn is_adopted(before: &JobRecord, worker: WorkerId, after: &JobRecord) -> bool {
    let Some(alias) = after.history.alias else {
        return false;
    };
    let (lease, known_as, charged) = match (&before.state, before.history.lapsed) {
        (
            StoredState::Leased {
                lease,
                worker: holder,
            },
            None,
        ) if *holder == worker => (*lease, before.history.alias, 0),
        (StoredState::Queued, Some(lapsed)) if lapsed.worker == worker => {
            (lapsed.lease, lapsed.alias, u32::from(lapsed.is_charged))
        }
        (StoredState::Leased { .. } | StoredState::Queued | StoredState::Settled(_), _) => {
            panic!("{after:?} is adopted by a worker that did not hold it: {before:?}")
        }
    };
    assert!(
        alias == lease || Some(alias) == known_as,
        "{after:?} is adopted from a lease that is not the latest: {before:?}"
    );
    assert_eq!(
        after.failed_attempts,
        before.failed_attempts.saturating_sub(charged)
    );
    true
}
