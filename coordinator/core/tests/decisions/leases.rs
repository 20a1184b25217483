//! Tests of leases: which messages are accepted, which are discarded, and how often a job is retried.

use roundhouse_core::record::{JobOutcome, JobRecord, StoreWrite};
use roundhouse_core::views::status::RunState;
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_core::{Event, LinkId, ProgressEvent};
use roundhouse_proto::link::{JobResult, WorkerMsg};
use roundhouse_proto::{FailureClass, Role, SessionEvent, Usage, Work};

use crate::expected::*;
use crate::spec::*;

#[test]
fn session_event_is_stored_then_acknowledged() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.expect(
        session(1, generate(1), lease(1), 1, coder_reply(1, 0)),
        &[stored_event(1, 1, coder_reply(1, 0))],
        &[ack(1, lease(1), 1)],
    );
}

#[test]
fn duplicate_event_is_acknowledged_but_not_stored() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0), coder_reply(1, 1)]);
    for (seq, round) in [(1, 0), (2, 1)] {
        bench.expect(
            session(1, generate(1), lease(1), seq, coder_reply(1, round)),
            &[],
            &[ack(1, lease(1), 2)],
        );
    }
    let summary = bench.summary();
    assert_eq!(summary.problems[0].events, [coder_reply(1, 0), coder_reply(1, 1)]);
}

#[test]
fn missing_event_requeues_session_without_penalty() {
    let spec = spec(1, |spec| {
        use_endpoint(spec, Some("local"));
        spec.attempts_max = 1;
    });
    let mut bench = TestBench::asking(&spec, 1);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    // The coordinator had acknowledged the second event, but then lost it when its disk was restored.
    let effects = bench.on(session(1, generate(1), lease(1), 3, coder_reply(1, 2)));
    assert_eq!(
        effects.commands,
        [
            retried(1, generate(1), "events of its generation are missing"),
            forget(1, lease(1)),
        ]
    );
    let [StoreWrite::Job(record), ..] = &effects.writes[..] else {
        panic!("{:?}", effects.writes);
    };
    assert_eq!((record.attempts, record.failed_attempts), (1, 0));
    let effects = bench.on(credit(1, Role::Gen, 1));
    let Work::Generate(work) = &grants(&effects)[0].1.work else {
        panic!("{effects:?}");
    };
    assert_eq!(work.resume, [coder_reply(1, 0)]);
}

#[test]
fn answers_that_follow_an_event_gap_are_lost() {
    let mut bench = TestBench::asking(&spec(1, |spec| use_endpoint(spec, Some("local"))), 1);
    let usage = Usage {
        input: 7,
        ..Usage::default()
    };
    for seq in 2..=3 {
        let answer = answer(1, 0, Some(usage), 0);
        bench.on(session(1, generate(1), lease(1), seq, answer));
    }
    let lost = bench.view().lost;
    assert_eq!(
        (lost.calls, lost.usage.input, bench.view().unaccounted_call_count),
        (2, 14, 0)
    );
}

#[test]
fn messages_under_stale_lease_are_discarded() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.on(given_back(1, lease(1), "no room"));
    bench.expect(
        credit(1, Role::Gen, 1),
        &[StoreWrite::Job(leased(session_job(1), 2, lease(2), 1))],
        &[jobs(1, vec![session_grant(&spec, 1, lease(2), 2)])],
    );
    let refused = || failed(FailureClass::Model, "the model is gone");
    let old = lease(1);
    bench.expect(
        session(1, generate(1), old, 1, coder_reply(1, 0)),
        &[],
        &[forget(1, old)],
    );
    bench.expect(result(1, generate(1), old, refused()), &[], &[forget(1, old)]);
    bench.expect(given_back(1, old, "no room"), &[], &[forget(1, old)]);
    assert_eq!(bench.outcomes(), [ProblemOutcome::Open]);
}

