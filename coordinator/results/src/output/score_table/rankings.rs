//! Lists the runs of a column by their scores, for the plots that say which run is the best.

use super::layout::ShownColumn;
use crate::analysis::score_table::ScoreTable;
use crate::analysis::score_table::cell::{ScoreCell, ScoreRank};
use crate::analysis::score_table::problem_set::DifficultyScore;
use crate::sentences::Texts;
use crate::statistics::pass_at::PassAt;

/// Runs with the same problems, in descending order of Pass@1.
#[derive(Debug)]
pub(crate) struct Ranking<'t> {
    /// The benchmark, its number of problems and its settings.
    pub(crate) heading: String,
    pub(crate) runs: Vec<RankedRun<'t>>,
}

#[derive(Debug)]
pub(crate) struct RankedRun<'t> {
    pub(crate) name: String,
    /// The method, which decides the colour.
    pub(crate) method: &'t str,
    pub(crate) score: PassAt,
    pub(crate) by_difficulty: &'t [DifficultyScore],
}

impl ScoreTable {
    /// Returns the ranking of each shared column.
    pub(crate) fn shared_rankings(&self, texts: &Texts) -> Vec<Ranking<'_>> {
        let mut rankings = Vec::new();
        for shared in &self.shared_columns {
            let cells = shared.cells.iter();
            let runs = cells
                .map(|cell| self.ranked_run(self.own_cell(cell), cell.score, &cell.by_difficulty, texts));
            rankings.push(self.ranking(&ShownColumn::Shared(shared), runs.collect(), texts));
        }
        rankings
    }

    /// Returns the ranking of the column with this index, if the table marks a best score there.
    pub(super) fn ranking_of(&self, column: usize, texts: &Texts) -> Option<Ranking<'_>> {
        let cells = || self.cells.iter().filter(|cell| cell.column == column);
        if cells().all(|cell| cell.rank != Some(ScoreRank::Best)) {
            return None;
        }

        let runs =
            cells().filter_map(|cell| Some(self.ranked_run(cell, cell.score?, &cell.by_difficulty, texts)));
        Some(self.ranking(&ShownColumn::Own(column), runs.collect(), texts))
    }

    fn ranking<'t>(
        &self,
        column: &ShownColumn<'_>,
        mut runs: Vec<RankedRun<'t>>,
        texts: &Texts,
    ) -> Ranking<'t> {
        runs.sort_by(|a, b| b.score.rate.total_cmp(&a.score.rate));
        let [_, details] = self.heading_of(column, texts);
        Ranking {
            heading: format!("{}, {details}", self.paper_title(column)),
            runs,
        }
    }

    fn ranked_run<'t>(
        &self,
        cell: &'t ScoreCell,
        score: PassAt,
        by_difficulty: &'t [DifficultyScore],
        texts: &Texts,
    ) -> RankedRun<'t> {
        RankedRun {
            name: self.series_name(cell, 1, texts),
            method: &cell.method,
            score,
            by_difficulty,
        }
    }
}
