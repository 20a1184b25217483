//! Settling: records the final outcome of a job, and applies its effects to the session, the problem and the run.
//!
//! A settled job changes only if the run repeats its losses, or the user retries it. Failures that another attempt might fix are handled by
//! [`crate::leases::take_back`] instead.

use roundhouse_proto::link::{CoordMsg, JobResult};
use roundhouse_proto::{Failure, FailureClass, JobId, JobKind, LeaseId, RunId, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::event::LinkId;
use crate::job::Job;
use crate::leases::take_back::AttemptEnd;
use crate::limits::health::ReplicaId;
use crate::record::{JobOutcome, LIBRARY_LISTS_MAX, PendingFile, StoreWrite, WORKER_NAME_BYTES_MAX};
use crate::runs::pipeline::RunMode;

impl Coordinator {
    pub(crate) fn result_received(
        &mut self,
        now: EventTime,
        link: LinkId,
        id: JobId,
        lease: LeaseId,
        result: JobResult,
        effects: &mut Effects,
    ) {
        if self.job_under(link, lease) != Some(id) {
            effects.send(link, CoordMsg::Forget { lease });
            return;
        }

        effects.send(link, CoordMsg::Ack { lease, seq: 0 });
        if let JobResult::Failed { unaccounted, .. } = result {
            self.count_unaccounted(&id, unaccounted);
        }

        let outcome = match result {
            JobResult::Evaluated {
                internal_error: Some(error),
                ..
            } => {
                let failure = Failure::new(FailureClass::InfraRetry, error);
                return self.take_back(now, lease, AttemptEnd::Failed(&failure), effects);
            }
            JobResult::Failed { failure, .. } if failure.class == FailureClass::MissingPackage => {
                return self.package_missed(now, id, lease, failure, effects);
            }
            JobResult::Failed { failure, .. } if failure.is_transient() => {
                return self.attempt_failed(now, id, lease, &failure, effects);
            }
            JobResult::Failed { failure, .. } => {
                // A method that has never worked says nothing about the model's server.
                let is_early_crash = self
                    .runs
                    .get(&id.run)
                    .is_some_and(|run| run.is_early_crash(id.problem));
                if id.kind == JobKind::Generate && !is_early_crash {
                    self.note_failed_session(now, &id, &failure.message);
                }
                JobOutcome::Error(failure)
            }
            JobResult::Evaluated { .. } if id.kind == JobKind::Generate => JobOutcome::Error(Failure::new(
                FailureClass::Job,
                "the worker sent a report instead of a program",
            )),
            JobResult::Evaluated {
                report,
                passed,
                total,
                busy_ms,
                internal_error: None,
                audit,
            } => {
                if let Some(job) = self.job_mut(&id) {
                    job.busy_ms += busy_ms;
                }
                JobOutcome::Evaluated {
                    report,
                    passed,
                    total,
                    audit,
                }
            }
        };

        self.settle(now, id, outcome, effects);
    }

    /// Ends an attempt after which another may succeed. If the host ends a method in every attempt, that is no crash, so
    /// the run pauses after several such samples in a row.
    fn attempt_failed(
        &mut self,
        now: EventTime,
        id: JobId,
        lease: LeaseId,
        failure: &Failure,
        effects: &mut Effects,
    ) {
        let offer = self
            .runs
            .get(&id.run)
            .and_then(|run| run.replica_in(&self.fleet, &id));
        let server = offer.map(ReplicaId::from_offer);
        self.take_back(now, lease, AttemptEnd::Failed(failure), effects);

        if let Some(server) = server
            && let Some(run) = self.runs.get_mut(&id.run)
            && run.is_lost_to_host(id.problem)
        {
            run.outages
                .session_failed(server, id.problem, &failure.message, now.monotonic_ms);
        }
    }

    /// Records a job's final outcome. This is the only place where a job is settled.
    pub(crate) fn settle(&mut self, now: EventTime, id: JobId, outcome: JobOutcome, effects: &mut Effects) {
        if let Some((_, worker)) = self.job(&id).and_then(Job::holder) {
            self.note_last_worker(&id, worker);
            self.note_libraries(&id, worker, effects);
        }

        let Some(run) = self.runs.get_mut(&id.run) else {
            return;
        };
        let index = run.place(id.problem);
        let lease = run.job(&id).and_then(Job::holder).map(|(lease, _)| lease);
        if !run.settle(&id, outcome, now) {
            return;
        }

        if let Some(lease) = lease {
            self.leases.remove(lease);
        }
        self.queue.remove(run.order, id);
        if let Some(job) = run.job(&id) {
            self.tally.settled(job);
            effects.write(StoreWrite::Job(job.record()));
        }

        match id.kind {
            JobKind::RoundTests { .. } => self.send_test_report(id, effects),
            JobKind::Evaluate | JobKind::EvaluateRound { .. } => {}
            JobKind::Generate => self.session_settled(id, index, effects),
        }

        if let Some(run) = self.runs.get_mut(&id.run)
            && run.count_settled(id.problem)
        {
            effects.notify(id.run, ProgressEvent::Judged { index });
        }
        self.repeat_losses(id.run, now, effects);
        self.after_settling(id.run, now, effects);
    }

    /// Notes on which worker a job has ended, before the job is settled.
    pub(crate) fn note_last_worker(&mut self, id: &JobId, worker: WorkerId) {
        let name = self.recorded_name(worker);
        if let Some(job) = self.job_mut(id) {
            job.worker_name = name.map(String::into_boxed_str);
        }
    }

    /// Adds the libraries of the worker that has judged a program to those of the program's run.
    fn note_libraries(&mut self, id: &JobId, worker: WorkerId, effects: &mut Effects) {
        if id.kind != JobKind::Generate
            && let Some(list) = self.fleet.library_list_of(worker)
            && let Some(run) = self.runs.get_mut(&id.run)
            && !run.record.library_lists.contains(&list)
            && run.record.library_lists.len() < LIBRARY_LISTS_MAX
        {
            run.record.library_lists.push(list);
            effects.write(StoreWrite::Run(run.record.clone()));
        }
    }

    /// Returns a worker's name in the form that fits a record. The workers of a local run have no name that its user knows.
    pub(crate) fn recorded_name(&self, worker: WorkerId) -> Option<String> {
        if self.timing.is_for_local_workers() {
            return None;
        }

        let name = self.fleet.name_of(worker)?;
        let end = name.floor_char_boundary(WORKER_NAME_BYTES_MAX);
        Some(name[..end].replace(char::is_control, " "))
    }

    fn session_settled(&mut self, id: JobId, index: u32, effects: &mut Effects) {
        let problem = self.runs.get(&id.run).and_then(|run| run.problem(id.problem));
        let Some(program) = problem.and_then(|(_, problem)| problem.has_program()) else {
            return;
        };
        effects.notify(id.run, ProgressEvent::GenerationEnded { index, program });

        let pending = PendingFile::Session {
            run: id.run,
            problem: id.problem,
        };
        self.write_files(pending, effects);

        let Some(run) = self.runs.get_mut(&id.run) else {
            return;
        };
        if let Some(notice) = run.estimate() {
            effects.notify(id.run, ProgressEvent::Notice(notice));
        }
        for record in run.add_evaluations(id.problem) {
            effects.write(StoreWrite::Job(record));
        }

        if run.add_to_trial(id.problem) {
            self.update_readiness(id.run);
        }

        // Remove the session's waiting round tests from the queue.
        self.update_readiness_of(id.run, id.problem);
    }

    /// Handles the end of generation or of the entire run, if either has just finished.
    pub(crate) fn after_settling(&mut self, id: RunId, now: EventTime, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        if run.generation_is_over() && !run.generation_end_reported {
            run.generation_end_reported = true;
            let generation_ms = run.times().generation_ms;
            effects.notify(id, ProgressEvent::GenerationDone { generation_ms });
            self.update_readiness(id);
        }

        let Some(run) = self.runs.get_mut(&id) else { return };
        if run.has_only_rounds_left() && !run.is_over() && !run.verdicts_reported {
            run.verdicts_reported = true;
            let summary = Box::new(run.summary());
            effects.notify(id, ProgressEvent::AllJudged(summary));
        }

        if run.is_settled() && !run.is_over() {
            run.finish(now);
            effects.write(StoreWrite::Run(run.record.clone()));
            self.write_files(PendingFile::Reports { run: id }, effects);
        }

        self.report_drained(id, effects);
    }

    pub(crate) fn report_drained(&mut self, id: RunId, effects: &mut Effects) {
        let is_idle = !self.is_leased(id);
        let Some(run) = self.runs.get_mut(&id) else { return };
        if run.mode == RunMode::Draining && is_idle && !run.is_over() {
            run.mode = RunMode::Drained;
            effects.notify(id, ProgressEvent::Drained);
        }
    }
}
