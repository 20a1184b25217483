//! What the runs of an output directory show about the files that methods write.
//!
//! A run that finds all of its replies in a cache writes nothing, so only an earlier run can reveal that cache.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::MethodFiles;
use super::memory::{shortlist, take_evenly, without_hashes};

/// The most written files that are remembered of one run, and that a new run stores.
const OUTPUTS_MAX: usize = 5_000;

/// The files of the runs in one output directory.
#[derive(Clone, Debug, Default)]
pub struct FileHistory {
    /// The runs of external methods, in any order.
    pub runs: Vec<Arc<FileUse>>,
    /// The directories of the local runs whose files are unknown.
    pub unreadable: BTreeSet<String>,
}

/// The files that one run has read and written. A hash in a path is replaced by `*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileUse {
    /// The name of its method.
    method: String,
    /// The path from the working directory, by the absolute path.
    read: BTreeMap<String, String>,
    /// A file below the working directory appears with both paths.
    written: BTreeSet<String>,
}

impl FileHistory {
    /// Returns the files that count as written by `method`.
    ///
    /// The absolute paths come from all methods, since a renamed copy still has the same cache. The relative ones find
    /// the cache of a moved project. They come only from namesakes, since another project may use the same file names.
    pub fn outputs_for(&self, method: &str) -> BTreeSet<String> {
        let mut outputs = BTreeSet::new();
        for run in &self.runs {
            let applies = |path: &&String| run.method == method || Path::new(path).is_absolute();
            outputs.extend(run.written.iter().filter(applies).cloned());
        }
        likeliest_caches(outputs, self.runs.iter().flat_map(|run| &run.read))
    }

    /// Names those of its `outputs` that a run of `method` has read or looked for, by their paths from the working directory.
    pub fn own_files_of(&self, method: &str, outputs: &BTreeSet<String>) -> BTreeSet<String> {
        let namesakes = self.runs.iter().filter(|run| run.method == method);
        let names = namesakes
            .flat_map(|run| &run.read)
            .filter(|(path, name)| outputs.contains(*path) || outputs.contains(*name))
            .map(|(_, name)| name.clone());
        shortlist(names.collect())
    }
}

impl FileUse {
    /// Condenses the records of a run of `method`.
    pub fn new(method: &str, files: &MethodFiles) -> Self {
        let mut written = BTreeSet::new();
        for path in files.left_behind() {
            let dirs = files.working_dirs.iter();
            let relative = dirs.filter_map(|dir| Path::new(path).strip_prefix(dir).ok()?.to_str());
            written.extend(relative.chain([path]).map(without_hashes));
        }

        // The run that wrote these may be deleted.
        for file in files.own_reads().filter(|file| !files.is_written(&file.path)) {
            written.insert(without_hashes(&file.path));
        }

        let read: BTreeMap<String, String> = files
            .data_reads()
            .map(|file| (without_hashes(&file.path), without_hashes(&file.from_working_dir)))
            .collect();
        Self {
            method: method.to_owned(),
            written: likeliest_caches(written, read.iter()),
            read,
        }
    }

    /// Whether it has every file of `other`.
    pub fn includes(&self, other: &Self) -> bool {
        self.written.is_superset(&other.written) && other.read.keys().all(|path| self.read.contains_key(path))
    }
}

/// Keeps at most [`OUTPUTS_MAX`] paths. Logs must not displace a file that was `read`, or that is named by a hash.
fn likeliest_caches<'a>(
    written: BTreeSet<String>,
    read: impl Iterator<Item = (&'a String, &'a String)>,
) -> BTreeSet<String> {
    let read: BTreeSet<&str> = read
        .flat_map(|(path, name)| [path.as_str(), name.as_str()])
        .collect();
    take_evenly(written, OUTPUTS_MAX, |path| {
        read.contains(path) || path.contains('*')
    })
}
