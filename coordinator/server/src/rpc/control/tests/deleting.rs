//! Tests for deleting runs, including interrupted deletions, and for damaged runs.

use std::path::PathBuf;

use super::*;
use roundhouse_storage::registry::RunRegistry;
use roundhouse_storage::store::journal::run_file;

impl ControlFixture {
    async fn delete(
        &mut self,
        run: RunId,
        force: bool,
        with_results: bool,
    ) -> Result<v1::DeleteRunReply, Status> {
        let run = run.into();
        let request = v1::DeleteRunRequest {
            run,
            force,
            with_results,
        };
        self.control.delete_run(request).await.map(Response::into_inner)
    }

    async fn list(&mut self) -> v1::ListRunsReply {
        let listed = self
            .control
            .list_runs(v1::ListRunsRequest {
                limit: 9,
                ..Default::default()
            })
            .await;
        listed.unwrap().into_inner()
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Returns whether a run still has a journal, and whether it still has a registry file.
    fn files_exist(&self, run: RunId) -> [bool; 2] {
        [
            run_file(&self.data(), run),
            RunRegistry::file_of(&self.data(), run),
        ]
        .map(|path| path.exists())
    }
}

#[tokio::test]
async fn deleting_unfinished_run_requires_force() {
    let mut bench = ControlFixture::new().await;
    let (first, other) = (spec(1), spec(2));
    let dir = bench.submit_with_blobs(&first, "").await.dir;
    bench.submit_with_blobs(&other, "").await;
    assert_eq!(bench.files_exist(first.run), [true; 2]);
    let refused = bench.delete(first.run, false, false).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert!(
        refused
            .message()
            .contains("has not finished\nhint: cancel it with `coordinator cancel"),
        "{refused}"
    );
    assert_eq!(bench.get(first.run).await.unwrap().jobs_ready_n, 2);

    let deleted = bench.delete(first.run, true, false).await.unwrap();
    assert_eq!((&deleted.dir, deleted.results_removed), (&dir, false));
    assert_eq!(bench.files_exist(first.run), [false; 2]);
    assert!(
        Path::new(&dir).join("REPORT.txt").exists(),
        "its results are kept"
    );
    for _ in 0..2 {
        assert_eq!(bench.get(first.run).await.unwrap_err().code(), Code::NotFound);
        assert_eq!(
            bench.delete(first.run, true, false).await.unwrap_err().code(),
            Code::NotFound
        );
        let left: Vec<Bytes> = bench.list().await.runs.into_iter().map(|run| run.run).collect();
        assert_eq!(left, [Bytes::from(other.run)]);
        assert_eq!(bench.files_exist(other.run), [true; 2]);
        bench = bench.restarted().await;
    }
}

#[tokio::test]
async fn deleted_run_can_be_resubmitted() {
    let mut bench = ControlFixture::new().await;
    let spec = spec(1);
    let dir = bench.submit_with_blobs(&spec, "").await.dir;
    bench.delete(spec.run, true, true).await.unwrap();
    assert!(!Path::new(&dir).exists());
    let again = bench.submit(&spec, "").await.unwrap();
    assert!(!again.repeated);
    join_idle_worker(&bench.channel).await;
    let mut updates = bench.watch(spec.run).await;
    let mut seen = steps(&mut updates, 7).await;
    seen.sort();
    assert_eq!(seen, all_steps());
    let mut bench = bench.restarted().await;
    assert_eq!(bench.get(spec.run).await.unwrap().failed_n, 2);
}

#[tokio::test]
async fn deleting_a_run_disconnects_its_watchers() {
    let mut bench = ControlFixture::new().await;
    let run = spec(1).run;
    bench.submit_with_blobs(&spec(1), "").await;
    let mut updates = bench.watch(run).await;
    bench.delete(run, true, false).await.unwrap();
    loop {
        match next(&mut updates).await {
            Ok(Some(_)) => {}
            // The stream either ends normally or tells the client to reconnect.
            Ok(None) | Err(Code::Unavailable) => break,
            Err(other) => panic!("{other}"),
        }
    }
    let gone = bench
        .control
        .watch_run(v1::WatchRunRequest { run: run.into() })
        .await;
    assert_eq!(gone.unwrap_err().code(), Code::NotFound);
}

/// Stops the coordinator after a run is marked for deletion. On restart, the coordinator must delete the run. It must
/// also delete the run's results if the user asked for that.
#[tokio::test]
async fn restart_completes_interrupted_deletion() {
    use roundhouse_storage::registry::ResultRetention;
    for results in [ResultRetention::KeepResults, ResultRetention::RemoveResults] {
        let mut bench = ControlFixture::new().await;
        let run = spec(1).run;
        let dir = bench.submit_with_blobs(&spec(1), "").await.dir;
        let reason = "too dear".to_owned();
        bench
            .control
            .cancel(v1::CancelRequest {
                run: run.into(),
                reason,
                cause: v1::CancelCause::Other.into(),
            })
            .await
            .unwrap();
        bench.server.registry.begin_deletion(run, results).unwrap();
        assert_eq!(
            bench.submit(&spec(1), "").await.unwrap_err().code(),
            Code::FailedPrecondition
        );
        let mut bench = bench.restarted().await;
        let begun = tokio::time::Instant::now();
        while bench.files_exist(run) != [false; 2] || bench.server.registry.entry(run).is_some() {
            assert!(
                begun.elapsed() < WAIT_MAX,
                "it is not finished: {:?}",
                bench.files_exist(run)
            );
            tokio::task::yield_now().await;
        }
        assert_eq!(Path::new(&dir).exists(), results == ResultRetention::KeepResults);
        assert!(bench.list().await.runs.is_empty());
        assert!(!bench.submit(&spec(1), "").await.unwrap().repeated);
    }
}

#[tokio::test]
async fn damaged_run_is_skipped_but_can_be_deleted() {
    type Break = fn(&Path, &RunSpec);
    let breaks: [(&str, Break); 4] = [
        ("is damaged", |data, spec| {
            std::fs::write(RunRegistry::file_of(data, spec.run), "{").unwrap();
        }),
        ("is missing", |data, spec| {
            std::fs::remove_file(RunRegistry::file_of(data, spec.run)).unwrap();
        }),
        ("not found", |data, spec| {
            std::fs::remove_file(spec_file(data, spec)).unwrap();
        }),
        ("is damaged", |data, spec| {
            std::fs::write(spec_file(data, spec), "{}").unwrap();
        }),
    ];
    for (why, damage) in breaks {
        let mut bench = ControlFixture::new().await;
        let (odd, intact) = (spec(1), spec(2));
        bench.submit_with_blobs(&odd, "").await;
        bench.submit_with_blobs(&intact, "").await;
        let ControlFixture { dir, server, .. } = bench;
        assert!(server.stop().await);
        damage(&dir.path().join("data"), &odd);
        let mut bench = up(dir).await;
        let listed = bench.list().await;
        let [damaged] = &listed.damaged[..] else {
            panic!("{why}: {listed:?}");
        };
        assert_eq!(
            (&damaged.run, listed.runs.len()),
            (&Bytes::from(odd.run), 1),
            "{why}"
        );
        assert!(damaged.reason.contains(why), "{}", damaged.reason);
        assert_eq!(
            bench.get(odd.run).await.unwrap_err().code(),
            Code::NotFound,
            "{why}"
        );
        let refused = bench.submit(&odd, "").await.unwrap_err();
        assert!(
            refused.message().contains("is damaged or partly deleted"),
            "{why}: {refused}"
        );
        join_idle_worker(&bench.channel).await;
        let mut updates = bench.watch(intact.run).await;
        assert_eq!(steps(&mut updates, 7).await.len(), 7, "{why}");

        bench.delete(odd.run, false, false).await.unwrap();
        assert!(bench.list().await.damaged.is_empty(), "{why}");
        let mut bench = bench.restarted().await;
        assert_eq!(bench.list().await.damaged.len(), 0, "{why}");
        assert!(!bench.submit_with_blobs(&odd, "").await.repeated, "{why}");
    }
}

fn spec_file(data: &Path, spec: &RunSpec) -> PathBuf {
    let digest = Digest::compute(&serde_json::to_vec(spec).unwrap()).to_string();
    data.join("blobs").join(&digest[..2]).join(&digest[2..])
}
