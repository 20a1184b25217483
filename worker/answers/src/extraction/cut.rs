//! Finds the complete code in an answer that was truncated at the token limit.
//!
//! Code that continues to the very end of a truncated answer may or may not be complete. Such code is accepted if it
//! ends the way a finished program would: a function with its final `return`, a script with a statement that writes its
//! output, and a compiled program with the closing brace of its entry point. The tests then decide whether the code is
//! correct.
//!
//! Any other code is rejected, so that the result shows that the token limit was reached and the generation method can
//! retry.

use std::collections::BTreeSet;

use roundhouse_proto::language::words;

use super::blocks::{AnswerParts, BlockKind};
use super::statements::{self, TopLevelStatement};
use super::syntax::ExtractionSyntax;
use super::{function, unfenced};
use crate::python::{self, first_word, is_listed, last_word};
use crate::signature::{self, RequestedFunction};

/// Maximum number of prose lines before unfenced code. Code that appears later may be a draft within the model's
/// reasoning.
const INTRODUCTION_LINES_MAX: usize = 3;
/// Maximum number of positions to try when searching for where a program ends and its usage examples begin.
const EXAMPLE_PLACES_MAX: usize = 16;
/// Lowercase substrings that mark a comment or statement as the start of examples.
const EXAMPLE_WORDS: [&str; 7] = ["example", "sample", "usage", "test", "assert", "示例", "测试"];
/// Words that cannot end a statement.
const UNFINISHED_WORDS: &str = "and, else, for, if, in, is, lambda, not, or, raise, return";
/// Prefixes of Python block headers, such as `else:`, whose block is treated as the final branch for any code path that
/// has not returned yet.
const LAST_BRANCHES: [&str; 7] = [
    "else:",
    "except",
    "finally:",
    "with ",
    "while True:",
    "while 1:",
    "case _:",
];

/// A summary of the unfinished code that was removed from an answer.
#[derive(Debug, Default)]
pub(super) struct DiscardedCode {
    /// The length of the last block, if it was removed entirely.
    block_bytes: usize,
    /// The names that the removed code would have defined.
    names: Vec<String>,
}

/// Removes unfinished code from the parts of an answer.
pub(super) fn keep_finished(
    parts: &mut AnswerParts,
    syntax: ExtractionSyntax,
    function: Option<RequestedFunction<'_>>,
) -> DiscardedCode {
    let mut lost = DiscardedCode::default();
    let mut finished = |code: &str| {
        let (code, is_ended) = before_prose(code, syntax);
        match function {
            Some(function) => finished_function(&code, is_ended, syntax, function, &mut lost.names),
            None => finished_script(&code, is_ended, syntax, &mut lost.names),
        }
    };

    let lines: Vec<&str> = parts.outside.split('\n').collect();
    parts.outside = match first_code_line(&lines, syntax, function) {
        Some(first) => finished(&lines[first..].join("\n")),
        None => String::new(),
    };

    if let Some(block) = parts.blocks.last_mut()
        && !block.is_closed
    {
        let is_code = block.kind == BlockKind::Own
            || block.kind == BlockKind::Unnamed && unfenced::has_code(&block.code, syntax);
        let bytes = if is_code { block.code.len() } else { 0 };
        block.code = match block.kind {
            BlockKind::Other => String::new(),
            BlockKind::Own | BlockKind::Unnamed | BlockKind::Text => {
                finished(&super::without_leftovers(&block.code, syntax, function))
            }
        };
        block.is_closed = true;
        lost.block_bytes = if block.code.is_empty() { bytes } else { 0 };
    }

    lost
}

/// Returns the index of the first line of unfenced code. Only a short introduction may precede it.
fn first_code_line(
    lines: &[&str],
    syntax: ExtractionSyntax,
    function: Option<RequestedFunction<'_>>,
) -> Option<usize> {
    (0..lines.len())
        .filter(|&at| !lines[at].trim().is_empty())
        .take(INTRODUCTION_LINES_MAX + 1)
        .find(|&at| {
            syntax.starts_code(&lines[at..])
                || (syntax.is_comment(lines[at]) && syntax.starts_code(&lines[at + 1..]))
                || (function.is_some() && syntax.is_statement(lines[at]))
        })
}

impl DiscardedCode {
    /// Whether `program` is complete without the removed code, and is not just a fragment quoted in the reasoning.
    pub(super) fn leaves_complete_program(
        &self,
        program: &str,
        syntax: ExtractionSyntax,
        function: Option<RequestedFunction<'_>>,
    ) -> bool {
        let is_whole = match function {
            Some(function) if function::is_in(program, function) => !function::is_stub(program, function),
            Some(function) => {
                let is_body = program.trim_start_matches('\n').starts_with([' ', '\t']);
                is_body && !self.names.iter().any(|name| name == function.name)
            }
            None => {
                syntax.has_effect(program) && (syntax.reads(program) || program.len() >= self.block_bytes)
            }
        };

        let is_needed = |name: &String| statements::lacks(program, name, syntax);
        is_whole && !self.names.iter().any(is_needed)
    }
}

