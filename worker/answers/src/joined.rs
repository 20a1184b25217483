//! Adapts a chat model's answer to the tests of a *joined task*, in which the tests follow the program in the same
//! source file.
//!
//! The problem statement is either the start of that source file, up to the function's signature, or a complete program
//! to repair. The statement may present its code in a fenced block. A model may answer with a complete file, just the
//! function, or just the function's body, and may add a `main`. The tests provide their own `main`, use the statement's
//! imports, and may close braces that the program leaves open.
//!
//! `whole_file` adapts answers that define the function. This file adapts the others, and all answers under
//! [`ExtractionVersion::SECOND`], so its results for that version must not change.

mod modules;
mod outline;
mod statements;
mod whole_file;

use std::ops::Range;

use roundhouse_proto::language::words;
use roundhouse_proto::{ExtractionVersion, Language};

use self::outline::{CodeDefinition, SourceOutline, change_of_depth};
use crate::patch::PatchedProgram;
use crate::python::{last_word, mentions, places_of};

/// The name of the module that holds Rust tests.
const TESTS_MODULE: &str = "tests";
/// The prefix of a package declaration. A file can have only one such declaration.
const PACKAGE: &str = "package ";
/// PHP's opening and closing tags. PHP would treat the tests as plain text if the opening tag were missing or the
/// closing tag came before the tests.
const SCRIPT_MARKS: (&str, &str) = ("<?php", "?>");

/// A task whose program shares one source file with its tests, as described by the problem statement.
#[derive(Debug)]
pub struct JoinedTask<'a> {
    language: Language,
    statement: SourceOutline<'a>,
    open_braces: isize,
    /// The text after the statement's code block.
    instruction: &'a str,
    version: ExtractionVersion,
}

impl<'a> JoinedTask<'a> {
    /// Creates a task. `open_braces` is the number of braces that the program leaves open and the tests close.
    pub(crate) fn new(
        statement: &'a str,
        language: Language,
        open_braces: u8,
        version: ExtractionVersion,
    ) -> Self {
        Self {
            language,
            statement: SourceOutline::of(code_in(statement), language.definition()),
            instruction: match statement.rsplit_once("\n```") {
                Some((_, after)) if version > ExtractionVersion::SECOND => after,
                Some(_) | None => "",
            },
            open_braces: open_braces.into(),
            version,
        }
    }

