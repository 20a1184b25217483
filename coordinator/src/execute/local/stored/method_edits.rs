//! Compares the files that the method of a stored run has read with today's, and says what was compared.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context as _;
use roundhouse_proto::SessionEvent;
use roundhouse_proto::method_files::{FileHistory, MethodFiles, SourceSnapshot};
use roundhouse_results::model::measurement::Difference;
use roundhouse_server::PersistentState;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_worker::external::{InstalledMethod, MethodPlace};

use super::file_history;
use super::traced_files::{all_files, files_of, sessions};
use crate::console::exit_code::{WithHint as _, usage};
use crate::messages::list::MessageList;
use crate::plan::{FileState, KnownRun, Step, StoredRuns, reasons};

/// The files of the stored runs of an experiment. Each store is opened only once.
#[derive(Default)]
pub(crate) struct StoredFiles {
    by_run: BTreeMap<String, MethodFiles>,
    /// What the whole output directory shows. It is read for the first external method.
    history: Option<FileHistory>,
}

impl StoredFiles {
    /// Marks each run in `dir` that has a version of the `wanted` method with the state of its files.
    pub(crate) fn compare(
        &mut self,
        dir: &Path,
        stored: &mut StoredRuns,
        wanted: &KnownRun,
        method: &InstalledMethod,
    ) -> anyhow::Result<()> {
        let place = place_of(method)?;
        let history = self
            .history
            .get_or_insert_with(|| file_history::around_experiment(dir));
        let outputs = history.outputs_for(&method.id.name);

        for run in stored.versions_of(wanted) {
            let files = self
                .by_run
                .entry(run.name.clone())
                .or_insert_with(|| read(&dir.join(&run.name)));
            files.add_outputs(&outputs);
            if let Some(known) = &mut run.method {
                known.files = state_of(files, &place);
            }
        }
        Ok(())
    }

    /// Says on what grounds a step takes stored samples for those of today's method, and names the method's own files.
    pub(crate) fn explain(&self, step: &Step, messages: &mut MessageList) {
        if let Some((history, method)) = self.history.as_ref().zip(step.run.method.as_ref())
            && step.unpaid_count() > 0
        {
            file_history::note_possible_caches(history, &method.id.name, messages);
        }

        let Some(files) = self.by_run.get(&step.answering_run().name) else {
            return;
        };

        let state = if files.is_partial {
            FileState::Unknown
        } else {
            FileState::Unchanged
        };
        reasons::explain_method(step, files.hashes().len(), &state, messages);
        reasons::note_uncompared_files(step, &files.own_files(), messages);
    }
}

/// Hashes the source of `method` as it is now.
pub(crate) fn snapshot(method: &InstalledMethod) -> SourceSnapshot {
    let copy = place_of(method)
        .map(|place| place.hash_sources())
        .unwrap_or_default();
    SourceSnapshot::from_copies(vec![copy])
}

/// Checks that the remaining samples of a resumed run would read what its finished samples have read.
pub(crate) fn check_resumed(
    run_dir: &Path,
    state: &PersistentState,
    method: &InstalledMethod,
) -> anyhow::Result<()> {
    let mut finished = sessions(state);
    finished.retain(|events| {
        events
            .iter()
            .any(|event| matches!(event, SessionEvent::Finished(_)))
    });

    let mut files = files_of(&finished, state);
    files.add_outputs(&file_history::around_run(run_dir).outputs_for(&method.id.name));

    let edited = place_of(method)?.unseen_files(&files);
    if edited.is_empty() {
        return Ok(());
    }

    let change = Difference::for_method_files(&edited);
    Err(usage(format!("the run would mix two versions of its method, because {change}"))
        .hint("undo the edit to finish this run, or repeat its command without `--resume` to measure the new version"))
}

/// Names the files with older content that the run of `method` has read, and that any run has written by now.
pub(crate) fn earlier_files(run_dir: &Path, method: &str) -> BTreeSet<String> {
    let mut files = read(run_dir);
    files.add_outputs(&file_history::around_run(run_dir).outputs_for(method));
    files.earlier_files()
}

fn place_of(method: &InstalledMethod) -> anyhow::Result<MethodPlace> {
    MethodPlace::new(&method.path).with_context(|| format!("find the files of `{}`", method.path.display()))
}

fn state_of(files: &MethodFiles, place: &MethodPlace) -> FileState {
    let edited = place.edited_files(files);
    if !edited.is_empty() {
        FileState::Edited(edited)
    } else if files.is_partial {
        FileState::Unknown
    } else {
        FileState::Unchanged
    }
}

/// Reads a run's files. A store that cannot be opened fails when its turn comes.
pub(crate) fn read(run_dir: &Path) -> MethodFiles {
    match PersistentState::open(&run_dir.join(STATE_DIR)) {
        Ok(state) => all_files(&state),
        Err(_) => {
            let mut unknown = MethodFiles::default();
            unknown.is_partial = true;
            unknown
        }
    }
}
