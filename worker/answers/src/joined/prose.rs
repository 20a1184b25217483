//! Finds the prose in a problem statement whose code is not in a fenced block.
//!
//! A statement in which no line is certainly a sentence is code as a whole. In any other, only the imports, the
//! definitions and the constants count as code, because the examples between its sentences can look like anything.

use std::ops::Range;

use roundhouse_proto::language::{LanguageSpec, Lexer, is_word};

use super::outline::SourceOutline;
use crate::python::{first_word, is_listed};

/// The beginnings of lines that belong to the definition after them, or to the preprocessor.
const DIRECTIVES: [&str; 7] = ["#[", "#if", "#else", "#endif", "@", "template<", "template <"];
/// The keywords that begin the declaration of a constant or a type, even in a language without semicolons.
const DECLARATIONS: &str = "const, type, var";
/// The fewest words of a sentence that has a capital or a final mark, and of one that has neither.
const MARKED_WORDS_MIN: usize = 3;
const PLAIN_WORDS_MIN: usize = 6;

/// Returns the byte ranges of `statement` that are not code, in order.
pub(super) fn find(statement: &str, language: &'static LanguageSpec) -> Vec<Range<usize>> {
    let parts = split(statement, language);
    if !parts.iter().any(|part| part.is_prose(language)) {
        return Vec::new();
    }

    let mut prose = Vec::new();
    let mut start = 0;
    for part in &parts {
        if part.is_code(&statement[part.range.clone()], language) {
            prose.push(start..part.range.start);
            start = part.range.end;
        }
    }
    prose.push(start..statement.len());
    prose.retain(|range| !range.is_empty());
    prose
}

/// A top-level statement, or a line of other text.
struct StatementPart {
    range: Range<usize>,
    /// The text as one line, masked by [`Lexer::read`] and trimmed.
    masked: String,
    is_sentence: bool,
    /// Whether the part leaves a bracket open.
    is_open: bool,
}

impl StatementPart {
    fn is_prose(&self, language: &LanguageSpec) -> bool {
        self.is_sentence || self.begins_like_import(language) && !self.ends_like_import()
    }

    fn begins_like_import(&self, language: &LanguageSpec) -> bool {
        let mut beginnings = language.imports.iter();
        beginnings.any(|beginning| self.masked.starts_with(beginning))
    }

    /// Tells `use std::fmt;` and `package main` from `use this signature`.
    fn ends_like_import(&self) -> bool {
        let masked = self.masked.as_str();
        let keyword = first_word(masked);
        let names_module = masked.split_whitespace().count() == 2
            || masked.ends_with('"')
            || masked[keyword.len()..].trim_start().starts_with('(');

        keyword.is_empty()
            || masked.ends_with(';')
            || masked.contains('=')
            || is_listed("import, package", keyword) && names_module
    }

    fn is_code(&self, text: &str, language: &'static LanguageSpec) -> bool {
        if self.is_prose(language) {
            return false;
        }

        let masked = self.masked.as_str();
        let is_directive = DIRECTIVES.iter().any(|beginning| masked.starts_with(beginning));
        let has_block = self.is_open || masked.trim_end_matches(';').ends_with('}');
        let is_definition = has_block && !SourceOutline::new(text, language).definitions.is_empty();
        // An example such as `n = 5;` names no type.
        let is_constant = masked.split_once('=').is_some_and(|(declaration, _)| {
            let has_type = declaration.split_whitespace().count() > 1 && !declaration.contains([':', '(']);
            masked.ends_with(';') && has_type && masked.starts_with(char::is_lowercase)
        });
        let is_declaration = is_listed(DECLARATIONS, first_word(masked)) && masked.contains(['=', '{']);

        self.begins_like_import(language) || is_directive || is_definition || is_constant || is_declaration
    }
}

/// Splits a statement into its parts, without the blank lines and comments between them. A bracket or a quote that a
/// sentence leaves open does not reach into the code after it.
fn split(statement: &str, language: &'static LanguageSpec) -> Vec<StatementPart> {
    let mut parts: Vec<StatementPart> = Vec::new();
    let mut lexer = Lexer::new(language);
    let mut end = 0;

    for line in statement.split_inclusive('\n') {
        let range = end..end + line.len();
        end = range.end;
        let before = lexer;
        let masked = lexer.read(line.trim_end());
        let masked = masked.trim();

        // Within a block, only a line without indentation can be the prose that follows an unfinished function.
        let is_in_block = before.is_in_statement();
        let is_in_body = is_in_block && line.starts_with([' ', '\t']);
        let may_be_prose = !before.is_in_text() && !is_in_body;
        // In PHP and in the shell, an apostrophe would open a string that continues on the next lines.
        let opens_string = !is_in_block && lexer.is_in_text() && lexer.is_in_statement();
        let is_possessive = opens_string && (line.contains("'s") || line.contains("s' "));
        let is_sentence = may_be_prose && (is_possessive || is_markup(line, masked) || is_sentence(masked));
        if is_sentence {
            lexer = Lexer::new(language);
        }

        let is_continuation = !is_sentence && (is_in_block || masked.starts_with('{'));
        match parts.last_mut() {
            Some(part) if is_continuation && !part.is_sentence => {
                part.range.end = end;
                part.masked.push(' ');
                part.masked.push_str(masked);
                part.is_open = lexer.is_in_statement();
            }
            _ if masked.is_empty() => {}
            _ => parts.push(StatementPart {
                range,
                masked: masked.to_owned(),
                is_sentence,
                is_open: lexer.is_in_statement(),
            }),
        }
    }
    parts
}

/// Whether a line is a fence or a heading of Markdown.
fn is_markup(line: &str, masked: &str) -> bool {
    let title = masked.strip_prefix("# ").unwrap_or("");
    let is_heading = masked.starts_with("##") || title.starts_with(char::is_uppercase);
    is_heading || line.starts_with("```") || line.starts_with("~~~")
}

fn is_sentence(masked: &str) -> bool {
    if masked.starts_with(['#', '@']) || masked.ends_with([';', '{', '}']) {
        return false;
    }

    // An apostrophe may have masked the end of the line.
    let has_apostrophe = masked.split_once('"').is_some_and(|(before, _)| {
        before.ends_with(is_word) && masked.ends_with('"') && !before.contains(['=', '('])
    });
    let word_count = masked.split_whitespace().count();
    let plain_words = masked.split_whitespace().take_while(|word| {
        let word = word.trim_end_matches(',');
        word.chars().all(char::is_alphabetic)
    });
    let plain_count = plain_words.count();

    let has_capital = masked.starts_with(char::is_uppercase);
    let has_final_mark = masked.ends_with(['.', ':', '?', '!']);
    let is_other_script = masked.starts_with(|first: char| !first.is_ascii());
    let declares = is_listed(DECLARATIONS, first_word(masked))
        || masked.split_whitespace().any(|word| word == "class") && !has_capital;

    is_other_script
        || has_capital && (has_final_mark || has_apostrophe || plain_count >= MARKED_WORDS_MIN)
        || has_final_mark && word_count >= MARKED_WORDS_MIN
        || plain_count >= PLAIN_WORDS_MIN && !declares
}
