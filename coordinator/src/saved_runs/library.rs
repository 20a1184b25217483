//! Caches the contents of run directories until their files change.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;

use roundhouse_core::run::ReportLanguage;
use roundhouse_results::analysis::run_pair::RunPair;
use roundhouse_results::analysis::score_table::ScoreTable;
use roundhouse_results::analysis::score_table::comparisons::ComparisonSource;
use roundhouse_results::analysis::score_table::scored_run::LeftOutRun;
use roundhouse_results::analysis::score_table::scored_run::ScoredRun;
use roundhouse_results::analysis::tried_methods::{TriedMethod, count_other_tries};
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::comparison::ComparisonFigures;
use roundhouse_results::model::run_data::RunData;
use roundhouse_results::model::summary::SummaryDocument;
use roundhouse_storage::data_dir::STATE_DIR;

use crate::saved_runs::terms::TERMS_FILE;
use crate::saved_runs::{self, RunPath};

/// The maximum number of runs to list. The newest are kept.
const RUNS_MAX: usize = 1_000;
/// The maximum number of runs whose problems are cached in memory.
const CACHED_RUNS_MAX: usize = 16;
/// The maximum number of cached comparisons.
const CACHED_PAIRS_MAX: usize = 16;

/// Identifies the version of a file that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileVersion {
    bytes: u64,
    changed: SystemTime,
}

impl FileVersion {
    /// Returns the version of a run's summary.json, or `None` if the file does not exist.
    fn read(run: &Path) -> Option<Self> {
        Self::from_file(&run.join(SUMMARY_FILE))
    }

    /// Makes this version change with `other` too.
    fn include(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.changed = self.changed.max(other.changed);
    }

    fn from_file(path: &Path) -> Option<Self> {
        let data = fs::metadata(path).ok()?;
        Some(Self {
            bytes: data.len(),
            changed: data.modified().ok()?,
        })
    }
}

/// A bounded cache. Each value is keyed by the version of the file that it was computed from. The oldest entries are
/// evicted first.
struct BoundedCache<K, T> {
    slots: Mutex<VecDeque<(K, CacheSlot<T>)>>,
    capacity: usize,
}

/// A cache slot. It stays locked while its value is computed, so that concurrent callers compute the value only once.
type CacheSlot<T> = Arc<Mutex<Option<T>>>;

impl<K: PartialEq, T: Clone> BoundedCache<K, T> {
    fn new(capacity: usize) -> Self {
        Self {
            slots: Mutex::default(),
            capacity,
        }
    }

    /// Returns the cached value for `key`, calling `make` on a miss.
    fn value<E>(&self, key: K, make: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let slot = self.slot(key);
        let mut value = slot.lock();
        match &*value {
            Some(value) => Ok(value.clone()),
            None => Ok(value.insert(make()?).clone()),
        }
    }

    /// Like [`Self::value`], for a `make` that cannot fail.
    fn infallible_value(&self, key: K, make: impl FnOnce() -> T) -> T {
        let Ok(value) = self.value(key, || Ok::<_, Infallible>(make()));
        value
    }

    fn slot(&self, key: K) -> CacheSlot<T> {
        let mut slots = self.slots.lock();
        if let Some((_, slot)) = slots.iter().find(|(cached_key, _)| *cached_key == key) {
            return Arc::clone(slot);
        }

        let slot = CacheSlot::default();
        slots.push_front((key, Arc::clone(&slot)));
        slots.truncate(self.capacity);
        slot
    }
}

type RunCacheKey = (PathBuf, Option<FileVersion>);

/// The runs that a comparison depends on, and the name of its method.
type PairCacheKey = (Vec<RunCacheKey>, Option<String>);

fn cache_key(run: &RunPath) -> RunCacheKey {
    (run.path.clone(), FileVersion::read(&run.path))
}

