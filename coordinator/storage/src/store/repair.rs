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
use super::layout::{self, COMMIT_KEY, SCHEMA_FIRST, SCHEMA_KEY};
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
    let missing = !db_dir(data_dir).exists();
    let (why, _lock) = match open_verified(data_dir, lock) {
        Ok(store) => {
            return match difference(data_dir, &store, JournalContents::of(data_dir)?.entries)? {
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
    } = JournalContents::of(data_dir)?;
    let schema = entries.entry(SCHEMA_KEY.to_vec());
    schema.or_insert(SCHEMA_FIRST.to_be_bytes().to_vec());
    entries.insert(COMMIT_KEY.to_vec(), commit.to_be_bytes().to_vec());
    let name = damaged_name(data_dir);
    let kept = data_dir.join(&name);
    replace(data_dir, entries.into_iter().map(Ok), OldDatabase::KeptAs(&name))?;
    if missing {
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
    let is_sound = store.entries().try_for_each(|entry| {
        let (key, value) = entry?;
        decoded(&db, &key, &value).map(drop)
    });
    match is_sound {
        Ok(()) => Ok(store),
        Err(error) => Err((error, store.into_lock())),
    }
}

/// Encoded records by key, in the form in which a store holds them.
type EncodedRecords = BTreeMap<Vec<u8>, Vec<u8>>;

/// Returns a user-facing description of the first difference between the store and the journal.
fn difference(
    data_dir: &Path,
    store: &SledStore,
    mut journal: EncodedRecords,
) -> Result<Option<String>, StoreError> {
    let mut counts: BTreeMap<&'static str, (usize, usize)> = BTreeMap::new();
    for what in journal.keys().filter_map(|key| layout::records_at(key)) {
        counts.entry(what).or_default().1 += 1;
    }
    let mut differs = None;
    for entry in store.entries() {
        let (key, value) = entry?;
        let Some(what) = layout::records_at(&key) else {
            continue;
        };
        counts.entry(what).or_default().0 += 1;
        let is_same = match journal.remove(&*key) {
            // An earlier release may have encoded the same record differently.
            Some(journaled) => {
                journaled == *value
                    || decoded(data_dir, &key, &journaled)? == decoded(data_dir, &key, &value)?
            }
            None => false,
        };
        if !is_same {
            differs.get_or_insert(what);
        }
    }
    let left_over = journal.keys().find_map(|key| layout::records_at(key));
    Ok(differs.or(left_over).map(|what| {
        let (a, b) = counts.get(what).copied().unwrap_or_default();
        format!("the database has {a} {what}, the files have {b}, and they differ")
    }))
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
    fn of(data_dir: &Path) -> Result<Self, StoreError> {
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
        let mut entries = EncodedRecords::new();
        for path in &files {
            let run = journal::run_of(path);
            let from = run.and_then(|run| deleted.get(&run)).copied().unwrap_or(0);
            // The first pass has already reported unreadable lines.
            for_readable_lines(path, &mut Vec::new(), |line| {
                // The first condition also skips the lines of deleted runs.
                if line.commit <= from || line.commit > commit {
                    return Ok(());
                }
                for change in layout::changes(&EncodedWrites::of(&[line.write])?, |_| Ok(Vec::new()))? {
                    match change.value {
                        Some(value) => entries.insert(change.key, value),
                        None => entries.remove(&change.key),
                    };
                }
                Ok(())
            })?;
        }
        truncate_at_gaps(data_dir, &mut entries, &mut lost)?;
        Ok(Self {
            entries,
            commit,
            lost,
        })
    }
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
    // The key of the first event after each gap, paired with the missing sequence number.
    let mut after: Vec<(Vec<u8>, u64)> = Vec::new();
    let (mut session, mut next): (&[u8], _) = (&[], Some(1));
    for key in entries.keys() {
        let Some((of, seq)) = layout::event_at(key) else {
            continue;
        };
        if of != session {
            (session, next) = (of, Some(1));
        }
        next = match next {
            Some(expected) if expected == seq => Some(seq + 1),
            Some(missing) => {
                after.push((key.clone(), missing));
                None
            }
            // A gap was already found in this session.
            None => None,
        };
    }
    for (first, missing) in after {
        let found = decoded(data_dir, &first, &entries[&first])?;
        let Some(job) = found.sessions.first().map(|event| event.job) else {
            continue;
        };
        let key = layout::key_of_job(&job);
        let record = entries
            .get(&key)
            .map(|value| decoded(data_dir, &key, value))
            .transpose()?;
        let has_ended =
            record.is_some_and(|found| found.jobs.iter().any(|job| job.state.outcome().is_some()));
        if has_ended {
            lost.push(format!(
                "event {missing} of {job} is missing; the job had finished, and its result is kept"
            ));
            continue;
        }
        lost.push(format!(
            "event {missing} of {job} is missing; the job continues from the event before it"
        ));
        let of = layout::event_at(&first).map(|(of, _)| of);
        let behind = entries.range(first.clone()..).map(|(key, _)| key);
        let behind = behind.take_while(|key| layout::event_at(key).map(|(of, _)| of) == of);
        for key in behind.cloned().collect::<Vec<_>>() {
            entries.remove(&key);
        }
    }
    Ok(())
}
