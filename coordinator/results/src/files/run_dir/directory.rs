//! An open directory whose files are written atomically.
//!
//! A file is written under a temporary name, synced and renamed, and then the directory is synced. [`super::batch`]
//! decides when these steps happen and how many files are handled together. All paths are relative to the open
//! directory, and symbolic links inside it are not followed.

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use roundhouse_storage::failpoint;
use rustix::fs::{AtFlags, Mode, OFlags, Timespec, Timestamps, UTIME_NOW};
use rustix::io::Errno;

use super::error::RunDirError;
use super::name;

/// Incomplete files are named `.roundhouse-PID-N.tmp`.
const LEFTOVER_START: &str = ".roundhouse-";
const LEFTOVER_END: &str = ".tmp";

/// The depth of a run directory's tree: the run, its problems, their additional samples, and the rounds.
const LEVELS: u32 = 4;

/// The maximum number of names tried for a temporary file.
const TEMPORARY_NAMES_MAX: u32 = 100;

/// An open directory.
#[derive(Debug)]
pub(crate) struct DirectoryHandle {
    fd: OwnedFd,
    path: PathBuf,
}

impl DirectoryHandle {
    /// Opens an existing directory.
    pub(super) fn open(path: &Path) -> Result<Self, RunDirError> {
        let flags = OFlags::DIRECTORY | OFlags::RDONLY | OFlags::CLOEXEC;
        let fd =
            rustix::fs::open(path, flags, Mode::empty()).map_err(|errno| RunDirError::open(path, errno))?;
        Ok(Self {
            fd,
            path: path.to_owned(),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Opens a subdirectory, creating it if necessary. The new entry is durable after [`DirectoryHandle::sync`].
    pub(super) fn subdirectory(&self, name: &str) -> Result<Self, RunDirError> {
        name::check(name)?;

        let path = self.path.join(name);
        match rustix::fs::mkdirat(&self.fd, name, Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(errno) => return Err(RunDirError::make(&path, errno)),
        }

        let flags = OFlags::DIRECTORY | OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        match rustix::fs::openat(&self.fd, name, flags, Mode::empty()) {
            Ok(fd) => Ok(Self { fd, path }),
            Err(errno) => Err(RunDirError::open(&path, errno)),
        }
    }

    /// Writes a file under a temporary name. Returns `None` if the target file already has this content.
    pub(super) fn write_unnamed(
        self: &Arc<Self>,
        name: &str,
        bytes: &[u8],
    ) -> Result<Option<StagedFile>, RunDirError> {
        name::check(name)?;
        if self.holds(name, bytes) {
            return Ok(None);
        }

        let mut unnamed = self.stage(name)?;
        unnamed.append(bytes)?;
        Ok(Some(unnamed))
    }

    /// Creates an empty file under a temporary name. `name` is its final name.
    pub(crate) fn stage(self: &Arc<Self>, name: &str) -> Result<StagedFile, RunDirError> {
        failpoint::reach("file.write");
        let failed = |source| RunDirError::write(&self.path.join(name), source);
        let (temporary, file) = self.temporary().map_err(failed)?;

        Ok(StagedFile {
            directory: Arc::clone(self),
            file,
            temporary: Some(temporary),
            name: name.to_owned(),
        })
    }

    /// Whether the file contains exactly `bytes`. Returns `false` for an unreadable file, so that it is rewritten.
    pub(crate) fn holds(&self, name: &str, bytes: &[u8]) -> bool {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let Ok(fd) = rustix::fs::openat(&self.fd, name, flags, Mode::empty()) else {
            return false;
        };

        let file = File::from(fd);
        let same_length = file
            .metadata()
            .is_ok_and(|metadata| metadata.is_file() && metadata.len() == bytes.len() as u64);
        if !same_length {
            return false;
        }

        let mut content = Vec::with_capacity(bytes.len());
        // Read one extra byte, in case the file is growing.
        let read = file.take(bytes.len() as u64 + 1).read_to_end(&mut content);
        read.is_ok() && content == bytes
    }

    fn temporary(&self) -> io::Result<(String, File)> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC | OFlags::NOFOLLOW;

        for _ in 0..TEMPORARY_NAMES_MAX {
            let n = NEXT.fetch_add(1, Ordering::Relaxed);
            let name = format!("{LEFTOVER_START}{}-{n}{LEFTOVER_END}", process::id());
            match rustix::fs::openat(&self.fd, &name, flags, Mode::from_raw_mode(0o666)) {
                Ok(fd) => return Ok((name, fd.into())),
                Err(Errno::EXIST) => {}
                Err(errno) => return Err(errno.into()),
            }
        }

        Err(io::Error::from(io::ErrorKind::AlreadyExists))
    }

    /// Makes this directory's entries durable, if the file system supports that.
    pub(super) fn sync(&self) -> Result<(), RunDirError> {
        failpoint::reach("file.sync");
        match rustix::fs::fsync(&self.fd) {
            // Some network file systems cannot sync directories.
            Ok(()) | Err(Errno::INVAL | Errno::NOTSUP) => Ok(()),
            Err(errno) => Err(RunDirError::write(&self.path, errno)),
        }
    }

    /// Syncs the entire file system that contains this directory.
    pub(super) fn sync_file_system(&self) -> Result<(), RunDirError> {
        failpoint::reach("file.sync");
        rustix::fs::syncfs(&self.fd).map_err(|errno| RunDirError::write(&self.path, errno))
    }

    pub(super) fn touch(&self) -> Result<(), RunDirError> {
        let now = Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_NOW,
        };
        let times = Timestamps {
            last_access: now,
            last_modification: now,
        };
        rustix::fs::futimens(&self.fd, &times).map_err(|errno| RunDirError::write(&self.path, errno))
    }

    /// Removes incomplete files from this directory and from the problem and round directories.
    pub(super) fn remove_leftovers(&self) -> Result<(), RunDirError> {
        remove_leftovers(&self.path, LEVELS).map_err(|source| RunDirError::open(&self.path, source))
    }
}

/// A file with a temporary name. It is removed on drop.
#[derive(Debug)]
pub(crate) struct StagedFile {
    directory: Arc<DirectoryHandle>,
    file: File,
    /// The temporary name, or `None` once the file has been renamed.
    temporary: Option<String>,
    name: String,
}

impl StagedFile {
    /// Appends all of `content`.
    pub(crate) fn append(&mut self, mut content: impl Read) -> Result<(), RunDirError> {
        io::copy(&mut content, &mut self.file).map_err(|source| self.failed(source))?;
        Ok(())
    }

