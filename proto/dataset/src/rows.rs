//! Converts a row into a problem, according to its benchmark's [`RowLayout`].
//!
//! Errors identify the field by its path. Tests and programs are moved out of the row rather than copied. This module
//! knows nothing about specific benchmarks. It only knows the encodings that data sets use for their values.

mod budget;
mod calls;
mod cases;
mod columns;
mod data_files;
mod functions;
mod limits;
mod main_guard;
mod names;
pub(crate) mod nested;
mod pickled;
mod programs;
pub(crate) mod pytest;
pub(crate) mod python;
mod separation;
pub(crate) mod starter;
mod unscored;

use std::borrow::Cow;
use std::collections::BTreeSet;

use jiff::civil::Date;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::language::LANGUAGE_FILE_VARIABLE;
use roundhouse_proto::run::category::ProblemCategory;
use roundhouse_proto::task::IN_ORDER_LINE;
use roundhouse_proto::{GAP_MARK, Language, Problem, TaskType, TestSeparation, TestSet};
use roundhouse_text::quote::quoted;

pub(crate) use self::budget::InflationBudget;
pub(crate) use self::calls::is_arguments;
pub use self::data_files::DataFileStamp;
use self::data_files::DataFiles;
pub(crate) use self::functions::{checks_nothing, is_name, tested_function};
use self::nested::{NestedContent, TestsPlace};
use self::pytest::PytestRunner;
use self::starter::StarterCode;
use crate::base::BaseRules;
use crate::benchmark::template::TextSource;
use crate::benchmark::{RowLayout, RowMapping, TestSource};
use crate::error::RowError;
use crate::fields::ROW_ID_FIELDS;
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
        let (date, date_error) = match self.date(row) {
            Ok(date) => (date, None),
            Err(error) => (None, Some(Box::new(error))),
        };
        let category = self.mapping.category(row);
        let source_id = self.id(row, position)?;
        let language = self.mapping.language(row)?;
        let unused_id = self
            .unused_id_fields()
            .iter()
            .find_map(|&field| Some((field, row.get(field)?.as_id()?)));

        let head = ProblemHead {
            position,
            source_id,
            unused_id: unused_id.map(Box::new),
            date,
            date_error,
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

        let (head, _) = self.head(row, 1)?;
        let statement = self.mapping.statement.text(row)?;
        Ok(Some((head, statement)))
    }

    /// Returns the language that the benchmark has without any row.
    pub(crate) fn usual_language(&self) -> Option<Language> {
        self.mapping.language(&JsonObject::default()).ok()?
    }

    /// Returns the row's id. If the id is missing and the layout numbers its rows, returns the 0-based row number.
    fn id(&self, row: &JsonObject, position: u32) -> Result<String, RowError> {
        let lookup = match &self.mapping.id {
            Some(source) => source.value(row),
            None => Err(missing("id")),
        };
        if self.mapping.fields.numbered && matches!(lookup, Err(RowError::Missing(_))) {
            return Ok((position - 1).to_string());
        }

        let (field, id) = lookup?;
        let expected = "a text that is not empty, or a whole number";
        id.as_id().ok_or_else(|| mistyped(field, expected, &id))
    }

    /// Returns the fields that may hold a row's id, if the layout only numbers the rows.
    pub(crate) fn unused_id_fields(&self) -> &'static [&'static str] {
        if self.mapping.id.is_none() {
            &ROW_ID_FIELDS
        } else {
            &[]
        }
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
        if self.id(row, 1).is_err() || self.mapping.statement.text(row).is_err() {
            return false;
        }

        match &self.mapping.function {
            Some(source) if !source.plain_names().is_empty() => cases::function_name(source, row).is_ok(),
            _ => true,
        }
    }

    /// Reads a complete row. `inflated` limits the size of tests that expand when they are decoded.
    pub(crate) fn read(
        &self,
        row: JsonObject,
        position: u32,
        purpose: RowPurpose,
        inflated: &mut InflationBudget,
    ) -> Result<UnpackedProblem, RowError> {
        let (NestedContent::Tests(row, place) | NestedContent::Row(row, place)) =
            self.find_tests(row, purpose, |_| false)?;
        self.read_found(row, &place, position, purpose, inflated)
    }

    /// Looks for nested tests. A form may name the fields of the row in which the search begins.
    pub(crate) fn find_tests(
        &self,
        row: JsonObject,
        purpose: RowPurpose,
        is_row: impl Fn(&JsonObject) -> bool,
    ) -> Result<NestedContent, RowError> {
        let outer = self.nested_for(&row, purpose);
        nested::find(outer, &self.mapping.nested, row, is_row)
    }

    /// Reads a row whose nested tests, if it had any, were found at `place`.
    pub(crate) fn read_found(
        &self,
        row: JsonObject,
        place: &TestsPlace,
        position: u32,
        purpose: RowPurpose,
        inflated: &mut InflationBudget,
    ) -> Result<UnpackedProblem, RowError> {
        let mapping = self.mapping_for(&row, purpose);
        self.read_by(mapping, row, position, purpose, inflated)
            .map_err(|error| place.explain(error))
    }

    fn read_by(
        &self,
        mapping: &RowMapping,
        mut row: JsonObject,
        position: u32,
        purpose: RowPurpose,
        inflated: &mut InflationBudget,
    ) -> Result<UnpackedProblem, RowError> {
        let fields = &mapping.fields;
        let source_id = self.id(&row, position)?;
        let language = mapping.language(&row)?;
        let mut statement = mapping.statement.text(&row)?;
        let suffix = mapping
            .suffix
            .as_ref()
            .map(|source| source.text(&row))
            .transpose()?;

        let mut ignored = Vec::new();
        if let Err(error) = self.date(&row) {
            ignored.push(error);
        }
        let solution = or_ignore(programs::single(mapping.solution.as_ref(), &row), &mut ignored);
        let incorrect_solution = or_ignore(
            programs::single(mapping.incorrect_solution.as_ref(), &row),
            &mut ignored,
        );
        let base_fields = mapping.base_fields(&row);

        let files = DataFiles::read(mapping, &row)?;
        let data_files = files.as_ref().map(DataFiles::stamp);
        let tests = cases::read(mapping, &mut row, language, inflated)?;
        let starter_code = match optional_text(&row, fields.starter_code.as_deref()) {
            Err(error) if tests.has_function => return Err(error),
            text => text.unwrap_or_default(),
        };
        let starter = StarterCode::new(starter_code, &mut statement, tests.has_function);

        let checker = optional_text(&row, fields.checker.as_deref())?;
        let time_limit_ms = or_ignore(limits::time_ms(&row, fields), &mut ignored);
        let memory_limit_bytes = or_ignore(limits::memory_bytes(&row, fields), &mut ignored);

        let default_language = language.unwrap_or(Language::Python3);
        let mut take_programs = |field: Option<&str>, single| {
            let listed = or_ignore(programs::listed(&mut row, field, default_language), &mut ignored);
            programs::joined(listed, single, default_language)
        };
        let solutions = take_programs(fields.solutions.as_deref(), solution);
        let incorrect_solutions = take_programs(fields.incorrect_solutions.as_deref(), incorrect_solution);

        let mut problem = Problem {
            position,
            source_id,
            statement,
            time_limit_ms,
            memory_limit_bytes,
            solutions,
            incorrect_solutions,
            task: tests.task,
            tests: TestSet { cases: tests.cases },
        };
        if let Some(suffix) = &suffix {
            programs::fill_gaps(&mut problem, suffix);
        }

        if problem.task.is_function() {
            mapping.place_tests(&mut problem, &tests.runners, files, inflated)?;
        } else if files.is_some() {
            return Err(RowError::Refused(
                "only the tests of a Python function can have data files".to_owned(),
            ));
        }

        if let Some(suffix) = &suffix {
            problem.statement.push_str(GAP_MARK);
            problem.statement.push_str(suffix);
        }

        let checker = (!checker.trim().is_empty()).then_some(checker);
        let skip_mark = if mapping.is_custom {
            skip_mark(&problem, default_language).map(str::to_owned)
        } else {
            None
        };
        Ok(UnpackedProblem {
            unscored_tests: unscored::read(mapping, &row, &problem, inflated)?,
            skip_mark,
            has_doubtful_guard: tests.has_doubtful_guard,
            problem,
            checker,
            language,
            ignored: ignored.iter().map(RowError::to_string).collect(),
            data_files,
            excerpts: Vec::new(),
            purpose,
            is_forgeable: mapping.is_forgeable,
            package: None,
            base_fields,
            starter,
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
        runners: &BTreeSet<PytestRunner>,
        files: Option<DataFiles>,
        inflated: &mut InflationBudget,
    ) -> Result<(), RowError> {
        if let Some(files) = files {
            cases::edit_harness(problem, |harness| files.added_to(harness));
        }

        if self.separation != Some(TestSeparation::Joined) {
            self.separate_if_possible(problem, runners, inflated)?;
        }

        if !runners.is_empty() && !problem.task.is_separate() {
            cases::edit_harness(problem, |harness| [pytest::AS_MODULE, harness].concat());
        }
        Ok(())
    }

    /// Moves the tests to a process of their own, if nothing prevents that or the benchmark demands it.
    fn separate_if_possible(
        &self,
        problem: &mut Problem,
        runners: &BTreeSet<PytestRunner>,
        inflated: &mut InflationBudget,
    ) -> Result<(), RowError> {
        let is_demanded = self.separation == Some(TestSeparation::Separate);
        if is_demanded && runners.contains(&PytestRunner::Real) {
            let why = "a test needs the real pytest, which does not go with `separate = true`";
            return Err(RowError::Refused(why.to_owned()));
        }

        // These tests only compare a call's result with a value, so they can always run in a separate process.
        if self.has_only_pairs() && !self.is_custom {
            problem.task = problem.task.clone().with_separation(TestSeparation::Separate);
            return Ok(());
        }

        let needs = separation::needs(problem, self);
        if is_demanded || needs.obstacle.is_none() {
            cases::separate(problem, &needs.additions, inflated)?;
        } else if (!self.is_custom || !runners.is_empty()) && problem.tests.cases.len() > 1 {
            // Such tests are the statements of one file.
            cases::edit_harness(problem, |harness| [harness, IN_ORDER_LINE].concat());
        }
        Ok(())
    }

    /// Reads the row's difficulty and tags. No score depends on them, so a field of an unexpected type is ignored.
    fn category(&self, row: &JsonObject) -> ProblemCategory {
        let value = self.difficulty.value(row).map(|(_, value)| value);
        let difficulty: &str = match value.as_deref() {
            Ok(RowValue::Text(name)) => name,
            Ok(RowValue::Number(number)) => number,
            _ => "",
        };

        let tag_fields = &self.fields.tags.0;
        let tag_lists = tag_fields.iter().filter_map(|field| match row.get(field)? {
            RowValue::List(tags) => Some(tags),
            _ => None,
        });
        let tags = tag_lists.flatten().filter_map(RowValue::as_text);

        category::bounded(difficulty.trim(), tags)
    }

    /// Copies the fields that the prompt for a base model reads.
    fn base_fields(&self, row: &JsonObject) -> JsonObject {
        let names = with_roots(self.base.iter().flat_map(BaseRules::names));
        let fields = row.0.iter().filter(|(name, _)| names.contains(name.as_str()));
        JsonObject(fields.cloned().collect())
    }

    /// Returns the language in which the row's problem must be solved, if the benchmark specifies one.
    fn language(&self, row: &JsonObject) -> Result<Option<Language>, RowError> {
        let Some(source) = &self.language else {
            return Ok(None);
        };

        let tag = match (source.text(row), &source.plain_names()[..]) {
            // The name of a language stands for itself, unless the rows have a field of that name.
            (Err(RowError::Missing(_)), [name]) if Language::from_tag(name).is_some() => (*name).to_owned(),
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
        Language::from_tag(&tag).map(Some).ok_or_else(unknown)
    }

    /// Returns the top-level fields that hold a problem's statement, tests and programs.
    fn names(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        names.extend(self.fields.plain());
        names.extend(self.nested.iter().flat_map(|group| &group.0).map(String::as_str));
        names.extend(self.base.iter().flat_map(BaseRules::names));

        let texts = self
            .function
            .iter()
            .chain(&self.suffix)
            .chain(&self.files)
            .chain(&self.solution)
            .chain(&self.incorrect_solution);
        names.extend(texts.chain([&self.statement]).flat_map(TextSource::names));
        names.extend(self.tests.iter().flat_map(TestSource::names));

        with_roots(names.into_iter())
    }
}

/// Returns a string with which one of the problem's tests leaves out some of its checks.
fn skip_mark(problem: &Problem, language: Language) -> Option<&'static str> {
    let marks = match problem.task {
        TaskType::Stdio => return None,
        TaskType::Function { .. } => pytest::SKIP_MARKS.to_vec(),
        TaskType::Joined { .. } => {
            let rules = language.joined().ok()?;
            rules.skip_marks.iter().map(String::as_str).collect()
        }
    };

    problem
        .tests
        .cases
        .iter()
        .filter_map(|case| std::str::from_utf8(&case.input).ok())
        .find_map(|test| marks.iter().copied().find(|mark| test.contains(mark)))
}

/// Treats an unreadable field as missing, and adds its error to `ignored`. For fields that judging can do without.
fn or_ignore<T: Default>(result: Result<T, RowError>, ignored: &mut Vec<RowError>) -> T {
    result.unwrap_or_else(|error| {
        ignored.push(error);
        T::default()
    })
}

/// Returns `names`, plus the first segment of each name that is a dotted path.
pub(crate) fn with_roots<'n>(names: impl Iterator<Item = &'n str>) -> BTreeSet<&'n str> {
    names
        .flat_map(|name| name.split('.').take(1).chain([name]))
        .collect()
}

