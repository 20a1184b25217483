//! Tests of retried runs: which jobs are reopened, and which jobs must wait for them.

use roundhouse_core::record::StoreWrite;
use roundhouse_core::views::status::RunState;
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_core::{Event, ProgressEvent};
use roundhouse_proto::{FailureClass, Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

/// Builds a finished run of three problems. One passes, one has an infrastructure error in its session, and one has an
/// infrastructure error in its final evaluation.
fn run_with_errors(staged: bool) -> (std::sync::Arc<roundhouse_core::run::RunSpec>, TestBench) {
    let spec = spec(3, |spec| spec.staged = staged);
    let mut bench = TestBench::serving(&spec, 3, 3);
    let refused = || failed(FailureClass::Model, "the model is gone");
    bench.on(result(1, generate(2), lease(2), refused()));
    bench.finish(1, lease(1), 1);
    bench.finish(3, lease(3), 1);
    let unfit = failed(FailureClass::Job, "the tests cannot be read");
    bench.on(result(1, evaluate(3), lease(5), unfit));
    bench.judge(1, lease(4));
    (spec, bench)
}

#[test]
fn retry_reopens_only_jobs_with_errors() {
    let (spec, mut bench) = run_with_errors(false);
    let summary = bench.summary();
    let reason = "2 errors".to_owned();
    assert_eq!(summary.status, RunState::incomplete(reason));
    bench.on(Event::FileWritten(pending_reports()));
    bench.on(credit(1, Role::Gen, 3));
    bench.on(credit(1, Role::Eval, 3));
    bench.expect(
        Event::RetryRequested { run: run() },
        &[
            StoreWrite::Job(session_job(2)),
            StoreWrite::Job(final_job(3)),
            StoreWrite::Run(judging_record(&spec, 3, 3)),
            StoreWrite::Job(leased(final_job(3), 1, lease(6), 1)),
            StoreWrite::Job(leased(session_job(2), 1, lease(7), 1)),
        ],
        &[
            notify(ProgressEvent::GenerationStarted { index: 2 }),
            jobs(
                1,
                vec![
                    final_grant(&spec, 3, lease(6), 1),
                    session_grant(&spec, 2, lease(7), 1),
                ],
            ),
        ],
    );
    bench.judge(3, lease(6));
    bench.finish(2, lease(7), 1);
    bench.judge(2, lease(8));
    let summary = bench.summary();
    assert_eq!((&summary.status, summary.passed()), (&RunState::Complete, 3));
    bench.expect_reports_written(&[notify(ProgressEvent::Done(Box::new(summary)))]);
    bench.expect_nothing(Event::RetryRequested { run: run() });
}

#[test]
fn retried_staged_run_finishes_sessions_before_evaluating() {
    let (_, mut bench) = run_with_errors(true);
    bench.on(credit(1, Role::Gen, 3));
    bench.on(credit(1, Role::Eval, 3));
    let effects = bench.on(Event::RetryRequested { run: run() });
    assert_eq!(granted(&effects, 1), [generate(2)]);
    let effects = bench.on(session(
        1,
        generate(2),
        lease(6),
        1,
        SessionEvent::Finished(without_program()),
    ));
    let over = notify(ProgressEvent::GenerationDone { generation_ms: 0 });
    assert!(
        effects.commands.contains(&over),
        "the end of the sessions was not announced"
    );
    assert_eq!(granted(&effects, 1), [evaluate(3)]);
}

/// Builds a staged run whose first session produced a program, and whose second session failed and was reopened. The
/// first evaluation became runnable before the retry, so it is leased to worker 1 if that worker has an evaluation
/// slot.
fn staged_run_opened_again(evaluation: u32) -> (std::sync::Arc<roundhouse_core::run::RunSpec>, TestBench) {
    let spec = spec(2, |spec| spec.staged = true);
    let mut bench = TestBench::serving(&spec, 2, evaluation);
    bench.finish(1, lease(1), 1);
    bench.fail(2, lease(2));
    let record = match evaluation {
        0 => served_record(&spec, 2, 0),
        n => judging_record(&spec, 2, n),
    };
    bench.expect(
        Event::RetryRequested { run: run() },
        &[StoreWrite::Job(session_job(2)), StoreWrite::Run(record)],
        &[],
    );
    (spec, bench)
}

#[test]
fn retry_of_staged_run_delays_queued_evaluations() {
    let (spec, mut bench) = staged_run_opened_again(0);
    bench.on(joined(2, hello(2, 0, 1)));
    bench.on(inventory(2, &[]));
    bench.expect_nothing(credit(2, Role::Eval, 1));
    bench.on(credit(1, Role::Gen, 1));
    let effects = bench.on(session(
        1,
        generate(2),
        lease(3),
        1,
        SessionEvent::Finished(without_program()),
    ));
    let granted = jobs(2, vec![final_grant(&spec, 1, lease(4), 1)]);
    assert_eq!(effects.commands.last(), Some(&granted));
}

#[test]
fn retry_of_staged_run_delays_requeued_evaluation() {
    let (spec, mut bench) = staged_run_opened_again(1);
    bench.on(credit(1, Role::Eval, 1));
    bench.expect(
        given_back(1, lease(3), "no room"),
        &[StoreWrite::Job(requeued(final_job(1), 1, 0))],
        &[retried(1, evaluate(1), "no room")],
    );
    bench.on(credit(1, Role::Gen, 1));
    let effects = bench.on(session(
        1,
        generate(2),
        lease(4),
        1,
        SessionEvent::Finished(without_program()),
    ));
    let granted = jobs(1, vec![final_grant(&spec, 1, lease(5), 2)]);
    assert_eq!(effects.commands.last(), Some(&granted));
}

#[test]
fn stale_reports_do_not_finish_retried_run() {
    let (_, mut bench) = run_with_errors(false);
    bench.on(Event::RetryRequested { run: run() });
    bench.expect_reports_written(&[]);
}

#[test]
fn retry_skips_tests_of_completed_session() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    bench.on(result(
        1,
        tests(1, 0),
        lease(2),
        failed(FailureClass::Job, "no such cases"),
    ));
    bench.sessions(1, lease(1), 2, &[SessionEvent::Finished(without_program())]);
    bench.on(Event::FileWritten(pending_reports()));
    bench.expect_nothing(Event::RetryRequested { run: run() });
}

