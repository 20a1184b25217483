//! Remembers where the external method of a local run is, so that `--resume` finds it again.

use std::path::{Path, PathBuf};

use anyhow::Context;
use roundhouse_proto::MethodId;
use roundhouse_storage::disk::if_found;
use roundhouse_storage::private_file;
use roundhouse_worker::external::InstalledMethod;

use crate::console::exit_code::{WithHint as _, usage};

/// The file in the run's data directory that holds the method's absolute path.
const FILE: &str = "method-path";

/// Saves the method's path in the run's data directory.
pub(crate) fn store(method: &InstalledMethod, data_dir: &Path) -> anyhow::Result<()> {
    let path = data_dir.join(FILE);
    private_file::write(&path, &method.path.to_string_lossy())
        .with_context(|| format!("write `{}`", path.display()))
}

/// Whether `data_dir` belongs to a local run of an external method.
pub(super) fn is_stored(data_dir: &Path) -> bool {
    data_dir.join(FILE).is_file()
}

/// Returns the method of a resumed run: `moved` if it is given, or else the file at the saved path.
///
/// # Errors
/// Fails if that file is not the one with which the run began.
pub(crate) fn resumed(
    id: &MethodId,
    moved: Option<&InstalledMethod>,
    data_dir: &Path,
) -> anyhow::Result<InstalledMethod> {
    let hint = "restore the file, or name a copy of it with `--method PATH`; a changed method needs a new \
                run";
    let method = match moved {
        Some(method) => method.clone(),
        None => {
            let path = stored_path(data_dir)?;
            InstalledMethod::reopen(id, &path).map_err(|error| usage(error).hint(hint))?
        }
    };

    if !method.id.is_same_code(id) {
        return Err(usage(format!(
            "`{}` differs from the method with which the run began",
            method.location().display()
        ))
        .hint(hint));
    }
    Ok(method)
}

fn stored_path(data_dir: &Path) -> anyhow::Result<PathBuf> {
    let file = data_dir.join(FILE);
    let stored =
        if_found(std::fs::read_to_string(&file)).with_context(|| format!("read `{}`", file.display()))?;

    stored
        .map(PathBuf::from)
        .ok_or_else(|| usage("the run does not know where its method is").hint("add `--method PATH`"))
}
