//! Lists the packages at the user's paths, and joins them with the rows that hold their statements.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roundhouse_proto::Digest;
use roundhouse_proto::checker::{CHECKER_BYTES_MAX, TESTLIB};
use roundhouse_proto::text::read_bounded;

use super::cases::TestContents;
use super::files::inside;
use super::submissions::read_time_limits;
use super::{PackageKeys, PackageSource, dmoj, kattis, lightcp};
use crate::ahead::AheadQueue;
use crate::container::DataFile;
use crate::files::{self, FileSetIssue, sort_key};
use crate::value::FieldProjection;
use crate::{DataSetLimits, DatasetError, ProblemHead, RowLayout};

/// The maximum number of packages in a data set.
const PACKAGES_MAX: usize = 100_000;
/// The maximum number of packages that are read at once. Each has one file in memory.
const READERS_MAX: usize = 8;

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

/// Lists the packages. Returns `None` if the paths hold none.
pub(crate) fn list(
    paths: &[PathBuf],
    (layout, keys): (&RowLayout, &PackageKeys),
    bounds: DataSetLimits,
) -> Result<Option<PackageListing>, DatasetError> {
    let (mut sources, mut row_files, mut listing) = (Vec::new(), Vec::new(), PackageListing::default());
    for path in paths {
        let boundary = path
            .canonicalize()
            .map_err(|error| DatasetError::unreadable(path, error))?;
        let within = |relative: &str| inside(&path.join(relative), &boundary).ok();
        let found = packages_at(path, keys, &mut listing.doubts)?;
        match found.is_empty() {
            true => row_files.push(path.clone()),
            false => row_files.extend(keys.rows.as_deref().and_then(within)),
        }
        let mut headers = keys.testlib.iter().map(String::as_str).chain(["."]);
        let header = headers.find_map(|directory| within(&format!("{directory}/{TESTLIB}")));
        let read = |file: PathBuf| {
            read_bounded(&file, CHECKER_BYTES_MAX).map_err(|error| DatasetError::unreadable(&file, error))
        };
        let testlib = header.map(read).transpose()?.map(Arc::from);
        sources.extend(found.into_iter().map(|path| PackageSource {
            path,
            boundary: boundary.clone(),
            points: keys.points,
            testlib: testlib.clone(),
            ..PackageSource::default()
        }));
    }
    if sources.is_empty() {
        return Ok(None);
    }
    let mut rows = rows(&row_files, layout, bounds)?;
    let mut joined = BTreeMap::new();
    let mut limits = BTreeMap::new();
    for mut source in sources {
        let id = id_of(&source.path);
        let (head, statement) = rows.remove(&id).unzip();
        if let Some((_, first)) = joined.get(&(sort_key(id.as_ref()), id.clone())) {
            let [first, path] = [first, &source].map(|it: &PackageSource| it.path.clone());
            return Err(DatasetError::SameId { path, first });
        }
        let file = source.limits_file();
        if !limits.contains_key(&file) {
            let read = read_time_limits(&file)
                .map_err(|why| DatasetError::unreadable(&file, std::io::Error::other(why)))?;
            limits.insert(file.clone(), read);
        }
        (source.statement, source.time_limit_ms) = (statement, limits[&file].get(&id).copied());
        if head.is_some() || !keys.needs_rows || row_files.is_empty() {
            joined.insert((sort_key(id.as_ref()), id), (head.unwrap_or_default(), source));
        }
    }
    for (id, (mut head, _)) in rows {
        head.refusal = Some("it has a statement, but no package".into());
        joined.insert((sort_key(id.as_ref()), id), (head, PackageSource::default()));
    }
    listing.read_all(
        joined
            .into_iter()
            .map(|((_, source_id), (head, source))| (ProblemHead { source_id, ..head }, source)),
    );
    Ok((!listing.problems.is_empty()).then_some(listing))
}

