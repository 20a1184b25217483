//! The built-in benchmarks. Building all of them would slow every start down, so each is built on its first use.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, OnceLock};

use super::files::{self, BenchmarkFiles, FileSource, MANIFEST};
use super::layout::{self, TestSource};
use super::manifest::BenchmarkManifest;
use super::recognition::Recognition;
use super::{Benchmark, RowLayout};

/// Why a built-in benchmark has no mistake.
const IS_TESTED: &str = "a test reads every built-in benchmark";

static BENCHMARKS: LazyLock<BTreeMap<&str, OnceLock<Benchmark>>> = LazyLock::new(|| {
    let names = files::built_in_names();
    names.map(|name| (name, OnceLock::new())).collect()
});

static OUTLINES: LazyLock<Vec<BenchmarkOutline>> = LazyLock::new(|| {
    let read = |name| BenchmarkOutline::read(name).expect(IS_TESTED);
    files::built_in_names().map(read).collect()
});

impl Benchmark {
    /// Builds all built-in benchmarks, in the order of their names.
    pub fn built_in() -> impl Iterator<Item = &'static Self> {
        Self::built_in_names().filter_map(Self::named)
    }

    /// Returns the sorted names of the built-in benchmarks.
    pub fn built_in_names() -> impl Iterator<Item = &'static str> {
        BENCHMARKS.keys().copied()
    }

    /// The built-in benchmark with this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        let (name, benchmark) = BENCHMARKS.get_key_value(name)?;
        let build = || Self::from_files(name, BenchmarkFiles::new(FileSource::BuiltIn(name)));
        Some(benchmark.get_or_init(|| build().expect(IS_TESTED)))
    }

    /// The built-in benchmark with this title.
    pub fn titled(title: &str) -> Option<&'static Self> {
        let outline = OUTLINES.iter().find(|outline| outline.title == title)?;
        Some(outline.benchmark())
    }

    /// Returns the built-in benchmark that has this layout.
    pub fn with_layout(layout: &Arc<RowLayout>) -> Option<&'static Self> {
        let mut built = BENCHMARKS.values().filter_map(OnceLock::get);
        built.find(|benchmark| benchmark.layouts.contains(layout))
    }
}

/// The parts of a built-in benchmark that decide whether it is needed.
pub(crate) struct BenchmarkOutline {
    name: &'static str,
    title: String,
    /// The rule of each layout, in the order of [`Benchmark::layouts`].
    pub(crate) rules: Vec<Option<Recognition>>,
    /// The tests of the main layout.
    pub(crate) tests: Vec<TestSource>,
}

impl BenchmarkOutline {
    /// Returns the outlines of all built-in benchmarks.
    pub(crate) fn all() -> &'static [Self] {
        &OUTLINES
    }

    pub(crate) fn benchmark(&self) -> &'static Benchmark {
        Benchmark::named(self.name).expect("each outline belongs to a built-in benchmark")
    }

    fn read(name: &'static str) -> Option<Self> {
        let mut files = BenchmarkFiles::new(FileSource::BuiltIn(name));
        let text = files.text(MANIFEST).ok()?;
        let manifest: BenchmarkManifest = toml::from_str(&text).ok()?;

        let main_layout = manifest.main_layout();
        let mut rules = Vec::new();
        for keys in [&main_layout].into_iter().chain(manifest.layouts.values()) {
            rules.push(layout::recognition(keys, &files).ok()?);
        }

        Some(Self {
            name,
            title: manifest.title?.into_inner(),
            rules,
            tests: layout::tests(&main_layout, &mut files).ok()?,
        })
    }
}
