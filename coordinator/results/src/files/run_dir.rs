//! Creates a run's directory and writes each of its files atomically.
//!
//! The content comes from the store's records. A problem's file is not written again if it
//! already has the right content, so it is cheap to repeat a write after a crash. [`ProblemReader`] reads those files.

pub(crate) mod archive;
mod batch;
pub(crate) mod directory;
pub mod error;
pub mod name;
mod problem_reader;
pub mod tree;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use directory::DirectoryHandle;
use roundhouse_core::clock::WallTimestamp;
use roundhouse_core::views::summary::RunSummary;
use roundhouse_storage::disk::if_found;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use self::archive::ArchiveReader;
use self::error::{NAMES_MAX, RunDirError};
use self::name::HTML_REPORT_FILE;
use super::blobs::BlobReader;
use super::session::problem_files;
use crate::model::moment;

pub use batch::FileBatch;
pub use problem_reader::ProblemReader;

/// The name prefix of a run directory that is still being initialised.
const UNFINISHED_PREFIX: &str = ".starting-";

/// The age at which a partly initialised directory is assumed to have been left by a killed process.
const UNFINISHED_AGE_MAX: Duration = Duration::from_secs(60 * 60);

/// The directory of one run.
#[derive(Debug)]
pub struct RunDir {
    pub(crate) directory: Arc<DirectoryHandle>,
}

impl RunDir {
    /// Creates `OUTPUT_DIR/run_YYYYmmdd_HHMMSS`, named after the local start time, along with any missing parents.
    /// Appends `_2`, `_3` and so on if the name is taken.
    ///
    /// `fill` writes the initial state before the directory gets its final name. Any directory with its final name
    /// therefore holds a resumable run, even if this process is killed.
    ///
    /// # Errors
    /// Fails if a directory cannot be created, too many names are taken, or `fill` fails. Nothing is left behind on
    /// failure.
    pub fn create<T, E: From<RunDirError>>(
        output_dir: &Path,
        started: WallTimestamp,
        fill: impl FnOnce(&Path) -> Result<T, E>,
    ) -> Result<(Self, T), E> {
        Self::create_named(output_dir, &Self::name_at(started), fill)
    }

    /// Returns the usual name for the directory of a run that starts at this time.
    pub fn name_at(started: WallTimestamp) -> String {
        format!("run_{}", moment::for_a_name(started))
    }

    /// Like [`Self::create`], but with the given name.
    ///
    /// # Errors
    /// Fails in the same cases.
    pub fn create_named<T, E: From<RunDirError>>(
        output_dir: &Path,
        name: &str,
        fill: impl FnOnce(&Path) -> Result<T, E>,
    ) -> Result<(Self, T), E> {
        let output_is_new = !output_dir.exists();
        fs::create_dir_all(output_dir).map_err(|source| RunDirError::make(output_dir, source))?;
        remove_unfinished(output_dir, UNFINISHED_PREFIX);

        let unnamed = output_dir.join(format!("{UNFINISHED_PREFIX}{}", uuid::Uuid::new_v4()));
        fs::create_dir(&unnamed).map_err(|source| RunDirError::make(&unnamed, source))?;
        let named = fill(&unnamed).and_then(|filled| {
            DirectoryHandle::open(&unnamed)?.sync()?;
            let path = give_name(&unnamed, output_dir, name)?;
            Ok((path, filled))
        });

        match named {
            Ok((path, filled)) => Ok((Self::open(&path)?, filled)),
            Err(error) => {
                // Ignore cleanup errors, so that the original error is returned. The output directory is kept if it
                // contains other runs.
                let _ = fs::remove_dir_all(&unnamed);
                if output_is_new {
                    let _ = fs::remove_dir(output_dir);
                }
                Err(error)
            }
        }
    }

    /// Opens an existing run directory. Another process may be writing to it.
    ///
    /// # Errors
    /// Fails if the directory does not exist.
    pub fn open(path: &Path) -> Result<Self, RunDirError> {
        Ok(Self {
            directory: Arc::new(DirectoryHandle::open(path)?),
        })
    }

