//! What a method's source and prompts contained when its run was submitted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{FileContent, FileRead};
use crate::Digest;

/// The files below a method's directory, whether or not it reads them. It is stored as a JSON blob.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceSnapshot {
    /// The contents that the workers had, by the path from the method's directory.
    pub files: BTreeMap<String, BTreeSet<FileContent>>,
    /// The files that earlier runs had written, from [`super::FileHistory::outputs_for`]. They may change.
    pub outputs: BTreeSet<String>,
}

/// A file that differs from the version with which a run was submitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EditedFile {
    /// The path from the method's directory.
    pub name: String,
    /// The absolute path.
    pub path: PathBuf,
    /// The contents that would undo the edit.
    pub submitted: BTreeSet<FileContent>,
}

impl SourceSnapshot {
    /// Returns the name by which a client refers to the snapshot in `blob`. With the digest itself, it could download the
    /// names of files that no method has read.
    pub fn ticket(blob: Digest) -> Digest {
        Digest::compute(&blob.0)
    }

    /// Unites the workers' copies. A file that only some of them have may also be absent.
    pub fn from_copies(mut copies: Vec<BTreeMap<String, FileContent>>) -> Self {
        // A worker whose check has failed reports no files.
        copies.retain(|copy| !copy.is_empty());

        let contents_of = |name: &String| {
            copies
                .iter()
                .map(|copy| copy.get(name).copied().unwrap_or(FileContent::Absent))
                .collect()
        };
        let names: BTreeSet<&String> = copies.iter().flat_map(BTreeMap::keys).collect();
        Self {
            files: names
                .into_iter()
                .map(|name| (name.clone(), contents_of(name)))
                .collect(),
            outputs: BTreeSet::new(),
        }
    }

    /// Whether a sample has found something in one of these files that no worker had.
    pub fn contradicts(&self, read: &FileRead) -> bool {
        self.files
            .get(&read.name)
            .is_some_and(|contents| !contents.contains(&read.content))
    }

    /// Returns its blob.
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("its keys are texts")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_may_keep_its_own_copy() {
        let holding = |text: &str| FileContent::Sha256(Digest::compute(text.as_bytes()));
        let first = [
            ("host.toml".to_owned(), holding("a")),
            ("extra.txt".to_owned(), holding("a")),
        ];
        let second = [("host.toml".to_owned(), holding("b"))];
        let snapshot = SourceSnapshot::from_copies(vec![first.into(), second.into(), BTreeMap::new()]);

        let is_edit = |name: &str, content| {
            snapshot.contradicts(&FileRead {
                name: name.to_owned(),
                path: String::new(),
                from_working_dir: String::new(),
                content,
            })
        };
        assert!(!is_edit("host.toml", holding("b")));
        assert!(!is_edit("extra.txt", FileContent::Absent));
        assert!(!is_edit("unknown.txt", holding("c")));
        assert!(is_edit("host.toml", holding("c")));
        assert!(is_edit("host.toml", FileContent::Absent));
    }
}
