//! Finds the definitions and imports in source code for languages that use braces. Like the other extraction modules,
//! this one scans lines instead of parsing. A parser such as tree-sitter would need a grammar for each language, and
//! could not replace this code: answers may be fragments, users add languages, and stored sessions must replay.

use std::ops::Range;

use roundhouse_proto::language::{LanguageSpec as LanguageDefinition, Lexer, is_word, words};

use crate::python::{is_listed, is_name, places_of};

/// Keywords that precede the name in a type or module definition.
const CONTAINERS: &str = "class, enum, impl, interface, mod, namespace, record, struct, trait";
/// Keywords that start a control statement. Such a statement defines nothing, even though it may have a block.
const CONTROL: &str = "\
    case, catch, do, elif, else, elseif, for, foreach, if, lock, match, new, return, switch, synchronized, try, until, \
    using, while";
/// Prefixes of attribute lines, which belong to the definition that follows.
const ATTRIBUTES: [&str; 2] = ["#[", "@"];
/// Tokens that precede braces in a return type, as in `interface{}` and `: { n: number }`.
const BEFORE_TYPES: [&str; 5] = ["interface", "struct", ":", "|", "<"];
/// Maximum number of bytes between a definition's name and its body.
const HEAD_BYTES_MAX: usize = 1_000;

/// A byte range of a text, and what replaces it.
pub(super) type TextEdit = (Range<usize>, String);

/// Source code, together with the positions of its definitions and imports.
#[derive(Debug)]
pub(super) struct SourceOutline<'a> {
    pub(super) text: &'a str,
    /// The text with strings and comments masked. Byte offsets match those in `text`.
    pub(super) masked: String,
    /// The definitions, ordered by start position.
    pub(super) definitions: Vec<CodeDefinition<'a>>,
    /// The byte ranges of the statements that belong at the top of a file, such as imports, in source order.
    pub(super) imports: Vec<Range<usize>>,
    /// The number of braces still open at the end. Negative if the code closes more than it opens.
    pub(super) depth: isize,
}

/// The definition of a function or type that has a body.
#[derive(Clone, Debug)]
pub(super) struct CodeDefinition<'a> {
    pub(super) name: &'a str,
    pub(super) is_function: bool,
    /// The number of braces that are open before the definition.
    pub(super) depth: isize,
    /// The definition's byte range, which begins at the start of its first line.
    pub(super) range: Range<usize>,
    /// The byte range between the definition's braces.
    pub(super) body: Range<usize>,
    pub(super) is_closed: bool,
}

impl<'a> SourceOutline<'a> {
    pub(super) fn new(text: &'a str, language: &'static LanguageDefinition) -> Self {
        Self::from_masked(text, mask(text, language), language)
    }

    /// Like [`Self::new`], but masks the `prose` in a problem statement as if it were a comment.
    pub(super) fn for_statement(
        text: &'a str,
        prose: &[Range<usize>],
        language: &'static LanguageDefinition,
    ) -> Self {
        let blanked = |part: &Range<usize>| {
            let signs = text[part.clone()].bytes();
            let blanks = signs.map(|sign| if sign == b'\n' { '\n' } else { ' ' });
            (part.clone(), blanks.collect())
        };
        let code = edited(text, prose.iter().map(blanked));
        Self::from_masked(text, mask(&code, language), language)
    }

    /// Like [`Self::new`] for a complete script. The lexer does not know all of a script's ways to quote, such as here
    /// documents. If it has lost its way, only the brackets in lines without indentation are counted.
    pub(super) fn for_script(text: &'a str, language: &'static LanguageDefinition) -> Self {
        let exact = Self::new(text, language);

        let mask_line = |(line, masked): (&str, &str)| {
            if masked.trim().is_empty() {
                masked.to_owned()
            } else if line.starts_with([' ', '\t']) {
                mask(line, language).replace(['(', '[', '{', '}', ']', ')'], " ")
            } else {
                mask(line, language)
            }
        };
        let lines = text.split_inclusive('\n').zip(exact.masked.split_inclusive('\n'));
        let by_line = Self::from_masked(text, lines.map(mask_line).collect(), language);

        if by_line.quality() > exact.quality() {
            by_line
        } else {
            exact
        }
    }

    /// Rates the outline by its number of top-level definitions. Unbalanced brackets give `None`, which ranks lowest.
    fn quality(&self) -> Option<usize> {
        let count = |signs: [char; 3]| self.masked.matches(signs).count();
        let is_balanced = self.depth == 0 && count(['(', '[', '{']) == count([')', ']', '}']);
        let top_level = self.definitions.iter().filter(|definition| definition.depth == 0);
        is_balanced.then(|| top_level.count())
    }

