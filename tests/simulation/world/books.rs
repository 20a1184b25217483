//! Checks on the final state of a simulation: acknowledged results are stored, each call is counted once and billed no
//! more often than necessary, every problem has its scripted result, and every file is written.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::RunFiles;
use roundhouse_core::record::{JobOutcome, LostCalls, PendingFile};
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::views::status::RunState;
use roundhouse_core::views::summary::{ProblemOutcome, RoundOutcome, RunSummary};
use roundhouse_proto::link::JobResult;
use roundhouse_proto::{Digest, JobId, JobKind, LeaseId, Payload, RunId, SessionEvent, Usage};

use super::World;
use crate::simulation::ledger::{CallFate, CallKey};
use crate::simulation::script::{Script, ScriptStep, round_program, round_verdict, usage};

/// The maximum number of leases that the coordinator issues for one job before giving up, regardless of the run's
/// attempt limit.
const GRANTS_MAX: u32 = 100;

impl World {
    /// Asserts all invariants of the final state.
    pub(super) fn check_end(&self) {
        self.check_memory();
        self.check_calls();
        for (job, seq, event) in self.ledger.acknowledged_events() {
            let stored = self.disk.events(&job).iter().find(|record| record.seq == seq);
            assert_eq!(
                stored.map(|stored| &stored.event),
                Some(event),
                "event {seq} of {job} was acknowledged but lost"
            );
        }
        for (job, result) in self.ledger.acknowledged_results() {
            if let JobResult::Evaluated {
                report,
                passed,
                total,
                internal_error: None,
                audit,
                ..
            } = result
            {
                let (report, passed, total) = (report.clone(), *passed, *total);
                let acknowledged = JobOutcome::Evaluated {
                    audit: *audit,
                    report,
                    passed,
                    total,
                };
                assert_eq!(
                    self.disk.outcome(&job),
                    Some(&acknowledged),
                    "the result of {job} was acknowledged but lost"
                );
            }
        }
        for ((run, index), reported) in &self.judged {
            let reported_max = 1 + self.retries.get(run).copied().unwrap_or(0);
            assert!(
                *reported <= reported_max,
                "problem {index} was judged {reported} times in {reported_max} attempts"
            );
        }
        for ordered in &self.plan.runs {
            let summary = self.summary(ordered.spec.run);
            self.check_problems(&summary);
            self.check_times(&summary);
            self.check_rounds(&summary);
            self.check_files(&summary);
            self.check_view(&summary);
        }
        if self.plan.is_fault_free() {
            self.check_undisturbed();
        }
    }

    /// Asserts that no work is repeated in a simulation without faults.
    fn check_undisturbed(&self) {
        assert_eq!(
            (self.dropped_n, self.retried_n),
            (0, 0),
            "jobs were reclaimed unnecessarily"
        );
        for record in self.disk.jobs() {
            assert_eq!(
                (record.attempts, record.failed_attempts),
                (1, 0),
                "{} was reassigned unnecessarily",
                record.job
            );
        }
        let calls = self.ledger.calls();
        assert!(
            calls.iter().all(|call| call.fate == CallFate::Acknowledged),
            "a call was lost without cause"
        );
    }

