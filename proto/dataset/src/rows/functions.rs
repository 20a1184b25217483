//! Analyses a test's Python code to find which function it tests and whether it checks anything.

use roundhouse_proto::language::{Lexer, is_word, words};
use roundhouse_proto::task::code_of;

use super::names::is_listed;

/// Returns the function tested by the first assertion in `tests`. `code` is the reference solution.
pub(crate) fn tested_function(tests: &[String], code: &str) -> Option<String> {
    match tests.first() {
        Some(test) => function_of(test, code),
        // Without tests, the function is never called and no program passes, so any name will do.
        None => Some("solution".to_owned()),
    }
}

/// Whether a test of `function` appears unable to fail, because its top-level code neither asserts anything nor calls a
/// checking function. Code under `if __name__` does not count, because tests do not run as `__main__`.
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
            || words(statement).any(|word| matches!(word, "assert" | "raise") || defined.contains(&word))
    };
    !run.iter().any(checks)
}

/// Whether the text is a Python identifier.
pub(crate) fn is_name(text: &str) -> bool {
    !text.starts_with(|first: char| first.is_ascii_digit()) && !text.is_empty() && text.chars().all(is_word)
}

/// Returns the function under test, which is the last top-level function in `code` that the test calls. If there is
/// none, returns the first name that the test calls, excluding attributes and Python built-ins.
fn function_of(test: &str, code: &str) -> Option<String> {
    const BUILTINS: &str = "abs all and any assert bool dict enumerate float frozenset if in int is isclose isinstance \
        len list map max min next not or range repr reversed round set sorted str sum tuple type zip";
    let called = called(test);
    let mut defined = code.lines().filter_map(|line| {
        let rest = line.strip_prefix("def ")?;
        Some(rest.split('(').next().unwrap_or("").trim())
    });
    let known = defined.rfind(|name| called.contains(name));
    let first = || called.iter().find(|name| !is_listed(BUILTINS, name)).copied();
    known.or_else(first).map(str::to_owned)
}

/// Returns the names that are followed by an opening parenthesis, excluding attributes.
fn called(text: &str) -> Vec<&str> {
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
        ] {
            assert_eq!(function_of(test, code).as_deref(), name, "{test}");
        }
    }
}
