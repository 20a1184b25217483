//! The outbox's on-disk format. Each lease has one file, which holds its unacknowledged messages, oldest first.
//!
//! Each file is named after its lease, as `EPOCH-SEQ.spool`. The file name determines which lease the messages are sent
//! under, so moving a job to a new lease only requires renaming the file.
//!
//! A file begins with `RHSPOOL` and a version byte. Each record consists of the message length (4 bytes, little
//! endian), the first 8 bytes of the message's SHA-256, and the protobuf-encoded message.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use roundhouse_proto::LeaseId;
use roundhouse_proto::link::WorkerMsg;
use roundhouse_proto::wire::v1;
use sha2::{Digest as _, Sha256};

use super::OutboxMessage;
use super::unacknowledged::PendingWrite;

/// The file header. The last byte is the format version.
const HEAD: [u8; 8] = *b"RHSPOOL\x01";
/// The size of the header that precedes each message.
const RECORD_HEAD_BYTES: usize = 12;
/// The extension of message files.
const EXTENSION: &str = "spool";

/// The extension of files that are being written.
const UNFINISHED: &str = "new";

/// A message in a file.
#[derive(Clone, PartialEq, Message)]
struct OutboxRecord {
    #[prost(message, optional, tag = "1")]
    msg: Option<v1::WorkerMsg>,
    /// The blobs that the message refers to and that the coordinator may not have yet.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    blobs: Vec<Bytes>,
}

/// The readable part of a file.
#[derive(Debug)]
pub(super) struct SpoolContents {
    pub(super) messages: Vec<OutboxMessage>,
    /// The file offset at which the last complete message ends.
    pub(super) bytes: u64,
}

/// Lists the message files, sorted by lease.
pub(super) fn list(dir: &Path) -> io::Result<Vec<(PathBuf, LeaseId)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if let Some(lease) = lease_of(&path) {
            files.push((path, lease));
        }
    }
    files.sort_by_key(|(_, lease)| *lease);
    Ok(files)
}

/// Whether this directory contains any messages. The directory does not need to exist.
pub(super) fn has_messages(dir: &Path) -> bool {
    let is_used = |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.len() > 0);
    list(dir).is_ok_and(|files| files.iter().any(|(path, _)| is_used(path)))
}

/// Removes temporary files left by a process that was killed during a write.
pub(super) fn remove_unfinished(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|end| end == UNFINISHED) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

pub(super) fn path_of(dir: &Path, lease: LeaseId) -> PathBuf {
    dir.join(format!("{}-{}.{EXTENSION}", lease.epoch, lease.seq))
}

/// Parses the lease from a file name. Returns `None` if the file is not a message file.
fn lease_of(path: &Path) -> Option<LeaseId> {
    if path.extension()? != EXTENSION {
        return None;
    }

    let name = path.file_stem()?;
    let (epoch, seq) = name.to_str()?.split_once('-')?;
    Some(LeaseId {
        epoch: epoch.parse().ok()?,
        seq: seq.parse().ok()?,
    })
}

/// Applies a pending write and returns the resulting file size.
///
/// # Errors
/// Fails on an I/O error, or if the file would be larger than `capacity`.
pub(super) fn write(dir: &Path, write: &PendingWrite, capacity: u64) -> io::Result<u64> {
    let path = path_of(dir, write.lease);
    let before = write.before.map(|file| path_of(dir, file.name));
    if write.messages.is_empty() {
        // The removal is not synced, because sending a message twice is harmless.
        if let Some(before) = &before {
            unless_missing(fs::remove_file(before))?;
        }
        unless_missing(fs::remove_file(&path))?;
        return Ok(0);
    }

    let before = before.filter(|before| *before != path);
    if let Some(before) = &before {
        unless_missing(fs::rename(before, &path))?;
    }

    let bytes = encode(&write.messages);
    if bytes.len() as u64 > capacity {
        return Err(io::Error::new(io::ErrorKind::QuotaExceeded, "the spool is full"));
    }
    write_atomically(&path, &bytes)?;

    // The rename also finds no file while the directory is briefly away, as on a network file system.
    if let Some(before) = before {
        unless_missing(fs::remove_file(before))?;
    }
    Ok(bytes.len() as u64)
}

fn unless_missing(done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
}

/// Replaces one of the worker's files atomically and durably.
pub(super) fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let unfinished = path.with_extension(UNFINISHED);
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&unfinished)?;
    file.write_all(bytes)?;
    file.sync_all()?;

    fs::rename(&unfinished, path)?;
    if let Some(dir) = path.parent() {
        File::open(dir)?.sync_all()?;
    }
    Ok(())
}

/// Reads a file, or returns `None` if a newer version of the worker wrote it. If there is data after the last complete
/// message, the file is truncated there, and a copy of the original is kept in a `.torn` file for the operator.
pub(super) fn read(path: &Path) -> io::Result<Option<SpoolContents>> {
    let bytes = Bytes::from(fs::read(path)?);
    let Some(contents) = decode(&bytes) else {
        return Ok(None);
    };

    let torn_bytes = bytes.len() as u64 - contents.bytes;
    if torn_bytes > 0 {
        tracing::warn!(
            file = %path.display(),
            messages = contents.messages.len(),
            bytes = torn_bytes,
            "a file of the spool ends with an invalid message; a copy is kept beside it"
        );
        fs::copy(path, path.with_extension("spool.torn"))?;
        File::options().write(true).open(path)?.set_len(contents.bytes)?;
    }

    if contents.messages.is_empty() {
        fs::remove_file(path)?;
    }
    Ok(Some(contents))
}

