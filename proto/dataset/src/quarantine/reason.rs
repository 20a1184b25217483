//! Suggests why accepted programs fail, based on the problem statement and the programs' output.
//!
//! The suggestion is informational. Only the verdicts decide whether a problem is quarantined.

use std::collections::{BTreeMap, BTreeSet};

use QuarantineReason::{Environment, Interactive, Limit, SeveralRightAnswers, Unknown, WrongData};
use roundhouse_proto::{CaseResult, Clip, QuarantineReason, TestSet, Verdict};

use roundhouse_text::quote::plain;

/// The maximum length, in characters, of a program's error message quoted in an explanation.
const MESSAGE_CHARS_MAX: usize = 160;
/// The signal that kills a program on stack overflow.
const SIGSEGV: i32 = 11;

/// Phrases in a statement that suggest an interactive problem. In this list and those below, `|` separates the phrases.
const INTERACTIVE: &str = "interactive problem|interactive task|problem is interactive|task is interactive|\
    flush the output|flush output|flush your output|fflush|stdout.flush";

/// Sentences that explicitly declare a problem to be interactive. A match is conclusive by itself, so this list is
/// stricter than `INTERACTIVE`.
const DECLARED_INTERACTIVE: &str = "this is an interactive problem|this is an interactive task|this is interactive problem|\
    this problem is interactive|this task is interactive|the problem is interactive";

/// Phrases in a statement that leave the choice of the output to the program.
const FREE_CHOICE: &str = "print any|output any|find any|report any|return any|display any|any of them|\
    any one of them|any such|any valid|any correct|any suitable|any appropriate|any optimal|any possible answer|\
    any possible solution|any answer|any solution|any order|arbitrary order|print an arbitrary|\
    output an arbitrary";

/// Words that show that a sentence is about the output.
const OUTPUT_VERBS: &str = "print|output|find|report|return|display";

/// Other phrases that suggest that more than one output is correct. Many of their sentences go on to break the tie.
const SEVERAL: &str = "print one of|output one of|if there are multiple|if there are several|\
    if there are many|if there is more than one|multiple answers|multiple solutions|multiple optimal|\
    multiple possible|multiple correct|multiple ways|several answers|several solutions|several optimal|\
    several possible|several correct|several suitable|several ways|many answers|many solutions|many possible|\
    more than one answer|more than one solution|more than one possible|more than one correct|\
    more than one way|not unique";

/// Words that mean "no solution exists" at the start of an output.
const NO_ANSWER: [&str; 4] = ["no", "impossible", "-1", "none"];

/// Error messages of programs that cannot parse their input.
const MISREAD: &str = "values to unpack|invalid literal for int()|could not convert string to float|EOFError|\
    StopIteration|InputMismatchException|NumberFormatException";

/// Error messages caused by the environment, each with an explanation.
const ENVIRONMENT: [(&str, &str); 7] = [
    (
        "RecursionError|StackOverflowError",
        "it recurses deeper than the interpreter allows",
    ),
    (
        "ModuleNotFoundError|ImportError",
        "it needs a module that is not installed, or that the sandbox hides",
    ),
    (
        "int_max_str_digits|for integer string conversion",
        "it converts integers with more digits than the interpreter allows",
    ),
    (
        "FileNotFoundError|FileNotFoundException",
        "it reads or writes a file that does not exist",
    ),
    ("PermissionError", "it has no permission to open a file"),
    (
        "UnsupportedOperation|not seekable|Illegal seek|cannot mmap",
        "it expects its input to be another kind of file",
    ),
    (
        "AttributeError: module '",
        "it uses a feature that this version of the interpreter does not have",
    ),
];

/// Code fragments that show that a program only works if stdin has a known length.
const STDIN_AS_FILE: &str = "fstat(0).st_size|/dev/stdin|mmap.mmap(0|getsize(0)";

