//! Tests of a run's path from submission to reports.

use roundhouse_core::record::{JobOutcome, PendingFile, StoreWrite};
use roundhouse_core::views::status::RunState;
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_core::{Command, Event, ProgressEvent, RunFiles};
use roundhouse_proto::{Role, SessionEvent, StopReason};

use crate::expected::*;
use crate::spec::*;

#[test]
fn submission_stores_run_and_writes_statements() {
    let spec = spec(2, |_| {});
    let statements_file = PendingFile::Statements { run: run() };
    let mut bench = TestBench::new();
    bench.expect(
        submitted(&spec),
        &[
            StoreWrite::Run(run_record(&spec)),
            StoreWrite::Pending(statements_file),
        ],
        &[statements(&spec)],
    );
    bench.expect(
        Event::FileWritten(statements_file),
        &[StoreWrite::Written(statements_file)],
        &[],
    );
}

#[test]
fn submitting_twice_changes_nothing() {
    let asked = spec(1, |_| {});
    let mut bench = TestBench::serving(&asked, 1, 0);
    bench.expect_nothing(submitted(&asked));
    bench.expect_nothing(submitted(&spec(3, |_| {})));
    assert_eq!(bench.outcomes(), [ProblemOutcome::Open]);
}

#[test]
fn empty_run_finishes_immediately() {
    let spec = spec(0, |_| {});
    let mut bench = TestBench::new();
    let effects = bench.on(submitted(&spec));
    let finished = over(run_record(&spec));
    assert_effects(
        &effects,
        &[
            StoreWrite::Run(run_record(&spec)),
            StoreWrite::Pending(PendingFile::Statements { run: run() }),
            StoreWrite::Run(finished),
            StoreWrite::Pending(pending_reports()),
        ],
        &[
            statements(&spec),
            notify(ProgressEvent::GenerationDone { generation_ms: 0 }),
            report_files(&bench),
        ],
    );
}

#[test]
fn jobs_fill_offered_slots_in_problem_order() {
    let spec = spec(3, |_| {});
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    bench.expect(joined(1, hello(1, 2, 0)), &[], &[welcome(1)]);
    bench.expect_nothing(inventory(1, &[]));
    bench.expect_nothing(credit(1, Role::Eval, 2));
    bench.expect(
        credit(1, Role::Gen, 2),
        &[
            StoreWrite::Job(leased(session_job(1), 1, lease(1), 1)),
            StoreWrite::Run(served_record(&spec, 2, 0)),
            StoreWrite::Job(leased(session_job(2), 1, lease(2), 1)),
        ],
        &[
            started(2, 0),
            notify(ProgressEvent::GenerationStarted { index: 1 }),
            notify(ProgressEvent::GenerationStarted { index: 2 }),
            jobs(
                1,
                vec![
                    session_grant(&spec, 1, lease(1), 1),
                    session_grant(&spec, 2, lease(2), 1),
                ],
            ),
        ],
    );
    bench.expect_nothing(Event::Ticked);
    bench.expect(
        credit(1, Role::Gen, 5),
        &[StoreWrite::Job(leased(session_job(3), 1, lease(3), 1))],
        &[
            notify(ProgressEvent::GenerationStarted { index: 3 }),
            jobs(1, vec![session_grant(&spec, 3, lease(3), 1)]),
        ],
    );
}

#[test]
fn worker_with_most_free_slots_is_chosen() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::new();
    bench.join(1, 1, 1, 0);
    bench.join(2, 2, 2, 0);
    let effects = bench.on(submitted(&spec));
    let sent = jobs(2, vec![session_grant(&spec, 1, lease(1), 1)]);
    assert_eq!(effects.commands.last(), Some(&sent));
}

#[test]
fn run_stays_sequential_while_worker_is_lost() {
    let spec = spec(2, |spec| spec.parallel = false);
    let mut bench = TestBench::serving(&spec, 2, 0);
    bench.expect_nothing(credit(1, Role::Gen, 1));
    bench.on(lost(1));
    bench.join(2, 2, 2, 0);
    bench.expect_nothing(Event::Ticked);
    bench.on(joined(3, hello(1, 2, 0)));
    bench.expect_nothing(inventory(3, &[running(generate(1), lease(1))]));
    let without = SessionEvent::Finished(without_program());
    bench.expect(
        session(3, generate(1), lease(1), 1, without.clone()),
        &[
            stored_event(1, 1, without.clone()),
            StoreWrite::Job(settled(
                session_job(1),
                1,
                JobOutcome::Generated(without_program()),
            )),
            StoreWrite::Pending(pending_session(1)),
            StoreWrite::Job(leased(session_job(2), 1, lease(2), 2)),
            StoreWrite::Run(served_record(&spec, 4, 0)),
        ],
        &[
            ack(3, lease(1), 1),
            session_ended(1, Ok(false)),
            session_files(&spec, 1, &[without], Ok(without_program())),
            notify(ProgressEvent::Judged { index: 1 }),
            notify(ProgressEvent::GenerationStarted { index: 2 }),
            jobs(2, vec![session_grant(&spec, 2, lease(2), 1)]),
        ],
    );
}

