//! The language-specific rules for extraction: fence tags, how code differs from prose, and what makes a complete
//! program.
//!
//! The rules come from the language's definition. Only Python needs a dedicated grammar, because its lines contain
//! little punctuation.

use roundhouse_proto::ExtractionVersion;
use roundhouse_proto::language::{LanguageSpec, Lexer};

use super::prose;
use crate::python::{self, next_line};

/// Keywords that can start a statement in a Python function body, in addition to those allowed at the top level.
const BODY: &str = "\
    assert, del, for, global, if, match, nonlocal, pass, raise, return, try:, while, with";
/// Line prefixes that indicate prose even though Python's grammar would accept them: a horizontal rule, and
/// contractions such as "It's". The contractions are listed in the form that they take after the lexer has masked
/// strings.
const PROSE_LIKE_PYTHON: [&str; 4] = ["---", "I\"", "It\"", "We\""];

/// The extraction rules for one language.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExtractionSyntax {
    pub(super) definition: &'static LanguageSpec,
    pub(super) version: ExtractionVersion,
    /// Whether the language is Python. User-defined languages with the tag `python` also count.
    pub(super) is_python: bool,
    /// Whether the tests, or a package's driver, provide the entry point.
    pub(super) is_joined: bool,
    /// Additional line prefixes that mark prose in Python.
    pub(super) prose_beginnings: &'static [&'static str],
}

impl ExtractionSyntax {
    pub(super) fn new(definition: &'static LanguageSpec, version: ExtractionVersion) -> Self {
        Self {
            definition,
            version,
            is_python: definition.tags.iter().any(|tag| tag == "python"),
            is_joined: false,
            prose_beginnings: &PROSE_LIKE_PYTHON,
        }
    }

    /// Returns the rules for code that needs no entry point of its own.
    pub(super) fn for_joined(definition: &'static LanguageSpec, version: ExtractionVersion) -> Self {
        Self {
            is_joined: true,
            ..Self::new(definition, version)
        }
    }

    pub(super) fn lexer(self) -> Lexer {
        if self.is_python {
            Lexer::python()
        } else {
            Lexer::new(self.definition)
        }
    }

