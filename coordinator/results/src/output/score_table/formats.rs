//! Writes the table of scores as text, Markdown and CSV. Names come from users and models, so each format escapes them.

use roundhouse_core::run::ReportLanguage;
use roundhouse_text::csv;
use serde::Serialize;
use unicode_width::UnicodeWidthStr as _;

use super::wording::{WordedCell, WordedRow, WordedTable};
use crate::analysis::score_table::cell::{ScoreCell, ScoreRank};
use crate::analysis::score_table::{ScoreTable, names};

/// The content of a cell without a run.
const NO_RUN: &str = "–";

impl ScoreTable {
    /// Formats the table for a terminal.
    pub fn text(&self, lang: ReportLanguage) -> String {
        let table = self.worded(lang);
        let cell = |cell: &WordedCell| format!("{:>5} {}", cell.score, words(&[&cell.interval, &cell.marks]));
        let headings = [0, 1].map(|n| Vec::from_iter(table.headings.iter().map(|lines| lines[n].clone())));
        let rows = table.rows.iter().map(|row| row.written(str::to_owned, cell));
        let lines: Vec<Vec<String>> = headings.into_iter().chain(rows).collect();
        let width = |n: usize| lines.iter().map(|line| line[n].width()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..table.headings.len()).map(width).collect();
        let mut text = String::new();
        for line in &lines {
            let padded = line.iter().zip(&widths);
            let padded = padded.map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.width() + 2));
            text += padded.collect::<String>().trim_end();
            text.push('\n');
        }
        text += &format!("\n{}\n", table.caption);
        text.extend(
            table
                .legend
                .iter()
                .map(|(mark, meaning)| format!("{mark}: {meaning}\n")),
        );
        text.extend(table.notes.iter().map(|note| format!("- {note}\n")));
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
            words(&[&score, &cell.interval, &markdown(&cell.marks)])
        };
        let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
        let heading = |[name, details]: &[String; 2]| match details.is_empty() {
            true => markdown(name),
            false => markdown(&format!("{name}, {details}")),
        };
        let mut text = line(table.headings.iter().map(heading).collect());
        text += &format!("|{}\n", "---|".repeat(table.headings.len()));
        text.extend(table.rows.iter().map(|row| line(row.written(markdown, cell))));
        text += &format!("\n{}\n\n", self.caption(lang, markdown));
        text.extend(table.remarks().map(|remark| format!("- {}\n", markdown(&remark))));
        text
    }

    /// Formats the table as CSV with a line for each cell, so that every value has a column of its own.
    pub fn csv(&self) -> String {
        let fields = |cell: &ScoreCell| {
            let (row, column) = (&self.rows[cell.row], &self.columns[cell.column]);
            let (value, interval) = self.value_of(cell).unzip();
            let (low, high) = interval.flatten().unzip();
            let departures = cell.departures.iter().flatten();
            let departures = departures.map(|departure| departure.setting.as_str());
            let models = cell.answered_by.iter().map(|model| model.reported.to_string());
            [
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
                ("departures", Vec::from_iter(departures).join(", ")),
                ("offline", cell.offline.to_string()),
                ("run", cell.run.clone()),
                ("measure", self.measure.to_string()),
                ("answered_by", names::line(&Vec::from_iter(models).join(";"))),
            ]
        };
        let lines: Vec<_> = self.cells.iter().map(fields).collect();
        let head = lines
            .iter()
            .take(1)
            .map(|line| csv::row(line.iter().map(|(name, _)| *name)));
        let body = lines
            .iter()
            .map(|line| csv::row(line.iter().map(|(_, value)| value.as_str())));
        head.chain(body).collect()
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
        cell: impl Fn(&WordedCell) -> String,
    ) -> Vec<String> {
        let cells = self
            .cells
            .iter()
            .map(|one| one.as_ref().map_or_else(|| escape(NO_RUN), &cell));
        [escape(&self.model), escape(&self.method)]
            .into_iter()
            .chain(cells)
            .collect()
    }
}

/// Joins the texts that are not empty with spaces.
fn words(texts: &[&str]) -> String {
    Vec::from_iter(texts.iter().copied().filter(|text| !text.is_empty())).join(" ")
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
