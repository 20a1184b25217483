//! The page for one problem: its verdict, the failing test, the program, the rounds, the statement and all tests.

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::Language;
use roundhouse_proto::package::scoring::GroupPoints;
use roundhouse_proto::text::last_chars;
use serde::Serialize;
use serde_json::Value as Json;

use super::conversation::Conversation;
use super::figures::verdict;
use super::problem_rows::sample;
use super::{PageContext, PageError, address, render, run, syntax, to_value};
use crate::files::evaluation::{EvaluationView, TestOutcome};
use crate::files::method_rounds::split_log;
use crate::model::run_data::{RunData, SampleTableRow};
use crate::sentences::{Texts, fill};

/// The maximum number of characters shown for each piece of text. The full text is available in the files.
const CHARS_MAX: usize = 100_000;
/// The maximum number of tests to show in the table, and of responses to show in the transcript.
pub(super) const ROWS_MAX: usize = 1_000;
/// The text that precedes the program's line number in a traceback.
const FRAME_START: &str = "main.py\", line ";

/// The contents of a problem's directory. Fields for missing files are empty.
#[derive(Debug, Default)]
pub struct ProblemFiles {
    /// The contents of problem_statement.txt.
    pub statement: String,
    /// The sentence with which the statement allows several answers, if the program got a wrong answer without a checker.
    pub free_choice: Option<String>,
    /// The program that was judged.
    pub program: String,
    /// The language of the programs, if the extension of their files is known.
    pub language: Option<Language>,
    /// The contents of evaluation.json.
    pub evaluation: Option<EvaluationView>,
    /// The contents of failed_test.jsonl.
    pub failed_test: Option<Json>,
    /// The command that reruns the first failed test.
    pub command: Option<String>,
    /// The files of each round, in round order.
    pub rounds: Vec<RoundFiles>,
    /// The lines of transcript.jsonl.
    pub transcript: Vec<Json>,
    /// What the method printed, if it crashed.
    pub crash_log: String,
    /// The test runs of a method that crashed.
    pub crash_tests: String,
}

impl ProblemFiles {
    fn first_failed(&self) -> Option<&TestOutcome> {
        let evaluation = self.evaluation.as_ref()?;
        let number = evaluation.first_failed?;
        evaluation.tests.iter().find(|test| test.test == number)
    }
}

/// The files of a round.
#[derive(Debug, Default)]
pub struct RoundFiles {
    /// The program as the model wrote it.
    pub program: String,
    /// The test report. In the last round of an external method, the log follows it.
    pub report: String,
    /// The tester's response.
    pub tests: String,
}

/// Renders a problem's page. `key` identifies the run, and `id` is the problem's directory name.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn page(
    frame: &PageContext,
    key: &str,
    run: &RunData,
    id: &str,
    files: &ProblemFiles,
) -> Result<String, PageError> {
    let lang = frame.lang;
    let texts = Texts::for_language(lang);
    let position = run.rows.iter().position(|row| row.id == id);
    let unknown = SampleTableRow::default();
    let row = position.map_or(&unknown, |position| &run.rows[position]);

    let url = |row: &SampleTableRow| address("/problem", &[("run", key), ("name", &row.id)]);
    let previous = position.and_then(|position| run.rows[..position].last());
    let next = position.and_then(|position| run.rows.get(position + 1));
    let samples: Vec<Value> = run
        .rows
        .iter()
        .filter(|other| other.problem() == row.problem())
        .map(|other| sample(lang, other, (other.id != id).then(|| url(other))))
        .collect();

    let all_tests = match &files.evaluation {
        Some(evaluation) => evaluation.tests.as_slice(),
        None => &[],
    };
    let tests: Vec<Value> = all_tests.iter().take(ROWS_MAX).map(test).collect();

    let (name, class) = verdict(lang, row);
    let Conversation { calls, rounds } = Conversation::new(lang, row, files);
    let conversation =
        context! { calls, rounds => rounds.clone(), has_round_outcomes => !row.round_outcomes.is_empty() };

    let has_diagnosis = run
        .summary
        .as_ref()
        .is_some_and(|summary| summary.has_diagnosis());
    let belief = if has_diagnosis { row.diagnosis.belief } else { None };
    let last_log = files.rounds.last().and_then(|round| split_log(&round.report).1);
    let log = if files.crash_log.is_empty() {
        last_log.unwrap_or_default()
    } else {
        &files.crash_log
    };

    let values = context! {
        id, class,
        verdict => name.as_str(),
        row => to_value(row),
        known_fault => run.fault_of(row).map(|fault| texts.known_fault(&fault)),
        free_choice => files.free_choice.as_deref().map(|sentence| texts.failures.free_choice(sentence)),
        samples,
        before => previous.map(url),
        after => next.map(url),
        failure => Value::from_safe_string(failure(lang, files, "L")?),
        rounds,
        conversation => Value::from_safe_string(render("rounds.html", lang, conversation)?),
        belief => belief.map(|belief| texts.diagnosis.belief(belief)),
        has_program => !files.program.is_empty(),
        has_crashed => !files.crash_log.is_empty(),
        log => TruncatedText::ending(lang, log),
        crash_tests => TruncatedText::ending(lang, &files.crash_tests),
        meaning => texts.pages.verdict_meaning(&name),
        tests,
        tests_left_out => all_tests.len().saturating_sub(ROWS_MAX),
        statement => statement(lang, files),
    };

    let mut trail = frame.trail();
    trail.push((key.to_owned(), run::address_of(key)));
    frame.page(id, &trail, render("problem.html", lang, values)?)
}

