//! Converts a row into a problem, according to its benchmark's [`RowLayout`].
//!
//! Errors identify the field by its path. Tests and programs are moved out of the row rather than copied. This module
//! knows nothing about specific benchmarks. It only knows the encodings that data sets use for their values.

mod calls;
mod cases;
mod data_files;
mod functions;
mod limits;
mod names;
pub(crate) mod nested;
mod pickled;
mod programs;
pub(crate) mod pytest;
pub(crate) mod python;
mod separation;

use std::borrow::Cow;
use std::collections::BTreeSet;

use jiff::civil::Date;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::language::LANGUAGE_FILE_VARIABLE;
use roundhouse_proto::run::category::ProblemCategory;
use roundhouse_proto::task::IN_ORDER_LINE;
use roundhouse_proto::{CodeGap, GAP_MARK, Language, Problem, TaskType, TestSeparation, TestSet};
use roundhouse_text::quote::quoted;

pub(crate) use self::calls::is_arguments;
use self::data_files::DataFiles;
pub(crate) use self::functions::{checks_nothing, is_name, tested_function};
use self::nested::{NestedContent, TestsPlace};
use self::pytest::PytestRunner;
use crate::ahead::QueuePlace;
use crate::base::BaseRules;
use crate::benchmark::template::TextSource;
use crate::benchmark::{RowLayout, RowMapping, TestForm};
use crate::error::RowError;
use crate::parse::parse;
use crate::value::{JsonObject, RowValue};
use crate::{ProblemHead, RowPurpose, UnpackedProblem, category};

impl RowLayout {
    /// Reads the id, date, category and language of the row at `position`.
    pub(crate) fn head(
        &self,
        row: &JsonObject,
        position: u32,
    ) -> Result<(ProblemHead, Option<Language>), RowError> {
        let mapping = &self.mapping;
        let date = self.date(row);
        // No score depends on the category, so a field of an unexpected type is ignored.
        let difficulty = match mapping.difficulty.value(row).as_ref().map(|(_, value)| &**value) {
            Ok(RowValue::Text(name)) => name.clone(),
            Ok(RowValue::Number(number)) => number.to_string(),
            _ => String::new(),
        };
        let tags = mapping.fields.tags.0.iter();
        let tags = tags.filter_map(|field| match row.get(field)? {
            RowValue::List(tags) => Some(tags.iter().filter_map(RowValue::as_text)),
            _ => None,
        });
        let category = category::bounded(difficulty.trim(), tags.flatten());
        let (source_id, language) = (self.id(row, position)?, mapping.language(row)?);
        let head = ProblemHead {
            position,
            source_id,
            date: date.as_ref().ok().copied().flatten(),
            date_error: date.err().map(Box::new),
            category: (category != ProblemCategory::default()).then(|| Box::new(category)),
            ..ProblemHead::default()
        };
        Ok((head, language))
    }

    /// Returns the problem and the statement of a row that belongs to a contest package, unless its id is empty.
    pub(crate) fn statement_of(&self, row: &JsonObject) -> Result<Option<(ProblemHead, String)>, RowError> {
        let id = self.mapping.id.as_ref().and_then(|id| id.value(row).ok());
        if id.is_some_and(|(_, id)| id.as_text() == Some("")) {
            return Ok(None);
        }
        Ok(Some((self.head(row, 1)?.0, self.mapping.statement.text(row)?)))
    }

    /// Returns the language that the benchmark has without any row.
    pub(crate) fn usual_language(&self) -> Option<Language> {
        self.mapping.language(&JsonObject::default()).ok()?
    }

    /// Returns the row's id. If the id is missing and the layout numbers its rows, returns the 0-based row number.
    fn id(&self, row: &JsonObject, position: u32) -> Result<String, RowError> {
        let (field, id) = match self
            .mapping
            .id
            .as_ref()
            .map_or(Err(missing("id")), |id| id.value(row))
        {
            Err(RowError::Missing(_)) if self.mapping.fields.numbered => {
                return Ok((position - 1).to_string());
            }
            found => found?,
        };
        let expected = "a text that is not empty, or a whole number";
        id.as_id().ok_or_else(|| mistyped(field, expected, &id))
    }

