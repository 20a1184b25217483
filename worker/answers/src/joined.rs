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
mod prose;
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
/// PHP's opening tag. PHP would treat the tests as plain text if it were missing.
const PHP_OPENING_TAG: &str = "<?php";
/// PHP's closing tag. PHP would treat the tests as plain text if it came before them.
const PHP_CLOSING_TAG: &str = "?>";

/// A task whose program shares one source file with its tests, as described by the problem statement.
#[derive(Debug)]
pub struct JoinedTask<'a> {
    language: Language,
    statement: SourceOutline<'a>,
    /// The byte ranges of `statement` that are not code.
    prose: Vec<Range<usize>>,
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
        let instruction = match statement.rsplit_once("\n```") {
            Some((_, after)) if version.reads_repair_instruction() => after,
            Some(_) | None => "",
        };

        let code = code_in(statement);
        let is_fenced = code.len() < statement.len();
        let prose = if version.drops_statement_prose() && !is_fenced {
            prose::find(code, language.definition())
        } else {
            Vec::new()
        };

        Self {
            language,
            statement: SourceOutline::for_statement(code, &prose, language.definition()),
            prose,
            instruction,
            open_braces: open_braces.into(),
            version,
        }
    }

    /// Returns the name of the function that the problem statement leaves unfinished. If the statement is a program to
    /// repair, returns the function that its instruction names in backticks, or else the last one that the tests call.
    pub fn function(&self) -> Option<&'a str> {
        let called = || {
            let defined = words(&self.statement.masked).filter_map(|word| self.statement.function(word));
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

    /// Returns the code of the problem statement.
    pub(crate) fn beginning(&self) -> String {
        self.statement.without(self.prose.iter().cloned())
    }

    /// Whether `code` defines the requested function.
    pub(crate) fn is_defined_in(&self, code: &str) -> bool {
        if let Some(name) = self.function() {
            let outline = self.outline(code);
            if outline.function(name).is_some() || outline.declares(name) {
                return true;
            }
        }

        self.version.fits_whole_files() && self.as_plain_code(code).is_some()
    }

    /// Whether `program` leaves braces open. This is the case for a problem statement followed by a base model's
    /// completion.
    pub(crate) fn is_open(&self, program: &str) -> bool {
        self.outline(program).depth > 0
    }

    /// Builds the program that the tests are appended to. The result lists any import lines that were added.
    pub(crate) fn fit(&self, code: &str) -> PatchedProgram {
        let code = code.trim_end().strip_suffix(PHP_CLOSING_TAG).unwrap_or(code);
        if self.version.fits_whole_files()
            && let Some(fitted) = self.fit_whole(code)
        {
            return fitted;
        }

        let code = without_exports(code);
        let whole = self.outline(&code);
        let code = self.without_own_tests(&whole);
        let code = without_unused_packages(&self.outline(&code), &whole);
        let code = self.after_beginning(&self.outline(&code));

        let PatchedProgram { program, added } = self.with_imports(&self.outline(&code));
        let program = with_open_braces(&self.outline(&program), self.open_braces);
        PatchedProgram { program, added }
    }

    fn outline<'c>(&self, code: &'c str) -> SourceOutline<'c> {
        SourceOutline::new(code, self.language.definition())
    }

    fn is_script(&self) -> bool {
        self.language.definition().entry_points.is_empty()
    }

    /// Returns the function whose body the problem statement leaves open.
    fn head(&self) -> Option<&CodeDefinition<'a>> {
        self.statement
            .definitions
            .iter()
            .rfind(|definition| definition.is_function && !definition.is_closed)
    }

    /// Removes `main` and the tests that follow the function.
    fn without_own_tests(&self, code: &SourceOutline<'_>) -> String {
        let requested = self.function();
        let function = requested.and_then(|name| code.function(name));
        // Treat a test as model-written if it comes after the requested function and no earlier code uses it.
        let is_own_test = |test: &CodeDefinition<'_>| {
            let precedes = |function: &CodeDefinition<'_>| {
                function.range.end <= test.range.start
                    && mentions(&code.masked[..test.range.start], test.name) == 0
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
        let is_blank =
            |range: Range<usize>| code.masked.get(range).is_some_and(|text| text.trim().is_empty());

        let mut removed = Vec::new();
        for definition in &code.definitions {
            if Some(definition.name) == requested {
                continue;
            }

            if is_main(definition) {
                let outer = code.outermost(definition);
                let is_alone = is_blank(outer.body.start..definition.range.start)
                    && is_blank(definition.range.end..outer.body.end);
                let part = if is_alone { outer } else { definition };
                removed.push(part.range.clone());
            } else if definition.depth == 0 {
                let is_repeated = self.is_test_helper(definition.name) || is_own_test(definition);
                let is_module = definition.name == TESTS_MODULE && !definition.is_function;
                if is_module || is_repeated {
                    removed.push(definition.range.clone());
                }
            }
        }

        code.without(removed)
    }

    /// Whether `name` is a test helper, meaning that the problem statement contains tests after its program and defines
    /// `name` only for use by those tests.
    fn is_test_helper(&self, name: &str) -> bool {
        let SourceOutline {
            masked, definitions, ..
        } = &self.statement;
        let Some(tests) = definitions.iter().rfind(|definition| definition.depth == 0) else {
            return false;
        };
        let requested = self.function();
        let Some(function) = requested.and_then(|requested| self.statement.function(requested)) else {
            return false;
        };

        let is_defined_after_function = definitions.iter().any(|definition| {
            definition.depth == 0 && definition.name == name && definition.range.start >= function.range.end
        });
        let (program, tests) = masked.split_at(tests.range.start);
        is_defined_after_function && mentions(program, name) <= 1 && mentions(tests, name) > 0
    }

    /// Combines `code` with the start of the file, which the problem statement provides. A function body on its own is
    /// appended to the statement, and a method on its own is placed in the statement's class. If `code` has the
    /// complete function, the statement's other functions are added to `code`.
    fn after_beginning(&self, code: &SourceOutline<'_>) -> String {
        let Some(head) = self.head() else {
            return code.text.to_owned();
        };

        let statement = &self.statement;
        let helpers = statement
            .definitions
            .iter()
            .filter(|helper| helper.is_closed && helper.depth == head.depth && !is_main(helper));
        let is_repeated = |helper: &&CodeDefinition<'_>| {
            code.definitions
                .iter()
                .any(|definition| definition.name == helper.name)
        };

        match code.function(head.name) {
            // A single-expression function has no braces.
            None if self.open_braces == 0 && code.declares(head.name) => code.text.to_owned(),
            None => self.append_to_beginning(&self.beginning(), code),
            Some(function) if function.depth < head.depth => {
                let mut removed: Vec<Range<usize>> = helpers
                    .filter(is_repeated)
                    .map(|helper| helper.range.clone())
                    .collect();
                removed.push(head.range.start..statement.text.len());
                removed.extend(self.prose.iter().cloned());
                self.append_to_beginning(&statement.without(removed), code)
            }
            Some(function) => {
                let missing_helpers: String = helpers
                    .filter(|helper| !is_repeated(helper))
                    .map(|helper| format!("{}\n", &statement.text[helper.range.clone()]))
                    .collect();
                self.insert_before_function(code, function, &missing_helpers)
            }
        }
    }

    /// Appends `code` to the start of the file, and moves its new imports up to those of the problem statement.
    fn append_to_beginning(&self, beginning: &str, code: &SourceOutline<'_>) -> String {
        let statement_imports = imports_of(&self.statement);
        let new_imports: String = imports_of(code)
            .iter()
            .filter(|import| !is_among(import, &statement_imports))
            .map(|import| format!("{import}\n"))
            .collect();
        let rest = code.without(code.imports.iter().cloned());
        let rest = rest.replacen(PHP_OPENING_TAG, "", 1);

        let imports_end = self.statement.imports.last().map_or(0, |import| import.end);
        let earlier_prose = self.prose.iter().filter(|part| part.end <= imports_end);
        let imports_end = imports_end - earlier_prose.map(Range::len).sum::<usize>();
        let (before, after) = beginning
            .split_at_checked(imports_end.min(beginning.len()))
            .unwrap_or(("", beginning));
        let newline = if after.ends_with('\n') { "" } else { "\n" };

        [before, &new_imports, after, newline, &rest].concat()
    }

    /// Inserts `helpers` directly before `function`, which is a definition in `code`. If the tests continue the
    /// function's class, any code after that class is moved in front of it.
    fn insert_before_function(
        &self,
        code: &SourceOutline<'_>,
        function: &CodeDefinition<'_>,
        helpers: &str,
    ) -> String {
        let class = &code.outermost(function).range;
        let before_class = &code.text[..class.start];
        let class_beginning = &code.text[class.start..function.range.start];

        // The tests are appended inside the last class, so the class that contains the function must come last.
        let end = if self.open_braces > 1 && code.depth == 0 {
            class.end
        } else {
            code.text.len()
        };
        let from_function = &code.text[function.range.start..end];
        let trailing = &code.text[end..];
        let moved_up = if trailing.trim().is_empty() {
            String::new()
        } else {
            format!("{trailing}\n")
        };

        [before_class, &moved_up, class_beginning, helpers, from_function].concat()
    }

    /// Adds the problem statement's imports that `code` lacks, placing them after the leading imports in `code`.
    fn with_imports(&self, code: &SourceOutline<'_>) -> PatchedProgram {
        let added = self.missing_imports(code);

        let mut first_lines = String::new();
        let mut imports = String::new();
        for line in &added {
            if line.starts_with(PACKAGE) || starts_with_php_tag(line) {
                first_lines.push_str(&format!("{line}\n"));
            } else {
                imports.push_str(&format!("{line}\n"));
            }
        }

        if self.isolates_imports()
            && !added.is_empty()
            && added.iter().all(|import| import.starts_with("use "))
        {
            // The code's own imports and definitions take precedence over names that are imported with `*`.
            let public: String = added.iter().map(|import| format!("    pub {import}\n")).collect();
            imports = format!("mod statement_imports {{\n{public}}}\nuse statement_imports::*;\n");
        }

        let body_start = code
            .definitions
            .first()
            .map_or(code.text.len(), |first| first.range.start);
        let last_import = code.imports.iter().rfind(|import| import.end <= body_start);
        let (before, after) = code.text.split_at(last_import.map_or(0, |import| import.end));
        let program = [&first_lines, before, &imports, after].concat();
        PatchedProgram { program, added }
    }

    /// Returns the problem statement's imports that `code` lacks, preceded by PHP's opening tag if that is missing too.
    fn missing_imports(&self, code: &SourceOutline<'_>) -> Vec<String> {
        let code_imports = imports_of(code);
        let is_present = |import: &String| {
            if self.isolates_imports() {
                code_imports.contains(import)
            } else {
                is_among(import, &code_imports)
            }
        };

        let mut missing = imports_of(&self.statement);
        // The tests rely on the problem statement's imported packages only if the statement is the start of the tests'
        // source file.
        let is_file = missing.iter().any(|import| import.starts_with(PACKAGE));
        let is_usable = |import: &str| is_file || package_of(import).is_none_or(|name| uses(code, name));
        missing.retain(|import| !is_present(import) && is_usable(import));

        if starts_with_php_tag(&self.beginning()) && !starts_with_php_tag(code.text) {
            missing.insert(0, PHP_OPENING_TAG.to_owned());
        }
        missing
    }

    /// Whether the problem statement's imports go into a module of their own, where they cannot conflict with the code.
    fn isolates_imports(&self) -> bool {
        self.version.isolates_rust_imports() && self.language == Language::Rust
    }
}

