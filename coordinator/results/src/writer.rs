//! The file writer thread. It writes the run directory files that the core requests, and notifies the core when each
//! one is written.
//!
//! All files requested for a run become durable together. A failed write is retried until it succeeds or the process
//! exits. Nothing is lost, because the content is in the store, and only the affected run has to wait. A hung file
//! system delays the files of all runs, but nothing else.

mod backlog;
pub(crate) mod report_builder;
mod reports;
mod seal;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Instant;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_core::{Event, RunFiles};
use roundhouse_proto::{ProblemSpec, RunId};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::registry::RunRegistry;
use roundhouse_storage::store::format_error_chain;
use tokio::sync::{mpsc, watch};

use self::backlog::{RETRY_PAUSE_MIN, RunBacklog, WriteBacklog};
use crate::files::run_dir::RunDir;
use crate::files::run_dir::error::RunDirError;
use crate::files::session::{files_of_rounds, log_files, round_files, session_files};

/// The runs whose files currently cannot be written, each with its latest error.
pub type WriteErrors = BTreeMap<RunId, String>;

/// The thread's nice value, which gives it a lower priority than the other threads. 19 is the lowest priority.
const NICENESS: i32 = 10;

/// The maximum number of run directories kept open.
const DIRS_OPEN_MAX: usize = 64;

/// Creates the queue of requested files. Senders never block, because a slow output file system must not stall the
/// store. The core limits the queue to [`roundhouse_core::runs::pending_files::FILE_REQUESTS_MAX`] files per run.
#[expect(
    clippy::disallowed_methods,
    reason = "the core keeps the bound, and a sender that waits would hold up the store"
)]
pub fn queue() -> (Sender<Box<RunFiles>>, Receiver<Box<RunFiles>>) {
    std::sync::mpsc::channel()
}

/// Starts the writer thread, which exits when `wanted` or `written` closes. Current write errors are published
/// through `unwritten`. The files of the `deferred` runs are written only while no others are waiting.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn start(
    registry: Arc<RunRegistry>,
    blobs: BlobStore,
    wanted: Receiver<Box<RunFiles>>,
    deferred: BTreeSet<RunId>,
    written: mpsc::Sender<Event>,
    unwritten: watch::Sender<WriteErrors>,
) -> io::Result<()> {
    let mut writer = ResultsWriter {
        registry,
        blobs,
        written,
        unwritten,
        dirs: BTreeMap::new(),
        cleared: BTreeSet::new(),
        backlog: WriteBacklog::deferring(deferred),
    };

    std::thread::Builder::new()
        .name("file-writer".to_owned())
        .spawn(move || {
            // Lower this thread's priority, since it is the only one that workers never wait for. A failure is
            // harmless.
            let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICENESS);
            // Files that are still pending when the thread exits remain recorded in the store.
            while writer.step(&wanted).is_ok() {}
        })?;
    Ok(())
}

/// Signals that a channel has closed.
struct ChannelClosed;

struct ResultsWriter {
    registry: Arc<RunRegistry>,
    blobs: BlobStore,
    written: mpsc::Sender<Event>,
    unwritten: watch::Sender<WriteErrors>,
    dirs: BTreeMap<RunId, RunDir>,
    /// The runs whose directories have been cleared of incomplete files left by an earlier process.
    cleared: BTreeSet<RunId>,
    backlog: WriteBacklog,
}

impl ResultsWriter {
    /// Collects all queued requests, then writes the files of one run that is due for a write attempt. If no run is
    /// due, waits for a request or for the next retry.
    fn step(&mut self, wanted: &Receiver<Box<RunFiles>>) -> Result<(), ChannelClosed> {
        let now = Instant::now();
        // This loop ends because the core limits the number of requests.
        while let Ok(files) = wanted.try_recv() {
            self.backlog.push(files, now);
        }

        if let Some((run, waiting)) = self.backlog.take_due(now) {
            return self.write_all(run, waiting);
        }

        let files = match self.backlog.next_try() {
            None => wanted.recv().map_err(|_| ChannelClosed)?,
            Some(_) if self.written.is_closed() => return Err(ChannelClosed),
            Some(next_try) => {
                // Wake up often enough to notice a closed channel.
                let timeout = next_try.saturating_duration_since(now).min(RETRY_PAUSE_MIN);
                match wanted.recv_timeout(timeout) {
                    Ok(files) => files,
                    Err(RecvTimeoutError::Timeout) => return Ok(()),
                    Err(RecvTimeoutError::Disconnected) => return Err(ChannelClosed),
                }
            }
        };
        self.backlog.push(files, Instant::now());
        Ok(())
    }

    /// Writes all requested files of one run in a single batch. If that fails, writes them one by one until the first
    /// error.
    fn write_all(&mut self, run: RunId, mut waiting: RunBacklog) -> Result<(), ChannelClosed> {
        if self.registry.dir_of(run).is_none() {
            self.dirs.remove(&run);
            self.clear_error(run);
            if self.registry.entry(run).is_some() {
                // The run is being deleted. Keep its pending files, in case the run is reopened before the deletion
                // completes.
                self.backlog.failed(run, waiting, Instant::now());
            }
            return Ok(());
        }

        let mut batch_size = waiting.files.len();
        while !waiting.files.is_empty() {
            let batch = &waiting.files.make_contiguous()[..batch_size];
            match self.write(run, batch) {
                Ok(()) => {
                    for files in waiting.files.drain(..batch_size) {
                        let event = Event::FileWritten(files.pending());
                        self.written.blocking_send(event).map_err(|_| ChannelClosed)?;
                    }
                }
                Err(_) if batch_size > 1 => {}
                Err(error) => {
                    self.note_error(run, &error);
                    self.backlog.failed(run, waiting, Instant::now());
                    return Ok(());
                }
            }
            batch_size = 1;
        }

        self.clear_error(run);
        Ok(())
    }

