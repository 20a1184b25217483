//! Writes the code of a test that calls a function with an input, and compares its result with an output.

use roundhouse_proto::Tier;

use super::{mistyped, optional_text, python};
use crate::benchmark::RowMapping;
use crate::benchmark::template::Template;
use crate::error::RowError;
use crate::parse::{outline, parse};
use crate::value::{JsonObject, RowValue};

/// In a public test, arguments and results above this size are written as JSON, which Python parses much faster than it
/// parses literals.
const PUBLIC_LITERAL_BYTES_MAX: usize = 2_000;
/// Like `PUBLIC_LITERAL_BYTES_MAX`, but for hidden tests, which no model reads.
const HIDDEN_LITERAL_BYTES_MAX: usize = 40;
/// Python code that defines the function which parses JSON arguments and results.
pub(super) const JSON_READER: &str = "_value = __import__(\"json\").loads\n";

/// How a row writes the results of its function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResultForm {
    Plain,
    /// Each result is the only item of a list.
    Wrapped,
}

/// Whether a row's starter code defines the benchmark's class.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StarterCode {
    Class,
    Other,
}

impl ResultForm {
    /// Decides from all inputs and outputs of a row. APPS and TACO wrap the results of Codewars, but not those of
    /// LeetCode, whose starter code is a class. Tests that are strings of JSON never wrap them.
    pub(super) fn of<'v>(
        starter: StarterCode,
        mut pairs: impl Iterator<Item = (Option<&'v RowValue>, Option<&'v RowValue>)>,
    ) -> Self {
        let is_wrapped = pairs.all(
            |pair| matches!(pair, (Some(RowValue::List(_)), Some(RowValue::List(items))) if items.len() == 1),
        );
        match is_wrapped && starter == StarterCode::Other {
            true => Self::Wrapped,
            false => Self::Plain,
        }
    }
}

impl StarterCode {
    pub(super) fn of(mapping: &RowMapping, row: &JsonObject) -> Self {
        let code = optional_text(row, mapping.fields.starter_code.as_deref()).unwrap_or_default();
        match &mapping.class {
            Some(class) if code.contains(&format!("class {class}")) => Self::Class,
            Some(_) | None => Self::Other,
        }
    }
}

/// Whether [`call`] can read an input.
pub(crate) fn is_arguments(input: &RowValue) -> bool {
    match input {
        RowValue::Text(text) => text.trim_end().lines().all(|line| outline(line).is_ok()),
        other => matches!(other, RowValue::List(_)),
    }
}

/// Generates the code of a test that calls a function. The input is either a list of arguments or a string with one
/// JSON value per line. In the latter case, a string output is also parsed as JSON.
pub(super) fn call(
    template: &Template,
    (tier, results): (Tier, ResultForm),
    input: RowValue,
    output: RowValue,
    field: impl Fn() -> String,
) -> Result<String, RowError> {
    let literal_bytes_max = match tier {
        Tier::Public => PUBLIC_LITERAL_BYTES_MAX,
        Tier::Private | Tier::Generated => HIDDEN_LITERAL_BYTES_MAX,
    };
    // Long JSON is copied into the test as it is, so its items are not needed.
    let parse = |json: &str| match json.len() > literal_bytes_max {
        true => outline(json),
        false => parse(json),
    };
    // Reuse JSON that the row already stores as a string instead of serialising it again.
    let (arguments, arguments_json, expected, expected_json) = match input {
        RowValue::Text(text) => {
            let lines = Vec::from_iter(text.trim_end().lines());
            let Ok(arguments) = lines.iter().copied().map(parse).collect() else {
                let expected = "a list of arguments, or one JSON value in each line";
                return Err(mistyped(&field(), expected, &RowValue::Text(text)));
            };
            let json = Some(format!("[{}]", lines.join(",")));
            match (output.as_text().map(parse), output) {
                (Some(Ok(expected)), RowValue::Text(text)) => (arguments, json, expected, Some(text)),
                (_, output) => (arguments, json, output, None),
            }
        }
        RowValue::List(arguments) => (arguments, None, output, None),
        other => return Err(mistyped(&field(), "a list of arguments", &other)),
    };
    let source = |value: &RowValue, json: Option<String>| match json.unwrap_or_else(|| value.to_json()) {
        json if json.len() > literal_bytes_max => format!("_value({})", python::literal(&json)),
        _ => python::value(value),
    };
    let list = source(&RowValue::List(arguments), arguments_json);
    let arguments = match list.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(items) => items.to_owned(),
        None => format!("*{list}"),
    };
    let variables = [
        ("arguments", arguments.into()),
        ("expected", source(&expected, expected_json).into()),
        ("expects_list", matches!(expected, RowValue::List(_)).into()),
        ("is_wrapped", (results == ResultForm::Wrapped).into()),
    ];
    template.render(&JsonObject::default(), &variables)
}
