//! Words the notes below the table of scores. Each is one line of plain text, which every format still has to escape.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::run::benchmark::{OFFICIAL_SCORE, ProtocolDeparture};

use crate::analysis::score_table::cell::ScoreCell;
use crate::analysis::score_table::names::line;
use crate::analysis::score_table::scored_run::LeftOutReason;
use crate::analysis::score_table::settings::{RunSetting, grouped};
use crate::analysis::score_table::shared_column::{SharedColumn, UnsharedReason};
use crate::analysis::score_table::twins::Twin;
use crate::analysis::score_table::{CellMeasure, ScoreColumn, ScoreTable};
use crate::model::caveat::Caveat;
use crate::model::settings;
use crate::sentences::{Texts, fill};

/// A note on a column, without the column's name.
#[derive(PartialEq)]
pub(super) struct ColumnNote {
    text: String,
    /// The names of the rows that it concerns. Empty if it concerns all.
    rows: Vec<String>,
}

impl ColumnNote {
    pub(super) fn for_all_rows(text: String) -> Self {
        Self {
            text,
            rows: Vec::new(),
        }
    }
}

impl ScoreTable {
    /// Returns one note for all benchmarks whose prompt has our own wording. It lists their rows, unless it applies to all.
    pub(super) fn wording_note(
        &self,
        texts: &Texts,
        name: impl Fn(&ScoreColumn) -> String,
    ) -> Option<String> {
        let has_own_wording = |cell: &&ScoreCell| {
            let mut departures = cell.departures.iter().flatten();
            departures.any(ProtocolDeparture::is_own_wording)
        };

        let mut cells_by_name = BTreeMap::<String, Vec<&ScoreCell>>::new();
        for cell in &self.cells {
            let column = &self.columns[cell.column];
            cells_by_name.entry(name(column)).or_default().push(cell);
        }

        let mut names = Vec::new();
        for (name, cells) in cells_by_name {
            let (own, others): (Vec<_>, Vec<_>) = cells.into_iter().partition(has_own_wording);
            let rows: BTreeSet<String> = own.iter().map(|cell| self.row_name(cell, texts)).collect();

            if others.is_empty() {
                names.push(name);
            } else if !rows.is_empty() {
                let rows: Vec<String> = rows.into_iter().collect();
                names.push(format!("{name} ({})", rows.join("; ")));
            }
        }
        if names.is_empty() {
            return None;
        }

        Some(fill(texts.scores.own_wording, &[&names.join(", ")]))
    }

    fn row_name(&self, cell: &ScoreCell, texts: &Texts) -> String {
        let row = &self.rows[cell.row];
        format!("{} / {}", row.model, row.method(texts))
    }

    /// Returns what a reader must know beside the cells, as one line each.
    pub fn notes(&self, lang: ReportLanguage) -> Vec<String> {
        let mut notes = self.notes_with(lang, settings::listed, |cell| self.notes_of(cell, lang));
        notes.extend(self.caveats_by_topic(lang, Caveat::is_said_once));
        notes
    }

    /// Returns the notes on the columns, those that `of_cell` returns, and those on the whole table. `list_settings` words
    /// the settings that differ in a column.
    pub(super) fn notes_with(
        &self,
        lang: ReportLanguage,
        list_settings: impl Fn(&[&str]) -> String,
        of_cell: impl Fn(&ScoreCell) -> Vec<String>,
    ) -> Vec<String> {
        let texts = Texts::for_language(lang);
        let words = &texts.scores;

        let mut notes = Vec::new();
        for shared in &self.shared_columns {
            let name = shared.heading(texts).join(", ");
            let of_column = self.shared_column_notes(shared, &list_settings(&shared.differing), texts);
            notes.extend(of_column.iter().map(|note| format!("{name}: {note}")));
        }

        notes.extend(self.notes_by_benchmark(
            texts,
            |column| column.heading(texts),
            |index| {
                let column = &self.columns[index];
                let mut of_column = column.notes(texts, &list_settings(&column.differing));
                of_column.extend(self.price_note(column, texts));
                if let Some(note) = self.statement_rules_note(column, texts) {
                    of_column.push(fill(words.official_cells, &[&note]));
                }

                let mut notes: Vec<ColumnNote> =
                    of_column.into_iter().map(ColumnNote::for_all_rows).collect();
                notes.extend(self.official_notes(index, texts));
                notes.extend(self.cell_notes(index, texts, &of_cell));
                notes
            },
        ));

        notes.extend(self.wording_note(texts, |column| column.benchmark.clone()));
        notes.extend(self.left_out.iter().map(|left_out| match &left_out.reason {
            LeftOutReason::NoResults => fill(words.no_results, &[&left_out.run]),
            LeftOutReason::Retry => fill(words.retry, &[&left_out.run]),
            LeftOutReason::Superseded => fill(words.superseded, &[&left_out.run]),
            LeftOutReason::Copy => fill(words.copy, &[&left_out.run]),
            LeftOutReason::Unreadable(error) => fill(words.unreadable, &[&left_out.run, error]),
        }));

        notes.iter().map(|note| line(note)).collect()
    }

