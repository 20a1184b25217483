//! Tests of the run and worker views.

use roundhouse_core::Event;
use roundhouse_core::record::LostCalls;
use roundhouse_core::views::status::{
    CallsInProgress, ProblemState, ProblemView, RunState, RunView, WorkerView,
};
use roundhouse_proto::link::EndpointOffer;
use roundhouse_proto::{Isolation, KeyRefusal, KeyRefusalCause, Language, Role, SessionEvent, Usage};

use crate::expected::*;
use crate::spec::*;

#[test]
fn new_run_has_all_sessions_queued() {
    let spec = spec(3, |_| {});
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    bench.pass(40);
    let expected = RunView {
        problem_count: 3,
        owner: None,
        spec: spec.clone(),
        spec_blob: spec_blob(&spec),
        state: RunState::Active,
        priority: 0,
        pause: None,
        stuck: vec![roundhouse_core::views::status::StallReason::NoWorker { role: Role::Gen }],
        waits: Vec::new(),
        longest_cut_ms: None,
        passed_count: 0,
        failed_count: 0,
        error_count: 0,
        generated_count: 0,
        ready_job_count: 3,
        ready_evaluation_count: 0,
        leased_job_count: 0,
        usage: Usage::default(),
        call_count: 0,
        lost: LostCalls::default(),
        broken: LostCalls::default(),
        budget_hold_reported: false,
        loss_repeats: Default::default(),
        failed_error_count: 0,
        uneven_mean: None,
        in_progress: CallsInProgress::default(),
        cost: None,
        unaccounted_call_count: 0,
        cost_may_be_incomplete: false,
        active_ms: 40,
        time_left: None,
        generation_ms: None,
        endpoint: None,
        generation_slots: 0,
        evaluation_slots: 0,
        cores: 0,
        reports_written: false,
        asked_again: None,
    };
    assert_eq!(bench.view(), expected);
}

#[test]
fn view_tracks_progress_until_run_ends() {
    let spec = spec(4, |_| {});
    let mut bench = TestBench::serving(&spec, 4, 1);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    bench.finish(1, lease(1), 2);
    bench.finish(2, lease(2), 1);
    bench.sessions(3, lease(3), 1, &[SessionEvent::Finished(without_program())]);
    bench.fail(4, lease(4));
    let view = bench.view();
    assert_eq!(
        (view.ready_job_count, view.leased_job_count, view.call_count),
        (1, 1, 1)
    );
    assert_eq!(view.ready_evaluation_count, 1);
    assert_eq!(
        (view.passed_count, view.failed_count, view.error_count),
        (0, 1, 1)
    );
    assert_eq!((view.generated_count, view.generation_ms), (4, Some(0)));
    bench.on(credit(1, Role::Eval, 1));
    bench.judge(1, lease(5));
    bench.pass(70);
    bench.judge(2, lease(6));
    bench.pass(9_000);
    let over = RunView {
        state: RunState::incomplete("1 error"),
        passed_count: 2,
        ready_job_count: 0,
        ready_evaluation_count: 0,
        leased_job_count: 0,
        active_ms: 70,
        time_left: None,
        waits: Vec::new(),
        ..view
    };
    assert_eq!(bench.view(), over);
    bench.on(Event::FileWritten(pending_reports()));
    let written = RunView {
        reports_written: true,
        ..over
    };
    assert_eq!(bench.view(), written);
    let mut bench = bench.restart(&spec, 7);
    bench.pass(9_000);
    assert_eq!(bench.view(), written);
    bench.on(Event::RetryRequested { run: run() });
    assert!(!bench.view().reports_written);
}

#[test]
fn problem_view_tracks_session_progress() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 2, 0);
    bench.finish(1, lease(1), 1);
    let problem = |position, is_started, generated| ProblemView {
        position,
        is_started,
        generated,
        state: ProblemState::Open,
    };
    assert_eq!(
        bench.coordinator.problem_views(run()),
        [
            problem(1, true, Some(Ok(true))),
            problem(2, true, None),
            problem(3, false, None),
        ]
    );
    assert_eq!(bench.coordinator.problem_views(run_numbered(9)), []);
}

