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

/// Source code, together with the positions of its definitions and imports.
#[derive(Debug)]
pub(super) struct SourceOutline<'a> {
    pub(super) text: &'a str,
    /// The text with strings and comments masked. Byte offsets match those in `text`.
    pub(super) shown: String,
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
    pub(super) fn of(text: &'a str, language: &'static LanguageDefinition) -> Self {
        Self::of_masked(text, shown(text, language), language)
    }

    /// Like [`Self::of`] for a complete script. The lexer does not know all of a script's ways to quote, such as here
    /// documents. If it has lost its way, only the brackets in lines without indentation are counted.
    pub(super) fn of_script(text: &'a str, language: &'static LanguageDefinition) -> Self {
        let exact = Self::of(text, language);
        let mask = |(line, masked): (&str, &str)| match line.starts_with([' ', '\t']) {
            _ if masked.trim().is_empty() => masked.to_owned(),
            true => shown(line, language).replace(['(', '[', '{', '}', ']', ')'], " "),
            false => shown(line, language),
        };
        let lines = text.split_inclusive('\n').zip(exact.shown.split_inclusive('\n'));
        let by_line = Self::of_masked(text, lines.map(mask).collect(), language);
        let quality = |outline: &Self| {
            let count = |signs: [char; 3]| outline.shown.matches(signs).count();
            let is_balanced = outline.depth == 0 && count(['(', '[', '{']) == count([')', ']', '}']);
            is_balanced.then(|| outline.definitions.iter().filter(|own| own.depth == 0).count())
        };
        if quality(&by_line) > quality(&exact) {
            by_line
        } else {
            exact
        }
    }

    fn of_masked(text: &'a str, shown: String, language: &'static LanguageDefinition) -> Self {
        let closers = closers(&shown);
        let (mut definitions, mut imports) = (Vec::new(), Vec::<Range<usize>>::new());
        let (mut start, mut depth, mut first) = (0, 0, 0);
        for line in shown.split_inclusive('\n') {
            let is_import = |beginning: &String| text[start..].starts_with(beginning);
            if imports.last().is_some_and(|import| start < import.end) {
                // This line continues the previous import.
            } else if depth == 0 && !line.trim().is_empty() && language.imports.iter().any(is_import) {
                imports.push(start..end_of_statement(&shown, start));
            } else if let Some((name, is_function, open)) = head(&shown[start..], line) {
                let open = start + open;
                let close = closers.binary_search_by_key(&open, |(open, _)| *open).ok();
                let close = close.map(|at| closers[at].1);
                let end = |close: usize| close + 1 + usize::from(shown[close + 1..].starts_with(';'));
                definitions.push(CodeDefinition {
                    name: &text[start + name.start..start + name.end],
                    is_function,
                    depth,
                    range: first..close.map_or(text.len(), end),
                    body: open + 1..close.unwrap_or(text.len()),
                    is_closed: close.is_some(),
                });
            }
            depth += line.bytes().map(change_of_depth).sum::<isize>();
            start += line.len();
            if line.contains('{') || !ATTRIBUTES.iter().any(|mark| line.trim_start().starts_with(mark)) {
                first = start;
            }
        }
        Self {
            text,
            shown,
            definitions,
            imports,
            depth,
        }
    }

    /// Returns the outermost definition of the function `name`.
    pub(super) fn function(&self, name: &str) -> Option<&CodeDefinition<'a>> {
        let all = self.definitions.iter();
        all.filter(|definition| definition.is_function && definition.name == name)
            .min_by_key(|definition| definition.depth)
    }

    /// Whether an unindented line declares a constant with this name.
    pub(super) fn declares(&self, name: &str) -> bool {
        let mut constants = self.shown.lines().filter_map(|line| line.strip_prefix("const "));
        constants.any(|rest| words(rest).next() == Some(name))
    }

    /// Returns the top-level definition that contains `inner`, or `inner` itself if it is at the top level.
    pub(super) fn outermost<'s>(&'s self, inner: &'s CodeDefinition<'a>) -> &'s CodeDefinition<'a> {
        let mut all = self.definitions.iter();
        all.find(|outer| outer.range.contains(&inner.range.start))
            .unwrap_or(inner)
    }

    /// Returns the text with these ranges removed. The ranges may overlap.
    pub(super) fn without(&self, parts: impl IntoIterator<Item = Range<usize>>) -> String {
        self.edited(parts.into_iter().map(|part| (part, String::new())))
    }

    /// Returns the text with each range replaced.
    pub(super) fn edited(&self, edits: impl IntoIterator<Item = (Range<usize>, String)>) -> String {
        edited(self.text, edits)
    }
}

