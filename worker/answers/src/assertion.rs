//! Finds the value that a Python assertion expects, for the report of a round.

use crate::python;

/// Returns the expected value (the right-hand side) of a case that is a single `… == …` assertion.
pub fn expected_value(case: &str) -> Option<String> {
    let case = python::without_comments(case);
    let case = case.trim_end();
    let start = case.rfind("\nassert ").map_or(0, |at| at + 1);
    let text = case[start..].strip_prefix("assert ")?;

    let masked = python::without_text(text);
    let is_compound = ["and", "or", "not", "if"]
        .iter()
        .any(|word| python::mentions(&masked, word) > 0);
    if is_compound {
        return None;
    }

    let outside = outside_brackets(text, &masked);
    let value_start = outside.windows(2).find_map(|pair| match pair {
        [(offset, '='), (_, '=')] => Some(offset + 2),
        _ => None,
    })?;
    // The assertion's message follows a comma.
    let comma = outside.iter().find(|(_, letter)| *letter == ',');
    let value_end = comma.map_or(text.len(), |(offset, _)| *offset);

    let value = text.get(value_start..value_end)?.trim();
    (!value.is_empty()).then(|| value.to_owned())
}

/// Returns the characters of `masked` that are outside all brackets, with their byte offsets in `text`. `masked` is
/// `text` after [`python::without_text`].
fn outside_brackets(text: &str, masked: &str) -> Vec<(usize, char)> {
    let mut outside = Vec::new();
    let mut depth = 0;
    for ((offset, _), letter) in text.char_indices().zip(masked.chars()) {
        match letter {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            outside.push((offset, letter));
        }
    }
    outside
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expected_value_is_the_right_hand_side() {
        for (case, value) in [
            ("assert candidate(1) == 2\n", Some("2")),
            (
                "assert candidate({'a': 1 == 1}) == [1, (2, 3)]  # why\n",
                Some("[1, (2, 3)]"),
            ),
            ("assert candidate('==') == ',', \"message\"\n", Some("','")),
            (
                "root = Node(1)\nassert f(root) == (\n    1\n)\n",
                Some("(\n    1\n)"),
            ),
            ("assert candidate(1) == 2 or candidate(1) == 3\n", None),
            ("assert candidate(1)\n", None),
            ("assert abs(candidate(1) - 2) <= 1\n", None),
            ("def check(candidate):\n    assert candidate(1) == 2\n", None),
        ] {
            assert_eq!(expected_value(case).as_deref(), value, "{case}");
        }
    }
}
