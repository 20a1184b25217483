//! The table of scores of several runs: a row for each model and method, a column for each benchmark.
//!
//! A cell always holds exactly one run. Runs are never merged and never dropped silently: runs that would share a cell
//! get rows of their own, runs on other problems get columns of their own, and a run that has no place is listed with
//! the reason. This module reads no file.

pub(crate) mod cell;
mod measure;
pub(crate) mod names;
mod ranking;
pub mod scored_run;
pub(crate) mod settings;

use std::collections::BTreeSet;

use roundhouse_proto::GenerationMethod;
use roundhouse_proto::run::benchmark::DateWindow;
use serde::Serialize;

use self::cell::ScoreCell;
use self::scored_run::{LeftOutRun, ScoredRun};
use self::settings::{RunSetting, distinguishing, grouped};
use crate::model::settings::{RunSettings, SettingScope};
use crate::statistics::pass_at::so_far;

pub use self::measure::{CellMeasure, MissingMeasure};

/// The table. Its fields are the keys of `compare --table --format json`.
#[derive(Debug, Default, Serialize)]
pub struct ScoreTable {
    pub(crate) rows: Vec<ScoreRow>,
    pub(crate) columns: Vec<ScoreColumn>,
    /// Ordered by row, then by column.
    pub(crate) cells: Vec<ScoreCell>,
    pub(crate) left_out: Vec<LeftOutRun>,
    /// JSON has every measure of a cell.
    #[serde(skip)]
    pub(crate) measure: CellMeasure,
}

#[derive(Debug, Serialize)]
pub(crate) struct ScoreRow {
    pub(crate) model: String,
    /// `None` for existing programs.
    pub(crate) method: Option<String>,
    /// What tells this row from others with the same model and method, such as `temperature=0.8`.
    pub(crate) settings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ScoreColumn {
    pub(crate) benchmark: String,
    /// The benchmark's name in a paper, such as `LiveCodeBench v6`.
    pub(crate) title: String,
    /// What tells this column from others with the same benchmark and number of problems, and unusual judging rules.
    pub(crate) settings: Vec<String>,
    pub(crate) problems: usize,
    pub(crate) window: Option<DateWindow>,
    pub(crate) warning: Option<String>,
    /// The names of the settings in which the runs of this column differ.
    pub(crate) differing: Vec<&'static str>,
    /// The names of the settings that some runs of this column have not recorded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unknown: Vec<&'static str>,
    /// Whether no score is marked as the best, because an unfinished run may still beat it.
    pub(crate) is_undecided: bool,
}

impl ScoreTable {
    /// Arranges the runs, and ranks the scores of each column.
    pub fn of<'r>(found: impl IntoIterator<Item = &'r Result<ScoredRun, LeftOutRun>>) -> Self {
        let (mut runs, mut left_out) = (Vec::new(), Vec::new());
        for run in found {
            match run {
                Ok(run) => runs.push(run),
                Err(run) => left_out.push(run.clone()),
            }
        }
        // Of several runs with the same settings, the oldest finished one gets the first row.
        runs.sort_by_key(|run| (run.cell.unfinished.is_some(), &run.started, &run.cell.run));
        left_out.sort_by(|a, b| a.run.cmp(&b.run));

        let column_settings = column_settings(&runs);
        let by_column = grouped(0..runs.len(), |at| {
            (&runs[at].benchmark_id, column_settings[at].clone())
        });
        let mut cells: Vec<ScoreCell> = runs.iter().map(|run| run.cell.clone()).collect();
        let names = by_column
            .iter()
            .map(|((_, settings), members)| (&runs[members[0]].subject.benchmark, settings));
        let mut columns = Vec::new();
        for (members, mut settings) in by_column.values().zip(distinguishing(names)) {
            let of_column: Vec<&ScoredRun> = members.iter().map(|at| runs[*at]).collect();
            let ranks = ranking::of(&of_column);
            for (n, at) in members.iter().enumerate() {
                let cell = &mut cells[*at];
                cell.column = columns.len();
                (cell.rank, cell.p_value) = ranks.as_ref().map_or((None, None), |ranks| ranks[n]);
            }
            let first = of_column[0];
            for label in scored_run::unusual_rules(first) {
                if !settings.contains(&label) {
                    settings.push(label);
                }
            }
            let unknown = RunSettings::unknown_in(&Vec::from_iter(of_column.iter().map(|run| &run.settings)));
            columns.push(ScoreColumn {
                benchmark: first.subject.benchmark.clone(),
                title: first.title.clone(),
                settings,
                problems: first.solved.len(),
                window: of_column.iter().find_map(|run| run.rules.window.clone()),
                warning: of_column.iter().find_map(|run| run.rules.warning.clone()),
                differing: scored_run::differing(&of_column),
                unknown: unknown.iter().map(|setting| setting.name.as_str()).collect(),
                is_undecided: ranks.is_none(),
            });
        }

        let mut shared = Vec::from_iter(cells.iter_mut().map(|cell| std::mem::take(&mut cell.settings)));
        assume_interpreters(&mut shared, &cells);
        for (cell, settings) in cells.iter_mut().zip(shared) {
            cell.settings = settings;
        }
        let row_settings = row_settings(&runs, &cells);
        let by_row = grouped(0..runs.len(), |at| {
            let name = runs[at].row_name();
            ((names::natural_order(name.0), name), &row_settings[at])
        });
        let mut rows = Vec::new();
        for ((((_, (model, method)), _), members), settings) in
            by_row.iter().zip(distinguishing(by_row.keys().cloned()))
        {
            for at in members {
                cells[*at].row = rows.len();
            }
            rows.push(ScoreRow {
                model: (*model).to_owned(),
                method: method.map(str::to_owned),
                settings,
            });
        }
        cells.sort_by_key(|cell| (cell.row, cell.column));
        Self {
            rows,
            columns,
            cells,
            left_out,
            measure: CellMeasure::default(),
        }
    }

