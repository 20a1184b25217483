//! Collects a run's public verdicts and costs, from which the curve of retrying follows.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_proto::{EvaluationReport, ProblemSpec, Tier, Verdict};
use serde::Serialize;

use super::points::share_of;
use crate::files::evaluation::{EVALUATION_FILE, EvaluationView};
use crate::files::ledger::sample_cost;
use crate::files::run_dir::ProblemReader;
use crate::model::retry::{RetryPoint, SampleCost};
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::summary::SummaryDocument;
use crate::statistics::pass_at::PassAt;
use crate::statistics::retry::{RetrySample, best_of, curve};

/// How costs are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CostUnit {
    Usd,
    Tokens,
}

impl CostUnit {
    /// The units, with the preferred one first.
    pub(crate) const ALL: [Self; 2] = [Self::Usd, Self::Tokens];

    pub(crate) fn of(self, cost: SampleCost) -> Option<f64> {
        match self {
            Self::Usd => cost.cost_usd,
            Self::Tokens => cost.tokens,
        }
    }
}

/// The samples that have a verdict, by problem. So an infrastructure error is never a failed try.
#[derive(Debug, Default)]
pub(crate) struct JudgedSamples(pub(super) BTreeMap<String, Vec<JudgedSample>>);

#[derive(Debug)]
pub(super) struct JudgedSample {
    pub(super) public: Option<bool>,
    score: f64,
    cost: SampleCost,
}

impl JudgedSamples {
    pub(crate) fn of(run: &RunData, id: fn(&SampleTableRow) -> &str) -> Self {
        let mut all = Self::default();
        for row in run
            .rows
            .iter()
            .filter(|row| row.result.has_verdict() && !row.examples_unjudged)
        {
            all.0.entry(id(row).to_owned()).or_default().push(JudgedSample {
                public: row.passed_public,
                score: row.score(),
                cost: row.cost.unwrap_or_default(),
            });
        }
        all
    }

    pub(super) fn add(
        &mut self,
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        report: Option<&EvaluationReport>,
    ) {
        if problem.outcome.has_verdict() && !has_unjudged_examples(run, spec, problem) {
            self.0
                .entry(run.data_set.row_of(spec).to_string())
                .or_default()
                .push(JudgedSample {
                    public: passed_public(run, spec, problem, report),
                    score: share_of(spec, problem, report),
                    cost: sample_cost(run, problem),
                });
        }
    }

    /// Returns the samples with the given measure of their cost, unless one is unknown.
    pub(super) fn costing(&self, cost: impl Fn(SampleCost) -> Option<f64>) -> Option<Vec<Vec<RetrySample>>> {
        let of = |sample: &JudgedSample| {
            // A problem without public tests gets one try.
            let (is_accepted, score) = (sample.public != Some(false), sample.score);
            cost(sample.cost).map(|cost| RetrySample {
                is_accepted,
                score,
                cost,
            })
        };
        self.0
            .values()
            .map(|samples| samples.iter().map(of).collect())
            .collect()
    }

    /// Returns the results for each k. The first has Pass@1 and the cost of one sample.
    pub(super) fn curve(&self) -> Vec<RetryPoint> {
        let [usd, tokens] =
            CostUnit::ALL.map(|unit| self.costing(|cost| unit.of(cost)).map(|all| curve(&all)));
        let tries = curve(&self.costing(|_| Some(1.0)).unwrap_or_default());
        let point = |(n, (samples, score)): (usize, _)| {
            let [cost_usd, tokens] = [&usd, &tokens].map(|curve| curve.as_ref().map(|curve| curve[n].0));
            let cost = SampleCost { tokens, cost_usd };
            RetryPoint { score, samples, cost }
        };
        tries.into_iter().enumerate().map(point).collect()
    }

    /// Returns the curve of retrying, which is empty without several samples and public verdicts.
    pub(super) fn points(&self) -> Vec<RetryPoint> {
        let can_retry = self.0.values().all(|samples| samples.len() > 1)
            && self.0.values().flatten().any(|it| it.public.is_some());
        if can_retry { self.curve() } else { Vec::new() }
    }

