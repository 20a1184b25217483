//! Lexical analysis of Python: comments, strings, names and the starts of statements. No parser is needed, because a
//! program that does not compile simply fails when it runs.

mod imports;
pub(crate) mod line;

use roundhouse_proto::language::{Lexer, is_word, tokens};

pub use self::imports::{is_import_statement, names_imported};

/// Replaces each character of every comment and string with a space.
///
/// f-strings are kept, because they can reference names.
pub fn without_text(program: &str) -> String {
    Lexer::python().mask(program, |before| (!is_formatted(before)).then_some(' '))
}

/// Replaces each character of every comment with a space.
pub fn without_comments(program: &str) -> String {
    Lexer::python().mask(program, |_| None)
}

/// Whether the string that starts after `before` has an `f` in its prefix.
fn is_formatted(before: &str) -> bool {
    let prefix = || before.chars().rev().take_while(|letter| letter.is_alphanumeric());
    prefix().count() <= 2 && prefix().any(|letter| matches!(letter, 'f' | 'F'))
}

/// Returns the word with which `text` starts. It is empty if `text` starts with another character.
pub(crate) fn first_word(text: &str) -> &str {
    text.split(|letter| !is_word(letter)).next().unwrap_or("")
}

/// Returns the word with which `text` ends. It is empty if `text` ends with another character.
pub(crate) fn last_word(text: &str) -> &str {
    text.rsplit(|letter| !is_word(letter)).next().unwrap_or("")
}

/// Returns the offsets at which `name` occurs as a whole word.
pub(crate) fn places_of<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = usize> {
    let places = text.match_indices(name).map(|(at, _)| at);
    places.filter(move |at| {
        !name.is_empty() && !text[..*at].ends_with(is_word) && !text[at + name.len()..].starts_with(is_word)
    })
}

/// Counts the whole-word occurrences of `name`.
pub fn mentions(text: &str, name: &str) -> usize {
    places_of(text, name).count()
}

/// Counts the whole-word occurrences of `name` that are not attribute accesses.
pub fn uses(text: &str, name: &str) -> usize {
    places_of(text, name)
        .filter(|at| !text[..*at].ends_with('.'))
        .count()
}

/// Replaces whole-word occurrences of `from` with `to`, including inside strings.
pub fn with_name(code: &str, from: &str, to: &str) -> String {
    let mut written = String::with_capacity(code.len());
    let mut end = 0;
    for at in places_of(code, from) {
        written.push_str(&code[end..at]);
        written.push_str(to);
        end = at + from.len();
    }
    written + &code[end..]
}

/// Whether `text` is an item in `list`, which is comma-separated, as in `a, b, c`.
pub fn is_listed(list: &str, text: &str) -> bool {
    list.split(", ").any(|item| item == text)
}

/// Whether `word` is an identifier.
pub(crate) fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_alphabetic() || first == '_') && word.chars().all(is_word)
}

/// Returns every name that the code uses, excluding attributes and keyword argument names.
pub fn names_used(code: &str) -> Vec<String> {
    let masked = without_text(code);
    let quoted = Lexer::python().mask(code, |before| (!is_formatted(before)).then_some('"'));

    let mut names = Vec::new();
    let mut before = "";
    for (token, after) in tokens(&masked, is_word) {
        let mut following = after.chars().filter(|letter| !letter.is_whitespace());
        let is_argument = following.next() == Some('=') && following.next() != Some('=');
        let is_prefix = quoted[masked.len() - after.len()..].starts_with(['"', '\'']);
        if is_name(token) && before != "." && !is_argument && !is_prefix {
            names.push(token.to_owned());
        }
        before = token;
    }
    names
}

/// Whether the first of `lines` starts a Python statement rather than a prose sentence.
pub(crate) fn starts_statement(lines: &[&str]) -> bool {
    let Some((line, rest)) = lines.split_first() else {
        return false;
    };
    let line = line.trim_end();
    if line.starts_with(char::is_whitespace) {
        return false;
    }

    let (first, others) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let others = others.trim();
    let block_follows = || line.ends_with(':') && next_line(rest).starts_with([' ', '\t']);

    match first {
        "import" => others.split(',').all(is_import),
        "from" => others
            .split_once(" import ")
            .is_some_and(|(module, _)| is_dotted(module.trim())),
        "def" | "class" | "async" => others.contains(':') && others.contains(is_word),
        "if" | "for" | "while" | "with" => block_follows(),
        "try:" => block_follows(),
        _ if line.starts_with('@') => is_dotted(line[1..].split('(').next().unwrap_or("")),
        _ if line.starts_with("\"\"\"") || line.starts_with("'''") => true,
        _ => is_assignment(line) || is_call(line),
    }
}

/// Like [`starts_statement`], but ignores a comment and any further statements on the first line. The header of a
/// definition may continue on the next line.
pub(crate) fn starts_any_statement(lines: &[&str]) -> bool {
    let Some((line, rest)) = lines.split_first() else {
        return false;
    };
    let masked = Lexer::python().read(line);
    let first = masked.split(';').next().unwrap_or("");
    let next = next_line(rest);

    let is_open_header = is_listed("async, class, def", first_word(first))
        && first.matches('(').count() > first.matches(')').count();
    let is_text = first.starts_with('"');
    is_open_header || imports::begins_import(first) || (!is_text && starts_statement(&[first, next]))
}

