//! Finds code in unfenced text. Code starts at a statement and ends before the first line that is certainly prose.

use std::borrow::Cow;

use super::blocks::visible;
use super::syntax::ExtractionSyntax;
use crate::fence::MARKS_MIN;

/// Returns the code snippets in `text`, in order.
pub(super) fn pieces(text: &str, syntax: ExtractionSyntax) -> Vec<String> {
    let lines = lines(text, syntax);
    let visible = visible_texts(&lines);

    let mut pieces = Vec::new();
    let mut at = 0;
    while at < lines.len() {
        if !syntax.starts_code(&visible[at..]) {
            at += 1;
            continue;
        }

        let comments = visible[..at]
            .iter()
            .rev()
            .take_while(|line| syntax.is_comment(line))
            .count();
        let end = at + length(&visible[at..], syntax);
        pieces.push(joined(&lines[at - comments..end]));
        at = end;
    }
    pieces
}

/// Returns all of `text` if it is a program without any prose, and [`pieces`] would skip its first statement.
pub(super) fn bare_program(text: &str, syntax: ExtractionSyntax) -> Option<String> {
    let lines = lines(text, syntax);
    let visible = visible_texts(&lines);
    let first = visible
        .iter()
        .position(|line| !line.trim().is_empty() && !syntax.is_comment(line))?;

    let code = &visible[first..];
    let is_bare =
        !syntax.starts_code(code) && syntax.may_begin_program(code) && length(code, syntax) == code.len();
    is_bare.then(|| joined(&lines))
}

/// Returns the part of `code` before the first line of prose.
pub(super) fn until_prose(code: &str, syntax: ExtractionSyntax) -> String {
    let lines = lines(code, syntax);
    let end = length(&visible_texts(&lines), syntax);
    joined(&lines[..end])
}

/// Whether `text` contains at least one statement of code.
pub(super) fn has_code(text: &str, syntax: ExtractionSyntax) -> bool {
    lines(text, syntax)
        .iter()
        .any(|line| syntax.is_statement(&line.visible))
}

/// Returns the first snippet that could be a function body. Its first line may lack indentation.
pub(super) fn body(text: &str, syntax: ExtractionSyntax) -> Option<String> {
    let lines = lines(text, syntax);
    let first = lines.iter().position(|line| syntax.is_statement(&line.visible))?;
    let end = first + length(&visible_texts(&lines[first..]), syntax);
    Some(joined(&lines[first..end]))
}

/// A line without any trailing fence.
struct UnfencedLine<'a> {
    text: &'a str,
    /// The text without its invisible characters.
    visible: Cow<'a, str>,
}

fn lines(text: &str, syntax: ExtractionSyntax) -> Vec<UnfencedLine<'_>> {
    text.split('\n')
        .map(|line| syntax.before_fence(line, MARKS_MIN).unwrap_or(line))
        .map(|text| UnfencedLine {
            text,
            visible: visible(text),
        })
        .collect()
}

fn visible_texts<'a>(lines: &'a [UnfencedLine<'_>]) -> Vec<&'a str> {
    lines.iter().map(|line| line.visible.as_ref()).collect()
}

/// Returns the number of lines at the start of `lines` that are code.
fn length(lines: &[&str], syntax: ExtractionSyntax) -> usize {
    let mut lexer = syntax.lexer();
    for (at, line) in lines.iter().enumerate() {
        let is_top_level = !lexer.is_open() && !line.starts_with(char::is_whitespace);
        let masked = lexer.read(line);
        if is_top_level && syntax.is_prose(&masked, &lines[at + 1..]) {
            return at.max(1);
        }
    }
    lines.len()
}

fn joined(lines: &[UnfencedLine<'_>]) -> String {
    lines.iter().map(|line| format!("{}\n", line.text)).collect()
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::Language;

    use super::*;

    fn python() -> ExtractionSyntax {
        ExtractionSyntax::new(
            Language::Python3.definition(),
            roundhouse_proto::ExtractionVersion::CURRENT,
        )
    }

    #[test]
    fn prose_separates_code_snippets() {
        let text = "Here it is:\n\n# read\nn = int(input())\nif n:\n    print('''a\nThat is text.\n''')\n\nIt prints a.\n\
                    For 3 that is:\n\nprint(3)```\n";
        let first = "# read\nn = int(input())\nif n:\n    print('''a\nThat is text.\n''')\n\n";
        assert_eq!(pieces(text, python()), [first, "print(3)\n\n"]);
        assert_eq!(pieces("Request timed out.", python()), Vec::<String>::new());
        assert_eq!(until_prose("x\n\nThat is all.\ny", python()), "x\n\n");
    }

    #[test]
    fn body_is_found_with_or_without_indentation() {
        assert_eq!(
            body("The body:\n    a = 1\n    return a\n\nIt works.", python()),
            Some("    a = 1\n    return a\n\n".to_owned())
        );
        assert_eq!(
            body("return [\n    1,\n]", python()),
            Some("return [\n    1,\n]\n".to_owned())
        );
        assert_eq!(body("I cannot help with that: it is (too) hard.", python()), None);
    }
}
