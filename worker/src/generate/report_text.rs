//! Formats the report that tells the coder the results of a round's tests. The same text is written to
//! `report_iteration.txt`.
//!
//! Cases with an infrastructure error are never shown.

use roundhouse_answers::assertion::expected_value;
use roundhouse_proto::evaluation::failed_case::{FailedCase, with_gap};
use roundhouse_proto::text::{first_chars, last_chars};
use roundhouse_proto::{Case, CaseResult, Clip, TaskType, Tier, Verdict, task};

use crate::generate::review::{ParsedReview, ReviewVerdict};

/// The beginning of every test report. The method prescribes these words, whatever the verdict is.
pub const PREFIX: &str = "The compilation output of the preceding code is: ";
const PASSED: &str = "Code Test Passed.";
/// The prefix of a report that is based on the tester's review rather than on tests.
const REVIEWED: &str = "No test ran: the tester read the program and says ";
/// The label for a case whose expected output was written by the tester.
const OPINION: &str = "\n  Expected by: the tester, whose opinion this is";

/// Maximum number of failing cases shown.
const FAILURES_MAX: usize = 5;
/// Maximum length of a report, in characters.
const REPORT_CHARS_MAX: usize = 8_000;
/// Maximum length of a tester's findings, in characters.
const FINDINGS_CHARS_MAX: usize = 7_800;
/// Number of characters kept from the start of truncated findings.
const FINDINGS_HEAD_CHARS: usize = 3_900;

/// The outcome of a round's tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundReport {
    /// Whether every judged case passed.
    pub passed: bool,
    /// Whether at least one case failed and every failing case was written by the tester.
    pub is_disputable: bool,
    /// The report for the coder.
    pub text: String,
}

/// Whether the report marks the cases that the tester wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CaseLabels {
    /// Cases are not labelled, because they all have the same author.
    None,
    /// Failing cases that the tester wrote are labelled as the tester's opinion.
    Opinions,
}

/// Builds the report on a round's tests. `results` must be in the same order as `cases`. Returns `None` if no case was
/// judged, which is an infrastructure error.
///
/// Unless the program reads stdin, each case is code that calls a function. When an assertion fails, the value of its
/// left-hand side is reported as the actual output.
pub fn on_tests(
    cases: &[Case],
    results: &[CaseResult],
    labels: CaseLabels,
    task_type: &TaskType,
) -> Option<RoundReport> {
    let is_judged = |result: &CaseResult| result.verdict != Verdict::InternalError;
    if !results.iter().any(is_judged) {
        return None;
    }

    let failing: Vec<JudgedCase<'_>> = (1..)
        .zip(cases.iter().zip(results))
        .map(|(number, (case, result))| JudgedCase { number, case, result })
        .filter(|judged| !matches!(judged.result.verdict, Verdict::Accepted | Verdict::InternalError))
        .collect();
    if failing.is_empty() {
        return Some(RoundReport {
            passed: true,
            is_disputable: false,
            text: format!("{PREFIX}{PASSED}"),
        });
    }

    Some(RoundReport {
        passed: false,
        is_disputable: failing.iter().all(|judged| judged.case.tier == Tier::Generated),
        text: describe_failures(&failing, labels, task_type),
    })
}

/// Builds the report for a round in which the tester reviewed the program and no tests ran.
pub fn on_review(review: &ParsedReview) -> String {
    let verdict = match review.opinion {
        Some(ReviewVerdict::Pass) => "PASS",
        Some(ReviewVerdict::Fail) => "FAIL",
        None => "neither PASS nor FAIL, which counts as FAIL",
    };
    let text = format!("{REVIEWED}{verdict}");
    if review.findings.is_empty() {
        return text;
    }

    let chars = review.findings.chars().count();
    let findings = if chars <= FINDINGS_CHARS_MAX {
        review.findings.clone()
    } else {
        let head = first_chars(&review.findings, FINDINGS_HEAD_CHARS);
        let tail = last_chars(&review.findings, FINDINGS_CHARS_MAX - FINDINGS_HEAD_CHARS);
        with_gap(head, (chars - FINDINGS_CHARS_MAX) as u64, tail)
    };
    format!("{text}\n\n{findings}")
}

/// A case with its result.
#[derive(Clone, Copy)]
struct JudgedCase<'a> {
    /// The case's number in the report, starting at 1.
    number: usize,
    case: &'a Case,
    result: &'a CaseResult,
}

