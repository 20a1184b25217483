//! Counts the samples that probably failed because CPython 3.12 and 3.13 limit recursion that passes through C code.
//!
//! That limit is fixed, and raises the same `RecursionError` as the limit that a program sets. A traceback does not always
//! show its depth. So the limit is blamed if the program has asked for more than it allows, and if the frames that repeat
//! are those of a memoised function or a generator expression.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::views::summary::ProblemSummary;
use roundhouse_proto::language::is_word;
use roundhouse_proto::{CaseResult, EvaluationReport, ProblemSpec, Verdict};

use super::messages::exception_in_traceback;
use crate::files::blobs::{BlobReader, content, text};

/// The limit that applies unless `sys.setrecursionlimit` is called.
const DEFAULT_LIMIT: f64 = 1_000.0;
/// The units of the fixed limit that one call of a memoised function uses. A frame of a generator's recursion uses one.
const MEMOISED_UNITS: f64 = 3.0;

/// The samples so far.
#[derive(Debug, Default)]
pub(crate) struct CappedRecursion {
    /// Their number for each interpreter.
    pub(crate) samples: BTreeMap<String, usize>,
}

impl CappedRecursion {
    /// Adds a sample. It does not count if its program cannot be read.
    pub(crate) fn add(
        &mut self,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        report: Option<&EvaluationReport>,
        blobs: &dyn BlobReader,
    ) {
        let Some(report) = report else { return };
        let Some(fixed_limit) = fixed_limit(&report.interpreter) else {
            return;
        };
        let Some(test) = overflow_of_plausible_program(report) else {
            return;
        };

        let source = source_of(spec, problem, blobs);
        if source.is_some_and(|source| is_capped(&test.stderr_tail, &source, fixed_limit)) {
            *self.samples.entry(report.interpreter.clone()).or_default() += 1;
        }
    }
}

/// Returns the harness, which may set the limit too, followed by the program.
fn source_of(spec: &ProblemSpec, problem: &ProblemSummary, blobs: &dyn BlobReader) -> Option<String> {
    let program = problem.generation.as_ref()?.program.as_ref()?;
    let program = content(program, &spec.name, "final program", blobs).ok()?;
    let harness = spec
        .task
        .harness()
        .and_then(|digest| blobs.read_blob(digest).ok());

    Some(format!(
        "{}\n{}",
        text(&harness.unwrap_or_default()),
        text(&program)
    ))
}

/// Returns an interpreter's fixed limit on Linux, if it has one.
fn fixed_limit(interpreter: &str) -> Option<f64> {
    let (minor, patch) = interpreter.strip_prefix("CPython 3.")?.split_once('.')?;
    match (minor, patch) {
        ("12", "0" | "1" | "2") => Some(1_500.0),
        ("12" | "13", _) => Some(10_000.0),
        _ => None,
    }
}

/// Returns the first failed test if it ended with a `RecursionError`, and if the program may be right otherwise. A program
/// that passes none of several tests more likely recurses without end, since some tests are small.
fn overflow_of_plausible_program(report: &EvaluationReport) -> Option<&CaseResult> {
    let has_overflowed = |test: &CaseResult| {
        exception_in_traceback(&test.stderr_tail).is_some_and(|line| line.starts_with("RecursionError"))
    };
    // An exception in a thread does not change the exit status, so its verdict is a wrong answer.
    let is_wrong = |test: &CaseResult| {
        matches!(test.verdict, Verdict::WrongAnswer | Verdict::RuntimeError)
            && !test.not_run
            && !has_overflowed(test)
    };

    let test = report.deciding_failure().filter(|test| has_overflowed(test))?;
    let is_endless = report.cases.len() > 1 && report.passed() == 0;
    (!is_endless && !report.cases.iter().any(is_wrong)).then_some(test)
}

