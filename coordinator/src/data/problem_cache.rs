//! Lets a command list and unpack its data once, and not unpack what a run in its output directory has stored.
//!
//! A data set and the selected problems enter, and their outlines leave, with the places of their blobs. The cache never
//! sees a run's options, so none can be missing from its key. Whatever is absent or damaged is unpacked again.

mod outline_file;
mod reader;
mod stores;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_dataset::outline::{DataFileStamp, ProblemOutline};
use roundhouse_dataset::{Benchmark, BlobPlace, DatasetError, LoadedDataset, RowLayout, RowPurpose};
use roundhouse_proto::{Digest, ProblemSpec};
use roundhouse_storage::blobs::BLOBS_DIR;
use tracing::info;

pub use self::reader::{ProblemReader, ReadProblem, WantedCases};

/// The places of a problem's blobs.
type BlobPlaces = Vec<(Digest, BlobPlace)>;
type Listings = Vec<(ListingRequest, Arc<LoadedDataset>)>;

/// What a command has read so far. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ProblemCache {
    /// The directory whose runs may have the problems already.
    output_dir: Option<PathBuf>,
    listings: Arc<Mutex<Listings>>,
    /// The problems by their [`LoadedDataset::problem_digest`].
    problems: Arc<Mutex<BTreeMap<Digest, CachedProblem>>>,
}

#[derive(Debug, PartialEq)]
struct ListingRequest {
    purpose: RowPurpose,
    paths: Vec<PathBuf>,
    layouts: Vec<Digest>,
}

#[derive(Clone, Debug)]
struct CachedProblem {
    /// The digest of the data, the rules and the program that it was read with.
    reading: Digest,
    position: u32,
    tests: Option<Digest>,
    data_files: Option<DataFileStamp>,
    /// The encoded outline.
    text: BlobPlace,
    blobs: BlobPlaces,
}

impl ProblemCache {
    /// Creates a cache that also uses the runs in `output_dir`, and those of the experiments there.
    pub fn for_output_dir(output_dir: &Path) -> Self {
        Self {
            output_dir: Some(output_dir.to_owned()),
            ..Self::default()
        }
    }

    /// Lists a data set, unless the command has done so already.
    ///
    /// # Errors
    /// Fails like [`roundhouse_dataset::load`].
    pub fn list(
        &self,
        purpose: RowPurpose,
        paths: &[PathBuf],
        benchmark: Option<&Benchmark>,
    ) -> Result<Arc<LoadedDataset>, DatasetError> {
        let layouts = benchmark.into_iter().flat_map(Benchmark::layouts);
        let request = ListingRequest {
            purpose,
            paths: paths.to_vec(),
            layouts: layouts.map(|layout| layout.digest).collect(),
        };

        let mut listings = self.listings.lock();
        listings.retain(|(_, loaded)| !loaded.has_changed());
        if let Some((_, loaded)) = listings.iter().find(|(earlier, _)| *earlier == request) {
            return Ok(Arc::clone(loaded));
        }

        let loaded = Arc::new(roundhouse_dataset::load_for(purpose, paths, benchmark)?);
        listings.push((request, Arc::clone(&loaded)));
        Ok(loaded)
    }

    /// Frees the lists of problems, when no further run needs them.
    pub fn forget_listings(&self) {
        self.listings.lock().clear();
    }

    /// Moves the outlines of a run's problems to its `data_dir`, which frees their temporary files. Nobody else may be
    /// writing to that directory. A failure only costs a later command time, so it is no error.
    pub fn hand_over(&self, samples: &[ProblemSpec], data_dir: &Path) {
        let mut problems = self.problems.lock();
        if problems.is_empty() {
            return;
        }

        let first_samples = samples.iter().filter(|problem| problem.sample == 0);
        let in_run: BTreeSet<_> = first_samples
            .map(|problem| (problem.position, problem.tests))
            .collect();
        let blobs_dir = data_dir.join(BLOBS_DIR);
        let stored: Vec<(Digest, CachedProblem)> = problems
            .extract_if(.., |_, problem| {
                in_run.contains(&(problem.position, problem.tests)) && problem.is_stored_in(&blobs_dir)
            })
            .collect();

        // A repeated command leaves a run as it is, unless it had to unpack something, as after an upgrade.
        let has_news = stored.iter().any(|(_, problem)| problem.is_new());
        if stored.is_empty() || (!has_news && outline_file::exists(data_dir)) {
            return;
        }
        if let Err(error) = outline_file::write(data_dir, &stored) {
            info!(%error, "cannot store the outlines of the problems");
            problems.extend(stored);
        }
    }
}

impl CachedProblem {
    fn new(reading: Digest, outline: &ProblemOutline, text: BlobPlace, blobs: BlobPlaces) -> Self {
        Self {
            reading,
            position: outline.unpacked.problem.position,
            tests: outline.tests,
            data_files: outline.unpacked.data_files.clone(),
            text,
            blobs,
        }
    }

    /// Whether its data files are unchanged. They are not in the key, because only the unpacked row names them.
    fn is_current(&self, layout: &RowLayout) -> bool {
        self.data_files
            .as_ref()
            .is_none_or(|files| files.is_current(layout))
    }

    /// Whether this command has unpacked it.
    fn is_new(&self) -> bool {
        self.blobs.iter().any(|(_, place)| place.file().is_none())
    }

    fn is_stored_in(&self, blobs_dir: &Path) -> bool {
        self.blobs
            .iter()
            .all(|(digest, place)| BlobPlace::in_directory(blobs_dir, *digest, place.length()).is_some())
    }
}
