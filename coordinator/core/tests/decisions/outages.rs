//! Tests of runs whose model is unavailable. The run is suspended, other runs continue, and the server is retried
//! later.

use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{PauseCause, RunState, StallReason};
use roundhouse_core::{Command, Event, LinkId, ProgressEvent};
use roundhouse_proto::link::{CallEnd, WorkerMsg};
use roundhouse_proto::{ApiFormat, LeaseId, Role};

use crate::expected::*;
use crate::spec::*;

const REASON: &str = "connection refused";

fn asking(n: u8) -> Arc<RunSpec> {
    spec(2, |spec| {
        spec.run = run_numbered(n);
        use_endpoint(spec, Some("local"));
    })
}

/// Builds the event for a session that gave up because its model is unavailable.
fn outage(of: LeaseId) -> Event {
    outage_because(of, REASON, None)
}

fn outage_because(of: LeaseId, reason: &str, needed_api: Option<ApiFormat>) -> Event {
    Event::Received {
        link: LinkId(1),
        msg: WorkerMsg::Nack {
            lease: of,
            reason: reason.to_owned(),
            unaccounted: 0,
            is_outage: true,
            edited_file: None,
            small_context: None,
            needed_api,
        },
    }
}

fn state(bench: &TestBench, run: u8) -> RunState {
    let now = at(bench.now_ms);
    let view = bench.coordinator.run_view(now, run_numbered(run));
    view.expect("the run was submitted").state
}

/// Returns the number of jobs that `effects` assigns.
fn sessions_of(effects: &roundhouse_core::Effects) -> usize {
    effects
        .writes
        .iter()
        .filter(|write| format!("{write:?}").contains("Leased"))
        .count()
}

#[test]
fn small_context_pauses_the_run_until_it_is_retried() {
    let mut bench = TestBench::asking(&asking(1), 1);
    let msg = WorkerMsg::Nack {
        lease: lease(1),
        reason: "too small".to_owned(),
        unaccounted: 0,
        is_outage: false,
        edited_file: None,
        small_context: Some(4_096),
        needed_api: None,
    };

    bench.on(Event::Received { link: LinkId(1), msg });
    assert_eq!(sessions_of(&bench.on(credit(1, Role::Gen, 1))), 0);
    bench.on(Event::Ticked);
    bench.pass(5_000);
    bench.on(Event::Ticked);
    assert_eq!(state(&bench, 1).pause_cause(), Some(PauseCause::SmallContext));

    bench.on(Event::RetryRequested { run: run_numbered(1) });
    bench.on(Event::Ticked);
    assert_eq!(state(&bench, 1), RunState::Active);
}

#[test]
fn outage_temporarily_suspends_only_affected_run() {
    let mut bench = TestBench::asking(&asking(1), 1);
    assert_eq!(sessions_of(&bench.on(outage(lease(1)))), 0);
    assert_eq!(
        sessions_of(&bench.on(credit(1, Role::Gen, 1))),
        0,
        "another session would fail the same way"
    );

    bench.on(Event::Ticked);
    bench.pass(5_000);
    let effects = bench.on(Event::Ticked);
    let stuck = StallReason::NoAnswer {
        needed_api: None,
        endpoint: "local".to_owned(),
        reason: REASON.to_owned(),
    };
    let stuck_progress = ProgressEvent::Stuck(vec![stuck]);
    assert!(
        effects.commands.contains(&Command::Notify {
            run: run_numbered(1),
            progress: stuck_progress
        }),
        "{effects:?}"
    );
    let reason = format!("the model at the endpoint `local` is not available: {REASON}");
    assert_eq!(
        state(&bench, 1),
        RunState::Paused {
            cause: PauseCause::NoModel,
            reason
        }
    );

    // Another run's model may be available at the same server.
    let effects = bench.on(submitted(&asking(2)));
    assert_eq!(sessions_of(&effects), 1, "{effects:?}");
    bench.on(credit(1, Role::Gen, 1));
    bench.pass(60_000);
    bench.on(ping(1));
    bench.on(Event::Ticked);
    assert_eq!(sessions_of(&bench.on(credit(1, Role::Gen, 1))), 1);
    assert_eq!(state(&bench, 1), RunState::Active);
}

