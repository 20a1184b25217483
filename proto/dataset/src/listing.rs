//! The two passes over a data set. The first lists all problems, and the second unpacks the selected ones.

mod problem;
mod unpack;
mod unread_sections;
pub(crate) mod unused_tests;

use std::collections::HashSet;
use std::hash::BuildHasher as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use roundhouse_proto::run::benchmark::UnusedTests;
use roundhouse_proto::{Digest, Language, Tier};

pub use self::problem::{ProblemHead, UnpackedProblem};
use self::unpack::Unpacker;
use crate::benchmark::{Benchmark, BenchmarkOutline, LayoutChoice, RowLayout};
use crate::container::{DataFile, SheetColumns};
use crate::contest::search::LEVELS_MAX;
use crate::contest::{self, PackageSource};
use crate::error::{DatasetError, RowError};
use crate::fields::PROGRAM_FIELDS;
use crate::files::{self, CandidateFile, FileSetIssue};
use crate::rows::with_roots;
use crate::value::{FieldProjection, JsonObject};
use crate::{
    Compression, ContainerFormat, DataSetLimits, DatasetInfo, HashedBlob, RowFields, RowPurpose, wrapped_rows,
};

/// The field in which data sets for infilling have the code after the answer.
pub(crate) const SUFFIX_FIELD: &str = "suffix";

/// The hash of all languages' definitions, which are fixed before any data set is read.
static LANGUAGES_DIGEST: LazyLock<Digest> = LazyLock::new(|| {
    let languages: Vec<_> = Language::all()
        .iter()
        .map(|known| (known, known.definition()))
        .collect();
    Digest::compute(format!("{languages:?}").as_bytes())
});

/// An open data set. Only the list of its problems is in memory.
#[derive(Debug)]
pub struct LoadedDataset {
    /// All problems, in file and row order.
    pub problems: Vec<ProblemHead>,
    /// The files and directories, as given by the caller.
    pub paths: Vec<PathBuf>,
    /// The fields of the rows.
    pub fields: RowFields,
    /// Warnings about the choice of files and fields.
    pub doubts: Vec<FileSetIssue>,
    /// The fields with tests that the layout does not read.
    pub unused_tests: Vec<UnusedTests>,
    /// The extended benchmark that the rows seem to belong to, although they are read as another one.
    pub suggested: Option<&'static Benchmark>,
    /// Metadata about the files.
    pub info: DatasetInfo,
    files: Vec<DataFile>,
    /// The contest packages, if the data set has those instead of files.
    packages: Vec<PackageSource>,
    /// The fields needed to unpack a problem.
    projection: FieldProjection,
    bounds: DataSetLimits,
    purpose: RowPurpose,
}

impl LoadedDataset {
    /// Returns the built-in layout that would be detected from the first row if no benchmark were specified.
    pub fn detected_layout(&self) -> Option<Arc<RowLayout>> {
        LayoutChoice::default()
            .layout_of(&self.first_row()?)
            .filter(|layout| !layout.mapping.is_nested())
    }

    fn find_suggested(&self) -> Option<&'static Benchmark> {
        let layout = &self.info.layout;
        if layout.mapping.is_custom || layout.is_only_suggested() {
            return None;
        }

