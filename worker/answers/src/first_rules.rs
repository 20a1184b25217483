//! How programs are extracted and patched in runs with [`roundhouse_proto::ProgramRules::First`].
//!
//! A resumed session replays its decisions from stored replies, and a run must apply the same rules to all its
//! programs. Do not change these rules as long as runs that use them can be resumed. The rules for new runs are in
//! [`crate::extraction`] and [`crate::patch`].

use roundhouse_proto::{FinishReason, Language};

use crate::extraction::SplitReply;
use crate::fence::{self, OpeningFence};
use crate::patch::{
    self, PatchedProgram, defines, is_bound, joined_imports, with_imports, with_inserted_at_top,
};
use crate::python;
use crate::signature::ProvidedSignature;

const THINK: &str = "<think>";
const THINK_END: &str = "</think>";

/// Separates `<think>…</think>` from a reply. If the reasoning is never closed, the answer is empty.
///
/// Tags only count at the beginning of a line, because a program may contain a tag inside a string. Some servers omit
/// the first opening tag, so text before an unmatched closing tag also counts as reasoning.
pub fn without_thinking(reply: &str) -> SplitReply {
    let mut text = String::new();
    let mut reasoning = Vec::new();
    let mut rest = reply;

    if let Some(end) = tag_at_line_start(rest, THINK_END)
        && tag_at_line_start(rest, THINK).is_none_or(|start| end < start)
    {
        reasoning.push(rest[..end].trim());
        rest = &rest[end + THINK_END.len()..];
    }

    while let Some(start) = tag_at_line_start(rest, THINK) {
        let inside = &rest[start + THINK.len()..];
        let Some(end) = inside.find(THINK_END) else {
            reasoning.push(inside.trim());
            text.clear();
            rest = "";
            break;
        };
        text.push_str(&rest[..start]);
        reasoning.push(inside[..end].trim());
        rest = &inside[end + THINK_END.len()..];
    }

    if reasoning.is_empty() {
        return SplitReply::whole(reply);
    }
    text.push_str(rest);
    SplitReply {
        reasoning: Some(reasoning.join("\n\n")),
        ..SplitReply::whole(text.trim())
    }
}

fn tag_at_line_start(text: &str, tag: &str) -> Option<usize> {
    text.match_indices(tag).map(|(at, _)| at).find(|at| {
        let line = text[..*at].rsplit('\n').next().unwrap_or("");
        line.trim().is_empty()
    })
}

/// Extracts the program from a reply. The result ends with exactly one newline.
///
/// Picks the last closed block tagged with the language, or else the last closed untagged block. If the reply has no
/// fence and was not truncated, picks everything from the first line of code (one that starts a statement) to the end.
pub fn program(reply: &str, language: Language, finish: FinishReason) -> Option<String> {
    let answer = without_thinking(reply).text.replace("\r\n", "\n");
    let blocks = fence::blocks(&answer, |line| {
        let at_end = || OpeningFence::opened_at_end_of(line).filter(|fence| language.has_tag(&fence.tag));
        OpeningFence::opened_by(line).or_else(at_end)
    });

    let last = |has_tag: &dyn Fn(&str) -> bool| {
        let mut blocks = blocks.iter().rev().filter(|block| block.is_closed);
        let block = blocks.find(|block| has_tag(&block.tag) && !block.code.trim().is_empty());
        block.map(|block| block.code.clone())
    };

    let fenced = last(&|tag| language.has_tag(tag)).or_else(|| last(&str::is_empty));
    let code = match fenced {
        Some(code) => code,
        None if blocks.is_empty() && finish != FinishReason::Length => unfenced(&answer)?,
        None => return None,
    };
    Some(format!("{}\n", code.trim_start_matches('\n').trim_end()))
}

fn unfenced(answer: &str) -> Option<String> {
    let lines: Vec<&str> = answer.split('\n').collect();
    let first = (0..lines.len()).find(|at| python::starts_statement(&lines[*at..]))?;
    let comments = lines[..first]
        .iter()
        .rev()
        .take_while(|line| line.starts_with('#'))
        .count();
    Some(lines[first - comments..].join("\n"))
}

/// Adds missing imports and a missing call of `main()` or `solve()` to a Python program.
pub fn patch(program: &str) -> PatchedProgram {
    let mut patched = with_imports(program);
    let masked = python::without_text(program);
    let mut calls = patch::ENTRY_POINTS.iter();
    if let Some(name) = calls.find(|name| patch::is_never_called(&masked, name)) {
        patched.call(name);
    }
    patched
}

