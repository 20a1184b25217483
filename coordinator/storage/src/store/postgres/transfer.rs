//! Moves state between PostgreSQL and data directories: the cache of an active coordinator, and whole copies for backups.

use std::fs;
use std::io;
use std::path::Path;

use roundhouse_core::record::{StoreWrite, StoredRecords};
use roundhouse_proto::CoordinatorId;
use uuid::Uuid;

use super::connection::SqlConnection;
use super::fleet_name::Membership;
use super::{
    AUTHORITY_FILE, CREDENTIALS_FILE, LARGE_COMMIT, LARGE_COMMIT_TIMEOUT, LeaseAttempt, PostgresStore,
    STATEMENT_TIMEOUT, StoreAddress, entries,
};
use crate::blobs::{BlobError, BlobStore};
use crate::disk::{cannot, if_found};
use crate::identity::ID_FILE;
use crate::registry::USAGE_SUFFIX;
use crate::store::journal::JOURNAL_FILE;
use crate::store::layout::{self, COMMIT_KEY, SCHEMA_KEY};
use crate::store::{RecordStore, SledStore, StoreError};

impl PostgresStore {
    /// Copies the store's files into `cache`, which must be empty or missing.
    ///
    /// # Errors
    /// Fails if the server is unreachable or the directory cannot be written.
    pub fn fill_cache(&self, cache: &Path) -> Result<(), StoreError> {
        let id = format!("{}\n", CoordinatorId(Uuid::new_v4()));
        self.replace_file(ID_FILE, None, id.as_bytes())?;
        self.download_files(&mut self.pooled(), cache)
    }

