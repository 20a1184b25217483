//! Parses a line of the input file field by field, so that errors can identify the field.

use anyhow::{Error, Result, anyhow, bail};
use roundhouse_proto::checker::CheckerFile;
use roundhouse_proto::{Comparator, Harness, Language, Limits, TaskType};
use serde_json::{Map, Value};

/// A program with one test case.
#[derive(Debug, PartialEq)]
pub(super) struct InputLine {
    /// The line's id, which is a string or a number and is copied to the output.
    pub(super) id: Value,
    pub(super) language: Language,
    pub(super) source: String,
    pub(super) input: String,
    pub(super) expected: String,
    pub(super) limits: Limits,
    pub(super) rule: ComparisonRule,
    /// The task type. For a function task, `input` is the code that calls the function.
    pub(super) task: TaskType<Harness>,
}

/// How an output is compared.
#[derive(Debug, PartialEq)]
pub(super) enum ComparisonRule {
    Comparator(Comparator),
    /// Use the checker in this file.
    Checker(CheckerFile),
}

const FIELDS: &str = "`id`, `language`, `source`, `input`, `expected`, `limits`, `comparator`, `entry_point`, \
                      `harness`, `separate` or `joined`";
const LIMIT_FIELDS: &str = "`cpu_ms`, `wall_ms`, `memory_bytes`, `output_bytes` or `processes`";
const ID: &str = "a string or a number";
const COUNT: &str = "a whole number above 0";

impl InputLine {
    pub(super) fn parse(text: &[u8]) -> Result<Self> {
        let value = serde_json::from_slice(text).map_err(|error| anyhow!("not JSON: {error}"))?;
        let Value::Object(mut fields) = value else {
            bail!("expected an object, not {}", kind(&value));
        };

        let id = match fields.remove("id") {
            Some(id @ (Value::String(_) | Value::Number(_))) => id,
            Some(other) => return Err(wrong("id", &other, ID)),
            None => return Err(missing("id", ID)),
        };
        let language = text_field(&mut fields, "language", "a language such as `python3` or `cpp`")?;
        let line = Self {
            id,
            language: word("language", &language)?,
            source: text_field(&mut fields, "source", "the program's text")?,
            input: text_field(&mut fields, "input", "the standard input, a string")?,
            expected: text_field(&mut fields, "expected", "the expected output, a string")?,
            limits: limits(fields.remove("limits"))?,
            rule: comparison_rule(fields.remove("comparator"))?,
            task: task(&mut fields)?,
        };

        reject_unknown_fields(&fields, "", FIELDS)?;
        Ok(line)
    }
}

fn comparison_rule(value: Option<Value>) -> Result<ComparisonRule> {
    let text = match value {
        None | Some(Value::Null) => return Ok(ComparisonRule::Comparator(Comparator::CodeContests)),
        Some(Value::String(text)) => text,
        Some(other) => return Err(wrong("comparator", &other, "a string")),
    };

    match CheckerFile::parse(&text) {
        Some(file) => Ok(ComparisonRule::Checker(file)),
        None => word("comparator", &text).map(ComparisonRule::Comparator),
    }
}

fn task(fields: &mut Map<String, Value>) -> Result<TaskType<Harness>> {
    let mut optional = |field, expected| match fields.remove(field) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(other) => Err(wrong(field, &other, expected)),
    };
    let entry_point = optional("entry_point", "a function's name, a string")?;
    let harness = optional("harness", "Python code, a string")?;
    if entry_point.is_none() && harness.is_some() {
        return Err(missing(
            "entry_point",
            "a function's name, since the line has a `harness`",
        ));
    }

    let mut flag = |field| match fields.remove(field) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Bool(flag)) => Ok(Some(flag)),
        Some(other) => Err(wrong(field, &other, "true or false")),
    };
    // For a function, `joined` is the opposite of `separate`.
    let (separate, joined) = match (flag("separate")?, flag("joined")?) {
        (Some(true), Some(true)) => {
            bail!("fields `separate` and `joined` are both true: expected at most one")
        }
        (None, Some(false)) => (entry_point.is_some(), false),
        (separate, joined) => (separate == Some(true), joined == Some(true)),
    };
    if entry_point.is_none() && separate {
        return Err(missing(
            "entry_point",
            "a function's name, since the line has `separate`",
        ));
    }

    if joined && entry_point.is_none() {
        // The source is judged unchanged, so the number of braces that it leaves open does not matter.
        return Ok(TaskType::Joined { open_braces: 0 });
    }
    let task = TaskType::from_entry_point(entry_point, harness.as_deref().map(Harness::new));
    Ok(task.with_separation(separate.into()))
}

