//! Reads rows from a samples file, a run's summary.json, or a directory of samples.
//!
//! Formats that are not row-based, such as an object that maps ids to answers, are converted to rows here.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use roundhouse_proto::Language;
use roundhouse_text::quote::quoted;

use super::answer::{COMPLETIONS_FIELD, LIST_FIELD};
use super::{SamplesError, SummaryReader, run_dir};
use crate::container::DataFile;
use crate::parse::parse;
use crate::value::{FieldProjection, JsonObject, RowValue};
use crate::{DataSetLimits, DatasetError, LoadedDataset, ProblemHead, RowError};

/// The file in a run directory that contains the programs.
const SUMMARY_FILE: &str = "summary.json";
/// The field of a score file that maps problem ids to answers.
const GENERATIONS_FIELD: &str = "raw_generations";

/// A row with one or more samples of a problem.
pub(super) struct SampleRow {
    /// The row's location, for error messages.
    pub(super) place: String,
    pub(super) fields: JsonObject,
    pub(super) origin: RowOrigin,
}

/// Where a row comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowOrigin {
    /// A file or directory that another tool wrote, or an export.
    Samples,
    /// A result in a run's summary.json.
    Summary,
    /// A sample's directory in a run. Its program has all additions already, but they are not listed.
    ProblemDir,
}

impl SampleRow {
    fn new(place: String, fields: JsonObject) -> Self {
        Self {
            place,
            fields,
            origin: RowOrigin::Samples,
        }
    }

    fn of_summary(number: u32, fields: JsonObject) -> Self {
        Self {
            origin: RowOrigin::Summary,
            ..Self::new(place(number, None), fields)
        }
    }

    /// Creates a row with a problem id and one other field.
    fn of(place: String, id: String, (name, value): (&str, RowValue)) -> Self {
        let fields = vec![
            ("task_id".to_owned(), RowValue::Text(id)),
            (name.to_owned(), value),
        ];
        Self::new(place, JsonObject(fields))
    }
}

/// Reads the rows at `path`, and returns them with the file or directory that they came from. `language` selects which
/// programs to read from a directory.
pub(super) fn rows(
    path: &Path,
    (language, limit): (Language, Option<usize>),
    loaded: &LoadedDataset,
    read_summary: SummaryReader,
) -> Result<(PathBuf, Vec<SampleRow>), SamplesError> {
    let summary = path.join(SUMMARY_FILE);
    if !path.is_dir() {
        return Ok((
            path.to_owned(),
            rows_in_file(path, (&loaded.problems, limit), read_summary)?,
        ));
    }
    if summary.exists() {
        let mut rows = summary_rows(&summary, &read_text(&summary)?, read_summary)?;
        run_dir::complete(path, &mut rows, language)?;
        return Ok((summary, rows));
    }
    let rows = match run_dir::problem_dirs(path)?.as_slice() {
        [] => directory_rows(path, language.extension())?,
        dirs => run_dir::rows(path, dirs, language, loaded)?,
    };
    Ok((path.to_owned(), rows))
}

fn rows_in_file(
    path: &Path,
    (problems, limit): (&[ProblemHead], Option<usize>),
    read_summary: SummaryReader,
) -> Result<Vec<SampleRow>, SamplesError> {
    let file = DataFile::open(path, DataSetLimits::DEFAULT)?;
    let rows = match file_rows(&file) {
        Ok(rows) if rows.iter().any(|row| row.origin == RowOrigin::Summary) => {
            summary_rows(path, &file.text()?, read_summary)?
        }
        Ok(rows) => rows,
        Err(DatasetError::Row { path, row, line, why }) => {
            let has_lists = row == 1 && why == RowError::NotObject { found: "a list" };
            if has_lists && let Ok(RowValue::List(lists)) = parse(&file.text()?) {
                // A harness that had the same limit has answered the first problems.
                let first = problems.get(..lists.len()).filter(|_| limit == Some(lists.len()));
                rows_in_order(&path, lists, first.unwrap_or(problems))?
            } else {
                let (place, why) = (place(row, line), why.to_string());
                return Err(SamplesError::Row { path, place, why });
            }
        }
        Err(error) => return Err(error.into()),
    };
    Ok(rows)
}

