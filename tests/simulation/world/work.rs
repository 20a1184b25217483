//! Job execution on simulated workers: model calls, session events and evaluations.

use roundhouse_core::Event;
use roundhouse_proto::link::{JobResult, WorkerMsg};
use roundhouse_proto::{
    Audit, Failure, FailureClass, JobId, JobKind, KeyRefusal, KeyRefusalCause, LeaseId, SessionEvent, Usage,
};

use super::World;
use crate::simulation::ledger::{CallFate, CallKey};
use crate::simulation::runs::CASES;
use crate::simulation::script::{Script, ScriptStep, busy_ms, failure, report, round_verdict, usage};
use crate::simulation::worker::{HeldJob, JobStage};

/// A fault to inject into a running job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobFault {
    Nothing,
    CallBreaks,
    EvaluationBreaks,
    /// The evaluation finishes, but one of its test cases cannot be judged.
    CaseBreaks,
}

impl World {
    pub(super) fn script(&self, job: &JobId) -> &Script {
        let script = self.plan.scripts.get(&(job.run, job.problem));
        script.expect("a job belongs to a problem of a planned run")
    }

    /// Returns the jobs that can make progress, each with its worker's index.
    pub(super) fn workable(&self) -> Vec<(usize, LeaseId)> {
        let mut workable = Vec::new();
        for (i, worker) in self.workers.iter().enumerate() {
            if worker.is_stalled {
                continue;
            }
            let leases = worker.tasks.iter();
            let is_up = worker.link().is_some();
            let leases = leases.filter(|(_, task)| !task.is_spooled && self.can_step(task, is_up));
            workable.extend(leases.map(|(lease, _)| (i, *lease)));
        }
        workable
    }

    /// Whether a job can make progress. While the worker is connected, a session waits until its last event is
    /// acknowledged.
    fn can_step(&self, task: &HeldJob, is_up: bool) -> bool {
        match task.stage {
            JobStage::Calling(_) | JobStage::Judging => true,
            JobStage::Reporting(_) => false,
            JobStage::Ready => {
                let script = self.script(&task.job);
                let awaited = script.awaits(task.at());
                let is_waiting = is_up && !task.spool.is_empty();
                let is_over = task.at() == script.steps.len();
                !is_waiting && !is_over && awaited.is_none_or(|round| task.reports.contains_key(&round))
            }
        }
    }

    /// Advances one of a worker's jobs by one step.
    pub(super) fn advance_job(&mut self, i: usize, lease: LeaseId, mishap: JobFault) {
        let Some(task) = self.workers[i].tasks.get(&lease).cloned() else {
            return;
        };
        match &task.stage {
            JobStage::Ready => self.next_session_step(i, lease, &task),
            JobStage::Calling(serial) if mishap == JobFault::CallBreaks => {
                self.ledger.set_fate(*serial, CallFate::Lost);
                let failure = failure(FailureClass::InfraRetry, "the call broke");
                self.report(i, lease, failed(failure, 1));
            }
            JobStage::Calling(serial) => {
                let serial = *serial;
                let step = &self.script(&task.job).steps[task.at()];
                let event = step.event(task.job.problem, usage(serial));
                self.send_event(i, lease, &event.expect("a call has an answer"), Some(serial));
            }
            JobStage::Judging => {
                let result = self.verdict(&task.job, lease, mishap);
                self.report(i, lease, result);
            }
            JobStage::Reporting(_) => {}
        }
    }

    fn next_session_step(&mut self, i: usize, lease: LeaseId, task: &HeldJob) {
        let at = task.at();
        let script = self.script(&task.job);
        if let Some(round) = script.awaits(at) {
            match task.reports.get(&round) {
                None => return,
                Some(Ok(_)) => {}
                Some(Err(failure)) => {
                    let failure = failure.clone();
                    return self.report(i, lease, failed(failure, 0));
                }
            }
        }
        let step = script.steps.get(at).cloned();
        match step.expect("a finished session is not assigned") {
            ScriptStep::Call { speaker, round, ask } => {
                let key = CallKey {
                    session: task.job,
                    speaker,
                    round,
                    ask,
                };
                self.call(i, lease, task, key);
            }
            ScriptStep::Fail(failure) => self.report(i, lease, failed(failure, 0)),
            step @ (ScriptStep::Tests { .. } | ScriptStep::RoundEnd { .. } | ScriptStep::Finish(_)) => {
                let event = step.event(task.job.problem, Usage::default());
                self.send_event(i, lease, &event.expect("only a failure has no event"), None);
            }
        }
    }