fn limits(value: Option<Value>) -> Result<Limits> {
    let mut fields = match value {
        None | Some(Value::Null) => return Ok(Limits::default()),
        Some(Value::Object(fields)) => fields,
        Some(other) => return Err(wrong("limits", &other, "an object")),
    };

    let mut limits = Limits::default();
    if let Some(cpu_ms) = count(&mut fields, "cpu_ms")? {
        limits.cpu_ms = cpu_ms;
        limits.wall_ms = Limits::wall_for_cpu_ms(cpu_ms);
    }
    limits.wall_ms = count(&mut fields, "wall_ms")?.unwrap_or(limits.wall_ms);
    limits.memory_bytes = count(&mut fields, "memory_bytes")?.unwrap_or(limits.memory_bytes);
    limits.output_bytes = count(&mut fields, "output_bytes")?.unwrap_or(limits.output_bytes);
    if let Some(processes) = count(&mut fields, "processes")? {
        limits.processes = u32::try_from(processes).unwrap_or(u32::MAX);
    }

    reject_unknown_fields(&fields, "limits.", LIMIT_FIELDS)?;
    Ok(limits)
}

fn count(fields: &mut Map<String, Value>, name: &str) -> Result<Option<u64>> {
    match fields.remove(name) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => match value.as_u64() {
            Some(count) if count > 0 => Ok(Some(count)),
            Some(_) | None => Err(wrong(&format!("limits.{name}"), &value, COUNT)),
        },
    }
}

fn text_field(fields: &mut Map<String, Value>, field: &str, expected: &str) -> Result<String> {
    match fields.remove(field) {
        Some(Value::String(text)) => Ok(text),
        Some(other) => Err(wrong(field, &other, expected)),
        None => Err(missing(field, expected)),
    }
}

fn word<T: std::str::FromStr<Err: std::fmt::Display>>(field: &str, text: &str) -> Result<T> {
    text.parse().map_err(|error| anyhow!("field `{field}`: {error}"))
}

fn reject_unknown_fields(fields: &Map<String, Value>, prefix: &str, expected: &str) -> Result<()> {
    match fields.keys().next() {
        None => Ok(()),
        Some(field) => bail!("unknown field `{prefix}{field}`; expected {expected}"),
    }
}

fn missing(field: &str, expected: &str) -> Error {
    anyhow!("field `{field}` is missing: expected {expected}")
}

