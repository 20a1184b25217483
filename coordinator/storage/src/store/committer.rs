//! The committer thread, which owns the store and releases commands for execution only after their writes are durable.
//!
//! The driver submits each event's writes and commands without waiting. The committer commits everything in its queue
//! as one group, then releases the commands in submission order. It does not interpret the commands.
//!
//! If the store fails, no commands are released and no writes are lost. The committer closes the store, keeps trying to
//! reopen it, and then retries the same group.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use roundhouse_core::record::StoreWrite;
use roundhouse_proto::amounts::plural;
use roundhouse_runtime::backoff::Backoff;
use tokio::sync::{mpsc, watch};
use tracing::{error, info, warn};

use super::{CommitMetrics, RecordStore, StoreError, format_error_chain};

/// The maximum number of queued batches. While the queue is full, the driver accepts no new events.
pub const QUEUE_MAX: usize = 1024;
/// The committer stops adding batches to a commit group once the group has this many writes.
const GROUP_WRITES_MAX: usize = 1024;
/// The maximum time spent collecting batches from the queue into one commit group.
const GROUP_TIME_MAX: Duration = Duration::from_millis(2);
/// The group size, in batches, at which the committer counts as busy. After committing such a group, it pauses to let
/// more batches accumulate, since a sync costs the same for one batch as for a hundred.
const BUSY_BATCHES: usize = 16;
/// How long the committer waits for more batches when it is busy.
const BUSY_PAUSE: Duration = Duration::from_millis(3);

/// How long the committer waits for more batches, and between retries after a store failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitTimings {
    /// How long a batch waits for others while the committer is not busy. A longer wait means fewer syncs.
    pub linger: Duration,
    /// The delays between retries, which continue for as long as the process runs.
    pub backoff: Backoff,
    /// How long [`Committer::close`] keeps retrying.
    pub close_max: Duration,
}

impl Default for CommitTimings {
    fn default() -> Self {
        Self {
            linger: Duration::ZERO,
            backoff: Backoff {
                first: Duration::from_millis(100),
                longest: Duration::from_secs(5),
            },
            close_max: Duration::from_secs(2),
        }
    }
}

/// Whether the store accepts writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreHealth {
    /// The last commit succeeded.
    Well,
    /// The last commit failed. No commands are released until a commit succeeds.
    Failing {
        /// The error message, including all causes.
        message: String,
        /// Whether a retry can help. If not, the operator must fix the problem and restart the coordinator.
        is_transient: bool,
    },
}

impl StoreHealth {
    /// Returns whether a retry can help, or `None` if the store is healthy.
    pub fn may_recover(&self) -> Option<bool> {
        match self {
            Self::Well => None,
            Self::Failing { is_transient, .. } => Some(*is_transient),
        }
    }
}

/// The committer thread has been closed or has panicked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the committer has ended")]
pub struct CommitterStopped;

/// Batches that could not be stored before the committer was closed. None of their commands were released.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{batches} {} not stored: {why}",
    plural(batches, "batch of writes is", "batches of writes are")
)]
pub struct UnstoredBatches {
    /// The number of batches. Zero only if the thread panicked.
    pub batches: usize,
    /// The store's last error.
    pub why: String,
}

/// The writes and commands of one event.
#[derive(Debug)]
struct CommitBatch<T> {
    writes: Vec<StoreWrite>,
    commands: Vec<T>,
}

impl<T> CommitBatch<T> {
    fn deletes_run(&self) -> bool {
        self.writes
            .iter()
            .any(|write| matches!(write, StoreWrite::Deleted(_)))
    }
}

/// A handle to the committer thread. `T` is the command type.
#[derive(Debug)]
pub struct Committer<T> {
    batches: mpsc::Sender<CommitBatch<T>>,
    thread: JoinHandle<Result<(), UnstoredBatches>>,
    health: watch::Receiver<StoreHealth>,
    commits: CommitMetrics,
}