    fn date(&self, row: &JsonObject) -> Result<Option<Date>, RowError> {
        let date = optional(row, self.mapping.fields.date.as_deref())?;
        date.map(|(field, value)| date_of(field, &value)).transpose()
    }

    /// Whether the row has any of the fields that the statement is built from.
    pub(crate) fn has_statement(&self, row: &JsonObject) -> bool {
        let names = with_roots(self.mapping.statement.names().into_iter());
        names.iter().any(|name| row.has(name))
    }

    /// Whether the row has a usable id and statement, and the field that names its function.
    pub(crate) fn fits(&self, row: &JsonObject) -> bool {
        let mapping = &self.mapping;
        let mut function = mapping.function.iter().filter(|it| !it.plain_names().is_empty());
        self.id(row, 1).is_ok()
            && mapping.statement.text(row).is_ok()
            && function.all(|it| cases::function(it, row).is_ok())
    }

    /// Reads a complete row. `inflated` limits the size of tests that expand when they are decoded.
    pub(crate) fn read(
        &self,
        row: JsonObject,
        (position, purpose): (u32, RowPurpose),
        inflated: &mut InflationBudget,
    ) -> Result<UnpackedProblem, RowError> {
        let (NestedContent::Tests(row, place) | NestedContent::Row(row, place)) =
            self.find_tests(row, purpose, |_| false)?;
        self.read_found(row, &place, (position, purpose), inflated)
    }

    /// Looks for nested tests. A form may name the fields of the row in which the search begins.
    pub(crate) fn find_tests(
        &self,
        row: JsonObject,
        purpose: RowPurpose,
        is_row: impl Fn(&JsonObject) -> bool,
    ) -> Result<NestedContent, RowError> {
        let outer = self.nested_for(&row, purpose);
        nested::find((outer, &self.mapping.nested), row, is_row)
    }

    /// Reads a row whose nested tests, if it had any, were found at `place`.
    pub(crate) fn read_found(
        &self,
        row: JsonObject,
        place: &TestsPlace,
        (position, purpose): (u32, RowPurpose),
        inflated: &mut InflationBudget,
    ) -> Result<UnpackedProblem, RowError> {
        let mapping = self.mapping_for(&row, purpose);
        self.read_by(mapping, row, (position, purpose), inflated)
            .map_err(|error| place.explain(error))
    }

