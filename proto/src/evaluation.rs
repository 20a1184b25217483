//! An evaluation worker's report on one program.

pub mod failed_case;
pub mod view;

use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr};

use crate::is_default;
use crate::package::scoring::Points;
use crate::text::last_chars;
use crate::verdict::Verdict;

/// The isolation level of a worker's sandbox.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
#[derive(Display, IntoStaticStr)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Isolation {
    /// Resource limits only.
    None,
    /// Some isolation layers are unavailable.
    Partial,
    /// All isolation layers except the cgroup. The combined memory of a program's processes is therefore not limited.
    FullNocg,
    /// Namespaces, system-call filter, file access rules and cgroup.
    Full,
}

/// The beginning and end of a text whose middle may have been omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clip {
    /// The beginning of the text, or all of it if nothing was omitted.
    pub head: String,
    /// The number of characters omitted between `head` and `tail`. Each invalid UTF-8 byte counts as one character.
    pub left_out: u64,
    /// The end of the text, or empty if nothing was omitted.
    pub tail: String,
}

impl Clip {
    /// Keeps only the beginning of the text, and at most `bytes_max` bytes of it.
    pub fn keep_beginning(&mut self, bytes_max: usize) {
        let end = self.head.floor_char_boundary(bytes_max);
        let dropped = self.head[end..].chars().count() + self.tail.chars().count();

        self.left_out += dropped as u64;
        self.head.truncate(end);
        self.head.shrink_to_fit();
        self.tail = String::new();
    }

    /// Clips the text further, to at most `chars` characters.
    #[must_use]
    pub fn within(self, chars: usize) -> Self {
        let chars_before = self.head.chars().count() + self.tail.chars().count();
        if chars_before <= chars {
            return self;
        }

        let end = if self.left_out == 0 {
            &self.head
        } else {
            &self.tail
        };
        let head: String = self.head.chars().take(chars.div_ceil(2)).collect();
        let tail = last_chars(end, chars / 2).to_owned();
        let chars_kept = head.chars().count() + tail.chars().count();

        Self {
            left_out: self.left_out + (chars_before - chars_kept) as u64,
            head,
            tail,
        }
    }
}

/// The result of one test case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaseResult {
    /// The zero-based index in the test set.
    pub case: u32,
    /// The verdict.
    pub verdict: Verdict,
    /// True if the case was skipped because enough other cases had timed out or failed.
    pub not_run: bool,
    /// The total CPU time of the program's processes, in milliseconds.
    pub cpu_ms: u64,
    /// Wall-clock time, in milliseconds.
    pub wall_ms: u64,
    /// Peak memory, in bytes.
    pub memory_bytes: u64,
    /// The exit status, or `None` if the process was killed by a signal.
    pub exit_code: Option<i32>,
    /// The signal that killed the process.
    pub signal: Option<i32>,
    /// The program's stdout. For a failed function test, this holds the function's return value instead.
    pub stdout: Clip,
    /// The last lines of standard error.
    pub stderr_tail: String,
    /// Feedback from a checker or interactor: why it rejected the output, or why an accepted output is suspect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assessment: Option<Box<CheckerFeedback>>,
    /// The last call to the program's function, if the test failed. Set only if the test and the program ran in
    /// separate processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call: Option<Box<FailedCall>>,
    /// A value that could not be copied exactly between the program and its separate test, if that may be why the test
    /// failed. It is a short, untrusted noun phrase, such as "an object of class `Money`".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncopied: Option<String>,
    /// Whether the test passed only by the problem's [statement rule](crate::work::StatementRule).
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unofficial: bool,
}

impl CaseResult {
    /// Returns the result of a test case that was not run.
    pub fn not_run(case: u32, verdict: Verdict) -> Self {
        Self {
            case,
            verdict,
            not_run: true,
            cpu_ms: 0,
            wall_ms: 0,
            memory_bytes: 0,
            exit_code: None,
            signal: None,
            stdout: Clip::default(),
            stderr_tail: String::new(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        }
    }

    /// Returns the score that a checker gave to the output.
    pub fn score(&self) -> Option<f64> {
        self.assessment.as_ref()?.points()
    }
}

/// The last function call in a failed test. Both fields hold untrusted Python source of limited length.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedCall {
    /// The arguments of the call.
    pub arguments: String,
    /// The value that the test expected, or empty if it is unknown.
    pub expected: String,
}