    /// Asserts that each call is counted once. A call may be billed again only if it was in flight or unacknowledged
    /// when its lease was lost.
    fn check_calls(&self) {
        let mut kept: BTreeMap<CallKey, u32> = BTreeMap::new();
        for (serial, call) in (1..).zip(self.ledger.calls()) {
            assert_ne!(
                call.fate,
                CallFate::Open,
                "call {serial} is still open at the end"
            );
            *kept.entry(call.key).or_default() += u32::from(!call.fate.is_lost());
        }
        for (key, kept) in kept {
            assert!(
                kept <= 1,
                "{key:?} was paid for {kept} times without being lost in between"
            );
        }
        let mut counted: BTreeSet<u64> = BTreeSet::new();
        for ordered in &self.plan.runs {
            let summary = self.summary(ordered.spec.run);
            for (problem, summary) in ordered.spec.problems.iter().zip(&summary.problems) {
                let session = session(ordered.spec.run, problem.position);
                for event in &summary.events {
                    let SessionEvent::Said {
                        speaker,
                        round,
                        ask,
                        usage,
                        ..
                    } = event
                    else {
                        continue;
                    };
                    let (speaker, round, ask) = (*speaker, *round, *ask);
                    let serial = usage.unwrap_or_default().input;
                    let paid = self.ledger.call(serial).map(|call| call.key);
                    let key = CallKey {
                        session,
                        speaker,
                        round,
                        ask,
                    };
                    assert_eq!(paid, Some(key), "call {serial} belongs to another request");
                    assert!(counted.insert(serial), "call {serial} is counted twice");
                }
            }
        }
        for serial in &self.durably_answered {
            let session = self
                .ledger
                .call(*serial)
                .expect("the call was paid for")
                .key
                .session;
            assert!(
                counted.contains(serial) || self.disk.lost().contains(serial) || !self.is_paid(session.run),
                "the answer to call {serial} of {session} was received but is neither counted nor lost"
            );
        }
        let mut unheard: BTreeMap<JobId, BTreeSet<LeaseId>> = BTreeMap::new();
        let mut heard_late: BTreeSet<LeaseId> = BTreeSet::new();
        for (serial, call) in (1..).zip(self.ledger.calls()) {
            let is_lost = self.disk.lost().contains(&serial);
            assert!(
                !is_lost || !counted.contains(&serial),
                "call {serial} is both lost and counted"
            );
            let attempt = self.ledger.original_lease(call.lease);
            if is_lost {
                heard_late.insert(attempt);
            }
            if is_lost || counted.contains(&serial) {
                continue;
            }
            assert!(
                call.fate.is_lost(),
                "call {serial}, {:?}, was acknowledged but not counted",
                call.key
            );
            unheard.entry(call.key.session).or_default().insert(attempt);
        }
        for attempts in unheard.values_mut() {
            attempts.retain(|attempt| !heard_late.contains(attempt));
        }
        self.check_lost(&unheard);
    }

    fn is_paid(&self, run: RunId) -> bool {
        match self.spec(run).model_at {
            ModelAt::Offline => false,
            ModelAt::Endpoint { .. } => true,
        }
    }

    /// Asserts that late responses are reported as lost. If an attempt's last calls never reached the coordinator, the
    /// attempt must be reported with one unaccounted call. The reported counts may differ from the true ones, because
    /// the coordinator cannot know which calls were in flight or which calls a worker made while disconnected.
    fn check_lost(&self, unheard: &BTreeMap<JobId, BTreeSet<LeaseId>>) {
        for ordered in &self.plan.runs {
            let is_paid = self.is_paid(ordered.spec.run);
            let summary = self.summary(ordered.spec.run);
            for (problem, summary) in ordered.spec.problems.iter().zip(&summary.problems) {
                let session = session(ordered.spec.run, problem.position);
                let of_session = |serial: &&u64| {
                    self.ledger
                        .call(**serial)
                        .is_some_and(|call| call.key.session == session)
                };
                let late = self.disk.lost().iter().filter(of_session);
                let late = late.fold(LostCalls::default(), |late, serial| {
                    let usage = usage(usize::try_from(*serial).expect("the value fits"));
                    late.plus(LostCalls { calls: 1, usage })
                });
                assert_eq!(summary.lost, late, "the lost calls of {session} are misreported");
                let unheard_n = unheard.get(&session).map_or(0, BTreeSet::len);
                let reported = usize::try_from(summary.calls_unaccounted).expect("the value fits");
                assert!(
                    !is_paid || unheard_n <= reported,
                    "{unheard_n} attempts of {session} wasted paid calls, but {reported} calls are reported"
                );
            }
        }
    }

    /// Asserts that every problem has its scripted result, or was abandoned after reaching the run's attempt limit.
    fn check_problems(&self, summary: &RunSummary) {
        let spec = &summary.spec;
        assert_eq!(summary.problems.len(), spec.problems.len());
        let is_cancelled = self.disk.is_cancelled(spec.run);
        let mut errors = 0;
        for (problem, found) in spec.problems.iter().zip(&summary.problems) {
            let session = session(spec.run, problem.position);
            let script = self.script(&session);
            script.assert_begins(problem.position, &found.events);
            let stored = self.disk.events(&session).iter().map(|record| &record.event);
            assert!(stored.eq(&found.events), "{session} differs from what is stored");
            errors += usize::from(matches!(found.outcome, ProblemOutcome::Error(_)));
            if found.outcome == ProblemOutcome::Open {
                assert!(is_cancelled, "{session} is still open at the end");
                continue;
            }
            let is_scripted = is_scripted(script, problem.tests.is_some(), &found.outcome);
            assert!(
                is_scripted || self.was_given_up(spec, &session, &found.outcome),
                "{session} ended with {:?}",
                found.outcome
            );
        }
        let is_right = match (&summary.status, errors) {
            (RunState::Cancelled { .. }, _) => is_cancelled,
            (RunState::Complete, 0) => !is_cancelled,
            (RunState::Incomplete { .. }, 1..) => !is_cancelled,
            (
                RunState::Active | RunState::Paused { .. } | RunState::Complete | RunState::Incomplete { .. },
                _,
            ) => false,
        };
        assert!(is_right, "a run with {errors} errors is {:?}", summary.status);
    }

