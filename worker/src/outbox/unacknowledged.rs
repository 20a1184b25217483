//! The outbox's in-memory state, which tracks the next message to send and the messages that are not on disk yet. The
//! functions in this module do no I/O, and are called under the lock in [`super::Outbox`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use roundhouse_proto::link::{RunningLease, WorkerMsg};
use roundhouse_proto::{JobId, LeaseId, SessionEvent};

use super::file::SpoolContents;
use super::{OutboxMessage, OutboxSize};

/// The delay before a failed write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// All unacknowledged messages, by lease. Their number is bounded, because a job holds its slot until its messages are
/// acknowledged.
#[derive(Debug, Default)]
pub(crate) struct PendingMessages {
    leases: BTreeMap<LeaseId, LeaseMessages>,
    /// The number assigned to the most recent message.
    last_number: u64,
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
    number: u64,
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
    last_number: u64,
}

/// A pending write. The lease's file must end up with exactly these messages, or be removed if there are none.
#[derive(Debug, PartialEq)]
pub(super) struct PendingWrite {
    pub(super) lease: LeaseId,
    /// The existing file, if any.
    pub(super) before: Option<StoredFile>,
    pub(super) messages: Vec<OutboxMessage>,
    last_number: u64,
}

/// Blobs to upload for one message.
#[derive(Debug)]
pub(crate) struct PendingUpload {
    number: u64,
    pub(crate) blobs: Vec<Bytes>,
}

impl PendingWrite {
    /// Returns the size of the file that this write replaces or removes.
    pub(super) fn replaced_bytes(&self) -> u64 {
        self.before.map_or(0, |file| file.bytes)
    }
}

impl LeaseMessages {
    fn last_seq(&self) -> u64 {
        let seqs = self.entries.iter().filter_map(|entry| entry.message.seq());
        seqs.max().unwrap_or(0)
    }

    fn last_written(&self) -> u64 {
        self.file.map_or(0, |file| file.last_number)
    }

    /// Whether the file is named after `lease` and has every message. A lease without messages is kept only until its
    /// file is removed, so it never counts as written.
    fn is_written(&self, lease: LeaseId) -> bool {
        let (Some(file), Some(last)) = (self.file, self.entries.back()) else {
            return false;
        };
        file.name == lease && last.number <= file.last_number
    }

    /// Whether the file must be removed, renamed after `lease`, or extended by a message that is due.
    fn needs_write(&self, lease: LeaseId, now: Instant) -> bool {
        let is_due = |entry: &OutboxEntry| entry.number > self.last_written() && entry.due <= now;
        let is_misnamed = self.file.is_some_and(|file| file.name != lease);
        self.entries.is_empty() || is_misnamed || self.entries.iter().any(is_due)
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
    | WorkerMsg::Abandoned { lease }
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
        self.last_number += 1;
        let number = self.last_number;
        let blobs = if message.blobs.is_empty() {
            BlobState::Stored
        } else {
            BlobState::Missing
        };

        let lease_messages = self.leases.entry(lease).or_insert_with(|| LeaseMessages {
            job,
            entries: VecDeque::new(),
            farewell: None,
            file: None,
        });
        lease_messages.entries.push_back(OutboxEntry {
            number,
            message,
            due,
            blobs,
        });

        self.unsent.insert(number, lease);
        self.due.insert((due, lease));
    }

