//! Recognises Python's import statements, and finds the names that they bind.

use roundhouse_proto::ExtractionVersion;

use super::{is_dotted, is_import, places_of, starts_statement};

/// Whether a line begins an import.
pub fn is_import_statement(line: &str, version: ExtractionVersion) -> bool {
    let is_plain = (line.starts_with("import ") || line.starts_with("from ")) && starts_statement(&[line]);
    is_plain || (version.reads_any_python_import() && begins_import(line))
}

/// Returns the names that an import statement binds.
pub fn names_imported(statement: &str, version: ExtractionVersion) -> Vec<&str> {
    if !version.reads_any_python_import() {
        return names_up_to_fifth_version(statement);
    }

    statement
        .lines()
        .filter_map(|line| line.split('#').next())
        .flat_map(|code| code.split([',', ';']))
        .filter_map(bound_name)
        .collect()
}

/// Whether the first statement of a line is an import.
pub(super) fn begins_import(line: &str) -> bool {
    let statement = line.split(['#', ';']).next().unwrap_or("");
    let Some((before, list)) = split_at_keyword(statement) else {
        return false;
    };

    match before.strip_prefix("from ") {
        Some(module) => is_dotted(module.trim()),
        None => before.is_empty() && list.trim_end_matches([',', ' ', '\\']).split(',').all(is_import),
    }
}

/// Returns the text before and after the keyword `import`.
fn split_at_keyword(text: &str) -> Option<(&str, &str)> {
    let at = places_of(text, "import").next()?;
    Some((&text[..at], &text[at + "import".len()..]))
}

/// Returns the name that a part such as `import os.path` or `Tuple as T)` binds.
fn bound_name(part: &str) -> Option<&str> {
    let item = split_at_keyword(part).map_or(part, |(_, item)| item);
    let item = item.trim_matches(|sign: char| sign.is_whitespace() || matches!(sign, '(' | ')' | '\\'));
    if !is_import(item) {
        return None;
    }

    item.split_whitespace().next_back()?.split('.').next()
}

/// Misreads comments, and modules such as `importlib`. Stored sessions are replayed with it.
fn names_up_to_fifth_version(statement: &str) -> Vec<&str> {
    let list = match statement.split_once("import") {
        Some((_, list)) => list.trim().trim_matches(['(', ')']),
        None => return Vec::new(),
    };

    let is_from = statement.trim_start().starts_with("from ");
    list.split(',')
        .filter_map(|item| {
            let mut words = item.split_whitespace();
            let first = words.next()?;
            let module = if is_from { first } else { first.split('.').next()? };
            let alias = words.nth(1);
            Some(alias.unwrap_or(module))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(statement: &str, version: ExtractionVersion) -> Option<String> {
        let is_import = is_import_statement(statement.lines().next()?, version);
        is_import.then(|| names_imported(statement, version).join(" "))
    }

    #[test]
    fn imported_names_respect_aliases() {
        for version in [ExtractionVersion::FIFTH, ExtractionVersion::CURRENT] {
            for (statement, expected) in [
                ("import os.path, sys as system", Some("os system")),
                (
                    "from typing import (\n    List,\n    Tuple as T,\n)",
                    Some("List T"),
                ),
                ("from a.b import c", Some("c")),
                ("import the module first", None),
                ("x = 1", None),
            ] {
                assert_eq!(names(statement, version).as_deref(), expected, "{statement}");
            }
        }
    }

    #[test]
    fn sixth_version_reads_untidy_imports() {
        for (statement, expected) in [
            ("import math  # for sqrt, pi", "math"),
            ("from math import pi  # as usual\n# Next, the helper\n", "pi"),
            ("from a import (  # two\n    b,  # first\n    c as d\n)", "b d"),
            ("from importlib import util as tools", "tools"),
            ("import re; import os.path as p; x = 1", "re p"),
            ("from math import(pi)", "pi"),
            ("import re, \\\n    os", "re os"),
        ] {
            assert_eq!(
                names(statement, ExtractionVersion::CURRENT).as_deref(),
                Some(expected)
            );
            assert_ne!(
                names(statement, ExtractionVersion::FIFTH).as_deref(),
                Some(expected)
            );
        }
    }
}
