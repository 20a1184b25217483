//! Reads the runs in an experiment's directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use roundhouse_core::limits::pricing::{RunBudget, Spending};
use roundhouse_core::run::RunSpec;
use roundhouse_core::runs::sources::{LocalSource, SessionProgress};
use roundhouse_core::views::status::RunState;
use roundhouse_dataset::BlobSpool;
use roundhouse_proto::{Comparator, Digest, Usage};
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::summary::SummaryDocument;
use roundhouse_server::PersistentState;
use roundhouse_server::driver::CoreClock;
use roundhouse_storage::blobs::BLOBS_DIR;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_storage::disk::if_found;

use super::observations;
use crate::execute::experiment::bill::RunBill;
use crate::plan::directory::ends_with_id;
use crate::plan::{KnownRun, RunProgress, StoredRun, StoredRuns, UnreadableRun};
use crate::saved::runs::superseded;

/// An empty file in the data directory of a run whose rules `evaluate --run` has changed.
pub(crate) const AMENDED_FILE: &str = "amended";

/// What a run's store says about it.
pub(crate) struct StoredStatus {
    pub(crate) state: RunState,
    pub(crate) progress: RunProgress,
    /// Whether some session has yet to end, as opposed to having ended with an error.
    pub(crate) has_open_sessions: bool,
    pub(crate) exhausted_budget: Option<RunBudget>,
    pub(crate) spent: Spending,
    pub(crate) bill: RunBill,
    /// The usage of the models whose cost `spent` leaves out.
    pub(crate) unpriced: BTreeMap<String, Usage>,
    /// The tokens of its longest answer that has exceeded its limit, or 0.
    pub(crate) overlong_tokens: u64,
}

/// Reads the runs whose directories an experiment has named. It leaves out their progress, which means opening a store.
pub(crate) fn read_runs(dir: &Path) -> anyhow::Result<StoredRuns> {
    let names = names_in(dir)?;
    let mut stored = StoredRuns {
        superseded: superseded::read(dir)?,
        ..StoredRuns::default()
    };

    for name in names {
        if !ends_with_id(&name) {
            continue;
        }
        if stored.superseded.contains(&name) {
            let spec = observations::read_spec(&dir.join(&name));
            stored
                .replaced
                .extend(spec.map(|spec| KnownRun::new(&name, &spec)));
            continue;
        }

        let data_dir = dir.join(&name).join(STATE_DIR);
        match observations::submitted_spec(&data_dir) {
            Ok(spec) => {
                let mut run = KnownRun::new(&name, &spec);
                run.is_amended = data_dir.join(AMENDED_FILE).exists();
                stored.runs.push(StoredRun { run, progress: None });
            }
            Err(error) => stored.unreadable.push(UnreadableRun { name, error }),
        }
    }
    Ok(stored)
}

/// Reads a run's status from its store, since a killed run has no current summary. Returns `None` if the run has not
/// begun.
pub(crate) fn read_status(run_dir: &Path) -> anyhow::Result<Option<StoredStatus>> {
    let data_dir = run_dir.join(STATE_DIR);
    if !data_dir.is_dir() {
        return Ok(None);
    }

    let mut state = PersistentState::open(&data_dir)?;
    let now = CoreClock::start().now();
    let inspected = state.inspect(now)?;

    Ok(inspected.and_then(|(core, run)| {
        let view = core.run_view(now, run)?;
        let exhausted_budget = core.exhausted_budget(run);
        let spent = core.spent(run)?;
        let unpriced = core.unpriced_usage(run)?;
        let overlong_tokens = core.overlong_tokens(run);
        let run = LocalSource::from_core(core, run)?;

        let sessions = run.sessions();
        let finished = sessions
            .iter()
            .filter(|session| **session == SessionProgress::Finished);
        let progress = RunProgress {
            answers: finished.count() as u64,
            is_complete: view.state == RunState::Complete,
            sessions: Some(sessions),
            answerers: run.answerers(),
            ..RunProgress::default()
        };
        Some(StoredStatus {
            state: view.state,
            progress,
            has_open_sessions: run.has_open_sessions(),
            exhausted_budget,
            spent,
            bill: RunBill {
                tokens: view.usage.total(),
                cost: view.cost,
                uncounted_calls: view.unaccounted_call_count.into(),
            },
            unpriced,
            overlong_tokens,
        })
    }))
}

/// Returns the name of an experiment beside `dir` that has finished a run with this name, and so with the same settings.
pub(crate) fn neighbour_with(dir: &Path, run: &str) -> Option<String> {
    let has_finished = |experiment: &Path| {
        let summary = std::fs::File::open(experiment.join(run).join(SUMMARY_FILE)).ok()?;
        Some(
            SummaryDocument::read(std::io::BufReader::new(summary))
                .ok()?
                .score_range()
                .is_none(),
        )
    };

    let mut entries = dir.parent()?.read_dir().ok()?.flatten();
    let neighbour = entries.find(|entry| entry.path() != dir && has_finished(&entry.path()) == Some(true))?;
    neighbour.file_name().into_string().ok()
}

/// Reads a blob of a run without opening its store. Returns `None` if the blob is missing or damaged.
pub(crate) fn read_blob(run_dir: &Path, digest: Digest) -> Option<Vec<u8>> {
    let blobs = run_dir.join(STATE_DIR).join(BLOBS_DIR);
    let content = fs::read(digest.path_in(&blobs)).ok()?;
    (Digest::compute(&content) == digest).then_some(content)
}

/// Adds the checkers of `spec` that `parts` lacks, because the run keeps them from other runs in `dir`.
pub(crate) fn add_stored_checkers(dir: &Path, spec: &RunSpec, parts: &mut BlobSpool) -> anyhow::Result<()> {
    let names = names_in(dir)?;
    for digest in spec.comparators().filter_map(Comparator::checker) {
        if parts.length_of(&digest).is_some() {
            continue;
        }

        let checker = names.iter().find_map(|name| read_blob(&dir.join(name), digest));
        let checker = checker.with_context(|| format!("find the checker {digest} in `{}`", dir.display()))?;
        parts.put(&checker)?;
    }
    Ok(())
}

pub(crate) fn names_in(dir: &Path) -> anyhow::Result<Vec<String>> {
    let entries = if_found(fs::read_dir(dir)).with_context(|| format!("read `{}`", dir.display()))?;
    let mut names = Vec::new();
    for entry in entries.into_iter().flatten() {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }

    names.retain(|name| !name.starts_with('.'));
    names.sort();
    Ok(names)
}
