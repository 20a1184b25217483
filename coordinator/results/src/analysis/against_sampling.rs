//! Compares a method with retrying the samples of another run, at the same cost.
//!
//! Two runs and a table of prices enter. An outcome with its reasons leaves, or the baseline's next stage.

pub(crate) mod caveats;
mod costs;
mod drift;
mod figures;
mod handicaps;
mod next_stage;
mod reasons;
mod sides;
#[cfg(test)]
mod simulation;
mod terms;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::{Digest, GenerationMethod};
use roundhouse_text::number::percent;
use serde::Serialize;

use self::sides::{MissingAs, Sides};
use super::run_pair::problem_id;
use crate::model::caveat::Caveat;
use crate::model::judged_samples::JudgedSamples;
use crate::model::measurement::Difference;
use crate::model::retry::{CostUnit, RetryPoint};
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::terms::ComparisonTerms;
use crate::model::unequal_workers::UnequalWorkers;
use crate::statistics::paired::{LEVEL, draws};
use crate::statistics::pass_at::PassAt;
use crate::statistics::retry::{CostPosition, EqualCostTest, SignFlips};

pub use self::costs::compared_prices;
pub(crate) use self::drift::{DifferentDays, FingerprintChange};
pub use self::next_stage::NextStage;
pub(crate) use self::sides::SideFacts;
pub(crate) use crate::model::comparison::Reason;
pub(crate) use crate::statistics::retry::Outcome;
pub use roundhouse_core::limits::pricing::PriceTable as Prices;

/// A method against retrying. The figures leave out missing samples, but the outcome holds however those would end.
#[derive(Debug, Serialize)]
pub(crate) struct SamplingComparison {
    pub(crate) outcome: Outcome,
    /// Why we cannot tell, with the weightiest reason first. Empty for the other outcomes.
    pub(crate) reasons: Vec<Reason>,
    pub(crate) method: SideFacts,
    pub(crate) baseline: SideFacts,
    pub(crate) problems: usize,
    /// `None` if the costs cannot be compared.
    pub(crate) unit: Option<CostUnit>,
    #[serde(flatten)]
    pub(crate) test: EqualCostTest,
    /// The number of methods among which the level of the test is divided (Bonferroni's correction).
    pub(crate) methods: usize,
    /// The number of other methods, versions or arguments that were tried. Any makes `better` exploratory.
    pub(crate) other_tries: usize,
    /// Whether most answers of both sides come from the cache of `--answers`. That makes `better` exploratory, since they
    /// may be those of the very result that was to be confirmed. A method alone may just have repeated its own requests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) from_cache: bool,
    /// The number of the first stage that the saved conclusion had, and that is not at hand.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) missing_stage: Option<usize>,
    /// The id of the method's run.
    #[serde(skip)]
    pub(crate) run_id: String,
    #[serde(skip)]
    method_verdicts: Digest,
    #[serde(skip)]
    baseline_verdicts: Digest,
    /// The percentage of problems on which no sample passed the public tests.
    pub(crate) never_passed_public: f64,
    /// The percentage of the baseline's further samples that repeat an earlier program.
    pub(crate) identical_samples: f64,
    /// The number of samples that the figures leave out, in both runs.
    pub(crate) without_verdict: usize,
    pub(crate) only_public_tests: bool,
    /// Whether the scores are mean shares of the points.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) by_points: bool,
    /// The method's files that changed during its run.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) changed_files: BTreeSet<String>,
    /// The files that one of its samples has read and another has written.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) shared_files: BTreeSet<String>,
    /// The files from which it may have got replies that its cost leaves out. Any makes `better` exploratory.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) possible_caches: BTreeSet<String>,
    /// Whether those include files through which the samples of one problem may share their replies.
    #[serde(skip)]
    pub(crate) may_share_replies: bool,
    /// The baseline's model, if the method has called another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) retried_model: Option<String>,
    /// The models that only the method has called.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) other_models: Vec<String>,
    /// The differences between the workers of either side that do not change the outcome.
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub(crate) unequal_workers: UnequalWorkers,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) system_fingerprints: Option<FingerprintChange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) answer_days: Option<DifferentDays>,
    /// The settings that differ, each with its value for the method and for the baseline.
    pub(crate) differing: BTreeMap<String, [String; 2]>,
    /// Its own caveats, followed by those of both sides.
    pub(crate) caveats: Vec<Caveat>,
    #[serde(skip)]
    pub(crate) point: RetryPoint,
    #[serde(skip)]
    pub(crate) curve: Vec<RetryPoint>,
    #[serde(skip)]
    pub(crate) ceiling: Vec<PassAt>,
}

