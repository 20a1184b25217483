//! Splits an answer into its fenced blocks and the text outside them.
//!
//! The parser is more lenient than Markdown, because overlooking a block means losing the answer. The closing fence may
//! directly follow the last line of code, may be followed by prose on the same line, or may be missing. A fence inside
//! one of the program's strings is ordinary text.

use super::syntax::ExtractionSyntax;
use crate::fence::{dedent, leading_marks};
use crate::python::is_listed;

/// Fence tags that mark plain text rather than a program.
const TEXT: &str = "\
    console, csv, input, log, markdown, md, none, output, plain, plaintext, pycon, shell, text, txt";
/// Tags of well-known languages.
const LANGUAGES: &str = "\
    asm, bash, bat, c, c#, c++, cpp, cs, csharp, css, diff, dockerfile, go, haskell, html, java, \
    javascript, js, json, kotlin, latex, lua, perl, php, powershell, py, python, r, ruby, rust, scala, sh, \
    sql, swift, typescript, xml";

/// The kind of a block, as determined by its fence tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BlockKind {
    /// The requested language.
    Own,
    /// No tag, or an unknown one such as a file name.
    Unnamed,
    /// Text, such as sample output.
    Text,
    /// Another language.
    Other,
}

/// A fenced block that is not blank.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClassifiedBlock {
    pub(super) kind: BlockKind,
    pub(super) code: String,
    pub(super) is_closed: bool,
}

/// The parts of an answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AnswerParts {
    pub(super) blocks: Vec<ClassifiedBlock>,
    /// The lines outside all blocks, with an empty line in place of each block.
    pub(super) outside: String,
}

impl AnswerParts {
    /// Drops everything that a truncation may have damaged.
    pub(super) fn keep_closed_blocks(&mut self) {
        self.blocks.retain(|block| block.is_closed);
        self.outside.clear();
    }
}

/// The line that opens a block.
#[derive(Clone, Copy, Debug)]
struct ClassifiedFence {
    mark: char,
    marks: usize,
    /// The number of characters before the fence. The block's lines may be indented by the same amount.
    indent: usize,
    kind: BlockKind,
}

/// The role of a line inside a block.
enum BlockLine<'a> {
    Code,
    /// The line closes the block. It may have code before the closing fence.
    Closing(&'a str),
    /// The line opens the next block, because the current block's closing fence is missing.
    Opening,
}

/// Splits an answer into blocks and the surrounding text.
pub(super) fn read(answer: &str, syntax: ExtractionSyntax) -> AnswerParts {
    let (parts, ends_in_string) = read_with(answer, syntax, StringHandling::HoldFences);
    if ends_in_string {
        // The string was never closed, or was not really a string. Retry without tracking strings.
        return read_with(answer, syntax, StringHandling::Ignored).0;
    }
    parts
}

/// How to treat a fence inside a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StringHandling {
    HoldFences,
    Ignored,
}

/// Splits an answer into parts. Also returns whether the answer ends inside a string in an unclosed block.
fn read_with(answer: &str, syntax: ExtractionSyntax, strings: StringHandling) -> (AnswerParts, bool) {
    let mut parts = AnswerParts::default();
    let mut current: Option<(ClassifiedFence, String)> = None;
    let mut lexer = syntax.lexer();

    for line in answer.split('\n') {
        let visible_line = visible(line);
        if let Some((fence, code)) = &mut current {
            let is_text = strings == StringHandling::HoldFences
                && fence.kind <= BlockKind::Unnamed
                && lexer.holds_fences();
            let role = if is_text {
                BlockLine::Code
            } else {
                fence.read(&visible_line, syntax)
            };
            match role {
                BlockLine::Code => {
                    let line = fence.dedent(line);
                    lexer.read(line);
                    code.push_str(line);
                    code.push('\n');
                    continue;
                }
                BlockLine::Closing(last) => {
                    code.push_str(fence.dedent(last));
                    parts.end(&mut current, true);
                    continue;
                }
                BlockLine::Opening => parts.end(&mut current, true),
            }
        }

        match ClassifiedFence::opened_by(&visible_line, syntax) {
            Some((fence, first)) => {
                lexer = syntax.lexer();
                lexer.read(first);
                let end = if first.is_empty() { "" } else { "\n" };
                current = Some((fence, format!("{first}{end}")));
            }
            None => {
                parts.outside.push_str(line);
                parts.outside.push('\n');
            }
        }
    }

    let ends_in_string = current.is_some() && lexer.holds_fences();
    parts.end(&mut current, false);
    (parts, ends_in_string)
}

