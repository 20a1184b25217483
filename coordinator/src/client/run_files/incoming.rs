//! Writes the received files of a run to a hidden directory.
//!
//! Every path is validated to rule out hidden files, writes outside the directory, and writes through a symlink. The
//! total size is also limited.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use roundhouse_proto::wire::{CHUNK_MAX_BYTES, v1};
use uuid::Uuid;

use crate::client::transfer::FetchError;
use roundhouse_results::files::run_dir::tree::LEVELS_MAX;
use roundhouse_results::files::run_dir::{name, remove_unfinished};

/// The name prefix of the hidden directory.
const HIDDEN_PREFIX: &str = ".fetching-";
/// The maximum number of files in a run: twenty for each sample of the largest one.
pub(crate) const FILES_MAX: u64 = 40_000_000;
/// The maximum length of a path, in bytes.
const PATH_BYTES_MAX: usize = 1_024;

/// A run directory that is being received. It is removed on drop unless it has been renamed.
#[derive(Debug)]
pub struct IncomingRunDir {
    dir: PathBuf,
    open: Option<PartialFile>,
    /// The number of files received.
    pub files: u64,
    /// The total number of bytes received.
    pub bytes: u64,
    bytes_max: u64,
}

/// The file that is being received.
#[derive(Debug)]
struct PartialFile {
    path: String,
    file: File,
    length: u64,
    total: u64,
}

impl Drop for IncomingRunDir {
    fn drop(&mut self) {
        // If the directory has been renamed, removal fails harmlessly. If it fails for another reason, the directory
        // stays hidden and the next fetch tries to remove it again.
        let _ = fs::remove_dir_all(&self.dir);
    }
}

impl IncomingRunDir {
    /// Creates the hidden directory in `output_dir`, creating `output_dir` too if necessary.
    ///
    /// # Errors
    /// Fails if a directory cannot be created.
    pub fn begin(output_dir: &Path, bytes_max: u64) -> Result<Self, FetchError> {
        let dir = output_dir.join(format!("{HIDDEN_PREFIX}{}", Uuid::new_v4()));
        let make = |path: &Path| fs::create_dir_all(path).map_err(write_error(path));
        make(output_dir)?;
        remove_unfinished(output_dir, HIDDEN_PREFIX);
        make(&dir)?;

        Ok(Self {
            dir,
            open: None,
            files: 0,
            bytes: 0,
            bytes_max,
        })
    }

    /// Returns the hidden directory's path.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// Writes the next chunk.
    ///
    /// # Errors
    /// Fails if the chunk is invalid or cannot be written.
    pub fn write_chunk(&mut self, chunk: &v1::FileChunk) -> Result<(), FetchError> {
        let out_of_place = || FetchError::OutOfPlace(chunk.path.clone());
        if chunk.data.len() > CHUNK_MAX_BYTES {
            return Err(out_of_place());
        }

        let mut open = match self.open.take() {
            Some(open) if open.path == chunk.path => open,
            Some(open) if open.length < open.total => return Err(FetchError::Cut),
            Some(_) | None => self.make(chunk)?,
        };

        let chunk_bytes = chunk.data.len() as u64;
        // An empty chunk is only valid for an empty file.
        let is_stuck = chunk_bytes == 0 && open.total > 0;
        let is_next = chunk.offset == open.length && chunk.total_bytes == open.total;
        if !is_next || chunk_bytes > open.total - open.length || is_stuck {
            return Err(out_of_place());
        }

        open.file
            .write_all(&chunk.data)
            .map_err(|source| FetchError::Write(self.dir.join(&chunk.path), source))?;
        open.length += chunk_bytes;
        self.bytes += chunk_bytes;
        self.open = Some(open);
        Ok(())
    }

    /// Completes the transfer. The files are durable when this returns.
    ///
    /// # Errors
    /// Fails if the last file is incomplete or an I/O error occurs.
    pub fn finish(&mut self) -> Result<(), FetchError> {
        if self.open.take().is_some_and(|open| open.length < open.total) {
            return Err(FetchError::Cut);
        }

        if self.files == 0 {
            return Ok(());
        }

        // Sync the file system once instead of syncing many small files.
        let synced = File::open(&self.dir).and_then(|dir| rustix::fs::syncfs(dir).map_err(io::Error::from));
        synced.map_err(write_error(&self.dir))
    }

    fn make(&mut self, chunk: &v1::FileChunk) -> Result<PartialFile, FetchError> {
        let place = self.dir.join(checked(&chunk.path)?);
        if self.files == FILES_MAX {
            return Err(FetchError::TooMany);
        }
        if chunk.total_bytes > self.bytes_max.saturating_sub(self.bytes) {
            return Err(FetchError::TooMuch(self.bytes_max));
        }

        if let Some(parent) = place.parent() {
            fs::create_dir_all(parent).map_err(write_error(&place))?;
        }
        // Opening the file fails if the coordinator sends the same path twice.
        let file = File::create_new(&place).map_err(write_error(&place))?;
        self.files += 1;

        Ok(PartialFile {
            path: chunk.path.clone(),
            file,
            length: 0,
            total: chunk.total_bytes,
        })
    }
}

fn write_error(path: &Path) -> impl FnOnce(io::Error) -> FetchError {
    |source| FetchError::Write(path.to_owned(), source)
}

/// Checks that a path is relative and has no `..` or hidden components.
fn checked(path: &str) -> Result<&Path, FetchError> {
    let is_fine = path.len() <= PATH_BYTES_MAX
        && path.split('/').count() <= LEVELS_MAX
        && path.split('/').all(|part| name::check(part).is_ok());
    if is_fine {
        return Ok(Path::new(path));
    }
    let shown: String = path.escape_debug().take(PATH_BYTES_MAX).collect();
    Err(FetchError::Path(shown))
}
