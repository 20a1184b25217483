//! Tests in pytest's form: a file of test functions and classes, which may import the program as `solution`.
//!
//! Each function or class usually becomes one test, whose code hands the whole file to the runner in `pytest.py`. The file runs
//! as a module of its own, so that its names cannot replace those of the program. A file that needs more than that runner has
//! is one test, which `real_pytest.py` gives to pytest.

use std::collections::BTreeSet;

use roundhouse_proto::language::{Lexer, is_word, words};
use roundhouse_proto::task::TESTS_LINE;
use roundhouse_text::quote::quoted;

use super::functions::{checks_nothing, exit_statuses, unguarded};
use super::names::{PythonToken, StatementBlock, TokenRole, blocks, is_listed};
use super::python;
use crate::benchmark::RowMapping;
use crate::error::RowError;

const RUNNER: &str = "_run_pytest";
const REAL_RUNNER: &str = "_run_real_pytest";
/// The start of a harness that makes a joined program the module that its tests import, with that module's `__name__`.
pub(super) const AS_MODULE: &str =
    "__name__ = 'solution'; __import__('sys').modules[__name__] = __import__('main')\n";
/// The name under which a test imports the program.
const PROGRAM_MODULE: &str = "solution";
/// The attributes of pytest's modules and objects that the runner has, by the name of their owner.
const ATTRIBUTES: [(&str, &str); 3] = [
    ("pytest", "approx fail fixture main mark param raises skip xfail"),
    ("capsys", "readouterr"),
    ("monkeypatch", "setattr setenv setitem"),
];
/// The fixtures that the runner has. Each shares files, streams or objects with the program.
pub(super) const FIXTURES: &str = "capsys monkeypatch tmp_path";
/// The options of marks and fixtures that the runner would ignore.
const UNSUPPORTED_OPTIONS: &str = "indirect params strict usefixtures";
/// The fixtures of pytest and its usual plugins that the runner lacks.
const UNSUPPORTED_FIXTURES: &str = "capfd capfdbinary caplog capsysbinary capteesys mocker pytestconfig record_property \
    recwarn request requests_mock subtests tmp_path_factory tmpdir tmpdir_factory";
/// The fixtures of plugins, each with its module.
const PLUGINS: [(&str, &str); 2] = [("mocker", "pytest_mock"), ("requests_mock", "requests_mock")];
/// The names that let a test depend on the ones before it. Such a file is a single test.
const SHARED_STATE: &str = "global scope setUpModule setup_module";
/// The names with which a file runs `unittest` classes itself, and those with which it can then act on the result.
const UNITTEST_RUNNERS: &str = "main TestResult TextTestRunner";
const CHECKS: &str = "_exit assert exit raise";
/// The strings with which a Python test leaves out some of its checks.
pub(super) const SKIP_MARKS: [&str; 8] = [
    "unittest.skip",
    "@skip",
    "mark.skip",
    "pytest.skip",
    "skipTest(",
    "SkipTest",
    "xfail",
    "expectedFailure",
];
/// The delimiter of the file within a test, and the noncharacter that replaces it within the file.
const QUOTES: &str = "'''";
const INNER_QUOTES: &str = "\u{ffff}";

/// A file of tests in pytest's form.
pub(super) struct PytestFile {
    /// The source, indented by one space so that the program's process never runs its imports.
    indented: String,
    /// The number of tests. It is 0 for a script, which is one test and runs its checks itself.
    parts: usize,
    /// The imports of pytest and its plugins, if the file needs the real ones.
    real_imports: Option<String>,
}

/// What runs a [`PytestFile`]. The real pytest comes first in a harness, because ours takes the name of its module.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PytestRunner {
    Real,
    Own,
}

impl PytestRunner {
    /// Returns the part of a harness that defines the runner.
    pub(super) fn harness(self) -> String {
        let (name, source) = match self {
            Self::Real => (REAL_RUNNER, include_str!("real_pytest.py")),
            Self::Own => (RUNNER, include_str!("pytest.py")),
        };
        let source = python::literal(source);
        let load = format!("exec(compile({source}, '<roundhouse pytest>', 'exec'), names)");
        format!("{TESTS_LINE}{name} = (lambda names: {load} or names['run'])({{}})\n")
    }
}

