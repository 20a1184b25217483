//! The coordinator's on-disk store, which consists of a sled database and the journal.
//!
//! A commit syncs the journal lines, applies one sled batch that includes the commit number, and calls `flush`. It then
//! syncs sled's file explicitly, because `flush` does not sync it. All records are in one tree, since a batch is atomic
//! only within a tree.
//!
//! The samples of a deleted run are removed after the batch, because sled keeps a copy of a page in memory for each key
//! of a batch. If that is interrupted, the next opening of the store completes it.
//!
//! After a failed write, sled rejects all later writes, so the store returns [`StoreError::Closed`] until it is
//! reopened.

use std::fs::{self, File};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use roundhouse_core::record::{StoreWrite, StoredRecords};
use roundhouse_proto::RunId;
use sled::IVec;
use tracing::warn;

use super::journal::{EventJournal, deletions};
use super::layout::{self, COMMIT_KEY, SCHEMA, SCHEMA_KEY};
use super::lock::{DataDirLock, LOCK_PAUSE};
use super::postgres::StoreAddress;
use super::replace::{self, OldDatabase, bytes_of};
use super::texts::EncodedWrites;
use super::{RecordReader, RecordStore, StoreError, decode};
use crate::disk::{DiskError, cannot, if_found, sync_dir};
use crate::failpoint;

/// The size of sled's page cache, in bytes. It can be small, because the store is rarely read. sled
/// takes several times this much memory.
const CACHE_BYTES: u64 = 8 * 1024 * 1024;
/// How often sled's background thread syncs and collects garbage, in milliseconds. Commits do not wait for that thread.
const FLUSH_EVERY_MS: u64 = 500;

/// How long to wait for sled to release its file lock after this process closes a store.
pub(super) const CLOSING_WAIT_MAX: Duration = Duration::from_secs(5);

type SledEntry = sled::Result<(IVec, IVec)>;

/// A store in a data directory. Only one process can have it open at a time.
#[derive(Debug)]
pub struct SledStore {
    // Fields are dropped in declaration order, so the lock is released last.
    db: Arc<sled::Db>,
    /// A handle to sled's data file, used for syncing.
    db_file: File,
    db_dir: PathBuf,
    journal: EventJournal,
    commit: u64,
    /// Whether a commit has recorded this release's version. A new database has it too, but its journal does not.
    has_stored_version: bool,
    failed: bool,
    data_dir: PathBuf,
    lock: DataDirLock,
}

/// The parts of a [`SledStore`] that can fail to open.
struct OpenedParts {
    db: sled::Db,
    db_file: File,
    journal: EventJournal,
    commit: u64,
    has_stored_version: bool,
}

/// The disk usage of a database before and after compaction, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionSizes {
    /// The size before compaction.
    pub before_bytes: u64,
    /// The size after compaction.
    pub after_bytes: u64,
}

