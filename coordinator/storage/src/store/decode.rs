//! Reads an entire store, decoding its entries in parallel and returning them in key order.
//!
//! Decoding dominates startup time. The calling thread iterates over the store's entries and passes them in chunks to
//! the decoder threads.

use std::num::NonZeroUsize;
use std::sync::mpsc;
use std::thread;

use parking_lot::Mutex;
use roundhouse_core::record::StoredRecords;

use super::{StoreError, layout};

/// Entries per chunk.
const CHUNK_ENTRIES: usize = 2_048;
/// The maximum number of queued chunks per decoder thread.
const CHUNKS_WAITING_MAX: usize = 2;
/// The maximum number of decoder threads. Additional threads would only wait for the calling thread.
const THREADS_MAX: usize = 8;

/// Decodes all entries of a map. `damaged` creates the error for an invalid entry.
///
/// # Errors
/// Returns the error for the first unreadable entry, in key order.
pub(super) fn read<K: AsRef<[u8]> + Send, V: AsRef<[u8]> + Send>(
    mut entries: impl Iterator<Item = Result<(K, V), StoreError>>,
    damaged: impl Fn(String) -> StoreError + Sync,
) -> Result<StoredRecords, StoreError> {
    let decode = |chunk: Vec<(K, V)>| {
        let mut stored = StoredRecords::default();
        for (key, value) in chunk {
            let (key, value) = (key.as_ref(), value.as_ref());
            layout::read_entry(&mut stored, key, value)
                .map_err(|why| damaged(format!("record `{}`: {why}", key.escape_ascii())))?;
        }
        Ok(stored)
    };
    let mut next = || {
        entries
            .by_ref()
            .take(CHUNK_ENTRIES)
            .collect::<Result<Vec<_>, StoreError>>()
    };
    let first = next()?;
    if first.len() < CHUNK_ENTRIES {
        return decode(first);
    }
    let threads = thread::available_parallelism()
        .map_or(1, NonZeroUsize::get)
        .min(THREADS_MAX);
    let (chunks, waiting) = mpsc::sync_channel::<(usize, Vec<(K, V)>)>(threads * CHUNKS_WAITING_MAX);
    let waiting = Mutex::new(waiting);
    let work = || {
        let mut decoded = Vec::new();
        loop {
            let chunk = waiting.lock().recv();
            match chunk {
                Ok((n, chunk)) => decoded.push((n, decode(chunk))),
                Err(mpsc::RecvError) => return decoded,
            }
        }
    };
    let (mut parts, walked) = thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let mut chunk = Ok(first);
        let mut n = 0;
        let walked = loop {
            match chunk {
                Ok(chunk) if chunk.is_empty() => break Ok(()),
                // The decoder threads keep draining the channel after an error, so this cannot block forever.
                Ok(chunk) => drop(chunks.send((n, chunk))),
                Err(error) => break Err(error),
            }
            n += 1;
            chunk = next();
        };
        drop(chunks);
        let mut parts = Vec::new();
        for thread in threads {
            parts.extend(
                thread
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            );
        }
        (parts, walked)
    });
    parts.sort_unstable_by_key(|(n, _)| *n);
    let parts = parts
        .into_iter()
        .map(|(_, part)| part)
        .collect::<Result<Vec<StoredRecords>, StoreError>>()?;
    walked?;
    Ok(joined(parts))
}

pub(super) fn joined(parts: Vec<StoredRecords>) -> StoredRecords {
    let mut all = StoredRecords::default();
    let len = |of: fn(&StoredRecords) -> usize| parts.iter().map(of).sum();
    all.runs.reserve_exact(len(|part| part.runs.len()));
    all.jobs.reserve_exact(len(|part| part.jobs.len()));
    all.sessions.reserve_exact(len(|part| part.sessions.len()));
    all.pending.reserve_exact(len(|part| part.pending.len()));
    for part in parts {
        let StoredRecords {
            epoch,
            runs,
            jobs,
            sessions,
            pending,
            draining,
        } = part;
        all.epoch = all.epoch.max(epoch);
        all.runs.extend(runs);
        all.jobs.extend(jobs);
        all.sessions.extend(sessions);
        all.pending.extend(pending);
        all.draining.extend(draining);
    }
    all
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_core::record::StoreWrite;
    use roundhouse_proto::WorkerId;

    use super::super::texts::EncodedWrites;
    use super::*;
    use crate::store::tests::conformance::{job, session};

    type Entry = (Vec<u8>, Vec<u8>);

    fn drained() -> WorkerId {
        WorkerId(uuid::Uuid::from_u128(1))
    }

    fn entries(n: u32) -> Vec<Entry> {
        let writes = (1..=n).flat_map(|n| [job(n), StoreWrite::Session(session(n, 1))]);
        let of_all = [StoreWrite::Epoch(3), StoreWrite::Draining(drained())];
        let writes: Vec<StoreWrite> = of_all.into_iter().chain(writes).collect();
        let changes = layout::changes(&EncodedWrites::of(&writes).unwrap(), |_| Ok(Vec::new())).unwrap();
        let mut entries: Vec<Entry> = changes
            .into_iter()
            .map(|change| (change.key, change.value.unwrap()))
            .collect();
        entries.sort();
        entries
    }

    fn damaged(detail: String) -> StoreError {
        StoreError::Damaged {
            path: "memory".into(),
            detail,
        }
    }

    #[test]
    fn parallel_decoding_preserves_key_order() {
        let n = 5 * u32::try_from(CHUNK_ENTRIES).unwrap() / 2 + 1;
        let stored = read(entries(n).into_iter().map(Ok), damaged).unwrap();
        assert_eq!((stored.epoch, &stored.draining[..]), (3, &[drained()][..]));
        assert!(stored.jobs.iter().map(|job| job.job.problem).eq(1..=n));
        assert!(
            stored
                .sessions
                .iter()
                .map(|session| session.job.problem)
                .eq(1..=n)
        );
    }

    #[test]
    fn error_identifies_first_unreadable_record() {
        let mut entries = entries(8_000);
        let (first, last) = (CHUNK_ENTRIES + 7, entries.len() - 1);
        for n in [last, first] {
            entries[n].1 = vec![9];
        }
        let expected = format!("record `{}`: its version is 9", entries[first].0.escape_ascii());
        let error = read(entries.into_iter().map(Ok), damaged)
            .unwrap_err()
            .to_string();
        assert!(error.contains(&expected), "{error}");
    }

    #[test]
    fn iterator_error_aborts_reading() {
        let entries = entries(5_000).into_iter().map(Ok);
        let broken = entries.chain(std::iter::once(Err(StoreError::Closed)));
        assert!(matches!(read(broken, damaged), Err(StoreError::Closed)));
    }
}
