//! Orders names by the numbers in them, and shortens them to one line.

use std::path::Path;

use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

/// The maximum length of a number in a model's name. Longer ones are text.
const NUMBER_CHARS_MAX: usize = 15;

/// A number in a name, or the text between numbers.
pub(crate) struct NamePart<'n> {
    pub(crate) text: &'n str,
    pub(crate) number: Option<f64>,
}

/// Returns a key that sorts `step-500` before `step-1000`.
pub(super) fn natural_order(name: &str) -> String {
    let padded = |part: NamePart<'_>| match part.number {
        Some(number) => format!("{number:030.10}"),
        None => part.text.to_owned(),
    };
    parts(name).into_iter().map(padded).collect()
}

/// Splits a name into texts and numbers, such as `500` or `1.5`. Each number has its value.
pub(crate) fn parts(name: &str) -> Vec<NamePart<'_>> {
    let is_digit = |at: usize| name.as_bytes().get(at).is_some_and(u8::is_ascii_digit);
    let is_decimal_point =
        |at: usize| name.as_bytes()[at] == b'.' && at > 0 && is_digit(at - 1) && is_digit(at + 1);
    let is_in_number = |at: usize| is_digit(at) || is_decimal_point(at);

    let mut parts = Vec::new();
    let mut start = 0;
    for end in 1..=name.len() {
        if end == name.len() || is_in_number(end) != is_in_number(start) {
            let text = &name[start..end];
            let is_number = is_digit(start) && text.len() <= NUMBER_CHARS_MAX;
            let number = if is_number { text.parse().ok() } else { None };
            parts.push(NamePart { text, number });
            start = end;
        }
    }
    parts
}

/// Shortens a model's name that is a path to the fewest last parts that tell it from `all` others.
pub(crate) fn without_directories(name: &str, all: &[&str]) -> String {
    let starts = name
        .trim_end_matches('/')
        .rmatch_indices('/')
        .map(|(slash, _)| slash + 1);
    let is_distinct = |end: &&str| {
        all.iter()
            .all(|other| *other == name || !Path::new(other).ends_with(end))
    };

    let mut ends = starts.map(|start| &name[start..]);
    ends.find(is_distinct).unwrap_or(name).to_owned()
}

pub(crate) fn line(text: &str) -> String {
    one_line(text, NAME_CHARS_MAX)
}
