//! Parses test cases for function tasks from a tester's reply, and renders cases in the same format.
//!
//! A case is one `assert` statement that calls the function with literal values. The call uses either the function's
//! name or the alias `candidate`. Other lines are dropped and counted. Assertions that use undefined names are dropped
//! too, because they would fail for every program. Any other error in an assertion only shows up when the assertion
//! runs.

use std::collections::HashSet;

use bytes::Bytes;
use roundhouse_answers::fence::{self, OpeningFence};
use roundhouse_answers::signature::RequestedFunction;
use roundhouse_answers::{patch, python};
use roundhouse_proto::{Case, FinishReason, Tier};

use crate::generate::cases::{CASE_BYTES_MAX, CASES_MAX, GatheredCases};

/// Maximum number of assertions accepted from one reply.
pub const ASSERTIONS_MAX: usize = 5;
/// An alias that any case can use to call the function.
pub const CANDIDATE: &str = "candidate";
/// Names that are available in every program: expression keywords, and builtins that are useful in assertions.
const KNOWN: &str = "\
    ArithmeticError, AttributeError, Exception, False, IndexError, KeyError, None, NotImplemented, \
    OverflowError, RecursionError, RuntimeError, StopIteration, True, TypeError, ValueError, \
    ZeroDivisionError, abs, all, and, any, ascii, assert, bin, bool, bytearray, bytes, callable, chr, \
    complex, dict, dir, divmod, else, enumerate, eval, exec, filter, float, for, format, frozenset, \
    getattr, globals, hasattr, hash, hex, id, if, in, int, is, isinstance, issubclass, iter, lambda, \
    len, list, map, max, min, next, not, object, oct, or, ord, pow, range, repr, reversed, round, set, \
    slice, sorted, str, sum, tuple, zip";
/// Characters that can mark the start of a list item in a reply.
const BULLETS: [char; 4] = ['-', '*', '+', '`'];

/// Parses the assertions in a tester's reply into cases that will run after those in `earlier`. Earlier cases in the
/// `generated` tier count towards [`CASES_MAX`].
///
/// If the reply was truncated, an assertion at its very end is treated as incomplete.
pub(crate) fn gather(
    reply: &str,
    finish: FinishReason,
    earlier: &[Case],
    function: RequestedFunction<'_>,
) -> GatheredCases {
    let reply = reply.replace("\r\n", "\n");
    let ParsedReply { statements, others } = parse(&reply, finish);
    let written = earlier.iter().filter(|case| case.tier == Tier::Generated).count();

    // Two assertions are duplicates if they differ only in the name that they use to call the function.
    let normalized = |text: &str| python::with_name(text.trim(), function.name, CANDIDATE);
    let mut known: HashSet<String> = earlier
        .iter()
        .map(|case| normalized(&String::from_utf8_lossy(&case.input)))
        .collect();

    let mut gathered = GatheredCases::default();
    let dropped = &mut gathered.dropped;
    dropped.no_assertion = others;
    for AssertStatement { text, is_complete } in statements {
        let input = if has_only_known_names(&text, function) {
            format!("{text}\n")
        } else {
            format!("{}\n", patch::with_imports(&text).program)
        };

        if !is_complete {
            dropped.incomplete += 1;
        } else if has_placeholder(&text) {
            dropped.placeholder += 1;
        } else if input.len() > CASE_BYTES_MAX {
            dropped.too_long += 1;
        } else if !calls(&text, function.name) || !has_only_known_names(&input, function) {
            dropped.unknown_name += 1;
        } else if !known.insert(normalized(&input)) {
            dropped.repeated += 1;
        } else if gathered.new.len() >= ASSERTIONS_MAX || written + gathered.new.len() >= CASES_MAX {
            dropped.too_many += 1;
        } else {
            gathered.new.push(Case {
                tier: Tier::Generated,
                input: Bytes::from(input),
                expected: Bytes::new(),
            });
        }
    }

    gathered
}

/// Renders cases as a tester's reply that `gather` can parse. If a case is not a single assertion, its code is wrapped
/// in an assertion that executes it.
pub fn render(cases: &[Case]) -> String {
    let assertions: String = cases.iter().map(as_assertion).collect();
    fence::block("python", &assertions)
}

fn as_assertion(case: &Case) -> String {
    let code = String::from_utf8_lossy(&case.input);
    let statements = parse(&code, FinishReason::Stop).statements;
    let is_one_statement = matches!(&statements[..], [only] if only.is_complete);
    if is_one_statement && code.trim_start().starts_with("assert") {
        return format!("{}\n", code.trim());
    }

    // A JSON string is a valid Python literal.
    let literal = serde_json::Value::from(code);
    format!("assert exec({literal}, {{**globals(), \"{CANDIDATE}\": {CANDIDATE}}}) is None\n")
}

/// Concatenates the code of all cases, in order.
pub(crate) fn listed(cases: &[Case]) -> String {
    cases
        .iter()
        .map(|case| String::from_utf8_lossy(&case.input))
        .collect()
}

