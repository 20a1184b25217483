//! Invariant checks during a simulation. Individual writes are checked in [`crate::simulation::store`], job assignments
//! in [`super::carry`], and the final state in [`super::books`].

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::record::{JobOutcome, PendingFile, StoreWrite, StoredState};
use roundhouse_core::run::ModelAt;
use roundhouse_core::views::status::StallReason;
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_core::{Command, Effects, LinkId, ProgressEvent};
use roundhouse_proto::link::{CoordMsg, JobGrant, JobResult, endpoint_of};
use roundhouse_proto::{Failure, JobId, JobKind, LeaseId, Payload, RunId, SessionEvent, Work};

use super::{HostSeat, World};
use crate::simulation::ledger::CallKey;
use crate::simulation::runs::worker_id;

impl World {
    /// Asserts that the messages that are sent after a batch becomes durable are consistent with the state stored at
    /// that point.
    pub(super) fn check_batch(&mut self, effects: &Effects) {
        for command in &effects.commands {
            match command {
                Command::Send { link, msg } => self.check_message(*link, msg, &effects.writes),
                Command::Close { .. } | Command::ForgetRun { .. } => {}
                Command::WriteFiles(files) => {
                    let pending = files.pending();
                    assert!(
                        self.disk.pending().contains(&pending),
                        "{pending:?} was written without being pending"
                    );
                }
                Command::Notify { run, progress } => {
                    if matches!(progress, ProgressEvent::Stuck(reasons) if reasons.iter().any(StallReason::is_pause))
                    {
                        self.halted.insert(*run);
                    }
                    self.check_notice(*run, progress);
                }
            }
        }
        if !effects.writes.is_empty() {
            self.check_modes();
            self.check_written(&effects.writes);
        }
    }

    /// Asserts that a file stays pending while another request to write it is outstanding.
    fn check_written(&self, batch: &[StoreWrite]) {
        for write in batch {
            let StoreWrite::Written(pending) = write else {
                continue;
            };
            let is_to_come = self.committer.has_pending_write(*pending)
                || self.to_write.iter().any(|files| files.pending() == *pending);
            assert!(
                !is_to_come,
                "{pending:?} is no longer pending but has yet to be written"
            );
        }
    }

    fn check_message(&mut self, link: LinkId, msg: &CoordMsg, batch: &[StoreWrite]) {
        match msg {
            CoordMsg::Jobs(grants) => {
                for grant in grants {
                    self.ledger.was_granted(grant.lease, grant.job);
                    self.check_grant(link, grant);
                }
            }
            CoordMsg::Ack { lease, seq: 0 } => self.check_result_is_stored(*lease, batch),
            CoordMsg::Ack { lease, seq } => self.check_event_is_stored(*lease, *seq),
            CoordMsg::TestReport { lease, round, report } => self.check_report(*lease, *round, report),
            CoordMsg::Adopt { old, new } => {
                self.ledger.was_adopted(*old, *new);
                let job = self.ledger.job_of(*new).expect("it was adopted");
                assert_eq!(
                    self.disk.lease_of(&job),
                    Some(*new),
                    "the adoption of {job} does not match the store"
                );
            }
            CoordMsg::Forget { lease } | CoordMsg::Cancel { lease, .. } => {
                let job = self.ledger.job_of(*lease);
                let current = job.and_then(|job| self.disk.lease_of(&job));
                assert_ne!(
                    current,
                    Some(*lease),
                    "{job:?} is being dropped under its current lease"
                );
            }
            CoordMsg::Welcome { .. }
            | CoordMsg::Reject { .. }
            | CoordMsg::CallAllowed { .. }
            | CoordMsg::Probe { .. }
            | CoordMsg::Abandon { .. }
            | CoordMsg::Check { .. }
            | CoordMsg::CallRefused { .. }
            | CoordMsg::Drain { .. }
            | CoordMsg::Undrain
            | CoordMsg::Restarting { .. }
            | CoordMsg::Pong { .. }
            | CoordMsg::Sandboxes { .. } => {}
        }
    }

