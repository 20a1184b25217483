//! Numbers the versions of an external method, and finds those whose replies a new run may get.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::{RunSpec, SOURCES_MAX};
use roundhouse_proto::MethodId;
use roundhouse_results::model::measurement::Aspect;

use super::{KnownRun, Planner, StoredRuns, WantedRun};

/// The most runs whose replies one run can get. Each run has copies of those that it has used.
const REPLY_SOURCES_MAX: usize = SOURCES_MAX;

/// The external method of a run.
#[derive(Clone, Debug)]
pub struct KnownMethod {
    /// Its name and its main file.
    pub id: MethodId,
    /// Whether a fleet's run needs a worker that has the method under this name.
    pub is_named: bool,
    /// The number of its version, from 1.
    pub number: u32,
    /// When `--new` asked for the run, if it did.
    pub renewed_unix_us: Option<i64>,
    /// How its other files compare with those of the wanted run.
    pub files: FileState,
}

/// How the files that a stored run's method has read compare with today's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileState {
    /// Nothing is known to have changed, but the method may have read other files.
    Unknown,
    /// All of them are known, and unchanged.
    Unchanged,
    /// These have changed.
    Edited(BTreeSet<String>),
}

/// The runs of an experiment whose method has one name.
struct MethodHistory<'a> {
    wanted: &'a KnownRun,
    usable: Vec<&'a KnownRun>,
    replaced: Vec<&'a KnownRun>,
}

impl Planner {
    /// Numbers the version of the `wanted` method, in a command that began at `started_unix_us`. Returns the names of the
    /// runs whose replies it may get. The `stored` runs need the state of their files.
    pub fn place_among_versions(
        &self,
        wanted: &mut WantedRun,
        stored: &StoredRuns,
        started_unix_us: i64,
    ) -> Vec<String> {
        let history = MethodHistory::new(&wanted.run, self.all_runs(&stored.runs), &stored.replaced);
        let number = history.current_number();
        let reply_sources = if wanted.is_paid && !wanted.is_renewed {
            history.reply_sources()
        } else {
            Vec::new()
        };

        if let Some(method) = &mut wanted.run.method {
            method.number = number;
            wanted.run.label.version = Some(number);
            method.renewed_unix_us = wanted.is_renewed.then_some(started_unix_us);
        }
        reply_sources
    }
}

impl KnownMethod {
    pub(super) fn from_spec(spec: &RunSpec) -> Option<Self> {
        let version = spec.method_version.as_ref();
        Some(Self {
            id: spec.session.external.as_ref()?.id.clone(),
            is_named: version.is_some_and(|version| version.is_named),
            number: version.map_or(1, |version| version.number),
            renewed_unix_us: version.and_then(|version| version.renewed_unix_us),
            files: FileState::Unknown,
        })
    }
}

impl KnownRun {
    /// Whether both runs have an external method of the same name, in any version.
    pub fn has_method_of(&self, other: &Self) -> bool {
        let methods = self.method.as_ref().zip(other.method.as_ref());
        methods.is_some_and(|(ours, theirs)| ours.id.name == theirs.id.name)
    }

    /// Whether both runs have an external method with the same main file and function.
    pub fn has_main_file_of(&self, other: &Self) -> bool {
        let methods = self.method.as_ref().zip(other.method.as_ref());
        methods.is_some_and(|(ours, theirs)| ours.id.is_same_code(&theirs.id))
    }

    /// Names the files that have changed since the run's method read them.
    pub fn edited_files(&self) -> Option<&BTreeSet<String>> {
        match &self.method.as_ref()?.files {
            FileState::Edited(names) => Some(names),
            FileState::Unknown | FileState::Unchanged => None,
        }
    }

    /// Whether the run's method is known to be the same today, as a built-in one always is.
    pub fn has_unchanged_method(&self) -> bool {
        self.method
            .as_ref()
            .is_none_or(|method| method.files == FileState::Unchanged)
    }
}

impl<'a> MethodHistory<'a> {
    /// Selects the runs that have the method of `wanted`. `replaced` are those that `--new` has set aside.
    fn new(
        wanted: &'a KnownRun,
        usable: impl Iterator<Item = &'a KnownRun>,
        replaced: &'a [KnownRun],
    ) -> Self {
        Self {
            wanted,
            usable: usable.filter(|run| run.has_method_of(wanted)).collect(),
            replaced: replaced.iter().filter(|run| run.has_method_of(wanted)).collect(),
        }
    }

    /// Returns the number of the version whose runs all have today's files, or else the next one.
    fn current_number(&self) -> u32 {
        let mut is_current: BTreeMap<u32, bool> = BTreeMap::new();
        for run in self.usable.iter().chain(&self.replaced) {
            if let (Some(method), Some(wanted)) = (&run.method, &self.wanted.method) {
                let is_same = method.id.sha256 == wanted.id.sha256 && run.edited_files().is_none();
                *is_current.entry(method.number).or_insert(true) &= is_same;
            }
        }

        let highest = is_current.keys().next_back().copied().unwrap_or(0);
        let current = is_current.into_iter().rfind(|(_, is_current)| *is_current);
        current.map_or(highest.saturating_add(1), |(number, _)| number)
    }

    /// Names the runs whose replies the wanted run may get if the same model still answers, the newest first.
    fn reply_sources(&self) -> Vec<String> {
        let has_subject = |run: &&KnownRun| run.has_subject_of(self.wanted);
        let mut runs: Vec<&KnownRun> = self.usable.iter().copied().filter(has_subject).collect();

        // A command with `--new` may have stopped before it created the run that takes another's place.
        let renewals = runs.iter().filter_map(|run| run.method.as_ref()?.renewed_unix_us);
        let replaced = self.replaced.iter().copied().filter(has_subject);
        let oldest_unix_us = renewals.chain(replaced.map(|run| run.started.unix_us)).max();

        runs.retain(|run| Some(run.started.unix_us) >= oldest_unix_us && self.has_same_server(run));
        runs.sort_by_key(|run| Reverse(run.started.unix_us));
        runs.truncate(REPLY_SOURCES_MAX);
        runs.iter().map(|run| run.name.clone()).collect()
    }

    fn has_same_server(&self, run: &KnownRun) -> bool {
        run.fingerprints.part("endpoint") == self.wanted.fingerprints.part("endpoint")
            && !run.differs_in(self.wanted, &[Aspect::Server, Aspect::Checkpoint])
    }
}
