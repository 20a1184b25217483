//! Guesses from a field's name and one of its values whether it holds tests, and in which form.

use minijinja::context;

use crate::ContainerFormat;
use crate::container::folded;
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
/// The keys that tests use for their expected output, besides those that a benchmark reads by default.
const OUTPUT_KEYS: &str = "expectedoutput expected";
/// The words for an input, each with a word for its output.
const PAIR_WORDS: [(&str, &str); 3] = [
    ("input", "output"),
    ("input", "expectedoutput"),
    ("stdin", "stdout"),
];
/// Parts of the names of fields that only describe inputs and outputs.
const NO_PAIRS: &str = "format spec desc section constraint type name file";
/// The part of a statement's template that explains one example.
const EXPLANATION: &str =
    "{% if example.explanation %}\nExplanation:\n{{ example.explanation | trim }}\n{% endif %}\n";

/// A guess at one entry of `tests`.
#[derive(Clone)]
pub(crate) struct TestGuess {
    pub(crate) field: String,
    pub(crate) key: &'static str,
    pub(crate) value: String,
    /// The field with the expected outputs, if `field` has only the inputs.
    pub(crate) output: Option<String>,
    /// The key of the expected output in each test of `field`, if it is an unusual one.
    pub(crate) output_key: Option<String>,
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
        let is_public = is_public(name);
        // Tests that do not count run as plain scripts, which would not call those in pytest's form.
        let is_script = key != "field" && !example.to_json().contains("def test");

        Some(Self {
            field: name.to_owned(),
            key,
            value,
            output: None,
            output_key: output_key(name, example),
            is_public,
            is_script,
            is_unscored: is_public && is_script && has_part(name, EXAMPLES),
            is_optional: false,
        })
    }

    /// Guesses that the field `name` of `row` has inputs, if another field has their outputs.
    pub(crate) fn from_pair(name: &str, row: &JsonObject, container: ContainerFormat) -> Option<Self> {
        let output = output_field(name, row.names())?;
        let values = [row.get(name)?, row.get(output)?];

        let is_pair = match values {
            [RowValue::List(inputs), RowValue::List(outputs)] => inputs.len() == outputs.len(),
            // Only the cells of a sheet are decoded. Elsewhere, the text of a list would become a single test.
            [RowValue::Text(_), RowValue::Text(_)]
                if values.iter().all(|value| texts_of(value).is_some()) =>
            {
                container == ContainerFormat::Csv
            }
            [RowValue::Text(_), RowValue::Text(_)] => {
                [TESTS, PUBLIC, HIDDEN].iter().any(|parts| has_part(name, parts))
            }
            _ => false,
        };

        is_pair.then(|| Self {
            field: name.to_owned(),
            key: "input",
            value: name.to_owned(),
            output: Some(output.to_owned()),
            output_key: None,
            is_public: is_public(name),
            is_script: false,
            is_unscored: false,
            is_optional: false,
        })
    }

    /// Whether the tests are code, as opposed to inputs and outputs.
    pub(crate) fn is_code(&self) -> bool {
        self.key != "field" && self.output.is_none()
    }

    /// Returns the part of a statement's template that shows these tests, if they are public, `rows` have them as texts,
    /// and the field `main` does not show them already.
    pub(crate) fn examples_template(&self, rows: &[JsonObject], main: &str) -> Option<String> {
        let field = &self.field;
        let output_key = self.output_key.as_deref().unwrap_or("output");
        let is_readable = is_name(field) && is_name(output_key) && self.output.as_deref().is_none_or(is_name);
        if !self.is_public || self.is_code() || !is_readable || self.is_shown_in(rows, main) {
            return None;
        }

        let fields = || [field].into_iter().chain(&self.output);
        let all_values = |fits: &dyn Fn(&RowValue) -> bool| {
            let values = rows
                .iter()
                .flat_map(|row| fields().filter_map(|name| row.get(name)));
            values.filter(|value| has_content(value)).all(fits)
        };
        let example = |input: &str, output: &str| {
            format!(
                "\nExample input:\n{{{{ {input} | trim_end }}}}\nExample output:\n{{{{ {output} | trim_end }}}}\n"
            )
        };

        let body = match &self.output {
            Some(output) if all_values(&|value| texts_of(value).is_some()) => {
                let example = example("example", &format!("({output} | texts)[loop.index0]"));
                format!("{{% for example in {field} | texts %}}\n{example}{{% endfor %}}\n")
            }
            Some(output) if all_values(&|value| value.as_text().is_some()) => example(field, output),
            None if all_values(&|value| has_text_pairs(value, output_key)) => {
                let example = example("example.input", &format!("example.{output_key}"));
                format!("{{% for example in {field} %}}\n{example}{EXPLANATION}{{% endfor %}}\n")
            }
            Some(_) | None => return None,
        };
        Some(format!("{{% if {field} %}}\n{body}{{% endif %}}\n"))
    }

    /// Whether the field `main` of most rows has the input of their first test, apart from white space.
    fn is_shown_in(&self, rows: &[JsonObject], main: &str) -> bool {
        let squeezed = |text: &str| text.split_whitespace().collect::<String>();
        let shows = |row: &JsonObject| {
            let input = match row.get(&self.field)? {
                RowValue::List(tests) => match tests.first()? {
                    RowValue::Object(test) => test.text("input")?,
                    input => input.as_text()?,
                },
                input => input.as_text()?,
            };
            Some(squeezed(row.text(main)?).contains(&squeezed(input)))
        };

        let shown: Vec<bool> = rows.iter().filter_map(shows).collect();
        2 * shown.iter().filter(|is_shown| **is_shown).count() > shown.len()
    }

    /// Returns the entry's value for `output`, which is a field in a pair of fields, and otherwise a key of each test.
    fn output_entry(&self) -> Option<&str> {
        self.output.as_deref().or(self.output_key.as_deref())
    }

    /// Returns the guess as a variable of `draft.j2`.
    pub(crate) fn template_variables(&self) -> minijinja::Value {
        context! {
            field => self.field.as_str(),
            key => self.key,
            value => self.value.as_str(),
            output => self.output_entry(),
            is_public => self.is_public,
            is_optional => self.is_optional,
        }
    }

    /// Writes the entry as an inline table of TOML.
    pub(crate) fn to_toml(&self) -> String {
        let value = serde_json::Value::from(self.value.as_str());
        let output = match self.output_entry() {
            Some(field) => format!(", output = {}", serde_json::Value::from(field)),
            None => String::new(),
        };
        let tier = if self.is_public { ", tier = \"public\"" } else { "" };
        let last = if self.is_unscored {
            "scored = false"
        } else {
            "optional = true"
        };
        format!("{{ {} = {value}{output}{tier}, {last} }}", self.key)
    }
}

