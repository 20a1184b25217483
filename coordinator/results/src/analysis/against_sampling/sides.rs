//! Collects the samples of a method and of its baseline, by the same rules.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::views::outage::{ServerResponse, ends_in_outage};
use roundhouse_proto::StopReason;
use serde::Serialize;

use super::{Prices, costs};
use crate::analysis::run_pair::problem_id;
use crate::model::judged_samples::{JudgedSample, JudgedSamples};
use crate::model::retry::{CostUnit, ErrorCause};
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::summary::{SampleOutcome, SummaryDocument};
use crate::statistics::retry::RetrySample;

/// Retrying gives up on a prompt that was refused this often, and never answered. Refusals are free, so no cost would
/// end them.
const REFUSALS_MAX: usize = 8;

/// Both runs' samples of the problems that both were given.
#[derive(Clone)]
pub(super) struct Sides<'r> {
    pub(super) baseline: Side<'r>,
    pub(super) method: Side<'r>,
    /// `None` if the costs cannot be compared.
    pub(super) unit: Option<CostUnit>,
}

#[derive(Clone)]
pub(super) struct Side<'r> {
    /// The run of each stage.
    pub(super) runs: Vec<&'r RunData>,
    /// Each problem's samples, ordered by stage.
    pub(super) problems: BTreeMap<&'r str, Vec<Try<'r>>>,
    /// The models that were called, and whether each has a price above 0.
    pub(super) models: BTreeMap<&'r str, bool>,
    pub(super) facts: SideFacts,
    /// The open samples of a stage that retrying would reach. `problems` leaves that stage out.
    pub(super) open_in_next_stage: usize,
}

/// A sample as the comparison counts it.
#[derive(Clone)]
pub(super) struct Try<'r> {
    pub(super) row: &'r SampleTableRow,
    pub(super) fate: Fate,
    pub(super) sample: JudgedSample,
    /// Whether a refusal of this sample may be due to an outage rather than to its prompt.
    is_in_outage: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Judged,
    /// It counts as failed.
    Crashed,
    /// Its prompt is always refused, and it counts as failed.
    Refused,
    /// It is lost or unfinished.
    Missing,
}

/// What happened to the samples of one side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct SideFacts {
    pub(crate) samples: usize,
    pub(crate) crashed: usize,
    pub(crate) refused: usize,
    pub(crate) missing: usize,
    /// The answers that reached their token limit, in all of the side's runs.
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub(crate) answers_cut_off: usize,
    /// The number of judged samples that made no call.
    pub(crate) without_call: usize,
    /// The calls of the samples that are not missing. Without a ledger, a sample counts as one call.
    pub(crate) calls: u64,
    /// How many of them have no token count, and got an estimate.
    pub(crate) estimated_calls: u64,
    /// `None` without a ledger.
    pub(crate) calls_per_sample: Option<f64>,
    /// The mean bill for a sample, at its run's prices and with all discounts. `None` unless every call's is known.
    pub(crate) billed_usd: Option<f64>,
}

/// How missing samples count.
#[derive(Clone, Copy)]
pub(super) enum MissingAs {
    LeftOut,
    /// The method's are right. The baseline's pass the public tests, so that they are submitted, and are wrong.
    MethodWins,
    /// The method's are wrong, and the baseline's are right.
    MethodLoses,
}

impl<'r> Sides<'r> {
    /// Returns `None` unless the baseline has several samples and public verdicts, and some problem has a result on
    /// both sides.
    pub(super) fn collect(baseline: &'r RunData, method: &'r RunData, prices: &Prices) -> Option<Self> {
        let id = problem_id(&[baseline, method]);
        let baseline_ids: BTreeSet<&str> = baseline.rows.iter().map(id).collect();
        let mut common: BTreeSet<&str> = method.rows.iter().map(id).collect();
        common.retain(|problem| baseline_ids.contains(problem));

        let stages = std::iter::once(baseline).chain(&baseline.later_stages).collect();
        let mut baseline = Side::collect(stages, &common, id, Fate::Missing);
        // The method's score does not depend on its examples.
        let mut method = Side::collect(vec![method], &common, id, Fate::Judged);

        let has_curve = baseline.problems.values().all(|tries| tries.len() > 1)
            && baseline.tries().any(|one| one.row.passed_public.is_some());
        let has_pair = |problem: &&str| baseline.has_result(problem) && method.has_result(problem);
        if !has_curve || !common.iter().any(has_pair) {
            return None;
        }

        let unit = costs::assign(&mut baseline, &mut method, prices);
        Some(Self {
            baseline,
            method,
            unit,
        })
    }