/// Whether the recursion in a traceback reaches the fixed limit before the one that `source` sets.
fn is_capped(traceback: &str, source: &str, fixed_limit: f64) -> bool {
    let functions = repeated_functions(traceback);
    let frames_max = if functions.iter().any(|name| is_memoised(name, source)) {
        fixed_limit / MEMOISED_UNITS
    } else if functions.contains("<genexpr>") {
        fixed_limit
    } else {
        return false;
    };

    // With the default limit, CPython 3.11 goes no deeper than the first releases of 3.12.
    own_limit(source) > frames_max.max(DEFAULT_LIMIT)
}

/// Returns the functions that have several frames in a traceback.
fn repeated_functions(traceback: &str) -> BTreeSet<&str> {
    let frames = traceback.lines().filter(|line| line.starts_with("  File \""));
    let names = frames.filter_map(|frame| Some(frame.rsplit_once(", in ")?.1));

    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}

/// Whether `cache` or `lru_cache` decorates a function of this name, or is called with it.
fn is_memoised(name: &str, source: &str) -> bool {
    let definition = format!("def {name}(");
    let argument = format!("({name})");

    let mut is_decorated = false;
    for line in code_lines(source).filter(|line| !line.is_empty()) {
        let mut words = line.split(|sign| !is_word(sign));
        let has_cache = words.any(|word| word == "cache" || word == "lru_cache");

        if (is_decorated && line.starts_with(&definition)) || (has_cache && line.ends_with(&argument)) {
            return true;
        }
        is_decorated = line.starts_with('@') && (is_decorated || has_cache);
    }
    false
}

/// Returns the limit that the last call of `setrecursionlimit` sets. One that depends on a variable counts as infinite.
fn own_limit(source: &str) -> f64 {
    let calls = code_lines(source).filter_map(|line| line.split_once("setrecursionlimit("));
    let Some((_, rest)) = calls.last() else {
        return DEFAULT_LIMIT;
    };

    let argument = rest.split(';').next().unwrap_or_default();
    let plain = argument.replace("int(", "").replace(['(', ')', '_', ' '], "");
    value_of(&plain.replace("**", "^")).unwrap_or(f64::INFINITY)
}

/// Evaluates numbers with `<<`, `+`, `*` and `^`, which stands for a power.
fn value_of(expression: &str) -> Option<f64> {
    let power = |text: &str| -> Option<f64> {
        let (base, exponent) = text.split_once('^').unwrap_or((text, "1"));
        Some(base.parse::<f64>().ok()?.powf(exponent.parse().ok()?))
    };
    let product = |text: &str| text.split('*').map(power).product::<Option<f64>>();
    let sum = |text: &str| text.split('+').map(product).sum::<Option<f64>>();

    let (value, shift) = expression.split_once("<<").unwrap_or((expression, "0"));
    Some(sum(value)? * sum(shift)?.exp2())
}