    fn read_by(
        &self,
        mapping: &RowMapping,
        mut row: JsonObject,
        (position, purpose): (u32, RowPurpose),
        inflated: &mut InflationBudget,
    ) -> Result<UnpackedProblem, RowError> {
        let fields = &mapping.fields;
        let source_id = self.id(&row, position)?;
        let language = mapping.language(&row)?;
        let mut statement = mapping.statement.text(&row)?;
        let suffix = mapping.suffix.as_ref().map(|it| it.text(&row)).transpose()?;
        let mut ignored = Vec::from_iter(self.date(&row).err());
        let [solution, incorrect_solution] = [&mapping.solution, &mapping.incorrect_solution]
            .map(|source| or_ignore(programs::single(source.as_ref(), &row), &mut ignored));
        let base_names = with_roots(mapping.base.iter().flat_map(BaseRules::names));
        let base_fields = row
            .0
            .iter()
            .filter(|(name, _)| base_names.contains(name.as_str()));
        let base_fields = JsonObject(base_fields.cloned().collect());
        let files = DataFiles::of(mapping, &row)?;
        let tests = cases::read(mapping, &mut row, language, inflated)?;
        if tests.has_function {
            statement = with_starter(statement, &optional_text(&row, fields.starter_code.as_deref())?);
        }
        let checker = optional_text(&row, fields.checker.as_deref())?;
        let usual = language.unwrap_or(Language::Python3);
        let time_limit_ms = or_ignore(limits::time_ms(&row, fields), &mut ignored);
        let memory_limit_bytes = or_ignore(limits::memory_bytes(&row, fields), &mut ignored);
        let mut programs = |field: Option<&str>, single| {
            let listed = or_ignore(programs::listed(&mut row, field, usual), &mut ignored);
            programs::joined(listed, single, usual)
        };
        let mut problem = Problem {
            position,
            source_id,
            statement,
            time_limit_ms,
            memory_limit_bytes,
            solutions: programs(fields.solutions.as_deref(), solution),
            incorrect_solutions: programs(fields.incorrect_solutions.as_deref(), incorrect_solution),
            task: tests.task,
            tests: TestSet { cases: tests.cases },
        };
        if let Some(suffix) = &suffix {
            let gap = CodeGap {
                prefix: &problem.statement,
                suffix,
            };
            let programs = problem
                .solutions
                .iter_mut()
                .chain(&mut problem.incorrect_solutions);
            for program in programs.filter(|program| !gap.is_filled_in(&program.source)) {
                program.source = gap.filled(&program.source);
            }
        }
        if problem.task.is_function() {
            mapping.place_tests(&mut problem, (&tests.runners, files), inflated)?;
        } else if files.is_some() {
            return Err(RowError::Refused(
                "only the tests of a Python function can have data files".to_owned(),
            ));
        }
        problem
            .statement
            .extend(suffix.iter().flat_map(|suffix| [GAP_MARK, suffix]));
        let checker = Some(checker).filter(|text| !text.trim().is_empty());
        Ok(UnpackedProblem {
            skip_mark: mapping.is_custom.then(|| skip_mark(&problem, usual)).flatten(),
            problem,
            checker,
            language,
            ignored,
            excerpts: Vec::new(),
            purpose,
            is_forgeable: mapping.is_forgeable,
            package: None,
            base_fields,
        })
    }

    /// Explains why a problem's tests run in the program's process. Returns `None` if they run elsewhere.
    pub fn why_joined(&self, problem: &Problem) -> Option<String> {
        if problem.task.is_joined() {
            return Some("its tests are in the program's source file".to_owned());
        }
        match (problem.task.separation()?, self.mapping.separation) {
            (TestSeparation::Separate, _) => None,
            (TestSeparation::Joined, Some(_)) => Some("the benchmark has `separate = false`".to_owned()),
            (TestSeparation::Joined, None) => separation::needs(problem, &self.mapping).obstacle,
        }
    }

    /// Returns the top-level fields that hold a problem's id, date, category and language.
    pub(crate) fn head_fields(&self) -> BTreeSet<&str> {
        let mapping = &self.mapping;
        let plain = mapping.fields.date.iter().chain(&mapping.fields.tags.0);
        let texts = mapping
            .id
            .iter()
            .chain([&mapping.difficulty])
            .chain(&mapping.language)
            .flat_map(TextSource::names);
        with_roots(plain.map(String::as_str).chain(texts))
    }

    /// Returns all top-level fields that this layout may read.
    pub(crate) fn fields(&self) -> BTreeSet<&str> {
        let mut names = self.head_fields();
        for (when, mapping) in &self.forms {
            names.extend(when.names().chain(mapping.names()));
        }
        names.extend(self.mapping.names());
        names
    }
}

