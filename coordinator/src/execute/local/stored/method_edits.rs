//! Compares the files that the method of a stored run has read with today's, and says what was compared.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use roundhouse_proto::SessionEvent;
use roundhouse_proto::method_files::MethodFiles;
use roundhouse_results::model::measurement::Difference;
use roundhouse_server::PersistentState;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_worker::external::{InstalledMethod, MethodPlace};

use crate::console::exit_code::{WithHint as _, usage};
use crate::message_list::MessageList;
use crate::plan::{FileState, KnownRun, Step, StoredRuns, reasons};

/// The files of the stored runs of an experiment, by the names of the runs. Each store is opened only once.
#[derive(Default)]
pub(crate) struct StoredFiles(BTreeMap<String, MethodFiles>);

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
        for run in stored.versions_of(wanted) {
            let files = self
                .0
                .entry(run.name.clone())
                .or_insert_with(|| read(&dir.join(&run.name)));
            if let Some(known) = &mut run.method {
                known.files = state_of(files, &place);
            }
        }
        Ok(())
    }

    /// Says on what grounds a step takes stored samples for those of today's method.
    pub(crate) fn explain(&self, step: &Step, messages: &mut MessageList) {
        let Some(files) = self.0.get(&step.answering_run().name) else {
            return;
        };

        let state = if files.is_partial {
            FileState::Unknown
        } else {
            FileState::Unchanged
        };
        reasons::explain_method(step, files.hashes().len(), &state, messages);
    }
}

/// Checks that the remaining samples of a resumed run would read what its finished samples have read.
pub(crate) fn check_resumed(state: &PersistentState, method: &InstalledMethod) -> anyhow::Result<()> {
    let mut finished = sessions(state);
    finished.retain(|events| {
        events
            .iter()
            .any(|event| matches!(event, SessionEvent::Finished(_)))
    });

    let edited = place_of(method)?.unseen_files(&files_of(&finished, state));
    if edited.is_empty() {
        return Ok(());
    }

    let change = Difference::for_method_files(&edited);
    Err(usage(format!("the run would mix two versions of its method, because {change}"))
        .hint("undo the edit to finish this run, or repeat its command without `--resume` to measure the new version"))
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
fn read(run_dir: &Path) -> MethodFiles {
    match PersistentState::open(&run_dir.join(STATE_DIR)) {
        Ok(state) => files_of(&sessions(&state), &state),
        Err(_) => MethodFiles {
            is_partial: true,
            ..MethodFiles::default()
        },
    }
}

fn files_of(sessions: &[Vec<SessionEvent>], state: &PersistentState) -> MethodFiles {
    MethodFiles::from_sessions(sessions.iter().map(Vec::as_slice), |blob| {
        state.blobs.read(blob).ok()
    })
}

fn sessions(state: &PersistentState) -> Vec<Vec<SessionEvent>> {
    let mut by_position: BTreeMap<u32, Vec<SessionEvent>> = BTreeMap::new();
    for record in &state.stored.sessions {
        by_position
            .entry(record.job.problem)
            .or_default()
            .push(record.event.clone());
    }
    by_position.into_values().collect()
}