/// Describes as many failing cases as fit in a report.
fn describe_failures(failing: &[JudgedCase<'_>], labels: CaseLabels, task_type: &TaskType) -> String {
    let mut text = PREFIX.to_owned();
    let mut chars = text.chars().count();
    let mut shown = 0;
    let mut compile_error_is_shown = false;

    for &failure in failing {
        let is_compile_error = failure.result.verdict == Verdict::CompileError;
        let is_repeated = failure.result.not_run || (compile_error_is_shown && is_compile_error);
        if shown == FAILURES_MAX || (shown > 0 && is_repeated) {
            continue;
        }

        let block = describe_failure(failure, labels, task_type);
        let separator = if shown == 0 { "" } else { "\n\n" };
        let added = separator.len() + block.chars().count();
        if chars + added > REPORT_CHARS_MAX {
            continue;
        }

        text.push_str(separator);
        text.push_str(&block);
        chars += added;
        shown += 1;
        compile_error_is_shown |= is_compile_error;
    }

    text
}

fn describe_failure(failure: JudgedCase<'_>, labels: CaseLabels, task_type: &TaskType) -> String {
    let JudgedCase { number, case, result } = failure;
    let input = String::from_utf8_lossy(&case.input);
    let (input, expected) = if task_type.is_stdio() {
        let expected = String::from_utf8_lossy(&case.expected).into_owned();
        (&*input, Some(expected))
    } else {
        (task::code_of(&input), expected_value(&input))
    };

    let label = match labels {
        CaseLabels::Opinions if case.tier == Tier::Generated => OPINION,
        CaseLabels::Opinions | CaseLabels::None => "",
    };

    let failed = FailedCase {
        number,
        input,
        expected: expected.as_deref(),
        label,
        result,
    };
    failed.describe()
}

/// Formats an output with `...` in place of its omitted middle, as the replies of the HTTP routes show it.
pub(crate) fn with_ellipsis(clip: &Clip) -> String {
    match clip.left_out {
        0 => clip.head.clone(),
        _ => format!("{}...{}", clip.head, clip.tail),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn case(input: &str, expected: &str) -> Case {
        Case {
            tier: Tier::Generated,
            input: Bytes::copy_from_slice(input.as_bytes()),
            expected: Bytes::copy_from_slice(expected.as_bytes()),
        }
    }

    fn result(verdict: Verdict, stdout: &str, stderr: &str) -> CaseResult {
        CaseResult {
            case: 0,
            verdict,
            not_run: false,
            cpu_ms: 1,
            wall_ms: 1,
            memory_bytes: 1,
            exit_code: (verdict != Verdict::TimeLimit).then_some(i32::from(verdict == Verdict::RuntimeError)),
            signal: None,
            stdout: Clip {
                head: stdout.to_owned(),
                ..Clip::default()
            },
            stderr_tail: stderr.to_owned(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        }
    }

    fn report(cases: &[Case], results: &[CaseResult]) -> String {
        let report =
            on_tests(cases, results, CaseLabels::None, &TaskType::Stdio).expect("something was judged");
        assert!(!report.passed);
        report.text
    }

    #[test]
    fn passing_round_gets_a_one_line_report() {
        let results = vec![
            result(Verdict::Accepted, "6\n", ""),
            result(Verdict::InternalError, "", "sandbox lost"),
        ];
        assert_eq!(
            on_tests(
                &[case("5\n", "6\n"), case("6\n", "7\n")],
                &results,
                CaseLabels::None,
                &TaskType::Stdio
            ),
            Some(RoundReport {
                passed: true,
                is_disputable: false,
                text: "The compilation output of the preceding code is: Code Test Passed.".to_owned()
            })
        );
    }

    #[test]
    fn failing_cases_are_reported_in_blocks() {
        let cases = [
            case("1\n", "2\n"),
            case("5\n6\n", "7\n"),
            case("8\n", "9\n"),
            case("0\n", "0\n"),
        ];
        let results = vec![
            result(Verdict::Accepted, "2\n", ""),
            result(Verdict::WrongAnswer, " 8\n9\n", ""),
            result(Verdict::InternalError, "", "sandbox lost"),
            result(
                Verdict::RuntimeError,
                "",
                "Traceback:\nZeroDivisionError: division by zero\n",
            ),
        ];
        assert_eq!(
            report(&cases, &results),
            "The compilation output of the preceding code is: Test Case 2 Failed:\n  Status: WA\n  Input:\n5\n6\n  \
             Expected:\n7\n  Actual Output:\n 8\n9\n\nTest Case 4 Failed:\n  Status: RE\n  Input:\n0\n  \
             Expected:\n0\n  Actual Output:\n(empty)\n  Error: Traceback:\nZeroDivisionError: division by zero"
        );
    }

    #[test]
    fn report_shows_values_or_error_for_failed_assertions() {
        let code = |code: &str| case(code, "");
        let cases = [
            code("assert candidate(2) == [3, 4], 'one'\n"),
            code("import math\nassert math.isclose(candidate(2), 3)\n"),
            code("assert candidate(0) == 1\n"),
        ];
        let trace =
            "Traceback (most recent call last):\n  File \"case\", line 1, in <module>\nAssertionError\n";
        let mut silent = result(Verdict::RuntimeError, "", "");
        silent.exit_code = Some(0);
        let results = [
            result(Verdict::WrongAnswer, "[3]", ""),
            result(Verdict::WrongAnswer, "", trace),
            silent,
        ];
        let report = on_tests(&cases, &results, CaseLabels::None, &TaskType::function("f"))
            .expect("something was judged");
        assert_eq!(
            report.text,
            "The compilation output of the preceding code is: Test Case 1 Failed:\n  Status: WA\n  Input:\n\
             assert candidate(2) == [3, 4], 'one'\n  Expected:\n[3, 4]\n  Actual Output:\n[3]\n\n\
             Test Case 2 Failed:\n  Status: WA\n  Input:\nimport math\nassert math.isclose(candidate(2), 3)\n  \
             Expected:\n(no error)\n  Actual Output:\n(empty)\n  Error: Traceback (most recent call last):\n  \
             File \"case\", line 1, in <module>\nAssertionError\n\n\
             Test Case 3 Failed:\n  Status: RE\n  Input:\nassert candidate(0) == 1\n  Expected:\n1\n  \
             Actual Output:\n(empty)\n  Error: the program ended before the test did, with exit status 0"
        );
    }

    #[test]
    fn report_needs_at_least_one_judged_case() {
        let results = vec![result(Verdict::InternalError, "", "")];
        assert_eq!(
            on_tests(&[case("1", "1")], &results, CaseLabels::None, &TaskType::Stdio),
            None
        );
        assert_eq!(on_tests(&[], &[], CaseLabels::None, &TaskType::Stdio), None);
    }

    #[test]
    fn report_limits_its_length_and_case_count() {
        let cases = vec![case(&"1".repeat(3_000), &"2".repeat(3_000)); 9];
        let long = report(
            &cases,
            &vec![result(Verdict::WrongAnswer, &"3".repeat(3_000), &"4".repeat(3_000)); 9],
        );
        assert_eq!(long.matches("Failed:").count(), 2, "more would not fit");
        assert!(long.chars().count() <= REPORT_CHARS_MAX);
        let short = report(
            &vec![case("1", "2"); 9],
            &vec![result(Verdict::WrongAnswer, "3", ""); 9],
        );
        assert_eq!(short.matches("Failed:").count(), 5);
    }

    #[test]
    fn report_omits_skipped_cases_and_repeated_compile_errors() {
        let cases = vec![case("1", "2"); 3];
        let text = report(
            &cases,
            &vec![result(Verdict::CompileError, "", "SyntaxError: invalid syntax"); 3],
        );
        assert_eq!(text.matches("Failed:").count(), 1);
        let mut results = vec![result(Verdict::TimeLimit, "", ""); 3];
        results[1].not_run = true;
        results[2].not_run = true;
        assert!(
            report(&cases, &results)
                .ends_with("Status: TLE\n  Input:\n1\n  Expected:\n2\n  Actual Output:\n(empty)")
        );
    }

    #[test]
    fn cases_written_by_tester_are_labelled_disputable() {
        let public = Case {
            tier: Tier::Public,
            ..case("1", "2")
        };
        let cases = [public, case("5", "7")];
        let (right, wrong) = (
            result(Verdict::Accepted, "2", ""),
            result(Verdict::WrongAnswer, "6", ""),
        );
        let failing = |mark: &str| {
            format!(
                "{PREFIX}Test Case 2 Failed:\n  Status: WA{mark}\n  Input:\n5\n  Expected:\n7\n  Actual Output:\n6"
            )
        };
        for (labels, mark) in [(CaseLabels::None, ""), (CaseLabels::Opinions, OPINION)] {
            let report = RoundReport {
                passed: false,
                is_disputable: true,
                text: failing(mark),
            };
            assert_eq!(
                on_tests(&cases, &[right.clone(), wrong.clone()], labels, &TaskType::Stdio),
                Some(report)
            );
        }
        let report = on_tests(
            &cases,
            &[wrong.clone(), wrong],
            CaseLabels::Opinions,
            &TaskType::Stdio,
        )
        .expect("it was judged");
        assert!(!report.is_disputable, "a public example fails too");
        assert_eq!(report.text.matches(OPINION).count(), 1);
    }

    #[test]
    fn review_report_has_verdict_and_truncated_findings() {
        let report = |opinion, findings: &str| {
            on_review(&ParsedReview {
                opinion,
                findings: findings.to_owned(),
            })
        };
        assert_eq!(
            report(Some(ReviewVerdict::Fail), "On 0 it prints 0."),
            "No test ran: the tester read the program and says FAIL\n\nOn 0 it prints 0."
        );
        assert_eq!(
            report(Some(ReviewVerdict::Pass), ""),
            "No test ran: the tester read the program and says PASS"
        );
        assert_eq!(
            report(None, ""),
            "No test ran: the tester read the program and says neither PASS nor FAIL, which counts as FAIL"
        );
        let long = report(None, &"ä".repeat(100_000));
        assert!(long.contains("\n(92200 characters left out)\n"), "{long}");
        assert!(long.chars().count() <= REPORT_CHARS_MAX);
    }
}