impl RowMapping {
    /// Decides in which process a function task's tests run, and completes their harness for that.
    fn place_tests(
        &self,
        problem: &mut Problem,
        (runners, files): (&BTreeSet<PytestRunner>, Option<DataFiles>),
        inflated: &mut InflationBudget,
    ) -> Result<(), RowError> {
        if let Some(files) = files {
            cases::edit_harness(problem, |harness| files.added_to(harness));
        }
        match self.separation {
            Some(TestSeparation::Joined) => {}
            Some(TestSeparation::Separate) if runners.contains(&PytestRunner::Real) => {
                let why = "a test needs the real pytest, which does not go with `separate = true`";
                return Err(RowError::Refused(why.to_owned()));
            }
            // These tests only compare a call's result with a value, so they can always run in a separate process.
            _ if self.has_only_pairs() && !self.is_custom => {
                problem.task = problem.task.clone().with_separation(TestSeparation::Separate);
            }
            stated => {
                let needs = separation::needs(problem, self);
                if stated.is_some() || needs.obstacle.is_none() {
                    cases::separate(problem, &needs.additions, inflated)?;
                } else if (!self.is_custom || !runners.is_empty()) && problem.tests.cases.len() > 1 {
                    // Such tests are the statements of one file.
                    cases::edit_harness(problem, |harness| [harness, IN_ORDER_LINE].concat());
                }
            }
        }
        if !runners.is_empty() && !problem.task.is_separate() {
            cases::edit_harness(problem, |harness| [pytest::AS_MODULE, harness].concat());
        }
        Ok(())
    }

    /// Returns the language in which the row's problem must be solved, if the benchmark specifies one.
    fn language(&self, row: &JsonObject) -> Result<Option<Language>, RowError> {
        let Some(source) = &self.language else {
            return Ok(None);
        };
        let tag = match (source.text(row), &source.plain_names()[..]) {
            // The name of a language stands for itself, unless the rows have a field of that name.
            (Err(RowError::Missing(_)), [name]) if Language::of_tag(name).is_some() => (*name).to_owned(),
            (tag, _) => tag?,
        };
        if tag.is_empty() && source.plain_names().is_empty() {
            return Ok(None);
        }
        let unknown = || {
            RowError::Refused(format!(
                "its language {} is unknown; expected {}, or one that the file in `{LANGUAGE_FILE_VARIABLE}` defines",
                quoted(tag.trim()),
                Language::expected()
            ))
        };
        Language::of_tag(&tag).map(Some).ok_or_else(unknown)
    }

    /// Returns the top-level fields that hold a problem's statement, tests and programs.
    fn names(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::from_iter(self.fields.plain());
        names.extend(self.nested.iter().flat_map(|it| &it.0).map(String::as_str));
        names.extend(self.base.iter().flat_map(BaseRules::names));
        let texts = self
            .function
            .iter()
            .chain(&self.suffix)
            .chain(&self.files)
            .chain(&self.solution)
            .chain(&self.incorrect_solution);
        names.extend(texts.chain([&self.statement]).flat_map(TextSource::names));
        for test in &self.tests {
            names.extend(test.fields());
            if let TestForm::Code(code) | TestForm::CodeForEach(code) = &test.form {
                names.extend(code.names());
            }
        }
        with_roots(names.into_iter())
    }
}

/// Returns a string with which one of the problem's tests leaves out some of its checks.
fn skip_mark(problem: &Problem, language: Language) -> Option<&'static str> {
    let marks = match problem.task {
        TaskType::Stdio => return None,
        TaskType::Function { .. } => pytest::SKIP_MARKS.to_vec(),
        TaskType::Joined { .. } => {
            Vec::from_iter(language.joined().ok()?.skip_marks.iter().map(String::as_str))
        }
    };
    let tests = problem.tests.cases.iter();
    let mut tests = tests.filter_map(|case| std::str::from_utf8(&case.input).ok());
    tests.find_map(|test| marks.iter().copied().find(|mark| test.contains(mark)))
}

/// Treats an unreadable field as missing, and adds its error to `ignored`. For fields that judging can do without.
fn or_ignore<T: Default>(read: Result<T, RowError>, ignored: &mut Vec<RowError>) -> T {
    read.map_err(|error| ignored.push(error)).unwrap_or_default()
}

/// Returns `names`, plus the first segment of each name that is a dotted path.
pub(crate) fn with_roots<'n>(names: impl Iterator<Item = &'n str>) -> BTreeSet<&'n str> {
    names
        .flat_map(|name| name.split('.').take(1).chain([name]))
        .collect()
}

/// The remaining budget, in bytes, for decompressing a file's fields.
pub(super) struct InflationBudget {
    pub(super) left: u64,
    /// The row's place, if it shares the memory with other rows.
    pub(super) place: Option<QueuePlace>,
}

