//! A benchmark's Jinja templates, which render text from the fields of a row.
//!
//! Printing a missing or null field is an error, and so is printing a list or an object directly. Otherwise `None` or a
//! list could end up in a statement or a test and silently produce a wrong score.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Enumerator, ObjectRepr, ValueKind};
use minijinja::{AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, Value as Jinja};
use roundhouse_proto::language::words;
use roundhouse_text::line::one_line;
use roundhouse_text::quote::quoted;
use roundhouse_text::template::{BoundedText, STEPS_MAX, TEXT_BYTES_MAX, TOO_MANY_STEPS};

use crate::error::RowError;
use crate::rows::{is_arguments, nested, python, tested_function, texts_of};
use crate::value::{DEPTH_MAX, JsonObject, RowValue};

/// The maximum length of a template error message, in characters.
const REASON_CHARS_MAX: usize = 300;
/// The name used for inline templates.
const INLINE: &str = "";
/// The variable that holds the name of the selected variant.
const VARIANT: &str = "variant";

/// The settings, filters and functions that all templates share.
static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut syntax = SyntaxConfig::builder();
    syntax
        .trim_blocks(true)
        .lstrip_blocks(true)
        .keep_trailing_newline(true);

    let mut environment = Environment::new();
    environment.set_syntax(syntax.build().expect("the delimiters are the default ones"));
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_fuel(Some(STEPS_MAX));
    environment.set_formatter(|output, state, value| match value.kind() {
        ValueKind::Seq | ValueKind::Map | ValueKind::Iterable => Err(refusal(
            "a list or an object cannot be printed as it is; use the filter `join`, `json` or `python`",
        )),
        ValueKind::None => Err(refusal(
            "null cannot be printed as it is; use the filter `json` or `python`",
        )),
        _ => minijinja::escape_formatter(output, state, value),
    });

    environment.add_filter("trim_end", |text: &str| text.trim_end().to_owned());
    environment.add_filter("code", |text: &str| first_block(text).to_owned());
    environment.add_filter("json", |value: &Jinja| with_value(value, RowValue::to_json));
    environment.add_filter("python", |value: &Jinja| with_value(value, python::value));
    environment.add_filter("texts", texts_filter);
    environment.add_filter("object", object_filter);

    environment.add_test("identifier", crate::rows::is_name);
    environment.add_test("list", |value: &Jinja| value.kind() == ValueKind::Seq);
    environment.add_test("arguments", |value: &Jinja| {
        with_value(value, is_arguments).unwrap_or(false)
    });

    environment.add_function("refuse", |reason: &str| Err::<(), _>(refusal(reason)));
    environment.add_function(
        "tested_function",
        |tests: Vec<String>, code: &Jinja, setup: Option<Vec<String>>| {
            let code = code.as_str().unwrap_or("");
            tested_function(&tests, code, &setup.unwrap_or_default()).ok_or_else(|| {
                refusal("expected a test that calls a function that it does not define itself")
            })
        },
    );
    environment
});

/// Where a piece of a problem's text comes from.
#[derive(Debug)]
pub(crate) enum TextSource {
    /// The first of these fields that the row has.
    Fields(Vec<String>),
    Template(Template),
}

impl TextSource {
    /// Returns a template that renders a list item unchanged.
    pub(super) fn item() -> Self {
        Self::Template(Template::new(None, "{{ item }}".to_owned()).expect("this template is valid"))
    }

    /// Returns the field name that identifies this source in messages.
    pub(crate) fn main_field(&self) -> &str {
        match self {
            Self::Fields(names) => &names[0],
            Self::Template(template) => template.variables().next().unwrap_or_default(),
        }
    }

    /// Returns the text for a row. A template also receives the variables in `extra`.
    pub(crate) fn render(&self, row: &JsonObject, extra: &[(&str, Jinja)]) -> Result<String, RowError> {
        match self {
            Self::Fields(_) => self.text(row),
            Self::Template(template) => template.render(row, extra),
        }
    }

