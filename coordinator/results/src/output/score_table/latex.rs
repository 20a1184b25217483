//! Writes the table of scores for a paper. It prints a few short notes, and keeps the full ones as comments.

mod comparisons;

use std::collections::BTreeSet;

use roundhouse_core::run::ReportLanguage::En;

use super::wording::{WordedCell, WordedRow};
use crate::analysis::score_table::cell::{ScoreCell, ScoreRank};
use crate::analysis::score_table::names::line;
use crate::analysis::score_table::{ScoreColumn, ScoreTable};
use crate::model::caveat::Caveat;
use crate::model::settings;
use crate::sentences::{EN, fill};

impl ScoreTable {
    /// Formats the scores and the comparisons as LaTeX floats that need no package. They are in English and ASCII, because
    /// pdfLaTeX cannot typeset Chinese without one.
    pub fn latex(&self) -> String {
        let mut text = self.latex_scores();
        text.extend(self.worded_comparisons(En).map(|table| table.latex()));
        text
    }

    fn latex_scores(&self) -> String {
        let mut table = self.worded(En);

        let mut names: Vec<String> = table.headings.iter().map(|[name, _]| latex(name)).collect();
        let first_column = names.len() - self.columns.len();
        for (index, column) in self.columns.iter().enumerate() {
            // A mark that every cell of a column has moves to the heading.
            let marks = take_shared_marks(&mut table.rows, index);
            names[first_column + index] = latex(&self.title_of(column)) + &marks;
        }
        let details: Vec<String> = table.headings.iter().map(|[_, details]| latex(details)).collect();

        let rows: String = table
            .rows
            .iter()
            .map(|row| latex_row(&row.written(latex, latex_cell)))
            .collect();

        let legend = table
            .legend
            .iter()
            .map(|&(mark, meaning)| self.legend_entry(mark, meaning));
        let short_notes = self.short_notes().map(|note| latex(&line(&note)));
        let notes: String = legend.chain(short_notes).map(|note| note + ".\n").collect();
        let comments: String = table
            .notes
            .iter()
            .map(|note| format!("% {}\n", latex(note)))
            .collect();

        format!(
            "\\begin{{table}}\n\\centering\\small\n\\caption{{{caption}}}\\smallskip\n\\begin{{tabular}}{{ll{columns}}}\n\
             \\hline\n{names}{details}\\hline\n{rows}\\hline\n\\end{{tabular}}\n\
             \\par\\smallskip\\footnotesize\\raggedright\n{notes}{comments}\\end{{table}}\n",
            caption = latex(&table.caption),
            columns = "c".repeat(self.columns.len()),
            names = latex_row(&names),
            details = latex_row(&details),
        )
    }

    fn legend_entry(&self, mark: char, meaning: &str) -> String {
        match mark {
            '*' => format!("\\textbf{{Bold}}: {}", latex(meaning)),
            '=' => format!("\\underline{{Underlined}}: {}", latex(meaning)),
            'd' => format!(
                "\\textsuperscript{{d}}{} ({})",
                latex(meaning),
                latex(&self.departing())
            ),
            '!' => {
                let kinds = Caveat::kinds(self.cells.iter().flat_map(|cell| &cell.caveats));
                format!(
                    "\\textsuperscript{{!}}{} ({})",
                    latex(meaning),
                    kinds.join(", ").replace('_', " ")
                )
            }
            mark => format!("\\textsuperscript{{{mark}}}{}", latex(meaning)),
        }
    }

    /// Returns the settings in which any run departs from its protocol.
    fn departing(&self) -> String {
        let departures = self.cells.iter().flat_map(ScoreCell::marked_departures);
        let distinct: BTreeSet<&str> = departures.map(|departure| departure.setting.as_str()).collect();
        let settings: Vec<&str> = distinct.into_iter().collect();
        line(&settings.join(", "))
    }

    /// Returns at most one note for each column, those on official scores, and one about the wording of the prompts.
    fn short_notes(&self) -> impl Iterator<Item = String> {
        let wording = self.wording_note(&EN, |column| self.title_of(column));
        let columns = self.columns.iter().enumerate();
        let official =
            columns.flat_map(|(index, column)| self.official_notes(index, &self.title_of(column), &EN));

        self.columns
            .iter()
            .filter_map(|column| self.short_note(column))
            .chain(official)
            .chain(wording)
    }

    fn short_note(&self, column: &ScoreColumn) -> Option<String> {
        let mut notes = Vec::new();
        if let Some(window) = &column.window {
            notes.push(format!("contests from {} to {}", window.since, window.until));
        }
        if !column.differing.is_empty() {
            notes.push(fill(EN.scores.differing, &[&settings::listed(&column.differing)]));
        }
        notes.extend(self.price_note(column, &EN));
        notes.extend(self.statement_rules_note(column, &EN));
        notes.extend(column.warning.clone());

        (!notes.is_empty()).then(|| format!("{}: {}", self.title_of(column), notes.join("; ")))
    }
}

/// Removes the marks `d` and `n` from a column if all its cells have them, and returns them as superscripts.
fn take_shared_marks(rows: &mut [WordedRow], column: usize) -> String {
    let mut cells: Vec<&mut WordedCell> = rows
        .iter_mut()
        .filter_map(|row| row.cells[column].as_mut())
        .collect();

    let mut superscripts = String::new();
    for mark in ['d', 'n'] {
        if cells.iter().all(|cell| cell.marks.contains(mark)) {
            superscripts += &format!("\\textsuperscript{{{mark}}}");
            for cell in &mut cells {
                cell.marks.retain(|other| other != mark);
            }
        }
    }
    superscripts
}

fn latex_row(cells: &[String]) -> String {
    format!("{} \\\\\n", cells.join(" & "))
}

fn latex_cell(cell: &WordedCell) -> String {
    let mut text = match cell.rank {
        Some(ScoreRank::Best) => format!("\\textbf{{{}}}", cell.score),
        Some(ScoreRank::Tied) => format!("\\underline{{{}}}", cell.score),
        Some(ScoreRank::Worse) | None => latex(&cell.score),
    };

    let marks = cell.marks.replace(['*', '='], "");
    if !marks.is_empty() {
        text += &format!("\\textsuperscript{{{marks}}}");
    }
    if !cell.interval.is_empty() {
        text += &format!(" {{\\scriptsize {}}}", cell.interval);
    }
    text
}

fn latex(text: &str) -> String {
    let escaped = |sign: char| match sign {
        '#' | '$' | '%' | '&' | '_' | '{' | '}' => format!("\\{sign}"),
        '\\' => "\\textbackslash{}".to_owned(),
        '^' => "\\textasciicircum{}".to_owned(),
        '~' => "\\textasciitilde{}".to_owned(),
        '<' => "\\textless{}".to_owned(),
        '>' => "\\textgreater{}".to_owned(),
        '|' => "\\textbar{}".to_owned(),
        '"' => "\\texttt{\\char34}".to_owned(),
        '–' => "\\textendash{}".to_owned(),
        // At the beginning of a row, the first two would be read as arguments of the `\\` before them.
        '[' | '*' | '`' => format!("{{{sign}}}"),
        ' '..='}' => sign.to_string(),
        _ => format!("(U+{:04X})", u32::from(sign)),
    };
    let text: String = text.chars().map(escaped).collect();

    // Two hyphens would become a dash. The second pass is for three or more.
    text.replace("--", "-{}-").replace("--", "-{}-")
}
