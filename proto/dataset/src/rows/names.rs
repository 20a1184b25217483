//! Finds the names that Python code binds, imports and uses.
//!
//! The analysis works on tokens and ignores scopes, so a name that is bound anywhere in the code counts as bound
//! everywhere. It does not look inside f-strings.

use std::collections::BTreeSet;

use roundhouse_proto::language::{Lexer, PYTHON_KEYWORDS, is_word};

/// The keywords that start the header of a compound statement. Another statement may follow the header's colon on the
/// same line.
const HEADERS: &str = "async class def elif else except finally for if try while with";
/// The placeholder text of the token for a number, a string, `True`, `False` or `None`.
pub(super) const LITERAL: &str = "0";

/// A top-level statement, including its decorators and body.
#[derive(Debug, Default)]
pub(super) struct StatementBlock {
    /// The original source, without the comments and blank lines between statements.
    pub(super) source: String,
    /// The tokens of each simple statement and of each compound statement's header. No entry is empty.
    pub(super) statements: Vec<Vec<PythonToken>>,
}

#[derive(Debug, PartialEq)]
pub(super) struct PythonToken {
    pub(super) text: String,
    pub(super) role: TokenRole,
    /// The number of enclosing brackets.
    pub(super) depth: usize,
}

#[derive(Debug, PartialEq)]
pub(super) enum TokenRole {
    /// A literal, a keyword, an operator, or the name of a keyword argument.
    Syntax,
    Used,
    /// The target of an assignment, a loop or `as`.
    Variable,
    Parameter,
    /// The name after `def` or `class`.
    Defined,
    /// A name bound by an import. Holds the top-level module that the name comes from.
    Imported(String),
    /// A name in an import statement that the import does not bind.
    Path,
    /// An attribute. Holds the name at the root of its chain, such as `a` in `a.b.c`, or an empty string if the root is
    /// not a name.
    Attribute(String),
}

/// Splits `code` into top-level blocks.
pub(super) fn blocks(code: &str) -> Vec<StatementBlock> {
    let mut blocks: Vec<StatementBlock> = Vec::new();
    let mut is_decorated = false;
    for (written, shown) in Lexer::python().statements(code) {
        if blocks.is_empty() || !is_decorated && !shown.starts_with([' ', '\t']) {
            blocks.push(StatementBlock::default());
        }
        is_decorated = shown.starts_with('@');
        let block = blocks.last_mut().expect("one was just added if there was none");
        block.source.extend([written.trim_end(), "\n"]);
        let tokens = tokens(&shown);
        let has_header = tokens.first().is_some_and(|(first, _)| is_listed(HEADERS, first));
        let colon = tokens.iter().position(|token| has_header && *token == (":", 0));
        let (header, rest) = tokens.split_at(colon.unwrap_or(0));
        let parts = rest[usize::from(colon.is_some())..].split(|token| *token == (";", 0));
        let parts = [header].into_iter().chain(parts).filter(|part| !part.is_empty());
        block.statements.extend(parts.map(with_roles));
    }
    blocks
}

impl StatementBlock {
    pub(super) fn tokens(&self) -> impl Iterator<Item = &PythonToken> {
        self.statements.iter().flatten()
    }

    /// Returns the first token after any decorators, such as `def` or `import`.
    pub(super) fn keyword(&self) -> &str {
        let mut firsts = self.statements.iter().map(|tokens| tokens[0].text.as_str());
        firsts.find(|first| *first != "@").unwrap_or("")
    }

    pub(super) fn has(&self, text: &str) -> bool {
        self.tokens().any(|token| token.text == text)
    }

    /// Returns the tokens that bind a module-level name.
    pub(super) fn globals(&self) -> impl Iterator<Item = &PythonToken> {
        let is_definition = matches!(self.keyword(), "async" | "class" | "def");
        let bound = self.tokens().filter(|token| token.binds());
        bound.take(if is_definition { 1 } else { usize::MAX })
    }
}

impl PythonToken {
    pub(super) fn binds(&self) -> bool {
        matches!(
            self.role,
            TokenRole::Variable | TokenRole::Parameter | TokenRole::Defined | TokenRole::Imported(_)
        )
    }
}

/// Returns the names that `blocks` use but do not bind.
pub(super) fn free_names(blocks: &[StatementBlock]) -> BTreeSet<&str> {
    let names = |is_wanted: fn(&&PythonToken) -> bool| {
        let tokens = blocks.iter().flat_map(StatementBlock::tokens).filter(is_wanted);
        BTreeSet::from_iter(tokens.map(|token| token.text.as_str()))
    };
    &names(|token| token.role == TokenRole::Used) - &names(|token| token.binds())
}

/// Whether the space-separated `list` contains `word`.
pub(super) fn is_listed(list: &str, word: &str) -> bool {
    // The search is several times as fast as splitting, and usually decides.
    list.contains(word) && list.split(' ').any(|listed| listed == word)
}