impl AnswerParts {
    fn end(&mut self, current: &mut Option<(ClassifiedFence, String)>, is_closed: bool) {
        let Some((ClassifiedFence { kind, .. }, code)) = current.take() else {
            return;
        };
        self.outside.push('\n');
        if !code.trim().is_empty() {
            self.blocks.push(ClassifiedBlock {
                kind,
                code,
                is_closed,
            });
        }
    }
}

impl ClassifiedFence {
    /// Returns the fence that `line` opens, if any, and the code that follows it on the same line.
    fn opened_by(line: &str, syntax: ExtractionSyntax) -> Option<(Self, &str)> {
        let (margin, text) = split_before_fence(line, syntax)?;

        let (mark, marks) = leading_marks(text)?;
        let info = &text[marks..];
        if info.contains('`') {
            return None;
        }

        let info = info.trim();
        let begins_code = |text: &str| syntax.is_first_line(text) && syntax.starts_code(&[text]);
        let (kind, code) = if begins_code(info) {
            (BlockKind::Unnamed, info)
        } else if let Some((tag, rest)) = info.split_once(char::is_whitespace)
            && begins_code(rest.trim())
        {
            (kind_of(tag, syntax), rest.trim())
        } else {
            (kind_of(info, syntax), "")
        };

        let fence = Self {
            mark,
            marks,
            indent: margin.chars().count(),
            kind,
        };
        Some((fence, code))
    }

    fn read<'a>(&self, line: &'a str, syntax: ExtractionSyntax) -> BlockLine<'a> {
        let text = line.trim_start_matches(is_margin).trim_end();
        if let Some((mark, marks)) = leading_marks(text)
            && mark == self.mark
            && marks >= self.marks
        {
            let info = text[marks..].trim();
            let is_tag = !info.contains(mark) && (!info.contains(' ') || info.contains(['=', '{']));
            let is_opening = is_tag && matches!(kind_of(info, syntax), BlockKind::Own | BlockKind::Other);
            return if is_opening {
                BlockLine::Opening
            } else {
                BlockLine::Closing("")
            };
        }

        let may_close = self.mark == '`' && !syntax.is_comment(text);
        match syntax.before_fence(line, self.marks) {
            Some(code) if may_close => BlockLine::Closing(code),
            _ => BlockLine::Code,
        }
    }

    /// Strips the fence's indentation from a line of the block.
    fn dedent<'a>(&self, line: &'a str) -> &'a str {
        dedent(line, self.indent, is_margin)
    }
}

/// Splits a line that may open a block into the margin that indents the fence, and the text from the fence onwards.
fn split_before_fence(line: &str, syntax: ExtractionSyntax) -> Option<(&str, &str)> {
    let text = line.trim_start_matches(is_margin);
    if leading_marks(text).is_some() {
        return Some(line.split_at(line.len() - text.len()));
    }

    // The fence may follow a list item's number, or prose such as "Here it is:".
    let (before, text) = line.split_at(line.find("```")?);
    if before.contains('`') {
        return None;
    }

    let is_end_of_code = line.trim_start().starts_with(['}', ')', ']']) || line.starts_with("end`");
    let is_item = before.trim().len() <= 3 && !is_end_of_code;
    if is_item {
        return Some((before, text));
    }

    let info = text.trim_start_matches('`').trim();
    let is_named = kind_of(info, syntax) == BlockKind::Own && info.len() <= 20;
    is_named.then_some(("", text))
}

/// Whether a character can indent a fence, which may be inside a Markdown quotation.
fn is_margin(sign: char) -> bool {
    sign.is_whitespace() || sign == '>'
}

/// Classifies a fence's info string, such as `python3.11`, `c++14`, `{.java .numberLines}` or `py:main.py`.
fn kind_of(info: &str, syntax: ExtractionSyntax) -> BlockKind {
    let info = info.to_lowercase();
    let info = info.trim_start_matches(|sign: char| !sign.is_alphanumeric());
    let info = ["language-", "lang-", "language=", "lang="]
        .iter()
        .find_map(|prefix| info.strip_prefix(prefix))
        .unwrap_or(info);

    let name = name_of(info);
    if !name.is_empty() && syntax.tags().any(|tag| name_of(tag) == name) {
        BlockKind::Own
    } else if is_listed(LANGUAGES, name) {
        BlockKind::Other
    } else if is_listed(TEXT, name) {
        BlockKind::Text
    } else {
        BlockKind::Unnamed
    }
}