#[test]
fn tests_of_failed_session_wait_for_retry() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), test_request(1, 0)]);
    bench.fail(1, lease(1));
    bench.on(joined(2, hello(2, 0, 1)));
    bench.on(inventory(2, &[]));
    bench.expect_nothing(credit(2, Role::Eval, 1));
    bench.on(credit(1, Role::Gen, 1));
    let effects = bench.on(Event::RetryRequested { run: run() });
    let mut work = session_work(&spec, 1);
    work.resume = vec![coder_reply(1, 0), test_request(1, 0)];
    let resumed = grant(generate(1), lease(3), 1, roundhouse_proto::Work::Generate(work));
    assert_effects(
        &effects,
        &[
            StoreWrite::Job(session_job(1)),
            StoreWrite::Run(served_record(&spec, 1, 0)),
            StoreWrite::Job(leased(tests_job(1, 0), 1, lease(2), 2)),
            StoreWrite::Run(judging_record(&spec, 1, 1)),
            StoreWrite::Job(leased(session_job(1), 1, lease(3), 1)),
        ],
        &[
            notify(ProgressEvent::GenerationStarted { index: 1 }),
            jobs(1, vec![resumed]),
            jobs(2, vec![tests_grant(&spec, 1, 0, lease(2), 1)]),
        ],
    );
}

#[test]
fn retry_reopens_failed_tests_of_unfinished_session() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 1);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), test_request(1, 0)]);
    let unfit = failed(FailureClass::Job, "its tests cannot be read");
    bench.on(result(1, tests(1, 0), lease(2), unfit));
    // Stop the run and hand the session back before the failed test job can end the session.
    bench.on(Event::StopRequested { run: run() });
    bench.on(given_back(1, lease(1), "it leaves"));
    let effects = bench.on(Event::RetryRequested { run: run() });
    assert_eq!(granted(&effects, 1), [tests(1, 0)]);
}

#[test]
fn exhausted_job_keeps_the_cause_of_its_last_attempt() {
    let mut bench = TestBench::serving(&spec(1, |spec| spec.attempts_max = 1), 1, 0);
    let killed = failure(FailureClass::InfraRetry, "killed").into_crash(None);
    bench.on(result(1, generate(1), lease(1), failed_with(killed)));

    let given_up = failure(FailureClass::InfraFatal, "given up after 1 attempt: killed").into_crash(None);
    assert_eq!(bench.outcomes(), [ProblemOutcome::Error(given_up)]);
}
