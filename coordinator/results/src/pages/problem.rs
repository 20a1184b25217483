//! One problem: why its program failed, the program, its rounds, tests, statement and transcript.

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::Lang;
use serde::Serialize;
use serde_json::Value as Json;

use super::diff::diff;
use super::figures::verdict;
use super::run_data::{Row, RunData};
use super::{Frame, PageError, address, of, render, run};
use crate::report::evaluation::{Evaluation, Test};
use crate::sentences::{Texts, fill};

/// Most characters of a text on the page; the files have all of it.
const CHARS_MAX: usize = 100_000;
/// Most tests in the table, and answers in the transcript.
const ROWS_MAX: usize = 1_000;
/// What stands before the number of a line of the program in a traceback.
const FRAME_START: &str = "main.py\", line ";

/// The files in the directory of a problem; what is missing is empty.
#[derive(Debug, Default)]
pub struct ProblemFiles {
    /// problem_statement.txt.
    pub statement: String,
    /// The program that was judged.
    pub program: String,
    /// evaluation.json.
    pub evaluation: Option<Evaluation>,
    /// failed_test.jsonl.
    pub failed_test: Option<Json>,
    /// The command that runs the first failed test again.
    pub command: Option<String>,
    /// The rounds in order.
    pub rounds: Vec<RoundFiles>,
    /// The lines of transcript.jsonl.
    pub transcript: Vec<Json>,
}

/// The files of a round.
#[derive(Debug, Default)]
pub struct RoundFiles {
    /// The program as the model wrote it.
    pub program: String,
    /// What the coder was told about the tests.
    pub report: String,
    /// The tester's answer.
    pub tests: String,
}

/// The page of a problem. `key` names the run, `id` the directory of the problem.
///
/// # Errors
/// A template cannot be rendered.
pub fn page(
    frame: &Frame,
    (key, run): (&str, &RunData),
    id: &str,
    files: &ProblemFiles,
) -> Result<String, PageError> {
    let lang = frame.lang;
    let texts = Texts::of(lang);
    let at = run.rows.iter().position(|row| row.id == id);
    let unknown = Row::default();
    let row = at.map_or(&unknown, |at| &run.rows[at]);
    let neighbour = |at: Option<usize>| {
        let id = &run.rows.get(at?)?.id;
        Some(address("/problem", &[("run", key), ("name", id)]))
    };
    let (name, class) = verdict(lang, row);
    let mut before = "";
    let rounds: Vec<Value> = files
        .rounds
        .iter()
        .map(|round| {
            let changes = diff(std::mem::replace(&mut before, &round.program), &round.program);
            let is_changed = changes.iter().any(|(change, _)| *change != super::diff::Change::Same);
            context! {
                is_changed,
                lines => changes.iter().take(ROWS_MAX).map(|(change, text)| context! { change => of(change), text => *text }).collect::<Vec<_>>(),
                report => Cut::of(lang, &round.report),
                tests => Cut::of(lang, &round.tests),
            }
        })
        .collect();
    let values = context! {
        id, class,
        verdict => name,
        row => of(row),
        before => neighbour(at.and_then(|at| at.checked_sub(1))),
        after => neighbour(at.map(|at| at + 1)),
        failure => Value::from_safe_string(failure(lang, files, "L")?),
        rounds,
        tests => files.evaluation.iter().flat_map(|evaluation| &evaluation.tests).take(ROWS_MAX).map(test).collect::<Vec<_>>(),
        tests_left_out => files.evaluation.as_ref().map_or(0, |found| found.tests.len().saturating_sub(ROWS_MAX)),
        statement => Cut::of(lang, &files.statement),
        transcript => files.transcript.iter().take(ROWS_MAX).map(|line| answer(lang, line)).collect::<Vec<_>>(),
    };
    let trail = [
        (texts.pages.runs.to_owned(), "/".to_owned()),
        (key.to_owned(), run::address_of(key)),
    ];
    frame.page(id, &trail, render("problem.html", lang, values)?)
}

/// Why a program failed, and the program with the failing line marked. `anchor` begins the ids of its lines.
///
/// # Errors
/// A template cannot be rendered.
pub(super) fn failure(lang: Lang, files: &ProblemFiles, anchor: &str) -> Result<String, PageError> {
    let evaluation = files.evaluation.as_ref();
    let failed = evaluation.and_then(|evaluation| {
        let number = evaluation.first_failed?;
        evaluation.tests.iter().find(|test| test.test == number)
    });
    let failing_line = failed.and_then(|test| failing_line(&test.stderr));
    let text_of = |key: &str| {
        let text = files.failed_test.as_ref().and_then(|test| test[key].as_str());
        text.map(|text| Cut::of(lang, text))
    };
    let values = context! {
        is_judged => evaluation.is_some(),
        passed => evaluation.map(|evaluation| evaluation.passed),
        total => evaluation.map(|evaluation| evaluation.total),
        failed => failed.map(test),
        failing_line, anchor,
        input => text_of("input"),
        expected => text_of("expected"),
        command => files.command.as_deref(),
        program => Cut::new(lang, &files.program).text.lines().map(str::to_owned).collect::<Vec<_>>(),
    };
    render("failure.html", lang, values)
}