/// Whether a field of this name may hold tests.
pub(crate) fn sounds_like_tests(name: &str) -> bool {
    let without_contest = name.to_lowercase().replace("contest", "");
    has_part(&without_contest, TESTS) && !has_part(name, NO_TESTS)
}

/// Returns the one of `names` that differs from `name` only in having a word for the output in place of that for the input.
pub(crate) fn output_field<'n>(name: &str, mut names: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    let name = folded(name);
    let counterparts: Vec<String> = PAIR_WORDS
        .into_iter()
        .filter(|(input, _)| name.contains(input))
        .map(|(input, output)| name.replace(input, output))
        .collect();

    if counterparts.is_empty() || has_part(&name, NO_PAIRS) {
        return None;
    }
    names.find(|other| counterparts.contains(&folded(other)))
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

fn is_public(name: &str) -> bool {
    has_part(name, PUBLIC) && !has_part(name, HIDDEN)
}

/// Whether a value is a list of objects, each with a text in `input` and in `output_key`.
fn has_text_pairs(value: &RowValue, output_key: &str) -> bool {
    let is_pair = |test: &RowValue| match test {
        RowValue::Object(test) => test.text("input").is_some() && test.text(output_key).is_some(),
        _ => false,
    };
    matches!(value, RowValue::List(tests) if tests.iter().all(is_pair))
}

/// Returns the tests in `value`, a value of the field `name`, if they are a list of objects.
fn listed_tests(name: &str, value: &RowValue) -> Vec<JsonObject> {
    let Ok(RowValue::List(tests)) = nested::decoded(value.clone(), name) else {
        return Vec::new();
    };
    let objects = tests.into_iter().filter_map(|test| match test {
        RowValue::Object(test) => Some(test),
        _ => None,
    });
    objects.collect()
}

/// Returns the one of [`OUTPUT_KEYS`] that the first test in `value` has instead of `output`.
fn output_key(name: &str, value: &RowValue) -> Option<String> {
    let test = listed_tests(name, value).into_iter().next()?;
    if test.has("output") || test.has("outputs") {
        return None;
    }

    let key = test
        .names()
        .find(|key| OUTPUT_KEYS.split(' ').any(|usual| usual == folded(key)));
    key.map(str::to_owned)
}

/// Whether one of the tests in `value` is marked as hidden, as by `"isHidden": true`.
pub(crate) fn has_hidden_test(name: &str, value: &RowValue) -> bool {
    let marks = |(key, mark): &(String, RowValue)| has_part(key, HIDDEN) && *mark == RowValue::Bool(true);
    listed_tests(name, value)
        .iter()
        .any(|test| test.0.iter().any(marks))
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
