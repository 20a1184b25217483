//! Analyses a test's Python code to find which function it tests and whether it checks anything.

use std::collections::BTreeSet;

use roundhouse_proto::language::{Lexer, is_word, words};
use roundhouse_proto::task::code_of;

use super::names::{PythonToken, StatementBlock, TokenRole, blocks, is_listed, names_where};
use super::pytest::without_program_imports;

/// The built-in names that are never taken for the function under test, unless the reference solution defines them.
const USUAL_BUILTINS: &str = "abs all and any assert bool dict enumerate float frozenset if in int is isclose \
    isinstance len list map max min next not or range repr reversed round set sorted str sum tuple type zip";
/// The other built-in functions. A task may ask for a function that has one of these names.
const OTHER_BUILTINS: &str = "ascii bin bytearray bytes callable chr complex delattr dir divmod eval exec filter \
    format getattr globals hasattr hash hex id input issubclass iter locals memoryview object oct open ord pow print \
    property setattr slice super vars";

/// Returns the function under test. `code` is the reference solution, and `setup` runs before each test.
///
/// That is the top-level function of `code` that the first test passes to its own `check`, or else the last one that it
/// calls. Failing that, it is a name that only the program can define. A name that the tests define or import is never
/// chosen.
pub(crate) fn tested_function(tests: &[String], code: &str, setup: &[String]) -> Option<String> {
    let tests: Vec<String> = tests.iter().map(|test| without_program_imports(test)).collect();
    let Some(first) = tests.first() else {
        // Without tests, the function is never called and no program passes, so any name will do.
        return Some("solution".to_owned());
    };

    let test_blocks: Vec<StatementBlock> = tests.iter().chain(setup).flat_map(|test| blocks(test)).collect();
    let test_definitions: BTreeSet<&str> = test_blocks
        .iter()
        .flat_map(StatementBlock::globals)
        .filter(|token| token.role != TokenRole::Variable)
        .map(|token| token.text.as_str())
        .collect();
    let mut called = called(first);
    called.retain(|name| !test_definitions.contains(name));

    let mut reference_functions = code.lines().filter_map(|line| {
        let signature = line.strip_prefix("def ")?;
        Some(signature.split('(').next().unwrap_or("").trim())
    });
    let is_checked = |name: &&str| {
        test_definitions.contains("check")
            && !test_definitions.contains(name)
            && first.contains(&format!("\ncheck({name})"))
    };
    let checked = reference_functions.clone().rfind(is_checked);

    checked
        .or_else(|| reference_functions.rfind(|name| called.contains(name)))
        .or_else(|| likeliest_free_name(&test_blocks, &called))
        .map(str::to_owned)
}

/// Returns the name that the tests most likely expect the program to define.
fn likeliest_free_name<'a>(test_blocks: &'a [StatementBlock], called: &[&'a str]) -> Option<&'a str> {
    let bound = names_where(test_blocks, PythonToken::binds);
    let defined = names_where(test_blocks, |token| {
        matches!(token.role, TokenRole::Defined | TokenRole::Imported(_))
    });

    let token_uses = test_blocks
        .iter()
        .flat_map(|block| &block.statements)
        .flat_map(|tokens| name_uses(tokens));
    // The names in an f-string have no tokens, so the text is searched too.
    let text_uses = called.iter().map(|name| (*name, NameUse::Text));
    let candidates = token_uses
        .chain(text_uses)
        .filter(|(name, _)| !is_listed(USUAL_BUILTINS, name) && !defined.contains(name))
        .filter(|(name, usage)| *usage == NameUse::Call || !bound.contains(name));

    let (name, _) = candidates.min_by_key(|&(name, usage)| {
        let is_capitalised = name.starts_with(char::is_uppercase);
        (bound.contains(name), is_builtin(name), usage, is_capitalised)
    })?;
    Some(name)
}

/// How a test uses a name. The earlier variants suggest more strongly that it is the function under test.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NameUse {
    Call,
    /// It is capitalised and has an attribute, as in `Converter.to_binary(5)`.
    Class,
    /// It is an argument, an item, a decorator or an assigned value, as in `map(f, xs)` and `g = f`.
    Value,
    /// It looks like a call, but may be in a string or a comment.
    Text,
}

