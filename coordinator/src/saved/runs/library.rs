//! Reads run directories as experiments: which runs count, with their stages, versions, tries and labels. It keeps what it
//! has read until the files change.

use std::collections::BTreeSet;
use std::fs;
use std::hash::Hash;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use lru::LruCache;
use parking_lot::Mutex;
use roundhouse_core::run::ReportLanguage;
use roundhouse_results::analysis::experiment::Experiment;
use roundhouse_results::analysis::run_pair::RunPair;
use roundhouse_results::analysis::score_table::ScoreTable;
use roundhouse_results::analysis::score_table::comparisons::ComparisonSource;
use roundhouse_results::analysis::score_table::scored_run::LeftOutRun;
use roundhouse_results::analysis::score_table::scored_run::ScoredRun;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::comparison::ComparisonFigures;
use roundhouse_results::model::run_data::RunData;
use roundhouse_results::model::summary::SummaryDocument;
use roundhouse_results::model::terms::ComparisonTerms;
use roundhouse_storage::data_dir::STATE_DIR;

use crate::saved;
use crate::saved::runs::RunPath;
use crate::saved::runs::terms::TERMS_FILE;

/// The maximum number of runs to list. The newest are kept.
const RUNS_MAX: usize = 1_000;
/// The maximum number of runs whose problems are cached in memory.
const CACHED_RUNS_MAX: usize = 16;
/// The maximum number of cached comparisons.
const CACHED_PAIRS_MAX: usize = 16;
/// The maximum number of cached tables. The viewer's first page needs one for each experiment.
const CACHED_TABLES_MAX: usize = 256;

/// Identifies the version of a file that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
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

/// A bounded cache. Each value is keyed by the version of the file that it was computed from. The least recently used
/// entries are evicted first.
struct BoundedCache<K, T> {
    slots: Mutex<LruCache<K, CacheSlot<T>>>,
}

/// A cache slot. It stays locked while its value is computed, so that concurrent callers compute the value only once.
type CacheSlot<T> = Arc<Mutex<Option<T>>>;

impl<K: Eq + Hash, T: Clone> BoundedCache<K, T> {
    fn new(capacity: usize) -> Self {
        let capacity = NonZeroUsize::new(capacity).expect("every capacity is a positive constant");
        Self {
            slots: Mutex::new(LruCache::new(capacity)),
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
        let Ok(value) = self.value(key, || Ok::<_, !>(make()));
        value
    }

    fn slot(&self, key: K) -> CacheSlot<T> {
        Arc::clone(self.slots.lock().get_or_insert(key, CacheSlot::default))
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

impl Default for RunLibrary {
    fn default() -> Self {
        Self::new(Vec::new())
    }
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
            table: BoundedCache::new(CACHED_TABLES_MAX),
        }
    }

    /// Lists the runs, newest first.
    pub(crate) fn list(&self) -> Vec<RunPath> {
        let mut found = saved::runs::find(&self.dirs);
        found.truncate(RUNS_MAX);
        found
    }

    /// Whether the user has named `dir`.
    pub(crate) fn is_root(&self, dir: &Path) -> bool {
        self.dirs.iter().any(|root| root == dir)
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
            let dirs = saved::runs::stages::find(&summary, &path).into_values().flatten();
            let terms = FileVersion::from_file(&path.join(TERMS_FILE));
            for file in dirs.filter_map(|dir| FileVersion::read(&dir)).chain(terms) {
                version.include(file);
            }
        }
        (path, version)
    }

    /// Arranges the scores of `runs`. The table leaves out those that do not count, and labels the others.
    pub(crate) fn arrange(&self, runs: &[RunPath]) -> ScoreTable {
        let score = |run: &RunPath| {
            self.scored
                .infallible_value(self.score_key(run), || Arc::new(run.scored()))
        };
        let scored: Vec<_> = runs.iter().map(score).collect();
        ScoreTable::from_runs(scored.iter().map(Arc::as_ref))
    }

    /// Returns the table that `coordinator compare --table` prints for `runs`.
    pub(crate) fn scores(&self, runs: &[RunPath]) -> Arc<ScoreTable> {
        let keys = runs.iter().map(|run| self.score_key(run)).collect();
        self.table.infallible_value(keys, || {
            let mut table = self.arrange(runs);
            self.add_comparisons(&mut table, runs);
            Arc::new(table)
        })
    }

    /// A run can be superseded while its summary stays the same.
    fn score_key(&self, run: &RunPath) -> RunCacheKey {
        let (name, version) = self.key_with_stages(run);
        (name, if run.is_superseded { None } else { version })
    }

    /// Compares each of `runs` with the first one, under the labels that they have in `table`.
    pub(crate) fn compare(&self, table: &ScoreTable, runs: &[&RunPath]) -> anyhow::Result<Vec<RunPair>> {
        let data: Vec<_> = runs.iter().map(|run| self.run(run)).collect::<Result<_, _>>()?;
        let named: Vec<_> = runs
            .iter()
            .zip(&data)
            .map(|(run, data)| (run.key.as_str(), &**data))
            .collect();

        let tried = &|| self.tried_beside(runs[1..].iter().map(|run| run.path.as_path()));
        Ok(Experiment { table, tried }.compare(&named, &ComparisonTerms::from_saved(&named)))
    }

    /// Like [`Self::compare`], for two runs. Returns `None` if either has no results.
    pub(crate) fn pair(
        &self,
        table: &ScoreTable,
        a: &RunPath,
        b: &RunPath,
    ) -> anyhow::Result<Arc<Option<RunPair>>> {
        let mut key = vec![self.key_with_stages(a), self.key_with_stages(b)];
        if key.iter().any(|(_, version)| version.is_none()) {
            return Ok(Arc::new(None));
        }

        key.extend(saved::runs::beside(&b.path).iter().map(cache_key));
        let label = table.method_of(&b.key, ReportLanguage::En);
        self.pairs
            .value((key, label), || Ok(Arc::new(self.compare(table, &[a, b])?.pop())))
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

        self.pair(scores, baseline, listed.find(&newest.run)?).ok()
    }

    /// Returns the methods that were tried in the experiments of these runs.
    pub(crate) fn tried_beside<'p>(
        &self,
        run_dirs: impl IntoIterator<Item = &'p Path>,
    ) -> Vec<Arc<TriedMethod>> {
        let parent_of = |dir: &Path| Some(dir.canonicalize().ok()?.parent()?.to_owned());
        let experiments: BTreeSet<PathBuf> = run_dirs.into_iter().filter_map(parent_of).collect();
        experiments.iter().flat_map(|dir| self.tried_in(dir)).collect()
    }

    /// Returns the methods that were tried in the experiment whose directory is `dir`.
    pub(crate) fn tried_in(&self, dir: &Path) -> Vec<Arc<TriedMethod>> {
        let read = |run: &RunPath| {
            let key = (self.key_with_stages(run), run.is_superseded);
            self.tried
                .infallible_value(key, || run.tried_method().map(Arc::new))
        };
        saved::runs::inside(dir).iter().filter_map(read).collect()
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
        self.library
            .tried_beside(self.find(method).map(|run| run.path.as_path()))
    }
}
