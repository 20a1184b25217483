//! Finds the files of a data set: expands the user's paths into a list of files in a deterministic order.
//!
//! A directory must hold one complete data set, so it is rejected if it has several splits or lacks a shard. If the
//! user lists the files explicitly, these conditions only cause warnings.

mod name;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_text::quote::quoted;

use self::name::FileName;
pub use self::name::sort_key;
use crate::DataSetLimits;
use crate::container::DataFile;
use crate::contest::foreign;
use crate::error::{DatasetError, display_path, listed};
use crate::value::RowValue;

/// The maximum search depth below a directory. The `datasets` cache keeps its files four levels down.
const DEPTH_MAX: usize = 6;
/// The maximum number of files and directories to examine.
const ENTRIES_MAX: usize = 100_000;

/// The file in which the `datasets` library's `save_to_disk` function lists the files that it wrote.
const STATE_FILE: &str = "state.json";
/// The metadata file that `datasets` writes next to its Arrow files.
const INFO_FILE: &str = "dataset_info.json";
/// The file that identifies a run directory.
const REPORT_FILE: &str = "REPORT.txt";
/// The files that the directory of a problem has in the original layout of APPS. The first is its statement.
const PROBLEM_FILES: [&str; 4] = [
    "question.txt",
    "input_output.json",
    "solutions.json",
    "metadata.json",
];

/// A reason to suspect that a set of files does not form exactly one data set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum FileSetIssue {
    /// The file names indicate more than one split.
    Splits(Vec<String>),
    /// Some shards are missing, judging by the shard count in the file names.
    MissingShards {
        /// The common prefix of the shard names.
        prefix: String,
        /// The number of shards found.
        found: usize,
        /// The number of shards expected.
        count: u32,
        /// The number of the first missing shard.
        first: u32,
    },
    /// The shard names disagree about the total number of shards.
    MixedShards(String),
    /// A download is incomplete.
    Unfinished(PathBuf),
    /// The files are in several directories.
    Directories(Vec<String>),
    /// The file numbers have a gap.
    Gap(PathBuf, PathBuf),
    /// The benchmark refers to fields that no row has. The field names might be misspelt.
    UnknownFields(Vec<String>),
    /// The rows seem to be for infilling, and the benchmark is not.
    UnreadSuffix,
    /// The rows have sections of the statement in fields that the benchmark does not read.
    UnreadSections {
        /// The names of those fields.
        fields: Vec<String>,
        /// The command that drafts a benchmark for the rows.
        draft_command: String,
    },
    /// A file in the directory was skipped because it contains no problems.
    LeftOut(PathBuf),
    /// A directory or a zip beside contest packages was skipped.
    NoPackage(PathBuf),
    /// A problem in a format that is not supported was skipped. The text completes a sentence that begins with "it".
    ForeignPackage(PathBuf, &'static str),
}

impl FileSetIssue {
    pub(crate) fn for_non_package(path: PathBuf, format: Option<&'static str>) -> Self {
        match format {
            Some(format) => Self::ForeignPackage(path, format),
            None => Self::NoPackage(path),
        }
    }
}

impl Diagnose for FileSetIssue {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Splits(names) => {
                Diagnostic::new(format!("the files belong to several splits: {}", listed(names)))
            }
            Self::MissingShards {
                prefix,
                found,
                count,
                first,
            } => Diagnostic::new(format!(
                "only {found} of the {count} shards of {} are there; number {first} is missing",
                quoted(prefix)
            )),
            Self::MixedShards(prefix) => Diagnostic::new(format!(
                "the shards of {} are of different versions, with different numbers of files",
                quoted(prefix)
            )),
            Self::Unfinished(path) => {
                Diagnostic::new(format!("`{}` is an unfinished download", display_path(path)))
            }
            Self::Directories(names) => Diagnostic::new(format!(
                "there are data files in several directories: {}",
                listed(names)
            )),
            Self::Gap(before, after) => Diagnostic::new(format!(
                "the numbers of the files skip from `{}` to `{}`",
                display_path(before),
                display_path(after)
            )),
            Self::UnknownFields(fields) => Diagnostic::new(format!(
                "the benchmark names fields that no row has: {}",
                listed(fields)
            )),
            Self::UnreadSuffix => Diagnostic::new(
                "the rows have a field `suffix`, which this benchmark does not read; if that is code \
                 after the answer, right answers will fail",
            )
            .hint("use `--benchmark humaneval-infilling`, or set `fields.suffix` in your own benchmark"),
            Self::UnreadSections { fields, draft_command } => Diagnostic::new(format!(
                "the rows seem to have parts of the statement in {}, which this benchmark does not show to a model",
                listed(fields)
            ))
            .hint(format!("to include them, draft a benchmark with `{draft_command}`")),
            Self::LeftOut(path) => Diagnostic::new(format!(
                "`{}` is left out: it has no rows of a known benchmark",
                display_path(path)
            )),
            Self::ForeignPackage(path, format) => {
                Diagnostic::new(format!("`{}` is left out: it {format}", display_path(path)))
                    .hint(foreign::ADVICE)
            }
            Self::NoPackage(path) => Diagnostic::new(format!(
                "`{}` is left out: it is no contest package",
                display_path(path)
            )),
        }
    }
}