    fn from_masked(text: &'a str, masked: String, language: &'static LanguageDefinition) -> Self {
        let closers = closers(&masked);
        let mut definitions = Vec::new();
        let mut imports: Vec<Range<usize>> = Vec::new();
        let mut depth = 0;
        let mut start = 0;
        // A definition begins with the attribute lines above it.
        let mut definition_start = 0;

        for line in masked.split_inclusive('\n') {
            let is_import = |beginning: &String| text[start..].starts_with(beginning);
            if imports.last().is_some_and(|import| start < import.end) {
                // This line continues the previous import.
            } else if depth == 0 && !line.trim().is_empty() && language.imports.iter().any(is_import) {
                imports.push(start..end_of_statement(&masked, start));
            } else if let Some(head) = head(&masked[start..], line) {
                let open = start + head.opening_brace;
                let pair_index = closers.binary_search_by_key(&open, |(open, _)| *open).ok();
                let close = pair_index.map(|index| closers[index].1);
                let end = match close {
                    Some(close) if masked[close + 1..].starts_with(';') => close + 2,
                    Some(close) => close + 1,
                    None => text.len(),
                };
                definitions.push(CodeDefinition {
                    name: &text[start + head.name.start..start + head.name.end],
                    is_function: head.is_function,
                    depth,
                    range: definition_start..end,
                    body: open + 1..close.unwrap_or(text.len()),
                    is_closed: close.is_some(),
                });
            }

            depth += line.bytes().map(change_of_depth).sum::<isize>();
            start += line.len();
            if line.contains('{') || !ATTRIBUTES.iter().any(|mark| line.trim_start().starts_with(mark)) {
                definition_start = start;
            }
        }

        Self {
            text,
            masked,
            definitions,
            imports,
            depth,
        }
    }

    /// Returns the outermost definition of the function `name`.
    pub(super) fn function(&self, name: &str) -> Option<&CodeDefinition<'a>> {
        self.definitions
            .iter()
            .filter(|definition| definition.is_function && definition.name == name)
            .min_by_key(|definition| definition.depth)
    }

    /// Whether an unindented line declares a constant with this name.
    pub(super) fn declares(&self, name: &str) -> bool {
        let mut constants = self.masked.lines().filter_map(|line| line.strip_prefix("const "));
        constants.any(|rest| words(rest).next() == Some(name))
    }

    /// Returns the top-level definition that contains `inner`, or `inner` itself if it is at the top level.
    pub(super) fn outermost<'s>(&'s self, inner: &'s CodeDefinition<'a>) -> &'s CodeDefinition<'a> {
        self.definitions
            .iter()
            .find(|outer| outer.range.contains(&inner.range.start))
            .unwrap_or(inner)
    }

    /// Returns the text with these ranges removed. The ranges may overlap.
    pub(super) fn without(&self, parts: impl IntoIterator<Item = Range<usize>>) -> String {
        self.edited(parts.into_iter().map(|part| (part, String::new())))
    }

    /// Returns the text with each range replaced.
    pub(super) fn edited(&self, edits: impl IntoIterator<Item = TextEdit>) -> String {
        edited(self.text, edits)
    }
}

/// Replaces ranges of a text. The ranges may overlap.
pub(super) fn edited(text: &str, edits: impl IntoIterator<Item = TextEdit>) -> String {
    let mut edits: Vec<TextEdit> = edits.into_iter().collect();
    edits.sort_by_key(|(part, _)| part.start);

    let mut result = String::new();
    let mut end = 0;
    for (part, replacement) in edits {
        result.push_str(&text[end..part.start.max(end)]);
        result.push_str(&replacement);
        end = end.max(part.end);
    }
    result + &text[end..]
}

pub(super) fn change_of_depth(sign: u8) -> isize {
    match sign {
        b'{' => 1,
        b'}' => -1,
        _ => 0,
    }
}

/// Computes [`SourceOutline::masked`]. Non-ASCII characters are replaced with `_`.
fn mask(text: &str, language: &'static LanguageDefinition) -> String {
    let mut lexer = Lexer::new(language);
    let mut masked = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let code = line.trim_end_matches('\n');
        let masked_line = lexer.read(&without_literal_signs(code, language));
        for (sign, masked_sign) in code.chars().zip(masked_line.chars()) {
            let replacement = if masked_sign.is_ascii() { masked_sign } else { '_' };
            masked.extend(std::iter::repeat_n(replacement, sign.len_utf8()));
        }
        masked.push_str(&line[code.len()..]);
    }
    masked
}