/// Returns the code that precedes any prose or partial fence. Also returns whether such prose or such a fence was
/// found.
fn before_prose(text: &str, syntax: ExtractionSyntax) -> (String, bool) {
    let text = text.trim_end();
    let code = unfenced::until_prose(text, syntax);
    let rest = text.get(code.len()..).unwrap_or("").trim();

    // A truncated statement often looks like prose.
    let is_cut_code = rest.starts_with(|first: char| first.is_ascii_lowercase())
        || rest.contains('=')
        || rest
            .chars()
            .all(|letter| letter.is_ascii_uppercase() || letter == '_');
    if rest.contains('\n') || !is_cut_code {
        return (code, true);
    }

    match text.rsplit_once('\n') {
        Some((code, last)) if last.trim().chars().all(|mark| matches!(mark, '`' | '~')) => {
            (format!("{code}\n"), true)
        }
        _ => (format!("{text}\n"), false),
    }
}

/// Returns the finished statements for a function task, without any usage examples. If an unfinished statement defines
/// a name, that name is added to `lost`.
///
/// EvalPlus's sanitizer also keeps only definitions. However, it accepts code that is truncated after any `return`,
/// whereas this function requires the final `return`.
fn finished_function(
    code: &str,
    is_ended: bool,
    syntax: ExtractionSyntax,
    function: RequestedFunction<'_>,
    lost: &mut Vec<String>,
) -> String {
    let body = if function::is_in(code, function) {
        None
    } else {
        function::body(code, function)
    };
    let code = body.as_deref().unwrap_or(code);
    let mut statements = statements::split(code, syntax);

    let is_unfinished = |last: &mut TopLevelStatement| {
        let has_comment_after = code[last.range.end..].lines().any(|line| syntax.is_comment(line));
        !last.is_closed || !(is_ended || has_comment_after || ends_with_result(last, code, syntax))
    };
    if let Some(last) = statements.pop_if(is_unfinished)
        && let Some(name) = last.name(syntax)
    {
        // Ignore lowercase variables, because one in the usage examples may share its name with a parameter of the
        // function.
        if last.is_definition(syntax) || !name.contains(char::is_lowercase) {
            lost.push(name.to_owned());
        }
    }

    without_examples(&statements, code, syntax, function)
}

/// Joins the statements of `code`. Once a statement reads input or uses the function, only definitions and imports
/// are kept.
fn without_examples(
    statements: &[TopLevelStatement],
    code: &str,
    syntax: ExtractionSyntax,
    function: RequestedFunction<'_>,
) -> String {
    let mut kept = String::new();
    let mut is_in_examples = false;
    let mut start = 0;

    for statement in statements {
        let text = &code[start..statement.range.end];
        start = statement.range.end;

        let is_body = statement.lines[0].indent > 0;
        if !is_body
            && !statement.is_definition(syntax)
            && !python::is_import_statement(statement.head(), syntax.version)
        {
            let masked = statement.masked();
            let mut names = function.name.split('.');
            is_in_examples |= syntax.reads(&masked) || names.any(|name| python::mentions(&masked, name) > 0);
            if is_in_examples {
                continue;
            }
        }
        kept.push_str(text);
    }
    kept
}

/// Whether a function, class or function body ends with a final `return`, one that covers every code path that has not
/// returned earlier.
fn ends_with_result(statement: &TopLevelStatement, code: &str, syntax: ExtractionSyntax) -> bool {
    let line = &statement.last().text;
    let is_one_line =
        statement.last().indent == 0 && signature::defined(line).is_some() && line.contains(": return ");

    let headers = headers(statement);
    let mut inner = headers
        .iter()
        .skip_while(|header| header.starts_with("class "))
        .peekable();
    inner.next_if(|header| signature::defined(header).is_some());

    (is_one_line || matches!(first_word(line), "return" | "raise"))
        && inner.all(|header| LAST_BRANCHES.iter().any(|branch| header.starts_with(branch)))
        && has_complete_last_line(statement, code, syntax)
}

/// Returns the complete program at the start of `code`, without any trailing usage examples. If there is no such
/// program, returns an empty string and adds the names that `code` defines to `lost`.
fn finished_script(code: &str, is_ended: bool, syntax: ExtractionSyntax, lost: &mut Vec<String>) -> String {
    let statements = statements::split(code, syntax);
    let Some(last) = statements.last() else {
        return String::new();
    };
    let up_to = |count: usize| &code[..statements[count - 1].range.end];
    if is_ended && last.is_closed && syntax.is_program(code) {
        return up_to(statements.len()).to_owned();
    }

    let names_from = |place: usize| {
        let definitions = statements[place..]
            .iter()
            .filter(move |statement| statement.is_definition(syntax));
        definitions.filter_map(move |statement| statement.name(syntax))
    };
    let is_program = |count: &usize| {
        let program = up_to(*count);
        is_complete(&statements[..*count], program, syntax)
            && !names_from(*count).any(|name| statements::lacks(program, name, syntax))
    };

    let examples = (1..statements.len()).filter(|place| begins_examples(&statements, *place, code));
    let mut counts = examples.take(EXAMPLE_PLACES_MAX).chain([statements.len()]);
    let Some(count) = counts.find(is_program) else {
        lost.extend(names_from(0).map(str::to_owned));
        return String::new();
    };
    up_to(count).to_owned()
}