        // A row can be large, so the names of the fields decide first.
        let outline = BenchmarkOutline::all().iter().find(|outline| {
            let Some(rule) = &outline.rules[0] else {
                return false;
            };
            let mut test_fields = outline.tests.iter().flat_map(|test| test.fields());
            (rule.is_only_suggested || layout.shows_hidden(&outline.tests))
                && test_fields.all(|field| self.fields.has_name(field))
                && self.first_row().is_some_and(|row| rule.matches(&row))
        })?;
        Some(outline.benchmark())
    }

    fn first_row(&self) -> Option<JsonObject> {
        self.files
            .first()?
            .rows(&FieldProjection::All)
            .ok()?
            .next()
            .ok()?
    }

    /// Returns the data set's files, in the order in which they are read.
    pub fn files(&self) -> impl ExactSizeIterator<Item = &Path> {
        self.files.iter().map(|file| &*file.path)
    }

    /// Whether a file of rows has changed since it was listed.
    pub fn has_changed(&self) -> bool {
        self.files.iter().any(|file| file.check_unchanged().is_err())
    }

    /// Hashes the content and the rules by which this program unpacks it.
    pub fn reading_digest(&self) -> Digest {
        // The pattern is exhaustive, so that a new field needs a decision. `sha256` covers the files, `layout` the
        // projection, and `problem_digest` the problems and the packages.
        let Self {
            info,
            bounds,
            purpose,
            files: _,
            projection: _,
            problems: _,
            packages: _,
            paths: _,
            fields: _,
            doubts: _,
            unused_tests: _,
            suggested: _,
        } = self;
        let DatasetInfo {
            layout,
            language,
            container,
            compression,
            sha256,
            bytes,
            rows,
        } = info;

        let content = (sha256, bytes, rows, container, compression, language);
        let rules = (layout.digest, bounds, purpose, *LANGUAGES_DIGEST);
        Digest::compute(format!("{content:?} {rules:?}").as_bytes())
    }

    /// Identifies a problem among those that are read under `reading`, which includes [`Self::reading_digest`].
    pub fn problem_digest(&self, reading: Digest, head: &ProblemHead) -> Digest {
        let package = self.packages.get(head.file).map(|package| package.problem_digest);
        Digest::compute(format!("{reading} {head:?} {package:?}").as_bytes())
    }

    /// Unpacks the given problems on all cores, and yields them in order. Keeps only the programs that are written in
    /// one of `languages`. Reading is fastest when the problems are sorted by position.
    ///
    /// # Errors
    /// Each error identifies the file, the row and the unusable field.
    pub fn unpack<'a>(
        &'a self,
        problems: impl IntoIterator<Item = &'a ProblemHead>,
        languages: &'a [Language],
    ) -> impl Iterator<Item = Result<UnpackedProblem, DatasetError>> {
        self.unpack_with_blobs(problems, languages, &[])
            .map(|result| result.map(|(unpacked, _)| unpacked))
    }

    /// Like [`Self::unpack`], but also encodes and hashes each problem's tests in `tiers`, if it has any.
    pub fn unpack_with_blobs<'a>(
        &'a self,
        problems: impl IntoIterator<Item = &'a ProblemHead>,
        languages: &'a [Language],
        tiers: &'a [Tier],
    ) -> impl Iterator<Item = Result<(UnpackedProblem, Option<HashedBlob>), DatasetError>> {
        Unpacker::new(self, problems.into_iter(), languages, tiers)
    }
}

/// A file whose first row has been inspected.
struct RecognisedFile {
    file: DataFile,
    container: ContainerFormat,
    /// `None` if the file has no rows.
    layout: Option<Arc<RowLayout>>,
}

impl RecognisedFile {
    fn has_nested_rows(&self) -> bool {
        self.layout
            .as_ref()
            .is_some_and(|layout| layout.mapping.is_nested())
    }

    fn has_flat_rows(&self) -> bool {
        self.layout.is_some() && !self.has_nested_rows()
    }
}

/// Lists rows or contest packages. Without a benchmark, paths are searched for packages only if they have no usable rows.
pub(crate) fn list_any(
    paths: &[PathBuf],
    choice: LayoutChoice<'_>,
    bounds: DataSetLimits,
) -> Result<LoadedDataset, DatasetError> {
    let Some(benchmark) = choice.benchmark else {
        return list_paths(paths, choice, bounds)
            .or_else(|error| list_packages_instead(paths, bounds, error));
    };

    let Some(keys) = &benchmark.layouts()[0].packages else {
        return list_paths(paths, choice, bounds);
    };
    list_packages(paths, benchmark, bounds, LEVELS_MAX)?.ok_or_else(|| DatasetError::NoPackages {
        path: paths.last().cloned().unwrap_or_default(),
        source_hint: keys.source.clone(),
    })
}

/// Lists the packages at paths whose rows gave `error`. Returns that error if there are none.
fn list_packages_instead(
    paths: &[PathBuf],
    bounds: DataSetLimits,
    error: DatasetError,
) -> Result<LoadedDataset, DatasetError> {
    let Some(contest) = Benchmark::named("contest") else {
        return Err(error);
    };

    // A contest somewhere below a data set must not take its place.
    let has_rows = matches!(
        error,
        DatasetError::Doubtful { .. }
            | DatasetError::Mixed { .. }
            | DatasetError::Truncated { .. }
            | DatasetError::Damaged { .. }
    );
    let levels = if has_rows { 0 } else { LEVELS_MAX };
    list_packages(paths, contest, bounds, levels)?.ok_or(error)
}