impl SledStore {
    /// Opens or creates the store in `data_dir` (mode 0700). Truncates journal lines that were never acknowledged.
    ///
    /// # Errors
    /// Fails if the directory is in use or not writable. Also fails if the store is damaged, is behind its journal, or
    /// was written by a newer release.
    pub fn open(data_dir: &Path) -> Result<Self, StoreError> {
        StoreAddress::refuse_shared(data_dir)?;

        // Acquire the data directory's lock first, because the directory is cleaned up before sled takes its own lock.
        let lock = DataDirLock::take(data_dir)?;
        Self::open_locked(data_dir, lock).map_err(|(error, _)| error)
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Reopens the store after an error. Unlike [`Self::open`], this never creates a new store.
    ///
    /// # Errors
    /// Fails like [`Self::open`], or if the directory has disappeared.
    pub fn reopen(data_dir: &Path) -> Result<Self, StoreError> {
        if !data_dir.join("lock").exists() {
            return Err(StoreError::Gone {
                dir: data_dir.to_owned(),
            });
        }

        Self::open(data_dir)
    }

    /// Like [`Self::open`], for a caller that already holds the lock. On error, the lock is returned to the caller.
    pub(super) fn open_locked(data_dir: &Path, lock: DataDirLock) -> Result<Self, (StoreError, DataDirLock)> {
        match Self::open_parts(data_dir) {
            Ok(parts) => Ok(Self {
                db: Arc::new(parts.db),
                db_file: parts.db_file,
                db_dir: replace::db_dir(data_dir),
                journal: parts.journal,
                commit: parts.commit,
                has_stored_version: parts.has_stored_version,
                failed: false,
                data_dir: data_dir.to_owned(),
                lock,
            }),
            Err(error) => Err((error, lock)),
        }
    }

    fn open_parts(data_dir: &Path) -> Result<OpenedParts, StoreError> {
        replace::finish(data_dir).map_err(cannot("clear", data_dir))?;
        let db_dir = replace::db_dir(data_dir);
        remove_unfinished_snapshots(&db_dir).map_err(cannot("clear", &db_dir))?;

        let db = open_db(&db_dir)?;
        let db_path = db_dir.join("db");
        let db_file = File::open(&db_path).map_err(cannot("open", &db_path))?;
        let commit = check_schema(&db, &db_dir)?;
        for (run, deleted_at) in deletions(data_dir, commit)? {
            // Only the last commit can be incomplete, and a later one may have reused the id.
            if deleted_at == commit {
                remove_samples(&db, &db_dir, run)?;
            }
        }

        catch_sled_panic(&db_dir, || db.flush())?;
        db_file.sync_all().map_err(cannot("sync", &db_path))?;
        for dir in [&*db_dir, data_dir] {
            sync_dir(dir).map_err(cannot("sync", dir))?;
        }

        let journal = EventJournal::open(data_dir, &db_dir, commit)?;
        let version = catch_sled_panic(&db_dir, || db.get(SCHEMA_KEY))?;
        let is_current = version.is_some_and(|version| version == SCHEMA.to_be_bytes());
        Ok(OpenedParts {
            db,
            db_file,
            journal,
            commit,
            has_stored_version: commit > 0 && is_current,
        })
    }

    /// Closes the store and keeps the lock.
    pub(super) fn into_lock(self) -> DataDirLock {
        self.lock
    }

    /// Records this process's address in the lock file, so that other processes can show it in error messages.
    pub fn announce(&self, address: &str) {
        self.lock.announce(address);
    }

    /// Disk usage of the database, in bytes.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn bytes(&self) -> io::Result<u64> {
        bytes_of(&self.db_dir)
    }

    /// Rewrites the database to reclaim free space, then closes it. sled never shrinks its file by itself.
    ///
    /// # Errors
    /// Fails if the database cannot be read or an I/O error occurs. The old database is preserved.
    pub fn compact(self) -> Result<CompactionSizes, StoreError> {
        let size = || self.bytes().map_err(cannot("measure", &self.db_dir));
        let before_bytes = size()?;
        replace::replace(&self.data_dir, self.entries(), OldDatabase::Removed)?;
        let after_bytes = size()?;

        Ok(CompactionSizes {
            before_bytes,
            after_bytes,
        })
    }

    /// Returns all raw entries in key order.
    pub(super) fn entries(&self) -> impl Iterator<Item = Result<(IVec, IVec), StoreError>> + '_ {
        guarded(self.db.iter(), &self.db_dir)
    }

    /// Returns a reader, which works until this store is closed. It does not keep the store from being reopened.
    pub fn reader(&self) -> RecordReader {
        let db = Arc::downgrade(&self.db);
        let dir = self.db_dir.clone();

        RecordReader(Arc::new(move |keys| {
            let db = db.upgrade().ok_or(StoreError::Closed)?;

            // sled trims a shard of its cache only at every 64th access, and a scan accesses each page once. Without
            // the lookups, the cache would grow to many times its capacity.
            let entries = db.range(keys).map(|entry| {
                let (key, value) = entry?;
                db.contains_key(&key)?;
                Ok((key, value))
            });
            read(entries, &dir)
        }))
    }

    /// Returns the keys that start with `prefix`, except for those that [`remove_samples`] removes.
    fn keys_outside_samples(&self, prefix: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
        if layout::is_of_sample(prefix) {
            return Ok(Vec::new());
        }

        catch_sled_panic(&self.db_dir, || {
            let keys = self.db.scan_prefix(prefix).keys();
            keys.map(|key| key.map(|key| key.to_vec())).collect()
        })
    }

    fn commit_changes(
        &mut self,
        commit: u64,
        writes: &EncodedWrites<'_>,
        batch: sled::Batch,
    ) -> Result<(), StoreError> {
        self.journal.append(commit, writes)?;

        failpoint::reach("sled.batch");
        catch_sled_panic(&self.db_dir, || self.db.apply_batch(batch))?;
        self.sync()?;

        for (write, _) in writes.iter() {
            if let StoreWrite::Deleted(run) = write {
                remove_samples(&self.db, &self.db_dir, *run)?;
                self.sync()?;
            }
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        failpoint::reach("sled.flush");
        catch_sled_panic(&self.db_dir, || self.db.flush())?;

        failpoint::reach("sled.sync");
        let synced = self.db_file.sync_data();
        Ok(synced.map_err(cannot("sync", &self.db_dir.join("db")))?)
    }
}

