//! Yields the selected problems in order: from the cache, from a stored run, or else from the data set.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::Context as _;
use roundhouse_dataset::outline::{self, ProblemOutline};
use roundhouse_dataset::{BlobPlace, BlobSpool, HashedBlob, LoadedDataset, ProblemHead, UnpackedProblem};
use roundhouse_proto::{Case, Digest, Harness, Language, TestSet, Tier, release};
use roundhouse_storage::blobs::BLOBS_DIR;
use tracing::debug;
use uuid::Uuid;

use super::outline_file::OutlineFile;
use super::{BlobPlaces, CachedProblem, ProblemCache};
use crate::console::count;

/// Identifies this program's file, since two builds with one name may unpack differently.
static PROGRAM: LazyLock<String> = LazyLock::new(|| match Path::new("/proc/self/exe").metadata() {
    Ok(file) => {
        let version = (file.ino(), file.len(), file.mtime(), file.mtime_nsec());
        format!("{} {version:?}", release::name())
    }
    Err(_) => Uuid::new_v4().to_string(),
});

/// Reads problems of one data set.
pub struct ProblemReader<'a> {
    cache: &'a ProblemCache,
    loaded: &'a LoadedDataset,
    tiers: &'a [Tier],
    wanted: WantedCases,
    /// The digest of all that an outline is made from, apart from the problem.
    reading: Digest,
    spool: BlobSpool,
}

/// Which cases of each problem the caller needs in memory.
#[derive(Clone, Copy)]
pub enum WantedCases {
    /// None at all.
    Nothing,
    /// Its [`outline::examples`].
    Examples,
    /// Those in the judged tiers.
    Judged,
}

/// A problem, which is the same whether or not it had to be unpacked.
pub struct ReadProblem {
    /// The outline, with its task.
    pub outline: ProblemOutline,
    /// The places of its blobs. The content of another run's file has not been checked yet.
    pub blobs: BlobPlaces,
    /// The wanted cases.
    pub cases: Vec<Case>,
}

impl<'a> ProblemReader<'a> {
    /// Creates a reader for problems that are judged on `tiers`.
    pub fn new(
        cache: &'a ProblemCache,
        loaded: &'a LoadedDataset,
        tiers: &'a [Tier],
        wanted: WantedCases,
    ) -> Self {
        let reading = format!("{} {} {tiers:?}", *PROGRAM, loaded.reading_digest());
        Self {
            cache,
            loaded,
            tiers,
            wanted,
            reading: Digest::compute(reading.as_bytes()),
            spool: BlobSpool::default(),
        }
    }

    /// Yields the problems, and unpacks only those that neither the command nor a stored run has.
    pub fn read(self, heads: Vec<&'a ProblemHead>) -> impl Iterator<Item = anyhow::Result<ReadProblem>> {
        let mut missing: BTreeSet<Digest> = heads.iter().map(|head| self.key(head)).collect();
        missing.retain(|key| {
            let cached = self.cached(key);
            cached.is_none_or(|problem| !problem.is_current(&self.loaded.info.layout))
        });

        for data_dir in self.cache.data_dirs() {
            if missing.is_empty() {
                break;
            }
            self.load_from(&data_dir, &mut missing);
        }
        self.merge(heads, missing)
    }

    /// Unpacks the problems, whatever the cache has.
    pub fn unpack(self, heads: Vec<&'a ProblemHead>) -> impl Iterator<Item = anyhow::Result<ReadProblem>> {
        let all = heads.iter().map(|head| self.key(head)).collect();
        self.merge(heads, all)
    }

    fn key(&self, head: &ProblemHead) -> Digest {
        self.loaded.problem_digest(self.reading, head)
    }

    fn cached(&self, key: &Digest) -> Option<CachedProblem> {
        self.cache.problems.lock().get(key).cloned()
    }

    /// Puts the `missing` problems that a stored run has into the cache.
    fn load_from(&self, data_dir: &Path, missing: &mut BTreeSet<Digest>) {
        let Some(mut file) = OutlineFile::open(data_dir, self.reading) else {
            return;
        };

        let blobs_dir = data_dir.join(BLOBS_DIR);
        while let Some((key, text)) = file.next_among(missing) {
            if let Some(problem) = self.locate(&text, &blobs_dir)
                && problem.is_current(&self.loaded.info.layout)
            {
                self.cache.problems.lock().insert(key, problem);
                missing.remove(&key);
            }
        }
    }

