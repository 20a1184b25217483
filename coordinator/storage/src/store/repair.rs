//! Rebuilds the database from the journal, which contains every acknowledged write.
//!
//! The journal is never behind the database. A crash can leave the journal's last commit incomplete. That commit was
//! never acknowledged, so it is skipped. Any unreadable lines before that commit are reported, and no attempt is made
//! to guess their content.
//!
//! The journal is read line by line in two passes. The first finds the last commit and the deletions, and the second
//! collects the records. Only the last record for each key is kept, as raw bytes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use roundhouse_core::record::{StoreWrite, StoredRecords};
use roundhouse_proto::RunId;

use super::journal::{self, JOURNAL_FILE, JournalLine, LastCommit};
use super::layout::{self, COMMIT_KEY, SCHEMA, SCHEMA_KEY};
use super::lock::DataDirLock;
use super::postgres::StoreAddress;
use super::replace::{OldDatabase, damaged_name, db_dir, replace};
use super::texts::EncodedWrites;
use super::{SledStore, StoreError};

/// The result of a repair.
#[derive(Debug)]
pub enum RepairOutcome {
    /// The store is readable and matches the journal.
    Sound,
    /// The store was replaced.
    Rebuilt(RebuiltStore),
}

/// A rebuilt store.
#[derive(Debug)]
pub struct RebuiltStore {
    /// Why the old store was unusable.
    pub why: StoreError,
    /// The path at which the old store was kept, or `None` if there was no old store.
    pub kept: Option<PathBuf>,
    /// The number of the new store's last commit.
    pub commit: u64,
    /// User-facing descriptions of the data that is missing from the journal.
    pub lost: Vec<String>,
}

/// An error that prevented a repair.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum RepairError {
    /// The store is in use or was written by a newer release, or an I/O error occurred.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// There is no journal.
    #[error("`{}` has no `events.jsonl` to rebuild the database from", dir.display())]
    NoJournal { dir: PathBuf },
    /// The store is readable but differs from the journal. Only the operator can decide which is correct.
    #[error(
        "the database in `{}` is readable, but differs from the `events.jsonl` files: {difference}; nothing \
         was changed",
        db.display()
    )]
    Differs { db: PathBuf, difference: String },
}

/// Checks the store of a data directory, and rebuilds it if it is unusable. The old store is kept.
///
/// # Errors
/// See [`RepairError`]. Nothing is changed on failure.
pub fn repair(data_dir: &Path) -> Result<RepairOutcome, RepairError> {
    StoreAddress::refuse_shared(data_dir)?;
    if !data_dir.join(JOURNAL_FILE).exists() {
        let dir = data_dir.to_owned();
        return Err(RepairError::NoJournal { dir });
    }

    let lock = DataDirLock::take(data_dir)?;
    // Check this first, because opening a missing database makes sled create it.
    let was_missing = !db_dir(data_dir).exists();
    let (why, _lock) = match open_verified(data_dir, lock) {
        Ok(store) => {
            let journal = JournalContents::read(data_dir)?;
            return match difference(data_dir, &store, journal.entries)? {
                None => Ok(RepairOutcome::Sound),
                Some(difference) => Err(RepairError::Differs {
                    db: db_dir(data_dir),
                    difference,
                }),
            };
        }
        Err((why @ (StoreError::Damaged { .. } | StoreError::Behind { .. }), lock)) => (why, lock),
        Err((error, _)) => return Err(error.into()),
    };

    let JournalContents {
        mut entries,
        commit,
        lost,
    } = JournalContents::read(data_dir)?;
    entries
        .entry(SCHEMA_KEY.to_vec())
        .or_insert(SCHEMA.to_be_bytes().to_vec());
    entries.insert(COMMIT_KEY.to_vec(), commit.to_be_bytes().to_vec());

    let name = damaged_name(data_dir);
    let kept = data_dir.join(&name);
    replace(data_dir, entries.into_iter().map(Ok), OldDatabase::KeptAs(&name))?;
    if was_missing {
        // The "old" store is just the empty database that the check above created.
        let _ = std::fs::remove_dir_all(&kept);
    }

    Ok(RepairOutcome::Rebuilt(RebuiltStore {
        why,
        kept: kept.exists().then_some(kept),
        commit,
        lost,
    }))
}

