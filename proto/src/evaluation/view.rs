//! The per-test results of judging a program, as they appear in `evaluation.json` and in the judging service's
//! responses.

use serde::{Deserialize, Serialize};

use super::count_skipped;
use crate::package::scoring::{GroupPoints, Points};
use crate::{Case, CaseResult, Clip, Comparator, EvaluationReport, FailedCall, TaskType, TestSet, Verdict};

/// `SIGILL`, `SIGABRT`, `SIGBUS`, `SIGFPE` and `SIGSEGV`, which only a program's own fault raises.
const CRASH_SIGNALS: [i32; 5] = [4, 6, 7, 8, 11];
/// The maximum number of characters shown for a differing output line, or for a value in a function call.
const LINE_CHARS_MAX: usize = 200;
/// The tolerance for comparing numbers when searching two outputs for their first difference.
const SAME_WITHIN: f64 = 1e-5;

/// The result of judging a program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EvaluationView {
    /// The verdict of the first failed test, or `AC`.
    pub verdict: String,
    /// The number of tests that passed.
    pub passed: u32,
    /// The total number of tests.
    pub total: u32,
    /// The 1-based number of the first failed test.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_failed: Option<u32>,
    /// The program's points, if the problem has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points: Option<f64>,
    /// The points for full marks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points_max: Option<f64>,
    /// The points of each group of tests, if the problem has several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupPoints>,
    /// The result of each test, ordered by test number.
    pub tests: Vec<TestOutcome>,
}

/// The result of one test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TestOutcome {
    /// The 1-based test number.
    pub test: u32,
    /// The test's name in its contest package.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The test's tier: `public`, `private` or `generated`.
    pub tier: String,
    /// The verdict, such as `WA`.
    pub verdict: String,
    /// Whether the test was skipped because enough earlier tests had failed or timed out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_run: bool,
    /// CPU time, in seconds.
    pub cpu_s: f64,
    /// Wall-clock time, in seconds.
    pub wall_s: f64,
    /// Peak memory use, in bytes.
    pub memory_bytes: u64,
    /// The exit status, unless a signal ended the program.
    pub exit_code: Option<i32>,
    /// The signal that ended the program.
    pub signal: Option<i32>,
    /// The tail of stderr.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stderr: String,
    /// The arguments of the last function call. Only set for a failed test that ran outside the program's process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arguments: Option<String>,
    /// The value that the failed test expected from the last function call, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// The value that the function returned, if that value is wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<String>,
    /// A value that could not be copied exactly between the program and the test, if that may be why the test failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncopied: Option<String>,
    /// The first difference between a wrong output and the expected output. None if the output was truncated before the
    /// difference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub difference: Option<OutputDifference>,
    /// The checker's or interactor's message about a wrong answer, or its warning about an accepted answer.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub checker_message: String,
    /// The partial score that the checker or interactor awarded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score: Option<f64>,
}

/// The first line in which two outputs differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputDifference {
    /// The 1-based line number.
    pub line: usize,
    /// The expected line, or None if the expected output has ended.
    pub expected: Option<String>,
    /// The program's line, or None if its output has ended.
    pub output: Option<String>,
}

impl EvaluationView {
    /// Builds the result from an evaluation report and its test set.
    pub fn for_task(
        task: &TaskType,
        comparator: Comparator,
        report: &EvaluationReport,
        tests: &TestSet,
    ) -> Self {
        let outcomes = report.cases.iter().map(|result| {
            let case = tests.cases.get(result.case as usize);
            TestOutcome::new(task, comparator, result, case)
        });
        Self::new(report, outcomes.collect())
    }

    /// Builds the result from an evaluation report and the outcomes of its tests.
    pub fn new(report: &EvaluationReport, tests: Vec<TestOutcome>) -> Self {
        Self {
            verdict: report.verdict().to_string(),
            passed: report.passed(),
            total: u32::try_from(report.cases.len()).unwrap_or(u32::MAX),
            first_failed: report.deciding_failure().map(|result| result.case + 1),
            points: report.points.map(Points::earned),
            points_max: report.points.map(Points::max),
            groups: Vec::new(),
            tests,
        }
    }

    /// Like [`EvaluationReport::skipped`].
    pub fn skipped(&self) -> u32 {
        let not_run = self.tests.iter().filter(|test| test.not_run);
        count_skipped(&self.verdict, not_run)
    }
}

/// Says in English how many tests have passed. With skipped tests, that is a lower bound.
pub fn describe_passed(passed: u32, skipped: u32, total: u32) -> String {
    match skipped {
        0 => format!("{passed} of {total} tests passed"),
        _ => format!("at least {passed} of {total} tests passed ({skipped} skipped)"),
    }
}

impl TestOutcome {
    /// Returns the signal that ended the program, unless the judge sent it to stop a program that had already failed.
    pub fn own_signal(&self) -> Option<i32> {
        let has_crashed = self.verdict == <&str>::from(Verdict::RuntimeError);
        self.signal
            .filter(|signal| has_crashed || CRASH_SIGNALS.contains(signal))
    }