fn wrong(field: &str, found: &Value, expected: &str) -> Error {
    anyhow!("field `{field}` is {}: expected {expected}", kind(found))
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "true or false",
        Value::Number(number) if number.as_u64() == Some(0) => "0",
        Value::Number(number) if number.as_u64().is_some() => "a number",
        Value::Number(_) => "a number with a sign or a fraction",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(value: &Value) -> Result<InputLine, String> {
        InputLine::parse(value.to_string().as_bytes()).map_err(|error| error.to_string())
    }

    fn plain() -> Value {
        json!({"id": "a", "language": "python3", "source": "s", "input": "i", "expected": "e"})
    }

    fn with(field: &str, value: Value) -> Value {
        let mut line = plain();
        line[field] = value;
        line
    }

    #[test]
    fn optional_fields_are_parsed_with_defaults() {
        let line = InputLine {
            id: json!("a"),
            language: Language::Python3,
            source: "s".to_owned(),
            input: "i".to_owned(),
            expected: "e".to_owned(),
            limits: Limits::default(),
            rule: ComparisonRule::Comparator(Comparator::CodeContests),
            task: TaskType::Stdio,
        };
        assert_eq!(parse(&plain()).as_ref(), Ok(&line));
        let checked = parse(&with("comparator", json!("checker:dir/c.py"))).map(|line| line.rule);
        let file = CheckerFile::new(roundhouse_proto::checker::CheckerKind::Checker, "dir/c.py");
        assert_eq!(checked, Ok(ComparisonRule::Checker(file)));
        let function = parse(&with("entry_point", json!("f"))).map(|line| line.task);
        assert_eq!(function, Ok(TaskType::function("f")));
        let joined = parse(&with("joined", json!(true))).map(|line| line.task.is_joined());
        assert_eq!(joined, Ok(true));
        let mut separate = with("entry_point", json!("f"));
        separate["separate"] = json!(true);
        assert_eq!(parse(&separate).map(|line| line.task.is_separate()), Ok(true));
        let limits = Limits {
            cpu_ms: 1000,
            wall_ms: 6000,
            processes: 3,
            ..Limits::default()
        };
        let given = with("limits", json!({"cpu_ms": 1000, "processes": 3}));
        assert_eq!(parse(&given).map(|line| line.limits), Ok(limits));
        let given = with("limits", json!({"cpu_ms": 1000, "wall_ms": 1500, "processes": 3}));
        assert_eq!(
            parse(&given).map(|line| line.limits),
            Ok(Limits {
                wall_ms: 1500,
                ..limits
            })
        );
    }

    #[test]
    fn joined_applies_to_a_function() {
        let mut line = with("entry_point", json!("f"));
        for joined in [false, true] {
            line["joined"] = json!(joined);
            assert_eq!(parse(&line).map(|line| line.task.is_separate()), Ok(!joined));
        }
        line["separate"] = json!(true);
        assert!(parse(&line).is_err_and(|error| error.contains("both true")));
    }

    #[test]
    fn numeric_and_string_ids_are_preserved() {
        for id in [json!(7), json!(-1.5), json!("7")] {
            assert_eq!(parse(&with("id", id.clone())).map(|line| line.id), Ok(id));
        }
    }

    #[test]
    fn errors_identify_the_field_and_expected_value() {
        let mut no_source = plain();
        no_source.as_object_mut().map(|fields| fields.remove("source"));
        for (line, message) in [
            (json!([]), "expected an object, not a list"),
            (
                no_source,
                "field `source` is missing: expected the program's text",
            ),
            (
                with("id", json!(null)),
                "field `id` is null: expected a string or a number",
            ),
            (
                with("input", json!(5)),
                "field `input` is a number: expected the standard input, a string",
            ),
            (
                with("language", json!("cobol")),
                "field `language`: unknown language `cobol`; expected `python3`, `cpp`, `c`, `rust`, `java`, \
                 `javascript`, `go`, `pypy3`, `bash`, `csharp`, `php` or `typescript`",
            ),
            (
                with("comparator", json!("x")),
                "field `comparator`: no comparator is called `x`: expected `code-contests`, `strict`, `tokens`, `lines`, \
                 `exact`, `float`, `float:abs=1e-6,rel=1e-6`, `unordered-lines`, `livecodebench`, `checker:FILE` or `interactor:FILE`",
            ),
            (
                with("limits", json!({"cpu_ms": 0})),
                "field `limits.cpu_ms` is 0: expected a whole number above 0",
            ),
            (
                with("limits", json!({"cpu_ms": 1.5})),
                "field `limits.cpu_ms` is a number with a sign or a fraction: expected a whole number above 0",
            ),
            (
                with("limits", json!({"cpu": 1})),
                "unknown field `limits.cpu`; expected `cpu_ms`, `wall_ms`, `memory_bytes`, `output_bytes` or \
                 `processes`",
            ),
            (
                with("comparater", json!("exact")),
                "unknown field `comparater`; expected `id`, `language`, `source`, `input`, `expected`, \
                 `limits`, `comparator`, `entry_point`, `harness`, `separate` or `joined`",
            ),
            (
                with("harness", json!("import math")),
                "field `entry_point` is missing: expected a function's name, since the line has a `harness`",
            ),
            (
                with("separate", json!(true)),
                "field `entry_point` is missing: expected a function's name, since the line has `separate`",
            ),
            (
                with("separate", json!("yes")),
                "field `separate` is a string: expected true or false",
            ),
            (
                with("entry_point", json!(1)),
                "field `entry_point` is a number: expected a function's name, a string",
            ),
        ] {
            assert_eq!(parse(&line), Err(message.to_owned()));
        }
        assert!(InputLine::parse(b"{").is_err_and(|error| error.to_string().starts_with("not JSON: ")));
    }
}