/// Returns the API that a run's status names after an outage with this reason and this field.
fn needed_api_after(reason: &str, field: Option<ApiFormat>) -> Option<ApiFormat> {
    let mut bench = TestBench::asking(&asking(1), 1);
    bench.on(outage_because(lease(1), reason, field));
    let view = bench.coordinator.run_view(at(bench.now_ms), run_numbered(1));
    let stuck = view.expect("the run was submitted").stuck;
    let [StallReason::NoAnswer { needed_api, .. }] = stuck[..] else {
        panic!("the outage is the only reason: {stuck:?}");
    };
    needed_api
}

#[test]
fn needed_api_does_not_depend_on_wording() {
    let api = Some(ApiFormat::Responses);
    for reason in ["try something else", "it needs `--api chat`: 404"] {
        assert_eq!(needed_api_after(reason, api), api);
    }
}

#[test]
fn session_switches_replica_during_an_outage() {
    let mut bench = TestBench::new();
    bench.on(submitted(&asking(1)));
    bench.join_as(1, hello_offering(1, 1, &[("local/1", None), ("local/2", None)]));
    bench.on(outage(lease(1)));
    assert_eq!(sessions_of(&bench.on(credit(1, Role::Gen, 1))), 1);
    bench.on(outage(lease(2)));
    assert_eq!(sessions_of(&bench.on(credit(1, Role::Gen, 1))), 0);
}

#[test]
fn retry_skips_outage_backoff() {
    let mut bench = TestBench::asking(&asking(1), 1);
    bench.on(outage(lease(1)));
    bench.on(credit(1, Role::Gen, 1));
    let run = run_numbered(1);
    assert_eq!(sessions_of(&bench.on(Event::RetryRequested { run })), 1);
}

#[test]
fn stopping_run_refuses_calls_but_awaits_answers() {
    let mut bench = TestBench::new();
    let spec = asking(1);
    bench.on(submitted(&spec));
    bench.join_as(1, local(1, 2));
    let run = run_numbered(1);
    let awaited = |bench: &TestBench| bench.coordinator.answers_awaited(run);
    bench.on(call_request(1, lease(1), 1));
    assert_eq!(awaited(&bench), 1);
    bench.on(Event::StopRequested { run });
    let refused = bench.on(call_request(1, lease(2), 2));
    assert_eq!(awaited(&bench), 1);
    assert!(format!("{refused:?}").contains("CallRefused"), "{refused:?}");

    // The worker has received the answer, but its session event is still in transit.
    let end = CallEnd {
        tokens: Some(7),
        ..CallEnd::default()
    };
    let link = LinkId(1);
    bench.on(Event::Received {
        link,
        msg: WorkerMsg::CallEnded { call: 1, end },
    });
    assert_eq!(awaited(&bench), 1);
    let job = roundhouse_proto::JobId { run, ..generate(1) };
    bench.on(session(1, job, lease(1), 1, coder_reply(1, 0)));
    assert_eq!(awaited(&bench), 0);
}

#[test]
fn answer_before_its_calls_end_is_not_awaited() {
    let mut bench = TestBench::new();
    bench.on(submitted(&asking(1)));
    bench.join_as(1, local(1, 1));
    let run = run_numbered(1);
    bench.on(call_request(1, lease(1), 1));

    // A worker sends its session events before its reports on calls, if both are waiting.
    let job = roundhouse_proto::JobId { run, ..generate(1) };
    bench.on(session(1, job, lease(1), 1, coder_reply(1, 0)));
    let end = CallEnd {
        tokens: Some(7),
        ..CallEnd::default()
    };
    bench.on(Event::Received {
        link: LinkId(1),
        msg: WorkerMsg::CallEnded { call: 1, end },
    });

    assert_eq!(bench.coordinator.answers_awaited(run), 0);
}
