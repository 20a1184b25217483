//! Reads and writes Python literals. It parses the string lists that dataframe libraries write with `repr`, and formats
//! values as Python code.

use std::fmt::Write as _;

use crate::value::{JsonObject, RowValue, write_quoted};

/// Formats `value` as a one-line Python expression that equals what `json.loads` would return.
pub(crate) fn value(value: &RowValue) -> String {
    let all = |items: &mut dyn Iterator<Item = String>| items.collect::<Vec<_>>().join(", ");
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
        RowValue::List(items) => format!("[{}]", all(&mut items.iter().map(self::value))),
        RowValue::Object(JsonObject(fields)) => {
            let field =
                |(name, item): &(String, RowValue)| format!("{}: {}", literal(name), self::value(item));
            format!("{{{}}}", all(&mut fields.iter().map(field)))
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
    let inside = literal.trim().strip_prefix('[')?.strip_suffix(']')?;
    let mut letters = inside.chars();
    let mut texts = Vec::new();
    loop {
        match next_visible(&mut letters) {
            None => return Some(texts),
            Some(quote @ ('\'' | '"')) => texts.push(text(&mut letters, quote)?),
            Some(_) => return None,
        }
        match next_visible(&mut letters) {
            None => return Some(texts),
            Some(',') => {}
            Some(_) => return None,
        }
    }
}

fn next_visible(letters: &mut std::str::Chars<'_>) -> Option<char> {
    letters.find(|letter| !letter.is_whitespace())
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
    let code = (0..digits).try_fold(0, |code, _| Some(code * 16 + letters.next()?.to_digit(16)?))?;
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
