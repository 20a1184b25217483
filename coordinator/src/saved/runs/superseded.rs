//! The runs of an experiment that `--new` has replaced. They keep their files, but no command reuses them.
//!
//! The list is saved before the first new run begins. So a command that is interrupted, and then repeated without
//! `--new`, never fills its table with the old runs that it had not yet reached. On a fleet, each new run carries the
//! whole list instead.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use roundhouse_results::files::superseded;
use roundhouse_storage::disk::if_found;

/// The file in the experiment's directory, with a JSON list of directory names.
const FILE: &str = ".superseded.json";

/// Returns the ids of the runs that `submit --new` has replaced, according to the run directories in `dir`.
pub(super) fn on_fleet(dir: &Path) -> BTreeSet<String> {
    // An unreadable directory counts as empty.
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| superseded::read(&entry.path()))
        .flatten()
        .collect()
}

/// Whether `run --new` has replaced the run in `run_dir`.
///
/// # Errors
/// Fails if the list of its experiment cannot be read.
pub(crate) fn is_superseded(run_dir: &Path) -> anyhow::Result<bool> {
    let name = run_dir.file_name().unwrap_or_default().to_string_lossy();
    let experiment_dir = run_dir.parent().unwrap_or(run_dir);
    Ok(read(experiment_dir)?.contains(name.as_ref()))
}

/// Returns the names of the replaced runs of the local experiment in `dir`.
pub(crate) fn read(dir: &Path) -> anyhow::Result<BTreeSet<String>> {
    let path = dir.join(FILE);
    let reading = || {
        format!(
            "read the runs that `--new` has replaced from `{}`",
            path.display()
        )
    };

    match if_found(fs::read(&path)).with_context(reading)? {
        Some(text) => serde_json::from_slice(&text).with_context(reading),
        None => Ok(BTreeSet::new()),
    }
}

/// Replaces that list, unless it is the same.
#[cfg(feature = "local")]
pub(crate) fn save(dir: &Path, names: &BTreeSet<String>) -> anyhow::Result<()> {
    if read(dir)? == *names {
        return Ok(());
    }

    let path = dir.join(FILE);
    roundhouse_storage::private_file::write(&path, &serde_json::to_string_pretty(names)?)
        .with_context(|| format!("write `{}`", path.display()))
}