/// A text of the page, with a note if it is cut.
#[derive(Serialize)]
struct Cut<'t> {
    text: &'t str,
    note: Option<String>,
}

impl<'t> Cut<'t> {
    fn of(lang: Lang, text: &'t str) -> Value {
        of(&Self::new(lang, text))
    }

    fn new(lang: Lang, text: &'t str) -> Self {
        match text.char_indices().nth(CHARS_MAX) {
            None => Self { text, note: None },
            Some((end, _)) => {
                let left_out = text[end..].chars().count();
                Self {
                    text: &text[..end],
                    note: Some(fill(Texts::of(lang).pages.cut_text, &[&left_out])),
                }
            }
        }
    }
}

/// A test, with its outputs split where they first differ.
fn test(test: &Test) -> Value {
    let difference = test.difference.as_ref().map(|difference| {
        let (expected, output) = (difference.expected.as_deref(), difference.output.as_deref());
        let same = shared(expected.unwrap_or_default(), output.unwrap_or_default());
        let split = |line: Option<&str>| line.map(|line| [line[..same].to_owned(), line[same..].to_owned()]);
        context! { line => difference.line, expected => split(expected), output => split(output) }
    });
    context! { difference, ..of(test) }
}

/// Bytes at the beginning that two lines share.
fn shared(a: &str, b: &str) -> usize {
    let same = a.chars().zip(b.chars()).take_while(|(a, b)| a == b);
    same.map(|(c, _)| c.len_utf8()).sum()
}

/// The line of the program in the last frame of a Python traceback. Other languages and their compilers write
/// `main.cpp:12`, the innermost frame first.
fn failing_line(stderr: &str) -> Option<usize> {
    let number = |text: &str| text.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    // The file of a function's program has no directory.
    let mut frames = stderr.rmatch_indices(FRAME_START).map(|(at, _)| at);
    if let Some(at) = frames.find(|at| stderr[..*at].ends_with(['/', '"'])) {
        return number(&stderr[at + FRAME_START.len()..]);
    }
    let stderr = stderr.to_ascii_lowercase();
    let lines = stderr
        .lines()
        .filter(|line| !line.contains("warning:") && !line.contains("note:"));
    let mut extensions = lines.flat_map(|line| line.split("main.").skip(1));
    extensions.find_map(|text| number(text.trim_start_matches(char::is_alphabetic).strip_prefix(':')?))
}

/// One answer of the transcript.
fn answer(lang: Lang, line: &Json) -> Value {
    let text = |key: &str| line[key].as_str().filter(|text| !text.is_empty());
    context! {
        speaker => text("speaker"),
        round => line["round"].as_u64(),
        model => text("model"),
        seconds => line["duration_ms"].as_f64().map(|ms| ms / 1_000.0),
        prompt => text("prompt").map(|text| Cut::of(lang, text)),
        reply => text("reply").map(|text| Cut::of(lang, text)),
        reasoning => text("reasoning").map(|text| Cut::of(lang, text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_line_is_that_of_the_innermost_frame_in_the_program() {
        let traceback = "Traceback (most recent call last):\n  File \"/w/main.py\", line 7, in <module>\n    f()\n  \
                         File \"/w/main.py\", line 5, in f\n    int('x')\n  File \"/usr/lib/python3/json.py\", line 9, in g\n";
        assert_eq!(failing_line(traceback), Some(5));
        let of_function = "  File \"main.py\", line 2, in f\n  File \"/lib/domain.py\", line 9, in g\n";
        assert_eq!(failing_line(of_function), Some(2));
        assert_eq!(
            failing_line("\tat Main.f(Main.java:4)\n\tat Main.main(Main.java:9)"),
            Some(4)
        );
        assert_eq!(
            failing_line("main.cpp: In function:\nmain.cpp:2:1: warning: a\nmain.cpp:3:5: error: b"),
            Some(3)
        );
        assert_eq!(failing_line("Killed"), None);
    }

    #[test]
    fn outputs_are_split_at_a_whole_character() {
        assert_eq!(shared("aéx", "aéy"), 3);
        assert_eq!(shared("é", "è"), 0);
        assert_eq!(shared("", "a"), 0);
    }
}
