//! Finds the arguments and results that a test cannot share with a program in another process.

use std::collections::BTreeSet;

use roundhouse_proto::language::words;
use roundhouse_text::quote::quoted;

use super::{TestScope, text};
use crate::rows::names::{LITERAL, PythonToken, TokenRole, is_listed};

/// Functions that return an object whose state changes with use, but is not copied back. So do those of `itertools`.
const STATEFUL: &str = "array enumerate filter map Random reversed zip";
/// A test with this many statements may call the function as often as a loop does.
const MANY_STATEMENTS: usize = 100;
/// A test may build a large value if it has a number of this size, or a text of this length.
const LARGE_NUMBER: u64 = 200;
const LARGE_TEST_BYTES: usize = 20_000;

impl<'a> TestScope<'a> {
    /// Names a variable with an iterator or a similar object, if the test passes it to the function.
    pub(super) fn stateful_argument(&self) -> Option<String> {
        let is_stateful = |value: &[PythonToken]| {
            let is_generator =
                text(value, 0) == "(" && value.iter().any(|it| it.text == "for" && it.depth == 1);
            let mut outermost = value.iter().filter(|it| it.depth == 0).map(|it| it.text.as_str());
            is_generator
                || outermost.any(|it| is_listed(STATEFUL, it) || self.modules.get(it) == Some(&"itertools"))
        };
        let stateful = self.assigned(is_stateful);
        let name = self.statements().find_map(|it| self.passed(it, &stateful))?;
        Some(format!(
            "a test passes {}, whose state is not copied back",
            quoted(name)
        ))
    }

    /// Names a variable with a collection, if the test passes it in a loop. Each of those calls would copy it.
    pub(super) fn repeated_argument(&self) -> Option<String> {
        let is_collection = |value: &[PythonToken]| {
            let is_product = |at: usize| {
                text(value, at) == "*" && text(value, at - 1) != "*" && text(value, at + 1) != "*"
            };
            (1..value.len()).any(is_product) || value.iter().any(|it| is_listed("( [ {", &it.text))
        };
        let (collections, is_long) = (
            self.assigned(is_collection),
            self.statements().count() > MANY_STATEMENTS,
        );
        let name = self.blocks.iter().find_map(|block| {
            let mut reused = BTreeSet::new();
            block.statements.iter().find_map(|tokens| {
                if is_listed("for while", text(tokens, 0)) || is_long && block.keyword() == "assert" {
                    reused.clone_from(&collections);
                }
                for token in tokens.iter().filter(|it| it.binds()) {
                    reused.remove(token.text.as_str());
                }
                // A comprehension makes its calls within brackets.
                let is_call = |it: &PythonToken| self.may_be_function(it) && it.depth > 0;
                let is_repeated = tokens.iter().any(is_call) && tokens.iter().any(|it| it.text == "for");
                let names = if is_repeated { &collections } else { &reused };
                self.passed(tokens, names)
            })
        })?;
        Some(format!(
            "a test passes {} to many calls, and each would copy it",
            quoted(name)
        ))
    }

