//! Uses Python's grammar to decide whether a line is certainly prose.

use roundhouse_proto::language::{is_word, tokens};

use super::{first_word, is_name};

/// Keywords that can be followed by an operand. This includes `print`, `exec`, `match`, `case` and `type`, which can
/// start a statement. `print` and `exec` are listed so that Python 2 programs are extracted and then fail when they
/// run.
const OPERATORS: &[&str] = &[
    "and", "as", "assert", "async", "await", "case", "class", "def", "del", "elif", "else", "except", "exec",
    "finally", "for", "from", "global", "if", "import", "in", "is", "lambda", "match", "nonlocal", "not",
    "or", "print", "raise", "return", "try", "type", "while", "with", "yield",
];
/// Keywords that start a block header, which is a line that ends with a colon.
const BLOCKS: &[&str] = &[
    "async", "case", "class", "def", "elif", "else", "except", "finally", "for", "if", "match", "try",
    "while", "with",
];
/// Bullet characters that start a list item in prose.
const BULLETS: [&str; 3] = ["-", "*", "+"];

/// The kind of the previous token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PreviousToken {
    Operand,
    Text,
    /// An operator, or the start of the line.
    Other,
}

/// Whether a line, as returned by [`Lexer::read`](roundhouse_proto::language::Lexer::read), is certainly prose rather
/// than the start of a statement.
///
/// The strongest indicator is two adjacent operands with no operator between them. That never happens in Python, but
/// happens in almost every sentence.
pub(crate) fn is_prose(masked: &str) -> bool {
    let line = masked.trim();
    if line.is_empty() {
        return false;
    }

    let first_word = first_word(line);
    let can_begin_code = |first: char| is_word(first) || "\"([{@*-+~.".contains(first);
    let before_dots = line.trim_end_matches('.');
    let is_sentence = before_dots.len() < line.len()
        && !before_dots.is_empty()
        && !before_dots.ends_with(|last: char| last.is_ascii_digit());
    let is_heading = line.ends_with(':') && !BLOCKS.contains(&first_word);

    is_list_item(line)
        || !line.starts_with(can_begin_code)
        || line.starts_with("**")
        || line.starts_with("[/")
        || has_foreign_sign(line)
        || is_sentence
        || is_heading
        || begins_like_a_sentence(line, first_word)
        || has_two_operands(line)
}

/// Whether a line starts with a bullet or a list number.
pub(crate) fn is_list_item(line: &str) -> bool {
    let item = line.split(char::is_whitespace).next().unwrap_or("");
    let number = item.trim_end_matches(['.', ')']);
    let is_numbered = number.len() < item.len()
        && item.len() < line.len()
        && number.chars().all(|sign| sign.is_ascii_digit());
    BULLETS.contains(&item) || is_numbered
}

/// Whether a line has characters that Python only allows in strings and comments.
fn has_foreign_sign(line: &str) -> bool {
    line.char_indices().any(|(at, sign)| match sign {
        '?' | '$' | '`' => true,
        '!' => !line[at + 1..].starts_with('='),
        other => !other.is_ascii() && !is_word(other) && !other.is_whitespace(),
    })
}

/// Whether a line starts like `Output`, `Complexity: O(n)` or `It is fast`. Such a line contains no assignment, and
/// starts with a capital letter or uses a writing system that has no capitals.
fn begins_like_a_sentence(line: &str, first_word: &str) -> bool {
    let rest = &line[first_word.len()..];
    let is_alone = rest.is_empty() && is_name(line);
    let is_label = rest.starts_with(':');
    let is_followed = rest.trim_start().starts_with(is_word) && rest.starts_with(char::is_whitespace);

    first_word.starts_with(|first: char| first.is_uppercase() || !first.is_ascii())
        && !matches!(first_word, "True" | "False" | "None")
        && !line.contains('=')
        && (is_alone || is_label || is_followed)
}

/// Whether a masked line has two operands with no operator between them.
pub(crate) fn has_two_operands(line: &str) -> bool {
    let mut before = PreviousToken::Other;
    for (token, after) in tokens(line, is_word) {
        let next = match token {
            "\"" => PreviousToken::Text,
            ")" | "]" | "}" => PreviousToken::Operand,
            _ if !token.starts_with(is_word) || OPERATORS.contains(&token) => PreviousToken::Other,
            // The word is a string's prefix.
            _ if after.starts_with('"') && token.len() <= 2 => PreviousToken::Text,
            _ => PreviousToken::Operand,
        };

        let is_operand = token.starts_with(is_word) && next == PreviousToken::Operand;
        if is_operand && before != PreviousToken::Other
            || next == PreviousToken::Text && before == PreviousToken::Operand
        {
            return true;
        }

        // An operator may follow a number without a space, as in `1if`.
        let is_operator = OPERATORS.contains(&token.trim_start_matches(|digit: char| digit.is_ascii_digit()));
        before = if is_operator { PreviousToken::Other } else { next };
    }
    false
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::language::Lexer;

    use super::*;

    fn is_prose_line(line: &str) -> bool {
        is_prose(&Lexer::python().read(line))
    }

    #[test]
    fn code_is_not_classified_as_prose() {
        for line in [
            "",
            "import os.path as p, math",
            "from a import b as c",
            "x = 1 if a else -2.5e3  # if so, then yes",
            "print(f'{a} and {b}' f\"!\" rb'', end='')",
            "print 'python 2'",
            "print x",
            "a, *b = [int(x) for x in input().split() if x not in 'a b']",
            "*a, b = c",
            "lambda x: not x is None",
            "if __name__ == '__main__':",
            "else:",
            "except ValueError as error:",
            "@lru_cache(None)",
            "\"\"\"A sentence. And one more!\"\"\"",
            "MOD: int = 10**9 + 7",
            "Node: Any = None",
            "(a != b) or exit()",
            "x = 1.",
            "...",
            "-1",
            "1.5.hex()",
            "print(1if x else 0or'a'if y else'b')",
            "名 = 1",
            "async def main():",
            "match value:",
            "N",
        ] {
            assert_eq!(is_prose_line(line), line == "N", "{line}");
        }
    }

    #[test]
    fn prose_is_detected_by_grammar() {
        for line in [
            "This program reads two integers and prints their sum.",
            "Explanation: the input is split at white space, and both numbers are added.",
            "Explanation:",
            "Complexity: O(n)",
            "Output",
            "It is fast",
            "Done.",
            "1. Read",
            "2) sums",
            "- sums",
            "* `x`",
            "**Note**",
            "</answer>",
            "[/PYTHON]",
            "O(n) time",
            "```",
            "1 2",
            "那是答案。",
            "说明",
            "that works!",
            "for example, take this",
            "if the input is empty, nothing",
        ] {
            assert!(is_prose_line(line), "{line}");
        }
    }
}
