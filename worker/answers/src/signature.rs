//! Parses the start of a function task's program from the problem statement: the imports, any helper functions, and the
//! requested function's signature.
//!
//! In HumanEval (Chen et al., arXiv 2107.03374), the problem statement is the start of a program, and the benchmark
//! runs that program with the model's completion appended. [`ProvidedSignature::complete`] builds the program in the
//! same way. The `prose` module removes whatever is not code. A problem statement that does not define the function
//! yields an empty [`ProvidedSignature`].

mod prose;

use roundhouse_proto::ExtractionVersion;

use crate::patch;
use crate::python;

/// The parts of a program that a problem statement provides.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProvidedSignature {
    /// The code before the requested function.
    pub preamble: String,
    /// The import statements, in source order.
    pub imports: Vec<String>,
    /// The other functions and classes, in source order.
    pub helpers: Vec<HelperDefinition>,
    /// The text from `def` to the end of the function's docstring. Empty if the problem statement is not a program.
    pub head: String,
    /// The version of the extraction by which the statement and its answers are read.
    pub version: ExtractionVersion,
}

/// The requested function.
#[derive(Clone, Copy, Debug)]
pub struct RequestedFunction<'a> {
    /// The function's name.
    pub name: &'a str,
    /// The parts of the program that the problem statement provides.
    pub signature: &'a ProvidedSignature,
}

/// A function or class that precedes the requested function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelperDefinition {
    /// The helper's name.
    pub name: String,
    /// The helper's source code, including decorators.
    pub text: String,
}

impl ProvidedSignature {
    /// Parses a problem statement that asks for the function `entry_point`.
    pub fn parse(statement: &str, entry_point: &str, version: ExtractionVersion) -> Self {
        let statement = program_in(statement, entry_point);
        let code = prose_removed_from(statement, entry_point, version);
        let statement = code.as_deref().unwrap_or(statement);
        let pieces = top_level(statement);
        let pieces_length: usize = pieces.iter().map(|text| text.len()).sum();

        let empty = Self {
            version,
            ..Self::default()
        };
        let mut signature = empty.clone();
        let mut piece_start = statement.len() - pieces_length;
        for text in pieces {
            let first = text.lines().find(|line| !line.starts_with('@')).unwrap_or("");
            match defined(first) {
                Some(name) if name == entry_point => {
                    text.clone_into(&mut signature.head);
                    statement[..piece_start].clone_into(&mut signature.preamble);
                    return signature;
                }
                Some(name) => signature.helpers.push(HelperDefinition {
                    name: name.to_owned(),
                    text: format!("{}\n", text.trim_end()),
                }),
                None if python::is_import_statement(first, version) => {
                    signature.imports.push(text.trim_end().to_owned());
                }
                None => {}
            }
            piece_start += text.len();
        }

        // The line that names the function was itself prose, so the code before it is all that remains.
        if let Some(code) = &code {
            signature.preamble.clone_from(code);
            return signature;
        }

        // If the problem statement does not define the function, lines that look like imports may just be prose.
        empty
    }

    /// Builds the program that the benchmark runs: the start of the problem statement followed by the model's code. The
    /// signature is included only if the model wrote just the body.
    pub fn complete(&self, written: &str, name: &str) -> String {
        let first = written.lines().find(|line| !line.trim().is_empty()).unwrap_or("");
        if first.starts_with([' ', '\t']) && !patch::defines(written, name) {
            let head = self.head.trim_end_matches('\n');
            return format!("{}{head}\n{written}", self.preamble);
        }

        if self.preamble.trim().is_empty() || written.starts_with(self.preamble.trim_end()) {
            return written.to_owned();
        }
        patch::with_inserted_at_top(written, &format!("{}\n\n\n", self.preamble.trim_end()))
    }

    /// Builds the program in which `completion` continues `statement`, which this signature was parsed from. Returns
    /// `None` if the statement is code, or if the program cannot do without it.
    pub(crate) fn continued(&self, statement: &str, completion: &str, name: &str) -> Option<String> {
        let is_fenced = program_in(statement, name).len() < statement.len();
        if !is_fenced && prose_removed_from(statement, name, self.version).is_none() {
            return None;
        }

        let head = self.head.trim_end();
        let is_whole = patch::defines(completion, name.split('.').next()?);
        if head.is_empty() && !is_whole {
            return None;
        }

        if !is_whole && statement.trim_end().ends_with(head) {
            return Some(format!("{}{head}{completion}", self.preamble));
        }
        Some(self.complete(completion.trim_start_matches(['\r', '\n']), name))
    }

    /// Returns the names that the problem statement defines, other than the requested function.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let imported = self
            .imports
            .iter()
            .flat_map(|import| python::names_imported(import, self.version));
        imported.chain(self.helpers.iter().map(|helper| helper.name.as_str()))
    }
}

