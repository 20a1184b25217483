//! Batches of run directory files that become durable together.
//!
//! Each file is written under a temporary name. Then all files are synced and renamed, and their directories are
//! synced. Each file therefore appears atomically, and writing many files takes little longer than writing one.
//!
//! A large batch syncs the entire file system, which takes half as long as syncing each file. However, a file system
//! sync also waits for other processes' writes, so on a busy host the files are synced individually, several at a time.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use procfs::{Current as _, Meminfo};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::ProblemSummary;
use roundhouse_proto::{GivenProgram, ProblemSpec};
use roundhouse_storage::parallel::for_each_concurrently;

use super::directory::{DirectoryHandle, StagedFile};
use super::error::RunDirError;
use super::name;
use crate::files::blobs::BlobReader;
use crate::files::session::{NamedFile, problem_files};
use crate::files::superseded;

/// The maximum number of files and directories that a batch keeps open, well below the per-process limit. A larger
/// batch is flushed in several groups.
const OPEN_MAX: usize = 256;
/// A batch with at least this many files or directories syncs the entire file system instead of each of them.
const WITH_FILE_SYSTEM_MIN: usize = 32;
/// The amount of unwritten data above which a host counts as busy.
const UNWRITTEN_BYTES_MAX: u64 = 32 << 20;

/// A batch of files. They are not guaranteed to be durable until [`FileBatch::finish`] returns.
#[derive(Debug)]
pub struct FileBatch {
    root: Arc<DirectoryHandle>,
    /// The modified subdirectories, keyed by path.
    directories: BTreeMap<PathBuf, Arc<DirectoryHandle>>,
    unnamed: Vec<StagedFile>,
}

impl FileBatch {
    pub(super) fn new(root: Arc<DirectoryHandle>) -> Self {
        Self {
            root,
            directories: BTreeMap::new(),
            unnamed: Vec::new(),
        }
    }

    /// Adds the files that follow from the specification: the statements, any ready-made programs, and the list of
    /// replaced runs.
    ///
    /// # Errors
    /// Fails if a blob cannot be read or a file cannot be written.
    pub fn add_statements(&mut self, spec: &RunSpec, blobs: &dyn BlobReader) -> Result<(), RunDirError> {
        if let Some(file) = superseded::encode(spec) {
            self.add(&[], vec![file])?;
        }

        for problem in &spec.problems {
            let summary = ProblemSummary {
                generation: problem.given.as_ref().map(GivenProgram::outcome),
                ..ProblemSummary::default()
            };
            let files = problem_files(&spec.session, problem, &summary, blobs)?;
            self.add_files(problem, files)?;
        }
        Ok(())
    }

    /// Adds files to a problem's directory.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn add_files(&mut self, problem: &ProblemSpec, files: Vec<NamedFile>) -> Result<(), RunDirError> {
        name::check_sample(&problem.name, problem.sample)?;
        let directories: Vec<&str> = problem.name.split('/').collect();
        self.add(&directories, files)
    }

    /// Adds files to the subdirectory whose path components are `names`. A file's own name may begin with further
    /// directories. Files that already have the right content are left untouched.
    pub(crate) fn add(&mut self, names: &[&str], files: Vec<(String, Bytes)>) -> Result<(), RunDirError> {
        if self.directories.len() + self.unnamed.len() >= OPEN_MAX {
            self.flush()?;
        }

        for (path, bytes) in files {
            let mut parts = path.split('/');
            let name = parts.next_back().unwrap_or_default();
            let directory = self.directory(names.iter().copied().chain(parts))?;
            if let Some(file) = directory.write_unnamed(name, &bytes)? {
                self.unnamed.push(file);
            }
        }
        Ok(())
    }

    /// Adds a file that the caller has written under a temporary name.
    pub(crate) fn add_staged(&mut self, file: StagedFile) {
        self.unnamed.push(file);
    }

    fn directory<'n>(
        &mut self,
        names: impl Iterator<Item = &'n str>,
    ) -> Result<Arc<DirectoryHandle>, RunDirError> {
        let mut current = Arc::clone(&self.root);
        for name in names {
            name::check(name)?;

            let path = current.path().join(name);
            current = match self.directories.get(&path) {
                Some(known) => Arc::clone(known),
                None => {
                    let opened = Arc::new(current.subdirectory(name)?);
                    self.directories.insert(path, Arc::clone(&opened));
                    opened
                }
            };
        }
        Ok(current)
    }

    /// Makes all files durable under their final names.
    ///
    /// # Errors
    /// Fails if a file cannot be written. Some files may already have their final names, and the rest are removed.
    pub fn finish(mut self) -> Result<(), RunDirError> {
        self.flush()
    }

    fn flush(&mut self) -> Result<(), RunDirError> {
        let unnamed = std::mem::take(&mut self.unnamed);
        let directories = std::mem::take(&mut self.directories);

        if unnamed.len().max(directories.len()) >= WITH_FILE_SYSTEM_MIN && is_host_idle() {
            self.root.sync_file_system()?;
            unnamed.into_iter().try_for_each(StagedFile::rename)?;
            return self.root.sync_file_system();
        }

        for_each_concurrently(&unnamed, StagedFile::sync)?;
        unnamed.into_iter().try_for_each(StagedFile::rename)?;

        let mut directories: Vec<_> = directories.into_values().collect();
        directories.push(Arc::clone(&self.root));
        for_each_concurrently(&directories, |directory| directory.sync())
    }
}

fn is_host_idle() -> bool {
    Meminfo::current().is_ok_and(|memory| memory.dirty + memory.writeback <= UNWRITTEN_BYTES_MAX)
}
