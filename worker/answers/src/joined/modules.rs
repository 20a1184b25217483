//! Turns a module into plain code that can share its file with tests.

use std::ops::Range;

use roundhouse_proto::language::{JoinedTestRules, is_word, words};

use super::outline::SourceOutline;
use super::statements::TopStatement;
use crate::python::places_of;

const NAMESPACE: &str = "namespace ";
/// The number of places at which a name is examined, where each takes time in proportion to the code.
const MENTIONS_MAX: usize = 100;

/// Removes the braces of namespaces, in languages whose rules list them as module lines.
pub(super) fn without_namespaces(code: &SourceOutline<'_>, rules: &JoinedTestRules) -> String {
    let is_listed = rules.module_lines.iter().any(|line| line == NAMESPACE);
    let namespaces = code.definitions.iter().filter(|own| {
        is_listed && own.is_closed && code.shown[own.range.clone()].trim_start().starts_with(NAMESPACE)
    });
    code.without(namespaces.flat_map(|own| [own.range.start..own.body.start, own.body.end..own.range.end]))
}

/// Removes the language's module lines and module keywords, and turns JavaScript's imports into calls of `require`.
pub(super) fn without_module_lines(code: &SourceOutline<'_>, rules: &JoinedTestRules) -> String {
    let edit = |statement: &TopStatement<'_>| {
        let range = statement.range.clone();
        let (text, shown) = (code.text[range.clone()].trim_start(), &code.shown[range.clone()]);
        let start = range.end - text.len();
        let first_line = shown.lines().next().unwrap_or(shown);
        let defines = first_line.contains("=>") || words(first_line).any(|word| word == "function");
        if !defines && rules.module_lines.iter().any(|line| text.starts_with(line)) {
            // The lines that follow a declaration such as `namespace A;` may be indented.
            let is_one_line = first_line.trim_end().ends_with(';');
            let end = if is_one_line {
                range.start + first_line.len()
            } else {
                range.end
            };
            return Some((start..end, String::new()));
        }
        match rules.module_keywords.iter().find(|word| text.starts_with(*word)) {
            Some(word) => Some((start..start + word.len(), String::new())),
            None => Some((start..range.end, as_require(text)?)),
        }
    };
    code.edited(TopStatement::all_of(code).iter().filter_map(edit))
}

/// Rewrites `import a, { b as c } from "m";`, which only a module may contain.
fn as_require(statement: &str) -> Option<String> {
    let (names, rest) = statement.strip_prefix("import ")?.split_once(" from ")?;
    let module = rest.split_inclusive(['"', '\'']).take(2).collect::<String>();
    let (whole, named) = names.split_at(names.find('{').unwrap_or(names.len()));
    let whole = whole
        .split(',')
        .map(|name| name.trim().trim_start_matches("* as ").to_owned());
    let named = named.replace(" as ", ": ");
    let bindings = whole.chain([named]).filter(|binding| !binding.is_empty());
    let lines = bindings.map(|binding| format!("const {binding} = require({module});\n"));
    module.starts_with(['"', '\'']).then(|| lines.collect())
}

/// Puts each of Go's imports on a line of its own, and leaves out those that only the removed parts of `whole` used. Go
/// rejects unused imports.
pub(super) fn with_used_packages(code: &SourceOutline<'_>, whole: &SourceOutline<'_>) -> String {
    let edit = |range: &Range<usize>| {
        let list = code.shown[range.clone()].strip_prefix("import")?;
        let (mut at, mut lines) = (range.end - list.len(), String::new());
        for item in list.split_inclusive([';', '\n']) {
            if let Some((first, last)) = item.find('"').zip(item.rfind('"')) {
                let path = &code.text[at + first..=at + last];
                let alias = item[..first].trim_start_matches([' ', '\t', '(']);
                let name = words(alias).next().or(words(path).last()).unwrap_or_default();
                if super::uses(code, name) || !super::uses(whole, name) {
                    lines += &format!("import {alias}{path}\n");
                }
            }
            at += item.len();
        }
        (list.contains('"') && !words(list).any(|word| word == "from")).then(|| (range.clone(), lines))
    };
    code.edited(code.imports.iter().filter_map(edit))
}

/// Renames what the code declares under a name that the tests define too.
pub(super) fn without_test_names(
    code: &SourceOutline<'_>,
    rules: &JoinedTestRules,
    function: &str,
) -> String {
    let statements = TopStatement::all_of(code);
    let is_taken = |name: &&String| *name != function && statements.iter().any(|own| own.declares(name));
    let places = (rules.test_names.iter().filter(is_taken)).flat_map(|name| places_of(&code.shown, name));
    let is_member = |at: &usize| {
        let before = &code.shown[..*at];
        before.ends_with('$') || before.ends_with("->") || before.ends_with('.') && !before.ends_with("...")
    };
    code.edited(
        places
            .filter(|at| !is_member(at))
            .map(|at| (at..at, "own_".to_owned())),
    )
}

/// Gives braces to the methods with these names that are written as `T Name(…) => value;`.
pub(super) fn with_method_braces(code: &SourceOutline<'_>, names: [&str; 2]) -> String {
    let edits = |name: &str| {
        let method = |at: usize| {
            let rest = &code.shown[at + name.len()..];
            let head = rest.split(['{', ';', '=']).next()?;
            let has_type = code.shown[..at]
                .trim_end()
                .ends_with(|sign| is_word(sign) || ">]?".contains(sign));
            let value = rest[head.len()..].strip_prefix("=>")?;
            let is_method = has_type && head.starts_with('(') && head.trim_end().ends_with(')');
            (is_method && head.matches('(').count() == head.matches(')').count()).then_some(value)
        };
        let value = places_of(&code.shown, name).take(MENTIONS_MAX).find_map(method)?;
        let mut depth = 0;
        let length = value.bytes().position(|sign| {
            depth += super::change_of_depth(sign);
            sign == b';' && depth == 0
        })?;
        let start = code.shown.len() - value.len();
        let end = start + length + 1;
        Some([
            (start - "=>".len()..start, "{\nreturn".to_owned()),
            (end..end, "\n}".to_owned()),
        ])
    };
    code.edited(names.into_iter().filter_map(edits).flatten())
}
