//! Guesses from a field's name and one of its values whether it holds tests, and in which form.

use minijinja::context;

use crate::rows::{checks_nothing, is_name, nested, texts_of};
use crate::value::{JsonObject, RowValue};

/// Parts of the names of fields with tests.
pub(crate) const TESTS: &str = "test assert check example sample case input_output";
/// Parts of the names that only sound like tests.
const NO_TESTS: &str = "setup import start name";
/// Parts of the names of fields whose tests a model may see.
const PUBLIC: &str = "public example sample visible given";
/// Those of the public parts that papers use for the examples of a statement.
const EXAMPLES: &str = "example sample given";
/// Parts that override those of [`PUBLIC`].
const HIDDEN: &str = "hidden private invisible";

/// A guess at one entry of `tests`.
#[derive(Clone)]
pub(crate) struct TestGuess {
    pub(crate) field: String,
    pub(crate) key: &'static str,
    pub(crate) value: String,
    pub(crate) is_public: bool,
    /// Whether the tests can run as plain scripts, as those that do not count must.
    pub(crate) is_script: bool,
    /// Whether the field has examples, which papers give to their methods, and leave out of their scores.
    pub(crate) is_unscored: bool,
    pub(crate) is_optional: bool,
}

impl TestGuess {
    /// Guesses from `example`, a value of the field `name`. `is_joined` says that the programs are not in Python.
    pub(crate) fn new(name: &str, example: &RowValue, is_joined: bool) -> Option<Self> {
        if !sounds_like_tests(name) {
            return None;
        }

        let (key, value) = test_entry(name, example, is_joined)?;
        let is_public = has_part(name, PUBLIC) && !has_part(name, HIDDEN);
        // Tests that do not count run as plain scripts, which would not call those in pytest's form.
        let is_script = key != "field" && !example.to_json().contains("def test");

        Some(Self {
            field: name.to_owned(),
            key,
            value,
            is_public,
            is_script,
            is_unscored: is_public && is_script && has_part(name, EXAMPLES),
            is_optional: false,
        })
    }

    /// Returns the guess as a variable of `draft.j2`.
    pub(crate) fn template_variables(&self) -> minijinja::Value {
        context! {
            field => self.field.as_str(),
            key => self.key,
            value => self.value.as_str(),
            is_public => self.is_public,
            is_optional => self.is_optional,
        }
    }

    /// Writes the entry as an inline table of TOML.
    pub(crate) fn to_toml(&self) -> String {
        let value = serde_json::Value::from(self.value.as_str());
        let tier = if self.is_public { ", tier = \"public\"" } else { "" };
        let last = if self.is_unscored {
            "scored = false"
        } else {
            "optional = true"
        };
        format!("{{ {} = {value}{tier}, {last} }}", self.key)
    }
}

/// Whether a field of this name may hold tests.
pub(crate) fn sounds_like_tests(name: &str) -> bool {
    let without_contest = name.to_lowercase().replace("contest", "");
    has_part(&without_contest, TESTS) && !has_part(name, NO_TESTS)
}

/// Whether a value shows what its field holds. A sheet has an empty list as text.
pub(crate) fn has_content(value: &RowValue) -> bool {
    match value {
        RowValue::Null => false,
        RowValue::Text(text) => !matches!(text.trim(), "" | "[]"),
        RowValue::List(items) => !items.is_empty(),
        _ => true,
    }
}

/// Whether the field `name` of a row has nothing but what the field `original` has. A list equals the text of its lines.
pub(crate) fn is_copy(row: &JsonObject, name: &str, original: &str) -> bool {
    let Some(value) = row.get(name).filter(|value| has_content(value)) else {
        return true;
    };
    let Some(other) = row.get(original) else {
        return false;
    };
    value == other || lines_of(value).is_some_and(|lines| Some(lines) == lines_of(other))
}

/// Returns the lines of a text or a list of texts, apart from blank ones.
fn lines_of(value: &RowValue) -> Option<Vec<String>> {
    let texts = texts_of(value).or_else(|| Some(vec![value.as_text()?.to_owned()]))?;
    let lines = texts.iter().flat_map(|text| text.lines()).map(str::trim_end);
    Some(lines.filter(|line| !line.is_empty()).map(str::to_owned).collect())
}

fn has_part(name: &str, parts: &str) -> bool {
    let name = name.to_lowercase();
    parts.split(' ').any(|part| name.contains(part))
}

/// Returns the key and the value of the entry of `tests` that would read `example`, a value of the field `name`.
fn test_entry(name: &str, example: &RowValue, is_joined: bool) -> Option<(&'static str, String)> {
    let has_pairs = match nested::decoded(example.clone(), name) {
        Ok(RowValue::List(tests)) => tests.first().is_some_and(has_input),
        Ok(tests) => has_input(&tests),
        Err(_) => false,
    };
    if has_pairs {
        return Some(("field", name.to_owned()));
    }

    if let Some(tests) = texts_of(example)
        && tests.iter().any(|text| is_test_code(text, is_joined))
    {
        return Some(("each", name.to_owned()));
    }

    let code = example.as_text().filter(|text| is_test_code(text, is_joined))?;
    let never_calls_check = !is_joined && code.contains("def check(") && checks_nothing(code, "");
    if never_calls_check && is_name(name) {
        return Some(("code", format!("{{{{ {name} }}}}\ncheck(candidate)\n")));
    }
    Some(("code", name.to_owned()))
}

fn has_input(value: &RowValue) -> bool {
    matches!(value, RowValue::Object(test) if test.has("input") || test.has("inputs"))
}

fn is_test_code(text: &str, is_joined: bool) -> bool {
    if is_joined {
        text.contains(['\n', ';'])
    } else {
        (!checks_nothing(text, "") && text.contains(['(', '='])) || text.contains("def ")
    }
}
