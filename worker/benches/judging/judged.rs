//! Creates the sandbox pools and evaluations that the performance benchmarks use.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use roundhouse_judge::language::{Interpreter, Toolchain};
use roundhouse_judge::{CancellationHandle, LoadedEvaluation, SandboxPool};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    Case, CaseRules, Comparator, Digest, EvaluateWork, EvaluationReport, Execution, Language, Limits,
    Payload, StartMode, TaskType, TestSet, Tier,
};

/// Resolves the interpreter named by `ROUNDHOUSE_PYTHON`, or `python3` by default. For a fair comparison, use an
/// interpreter without `.pth` files. The sandbox omits those files, so they slow down only the unsandboxed runs.
pub(crate) fn interpreter() -> Interpreter {
    let wanted = std::env::var_os("ROUNDHOUSE_PYTHON").map(PathBuf::from);
    Interpreter::resolve(wanted.as_deref()).unwrap()
}

pub(crate) fn pool(sandboxes: usize) -> SandboxPool {
    pool_of(interpreter(), sandboxes)
}

pub(crate) fn pool_of(interpreter: Interpreter, sandboxes: usize) -> SandboxPool {
    start(interpreter, Vec::new(), sandboxes)
}

/// Starts a pool with one sandbox for a language other than Python.
pub(crate) fn pool_for(toolchain: Toolchain) -> SandboxPool {
    start(interpreter(), vec![toolchain], 1)
}

fn start(interpreter: Interpreter, toolchains: Vec<Toolchain>, sandboxes: usize) -> SandboxPool {
    let entry = PathBuf::from(env!("CARGO_BIN_EXE_worker"));
    let sandboxes = NonZeroUsize::new(sandboxes).unwrap();
    SandboxPool::start(entry, interpreter, toolchains, sandboxes).unwrap()
}

/// Builds a test set that repeats one test case `times` times.
pub(crate) fn same(input: &str, expected: &str, times: usize) -> Arc<TestSet> {
    set((0..times).map(|_| (input, expected)))
}

pub(crate) fn set<'a>(cases: impl Iterator<Item = (&'a str, &'a str)>) -> Arc<TestSet> {
    let case = |(input, expected): (&str, &str)| Case {
        tier: Tier::Private,
        input: Bytes::copy_from_slice(input.as_bytes()),
        expected: Bytes::copy_from_slice(expected.as_bytes()),
    };
    Arc::new(TestSet {
        cases: cases.map(case).collect(),
    })
}

pub(crate) fn evaluation(program: &str, tests: &Arc<TestSet>, start: StartMode) -> LoadedEvaluation {
    LoadedEvaluation {
        work: EvaluateWork {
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
            output_chars: 2_000,
            full_output: false,
            task: TaskType::Stdio,
            execution: Execution {
                start,
                audit_per_mille: 0,
                reuse: false,
            },
            usual_packages: Vec::new(),
        },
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

/// Judges all programs, eight at a time, and returns the reports in the same order as the programs.
pub(crate) async fn judge_all(
    pool: &SandboxPool,
    evaluations: impl IntoIterator<Item = LoadedEvaluation>,
) -> Vec<EvaluationReport> {
    let reports = evaluations
        .into_iter()
        .map(|evaluation| pool.evaluate(evaluation));
    let reports: Vec<_> = futures_util::stream::iter(reports).buffered(8).collect().await;
    reports.into_iter().map(|report| report.unwrap()).collect()
}

/// Judges one program, and asserts that it passes.
pub(crate) async fn judge(pool: &SandboxPool, evaluation: LoadedEvaluation) -> EvaluationReport {
    let report = judge_all(pool, [evaluation]).await.remove(0);
    assert_eq!(
        report.passed() as usize,
        report.cases.len(),
        "{:?}",
        report.cases[0]
    );
    report
}
