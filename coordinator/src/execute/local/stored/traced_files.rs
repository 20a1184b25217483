//! Reads the files that a method has used from the store of its run.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::SessionEvent;
use roundhouse_proto::method_files::{FileRecords, FileUse, MethodFiles};
use roundhouse_server::PersistentState;

/// Returns the files of all samples of a run.
pub(super) fn all_files(state: &PersistentState) -> MethodFiles {
    files_of(&sessions(state), state)
}

/// Returns what the history keeps of a run's files.
pub(super) fn file_use(spec: &RunSpec, state: &PersistentState) -> FileUse {
    let mut files = all_files(state);
    files.add_outputs(spec.earlier_outputs());
    FileUse::new(spec.session.method_name(), &files)
}

/// Returns the records of all samples of a run.
pub(crate) fn records(state: &PersistentState) -> FileRecords {
    FileRecords::find(sessions(state).iter().map(Vec::as_slice))
}

pub(super) fn files_of(sessions: &[Vec<SessionEvent>], state: &PersistentState) -> MethodFiles {
    MethodFiles::from_sessions(sessions.iter().map(Vec::as_slice), |blob| {
        state.blobs.read(blob).ok()
    })
}

pub(super) fn sessions(state: &PersistentState) -> Vec<Vec<SessionEvent>> {
    let mut by_position: BTreeMap<u32, Vec<SessionEvent>> = BTreeMap::new();
    for record in &state.stored.sessions {
        by_position
            .entry(record.job.problem)
            .or_default()
            .push(record.event.clone());
    }
    by_position.into_values().collect()
}
