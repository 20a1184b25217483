//! Puts the table of scores into words: its headings, cells, legend and notes. The result is plain text of one line
//! each, which every format still has to escape.

use std::collections::BTreeSet;

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::amounts::usd;
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use serde::Serialize;

use crate::analysis::score_table::cell::{ScoreCell, ScoreRank};
use crate::analysis::score_table::names::line;
use crate::analysis::score_table::scored_run::LeftOutReason;
use crate::analysis::score_table::settings::{RunSetting, grouped};
use crate::analysis::score_table::{CellMeasure, ScoreColumn, ScoreRow, ScoreTable};
use crate::output::sentences::{EN, Texts, fill};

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
    pub(super) marks: String,
    pub(super) rank: Option<ScoreRank>,
}

impl ScoreTable {
    /// Puts the table into words.
    pub(crate) fn worded(&self, lang: ReportLanguage) -> WordedTable {
        let texts = Texts::of(lang);
        let words = &texts.scores;
        let names = [texts.pages.model, texts.pages.method].map(|name| [name.to_owned(), String::new()]);
        let columns = self.columns.iter().map(|column| column.heading(texts));
        let row = |row: &ScoreRow| WordedRow {
            model: line(&row.model),
            method: row.method(texts),
            cells: self.columns.iter().map(|_| None).collect(),
        };
        let mut rows: Vec<WordedRow> = self.rows.iter().map(row).collect();
        let mut legend = Vec::new();
        for cell in &self.cells {
            let range = cell.unfinished.filter(|_| self.measure == CellMeasure::PassAt1);
            let marks = [
                ('*', words.best, cell.rank == Some(ScoreRank::Best)),
                ('=', words.tied, cell.rank == Some(ScoreRank::Tied)),
                ('d', words.departs, cell.marked_departures().next().is_some()),
                (
                    'm',
                    texts.answered_by.mark,
                    !self.model_warnings(cell, texts).is_empty(),
                ),
                ('n', words.offline, cell.offline),
                ('u', words.unfinished, range.is_some()),
            ];
            let marks = marks.into_iter().filter(|(_, _, applies)| *applies);
            legend.extend(marks.clone().map(|(mark, meaning, _)| (mark, meaning)));
            let range = range.map(|range| format!("{:.1}–{:.1}", range.low, range.high));
            let (value, interval) = self.value_of(cell).unzip();
            let score = value.map(|value| match self.measure {
                CellMeasure::Cost => usd(value),
                _ => format!("{value:.1}"),
            });
            let interval = interval
                .flatten()
                .map(|(low, high)| format!("[{low:.1}, {high:.1}]"));
            rows[cell.row].cells[cell.column] = Some(WordedCell {
                run: cell.run.clone(),
                score: score.or(range).unwrap_or_else(|| NO_VALUE.to_owned()),
                interval: interval.unwrap_or_default(),
                marks: marks.map(|(mark, _, _)| mark).collect(),
                rank: cell.rank,
            });
        }
        legend.sort_unstable();
        legend.dedup();
        WordedTable {
            headings: names.into_iter().chain(columns).collect(),
            rows,
            caption: self.caption(lang, str::to_owned),
            legend,
            notes: self.notes(lang),
        }
    }

    /// Says what the cells show. `escape` is applied to the name of a score.
    pub(super) fn caption(&self, lang: ReportLanguage, escape: fn(&str) -> String) -> String {
        let texts = Texts::of(lang);
        let words = &texts.scores;
        let name = match &self.measure {
            CellMeasure::PassAt1 => "Pass@1".to_owned(),
            CellMeasure::PassAt(_) => self.measure.to_string(),
            CellMeasure::Named(name) if name == CellMeasure::POINTS => texts.pages.mean_points.to_owned(),
            CellMeasure::Named(name) => fill(texts.pages.named_score, &[&escape(&line(name))]),
            CellMeasure::Cost => return words.caption_of_cost.to_owned(),
        };
        let mut values = self.cells.iter().filter_map(|cell| self.value_of(cell));
        match self.measure == CellMeasure::PassAt1 || values.any(|(_, interval)| interval.is_some()) {
            true => fill(words.caption, &[&name]),
            false => fill(words.caption_without_interval, &[&name]),
        }
    }

    /// Returns a column's title, or the benchmark's full name if another benchmark has the same title.
    pub(super) fn title_of(&self, column: &ScoreColumn) -> String {
        let is_alike =
            |other: &ScoreColumn| other.title == column.title && other.benchmark != column.benchmark;
        match column.title.is_empty() || self.columns.iter().any(is_alike) {
            true => column.heading(&EN)[0].clone(),
            false => line(&column.title),
        }
    }

    /// Returns one note for all benchmarks whose prompt has our own wording.
    pub(super) fn wording_note(
        &self,
        texts: &Texts,
        name: impl Fn(&ScoreColumn) -> String,
    ) -> Option<String> {
        let is_wording = |departure: &ProtocolDeparture| departure.setting == ProtocolDeparture::WORDING;
        let cells = self.cells.iter();
        let reworded = cells.filter(|cell| cell.departures.iter().flatten().any(is_wording));
        let names = BTreeSet::from_iter(reworded.map(|cell| name(&self.columns[cell.column])));
        (!names.is_empty()).then(|| fill(texts.scores.own_wording, &[&Vec::from_iter(names).join(", ")]))
    }

