//! Moves state between PostgreSQL and data directories: the cache of an active coordinator, and whole copies for backups.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use roundhouse_core::record::{StoreWrite, StoredRecords};
use roundhouse_proto::CoordinatorId;
use uuid::Uuid;

use super::{
    AUTHORITY_FILE, CREDENTIALS_FILE, LARGE_COMMIT, LeaseAttempt, PostgresStore, StoreAddress, entries,
};
use crate::blobs::{BlobError, BlobStore};
use crate::disk::{cannot, create_private_dir, if_found};
use crate::identity::ID_FILE;
use crate::store::journal::JOURNAL_FILE;
use crate::store::layout::{self, COMMIT_KEY, SCHEMA_KEY};
use crate::store::lock::DataDirLock;
use crate::store::{RecordStore, SledStore, StoreError};

/// The subdirectory of a data directory that caches blobs and files.
const CACHE_DIR: &str = "cache";

/// The locked data directory of a coordinator whose state is in PostgreSQL.
#[derive(Debug)]
pub struct SharedDataDir {
    path: PathBuf,
    _lock: DataDirLock,
}

impl SharedDataDir {
    /// Creates the directory if necessary, and locks it.
    ///
    /// # Errors
    /// Fails if the directory is in use, cannot be written, or has an embedded store.
    pub fn lock(path: &Path) -> Result<Self, StoreError> {
        let (lock, path) = (DataDirLock::take(path)?, path.to_owned());
        match path.join(JOURNAL_FILE).exists() {
            true => Err(StoreError::Embedded { dir: path }),
            false => Ok(Self { path, _lock: lock }),
        }
    }

    /// Records which store the directory belongs to.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn link_to(&self, address: &StoreAddress) -> Result<(), StoreError> {
        address.write(&self.path)
    }

    /// Replaces the cache by the store's files, and returns its path. No earlier content is kept, because a cached blob
    /// counts as stored, and the store may have been restored or replaced in the meantime.
    ///
    /// # Errors
    /// Fails if the server is unreachable or the directory cannot be written.
    pub fn fill_cache(&self, store: &PostgresStore) -> Result<PathBuf, StoreError> {
        let cache = self.path.join(CACHE_DIR);
        if cache.exists() {
            // Removing a large cache would delay the takeover, so it is only moved here.
            let old = self.path.join(format!("{CACHE_DIR}.old"));
            create_private_dir(&old).map_err(cannot("make", &old))?;
            fs::rename(&cache, old.join(Uuid::new_v4().to_string())).map_err(cannot("move", &cache))?;
            let _ = std::thread::Builder::new().spawn(move || fs::remove_dir_all(old));
        }
        store.replace_file(
            ID_FILE,
            None,
            format!("{}\n", CoordinatorId(Uuid::new_v4())).as_bytes(),
        )?;
        store.download_files(&mut store.pooled(), &cache)?;
        Ok(cache)
    }
}

