//! Writes the table of scores as text, Markdown and CSV. Names come from users and models, so each format escapes them.

use roundhouse_core::run::ReportLanguage;
use roundhouse_text::csv;
use serde::Serialize;
use unicode_width::UnicodeWidthStr as _;

use super::comparisons::{WordedComparison, WordedComparisons};
use super::wording::{WordedCell, WordedRow, WordedTable};
use crate::analysis::score_table::cell::{ScoreCell, ScoreRank};
use crate::analysis::score_table::{ScoreTable, names};
use crate::model::caveat::Caveat;
use crate::sentences::EN;

/// The content of a cell without a run.
const NO_RUN: &str = "–";
/// The columns of CSV that follow those of a comparison.
const LAST_COLUMNS: [&str; 4] = ["method_label", "caveats", "comparison_caveats", "reservations"];
/// The columns of a comparison in CSV, each with its key in JSON.
const COMPARISON_COLUMNS: [(&str, &str); 13] = [
    ("change", "change"),
    ("baseline", "baseline"),
    ("compared_problems", "problems"),
    ("method_rate", "method_rate"),
    ("method_cost", "method_cost"),
    ("retry_rate", "retry_rate"),
    ("retry_cost", "retry_cost"),
    ("cost_unit", "unit"),
    ("difference", "difference"),
    ("difference_low", "low"),
    ("difference_high", "high"),
    ("outcome", "outcome"),
    ("exploratory", "exploratory"),
];

impl ScoreTable {
    /// Formats the table as text, with all of its notes.
    pub fn text(&self, lang: ReportLanguage) -> String {
        self.aligned(&self.worded(lang), lang)
    }

    pub(super) fn aligned(&self, table: &WordedTable, lang: ReportLanguage) -> String {
        let cell = |cell: &WordedCell| {
            format!(
                "{:>5} {}",
                cell.score,
                words(&[&cell.interval, &cell.size, &cell.marks])
            )
        };

        let names = table.headings.iter().map(|[name, _]| name.clone());
        let details = table.headings.iter().map(|[_, details]| details.clone());
        let mut lines: Vec<Vec<String>> = vec![names.collect(), details.collect()];
        lines.extend(table.rows.iter().map(|row| row.written(str::to_owned, cell)));

        let mut text = align_columns(&lines, table.headings.len());
        text += &format!("\n{}\n", table.caption);
        for (mark, meaning) in &table.legend {
            text += &format!("{mark}: {meaning}\n");
        }
        for note in &table.notes {
            text += &format!("- {note}\n");
        }

        text.extend(self.worded_comparisons(lang).map(|table| table.text()));
        text
    }

    /// Formats the table as Markdown.
    pub fn markdown(&self, lang: ReportLanguage) -> String {
        let table = self.worded(lang);
        let cell = |cell: &WordedCell| {
            let bold = if cell.rank == Some(ScoreRank::Best) {
                "**"
            } else {
                ""
            };
            let score = format!("{bold}{}{bold}", cell.score);
            words(&[&score, &cell.interval, &cell.size, &markdown(&cell.marks)])
        };
        let line = |cells: Vec<String>| markdown_row(&cells);
        let heading = |[name, details]: &[String; 2]| {
            if details.is_empty() {
                markdown(name)
            } else {
                markdown(&format!("{name}, {details}"))
            }
        };

        let mut text = line(table.headings.iter().map(heading).collect());
        text += &format!("|{}\n", "---|".repeat(table.headings.len()));
        text.extend(table.rows.iter().map(|row| line(row.written(markdown, cell))));

        text += &format!("\n{}\n\n", self.caption(lang, markdown));
        text.extend(table.remarks().map(|remark| format!("- {}\n", markdown(&remark))));

        text.extend(self.worded_comparisons(lang).map(|table| table.markdown()));
        text
    }

    /// Formats the table as CSV with a line for each cell, so that every value has a column of its own.
    pub fn csv(&self) -> String {
        let mut text = String::new();
        for (index, cell) in self.cells.iter().enumerate() {
            let fields = self.csv_fields(cell);
            if index == 0 {
                let names = fields.iter().map(|(name, _)| *name);
                text += &csv::row(
                    names
                        .chain(COMPARISON_COLUMNS.map(|(name, _)| name))
                        .chain(LAST_COLUMNS),
                );
            }

            let mut values: Vec<String> = fields.iter().map(|(_, value)| csv::cell(value)).collect();
            values.extend(self.comparison_values(cell));
            values.extend(self.last_values(cell));
            text += &csv::escaped_row(&values);
        }
        text
    }

    /// Returns the name and the value of each field in a cell's line.
    fn csv_fields(&self, cell: &ScoreCell) -> Vec<(&'static str, String)> {
        let row = &self.rows[cell.row];
        let column = &self.columns[cell.column];
        let shown = self.value_of(cell);
        let value = shown.map(|shown| shown.value);
        let (low, high) = shown.and_then(|shown| shown.interval).unzip();

        let departures: Vec<&str> = cell
            .departures
            .iter()
            .flatten()
            .map(|departure| departure.setting.as_str())
            .collect();
        let models: Vec<String> = cell
            .answered_by
            .iter()
            .map(|model| model.reported.to_string())
            .collect();
        let sharing: Vec<&str> = cell
            .shares_samples
            .iter()
            .map(|other| other.run.as_str())
            .collect();

        vec![
            ("model", names::line(&row.model)),
            ("method", plain(&row.method)),
            ("row_settings", row.settings.join(", ")),
            ("benchmark", names::line(&column.benchmark)),
            ("column_settings", column.settings.join(", ")),
            ("problems", column.problems.to_string()),
            ("samples", cell.samples.to_string()),
            ("score", plain(&value)),
            ("low", plain(&low)),
            ("high", plain(&high)),
            ("rank", plain(&cell.rank)),
            ("p_value", plain(&cell.p_value)),
            ("run_finished", cell.unfinished.is_none().to_string()),
            ("departures", departures.join(", ")),
            ("offline", cell.offline.to_string()),
            ("run", cell.run.clone()),
            ("measure", self.measure.to_string()),
            ("answered_by", names::line(&models.join(";"))),
            ("shares_samples", sharing.join(";")),
            ("label", plain(&row.label)),
        ]
    }

