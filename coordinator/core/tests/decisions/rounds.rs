//! Tests of runs that evaluate every round's program. These evaluations only affect the summary, and run after all
//! other jobs.

use std::sync::Arc;

use roundhouse_core::record::{EvaluationSubject, JobOutcome, JobRecord, StoreWrite};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{RunState, StallReason};
use roundhouse_core::views::summary::{RoundOutcome, RoundSummary};
use roundhouse_core::{Command, Effects, Event, ProgressEvent};
use roundhouse_proto::link::CoordMsg;
use roundhouse_proto::work::Priority;
use roundhouse_proto::{CancelCause, FailureClass, JobId, JobKind, Payload, Role, SessionEvent, Tier, Work};

use crate::expected::*;
use crate::spec::*;

fn spec_with_rounds(problems: u32, change: impl FnOnce(&mut RunSpec)) -> Arc<RunSpec> {
    spec(problems, |spec| {
        spec.evaluate_rounds = true;
        change(spec);
    })
}

/// Returns the job id for the evaluation of a round's program.
fn of_round(problem: u32, round: u32) -> JobId {
    let kind = JobKind::EvaluateRound {
        round,
        program: program(problem, round).digest(),
    };
    JobId {
        kind,
        ..generate(problem)
    }
}

/// Builds the record of an unassigned round evaluation.
fn round_job(problem: u32, round: u32) -> JobRecord {
    let subject = EvaluationSubject {
        program: program(problem, round),
        ..final_subject(problem)
    };
    queued(of_round(problem, round), Some(subject))
}

/// Builds the event that ends a round. `patched` is the program that is run, if it differs from the coder's code.
fn session_ended(
    round: u32,
    code: Payload,
    patched: Option<Payload>,
    did_pass: Option<bool>,
) -> SessionEvent {
    SessionEvent::RoundEnd {
        round,
        code,
        report: Payload::text("report"),
        tests_raw: Payload::text("cases"),
        tests_used: None,
        program: patched,
        passed: did_pass,
        gave_up: None,
    }
}

/// Builds a session of four rounds: two distinct programs, a repeat of the first, and the final program.
fn four_rounds(problem: u32) -> Vec<SessionEvent> {
    let raw = || Payload::text("as the coder wrote it");
    vec![
        session_ended(0, raw(), Some(program(problem, 0)), Some(false)),
        session_ended(1, program(problem, 1), None, Some(true)),
        session_ended(2, program(problem, 0), None, Some(true)),
        session_ended(3, raw(), Some(program(problem, 9)), None),
        SessionEvent::Finished(with_program(problem)),
    ]
}

fn granted_jobs(effects: &Effects) -> Vec<JobId> {
    grants(effects).iter().map(|(_, grant)| grant.job).collect()
}

/// Starts a one-problem run and completes its four-round session. Worker 1 has `slots` evaluation slots.
fn after_four_rounds(slots: u32) -> (Arc<RunSpec>, TestBench, Effects) {
    let spec = spec_with_rounds(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, slots);
    let mut effects = Effects::default();
    for (seq, event) in (1..).zip(four_rounds(1)) {
        effects = bench.on(session(1, generate(1), lease(1), seq, event));
    }
    (spec, bench, effects)
}

fn judge_round(bench: &mut TestBench, round: u32, under: u64, passed: u32) -> Effects {
    let run_outcome = evaluated(round_report(1, round), passed);
    bench.on(result(1, of_round(1, round), lease(under), run_outcome))
}

fn rounds(bench: &TestBench) -> Vec<RoundOutcome> {
    let rounds = &bench.summary().problems[0].rounds;
    rounds.iter().map(|round| round.outcome.clone()).collect()
}

fn judged_to(passed: u32) -> RoundOutcome {
    let total = CASES;
    RoundOutcome::Judged { passed, total }
}

fn all_judged(effects: &Effects) -> usize {
    let is_it = |command: &&Command| {
        matches!(
            command,
            Command::Notify {
                progress: ProgressEvent::AllJudged(_),
                ..
            }
        )
    };
    effects.commands.iter().filter(is_it).count()
}

