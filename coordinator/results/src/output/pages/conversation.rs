//! A sample's rounds for the page of its problem: the messages, how the program changed, and whether it was right.

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::Language;
use roundhouse_text::line::one_line;
use serde_json::Value as Json;

use super::diff::{LineChange, diff};
use super::problem::{ProblemFiles, ROWS_MAX, TruncatedText};
use super::{of, syntax};
use crate::model::run_data::SampleTableRow;
use crate::model::summary::SampleOutcome;

/// How much of a folded message is visible, in characters.
const PREVIEW_CHARS: usize = 100;

/// Returns the calls that belong to no round, and the rounds. The calls of an external method belong to none, because
/// the method need not report one program for each call.
pub(super) fn of_sample(lang: ReportLanguage, row: &SampleTableRow, files: &ProblemFiles) -> [Vec<Value>; 2] {
    let round_of = |call: &Json| {
        let round = call["round"].as_u64().filter(|_| call["request"].is_null());
        round.map(|round| round.min(ROWS_MAX as u64) as usize)
    };
    let all = || files.transcript.iter().take(ROWS_MAX);
    let calls = |round: Option<usize>| {
        let lines = all().filter(|line| round_of(line) == round);
        Vec::from_iter(lines.map(|line| call(lang, files.language, line)))
    };
    let rounds_n = all()
        .filter_map(round_of)
        .fold(files.rounds.len(), |n, round| n.max(round + 1));
    let judged = judged_round(files);
    let round = |n: usize| {
        let own = files.rounds.get(n);
        let outcome = match (row.round_outcomes.split(';').nth(n), row.result) {
            (Some(known @ ("passed" | "failed")), _) => Some(known),
            (_, SampleOutcome::Passed) if judged == Some(n) => Some("passed"),
            (_, SampleOutcome::Failed) if judged == Some(n) => Some("failed"),
            _ => None,
        };
        context! {
            outcome,
            number => n,
            is_judged => judged == Some(n),
            calls => calls(Some(n)),
            program => own.map(|_| changes(files, n)),
            report => own.map(|round| TruncatedText::of(lang, &round.report)),
            tests => own.map(|round| TruncatedText::of(lang, &round.tests)),
        }
    };
    [calls(None), (0..rounds_n).map(round).collect()]
}

/// Returns the round that wrote the final program, or `None` if that is not certain. Fitting a program usually only adds
/// lines to it, so this is the round with the longest program whose lines are all in the final one.
fn judged_round(files: &ProblemFiles) -> Option<usize> {
    fn lines(program: &str) -> impl Iterator<Item = &str> {
        program.lines().map(str::trim_end).filter(|line| !line.is_empty())
    }
    let programs = Vec::from_iter(
        files
            .rounds
            .iter()
            .map(|round| Vec::from_iter(lines(&round.program))),
    );
    let contained = (0..programs.len()).filter(|n| {
        let mut rest = lines(&files.program);
        !programs[*n].is_empty() && programs[*n].iter().all(|line| rest.any(|it| it == *line))
    });
    let best = contained.clone().max_by_key(|n| programs[*n].len());
    let has_rival = |best: usize| {
        contained
            .clone()
            .any(|n| programs[n].len() == programs[best].len() && programs[n] != programs[best])
    };
    best.filter(|best| !has_rival(*best))
        .or((programs.len() == 1).then_some(0))
}

/// Returns the lines of round `n`'s program, each with its change since the previous round.
fn changes(files: &ProblemFiles, n: usize) -> Value {
    let old = n
        .checked_sub(1)
        .map_or("", |previous| &files.rounds[previous].program);
    let new = &files.rounds[n].program;
    let changes = diff(old, new);
    let [mut old, mut new] = [old, new].map(|text| syntax::lines(files.language, text).into_iter());
    let lines = changes.iter().take(ROWS_MAX).map(|(change, _)| {
        let text = match change {
            LineChange::Same => old.next().and(new.next()),
            LineChange::Added => new.next(),
            LineChange::Removed => old.next(),
        };
        context! { change => of(change), text }
    });
    context! {
        is_changed => changes.iter().any(|(change, _)| *change != LineChange::Same),
        lines => Vec::from_iter(lines),
    }
}

/// Converts a line of the transcript to a template value.
fn call(lang: ReportLanguage, language: Option<Language>, line: &Json) -> Value {
    let text = |key: &str| line[key].as_str().filter(|text| !text.is_empty());
    let message = |key: &str| {
        let TruncatedText { text, note } = TruncatedText::new(lang, text(key)?);
        let parts = parts(text).into_iter().map(|(tag, text)| match tag {
            Some(tag) => context! { code => syntax::lines(if tag.is_empty() { language } else { Language::of_tag(tag) }, text) },
            None => context! { text },
        });
        Some(context! { note, preview => one_line(text, PREVIEW_CHARS), parts => Vec::from_iter(parts) })
    };
    let tokens = |key: &str| line["usage"][key].as_u64();
    context! {
        speaker => text("speaker"),
        model => text("model"),
        finish => text("finish").filter(|finish| *finish != "stop"),
        seconds => line["duration_ms"].as_f64().map(|ms| ms / 1_000.0),
        tokens => tokens("input").zip(tokens("output")).map(|(input, output)| input.saturating_add(output)),
        system => message("system"),
        prompt => message("prompt"),
        reasoning => message("reasoning"),
        reply => message("reply"),
    }
}

/// Splits a message into prose and fenced blocks. A block has its tag, which may be empty. Other Markdown stays as it
/// is, because it would change code outside a fence, such as `__init__`.
fn parts(message: &str) -> Vec<(Option<&str>, &str)> {
    let (mut parts, mut start, mut at) = (Vec::new(), 0, 0);
    let mut open: Option<(usize, &str)> = None;
    for line in message.split_inclusive('\n') {
        let tag = line.trim().trim_start_matches('`');
        let ticks = line.trim().len() - tag.len();
        let is_fence = match open {
            Some((opening, _)) => ticks >= opening && tag.is_empty(),
            None => ticks >= 3 && !tag.trim().contains(['`', ' ']),
        };
        if is_fence {
            parts.push((open.map(|(_, tag)| tag), &message[start..at]));
            (open, start) = (open.is_none().then_some((ticks, tag.trim())), at + line.len());
        }
        at += line.len();
    }
    parts.push((open.map(|(_, tag)| tag), &message[start..]));
    let trimmed = parts
        .into_iter()
        .map(|(tag, text)| (tag, text.trim_matches(['\n', '\r'])));
    trimmed.filter(|(_, text)| !text.is_empty()).collect()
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