    /// Returns those of the [notes](Self::notes) that say how runs depart from their protocols.
    pub(crate) fn protocol_notes(&self, lang: ReportLanguage) -> Vec<String> {
        let texts = Texts::for_language(lang);

        let mut notes = self.notes_by_benchmark(
            texts,
            |column| column.heading(texts),
            |index| self.cell_notes(index, texts, |cell| departure_notes(cell, texts)),
        );
        notes.extend(self.wording_note(texts, |column| column.benchmark.clone()));

        notes.iter().map(|note| line(note)).collect()
    }

    /// Returns the notes that `of_column` has for each column's index, with the names that `heading` gives the columns. A note
    /// that applies to every run of a benchmark appears once.
    pub(super) fn notes_by_benchmark(
        &self,
        texts: &Texts,
        heading: impl Fn(&ScoreColumn) -> [String; 2],
        of_column: impl Fn(usize) -> Vec<ColumnNote>,
    ) -> Vec<String> {
        let headings: Vec<[String; 2]> = self.columns.iter().map(heading).collect();
        let by_column: Vec<Vec<ColumnNote>> = (0..self.columns.len()).map(of_column).collect();
        let by_name = grouped(0..headings.len(), |column| &headings[column][0]);

        let mut lines = Vec::new();
        for (column, [name, details]) in headings.iter().enumerate() {
            let namesakes = &by_name[name];
            for note in &by_column[column] {
                let is_everywhere = namesakes.iter().all(|&other| by_column[other].contains(note));
                if is_everywhere && column != namesakes[0] {
                    continue;
                }

                let mut subject = vec![name.clone()];
                if !is_everywhere {
                    subject.push(details.clone());
                }
                if !note.rows.is_empty() {
                    subject.push(note.rows.join("; "));
                } else if !is_everywhere {
                    subject.extend(self.only_row_of_joined(column, texts));
                }
                lines.push(format!("{}: {}", subject.join(", "), note.text));
            }
        }
        lines
    }

    /// Names the only run of a column that a shared one joins, because that column may have no heading of its own.
    fn only_row_of_joined(&self, column: usize, texts: &Texts) -> Option<String> {
        self.shared_columns
            .iter()
            .find(|shared| shared.columns.contains(&column))?;

        let mut cells = self.cells.iter().filter(|cell| cell.column == column);
        let first = cells.next()?;
        cells.next().is_none().then(|| self.row_name(first, texts))
    }

    /// Says in which settings the runs of a shared column differ, and which runs stay out of it.
    pub(super) fn shared_column_notes(
        &self,
        shared: &SharedColumn,
        differing: &str,
        texts: &Texts,
    ) -> Vec<String> {
        let words = &texts.scores;
        let mut notes = Vec::new();
        if !differing.is_empty() {
            notes.push(fill(words.differing, &[&differing]));
        }

        if shared.unequal_problems > 0 {
            notes.push(fill(words.unequal_problems, &[&shared.unequal_problems]));
        }
        if shared.is_undecided {
            notes.push(words.undecided.to_owned());
        }

        for (reason, template) in [
            (UnsharedReason::FewProblems, words.few_problems),
            (UnsharedReason::SameRow, words.same_row),
            (UnsharedReason::Unfinished, words.unfinished_runs),
        ] {
            let is_left_out = |cell: &&ScoreCell| {
                let mut left_out = shared.left_out.iter();
                left_out.any(|other| other.run == cell.run && other.reason == reason)
            };
            let name = |cell: &ScoreCell| {
                let problems = fill(words.problems, &[&self.columns[cell.column].problems]);
                format!("{} ({problems})", self.row_name(cell, texts))
            };

            let names: Vec<String> = self.cells.iter().filter(is_left_out).map(name).collect();
            if !names.is_empty() {
                notes.push(fill(template, &[&names.join("; ")]));
            }
        }
        notes
    }

    /// Warns if a column shows costs at different prices.
    pub(super) fn price_note(&self, column: &ScoreColumn, texts: &Texts) -> Option<String> {
        let applies = self.measure == CellMeasure::Cost && column.prices_differ;
        applies.then(|| texts.scores.prices_differ.to_owned())
    }

    /// Says so if the scores that a column shows are not those of the official judge.
    pub(super) fn statement_rules_note(&self, column: &ScoreColumn, texts: &Texts) -> Option<String> {
        let shows_passes = matches!(self.measure, CellMeasure::PassAt1 | CellMeasure::PassAt(_));
        (shows_passes && column.has_statement_rules).then(|| texts.scores.statement_rules.to_owned())
    }

