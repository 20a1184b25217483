//! Reads and writes Python literals. It parses the values that dataframe libraries write with `repr` or that users copy
//! from Python code, and formats values as Python code.

use std::fmt::Write as _;

use crate::DataSetLimits;
use crate::value::{DEPTH_MAX, JsonObject, RowValue, write_quoted};

/// Formats `value` as a one-line Python expression that equals what `json.loads` would return.
pub(crate) fn value(value: &RowValue) -> String {
    match value {
        RowValue::Null => "None".to_owned(),
        RowValue::Bool(true) => "True".to_owned(),
        RowValue::Bool(false) => "False".to_owned(),
        RowValue::Number(number) if number.ends_with(|last: char| last.is_ascii_digit()) => {
            number.to_string()
        }
        RowValue::Number(word) => format!("float(\"{word}\")"),
        RowValue::Text(text) => literal(text),
        RowValue::Binary(bytes) => format!("b\"{}\"", bytes.escape_ascii()),
        RowValue::List(items) => {
            let items: Vec<String> = items.iter().map(self::value).collect();
            format!("[{}]", items.join(", "))
        }
        RowValue::Object(JsonObject(fields)) => {
            let entries: Vec<String> = fields
                .iter()
                .map(|(name, item)| format!("{}: {}", literal(name), self::value(item)))
                .collect();
            format!("{{{}}}", entries.join(", "))
        }
    }
}

/// Formats `text` as a one-line, ASCII-only Python string literal.
pub(crate) fn literal(text: &str) -> String {
    let mut literal = String::with_capacity(text.len() + 2);
    write_quoted(text, &mut literal, |letter, out| {
        // Writing to a String cannot fail.
        let _ = write!(out, "\\U{:08x}", u32::from(letter));
    });
    literal
}

/// Parses a list of string literals such as `['a', "b\n"]`. Returns `None` for anything else.
pub(crate) fn texts(literal: &str) -> Option<Vec<String>> {
    if !literal.trim_start().starts_with('[') {
        return None;
    }
    parse(literal)?.texts()
}

/// Converts a Python literal to JSON, as `json.dumps` would. Returns `None` for anything else.
pub fn to_json(literal: &str) -> Option<serde_json::Value> {
    serde_json::from_str(&parse(literal)?.to_json()).ok()
}

/// Parses a literal that consists of dicts, lists, tuples, strings, decimal numbers and constants. JSON's constants are
/// accepted too.
pub(crate) fn parse(literal: &str) -> Option<RowValue> {
    parse_with(literal, LiteralDialect::Lenient)
}

/// Like [`parse`], but returns `None` rather than turn a key that is a number into a string.
pub(super) fn parse_exactly(literal: &str) -> Option<RowValue> {
    parse_with(literal, LiteralDialect::Exact)
}

