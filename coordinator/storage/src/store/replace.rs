//! Replaces a database by writing the new one next to the old one, syncing it and renaming it into place.
//!
//! After a crash, the old database is still in place, unless the crash happened between moving the old one aside and
//! renaming the new one. In that case, only the complete new database remains, under its temporary name, and the next
//! startup finishes the rename. The caller must hold the data directory's lock.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use tracing::warn;

use super::StoreError;
use super::lock::LOCK_PAUSE;
use super::sled_store::{CLOSING_WAIT_MAX, catch_sled_panic, config};
use crate::disk::{cannot, if_found, sync_dir};
use crate::failpoint;

/// Name of the database in a data directory.
pub(super) const DB: &str = "db";
/// The temporary name of a new database. A database with this name is known to be complete only if [`DB`] does not
/// exist.
const FRESH: &str = "db.fresh";
/// Name of an old database that is about to be removed.
const OLD: &str = "db.old";
/// Entries per batch.
const BATCH_ENTRIES: usize = 4_096;

/// What to do with the old database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OldDatabase<'a> {
    /// Removes the old database.
    Removed,
    /// Keeps the old database under this name.
    KeptAs(&'a str),
}

/// Completes a replacement that a crash interrupted.
pub(super) fn finish(data_dir: &Path) -> io::Result<()> {
    let db = data_dir.join(DB);
    let fresh = data_dir.join(FRESH);
    if !db.exists() && fresh.exists() {
        warn!(path = %db.display(), "completing an interrupted replacement of the database");
        fs::rename(&fresh, &db)?;
        sync_dir(data_dir)?;
    }

    for left_over in [fresh, data_dir.join(OLD)] {
        if left_over.exists() {
            warn!(path = %left_over.display(), "removed what is left of a database");
            fs::remove_dir_all(&left_over)?;
        }
    }

    Ok(())
}

/// Durably replaces the database in `data_dir`, or creates it if there is none.
pub(super) fn replace<K: Into<sled::IVec>, V: Into<sled::IVec>>(
    data_dir: &Path,
    entries: impl Iterator<Item = Result<(K, V), StoreError>>,
    old: OldDatabase<'_>,
) -> Result<(), StoreError> {
    let db = data_dir.join(DB);
    let fresh = data_dir.join(FRESH);
    if let Err(error) = fill(&fresh, entries) {
        // If this fails, the directory is removed on the next startup.
        let _ = fs::remove_dir_all(&fresh);
        return Err(error);
    }

    let set_aside = match old {
        OldDatabase::Removed => data_dir.join(OLD),
        OldDatabase::KeptAs(name) => data_dir.join(name),
    };
    sync_dir(data_dir).map_err(cannot("sync", data_dir))?;
    failpoint::reach("replace.aside");
    if_found(fs::rename(&db, &set_aside)).map_err(cannot("rename", &db))?;

    failpoint::reach("replace.rename");
    fs::rename(&fresh, &db).map_err(cannot("rename", &fresh))?;
    sync_dir(data_dir).map_err(cannot("sync", data_dir))?;

    failpoint::reach("replace.remove");
    if old == OldDatabase::Removed && set_aside.exists() {
        fs::remove_dir_all(&set_aside).map_err(cannot("remove", &set_aside))?;
    }

    Ok(())
}

/// Creates a database with these entries and syncs it. The parent directory is not synced.
fn fill<K: Into<sled::IVec>, V: Into<sled::IVec>>(
    dir: &Path,
    mut entries: impl Iterator<Item = Result<(K, V), StoreError>>,
) -> Result<(), StoreError> {
    let db = catch_sled_panic(dir, || config(dir).open())?;

    loop {
        let mut batch = sled::Batch::default();
        let mut is_empty = true;
        for entry in entries.by_ref().take(BATCH_ENTRIES) {
            let (key, value) = entry?;
            batch.insert(key, value);
            is_empty = false;
        }
        if is_empty {
            break;
        }

        catch_sled_panic(dir, || db.apply_batch(batch))?;
    }

    catch_sled_panic(dir, || db.flush())?;
    drop(db);
    wait_until_closed(dir);
    Ok(sync_all(dir).map_err(cannot("sync", dir))?)
}

/// Waits for sled's background thread to finish, since it could otherwise write after the rename.
fn wait_until_closed(dir: &Path) {
    let give_up_at = Instant::now() + CLOSING_WAIT_MAX;
    while let Ok(file) = File::open(dir.join("db")) {
        if file.try_lock().is_ok() || Instant::now() >= give_up_at {
            return;
        }
        thread::park_timeout(LOCK_PAUSE);
    }
}

/// Syncs a directory and everything in it.
fn sync_all(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            sync_all(&path)?;
        } else {
            File::open(path)?.sync_all()?;
        }
    }
    sync_dir(dir)
}

/// Disk usage of a directory, in bytes.
pub(super) fn bytes_of(dir: &Path) -> io::Result<u64> {
    use std::os::unix::fs::MetadataExt;

    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() {
            bytes_of(&entry.path())?
        } else {
            metadata.blocks() * 512
        };
    }

    Ok(bytes)
}

/// Returns an unused name for a damaged database, such as `db.damaged-20260209_153045`.
pub(super) fn damaged_name(data_dir: &Path) -> String {
    let timestamp = jiff::ZonedDateTime::now().strftime("%Y%m%d_%H%M%S").to_string();

    let mut name = format!("{DB}.damaged-{timestamp}");
    let mut number = 1;
    while data_dir.join(&name).exists() {
        number += 1;
        name = format!("{DB}.damaged-{timestamp}-{number}");
    }

    name
}

/// Returns the path of the database in a data directory.
pub(super) fn db_dir(data_dir: &Path) -> PathBuf {
    data_dir.join(DB)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::super::{RecordStore, SledStore};
    use super::*;
    use crate::store::tests::conformance::job;

    #[test]
    fn interrupted_replacement_completes_or_rolls_back() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        SledStore::open(data).unwrap().commit(&[job(1)]).unwrap();
        wait_until_closed(&db_dir(data));
        let jobs = || SledStore::open(data).unwrap().load().unwrap().jobs.len();
        let names = || {
            let mut names: Vec<_> = fs::read_dir(data)
                .unwrap()
                .map(|e| e.unwrap().file_name())
                .collect();
            names.sort();
            names
        };
        let before = names();

        fs::create_dir(data.join(FRESH)).unwrap();
        fs::write(data.join(FRESH).join("db"), "half").unwrap();
        fs::create_dir(data.join(OLD)).unwrap();
        assert_eq!(
            (jobs(), names()),
            (1, before.clone()),
            "the new database was never renamed into place"
        );

        wait_until_closed(&db_dir(data));
        fs::rename(data.join(DB), data.join(FRESH)).unwrap();
        fs::create_dir(data.join(OLD)).unwrap();
        assert_eq!((jobs(), names()), (1, before));
    }
}