    /// Describes the result of a test. `case` is the test itself, if it is known.
    pub fn new(task: &TaskType, comparator: Comparator, result: &CaseResult, case: Option<&Case>) -> Self {
        let is_wrong = result.verdict == Verdict::WrongAnswer && !result.not_run;
        let output = &result.stdout;

        let returned = if is_wrong && task.is_function() && !output.head.is_empty() {
            Some(truncate_line(&format!("{}{}", output.head, output.tail)))
        } else {
            None
        };

        // The output that a program sends to an interactor is not retained.
        let has_output = task.is_stdio() && !comparator.is_interactive();
        let difference = match case {
            Some(case) if is_wrong && has_output => {
                difference(&String::from_utf8_lossy(&case.expected), output)
            }
            _ => None,
        };

        let call = result.call.as_deref();
        let checker_message = match &result.assessment {
            Some(feedback) => feedback.message.clone(),
            None => String::new(),
        };

        Self {
            test: result.case + 1,
            name: String::new(),
            tier: case.map_or("", |case| case.tier.into()).to_owned(),
            verdict: result.verdict.to_string(),
            not_run: result.not_run,
            cpu_s: result.cpu_ms as f64 / 1_000.0,
            wall_s: result.wall_ms as f64 / 1_000.0,
            memory_bytes: result.memory_bytes,
            exit_code: result.exit_code,
            signal: result.signal,
            stderr: result.stderr_tail.clone(),
            checker_message,
            score: result.score(),
            arguments: call.map(|call| truncate_line(&call.arguments)),
            expected: call.and_then(FailedCall::known_expected).map(truncate_line),
            returned,
            uncopied: result.uncopied.as_deref().map(truncate_line),
            difference,
        }
    }
}

/// Finds the first line that differs when letter case, whitespace and the last digits of numbers are ignored. Falls
/// back to the first line that differs at all. If the output was truncated, only the complete lines at its start are
/// compared.
fn difference(expected: &str, output: &Clip) -> Option<OutputDifference> {
    let is_complete = output.left_out == 0;
    let kept = if is_complete {
        output.head.trim_end()
    } else {
        output.head.rsplit_once('\n').map_or("", |(whole, _)| whole)
    };

    let first = |is_same| first_difference(expected.trim_end(), kept, is_complete, is_same);
    first(is_alike).or_else(|| first(|a, b| a == b))
}

fn first_difference(
    expected: &str,
    output: &str,
    is_complete: bool,
    is_same: fn(&str, &str) -> bool,
) -> Option<OutputDifference> {
    let mut expected_lines = expected.lines();
    let mut output_lines = output.lines();

    for line in 1.. {
        match (expected_lines.next(), output_lines.next()) {
            (None, None) => break,
            // The rest of the output was truncated.
            (_, None) if !is_complete => break,
            (Some(a), Some(b)) if is_same(a, b) => {}
            (expected, output) => {
                return Some(OutputDifference {
                    line,
                    expected: expected.map(truncate_line),
                    output: output.map(truncate_line),
                });
            }
        }
    }
    None
}

fn is_alike(a: &str, b: &str) -> bool {
    let a_words = a.split_whitespace();
    let b_words = b.split_whitespace();
    if a_words.clone().count() != b_words.clone().count() {
        return false;
    }
    a_words.zip(b_words).all(|(a, b)| is_alike_word(a, b))
}

fn is_alike_word(a: &str, b: &str) -> bool {
    match (a.parse::<f64>(), b.parse::<f64>()) {
        (Ok(a), Ok(b)) if (a - b).abs() < SAME_WITHIN => true,
        (_, _) => a.eq_ignore_ascii_case(b),
    }
}

fn truncate_line(text: &str) -> String {
    match text.char_indices().nth(LINE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn differs(expected: &str, head: &str, left_out: u64) -> Option<(usize, Option<String>, Option<String>)> {
        let output = Clip {
            head: head.to_owned(),
            left_out,
            tail: String::new(),
        };
        difference(expected, &output).map(|found| (found.line, found.expected, found.output))
    }

    #[test]
    fn reported_difference_skips_formatting_changes() {
        let found =
            |line, a: Option<&str>, b: Option<&str>| Some((line, a.map(str::to_owned), b.map(str::to_owned)));
        assert_eq!(
            differs("YES\n1.0\n3\n", "yes\n1.000001\n4\n", 0),
            found(3, Some("3"), Some("4"))
        );
        assert_eq!(differs("a\nb", "a", 0), found(2, Some("b"), None));
        assert_eq!(differs("a", "a\nb\n", 0), found(2, None, Some("b")));
        // Only letter case differs, and the comparator is case-sensitive.
        assert_eq!(differs("A\n", "a\n", 0), found(1, Some("A"), Some("a")));
        // The output was truncated, so its last line might be incomplete.
        assert_eq!(differs("12\n34", "12\n3", 9), None);
        assert_eq!(differs("12\n34", "13\n3", 9), found(1, Some("12"), Some("13")));
        let long = "x".repeat(300);
        let truncate_line = format!("{}…", "x".repeat(LINE_CHARS_MAX));
        assert_eq!(differs(&long, "y", 0), found(1, Some(&truncate_line), Some("y")));
    }
}
