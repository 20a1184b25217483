//! Divides a run's failed samples by cause, and notices when unusually many failed before a test could judge their logic.
//! Such an *early failure* is often the fault of a setting, the server or the extraction rather than of the model.

pub(super) mod capped_recursion;
pub mod messages;
mod sample;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::ProblemSummary;
use roundhouse_proto::{EvaluationReport, ProblemSpec};
use roundhouse_text::number::percent;

use crate::files::blobs::BlobReader;
use crate::files::judged::report_of;
use crate::model::failures::{ExceptionCount, FailureCause, FailureSummary, FailureWarning};
use crate::statistics::pass_at::so_far;

pub(super) use self::sample::last_answer_of_coder;
pub use self::sample::{SampleFailure, has_failed_import};

/// The percentage of early failures that causes the warning. Published answers of ordinary models, all in Python,
/// had at most 8 % on HumanEval, CRUXEval, LiveCodeBench and APPS, and 18 % on CodeContests. The small Qwen3 0.6B Base
/// reaches 22 % on MBPP.
const UNUSUAL_PERCENT: f64 = 100.0 / 3.0;
/// The same for compile errors in a language with static types, where they are an ordinary way to fail. This is an
/// estimate, because those published answers are all in Python.
const UNUSUAL_PERCENT_WITH_TYPES: f64 = 75.0;
/// The number of problems that must have an early failure, unless the run has fewer.
const PROBLEMS_MIN: usize = 5;
/// The number of samples that must have one.
const SAMPLES_MIN: usize = 3;
/// The number of exceptions that are listed.
const EXCEPTIONS_MAX: usize = 5;

/// Counts failures, one sample at a time.
#[derive(Debug, Default)]
pub struct FailureTally {
    /// The number of samples that passed or failed.
    total: usize,
    causes: BTreeMap<FailureCause, usize>,
    exceptions: BTreeMap<String, usize>,
    failed_imports: usize,
    /// The failures that may be early, keyed by the form of their message.
    groups: BTreeMap<String, FailureGroup>,
}

/// Failures with the same form of message.
#[derive(Debug)]
struct FailureGroup {
    first: SampleFailure,
    example: String,
    samples: usize,
    /// The rows of their problems in the data set.
    rows: BTreeSet<u32>,
}

impl FailureTally {
    /// Adds a sample, unless it has no verdict or its evaluation report cannot be read.
    pub fn read(
        &mut self,
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        blobs: &dyn BlobReader,
    ) {
        if problem.outcome.is_pass() {
            self.add(run, spec, problem, None);
        } else if let Ok(report) = report_of(spec, problem, blobs) {
            self.add(run, spec, problem, report.as_ref());
        }
    }

    pub(super) fn add(
        &mut self,
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        report: Option<&EvaluationReport>,
    ) {
        if problem.outcome.has_verdict() {
            self.total += 1;
        }
        let Some(failure) = SampleFailure::classify(run, spec, problem, report) else {
            return;
        };

        *self.causes.entry(failure.cause).or_default() += 1;
        self.failed_imports += usize::from(report.is_some_and(has_failed_import));
        if failure.cause == FailureCause::Crash {
            let name = messages::exception_name(&failure.message);
            *self.exceptions.entry(name.to_owned()).or_default() += 1;
        }

        if failure.remedy.is_some() {
            let form = messages::form_of(&failure.message);
            let group = self.groups.entry(form).or_insert_with(|| FailureGroup {
                first: failure,
                example: spec.name.clone(),
                samples: 0,
                rows: BTreeSet::new(),
            });
            group.samples += 1;
            group.rows.insert(run.data_set.row_of(spec));
        }
    }

    /// Returns the summary of the samples so far.
    pub fn summary(&self, run: &RunSpec) -> FailureSummary {
        let mut exceptions: Vec<ExceptionCount> = self
            .exceptions
            .iter()
            .map(|(name, &samples)| ExceptionCount {
                name: name.clone(),
                samples,
            })
            .collect();
        exceptions.sort_by_key(|exception| std::cmp::Reverse(exception.samples));
        exceptions.truncate(EXCEPTIONS_MAX);

        let early = samples_of(&self.early());
        FailureSummary {
            causes: self.causes.clone(),
            exceptions,
            early,
            failed_imports: self.failed_imports,
            capped_recursion: BTreeMap::new(),
            warning: self.warning(run, percent(early as f64, self.total as f64)),
        }
    }

    /// Returns the warning for a run in progress, once the share is unusual with 95 % confidence. The samples must belong
    /// to different problems. `generated` also counts the samples whose programs still wait for their verdicts.
    pub fn warning_so_far(&self, run: &RunSpec, generated: usize) -> Option<FailureWarning> {
        let lower_bound =
            |part: usize, all: usize| so_far(part as u64, all as u64).map_or(0.0, |share| share.low);

        let mut early = self.early();
        let percent_of_generated = lower_bound(samples_of(&early), generated);

        // A sample without a program needs no judge, so such samples are too frequent among the first verdicts.
        early.retain(|group| group.first.has_program);
        let percent_of_judged = lower_bound(samples_of(&early), self.total);

        self.warning(run, percent_of_generated.max(percent_of_judged))
    }

    /// Returns the early failures. An ordinary exception counts only if, with one message, it outnumbers all of them
    /// and reaches `UNUSUAL_PERCENT` by itself.
    fn early(&self) -> Vec<&FailureGroup> {
        let (mut early, others): (Vec<_>, Vec<_>) =
            self.groups.values().partition(|group| group.first.is_early);

        if let Some(commonest) = others.into_iter().max_by_key(|group| group.samples)
            && commonest.samples > samples_of(&early)
            && percent(commonest.samples as f64, self.total as f64) >= UNUSUAL_PERCENT
        {
            early.push(commonest);
        }

        early
    }

    fn warning(&self, run: &RunSpec, early_percent: f64) -> Option<FailureWarning> {
        let early = self.early();
        let commonest = early.iter().max_by_key(|group| group.samples)?;
        let early_samples = samples_of(&early);
        let rows: BTreeSet<&u32> = early.iter().flat_map(|group| &group.rows).collect();

        let is_enough = rows.len() >= PROBLEMS_MIN.min(run.problem_count()) && early_samples >= SAMPLES_MIN;
        let is_unusual = early_percent >= self.unusual_percent(run, early_samples);
        if !is_enough || !is_unusual {
            return None;
        }

        Some(FailureWarning {
            early: early_samples,
            total: self.total,
            message: commonest.first.message.clone(),
            cause: Some(commonest.first.cause),
            with_message: commonest.samples,
            example: commonest.example.clone(),
            remedy: commonest.first.remedy?,
        })
    }

    /// Returns the lowest percentage of early failures at which this run gets the warning.
    fn unusual_percent(&self, run: &RunSpec, early_samples: usize) -> f64 {
        let language = run.session.language;
        let has_types = !language.definition().entry_points.is_empty() || language.has_tag("typescript");

        let compile_errors = self.causes.get(&FailureCause::CompileError).copied().unwrap_or(0);
        let other_failures = early_samples.saturating_sub(compile_errors);

        if has_types && percent(other_failures as f64, self.total as f64) < UNUSUAL_PERCENT {
            UNUSUAL_PERCENT_WITH_TYPES
        } else {
            UNUSUAL_PERCENT
        }
    }
}

fn samples_of(groups: &[&FailureGroup]) -> usize {
    groups.iter().map(|group| group.samples).sum()
}

#[cfg(test)]
mod tests;
