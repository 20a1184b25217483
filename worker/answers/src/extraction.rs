//! Extracts the program from a coder's reply.
//!
//! Extraction relies on Markdown code fences and on what each line looks like. It never parses or runs the program. The
//! steps are the same for every language, and `syntax` holds the language-specific rules.
//!
//! ```text
//!   reply ──► thinking: remove the reasoning ──► blocks: separate fenced code from text
//!         ──► cut: keep only complete code if the reply was truncated
//!         ──► unfenced: find code in the text ──► script: select the program that reads stdin
//!                                             ├─► driven: select the code that a package's driver calls
//!                                             └─► function: select the requested function and its helpers
//! ```

use roundhouse_proto::{ExtractionVersion, FinishReason, Language};

use crate::joined::JoinedTask;
use crate::patch;
use crate::signature::RequestedFunction;

mod blocks;
mod cut;
pub(crate) mod definitions;
pub(crate) mod driven;
pub mod earlier;
mod function;
mod marks;
mod prose;
mod quoting;
mod script;
mod statements;
mod syntax;
mod thinking;
mod unfenced;

use blocks::{AnswerParts, BlockKind};
use syntax::ExtractionSyntax;
pub use thinking::{UNSEPARATED, split_completion, without_thinking};

/// The code snippets in an answer, grouped by where they appear. The group most likely to contain the program comes
/// first.
type SnippetGroups = [Vec<String>; 4];

/// A reply, separated into answer and reasoning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SplitReply {
    /// The answer without control tokens. Empty if the reasoning section is never closed.
    pub text: String,
    /// The text between tags such as `<think>`.
    pub reasoning: Option<String>,
    /// Whether `text` may begin with reasoning, because the mark that ends the reasoning was lost.
    pub is_unseparated: bool,
}

impl SplitReply {
    /// Takes the whole reply as the answer.
    pub(crate) fn whole(reply: &str) -> Self {
        Self {
            text: reply.to_owned(),
            reasoning: None,
            is_unseparated: false,
        }
    }
}

/// Extracts the program from a reply that has no reasoning. The result ends with exactly one newline.
///
/// Picks the last complete program in a block tagged with the requested language. If there is none, tries untagged
/// blocks and then the text outside blocks. For a function task, picks the last snippet that defines the function, or
/// else a snippet that looks like the function's body. Definitions from other parts of the reply are added if the
/// program uses them. If the reply was truncated, only a program that looks complete is accepted.
pub fn program(
    reply: &str,
    language: Language,
    version: ExtractionVersion,
    finish: FinishReason,
    function: Option<RequestedFunction<'_>>,
) -> Option<String> {
    let syntax = ExtractionSyntax::new(language.definition(), version);
    program_in(reply, syntax, finish, function)
}

/// Returns the text between the last two fence lines of a reply, whatever it contains. This is LiveCodeBench's rule.
pub(crate) fn last_block(reply: &str) -> Option<String> {
    let answer = with_line_feeds(reply);
    let lines: Vec<&str> = answer.lines().collect();

    let is_fence = |line: &&str| line.contains("```");
    let end = lines.iter().rposition(is_fence)?;
    let start = lines[..end].iter().rposition(is_fence)?;

    let code = lines[start + 1..end].join("\n");
    (!code.trim().is_empty()).then(|| with_newline(&code))
}

