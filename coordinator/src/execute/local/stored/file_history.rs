//! Finds out which files the methods of an output directory have written, since they may hold replies.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::method_files::{FileHistory, FileUse};
use roundhouse_results::sentences::file_list;
use roundhouse_server::PersistentState;
use roundhouse_storage::data_dir::{STATE_DIR, state_dir_of};
use roundhouse_storage::{private_file, single_run};

use super::directory::names_in;
use super::{method_file, traced_files};
use crate::messages::list::MessageList;
use crate::plan::directory::ends_with_id;
use crate::plan::reasons;

/// The file in a run's data directory. Unlike the store, it can be read while the run is in progress.
const FILE: &str = "method-files.json";

/// Reads the runs in `output_dir`, and those of its experiments.
pub(crate) fn read(output_dir: &Path) -> FileHistory {
    let mut run_dirs = Vec::new();
    for dir in entries_of(output_dir) {
        if dir.join(STATE_DIR).exists() {
            run_dirs.push(dir);
        } else {
            run_dirs.extend(entries_of(&dir));
        }
    }

    let mut history = FileHistory::default();
    for dir in run_dirs {
        match read_run(&dir) {
            Ok(used) => history.runs.extend(used.map(Arc::new)),
            Err(_) => {
                let name = dir.trim_prefix(output_dir);
                history.unreadable.insert(name.display().to_string());
            }
        }
    }
    history
}

/// Reads the output directory that holds an experiment, or would hold it.
pub(crate) fn around_experiment(dir: &Path) -> FileHistory {
    read(&parent_of(dir))
}

/// Reads the output directory that holds a run.
pub(crate) fn around_run(run_dir: &Path) -> FileHistory {
    let name = run_dir.file_name().unwrap_or_default().to_string_lossy();
    if ends_with_id(&name) {
        around_experiment(&parent_of(run_dir))
    } else {
        read(&parent_of(run_dir))
    }
}

/// Saves what the method of the run in `data_dir` has used so far.
pub(crate) fn save(used: &FileUse, data_dir: &Path) -> io::Result<()> {
    private_file::write(&data_dir.join(FILE), &serde_json::to_string(used)?)
}

/// Returns the files in a run's store, if the run was killed before it had saved them all.
pub(crate) fn unsaved(spec: &RunSpec, state: &PersistentState) -> Option<FileUse> {
    let saved = read_saved(&state.data_dir)?;
    let used = traced_files::file_use(spec, state);
    (!saved.includes(&used)).then_some(used)
}

/// Names the files that `method` has both read and written, unless they are gone or empty, and the runs that may
/// hide further ones.
pub(crate) fn note_possible_caches(history: &FileHistory, method: &str, messages: &mut MessageList) {
    let mut names = history.own_files_of(method, &history.outputs_for(method));
    names.retain(|name| match name.split_once('*') {
        Some((start, _)) => !entries_of(&parent_of(Path::new(&format!("{start}*")))).is_empty(),
        None => Path::new(name).metadata().is_ok_and(|status| status.len() > 0),
    });
    reasons::note_possible_caches(&names, messages);

    if !history.unreadable.is_empty() {
        messages.warning(format!(
            "a cache of model replies may go unnoticed, because some runs in the output directory cannot be read: {}",
            file_list(&history.unreadable)
        ));
    }
}

/// Returns `None` unless the directory holds a run whose method was traced.
fn read_run(run_dir: &Path) -> anyhow::Result<Option<FileUse>> {
    let data_dir = state_dir_of(run_dir).ok();
    let Some(data_dir) = data_dir.filter(|dir| method_file::is_stored(dir)) else {
        return Ok(None);
    };

    match read_saved(&data_dir) {
        Some(used) => Ok(Some(used)),
        None => read_store(&data_dir),
    }
}

fn read_saved(data_dir: &Path) -> Option<FileUse> {
    serde_json::from_slice(&fs::read(data_dir.join(FILE)).ok()?).ok()
}

/// Makes the file for a run of an older release.
fn read_store(data_dir: &Path) -> anyhow::Result<Option<FileUse>> {
    let (spec, _) = single_run::submitted(data_dir)?;
    if spec.method_version.is_none() {
        return Ok(None);
    }

    let used = traced_files::file_use(&spec, &PersistentState::open(data_dir)?);
    // Without the file, the next command opens the store again.
    let _ = save(&used, data_dir);
    Ok(Some(used))
}

fn entries_of(dir: &Path) -> Vec<PathBuf> {
    let names = names_in(dir).unwrap_or_default();
    names.iter().map(|name| dir.join(name)).collect()
}

fn parent_of(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_default().with_file_name("")
}