/// Converts a file with one list of programs per problem into rows. Lists are matched to problems by position.
fn rows_in_order(
    path: &Path,
    lists: Vec<RowValue>,
    problems: &[ProblemHead],
) -> Result<Vec<SampleRow>, SamplesError> {
    if lists.len() != problems.len() {
        return Err(SamplesError::Order {
            path: path.to_owned(),
            lists: lists.len(),
            problems: problems.len(),
        });
    }
    let row = |(problem, list): (&ProblemHead, RowValue)| {
        let place = place(problem.position, None);
        SampleRow::of(place, problem.source_id.clone(), (LIST_FIELD, list))
    };
    Ok(problems.iter().zip(lists).map(row).collect())
}

fn place(row: u32, line: Option<u64>) -> String {
    line.map_or_else(|| format!("row {row}"), |line| format!("line {line}"))
}

fn file_rows(file: &DataFile) -> Result<Vec<SampleRow>, DatasetError> {
    let mut source = match file.rows(&FieldProjection::All) {
        Err(DatasetError::Empty { .. }) => return Ok(Vec::new()),
        source => source?,
    };
    let mut rows = Vec::new();
    loop {
        let fields = match source.next() {
            Ok(Some(fields)) => fields,
            Ok(None) => return Ok(rows),
            Err(error) if error.is_row_on_several_lines() => {
                let mut document = file.document()?;
                return document_rows(&mut document).ok_or_else(|| file.without_rows(&document));
            }
            Err(error) => return Err(error),
        };
        if rows.is_empty()
            && let Some(inner) = summary_row(&fields).or_else(|| rows_by_id(&fields))
        {
            rows = inner;
            // The file should hold only one object that contains rows. Any further one is reported as a row without an
            // id.
            continue;
        }
        let fields = of_lm_eval(&fields).unwrap_or(fields);
        rows.push(SampleRow::new(place(source.place.row, source.line()), fields));
    }
}

/// Converts a row of lm-evaluation-harness, which has the problem's row in `doc`, and the programs in `filtered_resps`.
fn of_lm_eval(row: &JsonObject) -> Option<JsonObject> {
    let (RowValue::Object(problem), RowValue::List(responses)) =
        (row.get("doc")?, row.get("filtered_resps")?)
    else {
        return None;
    };
    let programs = responses.iter().flat_map(|response| match response {
        RowValue::List(repeats) => repeats.clone(),
        one => vec![one.clone()],
    });
    let programs = (LIST_FIELD.to_owned(), RowValue::List(programs.collect()));
    Some(JsonObject([&problem.0[..], &[programs]].concat()))
}

/// Extracts the rows from a file that consists of a single object.
fn document_rows(file: &mut JsonObject) -> Option<Vec<SampleRow>> {
    let inner = summary_row(file).or_else(|| rows_by_id(file));
    let has_completions = file.has(COMPLETIONS_FIELD);
    let mut whole = || SampleRow::new(place(1, None), std::mem::take(file));
    inner.or_else(|| has_completions.then(|| vec![whole()]))
}

/// Converts a file that holds the completions for one problem into a row.
fn completions_row(fields: JsonObject, place: String) -> Option<SampleRow> {
    fields
        .has(COMPLETIONS_FIELD)
        .then(|| SampleRow::new(place, fields))
}

/// Converts an object that maps problem ids to lists of answers into rows. Returns `None` for any other object.
fn rows_by_id(file: &JsonObject) -> Option<Vec<SampleRow>> {
    let JsonObject(lists) = match file.get(GENERATIONS_FIELD) {
        Some(RowValue::Object(lists)) => lists,
        _ => file,
    };
    let row = |(id, list): &(String, RowValue)| {
        let is_list = matches!(list, RowValue::List(_)) && id != LIST_FIELD;
        is_list.then(|| SampleRow::of(quoted(id), id.clone(), (LIST_FIELD, list.clone())))
    };
    let rows: Option<Vec<_>> = lists.iter().map(row).collect();
    rows.filter(|rows| !rows.is_empty())
}