/// Completes the program for a function task. Copies any missing imports and helper functions from the problem
/// statement. Also copies the signature if the reply contains only the body. Then adds any other missing imports. No
/// call is added, because the test cases call the function.
pub fn patch_function(program: &str, entry_point: &str, signature: &ProvidedSignature) -> PatchedProgram {
    let mut added = Vec::new();
    let mut whole = program.to_owned();

    let is_indented = program
        .lines()
        .find(|line| !line.trim().is_empty())
        .is_some_and(|line| line.starts_with([' ', '\t']));
    if is_indented && !signature.head.is_empty() && !defines(program, entry_point) {
        whole = format!("{}\n{program}", signature.head.trim_end());
        added.push(format!("def {entry_point}"));
    }

    let masked = joined_imports(&python::without_text(&whole));
    let imports = signature.imports.iter().filter(|import| {
        let names = python::names_imported(import, signature.version);
        !names.iter().all(|name| is_bound(&masked, "", name))
    });

    let mut lines = String::new();
    for import in imports {
        lines.push_str(&format!("{import}\n"));
        added.push(import.replace('\n', " "));
    }
    for helper in &signature.helpers {
        if !is_bound(&masked, "", &helper.name) {
            lines.push_str(&format!("\n\n{}\n\n", helper.text));
            added.push(format!("def {}", helper.name));
        }
    }

    let mut patched = with_imports(&with_inserted_at_top(&whole, &lines));
    patched.added.splice(..0, added);
    patched
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATEMENT: &str = "import math\nfrom typing import List\n\n\ndef helper(x):\n    return math.floor(x)\n\n\n\
                             def wanted(xs: List[int]) -> int:\n    \"\"\" Sums.\n    \"\"\"\n";

    fn patched_function(program: &str) -> (String, Vec<String>) {
        let signature =
            ProvidedSignature::parse(STATEMENT, "wanted", roundhouse_proto::ExtractionVersion::CURRENT);
        let PatchedProgram { program, added } = patch_function(program, "wanted", &signature);
        (program, added)
    }

    #[test]
    fn missing_imports_and_helpers_are_copied_from_statement() {
        assert_eq!(
            patched_function("from typing import List, Tuple\n\ndef wanted(xs):\n    return helper(sum(xs))\n"),
            (
                "import math\n\n\ndef helper(x):\n    return math.floor(x)\n\n\nfrom typing import List, Tuple\n\n\
                 def wanted(xs):\n    return helper(sum(xs))\n"
                    .to_owned(),
                vec!["import math".to_owned(), "def helper".to_owned()]
            )
        );
        let whole = format!("{STATEMENT}    return sum(xs)\n");
        assert_eq!(patched_function(&whole), (whole.clone(), Vec::new()));
    }

    #[test]
    fn signature_is_added_to_a_bare_body() {
        let (program, added) = patched_function("    main = sys.maxsize\n    return main\n");
        assert_eq!(
            program,
            "import sys\nimport math\nfrom typing import List\n\n\ndef helper(x):\n    return math.floor(x)\n\n\n\
             def wanted(xs: List[int]) -> int:\n    \"\"\" Sums.\n    \"\"\"\n    main = sys.maxsize\n    return main\n"
        );
        assert_eq!(
            added,
            [
                "def wanted",
                "import math",
                "from typing import List",
                "def helper",
                "import sys"
            ]
        );
    }

    #[test]
    fn function_task_gets_no_call_to_main() {
        let program = "def main():\n    return 1\n";
        assert_eq!(
            patch_function(program, "main", &ProvidedSignature::default()),
            PatchedProgram {
                program: program.to_owned(),
                added: Vec::new()
            }
        );
    }

    #[test]
    fn unused_entry_point_is_always_called() {
        let patched = patch("def main():\n    print(1)\nprint(2)\n");
        assert_eq!(patched.added, ["main()"]);
    }

    #[test]
    fn last_closed_block_wins() {
        let found = |reply| program(reply, Language::Python3, FinishReason::Stop);
        assert_eq!(
            found("```python\na = 1\n```\n```python\nb"),
            Some("a = 1\n".to_owned())
        );
        assert_eq!(found("```python\nb"), None);
        assert_eq!(
            found("<think>\na = 1\n</think>\nb = 1\nThat is b."),
            Some("b = 1\nThat is b.\n".to_owned())
        );
    }
}