/// Replaces ranges of a text. The ranges may overlap.
pub(super) fn edited(text: &str, edits: impl IntoIterator<Item = (Range<usize>, String)>) -> String {
    let mut edits = Vec::from_iter(edits);
    edits.sort_by_key(|(part, _)| part.start);
    let (mut rest, mut end) = (String::new(), 0);
    for (part, replacement) in edits {
        rest.extend([&text[end..part.start.max(end)], &replacement]);
        end = end.max(part.end);
    }
    rest + &text[end..]
}

pub(super) fn change_of_depth(sign: u8) -> isize {
    isize::from(sign == b'{') - isize::from(sign == b'}')
}

/// Computes [`SourceOutline::shown`]. Non-ASCII characters are replaced with `_`.
fn shown(text: &str, language: &'static LanguageDefinition) -> String {
    let mut lexer = Lexer::new(language);
    let mut shown = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let code = line.trim_end_matches('\n');
        // In shell code, the `#` in `${#list[@]}` and `$#` does not start a comment. Escaped braces are ignored too.
        let mut before = ' ';
        let plain = code.chars().map(|sign| {
            let is_literal = before == '\\' && "{}".contains(sign) || sign == '#' && !before.is_whitespace();
            before = sign;
            if is_literal && language.comment == "#" {
                '_'
            } else {
                sign
            }
        });
        for (sign, read) in code.chars().zip(lexer.read(&String::from_iter(plain)).chars()) {
            shown.extend(std::iter::repeat_n(
                if read.is_ascii() { read } else { '_' },
                sign.len_utf8(),
            ));
        }
        shown.push_str(&line[code.len()..]);
    }
    shown
}

/// Returns the offsets of all matching brace pairs, sorted by the opening brace.
fn closers(shown: &str) -> Vec<(usize, usize)> {
    let (mut open, mut pairs) = (Vec::new(), Vec::new());
    for (at, brace) in shown.match_indices(['{', '}']) {
        match brace {
            "{" => open.push(at),
            _ => pairs.extend(open.pop().map(|open| (open, at))),
        }
    }
    pairs.sort_unstable();
    pairs
}

/// Returns the end offset of the first line after which no bracket is open. The search begins at `start`.
fn end_of_statement(shown: &str, start: usize) -> usize {
    let (mut end, mut open) = (start, 0);
    for line in shown[start..].split_inclusive('\n') {
        end += line.len();
        open +=
            line.matches(['(', '{']).count().cast_signed() - line.matches([')', '}']).count().cast_signed();
        if open <= 0 {
            break;
        }
    }
    end
}

/// Parses a definition that starts on `line`, which is the first line of `rest`. Returns the range of the definition's
/// name, whether it is a function, and the offset of its body's opening brace.
fn head(rest: &str, line: &str) -> Option<(Range<usize>, bool, usize)> {
    let declaration = line.split(['(', '{', '=', ';']).next()?.trim_end();
    let first = words(declaration).next()?;
    if is_listed(CONTROL, first) || declaration.contains(['}', '"']) {
        return None;
    }
    let sign = line[declaration.len()..].trim_start().chars().next();
    let open = opening_brace(rest)?;
    let of_type = words(declaration)
        .skip_while(|word| !is_listed(CONTAINERS, word))
        .nth(1);
    if let Some(name) = of_type.filter(|_| sign != Some('(')) {
        let start = places_of(declaration, name).next()?;
        return Some((start..start + name.len(), false, open));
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
    (is_function && is_name(&named[before.len()..])).then_some((before.len()..named.len(), true, open))
}

/// Returns the offset of the first brace outside brackets, provided that the brace opens a block before the statement
/// ends.
fn opening_brace(rest: &str) -> Option<usize> {
    let begins_type = |at: usize| {
        BEFORE_TYPES
            .iter()
            .any(|mark| rest[..at].trim_end().ends_with(mark))
    };
    let (mut brackets, mut line_ends) = (0, 0);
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