    /// Returns the field names that this source lists directly. Empty for a template.
    pub(crate) fn plain_names(&self) -> Vec<&str> {
        match self {
            Self::Fields(_) => self.names(),
            Self::Template(_) => Vec::new(),
        }
    }

    /// Returns the fields that this source lists, or the variables that its template reads.
    pub(crate) fn variables(&self) -> Vec<&str> {
        match self {
            Self::Fields(_) => self.names(),
            Self::Template(template) => template.variables().collect(),
        }
    }

    /// Returns the variables that a template uses as lists or objects.
    pub(crate) fn collections(&self) -> Vec<&str> {
        match self {
            Self::Fields(_) => Vec::new(),
            Self::Template(template) => template.collections(),
        }
    }

    /// Returns the names of all fields that this source might read.
    pub(crate) fn names(&self) -> Vec<&str> {
        match self {
            Self::Fields(names) => names.iter().map(String::as_str).collect(),
            Self::Template(template) => template.names().collect(),
        }
    }
}

/// A compiled template.
#[derive(Debug)]
pub(crate) struct Template {
    environment: Box<Environment<'static>>,
    name: String,
    /// The variables that the template reads, for use in messages. Jinja's analysis misses some, such as `a` in
    /// `a[:3]`.
    variables: BTreeSet<String>,
    /// Every word in the template's source. Only fields with these names are passed to the template.
    words: BTreeSet<String>,
}

impl Template {
    /// Compiles `source`. `file` is the name of the file that it came from, if any.
    pub(crate) fn new(file: Option<&str>, source: String) -> Result<Self, String> {
        let name = file.unwrap_or(INLINE).to_owned();
        let words = words(&source).map(str::to_owned).collect();
        let describe = |error: Error| describe_error(&name, &error);

        let mut environment = ENVIRONMENT.clone();
        environment
            .add_template_owned(name.clone(), source)
            .map_err(describe)?;

        let mut variables = environment
            .get_template(&name)
            .map_err(describe)?
            .undeclared_variables(false);
        for (global, _) in environment.globals() {
            variables.remove(global);
        }

        Ok(Self {
            environment: Box::new(environment),
            name,
            variables: variables.into_iter().collect(),
            words,
        })
    }

    /// Defines the variable `variant`. A row field with the same name takes precedence.
    pub(super) fn with_variant(mut self, variant: Option<&str>) -> Self {
        self.variables.remove(VARIANT);
        if let Some(variant) = variant {
            self.environment.add_global(VARIANT, variant);
        }
        self
    }

    /// Compiles an expression for [`Self::holds_for`].
    pub(super) fn condition(expression: &str) -> Result<Self, String> {
        Self::new(None, format!("{{% if {expression} %}}true{{% endif %}}"))
    }

    /// Returns the variables that the template reads.
    pub(crate) fn variables(&self) -> impl Iterator<Item = &str> {
        self.variables.iter().map(String::as_str)
    }