#[test]
fn distinct_round_programs_are_judged_last() {
    let (spec, _, effects) = after_four_rounds(8);
    let of_rounds = [StoreWrite::Job(round_job(1, 0)), StoreWrite::Job(round_job(1, 1))];
    let is_new = |write: &&StoreWrite| of_rounds.contains(write) || **write == StoreWrite::Job(final_job(1));
    let new: Vec<&StoreWrite> = effects.writes.iter().filter(is_new).collect();
    assert_eq!(
        new,
        [&StoreWrite::Job(final_job(1)), &of_rounds[0], &of_rounds[1]]
    );

    let grants = grants(&effects);
    assert_eq!(
        granted_jobs(&effects),
        [evaluate(1), of_round(1, 0), of_round(1, 1)]
    );
    assert_eq!(grants[1].1.priority, Priority::LOWEST);
    assert_eq!(of_round(1, 1).to_string(), "evaluate:001:1");
    let Work::Evaluate(work) = final_grant(&spec, 1, lease(2), 1).work else {
        panic!("it judges");
    };
    let as_final = Work::Evaluate(roundhouse_proto::EvaluateWork {
        program: program(1, 0),
        ..work
    });
    assert_eq!(
        grants[1].1.work, as_final,
        "the rules of the final evaluation apply"
    );
}

#[test]
fn rounds_are_evaluated_only_if_enabled_and_possible() {
    let events = four_rounds(1);
    let run = |spec: &Arc<RunSpec>, last: SessionEvent| {
        let mut bench = TestBench::serving(spec, 1, 8);
        bench.sessions(1, lease(1), 1, &events[..4]);
        let effects = bench.on(session(1, generate(1), lease(1), 5, last));
        granted_jobs(&effects)
    };
    let finished = || SessionEvent::Finished(with_program(1));
    assert_eq!(run(&spec(1, |_| {}), finished()), [evaluate(1)]);
    let untested = spec_with_rounds(1, |spec| spec.problems[0].tests = None);
    assert_eq!(run(&untested, finished()), []);
    let without = SessionEvent::Finished(without_program());
    assert_eq!(run(&spec_with_rounds(1, |_| {}), without), []);
}

#[test]
fn round_evaluations_delay_only_the_end_of_run() {
    let (spec, mut bench, _) = after_four_rounds(8);
    let effects = bench.judge(1, lease(2));
    assert!(
        effects
            .commands
            .contains(&notify(ProgressEvent::Judged { index: 1 }))
    );
    assert_eq!(all_judged(&effects), 1);
    assert_eq!(bench.summary().passed(), 1);
    assert_eq!(bench.summary().status, RunState::Active);
    assert_eq!(bench.view().state, RunState::Active);

    bench.pass(500);
    let effects = judge_round(&mut bench, 0, 3, 1);
    assert_eq!((effects.writes.len(), all_judged(&effects)), (1, 0));
    let effects = judge_round(&mut bench, 1, 4, CASES);
    let finished = roundhouse_core::record::RunRecord {
        finished: Some(stamp(BEGIN_MS + 500)),
        ..judging_record(&spec, 1, 8)
    };
    assert_eq!(effects.writes[1], StoreWrite::Run(finished));
    let summary = bench.summary();
    assert_eq!(summary.status, RunState::Complete);
    assert_eq!(
        summary.times.total_ms, 0,
        "the total time ends at the problem's own verdict"
    );
    assert_eq!(summary.times.evaluation_busy_ms, 11);
}

#[test]
fn summary_includes_each_round() {
    let (_, mut bench, _) = after_four_rounds(8);
    bench.judge(1, lease(2));
    judge_round(&mut bench, 0, 3, 1);
    judge_round(&mut bench, 1, 4, CASES);
    let summary = |round, passed_its_tests, passed, report| RoundSummary {
        round,
        passed_its_tests,
        outcome: judged_to(passed),
        report: Some(report),
    };
    assert_eq!(
        bench.summary().problems[0].rounds,
        [
            summary(0, Some(false), 1, round_report(1, 0)),
            summary(1, Some(true), CASES, round_report(1, 1)),
            summary(2, Some(true), 1, round_report(1, 0)),
            summary(3, None, CASES, final_report(1)),
        ]
    );
}

