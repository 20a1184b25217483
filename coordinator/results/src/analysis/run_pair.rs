//! Compares two runs problem by problem.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::run::benchmark::DateWindow;
use serde::Serialize;

use super::against_sampling::{Outcome, Prices, SamplingComparison};
use super::judges::{RunJudges, deciding_timeouts};
use super::points::PointsComparison;
use super::shared_samples::SampleOrigins;
use crate::model::caveat::{Caveat, CaveatKind, Wording};
use crate::model::measurement::{Difference, Measurement};
use crate::model::retry::SampleCost;
use crate::model::run_data::{KeyedRun, RunData, SampleTableRow};
use crate::model::settings::Setting;
use crate::model::subject::RunSubject;
use crate::model::summary::SummaryDocument;
use crate::model::terms::ComparisonTerms;
use crate::model::test_caveats::TestCaveats;
use crate::sentences::fill;
use crate::statistics::detectable::{DetectableDifference, SampledRun};
use crate::statistics::paired::PairedComparison;

/// The comparison of two runs.
#[derive(Debug, Serialize)]
pub struct RunPair {
    /// The run directories or files, as the user specified them.
    pub(crate) a: String,
    /// The run that is compared with `a`.
    pub b: String,
    /// Each run's range of contest dates, if its problems have dates.
    #[serde(skip_serializing_if = "are_unknown")]
    pub(crate) windows: [Option<DateWindow>; 2],
    /// The names of the settings that differ.
    pub(crate) differing: Vec<String>,
    /// Each run's value for those of them that were observed, such as the answering model.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) observed: BTreeMap<String, [String; 2]>,
    /// The names of the settings that may differ, because a run has not recorded them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unknown: Vec<String>,
    /// The number of samples that begin with the same call in both runs, which are then not independent.
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub(crate) shared_samples: usize,
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub(crate) test_caveats: [TestCaveats; 2],
    /// The per-problem comparison, or `None` if the runs have no judged problem in common.
    pub(crate) paired: Option<PairedComparison>,
    /// Present only if both runs have points.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) points: Option<PointsComparison>,
    /// The difference that the runs could have detected, if the one that they show is not significant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detectable: Option<DetectableDifference>,
    /// Each run's total tokens and its cost in dollars, if known.
    pub(crate) tokens: [Option<u64>; 2],
    pub(crate) cost_usd: [Option<f64>; 2],
    /// Whether the runs give one model different prices.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) prices_differ: bool,
    /// Each run's model, method and benchmark.
    pub(crate) measured: [RunSubject; 2],
    /// The user's label for each run, or else the one that `b` has in its experiment.
    #[serde(skip)]
    pub(crate) labels: [Option<String>; 2],
    /// Each run's mean cost of one sample.
    pub(crate) sample_cost: [SampleCost; 2],
    /// `b` against retrying the samples of `a`, if `a` has several samples and public verdicts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) against_sampling: Option<SamplingComparison>,
    /// The caveats of both runs, each after the letter of its run, and those of their difference.
    pub(crate) caveats: Vec<Caveat>,
    #[serde(skip)]
    pub(crate) has_samples: [bool; 2],
    /// Whether `a` is of an older release, and its public verdicts could not be read.
    #[serde(skip)]
    pub(crate) lacks_public_verdicts: bool,
    /// Whether no sample of `b` has a verdict.
    #[serde(skip)]
    pub(crate) has_no_verdict: bool,
    /// Whether `a` has open samples.
    #[serde(skip)]
    pub(crate) is_baseline_open: bool,
}

/// An element of `compare --json`.
#[derive(Debug, Serialize)]
pub struct ConcludedPair<'p> {
    #[serde(flatten)]
    pair: &'p RunPair,
    #[serde(skip_serializing_if = "Option::is_none")]
    conclusion: Option<Conclusion<'p>>,
}

/// A comparison with retrying that names its sides, since those do not depend on the order of the runs.
#[derive(Debug, Serialize)]
struct Conclusion<'p> {
    method: &'p str,
    baseline: &'p str,
    outcome: Outcome,
    against_sampling: &'p SamplingComparison,
}

fn are_unknown(windows: &[Option<DateWindow>; 2]) -> bool {
    windows.iter().all(Option::is_none)
}

impl RunPair {
    /// Compares two runs. Returns `None` if either has no results.
    pub fn compare(a: KeyedRun<'_>, b: KeyedRun<'_>) -> Option<Self> {
        Self::with_first(&[a, b]).pop()
    }

