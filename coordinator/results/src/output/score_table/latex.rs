//! Writes the table of scores for a paper. It prints a few short notes, and keeps the full ones as comments.

mod comparisons;

use std::collections::BTreeSet;

use roundhouse_core::run::ReportLanguage::En;

use super::layout::ShownColumn;
use super::notes::ColumnNote;
use super::wording::{WordedCell, WordedRow, WordedTable};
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

        let columns = self.shown_columns();
        let [names, details] = self.latex_headings(&columns, &mut table);

        let rows: String = table
            .rows
            .iter()
            .map(|row| latex_row(&row.written(latex, latex_cell)))
            .collect();

        let legend = table
            .legend
            .iter()
            .map(|&(mark, meaning)| self.legend_entry(mark, meaning));
        let short_notes = self.short_notes().into_iter().map(|note| latex(&line(&note)));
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
            columns = "c".repeat(columns.len()),
            names = latex_row(&names),
            details = latex_row(&details),
        )
    }

    /// Returns the cells of both lines of the heading. Neighbouring columns of one benchmark share their title, and a mark
    /// that every cell of a column has moves to its heading.
    fn latex_headings(&self, columns: &[ShownColumn<'_>], table: &mut WordedTable) -> [Vec<String>; 2] {
        let first_column = table.headings.len() - columns.len();
        let mut names: Vec<String> = table.headings[..first_column]
            .iter()
            .map(|[name, _]| latex(name))
            .collect();
        let mut details: Vec<String> = table.headings.iter().map(|[_, details]| latex(details)).collect();

        let titles: Vec<(usize, String)> = columns
            .iter()
            .map(|column| latex(&self.paper_title(column)))
            .enumerate()
            .collect();
        for group in titles.chunk_by(|(_, a), (_, b)| a == b) {
            if let [(column, title)] = group {
                names.push(title.clone() + &take_shared_marks(&mut table.rows, *column));
                continue;
            }

            let (_, title) = &group[0];
            names.push(format!("\\multicolumn{{{}}}{{c}}{{{title}}}", group.len()));
            for &(column, _) in group {
                details[first_column + column] += &take_shared_marks(&mut table.rows, column);
            }
        }
        [names, details]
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

    /// Returns the notes on the columns and on official scores, and one about the wording of the prompts.
    fn short_notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for shared in &self.shared_columns {
            let title = self.paper_title(&ShownColumn::Shared(shared));
            let [_, details] = shared.heading(&EN);
            let of_column = self.shared_column_notes(shared, &settings::listed(&shared.differing), &EN);
            notes.extend(of_column.iter().map(|note| format!("{title}, {details}: {note}")));
        }

        let heading = |column: &ScoreColumn| {
            let [_, details] = column.heading(&EN);
            [self.title_of(column), details]
        };
        notes.extend(self.notes_by_benchmark(&EN, heading, |index| self.short_notes_of(index)));
        notes.extend(self.wording_note(&EN, |column| self.title_of(column)));
        notes
    }

    fn short_notes_of(&self, index: usize) -> Vec<ColumnNote> {
        let column = &self.columns[index];
        let mut texts = Vec::new();
        if let Some(window) = &column.window {
            texts.push(format!("contests from {} to {}", window.since, window.until));
        }
        if !column.differing.is_empty() {
            texts.push(fill(EN.scores.differing, &[&settings::listed(&column.differing)]));
        }
        texts.extend(self.price_note(column, &EN));
        texts.extend(self.statement_rules_note(column, &EN));
        texts.extend(column.warning.clone());

        let mut notes: Vec<ColumnNote> = texts.into_iter().map(ColumnNote::for_all_rows).collect();
        notes.extend(self.official_notes(index, &EN));
        notes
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
    if !cell.size.is_empty() {
        text += &format!(" {{\\scriptsize {}}}", cell.size);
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