    /// Returns each finished run of `direct` with several samples, followed by the finished runs of other methods that
    /// have its model and its column.
    pub fn baselines(&self) -> Vec<Vec<&str>> {
        let is_direct =
            |cell: &ScoreCell| self.rows[cell.row].method.as_deref() == Some(GenerationMethod::Direct.into());
        let finished = || self.cells.iter().filter(|cell| cell.score.is_some());
        let plain =
            finished().filter(|cell| is_direct(cell) && cell.samples > self.columns[cell.column].problems);
        let with_methods = plain.map(|baseline| {
            let methods = finished().filter(|cell| {
                cell.column == baseline.column
                    && self.rows[cell.row].model == self.rows[baseline.row].model
                    && !is_direct(cell)
            });
            Vec::from_iter(
                [baseline]
                    .into_iter()
                    .chain(methods)
                    .map(|cell| cell.run.as_str()),
            )
        });
        with_methods.collect()
    }

    /// Whether no run has a cell.
    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }
}

/// Returns the settings that decide each run's column. A run that has not recorded a hash of content joins the runs that
/// have, unless those differ in it.
fn column_settings(runs: &[&ScoredRun]) -> Vec<Vec<RunSetting>> {
    let mut all = Vec::from_iter(runs.iter().map(|run| run.settings_of(SettingScope::Column)));
    let unknown = RunSettings::unknown_in(&Vec::from_iter(runs.iter().map(|run| &run.settings)));
    for setting in unknown {
        let Some(n) = all[0].iter().position(|it| it.name == setting.name) else {
            continue;
        };
        for alike in grouped(0..runs.len(), |at| {
            (&runs[at].benchmark_id, all[at][..n].to_vec())
        })
        .into_values()
        {
            fill_in(&mut all, n, &alike, Some("unknown"));
        }
    }
    all
}

/// Gives a run that judged no program, and so never started an interpreter, the one that the rest of its column used.
fn assume_interpreters(all: &mut [Vec<RunSetting>], cells: &[ScoreCell]) {
    let Some(n) = (all.first()).and_then(|settings| settings.iter().position(|it| it.name == "interpreters"))
    else {
        return;
    };
    for column in grouped(0..cells.len(), |at| cells[at].column).into_values() {
        fill_in(all, n, &column, None);
    }
}

/// Gives those of the runs `alike` that lack setting `n` the value that the others share, or else `otherwise`.
fn fill_in(all: &mut [Vec<RunSetting>], n: usize, alike: &[usize], otherwise: Option<&str>) {
    let mut known = BTreeSet::from_iter(alike.iter().filter_map(|at| all[*at][n].value.clone()));
    let only = known.pop_first().filter(|_| known.is_empty());
    let assumed = only.or(otherwise.map(str::to_owned));
    for at in alike {
        let value = &mut all[*at][n].value;
        *value = value.take().or_else(|| assumed.clone());
    }
}

