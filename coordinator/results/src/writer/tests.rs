//! Tests for how the writer handles directories that cannot be written.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::path::PathBuf;
use std::time::Duration;

use roundhouse_core::record::PendingFile;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::Digest;
use uuid::Uuid;

use super::*;
use roundhouse_storage::registry::{RegistryEntry, ResultRetention};
use roundhouse_tests::run_fixture::Fixture;

/// The timeout for an expected event.
const WAIT_MAX: Duration = Duration::from_secs(20);

struct WriterFixture {
    temp: tempfile::TempDir,
    registry: Arc<RunRegistry>,
    wanted: Sender<Box<RunFiles>>,
    written: mpsc::Receiver<Event>,
    unwritten: watch::Receiver<WriteErrors>,
}

impl WriterFixture {
    fn new(runs: &[RunId]) -> Self {
        let temp = tempfile::tempdir().unwrap();
        let registry = RunRegistry::open(temp.path()).unwrap();
        for run in runs {
            let dir = temp.path().join(run.to_string());
            let spec = Digest::compute(b"spec");
            let name = String::new();
            let run = *run;
            registry
                .add(RegistryEntry {
                    run,
                    spec,
                    dir,
                    name,
                    deleting: None,
                    owner: None,
                })
                .unwrap();
        }
        let (wanted, waiting) = queue();
        let (written_in, written) = mpsc::channel(16);
        let blobs = BlobStore::open(temp.path()).unwrap();
        let (unwritten_in, unwritten) = watch::channel(WriteErrors::new());
        let registry = Arc::new(registry);
        start(
            Arc::clone(&registry),
            blobs,
            waiting,
            BTreeSet::new(),
            written_in,
            unwritten_in,
        )
        .unwrap();
        Self {
            temp,
            registry,
            wanted,
            written,
            unwritten,
        }
    }

    fn dir(&self, run: RunId) -> PathBuf {
        self.temp.path().join(run.to_string())
    }

    /// Waits until the current write errors satisfy `wanted`.
    async fn unwritten(&mut self, wanted: impl FnMut(&WriteErrors) -> bool) -> WriteErrors {
        let found = tokio::time::timeout(WAIT_MAX, self.unwritten.wait_for(wanted)).await;
        found.unwrap().unwrap().clone()
    }

    async fn next_written_run(&mut self) -> RunId {
        loop {
            match self.event().await {
                Event::FileWritten(PendingFile::Reports { run }) => return run,
                Event::FilesMissing { .. } => {}
                other => panic!("{other:?}"),
            }
        }
    }

    async fn event(&mut self) -> Event {
        let event = tokio::time::timeout(WAIT_MAX, self.written.recv()).await;
        event.unwrap().unwrap()
    }
}

fn run(n: u128) -> RunId {
    RunId(Uuid::from_u128(n))
}

fn reports(run: RunId) -> Box<RunFiles> {
    let mut summary = Fixture::empty().run;
    let spec = RunSpec::clone(&summary.spec);
    summary.spec = Arc::new(RunSpec { run, ..spec });
    Box::new(RunFiles::Reports { summary })
}

#[tokio::test]
async fn unwritable_directory_does_not_delay_other_runs() {
    let mut bench = WriterFixture::new(&[run(1), run(2)]);
    std::fs::write(bench.dir(run(1)), "no directory").unwrap();
    std::fs::create_dir(bench.dir(run(2))).unwrap();
    for of in [1, 1, 2] {
        bench.wanted.send(reports(run(of))).unwrap();
    }
    assert_eq!(bench.next_written_run().await, run(2));
    let unwritten = bench.unwritten(|unwritten| !unwritten.is_empty()).await;
    let reason = format!(
        "open the directory `{}`: Not a directory (os error 20)",
        bench.dir(run(1)).display()
    );
    assert_eq!(unwritten, BTreeMap::from([(run(1), reason)]));
    std::fs::remove_file(bench.dir(run(1))).unwrap();
    assert_eq!(bench.next_written_run().await, run(1));
    assert_eq!(bench.next_written_run().await, run(1));
    assert!(bench.unwritten(WriteErrors::is_empty).await.is_empty());
    for run in [run(1), run(2)] {
        assert!(bench.dir(run).join("summary.json").is_file());
    }
    assert!(
        !bench.temp.path().join("baseline_results.json").exists(),
        "no copy was requested"
    );
}

#[tokio::test]
async fn missing_directory_is_recreated_and_reported() {
    let mut bench = WriterFixture::new(&[run(1)]);
    for _ in 0..2 {
        bench.wanted.send(reports(run(1))).unwrap();
        assert!(matches!(bench.event().await, Event::FilesMissing { run: of } if of == run(1)));
        assert_eq!(bench.next_written_run().await, run(1));
        assert!(bench.dir(run(1)).join("REPORT.txt").is_file());
        std::fs::remove_dir_all(bench.dir(run(1))).unwrap();
    }
}

#[tokio::test]
async fn deleted_run_directory_is_not_recreated() {
    let mut bench = WriterFixture::new(&[run(1), run(2)]);
    std::fs::write(bench.dir(run(1)), "no directory").unwrap();
    std::fs::create_dir(bench.dir(run(2))).unwrap();
    for _ in 0..2 {
        bench.wanted.send(reports(run(1))).unwrap();
    }
    bench.unwritten(|unwritten| !unwritten.is_empty()).await;
    bench
        .registry
        .begin_deletion(run(1), ResultRetention::RemoveResults)
        .unwrap();
    std::fs::remove_file(bench.dir(run(1))).unwrap();
    assert!(bench.unwritten(WriteErrors::is_empty).await.is_empty());
    for of in [1, 2] {
        bench.wanted.send(reports(run(of))).unwrap();
    }
    assert_eq!(bench.next_written_run().await, run(2));
    assert!(!bench.dir(run(1)).exists());
}

#[tokio::test]
async fn run_reopened_during_deletion_still_gets_its_files() {
    let mut bench = WriterFixture::new(&[run(1), run(2)]);
    for of in [1, 2] {
        std::fs::create_dir(bench.dir(run(of))).unwrap();
    }
    let entry = bench.registry.entry(run(1)).unwrap();
    bench
        .registry
        .begin_deletion(run(1), ResultRetention::RemoveResults)
        .unwrap();
    bench.wanted.send(reports(run(1))).unwrap();
    bench.wanted.send(reports(run(2))).unwrap();
    assert_eq!(bench.next_written_run().await, run(2));
    bench.registry.add(RegistryEntry::clone(&entry)).unwrap();
    assert_eq!(bench.next_written_run().await, run(1));
}