    /// Names the rows whose official score is shown in a column, but is not comparable with published ones.
    pub(super) fn official_notes(&self, column: usize, texts: &Texts) -> Vec<ColumnNote> {
        if !matches!(&self.measure, CellMeasure::Named(score) if score == OFFICIAL_SCORE) {
            return Vec::new();
        }

        self.cell_notes(column, texts, |cell| {
            let note = cell
                .official_departure()
                .map(|departure| texts.official_departure(departure));
            note.into_iter().collect()
        })
    }

    /// Returns the name of a column's benchmark, with its details if the benchmark has several columns.
    pub(super) fn name_in_notes(&self, column: &ScoreColumn, texts: &Texts) -> String {
        let [name, details] = column.heading(texts);
        let column_count = self
            .columns
            .iter()
            .filter(|other| other.benchmark == column.benchmark)
            .count();

        if column_count > 1 {
            format!("{name}, {details}")
        } else {
            name
        }
    }

    /// Returns the notes on the cells of a column.
    fn cell_notes(
        &self,
        column: usize,
        texts: &Texts,
        notes_of: impl Fn(&ScoreCell) -> Vec<String>,
    ) -> Vec<ColumnNote> {
        let cells: Vec<&ScoreCell> = self.cells.iter().filter(|cell| cell.column == column).collect();

        let mut rows_by_note = BTreeMap::<String, Vec<String>>::new();
        for cell in &cells {
            for note in notes_of(cell) {
                rows_by_note
                    .entry(note)
                    .or_default()
                    .push(self.row_name(cell, texts));
            }
        }

        rows_by_note
            .into_iter()
            .map(|(text, rows)| {
                if rows.len() == cells.len() {
                    ColumnNote::for_all_rows(text)
                } else {
                    ColumnNote { text, rows }
                }
            })
            .collect()
    }

    fn notes_of(&self, cell: &ScoreCell, lang: ReportLanguage) -> Vec<String> {
        let texts = Texts::for_language(lang);
        let mut notes = departure_notes(cell, texts);
        notes.extend(self.identity_notes(cell, texts));
        let own_caveats = cell.caveats.iter().filter(|caveat| !caveat.is_said_once());
        notes.extend(own_caveats.map(|caveat| caveat.text.capitalised(lang)));

        if let Some(range) = &cell.unfinished {
            notes.push(fill(
                texts.scores.without_verdict,
                &[&range.without_verdict, &range.total],
            ));
        } else if self.value_of(cell).is_none() {
            notes.push(fill(texts.scores.no_value, &[&self.measure]));
        }

        if !cell.shares_samples.is_empty() {
            let others = cell.shares_samples.iter();
            let others: Vec<String> = others
                .map(|other| format!("{} ({})", other.run, other.samples))
                .collect();
            notes.push(fill(texts.copies.cell, &[&others.join(", ")]));
        }
        notes
    }

    /// Says which model has answered and which run a cell shows, where its row leaves that open.
    pub(super) fn identity_notes(&self, cell: &ScoreCell, texts: &Texts) -> Vec<String> {
        let twin_note = |twin: &Twin| fill(texts.answered_by.twin, &[&twin.reported, &twin.other_name]);
        let mut notes: Vec<String> = cell.twins.iter().map(twin_note).collect();
        if self.columns[cell.column].differing.contains(&"answered-by") {
            notes.extend(texts.answered_by.notes(&cell.answered_by));
        }

        let labels = &self.rows[cell.row].settings;
        if labels.iter().any(|label| RunSetting::is_repetition(label)) {
            notes.push(fill(texts.scores.directory, &[&cell.run]));
        }
        notes
    }
}

impl ScoreColumn {
    /// Returns the notes on the column as a whole.
    fn notes(&self, texts: &Texts, differing: &str) -> Vec<String> {
        let words = &texts.scores;

        let mut notes = Vec::new();
        if let Some(warning) = &self.warning {
            notes.push(warning.clone());
        }
        if let Some(window) = &self.window {
            notes.push(texts.window_of_run(window, self.problems));
        }
        if !differing.is_empty() {
            notes.push(fill(words.differing, &[&differing]));
        }
        if !self.unknown.is_empty() {
            notes.push(fill(words.unrecorded, &[&settings::listed(&self.unknown)]));
        }
        if self.is_undecided {
            notes.push(words.undecided.to_owned());
        }
        notes
    }
}

fn departure_notes(cell: &ScoreCell, texts: &Texts) -> Vec<String> {
    let departures: Vec<ProtocolDeparture> = cell.marked_departures().cloned().collect();
    let (_, notes) = texts.departures(&departures);
    notes
}