fn list_packages(
    paths: &[PathBuf],
    benchmark: &Benchmark,
    bounds: DataSetLimits,
    levels: usize,
) -> Result<Option<LoadedDataset>, DatasetError> {
    let layout = &benchmark.layouts()[0];
    let Some(keys) = &layout.packages else {
        return Ok(None);
    };
    let Some(listing) = contest::search::list(paths, layout, keys, bounds, levels)? else {
        return Ok(None);
    };

    let info = DatasetInfo {
        layout: Arc::clone(layout),
        language: layout.usual_language(),
        container: ContainerFormat::Packages,
        compression: Compression::None,
        sha256: joint_digest(&listing.digests),
        bytes: listing.bytes,
        rows: listing.problems.last().map_or(0, |last| last.position),
    };
    Ok(Some(LoadedDataset {
        info,
        problems: listing.problems,
        paths: paths.to_vec(),
        fields: RowFields::default(),
        doubts: listing.doubts,
        unused_tests: Vec::new(),
        suggested: None,
        files: Vec::new(),
        packages: listing.sources,
        projection: FieldProjection::All,
        bounds,
        purpose: RowPurpose::Score,
    }))
}

/// Lists the problems in files and directories.
pub(crate) fn list_paths(
    paths: &[PathBuf],
    choice: LayoutChoice<'_>,
    bounds: DataSetLimits,
) -> Result<LoadedDataset, DatasetError> {
    let candidates = files::find(paths, bounds)?;
    let InspectedFiles {
        mut recognised,
        unrelated,
    } = recognise_all(candidates, choice, bounds)?;
    let mut doubts = Vec::new();

    // Beside a benchmark's files, a file with a field such as `tests` is more likely one of results than a training set.
    if recognised.iter().any(|(_, file)| file.has_flat_rows()) {
        let left_out = recognised.extract_if(.., |(name, file)| {
            name.found_in.is_some() && file.has_nested_rows()
        });
        doubts.extend(left_out.map(|(name, _)| FileSetIssue::LeftOut(name.path)));
    }

    let (names, files): (Vec<CandidateFile>, Vec<RecognisedFile>) = recognised.into_iter().unzip();
    for (candidate, error) in unrelated {
        if names.is_empty() || names.iter().any(|name| name.is_sibling_of(&candidate)) {
            return Err(error);
        }
        doubts.push(FileSetIssue::LeftOut(candidate.path));
    }
    doubts.extend(files::check(&names)?);

    let mut loaded = list(files)?;
    loaded.suggested = loaded.find_suggested();
    doubts.extend(field_doubts(&loaded.info.layout, &loaded.fields));
    // A reward needs no statement.
    if choice.purpose == RowPurpose::Score {
        doubts.extend(unread_sections::find(&loaded));
    }

    Ok(LoadedDataset {
        paths: paths.to_vec(),
        doubts,
        unused_tests: unused_tests::find(&loaded, choice.benchmark),
        purpose: choice.purpose,
        ..loaded
    })
}

/// Lists the problems in one file.
pub(crate) fn list_file(file: DataFile) -> Result<LoadedDataset, DatasetError> {
    list(vec![recognise(file, LayoutChoice::default(), 1)?])
}

/// The candidate files, divided by whether they hold problems.
#[derive(Default)]
struct InspectedFiles {
    recognised: Vec<(CandidateFile, RecognisedFile)>,
    /// Files in a directory that hold something else, each with the error from reading it as problems.
    unrelated: Vec<(CandidateFile, DatasetError)>,
}

fn recognise_all(
    candidates: Vec<CandidateFile>,
    choice: LayoutChoice<'_>,
    bounds: DataSetLimits,
) -> Result<InspectedFiles, DatasetError> {
    let file_count = candidates.len();
    let mut inspected = InspectedFiles::default();

    for candidate in candidates {
        let file = DataFile::open(&candidate.path, bounds)?;
        let error = match recognise(file, choice, file_count) {
            Ok(file) => {
                inspected.recognised.push((candidate, file));
                continue;
            }
            Err(error) => error,
        };

        if candidate.found_in.is_some() && is_unrelated_file(&candidate.path, &error, bounds) {
            inspected.unrelated.push((candidate, error));
            continue;
        }

        if error.is_row_on_several_lines() {
            let file = DataFile::open(&candidate.path, bounds)?;
            if let Ok(document) = file.document() {
                return Err(file.without_rows(&document));
            }
        }
        return Err(error);
    }
    Ok(inspected)
}

