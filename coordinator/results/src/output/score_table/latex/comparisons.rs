//! Writes the table of comparisons for a paper. Details stand below their cells, so that it fits the width of a page.

use std::collections::BTreeSet;

use super::{latex, latex_row};
use crate::output::score_table::comparisons::{WordedComparison, WordedComparisons};

/// A float cannot continue on the next page, so a longer table becomes several.
const FLOAT_ROWS_MAX: usize = 12;
/// The first column gets what the others leave of the line.
const METHOD_WIDTH: &str = r"\dimexpr\linewidth-32.5em\relax";

/// A row, with the heading of its group.
type HeadedRow<'a> = (&'a str, &'a WordedComparison<'a>);

impl WordedComparisons<'_> {
    pub(super) fn latex(&self) -> String {
        let mut rows = Vec::new();
        for group in &self.groups {
            rows.extend(group.rows.iter().map(|row| (group.heading.as_str(), row)));
        }
        rows.chunks(FLOAT_ROWS_MAX).map(|rows| self.float(rows)).collect()
    }

    fn float(&self, rows: &[HeadedRow<'_>]) -> String {
        let [method, change, others @ ..] = self.headings;
        let mut headings = vec![wrapped(method, change)];
        headings.extend(others.map(latex));

        let mut body = latex_row(&headings);
        for group in rows.chunk_by(|(a, _), (b, _)| a == b) {
            let (heading, _) = group[0];
            body += &format!(
                "\\hline\n\\multicolumn{{7}}{{@{{}}p{{0.9\\linewidth}}@{{}}}}{{\\rule{{0pt}}{{1.2em}}\\raggedright\\bfseries {}}} \\\\\n",
                breakable(heading)
            );
            body.extend(group.iter().map(|(_, row)| latex_row(&cells(row))));
        }

        let marks: BTreeSet<&usize> = rows.iter().flat_map(|(_, row)| &row.marks).collect();
        let notes: String = marks
            .into_iter()
            .map(|mark| format!("\\textsuperscript{{{mark}}}{}\n", latex(&self.notes[mark - 1])))
            .collect();

        format!(
            "\n\\begin{{table*}}\n\\centering\\footnotesize\\setlength{{\\tabcolsep}}{{0.25em}}\n\\caption{{{caption}}}\\smallskip\n\
             \\def\\wrapped#1#2{{\\rule{{0pt}}{{1.2em}}\\parbox[t]{{{METHOD_WIDTH}}}{{\\raggedright#1\\par\\scriptsize\\itshape#2\\strut}}}}\n\
             \\def\\stacked#1#2{{\\begin{{tabular}}[t]{{@{{}}c@{{}}}}#1\\\\\\scriptsize #2\\end{{tabular}}}}\n\
             \\begin{{tabular}}{{@{{}}lcccccl@{{}}}}\n\\hline\n{body}\\hline\n\\end{{tabular}}\n\
             \\par\\smallskip\\raggedright\n{notes}\\end{{table*}}\n",
            caption = latex(self.caption),
        )
    }
}

fn cells(row: &WordedComparison<'_>) -> Vec<String> {
    let (cost, unit) = row.cost.split_once(' ').unwrap_or((&row.cost, ""));
    // The cost beside it already has the unit.
    let retrying_cost = row
        .retrying_cost
        .strip_suffix(unit)
        .unwrap_or_default()
        .trim_end();

    let mut outcome = latex(row.outcome);
    if !row.marks.is_empty() {
        let marks: Vec<String> = row.marks.iter().map(usize::to_string).collect();
        outcome += &format!("\\allowbreak\\textsuperscript{{{}}}", marks.join(","));
    }

    vec![
        wrapped(
            &row.method,
            if row.source.change.is_some() {
                &row.change
            } else {
                ""
            },
        ),
        row.problems.clone(),
        row.score.clone(),
        stacked(&latex(cost), unit),
        stacked(&row.retrying, &latex(retrying_cost)),
        stacked(&format!("${}$", row.difference), &format!("${}$", row.interval)),
        format!("\\parbox[t]{{6.6em}}{{\\raggedright {outcome}\\strut}}"),
    ]
}

/// Puts the change below the method.
fn wrapped(method: &str, change: &str) -> String {
    format!("\\wrapped{{{}}}{{{}}}", breakable(method), breakable(change))
}

/// Puts small print below a number.
fn stacked(number: &str, detail: &str) -> String {
    if detail.is_empty() {
        number.to_owned()
    } else {
        format!("\\stacked{{{number}}}{{{detail}}}")
    }
}

/// Escapes a text whose paths and settings may be broken across lines.
fn breakable(text: &str) -> String {
    let pieces: Vec<String> = text.split_inclusive(['/', '_', ':', '=']).map(latex).collect();
    pieces.join("\\allowbreak{}")
}
