//! Arranges the finished runs of each column as the series of plots. Runs of different columns are not comparable, so
//! they never share a plot.

use std::collections::BTreeSet;

use super::rankings::Ranking;
use crate::analysis::score_table::ScoreTable;
use crate::analysis::score_table::cell::ScoreCell;
use crate::analysis::score_table::names::{NamePart, parts, without_directories};
use crate::analysis::score_table::settings::listed;
use crate::analysis::score_table::settings::{distinguishing, grouped};
use crate::sentences::Texts;
use crate::statistics::pass_at::PassAt;

/// What replaces the step in the name of a series.
const STEP: &str = "{n}";
/// A series with this many steps is taken for the checkpoints of a training run.
const STEPS_MIN: usize = 3;

/// Scores that belong together, in ascending order of their positions on the horizontal axis.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ScoreSeries {
    pub(crate) name: String,
    /// The row of the table, if the series is one run's.
    pub(crate) row: Option<usize>,
    /// The method, which decides the colour. `None` for a bound that no method reaches.
    pub(crate) method: Option<String>,
    pub(crate) points: Vec<(f64, PassAt)>,
}

/// The series of one column. Those of single runs are in descending order of Pass@1.
#[derive(Debug)]
pub(crate) struct ColumnSeries<'t> {
    /// The benchmark, its number of problems and its settings.
    pub(crate) heading: String,
    /// `None` for the checkpoints of a training run, which `by_step` shows better.
    pub(crate) ranking: Option<Ranking<'t>>,
    pub(crate) by_step: Vec<ScoreSeries>,
    pub(crate) by_k: Vec<ScoreSeries>,
    pub(crate) by_month: Vec<ScoreSeries>,
    pub(crate) by_cost: Vec<ScoreSeries>,
    pub(crate) by_tokens: Vec<ScoreSeries>,
}

impl ScoreSeries {
    /// Places each pass@k at its k. Returns no points if there is only Pass@1.
    pub(crate) fn points_by_k(all: &[PassAt]) -> Vec<(f64, PassAt)> {
        if all.len() < 2 {
            return Vec::new();
        }

        all.iter().map(|pass| (f64::from(pass.k), *pass)).collect()
    }
}

/// The cell of a finished run, and its Pass@1.
struct FinishedCell<'t> {
    cell: &'t ScoreCell,
    score: PassAt,
}