    /// Returns the name of the function that the problem statement leaves unfinished. If the statement is a program to
    /// repair, returns the function that its instruction names in backticks, or else the last one that the tests call.
    pub fn function(&self) -> Option<&'a str> {
        let called = || {
            let defined = words(&self.statement.shown).filter_map(|word| self.statement.function(word));
            defined
                .filter(|function| !is_main(function) && !is_test(function))
                .last()
        };
        let named = || {
            let mut quoted = self.instruction.split('`').skip(1).step_by(2);
            quoted.find_map(|name| self.statement.function(name))
        };
        self.head()
            .or_else(named)
            .or_else(called)
            .map(|function| function.name)
    }

    /// Whether `code` defines the requested function.
    pub(crate) fn is_defined_in(&self, code: &str) -> bool {
        self.function().is_some_and(|name| {
            let code = self.outline(code);
            code.function(name).is_some() || code.declares(name)
        }) || self.version > ExtractionVersion::SECOND && self.as_plain_code(code).is_some()
    }

    /// Whether `program` leaves braces open. This is the case for a problem statement followed by a base model's
    /// completion.
    pub(crate) fn is_open(&self, program: &str) -> bool {
        self.outline(program).depth > 0
    }

    /// Builds the program that the tests are appended to. The result lists any import lines that were added.
    pub(crate) fn fit(&self, code: &str) -> PatchedProgram {
        let code = code.trim_end().strip_suffix(SCRIPT_MARKS.1).unwrap_or(code);
        if self.version > ExtractionVersion::SECOND
            && let Some(fitted) = self.fit_whole(code)
        {
            return fitted;
        }
        let code = without_exports(code);
        let whole = self.outline(&code);
        let code = without_unused_packages(&self.outline(&self.without_own_tests(&whole)), &whole);
        let code = self.after_beginning(&self.outline(&code));
        let PatchedProgram { program, added } = self.with_imports(&self.outline(&code));
        let program = with_open_braces(&self.outline(&program), self.open_braces);
        PatchedProgram { program, added }
    }

    fn outline<'c>(&self, code: &'c str) -> SourceOutline<'c> {
        SourceOutline::of(code, self.language.definition())
    }

    fn is_script(&self) -> bool {
        self.language.definition().entry_points.is_empty()
    }

    /// Returns the function whose body the problem statement leaves open.
    fn head(&self) -> Option<&CodeDefinition<'a>> {
        let mut all = self.statement.definitions.iter();
        all.rfind(|definition| definition.is_function && !definition.is_closed)
    }

    /// Removes `main` and the tests that follow the function.
    fn without_own_tests(&self, code: &SourceOutline<'_>) -> String {
        let requested = self.function();
        let function = requested.and_then(|name| code.function(name));
        // Treat a test as model-written if it comes after the requested function and no earlier code uses it.
        let is_own_test = |test: &CodeDefinition<'_>| {
            let precedes = |function: &CodeDefinition<'_>| {
                function.range.end <= test.range.start
                    && mentions(&code.shown[..test.range.start], test.name) == 0
            };
            test.depth == 0 && is_test(test) && function.is_some_and(precedes)
        };
        if !self.is_script() {
            return self.without_tests(code, is_own_test);
        }
        // In a script, the test functions and their calls come after the program, so remove everything from the first
        // test onwards.
        let is_repeated = |test: &&CodeDefinition<'_>| {
            is_own_test(test)
                || test.depth == 0 && is_test(test) && self.statement.function(test.name).is_some()
        };
        let first = code.definitions.iter().find(is_repeated);
        code.without(first.map(|test| test.range.start..code.text.len()))
    }

    /// Removes `main`, any class that contains only `main`, the answer's own tests, and definitions that the tests also
    /// provide.
    fn without_tests(
        &self,
        code: &SourceOutline<'_>,
        is_own_test: impl Fn(&CodeDefinition<'_>) -> bool,
    ) -> String {
        let requested = self.function();
        let part = |definition: &CodeDefinition<'_>| {
            let outer = code.outermost(definition);
            let is_blank =
                |range: Range<usize>| code.shown.get(range).is_some_and(|text| text.trim().is_empty());
            if Some(definition.name) == requested {
                None
            } else if is_main(definition) {
                let is_alone = is_blank(outer.body.start..definition.range.start)
                    && is_blank(definition.range.end..outer.body.end);
                Some(if is_alone { outer } else { definition }.range.clone())
            } else {
                let is_repeated = self.is_of_tests(definition.name) || is_own_test(definition);
                let is_module = definition.name == TESTS_MODULE && !definition.is_function;
                (definition.depth == 0 && (is_module || is_repeated)).then(|| definition.range.clone())
            }
        };
        code.without(code.definitions.iter().filter_map(part))
    }

    /// Whether `name` is a test helper, meaning that the problem statement contains tests after its program and defines
    /// `name` only for use by those tests.
    fn is_of_tests(&self, name: &str) -> bool {
        let SourceOutline {
            shown, definitions, ..
        } = &self.statement;
        let tests = definitions.iter().rfind(|definition| definition.depth == 0);
        let function = self.function().and_then(|name| self.statement.function(name));
        let Some((tests, function)) = tests.zip(function) else {
            return false;
        };
        let follows = |own: &CodeDefinition<'_>| own.name == name && own.range.start >= function.range.end;
        let (program, tests) = shown.split_at(tests.range.start);
        definitions.iter().any(|own| own.depth == 0 && follows(own))
            && mentions(program, name) <= 1
            && mentions(tests, name) > 0
    }

    /// Combines `code` with the start of the file, which the problem statement provides. A function body on its own is
    /// appended to the statement, and a method on its own is placed in the statement's class. If `code` has the
    /// complete function, the statement's other functions are added to `code`.
    fn after_beginning(&self, code: &SourceOutline<'_>) -> String {
        let (Some(head), statement) = (self.head(), &self.statement) else {
            return code.text.to_owned();
        };
        let own = code.function(head.name);
        let imports = imports_of(code);
        let rest = code.without(code.imports.iter().cloned());
        let rest = rest.replacen(SCRIPT_MARKS.0, "", 1);
        let is_repeated =
            |helper: &&CodeDefinition<'_>| code.definitions.iter().any(|own| own.name == helper.name);
        let helpers = statement.definitions.iter();
        let helpers =
            helpers.filter(|helper| helper.is_closed && helper.depth == head.depth && !is_main(helper));
        let beginning = match own {
            // A single-expression function has no braces.
            None if self.open_braces == 0 && code.declares(head.name) => return code.text.to_owned(),
            None => statement.text.to_owned(),
            Some(own) if own.depth < head.depth => {
                let repeated = helpers.filter(is_repeated).map(|helper| helper.range.clone());
                statement.without(repeated.chain(std::iter::once(head.range.start..statement.text.len())))
            }
            Some(own) => {
                let lacking = helpers.filter(|helper| !is_repeated(helper));
                let texts = lacking.map(|helper| format!("{}\n", &statement.text[helper.range.clone()]));
                let outer = code.outermost(own).range.clone();
                // The tests are appended inside the last class, so the class that contains the function must come last.
                let (middle, last) = match self.open_braces > 1 && code.depth == 0 {
                    true => (&code.text[outer.end..], &code.text[own.range.start..outer.end]),
                    false => ("", &code.text[own.range.start..]),
                };
                let (first, class) = (
                    &code.text[..outer.start],
                    &code.text[outer.start..own.range.start],
                );
                let middle = if middle.trim().is_empty() {
                    String::new()
                } else {
                    format!("{middle}\n")
                };
                return [first, &middle, class, &String::from_iter(texts), last].concat();
            }
        };
        let at = statement
            .imports
            .last()
            .map_or(0, |import| import.end)
            .min(beginning.len());
        let is_new = |import: &&String| !is_among(import, &imports_of(statement));
        let imports = imports.iter().filter(is_new).map(|import| format!("{import}\n"));
        let (before, after) = beginning.split_at_checked(at).unwrap_or(("", &beginning));
        let end = if after.ends_with('\n') { "" } else { "\n" };
        [before, &String::from_iter(imports), after, end, &rest].concat()
    }

    /// Adds the problem statement's imports that `code` lacks, placing them after the leading imports in `code`.
    fn with_imports(&self, code: &SourceOutline<'_>) -> PatchedProgram {
        let own = imports_of(code);
        let mut added = imports_of(&self.statement);
        // The tests rely on the problem statement's imported packages only if the statement is the start of the tests'
        // source file.
        let is_file = added.iter().any(|import| import.starts_with(PACKAGE));
        let is_usable = |import: &str| is_file || package_of(import).is_none_or(|name| uses(code, name));
        let is_isolated = self.version > ExtractionVersion::SECOND && self.language == Language::Rust;
        let is_present = |import: &String| match is_isolated {
            true => own.contains(import),
            false => is_among(import, &own),
        };
        added.retain(|import| !is_present(import) && is_usable(import));
        let is_script = |text: &str| text.trim_start().starts_with(SCRIPT_MARKS.0);
        if is_script(self.statement.text) && !is_script(code.text) {
            added.insert(0, SCRIPT_MARKS.0.to_owned());
        }
        let body = code
            .definitions
            .first()
            .map_or(code.text.len(), |first| first.range.start);
        let last = code.imports.iter().rfind(|import| import.end <= body);
        let (before, after) = code.text.split_at(last.map_or(0, |import| import.end));
        let lines = |is_first: bool| {
            let is_wanted = |line: &&String| is_first == (line.starts_with(PACKAGE) || is_script(line));
            String::from_iter(added.iter().filter(is_wanted).map(|line| format!("{line}\n")))
        };
        let mut imports = lines(false);
        if is_isolated && !added.is_empty() && added.iter().all(|import| import.starts_with("use ")) {
            // The code's own imports and definitions take precedence over names that are imported with `*`.
            let public = String::from_iter(added.iter().map(|import| format!("    pub {import}\n")));
            imports = format!("mod statement_imports {{\n{public}}}\nuse statement_imports::*;\n");
        }
        let program = [&lines(true), before, &imports, after].concat();
        PatchedProgram { program, added }
    }
}

