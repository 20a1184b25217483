//! Tests that list the runs of a real coordinator.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use roundhouse_core::Event;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::{Digest, RunId};
use roundhouse_runtime::CoordinatorAccess;
use roundhouse_server::{CoordinatorServer, CoordinatorUrl, PersistentState, ServerSettings};
use roundhouse_tests::run_fixture::Fixture;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use uuid::Uuid;

use super::*;
use crate::client::find::{LastRun, find};

/// The timeout for waiting on a condition.
const WAIT_MAX: Duration = Duration::from_secs(30);

#[tokio::test]
async fn client_sees_more_runs_than_one_page() {
    let dir = tempfile::tempdir().unwrap();
    let state = PersistentState::open_for_many(&dir.path().join("data")).unwrap();
    let blobs = state.blobs.clone();
    let (server, client) = start(state, dir.path().join("outputs")).await;

    let statement = blobs.put(b"add two numbers").unwrap();
    let open = spec(1 << 96, statement);
    let finished = spec(2 << 96, statement);
    for spec in [&open, &finished] {
        let spec_blob = blobs.put(&serde_json::to_vec(spec).unwrap()).unwrap();
        let request = v1::SubmitRequest {
            run: spec.run.into(),
            spec: spec_blob.into(),
            ..Default::default()
        };
        client.control().submit(request).await.unwrap();
    }

    let cancel = v1::CancelRequest {
        run: finished.run.into(),
        reason: String::new(),
        cause: v1::CancelCause::Other.into(),
    };
    client.control().cancel(cancel).await.unwrap();
    let is_finished = async || {
        server
            .events
            .query(move |core, _| core.is_finished(finished.run))
            .await
    };
    let written = async {
        while is_finished().await != Some(true) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT_MAX, written).await.unwrap();

    // These runs skip the registry, which would sync a file for each of them.
    for n in 0..RUNS_MAX {
        let run = RunId(Uuid::from_u128(u128::from(n + 3) << 96));
        let spec = Arc::new(RunSpec { run, ..open.clone() });
        let event = Event::Submitted {
            spec,
            spec_blob: Digest::compute(b"spec"),
            owner: None,
        };
        assert!(server.events.send(event).await);
    }

    for (scope, older, more) in [
        (RunScope::All, vec![finished.run, open.run], false),
        (RunScope::Current, vec![open.run], true),
    ] {
        let list = client.runs(scope).await.unwrap();
        let listed = Vec::from_iter(list.runs.iter().skip(1_024).map(|run| run.run));
        assert_eq!((listed, list.more), (older, more));
    }
    assert_eq!(
        find(&client, "00000002", LastRun::Own).await.unwrap().run,
        finished.run
    );

    // A single page says that there are more.
    let request = v1::ListRunsRequest {
        limit: RUNS_MAX,
        ..Default::default()
    };
    let first = client.control().list_runs(request).await.unwrap().into_inner();
    assert_eq!((first.runs.len(), first.more), (1_024, true));
}

/// Starts a coordinator on a local port, and connects to it.
async fn start(state: PersistentState, output_dir: PathBuf) -> (CoordinatorServer, CoordinatorConnection) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bound = listener.local_addr().unwrap();
    let settings = ServerSettings {
        listener,
        url: CoordinatorUrl::from_tcp_address(bound, "host"),
        security: Default::default(),
        output_dir,
        timing: Default::default(),
        limits: Default::default(),
    };
    let mut server = CoordinatorServer::start_for_many(state, settings).await.unwrap();

    // The progress messages must be read, or the coordinator blocks.
    let (_, closed) = mpsc::channel(1);
    let mut progress = std::mem::replace(&mut server.progress, closed);
    tokio::spawn(async move { while progress.recv().await.is_some() {} });

    let access = CoordinatorAccess::to(format!("http://{bound}").parse().unwrap());
    (server, CoordinatorConnection::from_access(access))
}

/// Returns a run with two problems and no tests.
fn spec(id: u128, statement: Digest) -> RunSpec {
    let mut spec = RunSpec::clone(&Fixture::sample().run.spec);
    spec.run = RunId(Uuid::from_u128(id));
    spec.model_at = ModelAt::Offline;

    spec.problems.truncate(2);
    for problem in &mut spec.problems {
        problem.statement = statement;
        problem.tests = None;
        problem.tiers.clear();
        problem.public_cases = None;
        problem.reference = None;
    }
    spec
}