    /// Returns what a reader must know beside the cells, as one line each.
    pub fn notes(&self, lang: ReportLanguage) -> Vec<String> {
        let texts = Texts::of(lang);
        let words = &texts.scores;
        let mut notes = Vec::new();
        for (n, column) in self.columns.iter().enumerate() {
            let [name, details] = column.heading(texts);
            let is_ambiguous = self
                .columns
                .iter()
                .filter(|of| of.benchmark == column.benchmark)
                .count()
                > 1;
            let name = if is_ambiguous {
                format!("{name}, {details}")
            } else {
                name
            };
            let differing = fill(words.differing, &[&column.differing.join(", ")]);
            let of_column = [
                column.warning.clone(),
                column
                    .window
                    .as_ref()
                    .map(|window| texts.window_of_run(window, column.problems)),
                (!column.differing.is_empty()).then_some(differing),
                (!column.unknown.is_empty()).then(|| fill(words.unrecorded, &[&column.unknown.join(", ")])),
                column.is_undecided.then(|| words.undecided.to_owned()),
            ];
            notes.extend(of_column.iter().flatten().map(|note| format!("{name}: {note}")));

            let cells: Vec<&ScoreCell> = self.cells.iter().filter(|cell| cell.column == n).collect();
            let of_cells = cells.iter().flat_map(|cell| {
                let notes = self.notes_of(cell, texts).into_iter();
                notes.map(|note| (note, &self.rows[cell.row]))
            });
            let of_cells: Vec<(String, &ScoreRow)> = of_cells.collect();
            for (note, members) in grouped(0..of_cells.len(), |at| &of_cells[at].0) {
                let rows = members.iter().map(|at| of_cells[*at].1);
                let rows = rows.map(|row| format!("{} / {}", row.model, row.method(texts)));
                notes.push(match members.len() == cells.len() {
                    true => format!("{name}: {note}"),
                    false => format!("{name}, {}: {note}", Vec::from_iter(rows).join("; ")),
                });
            }
        }
        notes.extend(self.wording_note(texts, |column| column.benchmark.clone()));
        notes.extend(self.left_out.iter().map(|left_out| match &left_out.reason {
            LeftOutReason::NoResults => fill(words.no_results, &[&left_out.run]),
            LeftOutReason::Retry => fill(words.retry, &[&left_out.run]),
            LeftOutReason::Unreadable(error) => fill(words.unreadable, &[&left_out.run, error]),
        }));
        notes.iter().map(|note| line(note)).collect()
    }

    /// Returns the reasons why a cell's score may not belong to the model of its row.
    fn model_warnings(&self, cell: &ScoreCell, texts: &Texts) -> Vec<String> {
        let mut warnings = texts.answered_by.warnings(&cell.answered_by);
        let others = self
            .cells
            .iter()
            .filter(|other| self.rows[other.row].model != self.rows[cell.row].model);
        let others = others.flat_map(|other| &other.answered_by);
        for model in &cell.answered_by {
            let twin = others.clone().find(|other| model.is_twin_of(other));
            warnings.extend(twin.map(|twin| fill(texts.answered_by.twin, &[&model.reported, &twin.asked])));
        }
        warnings
    }

    fn notes_of(&self, cell: &ScoreCell, texts: &Texts) -> Vec<String> {
        let (_, mut notes) = texts.departures(&Vec::from_iter(cell.marked_departures().cloned()));
        notes.extend(self.model_warnings(cell, texts));
        if let Some(range) = &cell.unfinished {
            notes.push(fill(
                texts.scores.without_verdict,
                &[&range.without_verdict, &range.total],
            ));
        }
        if cell.unfinished.is_none() && self.value_of(cell).is_none() {
            notes.push(fill(texts.scores.no_value, &[&self.measure]));
        }
        if self.rows[cell.row]
            .settings
            .iter()
            .any(|label| RunSetting::is_repetition(label))
        {
            notes.push(fill(texts.scores.directory, &[&cell.run]));
        }
        notes
    }
}

impl ScoreRow {
    /// Returns the method, followed by the settings.
    pub(super) fn method(&self, texts: &Texts) -> String {
        let method = self.method.as_deref().unwrap_or(texts.existing_programs);
        listed(method, &self.settings)
    }
}

impl ScoreColumn {
    pub(super) fn heading(&self, texts: &Texts) -> [String; 2] {
        let name = match self.benchmark.as_str() {
            "" => texts.scores.unknown,
            name => name,
        };
        [
            line(name),
            listed(&fill(texts.scores.problems, &[&self.problems]), &self.settings),
        ]
    }
}

pub(super) fn listed(first: &str, others: &[String]) -> String {
    let all = std::iter::once(first).chain(others.iter().map(String::as_str));
    line(&Vec::from_iter(all).join(", "))
}