    fn was_given_up(&self, spec: &RunSpec, session: &JobId, outcome: &ProblemOutcome) -> bool {
        let ProblemOutcome::Error(failure) = outcome else {
            return false;
        };
        let mut jobs = self.disk.jobs();
        let is_used_up = jobs.any(|record| {
            (record.job.run, record.job.problem) == (session.run, session.problem)
                && (record.failed_attempts >= spec.attempts_max || record.attempts >= GRANTS_MAX)
        });
        is_used_up && failure.message.starts_with("given up after")
    }

    fn check_times(&self, summary: &RunSummary) {
        assert!(summary.times.generation_ms <= summary.times.total_ms);
        let busy_ms = |(job, result): (JobId, &JobResult)| match result {
            JobResult::Evaluated {
                report,
                passed,
                total,
                busy_ms,
                internal_error: None,
                audit,
            } => {
                let (report, passed, total) = (report.clone(), *passed, *total);
                let is_final = (job.run, job.kind) == (summary.spec.run, JobKind::Evaluate);
                let counts = self.disk.outcome(&job)
                    == Some(&JobOutcome::Evaluated {
                        audit: *audit,
                        report,
                        passed,
                        total,
                    });
                if is_final && counts { *busy_ms } else { 0 }
            }
            JobResult::Evaluated { .. } | JobResult::Failed { .. } => 0,
        };
        let expected: u64 = self.ledger.results().map(busy_ms).sum();
        assert_eq!(
            summary.times.evaluation_busy_ms, expected,
            "the evaluation time is miscounted"
        );
    }

    /// If the run evaluates each round's program, asserts that each distinct program of a problem was judged once. A
    /// round whose program equals the final program reuses the final evaluation. If a round's evaluation fails, the
    /// failure is reported only in that round's result.
    fn check_rounds(&self, summary: &RunSummary) {
        let spec = &summary.spec;
        for (problem, found) in spec.problems.iter().zip(&summary.problems) {
            let session = session(spec.run, problem.position);
            let ended: Vec<u32> = found.events.iter().filter_map(round_ended).collect();
            let generated = found.generation.as_ref();
            let last = generated.and_then(|generated| generated.program.as_ref());
            let is_asked = spec.evaluate_rounds && problem.tests.is_some();
            let mut judged_in: BTreeMap<Digest, u32> = BTreeMap::new();
            for round in ended.iter().filter(|_| is_asked && last.is_some()) {
                let program = round_program(problem.position, *round).digest();
                if Some(program) != last.map(Payload::digest) {
                    judged_in.entry(program).or_insert(*round);
                }
            }
            let job = |(program, round): (&Digest, &u32)| JobId {
                kind: JobKind::EvaluateRound {
                    round: *round,
                    program: *program,
                },
                ..session
            };
            let expected: BTreeSet<JobId> = judged_in.iter().map(job).collect();
            let stored = self.disk.jobs().map(|record| record.job);
            let is_it = |job: &JobId| {
                (job.run, job.problem) == (session.run, session.problem)
                    && matches!(job.kind, JobKind::EvaluateRound { .. })
            };
            assert_eq!(
                stored.filter(is_it).collect::<BTreeSet<_>>(),
                expected,
                "the rounds of {session} are judged wrongly"
            );
            let reported: Vec<u32> = found.rounds.iter().map(|round| round.round).collect();
            assert_eq!(reported, if is_asked { ended } else { Vec::new() });
            for round in &found.rounds {
                let program = round_program(problem.position, round.round).digest();
                let job = match judged_in.get_key_value(&program) {
                    Some(judged) => job(judged),
                    None => JobId {
                        kind: JobKind::Evaluate,
                        ..session
                    },
                };
                match (last.and_then(|_| self.disk.outcome(&job)), &round.outcome) {
                    (None, RoundOutcome::Unjudged) => {
                        assert!(
                            last.is_none() || self.disk.is_cancelled(spec.run),
                            "{job} was never judged"
                        );
                    }
                    (stored, reported) => self.check_round(&job, stored, reported),
                }
            }
        }
    }