#[test]
fn runs_are_listed_newest_first() {
    let mut bench = TestBench::new();
    for n in [5, 9, 2] {
        bench.on(submitted(&spec(1, |spec| spec.run = run_numbered(n))));
    }
    assert_eq!(
        bench.coordinator.runs(),
        [run_numbered(2), run_numbered(9), run_numbered(5)]
    );
}

#[test]
fn worker_view_shows_load_and_disconnection() {
    let mut bench = TestBench::serving(&spec(2, |_| {}), 0, 0);
    bench.on(left(1));
    let mut hello = hello(2, 3, 2);
    hello.endpoints = vec![EndpointOffer {
        name: "local".to_owned(),
        unusable: None,
        server: None,
        command: None,
        checkpoint: None,
        has_key: false,
    }];
    hello.labels = [("rack".to_owned(), "b3".to_owned())].into();
    bench.join_as(2, hello);
    bench.finish_on(2, 1, lease(1));
    bench.on(unusable(2, "local", "401"));
    bench.pass(300);
    let expected = WorkerView {
        worker: worker(2),
        name: "host 2".to_owned(),
        build: "0.1.0".to_owned(),
        roles: vec![(Role::Gen, 3, 1), (Role::Eval, 2, 1)],
        languages: vec![(Language::Python3, "CPython 3.11.7".to_owned())],
        isolation: Some(Isolation::Full),
        cores: 8,
        endpoints: vec![EndpointOffer {
            name: "local".to_owned(),
            unusable: Some(KeyRefusal::new(KeyRefusalCause::Key, "401")),
            server: None,
            command: None,
            checkpoint: None,
            has_key: false,
        }],
        silent_ms: 300,
        joined_ms: 300,
        is_lost: false,
        is_draining: false,
        labels: [("rack".to_owned(), "b3".to_owned())].into(),
        methods: Vec::new(),
    };
    let shown = |bench: &TestBench| bench.coordinator.worker_views(at(bench.now_ms));
    assert_eq!(shown(&bench), vec![expected.clone()]);
    bench.on(lost(2));
    let lost = WorkerView {
        is_lost: true,
        ..expected
    };
    assert_eq!(shown(&bench), vec![lost]);
    bench.join(3, 1, 1, 0);
    let names: Vec<_> = shown(&bench).iter().map(|worker| worker.name.clone()).collect();
    assert_eq!(names, ["host 1", "host 2"]);
    bench.on(left(3));
    bench.on(Event::Ticked);
    bench.pass(119_999);
    bench.on(Event::Ticked);
    assert_eq!(shown(&bench).len(), 1);
    bench.pass(1);
    bench.on(Event::Ticked);
    assert_eq!(shown(&bench), []);
}

#[test]
fn lost_worker_is_forgotten_only_without_jobs() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.on(lost(1));
    for n in 2..=3_000 {
        let mut hello = hello(2, 0, 1);
        hello.worker = format!("00000000-0000-4000-8000-{n:012x}")
            .parse()
            .expect("the UUID is valid");
        bench.join_as(n, hello);
        bench.on(lost(n));
    }
    let views = bench.coordinator.worker_views(at(bench.now_ms));
    assert!(views.len() < 2_000, "{} are remembered", views.len());
    assert!(views.iter().any(|view| view.worker == worker(1) && view.is_lost));
}

#[test]
fn rejoined_worker_is_listed_once() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.on(lost(1));
    bench.on(joined(2, hello(1, 1, 0)));
    let views = bench.coordinator.worker_views(at(bench.now_ms));
    let shown: Vec<_> = views.iter().map(|view| (view.worker, view.is_lost)).collect();
    assert_eq!(shown, [(worker(1), false)]);
}