/// Warns about fields that the layout names and no row has, and about a suffix that the layout does not read.
fn field_doubts(layout: &RowLayout, fields: &RowFields) -> Vec<FileSetIssue> {
    let mut unknown = Vec::new();
    for names in layout.optional_fields() {
        let roots = with_roots(names.iter().copied());
        if !roots.iter().any(|name| fields.has_name(name)) {
            unknown.push(names[0].to_owned());
        }
    }

    let mut doubts = Vec::new();
    if !unknown.is_empty() {
        doubts.push(FileSetIssue::UnknownFields(unknown));
    }
    if fields.has_name(SUFFIX_FIELD) && !layout.fields().contains(SUFFIX_FIELD) {
        doubts.push(FileSetIssue::UnreadSuffix);
    }
    doubts
}

/// Detects a file's layout from its first row. `file_count` is the total number of files.
fn recognise(
    mut file: DataFile,
    choice: LayoutChoice<'_>,
    file_count: usize,
) -> Result<RecognisedFile, DatasetError> {
    // Knowing all columns means building all benchmarks, and only a sheet needs them.
    if file.may_be_sheet() {
        file = file.with_columns(choice.sheet_columns());
    }

    let is_problem = |row: &JsonObject| {
        choice
            .layout_of(row)
            .is_some_and(|layout| layout.has_statement(row))
    };
    let (container, first) = match first_row(&file) {
        Err(error) if error.is_row_on_several_lines() && file.allow_indented_rows(is_problem) => {
            first_row(&file)?
        }
        Err(error) if error.is_row_on_several_lines() => {
            return Err(wrapped_rows::for_problems(&file).unwrap_or(error));
        }
        first => first?,
    };

    let mut layout = None;
    if let Some(row) = first {
        if !is_problem(&row)
            && let Some(refusal) = wrapped_rows::for_problems(&file)
        {
            return Err(refusal);
        }

        // If the user specified a benchmark, every row is accepted as belonging to it. When there are several files,
        // also require a problem statement. Otherwise, a file that holds only ids would add nonexistent problems.
        layout = choice
            .layout_of(&row)
            .filter(|layout| file_count == 1 || layout.has_statement(&row));
        if layout.is_none() {
            return Err(DatasetError::UnknownSchema {
                path: file.path.clone(),
                fields: row.names().map(str::to_owned).collect(),
            });
        }
    }

    file = file.with_columns(SheetColumns::default());
    if container == ContainerFormat::Csv {
        layout = layout_as_spelt(&file, choice).or(layout);
        file = file.with_columns(match &layout {
            Some(layout) => Arc::new(layout.sheet_columns()),
            None => choice.sheet_columns(),
        });
    }

    Ok(RecognisedFile {
        file,
        container,
        layout,
    })
}

fn first_row(file: &DataFile) -> Result<(ContainerFormat, Option<JsonObject>), DatasetError> {
    let mut rows = file.rows(&FieldProjection::All)?;
    Ok((rows.container, rows.next()?))
}

/// Returns the layout that a sheet fits with its headings as they are. A column of notes called `Test` must not change it.
fn layout_as_spelt(file: &DataFile, choice: LayoutChoice<'_>) -> Option<Arc<RowLayout>> {
    let row = file.rows(&FieldProjection::All).ok()?.next().ok()??;
    choice
        .layout_of(&row)
        .filter(|layout| layout.has_statement(&row) && layout.fits(&row))
}

/// Whether an unrecognised file is well-formed and merely contains something other than problems. Examples are settings
/// files and result files, which often consist of a single multi-line object.
fn is_unrelated_file(path: &Path, error: &DatasetError, bounds: DataSetLimits) -> bool {
    if matches!(
        error,
        DatasetError::UnknownSchema { .. } | DatasetError::WrappedRows { .. }
    ) {
        return true;
    }
    if !error.is_row_on_several_lines() {
        return false;
    }

    DataFile::open(path, bounds).is_ok_and(|file| file.document().is_ok())
}

