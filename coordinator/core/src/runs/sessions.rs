//! Handles session events, the tests that sessions request, and the reports that they wait for.
//!
//! An event is accepted only if it carries the session's current lease and the next sequence number. It is stored
//! before it is acknowledged. [`crate::runs::settle`] handles the end of a session.

use roundhouse_proto::link::CoordMsg;
use roundhouse_proto::{JobId, JobKind, LeaseId, Notice, Remark, SessionEvent};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::event::LinkId;
use crate::job::Job;
use crate::leases::table::LeaseProgress;
use crate::leases::take_back::AttemptEnd;
use crate::record::{AnswerOrigin, EvaluationSubject, JobOutcome, PendingFile, SessionRecord, StoreWrite};

impl Coordinator {
    #[expect(
        clippy::too_many_arguments,
        reason = "the fields of one event and where its effects go"
    )]
    pub(crate) fn session_advanced(
        &mut self,
        now: EventTime,
        link: LinkId,
        id: JobId,
        lease: LeaseId,
        seq: u64,
        event: SessionEvent,
        effects: &mut Effects,
    ) {
        if self.job_under(link, lease) != Some(id) || id.kind != JobKind::Generate {
            self.count_lost(&id, lease, seq, &event, effects);
            self.send_forget(now, link, lease, id, effects);
            return;
        }

        let sender = match self.fleet.worker_on(link) {
            Some(worker) if event.depends_on_host() => self.recorded_name(worker),
            _ => None,
        };

        let Some(run) = self.runs.get_mut(&id.run) else {
            return;
        };
        let at_ms = run.clock_ms(now);
        let Some((_, problem)) = run.problem(id.problem) else {
            return;
        };

        let last_seq = problem.events.len() as u64;
        if seq > last_seq + 1 {
            // The coordinator has lost events that it had acknowledged, for example because its disk was restored from
            // a backup. The worker has already discarded them, so another attempt continues from the stored events.
            self.take_back(now, lease, AttemptEnd::Torn, effects);
            self.count_lost(&id, lease, seq, &event, effects);
            self.send_forget(now, link, lease, id, effects);
            return;
        }

        self.leases.note_advance(lease, now.monotonic_ms);
        if seq <= last_seq {
            effects.send(link, CoordMsg::Ack { lease, seq: last_seq });
            return;
        }

        // A restarted method asks for its tests again. If that were progress, tests that can never be judged would
        // not use up the session's attempts.
        let is_repeated_request =
            matches!(event, SessionEvent::TestRequest { .. }) && problem.events.contains(&event);

        self.tally.count_event(&event, run.pays_for_calls());
        // These are no progress either, or a method that is always killed would never use up its attempts.
        let is_about_process = matches!(
            event,
            SessionEvent::MethodEnded(_) | SessionEvent::FilesRead { .. }
        );
        if !is_about_process && !is_repeated_request {
            self.leases.note_progress(lease, LeaseProgress::Advanced);
        }

        let replica = self.leases.get(lease).and_then(|lease| lease.replica);
        let caller = match event {
            SessionEvent::Said { paid_by, .. } => {
                self.leases.note_answer(lease, link);
                if let Some(replica) = replica
                    && paid_by.is_none()
                {
                    run.outages.answered(replica);
                }
                let server = run.replica_in(&self.fleet, &id);
                let caller = run.job(&id).and_then(|job| job.caller(now, server));
                caller.map(|caller| AnswerOrigin {
                    is_copied: paid_by.is_some(),
                    paid_by,
                    ..caller
                })
            }
            SessionEvent::Finished(_) => {
                if let Some(replica) = replica {
                    run.outages.session_succeeded(replica);
                }
                None
            }
            SessionEvent::CallsInFlight { .. }
            | SessionEvent::FilesRead { .. }
            | SessionEvent::MethodEnded(_)
            | SessionEvent::TestRequest { .. }
            | SessionEvent::RoundEnd { .. } => None,
        };

        let new_remarks = run.add_event(id.problem, caller, sender.clone(), event.clone());
        effects.write(StoreWrite::Session(SessionRecord {
            job: id,
            seq,
            at_ms,
            caller,
            sender,
            event: event.clone(),
        }));
        effects.send(link, CoordMsg::Ack { lease, seq });

        for remark in new_remarks {
            let progress = match remark {
                Remark::SmallContext { .. } => ProgressEvent::Warning(Notice::Remark(remark)),
                _ => ProgressEvent::Notice(Notice::Remark(remark)),
            };
            effects.notify(id.run, progress);
        }

        self.close_answered_call(id, &event, effects);
        self.act_on_session_event(now, id, event, effects);
    }

    /// Does what an accepted event asks for: runs tests, writes a round's files, or settles the session.
    fn act_on_session_event(
        &mut self,
        now: EventTime,
        id: JobId,
        event: SessionEvent,
        effects: &mut Effects,
    ) {
        match event {
            SessionEvent::MethodEnded(ending) if ending.interrupted_log.is_some() => {
                let pending = PendingFile::Session {
                    run: id.run,
                    problem: id.problem,
                };
                self.write_files(pending, effects);
            }
            SessionEvent::Said { .. }
            | SessionEvent::CallsInFlight { .. }
            | SessionEvent::FilesRead { .. }
            | SessionEvent::MethodEnded(_) => {}
            SessionEvent::TestRequest {
                round,
                program,
                cases,
                cases_n,
                ..
            } => {
                let subject = EvaluationSubject {
                    program,
                    cases,
                    cases_n,
                };
                self.test_requested(id, round, subject, effects);
            }
            SessionEvent::RoundEnd { round, .. } => {
                let pending = PendingFile::Round {
                    run: id.run,
                    problem: id.problem,
                    round,
                };
                self.write_files(pending, effects);
            }
            SessionEvent::Finished(outcome) => {
                self.count_unaccounted(&id, outcome.unaccounted);
                self.settle(now, id, JobOutcome::Generated(outcome), effects);
            }
        }
    }

    /// Creates the job for a test request. Requests for the same program in the same round share one job. If that job
    /// already has a report, the report is sent immediately.
    fn test_requested(
        &mut self,
        session: JobId,
        round: u32,
        subject: EvaluationSubject,
        effects: &mut Effects,
    ) {
        let program = subject.program.digest();
        let kind = JobKind::RoundTests { round, program };
        let id = JobId { kind, ..session };

        if let Some(run) = self.runs.get_mut(&id.run)
            && run.job(&id).is_none()
        {
            let job = Job::new(id, Some(subject));
            effects.write(StoreWrite::Job(job.record()));
            run.insert_job(job);
        }

        self.update_readiness_of(id.run, id.problem);
        self.send_test_report(id, effects);
    }

    /// Returns the test job that the session under `lease` is waiting for.
    pub(crate) fn awaited_tests(&self, lease: LeaseId) -> Option<JobId> {
        let session = self.leases.get(lease)?.job;
        if session.kind != JobKind::Generate {
            return None;
        }
        self.runs.get(&session.run)?.awaited_tests(&session)
    }

    /// Sends the report of a round's tests, if there is one, to the worker that holds the session.
    pub(crate) fn send_test_report(&self, id: JobId, effects: &mut Effects) {
        let JobKind::RoundTests { round, .. } = id.kind else {
            return;
        };
        let Some(run) = self.runs.get(&id.run) else { return };

        let session = JobId {
            kind: JobKind::Generate,
            ..id
        };
        let Some((lease, worker)) = run.job(&session).and_then(Job::holder) else {
            return;
        };

        let report = match run.job(&id).and_then(Job::outcome) {
            Some(JobOutcome::Evaluated { report, .. }) => Ok(report.clone()),
            Some(JobOutcome::Error(failure)) => Err(failure.clone()),
            Some(JobOutcome::Generated(_)) | None => return,
        };
        if let Some(link) = self.fleet.link_of(worker) {
            effects.send(link, CoordMsg::TestReport { lease, round, report });
        }
    }

    /// Sends a failed test job's error to the session's worker. This is needed because a resumed session's work item
    /// contains only test reports, not errors.
    pub(crate) fn send_failed_test(&self, tests: JobId, effects: &mut Effects) {
        if let Some(JobOutcome::Error(_)) = self.job(&tests).and_then(Job::outcome) {
            self.send_test_report(tests, effects);
        }
    }
}