impl ScoreTable {
    /// Returns the series of each column.
    pub(crate) fn series(&self, texts: &Texts) -> Vec<ColumnSeries<'_>> {
        (0..self.columns.len())
            .map(|index| self.column_series(index, texts))
            .collect()
    }

    fn column_series(&self, index: usize, texts: &Texts) -> ColumnSeries<'_> {
        let mut finished: Vec<FinishedCell<'_>> = self
            .cells
            .iter()
            .filter(|cell| cell.column == index)
            .filter_map(|cell| cell.score.map(|score| FinishedCell { cell, score }))
            .collect();
        let by_step = self.by_step(&finished, texts);

        finished.sort_by(|a, b| b.score.rate.total_cmp(&a.score.rate));
        let each = |points: fn(&ScoreCell, PassAt) -> Vec<(f64, PassAt)>| -> Vec<ScoreSeries> {
            let series = finished.iter().map(|run| {
                let points = points(run.cell, run.score);
                ScoreSeries {
                    name: self.series_name(run.cell, points.len(), texts),
                    row: Some(run.cell.row),
                    method: Some(run.cell.method.clone()),
                    points,
                }
            });
            series.filter(|series| !series.points.is_empty()).collect()
        };

        let is_training = by_step.iter().any(|line| line.points.len() >= STEPS_MIN);
        let ranking = if is_training {
            None
        } else {
            self.ranking_of(index, texts)
        };

        let column = &self.columns[index];
        let [_, details] = column.heading(texts);
        ColumnSeries {
            heading: format!("{}, {details}", self.title_of(column)),
            ranking,
            by_step,
            by_k: each(|cell, _| ScoreSeries::points_by_k(cell.pass_at_k.as_deref().unwrap_or_default())),
            by_month: each(|cell, _| cell.by_month.clone()),
            by_cost: each(|cell, score| spent(cell.sample_cost.cost_usd, score)),
            by_tokens: each(|cell, score| spent(cell.sample_cost.tokens, score)),
        }
    }

    /// Names a run in a plot in which it has `point_count` points.
    pub(super) fn series_name(&self, cell: &ScoreCell, point_count: usize, texts: &Texts) -> String {
        let row = &self.rows[cell.row];
        let mut labels = vec![row.method(texts)];
        if cell.is_dependent() {
            labels.push(texts.copies.series.to_owned());
        }
        if point_count == 1 && self.is_baseline(cell) {
            labels.push(texts.scores.one_try_series.to_owned());
        }

        let models: Vec<&str> = self.rows.iter().map(|row| row.model.as_str()).collect();
        listed(&without_directories(&row.model, &models), &labels)
    }

    /// Finds the models whose names differ only in numbers, one of which is the step. Runs share a series if their other
    /// numbers, their method and their settings are the same.
    fn by_step(&self, runs: &[FinishedCell<'_>], texts: &Texts) -> Vec<ScoreSeries> {
        let row = |run: usize| &self.rows[runs[run].cell.row];
        let names: Vec<Vec<NamePart<'_>>> = (0..runs.len()).map(|run| parts(&row(run).model)).collect();
        let families = grouped(0..runs.len(), |run| without_numbers(&names[run]));

        let mut series = Vec::new();
        for family in families.into_values() {
            let Some(step) = step_place(&names, &family) else {
                continue;
            };

            let lines = grouped(family.into_iter(), |run| {
                let model = with_step_placeholder(&names[run], step);
                let name = listed(&model, row(run).method.as_slice());
                (name, &runs[run].cell.settings)
            });
            let labels_by_line = distinguishing(lines.keys().cloned());

            for (((name, _), members), mut labels) in lines.iter().zip(labels_by_line) {
                if members.iter().any(|&run| runs[run].cell.is_dependent()) {
                    labels.push(texts.copies.series.to_owned());
                }

                let mut points: Vec<(f64, PassAt)> = members
                    .iter()
                    .filter_map(|&run| Some((names[run][step].number?, runs[run].score)))
                    .collect();
                points.sort_by(|(a, _), (b, _)| a.total_cmp(b));

                let label = members.iter().find_map(|&run| row(run).label.clone());
                series.push(ScoreSeries {
                    name: label.unwrap_or_else(|| listed(name, &labels)),
                    row: None,
                    method: Some(runs[members[0]].cell.method.clone()),
                    points,
                });
            }
        }
        series
    }
}

/// Returns the parts of a name, with `None` for each number.
fn without_numbers<'n>(name: &[NamePart<'n>]) -> Vec<Option<&'n str>> {
    name.iter()
        .map(|part| part.number.is_none().then_some(part.text))
        .collect()
}

/// Returns which part of a family's names is the step: the number that has the most values. In a tie, the last one wins.
/// `family` has indices into `names`.
fn step_place(names: &[Vec<NamePart<'_>>], family: &[usize]) -> Option<usize> {
    let value_count = |place: usize| {
        let values: BTreeSet<&str> = family.iter().map(|&run| names[run][place].text).collect();
        values.len()
    };

    let part_count = names[family[0]].len();
    let place = (0..part_count).max_by_key(|&place| value_count(place))?;
    (value_count(place) > 1).then_some(place)
}

fn with_step_placeholder(name: &[NamePart<'_>], step: usize) -> String {
    name.iter()
        .enumerate()
        .map(|(place, part)| if place == step { STEP } else { part.text })
        .collect()
}

/// Returns the point of a run that spent something.
fn spent(amount: Option<f64>, score: PassAt) -> Vec<(f64, PassAt)> {
    match amount {
        Some(amount) if amount > 0.0 => vec![(amount, score)],
        _ => Vec::new(),
    }
}
