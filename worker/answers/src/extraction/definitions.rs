//! Reduces Python code to its imports and the definitions that a function needs.
//!
//! The sanitizers of EvalPlus and BigCodeBench reduce code in the same way, so that a usage example or a wrong
//! assertion cannot make an answer fail.

use std::collections::BTreeSet;

use roundhouse_proto::Language;
use roundhouse_proto::language::words;

use super::function::is_stub;
use super::statements::{self, TopLevelStatement};
use super::syntax::ExtractionSyntax;
use crate::python::{self, is_name};
use crate::signature::{RequestedFunction, defined};

/// Returns the imports in `code` and the functions, classes and variables that `function` needs, in their original
/// order. If a name is defined twice, the first definition wins. Code that contains neither the function nor its body
/// is returned unchanged.
pub(crate) fn needed(code: &str, function: RequestedFunction<'_>) -> String {
    let syntax = ExtractionSyntax::of(Language::Python3.definition());
    let mut statements = statements::split(code, syntax);
    let is_body = |statement: &TopLevelStatement| statement.range.start == 0 && statement.lines[0].indent > 0;
    let is_import =
        |statement: &TopLevelStatement| statement.is_closed && python::is_import_statement(statement.head());
    let text = |statement: &TopLevelStatement| &code[statement.range.clone()];
    // The answer may repeat the stub from the problem statement before giving the real definition.
    let requested = |statement: &&TopLevelStatement| defined(statement.head()) == Some(function.name);
    if statements
        .iter()
        .filter(requested)
        .any(|own| !is_stub(text(own), function.name))
    {
        statements.retain(|statement| !is_stub(text(statement), function.name));
    }
    // A usage example may assign its result to a name that the function also uses as a local variable.
    let mut is_in_examples = false;
    statements.retain(|statement| {
        let assigned = names(statement);
        let is_variable = defined(statement.head()).is_none() && !assigned.is_empty();
        let is_other = is_variable && !assigned.contains(&function.name);
        is_in_examples |= is_other && python::uses(&statement.shown(), function.name) > 0;
        !(is_other && is_in_examples)
    });
    let mut known = BTreeSet::new();
    let is_first = |statement: &&TopLevelStatement| {
        let before = known.len();
        known.extend(names(statement).into_iter().map(str::to_owned));
        known.len() > before
    };
    let mut unused = Vec::from_iter(statements.iter().filter(is_first));
    let mut kept = Vec::from_iter(statements.iter().filter(|statement| is_body(statement)));
    if kept.is_empty() && !function.name.split('.').any(|name| known.contains(name)) {
        return code.to_owned();
    }
    // Tests may use the helper functions from the problem statement.
    let helpers = function
        .signature
        .helpers
        .iter()
        .map(|helper| helper.name.as_str());
    let mut wanted = BTreeSet::from_iter(function.name.split('.').chain(helpers).map(str::to_owned));
    let mut searched = 0;
    loop {
        for statement in &kept[searched..] {
            wanted.extend(words(&python::without_text(text(statement))).map(str::to_owned));
        }
        searched = kept.len();
        kept.extend(unused.extract_if(.., |statement| {
            names(statement).iter().any(|name| wanted.contains(*name))
        }));
        if kept.len() == searched {
            break;
        }
    }
    kept.extend(statements.iter().filter(|statement| is_import(statement)));
    kept.sort_by_key(|statement| statement.range.start);
    String::from_iter(
        kept.into_iter()
            .map(|statement| format!("{}\n", text(statement).trim_end())),
    )
}

/// The names that a top-level statement defines or assigns.
fn names(statement: &TopLevelStatement) -> Vec<&str> {
    let head = statement.head();
    if let Some(name) = defined(head) {
        return vec![name];
    }
    let targets = head.split_once('=').filter(|(_, value)| !value.starts_with('='));
    let targets = targets.and_then(|(targets, _)| targets.split(':').next());
    let names = Vec::from_iter(
        targets
            .into_iter()
            .flat_map(|targets| targets.split(','))
            .map(str::trim),
    );
    match statement.lines[0].indent == 0 && names.iter().all(|name| is_name(name)) {
        true => names,
        false => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signature::ProvidedSignature;

    fn of(code: &str) -> String {
        let signature = ProvidedSignature::of("def given(): pass\ndef f(x):\n", "f");
        needed(
            code,
            RequestedFunction {
                name: "f",
                signature: &signature,
            },
        )
    }

    #[test]
    fn only_imports_and_needed_definitions_remain() {
        let kept = "import math  # Needed.\ndef given(): pass\nLIMIT: int = 3\n@cache\ndef g(x):\n    return f'{LIMIT}'\n\
                    def f(x):\n    return g(x)\n";
        let dropped = "x = f(1)\nassert f(1) == 2\ndef unused():\n    f(2)\nif __name__ == '__main__':\n    print(f(3))\n\
                       def f(x):\n    return 0\nThat's all.\nfrom a import (\n";
        assert_eq!(of(&format!("{kept}{dropped}")), kept);
    }

    #[test]
    fn body_is_kept_and_stub_is_dropped() {
        assert_eq!(
            of("    return g(x)\ndef g(x): pass\nprint(f(1))\n"),
            "    return g(x)\ndef g(x): pass\n"
        );
        for stub in ["'''Doubles.'''", "import math\n    '''Doubles.'''"] {
            assert_eq!(
                of(&format!("def f(x):\n    {stub}\ndef f(x):\n    return x\n")),
                "def f(x):\n    return x\n"
            );
        }
        assert_eq!(of("print(1)\n"), "print(1)\n");
    }
}