    /// Finds the blobs of an encoded outline.
    fn locate(&self, text: &[u8], blobs_dir: &Path) -> Option<CachedProblem> {
        let outline = ProblemOutline::decode(text)?;
        let mut blobs = Vec::new();
        for (&digest, &length) in &outline.blob_lengths {
            blobs.push((digest, BlobPlace::in_directory(blobs_dir, digest, length)?));
        }

        let text = self.spool.append(text).ok()?;
        Some(CachedProblem::new(self.reading, &outline, text, blobs))
    }

    /// Unpacks the `missing` problems, and takes the others from the cache.
    fn merge(
        mut self,
        heads: Vec<&'a ProblemHead>,
        missing: BTreeSet<Digest>,
    ) -> impl Iterator<Item = anyhow::Result<ReadProblem>> {
        let Self { loaded, tiers, .. } = self;
        let unpack =
            move |heads: Vec<&'a ProblemHead>| loaded.unpack_with_blobs(heads, Language::all(), tiers);

        let mut missing_heads = heads.clone();
        missing_heads.retain(|head| missing.contains(&self.key(head)));
        let mut unpacking = count::shown(loaded, missing_heads.len(), unpack(missing_heads));

        heads.into_iter().map(move |head| {
            let key = self.key(head);
            let next = if missing.contains(&key) {
                unpacking.next()
            } else if let Some(problem) = self.restore(&key) {
                return Ok(problem);
            } else {
                unpack(vec![head]).next()
            };

            let (unpacked, tests) = next.expect("each head gives one item")?;
            debug!(position = head.position, "problem unpacked");
            self.keep(key, unpacked, tests).context("store the problems")
        })
    }

    /// Rebuilds a cached problem. Returns `None` if a blob that this needs is gone or damaged.
    fn restore(&self, key: &Digest) -> Option<ReadProblem> {
        let CachedProblem { text, blobs, .. } = self.cached(key)?;
        let mut outline = ProblemOutline::decode(&text.read().ok()?)?;
        let read_blob = |wanted: Digest| {
            let (_, place) = blobs.iter().find(|(digest, _)| *digest == wanted)?;
            place.read().ok()
        };

        let harness = match outline.task.harness() {
            Some(digest) => Some(Harness::new(str::from_utf8(&read_blob(*digest)?).ok()?)),
            None => None,
        };
        outline.restore_task(harness);

        let source = match self.wanted {
            WantedCases::Nothing => None,
            WantedCases::Examples => outline.example_source,
            WantedCases::Judged => outline.tests,
        };
        let tests = match source {
            Some(digest) => TestSet::from_bytes(read_blob(digest)?).ok()?,
            None => TestSet::default(),
        };

        let cases = self.wanted_among(&tests.cases);
        Some(ReadProblem {
            outline,
            blobs,
            cases,
        })
    }

    /// Spools a problem that has just been unpacked, and adds it to the cache.
    fn keep(
        &mut self,
        key: Digest,
        unpacked: UnpackedProblem,
        tests: Option<HashedBlob>,
    ) -> std::io::Result<ReadProblem> {
        let cases = self.wanted_among(&unpacked.problem.tests.cases);
        let harness = unpacked.problem.task.harness().cloned();
        let (mut outline, contents) =
            ProblemOutline::split(unpacked, tests, &self.loaded.info.layout, self.tiers);

        let mut blobs = Vec::new();
        for content in contents {
            let digest = self.spool.put_hashed(&content)?;
            let place = self
                .spool
                .place_of(&digest)
                .expect("the blob has just been added");
            blobs.push((digest, place.clone()));
        }

        if let Some(text) = outline.encode() {
            let text = self.spool.append(&text)?;
            let problem = CachedProblem::new(self.reading, &outline, text, blobs.clone());
            self.cache.problems.lock().insert(key, problem);
        }

        outline.restore_task(harness);
        Ok(ReadProblem {
            outline,
            blobs,
            cases,
        })
    }

    fn wanted_among(&self, cases: &[Case]) -> Vec<Case> {
        match self.wanted {
            WantedCases::Nothing => Vec::new(),
            WantedCases::Examples => outline::examples(cases),
            WantedCases::Judged => cases
                .iter()
                .filter(|case| self.tiers.contains(&case.tier))
                .cloned()
                .collect(),
        }
    }
}