impl PytestFile {
    /// Returns `None` unless `code` imports the program, may exit without a failure, or defines tests that it does not run
    /// itself, or runs without looking at the result. A user's own harness may run the tests that other code leaves out.
    ///
    /// # Errors
    /// Fails if a test needs an unknown fixture, since it would fail every program.
    pub(super) fn of(code: &str, function: &str, mapping: &RowMapping) -> Result<Option<Self>, RowError> {
        if !["test", "Test", "xit(", PROGRAM_MODULE]
            .iter()
            .any(|it| code.contains(it))
        {
            return Ok(None);
        }
        let blocks = blocks(code);
        let tests = BTreeSet::from_iter(blocks.iter().filter_map(test_name));
        let statements = Lexer::python().statements(code);
        let imports_program = statements.iter().any(|(_, it)| imports_program(it));
        let tokens = || blocks.iter().flat_map(StatementBlock::tokens);
        let used = BTreeSet::from_iter(
            tokens()
                .filter(|it| it.role == TokenRole::Used)
                .map(|it| &*it.text),
        );
        let exits = statements
            .iter()
            .any(|(_, it)| exit_statuses(it).any(|status| status != "1"));
        let has_own_harness = mapping.is_custom && !mapping.is_nested() && !mapping.harness.is_empty();
        let unknown = unknown_fixture(&blocks);
        // A function with parameters that the file calls itself is a helper, whatever its name.
        let is_collected = !tests.is_empty()
            && (unknown.is_none() || !tests.is_subset(&used))
            && (imports_program
                || checks_nothing(code, function)
                || ignores_result(&blocks)
                || !has_own_harness && !tests.is_subset(&used));
        let code = if is_collected { code } else { &unguarded(code) };
        if !is_collected && (!imports_program && !exits || checks_nothing(code, function)) {
            return Ok(None);
        }
        if let Some(name) = unknown.filter(|_| is_collected) {
            let why = format!(
                "a test needs the fixture {}, which neither its file nor pytest defines",
                quoted(name)
            );
            return Err(RowError::Refused(why));
        }
        let plugins = PLUGINS
            .iter()
            .filter(|(fixture, _)| tokens().any(|it| it.text == *fixture));
        let modules = plugins.map(|(_, module)| *module).chain(["pytest"]);
        let needs_more = |block: &StatementBlock| {
            let is_fixture = block.has("fixture");
            block
                .statements
                .iter()
                .any(|tokens| needs_real_pytest(tokens, is_fixture))
        };
        let real_imports = blocks
            .iter()
            .any(needs_more)
            .then(|| modules.map(|it| format!("import {it}\n")).collect());
        let has_variables = blocks
            .iter()
            .flat_map(StatementBlock::globals)
            .any(|it| it.role == TokenRole::Variable);
        let shares_state = has_variables || tokens().any(|it| is_listed(SHARED_STATE, &it.text));
        // This call would look for tests in another module, and then end the process.
        let is_main = |line: &str| line.starts_with("unittest.main(") && line.ends_with(')');
        let lines = code.trim_end().lines();
        let lines = lines.map(|line| format!("\n {}", if is_main(line) { "" } else { line }));
        Ok(Some(Self {
            indented: String::from_iter(lines).replace(QUOTES, INNER_QUOTES),
            parts: match real_imports {
                None if !is_collected && !tests.is_empty() => 0,
                None if !shares_state => tests.len().max(1),
                None | Some(_) => 1,
            },
            real_imports,
        }))
    }

    pub(super) fn runner(&self) -> PytestRunner {
        self.real_imports
            .as_ref()
            .map_or(PytestRunner::Own, |_| PytestRunner::Real)
    }

    /// Returns the code of each test.
    pub(super) fn tests(&self) -> impl Iterator<Item = String> {
        let (file, parts) = (format!("r{QUOTES}{}\n {QUOTES}", self.indented), self.parts);
        (0..parts.max(1)).map(move |part| match &self.real_imports {
            Some(imports) => format!("{imports}{REAL_RUNNER}({file})\n"),
            None => format!("{RUNNER}({part}, {parts}, {file})\n"),
        })
    }
}

/// Returns the modules that the runner supplies, if `code` is a test of a [`PytestFile`].
pub(crate) fn supplied_modules(code: &str) -> &'static [&'static str] {
    match code.contains(&format!("{RUNNER}(")) {
        true => &["pytest", PROGRAM_MODULE],
        false if is_real(code) => &[PROGRAM_MODULE],
        false => &[],
    }
}

/// Whether `code` is a test that the real pytest runs.
pub(super) fn is_real(code: &str) -> bool {
    code.contains(&format!("{REAL_RUNNER}("))
}

/// If `code` is a test of a [`PytestFile`], returns that file as code that shares a module with the program.
pub(super) fn file_of(code: &str) -> Option<String> {
    let (_, call) = code.split_once(&format!("{RUNNER}("))?;
    let file = call.split(QUOTES).nth(1)?;
    let file = file.replace("\n ", "\n").replace(INNER_QUOTES, QUOTES);
    Some(format!("import pytest\n{}", without_program_imports(&file)))
}