    /// Returns what a choice by the hidden tests would score, for each k.
    pub(super) fn ceiling(&self) -> Vec<PassAt> {
        best_of(&self.costing(|_| Some(0.0)).unwrap_or_default())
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
    let passes = |report: &EvaluationReport| match problem.examples {
        Some(_) => report.verdict() == Verdict::Accepted,
        // With points, it is enough that the checker accepts an output, whatever its score.
        None if report.points.is_some() => {
            let public_n = spec
                .tiers
                .iter()
                .find(|(tier, _)| *tier == Tier::Public)
                .map_or(0, |(_, n)| *n);
            let mut public = report.cases.iter().take(public_n as usize);
            public.all(|case| case.verdict == Verdict::Accepted || case.score().is_some())
        }
        None => spec.passes(&[Tier::Public], &report.cases),
    };
    (problem.outcome.has_verdict()
        && has_public_tests(run, spec)
        && !has_unjudged_examples(run, spec, problem))
    .then(|| report.is_some_and(passes))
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
    /// Whether the public tests are all the tests, so that retrying is pass@k.
    pub(crate) fn has_only_public_tests(&self) -> bool {
        self.tiers.keys().eq([&Tier::Public])
    }

    /// Whether the run would have a curve, had its release recorded the public verdicts.
    pub(crate) fn lacks_public_verdicts(&self) -> bool {
        self.retry.is_none() && self.pass_at_k.len() > 1 && self.tiers.contains_key(&Tier::Public)
    }
}

impl RunData {
    /// Gives a run of an older release its public verdicts and its curve, if `run_dir` has every `evaluation.json`.
    #[must_use]
    pub fn with_public_verdicts(mut self, run_dir: &Path) -> Self {
        if self.summary.as_ref().is_some_and(|it| it.lacks_public_verdicts())
            && let Some(verdicts) = self.read_public_verdicts(run_dir)
        {
            for (row, verdict) in self.rows.iter_mut().zip(verdicts) {
                row.passed_public = verdict;
            }
            let points = JudgedSamples::of(&self, SampleTableRow::problem).points();
            if let Some(summary) = self.summary.as_mut().and_then(Arc::get_mut) {
                summary.retry = Some(points);
            }
        }
        self
    }

    fn read_public_verdicts(&self, run_dir: &Path) -> Option<Vec<Option<bool>>> {
        let files = ProblemReader::open(run_dir).ok()?;
        let (mut has_public, mut passed) = (BTreeMap::new(), vec![false; self.rows.len()]);
        for (row, passed) in self
            .rows
            .iter()
            .zip(&mut passed)
            .filter(|(row, _)| !row.verdict.is_empty())
        {
            let text = files
                .has(&row.id)
                .then(|| files.text(&row.id, EVALUATION_FILE))?
                .ok()??;
            let mut tests = serde_json::from_str::<EvaluationView>(&text).ok()?.tests;
            tests.retain(|test| test.tier == <&str>::from(Tier::Public));
            has_public.insert(row.problem(), !tests.is_empty());
            *passed = tests
                .iter()
                .all(|test| test.verdict == <&str>::from(Verdict::Accepted));
        }
        // If no sample of a problem has a program, nothing shows its tests. It is assumed to have public ones.
        let verdict = |(row, passed): (&SampleTableRow, bool)| {
            (has_public.get(row.problem()) != Some(&false)).then_some(passed)
        };
        Some(self.rows.iter().zip(passed).map(verdict).collect())
    }

    /// Returns the mean cost of the judged samples. If one is unknown, a finished run's total is divided instead.
    pub(crate) fn cost_of_one_sample(&self) -> SampleCost {
        let rows = Vec::from_iter(self.rows.iter().filter(|row| row.result.has_verdict()));
        let summary = self.summary.as_deref().filter(|_| rows.len() == self.rows.len());
        let total = SampleCost {
            tokens: summary
                .and_then(|it| it.token_usage.total.known())
                .map(|tokens| tokens as f64),
            cost_usd: summary
                .filter(|it| it.token_usage.reused.calls == 0)
                .and_then(SummaryDocument::exact_usd),
        };
        let [cost_usd, tokens] = CostUnit::ALL.map(|unit| {
            let sum: Option<f64> = rows.iter().map(|row| unit.of(row.cost?)).sum();
            Some(sum.or(unit.of(total))? / rows.len() as f64).filter(|mean| mean.is_finite())
        });
        SampleCost { tokens, cost_usd }
    }
}