impl PackageListing {
    /// Reads the packages on several cores, to learn which are supported and to compute their checksums.
    fn read_all(&mut self, mut packages: impl Iterator<Item = (ProblemHead, PackageSource)>) {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut queue = AheadQueue::new(cores.min(READERS_MAX));
        loop {
            while queue.has_room()
                && let Some((head, source)) = packages.next()
            {
                queue.push(0, move |_| {
                    let read = match &head.refusal {
                        Some(why) => Err(why.to_string()),
                        None => source.read(TestContents::Dropped),
                    };
                    let facts = read.map(|it| {
                        it.map(|it| (it.digest(), it.tests.bytes, it.description.statement.is_none()))
                    });
                    (head, source, facts)
                });
            }
            let Some((mut head, mut source, facts)) = queue.pop() else {
                return;
            };
            match facts {
                Ok(None) => {
                    self.doubts.push(FileSetIssue::NoPackage(source.path));
                    continue;
                }
                Ok(Some((digest, bytes, lacks_statement))) => {
                    (source.digest, head.lacks_statement) = (Some(digest), lacks_statement);
                    self.bytes += bytes;
                }
                Err(why) => head.refusal = Some(why.into()),
            }
            let named = serde_json::json!([head.source_id, source.digest]);
            self.digests.push(Digest::of(named.to_string().as_bytes()));
            head.file = self.sources.len();
            head.position = u32::try_from(head.file + 1).unwrap_or(u32::MAX);
            self.problems.push(head);
            self.sources.push(source);
        }
    }
}

/// Returns `path` if it looks like a package, or else the packages directly in it or in the benchmark's directories.
fn packages_at(
    path: &Path,
    keys: &PackageKeys,
    doubts: &mut Vec<FileSetIssue>,
) -> Result<Vec<PathBuf>, DatasetError> {
    if is_package(path) {
        // The id is the last part of the path, which `.` and `..` do not show.
        let named = path
            .file_name()
            .map_or_else(|| path.canonicalize(), |_| Ok(path.to_owned()));
        return Ok(vec![
            named.map_err(|error| DatasetError::unreadable(path, error))?,
        ]);
    }
    let mut directories = Vec::from_iter(
        keys.directories
            .iter()
            .map(|it| path.join(it))
            .filter(|it| it.is_dir()),
    );
    if directories.is_empty() && path.is_dir() {
        directories.push(path.to_owned());
    }
    let mut all = BTreeSet::new();
    for directory in &directories {
        let failed = |error| DatasetError::unreadable(directory, error);
        for entry in fs::read_dir(directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if all.len() == PACKAGES_MAX {
                let (path, entries_max) = (directory.clone(), PACKAGES_MAX);
                return Err(DatasetError::TooManyFiles { path, entries_max });
            }
            all.extend((!entry.file_name().as_encoded_bytes().starts_with(b".")).then(|| entry.path()));
        }
    }
    let (packages, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|path| is_package(path));
    let others = others
        .into_iter()
        .filter(|path| !packages.is_empty() && !path.is_file());
    doubts.extend(others.map(FileSetIssue::NoPackage));
    Ok(packages)
}

fn is_package(path: &Path) -> bool {
    let manifests = [kattis::MANIFEST, dmoj::MANIFEST, lightcp::MANIFEST];
    is_zip(path)
        || manifests
            .iter()
            .any(|name| path.join(name).symlink_metadata().is_ok())
}

pub(crate) fn is_zip(path: &Path) -> bool {
    let has_ending = |ending| path.extension().is_some_and(|it| it.eq_ignore_ascii_case(ending));
    !path.is_dir() && (has_ending("zip") || has_ending("kpp"))
}

fn id_of(path: &Path) -> String {
    let name = if is_zip(path) {
        path.file_stem()
    } else {
        path.file_name()
    };
    name.unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns each row's problem and statement, by id. The first row with an id counts, and one with an empty id does not.
fn rows(
    paths: &[PathBuf],
    layout: &RowLayout,
    bounds: DataSetLimits,
) -> Result<BTreeMap<String, (ProblemHead, String)>, DatasetError> {
    let mut all = BTreeMap::new();
    for candidate in files::find(paths, bounds)? {
        let file = DataFile::open(&candidate.path, bounds)?;
        let mut rows = file.rows(&FieldProjection::All)?;
        while let Some(row) = rows.next()? {
            if all.len() == PACKAGES_MAX {
                let (path, rows_max) = (candidate.path, PACKAGES_MAX as u32);
                return Err(DatasetError::TooManyRows { path, rows_max });
            }
            if let Some((head, statement)) = layout.statement_of(&row).map_err(|why| rows.refuse(why))? {
                all.entry(head.source_id.clone()).or_insert((head, statement));
            }
        }
    }
    Ok(all)
}