    /// Compares each run with the first one, on the terms of their saved conclusions.
    pub(crate) fn with_first(runs: &[KeyedRun<'_>]) -> Vec<Self> {
        Self::on_terms(runs, &ComparisonTerms::from_saved(runs))
    }

    /// Like [`Self::with_first`], but on the given terms.
    pub(crate) fn on_terms(runs: &[KeyedRun<'_>], terms: &ComparisonTerms) -> Vec<Self> {
        let others = runs.iter().skip(1);
        others
            .filter_map(|other| Self::compute(runs[0], *other, terms))
            .collect()
    }

    /// Returns the name of the method of `b`.
    pub(crate) fn method_label(&self) -> Option<&str> {
        self.labels[1].as_deref().or(self.measured[1].shown_method())
    }

    /// Whether the runs could be compared as a method and retrying.
    pub fn has_outcome(&self) -> bool {
        self.against_sampling.is_some()
    }

    /// Whether to word the comparison with retrying. A user who compares two models with one method has not asked for it,
    /// so in that case it must have found a winner.
    pub fn is_worth_concluding(&self) -> bool {
        let [a, b] = &self.measured;
        let is_of_models = a.model != b.model && a.method == b.method;
        let outcome = self
            .against_sampling
            .as_ref()
            .map(|comparison| comparison.outcome);
        !is_of_models || outcome.is_some_and(Outcome::is_significant)
    }

    /// Returns the name that the outcome has in JSON, if there is one.
    pub fn outcome_name(&self) -> Option<&'static str> {
        Some(self.against_sampling.as_ref()?.outcome.into())
    }

    /// Adds the conclusion about `b`, or about `a` if `b` is the baseline. `concluding` has the baseline's comparisons.
    pub fn with_conclusion<'p>(&'p self, concluding: &'p [Self]) -> ConcludedPair<'p> {
        let about = |method: &str| concluding.iter().find(|pair| pair.b == method);
        let conclusion = about(&self.b).or_else(|| about(&self.a)).and_then(|pair| {
            let against_sampling = pair.against_sampling.as_ref()?;
            Some(Conclusion {
                method: &pair.b,
                baseline: &pair.a,
                outcome: against_sampling.outcome,
                against_sampling,
            })
        });

        ConcludedPair {
            pair: self,
            conclusion,
        }
    }

    /// Compares `b` with `a`.
    fn compute((a, run_a): KeyedRun<'_>, (b, run_b): KeyedRun<'_>, terms: &ComparisonTerms) -> Option<Self> {
        let runs = [run_a, run_b];
        let summaries = [run_a.scored_summary()?, run_b.scored_summary()?];

        let mut differences = Vec::new();
        let mut unknown = Vec::new();
        // Other programs do not record their settings, and name their problems differently.
        if summaries.iter().all(|summary| summary.provenance.is_some()) {
            let [measured_a, measured_b] = runs.map(Measurement::from_run);
            differences = measured_a.differences(&measured_b);
            unknown = Measurement::unknown_in(&[&measured_a, &measured_b])
                .into_iter()
                .map(Setting::heading)
                .collect();
        }

        let id = problem_id(&runs);
        let solved_a = run_a.solved(id);
        let solved_b = run_b.solved(id);
        let paired = PairedComparison::compute(&solved_a, &solved_b);

        let is_undecided = paired.as_ref().is_some_and(|paired| !paired.is_significant());
        let detectable = is_undecided.then(|| {
            DetectableDifference::compute(
                SampledRun {
                    solved: &solved_a,
                    is_greedy: is_greedy(run_a),
                },
                SampledRun {
                    solved: &solved_b,
                    is_greedy: is_greedy(run_b),
                },
            )
        });

        Some(Self {
            a: a.to_owned(),
            b: b.to_owned(),
            windows: summaries.map(|summary| summary.rules().window.clone()),
            differing: headings(&differences),
            observed: observed_values(&differences),
            unknown,
            shared_samples: SampleOrigins::from_run(run_a).shared_with(&SampleOrigins::from_run(run_b)),
            test_caveats: summaries.map(|summary| summary.test_caveats.clone()),
            paired,
            points: PointsComparison::compute(run_a, run_b, id),
            detectable,
            tokens: summaries.map(|summary| summary.token_usage.total.known()),
            cost_usd: summaries.map(SummaryDocument::exact_usd),
            prices_differ: prices_differ(
                summaries
                    .iter()
                    .filter_map(|summary| Some(&summary.cost.as_ref()?.prices)),
            ),
            measured: runs.map(labelled_subject),
            labels: runs.map(|run| run.label.clone()),
            sample_cost: runs.map(RunData::cost_of_one_sample),
            against_sampling: SamplingComparison::compute(run_a, run_b, &differences, terms),
            caveats: caveats_of(runs),
            is_baseline_open: !run_a.has_ended(),
            has_samples: runs.map(RunData::has_samples),
            lacks_public_verdicts: summaries[0].lacks_public_verdicts(),
            has_no_verdict: !run_b.rows.iter().any(|row| row.result.has_verdict()),
        })
    }
}

fn caveats_of(runs: [&RunData; 2]) -> Vec<Caveat> {
    let mut caveats = Vec::new();
    for (letter, run) in ["A", "B"].into_iter().zip(runs) {
        for mut caveat in run.summary.iter().flat_map(|summary| summary.caveats()) {
            caveat.text = caveat.text.about(&Wording::new(|_| letter));
            caveats.push(caveat);
        }
    }

    caveats.extend(different_comparators(runs));

    let judges = runs.map(|run| RunJudges::from_rows(&run.rows));
    let solved = runs.map(|run| run.solved(SampleTableRow::problem_id));
    let a = (&judges[0], &solved[0]);
    let b = (&judges[1], &solved[1]);
    caveats.extend(deciding_timeouts(a, b).or_else(|| deciding_timeouts(b, a)));
    caveats
}

/// Returns the caveat if a problem of both runs had another comparator or checker in each.
fn different_comparators([run_a, run_b]: [&RunData; 2]) -> Option<Caveat> {
    let rules_a = run_a.provenance()?;
    let rules_b = run_b.provenance()?;
    let ids_a: BTreeSet<&str> = run_a.rows.iter().map(SampleTableRow::problem_id).collect();
    let ids_b: BTreeSet<&str> = run_b.rows.iter().map(SampleTableRow::problem_id).collect();

    let count = ids_a
        .intersection(&ids_b)
        .filter(|id| rules_a.comparator_for(id) != rules_b.comparator_for(id))
        .count();
    if count == 0 {
        return None;
    }

    let text = Wording::new(|texts| fill(texts.warnings.different_comparators, &[&count]));
    let mut caveat = Caveat::new(CaveatKind::DifferentSettings, text);
    caveat.hint(|texts| texts.warnings.different_comparators_hint);
    Some(caveat)
}

fn labelled_subject(run: &RunData) -> RunSubject {
    let mut subject = run.subject();
    subject.method_label = run.label.clone().or(subject.method_label);
    subject
}

/// Returns the headings of the settings in which two runs differ, each once.
fn headings(differences: &[Difference]) -> Vec<String> {
    let mut headings = Vec::new();
    for setting in differences.iter().filter_map(Difference::shown_setting) {
        let heading = setting.heading();
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    headings
}

/// Returns the readable values of the observed differences, by their headings.
fn observed_values(differences: &[Difference]) -> BTreeMap<String, [String; 2]> {
    let mut values = BTreeMap::new();
    for difference in differences {
        if let Some(setting) = difference.shown_setting()
            && difference.aspect.is_observed()
            && !difference.has_hash()
        {
            values.insert(
                setting.heading(),
                [difference.earlier.clone(), difference.now.clone()],
            );
        }
    }
    values
}

/// Whether some model has different prices in these tables.
pub(crate) fn prices_differ<'p>(tables: impl Iterator<Item = &'p Prices>) -> bool {
    let mut first_prices = BTreeMap::new();
    tables
        .flatten()
        .any(|(model, price)| *first_prices.entry(model).or_insert(price) != price)
}

/// Whether a temperature of 0 reached the model.
fn is_greedy(run: &RunData) -> bool {
    let Some(provenance) = run.provenance() else {
        return false;
    };

    let sampling = provenance.sent_sampling();
    sampling.get("temperature").is_some_and(|value| value == 0.0)
}

/// Returns the function that matches problems across runs. The data set's ids are used if every run has them.
pub(crate) fn problem_id(runs: &[&RunData]) -> fn(&SampleTableRow) -> &str {
    let mut rows = runs.iter().flat_map(|run| &run.rows);
    if rows.all(|row| !row.source_id.is_empty()) {
        SampleTableRow::problem_id
    } else {
        SampleTableRow::problem
    }
}