impl SamplingComparison {
    /// Compares one of the methods. Returns `None` if the baseline has no curve on the common problems.
    pub(super) fn compute(
        baseline: &RunData,
        method: &RunData,
        differences: &[Difference],
        terms: &ComparisonTerms,
    ) -> Option<Self> {
        let sides = Sides::collect(baseline, method, &terms.prices)?;
        let flips = SignFlips {
            level: LEVEL / terms.methods as f64,
            draws: draws(sides.baseline.problems.len()),
        };
        let Decision {
            outcome,
            reasons,
            test,
        } = Decision::reach(&sides, differences, flips);
        let [baseline_samples, method_samples] = sides.samples(MissingAs::LeftOut);
        let summaries = sides.baseline.summaries().chain(sides.method.summaries());
        let stage_count = baseline.later_stages.len();
        let unequal_workers =
            UnequalWorkers::for_comparison(summaries.map(|summary| &summary.unequal_workers));

        let summary = method.summary.as_ref()?;
        let faults = &summary.method_faults;
        let may_share_replies = method.has_samples() && !faults.shared_files.is_empty();
        let mut possible_caches = faults.earlier_files.clone();
        possible_caches.extend(
            terms
                .earlier_files
                .get(&summary.run_id)
                .into_iter()
                .flatten()
                .cloned(),
        );
        if may_share_replies {
            possible_caches.extend(faults.shared_files.iter().cloned());
        }
        let other_models = sides.models_of_method_only();

        let mut comparison = Self {
            outcome,
            reasons,
            caveats: handicaps::find(&sides, outcome, flips),
            method: sides.method.facts,
            baseline: sides.baseline.facts,
            problems: baseline_samples.by_problem.len(),
            unit: sides.unit,
            test,
            methods: terms.methods,
            other_tries: 0,
            missing_stage: (stage_count < terms.later_stages).then_some(stage_count + 2),
            from_cache: is_mostly_cached(method) && is_mostly_cached(baseline),
            run_id: summary.run_id.clone(),
            method_verdicts: method.verdicts_hash(),
            baseline_verdicts: baseline.verdicts_hash(),
            never_passed_public: percent_never_passing_public(&baseline_samples),
            identical_samples: percent_identical(baseline, problem_id(&[baseline, method])),
            without_verdict: sides.missing(),
            only_public_tests: baseline.summary.as_ref()?.has_only_public_tests(),
            by_points: baseline.has_points(),
            changed_files: faults.changed_files.clone(),
            shared_files: faults.shared_files.clone(),
            possible_caches,
            may_share_replies,
            retried_model: (!other_models.is_empty()).then(|| baseline.subject().model),
            other_models,
            unequal_workers,
            system_fingerprints: FingerprintChange::find(&sides),
            answer_days: DifferentDays::find(&sides),
            differing: other_explanations(differences),
            point: *method_samples.curve().first()?,
            curve: baseline_samples.curve(),
            ceiling: baseline_samples.ceiling(),
        };
        comparison.add_caveats(&sides);

        // What a conclusion has found stays, even if its stages or the other tries are not at hand.
        let saved = method.terms.as_ref().and_then(|terms| terms.result.as_ref());
        if let Some(saved) = saved
            && comparison.missing_stage.is_some()
            && comparison.outcome == saved.figures.outcome
        {
            comparison.keep_reservations(saved.figures.caveats());
        }
        comparison.count_tries(saved.map_or(0, |saved| saved.figures.other_tries));
        Some(comparison)
    }

    /// Raises the number of other tries to `count`.
    pub(super) fn count_tries(&mut self, count: usize) {
        self.other_tries = self.other_tries.max(count);
        caveats::set_tries(&mut self.caveats, self.other_tries, self.outcome);
    }
}

fn is_mostly_cached(run: &RunData) -> bool {
    run.summary.as_ref().is_some_and(|summary| {
        let tokens = &summary.token_usage;
        u64::from(tokens.reused.calls) > tokens.calls / 2
    })
}

