//! Lists and hashes the files that a download of a run directory has. It has no symbolic links and no hidden files, such
//! as a run's state.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use roundhouse_proto::Digest;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use super::name;

/// The maximum number of parts of a path. A run uses up to four: problem, sample, round and file.
pub const LEVELS_MAX: usize = 8;
/// A file is hashed in pieces of this size.
const PIECE_BYTES: u64 = 1 << 20;

/// A regular file or a directory in a run directory.
#[derive(Clone, Debug, Default)]
pub struct TreeEntry {
    /// The path within the run directory, with `/` between its parts. It is empty for the run directory itself.
    pub path: String,
    /// Whether it is a regular file.
    pub is_file: bool,
}

impl TreeEntry {
    /// Returns the entry `name` of this directory, if a download has it.
    pub fn child(&self, root: &Path, name: &str) -> Option<Self> {
        let metadata = fs::symlink_metadata(root.join(&self.path).join(name)).ok()?;
        self.child_of_kind(name, metadata.file_type())
    }

    /// Whether the run directory itself contains this entry.
    pub fn is_at_top(&self) -> bool {
        !self.path.is_empty() && !self.path.contains('/')
    }

    fn child_of_kind(&self, name: &str, kind: fs::FileType) -> Option<Self> {
        let separator = if self.path.is_empty() { "" } else { "/" };
        let is_downloaded = (kind.is_file() || kind.is_dir()) && name::check(name).is_ok();

        is_downloaded.then(|| Self {
            path: format!("{}{separator}{name}", self.path),
            is_file: kind.is_file(),
        })
    }

    /// Returns the entries of this directory, with the first path last. A directory that has been removed has none.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn children(&self, root: &Path) -> io::Result<Vec<Self>> {
        if self.path.split('/').count() >= LEVELS_MAX {
            return Ok(Vec::new());
        }
        let entries = match fs::read_dir(root.join(&self.path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };

        let mut children = Vec::new();
        for entry in entries {
            let entry = entry?;
            // All files in a run directory have UTF-8 names.
            if let Some(name) = entry.file_name().to_str()
                && let Ok(kind) = entry.file_type()
            {
                children.extend(self.child_of_kind(name, kind));
            }
        }

        // Sort a directory as if its name ended in `/`, so that the order matches that of the full file paths.
        children.sort_by_cached_key(|child| {
            let suffix = if child.is_file { "" } else { "/" };
            Reverse(format!("{}{suffix}", child.path))
        });
        Ok(children)
    }

    /// Opens this file, and returns it with its length in bytes. Returns `None` if it is no longer a regular file.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn open(&self, root: &Path) -> io::Result<Option<(File, u64)>> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let file = match rustix::fs::open(root.join(&self.path), flags, Mode::empty()) {
            Err(Errno::NOENT | Errno::LOOP) => return Ok(None),
            opened => File::from(opened?),
        };

        let metadata = file.metadata()?;
        Ok(metadata.is_file().then_some((file, metadata.len())))
    }

    /// Hashes the paths and the contents of this file, or of the files below this directory.
    ///
    /// # Errors
    /// Fails if one of them cannot be read.
    pub fn digest(&self, root: &Path) -> io::Result<Digest> {
        let mut listing = Vec::new();
        let mut piece = Vec::new();
        let mut pending = vec![self.clone()];

        while let Some(entry) = pending.pop() {
            if !entry.is_file {
                pending.extend(entry.children(root)?);
            } else if let Some((file, length)) = entry.open(root)? {
                listing.extend(format!("{}\n{length}\n", entry.path).as_bytes());

                let mut content = file.take(length);
                while content.limit() > 0 {
                    piece.resize(content.limit().min(PIECE_BYTES) as usize, 0);
                    content.read_exact(&mut piece)?;
                    listing.extend(Digest::compute(&piece).0);
                }
            }
        }
        Ok(Digest::compute(&listing))
    }
}