/// Extracts code that will share one source file with its tests, and so needs no entry point. Picks the last snippet
/// that defines the function, or else the longest snippet, which may be the function's body. If the reply was
/// truncated, only closed blocks are considered.
pub(crate) fn joined_code(
    reply: &str,
    language: Language,
    version: ExtractionVersion,
    finish: FinishReason,
    task: &JoinedTask<'_>,
) -> Option<String> {
    let syntax = ExtractionSyntax::for_joined(language.definition(), version);
    let mut parts = finished_parts(reply, syntax, finish);

    // The problem statement dictates the language, so if every block is tagged with another language, assume that the
    // tags are wrong.
    if parts.blocks.iter().all(|block| block.kind == BlockKind::Other) {
        for block in &mut parts.blocks {
            block.kind = BlockKind::Own;
        }
    }

    let groups = groups_of(&parts, syntax, None);
    let definition = groups
        .iter()
        .find_map(|group| group.iter().rfind(|code| task.is_defined_in(code)));
    let code = match definition {
        Some(code) => script::with_others(code, &groups, syntax),
        None if parts.blocks.is_empty() => unfenced::body(&parts.outside, syntax)?,
        None => groups
            .iter()
            .find_map(|group| group.iter().max_by_key(|code| code.len()))?
            .clone(),
    };
    Some(with_newline(&code))
}

/// Splits a reply into its parts. Of a truncated reply, only the closed blocks are kept.
fn finished_parts(reply: &str, syntax: ExtractionSyntax, finish: FinishReason) -> AnswerParts {
    let mut parts = blocks::read(&with_line_feeds(reply), syntax);
    if finish == FinishReason::Length {
        parts.keep_closed_blocks();
    }
    parts
}

fn program_in(
    reply: &str,
    syntax: ExtractionSyntax,
    finish: FinishReason,
    function: Option<RequestedFunction<'_>>,
) -> Option<String> {
    let function = if syntax.is_python { function } else { None };
    let mut parts = blocks::read(&with_line_feeds(reply), syntax);
    let discarded = if finish == FinishReason::Length {
        Some(cut::keep_finished(&mut parts, syntax, function))
    } else {
        None
    };
    let groups = groups_of(&parts, syntax, function);

    let code = match function {
        Some(function) => function_or_body(&groups, &parts.outside, syntax, function)
            .or_else(|| method_or_any_code(&groups, syntax, function))?,
        None => script::program(&groups, syntax)?,
    };

    let is_complete =
        discarded.is_none_or(|discarded| discarded.leaves_complete_program(&code, syntax, function));
    is_complete.then(|| with_newline(&code))
}

/// Normalizes line endings to LF.
fn with_line_feeds(reply: &str) -> String {
    let answer = reply.replace("\r\n", "\n");
    if answer.contains('\n') {
        answer
    } else {
        answer.replace('\r', "\n")
    }
}

fn with_newline(code: &str) -> String {
    format!("{}\n", thinking::without_blank_lines(code))
}

fn groups_of(
    parts: &AnswerParts,
    syntax: ExtractionSyntax,
    function: Option<RequestedFunction<'_>>,
) -> SnippetGroups {
    let tagged = fenced_snippets(parts, BlockKind::Own, syntax, function);
    let mut unnamed = fenced_snippets(parts, BlockKind::Unnamed, syntax, function);
    let mut text = fenced_snippets(parts, BlockKind::Text, syntax, function);

    let has_code = |code: &String| unfenced::has_code(code, syntax);
    if unnamed.iter().any(has_code) {
        unnamed.retain(has_code);
    }
    text.retain(has_code);

    let mut outside = match unfenced::bare_program(&parts.outside, syntax) {
        Some(program) if parts.blocks.is_empty() => vec![program],
        Some(_) | None => unfenced::pieces(&parts.outside, syntax),
    };
    for code in &mut outside {
        *code = with_plain_blanks(code, syntax);
    }

    if syntax.needs_entry_point() && !syntax.is_joined {
        text.retain(|code| syntax.has_effect(code));
        outside.retain(|code| syntax.has_effect(code));
    }
    if function.is_none() {
        // Of the unfenced snippets, keep only the longest as a candidate for the program.
        let longest = outside.into_iter().max_by_key(String::len);
        outside = longest.into_iter().collect();
    }

    // An untagged block that contains no code may be example output.
    if unnamed.iter().any(has_code) || outside.is_empty() {
        [tagged, unnamed, outside, text]
    } else {
        [tagged, outside, unnamed, text]
    }
}

