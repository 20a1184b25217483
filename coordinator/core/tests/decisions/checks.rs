//! Tests of the checks that a client has the generation workers make.

use std::num::NonZeroU32;

use roundhouse_core::run::CallLimits;
use roundhouse_core::workers::checks::CheckId;
use roundhouse_core::{Event, LinkId};
use roundhouse_proto::LeaseId;
use roundhouse_proto::check::{CheckAnswer, CheckProgress, CheckQuestion, ModelQuestion};
use roundhouse_proto::link::{CallEnd, CoordMsg, WorkerMsg};

use crate::expected::*;
use crate::spec::*;

const ID: CheckId = CheckId {
    owner: None,
    number: 1,
};

fn question() -> CheckQuestion {
    CheckQuestion::Model(ModelQuestion {
        endpoint: "local".to_owned(),
        model: paid(1, |_| {}).session.model.clone(),
        options: String::new(),
        max_tokens: 100,
        is_completion: false,
        is_about_reasoning: false,
    })
}

/// Asks which model answers, with a limit of one call at a time.
fn request() -> Event {
    let limits = CallLimits {
        connections: NonZeroU32::new(1),
        ..CallLimits::default()
    };
    Event::CheckRequested {
        id: ID,
        question: question(),
        limits,
    }
}

fn check(lease: LeaseId) -> CoordMsg {
    CoordMsg::Check {
        lease,
        question: question(),
    }
}

fn checked(link: u64, lease: LeaseId) -> Event {
    let msg = WorkerMsg::Checked {
        lease,
        answer: CheckAnswer::default(),
    };
    Event::Received {
        link: LinkId(link),
        msg,
    }
}

fn progress(bench: &TestBench) -> CheckProgress {
    let progress = bench.coordinator.check_progress(at(bench.now_ms), &ID);
    progress.expect("the check was requested")
}

#[test]
fn one_worker_checks_a_server_and_another_takes_over() {
    let mut bench = TestBench::new();
    bench.join_as(1, local(1, 1));
    bench.join_as(2, local(2, 1));
    bench.expect(request(), &[], &[send(1, check(lease(1)))]);
    bench.expect_nothing(request());

    bench.on(lost(1));
    bench.expect(request(), &[], &[send(2, check(lease(2)))]);
    bench.on(checked(2, lease(1)));
    assert!(progress(&bench).is_pending);

    bench.on(checked(2, lease(2)));
    assert!(!progress(&bench).is_pending);
}

#[test]
fn check_is_waiting_work_until_its_client_leaves() {
    let mut bench = TestBench::new();
    bench.on(request());
    assert_eq!(bench.coordinator.waiting_check_count(), 1);

    for _ in 0..15 {
        bench.pass(1_000);
        bench.on(Event::Ticked);
    }
    assert_eq!(bench.coordinator.waiting_check_count(), 0);
}

#[test]
fn call_of_a_check_waits_for_the_limit() {
    let mut bench = TestBench::new();
    bench.on(submitted(&paid(1, |_| {})));
    bench.join_as(1, local(1, 1));
    bench.on(call_request(1, lease(1), 1));

    bench.on(request());
    bench.expect_nothing(call_request(1, lease(2), 2));

    let msg = WorkerMsg::CallEnded {
        call: 1,
        end: CallEnd::default(),
    };
    let allowed = CoordMsg::CallAllowed {
        call: 2,
        after_ms: 0,
        bounds_reasoning: false,
    };
    bench.expect(Event::Received { link: LinkId(1), msg }, &[], &[send(1, allowed)]);
}

#[test]
fn restarted_coordinator_gives_workers_time_to_return() {
    let mut bench = TestBench::new().restart(&paid(1, |_| {}), 0);
    bench.on(request());
    assert!(progress(&bench).is_pending);

    bench.pass(bench.timing.silence_ms);
    assert!(!progress(&bench).is_pending);
}
