//! Finds the program for a function task. The program is either the function's definition or its body. Any definitions
//! that the function needs can come from other snippets in the answer.

use std::collections::BTreeSet;

use roundhouse_proto::ExtractionVersion;
use roundhouse_proto::language::{Lexer, is_word};

use crate::patch::{defines, is_bound, joined_imports};
use crate::python;
use crate::signature::{RequestedFunction, defined, top_level};

/// Maximum number of definitions to consider from the answer's other snippets.
const DEFINITIONS_MAX: usize = 200;
/// Builtins that must not be shadowed by a definition taken from another snippet.
const BUILTIN: &str = "input, len, max, min, open, print, sorted, sum";

/// Returns the last snippet that defines the function. A stub is used only if there is no real definition.
pub(super) fn definition<'a>(pieces: &[&'a str], function: RequestedFunction<'_>) -> Option<&'a str> {
    let defining: Vec<&str> = pieces
        .iter()
        .copied()
        .filter(|piece| defines(piece, function.name))
        .collect();
    let is_finished = |piece: &&&str| !is_stub(piece, function);
    defining.iter().rfind(is_finished).or(defining.last()).copied()
}

/// Whether `code` defines the function, at the top level or as a method.
pub(super) fn is_in(code: &str, function: RequestedFunction<'_>) -> bool {
    let name = function.name.rsplit('.').next();
    let masked = python::without_text(code);
    masked.lines().any(|line| defined(line.trim_start()) == name)
}

/// Whether the function's body has nothing but imports, `...` and `pass`.
pub(super) fn is_stub(piece: &str, function: RequestedFunction<'_>) -> bool {
    let mut definitions = top_level(piece).into_iter();
    let Some(last) = definitions.rfind(|text| defined(text) == Some(function.name)) else {
        return false;
    };

    let is_header = |line: &str| line.ends_with(':');
    let is_idle = |line: &str| {
        matches!(line, "..." | "pass")
            || (python::is_import_statement(line, function.signature.version) && !line.contains(';'))
    };

    let masked = python::without_text(last);
    let mut lines = masked.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.next().is_some_and(is_header) && lines.all(is_idle)
}

/// Prepends the imports, functions, classes and constants that `code` uses but that are defined only in `others`.
pub(super) fn with_definitions(code: &str, others: &[&str], version: ExtractionVersion) -> String {
    let mut definitions: Vec<(&str, Vec<&str>)> = Vec::new();
    for text in others.iter().flat_map(|other| top_level(other)) {
        let first = text.lines().next().unwrap_or("");
        let names = match defined(first) {
            Some(name) => vec![name],
            None if python::is_import_statement(first, version) => python::names_imported(text, version),
            None => constant(first).into_iter().collect(),
        };
        if !names.is_empty() && definitions.len() < DEFINITIONS_MAX {
            definitions.push((text, names));
        }
    }

    let masked = joined_imports(&python::without_text(code));
    let mut missing: BTreeSet<String> = python::names_used(code).into_iter().collect();
    missing.retain(|name| !python::is_listed(BUILTIN, name));
    definitions.retain(|(_, names)| !names.iter().all(|name| is_bound(&masked, "", name)));

    let mut whole = code.to_owned();
    // The last definition of a name wins, and may itself need further definitions.
    while let Some(place) = definitions
        .iter()
        .rposition(|(_, names)| names.iter().any(|name| missing.contains(*name)))
    {
        let (text, names) = definitions.remove(place);
        missing.extend(python::names_used(text));
        definitions.retain(|(_, others)| !others.iter().all(|other| names.contains(other)));
        whole = format!("{}\n{whole}", text.trim_end());
    }
    whole
}

/// Returns the name of the constant that a line such as `MOD = 10**9 + 7` defines.
fn constant(line: &str) -> Option<&str> {
    let name = line.split_once('=')?.0.trim();
    (python::is_name(name) && !name.contains(char::is_lowercase)).then_some(name)
}

/// Returns `code` as the function's body, if it looks like a body. Restores indentation that is missing from the first
/// line or from all lines.
pub(super) fn body(code: &str, function: RequestedFunction<'_>) -> Option<String> {
    let head = &function.signature.head;
    if head.is_empty() {
        return None;
    }

    let statements = statement_starts(code);
    let (first, rest) = statements.split_first()?;
    if first.indent > 0 {
        return Some(code.to_owned());
    }

    let least_indent = rest.iter().map(|line| line.indent).min().unwrap_or(0);
    let second_indent = rest.first().map_or(0, |line| line.indent);
    if least_indent > 0 && (!first.text.ends_with(':') || least_indent < second_indent) {
        return Some(format!("{}{}", " ".repeat(least_indent), code.trim_start()));
    }

    let body_indent = indent_of(head);
    if least_indent > body_indent.len() {
        // All other lines belong to the block that the first line opens.
        return Some(format!("{body_indent}{}", code.trim_start()));
    }

    let returns = |text: &str| {
        text.strip_prefix("return")
            .is_some_and(|rest| !rest.starts_with(is_word))
    };
    let is_body = statements
        .iter()
        .any(|line| line.indent == 0 && returns(&line.text));
    is_body.then(|| indented(code, body_indent))
}

