//! Lists the packages at the user's paths, and joins them with the rows that hold their statements.

mod directories;
mod ids;
mod limits;
mod reading;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roundhouse_proto::Digest;
use roundhouse_proto::checker::{CHECKER_BYTES_MAX, TESTLIB};
use roundhouse_proto::text::read_bounded;
use roundhouse_text::quote::quoted;

use self::directories::PackageFinder;
use self::limits::TimeLimitCache;
use super::files::inside;
use super::{PackageKeys, PackageSource};
use crate::container::DataFile;
use crate::files::{self, FileSetIssue, sort_key};
use crate::value::FieldProjection;
use crate::{DataSetLimits, DatasetError, ProblemHead, RowLayout};

/// The maximum number of packages in a data set.
const PACKAGES_MAX: usize = 100_000;
/// How many levels of directories may lie between a named directory and its packages, as in `2025/day1/problems`.
pub(crate) const LEVELS_MAX: usize = 24;

/// The packages of a data set.
#[derive(Default)]
pub(crate) struct PackageListing {
    pub(crate) problems: Vec<ProblemHead>,
    /// One for each problem.
    pub(crate) sources: Vec<PackageSource>,
    pub(crate) digests: Vec<Digest>,
    pub(crate) bytes: u64,
    pub(crate) doubts: Vec<FileSetIssue>,
}

/// Lists the packages, which may be below `levels` of subdirectories. Returns `None` if the paths hold none.
pub(crate) fn list(
    paths: &[PathBuf],
    layout: &RowLayout,
    keys: &PackageKeys,
    bounds: DataSetLimits,
    levels: usize,
) -> Result<Option<PackageListing>, DatasetError> {
    let mut listing = PackageListing::default();
    let mut sources = Vec::new();
    let mut row_files = Vec::new();

    for path in paths {
        let boundary = path
            .canonicalize()
            .map_err(|error| DatasetError::unreadable(path, error))?;
        // If the user has chosen among a directory's subdirectories, it only gives the rows.
        let has_chosen = paths.iter().any(|other| other != path && other.starts_with(path));
        let levels = if has_chosen { 0 } else { levels };
        let packages = PackageFinder::new(&boundary, &mut listing.doubts).find(path, keys, levels)?;
        if packages.is_empty() {
            row_files.push(path.clone());
        }

        for neighbours in packages.chunk_by(|one, next| one.parent() == next.parent()) {
            let mut testlib = None;
            for directory in std::iter::once(path.as_path()).chain(neighbours[0].parent()) {
                if let Some(name) = &keys.rows
                    && let Ok(file) = inside(&directory.join(name), &boundary)
                    && !row_files.contains(&file)
                {
                    row_files.push(file);
                }
                if testlib.is_none() {
                    testlib = read_testlib(directory, &boundary, keys)?;
                }
            }

            sources.extend(neighbours.iter().map(|path| PackageSource {
                path: path.clone(),
                boundary: boundary.clone(),
                points: keys.points,
                testlib: testlib.clone(),
                ..PackageSource::default()
            }));
        }
    }
    if sources.is_empty() {
        return listing.finish();
    }

    let rows = read_rows(&row_files, layout, bounds, &mut listing.doubts)?;
    let needs_row = keys.needs_rows && !row_files.is_empty();
    let problems = join_with_rows(sources, rows, needs_row)?;

    listing.read_all(problems.into_iter(), bounds.kept_bytes_max);
    listing.finish()
}

impl PackageListing {
    /// Returns `None` if there are no problems, and fails if there are only problems in other formats.
    fn finish(self) -> Result<Option<Self>, DatasetError> {
        if !self.problems.is_empty() {
            return Ok(Some(self));
        }

        for doubt in self.doubts {
            if let FileSetIssue::ForeignPackage(path, format) = doubt {
                return Err(DatasetError::ForeignPackage { path, format });
            }
        }
        Ok(None)
    }
}

/// Each row's problem and statement, by id.
type StatementRows = BTreeMap<String, (ProblemHead, String)>;