/// Opens the store if every record in it is readable.
fn open_verified(data_dir: &Path, lock: DataDirLock) -> Result<SledStore, (StoreError, DataDirLock)> {
    let store = SledStore::open_locked(data_dir, lock)?;
    let db = db_dir(data_dir);

    let verified = store.entries().try_for_each(|entry| {
        let (key, value) = entry?;
        decoded(&db, &key, &value).map(drop)
    });
    match verified {
        Ok(()) => Ok(store),
        Err(error) => Err((error, store.into_lock())),
    }
}

/// Encoded records by key, in the form in which a store holds them.
type EncodedRecords = BTreeMap<Vec<u8>, Vec<u8>>;

/// How many records of one kind exist.
#[derive(Clone, Copy, Default)]
struct RecordCounts {
    in_store: usize,
    in_journal: usize,
}

/// Returns a user-facing description of the first difference between the store and the journal.
fn difference(
    data_dir: &Path,
    store: &SledStore,
    mut journal: EncodedRecords,
) -> Result<Option<String>, StoreError> {
    let mut counts: BTreeMap<&'static str, RecordCounts> = BTreeMap::new();
    for kind in journal.keys().filter_map(|key| layout::records_at(key)) {
        counts.entry(kind).or_default().in_journal += 1;
    }

    let mut differing_kind = None;
    for entry in store.entries() {
        let (key, value) = entry?;
        let Some(kind) = layout::records_at(&key) else {
            continue;
        };
        counts.entry(kind).or_default().in_store += 1;

        let is_same = match journal.remove(&*key) {
            // An earlier release may have encoded the same record differently.
            Some(journaled) => {
                journaled == *value
                    || decoded(data_dir, &key, &journaled)? == decoded(data_dir, &key, &value)?
            }
            None => false,
        };
        if !is_same {
            differing_kind.get_or_insert(kind);
        }
    }

    let only_in_journal = journal.keys().find_map(|key| layout::records_at(key));
    let Some(kind) = differing_kind.or(only_in_journal) else {
        return Ok(None);
    };

    let RecordCounts { in_store, in_journal } = counts.get(kind).copied().unwrap_or_default();
    Ok(Some(format!(
        "the database has {in_store} {kind}, the files have {in_journal}, and they differ"
    )))
}

/// Decodes an entry of the store at `path`.
fn decoded(path: &Path, key: &[u8], value: &[u8]) -> Result<StoredRecords, StoreError> {
    let mut stored = StoredRecords::default();
    layout::read_entry(&mut stored, key, value).map_err(|why| StoreError::Damaged {
        path: path.to_owned(),
        detail: format!("record `{}`: {why}", key.escape_ascii()),
    })?;
    Ok(stored)
}

/// The records read from the journal.
struct JournalContents {
    entries: EncodedRecords,
    commit: u64,
    lost: Vec<String>,
}

impl JournalContents {
    fn read(data_dir: &Path) -> Result<Self, StoreError> {
        let files = journal::journal_files(data_dir)?;
        let mut lost = Vec::new();

        let mut last = LastCommit::default();
        let mut deleted: BTreeMap<RunId, u64> = BTreeMap::new();
        for path in &files {
            for_readable_lines(path, &mut lost, |line| {
                last.add(&line);
                if let StoreWrite::Deleted(run) = line.write {
                    deleted.insert(run, line.commit);
                }
                Ok(())
            })?;
        }

        let commit = if last.is_complete() {
            last.commit
        } else {
            lost.push(format!(
                "commit {} is incomplete and was never acknowledged; it is skipped",
                last.commit
            ));
            last.commit - 1
        };

        let mut entries = replay(&files, &deleted, commit)?;
        truncate_at_gaps(data_dir, &mut entries, &mut lost)?;

        Ok(Self {
            entries,
            commit,
            lost,
        })
    }
}