    fn clear_error(&self, run: RunId) {
        self.unwritten
            .send_if_modified(|unwritten| unwritten.remove(&run).is_some());
    }

    fn note_error(&self, run: RunId, error: &RunDirError) {
        tracing::warn!(
            %run, error = error as &dyn std::error::Error,
            "cannot write a file of the run directory, retrying"
        );

        let reason = format_error_chain(error);
        self.unwritten.send_if_modified(|unwritten| {
            let is_new = unwritten.get(&run) != Some(&reason);
            unwritten.insert(run, reason);
            is_new
        });
    }

    fn write(&mut self, run: RunId, files: &[Box<RunFiles>]) -> Result<(), RunDirError> {
        self.open(run)?;
        let dir = self.dirs.get(&run).expect("it was opened in the line above");

        let written = write(dir, files, &self.blobs);
        if written.is_err() {
            // The directory might have been removed or replaced, so reopen it on the next attempt.
            self.dirs.remove(&run);
        }
        written
    }

    /// Opens a run's directory, creating it if it is missing.
    fn open(&mut self, run: RunId) -> Result<(), RunDirError> {
        let unknown = || RunDirError::open(Path::new(&run.to_string()), io::ErrorKind::NotFound);
        let path = self.registry.dir_of(run).ok_or_else(unknown)?;
        // A run that is deleted and submitted again has the same id, but another directory.
        if self.dirs.get(&run).is_some_and(|dir| dir.path() == path) {
            return Ok(());
        }

        let dir = match RunDir::open(&path) {
            Err(RunDirError::Open { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                std::fs::create_dir_all(&path).map_err(|source| RunDirError::make(&path, source))?;
                tracing::warn!(%run, dir = %path.display(), "the run directory was missing and is created \
                                                             again");
                // If the core exits before it receives this event, it will not request the missing files after a
                // restart. They then stay missing until the reports are regenerated.
                let _ = self.written.blocking_send(Event::FilesMissing { run });
                RunDir::open(&path)?
            }
            opened => opened?,
        };

        if self.cleared.insert(run)
            && let Err(error) = dir.remove_leftovers()
        {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "cannot remove partially written files"
            );
        }

        if self.dirs.len() >= DIRS_OPEN_MAX {
            self.dirs.clear();
        }
        self.dirs.insert(run, dir);
        Ok(())
    }
}

fn write(run_dir: &RunDir, requests: &[Box<RunFiles>], blobs: &BlobStore) -> Result<(), RunDirError> {
    let mut batch = run_dir.begin();
    for request in requests {
        match &**request {
            RunFiles::Statements { spec } => batch.add_statements(spec, blobs)?,
            RunFiles::Round {
                spec,
                problem,
                round,
                code,
                report,
                tests_raw,
            } => {
                let Some(problem) = problem_at(spec, *problem) else {
                    continue;
                };

                let files = round_files(
                    spec.session.language,
                    &problem.name,
                    *round,
                    code,
                    report,
                    tests_raw,
                    blobs,
                )?;
                batch.add_files(problem, files)?;
            }
            RunFiles::MethodRound {
                spec,
                problem,
                round,
                events,
                test_runs,
            } => {
                let Some(problem) = problem_at(spec, *problem) else {
                    continue;
                };

                let summary = ProblemSummary {
                    events: events.clone(),
                    test_runs: test_runs.clone(),
                    ..ProblemSummary::default()
                };
                let files = files_of_rounds(
                    &spec.session,
                    problem,
                    &summary,
                    *round..round.saturating_add(1),
                    blobs,
                )?;
                batch.add_files(problem, files)?;
            }
            RunFiles::Session {
                spec,
                problem,
                events,
                test_runs,
                outcome,
            } => {
                let Some(problem) = problem_at(spec, *problem) else {
                    continue;
                };
                let Some(outcome) = outcome else {
                    batch.add_files(problem, log_files(&spec.session, &problem.name, events, blobs)?)?;
                    continue;
                };

                let summary = ProblemSummary {
                    outcome: match outcome {
                        Ok(_) => ProblemOutcome::Open,
                        Err(failure) => ProblemOutcome::Error(failure.clone()),
                    },
                    events: events.clone(),
                    test_runs: test_runs.clone(),
                    generation: outcome.clone().ok(),
                    ..ProblemSummary::default()
                };
                let mut files = session_files(&spec.session, problem, &summary, blobs)?;
                // A method with several threads can end a round before that round's tests have their results.
                if !test_runs.is_empty() {
                    files.extend(files_of_rounds(
                        &spec.session,
                        problem,
                        &summary,
                        0..u32::MAX,
                        blobs,
                    )?);
                }
                batch.add_files(problem, files)?;
            }
            RunFiles::Reports { summary } => {
                // The reports describe the files that precede them in the batch, so finish writing those files first.
                batch.finish()?;
                batch = run_dir.begin();

                run_dir.write_reports(summary, blobs)?;
            }
        }
    }

    batch.finish()
}

/// Returns the problem at a data set position. Falls back to a linear search, because positions may be unsorted in a
/// hand-written spec.
fn problem_at(spec: &RunSpec, position: u32) -> Option<&ProblemSpec> {
    let problems = &spec.problems;
    match problems.binary_search_by_key(&position, |problem| problem.position) {
        Ok(at) => problems.get(at),
        Err(_) => problems.iter().find(|problem| problem.position == position),
    }
}

#[cfg(test)]
mod tests;
