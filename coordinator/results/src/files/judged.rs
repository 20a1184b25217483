//! Reads a program's evaluation report from the store, and converts its tests to entries for summary.json.

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_proto::evaluation::view::{EvaluationView, TestOutcome};
use roundhouse_proto::package::PackageRules;
use roundhouse_proto::{
    Case, CaseResult, Clip, Comparator, Digest, EvaluationReport, Payload, ProblemSpec, TestSet, Tier,
    WireError,
};

use super::blobs::{BlobReader, content};
use super::error::ReportError;
use crate::model::summary::TestEntry;

/// The maximum length, in characters, of an input or output in `test_results`.
const TEST_TEXT_CHARS_MAX: usize = 100;

/// What the reports show of a program's tests. It is serialised as evaluation.json.
#[derive(serde::Serialize)]
pub(crate) struct JudgedProblem {
    #[serde(flatten)]
    pub(crate) evaluation: EvaluationView,
    #[serde(skip_serializing_if = "Option::is_none")]
    examples: Option<EvaluationView>,
    /// One entry for each test, in the order of the evaluation report.
    #[serde(skip)]
    pub(crate) entries: Vec<TestEntry>,
    /// The first test that failed.
    #[serde(skip)]
    pub(super) failed: Option<Case>,
}

impl JudgedProblem {
    /// Matches the results with the problem's tests. Only the first failed test stays in memory.
    ///
    /// # Errors
    /// Fails if the test set is missing or malformed.
    pub(crate) fn read(
        run: &RunSpec,
        spec: &ProblemSpec,
        report: &EvaluationReport,
        blobs: &dyn BlobReader,
    ) -> Result<Self, ReportError> {
        let comparator = run.comparator_of(spec);
        let first_failed = report.deciding_failure();
        let describe = |index: usize, result: &CaseResult, case: Option<&Case>| DescribedTest {
            index,
            outcome: TestOutcome::new(&spec.task, comparator, result, case),
            entry: TestEntry::new(result, case),
        };

        // The test set is read as a stream, so the results must follow its order.
        let mut by_case: Vec<(usize, &CaseResult)> = report.cases.iter().enumerate().collect();
        by_case.sort_by_key(|(_, result)| result.case);
        let mut unmatched = by_case.into_iter().peekable();

        let mut described = Vec::with_capacity(report.cases.len());
        let mut failed = None;
        for_each_case(spec, blobs, |number, case| {
            while let Some((index, result)) = unmatched.next_if(|(_, result)| result.case == number) {
                described.push(describe(index, result, Some(&case)));
            }
            if first_failed.is_some_and(|result| result.case == number) {
                failed = Some(case);
            }
        })?;
        described.extend(unmatched.map(|(index, result)| describe(index, result, None)));
        described.sort_by_key(|test| test.index);

        let (tests, entries): (Vec<_>, Vec<_>) = described
            .into_iter()
            .map(|test| (test.outcome, test.entry))
            .unzip();

        let mut evaluation = EvaluationView::new(report, tests);
        // A report does without the package's rules if they are lost.
        if let Some(rules) = package_rules(comparator, spec, blobs) {
            add_package_details(&mut evaluation, rules, report);
        }

        Ok(Self {
            evaluation,
            examples: None,
            entries,
            failed,
        })
    }

    /// Adds the results of the examples that do not count.
    pub(crate) fn add_examples(&mut self, run: &RunSpec, spec: &ProblemSpec, report: &EvaluationReport) {
        let tests = report.cases.iter().map(|result| TestOutcome {
            tier: Tier::Public.to_string(),
            ..TestOutcome::new(&spec.task, run.comparator_of(spec), result, None)
        });
        self.examples = Some(EvaluationView::new(report, tests.collect()));
    }
}

/// One test, as evaluation.json and summary.json show it.
struct DescribedTest {
    /// The test's position in the evaluation report.
    index: usize,
    outcome: TestOutcome,
    entry: TestEntry,
}

/// Calls `visit` with each case of a problem's test set, and its number.
fn for_each_case(
    spec: &ProblemSpec,
    blobs: &dyn BlobReader,
    visit: impl FnMut(u32, Case),
) -> Result<(), ReportError> {
    match spec.tests {
        Some(tests) => for_each_case_in(spec, tests, blobs, visit),
        None => Ok(()),
    }
}

