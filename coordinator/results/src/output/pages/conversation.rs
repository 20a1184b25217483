//! A sample's rounds for the page of its problem: the messages, how the program changed, and whether it was right.

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::Language;
use roundhouse_text::line::one_line;
use serde_json::Value as Json;

use super::diff::{LineChange, diff};
use super::problem::{ProblemFiles, ROWS_MAX, TruncatedText};
use super::{syntax, to_value};
use crate::files::method_rounds::split_log;
use crate::files::session::round_in_transcript;
use crate::model::run_data::SampleTableRow;
use crate::model::summary::SampleOutcome;
use crate::sentences::Texts;

/// How much of a folded message is visible, in characters.
const PREVIEW_CHARS: usize = 100;

/// A sample's conversation, as template values.
pub(super) struct Conversation {
    /// The calls that belong to no round.
    pub(super) calls: Vec<Value>,
    pub(super) rounds: Vec<Value>,
}

impl Conversation {
    pub(super) fn new(lang: ReportLanguage, row: &SampleTableRow, files: &ProblemFiles) -> Self {
        let transcript = || files.transcript.iter().take(ROWS_MAX);
        let calls_in = |round: Option<usize>| -> Vec<Value> {
            transcript()
                .filter(|line| round_of(line) == round)
                .map(|line| call(lang, files.language, line))
                .collect()
        };

        let last_with_calls = transcript().filter_map(round_of).max();
        let round_count = last_with_calls.map_or(0, |last| last + 1).max(files.rounds.len());
        let judged = judged_round(files);

        let mut rounds = Vec::new();
        for number in 0..round_count {
            let round_files = files.rounds.get(number);
            let is_judged = judged == Some(number);
            let outcome = match (row.round_outcomes.split(';').nth(number), row.result) {
                (Some(known @ ("passed" | "failed")), _) => Some(known),
                (_, SampleOutcome::Passed) if is_judged => Some("passed"),
                (_, SampleOutcome::Failed) if is_judged => Some("failed"),
                _ => None,
            };
            let points = row.round_points.get(number).copied().flatten();

            let lines = transcript().filter(|line| round_of(line) == Some(number));
            let tokens = lines.filter_map(tokens_of).fold(0, u64::saturating_add);
            let report = round_files.map(|round| split_log(&round.report).0);
            let belief = row.diagnosis.round_beliefs.get(number);

            rounds.push(context! {
                outcome,
                belief => belief.map(|belief| Texts::for_language(lang).diagnosis.belief(*belief)),
                tokens,
                points => points.map(roundhouse_text::number::points),
                number,
                is_judged,
                calls => calls_in(Some(number)),
                program => round_files.is_some().then(|| changes(files, number)),
                report => report.map(|report| TruncatedText::template_value(lang, report)),
                tests => round_files.map(|round| TruncatedText::template_value(lang, &round.tests)),
            });
        }

        Self {
            calls: calls_in(None),
            rounds,
        }
    }
}

/// Returns the round of a call, within the number of rounds that a page shows.
fn round_of(call: &Json) -> Option<usize> {
    round_in_transcript(call).map(|round| round.min(ROWS_MAX))
}

fn tokens_of(call: &Json) -> Option<u64> {
    let input = call["usage"]["input"].as_u64()?;
    let output = call["usage"]["output"].as_u64()?;
    Some(input.saturating_add(output))
}

/// Returns the round that wrote the final program, or `None` if that is not certain. Fitting a program usually only adds
/// lines to it, so this is the round with the longest program whose lines are all in the final one.
fn judged_round(files: &ProblemFiles) -> Option<usize> {
    if files.rounds.len() == 1 {
        return Some(0);
    }

    let mut candidates = Vec::new();
    for (number, round) in files.rounds.iter().enumerate() {
        let lines: Vec<&str> = non_empty_lines(&round.program).collect();
        if !lines.is_empty() && contains_in_order(&files.program, &lines) {
            candidates.push((number, lines));
        }
    }

    let (best, best_lines) = candidates.iter().max_by_key(|(_, lines)| lines.len())?;
    let has_rival = candidates
        .iter()
        .any(|(_, lines)| lines.len() == best_lines.len() && lines != best_lines);
    if has_rival { None } else { Some(*best) }
}

fn non_empty_lines(program: &str) -> impl Iterator<Item = &str> {
    program.lines().map(str::trim_end).filter(|line| !line.is_empty())
}

/// Whether `lines` are a subsequence of the lines of `program`.
fn contains_in_order(program: &str, lines: &[&str]) -> bool {
    let mut remaining = non_empty_lines(program);
    lines.iter().all(|wanted| remaining.any(|line| line == *wanted))
}

