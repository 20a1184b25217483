//! Writes the table of scores for a paper. It prints a few short notes, and keeps the full ones as comments.

use std::collections::BTreeSet;

use roundhouse_core::run::ReportLanguage::En;

use super::wording::WordedCell;
use crate::analysis::score_table::cell::{ScoreCell, ScoreRank};
use crate::analysis::score_table::names::line;
use crate::analysis::score_table::{ScoreColumn, ScoreTable};
use crate::output::sentences::{EN, fill};

impl ScoreTable {
    /// Formats the table as a LaTeX float that needs no package. It is in English and ASCII, because pdfLaTeX cannot
    /// typeset Chinese without one.
    pub fn latex(&self) -> String {
        let mut table = self.worded(En);
        let mut names = Vec::from_iter(table.headings.iter().map(|[name, _]| latex(name)));
        let first_column = names.len() - self.columns.len();
        for (n, column) in self.columns.iter().enumerate() {
            let name = &mut names[first_column + n];
            *name = latex(&self.title_of(column));
            // A mark that every cell of a column has moves to the heading.
            let mut cells = Vec::from_iter(table.rows.iter_mut().filter_map(|row| row.cells[n].as_mut()));
            for mark in ['d', 'n'] {
                if cells.iter().all(|cell| cell.marks.contains(mark)) {
                    *name += &format!("\\textsuperscript{{{mark}}}");
                    for cell in &mut cells {
                        cell.marks.retain(|other| other != mark);
                    }
                }
            }
        }
        let cell = |cell: &WordedCell| {
            let score = match cell.rank {
                Some(ScoreRank::Best) => format!("\\textbf{{{}}}", cell.score),
                Some(ScoreRank::Tied) => format!("\\underline{{{}}}", cell.score),
                Some(ScoreRank::Worse) | None => latex(&cell.score),
            };
            let wrapped = |before: &str, text: &str| match text.is_empty() {
                true => String::new(),
                false => format!("{before}{text}}}"),
            };
            let marks = cell.marks.replace(['*', '='], "");
            score + &wrapped("\\textsuperscript{", &marks) + &wrapped(" {\\scriptsize ", &cell.interval)
        };
        let row = |cells: Vec<String>| format!("{} \\\\\n", cells.join(" & "));
        let rows = table.rows.iter().map(|one| row(one.written(latex, cell)));
        let legend = table.legend.iter().map(|(mark, meaning)| match mark {
            '*' => format!("\\textbf{{Bold}}: {}", latex(meaning)),
            '=' => format!("\\underline{{Underlined}}: {}", latex(meaning)),
            'd' => format!(
                "\\textsuperscript{{d}}{} ({})",
                latex(meaning),
                latex(&self.departing())
            ),
            mark => format!("\\textsuperscript{{{mark}}}{}", latex(meaning)),
        });
        let notes = legend.chain(self.short_notes().map(|note| latex(&line(&note))));
        let comments = table.notes.iter().map(|note| format!("% {}\n", latex(note)));
        format!(
            "\\begin{{table}}\n\\centering\\small\n\\caption{{{caption}}}\\smallskip\n\\begin{{tabular}}{{ll{columns}}}\n\
             \\hline\n{names}{details}\\hline\n{rows}\\hline\n\\end{{tabular}}\n\
             \\par\\smallskip\\footnotesize\\raggedright\n{notes}{comments}\\end{{table}}\n",
            caption = latex(&table.caption),
            columns = "c".repeat(self.columns.len()),
            names = row(names),
            details = row(table.headings.iter().map(|[_, details]| latex(details)).collect()),
            rows = rows.collect::<String>(),
            notes = notes.map(|note| note + ".\n").collect::<String>(),
            comments = comments.collect::<String>(),
        )
    }

    /// Returns the settings in which any run departs from its protocol.
    fn departing(&self) -> String {
        let departures = self.cells.iter().flat_map(ScoreCell::marked_departures);
        let settings = BTreeSet::from_iter(departures.map(|departure| departure.setting.as_str()));
        line(&Vec::from_iter(settings).join(", "))
    }

    /// Returns at most one note for each column, and one about the wording of the prompts.
    fn short_notes(&self) -> impl Iterator<Item = String> {
        let of_column = |column: &ScoreColumn| {
            let window = column.window.as_ref();
            let window = window.map(|window| format!("contests from {} to {}", window.since, window.until));
            let differing = fill(EN.scores.differing, &[&column.differing.join(", ")]);
            let differing = (!column.differing.is_empty()).then_some(differing);
            let notes = Vec::from_iter([window, differing, column.warning.clone()].into_iter().flatten());
            (!notes.is_empty()).then(|| format!("{}: {}", self.title_of(column), notes.join("; ")))
        };
        let wording = self.wording_note(&EN, |column| self.title_of(column));
        self.columns.iter().filter_map(of_column).chain(wording)
    }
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
    // Two hyphens would become a dash. The second pass is for three or more.
    text.chars()
        .map(escaped)
        .collect::<String>()
        .replace("--", "-{}-")
        .replace("--", "-{}-")
}