/// A line that starts a statement, with strings and comments masked.
struct StatementStart {
    indent: usize,
    text: String,
}

fn statement_starts(code: &str) -> Vec<StatementStart> {
    let mut lexer = Lexer::python();
    let mut starts = Vec::new();
    for line in code.lines() {
        let starts_statement = !lexer.is_open();
        let masked = lexer.read(line);
        let text = masked.trim_start();
        if starts_statement && !text.is_empty() {
            starts.push(StatementStart {
                indent: masked.len() - text.len(),
                text: text.to_owned(),
            });
        }
    }
    starts
}

/// Returns the indentation of the first line of a function's body.
fn indent_of(head: &str) -> &str {
    let line = head
        .lines()
        .skip(1)
        .find(|line| !line.trim().is_empty())
        .unwrap_or("    ");
    let indent = &line[..line.len() - line.trim_start().len()];
    if indent.is_empty() { "    " } else { indent }
}

fn indented(code: &str, indent: &str) -> String {
    let mut lexer = Lexer::python();
    let lines = code.lines().map(|line| {
        let is_text = lexer.is_in_text() || line.trim().is_empty();
        lexer.read(line);
        if is_text {
            format!("{line}\n")
        } else {
            format!("{indent}{line}\n")
        }
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signature::ProvidedSignature;

    fn signature() -> ProvidedSignature {
        ProvidedSignature::parse(
            "def f(x):\n    \"\"\" Doc.\n    \"\"\"\n",
            "f",
            ExtractionVersion::CURRENT,
        )
    }

    #[test]
    fn last_non_stub_definition_wins() {
        let signature = signature();
        let function = RequestedFunction {
            name: "f",
            signature: &signature,
        };
        let [draft, better] = [
            "def f(x):\n    return 0\n",
            "import math\n\ndef f(x):\n    return 1\n",
        ];
        let sketch = "def f(x):\n    \"\"\" Doc. \"\"\"\n    ...\n";
        assert_eq!(
            definition(&[draft, better, sketch, "print(f(1))\n"], function),
            Some(better)
        );
        assert_eq!(definition(&[sketch], function), Some(sketch));
        assert_eq!(
            definition(&["f(1)\n", "class A:\n    def f(x): pass\n"], function),
            None
        );
    }

    #[test]
    fn other_blocks_supply_missing_definitions() {
        let code = "def f(x):\n    return g(math.ceil(x)) % MOD\n";
        let others = [
            "import math\nimport sys\n",
            "MOD = 7\ndef g(x):\n    return h(x)\n",
            "def h(x):\n    return x\n",
            "f(1)\n",
        ];
        assert_eq!(
            with_definitions(code, &others, ExtractionVersion::CURRENT),
            format!("import math\nMOD = 7\ndef h(x):\n    return x\ndef g(x):\n    return h(x)\n{code}")
        );
        let whole = "import math\ndef f(x):\n    return math.ceil(print(x))\n";
        assert_eq!(
            with_definitions(
                whole,
                &["import math\ndef print(x):\n    pass\n"],
                ExtractionVersion::CURRENT
            ),
            whole
        );
    }

    #[test]
    fn missing_indentation_of_body_is_restored() {
        let signature = signature();
        let body = |code: &str| {
            super::body(
                code,
                RequestedFunction {
                    name: "f",
                    signature: &signature,
                },
            )
        };
        for (code, expected) in [
            ("    return x\n", "    return x\n"),
            ("return x\n", "    return x\n"),
            ("y = x\n    return y\n", "    y = x\n    return y\n"),
            (
                "for y in x:\n        return y\n",
                "    for y in x:\n        return y\n",
            ),
            (
                "for y in x:\n        g(y)\n    return y\n",
                "    for y in x:\n        g(y)\n    return y\n",
            ),
            (
                "if x:\n    return '''a\nb'''\nreturn x\n",
                "    if x:\n        return '''a\nb'''\n    return x\n",
            ),
        ] {
            assert_eq!(body(code).as_deref(), Some(expected), "{code}");
        }
        assert_eq!(body("x = 1\nprint(x)\n"), None);
    }
}