/// Like [`parse_exactly`], but also accepts NumPy's arrays, which pandas writes for the lists that it has read from
/// Parquet. Returns `None` for an array that NumPy has shortened, or may have rounded.
pub(crate) fn parse_cell(literal: &str) -> Option<RowValue> {
    parse_with(literal, LiteralDialect::Pandas)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LiteralDialect {
    /// A key that is a number becomes a string.
    Lenient,
    Exact,
    Pandas,
}

fn parse_with(literal: &str, dialect: LiteralDialect) -> Option<RowValue> {
    // Each further value needs a separator, so this bounds the memory.
    let is_separator =
        |letter: char| letter == ',' || (dialect == LiteralDialect::Pandas && letter.is_whitespace());
    if literal.matches(is_separator).count() as u64 > DataSetLimits::DEFAULT.row_values_max {
        return None;
    }

    let mut rest = literal;
    let value = take_value(&mut rest, 0, dialect)?;
    rest.trim().is_empty().then_some(value)
}

/// Removes one value from the start of `rest`.
fn take_value(rest: &mut &str, depth: usize, dialect: LiteralDialect) -> Option<RowValue> {
    if depth >= DEPTH_MAX {
        return None;
    }

    let start = rest.trim_start();
    let mut letters = start.chars();
    let first = letters.next()?;
    *rest = letters.as_str();

    match first {
        '[' => take_sequence(rest, ']', depth, dialect),
        '(' => take_sequence(rest, ')', depth, dialect),
        '{' => take_dict(rest, depth, dialect),
        '\'' | '"' => {
            let text = text(&mut letters, first)?;
            *rest = letters.as_str();
            Some(RowValue::Text(text))
        }
        _ => {
            *rest =
                start.trim_start_matches(|letter: char| letter.is_alphanumeric() || "+-._".contains(letter));
            let word = &start[..start.len() - rest.len()];
            match dialect {
                LiteralDialect::Pandas => parse_word(word).or_else(|| take_numpy_value(word, rest, depth)),
                LiteralDialect::Lenient | LiteralDialect::Exact => parse_word(word),
            }
        }
    }
}

/// Removes the rest of a value that begins with `word`, such as `array(['a'], dtype=object)` or `np.int64(3)`.
fn take_numpy_value(word: &str, rest: &mut &str, depth: usize) -> Option<RowValue> {
    match word {
        "nan" => return Some(RowValue::Number("NaN".into())),
        "inf" | "-inf" => return Some(RowValue::Number(word.replace("inf", "Infinity").into())),
        "array" | "list" | "np.str_" | "np.int32" | "np.int64" | "np.float64" => {}
        _ => return None,
    }

    *rest = rest.strip_prefix('(')?;
    let value = take_value(rest, depth + 1, LiteralDialect::Pandas)?;
    if skip(rest, ',') {
        let element_type = rest.trim_start().strip_prefix("dtype=")?;
        *rest = element_type.trim_start_matches(|letter| letter != ')');
    }

    let is_rounded = word == "array" && matches!(&value, RowValue::List(items) if has_floats(items));
    (skip(rest, ')') && !is_rounded).then_some(value)
}

/// Whether an array has floats, of which NumPy prints only eight decimals.
fn has_floats(items: &[RowValue]) -> bool {
    items
        .iter()
        .any(|item| matches!(item, RowValue::Number(number) if number.contains(['.', 'e'])))
}

/// Removes the items and the closing bracket of a list or a tuple.
fn take_sequence(rest: &mut &str, closer: char, depth: usize, dialect: LiteralDialect) -> Option<RowValue> {
    let mut items = Vec::new();
    let mut comma_count = 0;
    while !skip(rest, closer) {
        // NumPy separates all items with white space alone.
        let may_be_array = dialect == LiteralDialect::Pandas && closer == ']' && comma_count == 0;
        let is_separated =
            comma_count == items.len() || (may_be_array && rest.starts_with(char::is_whitespace));
        if !is_separated {
            return None;
        }

        items.push(take_value(rest, depth + 1, dialect)?);
        comma_count += usize::from(skip(rest, ','));
    }

    let is_array = comma_count + 1 < items.len();
    if is_array && has_floats(&items) {
        return None;
    }

    // Without a comma, parentheses do not make a tuple.
    if closer == ')' && items.len() == 1 && comma_count == 0 {
        return items.pop();
    }
    Some(RowValue::List(items))
}

/// Removes the entries and the closing brace of a dict.
fn take_dict(rest: &mut &str, depth: usize, dialect: LiteralDialect) -> Option<RowValue> {
    let mut fields = Vec::new();
    let mut has_comma = true;
    while !skip(rest, '}') {
        if !has_comma {
            return None;
        }

        let key = match take_value(rest, depth + 1, dialect)? {
            RowValue::Text(key) => key,
            RowValue::Number(key) if dialect == LiteralDialect::Lenient => key.to_string(),
            _ => return None,
        };
        if !skip(rest, ':') {
            return None;
        }

        let value = take_value(rest, depth + 1, dialect)?;
        fields.push((key, value));
        has_comma = skip(rest, ',');
    }
    Some(RowValue::Object(JsonObject(fields)))
}

/// Removes `mark` from the start of `rest`, and returns whether it was there.
fn skip(rest: &mut &str, mark: char) -> bool {
    let after = rest.trim_start().strip_prefix(mark);
    *rest = after.unwrap_or(rest);
    after.is_some()
}

/// Parses a constant or a number.
fn parse_word(word: &str) -> Option<RowValue> {
    match word {
        "None" | "null" => Some(RowValue::Null),
        "True" | "true" => Some(RowValue::Bool(true)),
        "False" | "false" => Some(RowValue::Bool(false)),
        _ => json_number(word).map(|number| RowValue::Number(number.into())),
    }
}

/// Rewrites a Python number as JSON writes it.
fn json_number(word: &str) -> Option<String> {
    if word.split('_').any(str::is_empty) {
        return None;
    }
    let digits = word.replace('_', "");

    if let Ok(integer) = digits.parse::<i128>() {
        // Python has no integers with leading zeros.
        let canonical = integer.to_string();
        return (canonical == digits.trim_start_matches('+')).then_some(canonical);
    }

    let magnitude = digits.trim_prefix('-');
    let is_big_integer = digits.len() > 2 && magnitude.bytes().all(|byte| byte.is_ascii_digit());
    if is_big_integer {
        return Some(digits);
    }

    let float = serde_json::Number::from_f64(digits.parse().ok()?)?;
    Some(float.to_string())
}

/// Reads a string up to its closing quote, decoding the escapes that `repr` writes.
fn text(letters: &mut std::str::Chars<'_>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        match letters.next()? {
            letter if letter == quote => return Some(text),
            '\\' => text.push(escaped(letters)?),
            letter => text.push(letter),
        }
    }
}

