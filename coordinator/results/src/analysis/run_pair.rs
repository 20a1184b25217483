//! Compares two runs problem by problem.

use roundhouse_proto::run::benchmark::DateWindow;
use serde::Serialize;

use super::against_sampling::SamplingComparison;
use super::points::PointsComparison;
use crate::model::provenance::Provenance;
use crate::model::retry::SampleCost;
use crate::model::run_data::{KeyedRun, RunData, SampleTableRow};
use crate::model::settings::{RunSettings, Setting, SettingScope};
use crate::model::subject::RunSubject;
use crate::model::summary::SummaryDocument;
use crate::statistics::detectable::DetectableDifference;
use crate::statistics::paired::PairedComparison;

/// The comparison of two runs.
#[derive(Debug, Serialize)]
pub struct RunPair {
    /// The run directories or files, as the user specified them.
    pub(crate) a: String,
    pub(crate) b: String,
    /// Each run's range of contest dates, if its problems have dates.
    #[serde(skip_serializing_if = "are_unknown")]
    pub(crate) windows: [Option<DateWindow>; 2],
    /// The names of the settings that differ.
    pub(crate) differing: Vec<String>,
    /// The names of the settings that may differ, because a run has not recorded them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unknown: Vec<String>,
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
    /// Each run's model, method and benchmark.
    pub(crate) measured: [RunSubject; 2],
    /// Each run's mean cost of one sample.
    pub(crate) sample_cost: [SampleCost; 2],
    /// `b` against retrying the samples of `a`, if `a` has several samples and public verdicts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) against_sampling: Option<SamplingComparison>,
    #[serde(skip)]
    pub(crate) has_samples: [bool; 2],
    /// Whether `a` is of an older release, and its public verdicts could not be read.
    #[serde(skip)]
    pub(crate) lacks_public_verdicts: bool,
}

fn are_unknown(windows: &[Option<DateWindow>; 2]) -> bool {
    windows.iter().all(Option::is_none)
}

impl RunPair {
    /// Compares two runs. Returns `None` if either has no results.
    pub fn of(a: KeyedRun<'_>, b: KeyedRun<'_>) -> Option<Self> {
        Self::among(1, a, b)
    }

    /// Compares each run with the first one.
    pub fn with_first(runs: &[KeyedRun<'_>]) -> Vec<Self> {
        let others = runs.iter().skip(1);
        others
            .filter_map(|other| Self::among(runs.len() - 1, runs[0], *other))
            .collect()
    }

    fn among(methods: usize, (a, run_a): KeyedRun<'_>, (b, run_b): KeyedRun<'_>) -> Option<Self> {
        let runs = [run_a, run_b];
        let [summary_a, summary_b] = runs.map(|run| {
            run.summary
                .as_deref()
                .filter(|_| !run.rows.is_empty() && !run.is_unjudged())
        });
        let (summaries, id) = ([summary_a?, summary_b?], problem_id(&runs));
        let (mut differing, mut unknown) = (Vec::new(), Vec::new());
        // Other programs do not record their settings, and name their problems differently.
        if summaries.iter().all(|summary| summary.provenance.is_some()) {
            let [of_a, of_b] = runs.map(RunData::settings);
            unknown.extend(
                RunSettings::unknown_in(&[&of_a, &of_b])
                    .into_iter()
                    .map(Setting::heading),
            );
            for (setting, ..) in of_a.differences(&of_b) {
                if setting.scope != SettingScope::None && !differing.contains(&setting.heading()) {
                    differing.push(setting.heading());
                }
            }
        }
        let solved = runs.map(|run| run.solved(id));
        let paired = PairedComparison::of(&solved[0], &solved[1]);
        let is_greedy = |summary: &SummaryDocument| {
            let sampling = summary.provenance.as_ref().map(Provenance::sent_sampling);
            sampling.is_some_and(|sampling| sampling.get("temperature").is_some_and(|value| value == 0.0))
        };
        let is_undecided = paired.as_ref().is_some_and(|paired| !paired.is_significant());
        let detectable = is_undecided
            .then(|| DetectableDifference::of([0, 1].map(|n| (&solved[n], is_greedy(summaries[n])))));
        Some(Self {
            a: a.to_owned(),
            b: b.to_owned(),
            windows: summaries.map(|summary| summary.rules().window.clone()),
            differing,
            unknown,
            paired,
            points: PointsComparison::of(runs, id),
            detectable,
            tokens: summaries.map(|summary| summary.token_usage.total.known()),
            cost_usd: summaries.map(SummaryDocument::exact_usd),
            measured: runs.map(RunData::subject),
            sample_cost: runs.map(RunData::cost_of_one_sample),
            against_sampling: SamplingComparison::of(run_a, run_b, methods),
            has_samples: runs.map(RunData::has_samples),
            lacks_public_verdicts: summaries[0].lacks_public_verdicts(),
        })
    }
}

/// Returns the function that matches problems across runs. The data set's ids are used if every run has them.
pub(crate) fn problem_id(runs: &[&RunData]) -> fn(&SampleTableRow) -> &str {
    let mut rows = runs.iter().flat_map(|run| &run.rows);
    match rows.all(|row| !row.source_id.is_empty()) {
        true => SampleTableRow::problem_id,
        false => SampleTableRow::problem,
    }
}