impl NameUse {
    /// Returns `None` unless the token at index `at` is a name that is used in one of these ways.
    fn classify(tokens: &[PythonToken], at: usize) -> Option<Self> {
        let token = &tokens[at];
        if token.role != TokenRole::Used {
            return None;
        }

        match tokens.get(at + 1).map(|next| next.text.as_str()) {
            Some("(") => Some(Self::Call),
            Some(".") if token.text.starts_with(char::is_uppercase) => Some(Self::Class),
            Some("," | ")" | "]" | "}") | None => {
                let is_value = token.depth > 0
                    || tokens[0].text == "@"
                    || tokens[..at].iter().any(|earlier| earlier.text == "=");
                is_value.then_some(Self::Value)
            }
            _ => None,
        }
    }
}

fn name_uses(tokens: &[PythonToken]) -> impl Iterator<Item = (&str, NameUse)> {
    tokens.iter().enumerate().filter_map(|(at, token)| {
        let usage = NameUse::classify(tokens, at)?;
        Some((token.text.as_str(), usage))
    })
}

/// Splits a test into its setup, which may be empty, and its own code.
pub(super) fn split_setup(test: &str) -> (&str, &str) {
    test.split_at(test.len() - code_of(test).len())
}

/// Whether a name is one of Python's own functions or exceptions.
pub(super) fn is_builtin(name: &str) -> bool {
    is_listed(USUAL_BUILTINS, name)
        || is_listed(OTHER_BUILTINS, name)
        || name.ends_with("Error")
        || name == "Exception"
}

/// Returns the argument of each exit in a statement, as in `sys.exit(0)` and `raise SystemExit(main())`.
pub(super) fn exit_statuses(statement: &str) -> impl Iterator<Item = &str> {
    let calls = ["exit(", "SystemExit("]
        .into_iter()
        .flat_map(|call| statement.match_indices(call));

    calls.filter_map(|(at, call)| {
        let before = &statement[..at];
        let before = before.trim_suffix("sys.");
        let is_other_function = before.ends_with(|last| is_word(last) || last == '.');
        if is_other_function {
            return None;
        }

        let arguments = &statement[at + call.len()..];
        arguments.split(')').next().map(str::trim)
    })
}

/// Whether a test of `function` appears unable to fail, because its top-level code neither asserts anything nor calls a
/// checking function. Code under `if __name__` does not count, unless that guard has been opened.
pub(crate) fn checks_nothing(test: &str, function: &str) -> bool {
    let statements = Lexer::python().statements(code_of(test));

    let mut defined = Vec::new();
    let mut executed = Vec::new();
    let mut is_in_definition = false;
    for (_, statement) in &statements {
        if !statement.starts_with([' ', '\t']) {
            let starts = ["def ", "async def ", "class ", "if __name__"];
            is_in_definition = starts.iter().any(|start| statement.starts_with(start));
            if is_in_definition && let Some(name) = words(statement).nth(1) {
                defined.push(name);
            }
        }
        if !is_in_definition {
            executed.push(statement.trim());
        }
    }

    !executed
        .iter()
        .any(|statement| may_fail(statement, function, &defined))
}

/// Whether a statement may fail a test of `function`. Any use of a name that the test has `defined` counts.
fn may_fail(statement: &str, function: &str, defined: &[&str]) -> bool {
    let is_assertion = |word| matches!(word, "assert" | "assertRaises" | "assertRaisesRegex" | "raise");

    calls_check(statement, function)
        || exit_statuses(statement).any(|status| !matches!(status, "" | "0"))
        || words(statement).any(|word| is_assertion(word) || defined.contains(&word))
}

/// Whether a statement calls a private helper, or hands `function` or its result to anything but `print`.
fn calls_check(statement: &str, function: &str) -> bool {
    let callee = statement.split('(').next().unwrap_or("");
    let is_call = statement.ends_with(')') && callee.split('.').all(is_name) && !statement.contains(") =");
    if !is_call {
        return false;
    }

    let is_tested = |name: &str| name == function || name == "candidate";
    callee.starts_with('_') || (callee != "print" && !is_tested(callee) && words(statement).any(is_tested))
}

/// Whether the text is a Python identifier.
pub(crate) fn is_name(text: &str) -> bool {
    !text.starts_with(|first: char| first.is_ascii_digit()) && !text.is_empty() && text.chars().all(is_word)
}

