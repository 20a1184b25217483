//! Puts the table of scores into words: its headings, cells, legend and notes. The result is plain text of one line
//! each, which every format still has to escape.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::amounts::usd;
use roundhouse_proto::run::benchmark::{OFFICIAL_SCORE, ProtocolDeparture};
use serde::Serialize;

use crate::analysis::score_table::cell::{ScoreCell, ScoreRank};
use crate::analysis::score_table::names::line;
use crate::analysis::score_table::scored_run::LeftOutReason;
use crate::analysis::score_table::settings::{RunSetting, listed};
use crate::analysis::score_table::{CellMeasure, ScoreColumn, ScoreRow, ScoreTable};
use crate::model::caveat::{Caveat, CaveatKind};
use crate::model::settings;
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
        let texts = Texts::for_language(lang);
        let mut headings = vec![
            [texts.pages.model.to_owned(), String::new()],
            [texts.pages.method.to_owned(), String::new()],
        ];
        headings.extend(self.columns.iter().map(|column| column.heading(texts)));

        let empty_row = |row: &ScoreRow| WordedRow {
            model: line(&row.model),
            method: row.method(texts),
            cells: self.columns.iter().map(|_| None).collect(),
        };
        let mut rows: Vec<WordedRow> = self.rows.iter().map(empty_row).collect();

        let mut legend = Vec::new();
        for cell in &self.cells {
            let marks = self.marks_of(cell, texts);
            rows[cell.row].cells[cell.column] = Some(self.worded_cell(cell, &marks, texts));
            legend.extend(marks);
        }
        legend.sort_unstable();
        legend.dedup();

        WordedTable {
            headings,
            rows,
            caption: self.caption(lang, str::to_owned),
            legend,
            notes: self.notes(lang),
        }
    }

    /// Returns the marks that apply to a cell, each with its meaning.
    fn marks_of(&self, cell: &ScoreCell, texts: &Texts) -> Vec<(char, &'static str)> {
        let words = &texts.scores;
        let has_model_warning = !self.twin_notes(cell, texts).is_empty()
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
            ('*', words.best, cell.rank == Some(ScoreRank::Best)),
            ('=', words.tied, cell.rank == Some(ScoreRank::Tied)),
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

    fn worded_cell(&self, cell: &ScoreCell, marks: &[(char, &str)], texts: &Texts) -> WordedCell {
        let shown = self.value_of(cell);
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
            marks: marks.iter().map(|(mark, _)| mark).collect(),
            rank: cell.rank,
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
        for (index, column) in self.columns.iter().enumerate() {
            let name = self.name_in_notes(column, texts);
            let of_column = column.notes(texts, &list_settings(&column.differing));
            notes.extend(of_column.iter().map(|note| format!("{name}: {note}")));
            notes.extend(
                self.price_note(column, texts)
                    .map(|note| format!("{name}: {note}")),
            );
            if let Some(note) = self.statement_rules_note(column, texts) {
                notes.push(format!("{name}: {}", fill(words.official_cells, &[&note])));
            }
            notes.extend(self.official_notes(index, &name, texts));
            notes.extend(self.cell_notes(index, &name, texts, &of_cell));
        }

        notes.extend(self.wording_note(texts, |column| column.benchmark.clone()));
        notes.extend(self.left_out.iter().map(|left_out| match &left_out.reason {
            LeftOutReason::NoResults => fill(words.no_results, &[&left_out.run]),
            LeftOutReason::Retry => fill(words.retry, &[&left_out.run]),
            LeftOutReason::Superseded => fill(words.superseded, &[&left_out.run]),
            LeftOutReason::Unreadable(error) => fill(words.unreadable, &[&left_out.run, error]),
        }));

        notes.iter().map(|note| line(note)).collect()
    }

    /// Returns those of the [notes](Self::notes) that say how runs depart from their protocols.
    pub(crate) fn protocol_notes(&self, lang: ReportLanguage) -> Vec<String> {
        let texts = Texts::for_language(lang);

        let mut notes = Vec::new();
        for (index, column) in self.columns.iter().enumerate() {
            let name = self.name_in_notes(column, texts);
            notes.extend(self.cell_notes(index, &name, texts, |cell| departure_notes(cell, texts)));
        }
        notes.extend(self.wording_note(texts, |column| column.benchmark.clone()));

        notes.iter().map(|note| line(note)).collect()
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

    /// Names the rows whose official score is shown in the column called `name`, but is not comparable with published ones.
    pub(super) fn official_notes(&self, column: usize, name: &str, texts: &Texts) -> Vec<String> {
        if !matches!(&self.measure, CellMeasure::Named(score) if score == OFFICIAL_SCORE) {
            return Vec::new();
        }

        self.cell_notes(column, name, texts, |cell| {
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

    /// Returns the notes on the cells of the column called `name`. A note lists its rows, unless it applies to all.
    fn cell_notes(
        &self,
        column: usize,
        name: &str,
        texts: &Texts,
        notes_of: impl Fn(&ScoreCell) -> Vec<String>,
    ) -> Vec<String> {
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
            .map(|(note, rows)| {
                if rows.len() == cells.len() {
                    format!("{name}: {note}")
                } else {
                    format!("{name}, {}: {note}", rows.join("; "))
                }
            })
            .collect()
    }

    /// Names the other rows to which a cell's model has also answered.
    fn twin_notes(&self, cell: &ScoreCell, texts: &Texts) -> Vec<String> {
        let other_models = self
            .cells
            .iter()
            .filter(|other| self.rows[other.row].model != self.rows[cell.row].model)
            .flat_map(|other| &other.answered_by);

        let mut warnings = Vec::new();
        for model in &cell.answered_by {
            if let Some(twin) = other_models.clone().find(|other| model.is_twin_of(other)) {
                warnings.push(fill(texts.answered_by.twin, &[&model.reported, &twin.asked]));
            }
        }
        warnings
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
        let mut notes = self.twin_notes(cell, texts);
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
    pub(super) fn heading(&self, texts: &Texts) -> [String; 2] {
        let name = match self.benchmark.as_str() {
            "" => texts.scores.unknown,
            name => name,
        };
        let problems = fill(texts.scores.problems, &[&self.problems]);
        [line(name), listed(&problems, &self.settings)]
    }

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
