//! Tests that a coordinator has the samples of a finished run in memory only while it needs them.

use std::time::Instant;

use roundhouse_core::run::RunSource;
use roundhouse_proto::CancelCause;

use super::*;
use crate::samples::LINGER;

async fn loaded_n(bench: &ControlFixture) -> usize {
    bench
        .server
        .events
        .query(|core, _| core.loaded_sample_count())
        .await
        .unwrap()
}

/// Watches a run to its end.
async fn updates(bench: &mut ControlFixture, run: RunId) -> Vec<What> {
    let (mut stream, mut all) = (bench.watch(run).await, Vec::new());
    while let Some(update) = next(&mut stream).await.unwrap() {
        all.push(update);
    }
    all
}

/// Returns the reply to one of the requests that need a run's samples.
async fn reply(bench: &mut ControlFixture, id: RunId, request: &str) -> String {
    let (run, control) = (id.into(), &mut bench.control);
    match request {
        "problems" => format!(
            "{:?}",
            control
                .list_problems(v1::ListProblemsRequest { run })
                .await
                .unwrap()
                .get_ref()
        ),
        "explain" => {
            let request = v1::ExplainRequest {
                run,
                problem: "2".to_owned(),
                ..Default::default()
            };
            format!("{:?}", control.explain(request).await.unwrap().get_ref())
        }
        "details" => {
            let request = v1::GetRunDetailsRequest {
                run,
                with_results: true,
                ..Default::default()
            };
            format!("{:?}", control.get_run_details(request).await.unwrap().get_ref())
        }
        _ => format!("{:?}", updates(bench, id).await),
    }
}

#[tokio::test]
async fn finished_run_answers_alike_after_a_restart() {
    let (mut bench, spec) = (ControlFixture::new().await, spec(1));
    bench.submit_with_blobs(&spec, "").await;
    join_idle_worker(&bench.channel).await;
    updates(&mut bench, spec.run).await;
    let status = bench.get(spec.run).await.unwrap();
    for request in ["problems", "explain", "details", "watch"] {
        let before = reply(&mut bench, spec.run, request).await;
        bench = bench.restarted().await;
        assert_eq!(bench.get(spec.run).await.unwrap(), status);
        assert_eq!(loaded_n(&bench).await, 0);
        assert_eq!(reply(&mut bench, spec.run, request).await, before);
    }
}

#[tokio::test]
async fn cancelled_run_is_retried_after_a_restart() {
    let (mut bench, spec) = (ControlFixture::new().await, spec(1));
    bench.submit_with_blobs(&spec, "").await;
    let (run, reason) = (spec.run, String::new());
    bench
        .server
        .events
        .send(Event::CancelRequested {
            run,
            reason,
            cause: CancelCause::Other,
        })
        .await;
    updates(&mut bench, run).await;
    bench = bench.restarted().await;
    assert_eq!(loaded_n(&bench).await, 0);
    let retried = bench.control.retry(v1::RetryRequest { run: run.into() }).await;
    assert_eq!(retried.unwrap().get_ref().problems_n, 2);
    bench = bench.restarted().await;
    assert_eq!(bench.get(run).await.unwrap().jobs_ready_n, 2);
}

/// Releases what is not held, however recently it was used, and returns the number of samples that remain.
async fn release(bench: &ControlFixture) -> usize {
    let later = Instant::now() + 2 * LINGER;
    bench.server.events.release_unneeded(later).await.unwrap();
    loaded_n(bench).await
}

async fn with_finished_run() -> (ControlFixture, RunId) {
    let mut bench = ControlFixture::new().await;
    let spec = spec(1);
    bench.submit_with_blobs(&spec, "").await;
    join_idle_worker(&bench.channel).await;
    updates(&mut bench, spec.run).await;
    (bench, spec.run)
}

async fn cancel(bench: &mut ControlFixture, run: RunId) {
    let reason = String::new();
    bench
        .server
        .events
        .send(Event::CancelRequested {
            run,
            reason,
            cause: CancelCause::Other,
        })
        .await;
    updates(bench, run).await;
}

#[tokio::test]
async fn released_run_answers_alike() {
    let (mut bench, run) = with_finished_run().await;
    let status = bench.get(run).await.unwrap();

    for request in ["problems", "explain", "details", "watch"] {
        let before = reply(&mut bench, run, request).await;
        assert_eq!(release(&bench).await, 0);
        assert_eq!(bench.get(run).await.unwrap(), status);
        assert_eq!(reply(&mut bench, run, request).await, before);
    }
}

#[tokio::test]
async fn run_is_released_once_no_request_holds_it() {
    let (bench, run) = with_finished_run().await;
    let hold = bench.server.events.load(run).await.unwrap();
    assert_eq!(release(&bench).await, 2);

    drop(hold);
    let released = async {
        while loaded_n(&bench).await > 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(WAIT_MAX, released).await.unwrap();
}

#[tokio::test]
async fn released_run_is_deleted_and_submitted_again() {
    let (mut bench, run) = with_finished_run().await;
    let problems = reply(&mut bench, run, "problems").await;
    assert_eq!(release(&bench).await, 0);

    let request = v1::DeleteRunRequest {
        run: run.into(),
        ..Default::default()
    };
    bench.control.delete_run(request).await.unwrap();
    assert!(!bench.submit_with_blobs(&spec(1), "").await.repeated);
    updates(&mut bench, run).await;

    assert_eq!(release(&bench).await, 0);
    assert_eq!(reply(&mut bench, run, "problems").await, problems);
}

#[tokio::test]
async fn retried_run_copies_from_a_released_source() {
    let mut bench = ControlFixture::new().await;
    let source = spec(1);
    let mut copy = spec(2);
    copy.source = Some(RunSource {
        run: source.run,
        name: "first".to_owned(),
        samples: None,
    });
    bench.submit_with_blobs(&source, "").await;
    bench.submit_with_blobs(&copy, "").await;
    cancel(&mut bench, copy.run).await;
    join_idle_worker(&bench.channel).await;
    updates(&mut bench, source.run).await;
    assert_eq!(release(&bench).await, 0);

    bench
        .control
        .retry(v1::RetryRequest { run: copy.run.into() })
        .await
        .unwrap();
    updates(&mut bench, copy.run).await;

    let status = bench.get(copy.run).await.unwrap();
    assert_eq!(status.state(), v1::RunState::Complete);
    let figures = bench.server.events.query(|core, _| core.figures()).await.unwrap();
    assert_eq!(figures.tally.sessions_granted, 2, "only the source has asked");
}
