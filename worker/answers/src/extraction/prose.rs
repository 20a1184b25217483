//! Uses a line's appearance to distinguish prose from code, in languages whose grammar this crate does not know.
//! Ambiguous lines count as code.

use roundhouse_proto::language::is_word;

use super::syntax::ExtractionSyntax;
use crate::python::line::is_list_item;
use crate::python::{first_word, is_listed};

/// Line prefixes that indicate Markdown, or the closing tags that some models put after their code.
const MARKUP: [&str; 7] = ["**", "##", "---", "===", "> ", "[/", "</"];
/// Keywords that are often capitalized in languages such as Pascal and Basic.
const KEYWORDS: &str = "Begin, Const, Dim, End, Sub, Var";
/// Characters that typically end a line of code.
const CODE_ENDS: [char; 7] = [';', '{', '}', '(', '[', ',', '\\'];
/// Characters that typically end a sentence or heading.
const SENTENCE_ENDS: [char; 4] = ['.', '!', '?', ':'];
/// The minimum number of consecutive plain words that makes a line a sentence, provided that the line starts with a
/// capital letter or ends with punctuation.
const SENTENCE_WORDS_MIN: usize = 3;
/// A line that starts with at least this many plain words is a sentence, even if it ends like code.
const LEADING_WORDS_MIN: usize = 4;

/// Whether an unindented line is certainly prose. `masked` is the line with strings and comments masked, and `next` is
/// the next non-blank line.
pub(super) fn is_prose(masked: &str, next: &str, syntax: ExtractionSyntax) -> bool {
    let line = masked.trim();
    if line.is_empty() {
        return false;
    }
    if is_markup(line) {
        return true;
    }

    let rest = line.trim_start_matches(|sign: char| sign.is_alphabetic() || sign == ' ');
    let leading_words = line[..line.len() - rest.len()].split_whitespace().count();
    let has_capital = begins_with_capital(line) && !syntax.is_first_line(line);
    let is_label = rest == ":" || rest.starts_with(": ");
    if has_capital && (leading_words >= LEADING_WORDS_MIN || is_label) {
        return true;
    }
    if line.ends_with(CODE_ENDS) || next.trim_start().starts_with('{') {
        return false;
    }

    let opens_block = line.ends_with(':') && next.starts_with([' ', '\t']);
    let has_end = line.ends_with(SENTENCE_ENDS) && !opens_block;
    let has_words = words_in_a_row(line) >= SENTENCE_WORDS_MIN;
    // In some languages, the lexer treats an apostrophe as the start of a string.
    let continues = rest.is_empty() || rest.starts_with(['\'', '"', '`', ',']);
    if has_capital {
        has_end || has_words || leading_words > 1 || continues
    } else {
        has_end && has_words
    }
}

/// Whether a line looks like code because it is a directive or an annotation, ends a statement, or opens a block.
/// `masked` is the line with strings and comments masked.
pub(super) fn has_signs_of_code(masked: &str, next: &str) -> bool {
    let line = masked.trim_end();
    let is_directive = line
        .strip_prefix(['#', '@'])
        .is_some_and(|rest| rest.starts_with(|sign| is_word(sign) || sign == '['));
    let has_brackets = line.contains(['(', '<']) && (line.ends_with('}') || next.starts_with('{'));
    is_directive || has_brackets || line.ends_with([';', '{']) || line.starts_with("<?")
}

fn is_markup(line: &str) -> bool {
    let is_foreign = |sign: char| !sign.is_ascii() && !is_word(sign);
    is_list_item(line)
        || MARKUP.iter().any(|mark| line.starts_with(mark))
        || line.strip_prefix("# ").is_some_and(begins_with_capital)
        || line.starts_with(is_foreign)
        || line.ends_with(is_foreign)
        || line
            .chars()
            .all(|sign| sign.is_ascii_digit() || sign == ' ' || sign == '`')
}

/// Whether the first word is capitalized like the start of a sentence, or is in a writing system that has no capitals.
/// All-caps words such as `BEGIN` count as keywords.
fn begins_with_capital(line: &str) -> bool {
    let word = first_word(line);
    let is_capitalised =
        word.starts_with(char::is_uppercase) && (word.len() == 1 || word.contains(char::is_lowercase));
    is_capitalised && !is_listed(KEYWORDS, word) || !word.is_ascii()
}

/// Returns the length of the longest run of words separated only by spaces and punctuation.
fn words_in_a_row(line: &str) -> usize {
    let is_plain = |word: &&str| {
        let word = word.trim_end_matches(SENTENCE_ENDS).trim_end_matches(',');
        !word.is_empty() && word.chars().all(char::is_alphabetic)
    };
    let words: Vec<&str> = line.split_whitespace().collect();
    words
        .split(|word| !is_plain(word))
        .map(<[_]>::len)
        .max()
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::Language;

    use super::*;

    fn is_prose_in(language: Language, text: &str) -> bool {
        let syntax = ExtractionSyntax::new(
            language.definition(),
            roundhouse_proto::ExtractionVersion::CURRENT,
        );
        let (line, next) = text.split_once('\n').unwrap_or((text, ""));
        is_prose(&syntax.lexer().read(line), next, syntax)
    }

    #[test]
    fn code_is_not_classified_as_prose() {
        for text in [
            "#include <bits/stdc++.h>",
            "# define N 5",
            "template <typename T>",
            "static inline unsigned long long",
            "T gcd(T a, T b)\n{",
            "Node make(int a,",
            "Node nodes[N]; // One for each vertex.",
            "ListNode* head = nullptr;",
            "Foo::Foo() : a(1) {}",
            "public static final class Main",
            "@SuppressWarnings(\"all\")",
            "N = 5",
            "Array.from(a).forEach(f)",
            "console.log('It is done.')",
            "import qualified Data.Map as M",
            "for item in items:\n  echo item",
            "BEGIN",
            "Begin",
            "End.",
            "/* This is a sentence. */",
        ] {
            for language in [Language::Cpp, Language::JavaScript] {
                assert!(!is_prose_in(language, text), "{language}: {text}");
            }
        }
    }

    #[test]
    fn prose_is_detected_by_shape() {
        for line in [
            "This program reads two integers and prints their sum.",
            "The program ends with return 0;",
            "It's short",
            "Done.",
            "Output",
            "Time complexity: O(n)",
            "O(n) time is enough",
            "Error code: 400 - {'error': {'message': 'none (yet)'}}",
            "`main` reads the input and prints the sum.",
            "use a loop for this:",
            "# Explanation",
            "### how it works",
            "**Note**",
            "1. Read",
            "- `x = 1;`",
            "---",
            "</answer>",
            "2 3",
            "那是答案。",
            "说明",
            "✅ done",
        ] {
            for language in [Language::Cpp, Language::Rust, Language::JavaScript] {
                assert!(is_prose_in(language, line), "{language}: {line}");
            }
        }
    }
}
