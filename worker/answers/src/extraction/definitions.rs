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
    let syntax = ExtractionSyntax::new(Language::Python3.definition(), function.signature.version);
    let mut statements = statements::split(code, syntax);
    remove_stubs(&mut statements, code, function);
    remove_example_variables(&mut statements, function.name);

    let mut defined_names = BTreeSet::new();
    let mut first_definitions = Vec::new();
    for statement in &statements {
        let count_before = defined_names.len();
        defined_names.extend(names(statement));
        if defined_names.len() > count_before {
            first_definitions.push(statement);
        }
    }

    let is_body =
        |statement: &&TopLevelStatement| statement.range.start == 0 && statement.lines[0].indent > 0;
    let mut kept: Vec<&TopLevelStatement> = statements.iter().filter(is_body).collect();
    if kept.is_empty() && !function.name.split('.').any(|name| defined_names.contains(name)) {
        return code.to_owned();
    }

    add_dependencies(&mut kept, first_definitions, code, function);
    let imports = statements.iter().filter(|statement| {
        statement.is_closed && python::is_import_statement(statement.head(), function.signature.version)
    });
    kept.extend(imports);

    kept.sort_by_key(|statement| statement.range.start);
    kept.into_iter()
        .map(|statement| format!("{}\n", statement.text(code).trim_end()))
        .collect()
}

/// Removes the function's stubs if it also has a real definition. The answer may repeat the stub from the problem
/// statement first.
fn remove_stubs(statements: &mut Vec<TopLevelStatement>, code: &str, function: RequestedFunction<'_>) {
    let has_real_definition = statements
        .iter()
        .filter(|statement| defined(statement.head()) == Some(function.name))
        .any(|definition| !is_stub(definition.text(code), function));
    if has_real_definition {
        statements.retain(|statement| !is_stub(statement.text(code), function));
    }
}

/// Removes the assignments of usage examples. An example may assign its result to a name that the function also uses as
/// a local variable.
fn remove_example_variables(statements: &mut Vec<TopLevelStatement>, function: &str) {
    let mut is_in_examples = false;
    statements.retain(|statement| {
        let assigned = names(statement);
        let is_variable = defined(statement.head()).is_none() && !assigned.is_empty();
        if !is_variable || assigned.contains(&function) {
            return true;
        }

        is_in_examples |= python::uses(&statement.masked(), function) > 0;
        !is_in_examples
    });
}

/// Adds to `kept` the candidates that define the function, one of its helpers, or a name that a kept statement uses.
fn add_dependencies<'a>(
    kept: &mut Vec<&'a TopLevelStatement>,
    mut candidates: Vec<&'a TopLevelStatement>,
    code: &str,
    function: RequestedFunction<'_>,
) {
    let mut wanted: BTreeSet<String> = function.name.split('.').map(str::to_owned).collect();
    // Tests may use the helper functions from the problem statement.
    for helper in &function.signature.helpers {
        wanted.insert(helper.name.clone());
    }

    let mut searched = 0;
    loop {
        for statement in &kept[searched..] {
            let masked = python::without_text(statement.text(code));
            wanted.extend(words(&masked).map(str::to_owned));
        }
        searched = kept.len();

        kept.extend(candidates.extract_if(.., |statement| {
            names(statement).iter().any(|name| wanted.contains(*name))
        }));
        if kept.len() == searched {
            break;
        }
    }
}

/// The names that a top-level statement defines or assigns.
fn names(statement: &TopLevelStatement) -> Vec<&str> {
    let head = statement.head();
    if let Some(name) = defined(head) {
        return vec![name];
    }

    let Some((left_side, value)) = head.split_once('=') else {
        return Vec::new();
    };
    if value.starts_with('=') || statement.lines[0].indent > 0 {
        return Vec::new();
    }

    let targets = left_side.split(':').next().unwrap_or(left_side);
    let names: Vec<&str> = targets.split(',').map(str::trim).collect();
    if names.iter().all(|name| is_name(name)) {
        names
    } else {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signature::ProvidedSignature;

    fn of(code: &str) -> String {
        let signature = ProvidedSignature::parse(
            "def given(): pass\ndef f(x):\n",
            "f",
            roundhouse_proto::ExtractionVersion::CURRENT,
        );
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