/// Returns the names that are followed by an opening parenthesis, excluding attributes.
pub(super) fn called(text: &str) -> Vec<&str> {
    let names = text.match_indices('(').filter_map(|(at, _)| {
        let before = text[..at].trim_end();
        let (before, name) = before.split_at(before.trim_end_matches(is_word).len());
        (is_name(name) && !before.ends_with('.')).then_some(name)
    });
    names.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_that_cannot_fail_are_detected() {
        let check = "\"\"\"Tests of f(a).\"\"\"\nrandom.seed(0)\ndef check(g):\n\n    assert g(1)\n";
        let after_check = |rest: &str| format!("{check}{rest}");
        for test in [
            "",
            "# assert",
            "1",
            "f(1)",
            "f(1) == 2",
            "len(f(1)) == len('a')",
            "print(f(1))",
            "import os",
        ] {
            assert!(checks_nothing(test, "f"), "{test}");
        }
        for rest in [
            "",
            "if __name__ == '__main__':\n    check(f)",
            "unittest.main(exit=False)",
        ] {
            assert!(checks_nothing(&after_check(rest), "f"), "{rest}");
        }
        for test in [
            "assert f(1)",
            "if f(1):\n    raise Error",
            "np.testing.assert_equal(\nf(1), 2)",
            "_check()",
        ] {
            assert!(!checks_nothing(test, "f"), "{test}");
        }
        for rest in ["check(candidate)", "for _ in [1]:\n    check(f)"] {
            assert!(!checks_nothing(&after_check(rest), "f"), "{rest}");
        }
    }

    #[test]
    fn function_defined_in_program_is_preferred() {
        for (test, code, name) in [
            (
                "assert set(similar((3, 4))) == set((4,))",
                "def similar(a):\n",
                Some("similar"),
            ),
            (
                "assert math.isclose(area(1), 3.1)",
                "def helper(x):\ndef area (r):\n",
                Some("area"),
            ),
            (
                "assert chain([Pair(1, 2)]) == 3",
                "class Pair:\ndef chain(x):\n",
                Some("chain"),
            ),
            ("assert abs(unknown(1)) == 1", "f = lambda x: x", Some("unknown")),
            ("assert isinstance(sum(unknown(1)), int)", "", Some("unknown")),
            ("assert sorted([2, 1]) == [1, 2]", "", None),
            ("assert True", "def f():", None),
            (
                "def same(a, b):\n    return a == b\nassert same(f(1), 1)",
                "",
                Some("f"),
            ),
            (
                "def same(a, b): pass\nassert same(f(1), 1)",
                "def f(x):\ndef same(a, b):",
                Some("f"),
            ),
            (
                "from unittest.mock import patch\nwith patch('a') as p:\n    f(1)",
                "",
                Some("f"),
            ),
            ("def check(g):\n    assert g(1)\ncheck(f)", "", Some("f")),
            (
                "def check(g):\n    assert g(helper(1))\ncheck(f)",
                "def helper(x):\ndef f(x):",
                Some("f"),
            ),
            (
                "# One case (easy)\nxs = bytes(3)\nassert hasattr(f(xs), 'a')",
                "",
                Some("f"),
            ),
            ("assert Counter(f([1])) == Counter([1])", "", Some("f")),
            ("assert list(map(f, [1])) == [2]", "", Some("f")),
            ("@f\ndef g(): pass\nassert g()", "", Some("f")),
            ("assert f'{Money(1)}' == '$1'", "", Some("Money")),
            ("assert Query.select('a') == 'COUNT(a)'", "", Some("Query")),
            ("def g(x):\n    def h(): pass\n    h()\nassert g(1)", "", None),
            ("candidate = f\nassert candidate() == 1", "", Some("f")),
            ("for g in [f]:\n    assert g() == 1", "", Some("f")),
            ("assert divmod(1, 2) == 3", "", Some("divmod")),
            ("assert in_setup(f(1))", "", Some("f")),
            ("from math import sqrt\nassert sqrt(4) == 2", "", None),
        ] {
            let setup = ["def in_setup(x): return x".to_owned()];
            assert_eq!(
                tested_function(&[test.to_owned()], code, &setup).as_deref(),
                name,
                "{test}"
            );
        }
    }
}