    /// Names the models that the method has called and the baseline has not, if the baseline has called any.
    pub(super) fn models_of_method_only(&self) -> Vec<String> {
        let retried = &self.baseline.models;
        let called = self.method.models.keys().copied();
        called
            .filter(|model| !retried.is_empty() && !retried.contains_key(model))
            .map(str::to_owned)
            .collect()
    }

    pub(super) fn missing(&self) -> usize {
        self.baseline.facts.missing + self.method.facts.missing
    }

    /// Counts the missing samples that are not lost, but still to be tried.
    pub(super) fn open(&self) -> usize {
        let tries = self.baseline.tries().chain(self.method.tries());
        tries.filter(|one| one.is_open()).count()
    }

    /// Returns the samples of the baseline and of the method, for the problems on which both have one.
    pub(super) fn samples(&self, missing_as: MissingAs) -> [JudgedSamples; 2] {
        let (baseline_score, method_score) = match missing_as {
            MissingAs::LeftOut => (None, None),
            MissingAs::MethodWins => (Some(0.0), Some(1.0)),
            MissingAs::MethodLoses => (Some(1.0), Some(0.0)),
        };

        let mut baseline = JudgedSamples::default();
        let mut method = JudgedSamples::default();
        for (&problem, tries) in &self.baseline.problems {
            let baseline_samples = completed(tries, baseline_score);
            let method_samples = completed(&self.method.problems[problem], method_score);
            if !baseline_samples.is_empty() && !method_samples.is_empty() {
                baseline.by_problem.insert(problem.to_owned(), baseline_samples);
                method.by_problem.insert(problem.to_owned(), method_samples);
            }
        }
        [baseline, method]
    }

    /// Returns the same samples with their costs in the common unit. Without one, all costs are 0.
    pub(super) fn tries(&self, missing_as: MissingAs) -> [Vec<Vec<RetrySample>>; 2] {
        let measure = |cost| self.unit.and_then(|unit| unit.measure(cost)).or(Some(0.0));
        self.samples(missing_as)
            .map(|samples| samples.costing(measure).unwrap_or_default())
    }
}

/// Gives each missing sample full public marks and `missing_score`, or leaves it out if that is `None`.
fn completed(tries: &[Try<'_>], missing_score: Option<f64>) -> Vec<JudgedSample> {
    let complete = |one: &Try<'_>| {
        if one.fate != Fate::Missing {
            return Some(one.sample);
        }
        Some(JudgedSample {
            public_score: Some(1.0),
            score: missing_score?,
            ..one.sample
        })
    };
    tries.iter().filter_map(complete).collect()
}

impl<'r> Side<'r> {
    /// `unjudged_examples` is the fate of a program that has a verdict, while its examples have none.
    fn collect(
        runs: Vec<&'r RunData>,
        common: &BTreeSet<&str>,
        id: fn(&SampleTableRow) -> &str,
        unjudged_examples: Fate,
    ) -> Self {
        let mut problems = BTreeMap::<&str, Vec<Try<'_>>>::new();
        for (stage, run) in runs.iter().copied().enumerate() {
            let has_outage = may_have_outage(run);
            for row in run.rows.iter().filter(|row| common.contains(id(row))) {
                problems.entry(id(row)).or_default().push(Try::new(
                    row,
                    stage,
                    unjudged_examples,
                    has_outage,
                ));
            }
        }

        let mut open_in_next_stage = 0;
        for tries in problems.values_mut() {
            let later = tries.split_off(reached_count(tries));
            mark_refused_prompt(tries);
            if !tries.iter().any(Try::ends_retrying) {
                open_in_next_stage += later.iter().filter(|one| one.is_open()).count();
            }
        }

        let count = |fate| problems.values().flatten().filter(|one| one.fate == fate).count();
        let summaries = runs.iter().filter_map(|run| run.summary.as_deref());
        let facts = SideFacts {
            samples: problems.values().map(Vec::len).sum(),
            crashed: count(Fate::Crashed),
            refused: count(Fate::Refused),
            missing: count(Fate::Missing),
            answers_cut_off: summaries.map(|summary| summary.answers_cut_off).sum(),
            ..SideFacts::default()
        };
        Self {
            runs,
            problems,
            models: BTreeMap::new(),
            facts,
            open_in_next_stage,
        }
    }