/// Applies the writes in the journal files up to `last_commit`. `deleted` maps each deleted run to the commit that
/// deleted it, and the lines of that run up to that commit are skipped.
fn replay(
    files: &[PathBuf],
    deleted: &BTreeMap<RunId, u64>,
    last_commit: u64,
) -> Result<EncodedRecords, StoreError> {
    let mut entries = EncodedRecords::new();
    for path in files {
        let run = journal::run_of(path);
        let deleted_at = run.and_then(|run| deleted.get(&run)).copied().unwrap_or(0);

        // The caller has already reported unreadable lines.
        for_readable_lines(path, &mut Vec::new(), |line| {
            if line.commit <= deleted_at || line.commit > last_commit {
                return Ok(());
            }

            let writes = [line.write];
            let encoded = EncodedWrites::encode(&writes)?;
            for change in layout::changes(&encoded, |_| Ok(Vec::new()))? {
                change.apply_to(&mut entries);
            }
            Ok(())
        })?;
    }

    Ok(entries)
}

/// Calls `read` for each readable line of a file, and reports unreadable lines in `lost`. An incomplete last line was
/// never acknowledged, so it does not count as lost.
fn for_readable_lines(
    path: &Path,
    lost: &mut Vec<String>,
    mut read: impl FnMut(JournalLine) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut is_last_unreadable = false;
    for line in journal::lines(path)? {
        is_last_unreadable = false;
        match line {
            Ok(line) => read(line)?,
            Err(error @ StoreError::Damaged { .. }) => {
                is_last_unreadable = true;
                lost.push(format!("{error}; its contents are lost"));
            }
            Err(error) => return Err(error),
        }
    }

    if is_last_unreadable && !journal::ends_with_a_line(path)? {
        lost.pop();
    }
    Ok(())
}

/// If an unfinished session is missing an event, removes all of the session's events after the gap, since they cannot
/// be replayed. The model calls that they recorded will be made again, and may be billed again.
fn truncate_at_gaps(
    data_dir: &Path,
    entries: &mut EncodedRecords,
    lost: &mut Vec<String>,
) -> Result<(), StoreError> {
    for EventGap { missing, next_key } in find_gaps(entries) {
        let next_event = decoded(data_dir, &next_key, &entries[&next_key])?;
        let Some(job) = next_event.sessions.first().map(|event| event.job) else {
            continue;
        };

        let job_key = layout::key_of_job(&job);
        let has_ended = match entries.get(&job_key) {
            Some(value) => {
                let records = decoded(data_dir, &job_key, value)?;
                records.jobs.iter().any(|record| record.state.outcome().is_some())
            }
            None => false,
        };

        if has_ended {
            lost.push(format!(
                "event {missing} of {job} is missing; the job had finished, and its result is kept"
            ));
        } else {
            lost.push(format!(
                "event {missing} of {job} is missing; the job continues from the event before it"
            ));
            remove_events_from(entries, &next_key);
        }
    }

    Ok(())
}

/// The first gap in a session's events.
struct EventGap {
    /// The sequence number of the first missing event.
    missing: u64,
    /// The key of the first event after the gap.
    next_key: Vec<u8>,
}

fn find_gaps(entries: &EncodedRecords) -> Vec<EventGap> {
    let mut gaps = Vec::new();
    let mut current_session: &[u8] = &[];
    // This is `None` once a gap was found in the current session.
    let mut expected_seq = Some(1);

    for key in entries.keys() {
        let Some((session, seq)) = layout::event_at(key) else {
            continue;
        };
        if session != current_session {
            current_session = session;
            expected_seq = Some(1);
        }

        let Some(expected) = expected_seq else { continue };
        if seq == expected {
            expected_seq = Some(seq + 1);
        } else {
            gaps.push(EventGap {
                missing: expected,
                next_key: key.clone(),
            });
            expected_seq = None;
        }
    }

    gaps
}

/// Removes the event at `first_key` and all later events of its session.
fn remove_events_from(entries: &mut EncodedRecords, first_key: &[u8]) {
    let session_of = |key| layout::event_at(key).map(|(session, _)| session);
    let session = session_of(first_key);
    let keys: Vec<Vec<u8>> = entries
        .range(first_key.to_vec()..)
        .map(|(key, _)| key)
        .take_while(|&key| session_of(key) == session)
        .cloned()
        .collect();

    for key in keys {
        entries.remove(&key);
    }
}