/// Removes the imports of the program and the name of its module, which leaves the program's names unbound.
pub(super) fn without_program_imports(code: &str) -> String {
    if !code.contains(PROGRAM_MODULE) {
        return code.to_owned();
    }
    let (mut result, mut module) = (String::new(), None);
    for (written, masked) in Lexer::python().statements(code) {
        if !imports_program(&masked) {
            let prefix = module.as_deref();
            result.push_str(&prefix.map_or(written.to_owned(), |it| without_prefix(written, it)));
            continue;
        }
        let (indent, names) = (
            &masked[..masked.len() - masked.trim_start().len()],
            Vec::from_iter(words(&masked)),
        );
        result.push_str(&format!("{indent}pass\n"));
        if names[0] == "import" {
            module = names.last().map(|name| format!("{name}."));
            continue;
        }
        for renamed in names.windows(3).filter(|it| it[1] == "as") {
            result.push_str(&format!("{indent}{} = {}\n", renamed[2], renamed[0]));
        }
    }
    result
}

fn without_prefix(code: &str, prefix: &str) -> String {
    let strip = |piece: &str| match piece.strip_suffix(prefix) {
        Some(before) if !before.ends_with(|last| is_word(last) || last == '.') => before.to_owned(),
        _ => piece.to_owned(),
    };
    code.split_inclusive('.').map(strip).collect()
}

fn imports_program(statement: &str) -> bool {
    let mut words = words(statement);
    matches!(words.next(), Some("from" | "import")) && words.next() == Some(PROGRAM_MODULE)
}

/// Whether a file runs its `unittest` classes with a runner of its own, and cannot fail because of the result.
fn ignores_result(blocks: &[StatementBlock]) -> bool {
    let others = blocks
        .iter()
        .filter(|block| !block.has("TestCase") || block.keyword() != "class");
    let has = |names| {
        let mut tokens = others.clone().flat_map(StatementBlock::tokens);
        tokens.any(|it| is_listed(names, &it.text))
    };
    others.clone().count() < blocks.len() && has(UNITTEST_RUNNERS) && !has(CHECKS)
}

/// Returns the name of the test function or class that a block defines.
fn test_name(block: &StatementBlock) -> Option<&str> {
    let name = &*block.tokens().find(|it| it.role == TokenRole::Defined)?.text;
    let is_test = match block.keyword() {
        "async" | "def" => name.starts_with("test") && !block.has("fixture"),
        "class" => name.starts_with("Test") || block.has("TestCase"),
        _ => false,
    };
    is_test.then_some(name)
}

/// Whether a statement has an attribute, an option or a fixture that our runner lacks.
fn needs_real_pytest(tokens: &[PythonToken], is_fixture: bool) -> bool {
    let text = |at: usize| tokens.get(at).map_or("", |it| &*it.text);
    let lacks = |owner: &str, name| {
        ATTRIBUTES
            .iter()
            .any(|it| it.0 == owner && !is_listed(it.1, name))
    };
    let is_signature = is_fixture || text(1).starts_with("test") || text(2).starts_with("test");
    let is_mark = (text(0), text(1)) == ("@", "pytest");
    let is_unknown = |at: usize| match &tokens[at].role {
        _ if is_mark && is_listed(UNSUPPORTED_OPTIONS, text(at)) => matches!(text(at + 1), "=" | "("),
        TokenRole::Parameter if is_signature => is_listed(UNSUPPORTED_FIXTURES, text(at)),
        TokenRole::Attribute(_) => lacks(text(at.wrapping_sub(2)), text(at)),
        TokenRole::Imported(module) if text(0) == "from" && text(at - 1) != "as" => lacks(module, text(at)),
        _ => false,
    };
    (0..tokens.len()).any(is_unknown)
}

/// Returns a parameter of a test or a fixture for which no runner has a value.
fn unknown_fixture(blocks: &[StatementBlock]) -> Option<&str> {
    let tokens = || blocks.iter().flat_map(StatementBlock::tokens);
    let defined = BTreeSet::from_iter(
        tokens()
            .filter(|it| it.role == TokenRole::Defined)
            .map(|it| &*it.text),
    );
    let is_known = |name: &str| {
        ["self cls", FIXTURES, UNSUPPORTED_FIXTURES]
            .iter()
            .any(|list| is_listed(list, name))
            || defined.contains(name)
    };
    // These give a test its arguments, under names that are not looked up here.
    let is_marked = tokens().any(|it| it.text == "pytestmark");
    let blocks = blocks
        .iter()
        .filter(|it| !is_marked && !it.has("parametrize") && !it.has("patch"));
    let signatures = blocks.flat_map(|block| {
        let is_fixture = block.keyword() == "def" && block.has("fixture");
        let is_test = |tokens: &&Vec<PythonToken>| {
            tokens
                .iter()
                .any(|it| it.role == TokenRole::Defined && it.text.starts_with("test"))
        };
        let fixture = block
            .statements
            .iter()
            .find(|tokens| is_fixture && tokens[0].text == "def");
        let tests = block
            .statements
            .iter()
            .filter(move |tokens| is_test(tokens) && test_name(block).is_some());
        tests.chain(fixture)
    });
    let required = signatures
        .flat_map(|tokens| tokens.windows(2))
        .filter(|it| it[0].role == TokenRole::Parameter && it[1].text != "=");
    required.map(|it| &*it[0].text).find(|name| !is_known(name))
}