    /// Returns the variables that are assigned an expression for which `is_wanted` holds.
    fn assigned(&self, is_wanted: impl Fn(&[PythonToken]) -> bool) -> BTreeSet<&'a str> {
        let assignments = self
            .statements()
            .filter(|it| text(it, 1) == "=" && is_wanted(&it[2..]));
        assignments.map(|tokens| text(tokens, 0)).collect()
    }

    /// Returns the first of `names` that the statement passes to the function as a whole.
    fn passed<'t>(&self, tokens: &'t [PythonToken], names: &BTreeSet<&str>) -> Option<&'t str> {
        let mut passed = tokens.iter().enumerate().zip(self.in_arguments(tokens));
        let found = passed.find(|((at, token), is_argument)| {
            let is_whole = token.role == TokenRole::Used && matches!(text(tokens, at + 1), "," | ")" | "]");
            *is_argument && is_whole && names.contains(token.text.as_str())
        });
        found.map(|((_, token), _)| token.text.as_str())
    }

    /// Returns the reason, if any, why arguments and results cannot be copied between processes. Copying fails if a
    /// later statement mutates a result, or reads an argument whose mutations are not copied back.
    pub(super) fn needs_identity(&self) -> Option<String> {
        let (mut results, mut arguments) = (BTreeSet::new(), BTreeSet::new());
        for tokens in self.statements() {
            let is_call = |at: &usize| self.may_be_function(&tokens[*at]) && text(tokens, at + 1) == "(";
            // `map(f, rows)` passes the items of `rows`, which are no variables.
            let mapped = tokens
                .windows(5)
                .filter(|it| it[0].text == "map" && self.may_be_function(&it[2]));
            let mapped = Vec::from_iter(
                mapped
                    .map(|it| &it[4])
                    .filter(|it| self.variables.contains(&*it.text)),
            );
            let first = text(tokens, 0);
            if results.contains(first) && matches!(text(tokens, 1), "[" | ".") {
                return Some(format!("a test changes the result {}", quoted(first)));
            }
            if mapped.is_empty() && !(0..tokens.len()).any(|at| is_call(&at)) {
                let Some(argument) = tokens.iter().find(|it| arguments.contains(&*it.text)) else {
                    continue;
                };
                return Some(format!(
                    "a test looks at the argument {} again",
                    quoted(&argument.text)
                ));
            }
            results.extend((text(tokens, 1) == "=").then_some(first));
            arguments.extend(mapped.iter().map(|it| &*it.text));
            let passed = tokens.iter().enumerate().zip(self.in_arguments(tokens));
            arguments.extend(passed.filter_map(|((at, token), is_argument)| {
                let (before, after) = (text(tokens, at.wrapping_sub(1)), text(tokens, at + 1));
                let is_copied = match token.role {
                    TokenRole::Used => {
                        before == "*"
                            || after == "["
                            || self.has_numpy && self.variables.contains(&*token.text)
                    }
                    TokenRole::Attribute(_) => after != "(",
                    _ => false,
                };
                (is_argument && is_copied).then_some(&*token.text)
            }));
        }
        None
    }

    /// Whether the statement calls the tested function, discards the result, and passes arguments whose mutations would
    /// not be copied back.
    pub(super) fn discards_result(&self, tokens: &[PythonToken], in_arguments: &[bool]) -> bool {
        let [function, _, arguments @ .., _] = tokens else {
            return false;
        };
        let is_call = self.may_be_function(function) && !in_arguments[2..tokens.len() - 1].contains(&false);
        let is_plain = |(at, token): (usize, &PythonToken)| match token.role {
            TokenRole::Used => {
                token.depth == 1 && !self.has_numpy && !is_listed("( [ .", text(arguments, at + 1))
            }
            _ => token.text != "*" || text(arguments, at + 1) == LITERAL,
        };
        is_call && !arguments.iter().enumerate().all(is_plain)
    }
}

/// Whether the `for` token at index `at` is part of a generator expression that no other call consumes.
pub(super) fn is_in_generator(tokens: &[PythonToken], at: usize, scope: &TestScope<'_>) -> bool {
    let opener = tokens[..at]
        .iter()
        .rposition(|token| token.depth < tokens[at].depth);
    opener
        .filter(|opener| *opener > 0 && tokens[*opener].text == "(")
        .is_some_and(|opener| {
            let callee = &tokens[opener - 1];
            callee.role == TokenRole::Syntax || scope.may_be_function(callee)
        })
}

/// Whether the test has a long literal, or seems to compute a large value.
pub(super) fn may_be_large(test: &str) -> bool {
    let is_large = |word: &str| {
        word.replace('_', "")
            .parse()
            .is_ok_and(|it: u64| it >= LARGE_NUMBER)
    };
    let has_size = || test.contains("**") || test.contains("<<") || words(test).any(is_large);
    test.len() > LARGE_TEST_BYTES || (test.contains("range") || test.contains('*')) && has_size()
}
