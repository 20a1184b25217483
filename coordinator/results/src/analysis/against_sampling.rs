//! Compares a method with retrying the samples of another run, at the same cost.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::GenerationMethod;
use roundhouse_text::number::percent;
use serde::Serialize;

use super::retry::{CostUnit, JudgedSamples};
use super::run_pair::problem_id;
use crate::model::provenance::{ProgramOrigin, Provenance};
use crate::model::retry::RetryPoint;
use crate::model::run_data::RunData;
use crate::model::settings::SettingScope;
use crate::statistics::paired::LEVEL;
use crate::statistics::pass_at::PassAt;
use crate::statistics::retry::EqualCostTest;

/// The sampling settings, each with its names in requests. An external method may send other values than the run's.
const SAMPLING: [(&str, &[&str]); 3] = [
    ("temperature", &["temperature"]),
    ("top-p", &["top_p"]),
    (
        "max-tokens",
        &["max_tokens", "max_completion_tokens", "max_output_tokens"],
    ),
];

/// A method against retrying, on the problems that have a verdict in both runs.
#[derive(Debug, Serialize)]
pub(crate) struct SamplingComparison {
    pub(crate) problems: usize,
    /// `None` if a run lacks token counts.
    pub(crate) unit: Option<CostUnit>,
    #[serde(flatten)]
    pub(crate) test: EqualCostTest,
    /// The number of methods among which the level of the test is divided (Bonferroni's correction).
    pub(crate) methods: usize,
    /// The percentage of problems on which no sample passed the public tests.
    pub(crate) never_passed_public: f64,
    /// The percentage of the baseline's further samples that repeat an earlier program.
    pub(crate) identical_samples: f64,
    /// The number of samples without a verdict, in both runs.
    pub(crate) without_verdict: usize,
    pub(crate) only_public_tests: bool,
    /// Whether the scores are mean shares of the points.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) by_points: bool,
    /// The settings that differ, each with its value for the method and for the baseline.
    pub(crate) differing: BTreeMap<String, [String; 2]>,
    #[serde(skip)]
    pub(crate) point: RetryPoint,
    #[serde(skip)]
    pub(crate) curve: Vec<RetryPoint>,
    #[serde(skip)]
    pub(crate) ceiling: Vec<PassAt>,
}

impl SamplingComparison {
    /// Compares one of `methods` methods. Returns `None` if the baseline has no curve on the common problems.
    pub(super) fn of(baseline: &RunData, method: &RunData, methods: usize) -> Option<Self> {
        let id = problem_id(&[baseline, method]);
        let [mut plain, mut own] = [baseline, method].map(|run| JudgedSamples::of(run, id));
        plain.0.retain(|id, _| own.0.contains_key(id));
        own.0.retain(|id, _| plain.0.contains_key(id));
        let (curve, point) = (plain.points(), *own.curve().first()?);
        let unit = common_unit(&[*curve.first()?, point]);
        let cost = |cost| unit.map_or(Some(0.0), |unit| unit.of(cost));
        let never = plain
            .0
            .values()
            .filter(|samples| samples.iter().all(|it| it.public == Some(false)));
        let programs = Vec::from_iter(
            baseline
                .rows
                .iter()
                .filter_map(|row| Some((id(row), row.program?))),
        );
        let further_n = programs.len() - BTreeSet::from_iter(programs.iter().map(|it| it.0)).len();
        let repeated_n = programs.len() - BTreeSet::from_iter(&programs).len();
        let rows = baseline.rows.iter().chain(&method.rows);
        Some(Self {
            problems: plain.0.len(),
            unit,
            test: EqualCostTest::of(&plain.costing(cost)?, &own.costing(cost)?, LEVEL / methods as f64),
            methods,
            never_passed_public: percent(never.count() as f64, plain.0.len() as f64),
            identical_samples: percent(repeated_n as f64, further_n as f64),
            without_verdict: rows
                .filter(|row| !row.result.has_verdict() || row.examples_unjudged)
                .count(),
            only_public_tests: baseline.summary.as_ref()?.has_only_public_tests(),
            by_points: baseline.has_points(),
            differing: differing([method, baseline]).unwrap_or_default(),
            point,
            curve,
            ceiling: plain.ceiling(),
        })
    }
}

/// Returns the best unit in which all points have a cost. A price of 0 is no measure.
pub(crate) fn common_unit(points: &[RetryPoint]) -> Option<CostUnit> {
    let is_known = |unit: &CostUnit| points.iter().all(|point| unit.of(point.cost) > Some(0.0));
    CostUnit::ALL.into_iter().find(is_known)
}

/// Lists what else could explain a difference between a method and its baseline.
fn differing(runs: [&RunData; 2]) -> Option<BTreeMap<String, [String; 2]>> {
    let [own, plain] = runs.map(|run| run.summary.as_ref()?.provenance.as_ref());
    let (both, settings) = ([own?, plain?], runs.map(RunData::settings));
    let mut all = BTreeMap::from([("model".to_owned(), both.map(|run| run.model.clone()))]);
    for (setting, own, plain) in settings[0].differences(&settings[1]) {
        if setting.scope != SettingScope::None && setting.name != "samples" {
            all.insert(setting.name.clone(), [own, plain].map(str::to_owned));
        }
    }
    // Each method has its own prompts. Only a baseline that is not plain sampling is worth naming as a method.
    if let Some(methods) = all.get("method").cloned() {
        all.retain(|name, _| name != "method" || methods[1] != <&str>::from(GenerationMethod::Direct));
        all.insert("prompts".to_owned(), methods);
    }
    if both
        .iter()
        .all(|run| run.origin() == ProgramOrigin::Model && !run.requests.is_empty())
    {
        all.extend(SAMPLING.map(|(name, keys)| (name.to_owned(), both.map(|run| sent_values(run, keys)))));
    }
    all.retain(|_, [own, plain]| own != plain);
    Some(all)
}

/// Lists the values that a run's requests had for a parameter.
fn sent_values(run: &Provenance, keys: &[&str]) -> String {
    let values = run.requests.iter().map(|group| {
        let value = keys.iter().find_map(|key| group.parameters.get(*key)?.as_f64());
        value.map_or_else(|| "none".to_owned(), |value| value.to_string())
    });
    Vec::from_iter(BTreeSet::from_iter(values)).join("/")
}