/// A permit to add one batch to the queue.
#[derive(Debug)]
pub struct BatchPermit<'a, T>(mpsc::Permit<'a, CommitBatch<T>>);

impl<T: Send + 'static> Committer<T> {
    /// Starts the committer thread, which commits to `store` and calls `reopen` to get a new store after a failure.
    /// After each commit, the thread calls `released` with that group's commands, in submission order. Nothing is
    /// committed during that call.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start<S: RecordStore + 'static>(
        store: S,
        reopen: impl FnMut() -> Result<S, StoreError> + Send + 'static,
        released: impl FnMut(Vec<T>) + Send + 'static,
    ) -> io::Result<Self> {
        Self::start_with(CommitTimings::default(), store, reopen, released)
    }

    /// Like [`Self::start`], but with custom timings.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start_with<S: RecordStore + 'static>(
        timings: CommitTimings,
        store: S,
        reopen: impl FnMut() -> Result<S, StoreError> + Send + 'static,
        released: impl FnMut(Vec<T>) + Send + 'static,
    ) -> io::Result<Self> {
        let (batches, queue) = mpsc::channel(QUEUE_MAX);
        let (health, health_seen) = watch::channel(StoreHealth::Well);
        let commits = CommitMetrics::default();

        let mut thread = CommitterThread {
            store: Some(store),
            reopen,
            queue,
            health,
            timings,
            acknowledged: 0,
            went_back_to: None,
            commits: commits.clone(),
        };
        let thread = thread::Builder::new()
            .name("committer".to_owned())
            .spawn(move || thread.run(released))?;

        Ok(Self {
            batches,
            thread,
            health: health_seen,
            commits,
        })
    }

    /// Reserves capacity for one batch in the queue. Call this before accepting an event, so that the event's writes
    /// and commands can be submitted.
    ///
    /// # Errors
    /// Fails if the committer thread has exited.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the queue.
    pub async fn room(&self) -> Result<BatchPermit<'_, T>, CommitterStopped> {
        self.batches
            .reserve()
            .await
            .map(BatchPermit)
            .map_err(|_| CommitterStopped)
    }

    /// Returns a receiver that watches the store's health.
    pub fn health(&self) -> watch::Receiver<StoreHealth> {
        self.health.clone()
    }

    /// Returns the commit metrics.
    pub fn commits(&self) -> CommitMetrics {
        self.commits.clone()
    }

    /// Commits and releases all submitted batches, closes the store and joins the thread. If the store is failing,
    /// blocks for at most [`CommitTimings::close_max`].
    ///
    /// # Errors
    /// Fails if the store does not recover in time.
    pub fn close(self) -> Result<(), UnstoredBatches> {
        drop(self.batches);
        self.thread.thread().unpark();

        self.thread.join().unwrap_or_else(|_| {
            Err(UnstoredBatches {
                batches: 0,
                why: "the committer panicked".to_owned(),
            })
        })
    }
}

impl<T> BatchPermit<'_, T> {
    /// Submits a batch. `commands` are released once `writes` and all earlier batches are durable. A batch without
    /// writes still waits for the batches before it.
    pub fn submit(self, writes: Vec<StoreWrite>, commands: Vec<T>) {
        self.0.send(CommitBatch { writes, commands });
    }
}

struct CommitterThread<S, O, T> {
    /// The store, or `None` if it has failed and has not been reopened yet.
    store: Option<S>,
    reopen: O,
    queue: mpsc::Receiver<CommitBatch<T>>,
    health: watch::Sender<StoreHealth>,
    timings: CommitTimings,
    acknowledged: u64,
    /// Set if the store has lost acknowledged commits. All later commits fail.
    went_back_to: Option<u64>,
    commits: CommitMetrics,
}

