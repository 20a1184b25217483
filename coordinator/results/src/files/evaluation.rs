//! Generates an evaluation's detail files. `evaluation.json` lists every test, and `failed_test.jsonl` lets `worker
//! judge --cases` rerun the first failure.

use roundhouse_core::run::RunSpec;
use roundhouse_proto::run::judging::limits_of;
use roundhouse_proto::{Case, Comparator, EvaluationReport, Language, Payload, ProblemSpec, checker};
use serde::Serialize;
use serde_json::{Value, json};

use super::blobs::{BlobReader, content, text, unless_lost};
use super::error::ReportError;
use super::json::{json, push_json_line};
use super::judged::JudgedProblem;
use super::session::NamedFile;
pub use roundhouse_proto::evaluation::view::{EvaluationView, OutputDifference, TestOutcome};

/// The name of the file that lists every test.
pub const EVALUATION_FILE: &str = "evaluation.json";
/// The name of the file that holds the first failed test. It exists only if a test failed.
pub const FAILED_TEST_FILE: &str = "failed_test.jsonl";

/// Returns the content of a problem's [`EVALUATION_FILE`].
///
/// # Errors
/// Fails if the problem's test set is missing or malformed.
pub fn evaluation_view(
    run: &RunSpec,
    problem: &ProblemSpec,
    report: &EvaluationReport,
    blobs: &dyn BlobReader,
) -> Result<EvaluationView, ReportError> {
    Ok(JudgedProblem::read(run, problem, report, blobs)?.evaluation)
}

/// Returns the files that describe the evaluation of `program`.
///
/// # Errors
/// Fails if a value cannot be serialised as JSON, or if a blob cannot be read for now.
pub(crate) fn evaluation_files(
    run: &RunSpec,
    problem: &ProblemSpec,
    program: &[u8],
    judged: &JudgedProblem,
    blobs: &dyn BlobReader,
) -> Result<Vec<NamedFile>, ReportError> {
    let comparator = run.comparator_of(problem);
    let mut files = vec![(EVALUATION_FILE.to_owned(), json(EVALUATION_FILE, judged)?)];

    // The failed test of a package is one of its files, which evaluation.json names.
    if !comparator.is_package()
        && let Some(case) = &judged.failed
        && let Some(number) = judged.evaluation.first_failed
    {
        let rerun = RerunCase::new(run, problem, program, case, number);
        files.extend(failed_test_files(rerun, problem, comparator, blobs)?);
    }

    Ok(files)
}

/// Returns the sources of any checker and interactor, followed by [`FAILED_TEST_FILE`].
///
/// A lost harness or checker must not make the whole report fail. If the harness is lost, there are no files, because
/// the test would behave differently without the harness.
fn failed_test_files(
    mut rerun: RerunCase<'_>,
    problem: &ProblemSpec,
    comparator: Comparator,
    blobs: &dyn BlobReader,
) -> Result<Vec<NamedFile>, ReportError> {
    let read = |digest, what| unless_lost(content(&Payload::Blob(digest), &problem.name, what, blobs));

    if let Some(digest) = problem.task.harness() {
        let Some(harness) = read(*digest, "harness")? else {
            return Ok(Vec::new());
        };
        rerun.harness = Some(text(&harness));
    }

    let mut files = Vec::new();
    let mut rules = Vec::new();
    if let Some(digest) = comparator.checker()
        && let Some(blob) = read(digest, "checker")?
        && let Some(parts) = checker::parts(comparator, &blob)
    {
        for (part, source) in parts {
            let (rule, file) = rule_and_file(part, comparator);
            rules.push(format!("{rule}:{file}"));
            files.push((file, source.to_vec().into()));
        }
    }
    if !rules.is_empty() {
        rerun.comparator = rules.join(",");
    }

    let mut line = Vec::new();
    push_json_line(&mut line, FAILED_TEST_FILE, &rerun)?;
    files.push((FAILED_TEST_FILE.to_owned(), line.into()));
    Ok(files)
}

/// Returns the `--comparator` keyword and the file name for a checker or interactor that the failed test needs.
fn rule_and_file(part: Comparator, whole: Comparator) -> (&'static str, String) {
    let rule = if part.is_interactive() {
        "interactor"
    } else {
        "checker"
    };
    let name = if whole.is_checked_interactor() {
        rule
    } else {
        "checker"
    };

    let language = part.language().unwrap_or(Language::Python3);
    (rule, format!("failed_test_{name}.{}", language.extension()))
}

/// An input line for `worker judge --cases`.
#[derive(Serialize)]
struct RerunCase<'a> {
    id: String,
    language: &'a str,
    source: String,
    input: String,
    expected: String,
    /// The limits, stored as a JSON value so that their keys are sorted.
    limits: Value,
    comparator: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    entry_point: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    harness: Option<String>,
    /// Omitted when false, which is its default.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    separate: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    joined: bool,
}

impl<'a> RerunCase<'a> {
    fn new(run: &'a RunSpec, problem: &'a ProblemSpec, program: &[u8], case: &Case, number: u32) -> Self {
        Self {
            id: format!("{} test {number}", problem.name),
            language: run.session.language.as_str(),
            source: text(program),
            input: text(&case.input),
            expected: text(&case.expected),
            limits: json!(limits_of(&run.evaluation, problem)),
            comparator: run.comparator_of(problem).to_string(),
            entry_point: problem.task.entry_point(),
            harness: None,
            separate: problem.task.is_separate(),
            joined: problem.task.is_joined(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use roundhouse_proto::{Clip, FailedCall, TaskType, TestSeparation, Verdict};
    use roundhouse_tests::run_fixture::Fixture;

    use super::*;
    use crate::files::judged::report_of;

    #[test]
    fn failed_test_files_record_call_and_separation() {
        let fixture = Fixture::sample();
        let (run, blobs) = (&fixture.run, fixture.reader());
        let mut problem = run.spec.problems[0].clone();
        problem.task = TaskType::function("f").with_separation(TestSeparation::Separate);
        let mut report = report_of(&problem, &run.problems[0], &blobs).unwrap().unwrap();
        let calls = [
            (Verdict::WrongAnswer, "1, 2", "3"),
            (Verdict::RuntimeError, &*"x".repeat(300), ""),
        ];
        for (result, (verdict, arguments, expected)) in report.cases.iter_mut().zip(calls) {
            result.verdict = verdict;
            result.stdout = Clip {
                head: "4".to_owned(),
                ..Clip::default()
            };
            result.call = Some(Box::new(FailedCall {
                arguments: arguments.to_owned(),
                expected: expected.to_owned(),
            }));
        }
        let judged = JudgedProblem::read(&run.spec, &problem, &report, &blobs).unwrap();
        let files = evaluation_files(&run.spec, &problem, b"", &judged, &blobs).unwrap();
        let [evaluation, rerun]: [Value; 2] = [0, 1].map(|i| serde_json::from_slice(&files[i].1).unwrap());
        let shown = |test: usize| {
            json!(["arguments", "expected", "returned"].map(|key| &evaluation["tests"][test][key]))
        };
        assert_eq!(shown(0), json!(["1, 2", "3", "4"]));
        assert_eq!(shown(1), json!([format!("{}…", "x".repeat(200)), null, null]));
        assert_eq!(rerun["separate"], true);
    }
}
