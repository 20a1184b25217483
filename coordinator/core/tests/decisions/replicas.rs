//! Tests of which replica a session calls when an endpoint has several.

use roundhouse_core::{Command, Effects, Event, LinkId};
use roundhouse_proto::link::{CallEnd, CallWanted, CoordMsg, WorkerMsg};
use roundhouse_proto::{LeaseId, Role, Speaker, Work};

use crate::expected::*;
use crate::spec::*;

/// Starts a run on the endpoint `far`, with a separate tester model and a worker that can reach two replicas. Also
/// returns the replica assigned to each session.
fn serving(problems: u32, slots: u32) -> (TestBench, Vec<(u32, String)>) {
    let mut bench = TestBench::new();
    let asked_for = spec(problems, |spec| {
        use_endpoint(spec, Some("far"));
        let models = &mut spec.session.model_for;
        models.insert(Speaker::Tester, "other".to_owned());
    });
    bench.on(submitted(&asked_for));
    let hello = hello_offering(1, slots, &[("far/1", None), ("far/2", None)]);
    let effects = bench.join_as(1, hello);
    (bench, assigned_replicas(&effects))
}

/// The replicas that the assigned sessions call.
fn assigned_replicas(effects: &Effects) -> Vec<(u32, String)> {
    let assigned_replicas = grants(effects).into_iter().map(|(_, grant)| match &grant.work {
        Work::Generate(work) => (grant.job.problem, work.endpoint.clone().unwrap_or_default()),
        Work::Evaluate(_) => panic!("not a session: {grant:?}"),
    });
    assigned_replicas.collect()
}

fn at(problem: u32, replica: u32) -> (u32, String) {
    (problem, format!("far/{replica}"))
}

/// Simulates one call by a session. `end` is the call's outcome.
fn calls(bench: &mut TestBench, of: LeaseId, call: u64, end: CallEnd) {
    assert_eq!(
        wants(bench, of, call),
        CoordMsg::CallAllowed {
            call,
            after_ms: 0,
            bounds_reasoning: false
        }
    );
    let link = LinkId(1);
    bench.expect_nothing(Event::Received {
        link,
        msg: WorkerMsg::CallEnded { call, end },
    });
}

fn wants(bench: &mut TestBench, of: LeaseId, call: u64) -> CoordMsg {
    // Calls alternate between the two models.
    let speakers = [Speaker::Coder, Speaker::Tester];
    let wanted = CallWanted {
        call,
        speaker: speakers[call as usize % 2],
        prompt_tokens: 10,
        max_tokens: roundhouse_proto::Sampling::default().max_tokens,
        context_tokens: None,
        has_begun: false,
    };
    let effects = bench.on(Event::Received {
        link: LinkId(1),
        msg: WorkerMsg::CallWanted { lease: of, wanted },
    });
    match &effects.commands[..] {
        [Command::Send { msg, .. }] => msg.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn sessions_are_spread_across_replicas() {
    let (mut bench, at_first) = serving(5, 3);
    assert_eq!(at_first, [at(1, 1), at(2, 2), at(3, 1)]);
    assert_eq!(assigned_replicas(&bench.on(credit(1, Role::Gen, 1))), [at(4, 2)]);
    assert_eq!(bench.summary().endpoint.as_deref(), Some("far"));
}

#[test]
fn session_leaves_unresponsive_replica() {
    const BROKEN: CallEnd = CallEnd {
        failed_tries: None,
        has_remedy: false,
        answer_tokens: None,
        tokens: None,
        throttled_ms: None,
        is_broken: true,
        error: None,
        visibility: None,
    };
    let (mut bench, _) = serving(2, 2);
    // Only one of the session's models is unresponsive, but the entire session moves.
    for call in [1, 3, 5] {
        calls(&mut bench, lease(1), call, BROKEN);
    }
    assert_eq!(wants(&mut bench, lease(1), 6), CoordMsg::CallRefused { call: 6 });
    let why = "the coordinator allows no more calls at the moment";
    bench.on(given_back(1, lease(1), why));
    assert_eq!(assigned_replicas(&bench.on(credit(1, Role::Gen, 1))), [at(1, 2)]);

    // A session does not move if no replica responds.
    for call in 7..=16 {
        calls(&mut bench, lease(3), call, BROKEN);
    }
}

#[test]
fn throttled_replica_gets_fewer_sessions() {
    let (mut bench, _) = serving(8, 2);
    let none = CallEnd {
        throttled_ms: Some(0),
        ..CallEnd::default()
    };
    assert!(matches!(
        wants(&mut bench, lease(1), 1),
        CoordMsg::CallAllowed { .. }
    ));
    let link = LinkId(1);
    bench.on(Event::Received {
        link,
        msg: WorkerMsg::CallEnded { call: 1, end: none },
    });
    let all_at_the_other = [at(3, 2), at(4, 2), at(5, 2)];
    assert_eq!(
        assigned_replicas(&bench.on(credit(1, Role::Gen, 3))),
        all_at_the_other
    );
}

#[test]
fn replica_with_rejected_key_is_avoided() {
    let (mut bench, _) = serving(3, 1);
    bench.expect_nothing(unusable(1, "far/1", "401 Unauthorized"));
    bench.on(given_back(1, lease(1), "401 Unauthorized"));
    assert_eq!(
        assigned_replicas(&bench.on(credit(1, Role::Gen, 2))),
        [at(1, 2), at(2, 2)]
    );
}
