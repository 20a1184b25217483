//! Backs up and restores a data directory. A backup can be taken while a coordinator is running.
//!
//! A backup is a compressed tar file. It contains the journals, from which [`repair`] rebuilds the database, and the
//! other files: credentials, the run registry and blobs.
//!
//! Journals are append-only, so each is copied up to the last commit that was complete when the backup started. Blobs
//! are copied last. A blob is durable before any journal line refers to it, so the backup contains every referenced
//! blob.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use jiff::Timestamp;

use crate::disk::{DiskError, cannot, if_found, parent_dir};
use crate::store::journal::{CommitNumber, JOURNAL_FILE, journal_files, last_complete_commit};
use crate::store::postgres::StoreAddress;
use crate::store::repair::{RepairError, repair};
use crate::store::{PostgresStore, RecordStore, SledStore, StoreError};

/// The entries of the data directory that a backup excludes: the database, which is rebuilt on restore, and the files
/// that belong to running processes.
const LEFT_OUT: [&str; 5] = ["db", "lock", "room", "coordinator.sock", "workers"];
/// A backup also excludes entries whose names start with one of these prefixes.
const LEFT_OUT_PREFIXES: [&str; 2] = ["db.", ".roundhouse-"];
/// The blob directory, which is copied last.
const BLOBS: &str = "blobs";
/// The subdirectories of the blob directory whose contents no record refers to.
const NON_BLOB_DIRS: [&str; 2] = ["tmp", "damaged"];
/// An empty entry whose modification time is the start of the backup. An older release unpacks it, but its prefix keeps
/// it out of later backups.
const START_MARK: &str = ".roundhouse-backup-started";

/// What a restore found in the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredBackup {
    /// The time of the backup.
    pub taken: BackupTime,
    /// The number of runs that were unfinished at that time.
    pub unfinished_runs: usize,
}

/// When a backup was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupTime {
    /// The time that the backup records.
    At(Timestamp),
    /// The last change to a journal. Backups of older releases record no time of their own.
    NotBefore(Timestamp),
}

/// An error from backing up or restoring a data directory.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum BackupError {
    /// A file cannot be read or written.
    #[error(transparent)]
    Io(#[from] DiskError),
    /// The journal cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The database cannot be rebuilt from the journal.
    #[error(transparent)]
    Repair(#[from] RepairError),
    /// The destination of the restore already exists and is not empty.
    #[error("`{}` exists already and is not empty", dir.display())]
    Taken { dir: PathBuf },
}

/// Writes a backup of a data directory to `out`. If the directory belongs to a store in PostgreSQL, the backup has the
/// same form, and the directory needs room for a temporary copy of that store.
///
/// # Errors
/// Fails if a file cannot be read or `out` cannot be written.
pub fn save(data_dir: &Path, out: impl Write) -> Result<(), BackupError> {
    let started = Timestamp::now();
    let Some(address) = StoreAddress::read(data_dir)? else {
        return save_embedded(data_dir, started, None, out);
    };

    let copy = tempfile::Builder::new()
        .prefix(".roundhouse-")
        .tempdir_in(data_dir)
        .map_err(cannot("write to", data_dir))?;
    PostgresStore::at(&address)?.export(copy.path())?;
    save_embedded(copy.path(), started, Some(data_dir), out)
}

/// Writes a backup of a directory with an embedded store. The private keys come from `keys_dir`, if it is given.
fn save_embedded(
    data_dir: &Path,
    started: Timestamp,
    keys_dir: Option<&Path>,
    out: impl Write,
) -> Result<(), BackupError> {
    let write_error = || cannot("write the backup of", data_dir);
    let journals = journal_files(data_dir)?;
    let commit = last_complete_commit(&journals)?;

    let encoder = zstd::Encoder::new(out, zstd::DEFAULT_COMPRESSION_LEVEL).map_err(write_error())?;
    let mut tar = tar::Builder::new(encoder);
    let mut mark_header = header(0, 0o600, started.as_second());
    tar.append_data(&mut mark_header, START_MARK, io::empty())
        .map_err(write_error())?;

    for path in journals {
        let Some(bytes) = length_until(&path, commit)? else {
            // The run has just been deleted.
            continue;
        };
        let name = path.trim_prefix(data_dir);
        add(&mut tar, &path, name, Some(bytes))?;
    }

    if let Some(dir) = keys_dir {
        // The store's own version of a file comes later, and so replaces this one when the backup is unpacked.
        add_all(&mut tar, &dir.join("security"), Path::new("security"))?;
    }

    // Copy the blobs last, so that every blob that the other files refer to is included.
    let mut top_level = entries(data_dir)?;
    top_level.sort_by_key(|path| path.file_name().is_some_and(|name| name == BLOBS));
    for path in top_level {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !is_left_out(&name) {
            add_all(&mut tar, &path, Path::new(&*name))?;
        }
    }

    let encoder = tar.into_inner().map_err(write_error())?;
    let mut out = encoder.finish().map_err(write_error())?;
    out.flush().map_err(write_error())?;
    Ok(())
}

/// Whether a backup excludes this entry of the data directory.
fn is_left_out(name: &str) -> bool {
    LEFT_OUT.contains(&name) || LEFT_OUT_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the paths in a directory, sorted.
fn entries(dir: &Path) -> Result<Vec<PathBuf>, BackupError> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).map_err(cannot("list", dir))? {
        let entry = entry.map_err(cannot("list", dir))?;
        paths.push(entry.path());
    }

    paths.sort();
    Ok(paths)
}

