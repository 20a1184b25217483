//! Adapts an answer that defines the requested function. If the answer is valid on its own, it stays valid: nothing that
//! the function needs is removed, whatever the order of the definitions.

use std::ops::Range;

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
        let name = self.function()?;
        let rules = self.language.joined().ok()?;
        let plain = self.as_plain_code(code)?;
        let whole = self.file(&plain);

        let code = if self.is_script() {
            self.script_without_examples(&whole, name)
        } else {
            let unused = unused_tests(&whole);
            self.without_tests(&whole, |test| unused.contains(&test.range))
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
        if is_ambiguous && self.open_braces == 1 && self.version.prefers_own_function_to_std() {
            // Such tests name the function without calling it, so its arguments cannot tell the two apart.
            program = format!("{}\n#define {name} ::{name}\n", program.trim_end());
        }

        Some(PatchedProgram { program, added })
    }

    /// Removes a script's own examples and tests, unless `function` would be lost too.
    fn script_without_examples(&self, script: &SourceOutline<'_>, function: &str) -> String {
        let mut required: Vec<&str> = self.helpers().map(|helper| helper.name).collect();
        required.push(function);
        let code = without_examples(script, function, &required, self.language.has_tag("bash"));

        // Statements that were not told apart would take the function with them.
        if defines(&self.file(&code), function) {
            code
        } else {
            script.text.to_owned()
        }
    }

    /// Returns `code` without the lines that make it a module, or `None` if it does not define the function.
    pub(super) fn as_plain_code(&self, code: &str) -> Option<String> {
        let name = self.function()?;
        let rules = self.language.joined().ok()?;
        let depth = self.statement.function(name)?.depth;

        let mut code = code.to_owned();
        if depth > 0 {
            code = modules::with_method_braces(&self.file(&code), [name, "Main"]);
            let outline = self.file(&code);
            if outline.function(name).is_none() {
                // The outline finds only definitions that begin a line.
                let breaks = outline.masked.match_indices(['{', '}', ';']);
                code = outline.edited(breaks.map(|(at, _)| (at + 1..at + 1, "\n".to_owned())));
            }
        }

        code = modules::without_namespaces(&self.file(&code), rules);
        let answer_depth = self.file(&code).function(name).map(|function| function.depth);
        if answer_depth.is_none_or(|answer_depth| answer_depth >= depth) {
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
        if self.is_script() {
            SourceOutline::for_script(code, self.language.definition())
        } else {
            self.outline(code)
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
        let has_beginning = |definition: &CodeDefinition<'_>| self.head().is_some() || definition.depth > 0;
        if !self.is_script() && code.function(function).is_some_and(has_beginning) {
            return self.after_beginning(code);
        }

        let missing_helpers: String = self
            .helpers()
            .filter(|helper| !is_main(helper) && !defines(code, helper.name))
            .map(|helper| format!("\n{}\n", &self.statement.text[helper.range.clone()]))
            .collect();
        code.text.to_owned() + &missing_helpers
    }

    /// Removes `private` from the methods of top-level classes, if the tests are in a class of their own.
    fn without_private_methods(&self, code: &SourceOutline<'_>) -> String {
        if self.open_braces != 0 {
            return code.text.to_owned();
        }

        let methods = code
            .definitions
            .iter()
            .filter(|definition| definition.is_function && definition.depth == 1);
        let keywords = methods.filter_map(|method| {
            let head = &code.masked[method.range.start..method.body.start];
            let at = places_of(head, PRIVATE).find(|at| head[at + PRIVATE.len()..].starts_with(' '))?;
            let start = method.range.start + at;
            Some(start..start + PRIVATE.len() + 1)
        });
        code.without(keywords)
    }

    /// Leaves open as many braces of a complete program as the tests close. The outer ones are the program's own, so that
    /// the tests become members of its class. The innermost is its own only if nothing follows that brace.
    fn reopened(&self, code: &SourceOutline<'_>, rules: &JoinedTestRules) -> String {
        if self.open_braces == 0 {
            return format!("{}\n", code.text.trim_end());
        }

        let mut end = code.text.len();
        for _ in 1..self.open_braces {
            end = code.masked[..end].rfind('}').unwrap_or(end);
        }

        if let Some(inside) = code.masked[..end].trim_end().strip_suffix('}')
            && inside.ends_with(char::is_whitespace)
        {
            return format!("{}\n", code.text[..inside.len()].trim_end());
        }

        let open_block = rules.open_block.as_deref().unwrap_or("{");
        format!("{}\n{open_block}\n", code.text[..end].trim_end())
    }
}

/// Whether `code` has a function of this name, with or without braces. A function's body may have a variable of that name.
fn defines(code: &SourceOutline<'_>, name: &str) -> bool {
    if code.function(name).is_some() {
        return true;
    }

    let statements = TopStatement::split(code);
    let text = |statement: &TopStatement<'_>| &code.masked[statement.range.clone()];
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
            .any(|statement| words(text(statement)).next() == Some("return"));
    !is_body && statements.iter().any(is_function)
}

/// Returns the top-level definitions with a test's name that only `main` and other such tests use.
fn unused_tests(code: &SourceOutline<'_>) -> Vec<Range<usize>> {
    let mains = code.definitions.iter().filter(|definition| is_main(definition));
    let mut tests: Vec<&CodeDefinition<'_>> = code
        .definitions
        .iter()
        .filter(|definition| definition.depth == 0 && is_test(definition))
        .take(TESTS_MAX)
        .collect();

    loop {
        let removals = tests
            .iter()
            .copied()
            .chain(mains.clone())
            .map(|definition| (definition.range.clone(), String::new()));
        let rest = super::outline::edited(&code.masked, removals);

        let count_before = tests.len();
        tests.retain(|test| mentions(&rest, test.name) == 0);
        if tests.len() == count_before {
            return tests.iter().map(|test| test.range.clone()).collect();
        }
    }
}