/// Returns the lines of a source without their indentation and comments.
fn code_lines(source: &str) -> impl Iterator<Item = &str> {
    source
        .lines()
        .map(|line| line.split('#').next().unwrap_or_default().trim())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use roundhouse_core::views::summary::ProblemOutcome;
    use roundhouse_proto::Payload;
    use roundhouse_tests::run_fixture::Fixture;

    use super::*;
    use crate::analysis::figures::RunStatistics;
    use crate::files::judged::report_of;

    const MEMOISED: &str = "@functools.lru_cache(maxsize=None)\ndef f(n):\n    return f(n - 1)\n";
    const PLAIN: &str = "def f(n):\n    return f(n - 1)\n";

    fn traceback(functions: &[&str]) -> String {
        let frame = |name: &&str| format!("  File \"/w/main.py\", line 3, in {name}\n    return f(n - 1)\n");
        let frames: String = functions.iter().map(frame).collect();
        format!("{frames}RecursionError: maximum recursion depth exceeded\n")
    }

    #[test]
    fn own_limit_must_exceed_the_fixed_one() {
        for (call, is_blamed) in [
            ("", false),
            ("# sys.setrecursionlimit(10**6)", false),
            ("sys.setrecursionlimit(2 * 10**3 + 5)", false),
            ("sys.setrecursionlimit(1 << 11)  # Enough.", false),
            (
                "sys.setrecursionlimit(50000)\nsys.setrecursionlimit(3_000); x = 1",
                false,
            ),
            ("sys.setrecursionlimit(5000)", true),
            ("import sys; sys.setrecursionlimit(int(1e6))", true),
            ("setrecursionlimit(1 << 25)", true),
            ("sys.setrecursionlimit(max(1000, n + 10))", true),
        ] {
            let source = format!("{call}\n{MEMOISED}");
            assert_eq!(
                is_capped(&traceback(&["f", "f"]), &source, 10_000.0),
                is_blamed,
                "{call}"
            );
        }
        assert!(!is_capped(&traceback(&["f", "f"]), MEMOISED, 1_500.0));
    }

    #[test]
    fn recursion_must_pass_through_c() {
        let beside_memoised = format!("@cache\ndef g(n):\n    return f(n)\n{PLAIN}");
        let wrapped = format!("{PLAIN}f = lru_cache(None)(f)\n");

        for (code, functions, is_blamed) in [
            (MEMOISED, &["f", "f"][..], true),
            (&wrapped, &["f", "f"], true),
            (PLAIN, &["f", "<genexpr>", "f", "<genexpr>"], true),
            (PLAIN, &["f", "f"], false),
            (PLAIN, &["<genexpr>", "f", "f"], false),
            (&beside_memoised, &["g", "f", "f"], false),
        ] {
            let source = format!("sys.setrecursionlimit(10**6)\n{code}");
            assert_eq!(
                is_capped(&traceback(functions), &source, 10_000.0),
                is_blamed,
                "{code}{functions:?}"
            );
        }
    }

    /// Returns the counts of a run with one memoised program, whose runtime errors are overflows.
    fn counts(interpreter: &str, verdicts: &[Verdict]) -> BTreeMap<String, usize> {
        let mut fixture = Fixture::mixed();
        let report = report_of(
            &fixture.run.spec.problems[1],
            &fixture.run.problems[1],
            &fixture.reader(),
        );
        let mut report = report.ok().flatten().expect("the second problem has a report");

        let case = |verdict: &Verdict| CaseResult {
            verdict: *verdict,
            not_run: false,
            stderr_tail: match verdict {
                Verdict::RuntimeError => traceback(&["f", "f"]),
                _ => String::new(),
            },
            ..report.cases[0].clone()
        };
        report.cases = verdicts.iter().map(case).collect();
        interpreter.clone_into(&mut report.interpreter);

        let problem = &mut fixture.run.problems[1];
        let generation = problem.generation.as_mut().expect("it has a session");
        generation.program = Some(Payload::text(&format!(
            "sys.setrecursionlimit(10**6)\n{MEMOISED}"
        )));
        problem.outcome = ProblemOutcome::Judged {
            passed: report.passed(),
            total: verdicts.iter().map(|_| 1).sum(),
            report: Some(Payload::Inline(report.to_bytes())),
        };

        let statistics = RunStatistics::with_reports(&fixture.run, &fixture.reader());
        statistics.failures.capped_recursion
    }

    #[test]
    fn only_plausible_programs_on_these_versions_count() {
        use Verdict::{Accepted, RuntimeError, WrongAnswer};

        for interpreter in ["CPython 3.12.1", "CPython 3.12.11", "CPython 3.13.0"] {
            let expected = BTreeMap::from([(interpreter.to_owned(), 1)]);
            assert_eq!(counts(interpreter, &[Accepted, RuntimeError]), expected);
            assert_eq!(counts(interpreter, &[RuntimeError]), expected);
            assert!(counts(interpreter, &[RuntimeError, RuntimeError]).is_empty());
            assert!(counts(interpreter, &[Accepted, RuntimeError, WrongAnswer]).is_empty());
        }
        for interpreter in ["CPython 3.11.7", "CPython 3.14.0", "PyPy 3.12.1"] {
            assert!(counts(interpreter, &[Accepted, RuntimeError]).is_empty());
        }
    }
}