/// An outcome, and what it rests on.
struct Decision {
    outcome: Outcome,
    reasons: Vec<Reason>,
    test: EqualCostTest,
}

impl Decision {
    fn reach(sides: &Sides<'_>, differences: &[Difference], flips: SignFlips) -> Self {
        let test_with = |missing_as| {
            let [baseline, method] = sides.tries(missing_as);
            EqualCostTest::compute(&baseline, &method, flips)
        };
        let mut test = test_with(MissingAs::LeftOut);
        let mut reasons = Reason::before_testing(sides, differences);

        // This is an extreme-case analysis, which assumes nothing about why a sample is missing.
        let samples = sides.missing();
        let changes_outcome = |missing_as| test_with(missing_as).outcome() != test.outcome();
        let depends_on_missing = samples > 0
            && (changes_outcome(MissingAs::MethodWins) || changes_outcome(MissingAs::MethodLoses));
        let is_settled = test.outcome().is_significant() && !depends_on_missing;

        let mut open = sides.open();
        if test.outcome() == Outcome::NoDifferenceFound && test.position == CostPosition::Beyond {
            open += sides.baseline.open_in_next_stage;
        }

        if open > 0 && !is_settled {
            reasons.push(Reason::Unfinished { samples: open });
        } else if depends_on_missing {
            reasons.push(Reason::MissingSamples { samples });
        } else if sides.method.runs.iter().all(|run| run.has_only_crashed()) {
            // Crashes count as failures, but crashes alone say nothing about a method's score.
            let samples = sides.method.tries().count();
            reasons.push(Reason::MissingSamples { samples });
        }
        reasons.extend(Reason::against_lead(sides, &test));

        let outcome = if reasons.is_empty() {
            test.outcome()
        } else {
            Outcome::CannotTell
        };
        test.significant = outcome.is_significant();
        Self {
            outcome,
            reasons,
            test,
        }
    }
}

/// Returns the percentage of problems on which every sample failed the public tests.
fn percent_never_passing_public(samples: &JudgedSamples) -> f64 {
    let never_passing = samples
        .by_problem
        .values()
        .filter(|samples| samples.iter().all(|sample| sample.passed_public == Some(false)))
        .count();
    percent(never_passing as f64, samples.by_problem.len() as f64)
}

/// Returns the percentage of samples that repeat an earlier program of their problem. First samples do not count.
fn percent_identical(run: &RunData, id: fn(&SampleTableRow) -> &str) -> f64 {
    let programs: Vec<_> = run
        .rows
        .iter()
        .filter_map(|row| Some((id(row), row.program?)))
        .collect();
    let problems: BTreeSet<&str> = programs.iter().map(|(problem, _)| *problem).collect();
    let distinct_programs: BTreeSet<_> = programs.iter().collect();

    let later_samples = programs.len() - problems.len();
    let repeated = programs.len() - distinct_programs.len();
    percent(repeated as f64, later_samples as f64)
}

/// Returns the best unit in which all points have a cost. A price of 0 is no measure.
pub(crate) fn common_unit(points: &[RetryPoint]) -> Option<CostUnit> {
    let is_known = |unit: &CostUnit| points.iter().all(|point| unit.measure(point.cost) > Some(0.0));
    CostUnit::ALL.into_iter().find(is_known)
}

/// Picks those of the differences from a baseline to a method that could also explain their scores.
fn other_explanations(differences: &[Difference]) -> BTreeMap<String, [String; 2]> {
    let mut settings = BTreeMap::new();
    for difference in differences {
        let is_shown = difference.shown_setting().is_some() || difference.name == "model";
        if is_shown && difference.name != "samples" {
            let values = [difference.now.clone(), difference.earlier.clone()];
            settings.insert(difference.name.clone(), values);
        }
    }

    // Each method has its own prompts. Only a baseline that is not plain sampling is worth naming as a method.
    if let Some(methods) = settings.get("method").cloned() {
        let [_, baseline_method] = &methods;
        if baseline_method == <&str>::from(GenerationMethod::Direct) {
            settings.remove("method");
        }
        settings.insert("prompts".to_owned(), methods);
    }

    settings
}
