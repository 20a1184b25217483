//! Writes the table of comparisons for a paper. Its columns of text wrap, so that it fits the width of a page.

use std::collections::BTreeSet;

use super::{latex, latex_row};
use crate::output::score_table::comparisons::{WordedComparison, WordedComparisons};

/// A float cannot continue on the next page, so a longer table becomes several.
const FLOAT_ROWS_MAX: usize = 15;
/// The three columns of text share what the five columns of numbers leave of the line.
const TEXT_WIDTH: &str = r"\dimexpr(\linewidth-23.5em)/3\relax";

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
        let mut body = latex_row(&self.headings.map(latex));
        for group in rows.chunk_by(|(a, _), (b, _)| a == b) {
            let (heading, _) = group[0];
            body += &format!(
                "\\hline\n\\multicolumn{{8}}{{@{{}}p{{0.9\\linewidth}}@{{}}}}{{\\raggedright\\itshape {}}} \\\\\n",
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
             \\def\\wrapped#1{{\\parbox[t]{{{TEXT_WIDTH}}}{{\\raggedright\\hspace{{0pt}}#1\\strut}}}}\n\
             \\def\\stacked#1#2{{\\begin{{tabular}}[t]{{@{{}}c@{{}}}}#1\\\\\\scriptsize #2\\end{{tabular}}}}\n\
             \\begin{{tabular}}{{@{{}}llcccccl@{{}}}}\n\\hline\n{body}\\hline\n\\end{{tabular}}\n\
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
        wrapped(&breakable(&row.method)),
        wrapped(&breakable(&row.change)),
        row.problems.clone(),
        row.score.clone(),
        stacked(&latex(cost), unit),
        stacked(&row.retrying, &latex(retrying_cost)),
        stacked(&format!("${}$", row.difference), &format!("${}$", row.interval)),
        wrapped(&outcome),
    ]
}

fn wrapped(text: &str) -> String {
    format!("\\wrapped{{{text}}}")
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