impl FailedCall {
    /// The expected value, if it is known.
    pub fn known_expected(&self) -> Option<&str> {
        if self.expected.is_empty() {
            None
        } else {
            Some(&self.expected)
        }
    }
}

/// Feedback from a checker or interactor about an output that it rejected or scored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckerFeedback {
    /// The tail of the checker's stderr.
    pub message: String,
    /// The partial score, as a decimal number on the checker's own scale.
    pub score: Option<String>,
    /// Whether the score is a share of the test's points, from 0 to 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_share: bool,
    /// Why the test may have passed wrongly. It stays in the worker, which counts it in the report's [`Audit`].
    #[serde(skip)]
    pub doubt: Option<CheckerDoubt>,
}

/// A reason to doubt that an accepted output was really checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
pub enum CheckerDoubt {
    /// The checker might accept any output.
    #[strum(to_string = "warning: the checker accepts an empty output too")]
    EmptyAccepted,
    /// The interactor wrote an output file that no checker read.
    #[strum(to_string = "warning: the interactor wrote `output.txt`, and no checker read it")]
    OutputUnchecked,
}

impl CheckerFeedback {
    /// Creates the feedback. Returns `None` if there is neither a message nor a score.
    pub fn new(message: String, score: Option<String>) -> Option<Box<Self>> {
        if message.is_empty() && score.is_none() {
            return None;
        }

        Some(Box::new(Self {
            message,
            score,
            is_share: false,
            doubt: None,
        }))
    }

    /// Creates the feedback on an output that has earned a score.
    pub fn scored(message: String, score: f64, is_share: bool) -> Box<Self> {
        // Without an exponent, a very small or large number would take hundreds of digits.
        let score = Some(format!("{score:?}"));
        Box::new(Self {
            message,
            score,
            is_share,
            doubt: None,
        })
    }

    /// The partial score as a number.
    pub fn points(&self) -> Option<f64> {
        let points: f64 = self.score.as_ref()?.parse().ok()?;
        points.is_finite().then_some(points)
    }
}

/// The results of the judge's self-checks. The judge reruns some cases in fresh interpreters to verify that the fast
/// start mode (forking a running interpreter) gives the same results. It also looks for checkers that may accept wrong
/// output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Audit {
    /// The number of cases that were rerun.
    pub audited: u32,
    /// The number of cases whose rerun gave a different result. The difference is attributed to the fast start mode,
    /// and the rerun's result is used.
    pub mismatched: u32,
    /// The number of programs that passed a case whose checker also accepts empty output.
    #[serde(skip_serializing_if = "is_default")]
    pub empty_accepted: u32,
    /// The number of programs that passed a case even though no checker read the interactor's output file.
    #[serde(skip_serializing_if = "is_default")]
    pub output_unchecked: u32,
}

impl Audit {
    /// The sum of two audits.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            audited: self.audited.saturating_add(other.audited),
            mismatched: self.mismatched.saturating_add(other.mismatched),
            empty_accepted: self.empty_accepted.saturating_add(other.empty_accepted),
            output_unchecked: self.output_unchecked.saturating_add(other.output_unchecked),
        }
    }
}

/// The result of one program on one test set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvaluationReport {
    /// One result per case, in the order of the test set.
    pub cases: Vec<CaseResult>,
    /// The isolation level of the sandbox that the program ran in.
    pub isolation: Isolation,
    /// The sandbox layers that the host did not provide, such as `control_group`. Reports of early releases list none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_layers: Vec<String>,
    /// What a correct program cannot use in this sandbox, as noun phrases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unsupported: Vec<String>,
    /// Name and full version of the interpreter, such as `CPython 3.11.7`.
    pub interpreter: String,
    /// How long the evaluation occupied a slot, in milliseconds.
    pub busy_ms: u64,
    /// The results of rerunning cases in fresh interpreters to verify the fast start mode.
    pub audit: Audit,
    /// Whether the report was reused from an earlier evaluation of an identical program.
    pub reused: bool,
    /// The program's points, if the problem has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points: Option<Points>,
}

