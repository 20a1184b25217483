//! Copies sessions from a run's sources into that run.

use std::collections::BTreeMap;
use std::ops::Range;

use roundhouse_proto::{JobId, JobKind};

use super::{IdleReason, ProblemState, Run, RunClock};
use crate::clock::EventTime;
use crate::leases::history::BreakLength;
use crate::record::{
    AnswerOrigin, JobOutcome, JobRecord, LeaseHistory, SessionRecord, StoreWrite, StoredState,
};
use crate::run::RunSpec;
use crate::runs::sources::SourceSession;

impl Run {
    /// Returns the records that give a `part` of this run's samples their `sessions`, with the tests between rounds.
    pub(crate) fn copies_of(
        &self,
        sources: &[&Self],
        sessions: &[Option<SourceSession>],
        part: Range<usize>,
    ) -> Vec<StoreWrite> {
        let mut record = self.record.clone();
        record.awaits_source = part.end < self.problems.len();

        let mut writes = Vec::new();
        for (target, session) in self.problems[part.clone()].iter().zip(&sessions[part]) {
            let Some(session) = session else { continue };
            // It was copied before a restart, or the run has asked for it itself.
            if !target.events.is_empty() || target.generate.attempts > 0 || target.generate.holder().is_some()
            {
                continue;
            }

            let problem = session.find_in(sources);
            copy_jobs(problem, target.generate.id, &mut writes);
            copy_events(
                &sources[session.source].spec,
                problem,
                target.generate.id,
                &mut writes,
            );

            let source = &sources[session.source].record;
            record.first_grant_ms = record
                .first_grant_ms
                .into_iter()
                .chain(source.first_grant_ms)
                .min();
            record.generation_slots = record.generation_slots.max(source.generation_slots);
            record.is_restored |= source.is_restored;
            if record.endpoint.is_none() {
                record.endpoint.clone_from(&source.endpoint);
            }
        }

        writes.insert(0, StoreWrite::Run(record));
        writes
    }

    /// Applies the result of [`Self::copies_of`]. Returns the jobs that follow or change, for the caller to store.
    ///
    /// After the last part, this marks the `broken_samples`, including those that the run has begun by itself. Asking
    /// again for a broken answer can raise a score, whichever run does it.
    pub(crate) fn take_sessions(
        &mut self,
        copies: &[StoreWrite],
        broken_samples: &BTreeMap<usize, BreakLength>,
        now: EventTime,
    ) -> Vec<JobRecord> {
        // The time spent waiting is part of the sources' time, which the records bring along.
        let has_only_waited = self.record.first_grant_ms.is_none();
        let active_ms = if has_only_waited { 0 } else { self.clock_ms(now) };
        self.clock = RunClock::started(now.monotonic_ms);
        self.clock.advance_to(active_ms);
        match self.idle {
            Some(IdleReason::Paused) => self.clock.stop(now.monotonic_ms),
            _ => self.resume(now),
        }

        let mut positions = Vec::new();
        for write in copies.iter().cloned() {
            match write {
                StoreWrite::Run(record) => self.record = record,
                StoreWrite::Job(record) => {
                    if record.job.kind == JobKind::Generate {
                        positions.push(record.job.problem);
                    }
                    self.restore_job(record, now);
                }
                StoreWrite::Session(record) => self.restore_session(record),
                _ => {}
            }
        }

        let mut jobs = Vec::new();
        for position in positions {
            jobs.extend(self.add_evaluations(position));
        }
        self.count_open();

        if !self.record.awaits_source {
            for (sample, length) in broken_samples {
                let session = &mut self.problems[*sample].generate;
                session.history_mut().partial.note_break_in_source(*length);
                jobs.push(session.record());
            }
        }
        jobs
    }
}

/// Adds the records that copy a problem's generation job and round tests to another run's `session`.
fn copy_jobs(problem: &ProblemState, session: JobId, writes: &mut Vec<StoreWrite>) {
    for job in problem.jobs() {
        let kind = job.id.kind;
        if !matches!(kind, JobKind::Generate | JobKind::RoundTests { .. }) {
            continue;
        }

        let mut record = job.record();
        record.job = JobId { kind, ..session };
        // The calls that the source has lost stay on its bill alone.
        record.history = LeaseHistory::default();
        record.calls_unaccounted = 0;

        // An unfinished session goes on as if it were retried.
        let is_retried = !problem.has_generated() && matches!(job.outcome(), Some(JobOutcome::Error(_)));
        if is_retried || !job.is_settled() {
            record.state = StoredState::Queued;
            record.failed_attempts = 0;
            record.worker_name = None;
        }
        writes.push(StoreWrite::Job(record));
    }
}

/// Adds the records that copy a problem's session events to another run's `session`.
fn copy_events(source: &RunSpec, problem: &ProblemState, session: JobId, writes: &mut Vec<StoreWrite>) {
    let mut callers = problem.callers.iter().copied();
    let mut senders = problem.senders.iter().cloned();
    for (seq, event) in (1..).zip(&problem.events) {
        let caller = if event.is_answer() {
            callers.next().flatten()
        } else {
            None
        };
        let caller = caller.map(|caller| AnswerOrigin {
            is_copied: true,
            paid_by: caller.with_payer(source).paid_by.or(Some(source.run)),
            ..caller
        });

        let sender = if event.depends_on_host() {
            senders.next().flatten()
        } else {
            None
        };

        writes.push(StoreWrite::Session(SessionRecord {
            job: session,
            seq,
            at_ms: problem.generate.at_ms,
            caller,
            sender,
            event: event.clone(),
        }));
    }
}