/// A file that might contain rows.
#[derive(Clone, Debug)]
pub(crate) struct CandidateFile {
    pub(crate) path: PathBuf,
    /// The user-specified directory that contains the file, or None if the user specified the file itself.
    pub(crate) found_in: Option<PathBuf>,
}

impl CandidateFile {
    /// Returns the split that the file's path indicates, if any.
    pub(crate) fn split(&self) -> Option<String> {
        // `save_to_disk` names a directory after each split, and gives the files in all of them the same names.
        if self.path.with_file_name(STATE_FILE).is_file() {
            let directory = self.path.parent()?.file_name()?;
            return Some(directory.to_string_lossy().into_owned());
        }
        split_in_name(&self.path, &FileName::from_path(&self.path))
    }

    /// Whether the two file names differ only in a number.
    pub(crate) fn is_sibling_of(&self, other: &Self) -> bool {
        let name = FileName::from_path(&self.path);
        let other_name = FileName::from_path(&other.path);
        if let Some(shard) = name.shard()
            && let Some(other_shard) = other_name.shard()
            && shard.prefix == other_shard.prefix
        {
            return true;
        }

        let (series, _) = name.series();
        let (other_series, _) = other_name.series();
        series == other_series
    }
}

/// Returns the files at or below these paths, in a deterministic order.
pub(crate) fn find(paths: &[PathBuf], bounds: DataSetLimits) -> Result<Vec<CandidateFile>, DatasetError> {
    let mut files = Vec::new();
    for path in paths {
        if path.is_dir() {
            for file in in_directory(path, bounds)? {
                files.push(CandidateFile {
                    path: file,
                    found_in: Some(path.clone()),
                });
            }
        } else if is_problem_file(path) {
            return Err(DatasetError::ProblemDirectories { path: path.clone() });
        } else {
            files.push(CandidateFile {
                path: path.clone(),
                found_in: None,
            });
        }
    }

    let mut by_inode = HashMap::new();
    let mut total_bytes = 0_u64;
    let mut has_pipes = false;
    for CandidateFile { path, .. } in &files {
        let metadata = fs::metadata(path).map_err(|error| DatasetError::unreadable(path, error))?;
        has_pipes |= !metadata.is_file();
        total_bytes = total_bytes.saturating_add(metadata.len());

        if let Some(first) = by_inode.insert((metadata.dev(), metadata.ino()), path) {
            return Err(DatasetError::Twice {
                path: path.clone(),
                first: first.clone(),
            });
        }
        if total_bytes > bounds.bytes_max {
            return Err(DatasetError::TooLarge {
                path: path.clone(),
                bytes_max: bounds.bytes_max,
            });
        }
    }

    // Sort the files here, because a shell's order depends on the locale, and the same files must always give each
    // problem the same position. The names of pipes are meaningless, so pipes keep their order.
    if !has_pipes {
        files.sort_by_cached_key(|file| {
            let path = std::path::absolute(&file.path).unwrap_or_else(|_| file.path.clone());
            let natural_key: Vec<_> = path.iter().map(sort_key).collect();
            (natural_key, path)
        });
    }
    Ok(files)
}

/// Checks that the file names describe one complete data set, and returns any warnings.
pub(crate) fn check(files: &[CandidateFile]) -> Result<Vec<FileSetIssue>, DatasetError> {
    let mut by_directory: BTreeMap<&Path, Vec<&Path>> = BTreeMap::new();
    for file in files {
        if let Some(directory) = &file.found_in {
            by_directory.entry(directory).or_default().push(&file.path);
        }
    }

    for (directory, files) in &by_directory {
        if let Some(doubt) = several_directories(files).or_else(|| doubt(files)) {
            let path = directory.to_path_buf();
            return Err(DatasetError::Doubtful { path, doubt });
        }
    }

    let files: Vec<&Path> = files.iter().map(|file| &*file.path).collect();
    Ok(doubt(&files).into_iter().chain(gap(&files)).collect())
}