    /// Asserts that a round's reported verdict matches the stored one. Unless the job was abandoned, it must match the
    /// script too.
    fn check_round(&self, job: &JobId, stored: Option<&JobOutcome>, reported: &RoundOutcome) {
        let script = self.script(job);
        let is_right = match (reported, stored) {
            (
                RoundOutcome::Judged { passed, total },
                Some(JobOutcome::Evaluated {
                    passed: p, total: t, ..
                }),
            ) => {
                let is_scripted = match job.kind {
                    JobKind::EvaluateRound { round, .. } => {
                        script.rounds_fail.is_none() && *passed == round_verdict(job.problem, round)
                    }
                    _ => true,
                };
                (passed, total) == (p, t) && is_scripted
            }
            (RoundOutcome::Error(reported), Some(JobOutcome::Error(stored))) => {
                let is_scripted = match job.kind {
                    JobKind::EvaluateRound { .. } => script.rounds_fail.as_ref() == Some(reported),
                    _ => script
                        .verdict
                        .as_ref()
                        .is_err_and(|unjudged| unjudged == reported),
                };
                reported == stored && (is_scripted || reported.message.starts_with("given up after"))
            }
            (RoundOutcome::Unjudged | RoundOutcome::Judged { .. } | RoundOutcome::Error(_), _) => false,
        };
        assert!(
            is_right,
            "{job} ended with {stored:?}, but its round with {reported:?}"
        );
    }

    /// Asserts that every file in the run directory reflects the run's final state.
    fn check_files(&self, summary: &RunSummary) {
        let run = summary.spec.run;
        let mut expected = BTreeSet::from([PendingFile::Statements { run }, PendingFile::Reports { run }]);
        for (problem, found) in summary.spec.problems.iter().zip(&summary.problems) {
            let problem = problem.position;
            for event in &found.events {
                if let SessionEvent::RoundEnd { round, .. } = *event {
                    expected.insert(PendingFile::Round { run, problem, round });
                }
            }
            if self.disk.outcome(&session(run, problem)).is_some() {
                expected.insert(PendingFile::Session { run, problem });
            }
        }
        let mut written: BTreeSet<_> = self.files.keys().copied().collect();
        written.retain(|file| file.run() == run);
        if self.disk.is_cancelled(run) && self.retries.contains_key(&run) {
            // If a session was retried and then cancelled, the files from its failed attempt remain.
            let is_of_session = |file: &PendingFile| matches!(file, PendingFile::Session { .. });
            written.retain(|file| expected.contains(file) || !is_of_session(file));
        }
        assert_eq!(written, expected, "a run's files do not match its records");
        for file in expected {
            self.check_file(summary, &self.files[&file]);
        }
    }

    fn check_file(&self, summary: &RunSummary, file: &RunFiles) {
        let of = |position: u32| {
            let mut problems = summary.spec.problems.iter().zip(&summary.problems);
            let found = problems.find(|(problem, _)| problem.position == position);
            found.expect("a file belongs to a problem").1
        };
        match file {
            RunFiles::Statements { spec } => assert_eq!(*spec, summary.spec),
            RunFiles::Round {
                problem,
                round,
                code,
                report,
                tests_raw,
                ..
            } => {
                let is_that = |event: &SessionEvent| {
                    matches!(event, SessionEvent::RoundEnd { round: r, code: c, report: p, tests_raw: t, .. }
                        if (r, c, p, t) == (round, code, report, tests_raw))
                };
                assert!(
                    of(*problem).events.iter().any(is_that),
                    "{file:?} does not match any session event"
                );
            }
            RunFiles::MethodRound { problem, events, .. } => assert!(
                of(*problem).events.starts_with(events),
                "{file:?} does not match the session's events"
            ),
            RunFiles::Session {
                problem,
                events,
                outcome,
                ..
            } => {
                let stored = self.disk.outcome(&session(summary.spec.run, *problem));
                let is_that = match (outcome, stored) {
                    (Some(Ok(written)), Some(JobOutcome::Generated(stored))) => written == stored,
                    (Some(Err(written)), Some(JobOutcome::Error(stored))) => written == stored,
                    (_, Some(_) | None) => false,
                };
                assert!(
                    is_that && *events == of(*problem).events,
                    "{file:?} does not match the session's outcome: {stored:?}"
                );
            }
            RunFiles::Reports { summary: written } => {
                assert_eq!(written, summary, "the reports are out of date");
            }
        }
    }

