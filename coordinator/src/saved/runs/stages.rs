//! Finds the later stages of a baseline, which are runs in the directories beside it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use roundhouse_results::files::stage;
use roundhouse_results::model::run_data::RunData;
use roundhouse_results::model::summary::SummaryDocument;

use super::{SUMMARY_FILE, read_alone};

/// Gives `run`, which is in `run_dir`, its later stages up to the first one that is missing or unfinished. Only the
/// directories that match `is_usable` count.
pub(crate) fn with_later_stages(
    mut run: RunData,
    run_dir: &Path,
    is_usable: impl Fn(&Path) -> bool,
) -> anyhow::Result<RunData> {
    let Some(summary) = &run.summary else {
        return Ok(run);
    };

    let mut dirs_by_number = find(summary, run_dir);
    while let Some(dirs) = dirs_by_number.remove(&(run.later_stages.len() + 2)) {
        let versions: Vec<RunData> = dirs
            .iter()
            .filter(|dir| is_usable(dir))
            .map(|dir| read_alone(dir))
            .collect::<Result<_, _>>()?;

        // A stage is derived again if a lost sample before it gets its verdict.
        let newest = versions
            .into_iter()
            .filter(RunData::has_ended)
            .max_by_key(|stage| Some(stage.summary.as_ref()?.started.clone()));
        let Some(newest) = newest else { break };
        run.later_stages.push(newest);
    }
    Ok(run)
}

/// Returns the directories of the later stages that have results, by their numbers.
pub(crate) fn find(baseline: &SummaryDocument, run_dir: &Path) -> BTreeMap<usize, Vec<PathBuf>> {
    let mut found = BTreeMap::<usize, Vec<PathBuf>>::new();
    if !baseline.may_have_later_stages() {
        return found;
    }

    // An unreadable directory counts as empty.
    for entry in fs::read_dir(run_dir.join("..")).into_iter().flatten().flatten() {
        let dir = entry.path();
        if let Some(stage) = stage::read(&dir)
            && stage.baseline.to_string() == baseline.run_id
            && dir.join(SUMMARY_FILE).is_file()
        {
            found.entry(stage.number).or_default().push(dir);
        }
    }
    found
}

/// Fails if `path` is the directory or the summary of a later stage.
pub(crate) fn refuse_later_stage(path: &Path) -> anyhow::Result<()> {
    let run_dir = match path.parent() {
        Some(parent) if path.ends_with(SUMMARY_FILE) => parent,
        Some(_) | None => path,
    };

    if stage::read(run_dir).is_some() {
        return Err(anyhow!(stage::refusal()).context(format!("use `{}`", run_dir.display())));
    }
    Ok(())
}