/// An accepted program that fails.
#[derive(Clone, Copy, Debug)]
pub struct FailingProgram<'a> {
    /// The program's source code.
    pub source: &'a str,
    /// The result of the first failed case.
    pub case: &'a CaseResult,
    /// The expected output of the first failed case.
    pub expected: &'a [u8],
}

/// Why programs fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureReason {
    /// The category of the failure.
    pub kind: QuarantineReason,
    /// A one-sentence explanation.
    pub text: String,
}

impl FailureReason {
    fn new(kind: QuarantineReason, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { kind, text }
    }
}

/// Returns the most frequent reason why a problem's accepted programs fail.
pub fn reason_of(statement: &str, tests: &TestSet, failing: &[FailingProgram<'_>]) -> FailureReason {
    let statement = normalized(statement);
    if let Some(phrase) = find(INTERACTIVE, &statement) {
        let text =
            format!("The problem is interactive (`{phrase}`), and there is no program to interact with.");
        return FailureReason::new(Interactive, text);
    }

    let findings = ProblemFindings {
        several: find(FREE_CHOICE, &statement).or_else(|| find(SEVERAL, &statement)),
        contradiction: contradiction(tests),
        others_agree: agree_on_another_output(failing),
    };

    let mut by_kind: BTreeMap<QuarantineReason, Vec<FailureReason>> = BTreeMap::new();
    for program in failing {
        let reason = findings.explain(program);
        by_kind.entry(reason.kind).or_default().push(reason);
    }

    // The most specific reasons sort first and must win ties. `max_by_key` returns the last maximum, so iterate in
    // reverse.
    match by_kind.values().rev().max_by_key(|reasons| reasons.len()) {
        Some(most_frequent) => most_frequent[0].clone(),
        None => FailureReason::new(Unknown, "No program fails."),
    }
}

/// Whether a statement explicitly says that the problem is interactive.
pub fn is_interactive(statement: &str) -> bool {
    statement.contains("nteractive") && find(DECLARED_INTERACTIVE, &normalized(statement)).is_some()
}

/// Returns the first sentence of a statement that leaves the choice of the output to the program.
pub fn free_choice_in(statement: &str) -> Option<&str> {
    let mut sentences = statement.lines().flat_map(|line| line.split_inclusive(". "));
    let found = sentences.find(|sentence| {
        // Only whole words count, so that `print anything` and `many such` do not.
        let letters = sentence.replace(|c: char| !c.is_alphabetic(), " ");
        let words = format!(" {} ", normalized(&letters));
        let mut phrases = FREE_CHOICE.split('|');

        phrases.any(|phrase| words.contains(&format!(" {phrase} "))) && find(OUTPUT_VERBS, &words).is_some()
    });
    found.map(str::trim)
}

/// Returns the first of the `|`-separated `phrases` that occurs in `text`.
fn find(phrases: &'static str, text: &str) -> Option<&'static str> {
    phrases.split('|').find(|phrase| text.contains(phrase))
}

/// Finds the first two cases that have the same input but different expected outputs.
fn contradiction(tests: &TestSet) -> Option<FailureReason> {
    let mut first_by_input = BTreeMap::new();
    for (index, case) in tests.cases.iter().enumerate() {
        let first = *first_by_input.entry(&case.input).or_insert(index);
        if first == index {
            continue;
        }

        let first_output = String::from_utf8_lossy(&tests.cases[first].expected);
        let output = String::from_utf8_lossy(&case.expected);
        if normalized(&first_output) == normalized(&output) {
            continue;
        }

        let (kind, difference) = if has_same_form(&first_output, &output) {
            (SeveralRightAnswers, "outputs with different values")
        } else {
            (WrongData, "different outputs")
        };
        let text = format!("Cases {first} and {index} have the same input, but {difference}.");
        return Some(FailureReason::new(kind, text));
    }
    None
}

/// Observations about a problem that apply to all of its programs.
struct ProblemFindings {
    /// The phrase in the statement that suggests that several answers are correct.
    several: Option<&'static str>,
    contradiction: Option<FailureReason>,
    /// Whether several programs wrote the same unexpected output.
    others_agree: bool,
}

impl ProblemFindings {
    fn explain(&self, program: &FailingProgram<'_>) -> FailureReason {
        match program.case.verdict {
            Verdict::WrongAnswer => self.explain_wrong_answer(program),
            Verdict::RuntimeError => explain_runtime_error(program),
            Verdict::CompileError => FailureReason::new(
                Environment,
                "The program does not compile with this version of the compiler or interpreter.",
            ),
            Verdict::TimeLimit => FailureReason::new(Limit, "The program exceeds the time limit."),
            Verdict::MemoryLimit => FailureReason::new(Limit, "The program exceeds the memory limit."),
            Verdict::OutputLimit => FailureReason::new(Limit, "The program exceeds the output limit."),
            Verdict::Accepted | Verdict::InternalError => {
                FailureReason::new(Unknown, "The program was not judged.")
            }
        }
    }

    fn explain_wrong_answer(&self, program: &FailingProgram<'_>) -> FailureReason {
        // A test that is code has no expected output to compare.
        if program.expected.is_empty()
            && (program.case.call.is_some() || !program.case.stderr_tail.is_empty())
        {
            return FailureReason::new(Unknown, "A check of the test fails.");
        }

        let output = complete_output(&program.case.stdout);
        let expected = String::from_utf8_lossy(program.expected);
        let agrees_on_solvability = output
            .as_ref()
            .is_none_or(|output| has_answer(output) == has_answer(&expected));
        if agrees_on_solvability && let Some(phrase) = self.several {
            let text = format!(
                "The statement accepts several answers (`{phrase}`), and the output differs from the \
                 expected one."
            );
            return FailureReason::new(SeveralRightAnswers, text);
        }

        let Some(output) = output else {
            let text = "The output differs from the expected one, and is too long for a closer comparison.";
            return FailureReason::new(Unknown, text);
        };
        if let Some(contradiction) = &self.contradiction {
            return contradiction.clone();
        }

        if has_same_lines(&output, &expected) {
            let text = "The output has the expected lines in another order, which `--comparator unordered-lines` accepts.";
            FailureReason::new(SeveralRightAnswers, text)
        } else if self.others_agree {
            let text = "Accepted programs agree with each other on an output that is not the expected one.";
            FailureReason::new(WrongData, text)
        } else if agrees_on_solvability && has_same_form(&output, &expected) {
            let text =
                "The output has the expected form, with as many values on each line, but different values.";
            FailureReason::new(SeveralRightAnswers, text)
        } else {
            let text = "The output differs from the expected one for an unknown reason.";
            FailureReason::new(Unknown, text)
        }
    }
}

fn explain_runtime_error(program: &FailingProgram<'_>) -> FailureReason {
    let FailingProgram { source, case, .. } = program;
    let stderr = case.stderr_tail.as_str();
    if stderr.contains("MemoryError") {
        return FailureReason::new(Limit, "The program exceeds the memory limit.");
    }

    let last_line = plain(lines(stderr).last().unwrap_or_default(), MESSAGE_CHARS_MAX);
    for (phrases, meaning) in ENVIRONMENT {
        if find(phrases, stderr).is_some() {
            let text = format!("The program fails here because {meaning}: `{last_line}`.");
            return FailureReason::new(Environment, text);
        }
    }

    if case.signal == Some(SIGSEGV) {
        let text = "The program ends with signal 11, which often means a stack overflow.";
        return FailureReason::new(Environment, text);
    }
    if find(STDIN_AS_FILE, source).is_some() {
        let text = format!("The program expects its input to be another kind of file: `{last_line}`.");
        return FailureReason::new(Environment, text);
    }
    if find(MISREAD, stderr).is_some() {
        let text = "The program cannot parse the input, so the program and the test do not belong together";
        return FailureReason::new(WrongData, format!("{text}: `{last_line}`."));
    }

    let how = match (case.signal, case.exit_code) {
        (Some(signal), _) => format!("with signal {signal}"),
        (None, Some(code)) => format!("with exit status {code}"),
        (None, None) => "early".to_owned(),
    };
    let text = if last_line.is_empty() {
        format!("The program ends {how} and without an error message.")
    } else {
        format!("The program ends {how}: `{last_line}`.")
    };
    FailureReason::new(Unknown, text)
}

/// Lowercases `text` and collapses whitespace, so that phrases match across line breaks.
fn normalized(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").to_lowercase()
}

/// Returns the output, unless it was truncated.
fn complete_output(clip: &Clip) -> Option<String> {
    (clip.left_out == 0).then(|| format!("{}{}", clip.head, clip.tail))
}

fn has_answer(output: &str) -> bool {
    let first = output.split_whitespace().next().unwrap_or_default();
    !NO_ANSWER.iter().any(|word| first.eq_ignore_ascii_case(word))
}

/// Returns the non-blank lines, trimmed.
fn lines(output: &str) -> impl Iterator<Item = &str> {
    output.lines().map(str::trim).filter(|line| !line.is_empty())
}

fn has_same_lines(one: &str, other: &str) -> bool {
    let sorted = |output| {
        let mut lines: Vec<&str> = lines(output).collect();
        lines.sort_unstable();
        lines
    };
    sorted(one) == sorted(other)
}

/// Whether two outputs have the same number of values on each line, and more than one value in total. If the output is
/// a single number, a different number does not count as an alternative answer.
fn has_same_form(one: &str, other: &str) -> bool {
    let form = |output| -> Vec<usize> {
        lines(output)
            .map(|line| line.split_whitespace().count())
            .collect()
    };
    let form_of_one = form(one);
    form_of_one.iter().sum::<usize>() > 1 && form_of_one == form(other)
}

/// Whether there are at least two failing programs, and they all fail the same case with the same output.
fn agree_on_another_output(failing: &[FailingProgram<'_>]) -> bool {
    let mut outputs = BTreeSet::new();
    for program in failing {
        if program.case.verdict != Verdict::WrongAnswer {
            return false;
        }
        let Some(output) = complete_output(&program.case.stdout) else {
            return false;
        };
        outputs.insert((program.case.case, normalized(&output)));
    }

    failing.len() > 1 && outputs.len() == 1
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use roundhouse_proto::{Case, Tier};

    use super::*;

    fn result(verdict: Verdict, stdout: &str, stderr: &str) -> CaseResult {
        CaseResult {
            case: 0,
            verdict,
            not_run: false,
            cpu_ms: 1,
            wall_ms: 1,
            memory_bytes: 1,
            exit_code: Some(1),
            signal: None,
            stdout: Clip {
                head: stdout.to_owned(),
                left_out: 0,
                tail: String::new(),
            },
            stderr_tail: stderr.to_owned(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        }
    }

    fn tests_of(cases: &[(&str, &str)]) -> TestSet {
        let case = |(input, expected): &(&str, &str)| Case {
            tier: Tier::Private,
            input: Bytes::copy_from_slice(input.as_bytes()),
            expected: Bytes::copy_from_slice(expected.as_bytes()),
        };
        TestSet {
            cases: cases.iter().map(case).collect(),
        }
    }

    /// Returns the reason why a single program fails.
    fn one(statement: &str, source: &str, case: &CaseResult, expected: &str) -> FailureReason {
        let program = FailingProgram {
            source,
            case,
            expected: expected.as_bytes(),
        };
        reason_of(statement, &tests_of(&[("1", expected)]), &[program])
    }

    fn wrong_answer(statement: &str, found: &str, expected: &str) -> QuarantineReason {
        one(statement, "", &result(Verdict::WrongAnswer, found, ""), expected).kind
    }

    fn runtime_error(source: &str, stderr: &str) -> QuarantineReason {
        one(
            "Print any.",
            source,
            &result(Verdict::RuntimeError, "", stderr),
            "1",
        )
        .kind
    }

    #[test]
    fn phrase_is_matched_across_line_breaks() {
        for statement in [
            "If there are multiple answers, print\n  any of them.",
            "You may output ANY  valid sequence.",
            "Print the edges in arbitrary\norder.",
            "If there is more than one such set, print one of them.",
        ] {
            assert_eq!(
                wrong_answer(statement, "3", "2"),
                SeveralRightAnswers,
                "{statement}"
            );
        }
        let cut = CaseResult {
            stdout: Clip {
                left_out: 1,
                ..Clip::default()
            },
            ..result(Verdict::WrongAnswer, "", "")
        };
        assert_eq!(one("print any", "", &cut, "1").kind, SeveralRightAnswers);
        assert_eq!(one("print it", "", &cut, "1").kind, Unknown);
    }

    #[test]
    fn free_choice_is_quoted_only_if_it_concerns_the_output() {
        let statement = "Find a divisor.\nIt exists. If there are several, print ANY of them. Be quick.";
        assert_eq!(
            free_choice_in(statement),
            Some("If there are several, print ANY of them.")
        );

        for statement in [
            "A permutation has its integers in arbitrary order. Print their sum.",
            "If there are several such words, print the shortest.",
            "If no word fits, do not print anything.",
            "Print how many such words there are.",
        ] {
            assert_eq!(free_choice_in(statement), None, "{statement}");
        }
    }

    #[test]
    fn answering_no_is_not_an_alternative_solution() {
        let statement = "Print any such tree, or NO.";
        assert_eq!(wrong_answer(statement, "NO", "YES\n1 2"), Unknown);
        assert_eq!(wrong_answer(statement, "-1 1", "3 4"), Unknown);
        assert_eq!(
            wrong_answer(statement, "YES\n2 1", "YES\n1 2"),
            SeveralRightAnswers
        );
        assert_eq!(wrong_answer("Print it.", "no\nno", "yes\nyes"), Unknown);
    }

    #[test]
    fn matching_output_shape_suggests_an_alternative_answer() {
        let statement = "Print the points.";
        assert_eq!(
            wrong_answer(statement, "2\n1 -1\n0 1\n", "2\n0 1\n1 -1"),
            SeveralRightAnswers
        );
        assert_eq!(wrong_answer(statement, "2\n1 2", "2\n3 4"), SeveralRightAnswers);
        assert_eq!(wrong_answer(statement, "2\n1 2", "2\n3 4 5"), Unknown);
        assert_eq!(wrong_answer(statement, "7", "8"), Unknown);
    }

    #[test]
    fn contradictions_or_identical_failures_suggest_bad_data() {
        let case = result(Verdict::WrongAnswer, "5 6", "");
        let program = FailingProgram {
            source: "",
            case: &case,
            expected: b"7 8",
        };
        let contradicting = tests_of(&[("1", "7 8"), ("2", "7  8"), ("1", "5 6 7")]);
        let reason = reason_of("Print it.", &contradicting, &[program]);
        assert_eq!(reason.kind, WrongData);
        assert!(reason.text.contains("Cases 0 and 2"), "{}", reason.text);
        // If the expected outputs have the same shape but different values, the data set itself contains two right
        // answers.
        let two_answers = tests_of(&[("1", "7 8"), ("1", "5 6")]);
        let reason = reason_of("Print it.", &two_answers, &[program, program]);
        assert_eq!(reason.kind, SeveralRightAnswers);
        let two_numbers = tests_of(&[("1", "7"), ("1", "8")]);
        assert_eq!(reason_of("Print it.", &two_numbers, &[program]).kind, WrongData);

        let tests = tests_of(&[("1", "7 8"), ("1", "7\n8")]);
        assert_eq!(
            reason_of("Print it.", &tests, &[program]).kind,
            SeveralRightAnswers
        );
        assert_eq!(
            reason_of("Print it.", &tests, &[program, program]).kind,
            WrongData
        );
        let other = result(Verdict::WrongAnswer, "6 5", "");
        let other = FailingProgram {
            case: &other,
            ..program
        };
        assert_eq!(
            reason_of("Print it.", &tests, &[program, other]).kind,
            SeveralRightAnswers
        );
    }

    #[test]
    fn interactive_statement_overrides_any_verdict() {
        for verdict in [Verdict::WrongAnswer, Verdict::RuntimeError, Verdict::TimeLimit] {
            for statement in [
                "This is an interactive problem.",
                "do not forget to\nflush the output",
            ] {
                let reason = one(statement, "", &result(verdict, "", ""), "1");
                assert_eq!(reason.kind, Interactive, "{verdict} {statement}");
            }
        }
        // Here "flush" is a poker hand.
        assert_eq!(wrong_answer("A flush beats a pair.", "1", "2"), Unknown);
    }

    #[test]
    fn exceeded_limit_is_given_as_the_reason() {
        for verdict in [Verdict::TimeLimit, Verdict::MemoryLimit, Verdict::OutputLimit] {
            assert_eq!(one("Print any.", "", &result(verdict, "", ""), "1").kind, Limit);
        }
        assert_eq!(runtime_error("", "MemoryError"), Limit);
    }

    #[test]
    fn environment_errors_are_recognised() {
        for stderr in [
            "RecursionError: maximum recursion depth exceeded",
            "ModuleNotFoundError: No module named 'numpy'",
            "ValueError: Exceeds the limit (4300 digits) for integer string conversion: value has 9000 digits; use \
             sys.set_int_max_str_digits() to increase the limit",
            "FileNotFoundError: [Errno 2] No such file or directory: 'input.txt'",
            "AttributeError: module 'fractions' has no attribute 'gcd'",
            "io.UnsupportedOperation: underlying stream is not seekable",
        ] {
            assert_eq!(runtime_error("", stderr), Environment, "{stderr}");
        }
        let misread = "ValueError: invalid literal for int() with base 10: b''";
        assert_eq!(
            runtime_error("data = os.read(0, os.fstat(0).st_size)", misread),
            Environment
        );
        let crash = CaseResult {
            signal: Some(SIGSEGV),
            exit_code: None,
            ..result(Verdict::RuntimeError, "", "")
        };
        assert_eq!(one("", "", &crash, "1").kind, Environment);
        assert_eq!(
            one("", "", &result(Verdict::CompileError, "", ""), "1").kind,
            Environment
        );
    }

    #[test]
    fn input_parse_errors_suggest_wrong_data() {
        for stderr in [
            "Traceback\nValueError: not enough values to unpack (expected 2, got 1)\n",
            "ValueError: invalid literal for int() with base 10: '2 2'",
            "EOFError: EOF when reading a line",
        ] {
            assert_eq!(runtime_error("", stderr), WrongData, "{stderr}");
        }
        let last = "ZeroDivisionError: division by zero\u{1b}[2J";
        let reason = one("", "", &result(Verdict::RuntimeError, "", last), "1");
        let text = "The program ends with exit status 1: `ZeroDivisionError: division by zero\\u{1b}[2J`.";
        assert_eq!(reason, FailureReason::new(Unknown, text));
    }

    #[test]
    fn most_frequent_reason_wins_and_specificity_breaks_ties() {
        let (slow, wrong) = (
            result(Verdict::TimeLimit, "", ""),
            result(Verdict::WrongAnswer, "1", ""),
        );
        let of = |case| FailingProgram {
            source: "",
            case,
            expected: b"2",
        };
        let tests = TestSet::default();
        let reason = |failing: &[FailingProgram<'_>]| reason_of("Print it.", &tests, failing).kind;
        assert_eq!(reason(&[of(&wrong), of(&slow)]), Limit);
        let other = result(Verdict::WrongAnswer, "3", "");
        assert_eq!(reason(&[of(&wrong), of(&slow), of(&other)]), Unknown);
    }
}