#[test]
fn failed_round_evaluation_is_harmless_and_retryable() {
    let (_, mut bench, _) = after_four_rounds(8);
    bench.judge(1, lease(2));
    judge_round(&mut bench, 0, 3, 0);
    let unreadable = failure(FailureClass::Job, "the tests cannot be read");
    let run_outcome = failed_with(unreadable.clone());
    bench.on(result(1, of_round(1, 1), lease(4), run_outcome));
    assert_eq!(bench.summary().status, RunState::Complete);
    assert_eq!(bench.view().error_count, 0);
    assert_eq!(rounds(&bench)[1], RoundOutcome::Error(unreadable));

    bench.on(Event::FileWritten(pending_reports()));
    let effects = bench.on(Event::RetryRequested { run: run() });
    assert_eq!(granted_jobs(&effects), [of_round(1, 1)]);
    assert_eq!(bench.view().state, RunState::Active);
    judge_round(&mut bench, 1, 5, CASES);
    assert_eq!(rounds(&bench)[1], judged_to(CASES));
    assert_eq!(bench.view().state, RunState::Complete);
}

#[test]
fn unjudged_examples_leave_the_run_incomplete() {
    let spec = spec(1, |spec| {
        let problem = &mut spec.problems[0];
        (problem.tiers, problem.public_cases) = (vec![(Tier::Private, CASES)], problem.tests);
        spec.judges_examples = true;
    });
    let mut bench = TestBench::serving(&spec, 1, 8);
    bench.finish(1, lease(1), 1);
    bench.judge(1, lease(2));
    let examples = JobId {
        kind: JobKind::examples(program(1, 9).digest()),
        ..generate(1)
    };
    assert_eq!(examples.to_string(), "examples:001");
    bench.on(result(
        1,
        examples,
        lease(3),
        failed(FailureClass::Job, "unreadable"),
    ));
    let reason = "1 error in judging examples".to_owned();
    let incomplete = RunState::incomplete(reason);
    assert_eq!([&bench.summary().status, &bench.view().state], [&incomplete; 2]);
    assert_eq!((bench.view().passed_count, bench.view().error_count), (1, 0));

    bench.on(Event::FileWritten(pending_reports()));
    assert_eq!(
        granted_jobs(&bench.on(Event::RetryRequested { run: run() })),
        [examples]
    );
    bench.on(result(
        1,
        examples,
        lease(4),
        evaluated(round_report(1, 0), CASES),
    ));
    assert_eq!(bench.view().state, RunState::Complete);
}

#[test]
fn run_finishes_after_round_evaluation_fails_permanently() {
    let spec = spec_with_rounds(1, |spec| spec.attempts_max = 1);
    let mut bench = TestBench::serving(&spec, 1, 8);
    bench.sessions(1, lease(1), 1, &four_rounds(1));
    bench.judge(1, lease(2));
    judge_round(&mut bench, 0, 3, 0);
    let broke = failed(FailureClass::InfraRetry, "the disk is full");
    bench.on(result(1, of_round(1, 1), lease(4), broke));
    let why = given_up(1, "the disk is full");
    assert_eq!(rounds(&bench)[1], RoundOutcome::Error(why));
    assert_eq!(bench.summary().status, RunState::Complete);
}

#[test]
fn cancellation_suspends_round_evaluations_until_retry() {
    let (_, mut bench, _) = after_four_rounds(8);
    bench.judge(1, lease(2));
    judge_round(&mut bench, 0, 3, 0);
    let effects = bench.on(cancel_run("enough"));
    let lease_4 = lease(4);
    let stops = |command: &Command| matches!(command, Command::Send { msg: CoordMsg::Cancel { lease, .. }, .. } if *lease == lease_4);
    assert!(effects.commands.iter().any(stops));
    let reason = "enough".to_owned();
    assert_eq!(
        bench.summary().status,
        RunState::Cancelled {
            cause: CancelCause::Other,
            reason
        }
    );
    bench.expect_nothing(credit(1, Role::Eval, 1));
    assert_eq!(rounds(&bench)[1], RoundOutcome::Unjudged);

    let effects = bench.on(Event::RetryRequested { run: run() });
    assert_eq!(granted_jobs(&effects), [of_round(1, 1)]);
    assert_eq!(all_judged(&effects), 1);
    judge_round(&mut bench, 1, 5, 2);
    assert_eq!(bench.summary().status, RunState::Complete);
}

