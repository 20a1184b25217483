//! Measures how many small problems per second the file writer can store durably. Each problem has one round and a
//! session outcome.

use std::sync::Arc;
use std::time::Instant;

use roundhouse_core::RunFiles;
use roundhouse_core::run::RunSpec;
use roundhouse_core::runs::pending_files::FILE_REQUESTS_MAX;
use roundhouse_proto::{GenerationOutcome, Payload, StopReason};
use roundhouse_results::writer;
use roundhouse_results::writer::WriteErrors;
use roundhouse_server::driver::WRITTEN_MAX;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::registry::RunRegistry;

use crate::filled::{program, spec};

/// Measures the write rate twice: with the most outstanding requests that the core allows, and with only one.
pub(crate) fn measure(problems: u32) {
    for asked in [FILE_REQUESTS_MAX, 1] {
        let n = if asked == 1 { problems.min(100) } else { problems };
        println!(
            "{n} problems, {asked} files asked for at a time: {:.0} problems/s",
            written(n, asked)
        );
    }
}

fn files(spec: &Arc<RunSpec>, problem: u32) -> [Box<RunFiles>; 2] {
    let round = RunFiles::Round {
        spec: Arc::clone(spec),
        problem,
        round: 0,
        code: program(problem),
        report: Payload::text("Code Test Passed."),
        tests_raw: Payload::text("[]"),
    };
    let session = RunFiles::Session {
        spec: Arc::clone(spec),
        problem,
        events: Vec::new(),
        test_runs: Vec::new(),
        outcome: Some(Ok(GenerationOutcome {
            program: Some(program(problem)),
            stop_reason: StopReason::Passed,
            patched: Vec::new(),
            notes: Vec::new(),
            unaccounted: 0,
        })),
    };
    [Box::new(round), Box::new(session)]
}

fn written(problems: u32, asked: usize) -> f64 {
    let dir = tempfile::tempdir().unwrap();
    let registry = Arc::new(RunRegistry::for_single_run(dir.path().join("run")));
    let spec = Arc::new(spec(problems));
    let (wanted, waiting) = writer::queue();
    let (written_in, mut written) = tokio::sync::mpsc::channel(WRITTEN_MAX);
    let (unwritten, _unwritten) = tokio::sync::watch::channel(WriteErrors::new());
    let blobs = BlobStore::open(dir.path()).unwrap();
    writer::start(registry, blobs, waiting, [].into(), written_in, unwritten).unwrap();
    let begun = Instant::now();
    let mut all = (1..=problems).flat_map(|problem| files(&spec, problem));
    for files in all.by_ref().take(asked) {
        wanted.send(files).unwrap();
    }
    for _ in 0..2 * problems {
        written.blocking_recv().unwrap();
        if let Some(files) = all.next() {
            wanted.send(files).unwrap();
        }
    }
    f64::from(problems) / begun.elapsed().as_secs_f64()
}