/// The name and value of a field that is neither missing nor null.
pub(crate) type NamedValue<'n, 'r> = (&'n str, Cow<'r, RowValue>);

impl TextSource {
    pub(crate) fn value<'r>(&self, row: &'r JsonObject) -> Result<NamedValue<'_, 'r>, RowError> {
        match self {
            Self::Template(template) => {
                let text = template.render(row, &[])?;
                Ok((self.main_field(), Cow::Owned(RowValue::Text(text))))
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
    for name in names {
        if let Some(field) = optional(row, Some(name))? {
            return Ok(field);
        }
    }
    Err(missing(&names[0]))
}

/// Looks up a field by its dotted path. The path may descend into strings that contain JSON.
fn optional<'n, 'r>(
    row: &'r JsonObject,
    path: Option<&'n str>,
) -> Result<Option<NamedValue<'n, 'r>>, RowError> {
    let Some(path) = path else {
        return Ok(None);
    };

    let value = match row.get(path) {
        Some(value) => Some(Cow::Borrowed(value)),
        None => inner_field(row, path)?.map(Cow::Owned),
    };
    Ok(value.filter(|value| !value.is_null()).map(|value| (path, value)))
}

/// Looks up the last segment of a dotted path in the object that the other segments lead to.
fn inner_field(row: &JsonObject, path: &str) -> Result<Option<RowValue>, RowError> {
    let Some((parent_path, name)) = path.rsplit_once('.') else {
        return Ok(None);
    };
    let Some((_, parent)) = optional(row, Some(parent_path))? else {
        return Ok(None);
    };

    // While the layout of a sheet is being chosen, its cells are still text.
    let decoded = unwrap_text(RowValue::clone(&parent), parent_path).or_else(|json_error| {
        let literal = parent.as_text().and_then(python::parse_cell);
        literal.map(Some).ok_or(json_error)
    });

    match decoded? {
        None => Ok(None),
        Some(RowValue::Object(mut fields)) => Ok(fields.take(name)),
        Some(other) => Err(mistyped(parent_path, "an object", &other)),
    }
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
    match optional(row, path)? {
        Some((field, value)) => text_of(field, value.into_owned()),
        None => Ok(String::new()),
    }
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
            .map(|moment| moment.to_zoned_datetime(jiff::tz::TimeZone::UTC).date()),
    };
    date.ok_or_else(|| mistyped(field, "a date such as 2024-05-13", value))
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
    names
        .iter()
        .map(AsRef::as_ref)
        .find_map(|name| Some((name, object.take(name)?)))
        .ok_or_else(|| missing(&within(field, names[0].as_ref())))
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
    RowError::Mistyped {
        field: field.to_owned(),
        expected,
        found: found.to_owned(),
    }
}

/// Checks that two parallel lists are equally long. Each comes with a noun that names its items in the error.
fn check_lengths(field: &str, lists: [(&[RowValue], &str); 2]) -> Result<(), RowError> {
    let [(first, _), (second, _)] = lists;
    if first.len() == second.len() {
        return Ok(());
    }

    Err(RowError::Unequal {
        field: field.to_owned(),
        lengths: lists.map(|(items, noun)| counted(items.len(), noun)),
    })
}