/// Parses an escape sequence whose backslash has already been consumed.
fn escaped(letters: &mut std::str::Chars<'_>) -> Option<char> {
    let digits = match letters.next()? {
        'n' => return Some('\n'),
        'r' => return Some('\r'),
        't' => return Some('\t'),
        letter @ ('\\' | '\'' | '"') => return Some(letter),
        'x' => 2,
        'u' => 4,
        'U' => 8,
        _ => return None,
    };

    let mut code = 0;
    for _ in 0..digits {
        code = code * 16 + letters.next()?.to_digit(16)?;
    }
    Some(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_literal_survives_a_round_trip() {
        let text = "a \"b\" \\ é \u{1f600}\n\t\0'";
        let list = format!("[{}]", literal(text));
        assert_eq!(texts(&list), Some(vec![text.to_owned()]));
        assert!(list.is_ascii() && !list.contains('\n'));
    }

    #[test]
    fn numpy_arrays_are_read_unless_they_lost_something() {
        for (cell, json) in [
            ("['a' \"b'\"\n 'c']", Some(r#"["a","b'","c"]"#)),
            (
                "{'a': array(['1', '2'],\n dtype=object)}",
                Some(r#"{"a":["1","2"]}"#),
            ),
            (
                "[array([ 1, -2]) list([0.5, inf])]",
                Some("[[1,-2],[0.5,Infinity]]"),
            ),
            ("['a' ... 'z']", None),
            ("[0.33333333 1.        ]", None),
            ("[array([0.33333333])]", None),
            ("['a', 'b' 'c']", None),
            ("['a''b']", None),
        ] {
            assert_eq!(
                parse_cell(cell).map(|value| value.to_json()).as_deref(),
                json,
                "{cell}"
            );
        }
    }

    #[test]
    fn values_are_formatted_as_python() {
        let json = r#"[null, true, false, -1.50, NaN, "é\n", {"a": []}]"#;
        let parsed = crate::parse::parse(json).map(|parsed| value(&parsed));
        let expected = r#"[None, True, False, -1.50, float("NaN"), "\U000000e9\n", {"a": []}]"#;
        assert_eq!(parsed.as_deref(), Ok(expected));
    }

    #[test]
    fn list_literals_are_parsed_as_in_python() {
        let read = |literal| texts(literal).map(|texts| texts.join("|"));
        assert_eq!(read("[]").as_deref(), Some(""));
        assert_eq!(
            read(r#"['assert f("a") == 1', "it's\n", '\x41\u00e9\'\\']"#).as_deref(),
            Some("assert f(\"a\") == 1|it's\n|Aé'\\")
        );
        assert_eq!(read("['a',]").as_deref(), Some("a"));
        for other in [
            "",
            "[1]",
            "['a' 'b']",
            "['a",
            "['a]",
            "('a',)",
            r"['\q']",
            r"['\x4']",
        ] {
            assert_eq!(read(other), None, "{other}");
        }
    }
}
