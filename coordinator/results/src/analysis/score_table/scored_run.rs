//! The little that the table of scores needs of one run.

use std::collections::BTreeMap;
use std::path::Path;

use roundhouse_core::run::DataSet;
use roundhouse_proto::run::benchmark::BenchmarkRules;
use roundhouse_proto::{Comparator, Digest};
use serde::Serialize;

use super::cell::ScoreCell;
use super::problem_set::ProblemSet;
use super::settings::{RunSetting, grouped};
use crate::analysis::against_sampling::Prices;
use crate::analysis::categories::by_month;
use crate::analysis::judges::RunJudges;
use crate::analysis::shared_samples::SampleOrigins;
use crate::model::measurement::Measurement;
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::settings::{self, Setting, SettingScope};
use crate::model::subject::RunSubject;
use crate::model::summary::{SampleOutcome, SummaryDocument};
use crate::model::terms::ComparisonTerms;
use crate::statistics::paired::SolveCounts;
use crate::statistics::pass_at::estimate_pass_at_1;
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
    /// The number that its experiment gave to the version of an external method, or else 1.
    pub(super) method_version: Option<u32>,
    /// The counts of each problem, by its id. All runs of a column have the same ids.
    pub(super) solved: BTreeMap<String, SolveCounts>,
    pub(super) problems: ProblemSet,
    pub(super) judges: RunJudges,
    /// The run's cell, without its position and rank.
    pub(super) cell: ScoreCell,
    pub(super) measurement: Measurement,
    pub(super) origins: SampleOrigins,
    pub(super) prices: Option<Prices>,
    pub(super) is_plain_baseline: bool,
    pub(super) run_id: String,
    /// Its saved conclusion.
    pub(super) terms: Option<ComparisonTerms>,
    pub(super) verdicts: Digest,
    pub(super) later_stage_count: usize,
    /// The other files that its external method has read.
    pub(super) method_files: BTreeMap<String, Digest>,
}

impl ScoredRun {
    /// Scores the run in the directory `key`.
    ///
    /// # Errors
    /// Fails if the run has no score that can be compared with others.
    pub fn from_run(key: &str, run: &RunData) -> Result<Self, LeftOutRun> {
        let left_out = |reason| LeftOutRun {
            run: key.to_owned(),
            reason,
        };
        let Some(summary) = run.scored_summary() else {
            return Err(left_out(LeftOutReason::NoResults));
        };
        if let Some(provenance) = run.provenance()
            && provenance.parent.is_some()
        {
            return Err(left_out(LeftOutReason::Retry));
        }

        let mut subject = run.subject();
        if subject.model.is_empty() {
            // Runs of unknown models must not share a row.
            key.clone_into(&mut subject.model);
        }

        let rules = summary.rules().into_owned();
        // Without a name, the benchmark was only guessed from the format of a file.
        let title = match (&rules.name, summary.data_set()) {
            (Some(name), Some(data_set)) => benchmark_title(name, data_set),
            _ => subject.benchmark.clone(),
        };
        let data_set_name = summary.data_set().map(|data_set| data_set.name.clone());
        let benchmark_id = rules.name.clone().or(data_set_name).unwrap_or_default();

        let solved = run.solved(SampleTableRow::problem_id);
        let problems = ProblemSet::from_run(run);
        let mut cell = unplaced_cell(key, run, summary, &solved);
        if cell.score.is_some() {
            cell.by_difficulty = problems.scores_by_difficulty(&solved);
        }

        let external = run
            .provenance()
            .filter(|provenance| provenance.external_method.is_some());
        let mut scored = Self {
            title,
            benchmark_id,
            started: summary.started.clone(),
            method_version: external.map(|provenance| provenance.method_version.unwrap_or(1)),
            solved,
            problems,
            measurement: Measurement::from_run(run),
            judges: RunJudges::from_rows(&run.rows),
            origins: SampleOrigins::from_run(run),
            prices: summary.cost.as_ref().map(|cost| cost.prices.clone()),
            is_plain_baseline: run.is_plain_baseline(),
            run_id: summary.run_id.clone(),
            terms: run.terms.clone(),
            verdicts: run.verdicts_hash(),
            later_stage_count: run.later_stages.len(),
            method_files: external
                .map(|provenance| provenance.method_files.clone())
                .unwrap_or_default(),
            cell,
            subject,
            rules,
        };

        let mut shared = scored.settings_of(SettingScope::Row);
        shared.extend(scored.settings_of(SettingScope::Cell));
        // Each checkpoint may have a server of its own.
        shared.retain(|setting| setting.name != "endpoint");
        scored.cell.settings = shared;

        Ok(scored)
    }

    /// Returns who submitted the run's comparison to a cluster.
    pub(super) fn owner(&self) -> Option<&str> {
        self.terms.as_ref()?.owner.as_deref()
    }

    /// Returns the directory that holds the run, which is usually its experiment's.
    pub(super) fn experiment(&self) -> Option<&Path> {
        Path::new(&self.cell.run).parent()
    }

    /// Returns the model and the method.
    pub(super) fn row_name(&self) -> (&str, Option<&str>) {
        (&self.subject.model, self.subject.method.as_deref())
    }

    /// Returns the settings of one scope.
    pub(super) fn settings_of(&self, scope: SettingScope) -> Vec<RunSetting> {
        self.measurement
            .values()
            .filter(|(setting, _)| setting.scope == scope)
            .map(|(setting, value)| {
                let is_hidden = setting.quiet && value == setting.default;
                RunSetting {
                    name: &setting.name,
                    value: if is_hidden { None } else { value },
                }
            })
            .collect()
    }
}

