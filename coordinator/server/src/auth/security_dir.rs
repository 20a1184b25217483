//! The `security` directory inside the data directory, which holds credentials, keys and access files.
//!
//! Only the owner can access the directory, and its files are replaced atomically.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::SecurityError;
use roundhouse_storage::disk::if_found;
use roundhouse_storage::private_file;

/// The security directory of a coordinator.
#[derive(Clone, Debug)]
pub struct SecurityDir(PathBuf);

impl SecurityDir {
    /// Returns the security directory for a data directory. It need not exist yet.
    pub fn for_data_dir(data_dir: &Path) -> Self {
        Self(data_dir.join("security"))
    }

    /// Returns the path of a file in this directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Returns the path of the default credentials file.
    pub fn credentials(&self) -> PathBuf {
        self.file("credentials.json")
    }

    /// Returns the directory that holds the access files.
    pub fn access_dir(&self) -> PathBuf {
        self.file("access")
    }

    /// Creates the directory if necessary, and restricts its permissions.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn create(&self) -> Result<(), SecurityError> {
        let access = self.access_dir();
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&access)
            .map_err(io("make", &access))?;

        for dir in [&self.0, &access] {
            // An existing directory may have looser permissions.
            fs::set_permissions(dir, fs::Permissions::from_mode(0o700))
                .map_err(io("restrict the permissions of", dir))?;
        }
        Ok(())
    }

    /// Blocks until it acquires an exclusive lock, which is held until the returned file is dropped.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn lock(&self) -> Result<File, SecurityError> {
        self.create()?;

        let path = self.file("lock");
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(io("open", &path))?;
        file.lock().map_err(io("lock", &path))?;
        Ok(file)
    }
}

/// Atomically writes a file that only its owner can read. The data is durable when this returns.
///
/// # Errors
/// Fails on a disk error.
pub fn write_private(path: &Path, text: &str) -> Result<(), SecurityError> {
    private_file::write(path, text).map_err(io("write", path))
}

/// Reads a file as text, or returns `None` if it does not exist.
pub(super) fn read_if_exists(path: &Path) -> Result<Option<String>, SecurityError> {
    if_found(roundhouse_proto::text::read(path)).map_err(io("read", path))
}

pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SecurityError {
    let path = path.to_owned();
    move |source| SecurityError::Io { action, path, source }
}

pub(super) fn damaged(path: &Path, detail: impl fmt::Display) -> SecurityError {
    SecurityError::Damaged {
        path: path.to_owned(),
        detail: detail.to_string(),
    }
}