/// Splits a lexed statement into tokens, each with its bracket depth. Tests can contain megabytes of literals, so most
/// literals inside collections are skipped. The contents of brackets are dropped entirely if they include no name or
/// keyword.
fn tokens(shown: &str) -> Vec<(&str, usize)> {
    let mut tokens: Vec<(&str, usize)> = Vec::new();
    let (mut openers, mut after_last_word) = (Vec::new(), 0);
    let mut rest = shown;
    while let Some(first) = rest.chars().next() {
        let run = |goes_on: fn(char) -> bool| rest.find(|next| !goes_on(next)).unwrap_or(rest.len());
        let length = match first {
            '"' => run(|next| next == '"'),
            '0'..='9' => run(|next| is_word(next) || next == '.'),
            _ if is_word(first) => run(is_word),
            '=' | '!' | '<' | '>' | '+' | '-' | '*' | '/' | '%' | '&' | '|' | '^' | '@' | ':' => {
                1 + usize::from(rest[1..].starts_with('='))
            }
            _ => first.len_utf8(),
        };
        let (mut text, after) = rest.split_at(length);
        rest = after;
        match first {
            _ if first.is_whitespace() || first == '\\' => continue,
            'b' | 'f' | 'r' | 'u' | 'B' | 'F' | 'R' | 'U' if length <= 2 && rest.starts_with('"') => continue,
            '"' | '0'..='9' => text = LITERAL,
            _ if matches!(text, "True" | "False" | "None") => text = LITERAL,
            _ if is_word(first) => after_last_word = tokens.len() + 1,
            ')' | ']' | '}' => {
                if let Some(opener) = openers.pop().filter(|opener| after_last_word <= *opener) {
                    tokens.truncate(opener + 1);
                }
            }
            _ => {}
        }
        tokens.push((text, openers.len()));
        openers.extend(matches!(first, '(' | '[' | '{').then_some(tokens.len() - 1));
        if matches!(first, '(' | '[' | '{' | ',') {
            let is_literal = |byte: &u8| matches!(byte, b'0'..=b'9' | b'"' | b',' | b' ' | b'.' | b'-');
            let literals = rest.bytes().take_while(is_literal).count();
            rest = &rest[rest[..literals].rfind(',').map_or(0, |comma| comma + 1)..];
        }
    }
    tokens
}

/// Assigns a role to each token of a header or simple statement.
fn with_roles(tokens: &[(&str, usize)]) -> Vec<PythonToken> {
    let text = |at: usize| tokens.get(at).map_or("", |(text, _)| *text);
    let is_name = |text: &str| super::is_name(text) && !is_listed(PYTHON_KEYWORDS, text);
    let import = tokens.iter().position(|(text, _)| *text == "import");
    let is_signature = text(0) == "def" || text(1) == "def";
    let targets_end = tokens.iter().rposition(|token| *token == ("=", 0)).unwrap_or(0);
    // `list` is the keyword (`for` or `lambda`) whose variables are being read. `subscript` is the bracket depth of the
    // enclosing subscript or call.
    let (mut list, mut subscript, mut root) = ("", None, "");
    let mut role = |at: usize, (word, depth): (&str, usize)| {
        let (before, after) = (text(at.wrapping_sub(1)), text(at + 1));
        subscript = subscript.filter(|outer| depth > *outer);
        match word {
            "for" | "lambda" => list = text(at),
            "in" | ":" => list = "",
            "(" | "[" if is_name(before) || matches!(before, ")" | "]") => {
                subscript = subscript.or(Some(depth));
            }
            _ => {}
        }
        if !matches!(word, "." | "as") && !matches!(before, "." | "as") {
            root = if is_name(word) { text(at) } else { "" };
        }
        let is_whole = !matches!(after, "." | "(" | "[");
        let is_renamed = || (at..).map(text).find(|it| matches!(*it, "as" | "," | "")) == Some("as");
        match import {
            _ if !is_name(word) => TokenRole::Syntax,
            Some(0) if before != "." && !is_renamed() => TokenRole::Imported(root.to_owned()),
            Some(import @ 1..) if at > import && !is_renamed() => TokenRole::Imported(text(1).to_owned()),
            Some(_) => TokenRole::Path,
            None if before == "." => TokenRole::Attribute(root.to_owned()),
            None if matches!(before, "def" | "class") => TokenRole::Defined,
            None if list == "lambda" && before != "=" => TokenRole::Parameter,
            None if is_signature && depth == 1 && matches!(before, "(" | "," | "*") => TokenRole::Parameter,
            None if at == 0 && after == ":" => TokenRole::Variable,
            None if before == "as" || after == ":=" || list == "for" && is_whole => TokenRole::Variable,
            None if after == "=" && depth > 0 && before != ":" => TokenRole::Syntax,
            None if at < targets_end && is_whole && subscript.is_none() && before != ":" => {
                TokenRole::Variable
            }
            None => TokenRole::Used,
        }
    };
    let token = |(at, &(word, depth)): (usize, &(&str, usize))| PythonToken {
        text: word.to_owned(),
        role: role(at, (word, depth)),
        depth,
    };
    tokens.iter().enumerate().map(token).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_names_exclude_bound_names() {
        for (code, expected) in [
            ("assert f(1e-3, 1.e5, rb'a', key=x.y) == [None, 0xff]  # z", "f x"),
            ("a, (b, *c) = d = e; f += a + b + c + d", "e f"),
            ("a[i].b, c.d = 1, 2\ne: T = i", "T a c i"),
            (
                "for i, (a, b) in c: d = [e for e in a if (g := e)], i, b, g\nd",
                "c",
            ),
            (
                "@a\ndef f(b: T = c, *d, e=g, **h) -> U:\n  f(b, d, e, h)",
                "T U a c g",
            ),
            ("s(lambda a, b=c: a + b + d)", "c d s"),
            (
                "import a.b, c.d as e\nfrom f import (g as h,\n i)\na, b, c, e, f, g, h, i",
                "b c f g",
            ),
            ("try:\n  with a as b: b\nexcept E as e: e", "E a"),
            ("if a == 1: b = {c: \\\n d}\nb", "a c d"),
            ("class A(B): pass\nA ; ) ] é", "B é"),
        ] {
            assert_eq!(
                Vec::from_iter(free_names(&blocks(code))).join(" "),
                expected,
                "{code}"
            );
        }
    }
}
