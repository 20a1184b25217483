//! The outbox's in-memory state, which tracks the next message to send and the messages that are not on disk yet. The
//! functions in this module do no I/O, and are called under the lock in [`super::Outbox`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use roundhouse_proto::link::{RunningLease, WorkerMsg};
use roundhouse_proto::{JobId, LeaseId, SessionEvent};

use super::OutboxMessage;
use super::file::SpoolContents;

/// The delay before a failed write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// All unacknowledged messages, by lease. Their number is bounded, because a job holds its slot until its messages are
/// acknowledged.
#[derive(Debug, Default)]
pub(crate) struct PendingMessages {
    leases: BTreeMap<LeaseId, LeaseMessages>,
    /// The number assigned to the most recent message.
    last_n: u64,
    /// The messages not yet sent on the current connection, oldest first.
    unsent: BTreeMap<u64, LeaseId>,
    /// The times at which the disk writer must check each lease.
    due: BTreeSet<(Instant, LeaseId)>,
    /// Leases with messages that could not be written.
    failed: BTreeSet<LeaseId>,
    /// The epoch of the coordinator process that the blobs were uploaded to, or `None` before the first connection.
    epoch: Option<u32>,
    pub(super) is_closed: bool,
}

#[derive(Debug)]
struct LeaseMessages {
    job: JobId,
    entries: VecDeque<OutboxEntry>,
    /// The message to send after the last acknowledgement, if the lease's job is no longer running.
    farewell: Option<WorkerMsg>,
    file: Option<StoredFile>,
}

#[derive(Debug)]
struct OutboxEntry {
    n: u64,
    message: OutboxMessage,
    /// The time at which the message will be written to disk, unless it is acknowledged first.
    due: Instant,
    blobs: BlobState,
}

/// The upload state of a message's blobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BlobState {
    /// The coordinator has the blobs, or the message has none.
    Stored,
    Missing,
    Uploading,
}

/// A lease's file on disk. The file may still be named after one of the job's earlier leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoredFile {
    pub(super) name: LeaseId,
    bytes: u64,
    /// The number of the last message in the file.
    last_n: u64,
}

/// A pending write. The lease's file must end up with exactly these messages, or be removed if there are none.
#[derive(Debug, PartialEq)]
pub(super) struct PendingWrite {
    pub(super) lease: LeaseId,
    /// The existing file, if any.
    pub(super) before: Option<StoredFile>,
    pub(super) messages: Vec<OutboxMessage>,
    last_n: u64,
}

/// Blobs to upload for one message.
#[derive(Debug)]
pub(crate) struct PendingUpload {
    n: u64,
    pub(crate) blobs: Vec<Bytes>,
}

impl LeaseMessages {
    fn last_seq(&self) -> u64 {
        let seqs = self.entries.iter().filter_map(|entry| entry.message.seq());
        seqs.max().unwrap_or(0)
    }

    fn written_n(&self) -> u64 {
        self.file.map_or(0, |file| file.last_n)
    }
}

fn ends_job(msg: &WorkerMsg) -> bool {
    match msg {
        WorkerMsg::Result { .. } => true,
        WorkerMsg::Session { event, .. } => matches!(event, SessionEvent::Finished(_)),
        _ => false,
    }
}

/// Rewrites a message to use another lease of the same job.
fn renamed(mut msg: WorkerMsg, name: LeaseId) -> WorkerMsg {
    if let WorkerMsg::Session { lease, .. }
    | WorkerMsg::Result { lease, .. }
    | WorkerMsg::Nack { lease, .. } = &mut msg
    {
        *lease = name;
    }
    msg
}

/// Operations triggered by jobs and by the coordinator.
impl PendingMessages {
    /// Adds a message, to be written to disk at `due`.
    pub(crate) fn put(&mut self, lease: LeaseId, job: JobId, message: OutboxMessage, due: Instant) {
        self.last_n += 1;
        let n = self.last_n;
        let blobs = match message.blobs[..] {
            [] => BlobState::Stored,
            _ => BlobState::Missing,
        };
        let lease_messages = self.leases.entry(lease).or_insert_with(|| LeaseMessages {
            job,
            entries: VecDeque::new(),
            farewell: None,
            file: None,
        });
        lease_messages.entries.push_back(OutboxEntry {
            n,
            message,
            due,
            blobs,
        });
        self.unsent.insert(n, lease);
        self.due.insert((due, lease));
    }