fn list(files: Vec<RecognisedFile>) -> Result<LoadedDataset, DatasetError> {
    let (first, layout) = common_layout(&files)?;
    let container = first.container;
    let compression = first.file.compression;
    let bounds = first.file.bounds;
    let files: Vec<DataFile> = files.into_iter().map(|recognised| recognised.file).collect();

    let mut names = layout.head_fields();
    names.extend(PROGRAM_FIELDS);
    names.extend(layout.unused_id_fields());
    let projection = FieldProjection::from_names(names);
    let mut listing = ProblemListing::default();
    let mut digests = Vec::new();
    let mut bytes = 0;
    for (index, file) in files.iter().enumerate() {
        let (digest, length, ()) =
            file.hashed_during(|| listing.add_file(&layout, &files, index, &projection))?;
        digests.push(digest);
        bytes += length;
    }

    Ok(LoadedDataset {
        projection: FieldProjection::from_names(layout.fields()),
        info: DatasetInfo {
            layout,
            language: listing.language,
            container,
            compression,
            sha256: joint_digest(&digests),
            bytes,
            rows: listing.problems.last().map_or(0, |last| last.position),
        },
        problems: listing.problems,
        fields: listing.fields,
        paths: Vec::new(),
        doubts: Vec::new(),
        unused_tests: Vec::new(),
        suggested: None,
        purpose: RowPurpose::Score,
        files,
        packages: Vec::new(),
        bounds,
    })
}

/// Returns the first non-empty file and the layout shared by all files.
fn common_layout(files: &[RecognisedFile]) -> Result<(&RecognisedFile, Arc<RowLayout>), DatasetError> {
    let mut layouts = files
        .iter()
        .filter_map(|file| Some((file, file.layout.as_ref()?)));
    let Some((first, layout)) = layouts.next() else {
        let path = files
            .first()
            .map(|first| first.file.path.clone())
            .unwrap_or_default();
        return Err(DatasetError::NoRows { path });
    };

    match layouts.find(|(_, other)| !Arc::ptr_eq(other, layout)) {
        None => Ok((first, Arc::clone(layout))),
        Some((other, other_layout)) => Err(DatasetError::Mixed {
            paths: [first, other].map(|recognised| recognised.file.path.clone()),
            titles: [layout, other_layout].map(|layout| layout.title.clone()),
        }),
    }
}

/// Combines the digests of a data set's files. A single digest is returned unchanged. Several are written in
/// hexadecimal, one per line, and hashed. File names do not affect the result.
fn joint_digest(digests: &[Digest]) -> Digest {
    match digests {
        [only] => *only,
        several => {
            let lines: String = several.iter().map(|digest| format!("{digest}\n")).collect();
            Digest::compute(lines.as_bytes())
        }
    }
}

/// The problems listed so far.
#[derive(Default)]
struct ProblemListing {
    problems: Vec<ProblemHead>,
    fields: RowFields,
    language: Option<Language>,
    /// Hashes of the ids seen so far, which use much less memory than copies of the ids.
    id_hashes: HashSet<u64>,
}

impl ProblemListing {
    fn add_file(
        &mut self,
        layout: &RowLayout,
        files: &[DataFile],
        index: usize,
        projection: &FieldProjection,
    ) -> Result<(), DatasetError> {
        let file = &files[index];
        let mut rows = file.rows(projection)?;

        while let Some(row) = rows.next()? {
            let position = self.problems.last().map_or(1, |last| last.position + 1);
            if position > file.bounds.rows_max {
                return Err(DatasetError::TooManyRows {
                    path: file.path.clone(),
                    rows_max: file.bounds.rows_max,
                });
            }

            let (mut head, language) = layout.head(&row, position).map_err(|why| rows.refuse(why))?;
            if let Some(first) = self.language
                && let Some(found) = language
                && first != found
            {
                return Err(rows.refuse(RowError::Refused(format!(
                    "it is in `{found}` and the rows before it in `{first}`, but a run has one language"
                ))));
            }
            self.language = language;

            let id = &head.source_id;
            let id_hash = self.id_hashes.hasher().hash_one(id);
            let may_be_duplicate = !self.id_hashes.insert(id_hash);
            if may_be_duplicate && let Some(first) = self.problems.iter().find(|other| other.source_id == *id)
            {
                return Err(rows.refuse(RowError::DuplicateId {
                    id: head.source_id,
                    first_row: first.place.row,
                    other_file: (first.file != index).then(|| files[first.file].path.clone()),
                }));
            }

            self.fields.add(&row);
            head.file = index;
            head.place = rows.place;
            self.problems.push(head);
        }
        Ok(())
    }
}