/// Puts `_` in place of the characters that would mislead the lexer. In shell code, these are escaped braces and the
/// `#` in `${#list[@]}` and `$#`, which does not start a comment.
fn without_literal_signs(line: &str, language: &LanguageDefinition) -> String {
    let mut plain = String::with_capacity(line.len());
    let mut before = ' ';
    for sign in line.chars() {
        let is_literal = (before == '\\' && "{}".contains(sign)) || (sign == '#' && !before.is_whitespace());
        if is_literal && language.comment == "#" {
            plain.push('_');
        } else {
            plain.push(sign);
        }
        before = sign;
    }
    plain
}

/// Returns the offsets of all matching brace pairs, sorted by the opening brace.
fn closers(masked: &str) -> Vec<(usize, usize)> {
    let mut unclosed = Vec::new();
    let mut pairs = Vec::new();
    for (at, brace) in masked.match_indices(['{', '}']) {
        if brace == "{" {
            unclosed.push(at);
        } else if let Some(open) = unclosed.pop() {
            pairs.push((open, at));
        }
    }

    pairs.sort_unstable();
    pairs
}

/// Returns the end offset of the first line after which no bracket is open. The search begins at `start`.
fn end_of_statement(masked: &str, start: usize) -> usize {
    let mut end = start;
    let mut open = 0;
    for line in masked[start..].split_inclusive('\n') {
        end += line.len();
        open += line.matches(['(', '{']).count().cast_signed();
        open -= line.matches([')', '}']).count().cast_signed();
        if open <= 0 {
            break;
        }
    }
    end
}

/// The part of a definition before its body. Offsets count from the start of its line.
struct DefinitionHead {
    name: Range<usize>,
    is_function: bool,
    opening_brace: usize,
}

/// Parses a definition that starts on `line`, which is the first line of `rest`.
fn head(rest: &str, line: &str) -> Option<DefinitionHead> {
    let declaration = line.split(['(', '{', '=', ';']).next()?.trim_end();
    let first = words(declaration).next()?;
    if is_listed(CONTROL, first) || declaration.contains(['}', '"']) {
        return None;
    }

    let sign = line[declaration.len()..].trim_start().chars().next();
    let open = opening_brace(rest)?;
    let type_name = words(declaration)
        .skip_while(|word| !is_listed(CONTAINERS, word))
        .nth(1);
    if let Some(name) = type_name
        && sign != Some('(')
    {
        let start = places_of(declaration, name).next()?;
        return Some(DefinitionHead {
            name: start..start + name.len(),
            is_function: false,
            opening_brace: open,
        });
    }

    // Strip any type parameters that follow the name.
    let named = match declaration.rfind('<') {
        Some(at) if declaration.ends_with('>') => &declaration[..at],
        _ => declaration,
    };
    let before = named.trim_end_matches(is_word);
    let is_function = match sign {
        Some('(') => {
            !before.ends_with('.')
                && (!before.trim().is_empty() || rest[line.len().min(open)..open].trim().is_empty())
        }
        Some('=') => rest[..open].contains("=>") || words(line).any(|word| word == "function"),
        _ => first == "function",
    };
    if !is_function || !is_name(&named[before.len()..]) {
        return None;
    }

    Some(DefinitionHead {
        name: before.len()..named.len(),
        is_function: true,
        opening_brace: open,
    })
}

/// Returns the offset of the first brace outside brackets, provided that the brace opens a block before the statement
/// ends.
fn opening_brace(rest: &str) -> Option<usize> {
    let begins_type = |at: usize| {
        BEFORE_TYPES
            .iter()
            .any(|mark| rest[..at].trim_end().ends_with(mark))
    };

    let mut brackets = 0;
    let mut line_ends = 0;
    for (at, sign) in rest.bytes().enumerate().take(HEAD_BYTES_MAX) {
        match sign {
            b'(' | b'[' => brackets += 1,
            b'{' if brackets > 0 || begins_type(at) => brackets += 1,
            b')' | b']' => brackets -= 1,
            b'}' if brackets > 0 => brackets -= 1,
            _ if brackets != 0 => {}
            b'{' => return Some(at),
            b';' | b'}' => return None,
            b'\n' => line_ends += 1,
            // After the first line, only whitespace may come before the opening brace.
            _ if line_ends > 0 && !sign.is_ascii_whitespace() => return None,
            _ => {}
        }
    }
    None
}