    /// Makes a model call. If the endpoint rejects the API key, the worker stops using the endpoint and hands the job
    /// back.
    fn call(&mut self, i: usize, lease: LeaseId, task: &HeldJob, key: CallKey) {
        if let Some(endpoint) = &task.endpoint
            && self.workers[i].refused.contains(endpoint)
        {
            if self.workers[i].link().is_none() {
                return;
            }
            let reason = "401: the key is refused".to_owned();
            if self.workers[i].unusable.insert(endpoint.clone()) {
                let endpoint = endpoint.clone();
                let reason = reason.clone();
                self.send_up(i, |link| Event::Received {
                    link,
                    msg: WorkerMsg::EndpointUnusable {
                        endpoint,
                        refusal: KeyRefusal::new(KeyRefusalCause::Key, reason),
                    },
                });
            }
            return self.give_back(i, lease, reason);
        }
        self.check_call(lease, key);
        let serial = self.ledger.pay(key, lease);
        self.log(|| format!("worker {} pays call {serial}: {key:?}", self.workers[i].n));
        if let Some(task) = self.workers[i].tasks.get_mut(&lease) {
            task.stage = JobStage::Calling(serial);
        }
    }

    fn send_event(&mut self, i: usize, lease: LeaseId, event: &SessionEvent, serial: Option<usize>) {
        let Some(task) = self.workers[i].tasks.get_mut(&lease) else {
            return;
        };
        task.stage = JobStage::Ready;
        task.spool.push_back((event.clone(), serial));
        let (job, seq) = (task.job, task.at() as u64);
        self.ledger.record_sent_event(lease, seq, event);
        let event = event.clone();
        self.send_up(i, |link| Event::Received {
            link,
            msg: WorkerMsg::Session {
                job,
                lease,
                seq,
                event,
            },
        });
    }

    fn report(&mut self, i: usize, lease: LeaseId, result: JobResult) {
        self.ledger.run_outcome(lease, &result);
        if let Some(task) = self.workers[i].tasks.get_mut(&lease) {
            task.stage = JobStage::Reporting(result);
        }
        self.send_unacknowledged(i, lease);
    }

    /// Resends a job's unacknowledged messages.
    pub(super) fn send_unacknowledged(&mut self, i: usize, lease: LeaseId) {
        let Some(link) = self.workers[i].link() else {
            return;
        };
        let task = self.workers[i].tasks.get(&lease);
        let events = task.map(|task| task.unacknowledged(link, lease));
        for event in events.unwrap_or_default() {
            self.links.send_up(link, event);
        }
    }

    pub(super) fn give_back(&mut self, i: usize, lease: LeaseId, reason: String) {
        self.send_up(i, |link| Event::Received {
            link,
            msg: WorkerMsg::Nack {
                lease,
                reason,
                unaccounted: 0,
                is_outage: false,
                edited_file: None,
                small_context: None,
                needed_api: None,
            },
        });
        self.release_job(i, lease);
    }

    fn verdict(&self, job: &JobId, lease: LeaseId, mishap: JobFault) -> JobResult {
        let script = self.script(job);
        let (passed, total) = match (job.kind, &script.tests_fail, &script.verdict) {
            (JobKind::RoundTests { .. }, Some(failure), _) | (JobKind::Evaluate, _, Err(failure)) => {
                return failed(failure.clone(), 0);
            }
            (JobKind::EvaluateRound { round, .. }, ..) => match &script.rounds_fail {
                Some(failure) => return failed(failure.clone(), 0),
                None => (round_verdict(job.problem, round), CASES),
            },
            (JobKind::RoundTests { .. }, None, _) => (2, CASES),
            (JobKind::Evaluate, _, Ok(passed)) => (*passed, CASES),
            (JobKind::Generate, ..) => panic!("{job} is not an evaluation job"),
        };
        if mishap == JobFault::EvaluationBreaks {
            return failed(failure(FailureClass::InfraRetry, "the disk is full"), 0);
        }
        let case_broke = mishap == JobFault::CaseBreaks;
        JobResult::Evaluated {
            audit: Audit {
                audited: passed,
                mismatched: 0,
                ..Audit::default()
            },
            report: report(job, lease),
            passed,
            total,
            busy_ms: busy_ms(lease),
            internal_error: case_broke.then(|| "case 1 could not be judged".to_owned()),
        }
    }
}

fn failed(failure: Failure, unaccounted: u32) -> JobResult {
    JobResult::Failed { failure, unaccounted }
}
