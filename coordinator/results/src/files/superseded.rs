//! superseded.json, which lists the ids of the runs that `submit --new` had replaced when a run was submitted.
//!
//! It is in the newer run's directory, since a run's files depend only on its own records.

use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::Path;

use bytes::Bytes;
use roundhouse_core::run::{RunSpec, SUPERSEDED_MAX};

/// The name of the file.
pub(crate) const SUPERSEDED_FILE: &str = "superseded.json";
/// No more of the file is read.
const FILE_BYTES_MAX: u64 = 64 * SUPERSEDED_MAX as u64;

/// Returns the ids that the run in `run_dir` lists, if it has the file.
pub fn read(run_dir: &Path) -> Option<Vec<String>> {
    let file = File::open(run_dir.join(SUPERSEDED_FILE)).ok()?;
    serde_json::from_reader(BufReader::new(file.take(FILE_BYTES_MAX))).ok()
}

/// Returns the file's name and content, if the run has it.
pub(crate) fn encode(spec: &RunSpec) -> Option<(String, Bytes)> {
    if spec.superseded.is_empty() {
        return None;
    }

    let content = serde_json::to_vec_pretty(&spec.superseded).expect("ids are strings in JSON");
    Some((SUPERSEDED_FILE.to_owned(), content.into()))
}