/// Returns the lines of a round's program, each with its change since the previous round.
fn changes(files: &ProblemFiles, round: usize) -> Value {
    let old = if round == 0 {
        ""
    } else {
        &files.rounds[round - 1].program
    };
    let new = &files.rounds[round].program;
    let changes = diff(old, new);

    let mut old_lines = syntax::lines(files.language, old).into_iter();
    let mut new_lines = syntax::lines(files.language, new).into_iter();
    let mut lines = Vec::new();
    for (change, _) in changes.iter().take(ROWS_MAX) {
        let text = match change {
            LineChange::Same => old_lines.next().and(new_lines.next()),
            LineChange::Added => new_lines.next(),
            LineChange::Removed => old_lines.next(),
        };
        lines.push(context! { change => to_value(change), text });
    }

    let is_changed = changes.iter().any(|(change, _)| *change != LineChange::Same);
    context! { is_changed, lines }
}

/// Converts a line of the transcript to a template value.
fn call(lang: ReportLanguage, language: Option<Language>, line: &Json) -> Value {
    let text = |key: &str| line[key].as_str().filter(|text| !text.is_empty());
    let message = |key: &str| text(key).map(|text| message_value(lang, language, text));

    context! {
        speaker => text("speaker"),
        model => text("model"),
        finish => text("finish").filter(|finish| *finish != "stop"),
        seconds => line["duration_ms"].as_f64().map(|ms| ms / 1_000.0),
        tokens => tokens_of(line),
        system => message("system"),
        prompt => message("prompt"),
        reasoning => message("reasoning"),
        reply => message("reply"),
    }
}

/// Converts a message to a template value. A fenced block without a tag is coloured as `language`.
fn message_value(lang: ReportLanguage, language: Option<Language>, message: &str) -> Value {
    let TruncatedText { text, note } = TruncatedText::new(lang, message);

    let parts: Vec<Value> = parts(text)
        .into_iter()
        .map(|(tag, text)| match tag {
            Some("") => context! { code => syntax::lines(language, text) },
            Some(tag) => context! { code => syntax::lines(Language::from_tag(tag), text) },
            None => context! { text },
        })
        .collect();

    context! { note, preview => one_line(text, PREVIEW_CHARS), parts }
}

/// The line that began the current fenced block.
#[derive(Clone, Copy)]
struct OpenFence<'m> {
    ticks: usize,
    tag: &'m str,
}

/// Splits a message into prose and fenced blocks. A block has its tag, which may be empty. Other Markdown stays as it
/// is, because it would change code outside a fence, such as `__init__`.
fn parts(message: &str) -> Vec<(Option<&str>, &str)> {
    let mut parts = Vec::new();
    let mut part_start = 0;
    let mut line_start = 0;
    let mut open: Option<OpenFence<'_>> = None;

    for line in message.split_inclusive('\n') {
        let tag = line.trim().trim_start_matches('`');
        let ticks = line.trim().len() - tag.len();
        let is_fence = match open {
            Some(fence) => ticks >= fence.ticks && tag.is_empty(),
            None => ticks >= 3 && !tag.trim().contains(['`', ' ']),
        };

        if is_fence {
            parts.push((open.map(|fence| fence.tag), &message[part_start..line_start]));
            part_start = line_start + line.len();
            open = match open {
                Some(_) => None,
                None => Some(OpenFence {
                    ticks,
                    tag: tag.trim(),
                }),
            };
        }
        line_start += line.len();
    }
    parts.push((open.map(|fence| fence.tag), &message[part_start..]));

    parts
        .into_iter()
        .map(|(tag, text)| (tag, text.trim_matches(['\n', '\r'])))
        .filter(|(_, text)| !text.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::problem::RoundFiles;
    use super::*;

    #[test]
    fn fenced_blocks_are_split_from_prose() {
        assert_eq!(
            parts("Use ```x``` here:\r\n````md\n```\n````\n\né\n```python\n  cut off"),
            [
                (None, "Use ```x``` here:"),
                (Some("md"), "```"),
                (None, "é"),
                (Some("python"), "  cut off")
            ]
        );
    }

    #[test]
    fn judged_round_is_found_by_its_program() {
        let judged = |program: &str| {
            let round = |program: &str| RoundFiles {
                program: program.to_owned(),
                ..RoundFiles::default()
            };
            let rounds = ["a\nb\n", "a\n", "c\n", "a\n  b\n"].map(round).into();
            judged_round(&ProblemFiles {
                program: program.to_owned(),
                rounds,
                ..ProblemFiles::default()
            })
        };
        assert_eq!(
            ["import x\na\nb\n", "a\n", "c\nmain()\n", "a\nc\n"].map(judged),
            [Some(0), Some(1), Some(2), None]
        );
    }
}