    /// Returns the content, and its length in bytes. Nothing may be appended after this call.
    pub(crate) fn content(&mut self) -> Result<(&File, u64), RunDirError> {
        let length = self
            .file
            .stream_position()
            .map_err(|source| self.failed(source))?;
        self.file.rewind().map_err(|source| self.failed(source))?;
        Ok((&self.file, length))
    }

    pub(super) fn failed(&self, source: io::Error) -> RunDirError {
        RunDirError::write(&self.directory.path.join(&self.name), source)
    }

    pub(super) fn sync(&self) -> Result<(), RunDirError> {
        self.file.sync_all().map_err(|source| self.failed(source))
    }

    pub(super) fn rename(mut self) -> Result<(), RunDirError> {
        let temporary = self.temporary.take().expect("a file is renamed once");
        failpoint::reach("file.rename");

        let fd = &self.directory.fd;
        if let Err(errno) = rustix::fs::renameat(fd, &temporary, fd, &self.name) {
            self.temporary = Some(temporary);
            return Err(self.failed(errno.into()));
        }
        Ok(())
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        if let Some(temporary) = &self.temporary {
            // If this fails, the file is removed at the next startup.
            rustix::fs::unlinkat(&self.directory.fd, temporary, AtFlags::empty()).ok();
        }
    }
}

fn remove_leftovers(path: &Path, levels: u32) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // `file_type` does not follow symlinks, so links to directories are skipped.
        let kind = entry.file_type()?;
        let name = entry.file_name();
        let name = name.to_string_lossy();

        if kind.is_file() && name.starts_with(LEFTOVER_START) && name.ends_with(LEFTOVER_END) {
            fs::remove_file(entry.path())?;
        } else if kind.is_dir() && levels > 1 && !name.starts_with('.') {
            remove_leftovers(&entry.path(), levels - 1)?;
        }
    }
    Ok(())
}