/// Adjusts `code` so that it leaves exactly `open_braces` open. When a closing brace is removed, everything after it is
/// removed too.
fn with_open_braces(code: &SourceOutline<'_>, open_braces: isize) -> String {
    let (mut end, mut depth) = (code.text.len(), code.depth);
    for (at, sign) in code.shown.bytes().enumerate().rev() {
        if depth >= open_braces {
            break;
        }
        depth -= change_of_depth(sign);
        end = at;
    }
    if depth < open_braces {
        return code.text.to_owned();
    }
    let closing = "}\n".repeat((depth - open_braces).unsigned_abs());
    format!("{}\n{closing}", code.text[..end].trim_end())
}

/// Removes `export` keywords, which would turn a script into a module.
fn without_exports(code: &str) -> String {
    let plain = |line: &str| {
        let rest = line
            .strip_prefix("export default ")
            .or(line.strip_prefix("export "));
        let is_definition = |rest: &&str| ["function ", "const "].iter().any(|word| rest.starts_with(word));
        rest.filter(is_definition).unwrap_or(line).to_owned()
    };
    code.split_inclusive('\n').map(plain).collect()
}

/// Returns the first fenced block in a problem statement, or the entire statement if there is none.
fn code_in(statement: &str) -> &str {
    let mut fences = statement.match_indices("```").map(|(at, _)| at);
    let mut next = || fences.find(|at| *at == 0 || statement[..*at].ends_with('\n'));
    let block = next()
        .zip(next())
        .and_then(|(start, end)| statement[start..end].split_once('\n'));
    block.map_or(statement, |(_, code)| code)
}