fn several_directories(files: &[&Path]) -> Option<FileSetIssue> {
    let parents: BTreeSet<&Path> = files.iter().filter_map(|file| file.parent()).collect();
    if parents.len() <= 1 {
        return None;
    }

    let names = parents.iter().map(|parent| parent.display().to_string());
    Some(FileSetIssue::Directories(names.collect()))
}

/// Finds signs of several splits, or of missing shards.
fn doubt(files: &[&Path]) -> Option<FileSetIssue> {
    let names: Vec<FileName> = files.iter().map(|file| FileName::from_path(file)).collect();
    let has_several_parents = files.iter().any(|file| file.parent() != files[0].parent());

    let mut splits = BTreeSet::new();
    for (file, name) in files.iter().zip(&names) {
        if has_several_parents
            && let Some(directory) = file.parent()
            && let Some(split) = FileName::from_path(directory).split()
        {
            splits.insert(split);
        } else if let Some(split) = split_in_name(file, name) {
            splits.insert(split);
        }
    }
    if splits.len() > 1 {
        return Some(FileSetIssue::Splits(splits.into_iter().collect()));
    }

    shard_issue(&names)
}

fn split_in_name(file: &Path, name: &FileName) -> Option<String> {
    match name.stem() {
        // In the `datasets` cache, a small split is a single file that is named after the split.
        Some(stem) if name.shard().is_none() && is_of_datasets(file) => Some(stem.to_owned()),
        Some(_) | None => name.split(),
    }
}

/// Finds a series of shards, such as `test-00002-of-00005.parquet`, that is incomplete among `paths`.
pub fn missing_shards(paths: &[String]) -> Option<FileSetIssue> {
    let mut series: BTreeMap<_, Vec<FileName>> = BTreeMap::new();
    for path in paths.iter().map(Path::new) {
        let name = FileName::from_path(path);
        let prefix = name.shard().map(|shard| shard.prefix.to_owned());
        series.entry((path.parent(), prefix)).or_default().push(name);
    }
    series.values().find_map(|names| shard_issue(names))
}

/// Whether `path` is a shard, and `pattern` names its directory and its series, as `data/test-*.parquet` does.
pub fn is_one_series(pattern: &str, path: &str) -> bool {
    let pattern = Path::new(pattern);
    let path = Path::new(path);
    if pattern.parent() != path.parent() {
        return false;
    }

    let name = FileName::from_path(path);
    let Some(shard) = name.shard() else {
        return false;
    };

    FileName::from_path(pattern)
        .stem()
        .and_then(|stem| stem.strip_prefix(shard.prefix))
        .is_some_and(|rest| rest.starts_with(['-', '_']))
}

fn shard_issue(names: &[FileName]) -> Option<FileSetIssue> {
    let shards: Vec<_> = names.iter().filter_map(FileName::shard).collect();
    let first_shard = shards.first()?;
    let prefix = first_shard.prefix.to_owned();
    let count = first_shard.count;
    if shards.iter().any(|shard| shard.count != count) {
        return Some(FileSetIssue::MixedShards(prefix));
    }

    let numbers: BTreeSet<u32> = shards.iter().map(|shard| shard.number).collect();
    // Shard numbers start at 0, unless one equals the total count, in which case they start at 1.
    let start = if numbers.contains(&count) { 1 } else { 0 };
    let first = (0..count)
        .map(|index| start + index)
        .find(|number| !numbers.contains(number))?;

    Some(FileSetIssue::MissingShards {
        prefix,
        found: numbers.len(),
        count,
        first,
    })
}

fn is_of_datasets(file: &Path) -> bool {
    file.extension().is_some_and(|ending| ending == "arrow") && file.with_file_name(INFO_FILE).exists()
}

/// Finds the first gap in a series of numbered files. A file without a number counts as number 1.
fn gap(files: &[&Path]) -> Option<FileSetIssue> {
    files.array_windows().find_map(|[before, after]| {
        let name = FileName::from_path(before);
        let next_name = FileName::from_path(after);
        let (series, number) = name.series();
        let (next_series, next) = next_name.series();

        let is_gap =
            !series.is_empty() && series == next_series && next?.saturating_sub(number.unwrap_or(1)) > 1;
        is_gap.then(|| FileSetIssue::Gap(before.to_path_buf(), after.to_path_buf()))
    })
}