/// Returns the code in the blocks of one kind. A block that is never closed ends where prose begins.
fn fenced_snippets(
    parts: &AnswerParts,
    kind: BlockKind,
    syntax: ExtractionSyntax,
    function: Option<RequestedFunction<'_>>,
) -> Vec<String> {
    parts
        .blocks
        .iter()
        .filter(|block| block.kind == kind)
        .map(|block| {
            if block.is_closed {
                without_leftovers(&block.code, syntax, function)
            } else {
                let code = unfenced::until_prose(&block.code, syntax);
                without_leftovers(&code, syntax, function)
            }
        })
        .filter(|code| !code.trim().is_empty())
        .collect()
}

/// Returns the last definition of the function, falling back to its body.
fn function_or_body(
    groups: &SnippetGroups,
    outside: &str,
    syntax: ExtractionSyntax,
    function: RequestedFunction<'_>,
) -> Option<String> {
    for group in groups {
        let pieces: Vec<&str> = group.iter().map(String::as_str).collect();
        if let Some(code) = function::definition(&pieces, function) {
            return Some(script::with_others(code, groups, syntax));
        }
    }

    for group in groups {
        if let Some(body) = group.iter().rev().find_map(|code| function::body(code, function)) {
            return Some(body);
        }
    }

    let code = unfenced::body(outside, syntax)?;
    function::body(&with_plain_blanks(&code, syntax), function)
}

/// Returns the last snippet that defines the function as a method, falling back to any code.
fn method_or_any_code(
    groups: &SnippetGroups,
    syntax: ExtractionSyntax,
    function: RequestedFunction<'_>,
) -> Option<String> {
    let has_method = |code: &&String| function::is_in(code, function);
    let method = groups.iter().find_map(|group| group.iter().rfind(has_method));
    let code = method.or_else(|| groups.iter().find_map(|group| group.last()))?;
    Some(script::with_others(code, groups, syntax))
}

/// Removes formatting artifacts from a block's code.
fn without_leftovers(
    code: &str,
    syntax: ExtractionSyntax,
    function: Option<RequestedFunction<'_>>,
) -> String {
    let code = with_plain_blanks(code, syntax);
    let is_tag = |line: &str| syntax.tags().any(|tag| line.trim().eq_ignore_ascii_case(tag));
    let code = match code.trim_start().split_once('\n') {
        Some((first, rest)) if is_tag(first) => rest.to_owned(),
        _ => code,
    };

    let flat = without_indent(&code, syntax);
    let keeps_indent = match function {
        // Keep the indentation, which marks the code as the function's body.
        Some(function) => !patch::defines(&flat, function.name),
        // In some languages, such as Fortran, column positions are significant.
        None => !syntax.is_python,
    };
    if keeps_indent { code } else { flat }
}

/// Removes the common indentation from code.
fn without_indent(code: &str, syntax: ExtractionSyntax) -> String {
    let blanks = |line: &str| line.len() - line.trim_start().len();
    let indent = code
        .lines()
        .find(|line| !line.trim().is_empty())
        .map_or(0, blanks);
    if indent == 0 {
        return code.to_owned();
    }

    let mut lexer = syntax.lexer();
    let mut flat = String::with_capacity(code.len());
    for line in code.split_inclusive('\n') {
        let may_lack_indent = lexer.is_open() || line.trim().is_empty();
        if !may_lack_indent && blanks(line) < indent {
            return code.to_owned();
        }

        if lexer.is_in_text() {
            flat.push_str(line);
        } else {
            flat.push_str(&line[indent.min(blanks(line))..]);
        }
        lexer.read(line.trim_end_matches('\n'));
    }
    flat
}

/// Whether a character is zero-width. Such characters are invisible in a reply but cause syntax errors in a program.
fn is_zero_width(sign: char) -> bool {
    matches!(sign, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}')
}

