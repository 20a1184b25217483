//! Copies the sessions of a run into another run that asks the same questions in the same order.

use std::ops::Range;
use std::sync::Arc;

use roundhouse_proto::{JobId, JobKind, SessionEvent};

use super::{IdleReason, Run, RunClock};
use crate::clock::EventTime;
use crate::record::{
    AnswerOrigin, JobRecord, LeaseHistory, RunRecord, SessionRecord, StoreWrite, StoredState,
};

impl Run {
    /// Whether every session has ended without an error. In a run with errors, that is only checked once the run is over.
    pub(crate) fn has_all_answers(&self) -> bool {
        let mut sessions = self.problems.iter().map(super::ProblemState::generation);
        self.generation_is_over()
            && (self.errors_n == 0 || (self.is_over() && sessions.all(|it| matches!(it, Some(Ok(_))))))
    }

    /// Returns the records that give `target` a part of this run's sessions, with the tests between their rounds.
    pub(crate) fn sessions_for(&self, target: &Self, part: Range<usize>) -> Vec<StoreWrite> {
        let mut writes = vec![StoreWrite::Run(RunRecord {
            awaits_source: part.end < target.problems.len(),
            first_grant_ms: self.record.first_grant_ms,
            generation_slots: self.record.generation_slots,
            endpoint: self.record.endpoint.clone(),
            is_restored: self.record.is_restored,
            ..target.record.clone()
        })];
        for (problem, copy) in self.problems.iter().skip(part.start).zip(&target.problems[part]) {
            if !copy.events.is_empty() {
                // It was copied before a restart.
                continue;
            }
            let session = copy.generate.id;
            for job in problem.jobs() {
                let kind @ (JobKind::Generate | JobKind::RoundTests { .. }) = job.id.kind else {
                    continue;
                };
                // Only the tests of a failed session can still be leased. A retry of that session needs them again.
                let record = job.record();
                writes.push(StoreWrite::Job(JobRecord {
                    job: JobId { kind, ..session },
                    state: if job.is_settled() {
                        record.state
                    } else {
                        StoredState::Queued
                    },
                    history: LeaseHistory::default(),
                    ..record
                }));
            }
            let mut callers = problem.callers.iter();
            for (seq, event) in (1..).zip(&problem.events) {
                let caller = matches!(event, SessionEvent::Said { .. }).then(|| *callers.next()?);
                writes.push(StoreWrite::Session(SessionRecord {
                    job: session,
                    seq,
                    at_ms: problem.generate.at_ms,
                    caller: caller.flatten().map(|caller| AnswerOrigin {
                        is_copied: true,
                        ..caller
                    }),
                    event: event.clone(),
                }));
            }
        }
        writes
    }

    /// Applies the result of [`Self::sessions_for`]. Returns the evaluations that follow, for the caller to store.
    pub(crate) fn take_sessions(
        &mut self,
        copies: &[StoreWrite],
        part: Range<usize>,
        now: EventTime,
    ) -> Vec<JobRecord> {
        // The time spent waiting is part of the source's time, which the records bring along.
        self.clock = RunClock::started(now.monotonic_ms);
        self.clock
            .advance_to(self.jobs().map(|job| job.at_ms).max().unwrap_or(0));
        self.copied_n = part.end;
        match self.idle {
            Some(IdleReason::Paused) => self.clock.stop(now.monotonic_ms),
            _ => self.resume(now),
        }
        for write in copies.iter().cloned() {
            match write {
                StoreWrite::Run(record) => self.record = record,
                StoreWrite::Job(record) => self.restore_job(record, now),
                StoreWrite::Session(record) => self.restore_session(record),
                _ => {}
            }
        }
        let spec = Arc::clone(&self.spec);
        let evaluations = spec.problems[part]
            .iter()
            .flat_map(|problem| self.add_evaluations(problem.position));
        let evaluations = evaluations.collect();
        self.count_open();
        evaluations
    }
}
