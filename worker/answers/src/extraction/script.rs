//! Selects the program from the code snippets in an answer, for a task whose program reads stdin.

use super::statements::{self, TopLevelStatement};
use super::syntax::ExtractionSyntax;
use super::{SnippetGroups, function};

/// Maximum number of other snippets searched for definitions.
const PIECES_MAX: usize = 32;

/// Returns the best snippet from the first group that has a complete program, or else from the first group that has any
/// code.
pub(super) fn program(groups: &SnippetGroups, syntax: ExtractionSyntax) -> Option<String> {
    let likeness = |code: &str| (syntax.has_effect(code), syntax.reads(code));
    let best: Vec<&str> = groups
        .iter()
        .filter_map(|group| best_by(group, syntax, likeness))
        .collect();
    let code = best
        .iter()
        .find(|code| syntax.is_program(code))
        .or(best.first())?;
    Some(with_others(code, groups, syntax))
}

/// Returns the snippet with the highest `rank`, preferring the last one in a tie. Snippets that merely quote
/// part of an earlier snippet are ignored.
pub(super) fn best_by<R: Ord>(
    group: &[String],
    syntax: ExtractionSyntax,
    rank: impl Fn(&str) -> R,
) -> Option<&str> {
    let lines_of = |code: &String| {
        code.lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .collect::<Vec<_>>()
            .join("\n")
    };
    let texts: Vec<String> = group.iter().map(lines_of).collect();

    let is_quote = |place: usize| {
        let text = &texts[place];
        // A complete program that is repeated without its trailing examples does not count as a quotation.
        let is_shortened = |whole: &str| whole.starts_with(text) && syntax.is_program(text);
        let quotes = |whole: &String| {
            whole.contains(text) && text.lines().count() * 2 <= whole.lines().count() && !is_shortened(whole)
        };
        texts[..place].iter().any(quotes)
    };

    let mut places: Vec<usize> = (0..group.len()).collect();
    places.sort_by_cached_key(|place| rank(&group[*place]));
    let place = places.into_iter().rfind(|place| !is_quote(*place))?;
    Some(&group[place])
}

/// Completes `code` with any missing definitions that other parts of the reply provide.
pub(super) fn with_others(code: &str, groups: &SnippetGroups, syntax: ExtractionSyntax) -> String {
    let others = groups.iter().flatten().map(String::as_str);
    let others: Vec<&str> = others.filter(|other| *other != code).collect();
    if others.is_empty() {
        return code.to_owned();
    }

    if syntax.is_python {
        function::with_definitions(code, &others, syntax.version)
    } else {
        with_pieces(code, &others, syntax)
    }
}

/// Prepends to `code` any snippets in `others` that provide missing functions, types or imports.
///
/// Snippets are added in full, because their statements may depend on each other in ways that only a compiler can
/// detect.
fn with_pieces(code: &str, others: &[&str], syntax: ExtractionSyntax) -> String {
    let mut whole = code.to_owned();
    // The last definition wins. It may in turn need earlier snippets.
    for other in others.iter().rev().take(PIECES_MAX) {
        let (imports, rest) = split_imports(other, syntax);
        let (whole_imports, whole_rest) = split_imports(&whole, syntax);

        let is_lacking = |statement: &TopLevelStatement| {
            statement.is_definition(syntax)
                && statement
                    .name(syntax)
                    .is_some_and(|name| statements::lacks(&whole, name, syntax))
        };
        let is_needed = if rest.trim().is_empty() {
            whole_imports.is_empty()
        } else {
            statements::split(rest, syntax).iter().any(is_lacking)
        };

        let is_sketch = syntax
            .masked(other)
            .lines()
            .any(|line| line.trim() == "..." || line.contains(" ... "));
        if !is_needed || is_sketch || syntax.is_program(other) {
            continue;
        }

        let further_imports = whole_imports
            .into_iter()
            .filter(|import| !imports.contains(import));
        let parts: Vec<&str> = imports
            .iter()
            .copied()
            .chain(further_imports)
            .chain([rest, whole_rest])
            .map(|part| part.trim_matches('\n'))
            .filter(|part| !part.is_empty())
            .collect();
        whole = parts.join("\n");
    }
    whole
}

/// Splits `code` into its leading imports and the rest.
fn split_imports(code: &str, syntax: ExtractionSyntax) -> (Vec<&str>, &str) {
    let mut imports = Vec::new();
    let mut end = 0;
    for TopLevelStatement { range, .. } in statements::split(code, syntax) {
        if !syntax.is_import(&code[range.clone()]) {
            break;
        }
        end = range.end;
        imports.push(code[range].trim_end());
    }
    (imports, &code[end..])
}