impl<S: RecordStore, O: FnMut() -> Result<S, StoreError>, T> CommitterThread<S, O, T> {
    fn run(&mut self, mut released: impl FnMut(Vec<T>)) -> Result<(), UnstoredBatches> {
        let mut is_busy = false;
        while let Some(first) = self.queue.blocking_recv() {
            let pause = if is_busy { BUSY_PAUSE } else { self.timings.linger };
            if !pause.is_zero() {
                thread::park_timeout(pause);
            }

            let (group, mut batches) = self.gather(first);
            is_busy = batches >= BUSY_BATCHES;

            if !group.writes.is_empty()
                && let Err(why) = self.commit_with_retries(&group.writes)
            {
                while self.queue.try_recv().is_ok() {
                    batches += 1;
                }
                return Err(UnstoredBatches { batches, why });
            }

            if !group.commands.is_empty() {
                released(group.commands);
            }
        }

        Ok(())
    }

    /// Appends queued batches to `group`, and returns the combined group and the number of batches in it.
    fn gather(&mut self, mut group: CommitBatch<T>) -> (CommitBatch<T>, usize) {
        let mut batches = 1;
        let began = Instant::now();

        // End the group at a deletion. Later writes need a higher commit number, so that they can be told apart from
        // the deleted run's records.
        let mut has_deletion = group.deletes_run();
        while !has_deletion && group.writes.len() < GROUP_WRITES_MAX && began.elapsed() < GROUP_TIME_MAX {
            let Ok(batch) = self.queue.try_recv() else {
                break;
            };

            batches += 1;
            has_deletion = batch.deletes_run();
            group.writes.extend(batch.writes);
            group.commands.extend(batch.commands);
        }

        (group, batches)
    }

    /// Commits `writes`, retrying until the commit succeeds. Returns an error only if the committer is closed in the
    /// meantime and runs out of time to retry.
    fn commit_with_retries(&mut self, writes: &[StoreWrite]) -> Result<(), String> {
        let mut failures: u32 = 0;
        let mut give_up_at = None;

        loop {
            let Err(error) = self.commit(writes) else {
                self.publish(StoreHealth::Well);
                return Ok(());
            };

            // Drop the store before reopening it, because the old handle holds the lock.
            self.store = None;
            let message = format_error_chain(&error);
            self.publish(StoreHealth::Failing {
                message: message.clone(),
                is_transient: error.is_transient(),
            });

            failures = failures.saturating_add(1);
            let mut pause = self.timings.backoff.after(failures);
            if self.queue.is_closed() {
                let give_up_at = *give_up_at.get_or_insert_with(|| Instant::now() + self.timings.close_max);
                let remaining = give_up_at.saturating_duration_since(Instant::now());
                if remaining.is_zero() {
                    return Err(message);
                }
                pause = pause.min(remaining);
            }

            thread::park_timeout(pause);
        }
    }

    fn commit(&mut self, writes: &[StoreWrite]) -> Result<(), StoreError> {
        let acknowledged = self.acknowledged;
        if let Some(found) = self.went_back_to {
            return Err(StoreError::WentBack { acknowledged, found });
        }

        let store = match &mut self.store {
            Some(store) => store,
            closed => closed.insert((self.reopen)()?),
        };

        let began = Instant::now();
        let found = store.commit(writes)?;
        self.commits.note(began.elapsed(), writes.len());

        if found <= acknowledged {
            self.went_back_to = Some(found);
            return Err(StoreError::WentBack { acknowledged, found });
        }

        self.acknowledged = found;
        Ok(())
    }

    /// Publishes the store's health, and logs every change of state (healthy, failing temporarily or failing
    /// permanently).
    fn publish(&self, health: StoreHealth) {
        let before = self.health.borrow().clone();
        if before == health {
            return;
        }

        match &health {
            StoreHealth::Well => info!("the database accepts writes again"),
            StoreHealth::Failing { is_transient, .. } if before.may_recover() == Some(*is_transient) => {}
            StoreHealth::Failing {
                message,
                is_transient: true,
            } => {
                warn!(
                    message,
                    "cannot write to the database; waiting until it accepts writes again"
                );
            }
            StoreHealth::Failing {
                message,
                is_transient: false,
            } => {
                error!(
                    message,
                    "cannot write to the database, and it will not recover by itself"
                );
            }
        }

        self.health.send_replace(health);
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, Mutex};