    /// Checks the progress figures shown to users.
    fn check_view(&self, summary: &RunSummary) {
        let run = summary.spec.run;
        let view = self
            .coordinator
            .run_view(self.now(), run)
            .expect("it was submitted");
        let mut usage = Usage::default();
        let mut calls_n = 0;
        for event in summary.problems.iter().flat_map(|problem| &problem.events) {
            if let SessionEvent::Said {
                usage: Some(call_usage),
                ..
            } = event
            {
                calls_n += 1;
                usage.input += call_usage.input;
                usage.cached_input += call_usage.cached_input;
                usage.output += call_usage.output;
                usage.reasoning += call_usage.reasoning;
            }
        }
        assert_eq!(
            (view.usage, view.call_count),
            (usage, calls_n),
            "tokens are miscounted"
        );
        let lost = summary.problems.iter().map(|problem| problem.lost);
        assert_eq!(view.lost, lost.fold(LostCalls::default(), LostCalls::plus));
        // Nothing waits for the test jobs of a completed session, so they may still be leased to a worker that vanished
        // without notice.
        let is_left = |job: &JobId| {
            matches!(job.kind, JobKind::RoundTests { .. }) && self.disk.held_under(job).is_some()
        };
        let jobs = self.disk.jobs().map(|record| record.job);
        let left_n = jobs.filter(|job| job.run == run && is_left(job)).count();
        let leased_n = usize::try_from(view.leased_job_count).expect("the value fits");
        assert!(
            view.ready_job_count == 0 && leased_n <= left_n,
            "{} jobs are still ready and {leased_n} leased at the end",
            view.ready_job_count
        );
        assert!(view.reports_written && view.stuck.is_empty());
        if self.plan.is_fault_free() {
            assert_eq!(view.unaccounted_call_count, 0, "no call was lost");
        }
    }
}

/// Returns the round that `event` completes, if any.
fn round_ended(event: &SessionEvent) -> Option<u32> {
    match event {
        SessionEvent::RoundEnd { round, .. } => Some(*round),
        SessionEvent::Said { .. }
        | SessionEvent::CallsInFlight { .. }
        | SessionEvent::FilesRead { .. }
        | SessionEvent::MethodEnded(_)
        | SessionEvent::TestRequest { .. }
        | SessionEvent::Finished(_) => None,
    }
}

fn session(run: RunId, problem: u32) -> JobId {
    let kind = JobKind::Generate;
    JobId { run, problem, kind }
}

/// Whether a problem's outcome matches its script.
fn is_scripted(script: &Script, is_tested: bool, outcome: &ProblemOutcome) -> bool {
    let (has_tests, last) = (
        script
            .steps
            .iter()
            .any(|step| matches!(step, ScriptStep::Tests { .. })),
        script.steps.last().expect("a session has a final event"),
    );
    if has_tests && let Some(failure) = &script.tests_fail {
        return *outcome == ProblemOutcome::Error(failure.clone());
    }
    let generated = match last {
        ScriptStep::Finish(generated) => generated,
        ScriptStep::Fail(failure) => return *outcome == ProblemOutcome::Error(failure.clone()),
        ScriptStep::Call { .. } | ScriptStep::Tests { .. } | ScriptStep::RoundEnd { .. } => return false,
    };
    if generated.program.is_none() {
        return *outcome == ProblemOutcome::NoProgram(generated.stop_reason);
    }
    match (outcome, &script.verdict) {
        (ProblemOutcome::Judged { total: 0, .. }, _) => !is_tested,
        (ProblemOutcome::Judged { passed, .. }, Ok(verdict)) => is_tested && passed == verdict,
        (ProblemOutcome::Error(failure), Err(unjudged)) => is_tested && failure == unjudged,
        (
            ProblemOutcome::Judged { .. }
            | ProblemOutcome::Error(_)
            | ProblemOutcome::NoProgram(_)
            | ProblemOutcome::Open,
            _,
        ) => false,
    }
}
