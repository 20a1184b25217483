//! Finds the stores of the runs in an output directory, and takes blobs from them. It never opens or locks one.

use std::cmp::Reverse;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use roundhouse_dataset::BlobSpool;
use roundhouse_proto::Digest;
use roundhouse_storage::blobs::sharing::SharingReport;
use roundhouse_storage::blobs::{BLOBS_DIR, BlobStore};
use roundhouse_storage::data_dir::{STATE_DIR, state_dir_of};

use super::ProblemCache;

/// The maximum number of entries that are read from one directory.
const ENTRIES_MAX: usize = 10_000;
/// The maximum number of directories that are examined.
const DIRECTORIES_MAX: usize = 50_000;
/// The number of newest stores that are searched for a blob whose place is not known.
const SEARCHED_STORES_MAX: usize = 32;
/// A smaller blob is written sooner than it is found.
const SEARCHED_BYTES_MIN: usize = 4_096;

impl ProblemCache {
    /// Gives a new `store` those of `digests` that other runs have, and removes them from `parts`.
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    pub fn share(
        &self,
        digests: &[Digest],
        parts: &mut BlobSpool,
        store: &BlobStore,
    ) -> io::Result<SharingReport> {
        let newest = self.data_dirs().into_iter().take(SEARCHED_STORES_MAX);
        let blob_dirs: Vec<PathBuf> = newest.map(|data_dir| data_dir.join(BLOBS_DIR)).collect();
        if blob_dirs.is_empty() {
            return Ok(SharingReport::default());
        }

        let report = store.share(digests, |digest| {
            let mut candidates = Vec::new();
            if let Some(place) = parts.place_of(digest) {
                candidates.extend(place.file().map(Path::to_owned));
                if place.length() >= SEARCHED_BYTES_MIN {
                    candidates.extend(blob_dirs.iter().map(|dir| digest.path_in(dir)));
                }
            }
            candidates
        })?;

        for digest in &report.stored {
            parts.remove(digest);
        }
        Ok(report)
    }

    /// Returns the data directories of this user's runs, the newest first.
    pub(super) fn data_dirs(&self) -> Vec<PathBuf> {
        let Some(output_dir) = &self.output_dir else {
            return Vec::new();
        };

        let (runs, others): (Vec<_>, Vec<_>) = subdirectories(output_dir).partition(|dir| has_state(dir));
        let in_experiments = others.iter().flat_map(|dir| subdirectories(dir));
        let examined = runs.into_iter().chain(in_experiments).take(DIRECTORIES_MAX);

        let mut stores: Vec<_> = examined.filter_map(|dir| own_store(&dir)).collect();
        stores.sort_by_key(|(created, _)| Reverse(*created));
        stores.into_iter().map(|(_, data_dir)| data_dir).collect()
    }
}

fn subdirectories(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .take(ENTRIES_MAX)
        .flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_file()))
        .map(|entry| entry.path())
}

fn has_state(dir: &Path) -> bool {
    let state = dir.join(STATE_DIR).symlink_metadata();
    state.is_ok_and(|state| state.is_dir() || state.is_file())
}

/// Returns when a run's store was created, and its data directory. Another user's outlines could name any tests.
fn own_store(run_dir: &Path) -> Option<(SystemTime, PathBuf)> {
    if !has_state(run_dir) {
        return None;
    }

    let data_dir = state_dir_of(run_dir).ok()?;
    if data_dir.metadata().ok()?.uid() != rustix::process::geteuid().as_raw() {
        return None;
    }

    let created = data_dir.join(BLOBS_DIR).metadata().ok()?.modified().ok()?;
    Some((created, data_dir))
}