/// Removes the imports that are used in the original answer (`whole`) but no longer in `code`. Go rejects unused
/// imports.
fn without_unused_packages(code: &SourceOutline<'_>, whole: &SourceOutline<'_>) -> String {
    let mut unused = Vec::new();
    for import in &code.imports {
        let mut start = import.start;
        for line in code.text[import.clone()].split_inclusive('\n') {
            if package_of(line).is_some_and(|name| uses(whole, name) && !uses(code, name)) {
                unused.push(start..start + line.len());
            }
            start += line.len();
        }
    }
    code.without(unused)
}

/// Returns the package name from a line such as `import "math/rand"`, or from an item in an import group.
fn package_of(line: &str) -> Option<&str> {
    let path = line.trim().trim_start_matches("import").trim_start();
    path.strip_prefix('"')?.strip_suffix('"')?.rsplit('/').next()
}

fn uses(code: &SourceOutline<'_>, package: &str) -> bool {
    places_of(&code.shown, package).any(|at| code.shown[at + package.len()..].starts_with('.'))
}

fn is_main(definition: &CodeDefinition<'_>) -> bool {
    definition.is_function && definition.name.eq_ignore_ascii_case("main")
}

fn is_test(definition: &CodeDefinition<'_>) -> bool {
    definition.name.to_ascii_lowercase().starts_with("test")
}

/// Returns the imports in the code. Each line of a group such as `import ( … )` becomes a separate statement.
fn imports_of(code: &SourceOutline<'_>) -> Vec<String> {
    let mut imports = Vec::new();
    for range in &code.imports {
        let text = code.text[range.clone()].trim();
        match text.strip_suffix(')').and_then(|text| text.split_once('(')) {
            Some((keyword, group)) if keyword.trim() == "import" => {
                let items = group.lines().map(str::trim).filter(|item| item.contains('"'));
                imports.extend(items.map(|item| format!("import {item}")));
            }
            _ => imports.extend((text != SCRIPT_MARKS.0).then(|| text.to_owned())),
        }
    }
    imports
}

/// Whether `import` duplicates or conflicts with any import in `others`.
fn is_among(import: &str, others: &[String]) -> bool {
    let bare = |text: &str| String::from_iter(text.split("//").next().unwrap_or(text).split_whitespace());
    others.iter().any(|other| {
        bare(other) == bare(import)
            || other.starts_with(PACKAGE) && import.starts_with(PACKAGE)
            || names_bound(other).any(|name| names_bound(import).any(|own| own == name))
    })
}

/// The names that a statement such as `use a::{B, c::D};` binds. A file may bind each of them only once.
fn names_bound(import: &str) -> impl Iterator<Item = &str> {
    let items = import.strip_prefix("use ").unwrap_or("").split([',', '}', ';']);
    let names = items.map(|item| last_word(item.trim_end()));
    names.filter(|name| !name.is_empty() && *name != "self")
}

#[cfg(test)]
mod tests;