    /// Copies the store into the new data directory `dir`, as an embedded store. A coordinator may be active meanwhile.
    ///
    /// # Errors
    /// Fails if the server is unreachable or the directory cannot be written.
    pub fn export(&self, dir: &Path) -> Result<(), StoreError> {
        let mut embedded = SledStore::open(dir)?;

        // The records and the registry come from one snapshot. It ends with the connection.
        let mut snapshot = SqlConnection::new(self.0.server.clone(), LARGE_COMMIT_TIMEOUT);
        snapshot.script("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
        self.check_versions(&mut snapshot)?;
        self.download_files(&mut snapshot, dir)?;
        self.export_records(&mut snapshot, &mut embedded)?;
        drop(snapshot);

        // A blob is stored before any record refers to it, so a later list has all that the records need.
        self.export_blobs(dir)
    }

    fn export_records(
        &self,
        snapshot: &mut SqlConnection,
        embedded: &mut SledStore,
    ) -> Result<(), StoreError> {
        // A restore would take the only commit of a journal for one that was never acknowledged.
        embedded.commit(&[StoreWrite::Epoch(0)])?;

        // A store without the key has the first version.
        let mut version = 1;
        let mut writes = Vec::new();
        for entry in entries(snapshot) {
            let (key, value) = entry?;
            if key == SCHEMA_KEY
                && let Ok(bytes) = value.as_slice().try_into()
            {
                version = u32::from_be_bytes(bytes);
            }

            let write = write_of(&key, &value).map_err(|why| self.damaged(&why))?;
            writes.extend(write);
            if writes.len() >= LARGE_COMMIT {
                embedded.commit(&std::mem::take(&mut writes))?;
            }
        }

        // The copy keeps the store's version, so that a backup from before an upgrade still leads back.
        writes.push(StoreWrite::Schema(version));
        embedded.commit(&writes)?;
        Ok(())
    }

    /// Downloads every intact blob into `dir`, by opening it through a cache there.
    fn export_blobs(&self, dir: &Path) -> Result<(), StoreError> {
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
    /// files stay in `dir`, which then belongs to `address`. The store gets the name `fleet`. After a failure, it is
    /// still unused.
    ///
    /// # Errors
    /// Fails if the store has been used, the server is unreachable, or the directory cannot be read.
    pub fn import(&self, dir: &Path, address: &StoreAddress, fleet: Option<&str>) -> Result<(), StoreError> {
        let already_used = || {
            let detail = "a coordinator has used this store already; restore into a new database";
            self.0.server.refusal(detail)
        };

        self.prepare()?;
        if self.is_used()? {
            return Err(already_used());
        }
        self.check_fleet(fleet, Membership::Newcomer)?;

        // The lease keeps a coordinator from starting before the import is complete.
        let LeaseAttempt::Taken(_lease) = self.try_lease("`coordinator restore`")? else {
            return Err(already_used());
        };

        let embedded = SledStore::open(dir)?;
        let blobs = BlobStore::open(dir)
            .and_then(|blobs| blobs.files())
            .map_err(cannot("list the blobs in", dir))?;
        self.upload(blobs.iter().map(|blob| (blob.digest, &*blob.path)))?;

        let mut transaction = SqlConnection::new(self.0.server.clone(), STATEMENT_TIMEOUT);
        transaction.script("BEGIN; DELETE FROM roundhouse_files WHERE name NOT LIKE 'store/%'")?;
        let first_commit =
            "UPDATE roundhouse_store SET last_commit = 1 WHERE holder = $1 AND last_commit = 0 RETURNING 1";
        if transaction.query(first_commit, &[&self.holder()])?.is_empty() {
            return Err(already_used());
        }

        for (name, content) in shared_files(dir).map_err(cannot("read", dir))? {
            transaction.query("INSERT INTO roundhouse_files VALUES ($1, $2)", &[&name, &content])?;
        }
        import_records(&embedded, &mut transaction)?;
        transaction.script("COMMIT")?;

        let _lock = embedded.into_lock();
        address.write(dir)?;
        remove_embedded_store(dir)
    }
}

/// Inserts all entries of an embedded store except for its commit number, in pages of [`LARGE_COMMIT`] entries.
fn import_records(embedded: &SledStore, transaction: &mut SqlConnection) -> Result<(), StoreError> {
    let sql = "INSERT INTO roundhouse_records SELECT * FROM unnest($1::bytea[], $2::bytea[])";
    let mut records = embedded
        .entries()
        .filter(|entry| !matches!(entry, Ok((key, _)) if *key == COMMIT_KEY));

    loop {
        let mut keys = Vec::new();
        let mut values = Vec::new();
        for entry in records.by_ref().take(LARGE_COMMIT) {
            let (key, value) = entry?;
            keys.push(key.to_vec());
            values.push(value.to_vec());
        }
        if keys.is_empty() {
            return Ok(());
        }

        transaction.query(sql, &[&keys, &values])?;
    }
}

fn remove_embedded_store(dir: &Path) -> Result<(), StoreError> {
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

/// Returns the write that stores an entry.
fn write_of(key: &[u8], value: &[u8]) -> Result<Option<StoreWrite>, String> {
    // The entry ends up in at most one field of `decoded`.
    let mut decoded = StoredRecords::default();
    layout::read_entry(&mut decoded, key, value)?;
    if decoded.epoch > 0 {
        return Ok(Some(StoreWrite::Epoch(decoded.epoch)));
    }

    let write = decoded
        .runs
        .pop()
        .map(StoreWrite::Run)
        .or(decoded.jobs.pop().map(StoreWrite::Job))
        .or(decoded.sessions.pop().map(StoreWrite::Session))
        .or(decoded.pending.pop().map(StoreWrite::Pending))
        .or(decoded.draining.pop().map(StoreWrite::Draining));
    Ok(write)
}

/// Reads the files of a data directory that belong in a shared store.
fn shared_files(dir: &Path) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut names = Vec::from([ID_FILE, CREDENTIALS_FILE, AUTHORITY_FILE].map(str::to_owned));
    for entry in if_found(fs::read_dir(dir.join("runs")))?.into_iter().flatten() {
        let name = format!("runs/{}", entry?.file_name().to_string_lossy());
        if name.ends_with(".json") || name.ends_with(USAGE_SUFFIX) {
            names.push(name);
        }
    }

    let mut files = Vec::new();
    for name in names {
        if let Some(content) = if_found(fs::read(dir.join(&name)))? {
            files.push((name, content));
        }
    }

    Ok(files)
}