/// Returns the language name in a tag, without any suffix such as a version.
fn name_of(tag: &str) -> &str {
    let end = tag.find(|sign: char| !sign.is_ascii_alphabetic() && sign != '+' && sign != '#');
    &tag[..end.unwrap_or(tag.len())]
}

/// Removes zero-width characters from a line.
pub(super) fn visible(line: &str) -> std::borrow::Cow<'_, str> {
    if line.contains(super::is_zero_width) {
        line.replace(super::is_zero_width, "").into()
    } else {
        line.into()
    }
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

    fn blocks(answer: &str) -> Vec<(BlockKind, String, bool)> {
        let blocks = read(answer, python()).blocks.into_iter();
        blocks
            .map(|block| (block.kind, block.code, block.is_closed))
            .collect()
    }

    #[test]
    fn language_tag_variants_are_recognized() {
        for tag in [
            "python",
            "Python",
            " python",
            "PY",
            "py3",
            "python3.11",
            "{python}",
            "{.python}",
            "{.python .numberLines}",
            "python:main.py",
            "pypy3",
            "python title=\"main.py\"",
            "python,linenos",
            "language-python",
            "python {1,3}",
        ] {
            for mark in ["```", "~~~", "`````"] {
                let reply = format!("{mark}{tag}\nx\n{mark}");
                assert_eq!(
                    blocks(&reply),
                    [(BlockKind::Own, "x\n".to_owned(), true)],
                    "{reply}"
                );
            }
        }
        for (tag, kind) in [
            ("", BlockKind::Unnamed),
            ("main.py", BlockKind::Unnamed),
            ("solution", BlockKind::Unnamed),
            ("text", BlockKind::Text),
            ("c++", BlockKind::Other),
            ("JSON", BlockKind::Other),
        ] {
            assert_eq!(kind_of(tag, python()), kind, "{tag}");
        }
    }

    #[test]
    fn irregular_fences_still_delimit_blocks() {
        let python = |code: &str, is_closed| (BlockKind::Own, code.to_owned(), is_closed);
        assert_eq!(blocks("```python\na\nb```"), [python("a\nb", true)]);
        assert_eq!(blocks("```python\na\n``` It prints a."), [python("a\n", true)]);
        assert_eq!(
            blocks("```python\na\n```python\nb"),
            [python("a\n", true), python("b\n", false)]
        );
        assert_eq!(blocks("Here: ```python\na\n```"), [python("a\n", true)]);
        assert_eq!(
            blocks("```python import sys\na\n```"),
            [python("import sys\na\n", true)]
        );
    }

    #[test]
    fn indentation_of_fence_is_stripped_from_code() {
        for (reply, code) in [
            ("1. ```python\n   if a:\n       b\n   ```", "if a:\n    b\n"),
            ("   ```python\n   if a:\n       b\n   ```", "if a:\n    b\n"),
            ("> ```python\n> if a:\n>     b\n> ```", "if a:\n    b\n"),
            ("```python\n    a\n```", "    a\n"),
        ] {
            assert_eq!(
                blocks(reply),
                [(BlockKind::Own, code.to_owned(), true)],
                "{reply}"
            );
        }
    }

    #[test]
    fn fence_inside_a_string_is_ordinary_text() {
        let code = "def f():\n    \"\"\" As in\n    ```python\n    f()\n    ```\n    \"\"\"\n";
        assert_eq!(
            blocks(&format!("```python\n{code}```\nb")),
            [(BlockKind::Own, code.to_owned(), true)]
        );
        assert_eq!(
            blocks("```python\na '''\n```\nb"),
            [(BlockKind::Own, "a '''\n".to_owned(), true)]
        );
    }

    #[test]
    fn inline_code_is_not_a_block() {
        let parts = read("a ```x``` b\n```\n```\nc", python());
        assert_eq!(parts.blocks, []);
        assert_eq!(parts.outside, "a ```x``` b\n\nc\n");
    }
}