/// The runs found under a set of directories.
pub(crate) struct RunLibrary {
    dirs: Vec<PathBuf>,
    figures: BoundedCache<RunCacheKey, Arc<SummaryDocument>>,
    runs: BoundedCache<RunCacheKey, Arc<RunData>>,
    tried: BoundedCache<(RunCacheKey, bool), Option<Arc<TriedMethod>>>,
    pairs: BoundedCache<PairCacheKey, Arc<Option<RunPair>>>,
    compared: BoundedCache<[RunCacheKey; 2], Option<ComparisonFigures>>,
    scored: BoundedCache<RunCacheKey, Arc<Result<ScoredRun, LeftOutRun>>>,
    table: BoundedCache<Vec<RunCacheKey>, Arc<ScoreTable>>,
}

impl RunLibrary {
    pub(crate) fn new(dirs: Vec<PathBuf>) -> Self {
        Self {
            dirs,
            figures: BoundedCache::new(RUNS_MAX),
            runs: BoundedCache::new(CACHED_RUNS_MAX),
            tried: BoundedCache::new(RUNS_MAX),
            pairs: BoundedCache::new(CACHED_PAIRS_MAX),
            compared: BoundedCache::new(RUNS_MAX),
            scored: BoundedCache::new(RUNS_MAX),
            table: BoundedCache::new(1),
        }
    }

    /// Lists the runs, newest first.
    pub(crate) fn list(&self) -> Vec<RunPath> {
        let mut found = saved_runs::find(&self.dirs);
        found.truncate(RUNS_MAX);
        found
    }

    /// Returns the absolute paths of the runs that have stored state. A coordinator might be working on these runs.
    pub(crate) fn with_state(&self) -> Vec<PathBuf> {
        let runs = self.list().into_iter().map(|run| run.real);
        runs.filter(|real| real.join(STATE_DIR).exists()).collect()
    }

    /// Returns a run's statistics, or `None` if it has no summary.json yet.
    pub(crate) fn figures(&self, run: &RunPath) -> anyhow::Result<Option<Arc<SummaryDocument>>> {
        let Some(version) = FileVersion::read(&run.path) else {
            return Ok(None);
        };
        self.figures
            .value((run.path.clone(), Some(version)), || run.figures().map(Arc::new))
            .map(Some)
    }

    /// Loads a run and its problems. Without a summary.json, only the problem names are available.
    pub(crate) fn run(&self, run: &RunPath) -> anyhow::Result<Arc<RunData>> {
        let read = || run.read().map(Arc::new);
        match self.key_with_stages(run) {
            (_, None) => read(),
            key => self.runs.value(key, read),
        }
    }

    /// Returns a key that also changes when a baseline gets a later stage, or a method a new conclusion.
    fn key_with_stages(&self, run: &RunPath) -> RunCacheKey {
        let (path, mut version) = cache_key(run);
        if let Some(version) = &mut version
            && let Ok(Some(summary)) = self.figures(run)
        {
            let dirs = saved_runs::stages::find(&summary, &path).into_values().flatten();
            let terms = FileVersion::from_file(&path.join(TERMS_FILE));
            for file in dirs.filter_map(|dir| FileVersion::read(&dir)).chain(terms) {
                version.include(file);
            }
        }
        (path, version)
    }

    /// Returns the table that `coordinator compare --table` prints for `runs`.
    pub(crate) fn scores(&self, runs: &[RunPath]) -> Arc<ScoreTable> {
        // A run can be superseded while its summary stays the same.
        let score_key = |run: &RunPath| {
            let (name, version) = self.key_with_stages(run);
            (name, if run.is_superseded { None } else { version })
        };
        let scored = |run: &RunPath| {
            self.scored
                .infallible_value(score_key(run), || Arc::new(run.scored()))
        };

        let keys = runs.iter().map(score_key).collect();
        self.table.infallible_value(keys, || {
            let scored_runs: Vec<_> = runs.iter().map(scored).collect();
            let mut table = ScoreTable::from_runs(scored_runs.iter().map(Arc::as_ref));
            self.add_comparisons(&mut table, runs);
            Arc::new(table)
        })
    }

