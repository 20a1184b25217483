//! Holds this worker's outgoing messages until the coordinator acknowledges them.
//!
//! If a worker exits while its coordinator is unreachable, the outbox preserves each session's latest model response,
//! so the user does not pay for that call again.
//!
//! Jobs add messages to the outbox. The link to the coordinator sends them, and resends them on every new connection
//! until the coordinator acknowledges them or cancels the lease. A message is written to disk only if it is not
//! acknowledged quickly, because the coordinator usually stores a message faster than this worker could write it. A
//! single thread does all the writing, and no job waits for that thread.
//!
//! A full or failing disk causes no data loss while the worker is running. The messages stay in memory, and the worker
//! stops accepting jobs.

pub mod data_dir;
mod file;
mod owner;
#[cfg(test)]
mod tests;
mod unacknowledged;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_proto::link::WorkerMsg;
use roundhouse_proto::{JobId, LeaseId};
use roundhouse_runtime::log::Message;
use roundhouse_text::number;
use tokio::sync::watch;

use crate::log::print_message;
pub use owner::{OutboxOwner, OwnerMismatch};
pub(crate) use unacknowledged::PendingMessages;

/// How long a session event may stay unacknowledged before it is written to disk. A healthy coordinator acknowledges
/// events within this time, which is also about how long it takes to write a file.
const EVENT_DELAY: Duration = Duration::from_millis(50);
/// How long a result may stay unacknowledged before it is written to disk. The delay is longer than for events, because
/// losing a result costs less than losing a model response.
const RESULT_DELAY: Duration = Duration::from_secs(1);
/// The longest time that the disk writer sleeps.
const SLEEP_MAX: Duration = Duration::from_secs(3_600);
/// Failed writes that are closer together than this belong to one outage, which is logged once.
const OUTAGE_GAP: Duration = Duration::from_secs(60);
/// A local run turns this target off, because its coordinator reports on the same disk.
const DISK_LOG_TARGET: &str = "roundhouse_worker::outbox::disk";

/// A message, together with the blobs that must be uploaded before it is sent.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxMessage {
    /// The message.
    pub msg: WorkerMsg,
    /// The blobs that the message refers to.
    pub blobs: Vec<Bytes>,
}

impl OutboxMessage {
    /// Returns the sequence number of a session event, or `None` for a result.
    pub(crate) fn seq(&self) -> Option<u64> {
        match self.msg {
            WorkerMsg::Session { seq, .. } => Some(seq),
            _ => None,
        }
    }
}

impl From<WorkerMsg> for OutboxMessage {
    fn from(msg: WorkerMsg) -> Self {
        let blobs = Vec::new();
        Self { msg, blobs }
    }
}

/// Why the outbox cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum OutboxError {
    /// The directory or one of its files cannot be read.
    Read {
        /// The directory or file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A newer version of the program wrote this file.
    Newer {
        /// The file.
        path: PathBuf,
    },
    /// The disk writer thread could not be started.
    Thread(#[source] io::Error),
}

impl Diagnose for OutboxError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Read { path, .. } => Diagnostic::new(format!("read the spool at `{}`", path.display())),
            Self::Newer { path } => Diagnostic::new(format!(
                "`{}` was written by a newer version of this program",
                path.display()
            ))
            .hint("start that version with the same `--data-dir`, or this one with another"),
            Self::Thread(_) => Diagnostic::new("no thread for the spool"),
        }
    }
}

/// Limits on how much the outbox writes to disk, and when.
#[derive(Clone, Copy, Debug)]
pub struct OutboxLimits {
    /// The maximum total size of all files.
    pub bytes_max: u64,
    /// How long a session event may stay unacknowledged before it is written to disk.
    pub event_delay: Duration,
    /// How long a result may stay unacknowledged before it is written to disk.
    pub result_delay: Duration,
}

impl OutboxLimits {
    /// Returns limits with the default delays and this disk capacity.
    pub fn with_capacity(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            event_delay: EVENT_DELAY,
            result_delay: RESULT_DELAY,
        }
    }
}

/// How much an outbox holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutboxSize {
    /// The number of unacknowledged messages.
    pub messages: usize,
    /// The total size of their files.
    pub file_bytes: u64,
}

/// The store of unacknowledged messages. Dropping it leaves the files on disk.
#[derive(Debug)]
pub struct Outbox(Arc<OutboxInner>);

#[derive(Debug)]
struct OutboxInner {
    dir: PathBuf,
    limits: OutboxLimits,
    messages: Mutex<PendingMessages>,
    /// Wakes the disk writer.
    wake: Condvar,
    /// A counter that is incremented on every change.
    changed: watch::Sender<u64>,
}

