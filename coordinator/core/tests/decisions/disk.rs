//! An in-memory model of the store, built by applying batches of writes. It panics on invalid writes.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::record::{
    JobOutcome, JobRecord, PendingFile, RunRecord, SessionRecord, StoreWrite, StoredRecords, StoredState,
};
use roundhouse_proto::{JobId, RunId, WorkerId};

#[derive(Clone, Debug, Default)]
pub(crate) struct FakeDisk {
    epoch: u32,
    runs: BTreeMap<RunId, RunRecord>,
    jobs: BTreeMap<JobId, JobRecord>,
    sessions: BTreeMap<(JobId, u64), SessionRecord>,
    pending: BTreeSet<PendingFile>,
    draining: BTreeSet<WorkerId>,
}

impl FakeDisk {
    pub(crate) fn of(batches: &[Vec<StoreWrite>]) -> Self {
        let mut disk = Self::default();
        for batch in batches {
            disk.apply(batch);
        }
        disk
    }

    pub(crate) fn apply(&mut self, batch: &[StoreWrite]) {
        for write in batch {
            match write.clone() {
                StoreWrite::Epoch(epoch) => {
                    assert!(epoch > self.epoch, "epoch {epoch} came after {}", self.epoch);
                    self.epoch = epoch;
                }
                StoreWrite::Schema(_) => {}
                StoreWrite::Run(record) => {
                    self.runs.insert(record.run, record);
                }
                StoreWrite::Job(record) => self.job(&record),
                StoreWrite::Session(record) => {
                    let last = self.sessions.range((record.job, 0)..=(record.job, u64::MAX));
                    let next = last.last().map_or(1, |((_, seq), _)| seq + 1);
                    assert_eq!(record.seq, next, "events of {} are numbered in order", record.job);
                    self.sessions.insert((record.job, record.seq), record);
                }
                StoreWrite::Pending(file) => {
                    self.pending.insert(file);
                }
                StoreWrite::Written(file) => {
                    self.pending.remove(&file);
                }
                StoreWrite::Draining(worker) => {
                    self.draining.insert(worker);
                }
                StoreWrite::DrainEnded(worker) => {
                    assert!(self.draining.remove(&worker), "{worker} is not draining");
                }
                StoreWrite::Deleted(run) => {
                    self.runs.remove(&run);
                    self.jobs.retain(|job, _| job.run != run);
                    self.sessions.retain(|(job, _), _| job.run != run);
                    self.pending.retain(|file| file.run() != run);
                }
            }
        }
    }

    fn job(&mut self, record: &JobRecord) {
        assert!(
            self.runs.contains_key(&record.job.run),
            "{} does not belong to a stored run",
            record.job
        );
        let before = self.jobs.insert(record.job, record.clone());
        if let Some(before) = before
            && let StoredState::Settled(outcome) = &before.state
        {
            let is_retry = matches!(outcome, JobOutcome::Error(_)) && record.state == StoredState::Queued;
            assert!(
                is_retry || before == *record,
                "{before:?} was settled, then {record:?}"
            );
        }
    }

    pub(crate) fn stored(&self) -> StoredRecords {
        StoredRecords {
            epoch: self.epoch,
            runs: self.runs.values().cloned().collect(),
            jobs: self.jobs.values().cloned().collect(),
            sessions: self.sessions.values().cloned().collect(),
            pending: self.pending.iter().copied().collect(),
            draining: self.draining.iter().copied().collect(),
        }
    }
}