/// The statements parsed from a reply.
#[derive(Default)]
struct ParsedReply {
    statements: Vec<AssertStatement>,
    /// The number of code lines that are not part of an assertion.
    others: u32,
}

/// One assertion, which may span several lines.
struct AssertStatement {
    text: String,
    /// Whether the assertion is complete, with all of its brackets closed.
    is_complete: bool,
}

fn parse(reply: &str, finish: FinishReason) -> ParsedReply {
    let is_python = |tag: &str| matches!(tag, "" | "python" | "python3" | "py" | "py3");
    let blocks: Vec<String> = fence::blocks(reply, OpeningFence::opened_by)
        .into_iter()
        .filter(|block| is_python(&block.tag))
        .map(|block| block.code)
        .collect();

    let mut parsed = ParsedReply::default();
    if blocks.iter().any(|code| code.lines().any(is_assertion)) {
        for code in &blocks {
            parsed.add(code);
        }
    } else {
        let lines: Vec<&str> = reply.lines().map(without_list_mark).collect();
        parsed.add(&lines.join("\n"));
        // In this branch, any line without an assertion is prose, so do not count it as dropped code.
        parsed.others = 0;
    }

    if finish == FinishReason::Length
        && let Some(last) = parsed.statements.last_mut()
        && reply.trim_end_matches(['`', ' ']).ends_with(&last.text)
    {
        last.is_complete = false;
    }
    parsed
}

impl ParsedReply {
    fn add(&mut self, code: &str) {
        let mut open: Option<String> = None;
        for line in code.lines().map(str::trim_end) {
            let text = if is_assertion(line) {
                self.end(open.take());
                line.trim_start().to_owned()
            } else if let Some(text) = open.take() {
                format!("{text}\n{line}")
            } else {
                let line = line.trim_start();
                if !line.is_empty() && !line.starts_with('#') {
                    self.others += 1;
                }
                continue;
            };

            let masked = python::without_text(&text);
            let opened = masked.matches(['(', '[', '{']).count();
            let closed = masked.matches([')', ']', '}']).count();
            if opened > closed || text.ends_with('\\') {
                open = Some(text);
            } else {
                let is_complete = opened == closed;
                self.statements.push(AssertStatement { text, is_complete });
            }
        }

        self.end(open);
    }

    /// Records `unfinished`, an assertion with unclosed brackets, if there is one.
    fn end(&mut self, unfinished: Option<String>) {
        if let Some(text) = unfinished {
            self.statements.push(AssertStatement {
                text,
                is_complete: false,
            });
        }
    }
}

fn is_assertion(line: &str) -> bool {
    let rest = line.trim_start().strip_prefix("assert");
    rest.is_some_and(|rest| rest.starts_with([' ', '(']))
}

/// Strips list markers and inline-code backticks from a line that contains an assertion. Other lines are only trimmed.
fn without_list_mark(line: &str) -> &str {
    let line = line.trim();
    let numbered = line.trim_start_matches(|digit: char| digit.is_ascii_digit());
    let item = match numbered.strip_prefix(['.', ')', ':']) {
        Some(rest) if numbered.len() < line.len() => rest,
        Some(_) | None => line,
    };

    let bare = item.trim_start_matches(|mark: char| BULLETS.contains(&mark) || mark.is_whitespace());
    if is_assertion(bare) {
        bare.trim_end_matches(['`', ' '])
    } else {
        line
    }
}

/// Whether an ellipsis stands in for omitted values.
fn has_placeholder(text: &str) -> bool {
    let masked = python::without_text(text);
    masked.contains("...") || masked.contains('…')
}

fn calls(text: &str, name: &str) -> bool {
    let masked = python::without_text(text);
    [name, CANDIDATE]
        .iter()
        .any(|name| python::uses(&masked, name) > 0)
}

/// Whether every name in `text` is either available in all programs, or is imported or bound in `text` itself.
fn has_only_known_names(text: &str, function: RequestedFunction<'_>) -> bool {
    let version = function.signature.version;
    let (imports, code): (Vec<&str>, Vec<&str>) = text
        .lines()
        .partition(|line| python::is_import_statement(line, version));
    let imported = imports
        .into_iter()
        .flat_map(|import| python::names_imported(import, version));
    let provided: Vec<&str> = imported
        .chain(function.signature.names())
        .chain([CANDIDATE, function.name])
        .collect();
    let bound = bound_names(text);

    let used = python::names_used(&code.join("\n"));
    used.iter().all(|name| {
        python::is_listed(KNOWN, name) || provided.contains(&name.as_str()) || bound.contains(name)
    })
}

/// Returns the names that comprehensions and lambdas bind.
fn bound_names(text: &str) -> Vec<String> {
    let masked = python::without_text(text);

    let mut names = Vec::new();
    for (keyword, end) in [("for ", " in "), ("lambda ", ":")] {
        for (offset, _) in masked.match_indices(keyword) {
            let after_keyword = &masked[offset + keyword.len()..];
            if let Some((targets, _)) = after_keyword.split_once(end) {
                names.extend(python::names_used(targets));
            }
        }
    }
    names
}

#[cfg(test)]
#[path = "asserts/tests.rs"]
mod tests;