    /// Restores a job's messages from a file left by an earlier process. If the job had not finished, it is returned to
    /// the coordinator once those messages are acknowledged.
    pub(super) fn restore(&mut self, lease: LeaseId, contents: SpoolContents) {
        let job = contents.messages.iter().find_map(|message| match message.msg {
            WorkerMsg::Session { job, .. } | WorkerMsg::Result { job, .. } => Some(job),
            _ => None,
        });
        let Some(job) = job else { return };

        let has_ended = contents.messages.iter().any(|message| ends_job(&message.msg));
        for message in contents.messages {
            self.put(lease, job, message, Instant::now());
        }

        if let Some(lease_messages) = self.leases.get_mut(&lease) {
            lease_messages.farewell = (!has_ended).then_some(WorkerMsg::Abandoned { lease });
            lease_messages.file = Some(StoredFile {
                name: lease,
                bytes: contents.bytes,
                last_number: self.last_number,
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
            self.unsent.remove(&entry.number);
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
            if self.unsent.remove(&entry.number).is_some() && entry.message.seq().is_some() {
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
        if let Some(lease_messages) = self.leases.remove(&old) {
            for entry in &lease_messages.entries {
                self.unsent.insert(entry.number, new);
                self.due.insert((entry.due, new));
            }
            self.leases.insert(new, lease_messages);
        }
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
    pub(super) fn size(&self) -> OutboxSize {
        let mut size = OutboxSize::default();
        for lease_messages in self.leases.values() {
            size.messages += lease_messages.entries.len();
            size.file_bytes += lease_messages.file.map_or(0, |file| file.bytes);
        }
        size
    }

    /// Removes a lease that has no messages. If it still has a file, schedules the file's removal first.
    fn remove_empty(&mut self, lease: LeaseId) {
        self.failed.remove(&lease);

        if let Some(lease_messages) = self.leases.get(&lease)
            && lease_messages.file.is_some()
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
                self.unsent.insert(entry.number, *lease);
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
        for (&number, &lease) in &self.unsent {
            if !held_up.contains(&lease)
                && let Some(entry) = self.entry(number)
            {
                if entry.blobs == BlobState::Stored {
                    return Some(entry);
                }
                held_up.insert(lease);
            }
        }
        None
    }

    /// Whether a message can be sent now.
    pub(crate) fn has_next(&self) -> bool {
        self.peek().is_some()
    }

    /// Takes the next message to send.
    pub(crate) fn take_next(&mut self) -> Option<WorkerMsg> {
        let entry = self.peek()?;
        let number = entry.number;
        let msg = entry.message.msg.clone();

        let lease = self.unsent.remove(&number)?;
        Some(renamed(msg, lease))
    }

    /// Takes the next blobs to upload. Returns `None` before the first connection, because the messages may be
    /// addressed to a different coordinator.
    pub(crate) fn take_upload(&mut self) -> Option<PendingUpload> {
        self.epoch?;

        let is_missing = |entry: &OutboxEntry| entry.blobs == BlobState::Missing;
        let number = self
            .unsent
            .keys()
            .copied()
            .find(|&number| self.entry(number).is_some_and(is_missing))?;

        let entry = self.entry_mut(number)?;
        entry.blobs = BlobState::Uploading;
        let blobs = entry.message.blobs.clone();
        Some(PendingUpload { number, blobs })
    }

    /// Completes an upload. If the blobs were not stored, the upload will be retried.
    pub(crate) fn end_upload(&mut self, upload: &PendingUpload, is_stored: bool) {
        if let Some(entry) = self.entry_mut(upload.number) {
            entry.blobs = if is_stored {
                BlobState::Stored
            } else {
                BlobState::Missing
            };
        }
    }

    /// Looks up an unsent message by its number.
    fn entry(&self, number: u64) -> Option<&OutboxEntry> {
        let lease_messages = self.leases.get(self.unsent.get(&number)?)?;
        lease_messages.entries.iter().find(|entry| entry.number == number)
    }

    fn entry_mut(&mut self, number: u64) -> Option<&mut OutboxEntry> {
        let lease_messages = self.leases.get_mut(self.unsent.get(&number)?)?;
        lease_messages
            .entries
            .iter_mut()
            .find(|entry| entry.number == number)
    }
}

/// Operations used by the disk writer.
impl PendingMessages {
    /// Whether any unacknowledged messages could not be written to disk. While this is true, the worker accepts no new
    /// jobs.
    pub(crate) fn is_full(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Whether the files match the messages, so that no file remains to be written, renamed or removed.
    pub(super) fn is_written(&self) -> bool {
        self.leases
            .iter()
            .all(|(lease, lease_messages)| lease_messages.is_written(*lease))
    }

    /// Schedules every message to be written immediately.
    pub(super) fn write_all(&mut self) {
        let now = Instant::now();
        self.failed.clear();
        for (lease, lease_messages) in &mut self.leases {
            for entry in &mut lease_messages.entries {
                entry.due = now;
            }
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
            if !lease_messages.needs_write(lease, now) {
                continue;
            }

            // Record the file's existence now, because the file may be created as soon as the write starts. The
            // previous content takes up its space until the write has ended.
            let before = lease_messages.file;
            lease_messages.file = Some(StoredFile {
                name: lease,
                bytes: before.map_or(0, |file| file.bytes),
                last_number: 0,
            });

            let entries = &lease_messages.entries;
            return Some(PendingWrite {
                lease,
                before,
                messages: entries.iter().map(|entry| entry.message.clone()).collect(),
                last_number: entries.back().map_or(0, |entry| entry.number),
            });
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

        let Some(bytes) = bytes else {
            lease_messages.file = before.or(lease_messages.file);
            self.due.insert((now + RETRY_DELAY, lease));
            if !lease_messages.entries.is_empty() {
                self.failed.insert(lease);
            }
            return;
        };

        lease_messages.file = if write.messages.is_empty() {
            None
        } else {
            Some(StoredFile {
                name: lease,
                bytes,
                last_number: write.last_number,
            })
        };
        self.failed.remove(&lease);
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
        let is_written = entry.number <= lease_messages.last_written();
        (is_written || self.failed.contains(&lease)).then_some(is_written)
    }
}