/// Like [`for_each_case`], for any test set of the problem.
pub(super) fn for_each_case_in(
    spec: &ProblemSpec,
    tests: Digest,
    blobs: &dyn BlobReader,
    visit: impl FnMut(u32, Case),
) -> Result<(), ReportError> {
    let unreadable = |source| ReportError::Blob {
        problem: spec.name.clone(),
        what: "test set",
        source,
    };
    let blob = blobs.stream_blob(&tests).map_err(unreadable)?;
    let decoded = TestSet::read_cases(blob, visit).map_err(unreadable)?;
    decoded.map_err(|err| decode(spec, "test set", err))
}

/// Adds the points of a package's groups, and the names of its tests.
fn add_package_details(evaluation: &mut EvaluationView, rules: PackageRules, report: &EvaluationReport) {
    if let Some(scoring) = &rules.scoring
        && let Some(points) = report.points
    {
        evaluation.groups = scoring.group_points(&rules.tests, &report.cases, points);
    }

    for (outcome, test) in evaluation.tests.iter_mut().zip(rules.tests) {
        outcome.name = test.name;
    }
}

/// Reads a package's rules for the tests that the run uses.
pub(crate) fn package_rules(
    comparator: Comparator,
    spec: &ProblemSpec,
    blobs: &dyn BlobReader,
) -> Option<PackageRules> {
    if !comparator.is_package() {
        return None;
    }

    let blob = blobs.read_blob(&comparator.checker()?).ok()?;
    let mut rules = PackageRules::from_bytes(&blob).ok()?;

    let tiers: Vec<Tier> = spec.tiers.iter().map(|(tier, _)| *tier).collect();
    rules.keep_tiers(&tiers);
    Some(rules)
}

/// Reads a problem's evaluation report, if it has one.
///
/// # Errors
/// Fails if the report's blob is missing or malformed.
pub(crate) fn report_of(
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    blobs: &dyn BlobReader,
) -> Result<Option<EvaluationReport>, ReportError> {
    let ProblemOutcome::Judged {
        report: Some(report), ..
    } = &problem.outcome
    else {
        return Ok(None);
    };
    read_report(spec, report, blobs).map(Some)
}

/// Reads the report on the examples that do not count, if they have verdicts.
///
/// # Errors
/// Fails like [`report_of`].
pub(crate) fn examples_of(
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    blobs: &dyn BlobReader,
) -> Result<Option<EvaluationReport>, ReportError> {
    let report = problem.examples.as_ref();
    report.map(|report| read_report(spec, report, blobs)).transpose()
}

/// Reads an encoded evaluation report.
///
/// # Errors
/// Fails like [`report_of`].
pub(crate) fn read_report(
    spec: &ProblemSpec,
    report: &Payload,
    blobs: &dyn BlobReader,
) -> Result<EvaluationReport, ReportError> {
    let bytes = content(report, &spec.name, "evaluation report", blobs)?;
    EvaluationReport::from_bytes(bytes).map_err(|err| decode(spec, "evaluation report", err))
}

fn decode(spec: &ProblemSpec, what: &'static str, source: WireError) -> ReportError {
    ReportError::Decode {
        problem: spec.name.clone(),
        what,
        source: Box::new(source),
    }
}

impl TestEntry {
    fn new(result: &CaseResult, case: Option<&Case>) -> Self {
        Self {
            status: result.verdict.to_string(),
            time_cost: result.wall_ms as f64 / 1_000.0,
            stdin: case.map(|case| cut_bytes(&case.input)).unwrap_or_default(),
            stdout: cut_clip(&result.stdout),
            expected: case.map(|case| cut_bytes(&case.expected)).unwrap_or_default(),
            not_run: result.not_run,
            uncopied: result.uncopied.as_deref().map(cut),
        }
    }
}

/// Decodes and truncates `bytes`, reading no more bytes than the truncated text could need.
fn cut_bytes(bytes: &[u8]) -> String {
    const BYTES_A_CHAR_MAX: usize = 4;
    // Allow for one extra character, since the last one may be incomplete.
    let looked_at = bytes.len().min((TEST_TEXT_CHARS_MAX + 1) * BYTES_A_CHAR_MAX);
    cut(&String::from_utf8_lossy(&bytes[..looked_at]))
}

fn cut_clip(clip: &Clip) -> String {
    let head = cut(&clip.head);
    let tail = cut(&clip.tail);
    match clip.left_out {
        0 => cut(&format!("{head}{tail}")),
        left_out => cut(&format!("{head}({left_out} characters left out){tail}")),
    }
}

fn cut(text: &str) -> String {
    text.chars().take(TEST_TEXT_CHARS_MAX).collect()
}