impl PostgresStore {
    /// Copies the store into the new data directory `dir`, as an embedded store. A coordinator may be active meanwhile.
    ///
    /// # Errors
    /// Fails if the server is unreachable or the directory cannot be written.
    pub fn export(&self, dir: &Path) -> Result<(), StoreError> {
        let mut embedded = SledStore::open(dir)?;
        // The records and the registry come from one snapshot. It ends with the connection.
        let mut snapshot = super::SqlConnection::new(self.0.server.clone(), super::LARGE_COMMIT_TIMEOUT);
        snapshot.script("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
        self.check_versions(&mut snapshot)?;
        self.download_files(&mut snapshot, dir)?;
        // A restore would take the only commit of a journal for one that was never acknowledged.
        embedded.commit(&[StoreWrite::Epoch(0)])?;
        let mut writes = Vec::new();
        for entry in entries(&mut snapshot) {
            let (key, value) = entry?;
            writes.extend(write_of(&key, &value).map_err(|why| self.damaged(&why))?);
            if writes.len() >= LARGE_COMMIT {
                embedded.commit(&std::mem::take(&mut writes))?;
            }
        }
        if !writes.is_empty() {
            embedded.commit(&writes)?;
        }
        drop(snapshot);
        // A blob is stored before any record refers to it, so a later list has all that the records need.
        let blobs = BlobStore::open_cache(dir, self.clone()).map_err(cannot("open the blobs in", dir))?;
        for digest in self.digests()? {
            match blobs.reader(&digest, 0) {
                Ok(_) => {}
                Err(error @ (BlobError::Missing { .. } | BlobError::Damaged { .. })) => {
                    tracing::error!(%error, "the backup lacks a damaged blob");
                }
                Err(error) => return Err(cannot("copy the blobs to", dir)(io::Error::from(error)).into()),
            }
        }
        Ok(())
    }

    /// Moves the embedded store in `dir` into this store, which must be unused. Only the private keys and the access
    /// files stay in `dir`, which then belongs to `address`. After a failure, this store is still unused.
    ///
    /// # Errors
    /// Fails if the store has been used, the server is unreachable, or the directory cannot be read.
    pub fn import(&self, dir: &Path, address: &StoreAddress) -> Result<(), StoreError> {
        let used = || {
            self.0
                .server
                .refusal("a coordinator has used this store already; restore into a new database")
        };
        self.prepare()?;
        if self
            .pooled()
            .query_one("SELECT last_commit > 0 FROM roundhouse_store", &[])?
            .get(0)
        {
            return Err(used());
        }
        // The lease keeps a coordinator from starting before the import is complete.
        let LeaseAttempt::Taken(_lease) = self.try_lease("`coordinator restore`")? else {
            return Err(used());
        };
        let embedded = SledStore::open(dir)?;
        let blobs = BlobStore::open(dir)
            .and_then(|blobs| blobs.files())
            .map_err(cannot("list the blobs in", dir))?;
        self.upload(blobs.iter().map(|blob| (blob.digest, &*blob.path)))?;

        let mut transaction = super::SqlConnection::new(self.0.server.clone(), super::STATEMENT_TIMEOUT);
        transaction.script("BEGIN; DELETE FROM roundhouse_files")?;
        let first =
            "UPDATE roundhouse_store SET last_commit = 1 WHERE holder = $1 AND last_commit = 0 RETURNING 1";
        if transaction.query(first, &[&self.holder()])?.is_empty() {
            return Err(used());
        }
        for (name, content) in shared_files(dir).map_err(cannot("read", dir))? {
            transaction.query("INSERT INTO roundhouse_files VALUES ($1, $2)", &[&name, &content])?;
        }
        let mut records = embedded
            .entries()
            .filter(|entry| !entry.as_ref().is_ok_and(|(key, _)| *key == COMMIT_KEY));
        loop {
            let page = records
                .by_ref()
                .take(LARGE_COMMIT)
                .map(|entry| entry.map(|(key, value)| (key.to_vec(), value.to_vec())));
            let (keys, values): (Vec<_>, Vec<_>) = page.collect::<Result<_, _>>()?;
            if keys.is_empty() {
                break;
            }
            let sql = "INSERT INTO roundhouse_records SELECT * FROM unnest($1::bytea[], $2::bytea[])";
            transaction.query(sql, &[&keys, &values])?;
        }
        transaction.script("COMMIT")?;

        drop(records);
        let _lock = embedded.into_lock();
        address.write(dir)?;
        for name in [JOURNAL_FILE, ID_FILE, "db", "runs", "blobs"] {
            let path = dir.join(name);
            let removed = if path.is_dir() {
                fs::remove_dir_all(&path)
            } else {
                fs::remove_file(&path)
            };
            if_found(removed).map_err(cannot("remove", &path))?;
        }
        Ok(())
    }
}

/// Returns the write that stores an entry.
fn write_of(key: &[u8], value: &[u8]) -> Result<Option<StoreWrite>, String> {
    if let (SCHEMA_KEY, Ok(version)) = (key, value.try_into()) {
        return Ok(Some(StoreWrite::Schema(u32::from_be_bytes(version))));
    }
    let mut found = StoredRecords::default();
    layout::read_entry(&mut found, key, value)?;
    let write = (found.epoch > 0).then_some(StoreWrite::Epoch(found.epoch));
    Ok(write
        .or(found.runs.pop().map(StoreWrite::Run))
        .or(found.jobs.pop().map(StoreWrite::Job))
        .or(found.sessions.pop().map(StoreWrite::Session))
        .or(found.pending.pop().map(StoreWrite::Pending))
        .or(found.draining.pop().map(StoreWrite::Draining)))
}

/// Reads the files of a data directory that belong in a shared store.
fn shared_files(dir: &Path) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut names = Vec::from([ID_FILE, CREDENTIALS_FILE, AUTHORITY_FILE].map(str::to_owned));
    for entry in if_found(fs::read_dir(dir.join("runs")))?.into_iter().flatten() {
        let name = format!("runs/{}", entry?.file_name().to_string_lossy());
        names.extend(name.ends_with(".json").then_some(name));
    }
    let read = |name: String| {
        if_found(fs::read(dir.join(&name)))
            .transpose()
            .map(|content| Ok((name, content?)))
    };
    names.into_iter().filter_map(read).collect()
}