/// Pairs each package with the row of its id, in the natural order of the ids.
///
/// A row without a package becomes a refused problem. A package without a row is left out if `needs_row` is set.
fn join_with_rows(
    sources: Vec<PackageSource>,
    mut rows: StatementRows,
    needs_row: bool,
) -> Result<Vec<(ProblemHead, PackageSource)>, DatasetError> {
    let mut joined: BTreeMap<String, (ProblemHead, PackageSource)> = BTreeMap::new();
    let mut time_limits = TimeLimitCache::default();
    let paths: Vec<&Path> = sources.iter().map(|source| source.path.as_path()).collect();
    let ids = ids::for_packages(&paths);
    let longer_ids: BTreeMap<String, String> = ids
        .iter()
        .filter_map(|id| Some((id.rsplit_once('/')?.1.to_owned(), id.clone())))
        .collect();

    for (mut source, id) in sources.into_iter().zip(ids) {
        if let Some((_, first)) = joined.get(&id) {
            return Err(DatasetError::SameId {
                path: source.path,
                first: first.path.clone(),
            });
        }

        let (head, statement) = rows.remove(&id).unzip();
        source.statement = statement;
        time_limits.fill(&mut source, &id)?;
        if head.is_some() || !needs_row {
            joined.insert(id, (head.unwrap_or_default(), source));
        }
    }

    for (id, (mut head, _)) in rows {
        let why = match longer_ids.get(&id) {
            Some(longer) => format!(
                "several packages have this name, so its statement needs an id such as {}",
                quoted(longer)
            ),
            None => "it has a statement, but no package".to_owned(),
        };
        head.refusal = Some(why.into());
        joined.insert(id, (head, PackageSource::default()));
    }

    let mut problems: Vec<(ProblemHead, PackageSource)> = joined
        .into_iter()
        .map(|(source_id, (head, source))| (ProblemHead { source_id, ..head }, source))
        .collect();
    problems.sort_by_cached_key(|(head, _)| sort_key(head.source_id.as_ref()));
    Ok(problems)
}

/// Reads the `testlib.h` in one of the benchmark's directories below `path`, or else in `path` itself.
fn read_testlib(path: &Path, boundary: &Path, keys: &PackageKeys) -> Result<Option<Arc<[u8]>>, DatasetError> {
    for directory in keys.testlib.iter().map(String::as_str).chain(["."]) {
        let candidate = path.join(format!("{directory}/{TESTLIB}"));
        if let Ok(file) = inside(&candidate, boundary) {
            let header = read_bounded(&file, CHECKER_BYTES_MAX)
                .map_err(|error| DatasetError::unreadable(&file, error))?;
            return Ok(Some(Arc::from(header)));
        }
    }
    Ok(None)
}

pub(crate) fn is_zip(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    !path.is_dir() && (extension.eq_ignore_ascii_case("zip") || extension.eq_ignore_ascii_case("kpp"))
}

/// Reads the rows that hold statements. The first row with an id counts, and one with an empty id does not.
fn read_rows(
    paths: &[PathBuf],
    layout: &RowLayout,
    bounds: DataSetLimits,
    doubts: &mut Vec<FileSetIssue>,
) -> Result<StatementRows, DatasetError> {
    let candidates = files::find(paths, bounds)?;
    let names: Vec<String> = candidates
        .iter()
        .map(|file| file.path.display().to_string())
        .collect();
    doubts.extend(files::missing_shards(&names));

    let mut by_id = StatementRows::new();
    for candidate in candidates {
        let file = DataFile::open(&candidate.path, bounds)?.with_columns(layout.sheet_columns());
        let mut rows = file.rows(&FieldProjection::All)?;
        let split = candidate.split();

        while let Some(row) = rows.next()? {
            if by_id.len() == PACKAGES_MAX {
                return Err(DatasetError::TooManyRows {
                    path: candidate.path,
                    rows_max: PACKAGES_MAX as u32,
                });
            }
            if let Some((head, statement)) = layout.statement_of(&row).map_err(|why| rows.refuse(why))? {
                let (first, _) = by_id.entry(head.source_id.clone()).or_insert((head, statement));
                if let Some(split) = &split {
                    crate::category::add_split(first.category.get_or_insert_default(), split);
                }
            }
        }
    }
    Ok(by_id)
}