#[test]
fn round_evaluations_are_not_assigned_while_stopping() {
    let (_, mut bench, _) = after_four_rounds(1);
    bench.on(Event::StopRequested { run: run() });
    let effects = bench.judge(1, lease(2));
    assert_eq!(granted_jobs(&effects), []);
    assert!(effects.commands.contains(&notify(ProgressEvent::Drained)));
    bench.expect_nothing(credit(1, Role::Eval, 1));
}

#[test]
fn remaining_rounds_are_judged_after_restart() {
    let (spec, mut bench, _) = after_four_rounds(8);
    bench.judge(1, lease(2));
    judge_round(&mut bench, 0, 3, 3);
    let mut bench = bench.restart(&spec, 7);
    assert_eq!(rounds(&bench)[0], judged_to(3));
    assert_eq!(bench.summary().status, RunState::Active);
    let effects = bench.join_as(1, hello(1, 0, 8));
    assert_eq!(granted_jobs(&effects), [of_round(1, 1)]);
    let under = grants(&effects)[0].1.lease;
    let run_outcome = evaluated(round_report(1, 1), CASES);
    bench.on(result(1, of_round(1, 1), under, run_outcome));
    assert_eq!(bench.summary().status, RunState::Complete);
    assert_eq!(rounds(&bench)[2..], [judged_to(3), judged_to(CASES)]);
}

#[test]
fn round_evaluations_use_only_idle_sandboxes() {
    let spec = spec_with_rounds(2, |_| {});
    let mut bench = TestBench::serving(&spec, 2, 0);
    bench.sessions(1, lease(1), 1, &four_rounds(1));
    bench.sessions(2, lease(2), 1, &[coder_reply(2, 0)]);
    let mut two_sandboxes = hello(2, 0, 2);
    two_sandboxes.boot_id = "another host".to_owned();
    bench.on(joined(2, two_sandboxes));
    bench.on(inventory(2, &[]));
    let effects = bench.on(credit(2, Role::Eval, 4));
    assert_eq!(
        granted_jobs(&effects),
        [evaluate(1), of_round(1, 0)],
        "two sandboxes, and no prefetched jobs"
    );
    let effects = bench.on(session(1, generate(2), lease(2), 2, test_request(2, 0)));
    assert_eq!(granted_jobs(&effects), [tests(2, 0)]);
    let effects = bench.on(session(
        1,
        generate(2),
        lease(2),
        3,
        SessionEvent::Finished(with_program(2)),
    ));
    assert_eq!(
        granted_jobs(&effects),
        [evaluate(2)],
        "the round does not take its slot"
    );
}

#[test]
fn staged_run_judges_rounds_after_last_session() {
    let spec = spec_with_rounds(2, |spec| spec.staged = true);
    let mut bench = TestBench::serving(&spec, 2, 8);
    bench.sessions(1, lease(1), 1, &four_rounds(1));
    assert_eq!(bench.view().leased_job_count, 1);
    let without = SessionEvent::Finished(without_program());
    let effects = bench.on(session(1, generate(2), lease(2), 1, without));
    assert_eq!(
        granted_jobs(&effects),
        [evaluate(1), of_round(1, 0), of_round(1, 1)]
    );
}

#[test]
fn run_stalls_if_round_evaluations_have_no_worker() {
    let (_, mut bench, _) = after_four_rounds(1);
    bench.judge(1, lease(2));
    bench.on(left(1));
    assert_eq!(bench.view().stuck, [StallReason::NoWorker { role: Role::Eval }]);
    assert_eq!(bench.view().ready_job_count, 2);
    let effects = bench.join_as(2, hello(2, 0, 2));
    assert_eq!(granted_jobs(&effects), [of_round(1, 0), of_round(1, 1)]);
}

#[test]
fn round_outcome_is_stored_with_job() {
    let (_, mut bench, _) = after_four_rounds(8);
    let effects = judge_round(&mut bench, 1, 4, 3);
    let expected = JobRecord {
        busy_ms: 11,
        ..settled(
            round_job(1, 1),
            1,
            JobOutcome::Evaluated {
                report: round_report(1, 1),
                passed: 3,
                total: CASES,
                audit: roundhouse_proto::Audit::default(),
            },
        )
    };
    assert_effects(&effects, &[StoreWrite::Job(expected)], &[ack(1, lease(4), 0)]);
}