impl RecordStore for SledStore {
    fn load(&mut self) -> Result<StoredRecords, StoreError> {
        read(self.db.iter(), &self.db_dir)
    }

    fn commit(&mut self, writes: &[StoreWrite]) -> Result<u64, StoreError> {
        if self.failed {
            return Err(StoreError::Closed);
        }

        let writes = &*layout::with_version(writes, self.has_stored_version);

        let commit = self.commit + 1;
        let mut batch = sled::Batch::default();
        let texts = EncodedWrites::encode(writes)?;
        for change in layout::changes(&texts, |prefix| self.keys_outside_samples(prefix))? {
            match change.value {
                Some(value) => batch.insert(change.key, value),
                None => batch.remove(change.key),
            }
        }
        batch.insert(COMMIT_KEY, &commit.to_be_bytes());

        // The flag is cleared only on success, so an error in between leaves the store closed.
        self.failed = true;
        self.commit_changes(commit, &texts, batch)?;
        // Check explicitly, because writes to open files succeed even if the data directory has been removed.
        if !self.lock.is_in_place() {
            let dir = self.data_dir.clone();
            return Err(StoreError::Gone { dir });
        }
        self.failed = false;
        self.commit = commit;
        self.has_stored_version = true;

        for write in writes {
            if let StoreWrite::Deleted(run) = write {
                self.journal.forget(*run);
            }
        }

        Ok(commit)
    }
}

/// Removes the jobs and sessions of a run, one at a time.
fn remove_samples(db: &sled::Db, dir: &Path, run: RunId) -> Result<(), StoreError> {
    catch_sled_panic(dir, || {
        for range in layout::samples_of(run) {
            for key in db.range(range).keys() {
                db.remove(key?)?;
            }
        }
        Ok(())
    })
}

fn guarded(
    mut entries: impl Iterator<Item = SledEntry>,
    dir: &Path,
) -> impl Iterator<Item = Result<(IVec, IVec), StoreError>> {
    std::iter::from_fn(move || catch_sled_panic(dir, || entries.next().transpose()).transpose())
}

fn read(entries: impl Iterator<Item = SledEntry>, dir: &Path) -> Result<StoredRecords, StoreError> {
    decode::read(guarded(entries, dir), |detail| StoreError::Damaged {
        path: dir.to_owned(),
        detail,
    })
}

/// Returns the sled configuration used for every database.
pub(super) fn config(db_dir: &Path) -> sled::Config {
    sled::Config::new()
        .path(db_dir)
        .cache_capacity(CACHE_BYTES)
        .flush_every_ms(Some(FLUSH_EVERY_MS))
}

/// Opens sled, retrying while its file is locked. After this process closes a store, a sled thread that is still
/// writing may hold the file lock a little longer. No other process can hold it, because we hold the directory lock.
fn open_db(db_dir: &Path) -> Result<sled::Db, StoreError> {
    let config = config(db_dir);
    let give_up_at = Instant::now() + CLOSING_WAIT_MAX;
    loop {
        match catch_sled_panic(db_dir, || config.open()) {
            Err(StoreError::Io(DiskError { source, .. }))
                if source.to_string().contains("could not acquire lock") && Instant::now() < give_up_at =>
            {
                thread::park_timeout(LOCK_PAUSE);
            }
            // Opening the database depends only on the existing data, so a failure means that the data is damaged.
            Err(StoreError::Database { path, detail }) => return Err(StoreError::Damaged { path, detail }),
            result => return result,
        }
    }
}

