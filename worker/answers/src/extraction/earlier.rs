//! The extraction of [`ExtractionVersion::FIRST`].
//!
//! This extraction is only used to resume a session whose stored events do not match the current extraction. Do not
//! change it as long as such sessions can be resumed.

use roundhouse_proto::{ExtractionVersion, FinishReason, Language};

use super::syntax::ExtractionSyntax;
use super::{blocks, function_or_body, groups_of, script, with_line_feeds, with_newline, without_thinking};
use crate::fence::{self, OpeningFence};
use crate::signature::RequestedFunction;

/// Extracts the program from a reply. If the reply was truncated, only closed blocks are considered.
pub fn program(
    reply: &str,
    language: Language,
    finish: FinishReason,
    function: Option<RequestedFunction<'_>>,
) -> Option<String> {
    let answer = with_line_feeds(&without_thinking(reply, ExtractionVersion::FIRST).text);
    if !language.is_python() {
        return in_other_language(&answer, language, finish);
    }

    let syntax = ExtractionSyntax {
        prose_beginnings: &[],
        ..ExtractionSyntax::new(language.definition(), ExtractionVersion::FIRST)
    };
    let mut parts = blocks::read(&answer, syntax);
    if finish == FinishReason::Length {
        parts.blocks.retain(|block| block.is_closed);
        parts.outside.clear();
    }

    let groups = groups_of(&parts, syntax, function);
    let function_code =
        function.and_then(|function| function_or_body(&groups, &parts.outside, syntax, function));
    let code = function_code.or_else(|| {
        let group = groups.iter().find(|group| !group.is_empty())?;
        let code = group.iter().rfind(|code| syntax.reads(code)).or(group.last())?;
        Some(script::with_others(code, &groups, syntax))
    })?;
    Some(with_newline(&code))
}

/// Picks the last block tagged with the requested language, preferring one that has an entry point. Falls back to
/// untagged blocks, using the same rule.
fn in_other_language(answer: &str, language: Language, finish: FinishReason) -> Option<String> {
    let is_whole = finish != FinishReason::Length;
    let blocks = fence::blocks(answer, |line| {
        // When a fence follows prose on the same line, its tag may only contain letters and digits, so rewrite `c++` as
        // `cpp`.
        let at_end = || OpeningFence::opened_at_end_of(&line.to_lowercase().replace("c++", "cpp"));
        OpeningFence::opened_by(line).or_else(at_end)
    });

    let usable = || {
        let blocks = blocks.iter().rev();
        blocks.filter(|block| (block.is_closed || is_whole) && !block.code.trim().is_empty())
    };
    let last = |has_tag: &dyn Fn(&str) -> bool| {
        let tagged = || usable().filter(|block| has_tag(&block.tag));
        let whole = tagged().find(|block| has_entry_point(&block.code, language));
        whole.or_else(|| tagged().next()).map(|block| block.code.as_str())
    };
    let is_of_language = |tag: &str| {
        let tag = tag.trim_start_matches(['{', '.']).trim_end_matches('}');
        language.has_tag(tag) || (language == Language::Cpp && tag == "c")
    };

    let fenced = last(&is_of_language).or_else(|| last(&str::is_empty));
    let code = match fenced {
        Some(code) => code,
        None if blocks.is_empty() && is_whole => unfenced(answer, language)?,
        None => return None,
    };
    Some(format!("{}\n", code.trim_start_matches('\n').trim_end()))
}

/// Whether `code` has an entry point, and is therefore more than a fragment.
fn has_entry_point(code: &str, language: Language) -> bool {
    let marks = &language.definition().entry_points;
    marks.is_empty() || marks.iter().any(|mark| code.contains(mark))
}

/// Returns the rest of the answer, beginning at the first line that can start a program.
fn unfenced(answer: &str, language: Language) -> Option<&str> {
    let beginnings = &language.definition().first_lines;
    let mut at = 0;
    for line in answer.split_inclusive('\n') {
        if beginnings.iter().any(|start| line.starts_with(start)) {
            let code = &answer[at..];
            return has_entry_point(code, language).then_some(code);
        }
        at += line.len();
    }
    None
}
