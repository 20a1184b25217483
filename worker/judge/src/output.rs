//! Reads a program's stdout incrementally, and derives a `verdict`.
//!
//! Depending on the task, [`OutputReader`] compares the output with the expected output (`comparator`), parses a
//! function driver's report (`function`), searches for the marker that a passing test prints (`joined`), or buffers the
//! output for a checker. `clip` keeps the head and tail of the output for the report. This module never starts a
//! process.

pub(crate) mod clip;
pub(crate) mod comparator;
pub(crate) mod function;
pub(crate) mod joined;
pub(crate) mod package;
pub(crate) mod verdict;

use roundhouse_proto::{Case, Clip, EvaluateWork, Harness, TaskType};

use self::clip::ClipCollector;
use self::comparator::{MatchStatus, OutputComparison};
use self::function::DriverReport;
use self::joined::ProofSearch;
use self::verdict::OutputMatch;

/// Processes the output of one run.
#[derive(Debug)]
pub(crate) enum OutputReader<'e> {
    /// Compares a program's output with the expected output.
    Program {
        comparison: OutputComparison<'e>,
        clip: ClipCollector,
    },
    /// Buffers a program's output for a checker or a statement rule, up to the sandbox's output limit.
    Checked { kept: Vec<u8>, clip: ClipCollector },
    /// Parses a function driver's report.
    Function(DriverReport),
    /// For a test that shares the program's source file, looks for the marker that the test prints when it passes.
    Joined(ProofSearch),
}

/// The result of reading a run's entire output.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReadResult {
    /// The comparison is complete.
    Output(OutputMatch),
    /// A checker or a statement rule may have to judge this output.
    Kept(Vec<u8>),
    /// A function task's test code failed for the given reason. The program is not at fault.
    InvalidCase(String),
    /// The harness did not run to completion. Contains the reason if the harness raised an exception.
    HarnessFailed(String),
}

impl<'e> OutputReader<'e> {
    /// Creates a reader for one test case.
    pub(crate) fn new(
        work: &EvaluateWork,
        harness: Option<&Harness>,
        program: &[u8],
        case: &'e Case,
    ) -> Self {
        if work.task.is_function() {
            let report = DriverReport::new(program, &case.input, harness, work.collected_chars());
            return Self::Function(report);
        }
        if let TaskType::Joined { .. } = work.task {
            let token = function::token(program, &case.input);
            return Self::Joined(ProofSearch::new(&token, work.collected_chars()));
        }

        let clip = ClipCollector::new(work.collected_chars());
        let has_second_rule = work.statement_rule_for(case.tier).is_some();
        match OutputComparison::new(work.comparator, &case.expected) {
            Some(comparison) if !has_second_rule => Self::Program { comparison, clip },
            Some(_) | None => Self::Checked {
                kept: Vec::new(),
                clip,
            },
        }
    }

    /// Consumes the next chunk, which may end at any byte. Returns whether the output could still turn out to be
    /// correct.
    pub(crate) fn feed(&mut self, chunk: &[u8]) -> MatchStatus {
        match self {
            Self::Program { comparison, clip } => {
                clip.push(chunk);
                return comparison.feed(chunk);
            }
            Self::Checked { kept, clip } => {
                clip.push(chunk);
                kept.extend_from_slice(chunk);
            }
            Self::Function(report) => report.feed(chunk),
            Self::Joined(search) => search.feed(chunk),
        }
        MatchStatus::Possible
    }

    /// Finishes reading at EOF. Returns the result, and the excerpt for the report.
    pub(crate) fn finish(self) -> (ReadResult, Clip) {
        match self {
            Self::Program { comparison, clip } => {
                let output = if comparison.finish() {
                    OutputMatch::Agrees
                } else {
                    OutputMatch::Differs
                };
                (ReadResult::Output(output), clip.finish())
            }
            Self::Checked { kept, clip } => (ReadResult::Kept(kept), clip.finish()),
            Self::Function(report) => report.finish(),
            Self::Joined(search) => {
                let (output, clip) = search.finish();
                (ReadResult::Output(output), clip)
            }
        }
    }
}
