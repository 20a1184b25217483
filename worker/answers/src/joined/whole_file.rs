//! Adapts an answer that defines the requested function. If the answer is valid on its own, it stays valid: nothing that
//! the function needs is removed, whatever the order of the definitions.

use std::ops::Range;

use roundhouse_proto::ExtractionVersion;
use roundhouse_proto::language::{JoinedTestRules, words};

use super::outline::{CodeDefinition, SourceOutline};
use super::statements::{TopStatement, without_examples};
use super::{JoinedTask, is_main, is_test, modules};
use crate::patch::PatchedProgram;
use crate::python::{mentions, places_of};

const PRIVATE: &str = "private";
/// The number of test definitions that are checked for a use by the function. The others are kept.
const TESTS_MAX: usize = 200;

impl JoinedTask<'_> {
    /// Returns `None` if `code` does not define the function.
    pub(super) fn fit_whole(&self, code: &str) -> Option<PatchedProgram> {
        let (name, rules) = (self.function()?, self.language.joined().ok()?);
        let plain = self.as_plain_code(code)?;
        let whole = self.file(&plain);
        let code = match self.is_script() {
            true => {
                let required = Vec::from_iter(self.helpers().map(|helper| helper.name).chain([name]));
                let code = without_examples(&whole, name, &required, self.language.has_tag("bash"));
                // Statements that were not told apart would take the function with them.
                if defines(&self.file(&code), name) {
                    code
                } else {
                    plain.clone()
                }
            }
            false => {
                let unused = unused_tests(&whole);
                self.without_tests(&whole, |test| unused.contains(&test.range))
            }
        };
        let code = modules::with_used_packages(&self.file(&code), &whole);
        let code = modules::without_test_names(&self.file(&code), rules, name);
        let code = self.with_helpers(&self.file(&code), name);
        let code = self.without_private_methods(&self.file(&code));
        let PatchedProgram { program, added } = self.with_imports(&self.file(&code));
        let program = super::with_open_braces(&self.file(&program), 0);
        let mut program = self.reopened(&self.file(&program), rules);
        let is_ambiguous =
            words(&rules.library_names).any(|taken| taken == name) && program.contains("using namespace std");
        if is_ambiguous && self.open_braces == 1 && self.version > ExtractionVersion::FOURTH {
            // Such tests name the function without calling it, so its arguments cannot tell the two apart.
            program = format!("{}\n#define {name} ::{name}\n", program.trim_end());
        }
        Some(PatchedProgram { program, added })
    }

    /// Returns `code` without the lines that make it a module, or `None` if it does not define the function.
    pub(super) fn as_plain_code(&self, code: &str) -> Option<String> {
        let (name, rules) = (self.function()?, self.language.joined().ok()?);
        let depth = self.statement.function(name)?.depth;
        let mut code = code.to_owned();
        if depth > 0 {
            code = modules::with_method_braces(&self.file(&code), [name, "Main"]);
            let outline = self.file(&code);
            if outline.function(name).is_none() {
                // The outline finds only definitions that begin a line.
                let breaks = outline.shown.match_indices(['{', '}', ';']);
                code = outline.edited(breaks.map(|(at, _)| (at + 1..at + 1, "\n".to_owned())));
            }
        }
        code = modules::without_namespaces(&self.file(&code), rules);
        if self
            .file(&code)
            .function(name)
            .is_none_or(|own| own.depth >= depth)
        {
            code = modules::without_module_lines(&self.file(&code), rules);
        }
        let outline = self.file(&code);
        let is_defined = if depth == 0 {
            defines(&outline, name)
        } else {
            outline.function(name).is_some()
        };
        is_defined.then_some(code)
    }

    fn file<'c>(&self, code: &'c str) -> SourceOutline<'c> {
        match self.is_script() {
            true => SourceOutline::of_script(code, self.language.definition()),
            false => self.outline(code),
        }
    }

    /// Returns the functions that the problem statement defines before the requested one. The tests may call them.
    fn helpers(&self) -> impl Iterator<Item = &CodeDefinition<'_>> {
        let function = self.function().and_then(|name| self.statement.function(name));
        self.statement.definitions.iter().filter(move |helper| {
            function.is_some_and(|function| {
                helper.depth == function.depth && helper.range.end <= function.range.start
            })
        })
    }

    /// Adds the statement's helpers that `code` lacks, and the statement's class if `code` has only methods.
    fn with_helpers(&self, code: &SourceOutline<'_>, function: &str) -> String {
        // A program to repair has no beginning, so its top-level helpers are appended, as in a script.
        let has_beginning = |own: &CodeDefinition<'_>| self.head().is_some() || own.depth > 0;
        if !self.is_script() && code.function(function).is_some_and(has_beginning) {
            return self.after_beginning(code);
        }
        let lacking = self
            .helpers()
            .filter(|helper| !is_main(helper) && !defines(code, helper.name));
        let texts = lacking.map(|helper| format!("\n{}\n", &self.statement.text[helper.range.clone()]));
        code.text.to_owned() + &String::from_iter(texts)
    }

    /// Removes `private` from the methods of top-level classes, if the tests are in a class of their own.
    fn without_private_methods(&self, code: &SourceOutline<'_>) -> String {
        let methods = (code.definitions.iter())
            .filter(|own| self.open_braces == 0 && own.is_function && own.depth == 1);
        let keyword = |own: &CodeDefinition<'_>| {
            let head = &code.shown[own.range.start..own.body.start];
            let at = places_of(head, PRIVATE).find(|at| head[at + PRIVATE.len()..].starts_with(' '))?;
            Some(own.range.start + at..own.range.start + at + PRIVATE.len() + 1)
        };
        code.without(methods.filter_map(keyword))
    }

    /// Leaves open as many braces of a complete program as the tests close. The outer ones are the program's own, so that
    /// the tests become members of its class. The innermost is its own only if nothing follows that brace.
    fn reopened(&self, code: &SourceOutline<'_>, rules: &JoinedTestRules) -> String {
        let mut end = code.text.len();
        for _ in 1..self.open_braces {
            end = code.shown[..end].rfind('}').unwrap_or(end);
        }
        let inside = code.shown[..end].trim_end().strip_suffix('}');
        let block = match inside.filter(|inside| inside.ends_with(char::is_whitespace)) {
            _ if self.open_braces == 0 => String::new(),
            Some(inside) => {
                end = inside.len();
                String::new()
            }
            None => format!("{}\n", rules.open_block.as_deref().unwrap_or("{")),
        };
        format!("{}\n{block}", code.text[..end].trim_end())
    }
}

