//! Describes a failed test case in the report of a round. Built-in methods put this text into their prompts, so a change
//! to it makes stored sessions unusable.

use super::{CaseResult, Clip};
use crate::text::{first_chars, last_chars};
use crate::verdict::Verdict;

/// The placeholder for the expected value when a test case is code and so has no expected value.
const NO_ERROR: &str = "(no error)";

/// Maximum length of a field in characters, including the note about omitted characters.
const FIELD_CHARS_MAX: usize = 1_000;
/// Number of characters kept from the start of a truncated field.
const HEAD_CHARS: usize = 480;
/// Number of characters kept from the end of a truncated field.
const TAIL_CHARS: usize = 440;
/// Maximum number of trailing stderr lines shown.
const STDERR_LINES_MAX: usize = 10;

/// A test case that a program has failed.
#[derive(Clone, Copy, Debug)]
pub struct FailedCase<'a> {
    /// The case's number in the report, starting at 1.
    pub number: usize,
    /// The standard input, or the code of a function's test.
    pub input: &'a str,
    /// The expected output or value, if the case has one.
    pub expected: Option<&'a str>,
    /// A text that follows the verdict.
    pub label: &'a str,
    /// What the program did.
    pub result: &'a CaseResult,
}

impl FailedCase<'_> {
    /// Returns the lines about this case, without a final line break. Long values lose their middle.
    pub fn describe(&self) -> String {
        let Self {
            number,
            label,
            result,
            ..
        } = self;

        let input = field(&untruncated(self.input));
        let expected = match self.expected {
            Some(expected) => field(&untruncated(expected)),
            None => NO_ERROR.to_owned(),
        };
        let actual = field(&result.stdout);
        let error = match error(result) {
            Some(error) => format!("\n  Error: {error}"),
            None => String::new(),
        };

        format!(
            "Test Case {number} Failed:\n  Status: {}{label}\n  Input:\n{input}\n  Expected:\n{expected}\n  \
             Actual Output:\n{actual}{error}",
            result.verdict
        )
    }
}

/// Returns the last lines of stderr. If stderr is empty, describes how the program ended, unless the verdict already
/// makes that clear.
fn error(result: &CaseResult) -> Option<String> {
    let stderr = result.stderr_tail.trim_end();
    if !stderr.is_empty() {
        let lines: Vec<&str> = stderr.lines().collect();
        let last = lines[lines.len().saturating_sub(STDERR_LINES_MAX)..].join("\n");
        return Some(field(&untruncated(&last)));
    }

    if result.verdict != Verdict::RuntimeError {
        return None;
    }
    match (result.signal, result.exit_code) {
        (Some(signal), _) => Some(format!("ended by signal {signal}")),
        // In a function task, the program must not exit before the end of the case.
        (None, Some(0)) => Some("the program ended before the test did, with exit status 0".to_owned()),
        (None, Some(code)) => Some(format!("exit status {code}")),
        (None, None) => None,
    }
}

fn untruncated(text: &str) -> Clip {
    Clip {
        head: text.to_owned(),
        left_out: 0,
        tail: String::new(),
    }
}

/// Formats a value without its final newline, truncating the middle to fit in [`FIELD_CHARS_MAX`] characters.
fn field(value: &Clip) -> String {
    if value.left_out == 0 {
        let text = format!("{}{}", value.head, value.tail);
        let text = text.trim_suffix('\n');
        let chars = text.chars().count();
        return match chars {
            0 => "(empty)".to_owned(),
            1..=FIELD_CHARS_MAX => text.to_owned(),
            _ => shortened(text, text, (chars - HEAD_CHARS - TAIL_CHARS) as u64),
        };
    }

    let tail = value.tail.trim_suffix('\n');
    let excess = |text: &str, kept: usize| text.chars().count().saturating_sub(kept) as u64;
    let left_out = value
        .left_out
        .saturating_add(excess(&value.head, HEAD_CHARS))
        .saturating_add(excess(tail, TAIL_CHARS));
    shortened(&value.head, tail, left_out)
}

fn shortened(head: &str, tail: &str, left_out: u64) -> String {
    with_gap(
        first_chars(head, HEAD_CHARS),
        left_out,
        last_chars(tail, TAIL_CHARS),
    )
}

/// Joins the two ends of a text with a line that counts the characters between them.
pub fn with_gap(head: &str, left_out: u64, tail: &str) -> String {
    format!("{head}\n({left_out} characters left out)\n{tail}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_fields_keep_head_and_tail() {
        let long = format!("{}{}", "a".repeat(700), "é".repeat(700));
        let expected = format!(
            "{}\n(480 characters left out)\n{}",
            "a".repeat(480),
            "é".repeat(440)
        );
        assert_eq!(field(&untruncated(&long)), expected);
        let clip = Clip {
            head: "a".repeat(600),
            left_out: u64::MAX - 1_000,
            tail: "b".repeat(20),
        };
        let shown = field(&clip);
        assert!(
            shown.contains("(18446744073709550735 characters left out)"),
            "{shown}"
        );
        assert!(shown.chars().count() <= FIELD_CHARS_MAX);
        assert_eq!(field(&untruncated(&"x".repeat(1_000))), "x".repeat(1_000));
    }

    #[test]
    fn error_shows_exit_status_or_stderr_tail() {
        let mut crash = CaseResult {
            exit_code: Some(1),
            ..CaseResult::not_run(0, Verdict::RuntimeError)
        };
        assert_eq!(error(&crash), Some("exit status 1".to_owned()));
        crash.signal = Some(11);
        assert_eq!(error(&crash), Some("ended by signal 11".to_owned()));
        crash.stderr_tail = (0..30).map(|n| format!("{n}\n")).collect();
        assert_eq!(
            error(&crash),
            Some("20\n21\n22\n23\n24\n25\n26\n27\n28\n29".to_owned())
        );
    }
}