    /// Asserts that a job assignment includes all of the job's stored state, and that the job is leased to the
    /// receiving worker.
    fn check_grant(&self, link: LinkId, grant: &JobGrant) {
        let JobGrant { job, lease, .. } = grant;
        let record = self.disk.job(job).expect("an assigned job is stored");
        let worker = match self.links.worker(link) {
            Some(i) => worker_id(self.workers[i].n),
            // The connection has closed, so the message will not arrive.
            None => match record.state {
                StoredState::Leased { worker, .. } => worker,
                StoredState::Queued | StoredState::Settled(_) => panic!("{job} is assigned but not leased"),
            },
        };
        let leased = StoredState::Leased {
            lease: *lease,
            worker,
        };
        assert_eq!(
            (&record.state, record.attempts),
            (&leased, grant.attempt),
            "the grant of {job} does not match the store"
        );
        match &grant.work {
            Work::Generate(work) => {
                let stored = self.disk.events(job).iter().map(|record| &record.event);
                assert!(
                    stored.eq(&work.resume),
                    "{job} does not resume from its stored events: {:?}",
                    work.resume
                );
                self.script(job).assert_begins(job.problem, &work.resume);
                let mut reports = work.reports.clone();
                reports.sort_by_key(|(round, program, _)| (*round, *program));
                assert_eq!(reports, self.stored_reports(job), "{job} is missing reports");
                let run = self.disk.run(job.run).expect("its run is stored");
                assert_eq!(
                    work.endpoint.as_deref().map(endpoint_of),
                    run.endpoint.as_deref(),
                    "{job} uses a different endpoint than its run"
                );
            }
            Work::Evaluate(work) => {
                let subject = record.subject.as_ref().expect("the job has a program to judge");
                assert_eq!((&work.program, work.tests), (&subject.program, subject.cases));
                self.check_interpreter(link, job);
            }
        }
    }

    /// Asserts that all programs in a run are judged with the same minor interpreter version, unless the run allows
    /// mixed versions.
    fn check_interpreter(&self, link: LinkId, job: &JobId) {
        let Some(worker) = self.links.worker(link).map(|i| &self.workers[i]) else {
            return;
        };
        let chosen = self.disk.run(job.run).and_then(|run| run.interpreter.as_deref());
        let takes_any = self.spec(job.run).evaluation.mixed_versions;
        let interpreters = &worker.member.interpreters;
        let is_right = match chosen {
            None => takes_any && !interpreters.is_empty(),
            Some(minor) => !takes_any && interpreters.iter().any(|name| name.starts_with(minor)),
        };
        assert!(
            is_right,
            "{job} of a run that is judged by {chosen:?} goes to a worker with {interpreters:?}"
        );
    }

    /// Returns the stored test reports for a session's rounds.
    fn stored_reports(&self, session: &JobId) -> Vec<(u32, roundhouse_proto::Digest, Payload)> {
        let of_session = self
            .disk
            .jobs()
            .filter(|record| (record.job.run, record.job.problem) == (session.run, session.problem));
        let report = |job: JobId, state: &StoredState| match (job.kind, state.outcome()?) {
            (JobKind::RoundTests { round, program }, JobOutcome::Evaluated { report, .. }) => {
                Some((round, program, report.clone()))
            }
            (
                JobKind::RoundTests { .. }
                | JobKind::Generate
                | JobKind::Evaluate
                | JobKind::EvaluateRound { .. },
                _,
            ) => None,
        };
        of_session
            .filter_map(|record| report(record.job, &record.state))
            .collect()
    }

    fn check_result_is_stored(&self, lease: LeaseId, batch: &[StoreWrite]) {
        let job = self
            .ledger
            .job_of(lease)
            .expect("an acknowledged lease was granted");
        let came = self
            .ledger
            .result(lease)
            .expect("an acknowledged result was sent");
        let stored = self.disk.job(&job).map(|record| &record.state);
        let is_stored = match came {
            JobResult::Evaluated {
                internal_error: None,
                report,
                passed,
                total,
                audit,
                ..
            } => {
                let outcome = JobOutcome::Evaluated {
                    audit: *audit,
                    report: report.clone(),
                    passed: *passed,
                    total: *total,
                };
                stored == Some(&StoredState::Settled(outcome))
            }
            JobResult::Failed { failure, .. } if !failure.is_transient() => {
                // If the run repeats its losses, a later write of the same batch has reopened the job.
                let failed = StoredState::Settled(JobOutcome::Error(failure.clone()));
                batch.iter().any(|write| {
                    matches!(write, StoreWrite::Job(record) if record.job == job && record.state == failed)
                })
            }
            JobResult::Evaluated { .. } | JobResult::Failed { .. } => self.disk.lease_of(&job) != Some(lease),
        };
        assert!(
            is_stored,
            "the result {came:?} of {job} is acknowledged but not stored: {stored:?}"
        );
    }