/// Returns `None` if the statement has no prose, or if `version` keeps it.
fn prose_removed_from(statement: &str, entry_point: &str, version: ExtractionVersion) -> Option<String> {
    if !version.drops_statement_prose() {
        return None;
    }
    prose::removed_from(statement, entry_point, version)
}

/// If the problem statement is prose, returns the code block in it that defines the function. Otherwise returns the
/// entire statement.
fn program_in<'s>(statement: &'s str, entry_point: &str) -> &'s str {
    let defines = |part: &str| part.lines().any(|line| defined(line) == Some(entry_point));
    let mut parts = statement.split("\n```");
    if !statement.starts_with("```") && parts.next().is_some_and(defines) {
        return statement;
    }

    let mut blocks = parts.filter_map(|part| Some(part.split_once('\n')?.1));
    blocks.find(|block| defines(block)).unwrap_or(statement)
}

/// The name of the function or class that a top-level line defines.
pub(crate) fn defined(line: &str) -> Option<&str> {
    let line = line.trim_prefix("async ");
    let rest = line.strip_prefix("def ").or(line.strip_prefix("class "))?;
    let name = rest.trim_start().split(['(', ':', ' ']).next()?;
    python::is_name(name).then_some(name)
}

/// Splits a program into its top-level statements. Comments belong to the preceding statement.
pub(crate) fn top_level(program: &str) -> Vec<&str> {
    let masked = python::without_text(program);
    let mut starts = Vec::new();
    let mut at = 0;
    let mut is_decorated = false;
    for (line, masked) in program.split_inclusive('\n').zip(masked.split_inclusive('\n')) {
        if masked.starts_with(|first: char| !first.is_whitespace() && !matches!(first, ')' | ']' | '}')) {
            if !is_decorated {
                starts.push(at);
            }
            is_decorated = masked.starts_with('@');
        }
        at += line.len();
    }

    let ends = starts.iter().skip(1).copied().chain([program.len()]);
    starts
        .iter()
        .zip(ends)
        .map(|(start, end)| &program[*start..end])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn surrounding_prose_is_excluded() {
        let signature = ProvidedSignature::parse(
            "Give x's root.\nBegin with:\n```\nimport math\ndef f(x):\n```",
            "f",
            ExtractionVersion::CURRENT,
        );
        assert_eq!(
            signature.complete("    return 1\n", "f"),
            "import math\ndef f(x):\n    return 1\n"
        );
    }

    const STATEMENT: &str = "import math\nfrom typing import (\n    List,\n    Tuple as T,\n)\n\nFIX = \"\"\"\ndef no():\n\"\"\"\n\n\
                             @cache\ndef helper(x):\n    \"\"\" Helps.\n    \"\"\"\n    return x\n\n\n\
                             def wanted(xs: List[int]) -> int:\n    \"\"\" Does it.\n\nimport nothing\n    >>> wanted([])\n    0\n    \"\"\"\n";

    #[test]
    fn statement_is_split_into_imports_helpers_and_signature() {
        let signature = ProvidedSignature::parse(STATEMENT, "wanted", ExtractionVersion::CURRENT);
        let head = &STATEMENT[STATEMENT.find("def wanted").expect("the function exists")..];
        let expected = ProvidedSignature {
            preamble: STATEMENT[..STATEMENT.len() - head.len()].to_owned(),
            imports: vec![
                "import math".to_owned(),
                "from typing import (\n    List,\n    Tuple as T,\n)".to_owned(),
            ],
            helpers: vec![HelperDefinition {
                name: "helper".to_owned(),
                text: "@cache\ndef helper(x):\n    \"\"\" Helps.\n    \"\"\"\n    return x\n".to_owned(),
            }],
            head: head.to_owned(),
            version: ExtractionVersion::CURRENT,
        };
        assert_eq!(signature, expected);
        assert_eq!(
            signature.names().collect::<Vec<_>>(),
            ["math", "List", "T", "helper"]
        );
    }

    #[test]
    fn statement_without_code_yields_empty_signature() {
        for statement in [
            "",
            "Write a function to add.\nimport math\n\nassert wanted(1) == 2\n",
            "    def wanted(x):\n",
        ] {
            assert_eq!(
                ProvidedSignature::parse(statement, "wanted", ExtractionVersion::CURRENT),
                ProvidedSignature {
                    version: ExtractionVersion::CURRENT,
                    ..ProvidedSignature::default()
                }
            );
        }
    }

    #[test]
    fn problem_statement_may_start_with_code_block() {
        let statement = "```python\nimport math\ndef f(x):\n    return 1\n```\n\nCorrect it.\n";
        assert_eq!(
            ProvidedSignature::parse(statement, "f", ExtractionVersion::CURRENT).preamble,
            "import math\n"
        );
    }
}