/// Replaces non-ASCII whitespace with spaces and removes zero-width characters, except in strings and comments.
fn with_plain_blanks(code: &str, syntax: ExtractionSyntax) -> String {
    let is_odd = |sign: char| !sign.is_ascii() && (sign.is_whitespace() || is_zero_width(sign));
    if !code.contains(is_odd) {
        return code.to_owned();
    }

    let mut plain = String::with_capacity(code.len());
    let mut lexer = syntax.lexer();
    for line in code.split_inclusive('\n') {
        let masked = lexer.read(line);
        for (sign, masked_sign) in line.chars().zip(masked.chars()) {
            let is_in_string_or_comment = masked_sign == '"' || masked_sign != sign;
            if is_in_string_or_comment || !is_odd(sign) {
                plain.push(sign);
            } else if !is_zero_width(sign) {
                plain.push(' ');
            }
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    mod shapes;

    use roundhouse_tests::fuzz::{fuzz, texts};

    use super::*;
    use crate::signature::ProvidedSignature;

    fn without_thinking(reply: &str) -> SplitReply {
        super::without_thinking(reply, ExtractionVersion::CURRENT)
    }

    fn program(
        reply: &str,
        language: Language,
        finish: FinishReason,
        function: Option<RequestedFunction<'_>>,
    ) -> Option<String> {
        super::program(
            &without_thinking(reply).text,
            language,
            ExtractionVersion::CURRENT,
            finish,
            function,
        )
    }

    fn python(reply: &str) -> Option<String> {
        program(reply, Language::Python3, FinishReason::Stop, None)
    }

    #[test]
    fn last_block_in_the_requested_language_is_chosen() {
        let reply = "First:\n```python\na = 1\n```\nBetter:\n```Py\n\nb = 2\n\n```\nRun:\n```\nx\n```\n\
                     ```cpp\nint c;\n```\n";
        assert_eq!(python(reply), Some("b = 2\n".to_owned()));
        assert_eq!(
            python(&format!("{reply}```python\nd = 4")),
            Some("d = 4\n".to_owned())
        );
    }

    #[test]
    fn code_that_reads_input_is_preferred() {
        let reply = "```python\ndef f(a):\n    return a\n```\n```python\nprint(f(input()))\n```\n```python\nprint(f(1))\n```";
        let expected = "def f(a):\n    return a\nprint(f(input()))\n";
        assert_eq!(python(reply), Some(expected.to_owned()));
    }

    #[test]
    fn unfenced_code_ends_where_prose_begins() {
        let code = "import sys\nprint(sys.stdin.read())\n";
        for reply in [
            format!("{code}\nThis program prints its input.\n"),
            format!("Here is my solution:\n\n{code}\nExplanation: it is short."),
            format!("[PYTHON]\n{code}[/PYTHON]"),
            format!("<answer>\n{code}</answer>"),
            format!("{code}```\nThat is all."),
            format!("{code}\nOutput:\n```\n3\n```"),
        ] {
            assert_eq!(python(&reply).as_deref(), Some(code), "{reply}");
        }
    }

    #[test]
    fn invisible_characters_are_removed_outside_strings() {
        let reply = "\u{feff}```python\n\u{feff}import sys\r\nif 1:\r\n\u{a0}\u{a0}print('\u{a0}\u{200b}')\u{200b}\r\n```";
        let expected = "import sys\nif 1:\n  print('\u{a0}\u{200b}')\n";
        assert_eq!(python(reply), Some(expected.to_owned()));
    }

    const STATEMENT: &str =
        "from typing import List\n\ndef total(xs: List[int]) -> int:\n    \"\"\" Sum.\n    \"\"\"\n";

    #[test]
    fn function_task_accepts_definition_or_body() {
        let signature = ProvidedSignature::parse(STATEMENT, "total", ExtractionVersion::CURRENT);
        let function = Some(RequestedFunction {
            name: "total",
            signature: &signature,
        });
        let whole = "def total(xs):\n    return sum(xs)\n";
        let body = "    return sum(xs)\n";
        for (reply, expected) in [
            (
                format!("```python\n{whole}```\n```python\nprint(total([1]))\n```"),
                whole,
            ),
            (
                format!("```python\nassert total([]) == 0\n```\n```\n{whole}```"),
                whole,
            ),
            (format!("{whole}\nIt works.\n\nprint(total([1]))\n"), whole),
            (format!("```python\n{body}```"), body),
            ("```python\nreturn sum(xs)\n```".to_owned(), body),
            (body.to_owned(), body),
            ("return sum(xs)".to_owned(), body),
            (format!("<think>\nHm.\n</think>\n{body}"), body),
        ] {
            let found = program(&reply, Language::Python3, FinishReason::Stop, function);
            assert_eq!(found.as_deref(), Some(expected), "{reply}");
        }
        let refusal = program(
            "I cannot do that.",
            Language::Python3,
            FinishReason::Stop,
            function,
        );
        assert_eq!(refusal, None);
    }

    #[test]
    fn fallback_uses_untagged_blocks_but_not_other_languages() {
        assert_eq!(
            python("```\na = 1\n```\n```json\n{}\n```"),
            Some("a = 1\n".to_owned())
        );
        assert_eq!(python("```cpp\nint a;\n```"), None);
        assert_eq!(python("```python\n\n```"), None);
    }

    #[test]
    fn list_indentation_and_crlf_are_removed() {
        let reply = "1. Here:\r\n   ```python\r\n   for i in a:\r\n       print(i)\r\n   ```\r\n";
        assert_eq!(python(reply), Some("for i in a:\n    print(i)\n".to_owned()));
    }

    #[test]
    fn longer_fence_can_contain_shorter_fence() {
        assert_eq!(
            python("````python\ns = '''\n```\n'''\n````"),
            Some("s = '''\n```\n'''\n".to_owned())
        );
    }

    #[test]
    fn unfenced_script_without_def_counts_as_code() {
        assert_eq!(
            python("Sure, here it is.\n\n# read\nn = int(input())\nprint(n)\n"),
            Some("# read\nn = int(input())\nprint(n)\n".to_owned())
        );
    }

    #[test]
    fn reply_without_any_code_yields_no_program() {
        for reply in [
            "",
            "  \n",
            "Request timed out.",
            "I cannot help with that: it is (too) hard.",
        ] {
            assert_eq!(python(reply), None, "{reply}");
        }
    }

    #[test]
    fn truncated_reply_needs_a_complete_block() {
        let cut = |reply| program(reply, Language::Python3, FinishReason::Length, None);
        assert_eq!(cut("n = int(input())\nprint("), None);
        assert_eq!(cut("```python\nprint("), None);
        assert_eq!(
            cut("```python\nprint(1)\n```\nThis prog"),
            Some("print(1)\n".to_owned())
        );
    }

    #[test]
    fn reasoning_is_excluded_from_answer() {
        let reply = "<think>\n```python\nwrong\n```\n</think>\n```python\nright\n```";
        assert_eq!(python(reply), Some("right\n".to_owned()));
        assert_eq!(
            python("maybe\n</think>\n```python\nright\n```"),
            Some("right\n".to_owned())
        );
        assert_eq!(python("```python\nx = 1\n```\n<think>but then"), None);
        assert_eq!(
            python("```python\ns = '<think>'\n```"),
            Some("s = '<think>'\n".to_owned())
        );
        assert_eq!(
            without_thinking("<think>\na\n</think>\n\n{}\n"),
            SplitReply {
                reasoning: Some("a".to_owned()),
                ..SplitReply::whole("{}")
            }
        );
    }

    #[test]
    fn known_correct_programs_are_extracted_intact() {
        let Some(shared) = roundhouse_tests::shared() else {
            return;
        };
        let rows = |file: &str| -> Vec<serde_json::Value> {
            let text = std::fs::read_to_string(shared.join("data").join(file)).unwrap();
            text.lines()
                .map(|line| serde_json::from_str(line).unwrap())
                .collect()
        };
        let verdicts = [
            rows("code_contests/test_verdicts.jsonl"),
            rows("apps/verdicts.jsonl"),
        ]
        .concat();
        let accepted = verdicts.iter().filter(|row| row["accepted"] == true);
        let accepted = accepted.map(|row| row["code"].as_str().unwrap().to_owned());
        let human = rows("code_contests/train_human.jsonl");
        let human = human
            .iter()
            .map(|row| row["solutions"]["solution"][0].as_str().unwrap().to_owned());
        let programs: Vec<String> = accepted.chain(human).collect();
        let differing: Vec<&String> = programs
            .iter()
            .filter(|code| {
                let whole = without_first_comments(&code.replace("\r\n", "\n"));
                let prose = format!("Here it is:\n\n{code}\n\nThat program works.");
                [code.as_str(), &format!("```python\n{code}\n```"), &prose]
                    .iter()
                    .any(|reply| {
                        python(reply).as_deref().map(without_first_comments).as_ref() != Some(&whole)
                    })
            })
            .collect();
        assert!(programs.len() > 200, "{} programs", programs.len());
        assert_eq!(differing, Vec::<&String>::new());
    }

    #[test]
    fn random_replies_never_yield_blank_program() {
        const PARTS: [&str; 40] = [
            "```",
            "```python",
            "````",
            "~~~",
            "\n",
            "\n",
            "\n",
            "\n",
            "    ",
            "\t",
            "\u{3000}",
            "\u{feff}",
            "\u{200b}",
            "é",
            "说明",
            "\r\n",
            "<think>",
            "</think>",
            "◁/think▷",
            "<|im_end|>",
            "</s>",
            "<|",
            "import sys",
            "def f(x):",
            "return x",
            "x = 1",
            "print(x)",
            "\"\"\"",
            "'",
            "(",
            "]",
            "\\",
            "# note",
            "It works.",
            "class A:",
            "if x:",
            "> ",
            "1. ",
            "`",
            ":",
        ];
        let signature = ProvidedSignature::parse(STATEMENT, "total", ExtractionVersion::CURRENT);
        let function = RequestedFunction {
            name: "total",
            signature: &signature,
        };
        fuzz(3_000, &texts(&PARTS, 29), |reply| {
            for function in [None, Some(function)] {
                let answer = without_thinking(&reply).text;
                assert!(answer.len() <= reply.len(), "{reply:?}");
                let found = program(&reply, Language::Python3, FinishReason::Stop, function);
                assert!(
                    found.is_none_or(|code| code.ends_with('\n') && !code.trim().is_empty()),
                    "{reply:?}"
                );
            }
        });
    }

    fn without_first_comments(code: &str) -> String {
        let is_comment = |line: &&str| line.trim().is_empty() || line.starts_with('#');
        let lines: Vec<&str> = code.trim_end().lines().skip_while(is_comment).collect();
        lines.join("\n")
    }

    /// The rows of the recorded replies whose published program fails because its first line is just the language name.
    /// This module's extraction omits that line.
    const ROWS_WITH_LANGUAGE_LINE: [usize; 3] = [139, 142, 143];

    #[test]
    fn extraction_agrees_with_recorded_replies() {
        let Some(shared) = roundhouse_tests::shared() else {
            return;
        };
        let path = shared.join("data/code_contests/test_llm_replies.jsonl");
        let rows: Vec<serde_json::Value> = std::fs::read_to_string(path)
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let differing: Vec<usize> = (0..rows.len())
            .filter(|row| {
                let found = python(rows[*row]["reply"].as_str().unwrap()).unwrap_or_default();
                found.trim() != rows[*row]["published_code"].as_str().unwrap().trim()
            })
            .collect();
        assert_eq!(differing, ROWS_WITH_LANGUAGE_LINE);
        for row in differing {
            let found = python(rows[row]["reply"].as_str().unwrap()).unwrap();
            let published = rows[row]["published_code"].as_str().unwrap().trim();
            assert_eq!(
                Some(found.trim()),
                published.split_once('\n').map(|(_, code)| code.trim())
            );
        }
        assert!((rows.len() - ROWS_WITH_LANGUAGE_LINE.len()) * 100 >= rows.len() * 98);
    }
}
