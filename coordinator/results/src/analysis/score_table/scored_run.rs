//! The little that the table of scores needs of one run.

use std::collections::BTreeSet;

use roundhouse_proto::Comparator;
use roundhouse_proto::run::benchmark::BenchmarkRules;
use serde::Serialize;

use super::cell::ScoreCell;
use super::settings::{RunSetting, grouped};
use crate::analysis::categories::by_month;
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::settings::{RunSettings, Setting, SettingScope};
use crate::model::subject::RunSubject;
use crate::model::summary::SampleOutcome;
use crate::statistics::paired::SolveCounts;
use crate::statistics::pass_at::of_samples;
use crate::statistics::score_range::ScoreRange;

/// A run that has a place in the table.
#[derive(Debug)]
pub struct ScoredRun {
    pub(super) subject: RunSubject,
    /// The benchmark without the names of its files, which differ between copies of the same data.
    pub(super) benchmark_id: String,
    pub(super) title: String,
    pub(super) rules: BenchmarkRules,
    pub(super) started: String,
    /// The counts of each problem, ordered by id. All runs of a column have the same ids.
    pub(super) solved: Vec<SolveCounts>,
    /// The run's cell, without its position and rank.
    pub(super) cell: ScoreCell,
    pub(super) settings: RunSettings,
}

impl ScoredRun {
    /// Scores the run in the directory `key`.
    ///
    /// # Errors
    /// Fails if the run has no score that can be compared with others.
    pub fn of(key: &str, run: &RunData) -> Result<Self, LeftOutRun> {
        let left_out = |reason| LeftOutRun {
            run: key.to_owned(),
            reason,
        };
        let summary = run
            .summary
            .as_ref()
            .filter(|_| !run.rows.is_empty() && !run.is_unjudged());
        let summary = summary.ok_or_else(|| left_out(LeftOutReason::NoResults))?;
        let provenance = summary.provenance.as_ref();
        if provenance.is_some_and(|run| run.parent.is_some()) {
            return Err(left_out(LeftOutReason::Retry));
        }
        let solved = run.solved(SampleTableRow::problem_id);
        let sum = |count: fn(&SolveCounts) -> u32| solved.values().map(count).sum::<u32>() as usize;
        let samples = run.rows.len();
        let unfinished = ScoreRange::of(sum(|of| of.passed), samples - sum(|of| of.judged), samples);
        let rows = run.rows.iter();
        let score = of_samples(rows.map(|row| (row.problem_id(), row.result == SampleOutcome::Passed)));

        let mut subject = run.subject();
        if subject.model.is_empty() {
            // Runs of unknown models must not share a row.
            key.clone_into(&mut subject.model);
        }
        let rules = summary.rules().into_owned();
        // Without a name, the benchmark was only guessed from the format of a file.
        let title = match (&rules.name, summary.data_set()) {
            (Some(name), Some(data_set)) => match name.rsplit_once(':') {
                None | Some((_, "test")) => data_set.name.clone(),
                Some((_, variant)) => format!("{} {variant}", data_set.name),
            },
            _ => subject.benchmark.clone(),
        };
        let is_finished = unfinished.is_none();
        let mut scored = Self {
            title,
            benchmark_id: (rules.name.clone())
                .or(summary.data_set().map(|data_set| data_set.name.clone()))
                .unwrap_or_default(),
            started: summary.started().to_owned(),
            solved: solved.into_values().collect(),
            settings: run.settings(),
            cell: ScoreCell {
                row: 0,
                column: 0,
                run: key.to_owned(),
                samples,
                score: score.filter(|_| is_finished),
                unfinished,
                rank: None,
                p_value: None,
                departures: summary.departures.clone(),
                offline: provenance.is_some_and(|run| run.offline),
                answered_by: summary.answered_by.clone(),
                pass_at_k: Some(summary.pass_at_k.clone()).filter(|_| is_finished),
                suites: summary.suites.clone().filter(|_| is_finished),
                points: summary.points.filter(|_| is_finished),
                cost_usd: summary.exact_usd().filter(|_| is_finished),
                sample_cost: run.cost_of_one_sample(),
                by_month: by_month(&run.rows),
                settings: Vec::new(),
            },
            subject,
            rules,
        };
        let settings = [SettingScope::Row, SettingScope::Cell].map(|scope| scored.settings_of(scope));
        // Each checkpoint may have a server of its own.
        let shared = settings
            .into_iter()
            .flatten()
            .filter(|setting| setting.name != "endpoint");
        scored.cell.settings = shared.collect();
        Ok(scored)
    }

    /// Returns the model and the method.
    pub(super) fn row_name(&self) -> (&str, Option<&str>) {
        (&self.subject.model, self.subject.method.as_deref())
    }

    /// Returns the settings of one scope.
    pub(super) fn settings_of(&self, scope: SettingScope) -> Vec<RunSetting> {
        let of_scope = self
            .settings
            .0
            .iter()
            .filter(|(setting, _)| setting.scope == scope);
        let labelled = of_scope.map(|(setting, value)| RunSetting {
            name: &setting.name,
            value: value
                .clone()
                .filter(|_| !setting.quiet || *value != setting.default),
        });
        labelled.collect()
    }
}

/// A run that is not in the table.
#[derive(Clone, Debug, Serialize)]
pub struct LeftOutRun {
    /// The run directory, as the user would type it.
    pub run: String,
    /// Why the run has no cell.
    #[serde(flatten)]
    pub reason: LeftOutReason,
}

/// Why a run has no cell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "reason", content = "error")]
pub enum LeftOutReason {
    /// The run has no summary.json yet, or no problems.
    NoResults,
    /// The run has only the samples that another run failed.
    Retry,
    /// The run's files cannot be read.
    Unreadable(String),
}

/// Returns the names of the settings in which the runs of a column differ.
pub(super) fn differing(runs: &[&ScoredRun]) -> Vec<&'static str> {
    let differs = |n: usize, setting: &Setting| {
        // Different methods are expected to have different settings, and different models different endpoints.
        let owner = |at: usize| match (setting.scope, setting.name.as_str()) {
            (SettingScope::Row, _) | (_, "prompts") => runs[at].row_name().1,
            (_, "endpoint") => Some(runs[at].row_name().0),
            _ => None,
        };
        grouped(0..runs.len(), owner).values().any(|alike| {
            let values = alike.iter().filter_map(|at| runs[*at].settings.0[n].1.as_ref());
            values.collect::<BTreeSet<_>>().len() > 1
        })
    };
    let settings = runs[0].settings.0.iter().map(|(setting, _)| *setting).enumerate();
    let differing =
        settings.filter(|(n, setting)| setting.scope != SettingScope::None && differs(*n, setting));
    differing.map(|(_, setting)| setting.name.as_str()).collect()
}

/// Returns the labels of the judging rules that a reader would not expect. It is empty if the benchmark has a protocol,
/// because the run's departures then name these rules.
pub(super) fn unusual_rules(run: &ScoredRun) -> impl Iterator<Item = String> {
    let usual = [Comparator::CodeContests, Comparator::LiveCodeBench].map(|rule| Some(rule.to_string()));
    let is_unusual = move |setting: &RunSetting| match setting.name {
        "comparator" => !usual.contains(&setting.value),
        name => ["tests", "ignore-exit-status"].contains(&name),
    };
    let settings = run.settings_of(SettingScope::Column).into_iter();
    let unusual = settings
        .filter(|_| run.cell.departures.is_none())
        .filter(is_unusual);
    unusual.filter_map(|setting| setting.label())
}
