//! Tests of why runs stall, and when a stall is reported.

use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{RunState, StallReason};
use roundhouse_core::{Command, CoordinatorTimeouts, Event, LinkId, ProgressEvent};
use roundhouse_proto::{KeyRefusal, KeyRefusalCause, Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

fn stuck(reasons: &[StallReason]) -> Command {
    notify(ProgressEvent::Stuck(reasons.to_vec()))
}

fn no_worker(role: Role) -> StallReason {
    StallReason::NoWorker { role }
}

fn no_key(endpoint: &str, reason: &str) -> StallReason {
    StallReason::NoKey {
        endpoint: endpoint.to_owned(),
        refusal: KeyRefusal::new(KeyRefusalCause::Key, reason),
    }
}

fn many(names: &[&str]) -> StallReason {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    StallReason::ManyEndpoints { names }
}

fn no_endpoint(name: Option<&str>) -> StallReason {
    let name = name.map(str::to_owned);
    StallReason::NoEndpoint { name }
}

/// A coordinator that reports stalls after half a second.
fn bench(spec: &Arc<RunSpec>) -> TestBench {
    let mut bench = TestBench::with(CoordinatorTimeouts {
        waiting_ms: 500,
        ..CoordinatorTimeouts::default()
    });
    bench.on(submitted(spec));
    bench
}

#[test]
fn stall_and_recovery_are_reported_once() {
    let mut bench = bench(&spec(2, |_| {}));
    bench.on(submitted(&spec(0, |spec| spec.run = run_numbered(2))));
    bench.expect_nothing(Event::Ticked);
    bench.pass(499);
    bench.expect_nothing(Event::Ticked);
    bench.pass(1);
    bench.expect(Event::Ticked, &[], &[stuck(&[no_worker(Role::Gen)])]);
    bench.pass(5_000);
    bench.expect_nothing(Event::Ticked);

    bench.join(1, 1, 1, 0);
    bench.expect(Event::Ticked, &[], &[stuck(&[])]);
    bench.expect_nothing(Event::Ticked);
    bench.on(left(1));
    bench.expect_nothing(Event::Ticked);
    bench.pass(500);
    bench.expect(Event::Ticked, &[], &[stuck(&[no_worker(Role::Gen)])]);
}

#[test]
fn brief_stall_is_not_reported() {
    let mut bench = bench(&spec(2, |_| {}));
    bench.expect_nothing(Event::Ticked);
    bench.pass(400);
    bench.join(1, 1, 1, 0);
    bench.expect_nothing(Event::Ticked);
    bench.pass(100);
    bench.expect_nothing(Event::Ticked);
}

#[test]
fn changed_stall_reason_is_reported_immediately() {
    let mut bench = bench(&spec(2, |spec| use_endpoint(spec, None)));
    bench.expect_nothing(Event::Ticked);
    bench.pass(500);
    bench.expect(Event::Ticked, &[], &[stuck(&[no_worker(Role::Gen)])]);
    bench.join(1, 1, 1, 0);
    bench.expect(Event::Ticked, &[], &[stuck(&[no_endpoint(None)])]);
    bench.expect_nothing(Event::Ticked);
}

#[test]
fn changed_reason_restarts_the_reporting_delay() {
    let mut bench = bench(&spec(2, |spec| use_endpoint(spec, None)));
    bench.expect_nothing(Event::Ticked);
    bench.pass(400);
    bench.join(1, 1, 1, 0);
    bench.expect_nothing(Event::Ticked);
    bench.pass(499);
    bench.expect_nothing(Event::Ticked);
    bench.pass(1);
    bench.expect(Event::Ticked, &[], &[stuck(&[no_endpoint(None)])]);
}

#[test]
fn run_stalls_only_if_its_jobs_lack_workers() {
    let mut bench = bench(&spec(2, |_| {}));
    bench.join(1, 1, 2, 0);
    assert_eq!(bench.view().stuck, []);
    bench.finish(1, lease(1), 1);
    assert_eq!(bench.view().stuck, [no_worker(Role::Eval)]);
    bench.join(2, 2, 0, 1);
    assert_eq!(bench.view().stuck, []);
}

#[test]
fn stall_can_list_both_missing_roles() {
    let mut bench = bench(&spec(2, |_| {}));
    bench.join(1, 1, 1, 0);
    bench.finish(1, lease(1), 1);
    bench.on(left(1));
    assert_eq!(bench.view().stuck, [no_worker(Role::Gen), no_worker(Role::Eval)]);
}

#[test]
fn busy_slots_do_not_stall_run() {
    let mut bench = bench(&spec(3, |spec| use_endpoint(spec, Some("local"))));
    bench.join_as(1, local(1, 1));
    bench.expect_nothing(Event::Ticked);
    bench.pass(5_000);
    bench.expect_nothing(Event::Ticked);
    assert_eq!(bench.view().stuck, []);
}

#[test]
fn lost_worker_does_not_prevent_stall() {
    let mut bench = bench(&spec(2, |_| {}));
    bench.join(1, 1, 1, 0);
    let link = LinkId(1);
    bench.on(Event::LinkLost { link });
    assert_eq!(bench.view().stuck, [no_worker(Role::Gen)]);
}

#[test]
fn stall_reports_missing_endpoint() {
    let mut bench = bench(&spec(1, |spec| use_endpoint(spec, Some("deepseek"))));
    assert_eq!(bench.view().stuck, [no_worker(Role::Gen)]);
    bench.join_as(1, hello_offering(1, 1, &[("openai", None)]));
    assert_eq!(bench.view().stuck, [no_endpoint(Some("deepseek"))]);
}

#[test]
fn stall_lists_the_endpoints_to_choose_from() {
    let mut bench = bench(&spec(1, |spec| use_endpoint(spec, None)));
    bench.join_as(1, hello_offering(1, 1, &[("openai", None), ("local", None)]));
    bench.join_as(
        2,
        hello_offering(2, 1, &[("far", None), ("unusable", Some("402"))]),
    );
    assert_eq!(bench.view().stuck, [many(&["far", "local", "openai"])]);
}

#[test]
fn stall_reports_the_latest_key_rejection() {
    let mut bench = bench(&spec(1, |spec| use_endpoint(spec, Some("deepseek"))));
    let bad = |n, reason| hello_offering(n, 1, &[("deepseek", Some(reason))]);
    bench.join_as(1, bad(1, "401 Unauthorized"));
    bench.join_as(2, hello_offering(2, 1, &[("openai", Some("later"))]));
    assert_eq!(bench.view().stuck, [no_key("deepseek", "401 Unauthorized")]);
    bench.join_as(3, bad(3, "402 Payment Required"));
    assert_eq!(bench.view().stuck, [no_key("deepseek", "402 Payment Required")]);
    bench.on(unusable(1, "deepseek", "403 Forbidden"));
    assert_eq!(bench.view().stuck, [no_key("deepseek", "403 Forbidden")]);
    bench.join_as(4, hello_offering(4, 0, &[("deepseek", None)]));
    assert_eq!(bench.view().stuck, [no_key("deepseek", "403 Forbidden")]);
    bench.on(joined(5, hello_offering(5, 1, &[("deepseek", None)])));
    assert_eq!(bench.view().stuck, []);
}

#[test]
fn latest_rejection_across_all_endpoints_is_reported() {
    let mut bench = bench(&spec(1, |spec| use_endpoint(spec, None)));
    bench.join_as(1, hello_offering(1, 1, &[("a", Some("401")), ("b", Some("402"))]));
    assert_eq!(bench.view().stuck, [no_key("b", "402")]);
}

#[test]
fn sequential_run_never_stalls_during_a_session() {
    let mut bench = bench(&spec(2, |spec| {
        spec.parallel = false;
        use_endpoint(spec, None);
    }));
    bench.join_as(1, local(1, 2));
    bench.on(unusable(1, "local", "401"));
    assert_eq!(bench.view().stuck, []);
    bench.on(given_back(1, lease(1), "the key is refused"));
    assert_eq!(bench.view().stuck, [no_key("local", "401")]);
}

#[test]
fn finished_or_drained_run_never_stalls() {
    let mut bench = bench(&spec(1, |_| {}));
    bench.expect_nothing(Event::Ticked);
    bench.on(Event::StopRequested { run: run() });
    assert_eq!(bench.view().stuck, []);
    bench.pass(600_000);
    bench.expect_nothing(Event::Ticked);
    bench.on(Event::RetryRequested { run: run() });
    bench.expect_nothing(Event::Ticked);
    bench.pass(500);
    bench.expect(Event::Ticked, &[], &[stuck(&[no_worker(Role::Gen)])]);
    bench.join(1, 1, 1, 0);
    bench.sessions(1, lease(1), 1, &[SessionEvent::Finished(without_program())]);
    bench.on(Event::FileWritten(pending_reports()));
    assert_eq!(
        (bench.view().stuck, bench.view().state),
        (vec![], RunState::Complete)
    );
    bench.expect_nothing(Event::Ticked);
}
