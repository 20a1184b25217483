//! Tests of runs that use an endpoint: which endpoint is chosen, and which workers get their sessions.

use roundhouse_core::record::StoreWrite;
use roundhouse_core::run::RunSpec;
use roundhouse_core::{Effects, Event, ProgressEvent};
use roundhouse_proto::link::Hello;
use roundhouse_proto::{JobId, JobKind, Role, Work};

use crate::expected::*;
use crate::spec::*;

/// Returns the assigned jobs, each with its link and the endpoint that it calls.
fn granted(effects: &Effects) -> Vec<(u64, JobId, Option<String>)> {
    let grants = grants(effects)
        .into_iter()
        .map(|(link, grant)| match &grant.work {
            Work::Generate(work) => (link, grant.job, work.endpoint.clone()),
            Work::Evaluate(_) => (link, grant.job, None),
        });
    grants.collect()
}

fn session_of(run: u8, problem: u32) -> JobId {
    JobId {
        run: run_numbered(run),
        problem,
        kind: JobKind::Generate,
    }
}

/// Builds a one-problem run that uses `model`, optionally at a specific endpoint.
fn asking_model(model: &str, endpoint: Option<&str>) -> std::sync::Arc<RunSpec> {
    spec(1, |spec| {
        spec.session.model = model.to_owned();
        use_endpoint(spec, endpoint);
    })
}

#[test]
fn session_needs_a_worker_with_its_endpoint() {
    let spec = spec(1, |spec| use_endpoint(spec, Some("deepseek")));
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    let without = [
        hello(1, 2, 0),
        hello_offering(2, 2, &[("openai", None)]),
        hello_offering(3, 2, &[("deepseek", Some("401 Unauthorized"))]),
    ];
    for (link, hello) in (1..).zip(without) {
        let effects = bench.join_as(link, hello);
        assert_effects(&effects, &[], &[]);
    }
    bench.on(joined(
        4,
        hello_offering(4, 1, &[("openai", None), ("deepseek", None)]),
    ));
    bench.on(inventory(4, &[]));
    bench.expect(
        credit(4, Role::Gen, 1),
        &[
            StoreWrite::Job(leased(session_job(1), 1, lease(1), 4)),
            StoreWrite::Run(asking("deepseek", served_record(&spec, 7, 0))),
        ],
        &[
            started(7, 0),
            notify(ProgressEvent::GenerationStarted { index: 1 }),
            jobs(4, vec![session_grant_at("deepseek", &spec, 1, lease(1), 1)]),
        ],
    );
    assert_eq!(bench.summary().endpoint.as_deref(), Some("deepseek"));
}

/// Builds the `Hello` of a worker with one slot, which serves the model from the files with the hash `checkpoint`.
fn serving(worker: u8, checkpoint: u64) -> Box<Hello> {
    let mut hello = hello_offering(worker, 1, &[("served", None)]);
    hello.endpoints[0].checkpoint = Some(checkpoint);
    hello
}

#[test]
fn first_sessions_use_one_checkpoint() {
    let spec = spec(3, |spec| use_endpoint(spec, Some("served")));
    let session = |link, problem| [(link, generate(problem), Some("served".to_owned()))];
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));

    assert_eq!(granted(&bench.join_as(1, serving(1, 100))), session(1, 1));
    assert_eq!(granted(&bench.join_as(2, serving(2, 200))), []);
    assert_eq!(granted(&bench.join_as(3, serving(3, 100))), session(3, 2));
}

#[test]
fn automatically_chosen_endpoint_survives_restart() {
    let spec = spec(2, |spec| use_endpoint(spec, None));
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    let effects = bench.join_as(1, local(1, 1));
    assert_eq!(granted(&effects), [(1, generate(1), Some("local".to_owned()))]);
    assert_eq!(bench.view().endpoint.as_deref(), Some("local"));

    let mut bench = bench.restart(&spec, 7);
    let effects = bench.join_as(1, hello_offering(1, 1, &[("openai", None)]));
    assert_eq!(granted(&effects), []);
    let effects = bench.join_as(2, hello_offering(2, 1, &[("local", None), ("openai", None)]));
    assert_eq!(granted(&effects), [(2, generate(1), Some("local".to_owned()))]);
}

