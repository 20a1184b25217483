//! Analyses a test's Python code to find which function it tests and whether it checks anything.

use std::collections::BTreeSet;

use roundhouse_proto::language::{Lexer, is_word, words};
use roundhouse_proto::task::code_of;

use super::names::{PythonToken, StatementBlock, TokenRole, blocks, is_listed};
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
/// That is the last top-level function of `code` that the first test calls. Failing that, it is a name that only the
/// program can define. A name that the tests define or import is never chosen.
pub(crate) fn tested_function(tests: &[String], code: &str, setup: &[String]) -> Option<String> {
    let tests = Vec::from_iter(tests.iter().map(|test| without_program_imports(test)));
    let Some(first) = tests.first() else {
        // Without tests, the function is never called and no program passes, so any name will do.
        return Some("solution".to_owned());
    };
    let parts = Vec::from_iter(tests.iter().chain(setup).flat_map(|test| blocks(test)));
    let bound = parts
        .iter()
        .flat_map(StatementBlock::tokens)
        .filter(|it| it.binds());
    let bound = BTreeSet::from_iter(bound.map(|it| it.text.as_str()));
    let own = parts
        .iter()
        .flat_map(StatementBlock::globals)
        .filter(|it| it.role != TokenRole::Variable);
    let own = BTreeSet::from_iter(own.map(|it| it.text.as_str()));
    let called = Vec::from_iter(called(first).into_iter().filter(|name| !own.contains(name)));
    let mut defined = code.lines().filter_map(|line| {
        let rest = line.strip_prefix("def ")?;
        Some(rest.split('(').next().unwrap_or("").trim())
    });
    if let Some(name) = defined.rfind(|name| called.contains(name)) {
        return Some(name.to_owned());
    }
    let nested = parts.iter().flat_map(StatementBlock::tokens);
    let nested = nested.filter(|it| matches!(it.role, TokenRole::Defined | TokenRole::Imported(_)));
    let own = BTreeSet::from_iter(nested.map(|it| it.text.as_str()));
    let uses = parts
        .iter()
        .flat_map(|block| &block.statements)
        .flat_map(|it| used(it));
    // The names in an f-string have no tokens, so the text is searched too.
    let uses = uses.chain(called.iter().map(|name| (*name, NameUse::Text)));
    let free = uses.filter(|(name, _)| !is_listed(USUAL_BUILTINS, name) && !own.contains(name));
    let free = free.filter(|(name, how)| *how == NameUse::Call || !bound.contains(name));
    let rank = |(name, how): &(&str, NameUse)| {
        let is_builtin = is_listed(OTHER_BUILTINS, name) || name.ends_with("Error") || *name == "Exception";
        (
            bound.contains(name),
            is_builtin,
            *how,
            name.starts_with(char::is_uppercase),
        )
    };
    free.min_by_key(rank).map(|(name, _)| name.to_owned())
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

fn used(tokens: &[PythonToken]) -> impl Iterator<Item = (&str, NameUse)> {
    let names = tokens
        .iter()
        .enumerate()
        .filter(|(_, it)| it.role == TokenRole::Used);
    names.filter_map(
        |(at, token)| match tokens.get(at + 1).map(|next| next.text.as_str()) {
            Some("(") => Some((token.text.as_str(), NameUse::Call)),
            Some(".") if token.text.starts_with(char::is_uppercase) => {
                Some((token.text.as_str(), NameUse::Class))
            }
            Some("," | ")" | "]" | "}") | None
                if token.depth > 0
                    || tokens[0].text == "@"
                    || tokens[..at].iter().any(|it| it.text == "=") =>
            {
                Some((token.text.as_str(), NameUse::Value))
            }
            _ => None,
        },
    )
}

/// Makes the code under `if __name__ == "__main__"` run, although tests do not run as `__main__`.
pub(super) fn unguarded(code: &str) -> String {
    let is_guard = |written: &str| {
        let header = written.split_once(':').map_or("", |(header, _)| header);
        header.contains("==")
            && Vec::from_iter(words(header).collect::<BTreeSet<_>>()) == ["__main__", "__name__", "if"]
    };
    let mut result = code.to_owned();
    if code.contains("__main__") {
        for (written, _) in Lexer::python()
            .statements(code)
            .iter()
            .rev()
            .filter(|it| is_guard(it.0))
        {
            let start = written.as_ptr().addr() - code.as_ptr().addr();
            let header = written.find("if").unwrap_or(0)..written.find(':').unwrap_or(0);
            result.replace_range(start + header.start..start + header.end, "if True");
        }
    }
    result
}

/// Returns the argument of each exit in a statement, as in `sys.exit(0)` and `raise SystemExit(main())`.
pub(super) fn exit_statuses(statement: &str) -> impl Iterator<Item = &str> {
    let calls = ["exit(", "SystemExit("]
        .into_iter()
        .flat_map(|call| statement.match_indices(call));
    let calls = calls.filter(|(at, _)| {
        let before = statement[..*at].strip_suffix("sys.").unwrap_or(&statement[..*at]);
        !before.ends_with(|last| is_word(last) || last == '.')
    });
    calls.map(|(at, call)| {
        statement[at + call.len()..]
            .split(')')
            .next()
            .unwrap_or("")
            .trim()
    })
}

/// Whether a test of `function` appears unable to fail, because its top-level code neither asserts anything nor calls a
/// checking function. Code under `if __name__` does not count, unless the test is [`unguarded`].
pub(crate) fn checks_nothing(test: &str, function: &str) -> bool {
    let (mut defined, mut run) = (Vec::new(), Vec::new());
    let mut is_in_definition = false;
    let statements = Lexer::python().statements(code_of(test));
    for (_, statement) in &statements {
        if !statement.starts_with([' ', '\t']) {
            let starts = ["def ", "async def ", "class ", "if __name__"];
            is_in_definition = starts.iter().any(|start| statement.starts_with(start));
            defined.extend(words(statement).nth(1).filter(|_| is_in_definition));
        }
        run.extend((!is_in_definition).then(|| statement.trim()));
    }
    let is_tested = |name: &str| name == function || name == "candidate";
    let checks = |statement: &&str| {
        let callee = statement.split('(').next().unwrap_or("");
        let is_call =
            statement.ends_with(')') && callee.split('.').all(is_name) && !statement.contains(") =");
        let is_check = callee.starts_with('_')
            || callee != "print" && !is_tested(callee) && words(statement).any(is_tested);
        is_call && is_check
            || exit_statuses(statement).any(|status| !matches!(status, "" | "0"))
            || words(statement).any(|word| {
                matches!(word, "assert" | "assertRaises" | "assertRaisesRegex" | "raise")
                    || defined.contains(&word)
            })
    };
    !run.iter().any(checks)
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
