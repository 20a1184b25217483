//! Reads code line by line, and tracks its open strings, comments and brackets. The definition of a language has the quotes
//! and the marks of comments.

use super::{Definition, Language};

/// Signs after which a `/` begins a regular expression instead of a division.
const BEFORE_PATTERN: [char; 9] = ['(', '[', ',', '=', ':', '!', '&', '|', '?'];

/// The state of code at the end of a line.
#[derive(Clone, Copy, Debug)]
pub struct Lexer {
    language: &'static Definition,
    /// A bit for each ASCII character that can change the state.
    signs: u128,
    /// The string or comment that continues on the next line.
    span: Option<Span>,
    brackets: usize,
    /// The line ended in a backslash.
    is_continued: bool,
}

/// A string or a comment.
#[derive(Clone, Copy, Debug)]
struct Span {
    kind: SpanKind,
    /// The mark that ends it.
    end: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SpanKind {
    LineComment,
    BlockComment,
    LineString,
    LongString,
    RawString,
}

impl Lexer {
    /// The state before the first line.
    pub fn new(language: &'static Definition) -> Self {
        let pairs = language.block_comments.iter().chain(&language.raw_quotes);
        let marks = pairs.map(|(start, _)| start).chain([&language.comment]);
        let marks = marks.chain(&language.long_quotes).chain(&language.quotes);
        let firsts = marks.filter_map(|mark| mark.bytes().next()).filter(u8::is_ascii);
        Self {
            language,
            signs: firsts
                .chain(*b"'()[]{}\\")
                .fold(0, |bits, first| bits | 1 << first),
            span: None,
            brackets: 0,
            is_continued: false,
        }
    }

    /// The state before the first line of a Python program.
    pub fn python() -> Self {
        Self::new(Language::Python3.definition())
    }

    /// Whether the next line belongs to the same statement or comment.
    pub fn is_open(self) -> bool {
        self.is_in_text() || self.is_in_statement()
    }

    /// Whether the next line begins within a string or a comment.
    pub fn is_in_text(self) -> bool {
        self.span.is_some()
    }

    /// Whether the next line begins within a string or within brackets, or continues this line.
    pub fn is_in_statement(self) -> bool {
        let is_in_string = self.span.is_some_and(|span| span.kind != SpanKind::BlockComment);
        is_in_string || self.brackets > 0 || self.is_continued
    }

    /// Whether a fence on the next line is part of a string or a comment. A string in backticks cannot contain one.
    pub fn holds_fences(self) -> bool {
        self.span.is_some_and(|span| span.end != "`")
    }

    /// Reads the next line. Returns it with spaces in place of comments, and `"` in place of strings and their quotes,
    /// character for character.
    pub fn read(&mut self, line: &str) -> String {
        let mut shown = String::with_capacity(line.len());
        let mut rest = line;
        self.is_continued = false;
        while let Some(sign) = rest.chars().next() {
            let continued = self.span.take().map(|span| (0, span));
            let Some((opening, span)) = continued.or_else(|| self.span_at(rest, &shown)) else {
                match sign {
                    '(' | '[' | '{' => self.brackets += 1,
                    ')' | ']' | '}' => self.brackets = self.brackets.saturating_sub(1),
                    _ => {}
                }
                self.is_continued = rest == "\\";
                let is_plain = |byte: &u8| byte.is_ascii() && self.signs >> byte & 1 == 0;
                let plain = rest[sign.len_utf8()..].bytes().take_while(is_plain).count();
                let (text, after) = rest.split_at(sign.len_utf8() + plain);
                shown.push_str(text);
                rest = after;
                continue;
            };
            let length = span.length(&rest[opening..]);
            if length.is_none() && !matches!(span.kind, SpanKind::LineComment | SpanKind::LineString) {
                self.span = Some(span);
            }
            let (text, after) = rest.split_at(length.map_or(rest.len(), |length| opening + length));
            let is_comment = matches!(span.kind, SpanKind::LineComment | SpanKind::BlockComment);
            shown.push_str(&if is_comment { " " } else { "\"" }.repeat(text.chars().count()));
            rest = after;
        }
        shown
    }

    /// The statements of code whose statements end with their lines, as Python's do. Each comes as it is written, and on
    /// one line as [`Self::read`] returns it. Empty lines and comments between them are left out.
    pub fn statements(mut self, code: &str) -> Vec<(&str, String)> {
        let mut statements: Vec<(&str, String)> = Vec::new();
        let mut end = 0;
        for line in code.split_inclusive('\n') {
            let last = statements.last_mut().filter(|_| self.is_open());
            let shown = self.read(line.trim_end_matches(['\r', '\n']));
            match last {
                Some((written, joined)) => {
                    *written = &code[end - written.len()..end + line.len()];
                    joined.extend([" ", &shown]);
                }
                None => statements.push((line, shown)),
            }
            end += line.len();
        }
        statements.retain(|(_, shown)| !shown.trim().is_empty());
        statements
    }