    /// Returns the names of all fields that the template might read.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.words.iter().map(String::as_str)
    }

    /// Returns the variables that the template joins, loops over or takes an attribute of.
    fn collections(&self) -> Vec<&str> {
        let template = self
            .environment
            .get_template(&self.name)
            .expect("the environment has this template");
        let paths = template.undeclared_variables(true);
        let mut names: BTreeSet<&str> = paths
            .iter()
            .filter_map(|path| Some(path.split_once('.')?.0))
            .collect();

        let filters: Vec<&str> = template.source().split('|').collect();
        for pair in filters.windows(2) {
            if matches!(words(pair[1]).next(), Some("join" | "map")) {
                names.extend(words(pair[0]).last());
            }
        }

        for tag in template.source().split("{%").skip(1) {
            let tag_words: Vec<&str> = tag.split("%}").take(1).flat_map(words).collect();
            if let ["for", .., "in", name] | ["for", _, "in", name, "if", ..] = tag_words[..] {
                names.insert(name);
            }
        }

        self.variables().filter(|name| names.contains(name)).collect()
    }

    /// Evaluates a condition for a row. The result is false if the condition uses a field that the row lacks.
    pub(super) fn holds_for(&self, row: &JsonObject, facts: &[(&str, bool)]) -> bool {
        let field_names: Vec<String> = row.names().map(str::to_owned).collect();
        let mut variables: Vec<(&str, Jinja)> = facts
            .iter()
            .map(|(name, holds)| (*name, Jinja::from(*holds)))
            .collect();
        variables.push(("fields", field_names.into()));

        self.render(row, &variables).is_ok_and(|text| !text.is_empty())
    }

    /// Renders the template for a row. Variables in `extra` shadow fields with the same name.
    pub(crate) fn render(&self, row: &JsonObject, extra: &[(&str, Jinja)]) -> Result<String, RowError> {
        let mut variables = BTreeMap::new();
        for (name, value) in &row.0 {
            if self.words.contains(name) && !value.is_null() {
                variables.insert(name.clone(), variable(value));
            }
        }
        for (name, value) in extra {
            variables.insert((*name).to_owned(), value.clone());
        }
        let context = Jinja::from_object(variables);

        let template = self
            .environment
            .get_template(&self.name)
            .expect("the environment has this template");
        let mut text = BoundedText::new(TEXT_BYTES_MAX);
        if let Err(error) = template.render_captured_to(context.clone(), &mut text) {
            return Err(self.explain(&error, template.source(), &context, row));
        }

        Ok(text.into_string())
    }

    /// Turns a failure to render into an error that names a field of the failing line, if that line reads any.
    fn explain(&self, error: &Error, source: &str, context: &Jinja, row: &JsonObject) -> RowError {
        let line = error
            .line()
            .and_then(|number| source.lines().nth(number.checked_sub(1)?));
        let (undefined, defined): (Vec<&str>, Vec<&str>) = words(line.unwrap_or(""))
            .filter(|word| self.variables.contains(*word))
            .partition(|name| context.get_attr(name).is_ok_and(|value| value.is_undefined()));

        if error.kind() == ErrorKind::UndefinedError
            && let Some(field) = undefined.first()
        {
            return RowError::Missing((*field).to_owned());
        }

        let reason = describe_error(&self.name, error);
        let message = if !reason.starts_with("field ")
            && let Some(field) = defined.iter().find(|name| row.has(name))
        {
            format!("field `{field}`: {reason}")
        } else if self.name == INLINE {
            format!("{reason}, in {}", quoted(line.unwrap_or(source)))
        } else {
            reason
        };
        RowError::Refused(message)
    }
}

/// Converts a row value to a template value.
pub(crate) fn variable(value: &RowValue) -> Jinja {
    match value {
        RowValue::Null => Jinja::from(()),
        RowValue::Bool(value) => Jinja::from(*value),
        RowValue::Text(text) => Jinja::from(text.as_str()),
        RowValue::Number(text) => match (text.parse::<i64>(), text.parse::<f64>()) {
            (Ok(whole), _) => Jinja::from(whole),
            (_, Ok(float)) if text.contains(['.', 'e', 'E']) && float.is_finite() => Jinja::from(float),
            _ => Jinja::from_object(LosslessValue(value.clone())),
        },
        RowValue::Binary(_) | RowValue::List(_) | RowValue::Object(_) => {
            Jinja::from_object(LosslessValue(value.clone()))
        }
    }
}

/// Wraps a list, object or number that would be altered by conversion to Jinja's own types. The wrapper preserves the
/// digits of numbers and the order of fields.
#[derive(Debug)]
struct LosslessValue(RowValue);

