//! Puts the table of scores into words: its headings, cells and legend. The result is plain text of one line
//! each, which every format still has to escape.

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::amounts::usd;
use serde::Serialize;

use super::layout::ShownColumn;
use crate::analysis::score_table::cell::{CellValue, ScoreCell, ScoreRank};
use crate::analysis::score_table::names::line;
use crate::analysis::score_table::settings::listed;
use crate::analysis::score_table::{CellMeasure, ScoreColumn, ScoreRow, ScoreTable};
use crate::model::caveat::{Caveat, CaveatKind};
use crate::sentences::{EN, Texts, fill};
use crate::statistics::score_range::ScoreRange;

/// The content of a cell whose run lacks the measure.
const NO_VALUE: &str = "n/a";

/// The table in one language.
#[derive(Debug, Serialize)]
pub(crate) struct WordedTable {
    /// Two lines for each column, including those of the model and the method.
    pub(super) headings: Vec<[String; 2]>,
    pub(super) rows: Vec<WordedRow>,
    /// What a cell shows.
    pub(super) caption: String,
    /// The marks that occur, each with its meaning.
    pub(super) legend: Vec<(char, &'static str)>,
    pub(super) notes: Vec<String>,
    /// Whether some cell [leads](WordedCell::leads).
    has_lead: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct WordedRow {
    pub(super) model: String,
    pub(super) method: String,
    pub(super) cells: Vec<Option<WordedCell>>,
}

#[derive(Debug, Serialize)]
pub(super) struct WordedCell {
    run: String,
    /// The score, or the range of an unfinished run.
    pub(super) score: String,
    /// Empty if the value has no confidence interval.
    pub(super) interval: String,
    /// The number of the run's problems, if the heading does not have it.
    pub(super) size: String,
    pub(super) marks: String,
    pub(super) rank: Option<ScoreRank>,
    /// Whether the score is significantly above all others of its column.
    leads: bool,
}

/// A run's place in a printed column.
pub(super) struct ShownCell<'t> {
    /// The run's cell in its own column.
    pub(super) own: &'t ScoreCell,
    value: Option<CellValue>,
    rank: Option<ScoreRank>,
}

impl ScoreTable {
    /// Puts the table into words.
    pub(crate) fn worded(&self, lang: ReportLanguage) -> WordedTable {
        let texts = Texts::for_language(lang);
        let mut headings = vec![
            [texts.pages.model.to_owned(), String::new()],
            [texts.pages.method.to_owned(), String::new()],
        ];
        let columns = self.shown_columns();
        headings.extend(columns.iter().map(|column| self.heading_of(column, texts)));

        let empty_row = |row: &ScoreRow| WordedRow {
            model: line(&row.model),
            method: row.method(texts),
            cells: columns.iter().map(|_| None).collect(),
        };
        let mut rows: Vec<WordedRow> = self.rows.iter().map(empty_row).collect();

        let mut legend = Vec::new();
        let mut has_lead = false;
        for (index, column) in columns.iter().enumerate() {
            let cells = self.shown_cells(column);
            let has_clear_lead = ScoreRank::has_clear_lead(cells.iter().map(|cell| cell.rank));
            has_lead |= has_clear_lead;

            for cell in &cells {
                let marks = self.marks_of(cell, texts);
                let mut worded = self.worded_cell(cell, &marks, texts);
                worded.leads = has_clear_lead && cell.rank == Some(ScoreRank::Best);
                if matches!(column, ShownColumn::Merged(..)) {
                    worded.size = fill(
                        texts.scores.of_problems,
                        &[&self.columns[cell.own.column].problems],
                    );
                }

                rows[cell.own.row].cells[index] = Some(worded);
                legend.extend(marks);
            }
        }
        legend.sort_unstable();
        legend.dedup();

        WordedTable {
            headings,
            rows,
            caption: self.caption(lang, str::to_owned),
            legend,
            notes: self.notes(lang),
            has_lead,
        }
    }

    /// Returns the cells of a printed column, in the order of their rows.
    pub(super) fn shown_cells<'t>(&'t self, column: &ShownColumn<'t>) -> Vec<ShownCell<'t>> {
        if let ShownColumn::Shared(shared) = column {
            let cells = shared.cells.iter().map(|cell| ShownCell {
                own: self.own_cell(cell),
                value: self.shared_value(cell),
                rank: cell.rank,
            });
            return cells.collect();
        }

        let cells = self
            .cells
            .iter()
            .filter(|cell| column.sources().contains(&cell.column));
        cells
            .map(|own| ShownCell {
                own,
                value: self.value_of(own),
                rank: own.rank,
            })
            .collect()
    }

