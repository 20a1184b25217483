//! The files that an external method has read, which decide whether it is still the same method.

mod history;
mod memory;
mod snapshot;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::history::{FileHistory, FileUse};
use self::memory::without_hashes;
pub use self::snapshot::{EditedFile, SourceSnapshot};
use crate::{Digest, SessionEvent};

/// What is known of a method's files, apart from its main file. It is the JSON blob of a
/// [`SessionEvent::FilesRead`], or the union of several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MethodFiles {
    /// Whether the method may have read further files, because it is not written in Python, has started a Python that
    /// was not traced, or has read too many.
    pub is_partial: bool,
    /// A file appears once for each content that the method has found in it.
    pub read: BTreeSet<FileRead>,
    /// The absolute paths of the files and directories that the method has written or created.
    pub written: BTreeSet<String>,
    /// The absolute paths of the files that changed between a sample's read and its end.
    pub edited: BTreeSet<String>,
    /// The files whose content was older than a sample that read them, with their earliest modification times in Unix
    /// seconds. These times are compared only with those of `created`.
    pub found: BTreeMap<String, i64>,
    /// The files that a sample has created, with the time at which the first such sample began.
    pub created: BTreeMap<String, i64>,
    /// The written files that were gone when their sample ended.
    pub removed: BTreeSet<String>,
    /// Where the samples that wrote files were started.
    pub working_dirs: BTreeSet<String>,
    /// The files that this run and others have left behind, as [`without_hashes`] names them.
    #[serde(skip)]
    outputs: BTreeSet<String>,
}

/// A file as a method has found it. A name such as `prompts/*.txt` stands for the list of those files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileRead {
    /// The path from the directory of the method's main file.
    pub name: String,
    /// The absolute path.
    pub path: String,
    /// The path from the working directory.
    pub from_working_dir: String,
    /// What the file held.
    pub content: FileContent,
}

impl FileRead {
    /// Whether this stands for a list of files.
    pub fn is_listing(&self) -> bool {
        Path::new(&self.path).file_stem().is_some_and(|stem| stem == "*")
    }
}

/// What a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileContent {
    /// There is no file that can be read.
    Absent,
    /// The hash of its bytes.
    Sha256(Digest),
    /// The file changed before it could be hashed.
    Overwritten,
}

/// The blobs in which some sessions have recorded their files.
#[derive(Debug, Default)]
pub struct FileRecords {
    blobs: BTreeSet<Digest>,
    /// Whether a session that has begun has no record.
    has_gap: bool,
}

impl FileRecords {
    /// Finds the records among the events of some sessions.
    pub fn find<'e>(sessions: impl IntoIterator<Item = &'e [SessionEvent]>) -> Self {
        let mut records = Self::default();
        for events in sessions {
            let mut has_record = false;
            for event in events {
                if let SessionEvent::FilesRead { files } = event {
                    records.blobs.insert(*files);
                    has_record = true;
                }
            }
            records.has_gap |= !has_record && !events.is_empty();
        }
        records
    }

    /// Adds the `current` records of a run in progress. Returns the new ones, if there are any.
    pub fn update(&mut self, mut current: Self) -> Option<Self> {
        current.blobs.retain(|blob| self.blobs.insert(*blob));
        (!current.blobs.is_empty()).then_some(current)
    }

    /// Unites the records. `load` reads a blob of their run.
    pub fn load(&self, load: impl Fn(&Digest) -> Option<Bytes>) -> MethodFiles {
        let mut all = MethodFiles {
            is_partial: self.has_gap,
            ..MethodFiles::default()
        };

        for blob in &self.blobs {
            let bytes = load(blob).unwrap_or_default();
            match serde_json::from_slice(&bytes) {
                Ok(files) => all.merge(files),
                Err(_) => all.is_partial = true,
            }
        }

        let left_behind: Vec<String> = all.left_behind().map(without_hashes).collect();
        all.outputs.extend(left_behind);
        all
    }
}

impl MethodFiles {
    /// Unites the records of some sessions. `load` reads a blob of their run.
    pub fn from_sessions<'e>(
        sessions: impl IntoIterator<Item = &'e [SessionEvent]>,
        load: impl Fn(&Digest) -> Option<Bytes>,
    ) -> Self {
        FileRecords::find(sessions).load(load)
    }

    /// Adds the files that other runs have written, from [`FileHistory::outputs_for`].
    pub fn add_outputs<'a>(&mut self, paths: impl IntoIterator<Item = &'a String>) {
        self.outputs.extend(paths.into_iter().cloned());
    }

    /// Takes over all that `other` knows of written files.
    pub fn add_writes_of(&mut self, other: &Self) {
        self.written.extend(other.written.iter().cloned());
        self.add_outputs(&other.outputs);
    }

    /// Whether it names no file.
    pub fn is_empty(&self) -> bool {
        let changes = [&self.written, &self.edited, &self.removed];
        self.read.is_empty() && self.created.is_empty() && changes.iter().all(|paths| paths.is_empty())
    }

    /// Returns the reads of the files that the method does not write itself.
    pub fn inputs(&self) -> impl Iterator<Item = &FileRead> {
        self.read.iter().filter(|file| !self.is_output(file))
    }

    /// Returns the hash of each input that exists, by its name. One with several contents gets a hash of their hashes.
    pub fn hashes(&self) -> BTreeMap<String, Digest> {
        let mut hashes = BTreeMap::new();
        for file in self.inputs() {
            if let FileContent::Sha256(sha256) = file.content {
                let known = hashes.entry(file.name.clone()).or_insert(sha256);
                if *known != sha256 {
                    *known = Digest::compute(&[known.0, sha256.0].concat());
                }
            }
        }
        hashes
    }

    /// Names the inputs that changed while the method was being measured.
    pub fn changed_meanwhile(&self) -> BTreeSet<String> {
        let mut first_contents = BTreeMap::new();
        let mut changed = BTreeSet::new();

        for file in self.inputs() {
            let first = *first_contents.entry(&file.name).or_insert(file.content);
            if file.content != first || first == FileContent::Overwritten || self.edited.contains(&file.path)
            {
                changed.insert(file.name.clone());
            }
        }
        changed
    }

    /// Adds further records of the same run.
    pub fn merge(&mut self, other: Self) {
        self.is_partial |= other.is_partial;
        self.read.extend(other.read);
        self.written.extend(other.written);
        self.edited.extend(other.edited);
        self.removed.extend(other.removed);
        self.working_dirs.extend(other.working_dirs);
        self.outputs.extend(other.outputs);
        keep_earliest(&mut self.found, other.found);
        keep_earliest(&mut self.created, other.created);
    }
}

fn keep_earliest(times: &mut BTreeMap<String, i64>, others: BTreeMap<String, i64>) {
    for (path, time) in others {
        let earliest = times.entry(path).or_insert(time);
        *earliest = time.min(*earliest);
    }
}