/// Returns a placeholder row if the object is a run's summary.json, which only a [`SummaryReader`] may interpret.
fn summary_row(file: &JsonObject) -> Option<Vec<SampleRow>> {
    (file.has("summary") && file.has("results"))
        .then(|| vec![SampleRow::of_summary(0, JsonObject::default())])
}

fn summary_rows(path: &Path, text: &str, read: SummaryReader) -> Result<Vec<SampleRow>, SamplesError> {
    let rows = read(text.as_bytes()).map_err(|source| SamplesError::Summary {
        path: path.to_owned(),
        source,
    })?;
    let row = |(number, row): (u32, serde_json::Value)| match parse(&row.to_string()) {
        Ok(RowValue::Object(fields)) => SampleRow::of_summary(number, fields),
        _ => unreachable!("the reader returns objects"),
    };
    Ok((1..).zip(rows).map(row).collect())
}

/// Returns one row per `PROBLEM/N.EXTENSION` file, in numeric order. As in EvalPlus, other files are ignored. If there
/// are no such files, falls back to one JSON file of completions per problem.
fn directory_rows(dir: &Path, extension: &str) -> Result<Vec<SampleRow>, SamplesError> {
    let mut rows = Vec::new();
    for (problem, folder) in entries(dir)?.into_iter().filter(|(_, path)| path.is_dir()) {
        for (name, file) in entries(&folder)? {
            let is_program = file.extension().is_some_and(|own| own == extension);
            if !is_program || !file.is_file() || name.starts_with(run_dir::PROGRAM_STEM) {
                continue;
            }
            let program = read_text(&file)?;
            let place = quoted(&format!("{problem}/{name}"));
            rows.push(SampleRow::of(
                place,
                problem.clone(),
                ("solution", RowValue::Text(program)),
            ));
        }
    }
    if rows.is_empty() {
        rows = completion_files(dir)?;
    }
    if rows.is_empty() {
        return Err(SamplesError::Directory {
            path: dir.to_owned(),
            extension: extension.to_owned(),
        });
    }
    Ok(rows)
}

/// Returns one row per `NAME.json` or `NAME.json.gz` file that contains completions. `NAME.results.json` holds verdicts
/// and is skipped.
fn completion_files(dir: &Path) -> Result<Vec<SampleRow>, DatasetError> {
    let mut rows = Vec::new();
    for (name, path) in entries(dir)? {
        let stem = name.trim_end_matches(".gz").strip_suffix(".json");
        if path.is_file() && stem.is_some_and(|stem| !stem.ends_with(".results") && stem != "eval_results") {
            let fields = DataFile::open(&path, DataSetLimits::DEFAULT)?.document()?;
            rows.extend(completions_row(fields, quoted(&name)));
        }
    }
    Ok(rows)
}

pub(super) fn read_text(path: &Path) -> Result<String, DatasetError> {
    DataFile::open(path, DataSetLimits::DEFAULT)?.text()
}

/// Returns the names and paths of a directory's entries, sorted so that `2.py` precedes `10.py`. Skips hidden entries
/// and names such as `__init__.py` and `__MACOSX`.
pub(super) fn entries(dir: &Path) -> Result<Vec<(String, PathBuf)>, DatasetError> {
    let named = |entry: fs::DirEntry| (entry.file_name().to_string_lossy().into_owned(), entry.path());
    let entries: io::Result<Vec<_>> =
        fs::read_dir(dir).and_then(|entries| entries.map(|entry| entry.map(named)).collect());
    let mut entries = entries.map_err(|source| DatasetError::Read {
        path: dir.to_owned(),
        source,
    })?;
    entries.retain(|(name, _)| !name.starts_with('.') && !name.starts_with("__"));
    entries.sort_by_cached_key(|(name, _)| (name.len(), name.clone()));
    Ok(entries)
}