    fn check_event_is_stored(&self, lease: LeaseId, seq: u64) {
        let job = self
            .ledger
            .job_of(lease)
            .expect("an acknowledged lease was granted");
        let stored = self.disk.events(&job).iter().find(|record| record.seq == seq);
        let sent = self.ledger.sent_event(lease, seq);
        assert!(
            stored.is_some_and(|stored| sent.is_none_or(|event| *event == stored.event)),
            "event {seq} of {job} is acknowledged but not stored: {stored:?}, sent {sent:?}"
        );
    }

    fn check_report(&self, lease: LeaseId, round: u32, report: &Result<Payload, Failure>) {
        let session = self.ledger.job_of(lease).expect("a waiting session was granted");
        let tests = crate::simulation::script::tests_job(&session, round);
        let stored = match self.disk.outcome(&tests) {
            Some(JobOutcome::Evaluated { report, .. }) => Some(Ok(report.clone())),
            Some(JobOutcome::Error(failure)) => Some(Err(failure.clone())),
            Some(JobOutcome::Generated(_)) | None => None,
        };
        assert_eq!(
            Some(report),
            stored.as_ref(),
            "{session} is sent a report that is not stored"
        );
    }

    fn check_notice(&self, run: RunId, progress: &ProgressEvent) {
        let is_at_work = || {
            let mut jobs = self.disk.jobs();
            jobs.any(|record| record.job.run == run && self.disk.lease_of(&record.job).is_some())
        };
        match progress {
            ProgressEvent::Drained | ProgressEvent::Paused(_) => {
                assert!(
                    !is_at_work(),
                    "a run is {progress:?} while its jobs are still running"
                );
            }
            ProgressEvent::Done(summary) => {
                assert!(
                    self.disk.is_ended(run),
                    "a run is reported done before it has ended: {summary:?}"
                );
            }
            ProgressEvent::AllJudged(summary) => {
                let is_open = |problem: &ProblemSummary| problem.outcome == ProblemOutcome::Open;
                assert!(
                    summary.spec.evaluate_rounds && !summary.problems.iter().any(is_open),
                    "a run is wrongly reported as having only rounds left: {summary:?}"
                );
            }
            ProgressEvent::GenerationStarted { .. }
            | ProgressEvent::GenerationEnded { .. }
            | ProgressEvent::GenerationDone { .. }
            | ProgressEvent::Judged { .. }
            | ProgressEvent::Retried { .. }
            | ProgressEvent::Started { .. }
            | ProgressEvent::Stuck(_)
            | ProgressEvent::Warning(_)
            | ProgressEvent::Notice(_) => {}
        }
    }

    /// Asserts the ordering guarantees of sequential and staged runs.
    fn check_modes(&self) {
        for ordered in &self.plan.runs {
            let spec = &ordered.spec;
            let held_n = |kind_is: fn(&JobKind) -> bool| {
                let jobs = self.disk.jobs().map(|record| record.job);
                let jobs = jobs.filter(|job| job.run == spec.run && kind_is(&job.kind));
                jobs.filter(|job| self.disk.lease_of(job).is_some()).count()
            };
            if !spec.parallel {
                assert!(
                    held_n(|kind| *kind == JobKind::Generate) <= 1,
                    "a sequential run holds several sessions"
                );
            }
            if spec.staged && !self.retries.contains_key(&spec.run) && !self.halted.contains(&spec.run) {
                let is_settled = |position: u32| {
                    let kind = JobKind::Generate;
                    let (run, problem) = (spec.run, position);
                    self.disk.outcome(&JobId { run, problem, kind }).is_some()
                };
                let is_over = spec.problems.iter().all(|problem| is_settled(problem.position));
                let is_final =
                    |kind: &JobKind| matches!(kind, JobKind::Evaluate | JobKind::EvaluateRound { .. });
                assert!(
                    is_over || held_n(is_final) == 0,
                    "an evaluation of a staged run started before its sessions ended"
                );
            }
        }
    }