fn starts_with_php_tag(text: &str) -> bool {
    text.trim_start().starts_with(PHP_OPENING_TAG)
}

/// Adjusts `code` so that it leaves exactly `open_braces` open. When a closing brace is removed, everything after it is
/// removed too.
fn with_open_braces(code: &SourceOutline<'_>, open_braces: isize) -> String {
    let mut end = code.text.len();
    let mut depth = code.depth;
    for (at, sign) in code.masked.bytes().enumerate().rev() {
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
    let mut fences = statement
        .match_indices("```")
        .map(|(at, _)| at)
        .filter(|&at| at == 0 || statement[..at].ends_with('\n'));

    if let Some(start) = fences.next()
        && let Some(end) = fences.next()
        && let Some((_, code)) = statement[start..end].split_once('\n')
    {
        return code;
    }
    statement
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
    places_of(&code.masked, package).any(|at| code.masked[at + package.len()..].starts_with('.'))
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
        if let Some(unclosed) = text.strip_suffix(')')
            && let Some((keyword, group)) = unclosed.split_once('(')
            && keyword.trim() == "import"
        {
            let items = group.lines().map(str::trim).filter(|item| item.contains('"'));
            imports.extend(items.map(|item| format!("import {item}")));
        } else if text != PHP_OPENING_TAG {
            imports.push(text.to_owned());
        }
    }
    imports
}

/// Whether `import` duplicates or conflicts with any import in `others`.
fn is_among(import: &str, others: &[String]) -> bool {
    let bare = |text: &str| -> String {
        let before_comment = text.split("//").next().unwrap_or(text);
        before_comment.split_whitespace().collect()
    };

    others.iter().any(|other| {
        bare(other) == bare(import)
            || (other.starts_with(PACKAGE) && import.starts_with(PACKAGE))
            || names_bound(other).any(|taken| names_bound(import).any(|name| name == taken))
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