    /// Compares two runs as `coordinator compare` does. Returns `None` if either run has no results.
    pub(crate) fn pair(&self, a: &RunPath, b: &RunPath) -> anyhow::Result<Arc<Option<RunPair>>> {
        self.named_pair(a, b, None)
    }

    /// Like [`Self::pair`], but the method of `b` may get another `name`.
    fn named_pair(
        &self,
        a: &RunPath,
        b: &RunPath,
        name: Option<String>,
    ) -> anyhow::Result<Arc<Option<RunPair>>> {
        let mut key = vec![self.key_with_stages(a), self.key_with_stages(b)];
        if key.iter().any(|(_, version)| version.is_none()) {
            return Ok(Arc::new(None));
        }

        let neighbours = saved_runs::beside(&b.path);
        key.extend(neighbours.iter().map(cache_key));

        self.pairs.value((key, name.clone()), || {
            let (data_a, data_b) = std::thread::scope(|scope| {
                // Load the second run in parallel. The call below gets it from the cache, or hits the same error.
                scope.spawn(|| self.run(b));
                anyhow::Ok((self.run(a)?, self.run(b)?))
            })?;

            let mut pair = RunPair::compare((&a.key, &data_a), (&b.key, &data_b));
            if pair.as_ref().is_some_and(RunPair::has_outcome) {
                let tried: Vec<_> = neighbours
                    .iter()
                    .filter_map(|run| self.tried_method(run))
                    .collect();
                count_other_tries(pair.as_mut_slice(), tried.iter().map(Arc::as_ref));
            }
            if let Some((pair, name)) = pair.as_mut().zip(name) {
                pair.rename_method(name);
            }
            Ok(Arc::new(pair))
        })
    }

    /// Appends the comparisons to the table of `runs`.
    pub(crate) fn add_comparisons(&self, table: &mut ScoreTable, runs: &[RunPath]) {
        table.add_comparisons(&ListedRuns { library: self, runs });
    }

    /// Returns the comparison with the newest conclusion. The list of runs reports those that cannot be read.
    pub(crate) fn newest_comparison(
        &self,
        scores: &ScoreTable,
        runs: &[RunPath],
    ) -> Option<Arc<Option<RunPair>>> {
        let listed = ListedRuns { library: self, runs };
        let newest = scores.newest_comparison()?;
        let baseline = listed.find(newest.baseline.as_ref()?)?;

        // The table may number the method's versions differently than its experiment has.
        let name = scores.method_of(&newest.run, ReportLanguage::En);
        self.named_pair(baseline, listed.find(&newest.run)?, name).ok()
    }

    fn tried_method(&self, run: &RunPath) -> Option<Arc<TriedMethod>> {
        let key = (self.key_with_stages(run), run.is_superseded);
        self.tried
            .infallible_value(key, || run.tried_method().map(Arc::new))
    }
}

/// The runs of one table.
struct ListedRuns<'a> {
    library: &'a RunLibrary,
    runs: &'a [RunPath],
}

impl ListedRuns<'_> {
    fn find(&self, key: &str) -> Option<&RunPath> {
        self.runs.iter().find(|run| run.key == key)
    }
}

impl ComparisonSource for ListedRuns<'_> {
    fn compare(&self, baseline: &str, method: &str) -> Option<ComparisonFigures> {
        let library = self.library;
        let runs = [self.find(baseline)?, self.find(method)?];
        let key = runs.map(|run| library.key_with_stages(run));

        library.compared.infallible_value(key, || {
            let [baseline_data, method_data] = runs.map(|run| library.run(run).ok());
            RunPair::compare((baseline, &*baseline_data?), (method, &*method_data?))?.figures()
        })
    }

    fn tried_beside(&self, method: &str) -> Vec<Arc<TriedMethod>> {
        let neighbours = self.find(method).map(|run| saved_runs::beside(&run.path));
        let runs = neighbours.iter().flatten();
        runs.filter_map(|run| self.library.tried_method(run)).collect()
    }
}