    fn last_values(&self, cell: &ScoreCell) -> [String; LAST_COLUMNS.len()] {
        let row = self.comparisons.iter().find(|row| row.method.run == cell.run);
        let of_comparison = row.map(|row| row.figures.caveats()).unwrap_or_default();
        let reservations = of_comparison.iter().filter(|caveat| caveat.reservation.is_some());
        [
            csv::cell(&self.rows[cell.row].method(&EN)),
            Caveat::kinds(&cell.caveats).join(";"),
            Caveat::kinds(of_comparison).join(";"),
            Caveat::kinds(reservations).join(";"),
        ]
    }

    /// Returns the escaped values of a comparison. They are empty unless the cell's run was compared with retrying.
    fn comparison_values(&self, cell: &ScoreCell) -> [String; COMPARISON_COLUMNS.len()] {
        let row = self.comparisons.iter().find(|row| row.method.run == cell.run);
        let mut values = serde_json::to_value(row).unwrap_or_default();
        values["change"] = row.map(|row| self.changes_of(&row.method, &EN).join(", ")).into();

        COMPARISON_COLUMNS.map(|(_, key)| match &values[key] {
            serde_json::Value::String(text) => csv::cell(text),
            other => plain(other),
        })
    }
}

impl WordedComparisons<'_> {
    fn text(&self) -> String {
        let mut text = String::new();
        for group in &self.groups {
            let mut lines = vec![self.headings.map(str::to_owned).to_vec()];
            lines.extend(group.rows.iter().map(WordedComparison::plain_cells));
            text += &format!(
                "\n{}\n{}",
                group.heading,
                align_columns(&lines, self.headings.len())
            );
        }

        text += &format!("\n{}\n", self.caption);
        for (number, note) in (1..).zip(&self.notes) {
            text += &format!("({number}) {note}\n");
        }
        text
    }

    fn markdown(&self) -> String {
        let mut text = String::new();
        for group in &self.groups {
            text += &format!("\n**{}**\n\n", markdown(&group.heading));
            text += &markdown_row(&self.headings.map(str::to_owned));
            text += &format!("|{}\n", "---|".repeat(self.headings.len()));

            for row in &group.rows {
                let cells: Vec<String> = row.plain_cells().iter().map(|cell| markdown(cell)).collect();
                text += &markdown_row(&cells);
            }
        }

        text += &format!("\n{}\n\n", self.caption);
        for (number, note) in (1..).zip(&self.notes) {
            text += &format!("{number}. {}\n", markdown(note));
        }
        text
    }
}

impl WordedTable {
    /// Returns the legend and the notes as lines.
    fn remarks(&self) -> impl Iterator<Item = String> {
        let legend = self
            .legend
            .iter()
            .map(|(mark, meaning)| format!("{mark}: {meaning}"));
        legend.chain(self.notes.iter().cloned())
    }
}

impl WordedRow {
    pub(super) fn written(
        &self,
        escape: fn(&str) -> String,
        write_cell: impl Fn(&WordedCell) -> String,
    ) -> Vec<String> {
        let mut texts = vec![escape(&self.model), escape(&self.method)];
        for cell in &self.cells {
            texts.push(match cell {
                Some(cell) => write_cell(cell),
                None => escape(NO_RUN),
            });
        }
        texts
    }
}

/// Pads the cells, so that the columns line up in a terminal, two spaces apart.
fn align_columns(lines: &[Vec<String>], column_count: usize) -> String {
    let widths: Vec<usize> = (0..column_count)
        .map(|column| lines.iter().map(|line| line[column].width()).max().unwrap_or(0))
        .collect();

    let mut text = String::new();
    for line in lines {
        let padded: String = line
            .iter()
            .zip(&widths)
            .map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.width() + 2))
            .collect();
        text += padded.trim_end();
        text.push('\n');
    }
    text
}

fn markdown_row(cells: &[String]) -> String {
    format!("| {} |\n", cells.join(" | "))
}

/// Joins the texts that are not empty with spaces.
fn words(texts: &[&str]) -> String {
    let words: Vec<&str> = texts.iter().copied().filter(|text| !text.is_empty()).collect();
    words.join(" ")
}

/// Formats a value as JSON does, but without quotes. An absent value is empty.
fn plain(value: &impl Serialize) -> String {
    match serde_json::to_value(value).unwrap_or_default() {
        serde_json::Value::Null => String::new(),
        serde_json::Value::String(text) => text,
        other => other.to_string(),
    }
}

/// Escapes a line of text, so that Markdown shows it as it is.
pub fn markdown(text: &str) -> String {
    let mut escaped = String::new();
    for sign in text.chars() {
        if "\\`*_[]<>|&~#$@".contains(sign) {
            escaped.push('\\');
        }
        escaped.push(sign);
    }

    // An address would become a link.
    escaped.replace("://", "\\://").replace("www.", "www\\.")
}