    /// Returns the lowercase fence tags for this language.
    pub(super) fn tags(self) -> impl Iterator<Item = &'static str> {
        let LanguageSpec { tags, other_tags, .. } = self.definition;
        tags.iter().chain(other_tags).map(String::as_str)
    }

    /// Masks the contents of strings and comments in `code`, preserving line breaks. Strings with interpolated code are
    /// kept.
    pub(super) fn masked(self, code: &str) -> String {
        if self.is_python {
            return python::without_text(code);
        }

        let mut lexer = self.lexer();
        let mut masked = String::new();
        for line in code.lines() {
            let masked_line = lexer.read(line);
            let is_interpolated = line.contains("${");
            masked.push_str(if is_interpolated { line } else { &masked_line });
            masked.push('\n');
        }
        masked
    }

    /// Whether a line begins with a comment.
    pub(super) fn is_comment(self, line: &str) -> bool {
        let mark = &self.definition.comment;
        !mark.is_empty() && line.starts_with(mark)
    }

    /// Whether a line looks like the first line of a program.
    pub(super) fn is_first_line(self, line: &str) -> bool {
        starts_with_any(line, &self.definition.first_lines)
    }

    /// Whether a statement belongs at the top of a file.
    pub(super) fn is_import(self, statement: &str) -> bool {
        starts_with_any(statement, &self.definition.imports)
    }

    /// Whether a line is certainly prose. `masked` is the line with strings and comments masked, and `following` holds
    /// the lines after it.
    pub(super) fn is_prose(self, masked: &str, following: &[&str]) -> bool {
        if self.is_python {
            python::line::is_prose(masked)
                || self
                    .prose_beginnings
                    .iter()
                    .any(|start| masked.starts_with(start))
        } else {
            prose::is_prose(masked, next_line(following), self)
        }
    }

    /// Whether the first of `lines` is unindented and starts a statement or a block comment.
    pub(super) fn starts_code(self, lines: &[&str]) -> bool {
        let Some((line, following)) = lines.split_first() else {
            return false;
        };
        if line.starts_with(char::is_whitespace) {
            return false;
        }

        let masked = self.lexer().read(line);
        let opens_comment = |(start, _): &(String, String)| line.starts_with(start);
        let has_signs = || {
            self.is_first_line(line)
                || self.definition.block_comments.iter().any(opens_comment)
                || prose::has_signs_of_code(&masked, next_line(following))
        };
        let looks_like_code = python::starts_statement(lines)
            || (self.reads_any_python_statement() && python::starts_any_statement(lines))
            || (!self.is_python && has_signs());
        looks_like_code && !self.is_prose(&masked, following)
    }

    /// Whether the first of `lines` can begin a text that has only code, even if it would not start code within prose.
    pub(super) fn may_begin_program(self, lines: &[&str]) -> bool {
        self.reads_any_python_statement()
            && python::may_begin_program(lines)
            && !self.is_prose(&self.lexer().read(lines[0]), &[])
    }

    fn reads_any_python_statement(self) -> bool {
        self.is_python && self.version.reads_any_python_statement()
    }

    /// Whether a line starts a statement, including one that is only valid inside a function.
    pub(super) fn is_statement(self, line: &str) -> bool {
        let line = line.trim_start();
        let word = line
            .split(|sign: char| sign.is_whitespace() || sign == '(')
            .next();
        let is_of_body = self.is_python && python::is_listed(BODY, word.unwrap_or(""));
        self.starts_code(&[line]) || is_of_body && !self.is_prose(&self.lexer().read(line), &[])
    }

    /// Whether programs have an entry point, as opposed to running from their first line.
    pub(super) fn needs_entry_point(self) -> bool {
        !self.definition.entry_points.is_empty()
    }

    /// Whether running `code` has an effect. It does if it contains the language's entry point or, in a language
    /// without entry points, if it writes output.
    pub(super) fn has_effect(self, code: &str) -> bool {
        let masked = self.masked(code);
        if !self.needs_entry_point() {
            return self.writes(&masked);
        }

        // In a user-defined language, the entry point may be a comment, such as `#!`.
        let is_present =
            |mark: &String| masked.contains(mark) || (self.is_comment(mark) && code.contains(mark));
        self.definition.entry_points.iter().any(is_present)
    }

    /// Whether `code` reads standard input.
    pub(super) fn reads(self, code: &str) -> bool {
        mentions_any(&self.masked(code), &self.definition.reads)
    }

    /// Whether code writes to stdout. Its strings and comments must already be masked.
    pub(super) fn writes(self, masked: &str) -> bool {
        mentions_any(masked, &self.definition.writes)
    }

    /// Whether `code` looks like a complete program.
    pub(super) fn is_program(self, code: &str) -> bool {
        self.has_effect(code) && (self.needs_entry_point() || self.reads(code))
    }

    /// Strips a closing fence of `marks` backticks from the end of a code line. Returns `None` if there is no such
    /// fence.
    pub(super) fn before_fence(self, line: &str, marks: usize) -> Option<&str> {
        let line = line.trim_end();
        let code = line.trim_end_matches('`');
        let has_other_marks = if self.is_python {
            code.contains('`')
        } else {
            code.matches('`').count() % 2 == 1
        };
        (line.len() - code.len() == marks && !has_other_marks).then_some(code)
    }
}

fn starts_with_any(text: &str, beginnings: &[String]) -> bool {
    beginnings.iter().any(|beginning| text.starts_with(beginning))
}

fn mentions_any(masked: &str, names: &[String]) -> bool {
    names.iter().any(|name| python::mentions(masked, name) > 0)
}
