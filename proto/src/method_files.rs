//! The files that an external method has read, which decide whether it is still the same method.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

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

    /// Returns the reads of the files that the method does not write itself.
    pub fn inputs(&self) -> impl Iterator<Item = &FileRead> {
        self.read.iter().filter(|file| !self.is_output(&file.path))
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

    fn merge(&mut self, other: Self) {
        self.is_partial |= other.is_partial;
        self.read.extend(other.read);
        self.written.extend(other.written);
        self.edited.extend(other.edited);
    }

    fn is_output(&self, path: &str) -> bool {
        let mut ancestors = Path::new(path).ancestors().filter_map(Path::to_str);
        ancestors.any(|ancestor| self.written.contains(ancestor))
    }
}