#[test]
fn lease_must_match_both_worker_and_job() {
    let mut bench = TestBench::serving(&spec(2, |_| {}), 1, 0);
    bench.join(2, 2, 1, 0);
    let refused = || failed(FailureClass::Model, "the model is gone");
    let first = lease(1);
    bench.expect(
        session(2, generate(1), first, 1, coder_reply(1, 0)),
        &[],
        &[forget(2, first)],
    );
    bench.expect(result(2, generate(1), first, refused()), &[], &[forget(2, first)]);
    bench.expect(result(1, generate(2), first, refused()), &[], &[forget(1, first)]);
    assert_eq!(bench.outcomes(), [ProblemOutcome::Open, ProblemOutcome::Open]);
}

#[test]
fn messages_on_lost_link_are_ignored() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    let link = LinkId(1);
    bench.expect_nothing(Event::LinkLost { link });
    bench.expect_nothing(session(1, generate(1), lease(1), 1, coder_reply(1, 0)));
    bench.expect_nothing(result(
        1,
        generate(1),
        lease(1),
        failed(FailureClass::Model, "gone"),
    ));
    bench.expect_nothing(given_back(1, lease(1), "no room"));
    bench.expect_nothing(inventory(1, &[running(generate(1), lease(1))]));
    bench.expect_nothing(credit(1, Role::Gen, 1));
    bench.expect_nothing(Event::Received {
        link,
        msg: WorkerMsg::Ping { seq: 1 },
    });
    bench.expect_nothing(Event::Received {
        link,
        msg: WorkerMsg::Goodbye {
            reason: String::new(),
        },
    });
    bench.expect_nothing(Event::LinkLost { link });
}

#[test]
fn duplicate_result_changes_nothing() {
    let spec = spec(2, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.finish(1, lease(1), 1);
    let finished = SessionEvent::Finished(with_program(1));
    bench.expect(
        session(1, generate(1), lease(1), 1, finished),
        &[],
        &[forget(1, lease(1))],
    );
    let verdict = judged_job(final_job(1), final_report(1), 1);
    let some = || result(1, evaluate(1), lease(2), evaluated(final_report(1), 1));
    bench.expect(
        some(),
        &[StoreWrite::Job(verdict)],
        &[ack(1, lease(2), 0), notify(ProgressEvent::Judged { index: 1 })],
    );
    bench.expect(some(), &[], &[forget(1, lease(2))]);
    let other = result(1, evaluate(1), lease(2), evaluated(final_report(1), 4));
    bench.expect(other, &[], &[forget(1, lease(2))]);
    let judged = ProblemOutcome::Judged {
        passed: 1,
        total: CASES,
        report: Some(final_report(1)),
    };
    assert_eq!(bench.outcomes(), [judged, ProblemOutcome::Open]);
}

#[test]
fn reassigned_session_resumes_and_receives_report() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    let first_round = [coder_reply(1, 0), test_request(1, 0)];
    bench.sessions(1, lease(1), 1, &first_round);
    bench.on(joined(3, hello(3, 0, 1)));
    bench.on(inventory(3, &[]));
    bench.on(credit(3, Role::Eval, 1));
    bench.on(result(3, tests(1, 0), lease(2), evaluated(round_report(1, 0), 2)));
    let second_round = [round_end(1, 0), coder_reply(1, 1), test_request(1, 1)];
    bench.sessions(1, lease(1), 3, &second_round);
    bench.on(left(1));
    bench.on(joined(2, hello(2, 1, 0)));
    bench.on(inventory(2, &[]));
    let mut work = session_work(&spec, 1);
    work.resume = [first_round.as_slice(), &second_round].concat();
    work.reports = vec![(0, program(1, 0).digest(), round_report(1, 0))];
    bench.expect(
        credit(2, Role::Gen, 1),
        &[StoreWrite::Job(leased(session_job(1), 2, lease(4), 2))],
        &[jobs(
            2,
            vec![grant(generate(1), lease(4), 2, Work::Generate(work))],
        )],
    );
    let done = ended_on(3, judged_job(tests_job(1, 1), round_report(1, 1), 4));
    bench.expect(
        result(3, tests(1, 1), lease(3), evaluated(round_report(1, 1), 4)),
        &[StoreWrite::Job(done)],
        &[
            ack(3, lease(3), 0),
            report(2, lease(4), 1, Ok(round_report(1, 1))),
        ],
    );
}