    /// Asserts that a session is assigned only to a worker that, as far as the coordinator knows, offers the session's
    /// endpoint and has a working API key.
    pub(super) fn check_offers(&self, effects: &Effects) {
        for command in &effects.commands {
            let Command::Send {
                link,
                msg: CoordMsg::Jobs(grants),
            } = command
            else {
                continue;
            };
            for grant in grants {
                let Work::Generate(work) = &grant.work else {
                    continue;
                };
                let run = self.plan.runs.iter().find(|run| run.spec.run == grant.job.run);
                let model_at = run.map(|run| &run.spec.model_at);
                let is_asked_there = match (model_at, &work.endpoint) {
                    (Some(ModelAt::Offline), None) => continue,
                    (Some(ModelAt::Endpoint { name: Some(named) }), Some(endpoint)) => {
                        named == endpoint_of(endpoint)
                    }
                    (Some(ModelAt::Endpoint { name: None }), Some(_)) => true,
                    (Some(ModelAt::Offline), Some(_))
                    | (Some(ModelAt::Endpoint { .. }), None)
                    | (None, _) => false,
                };
                let offers = self.offers.get(link);
                let is_offered = work
                    .endpoint
                    .as_ref()
                    .is_some_and(|endpoint| offers.is_some_and(|names| names.contains(endpoint)));
                assert!(
                    is_asked_there && is_offered,
                    "{} of a run at {model_at:?} goes to {:?} on link {link}, which offers {offers:?}",
                    grant.job,
                    work.endpoint
                );
            }
        }
    }

    /// Asserts that each allocation's cores are divided among its connected workers, and that each worker has been sent its
    /// share. The shares sum to at most the number of cores, unless every share is 1. The shares are as equal as the
    /// workers' own limits allow.
    pub(super) fn check_shares(&mut self, effects: &Effects) {
        for command in &effects.commands {
            match command {
                Command::Send {
                    link,
                    msg: CoordMsg::Sandboxes { n },
                } => {
                    let seat = self.seats.get_mut(link);
                    let seat =
                        seat.unwrap_or_else(|| panic!("a share of {n} was sent on unknown link {link}"));
                    assert_ne!(
                        seat.share,
                        Some(*n),
                        "the same share was sent twice on link {link}"
                    );
                    seat.share = Some(*n);
                }
                Command::Close { link } => drop(self.seats.remove(link)),
                Command::Send { .. }
                | Command::WriteFiles(_)
                | Command::ForgetRun { .. }
                | Command::Notify { .. } => {}
            }
        }
        let allocations: BTreeSet<&str> = self.seats.values().map(|seat| seat.allocation.as_str()).collect();
        for allocation in allocations {
            let seats: Vec<&HostSeat> = self
                .seats
                .values()
                .filter(|seat| seat.allocation == allocation)
                .collect();
            let shares: Vec<u32> = seats.iter().map(|seat| seat.share.unwrap_or(0)).collect();
            let (sum, cores) = (shares.iter().sum::<u32>(), seats[0].cores);
            let workers_n = u32::try_from(seats.len()).expect("the count fits");
            let is_within = sum <= cores.max(workers_n);
            let is_known = shares.iter().all(|share| *share > 0);
            let has_enough = |share: u32, seat: &HostSeat| share == seat.most;
            let are_full = || {
                seats
                    .iter()
                    .zip(&shares)
                    .all(|(seat, share)| has_enough(*share, seat))
            };
            let is_used = sum >= cores || are_full();
            let is_even = seats.iter().zip(&shares).all(|(seat, share)| {
                has_enough(*share, seat) || shares.iter().all(|other| *other <= share + 1)
            });
            assert!(
                is_known && is_within && is_used && is_even,
                "the {cores} cores of {allocation} are divided incorrectly: {seats:?}"
            );
        }
    }

    /// Asserts that each worker has received its share of the cores, and that the shares in an allocation do not add up to
    /// more than its cores. This holds once no messages are in transit and the coordinator is not waiting for
    /// any worker.
    pub(super) fn check_shares_received(&self) {
        let mut heard: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
        let mut seated_n = 0;
        for worker in &self.workers {
            let Some(seat) = worker.link().and_then(|link| self.seats.get(&link)) else {
                continue;
            };
            seated_n += 1;
            assert_eq!(
                worker.share, seat.share,
                "worker {} has not received its share",
                worker.n
            );
            heard.entry(&seat.allocation).or_default().extend(worker.share);
        }
        assert_eq!(seated_n, self.seats.len(), "a disconnected worker has a share");
        for (allocation, shares) in heard {
            let mut seats = self.seats.values().filter(|seat| seat.allocation == allocation);
            let cores = seats.next().map_or(0, |seat| seat.cores);
            let most = cores.max(u32::try_from(shares.len()).expect("the count fits"));
            assert!(
                shares.iter().sum::<u32>() <= most,
                "{allocation} runs {shares:?} programs at once"
            );
        }
    }