pub(super) fn encode(messages: &[OutboxMessage]) -> Vec<u8> {
    let mut bytes = HEAD.to_vec();
    for OutboxMessage { msg, blobs } in messages {
        let record = OutboxRecord {
            msg: Some(msg.clone().into()),
            blobs: blobs.clone(),
        };
        let payload = record.encode_to_vec();
        let length = u32::try_from(payload.len()).expect("a message with its blobs is far below 4 GiB");

        bytes.extend(length.to_le_bytes());
        bytes.extend(&Sha256::digest(&payload)[..8]);
        bytes.extend(payload);
    }
    bytes
}

/// Decodes the complete messages at the start of a file. Returns `None` if a newer version of the worker wrote the
/// file.
pub(super) fn decode(bytes: &Bytes) -> Option<SpoolContents> {
    let version = HEAD.len() - 1;
    if bytes.len() > version && bytes[..version] == HEAD[..version] && bytes[version] > HEAD[version] {
        return None;
    }

    let mut messages = Vec::new();
    let mut at = 0;
    if bytes.starts_with(&HEAD) {
        at = HEAD.len();
        while let Some((message, end)) = message_at(bytes, at) {
            messages.push(message);
            at = end;
        }
    }

    let bytes = at as u64;
    Some(SpoolContents { messages, bytes })
}

/// Decodes the message that begins at `at`, and returns it with its end offset. Returns `None` if the message is
/// corrupted or truncated.
fn message_at(bytes: &Bytes, at: usize) -> Option<(OutboxMessage, usize)> {
    let head = bytes.get(at..at + RECORD_HEAD_BYTES)?;
    let (length, digest) = head.split_at(4);
    let length = usize::try_from(u32::from_le_bytes(length.try_into().ok()?)).ok()?;
    let begin = at + RECORD_HEAD_BYTES;
    let end = begin.checked_add(length).filter(|end| *end <= bytes.len())?;

    let payload = bytes.slice(begin..end);
    if Sha256::digest(&payload)[..8] != *digest {
        return None;
    }

    let OutboxRecord { msg, blobs } = OutboxRecord::decode(payload).ok()?;
    let msg = WorkerMsg::try_from(msg?).ok()?;
    Some((OutboxMessage { msg, blobs }, end))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::{JobId, JobKind, RunId};
    use uuid::Uuid;

    use super::*;

    fn message(reason: &str) -> OutboxMessage {
        let failure = roundhouse_proto::Failure::new(roundhouse_proto::FailureClass::Job, reason.to_owned());
        let msg = WorkerMsg::Result {
            job: JobId {
                run: RunId(Uuid::from_u128(1)),
                problem: 1,
                kind: JobKind::Generate,
            },
            lease: LeaseId { epoch: 1, seq: 2 },
            result: roundhouse_proto::link::JobResult::Failed {
                failure,
                unaccounted: 0,
            },
        };
        let blobs = vec![Bytes::from_static(b"blob")];
        OutboxMessage { msg, blobs }
    }

    #[test]
    fn truncated_file_yields_its_complete_messages() {
        let messages = [message("a"), message("b")];
        let (whole, first) = (encode(&messages), encode(&messages[..1]).len());
        for end in 0..=whole.len() {
            let found = decode(&Bytes::copy_from_slice(&whole[..end])).unwrap();
            let n = usize::from(end >= first) + usize::from(end == whole.len());
            assert_eq!(found.messages, messages[..n], "truncated at {end}");
            assert!(found.bytes <= end as u64, "truncated at {end}");
        }
    }

    #[test]
    fn decoding_stops_at_corruption_or_newer_version() {
        let messages = [message("a"), message("b")];
        let (whole, first) = (encode(&messages), encode(&messages[..1]).len());
        for at in first..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            let found = decode(&bytes.into()).unwrap();
            assert_eq!(found.messages, messages[..1], "byte {at}");
        }
        let mut newer = whole;
        newer[7] = 2;
        assert!(decode(&newer.into()).is_none());
    }

    #[test]
    fn file_name_encodes_the_lease() {
        let lease = LeaseId { epoch: 3, seq: 45 };
        let path = path_of(Path::new("/d"), lease);
        assert_eq!(lease_of(&path), Some(lease));
        for name in [
            "3-45",
            "3-45.new",
            "3-45.spool.torn",
            "3.spool",
            "a-b.spool",
            "coordinator",
        ] {
            assert_eq!(lease_of(Path::new(name)), None, "{name}");
        }
    }

    #[test]
    fn invalid_file_is_set_aside() {
        let dir = tempfile::tempdir().unwrap();
        let path = path_of(dir.path(), LeaseId { epoch: 1, seq: 2 });
        fs::write(&path, b"not a message").unwrap();
        let found = read(&path).unwrap().unwrap();
        assert_eq!((found.messages, path.exists()), (vec![], false));
        let aside = dir.path().join("1-2.spool.torn");
        assert_eq!(fs::read(aside).unwrap(), b"not a message");
    }
}