impl EvaluationReport {
    /// Returns the program's verdict. It is [`Verdict::InternalError`] if there is no test, since nothing is known then.
    pub fn verdict(&self) -> Verdict {
        match self.deciding_failure() {
            Some(failure) => failure.verdict,
            None if self.cases.is_empty() => Verdict::InternalError,
            None => Verdict::Accepted,
        }
    }

    /// Returns the test that decides the program's verdict, unless the program has passed. An infrastructure error takes
    /// precedence over the first failure, because the sandbox may have caused that failure too.
    pub fn deciding_failure(&self) -> Option<&CaseResult> {
        if let Some(unjudged) = self.unjudged() {
            return Some(unjudged);
        }
        if self.points.is_some_and(Points::are_full) {
            return None;
        }

        self.cases.iter().find(|case| case.verdict != Verdict::Accepted)
    }

    /// Whether the program has passed, and would also have passed without the problem's statement rule.
    pub fn passes_officially(&self) -> bool {
        self.verdict() == Verdict::Accepted && !self.cases.iter().any(|case| case.is_unofficial)
    }

    /// Whether a checker's score was counted as a wrong answer, because the problem has no points.
    pub fn has_unused_score(&self) -> bool {
        self.points.is_none() && self.cases.iter().any(|case| case.score() > Some(0.0))
    }

    /// Returns the first test that an infrastructure error left without a verdict.
    pub fn unjudged(&self) -> Option<&CaseResult> {
        self.cases
            .iter()
            .find(|case| case.verdict == Verdict::InternalError)
    }

    /// Whether a test may have failed only because a value could not be copied. See [`CaseResult::uncopied`].
    pub fn has_uncopied(&self) -> bool {
        self.cases.iter().any(|case| case.uncopied.is_some())
    }

    /// Returns the number of cases that passed. With full marks, that includes any failed case that does not count.
    pub fn passed(&self) -> u32 {
        let is_pass = self.deciding_failure().is_none();
        let passed = self
            .cases
            .iter()
            .filter(|case| is_pass || case.verdict == Verdict::Accepted);
        passed.count() as u32
    }

    /// Returns the number of cases that were skipped, and that the program might have passed.
    pub fn skipped(&self) -> u32 {
        let not_run = self.cases.iter().filter(|case| case.not_run);
        count_skipped(self.verdict().into(), not_run)
    }
}

/// Counts those of the tests `not_run` that a program with this verdict might have passed. If there are any, its share of
/// passed tests is only a lower bound. A pass counts for every test, and so does a compile error.
pub fn count_skipped(verdict: &str, not_run: impl Iterator) -> u32 {
    let for_every_test = [Verdict::Accepted, Verdict::CompileError].map(<&str>::from);
    if for_every_test.contains(&verdict) {
        return 0;
    }
    not_run.count() as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict::{Accepted, InternalError, TimeLimit, WrongAnswer};

    fn decided(verdicts: &[Verdict]) -> (Verdict, Option<u32>) {
        let result = |(case, verdict): (u32, &Verdict)| CaseResult {
            case,
            verdict: *verdict,
            not_run: false,
            cpu_ms: 0,
            wall_ms: 0,
            memory_bytes: 0,
            exit_code: None,
            signal: None,
            stdout: Clip::default(),
            stderr_tail: String::new(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        };
        let report = EvaluationReport {
            cases: (0..).zip(verdicts).map(result).collect(),
            missing_layers: Vec::new(),
            unsupported: Vec::new(),
            points: None,
            isolation: Isolation::Full,
            interpreter: String::new(),
            busy_ms: 0,
            audit: Audit::default(),
            reused: false,
        };
        (
            report.verdict(),
            report.deciding_failure().map(|failure| failure.case),
        )
    }

    #[test]
    fn tests_after_a_compile_error_could_not_have_passed() {
        assert_eq!(count_skipped("TLE", 0..3), 3);
        assert_eq!(count_skipped("CE", 0..3), 0);
    }

    #[test]
    fn first_failure_decides_unless_a_test_is_unjudged() {
        assert_eq!(decided(&[Accepted, Accepted]), (Accepted, None));
        assert_eq!(
            decided(&[Accepted, WrongAnswer, TimeLimit]),
            (WrongAnswer, Some(1))
        );
        assert_eq!(
            decided(&[WrongAnswer, InternalError, InternalError]),
            (InternalError, Some(1))
        );
        assert_eq!(decided(&[]), (InternalError, None));
    }
}