#[test]
fn test_request_creates_urgent_job() {
    let spec = spec(2, |_| {});
    let mut bench = TestBench::serving(&spec, 2, 0);
    bench.finish(1, lease(1), 1);
    bench.on(joined(2, hello(2, 0, 1)));
    bench.on(inventory(2, &[]));
    bench.sessions(2, lease(2), 1, &[coder_reply(2, 0)]);
    bench.expect(
        session(1, generate(2), lease(2), 2, test_request(2, 0)),
        &[
            stored_event(2, 2, test_request(2, 0)),
            StoreWrite::Job(tests_job(2, 0)),
        ],
        &[ack(1, lease(2), 2)],
    );
    bench.expect(
        credit(2, Role::Eval, 1),
        &[
            StoreWrite::Job(leased(tests_job(2, 0), 1, lease(3), 2)),
            StoreWrite::Run(judging_record(&spec, 2, 1)),
            StoreWrite::Job(leased(final_job(1), 1, lease(4), 2)),
        ],
        &[jobs(
            2,
            vec![
                tests_grant(&spec, 2, 0, lease(3), 1),
                final_grant(&spec, 1, lease(4), 1),
            ],
        )],
    );
    let done = ended_on(2, judged_job(tests_job(2, 0), round_report(2, 0), 2));
    bench.expect(
        result(2, tests(2, 0), lease(3), evaluated(round_report(2, 0), 2)),
        &[StoreWrite::Job(done)],
        &[
            ack(2, lease(3), 0),
            report(1, lease(2), 0, Ok(round_report(2, 0))),
        ],
    );
    bench.expect_nothing(credit(2, Role::Eval, 1));
}

#[test]
fn urgent_jobs_may_exceed_slots_within_a_limit() {
    let spec = spec(20, |_| {});
    let mut bench = TestBench::serving(&spec, 20, 1);
    bench.finish(20, lease(20), 1);
    let mut sent = 0;
    for problem in 1..=19 {
        let request = test_request(problem, 0);
        let effects = bench.on(session(1, generate(problem), lease(problem.into()), 1, request));
        sent += grants(&effects).len();
    }
    assert_eq!(sent, 16);
}

#[test]
fn repeated_test_request_reuses_job_and_report() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    let request = || test_request(1, 0);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), request()]);
    bench.expect(
        session(1, generate(1), lease(1), 3, request()),
        &[stored_event(1, 3, request())],
        &[ack(1, lease(1), 3)],
    );
    bench.on(result(1, tests(1, 0), lease(2), evaluated(round_report(1, 0), 2)));
    bench.expect(
        session(1, generate(1), lease(1), 4, request()),
        &[stored_event(1, 4, request())],
        &[
            ack(1, lease(1), 4),
            report(1, lease(1), 0, Ok(round_report(1, 0))),
        ],
    );
}

#[test]
fn finished_round_is_stored_and_its_files_written() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    let round = PendingFile::Round {
        run: run(),
        problem: 1,
        round: 0,
    };
    let SessionEvent::RoundEnd {
        code,
        report,
        tests_raw,
        ..
    } = round_end(1, 0)
    else {
        unreachable!("the event ends a round")
    };
    let files = RunFiles::Round {
        spec: spec.clone(),
        problem: 1,
        round: 0,
        code,
        report,
        tests_raw,
    };
    bench.expect(
        session(1, generate(1), lease(1), 1, round_end(1, 0)),
        &[stored_event(1, 1, round_end(1, 0)), StoreWrite::Pending(round)],
        &[ack(1, lease(1), 1), Command::WriteFiles(Box::new(files))],
    );
    bench.expect(Event::FileWritten(round), &[StoreWrite::Written(round)], &[]);
}