/// Returns the settings that decide each run's row, chosen so that no two runs share a cell. `cells` has the columns.
///
/// A setting such as the temperature usually depends on the benchmark, so it decides the row only if two runs of a model
/// and method differ in it on the same benchmark. Runs that differ in nothing are numbered.
fn row_settings(runs: &[&ScoredRun], cells: &[ScoreCell]) -> Vec<Vec<RunSetting>> {
    let mut all: Vec<Vec<RunSetting>> = runs
        .iter()
        .map(|run| run.settings_of(SettingScope::Row))
        .collect();
    let mut optional: Vec<Vec<RunSetting>> = runs
        .iter()
        .map(|run| run.settings_of(SettingScope::Cell))
        .collect();
    assume_interpreters(&mut optional, cells);
    for row in grouped(0..runs.len(), |at| (runs[at].row_name(), all[at].clone())).into_values() {
        let mut deciding = BTreeSet::new();
        for cell in grouped(row.iter().copied(), |at| cells[at].column).into_values() {
            let pairs = cell
                .iter()
                .flat_map(|at| optional[*at].iter().zip(&optional[cell[0]]));
            deciding.extend(pairs.filter(|(a, b)| a != b).map(|(setting, _)| setting.name));
        }
        for at in &row {
            let settings = optional[*at].iter().cloned();
            // Keep every name, so that the settings of all rows stay aligned.
            all[*at].extend(settings.map(|setting| RunSetting {
                value: setting.value.filter(|_| deciding.contains(setting.name)),
                ..setting
            }));
        }
        for cell in grouped(row.into_iter(), |at| (cells[at].column, all[at].clone())).into_values() {
            for (n, at) in cell.into_iter().enumerate() {
                all[at].push(RunSetting::repetition(n + 1));
            }
        }
    }
    all
}

impl ScoreTable {
    /// Makes the cells show `measure`. The paired test is about Pass@1, so any other measure removes the ranks.
    ///
    /// # Errors
    /// Fails if no run has the measure.
    pub fn showing(mut self, measure: CellMeasure) -> Result<Self, MissingMeasure> {
        self.measure = measure;
        if self.measure == CellMeasure::PassAt1 {
            return Ok(self);
        }
        if self.cells.iter().all(|cell| self.value_of(cell).is_none()) {
            return Err(MissingMeasure {
                wanted: self.measure.to_string(),
                known: Vec::from_iter(self.measures().map(|measure| measure.to_string())),
            });
        }
        for cell in &mut self.cells {
            (cell.rank, cell.p_value) = (None, None);
        }
        for column in &mut self.columns {
            column.is_undecided = false;
        }
        Ok(self)
    }

    /// Returns the value that a cell shows, and its 95% confidence interval if it has one.
    pub(crate) fn value_of(&self, cell: &ScoreCell) -> Option<(f64, Option<(f64, f64)>)> {
        let pass = match &self.measure {
            CellMeasure::PassAt1 => cell.score?,
            CellMeasure::PassAt(k) => *cell.pass_at_k.as_ref()?.iter().find(|pass| pass.k == *k)?,
            CellMeasure::Cost => return Some((cell.cost_usd?, None)),
            CellMeasure::Named(name) => {
                if let Some(points) = cell.points.filter(|_| name == CellMeasure::POINTS) {
                    return Some((points.rate, Some((points.low, points.high))));
                }
                let score = cell.suites.as_ref()?.get(name)?;
                // The samples of a problem are not independent, and a named score has no counts by problem.
                if cell.samples != self.columns[cell.column].problems {
                    return Some((score.rate, None));
                }
                so_far(score.passed as u64, score.total as u64)?
            }
        };
        Some((pass.rate, Some((pass.low, pass.high))))
    }

    /// Returns the measures that some run has. Of pass@k, only the largest k is listed.
    fn measures(&self) -> impl Iterator<Item = CellMeasure> {
        let cells = || self.cells.iter();
        let k_max = cells()
            .filter_map(|cell| Some(cell.pass_at_k.as_ref()?.last()?.k))
            .max();
        let names = cells().flat_map(|cell| cell.suites.iter().flatten());
        let mut names = BTreeSet::from_iter(names.map(|(name, _)| name.clone()));
        names.extend(
            cells()
                .find_map(|cell| cell.points)
                .map(|_| CellMeasure::POINTS.to_owned()),
        );
        std::iter::once(CellMeasure::PassAt1)
            .chain(k_max.filter(|k| *k > 1).map(CellMeasure::PassAt))
            .chain(names.into_iter().map(CellMeasure::Named))
            .chain(cells().find_map(|cell| cell.cost_usd).map(|_| CellMeasure::Cost))
    }
}
