//! Tests that workers with time limits cut few long calls, and that no estimate stops a run.

use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::StallReason;
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_core::{Effects, Event, LinkId};
use roundhouse_proto::link::{CallEnd, CoordMsg, Hello, WorkerMsg};
use roundhouse_proto::{Digest, ExternalMethod, JobId, MethodId, Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

const MINUTE_MS: u64 = 60_000;

fn method() -> MethodId {
    MethodId {
        name: "mine".to_owned(),
        sha256: Digest::compute(b"mine"),
        function: None,
    }
}

fn unlimited(n: u8, slots: u32) -> Box<Hello> {
    let mut hello = local(n, slots);
    hello.methods = vec![method()];
    hello
}

fn limited(n: u8, slots: u32, minutes: u64) -> Box<Hello> {
    let mut hello = unlimited(n, slots);
    hello.time_limit_ms = Some(minutes * MINUTE_MS);
    hello
}

/// Starts a run whose first sessions make a call each on worker 1. A call has the number of its problem.
fn calling(spec: &Arc<RunSpec>, hello: Box<Hello>) -> TestBench {
    let mut bench = TestBench::new();
    bench.on(submitted(spec));

    let sessions = granted(&bench.join_as(1, hello), 1);
    for number in 1..=sessions.len() as u64 {
        bench.on(call_request(1, lease(number), number));
    }
    bench
}

/// Lets time pass while worker 1 stays connected.
fn pass_minutes(bench: &mut TestBench, minutes: u64) -> Effects {
    bench.pass(minutes * MINUTE_MS);
    bench.on(ping(1));
    bench.on(Event::Ticked)
}

/// Stores event number `seq` of a session on worker 1, which is the answer of a call that took `minutes`.
fn answer_after(bench: &mut TestBench, problem: u32, seq: u64, minutes: u64) {
    let mut event = coder_reply(problem, 0);
    if let SessionEvent::Said { duration_ms, .. } = &mut event {
        *duration_ms = minutes * MINUTE_MS;
    }

    bench.on(Event::Received {
        link: LinkId(1),
        msg: WorkerMsg::CallEnded {
            call: problem.into(),
            end: CallEnd::default(),
        },
    });
    bench.sessions(problem, lease(problem.into()), seq, &[event]);
}

/// Lets the calls of the first two sessions take `minutes`, and ends those sessions.
fn finish_two_after(bench: &mut TestBench, minutes: u64) {
    pass_minutes(bench, minutes);
    for problem in [1, 2] {
        answer_after(bench, problem, 1, minutes);
        let end = SessionEvent::Finished(without_program());
        bench.sessions(problem, lease(problem.into()), 2, &[end]);
    }
}

/// Connects worker `n` with one slot, and returns its jobs.
fn jobs_for_new(bench: &mut TestBench, n: u8, minutes: u64) -> Vec<JobId> {
    granted(&bench.join_as(n.into(), limited(n, 1, minutes)), n.into())
}

#[test]
fn calls_in_progress_raise_the_estimate() {
    let mut bench = calling(&paid(3, |_| {}), unlimited(1, 2));
    pass_minutes(&mut bench, 40);

    assert_eq!(jobs_for_new(&mut bench, 2, 44), []);
    assert_eq!(jobs_for_new(&mut bench, 3, 45), [generate(3)]);
}

#[test]
fn one_slow_call_changes_no_estimate() {
    let mut bench = calling(&paid(2, |_| {}), unlimited(1, 1));
    pass_minutes(&mut bench, 180);

    assert_eq!(jobs_for_new(&mut bench, 2, 1), [generate(2)]);
}

#[test]
fn long_calls_count_in_full_after_a_restart() {
    let spec = paid(4, |_| {});
    let mut bench = calling(&spec, unlimited(1, 2));
    finish_two_after(&mut bench, 80);

    let mut bench = bench.restart(&spec, 9);
    assert_eq!(jobs_for_new(&mut bench, 2, 90), [generate(3)]);
    assert_eq!(jobs_for_new(&mut bench, 3, 89), []);
}

#[test]
fn external_method_prefers_time_for_the_whole_session() {
    let spec = paid(4, |spec| {
        spec.session.external = Some(ExternalMethod {
            id: method(),
            timeout_ms: 1_000,
            calls_max: 10,
            arguments: [].into(),
        });
    });
    let mut bench = calling(&spec, unlimited(1, 2));
    pass_minutes(&mut bench, 120);
    for problem in [1, 2] {
        for seq in 1..=3 {
            answer_after(&mut bench, problem, seq, 40);
        }
        let end = SessionEvent::Finished(without_program());
        bench.sessions(problem, lease(problem.into()), 4, &[end]);
    }

    assert_eq!(jobs_for_new(&mut bench, 2, 119), []);
    assert_eq!(granted(&bench.on(left(1)), 2), [generate(3)]);
}

#[test]
fn session_moves_instead_of_starting_a_call_too_late() {
    let mut bench = calling(&paid(2, |_| {}), limited(1, 2, 60));
    pass_minutes(&mut bench, 40);
    answer_after(&mut bench, 1, 1, 40);

    let refusal = send(1, CoordMsg::CallRefused { call: 3 });
    bench.expect(call_request(1, lease(1), 3), &[], &[refusal]);

    bench.on(given_back(1, lease(1), "refused"));
    assert_eq!(granted(&bench.on(credit(1, Role::Gen, 1)), 1), []);
    let view = bench.view();
    assert_eq!(view.stuck, []);
    assert!(
        view.waits[0].contains("will exit before it can finish"),
        "{view:?}"
    );

    assert_eq!(jobs_for_new(&mut bench, 2, 60), [generate(1)]);
}

#[test]
fn short_worker_gets_sessions_if_no_other_can_serve_the_run() {
    let mut bench = calling(&paid(3, |_| {}), unlimited(1, 2));
    finish_two_after(&mut bench, 40);
    bench.join_as(2, hello_offering(2, 1, &[("other", None)]));
    assert_eq!(jobs_for_new(&mut bench, 3, 20), []);

    assert_eq!(granted(&bench.on(left(1)), 3), [generate(3)]);
}

#[test]
fn short_worker_replaces_one_whose_server_is_down() {
    let mut bench = calling(&paid(3, |_| {}), unlimited(1, 2));
    finish_two_after(&mut bench, 40);
    bench.on(credit(1, Role::Gen, 1));

    let mut short = limited(2, 1, 20);
    short.endpoints[0].server = Some(7);
    bench.join_as(2, short);

    let outage = WorkerMsg::Nack {
        lease: lease(3),
        reason: "no answer".to_owned(),
        unaccounted: 0,
        is_outage: true,
        edited_file: None,
        small_context: None,
        needed_api: None,
    };
    let effects = bench.on(Event::Received {
        link: LinkId(1),
        msg: outage,
    });
    assert_eq!(granted(&effects, 2), [generate(3)]);
}

#[test]
fn stalled_run_tries_a_worker_that_is_short_of_time() {
    let mut bench = calling(&paid(4, |_| {}), limited(1, 3, 240));
    answer_after(&mut bench, 3, 1, 1);
    bench.sessions(3, lease(3), 2, &[SessionEvent::Finished(without_program())]);
    finish_two_after(&mut bench, 160);

    assert_eq!(granted(&bench.on(credit(1, Role::Gen, 1)), 1), []);
    pass_minutes(&mut bench, 0);
    assert!(matches!(bench.view().stuck[..], [StallReason::NoTime { .. }]));

    assert_eq!(granted(&pass_minutes(&mut bench, 9), 1), []);
    assert_eq!(granted(&pass_minutes(&mut bench, 1), 1), [generate(4)]);
}

#[test]
fn cut_session_waits_for_more_time_and_lets_others_pass() {
    let mut bench = calling(&paid(3, |_| {}), limited(1, 1, 60));
    assert_eq!(jobs_for_new(&mut bench, 2, 600), [generate(2)]);
    bench.pass(57 * MINUTE_MS);
    bench.on(left(1));
    assert_eq!(bench.view().longest_cut_ms, Some(57 * MINUTE_MS));

    assert_eq!(jobs_for_new(&mut bench, 3, 60), [generate(3)]);
    assert_eq!(jobs_for_new(&mut bench, 4, 120), [generate(1)]);

    bench.on(session(4, generate(1), lease(4), 1, coder_reply(1, 0)));
    assert_eq!(bench.view().longest_cut_ms, None);
}

#[test]
fn early_exit_is_not_blamed_on_the_time_limit() {
    let mut bench = calling(&paid(1, |_| {}), limited(1, 1, 60));
    pass_minutes(&mut bench, 30);
    bench.on(left(1));

    assert_eq!(bench.view().longest_cut_ms, None);
}

#[test]
fn call_that_never_fits_ends_as_an_explained_error() {
    let mut bench = TestBench::new();
    bench.on(submitted(&paid(1, |_| {})));

    for n in 1..=20 {
        assert_eq!(jobs_for_new(&mut bench, n, 30), [generate(1)]);
        let link = n.into();
        bench.on(call_request(link, lease(link), 1));
        bench.pass(29 * MINUTE_MS);
        bench.on(left(link));
    }

    let failure = given_up(20, "its worker reached its time limit during a call");
    assert_eq!(bench.outcomes(), [ProblemOutcome::Error(failure)]);
    assert_eq!(bench.view().unaccounted_call_count, 20);
}