#[test]
fn endpoint_is_chosen_at_first_assignment() {
    let spec = asking_model("m", None);
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    bench.on(joined(1, hello_offering(1, 1, &[("one", None)])));
    assert_eq!(bench.view().endpoint, None);
    bench.on(left(1));
    let effects = bench.join_as(2, hello_offering(2, 1, &[("two", None)]));
    assert_eq!(granted(&effects), [(2, generate(1), Some("two".to_owned()))]);
}

#[test]
fn model_name_selects_endpoint() {
    for (model, expected) in [
        ("deepseek-chat", Some("deepseek")),
        ("gpt-4o-mini", Some("openai")),
        ("qwen-max", None),
    ] {
        let mut bench = TestBench::new();
        bench.on(submitted(&asking_model(model, None)));
        let effects = bench.join_as(1, hello_offering(1, 1, &[("openai", None), ("deepseek", None)]));
        let asked: Vec<_> = granted(&effects)
            .into_iter()
            .map(|(.., endpoint)| endpoint)
            .collect();
        let expected: Vec<_> = expected.map(|name| Some(name.to_owned())).into_iter().collect();
        assert_eq!(asked, expected, "{model}");
    }
}

#[test]
fn endpoint_that_rejects_all_keys_is_skipped() {
    let mut bench = TestBench::new();
    bench.join_as(
        1,
        hello_offering(1, 1, &[("deepseek", Some("402")), ("local", None)]),
    );
    let effects = bench.on(submitted(&asking_model("deepseek-chat", None)));
    assert_eq!(granted(&effects), [(1, generate(1), Some("local".to_owned()))]);
}

#[test]
fn offline_session_runs_on_any_worker() {
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(1, |_| {})));
    let effects = bench.join_as(1, hello_offering(1, 1, &[("deepseek", Some("402"))]));
    assert_eq!(granted(&effects), [(1, generate(1), None)]);
    assert_eq!(bench.view().endpoint, None);
}

#[test]
fn unschedulable_run_does_not_block_others() {
    let numbered = |n, endpoint: Option<&str>| {
        spec(2, |spec| {
            spec.run = run_numbered(n);
            if let Some(endpoint) = endpoint {
                use_endpoint(spec, Some(endpoint));
            }
        })
    };
    let mut bench = TestBench::new();
    for spec in [
        numbered(9, Some("gone")),
        numbered(8, Some("busy")),
        numbered(7, Some("gone")),
        numbered(6, None),
    ] {
        bench.on(submitted(&spec));
    }
    bench.on(joined(1, hello_offering(1, 1, &[("busy", None)])));
    bench.on(joined(2, hello_offering(2, 2, &[("other", None)])));
    let effects = bench.on(credit(1, Role::Gen, 1));
    assert_eq!(
        granted(&effects),
        [(1, session_of(8, 1), Some("busy".to_owned()))]
    );
    let effects = bench.on(credit(2, Role::Gen, 2));
    assert_eq!(
        granted(&effects),
        [(2, session_of(6, 1), None), (2, session_of(6, 2), None)]
    );
    let effects = bench.on(credit(1, Role::Gen, 1));
    assert_eq!(
        granted(&effects),
        [(1, session_of(8, 2), Some("busy".to_owned()))]
    );
}

#[test]
fn sessions_only_use_slots_of_suitable_workers() {
    let spec = spec(2, |spec| use_endpoint(spec, Some("deepseek")));
    let mut bench = TestBench::new();
    bench.join_as(1, hello_offering(1, 5, &[("openai", None)]));
    bench.join_as(2, hello_offering(2, 1, &[("deepseek", None)]));
    let effects = bench.on(submitted(&spec));
    assert_eq!(granted(&effects), [(2, generate(1), Some("deepseek".to_owned()))]);
    let offline = crate::spec::spec(6, |spec| spec.run = run_numbered(2));
    let effects = bench.on(submitted(&offline));
    let links: Vec<u64> = granted(&effects).iter().map(|(link, ..)| *link).collect();
    assert_eq!(links, [1; 5]);
}