    /// Returns the marks that apply to a cell, each with its meaning.
    fn marks_of(&self, shown: &ShownCell<'_>, texts: &Texts) -> Vec<(char, &'static str)> {
        let cell = shown.own;
        let words = &texts.scores;
        let has_model_warning = !cell.twins.is_empty()
            || cell
                .caveats
                .iter()
                .any(|caveat| caveat.kind == CaveatKind::OtherModel);
        let is_one_try =
            self.is_baseline(cell) && matches!(self.measure, CellMeasure::PassAt1 | CellMeasure::Named(_));
        let has_own_mark = |caveat: &Caveat| match caveat.kind {
            CaveatKind::OtherModel => true,
            CaveatKind::MissingTests => cell.test_caveats.may_raise_score(),
            _ => false,
        };

        let marks = [
            ('*', words.best, shown.rank == Some(ScoreRank::Best)),
            ('=', words.tied, shown.rank == Some(ScoreRank::Tied)),
            ('d', words.departs, cell.marked_departures().next().is_some()),
            ('m', texts.answered_by.mark, has_model_warning),
            ('n', words.offline, cell.offline),
            ('p', texts.test_caveats.mark, cell.test_caveats.may_raise_score()),
            ('s', texts.copies.mark, cell.is_dependent()),
            ('t', words.one_try, is_one_try),
            ('u', words.unfinished, self.range_of(cell).is_some()),
            ('!', words.doubtful, !cell.caveats.iter().all(has_own_mark)),
        ];

        marks
            .into_iter()
            .filter_map(|(mark, meaning, applies)| applies.then_some((mark, meaning)))
            .collect()
    }

    /// Returns the range that the cell of an unfinished run shows. Only Pass@1 has one, once a sample has ended.
    fn range_of(&self, cell: &ScoreCell) -> Option<ScoreRange> {
        if self.measure == CellMeasure::PassAt1 && !cell.is_waiting {
            cell.unfinished
        } else {
            None
        }
    }

    fn worded_cell(&self, cell: &ShownCell<'_>, marks: &[(char, &str)], texts: &Texts) -> WordedCell {
        let ShownCell {
            own: cell,
            value: shown,
            rank,
        } = *cell;
        let score = match (shown, self.range_of(cell)) {
            (Some(shown), _) if self.measure == CellMeasure::Cost => usd(shown.value),
            (Some(shown), _) => format!("{:.1}", shown.value),
            (None, Some(range)) => format!("{:.1}–{:.1}", range.low, range.high),
            (None, None) if cell.is_waiting => fill(texts.scores.finished, &[&0, &cell.samples]),
            (None, None) => NO_VALUE.to_owned(),
        };
        let interval = match shown.and_then(|shown| shown.interval) {
            Some((low, high)) => format!("[{low:.1}, {high:.1}]"),
            None => String::new(),
        };

        WordedCell {
            run: cell.run.clone(),
            score,
            interval,
            size: String::new(),
            marks: marks.iter().map(|(mark, _)| mark).collect(),
            rank,
            leads: false,
        }
    }

    /// Says what the cells show. `escape` is applied to the name of a score.
    pub(super) fn caption(&self, lang: ReportLanguage, escape: fn(&str) -> String) -> String {
        let texts = Texts::for_language(lang);
        let words = &texts.scores;
        let name = match &self.measure {
            CellMeasure::PassAt1 => "Pass@1".to_owned(),
            CellMeasure::PassAt(_) => self.measure.to_string(),
            CellMeasure::Named(name) if name == CellMeasure::POINTS => texts.pages.mean_points.to_owned(),
            CellMeasure::Named(name) => fill(texts.pages.named_score, &[&escape(&line(name))]),
            CellMeasure::Cost => return words.caption_of_cost.to_owned(),
        };

        let has_intervals = self
            .cells
            .iter()
            .filter_map(|cell| self.value_of(cell))
            .any(|shown| shown.interval.is_some());
        if self.measure == CellMeasure::PassAt1 || has_intervals {
            fill(words.caption, &[&name])
        } else {
            fill(words.caption_without_interval, &[&name])
        }
    }

    /// Returns a column's title, or the benchmark's full name if another benchmark has the same title.
    pub(super) fn title_of(&self, column: &ScoreColumn) -> String {
        let is_alike =
            |other: &ScoreColumn| other.title == column.title && other.benchmark != column.benchmark;

        if column.title.is_empty() || self.columns.iter().any(is_alike) {
            let [full_name, _] = column.heading(&EN);
            full_name
        } else {
            line(&column.title)
        }
    }
}

impl ScoreColumn {
    pub(super) fn heading(&self, texts: &Texts) -> [String; 2] {
        let name = match self.benchmark.as_str() {
            "" => texts.scores.unknown,
            name => name,
        };
        let problems = fill(texts.scores.problems, &[&self.problems]);
        [line(name), listed(&problems, &self.settings)]
    }
}
