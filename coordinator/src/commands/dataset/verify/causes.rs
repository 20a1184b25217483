//! Tells a benchmark's author why a verdict is not the expected one.

use std::io::{self, Write};

use roundhouse_judge::LoadedEvaluation;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::problem::problem_name;
use roundhouse_proto::shell::{own_arguments, shell_word};
use roundhouse_proto::task::{PROGRAM_LINE, code_of};
use roundhouse_proto::{CaseResult, TaskType, Verdict};
use roundhouse_results::analysis::failures::messages::{compiler_message, crash_message, form_of};
use roundhouse_results::files::evaluation::TestOutcome;
use roundhouse_text::line::one_line;
use roundhouse_text::quote::plain;

use super::packages::JudgedSubmission;
use super::{JudgedProgram, REASON_CHARS_MAX, SolutionKind};
use crate::console::sections::{failure, line_or_nothing, numbered, section};

/// The maximum number of further problems that are named for one cause.
const IDS_MAX: usize = 10;
/// The maximum number of lines that `--show` prints of an input or of an error.
const LINES_MAX: usize = 200;
/// The maximum length of an id, in characters.
const ID_CHARS_MAX: usize = 80;

fn outcome(judged: &LoadedEvaluation, failed: &CaseResult) -> TestOutcome {
    let case = judged.tests.cases.get(failed.case as usize);
    TestOutcome::new(&judged.work.task, judged.work.comparator, failed, case)
}

/// Says in one line why a test failed. The line is empty if the verdict says it all.
pub(super) fn cause(judged: &LoadedEvaluation, failed: &CaseResult) -> String {
    let test = outcome(judged, failed);
    let stderr = &failed.stderr_tail;

    let cause = match (failed.verdict, test.difference, test.expected.zip(test.returned)) {
        (Verdict::CompileError, ..) => compiler_message(stderr),
        (Verdict::InternalError, ..) => stderr.clone(),
        (Verdict::WrongAnswer, ..) if !test.checker_message.is_empty() => test.checker_message,
        (Verdict::WrongAnswer, Some(difference), _) => {
            let expected = line_or_nothing(difference.expected.as_deref());
            let got = line_or_nothing(difference.output.as_deref());
            format!("line {}: expected {expected}, got {got}", difference.line)
        }
        (Verdict::WrongAnswer, _, Some((expected, returned))) => {
            format!("expected {expected}, returned {returned}")
        }
        (Verdict::WrongAnswer, ..) if judged.work.task.is_stdio() => String::new(),
        (Verdict::WrongAnswer | Verdict::RuntimeError, ..) => crash_message(failed, judged.work.language),
        (Verdict::Accepted | Verdict::TimeLimit | Verdict::MemoryLimit | Verdict::OutputLimit, ..) => {
            String::new()
        }
    };
    one_line(&cause, REASON_CHARS_MAX)
}

/// Shows a program as it was judged, with the test that it failed, or else the first one.
pub(super) fn details(title: &str, judged: &LoadedEvaluation, failed: Option<&CaseResult>) -> String {
    let program = String::from_utf8_lossy(&judged.program);
    let number = failed.map_or(0, |failed| failed.case as usize);
    let test = judged
        .tests
        .cases
        .get(number)
        .map(|case| String::from_utf8_lossy(&case.input))
        .unwrap_or_default();

    let mut text = match judged.work.task {
        TaskType::Stdio => section(title, &numbered(&program)),
        TaskType::Function { .. } => {
            section(title, &numbered(&program)) + &section(&format!("test {}", number + 1), &numbered(&test))
        }
        // The compiler's line numbers are those of the whole file.
        TaskType::Joined { .. } => {
            let code = code_of(&test);
            let setup = &test[..test.len() - code.len()];
            let setup = setup.trim_suffix(PROGRAM_LINE);
            let separator = judged.work.language.joined().map_or("", |rules| &rules.separator);
            let file = format!("{setup}{program}\n{separator}{code}");
            section(
                &format!("{title}, joined with test {}", number + 1),
                &numbered(&file),
            )
        }
    };

    if let Some(failed) = failed {
        let input = judged.work.task.is_stdio().then_some(&*test);
        let title = format!("{} in test {}", failed.verdict, number + 1);
        text += &section(&title, &failure(&outcome(judged, failed), input, LINES_MAX));
    }
    text
}

/// A program, and the other programs that failed like it.
struct FailureGroup<'a> {
    first: &'a JudgedProgram,
    /// The first program's cause without its names and numbers, or `None` if no other program may join it.
    form: Option<String>,
    other_problems: Vec<String>,
}

fn group_failures<'a>(programs: impl Iterator<Item = &'a JudgedProgram>) -> Vec<FailureGroup<'a>> {
    let mut groups: Vec<FailureGroup<'a>> = Vec::new();
    for judged in programs {
        let has_error = judged.verdict != Verdict::WrongAnswer && !judged.cause.is_empty();
        let is_shared = has_error || judged.kind == SolutionKind::Empty;
        let form = is_shared.then(|| form_of(&judged.cause));

        let alike = groups.iter_mut().find(|group| {
            is_shared
                && group.first.kind == judged.kind
                && group.first.verdict == judged.verdict
                && group.form == form
        });
        match alike {
            Some(group) => group.other_problems.push(plain(&judged.problem, ID_CHARS_MAX)),
            None => groups.push(FailureGroup {
                first: judged,
                form,
                other_problems: Vec::new(),
            }),
        }
    }
    groups
}

/// Prints one line for each program. Programs whose errors differ only in names and numbers share a line.
pub(super) fn print<'a>(
    programs: impl Iterator<Item = &'a JudgedProgram>,
    out: &mut impl Write,
) -> io::Result<()> {
    for group in group_failures(programs) {
        let judged = group.first;
        let title = title(
            &judged.problem,
            judged.kind,
            judged.index,
            judged.submission.as_ref(),
        );
        let mut line = format!("{title}: {}", judged.verdict);
        if let Some(case) = judged.first_failing_case {
            line += &format!(" in test {}", case + 1);
        }
        if !judged.cause.is_empty() {
            line += &format!(": {}", judged.cause);
        }
        writeln!(out, "{line}")?;

        let mut others = group.other_problems;
        if !others.is_empty() {
            let count = counted(others.len(), "more program");
            others.dedup();
            let rest = if others.len() > IDS_MAX { ", …" } else { "" };
            others.truncate(IDS_MAX);
            writeln!(out, "  and {count} like it: {}{rest}", others.join(", "))?;
        }
    }
    Ok(())
}

/// Names one program of a problem.
pub(super) fn title(
    problem: &str,
    kind: SolutionKind,
    index: u32,
    submission: Option<&JudgedSubmission>,
) -> String {
    let problem = plain(problem, ID_CHARS_MAX);
    if let Some(submission) = submission {
        return format!("{problem}: {}", submission.title());
    }
    match kind {
        SolutionKind::Empty => format!("{problem}: a program that does nothing"),
        kind => format!("{problem}: program {index} ({kind})"),
    }
}

/// Returns the user's command with the flag that shows the programs of one problem.
pub(super) fn command_that_shows(judged: &JudgedProgram) -> String {
    let is_plain = shell_word(&judged.problem) == judged.problem && !judged.problem.starts_with('-');
    let problem = if is_plain {
        &judged.problem
    } else {
        &problem_name(judged.position)
    };
    format!("coordinator {} --show {problem}", own_arguments())
}