    /// Restores a job's messages from a file left by an earlier process. If the job had not finished, it is returned to
    /// the coordinator once those messages are acknowledged.
    pub(super) fn restore(&mut self, lease: LeaseId, found: SpoolContents) {
        let job = found.messages.iter().find_map(|message| match message.msg {
            WorkerMsg::Session { job, .. } | WorkerMsg::Result { job, .. } => Some(job),
            _ => None,
        });
        let Some(job) = job else { return };
        let has_ended = found.messages.iter().any(|message| ends_job(&message.msg));
        for message in found.messages {
            self.put(lease, job, message, Instant::now());
        }
        if let Some(lease_messages) = self.leases.get_mut(&lease) {
            lease_messages.farewell = (!has_ended).then(|| WorkerMsg::Nack {
                lease,
                reason: "its worker was restarted".to_owned(),
                // A model call may have been in flight, and may have been billed.
                unaccounted: 1,
                is_outage: false,
                needed_api: None,
            });
            lease_messages.file = Some(StoredFile {
                name: lease,
                bytes: found.bytes,
                last_n: self.last_n,
            });
        }
    }

    /// Removes the messages that the coordinator has stored: the events up to `seq`, or all messages including the
    /// result if `seq` is `None`. Once no messages remain, returns the lease's `farewell` message, if any.
    pub(crate) fn acknowledge(&mut self, lease: LeaseId, seq: Option<u64>) -> Option<WorkerMsg> {
        let lease_messages = self.leases.get_mut(&lease)?;
        let is_stored =
            |entry: &OutboxEntry| seq.is_none_or(|acked| entry.message.seq().is_some_and(|seq| seq <= acked));
        while let Some(entry) = lease_messages.entries.pop_front_if(|entry| is_stored(entry)) {
            self.unsent.remove(&entry.n);
        }
        if !lease_messages.entries.is_empty() {
            return None;
        }
        let farewell = lease_messages.farewell.take();
        self.remove_empty(lease);
        farewell.map(|msg| renamed(msg, lease))
    }

    /// Removes all of a lease's messages. Returns the session events that have not been sent on this connection. The
    /// caller sends those once, so that the coordinator can count their tokens.
    pub(crate) fn forget(&mut self, lease: LeaseId) -> Vec<WorkerMsg> {
        let Some(lease_messages) = self.leases.get_mut(&lease) else {
            return Vec::new();
        };
        lease_messages.farewell = None;
        let mut unsent = Vec::new();
        for entry in std::mem::take(&mut lease_messages.entries) {
            if self.unsent.remove(&entry.n).is_some() && entry.message.seq().is_some() {
                unsent.push(renamed(entry.message.msg, lease));
            }
        }
        self.remove_empty(lease);
        unsent
    }

    /// Schedules `farewell` to be sent after the lease's last message, because its job has ended on this worker.
    /// Returns false if the lease has no messages left.
    pub(crate) fn close(&mut self, lease: LeaseId, farewell: Option<&WorkerMsg>) -> bool {
        let has_messages = self.holds(lease);
        if has_messages && let Some(lease_messages) = self.leases.get_mut(&lease) {
            lease_messages.farewell = farewell.cloned();
        }
        has_messages
    }

    /// Moves the messages to a new lease and queues them for resending. Returns false if there are no messages.
    pub(crate) fn adopt(&mut self, old: LeaseId, new: LeaseId) -> bool {
        if !self.holds(old) {
            return false;
        }
        if self.failed.remove(&old) {
            self.failed.insert(new);
        }
        let lease_messages = self.leases.remove(&old);
        for entry in lease_messages
            .iter()
            .flat_map(|lease_messages| &lease_messages.entries)
        {
            self.unsent.insert(entry.n, new);
            self.due.insert((entry.due, new));
        }
        self.leases
            .extend(lease_messages.map(|lease_messages| (new, lease_messages)));
        true
    }

    /// Whether this lease has any unacknowledged messages.
    pub(crate) fn holds(&self, lease: LeaseId) -> bool {
        let lease_messages = self.leases.get(&lease);
        lease_messages.is_some_and(|lease_messages| !lease_messages.entries.is_empty())
    }