impl InflationBudget {
    pub(super) fn new(left: u64) -> Self {
        Self { left, place: None }
    }

    fn spend(&mut self, bytes: usize) -> Result<(), RowError> {
        self.wait_for_memory(bytes);
        self.charge(bytes as u64)
    }

    /// Waits until there is memory for the values in `json`, which can be many times as large as their text.
    fn wait_for_values(&self, json: &str) {
        let commas = json.bytes().filter(|byte| *byte == b',').count();
        self.wait_for_memory(commas * 2 * size_of::<RowValue>());
    }

    fn wait_for_memory(&self, bytes: usize) {
        self.place.iter().for_each(|place| place.claim(bytes));
    }

    pub(super) fn charge(&mut self, bytes: u64) -> Result<(), RowError> {
        self.left = self.left.checked_sub(bytes).ok_or(RowError::Inflated)?;
        Ok(())
    }
}

/// The name and value of a field that is neither missing nor null.
pub(crate) type NamedValue<'n, 'r> = (&'n str, Cow<'r, RowValue>);

impl TextSource {
    pub(crate) fn value<'r>(&self, row: &'r JsonObject) -> Result<NamedValue<'_, 'r>, RowError> {
        match self {
            Self::Template(template) => {
                let name = self.main_field();
                Ok((name, Cow::Owned(RowValue::Text(template.render(row, &[])?))))
            }
            Self::Fields(names) => first_present(row, names),
        }
    }

    pub(crate) fn text(&self, row: &JsonObject) -> Result<String, RowError> {
        let (field, value) = self.value(row)?;
        text_of(field, value.into_owned())
    }
}

/// Returns the first field in `names` that is neither missing nor null.
fn first_present<'n, 'r>(row: &'r JsonObject, names: &'n [String]) -> Result<NamedValue<'n, 'r>, RowError> {
    let mut found = names
        .iter()
        .filter_map(|name| optional(row, Some(name)).transpose());
    found.next().unwrap_or_else(|| Err(missing(&names[0])))
}

/// Looks up a field by its dotted path. The path may descend into strings that contain JSON.
fn optional<'n, 'r>(
    row: &'r JsonObject,
    path: Option<&'n str>,
) -> Result<Option<NamedValue<'n, 'r>>, RowError> {
    let Some(path) = path else {
        return Ok(None);
    };
    let value = match (row.get(path), path.rsplit_once('.')) {
        (Some(value), _) => Some(Cow::Borrowed(value)),
        (None, None) => None,
        (None, Some((outer, name))) => match optional(row, Some(outer))? {
            None => None,
            Some((_, value)) => match unwrap_text(value.into_owned(), outer)? {
                None => None,
                Some(RowValue::Object(mut fields)) => fields.take(name).map(Cow::Owned),
                Some(other) => return Err(mistyped(outer, "an object", &other)),
            },
        },
    };
    Ok(value.filter(|value| !value.is_null()).map(|value| (path, value)))
}

/// Moves the field at `path` out of the row. Returns `None` if it is missing.
fn take(row: &mut JsonObject, path: &str) -> Result<Option<RowValue>, RowError> {
    match row.take(path) {
        Some(value) => Ok(Some(value)),
        None => Ok(optional(row, Some(path))?.map(|(_, value)| value.into_owned())),
    }
}

/// Returns the text of a field, or an empty string if the field is missing or null.
fn optional_text(row: &JsonObject, path: Option<&str>) -> Result<String, RowError> {
    let text = optional(row, path)?.map(|(field, value)| text_of(field, value.into_owned()));
    text.unwrap_or(Ok(String::new()))
}

fn text_of(field: &str, value: RowValue) -> Result<String, RowError> {
    match value {
        RowValue::Text(text) => Ok(text),
        other => Err(mistyped(field, "a text", &other)),
    }
}

