//! Finds the tests in a row of a training set. Such sets nest their tests in objects, and in strings that contain JSON
//! or a Python literal, and the rows of one set differ in the form of their tests.

use roundhouse_proto::Language;
use roundhouse_text::quote::quoted;

use super::{inner_json, mistyped, python, unexpected, within};
use crate::benchmark::manifest::NameList;
use crate::error::{RowError, listed};
use crate::value::{JsonObject, RowValue};

/// The fields that a row gets for its tests: inputs and outputs, or a list of Python code.
const PAIRS: &str = "nested_pairs";
pub(crate) const CODE: &str = "nested_code";
/// The fields that a row gets for what stands beside its tests, and for its first input and output.
const BESIDE: &str = "nested";
const FIRST: &str = "nested_first";
/// The maximum number of objects around the tests.
const DEPTH_MAX: usize = 8;

/// What the nested fields of a row hold.
pub(crate) enum NestedContent {
    /// The row, with its tests in the fields [`PAIRS`] or [`CODE`].
    Tests(JsonObject, TestsPlace),
    /// An object for which `is_row` holds.
    Row(JsonObject, TestsPlace),
}

/// Where a row had its tests.
#[derive(Default)]
pub(crate) struct TestsPlace {
    path: String,
    /// The fields of the first test, or else of the innermost object.
    fields: Vec<String>,
}

/// Follows the first of the fields in `outer` that has a value, and then those in `groups`, again and again. A row with
/// two fields of one group is ambiguous.
pub(crate) fn find(
    (outer, groups): (&[NameList], &[NameList]),
    mut row: JsonObject,
    is_row: impl Fn(&JsonObject) -> bool,
) -> Result<NestedContent, RowError> {
    let mut place = TestsPlace::default();
    let mut found = match present(outer, &row)[..] {
        [] => {
            place
                .fields
                .extend(row.names().filter(|_| !groups.is_empty()).map(str::to_owned));
            return Ok(NestedContent::Tests(row, place));
        }
        [name] => place.enter(&mut row, name)?,
        [first, second, ..] => {
            let (first, second) = (quoted(first), quoted(second));
            let why = format!(
                "it has tests in both {first} and {second}; for a reward, `column` must name the tests"
            );
            return Err(RowError::Refused(why));
        }
    };
    let mut beside = JsonObject::default();
    for _ in 0..DEPTH_MAX {
        let RowValue::Object(object) = &mut found else {
            break;
        };
        if is_row(object) {
            return Ok(NestedContent::Row(std::mem::take(object), TestsPlace::default()));
        }
        let Some(name) = present(groups, object).first().copied() else {
            break;
        };
        let inner = place.enter(object, name)?;
        beside.0.append(&mut object.0);
        found = inner;
    }
    if found.as_text().is_some() {
        found = RowValue::List(vec![found]);
    }
    let (name, first) = match &found {
        RowValue::Object(lists) => (PAIRS, first_items(lists)),
        RowValue::List(items) => match items.first() {
            Some(RowValue::Object(first)) => (PAIRS, first.clone()),
            Some(RowValue::Text(_)) => (CODE, JsonObject::default()),
            Some(_) => return Err(mistyped(&place.path, "tests", &found)),
            None => return Err(unexpected(&place.path, "tests", "an empty list")),
        },
        other => return Err(mistyped(&place.path, "tests", other)),
    };
    place.fields.extend(first.names().map(str::to_owned));
    row.0.push((name.to_owned(), found));
    for (name, mut object) in [(BESIDE, beside), (FIRST, first)] {
        // Data frames give every object the keys of all objects, with null as the missing value.
        object.0.retain(|(_, value)| !value.is_null());
        row.0.push((name.to_owned(), RowValue::Object(object)));
    }
    Ok(NestedContent::Tests(row, place))
}

/// Returns an object with the first item in place of each list.
fn first_items(lists: &JsonObject) -> JsonObject {
    let first = |(name, value): &(String, RowValue)| match value {
        RowValue::List(items) => (name.clone(), items.first().cloned().unwrap_or_default()),
        other => (name.clone(), other.clone()),
    };
    JsonObject(lists.0.iter().map(first).collect())
}

/// Whether the row has one of the fields in `groups`.
pub(crate) fn has_any(groups: &[NameList], row: &JsonObject) -> bool {
    groups.iter().flat_map(|it| &it.0).any(|name| row.has(name))
}

/// Replaces the language that stands beside the tests of a row, once they have been found.
pub(crate) fn replace_language(row: &mut JsonObject, language: Language) {
    if let Some((_, RowValue::Object(beside))) = row.0.iter_mut().rfind(|(name, _)| name == BESIDE)
        && beside.has("language")
    {
        let tag = RowValue::Text(language.to_string());
        beside.0.push(("language".to_owned(), tag));
    }
}

/// Returns the fields with a value, of the first group that has any. A flag or a count is no such value.
fn present<'n>(groups: &'n [NameList], object: &JsonObject) -> Vec<&'n str> {
    let has_value = |name: &&str| {
        object.get(name).is_some_and(|it| {
            !matches!(it, RowValue::Null | RowValue::Bool(_) | RowValue::Number(_))
                && it.as_text() != Some("")
        })
    };
    let mut names = groups
        .iter()
        .map(|it| Vec::from_iter(it.0.iter().map(String::as_str).filter(has_value)));
    names.find(|it| !it.is_empty()).unwrap_or_default()
}

impl TestsPlace {
    fn enter(&mut self, object: &mut JsonObject, name: &str) -> Result<RowValue, RowError> {
        self.path = within(&self.path, name);
        decoded(object.take(name).unwrap_or_default(), &self.path)
    }

    /// Rewords an error about the tests with the names that they have in the original row.
    pub(super) fn explain(&self, error: RowError) -> RowError {
        let fields = match (&error, &self.fields[..]) {
            (RowError::Missing(field), fields) if field == CODE => {
                return RowError::Refused(format!(
                    "expected tests, but found none in the fields {}",
                    listed(fields)
                ));
            }
            _ if self.path.is_empty() || error == RowError::Inflated => return error,
            (RowError::Missing(_), [_, ..]) => format!("; the fields there are {}", listed(&self.fields)),
            _ => String::new(),
        };
        let text = error
            .to_string()
            .replace(PAIRS, &self.path)
            .replace(CODE, &self.path);
        RowError::Refused(text + &fields)
    }
}

/// Parses a string that contains a list or an object, as JSON, as JSON of such a string, or as a Python literal. Any
/// other value stays as it is.
pub(crate) fn decoded(value: RowValue, field: &str) -> Result<RowValue, RowError> {
    let Some(text) = value
        .as_text()
        .filter(|it| it.trim_start().starts_with(['[', '{', '(', '"']))
    else {
        return Ok(value);
    };
    let starts = ["assert ", "class ", "def ", "from ", "import "];
    let is_statement = |line: &str| starts.iter().any(|start| line.trim_start().starts_with(start));
    match inner_json(text, field) {
        Ok(inner) => decoded(inner, field),
        Err(error) => match python::parse_exactly(text) {
            Some(inner) => Ok(inner),
            None if python::parse(text).is_some() => Err(RowError::Refused(format!(
                "field {}: JSON would turn the numbers among its keys into strings",
                quoted(field)
            ))),
            // Python code may begin with a bracket or a docstring, unlike a broken list of assertions.
            None if text.lines().any(is_statement) => Ok(value),
            None => Err(error),
        },
    }
}