impl minijinja::value::Object for LosslessValue {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        match self.0 {
            RowValue::List(_) => ObjectRepr::Seq,
            RowValue::Object(_) => ObjectRepr::Map,
            _ => ObjectRepr::Plain,
        }
    }

    fn get_value(self: &Arc<Self>, key: &Jinja) -> Option<Jinja> {
        match &self.0 {
            RowValue::List(items) => items.get(key.as_usize()?).map(variable),
            RowValue::Object(fields) => fields.get(key.as_str()?).map(variable),
            _ => None,
        }
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        match &self.0 {
            RowValue::List(items) => Enumerator::Seq(items.len()),
            RowValue::Object(fields) => Enumerator::Values(fields.names().map(Jinja::from).collect()),
            _ => Enumerator::NonEnumerable,
        }
    }

    fn render(self: &Arc<Self>, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.to_json())
    }
}

/// Reads a list of strings. A missing field counts as an empty list.
fn texts_filter(value: &Jinja) -> Result<Vec<String>, Error> {
    if value.is_undefined() {
        return Ok(Vec::new());
    }
    with_value(value, texts_of)?.ok_or_else(|| refusal("expected a list of texts"))
}

/// Reads an object, which may be encoded in a string. Anything else counts as an empty object.
fn object_filter(value: &Jinja) -> Jinja {
    let decode = |value: &RowValue| nested::decoded(value.clone(), "");
    match with_value(value, decode) {
        Ok(Ok(object @ RowValue::Object(_))) => variable(&object),
        _ => variable(&RowValue::Object(JsonObject::default())),
    }
}

/// Converts a template value back to a row value, and applies `function` to the result.
fn with_value<T>(variable: &Jinja, function: impl FnOnce(&RowValue) -> T) -> Result<T, Error> {
    match variable.downcast_object_ref() {
        Some(LosslessValue(value)) => Ok(function(value)),
        None => Ok(function(&value_of(variable, DEPTH_MAX)?)),
    }
}

fn value_of(variable: &Jinja, depth_left: usize) -> Result<RowValue, Error> {
    let depth_left = depth_left
        .checked_sub(1)
        .ok_or_else(|| refusal("the value is nested too deeply"))?;
    if let Some(LosslessValue(value)) = variable.downcast_object_ref() {
        return Ok(value.clone());
    }

    Ok(match variable.kind() {
        ValueKind::Undefined => return Err(ErrorKind::UndefinedError.into()),
        ValueKind::None => RowValue::Null,
        ValueKind::Bool => RowValue::Bool(variable.is_true()),
        ValueKind::Number => RowValue::Number(variable.to_string().into()),
        ValueKind::Seq | ValueKind::Iterable => {
            let items = variable.try_iter()?.map(|item| value_of(&item, depth_left));
            RowValue::List(items.collect::<Result<_, _>>()?)
        }
        ValueKind::Map => {
            let mut fields = Vec::new();
            for key in variable.try_iter()? {
                let item = variable.get_item(&key)?;
                fields.push((key.to_string(), value_of(&item, depth_left)?));
            }
            RowValue::Object(JsonObject(fields))
        }
        _ => RowValue::Text(variable.to_string()),
    })
}

/// Returns the content of the first fenced block in a text, or else the text.
fn first_block(text: &str) -> &str {
    let after_fence = text
        .strip_prefix("```")
        .or_else(|| text.split_once("\n```").map(|(_, rest)| rest));
    let Some((_tag, body)) = after_fence.and_then(|rest| rest.split_once('\n')) else {
        return text;
    };

    body.split_once("\n```").map_or(body, |(block, _)| block)
}

fn refusal(reason: &str) -> Error {
    Error::new(ErrorKind::InvalidOperation, reason.to_owned())
}

/// Formats a template error, including the file name and line if the template is a file.
fn describe_error(name: &str, error: &Error) -> String {
    let reason = match error.kind() {
        ErrorKind::OutOfFuel => TOO_MANY_STEPS.to_owned(),
        ErrorKind::WriteFailure => "the text is longer than 512 MiB".to_owned(),
        kind => error.detail().map_or_else(|| kind.to_string(), str::to_owned),
    };

    let text = match error.line() {
        Some(line) if name != INLINE => format!("{reason} (`{name}`, line {line})"),
        _ => reason,
    };
    one_line(&text, REASON_CHARS_MAX)
}
