//! A pool of real sandboxes, and helpers for judging with it.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use roundhouse_judge::language::{Interpreter, Toolchain};
use roundhouse_judge::{CancellationHandle, LoadedEvaluation, SandboxPool};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    Case, CaseRules, Comparator, Digest, EvaluateWork, EvaluationReport, Execution, Isolation, Language,
    Limits, Payload, StartMode, TaskType, TestSet, Tier,
};
use roundhouse_tests::host;

/// The number of output characters to keep.
const OUTPUT_CHARS: u32 = 2_000;

/// A correct program for [`SUM`].
pub(crate) const PLAIN: &str = "n = int(input())\nprint(sum(map(int, input().split())))\n";
/// An input and its expected output.
pub(crate) const SUM: (&str, &str) = ("5\n1 2 3 4 5\n", "15\n");

/// Starts a pool of this many sandboxes for Python programs.
pub(crate) fn pool(sandboxes: usize) -> SandboxPool {
    pool_for(&[], sandboxes)
}

/// Starts a pool for Python and for those of `languages` that are installed on this host.
pub(crate) fn pool_for(languages: &[Language], sandboxes: usize) -> SandboxPool {
    let interpreter = Interpreter::resolve(None).unwrap();
    let sandboxes = NonZeroUsize::new(sandboxes).unwrap();
    SandboxPool::start(
        PathBuf::from(env!("CARGO_BIN_EXE_worker")),
        interpreter,
        Toolchain::find_all(languages),
        sandboxes,
    )
    .unwrap()
}

/// Starts a pool with one fully isolated sandbox, for Python and these languages. The test is skipped if the host does
/// not support full isolation.
pub(crate) fn isolated_pool(languages: &[Language]) -> Option<SandboxPool> {
    let pool = host::has_sandbox().then(|| pool_for(languages, 1))?;
    assert!(
        pool.isolation() >= Isolation::FullNocg,
        "isolation is `{}` on a host that allows more",
        pool.isolation()
    );
    Some(pool)
}

/// Builds a test set from inputs and expected outputs.
pub(crate) fn tests<I: AsRef<str>>(cases: &[(I, I)]) -> Arc<TestSet> {
    let case = |(input, expected): &(I, I)| Case {
        tier: Tier::Private,
        input: Bytes::copy_from_slice(input.as_ref().as_bytes()),
        expected: Bytes::copy_from_slice(expected.as_ref().as_bytes()),
    };
    Arc::new(TestSet {
        cases: cases.iter().map(case).collect(),
    })
}

/// Returns the default judging settings for these tests. Report reuse is disabled, so every program actually runs.
pub(crate) fn work(tests: &TestSet, start: StartMode) -> EvaluateWork {
    EvaluateWork {
        program: Payload::text(""),
        language: Language::Python3,
        tests: Digest::compute(&tests.to_bytes()),
        limits: Limits::default(),
        comparator: Comparator::CodeContests,
        case_rules: CaseRules {
            timeouts_max: 3,
            ..CaseRules::default()
        },
        statement_rule: None,
        output_chars: OUTPUT_CHARS,
        full_output: false,
        task: TaskType::Stdio,
        execution: Execution {
            start,
            audit_per_mille: 0,
            reuse: false,
        },
        usual_packages: Vec::new(),
    }
}

pub(crate) fn evaluation(program: &str, tests: &Arc<TestSet>, work: EvaluateWork) -> LoadedEvaluation {
    LoadedEvaluation {
        work,
        program: Bytes::copy_from_slice(program.as_bytes()),
        tests: Arc::clone(tests),
        checker: None,
        harness: None,
        priority: Priority::NORMAL,
        run_priority: 0,
        needs_every_result: true,
        cancellation: CancellationHandle::default(),
        run_variables: &[],
        files: None,
    }
}

/// Judges the evaluations, up to `at_a_time` concurrently, and returns the reports in the order of the evaluations.
pub(crate) async fn judge_all(
    pool: &SandboxPool,
    evaluations: impl IntoIterator<Item = LoadedEvaluation>,
    at_a_time: usize,
) -> Vec<EvaluationReport> {
    let reports = evaluations
        .into_iter()
        .map(|evaluation| pool.evaluate(evaluation));
    let reports: Vec<_> = futures_util::stream::iter(reports)
        .buffered(at_a_time)
        .collect()
        .await;
    reports.into_iter().map(|report| report.unwrap()).collect()
}

/// Returns a report's verdicts as short codes.
pub(crate) fn verdicts(report: &EvaluationReport) -> Vec<&'static str> {
    report.cases.iter().map(|case| case.verdict.into()).collect()
}

pub(crate) const MODES: [StartMode; 3] = [StartMode::Fast, StartMode::Natural, StartMode::Fresh];