/// Whether the first of `lines` can begin a program that has no prose around it. A label such as `(Python)` or
/// `with recursion:` cannot, and neither can an example.
pub(crate) fn may_begin_program(lines: &[&str]) -> bool {
    let Some((line, rest)) = lines.split_first() else {
        return false;
    };
    let mut lexer = Lexer::python();
    let masked = lexer.read(line);
    let word = first_word(&masked);

    let has_body = masked
        .rsplit_once(':')
        .is_some_and(|(_, body)| !body.trim().is_empty() || next_line(rest).starts_with([' ', '\t']));
    let is_compound = is_listed("for, if, try, while, with", word) && (has_body || lexer.is_open());
    let opens_string = lexer.is_in_text() && is_listed("r, u", word);
    let opens_call = lexer.is_open() && masked.split_once('(').is_some_and(|(name, _)| is_dotted(name));
    let compact = masked.replace(' ', "");
    let unpacks = compact.contains(",=") || (compact.starts_with('[') && compact.contains("]="));
    let prints = masked.trim_start_matches('[').starts_with("print");

    is_compound || opens_string || opens_call || unpacks || (prints && masked.contains('('))
}

/// Returns the first of the `following` lines that is not blank, or an empty line.
pub(crate) fn next_line<'a>(following: &[&'a str]) -> &'a str {
    let mut lines = following.iter().copied();
    lines.find(|line| !line.trim().is_empty()).unwrap_or("")
}

fn is_dotted(module: &str) -> bool {
    !module.is_empty() && module.trim_start_matches('.').split('.').all(is_name)
}

fn is_import(item: &str) -> bool {
    let mut words = item.split_whitespace();
    let module = words.next().is_some_and(is_dotted);
    let alias = match (words.next(), words.next()) {
        (None, _) => true,
        (Some("as"), Some(name)) => is_name(name),
        (Some(_), _) => false,
    };
    module && alias && words.next().is_none()
}

/// Whether a line is an assignment, such as `a = …`, `a, b = …`, `a[i] += …` or `a: int = …`.
fn is_assignment(line: &str) -> bool {
    let Some(equals) = line.find('=').filter(|at| *at > 0) else {
        return false;
    };
    if line[equals + 1..].starts_with('=') || line[equals + 1..].trim().is_empty() {
        return false;
    }

    let target = line[..equals]
        .trim_end()
        .trim_end_matches(['+', '-', '*', '/', '%', '|', '&', '^', '<', '>', ':']);
    let target = target.split(':').next().unwrap_or("");
    target.split(',').all(|part| {
        let part = part.trim().trim_start_matches(['*', '(']).trim_end_matches(')');
        let name = part.split('[').next().unwrap_or("");
        is_dotted(name.trim_end()) && (name.len() == part.len() || part.ends_with(']'))
    })
}

/// Whether a line is a call, such as `main()`, `sys.stdin.read()`, or an open `print(` at the end of the line.
fn is_call(line: &str) -> bool {
    line.split_once('(').is_some_and(|(name, rest)| {
        is_dotted(name)
            && (rest.is_empty() || rest.ends_with([')', '(', '[', '{', ',']) || rest.contains(") #"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanking_keeps_only_code_and_f_strings() {
        let program = "a = 'it\\'s # x'  # main\nb = \"\"\"m\n'\"q\"\"\"\nc = f'{math.pi}'\nd = 'open\ne";
        let blank = |n| " ".repeat(n);
        let masked = format!(
            "a = {}\nb = {}\n{}\nc = f'{{math.pi}}'\nd = {}\ne",
            blank(19),
            blank(4),
            blank(6),
            blank(5)
        );
        assert_eq!(without_text(program), masked);
        assert_eq!(without_comments("a = '#'  # é\nb"), "a = '#'     \nb");
    }

    #[test]
    fn names_are_counted_as_whole_words() {
        let text = "main remain main_ self.main xmain (main)";
        assert_eq!(uses(text, "main"), 2);
        assert_eq!(mentions(text, "main"), 3);
    }

    #[test]
    fn used_names_exclude_attributes_keyword_arguments_and_strings() {
        let code = "assert sorted(f(x.y, key=len), reverse = True) == [b'a', 0x1F, 1e5, f\"{z}\"]  # w";
        assert_eq!(
            names_used(code),
            ["assert", "sorted", "f", "x", "len", "True", "z"]
        );
    }

    #[test]
    fn only_whole_words_are_replaced() {
        assert_eq!(with_name("f(f1, of, ff, 'f')", "f", "g"), "g(f1, of, ff, 'g')");
        assert_eq!(with_name("f", "", "g"), "f");
    }

    #[test]
    fn statements_are_distinguished_from_prose() {
        for code in [
            "import sys",
            "import os.path as p, math",
            "from collections import deque",
            "t = int(input())",
            "a, b = map(int, input().split())",
            "grid[i][j] += 1",
            "x: int = 3",
            "print(sum(a))",
            "main()",
            "def f(x):",
            "class Node:",
            "@lru_cache(None)",
            "\"\"\"Solves it.\"\"\"",
        ] {
            assert!(starts_statement(&[code]), "{code}");
        }
        assert!(starts_statement(&["for _ in range(3):", "", "    pass"]));
        for prose in [
            "",
            "Request timed out.",
            "'gbk' codec can't encode character '\\u22c5' in position 1201",
            "Error code: 400 - {'error': {'message': 'no channels'}}",
            "import the module first",
            "from the statement we see that",
            "for example, take this:",
            "if n == 1:",
            "The answer (see above) is 3",
            "x == 3",
            "python",
            "    t = 3",
        ] {
            assert!(!starts_statement(&[prose, "next"]), "{prose}");
        }
    }
}