/// Renders the reason for a failure, and the program with the failing line highlighted. `anchor` is the prefix for the
/// lines' HTML ids.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub(super) fn failure(lang: ReportLanguage, files: &ProblemFiles, anchor: &str) -> Result<String, PageError> {
    let evaluation = files.evaluation.as_ref();
    let points = evaluation.and_then(|evaluation| {
        let earned = evaluation.points?;
        let maximum = evaluation.points_max?;
        Some([earned.to_string(), maximum.to_string()])
    });
    let groups: Vec<Value> = evaluation
        .iter()
        .flat_map(|evaluation| &evaluation.groups)
        .take(ROWS_MAX)
        .map(group)
        .collect();
    let text_of = |key: &str| {
        let text = files.failed_test.as_ref().and_then(|test| test[key].as_str());
        text.map(|text| TruncatedText::template_value(lang, text))
    };

    let values = context! {
        is_judged => evaluation.is_some(),
        passed => evaluation.map(|evaluation| evaluation.passed),
        skipped => evaluation.map(EvaluationView::skipped),
        points,
        groups,
        total => evaluation.map(|evaluation| evaluation.total),
        failed => files.first_failed().map(test),
        input => text_of("input"),
        expected => text_of("expected"),
        command => files.command.as_deref(),
        program => program(lang, files, anchor),
    };
    render("failure.html", lang, values)
}

fn group(group: &GroupPoints) -> Value {
    context! {
        name => group.name.as_str(),
        points => group.points.to_string(),
        max => group.points_max.to_string(),
        is_full => group.points >= group.points_max,
    }
}

/// Converts the program that was judged to the value that `program.html` needs.
pub(super) fn program(lang: ReportLanguage, files: &ProblemFiles, anchor: &str) -> Value {
    context! {
        anchor,
        lines => syntax::lines(files.language, TruncatedText::new(lang, &files.program).text),
        failing_line => files.first_failed().and_then(|test| failing_line(&test.stderr)),
    }
}

/// Converts the statement to a template value.
pub(super) fn statement(lang: ReportLanguage, files: &ProblemFiles) -> Value {
    TruncatedText::template_value(lang, &files.statement)
}

/// A text to display, with a note if it was truncated.
#[derive(Serialize)]
pub(super) struct TruncatedText<'t> {
    pub(super) text: &'t str,
    pub(super) note: Option<String>,
}

impl<'t> TruncatedText<'t> {
    pub(super) fn template_value(lang: ReportLanguage, text: &'t str) -> Value {
        to_value(&Self::new(lang, text))
    }

    /// Like [`Self::template_value`], but keeps the end of the text, where a log has its traceback.
    fn ending(lang: ReportLanguage, whole: &'t str) -> Value {
        let note = Self::new(lang, whole).note;
        let text = last_chars(whole, CHARS_MAX);
        to_value(&Self { text, note })
    }

    pub(super) fn new(lang: ReportLanguage, text: &'t str) -> Self {
        match text.char_indices().nth(CHARS_MAX) {
            None => Self { text, note: None },
            Some((end, _)) => {
                let left_out = text[end..].chars().count();
                Self {
                    text: &text[..end],
                    note: Some(fill(Texts::for_language(lang).pages.cut_text, &[&left_out])),
                }
            }
        }
    }
}

/// Converts a test to a template value, splitting the expected and actual output at their first difference.
fn test(test: &TestOutcome) -> Value {
    let difference = test.difference.as_ref().map(|difference| {
        let expected = difference.expected.as_deref();
        let output = difference.output.as_deref();
        let same = common_prefix_len(expected.unwrap_or_default(), output.unwrap_or_default());
        let split = |line: Option<&str>| line.map(|line| [line[..same].to_owned(), line[same..].to_owned()]);
        context! { line => difference.line, expected => split(expected), output => split(output) }
    });

    context! { difference, own_signal => test.own_signal(), ..to_value(test) }
}

/// Returns the length in bytes of the common prefix of two lines.
fn common_prefix_len(a: &str, b: &str) -> usize {
    let same = a.chars().zip(b.chars()).take_while(|(a, b)| a == b);
    same.map(|(c, _)| c.len_utf8()).sum()
}

/// Extracts the program's failing line number from stderr. For Python, this is the last traceback frame that is in the
/// program. Other languages and their compilers write locations such as `main.cpp:12`, with the innermost frame first.
fn failing_line(stderr: &str) -> Option<usize> {
    let number = |text: &str| text.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();

    // In a function task, the program's file name has no directory.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failing_line_comes_from_innermost_program_frame() {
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
    fn outputs_are_split_at_a_character_boundary() {
        assert_eq!(common_prefix_len("aéx", "aéy"), 3);
        assert_eq!(common_prefix_len("é", "è"), 0);
        assert_eq!(common_prefix_len("", "a"), 0);
    }
}
