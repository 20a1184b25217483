//! Tests of the details view of a run in progress.

use std::num::NonZeroU32;

use roundhouse_core::views::details::RunDetails;
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_proto::{Role, SessionEvent, Usage};

use crate::expected::*;
use crate::spec::*;

fn details(bench: &TestBench) -> RunDetails {
    let details = bench.coordinator.run_details(at(bench.now_ms), run());
    details.expect("the run exists")
}

#[test]
fn details_show_oldest_jobs_and_waiting_counts() {
    let mut bench = TestBench::serving(&spec(6, |_| {}), 2, 0);
    bench.pass(300);
    bench.finish(1, lease(1), 1);
    bench.on(credit(1, Role::Gen, 1));
    bench.pass(200);
    let found = details(&bench);
    let slowest = found
        .slowest
        .iter()
        .map(|job| (&*job.problem, job.holder.held_ms));
    assert_eq!(
        slowest.collect::<Vec<_>>(),
        [("problem_002", 500), ("problem_003", 200)]
    );
    let waiting = found
        .waiting
        .iter()
        .map(|jobs| (jobs.role, jobs.job_count, jobs.first.status.as_str()));
    assert_eq!(
        waiting.collect::<Vec<_>>(),
        [(Role::Gen, 3, "queued"), (Role::Eval, 1, "no-worker")]
    );
    bench.on(cancel_run("enough"));
    assert_eq!(details(&bench), RunDetails::default());
}

#[test]
fn details_show_rate_limited_session() {
    let spec = paid(2, |spec| spec.calls.limits.connections = NonZeroU32::new(1));
    let mut bench = TestBench::asking(&spec, 2);
    bench.on(call_request(1, lease(1), 1));
    bench.on(call_request(1, lease(2), 2));
    let found = details(&bench);
    let activities: Vec<_> = found.slowest.iter().map(|job| job.activity).collect();
    assert_eq!(activities, ["generating", "awaits-rate-limit"]);
    let limits = found
        .limits
        .iter()
        .map(|limit| (limit.in_flight_count, limit.waiting_count, limit.window));
    assert_eq!(limits.collect::<Vec<_>>(), [(1, 1, Some(1))]);
}

#[test]
fn interim_results_sum_calls_by_problem_and_round() {
    let mut bench = TestBench::serving(&spec(2, |_| {}), 2, 0);
    let call = |problem, round, input| answer(problem, round, Some(Usage { input, ..Usage::NONE }), 0);
    bench.sessions(1, lease(1), 1, &[call(1, 0, 1), round_end(1, 0), call(1, 1, 10)]);
    bench.sessions(2, lease(2), 1, &[call(2, 0, 100)]);
    let found = bench.coordinator.interim_results(run()).expect("the run exists");
    let rounds = found
        .spending
        .iter()
        .map(|((round, _), calls)| (*round, calls.call_count, calls.tokens));
    assert_eq!(rounds.collect::<Vec<_>>(), [(0, 2, 101), (1, 1, 10)]);
    let first = &found.problems[0];
    assert_eq!(
        (&first.outcome, first.round_count, first.calls.tokens),
        (&ProblemOutcome::Open, 1, 11)
    );
}

#[test]
fn interim_results_have_the_roles_and_rounds_of_an_external_method() {
    let call = |number, name: &str| {
        let mut event = answer(1, number, None, 0);
        if let SessionEvent::Said { role, .. } = &mut event {
            *role = Some(name.to_owned());
        }
        event
    };
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    let events = [
        call(0, "planner"),
        call(1, "planner"),
        round_end(1, 0),
        call(2, "repairer"),
    ];
    bench.sessions(1, lease(1), 1, &events);

    let found = bench.coordinator.interim_results(run()).expect("the run exists");
    let rows: Vec<_> = found
        .spending
        .iter()
        .map(|((round, role), calls)| (*round, role.as_str(), calls.call_count))
        .collect();
    assert_eq!(rows, [(0, "planner", 2), (1, "repairer", 1)]);
}