    /// Whether all messages have been acknowledged.
    pub(crate) fn is_empty(&self) -> bool {
        self.leases
            .values()
            .all(|lease_messages| lease_messages.entries.is_empty())
    }

    /// Returns the highest sequence number among a lease's events, or 0 if it has none.
    pub(crate) fn last_seq(&self, lease: LeaseId) -> u64 {
        self.leases.get(&lease).map_or(0, LeaseMessages::last_seq)
    }

    /// Lists the leases that have unacknowledged messages.
    pub(crate) fn inventory(&self) -> Vec<RunningLease> {
        let waiting = self
            .leases
            .iter()
            .filter(|(_, lease_messages)| !lease_messages.entries.is_empty());
        let inventory = waiting.map(|(lease, lease_messages)| RunningLease {
            job: lease_messages.job,
            lease: *lease,
            last_seq: lease_messages.last_seq(),
            running_ms: 0,
        });
        inventory.collect()
    }

    /// Returns the number of messages and the total size of their files in bytes.
    pub(super) fn size(&self) -> (usize, u64) {
        self.leases.values().fold((0, 0), |(n, bytes), lease_messages| {
            let file_bytes = lease_messages.file.map_or(0, |file| file.bytes);
            (n + lease_messages.entries.len(), bytes + file_bytes)
        })
    }

    /// Removes a lease that has no messages. If it still has a file, schedules the file's removal first.
    fn remove_empty(&mut self, lease: LeaseId) {
        self.failed.remove(&lease);
        if self
            .leases
            .get(&lease)
            .is_some_and(|lease_messages| lease_messages.file.is_some())
        {
            self.due.insert((Instant::now(), lease));
        } else {
            self.leases.remove(&lease);
        }
    }
}

/// Operations used by the link to send messages.
impl PendingMessages {
    /// Queues every message for resending on a new connection. Returns the number of messages.
    pub(crate) fn begin_link(&mut self, epoch: u32) -> u64 {
        let is_restarted = self.epoch.replace(epoch).is_some_and(|before| before != epoch);
        for (lease, lease_messages) in &mut self.leases {
            for entry in &mut lease_messages.entries {
                self.unsent.insert(entry.n, *lease);
                // A restarted coordinator may have deleted blobs that no stored event refers to.
                if is_restarted && entry.blobs == BlobState::Stored && !entry.message.blobs.is_empty() {
                    entry.blobs = BlobState::Missing;
                }
            }
        }
        self.unsent.len() as u64
    }

    /// Returns the next message to send. A message whose blobs are not uploaded yet blocks only the messages of its own
    /// lease.
    fn peek(&self) -> Option<&OutboxEntry> {
        let mut held_up = BTreeSet::new();
        self.unsent.iter().find_map(|(n, lease)| {
            let entry = self.entry(*n).filter(|_| !held_up.contains(lease))?;
            let is_ready = entry.blobs == BlobState::Stored;
            if !is_ready {
                held_up.insert(*lease);
            }
            is_ready.then_some(entry)
        })
    }

    /// Whether a message can be sent now.
    pub(crate) fn has_next(&self) -> bool {
        self.peek().is_some()
    }

    /// Takes the next message to send.
    pub(crate) fn take_next(&mut self) -> Option<WorkerMsg> {
        let entry = self.peek()?;
        let (n, msg) = (entry.n, entry.message.msg.clone());
        let lease = self.unsent.remove(&n)?;
        Some(renamed(msg, lease))
    }

    /// Takes the next blobs to upload. Returns `None` before the first connection, because the messages may be
    /// addressed to a different coordinator.
    pub(crate) fn take_upload(&mut self) -> Option<PendingUpload> {
        self.epoch?;
        let is_missing = |n: &&u64| {
            self.entry(**n)
                .is_some_and(|entry| entry.blobs == BlobState::Missing)
        };
        let n = *self.unsent.keys().find(is_missing)?;
        let entry = self.entry_mut(n)?;
        entry.blobs = BlobState::Uploading;
        let blobs = entry.message.blobs.clone();
        Some(PendingUpload { n, blobs })
    }

    /// Completes an upload. If the blobs were not stored, the upload will be retried.
    pub(crate) fn end_upload(&mut self, upload: &PendingUpload, is_stored: bool) {
        if let Some(entry) = self.entry_mut(upload.n) {
            entry.blobs = if is_stored {
                BlobState::Stored
            } else {
                BlobState::Missing
            };
        }
    }

