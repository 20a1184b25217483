//! What a method's source and prompts contained when its run was submitted.

use std::collections::{BTreeMap, BTreeSet};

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

impl SourceSnapshot {
    /// Returns the name by which a client refers to the snapshot in `blob`. With the digest itself, it could download the
    /// names of files that no method has read.
    pub fn ticket(blob: Digest) -> Digest {
        Digest::compute(&blob.0)
    }

    /// Adds one worker's copy.
    pub fn add(&mut self, files: BTreeMap<String, FileContent>) {
        for (name, content) in files {
            self.files.entry(name).or_default().insert(content);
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
