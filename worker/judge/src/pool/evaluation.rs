//! The evaluation request that callers submit to the pool.

use std::sync::Arc;

use bytes::Bytes;
use roundhouse_proto::package::{OUTPUT_BYTES_MAX, PackageRules};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{Comparator, EvaluateWork, Failure, FailureClass, Harness, StartMode, TestSet};

use super::cancellation::CancellationHandle;
use crate::plan::ReportStability;
use crate::sandboxes::files::ProgramFiles;

/// The minimum number of test cases that justifies starting an interpreter to precompile the program.
const FAST_START_CASES_MIN: usize = 3;
/// The maximum size of a harness, in bytes. The size is limited because a fork server has to compile the harness.
const HARNESS_BYTES_MAX: usize = 16 << 20;

/// A program to judge, with the blobs that its `work` refers to.
#[derive(Clone, Debug)]
pub struct LoadedEvaluation {
    /// The judging settings. `work.tests` is the cache key for the test inputs, and `work.program` is ignored.
    pub work: EvaluateWork,
    /// The program's source.
    pub program: Bytes,
    /// The test set that `work.tests` refers to.
    pub tests: Arc<TestSet>,
    /// The source of the checker that [`EvaluateWork::final_comparator`] refers to.
    pub checker: Option<Bytes>,
    /// The harness that `work.task` refers to.
    pub harness: Option<Harness>,
    /// Replaces variables in the command that runs a compiled program.
    pub run_variables: &'static [(&'static str, &'static str)],
    /// The files in the work directory. Only for a single test on standard input and output, without an interactor.
    pub files: Option<Arc<ProgramFiles>>,
    /// The program's priority within its benchmark run.
    pub priority: Priority,
    /// The priority of the program's benchmark run. Higher values are scheduled first.
    pub run_priority: i8,
    /// Whether the caller may act on the results that follow the first failure, as a partial reward does.
    pub needs_every_result: bool,
    /// Cancels the evaluation, with the same effect as dropping its future.
    pub cancellation: CancellationHandle,
}

impl LoadedEvaluation {
    /// Creates an evaluation with normal priority and no checker or harness.
    pub fn new(work: EvaluateWork, program: Bytes, tests: Arc<TestSet>) -> Self {
        Self {
            work,
            program,
            tests,
            checker: None,
            harness: None,
            run_variables: &[],
            files: None,
            priority: Priority::NORMAL,
            run_priority: 0,
            needs_every_result: true,
            cancellation: CancellationHandle::default(),
        }
    }

    /// Disables the fast start mode if there are too few test cases to justify starting its fork server.
    pub fn with_cheapest_start(mut self) -> Self {
        if self.work.task.is_stdio() && self.tests.cases.len() < FAST_START_CASES_MIN {
            self.work.execution.start = self.work.execution.start.max(StartMode::Natural);
        }
        self
    }

    /// Returns how stable the report of an identical program must be. Without a limit on timeouts, the user or a score
    /// needs all tests.
    pub(super) fn needed_stability(&self) -> ReportStability {
        if self.needs_every_result || self.work.case_rules.timeouts_max == 0 {
            ReportStability::Stable
        } else {
            ReportStability::StableVerdict
        }
    }

    /// Lets the strict comparator allow rounding errors, if the tests show that the answers are real numbers.
    pub(super) fn fit_comparator(&mut self) {
        if let Comparator::Strict { has_fractions } = &mut self.work.comparator {
            *has_fractions = *has_fractions || self.tests.expects_fractions();
        }
    }

    /// Decodes the rules of the problem's package, if it has one, and applies their output limit.
    pub(super) fn load_package(&mut self) -> Result<Option<Arc<PackageRules>>, Failure> {
        if !self.work.comparator.is_package() {
            return Ok(None);
        }

        let rules = PackageRules::from_bytes(self.checker.as_deref().unwrap_or_default())
            .and_then(|rules| rules.for_tests(&self.tests))
            .map_err(|why| {
                Failure::new(FailureClass::Job, format!("read the rules of the package: {why}"))
            })?;

        self.work.limits.output_bytes = rules.output_bytes.min(OUTPUT_BYTES_MAX);
        Ok(Some(Arc::new(rules)))
    }

    /// Rejects a harness that is missing or too long.
    pub(super) fn check_harness(&self) -> Result<(), Failure> {
        let harness = self.harness.as_ref();
        if harness.map(Harness::digest) != self.work.task.harness().copied() {
            let message = "the harness is not the one that the task names";
            return Err(Failure::new(FailureClass::Job, message));
        }
        if harness.is_some_and(|harness| harness.source().len() > HARNESS_BYTES_MAX) {
            let message = format!("the benchmark's harness is longer than {HARNESS_BYTES_MAX} bytes");
            return Err(Failure::new(FailureClass::Job, message));
        }

        Ok(())
    }
}