    /// Removes incomplete files left by a crashed process. Only the process that owns the run's state may call this,
    /// since any other process could remove files that are still being written.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn remove_leftovers(&self) -> Result<(), RunDirError> {
        self.directory.remove_leftovers()
    }

    /// Returns the directory's path, as the user specified it.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the path as a string.
    pub fn shown(&self) -> String {
        self.path().display().to_string()
    }

    /// Starts a batch of files that become durable together.
    pub fn begin(&self) -> FileBatch {
        FileBatch::new(Arc::clone(&self.directory))
    }

    /// Replaces these files, each atomically.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn write(&self, files: Vec<(String, Bytes)>) -> Result<(), RunDirError> {
        let mut batch = self.begin();
        batch.add(&[], files)?;
        batch.finish()
    }

    /// Writes REPORT.html.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write_html(&self, page: String) -> Result<(), RunDirError> {
        self.write(vec![(HTML_REPORT_FILE.to_owned(), page.into())])
    }

    /// Removes REPORT.html, if there is one. It would show an outdated score once the run's results have changed.
    ///
    /// # Errors
    /// Fails if the file cannot be removed.
    pub fn remove_html(&self) -> Result<(), RunDirError> {
        let path = self.path().join(HTML_REPORT_FILE);
        if_found(fs::remove_file(&path)).map_err(|error| RunDirError::write(&path, error))?;
        Ok(())
    }

    /// Sets the directory's modification time to now, which breaks its [seal](Self::is_sealed).
    ///
    /// # Errors
    /// Fails if the operating system rejects the update.
    pub fn touch(&self) -> Result<(), RunDirError> {
        self.directory.touch()
    }
}

/// Renames a directory, but never replaces another run's.
///
/// # Errors
/// Fails with `EXIST` if the name is taken.
pub fn rename_unless_taken(from: &Path, to: &Path) -> Result<(), Errno> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // NFS and the shared directories of virtual machines lack the flag. Without it, a rename can replace only an
        // empty directory.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => match rustix::fs::rename(from, to) {
            Err(Errno::NOTEMPTY | Errno::NOTDIR) => Err(Errno::EXIST),
            renamed => renamed,
        },
        renamed => renamed,
    }
}

/// Renames a directory to the first unused run name.
fn give_name(unnamed: &Path, output_dir: &Path, name: &str) -> Result<PathBuf, RunDirError> {
    let first = output_dir.join(name);
    let parent = if output_dir.as_os_str().is_empty() {
        Path::new(".")
    } else {
        output_dir
    };

    for number in 1..=NAMES_MAX {
        let path = if number == 1 {
            first.clone()
        } else {
            output_dir.join(format!("{name}_{number}"))
        };
        match rename_unless_taken(unnamed, &path) {
            Ok(()) => {
                DirectoryHandle::open(parent)?.sync()?;
                return Ok(path);
            }
            Err(Errno::EXIST) => {}
            Err(errno) => return Err(RunDirError::make(&path, errno)),
        }
    }

    Err(RunDirError::Taken { path: first })
}

/// Removes partly initialised directories left by killed processes. Errors are ignored.
pub fn remove_unfinished(output_dir: &Path, prefix: &str) {
    let Ok(entries) = fs::read_dir(output_dir) else {
        return;
    };

    for entry in entries.flatten() {
        if !entry.file_name().to_string_lossy().starts_with(prefix) {
            continue;
        }

        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        let is_old = modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > UNFINISHED_AGE_MAX));
        if is_old {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

impl RunDir {
    /// Writes the directories of a run that is not in progress, apart from the files of its evaluations.
    ///
    /// # Errors
    /// Fails if a blob cannot be read or a file cannot be written.
    pub fn write_problems(&self, run: &RunSummary, blobs: &dyn BlobReader) -> Result<(), RunDirError> {
        let mut batch = self.begin();
        for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
            let files = problem_files(&run.spec.session, spec, problem, blobs)?;
            batch.add_files(spec, files)?;
        }
        batch.finish()
    }

    /// Writes the directories that the run's archive holds. Returns their number, or `None` if there is no archive.
    ///
    /// # Errors
    /// Fails if the archive cannot be read or a file cannot be written.
    pub fn unpack_problems(&self) -> Result<Option<usize>, RunDirError> {
        let Some(archive) = ArchiveReader::open(self.path())? else {
            return Ok(None);
        };

        let mut batch = self.begin();
        for frame in 0..archive.frame_count() {
            for file in archive.files_in(frame)? {
                batch.add(&[], vec![file])?;
            }
        }
        batch.finish()?;

        Ok(Some(archive.sample_count()))
    }
}

#[cfg(test)]
mod tests;