    pub(super) fn tries(&self) -> impl Iterator<Item = &Try<'r>> {
        self.problems.values().flatten()
    }

    pub(super) fn summaries(&self) -> impl Iterator<Item = &'r SummaryDocument> {
        self.runs.iter().filter_map(|run| run.summary.as_deref())
    }

    pub(super) fn has_result(&self, problem: &str) -> bool {
        self.problems[problem].iter().any(|one| one.fate != Fate::Missing)
    }
}

/// Counts the samples in the stages that retrying reaches by today's verdicts, which may not be those by which the
/// stages were drawn.
fn reached_count(tries: &[Try<'_>]) -> usize {
    let mut count = 0;
    for (number, stage) in tries
        .chunk_by(|a, b| a.sample.stage == b.sample.stage)
        .enumerate()
    {
        let is_unfinished = stage.iter().any(Try::is_open);
        if number > 0 && (stage[0].sample.stage != number || is_unfinished) {
            break;
        }

        count += stage.len();
        if stage.iter().any(Try::ends_retrying) {
            break;
        }
    }
    count
}

fn server_response(row: &SampleTableRow) -> ServerResponse {
    if row.result.has_verdict() {
        ServerResponse::Answered
    } else if row.error_cause == Some(ErrorCause::Refusal) {
        ServerResponse::Rejected
    } else {
        ServerResponse::Unknown
    }
}

/// Marks a problem's samples as refused if all of them were, and at least one outside an outage. One is enough, because a later
/// stage may have no other problem, and then looks like an outage.
fn mark_refused_prompt(tries: &mut [Try<'_>]) {
    if tries.iter().all(|one| one.is_in_outage) || !tries.iter().all(Try::is_refusal) {
        return;
    }

    let gives_up = tries.len() >= REFUSALS_MAX;
    for one in tries {
        one.fate = Fate::Refused;
        if gives_up {
            one.sample.public_score = Some(1.0);
        }
    }
}

/// Whether the run's rejected prompts may be due to the server. A run repeats them when its other sessions have ended, so
/// one that has stopped earlier cannot tell.
fn may_have_outage(run: &RunData) -> bool {
    let is_stopped = run.rows.iter().any(|row| row.result == SampleOutcome::Open);
    let are_rejections_final = run
        .rows
        .iter()
        .any(|row| row.error_cause == Some(ErrorCause::Refusal) && row.counts_as_failed);
    let responses = run.rows.iter().map(|row| (row.problem(), server_response(row)));

    (is_stopped && !are_rejections_final) || ends_in_outage(responses)
}

impl<'r> Try<'r> {
    fn new(row: &'r SampleTableRow, stage: usize, unjudged_examples: Fate, run_has_outage: bool) -> Self {
        let is_in_outage = run_has_outage && !row.is_scored();
        let fate = match row.error_cause {
            Some(ErrorCause::Crash) => Fate::Crashed,
            // A later prompt is the sample's own, so the other samples say nothing about it.
            Some(ErrorCause::Refusal) if row.tokens > 0 && !is_in_outage => Fate::Refused,
            _ if !row.result.has_verdict() => Fate::Missing,
            _ if row.examples_unjudged => unjudged_examples,
            _ => Fate::Judged,
        };

        let mut sample = JudgedSample {
            stage,
            ..JudgedSample::from_row(row)
        };
        if fate != Fate::Judged {
            sample.passed_public = Some(false);
            sample.public_score = None;
        }
        Self {
            row,
            fate,
            sample,
            is_in_outage,
        }
    }

    pub(super) fn ends_retrying(&self) -> bool {
        self.sample.at_cost(0.0).is_accepted()
    }

    fn is_open(&self) -> bool {
        self.row.result == SampleOutcome::Open
    }

    /// Whether the server turned the sample's first prompt away.
    pub(super) fn is_refusal(&self) -> bool {
        let has_stopped_for = |reason: StopReason| self.row.reason == reason.to_string();
        self.row.tokens == 0
            && (self.row.error_cause == Some(ErrorCause::Refusal)
                || has_stopped_for(StopReason::Refused)
                || has_stopped_for(StopReason::ContextLimit))
    }
}