#[test]
fn test_failure_reaches_the_next_worker() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    let why = failure(FailureClass::Job, "no such cases");
    bench.on(result(1, tests(1, 0), lease(2), failed_with(why.clone())));
    bench.on(given_back(1, lease(1), "no room"));
    let mut work = session_work(&spec, 1);
    work.resume = vec![test_request(1, 0)];
    bench.expect(
        credit(1, Role::Gen, 1),
        &[StoreWrite::Job(leased(session_job(1), 2, lease(3), 1))],
        &[
            jobs(1, vec![grant(generate(1), lease(3), 2, Work::Generate(work))]),
            report(1, lease(3), 0, Err(why)),
        ],
    );
}

#[test]
fn returned_job_is_requeued_without_penalty() {
    let spec = spec(1, |spec| spec.attempts_max = 1);
    let mut bench = TestBench::serving(&spec, 1, 0);
    for (seq, attempts) in (1..=5_u32)
        .enumerate()
        .map(|(i, attempts)| (i as u64 + 1, attempts))
    {
        bench.expect(
            given_back(1, lease(seq), "no room"),
            &[StoreWrite::Job(requeued(session_job(1), attempts, 0))],
            &[retried(1, generate(1), "no room")],
        );
        bench.on(credit(1, Role::Gen, 1));
    }
}

#[test]
fn repeatedly_returned_job_eventually_fails() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    for seq in 1..=200 {
        bench.on(given_back(1, lease(seq), "no room"));
        bench.on(credit(1, Role::Gen, 1));
    }
    let [ProblemOutcome::Error(failure)] = &bench.outcomes()[..] else {
        panic!("the job was not abandoned: {:?}", bench.outcomes());
    };
    assert_eq!(*failure, given_up(100, "no room"));
}

/// The result of an evaluation with an internal error.
fn internal_error() -> JobResult {
    JobResult::Evaluated {
        audit: roundhouse_proto::Audit::default(),
        report: final_report(1),
        passed: 0,
        total: CASES,
        busy_ms: 3,
        internal_error: Some("the sandbox died".to_owned()),
    }
}

#[test]
fn transient_failures_are_retried_up_to_limit() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.finish(1, lease(1), 1);
    bench.expect(
        result(1, evaluate(1), lease(2), internal_error()),
        &[StoreWrite::Job(with_last_failure(
            "the sandbox died",
            requeued(final_job(1), 1, 1),
        ))],
        &[ack(1, lease(2), 0), retried(1, evaluate(1), "the sandbox died")],
    );
    bench.expect(
        credit(1, Role::Eval, 1),
        &[StoreWrite::Job(JobRecord {
            failed_attempts: 1,
            ..with_last_failure("the sandbox died", leased(final_job(1), 2, lease(3), 1))
        })],
        &[jobs(1, vec![final_grant(&spec, 1, lease(3), 2)])],
    );
    let full = failed(FailureClass::InfraRetry, "the disk is full");
    bench.expect(
        result(1, evaluate(1), lease(3), full),
        &[StoreWrite::Job(with_last_failure(
            "the disk is full",
            requeued(final_job(1), 2, 2),
        ))],
        &[ack(1, lease(3), 0), retried(1, evaluate(1), "the disk is full")],
    );
    bench.on(credit(1, Role::Eval, 1));
    let effects = bench.on(result(1, evaluate(1), lease(4), internal_error()));
    let last = given_up(3, "the sandbox died");
    let given_up = JobRecord {
        failed_attempts: 3,
        ..with_last_failure(
            "the sandbox died",
            settled(final_job(1), 3, JobOutcome::Error(last.clone())),
        )
    };
    let finished = over(judging_record(&spec, 1, 1));
    assert_effects(
        &effects,
        &[
            StoreWrite::Job(given_up),
            StoreWrite::Run(finished),
            StoreWrite::Pending(pending_reports()),
        ],
        &[
            ack(1, lease(4), 0),
            notify(ProgressEvent::Judged { index: 1 }),
            report_files(&bench),
        ],
    );
    assert_eq!(bench.outcomes(), [ProblemOutcome::Error(last)]);
    let summary = bench.summary();
    let reason = "1 error".to_owned();
    assert_eq!(
        (summary.passed(), summary.status),
        (0, RunState::incomplete(reason))
    );
}