    /// Asserts that once a call's response is stored, the call is not billed again under the session's current lease.
    pub(super) fn check_call(&self, lease: LeaseId, key: CallKey) {
        let held = self.disk.held_under(&key.session);
        if held.map(|held| self.ledger.original_lease(held)) != Some(self.ledger.original_lease(lease)) {
            // The lease has expired, but its worker does not know yet.
            return;
        }
        let is_that = |event: &SessionEvent| {
            matches!(event, SessionEvent::Said { speaker, round, ask, .. }
                if (*speaker, *round, *ask) == (key.speaker, key.round, key.ask))
        };
        let stored = self.disk.events(&key.session);
        assert!(
            !stored.iter().any(|record| is_that(&record.event)),
            "{key:?} is paid for again although its answer is stored"
        );
    }

    /// Asserts that the coordinator's in-memory state equals the state that a restart would produce. All batches must
    /// be durable. Two differences are allowed: a restarted coordinator counts calls that might be in flight, and it
    /// has not yet detected that a run cannot continue.
    pub(super) fn check_memory(&self) {
        assert_eq!(
            self.coordinator.repairs(),
            0,
            "the coordinator's state was inconsistent"
        );
        let restarted = self.started(&mut Effects::default());
        for ordered in &self.plan.runs {
            let run = ordered.spec.run;
            let (Some(live), Some(mut stored)) = (self.coordinator.summary(run), restarted.summary(run))
            else {
                assert_eq!(self.coordinator.summary(run), restarted.summary(run));
                continue;
            };
            let problems = ordered.spec.problems.iter().zip(&live.problems);
            for ((problem, live), stored) in problems.zip(&mut stored.problems) {
                let kind = JobKind::Generate;
                let problem = problem.position;
                let record = self.disk.job(&JobId { run, problem, kind });
                let is_held = record.is_some_and(|record| matches!(record.state, StoredState::Leased { .. }));
                let is_void = self.plan.timing.grace_gen_ms == 0;
                if is_held && is_void && stored.calls_unaccounted == live.calls_unaccounted + 1 {
                    stored.calls_unaccounted = live.calls_unaccounted;
                }
            }
            // A run counts as paused once it has no calls in flight, and a restarted coordinator may reach that point
            // sooner.
            let is_paused = |status: &RunState| {
                matches!(
                    status,
                    RunState::Paused {
                        cause: PauseCause::User | PauseCause::NoModel,
                        ..
                    }
                )
            };
            if is_paused(&live.status) || is_paused(&stored.status) {
                stored.status = live.status.clone();
            }
            for ((problem, live), stored) in ordered
                .spec
                .problems
                .iter()
                .zip(&live.problems)
                .zip(&stored.problems)
            {
                let position = problem.position;
                assert_eq!(stored, live, "a restart changes problem {position} of run {run}");
            }
            assert_eq!(
                stored.status, live.status,
                "a restart changes the status of run {run}"
            );
            assert_eq!(
                stored.times, live.times,
                "a restart changes the times of run {run}"
            );
            assert!(stored == live, "a restart changes run {run}");
        }
    }

    /// Asserts that startup depends only on the stored state, and that the coordinator then issues a write command for
    /// every pending file that is still needed.
    pub(super) fn check_start(&self, effects: &Effects) {
        let mut again = Effects::default();
        let twin = self.started(&mut again);
        assert_eq!(*effects, again, "two starts from the same store differ");
        for ordered in &self.plan.runs {
            let run = ordered.spec.run;
            assert_eq!(twin.summary(run), self.coordinator.summary(run));
        }
        for write in &effects.writes {
            let StoreWrite::Written(pending) = write else {
                continue;
            };
            let may_be_gone = match *pending {
                PendingFile::Statements { .. } | PendingFile::Round { .. } => false,
                PendingFile::Session { run, problem } => {
                    let kind = JobKind::Generate;
                    self.disk.outcome(&JobId { run, problem, kind }).is_none()
                }
                PendingFile::Reports { run } => !self.disk.is_ended(run),
            };
            assert!(may_be_gone, "{pending:?} was pending but was not written");
        }
        for pending in self.disk.pending() {
            let asks_for = |command: &Command| matches!(command, Command::WriteFiles(files) if files.pending() == *pending);
            assert!(
                effects.writes.contains(&StoreWrite::Written(*pending))
                    || effects.commands.iter().any(asks_for),
                "{pending:?} stays pending after a restart"
            );
        }
    }
}
