//! Chooses the destination of a downloaded run directory. It keeps its original name if that is free. Otherwise it is
//! merged into an earlier download of the same run, or gets the next free name.

use std::fs;
use std::io;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use roundhouse_proto::RunId;
use rustix::io::Errno;

use crate::client::run_files::incoming::IncomingRunDir;
use crate::client::seen::SeenRun;
use roundhouse_results::files::run_dir::error::RunDirError;
use roundhouse_results::files::run_dir::{RunDir, rename_unless_taken};
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::summary::SummaryDocument;

/// The marker file that records the run id in a downloaded directory.
const MARKER: &str = ".fetched";
/// The maximum size of the marker file, in bytes.
const MARKER_BYTES_MAX: u64 = 64;
/// The maximum number of directory names to try.
const NAMES_MAX: u32 = 1_000;

/// The outcome of moving a downloaded directory to its destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementOutcome {
    /// A new directory was created.
    New,
    /// The directory of an earlier download was updated.
    Updated,
    /// The destination is the coordinator's own run directory, and was left unchanged.
    Own,
    /// The destination lacks some files, but was left unchanged, because the coordinator may be writing to it.
    Outdated,
}

/// Returns the directory in `output_dir` that already holds files of `run`, if a download would go there.
pub fn find_copy(output_dir: &Path, name: &str, run: RunId) -> Option<PathBuf> {
    let (path, placed) = destinations(output_dir, name, run).next()?;
    (placed != PlacementOutcome::New).then_some(path)
}

/// Moves a downloaded directory into `output_dir` and returns its final path. If the download has left out what `copy`
/// has, only `copy` can take it.
///
/// # Errors
/// Fails if a file cannot be moved, if every candidate name is taken, or if `copy` is gone.
pub fn place(
    incoming: &IncomingRunDir,
    copy: Option<&Path>,
    output_dir: &Path,
    name: &str,
    run: &SeenRun,
) -> Result<(PathBuf, PlacementOutcome), RunDirError> {
    let marker = incoming.path().join(MARKER);
    fs::write(&marker, format!("{}\n", run.run)).map_err(|source| RunDirError::write(&marker, source))?;

    for (path, mut placed) in destinations(output_dir, name, run.run) {
        if let Some(copy) = copy
            && (path != copy || placed == PlacementOutcome::New)
        {
            return Err(RunDirError::write(copy, io::ErrorKind::NotFound));
        }

        // A copy that has lost its marker looks like the coordinator's directory under another path. That directory
        // would have all files of a run at rest.
        if placed == PlacementOutcome::Own && incoming.files > 0 {
            placed = if run.state.is_at_rest() {
                PlacementOutcome::Updated
            } else {
                PlacementOutcome::Outdated
            };
        }

        match placed {
            PlacementOutcome::Own | PlacementOutcome::Outdated => return Ok((path, placed)),
            PlacementOutcome::Updated if incoming.files == 0 => return Ok((path, placed)),
            PlacementOutcome::Updated => {
                if incoming.path().join(SUMMARY_FILE).exists() {
                    RunDir::open(&path)?.remove_html()?;
                }
                merge(incoming.path(), &path)?;
            }
            PlacementOutcome::New => {
                match rename_unless_taken(incoming.path(), &path) {
                    Ok(()) => {}
                    // Another download took the name first.
                    Err(Errno::EXIST) => continue,
                    Err(errno) => return Err(RunDirError::write(&path, errno)),
                }
            }
        }
        sync(output_dir)?;
        return Ok((path, placed));
    }

    Err(RunDirError::Taken {
        path: output_dir.join(name),
    })
}

/// Returns the paths that could take a download of `run`, the best first, each with the outcome of moving it there.
fn destinations(
    output_dir: &Path,
    name: &str,
    run: RunId,
) -> impl Iterator<Item = (PathBuf, PlacementOutcome)> {
    (1..=NAMES_MAX).filter_map(move |number| {
        let path = match number {
            1 => output_dir.join(name),
            _ => output_dir.join(format!("{name}_{number}")),
        };
        let placed = placement(&path, run)?;
        Some((path, placed))
    })
}

/// Whether `path` is the coordinator's own directory `original`, and not a download under the same path on another host.
pub fn is_original(path: &Path, original: &Path) -> bool {
    let paths = path.canonicalize().ok().zip(original.canonicalize().ok());
    paths.is_some_and(|(path, original)| path == original) && !path.join(MARKER).exists()
}

/// Predicts the outcome of moving a download of `run` to `path`. Returns `None` if something else is there.
fn placement(path: &Path, run: RunId) -> Option<PlacementOutcome> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Some(PlacementOutcome::New),
        Ok(metadata) if metadata.is_dir() => {}
        Ok(_) | Err(_) => return None,
    }

    let marker = path.join(MARKER);
    if let Ok(metadata) = fs::metadata(&marker)
        && metadata.is_file()
        && metadata.len() <= MARKER_BYTES_MAX
    {
        let is_same = fs::read_to_string(&marker).is_ok_and(|text| text.trim_end() == run.to_string());
        return is_same.then_some(PlacementOutcome::Updated);
    }

    let file = fs::File::open(path.join(SUMMARY_FILE)).ok()?;
    let summary = SummaryDocument::read(BufReader::new(file)).ok()?;
    (summary.run_id == run.to_string()).then_some(PlacementOutcome::Own)
}

/// Moves every file into an existing directory, each one atomically. Problem files are moved first and the summary
/// last.
fn merge(from: &Path, to: &Path) -> Result<(), RunDirError> {
    let failed = |source| RunDirError::write(to, source);
    let mut directories = Vec::new();
    let mut files = Vec::new();
    for entry in fs::read_dir(from).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if entry.file_type().map_err(failed)?.is_dir() {
            directories.push(entry.file_name());
        } else {
            files.push(entry.file_name());
        }
    }
    directories.sort();
    files.sort();

    for name in directories {
        let below = to.join(&name);
        match fs::symlink_metadata(&below) {
            Ok(metadata) if metadata.is_dir() => {}
            // Never replace an existing file or symlink with a directory.
            Ok(_) => return Err(RunDirError::write(&below, io::ErrorKind::NotADirectory)),
            Err(_) => fs::create_dir(&below).map_err(|source| RunDirError::write(&below, source))?,
        }
        merge(&from.join(&name), &below)?;
    }

    for name in files {
        let place = to.join(&name);
        fs::rename(from.join(&name), &place).map_err(|source| RunDirError::write(&place, source))?;
    }
    sync(to)
}

fn sync(path: &Path) -> Result<(), RunDirError> {
    let dir = if path.as_os_str().is_empty() {
        Path::new(".")
    } else {
        path
    };
    match fs::File::open(dir).map(rustix::fs::fsync) {
        // Some network file systems cannot sync directories.
        Ok(Ok(()) | Err(Errno::INVAL | Errno::NOTSUP)) => Ok(()),
        Ok(Err(errno)) => Err(RunDirError::write(path, errno)),
        Err(source) => Err(RunDirError::write(path, source)),
    }
}