/// Adds a file, or a directory's contents, to the archive. Skips journals.
fn add_all(tar: &mut tar::Builder<impl Write>, path: &Path, name: &Path) -> Result<(), BackupError> {
    let Ok(metadata) = fs::symlink_metadata(path) else {
        // The path has disappeared: it was temporary or belonged to a deleted run.
        return Ok(());
    };
    if metadata.is_file() && name.file_name().is_some_and(|name| name != JOURNAL_FILE) {
        return add(tar, path, name, None);
    }
    if !metadata.is_dir() {
        return Ok(());
    }

    for path in entries(path)? {
        let inner = path.file_name().unwrap_or_default();
        let is_non_blob_dir = name == Path::new(BLOBS) && NON_BLOB_DIRS.iter().any(|part| inner == *part);
        if !is_non_blob_dir {
            add_all(tar, &path, &name.join(inner))?;
        }
    }

    Ok(())
}

/// Adds a file to the archive, truncated to `bytes` if given.
fn add(
    tar: &mut tar::Builder<impl Write>,
    path: &Path,
    name: &Path,
    bytes: Option<u64>,
) -> Result<(), BackupError> {
    let Some(file) = if_found(File::open(path)).map_err(cannot("open", path))? else {
        return Ok(());
    };

    let metadata = file.metadata().map_err(cannot("read", path))?;
    let bytes = bytes.unwrap_or(metadata.len());
    let mut header = header(bytes, metadata.mode() & 0o777, metadata.mtime());
    tar.append_data(&mut header, name, file.take(bytes))
        .map_err(cannot("copy", path))?;
    Ok(())
}

fn header(bytes: u64, mode: u32, modified_unix_s: i64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(bytes);
    header.set_mode(mode);
    header.set_mtime(u64::try_from(modified_unix_s).unwrap_or(0));
    header
}

/// Returns the length, in bytes, of a journal up to the end of `commit`, or `None` if the file does not exist.
fn length_until(path: &Path, commit: u64) -> Result<Option<u64>, BackupError> {
    let Some(file) = if_found(File::open(path)).map_err(cannot("open", path))? else {
        return Ok(None);
    };

    let mut reader = BufReader::new(file);
    let mut line = Vec::new();
    let mut length = 0;
    loop {
        line.clear();
        let read = reader
            .read_until(b'\n', &mut line)
            .map_err(cannot("read", path))?;

        // Keep any corrupt line in the middle of the file, so that a later repair reports it.
        let is_later = serde_json::from_slice::<CommitNumber>(&line).is_ok_and(|line| line.commit > commit);
        if read == 0 || is_later || line.last() != Some(&b'\n') {
            return Ok(Some(length));
        }
        length += read as u64;
    }
}

/// Restores a backup into a new data directory, rebuilds its database, and marks the unfinished runs as restored.
///
/// # Errors
/// Fails if `data_dir` is not empty or the backup cannot be read. No files are left behind on failure.
pub fn restore(backup: impl io::Read, data_dir: &Path) -> Result<RestoredBackup, BackupError> {
    if data_dir.exists() {
        // `remove_dir` succeeds only if the directory is empty.
        fs::remove_dir(data_dir).map_err(|_| BackupError::Taken {
            dir: data_dir.to_owned(),
        })?;
    }

    let parent = parent_dir(data_dir);
    fs::create_dir_all(parent).map_err(cannot("make", parent))?;
    let unfinished = parent.join(format!(".restoring-{}", uuid::Uuid::new_v4()));
    fs::DirBuilder::new()
        .mode(0o700)
        .create(&unfinished)
        .map_err(cannot("make", &unfinished))?;

    let restored = unpack(backup, &unfinished).and_then(|restored| {
        fs::rename(&unfinished, data_dir).map_err(cannot("make", data_dir))?;
        Ok(restored)
    });
    if restored.is_err() {
        // Ignore cleanup failures and report the original error.
        let _ = fs::remove_dir_all(&unfinished);
    }

    restored
}

