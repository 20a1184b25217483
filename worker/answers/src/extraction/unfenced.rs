//! Finds code in unfenced text. Code starts at a statement and ends before the first line that is certainly prose.

use super::blocks::visible;
use super::syntax::ExtractionSyntax;
use crate::fence::MARKS_MIN;

/// Returns the code snippets in `text`, in order.
pub(super) fn pieces(text: &str, syntax: ExtractionSyntax) -> Vec<String> {
    let lines = lines(text, syntax);
    let shown: Vec<&str> = lines.iter().map(|line| line.1.as_ref()).collect();
    let mut pieces = Vec::new();
    let mut at = 0;
    while at < lines.len() {
        if !syntax.starts_code(&shown[at..]) {
            at += 1;
            continue;
        }
        let before = shown[..at].iter().rev();
        let comments = before.take_while(|line| syntax.is_comment(line)).count();
        let end = at + length(&shown[at..], syntax);
        pieces.push(joined(&lines[at - comments..end]));
        at = end;
    }
    pieces
}

/// Returns the part of `code` before the first line of prose.
pub(super) fn until_prose(code: &str, syntax: ExtractionSyntax) -> String {
    let lines = lines(code, syntax);
    let shown: Vec<&str> = lines.iter().map(|line| line.1.as_ref()).collect();
    joined(&lines[..length(&shown, syntax)])
}

/// Whether `text` contains at least one statement of code.
pub(super) fn has_code(text: &str, syntax: ExtractionSyntax) -> bool {
    lines(text, syntax)
        .iter()
        .any(|(_, shown)| syntax.is_statement(shown))
}

/// Returns the first snippet that could be a function body. Its first line may lack indentation.
pub(super) fn body(text: &str, syntax: ExtractionSyntax) -> Option<String> {
    let lines = lines(text, syntax);
    let first = lines.iter().position(|(_, shown)| syntax.is_statement(shown))?;
    let shown: Vec<&str> = lines[first..].iter().map(|line| line.1.as_ref()).collect();
    Some(joined(&lines[first..first + length(&shown, syntax)]))
}

/// Returns two versions of each line: one without any trailing fence, and one that also omits invisible characters.
fn lines(text: &str, syntax: ExtractionSyntax) -> Vec<(&str, std::borrow::Cow<'_, str>)> {
    let lines = text
        .split('\n')
        .map(|line| syntax.before_fence(line, MARKS_MIN).unwrap_or(line));
    lines.map(|line| (line, visible(line))).collect()
}

/// Returns the number of lines at the start of `lines` that are code.
fn length(lines: &[&str], syntax: ExtractionSyntax) -> usize {
    let mut lexer = syntax.lexer();
    let ends = |at: &usize| {
        let begins = !lexer.is_open() && !lines[*at].starts_with(char::is_whitespace);
        let shown = lexer.read(lines[*at]);
        begins && syntax.is_prose(&shown, &lines[at + 1..])
    };
    (0..lines.len()).find(ends).map_or(lines.len(), |end| end.max(1))
}

fn joined(lines: &[(&str, std::borrow::Cow<'_, str>)]) -> String {
    lines.iter().map(|(line, _)| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::Language;

    use super::*;

    fn python() -> ExtractionSyntax {
        ExtractionSyntax::of(Language::Python3.definition())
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