impl Outbox {
    /// Opens the outbox in this directory, and loads any messages left by an earlier process.
    ///
    /// # Errors
    /// Fails if a file cannot be read or was written by a newer version.
    pub fn open(dir: PathBuf, limits: OutboxLimits) -> Result<Self, OutboxError> {
        file::remove_unfinished(&dir).map_err(|source| read_error(&dir, source))?;

        let mut messages = PendingMessages::default();
        for (path, lease) in file::list(&dir).map_err(|source| read_error(&dir, source))? {
            let contents = file::read(&path).map_err(|source| read_error(&path, source))?;
            let contents = contents.ok_or(OutboxError::Newer { path })?;
            messages.restore(lease, contents);
        }

        let shared = Arc::new(OutboxInner {
            dir,
            limits,
            messages: Mutex::new(messages),
            wake: Condvar::new(),
            changed: watch::Sender::new(0),
        });
        let writer = Arc::clone(&shared);
        std::thread::Builder::new()
            .name("spool".to_owned())
            .spawn(move || writer.write_until_closed())
            .map_err(OutboxError::Thread)?;

        Ok(Self(shared))
    }

    /// Locks the pending messages, so that the caller can read them or take the next one to send.
    pub(crate) fn messages(&self) -> MutexGuard<'_, PendingMessages> {
        self.0.messages.lock()
    }

    /// Modifies the messages and notifies all waiters.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut PendingMessages) -> T) -> T {
        let mut messages = self.messages();
        let due = messages.next_due();
        let changed = change(&mut messages);
        // The disk writer already sleeps only until `due`.
        let is_writer_affected = messages.next_due() != due || messages.is_closed;
        drop(messages);

        self.0.notify();
        if is_writer_affected {
            self.0.wake.notify_one();
        }
        changed
    }

    /// Adds a message from a job.
    pub(crate) fn put(&self, lease: LeaseId, job: JobId, message: OutboxMessage) {
        let delay = match message.msg {
            WorkerMsg::Session { .. } => self.0.limits.event_delay,
            _ => self.0.limits.result_delay,
        };
        self.change(|messages| messages.put(lease, job, message, Instant::now() + delay));
    }

    /// Returns a receiver that is notified whenever a message is added, removed or written, or becomes ready to send.
    pub(crate) fn changed(&self) -> watch::Receiver<u64> {
        self.0.changed.subscribe()
    }

    /// Returns the number of messages and the total size of their files in bytes.
    pub fn size(&self) -> OutboxSize {
        self.messages().size()
    }

    /// Writes all messages to disk immediately, and removes the files of acknowledged messages. Waits until that is
    /// done, a message cannot be written, or `limit` elapses.
    pub async fn flush(&self, limit: Duration) {
        let mut changed = self.changed();
        self.change(PendingMessages::write_all);

        let written = changed.wait_for(|_| {
            let messages = self.messages();
            messages.is_written() || messages.is_full()
        });
        if !matches!(tokio::time::timeout(limit, written).await, Ok(Ok(_))) {
            tracing::error!("the disk is too slow for the rest of the spool");
        }
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.change(|messages| messages.is_closed = true);
    }
}

impl OutboxInner {
    fn notify(&self) {
        self.changed.send_modify(|n| *n += 1);
    }

    /// Runs the disk writer. Once the files have been loaded, no other thread touches them.
    fn write_until_closed(&self) {
        let mut failed_at: Option<Instant> = None;
        let mut messages = self.messages.lock();
        while !messages.is_closed {
            let now = Instant::now();
            let Some(task) = messages.next_write(now) else {
                let due = messages.next_due().unwrap_or(now + SLEEP_MAX);
                self.wake.wait_until(&mut messages, due);
                continue;
            };

            let other_files_bytes = messages.size().file_bytes - task.replaced_bytes();
            let capacity = self.limits.bytes_max.saturating_sub(other_files_bytes);
            drop(messages);
            let written = file::write(&self.dir, &task, capacity);

            // The spool's own limit is the only error that does not come from the system.
            let disk_error = written.as_ref().err().filter(|error| {
                error.kind() != io::ErrorKind::QuotaExceeded || error.raw_os_error().is_some()
            });
            let has_disk_failed = disk_error.is_some();
            if let Some(error) = disk_error {
                if failed_at.is_none_or(|failed_at| now >= failed_at + OUTAGE_GAP) {
                    let dir = self.dir.display();
                    tracing::error!(
                        target: DISK_LOG_TARGET, %dir, %error,
                        "cannot write unacknowledged messages to disk; they stay in memory, and new jobs wait"
                    );
                }
                failed_at = Some(now);
            }

            messages = self.messages.lock();
            let was_full = messages.is_full();
            messages.end_write(&task, written.ok(), Instant::now());
            let is_full = messages.is_full();
            drop(messages);

            if is_full && !was_full && !has_disk_failed {
                print_message(Message::warning(format!(
                    "the spool at `{}` takes no more (limit {}); no new jobs are taken until the coordinator \
                     has acknowledged what is there, and nothing is lost while this worker runs",
                    self.dir.display(),
                    number::bytes(self.limits.bytes_max)
                )));
            }
            self.notify();
            messages = self.messages.lock();
        }
    }
}

fn read_error(path: &Path, source: io::Error) -> OutboxError {
    let path = path.to_owned();
    OutboxError::Read { path, source }
}