fn unpack(backup: impl io::Read, dir: &Path) -> Result<RestoredBackup, BackupError> {
    let packed = zstd::Decoder::new(backup).map_err(cannot("unpack the backup into", dir))?;
    let mut tar = tar::Archive::new(packed);
    tar.set_preserve_permissions(true);
    // `unpack` never writes entries whose paths escape the directory.
    tar.unpack(dir).map_err(cannot("unpack the backup into", dir))?;

    let taken = take_backup_time(dir)?;
    File::open(dir)
        .and_then(|dir| rustix::fs::syncfs(&dir).map_err(io::Error::from))
        .map_err(cannot("sync", dir))?;

    repair(dir)?;
    let mut store = SledStore::open(dir)?;
    let stored = store.load()?;
    let unfinished = stored.open_runs();
    let writes = stored.writes_after_restore(&unfinished, now_s());
    store.commit(&writes)?;

    Ok(RestoredBackup {
        taken,
        unfinished_runs: unfinished.len(),
    })
}

/// Returns the seconds since 1970.
pub(crate) fn now_s() -> u32 {
    u32::try_from(Timestamp::now().as_second()).unwrap_or(0)
}

/// Returns the time of the backup that was just unpacked into `dir`, and removes its mark.
fn take_backup_time(dir: &Path) -> Result<BackupTime, BackupError> {
    let modified = |path: &Path| {
        let metadata = fs::symlink_metadata(path).ok()?;
        Timestamp::from_second(metadata.mtime()).ok()
    };

    let mark = dir.join(START_MARK);
    if let Some(started) = modified(&mark) {
        fs::remove_file(&mark).map_err(cannot("remove", &mark))?;
        return Ok(BackupTime::At(started));
    }

    let changed = journal_files(dir)?.iter().filter_map(|path| modified(path)).max();
    Ok(BackupTime::NotBefore(changed.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_core::record::StoreWrite as Record;
    use roundhouse_proto::WorkerId;
    use uuid::Uuid;

    use super::*;
    use crate::blobs::BlobStore;
    use crate::store::{RecordStore, SledStore};

    fn draining(n: u128) -> Record {
        Record::Draining(WorkerId(Uuid::from_u128(n)))
    }

    #[test]
    fn live_backup_includes_acknowledged_commits_and_blobs() {
        let place = tempfile::tempdir().unwrap();
        let (live, copy) = (place.path().join("live"), place.path().join("copy"));
        let mut store = SledStore::open(&live).unwrap();
        store.commit(&[draining(1)]).unwrap();
        store.commit(&[draining(2), Record::Epoch(7)]).unwrap();
        let blob = BlobStore::open(&live).unwrap().put(b"a statement").unwrap();
        fs::write(live.join("coordinator-id"), "id").unwrap();
        // Append a partially written commit.
        let journal = live.join(JOURNAL_FILE);
        let whole = fs::read_to_string(&journal).unwrap();
        fs::write(
            &journal,
            whole + r#"{"commit":3,"of":2,"write":{"epoch":4000000000}}"# + "\n",
        )
        .unwrap();

        let mut backup = Vec::new();
        save(&live, &mut backup).unwrap();
        let taken = restore(&*backup, &copy).unwrap().taken;
        assert!(matches!(taken, BackupTime::At(_)) && !copy.join(START_MARK).exists());
        let mut restored = SledStore::open(&copy).unwrap();
        let stored = restored.load().unwrap();
        assert_eq!(stored.draining.len(), 2);
        // The original may have started many times since the backup.
        assert!((1_000_000..4_000_000_000).contains(&stored.epoch));
        assert_eq!(
            &*BlobStore::open(&copy).unwrap().read(&blob).unwrap(),
            b"a statement"
        );
        assert_eq!(fs::read_to_string(copy.join("coordinator-id")).unwrap(), "id");
    }

    #[test]
    fn older_backup_is_dated_by_its_journal() {
        let place = tempfile::tempdir().unwrap();
        let (live, copy) = (place.path().join("live"), place.path().join("copy"));
        SledStore::open(&live)
            .unwrap()
            .commit(&[Record::Epoch(1)])
            .unwrap();
        let journal = fs::read(live.join(JOURNAL_FILE)).unwrap();
        let mut tar = tar::Builder::new(Vec::new());
        let mut header = header(journal.len() as u64, 0o600, 1_700_000_000);
        tar.append_data(&mut header, JOURNAL_FILE, &*journal).unwrap();
        let backup = zstd::encode_all(&*tar.into_inner().unwrap(), 0).unwrap();
        let expected = RestoredBackup {
            taken: BackupTime::NotBefore(Timestamp::from_second(1_700_000_000).unwrap()),
            unfinished_runs: 0,
        };
        assert_eq!(restore(&*backup, &copy).unwrap(), expected);
    }

    #[test]
    fn restore_rejects_nonempty_directory_and_invalid_archive() {
        let place = tempfile::tempdir().unwrap();
        let taken = place.path().join("taken");
        fs::create_dir(&taken).unwrap();
        fs::write(taken.join("x"), "").unwrap();
        assert!(matches!(
            restore(&b""[..], &taken),
            Err(BackupError::Taken { .. })
        ));
        let new = place.path().join("new");
        assert!(restore(&b"no backup"[..], &new).is_err());
        let left: Vec<_> = fs::read_dir(place.path()).unwrap().collect();
        assert_eq!(left.len(), 1, "only the existing directory remains");
    }
}