/// Whether `code` has a function of this name, with or without braces. A function's body may have a variable of that name.
fn defines(code: &SourceOutline<'_>, name: &str) -> bool {
    if code.function(name).is_some() {
        return true;
    }
    let statements = TopStatement::all_of(code);
    let text = |statement: &TopStatement<'_>| &code.shown[statement.range.clone()];
    let is_function = |statement: &TopStatement<'_>| {
        let head = text(statement).split('(').next().unwrap_or_default();
        let is_script_variable = ["const ", "let ", "var "]
            .iter()
            .any(|word| head.starts_with(word));
        statement.declares(name)
            && !head.starts_with([' ', '\t'])
            && (is_script_variable || !head.contains('='))
    };
    let is_body = code.depth < 0
        || statements
            .iter()
            .any(|own| words(text(own)).next() == Some("return"));
    !is_body && statements.iter().any(is_function)
}

/// Returns the top-level definitions with a test's name that only `main` and other such tests use.
fn unused_tests(code: &SourceOutline<'_>) -> Vec<Range<usize>> {
    let mains = code.definitions.iter().filter(|own| is_main(own));
    let tests = code
        .definitions
        .iter()
        .filter(|own| own.depth == 0 && is_test(own));
    let mut tests = Vec::from_iter(tests.take(TESTS_MAX));
    loop {
        let removed = tests.iter().copied().chain(mains.clone());
        let rest = super::outline::edited(&code.shown, removed.map(|own| (own.range.clone(), String::new())));
        if tests
            .extract_if(.., |test| mentions(&rest, test.name) > 0)
            .count()
            == 0
        {
            return tests.iter().map(|test| test.range.clone()).collect();
        }
    }
}