/// Whether the statement at index `place` could be the first statement after the program, because it starts examples,
/// tests, a docstring, or a second copy of the program. `place` must not be 0.
fn begins_examples(statements: &[TopLevelStatement], place: usize, code: &str) -> bool {
    let before = &statements[place - 1];
    let statement = &statements[place];
    let comments = &code[before.range.end..statement.range.start];
    let head = statement.head();
    let words = [comments, head].concat().to_lowercase();

    let follows_main = before.head().trim_end_matches(';') == "main()" || before.head().contains("__name__");
    follows_main
        || head.starts_with('"')
        || head == statements[0].head()
        || EXAMPLE_WORDS.iter().any(|word| words.contains(word))
}

/// Whether `code`, which consists of `statements`, ends like a complete program.
fn is_complete(statements: &[TopLevelStatement], code: &str, syntax: ExtractionSyntax) -> bool {
    let Some(last) = statements.last() else {
        return false;
    };
    if !last.is_closed || !syntax.is_program(code) || !has_complete_last_line(last, code, syntax) {
        return false;
    }

    let line = last.last();
    if syntax.needs_entry_point() && line.text.ends_with(['}', ';']) {
        return true;
    }

    if last.is_definition(syntax) {
        let is_whole = !syntax.is_python && line.indent == 0;
        if !is_whole {
            return false;
        }

        // In JavaScript, a call may come before the function's definition.
        let top_level_code: String = statements
            .iter()
            .filter(|statement| !statement.is_definition(syntax))
            .map(TopLevelStatement::masked)
            .collect();
        return leads_to_output(top_level_code, statements, syntax);
    }

    let is_assignment = |text: &str| text.split('(').next().is_some_and(|start| start.contains('='));
    if !syntax.is_python {
        return line.indent == 0
            && !is_assignment(last.head())
            && leads_to_output(last.masked(), statements, syntax);
    }

    let may_have_more = |header: &&str| {
        matches!(first_word(header), "if" | "elif" | "try" | "def") && !header.contains("__name__")
    };
    line.text.ends_with(')')
        && !is_assignment(&line.text.replace("==", ""))
        && !headers(last).iter().any(may_have_more)
        && leads_to_output(line.text.clone(), statements, syntax)
}

/// Whether the code in `masked` writes output, either directly or by using names that `statements` define.
fn leads_to_output(masked: String, statements: &[TopLevelStatement], syntax: ExtractionSyntax) -> bool {
    let mut unused: Vec<&TopLevelStatement> = statements.iter().collect();
    let mut reached = vec![masked];
    while let Some(masked) = reached.pop() {
        if syntax.writes(&masked) {
            return true;
        }

        let used: BTreeSet<&str> = words(&masked).collect();
        let is_used = |statement: &mut &TopLevelStatement| {
            statement.name(syntax).is_some_and(|name| used.contains(name))
        };
        reached.extend(unused.extract_if(.., is_used).map(TopLevelStatement::masked));
    }
    false
}

/// Whether the last line of `statement` looks complete rather than cut off.
fn has_complete_last_line(statement: &TopLevelStatement, code: &str, syntax: ExtractionSyntax) -> bool {
    let text = &statement.last().text;
    if text.ends_with('"') {
        // Append a character. If the string is unterminated, the lexer treats that character as part of it.
        let probe = format!("{};", statement.text(code).trim_end());
        let mut lexer = syntax.lexer();
        let masked = probe.lines().map(|line| lexer.read(line)).last();
        return masked.is_some_and(|masked| !masked.ends_with('"'));
    }

    let word = last_word(text);
    let is_bare_name = statement.lines.len() == 1 && !text.contains([' ', '(']);
    // Check only unindented code. An indented function body lacks its signature, so some of the names that it can use
    // are unknown.
    let is_truncated_name = statement.lines[0].indent == 0 && is_truncated_name(word, &syntax.masked(code));
    text.ends_with([')', ']', '}', ';'])
        || !word.is_empty() && !is_bare_name && !is_truncated_name && !is_listed(UNFINISHED_WORDS, word)
}

/// Whether `word` looks truncated: it occurs only once in `masked`, and is a prefix of another name there.
fn is_truncated_name(word: &str, masked: &str) -> bool {
    python::is_name(word)
        && python::mentions(masked, word) == 1
        && words(masked).any(|name| name != word && name.starts_with(word))
}

/// Returns the headers of the blocks that enclose a statement's last line, outermost first.
fn headers(statement: &TopLevelStatement) -> Vec<&str> {
    let mut indent = statement.last().indent;
    let mut headers = Vec::new();
    for line in statement.lines.iter().rev() {
        if line.indent < indent {
            indent = line.indent;
            headers.push(line.text.as_str());
        }
    }
    headers.reverse();
    headers
}