    use super::super::MemoryStore;
    use super::super::memory::CommitFault;
    use super::*;
    use crate::store::tests::conformance::job;

    impl<T: Send + 'static> Committer<T> {
        /// Queues a batch from outside an asynchronous context.
        fn submit_blocking(&self, writes: Vec<StoreWrite>, commands: Vec<T>) -> Result<(), CommitterStopped> {
            self.batches
                .blocking_send(CommitBatch { writes, commands })
                .map_err(|_| CommitterStopped)
        }
    }

    const QUICK: CommitTimings = CommitTimings {
        linger: Duration::ZERO,
        backoff: Backoff {
            first: Duration::from_millis(1),
            longest: Duration::from_millis(4),
        },
        close_max: Duration::from_millis(50),
    };

    /// A test committer that asserts that job `n` is stored by the time command `n` is released. For odd `n`, no job is
    /// written.
    struct TestCommitter {
        store: MemoryStore,
        opens: Arc<AtomicBool>,
        released: Arc<Mutex<Vec<u32>>>,
        committer: Committer<u32>,
    }

    impl TestCommitter {
        fn new() -> Self {
            let store = MemoryStore::new();
            let opens = Arc::new(AtomicBool::new(true));
            let released = Arc::new(Mutex::new(Vec::new()));
            let (disk, may_open) = (store.clone(), Arc::clone(&opens));
            let reopen = move || match may_open.load(Ordering::SeqCst) {
                true => Ok(disk.clone()),
                false => Err(StoreError::InUse {
                    dir: "memory".into(),
                    holder: None,
                }),
            };
            let (mut disk, out) = (store.clone(), Arc::clone(&released));
            let release = move |commands: Vec<u32>| {
                let jobs = disk.load().unwrap().jobs;
                for &n in &commands {
                    let is_stored = jobs.iter().any(|stored| stored.job.problem == n);
                    assert_eq!(
                        is_stored,
                        n.is_multiple_of(2),
                        "command {n} was released too early"
                    );
                }
                out.lock().unwrap().extend(commands);
            };
            let committer = Committer::start_with(QUICK, store.clone(), reopen, release).unwrap();
            Self {
                store,
                opens,
                released,
                committer,
            }
        }

        fn submit(&self, numbers: std::ops::Range<u32>) {
            for n in numbers {
                let writes = if n.is_multiple_of(2) {
                    vec![job(n)]
                } else {
                    Vec::new()
                };
                self.committer.submit_blocking(writes, vec![n]).unwrap();
            }
        }

        /// Waits until the store reports a failure. Returns the message and whether the failure is transient.
        fn failing(&self) -> (String, bool) {
            let mut health = self.committer.health();
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .build()
                .unwrap();
            runtime.block_on(async {
                let failing = health.wait_for(|health| *health != StoreHealth::Well);
                let failing = tokio::time::timeout(Duration::from_secs(10), failing)
                    .await
                    .unwrap()
                    .unwrap();
                match &*failing {
                    StoreHealth::Failing {
                        message,
                        is_transient,
                    } => (message.clone(), *is_transient),
                    StoreHealth::Well => unreachable!("it was awaited above"),
                }
            })
        }
    }

    #[test]
    fn commands_are_released_in_submission_order() {
        let bench = TestCommitter::new();
        bench.submit(0..3_000);
        bench.committer.close().unwrap();
        assert_eq!(*bench.released.lock().unwrap(), (0..3_000).collect::<Vec<_>>());
    }

    #[test]
    fn transient_failure_delays_commands_without_loss() {
        for fault in [CommitFault::Lost, CommitFault::Unconfirmed] {
            let bench = TestCommitter::new();
            bench.store.fail_after(100, fault);
            bench.submit(0..600);
            assert_eq!(
                bench.failing(),
                (
                    "the database in `memory` failed: injected failure".to_owned(),
                    true
                )
            );
            assert!(
                bench.released.lock().unwrap().len() <= 201,
                "only 100 writes could be stored"
            );
            bench.opens.store(false, Ordering::SeqCst);
            bench.store.heal();
            bench.submit(600..700);
            assert!(
                bench.released.lock().unwrap().len() <= 201,
                "the store cannot be opened yet"
            );
            bench.opens.store(true, Ordering::SeqCst);
            bench.committer.close().unwrap();
            assert_eq!(*bench.released.lock().unwrap(), (0..700).collect::<Vec<_>>());
        }
    }

    #[test]
    fn queue_stays_bounded_while_store_fails() {
        let bench = TestCommitter::new();
        bench.store.fail_after(0, CommitFault::Lost);
        bench.submit(0..1);
        bench.failing();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        let submitted = runtime.block_on(async {
            let mut n = 1;
            while let Ok(room) = tokio::time::timeout(Duration::from_millis(50), bench.committer.room()).await
            {
                room.unwrap().submit(Vec::new(), vec![2 * n + 1]);
                n += 1;
            }
            n - 1
        });
        assert_eq!(submitted as usize, QUEUE_MAX);
        bench.store.heal();
        bench.committer.close().unwrap();
        let all = std::iter::once(0).chain((1..=submitted).map(|n| 2 * n + 1));
        assert_eq!(*bench.released.lock().unwrap(), all.collect::<Vec<_>>());
    }

    #[test]
    fn close_gives_up_and_counts_unstored_batches() {
        let bench = TestCommitter::new();
        bench.store.fail_after(0, CommitFault::Lost);
        bench.submit(0..10);
        let error = bench.committer.close().unwrap_err();
        let why = "the database in `memory` failed: injected failure".to_owned();
        assert_eq!(error, UnstoredBatches { batches: 10, why });
        assert!(bench.released.lock().unwrap().is_empty());
    }

    #[test]
    fn oversized_record_causes_permanent_failure() {
        let bench = TestCommitter::new();
        let StoreWrite::Job(mut record) = job(1) else {
            unreachable!("expected a job")
        };
        record.state = crate::store::tests::conformance::error_of_bytes(9_000);
        bench
            .committer
            .submit_blocking(vec![StoreWrite::Job(record)], vec![1])
            .unwrap();
        let (message, is_transient) = bench.failing();
        assert!(
            message.ends_with("bytes; the maximum is 8192") && !is_transient,
            "{message}"
        );
        assert_eq!(bench.committer.close().unwrap_err().batches, 1);
        assert!(bench.released.lock().unwrap().is_empty());
    }

    #[test]
    fn loss_of_acknowledged_commits_is_detected() {
        let (released_tx, released_rx) = std::sync::mpsc::sync_channel(1);
        let empty = MemoryStore::new();
        let emptied = move || Ok(empty.clone());
        let store = MemoryStore::new();
        let release = move |commands: Vec<u32>| released_tx.send(commands).unwrap();
        let committer = Committer::start_with(QUICK, store.clone(), emptied, release).unwrap();
        committer.submit_blocking(vec![job(1)], vec![1]).unwrap();
        released_rx.recv_timeout(Duration::from_secs(10)).unwrap();
        store.fail_after(0, CommitFault::Lost);
        committer.submit_blocking(vec![job(2)], vec![2]).unwrap();
        let error = committer.close().unwrap_err();
        assert_eq!(
            error.why,
            "the database went back to commit 1 after commit 1 was acknowledged"
        );
    }
}
