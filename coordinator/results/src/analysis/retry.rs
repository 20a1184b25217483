//! Collects a run's public verdicts and costs, from which the curve of retrying follows.

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_proto::package::scoring::Scoring;
use roundhouse_proto::{CaseResult, EvaluationReport, ProblemSpec, Tier, Verdict};

use super::points::share_of;
use crate::files::blobs::BlobReader;
use crate::files::judged::package_rules;
use crate::files::ledger::sample_cost;
use crate::model::judged_samples::{JudgedSample, JudgedSamples};
use crate::model::retry::{CostUnit, ErrorCause, SampleCost};
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::summary::SummaryDocument;

impl JudgedSamples {
    pub(super) fn add(
        &mut self,
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        report: Option<&EvaluationReport>,
        blobs: &dyn BlobReader,
    ) {
        if !problem.is_scored() || has_unjudged_examples(run, spec, problem) {
            return;
        }

        let problem_id = run.data_set.row_of(spec).to_string();
        let passed_public = if problem.counts_as_failed {
            has_public_tests(run, spec).then_some(false)
        } else {
            passed_public(run, spec, problem, report)
        };
        let sample = JudgedSample {
            stage: 0,
            passed_public,
            public_score: public_score(run, spec, report, blobs),
            score: share_of(spec, problem, report),
            cost: sample_cost(run, problem),
        };
        self.by_problem.entry(problem_id).or_default().push(sample);
    }
}

/// Whether a sample passed all public tests. They run first, so no hidden test can cause one to be skipped.
/// `report` is the one on the examples, if there is one.
pub(crate) fn passed_public(
    run: &RunSpec,
    spec: &ProblemSpec,
    problem: &ProblemSummary,
    report: Option<&EvaluationReport>,
) -> Option<bool> {
    if !problem.outcome.has_verdict()
        || !has_public_tests(run, spec)
        || has_unjudged_examples(run, spec, problem)
    {
        return None;
    }
    let Some(report) = report else {
        return Some(false);
    };

    let passed = if problem.examples.is_some() {
        report.verdict() == Verdict::Accepted
    } else if report.points.is_some() {
        // With points, it is enough that the checker accepts an output, whatever its score.
        let mut public_cases = report.cases.iter().take(public_count(spec));
        public_cases.all(|case| case.verdict == Verdict::Accepted || case.score().is_some())
    } else {
        spec.passes(&[Tier::Public], &report.cases)
    };
    Some(passed)
}

/// Returns the mean share of their marks that a program earned on the public tests, if its problem has points.
pub(crate) fn public_score(
    run: &RunSpec,
    spec: &ProblemSpec,
    report: Option<&EvaluationReport>,
    blobs: &dyn BlobReader,
) -> Option<f64> {
    let report = report.filter(|report| report.points.is_some())?;
    let cases = report.cases.get(..public_count(spec))?;
    if cases.is_empty() {
        return None;
    }

    let scoring = package_rules(run.comparator_of(spec), spec, blobs)?.scoring?;
    let shares = cases
        .iter()
        .enumerate()
        .map(|(index, case)| share_of_test(case, full_marks(&scoring, index)));
    Some(shares.sum::<f64>() / cases.len() as f64)
}

fn public_count(spec: &ProblemSpec) -> usize {
    let public_tier = spec.tiers.iter().find(|(tier, _)| *tier == Tier::Public);
    public_tier.map_or(0, |(_, count)| *count as usize)
}

/// Returns the most that a test can score. One that earns no points has the scale of the most valuable test.
fn full_marks(scoring: &Scoring, test: usize) -> f64 {
    // Only a package's grader knows what a score means, so any score counts as full.
    if scoring.root.grading.is_some() {
        return f64::NEG_INFINITY;
    }

    let mut own = 0.0_f64;
    let mut highest = 0.0_f64;
    scoring.root.for_each_test(&mut |case, points| {
        highest = highest.max(points);
        if case == test {
            own = own.max(points);
        }
    });

    let points = if own > 0.0 { own } else { highest };
    points.min(scoring.max)
}

/// The verdict of a test with a score is not read, because it depends on the points of the hidden tests.
fn share_of_test(case: &CaseResult, full_marks: f64) -> f64 {
    let is_share = case.assessment.as_ref().is_some_and(|feedback| feedback.is_share);
    let scale = if is_share { 1.0 } else { full_marks };

    match case.score() {
        Some(score) if score >= scale => 1.0,
        Some(score) => (score / scale).max(0.0),
        None => (case.verdict == Verdict::Accepted).into(),
    }
}

/// Whether a program has its verdict, but its examples have none.
pub(super) fn has_unjudged_examples(run: &RunSpec, spec: &ProblemSpec, problem: &ProblemSummary) -> bool {
    let is_judged = matches!(problem.outcome, ProblemOutcome::Judged { .. });
    is_judged && run.examples_of(spec).is_some() && problem.examples.is_none()
}

/// Whether the final programs of a problem run on public tests.
pub fn has_public_tests(run: &RunSpec, spec: &ProblemSpec) -> bool {
    run.examples_of(spec).is_some() || spec.tiers.iter().any(|(tier, n)| *tier == Tier::Public && *n > 0)
}

impl SummaryDocument {
    /// Whether the public tests are all the tests, so that retrying is pass@k. Hidden tests that only repeat them do
    /// not count.
    pub(crate) fn has_only_public_tests(&self) -> bool {
        let caveat = self.test_caveats.only_public;
        self.tiers.keys().eq([&Tier::Public]) || caveat.is_some_and(|found| found.samples == found.of)
    }

    /// Whether the run would have a curve, had its release recorded the public verdicts.
    pub(crate) fn lacks_public_verdicts(&self) -> bool {
        self.retry.is_none() && self.pass_at_k.len() > 1 && self.tiers.contains_key(&Tier::Public)
    }
}

impl RunData {
    /// Whether a server or the judge lost or refused one of this run's samples, so that repeating it may help.
    pub fn has_lost_samples(&self) -> bool {
        self.rows.iter().any(|row| {
            row.examples_unjudged || matches!(row.error_cause, Some(ErrorCause::Loss | ErrorCause::Refusal))
        })
    }

    /// Returns the mean cost of the judged samples. If one is unknown, a finished run's total is divided instead.
    pub(crate) fn cost_of_one_sample(&self) -> SampleCost {
        let judged: Vec<&SampleTableRow> = self.rows.iter().filter(|row| row.result.has_verdict()).collect();

        let mut run_total = SampleCost::default();
        if let Some(summary) = &self.summary
            && judged.len() == self.rows.len()
        {
            run_total.tokens = summary.token_usage.total.known().map(|tokens| tokens as f64);
            if summary.token_usage.reused.calls == 0 {
                run_total.cost_usd = summary.exact_usd();
            }
        }

        let mean_in = |unit: CostUnit| {
            let sum: Option<f64> = judged.iter().map(|row| unit.measure(row.cost?)).sum();
            let total = sum.or(unit.measure(run_total))?;
            let mean = total / judged.len() as f64;
            mean.is_finite().then_some(mean)
        };
        SampleCost {
            tokens: mean_in(CostUnit::Tokens),
            cost_usd: mean_in(CostUnit::Usd),
        }
    }
}
