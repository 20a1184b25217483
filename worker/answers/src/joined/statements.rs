//! Splits a file into its top-level statements, and removes a script's own examples and tests.

use std::collections::BTreeSet;
use std::ops::Range;

use roundhouse_proto::language::{is_word, words};

use super::outline::SourceOutline;
use crate::python::{is_listed, places_of};

/// Words that continue the statement before them, even if they are not indented.
const CONTINUATIONS: &str = "catch, do, done, elif, else, elseif, esac, fi, finally, then, where";
/// Words that come before the name in a declaration, or begin a statement that declares nothing.
const KEYWORDS: &str = "async, const, declare, export, let, local, r, readonly, var";
const CONTROL: &str = "await, echo, else, for, if, new, print, return, while";
/// Signs that a top-level statement of a shell script belongs to its command-line interface.
const SHELL_INTERFACE: [&str; 8] = ["$1", "${1", "$@", "$*", "$#", "BASH_SOURCE", "exit", "read "];
/// The size beyond which a script keeps its examples, since the search for them takes quadratic time.
const SCRIPT_BYTES_MAX: usize = 32 << 10;

/// A statement at the top level of a file.
pub(super) struct TopStatement<'a> {
    /// From the start of its first line to the end of its last one.
    pub(super) range: Range<usize>,
    /// The functions and types that it defines.
    definitions: Vec<&'a str>,
    /// The names that it declares or assigns to, apart from `definitions`.
    variables: Vec<&'a str>,
}

impl<'a> TopStatement<'a> {
    /// Returns the statements of a file. A line continues a statement if it is indented more, or if a bracket is open.
    pub(super) fn all_of(code: &'a SourceOutline<'_>) -> Vec<Self> {
        let mut ranges: Vec<Range<usize>> = Vec::new();
        let (mut start, mut brackets, mut indent) = (0, 0_usize, 0);
        for line in code.shown.split_inclusive('\n') {
            let (bare, end) = (line.trim_start(), start + line.len());
            let first = bare.split(|sign| !is_word(sign)).next().unwrap_or_default();
            let continues = brackets > 0
                || line.len() - bare.len() > indent
                || is_listed(CONTINUATIONS, first)
                || bare.starts_with(['"', '{', '}', ')', '.', '?', ':', '&', '|', '+']);
            match ranges.last_mut() {
                _ if bare.is_empty() => {}
                Some(last) if continues => last.end = end,
                _ => {
                    ranges.push(start..end);
                    indent = line.len() - bare.len();
                }
            }
            brackets = (brackets + line.matches(['(', '[', '{']).count())
                .saturating_sub(line.matches([')', ']', '}']).count());
            start = end;
        }
        let mut outermost = code.definitions.iter().filter(|own| own.depth == 0).peekable();
        let statement = |range: Range<usize>| {
            let inside = std::iter::from_fn(|| outermost.next_if(|own| own.body.start <= range.end));
            let definitions = Vec::from_iter(inside.map(|own| own.name));
            let mut variables = declared_names(&code.shown[range.clone()]);
            variables.retain(|name| !definitions.contains(name));
            Self {
                range,
                definitions,
                variables,
            }
        };
        ranges.into_iter().map(statement).collect()
    }

    pub(super) fn declares(&self, name: &str) -> bool {
        self.definitions.contains(&name) || self.variables.contains(&name)
    }

    fn names(&self) -> impl Iterator<Item = &'a str> {
        self.definitions.iter().chain(&self.variables).copied()
    }
}

/// Returns the names that a masked statement declares, as in `let a: T = …`, `a.b = …` and `fn a<T>(…)`.
fn declared_names(statement: &str) -> Vec<&str> {
    let line = statement.lines().next().unwrap_or_default();
    let head = line.split(['(', '=', '"']).next().unwrap_or_default();
    let is_assignment = line[head.len()..].starts_with('=');
    if words(head).next().is_none_or(|first| is_listed(CONTROL, first)) {
        return Vec::new();
    }
    let untyped = match is_assignment && !head.contains('{') {
        true => head.split(':').next().unwrap_or(head),
        false => head
            .split('<')
            .next()
            .filter(|_| head.ends_with('>'))
            .unwrap_or(head),
    };
    let mut names = Vec::from_iter(words(untyped).filter(|word| !is_listed(KEYWORDS, word)));
    if !is_assignment {
        let is_signature = line[head.len()..].starts_with('(') && untyped.trim().contains(' ');
        names = Vec::from_iter(
            names
                .pop()
                .filter(|_| is_signature && !untyped.contains(['.', '$'])),
        );
    }
    names
}

/// Removes the statements that use `function`, directly or through each other, unless a function in `required` needs
/// them. These are the script's examples, tests and exports.
pub(super) fn without_examples(
    code: &SourceOutline<'_>,
    function: &str,
    required: &[&str],
    is_shell: bool,
) -> String {
    if code.text.len() > SCRIPT_BYTES_MAX {
        return code.text.to_owned();
    }
    let statements = TopStatement::all_of(code);
    // Strings count too, since they may contain code.
    let text = |statement: &TopStatement<'_>| &code.text[statement.range.clone()];
    let mut needed = BTreeSet::from_iter(required.iter().copied());
    // A shell function's variables are global by default, so their names do not show what the function needs.
    let is_needed = |statement: &TopStatement<'_>, needed: &BTreeSet<&str>| {
        let variables = statement.variables.iter().filter(|_| !is_shell);
        (statement.definitions.iter().chain(variables)).any(|name| needed.contains(name))
    };
    let mut others = Vec::from_iter(&statements);
    while let Some(at) = others.iter().position(|statement| is_needed(statement, &needed)) {
        needed.extend(words(text(others.remove(at))));
    }
    if !is_shell {
        // A statement such as `table.push(…)` may prepare what the function needs.
        let data = statements.iter().flat_map(|statement| &statement.variables);
        let data = BTreeSet::from_iter(data.filter(|name| needed.contains(*name) && **name != function));
        others.retain(|statement| {
            statement.names().next().is_some() || !words(text(statement)).any(|word| data.contains(&word))
        });
    }
    let uses = |statement: &TopStatement<'_>, name: &str| {
        places_of(text(statement), name).any(|at| !text(statement)[..at].ends_with(['.', '>']))
    };
    let is_interface = |statement: &TopStatement<'_>| {
        let has_sign = SHELL_INTERFACE.iter().any(|sign| text(statement).contains(sign));
        is_shell && statement.definitions.is_empty() && has_sign
    };
    let (mut examples, mut names) = (Vec::new(), vec![function]);
    while let Some(name) = names.pop() {
        for example in others.extract_if(.., |other| uses(other, name) || is_interface(other)) {
            names.extend(example.names());
            examples.push(example.range.clone());
        }
    }
    code.without(examples)
}