/// Recursively searches a directory for files whose names suggest that they contain rows.
fn in_directory(top: &Path, bounds: DataSetLimits) -> Result<Vec<PathBuf>, DatasetError> {
    let mut files = Vec::new();
    let mut entry_count = 0;
    let mut waiting = vec![(top.to_owned(), 0)];

    while let Some((directory, depth)) = waiting.pop() {
        if let Some(saved) = saved_files(&directory, bounds)? {
            files.extend(saved);
            continue;
        }

        let failed = |error| DatasetError::unreadable(&directory, error);
        for entry in fs::read_dir(&directory).map_err(failed)? {
            entry_count += 1;
            if entry_count > ENTRIES_MAX {
                return Err(DatasetError::TooManyFiles {
                    path: top.to_owned(),
                    entries_max: ENTRIES_MAX,
                });
            }

            let path = entry.map_err(failed)?.path();
            let name = FileName::from_path(&path);
            if name.is_hidden() {
                continue;
            }

            if path.is_dir() {
                let is_searched =
                    depth < DEPTH_MAX && !path.join(REPORT_FILE).exists() && !leads_back(&path, &directory);
                if is_searched {
                    waiting.push((path, depth + 1));
                }
            } else if is_problem_file(&path) {
                return Err(DatasetError::ProblemDirectories { path: top.to_owned() });
            } else if name.is_unfinished() && !name.is_table() {
                return Err(DatasetError::Doubtful {
                    path: top.to_owned(),
                    doubt: FileSetIssue::Unfinished(path),
                });
            } else if name.has_rows() && (path.is_file() || !path.exists()) {
                // Include broken symlinks, so that they are reported as missing files.
                files.push(path);
            }
        }
    }

    // Beside other data, a spreadsheet is usually a copy or a table of results.
    if !files.iter().all(|file| is_table(file)) {
        files.retain(|file| !is_table(file));
    }
    if files.is_empty() {
        return Err(DatasetError::NoFiles { path: top.to_owned() });
    }
    Ok(files)
}

/// Refuses a directory in the original layout of APPS, without reading any rows.
///
/// # Errors
/// Fails only for that layout.
pub fn refuse_problem_directories(directory: &Path) -> Result<(), DatasetError> {
    match in_directory(directory, DataSetLimits::DEFAULT) {
        Err(error @ DatasetError::ProblemDirectories { .. }) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Whether a file is one of the [`PROBLEM_FILES`], in a directory that has the statement and another one of them.
fn is_problem_file(path: &Path) -> bool {
    let [statement, others @ ..] = PROBLEM_FILES;
    let is_beside = |name: &str| path.with_file_name(name).is_file();

    PROBLEM_FILES.iter().any(|name| path.ends_with(name))
        && is_beside(statement)
        && others.into_iter().any(is_beside)
}

/// Whether a file is named like a spreadsheet.
pub(crate) fn is_table(path: &Path) -> bool {
    FileName::from_path(path).is_table()
}

/// Whether `link` resolves to the directory that contains it, or to an ancestor of that directory.
fn leads_back(link: &Path, parent: &Path) -> bool {
    match (link.canonicalize(), parent.canonicalize()) {
        (Ok(target), Ok(parent)) => parent.starts_with(target),
        _ => true,
    }
}

/// Returns the files that `save_to_disk` wrote to a directory, or None if the directory was not created that way. The
/// directory might also contain stale files from earlier saves.
fn saved_files(directory: &Path, bounds: DataSetLimits) -> Result<Option<Vec<PathBuf>>, DatasetError> {
    let path = directory.join(STATE_FILE);
    if !path.is_file() {
        return Ok(None);
    }

    let state = DataFile::open(&path, bounds)?.document()?;
    let Some(RowValue::List(entries)) = state.get("_data_files") else {
        return Ok(None);
    };

    let damaged = |what: &str| DatasetError::Damaged {
        path: path.clone(),
        what: what.to_owned(),
    };
    if matches!(state.get("_indices_data_files"), Some(RowValue::List(files)) if !files.is_empty()) {
        return Err(damaged(
            "it selects rows by an index; call `flatten_indices()` and save the data set again",
        ));
    }

    let mut files = Vec::new();
    for entry in entries.iter().take(ENTRIES_MAX) {
        if let RowValue::Object(entry) = entry
            && let Some(name) = entry.text("filename")
            && !name.contains('/')
        {
            files.push(directory.join(name));
        } else {
            return Err(damaged(
                "`_data_files` must list the names of files in its directory",
            ));
        }
    }
    Ok(Some(files))
}