#[test]
fn run_is_done_after_reports_are_written() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    let generated = settled(session_job(1), 1, JobOutcome::Generated(with_program(1)));
    let finished = SessionEvent::Finished(with_program(1));
    bench.expect(
        session(1, generate(1), lease(1), 1, finished.clone()),
        &[
            stored_event(1, 1, finished.clone()),
            StoreWrite::Job(generated),
            StoreWrite::Pending(pending_session(1)),
            StoreWrite::Job(final_job(1)),
            StoreWrite::Job(leased(final_job(1), 1, lease(2), 1)),
            StoreWrite::Run(judging_record(&spec, 1, 1)),
        ],
        &[
            ack(1, lease(1), 1),
            session_ended(1, Ok(true)),
            session_files(&spec, 1, &[finished], Ok(with_program(1))),
            notify(ProgressEvent::GenerationDone { generation_ms: 0 }),
            jobs(1, vec![final_grant(&spec, 1, lease(2), 1)]),
        ],
    );
    let effects = bench.judge(1, lease(2));
    let verdict = judged_job(final_job(1), final_report(1), CASES);
    let done = over(judging_record(&spec, 1, 1));
    assert_effects(
        &effects,
        &[
            StoreWrite::Job(verdict),
            StoreWrite::Run(done),
            StoreWrite::Pending(pending_reports()),
        ],
        &[
            ack(1, lease(2), 0),
            notify(ProgressEvent::Judged { index: 1 }),
            report_files(&bench),
        ],
    );
    let summary = bench.summary();
    assert_eq!((&summary.status, summary.passed()), (&RunState::Complete, 1));
    bench.expect_reports_written(&[notify(ProgressEvent::Done(Box::new(summary)))]);
    bench.expect_nothing(Event::Ticked);
}

#[test]
fn session_without_program_counts_as_failed() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    assert_eq!(bench.outcomes(), [ProblemOutcome::NoProgram(StopReason::NoCode)]);
    let summary = bench.summary();
    assert_eq!(
        (summary.status, summary.finished),
        (RunState::Complete, Some(stamp(BEGIN_MS)))
    );
}

#[test]
fn problem_without_tests_counts_as_failed() {
    let spec = spec(1, |spec| {
        let problem = &mut spec.problems[0];
        (problem.tests, problem.tiers) = (None, Vec::new());
    });
    let mut bench = TestBench::serving(&spec, 1, 1);
    let finished = SessionEvent::Finished(with_program(1));
    let effects = bench.on(session(1, generate(1), lease(1), 1, finished.clone()));
    let done = over(served_record(&spec, 1, 1));
    assert_effects(
        &effects,
        &[
            stored_event(1, 1, finished.clone()),
            StoreWrite::Job(settled(session_job(1), 1, JobOutcome::Generated(with_program(1)))),
            StoreWrite::Pending(pending_session(1)),
            StoreWrite::Run(done),
            StoreWrite::Pending(pending_reports()),
        ],
        &[
            ack(1, lease(1), 1),
            session_ended(1, Ok(true)),
            session_files(&spec, 1, &[finished], Ok(with_program(1))),
            notify(ProgressEvent::Judged { index: 1 }),
            notify(ProgressEvent::GenerationDone { generation_ms: 0 }),
            report_files(&bench),
        ],
    );
    let summary = bench.summary();
    assert_eq!((summary.passed(), summary.status), (0, RunState::Complete));
    let unjudged = ProblemOutcome::Judged {
        passed: 0,
        total: 0,
        report: None,
    };
    assert_eq!(bench.outcomes(), [unjudged]);
}

#[test]
fn staged_run_evaluates_after_all_sessions() {
    let spec = spec(2, |spec| spec.staged = true);
    let mut bench = TestBench::serving(&spec, 2, 2);
    let finished = SessionEvent::Finished(with_program(1));
    bench.expect(
        session(1, generate(1), lease(1), 1, finished.clone()),
        &[
            stored_event(1, 1, finished.clone()),
            StoreWrite::Job(settled(session_job(1), 1, JobOutcome::Generated(with_program(1)))),
            StoreWrite::Pending(pending_session(1)),
            StoreWrite::Job(final_job(1)),
        ],
        &[
            ack(1, lease(1), 1),
            session_ended(1, Ok(true)),
            session_files(&spec, 1, &[finished], Ok(with_program(1))),
        ],
    );
    bench.sessions(2, lease(2), 1, &[test_request(2, 0)]);
    let finished = SessionEvent::Finished(without_program());
    bench.on(result(1, tests(2, 0), lease(3), evaluated(round_report(2, 0), 1)));
    bench.expect(
        session(1, generate(2), lease(2), 2, finished.clone()),
        &[
            stored_event(2, 2, finished.clone()),
            StoreWrite::Job(settled(
                session_job(2),
                1,
                JobOutcome::Generated(without_program()),
            )),
            StoreWrite::Pending(pending_session(2)),
            StoreWrite::Job(leased(final_job(1), 1, lease(4), 1)),
        ],
        &[
            ack(1, lease(2), 2),
            session_ended(2, Ok(false)),
            session_files(&spec, 2, &[test_request(2, 0), finished], Ok(without_program())),
            notify(ProgressEvent::Judged { index: 2 }),
            notify(ProgressEvent::GenerationDone { generation_ms: 0 }),
            jobs(1, vec![final_grant(&spec, 1, lease(4), 1)]),
        ],
    );
}
