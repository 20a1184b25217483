//! Puts the table of scores into words: its headings, cells, legend and notes. The result is plain text of one line
//! each, which every format still has to escape.

use roundhouse_core::run::ReportLanguage;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use serde::Serialize;

use super::settings::RunSetting;
use super::{LeftOutReason, ScoreCell, ScoreColumn, ScoreRank, ScoreRow, ScoreTable, grouped};
use crate::sentences::{Texts, fill};

/// The table in one language.
#[derive(Debug, Serialize)]
pub(crate) struct WordedTable {
    /// Two lines for each column, including those of the model and the method.
    pub(super) headings: Vec<[String; 2]>,
    pub(super) rows: Vec<WordedRow>,
    /// What a cell shows.
    pub(super) caption: &'static str,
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
    /// Empty for an unfinished run.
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
            let marks = [
                ('*', words.best, cell.rank == Some(ScoreRank::Best)),
                ('=', words.tied, cell.rank == Some(ScoreRank::Tied)),
                (
                    'd',
                    words.departs,
                    cell.departures.iter().flatten().next().is_some(),
                ),
                ('n', words.offline, cell.offline),
                ('u', words.unfinished, cell.unfinished.is_some()),
            ];
            let marks = marks.into_iter().filter(|(_, _, applies)| *applies);
            legend.extend(marks.clone().map(|(mark, meaning, _)| (mark, meaning)));
            let range = cell
                .unfinished
                .map(|range| format!("{:.1}–{:.1}", range.low, range.high));
            let score = cell.score.map(|score| format!("{:.1}", score.rate));
            let interval = cell
                .score
                .map(|score| format!("[{:.1}, {:.1}]", score.low, score.high));
            rows[cell.row].cells[cell.column] = Some(WordedCell {
                run: cell.run.clone(),
                score: score.or(range).unwrap_or_default(),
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
            caption: words.caption,
            legend,
            notes: self.notes(lang),
        }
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
                column.window.as_ref().map(|window| texts.window(window)),
                (!column.differing.is_empty()).then_some(differing),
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
        notes.extend(self.left_out.iter().map(|left_out| match &left_out.reason {
            LeftOutReason::NoResults => fill(words.no_results, &[&left_out.run]),
            LeftOutReason::Retry => fill(words.retry, &[&left_out.run]),
            LeftOutReason::Unreadable(error) => fill(words.unreadable, &[&left_out.run, error]),
        }));
        notes.iter().map(|note| line(note)).collect()
    }

    fn notes_of(&self, cell: &ScoreCell, texts: &Texts) -> Vec<String> {
        let (_, mut notes) = texts.departures(cell.departures.as_deref().unwrap_or_default());
        if let Some(range) = &cell.unfinished {
            notes.push(fill(
                texts.scores.without_verdict,
                &[&range.without_verdict, &range.total],
            ));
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
    fn method(&self, texts: &Texts) -> String {
        let method = self.method.as_deref().unwrap_or(texts.existing_programs);
        listed(method, &self.settings)
    }
}

impl ScoreColumn {
    fn heading(&self, texts: &Texts) -> [String; 2] {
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

fn listed(first: &str, others: &[String]) -> String {
    let all = std::iter::once(first).chain(others.iter().map(String::as_str));
    line(&Vec::from_iter(all).join(", "))
}

pub(super) fn line(text: &str) -> String {
    one_line(text, NAME_CHARS_MAX)
}