    /// Looks up an unsent message by its number.
    fn entry(&self, n: u64) -> Option<&OutboxEntry> {
        let lease_messages = self.leases.get(self.unsent.get(&n)?)?;
        lease_messages.entries.iter().find(|entry| entry.n == n)
    }

    fn entry_mut(&mut self, n: u64) -> Option<&mut OutboxEntry> {
        let lease_messages = self.leases.get_mut(self.unsent.get(&n)?)?;
        lease_messages.entries.iter_mut().find(|entry| entry.n == n)
    }
}

/// Operations used by the disk writer.
impl PendingMessages {
    /// Whether any unacknowledged messages could not be written to disk. While this is true, the worker accepts no new
    /// jobs.
    pub(crate) fn is_full(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Whether every message is on disk.
    pub(super) fn is_written(&self) -> bool {
        let mut leases = self.leases.values();
        leases.all(|lease_messages| {
            lease_messages
                .entries
                .iter()
                .all(|entry| entry.n <= lease_messages.written_n())
        })
    }

    /// Schedules every message to be written immediately.
    pub(super) fn write_all(&mut self) {
        let now = Instant::now();
        self.failed.clear();
        for (lease, lease_messages) in &mut self.leases {
            lease_messages
                .entries
                .iter_mut()
                .for_each(|entry| entry.due = now);
            self.due.insert((now, *lease));
        }
    }

    /// Returns the earliest time at which [`Self::next_write`] may have work, unless the messages change first.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Returns the next change to make on disk. The caller must then call [`Self::end_write`].
    pub(super) fn next_write(&mut self, now: Instant) -> Option<PendingWrite> {
        while let Some((due, lease)) = self.due.first().copied()
            && due <= now
        {
            self.due.pop_first();
            let Some(lease_messages) = self.leases.get_mut(&lease) else {
                continue;
            };
            let written_n = lease_messages.written_n();
            let is_due = |entry: &OutboxEntry| entry.n > written_n && entry.due <= now;
            let is_misnamed = lease_messages.file.is_some_and(|file| file.name != lease);
            let is_stale =
                lease_messages.entries.is_empty() || is_misnamed || lease_messages.entries.iter().any(is_due);
            if is_stale {
                let messages = lease_messages.entries.iter().map(|entry| entry.message.clone());
                // Record the file's existence now, because the file may be created as soon as the write starts.
                let file = StoredFile {
                    name: lease,
                    bytes: 0,
                    last_n: 0,
                };
                return Some(PendingWrite {
                    lease,
                    messages: messages.collect(),
                    last_n: lease_messages.entries.back().map_or(0, |entry| entry.n),
                    before: lease_messages.file.replace(file),
                });
            }
        }
        None
    }

    /// Completes a write. `bytes` is the new file size, or `None` if the write failed.
    pub(super) fn end_write(&mut self, write: &PendingWrite, bytes: Option<u64>, now: Instant) {
        let PendingWrite { lease, before, .. } = *write;
        let Some(lease_messages) = self.leases.get_mut(&lease) else {
            // The job has moved to a new lease, and the file will be rewritten for that lease.
            return;
        };
        if let Some(bytes) = bytes {
            let last_n = write.last_n;
            lease_messages.file = (!write.messages.is_empty()).then_some(StoredFile {
                name: lease,
                bytes,
                last_n,
            });
            self.failed.remove(&lease);
        } else {
            lease_messages.file = before.or(lease_messages.file);
            self.due.insert((now + RETRY_DELAY, lease));
            if !lease_messages.entries.is_empty() {
                self.failed.insert(lease);
            }
            return;
        }
        if lease_messages.entries.is_empty() {
            self.remove_empty(lease);
        }
    }

    /// Whether an event is on disk, or `None` while its write is still pending.
    #[cfg(test)]
    pub(super) fn is_on_disk(&self, lease: LeaseId, seq: u64) -> Option<bool> {
        let lease_messages = self.leases.get(&lease)?;
        let entry = lease_messages
            .entries
            .iter()
            .find(|entry| entry.message.seq() == Some(seq))?;
        let is_written = entry.n <= lease_messages.written_n();
        (is_written || self.failed.contains(&lease)).then_some(is_written)
    }
}