    /// The string or comment that begins with `text`, and the length of its opening mark. `before` is the line so far.
    fn span_at(&self, text: &str, before: &str) -> Option<(usize, Span)> {
        let language = self.language;
        let opened = |kind, start: &str, end: &'static str| {
            (!start.is_empty() && text.starts_with(start)).then_some((start.len(), Span { kind, end }))
        };
        let pairs = |kind, pairs: &'static [(String, String)]| {
            pairs.iter().find_map(|(start, end)| opened(kind, start, end))
        };
        let quotes =
            |kind, quotes: &'static [String]| quotes.iter().find_map(|quote| opened(kind, quote, quote));
        let is_pattern = |rest: &str| rest.contains('/') && before.trim_end().ends_with(BEFORE_PATTERN);
        let is_division = || text.strip_prefix('/').is_some_and(|rest| !is_pattern(rest));
        pairs(SpanKind::BlockComment, &language.block_comments)
            .or_else(|| opened(SpanKind::LineComment, &language.comment, ""))
            .or_else(|| pairs(SpanKind::RawString, &language.raw_quotes))
            .or_else(|| quotes(SpanKind::LongString, &language.long_quotes))
            .or_else(|| quotes(SpanKind::LineString, &language.quotes).filter(|_| !is_division()))
            .or_else(|| opened(SpanKind::LineString, "'", "'").filter(|_| is_character(text)))
    }
}

impl Span {
    /// Its length in `text`, including the mark that ends it; none if it does not end there.
    fn length(self, text: &str) -> Option<usize> {
        if self.kind == SpanKind::LineComment {
            return None;
        }
        let has_escapes = matches!(self.kind, SpanKind::LineString | SpanKind::LongString);
        let first = self.end.chars().next();
        let mut signs = text.char_indices();
        while let Some((at, sign)) = signs.next() {
            if has_escapes && sign == '\\' {
                signs.next();
            } else if first.is_none_or(|first| first == sign) && text[at..].starts_with(self.end) {
                return Some(at + self.end.len());
            }
        }
        None
    }
}

/// The names, keywords and numbers in a text.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter| !is_word(letter))
        .filter(|word| !word.is_empty())
}

/// Whether a name can contain this character.
pub fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Whether the apostrophe that begins `text` opens a character such as `'{'` or `'\n'`. Others mark a lifetime or separate
/// digits.
fn is_character(text: &str) -> bool {
    let mut signs = text.chars().skip(1);
    signs.next() == Some('\\') || signs.next() == Some('\'')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_brackets_and_continuations_are_open_until_they_end() {
        let mut lexer = Lexer::python();
        assert_eq!(
            lexer.read("a = f('#\\'(', [  # é("),
            "a = f(\"\"\"\"\"\", [      "
        );
        assert!(lexer.is_open() && !lexer.is_in_text());
        assert_eq!(lexer.read("])"), "])");
        assert!(!lexer.is_open());
        assert_eq!(lexer.read("x = '''a"), "x = \"\"\"\"");
        assert!(lexer.is_in_text());
        assert_eq!(lexer.read("# b ''' + \\"), "\"\"\"\"\"\"\" + \\");
        assert!(lexer.is_open() && !lexer.is_in_text());
        lexer.read("'never closed");
        assert!(!lexer.is_open());
    }

    #[test]
    fn statement_has_all_of_its_lines() {
        let statements = Lexer::python().statements("# a\n\nf('é',  # (\r\n\n2)\r\n  x = 1");
        let expected = [
            ("f('é',  # (\r\n\n2)\r\n", "f(\"\"\",       2)"),
            ("  x = 1", "  x = 1"),
        ];
        assert_eq!(
            statements,
            expected.map(|(written, shown)| (written, shown.to_owned()))
        );
    }

    #[test]
    fn brackets_in_text_stay_closed() {
        for (language, code) in [
            (
                Language::Cpp,
                "f('{', '\\'', \"(\", 1'000'000'007, R\"(\\\n{)\"); // (",
            ),
            (Language::C, "/* {\n ( */ f('\"');"),
            (
                Language::Rust,
                "fn f<'a>(x: &'a str) { g(\"{\n\", r\"\\\", r#\"\"(\"#) }",
            ),
            (Language::Go, "f(`{\n\\`, '(')"),
            (Language::Java, "f(\"\"\"\n{\n\"\"\");"),
            (Language::JavaScript, "f(/[('`]/g, (a / 2), b / 3, '{', `(\n`);"),
        ] {
            let mut lexer = Lexer::new(language.definition());
            for line in code.lines() {
                assert_eq!(lexer.read(line).chars().count(), line.chars().count());
            }
            assert!(!lexer.is_open(), "{code}");
            lexer.read("g({");
            assert!(lexer.is_in_statement(), "{code}");
        }
    }
}