/// Removes incomplete snapshots. sled does not need them, and fails to open a directory that contains one.
fn remove_unfinished_snapshots(db_dir: &Path) -> io::Result<()> {
    for entry in if_found(fs::read_dir(db_dir))?.into_iter().flatten() {
        let entry = entry?;
        let is_unfinished_snapshot = entry
            .file_name()
            .to_str()
            .is_some_and(|name| name.starts_with("snap.") && name.ends_with(".generating"));
        if is_unfinished_snapshot {
            fs::remove_file(entry.path())?;
            warn!(path = %entry.path().display(), "removed an unfinished snapshot");
        }
    }

    Ok(())
}

/// Initializes a new store or validates an existing store's schema version. Returns the last commit number.
fn check_schema(db: &sled::Db, db_dir: &Path) -> Result<u64, StoreError> {
    let damaged = |detail: &str| StoreError::Damaged {
        path: db_dir.to_owned(),
        detail: detail.to_owned(),
    };
    let value = |key| catch_sled_panic(db_dir, || db.get(key));

    let Some(schema) = value(SCHEMA_KEY)? else {
        if catch_sled_panic(db_dir, || Ok(!db.is_empty()))? {
            return Err(damaged("its version is missing"));
        }
        catch_sled_panic(db_dir, || db.insert(SCHEMA_KEY, &SCHEMA.to_be_bytes()))?;
        return Ok(0);
    };

    let version = schema
        .as_ref()
        .try_into()
        .map(u32::from_be_bytes)
        .map_err(|_| damaged("its version cannot be read"))?;
    if version > SCHEMA {
        return Err(StoreError::Newer {
            path: db_dir.to_owned(),
            found: version,
            known: SCHEMA,
        });
    }

    match value(COMMIT_KEY)? {
        None => Ok(0),
        Some(commit) => commit
            .as_ref()
            .try_into()
            .map(u64::from_be_bytes)
            .map_err(|_| damaged("the number of its last commit cannot be read")),
    }
}

/// Calls sled and converts panics into errors. sled panics on some damaged files and on a full disk.
pub(super) fn catch_sled_panic<T>(
    db_dir: &Path,
    call: impl FnOnce() -> sled::Result<T>,
) -> Result<T, StoreError> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(result) => result.map_err(|error| classify_sled_error(db_dir, error)),
        Err(panic) => {
            let detail = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or_else(|| panic.downcast_ref::<&str>().copied())
                .unwrap_or("it panicked");
            warn!(path = %db_dir.display(), detail, "the database panicked");

            Err(StoreError::Database {
                path: db_dir.to_owned(),
                detail: detail.to_owned(),
            })
        }
    }
}

fn classify_sled_error(db_dir: &Path, error: sled::Error) -> StoreError {
    let path = db_dir.to_owned();
    match error {
        sled::Error::Io(source) => cannot("use the database in", &path)(source).into(),
        sled::Error::Corruption { at, .. } => {
            let detail = match at {
                Some(at) => format!("cannot read {at:?}"),
                None => "it cannot be read".to_owned(),
            };
            StoreError::Damaged { path, detail }
        }
        sled::Error::Unsupported(detail) => StoreError::Damaged { path, detail },
        sled::Error::CollectionNotFound(_) | sled::Error::ReportableBug(_) => StoreError::Database {
            path,
            detail: error.to_string(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::tests::conformance::job;

    #[test]
    fn opening_completes_an_interrupted_deletion() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let mut store = SledStore::open(dir.path())?;
        store.commit(&[job(1)])?;
        let job_id = store.load()?.jobs[0].job;
        let key = layout::key_of_job(&job_id);
        let value = store.db.get(&key)?.ok_or("the job is not stored")?;

        // A crash after the batch leaves the job behind.
        store.commit(&[StoreWrite::Deleted(job_id.run)])?;
        store.db.insert(key, value)?;
        store.db.flush()?;
        drop(store);

        let mut store = SledStore::open(dir.path())?;
        assert_eq!(store.load()?.jobs, []);

        // A new run with the same id keeps its jobs.
        store.commit(&[job(2)])?;
        drop(store);
        assert_eq!(SledStore::open(dir.path())?.load()?.jobs.len(), 1);
        Ok(())
    }
}