#[test]
fn sequential_endpoint_run_starts_only_one_session() {
    let spec = spec(2, |spec| {
        spec.parallel = false;
        use_endpoint(spec, None);
    });
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    let effects = bench.join_as(1, local(1, 2));
    assert_eq!(granted(&effects), [(1, generate(1), Some("local".to_owned()))]);
}

#[test]
fn key_rejection_reassigns_the_session_without_penalty() {
    let spec = spec(1, |spec| {
        spec.attempts_max = 1;
        use_endpoint(spec, Some("deepseek"));
    });
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    bench.join_as(1, hello_offering(1, 2, &[("deepseek", None)]));
    bench.expect_nothing(unusable(1, "deepseek", "401 Unauthorized"));
    bench.expect(
        given_back(1, lease(1), "the key is refused"),
        &[StoreWrite::Job(requeued(session_job(1), 1, 0))],
        &[retried(1, generate(1), "the key is refused")],
    );
    bench.expect_nothing(credit(1, Role::Gen, 1));
    bench.on(joined(2, hello_offering(2, 1, &[("deepseek", None)])));
    bench.on(inventory(2, &[]));
    bench.expect(
        credit(2, Role::Gen, 1),
        &[
            StoreWrite::Job(leased(session_job(1), 2, lease(2), 2)),
            StoreWrite::Run(asking("deepseek", served_record(&spec, 3, 0))),
        ],
        &[jobs(2, vec![session_grant_at("deepseek", &spec, 1, lease(2), 2)])],
    );
}

#[test]
fn rejoining_worker_resets_its_endpoints() {
    let spec = spec(1, |spec| use_endpoint(spec, Some("deepseek")));
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    bench.join_as(1, hello_offering(1, 1, &[("deepseek", None)]));
    bench.on(unusable(1, "deepseek", "401 Unauthorized"));
    bench.on(given_back(1, lease(1), "the key is refused"));
    bench.expect_nothing(credit(1, Role::Gen, 1));
    let effects = bench.join_as(2, hello_offering(1, 1, &[("deepseek", None)]));
    assert_eq!(granted(&effects), [(2, generate(1), Some("deepseek".to_owned()))]);
}

#[test]
fn key_rejection_by_unknown_endpoint_is_ignored() {
    let spec = spec(1, |spec| use_endpoint(spec, Some("deepseek")));
    let mut bench = TestBench::new();
    bench.join_as(1, hello_offering(1, 1, &[("deepseek", None)]));
    bench.expect_nothing(unusable(1, "openai", "401"));
    bench.expect_nothing(unusable(9, "deepseek", "401"));
    let effects = bench.on(submitted(&spec));
    assert_eq!(granted(&effects), [(1, generate(1), Some("deepseek".to_owned()))]);
}

#[test]
fn retry_replaces_endpoint_that_never_responded() {
    let has_answered = |answered: bool| {
        let mut bench = TestBench::new();
        bench.on(submitted(&asking_model("gpt-4o", None)));
        bench.join_as(1, hello_offering(1, 1, &[("deepseek", None)]));
        let mut seq = 0;
        if answered {
            seq += 1;
            bench.on(session(1, generate(1), lease(1), seq, coder_reply(1, 0)));
        }
        bench.fail(1, lease(1));
        bench.join_as(2, hello_offering(2, 1, &[("openai", None)]));
        bench.on(credit(1, Role::Gen, 1));
        let effects = bench.on(Event::RetryRequested { run: run() });
        granted(&effects)
    };
    let at = |link: u64, endpoint: &str| [(link, generate(1), Some(endpoint.to_owned()))];
    assert_eq!(has_answered(false), at(2, "openai"));
    assert_eq!(has_answered(true), at(1, "deepseek"));
}