/// Reads a list of strings. Also accepts a string that holds the list as JSON or as a Python literal, which is how
/// dataframe libraries write lists.
pub(crate) fn texts_of(value: &RowValue) -> Option<Vec<String>> {
    let RowValue::Text(text) = value else {
        return value.texts();
    };
    python::texts(text).or_else(|| unwrap_text(value.clone(), "").ok()??.texts())
}

/// Parses a date from an ISO 8601 date or timestamp, or from milliseconds since the Unix epoch.
fn date_of(field: &str, value: &RowValue) -> Result<Date, RowError> {
    let date = match value {
        RowValue::Text(text) => text.get(..10).and_then(|day| day.parse().ok()),
        other => other
            .as_integer()
            .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok())
            .map(|moment| moment.to_zoned(jiff::tz::TimeZone::UTC).date()),
    };
    date.ok_or_else(|| mistyped(field, "a date such as 2024-05-13", value))
}

/// Appends the starter code, if any, to the statement.
fn with_starter(statement: String, starter: &str) -> String {
    if starter.trim().is_empty() {
        return statement;
    }
    format!(
        "{}\n\nThe program starts with this code:\n\n```python\n{}\n```\n",
        statement.trim_end(),
        starter.trim_end()
    )
}

/// Returns a field's value, parsing it as JSON if it is a string. Returns `None` for null or a blank string.
fn unwrap_text(value: RowValue, field: &str) -> Result<Option<RowValue>, RowError> {
    match value {
        RowValue::Null => Ok(None),
        RowValue::Text(text) if text.trim().is_empty() => Ok(None),
        RowValue::Text(text) => match inner_json(&text, field)? {
            // The value was JSON-encoded twice.
            RowValue::Text(text) => inner_json(&text, field).map(Some),
            value => Ok(Some(value)),
        },
        other => Ok(Some(other)),
    }
}

/// Parses the JSON embedded in a string field.
fn inner_json(text: &str, field: &str) -> Result<RowValue, RowError> {
    let field = field.to_owned();
    parse(text).map_err(|fault| RowError::InnerJson { field, fault })
}

/// Removes the first field in `names` that exists, and returns its name and items. The field must be a list.
fn take_list<'n>(
    lists: &mut JsonObject,
    field: &str,
    names: &'n [impl AsRef<str>],
) -> Result<(&'n str, Vec<RowValue>), RowError> {
    match take_first(lists, field, names)? {
        (name, RowValue::List(items)) => Ok((name, items)),
        (name, other) => Err(mistyped(&within(field, name), "a list", &other)),
    }
}

/// Removes the first field in `names` that exists, and returns its name and value.
fn take_first<'n>(
    object: &mut JsonObject,
    field: &str,
    names: &'n [impl AsRef<str>],
) -> Result<(&'n str, RowValue), RowError> {
    let found = names
        .iter()
        .find_map(|name| Some((name.as_ref(), object.take(name.as_ref())?)));
    found.ok_or_else(|| missing(&within(field, names[0].as_ref())))
}

/// Appends `name` to a dotted `path`. An empty path denotes the row itself.
fn within(path: &str, name: &str) -> String {
    match path {
        "" => name.to_owned(),
        path => format!("{path}.{name}"),
    }
}

fn missing(field: &str) -> RowError {
    RowError::Missing(field.to_owned())
}

fn mistyped(field: &str, expected: &'static str, found: &RowValue) -> RowError {
    unexpected(field, expected, found.kind())
}

fn unexpected(field: &str, expected: &'static str, found: &str) -> RowError {
    let (field, found) = (field.to_owned(), found.to_owned());
    RowError::Mistyped {
        field,
        expected,
        found,
    }
}

/// Checks that two parallel lists are equally long. Each comes with a noun that names its items in the error.
fn check_lengths(field: &str, lists: [(&[RowValue], &str); 2]) -> Result<(), RowError> {
    if lists[0].0.len() == lists[1].0.len() {
        return Ok(());
    }
    let (field, lengths) = (
        field.to_owned(),
        lists.map(|(items, noun)| counted(items.len(), noun)),
    );
    Err(RowError::Unequal { field, lengths })
}