#[test]
fn permanent_failure_is_not_retried() {
    let spec = spec(2, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    let why = failure(FailureClass::Model, "the model does not answer");
    bench.expect(
        result(1, generate(1), lease(1), failed_with(why.clone())),
        &[
            StoreWrite::Job(settled(session_job(1), 1, JobOutcome::Error(why.clone()))),
            StoreWrite::Pending(pending_session(1)),
        ],
        &[
            ack(1, lease(1), 0),
            session_ended(1, Err(why.clone())),
            session_files(&spec, 1, &[coder_reply(1, 0)], Err(why.clone())),
            notify(ProgressEvent::Judged { index: 1 }),
        ],
    );
    assert_eq!(
        bench.outcomes(),
        [ProblemOutcome::Error(why), ProblemOutcome::Open]
    );
}

#[test]
fn session_fails_if_worker_sends_evaluation_result() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.on(result(
        1,
        generate(1),
        lease(1),
        evaluated(final_report(1), CASES),
    ));
    let why = "the worker sent a report instead of a program";
    assert_eq!(
        bench.outcomes(),
        [ProblemOutcome::Error(failure(FailureClass::Job, why))]
    );
}

#[test]
fn failed_job_prefers_another_worker() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.join(2, 2, 0, 8);
    bench.join(3, 3, 0, 1);
    bench.finish(1, lease(1), 1);
    // Worker 2 has the most capacity, and already has the test set.
    let effects = bench.on(result(2, evaluate(1), lease(2), internal_error()));
    assert_eq!(granted(&effects, 3), [evaluate(1)]);
    let effects = bench.on(result(3, evaluate(1), lease(3), internal_error()));
    assert_eq!(
        granted(&effects, 2),
        [evaluate(1)],
        "the job has failed on every worker"
    );
}

#[test]
fn failed_job_waits_for_different_worker() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 3, 0);
    bench.join(2, 2, 0, 1);
    bench.finish(1, lease(1), 1);
    bench.join(3, 3, 0, 1);
    bench.finish(2, lease(2), 1);
    let effects = bench.on(result(2, evaluate(1), lease(4), internal_error()));
    assert_eq!(granted(&effects, 2), []);
    let effects = bench.on(credit(2, Role::Eval, 1));
    assert_eq!(granted(&effects, 2), [], "worker 3 will have capacity");
    bench.judge_on(3, 2, lease(5));
    let effects = bench.on(credit(3, Role::Eval, 1));
    assert_eq!(granted(&effects, 3), [evaluate(1)]);
    bench.finish(3, lease(3), 1);
    assert_eq!(bench.view().ready_job_count, 0, "worker 2 takes other jobs");
}

#[test]
fn deferred_job_does_not_block_queue() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 3, 0);
    bench.join(2, 2, 0, 1);
    bench.finish(1, lease(1), 1);
    bench.join(3, 3, 0, 1);
    bench.finish(2, lease(2), 1);
    bench.finish(3, lease(3), 1);
    bench.on(result(2, evaluate(1), lease(4), internal_error()));
    let effects = bench.on(credit(2, Role::Eval, 1));
    assert_eq!(granted(&effects, 2), [evaluate(3)]);
}
