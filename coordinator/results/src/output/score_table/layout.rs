//! Decides which columns a reader sees. A shared column comes before those that it joins, which are shown as one where
//! that loses nothing.

use std::collections::BTreeSet;

use crate::analysis::score_table::ScoreTable;
use crate::analysis::score_table::cell::ScoreCell;
use crate::analysis::score_table::names::line;
use crate::analysis::score_table::settings::listed;
use crate::analysis::score_table::shared_column::SharedColumn;
use crate::sentences::{Texts, fill};

/// A column as it is printed.
pub(super) enum ShownColumn<'t> {
    /// The column with this index.
    Own(usize),
    Shared(&'t SharedColumn),
    /// Columns that this shared one joins. They have no ranks, and a row's only run in them is that of its shared cell.
    Merged(&'t SharedColumn, Vec<usize>),
}

impl ShownColumn<'_> {
    /// Returns the indices of the columns whose runs it shows.
    pub(super) fn sources(&self) -> &[usize] {
        match self {
            Self::Own(column) => std::slice::from_ref(column),
            Self::Shared(shared) => &shared.columns,
            Self::Merged(_, columns) => columns,
        }
    }
}

impl ScoreTable {
    /// Lists the printed columns from left to right.
    pub(super) fn shown_columns(&self) -> Vec<ShownColumn<'_>> {
        let mut shown = Vec::new();
        let mut merged = BTreeSet::new();
        for column in 0..self.columns.len() {
            if let Some(shared) = self
                .shared_columns
                .iter()
                .find(|shared| shared.columns[0] == column)
            {
                shown.push(ShownColumn::Shared(shared));

                let mergeable = self.mergeable_columns(shared);
                if mergeable.len() > 1 {
                    merged.extend(mergeable.iter().copied());
                    shown.push(ShownColumn::Merged(shared, mergeable));
                }
            }
            if !merged.contains(&column) {
                shown.push(ShownColumn::Own(column));
            }
        }
        shown
    }

    fn mergeable_columns(&self, shared: &SharedColumn) -> Vec<usize> {
        let mut used_rows = BTreeSet::new();
        let mut mergeable = Vec::new();
        for &column in &shared.columns {
            let cells = || self.cells.iter().filter(|cell| cell.column == column);
            let fits = |cell: &ScoreCell| {
                let mut beside = shared.cells.iter().filter(|other| other.row == cell.row);
                cell.rank.is_none()
                    && !used_rows.contains(&cell.row)
                    && beside.all(|other| other.run == cell.run)
            };
            if cells().all(fits) {
                used_rows.extend(cells().map(|cell| cell.row));
                mergeable.push(column);
            }
        }
        mergeable
    }

    /// Returns the two lines of a heading.
    pub(super) fn heading_of(&self, shown: &ShownColumn<'_>, texts: &Texts) -> [String; 2] {
        match shown {
            ShownColumn::Own(column) => self.columns[*column].heading(texts),
            ShownColumn::Shared(shared) => shared.heading(texts),
            ShownColumn::Merged(shared, _) => [
                line(&shared.benchmark),
                listed(texts.scores.own_problems, &shared.settings),
            ],
        }
    }

    /// Returns the name that a paper would give to the benchmark of a printed column.
    pub(super) fn paper_title(&self, shown: &ShownColumn<'_>) -> String {
        match shown {
            ShownColumn::Own(column) => self.title_of(&self.columns[*column]),
            ShownColumn::Shared(shared) | ShownColumn::Merged(shared, _) => {
                let first = &self.columns[shared.columns[0]];
                if first.benchmark == shared.benchmark {
                    self.title_of(first)
                } else {
                    line(&shared.benchmark)
                }
            }
        }
    }
}

impl SharedColumn {
    pub(super) fn heading(&self, texts: &Texts) -> [String; 2] {
        let problems = fill(texts.scores.shared_problems, &[&self.problems]);
        [line(&self.benchmark), listed(&problems, &self.settings)]
    }
}