/// Returns the name that a paper would use, such as `LiveCodeBench v6` for `livecodebench:v6`.
fn benchmark_title(name: &str, data_set: &DataSet) -> String {
    match name.rsplit_once(':') {
        None | Some((_, "test")) => data_set.name.clone(),
        Some((_, variant)) => format!("{} {variant}", data_set.name),
    }
}

/// Builds a run's cell, without its position, rank and settings. Only a finished run has scores and a total cost.
fn unplaced_cell(
    key: &str,
    run: &RunData,
    summary: &SummaryDocument,
    solved: &BTreeMap<String, SolveCounts>,
) -> ScoreCell {
    let samples = run.rows.len();
    let passed: u32 = solved.values().map(|counts| counts.passed).sum();
    let judged: u32 = solved.values().map(|counts| counts.judged).sum();
    let unfinished = ScoreRange::compute(passed as usize, samples - judged as usize, samples);

    let mut cell = ScoreCell {
        row: 0,
        column: 0,
        run: key.to_owned(),
        samples,
        score: None,
        unfinished,
        is_waiting: summary.has_finished_nothing(),
        rank: None,
        p_value: None,
        departures: summary.departures.clone(),
        offline: run.provenance().is_some_and(|provenance| provenance.offline),
        answered_by: summary.answered_by.clone(),
        twins: Vec::new(),
        test_caveats: summary.test_caveats.clone(),
        method_faults: summary.method_faults.clone(),
        unequal_workers: summary.unequal_workers.clone(),
        shares_samples: Vec::new(),
        pass_at_k: None,
        suites: None,
        is_official: has_official_comparison(summary),
        points: None,
        cost_usd: None,
        sample_cost: run.cost_of_one_sample(),
        caveats: summary.caveats(),
        method: run.subject().shown_method().unwrap_or_default().to_owned(),
        has_own_method: run.own_method().is_some(),
        by_difficulty: Vec::new(),
        by_month: by_month(&run.rows),
        settings: Vec::new(),
    };

    if unfinished.is_none() {
        let outcomes = run
            .rows
            .iter()
            .map(|row| (row.problem_id(), row.result == SampleOutcome::Passed));
        cell.score = estimate_pass_at_1(outcomes);
        cell.pass_at_k = Some(summary.pass_at_k.clone());
        cell.suites = summary.suites.clone();
        cell.points = summary.points;
        cell.cost_usd = summary.exact_usd();
    }
    cell
}

/// Whether a run has compared all outputs as its benchmark's official judge does.
fn has_official_comparison(summary: &SummaryDocument) -> bool {
    let Some(run) = &summary.provenance else {
        return false;
    };
    let rules = summary.rules();
    if !rules.mended.is_empty() {
        return false;
    }

    if let Some(departures) = &summary.departures {
        let mut settings = departures.iter().map(|departure| departure.setting.as_str());
        return !settings.any(|setting| setting == "comparator" || setting == "checkers");
    }

    // A variant with other checkers than the official ones has a warning.
    let has_official_checkers = rules.has_checkers && rules.warning.is_none();
    is_usual_comparator(&run.comparator) && (run.checkers.is_empty() || has_official_checkers)
}

/// Whether a benchmark without a protocol usually has this comparator.
fn is_usual_comparator(name: &str) -> bool {
    matches!(
        name.parse(),
        Ok(Comparator::CodeContests | Comparator::LiveCodeBench)
    )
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
    /// The run has no summary.json yet, or no problems, or it only waits to repeat another run.
    NoResults,
    /// The run has only the samples that another run failed.
    Retry,
    /// `run --new` has replaced the run.
    Superseded,
    /// Another directory has the same run.
    Copy,
    /// The run's files cannot be read.
    Unreadable(String),
}

/// Returns the names of the settings in which the runs of a column differ.
pub(super) fn differing(runs: &[&ScoredRun]) -> Vec<&'static str> {
    let mut names: Vec<&str> = Vec::new();
    for (index, setting) in settings::all().iter().enumerate() {
        let is_explained = names.iter().any(|cause| setting.follows(cause));
        if setting.scope != SettingScope::None && !is_explained && differs_unexpectedly(runs, index, setting)
        {
            names.push(setting.name.as_str());
        }
    }
    names
}

/// Whether runs that should agree on `setting`, which is at `index` of their settings, have several values for it.
fn differs_unexpectedly(runs: &[&ScoredRun], index: usize, setting: &Setting) -> bool {
    // Different methods are expected to have different settings, and different models different servers.
    let groups = grouped(0..runs.len(), |run| {
        let (model, method) = runs[run].row_name();
        match (setting.scope, setting.name.as_str()) {
            (SettingScope::Row, _) | (_, "prompts") => method,
            (_, name) if name == "endpoint" || setting.follows("model") => Some(model),
            _ => None,
        }
    });

    groups.values().any(|alike| {
        let measurements = alike.iter().map(|&run| &runs[run].measurement);
        Measurement::any_differ_at(measurements, index)
    })
}

/// Returns the labels of the judging rules that a reader would not expect. It is empty if the benchmark has a protocol,
/// because the run's departures then name these rules.
pub(super) fn unusual_rules(run: &ScoredRun) -> Vec<String> {
    if run.cell.departures.is_some() {
        return Vec::new();
    }

    let is_unusual = |setting: &RunSetting| match setting.name {
        "comparator" => !setting.value.as_deref().is_some_and(is_usual_comparator),
        name => ["tests", "ignore-exit-status"].contains(&name),
    };

    run.settings_of(SettingScope::Column)
        .into_iter()
        .filter(is_unusual)
        .filter_map(|setting| setting.label())
        .collect()
}
