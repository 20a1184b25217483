//! Finds the names that Python code binds, imports and uses.
//!
//! It reads tokens and knows no scopes, so a name that is bound anywhere in some code counts as bound in all of it. It
//! does not look into f-strings.

use std::collections::BTreeSet;

use roundhouse_proto::language::{Lexer, is_word};

const KEYWORDS: &str = "and as assert async await break class continue def del elif else except finally for from \
    global if import in is lambda nonlocal not or pass raise return try while with yield";
/// The keywords that begin a header, after whose colon a statement may follow on the same line.
const HEADERS: &str = "async class def elif else except finally for if try while with";
/// The text of the token for a number, a string, `True`, `False` or `None`.
pub(super) const LITERAL: &str = "0";

/// A statement at the top level, with its decorators and its body.
#[derive(Debug, Default)]
pub(super) struct Block {
    /// As it is written, without the comments and empty lines between statements.
    pub(super) source: String,
    /// Its headers and simple statements; none is empty.
    pub(super) statements: Vec<Vec<Token>>,
}

#[derive(Debug, PartialEq)]
pub(super) struct Token {
    pub(super) text: String,
    pub(super) role: Role,
    /// The number of brackets around it.
    pub(super) depth: usize,
}

#[derive(Debug, PartialEq)]
pub(super) enum Role {
    /// A literal, a keyword, an operator, or the name of a keyword argument.
    Syntax,
    Used,
    /// The target of an assignment, a loop or `as`.
    Variable,
    Parameter,
    /// The name after `def` or `class`.
    Defined,
    /// A name that an import binds, with the top-level module.
    Imported(String),
    /// Any other name in an import.
    Path,
    /// With the name that begins its chain, such as `a` of `a.b.c`; empty if the chain begins with another value.
    Attribute(String),
}

/// The blocks of some code.
pub(super) fn blocks(code: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut is_decorated = false;
    for (written, shown) in Lexer::python().statements(code) {
        if blocks.is_empty() || !is_decorated && !shown.starts_with([' ', '\t']) {
            blocks.push(Block::default());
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

impl Block {
    pub(super) fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.statements.iter().flatten()
    }

    /// Its first token after the decorators, such as `def` or `import`.
    pub(super) fn keyword(&self) -> &str {
        let mut firsts = self.statements.iter().map(|tokens| tokens[0].text.as_str());
        firsts.find(|first| *first != "@").unwrap_or("")
    }

    pub(super) fn has(&self, text: &str) -> bool {
        self.tokens().any(|token| token.text == text)
    }

    /// The tokens that bind a name in the module.
    pub(super) fn globals(&self) -> impl Iterator<Item = &Token> {
        let is_definition = matches!(self.keyword(), "async" | "class" | "def");
        let bound = self.tokens().filter(|token| token.binds());
        bound.take(if is_definition { 1 } else { usize::MAX })
    }
}

impl Token {
    pub(super) fn binds(&self) -> bool {
        matches!(
            self.role,
            Role::Variable | Role::Parameter | Role::Defined | Role::Imported(_)
        )
    }
}

/// The names that these blocks use and do not bind.
pub(super) fn free(blocks: &[Block]) -> BTreeSet<&str> {
    let names = |is_wanted: fn(&&Token) -> bool| {
        let tokens = blocks.iter().flat_map(Block::tokens).filter(is_wanted);
        BTreeSet::from_iter(tokens.map(|token| token.text.as_str()))
    };
    &names(|token| token.role == Role::Used) - &names(|token| token.binds())
}

/// Whether a list with spaces has this word.
pub(super) fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// The tokens of a lexed statement, each with its depth. Tests have megabytes of literals, so most items that are literals
/// are skipped, and brackets without a name or a keyword are left empty.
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

/// The tokens of a header or a simple statement with their roles.
fn with_roles(tokens: &[(&str, usize)]) -> Vec<Token> {
    let text = |at: usize| tokens.get(at).map_or("", |(text, _)| *text);
    let is_name = |text: &str| super::is_name(text) && !is_listed(KEYWORDS, text);
    let import = tokens.iter().position(|(text, _)| *text == "import");
    let is_signature = text(0) == "def" || text(1) == "def";
    let targets_end = tokens.iter().rposition(|token| *token == ("=", 0)).unwrap_or(0);
    // `list` is the keyword whose names are being read, and `subscript` the depth of an open index or call.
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
            _ if !is_name(word) => Role::Syntax,
            Some(0) if before != "." && !is_renamed() => Role::Imported(root.to_owned()),
            Some(import @ 1..) if at > import && !is_renamed() => Role::Imported(text(1).to_owned()),
            Some(_) => Role::Path,
            None if before == "." => Role::Attribute(root.to_owned()),
            None if matches!(before, "def" | "class") => Role::Defined,
            None if list == "lambda" && before != "=" => Role::Parameter,
            None if is_signature && depth == 1 && matches!(before, "(" | "," | "*") => Role::Parameter,
            None if at == 0 && after == ":" => Role::Variable,
            None if before == "as" || after == ":=" || list == "for" && is_whole => Role::Variable,
            None if after == "=" && depth > 0 && before != ":" => Role::Syntax,
            None if at < targets_end && is_whole && subscript.is_none() && before != ":" => Role::Variable,
            None => Role::Used,
        }
    };
    let token = |(at, &(word, depth)): (usize, &(&str, usize))| Token {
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
    fn free_names_are_those_that_python_looks_up_elsewhere() {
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
            assert_eq!(Vec::from_iter(free(&blocks(code))).join(" "), expected, "{code}");
        }
    }
}
